//! The sources of one cluster, as a reader of facts knows them. Leads, homes and views judge by the same book.
//!
//! A fact has states and no ages. So the reader gives every change to a [`SourceBook`], which notes on the reader's
//! own boot clock since when it has seen each state, and gives a [`Verdict`] on a source for a need.

mod book;
mod brake;
mod history;
mod listing;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod verdict;

pub use book::{Obstacle, Sighting, SourceBook};
pub use brake::SourceBrake;
pub use listing::{Listing, SourcesByNode, listings, sources_by_node};
pub use verdict::{Now, Uncertainty, Verdict, span_in_words, without_age};
