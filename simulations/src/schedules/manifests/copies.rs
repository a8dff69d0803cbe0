//! The life of a copy on its node, and the invariants about places and data. Times are in microseconds.

use codeco_placement::ledger::{LedgerInput, RuntimeFact};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{Rejection, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::workload::{PartitionPolicy, Workload};

use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::ports::check_ports;

use crate::generator::{Sight, sites};
use crate::places::{Place, Room, Scene, has_claim, has_data};
use crate::schedules::event::Event;
use crate::schedules::world::World;

impl World {
    /// Refuses a copy whose claim the node lacks, as a runtime does. Returns `true` if it did.
    pub(crate) fn refuse_without_claim(&mut self, node: usize, id: u64) -> Result<bool, Violation> {
        let runtime = &mut self.nodes[node].runtime;
        let Some(workload) = runtime.by_id(id).map(|process| &process.workload) else { return Ok(false) };

        if !has_claim(&workload.spec) || self.setting.claims.contains(&node) {
            return Ok(false);
        }
        let replica = workload.replica.clone();
        let token = workload.token;
        runtime.remove(&replica, token);
        self.log
            .line(self.now, format_args!("{:?} lacks the claim of {replica}", self.nodes[node].config.id));
        let fact = RuntimeFact::Rejected(Rejection::NoVolume(format!("no claim {}", sites::CLAIM)));
        self.feed_ledger(node, LedgerInput::Runtime { replica, token, fact })?;
        Ok(true)
    }

    /// Checks a copy that has just started, and schedules its end if it is a job.
    pub(crate) fn on_copy_started(&mut self, node: usize, id: u64) -> Result<(), Violation> {
        let Some(workload) = self.nodes[node].runtime.by_id(id).map(|process| process.workload.clone())
        else {
            return Ok(());
        };
        if workload.spec.schedule().is_none() {
            self.history.last_started = Some(workload.replica.clone());
        }
        if has_data(&workload.spec) {
            self.history.data_hosts.insert((workload.replica.app, workload.replica.service.clone(), node));
        }
        if workload.spec.is_job() {
            self.note_run_start(node, &workload);
            let duration = self.rng.u64(300_000..5_000_000);
            self.after(duration, Event::ProcessEnds { node, process: id });
        }
        check_ports(&self.nodes[node].config, &self.nodes[node].runtime, &workload)?;
        self.check_sources_of_copy(node, &workload)?;
        if let Some(oracle) = &self.history.bad_version {
            oracle.check_spread(self)?;
        }
        if self.oracle.excused.contains(&workload.replica.app) {
            return Ok(());
        }
        let place = self.place_of(node, &workload);
        if workload.spec.partition == PartitionPolicy::Fence {
            self.check_fenced_place(&place, &workload)?;
        }
        if workload.spec.is_job() {
            self.check_run_starts(node, &place, &workload)?;
        }
        self.check_data(node, &place, &workload)
    }

    /// Checks that a place has one `fence` copy, and that its token does not fall.
    fn check_fenced_place(&mut self, place: &Place, workload: &Workload) -> Result<(), Violation> {
        let fenced = self.copies_at(place).filter(|(_, process)| process.runs() && process.needs_lease());
        let copies: Vec<_> = fenced.map(|(node, process)| (node, process.workload.replica.index)).collect();
        check(copies.len() == 1, Invariant::Single, || {
            format!("{place:?} runs as (node, index) {copies:?}")
        })?;
        let token = workload.token;
        let highest = self.history.tokens.insert(place.clone(), token).unwrap_or(token);
        check(highest <= token, Invariant::Tokens, || {
            format!("{place:?} starts with {token} after {highest}")
        })
    }

    /// Notes the nodes of the copies with data that their homes know to be ready.
    pub(super) fn note_data_nodes(&mut self) {
        let is_reported = |copy: &Workload| {
            let key = (copy.replica.service.clone(), copy.replica.index);
            let held = self.app(copy.replica.app).and_then(|app| app.replicas.get(&key)?.mandate.as_ref());
            held.filter(|held| held.phase == Some(RunPhase::Ready) && !held.recalling)
                .and_then(|held| held.accepted.as_ref())
                .is_some_and(|(.., token)| *token == copy.token)
        };
        let ready = self.copies().filter(|(_, process)| {
            let Workload { replica, spec, .. } = &process.workload;
            // After a change of `each` the place of an outdated copy is gone, and would be a new one if it came back.
            let has_place =
                self.service_of(replica).is_some_and(|service| service.spec.each() == spec.each());
            !process.stopping && has_data(spec) && has_place && is_reported(&process.workload)
        });
        let nodes: Vec<_> =
            ready.map(|(node, process)| (self.place_of(node, &process.workload), node)).collect();
        self.history.data_nodes.extend(nodes);
    }

    /// Checks that a replica with data starts on the node on which it was ready last.
    fn check_data(&mut self, node: usize, place: &Place, workload: &Workload) -> Result<(), Violation> {
        if !has_data(&workload.spec) {
            self.history.data_nodes.remove(place);
            return Ok(());
        }
        self.drawn.count_sight(Sight::CopyWithDataStarted);
        let replica = &workload.replica;
        let Some(last) = self.history.data_nodes.get(place).copied().filter(|last| *last != node) else {
            return Ok(());
        };
        // A node that was given up starts its old copy again when it boots, until its lead says otherwise.
        let has_successor = self.copies_at(place).any(|(_, other)| other.workload.token > workload.token);
        if has_successor && self.may_be_given_up(node, replica) {
            return Ok(());
        }
        self.history.data_nodes.remove(place);
        // A selector that excludes the node is its owner's word.
        let is_sent_away = self.service_of(replica).is_none_or(|service| !self.is_selected(last, service));
        if self.may_be_given_up(last, replica) {
            return Ok(());
        }
        // The event may follow the start, so it is looked for in the end.
        self.history.moved_from_data.insert(replica.clone());
        // In a drain, a copy that leaves a checkpoint moves on.
        let is_drained =
            self.nodes[last].drained || self.history.ever_drained.contains(&self.nodes[last].cluster);
        let may_leave = is_sent_away || is_drained || self.history.leaving_data.contains(&replica.app);
        check(may_leave, Invariant::Data, || {
            format!("{replica} {} starts on node {node}, and its data is on node {last}", workload.token)
        })
    }

    /// Checks the order to stop a copy, before the runtime obeys it.
    pub(crate) fn check_copy_stops(
        &mut self,
        node: usize,
        replica: &ReplicaId,
        token: Token,
    ) -> Result<(), Violation> {
        let copy = self.nodes[node]
            .runtime
            .processes()
            .find(|process| process.workload.replica == *replica && process.workload.token == token);
        let Some(process) = copy.filter(|process| process.runs() && !process.stopping).cloned() else {
            return Ok(());
        };
        match process.workload.spec.is_job() {
            _ if self.oracle.excused.contains(&replica.app) => Ok(()),
            true => self.check_run_stops(node, &process.workload),
            false => {
                self.check_pull_has_ended(node, replica, token)?;
                if let Some(oracle) = &self.history.bad_version {
                    oracle.check_stop(self, &process.workload)?;
                }
                self.check_watched_stop(node, &process.workload)
            }
        }
    }
}
