//! Limits of the transport.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::{IdleTimeout, VarInt};
use tokio::sync::mpsc;

use super::refusal::Refusal;
use crate::identity::{ExpectedPeer, JoinHandler, RenewHandler, Trust, TrustClock};

/// Resource limits and timeouts of the transport.
///
/// Memory is allocated on demand: an idle connection costs about 37 KiB, regardless of the windows (resident,
/// measured with 550 pairs in one process).
///
/// A peer that sends faster than we read costs at most `receive_window_bytes` plus the datagram receive
/// buffer. A peer that does not read costs at most `send_window_bytes` plus the datagram send buffer. The
/// worst case is `connections_max` times their sum: 576 MiB with the defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Maximum open connections, in both directions. Further incoming connections are refused; dialling is
    /// not limited. Default: 1,024.
    pub connections_max: usize,
    /// Maximum concurrent handshakes. Further ones are refused, and the peer backs off. Default: 256.
    pub handshakes_max: usize,
    /// Once this many handshakes are under way, an unvalidated address must first answer a QUIC Retry (RFC
    /// 9000 §8.1.2). That costs one more round trip, but spoofed addresses then use no memory. Default: 32.
    pub retry_from: usize,
    /// Maximum concurrent joins, the requests of new members for a certificate. Further ones are refused, and
    /// the joining side retries. Default: 32.
    pub joins_max: usize,
    /// Deadline for setting up a connection, which covers the handshake and the hello (the first exchange). A
    /// whole join has the same deadline. Default: 5 s.
    pub handshake_deadline: Duration,
    /// Idle time after which QUIC gives a connection up. The failure detector closes a silent one much
    /// earlier. Default: 11 min.
    pub idle_timeout: Duration,
    /// Idle time after which a keep-alive is sent. Probes keep NAT bindings open, but QUIC does not see those
    /// that are pulses. Default: 5 min.
    pub keep_alive: Duration,
    /// Maximum concurrent bidirectional streams per peer. Each costs every connection 75 bytes, used or not.
    /// Default: 32.
    pub streams_max: u32,
    /// Unread bytes that a peer may send on one stream. Default: 64 KiB.
    pub stream_window_bytes: u32,
    /// Unread bytes that a peer may send on all streams together. Default: 256 KiB.
    pub receive_window_bytes: u32,
    /// Unacknowledged bytes buffered for a peer. Default: 256 KiB.
    pub send_window_bytes: u32,
    /// Buffer for received datagrams; the oldest are dropped first. Default: 32 KiB.
    pub datagram_receive_bytes: usize,
    /// Buffer for unsent datagrams; the oldest are dropped first. Default: 32 KiB.
    pub datagram_send_bytes: usize,
    /// True to send up to ten packets in one call (`UDP_SEGMENT`). That speeds up bulk data, and costs each
    /// connection a buffer of 13 KiB. Default: true.
    pub batches_packets: bool,
    /// Maximum connections waiting for [`accept`](super::Transport::accept). Default: 64.
    pub accept_queue_max: usize,
    /// Maximum wait for the last packets in [`close_all`](super::Transport::close_all). Default: 300 ms, because an
    /// unreachable peer uses all of it, while the lease of a restarting agent runs out.
    pub close_deadline: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 1_024,
            handshakes_max: 256,
            retry_from: 32,
            joins_max: 32,
            handshake_deadline: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(660),
            keep_alive: Duration::from_secs(300),
            streams_max: 32,
            stream_window_bytes: 64 << 10,
            receive_window_bytes: 256 << 10,
            send_window_bytes: 256 << 10,
            datagram_receive_bytes: 32 << 10,
            datagram_send_bytes: 32 << 10,
            batches_packets: true,
            accept_queue_max: 64,
            close_deadline: Duration::from_millis(300),
        }
    }
}

impl Limits {
    /// Converts the limits to a quinn configuration.
    ///
    /// # Errors
    /// Returns the name of a limit that QUIC cannot express.
    pub(super) fn quic(&self) -> Result<Arc<quinn::TransportConfig>, &'static str> {
        let idle_timeout = IdleTimeout::try_from(self.idle_timeout).map_err(|_| "idle_timeout")?;
        if self.keep_alive >= self.idle_timeout {
            return Err("keep_alive (it must be shorter than idle_timeout)");
        }
        let mut config = quinn::TransportConfig::default();
        config
            .max_concurrent_bidi_streams(VarInt::from_u32(self.streams_max))
            .max_concurrent_uni_streams(VarInt::from_u32(0))
            .stream_receive_window(VarInt::from_u32(self.stream_window_bytes))
            .receive_window(VarInt::from_u32(self.receive_window_bytes))
            .send_window(u64::from(self.send_window_bytes))
            .datagram_receive_buffer_size(Some(self.datagram_receive_bytes))
            .datagram_send_buffer_size(self.datagram_send_bytes)
            .enable_segmentation_offload(self.batches_packets)
            .max_idle_timeout(Some(idle_timeout))
            .keep_alive_interval(Some(self.keep_alive));
        Ok(Arc::new(config))
    }
}

/// Configuration of a [`Transport`](super::Transport).
#[derive(Debug, Clone)]
pub struct TransportConfig {
    /// UDP address to listen on and to dial from; port 0 takes any free one.
    pub listen: SocketAddr,
    /// Start time of this member's current life; higher than in any earlier life. Sent to peers in the hello.
    pub life: u64,
    /// Clock used to validate certificates.
    pub clock: TrustClock,
    /// Members whose connections are accepted. Any by default.
    pub admits: ExpectedPeer,
    /// Limits.
    pub limits: Limits,
    /// Handler for join requests; without one they are refused.
    pub join: Option<Arc<dyn JoinHandler>>,
    /// Handler for renewal requests; without one they are refused.
    pub renew: Option<Arc<dyn RenewHandler>>,
    /// Trusted authorities and revocations. Defaults to the authority of the credentials.
    pub trust: Option<Trust>,
    /// Receives each refusal once. If the channel is full, refusals are only counted.
    pub refusals: Option<mpsc::Sender<Refusal>>,
    /// True to allow fault injection (packet loss, delay and cuts). Off by default.
    pub faults: bool,
}

impl TransportConfig {
    /// Creates a default configuration that listens on `listen`.
    #[must_use]
    pub fn new(listen: SocketAddr) -> Self {
        Self {
            listen,
            life: 0,
            clock: TrustClock::system(),
            admits: ExpectedPeer::Any,
            limits: Limits::default(),
            join: None,
            renew: None,
            trust: None,
            refusals: None,
            faults: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keep_alive_longer_than_the_idle_timeout_is_refused() {
        let limits = Limits { keep_alive: Duration::from_secs(661), ..Limits::default() };
        assert!(limits.quic().unwrap_err().contains("keep_alive"));
        assert!(Limits::default().quic().is_ok());
    }
}
