//! Tests of nodes' lease requests, of idle nodes, and of nodes that leave the cluster.

use codeco_protocol::messages::DrainOutlook;
use codeco_protocol::taints::{DELETED, Taint, TaintEffect};

use super::steps::*;
use super::*;
use crate::presence::{Presence, REST_INTERVAL, Seen};
use crate::testing::{HOST_PATH, pod_with};

const N3: NodeId = MemberId(3);

/// Lets the failure detector vouch for all nodes except `suspects`.
fn suspect(harness: &mut Harness, suspects: &[NodeId]) {
    let seen = |node| (node, if suspects.contains(&node) { Seen::Silent } else { Seen::Alive(1) });
    harness.lead.set_presence(Presence::new(REST_INTERVAL, [N1, N2, N3].map(seen)));
}

/// Requests a lease without news. Returns `true` if the node may go idle.
fn goes_idle(harness: &mut Harness, node: NodeId, held: Vec<HeldBrief>) -> bool {
    any_sent(&renew(harness, node, None, held), |m| matches!(m, M::LeaseGrant { duration: Micros(0), .. }))
}

#[test]
fn lease_request_starts_a_pass_only_if_it_brings_news() {
    let (mut harness, token) = serving(autonomous(1));
    let last_pass = harness.now;
    harness.now = harness.now + Micros::from_secs(1);
    renew(&mut harness, N1, None, vec![brief(token)]);
    assert_eq!(harness.lead.reconciled_at(), last_pass);
    let sent = renew(&mut harness, N1, None, vec![HeldBrief { run: RunPhase::Starting, ..brief(token) }]);
    assert_eq!(reports(&sent), [(RunPhase::Starting, DrainOutlook::NotDraining)]);
}

#[test]
fn copy_that_its_node_no_longer_lists_is_committed_again_without_a_report_to_its_home() {
    for lists_another in [false, true] {
        let (mut harness, token) = serving(autonomous(1));
        let other = HeldBrief { phase: HeldPhase::Reserved, ..brief(Token::default()) };
        let sent = harness.request_lease(N1, 900, if lists_another { vec![other] } else { vec![] });
        assert!(
            matches!(sent[..], [(N1, M::LeaseGrant { .. }), (N1, M::Commit { token: it, .. })] if it == token),
            "{sent:?}"
        );
    }
}

#[test]
fn renamed_node_keeps_its_lease_and_the_next_leader_knows_its_name() {
    let mut harness = Harness::with_nodes();
    let name = NodeName::new("renamed").unwrap();
    let sent = renew(&mut harness, N1, Some(NodeFacts { name: name.clone(), ..facts(N1, 900) }), vec![]);
    assert!(matches!(sent[..], [(N1, M::LeaseGrant { .. })]), "{sent:?}");
    assert_eq!(harness.lead.name_of(N1), name);
    assert_eq!(Lead::recover(config(), &harness.journal).name_of(N1), name);
}

#[test]
fn lost_node_is_asked_for_a_report_unless_the_failure_detector_misses_it_too() {
    for (suspects, is_asked) in [(&[][..], true), (&[N1], false)] {
        let mut harness = elect(config(), &Harness::with_nodes().journal);
        harness.join_node(N2, 800);
        harness.advance(PAST_LEASE, N2, &[]);
        suspect(&mut harness, suspects);
        let sent = harness.tick_after(Micros::from_secs(1));
        assert_eq!(sent.contains(&(N1, M::Fence { term: harness.lead.term() })), is_asked);
    }
}

#[test]
fn node_goes_idle_only_once_its_placement_is_complete() {
    let mut harness = Harness::with_nodes();
    suspect(&mut harness, &[]);
    let sent = harness.send_offer(1, 1, PartitionPolicy::Autonomous);
    assert_eq!([N1, N2].map(|node| goes_idle(&mut harness, node, vec![])), [false, true]);
    let token = commit(&mut harness, &sent);
    assert!(goes_idle(&mut harness, N1, vec![brief(token)]));
}

#[test]
fn circuit_breaker_counts_a_called_idle_node_only_after_it_had_time_to_answer() {
    let mut harness = Harness::with_nodes();
    harness.join_node(N3, 800);
    suspect(&mut harness, &[]);
    assert!(goes_idle(&mut harness, N2, vec![]) && goes_idle(&mut harness, N3, vec![]));
    harness.tick_after(PAST_LEASE);
    suspect(&mut harness, &[N1, N3]);
    harness.feed(LeadInput::Tick);
    // That is half of the 1.83 s after which the node is lost.
    assert_eq!(millis_until(&mut harness, |harness| harness.lead.brake().is_some()), 1_000);
}

#[test]
fn standing_of_a_node_follows_cordons_deletion_removal_and_return() {
    let mut harness = Harness::with_nodes();
    let deleted = Taint { key: DELETED.into(), value: String::new(), effect: TaintEffect::NoSchedule };
    for (facts, expected) in [
        (NodeFacts { cordoned: true, ..facts(N1, 900) }, Standing::Leaving),
        (NodeFacts { taints: vec![deleted], ..facts(N1, 900) }, Standing::Gone),
        (facts(N1, 900), Standing::Staying),
    ] {
        renew(&mut harness, N1, Some(facts), vec![]);
        assert_eq!(harness.lead.standing(N1), expected);
    }
    harness.advance(PAST_LEASE, N2, &[]);
    forget_node(&mut harness, N1, false).unwrap();
    assert_eq!(harness.lead.standing(N1), Standing::Gone);
    harness.join_node(N1, 900);
    assert_eq!(harness.lead.standing(N1), Standing::Staying);
}

#[test]
fn deleted_node_is_removed_unless_it_has_the_data_of_a_replica() {
    let (mut harness, _) = serving(WorkloadSpec { pod_spec_json: pod_with(HOST_PATH), ..fence(1) });
    let sent = harness.advance(PAST_LEASE, N2, &[]);
    assert!(reported_wait(&sent).is_some_and(|wait| wait.contains("its data")), "{sent:?}");
    assert_eq!(reports(&harness.tick_after(PAST_LEASE)), [], "the wait is reported once");

    harness.feed(LeadInput::DeletedNodes([N1, N2].into()));
    harness.feed(LeadInput::Tick);
    assert_eq!(harness.lead.forgotten_nodes().collect::<Vec<_>>(), [N2]);
    assert_eq!(count_notes(&harness, |note| matches!(note, LeadNote::DeletedNodeKept(..))), 1);
    assert_eq!(harness.lead.standing(N1), Standing::Gone);
    harness.feed(LeadInput::StartTerm(harness.lead.term().next_for(LEAD)));
    assert_eq!(harness.lead.standing(N1), Standing::Staying, "the list holds for one term");
}

#[test]
fn new_leader_has_heard_its_nodes_after_all_reports_or_half_a_lease() {
    let mut harness = elect(config(), &Harness::with_nodes().journal);
    let after = |millis| harness.lead.has_heard_nodes(harness.now + Micros::from_millis(millis));
    assert_eq!([1_400, 1_600].map(after), [false, true]);
    harness.join_node(N1, 900);
    harness.join_node(N2, 800);
    assert!(harness.lead.has_heard_nodes(harness.now));
}
