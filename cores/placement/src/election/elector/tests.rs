//! Tests of elections on an in-memory network. An elector is one member's part in the election; a learner is
//! a future voter that already receives the lead's records.

use std::collections::{BTreeMap, VecDeque};

use codeco_protocol::election::PAGE_BYTES_MAX;
use codeco_protocol::ids::ClusterName;

use super::record::{snapshot_records, to_pages};
use super::*;
use crate::lead::{LeadNote, LeadRecord};

mod idle;
mod journal;
mod membership;
mod records;
mod voting;

const LATENCY: Micros = Micros::from_millis(2);

fn id(n: u128) -> MemberId {
    MemberId(n)
}

fn voter(n: u128) -> Voter {
    Voter { member: id(n), incarnation: Incarnation(n) }
}

fn three_voters() -> Electorate {
    let two = Electorate::of_one(voter(1)).with(voter(2), VoterRole::Member).unwrap();
    two.with(voter(3), VoterRole::Member).unwrap()
}

/// A test network: electors, their disks, and the messages in flight between them.
#[derive(Clone)]
struct Net {
    now: BootTime,
    config: BTreeMap<MemberId, ElectorConfig>,
    electors: BTreeMap<MemberId, Elector>,
    disks: BTreeMap<MemberId, Vec<ElectionRecord>>,
    // Each entry: time of arrival, sender, receiver, message.
    in_flight: VecDeque<(BootTime, MemberId, MemberId, ControlMessage)>,
    notes: Vec<(MemberId, ElectorOutput)>,
    // Members whose messages are dropped, in both directions.
    cut_off: Vec<MemberId>,
}

impl Net {
    /// Starts every voter of the electorate with the same records.
    fn of(electorate: &Electorate, records: &[LeadRecord]) -> Self {
        let mut net = Self {
            now: BootTime(1_000_000),
            config: BTreeMap::new(),
            electors: BTreeMap::new(),
            disks: BTreeMap::new(),
            in_flight: VecDeque::new(),
            notes: Vec::new(),
            cut_off: Vec::new(),
        };
        for (voter, _) in electorate.voters() {
            let lead =
                LeadConfig::new(voter.member, ClusterName::new("east").unwrap(), LeaseConfig::default());
            let mut disk = vec![ElectionRecord::Incarnation(voter.incarnation)];
            disk.extend(snapshot_records(Position::default(), electorate, records.to_vec()));
            net.disks.insert(voter.member, disk);
            let seed = u64::try_from(voter.member.0).unwrap();
            // The first nonce is 0.
            net.config.insert(voter.member, ElectorConfig::new(lead, 0, seed));
            net.start(voter.member);
        }
        net
    }

    /// Starts or restarts a member from its disk.
    fn start(&mut self, member: MemberId) {
        let disk = &self.disks[&member];
        // The incarnation 99 is used only if the disk is empty.
        let recovered = Elector::recover(self.config[&member].clone(), disk, Incarnation(99), self.now);
        let (elector, out) = recovered.unwrap();
        self.electors.insert(member, elector);
        self.apply_outputs(member, out);
    }

    fn feed(&mut self, member: MemberId, input: ElectorInput) {
        let Some(elector) = self.electors.get_mut(&member) else { return };
        let mut out = Vec::new();
        elector.handle(self.now, input, &mut out);
        self.apply_outputs(member, out);
    }

    fn apply_outputs(&mut self, member: MemberId, out: Vec<ElectorOutput>) {
        for output in out {
            match output {
                ElectorOutput::Journal(record) => self.disks.get_mut(&member).unwrap().push(record),
                ElectorOutput::Send { to, message } => {
                    self.in_flight.push_back((self.now + LATENCY, member, to, message));
                }
                other => self.notes.push((member, other)),
            }
        }
    }

    /// Advances time by `span` in steps of a millisecond, and checks after each step that at most one member
    /// leads.
    fn advance(&mut self, span: Micros) {
        let end = self.now + span;
        while self.now < end {
            self.now = self.now + Micros::from_millis(1);
            while self.in_flight.front().is_some_and(|(at, ..)| *at <= self.now) {
                let Some((_, from, to, message)) = self.in_flight.pop_front() else { break };
                if !self.cut_off.contains(&from) && !self.cut_off.contains(&to) {
                    self.feed(to, ElectorInput::Message { from, message });
                }
            }
            let members: Vec<MemberId> = self.electors.keys().copied().collect();
            for member in members {
                self.feed(member, ElectorInput::Tick);
            }
            let leads = self.leads();
            assert!(leads.len() <= 1, "{leads:?}");
        }
    }

    fn leads(&self) -> Vec<MemberId> {
        self.electors
            .iter()
            .filter(|(_, elector)| elector.is_leading(self.now))
            .map(|(member, _)| *member)
            .collect()
    }

    fn lead(&self) -> MemberId {
        let leads = self.leads();
        assert_eq!(leads.len(), 1, "{leads:?}");
        leads[0]
    }

    fn terms_started(&self, member: MemberId) -> usize {
        let is_term_start = |output: &ElectorOutput| {
            matches!(output, ElectorOutput::Lead(LeadOutput::Note(LeadNote::TermStarted(_))))
        };
        self.notes.iter().filter(|(author, output)| *author == member && is_term_start(output)).count()
    }
}

#[test]
fn single_voter_leads_at_once_and_again_after_a_restart() {
    let mut net = Net::of(&Electorate::of_one(voter(1)), &[]);
    net.feed(id(1), ElectorInput::Tick);
    assert_eq!(net.lead(), id(1));
    let term = net.electors[&id(1)].lead().term();
    net.start(id(1));
    net.feed(id(1), ElectorInput::Tick);
    assert_eq!(net.lead(), id(1));
    assert!(net.electors[&id(1)].lead().term() > term, "a restart starts a new term");
}

#[test]
fn successor_of_a_dead_lead_has_its_records() {
    // Any record will do; it only has to survive the change of lead.
    let initial_record = LeadRecord::WaitedOut { node: id(7), term: Term { number: 1, owner: id(1) } };
    let mut net = Net::of(&three_voters(), &[initial_record]);
    net.advance(Micros::from_secs(3));
    let first = net.lead();
    let (term, snapshot) = {
        let lead = net.electors[&first].lead();
        (lead.term(), lead.snapshot())
    };
    assert!(snapshot.iter().any(|record| matches!(record, LeadRecord::WaitedOut { .. })), "{snapshot:?}");
    net.electors.remove(&first);
    net.advance(net.config[&first].lead.lease.duration);
    let second = net.lead();
    assert!(second != first && net.electors[&second].lead().term() > term);
    let kept = net.electors[&second].lead().snapshot();
    assert!(kept.iter().any(|record| matches!(record, LeadRecord::WaitedOut { .. })), "{kept:?}");
    assert_eq!(net.terms_started(second), 1);

    // The old lead returns as a follower.
    net.start(first);
    net.advance(Micros::from_secs(6));
    assert_eq!(net.lead(), second);
    let (old_lead_position, new_lead_position) = (net.electors[&first].last(), net.electors[&second].last());
    assert_eq!(old_lead_position, new_lead_position, "the old leader has caught up");
}

#[test]
fn lead_raises_its_term_if_a_voter_promised_that_number_elsewhere() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let lead = net.lead();
    let term = net.electors[&lead].lead().term();
    let other = three_voters().voters().map(|(voter, _)| voter).find(|voter| voter.member != lead).unwrap();
    // Try a rival with a lower and with a higher id. Either way the voter can never vote for the lead's term.
    for owner in [id(0), id(u128::MAX)] {
        let before = net.electors[&lead].lead().term();
        let promised = Term { number: before.number, owner };
        let message =
            ControlMessage::Election(ElectionMessage::Refused { life: other.incarnation, promised });
        net.feed(lead, ElectorInput::Message { from: other.member, message });
        net.advance(Micros::from_millis(50));
        assert_eq!(net.lead(), lead);
        assert_eq!(net.electors[&lead].lead().term().number, before.number + 1);
    }
    assert_eq!(net.electors[&other.member].voter_state().promised().number, term.number + 2);
}

#[test]
fn lead_raises_its_term_for_a_learner_too() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let (lead, now) = (net.lead(), net.now);
    let term = net.electors[&lead].lead().term();
    let RaftRole::Leader(leadership) = &mut net.electors.get_mut(&lead).unwrap().role else { unreachable!() };
    leadership.followers.insert(id(4), replication::FollowerProgress::new(now, Some(Incarnation(4))));
    // The learner's incarnation is 4, so a refusal from incarnation 5 is ignored. Each case is the refusal's
    // incarnation and the term number expected afterwards.
    for (life, number) in [(5, term.number), (4, term.number + 1)] {
        let promised = Term { number: term.number, owner: id(4) };
        let message =
            ControlMessage::Election(ElectionMessage::Refused { life: Incarnation(life), promised });
        net.feed(lead, ElectorInput::Message { from: id(4), message });
        net.advance(Micros::from_millis(20));
        assert_eq!(net.electors[&lead].lead().term().number, number, "life {life}");
        let RaftRole::Leader(leadership) = &mut net.electors.get_mut(&lead).unwrap().role else {
            unreachable!()
        };
        leadership.followers.insert(id(4), replication::FollowerProgress::new(now, Some(Incarnation(4))));
    }
}

#[test]
fn elector_without_a_majority_neither_leads_nor_releases_outputs() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let lead = net.lead();
    net.cut_off =
        three_voters().voters().map(|(voter, _)| voter.member).filter(|member| *member != lead).collect();
    let terms_before = net.terms_started(lead);
    net.advance(Micros::from_secs(10));
    assert_eq!(net.leads(), vec![]);
    assert_eq!(net.terms_started(lead), terms_before);
    net.cut_off.clear();
    net.advance(Micros::from_secs(4));
    assert_eq!(net.leads().len(), 1);
}

#[test]
fn lead_takes_no_new_work_until_a_burst_is_stored_and_only_votes_without_its_lease() {
    use crate::cores::Intake;
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let lead = net.lead();
    let intake = |net: &Net| net.electors[&lead].intake(net.now);
    assert!(net.electors.values().all(|elector| elector.intake(net.now) == Intake::All));
    let mut out = Vec::new();
    net.electors.get_mut(&lead).unwrap().command(net.now, &mut out, |_, _, out| {
        out.extend((0..600).map(|_| LeadOutput::Journal(LeadRecord::HistoryForgotten)));
    });
    net.apply_outputs(lead, out);
    assert_eq!(intake(&net), Intake::NoNewWork);
    net.advance(Micros::from_millis(200));
    assert_eq!(intake(&net), Intake::All);
    net.cut_off = vec![lead];
    net.advance(net.config[&lead].lease.duration);
    assert_eq!(intake(&net), Intake::OnlyVotes);
}

#[test]
fn elector_returning_from_a_partition_does_not_depose_the_lead() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let lead = net.lead();
    let term = net.electors[&lead].lead().term();
    let other =
        three_voters().voters().map(|(voter, _)| voter.member).find(|member| *member != lead).unwrap();
    net.cut_off = vec![other];
    net.advance(Micros::from_secs(8));
    net.cut_off.clear();
    net.advance(Micros::from_secs(8));
    assert_eq!((net.lead(), net.electors[&lead].lead().term()), (lead, term));
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_elections_slow_down_after_repeated_failures_until_a_term_is_stable() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(20));
    // Cuts the lead off and returns the time until another one leads, plus 200 ms to settle.
    let time_failover = |net: &mut Net| {
        let (lead, began) = (net.lead(), net.now);
        net.cut_off = vec![lead];
        while net.leads().iter().all(|other| *other == lead) {
            net.advance(Micros::from_millis(10));
            assert!(net.now.since(began) < Micros::from_secs(10), "no new leader was elected");
        }
        net.cut_off.clear();
        net.advance(Micros::from_millis(200));
        net.now.since(began)
    };
    let waits: Vec<Micros> = (0..8).map(|_| time_failover(&mut net)).collect();
    assert!(waits[1].0 < 2 * waits[0].0, "one failure is nothing unusual: {waits:?}");
    assert!(waits[7].0 > 2 * waits[0].0, "{waits:?}");
    net.advance(Micros::from_secs(20));
    let after_stable_term = time_failover(&mut net);
    assert!(
        after_stable_term.0 < 2 * waits[0].0,
        "{after_stable_term} after a stable term, at first {waits:?}"
    );
}

#[test]
fn elector_with_a_new_disk_does_not_count_as_its_old_voter() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let lead = net.lead();
    let other =
        three_voters().voters().map(|(voter, _)| voter.member).find(|member| *member != lead).unwrap();
    net.disks.insert(other, Vec::new());
    net.start(other);
    assert_ne!(net.electors[&other].incarnation(), Incarnation(other.0));
    // Now both remaining voters are needed.
    let third =
        three_voters().voters().map(|(voter, _)| voter.member).find(|m| *m != lead && *m != other).unwrap();
    net.electors.remove(&third);
    net.advance(Micros::from_secs(10));
    assert_eq!(net.leads(), vec![], "only one of three voters is left");
    // The imposed electorate skips to the next million of versions, and has one voter.
    net.feed(lead, ElectorInput::Impose { version: 7, term: Term::default() });
    net.advance(Micros::from_secs(1));
    assert_eq!(net.leads(), vec![], "a lease of the last leader may still hold");
    net.advance(LeaseConfig::default().wait_out());
    assert_eq!(net.lead(), lead, "an operator imposed the electorate");
    let electorate = net.electors[&lead].electorate().unwrap();
    assert_eq!((electorate.version(), electorate.size()), (1_000_000, 1));
}

#[test]
fn lead_keeps_its_term_when_a_newly_added_voter_dies() {
    // Two cases: the second voter of a growing cluster, and the replacement for a dead voter.
    for before in [Electorate::of_one(voter(1)), three_voters()] {
        let mut net = Net::of(&before, &[]);
        net.advance(Micros::from_secs(3));
        let lead = net.lead();
        let term = net.electors[&lead].lead().term();
        // Cut off one other voter, if there is one. Voter 4 is added but never runs.
        net.cut_off.extend(net.electors.keys().find(|member| **member != lead));
        let mut out = Vec::new();
        // `true` means add.
        net.electors.get_mut(&lead).unwrap().change_electorate(voter(4), true, &mut out);
        assert!(net.electors[&lead].electorate().unwrap().contains(voter(4)));
        net.apply_outputs(lead, out);
        net.advance(Micros::from_secs(10));
        assert_eq!((net.lead(), net.electors[&lead].lead().term()), (lead, term));
        for member in net.electors.keys().filter(|member| !net.cut_off.contains(member)) {
            let journalled = RecoveredJournal::read(&net.disks[member]).unwrap().electorate.unwrap();
            assert!(journalled.voters().eq(before.voters()), "{journalled:?}");
        }
    }
}

#[test]
fn elector_journal_and_snapshot_recover_the_same_state() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    for (member, elector) in &net.electors {
        let (from_disk, from_snapshot) = (
            RecoveredJournal::read(&net.disks[member]).unwrap(),
            RecoveredJournal::read(&elector.snapshot()).unwrap(),
        );
        assert_eq!(from_disk.incarnation, from_snapshot.incarnation);
        assert_eq!((from_disk.promised, from_disk.last), (from_snapshot.promised, from_snapshot.last));
        assert_eq!(from_disk.electorate, from_snapshot.electorate);
        let lead = |records: &[LeadRecord]| Lead::recover(net.config[member].lead.clone(), records);
        assert_eq!(lead(&from_disk.records), lead(&from_snapshot.records));
    }
}

#[test]
fn large_snapshots_are_paged_and_incomplete_ones_ignored() {
    let records: Vec<LeadRecord> = (0..6_000)
        .map(|n| LeadRecord::WaitedOut { node: id(1_000 + n), term: Term { number: 1, owner: id(1) } })
        .collect();
    let pages = to_pages(&three_voters(), records.clone());
    assert!(pages.len() > 2 && pages.iter().all(|page| page.len() <= PAGE_BYTES_MAX));
    let mut net = Net::of(&three_voters(), &records);
    net.advance(Micros::from_secs(4));
    let lead = net.lead();
    for (member, elector) in &net.electors {
        assert_eq!(elector.last(), net.electors[&lead].last(), "{member:?}");
        assert_eq!(elector.lead().snapshot(), net.electors[&lead].lead().snapshot());
    }
    let mut torn = vec![ElectionRecord::Incarnation(Incarnation(1))];
    torn.extend(snapshot_records(Position::default(), &three_voters(), records));
    // Drop the second page; record 0 is the incarnation.
    torn.remove(2);
    assert_eq!(RecoveredJournal::read(&torn).unwrap().electorate, None);
}

#[test]
fn elector_refuses_a_snapshot_whose_electorate_is_impossible() {
    // Both electorates have the arbitrary version 3. The first lists member 1 twice; the second has only a
    // witness, which may not lead.
    let duplicate_member = Electorate::from_unchecked(
        3,
        [
            (voter(1), VoterRole::Member),
            (Voter { incarnation: Incarnation(8), ..voter(1) }, VoterRole::Member),
        ],
    );
    let pages = to_pages(&duplicate_member, Vec::new());
    assert!(matches!(record::from_pages(&pages), Err(PageError::Electorate(_))));
    let witnesses = Electorate::from_unchecked(3, [(voter(1), VoterRole::Witness)]);
    assert!(matches!(record::from_pages(&to_pages(&witnesses, Vec::new())), Err(PageError::Electorate(_))));
    assert!(matches!(record::from_pages(&[vec![1, 2, 3].into()]), Err(PageError::Wire(_))));
}

#[test]
fn lead_survives_a_voter_that_reports_an_impossible_position() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let lead = net.lead();
    let term = net.electors[&lead].lead().term();
    let other = three_voters().voters().map(|(voter, _)| voter).find(|voter| voter.member != lead).unwrap();
    let last = Position { term, sequence: u64::MAX };
    let stored = ElectionMessage::Stored { life: other.incarnation, last };
    net.feed(lead, ElectorInput::Message { from: other.member, message: ControlMessage::Election(stored) });
    net.advance(Micros::from_secs(3));
    assert_eq!((net.lead(), net.electors[&lead].lead().term()), (lead, term));
}

#[test]
fn single_voter_leads_again_whatever_term_a_node_reports() {
    for number in [Term::REPORTED_MAX, Term::REPORTED_MAX + 1, u64::MAX] {
        let mut net = Net::of(&Electorate::of_one(voter(1)), &[]);
        net.feed(id(1), ElectorInput::Tick);
        let highest = Term { number, owner: id(2) };
        net.feed(id(1), ElectorInput::Message { from: id(2), message: ControlMessage::Stale { highest } });
        net.advance(Micros::from_secs(8));
        assert_eq!(net.lead(), id(1));
        let term = net.electors[&id(1)].lead().term();
        // A term above `REPORTED_MAX` is implausible, and is ignored.
        assert_eq!(term > highest, number == Term::REPORTED_MAX, "{term} after {highest}");
    }
}

#[test]
fn voter_buffers_reordered_records_until_the_first_arrives() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let lead = net.lead();
    let voter = if lead == id(1) { id(2) } else { id(1) };
    let (life, last) = (net.electors[&voter].incarnation(), net.electors[&voter].last());
    let mut appends: Vec<ControlMessage> = (1..=20_u128)
        .map(|n| {
            let record = LeadRecord::WaitedOut { node: id(100 + n), term: last.term };
            let at = Position { sequence: last.sequence + u64::try_from(n).unwrap(), ..last };
            let record = codeco_protocol::wire::encode(&Entry::Lead(record)).unwrap().into();
            ControlMessage::Election(ElectionMessage::Append { life, at, record })
        })
        .collect();
    appends.reverse();
    let journal_len = net.disks[&voter].len();
    for message in appends {
        assert_eq!(net.electors[&voter].last(), last, "no record is stored before its predecessor");
        assert_eq!(net.disks[&voter].len(), journal_len);
        net.feed(voter, ElectorInput::Message { from: lead, message });
    }
    assert_eq!(net.electors[&voter].last().sequence, last.sequence + 20);
    assert_eq!(net.disks[&voter].len(), journal_len + 20);
    assert!(net.electors[&voter].out_of_order.is_empty());
}

/// Configures `member` with a longer lease than the others, from its next start.
fn lengthen_lease(net: &mut Net, member: MemberId) {
    let lease = LeaseConfig::default().at_least(Micros::from_secs(6));
    let lead = LeadConfig { lease, ..net.config[&member].lead.clone() };
    // The new life gets a fresh range of nonces, from `1 << 40`, and the seed 1.
    net.config.insert(member, ElectorConfig::new(lead, 1 << 40, 1));
}

#[test]
fn first_lead_with_a_longer_lease_never_overlaps_its_successor() {
    for millis in (0..20).step_by(2) {
        let mut net = Net::of(&three_voters(), &[]);
        // Delay the others, so that member 1 runs for election first. `advance` checks that no two members
        // lead.
        net.electors.values_mut().for_each(|elector| elector.not_before = net.now + Micros::from_millis(100));
        lengthen_lease(&mut net, id(1));
        net.start(id(1));
        net.advance(Micros::from_millis(millis));
        net.cut_off.push(id(1));
        net.advance(Micros::from_secs(3));
        assert_ne!(net.lead(), id(1), "{millis}");
    }
}

/// Cuts the lead off at every moment of the election, including before and while the voters receive the
/// record of the longer lease.
#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_lead_restarted_with_a_longer_lease_never_overlaps_its_successor() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let lead = net.lead();
    for voters_lag in [false, true] {
        for millis in (0..20).step_by(2) {
            let mut net = net.clone();
            lengthen_lease(&mut net, lead);
            if voters_lag {
                // Start a term that exists only in the lead's own journal: the voters have no record of it.
                net.start(lead);
                while net.electors[&lead].elected_lead().is_none() {
                    net.advance(Micros::from_millis(1));
                }
                net.in_flight.clear();
            }
            net.start(lead);
            net.advance(Micros::from_millis(millis));
            net.cut_off.push(lead);
            net.advance(Micros::from_secs(3));
            assert_ne!(net.lead(), lead, "{voters_lag} {millis}");
        }
    }
}

#[test]
fn leader_checks_its_timers_on_a_voter_message_only_ten_milliseconds_after_the_last_check() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let leader = net.lead();
    let (follower, _) = three_voters().voters().find(|(voter, _)| voter.member != leader).unwrap();
    for (elapsed_ms, checks) in [(9, false), (10, true), (11, true)] {
        net.now = net.electors[&leader].lead().reconciled_at() + Micros::from_millis(elapsed_ms);
        let last = net.electors[&follower.member].last();
        let message = ControlMessage::Election(ElectionMessage::Stored { life: follower.incarnation, last });
        net.feed(leader, ElectorInput::Message { from: follower.member, message });
        assert_eq!(net.electors[&leader].lead().reconciled_at() == net.now, checks, "after {elapsed_ms} ms");
    }
}
