//! Counts all that a channel refuses or drops, by reason, and tells a lasting failure from a brief one.
//!
//! The sending agent also counts the receiving agent's losses. A failed UDP flow counts as a connection, in
//! addition to its datagrams.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_protocol::api::{ChannelLossView, LossReason};
use codeco_protocol::units::{BootTime, Micros, WallTime};

/// Time without a case after which a failure is over.
const OVER_AFTER: Micros = Micros::from_secs(120);
/// Time and number of cases from which a failure counts as lasting.
const LASTING_AFTER: Micros = Micros::from_secs(30);
const LASTING_CASES_MIN: u64 = 3;
/// Least time between two events about the datagrams that are dropped for one reason.
const EVENT_PAUSE: Micros = Micros::from_secs(1);

/// One case of refused or dropped traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    pub(super) reason: LossReason,
    pub(super) connections: u64,
    pub(super) datagrams: u64,
    pub(super) detail: String,
}

impl Loss {
    /// A connection or UDP flow that was refused or ended. `detail` should not name a port of the caller, or
    /// each case becomes an event of its own.
    #[must_use]
    pub fn connection(reason: LossReason, detail: impl Into<String>) -> Self {
        Self { reason, connections: 1, datagrams: 0, detail: detail.into() }
    }

    /// Datagrams that were dropped.
    #[must_use]
    pub fn datagrams(reason: LossReason, count: u64, detail: impl Into<String>) -> Self {
        Self { reason, connections: 0, datagrams: count, detail: detail.into() }
    }

    /// A failure whose victims the agent cannot count.
    #[must_use]
    pub fn uncounted(reason: LossReason, detail: impl Into<String>) -> Self {
        Self::datagrams(reason, 0, detail)
    }

    /// Returns the reason of its event.
    pub(super) fn event_reason(&self) -> &'static str {
        match self.reason {
            LossReason::Forbidden => super::border::FORBIDDEN,
            LossReason::Stranger | LossReason::Unchecked | LossReason::TooManyFlows => "ChannelRefused",
            _ if self.datagrams > 0 => "ChannelDropped",
            _ => "ChannelFailed",
        }
    }
}

/// Cases that follow each other closely.
#[derive(Debug)]
struct Streak {
    began: BootTime,
    began_at: WallTime,
    latest: BootTime,
    cases: u64,
}

#[derive(Debug)]
struct Entry {
    view: ChannelLossView,
    streak: Streak,
    next_event: BootTime,
}

/// The losses of one channel.
#[derive(Debug, Default)]
pub(super) struct Losses(BTreeMap<LossReason, Entry>);

impl Losses {
    /// Adds a case. Returns `true` if it is due for an event.
    pub(super) fn add(&mut self, now: BootTime, at: WallTime, loss: &Loss) -> bool {
        let new_streak = || Streak { began: now, began_at: at, latest: now, cases: 0 };
        let Entry { view, streak, next_event } = self.0.entry(loss.reason).or_insert_with(|| Entry {
            view: ChannelLossView {
                reason: loss.reason,
                connections: 0,
                datagrams: 0,
                detail: String::new(),
                at,
                lasting_since: None,
            },
            streak: new_streak(),
            next_event: now,
        });
        view.connections = view.connections.saturating_add(loss.connections);
        view.datagrams = view.datagrams.saturating_add(loss.datagrams);
        view.detail.clone_from(&loss.detail);
        view.at = at;
        if now.since(streak.latest) >= OVER_AFTER {
            *streak = new_streak();
        }
        streak.latest = now;
        streak.cases += 1;
        let is_due = loss.connections > 0 || now >= *next_event;
        if is_due {
            *next_event = now + EVENT_PAUSE;
        }
        is_due
    }

    pub(super) fn views(&self, now: BootTime) -> Vec<ChannelLossView> {
        let view = |Entry { view, streak, .. }: &Entry| {
            let is_lasting = streak.cases >= LASTING_CASES_MIN
                && streak.latest.since(streak.began) >= LASTING_AFTER
                && now.since(streak.latest) < OVER_AFTER;
            ChannelLossView { lasting_since: is_lasting.then_some(streak.began_at), ..view.clone() }
        };
        self.0.values().map(view).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(number: u64) -> BootTime {
        BootTime(0) + Micros::from_secs(number)
    }

    fn add(losses: &mut Losses, at: u64, loss: &Loss) -> bool {
        losses.add(second(at), WallTime(at), loss)
    }

    #[test]
    fn each_reason_has_its_counts_and_a_flood_of_datagrams_makes_few_events() {
        let mut losses = Losses::default();
        let dropped = Loss::datagrams(LossReason::Overload, 5, "full");
        assert_eq!([0, 0, 1].map(|at| add(&mut losses, at, &dropped)), [true, false, true]);
        let refused = Loss::connection(LossReason::Stranger, "who");
        assert_eq!([1, 1].map(|at| add(&mut losses, at, &refused)), [true, true]);
        let views = losses.views(second(1));
        let counts: Vec<_> = views.iter().map(|it| (it.reason, it.connections, it.datagrams)).collect();
        assert_eq!(counts, [(LossReason::Stranger, 2, 0), (LossReason::Overload, 0, 15)]);
    }

    #[test]
    fn failure_lasts_while_it_keeps_happening() {
        let lasting_since = |cases: &[u64], now: u64| {
            let mut losses = Losses::default();
            for at in cases {
                add(&mut losses, *at, &Loss::connection(LossReason::Refused, "closed"));
            }
            losses.views(second(now))[0].lasting_since
        };
        assert_eq!(lasting_since(&[10, 25, 40], 41), Some(WallTime(10)));
        assert_eq!(lasting_since(&[10, 11, 12, 13], 60), None, "a burst");
        assert_eq!(lasting_since(&[10, 50], 51), None, "two cases");
        assert_eq!(lasting_since(&[10, 25, 40], 160), None, "it is over");
        assert_eq!(lasting_since(&[10, 25, 40, 200], 201), None, "it has begun anew");
    }
}
