//! Tests of fairness: no replica waits forever for another.

use super::*;

const N3: NodeId = MemberId(3);

fn of(service: &str, index: u32) -> ReplicaId {
    ReplicaId { service: ServiceName::new(service).unwrap(), index, ..replica() }
}

impl Harness {
    /// Places a replica and makes it ready. Returns its node and token.
    fn serves(&mut self, replica: &ReplicaId) -> (NodeId, Token) {
        let (node, token) = reserve(&self.wants(replica, 100)).expect("reserves");
        self.promises(node, replica, token);
        let (replica, run, told) = (replica.clone(), RunPhase::Ready, ReportOrder::default());
        self.receive(node, M::Status { replica, token, run, order: told });
        (node, token)
    }

    fn promises(&mut self, node: NodeId, replica: &ReplicaId, token: Token) -> Vec<(MemberId, M)> {
        let mut sent = self.receive(node, M::Reserved { replica: replica.clone(), token });
        sent.extend(self.receive(node, M::Committed { replica: replica.clone(), token }));
        sent
    }
}

#[test]
fn replica_that_fits_nowhere_does_not_use_up_the_moves_of_the_others() {
    let mut play = Harness::new();
    play.wants(&of("s", 0), 5_000);
    play.wants(&of("s", 1), 100);
    // Without nodes the mandates were handed back at once. Drop those records to keep the mandates.
    play.journal.retain(|record| !matches!(record, LeadRecord::HandedBack { .. }));
    let mut next = Harness::from_journal(play.journal);
    next.lead.config.moves_per_second = 2;
    next.joins(N2, 800);
    assert!(reserve(&next.advance(Micros::from_secs(4), N2, &[])).is_some());
}

#[test]
fn planned_moves_that_cannot_begin_yet_do_not_keep_others_from_beginning() {
    let mut play = Harness::with_nodes();
    let other = |node| if node == N1 { N2 } else { N1 };
    let moves = |replica: ReplicaId, (node, token)| Transfer { replica, token, to: other(node), gain: None };
    let (first, last) = (of("s", 0), of("t", 0));
    let mut plan = vec![moves(first.clone(), play.serves(&first))];
    plan.extend((0..40).map(|index| moves(of("u", index), (N1, Token::default()))));
    plan.push(moves(last.clone(), play.serves(&last)));
    play.lead.transfer(play.now, plan).unwrap();
    let (node, token) = reserve(&play.feed(LeadInput::Tick)).expect("the first begins");
    let mut sent = play.promises(node, &first, token);
    (0..4).for_each(|_| sent.extend(play.feed(LeadInput::Tick)));
    let begins = |m: &M| matches!(m, M::Reserve { replica, .. } if *replica == last);
    assert!(any(&sent, begins), "{sent:?}");
}

#[test]
fn copy_on_a_drained_node_does_not_wait_for_ever_for_another_whose_next_one_never_serves() {
    let mut play = Harness::new();
    play.joins(N1, 1_000);
    play.serves(&of("s", 0));
    play.serves(&of("s", 1));
    play.joins(N2, 800);
    play.joins(N3, 800);
    let drained = play.lead.members.get_mut(&N1).and_then(|member| member.facts.as_mut()).unwrap();
    (drained.cordoned, drained.draining) = (true, true);
    let (node, token) = reserve(&play.feed(LeadInput::Tick)).expect("one moves");
    play.promises(node, &of("s", 0), token);
    for (minutes, moves) in [(1, false), (10, true)] {
        play.now = play.now + Micros::from_secs(60 * minutes);
        for member in play.lead.members.values_mut() {
            member.lease.on_grant_sent(play.now);
        }
        assert_eq!(reserve(&play.feed(LeadInput::Tick)).is_some(), moves, "after {minutes} minutes");
    }
}
