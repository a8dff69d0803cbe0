//! What fleets of servers and single-board computers draw over some days, by who places their pods.
//!
//! Servers are real ones, by their published SPECpower results, read from a folder and never kept here. Pods come and
//! go in waves of a day. Nodes without pods sleep, whoever the policy is, or never do.

mod days;
mod fleet;
#[cfg(test)]
mod tests;

pub use days::{Day, Days, Totals, days, play};
pub use fleet::{Fleet, Server, cells, fleet, parse};
