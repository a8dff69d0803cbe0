//! Crashes and restarts. Recovered state is checked against the messages sent before the crash.
//!
//! An elector is a node's election core and contains the lead. A snapshot is a compacted journal, which must
//! recover to the same state as the full one.

use std::fmt::Debug;

use codeco_placement::election::elector::{ElectionRecord, Elector, ElectorInput, RecoveredJournal};
use codeco_placement::home::{Home, HomeInput};
use codeco_placement::lead::Lead;
use codeco_placement::ledger::{Ledger, LedgerInput, Maintenance, RuntimeFact};
use codeco_protocol::ids::Incarnation;
use codeco_protocol::messages::HeldPhase;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::Workload;

use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::runtime::{Exit, Process, State};
use crate::schedules::event::Event;
use crate::schedules::hosts::ElectorHost;
use crate::schedules::schedule::Draw;
use crate::schedules::world::World;

/// Number of characters shown on each side of the first difference between two states.
const CONTEXT: usize = 160;

/// Describes where the state from a journal first differs from that of a snapshot. A whole state fills pages.
fn difference(subject: &str, from_records: &impl Debug, from_snapshot: &impl Debug) -> String {
    let texts = [format!("{from_records:?}"), format!("{from_snapshot:?}")];
    let common = texts[0].chars().zip(texts[1].chars()).take_while(|(a, b)| a == b).count();
    let [records, snapshot] = texts
        .map(|text| text.chars().skip(common.saturating_sub(CONTEXT)).take(2 * CONTEXT).collect::<String>());
    format!("{subject} differ:\n  from records …{records}…\n  from the snapshot …{snapshot}…")
}

impl World {
    /// Kills a node's agent and schedules its restart.
    pub(crate) fn crash_agent(&mut self, node: usize) -> Result<(), Violation> {
        if self.nodes[node].ledger.take().is_none() {
            return Ok(());
        }
        self.counts.agent_crashes += 1;
        self.log.line(self.now, format_args!("{:?} agent crashes", self.nodes[node].config.id));
        let host = &mut self.nodes[node];
        host.life += 1;
        host.tick_at = None;
        host.known_term = codeco_protocol::token::Term::default();
        // `recover` uses this incarnation only if the journal has none.
        let (config, fresh_incarnation) = (host.config.clone(), Incarnation(1));
        let from_records = Ledger::recover(config.clone(), &host.disk, fresh_incarnation).0;
        let snapshot = from_records.snapshot();
        let from_snapshot = Ledger::recover(config, &snapshot, fresh_incarnation).0;
        self.counts.recoveries += 1;
        check(host.disk.is_empty() || from_records == from_snapshot, Invariant::Journal, || {
            difference("ledger and its snapshot", &from_records, &from_snapshot)
        })?;
        // One crash in four also compacts the journal.
        if self.rng.u8(..) < 64 && !self.nodes[node].disk.is_empty() {
            self.counts.compactions += 1;
            self.nodes[node].disk = snapshot;
        }
        let (downtime, life) = (self.downtime(), self.nodes[node].life);
        self.after(downtime, Event::AgentStart { node, life });
        Ok(())
    }

    /// Draws a downtime: half are under 0.8 s, the others up to 9 s.
    pub(crate) fn downtime(&mut self) -> u64 {
        if self.rng.bool() { self.rng.u64(10_000..800_000) } else { self.rng.u64(800_000..9_000_000) }
    }

    pub(crate) fn start_agent(&mut self, node: usize) -> Result<(), Violation> {
        if self.nodes[node].ledger.is_some() {
            return Ok(());
        }
        // A random incarnation, in case the journal is empty.
        let fresh = Incarnation(u128::from(self.rng.u32(..)) << 96);
        let first_nonce = self.rng.u64(..);
        let host = &mut self.nodes[node];
        host.config.first_nonce = first_nonce;
        let (ledger, out) = Ledger::recover(host.config.clone(), &host.disk, fresh);
        // Every commit that the node has reported must have survived.
        for (replica, token) in &host.reported_commits {
            let survived = ledger.entries().any(|(id, entry)| {
                id == replica
                    && matches!(entry.slot.held, Some((held, HeldPhase::Committed | HeldPhase::Stopping)) if held == *token)
            });
            check(survived, Invariant::Durable, || {
                format!(
                    "{:?} said Committed of {replica} {token}; after a restart: {ledger:?}",
                    host.config.id
                )
            })?;
        }
        host.ledger = Some(ledger);
        let (capacity, foreign) = (host.capacity.clone(), host.foreign.clone());
        let running: Vec<Workload> =
            host.runtime.processes().map(|process| process.workload.clone()).collect();
        let report_of = |process: &Process| {
            let ready = (process.state == State::Ready).then_some(RuntimeFact::Ready);
            let fact = process.exit.map(Exit::fact).or(ready)?;
            let Workload { replica, token, .. } = &process.workload;
            Some(LedgerInput::Runtime { replica: replica.clone(), token: *token, fact })
        };
        let reports: Vec<_> = host.runtime.processes().filter_map(report_of).collect();
        self.log.line(self.now, format_args!("{:?} agent starts", self.nodes[node].config.id));
        self.execute_ledger_outputs(node, out)?;
        self.feed_ledger(node, LedgerInput::Capacity { capacity, foreign })?;
        self.feed_ledger(node, LedgerInput::Listed(running))?;
        for report in reports {
            self.feed_ledger(node, report)?;
        }
        if !self.faults_active {
            self.set_maintenance(node, Maintenance::Open)?;
        }
        Ok(())
    }

    /// Kills a node's elector, including its lead if it leads, and schedules its restart.
    pub(crate) fn crash_elector(&mut self, node: usize) -> Result<(), Violation> {
        let now = self.read_clock(node);
        let Some(elector) = self.electors[node].elector.take() else { return Ok(()) };
        self.counts.elector_crashes += 1;
        self.counts.lead_crashes += u64::from(elector.is_in_charge(now));
        self.log.line(self.now, format_args!("{:?} elector crashes", self.nodes[node].config.id));
        let host = &mut self.electors[node];
        host.life += 1;
        host.tick_at = None;
        let host = &self.electors[node];
        self.counts.recoveries += 1;
        let recovered = Elector::recover(host.config.clone(), &host.disk, Incarnation(1), BootTime(0));
        let snapshot = recovered.map(|(revived, _)| revived.snapshot()).unwrap_or_default();
        if !host.disk.is_empty() {
            self.check_elector_snapshot(host, &snapshot, "its snapshot")?;
        }
        // One crash in four also compacts the journal.
        if self.rng.u8(..) < 64 && !self.electors[node].disk.is_empty() {
            self.counts.compactions += 1;
            self.electors[node].disk = snapshot;
        }
        let (downtime, life) = (self.downtime(), self.electors[node].life);
        self.after(downtime, Event::ElectorStart { node, life });
        Ok(())
    }

    /// Checks that `snapshot` recovers to the same state as the host's journal. `label` names it in the
    /// message.
    fn check_elector_snapshot(
        &self,
        host: &ElectorHost,
        snapshot: &[ElectionRecord],
        label: &str,
    ) -> Result<(), Violation> {
        let read = |journal: &[ElectionRecord]| {
            let recovered = RecoveredJournal::read(journal);
            recovered.map(|journal_state| {
                let lead = Lead::recover(host.config.lead.clone(), &journal_state.records);
                (
                    journal_state.incarnation,
                    journal_state.promised,
                    journal_state.last,
                    journal_state.electorate,
                    lead,
                )
            })
        };
        let (from_records, from_snapshot) = (read(&host.disk), read(snapshot));
        check(from_records == from_snapshot && from_records.is_ok(), Invariant::Journal, || {
            difference(&format!("elector and {label}"), &from_records, &from_snapshot)
        })
    }

    pub(crate) fn start_elector(&mut self, node: usize) -> Result<(), Violation> {
        if self.electors[node].elector.is_some() {
            return Ok(());
        }
        let now = self.read_clock(node);
        let fresh = Incarnation(u128::from(self.rng.u32(..)) << 96);
        let first_nonce = self.rng.u64(..);
        // Term numbers are seeded from the clock. Elections take almost no time here, so the unit is only 10
        // ms.
        self.electors[node].config.first_term = self.now / 10_000;
        if self.draw == Draw::Manifests {
            self.set_boot_time(node);
        }
        let host = &mut self.electors[node];
        host.config.first_nonce = first_nonce;
        let restored = Elector::recover(host.config.clone(), &host.disk, fresh, now);
        let (elector, out) =
            restored.map_err(|error| Violation::of(Invariant::Journal, format!("{error}")))?;
        host.elector = Some(elector);
        self.log.line(self.now, format_args!("{:?} elector starts", self.nodes[node].config.id));
        self.execute_elector_outputs(node, out)?;
        if self.draw == Draw::Manifests {
            self.tell_rules(node)?;
        }
        self.feed_elector(node, ElectorInput::Tick)
    }

    /// Checks that a new lead knows every mandate that earlier leads of its cluster accepted.
    pub(crate) fn check_succession(&mut self, node: usize) -> Result<(), Violation> {
        let cluster = self.nodes[node].cluster;
        let Some(elector) = &self.electors[node].elector else { return Ok(()) };
        let lead = elector.lead();
        for (replica, mandate) in &self.clusters[cluster].accepted_mandates {
            let is_known = lead.mandates().any(|(id, m)| id == replica && m.mandate >= *mandate);
            check(is_known, Invariant::Durable, || {
                format!("a lead said Accepted of {replica} mandate {}; the next one: {lead:?}", mandate.0)
            })?;
        }
        let lead_id = self.nodes[node].config.id;
        let previous = self.clusters[cluster].last_lead.replace(lead_id);
        self.counts.successions += u64::from(previous.is_some_and(|before| before != lead_id));
        Ok(())
    }

    pub(crate) fn crash_home(&mut self) -> Result<(), Violation> {
        if self.home.home.take().is_none() {
            return Ok(());
        }
        self.counts.home_crashes += 1;
        self.log.line(self.now, format_args!("home crashes"));
        self.home.life += 1;
        self.home.tick_at = None;
        self.home.view.clear();
        let from_records = Home::recover(self.home.config.clone(), &self.home.disk);
        let snapshot = from_records.snapshot();
        let from_snapshot = Home::recover(self.home.config.clone(), &snapshot);
        self.counts.recoveries += 1;
        check(from_records == from_snapshot, Invariant::Journal, || {
            difference("home and its snapshot", &from_records, &from_snapshot)
        })?;
        // One crash in four also compacts the journal.
        if self.rng.u8(..) < 64 {
            self.counts.compactions += 1;
            self.home.disk = snapshot;
        }
        let (downtime, life) = (self.downtime(), self.home.life);
        self.after(downtime, Event::HomeStart { life });
        Ok(())
    }

    pub(crate) fn start_home(&mut self) -> Result<(), Violation> {
        if self.home.home.is_some() {
            return Ok(());
        }
        // The first revision grows with the time, so a later start numbers its revisions higher.
        self.home.config.first_revision = self.now << 16;
        let home = Home::recover(self.home.config.clone(), &self.home.disk);
        // Every mandate that the home has offered must have survived.
        for ((replica, mandate), term) in &self.home.offered {
            let survived = home.apps().any(|(uid, app)| {
                let key = (replica.service.clone(), replica.index);
                // The replica's current mandate, and those in clusters that the home has lost.
                let mut held =
                    app.replicas.get(&key).into_iter().flat_map(|r| r.mandate.iter().chain(&r.lost));
                uid == replica.app && held.any(|m| m.id == *mandate && m.offers.offered_to >= Some(*term))
            });
            check(survived || self.oracle.excused.contains(&replica.app), Invariant::Durable, || {
                format!("home offered {replica} mandate {} to {term}; after a restart: {home:?}", mandate.0)
            })?;
        }
        self.home.home = Some(home);
        self.log.line(self.now, format_args!("home starts"));
        if !self.faults_active {
            for cluster in 0..self.clusters.len() {
                self.set_cluster_drained(cluster, false)?;
            }
        }
        self.feed_home(HomeInput::Tick)
    }

    /// Checks, without a crash, that each live core's snapshot is equivalent to its journal.
    pub(crate) fn compare_snapshots(&mut self) -> Result<(), Violation> {
        let fresh = Incarnation(1);
        for host in &self.nodes {
            let Some(ledger) = &host.ledger else { continue };
            self.counts.recoveries += 1;
            let from_records = Ledger::recover(host.config.clone(), &host.disk, fresh).0;
            let from_snapshot = Ledger::recover(host.config.clone(), &ledger.snapshot(), fresh).0;
            check(from_records == from_snapshot, Invariant::Journal, || {
                difference("ledger and the live one", &from_records, &from_snapshot)
            })?;
        }
        for host in &self.electors {
            let Some(elector) = &host.elector else { continue };
            self.counts.recoveries += 1;
            self.check_elector_snapshot(host, &elector.snapshot(), "the live one")?;
        }
        if let Some(home) = &self.home.home {
            self.counts.recoveries += 1;
            let from_records = Home::recover(self.home.config.clone(), &self.home.disk);
            let from_snapshot = Home::recover(self.home.config.clone(), &home.snapshot());
            check(from_records == from_snapshot, Invariant::Journal, || {
                difference("home and the live one", &from_records, &from_snapshot)
            })?;
        }
        Ok(())
    }
}
