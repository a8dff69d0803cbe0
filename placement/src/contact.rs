//! Contact between a cluster and a home: limits how long a cluster may run a `fence` replica without an
//! answer from its home.
//!
//! The cluster counts from when it sent its last answered request; the home counts from when it last
//! answered. So the cluster's timer always expires first, regardless of network delays, as with node leases
//! ([`super::lease`]). The home also waits for the time the cluster may need to stop the replica: the lease
//! its nodes may still hold if a lead dies in between, plus the replica's own shutdown time.

use std::collections::VecDeque;

use codeco_protocol::units::{BootTime, Micros};

/// Maximum number of unanswered requests that are remembered.
const OUTSTANDING_MAX: usize = 16;

/// A lead's contact state for one home. A new lead starts without contact, because it has not been answered
/// yet.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct ClusterContact {
    outstanding: VecDeque<(u64, BootTime)>,
    asked: Option<BootTime>,
    next: BootTime,
}

impl ClusterContact {
    /// Records a request sent now and schedules the next one after `pause`. Returns `false` if no request is
    /// due.
    pub fn ask(&mut self, now: BootTime, nonce: u64, pause: Micros) -> bool {
        if self.next > now {
            return false;
        }
        self.next = now + pause;
        if self.outstanding.len() == OUTSTANDING_MAX {
            self.outstanding.pop_front();
        }
        self.outstanding.push_back((nonce, now));
        true
    }

    /// Handles an answer. Returns `false` if it matches no outstanding request.
    pub fn answered(&mut self, nonce: u64) -> bool {
        let Some(at) = self.outstanding.iter().position(|(n, _)| *n == nonce) else { return false };
        let (_, asked) = self.outstanding[at];
        self.outstanding.drain(..=at);
        self.asked = self.asked.max(Some(asked));
        true
    }

    /// Handles any other message from the home. If the last request has been unanswered for at least
    /// `patience`, it or its answer was lost on a path that now works again, so the next request is due at
    /// once.
    pub fn spoke(&mut self, now: BootTime, patience: Micros) {
        if self.outstanding.back().is_some_and(|(_, asked)| now.since(*asked) >= patience) {
            self.next = self.next.min(now);
        }
    }

    /// Returns the end of a permission that lasts `limit` without contact, or `None` if the home has never
    /// answered.
    #[must_use]
    pub fn until(&self, limit: Micros) -> Option<BootTime> {
        self.asked.map(|asked| asked + limit)
    }
}

/// Safety margins that the home adds to a cluster's time limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Patience {
    /// Bound on the difference in rate of two clocks, in parts per million.
    pub drift_ppm: u64,
    /// Bound on delays of scheduling and of the guard.
    pub margin: Micros,
}

/// A home's contact state for one cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct HomeContact {
    /// The time of the last message to or from the cluster. Counting from the later of the two is always
    /// safe.
    last_sign: BootTime,
    allowance: Micros,
}

impl HomeContact {
    /// Creates the state for a home that has just started. It must assume that it has just answered a lead
    /// that needs `allowance`.
    #[must_use]
    pub fn assumed(now: BootTime, allowance: Micros) -> Self {
        Self { last_sign: now, allowance }
    }

    /// Records an answer sent now, to a lead that may need `allowance` after its timer expires to stop its
    /// copies.
    pub fn answered(&mut self, now: BootTime, allowance: Micros) {
        self.heard(now);
        self.allowance = self.allowance.max(allowance);
    }

    /// Records any message from the cluster other than a contact request.
    pub fn heard(&mut self, now: BootTime) {
        self.last_sign = self.last_sign.max(now);
    }

    /// Returns the time from which a copy that needs `grace` to stop has certainly stopped in that cluster.
    #[must_use]
    pub fn ended_at(&self, limit: Micros, grace: Micros, patience: Patience) -> BootTime {
        let drift = limit.0.saturating_mul(patience.drift_ppm).div_ceil(1_000_000);
        let wait = [drift, self.allowance.0, grace.0, patience.margin.0];
        self.last_sign + Micros(wait.into_iter().fold(limit.0, u64::saturating_add))
    }

    /// Returns the time at which the cluster will have been silent for `limit`. Its copies may still be
    /// running then.
    #[must_use]
    pub fn silent_at(&self, limit: Micros) -> BootTime {
        self.last_sign + limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Micros = Micros::from_secs(20);
    const PATIENCE: Patience = Patience { drift_ppm: 10_000, margin: Micros::from_secs(1) };

    #[test]
    fn right_of_a_cluster_ends_before_the_home_gives_it_away_however_late_the_answer_arrives() {
        let mut cluster = ClusterContact::default();
        assert!(cluster.ask(BootTime(1_000), 1, Micros::from_secs(1)));
        let mut home = HomeContact::assumed(BootTime(0), Micros::from_secs(5));
        home.answered(BootTime(9_000_000), Micros::from_secs(2));
        assert!(cluster.answered(1));
        let slow = cluster.until(LIMIT).unwrap();
        let (grace, allowance) = (Micros::from_secs(3), Micros::from_secs(5));
        assert!(slow + grace + allowance < home.ended_at(LIMIT, grace, PATIENCE));
    }

    #[test]
    fn home_that_speaks_and_has_not_answered_is_asked_at_once_and_not_with_each_word() {
        let (pause, patience) = (Micros::from_secs(1), Micros::from_millis(100));
        let mut cluster = ClusterContact::default();
        assert!(cluster.ask(BootTime(0), 1, pause));
        cluster.spoke(BootTime(50_000), patience);
        assert!(!cluster.ask(BootTime(50_000), 2, pause), "the answer may be on its way");
        cluster.spoke(BootTime(200_000), patience);
        assert!(cluster.ask(BootTime(200_000), 2, pause));
        cluster.spoke(BootTime(200_001), patience);
        assert!(!cluster.ask(BootTime(200_001), 3, pause));
        assert!(cluster.answered(2));
        cluster.spoke(BootTime(900_000), patience);
        assert!(!cluster.ask(BootTime(900_000), 3, pause), "all is answered");
    }

    #[test]
    fn answer_to_nothing_asked_or_to_an_overtaken_question_extends_nothing() {
        let mut cluster = ClusterContact::default();
        assert_eq!(cluster.until(LIMIT), None, "never heard is not heard just now");
        cluster.ask(BootTime(1), 1, Micros(1));
        cluster.ask(BootTime(5), 2, Micros(1));
        assert!(!cluster.answered(3) && cluster.answered(2) && !cluster.answered(1));
        assert_eq!(cluster.until(LIMIT), Some(BootTime(5) + LIMIT));
    }
}
