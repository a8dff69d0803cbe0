//! The hosts of nodes, electors (election cores) and the home. A host is a simulated process with its disk:
//! the core is `None` while it is down, and the disk outlives it. `tick_at` is the time of the core's next
//! tick.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::election::elector::{ElectionRecord, Elector, ElectorConfig};
use codeco_placement::home::{ClusterFacts, Home, HomeConfig, HomeRecord};
use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerRecord};
use codeco_protocol::ids::{ClusterName, MemberId, ReplicaId};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{MandateId, Term, Token};

use crate::engine::runtime::Runtime;

/// A node: its ledger, disk and runtime.
#[derive(Debug)]
pub(crate) struct NodeHost {
    pub(crate) config: LedgerConfig,
    pub(crate) cluster: usize,
    pub(crate) ledger: Option<Ledger>,
    pub(crate) disk: Vec<LedgerRecord>,
    pub(crate) runtime: Runtime,
    pub(crate) capacity: Resources,
    // Resources used by foreign pods.
    pub(crate) foreign: Resources,
    /// Sequence number of the agent's life. Events of earlier lives are ignored.
    pub(crate) life: u64,
    /// Sequence number of the machine's boot.
    pub(crate) boot: u64,
    pub(crate) tick_at: Option<u64>,
    /// Copies for which the node sent `Committed` and has not journalled `Closed` since.
    pub(crate) reported_commits: BTreeSet<(ReplicaId, Token)>,
    /// The latest term that this agent knows.
    pub(crate) known_term: Term,
}

/// The elector of a node, which may be its cluster's lead, and its disk.
#[derive(Debug)]
pub(crate) struct ElectorHost {
    pub(crate) config: ElectorConfig,
    pub(crate) elector: Option<Elector>,
    pub(crate) disk: Vec<ElectionRecord>,
    pub(crate) life: u64,
    pub(crate) tick_at: Option<u64>,
}

/// Ground truth about a cluster, independent of its current lead.
#[derive(Debug)]
pub(crate) struct ClusterHost {
    pub(crate) name: ClusterName,
    // Number of summaries (reports of the cluster's facts to the home) sent so far.
    pub(crate) summaries: u64,
}

/// The home and its disk.
#[derive(Debug)]
pub(crate) struct HomeHost {
    pub(crate) config: HomeConfig,
    pub(crate) home: Option<Home>,
    pub(crate) disk: Vec<HomeRecord>,
    pub(crate) life: u64,
    pub(crate) tick_at: Option<u64>,
    /// Latest summary of each cluster: number, time of sending, content.
    pub(crate) view: BTreeMap<ClusterName, (u64, u64, ClusterFacts)>,
    /// Mandates offered and not journalled as handed back. The value is the highest term of a lead that
    /// received the offer.
    pub(crate) offered: BTreeMap<(ReplicaId, MandateId), Term>,
}

/// Returns a member id with `number` in its top 32 bits, which is easy to read in the log.
pub(crate) fn member_id(number: u32) -> MemberId {
    MemberId(u128::from(number) << 96)
}
