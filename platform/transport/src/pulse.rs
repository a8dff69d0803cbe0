//! Pulses: small authenticated datagrams between the ends of a connection, outside QUIC.
//!
//! QUIC acknowledges every datagram and arms timers for it (RFC 9221 §5.2), so a probe and its reply cost
//! three packets and about eight wake-ups. As pulses they cost two smaller packets and three wake-ups.
//!
//! | bytes | field |
//! |---|---|
//! | 1 | [`MARKER`], with QUIC's fixed bit clear (RFC 9443) |
//! | 4 | id of the connection and direction |
//! | 4 | number, which only grows, so that a pulse cannot be replayed |
//! | up to [`PAYLOAD_MAX`] | payload, not encrypted |
//! | 8 | HMAC-SHA-256 of all before it, truncated |
//!
//! Ids and keys come from the connection's TLS exporter, so they end with the connection.

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use aws_lc_rs::hmac;
use parking_lot::{Mutex, MutexGuard};
use quinn::AsyncUdpSocket;
use quinn::udp::Transmit;
use subtle::ConstantTimeEq;
use tokio::sync::Notify;

/// First byte of a pulse. Relayed packets have the next higher one.
pub(super) const MARKER: u8 = 0x06;
/// Longest payload, in bytes.
const PAYLOAD_MAX: usize = 64;
const HEADER_LEN: usize = 9;
const TAG_LEN: usize = 8;
/// Maximum number of unread pulses of one connection; further ones are dropped.
const INBOX_MAX: usize = 16;

/// The secret of one direction: its id, then its key.
pub(super) type Secret = [u8; 36];
type Id = [u8; 4];

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

struct Direction {
    id: Id,
    /// A prepared `hmac::Key` takes 1.2 kB, which a lead or a hub would hold twice for every connection.
    key: [u8; 32],
}

impl Direction {
    fn of(secret: &Secret) -> Self {
        let [a, b, c, d, key @ ..] = secret;
        Self { id: [*a, *b, *c, *d], key: *key }
    }

    fn sign(&self, bytes: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.key), bytes)
    }
}

#[derive(Default)]
struct Inbox {
    payloads: VecDeque<Vec<u8>>,
    last_number: u32,
    /// Numbers that were skipped, so pulses that were lost.
    missed: u64,
}

/// The pulses of one connection.
pub(super) struct Channel {
    outgoing: Direction,
    incoming: Direction,
    sent: AtomicU64,
    inbox: Mutex<Inbox>,
    arrived: Notify,
    pulses: Arc<Pulses>,
}

impl Channel {
    /// Returns the next pulse; `None` if the payload is too long or the numbers are used up.
    fn seal(&self, payload: &[u8]) -> Option<Vec<u8>> {
        let number = u32::try_from(self.sent.fetch_add(1, Ordering::Relaxed) + 1).ok();
        let number = number.filter(|_| payload.len() <= PAYLOAD_MAX)?;
        let mut packet = [&[MARKER][..], &self.outgoing.id, &number.to_be_bytes(), payload].concat();
        let tag = self.outgoing.sign(&packet);
        packet.extend_from_slice(&tag.as_ref()[..TAG_LEN]);
        Some(packet)
    }

    /// Sends a pulse. Returns `false` if it did not leave.
    pub(super) fn send(&self, to: SocketAddr, from: Option<IpAddr>, payload: &[u8]) -> bool {
        let socket = self.pulses.socket.get().and_then(Weak::upgrade);
        socket.zip(self.seal(payload)).is_some_and(|(socket, packet)| {
            let transmit =
                Transmit { destination: to, ecn: None, contents: &packet, segment_size: None, src_ip: from };
            socket.try_send(&transmit).is_ok()
        })
    }

    /// Returns the payload of the next pulse. Cancel safe.
    pub(super) async fn read(&self) -> Vec<u8> {
        loop {
            if let Some(payload) = lock(&self.inbox).payloads.pop_front() {
                return payload;
            }
            self.arrived.notified().await;
        }
    }

    /// Returns the number of pulses that the peer is known to have sent, and the number of those lost.
    pub(super) fn counts(&self) -> (u64, u64) {
        let inbox = lock(&self.inbox);
        (u64::from(inbox.last_number), inbox.missed)
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        let mut channels = lock(&self.pulses.channels);
        if channels.get(&self.incoming.id).is_some_and(|channel| channel.strong_count() == 0) {
            channels.remove(&self.incoming.id);
        }
    }
}

/// The pulses of all connections of an endpoint.
#[derive(Debug, Default)]
pub(super) struct Pulses {
    channels: Mutex<HashMap<Id, Weak<Channel>>>,
    socket: OnceLock<Weak<dyn AsyncUdpSocket>>,
}

impl Pulses {
    pub(super) fn set_socket(&self, socket: &Arc<dyn AsyncUdpSocket>) {
        self.socket.get_or_init(|| Arc::downgrade(socket));
    }

    /// Opens the channel of a connection. Of two with the same id the later receives nothing, and its probes
    /// are repeated over QUIC.
    pub(super) fn open(self: &Arc<Self>, outgoing: &Secret, incoming: &Secret) -> Arc<Channel> {
        let channel = Arc::new(Channel {
            outgoing: Direction::of(outgoing),
            incoming: Direction::of(incoming),
            sent: AtomicU64::new(0),
            inbox: Mutex::default(),
            arrived: Notify::new(),
            pulses: Arc::clone(self),
        });
        lock(&self.channels).entry(channel.incoming.id).or_insert_with(|| Arc::downgrade(&channel));
        channel
    }

    /// Queues a received pulse for its connection. Returns `false` if it is of no connection, or forged.
    pub(super) fn receive(&self, packet: &[u8]) -> bool {
        let Some((signed, tag)) = packet.split_last_chunk::<TAG_LEN>() else { return false };
        let Some((header, payload)) = signed.split_first_chunk::<HEADER_LEN>() else { return false };
        let [_, a, b, c, d, number @ ..] = *header;
        let channel = lock(&self.channels).get(&[a, b, c, d]).and_then(Weak::upgrade);
        let Some(channel) = channel.filter(|_| payload.len() <= PAYLOAD_MAX) else { return false };
        if !bool::from(channel.incoming.sign(signed).as_ref()[..TAG_LEN].ct_eq(tag)) {
            return false;
        }
        let (number, mut inbox) = (u32::from_be_bytes(number), lock(&channel.inbox));
        // A repeated or overtaken pulse is genuine, but no sign of life.
        if number > inbox.last_number {
            inbox.missed += u64::from(number - inbox.last_number - 1);
            inbox.last_number = number;
            if inbox.payloads.len() < INBOX_MAX {
                inbox.payloads.push_back(payload.to_vec());
                channel.arrived.notify_one();
            }
        }
        true
    }
}

/// Fuzzing entry point (see [`crate::hostile`]): returns a genuine pulse, and `true` if a connection that
/// accepts that one also accepts `packet`.
#[must_use]
pub fn pulse(packet: &[u8]) -> (Vec<u8>, bool) {
    let pulses = Arc::new(Pulses::default());
    let channel = pulses.open(&[1; _], &[1; _]);
    (channel.seal(b"ping").unwrap_or_default(), pulses.receive(packet))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair() -> (Arc<Channel>, Arc<Channel>) {
        let open = |outgoing, incoming| Arc::new(Pulses::default()).open(&[outgoing; 36], &[incoming; 36]);
        (open(1, 2), open(2, 1))
    }

    fn unread(channel: &Channel) -> Vec<Vec<u8>> {
        lock(&channel.inbox).payloads.drain(..).collect()
    }

    #[test]
    fn pulse_arrives_once_and_gaps_count_as_loss() {
        let (a, b) = pair();
        let packets = [b"1", b"2", b"3"].map(|payload| a.seal(payload).unwrap());
        for index in [0, 0, 2, 1] {
            assert!(b.pulses.receive(&packets[index]));
        }
        assert_eq!(unread(&b), [b"1", b"3"]);
        assert_eq!(b.counts(), (3, 1));
    }

    #[test]
    fn changed_cut_or_reflected_pulse_is_refused() {
        let (a, b) = pair();
        let packet = a.seal(b"ping").unwrap();
        for index in 0..packet.len() {
            let mut changed = packet.clone();
            changed[index] ^= 1;
            assert!(!b.pulses.receive(&changed), "byte {index}");
            assert!(!b.pulses.receive(&packet[..index]), "{index} bytes");
        }
        assert!(!a.pulses.receive(&packet));
        assert!(unread(&b).is_empty());
    }

    #[test]
    fn inbox_is_bounded_and_ends_with_its_connection() {
        let (a, b) = pair();
        assert!((0..100).all(|_| b.pulses.receive(&a.seal(b"x").unwrap())));
        assert_eq!(unread(&b).len(), INBOX_MAX);
        let pulses = Arc::clone(&b.pulses);
        drop(b);
        assert!(!pulses.receive(&a.seal(b"x").unwrap()));
        assert!(lock(&pulses.channels).is_empty());
    }
}
