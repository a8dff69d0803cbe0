//! Limits that every HTTP server of a member keeps, and the settings of HTTP clients.

pub mod client;
pub mod download;
pub mod headers;
mod limits;
mod peers;
pub mod probe;
mod retirement;
#[cfg(test)]
pub(crate) mod tests;

pub use limits::Limits;
pub use peers::{ConnectionPermit, Peers};
pub use retirement::Retirement;
