//! Datagrams as they follow an `Opening::Flow`: in QUIC's datagrams, the long ones in parts. Lost ones are
//! neither repeated nor counted.

use bytes::Bytes;
use codeco_protocol::channels::{Datagram, Part};
use quinn::{Connection, SendStream};

/// The parts of the latest datagram that have arrived. A part of another datagram drops them.
#[derive(Debug, Default)]
pub(super) struct Assembly {
    number: u16,
    parts: Vec<Option<Bytes>>,
}

impl Assembly {
    /// Adds a part, and returns the datagram if that completes it.
    pub(super) fn add(&mut self, part: Part, payload: Bytes) -> Option<Bytes> {
        if part.count == 1 {
            return Some(payload);
        }
        if (self.number, self.parts.len()) != (part.number, part.count.into()) {
            *self = Self { number: part.number, parts: vec![None; part.count.into()] };
        }
        *self.parts.get_mut(usize::from(part.index))? = Some(payload);
        let is_complete = self.parts.iter().all(Option::is_some);
        is_complete.then(|| self.parts.drain(..).flatten().collect::<Vec<_>>().concat().into())
    }
}

/// Returns the number by which datagrams name the flow of a stream.
pub(in super::super) fn index_of(send: &SendStream) -> u32 {
    u32::try_from(send.id().index() % (1 << 32)).unwrap_or(0)
}

/// Sends the datagram with this `number` of a `flow`. Returns `None` if the connection takes none.
pub(super) async fn send(quic: &Connection, flow: u32, number: u16, payload: &[u8]) -> Option<()> {
    let size = quic.max_datagram_size()?.checked_sub(Datagram::PART_HEADER_LEN).filter(|size| *size > 0)?;
    let count = u8::try_from(payload.len().div_ceil(size).max(1)).ok()?;
    for index in 0..count {
        // An empty datagram has one empty part.
        let piece = payload.chunks(size).nth(index.into()).unwrap_or_default();
        let part = Datagram::Part(Part { flow, number, index, count }, piece);
        quic.send_datagram_wait(part.write().into()).await.ok()?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datagram_is_delivered_whole_or_not_at_all() {
        let mut assembly = Assembly::default();
        let mut add = |number, index, text: &'static str| {
            assembly.add(Part { flow: 0, number, index, count: 2 }, text.into())
        };
        assert_eq!((add(1, 1, "b"), add(1, 0, "a")), (None, Some("ab".into())));
        assert_eq!((add(2, 0, "c"), add(3, 1, "f"), add(3, 0, "e")), (None, None, Some("ef".into())));
        assert_eq!(add(3, 1, "f"), None);
    }
}
