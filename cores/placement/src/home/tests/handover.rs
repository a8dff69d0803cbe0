//! Tests of passing a checkpoint from a copy in one cluster to the next copy in another. A checkpoint is
//! *fresh* if the most recent copy left it.

use codeco_protocol::checkpoint::{Checkpoint, Reference};

use super::*;

/// Returns the checkpoint in the offer.
fn offered_checkpoint(sent: &[(MemberId, M)]) -> Option<Checkpoint> {
    let spec = sent.iter().find_map(|(_, message)| match message {
        M::Offer { spec, .. } => Some(spec),
        _ => None,
    });
    spec.expect("an offer").checkpoint.clone()
}

fn fresh_checkpoint() -> Checkpoint {
    Checkpoint { reference: Reference::read(b"7").unwrap(), fresh: true }
}

/// Returns a home with a copy in the east that was offered without a checkpoint.
fn in_the_east() -> Fixture {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(app(1, 100));
    assert_eq!(offered_checkpoint(&fixture.answer_bids(&asked, EAST)), None);
    // Replica 0 is ready under generation 1.
    fixture.report_accepted(EAST, 0, 1);
    fixture
}

/// Returns the message with which the east hands back the first mandate and `checkpoint`.
fn handed_back(checkpoint: Checkpoint) -> M {
    let (term, epoch) = (term(1, EAST), Epoch { number: 1, owner: HOME });
    M::HandedBack { term, epoch, mandate: MandateId(1), replica: replica(0), declined: None, checkpoint }
}

#[test]
fn checkpoint_is_passed_on_and_is_fresh_only_for_the_next_mandate() {
    let mut fixture = in_the_east();
    let fresh = fresh_checkpoint();
    let (term, epoch) = (term(1, EAST), Epoch { number: 1, owner: HOME });
    let (mandate, replica, checkpoint) = (MandateId(1), replica(0), fresh.clone());
    let declined = Some("full".into());
    let asked = fixture.receive(EAST, M::HandedBack { term, epoch, mandate, replica, declined, checkpoint });
    assert_eq!(offered_checkpoint(&fixture.answer_bids(&asked, WEST)), Some(fresh.clone()));
    let mut fixture = Fixture::from_journal(fixture.home.snapshot());
    assert_eq!(
        offered_checkpoint(&fixture.advance(Micros::from_secs(1))),
        Some(fresh.clone()),
        "also after a restart"
    );

    // The west returns the mandate without a checkpoint, so it is unknown what ran there.
    let (term, replica) = (super::term(1, WEST), super::replica(0));
    let asked = fixture.receive(WEST, M::Returned { term, epoch, mandate: MandateId(2), replica });
    let old = Checkpoint { fresh: false, ..fresh };
    assert_eq!(offered_checkpoint(&fixture.answer_bids(&asked, EAST)), Some(old));
}

#[test]
fn late_checkpoint_is_passed_to_the_next_cluster() {
    let mut fixture = in_the_east();
    // The east returns the mandate of replica 0 first, and sends the checkpoint afterwards.
    let asked = fixture.return_mandate(EAST, 0);
    let old = Checkpoint { fresh: false, ..fresh_checkpoint() };
    fixture.receive(EAST, handed_back(old.clone()));
    let written = fixture.journal.len();
    fixture.receive(EAST, handed_back(old.clone()));
    assert_eq!(fixture.journal.len(), written, "a repeat is not journalled");
    fixture.receive(WEST, handed_back(fresh_checkpoint()));
    assert_eq!(
        offered_checkpoint(&fixture.answer_bids(&asked, WEST)),
        Some(old),
        "another cluster's checkpoint is ignored"
    );
}

#[test]
fn checkpoint_returned_after_a_reassignment_is_not_fresh() {
    let mut fixture = in_the_east();
    let mut out = vec![];
    fixture.home.cluster_lost(fixture.now, &cluster(EAST), &mut out);
    let mut asked = fixture.carry_out(out);
    asked.extend(fixture.advance(Micros(0)));
    assert_eq!(offered_checkpoint(&fixture.answer_bids(&asked, WEST)), None);
    fixture.receive(EAST, handed_back(fresh_checkpoint()));
    let again = fixture.advance(Micros::from_secs(1));
    assert_eq!(
        offered_checkpoint(&again),
        Some(Checkpoint { fresh: false, ..fresh_checkpoint() }),
        "a copy may have run there by now"
    );
}

#[test]
fn late_checkpoint_of_the_last_holder_replaces_an_earlier_one_and_that_of_another_cluster_does_not() {
    let old = Checkpoint { fresh: false, ..fresh_checkpoint() };
    for (lead, expected) in [(EAST, fresh_checkpoint()), (WEST, old.clone())] {
        let mut fixture = in_the_east();
        let asked = fixture.receive(EAST, handed_back(old.clone()));
        let mut late = handed_back(fresh_checkpoint());
        if let M::HandedBack { term, .. } = &mut late {
            term.owner = lead;
        }
        fixture.receive(lead, late);
        assert_eq!(offered_checkpoint(&fixture.answer_bids(&asked, WEST)), Some(expected));
    }
}

#[test]
fn adopter_passes_on_the_latest_checkpoint_of_assignments_that_its_backup_lacks() {
    let (_, mut adopter, _) = super::adoption::adopted();
    let mut scaled = super::adoption::adoptable(PartitionPolicy::Autonomous);
    scaled.services[0].replicas = 3;
    let asked = adopter.apply(scaled);
    let checkpoint =
        |text: &str, fresh| Checkpoint { reference: Reference::read(text.as_bytes()).unwrap(), fresh };
    for (lead, mandate, text) in [(EAST, 1, "first"), (WEST, 3, "third"), (EAST, 2, "second")] {
        let (term, epoch) = (term(1, lead), Epoch { number: 1, owner: HOME });
        let (mandate, replica, checkpoint) = (MandateId(mandate), replica(2), checkpoint(text, true));
        adopter.receive(lead, M::HandedBack { term, epoch, mandate, replica, declined: None, checkpoint });
    }
    let mut sent = adopter.answer_bids(&asked, WEST);
    sent.retain(|(_, message)| matches!(message, M::Offer { replica, .. } if replica.index == 2));
    assert_eq!(offered_checkpoint(&sent), Some(checkpoint("third", false)));
}
