//! Holds flows to the regions of their data, when they open and for as long as they last. Each of the two agents
//! decides by its own copy of the signed classes and rules, so neither needs a hub or a home.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_fabric::clock::boot_now;
use codeco_placement::facts::leaders;
use codeco_placement::home::NO_REGION;
use codeco_placement::residency::{End, Forbidden, check_passage};
use codeco_protocol::api::FleetRules;
use codeco_protocol::channels::{FlowKind, FlowRequest, Host, ServiceKey, Standing};
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::sources::residency::{Borders, CopyBound, Regions};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::Channels;

/// The reason of the event about a flow that residency forbids.
pub(super) const FORBIDDEN: &str = "ChannelForbidden";
/// Time for which a node's refusal ranks it last, and shows in the channel's state.
const REFUSAL_KEPT_FOR: Duration = Duration::from_secs(30);

/// All that this agent decides by.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Law {
    borders: Borders,
    /// The fleet's rules, if they state regions.
    rules: Option<Arc<FleetRules>>,
    /// The region of this node.
    region: Option<String>,
}

impl Law {
    /// Returns the region of a node. Its certificate names its cluster, so its `claim` counts only if the rules
    /// state no regions.
    fn region_of<'a>(&'a self, node: &Identity, claim: Option<&'a str>) -> Option<&'a str> {
        let Some(rules) = &self.rules else { return claim };
        Some(node.cluster().and_then(|cluster| rules.region_of(cluster)).unwrap_or(NO_REGION))
    }

    /// Returns what this agent says of a copy with this bound.
    pub(super) fn standing(&self, bound: &CopyBound) -> Standing {
        Standing { bound: bound.clone(), region: self.region.clone() }
    }

    /// Returns `true` if either end of a flow from a copy with this bound may be bound.
    pub(super) fn concerns(&self, bound: &CopyBound) -> bool {
        self.borders.binds_anything() || !bound.classes.is_empty()
    }
}

/// The present [`Law`].
#[derive(Default)]
pub(super) struct Border {
    /// The region in this agent's `--cluster-label`, for the time until it hears its lead.
    cluster_region: Option<String>,
    /// Each open flow holds a receiver.
    law: watch::Sender<Arc<Law>>,
    /// The counts of changes to the fleet and to the own facts when the law was read.
    read_at: Mutex<Option<[u64; 2]>>,
    /// Notified when a flow opens.
    flow_opened: Notify,
}

impl Border {
    pub(super) fn new(cluster_region: Option<String>) -> Self {
        Self { cluster_region, ..Self::default() }
    }
}

/// One end of a flow.
#[derive(Debug, Clone)]
pub(super) enum Side {
    /// A copy on this node, which has one of these bounds.
    Here(BTreeSet<CopyBound>),
    /// A copy on another node, as its agent has stated it.
    There(Identity, Standing),
}

/// A flow with its ends.
#[derive(Debug, Clone)]
pub(super) struct Passage {
    pub(super) request: FlowRequest,
    pub(super) sender: Side,
    pub(super) receiver: Side,
}

/// A node's refusal of a flow.
#[derive(Debug)]
struct Refusal {
    reason: String,
    at: Instant,
    /// The refusal says nothing under another law.
    law: Arc<Law>,
}

/// The nodes that have lately refused a channel for its residency.
#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<BTreeMap<MemberId, Refusal>>);

impl Refusals {
    pub(super) fn note(&self, node: MemberId, reason: String, law: Arc<Law>) {
        self.0.lock().insert(node, Refusal { reason, at: Instant::now(), law });
    }

    pub(super) fn forget(&self, node: MemberId) {
        self.0.lock().remove(&node);
    }
}

/// A sender's knowledge of the receivers that it may not use. It saves attempts, and decides no admission.
pub(super) struct Bars {
    law: Arc<Law>,
    from: ServiceKey,
    to: ServiceKey,
    /// The regions that the channel must not leave.
    allowed: Option<Regions>,
    refusals: BTreeMap<MemberId, String>,
}

impl Bars {
    pub(super) fn new(
        law: Arc<Law>,
        from: ServiceKey,
        to: ServiceKey,
        bound: &CopyBound,
        refusals: &Refusals,
    ) -> Self {
        let allowed = bound.regions_under(&law.borders).filter(|_| !law.borders.is_released(&from, &to));
        let mut kept = refusals.0.lock();
        kept.retain(|_, it| it.at.elapsed() < REFUSAL_KEPT_FOR && Arc::ptr_eq(&it.law, &law));
        let refusals = kept.iter().map(|(node, it)| (*node, it.reason.clone())).collect();
        Self { law, from, to, allowed, refusals }
    }

    /// Returns the reason why a node need not even be asked: it, or this one, is outside the regions.
    pub(super) fn exclusion(&self, host: &Host) -> Option<Forbidden> {
        let allowed = self.allowed.as_ref()?;
        let here = self.law.region.as_deref();
        let ends = [(&self.from, here), (&self.to, self.law.region_of(&host.agent.identity, here))];
        let (service, region) =
            ends.into_iter().find(|(_, region)| !region.is_some_and(|it| allowed.contains(it)))?;
        let region = region.map(str::to_owned);
        Some(Forbidden::Outside { service: service.clone(), region, allowed: allowed.clone() })
    }

    /// Returns the reason for which a node has refused lately.
    pub(super) fn refusal(&self, host: &Host) -> Option<String> {
        self.refusals.get(&host.agent.identity.id).cloned()
    }
}

/// Runs `work` until `cut` is ready. A cut that is due comes first, so that no further byte moves.
pub(super) async fn unless<T>(cut: impl Future<Output = ()>, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = cut => None,
        result = work => Some(result),
    }
}

fn region_among(labels: &[(String, String)]) -> Option<String> {
    labels.iter().find(|(key, _)| key == REGION_LABEL).map(|(_, region)| region.clone())
}

impl Channels {
    /// Returns the present law. It is read anew only after a change.
    pub(super) fn law(&self) -> Arc<Law> {
        let shared_state = self.shared_state();
        let own_changes = *shared_state.subscribe_own_facts().borrow();
        let counts = Some([shared_state.fleet_change_count(), own_changes]);
        let mut read_at = self.border.read_at.lock();
        if std::mem::replace(&mut *read_at, counts) != counts {
            let law = self.read_law();
            if **self.border.law.borrow() != law {
                self.border.law.send_replace(Arc::new(law));
            }
        }
        Arc::clone(&self.border.law.borrow())
    }

    fn read_law(&self) -> Law {
        let rules = self.member.rules().get();
        let borders = Borders::new(&self.member.classes().get(), rules.as_deref());
        let law = Law { borders, rules: rules.filter(|rules| rules.sets_label(REGION_LABEL)), region: None };
        let claim = self.declared_region();
        let region = law.region_of(&self.shared_state().own, claim.as_deref()).map(str::to_owned);
        Law { region, ..law }
    }

    /// Returns the region that placement reads without rules: the node's label, or else its cluster's.
    fn declared_region(&self) -> Option<String> {
        let shared_state = self.shared_state();
        let of_node = match shared_state.own_fact(&FactKey::Member) {
            Some(Fact::Member(member)) => member.node.as_ref().and_then(|node| region_among(&node.labels)),
            _ => None,
        };
        let own_view = shared_state.own_view(boot_now());
        let of_cluster = shared_state.with_views(|views| {
            let candidates = views.cluster_publishers().chain([&own_view]);
            let (_, fact) = leaders(candidates).remove(shared_state.own.cluster()?)?;
            region_among(&fact.labels)
        });
        of_node.or(of_cluster).or_else(|| self.border.cluster_region.clone())
    }

    /// Keeps the law up to date while flows are open. Never returns.
    pub(super) async fn follow_law(&self) {
        let mut fleet = self.shared_state().subscribe_fleet_changes();
        let mut own = self.shared_state().subscribe_own_facts();
        loop {
            if self.border.law.is_closed() {
                self.border.flow_opened.notified().await;
            }
            self.law();
            // The senders live as long as the shared state, so `changed` never fails.
            tokio::select! {
                _ = fleet.changed() => {}
                _ = own.changed() => {}
                () = self.border.law.closed() => {}
            }
        }
    }

    /// Returns the bounds and the region of the copies that may be at one end of a flow.
    fn copies_at<'a>(
        &self,
        law: &'a Law,
        kind: FlowKind,
        service: &ServiceKey,
        side: &'a Side,
    ) -> (BTreeSet<CopyBound>, Option<&'a str>) {
        match (side, kind) {
            (Side::There(node, Standing { bound, region }), _) => {
                (BTreeSet::from([bound.clone()]), law.region_of(node, region.as_deref()))
            }
            (Side::Here(bounds), FlowKind::Tcp) => (bounds.clone(), law.region.as_deref()),
            // Datagrams go to a port, which any other copy of the service may take over while the flow lasts.
            (Side::Here(bounds), FlowKind::Udp) => {
                (bounds | &self.receivers.bounds(service), law.region.as_deref())
            }
        }
    }

    /// Decides whether a flow may carry bytes now.
    pub(super) fn check(&self, passage: &Passage) -> Result<(), Box<Forbidden>> {
        let (law, FlowRequest { kind, from, to, .. }) = (self.law(), &passage.request);
        let (senders, sender_region) = self.copies_at(&law, *kind, from, &passage.sender);
        let (receivers, receiver_region) = self.copies_at(&law, *kind, to, &passage.receiver);
        senders.iter().try_for_each(|bound| {
            let sender = End { service: from, bound, region: sender_region };
            receivers.iter().try_for_each(|bound| {
                check_passage(&law.borders, sender, End { service: to, bound, region: receiver_region })
            })
        })
    }

    /// Returns the bounds of the receiver's copies on this node that may take a flow. They differ during a rollout.
    ///
    /// # Errors
    /// There are copies, and none may.
    pub(super) fn permitted_bounds(
        &self,
        request: &FlowRequest,
        sender: &Side,
    ) -> Result<BTreeSet<CopyBound>, Box<Forbidden>> {
        let mut refusal = None;
        let mut bounds = self.receivers.bounds(&request.to);
        bounds.retain(|bound| {
            let receiver = Side::Here(BTreeSet::from([bound.clone()]));
            let checked = self.check(&Passage { request: request.clone(), sender: sender.clone(), receiver });
            checked.map_err(|why| refusal = Some(why)).is_ok()
        });
        refusal.filter(|_| bounds.is_empty()).map_or(Ok(bounds), Err)
    }

    /// Waits until a flow becomes forbidden.
    pub(super) async fn until_forbidden(&self, passage: &Passage) -> Box<Forbidden> {
        let (mut law, mut copies) = (self.border.law.subscribe(), self.receivers.subscribe_new_copies());
        self.border.flow_opened.notify_one();
        loop {
            if let Err(why) = self.check(passage) {
                return why;
            }
            // Both senders live as long as `self`, so `changed` never fails.
            tokio::select! {
                _ = law.changed() => {}
                _ = copies.changed(), if passage.request.kind == FlowKind::Udp => {}
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use codeco_protocol::api::API_VERSION;
    use codeco_protocol::channels::{Agent, Serving};
    use codeco_protocol::ids::Role;

    use super::*;

    pub(in super::super) fn host(cluster: &str, id: u128) -> Host {
        let identity = Identity { role: Role::Node(cluster.parse().unwrap()), id: MemberId(id) };
        Host {
            agent: Agent { identity, name: String::new(), address: None, is_public: true },
            serving: Serving::Ready,
        }
    }

    /// Returns the law of a node in `eu`, under rules with these clusters.
    fn law(clusters: Option<&str>) -> Arc<Law> {
        let parse = |list: &str| {
            FleetRules::parse(&format!("apiVersion: {API_VERSION}\nkind: FleetRules\nclusters: {list}"))
        };
        let rules = clusters.map(|list| Arc::new(parse(list).unwrap()));
        Arc::new(Law { borders: Borders::default(), rules, region: Some("eu".to_owned()) })
    }

    fn bars(law: &Arc<Law>, refusals: &Refusals) -> Bars {
        let key = |service: &str| ServiceKey {
            namespace: "plant".parse().unwrap(),
            app: "line".parse().unwrap(),
            service: service.parse().unwrap(),
        };
        let bound = CopyBound {
            classes: vec!["press".to_owned()],
            regions: vec!["eu".to_owned()],
            needed: Vec::new(),
        };
        Bars::new(Arc::clone(law), key("a"), key("b"), &bound, refusals)
    }

    #[test]
    fn rules_overrule_a_claim_and_exclude_receivers_unasked() {
        let law = law(Some(&format!("[{{names: [paris], labels: {{{REGION_LABEL}: eu}}}}]")));
        let hosts = [host("paris", 1), host("ohio", 2)];
        assert_eq!(law.region_of(&hosts[1].agent.identity, Some("eu")), Some(NO_REGION));
        let bars = bars(&law, &Refusals::default());
        assert_eq!(hosts.each_ref().map(|host| bars.exclusion(host).is_some()), [false, true]);
        assert_eq!(bars.refusal(&hosts[0]), None);
    }

    #[test]
    fn refusal_of_a_node_counts_until_the_law_changes() {
        let (before, after) = (law(None), law(None));
        let (hosts, refusals) = ([host("ohio", 2)], Refusals::default());
        assert_eq!(bars(&before, &refusals).refusal(&hosts[0]), None);
        refusals.note(MemberId(2), "in us".to_owned(), Arc::clone(&before));
        assert_eq!(bars(&before, &refusals).refusal(&hosts[0]).as_deref(), Some("in us"));
        assert_eq!(bars(&after, &refusals).refusal(&hosts[0]), None);
    }
}
