//! The list of all actors of a process, with their state, supervisor, load and last error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use ractor::{ActorCell, ActorStatus};
use serde::Serialize;

use super::histogram::WaitHistogram;

/// Minimum span over which a rate is computed.
const RATE_SPAN_MIN: Duration = Duration::from_millis(500);
/// Maximum span over which a rate is computed.
const RATE_SPAN_MAX: Duration = Duration::from_secs(60);
/// Longest error text kept, in characters.
const ERROR_LEN_MAX: usize = 1_000;

/// The lifecycle state of an actor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ActorState {
    /// Being started.
    Starting,
    /// Handling messages.
    Running,
    /// Failed, will be started again after a wait.
    Restarting,
    /// Failed too often, or cannot run without one that did.
    GivenUp,
    /// Stopped cleanly.
    Stopped,
}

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
    wait: WaitHistogram,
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

    pub(super) fn record_dequeued(&self) {
        self.depth.fetch_sub(1, Relaxed);
    }

    pub(super) fn record_handled(&self, wait: std::time::Duration) {
        self.handled.fetch_add(1, Relaxed);
        self.wait.record(wait);
    }

    /// Counts a panic or an error that ended the actor.
    pub fn record_failure(&self) {
        self.failures.fetch_add(1, Relaxed);
    }

    /// Counts a start after a failure.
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
            wait_p50_us: self.wait.quantile_us(500),
            wait_p99_us: self.wait.quantile_us(990),
        }
    }
}

/// [`Counters`] at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct CountersSnapshot {
    /// Messages waiting.
    pub depth: u64,
    /// Highest number of messages that were ever queued.
    pub depth_max: u64,
    /// Messages taken out of the mailbox.
    pub handled: u64,
    /// Messages refused because the mailbox was at its limit.
    pub shed: u64,
    /// Panics and errors that ended the actor.
    pub failures: u64,
    /// Starts after a failure.
    pub restarts: u64,
    /// Median wait in the mailbox in µs, rounded up to a power of two; absent without messages.
    pub wait_p50_us: Option<u64>,
    /// 99th percentile of the wait, likewise.
    pub wait_p99_us: Option<u64>,
}

/// The status of one actor, as shown in the list of actors.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ActorReport {
    /// Path from the root, such as `agent/swm/ledger`.
    pub name: String,
    /// Path of the supervisor; absent for a root.
    pub parent: Option<String>,
    /// The actor's lifecycle state.
    pub state: ActorState,
    /// The cause of its last failure.
    pub last_error: Option<String>,
    /// Messages handled per second since the previous report, if that was between half a second and a minute
    /// ago; otherwise since the actor first started.
    pub handled_per_second: f64,
    /// Its counters.
    #[serde(flatten)]
    pub counters: CountersSnapshot,
}

#[derive(Debug)]
struct Status {
    state: ActorState,
    last_error: Option<String>,
    rate: Rate,
}

/// A message rate that is computed on demand from the previous sample, so it costs nothing unless it is read.
#[derive(Debug)]
struct Rate {
    born: Instant,
    /// Time of the previous sample, and the number of messages handled until then.
    previous_sample: Option<(Instant, u64)>,
    last_rate: f64,
}

impl Rate {
    #[allow(clippy::cast_precision_loss)]
    fn sample(&mut self, now: Instant, handled: u64) -> f64 {
        // Repeat the last rate if the previous sample is too recent; average over the whole life if it is too
        // old or missing.
        let (since, handled_before) = match self.previous_sample {
            Some((at, _)) if now.duration_since(at) < RATE_SPAN_MIN => return self.last_rate,
            Some((at, handled_before)) if now.duration_since(at) <= RATE_SPAN_MAX => (at, handled_before),
            _ => (self.born, 0),
        };
        let seconds = now.duration_since(since).as_secs_f64().max(0.001);
        self.previous_sample = Some((now, handled));
        self.last_rate = handled.saturating_sub(handled_before) as f64 / seconds;
        self.last_rate
    }
}

/// The entry of one actor. It outlives restarts.
#[derive(Debug)]
pub struct ActorEntry {
    name: String,
    parent: Option<String>,
    counters: Counters,
    status: Mutex<Status>,
    instance: Mutex<Option<Instance>>,
}

/// Sends one instance of an actor a message at which it panics.
type SendFault = dyn Fn(&Arc<ActorEntry>) + Send + Sync;

/// The latest start of an actor.
struct Instance {
    cell: ActorCell,
    send_fault: Box<SendFault>,
}

impl std::fmt::Debug for Instance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.cell.fmt(f)
    }
}

impl ActorEntry {
    /// Notes a new instance of the actor, and the way to make it panic.
    pub(crate) fn set_instance(
        &self,
        cell: ActorCell,
        send_fault: impl Fn(&Arc<Self>) + Send + Sync + 'static,
    ) {
        *self.instance.lock() = Some(Instance { cell, send_fault: Box::new(send_fault) });
    }

    /// Makes the running instance panic, and returns it. `None` if none runs.
    pub(crate) fn inject_panic(self: &Arc<Self>) -> Option<ActorCell> {
        let instance = self.instance.lock();
        let instance = instance.as_ref().filter(|it| it.cell.get_status() == ActorStatus::Running)?;
        (instance.send_fault)(self);
        Some(instance.cell.clone())
    }

    /// Path from the root.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its counters.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Returns the actor's lifecycle state.
    #[must_use]
    pub fn state(&self) -> ActorState {
        self.status.lock().state
    }

    /// Sets the actor's lifecycle state.
    pub fn set_state(&self, state: ActorState) {
        self.status.lock().state = state;
    }

    /// Stores the cause of a failure, truncated to 1,000 characters.
    pub fn set_error(&self, error: &str) {
        self.status.lock().last_error = Some(error.chars().take(ERROR_LEN_MAX).collect());
    }

    /// Returns the actor's current status.
    #[must_use]
    pub fn report(&self) -> ActorReport {
        let counters = self.counters.snapshot();
        let mut status = self.status.lock();
        let handled_per_second = status.rate.sample(Instant::now(), counters.handled);
        ActorReport {
            name: self.name.clone(),
            parent: self.parent.clone(),
            state: status.state,
            last_error: status.last_error.clone(),
            handled_per_second,
            counters,
        }
    }
}

/// Handle on the list of actors of this process. Clones share the list; it is passed in, never global.
///
/// Only registering and reading lock the list; sending messages does not.
#[derive(Debug, Clone, Default)]
pub struct Introspection {
    actors: Arc<Mutex<BTreeMap<String, Arc<ActorEntry>>>>,
}

impl Introspection {
    /// Returns the entry of this actor, creating it if needed. A restarted actor keeps its counters.
    #[must_use]
    pub fn register(&self, name: &str, parent: Option<&str>) -> Arc<ActorEntry> {
        let path = parent.map_or_else(|| name.to_owned(), |parent| format!("{parent}/{name}"));
        let new = || {
            Arc::new(ActorEntry {
                name: path.clone(),
                parent: parent.map(str::to_owned),
                counters: Counters::default(),
                instance: Mutex::default(),
                status: Mutex::new(Status {
                    state: ActorState::Starting,
                    last_error: None,
                    rate: Rate { born: Instant::now(), previous_sample: None, last_rate: 0.0 },
                }),
            })
        };
        Arc::clone(self.actors.lock().entry(path.clone()).or_insert_with(new))
    }

    /// All actors by path.
    #[must_use]
    pub fn list(&self) -> Vec<ActorReport> {
        self.actors.lock().values().map(|entry| entry.report()).collect()
    }

    /// The entry at this path.
    #[must_use]
    pub fn get(&self, path: &str) -> Option<Arc<ActorEntry>> {
        self.actors.lock().get(path).cloned()
    }

    /// Returns the paths of the actors whose supervisor has given up restarting them. While there are any,
    /// the process is not ready.
    #[must_use]
    pub fn given_up(&self) -> Vec<String> {
        let actors = self.actors.lock();
        let given_up = actors.values().filter(|entry| entry.state() == ActorState::GivenUp);
        given_up.map(|entry| entry.name.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actor_registered_again_keeps_its_counters() {
        let list = Introspection::default();
        list.register("ledger", Some("agent")).counters().record_failure();
        let again = list.register("ledger", Some("agent"));
        again.counters().record_restart();
        let report = &list.list()[0];
        assert_eq!((report.name.as_str(), report.parent.as_deref()), ("agent/ledger", Some("agent")));
        assert_eq!((report.counters.failures, report.counters.restarts), (1, 1));
    }

    #[test]
    fn given_up_lists_only_actors_in_that_state() {
        let list = Introspection::default();
        list.register("a", None).set_state(ActorState::Running);
        list.register("b", None).set_state(ActorState::GivenUp);
        assert_eq!(list.given_up(), ["b"]);
    }

    #[test]
    fn rate_counts_from_the_previous_sample_unless_that_is_too_old() {
        let born = Instant::now();
        let at = |seconds: f64| born + Duration::from_secs_f64(seconds);
        let mut rate = Rate { born, previous_sample: None, last_rate: 0.0 };
        // The arguments are the time and the total of handled messages: 50 in 10 s, then 200 more in 2 s.
        assert!((rate.sample(at(10.0), 50) - 5.0).abs() < 1e-9);
        assert!((rate.sample(at(12.0), 250) - 100.0).abs() < 1e-9);
        assert!((rate.sample(at(12.1), 9_999) - 100.0).abs() < 1e-9, "too soon to tell anything new");
        // The previous sample is over a minute old, so the rate is 400 in 200 s.
        assert!((rate.sample(at(200.0), 400) - 2.0).abs() < 1e-9);
    }

    #[test]
    fn error_text_is_truncated() {
        let list = Introspection::default();
        let entry = list.register("a", None);
        entry.set_error(&"ä".repeat(10_000));
        assert_eq!(entry.report().last_error.map(|e| e.chars().count()), Some(ERROR_LEN_MAX));
    }
}
