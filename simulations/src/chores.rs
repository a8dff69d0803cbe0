//! Things that people do to their machines amid the faults of a schedule: one kind in a schedule, by its seed.

use codeco_placement::election::elector::{ElectionRecord, ElectorConfig};
use codeco_placement::home::HomeRecord;
use codeco_placement::lead::LeadConfig;
use codeco_placement::lease::LeaseConfig;
use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::Workload;

use crate::invariant::Violation;
use crate::queue::Event;
use crate::world::World;

/// The lease of nodes before or after [`Chore::ChangedLease`].
pub(crate) const LONG_LEASE: Micros = Micros::from_secs(9);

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
    /// The same, and its keeper is gone.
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
    /// A disk has gone back: checkpoints that were left since are lost with it.
    pub(crate) went_back: bool,
    /// The home has gone back and cannot learn what was deleted since.
    pub(crate) home_is_alone: bool,
}

impl World {
    pub(crate) fn prepare_chore(&mut self, kind: Option<Chore>) {
        self.chores.kind = kind;
        match kind {
            None | Some(Chore::ChangedPolicy) => return,
            Some(Chore::ChangedLease) if self.rng.bool() => self.chores.next_lease = LONG_LEASE,
            Some(Chore::ChangedLease) => {
                (0..self.nodes.len()).for_each(|node| self.set_lease(node, LONG_LEASE));
            }
            Some(Chore::HomeBackup | Chore::HomeBackupAlone | Chore::SecondHome) => self.start_peer(),
            Some(_) => {}
        }
        let span = self.rng.u64(3_000_000..7_000_000);
        self.after(span, Event::Chore);
    }

    /// One step of the chore, and the time of the next.
    pub(crate) fn chore(&mut self) -> Result<(), Violation> {
        let Some(kind) = self.chores.kind.filter(|_| self.stormy) else { return Ok(()) };
        let longest =
            if matches!(kind, Chore::CopiedDisk | Chore::ChangedLease) { 3_000_000 } else { 15_000_000 };
        let span = self.rng.u64(longest / 6..longest);
        self.after(span, Event::Chore);
        let node = self.rng.usize(0..self.nodes.len());
        self.log.line(self.now, format_args!("chore {kind:?}"));
        match kind {
            Chore::CopiedDisk => self.copy_disk(node),
            Chore::ChangedLease => {
                self.counts.lease_changes += 1;
                self.crash_agent(node)?;
                self.crash_elector(node)?;
                self.set_lease(node, self.chores.next_lease);
                Ok(())
            }
            Chore::LostSite => self.lose_site(self.nodes[node].cluster),
            Chore::SiteSnapshot => self.snapshot_or_restore(),
            Chore::HomeBackup | Chore::HomeBackupAlone => {
                self.chores.backup.get_or_insert_with(|| self.home.disk.clone());
                Ok(())
            }
            Chore::ChangedPolicy | Chore::SecondHome => Ok(()),
        }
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

    fn nodes_of(&self, cluster: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].cluster == cluster).collect()
    }

    /// Connections end with the processes at their ends, and so do the messages in them.
    fn switch_off(&mut self, cluster: usize) -> Result<(), Violation> {
        for node in self.nodes_of(cluster) {
            self.reboot(node)?;
            self.queue.drop_messages_of(self.nodes[node].config.id);
        }
        Ok(())
    }

    fn lose_site(&mut self, cluster: usize) -> Result<(), Violation> {
        self.switch_off(cluster)?;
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
