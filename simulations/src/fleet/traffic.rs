//! Accounts for the bytes and messages that machines send. The size of each kind of control message is
//! sampled, not measured every time.
//!
//! The parameter `sent` is always the sender's running total of bytes and messages.

use std::collections::BTreeMap;
use std::mem::{Discriminant, discriminant};

use codeco_protocol::gossip::{GossipMessage, Probe};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::wire;

use crate::engine::probes::{PACKET, probe_bytes};

/// Bytes of a handshake with certificates, in each direction.
const HANDSHAKE: u64 = 3_000;
/// The size of a kind of message is measured again after this many messages.
const MEASURED_EVERY: u32 = 64;

/// Traffic totals by kind, and cached sizes of control messages.
#[derive(Debug, Default)]
pub(crate) struct TrafficMeter {
    // For each kind of control message: its last measured size, and the number sent so far.
    control: Vec<(Discriminant<ControlMessage>, u64, u32)>,
    // Bytes and messages, by kind of traffic.
    kinds: BTreeMap<&'static str, (u64, u64)>,
}

impl TrafficMeter {
    /// Adds one message to the total of its kind and to `sent`, the sender's bytes and messages.
    fn count(&mut self, sent: &mut (u64, u64), kind: &'static str, bytes: u64) {
        sent.0 += bytes;
        sent.1 += 1;
        let total = self.kinds.entry(kind).or_default();
        total.0 += bytes;
        total.1 += 1;
    }

    pub(crate) fn probe(&mut self, sent: &mut (u64, u64), probe: Probe, is_pulse: bool) {
        self.count(sent, "probes", probe_bytes(probe, is_pulse));
    }

    pub(crate) fn handshake(&mut self, sent: &mut (u64, u64)) {
        self.count(sent, "handshakes", HANDSHAKE);
    }

    pub(crate) fn gossip(&mut self, sent: &mut (u64, u64), message: &GossipMessage) {
        // Lists are estimated from the typical size of an entry, to save encoding them.
        let payload = match message {
            GossipMessage::Rumors(list) => 60 * list.len() as u64,
            GossipMessage::Have(list) | GossipMessage::Offer(list) => 28 * list.len() as u64,
            GossipMessage::Hints(list) => 60 * list.len() as u64,
            other => wire::encode(other).map_or(0, |bytes| bytes.len() as u64),
        };
        // A packet carries about 1,200 bytes.
        let packets = 1 + payload / 1_200;
        // Each packet is acknowledged by another.
        self.count(sent, "gossip", payload + packets * 2 * PACKET);
    }

    /// Counts one batch of control messages and its acknowledgement.
    pub(crate) fn control_batch(&mut self, sent: &mut (u64, u64), messages: &[ControlMessage]) {
        let size: u64 = messages.iter().map(|message| self.size(message)).sum();
        self.count(sent, "control", size + 2 * PACKET);
    }

    fn size(&mut self, message: &ControlMessage) -> u64 {
        let kind = discriminant(message);
        let index = self.control.iter().position(|(candidate, ..)| *candidate == kind);
        let index = index.unwrap_or_else(|| {
            self.control.push((kind, 0, 0));
            self.control.len() - 1
        });
        let (_, size, count) = &mut self.control[index];
        if count.is_multiple_of(MEASURED_EVERY) {
            let batch = codeco_protocol::messages::ControlBatch { messages: vec![message.clone()] };
            *size = wire::encode(&batch).map_or(0, |bytes| bytes.len() as u64);
        }
        *count = count.wrapping_add(1);
        *size
    }

    /// Returns the bytes and messages of each kind.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = (&'static str, u64, u64)> {
        self.kinds.iter().map(|(kind, (bytes, messages))| (*kind, *bytes, *messages))
    }
}
