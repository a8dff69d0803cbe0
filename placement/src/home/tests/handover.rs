//! Tests of passing a checkpoint from a copy in one cluster to the next copy in another.

use codeco_protocol::checkpoint::{Checkpoint, Reference};
use codeco_protocol::workload::ContainerSpec;

use super::*;

/// Returns the checkpoint in the offer.
fn offered_checkpoint(sent: &[(MemberId, M)]) -> Option<Checkpoint> {
    let spec = sent.iter().find_map(|(_, message)| match message {
        M::Offer { spec, .. } => Some(spec),
        _ => None,
    });
    spec.expect("an offer").checkpoint()
}

fn seven() -> Checkpoint {
    Checkpoint { reference: Reference::read(b"7").unwrap(), fresh: true }
}

/// Returns a home with a copy in the east that was offered without a checkpoint.
fn in_the_east() -> Fixture {
    let mut play = Fixture::new();
    let mut spec = app(1, 100);
    spec.services[0].spec.containers = vec![ContainerSpec {
        name: "c".into(),
        image: String::new(),
        command: vec![],
        args: vec![],
        env: vec![],
        working_dir: None,
        requests: Default::default(),
    }];
    let asked = play.apply(spec);
    assert_eq!(offered_checkpoint(&play.bids(&asked, EAST)), None);
    play.accepted(EAST, 0, 1);
    play
}

/// Returns the message with which the east hands back the first mandate and `checkpoint`.
fn handed_back(checkpoint: Checkpoint) -> M {
    let (term, epoch) = (term(1, EAST), Epoch { number: 1, owner: HOME });
    M::HandedBack { term, epoch, mandate: MandateId(1), replica: replica(0), declined: None, checkpoint }
}

#[test]
fn home_passes_on_what_came_back_with_a_mandate_and_calls_it_fresh_to_the_next_cluster_only() {
    let mut play = in_the_east();
    let fresh = seven();
    let (term, epoch) = (term(1, EAST), Epoch { number: 1, owner: HOME });
    let (mandate, replica, checkpoint) = (MandateId(1), replica(0), fresh.clone());
    let declined = Some("full".to_owned());
    let asked = play.receive(EAST, M::HandedBack { term, epoch, mandate, replica, declined, checkpoint });
    assert_eq!(offered_checkpoint(&play.bids(&asked, WEST)), Some(fresh.clone()));
    let mut play = Fixture::from_journal(play.home.snapshot());
    assert_eq!(
        offered_checkpoint(&play.advance(Micros::from_secs(1))),
        Some(fresh.clone()),
        "also after a restart"
    );

    // The west returns the mandate without a checkpoint, so it is unknown what ran there.
    let (term, replica) = (super::term(1, WEST), super::replica(0));
    let asked = play.receive(WEST, M::Returned { term, epoch, mandate: MandateId(2), replica });
    let old = Checkpoint { fresh: false, ..fresh };
    assert_eq!(offered_checkpoint(&play.bids(&asked, EAST)), Some(old));
}

#[test]
fn home_told_after_a_mandate_came_back_what_its_copy_has_left_gives_it_to_the_next_cluster() {
    let mut play = in_the_east();
    let asked = play.returned(EAST, 0);
    let old = Checkpoint { fresh: false, ..seven() };
    play.receive(EAST, handed_back(old.clone()));
    let written = play.journal.len();
    play.receive(EAST, handed_back(old.clone()));
    assert_eq!(play.journal.len(), written, "said twice");
    play.receive(WEST, handed_back(seven()));
    assert_eq!(offered_checkpoint(&play.bids(&asked, WEST)), Some(old), "whatever others say");
}

#[test]
fn home_calls_nothing_fresh_that_came_back_after_another_cluster_was_given_the_replica() {
    let mut play = in_the_east();
    let mut out = vec![];
    play.home.cluster_lost(play.now, &cluster(EAST), &mut out);
    let mut asked = play.write(out);
    asked.extend(play.advance(Micros(0)));
    assert_eq!(offered_checkpoint(&play.bids(&asked, WEST)), None);
    play.receive(EAST, handed_back(seven()));
    let again = play.advance(Micros::from_secs(1));
    assert_eq!(
        offered_checkpoint(&again),
        Some(Checkpoint { fresh: false, ..seven() }),
        "a copy may have run there by now"
    );
}
