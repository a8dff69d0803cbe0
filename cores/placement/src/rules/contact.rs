//! Contact between a cluster and a home: limits how long a cluster may run a `fence` replica without an
//! answer from its home.
//!
//! The cluster counts from when it sent its last answered request; the home counts from when it last
//! answered. So the cluster's timer always expires first, regardless of network delays, as with node leases
//! ([`crate::rules::lease`]). The home also waits for the time the cluster may need to stop the replica.
//! That time is the sum of:
//! - the *allowance*: the lease that its nodes may still hold if a lead dies in between;
//! - the *grace*: the replica's own shutdown time.

use std::collections::VecDeque;

use codeco_protocol::units::{BootTime, Micros};

/// Maximum number of unanswered requests that are remembered.
const OUTSTANDING_MAX: usize = 16;

/// A lead's contact state for one home. A new lead starts without contact, because it has not been answered
/// yet.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct ClusterContact {
    // The nonce and the send time of each unanswered request, oldest first.
    outstanding: VecDeque<(u64, BootTime)>,
    last_answered_request: Option<BootTime>,
    next_request: BootTime,
}

impl ClusterContact {
    /// Records a request sent now and schedules the next one after `pause`. Returns `false` if no request is
    /// due.
    pub fn try_request(&mut self, now: BootTime, nonce: u64, pause: Micros) -> bool {
        if self.next_request > now {
            return false;
        }
        self.next_request = now + pause;
        if self.outstanding.len() == OUTSTANDING_MAX {
            self.outstanding.pop_front();
        }
        self.outstanding.push_back((nonce, now));
        true
    }

    /// Handles an answer. Returns `false` if it matches no outstanding request.
    pub fn on_answer(&mut self, nonce: u64) -> bool {
        let Some(index) = self.outstanding.iter().position(|(n, _)| *n == nonce) else { return false };
        let (_, sent_at) = self.outstanding[index];
        // Older requests can no longer extend the permission, so they are dropped too.
        self.outstanding.drain(..=index);
        self.last_answered_request = self.last_answered_request.max(Some(sent_at));
        true
    }

    /// Handles any other message from the home. If the last request has been unanswered for at least
    /// `timeout`, it or its answer was lost on a path that now works again, so the next request is due at
    /// once.
    pub fn on_other_message(&mut self, now: BootTime, timeout: Micros) {
        if self.outstanding.back().is_some_and(|(_, sent_at)| now.since(*sent_at) >= timeout) {
            self.next_request = self.next_request.min(now);
        }
    }

    /// Returns the end of a permission that lasts `limit` without contact, or `None` if the home has never
    /// answered.
    #[must_use]
    pub fn until(&self, limit: Micros) -> Option<BootTime> {
        self.last_answered_request.map(|sent_at| sent_at + limit)
    }
}

/// Safety margins that the home adds to a cluster's time limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ContactMargins {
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
    last_contact: BootTime,
    // The longest time that any lead of the cluster has said it needs to stop its copies.
    allowance: Micros,
}

impl HomeContact {
    /// Creates the state for a home that has just started. It must assume that it has just answered a lead
    /// that needs `allowance`.
    #[must_use]
    pub fn assumed(now: BootTime, allowance: Micros) -> Self {
        Self { last_contact: now, allowance }
    }

    /// Records an answer sent now, to a lead that may need `allowance` after its timer expires to stop its
    /// copies.
    pub fn on_answer_sent(&mut self, now: BootTime, allowance: Micros) {
        self.on_message(now);
        self.allowance = self.allowance.max(allowance);
    }

    /// Records any message from the cluster other than a contact request.
    pub fn on_message(&mut self, now: BootTime) {
        self.last_contact = self.last_contact.max(now);
    }

    /// Returns the time from which a copy that needs `grace` to stop has certainly stopped in that cluster.
    #[must_use]
    pub fn ended_at(&self, limit: Micros, grace: Micros, margins: ContactMargins) -> BootTime {
        let drift = limit.0.saturating_mul(margins.drift_ppm).div_ceil(1_000_000);
        let wait = [drift, self.allowance.0, grace.0, margins.margin.0];
        self.last_contact + Micros(wait.into_iter().fold(limit.0, u64::saturating_add))
    }

    /// Returns the time at which the cluster will have been silent for `limit`. Its copies may still be
    /// running then.
    #[must_use]
    pub fn silent_at(&self, limit: Micros) -> BootTime {
        self.last_contact + limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Micros = Micros::from_secs(20);
    const MARGINS: ContactMargins = ContactMargins { drift_ppm: 10_000, margin: Micros::from_secs(1) };

    #[test]
    fn clusters_permission_ends_first_however_late_the_answer_arrives() {
        let mut cluster = ClusterContact::default();
        // The request has nonce 1. The home answers it nine seconds later, and keeps the longer allowance of
        // five seconds.
        assert!(cluster.try_request(BootTime(1_000), 1, Micros::from_secs(1)));
        let mut home = HomeContact::assumed(BootTime(0), Micros::from_secs(5));
        home.on_answer_sent(BootTime(9_000_000), Micros::from_secs(2));
        assert!(cluster.on_answer(1));
        let permission_end = cluster.until(LIMIT).unwrap();
        let (grace, allowance) = (Micros::from_secs(3), Micros::from_secs(5));
        assert!(permission_end + grace + allowance < home.ended_at(LIMIT, grace, MARGINS));
    }

    #[test]
    fn other_message_triggers_one_early_request_if_an_answer_is_overdue() {
        let (pause, timeout) = (Micros::from_secs(1), Micros::from_millis(100));
        let mut cluster = ClusterContact::default();
        // The second argument is the nonce; times are in microseconds.
        assert!(cluster.try_request(BootTime(0), 1, pause));
        cluster.on_other_message(BootTime(50_000), timeout);
        assert!(!cluster.try_request(BootTime(50_000), 2, pause), "the answer may be on its way");
        cluster.on_other_message(BootTime(200_000), timeout);
        assert!(cluster.try_request(BootTime(200_000), 2, pause));
        cluster.on_other_message(BootTime(200_001), timeout);
        assert!(!cluster.try_request(BootTime(200_001), 3, pause));
        assert!(cluster.on_answer(2));
        cluster.on_other_message(BootTime(900_000), timeout);
        assert!(!cluster.try_request(BootTime(900_000), 3, pause), "all is answered");
    }

    #[test]
    fn answers_to_unknown_or_overtaken_requests_extend_nothing() {
        let mut cluster = ClusterContact::default();
        // A home that has never answered gives no permission; it does not count as having just answered.
        assert_eq!(cluster.until(LIMIT), None, "never heard is unreachable just now");
        cluster.try_request(BootTime(1), 1, Micros(1));
        cluster.try_request(BootTime(5), 2, Micros(1));
        // Nonce 3 was never sent, and the answer to 2 voids the older request 1.
        assert!(!cluster.on_answer(3) && cluster.on_answer(2) && !cluster.on_answer(1));
        assert_eq!(cluster.until(LIMIT), Some(BootTime(5) + LIMIT));
    }
}
