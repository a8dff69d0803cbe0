//! Crashes and restarts. Recovered state is checked against the messages sent before the crash.
//!
//! An elector is a node's election core and contains the lead. A snapshot is a compacted journal, which must
//! recover to the same state as the full one.

use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::home::{Home, HomeInput};
use codeco_placement::ledger::{Ledger, LedgerInput, Maintenance};
use codeco_protocol::ids::Incarnation;

use crate::engine::invariant::{Invariant, Violation};
use crate::oracles::journals;
use crate::places::Scene;
use crate::schedules::event::Event;
use crate::schedules::schedule::Draw;
use crate::schedules::world::World;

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
        self.counts.recoveries += 1;
        let snapshot = journals::check_ledger(&host.config, &host.disk, None)?;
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
        journals::check_commits(&ledger, &host.reported_commits)?;
        host.ledger = Some(ledger);
        let (capacity, foreign) = (host.capacity.clone(), host.foreign.clone());
        let listing = host.runtime.listing();
        self.log.line(self.now, format_args!("{:?} agent starts", self.nodes[node].config.id));
        self.execute_ledger_outputs(node, out)?;
        self.feed_ledger(node, LedgerInput::Capacity { capacity, foreign })?;
        listing.into_iter().try_for_each(|input| self.feed_ledger(node, input))?;
        if !self.faults_active {
            self.set_maintenance(node, Maintenance::Open)?;
        }
        Ok(())
    }

    /// Kills a node's elector, including its lead if it leads, and schedules its restart.
    pub(crate) fn crash_elector(&mut self, node: usize) -> Result<(), Violation> {
        let now = self.clock(node);
        let Some(elector) = self.electors[node].elector.take() else { return Ok(()) };
        self.counts.elector_crashes += 1;
        self.counts.lead_crashes += u64::from(elector.is_in_charge(now));
        self.log.line(self.now, format_args!("{:?} elector crashes", self.nodes[node].config.id));
        let host = &mut self.electors[node];
        host.life += 1;
        host.tick_at = None;
        self.counts.recoveries += 1;
        let snapshot = journals::check_elector(&host.config, &host.disk, None)?;
        // One crash in four also compacts the journal.
        if self.rng.u8(..) < 64 && !self.electors[node].disk.is_empty() {
            self.counts.compactions += 1;
            self.electors[node].disk = snapshot;
        }
        let (downtime, life) = (self.downtime(), self.electors[node].life);
        self.after(downtime, Event::ElectorStart { node, life });
        Ok(())
    }

    pub(crate) fn start_elector(&mut self, node: usize) -> Result<(), Violation> {
        if self.electors[node].elector.is_some() {
            return Ok(());
        }
        let now = self.clock(node);
        let fresh = Incarnation(u128::from(self.rng.u32(..)) << 96);
        let first_nonce = self.rng.u64(..);
        // Term numbers are seeded from the clock. Elections take almost no time here, so the unit is only 10
        // ms.
        self.electors[node].config.first_term = self.now / 10_000;
        if self.draw == Draw::Manifests {
            self.set_boot_time(node);
            self.electors[node].config.lead.region = self.declared_region(node);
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
        self.tell_replacement(node)?;
        self.feed_elector(node, ElectorInput::Tick)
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
        self.counts.recoveries += 1;
        let snapshot = journals::check_home(&self.home.config, &self.home.disk, None)?;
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
        journals::check_offers(&home, &self.home.offered)?;
        self.home.home = Some(home);
        self.log.line(self.now, format_args!("home starts"));
        if !self.faults_active {
            for cluster in 0..self.clusters.len() {
                self.set_cluster_drained(cluster, false)?;
            }
        }
        self.feed_home(HomeInput::Tick)
    }

    /// Checks, without a crash, that each core's snapshot is equivalent to its journal.
    pub(crate) fn compare_snapshots(&mut self) -> Result<(), Violation> {
        for (node, elector) in self.nodes.iter().zip(&self.electors) {
            self.counts.recoveries += 2;
            journals::check_ledger(&node.config, &node.disk, node.ledger.as_ref())?;
            journals::check_elector(&elector.config, &elector.disk, elector.elector.as_ref())?;
        }
        journals::check_home(&self.home.config, &self.home.disk, self.home.home.as_ref()).map(drop)
    }
}
