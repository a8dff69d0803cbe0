//! Limits that every HTTP server of a member keeps, and the settings of HTTP clients.

pub mod client;
pub mod download;
pub mod headers;
mod limits;
mod peers;
pub mod probe;
pub mod proxy;
mod retirement;
#[cfg(test)]
pub(crate) mod tests;
pub mod tls;
pub mod trust;

pub use limits::Limits;
pub use peers::{ConnectionPermit, Peers};
pub use retirement::Retirement;
