//! A fixture for tests with several replicas. Its nodes keep their facts and their copies between renewals.

use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::{BidLine, Demand};

pub(super) use super::steps::{Sent, count_notes};
use super::*;
use crate::ranking::decision::Decision;

/// A replica as its home describes it, in offers and in bid requests.
#[derive(Clone)]
pub(super) struct Workload {
    pub(super) replica: ReplicaId,
    pub(super) epoch: Epoch,
    pub(super) mandate: MandateId,
    pub(super) spec: WorkloadSpec,
    pub(super) node_selector: Vec<(String, String)>,
    pub(super) context: AppContext,
    pub(super) rules: PlaceRules,
    pub(super) replace: ReplacePolicy,
}

impl Workload {
    /// Returns the first replica of the `autonomous` service `s` of application `app-N`.
    pub(super) fn of_app(app: u128) -> Self {
        let name = AppName::new(format!("app-{app}")).unwrap();
        let M::Offer { spec, context, .. } = Harness::new().offer(1, 1, PartitionPolicy::Autonomous) else {
            unreachable!()
        };
        Self {
            replica: ReplicaId { app: AppUid(app), ..replica() },
            epoch: EPOCH,
            mandate: MandateId(1),
            spec: WorkloadSpec { app: name.clone(), ..spec },
            node_selector: vec![],
            context: AppContext { uid: AppUid(app), name, ..context },
            rules: PlaceRules::default(),
            replace: ReplacePolicy::Keep,
        }
    }

    pub(super) fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut changed = self.clone();
        change(&mut changed);
        changed
    }

    pub(super) fn sibling(&self, service: &str, index: u32) -> Self {
        let service = ServiceName::new(service).unwrap();
        Self { replica: ReplicaId { app: self.replica.app, service, index }, ..self.clone() }
    }

    pub(super) fn next_version(&self, replace: ReplacePolicy) -> Self {
        Self { replace, ..self.with(|it| it.spec.generation += 1) }
    }

    pub(super) fn demand(&self) -> Demand {
        Demand {
            replica: self.replica.clone(),
            resources: self.spec.resources.clone(),
            node_selector: self.node_selector.clone(),
            rules: self.rules.clone(),
            has_fence_policy: self.spec.partition == PartitionPolicy::Fence,
        }
    }

    fn offer_message(&self, lead: &Lead) -> M {
        let Self { replica, epoch, mandate, spec, node_selector, context, rules, replace } = self.clone();
        let replaces = lead.mandates.get(&replica).and_then(Mandate::current_copy).map(|copy| copy.token);
        let term = lead.term();
        M::Offer { term, epoch, mandate, replica, spec, node_selector, context, replace, replaces, rules }
    }

    pub(super) fn offer(&self, harness: &mut Harness) -> Sent {
        harness.receive(self.epoch.owner, self.offer_message(&harness.lead))
    }

    /// Offers the replica, and returns the record of the decision.
    pub(super) fn decision(&self, harness: &mut Harness) -> Decision {
        let mut out = vec![];
        let message = self.offer_message(&harness.lead);
        harness.lead.handle(harness.now, LeadInput::Message { from: HOME, message }, &mut out);
        let Some(LeadOutput::Decided(decision)) =
            out.into_iter().find(|it| matches!(it, LeadOutput::Decided(_)))
        else {
            panic!("no decision")
        };
        *decision
    }

    /// Offers the replica. If a node is chosen, it starts the copy and reports it as ready.
    pub(super) fn run(&self, harness: &mut Harness) -> Option<(NodeId, Token)> {
        let sent = self.offer(harness);
        start_reserved(harness, &sent, RunPhase::Ready);
        find_reserve(&sent)
    }

    pub(super) fn recall(&self, harness: &mut Harness) -> Sent {
        let Self { replica, epoch, mandate, .. } = self.clone();
        harness.receive(epoch.owner, M::Recall { epoch, mandate, replica })
    }

    pub(super) fn state<'a>(&self, harness: &'a Harness) -> &'a Mandate {
        harness.lead.mandates.get(&self.replica).unwrap()
    }

    /// Lets the node of the current copy report a phase.
    pub(super) fn report(&self, harness: &mut Harness, run: RunPhase) -> Sent {
        let copy = self.state(harness).stage.placement().unwrap();
        let (replica, order) = (self.replica.clone(), ReportOrder::default());
        harness.receive(copy.node, M::Status { replica, token: copy.token, run, order })
    }
}

/// Starts a leader whose nodes `n1`, `n2` and so on have these free millicores.
pub(super) fn cluster_of(free: &[u64]) -> Harness {
    let mut harness = Harness::new();
    (1..).zip(free).for_each(|(id, free)| harness.join_node(MemberId(id), *free));
    harness
}

pub(super) fn facts_of(harness: &mut Harness, node: NodeId) -> &mut NodeFacts {
    harness.lead.members.get_mut(&node).unwrap().facts.as_mut().unwrap()
}

pub(super) fn label(key: &str, value: &str) -> Vec<(String, String)> {
    vec![(key.to_owned(), value.to_owned())]
}

pub(super) fn drain(harness: &mut Harness, node: NodeId) -> Sent {
    let facts = NodeFacts { cordoned: true, draining: true, ..facts_of(harness, node).clone() };
    let request = renewal(harness, node, facts);
    harness.receive(node, request)
}

/// Builds a lease request that lists the node's copies as before.
pub(super) fn renewal(harness: &Harness, node: NodeId, facts: NodeFacts) -> M {
    M::LeaseRequest {
        nonce: 0,
        term_seen: harness.lead.term(),
        incarnation: facts.incarnation,
        facts: Some(facts),
        held: harness.lead.members[&node].held.values().cloned().collect(),
        order: ReportOrder::default(),
    }
}

/// Lets the nodes commit each reservation in `sent`, and list its copy in the phase `run`.
pub(super) fn start_reserved(harness: &mut Harness, sent: &[(MemberId, M)], run: RunPhase) {
    for (node, message) in sent {
        let M::Reserve { replica, token, resources, .. } = message.clone() else { continue };
        harness.receive(*node, M::Reserved { replica: replica.clone(), token });
        harness.receive(*node, M::Committed { replica: replica.clone(), token });
        let mut facts = facts_of(harness, *node).clone();
        facts.free = facts.free.minus(&resources);
        let mut request = renewal(harness, *node, facts);
        let M::LeaseRequest { held, .. } = &mut request else { unreachable!() };
        held.push(HeldBrief { replica, run, ..brief(token) });
        harness.receive(*node, request);
    }
}

/// Advances time in steps of half a second, in which all nodes but the `unreachable` ones renew their leases.
pub(super) fn pass_time(harness: &mut Harness, millis: u64, unreachable: &[NodeId]) -> Sent {
    let mut sent = Sent::new();
    let nodes: Vec<NodeId> = harness.lead.members.keys().copied().collect();
    for _ in 0..millis / 500 {
        harness.now = harness.now + Micros::from_millis(500);
        for node in nodes.iter().filter(|node| !unreachable.contains(node)) {
            let facts = facts_of(harness, *node).clone();
            sent.extend(harness.receive(*node, renewal(harness, *node, facts)));
        }
        sent.extend(harness.feed(LeadInput::Tick));
    }
    sent
}

/// Requests one bid for replicas of one application. Returns no lines if the leader does not answer.
pub(super) fn bid_for(harness: &mut Harness, replicas: &[Workload], fields: Extensions) -> Vec<BidLine> {
    let demands = replicas.iter().map(Workload::demand).collect();
    let mut ports = codeco_protocol::host_ports::NeededPorts::default();
    replicas.iter().for_each(|it| ports.add(it.replica.service.as_str(), &it.spec));
    let mut fields = fields;
    fields.set(&ports).unwrap();
    let request = M::BidRequest { request: 1, context: replicas[0].context.clone(), demands };
    match harness
        .receive(replicas[0].epoch.owner, request.with_fields(fields))
        .iter()
        .map(|(_, it)| it.plain())
        .find(|it| matches!(it, M::Bid { .. }))
    {
        Some(M::Bid { lines, .. }) => lines.clone(),
        _ => Vec::new(),
    }
}

/// Returns for each replica whether a bid for all of them has a node for it.
pub(super) fn fit_in_bid(harness: &mut Harness, replicas: &[Workload]) -> Vec<bool> {
    bid_for(harness, replicas, Extensions::NONE)
        .iter()
        .take(replicas.len())
        .map(|line| line.answer.is_ok())
        .collect()
}

/// Repeats a bid request each second, for long enough to make the leader search for capacity.
pub(super) fn keep_asking(harness: &mut Harness, replicas: &[Workload], fields: &Extensions) {
    for _ in 0..4 {
        pass_time(harness, 1_000, &[]);
        bid_for(harness, replicas, fields.clone());
    }
}

pub(super) fn orders_close(sent: &[(MemberId, M)]) -> bool {
    any_sent(sent, |message| matches!(message, M::Close { .. }))
}
