//! Refusals: their reasons, counters, and reports for the log.

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use codeco_protocol::wire::WireError;
use quinn::{ConnectionError, TransportErrorCode};
use tokio::sync::mpsc;

use super::close::CloseReason;
use crate::identity::JoinRefusalCode;

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// The reason why a peer or its input was refused. The strings are stable: metrics and logs use them
        /// as labels.
        ///
        /// The order is part of the wire format (close codes): append only.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum RefusalReason {
            $($(#[$doc])* $name,)*
        }

        impl RefusalReason {
            /// All reasons, in the order of their numbers.
            pub const ALL: &'static [RefusalReason] = &[$(RefusalReason::$name,)*];

            /// Stable text.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(RefusalReason::$name => $text,)*
                }
            }
        }
    };
}

reasons! {
    /// A member presented no certificate.
    NoCertificate = "no_certificate",
    /// The certificate comes from another authority.
    ForeignCa = "foreign_ca",
    /// The certificate is not valid now.
    CertificateExpired = "certificate_expired",
    /// The certificate is genuine, but its name, role or trust domain is not the expected one.
    WrongIdentity = "wrong_identity",
    /// The certificate cannot be read or used.
    BadCertificate = "bad_certificate",
    /// No protocol version in common.
    NoCommonProtocol = "no_common_protocol",
    /// The join token is unknown.
    TokenUnknown = "token_unknown",
    /// The join token was used before.
    TokenUsed = "token_used",
    /// The join token has expired.
    TokenExpired = "token_expired",
    /// The join token's secret is wrong.
    TokenWrongSecret = "token_wrong_secret",
    /// The signing request is not acceptable.
    BadSigningRequest = "bad_signing_request",
    /// This process does not admit members.
    JoinUnavailable = "join_unavailable",
    /// A message is longer than its kind allows.
    Oversized = "oversized",
    /// A message cannot be understood.
    Malformed = "malformed",
    /// A stream has an unknown kind.
    UnknownStreamKind = "unknown_stream_kind",
    /// The handshake, the hello (a connection's first exchange) or the request did not come in time.
    HandshakeTimeout = "handshake_timeout",
    /// The handshake failed in some other way.
    HandshakeFailed = "handshake_failed",
    /// The other side ended the handshake.
    EndedByPeer = "ended_by_peer",
    /// The connection limit is reached.
    TooManyConnections = "too_many_connections",
    /// The limit of concurrent handshakes is reached.
    TooManyHandshakes = "too_many_handshakes",
    /// A datagram that belongs to no connection and cannot start one.
    UnknownDatagram = "unknown_datagram",
    /// The certificate, or the member, was revoked.
    Revoked = "revoked",
    /// A member exceeded its rate limit.
    Flood = "flood",
    /// Forwarded facts that their owner did not sign, or that contradict the owner's known facts.
    Forged = "forged",
    /// Another process with the same identity has begun a later life.
    Superseded = "superseded",
}

const COUNT: usize = RefusalReason::ALL.len();

impl RefusalReason {
    /// Position in [`RefusalReason::ALL`].
    #[must_use]
    pub const fn index(self) -> usize {
        self as usize
    }

    /// Maps a receive error to a refusal reason. Returns `None` if the stream just ended or timed out.
    #[must_use]
    pub fn of_message(error: &WireError) -> Option<Self> {
        match error {
            WireError::TooLong { .. } => Some(Self::Oversized),
            WireError::Deadline { .. } | WireError::Stream { .. } | WireError::Ended { .. } => None,
            WireError::Truncated { .. }
            | WireError::Trailing { .. }
            | WireError::WrongKind { .. }
            | WireError::UnknownFlags { .. }
            | WireError::Undecodable { .. }
            | WireError::Unencodable { .. } => Some(Self::Malformed),
        }
    }

    /// Maps a handshake error on our side to a refusal reason.
    pub(super) fn of_handshake(error: &ConnectionError) -> Self {
        match error {
            ConnectionError::TransportError(e) => Self::of_alert(e.code),
            ConnectionError::TimedOut => Self::HandshakeTimeout,
            ConnectionError::ConnectionClosed(_)
            | ConnectionError::ApplicationClosed(_)
            | ConnectionError::Reset
            | ConnectionError::LocallyClosed => Self::EndedByPeer,
            ConnectionError::VersionMismatch | ConnectionError::CidsExhausted => Self::HandshakeFailed,
        }
    }

    /// Returns the reason for which the peer refused us, if it sent one.
    pub(super) fn of_peers_close(error: &ConnectionError) -> Option<Self> {
        match error {
            ConnectionError::ConnectionClosed(close) => Some(Self::of_alert(close.error_code)),
            ConnectionError::ApplicationClosed(close) => match CloseReason::of_code(close.error_code) {
                CloseReason::Refused(reason) => Some(reason),
                _ => None,
            },
            _ => None,
        }
    }

    /// Maps a QUIC error code to a refusal reason. QUIC carries TLS alerts (RFC 8446 §6.2) as 0x100 + alert
    /// (RFC 9001 §4.8). The verifiers in `identity` report an unexpected identity as alert 46 (0x12e),
    /// because rustls has no specific alert for it.
    fn of_alert(code: TransportErrorCode) -> Self {
        match u64::from(code) {
            // Not an alert: QUIC's own CONNECTION_REFUSED.
            0x02 => Self::TooManyConnections,
            // The alerts, in order: `bad_certificate`, `unsupported_certificate`, `certificate_revoked`,
            // `certificate_expired`, `certificate_unknown`, `unknown_ca`, `certificate_required`,
            // `no_application_protocol`.
            0x12a | 0x12b => Self::BadCertificate,
            0x12c => Self::Revoked,
            0x12d => Self::CertificateExpired,
            0x12e => Self::WrongIdentity,
            0x130 => Self::ForeignCa,
            0x174 => Self::NoCertificate,
            0x178 => Self::NoCommonProtocol,
            _ => Self::HandshakeFailed,
        }
    }
}

impl fmt::Display for RefusalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl From<JoinRefusalCode> for RefusalReason {
    fn from(code: JoinRefusalCode) -> Self {
        match code {
            JoinRefusalCode::UnknownToken => Self::TokenUnknown,
            JoinRefusalCode::UsedToken => Self::TokenUsed,
            JoinRefusalCode::ExpiredToken => Self::TokenExpired,
            JoinRefusalCode::WrongSecret => Self::TokenWrongSecret,
            JoinRefusalCode::BadSigningRequest => Self::BadSigningRequest,
            JoinRefusalCode::Unavailable => Self::JoinUnavailable,
        }
    }
}

/// One refusal, for the log and for events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Address of the refused peer.
    pub peer: SocketAddr,
    /// The reason.
    pub reason: RefusalReason,
    /// Human-readable details.
    pub detail: String,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "refused {} ({}): {}", self.peer, self.reason, self.detail)
    }
}

/// Counters since the start of the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TransportStats {
    refused: [u64; COUNT],
    /// Members accepted.
    pub accepted: u64,
    /// Members dialled with success.
    pub dialled: u64,
    /// New members admitted.
    pub joined: u64,
    /// Certificates renewed for members.
    pub renewed: u64,
    /// Unvalidated addresses asked to come back with a token (QUIC Retry).
    pub retries: u64,
    /// Refusals that were counted, but whose report did not fit into the channel.
    pub unreported: u64,
}

impl TransportStats {
    /// Refusals for `reason`.
    #[must_use]
    pub fn refused(&self, reason: RefusalReason) -> u64 {
        self.refused[reason.index()]
    }

    /// All refusals, by reason.
    pub fn refusals(&self) -> impl Iterator<Item = (RefusalReason, u64)> + '_ {
        RefusalReason::ALL.iter().map(|reason| (*reason, self.refused(*reason)))
    }
}

/// The live counters behind [`TransportStats`], and the channel for refusal reports.
#[derive(Debug, Default)]
pub(super) struct Meter {
    refused: [AtomicU64; COUNT],
    pub(super) accepted: AtomicU64,
    pub(super) dialled: AtomicU64,
    pub(super) joined: AtomicU64,
    pub(super) renewed: AtomicU64,
    pub(super) retries: AtomicU64,
    unreported: AtomicU64,
    reports: Option<mpsc::Sender<Refusal>>,
}

impl Meter {
    pub(super) fn new(reports: Option<mpsc::Sender<Refusal>>) -> Self {
        Self { reports, ..Self::default() }
    }

    /// Counts and reports. Never waits: a flood of refusals must not slow anything down.
    pub(super) fn refuse(&self, peer: SocketAddr, reason: RefusalReason, detail: impl Into<String>) {
        self.count(reason);
        self.report(Refusal { peer, reason, detail: detail.into() });
    }

    /// Counts an invalid datagram. These are cheap to send, so only the 1st, 2nd, 4th, 8th … is reported.
    pub(super) fn record_garbage(&self, peer: SocketAddr) {
        let reason = RefusalReason::UnknownDatagram;
        let count = self.count(reason);
        if count.is_power_of_two() {
            // Keep the text constant, so that the reports are aggregated into one event.
            let detail = "datagrams that belong to no connection and cannot start one (reported at every doubling; \
                          the metrics count each)";
            self.report(Refusal { peer, reason, detail: detail.to_owned() });
        }
    }

    fn count(&self, reason: RefusalReason) -> u64 {
        self.refused[reason.index()].fetch_add(1, Ordering::Relaxed) + 1
    }

    fn report(&self, refusal: Refusal) {
        if let Some(reports) = &self.reports
            && reports.try_send(refusal).is_err()
        {
            self.unreported.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn snapshot(&self) -> TransportStats {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        TransportStats {
            refused: std::array::from_fn(|index| get(&self.refused[index])),
            accepted: get(&self.accepted),
            dialled: get(&self.dialled),
            joined: get(&self.joined),
            renewed: get(&self.renewed),
            retries: get(&self.retries),
            unreported: get(&self.unreported),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer() -> SocketAddr {
        "192.0.2.1:9".parse().unwrap()
    }

    #[test]
    fn reasons_have_distinct_texts_and_their_own_index() {
        for (index, reason) in RefusalReason::ALL.iter().enumerate() {
            assert_eq!(reason.index(), index);
            assert_eq!(RefusalReason::ALL.iter().filter(|r| r.as_str() == reason.as_str()).count(), 1);
        }
    }

    #[test]
    fn refusals_that_overflow_the_channel_count_as_unreported() {
        let (reports, mut log) = mpsc::channel(2);
        let meter = Meter::new(Some(reports));
        for _ in 0..5 {
            meter.refuse(peer(), RefusalReason::ForeignCa, "who?");
        }
        let stats = meter.snapshot();
        assert_eq!((stats.refused(RefusalReason::ForeignCa), stats.unreported), (5, 3));
        assert_eq!(log.try_recv().unwrap().to_string(), "refused 192.0.2.1:9 (foreign_ca): who?");
    }

    #[test]
    fn garbage_in_a_flood_is_counted_in_full_and_reported_rarely() {
        let (reports, mut log) = mpsc::channel(100);
        let meter = Meter::new(Some(reports));
        for _ in 0..1_000 {
            meter.record_garbage(peer());
        }
        assert_eq!(meter.snapshot().refused(RefusalReason::UnknownDatagram), 1_000);
        // One report at each power of two from 1 to 512.
        assert_eq!(std::iter::from_fn(|| log.try_recv().ok()).count(), 10);
    }
}
