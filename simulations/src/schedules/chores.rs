//! Operator actions («chores») that happen amid the faults of a schedule, which is one simulated run. The
//! seed selects one kind per schedule.
//!
//! A site is a cluster, and times are in microseconds.

use codeco_placement::election::elector::{ElectionRecord, ElectorConfig};
use codeco_placement::home::HomeRecord;
use codeco_placement::lead::LeadConfig;
use codeco_placement::ledger::LedgerRecord;
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::units::Micros;

use crate::engine::invariant::Violation;
use crate::operations::Environment;
use crate::oracles::Restore;
use crate::places::Scene;
use crate::schedules::environment::FIRST_HOME;
use crate::schedules::event::Event;
use crate::schedules::hosts::Core;
use crate::schedules::world::World;

/// The longer of the two leases between which [`Chore::ChangedLease`] switches.
const LONG_LEASE: Micros = Micros::from_secs(14);

/// A kind of operator action that a schedule includes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chore {
    /// A node's disk is cloned and started on another machine, while the original runs until its lease ends.
    /// One clone in four lacks the ledger's journal.
    CopiedDisk,
    /// The lease is made shorter or longer, node by node.
    ChangedLease,
    /// Services change between `autonomous` and `fence`.
    ChangedPolicy,
    /// A site loses power, is declared lost, and is switched on again.
    LostSite,
    /// All machines of a site are restored from a snapshot.
    SiteSnapshot,
    /// Once the fleet has converged, the home is restored from a backup.
    HomeBackup,
    /// Like `HomeBackup`, but the home's keeper is gone and one site answers late.
    HomeBackupAlone,
    /// Once the fleet has converged, all applications are applied to a second home that does not know the
    /// first.
    SecondHome,
    /// The Nodes of lost members are deleted. Once the fleet has converged, all nodes of a cluster are replaced
    /// in turn.
    ReplacedNodes,
    /// Once the fleet has converged, the only voter of two nodes dies and is replaced. It returns with its disk, and
    /// later restarts without a network.
    ReturningVoter,
}

impl Chore {
    const ALL: [Self; 10] = [
        Self::CopiedDisk,
        Self::ChangedLease,
        Self::ChangedPolicy,
        Self::LostSite,
        Self::SiteSnapshot,
        Self::HomeBackup,
        Self::HomeBackupAlone,
        Self::SecondHome,
        Self::ReplacedNodes,
        Self::ReturningVoter,
    ];

    /// Returns the chore for a seed. Many seeds have none, because `ALL` covers 10 of the 16 remainders.
    #[must_use]
    pub fn for_seed(seed: u64) -> Option<Self> {
        Self::ALL.get(usize::try_from(seed % 16).ok()?).copied()
    }
}

/// The operator action of a schedule, if it has one, and the state that the action keeps.
#[derive(Debug, Default)]
pub(crate) struct ChoreState {
    pub(crate) kind: Option<Chore>,
    /// Snapshot of the disks of the first cluster's nodes.
    snapshot: Vec<(Vec<LedgerRecord>, Vec<ElectionRecord>)>,
    // The backup of the home's journal, once it is taken.
    pub(crate) backup: Option<Vec<HomeRecord>>,
    /// The new lease duration, rolled out node by node.
    next_lease: Micros,
    /// No node is restarted before this time, because a new lead needs some seconds to decide anything.
    no_restarts_until: u64,
    /// True if a disk was restored from a snapshot, which loses the checkpoints recorded since.
    pub(crate) disk_restored: bool,
    /// True if the home was restored without a keeper, so it cannot learn which applications were deleted
    /// since.
    pub(crate) home_is_alone: bool,
    /// The voter that was replaced, and the node that took its place.
    pub(crate) replaced_voter: Option<(usize, usize)>,
}

impl ChoreState {
    /// Returns the extra duration of the fault phase: one and a half long leases for `ChangedLease`. With the
    /// long lease, the first copies start late, and waiting a lease out takes long.
    pub(crate) fn extra_fault_time(&self) -> u64 {
        if self.kind == Some(Chore::ChangedLease) { 3 * LONG_LEASE.0 / 2 } else { 0 }
    }
}

impl World {
    /// Sets up the chore and schedules its first step.
    pub(crate) fn prepare_chore(&mut self, kind: Option<Chore>) {
        self.chores.kind = kind;
        match kind {
            None | Some(Chore::ChangedPolicy | Chore::ReturningVoter) => return,
            // One run in three lengthens the lease; the others start with the long lease and shorten it.
            Some(Chore::ChangedLease) if self.rng.u8(..3) == 0 => self.chores.next_lease = LONG_LEASE,
            Some(Chore::ChangedLease) => {
                (0..self.nodes.len()).for_each(|node| self.set_lease(node, LONG_LEASE));
            }
            Some(Chore::HomeBackup | Chore::HomeBackupAlone | Chore::SecondHome) => self.start_peer(),
            Some(_) => {}
        }
        let delay = self.chores.extra_fault_time() / 3 + self.rng.u64(3_000_000..7_000_000);
        self.after(delay, Event::Chore);
    }

    /// Performs one step of the chore and schedules the next.
    pub(crate) fn step_chore(&mut self) -> Result<(), Violation> {
        let Some(kind) = self.chores.kind.filter(|_| self.faults_active) else { return Ok(()) };
        let longest = if matches!(kind, Chore::CopiedDisk | Chore::ChangedLease | Chore::ReplacedNodes) {
            3_000_000
        } else {
            15_000_000
        };
        let delay = self.rng.u64(longest / 6..longest);
        self.after(delay, Event::Chore);
        let node = self.node_for_chore();
        self.log.line(self.now, format_args!("chore {kind:?}"));
        match kind {
            Chore::CopiedDisk => self.clone_disk(node),
            Chore::ChangedLease if self.now < self.chores.no_restarts_until => Ok(()),
            Chore::ChangedLease => self.change_lease(node),
            Chore::LostSite => self.lose_site(self.nodes[node].cluster),
            Chore::SiteSnapshot => self.snapshot_or_restore(),
            Chore::HomeBackup | Chore::HomeBackupAlone => {
                self.chores.backup.get_or_insert_with(|| self.home.disk.clone());
                Ok(())
            }
            Chore::ReplacedNodes => self.delete_lost_nodes(self.nodes[node].cluster),
            Chore::ChangedPolicy | Chore::SecondHome | Chore::ReturningVoter => Ok(()),
        }
    }

    /// Picks a node, three times in four one with a `fence` copy, because chores on other nodes seldom test a
    /// safety rule.
    fn node_for_chore(&mut self) -> usize {
        let has_copy = |node: &usize| self.nodes[*node].runtime.has_fenced();
        let with_copies: Vec<usize> = (0..self.nodes.len()).filter(has_copy).collect();
        let preferred = self.rng.choice(with_copies).filter(|_| self.rng.u8(..4) != 0);
        preferred.unwrap_or_else(|| self.rng.usize(0..self.nodes.len()))
    }

    /// Rolls the new lease out, starting from `node`.
    ///
    /// The aim is a lead whose lease differs from that of a node with a `fence` copy. There are three cases:
    ///
    /// 1. `node` has no `fence` copy, or has the new lease already: it restarts.
    /// 2. Other nodes, apart from the lead, have the old lease: they restart.
    /// 3. Otherwise `node` is cut off, and three times in four the lead restarts.
    fn change_lease(&mut self, node: usize) -> Result<(), Violation> {
        let cluster = self.nodes[node].cluster;
        let lead = self.lead_of(cluster).map(|(at, _)| at);
        let (current, next) =
            (self.nodes[node].config.lease, LeaseConfig::default().at_least(self.chores.next_lease));
        if !self.nodes[node].runtime.has_fenced() || current == next {
            return self.restart_with_next_lease(node);
        }
        let mut others = Vec::from_iter(self.hosts_of(cluster));
        others.retain(|other| *other != node);
        let mut to_restart = others.clone();
        to_restart.retain(|other| Some(*other) != lead && self.nodes[*other].config.lease != next);
        if to_restart.is_empty() {
            self.log.line(
                self.now,
                format_args!("node {node} keeps its lease of {}, and is cut off", current.duration),
            );
            let span = self.rng.u64(LONG_LEASE.0 / 2..LONG_LEASE.0 * 2);
            self.chores.no_restarts_until = self.now + LONG_LEASE.0;
            others.into_iter().for_each(|other| self.cut_both_ways(node, other, span));
            to_restart.extend(lead.filter(|_| self.rng.u8(..4) != 0));
        }
        to_restart.into_iter().try_for_each(|other| self.restart_with_next_lease(other))
    }

    fn restart_with_next_lease(&mut self, node: usize) -> Result<(), Violation> {
        self.counts.lease_changes += 1;
        self.crash_agent(node)?;
        self.crash_elector(node)?;
        self.set_lease(node, self.chores.next_lease);
        if self.rng.u8(..4) != 0 {
            // An update has a shorter downtime than a crash may have.
            let downtime = self.rng.u64(10_000..500_000);
            self.start_after(downtime, Core::Ledger(node));
            self.start_after(downtime, Core::Elector(node));
        }
        Ok(())
    }

    fn set_lease(&mut self, node: usize, duration: Micros) {
        let lease = LeaseConfig::default().at_least(duration);
        self.nodes[node].config.lease = lease;
        let config = &mut self.electors[node].config;
        let lead = LeadConfig { lease, ..config.lead.clone() };
        // The 0 is the first nonce, which is set anew when the elector starts.
        *config = ElectorConfig { lost_after: config.lost_after, ..ElectorConfig::new(lead, 0, config.seed) };
    }

    /// Simulates a cloned disk: the node reboots as the clone, while its `fence` copies count as running
    /// until their lease ends.
    fn clone_disk(&mut self, node: usize) -> Result<(), Violation> {
        self.counts.copied_disks += 1;
        let runtime = &self.nodes[node].runtime;
        let lease_end = self.clocks[node].true_time_of(runtime.lease_until());
        let running = runtime.processes().filter(|process| process.runs() && process.needs_lease());
        running.for_each(|it| self.shared.oracles.single.note_original(node, it.workload.clone(), lease_end));
        self.reboot(node)?;
        // One clone in four lacks the ledger's journal.
        if self.rng.u8(..4) == 0 {
            self.nodes[node].disk.clear();
            self.shared.oracles.durable.note_lost_ledger(node);
        }
        Ok(())
    }

    /// Reboots all nodes of a cluster. Their connections close, so messages in flight are dropped.
    fn switch_off(&mut self, cluster: usize) -> Result<(), Violation> {
        for node in self.hosts_of(cluster) {
            self.reboot(node)?;
            self.drop_messages_of(self.nodes[node].config.id);
        }
        Ok(())
    }

    pub(crate) fn lose_site(&mut self, cluster: usize) -> Result<(), Violation> {
        self.switch_off(cluster)?;
        if self.rng.bool() {
            // The site's power returns before its uplink does.
            let span = self.rng.u64(8_000_000..20_000_000);
            for node in self.hosts_of(cluster) {
                self.cut_both_ways(node, self.home_machine(), span);
            }
        }
        let name = self.clusters[cluster].name.clone();
        self.shared.oracles.history.note_declared_lost(self.now, self.hosts_of(cluster));
        self.counts.lost_sites += u64::from(self.home.home.is_some());
        self.command_home(FIRST_HOME, |home, now, out| home.cluster_lost(now, &name, out)).map(drop)
    }

    /// Takes a snapshot of the first cluster's disks, or restores it if there is one.
    fn snapshot_or_restore(&mut self) -> Result<(), Violation> {
        let (nodes, snapshot) = (self.hosts_of(0), std::mem::take(&mut self.chores.snapshot));
        if snapshot.is_empty() {
            let disks = |node: usize| (self.nodes[node].disk.clone(), self.electors[node].disk.clone());
            self.chores.snapshot = nodes.into_iter().map(disks).collect();
            return Ok(());
        }
        self.counts.restored_sites += 1;
        self.chores.disk_restored = true;
        self.switch_off(0)?;
        self.shared.oracles.leaders.forget(0);
        self.shared.oracles.single.note_restore(Restore::Cluster(0));
        for (node, (ledger, elector)) in nodes.into_iter().zip(snapshot) {
            (self.nodes[node].disk, self.electors[node].disk) = (ledger, elector);
            self.shared.oracles.durable.note_lost_ledger(node);
        }
        Ok(())
    }
}
