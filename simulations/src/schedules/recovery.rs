//! Crashes and restarts. Recovered state is checked against the messages sent before the crash.
//!
//! An elector is a node's election core and contains the lead. A snapshot is a compacted journal, which must
//! recover to the same state as the full one.

use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::home::{Home, HomeInput};
use codeco_placement::ledger::{Ledger, LedgerInput, Maintenance};
use codeco_protocol::ids::Incarnation;
use codeco_protocol::units::BootTime;

use crate::engine::invariant::{Invariant, Violation};
use crate::operations::Environment as _;
use crate::oracles::journals;
use crate::places::Scene;
use crate::schedules::environment::FIRST_HOME;
use crate::schedules::event::Event;
use crate::schedules::hosts::{Core, Life};
use crate::schedules::schedule::Draw;
use crate::schedules::world::World;

impl World {
    fn life(&mut self, core: Core) -> &mut Life {
        match core {
            Core::Ledger(node) => &mut self.nodes[node].life,
            Core::Elector(node) => &mut self.electors[node].life,
            Core::Home => &mut self.home.life,
        }
    }

    /// Cancels the ticks and starts that are queued for a core.
    pub(crate) fn end_life(&mut self, core: Core) {
        *self.life(core) = Life { number: self.life(core).number + 1, next_tick: None };
    }

    pub(crate) fn start_after(&mut self, delay: u64, core: Core) {
        let life = self.life(core).number;
        self.after(delay, Event::Start { core, life });
    }

    pub(crate) fn start(&mut self, core: Core, life: u64) -> Result<(), Violation> {
        match core {
            _ if self.life(core).number != life => Ok(()),
            Core::Ledger(node) => self.start_agent(node),
            Core::Elector(node) => self.start_elector(node),
            Core::Home => self.start_home(),
        }
    }

    /// Queues a tick for the time `next` on the clock of `machine`, unless an earlier one is queued.
    pub(crate) fn schedule_tick(&mut self, core: Core, machine: usize, next: BootTime) {
        let when = self.clocks[machine].true_time_of(next).max(self.now + 1_000);
        let life = self.life(core);
        if life.next_tick.is_none_or(|scheduled| when < scheduled) {
            life.next_tick = Some(when);
            let life = life.number;
            self.queue.push(when, Box::new(Event::Tick { core, life }));
        }
    }

    /// Ignores a tick of an earlier life, or one that was rescheduled.
    pub(crate) fn tick(&mut self, core: Core, life: u64) -> Result<(), Violation> {
        let (now, current) = (self.now, self.life(core));
        if current.number != life || current.next_tick.take_if(|when| *when == now).is_none() {
            return Ok(());
        }
        match core {
            Core::Ledger(node) => self.feed_ledger(node, LedgerInput::Tick),
            Core::Elector(node) => self.feed_elector(node, ElectorInput::Tick),
            Core::Home => self.feed_home(HomeInput::Tick),
        }
    }

    fn restart(&mut self, core: Core) {
        self.counts.recoveries += 1;
        self.end_life(core);
        // Half of the downtimes are short.
        let downtime = if self.rng.bool() { 10_000..800_000 } else { 800_000..9_000_000 };
        let downtime = self.rng.u64(downtime);
        self.start_after(downtime, core);
    }

    /// Kills a node's agent and schedules its restart.
    pub(crate) fn crash_agent(&mut self, node: usize) -> Result<(), Violation> {
        if self.nodes[node].ledger.take().is_none() {
            return Ok(());
        }
        self.counts.agent_crashes += 1;
        self.log.line(self.now, format_args!("{:?} agent crashes", self.nodes[node].config.id));
        let host = &mut self.nodes[node];
        host.known_term = codeco_protocol::token::Term::default();
        let snapshot = journals::check_ledger(&host.config, &host.disk, None)?;
        // One crash in four also compacts the journal.
        if self.rng.u8(..) < 64 && !self.nodes[node].disk.is_empty() {
            self.counts.compactions += 1;
            self.nodes[node].disk = snapshot;
        }
        self.restart(Core::Ledger(node));
        Ok(())
    }

    fn start_agent(&mut self, node: usize) -> Result<(), Violation> {
        if self.nodes[node].ledger.is_some() {
            return Ok(());
        }
        // A random incarnation, in case the journal is empty.
        let fresh = Incarnation(u128::from(self.rng.u32(..)) << 96);
        let first_nonce = self.rng.u64(..);
        let host = &mut self.nodes[node];
        host.config.first_nonce = first_nonce;
        let (ledger, out) = Ledger::recover(host.config.clone(), &host.disk, fresh);
        self.shared.oracles.durable.check_commits(node, &ledger)?;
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
        let snapshot = journals::check_elector(&host.config, &host.disk, None)?;
        // One crash in four also compacts the journal.
        if self.rng.u8(..) < 64 && !self.electors[node].disk.is_empty() {
            self.counts.compactions += 1;
            self.electors[node].disk = snapshot;
        }
        self.restart(Core::Elector(node));
        Ok(())
    }

    fn start_elector(&mut self, node: usize) -> Result<(), Violation> {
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
        self.home.view.clear();
        let snapshot = journals::check_home(&self.home.config, &self.home.disk, None)?;
        // One crash in four also compacts the journal.
        if self.rng.u8(..) < 64 {
            self.counts.compactions += 1;
            self.home.disk = snapshot;
        }
        self.restart(Core::Home);
        Ok(())
    }

    fn start_home(&mut self) -> Result<(), Violation> {
        if self.home.home.is_some() {
            return Ok(());
        }
        // The first revision grows with the time, so a later start numbers its revisions higher.
        self.home.config.first_revision = self.now << 16;
        let home = Home::recover(self.home.config.clone(), &self.home.disk);
        self.shared.oracles.durable.check_offers(FIRST_HOME, &home)?;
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
