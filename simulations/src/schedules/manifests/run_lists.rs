//! The nodes' lists of runs, fed as an agent feeds its own, and the invariant about them.

use codeco_placement::ledger::{LedgerInput, RuntimeFact};
use codeco_placement::run_list::{RunEvent, Seen};
use codeco_protocol::api::{RunResult, StopCause};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::workload::Workload;

use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::runtime::{Exit, State};
use crate::places::Scene;
use crate::schedules::world::World;

impl World {
    /// Passes a report of the runtime to the list of a node whose agent runs.
    pub(crate) fn note_in_run_list(&mut self, node: usize, input: &LedgerInput) {
        if self.nodes[node].ledger.is_none() {
            return;
        }
        let wall = self.wall();
        let list = self.history.run_lists.entry(node).or_default();
        match input {
            LedgerInput::Listed(copies) => {
                for copy in copies {
                    list.announce(wall, copy);
                    list.handle(Seen::Afterwards, &copy.replica, copy.token, RunEvent::Started);
                }
                list.end_missing(|id, token| {
                    copies.iter().any(|copy| copy.replica == *id && copy.token.to_string() == token)
                });
            }
            LedgerInput::Runtime { replica, token, fact } => {
                let event = match fact {
                    RuntimeFact::Starting | RuntimeFact::Ready | RuntimeFact::Leaving => RunEvent::Started,
                    RuntimeFact::Finished => RunEvent::Succeeded,
                    RuntimeFact::Failed => RunEvent::Failed(String::new()),
                    RuntimeFact::Fenced => RunEvent::Stopped(StopCause::LeaseExpired),
                    RuntimeFact::Stopped | RuntimeFact::Checkpointed(_) => {
                        RunEvent::Stopped(StopCause::Ordered)
                    }
                    RuntimeFact::Rejected(_) | RuntimeFact::Occupied => RunEvent::Stopped(StopCause::Evicted),
                };
                list.handle(Seen::At(wall), replica, *token, event);
            }
            _ => {}
        }
    }

    pub(crate) fn note_run_start(&mut self, node: usize, workload: &Workload) {
        let wall = self.wall();
        self.history.run_lists.entry(node).or_default().announce(wall, workload);
    }

    /// Checks each node's list against the processes of its runtime, and against the ends that have happened.
    pub(crate) fn check_run_lists(&self) -> Result<(), Violation> {
        let lists = &self.history.run_lists;
        for (node, list) in lists.iter().filter(|(node, _)| self.nodes[**node].ledger.is_some()) {
            let jobs = || self.nodes[*node].runtime.processes().filter(|it| it.workload.spec.is_job());
            for process in jobs().filter(|process| process.state != State::Pending) {
                let Workload { replica, token, spec } = &process.workload;
                let result = match process.exit {
                    None => RunResult::Running,
                    Some(Exit::Success) => RunResult::Succeeded,
                    Some(Exit::Failure) => RunResult::Failed,
                };
                let listed = list.run_of(replica, *token);
                // A node that loses the end of a run in a crash repeats it, and its list keeps the first result.
                let is_repeated = self.shared.oracles.history.has_started_again(replica, *token);
                let agrees = listed
                    .is_some_and(|run| run.name == spec.run_label() && (run.result == result || is_repeated));
                check(agrees, Invariant::RunList, || {
                    format!("{replica} {token} is {result:?}, not {listed:?}")
                })?;
            }
            for run in list.entries().map(|entry| &entry.run) {
                let is_copy = |replica: &ReplicaId, token: &Token| {
                    (replica.app, &replica.service, replica.index) == (run.uid, &run.service, run.index)
                        && token.to_string() == run.token
                };
                let has_happened = match run.result {
                    RunResult::Running => jobs().any(|it| is_copy(&it.workload.replica, &it.workload.token)),
                    RunResult::Stopped => true,
                    _ => self.shared.oracles.runs.ended().any(|it| is_copy(&it.replica, &it.token)),
                };
                check(has_happened, Invariant::RunList, || format!("node {node} lists {run:?}"))?;
            }
        }
        Ok(())
    }
}
