//! API views of nodes and clusters.

use std::collections::BTreeMap;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::peers::SharedState;
use codeco_membership::{Liveness, View};
use codeco_placement::facts::leaders;
use codeco_protocol::api::ClusterEnergy;
use codeco_protocol::api::{
    ClusterStatus, ClusterView, ComplianceView, Condition, ConditionStatus, ElectorateView, NodeStatus,
    NodeView, VoterView,
};
use codeco_protocol::gossip::EnergySource;
use codeco_protocol::gossip::{BrakeFact, ElectorateFact, MemberFact};
use codeco_protocol::ids::{ClusterName, MemberId, NodeName};
use codeco_protocol::messages::NodeFacts;
use codeco_protocol::resources::{PODS, Resources};
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::privacy::private_condition;
use super::views::count;
use crate::acm::directory::own_node_view;
use crate::acm::managed_clusters::ManagedClusters;

/// Age of a view beyond which its member counts as not heard. Views stay fresh while the failure detector vouches for
/// their members, however seldom it probes them.
const UNHEARD_AFTER: Micros = Micros::from_secs(5);
/// Reason of the condition `Cordoned` on a node that only `kubectl` has cordoned.
pub(super) const CORDONED_IN_KUBERNETES: &str = "CordonedInKubernetes";

/// Returns the time for which a view has aged. One that has never been fresh has only just arrived, or is forwarded.
pub(super) fn aged_for(fresh_at: BootTime, now: BootTime) -> Micros {
    if fresh_at == BootTime(0) { Micros::ZERO } else { now.since(fresh_at) }
}

/// Returns `true` if a view is too old for its member to count as heard.
pub(super) fn is_too_old(fresh_at: BootTime, now: BootTime) -> bool {
    aged_for(fresh_at, now) > UNHEARD_AFTER
}

/// Corrects a verdict of the failure detector, which declares nobody dead while it hears nobody at all.
fn by_age(verdict: Liveness, fresh_at: BootTime, now: BootTime) -> Liveness {
    match verdict {
        Liveness::Alive | Liveness::Suspect if is_too_old(fresh_at, now) => Liveness::Dead,
        other => other,
    }
}

/// Returns the liveness of a member, as answers show it. This member itself is always alive.
pub(super) fn liveness(shared_state: &SharedState, view: &View) -> Option<Liveness> {
    if view.identity == shared_state.own {
        Some(Liveness::Alive)
    } else {
        Some(by_age(shared_state.liveness(view.identity.id)?, view.fresh_at, boot_now()))
    }
}

/// Returns the status of a node. `leads` is the size of its cluster, if it is the lead.
pub(super) fn node_status(member: &MemberFact, leads: Option<u32>, liveness: Option<Liveness>) -> NodeStatus {
    // The only node of a cluster hears nobody once the hubs are gone, and lacks nothing that its cluster needs.
    let is_cut_off = member.cut_off && leads != Some(1);
    match liveness {
        Some(Liveness::Alive | Liveness::Suspect) if is_cut_off => NodeStatus::CutOff,
        Some(Liveness::Alive | Liveness::Suspect) if member.node.is_none() => NodeStatus::Joining,
        Some(Liveness::Alive | Liveness::Suspect) if member.not_ready.is_none() => NodeStatus::Ready,
        Some(Liveness::Alive | Liveness::Suspect) => NodeStatus::NotReady,
        Some(Liveness::Dead | Liveness::Left) | None => NodeStatus::Unknown,
    }
}

/// Builds the API view of a node from the node's own report, including the age of that report.
pub(super) fn node_view(shared_state: &SharedState, view: &View, now: BootTime) -> Option<NodeView> {
    let cluster = view.identity.cluster()?.clone();
    let member = view.member()?;
    let name = NodeName::new(member.name.clone()).ok()?;
    let age_ms = view.age(now).0 / 1_000;
    let status = node_status(member, view.cluster().map(|fact| fact.nodes), liveness(shared_state, view));
    let facts = member.node.as_ref();
    let (capacity, free) = facts.map_or_else(
        || (Resources::default(), Resources::default()),
        |facts| (facts.capacity.clone(), facts.free.clone()),
    );
    let ready = status == NodeStatus::Ready;
    let message = match (&member.not_ready, status) {
        (_, NodeStatus::Unknown) => format!("has been unreachable for {} s", age_ms / 1_000),
        (Some(why), _) => why.clone(),
        (None, _) => "holds a lease from its leader".into(),
    };
    let mut conditions = vec![Condition {
        kind: "Ready".into(),
        status: match status {
            NodeStatus::Ready => ConditionStatus::True,
            NodeStatus::Unknown => ConditionStatus::Unknown,
            _ => ConditionStatus::False,
        },
        reason: format!("{status:?}"),
        message,
        last_transition_time: member.started,
    }];
    let expired = member.certificate_expires < wall_now();
    if expired {
        conditions.push(Condition {
            kind: "CertificateExpired".into(),
            status: ConditionStatus::True,
            reason: "RenewOnly".into(),
            message: "its certificate has expired: it may only renew it".into(),
            last_transition_time: member.certificate_expires,
        });
    }
    conditions.extend(super::certs::conditions(shared_state, view));
    conditions.extend(facts.and_then(|facts| maintenance_condition(facts, &cluster, member.started)));
    conditions.extend(facts.and_then(|facts| full_condition(facts, member.started)));
    conditions.extend(private_condition(view));
    conditions.extend(view.details().into_conditions().map(|it| Condition {
        reason: it.kind.clone(),
        kind: it.kind,
        status: ConditionStatus::True,
        message: format!("{}; {}", it.message, it.next),
        last_transition_time: WallTime(it.since_ms),
    }));
    let mut fact_views = crate::mdm::fact_views(view, now);
    if shared_state.is_kept_out_by(view) {
        crate::mdm::hide_measurements(&mut fact_views);
    }
    let rules = shared_state.router.rules.get().filter(|rules| !rules.compliance.is_empty());
    Some(NodeView {
        name,
        cluster,
        id: view.identity.id,
        ready,
        status,
        lead: status != NodeStatus::Unknown && member.lead == Some(view.identity.id),
        used: capacity.minus(&free),
        capacity,
        free,
        replicas: count(view.replicas()),
        version: member.version.clone(),
        incarnation: facts.map(|facts| facts.incarnation),
        certificate_expires: Some(member.certificate_expires),
        address: member.address.map(|address| address.to_string()),
        age_ms,
        conditions,
        labels: facts.map_or_default(|facts| facts.labels.iter().cloned().collect()),
        facts: fact_views,
        claims: view.claims().map(Vec::from_iter),
        compliance: rules.zip(facts).map(|(rules, facts)| ComplianceView::of(&rules.compliance, facts)),
    })
}

pub(super) fn is_full(facts: &NodeFacts) -> bool {
    full_condition(facts, WallTime(0)).is_some()
}

/// Returns the condition `Full` if less than 2 % of a node's CPU, memory or pods are free.
fn full_condition(facts: &NodeFacts, since: WallTime) -> Option<Condition> {
    let amounts = |resources: &Resources| {
        [resources.cpu.0, resources.memory.0, resources.extended.get(PODS).copied().unwrap_or(0)]
    };
    let all = ["cpu", "memory", PODS].into_iter().zip(amounts(&facts.free)).zip(amounts(&facts.capacity));
    // One fiftieth is 2 %.
    let scarce: Vec<&str> = all
        .filter(|((_, free), capacity)| *free < capacity.div_ceil(50))
        .map(|((name, _), _)| name)
        .collect();
    (!scarce.is_empty()).then(|| Condition {
        kind: "Full".into(),
        status: ConditionStatus::True,
        reason: "NoRoomLeft".into(),
        message: format!("less than 2 % free: {}", scarce.join(", ")),
        last_transition_time: since,
    })
}

/// Returns the condition of a node that an operator has cordoned or is draining, with `codeco` or `kubectl`.
fn maintenance_condition(facts: &NodeFacts, cluster: &ClusterName, since: WallTime) -> Option<Condition> {
    let kind = if facts.draining { "Draining" } else { "Cordoned" };
    let own = facts.cordoned.then(|| cordon_condition(kind, &format!("{cluster}/{}", facts.name), since));
    own.or_else(|| facts.is_cordoned_in_kubernetes().then(|| kubernetes_cordon_condition(since)))
}

/// Returns the condition of a node that `kubectl` has cordoned. It has no name in its advice, because Kubernetes may
/// know the node by another one.
pub(super) fn kubernetes_cordon_condition(since: WallTime) -> Condition {
    Condition {
        kind: "Cordoned".into(),
        status: ConditionStatus::True,
        reason: CORDONED_IN_KUBERNETES.into(),
        message: "until `kubectl uncordon`, it takes only new work that tolerates the cordon".into(),
        last_transition_time: since,
    }
}

/// Returns the condition of a node or cluster that accepts no new work until it is uncordoned.
pub(super) fn cordon_condition(kind: &str, place: &str, since: WallTime) -> Condition {
    Condition {
        kind: kind.into(),
        status: ConditionStatus::True,
        reason: "OrderedByOperator".into(),
        message: format!("it takes no new work until `codeco uncordon {place}`"),
        last_transition_time: since,
    }
}

/// Builds the API views of all clusters, including those of which only nodes are known and no lead.
pub(super) fn cluster_views(
    shared_state: &SharedState,
    nodes: &[NodeView],
    now: BootTime,
) -> Vec<ClusterView> {
    let mut rows: BTreeMap<ClusterName, ClusterView> = BTreeMap::new();
    let own_view = own_node_view(shared_state, now);
    let names: BTreeMap<MemberId, &NodeName> = nodes.iter().map(|node| (node.id, &node.name)).collect();
    shared_state.with_views(|views| {
        let is_leaving = |id: MemberId| {
            let view = if id == own_view.identity.id { Some(&own_view) } else { views.get(id) };
            view.and_then(|view| view.member()?.node.as_ref()).is_some_and(NodeFacts::is_leaving)
        };
        for (view, fact) in leaders(views.cluster_publishers().chain([&own_view])).into_values() {
            let alive = matches!(liveness(shared_state, view), Some(Liveness::Alive | Liveness::Suspect));
            let status = match (alive, fact.ready && fact.nodes_ready == fact.nodes) {
                (false, _) => ClusterStatus::NoLead,
                (true, true) => ClusterStatus::Ready,
                (true, false) => ClusterStatus::Degraded,
            };
            rows.insert(
                fact.cluster.clone(),
                ClusterView {
                    name: fact.cluster.clone(),
                    lead: alive.then(|| fact.lead.clone()),
                    term: fact.term.number,
                    electorate: view
                        .electorate()
                        .map(|electorate| electorate_view(electorate, &names, is_leaving)),
                    nodes_ready: fact.nodes_ready,
                    nodes: fact.nodes,
                    capacity: fact.capacity.clone(),
                    free: fact.free.clone(),
                    replicas: fact.mandates,
                    status,
                    conditions: view
                        .brake()
                        .map(|brake| brake_condition(&fact.cluster, brake))
                        .into_iter()
                        .chain(private_condition(view))
                        .collect(),
                    labels: fact.labels.iter().cloned().collect(),
                    energy: None,
                    carbon_intensity: view
                        .carbon()
                        .and_then(|forecast| forecast.at(codeco_fabric::clock::wall_now())),
                    carbon_reading: view.carbon_reading(),
                    age_ms: view.age(now).0 / 1_000,
                },
            );
        }
    });
    for node in nodes {
        rows.entry(node.cluster.clone()).or_insert_with(|| ClusterView {
            age_ms: node.age_ms,
            ..blank_cluster(&node.cluster, ClusterStatus::NoLead)
        });
    }
    // Without a lead the node counts are missing or stale, so count the nodes here.
    for row in rows.values_mut().filter(|row| row.status == ClusterStatus::NoLead) {
        let cluster_nodes = || nodes.iter().filter(|node| node.cluster == row.name);
        (row.nodes_ready, row.nodes) =
            (count(cluster_nodes().filter(|node| node.ready)), row.nodes.max(count(cluster_nodes())));
        // A cluster that is silent as a whole may have a lead, and only be cut off.
        if cluster_nodes().all(|node| node.status == NodeStatus::Unknown) {
            row.status = ClusterStatus::Unknown;
        }
    }
    let listed = |view: &&View| names.contains_key(&view.identity.id);
    let mut sums =
        shared_state.with_views(|views| energy_by_cluster(views.iter().chain([&own_view]).filter(listed)));
    for row in rows.values_mut() {
        row.energy = sums.remove(&row.name).filter(|sum| sum.total.microjoules.0 > 0);
        shared_state.components.get::<ManagedClusters>().add_labels(&row.name, &mut row.labels);
    }
    rows.into_values().collect()
}

/// Returns the view of a cluster whose lead has reported nothing.
pub(super) fn blank_cluster(name: &ClusterName, status: ClusterStatus) -> ClusterView {
    ClusterView {
        name: name.clone(),
        lead: None,
        term: 0,
        electorate: None,
        nodes_ready: 0,
        nodes: 0,
        capacity: Resources::default(),
        free: Resources::default(),
        replicas: 0,
        status,
        conditions: Vec::new(),
        labels: BTreeMap::new(),
        energy: None,
        carbon_intensity: None,
        carbon_reading: None,
        age_ms: 0,
    }
}

/// Sums the accounts of nodes by cluster.
fn energy_by_cluster<'a>(nodes: impl Iterator<Item = &'a View>) -> BTreeMap<ClusterName, ClusterEnergy> {
    let mut sums = BTreeMap::<ClusterName, ClusterEnergy>::new();
    for view in nodes {
        let Some(cluster) = view.identity.cluster() else { continue };
        let sum = sums.entry(cluster.clone()).or_default();
        let Some(accounts) = view.accounts() else {
            sum.nodes_unknown += 1;
            continue;
        };
        sum.total += accounts.node;
        sum.applications += accounts.applications;
        sum.idle += accounts.idle;
        sum.nodes_estimated +=
            u32::from(view.energy().is_some_and(|fact| fact.source == Some(EnergySource::Curve)));
    }
    sums
}

fn brake_condition(cluster: &ClusterName, fact: &BrakeFact) -> Condition {
    Condition {
        kind: "Braked".into(),
        status: ConditionStatus::True,
        reason: "MostNodesMissing".into(),
        message: format!(
            "{} of {} nodes went missing at once: {} replicas wait for them, until enough are back or an operator runs \
             `codeco brake release {cluster}`",
            fact.missing, fact.total, fact.held
        ),
        last_transition_time: fact.since,
    }
}

fn electorate_view(
    fact: &ElectorateFact,
    names: &BTreeMap<MemberId, &NodeName>,
    is_leaving: impl Fn(MemberId) -> bool,
) -> ElectorateView {
    let name = |id| names.get(&id).map(ToString::to_string);
    let voters = fact.voters.iter().map(|voter| VoterView {
        node: name(voter.member).unwrap_or_else(|| voter.member.to_string()),
        incarnation: voter.life,
        // A witness votes but never leads.
        witness: voter.witness,
        answers: voter.answers,
        cordoned: is_leaving(voter.member),
    });
    ElectorateView { version: fact.version, voters: voters.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_that_hears_nobody_is_cut_off_unless_it_is_its_whole_cluster() {
        let member = MemberFact {
            name: "node-1".into(),
            address: None,
            version: String::new(),
            started: WallTime(0),
            not_ready: None,
            certificate_expires: WallTime(0),
            lead: None,
            cut_off: true,
            node: None,
            term: codeco_protocol::token::Term::default(),
            pid: 1,
        };
        let alive = Some(Liveness::Alive);
        assert_eq!(node_status(&member, None, alive), NodeStatus::CutOff);
        assert_eq!(node_status(&member, Some(2), alive), NodeStatus::CutOff);
        // The ordinary rules apply, by which a node without facts is still joining.
        assert_eq!(node_status(&member, Some(1), alive), NodeStatus::Joining);
    }

    #[test]
    fn member_with_an_old_view_is_not_heard_whatever_the_failure_detector_says() {
        let at = |seconds| BootTime(0) + Micros::from_secs(seconds);
        for verdict in [Liveness::Alive, Liveness::Suspect] {
            assert_eq!(by_age(verdict, at(50), at(100)), Liveness::Dead);
            for fresh_at in [at(108), at(98), at(0)] {
                assert_eq!(by_age(verdict, fresh_at, at(100)), verdict);
            }
        }
        assert_eq!(by_age(Liveness::Left, at(50), at(100)), Liveness::Left);
    }
}
