//! Secure aggregation for one cohort, after Bonawitz et al., «Practical secure aggregation for privacy-preserving
//! machine learning» (CCS 2017), with the signatures and the consistency check for an active summer.
//!
//! Each pair of members agrees on a mask that one adds and the other subtracts, and each member adds a mask of its
//! own. Both secrets are split among the cohort. The summer then gets, for each member, the shares of only one: of
//! its own mask if its update has arrived, else of the key of its pairwise masks. So a late update stays hidden.
//!
//! The threshold is a simple majority, which is too low against a malicious aggregator that is also a member
//! of the cohort or colludes with one.

mod cohort;
#[cfg(test)]
pub(crate) mod curious;
mod member;
mod primitives;
mod shamir;
mod vector;

pub(crate) use cohort::{Cohort, CohortEnd};
pub(crate) use member::{Membership, signer_of};
pub(crate) use primitives::{Entropy, Secret, hash};
pub use vector::quantise;

/// The least number of updates in a sum. Of two, each site could subtract its own.
pub const MEMBERS_MIN: usize = 3;
/// The largest cohort. Its roster fits one request, and a poisoned member spoils no more than its cohort's sum.
pub const COHORT_MAX: usize = 8;

/// Returns the number of members that must stay to the end. It is a majority, so that two of them overlap.
fn threshold(members: usize) -> usize {
    (members / 2 + 1).max(MEMBERS_MIN)
}
