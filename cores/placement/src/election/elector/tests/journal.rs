//! Tests of the elector's journal as a file: its growth, and damage.

use codeco_protocol::wire;

use super::*;
use crate::testing::{assert_every_flipped_bit_is_noticed, through_a_file, unknown};

fn of_cluster(key: &str) -> LeadRecord {
    LeadRecord::Extended { replica: None, change: unknown(key, b"kind") }
}

impl Net {
    /// Compacts a member's journal, and restarts it from that.
    fn compact(&mut self, member: MemberId) {
        self.disks.insert(member, through_a_file(&self.electors[&member].snapshot()));
        self.start(member);
    }
}

#[test]
fn unknown_record_of_a_lead_reaches_every_voter_through_leads_that_do_not_know_it() {
    let mut net = Net::of(&three_voters(), &[of_cluster("a")]);
    // This voter lacks the record, and gets it in a snapshot.
    net.disks.insert(id(3), vec![ElectionRecord::Incarnation(voter(3).incarnation)]);
    net.start(id(3));
    net.advance(Micros::from_secs(3));
    net.lead();
    for member in [id(1), id(2), id(3)] {
        net.compact(member);
        assert!(net.electors[&member].lead().snapshot().contains(&of_cluster("a")), "{member:?}");
    }
}

#[test]
fn voter_stores_and_acknowledges_an_unknown_record() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    let lead = net.lead();
    let follower = if lead == id(1) { id(2) } else { id(1) };
    let last = net.electors[&follower].last();
    let at = Position { sequence: last.sequence + 1, ..last };
    let life = voter(follower.0).incarnation;
    let record = wire::encode(&Entry::Lead(of_cluster("b"))).unwrap().into();
    let message = ControlMessage::Election(ElectionMessage::Append { life, at, record });
    net.feed(follower, ElectorInput::Message { from: lead, message });
    let stored = ControlMessage::Election(ElectionMessage::Stored { life, last: at });
    assert!(net.in_flight.iter().any(|(.., message)| *message == stored));
    net.start(follower);
    net.compact(follower);
    assert!(net.electors[&follower].lead().snapshot().contains(&of_cluster("b")));
}

#[test]
fn unknown_record_of_a_voter_survives_an_election_and_compaction() {
    let record = ElectionRecord::Extended(unknown("", b"field"));
    let mut net = Net::of(&three_voters(), &[]);
    net.disks.get_mut(&id(2)).unwrap().push(record.clone());
    net.start(id(2));
    net.advance(Micros::from_secs(3));
    net.compact(id(2));
    assert!(net.electors[&id(2)].snapshot().contains(&record));
}

#[test]
fn election_journal_with_any_flipped_bit_is_refused_or_loses_its_last_batch() {
    let mut net = Net::of(&three_voters(), &[]);
    net.advance(Micros::from_secs(3));
    net.disks.values().for_each(|journal| assert_every_flipped_bit_is_noticed(journal));
}
