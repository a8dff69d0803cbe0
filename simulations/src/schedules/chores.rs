//! Things that people do to their machines amid the faults of a schedule: one kind in a schedule, by its seed.

use codeco_placement::election::elector::{ElectionRecord, ElectorConfig};
use codeco_placement::home::HomeRecord;
use codeco_placement::lead::LeadConfig;
use codeco_placement::lease::LeaseConfig;
use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::Workload;

use crate::engine::invariant::Violation;
use crate::schedules::event::Event;
use crate::schedules::world::World;

/// The lease of nodes before or after [`Chore::ChangedLease`].
const LONG_LEASE: Micros = Micros::from_secs(14);

/// See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chore {
    /// The disk of a node is started on another machine, while the original runs on until its lease ends. One copy in four lacks
    /// the ledger's journal.
    CopiedDisk,
    /// The lease is made shorter or longer, node by node.
    ChangedLease,
    /// Services change between `autonomous` and `fence`.
    ChangedPolicy,
    /// A site loses its power, is declared lost, and is switched on again.
    LostSite,
    /// All machines of a site go back to a snapshot.
    SiteSnapshot,
    /// Once the fleet is at rest, the home goes back to a backup.
    HomeBackup,
    /// The same, its keeper is gone, and one site is late.
    HomeBackupAlone,
    /// Once the fleet is at rest, all applications are given to a second home that has not heard of the first.
    SecondHome,
}

impl Chore {
    const ALL: [Self; 8] = [
        Self::CopiedDisk,
        Self::ChangedLease,
        Self::ChangedPolicy,
        Self::LostSite,
        Self::SiteSnapshot,
        Self::HomeBackup,
        Self::HomeBackupAlone,
        Self::SecondHome,
    ];

    /// The chore of a schedule; half of them have none.
    #[must_use]
    pub fn of(seed: u64) -> Option<Self> {
        Self::ALL.get(usize::try_from(seed % 16).ok()?).copied()
    }
}

/// The chore of a world, and what it has put aside.
#[derive(Debug, Default)]
pub(crate) struct Chores {
    pub(crate) kind: Option<Chore>,
    /// Copies on the originals of copied disks, and the end of their leases.
    pub(crate) originals: Vec<(Workload, u64)>,
    /// Disks of the first cluster's nodes.
    snapshot: Vec<(Vec<LedgerRecord>, Vec<ElectionRecord>)>,
    pub(crate) backup: Option<Vec<HomeRecord>>,
    /// The lease that nodes are given one by one.
    next_lease: Micros,
    /// No node is restarted before: a new lead needs some seconds to decide anything.
    rests_until: u64,
    /// A disk has gone back: checkpoints that were left since are lost with it.
    pub(crate) went_back: bool,
    /// The home has gone back and cannot learn what was deleted since.
    pub(crate) home_is_alone: bool,
}

impl Chores {
    /// Time by which faults last longer: under the long lease first copies start late, and waiting one out takes long.
    pub(crate) fn slack(&self) -> u64 {
        if self.kind == Some(Chore::ChangedLease) { 3 * LONG_LEASE.0 / 2 } else { 0 }
    }
}

impl World {
    pub(crate) fn prepare_chore(&mut self, kind: Option<Chore>) {
        self.chores.kind = kind;
        match kind {
            None | Some(Chore::ChangedPolicy) => return,
            Some(Chore::ChangedLease) if self.rng.u8(..3) == 0 => self.chores.next_lease = LONG_LEASE,
            Some(Chore::ChangedLease) => {
                (0..self.nodes.len()).for_each(|node| self.set_lease(node, LONG_LEASE));
            }
            Some(Chore::HomeBackup | Chore::HomeBackupAlone | Chore::SecondHome) => self.start_peer(),
            Some(_) => {}
        }
        let span = self.chores.slack() / 3 + self.rng.u64(3_000_000..7_000_000);
        self.after(span, Event::Chore);
    }

    /// One step of the chore, and the time of the next.
    pub(crate) fn chore(&mut self) -> Result<(), Violation> {
        let Some(kind) = self.chores.kind.filter(|_| self.stormy) else { return Ok(()) };
        let longest =
            if matches!(kind, Chore::CopiedDisk | Chore::ChangedLease) { 3_000_000 } else { 15_000_000 };
        let span = self.rng.u64(longest / 6..longest);
        self.after(span, Event::Chore);
        let node = self.node_for_chore();
        self.log.line(self.now, format_args!("chore {kind:?}"));
        match kind {
            Chore::CopiedDisk => self.copy_disk(node),
            Chore::ChangedLease if self.now < self.chores.rests_until => Ok(()),
            Chore::ChangedLease => self.change_lease(node),
            Chore::LostSite => self.lose_site(self.nodes[node].cluster),
            Chore::SiteSnapshot => self.snapshot_or_restore(),
            Chore::HomeBackup | Chore::HomeBackupAlone => {
                self.chores.backup.get_or_insert_with(|| self.home.disk.clone());
                Ok(())
            }
            Chore::ChangedPolicy | Chore::SecondHome => Ok(()),
        }
    }

    /// Mostly a node with a `fence` copy: chores elsewhere seldom put a rule to the test.
    fn node_for_chore(&mut self) -> usize {
        let has_copy = |node: &usize| self.nodes[*node].runtime.has_fenced();
        let with_copies: Vec<usize> = (0..self.nodes.len()).filter(has_copy).collect();
        let aimed = self.rng.choice(with_copies).filter(|_| self.rng.u8(..4) != 0);
        aimed.unwrap_or_else(|| self.rng.usize(0..self.nodes.len()))
    }

    /// Restarts a node with the next lease. Leads and nodes with `fence` copies come last, and the lead may go while such a
    /// node is cut off: its successor then has another lease than that node.
    fn change_lease(&mut self, node: usize) -> Result<(), Violation> {
        let cluster = self.nodes[node].cluster;
        let lead = self.lead_of(cluster).map(|(at, _)| at);
        let (own, next) =
            (self.nodes[node].config.lease, LeaseConfig::default().at_least(self.chores.next_lease));
        if !self.nodes[node].runtime.has_fenced() || own == next {
            return self.restart_with_next_lease(node);
        }
        let mut others = self.nodes_of(cluster);
        others.retain(|other| *other != node);
        let mut waiting = others.clone();
        waiting.retain(|other| Some(*other) != lead && self.nodes[*other].config.lease != next);
        if waiting.is_empty() {
            self.log.line(
                self.now,
                format_args!("node {node} keeps its lease of {}, and is cut off", own.duration),
            );
            let span = self.rng.u64(LONG_LEASE.0 / 2..LONG_LEASE.0 * 2);
            self.chores.rests_until = self.now + LONG_LEASE.0;
            others.into_iter().for_each(|other| self.cut_both_ways(node, other, span));
            waiting.extend(lead.filter(|_| self.rng.u8(..4) != 0));
        }
        waiting.into_iter().try_for_each(|other| self.restart_with_next_lease(other))
    }

    fn restart_with_next_lease(&mut self, node: usize) -> Result<(), Violation> {
        self.counts.lease_changes += 1;
        self.crash_agent(node)?;
        self.crash_elector(node)?;
        self.set_lease(node, self.chores.next_lease);
        if self.rng.u8(..4) != 0 {
            // An update takes less long than a crash may.
            let down = self.rng.u64(10_000..500_000);
            self.after(down, Event::AgentStart { node, life: self.nodes[node].life });
            self.after(down, Event::ElectorStart { node, life: self.electors[node].life });
        }
        Ok(())
    }

    fn set_lease(&mut self, node: usize, duration: Micros) {
        let lease = LeaseConfig::default().at_least(duration);
        self.nodes[node].config.lease = lease;
        let config = &mut self.electors[node].config;
        let lead = LeadConfig { lease, ..config.lead.clone() };
        *config = ElectorConfig { lost_after: config.lost_after, ..ElectorConfig::new(lead, 0, config.seed) };
    }

    fn copy_disk(&mut self, node: usize) -> Result<(), Violation> {
        self.counts.copied_disks += 1;
        let runtime = &self.nodes[node].runtime;
        let end = self.clocks[node].when(runtime.lease_until());
        let running = runtime.processes().filter(|process| process.runs() && process.is_fenced());
        self.chores.originals.extend(running.map(|process| (process.workload.clone(), end)));
        self.reboot(node)?;
        if self.rng.u8(..4) == 0 {
            self.nodes[node].disk.clear();
            self.nodes[node].told.clear();
        }
        Ok(())
    }

    pub(crate) fn nodes_of(&self, cluster: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].cluster == cluster).collect()
    }

    /// Connections end with the processes at their ends, and so do the messages in them.
    fn switch_off(&mut self, cluster: usize) -> Result<(), Violation> {
        for node in self.nodes_of(cluster) {
            self.reboot(node)?;
            self.drop_messages_of(self.nodes[node].config.id);
        }
        Ok(())
    }

    fn lose_site(&mut self, cluster: usize) -> Result<(), Violation> {
        self.switch_off(cluster)?;
        if self.rng.bool() {
            // Its power is back before its uplink.
            let span = self.rng.u64(8_000_000..20_000_000);
            for node in self.nodes_of(cluster) {
                self.cut_both_ways(node, self.home_machine(), span);
            }
        }
        let (now, mut out) = (self.read_clock(self.home_machine()), Vec::new());
        let Some(home) = &mut self.home.home else { return Ok(()) };
        self.counts.lost_sites += 1;
        home.cluster_lost(now, &self.clusters[cluster].name, &mut out);
        self.carry_home_or_crash(out)
    }

    fn snapshot_or_restore(&mut self) -> Result<(), Violation> {
        let (nodes, snapshot) = (self.nodes_of(0), std::mem::take(&mut self.chores.snapshot));
        if snapshot.is_empty() {
            let disks = |node: usize| (self.nodes[node].disk.clone(), self.electors[node].disk.clone());
            self.chores.snapshot = nodes.into_iter().map(disks).collect();
            return Ok(());
        }
        self.counts.restored_sites += 1;
        self.chores.went_back = true;
        self.switch_off(0)?;
        self.clusters[0].told.clear();
        for (node, (ledger, elector)) in nodes.into_iter().zip(snapshot) {
            (self.nodes[node].disk, self.electors[node].disk) = (ledger, elector);
            self.nodes[node].told.clear();
        }
        Ok(())
    }
}
