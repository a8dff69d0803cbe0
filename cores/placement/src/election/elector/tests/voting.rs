//! Tests of candidacies and votes, message by message. Members are named by their numbers.

use codeco_protocol::election::ElectionMessage as M;
use codeco_protocol::extension::Extensions;

use super::*;
use crate::cores::Intake;

/// The time for which a vote binds with the default settings.
pub(super) const LEASE: Micros = Micros::from_millis(750);

pub(super) fn term(number: u64, owner: u128) -> Term {
    Term { number, owner: id(owner) }
}

impl Net {
    /// Starts three voters, and runs until member 1 leads in term 1.
    pub(super) fn led_by_first() -> Self {
        let mut net = Net::of(&three_voters(), &[]);
        net.electors.values_mut().skip(1).for_each(|elector| elector.not_before = net.now + LEASE);
        net.advance(Micros::from_millis(50));
        assert_eq!(net.lead(), id(1));
        net
    }

    pub(super) fn elector(&self, member: u128) -> &Elector {
        &self.electors[&id(member)]
    }

    /// Returns the time until the member's next timer. A follower's is its candidacy.
    pub(super) fn pause(&self, member: u128) -> Micros {
        self.elector(member).next_tick(self.now).since(self.now)
    }

    /// Feeds an input, and intercepts the election messages that it causes.
    fn intercept(&mut self, member: u128, input: ElectorInput) -> Vec<M> {
        self.in_flight.clear();
        self.feed(id(member), input);
        let election = |message| match message {
            ControlMessage::Election(message) => Some(message),
            _ => None,
        };
        self.in_flight.drain(..).filter_map(|(.., message)| election(message)).collect()
    }

    pub(super) fn deliver(&mut self, from: u128, to: u128, message: M) -> Vec<M> {
        self.intercept(
            to,
            ElectorInput::Message { from: id(from), message: ControlMessage::Election(message) },
        )
    }

    pub(super) fn tick_after(&mut self, member: u128, span: Micros) -> Vec<M> {
        self.now = self.now + span;
        self.intercept(member, ElectorInput::Tick)
    }

    /// Asks a voter on behalf of the owner of `term`, which has the same records.
    pub(super) fn ask(&mut self, to: u128, term: Term, pre_vote: bool) -> Vec<M> {
        let last = self.elector(to).last();
        self.deliver(term.owner.0, to, M::Ask { life: Incarnation(to), nonce: 0, term, last, pre_vote })
    }

    /// Makes a member a candidate with the pre-vote of member 3. Returns its term and the nonce of its request.
    fn nominate(&mut self, member: u128) -> (Term, u64) {
        let M::Ask { term, last, .. } = self.tick_after(member, Micros(0))[0] else { panic!("no pre-vote") };
        let granted = M::Granted { life: Incarnation(3), nonce: 0, term, pre_vote: true, last };
        let M::Ask { nonce, .. } = self.deliver(3, member, granted)[1] else { panic!("no candidacy") };
        (term, nonce)
    }
}

#[test]
fn voter_obeys_only_the_owner_of_a_term_and_corrects_a_wrong_incarnation() {
    let mut net = Net::led_by_first();
    let last = net.elector(2).last();
    let at = Position { sequence: last.sequence + 1, ..last };
    let record = codeco_protocol::wire::encode(&Entry::Lead(LeadRecord::HistoryForgotten)).unwrap();
    for (from, life, answers) in [(3, 2, vec![]), (1, 9, vec![M::Life { life: Incarnation(2) }])] {
        let life = Incarnation(life);
        for message in [
            M::Ask { life, nonce: 0, term: last.term, last, pre_vote: false },
            M::Page { life, at, number: 0, pages: 2, bytes: vec![0].into() },
            M::Append { life, at, record: record.clone().into() },
        ] {
            assert_eq!(net.deliver(from, 2, message.clone()), answers, "{message:?}");
        }
    }
}

#[test]
fn unanswered_pre_vote_is_repeated_for_one_lease_and_retried_after_a_random_pause() {
    let pauses: BTreeSet<u64> = (0..20)
        .map(|seed| {
            let mut net = Net::of(&three_voters(), &[]);
            net.config.get_mut(&id(1)).unwrap().seed = seed;
            net.start(id(1));
            let requests = [0, 200, 100, 450].map(|ms| net.tick_after(1, Micros::from_millis(ms)).len());
            assert_eq!(requests, [2, 0, 2, 0]);
            net.pause(1).0
        })
        .collect();
    assert_eq!(pauses.len(), 20, "equal pauses would split the vote again");
    assert!(pauses.iter().all(|pause| (LEASE.0 / 8..LEASE.0 / 2).contains(pause)), "{pauses:?}");
}

#[test]
fn election_delay_doubles_with_each_short_term_after_the_first() {
    let mut net = Net::of(&three_voters(), &[]);
    for (number, quarter_leases) in (1..).zip([0..1, 0..1, 1..3, 3..7, 7..15, 15..31]) {
        net.ask(2, term(number, 1), false);
        let delay = net.elector(2).next_tick(net.now).since(net.elector(2).voter_state().bound_until());
        assert!(quarter_leases.contains(&(4 * delay.0 / LEASE.0)), "term {number}: {delay}");
    }
}

#[test]
fn restarted_voter_takes_its_term_from_the_clock_until_a_leader_confirms_its_records() {
    // Each case: the term of a request, whether that is a pre-vote, and the voter's next term number.
    for (asked, is_pre_vote, expected) in [(1, true, 100), (2, false, 100), (1, false, 2)] {
        let mut net = Net::led_by_first();
        net.config.get_mut(&id(2)).unwrap().first_term = 100;
        net.start(id(2));
        net.ask(2, term(asked, 1), is_pre_vote);
        let sent = net.tick_after(2, Micros::from_secs(5));
        assert!(matches!(sent[0], M::Ask { term, .. } if term.number == expected), "{asked}: {sent:?}");
    }
}

#[test]
fn vote_binds_for_the_recorded_lease_unless_the_candidate_names_a_shorter_one() {
    // The voter's own node lease is three seconds, and a vote binds for a quarter of a node lease.
    for (recorded_secs, span_ms, binds_ms) in
        [(1, None, 750), (8, None, 2_000), (8, Some(1_000), 1_000), (8, Some(100), 750)]
    {
        let record = LeadRecord::LongestLease { version: 1, duration: Micros::from_secs(recorded_secs) };
        let mut net = Net::of(&three_voters(), &[record]);
        let (term, last) = (term(1, 1), Position::default());
        let ask = M::Ask { life: Incarnation(2), nonce: 0, term, last, pre_vote: false };
        let fields = span_ms.map(|ms| Extensions::of(&VoteSpan::new(Micros::from_millis(ms))));
        let message = ControlMessage::Election(ask).with_fields(fields.unwrap_or_default());
        net.feed(id(2), ElectorInput::Message { from: id(1), message });
        let bound_ms = net.elector(2).voter_state().bound_until().since(net.now).0 / 1_000;
        // Clock drift and the margin add less than a fifth.
        assert!((binds_ms..binds_ms * 6 / 5).contains(&bound_ms), "{recorded_secs} {span_ms:?}: {bound_ms}");
    }
}

#[test]
fn new_leader_relies_on_the_recorded_lease_and_not_on_the_vote_of_a_lagging_voter() {
    for is_lagging in [false, true] {
        let mut net = Net::led_by_first();
        lengthen_lease(&mut net, id(1));
        net.start(id(1));
        let (life, (term, nonce)) = (Incarnation(3), net.nominate(1));
        let last = if is_lagging { Position::default() } else { net.elector(3).last() };
        net.deliver(3, 1, M::Granted { life, nonce, term, pre_vote: false, last });
        assert_eq!(net.elector(1).granted_until(voter(3)), net.now + LEASE);
        net.deliver(3, 1, M::Stored { life, last: net.elector(1).last() });
        assert!(net.elector(1).elected_lead().is_some());
        assert_eq!(net.elector(1).is_leading(net.now), !is_lagging);
    }
}

#[test]
fn refused_candidate_continues_runs_again_or_withdraws_by_the_term_of_its_rival() {
    // The candidate's term is `term(1, 2)`.
    for (promised, continues, runs_again) in [
        (Term::default(), true, false),
        (term(1, 2), true, false),
        (term(1, 1), false, true),
        (term(1, 3), false, false),
        (term(2, 1), false, false),
    ] {
        let mut net = Net::of(&three_voters(), &[]);
        net.nominate(2);
        let sent = net.deliver(3, 2, M::Refused { life: Incarnation(3), promised });
        let candidate = net.elector(2);
        assert_eq!(candidate.replication_progress().count() == 3, continues, "{promised}");
        assert_eq!(!sent.is_empty(), runs_again, "{promised}: {sent:?}");
        assert_eq!((candidate.elected_lead(), candidate.intake(net.now)), (None, Intake::All));
    }
}

#[test]
fn leader_with_an_expired_lease_waits_for_late_votes_but_yields_to_a_rival() {
    let mut expired = Net::led_by_first();
    expired.tick_after(1, Micros::from_secs(2));
    assert!(expired.elector(1).elected_lead().is_some() && !expired.elector(1).is_in_charge(expired.now));

    let mut net = expired.clone();
    net.tick_after(1, Micros::from_millis(500));
    assert!(net.elector(1).elected_lead().is_none(), "the grace period is half the failover time");

    let mut net = expired.clone();
    assert!(matches!(net.ask(1, term(2, 2), true)[..], [M::Granted { .. }]));
    assert!(net.elector(1).elected_lead().is_none());

    let mut net = expired;
    assert_eq!(net.deliver(2, 1, M::Refused { life: Incarnation(2), promised: term(2, 3) }), []);
    assert!(net.elector(1).elected_lead().is_none());
}

#[test]
fn leader_retires_only_for_a_newer_valid_set_of_voters_that_excludes_it() {
    use VoterRole::{Member, Witness};
    // The leader has term 1 and version 3. Each case ends with the only voter of the gossiped set.
    for (term, version, only, retires) in [
        (term(2, 2), 4, (voter(2), Member), true),
        (term(1, 1), 4, (voter(2), Member), false),
        (term(0, 2), 4, (voter(2), Member), false),
        (term(2, 2), 3, (voter(2), Member), false),
        (term(2, 2), 2, (voter(2), Member), false),
        (term(2, 2), 4, (voter(1), Member), false),
        (term(2, 2), 4, (voter(2), Witness), false),
    ] {
        let mut net = Net::led_by_first();
        let electorate = Electorate::from_unchecked(version, [only]);
        net.feed(id(1), ElectorInput::GossipedElectorate { term, electorate });
        assert_eq!(net.leads().is_empty(), retires, "{term} {version} {only:?}");
        assert_eq!(net.tick_after(1, Micros(LEASE.0 / 2)).is_empty(), retires, "{term} {version} {only:?}");
    }
}

/// Returns a network whose first member leads three voters, and a set of voters with which an operator has replaced
/// them, as a fourth member publishes it.
fn replaced_voters() -> (Net, ElectorInput) {
    let electorate = Electorate::imposed(voter(4), 0);
    (Net::led_by_first(), ElectorInput::GossipedElectorate { term: term(0, 4), electorate })
}

#[test]
fn replaced_voters_stay_replaced_despite_a_higher_term_and_version_and_a_restart() {
    let (mut net, replacement) = replaced_voters();
    for member in [1, 2, 3].map(id) {
        net.feed(member, replacement.clone());
    }
    assert_eq!(net.leads(), []);
    for member in [1, 2, 3].map(id) {
        net.start(member);
    }
    net.advance(Micros::from_secs(3));
    assert_eq!(net.leads(), []);
}

#[test]
fn former_leader_cannot_bring_replaced_voters_back() {
    let (mut net, replacement) = replaced_voters();
    for member in [2, 3].map(id) {
        net.feed(member, replacement.clone());
    }
    net.start(id(1));
    net.advance(Micros::from_secs(3));
    assert_eq!(net.leads(), []);
    assert!(net.elector(2).electorate().is_some_and(|it| it.contains(voter(4))));
}
