//! Tests of replicas whose home is silent. The lead asks the home for contact with `Watch`, and the home
//! answers with `Watched`. A number after a node is its free millicores.

use super::steps::{commit, count_notes, fence, offer_spec, stopped};
use super::*;

const LIMIT: Micros = Micros::from_secs(20);

impl Harness {
    /// Sets up a `fence` replica on the first node, whose home may be silent for [`LIMIT`].
    pub(super) fn with_lost_after() -> Self {
        let mut harness = Self::with_nodes();
        let mut offer = harness.offer(1, 1, PartitionPolicy::Fence);
        if let M::Offer { spec, .. } = &mut offer {
            spec.lost_after = Some(LIMIT);
        }
        let sent = harness.receive(HOME, offer);
        assert!(
            !sent.iter().any(|(_, m)| matches!(m, M::Reserve { .. })),
            "the home has not answered: {sent:?}"
        );
        let nonce = contact_nonce(&sent).expect("the home is asked");
        let sent = harness.send_contact_answer(nonce, vec![]);
        let token = sent.iter().find_map(|(_, m)| match m {
            M::Reserve { token, .. } => Some(*token),
            _ => None,
        });
        let token = token.expect("placed once the home has answered");
        harness.receive(N1, M::Reserved { replica: self::replica(), token });
        harness.receive(N1, M::Committed { replica: self::replica(), token });
        harness
    }

    /// Delivers the home's answer to a contact request, then a tick. `lost` are the mandates that the home
    /// has reassigned.
    fn send_contact_answer(&mut self, nonce: u64, lost: Vec<(ReplicaId, MandateId)>) -> Vec<(MemberId, M)> {
        let term = self.lead.term();
        let mut sent = self.receive(HOME, M::Watched { nonce, term, lost });
        sent.extend(self.feed(LeadInput::Tick));
        sent
    }

    /// Returns the token of the only replica's current copy.
    fn token(&self) -> Token {
        self.lead.mandates().next().unwrap().1.stage.placement().unwrap().token
    }

    /// Returns a node's list of copies, with one ready copy.
    fn held(&self, token: Token) -> Vec<HeldBrief> {
        vec![HeldBrief { replica: replica(), token, phase: HeldPhase::Committed, run: RunPhase::Ready }]
    }

    pub(super) fn tick_after(&mut self, span: Micros) -> Vec<(MemberId, M)> {
        self.now = self.now + span;
        self.feed(LeadInput::Tick)
    }
}

/// Returns the nonce of the contact request in `sent`.
fn contact_nonce(sent: &[(MemberId, M)]) -> Option<u64> {
    sent.iter().find_map(|(to, m)| match m {
        M::Watch { nonce, .. } if *to == HOME => Some(*nonce),
        _ => None,
    })
}

fn has_close(sent: &[(MemberId, M)]) -> bool {
    sent.iter().any(|(_, m)| matches!(m, M::Close { .. }))
}

#[test]
fn fence_replica_stops_only_after_its_home_is_silent_for_the_limit() {
    let mut harness = Harness::with_lost_after();
    let token = harness.token();
    let held = harness.held(token);
    // Stop one second short of the limit.
    let sent = harness.advance(Micros(LIMIT.0 - 1_000_000), N1, &held);
    assert!(!has_close(&sent), "it may still run");
    assert!(has_close(&harness.advance(Micros::from_secs(2), N1, &held)), "the limit is over");
    let sent = harness.request_lease(N1, 900, harness.held(token));
    let revoked = sent.iter().any(|(_, m)| match m {
        M::LeaseGrant { revoke, .. } => revoke.iter().any(|(_, revoked)| *revoked == token),
        _ => false,
    });
    assert!(revoked, "no lease covers it: {sent:?}");
    let free = size(1_000);
    harness.receive(N1, M::Closed { replica: replica(), token, reason: ClosedReason::Stopped, free });
    let sent = harness.tick_after(Micros::from_secs(1));
    assert!(!sent.iter().any(|(_, m)| matches!(m, M::Reserve { .. })), "not placed again: {sent:?}");
    let nonce = contact_nonce(&sent).expect("the home is asked for as long as it takes");
    let sent = harness.send_contact_answer(nonce, vec![]);
    assert!(sent.iter().any(|(_, m)| matches!(m, M::Reserve { .. })), "it may run again: {sent:?}");
}

#[test]
fn answers_of_a_former_home_neither_keep_a_copy_running_nor_restart_it() {
    let mut harness = Harness::with_lost_after();
    let token = harness.token();
    let next_second = |harness: &mut Harness, held: Vec<HeldBrief>| {
        let mut sent = harness.tick_after(Micros::from_secs(1));
        let nonce = contact_nonce(&sent).unwrap();
        sent.extend(harness.send_contact_answer(nonce, vec![(replica(), MandateId::DISOWNED)]));
        harness.request_lease(N2, 800, vec![]);
        sent.extend(harness.request_lease(N1, 900, held));
        sent
    };
    let held = harness.held(token);
    assert_eq!((1..=30).find(|_| has_close(&next_second(&mut harness, held.clone()))), Some(20));
    harness.send_closed(N1, token, ClosedReason::Stopped);
    for _ in 0..3 {
        assert_eq!(find_reserve(&next_second(&mut harness, vec![])), None);
    }
}

#[test]
fn mandate_reassigned_by_its_home_is_closed_and_returned() {
    let mut harness = Harness::with_lost_after();
    let token = harness.token();
    let nonce = contact_nonce(&harness.tick_after(Micros::from_secs(1))).unwrap();
    let sent = harness.send_contact_answer(nonce, vec![(replica(), MandateId(1))]);
    assert!(has_close(&sent), "{sent:?}");
    let free = size(1_000);
    let sent =
        harness.receive(N1, M::Closed { replica: replica(), token, reason: ClosedReason::Stopped, free });
    assert!(sent.iter().any(|(to, m)| *to == HOME && matches!(m, M::Returned { .. })), "{sent:?}");
}

#[test]
fn new_lead_grants_no_lease_for_a_lost_after_replica_before_its_home_answers() {
    let mut harness = Harness::with_lost_after();
    let token = harness.token();
    // A new lead, recovered from the journal, at the same time as the old one.
    let mut harness =
        Harness { now: harness.now, ..Harness::from_journal(std::mem::take(&mut harness.journal)) };
    let spec = harness.lead.mandates().next().unwrap().1.spec.clone();
    let brief = harness.held(token).remove(0);
    harness.send_report(N1, 900, vec![HeldReplica { brief, spec }]);
    let granted = |sent: &[(MemberId, M)]| sent.iter().any(|(_, m)| matches!(m, M::LeaseGrant { .. }));
    assert!(!granted(&harness.request_lease(N1, 900, harness.held(token))), "the home is being asked");
    let sent = harness.tick_after(Micros::from_secs(1));
    assert!(has_close(&sent), "never heard is unreachable just now: {sent:?}");
}

#[test]
fn lead_keeps_an_autonomous_replica_however_long_its_home_is_silent() {
    let mut harness = Harness::with_nodes();
    let mut offer = harness.offer(1, 1, PartitionPolicy::Autonomous);
    if let M::Offer { spec, .. } = &mut offer {
        spec.lost_after = Some(LIMIT);
    }
    let sent = harness.receive(HOME, offer);
    assert!(sent.iter().any(|(_, m)| matches!(m, M::Reserve { .. })), "{sent:?}");
    assert!(!has_close(&harness.tick_after(Micros::from_secs(1_000))));
}

#[test]
fn lead_declines_a_first_offer_whose_version_is_withheld() {
    for policy in [PartitionPolicy::Fence, PartitionPolicy::Autonomous] {
        let sent = Harness::with_nodes().send_offer(1, crate::home::KEEP_VERSION, policy);
        assert!(matches!(sent[..], [(HOME, M::Declined { .. })]), "{sent:?}");
    }
}

#[test]
fn copy_that_is_reported_after_the_suspension_is_stopped_with_an_event() {
    let mut harness = Harness::with_lost_after();
    let brief = harness.held(harness.token()).remove(0);
    let mut harness = Harness::from_journal(std::mem::take(&mut harness.journal));
    let spec = harness.lead.mandates().next().unwrap().1.spec.clone();
    harness.send_report(N2, 1_000, vec![]);
    harness.tick_after(Micros::from_secs(1));
    assert!(has_close(&harness.send_report(N1, 900, vec![HeldReplica { brief, spec }])));
    assert!(harness.notes.contains(&LeadNote::HomeLost(replica())), "{:?}", harness.notes);
}

#[test]
fn slow_start_of_a_term_does_not_count_as_silence_of_the_home() {
    let mut harness = Harness::with_lost_after();
    let brief = harness.held(harness.token()).remove(0);
    let mut harness = Harness::from_journal(std::mem::take(&mut harness.journal));
    let spec = harness.lead.mandates().next().unwrap().1.spec.clone();
    // The shell sends nothing until a majority has stored the term.
    harness.tick_after(Micros::from_secs(1));
    assert!(!has_close(&harness.send_report(N1, 900, vec![HeldReplica { brief, spec }])));
    assert!(!has_close(&harness.tick_after(Micros::from_millis(100))));
    assert!(has_close(&harness.tick_after(Micros::from_secs(1))));
}

fn with_limit(generation: u64, seconds: u64) -> WorkloadSpec {
    WorkloadSpec { lost_after: Some(Micros::from_secs(seconds)), ..fence(generation) }
}

#[test]
fn home_is_asked_five_times_per_limit_and_told_how_long_a_stop_may_take() {
    let mut harness = Harness::with_nodes();
    offer_spec(&mut harness, with_limit(1, 2), ReplacePolicy::Keep);
    let mut nonces = BTreeSet::new();
    for (_, request) in (0..20).flat_map(|_| harness.tick_after(Micros::from_millis(100))) {
        let M::Watch { nonce, allowance, .. } = request else { panic!("{request:?}") };
        // That is the lease with drift and margin, and one tick.
        assert_eq!(allowance, Micros::from_millis(3_830));
        nonces.insert(nonce);
    }
    assert_eq!(nonces.len(), 5);
}

#[test]
fn leader_wakes_at_the_limit_to_stop_the_copy_and_reports_the_homes_return_once() {
    let mut harness = Harness::with_lost_after();
    let (token, asked_at) = (harness.token(), harness.now);
    harness.advance(Micros::from_millis(19_500), N1, &[brief(token)]);
    harness.tick_after(Micros::from_millis(400));
    assert_eq!(harness.lead.last_home_contact(harness.lead.mandates().next().unwrap().1), Some(asked_at));
    assert_eq!(harness.lead.next_tick(harness.now), asked_at + LIMIT);
    assert!(has_close(&harness.tick_after(Micros::from_millis(100))));
    for _ in 0..2 {
        let nonce = contact_nonce(&harness.tick_after(Micros::from_secs(1))).unwrap();
        harness.send_contact_answer(nonce, vec![]);
        assert_eq!(count_notes(&harness, |note| matches!(note, LeadNote::HomeBack(_))), 1);
    }
}

#[test]
fn reassignment_counts_only_from_the_home_and_for_the_held_assignment() {
    for (sender, assignment) in [(N2, 1), (HOME, 2)] {
        let mut harness = Harness::with_lost_after();
        let (term, lost) = (harness.lead.term(), vec![(replica(), MandateId(assignment))]);
        assert!(!has_close(&harness.receive(sender, M::Watched { nonce: 0, term, lost })));
    }
}

#[test]
fn outdated_copy_and_its_successor_each_stop_at_their_own_limit() {
    let mut harness = Harness::with_lost_after();
    let first = harness.token();
    harness.request_lease(N1, 900, vec![brief(first)]);
    offer_spec(&mut harness, with_limit(2, 30), ReplacePolicy::Overlap);
    assert_eq!(stopped(&harness.advance(Micros::from_secs(21), N1, &[brief(first)])), [first]);
    harness.send_closed(N1, first, ClosedReason::Stopped);
    let sent = harness.advance(Micros::from_secs(1), N1, &[]);
    let second = commit(&mut harness, &sent);
    assert_eq!(stopped(&harness.advance(Micros::from_secs(7), N1, &[brief(second)])), []);
    assert_eq!(stopped(&harness.advance(Micros::from_secs(2), N1, &[brief(second)])), [second]);
    assert_eq!(count_notes(&harness, |note| matches!(note, LeadNote::HomeLost(_))), 2);
}

#[test]
fn take_over_stops_a_copy_with_a_limit_only_if_the_hub_does_not_answer() {
    const HUB: MemberId = MemberId(8);
    for hub_answers in [true, false] {
        let mut harness = Harness::with_lost_after();
        let (token, term) = (harness.token(), harness.lead.term());
        harness.advance(Micros::from_secs(5), N1, &[brief(token)]);
        let epoch = Epoch { number: token.epoch.number + 1, owner: HUB };
        let sent = harness.receive(HUB, M::TakeOver { app: replica().app, epoch });
        assert_eq!(stopped(&sent), []);
        for (_, request) in sent {
            if let (M::Watch { nonce, .. }, true) = (request, hub_answers) {
                harness.receive(HUB, M::Watched { nonce, term, lost: vec![] });
            }
        }
        let sent = harness.advance(Micros::from_secs(1), N1, &[brief(token)]);
        assert_eq!(has_close(&sent), !hub_answers);
    }
}
