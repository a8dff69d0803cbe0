//! The wire format of a trunk's datagrams.
//!
//! ```text
//! 0      1        6
//! | kind | id (5) | a QUIC packet; or a tag (8), then a time (8) or padding
//! ```
//! The kinds lie in 4 to 15, which no protocol that shares a port with QUIC uses (RFC 9443). With a relay's
//! header, QUIC's smallest datagram just fits the minimum MTU of IPv6.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::net::{IpAddr, SocketAddr};

use codeco_protocol::units::BootTime;

use crate::relay::Tag;

/// Bytes before the payload.
pub(crate) const HEADER_LEN: usize = 6;
/// Length of each datagram of a train.
pub(super) const TRAIN_DATAGRAM_LEN: usize = 1_200;

const PACKET: u8 = 0x08;
const PING: u8 = 0x09;
const PONG: u8 = 0x0a;
const TRAIN: u8 = 0x0b;
/// First byte of the addresses that stand for trunks. No network routes them (RFC 1112 §4).
const ADDRESS_PREFIX: u8 = 248;

/// The random name of a trunk. Its last two bytes are not both zero, because they serve as a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TrunkId([u8; 5]);

impl TrunkId {
    pub(super) fn new(mut random: [u8; 5]) -> Self {
        random[4] |= 1;
        Self(random)
    }

    /// Returns the address at which quinn sees the trunk's peer, whichever path its packets take.
    pub(crate) fn address(self) -> SocketAddr {
        let [a, b, c, d, e] = self.0;
        SocketAddr::from(([ADDRESS_PREFIX, a, b, c], u16::from_be_bytes([d, e])))
    }

    /// Reads [`Self::address`].
    pub(crate) fn at(address: SocketAddr) -> Option<Self> {
        let IpAddr::V4(ip) = address.ip().to_canonical() else { return None };
        let ([prefix, a, b, c], [d, e]) = (ip.octets(), address.port().to_be_bytes());
        (prefix == ADDRESS_PREFIX).then_some(Self([a, b, c, d, e]))
    }

    /// Returns the header of a QUIC packet.
    pub(crate) fn packet_header(self) -> [u8; HEADER_LEN] {
        let [a, b, c, d, e] = self.0;
        [PACKET, a, b, c, d, e]
    }
}

/// The content of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Frame {
    /// A QUIC packet follows the header.
    Packet,
    /// A probe of one path, with the time at which it left.
    Ping(Tag, BootTime),
    /// The answer on the same path, with the time of the ping.
    Pong(Tag, BootTime),
    /// One of several datagrams that were sent without a pause, to measure bandwidth.
    Train(Tag),
}

/// Returns `true` if a datagram begins like a trunk's.
pub(crate) fn is_frame(datagram: &[u8]) -> bool {
    matches!(datagram.first(), Some(PACKET..=TRAIN))
}

impl Frame {
    pub(crate) fn read(datagram: &[u8]) -> Option<(TrunkId, Self)> {
        let ([kind, id @ ..], payload) = datagram.split_first_chunk::<HEADER_LEN>()?;
        let (tag, rest) = payload.split_first_chunk::<8>()?;
        let time = || Some(BootTime(u64::from_be_bytes(rest.try_into().ok()?)));
        let frame = match *kind {
            _ if id[3..] == [0, 0] => return None,
            PACKET => Self::Packet,
            PING => Self::Ping(*tag, time()?),
            PONG => Self::Pong(*tag, time()?),
            TRAIN => Self::Train(*tag),
            _ => return None,
        };
        Some((TrunkId(*id), frame))
    }

    pub(super) fn write(self, id: TrunkId) -> Vec<u8> {
        match self {
            Self::Packet => id.packet_header().to_vec(),
            Self::Ping(tag, time) => [&[PING][..], &id.0, &tag, &time.0.to_be_bytes()].concat(),
            Self::Pong(tag, time) => [&[PONG][..], &id.0, &tag, &time.0.to_be_bytes()].concat(),
            Self::Train(tag) => {
                let mut datagram = [&[TRAIN][..], &id.0, &tag].concat();
                datagram.resize(TRAIN_DATAGRAM_LEN, 0);
                datagram
            }
        }
    }
}

/// Returns the trunk of a batch of datagrams, if all are its packets behind the same `outer_len` bytes.
pub(crate) fn common_trunk(batch: &[u8], stride: usize, outer_len: usize) -> Option<TrunkId> {
    let (id, Frame::Packet) = Frame::read(batch.get(outer_len..stride.min(batch.len()))?)? else {
        return None;
    };
    let headers = &batch[..outer_len + HEADER_LEN];
    batch.chunks(stride).all(|it| it.len() > headers.len() && it.starts_with(headers)).then_some(id)
}

/// Removes the headers of a batch that [`common_trunk`] has accepted. Returns its new length.
pub(crate) fn strip_headers(batch: &mut [u8], stride: usize, outer_len: usize) -> usize {
    let mut len = 0;
    for start in (0..batch.len()).step_by(stride) {
        let packet = start + outer_len + HEADER_LEN..batch.len().min(start + stride);
        let packet_len = packet.len();
        batch.copy_within(packet, len);
        len += packet_len;
    }
    len
}

/// Fuzzing entry point (see [`crate::hostile`]). The first byte is the size of each datagram of a batch.
#[must_use]
pub fn trunk_datagrams(input: &[u8]) -> bool {
    let Some((stride, batch)) = input.split_first() else { return false };
    for outer_len in [0, crate::relay::HEADER_LEN] {
        if common_trunk(batch, usize::from(*stride), outer_len).is_some() {
            strip_headers(&mut batch.to_vec(), usize::from(*stride), outer_len);
        }
    }
    Frame::read(batch).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_and_addresses_round_trip() {
        let id = TrunkId::new([1, 2, 3, 0, 0]);
        assert_eq!(TrunkId::at(id.address()), Some(id));
        assert_eq!(TrunkId::at("192.0.2.1:7400".parse().unwrap()), None);
        for frame in
            [Frame::Ping([7; 8], BootTime(9)), Frame::Pong([7; 8], BootTime(9)), Frame::Train([7; 8])]
        {
            let datagram = frame.write(id);
            assert_eq!(Frame::read(&datagram), Some((id, frame)));
            assert_eq!(Frame::read(&datagram[..13]), None);
        }
    }

    #[test]
    fn headers_are_stripped_only_from_a_batch_of_one_trunk() {
        let (one, other) = (TrunkId::new([1; 5]), TrunkId::new([2; 5]));
        let packet = |id: TrunkId, payload: &[u8]| [&id.packet_header()[..], payload].concat();
        let mut batch = [packet(one, b"0123456789"), packet(one, b"abcdefghij"), packet(one, b"xy")].concat();
        assert_eq!(common_trunk(&batch, 16, 0), Some(one));
        let len = strip_headers(&mut batch, 16, 0);
        assert_eq!(&batch[..len], b"0123456789abcdefghijxy");
        assert_eq!(common_trunk(&[packet(one, b"0123456789"), packet(other, b"xy")].concat(), 16, 0), None);
        assert_eq!(common_trunk(&batch, 0, 0), None);
    }

    #[test]
    fn outer_headers_are_stripped_only_if_all_are_the_same() {
        let id = TrunkId::new([1; 5]);
        let packet = |outer: &[u8], payload: &[u8]| [outer, &id.packet_header()[..], payload].concat();
        let mut batch = [packet(b"to", b"0123456789"), packet(b"to", b"xy")].concat();
        assert_eq!(common_trunk(&batch, 18, 2), Some(id));
        let len = strip_headers(&mut batch, 18, 2);
        assert_eq!(&batch[..len], b"0123456789xy");
        assert_eq!(common_trunk(&[packet(b"to", b"0123456789"), packet(b"of", b"xy")].concat(), 18, 2), None);
    }
}
