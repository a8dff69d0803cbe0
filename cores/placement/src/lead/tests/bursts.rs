//! Tests of steps about many replicas.

use codeco_protocol::messages::Demand;

use super::*;

fn numbered(index: u32) -> ReplicaId {
    ReplicaId { index, ..replica() }
}

/// Builds the offer of a tiny replica, whose copy `token` may be stopped first.
fn offer(harness: &Harness, index: u32, generation: u64, token: Option<Token>) -> M {
    let mut offer = harness.offer(1, generation, PartitionPolicy::Fence);
    if let M::Offer { replica, spec, replaces, .. } = &mut offer {
        (*replica, spec.resources, *replaces) = (numbered(index), size(1), token);
    }
    offer
}

#[test]
fn bid_with_summed_replicas_equals_one_that_lists_them() {
    let mut harness = Harness::with_nodes();
    let M::Offer { context, .. } = harness.offer(1, 1, PartitionPolicy::Autonomous) else { unreachable!() };
    let demand = |index| Demand {
        replica: ReplicaId {
            service: ServiceName::new(format!("s{}", index % 3)).unwrap(),
            ..numbered(index)
        },
        resources: size(30 + u64::from(index % 3) * 20),
        node_selector: vec![],
        rules: Default::default(),
        has_fence_policy: false,
    };
    let mut lines_for = |demands| match harness
        .receive(HOME, M::BidRequest { request: 1, context: context.clone(), demands })
        .pop()
    {
        Some((_, M::Bid { lines, .. })) => lines,
        other => panic!("{other:?}"),
    };
    let mut demands: Vec<_> = (0..45).map(demand).collect();
    let summed = lines_for(demands.clone());
    assert!(summed[30].answer.is_ok() && summed[44].answer.is_err(), "the nodes fill up");
    // A replica that needs the uplink makes the bid keep its list.
    demands[44].rules.uplink.0 = 1;
    assert_eq!(summed[..44], lines_for(demands)[..44]);
}

#[test]
fn replacements_of_many_copies_are_spread_over_passes_that_follow_at_once() {
    let mut harness = Harness::with_nodes();
    let mut changes = Vec::new();
    for index in 0..80 {
        let (node, token) = find_reserve(&harness.receive(HOME, offer(&harness, index, 1, None))).unwrap();
        harness.receive(node, M::Reserved { replica: numbered(index), token });
        harness.receive(node, M::Committed { replica: numbered(index), token });
        changes.push(LeadInput::Message { from: HOME, message: offer(&harness, index, 2, Some(token)) });
    }
    let closing = |lead: &Lead| lead.mandates().filter(|(_, m)| matches!(m.stage, Stage::Closing(_))).count();
    harness.lead.handle_all(harness.now, changes, &mut vec![]);
    assert_eq!(closing(&harness.lead), 32);
    for expected in [64, 80] {
        assert_eq!(harness.lead.next_tick(harness.now), harness.now + Micros::from_millis(5));
        harness.feed(LeadInput::Tick);
        assert_eq!(closing(&harness.lead), expected);
    }
}

#[test]
fn attempts_for_many_replicas_are_spread_over_passes() {
    let mut harness = Harness::with_nodes();
    let offers =
        (0..150).map(|index| LeadInput::Message { from: HOME, message: offer(&harness, index, 1, None) });
    let offers = offers.collect();
    let idle = |lead: &Lead| lead.mandates().filter(|(_, m)| m.stage == Stage::Idle).count();
    harness.lead.handle_all(harness.now, offers, &mut vec![]);
    assert_eq!(idle(&harness.lead), 22);
    harness.feed(LeadInput::Tick);
    assert_eq!(idle(&harness.lead), 0);
}
