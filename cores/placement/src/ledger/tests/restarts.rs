//! Tests of restarts of the agent and of its replicas.

use codeco_protocol::workload::PartitionPolicy::Autonomous;

use super::requests::lease_request;
use super::*;
use crate::rules::Rule;

fn job(restart: RestartPolicy) -> WorkloadSpec {
    WorkloadSpec { restart, ..spec(100, Autonomous) }
}

impl Node {
    /// Recovers the ledger from its journal, with a runtime that still runs `running`.
    pub(super) fn restart_with(&mut self, running: Workload) -> Vec<LedgerOutput> {
        self.ledger = Ledger::recover(config(), &self.journal, Incarnation(6)).0;
        self.feed(LedgerInput::Listed(vec![running]))
    }
}

#[test]
fn restarted_agent_keeps_committed_copies_and_stops_unknown_and_stopping_ones() {
    // The journal holds attempt 1 of replica 0. Each case lists one replica and attempt as running.
    for (is_stopping, (index, attempt), starts, stopped) in [
        (false, (0, 1), 0, vec![]),
        (false, (0, 2), 1, vec![2]),
        (false, (1, 2), 1, vec![2]),
        (true, (0, 1), 0, vec![1]),
        (true, (0, 2), 0, vec![2, 1]),
    ] {
        let spec = spec(100, Autonomous);
        let mut node = Node::running(spec.clone());
        if is_stopping {
            node.close(0, token(1, 1));
        }
        let out = node.restart_with(Workload { replica: replica(index), token: token(1, attempt), spec });
        let stops = out.iter().filter_map(|output| match output {
            LedgerOutput::Stop { token, .. } => Some(token.attempt.0),
            _ => None,
        });
        assert_eq!((count_starts(&out), stops.collect()), (starts, stopped), "{out:?}");
    }
}

#[test]
fn only_the_vanished_copy_is_stopped_once_the_granted_lease_is_waited_out() {
    crate::testing::assert_needs(Rule::EarlierLifeIsWaitedOut, || {
        let mut node = with_a_fenced_copy();
        node.reserve(1, token(1, 2), 100);
        node.commit(1, token(1, 2), spec(100, Autonomous));
        node.restart();
        let (nonce, _) = lease_request(&node.feed(LedgerInput::LeadIs(LEAD))).unwrap();
        // The grant is shorter than the node's own setting of three seconds.
        let (term, duration) = (node.ledger.term(), Micros::from_secs(1));
        node.order(ControlMessage::LeaseGrant { nonce, term, duration, revoke: vec![] });
        node.tick_after(2_000);
        node.ledger.held_briefs().iter().map(|it| it.phase).eq([HeldPhase::Stopping, HeldPhase::Committed])
    });
}

#[test]
fn result_of_a_stopping_job_survives_a_restart() {
    for (fact, run) in [(RuntimeFact::Finished, RunPhase::Finished), (RuntimeFact::Failed, RunPhase::Failed)]
    {
        let mut node = Node::running(job(RestartPolicy::Never));
        node.observe(fact);
        node.close(0, token(1, 1));
        node.restart();
        assert_eq!(node.ledger.held_briefs()[0].run, run);
    }
}

#[test]
fn crash_looping_server_is_restarted_and_repeated_results_are_not_journalled() {
    use RuntimeFact::{Failed, Finished, Stopped};
    for (restart, facts, starts, records) in [
        (RestartPolicy::Always, [Failed, Stopped], 1, 0),
        (RestartPolicy::Always, [Finished, Finished], 0, 1),
        (RestartPolicy::Never, [Failed, Failed], 0, 1),
    ] {
        let mut node = Node::running(job(restart));
        let journal_len = node.journal.len();
        let out = facts.clone().map(|fact| node.observe(fact)).concat();
        assert_eq!((count_starts(&out), node.journal.len() - journal_len), (starts, records), "{facts:?}");
    }
}
