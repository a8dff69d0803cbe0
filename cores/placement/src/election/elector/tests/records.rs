//! Tests of the replication of records and snapshots. Member 1 leads.

use codeco_protocol::election::{ElectionMessage as M, PAGES_MAX};
use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::token::Token;
use codeco_protocol::wire::{self, Opaque};

use super::voting::term;
use super::*;
use crate::cores::{Core, Intake};
use crate::testing::unknown;

fn record_of(len: usize) -> LeadRecord {
    LeadRecord::Extended { replica: None, change: unknown("", &vec![1; len]) }
}

impl Net {
    /// Makes the leader journal `count` records of `len` bytes, and then emit `outputs`.
    pub(super) fn decide(&mut self, count: usize, len: usize, outputs: Vec<LeadOutput>) {
        let mut out = Vec::new();
        self.electors.get_mut(&id(1)).unwrap().command(self.now, &mut out, |lead, _, out| {
            lead.apply_replicated(&record_of(len));
            out.extend(vec![LeadOutput::Journal(record_of(len)); count]);
            out.extend(outputs);
        });
        self.apply_outputs(id(1), out);
    }
}

#[test]
fn lagging_voter_gets_a_snapshot_only_if_single_records_cannot_serve() {
    for (count, len, needs_snapshot) in [(10, 1, false), (1_100, 1, true), (1, PAGE_BYTES_MAX, true)] {
        let mut net = Net::led_by_first();
        let journal_len = net.disks[&id(3)].len();
        net.decide(count, len, Vec::new());
        net.in_flight.clear();
        net.advance(Micros::from_millis(350));
        assert_eq!(net.elector(3).last(), net.elector(1).last());
        let mut added = net.disks[&id(3)][journal_len..].iter();
        assert_eq!(added.any(|it| matches!(it, ElectionRecord::Installed { .. })), needs_snapshot, "{count}");
    }
}

#[test]
fn leader_sends_the_next_page_on_progress_and_starts_over_for_a_voter_that_lost_its_pages() {
    let mut net = Net::led_by_first();
    let (life, last) = (Incarnation(2), net.elector(2).last());
    net.decide(1, 2 * PAGE_BYTES_MAX, Vec::new());
    let at = net.elector(1).last();
    let taken = |pages| M::Taken { life, at, pages };
    for (answer, expected) in [
        (taken(1), Some(1)),
        (taken(1), None),
        (M::Stored { life, last }, None),
        (taken(2), Some(2)),
        (taken(0), Some(0)),
    ] {
        let page = net.deliver(2, 1, answer.clone()).into_iter().find_map(|message| match message {
            M::Page { number, .. } => Some(number),
            _ => None,
        });
        assert_eq!(page, expected, "{answer:?}");
    }
}

#[test]
fn voter_ignores_a_page_beyond_the_limits() {
    let mut net = Net::led_by_first();
    let (life, at) = (Incarnation(2), Position { term: term(1, 1), sequence: 100 });
    let page = |number, pages, len| M::Page { life, at, number, pages, bytes: vec![0; len].into() };
    for page in [page(0, PAGES_MAX + 1, 1), page(2, 2, 1), page(0, 2, PAGE_BYTES_MAX + 1)] {
        assert_eq!(net.deliver(1, 2, page), []);
    }
    assert_eq!(net.deliver(1, 2, page(0, PAGES_MAX, PAGE_BYTES_MAX)), [M::Taken { life, at, pages: 1 }]);
}

#[test]
fn repeated_record_and_late_acknowledgement_cause_no_work() {
    let mut net = Net::led_by_first();
    let (life, last) = (Incarnation(2), net.elector(2).last());
    let journal_len = net.disks[&id(2)].len();
    let record = wire::encode(&Entry::Lead(record_of(1))).unwrap().into();
    assert_eq!(net.deliver(1, 2, M::Append { life, at: last, record }), [M::Stored { life, last }]);
    assert_eq!(net.disks[&id(2)].len(), journal_len);

    assert_eq!(net.deliver(2, 1, M::Stored { life, last: Position::default() }), []);
    assert!(net.pause(1) > Micros::from_millis(10), "{}", net.pause(1));
}

#[test]
fn leader_takes_no_new_work_while_many_records_or_a_lease_grant_wait_for_the_voters() {
    let (term, duration) = (term(1, 1), Micros::from_secs(3));
    let grant = ControlMessage::LeaseGrant { nonce: 1, term, duration, revoke: Vec::new() };
    for (count, message, expected) in [
        (128, ControlMessage::Fence { term }, Intake::All),
        (129, ControlMessage::Fence { term }, Intake::NoNewWork),
        (1, grant, Intake::NoNewWork),
    ] {
        let mut net = Net::led_by_first();
        net.decide(count, 1, vec![LeadOutput::Send { to: id(7), message }]);
        assert_eq!(net.elector(1).intake(net.now), expected, "{count}");
    }
}

#[test]
fn acknowledgement_in_a_batch_releases_the_requests_that_are_still_current() {
    let mut net = Net::led_by_first();
    let fence = ControlMessage::Fence { term: term(1, 1) };
    // The leader has no attempt with this token.
    let obsolete = ControlMessage::Reserve {
        incarnation: Incarnation(7),
        replica: ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index: 0 },
        token: Token::default(),
        resources: Default::default(),
        ttl: Micros::from_secs(1),
    };
    net.decide(1, 1, [obsolete, fence.clone()].map(|message| LeadOutput::Send { to: id(7), message }).into());
    let leader = net.electors.get_mut(&id(1)).unwrap();
    let batch = [M::Stored { life: Incarnation(2), last: leader.last() }, M::Invite]
        .map(|message| ElectorInput::Message { from: id(2), message: ControlMessage::Election(message) });
    let mut out = Vec::new();
    Core::handle_all(leader, net.now, batch[..1].to_vec(), &mut out);
    assert_eq!(out, [ElectorOutput::Send { to: id(7), message: fence }]);
    Core::handle_all(leader, net.now, batch.into(), &mut out);
    let message = ControlMessage::Election(M::Life { life: Incarnation(1) });
    assert_eq!(out[1..], [ElectorOutput::Send { to: id(2), message }]);
}

#[test]
fn snapshot_is_refused_unless_it_is_bounded_and_begins_with_its_only_set_of_voters() {
    let page = |entry| Opaque(wire::encode(&entry).unwrap());
    let (voters, other) = (page(Entry::Electorate(three_voters())), page(Entry::Lead(record_of(1))));
    for pages in [[voters.clone(), voters.clone()], [other, voters.clone()]] {
        assert!(matches!(record::from_pages(&pages), Err(PageError::Electorate(_))));
    }
    let mut pages = vec![voters];
    pages.resize(PAGES_MAX as usize, Opaque(Vec::new()));
    assert_eq!(record::from_pages(&pages), Ok((three_voters(), Vec::new())));
    pages.push(Opaque(Vec::new()));
    assert_eq!(record::from_pages(&pages), Err(PageError::TooLong(pages.len())));
}

#[test]
fn recovery_installs_only_a_snapshot_whose_pages_are_complete_and_in_order() {
    let [old, new] = [1, 2].map(|sequence| {
        let at = Position { term: term(1, 1), sequence };
        snapshot_records(at, &three_voters(), vec![record_of(PAGE_BYTES_MAX)])
    });
    let [first, second, installed] = &new[..] else { panic!("{} records", new.len()) };
    let cases = [
        (vec![&old[0], first, second, installed], true),
        (vec![first, first, second, installed], true),
        (vec![&old[0], second, installed], false),
        (vec![&old[0], &old[1], installed], false),
        (vec![second, second, installed], false),
        (vec![first, installed], false),
    ];
    for (case, (journal, is_installed)) in cases.into_iter().enumerate() {
        let journal: Vec<ElectionRecord> = journal.into_iter().cloned().collect();
        assert_eq!(RecoveredJournal::read(&journal).unwrap().electorate.is_some(), is_installed, "{case}");
    }
}
