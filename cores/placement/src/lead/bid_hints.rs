//! Hints: the nodes that a bid chose when it placed communicating replicas together. The replicas are then
//! offered one by one, and without hints the first would be placed with no regard for its partners.
//!
//! Hints are not journalled: without one, each replica goes to the node that is best for it alone. A hint
//! applies only to offers from the home that requested the bid.

use std::collections::BTreeMap;

use codeco_protocol::ids::{MemberId, NodeId, ReplicaId};
use codeco_protocol::units::{BootTime, Micros};

/// Lifetime of a hint: the time a home may take to choose among bids and send its offers.
const HINT_TTL: Micros = Micros::from_secs(10);
/// Maximum number of hints.
const HINTS_MAX: usize = 1_024;
/// Tolerated rise in a hinted node's score since the bid, since other replicas may have been placed there
/// meanwhile. Lower scores are better, and the unit is the cost of an average replica.
const SCORE_TOLERANCE: f64 = 0.25;

/// The nodes that recent bids chose, by replica.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct BidHints(BTreeMap<ReplicaId, BidHint>);

/// The node that a bid chose for a replica.
#[derive(Debug, Clone, Copy, PartialEq)]
struct BidHint {
    home: MemberId,
    node: NodeId,
    /// The node's score at the time of the bid.
    score: f64,
    until: BootTime,
}

impl BidHints {
    /// Removes expired hints, to make room for new ones.
    pub(super) fn remove_expired(&mut self, now: BootTime) {
        self.0.retain(|_, hint| now < hint.until);
    }

    /// Replaces a replica's hint after a new bid. `choice` is the node and score chosen jointly with other
    /// replicas, if any.
    pub(super) fn set(
        &mut self,
        now: BootTime,
        home: MemberId,
        replica: &ReplicaId,
        choice: Option<(NodeId, f64)>,
    ) {
        self.0.remove(replica);
        if let Some((node, score)) = choice.filter(|_| self.0.len() < HINTS_MAX) {
            self.0.insert(replica.clone(), BidHint { home, node, score, until: now + HINT_TTL });
        }
    }

    /// Returns the hinted node, unless the hint has expired, and the highest score at which that node is
    /// still acceptable.
    pub(super) fn node(&self, now: BootTime, home: MemberId, replica: &ReplicaId) -> Option<(NodeId, f64)> {
        let hint = self.0.get(replica).filter(|hint| hint.home == home && now < hint.until)?;
        Some((hint.node, hint.score + SCORE_TOLERANCE))
    }

    /// Consumes the hint of a replica that is placed on `node`. If that is not the hinted node, the hints of
    /// the application's other replicas are dropped too, since they assumed it.
    pub(super) fn on_placed(&mut self, replica: &ReplicaId, node: NodeId) {
        if self.0.remove(replica).is_some_and(|hint| hint.node != node) {
            self.0.retain(|other, _| other.app != replica.app);
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::AppUid;

    use super::*;

    const HOME: MemberId = MemberId(9);
    const HINTED: NodeId = MemberId(1);
    const START: BootTime = BootTime(0);

    fn replica(app: u128) -> ReplicaId {
        ReplicaId { app: AppUid(app), service: "s".parse().unwrap(), index: 0 }
    }

    #[test]
    fn placement_on_another_node_drops_the_hints_of_the_whole_application() {
        let replicas = [replica(1), ReplicaId { index: 1, ..replica(1) }, replica(2)];
        for (node, kept) in [(HINTED, [false, true, true]), (MemberId(2), [false, false, true])] {
            let mut hints = BidHints::default();
            for replica in &replicas {
                hints.set(START, HOME, replica, Some((HINTED, 1.0)));
            }
            hints.on_placed(&replicas[0], node);
            assert_eq!(replicas.each_ref().map(|replica| hints.node(START, HOME, replica).is_some()), kept);
        }
    }

    #[test]
    fn full_table_takes_a_hint_only_after_others_have_expired() {
        let mut hints = BidHints::default();
        for app in (1..).take(HINTS_MAX) {
            hints.set(START, HOME, &replica(app), Some((HINTED, 1.0)));
        }
        for (now, is_taken) in [(START, false), (START + HINT_TTL, true)] {
            hints.remove_expired(now);
            hints.set(now, HOME, &replica(0), Some((HINTED, 1.0)));
            assert_eq!(hints.node(now, HOME, &replica(0)).is_some(), is_taken);
        }
    }

    #[test]
    fn hint_tolerates_a_slightly_worse_score() {
        let mut hints = BidHints::default();
        hints.set(START, HOME, &replica(1), Some((HINTED, 1.0)));
        let (_, score_max) = hints.node(START, HOME, &replica(1)).unwrap();
        assert!((1.1..2.0).contains(&score_max), "{score_max}");
    }
}
