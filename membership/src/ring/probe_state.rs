//! Probe state of one connection: the last sign of life and the time of the next ping. One ping per period
//! serves both ends: the active end sends it, and the passive end pings only if none has arrived.

use codeco_protocol::units::{BootTime, Micros};

/// The current probe intervals, common to all connections of a member.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProbeTiming {
    /// Interval between pings on one connection.
    pub(super) period: Micros,
    /// A ping due within this time is sent at once, because a separate wake-up would cost more than the ping.
    pub(super) soon: Micros,
    /// Interval between pings while a reply is outstanding.
    pub(super) retry: Micros,
    /// A peer counts as recently responsive for `period` plus this long.
    pub(super) window: Micros,
}

impl ProbeTiming {
    /// Returns the time that the passive end waits after a sign of life before it sends its own ping: just
    /// over 1.1 periods.
    fn passive_timeout(&self) -> Micros {
        Micros(self.period.0 + self.period.0 / 10 + 1)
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
}

impl ProbeState {
    pub(super) fn new(now: BootTime) -> Self {
        Self { last_contact: now, awaiting: None, next_ping: now }
    }

    /// Returns `Some` if a ping is due now; the value is `true` if the peer was recently responsive.
    pub(super) fn poll_ping(
        &mut self,
        now: BootTime,
        is_active_end: bool,
        timing: &ProbeTiming,
    ) -> Option<bool> {
        let lookahead = if is_active_end && self.awaiting.is_none() { timing.soon } else { Micros(0) };
        if self.next_ping > now + lookahead {
            return None;
        }
        let overdue_at = self.last_contact + timing.passive_timeout();
        if self.awaiting.is_none() && !is_active_end && now < overdue_at {
            // Check again when the peer's ping is overdue.
            self.next_ping = overdue_at;
            return None;
        }
        self.awaiting.get_or_insert(now);
        self.next_ping = now + timing.retry;
        Some(now.since(self.last_contact) <= Micros(timing.period.0 + timing.window.0))
    }

    /// Records a sign of life and schedules the next ping.
    pub(super) fn record_contact(
        &mut self,
        now: BootTime,
        is_active_end: bool,
        timing: &ProbeTiming,
        rng: &mut fastrand::Rng,
    ) {
        let was_awaiting = self.awaiting.take().is_some();
        self.last_contact = now;
        if !is_active_end {
            self.next_ping = now + timing.passive_timeout();
        } else if was_awaiting || self.next_ping <= now + timing.soon {
            // Wait 88 to 108 % of a period, or connections opened together would be probed in step forever.
            // The range extends beyond one period to make up for pings that are sent early.
            self.next_ping = now + Micros(rng.u64(timing.period.0 * 22 / 25..=timing.period.0 * 27 / 25));
        }
    }

    /// Returns the next time at which this connection needs attention if nothing arrives. `silent_after` is
    /// the probe timeout.
    pub(super) fn next_deadline(&self, now: BootTime, silent_after: Micros) -> BootTime {
        let timeout_at = self.awaiting.map(|since| since + silent_after).filter(|from| *from > now);
        timeout_at.map_or(self.next_ping, |from| from.min(self.next_ping))
    }
}
