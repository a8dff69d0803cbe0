//! Births and deaths of Sparkplug B (Eclipse Sparkplug 3.0, chapters 4 to 6).
//!
//! Ids are `GROUP/NODE` and `GROUP/NODE/DEVICE`. Sparkplug reports only changes, so a quiet source never
//! becomes stale. An edge node's death also ends its devices. The agent requests no rebirth, so after a lost
//! connection a source is unknown until its next message.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

/// The first level of every topic (tck-id-topic-structure-namespace-a).
pub(super) const NAMESPACE: &str = "spBv1.0";

// Numbers of fields in the schema of payloads.
const PAYLOAD_METRICS: u64 = 2;
const METRIC_NAME: u64 = 1;
const METRIC_INT_VALUE: u64 = 10;
const METRIC_LONG_VALUE: u64 = 11;

/// The type of a message, for edge nodes and devices alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Birth,
    Data,
    Death,
}

/// A message of an edge node. Senders are named by their topic, with `+` in place of the type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) kind: Kind,
    pub(super) node: String,
    /// The device for which the node speaks, if any.
    pub(super) device: Option<String>,
}

impl Event {
    /// Reads a topic. Commands and the states of hosts give `None`: they say nothing about their addressee.
    pub(super) fn of(topic: &str) -> Option<Self> {
        let (group, kind, node, device) = match *topic.split('/').collect::<Vec<_>>() {
            [NAMESPACE, group, kind, node] => (group, kind.strip_prefix('N')?, node, None),
            [NAMESPACE, group, kind, node, device] => (group, kind.strip_prefix('D')?, node, Some(device)),
            _ => return None,
        };
        let kind = match kind {
            "BIRTH" => Kind::Birth,
            "DATA" => Kind::Data,
            "DEATH" => Kind::Death,
            _ => return None,
        };
        let node = format!("{NAMESPACE}/{group}/+/{node}");
        Some(Self { kind, device: device.map(|device| format!("{node}/{device}")), node })
    }
}

/// Returns the metric `bdSeq` from the beginning of a payload. It numbers the sessions of an edge node, and ties a death
/// to its birth (tck-id-payloads-ndeath-bdseq).
pub(super) fn session_number(payload: &[u8]) -> Option<u64> {
    fields(payload).find_map(|field| {
        let (PAYLOAD_METRICS, Value::Bytes(metric)) = field else { return None };
        fields(metric).find(|field| *field == (METRIC_NAME, Value::Bytes(b"bdSeq")))?;
        fields(metric).find_map(|field| match field {
            (METRIC_INT_VALUE | METRIC_LONG_VALUE, Value::Number(number)) => Some(number),
            _ => None,
        })
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Iterates over the fields of a message of Protocol Buffers (protobuf.dev, «Encoding») up to the first that is cut
/// off. A decoder of whole messages would refuse the beginning of a large birth.
fn fields(mut bytes: &[u8]) -> impl Iterator<Item = (u64, Value<'_>)> {
    std::iter::from_fn(move || {
        let tag = varint(&mut bytes)?;
        let length = match tag & 7 {
            0 => return Some((tag >> 3, Value::Number(varint(&mut bytes)?))),
            1 => 8,
            2 => usize::try_from(varint(&mut bytes)?).ok()?,
            5 => 4,
            _ => return None,
        };
        let (value, rest) = bytes.split_at_checked(length)?;
        bytes = rest;
        Some((tag >> 3, Value::Bytes(value)))
    })
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(10).position(|byte| byte & 0x80 == 0)?;
    let (digits, rest) = bytes.split_at(last + 1);
    *bytes = rest;
    Some(digits.iter().rev().fold(0, |number, digit| (number << 7) | u64::from(digit & 0x7f)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_number_is_found_behind_other_metrics_and_before_a_cut() {
        let timestamp: &[u8] = b"\x08\xff\x01";
        let other: &[u8] = b"\x12\x0c\x0a\x01x\x69\0\0\0\0\0\0\0\0";
        let number: &[u8] = b"\x12\x0c\x0a\x05bdSeq\x20\x08\x58\xc8\x01";
        let payload = [timestamp, other, number, &other[..5]].concat();
        assert_eq!(session_number(&payload), Some(200));
        let whole = timestamp.len() + other.len() + number.len();
        assert!((0..whole).all(|cut| session_number(&payload[..cut]).is_none()));
    }

    #[test]
    fn commands_and_states_of_hosts_are_no_events() {
        for topic in ["spBv1.0/g/NCMD/n", "spBv1.0/g/DCMD/n/d", "spBv1.0/STATE/host", "spBv1.0/g/DDATA/n"] {
            assert_eq!(Event::of(topic), None, "{topic}");
        }
    }
}
