//! Reads what a broker sends (MQTT 3.1.1, sections 2 and 3), in pieces of any size.
//!
//! A message may have 256 MB. `rumqttc` holds a whole packet or ends the connection, and a retained message would end
//! each new one too. So this reader keeps the beginning of a packet and skips the rest.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

/// Longest body of a packet that is no message. The answer to one subscription has three bytes.
const ANSWER_BYTES_MAX: usize = 3;
/// The remaining length has at most four digits of seven bits (section 2.2.3).
const LENGTH_BITS_MAX: u32 = 28;

// First bytes: the type in the upper half, and its flags (section 2.2).
const CONNACK: u8 = 0x20;
const PUBLISH: u8 = 0x30;
const SUBACK: u8 = 0x90;
const UNSUBACK: u8 = 0xb0;
const PINGRESP: u8 = 0xd0;
const RETAIN_FLAG: u8 = 0x01;
const QOS_FLAGS: u8 = 0x06;

/// The bytes are not what a broker may send to a client that only subscribes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Malformed;

/// The reason why a broker sends a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    /// It has just been published. The retain flag is then clear, whatever its publisher set (MQTT-3.3.1-9).
    Live,
    /// It was stored, at any time in the past, and the subscription is new (MQTT-3.3.1-8).
    Retained,
}

/// The beginning of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Message<'a> {
    /// Its topic, or as much of it as was kept.
    pub(super) topic: &'a [u8],
    pub(super) delivery: Delivery,
    /// As much of its payload as was kept.
    pub(super) payload: &'a [u8],
}

/// A packet from a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Incoming<'a> {
    /// The answer to CONNECT, with its return code.
    Connected(u8),
    /// The answer to SUBSCRIBE, with its return code.
    Subscribed(u8),
    Unsubscribed,
    Pong,
    Message(Message<'a>),
}

#[derive(Debug, Clone, Copy)]
enum Expected {
    FirstByte,
    Length { first: u8, length: usize, bits: u32 },
    Body { first: u8, left: usize },
}

/// The reader of one connection.
#[derive(Debug)]
pub(super) struct Reader {
    expected: Expected,
    body: Vec<u8>,
    kept_bytes_max: usize,
}

impl Reader {
    /// Returns a reader that keeps `kept_bytes_max` bytes of each packet.
    pub(super) fn new(kept_bytes_max: usize) -> Self {
        Self { expected: Expected::FirstByte, body: Vec::new(), kept_bytes_max }
    }

    /// Consumes `input` up to the end of the next packet, or all of it.
    pub(super) fn read(&mut self, input: &mut &[u8]) -> Result<Option<Incoming<'_>>, Malformed> {
        loop {
            if let Expected::Body { first, left } = self.expected {
                let (part, rest) = input.split_at(left.min(input.len()));
                *input = rest;
                let room = self.kept_bytes_max - self.body.len();
                self.body.extend_from_slice(&part[..room.min(part.len())]);
                if part.len() < left {
                    self.expected = Expected::Body { first, left: left - part.len() };
                    return Ok(None);
                }
                self.expected = Expected::FirstByte;
                return packet(first, &self.body).map(Some);
            }
            let Some((&byte, rest)) = input.split_first() else { return Ok(None) };
            *input = rest;
            self.body.clear();
            self.expected = after_header_byte(self.expected, byte)?;
        }
    }
}

fn is_message(first: u8) -> bool {
    first & 0xf0 == PUBLISH && first & QOS_FLAGS != QOS_FLAGS
}

fn after_header_byte(expected: Expected, byte: u8) -> Result<Expected, Malformed> {
    let Expected::Length { first, length, bits } = expected else {
        let is_known = is_message(byte) || matches!(byte, CONNACK | SUBACK | UNSUBACK | PINGRESP);
        return is_known.then_some(Expected::Length { first: byte, length: 0, bits: 0 }).ok_or(Malformed);
    };
    let length = length | (usize::from(byte & 0x7f) << bits);
    let bits = bits + 7;
    let has_more = byte & 0x80 != 0;
    if (has_more && bits == LENGTH_BITS_MAX) || (!is_message(first) && length > ANSWER_BYTES_MAX) {
        Err(Malformed)
    } else if has_more {
        Ok(Expected::Length { first, length, bits })
    } else {
        Ok(Expected::Body { first, left: length })
    }
}

fn packet(first: u8, body: &[u8]) -> Result<Incoming<'_>, Malformed> {
    match (first, body) {
        (CONNACK, [_, code]) => Ok(Incoming::Connected(*code)),
        (SUBACK, [_, _, code]) => Ok(Incoming::Subscribed(*code)),
        (UNSUBACK, [_, _]) => Ok(Incoming::Unsubscribed),
        (PINGRESP, []) => Ok(Incoming::Pong),
        (_, [high, low, rest @ ..]) if is_message(first) => {
            let length = usize::from(u16::from_be_bytes([*high, *low]));
            let (topic, rest) = rest.split_at(length.min(rest.len()));
            let identifier_bytes = if first & QOS_FLAGS == 0 { 0 } else { 2 };
            let payload = rest.get(identifier_bytes..).unwrap_or_default();
            let delivery = if first & RETAIN_FLAG == 0 { Delivery::Live } else { Delivery::Retained };
            Ok(Incoming::Message(Message { topic, delivery, payload }))
        }
        _ => Err(Malformed),
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use rumqttc::{Publish, QoS};

    use super::*;

    fn encoded(topic: &str, qos: QoS, payload: Vec<u8>) -> BytesMut {
        let mut publish = Publish::new(topic, qos, payload);
        publish.pkid = 7;
        let mut bytes = BytesMut::new();
        publish.write(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn packets_are_the_same_in_pieces_of_any_size() {
        let mut stream = encoded("a/b", QoS::AtMostOnce, vec![1; 200]);
        stream.extend_from_slice(&[PINGRESP, 0]);
        stream.extend_from_slice(&encoded("c", QoS::AtLeastOnce, vec![2]));
        for size in 1..=stream.len() {
            let mut reader = Reader::new(8);
            let mut found = Vec::new();
            for mut piece in stream.chunks(size) {
                while let Some(packet) = reader.read(&mut piece).unwrap() {
                    found.push(match packet {
                        Incoming::Message(message) => [message.topic, message.payload].concat(),
                        _ => Vec::new(),
                    });
                }
            }
            assert_eq!(
                found,
                [b"a/b\x01\x01\x01".to_vec(), Vec::new(), b"c\x02".to_vec()],
                "pieces of {size}"
            );
        }
    }

    #[test]
    fn largest_message_is_skipped_in_constant_memory() {
        let mut reader = Reader::new(64);
        let mut header: &[u8] = &[PUBLISH | RETAIN_FLAG, 0xff, 0xff, 0xff, 0x7f, 0, 1, b't'];
        assert_eq!(reader.read(&mut header), Ok(None));
        let piece = vec![0; 1 << 20];
        for _ in 0..255 {
            assert_eq!(reader.read(&mut piece.as_slice()), Ok(None));
        }
        let last = reader.read(&mut &piece[4..]);
        let expected = Message { topic: b"t", delivery: Delivery::Retained, payload: &[0; 61] };
        assert_eq!(last, Ok(Some(Incoming::Message(expected))));
        assert!(reader.body.capacity() <= 128);
    }

    #[test]
    fn other_protocols_and_impossible_lengths_are_malformed() {
        let wrong: [&[u8]; 6] = [
            b"HTTP/1.1 400",
            b"\x15\x03\x03",
            b"\x20\x7f",
            b"\x30\xff\xff\xff\xff",
            b"\x30\x01a",
            b"\x36\x03\x00\x01a",
        ];
        for mut bytes in wrong {
            assert_eq!(Reader::new(64).read(&mut bytes), Err(Malformed));
        }
    }
}
