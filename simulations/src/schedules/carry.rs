//! Feeds inputs to the cores and executes their outputs in order, with a possible crash at any point.
//!
//! A step is one call of a core. To replay a step is to deliver its message again to a clone of the core,
//! which must not change. An elector is a node's election core and contains the lead. The oracle keeps the
//! history needed to check invariants. Times are in microseconds.

use codeco_placement::election::elector::{ElectionRecord, ElectorInput, ElectorNote, ElectorOutput, Entry};
use codeco_placement::home::{HomeInput, HomeNote, HomeOutput, HomeRecord};
use codeco_placement::lead::{Lead, LeadNote, LeadOutput, LeadRecord};
use codeco_placement::ledger::{Ledger, LedgerInput, LedgerOutput, LedgerRecord};
use codeco_protocol::messages::ControlMessage;

use crate::engine::invariant::Violation;
use crate::operations::{Environment, ProcessEvent, leaders, processes};
use crate::oracles::{Observation, check_links, check_one_lead, check_promises, check_reservations};
use crate::places::Scene;
use crate::schedules::environment::{FIRST_HOME, SECOND_HOME};
use crate::schedules::event::Event;
use crate::schedules::hosts::Core;
use crate::schedules::schedule::Draw;
use crate::schedules::world::World;

/// Probability that a process crashes partway through the outputs of a step, while faults are enabled.
const CRASH_AMID_OUTPUTS: f64 = 0.001;

impl World {
    /// Returns the number of outputs after which the process crashes, or `None` if it survives.
    fn crash_point(&mut self, outputs: usize) -> Option<usize> {
        let dies = self.is_stormy() && outputs > 0 && self.rng.f64() < CRASH_AMID_OUTPUTS;
        dies.then(|| self.rng.usize(0..=outputs))
    }

    pub(crate) fn feed_ledger(&mut self, node: usize, input: LedgerInput) -> Result<(), Violation> {
        if self.draw == Draw::Manifests
            && matches!(input, LedgerInput::Listed(_) | LedgerInput::Runtime { .. })
        {
            self.note_in_run_list(node, &input);
        }
        let now = self.clock(node);
        let replayed = self.should_replay().then(|| input.clone());
        // A listing tells the ledger which copies already run. Those need not fit, so they skip the capacity
        // check.
        let is_listing = matches!(input, LedgerInput::Listed(_));
        let host = &mut self.nodes[node];
        let Some(ledger) = &mut host.ledger else { return Ok(()) };
        let before = ledger.allocated();
        let mut out = Vec::new();
        ledger.handle(now, input, &mut out);
        if !is_listing {
            check_promises(ledger, &before, &host.capacity, &host.foreign)?;
        }
        check_reservations(ledger, now)?;
        if let Some(input) = replayed {
            self.counts.replays += 1;
            crate::engine::replay::ledger(ledger, now, &input)?;
        }
        if let Some(point) = self.crash_point(out.len()) {
            self.counts.crashes_amid_outputs += 1;
            out.truncate(point);
            self.execute_ledger_outputs(node, out)?;
            return self.crash_agent(node);
        }
        self.execute_ledger_outputs(node, out)?;
        if let Some(next) = self.nodes[node].ledger.as_ref().map(Ledger::next_tick) {
            self.schedule_tick(Core::Ledger(node), node, next);
        }
        Ok(())
    }

    pub(crate) fn execute_ledger_outputs(
        &mut self,
        node: usize,
        out: Vec<LedgerOutput>,
    ) -> Result<(), Violation> {
        for output in out {
            match output {
                LedgerOutput::Journal(record) => {
                    self.note_ledger_record(node, &record);
                    self.observe(Observation::LedgerRecord { host: node, record: &record })?;
                    self.nodes[node].disk.push(record);
                }
                LedgerOutput::Send { to, message } => {
                    self.observe(Observation::LedgerMessage { host: node, message: &message })?;
                    self.send(node, to, &message);
                }
                LedgerOutput::Start(workload) => {
                    self.log.line(
                        self.now,
                        format_args!(
                            "{:?} starts {} {}",
                            self.nodes[node].config.id, workload.replica, workload.token
                        ),
                    );
                    if let Some(id) = self.nodes[node].runtime.start(workload) {
                        self.schedule(1_000..300_000, node, ProcessEvent::Starts(id));
                    }
                }
                LedgerOutput::Stop { replica, token } => {
                    if let Some(process) = processes::check_stop(self, node, &replica, token)?
                        && process.runs()
                        && !process.workload.spec.is_job()
                    {
                        self.check_pull_has_ended(node, &replica, token)?;
                        self.check_watched_stop(node, &process.workload)?;
                    }
                    // `None`: already stopping. `Some(true)`: a running process takes time to stop.
                    // `Some(false)`: nothing runs.
                    let delay = match self.nodes[node].runtime.stop(&replica, token) {
                        None => continue,
                        Some(true) => self.rng.u64(1_000..1_500_000),
                        Some(false) => 100,
                    };
                    let event = ProcessEvent::Stops(Box::new((replica, token)));
                    self.after(delay, Event::Process { node, boot: self.nodes[node].boot, event });
                }
                LedgerOutput::Resize(workload) => self.nodes[node].runtime.resize(&workload),
                LedgerOutput::FetchImages { lead, replica, needs } => {
                    self.fetch_images(node, lead, &replica, &needs);
                }
                LedgerOutput::LeaseUntil(until) => {
                    self.nodes[node].runtime.extend_lease(until);
                    let (when, boot) = (self.clocks[node].true_time_of(until), self.nodes[node].boot);
                    self.queue
                        .push(when, Box::new(Event::Process { node, boot, event: ProcessEvent::GuardFires }));
                }
                LedgerOutput::Note(note) => {
                    self.log.line(self.now, format_args!("{:?} notes {note:?}", self.nodes[node].config.id));
                }
            }
        }
        Ok(())
    }

    fn note_ledger_record(&mut self, node: usize, record: &LedgerRecord) {
        if let LedgerRecord::Closed { replica, token } = record {
            let was_committed = self.shared.oracles.durable.has_reported(node, replica, *token);
            self.counts.reservations_closed += u64::from(!was_committed);
        }
        let id = self.nodes[node].config.id;
        match record {
            LedgerRecord::Committed { replica, token, spec } => {
                self.log.line(
                    self.now,
                    format_args!(
                        "{id:?} journals Committed {replica} {token} generation {} with {}",
                        spec.generation, spec.resources
                    ),
                );
            }
            other => self.log.line(self.now, format_args!("{id:?} journals {other:?}")),
        }
    }

    pub(crate) fn feed_elector(&mut self, node: usize, input: ElectorInput) -> Result<(), Violation> {
        let now = self.clock(node);
        let replayed = self.should_replay().then(|| input.clone());
        let Some(elector) = &mut self.electors[node].elector else { return Ok(()) };
        let mut out = Vec::new();
        let was_ready = elector.lead().is_ready();
        let clone_before =
            replayed.as_ref().and_then(|input| crate::engine::replay::clone_before_step(elector, now, input));
        elector.handle(now, input, &mut out);
        let lead = elector.lead();
        check_links(lead)?;
        // Link usage is counted only for a sample of steps, because summing it costs more than most steps do.
        if replayed.is_some() {
            let (links, uplinks) = (lead.link_reservations(), lead.traits().uplink_reserved.0);
            self.counts.links_reserved += u64::from(!links.is_empty());
            self.counts.uplinks_reserved += u64::from(uplinks > 0);
            // A channel needs 40 bit/s, so no further one fits on a link with over 60 in use, or an uplink
            // with over 20.
            self.counts.links_full += u64::from(links.values().any(|used| used.0 > 60) || uplinks > 20);
        }
        if let Some(lead) = elector.elected_lead() {
            self.counts.brake_held += u64::from(lead.brake().is_some_and(|brake| brake.held > 0));
        }
        // Skip the replay if the lead became ready in this step: it ignored the input, so the repeat rightly
        // takes effect.
        if let Some(input) = replayed.filter(|_| elector.lead().is_ready() == was_ready) {
            self.counts.replays += 1;
            crate::engine::replay::elector_with_retry(elector, clone_before, now, &input, &out)?;
        }
        if let Some(point) = self.crash_point(out.len()) {
            self.counts.crashes_amid_outputs += 1;
            out.truncate(point);
            self.execute_elector_outputs(node, out)?;
            return self.crash_elector(node);
        }
        self.execute_elector_outputs(node, out)?;
        check_one_lead(self, node)?;
        if let Some(next) = self.elector(node).map(|elector| elector.next_tick(now)) {
            self.schedule_tick(Core::Elector(node), node, next);
        }
        Ok(())
    }

    /// Sends an operator's command to release the brake to the elector on `node`.
    pub(crate) fn release_brake(&mut self, node: usize) -> Result<(), Violation> {
        let result = self.command_lead(node, Lead::release_brake)?;
        self.log.line(self.now, format_args!("operator releases the brake of node {node}: {result:?}"));
        Ok(())
    }

    pub(crate) fn execute_elector_outputs(
        &mut self,
        node: usize,
        out: Vec<ElectorOutput>,
    ) -> Result<(), Violation> {
        let (own_id, cluster) = (self.nodes[node].config.id, self.nodes[node].cluster);
        for parked in leaders::check_ranges(self, node, self.network.is_cut(node, self.home_machine()))? {
            self.end_watch_of(cluster, &parked);
        }
        if self.elector(node).is_some_and(|elector| elector.elected_lead().is_some()) {
            self.observe(Observation::LeadStep { host: node })?;
        }
        for output in out {
            match output {
                ElectorOutput::Journal(record) => {
                    let is_lead =
                        self.electors[node].elector.as_ref().is_some_and(|e| e.elected_lead().is_some());
                    if let ElectionRecord::Appended { entry: Entry::Lead(record), .. } = &record
                        && is_lead
                    {
                        self.observe(Observation::LeadRecord { host: node, record })?;
                        self.counts.handed_back += u64::from(matches!(record, LeadRecord::HandedBack { .. }));
                        if let LeadRecord::Checkpoint { replica, reference, given_to: next, .. } = record {
                            self.checkpoints.on_checkpoint_journalled(replica, reference.as_str(), *next);
                        }
                        if !matches!(record, LeadRecord::Mandated { .. }) {
                            self.log.line(self.now, format_args!("lead {own_id:?} journals {record:?}"));
                        }
                    }
                    self.electors[node].disk.push(record);
                }
                ElectorOutput::Send { to, message } => {
                    self.observe(Observation::LeadMessage { host: node, message: &message })?;
                    match &message {
                        ControlMessage::Taken { replica, token, .. } => {
                            self.checkpoints.on_taken(replica, *token);
                        }
                        ControlMessage::Commit { replica, token, .. } => {
                            self.checkpoints.on_commit(&self.shared.oracles, replica, *token);
                        }
                        _ => {}
                    }
                    self.send(node, to, &message);
                }
                ElectorOutput::Lead(LeadOutput::Note(note)) => {
                    self.observe(Observation::LeadNote { host: node, note: &note })?;
                    self.count_lead_note(node, cluster, &note);
                    if self.draw == Draw::Manifests {
                        self.check_following(cluster, &note)?;
                    }
                    self.log.line(self.now, format_args!("lead {own_id:?} notes {note:?}"));
                }
                ElectorOutput::Lead(LeadOutput::Decided(decision)) => {
                    self.check_compliance(cluster, &decision)?;
                    self.check_region_of_reader(node, &decision)?;
                }
                ElectorOutput::Lead(_) => {}
                ElectorOutput::Note(note) => {
                    if let ElectorNote::ElectorateChanged { added, removed, .. } = &note {
                        self.counts.voters_added += u64::from(added.is_some());
                        self.counts.voters_removed += u64::from(removed.is_some());
                    }
                    self.counts.leads_handed_over += u64::from(matches!(note, ElectorNote::HandedOver(..)));
                    self.log.line(self.now, format_args!("elector {own_id:?} notes {note:?}"));
                }
            }
        }
        Ok(())
    }

    fn count_lead_note(&mut self, node: usize, cluster: usize, note: &LeadNote) {
        match note {
            LeadNote::TermStarted(_) => {
                let elector = self.electors[node].elector.as_ref();
                let knows_nodes = elector.is_some_and(|elector| elector.lead().members().next().is_some());
                self.counts.takeovers += u64::from(knows_nodes);
                self.counts.successions += u64::from(self.shared.oracles.leaders.note_leader(cluster, node));
            }
            // A move for usage is no part of the change that may be watched meanwhile.
            LeadNote::Outgrown(..) => self.note_disturbance(),
            LeadNote::NodeLost(_) => self.counts.nodes_lost += 1,
            LeadNote::NodeSilent(_) => self.counts.nodes_silent += 1,
            LeadNote::NodeDeleted(_) => self.counts.nodes_deleted += 1,
            LeadNote::NodeBack(_) => self.counts.nodes_back += 1,
            LeadNote::BrakeEngaged(_) => {
                self.counts.brakes_engaged += 1;
                // In half of the cases an operator releases the brake soon, so mostly before the nodes return.
                if self.faults_active && self.rng.bool() {
                    let delay = self.rng.u64(100_000..2_000_000);
                    self.after(delay, Event::ReleaseBrake { node });
                }
            }
            LeadNote::BrakeReleased { by_operator: false } => self.counts.brakes_ended += 1,
            LeadNote::BrakeReleased { by_operator: true } => self.counts.brakes_released += 1,
            LeadNote::Revoked(..) => self.counts.revocations += 1,
            LeadNote::Overlaps(..) => self.counts.overlaps += 1,
            LeadNote::Adopted(..) => self.counts.unknown_copies_kept += 1,
            LeadNote::Placed(replica, node, token) => {
                self.counts.placements += 1;
                let (moved, migrated) = self.placements.placed(replica, cluster, node, token.mandate);
                self.counts.moves += u64::from(moved);
                self.counts.migrations += u64::from(migrated);
            }
            _ => {}
        }
    }

    pub(crate) fn feed_home(&mut self, input: HomeInput) -> Result<(), Violation> {
        let now = self.clock(self.home_machine());
        let replayed = self.should_replay().then(|| input.clone());
        let Some(home) = &mut self.home.home else { return Ok(()) };
        let mut out = Vec::new();
        home.handle(now, input, &mut out);
        if let Some(input) = replayed {
            self.counts.replays += 1;
            // `false`: no timeout is known to have fired in this step.
            crate::engine::replay::home(home, now, &input, false)?;
        }
        self.execute_home_outputs_or_crash(out)
    }

    /// Executes a home's outputs, or crashes partway through. The caller can detect a crash by the home being
    /// down.
    pub(crate) fn execute_home_outputs_or_crash(
        &mut self,
        mut out: Vec<HomeOutput>,
    ) -> Result<(), Violation> {
        if let Some(point) = self.crash_point(out.len()) {
            self.counts.crashes_amid_outputs += 1;
            out.truncate(point);
            self.execute_home_outputs(FIRST_HOME, out)?;
            return self.crash_home();
        }
        self.execute_home_outputs(FIRST_HOME, out)?;
        let now = self.clock(self.home_machine());
        if let Some(next) = self.home.home.as_ref().map(|home| home.next_tick(now)) {
            self.schedule_tick(Core::Home, self.home_machine(), next);
        }
        Ok(())
    }

    pub(crate) fn execute_home_outputs(
        &mut self,
        home: usize,
        out: Vec<HomeOutput>,
    ) -> Result<(), Violation> {
        let (name, id) = match &self.peer {
            Some(peer) if home == SECOND_HOME => ("peer", peer.id),
            _ => ("home", self.home.config.id),
        };
        for output in out {
            match output {
                HomeOutput::Journal(record) => {
                    if !matches!(record, HomeRecord::Applied { .. }) {
                        self.log.line(self.now, format_args!("{name} journals {record:?}"));
                    }
                    self.note_home_record(home, &record)?;
                    // The second home never restarts, so it needs no disk.
                    if home == FIRST_HOME {
                        self.counts.recalls += u64::from(matches!(record, HomeRecord::Recalling { .. }));
                        self.counts.removed += u64::from(matches!(record, HomeRecord::Removed { .. }));
                        self.home.disk.push(record);
                    }
                }
                HomeOutput::Send { to, message } => {
                    self.observe(Observation::HomeMessage { home, message: &message })?;
                    self.send_as(id, self.home_machine(), to, &message);
                }
                HomeOutput::Decided(_) => {}
                HomeOutput::Note(note) => {
                    self.note_home_event(&note)?;
                    if !matches!(note, HomeNote::Unplaceable(..) | HomeNote::CannotMigrate(..)) {
                        self.log.line(self.now, format_args!("{name} notes {note:?}"));
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns `true` for one step in eight, at random.
    pub(crate) fn should_replay(&mut self) -> bool {
        self.rng.u8(..) < 32
    }
}
