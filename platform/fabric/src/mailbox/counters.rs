//! The totals of an actor that its senders and its supervisor write.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Counters of one actor, kept across restarts. All use relaxed ordering: they are for monitoring, not for
/// decisions.
#[derive(Debug, Default)]
pub struct Counters {
    // The fields are described at `CountersSnapshot`.
    depth: AtomicU64,
    depth_max: AtomicU64,
    handled: AtomicU64,
    shed: AtomicU64,
    failures: AtomicU64,
    restarts: AtomicU64,
}

impl Counters {
    /// Counts a message as queued. Returns `false`, and counts it as shed (refused), if more than `limit`
    /// would be queued.
    pub(super) fn admit(&self, limit: u64) -> bool {
        // Increment before checking, so that concurrent senders cannot exceed the limit together.
        let depth = self.depth.fetch_add(1, Relaxed) + 1;
        if depth > limit {
            self.depth.fetch_sub(1, Relaxed);
            self.shed.fetch_add(1, Relaxed);
            return false;
        }
        // Read first: the maximum rarely moves, and a load does not bounce the cache line.
        if depth > self.depth_max.load(Relaxed) {
            self.depth_max.fetch_max(depth, Relaxed);
        }
        true
    }

    /// Counts a message as taken out, and returns the number that waited, with this one.
    pub(super) fn record_dequeued(&self) -> u64 {
        self.depth.fetch_sub(1, Relaxed)
    }

    pub(super) fn record_handled(&self) {
        self.handled.fetch_add(1, Relaxed);
    }

    pub(super) fn record_failure(&self) {
        self.failures.fetch_add(1, Relaxed);
    }

    /// Counts a start other than the first.
    pub fn record_restart(&self) {
        self.restarts.fetch_add(1, Relaxed);
    }

    /// All counters as they are now, not atomically with each other.
    #[must_use]
    pub fn snapshot(&self) -> CountersSnapshot {
        CountersSnapshot {
            depth: self.depth.load(Relaxed),
            depth_max: self.depth_max.load(Relaxed),
            handled: self.handled.load(Relaxed),
            shed: self.shed.load(Relaxed),
            failures: self.failures.load(Relaxed),
            restarts: self.restarts.load(Relaxed),
        }
    }
}

/// [`Counters`] at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CountersSnapshot {
    /// Messages waiting.
    pub depth: u64,
    /// Highest number of messages that were ever queued.
    pub depth_max: u64,
    /// Messages taken out of the mailbox, and wake-ups of a task.
    pub handled: u64,
    /// Messages refused because the mailbox was at its limit.
    pub shed: u64,
    /// Panics and errors that ended the actor.
    pub failures: u64,
    /// Starts other than the first: after a failure, with another actor, or by an operator's order.
    pub restarts: u64,
}
