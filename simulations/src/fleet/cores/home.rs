//! Drives a simulated home. A `host` is the index of a machine, and a step is one call of the home's core.

use codeco_membership::sites::Needs;
use codeco_placement::home::{HomeInput, HomeNote, HomeOutput, HomeRecord};

use super::super::disks::SyncOutcome;
use super::super::machine::Machine;
use super::super::world::{Core, Event, World};
use super::StepExtent;
use crate::engine::invariant::Violation;
use crate::operations::Environment;
use crate::oracles::Observation;
use crate::places::Scene;

/// Replays to a home become rarer with each this many records in its journal.
const RECORDS_PER_REPLAY: usize = 256;

impl World {
    pub(crate) fn feed_home(&mut self, host: usize, input: HomeInput) -> Result<(), Violation> {
        self.feed_home_all(host, vec![input])
    }

    /// Feeds inputs that arrived together.
    pub(crate) fn feed_home_all(&mut self, host: usize, inputs: Vec<HomeInput>) -> Result<(), Violation> {
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        // While the journal is being synced, inputs are queued instead of passed on.
        let pass_or_queue = |input| process.syncing.home.pass_or_queue(input);
        let inputs: Vec<HomeInput> = inputs.into_iter().filter_map(pass_or_queue).collect();
        // One input of the batch may be delivered again afterwards, to check that a repeat changes nothing.
        let Some(sample) = self.pick_random(&inputs) else { return Ok(()) };
        let now = self.clock(host);
        let is_message = matches!(sample, HomeInput::Message { .. } | HomeInput::Backup { .. });
        let replayed = (is_message && self.should_replay_to_home(host)).then(|| sample.clone());
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        let Some(home) = &mut process.home else { return Ok(()) };
        let mut out = Vec::new();
        home.handle_all(now, inputs, &mut out);
        if let Some(input) = replayed {
            self.counts.replays += 1;
            // A `Lost` record shows that a cluster's timeout fired in this step.
            let timed_out = out.iter().any(|o| matches!(o, HomeOutput::Journal(HomeRecord::Lost { .. })));
            crate::engine::replay::home(home, now, &input, timed_out)?;
        }
        self.execute_home_outputs(host, out)
    }

    /// Like `should_replay`, but rarer for a home of many applications, which is expensive to clone.
    fn should_replay_to_home(&mut self, host: usize) -> bool {
        let records = self.machines[host].disk.home.records.len();
        self.should_replay() && self.rng.usize(0..=records / RECORDS_PER_REPLAY) == 0
    }

    pub(crate) fn execute_home_outputs(
        &mut self,
        host: usize,
        out: Vec<HomeOutput>,
    ) -> Result<(), Violation> {
        let classify = |output, records: &mut Vec<_>, others: &mut Vec<_>| match output {
            HomeOutput::Journal(record) => records.push(record),
            other => others.push(other),
        };
        let Some((records, others, step)) = self.split_outputs(host, Core::Home, out, classify) else {
            return Ok(());
        };
        let wrote = !records.is_empty();
        for record in records {
            self.on_home_record(host, &record)?;
            self.machines[host].disk.home.records.push(record);
        }
        match self.sync(host, Core::Home, step, wrote) {
            SyncOutcome::Synced => self.finish_home_step(host, others, step),
            SyncOutcome::Pending => {
                if let Some(process) = &mut self.machines[host].process {
                    process.syncing.home.defer_outputs(others);
                }
                Ok(())
            }
            SyncOutcome::Torn => self.crash(host),
        }
    }

    /// Executes the remaining outputs of a home once its records are synced.
    pub(crate) fn finish_home_step(
        &mut self,
        host: usize,
        mut others: Vec<HomeOutput>,
        step: StepExtent,
    ) -> Result<(), Violation> {
        if let StepExtent::CrashWhileSending(count) = step {
            others.truncate(count);
        }
        if step == StepExtent::Whole {
            self.compact_home(host);
            self.publish_home(host);
        }
        let mut messages = Vec::new();
        for output in others {
            match output {
                HomeOutput::Send { to, message } => {
                    self.observe(Observation::HomeMessage { home: host, message: &message })?;
                    messages.extend(self.host_of(to).map(|to| (to, message)));
                }
                HomeOutput::Note(note) => {
                    self.observe(Observation::HomeNote(&note))?;
                    self.on_home_note(&note);
                    if !matches!(note, HomeNote::Unplaceable(..) | HomeNote::CannotMigrate(..)) {
                        self.note(host, format_args!("home notes {note:?}"));
                    }
                }
                HomeOutput::Decided(_) | HomeOutput::Journal(_) => {}
            }
        }
        self.send_control(host, messages);
        if step != StepExtent::Whole {
            return self.crash(host);
        }
        // A home that has never had a record needs neither ticks nor a view of the fleet.
        if !self.machines[host].disk.home.records.is_empty() {
            self.put_home_to_use(host)?;
        }
        self.schedule_home_tick(host);
        Ok(())
    }

    fn schedule_home_tick(&mut self, host: usize) {
        let now = self.clock(host);
        let process = self.machines[host].process.as_ref();
        let Some(process) = process.filter(|process| process.home_feed.fed_at.is_some()) else { return };
        if let Some(next) = process.home.as_ref().map(|home| home.next_tick(now)) {
            self.schedule_tick(host, next, |ticks| &mut ticks.home, |life| Event::Home { host, life });
        }
    }

    fn compact_home(&mut self, host: usize) {
        let Machine { process, disk, .. } = &mut self.machines[host];
        let home = process.as_ref().and_then(|process| process.home.as_ref());
        self.counts.compactions += u64::from(disk.home.compact(home.map(|core| || core.snapshot())));
    }

    /// Publishes the facts of applications that changed, and tells the connections what the home needs.
    fn publish_home(&mut self, host: usize) {
        let Some(process) = &mut self.machines[host].process else { return };
        let Some(home) = &process.home else { return };
        let updates = process.apps.updates(home);
        process.app_changes += u64::from(!updates.is_empty());
        // A hub dials no cluster: all dial it.
        if !process.knowledge.own.is_hub() {
            let needs = Needs {
                is_home: home.is_needed_by_leads(),
                clusters: home.needed_clusters().cloned().collect(),
                members: home.needed_members(),
                awaited: home.awaited_members(),
                search: home.is_searching().then_some(process.app_changes),
            };
            if process.needs != needs {
                process.needs = needs;
                self.reconcile_soon(host);
            }
        }
        if !updates.is_empty() {
            self.publish_apps(host, updates);
        }
    }

    fn on_home_record(&mut self, host: usize, record: &HomeRecord) -> Result<(), Violation> {
        self.observe(Observation::HomeRecord { home: host, record })?;
        match record {
            HomeRecord::Mandated { replica, cluster, .. } if self.draws_manifests() => {
                self.check_mandate(host, replica, cluster)?;
            }
            HomeRecord::HandedBack { .. } => self.counts.handed_back += 1,
            HomeRecord::Recalling { .. } => self.counts.recalls += 1,
            HomeRecord::Removed { .. } => self.counts.removed += 1,
            _ => {}
        }
        if !matches!(record, HomeRecord::Applied { .. }) {
            self.note(host, format_args!("home journals {record:?}"));
        }
        Ok(())
    }

    fn on_home_note(&mut self, note: &HomeNote) {
        match note {
            HomeNote::Reconciled(..) => self.counts.reconciled += 1,
            HomeNote::ClusterLost(..) => self.counts.clusters_lost += 1,
            HomeNote::BrakeEngaged(_) => self.counts.home_brakes += 1,
            HomeNote::AdoptedApp(..) => self.counts.adopted += 1,
            HomeNote::Superseded(..) => self.counts.gave_up += 1,
            _ => {}
        }
    }
}
