//! The scaler: the number of replicas that a service needs, ordered early enough for them to start.
//!
//! A load is given in replicas: 7.2 needs 8 replicas at full use. Time is counted in steps, which are minutes since
//! the Unix epoch, so a day has [`STEPS_PER_DAY`] steps also in time-lapse.
//!
//! Several [`Candidate`]s run side by side, each as if it were in charge. All spend as many replica-hours as the
//! rule of Kubernetes' autoscaler ([`Hpa`]) does at the service's target, and the one that has been short least often
//! decides. A rise that comes at the same time on most days is ordered ahead, whichever candidate decides.
//! `docs/guides/autoscaling.md` describes the rules for users.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod candidate;
mod guard;
mod highest;
mod history;
mod hpa;
pub mod model;
mod panel;
mod reason;
mod scaler;
mod season;
mod shadow;
mod stored;
#[cfg(test)]
mod tests;
mod weights;

use codeco_protocol::api::ScalingMode;

pub use candidate::{Candidate, Offer, Source};
pub use history::History;
pub use hpa::Hpa;
pub use panel::Record;
pub use reason::Reason;
pub use scaler::Scaler;
pub use season::{Days, Expected};
pub use stored::{HISTORY_BYTES_MAX, HistoryError};

/// Steps in a day.
pub const STEPS_PER_DAY: u64 = 1_440;

/// The state and the limits of a service at one step.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Situation {
    /// Replicas that are ordered, ready or not.
    pub count: u32,
    /// Replicas that serve.
    pub ready: u32,
    /// Fewest replicas.
    pub floor: u32,
    /// Most replicas. The floor wins if it is higher.
    pub ceiling: u32,
    /// The share of a replica's capacity to aim for, such as 0.8.
    pub target: f64,
    /// The choice between all candidates and the HPA's rule alone.
    pub mode: ScalingMode,
}

impl Situation {
    fn limit(&self, count: u32) -> u32 {
        count.min(self.ceiling).max(self.floor)
    }
}

/// The decision of one step.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Verdict {
    /// Replicas to have, from the floor to the ceiling.
    pub count: u32,
    /// The cause of this count.
    pub reason: Reason,
}

/// Rounds up to whole replicas. A quotient such as 5.6 / 0.8 may be a hair above the whole number that it means.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn replicas(amount: f64) -> u32 {
    (amount - 1e-6).ceil() as u32
}
