//! Counters of a network path: the transport reads them from QUIC, and link estimates are made of them.

use std::time::Duration;

/// Path statistics of a connection since it was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PathSample {
    /// Id of the connection. A new connection starts its counters from zero.
    pub connection: usize,
    /// Smoothed round trip (RFC 9002 §5.3).
    pub smoothed: Duration,
    /// ACK frames received.
    pub acks: u64,
    /// Packets sent.
    pub sent: u64,
    /// Packets lost, as far as is known.
    pub lost: u64,
    /// Largest UDP payload the path is known to carry, in bytes.
    pub mtu: u16,
}
