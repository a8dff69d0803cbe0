//! Tests of fairness: no replica waits forever for another.

use super::*;

const N3: NodeId = MemberId(3);

fn replica_of(service: &str, index: u32) -> ReplicaId {
    ReplicaId { service: ServiceName::new(service).unwrap(), index, ..replica() }
}

impl Harness {
    /// Places a replica and makes it ready. Returns its node and token.
    pub(super) fn place_ready(&mut self, replica: &ReplicaId) -> (NodeId, Token) {
        let (node, token) = find_reserve(&self.offer_replica(replica, 100)).expect("reserves");
        self.confirm_placement(node, replica, token);
        let (replica, run, order) = (replica.clone(), RunPhase::Ready, ReportOrder::default());
        self.receive(node, M::Status { replica, token, run, order });
        (node, token)
    }

    /// Delivers the node's `Reserved` and `Committed` answers.
    fn confirm_placement(&mut self, node: NodeId, replica: &ReplicaId, token: Token) -> Vec<(MemberId, M)> {
        let mut sent = self.receive(node, M::Reserved { replica: replica.clone(), token });
        sent.extend(self.receive(node, M::Committed { replica: replica.clone(), token }));
        sent
    }
}

#[test]
fn unplaceable_replica_does_not_use_up_the_move_limit() {
    let mut harness = Harness::new();
    // The last argument is the CPU request: 5,000 millicores fit on no node, 100 do.
    harness.offer_replica(&replica_of("s", 0), 5_000);
    harness.offer_replica(&replica_of("s", 1), 100);
    // Without nodes the mandates were handed back at once. Drop those records to keep the mandates.
    harness.journal.retain(|record| !matches!(record, LeadRecord::HandedBack { .. }));
    let mut next = Harness::from_journal(harness.journal);
    next.lead.config.moves_per_second = 2;
    next.join_node(N2, 800);
    assert!(find_reserve(&next.advance(Micros::from_secs(4), N2, &[])).is_some());
}

#[test]
fn blocked_planned_moves_do_not_starve_later_ones() {
    let mut harness = Harness::with_nodes();
    let other = |node| if node == N1 { N2 } else { N1 };
    let move_of =
        |replica: ReplicaId, (node, token)| Transfer { replica, token, to: other(node), gain: None };
    let (first, last) = (replica_of("s", 0), replica_of("t", 0));
    let mut plan = vec![move_of(first.clone(), harness.place_ready(&first))];
    // Forty impossible moves, more than one step tries, stand before the last one.
    plan.extend((0..40).map(|index| move_of(replica_of("u", index), (N1, Token::default()))));
    plan.push(move_of(last.clone(), harness.place_ready(&last)));
    harness.lead.transfer(harness.now, plan).unwrap();
    let (node, token) = find_reserve(&harness.feed(LeadInput::Tick)).expect("the first begins");
    let mut sent = harness.confirm_placement(node, &first, token);
    (0..4).for_each(|_| sent.extend(harness.feed(LeadInput::Tick)));
    let begins = |m: &M| matches!(m, M::Reserve { replica, .. } if *replica == last);
    assert!(any_sent(&sent, begins), "{sent:?}");
}

#[test]
fn stalled_move_does_not_block_a_drain_forever() {
    let mut harness = Harness::new();
    harness.join_node(N1, 1_000);
    harness.place_ready(&replica_of("s", 0));
    harness.place_ready(&replica_of("s", 1));
    harness.join_node(N2, 800);
    harness.join_node(N3, 800);
    let drained = harness.lead.members.get_mut(&N1).and_then(|member| member.facts.as_mut()).unwrap();
    (drained.cordoned, drained.draining) = (true, true);
    let (node, token) = find_reserve(&harness.feed(LeadInput::Tick)).expect("one moves");
    harness.confirm_placement(node, &replica_of("s", 0), token);
    // The first move never becomes ready. After one minute it still blocks the second; ten minutes later it
    // does not.
    for (minutes, second_moves) in [(1, false), (10, true)] {
        harness.now = harness.now + Micros::from_secs(60 * minutes);
        // Keep the nodes from being waited out.
        for member in harness.lead.members.values_mut() {
            member.lease.on_grant_sent(harness.now);
        }
        assert_eq!(
            find_reserve(&harness.feed(LeadInput::Tick)).is_some(),
            second_moves,
            "after {minutes} minutes"
        );
    }
}
