//! Limits that every HTTP server of a member keeps.

mod limits;
mod peers;

pub use limits::Limits;
pub use peers::{ConnectionPermit, Peers};
