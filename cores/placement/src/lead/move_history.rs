//! The back-off for a replica that follows sources again and again.
//!
//! A device that is carried from node to node must be followed each time, and one with a loose plug must not. They
//! differ in how long each state lasts, so a replica that has moved waits [`PATIENCE`] even if its class settles
//! sooner. A change to another source, or away from one that is only silent, is a *switch*. Nothing forces it, so the
//! pause between two switches doubles.

use std::collections::BTreeMap;

use codeco_protocol::backoff::Backoff;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::units::{BootTime, Micros};

use crate::rules::Rule;

/// The least time for which a change must last before a replica that has moved follows it.
const PATIENCE: Micros = Micros::from_secs(3);
/// The pause after a switch: from 15 seconds to 8 minutes.
const SWITCH_PAUSE: Backoff = Backoff::with_doublings(Micros::from_secs(15), 5);
/// The time after its last move at which a replica starts afresh.
const REMEMBERED_FOR: Micros = Micros::from_secs(1_800);

/// The kind of a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MoveKind {
    /// The copy goes where its device has gone.
    WithDevice,
    /// Any other.
    Switch,
}

/// The recent moves of a lead's replicas. They are not journalled: a new lead allows one move more.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct MoveHistory(BTreeMap<ReplicaId, Moves>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Moves {
    last: BootTime,
    switches: u32,
    next_switch: BootTime,
}

impl MoveHistory {
    fn recent(&self, now: BootTime, replica: &ReplicaId) -> Option<&Moves> {
        let moves = self.0.get(replica).filter(|_| Rule::MovesBackOff.is_enabled())?;
        (now.since(moves.last) < REMEMBERED_FOR).then_some(moves)
    }

    /// Returns the least time for which a change must last before the replica follows it.
    pub(super) fn patience(&self, now: BootTime, replica: &ReplicaId) -> Micros {
        self.recent(now, replica).map_or(Micros(0), |_| PATIENCE)
    }

    /// Returns the end of the pause that forbids such a move now, if there is one.
    pub(super) fn pause(&self, now: BootTime, replica: &ReplicaId, kind: MoveKind) -> Option<BootTime> {
        let moves = self.recent(now, replica).filter(|_| kind == MoveKind::Switch)?;
        (now < moves.next_switch).then_some(moves.next_switch)
    }

    pub(super) fn record(&mut self, now: BootTime, replica: &ReplicaId, kind: MoveKind) {
        let mut moves = self.recent(now, replica).copied().unwrap_or_default();
        moves.last = now;
        if kind == MoveKind::Switch {
            moves.next_switch = now + SWITCH_PAUSE.delay(moves.switches);
            moves.switches = moves.switches.saturating_add(1);
        }
        self.0.insert(replica.clone(), moves);
    }

    /// Forgets the replicas for which `keep` returns `false`.
    pub(super) fn retain(&mut self, keep: impl Fn(&ReplicaId) -> bool) {
        self.0.retain(|replica, _| keep(replica));
    }
}
