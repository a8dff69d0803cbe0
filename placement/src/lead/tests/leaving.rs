//! Tests of nodes that CODECO does not control alone: taints, evicted or rejected pods, and pod limits.

use codeco_protocol::resources::PODS;
use codeco_protocol::taints::{Taint, TaintEffect, Toleration};

use super::*;

fn send_facts(play: &mut Harness, node: NodeId, change: impl FnOnce(&mut NodeFacts)) -> Vec<(MemberId, M)> {
    let mut facts = facts(node, 900);
    change(&mut facts);
    play.nonce += 1;
    let message = M::LeaseRequest {
        nonce: play.nonce,
        term_seen: play.lead.term(),
        incarnation: facts.incarnation,
        facts: Some(facts),
        held: vec![],
        order: ReportOrder::default(),
    };
    play.receive(node, message)
}

fn status(run: RunPhase, token: Token) -> M {
    M::Status { replica: replica(), token, run, order: ReportOrder::default() }
}

#[test]
fn lead_keeps_off_tainted_nodes_what_does_not_tolerate_them_and_off_full_ones_everything() {
    let mut play = Harness::with_nodes();
    let gpu = Taint { key: "gpu".into(), value: String::new(), effect: TaintEffect::NoSchedule };
    send_facts(&mut play, N1, |facts| facts.taints = vec![gpu]);
    let offer = play.offer(1, 1, PartitionPolicy::Autonomous);
    let (node, token) = reserve(&play.receive(HOME, offer.clone())).unwrap();
    assert_eq!(node, N2, "the other one has more room");
    play.closed(node, token, ClosedReason::NoRoom("cpu".into()));

    let M::Offer { rules, .. } = &offer else { unreachable!() };
    let mut rules = rules.clone();
    rules.tolerations = vec![Toleration { key: Some("gpu".into()), value: None, effect: None }];
    let M::Offer { term, epoch, replica, spec, node_selector, context, replace, replaces, .. } = offer else {
        unreachable!()
    };
    let mandate = MandateId(2);
    let tolerant =
        M::Offer { term, epoch, mandate, replica, spec, node_selector, context, replace, replaces, rules };
    let (node, token) = reserve(&play.receive(HOME, tolerant.clone())).unwrap();
    assert_eq!(node, N1);

    play.closed(node, token, ClosedReason::NoRoom("cpu".into()));
    let full = |facts: &mut NodeFacts| {
        facts.capacity.extended.insert(PODS.into(), 110);
        facts.free.extended.insert(PODS.into(), 0);
    };
    send_facts(&mut play, N1, full);
    send_facts(&mut play, N2, full);
    assert_eq!(reserve(&play.feed(LeadInput::Tick)), None, "no node takes one more");
}

#[test]
fn copy_that_somebody_else_ends_is_followed_by_one_elsewhere_before_it_is_gone() {
    let mut play = Harness::with_nodes();
    let (node, first) = play.placed(PartitionPolicy::Autonomous);
    play.receive(node, status(RunPhase::Ready, first));
    let sent = play.receive(node, status(RunPhase::Leaving, first));
    let (next, second) = reserve(&sent).expect("at once");
    assert_ne!(next, node);
    play.receive(next, M::Reserved { replica: replica(), token: second });
    play.receive(next, M::Committed { replica: replica(), token: second });
    // The old copy ends by itself.
    play.closed(node, first, ClosedReason::Rejected("evicted".into()));
    assert!(matches!(play.stage(), Stage::Held(p) if p.token == second));

    let mut play = Harness::with_nodes();
    let (node, first) = play.placed(PartitionPolicy::Fence);
    play.receive(node, status(RunPhase::Ready, first));
    assert_eq!(reserve(&play.receive(node, status(RunPhase::Leaving, first))), None, "two must never run");
    assert!(reserve(&play.closed(node, first, ClosedReason::Rejected("evicted".into()))).is_some());
}

#[test]
fn copy_that_every_node_rejects_is_tried_ever_more_rarely_and_then_handed_back() {
    let mut play = Harness::with_nodes();
    let (mut node, mut token) = play.placed(PartitionPolicy::Autonomous);
    let is_back = |sent: &[(MemberId, M)]| any(sent, |message| matches!(message, M::Declined { .. }));
    let mut pauses = Vec::new();
    loop {
        let before = play.now;
        let mut sent = play.closed(node, token, ClosedReason::Rejected("OutOfcpu".into()));
        while reserve(&sent).is_none() && !is_back(&sent) {
            play.now = play.now + Micros::from_millis(500);
            assert!(play.now.since(before) < Micros::from_secs(60), "{pauses:?}");
            sent = play.feed(LeadInput::Tick);
            sent.extend(play.request_lease(N1, 1_000, vec![]));
            sent.extend(play.request_lease(N2, 800, vec![]));
            sent.extend(play.offered(1, 1, PartitionPolicy::Autonomous));
        }
        if is_back(&sent) {
            break;
        }
        (node, token) = reserve(&sent).unwrap();
        play.receive(node, M::Reserved { replica: replica(), token });
        play.receive(node, M::Committed { replica: replica(), token });
        pauses.push(play.now.since(before).0 / 1_000_000);
    }
    assert_eq!(pauses[0], 0, "one node says nothing of the next");
    assert!(pauses.is_sorted() && pauses.len() > 2, "{pauses:?}");
}

#[test]
fn copy_that_one_node_rejects_waits_a_moment_for_room_on_others_and_then_asks_it_again() {
    // Returns the node it is finally placed on, and after how many seconds. With `selector`, it needs labels
    // that only the first node has.
    let placed_again = |others_full_for: u64, selector: bool| {
        let mut play = Harness::with_nodes();
        let labels = if selector { vec![("disk".to_owned(), "fast".to_owned())] } else { vec![] };
        send_facts(&mut play, N1, |facts| facts.labels.clone_from(&labels));
        let offer = |play: &Harness| {
            let mut offer = play.offer(1, 1, PartitionPolicy::Autonomous);
            if let M::Offer { node_selector, .. } = &mut offer {
                node_selector.clone_from(&labels);
            }
            offer
        };
        let first = offer(&play);
        let (node, token) = reserve(&play.receive(HOME, first)).unwrap();
        assert_eq!(node, N1);
        play.receive(N1, M::Reserved { replica: replica(), token });
        play.receive(N1, M::Committed { replica: replica(), token });
        play.request_lease(N2, 0, vec![]);
        let began = play.now;
        let mut sent = play.closed(N1, token, ClosedReason::Rejected("OutOfcpu".into()));
        loop {
            let seconds = play.now.since(began).0 / 1_000_000;
            if let Some((node, _)) = reserve(&sent) {
                return (node, seconds);
            }
            assert!(!any(&sent, |m| matches!(m, M::Declined { .. })), "it has a place here");
            assert!(seconds < 60, "{:?}", play.stage());
            play.now = play.now + Micros::from_secs(1);
            sent = send_facts(&mut play, N1, |facts| facts.labels.clone_from(&labels));
            let free = if seconds < others_full_for { 0 } else { 800 };
            sent.extend(play.request_lease(N2, free, vec![]));
            let repeated = offer(&play);
            sent.extend(play.receive(HOME, repeated));
            sent.extend(play.feed(LeadInput::Tick));
        }
    };
    let (node, seconds) = placed_again(1, false);
    assert!(node == N2 && seconds <= 3, "{node:?} after {seconds} s");
    let (node, seconds) = placed_again(100, false);
    assert!(node == N1 && (3..5).contains(&seconds), "{node:?} after {seconds} s");
    assert_eq!(placed_again(100, true), (N1, 1), "no other could ever take it");
}

#[test]
fn node_is_found_by_either_name_of_its_architecture() {
    for (has, wanted, fits) in
        [("amd64", "x86_64", true), ("aarch64", "arm64", true), ("amd64", "arm64", false)]
    {
        let label = |value: &str| vec![("kubernetes.io/arch".to_owned(), value.to_owned())];
        let mut play = Harness::with_nodes();
        send_facts(&mut play, N2, |facts| facts.labels = label(has));
        let mut offer = play.offer(1, 1, PartitionPolicy::Autonomous);
        if let M::Offer { node_selector, .. } = &mut offer {
            *node_selector = label(wanted);
        }
        assert_eq!(reserve(&play.receive(HOME, offer)).map(|(node, _)| node), fits.then_some(N2), "{wanted}");
    }
}
