//! Tests of link reservations: during a replacement, and for an additional copy.

use codeco_protocol::units::BitsPerSecond;
use codeco_protocol::workload::ChannelSpec;
use proptest::prelude::*;

use super::super::constraints::{NodeRequest, Occupant};
use super::super::links::usage;
use super::*;

const LINK: BitsPerSecond = BitsPerSecond(100);

fn channel(from: &str, to: &str, bandwidth: u64) -> ChannelSpec {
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

/// The offer of a replica whose channel to another cluster wants `uplink`.
fn offer(play: &Harness, index: u32, generation: u64, uplink: u64) -> M {
    let M::Offer { term, epoch, mandate, spec, node_selector, context, replaces, .. } =
        play.offer(1 + u64::from(index), generation, PartitionPolicy::Autonomous)
    else {
        unreachable!()
    };
    let context = AppContext { channels: vec![channel("s", "t", 60)], ..context };
    let rules = PlaceRules { uplink: BitsPerSecond(uplink), ..Default::default() };
    let (replica, replace) = (ReplicaId { index, ..replica() }, ReplacePolicy::StopFirst);
    M::Offer { term, epoch, mandate, replica, spec, node_selector, context, replace, replaces, rules }
}

fn granted(sent: &[(MemberId, M)]) -> Option<BitsPerSecond> {
    sent.iter().find_map(|(_, message)| match message {
        M::Accepted { uplink, .. } => Some(*uplink),
        _ => None,
    })
}

#[test]
fn a_copy_about_to_be_replaced_takes_part_in_what_its_replica_is_granted_of_the_uplink() {
    let mut play = Harness::with_nodes();
    play.lead.config.uplink = Some(BitsPerSecond(1_000));
    for member in play.lead.members.values_mut() {
        member.facts.as_mut().unwrap().traits.link = Some(LINK);
    }
    let place = |play: &mut Harness, index, generation, uplink| {
        let replica = ReplicaId { index, ..replica() };
        let offer = offer(play, index, generation, uplink);
        let (node, token) = reserve(&play.receive(HOME, offer)).expect("reserves");
        play.receive(node, M::Reserved { replica: replica.clone(), token });
        play.receive(node, M::Committed { replica: replica.clone(), token });
        let ready = M::Status { replica, token, run: RunPhase::Ready, order: ReportOrder::default() };
        (node, token, ready)
    };
    let (node, token, ready) = place(&mut play, 0, 1, 0);
    assert_eq!(node, N1);
    play.receive(N1, ready);
    let (node, new, ready) = place(&mut play, 0, 2, 0);
    assert_eq!(node, N2, "beside the old one, which serves until this one is ready");
    assert_eq!(place(&mut play, 1, 1, 60).0, N1);

    let more = offer(&play, 0, 2, 60);
    assert_eq!(
        granted(&play.receive(HOME, more.clone())),
        Some(BitsPerSecond(0)),
        "120 of 100 on the link of n1"
    );
    assert_eq!(play.lead.overbooked_links(), Vec::<String>::new());

    // The old copy ends, which frees its reservation.
    play.receive(N2, ready);
    play.receive(N1, M::Closed { replica: replica(), token, reason: ClosedReason::Stopped, free: size(900) });
    assert_eq!(granted(&play.receive(HOME, more)), Some(BitsPerSecond(60)), "{new:?}");
    assert_eq!(play.lead.overbooked_links(), Vec::<String>::new());
}

proptest! {
    #[test]
    fn a_link_without_room_for_one_more_copy_is_the_first_that_is_overbooked_with_it(
        placed in proptest::collection::vec((0_usize..3, 1_u128..4, 0_u8..4), 0..7),
        service in 0_usize..3,
        capacities in proptest::array::uniform3(0_u64..300),
    ) {
        let mut play = Harness::new();
        for (node, capacity) in (1..4).map(MemberId).zip(capacities) {
            play.joins(node, 1_000);
            let facts = play.lead.members.get_mut(&node).unwrap().facts.as_mut();
            facts.unwrap().traits.link = Some(BitsPerSecond(capacity));
        }
        let services = ["a", "b", "c"].map(|name| ServiceName::new(name).unwrap());
        let replicas = services.map(|service| ReplicaId { service, ..replica() });
        let M::Offer { context, rules, spec, .. } = play.offer(1, 1, PartitionPolicy::Autonomous) else {
            unreachable!()
        };
        let context = AppContext { channels: vec![channel("a", "b", 40), channel("c", "a", 70)], ..context };
        let copy = |service: usize, node, uplink| Occupant {
            replica: &replicas[service],
            node,
            token: None,
            resources: &spec.resources,
            outgoing: false,
            channels: &context.channels,
            uplink,
        };
        let placed = placed.into_iter().map(|(service, node, n)| copy(service, MemberId(node), n == 0));
        let all: Vec<_> = placed.collect();
        let wanted = NodeRequest { ports: None,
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
            free_by_node: None,
        };
        let (links, before) = (play.lead.links(&wanted, &all).unwrap(), usage(all.iter()));
        for node in (1..4).map(MemberId) {
            let new = copy(service, node, false);
            let after = usage(all.iter().chain([&new]));
            let grows = |at: &NodeId| after[at] > before.get(at).copied().unwrap_or_default();
            let capacity = |at: &NodeId| BitsPerSecond(capacities[usize::try_from(at.0).unwrap() - 1]);
            let first = after.keys().find(|&at| grows(at) && after[at] > capacity(at));
            let first = first.map(|at| format!("link of n{}", at.0));
            let found = match play.lead.link_filter(node, &links) {
                Some(codeco_protocol::messages::FilterReason::Link { link, .. }) => Some(link),
                _ => None,
            };
            prop_assert_eq!(found, first, "on {:?}", node);
        }
    }
}
