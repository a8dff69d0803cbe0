//! Tests of nodes that answer late, or report less room than the lead assumes.

use super::*;

const SECOND: Micros = Micros::from_secs(1);

impl Harness {
    /// The home offers a replica that requests `cpu`.
    pub(super) fn wants(&mut self, replica: &ReplicaId, cpu: u64) -> Vec<(MemberId, M)> {
        let mut offer = self.offer(1, 1, PartitionPolicy::Autonomous);
        if let M::Offer { replica: offered, spec, .. } = &mut offer {
            offered.clone_from(replica);
            spec.resources = size(cpu);
        }
        self.receive(HOME, offer)
    }

    /// Advances time by `span`, then both nodes request their leases.
    fn after(&mut self, span: Micros) -> Vec<(MemberId, M)> {
        self.now = self.now + span;
        let mut sent = self.request_lease(N1, 1_000, vec![]);
        sent.extend(self.request_lease(N2, 800, vec![]));
        sent.extend(self.feed(LeadInput::Tick));
        sent
    }
}

fn commits(sent: &[(MemberId, M)]) -> bool {
    any(sent, |m| matches!(m, M::Commit { .. }))
}

#[test]
fn lead_that_was_slow_itself_does_not_pass_over_the_node_it_has_asked() {
    let mut play = Harness::with_nodes();
    let (_, token) = reserve(&play.offered(1, 1, PartitionPolicy::Fence)).unwrap();
    assert_eq!(reserve(&play.after(Micros(SECOND.0 * 2))), None, "its answer may be the next message");
    assert!(commits(&play.receive(N1, M::Reserved { replica: replica(), token })));
}

#[test]
fn lead_whose_nodes_answer_late_waits_longer_and_does_not_take_that_for_refusals() {
    let mut play = Harness::with_nodes();
    reserve(&play.offered(1, 1, PartitionPolicy::Fence)).unwrap();
    play.after(Micros(0));
    let (node, _) = reserve(&play.after(SECOND)).expect("the next one");
    assert_eq!(node, N2);
    play.after(Micros(0));
    let mut sent = play.after(SECOND);
    assert_eq!(reserve(&sent), None, "it has a little longer");
    while reserve(&sent).is_none() {
        assert!(!any(&sent, |m| matches!(m, M::Declined { .. })), "nobody has refused");
        sent = play.after(SECOND);
    }
    let (node, token) = reserve(&sent).unwrap();
    play.after(Micros(0));
    assert_eq!(reserve(&play.after(Micros(SECOND.0 * 2))), None);
    assert!(commits(&play.receive(node, M::Reserved { replica: replica(), token })));
}

#[test]
fn node_that_refuses_is_not_charged_twice_for_what_it_has_promised_since_it_last_spoke() {
    let mut play = Harness::new();
    play.joins(N1, 1_000);
    let of = |index| ReplicaId { index, ..replica() };
    let (_, token) = reserve(&play.wants(&of(0), 100)).unwrap();
    play.receive(N1, M::Reserved { replica: of(0), token });
    play.receive(N1, M::Committed { replica: of(0), token });
    let (_, token) = reserve(&play.wants(&of(1), 600)).unwrap();
    // Foreign pods now use more of the node.
    let reason = ClosedReason::NoRoom("cpu".into());
    play.receive(N1, M::Closed { replica: of(1), token, reason, free: size(500) });
    assert!(reserve(&play.wants(&of(2), 501)).is_none());
    assert!(reserve(&play.wants(&of(3), 500)).is_some());
}
