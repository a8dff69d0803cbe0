//! The nodes' lists of runs, fed as an agent feeds its own, and the invariants about them and about ordered runs.

use std::collections::BTreeMap;

use codeco_placement::ledger::{LedgerInput, RuntimeFact};
use codeco_placement::run_list::{RunEvent, RunList, Seen};
use codeco_protocol::api::{RunResult, StopCause};
use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::token::Token;
use codeco_protocol::workload::Workload;

use super::Weather;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::runtime::{Exit, State};
use crate::places::Room;
use crate::schedules::world::World;

/// The lists, and what they are compared with.
#[derive(Debug, Default)]
pub(super) struct RunLists {
    by_node: BTreeMap<usize, RunList>,
    /// The number of times that the process of a job's copy has started.
    starts: BTreeMap<(ReplicaId, Token), u32>,
    /// The number of `codeco run` orders of each application.
    pub(super) orders: BTreeMap<AppUid, usize>,
    /// The replicas of scheduled jobs that have yet to begin a run for an order, with its generation.
    pub(super) unserved: BTreeMap<ReplicaId, u64>,
}

impl RunLists {
    /// Returns `true` if the process of a job's copy has started more than once.
    pub(super) fn has_started_again(&self, replica: &ReplicaId, token: Token) -> bool {
        self.starts.get(&(replica.clone(), token)) > Some(&1)
    }
}

impl World {
    /// Passes a report of the runtime to the list of a node whose agent runs.
    pub(crate) fn note_in_run_list(&mut self, node: usize, input: &LedgerInput) {
        if self.nodes[node].ledger.is_none() {
            return;
        }
        let wall = self.true_wall();
        let list = self.history.run_lists.by_node.entry(node).or_default();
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
                    RuntimeFact::Rejected(_) => RunEvent::Stopped(StopCause::Evicted),
                };
                list.handle(Seen::At(wall), replica, *token, event);
            }
            _ => {}
        }
    }

    /// Notes that the process of a job has started.
    pub(super) fn note_run_start(&mut self, node: usize, workload: &Workload) {
        let wall = self.true_wall();
        let lists = &mut self.history.run_lists;
        lists.by_node.entry(node).or_default().announce(wall, workload);
        *lists.starts.entry((workload.replica.clone(), workload.token)).or_default() += 1;
        if lists
            .unserved
            .get(&workload.replica)
            .is_some_and(|order| workload.spec.run_ordered_in() >= Some(*order))
        {
            lists.unserved.remove(&workload.replica);
        }
    }

    /// Notes an order that a home has accepted under `generation`.
    pub(super) fn note_run_order(&mut self, uid: AppUid, generation: u64) {
        *self.history.run_lists.orders.entry(uid).or_default() += 1;
        let entries = self.app(uid).into_iter().flat_map(|app| app.replicas.keys());
        let replicas =
            entries.map(|(name, index)| ReplicaId { app: uid, service: name.clone(), index: *index });
        let is_ordered = |replica: &ReplicaId| {
            self.app(uid).is_some_and(|app| app.wants(&replica.service, replica.index))
                && self.service_of(replica).is_some_and(|service| service.spec.schedule().is_some())
        };
        let ordered: Vec<_> = replicas.filter(is_ordered).map(|replica| (replica, generation)).collect();
        self.history.run_lists.unserved.extend(ordered);
    }

    /// Checks that each replica of a scheduled job has served its orders. A home that restarts may lose one.
    pub(super) fn check_ordered_runs(
        &self,
        uid: AppUid,
        service: &ServiceName,
        lacks_its_source: impl Fn(u32) -> bool,
    ) -> Result<(), Violation> {
        let mut unserved = self.history.run_lists.unserved.iter();
        let missed = unserved.find(|(replica, _)| {
            replica.app == uid
                && replica.service == *service
                && self.app(uid).is_some_and(|app| app.wants(service, replica.index))
                && !lacks_its_source(replica.index)
        });
        let is_excused = self.setting.weather != Weather::Calm || self.oracle.excused.contains(&uid);
        check(missed.is_none() || is_excused, Invariant::Ordered, || format!("{missed:?} has not run"))
    }

    /// Checks each node's list against the processes of its runtime, and against the ends that have happened.
    pub(super) fn check_run_lists(&self) -> Result<(), Violation> {
        let lists = &self.history.run_lists;
        for (node, list) in lists.by_node.iter().filter(|(node, _)| self.nodes[**node].ledger.is_some()) {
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
                let is_repeated = lists.has_started_again(replica, *token);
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
                    _ => self.history.ended.keys().any(|(replica, token)| is_copy(replica, token)),
                };
                check(has_happened, Invariant::RunList, || format!("node {node} lists {run:?}"))?;
            }
        }
        Ok(())
    }
}
