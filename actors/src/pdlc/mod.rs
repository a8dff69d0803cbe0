//! Privacy-preserving Decentralised Learning and Context-awareness: samples a node's load, stores its history
//! and the model, and shows both; [`usage`] learns what each service uses, and [`scaling`] follows its load.
//! The decisions themselves are made in [`codeco_learning`].

pub mod federation;
mod machine;
pub mod models;
mod node;
pub mod sampler;
pub mod scaling;
pub mod store;
pub mod usage;
pub mod views;

use codeco_fabric::supervision::{ChildSpec, Policy, Strategy, SupervisorSpec};

pub use machine::MeasuredNode;
pub use node::{NodeConfig, node_subtree};

/// Returns the subtree `pdlc` of a hub, unless it would be empty. The reader of `history` restarts with the
/// `learner`, and so gives it the past load again.
#[must_use]
pub fn hub_subtree(
    usage: Option<ChildSpec>,
    federation: Option<ChildSpec>,
    learner: Option<ChildSpec>,
    history: Option<ChildSpec>,
) -> Option<ChildSpec> {
    let children: Vec<ChildSpec> =
        usage.into_iter().chain(federation).chain(learner).chain(history).collect();
    (!children.is_empty())
        .then(|| SupervisorSpec::new("pdlc", Strategy::RestForOne, children).into_child(Policy::default()))
}
