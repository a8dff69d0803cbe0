//! Tests of bid hints. A hint is the node that a bid chose for a replica together with its partners; the lead
//! uses it when the replicas are later offered one by one. Every offer here is for mandate 1, generation 1.

use codeco_protocol::messages::Demand;
use codeco_protocol::workload::ChannelSpec;

use super::*;

/// Sets up two distant nodes. Only `N2`, which has less room, has the `disk` label.
fn distant_nodes() -> Harness {
    let mut harness = Harness::with_nodes();
    for (node, other) in [(N1, N2), (N2, N1)] {
        let facts = harness.lead.members.get_mut(&node).unwrap().facts.as_mut().unwrap();
        facts.round_trips = vec![(other, Micros::from_millis(40))];
        facts.labels = if node == N2 { vec![("disk".into(), "ssd".into())] } else { vec![] };
    }
    harness
}

/// The home requests a bid for two communicating services, of which the second needs the disk.
fn request_joint_bid(harness: &mut Harness) -> AppContext {
    let M::Offer { context, .. } = harness.offer(1, 1, PartitionPolicy::Autonomous) else { unreachable!() };
    let name = |name: &str| ServiceName::new(name).unwrap();
    let channel = ChannelSpec {
        name: "s-t".into(),
        from: name("s"),
        to_app: None,
        to: name("t"),
        port: None,
        assured: false,
        bandwidth: None,
        delay_max: Some(Micros::from_millis(5)),
    };
    let context = AppContext { channels: vec![channel], ..context };
    let demand = |service: &str, node_selector| Demand {
        replica: ReplicaId { service: name(service), ..replica() },
        resources: size(100),
        node_selector,
        rules: Default::default(),
        has_fence_policy: false,
    };
    let demands = vec![demand("s", vec![]), demand("t", vec![("disk".into(), "ssd".into())])];
    let sent = harness.receive(HOME, M::BidRequest { request: 1, context: context.clone(), demands });
    assert!(any_sent(
        &sent,
        |m| matches!(m, M::Bid { lines, .. } if lines.iter().all(|line| line.answer.is_ok()))
    ));
    context
}

#[test]
fn hint_sends_a_replica_to_the_node_that_its_partner_needs() {
    let mut harness = distant_nodes();
    // Without a bid, the replica goes to the emptier node. `.0` is the node of the reservation.
    assert_eq!(
        find_reserve(&harness.send_offer(1, 1, PartitionPolicy::Autonomous)).unwrap().0,
        N1,
        "more room"
    );

    let mut harness = distant_nodes();
    let bid_context = request_joint_bid(&mut harness);
    let M::Offer { term, epoch, mandate, replica, spec, node_selector, replace, replaces, rules, .. } =
        harness.offer(1, 1, PartitionPolicy::Autonomous)
    else {
        unreachable!()
    };
    let context = bid_context;
    let offer =
        M::Offer { term, epoch, mandate, replica, spec, node_selector, context, replace, replaces, rules };
    assert_eq!(find_reserve(&harness.receive(HOME, offer)).unwrap().0, N2, "near the other one");
}

#[test]
fn hint_is_ignored_if_expired_or_its_node_is_cordoned() {
    for is_cordoned in [false, true] {
        let mut harness = distant_nodes();
        request_joint_bid(&mut harness);
        if is_cordoned {
            harness.lead.members.get_mut(&N2).unwrap().facts.as_mut().unwrap().cordoned = true;
        } else {
            // Let 20 seconds pass, more than a hint lasts, while both nodes renew their leases.
            for _ in 0..20 {
                harness.now = harness.now + Micros::from_secs(1);
                harness.request_lease(N1, 1_000, vec![]);
                harness.request_lease(N2, 800, vec![]);
            }
        }
        assert_eq!(find_reserve(&harness.send_offer(1, 1, PartitionPolicy::Autonomous)).unwrap().0, N1);
    }
}
