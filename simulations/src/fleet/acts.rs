//! Executes acts: faults and operator commands. The target and duration of an act depend only on its own seed
//! (`lot`), so that removing one act changes no other.

use codeco_placement::election::elector::RecoveredJournal;
use codeco_placement::election::electorate::Voter;
use codeco_placement::home::{Home, HomeOutput};
use codeco_placement::ledger::{LedgerInput, Maintenance};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BootTime, Bytes, MilliCpu};
use codeco_protocol::workload::PartitionPolicy;

use super::machine::FOREVER;
use super::net::{MILLION, MachineSet};
use super::scenario::{Act, FaultKind};
use super::world::{Core, Event, World};
use crate::engine::invariant::Violation;

/// Converts seconds to microseconds.
pub(crate) fn micros(seconds: f64) -> u64 {
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let micros = (seconds * 1e6).max(0.0) as u64;
    micros
}

impl World {
    pub(crate) fn execute_act(&mut self, act: &Act) -> Result<(), Violation> {
        if self.series.every > 0 && !matches!(act, Act::User { .. }) {
            self.series.timeline.push((super::series::seconds(self.now), act.to_string()));
        }
        match act {
            Act::Fault { kind, lot } => {
                if !self.faults_active {
                    return Ok(());
                }
                let mut lot = fastrand::Rng::with_seed(*lot);
                self.counts.faults.add(*kind);
                self.log.line(self.now, format_args!("fault {kind:?}"));
                self.inject_fault(*kind, &mut lot)
            }
            Act::User { lot } if self.faults_active => self.user_request(&mut fastrand::Rng::with_seed(*lot)),
            Act::User { .. } => Ok(()),
            Act::Apply { app, copy } => self.apply_manifest(*app, *copy),
            Act::Move { app, copy, stop } => self.move_user(*app, *copy, *stop),
            Act::NewApp { lot } => self.new_app(&mut fastrand::Rng::with_seed(*lot)),
            Act::CutClusters { clusters, for_s } => {
                let inside: Vec<usize> =
                    clusters.iter().flat_map(|cluster| self.nodes_of(*cluster)).collect();
                self.cut_off(&inside, micros(*for_s));
                Ok(())
            }
            Act::FailNodes { percent, for_s, lot } => {
                let mut lot = fastrand::Rng::with_seed(*lot);
                self.fail_nodes(*percent, for_s.map(micros), &mut lot)
            }
            Act::Crash { machine, for_s } if *machine < self.machines.len() => {
                self.crash_for(*machine, micros(*for_s))
            }
            Act::Crash { .. } => Ok(()),
            Act::EmptyHub { hub } if *hub < self.scenario.fleet.hubs => self.empty_hub(*hub),
            Act::EmptyHub { .. } => Ok(()),
            Act::ClusterLost { cluster } if *cluster < self.clusters.len() => self.cluster_lost(*cluster),
            Act::ClusterLost { .. } => Ok(()),
        }
    }

    fn random_node(&self, rng: &mut fastrand::Rng) -> usize {
        let hubs = self.scenario.fleet.hubs;
        rng.usize(hubs..self.machines.len())
    }

    fn inject_fault(&mut self, kind: FaultKind, rng: &mut fastrand::Rng) -> Result<(), Violation> {
        let node = self.random_node(rng);
        let cluster = rng.usize(0..self.clusters.len());
        let span = rng.u64(200_000..12_000_000);
        match kind {
            FaultKind::Crash => self.crash(node),
            FaultKind::CrashLead => {
                let at = self.lead_of(cluster).map_or(node, |(at, _)| at);
                self.crash(at)
            }
            FaultKind::CorePanic => {
                let at = rng.usize(0..self.machines.len());
                let cores = [Core::Ledger, Core::Elector, Core::Home];
                self.fail_core(at, cores[rng.usize(0..cores.len())]);
                Ok(())
            }
            FaultKind::Reboot => {
                self.machines[node].down_until = self.now + rng.u64(500_000..8_000_000);
                self.reboot(node)
            }
            FaultKind::DiskLoss => self.lose_disk(node),
            FaultKind::DiskFull => {
                let at = rng.usize(0..self.machines.len());
                self.machines[at].disk.full_until = self.now + span;
                Ok(())
            }
            FaultKind::DiskSlow => {
                let at = rng.usize(0..self.machines.len());
                self.machines[at].disk.slow_until = self.now + span;
                Ok(())
            }
            FaultKind::TornWrite => {
                // Leads write most.
                let at = self.lead_of(cluster).filter(|_| rng.bool()).map_or(node, |(at, _)| at);
                self.machines[at].disk.tear_next_write = true;
                Ok(())
            }
            FaultKind::Pause => {
                let at = rng.usize(0..self.machines.len());
                self.machines[at].paused_until = self.now + span;
                Ok(())
            }
            FaultKind::Overload => {
                self.machines[node].slow_until = self.now + span;
                Ok(())
            }
            FaultKind::CutOneWay | FaultKind::CutBothWays => {
                let (a, b) = (rng.usize(0..self.machines.len()), rng.usize(0..self.machines.len()));
                if a != b {
                    self.cut(&[a], &[b], span);
                    if kind == FaultKind::CutBothWays {
                        self.cut(&[b], &[a], span);
                    }
                }
                Ok(())
            }
            FaultKind::Isolate => {
                self.cut_off(&[rng.usize(0..self.machines.len())], span);
                Ok(())
            }
            FaultKind::CutCluster => {
                let inside: Vec<usize> = self.nodes_of(cluster).collect();
                self.cut_off(&inside, 2 * span);
                Ok(())
            }
            FaultKind::Partition => {
                let inside: Vec<usize> = (0..self.machines.len()).filter(|_| rng.bool()).collect();
                self.cut_off(&inside, span);
                Ok(())
            }
            FaultKind::Flap => {
                let inside: Vec<usize> = self.nodes_of(cluster).collect();
                self.flap(&inside, rng);
                Ok(())
            }
            FaultKind::Echo => {
                // The lag exceeds a reservation's lifetime, so that attempts closed in the meantime are
                // requested again.
                let lag = rng.u64(1_500_000..10_000_000);
                for at in self.nodes_of(cluster) {
                    self.machines[at].echo = (self.now + span, lag);
                }
                Ok(())
            }
            FaultKind::Loss => {
                // Up to a third of all packets. A later fault may replace this rate.
                self.net.loss = rng.u32(50_000..MILLION / 3);
                Ok(())
            }
            FaultKind::HubCrash if self.scenario.fleet.hubs > 0 => {
                let hub = rng.usize(0..self.scenario.fleet.hubs);
                self.crash_for(hub, rng.u64(200_000..15_000_000))
            }
            FaultKind::HubCrash => Ok(()),
            FaultKind::RollingRestart => {
                let pause = rng.u64(200_000..3_000_000);
                for (index, machine) in self.nodes_of(cluster).enumerate() {
                    let act = Act::Crash { machine, for_s: 0.3 };
                    self.after(pause * index as u64, Event::Act(Box::new(act)));
                }
                Ok(())
            }
            FaultKind::MassFailure => {
                let percent = rng.f64() * 80.0;
                self.fail_nodes(percent, Some(span), rng)
            }
            FaultKind::ForeignUse => {
                let Some(part) = &mut self.machines[node].node else { return Ok(()) };
                let used = rng.u64(0..4) * 100;
                part.foreign = Resources::new(MilliCpu(used), Bytes(used));
                let (capacity, foreign) = (part.capacity.clone(), part.foreign.clone());
                self.feed_ledger(node, LedgerInput::Capacity { capacity, foreign })
            }
            FaultKind::Liar => {
                if let Some(part) = &mut self.machines[node].node {
                    part.inflates_capacity = true;
                }
                Ok(())
            }
        }
    }

    /// Drops all traffic from the machines `from` to the machines `to` for `span`.
    fn cut(&mut self, from: &[usize], to: &[usize], span: u64) {
        let count = self.machines.len();
        let cut = self
            .net
            .cut(MachineSet::of(count, from.iter().copied()), MachineSet::of(count, to.iter().copied()));
        self.log.line(self.now, format_args!("cut {cut} from {from:?} to {to:?}"));
        self.after(span, Event::Heal { cut });
        self.watch_cut_links();
    }

    /// Cuts the machines `inside` off from all others for `span`.
    pub(crate) fn cut_off(&mut self, inside: &[usize], span: u64) {
        let outside: Vec<usize> = (0..self.machines.len()).filter(|at| !inside.contains(at)).collect();
        self.cut(inside, &outside, span);
        self.cut(&outside, inside, span);
    }

    fn flap(&mut self, inside: &[usize], rng: &mut fastrand::Rng) {
        let first = self.machines[inside[0]].cluster().unwrap_or(0);
        let mut wait = 0;
        for _ in 0..rng.u32(2..8) {
            if self.now + wait >= self.faults_end {
                return;
            }
            let span = rng.u64(100_000..3_000_000);
            #[allow(clippy::cast_precision_loss)]
            let for_s = span as f64 / 1e6;
            let act = Act::CutClusters { clusters: vec![first], for_s };
            self.after(wait, Event::Act(Box::new(act)));
            wait += span + rng.u64(100_000..3_000_000);
        }
    }

    /// Fails `percent` of the nodes at once.
    fn fail_nodes(
        &mut self,
        percent: f64,
        span: Option<u64>,
        rng: &mut fastrand::Rng,
    ) -> Result<(), Violation> {
        let hubs = self.scenario.fleet.hubs;
        let mut nodes: Vec<usize> = (hubs..self.machines.len()).collect();
        rng.shuffle(&mut nodes);
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
        let many = (nodes.len() as f64 * percent / 100.0).round() as usize;
        let until = span.map_or(FOREVER, |span| self.now + span);
        for at in nodes.into_iter().take(many) {
            self.machines[at].down_until = until;
            self.reboot(at)?;
        }
        Ok(())
    }

    fn empty_hub(&mut self, hub: usize) -> Result<(), Violation> {
        self.crash_for(hub, 500_000)?;
        let machine = &mut self.machines[hub];
        machine.disk.home.clear();
        machine.offered.clear();
        self.note(hub, format_args!("has lost all it had"));
        Ok(())
    }

    /// Crashes the process and erases its journals. Its copies may keep running.
    fn lose_disk(&mut self, at: usize) -> Result<(), Violation> {
        let speaks = self.machines[at].process.as_ref().is_none_or(|process| process.is_home());
        if speaks || !self.machines[at].disk.home.records.is_empty() || !self.can_spare(at) {
            return Ok(());
        }
        self.counts.disk_losses += 1;
        self.crash(at)?;
        self.note(at, format_args!("loses its disk"));
        let machine = &mut self.machines[at];
        machine.disk.ledger.clear();
        machine.disk.election.clear();
        if let Some(node) = &mut machine.node {
            node.reported_commits.clear();
        }
        Ok(())
    }

    /// Returns `true` if the cluster's records and votes survive the loss of this disk. That holds if the
    /// node is no voter, or if the voters agree on the electorate, a majority remains without this node, and
    /// no other voter is lost already.
    fn can_spare(&self, at: usize) -> bool {
        let Some(cluster) = self.machines[at].cluster() else { return false };
        let known: Vec<_> = self
            .nodes_of(cluster)
            .filter_map(|at| {
                RecoveredJournal::read(&self.machines[at].disk.election.records)
                    .ok()
                    .map(|written| (at, written))
            })
            .collect();
        let voting = known.iter().filter_map(|(at, written)| {
            let voter = Voter { member: self.machines[*at].id(), incarnation: written.incarnation? };
            let electorate = written.electorate.as_ref()?;
            electorate.contains(voter).then_some((*at, electorate))
        });
        let voting: Vec<_> = voting.collect();
        let Some((_, newest)) = voting.iter().max_by_key(|(_, electorate)| electorate.version()) else {
            return false;
        };
        // An electorate of two can spare neither voter, so a node about to become the second voter cannot be
        // spared either.
        if !voting.iter().any(|(voter, _)| *voter == at) {
            return self.scenario.fleet.nodes < 3 || newest.size() >= 3;
        }
        let agreed = voting.iter().filter(|(_, electorate)| electorate == newest).count();
        newest.size() >= 3 && agreed == newest.size()
    }

    /// An operator declares a cluster lost. If the cluster still runs copies, a replica may run twice.
    fn cluster_lost(&mut self, cluster: usize) -> Result<(), Violation> {
        let name = self.clusters[cluster].clone();
        let held: Vec<ReplicaId> = self
            .nodes_of(cluster)
            .filter_map(|at| self.machines[at].node.as_ref())
            .flat_map(|node| node.runtime.processes())
            .filter(|process| process.workload.spec.partition == PartitionPolicy::Fence)
            .map(|process| process.workload.replica.clone())
            .collect();
        self.oracles.single.excused.extend(held);
        self.command_all_homes(|home, now, out| {
            home.cluster_lost(now, &name, out);
        })?;
        self.log.line(self.now, format_args!("operator says {name} is lost"));
        Ok(())
    }

    pub(crate) fn set_maintenance(&mut self, at: usize, upkeep: Maintenance) -> Result<(), Violation> {
        let Some(node) = &mut self.machines[at].node else { return Ok(()) };
        node.drained |= upkeep == Maintenance::Draining;
        self.counts.drains += u64::from(upkeep != Maintenance::Open);
        self.feed_ledger(at, LedgerInput::Maintenance(upkeep))
    }

    pub(crate) fn set_cluster_drained(&mut self, cluster: usize, drained: bool) -> Result<(), Violation> {
        let name = self.clusters[cluster].clone();
        self.command_all_homes(|home, now, out| {
            home.drain_cluster(now, &name, drained, out);
        })
    }

    /// Applies an operator's command to every running home.
    fn command_all_homes(
        &mut self,
        mut command: impl FnMut(&mut Home, BootTime, &mut Vec<HomeOutput>),
    ) -> Result<(), Violation> {
        for at in 0..self.machines.len() {
            let now = self.read_clock(at);
            let process = self.machines[at].process.as_mut();
            let Some(home) = process.and_then(|process| process.home.as_mut()) else { continue };
            let mut out = Vec::new();
            command(home, now, &mut out);
            self.execute_home_outputs(at, out)?;
        }
        Ok(())
    }

    /// Ends the fault phase. Processes that are down restart within seconds.
    pub(crate) fn end_faults(&mut self) -> Result<(), Violation> {
        self.log.line(self.now, format_args!("faults end"));
        self.series.timeline.push((super::series::seconds(self.now), "faults end".to_owned()));
        self.faults_active = false;
        self.net.end_faults();
        for at in 0..self.machines.len() {
            let machine = &mut self.machines[at];
            machine.paused_until = machine.paused_until.min(self.now);
            (machine.slow_until, machine.echo) = (0, (0, 0));
            (machine.disk.full_until, machine.disk.slow_until, machine.disk.tear_next_write) = (0, 0, false);
            if machine.process.is_none() && machine.down_until < FOREVER {
                machine.down_until = 0;
                let life = machine.life;
                let span = self.rng.u64(0..2_000_000);
                self.after(span, Event::Start { at, life });
            }
            if let Some(node) = &mut self.machines[at].node {
                node.inflates_capacity = false;
            }
            if self.machines[at].node.is_some() {
                self.set_maintenance(at, Maintenance::Open)?;
            }
        }
        for cluster in 0..self.clusters.len() {
            self.set_cluster_drained(cluster, false)?;
        }
        self.compare_snapshots()?;
        self.after(100_000, Event::Inspect);
        Ok(())
    }
}
