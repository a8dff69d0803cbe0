//! The learners that federate. The decisions themselves are made in [`codeco_federation`]. A member without
//! `--federate` has none of these actors, and a node that does not lead holds no learner.
//!
//! | file | concept |
//! |---|---|
//! | `state` | the site and the counters, as the actors and the answers share them |
//! | `peers` | the members with which one federates, and their identities |
//! | `learner` | the actor that feeds a lead's site, keeps its checkpoint, and puts its choice on the shelf |
//! | `trainer` | the actor that runs the site's jobs, each in a process of its own |
//! | `answers` | a lead's answers to a summer |
//! | `rounds` | the calls of one round |
//! | `summer` | the actor that begins rounds, on a hub or on a lead without one |

mod answers;
mod learner;
mod peers;
mod rounds;
mod state;
mod summer;
mod trainer;

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::wall_now;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, subtree};

pub use answers::answer_summer;
pub use state::federation_metrics;

/// The group of a site that names none.
pub const GROUP_DEFAULT: &str = "fleet";

/// The settings of a node that federates while it leads.
#[derive(Debug, Clone)]
pub struct FederationConfig {
    /// The group of clusters that learn together.
    pub group: String,
    /// The command line of the trainer.
    pub trainer: Vec<OsString>,
}

/// Returns the subtree `federation` of a node.
pub(super) fn node_subtree(config: &FederationConfig, step_ms: u32, member: &Arc<Member>) -> ChildSpec {
    let children = vec![
        learner::child(config.group.clone(), step_ms, member),
        trainer::child(config.trainer.clone(), member),
        summer::lead_child(config.group.clone(), step_ms, member),
    ];
    subtree("federation", children)
}

/// Returns the subtree `federation` of a hub.
#[must_use]
pub fn hub_subtree(step_ms: u32, member: &Arc<Member>) -> ChildSpec {
    subtree("federation", vec![summer::hub_child(step_ms, member)])
}

fn step_now(step_ms: u32) -> u64 {
    wall_now().0 / u64::from(step_ms.max(1))
}

fn step_length(step_ms: u32) -> Duration {
    Duration::from_millis(step_ms.into())
}
