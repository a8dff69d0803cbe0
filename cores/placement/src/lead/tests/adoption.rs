//! Tests of the adoption of an application by another home. The two numbers of an offer are the mandate and
//! the generation; a number after a node is its free millicores.

use codeco_protocol::extension::Extension;
use codeco_protocol::messages::Successor;

use super::*;

const NEW_HOME: MemberId = MemberId(11);
const NEW_HOME_EPOCH: Epoch = Epoch { number: 2, owner: NEW_HOME };

impl Harness {
    /// Builds an offer, under `epoch`, for an application that allows adoption.
    fn adoptable_offer(&self, epoch: Epoch, mandate: u64, generation: u64) -> M {
        let mut offer = self.offer(mandate, generation, PartitionPolicy::Autonomous);
        if let M::Offer { context, epoch: offer_epoch, .. } = &mut offer {
            context.demands.adopt_after = Some(Micros::from_secs(10));
            *offer_epoch = epoch;
        }
        offer
    }

    /// Returns a lead that has placed one such replica on `N1`, and the copy's token.
    fn placed_adoptable() -> (Self, Token) {
        let mut harness = Self::with_nodes();
        let offer = harness.adoptable_offer(EPOCH, 1, 1);
        let (node, token) = find_reserve(&harness.receive(HOME, offer)).unwrap();
        harness.receive(node, M::Reserved { replica: replica(), token });
        harness.receive(node, M::Committed { replica: replica(), token });
        (harness, token)
    }
}

#[test]
fn lead_follows_a_new_home_without_touching_the_copy() {
    let (mut harness, token) = Harness::placed_adoptable();
    let offer = harness.adoptable_offer(NEW_HOME_EPOCH, 1, 1);
    let sent = harness.receive(NEW_HOME, offer);
    assert!(matches!(sent[..], [(NEW_HOME, M::Accepted { token: t, .. })] if t == token), "{sent:?}");
    assert_eq!(harness.stage().placement().map(|p| p.token), Some(token));
    // The previous home is only told whom the cluster follows now.
    let is_referral = |sent: Vec<_>| matches!(sent[..], [(HOME, M::Holds { epoch: NEW_HOME_EPOCH, .. })]);
    let late = harness.adoptable_offer(EPOCH, 1, 2);
    assert!(is_referral(harness.receive(HOME, late)));
    assert!(is_referral(harness.send_recall(1)));
    assert_eq!(harness.stage().placement().map(|p| p.token), Some(token));
    // The next lead also obeys only the new home, whether it recovers from the journal or from a snapshot.
    for journal in [harness.journal.clone(), harness.lead.snapshot()] {
        let mut next = Harness::from_journal(journal);
        next.join_node(N2, 800);
        let copy = HeldReplica { brief: brief(token), spec: spec(1, PartitionPolicy::Autonomous) };
        next.request_lease(N1, 900, vec![brief(token)]);
        next.send_report(N1, 900, vec![copy]);
        assert_eq!(next.stage().placement().map(|p| p.token), Some(token));
        // `send_recall` comes from the previous home, and names mandate 1.
        assert!(is_referral(next.send_recall(1)));
        let recall = M::Recall { epoch: NEW_HOME_EPOCH, mandate: MandateId(1), replica: replica() };
        let sent = next.receive(NEW_HOME, recall.clone());
        assert!(any_sent(&sent, |m| matches!(m, M::Close { token: t, .. } if *t == token)), "{sent:?}");
        let sent = next.send_closed(N1, token, ClosedReason::Stopped);
        assert!(any_sent(&sent, |m| matches!(m, M::Returned { epoch: NEW_HOME_EPOCH, .. })), "{sent:?}");
        let late = next.adoptable_offer(NEW_HOME_EPOCH, 1, 1);
        assert!(
            matches!(next.receive(NEW_HOME, late)[..], [(NEW_HOME, M::Returned { .. })]),
            "the late offer places nothing"
        );
    }
}

#[test]
fn late_recall_from_a_home_that_has_since_raised_its_epoch_stops_the_copy_before_it_is_confirmed() {
    let (mut harness, token) = Harness::placed_adoptable();
    for epoch in [NEW_HOME_EPOCH, Epoch { number: 3, ..EPOCH }] {
        let offer = harness.adoptable_offer(epoch, 1, 1);
        harness.receive(epoch.owner, offer);
    }
    let sent = harness.send_recall(1);
    assert!(matches!(sent[..], [(N1, M::Close { token: closed, .. })] if closed == token), "{sent:?}");
}

#[test]
fn former_home_that_has_raised_its_epoch_is_told_that_a_replaced_assignment_is_back() {
    let (mut harness, token) = Harness::placed_adoptable();
    let offer = harness.adoptable_offer(Epoch { number: 4, owner: NEW_HOME }, 1_001, 1);
    harness.receive(NEW_HOME, offer.clone());
    harness.send_closed(N1, token, ClosedReason::Stopped);
    harness.receive(NEW_HOME, offer);
    let recall = M::Recall { epoch: Epoch { number: 3, ..EPOCH }, mandate: MandateId(1), replica: replica() };
    let sent = harness.receive(HOME, recall);
    assert!(matches!(sent[..], [(HOME, M::Returned { mandate: MandateId(1), .. })]), "{sent:?}");
}

#[test]
fn lead_ignores_a_new_home_if_adoption_is_not_allowed() {
    let mut harness = Harness::with_nodes();
    let (_, token) = harness.place_replica(PartitionPolicy::Autonomous);
    let offer = harness.adoptable_offer(NEW_HOME_EPOCH, 1, 1);
    assert!(harness.receive(NEW_HOME, offer).is_empty(), "it never said that it may be adopted");
    assert!(any_sent(&harness.send_recall(1), |m| matches!(m, M::Close { token: t, .. } if *t == token)));
}

#[test]
fn different_mandate_from_a_new_home_ends_the_held_one_first() {
    let (mut harness, token) = Harness::placed_adoptable();
    // The new home offers mandate 1,001, while the cluster holds mandate 1.
    let offer = harness.adoptable_offer(NEW_HOME_EPOCH, 1_001, 1);
    let sent = harness.receive(NEW_HOME, offer.clone());
    assert!(any_sent(&sent, |m| matches!(m, M::Close { token: t, .. } if *t == token)), "{sent:?}");
    assert_eq!(find_reserve(&sent), None);
    harness.send_closed(N1, token, ClosedReason::Stopped);
    let (_, next) = find_reserve(&harness.receive(NEW_HOME, offer)).expect("now it can");
    assert!(next > token, "under a token above the old one's");
}

#[test]
fn lead_follows_a_successor_only_if_the_mandates_own_home_names_it() {
    for (sender, follows) in [(HOME, true), (NEW_HOME, false)] {
        let mut harness = Harness::with_nodes();
        harness.place_replica(PartitionPolicy::Autonomous);
        harness.receive(sender, M::Extension(Extension::of(&Successor::new(AppUid(1), NEW_HOME_EPOCH))));
        let sent = harness.receive(NEW_HOME, harness.adoptable_offer(NEW_HOME_EPOCH, 1, 1));
        assert_eq!(matches!(sent[..], [(NEW_HOME, M::Accepted { .. })]), follows, "{sender:?}: {sent:?}");
    }
}

#[test]
fn leader_that_has_missed_a_raised_epoch_asks_its_home_at_the_next_offer_or_recall() {
    let raised = Epoch { number: EPOCH.number + 2, ..EPOCH };
    let (mut harness, _) = Harness::placed_adoptable();
    let recall = M::Recall { epoch: raised, mandate: MandateId(1), replica: replica() };
    for message in [harness.adoptable_offer(raised, 1, 2), recall] {
        let sent = harness.receive(HOME, message);
        assert!(matches!(sent[..], [(HOME, M::Holds { epoch: EPOCH, .. })]), "{sent:?}");
    }
}

#[test]
fn hub_that_takes_an_application_over_becomes_its_home_and_learns_its_assignments() {
    let mut harness = Harness::with_nodes();
    harness.place_replica(PartitionPolicy::Fence);
    let sent = harness.receive(NEW_HOME, M::TakeOver { app: AppUid(1), epoch: NEW_HOME_EPOCH });
    assert!(matches!(sent[..], [(NEW_HOME, M::Holds { epoch: NEW_HOME_EPOCH, .. })]), "{sent:?}");
    let sent = harness.send_recall(1);
    assert!(matches!(sent[..], [(HOME, M::Holds { epoch: NEW_HOME_EPOCH, .. })]), "{sent:?}");
}

#[test]
fn replica_that_waits_for_its_update_follows_the_newest_adoption_setting() {
    for (before, after) in [(None, Some(Micros::from_secs(10))), (Some(Micros::from_secs(10)), None)] {
        let mut harness = Harness::with_nodes();
        let first = workloads::Workload::of_app(1).with(|it| it.context.demands.adopt_after = before);
        first.run(&mut harness);
        let next = first.next_version(ReplacePolicy::Keep).with(|it| it.context.demands.adopt_after = after);
        next.offer(&mut harness);
        let adopter = Epoch { number: EPOCH.number + 1, owner: MemberId(8) };
        next.with(|it| it.epoch = adopter).offer(&mut harness);
        assert_eq!(first.state(&harness).home == adopter, after.is_some());
    }
}
