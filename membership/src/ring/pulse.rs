//! Signs of life over one connection, and when to ask for the next.

use codeco_protocol::units::{BootTime, Micros};

/// How a member looks at all its connections for now.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    /// Between two pings of one connection.
    pub(super) period: Micros,
    /// What is due so soon is asked at once: to wake up for it would cost more than the ping.
    pub(super) soon: Micros,
    /// Between two pings while an answer is missing.
    pub(super) retry: Micros,
    /// Whoever was heard within a period and this is heard.
    pub(super) window: Micros,
}

impl Pace {
    /// How long after the last sign of life the end that does not ping waits for the next.
    fn latest(&self) -> Micros {
        Micros(self.period.0 + self.period.0 / 10 + 1)
    }
}

/// See the module.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pulse {
    /// Last sign of life.
    pub(super) heard: BootTime,
    /// Since when an answer is missing.
    pub(super) awaiting: Option<BootTime>,
    pub(super) next_ping: BootTime,
}

impl Pulse {
    pub(super) fn new(now: BootTime) -> Self {
        Self { heard: now, awaiting: None, next_ping: now }
    }

    /// Asks now if that is due: then whether the other end was heard lately. One ping a period serves both ends: `ours` says
    /// that this one sends it; the other does only if none came.
    pub(super) fn asks(&mut self, now: BootTime, ours: bool, pace: &Pace) -> Option<bool> {
        let ahead = if ours && self.awaiting.is_none() { pace.soon } else { Micros(0) };
        if self.next_ping > now + ahead {
            return None;
        }
        let late = self.heard + pace.latest();
        if self.awaiting.is_none() && !ours && now < late {
            // Looked at again when it is late.
            self.next_ping = late;
            return None;
        }
        self.awaiting.get_or_insert(now);
        self.next_ping = now + pace.retry;
        Some(now.since(self.heard) <= Micros(pace.period.0 + pace.window.0))
    }

    /// A sign of life.
    pub(super) fn beats(&mut self, now: BootTime, ours: bool, pace: &Pace, rng: &mut fastrand::Rng) {
        let answered = self.awaiting.take().is_some();
        self.heard = now;
        if !ours {
            self.next_ping = now + pace.latest();
        } else if answered || self.next_ping <= now + pace.soon {
            // Spread out, or connections made at one time would be looked at at one time for ever. Later than a period now
            // and then, because pings also go before they are due.
            self.next_ping = now + Micros(rng.u64(pace.period.0 * 22 / 25..=pace.period.0 * 27 / 25));
        }
    }

    /// When to look at it if nothing comes. `silent_after`: how long an answer may be missing.
    pub(super) fn next_look(&self, now: BootTime, silent_after: Micros) -> BootTime {
        let silent = self.awaiting.map(|since| since + silent_after).filter(|from| *from > now);
        silent.map_or(self.next_ping, |from| from.min(self.next_ping))
    }
}
