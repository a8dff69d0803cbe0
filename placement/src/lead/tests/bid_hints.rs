//! Tests of bid hints: communicating replicas that are offered one by one.

use codeco_protocol::messages::Demand;
use codeco_protocol::workload::ChannelSpec;

use super::*;

/// Sets up two distant nodes. Only the one with less room has the `disk` label.
fn apart() -> Harness {
    let mut play = Harness::with_nodes();
    for (node, other) in [(N1, N2), (N2, N1)] {
        let facts = play.lead.members.get_mut(&node).unwrap().facts.as_mut().unwrap();
        facts.round_trips = vec![(other, Micros::from_millis(40))];
        facts.labels = if node == N2 { vec![("disk".into(), "ssd".into())] } else { vec![] };
    }
    play
}

/// The home requests a bid for two communicating services, of which the second needs the disk.
fn asks_for_both(play: &mut Harness) -> AppContext {
    let M::Offer { context, .. } = play.offer(1, 1, PartitionPolicy::Autonomous) else { unreachable!() };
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
        once: false,
    };
    let demands = vec![demand("s", vec![]), demand("t", vec![("disk".into(), "ssd".into())])];
    let sent = play.receive(HOME, M::BidRequest { request: 1, context: context.clone(), demands });
    assert!(any(
        &sent,
        |m| matches!(m, M::Bid { lines, .. } if lines.iter().all(|line| line.answer.is_ok()))
    ));
    context
}

#[test]
fn first_of_those_that_talk_goes_where_the_others_must_be() {
    let mut play = apart();
    assert_eq!(reserve(&play.offered(1, 1, PartitionPolicy::Autonomous)).unwrap().0, N1, "more room");

    let mut play = apart();
    let new = asks_for_both(&mut play);
    let M::Offer { term, epoch, mandate, replica, spec, node_selector, replace, replaces, rules, .. } =
        play.offer(1, 1, PartitionPolicy::Autonomous)
    else {
        unreachable!()
    };
    let context = new;
    let offer =
        M::Offer { term, epoch, mandate, replica, spec, node_selector, context, replace, replaces, rules };
    assert_eq!(reserve(&play.receive(HOME, offer)).unwrap().0, N2, "near the other one");
}

#[test]
fn what_a_bid_has_found_is_forgotten_soon_and_no_reason_to_take_a_node_that_cannot_be_had() {
    for is_cordoned in [false, true] {
        let mut play = apart();
        asks_for_both(&mut play);
        if is_cordoned {
            play.lead.members.get_mut(&N2).unwrap().facts.as_mut().unwrap().cordoned = true;
        } else {
            for _ in 0..20 {
                play.now = play.now + Micros::from_secs(1);
                play.request_lease(N1, 1_000, vec![]);
                play.request_lease(N2, 800, vec![]);
            }
        }
        assert_eq!(reserve(&play.offered(1, 1, PartitionPolicy::Autonomous)).unwrap().0, N1);
    }
}
