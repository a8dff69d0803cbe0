//! Actor sessions: remote calls between processes, through ractor_cluster over QUIC streams.
//!
//! Each process runs one ractor_cluster node and one remotable actor, the facade. A session joins two facades
//! over one bidirectional QUIC stream of a mutually authenticated connection.
//!
//! The sender of a message is never taken from the message or from ractor_cluster's handshake. It is the peer
//! of the session, whose certificate was verified. Every request must also start with the 16-byte *binding*
//! that both ends derived from the connection's TLS exporter (RFC 8446 §7.5), which no third party can know.
//!
//! ractor_cluster performs the handshake, announces each side's facade to the other, and detects closed
//! sessions. Calls bypass it on a fast path over the same stream (see `stream`). Its own path, through four
//! actors and a task at each end, costs more than the network does and has no flow control. Here, message
//! size, calls in flight and bytes waiting to be sent are bounded per session, and calls beyond the limits
//! are refused at once. Every call has a timeout.
//!
//! A process group is used only to *locate* the peer's facade, and is trusted only for actors behind that
//! peer's own session. Group membership never grants authority.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cluster_wire;
mod counters;
mod facade;
mod frame;
mod handshake;
#[doc(hidden)]
pub mod hostile;
mod lane;
mod limits;
mod sessions;
mod stream;
mod table;

pub use counters::SessionCounters;
pub use frame::{Binding, Refusal};
pub use limits::Limits;
pub use sessions::{AttachError, CallError, Event, SessionInfo, Sessions, StartError};
pub use table::DownReason;
