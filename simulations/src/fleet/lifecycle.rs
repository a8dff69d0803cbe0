//! Starts, crashes and restarts of processes. Recovered state is checked against the messages sent before the
//! crash.
//!
//! A `host` is the index of a machine, and times are in microseconds. The ring is the membership core.

use codeco_membership::{MembershipInput, Ring};
use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::home::{Home, HomeConfig, HomeInput};
use codeco_placement::ledger::{Ledger, LedgerInput};
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::{Identity, Incarnation};

use super::machine::{Machine, machine_of};
use super::netma::SimNetworkMonitor;
use super::process::Process;
use super::world::{Core, Event, World};
use crate::engine::clock::Clock;
use crate::engine::invariant::{Invariant, Violation};
use crate::oracles::journals;
use crate::places::Scene;

/// Number of peers remembered from an earlier life that are dialled at start.
const CONTACTS: usize = 4;

impl World {
    /// Kills a machine's process with all its cores, and schedules its restart.
    pub(crate) fn crash(&mut self, host: usize) -> Result<(), Violation> {
        // Half of the downtimes are short (under 0.8 s), and half last up to 9 s.
        let downtime =
            if self.rng.bool() { self.rng.u64(10_000..800_000) } else { self.rng.u64(800_000..9_000_000) };
        self.crash_for(host, downtime)
    }

    /// Kills a machine's process and restarts it after `downtime` microseconds.
    pub(crate) fn crash_for(&mut self, host: usize, downtime: u64) -> Result<(), Violation> {
        let clock = self.clock(host);
        if self.machines[host].process.is_none() {
            return Ok(());
        }
        let Some(process) = self.machines[host].process.take() else { return Ok(()) };
        let was_leading = process.elector.as_ref().is_some_and(|elector| elector.is_in_charge(clock));
        self.counts.crashes += 1;
        self.counts.lead_crashes += u64::from(was_leading);
        self.counts.hub_crashes += u64::from(self.machines[host].node.is_none());
        self.note(host, format_args!("crashes"));
        if let Some(recorder) = &mut self.recorder {
            recorder.incidents.on_crash(host);
        }
        let machine = &mut self.machines[host];
        machine.life += 1;
        machine.paused_until = 0;
        self.counts.torn += machine.disk.crash(&mut self.rng)?;
        self.compare_recoveries(host)?;
        let when = (self.now + downtime).max(self.machines[host].down_until);
        let life = self.machines[host].life;
        self.queue.push(when, Event::Start { host, life });
        Ok(())
    }

    /// Reboots a machine, killing everything on it. Its boot clock restarts.
    pub(crate) fn reboot(&mut self, host: usize) -> Result<(), Violation> {
        self.counts.reboots += 1;
        self.note(host, format_args!("reboots"));
        let Some(node) = &mut self.machines[host].node else { return self.crash(host) };
        node.runtime.reboot();
        self.machines[host].boot += 1;
        if self.machines[host].process.is_some() {
            self.crash(host)?;
        }
        self.machines[host].clock = Clock::boot(self.now, &mut self.rng);
        Ok(())
    }

    /// Checks that recovery from each of a machine's journals equals recovery from its snapshot.
    fn compare_recoveries(&mut self, host: usize) -> Result<(), Violation> {
        let Machine { node, process, disk, identity, .. } = &self.machines[host];
        if let Some(node) = node {
            self.counts.recoveries += 2;
            journals::check_ledger(
                &node.ledger,
                &disk.ledger.records,
                process.as_ref().and_then(|it| it.ledger.as_ref()),
            )?;
            journals::check_elector(&node.elector, &disk.election.records, None)?;
        }
        self.counts.recoveries += 1;
        journals::check_home(&home_config(identity, 0, 0), &disk.home.records, self.home_at(host)).map(drop)
    }

    /// Starts a machine's process, or postpones that if the machine is still down.
    pub(crate) fn start(&mut self, host: usize) -> Result<(), Violation> {
        if self.machines[host].process.is_some() {
            return Ok(());
        }
        if self.machines[host].down_until > self.now {
            let (when, life) = (self.machines[host].down_until, self.machines[host].life);
            self.queue.push(when, Event::Start { host, life });
            return Ok(());
        }
        let (now, clock) = (self.now, self.clock(host));
        let seed = self.rng.u64(..);
        let machine = &self.machines[host];
        // The start time serves as the number of this life, so a later life has a higher one.
        let ring = Ring::new(self.ring, machine.identity.clone(), now + 1, seed, clock);
        let mut process = Process::new(machine.identity.clone(), &machine.name, now + 1, ring);
        process.network_monitor = self
            .scenario
            .network
            .measured
            .then(|| SimNetworkMonitor::new(machine.identity.id, self.ring.period, clock));
        process.knowledge.publish_fact(clock, &FactKey::Frugal, Fact::Frugal);
        self.machines[host].process = Some(Box::new(process));
        self.note(host, format_args!("starts"));
        if let Some(recorder) = &mut self.recorder {
            recorder.incidents.on_start(host, now);
        }
        if self.draws_manifests() {
            self.publish_surroundings(host);
        }
        self.publish_member(host);
        for core in [Core::Ledger, Core::Elector, Core::Home] {
            self.start_core(host, core)?;
        }
        self.tick_ring(host)?;
        // Dial remembered peers and the hubs.
        let hubs = self.scenario.fleet.hubs;
        let remembered: Vec<_> = self.machines[host].disk.peers.iter().copied().collect();
        let cluster = self.machines[host].identity.cluster().cloned();
        for member in &remembered {
            let identity = Identity { role: self.machines[host].identity.role.clone(), id: *member };
            debug_assert!(cluster.is_some());
            self.feed_ring(host, MembershipInput::Discovered(identity))?;
        }
        let mut contacts: Vec<usize> = remembered.iter().map(|member| machine_of(*member)).collect();
        self.rng.shuffle(&mut contacts);
        for peer in contacts.into_iter().take(CONTACTS) {
            self.dial(host, peer);
        }
        for hub in (0..hubs).filter(|hub| *hub != host) {
            self.dial(host, hub);
        }
        self.schedule_reconcile(host, now + 1_000);
        Ok(())
    }

    /// Starts a core from its journal.
    pub(crate) fn start_core(&mut self, host: usize, core: Core) -> Result<(), Violation> {
        match core {
            Core::Ledger => self.start_ledger(host),
            Core::Elector => self.start_elector(host),
            Core::Home => return self.start_home(host),
        }?;
        self.feed_presence(host, true)
    }

    fn start_ledger(&mut self, host: usize) -> Result<(), Violation> {
        // A random incarnation, in case the journal is empty.
        let fresh = Incarnation(u128::from(self.rng.u32(..)) << 96);
        let first_nonce = self.rng.u64(..);
        let machine = &mut self.machines[host];
        let (Some(process), Some(node)) = (&mut machine.process, &mut machine.node) else { return Ok(()) };
        if process.ledger.is_some() {
            return Ok(());
        }
        node.ledger.first_nonce = first_nonce;
        let (ledger, out) = Ledger::recover(node.ledger.clone(), &machine.disk.ledger.records, fresh);
        self.shared.oracles.durable.check_commits(host, &ledger)?;
        process.ledger = Some(ledger);
        let lead = process.lead;
        let (capacity, foreign) = (node.capacity.clone(), node.foreign.clone());
        let listing = node.runtime.listing();
        self.execute_ledger_outputs(host, out, false)?;
        self.feed_ledger(host, LedgerInput::Capacity { capacity, foreign })?;
        listing.into_iter().try_for_each(|input| self.feed_ledger(host, input))?;
        if let Some(lead) = lead {
            self.feed_ledger(host, LedgerInput::LeadIs(lead))?;
        }
        if !self.faults_active {
            self.feed_ledger(host, LedgerInput::Maintenance(codeco_placement::ledger::Maintenance::Open))?;
        }
        Ok(())
    }

    fn start_elector(&mut self, host: usize) -> Result<(), Violation> {
        if self.draws_manifests() {
            self.set_boot_time(host);
        }
        let now = self.clock(host);
        let fresh = Incarnation(u128::from(self.rng.u32(..)) << 96);
        let first_nonce = self.rng.u64(..);
        let machine = &mut self.machines[host];
        let (Some(process), Some(node)) = (&mut machine.process, &mut machine.node) else { return Ok(()) };
        if process.elector.is_some() {
            return Ok(());
        }
        node.elector.first_nonce = first_nonce;
        let restored = Elector::recover(node.elector.clone(), &machine.disk.election.records, fresh, now);
        let (elector, out) =
            restored.map_err(|error| Violation::of(Invariant::Journal, format!("{error}")))?;
        process.elector = Some(elector);
        process.electorate = None;
        self.execute_elector_outputs(host, out, false)?;
        if self.shared.setup.rules.is_some() {
            self.feed_elector(host, ElectorInput::Rules(self.shared.setup.rules.clone()))?;
        }
        self.feed_elector(host, ElectorInput::Tick)
    }

    fn start_home(&mut self, host: usize) -> Result<(), Violation> {
        let seed = self.rng.u64(..);
        let now = self.now;
        let machine = &mut self.machines[host];
        let Some(process) = &mut machine.process else { return Ok(()) };
        if process.home.is_some() {
            return Ok(());
        }
        // The first revision grows with the time, so a later start numbers its revisions higher.
        let config = home_config(&machine.identity, seed, (now / 1_000) << 16);
        let home = Home::recover(config, &machine.disk.home.records);
        self.shared.oracles.durable.check_offers(host, &home)?;
        process.home = Some(home);
        self.feed_home(host, HomeInput::Tick)?;
        // A hub's keepers may hold applications that its journal lacks.
        if self.machines[host].node.is_none() {
            self.put_home_to_use(host)?;
        }
        self.feed_home_soon(host);
        Ok(())
    }

    pub(crate) fn compare_snapshots(&mut self) -> Result<(), Violation> {
        (0..self.machines.len()).try_for_each(|host| self.compare_recoveries(host))
    }
}

fn home_config(own: &Identity, seed: u64, first_revision: u64) -> HomeConfig {
    HomeConfig { first_revision, remembers_clusters: own.is_hub(), ..HomeConfig::new(own.id, seed) }
}
