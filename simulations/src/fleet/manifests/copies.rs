//! The life of a copy on its node, and the invariants about places and data. A `host` is the index of a machine, and
//! times are in microseconds.

use codeco_placement::ledger::{LedgerInput, RuntimeFact};
use codeco_protocol::messages::{Rejection, RunPhase};
use codeco_protocol::workload::{PartitionPolicy, Workload};

use super::super::world::{Event, World};
use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::ports::check_ports;
use crate::engine::runtime::State;
use crate::generator::sites;
use crate::places::{Place, Room, Scene, has_claim, has_data};

impl World {
    /// Refuses a pending copy whose claim the node lacks, as a runtime does.
    pub(crate) fn refuse_without_claim(&mut self, host: usize, id: u64) -> Result<(), Violation> {
        let Some(node) = &mut self.machines[host].node else { return Ok(()) };
        let pending = node.runtime.by_id(id).filter(|process| process.state == State::Pending);
        let Some(workload) = pending.map(|process| &process.workload) else { return Ok(()) };
        if !has_claim(&workload.spec) || self.setting.claims.contains(&host) {
            return Ok(());
        }
        let replica = workload.replica.clone();
        let token = workload.token;
        node.runtime.remove(&replica, token);
        self.counts.claims_refused += 1;
        self.note(host, format_args!("lacks the claim of {replica}"));
        let fact = RuntimeFact::Rejected(Rejection::NoVolume(format!("no claim {}", sites::CLAIM)));
        self.feed_ledger(host, LedgerInput::Runtime { replica, token, fact })
    }

    /// Checks a copy that has just started, and schedules its end if it is a job.
    pub(crate) fn on_copy_started(&mut self, host: usize, id: u64) -> Result<(), Violation> {
        let Some(node) = &mut self.machines[host].node else { return Ok(()) };
        let Some(workload) = node.runtime.by_id(id).map(|process| process.workload.clone()) else {
            return Ok(());
        };
        check_ports(&node.ledger, &node.runtime, &workload)?;
        let Workload { replica, spec, .. } = &workload;
        if spec.schedule().is_none() {
            self.history.last_started = Some((replica.clone(), self.now));
        }
        if has_data(spec) {
            self.counts.copies_with_data += 1;
            self.history.data_hosts.insert((replica.app, replica.service.clone(), host));
        }
        if spec.is_job() {
            let duration = self.rng.u64(300_000..5_000_000);
            self.after(duration, Event::ProcessEnds { host, boot: self.machines[host].boot, process: id });
        }
        if self.oracles.excused.contains(&replica.app) {
            return Ok(());
        }
        let place = self.place_of(host, &workload);
        if spec.partition == PartitionPolicy::Fence {
            self.check_fenced_place(&place, &workload)?;
        }
        if spec.is_job() {
            self.check_run_starts(host, &place, &workload)?;
        }
        self.check_data(host, &place, &workload)
    }

    /// Checks that a place has one `fence` copy, and that its token does not fall.
    fn check_fenced_place(&mut self, place: &Place, workload: &Workload) -> Result<(), Violation> {
        let fenced = self.copies_at(place).filter(|(_, process)| process.runs() && process.needs_lease());
        let copies: Vec<_> = fenced.map(|(host, process)| (host, process.workload.replica.index)).collect();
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
        let apps = self.apps();
        let is_reported = |copy: &Workload| {
            let key = (copy.replica.service.clone(), copy.replica.index);
            let held =
                apps.get(&copy.replica.app).and_then(|(_, app)| app.replicas.get(&key)?.mandate.as_ref());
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
            ready.map(|(host, process)| (self.place_of(host, &process.workload), host)).collect();
        self.history.data_nodes.extend(nodes);
    }

    /// Checks that a replica with data starts on the node on which it was ready last. A node that was merely waited
    /// out is no excuse.
    fn check_data(&mut self, host: usize, place: &Place, workload: &Workload) -> Result<(), Violation> {
        let Workload { replica, token, spec } = workload;
        let last = self.history.data_nodes.get(place).copied();
        // A node that was given up starts its old copy again when it boots, until its lead says otherwise.
        let has_successor = self.copies_at(place).any(|(_, other)| other.workload.token > *token);
        let is_stray = has_successor && self.may_be_given_up(host, replica);
        if (last == Some(host) || is_stray) && has_data(spec) {
            return Ok(());
        }
        self.history.data_nodes.remove(place);
        let Some(last) = last.filter(|_| has_data(spec)) else { return Ok(()) };
        let history = &self.history;
        // A selector that excludes the node is its owner's word.
        let is_sent_away = self.service_of(replica).is_none_or(|service| !self.is_selected(last, service));
        let may_leave = is_sent_away
            || self.was_drained(last)
            || history.leaving_data.contains(&replica.app)
            || history.written_off.contains(&last)
            || history.lost.contains(replica);
        check(may_leave, Invariant::Data, || {
            format!("{replica} {token} starts on n{host}, and its data is on n{last}")
        })
    }

    /// Returns `true` if an operator has ever drained a node or its cluster.
    pub(super) fn was_drained(&self, host: usize) -> bool {
        let node = self.machines[host].node.as_ref();
        node.is_some_and(|node| node.drained || self.history.ever_drained.contains(&node.cluster))
    }
}
