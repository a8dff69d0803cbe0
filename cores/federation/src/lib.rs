//! Sites train one load forecaster together. Masks hide their updates from an honest-but-curious aggregator.
//!
//! In a [`Round`], a *summer* (a hub, or a lead) sends its weights to some sites. Each [`Site`] trains them on its
//! own data, and masks the change. The masks cancel in the sum over a *cohort* of three to eight sites. Masks hide a
//! bad update too, so three checks follow: a cohort's sum must be one that honest sites could have made, the median
//! over the cohorts counts, and the sites vote on the result. Each site then keeps the model that is best on its data.
//!
//! All of it is pure. Time and entropy are arguments, a [`Notary`] knows identities, and training is a
//! [`Job`](codeco_learning::job::Job) that the caller runs. `docs/guides/learning.md#federated-learning` has
//! the threat model.
#![cfg_attr(test, allow(clippy::unwrap_used))]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod messages;
mod model;
mod notary;
pub mod rehearsal;
mod round;
mod secure;
mod site;
#[cfg(test)]
mod tests;

pub use messages::{Answer, Call, Decline, MessageError, Step, Terms, Vote};
pub use model::SharedModel;
pub use notary::Notary;
pub use round::{Failure, Outcome, Round, is_summer};
pub use secure::{COHORT_MAX, MEMBERS_MIN, quantise};
pub use site::{Choice, JobId, Site, SiteConfig, Source};

/// The version of the messages. Members federate only with those that announce the same.
pub const PROTOCOL: u32 = 1;
/// Load steps from one round to the next: half an hour by default.
pub const ROUND_STEPS: u64 = 6;
