//! Counters of the gossip messages that a member has sent, by kind.

use std::sync::atomic::{AtomicU64, Ordering};

use codeco_protocol::gossip::GossipMessage;

/// Kinds of gossip, as metrics name them. Hints are addresses of members, offers announce which facts a
/// member has, points are network coordinates, and requests ask for newer facts.
const KINDS: [&str; 7] = ["facts", "hints", "offers", "points", "probes", "requests", "rumors"];

/// Messages sent since the process started.
#[derive(Debug, Default)]
pub struct GossipCounters([AtomicU64; KINDS.len()]);

impl GossipCounters {
    pub(super) fn count_message(&self, message: &GossipMessage) {
        // The numbers are indices into `KINDS`.
        self.count(match message {
            GossipMessage::State(_)
            | GossipMessage::Relay { .. }
            | GossipMessage::Sealed(_)
            | GossipMessage::Direct(_) => 0,
            GossipMessage::Hints(_) => 1,
            GossipMessage::Offer(_) => 2,
            GossipMessage::Point(_) => 3,
            GossipMessage::Have(_) | GossipMessage::WantSites(_) => 5,
            GossipMessage::Rumors(_) => 6,
        });
    }

    pub(super) fn count_probe(&self) {
        // The index of "probes" in `KINDS`.
        self.count(4);
    }

    fn count(&self, kind: usize) {
        self.0[kind].fetch_add(1, Ordering::Relaxed);
    }

    /// Messages of each kind.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        KINDS.iter().zip(&self.0).map(|(kind, count)| (*kind, count.load(Ordering::Relaxed)))
    }
}
