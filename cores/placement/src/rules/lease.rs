//! Node leases: the node counts from when it asked, the lead from when it answered.
//!
//! So the lease always ends first on the node, regardless of network delays. Waiting out a silent node takes
//! `L·(1+drift)+margin` from the lead's last answer to it (Gray and Cheriton, «Leases», SOSP 1989, with the
//! clock-rate bound made explicit).
//!
//! A lease is valid only in the term of its request, because a new leader cannot know of an answer in flight.

use std::collections::VecDeque;

use codeco_protocol::units::{BootTime, Micros};

/// Maximum number of unanswered requests that are remembered. Each has a nonce, a number that its answer
/// repeats.
const OUTSTANDING_MAX: usize = 16;

/// A member's lease settings. They may differ between members: a node uses the shorter of its own duration
/// and its lead's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LeaseConfig {
    /// The lease duration (L).
    pub duration: Micros,
    /// Bound on the difference in rate of two clocks, in parts per million.
    pub drift_ppm: u64,
    /// Bound on the delay of the guard and of scheduling at the node.
    pub margin: Micros,
}

impl LeaseConfig {
    /// Returns these settings with another member's `duration`, if that is longer. The margin grows in
    /// proportion.
    #[must_use]
    pub fn at_least(self, duration: Micros) -> Self {
        if duration <= self.duration {
            return self;
        }
        let margin = Micros(self.margin.0.saturating_mul(duration.0) / self.duration.0.max(1));
        Self { duration, margin, ..self }
    }

    /// Returns these settings for `duration`, if that is given and shorter. The margin shrinks in proportion.
    #[must_use]
    pub fn at_most(self, duration: Option<Micros>) -> Self {
        let Some(duration) = duration.filter(|duration| *duration < self.duration) else { return self };
        let margin = Micros(self.margin.0.saturating_mul(duration.0) / self.duration.0);
        Self { duration, margin, ..self }
    }

    /// Returns the time after the lead's last answer by which the node's lease has certainly ended:
    /// `L·(1+drift)+margin`.
    #[must_use]
    pub fn wait_out(&self) -> Micros {
        let drift = self.duration.0.saturating_mul(self.drift_ppm).div_ceil(1_000_000);
        Micros(self.duration.0.saturating_add(drift).saturating_add(self.margin.0))
    }
}

impl Default for LeaseConfig {
    /// Three seconds, one per cent of drift, half a second of margin.
    fn default() -> Self {
        Self { duration: Micros::from_secs(3), drift_ppm: 10_000, margin: Micros::from_millis(500) }
    }
}

/// The node's side of its lease.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct NodeLease {
    // The nonce and the send time of each unanswered request, oldest first.
    outstanding: VecDeque<(u64, BootTime)>,
    next_nonce: u64,
    until: BootTime,
}

impl NodeLease {
    /// A node without lease. `first_nonce` must differ between lives of the process, so that an answer to an
    /// earlier life's request never counts.
    #[must_use]
    pub fn new(first_nonce: u64) -> Self {
        Self { outstanding: VecDeque::new(), next_nonce: first_nonce, until: BootTime(0) }
    }

    /// Records a request sent now. Returns its nonce.
    pub fn start_request(&mut self, now: BootTime) -> u64 {
        let nonce = self.next_nonce;
        self.next_nonce = self.next_nonce.wrapping_add(1);
        if self.outstanding.len() == OUTSTANDING_MAX {
            self.outstanding.pop_front();
        }
        self.outstanding.push_back((nonce, now));
        nonce
    }

    /// Handles a grant. Returns `false` if it matches no outstanding request of this life.
    pub fn on_granted(&mut self, nonce: u64, duration: Micros) -> bool {
        let Some(index) = self.outstanding.iter().position(|(n, _)| *n == nonce) else { return false };
        let (_, sent_at) = self.outstanding[index];
        // Older requests are dropped too: late answers to them are ignored.
        self.outstanding.drain(..=index);
        self.until = self.until.max(sent_at + duration);
        true
    }

    /// Discards the outstanding requests when the node moves to a newer term. Answers to them must not count,
    /// because their sender or its knowledge of this node may be outdated.
    pub fn forget_requests(&mut self) {
        self.outstanding.clear();
    }

    /// The end of the lease.
    #[must_use]
    pub fn until(&self) -> BootTime {
        self.until
    }

    /// Returns `true` if the lease is still valid.
    #[must_use]
    pub fn is_valid(&self, now: BootTime) -> bool {
        now < self.until
    }
}

/// The lead's side of one node's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LeadLease {
    last_answer: BootTime,
}

impl LeadLease {
    /// Creates the state for a new lead, which must assume that its predecessor has just granted a lease.
    #[must_use]
    pub fn assumed(now: BootTime) -> Self {
        Self { last_answer: now }
    }

    /// Records a grant sent now.
    pub fn on_grant_sent(&mut self, now: BootTime) {
        self.last_answer = self.last_answer.max(now);
    }

    /// The time of the last grant.
    #[must_use]
    pub fn last_answer(&self) -> BootTime {
        self.last_answer
    }

    /// Returns the time from which the node's lease has certainly ended.
    #[must_use]
    pub fn waited_out_at(&self, config: &LeaseConfig) -> BootTime {
        self.last_answer + config.wait_out()
    }

    /// Returns `true` if the node's lease has certainly ended.
    #[must_use]
    pub fn is_waited_out(&self, now: BootTime, config: &LeaseConfig) -> bool {
        now >= self.waited_out_at(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_of_a_node_always_ends_before_its_lead_has_waited_it_out() {
        let config = LeaseConfig::default();
        let mut node = NodeLease::new(7);
        let nonce = node.start_request(BootTime(1_000));
        let mut lead = LeadLease::assumed(BootTime(0));
        lead.on_grant_sent(BootTime(2_000_000));
        assert!(node.on_granted(nonce, config.duration), "however late the answer arrives");
        assert!(node.until() < lead.waited_out_at(&config));
        assert!(!node.on_granted(nonce, config.duration), "a repeated answer extends nothing");
    }

    #[test]
    fn grant_for_a_request_of_an_older_term_is_ignored() {
        let mut node = NodeLease::new(1);
        let nonce = node.start_request(BootTime(1));
        node.forget_requests();
        assert!(!node.on_granted(nonce, Micros(10)));
    }

    #[test]
    fn grant_for_another_life_or_an_overtaken_request_is_ignored() {
        // This life's nonces start at 100, so 99 belongs to another life.
        let mut node = NodeLease::new(100);
        assert!(!node.on_granted(99, Micros(10)));
        let first = node.start_request(BootTime(1));
        let second = node.start_request(BootTime(2));
        assert!(node.on_granted(second, Micros(10)));
        assert!(!node.on_granted(first, Micros(1_000)), "older than one that was answered");
        // The second request was sent at 2, and its grant lasts 10.
        assert_eq!(node.until(), BootTime(12));
    }

    #[test]
    fn margin_scales_with_a_lease_that_is_lengthened_or_shortened() {
        let lease = |duration, margin| LeaseConfig {
            duration: Micros(duration),
            drift_ppm: 7,
            margin: Micros(margin),
        };
        let own = lease(100, 20);
        assert_eq!([300, 50].map(|other| own.at_least(Micros(other))), [lease(300, 60), own]);
        assert_eq!([300, 50].map(|other| own.at_most(Some(Micros(other)))), [own, lease(50, 10)]);
    }

    #[test]
    fn late_grant_counts_from_its_request_and_expires_on_the_node_first() {
        let (config, mut node) = (LeaseConfig::default(), NodeLease::new(1));
        let first = node.start_request(BootTime(0));
        node.start_request(BootTime(1_000));
        assert!(node.on_granted(first, config.duration));
        let end = BootTime(0) + config.duration;
        assert!(!node.is_valid(end) && !LeadLease::assumed(BootTime(0)).is_waited_out(end, &config));
    }
}
