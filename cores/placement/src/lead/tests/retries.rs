//! Tests of nodes that answer late, or report less room than the lead assumes. A reservation first times out
//! after one second; each timeout doubles that, up to a lease. A number after a node or a replica is
//! millicores, free or requested.

use super::steps::{commit, is_reserving_on_n2, millis_until};
use super::*;

const SECOND: Micros = Micros::from_secs(1);

impl Harness {
    /// The home offers a replica that requests `cpu`.
    pub(super) fn offer_replica(&mut self, replica: &ReplicaId, cpu: u64) -> Vec<(MemberId, M)> {
        let mut offer = self.offer(1, 1, PartitionPolicy::Autonomous);
        if let M::Offer { replica: offered, spec, .. } = &mut offer {
            offered.clone_from(replica);
            spec.resources = size(cpu);
        }
        self.receive(HOME, offer)
    }

    /// Advances time by `span`, then both nodes request their leases.
    fn renew_after(&mut self, span: Micros) -> Vec<(MemberId, M)> {
        self.now = self.now + span;
        let mut sent = self.request_lease(N1, 1_000, vec![]);
        sent.extend(self.request_lease(N2, 800, vec![]));
        sent.extend(self.feed(LeadInput::Tick));
        sent
    }
}

fn has_commit(sent: &[(MemberId, M)]) -> bool {
    any_sent(sent, |m| matches!(m, M::Commit { .. }))
}

#[test]
fn leads_own_delay_does_not_time_out_a_reservation() {
    let mut harness = Harness::with_nodes();
    let (_, token) = find_reserve(&harness.send_offer(1, 1, PartitionPolicy::Fence)).unwrap();
    assert_eq!(
        find_reserve(&harness.renew_after(Micros(SECOND.0 * 2))),
        None,
        "its answer may be the next message"
    );
    assert!(has_commit(&harness.receive(N1, M::Reserved { replica: replica(), token })));
}

#[test]
fn late_answers_lengthen_the_timeout_and_are_not_refusals() {
    let mut harness = Harness::with_nodes();
    find_reserve(&harness.send_offer(1, 1, PartitionPolicy::Fence)).unwrap();
    // The timeout starts only at the next pass.
    harness.renew_after(Micros(0));
    let (node, _) = find_reserve(&harness.renew_after(SECOND)).expect("the next one");
    assert_eq!(node, N2);
    harness.renew_after(Micros(0));
    let mut sent = harness.renew_after(SECOND);
    assert_eq!(find_reserve(&sent), None, "it has a little longer");
    while find_reserve(&sent).is_none() {
        assert!(!any_sent(&sent, |m| matches!(m, M::Declined { .. })), "nobody has refused");
        sent = harness.renew_after(SECOND);
    }
    // The timeout has now grown beyond two seconds.
    let (node, token) = find_reserve(&sent).unwrap();
    harness.renew_after(Micros(0));
    assert_eq!(find_reserve(&harness.renew_after(Micros(SECOND.0 * 2))), None);
    assert!(has_commit(&harness.receive(node, M::Reserved { replica: replica(), token })));
}

#[test]
fn refusal_does_not_count_unreported_commitments_twice() {
    let mut harness = Harness::new();
    harness.join_node(N1, 1_000);
    let nth = |index| ReplicaId { index, ..replica() };
    let (_, token) = find_reserve(&harness.offer_replica(&nth(0), 100)).unwrap();
    harness.receive(N1, M::Reserved { replica: nth(0), token });
    harness.receive(N1, M::Committed { replica: nth(0), token });
    let (_, token) = find_reserve(&harness.offer_replica(&nth(1), 600)).unwrap();
    // Foreign pods now use more of the node.
    let reason = ClosedReason::NoRoom("cpu".into());
    harness.receive(N1, M::Closed { replica: nth(1), token, reason, free: size(500) });
    // The reported 500 already exclude the first replica's 100, which must not be subtracted again.
    assert!(find_reserve(&harness.offer_replica(&nth(2), 501)).is_none());
    assert!(find_reserve(&harness.offer_replica(&nth(3), 500)).is_some());
}

#[test]
fn reservation_times_out_after_twice_the_time_of_the_last_answer() {
    let mut harness = Harness::with_nodes();
    let sent = harness.send_offer(1, 1, PartitionPolicy::Fence);
    harness.feed(LeadInput::Tick);
    harness.now = harness.now + Micros::from_millis(700);
    let token = commit(&mut harness, &sent);
    let reason = ClosedReason::Stopped;
    harness.receive(N1, M::Closed { replica: replica(), token, reason, free: size(1_000) });
    harness.feed(LeadInput::Tick);
    assert_eq!(millis_until(&mut harness, is_reserving_on_n2), 1_400);
}
