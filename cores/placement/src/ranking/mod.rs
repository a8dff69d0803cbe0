//! Ranking of nodes and clusters for a replica: filters, scores, and the record of each decision.

pub mod advice;
pub mod carbon;
pub mod decision;
pub mod delay;
pub mod feasibility;
pub mod joint_placement;
pub(crate) mod nearness;
pub(crate) mod packing;
pub mod reference;
pub mod replay;
pub mod score;
pub mod score_scale;
pub mod usage;

#[cfg(test)]
mod tests;
