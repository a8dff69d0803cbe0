//! A node's learner: it meters each copy, records the use in the book, and lets the steward judge it.
//!
//! Contract for the shell: every [`NodeLearner::period`], call [`NodeLearner::measure`] and then
//! [`NodeLearner::steer`].

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::ledger::CopyNeed;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::usage::{CopyUsage, Reading};

use super::{
    Book, BookError, HeldCopy, Meter, Observed, Pace, Room, Steward, StewardOutput, Trimming, WeekCache,
};

/// A sample counts for each hour that it spans, up to this many. In a time-lapse a late timer skips hours.
const SPANNED_HOURS_MAX: u64 = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Metered {
    token: Token,
    meter: Meter,
    /// True if the last readings had this copy.
    is_current: bool,
}

/// The learner of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeLearner {
    pace: Pace,
    meters: BTreeMap<ReplicaId, Metered>,
    weeks: WeekCache,
    steward: Steward,
}

impl NodeLearner {
    /// Creates a learner that has seen no copy.
    #[must_use]
    pub fn new(pace: Pace) -> Self {
        Self { pace, meters: BTreeMap::new(), weeks: WeekCache::default(), steward: Steward::new(pace) }
    }

    /// Returns the interval between looks at `room`, or `None` if it has no copy.
    #[must_use]
    pub fn period(&self, room: &Room) -> Option<Micros> {
        let period = if room.has_trimmed() { self.pace.watch() } else { self.pace.sample() };
        (!room.copies.is_empty()).then_some(period)
    }

    /// Takes the readings of one look, and records the samples that are due.
    ///
    /// # Errors
    /// [`BookError::Full`] if some service is not learned. All others are.
    pub fn measure(
        &mut self,
        wall: WallTime,
        room: &Room,
        readings: &[(ReplicaId, Token, Reading)],
        book: &mut Book,
    ) -> Result<(), BookError> {
        let held =
            |replica: &ReplicaId, token: Token| room.copies.get(replica).filter(|copy| copy.token == token);
        self.meters.retain(|replica, metered| held(replica, metered.token).is_some());
        self.meters.values_mut().for_each(|metered| metered.is_current = false);
        let mut result = Ok(());
        for (replica, token, reading) in readings {
            let Some(copy) = held(replica, *token) else { continue };
            let first = || Metered { token: *token, meter: Meter::new(*reading), is_current: true };
            let metered = self.meters.entry(replica.clone()).or_insert_with(first);
            metered.is_current = true;
            metered.meter.read(*reading, copy.limits.memory);
            // The use of a copy that winds down says nothing about its service.
            if copy.is_stopping {
                continue;
            }
            let Some((demand, span)) = metered.meter.take_demand(self.pace.sample(), room.capacity.cpu)
            else {
                continue;
            };
            let hours = (span.0 / self.pace.hour().0).min(SPANNED_HOURS_MAX);
            // The book takes a time before its newest hour for a clock that was set back, if it is a minute earlier.
            let hours = if span < Micros::from_secs(30) { hours } else { 0 };
            for back in (0..=hours).rev() {
                let time = WallTime(wall.0.saturating_sub(back * u64::from(self.pace.hour_ms)));
                result = result.and(book.record(&copy.key, time, copy.version, demand));
            }
        }
        result
    }

    /// Lets the steward judge the last readings. Outputs are appended to `out`.
    pub fn steer(
        &mut self,
        now: BootTime,
        wall: WallTime,
        room: &Room,
        book: &Book,
        trimming: Trimming,
        out: &mut Vec<StewardOutput>,
    ) {
        let by_use = room.copies.values().filter(|copy| copy.admission.allows_trimming());
        let by_use: BTreeSet<_> = by_use.map(|copy| &copy.key).collect();
        self.weeks.retain(|key| by_use.contains(key));
        let mut observed = BTreeMap::new();
        for (replica, copy) in &room.copies {
            let week = if by_use.contains(&copy.key) { self.weeks.get(book, &copy.key, wall) } else { None };
            let meter = self.meter(replica, copy);
            let recent = meter.and_then(Meter::recent);
            let seen = Observed {
                cpu: recent.map(|sample| sample.cpu),
                demand: recent.map(|sample| sample.demand(room.capacity.cpu)),
                working_set: meter.map(|meter| meter.measured().working_set),
                week,
            };
            observed.insert(replica.clone(), seen);
        }
        self.steward.look(now, room, &observed, trimming, out);
    }

    fn meter(&self, replica: &ReplicaId, copy: &HeldCopy) -> Option<&Meter> {
        let metered = self.meters.get(replica).filter(|it| it.is_current && it.token == copy.token)?;
        Some(&metered.meter)
    }

    /// The copies that have outgrown the node, for a ledger that has restarted.
    #[must_use]
    pub fn outgrown(&self) -> &[CopyNeed] {
        self.steward.outgrown()
    }

    /// Returns the true use of each copy in `room` that is not stopping.
    #[must_use]
    pub fn usage(&self, room: &Room) -> Vec<CopyUsage> {
        let usage = |(replica, copy): (&ReplicaId, &HeldCopy)| {
            let outgrown = self.outgrown().iter().find(|it| it.replica == *replica && it.token == copy.token);
            CopyUsage {
                replica: replica.clone(),
                token: copy.token,
                namespace: copy.key.namespace.clone(),
                app: copy.key.app.clone(),
                request: copy.request,
                promise: copy.promise,
                limits: copy.limits,
                measured: self.meter(replica, copy).map(Meter::measured),
                needs: outgrown.map(|it| it.amount),
            }
        };
        room.copies.iter().filter(|(_, copy)| !copy.is_stopping).map(usage).collect()
    }
}
