//! The hosts of nodes, electors (election cores) and the home. A host is a simulated process with its disk:
//! the core is `None` while it is down, and the disk outlives it.

use std::collections::BTreeMap;

use codeco_placement::election::elector::{ElectionRecord, Elector, ElectorConfig};
use codeco_placement::home::{ClusterFacts, Home, HomeConfig, HomeRecord};
use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerRecord};
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Term;

use crate::engine::runtime::Runtime;

/// A core that crashes and restarts alone. A number is the index of its node.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Core {
    Ledger(usize),
    Elector(usize),
    Home,
}

/// The time between a core's start and its crash.
#[derive(Debug, Default)]
pub(crate) struct Life {
    /// Events of earlier lives are ignored.
    pub(crate) number: u64,
    pub(crate) next_tick: Option<u64>,
}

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
    pub(crate) life: Life,
    /// Sequence number of the machine's boot.
    pub(crate) boot: u64,
    /// The latest term that this agent knows.
    pub(crate) known_term: Term,
}

/// The elector of a node, which may be its cluster's lead, and its disk.
#[derive(Debug)]
pub(crate) struct ElectorHost {
    pub(crate) config: ElectorConfig,
    pub(crate) elector: Option<Elector>,
    pub(crate) disk: Vec<ElectionRecord>,
    pub(crate) life: Life,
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
    pub(crate) life: Life,
    /// Latest summary of each cluster: number, time of sending, content.
    pub(crate) view: BTreeMap<ClusterName, (u64, u64, ClusterFacts)>,
}

/// Returns a member id with `number` in its top 32 bits, which is easy to read in the log.
pub(crate) fn member_id(number: u32) -> MemberId {
    MemberId(u128::from(number) << 96)
}
