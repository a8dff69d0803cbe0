//! Tests of an idle election, in which member 1 leads without renewing its lease.

use codeco_protocol::election::ElectionMessage as M;

use super::voting::term;
use super::*;
use crate::facts::electorate_fact;
use crate::presence::{REST_INTERVAL, Seen};

const ALIVE: Seen = Seen::Alive(1);

fn presence(third: Seen) -> ElectorInput {
    ElectorInput::Presence(Presence::new(REST_INTERVAL, [(id(1), ALIVE), (id(2), ALIVE), (id(3), third)]))
}

impl Net {
    /// Tells `members` the state of member 3, and runs until the votes for an idle leader have expired.
    fn idle(members: &[u128], third: Seen) -> Self {
        let mut net = Net::led_by_first();
        if third != ALIVE {
            net.cut_off.push(id(3));
        }
        members.iter().for_each(|member| net.feed(id(*member), presence(third)));
        net.advance(Micros::from_secs(6));
        net
    }

    /// Returns, for each voter, whether the leader publishes it as answering.
    fn answering(&self) -> Vec<bool> {
        let fact = electorate_fact(self.elector(1).lead(), self.elector(1), self.now).unwrap();
        assert!(fact.voters.iter().all(|voter| !voter.witness));
        fact.voters.iter().map(|voter| voter.answers).collect()
    }
}

#[test]
fn leader_idles_with_a_quorum_and_publishes_only_those_voters_as_answering() {
    let net = Net::idle(&[1, 2], Seen::Silent);
    let leader = net.elector(1);
    assert!(leader.is_resting() && leader.is_in_charge(net.now) && !leader.is_leading(net.now));
    assert_eq!(net.answering(), [true, true, false]);
}

#[test]
fn leader_keeps_renewing_while_a_living_voter_has_not_agreed_to_idle() {
    let mut net = Net::idle(&[1, 2], ALIVE);
    assert!(!net.elector(1).is_resting());
    assert_eq!(net.answering(), [true; 3]);
    net.now = net.elector(1).granted_until(voter(2));
    assert_eq!(net.answering(), [false; 3]);
}

#[test]
fn idle_leader_renews_its_lease_when_a_voter_restarts() {
    let mut net = Net::idle(&[1, 2, 3], ALIVE);
    for (third, renews) in [(ALIVE, false), (Seen::Alive(2), true)] {
        net.feed(id(1), presence(third));
        net.advance(Micros(3 * LATENCY.0));
        assert_eq!(net.elector(1).is_leading(net.now), renews, "{third:?}");
    }
}

#[test]
fn idle_voters_refuse_a_pre_vote_unless_their_leader_asks() {
    let mut net = Net::idle(&[1, 2, 3], ALIVE);
    assert!(matches!(net.ask(2, term(2, 3), true)[..], [M::Refused { .. }]));
    assert!(matches!(net.ask(1, term(2, 3), true)[..], [M::Refused { .. }, M::Ask { .. }, ..]));
    assert!(matches!(net.ask(2, term(2, 1), true)[..], [M::Granted { .. }]));
}

#[test]
fn agreement_to_idle_survives_a_repeated_renewal_and_ends_with_a_new_one() {
    let mut net = Net::led_by_first();
    net.feed(id(2), presence(ALIVE));
    let (term, last) = (term(1, 1), net.elector(2).last());
    let renewal = |nonce| M::Ask { life: Incarnation(2), nonce, term, last, pre_vote: false };
    net.deliver(1, 2, renewal(5));
    assert_eq!(net.deliver(1, 2, M::Rest { nonce: 5, term }), [M::Resting { nonce: 5, term }]);
    for (nonce, idles) in [(5, true), (6, false)] {
        net.deliver(1, 2, renewal(nonce));
        assert_eq!(net.pause(2) > REST_INTERVAL, idles, "{nonce}");
    }
}
