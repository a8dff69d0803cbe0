//! The reasons for the copies on a node, and a member's answers about reasons.
//!
//! A log of decisions is short, and is lost with its member. So a node fetches both decisions about each of its
//! copies, a moment after the copy has started, and keeps them for as long as the copy. No placement waits for
//! that, and a loss costs only the explanation.

mod answering;
mod keeper;
mod kept;

pub use answering::{answer_choices, decisions_known_to, judge_nodes};
pub(crate) use answering::{aside, find_decision};
pub(super) use keeper::keeper_child;
pub use kept::KeptReasons;
