//! The cores that learn what services use, and keep a node's promises in step with it.
//!
//! Learning never writes a reservation itself. It proposes amounts, and the ledger caps them at the request
//! and the free capacity, so a wrong profile cannot break the ledger's invariants. The leader chooses the
//! first reservation. After that only the node changes it, and reports the replicas that have outgrown it.
//!
//! | file | concept |
//! |---|---|
//! | `pace` | how often a learner measures and shares |
//! | `meter` | turns a copy's readings into its use |
//! | `book` | the profiles that one member knows |
//! | `weeks` | the weeks of a book, computed once for each change |
//! | `page` | the form of a book on disk |
//! | `outbox` | what one learner has yet to send another |
//! | `room` | a node's capacity and copies, as its ledger has them |
//! | `steward` | changes promises, and names the copies that must move or end |
//! | `node` | a node's learner: meters, book and steward together |
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod book;
mod meter;
mod node;
mod outbox;
mod pace;
mod page;
mod room;
mod steward;
#[cfg(test)]
mod tests;
mod weeks;

pub use book::{Book, BookError, Revision};
pub use meter::{Meter, Sample};
pub use node::NodeLearner;
pub use outbox::{Outbox, Reader, Round};
pub use pace::Pace;
pub use page::{PAGE_HEADER_LEN, decode_page, encode_page, page_len};
pub use room::{HeldCopy, Room};
pub use steward::{Observed, Shortage, Steward, StewardNote, StewardOutput, Trimming};
pub use weeks::WeekCache;
