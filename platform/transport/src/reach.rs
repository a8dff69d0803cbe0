//! A UDP reachability check for a QUIC port that needs no certificate. It sends a packet with an unsupported
//! version, which the server must answer with version negotiation (RFC 9000 §6). Both packet formats are
//! version-independent (RFC 8999).

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};

use tokio::net::UdpSocket;
use tokio::time::timeout;

/// A version reserved for forcing version negotiation (RFC 9000 §15).
pub(super) const RESERVED_VERSION: u32 = 0x1a2a_3a4a;
/// Smallest datagram that must be answered.
const DATAGRAM_LEN: usize = 1_200;
/// Length of the random connection ids.
const CID_LEN: usize = 8;
/// Number of datagrams sent before giving up.
const TRIES: u32 = 3;

/// The reason why the check failed.
#[derive(Debug, thiserror::Error)]
pub enum ReachError {
    /// The host reports that the port is closed.
    #[error("nobody listens there: the port is closed")]
    Closed,
    /// Nothing came back.
    #[error("{sent} datagrams were sent and none was answered within {} ms", within.as_millis())]
    Unanswered {
        /// Number of datagrams sent.
        sent: u32,
        /// The time allowed.
        within: Duration,
    },
    /// Nothing could be sent.
    #[error("nothing could be sent: {0}")]
    Local(#[from] io::Error),
}

/// Probes `address` for about `within`, and returns the round-trip time.
///
/// # Errors
/// [`ReachError`].
pub async fn probe_udp(address: SocketAddr, within: Duration) -> Result<Duration, ReachError> {
    let wildcard = match address {
        SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
    };
    let socket = UdpSocket::bind(wildcard).await?;
    socket.connect(address).await?;
    let mut ids = [0_u8; 2 * CID_LEN];
    getrandom::fill(&mut ids).map_err(|e| io::Error::other(e.to_string()))?;
    let probe = probe_packet(&ids);
    let mut answer = [0_u8; 1_500];
    for _ in 0..TRIES {
        let sent_at = Instant::now();
        match socket.send(&probe).await {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Err(ReachError::Closed),
            other => other?,
        };
        let wait_per_try = within / TRIES;
        while let Ok(received) =
            timeout(wait_per_try.saturating_sub(sent_at.elapsed()), socket.recv(&mut answer)).await
        {
            match received {
                Ok(len) if is_answer(&answer[..len], &ids) => return Ok(sent_at.elapsed()),
                // Ignore unrelated datagrams.
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                    return Err(ReachError::Closed);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
    Err(ReachError::Unanswered { sent: TRIES, within })
}

/// Builds the probe: a long header with the reserved version and both ids, padded with zeros.
fn probe_packet(ids: &[u8; 2 * CID_LEN]) -> Vec<u8> {
    // 0xc0 marks a long header, with the fixed bit set.
    let mut datagram = vec![0xc0];
    datagram.extend(RESERVED_VERSION.to_be_bytes());
    for id in ids.chunks(CID_LEN) {
        // The id's length, `CID_LEN`.
        datagram.push(8);
        datagram.extend(id);
    }
    datagram.resize(DATAGRAM_LEN, 0);
    datagram
}

/// Returns `true` for a version negotiation packet that echoes both ids, swapped (RFC 8999 §6).
fn is_answer(datagram: &[u8], ids: &[u8; 2 * CID_LEN]) -> bool {
    let (ours, theirs) = ids.split_at(CID_LEN);
    // Version 0 marks version negotiation; each 8 is an id's length.
    let mut expected = vec![0, 0, 0, 0, 8];
    expected.extend(theirs);
    expected.push(8);
    expected.extend(ours);
    // 0x80 in the first byte marks a long header.
    datagram.first().is_some_and(|first| first & 0x80 != 0) && datagram[1..].starts_with(&expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reach_distinguishes_closed_from_silent_ports() {
        let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = silent.local_addr().unwrap();
        let error = probe_udp(address, Duration::from_millis(150)).await.unwrap_err();
        assert!(matches!(error, ReachError::Unanswered { sent: 3, .. }), "{error}");
        drop(silent);
        let error = probe_udp(address, Duration::from_millis(150)).await.unwrap_err();
        assert!(matches!(error, ReachError::Closed), "{error}");
    }

    #[tokio::test]
    async fn reach_ignores_unrelated_datagrams() {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = server.local_addr().unwrap();
        let probe = tokio::spawn(probe_udp(address, Duration::from_secs(20)));
        let mut buffer = [0; 1_500];
        let (len, from) = server.recv_from(&mut buffer).await.unwrap();
        assert_eq!((len, &buffer[1..5]), (DATAGRAM_LEN, &RESERVED_VERSION.to_be_bytes()[..]));
        server.send_to(&buffer[..len], from).await.unwrap();
        server.send_to(&[], from).await.unwrap();
        assert!(!probe.is_finished());
        // A version negotiation packet: long header, version 0, the probe's two ids swapped, then the
        // supported version 1. In the probe, the ids are bytes 6..14 and 15..23; each has its length, 8,
        // before it.
        let answer =
            [&[0x80, 0, 0, 0, 0, 8][..], &buffer[15..23], &[8], &buffer[6..14], &[0, 0, 0, 1]].concat();
        server.send_to(&answer, from).await.unwrap();
        probe.await.unwrap().unwrap();
    }
}
