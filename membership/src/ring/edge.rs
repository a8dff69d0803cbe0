//! Connections, and wishes for them: those of few members, whatever their number.

use std::collections::BTreeMap;

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::pulse::Pulse;

/// Connections up to which one is found fastest by looking at each.
const FEW: usize = 32;
/// See [`Edge::deceived`].
const DECEIVED_MAX: u32 = 2;
/// Time in which an edge has not deceived, after which it is trusted a little more.
const TRUSTED_AFTER: Micros = Micros::from_secs(30);
/// Views that differ for this long are exchanged; doubles with each exchange that has not made them equal, so many times:
/// while much changes everywhere, lists are outdated when they come.
const DIFFERS_FOR: Micros = Micros::from_millis(250);
const SWAPS_MAX: u32 = 5;

/// One connection, or the wish for one.
#[derive(Debug, Clone)]
pub(super) struct Edge {
    pub(super) connected: bool,
    /// In which life the other end has said over it that it is.
    pub(super) told: Option<u64>,
    /// Since when it may lead to an earlier life, by what others tell of the member.
    pub(super) outlived: Option<BootTime>,
    pub(super) pulse: Pulse,
    pub(super) next_dial: BootTime,
    pub(super) dials: u32,
    /// Since when the other's view differs from ours, or since they were exchanged last.
    pub(super) differs: Option<BootTime>,
    /// How often they were exchanged since they were equal.
    pub(super) swaps: u32,
    /// How often silence over it has proven nothing of late: it counts as silent after so many doublings of the window.
    deceived: u32,
    /// When that is forgotten by one.
    trusted: BootTime,
}

impl Edge {
    pub(super) fn new(now: BootTime) -> Self {
        Self {
            connected: false,
            told: None,
            outlived: None,
            pulse: Pulse::new(now),
            next_dial: now,
            dials: 0,
            differs: None,
            swaps: 0,
            deceived: 0,
            trusted: now,
        }
    }

    /// The same, as it is when a connection has just come up.
    pub(super) fn renewed(&self, now: BootTime) -> Self {
        let Self { swaps, deceived, trusted, .. } = *self;
        Self { connected: true, swaps, deceived, trusted, ..Self::new(now) }
    }

    /// Whether an answer has been missing for `window`, or longer where that has proven nothing before.
    pub(super) fn is_silent(&self, now: BootTime, window: Micros) -> bool {
        self.pulse.awaiting.is_some_and(|since| now.since(since).0 >= window.0 << self.deceived)
    }

    /// When both ends exchange what they believe, if that goes on to differ.
    fn next_swap(&self) -> Option<BootTime> {
        self.differs.map(|since| since + Micros(DIFFERS_FOR.0 << self.swaps))
    }

    /// Whether it is time for that; the next time is later.
    pub(super) fn swaps(&mut self, now: BootTime) -> bool {
        let due = self.connected && self.next_swap().is_some_and(|at| at <= now);
        if due {
            self.differs = Some(now);
            self.swaps = (self.swaps + 1).min(SWAPS_MAX);
        }
        due
    }

    /// When something is to be done about it if nothing comes over it.
    pub(super) fn next_look(&self, now: BootTime, window: Micros) -> BootTime {
        let look = self.pulse.next_look(now, Micros(window.0 << self.deceived));
        self.next_swap().map_or(look, |swap| swap.min(look))
    }

    /// Whether time changes nothing about it as long as pings are answered.
    pub(super) fn is_steady(&self) -> bool {
        self.connected && self.deceived == 0 && self.outlived.is_none() && self.differs.is_none()
    }

    /// Its silence was none.
    pub(super) fn deceives(&mut self, now: BootTime) {
        self.deceived = (self.deceived + 1).min(DECEIVED_MAX);
        self.trusted = now + TRUSTED_AFTER;
    }

    pub(super) fn forgive(&mut self, now: BootTime) {
        if self.deceived > 0 && now >= self.trusted {
            self.deceived -= 1;
            self.trusted = now + TRUSTED_AFTER;
        }
    }

    /// Looks at it now instead of at its next turn.
    pub(super) fn check(&mut self, now: BootTime) {
        if self.connected && self.pulse.awaiting.is_none() {
            self.pulse.awaiting = Some(now);
            self.pulse.next_ping = now;
        }
    }

    /// Whether time alone changes nothing about it.
    fn rests(&self) -> bool {
        !self.connected && self.pulse.awaiting.is_none() && self.deceived == 0
    }

    /// Whether it is like one that has never been.
    fn is_blank(&self, now: BootTime) -> bool {
        self.rests() && self.dials == 0 && self.swaps == 0 && self.next_dial <= now
    }
}

/// Edges to members of our cluster, by their numbers. One that is not here is blank.
#[derive(Debug, Clone, Default)]
pub(super) struct Edges {
    /// Those that have to be looked at as time passes.
    active: BTreeMap<u32, Edge>,
    /// Those of which something is remembered.
    resting: BTreeMap<u32, Edge>,
    connected: Vec<(MemberId, u32)>,
}

impl Edges {
    /// How many are connected.
    pub(super) fn connected(&self) -> usize {
        self.connected.len()
    }

    /// The number of one that is connected, if there are few.
    pub(super) fn find(&self, id: MemberId) -> Option<u32> {
        let few = Some(&self.connected).filter(|connected| connected.len() <= FEW)?;
        few.iter().find(|(connected, _)| *connected == id).map(|(_, at)| *at)
    }

    pub(super) fn get(&self, at: u32) -> Option<&Edge> {
        self.active.get(&at).or_else(|| self.resting.get(&at))
    }

    /// To change it. Whether it is connected is changed by [`Self::connect`] and [`Self::sever`] alone.
    pub(super) fn get_mut(&mut self, at: u32, now: BootTime) -> &mut Edge {
        let resting = &mut self.resting;
        let found = || resting.remove(&at).unwrap_or_else(|| Edge::new(now));
        self.active.entry(at).or_insert_with(found)
    }

    pub(super) fn is_connected(&self, at: u32) -> bool {
        self.active.get(&at).is_some_and(|edge| edge.connected)
    }

    /// Whether it is to be dialled, if it is wanted.
    pub(super) fn is_due(&self, at: u32, now: BootTime) -> bool {
        self.get(at).is_none_or(|edge| !edge.connected && edge.next_dial <= now)
    }

    pub(super) fn connect(&mut self, at: u32, id: MemberId, now: BootTime) {
        let edge = self.get_mut(at, now);
        let is_new = !edge.connected;
        *edge = edge.renewed(now);
        if is_new {
            self.connected.push((id, at));
        }
    }

    /// The connection is gone.
    pub(super) fn sever(&mut self, at: u32, now: BootTime) -> &mut Edge {
        self.connected.retain(|(_, connected)| *connected != at);
        let edge = self.get_mut(at, now);
        edge.connected = false;
        edge
    }

    pub(super) fn remove(&mut self, at: u32) {
        self.connected.retain(|(_, connected)| *connected != at);
        self.active.remove(&at);
        self.resting.remove(&at);
    }

    /// Those that have to be looked at.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &Edge)> {
        self.active.iter().map(|(at, edge)| (*at, edge))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u32, &mut Edge)> {
        self.active.iter_mut().map(|(at, edge)| (*at, edge))
    }

    /// Time has passed: those that rest need no looks.
    pub(super) fn put_to_rest(&mut self, now: BootTime) {
        if self.active.len() == self.connected.len() {
            return;
        }
        let resting = &mut self.resting;
        self.active.retain(|at, edge| {
            if edge.rests() && !edge.is_blank(now) {
                resting.insert(*at, edge.clone());
            }
            !edge.rests()
        });
    }
}
