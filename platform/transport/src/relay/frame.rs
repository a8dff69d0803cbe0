//! The wire format of a relayed packet.
//!
//! ```text
//! 0        1              2          10                      26
//! | marker | version·kind | tag (8)  | member (16)           | one QUIC packet datagram, untouched
//! ```
//! The marker has QUIC's fixed bit cleared, which distinguishes relayed packets from QUIC. Its value lies in
//! 4 to 15, which no protocol that shares a port with QUIC uses (RFC 9443).
//!
//! With QUIC's minimum datagram of 1,200 bytes, a relayed packet is 1,226 bytes long, and so fits the minimum
//! IPv6 MTU (1,280) with its headers.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::ids::MemberId;

/// First byte of every relayed packet.
pub(in super::super) const MARKER: u8 = 0x07;
/// Upper half of the second byte.
const VERSION: u8 = 1;
/// Bytes before the inner packet.
pub(in super::super) const HEADER_LEN: usize = 26;
/// Maximum inner packet size: the UDP payload of an Ethernet frame, ignoring the relay header.
pub(super) const INNER_MAX: usize = 1_472;
/// The long-header bit and the fixed bit. Every QUIC packet sent here has one of them set and the marker has
/// neither, so relayed packets cannot be nested.
const QUIC_BITS: u8 = 0xc0;

/// A secret that both ends derive from their authenticated connection. It shows that a packet comes from the
/// other end.
pub(in super::super) type Tag = [u8; 8];

/// Direction of a relayed packet, which gives the header's `member` its meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// To the relay: the member is the destination.
    To,
    /// From the relay: the member is the sender.
    From,
    /// Like `To`, for a datagram of a trunk. It has its own budget, so that bulk data displaces no decision.
    TrunkTo,
    /// Like `From`, for a datagram of a trunk.
    TrunkFrom,
}

/// A parsed relayed packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Frame<'a> {
    pub(super) kind: Kind,
    pub(super) tag: Tag,
    pub(super) member: MemberId,
    pub(super) inner: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Returns `None` if the datagram is not a relayed packet, or has an unknown version.
    pub(super) fn read(datagram: &'a [u8]) -> Option<Self> {
        let (header, inner) = datagram.split_first_chunk::<HEADER_LEN>()?;
        let [marker, version_and_kind, rest @ ..] = header;
        let kind = match (version_and_kind >> 4, version_and_kind & 0x0f) {
            (VERSION, 1) => Kind::To,
            (VERSION, 2) => Kind::From,
            (VERSION, 3) => Kind::TrunkTo,
            (VERSION, 4) => Kind::TrunkFrom,
            _ => return None,
        };
        let is_of_its_kind = match kind {
            Kind::To | Kind::From => inner.first().is_some_and(|first| first & QUIC_BITS != 0),
            Kind::TrunkTo | Kind::TrunkFrom => crate::trunk::frame::is_frame(inner),
        };
        if *marker != MARKER || inner.len() > INNER_MAX || !is_of_its_kind {
            return None;
        }
        let (tag, member) = rest.split_first_chunk::<8>()?;
        let member = MemberId(u128::from_be_bytes(*member.first_chunk()?));
        Some(Self { kind, tag: *tag, member, inner })
    }
}

/// Builds the header for an inner packet.
pub(super) fn header(kind: Kind, tag: Tag, member: MemberId) -> [u8; HEADER_LEN] {
    let mut header = [0; HEADER_LEN];
    header[0] = MARKER;
    header[1] = VERSION << 4
        | match kind {
            Kind::To => 1,
            Kind::From => 2,
            Kind::TrunkTo => 3,
            Kind::TrunkFrom => 4,
        };
    header[2..10].copy_from_slice(&tag);
    header[10..].copy_from_slice(&member.0.to_be_bytes());
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stand-in for a QUIC packet: 0x40 is the fixed bit.
    const INNER: [u8; 30] = [0x40; 30];

    #[test]
    fn frame_round_trips_and_matches_the_golden_bytes() {
        let member = MemberId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);
        for (kind, version_and_kind) in [(Kind::To, 0x11), (Kind::From, 0x12)] {
            let bytes = [&header(kind, [0xaa; 8], member)[..], &INNER].concat();
            assert_eq!(bytes[..2], [7, version_and_kind], "other versions read them");
            assert_eq!(bytes[10..26], [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]);
            assert_eq!(Frame::read(&bytes), Some(Frame { kind, tag: [0xaa; 8], member, inner: &INNER }));
        }
        assert_eq!(header(Kind::To, [0; 8], member)[0] & QUIC_BITS, 0, "no QUIC packet begins like that");
    }

    #[test]
    fn frame_parser_accepts_only_valid_frames() {
        let mut random = fastrand::Rng::with_seed(5);
        let good = [&header(Kind::To, [1; 8], MemberId(9))[..], &INNER].concat();
        for cut in 0..=HEADER_LEN {
            assert_eq!(Frame::read(&good[..cut]), None, "cut at {cut}");
        }
        let nested = [&header(Kind::To, [1; 8], MemberId(9))[..], &good].concat();
        assert_eq!(Frame::read(&nested), None, "nested frames are refused");
        let long = [&header(Kind::To, [1; 8], MemberId(9))[..], &[0x40; INNER_MAX + 1]].concat();
        assert_eq!(Frame::read(&long), None);
        assert!(Frame::read(&long[..long.len() - 1]).is_some());
        for _ in 0..100_000 {
            let mut bytes = good.clone();
            for _ in 0..random.usize(1..6) {
                let offset = random.usize(..bytes.len());
                bytes[offset] = random.u8(..);
            }
            bytes.truncate(random.usize(..=bytes.len()));
            if let Some(frame) = Frame::read(&bytes) {
                assert_eq!([&header(frame.kind, frame.tag, frame.member)[..], frame.inner].concat(), bytes);
                assert!(frame.inner[0] & QUIC_BITS != 0);
            }
        }
    }
}
