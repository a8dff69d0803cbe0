//! Resource limits that protect the API server from untrusted clients.

use std::time::Duration;

/// Limits of the API server. Memory is at most about `connections_max × (buffer_bytes + body_bytes_max)`.
/// Each field's description ends with its default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Timeout of the TLS handshake. 10 s, because it takes three round trips, which last seconds on a slow
    /// radio link.
    pub handshake: Duration,
    /// Longest wait for the next request's headers, also on an idle connection. 15 s.
    pub headers: Duration,
    /// Longest wait for a body. 15 s.
    pub body: Duration,
    /// Timeout of a request; longer than the fleet's own deadlines. 30 s.
    pub request: Duration,
    /// Maximum lifetime of a connection, which bounds slow readers. 5 min.
    pub connection: Duration,
    /// Time for requests in flight to finish at shutdown. 5 s.
    pub grace: Duration,
    /// Maximum size of a body. 3 MiB, which holds an application with all its objects.
    pub body_bytes_max: usize,
    /// Maximum number of headers in a request. 64.
    pub headers_max: usize,
    /// Maximum size of a connection's buffer, and thus of all headers together. 32 KiB.
    pub buffer_bytes: usize,
    /// Maximum number of connections. 256.
    pub connections_max: usize,
    /// Maximum number of connections from one address, so that one peer cannot use them all. 64.
    pub connections_per_peer_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            handshake: Duration::from_secs(10),
            headers: Duration::from_secs(15),
            body: Duration::from_secs(15),
            request: Duration::from_secs(30),
            connection: Duration::from_secs(300),
            grace: Duration::from_secs(5),
            body_bytes_max: 3 << 20,
            headers_max: 64,
            buffer_bytes: 32 << 10,
            connections_max: 256,
            connections_per_peer_max: 64,
        }
    }
}
