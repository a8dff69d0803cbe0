//! Tests of the lead, and their shared fixtures. Nodes have 1,000 millicores and the replica needs 100. A
//! number after a node, as in `request_lease(N1, 900, ..)`, is its free millicores. The two numbers of an
//! offer are the mandate and the generation. `M` is a control message.

use codeco_protocol::demands::PlaceRules;
use codeco_protocol::ids::{AppName, AppUid, ClusterName, Incarnation, Namespace, ServiceName};
use codeco_protocol::messages::{
    AppContext, ClosedReason, ControlMessage as M, HeldBrief, HeldPhase, HeldReplica, NodeFacts, Profile,
    ReplacePolicy, ReportOrder, RunPhase,
};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Epoch, MandateId};
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::workload::{PartitionPolicy, RestartPolicy, WorkloadSpec};

use super::*;
use crate::rules::lease::LeaseConfig;

const LEAD: MemberId = MemberId(7);
const HOME: MemberId = MemberId(9);
const N1: NodeId = MemberId(1);
const N2: NodeId = MemberId(2);
const EPOCH: Epoch = Epoch { number: 1, owner: HOME };

fn config() -> LeadConfig {
    LeadConfig::new(LEAD, ClusterName::new("east").unwrap(), LeaseConfig::default())
}

fn replica() -> ReplicaId {
    ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index: 0 }
}

/// Returns `cpu` millicores and as many bytes of memory.
fn size(cpu: u64) -> Resources {
    Resources::new(MilliCpu(cpu), Bytes(cpu))
}

fn spec(generation: u64, partition: PartitionPolicy) -> WorkloadSpec {
    WorkloadSpec {
        namespace: Namespace::new("default").unwrap(),
        app: AppName::new("a").unwrap(),
        generation,
        containers: vec![],
        restart: RestartPolicy::Always,
        stop_grace: Micros::from_secs(1),
        resources: size(100),
        partition,
        pod_spec_json: String::new(),
        lost_after: None,
        settings: Default::default(),
        checkpoint: None,
        extensions: Default::default(),
    }
}

fn facts(node: NodeId, free: u64) -> NodeFacts {
    NodeFacts {
        name: NodeName::new(format!("n{}", node.0)).unwrap(),
        incarnation: Incarnation(node.0),
        capacity: size(1_000),
        free: size(free),
        labels: vec![],
        power: None,
        cordoned: false,
        round_trips: vec![],
        draining: false,
        coordinate: None,
        traits: Default::default(),
        taints: vec![],
    }
}

/// A test harness: a lead, the journal that a shell would have written, and a clock.
struct Harness {
    lead: Lead,
    journal: Vec<LeadRecord>,
    notes: Vec<LeadNote>,
    now: BootTime,
    nonce: u64,
}

impl Harness {
    /// Starts an elected lead without nodes.
    fn new() -> Self {
        Self::from_journal(vec![])
    }

    fn from_journal(journal: Vec<LeadRecord>) -> Self {
        let lead = Lead::recover(config(), &journal);
        let mut harness = Self { lead, journal, notes: vec![], now: BootTime(1_000_000), nonce: 0 };
        harness.feed(LeadInput::OwnLease(BootTime(u64::MAX)));
        harness.feed(LeadInput::StartTerm(harness.lead.term().next_for(LEAD)));
        harness
    }

    /// Starts a lead with two nodes, of which `N1` has more room and is chosen first.
    fn with_nodes() -> Self {
        let mut harness = Self::new();
        harness.join_node(N1, 1_000);
        harness.join_node(N2, 800);
        harness
    }

    /// Feeds one input, journals the records, and returns the messages sent.
    fn feed(&mut self, input: LeadInput) -> Vec<(MemberId, M)> {
        let mut out = vec![];
        self.lead.handle(self.now, input, &mut out);
        let mut sent = vec![];
        let mut term_to_exceed = None;
        for output in out {
            match output {
                LeadOutput::Journal(record) => self.journal.push(record),
                LeadOutput::Send { to, message } => sent.push((to, message)),
                LeadOutput::NeedsTerm(above) => term_to_exceed = Some(above),
                LeadOutput::Note(note) => self.notes.push(note),
                LeadOutput::Decided(_) => {}
            }
        }
        if let Some(above) = term_to_exceed {
            // The voters grant it at once.
            sent.extend(self.feed(LeadInput::StartTerm(above.next_for(LEAD))));
        }
        sent
    }

    fn receive(&mut self, from: MemberId, message: M) -> Vec<(MemberId, M)> {
        self.feed(LeadInput::Message { from, message })
    }

    fn request_lease(&mut self, node: NodeId, free: u64, held: Vec<HeldBrief>) -> Vec<(MemberId, M)> {
        self.nonce += 1;
        let (nonce, term_seen) = (self.nonce, self.lead.term());
        let facts = facts(node, free);
        self.receive(
            node,
            M::LeaseRequest {
                nonce,
                term_seen,
                incarnation: facts.incarnation,
                facts: Some(facts),
                held,
                order: ReportOrder::default(),
            },
        )
    }

    fn send_report(&mut self, node: NodeId, free: u64, held: Vec<HeldReplica>) -> Vec<(MemberId, M)> {
        self.receive(
            node,
            M::Report {
                term: self.lead.term(),
                facts: facts(node, free),
                held,
                order: ReportOrder::default(),
            },
        )
    }

    /// Enrols a node: it asks for a lease, is asked to report, reports, and gets the lease.
    fn join_node(&mut self, node: NodeId, free: u64) {
        // `Fence` is the lead's request for a report.
        assert!(matches!(self.request_lease(node, free, vec![])[..], [(to, M::Fence { .. })] if to == node));
        self.send_report(node, free, vec![]);
        assert!(
            self.request_lease(node, free, vec![]).iter().any(|(_, m)| matches!(m, M::LeaseGrant { .. }))
        );
    }

    /// Delivers the home's offer, and returns the messages sent.
    fn send_offer(
        &mut self,
        mandate: u64,
        generation: u64,
        partition: PartitionPolicy,
    ) -> Vec<(MemberId, M)> {
        let offer = self.offer(mandate, generation, partition);
        self.receive(HOME, offer)
    }

    /// Builds an offer that allows the current copy to be stopped first.
    fn offer(&self, mandate: u64, generation: u64, partition: PartitionPolicy) -> M {
        let context = AppContext {
            uid: AppUid(1),
            namespace: Namespace::new("default").unwrap(),
            name: AppName::new("a").unwrap(),
            profile: Profile::Balanced,
            channels: vec![],
            demands: Default::default(),
        };
        M::Offer {
            term: self.lead.term(),
            epoch: EPOCH,
            mandate: MandateId(mandate),
            replica: replica(),
            spec: spec(generation, partition),
            node_selector: vec![],
            context,
            replace: ReplacePolicy::StopFirst,
            replaces: self.stage().placement().map(|p| p.token),
            rules: Default::default(),
        }
    }

    fn send_recall(&mut self, mandate: u64) -> Vec<(MemberId, M)> {
        self.receive(HOME, M::Recall { epoch: EPOCH, mandate: MandateId(mandate), replica: replica() })
    }

    /// Runs offer, reserve and commit. Returns the node and the token.
    fn place_replica(&mut self, partition: PartitionPolicy) -> (NodeId, Token) {
        let (node, token) = find_reserve(&self.send_offer(1, 1, partition)).expect("reserves");
        self.receive(node, M::Reserved { replica: replica(), token });
        let sent = self.receive(node, M::Committed { replica: replica(), token });
        assert!(matches!(sent[..], [(HOME, M::Accepted { .. })]), "{sent:?}");
        (node, token)
    }

    /// Places `offer` as a job, ends its run in `phase` and changes it. The node has yet to close the ended copy.
    fn end_and_change_job(&mut self, mut offer: M, phase: RunPhase) {
        let M::Offer { spec, .. } = &mut offer else { unreachable!() };
        spec.restart = RestartPolicy::Never;
        let (node, token) = find_reserve(&self.receive(HOME, offer.clone())).expect("reserves");
        self.receive(node, M::Reserved { replica: replica(), token });
        self.receive(node, M::Committed { replica: replica(), token });
        self.receive(
            node,
            M::Status { replica: replica(), token, run: phase, order: ReportOrder::default() },
        );
        let M::Offer { spec, replaces, .. } = &mut offer else { unreachable!() };
        spec.generation += 1;
        *replaces = Some(token);
        self.receive(HOME, offer);
        assert!(matches!(self.stage(), Stage::Closing(_)), "{:?}", self.stage());
    }

    fn send_closed(&mut self, node: NodeId, token: Token, reason: ClosedReason) -> Vec<(MemberId, M)> {
        self.receive(node, M::Closed { replica: replica(), token, reason, free: size(50) })
    }

    /// Advances time in steps, during which only `alive` requests leases.
    fn advance(&mut self, span: Micros, alive: NodeId, held: &[HeldBrief]) -> Vec<(MemberId, M)> {
        let end = self.now + span;
        let mut sent = vec![];
        while self.now < end {
            self.now = self.now + Micros::from_millis(500);
            sent.extend(self.request_lease(alive, 800, held.to_vec()));
            sent.extend(self.feed(LeadInput::Tick));
        }
        sent
    }

    fn stage(&self) -> Stage {
        self.lead.mandates().next().map_or_default(|(_, m)| m.stage)
    }
}

/// Returns a node's entry for a committed, ready copy.
fn brief(token: Token) -> HeldBrief {
    HeldBrief { replica: replica(), token, phase: HeldPhase::Committed, run: RunPhase::Ready }
}

/// Returns the node and the token of the first `Reserve` in `sent`.
fn find_reserve(sent: &[(MemberId, M)]) -> Option<(NodeId, Token)> {
    sent.iter().find_map(|(to, message)| match message {
        M::Reserve { token, .. } => Some((*to, *token)),
        _ => None,
    })
}

fn any_sent(sent: &[(MemberId, M)], wanted: impl Fn(&M) -> bool) -> bool {
    sent.iter().any(|(_, message)| wanted(message.plain()))
}

/// Returns what the last report to the home in `sent` says that the replica waits for.
fn reported_wait(sent: &[(MemberId, M)]) -> Option<String> {
    let (_, report) =
        sent.iter().rfind(|(_, message)| matches!(message.plain(), M::Accepted { .. })).unwrap();
    codeco_protocol::messages::WaitsFor::find(&report.clone().into_parts().1).map(|wait| wait.reason)
}

/// Asks the lead to forget a node, and journals the resulting records.
fn forget_node(harness: &mut Harness, node: NodeId, forced: bool) -> Result<(), ForgetError> {
    let mut out = vec![];
    let result = harness.lead.forget(harness.now, node, forced, &mut out);
    harness.journal.extend(out.into_iter().filter_map(|output| match output {
        LeadOutput::Journal(record) => Some(record),
        _ => None,
    }));
    result
}

mod adoption;
mod attempts;
mod bid_hints;
mod bids;
mod brake;
mod bursts;
mod cold_start;
mod constraints;
mod contact;
mod data;
mod disks;
mod facts;
mod failed_filters;
mod failover;
mod fairness;
mod fleet_rules;
mod following;
mod handover;
mod history;
mod holders;
mod images;
mod in_place;
#[cfg(debug_assertions)]
mod invariants;
mod jobs;
mod journal;
mod leaving;
mod links;
mod mandates;
mod members;
mod offers;
mod placing;
mod ports;
mod preempt;
mod ranges;
mod replacing;
mod retries;
mod returns;
mod rollbacks;
mod runs;
mod services;
mod sources;
mod steps;
mod survey;
mod takeover;
mod terms;
mod timers;
mod transfer;
mod usage;
mod workloads;
