//! Tests of checkpoint hand-over between copies.

use codeco_protocol::checkpoint::{Checkpoint, Reference};
use codeco_protocol::workload::ContainerSpec;

use super::*;

fn seven() -> Reference {
    Reference::read(b"7").unwrap()
}

/// Returns the checkpoint in the Commit that was sent.
fn committed_checkpoint(sent: &[(MemberId, M)]) -> Option<Checkpoint> {
    let spec = sent.iter().find_map(|(_, message)| match message {
        M::Commit { spec, .. } => Some(spec),
        _ => None,
    });
    spec.expect("a commit").checkpoint()
}

impl Harness {
    /// Offers a `fence` replica with a container that can receive a checkpoint.
    fn offers(&mut self, generation: u64) -> Vec<(MemberId, M)> {
        self.offers_with(generation, None)
    }

    /// Like `offers`, with the checkpoint known to the home.
    fn offers_with(&mut self, generation: u64, left: Option<&Checkpoint>) -> Vec<(MemberId, M)> {
        let container = ContainerSpec {
            name: "c".into(),
            image: String::new(),
            command: vec![],
            args: vec![],
            env: vec![],
            working_dir: None,
            requests: size(0),
        };
        let mut offer = self.offer(1, generation, PartitionPolicy::Fence);
        if let M::Offer { spec, .. } = &mut offer {
            spec.containers = vec![container];
            left.into_iter().for_each(|left| spec.set_checkpoint(left));
        }
        self.receive(HOME, offer)
    }

    /// Commits the reserved copy. Returns the checkpoint it is given.
    fn commits(&mut self, node: NodeId, token: Token) -> Option<Checkpoint> {
        let sent = self.receive(node, M::Reserved { replica: replica(), token });
        self.receive(node, M::Committed { replica: replica(), token });
        committed_checkpoint(&sent)
    }
}

#[test]
fn lead_gives_the_next_copy_what_the_last_one_has_left_also_after_a_takeover_and_says_if_one_ran_since() {
    let mut play = Harness::with_nodes();
    let (node, first) = reserve(&play.offers(1)).unwrap();
    assert_eq!(play.commits(node, first), None);
    assert!(any(&play.offers(2), |m| matches!(m, M::Close { token, .. } if *token == first)));
    let left = |token| M::Left { replica: replica(), token, reference: seven() };
    let taken =
        |sent: &[(MemberId, M)]| any(sent, |m| matches!(m, M::Taken { token, .. } if *token == first));
    assert!(taken(&play.receive(node, left(first))));
    let written = play.journal.len();
    assert!(taken(&play.receive(node, left(first))), "the answer was lost");
    assert_eq!(play.journal.len(), written);

    // This lead dies before it learns that the copy is closed.
    let mut play = Harness::from_journal(play.journal);
    assert!(
        !taken(&play.receive(node, left(first))),
        "its node has not reported: the copy may be the last one"
    );
    play.joins(N1, 1_000);
    play.joins(N2, 800);
    play.advance(Micros::from_secs(4), N2, &[]);
    play.request_lease(N1, 1_000, vec![]);
    let second = play.stage().placement().expect("placed anew");
    let fresh = Checkpoint { reference: seven(), fresh: true };
    assert_eq!(play.commits(second.node, second.token), Some(fresh));

    // The second copy is lost without leaving a checkpoint. Further messages about the first copy change
    // nothing.
    let other = if second.node == N1 { N2 } else { N1 };
    let (node, third) = reserve(&play.advance(Micros::from_secs(4), other, &[])).expect("waited out");
    assert!(taken(&play.receive(N1, left(first))));
    let old = Checkpoint { reference: seven(), fresh: false };
    assert_eq!(play.commits(node, third), Some(old.clone()));

    // The checkpoint goes back to the home with the mandate, on every repeated recall.
    play.recalled(1);
    let back = |m: &M| matches!(m, M::HandedBack { declined: None, checkpoint, .. } if *checkpoint == old);
    assert!(any(&play.closed(node, third, ClosedReason::Stopped), back));
    let mut play = Harness::from_journal(play.lead.snapshot());
    play.joins(N1, 1_000);
    play.joins(N2, 800);
    assert!(any(&play.recalled(1), back));
}

/// Sets up a copy on the first node, and returns the checkpoint message that its silent node will deliver
/// late.
fn silent() -> (Harness, Token, M) {
    let mut play = Harness::with_nodes();
    let (node, first) = reserve(&play.offers(1)).unwrap();
    assert_eq!((node, play.commits(node, first)), (N1, None));
    (play, first, M::Left { replica: replica(), token: first, reference: seven() })
}

#[test]
fn lead_told_late_what_a_copy_has_left_gives_it_to_those_after_the_next_unless_that_has_left_something() {
    let (mut play, first, left) = silent();
    play.offers(2);
    let (node, second) = reserve(&play.advance(Micros::from_secs(4), N2, &[])).expect("waited out");
    assert_eq!(play.commits(node, second), None);
    assert!(any(&play.receive(N1, left.clone()), |m| matches!(m, M::Taken { token, .. } if *token == first)));
    let written = play.journal.len();
    play.receive(N1, left.clone());
    play.receive(N2, left.clone());
    assert_eq!(play.journal.len(), written, "said twice, and by a node that never had it");

    let mut other = Harness::from_journal(play.journal.clone());
    for play in [&mut play, &mut other] {
        let left =
            play.lead.snapshot().into_iter().find(|record| matches!(record, LeadRecord::Checkpoint { .. }));
        assert!(
            matches!(left, Some(LeadRecord::Checkpoint { given_to: Some(next), .. }) if next == first),
            "{left:?}"
        );
    }
    play.offers(3);
    let (node, third) = reserve(&play.closed(N2, second, ClosedReason::Stopped)).expect("placed anew");
    let old = Checkpoint { reference: seven(), fresh: false };
    assert_eq!(play.commits(node, third), Some(old));

    let eight = Reference::read(b"8").unwrap();
    play.offers(4);
    play.receive(node, M::Left { replica: replica(), token: third, reference: eight.clone() });
    play.receive(N1, left);
    let (node, fourth) = reserve(&play.closed(node, third, ClosedReason::Stopped)).expect("placed anew");
    assert_eq!(play.commits(node, fourth), Some(Checkpoint { reference: eight, fresh: true }));
}

#[test]
fn lead_told_what_a_copy_has_left_after_its_mandate_went_back_tells_its_home() {
    let (mut play, _, left) = silent();
    play.recalled(1);
    let sent = play.advance(Micros::from_secs(4), N2, &[]);
    assert!(any(&sent, |m| matches!(m, M::Returned { .. })), "waited out: {sent:?}");
    let old = Checkpoint { reference: seven(), fresh: false };
    let back = |m: &M| matches!(m, M::HandedBack { checkpoint, .. } if *checkpoint == old);
    assert!(any(&play.receive(N1, left), back));
    assert!(any(&play.recalled(1), back), "and whenever it asks");
}

#[test]
fn lead_that_never_saw_a_copy_tells_its_home_what_that_has_left_after_its_mandate_went_back() {
    let (mut play, first, left) = silent();
    play.recalled(1);
    let mut play = Harness::from_journal(play.journal);
    play.joins(N2, 800);
    let sent = play.advance(Micros::from_secs(4), N2, &[]);
    assert!(any(&sent, |m| matches!(m, M::Returned { .. })), "waited out: {sent:?}");
    assert!(play.receive(N1, left.clone()).is_empty(), "its node says so again once it has reported");
    let brief = HeldBrief { phase: HeldPhase::Stopping, ..brief(first) };
    play.request_lease(N1, 900, vec![brief.clone()]);
    play.reports(N1, 900, vec![HeldReplica { brief, spec: spec(1, PartitionPolicy::Fence) }]);
    let old = Checkpoint { reference: seven(), fresh: false };
    let back = |m: &M| matches!(m, M::HandedBack { checkpoint, .. } if *checkpoint == old);
    assert!(any(&play.receive(N1, left), back));
}

#[test]
fn lead_told_later_of_what_was_left_before_its_own_copies_does_not_call_it_fresh() {
    let mut play = Harness::with_nodes();
    let (node, first) = reserve(&play.offers(1)).unwrap();
    assert_eq!(play.commits(node, first), None);
    // A lost cluster has returned and handed back the checkpoint of an earlier copy.
    let left = Checkpoint { reference: seven(), fresh: true };
    play.offers_with(2, Some(&left));
    let (node, second) = reserve(&play.closed(node, first, ClosedReason::Stopped)).unwrap();
    assert_eq!(play.commits(node, second), Some(Checkpoint { fresh: false, ..left }));
}

#[test]
fn lead_takes_what_the_last_copy_has_left_also_from_a_node_that_was_waited_out() {
    let mut play = Harness::with_nodes();
    let (node, first) = reserve(&play.offers(1)).unwrap();
    play.commits(node, first);
    play.offers(2);
    let (next, second) = reserve(&play.advance(Micros::from_secs(4), N2, &[])).expect("waited out");
    play.receive(node, M::Left { replica: replica(), token: first, reference: seven() });
    assert_eq!(play.commits(next, second), Some(Checkpoint { reference: seven(), fresh: true }));
}
