//! The queue of pending pods, ordered by priority and then by arrival.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_protocol::backoff::Backoff;
use codeco_protocol::units::{BootTime, Micros};

use super::spec::PodSpec;

/// Back-off of an unschedulable pod.
const BACKOFF: Backoff = Backoff { first: Micros::from_secs(1), max: Micros::from_secs(10) };
/// Time after which an unschedulable pod is retried even if nothing in the cluster has changed.
const RETRY_IF_UNCHANGED: Micros = Micros::from_secs(300);

#[derive(Debug)]
struct Entry {
    pod: Arc<PodSpec>,
    // Sequence number of the pod's arrival.
    arrived: u64,
    // Number of back-offs so far.
    refusals: u32,
    /// The pod's back-off; `None` if it is ready to be scheduled.
    backoff: Option<RetryTimes>,
}

#[derive(Debug, Clone, Copy)]
struct RetryTimes {
    /// Retry time if the cluster has changed.
    if_changed: BootTime,
    /// Retry time if it has not.
    if_unchanged: BootTime,
}

/// A priority queue of pending pods, with back-off.
#[derive(Debug, Default)]
pub struct Queue {
    pods: BTreeMap<String, Entry>,
    // Pods to schedule, as priority, arrival and uid.
    ready: BTreeSet<(Reverse<i32>, u64, String)>,
    // Pods in back-off, as retry time and uid.
    backing_off: BTreeSet<(BootTime, String)>,
    arrivals: u64,
}

impl Queue {
    /// Adds a pod. An unchanged pod that is already queued keeps its state; a changed one loses its back-off.
    pub fn push(&mut self, pod: Arc<PodSpec>) {
        let arrived = match self.pods.get(&pod.uid) {
            Some(queued) if queued.pod == pod => return,
            Some(queued) => queued.arrived,
            None => {
                self.arrivals += 1;
                self.arrivals
            }
        };
        let uid = pod.uid.clone();
        self.remove(&uid);
        self.ready.insert((Reverse(pod.priority), arrived, uid.clone()));
        self.pods.insert(uid, Entry { pod, arrived, refusals: 0, backoff: None });
    }

    /// Removes a pod.
    pub fn remove(&mut self, uid: &str) {
        let Some(entry) = self.pods.remove(uid) else { return };
        match entry.backoff {
            Some(times) => {
                // The pod is listed under `if_unchanged` at first, and under `if_changed` once the cluster
                // has changed.
                self.backing_off.remove(&(times.if_changed, uid.to_owned()));
                self.backing_off.remove(&(times.if_unchanged, uid.to_owned()));
            }
            None => {
                self.ready.remove(&(Reverse(entry.pod.priority), entry.arrived, uid.to_owned()));
            }
        }
    }

    /// Returns the next pod to schedule. It stays first in the queue until [`Self::remove`] or
    /// [`Self::refuse`].
    pub fn next(&mut self, now: BootTime) -> Option<Arc<PodSpec>> {
        while let Some((_, uid)) = self.backing_off.first().filter(|(until, _)| *until <= now).cloned() {
            self.backing_off.pop_first();
            if let Some(entry) = self.pods.get_mut(&uid) {
                entry.backoff = None;
                self.ready.insert((Reverse(entry.pod.priority), entry.arrived, uid));
            }
        }
        let (_, _, uid) = self.ready.first()?;
        self.pods.get(uid).map(|entry| Arc::clone(&entry.pod))
    }

    /// Marks a pod as unschedulable. It is retried once the cluster has changed and its back-off is over.
    pub fn refuse(&mut self, uid: &str, now: BootTime) {
        self.back_off(uid, now, RETRY_IF_UNCHANGED);
    }

    /// Backs off a pod that its chosen node rejected. It is retried even if nothing changes.
    pub fn postpone(&mut self, uid: &str, now: BootTime) {
        self.back_off(uid, now, Micros(0));
    }

    fn back_off(&mut self, uid: &str, now: BootTime, retry_if_unchanged: Micros) {
        let Some(entry) = self.pods.get_mut(uid).filter(|entry| entry.backoff.is_none()) else { return };
        self.ready.remove(&(Reverse(entry.pod.priority), entry.arrived, uid.to_owned()));
        let pause = BACKOFF.delay(entry.refusals);
        entry.refusals += 1;
        let times = RetryTimes { if_changed: now + pause, if_unchanged: now + retry_if_unchanged.max(pause) };
        entry.backoff = Some(times);
        self.backing_off.insert((times.if_unchanged, uid.to_owned()));
    }

    /// Signals a cluster change that may help: unschedulable pods are retried as soon as their back-off is
    /// over.
    pub fn on_cluster_change(&mut self) {
        let waiting = std::mem::take(&mut self.backing_off);
        let advance_retry = |(at, uid): (BootTime, String)| {
            let times = self.pods.get(&uid).and_then(|entry| entry.backoff);
            (times.map_or(at, |times| times.if_changed), uid)
        };
        self.backing_off = waiting.into_iter().map(advance_retry).collect();
    }

    /// Returns the time at which the next back-off ends.
    #[must_use]
    pub fn next_retry(&self) -> Option<BootTime> {
        self.backing_off.first().map(|(until, _)| *until)
    }

    /// Returns the number of queued pods.
    #[must_use]
    pub fn len(&self) -> usize {
        self.pods.len()
    }

    /// Returns `true` if no pod is queued.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.pods.is_empty()
    }
}
