//! Random fault injection for a schedule, which is one simulated run. Times are in microseconds.
//!
//! Machines are numbered by node, and the one after the last node is the home's. An elector is a node's
//! election core.

use codeco_placement::ledger::LedgerInput;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, MilliCpu};

use crate::engine::clock::Clock;
use crate::engine::invariant::Violation;
use crate::operations::{Weather, leaders};
use crate::places::Scene;
use crate::schedules::event::Event;
use crate::schedules::schedule::Draw;
use crate::schedules::world::World;

impl World {
    /// Returns `true` while every kind of fault occurs.
    pub(crate) fn is_stormy(&self) -> bool {
        self.faults_active && self.shared.setup.weather == Weather::Storm
    }

    /// Injects one random fault and schedules the next.
    pub(crate) fn inject_fault(&mut self) -> Result<(), Violation> {
        if !self.is_stormy() {
            return Ok(());
        }
        let delay = self.rng.u64(100_000..3_000_000);
        self.after(delay, Event::Fault);
        let node = self.rng.usize(0..self.nodes.len());
        // The width of each range is the weight of its fault, out of 16.
        match self.rng.u8(0..16) {
            0..=2 => self.crash_agent(node),
            3..=4 => self.reboot(node),
            5 => self.lose_disk(node),
            6..=8 => {
                let cluster = self.rng.usize(0..self.clusters.len());
                let lead = self.lead_of(cluster).map_or(node, |(at, _)| at);
                let victim = if self.rng.bool() { lead } else { node };
                self.stop_in_order(victim)?;
                self.crash_elector(victim)
            }
            9 => self.crash_home(),
            10..=12 => {
                self.cut_a_link();
                Ok(())
            }
            13..=14 => {
                // The index after the last node is the home's machine.
                let machine = self.rng.usize(0..=self.nodes.len());
                self.isolate(machine);
                Ok(())
            }
            _ => self.change_foreign_use(node),
        }
    }

    /// Reboots a machine, killing everything on it. Its boot clock restarts.
    pub(crate) fn reboot(&mut self, node: usize) -> Result<(), Violation> {
        self.counts.reboots += 1;
        self.log.line(self.now, format_args!("{:?} reboots", self.nodes[node].config.id));
        self.nodes[node].runtime.reboot();
        self.nodes[node].boot += 1;
        self.crash_agent(node)?;
        self.crash_elector(node)?;
        self.clocks[node] = Clock::boot(self.now, &mut self.rng);
        Ok(())
    }

    /// Crashes the agent and erases its journals. Its copies may keep running.
    fn lose_disk(&mut self, node: usize) -> Result<(), Violation> {
        if self.disk_losses_left == 0 || !self.can_spare(node) || self.nodes[node].ledger.is_none() {
            return Ok(());
        }
        let is_lead = self.lead_of(self.nodes[node].cluster).is_some_and(|(lead, _)| lead == node);
        self.counts.lead_disk_losses += u64::from(is_lead);
        self.disk_losses_left -= 1;
        self.counts.disk_losses += 1;
        self.log.line(self.now, format_args!("{:?} loses its disk", self.nodes[node].config.id));
        self.crash_agent(node)?;
        self.nodes[node].disk.clear();
        self.shared.oracles.durable.note_lost_ledger(node);
        self.crash_elector(node)?;
        self.electors[node].disk.clear();
        Ok(())
    }

    pub(crate) fn can_spare(&self, node: usize) -> bool {
        let hosts = self.hosts_of(self.nodes[node].cluster);
        // In a small cluster, a cordon has the other node become the second voter for a moment.
        let has_one_voter = hosts.len() < 3 && !hosts.clone().any(|host| self.is_cordoned(host));
        let journals = hosts.map(|host| (self.nodes[host].config.id, &self.electors[host].disk[..]));
        // A node that an operator has forgotten is about to lose its vote too.
        self.setting.forgotten.is_empty()
            && leaders::can_spare(self.nodes[node].config.id, journals, has_one_voter)
    }

    fn cut_a_link(&mut self) {
        let machines = self.nodes.len() + 1;
        let (from, to) = (self.rng.usize(0..machines), self.rng.usize(0..machines));
        if from == to {
            return;
        }
        self.cut_for_a_while(from, to);
        if self.rng.bool() {
            self.counts.one_way_cuts += 1;
        } else {
            self.counts.two_way_cuts += 1;
            self.cut_for_a_while(to, from);
        }
        self.log.line(self.now, format_args!("link {from} -> {to} is cut"));
    }

    /// Cuts a machine off from all others for a while.
    fn isolate(&mut self, machine: usize) {
        self.counts.isolations += 1;
        self.log.line(self.now, format_args!("machine {machine} is cut off"));
        let span = self.rng.u64(500_000..15_000_000);
        for other in (0..=self.nodes.len()).filter(|other| *other != machine) {
            self.cut_both_ways(machine, other, span);
        }
    }

    pub(crate) fn cut_both_ways(&mut self, a: usize, b: usize, span: u64) {
        for (from, to) in [(a, b), (b, a)] {
            self.network.cut(from, to);
            self.after(span, Event::Heal { from, to });
        }
    }

    fn cut_for_a_while(&mut self, from: usize, to: usize) {
        self.network.cut(from, to);
        let span = self.rng.u64(200_000..15_000_000);
        self.after(span, Event::Heal { from, to });
    }

    /// Changes the resources that foreign pods use on a node.
    fn change_foreign_use(&mut self, node: usize) -> Result<(), Violation> {
        let used = self.rng.u64(0..4) * 100;
        self.nodes[node].foreign = Resources::new(MilliCpu(used), Bytes(used));
        let (capacity, foreign) = (self.nodes[node].capacity.clone(), self.nodes[node].foreign.clone());
        self.feed_ledger(node, LedgerInput::Capacity { capacity, foreign })
    }

    /// Ends the fault phase. Processes that are down restart by themselves within seconds.
    pub(crate) fn end_faults(&mut self) -> Result<(), Violation> {
        self.log.line(self.now, format_args!("faults end"));
        self.faults_active = false;
        self.network.end_faults();
        match self.draw {
            Draw::Workloads => {
                for cluster in 0..self.clusters.len() {
                    self.set_cluster_drained(cluster, false)?;
                }
                self.open_all_nodes()?;
            }
            Draw::Manifests => self.clear_obstacles()?,
        }
        self.compare_snapshots()?;
        self.after(1_000_000, Event::Inspect);
        Ok(())
    }
}
