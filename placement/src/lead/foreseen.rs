//! Node hints from a bid that placed communicating replicas together. The replicas are then offered one by
//! one, and without hints the first would be placed with no regard for its partners.
//!
//! Hints are not journalled: without one, each replica goes to the node that is best for it alone. A hint
//! applies only to offers from the home that requested the bid.

use std::collections::BTreeMap;

use codeco_protocol::ids::{MemberId, NodeId, ReplicaId};
use codeco_protocol::units::{BootTime, Micros};

/// Lifetime of a hint: the time a home may take to choose among bids and send its offers.
const KEPT: Micros = Micros::from_secs(10);
/// Maximum number of hints.
const MOST: usize = 1_024;
/// Tolerated rise in a hinted node's score since the bid, in average replicas. Other replicas may have been
/// placed there since.
const DEARER: f64 = 0.25;

/// The nodes that recent bids chose, by replica.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Foreseen(BTreeMap<ReplicaId, Found>);

/// The node that a bid chose for a replica.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Found {
    home: MemberId,
    node: NodeId,
    /// Its score.
    total: f64,
    until: BootTime,
}

impl Foreseen {
    /// Removes expired hints, to make room for new ones.
    pub(super) fn clear(&mut self, now: BootTime) {
        self.0.retain(|_, found| now < found.until);
    }

    /// Replaces a replica's hint after a new bid. `found` is the node and score chosen jointly with other
    /// replicas, if any.
    pub(super) fn note(
        &mut self,
        now: BootTime,
        home: MemberId,
        replica: &ReplicaId,
        found: Option<(NodeId, f64)>,
    ) {
        self.0.remove(replica);
        if let Some((node, total)) = found.filter(|_| self.0.len() < MOST) {
            self.0.insert(replica.clone(), Found { home, node, total, until: now + KEPT });
        }
    }

    /// Returns the hinted node, unless the hint has expired, and the highest score at which that node is
    /// still acceptable.
    pub(super) fn node(&self, now: BootTime, home: MemberId, replica: &ReplicaId) -> Option<(NodeId, f64)> {
        let found = self.0.get(replica).filter(|found| found.home == home && now < found.until)?;
        Some((found.node, found.total + DEARER))
    }

    /// Consumes the hint of a replica that is placed on `node`. If that is not the hinted node, the hints of
    /// the application's other replicas are dropped too, since they assumed it.
    pub(super) fn goes(&mut self, replica: &ReplicaId, node: NodeId) {
        if self.0.remove(replica).is_some_and(|found| found.node != node) {
            self.0.retain(|other, _| other.app != replica.app);
        }
    }
}
