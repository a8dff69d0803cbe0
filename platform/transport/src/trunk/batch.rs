//! Joins quinn's transmits into larger ones. quinn hands over ten packets at a time (`MAX_TRANSMIT_SEGMENTS` in
//! its connection.rs). Linux takes 64 KiB in one call, and the receiver then wakes and acknowledges less often.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::net::{IpAddr, SocketAddr};

use quinn::udp::{EcnCodepoint, Transmit};

/// Number of packets in a transmit behind which quinn likely has more.
const FULL_TRANSMIT: usize = 10;
/// Maximum number of datagrams in a batch. Of the largest, they stay below the 65,507 bytes of one call.
const DATAGRAMS_MAX: usize = 40;

/// The destination, source and mark that all datagrams of a batch share.
pub(super) type Envelope = (SocketAddr, Option<IpAddr>, Option<EcnCodepoint>);

/// Datagrams that have not been sent yet. All but the last have the same size.
#[derive(Debug, Default)]
pub(super) struct Batch {
    envelope: Option<Envelope>,
    datagram_len: usize,
    contents: Vec<u8>,
}

fn packet_len(transmit: &Transmit<'_>) -> usize {
    transmit.segment_size.unwrap_or(transmit.contents.len()).max(1)
}

impl Batch {
    /// Returns `true` if the packets of `transmit`, each behind a header of this length, may follow.
    pub(super) fn takes(&self, envelope: Envelope, header_len: usize, transmit: &Transmit<'_>) -> bool {
        self.envelope.is_none_or(|own| {
            let count = transmit.contents.len().div_ceil(packet_len(transmit));
            own == envelope
                && self.datagram_len == header_len + packet_len(transmit)
                && self.contents.len().is_multiple_of(self.datagram_len)
                && self.contents.len() / self.datagram_len + count <= DATAGRAMS_MAX
        })
    }

    /// Adds packets that the batch [takes](Self::takes). Returns `true` if it should wait for more.
    pub(super) fn add(&mut self, envelope: Envelope, headers: [&[u8]; 2], transmit: &Transmit<'_>) -> bool {
        self.envelope = Some(envelope);
        self.datagram_len = headers[0].len() + headers[1].len() + packet_len(transmit);
        for packet in transmit.contents.chunks(packet_len(transmit)) {
            for part in [headers[0], headers[1], packet] {
                self.contents.extend_from_slice(part);
            }
        }
        transmit.contents.len() == FULL_TRANSMIT * packet_len(transmit)
            && self.contents.len() < DATAGRAMS_MAX * self.datagram_len
    }

    /// Returns the batch as one transmit, unless it is empty.
    pub(super) fn transmit(&self) -> Option<Transmit<'_>> {
        let (destination, src_ip, ecn) = self.envelope?;
        let segment_size = Some(self.datagram_len).filter(|len| self.contents.len() > *len);
        Some(Transmit { destination, ecn, contents: &self.contents, segment_size, src_ip })
    }

    pub(super) fn clear(&mut self) {
        self.envelope = None;
        self.contents.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_full_transmits_wait_and_only_like_ones_join() {
        let envelope = |port| (SocketAddr::from(([192, 0, 2, 1], port)), None, None);
        let of = |contents: &'static [u8], size| Transmit {
            destination: envelope(1).0,
            ecn: None,
            contents,
            segment_size: size,
            src_ip: None,
        };
        let (mut batch, full, short) = (Batch::default(), of(&[7; 20], Some(2)), of(&[8; 3], Some(2)));
        assert_eq!([(); 4].map(|()| batch.add(envelope(1), [b"r", b"t"], &full)), [true, true, true, false]);
        assert!(!batch.takes(envelope(1), 2, &short));
        batch.clear();
        assert!(batch.transmit().is_none() && batch.add(envelope(1), [b"r", b"t"], &full));
        assert!(!batch.takes(envelope(2), 2, &full) && !batch.takes(envelope(1), 2, &of(&[8; 3], None)));
        assert!(batch.takes(envelope(1), 2, &short) && !batch.add(envelope(1), [b"r", b"t"], &short));
        assert!(!batch.takes(envelope(1), 2, &full), "a short datagram ends a batch");
        let transmit = batch.transmit().unwrap();
        assert_eq!(
            (transmit.segment_size, &transmit.contents[36..]),
            (Some(4), &b"rt\x07\x07rt\x08\x08rt\x08"[..])
        );
    }
}
