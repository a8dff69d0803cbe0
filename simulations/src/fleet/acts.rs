//! Executes acts: the faults, user requests and operator commands of a run.
//!
//! Each act has its own random seed, the field `lot`. Its target and duration depend only on that seed, so
//! that removing one act changes no other. A `host` is the index of a machine; the hubs come first. Times are
//! in microseconds, unless their name ends in `_s`.

use codeco_placement::home::{Home, HomeOutput};
use codeco_placement::ledger::{LedgerInput, Maintenance};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BootTime, Bytes, MilliCpu};

use super::machine::FOREVER;
use super::net::{MILLION, MachineSet};
use super::scenario::{Act, FaultKind};
use super::world::{Core, Event, World};
use crate::engine::invariant::{Invariant, Violation};
use crate::operations::{Environment as _, leaders};
use crate::oracles::Fate;
use crate::places::Scene;

/// Converts seconds to microseconds.
pub(crate) fn micros(seconds: f64) -> u64 {
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let micros = (seconds * 1e6).max(0.0) as u64;
    micros
}

/// Converts microseconds to seconds.
#[allow(clippy::cast_precision_loss)]
pub(crate) fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

impl World {
    pub(crate) fn execute_act(&mut self, act: &Act) -> Result<(), Violation> {
        match act {
            Act::Fault { kind, lot } => {
                if !self.faults_active {
                    return Ok(());
                }
                let mut rng = fastrand::Rng::with_seed(*lot);
                self.counts.faults.count(*kind);
                self.log.line(self.now, format_args!("fault {kind:?}"));
                self.inject_fault(*kind, &mut rng)
            }
            Act::User { lot } if self.faults_active => self.user_request(&mut fastrand::Rng::with_seed(*lot)),
            Act::JumpClocks { lot } if self.faults_active => {
                self.jump_clocks(&mut fastrand::Rng::with_seed(*lot));
                Ok(())
            }
            Act::User { .. } | Act::JumpClocks { .. } => Ok(()),
            // `app` is an application of the scenario, and `copy` one of its instances. `Move` takes that
            // instance's user to a `stop` on its route.
            Act::Apply { app, copy } => self.apply_manifest(*app, *copy),
            Act::Move { app, copy, stop } => self.move_user(*app, *copy, *stop),
            Act::NewApp { lot } => self.new_app(&mut fastrand::Rng::with_seed(*lot)),
            Act::CutClusters { clusters, for_s } => {
                let inside: Vec<usize> =
                    clusters.iter().flat_map(|cluster| self.hosts_of(*cluster)).collect();
                self.cut_off(&inside, micros(*for_s));
                Ok(())
            }
            Act::FailNodes { percent, for_s, lot } => {
                let mut rng = fastrand::Rng::with_seed(*lot);
                self.fail_nodes(*percent, for_s.map(micros), &mut rng)
            }
            // An act whose target does not exist in this fleet is ignored.
            Act::Crash { machine, for_s } if *machine < self.machines.len() => {
                self.crash_for(*machine, micros(*for_s))
            }
            Act::Crash { .. } => Ok(()),
            Act::EmptyHub { hub } if *hub < self.scenario.fleet.hubs => self.empty_hub(*hub),
            Act::EmptyHub { .. } => Ok(()),
            Act::ClusterLost { cluster } if *cluster < self.clusters.len() => self.cluster_lost(*cluster),
            Act::ClusterLost { .. } => Ok(()),
            Act::CutShare { percent, for_s, lot } => {
                let clusters = self.share_of_clusters(*percent, *lot).into_iter();
                let inside: Vec<usize> = clusters.flat_map(|cluster| self.hosts_of(cluster)).collect();
                self.cut_off(&inside, micros(*for_s));
                Ok(())
            }
            Act::LoseClusters { percent, declared_after_s, lot } => {
                for cluster in self.share_of_clusters(*percent, *lot) {
                    self.hosts_of(cluster).try_for_each(|host| self.lose_machine(host))?;
                    self.after(micros(*declared_after_s), Event::Act(Box::new(Act::ClusterLost { cluster })));
                }
                Ok(())
            }
            Act::LoseHub { hub } if *hub < self.scenario.fleet.hubs => self.lose_machine(*hub),
            Act::LoseHub { .. } => Ok(()),
            Act::Converged => {
                self.check_converged()?;
                self.views_differ()
                    .map_or(Ok(()), |problem| Err(Violation::of(Invariant::Converges, problem)))
            }
        }
    }

    /// Draws `percent` of the clusters.
    fn share_of_clusters(&self, percent: f64, lot: u64) -> Vec<usize> {
        let mut clusters: Vec<usize> = (0..self.clusters.len()).collect();
        fastrand::Rng::with_seed(lot).shuffle(&mut clusters);
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
        clusters.truncate((clusters.len() as f64 * percent / 100.0).round() as usize);
        clusters
    }

    fn lose_machine(&mut self, host: usize) -> Result<(), Violation> {
        self.machines[host].down_until = FOREVER;
        self.reboot(host)
    }

    fn random_node(&self, rng: &mut fastrand::Rng) -> usize {
        let hubs = self.scenario.fleet.hubs;
        rng.usize(hubs..self.machines.len())
    }

    /// Injects a fault of `kind`, with a target and a duration (`span`, in microseconds) drawn from `rng`.
    fn inject_fault(&mut self, kind: FaultKind, rng: &mut fastrand::Rng) -> Result<(), Violation> {
        let node = self.random_node(rng);
        let cluster = rng.usize(0..self.clusters.len());
        let span = rng.u64(200_000..12_000_000);
        match kind {
            FaultKind::Crash => self.crash(node),
            FaultKind::CrashLead => {
                let host = self.lead_of(cluster).map_or(node, |(host, _)| host);
                self.crash(host)
            }
            FaultKind::CorePanic => {
                let host = rng.usize(0..self.machines.len());
                let cores = [Core::Ledger, Core::Elector, Core::Home];
                self.fail_core(host, cores[rng.usize(0..cores.len())]);
                Ok(())
            }
            FaultKind::Reboot => {
                self.machines[node].down_until = self.now + rng.u64(500_000..8_000_000);
                self.reboot(node)
            }
            FaultKind::DiskLoss => self.lose_disk(node),
            FaultKind::DiskFull => {
                let host = rng.usize(0..self.machines.len());
                self.machines[host].disk.full_until = self.now + span;
                Ok(())
            }
            FaultKind::DiskSlow => {
                let host = rng.usize(0..self.machines.len());
                self.machines[host].disk.slow_until = self.now + span;
                Ok(())
            }
            FaultKind::TornWrite => {
                // Prefer the lead, which writes the most.
                let host = self.lead_of(cluster).filter(|_| rng.bool()).map_or(node, |(host, _)| host);
                self.machines[host].disk.tear_next_write = true;
                Ok(())
            }
            FaultKind::Pause => {
                let host = rng.usize(0..self.machines.len());
                self.machines[host].paused_until = self.now + span;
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
                let inside: Vec<usize> = self.hosts_of(cluster).collect();
                self.cut_off(&inside, 2 * span);
                Ok(())
            }
            FaultKind::Partition => {
                let inside: Vec<usize> = (0..self.machines.len()).filter(|_| rng.bool()).collect();
                self.cut_off(&inside, span);
                Ok(())
            }
            FaultKind::Flap => {
                let inside: Vec<usize> = self.hosts_of(cluster).collect();
                self.flap(&inside, rng);
                Ok(())
            }
            FaultKind::Echo => {
                // Every message to these nodes arrives a second time, `lag` later. The lag exceeds a
                // reservation's lifetime, so that attempts closed in the meantime are requested again.
                let lag = rng.u64(1_500_000..10_000_000);
                for host in self.hosts_of(cluster) {
                    self.machines[host].echo = (self.now + span, lag);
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
                for (index, machine) in self.hosts_of(cluster).enumerate() {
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
                let Some(node_state) = &mut self.machines[node].node else { return Ok(()) };
                let used = rng.u64(0..4) * 100;
                node_state.foreign = Resources::new(MilliCpu(used), Bytes(used));
                let (capacity, foreign) = (node_state.capacity.clone(), node_state.foreign.clone());
                self.feed_ledger(node, LedgerInput::Capacity { capacity, foreign })
            }
            // The node claims more capacity than it has.
            FaultKind::Liar => {
                if let Some(node_state) = &mut self.machines[node].node {
                    node_state.inflates_capacity = true;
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
        if let Some(recorder) = &mut self.recorder {
            recorder.incidents.on_cut(from, to, self.now + span);
        }
    }

    /// Cuts the machines `inside` off from all others for `span`.
    pub(crate) fn cut_off(&mut self, inside: &[usize], span: u64) {
        let set = MachineSet::of(self.machines.len(), inside.iter().copied());
        let outside: Vec<usize> = (0..self.machines.len()).filter(|host| !set.contains(*host)).collect();
        self.cut(inside, &outside, span);
        self.cut(&outside, inside, span);
    }

    /// Cuts the cluster of the machines `inside` off several times in a row, with short gaps.
    fn flap(&mut self, inside: &[usize], rng: &mut fastrand::Rng) {
        let cluster = self.machines[inside[0]].cluster().unwrap_or(0);
        let mut delay = 0;
        for _ in 0..rng.u32(2..8) {
            if self.now + delay >= self.faults_end {
                return;
            }
            let span = rng.u64(100_000..3_000_000);
            #[allow(clippy::cast_precision_loss)]
            let for_s = span as f64 / 1e6;
            let act = Act::CutClusters { clusters: vec![cluster], for_s };
            self.after(delay, Event::Act(Box::new(act)));
            delay += span + rng.u64(100_000..3_000_000);
        }
    }

    /// Fails `percent` of the nodes at once, for `span` microseconds or, with `None`, permanently.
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
        let count = (nodes.len() as f64 * percent / 100.0).round() as usize;
        let until = span.map_or(FOREVER, |span| self.now + span);
        for host in nodes.into_iter().take(count) {
            self.machines[host].down_until = until;
            self.reboot(host)?;
        }
        Ok(())
    }

    /// Crashes a hub and erases its applications.
    fn empty_hub(&mut self, hub: usize) -> Result<(), Violation> {
        self.crash_for(hub, 500_000)?;
        self.machines[hub].disk.home.clear();
        self.shared.oracles.durable.note_lost_home(hub);
        self.shared.oracles.ownership.note_lost_disk(hub);
        self.shared.oracles.requests.note_lost_disk(hub);
        self.note(hub, format_args!("has lost all it had"));
        Ok(())
    }

    /// Crashes the process and erases its journals. Its copies may keep running.
    fn lose_disk(&mut self, host: usize) -> Result<(), Violation> {
        // Skip a machine that is down, is a home, has a home's records on disk, or is needed for its
        // cluster's records.
        let is_down_or_home = self.machines[host].process.as_ref().is_none_or(|process| process.is_home());
        if is_down_or_home || !self.machines[host].disk.home.records.is_empty() || !self.can_spare(host) {
            return Ok(());
        }
        self.counts.disk_losses += 1;
        self.crash(host)?;
        self.note(host, format_args!("loses its disk"));
        self.erase_promises(host);
        Ok(())
    }

    /// Erases the journals of a node's ledger and elector.
    pub(super) fn erase_promises(&mut self, host: usize) {
        let machine = &mut self.machines[host];
        machine.disk.ledger.clear();
        machine.disk.election.clear();
        self.shared.oracles.durable.note_lost_ledger(host);
    }

    fn can_spare(&self, host: usize) -> bool {
        let Some(cluster) = self.machines[host].cluster() else { return false };
        let journals =
            self.machines[self.hosts_of(cluster)].iter().map(|it| (it.id(), &it.disk.election.records[..]));
        leaders::can_spare(self.machines[host].id(), journals, self.scenario.fleet.nodes < 3)
    }

    /// An operator declares a cluster lost. If the cluster still runs copies, a replica may run twice.
    fn cluster_lost(&mut self, cluster: usize) -> Result<(), Violation> {
        let name = self.clusters[cluster].clone();
        let nodes = self.machines[self.hosts_of(cluster)].iter().filter_map(|machine| machine.node.as_ref());
        for copy in nodes.flat_map(|node| node.runtime.processes()).map(|process| &process.workload) {
            self.shared.oracles.history.note_fates(
                &copy.replica,
                copy.token.mandate,
                &[Fate::FalselyDeclaredLost],
            );
        }
        self.shared.oracles.history.note_declared_lost(self.now, self.hosts_of(cluster));
        self.command_all_homes(|home, now, out| _ = home.cluster_lost(now, &name, out))?;
        self.log.line(self.now, format_args!("operator says {name} is lost"));
        Ok(())
    }

    pub(crate) fn set_cluster_drained(&mut self, cluster: usize, drained: bool) -> Result<(), Violation> {
        self.drained_clusters.insert(cluster);
        let name = self.clusters[cluster].clone();
        self.command_all_homes(|home, now, out| {
            home.drain_cluster(now, &name, drained, out);
        })
    }

    /// Applies an operator's command to every running home that is in use.
    fn command_all_homes(
        &mut self,
        mut command: impl FnMut(&mut Home, BootTime, &mut Vec<HomeOutput>),
    ) -> Result<(), Violation> {
        for host in 0..self.machines.len() {
            let now = self.clock(host);
            let process = self.machines[host].process.as_mut().filter(|it| it.home_feed.fed_at.is_some());
            let Some(home) = process.and_then(|process| process.home.as_mut()) else { continue };
            let mut out = Vec::new();
            command(home, now, &mut out);
            self.execute_home_outputs(host, out)?;
        }
        Ok(())
    }

    /// Ends the fault phase. Processes that are down restart within seconds.
    pub(crate) fn end_faults(&mut self) -> Result<(), Violation> {
        self.log.line(self.now, format_args!("faults end"));
        self.faults_active = false;
        self.net.end_faults();
        for host in 0..self.machines.len() {
            let machine = &mut self.machines[host];
            machine.paused_until = machine.paused_until.min(self.now);
            (machine.slow_until, machine.echo) = (0, (0, 0));
            (machine.disk.full_until, machine.disk.slow_until, machine.disk.tear_next_write) = (0, 0, false);
            if machine.process.is_none() && machine.down_until < FOREVER {
                machine.down_until = 0;
                let life = machine.life;
                let delay = self.rng.u64(0..2_000_000);
                self.after(delay, Event::Start { host, life });
            }
            if let Some(node) = &mut self.machines[host].node {
                node.inflates_capacity = false;
            }
            if self.machines[host].node.is_some() {
                self.set_maintenance(host, Maintenance::Open)?;
            }
        }
        for cluster in self.drained_clusters.clone() {
            self.set_cluster_drained(cluster, false)?;
        }
        self.compare_snapshots()?;
        self.after(100_000, Event::Inspect);
        Ok(())
    }
}
