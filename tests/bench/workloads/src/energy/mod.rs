//! Energy benchmark: the consumption of fleets of servers and single-board computers over several days, by
//! placement policy.
//!
//! Servers are modelled on published SPECpower results, which are read from a folder and not stored in the
//! repository. Pods arrive in a daily cycle. Empty nodes either sleep under every policy or never sleep.

mod days;
mod fleet;
#[cfg(test)]
mod tests;

pub use days::{PodSchedule, TimedPod, Totals, days, run_policy};
pub use fleet::{Fleet, Server, cells, fleet, parse};
