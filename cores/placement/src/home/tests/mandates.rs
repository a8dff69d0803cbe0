//! Tests of the messages about an assignment: whose count, and when an offer is repeated to poll its replica.

use codeco_protocol::checkpoint::{Checkpoint, Reference};

use super::*;

const SECOND: Micros = Micros::from_secs(1);
const FIRST_EPOCH: Epoch = Epoch { number: 1, owner: HOME };
/// The lowest number of replicas that a home cannot poll every ten seconds.
const MANY: u32 = 51;

/// Returns a home in the state of `original` after a full pass, `age` later, with a fresh report of replica 0.
fn aged(original: &Fixture, age: Micros) -> Fixture {
    let mut fixture = Fixture { home: original.home.clone(), ..Fixture::new() };
    fixture.advance(Micros(0));
    fixture.now = fixture.now + age;
    fixture.report_accepted(EAST, 0, 1);
    fixture
}

fn polls_first_replica(sent: &[(MemberId, M)]) -> bool {
    sent.iter().any(|(_, message)| matches!(message, M::Offer { replica, .. } if replica.index == 0))
}

#[test]
fn message_counts_only_if_its_sender_leads_the_term_that_it_names() {
    for (owner, counts) in [(WEST, true), (NORTH, false)] {
        let mut fixture = Fixture::new();
        let asked = fixture.apply(app(1, 100));
        fixture.answer_bids(&asked, WEST);
        let (_, M::BidRequest { request, .. }) = fixture.apply(app(2, 100)).remove(0) else {
            panic!("no bid request")
        };
        fixture.advance(Micros(0));
        let (term, epoch, mandate) = (term(2, owner), FIRST_EPOCH, MandateId(1));
        let checkpoint = Checkpoint { reference: Reference::read(b"7").unwrap(), fresh: true };
        for message in [
            M::Bid { request, term, cluster: cluster(WEST), lines: vec![] },
            M::Accepted {
                term,
                mandate,
                replica: replica(0),
                generation: 1,
                node: NodeName::new("n").unwrap(),
                token: Token::default(),
                run: RunPhase::Ready,
                leaving: DrainOutlook::NotDraining,
                number: next_report_number(),
                uplink: Default::default(),
            },
            M::Declined { term, epoch, mandate, replica: replica(0), reason: "full".into() },
            M::Returned { term, epoch, mandate, replica: replica(0) },
            M::HandedBack { term, epoch, mandate, replica: replica(0), declined: None, checkpoint },
            M::Holds { term, epoch, mandate: MandateId(0), replica: replica(0) },
            M::Watch { nonce: 7, term, allowance: SECOND },
            M::LeadIs { term, cluster: cluster(WEST) },
        ] {
            let mut after = Fixture { home: fixture.home.clone(), ..Fixture::new() };
            let is_answered = !after.receive(WEST, message.clone()).is_empty();
            let has_changed = !after.home.apps().eq(fixture.home.apps())
                || !after.home.clusters().eq(fixture.home.clusters());
            assert_eq!(is_answered || has_changed, counts, "{message:?}");
        }
    }
}

#[test]
fn leader_that_announces_a_later_term_is_polled_at_once() {
    for (from, number, is_polled) in [(NORTH, 2, true), (EAST, 1, false), (NORTH, 0, false)] {
        let mut fixture = aged(&Fixture::placed(1), SECOND);
        let term = term(number, from);
        let message = M::LeadIs { term, cluster: cluster(EAST) };
        let sent = fixture.feed(HomeInput::Message { from, cluster: cluster(EAST), message });
        assert_eq!(offers(&sent), Vec::from_iter(is_polled.then_some((from, term, MandateId(1)))));
    }
}

#[test]
fn cluster_is_polled_when_it_returns_and_not_for_an_unchanged_summary() {
    let mut fixture = aged(&Fixture::placed(1), SECOND);
    assert_eq!(fixture.feed_clusters(), []);
    assert_eq!(fixture.feed(HomeInput::Clusters(vec![facts(cluster(EAST), term(1, EAST), false)])), []);
    assert!(polls_first_replica(&fixture.feed_clusters()));
}

#[test]
fn unanswered_offer_is_repeated_at_the_resend_interval_even_after_a_pass_in_between() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(app(1, 100));
    fixture.answer_bids(&asked, EAST);
    let due = fixture.now + fixture.home.config.resend;
    assert_eq!(fixture.advance(Micros::from_millis(100)), []);
    assert_eq!(fixture.home.next_tick(fixture.now), due);
    assert!(polls_first_replica(&fixture.advance(due.since(fixture.now))));
}

#[test]
fn report_brings_an_early_poll_if_the_replica_is_unready_or_a_large_homes_new_leader_has_had_no_offer() {
    let (small, large) = (Fixture::placed(1), Fixture::placed(MANY));
    for (home, term, phase, expected_seconds) in [
        (&small, 1, RunPhase::Starting, Some(1)),
        (&large, 1, RunPhase::Starting, Some(2)),
        (&small, 2, RunPhase::Ready, None),
        (&large, 2, RunPhase::Ready, Some(1)),
        (&large, 1, RunPhase::Ready, None),
    ] {
        let mut fixture = aged(home, SECOND);
        fixture.terms.insert(EAST, term);
        fixture.report_accepted_as(EAST, 0, 1, phase);
        let seconds = (1..=3).find(|_| polls_first_replica(&fixture.advance(SECOND)));
        assert_eq!(seconds, expected_seconds, "{phase:?} in term {term}");
    }
}

#[test]
fn reminder_brings_a_poll_only_in_a_large_home_and_from_a_holder_that_has_missed_the_offer() {
    let (small, large) = (Fixture::placed(1), Fixture::placed(MANY));
    for (home, offer_age_seconds, term, is_polled) in [
        (&large, 1, term(1, EAST), true),
        (&large, 25, term(1, EAST), false),
        (&large, 25, term(2, EAST), true),
        (&large, 1, term(1, WEST), false),
        (&small, 1, term(1, EAST), false),
    ] {
        let mut fixture = aged(home, Micros::from_secs(offer_age_seconds));
        let reminder = M::Holds { term, epoch: FIRST_EPOCH, mandate: MandateId(1), replica: replica(0) };
        let sent = [fixture.receive(term.owner, reminder), fixture.advance(SECOND)].concat();
        assert_eq!(polls_first_replica(&sent), is_polled, "{term:?} after {offer_age_seconds} s");
    }
}

#[test]
fn decline_for_a_taken_name_keeps_the_replica_out_of_every_cluster_for_a_second() {
    let mut fixture = Fixture::placed(1);
    let (term, reason) = (term(1, EAST), Refusal::NameTaken("by another".into()));
    let declined =
        M::Declined { term, epoch: FIRST_EPOCH, mandate: MandateId(1), replica: replica(0), reason };
    let asked = fixture.receive(EAST, declined);
    assert_eq!(offers(&fixture.answer_bids(&asked, WEST)), []);
    let asked = fixture.advance(SECOND);
    assert_eq!(offers(&fixture.answer_bids(&asked, WEST)).len(), 1);
}
