//! Simulated machines: the state that outlives a process, and the process itself. Times are in microseconds.

use std::collections::BTreeSet;

use codeco_placement::election::elector::{ElectionRecord, ElectorConfig};
use codeco_placement::home::HomeRecord;
use codeco_placement::ledger::{LedgerConfig, LedgerRecord};
use codeco_protocol::gossip::Drains;
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::MilliWatts;

use super::process::Process;
use super::scenario::DeclaredNodeOptions;
use crate::engine::clock::Clock;
use crate::engine::runtime::Runtime;

/// Number of records after which a journal is replaced by a snapshot.
pub(crate) const COMPACT_AT: usize = 2_048;

/// A `down_until` value that marks a machine as permanently down.
pub(crate) const FOREVER: u64 = u64::MAX / 8;

/// A journal on a disk.
#[derive(Debug, Clone)]
pub(crate) struct Journal<R> {
    pub(crate) records: Vec<R>,
    /// Number of records that are certain to survive a crash.
    pub(crate) synced: usize,
    /// True while the unsynced records are being written.
    pub(crate) writing: bool,
    /// Length at which the journal is replaced by a snapshot.
    pub(crate) compact_at: usize,
}

impl<R> Default for Journal<R> {
    fn default() -> Self {
        Self { records: Vec::new(), synced: 0, writing: false, compact_at: COMPACT_AT }
    }
}

impl<R> Journal<R> {
    pub(crate) fn sync(&mut self) {
        self.synced = self.records.len();
        self.writing = false;
    }

    pub(crate) fn replace(&mut self, snapshot: Vec<R>) {
        self.compact_at = COMPACT_AT.max(2 * snapshot.len());
        self.records = snapshot;
        self.sync();
    }

    /// Replaces a long, fully synced journal by a snapshot, and returns `true` if it did. `snapshot` is
    /// `None` while the core is down.
    pub(crate) fn compact(&mut self, snapshot: Option<impl FnOnce() -> Vec<R>>) -> bool {
        if self.records.len() < self.compact_at || self.synced < self.records.len() {
            return false;
        }
        let Some(snapshot) = snapshot else { return false };
        self.replace(snapshot());
        true
    }

    pub(crate) fn clear(&mut self) {
        self.records.clear();
        self.synced = 0;
    }
}

/// The contents and fault state of a machine's disk.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) ledger: Journal<LedgerRecord>,
    pub(crate) election: Journal<ElectionRecord>,
    pub(crate) home: Journal<HomeRecord>,
    /// Remembered members of the machine's cluster.
    pub(crate) peers: BTreeSet<MemberId>,
    /// The orders about drains of clusters that the member has followed.
    pub(crate) drains: Drains,
    /// Writes fail until this time.
    pub(crate) full_until: u64,
    /// Syncs are slow until this time.
    pub(crate) slow_until: u64,
    /// True if the process will crash while writing its next batch.
    pub(crate) tear_next_write: bool,
}

/// The node-specific part of a machine. A hub has none.
#[derive(Debug)]
pub(crate) struct NodePart {
    pub(crate) cluster: usize,
    pub(crate) ledger: LedgerConfig,
    pub(crate) elector: ElectorConfig,
    /// The cluster labels that the node publishes when it leads.
    pub(crate) cluster_labels: Vec<(String, String)>,
    pub(crate) capacity: Resources,
    // Resources used by foreign pods.
    pub(crate) foreign: Resources,
    /// True if the node reports more capacity than it has.
    pub(crate) inflates_capacity: bool,
    pub(crate) runtime: Runtime,
}

impl NodePart {
    /// Overrides the randomly drawn properties with those that the scenario declares.
    pub(crate) fn declare(&mut self, declared: DeclaredNodeOptions, power_w: Option<(u64, u64)>) {
        self.cluster_labels = declared.cluster_labels;
        self.elector.lead.uplink = declared.uplink;
        self.ledger.labels.extend(declared.labels);
        self.ledger.traits = declared.traits;
        self.capacity.memory = declared.memory;
        if let Some((idle, full)) = power_w {
            self.ledger.power = Some((MilliWatts(idle * 1_000), MilliWatts(full * 1_000)));
        }
    }
}

#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) identity: Identity,
    pub(crate) name: String,
    pub(crate) clock: Clock,
    // Number of reboots. Events of earlier boots are ignored.
    pub(crate) boot: u64,
    /// Sequence number of the process. Events of earlier processes are ignored.
    pub(crate) life: u64,
    pub(crate) disk: Disk,
    pub(crate) node: Option<NodePart>,
    pub(crate) process: Option<Box<Process>>,
    /// The process is paused until this time.
    pub(crate) paused_until: u64,
    /// The machine is overloaded until this time.
    pub(crate) slow_until: u64,
    /// The `Echo` fault, during which every batch to this machine is delivered twice: the time at which the
    /// fault ends, and the lag of the second delivery.
    pub(crate) echo: (u64, u64),
    /// The machine stays down until this time.
    pub(crate) down_until: u64,
}

impl Machine {
    /// Returns `true` if the machine is permanently down.
    pub(crate) fn is_gone(&self) -> bool {
        self.process.is_none() && self.down_until >= FOREVER
    }

    pub(crate) fn id(&self) -> MemberId {
        self.identity.id
    }

    pub(crate) fn cluster(&self) -> Option<usize> {
        self.node.as_ref().map(|node| node.cluster)
    }
}

/// Returns the member id of a machine: its index plus one in the top 32 bits, which is easy to read in the
/// log.
pub(crate) fn member_id(host: usize) -> MemberId {
    MemberId((host as u128 + 1) << 96)
}

/// Returns the index of a member's machine.
pub(crate) fn machine_of(member: MemberId) -> usize {
    usize::try_from(member.0 >> 96).unwrap_or(0).wrapping_sub(1)
}
