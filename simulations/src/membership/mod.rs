//! Simulates whole clusters of the membership core in one thread and virtual time, over a network with delay,
//! loss and cuts.
//!
//! Modelled: one-way delays, datagram loss, reliable messages delayed by loss, QUIC's idle timeout, dial
//! timeouts, and processes that are killed, restarted or paused. Not modelled: congestion, handshake cost and
//! CPU time.

mod links;
mod measure;
mod rumors;
mod scenarios;
mod spread;
mod world;

pub use measure::{MeasurementPlan, MembershipStats, join_time, measure};
pub use scenarios::{CHURN, Effort, Row, run, run_each};
pub use world::World;
