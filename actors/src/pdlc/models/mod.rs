//! The care of models. Each member keeps its last versions on a *shelf*; the newest goes before the gate.
//!
//! | file | concept |
//! |---|---|
//! | `version` | a model with its card; signing and verifying |
//! | `files` | the versions on disk |
//! | `shelf` | the ways onto the shelf: from a hub, from a learner, by an operator's order |
//! | `answers` | the answers for `codeco models` |

mod answers;
mod files;
mod shelf;
mod version;

pub use answers::answer_models;
pub use shelf::Shelf;
pub(crate) use version::chain_of;
pub use version::{Lineage, Version};
