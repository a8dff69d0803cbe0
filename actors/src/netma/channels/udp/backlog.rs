//! The datagrams of one sending socket that wait for their flow. A burst is kept whole; a lasting excess is
//! dropped, so that it does not become a lasting delay.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// Maximum number of bytes that wait for one flow, and for all flows of an agent.
const FLOW_BYTES_MAX: usize = 8 << 20;
pub(super) const AGENT_BYTES_MAX: usize = 32 << 20;
/// Bytes that a datagram takes besides its payload.
const OVERHEAD_BYTES: usize = 128;
/// The longest time that a flow may take to catch up with a burst.
const BURST_MAX: Duration = Duration::from_secs(10);
/// The longest wait of a datagram after that.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// The fate of a datagram that was offered to a [`Backlog`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Offered {
    /// It waits.
    Queued,
    /// It was dropped for want of room.
    Full,
    /// The backlog takes no more; the datagram needs a new one.
    Closed,
}

#[derive(Debug)]
struct Waiting {
    payload: Bytes,
    since: Instant,
    charge: OwnedSemaphorePermit,
}

#[derive(Debug)]
struct State {
    queue: VecDeque<Waiting>,
    bytes: usize,
    /// The last time at which the flow had caught up.
    level_at: Instant,
    is_closed: bool,
}

/// A queue with one reader.
#[derive(Debug)]
pub struct Backlog {
    state: Mutex<State>,
    changed: Notify,
    /// The bytes that are left for all backlogs.
    budget: Arc<Semaphore>,
}

impl Backlog {
    pub(super) fn new(budget: Arc<Semaphore>) -> Arc<Self> {
        let state = State { queue: VecDeque::new(), bytes: 0, level_at: Instant::now(), is_closed: false };
        Arc::new(Self { state: Mutex::new(state), changed: Notify::new(), budget })
    }

    /// Adds a datagram, if there is room.
    pub fn offer(&self, payload: &[u8]) -> Offered {
        let mut state = self.state.lock();
        if state.is_closed {
            return Offered::Closed;
        }
        let cost = payload.len() + OVERHEAD_BYTES;
        let allowed = u32::try_from(cost).ok().filter(|_| state.bytes + cost <= FLOW_BYTES_MAX);
        let Some(charge) =
            allowed.and_then(|cost| Arc::clone(&self.budget).try_acquire_many_owned(cost).ok())
        else {
            return Offered::Full;
        };
        let since = Instant::now();
        if state.queue.is_empty() {
            state.level_at = since;
        }
        state.bytes += cost;
        state.queue.push_back(Waiting { payload: Bytes::copy_from_slice(payload), since, charge });
        self.changed.notify_one();
        Offered::Queued
    }

    /// Takes no more datagrams. Those that wait are still sent.
    pub fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_one();
    }

    /// Closes the backlog and returns `true`, unless a datagram waits.
    pub fn close_if_empty(&self) -> bool {
        let mut state = self.state.lock();
        let is_empty = state.queue.is_empty();
        state.is_closed |= is_empty;
        is_empty
    }

    /// Returns `true` if it takes no more datagrams.
    pub fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Drops all datagrams, and returns their number.
    pub fn clear(&self) -> u64 {
        let mut state = self.state.lock();
        state.bytes = 0;
        std::mem::take(&mut state.queue).len() as u64
    }

    /// Forgives the time that a flow took to open.
    pub(super) fn restart(&self) {
        self.state.lock().level_at = Instant::now();
    }

    /// Waits for a datagram. Returns `false` if none will come.
    pub(super) async fn wait(&self) -> bool {
        loop {
            {
                let state = self.state.lock();
                if !state.queue.is_empty() || state.is_closed {
                    return !state.queue.is_empty();
                }
            }
            self.changed.notified().await;
        }
    }

    /// Removes the next datagram. Returns it, and the number of those before it that have waited too long.
    pub(super) fn take(&self, now: Instant) -> (Option<Bytes>, u64) {
        let mut state = self.state.lock();
        let is_overloaded = now.duration_since(state.level_at) > BURST_MAX;
        let mut dropped = 0;
        while let Some(Waiting { payload, since, charge }) = state.queue.pop_front() {
            state.bytes -= charge.num_permits();
            if !is_overloaded || now.duration_since(since) <= WAIT_MAX {
                return (Some(payload), dropped);
            }
            dropped += 1;
        }
        (None, dropped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlogs_share_a_budget_and_give_it_back() {
        let budget = Arc::new(Semaphore::new(2 * OVERHEAD_BYTES));
        let first = Backlog::new(Arc::clone(&budget));
        let second = Backlog::new(budget);
        assert_eq!([first.offer(b""), first.offer(b"")], [Offered::Queued; 2]);
        assert_eq!(second.offer(b""), Offered::Full);
        assert!(!first.close_if_empty());
        assert_eq!(first.clear(), 2);
        assert!(first.close_if_empty());
        assert_eq!([first.offer(b""), second.offer(b"")], [Offered::Closed, Offered::Queued]);
    }

    #[test]
    fn burst_is_kept_and_a_lasting_excess_is_dropped() {
        let backlog = Backlog::new(Arc::new(Semaphore::new(AGENT_BYTES_MAX)));
        let began = Instant::now();
        for _ in 0..3 {
            backlog.offer(b"reading");
        }
        assert_eq!(backlog.take(began + BURST_MAX), (Some("reading".into()), 0));
        assert_eq!(backlog.take(Instant::now() + 2 * BURST_MAX), (None, 2));
    }
}
