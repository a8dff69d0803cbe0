//! Replays of real use: services are placed by the week before a day, and that day's use judges the placement.
//!
//! | file | concept |
//! |---|---|
//! | `trace` | the files of a trace |
//! | `history` | what each rule learns from the days before |
//! | `cluster` | CODECO: a lead and the ledgers of its nodes |
//! | `peers` | the other rules, with the lead's choice among the nodes that fit |
//! | `judge` | overload, and the intervals of means |
//! | `sweep` | their best margins, in hindsight |
//! | `study` | the questions, and the rules that are compared in each |
//! | `table` | the results |
//! | `cost` | the time that profiles add to a lead's decisions |

mod cluster;
mod cost;
mod history;
mod judge;
mod peers;
mod study;
mod sweep;
mod table;
#[cfg(test)]
mod tests;
mod trace;

use codeco_protocol::usage::Use;

pub use cost::{Cost, measure_cost};
pub use judge::Interval;
pub use study::{Settings, Study};
pub use sweep::{Factors, OVERLOAD_PERCENT_MAX};
pub use table::{Owners, Question, Row, Rule, Sizing, Table};
pub use trace::{Fault, Trace, TraceError};

/// The nodes of a replay, which are all of one size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Nodes {
    size: Use,
    count: NodeCount,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NodeCount {
    Fixed(usize),
    /// A node is added whenever a replica fits nowhere.
    AsNeeded,
}

impl NodeCount {
    fn at_first(self) -> usize {
        match self {
            Self::Fixed(count) => count,
            Self::AsNeeded => 0,
        }
    }
}

/// The services on each node, as indexes into those of the trace.
type Placement = Vec<Vec<usize>>;

/// The reason why a replay has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// A service requests more than a whole node.
    #[error("the service {0} requests more than a node has; choose larger nodes")]
    LargerThanNode(String),
    /// The nodes are too few for the requests.
    #[error("a request fits none of the {0} nodes; choose more or larger nodes")]
    NoRoom(usize),
    /// The lead or a ledger has not done what it should, which is a fault of CODECO.
    #[error("the replay is stuck: {0}")]
    Stuck(String),
}
