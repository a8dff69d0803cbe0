//! Private clusters, which no series, summary or profile leaves.
//!
//! | file | concept |
//! |---|---|
//! | `topic` | the table of what leaves and what stays |
//! | `fact` | the topics of facts, and the fact by which an agent says that it is private |
//! | `control` | the topics of control messages, and their reduced form |
//! | `figures` | sentences without their figures |

mod control;
mod fact;
mod figures;
mod topic;

pub use fact::{Grounds, PrivacyFact};
pub use figures::{HIDDEN, without_figures};
pub use topic::{Fate, Topic};
