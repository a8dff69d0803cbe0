//! Residency follows the data. A service that needs a class with `residency` is *bound* to its regions, and so is
//! every service that channels join to it. The direction does not count: a client can pull as well as a server can
//! push.
//!
//! | file | concept |
//! |---|---|
//! | `borders` | what admins have signed: the regions of classes, and the released channels |
//! | `closure` | the services that each class binds, and by which path |
//! | `bound` | the result, as a specification stores it and as agents state it to each other |

mod borders;
mod bound;
mod closure;

use std::collections::BTreeSet;

pub use borders::Borders;
pub use bound::{BOUND_CLASSES_MAX, Bound, CopyBound};
pub use closure::{BindingPath, Closure, Wiring};

/// A set of regions. An empty one is nowhere, not anywhere.
pub type Regions = BTreeSet<String>;

/// Returns `eu or uk`, for a sentence.
#[must_use]
pub fn regions_in_words<'a>(regions: impl IntoIterator<Item = &'a String>) -> String {
    let names: Vec<&str> = regions.into_iter().map(String::as_str).collect();
    if names.is_empty() { "no region".to_owned() } else { names.join(" or ") }
}

/// Returns the regions that all sets have in common, or `None` if there is no set.
fn common<'a>(mut sets: impl Iterator<Item = &'a Regions>) -> Option<Regions> {
    let first = sets.next()?.clone();
    Some(sets.fold(first, |so_far, next| &so_far & next))
}
