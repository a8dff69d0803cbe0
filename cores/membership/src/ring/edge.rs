//! Per-connection state, called an edge. It is kept only for the few members that are connected or being
//! dialled, regardless of cluster size. In this file a view is a member's list of alive and dead members.

use std::collections::BTreeMap;

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::probe_state::ProbeState;

/// Up to this many connections, a linear search is fastest.
const LINEAR_SEARCH_MAX: usize = 32;
/// Upper bound of [`Edge::false_alarms`]. A false alarm is a probe timeout although the peer was alive.
const FALSE_ALARMS_MAX: u32 = 2;
/// Time without a false alarm after which an edge's count is decremented.
const FALSE_ALARM_DECAY: Micros = Micros::from_secs(30);
/// Member lists are exchanged once views have differed for this long. The delay doubles after each exchange
/// that leaves them different, at most `SYNCS_MAX` times, because under heavy churn the lists are outdated on
/// arrival.
const SYNC_DELAY: Micros = Micros::from_millis(250);
const SYNCS_MAX: u32 = 5;

/// An established or desired connection.
#[derive(Debug, Clone)]
pub(super) struct Edge {
    pub(super) connected: bool,
    /// Start time of the life that the peer announced over this connection.
    pub(super) peer_started: Option<u64>,
    /// Time since which reports from other members suggest that this connection leads to an earlier life.
    pub(super) stale_since: Option<BootTime>,
    pub(super) probe_state: ProbeState,
    pub(super) next_dial: BootTime,
    /// Start of the dial that is under way.
    pub(super) dialled_at: Option<BootTime>,
    // Back-off counter of the dials since the last connection.
    pub(super) dials: u32,
    /// Time since which the peer's view has differed from ours, or time of the last list exchange.
    pub(super) differs_since: Option<BootTime>,
    /// Number of list exchanges since the views were last equal.
    pub(super) syncs: u32,
    /// Number of recent false alarms on this edge. Each doubles its probe timeout.
    false_alarms: u32,
    /// Time at which `false_alarms` is next decremented.
    next_decay: BootTime,
}

impl Edge {
    pub(super) fn new(now: BootTime) -> Self {
        Self {
            connected: false,
            peer_started: None,
            stale_since: None,
            probe_state: ProbeState::new(now),
            next_dial: now,
            dialled_at: None,
            dials: 0,
            differs_since: None,
            syncs: 0,
            false_alarms: 0,
            next_decay: now,
        }
    }

    /// Returns the state for a newly established connection, keeping the back-off counters.
    pub(super) fn renewed(&self, now: BootTime) -> Self {
        let Self { syncs, false_alarms, next_decay, .. } = *self;
        Self { connected: true, syncs, false_alarms, next_decay, ..Self::new(now) }
    }

    /// Returns `true` if a reply is overdue by `window`, doubled for each recent false alarm.
    pub(super) fn is_silent(&self, now: BootTime, window: Micros) -> bool {
        self.probe_state.awaiting.is_some_and(|since| now.since(since).0 >= window.0 << self.false_alarms)
    }

    /// Returns the time of the next list exchange, if the views differ.
    fn next_sync(&self) -> Option<BootTime> {
        self.differs_since.map(|since| since + Micros(SYNC_DELAY.0 << self.syncs))
    }

    /// Returns `true` if a list exchange is due, and backs off the next one.
    pub(super) fn poll_sync(&mut self, now: BootTime) -> bool {
        let due = self.connected && self.next_sync().is_some_and(|at| at <= now);
        if due {
            self.differs_since = Some(now);
            self.syncs = (self.syncs + 1).min(SYNCS_MAX);
        }
        due
    }

    /// Returns the next time at which this edge needs attention if nothing arrives.
    pub(super) fn next_deadline(&self, now: BootTime, window: Micros) -> BootTime {
        let probe_deadline = self.probe_state.next_deadline(now, Micros(window.0 << self.false_alarms));
        self.next_sync().map_or(probe_deadline, |sync| sync.min(probe_deadline))
    }

    /// Returns `true` if no timer affects this edge as long as pings are answered.
    pub(super) fn is_steady(&self) -> bool {
        self.connected && self.false_alarms == 0 && self.stale_since.is_none() && self.differs_since.is_none()
    }

    /// Records a false alarm: the edge timed out although the peer was alive.
    pub(super) fn record_false_alarm(&mut self, now: BootTime) {
        self.false_alarms = (self.false_alarms + 1).min(FALSE_ALARMS_MAX);
        self.next_decay = now + FALSE_ALARM_DECAY;
    }

    pub(super) fn decay_false_alarms(&mut self, now: BootTime) {
        if self.false_alarms > 0 && now >= self.next_decay {
            self.false_alarms -= 1;
            self.next_decay = now + FALSE_ALARM_DECAY;
        }
    }

    /// Schedules a probe now instead of at the next period.
    pub(super) fn probe_now(&mut self, now: BootTime) {
        if self.connected && self.probe_state.awaiting.is_none() {
            self.probe_state.awaiting = Some(now);
            self.probe_state.next_ping = now;
        }
    }

    /// Returns `true` if the edge is disconnected and has no running timer.
    fn is_idle(&self) -> bool {
        !self.connected && self.probe_state.awaiting.is_none() && self.false_alarms == 0
    }

    /// Returns `true` if the edge is equivalent to a new one and need not be stored.
    fn is_blank(&self, now: BootTime) -> bool {
        self.is_idle() && self.dials == 0 && self.syncs == 0 && self.next_dial <= now
    }
}

/// Edges to members of our cluster, by member index. A missing entry stands for a new, unconnected edge.
#[derive(Debug, Clone, Default)]
pub(super) struct Edges {
    /// Edges that must be checked on each tick.
    active: BTreeMap<u32, Edge>,
    /// Idle edges that still hold back-off state.
    idle: BTreeMap<u32, Edge>,
    // Id and index of each connected member.
    connected: Vec<(MemberId, u32)>,
}

impl Edges {
    /// Returns the number of connected edges.
    pub(super) fn connected(&self) -> usize {
        self.connected.len()
    }

    /// Returns the index of a connected member. Returns `None` without searching if there are more than
    /// `LINEAR_SEARCH_MAX` connections.
    pub(super) fn find(&self, id: MemberId) -> Option<u32> {
        let few = Some(&self.connected).filter(|connected| connected.len() <= LINEAR_SEARCH_MAX)?;
        few.iter().find(|(connected, _)| *connected == id).map(|(_, index)| *index)
    }

    pub(super) fn get(&self, index: u32) -> Option<&Edge> {
        self.active.get(&index).or_else(|| self.idle.get(&index))
    }

    /// Returns the edge for modification, making it active. Only [`Self::connect`] and [`Self::disconnect`]
    /// may change `connected`.
    pub(super) fn get_mut(&mut self, index: u32, now: BootTime) -> &mut Edge {
        let idle = &mut self.idle;
        let take_or_create = || idle.remove(&index).unwrap_or_else(|| Edge::new(now));
        self.active.entry(index).or_insert_with(take_or_create)
    }

    pub(super) fn is_connected(&self, index: u32) -> bool {
        self.active.get(&index).is_some_and(|edge| edge.connected)
    }

    /// Returns `true` if the member is not connected and its redial delay has passed.
    pub(super) fn is_due(&self, index: u32, now: BootTime) -> bool {
        self.get(index).is_none_or(|edge| !edge.connected && edge.next_dial <= now)
    }

    /// Returns `true` if a dial of the member is under way, and began less than `span` ago.
    pub(super) fn is_dialling(&self, index: u32, now: BootTime, span: Micros) -> bool {
        self.get(index).and_then(|edge| edge.dialled_at).is_some_and(|since| now.since(since) < span)
    }

    pub(super) fn connect(&mut self, index: u32, id: MemberId, now: BootTime) {
        let edge = self.get_mut(index, now);
        let is_new = !edge.connected;
        *edge = edge.renewed(now);
        if is_new {
            self.connected.push((id, index));
        }
    }

    /// Marks the edge as disconnected.
    pub(super) fn disconnect(&mut self, index: u32, now: BootTime) -> &mut Edge {
        self.connected.retain(|(_, connected)| *connected != index);
        let edge = self.get_mut(index, now);
        edge.connected = false;
        edge
    }

    pub(super) fn remove(&mut self, index: u32) {
        self.connected.retain(|(_, connected)| *connected != index);
        self.active.remove(&index);
        self.idle.remove(&index);
    }

    /// Iterates over the active edges.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &Edge)> {
        self.active.iter().map(|(index, edge)| (*index, edge))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u32, &mut Edge)> {
        self.active.iter_mut().map(|(index, edge)| (*index, edge))
    }

    /// Moves idle edges out of the active set, so that ticks skip them.
    pub(super) fn deactivate_idle(&mut self, now: BootTime) {
        // Every active edge is connected, so none is idle.
        if self.active.len() == self.connected.len() {
            return;
        }
        let idle = &mut self.idle;
        self.active.retain(|index, edge| {
            if edge.is_idle() && !edge.is_blank(now) {
                idle.insert(*index, edge.clone());
            }
            !edge.is_idle()
        });
    }
}
