//! Tests of the adoption of an application by another home.

use super::*;

const NEW_HOME: MemberId = MemberId(11);
const NEW_HOME_EPOCH: Epoch = Epoch { number: 2, owner: NEW_HOME };

impl Harness {
    fn adoptable(&self, epoch: Epoch, mandate: u64, generation: u64) -> M {
        let mut offer = self.offer(mandate, generation, PartitionPolicy::Autonomous);
        if let M::Offer { context, epoch: under, .. } = &mut offer {
            context.demands.adopt_after = Some(Micros::from_secs(10));
            *under = epoch;
        }
        offer
    }

    fn placed_adoptable() -> (Self, Token) {
        let mut play = Self::with_nodes();
        let offer = play.adoptable(EPOCH, 1, 1);
        let (node, token) = reserve(&play.receive(HOME, offer)).unwrap();
        play.receive(node, M::Reserved { replica: replica(), token });
        play.receive(node, M::Committed { replica: replica(), token });
        (play, token)
    }
}

#[test]
fn lead_offered_the_same_mandate_by_the_next_home_answers_to_it_and_leaves_what_runs_alone() {
    let (mut play, token) = Harness::placed_adoptable();
    let offer = play.adoptable(NEW_HOME_EPOCH, 1, 1);
    let sent = play.receive(NEW_HOME, offer);
    assert!(matches!(sent[..], [(NEW_HOME, M::Accepted { token: t, .. })] if t == token), "{sent:?}");
    assert_eq!(play.stage().placement().map(|p| p.token), Some(token));
    // All messages from the previous home are now ignored.
    let late = play.adoptable(EPOCH, 1, 2);
    assert!(play.receive(HOME, late).is_empty());
    assert!(play.recalled(1).is_empty(), "nor told that the mandate is back");
    assert_eq!(play.stage().placement().map(|p| p.token), Some(token));
    // An update from the new home is handled like any other, also by the next lead.
    for journal in [play.journal.clone(), play.lead.snapshot()] {
        let mut next = Harness::from_journal(journal);
        next.joins(N2, 800);
        let copy = HeldReplica { brief: brief(token), spec: spec(1, PartitionPolicy::Autonomous) };
        next.request_lease(N1, 900, vec![brief(token)]);
        next.reports(N1, 900, vec![copy]);
        assert_eq!(next.stage().placement().map(|p| p.token), Some(token));
        assert!(next.recalled(1).is_empty());
        let recall = M::Recall { epoch: NEW_HOME_EPOCH, mandate: MandateId(1), replica: replica() };
        let sent = next.receive(NEW_HOME, recall.clone());
        assert!(any(&sent, |m| matches!(m, M::Close { token: t, .. } if *t == token)), "{sent:?}");
        let sent = next.closed(N1, token, ClosedReason::Stopped);
        assert!(any(&sent, |m| matches!(m, M::Returned { epoch: NEW_HOME_EPOCH, .. })), "{sent:?}");
        let late = next.adoptable(NEW_HOME_EPOCH, 1, 1);
        assert!(
            matches!(next.receive(NEW_HOME, late)[..], [(NEW_HOME, M::Returned { .. })]),
            "the late offer places nothing"
        );
    }
}

#[test]
fn lead_offered_by_another_home_what_may_not_be_adopted_keeps_to_its_own() {
    let mut play = Harness::with_nodes();
    let (_, token) = play.placed(PartitionPolicy::Autonomous);
    let offer = play.adoptable(NEW_HOME_EPOCH, 1, 1);
    assert!(play.receive(NEW_HOME, offer).is_empty(), "it never said that it may be adopted");
    assert!(any(&play.recalled(1), |m| matches!(m, M::Close { token: t, .. } if *t == token)));
}

#[test]
fn lead_offered_another_mandate_by_the_next_home_ends_the_one_it_has_first() {
    let (mut play, token) = Harness::placed_adoptable();
    let offer = play.adoptable(NEW_HOME_EPOCH, 1_001, 1);
    let sent = play.receive(NEW_HOME, offer.clone());
    assert!(any(&sent, |m| matches!(m, M::Close { token: t, .. } if *t == token)), "{sent:?}");
    assert_eq!(reserve(&sent), None);
    play.closed(N1, token, ClosedReason::Stopped);
    let (_, next) = reserve(&play.receive(NEW_HOME, offer)).expect("now it can");
    assert!(next > token, "under a token above the old one's");
}
