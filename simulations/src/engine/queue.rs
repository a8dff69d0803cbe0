//! An event queue ordered by time and then by insertion, implemented as a timing wheel.
//!
//! There are millions of events, and most are due within milliseconds. Time is therefore divided into slots
//! of 256 µs, and the wheel is a ring with one unsorted bucket per upcoming slot. Only the events of the
//! current slot are sorted (Brown, «Calendar queues», Communications of the ACM 31(10), 1988).

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

/// The binary logarithm of a slot's width in microseconds.
const SLOT_BITS: u32 = 8;
/// Number of slots in the wheel.
const SLOTS: u64 = 2_048;

#[derive(Debug)]
struct Entry<T> {
    at: u64,
    // Insertion number, which orders events that are due at the same time.
    order: u64,
    event: T,
}

impl<T> Entry<T> {
    fn key(&self) -> (u64, u64) {
        (self.at, self.order)
    }

    fn slot(&self) -> u64 {
        self.at >> SLOT_BITS
    }
}

impl<T> PartialEq for Entry<T> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl<T> Eq for Entry<T> {}

impl<T> PartialOrd for Entry<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for Entry<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

/// A priority queue of timed events.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    /// Events of the current slot and earlier ones.
    current: BinaryHeap<Reverse<Entry<T>>>,
    // Number of the current slot, counted from time zero.
    slot: u64,
    wheel: Vec<Vec<Entry<T>>>,
    // Number of events in all buckets of `wheel`.
    in_wheel: usize,
    /// Events more than one turn of the wheel ahead.
    far: BinaryHeap<Reverse<Entry<T>>>,
    // Number of events ever pushed.
    pushed: u64,
}

impl<T> Queue<T> {
    pub(crate) fn new() -> Self {
        let wheel = std::iter::repeat_with(Vec::new).take(usize::try_from(SLOTS).unwrap_or(0)).collect();
        Self { current: BinaryHeap::new(), slot: 0, wheel, in_wheel: 0, far: BinaryHeap::new(), pushed: 0 }
    }

    /// Returns the number of queued events.
    pub(crate) fn len(&self) -> usize {
        self.current.len() + self.in_wheel + self.far.len()
    }

    pub(crate) fn push(&mut self, at: u64, event: T) {
        self.pushed += 1;
        self.put(Entry { at, order: self.pushed, event });
    }

    /// Cancels the events for which `keep` returns `false`.
    pub(crate) fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        self.current.retain(|Reverse(entry)| keep(&entry.event));
        self.far.retain(|Reverse(entry)| keep(&entry.event));
        self.wheel.iter_mut().for_each(|slot| slot.retain(|entry| keep(&entry.event)));
        self.in_wheel = self.wheel.iter().map(Vec::len).sum();
    }

    fn put(&mut self, entry: Entry<T>) {
        let slot = entry.slot();
        if slot <= self.slot {
            self.current.push(Reverse(entry));
        } else if slot < self.slot + SLOTS {
            self.in_wheel += 1;
            self.bucket(slot).push(entry);
        } else {
            self.far.push(Reverse(entry));
        }
    }

    /// Returns the wheel's bucket for `slot`.
    fn bucket(&mut self, slot: u64) -> &mut Vec<Entry<T>> {
        &mut self.wheel[usize::try_from(slot % SLOTS).unwrap_or(0)]
    }

    /// Removes the next event if it is due no later than `end`.
    pub(crate) fn pop(&mut self, end: u64) -> Option<(u64, T)> {
        while self.current.is_empty() {
            if !self.advance(end >> SLOT_BITS) {
                return None;
            }
        }
        if self.current.peek().is_some_and(|Reverse(entry)| entry.at > end) {
            return None;
        }
        self.current.pop().map(|Reverse(entry)| (entry.at, entry.event))
    }

    /// Returns the first slot of the wheel that holds an event. Far events lie beyond all of its slots.
    fn next_filled_slot(&mut self) -> u64 {
        let end = self.slot + SLOTS;
        (self.slot + 1..end).find(|slot| !self.bucket(*slot).is_empty()).unwrap_or(end)
    }

    /// Advances to the next slot that holds an event. Returns `false` if no event is left or that slot lies
    /// beyond `last`.
    fn advance(&mut self, last: u64) -> bool {
        let far = self.far.peek().map(|Reverse(entry)| entry.slot());
        let next = match far {
            _ if self.in_wheel > 0 => self.next_filled_slot(),
            Some(far) => far,
            None => return false,
        };
        if next > last {
            return false;
        }
        self.slot = next;
        // Move the far events that are now within one turn into the wheel.
        while self.far.peek().is_some_and(|Reverse(entry)| entry.slot() < next + SLOTS) {
            if let Some(Reverse(entry)) = self.far.pop() {
                self.put(entry);
            }
        }
        let mut due = std::mem::take(self.bucket(next));
        self.in_wheel -= due.len();
        self.current.extend(due.drain(..).map(Reverse));
        // Reuse the slot's allocation.
        *self.bucket(next) = due;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn queue_orders_events_like_a_sorted_map() {
        let mut rng = fastrand::Rng::with_seed(1);
        let (mut queue, mut map) = (Queue::new(), BTreeMap::new());
        let (mut now, mut pushed) = (0, 0_u64);
        for round in 0..20_000 {
            if round % 1_000 == 0 {
                queue.retain(|event| event % 3 != 0);
                map.retain(|_, event| *event % 3 != 0);
            }
            for _ in 0..rng.usize(..4) {
                // Delays that land in the current slot, in the wheel, and beyond it.
                let longest = [10, 2_000, 400_000, 5_000_000][rng.usize(..4)];
                let wait = rng.u64(..longest);
                pushed += 1;
                queue.push(now + wait, pushed);
                map.insert((now + wait, pushed), pushed);
            }
            let longest = [1, 1_000, 300_000][rng.usize(..3)];
            let end = now + rng.u64(..longest);
            while let Some((at, event)) = queue.pop(end) {
                let ((due, _), expected) = map.pop_first().unwrap();
                assert_eq!((at, event), (due, expected));
                now = now.max(at);
            }
            assert!(map.first_key_value().is_none_or(|((due, _), _)| *due > end));
            now = end;
            assert_eq!(queue.len(), map.len());
        }
        assert!(pushed > 20_000);
    }
}
