//! Tests of bandwidth reservations on the nodes' links and the cluster's uplink: during a replacement, and
//! for an additional copy. An outgoing copy is one that serves until its replacement is ready.

use codeco_protocol::units::BitsPerSecond;
use codeco_protocol::workload::ChannelSpec;
use proptest::prelude::*;

use super::super::constraints::{NodeRequest, Occupant};
use super::super::links::usage;
use super::workloads::*;
use super::*;

/// The capacity of each node's link.
const LINK: BitsPerSecond = BitsPerSecond(100);

pub(super) fn channel(from: &str, to: &str, bandwidth: u64) -> ChannelSpec {
    ChannelSpec {
        name: format!("{from}-{to}"),
        from: ServiceName::new(from).unwrap(),
        to_app: None,
        to: ServiceName::new(to).unwrap(),
        port: None,
        assured: true,
        bandwidth: Some(BitsPerSecond(bandwidth)),
        delay_max: None,
    }
}

/// Builds the offer of a replica whose channel to another cluster needs `uplink` bandwidth.
pub(super) fn offer(harness: &Harness, index: u32, generation: u64, uplink: u64) -> M {
    let M::Offer { term, epoch, mandate, spec, node_selector, context, replaces, .. } =
        harness.offer(1 + u64::from(index), generation, PartitionPolicy::Autonomous)
    else {
        unreachable!()
    };
    let context = AppContext { channels: vec![channel("s", "t", 60)], ..context };
    let rules = PlaceRules { uplink: BitsPerSecond(uplink), ..Default::default() };
    let (replica, replace) = (ReplicaId { index, ..replica() }, ReplacePolicy::StopFirst);
    M::Offer { term, epoch, mandate, replica, spec, node_selector, context, replace, replaces, rules }
}

/// Returns the uplink bandwidth that the lead reports to the home as granted.
fn granted(sent: &[(MemberId, M)]) -> Option<BitsPerSecond> {
    sent.iter().find_map(|(_, message)| match message {
        M::Accepted { uplink, .. } => Some(*uplink),
        _ => None,
    })
}

#[test]
fn outgoing_copy_counts_when_uplink_bandwidth_is_granted() {
    let mut harness = Harness::with_nodes();
    harness.lead.config.uplink = Some(BitsPerSecond(1_000));
    for member in harness.lead.members.values_mut() {
        member.facts.as_mut().unwrap().traits.link = Some(LINK);
    }
    // Arguments: replica index, generation, uplink bandwidth. Returns the node, the token, and the message
    // that would report the copy ready.
    let place = |harness: &mut Harness, index, generation, uplink| {
        let replica = ReplicaId { index, ..replica() };
        let offer = offer(harness, index, generation, uplink);
        let (node, token) = find_reserve(&harness.receive(HOME, offer)).expect("reserves");
        harness.receive(node, M::Reserved { replica: replica.clone(), token });
        harness.receive(node, M::Committed { replica: replica.clone(), token });
        let ready = M::Status { replica, token, run: RunPhase::Ready, order: ReportOrder::default() };
        (node, token, ready)
    };
    let (node, token, ready) = place(&mut harness, 0, 1, 0);
    assert_eq!(node, N1);
    harness.receive(N1, ready);
    let (node, new, ready) = place(&mut harness, 0, 2, 0);
    assert_eq!(node, N2, "beside the old one, which serves until this one is ready");
    // A second replica reserves 60 on the link of `N1`, where the outgoing copy still runs.
    assert_eq!(place(&mut harness, 1, 1, 60).0, N1);

    let with_uplink = offer(&harness, 0, 2, 60);
    assert_eq!(
        granted(&harness.receive(HOME, with_uplink.clone())),
        Some(BitsPerSecond(0)),
        "120 of 100 on the link of n1"
    );
    assert_eq!(harness.lead.overbooked_links(), Vec::<String>::new());

    // The old copy ends, which frees its reservation.
    harness.receive(N2, ready);
    harness
        .receive(N1, M::Closed { replica: replica(), token, reason: ClosedReason::Stopped, free: size(900) });
    assert_eq!(granted(&harness.receive(HOME, with_uplink)), Some(BitsPerSecond(60)), "{new:?}");
    assert_eq!(harness.lead.overbooked_links(), Vec::<String>::new());
}

#[test]
fn ended_copy_of_a_job_frees_its_link() {
    for phase in [RunPhase::Finished, RunPhase::Failed] {
        let mut harness = Harness::new();
        harness.join_node(N1, 1_000);
        harness.lead.config.uplink = Some(BitsPerSecond(1_000));
        harness.lead.members.get_mut(&N1).unwrap().facts.as_mut().unwrap().traits.link = Some(LINK);
        harness.end_and_change_job(offer(&harness, 0, 1, 60), phase);
        let sent = harness.receive(HOME, offer(&harness, 1, 1, 60));
        assert!(find_reserve(&sent).is_some(), "{phase:?}: {sent:?}");
    }
}

#[test]
fn ended_copy_that_is_reported_running_again_does_not_overbook_its_link() {
    let mut harness = Harness::new();
    harness.join_node(N1, 1_000);
    harness.lead.config.uplink = Some(BitsPerSecond(1_000));
    facts_of(&mut harness, N1).traits.link = Some(LINK);
    harness.end_and_change_job(offer(&harness, 0, 1, 60), RunPhase::Finished);
    let token = harness.stage().placement().unwrap().token;
    assert!(find_reserve(&harness.receive(HOME, offer(&harness, 1, 1, 60))).is_some());

    // The node has lost the record of the run's end.
    let order = ReportOrder { life: 2, number: 1 };
    harness.receive(N1, M::Status { replica: replica(), token, run: RunPhase::Starting, order });
    assert_eq!(harness.lead.link_reservations(), [(N1, BitsPerSecond(60))].into());
}

#[test]
fn request_for_the_uplink_is_checked_also_without_channels() {
    for (uplink, fits) in [(50, true), (51, false)] {
        let mut harness = Harness::with_nodes();
        harness.lead.config.uplink = Some(BitsPerSecond(50));
        let mut offer = offer(&harness, 0, 1, uplink);
        let M::Offer { context, .. } = &mut offer else { unreachable!() };
        context.channels.clear();
        assert_eq!(find_reserve(&harness.receive(HOME, offer)).is_some(), fits, "{uplink}");
    }
}

proptest! {
    // Each entry of `placed` is an existing copy: its service, its node, and a number that is zero if it uses
    // the uplink. `service` is that of the new copy; `capacities` are those of the three nodes' links.
    #[test]
    fn link_filter_names_the_first_link_that_the_new_copy_would_overbook(
        placed in proptest::collection::vec((0_usize..3, 1_u128..4, 0_u8..4), 0..7),
        service in 0_usize..3,
        capacities in proptest::array::uniform3(0_u64..300),
    ) {
        let mut harness = Harness::new();
        for (node, capacity) in (1..4).map(MemberId).zip(capacities) {
            harness.join_node(node, 1_000);
            let facts = harness.lead.members.get_mut(&node).unwrap().facts.as_mut();
            facts.unwrap().traits.link = Some(BitsPerSecond(capacity));
        }
        let services = ["a", "b", "c"].map(|name| ServiceName::new(name).unwrap());
        let replicas = services.map(|service| ReplicaId { service, ..replica() });
        let M::Offer { context, rules, spec, .. } = harness.offer(1, 1, PartitionPolicy::Autonomous) else {
            unreachable!()
        };
        let context = AppContext { channels: vec![channel("a", "b", 40), channel("c", "a", 70)], ..context };
        let copy = |service: usize, node, uplink| Occupant {
            replica: &replicas[service],
            node,
            token: None,
            context: &context,
            resources: &spec.resources,
            requested: &spec.resources,
            outgoing: false,
            channels: &context.channels,
            uplink,
        };
        // One copy in four has bandwidth reserved on the uplink.
        let placed = placed.into_iter().map(|(service, node, n)| copy(service, MemberId(node), n == 0));
        let all: Vec<_> = placed.collect();
        let request = NodeRequest { ports: None, summed: None,
            replica: &replicas[service],
            context: &context,
            rules: &rules,
            selector: &[],
            resources: &spec.resources,
            refused: &BTreeSet::new(),
            tentative: &[],
            overlaps: false,
            fenced: false,
            generation: None,
            claims: &[], own_claims: &[],
            sources: Default::default(),
            free_by_node: None,
            terms: Default::default(),
            freed: None,
        };
        let (links, before) = (harness.lead.links(&request, &all).unwrap(), usage(all.iter()));
        for node in (1..4).map(MemberId) {
            let new = copy(service, node, false);
            let after = usage(all.iter().chain([&new]));
            let grows = |at: &NodeId| after[at] > before.get(at).copied().unwrap_or_default();
            let capacity = |at: &NodeId| BitsPerSecond(capacities[usize::try_from(at.0).unwrap() - 1]);
            let first = after.keys().find(|&at| grows(at) && after[at] > capacity(at));
            let first = first.map(|at| format!("link of n{}", at.0));
            let found = match harness.lead.link_filter(node, &links) {
                Some(codeco_protocol::messages::FilterReason::Link { link, .. }) => Some(link),
                _ => None,
            };
            prop_assert_eq!(found, first, "on {:?}", node);
        }
    }
}

fn using_uplink(app: u128, bandwidth: u64) -> Workload {
    Workload::of_app(app).with(|it| it.rules.uplink = BitsPerSecond(bandwidth))
}

fn with_uplink_of_100() -> Harness {
    let mut harness = Harness::with_nodes();
    harness.lead.config.uplink = Some(BitsPerSecond(100));
    harness
}

#[test]
fn replicas_share_the_uplink_and_may_always_lower_their_reservation() {
    let mut harness = with_uplink_of_100();
    using_uplink(1, 60).run(&mut harness).unwrap();
    assert_eq!(using_uplink(2, 60).run(&mut harness), None);
    assert_eq!(granted(&using_uplink(1, 90).offer(&mut harness)), Some(BitsPerSecond(90)));
    harness.lead.config.uplink = Some(BitsPerSecond(50));
    assert_eq!(granted(&using_uplink(1, 70).offer(&mut harness)), Some(BitsPerSecond(70)));
    assert_eq!(harness.lead.traits().uplink_reserved, BitsPerSecond(70));
}

#[test]
fn channel_to_another_cluster_is_reserved_on_the_nodes_link() {
    let mut harness = cluster_of(&[1_000]);
    harness.lead.config.uplink = Some(BitsPerSecond(1_000));
    facts_of(&mut harness, N1).traits.link = Some(LINK);
    let first = using_uplink(1, 60).with(|it| it.context.channels = vec![channel("s", "t", 60)]);
    assert_eq!(fit_in_bid(&mut harness, &[first.clone(), first.sibling("s", 1)]), [true, false]);
    first.run(&mut harness).unwrap();
    assert_eq!(harness.lead.link_reservations(), [(N1, BitsPerSecond(60))].into());
    for (capacity, overbooked) in [(60, 0), (59, 1)] {
        facts_of(&mut harness, N1).traits.link = Some(BitsPerSecond(capacity));
        assert_eq!(harness.lead.overbooked_links().len(), overbooked);
    }
}

#[test]
fn returning_copy_loses_its_uplink_reservation_only_if_another_has_taken_it() {
    for (taken, reserved, events) in [(40, 100, 0), (50, 50, 1)] {
        let mut harness = with_uplink_of_100();
        facts_of(&mut harness, N1).labels = label("disk", "ssd");
        let pinned = using_uplink(1, 60).with(|it| it.node_selector = label("disk", "ssd"));
        let (_, token) = pinned.run(&mut harness).unwrap();
        pass_time(&mut harness, 4_000, &[N1]);
        using_uplink(2, taken).run(&mut harness).unwrap();
        harness.send_report(N1, 900, vec![HeldReplica { brief: brief(token), spec: pinned.spec }]);
        assert_eq!(harness.lead.traits().uplink_reserved, BitsPerSecond(reserved));
        assert_eq!(count_notes(&harness, |note| matches!(note, LeadNote::Unassured(..))), events);
    }
}
