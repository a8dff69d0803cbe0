//! Tests of the brake: a lead loses most of its cluster at once. A number after a node is its free
//! millicores.

use super::steps::{PAST_LEASE, count_notes};
use super::*;

const N3: NodeId = MemberId(3);
const N4: NodeId = MemberId(4);
/// Long enough for a silent node to be waited out.
const LONG: Micros = Micros::from_secs(8);

impl Harness {
    /// Sets up four nodes with a copy on the first. Then all but the last go silent.
    pub(super) fn with_most_nodes_silent(partition: PartitionPolicy) -> (Self, Token) {
        let mut harness = Self::with_nodes();
        harness.join_node(N3, 800);
        harness.join_node(N4, 700);
        let (node, token) = harness.place_replica(partition);
        assert_eq!(node, N1);
        let sent = harness.advance_with_only(LONG, &[N4]);
        assert_eq!(find_reserve(&sent), None, "the leader may be the one that is cut off");
        (harness, token)
    }

    /// Advances time by `span`, during which only the nodes in `alive` request leases. Returns the messages
    /// sent.
    pub(super) fn advance_with_only(&mut self, span: Micros, alive: &[NodeId]) -> Vec<(MemberId, M)> {
        let end = self.now + span;
        let mut sent = vec![];
        while self.now < end {
            self.now = self.now + Micros::from_millis(500);
            for node in alive {
                sent.extend(self.request_lease(*node, 700, vec![]));
            }
            sent.extend(self.feed(LeadInput::Tick));
        }
        sent
    }

    /// Releases the brake as an operator would. Returns the result, and the messages of the next tick.
    fn release_brake(&mut self) -> (Result<usize, BrakeError>, Vec<(MemberId, M)>) {
        let mut out = vec![];
        let result = self.lead.release_brake(self.now, &mut out);
        self.journal.extend(out.into_iter().filter_map(|output| match output {
            LeadOutput::Journal(record) => Some(record),
            _ => None,
        }));
        (result, self.feed(LeadInput::Tick))
    }

    /// Returns the counts of an engaged brake: silent nodes, all nodes, and held replicas.
    fn brake_counts(&self) -> Option<(usize, usize, usize)> {
        self.lead.brake().map(|brake| (brake.missing.silent, brake.missing.total, brake.held))
    }
}

#[test]
fn brake_holds_until_enough_nodes_have_been_back_for_a_while() {
    let (mut harness, _) = Harness::with_most_nodes_silent(PartitionPolicy::Autonomous);
    assert_eq!(harness.brake_counts(), Some((3, 4, 1)));
    assert_eq!(
        find_reserve(&harness.advance_with_only(Micros::from_secs(3), &[N2, N4])),
        None,
        "half of the nodes have only just returned"
    );
    assert_eq!(harness.brake_counts(), Some((2, 4, 1)));
    let (node, _) = find_reserve(&harness.advance_with_only(Micros::from_secs(2), &[N2, N4]))
        .expect("the brake is released");
    assert_eq!((node, harness.brake_counts()), (N2, None));
}

#[test]
fn braked_lead_keeps_a_returning_nodes_running_copy() {
    let (mut harness, token) = Harness::with_most_nodes_silent(PartitionPolicy::Autonomous);
    assert!(
        any_sent(&harness.request_lease(N1, 900, vec![brief(token)]), |m| matches!(m, M::Fence { .. })),
        "asked for a report"
    );
    let copy = HeldReplica { brief: brief(token), spec: spec(1, PartitionPolicy::Autonomous) };
    let sent = harness.send_report(N1, 900, vec![copy]);
    assert!(matches!(harness.stage(), Stage::Held(p) if p.token == token && p.node == N1), "{sent:?}");
    assert!(!any_sent(&sent, |m| matches!(m, M::Close { .. } | M::Reserve { .. })), "{sent:?}");
    assert_eq!(harness.brake_counts(), Some((3, 4, 0)), "nothing waits any more");
}

#[test]
fn braked_lead_replaces_a_copy_that_a_returning_node_has_lost() {
    let (mut harness, token) = Harness::with_most_nodes_silent(PartitionPolicy::Fence);
    // The lease was waited out, so the node's guard has stopped the `fence` copy.
    harness.request_lease(N1, 900, vec![brief(token)]);
    let sent = harness.send_closed(N1, token, ClosedReason::Stopped);
    assert!(find_reserve(&sent).is_some(), "it need not wait for anybody: {sent:?}");
    assert!(harness.brake_counts().is_some());
}

#[test]
fn braked_lead_places_new_replicas() {
    let (mut harness, _) = Harness::with_most_nodes_silent(PartitionPolicy::Autonomous);
    let mut offer = harness.offer(1, 1, PartitionPolicy::Autonomous);
    if let M::Offer { replica, .. } = &mut offer {
        replica.index = 1;
    }
    let (node, _) = find_reserve(&harness.receive(HOME, offer)).expect("the cluster goes on deciding");
    assert_eq!(node, N4);
}

#[test]
fn operators_brake_release_applies_at_once_and_to_the_next_lead() {
    let (mut harness, _) = Harness::with_most_nodes_silent(PartitionPolicy::Fence);
    let (released, sent) = harness.release_brake();
    // One replica was waiting for its node.
    assert_eq!(released, Ok(1));
    assert_eq!(find_reserve(&sent).map(|(node, _)| node), Some(N4));
    assert_eq!(harness.release_brake().0, Err(BrakeError::NotEngaged));
    for journal in [harness.journal.clone(), harness.lead.snapshot()] {
        let mut next = Harness::from_journal(journal);
        next.join_node(N4, 700);
        let sent = next.advance_with_only(LONG, &[N4]);
        assert!(find_reserve(&sent).is_some(), "those who are gone do not count: {sent:?}");
        assert_eq!(next.brake_counts(), None);
        // A node that comes back is counted again.
        next.join_node(N1, 700);
        next.join_node(N2, 700);
        next.advance_with_only(LONG, &[N4]);
        assert_eq!(next.brake_counts().map(|(silent, total, _)| (silent, total)), Some((2, 3)));
    }
}

#[test]
fn new_lead_among_silent_nodes_engages_the_brake() {
    let (harness, _) = Harness::with_most_nodes_silent(PartitionPolicy::Autonomous);
    let mut next = Harness::from_journal(harness.journal.clone());
    next.join_node(N4, 700);
    let sent = next.advance_with_only(LONG, &[N4]);
    assert!(next.lead.is_ready() && find_reserve(&sent).is_none(), "{sent:?}");
    assert_eq!(next.brake_counts(), Some((3, 4, 1)));
}

#[test]
fn settling_an_inherited_owed_copy_does_not_bypass_the_brake() {
    let (harness, _) = Harness::with_most_nodes_silent(PartitionPolicy::Autonomous);
    let mut next = Harness::from_journal(harness.journal.clone());
    next.join_node(N4, 700);
    next.advance_with_only(LONG, &[N4]);
    // The next lead inherits the copy on `N1` as owed: given up, but not confirmed closed. An empty report
    // settles that, but the two nodes still silent may have a later copy.
    let mut sent = next.send_report(N1, 900, vec![]);
    sent.extend(next.advance_with_only(Micros::from_secs(1), &[N1, N4]));
    assert_eq!((find_reserve(&sent), next.brake_counts()), (None, Some((2, 4, 1))));
}

#[test]
fn brake_ignores_nodes_that_were_lost_long_ago() {
    let mut harness = Harness::with_nodes();
    harness.join_node(N3, 800);
    harness.join_node(N4, 700);
    harness.place_replica(PartitionPolicy::Fence);
    assert!(find_reserve(&harness.advance_with_only(LONG, &[N2, N3, N4])).is_some(), "one of four");
    // After 600 seconds, the lost `N1` no longer counts.
    harness.advance_with_only(Micros::from_secs(600), &[N2, N3, N4]);
    harness.advance_with_only(LONG, &[N3, N4]);
    assert_eq!(harness.brake_counts(), None, "one of three");
    harness.advance_with_only(LONG, &[N4]);
    assert_eq!(harness.brake_counts().map(|(silent, total, _)| (silent, total)), Some((2, 3)));
}

#[test]
fn lead_that_was_paused_itself_moves_nothing() {
    let mut harness = Harness::with_nodes();
    harness.join_node(N3, 800);
    harness.place_replica(PartitionPolicy::Autonomous);
    harness.now = harness.now + Micros::from_secs(60);
    let sent = harness.request_lease(N3, 700, vec![]);
    assert_eq!(find_reserve(&sent), None, "who asks first is not the only one there is");
    assert_eq!(harness.brake_counts(), Some((2, 3, 1)));
}

#[test]
fn circuit_breaker_counts_a_node_that_fell_silent_shortly_after_the_lost_one() {
    let mut harness = Harness::with_nodes();
    harness.join_node(N3, 800);
    harness.place_replica(PartitionPolicy::Autonomous);
    harness.advance_with_only(Micros::from_millis(1_500), &[N2, N3]);
    assert_eq!(find_reserve(&harness.advance_with_only(Micros::from_secs(3), &[N3])), None);
    assert_eq!(harness.brake_counts(), Some((2, 3, 1)));
}

#[test]
fn losses_within_ten_minutes_add_up_and_the_circuit_breaker_stays_engaged_beyond_them() {
    let mut harness = Harness::with_nodes();
    harness.join_node(N3, 800);
    harness.advance_with_only(LONG, &[N2, N3]);
    harness.advance_with_only(LONG, &[N3]);
    assert_eq!(harness.brake_counts(), Some((2, 3, 0)));
    harness.tick_after(Micros::from_secs(600));
    harness.advance_with_only(LONG, &[N3]);
    assert_eq!(harness.brake_counts(), Some((2, 3, 0)));

    assert_eq!(harness.release_brake().0, Ok(0));
    assert_eq!(harness.lead.excluded_from_brake, [N1, N2].into());
}

#[test]
fn replica_held_by_the_circuit_breaker_gets_one_event() {
    let (harness, _) = Harness::with_most_nodes_silent(PartitionPolicy::Autonomous);
    let names_the_counts =
        |note: &LeadNote| matches!(note, LeadNote::Unplaceable(_, why) if why.contains("3 of 4"));
    assert_eq!(count_notes(&harness, names_the_counts), 1);
}

#[test]
fn circuit_breaker_ignores_nodes_that_an_operator_has_declared_gone() {
    let (mut harness, _) = Harness::with_most_nodes_silent(PartitionPolicy::Autonomous);
    harness.lead.exclude_others_from_brake();
    assert!(find_reserve(&harness.advance_with_only(PAST_LEASE, &[N4])).is_some());
}
