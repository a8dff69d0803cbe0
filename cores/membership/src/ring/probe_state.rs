//! Probe state of one connection: the last sign of life and the time of the next ping. One ping per period
//! serves both ends: the active end sends it, and the passive end pings only if none has arrived.

use codeco_protocol::gossip::Probe;
use codeco_protocol::units::{BootTime, Micros};

/// The current probe intervals that are common to all connections of a member.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProbeTiming {
    /// Interval between pings while a reply is outstanding.
    pub(super) retry: Micros,
    /// A peer counts as recently responsive for its period plus this long.
    pub(super) window: Micros,
}

/// The schedule of one connection's pings; see `pace.rs`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Pace {
    /// Interval between pings.
    pub(super) period: Micros,
    /// The shortest interval that this member wishes the peer to keep; zero if it has no wish.
    pub(super) wish: Micros,
    pub(super) is_active_end: bool,
}

impl Pace {
    /// Returns the probe that tells the peer this member's wish.
    pub(super) fn as_request(&self) -> Probe {
        Probe::Pace { period_ms: u32::try_from(self.wish.0 / 1_000).unwrap_or(u32::MAX) }
    }
}

/// Probe state of one connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProbeState {
    /// Time of the last sign of life.
    pub(super) last_contact: BootTime,
    /// Time since which a reply is outstanding.
    pub(super) awaiting: Option<BootTime>,
    pub(super) next_ping: BootTime,
    pace: Pace,
}

impl ProbeState {
    pub(super) fn new(now: BootTime) -> Self {
        Self { last_contact: now, awaiting: None, next_ping: now, pace: Pace::default() }
    }

    /// Changes the schedule. A shorter period applies at once, a longer one after the next sign of life.
    pub(super) fn set_pace(&mut self, pace: Pace) {
        if pace.period < self.pace.period {
            self.next_ping = self.next_ping.min(self.last_contact + pace.period);
        }
        self.pace = pace;
    }

    /// Returns a tenth of the period. The active end may ping this much early, because a wake-up of its own
    /// would cost more than the ping. The passive end waits this much longer.
    fn slack(&self) -> Micros {
        Micros(self.pace.period.0 / 10 + 1)
    }

    /// Returns `Some` if a ping is due now; the value is `true` if the peer was recently responsive.
    pub(super) fn poll_ping(&mut self, now: BootTime, timing: &ProbeTiming) -> Option<bool> {
        let Pace { period, is_active_end, .. } = self.pace;
        let lookahead = if is_active_end && self.awaiting.is_none() { self.slack() } else { Micros(0) };
        if self.next_ping > now + lookahead {
            return None;
        }
        let overdue_at = self.last_contact + period + self.slack();
        if self.awaiting.is_none() && !is_active_end && now < overdue_at {
            // Check again when the peer's ping is overdue.
            self.next_ping = overdue_at;
            return None;
        }
        // A ping ahead of its period that stays unanswered says as much as an overdue one.
        let expected_at = overdue_at.min(*self.awaiting.get_or_insert(now) + timing.retry);
        self.next_ping = now + timing.retry;
        Some(now <= expected_at + timing.window)
    }

    /// Returns a request to slow down, if a ping that arrives now is earlier than this member wishes.
    pub(super) fn request_to_slow_down(&self, now: BootTime, timing: &ProbeTiming) -> Option<Probe> {
        let since = now.since(self.last_contact);
        // An active peer pings a little early by design. A passive one that agrees waits longer than the wish.
        let earliest = if self.pace.is_active_end { self.pace.wish.0 } else { self.pace.wish.0 * 7 / 10 };
        // A ping soon after the last one repeats it, and says nothing about the peer's period.
        let is_early = since.0 > 2 * timing.retry.0 && since.0 < earliest;
        is_early.then(|| self.pace.as_request())
    }

    /// Records a sign of life and schedules the next ping.
    pub(super) fn record_contact(&mut self, now: BootTime, rng: &mut fastrand::Rng) {
        let Pace { period, is_active_end, .. } = self.pace;
        let was_awaiting = self.awaiting.take().is_some();
        self.last_contact = now;
        if !is_active_end {
            self.next_ping = now + period + self.slack();
        } else if was_awaiting || self.next_ping <= now + self.slack() {
            // Wait 90 to 104 % of a period, or connections opened together would be probed in step forever.
            self.next_ping = now + Micros(rng.u64(period.0 * 9 / 10..=period.0 * 26 / 25));
        }
    }

    /// Returns the next time at which this connection needs attention if nothing arrives. `silent_after` is
    /// the probe timeout.
    pub(super) fn next_deadline(&self, now: BootTime, silent_after: Micros) -> BootTime {
        let timeout_at = self.awaiting.map(|since| since + silent_after).filter(|from| *from > now);
        timeout_at.map_or(self.next_ping, |from| from.min(self.next_ping))
    }
}
