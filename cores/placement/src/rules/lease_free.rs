//! The end of a `fence` copy that runs without a lease.
//!
//! Such a copy outlasts any wait, so its replica gets no other copy, and stays in its cluster, until the node has proven
//! its end or an operator has removed the node. The leader journals the copy before its first Commit, because a
//! successor may never hear from that node.

use codeco_protocol::lease_free::LeaseFreeCopy;

use super::attempt::Stage;

/// A leader's knowledge of the copy's node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Evidence {
    /// The node has not reported in this term.
    Unreported,
    /// The node's latest list has the copy.
    Listed,
    /// The leader has given the copy up, and the node has not confirmed closing it. The Commit may still be in flight.
    Owed,
    /// The node has reported in this term, so it refuses the Commits of earlier ones, and it lacks the copy.
    Absent,
    /// An operator has removed the node.
    Forgotten,
}

/// Returns `true` if the copy does not run and never will.
#[must_use]
pub fn has_ended(copy: LeaseFreeCopy, stage: Stage, evidence: Evidence) -> bool {
    let is_open = stage.placement().is_some_and(|open| open.token == copy.token);
    !is_open && matches!(evidence, Evidence::Absent | Evidence::Forgotten)
}
