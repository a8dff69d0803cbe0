//! Tests of nodes that CODECO does not control alone: taints, evicted or rejected pods, and pod limits. A
//! number after a node is its free millicores. Every offer starts as mandate 1, generation 1.

use codeco_protocol::messages::DrainOutlook;
use codeco_protocol::resources::PODS;
use codeco_protocol::taints::{Taint, TaintEffect, Toleration, UNSCHEDULABLE};

use super::workloads::{Workload, cluster_of, facts_of, start_reserved};
use super::*;

/// Sends a lease request of `node`, with its facts altered by `change`.
fn send_facts(
    harness: &mut Harness,
    node: NodeId,
    change: impl FnOnce(&mut NodeFacts),
) -> Vec<(MemberId, M)> {
    let mut facts = facts(node, 900);
    change(&mut facts);
    harness.nonce += 1;
    let message = M::LeaseRequest {
        nonce: harness.nonce,
        term_seen: harness.lead.term(),
        incarnation: facts.incarnation,
        facts: Some(facts),
        held: vec![],
        order: ReportOrder::default(),
    };
    harness.receive(node, message)
}

fn status(run: RunPhase, token: Token) -> M {
    M::Status { replica: replica(), token, run, order: ReportOrder::default() }
}

/// Returns the outlook in the last report to the home.
fn outlook(sent: Vec<(MemberId, M)>) -> Option<DrainOutlook> {
    sent.into_iter().rev().find_map(|(_, message)| match message.plain() {
        M::Accepted { leaving, .. } => Some(*leaving),
        _ => None,
    })
}

#[test]
fn lead_respects_taints() {
    let mut harness = Harness::with_nodes();
    let gpu = Taint { key: "gpu".into(), value: String::new(), effect: TaintEffect::NoSchedule };
    send_facts(&mut harness, N1, |facts| facts.taints = vec![gpu]);
    let offer = harness.offer(1, 1, PartitionPolicy::Autonomous);
    let (node, token) = find_reserve(&harness.receive(HOME, offer.clone())).unwrap();
    assert_eq!(node, N2, "the other one has more room");
    harness.send_closed(node, token, ClosedReason::NoRoom("cpu".into()));

    let M::Offer { rules, .. } = &offer else { unreachable!() };
    let mut rules = rules.clone();
    rules.tolerations = vec![Toleration { key: Some("gpu".into()), value: None, effect: None }];
    let M::Offer { term, epoch, replica, spec, node_selector, context, replace, replaces, .. } = offer else {
        unreachable!()
    };
    let mandate = MandateId(2);
    let tolerant =
        M::Offer { term, epoch, mandate, replica, spec, node_selector, context, replace, replaces, rules };
    let (node, _) = find_reserve(&harness.receive(HOME, tolerant)).unwrap();
    assert_eq!(node, N1);
}

#[test]
fn lead_skips_a_node_without_a_free_pod_slot() {
    for (free_pods, expected) in [(1, N1), (0, N2)] {
        let mut harness = Harness::with_nodes();
        // N1 has more room than N2, so it wins unless it is filtered out.
        send_facts(&mut harness, N1, |facts| {
            facts.capacity.extended.insert(PODS.into(), 110);
            facts.free.extended.insert(PODS.into(), free_pods);
        });
        let offer = harness.offer(1, 1, PartitionPolicy::Autonomous);
        assert_eq!(find_reserve(&harness.receive(HOME, offer)).unwrap().0, expected);
    }
}

#[test]
fn evicted_copy_is_replaced_early_unless_it_is_fence() {
    let mut harness = Harness::with_nodes();
    let (node, first) = harness.place_replica(PartitionPolicy::Autonomous);
    harness.receive(node, status(RunPhase::Ready, first));
    // `Leaving` means that the pod is being evicted.
    let sent = harness.receive(node, status(RunPhase::Leaving, first));
    let (next, second) = find_reserve(&sent).expect("at once");
    assert_ne!(next, node);
    harness.receive(next, M::Reserved { replica: replica(), token: second });
    harness.receive(next, M::Committed { replica: replica(), token: second });
    // The old copy ends by itself.
    harness.send_closed(node, first, ClosedReason::Rejected("evicted".into()));
    assert!(matches!(harness.stage(), Stage::Held(p) if p.token == second));

    let mut harness = Harness::with_nodes();
    let (node, first) = harness.place_replica(PartitionPolicy::Fence);
    harness.receive(node, status(RunPhase::Ready, first));
    assert_eq!(
        find_reserve(&harness.receive(node, status(RunPhase::Leaving, first))),
        None,
        "two must never run"
    );
    assert!(
        find_reserve(&harness.send_closed(node, first, ClosedReason::Rejected("evicted".into()))).is_some()
    );
}

#[test]
fn replica_rejected_by_every_node_backs_off_and_is_handed_back() {
    let mut harness = Harness::with_nodes();
    let (mut node, mut token) = harness.place_replica(PartitionPolicy::Autonomous);
    let is_declined =
        |sent: &[(MemberId, M)]| any_sent(sent, |message| matches!(message, M::Declined { .. }));
    // The seconds between each rejection and the next reservation.
    let mut pauses = Vec::new();
    loop {
        let before = harness.now;
        let mut sent = harness.send_closed(node, token, ClosedReason::Rejected("OutOfcpu".into()));
        while find_reserve(&sent).is_none() && !is_declined(&sent) {
            harness.now = harness.now + Micros::from_millis(500);
            assert!(harness.now.since(before) < Micros::from_secs(60), "{pauses:?}");
            sent = harness.feed(LeadInput::Tick);
            sent.extend(harness.request_lease(N1, 1_000, vec![]));
            sent.extend(harness.request_lease(N2, 800, vec![]));
            sent.extend(harness.send_offer(1, 1, PartitionPolicy::Autonomous));
        }
        if is_declined(&sent) {
            break;
        }
        (node, token) = find_reserve(&sent).unwrap();
        harness.receive(node, M::Reserved { replica: replica(), token });
        harness.receive(node, M::Committed { replica: replica(), token });
        pauses.push(harness.now.since(before).0 / 1_000_000);
    }
    assert_eq!(pauses[0], 0, "the first retry is immediate");
    assert!(pauses.is_sorted() && pauses.len() > 2, "{pauses:?}");
}

#[test]
fn new_version_does_not_inherit_the_back_off_of_a_rejected_one() {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Autonomous);
    harness.lead.mandates.get_mut(&replica()).unwrap().search.rejections = 4;
    harness.send_closed(node, token, ClosedReason::Rejected("no such Secret".into()));
    let (node, token) = find_reserve(&harness.send_offer(1, 2, PartitionPolicy::Autonomous)).unwrap();
    harness.receive(node, M::Reserved { replica: replica(), token });
    harness.receive(node, M::Committed { replica: replica(), token });
    let sent = harness.send_closed(node, token, ClosedReason::Rejected("no such Secret".into()));
    assert!(find_reserve(&sent).is_some(), "the first retry is immediate");
}

#[test]
fn search_for_the_node_of_a_volume_does_not_pause() {
    let mut harness = Harness::with_nodes();
    for node in 10..16 {
        harness.join_node(MemberId(node), 500);
    }
    let (mut node, mut token) = harness.place_replica(PartitionPolicy::Autonomous);
    let mut asked = std::collections::BTreeSet::from([node]);
    while asked.len() < 8 {
        let reason =
            ClosedReason::Rejected(codeco_protocol::messages::Rejection::NoVolume("it is elsewhere".into()));
        let mut sent = harness.send_closed(node, token, reason);
        sent.extend(harness.feed(LeadInput::Tick));
        (node, token) = find_reserve(&sent).unwrap_or_else(|| panic!("it pauses after {asked:?}"));
        assert!(asked.insert(node), "{node:?} is asked twice");
        harness.receive(node, M::Reserved { replica: replica(), token });
        harness.receive(node, M::Committed { replica: replica(), token });
    }
}

#[test]
fn rejected_replica_waits_briefly_for_other_nodes_then_retries_the_same() {
    // Returns the node that the replica is finally placed on, and after how many seconds. The other node is
    // full for `others_full_for` seconds. With `selector`, the replica needs labels that only the first node
    // has.
    let placed_again = |others_full_for: u64, selector: bool| {
        let mut harness = Harness::with_nodes();
        let labels = if selector { vec![("disk".to_owned(), "fast".to_owned())] } else { vec![] };
        send_facts(&mut harness, N1, |facts| facts.labels.clone_from(&labels));
        let offer = |harness: &Harness| {
            let mut offer = harness.offer(1, 1, PartitionPolicy::Autonomous);
            if let M::Offer { node_selector, .. } = &mut offer {
                node_selector.clone_from(&labels);
            }
            offer
        };
        let first = offer(&harness);
        let (node, token) = find_reserve(&harness.receive(HOME, first)).unwrap();
        assert_eq!(node, N1);
        harness.receive(N1, M::Reserved { replica: replica(), token });
        harness.receive(N1, M::Committed { replica: replica(), token });
        harness.request_lease(N2, 0, vec![]);
        let began = harness.now;
        let mut sent = harness.send_closed(N1, token, ClosedReason::Rejected("OutOfcpu".into()));
        loop {
            let seconds = harness.now.since(began).0 / 1_000_000;
            if let Some((node, _)) = find_reserve(&sent) {
                return (node, seconds);
            }
            assert!(!any_sent(&sent, |m| matches!(m, M::Declined { .. })), "it has a place here");
            assert!(seconds < 60, "{:?}", harness.stage());
            harness.now = harness.now + Micros::from_secs(1);
            sent = send_facts(&mut harness, N1, |facts| facts.labels.clone_from(&labels));
            let free = if seconds < others_full_for { 0 } else { 800 };
            sent.extend(harness.request_lease(N2, free, vec![]));
            let repeated = offer(&harness);
            sent.extend(harness.receive(HOME, repeated));
            sent.extend(harness.feed(LeadInput::Tick));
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
    for (actual, wanted, fits) in
        [("amd64", "x86_64", true), ("aarch64", "arm64", true), ("amd64", "arm64", false)]
    {
        let label = |value: &str| vec![("kubernetes.io/arch".to_owned(), value.to_owned())];
        let mut harness = Harness::with_nodes();
        send_facts(&mut harness, N2, |facts| facts.labels = label(actual));
        let mut offer = harness.offer(1, 1, PartitionPolicy::Autonomous);
        if let M::Offer { node_selector, .. } = &mut offer {
            *node_selector = label(wanted);
        }
        assert_eq!(
            find_reserve(&harness.receive(HOME, offer)).map(|(node, _)| node),
            fits.then_some(N2),
            "{wanted}"
        );
    }
}

#[test]
fn version_that_fits_nowhere_is_no_reason_to_leave_the_cluster_once_it_is_withheld() {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Autonomous);
    harness.receive(node, status(RunPhase::Ready, token));
    let mut slip = harness.offer(1, 2, PartitionPolicy::Autonomous);
    if let M::Offer { node_selector, .. } = &mut slip {
        *node_selector = vec![("dsik".into(), "ssd".into())];
    }
    harness.receive(HOME, slip.clone());
    assert_eq!(outlook(harness.receive(HOME, slip)), Some(DrainOutlook::MustLeaveCluster));
    let withheld = harness.send_offer(1, crate::home::KEEP_VERSION, PartitionPolicy::Autonomous);
    assert_eq!(outlook(withheld), Some(DrainOutlook::NotDraining));
}

#[test]
fn new_lead_sends_a_drained_copy_out_of_the_cluster_only_once_it_knows_the_other_nodes() {
    let mut former = Harness::with_nodes();
    let (node, token) = former.place_replica(PartitionPolicy::Autonomous);
    assert_eq!(node, N1);
    let mut harness = Harness::from_journal(former.journal);
    let report = M::Report {
        term: harness.lead.term(),
        facts: NodeFacts { cordoned: true, draining: true, ..facts(N1, 900) },
        held: vec![HeldReplica { brief: brief(token), spec: spec(1, PartitionPolicy::Autonomous) }],
        order: ReportOrder::default(),
    };
    assert_eq!(outlook(harness.receive(N1, report)), Some(DrainOutlook::MovableInCluster));

    harness.send_report(N2, 0, vec![]);
    let answer = harness.send_offer(1, 1, PartitionPolicy::Autonomous);
    assert_eq!(outlook(answer), Some(DrainOutlook::MustLeaveCluster), "the other node is full");
}

#[test]
fn planned_absence_is_no_failure_whichever_tool_drained_the_node_and_whoever_led_then() {
    let open = facts(N1, 1_000);
    let drained = NodeFacts { cordoned: true, draining: true, ..open.clone() };
    let taint = Taint { key: UNSCHEDULABLE.into(), value: String::new(), effect: TaintEffect::NoSchedule };
    let by_kubectl = NodeFacts { taints: vec![taint], ..open.clone() };
    // `before` is `None` if the leader was elected while the node was off.
    let has_failed = |before: Option<&NodeFacts>, after: &NodeFacts| {
        let report = |harness: &mut Harness, facts: &NodeFacts| {
            let (term, order) = (harness.lead.term(), ReportOrder::default());
            harness.receive(N1, M::Report { term, facts: facts.clone(), held: vec![], order });
        };
        let mut harness = Harness::with_nodes();
        match before {
            Some(facts) => report(&mut harness, facts),
            None => {
                harness = Harness::from_journal(harness.journal);
                harness.join_node(N2, 800);
            }
        }
        harness.advance(Micros::from_secs(10), N2, &[]);
        assert!(harness.lead.members[&N1].lost);

        report(&mut harness, after);
        let request = M::LeaseRequest {
            nonce: 1_000,
            term_seen: harness.lead.term(),
            incarnation: after.incarnation,
            facts: None,
            held: vec![],
            order: ReportOrder::default(),
        };
        harness.receive(N1, request);
        assert!(!harness.lead.members[&N1].lost);
        harness.lead.members[&N1].has_failed_lately(harness.now)
    };

    assert!(has_failed(Some(&open), &open));
    assert!(has_failed(None, &open));
    for marked in [&drained, &by_kubectl] {
        assert!(!has_failed(None, marked), "{marked:?}");
        assert!(!has_failed(Some(marked), &open), "{marked:?}");
    }
}

#[test]
fn drain_of_a_starting_update_keeps_the_replica_in_the_cluster_where_its_old_copy_serves() {
    let mut harness = cluster_of(&[1_000, 1_000]);
    let old = Workload::of_app(1);
    let (serving, _) = old.run(&mut harness).unwrap();
    facts_of(&mut harness, serving).free = Resources::default();
    let new = old.next_version(ReplacePolicy::Overlap);
    let sent = new.offer(&mut harness);
    let (starting, _) = find_reserve(&sent).unwrap();
    assert_ne!(starting, serving);
    start_reserved(&mut harness, &sent, RunPhase::Starting);
    let facts = facts_of(&mut harness, starting);
    (facts.cordoned, facts.draining) = (true, true);
    assert_eq!(harness.lead.leaving_status(harness.now, &new.replica), DrainOutlook::MovableInCluster);
}
