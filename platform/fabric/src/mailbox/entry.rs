//! All that is known of one actor: its state, load and failures, and the ways to end its present instance.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use codeco_protocol::api::{ActorState as ActorStateView, ActorView};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use parking_lot::Mutex;
use ractor::{ActorCell, ActorStatus};

use super::activity::{Activity, Begun, KindTotal, RecentLoad, Work, window_start};
use super::counters::{Counters, CountersSnapshot};
use super::findings::{Finding, Symptoms};
use super::introspection::Clock;

/// Longest error text kept, in characters.
const ERROR_LEN_MAX: usize = 1_000;
/// Longest cause of a past failure, in characters.
const CAUSE_LEN_MAX: usize = 300;
/// Number of past failures that are kept with their cause.
const FAILURES_MAX: usize = 16;
/// Number of failures whose time is kept. The default policy allows 75 in the time that a finding covers.
const FAILURE_TIMES_MAX: usize = 128;

/// The lifecycle state of an actor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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

/// A failure of an actor, in this process or in an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PastFailure {
    /// Its time.
    pub at: WallTime,
    /// The text of the panic or error.
    pub cause: String,
}

/// The status of one actor, as shown in the list of actors.
#[derive(Debug, Clone, PartialEq)]
pub struct ActorReport {
    /// Path from the root, such as `agent/swm/ledger`.
    pub name: String,
    /// Path of the supervisor; absent for a root.
    pub parent: Option<String>,
    /// The actor's lifecycle state.
    pub state: ActorState,
    /// The cause of its last failure.
    pub last_error: Option<String>,
    /// The time of that failure.
    pub last_failure_at: Option<WallTime>,
    /// The time at which its supervisor starts it again.
    pub next_retry_at: Option<WallTime>,
    /// Absent if it takes no messages, or only ticks, of which any may be lost.
    pub mailbox_capacity: Option<u64>,
    /// Its counters.
    pub counters: CountersSnapshot,
    /// Its recent load.
    pub load: RecentLoad,
    /// Its time at work since the process began.
    pub busy: Micros,
    /// The time that it has spent on its present work.
    pub busy_for: Option<Micros>,
    /// Its most urgent trouble.
    pub finding: Option<Finding>,
}

impl ActorReport {
    /// Returns this report as the API shows it.
    #[must_use]
    pub fn into_view(self, member: String) -> ActorView {
        let micros = |time: Option<Micros>| time.map(|time| time.0);
        ActorView {
            member,
            name: self.name,
            parent: self.parent,
            state: match self.state {
                ActorState::Running | ActorState::Starting => ActorStateView::Running,
                ActorState::Restarting => ActorStateView::BackingOff,
                ActorState::GivenUp => ActorStateView::GivenUp,
                ActorState::Stopped => ActorStateView::Stopped,
            },
            restarts: self.counters.restarts,
            mailbox_depth: self.counters.depth,
            mailbox_capacity: self.mailbox_capacity,
            handled: self.counters.handled,
            // Three decimals tell one message in a minute from none.
            handled_per_second: (self.load.handled_per_second * 1e3).round() / 1e3,
            shed: self.counters.shed,
            wait_p50_us: micros(self.load.wait_p50),
            wait_p99_us: micros(self.load.wait_p99),
            handler_p50_us: micros(self.load.handler_p50),
            handler_p99_us: micros(self.load.handler_p99),
            busy_for_us: micros(self.busy_for),
            failures: self.counters.failures,
            last_error: self.last_error,
            last_failure_at: self.last_failure_at,
            next_retry_at: self.next_retry_at,
            finding: self.finding.map(|finding| finding.to_string()),
            trouble: self.finding.map(Finding::trouble),
        }
    }
}

/// An actor's work in ten seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WindowReport {
    /// The window's start.
    pub at: WallTime,
    /// Messages that the actor has begun to handle.
    pub handled: u32,
    /// Most messages in the mailbox when one was taken out, with that one.
    pub depth_max: u32,
    /// The longest wait of those messages.
    pub wait_max: Micros,
    /// The time at work.
    pub busy: Micros,
}

/// The past of an actor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActorHistory {
    /// The windows that had work, oldest first.
    pub windows: Vec<WindowReport>,
    /// The latest failures, oldest first.
    pub failures: Vec<PastFailure>,
    /// The work by kind of message, the longest first.
    pub kinds: Vec<KindTotal>,
}

/// Asks an actor's supervisor for a restart, or returns the reason why there will be none.
type OrderRestart = dyn Fn() -> Result<(), String> + Send + Sync;

struct Status {
    state: ActorState,
    last_error: Option<String>,
    failures: VecDeque<PastFailure>,
    /// Only those of this process, oldest first.
    failed_at: Vec<BootTime>,
    retry_at: Option<BootTime>,
    mailbox_capacity: Option<u64>,
    order_restart: Option<Box<OrderRestart>>,
    /// True from an order until it is carried out. It bounds the orders in the supervisor's mailbox.
    is_restart_ordered: bool,
}

impl Status {
    fn keep_failure(&mut self, at: WallTime, cause: &str) {
        if self.failures.len() == FAILURES_MAX {
            self.failures.pop_front();
        }
        self.failures.push_back(PastFailure { at, cause: cause.chars().take(CAUSE_LEN_MAX).collect() });
        self.set_error(cause);
    }

    fn set_error(&mut self, error: &str) {
        self.last_error = Some(error.chars().take(ERROR_LEN_MAX).collect());
    }
}

/// Sends one instance of an actor a message at which it panics.
type SendFault = dyn Fn(&Arc<ActorEntry>) + Send + Sync;

/// The latest start of an actor.
struct Instance {
    cell: ActorCell,
    send_fault: Box<SendFault>,
}

/// The entry of one actor. It outlives restarts.
pub struct ActorEntry {
    name: String,
    parent: Option<String>,
    clock: Clock,
    counters: Counters,
    /// The boot time of the last refused message; zero without one.
    shed_at: AtomicU64,
    /// Only the actor itself and rare readers take this lock, and nobody holds it during work.
    activity: Mutex<Activity>,
    status: Mutex<Status>,
    instance: Mutex<Option<Instance>>,
}

impl std::fmt::Debug for ActorEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ActorEntry").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Work of an actor, which ends when this is dropped.
pub(crate) struct Busy<'a> {
    entry: &'a ActorEntry,
    begun: Begun,
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.entry.finish(self.begun);
    }
}

impl ActorEntry {
    pub(super) fn new(name: String, parent: Option<String>, clock: Clock) -> Self {
        let status = Status {
            state: ActorState::Starting,
            last_error: None,
            failures: VecDeque::new(),
            failed_at: Vec::new(),
            retry_at: None,
            mailbox_capacity: None,
            order_restart: None,
            is_restart_ordered: false,
        };
        Self {
            name,
            parent,
            counters: Counters::default(),
            shed_at: AtomicU64::new(0),
            activity: Mutex::new(Activity::new(clock.now())),
            status: Mutex::new(status),
            instance: Mutex::default(),
            clock,
        }
    }

    pub(super) fn now(&self) -> BootTime {
        self.clock.now()
    }

    /// Counts a message as queued. Returns `false` if more than `limit` would be.
    pub(super) fn admit(&self, limit: u64) -> bool {
        let is_admitted = self.counters.admit(limit);
        if !is_admitted {
            self.shed_at.store(self.now().0, Relaxed);
        }
        is_admitted
    }

    /// Takes a message out of the mailbox, and begins the work on it.
    pub(super) fn begin_message(&self, kind: &'static str, sent_at: BootTime) -> Begun {
        let begun = Begun { work: Work::Message(kind), at: self.now() };
        let depth = self.counters.record_dequeued();
        self.counters.record_handled();
        let mut activity = self.activity.lock();
        activity.record_wait(begun.at, begun.at.since(sent_at), depth);
        activity.begin(begun);
        begun
    }

    pub(super) fn finish(&self, begun: Begun) {
        let now = self.now();
        self.activity.lock().finish(now, begun);
    }

    /// Begins the actor's start.
    pub(crate) fn begin_start(&self) -> Busy<'_> {
        self.begin(Work::Start)
    }

    /// Begins the work of a task between two of its waits, which counts as a message.
    pub(crate) fn begin_wake_up(&self) -> Busy<'_> {
        self.counters.record_handled();
        self.begin(Work::Message("Wake"))
    }

    fn begin(&self, work: Work) -> Busy<'_> {
        let begun = Begun { work, at: self.now() };
        self.activity.lock().begin(begun);
        Busy { entry: self, begun }
    }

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

    /// Notes a new instance of the actor's supervisor, and what that knows of the actor.
    pub(crate) fn set_supervisor(&self, mailbox_capacity: Option<u64>, order_restart: Box<OrderRestart>) {
        let mut status = self.status.lock();
        status.mailbox_capacity = mailbox_capacity;
        status.order_restart = Some(order_restart);
        status.is_restart_ordered = false;
    }

    /// Has the supervisor stop the actor and start it again, or start it now if it waits for that. Returns at once.
    ///
    /// # Errors
    /// The reason why there is no restart, as a clause that follows the actor's name.
    pub fn order_restart(&self) -> Result<(), String> {
        let mut status = self.status.lock();
        if status.is_restart_ordered || status.state == ActorState::Starting {
            return Err("is being started already".to_owned());
        }
        status.order_restart.as_ref().ok_or("has no supervisor")?()?;
        status.is_restart_ordered = true;
        Ok(())
    }

    /// Lets the next order through. The supervisor calls it once it has carried one out.
    pub(crate) fn end_ordered_restart(&self) {
        self.status.lock().is_restart_ordered = false;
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

    /// Sets the actor's lifecycle state, which ends its wait for a retry.
    pub fn set_state(&self, state: ActorState) {
        let mut status = self.status.lock();
        status.state = state;
        status.retry_at = None;
    }

    /// Notes that the supervisor starts the actor again after `delay`.
    pub(crate) fn set_retry(&self, delay: Duration) {
        self.status.lock().retry_at = Some(self.now() + delay.into());
    }

    /// Stores the reason why the actor does not run, truncated to 1,000 characters.
    pub fn set_error(&self, error: &str) {
        self.status.lock().set_error(error);
    }

    /// Records a panic or an error that ended the actor.
    pub fn record_failure(&self, cause: &str) {
        self.counters.record_failure();
        let mut status = self.status.lock();
        status.keep_failure(self.clock.wall_now(), cause);
        if status.failed_at.len() == FAILURE_TIMES_MAX {
            status.failed_at.remove(0);
        }
        status.failed_at.push(self.now());
    }

    /// Adds a failure of an earlier process, which no counter and no finding includes.
    pub(super) fn recall_failure(&self, failure: &PastFailure) {
        self.status.lock().keep_failure(failure.at, &failure.cause);
    }

    /// Returns the actor's current status.
    #[must_use]
    pub fn report(&self) -> ActorReport {
        let counters = self.counters.snapshot();
        let activity = self.activity.lock().clone();
        let now = self.now();
        let so_far = activity.up_to(now);
        let load = so_far.recent_load(now);
        let status = self.status.lock();
        let symptoms = Symptoms {
            state: status.state,
            depth: counters.depth,
            capacity: status.mailbox_capacity,
            shed_at: Some(BootTime(self.shed_at.load(Relaxed))).filter(|at| at.0 > 0),
            wait_p50: load.wait_p50,
            failed_at: &status.failed_at,
            activity: &activity,
        };
        // A retry that has passed is that of a supervisor which has stopped.
        let retry_in = status.retry_at.filter(|at| *at >= now).map(|at| at.since(now));
        ActorReport {
            name: self.name.clone(),
            parent: self.parent.clone(),
            state: status.state,
            last_error: status.last_error.clone(),
            last_failure_at: status.failures.back().map(|failure| failure.at),
            next_retry_at: retry_in.map(|wait| WallTime(self.clock.wall_now().0 + wait.0 / 1_000)),
            mailbox_capacity: status.mailbox_capacity,
            counters,
            load,
            busy: so_far.kinds().iter().map(|total| total.busy).sum(),
            busy_for: activity.current().map(|begun| now.since(begun.at)),
            finding: symptoms.finding(now),
        }
    }

    /// Returns the actor's past.
    #[must_use]
    pub fn history(&self) -> ActorHistory {
        let activity = self.activity.lock().clone();
        let now = self.now();
        let activity = activity.up_to(now);
        let booted = self.clock.booted();
        let windows = activity.windows(now).map(|window| WindowReport {
            at: WallTime(booted.0 + window_start(window.number).0 / 1_000),
            handled: window.handled,
            depth_max: window.depth_max,
            wait_max: Micros(window.wait_max_us.into()),
            busy: Micros(window.busy_us.into()),
        });
        let mut kinds = activity.kinds().to_vec();
        kinds.sort_by_key(|total| std::cmp::Reverse(total.busy));
        let failures = self.status.lock().failures.iter().cloned().collect();
        ActorHistory { windows: windows.collect(), failures, kinds }
    }
}
