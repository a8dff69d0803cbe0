//! An actor that runs one task repeatedly: the shell of components that only poll and publish.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::watch;

use crate::clock::Alarm;
use crate::mailbox::Tracked;
use crate::supervision::{ChildRef, ChildSpec, Policy};

/// Time without a change after which a task that is triggered by changes rests.
const REST_AFTER: Duration = Duration::from_secs(15);
/// Interval between the runs of a resting task. All share it, so they cost one wake-up.
const REST_INTERVAL: Duration = Duration::from_secs(10);

/// Number of runs in a row, each caused by a change, after which the minimum interval grows by itself.
const STREAK_PER_SLOWDOWN: u32 = 4;
/// Maximum factor by which it grows.
const SLOWDOWN_MAX: u32 = 5;

/// Messages of a periodic actor.
#[derive(Debug)]
pub enum PeriodicMessage {
    /// Runs the task once.
    Tick,
    /// Panics, to test supervision.
    Panic,
}

/// The task to run.
type Work = Arc<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

struct Periodic {
    work: Work,
}

impl Actor for Periodic {
    type Msg = Tracked<PeriodicMessage>;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Self::Msg>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok((self.work)().await?)
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        message: Self::Msg,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        match message.open() {
            PeriodicMessage::Tick => Ok((self.work)().await?),
            PeriodicMessage::Panic => panic!("a fault was injected"),
        }
    }
}

/// Bounds on the interval between runs of a task that is triggered by changes.
#[derive(Debug, Clone, Copy)]
pub struct IntervalBounds {
    /// Minimum interval between runs.
    pub min: Duration,
    /// Longest wait for a change before the task runs anyway, until it rests.
    pub max: Duration,
}

/// Returns an actor that runs `work` at its start, soon after any of `triggers` changes, and periodically
/// otherwise.
pub fn change_driven_child<F>(
    name: &str,
    policy: Policy,
    intervals: IntervalBounds,
    triggers: Vec<watch::Receiver<u64>>,
    work: F,
) -> (ChildSpec, ChildRef<PeriodicMessage>)
where
    F: Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync + 'static,
{
    run_on_change(name, policy, intervals, triggers, Arc::new(work))
}

/// An actor that does `work` at its start and then every `period`.
pub fn periodic_child<F>(
    name: &str,
    policy: Policy,
    period: Duration,
    work: F,
) -> (ChildSpec, ChildRef<PeriodicMessage>)
where
    F: Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync + 'static,
{
    repeat(name, policy, period, Arc::new(work))
}

// Not generic, so that the actor and its timers are compiled once here instead of for every kind of task.

fn run_on_change(
    name: &str,
    policy: Policy,
    intervals: IntervalBounds,
    mut triggers: Vec<watch::Receiver<u64>>,
    work: Work,
) -> (ChildSpec, ChildRef<PeriodicMessage>) {
    let (spec, child) = periodic_spec(name, policy, work);
    let ticker_ref = child.clone();
    tokio::spawn(async move {
        let (mut changed_at, mut is_change, mut streak) = (Instant::now(), true, 0_u32);
        let alarm = Alarm::default();
        loop {
            for trigger in &mut triggers {
                trigger.mark_unchanged();
            }
            // If the actor is busy or restarting, this tick is dropped and the next one makes up for it.
            let _ = ticker_ref.try_send(PeriodicMessage::Tick);
            if is_change {
                // Changes that never pause are collected for longer.
                let slowdown = (streak / STREAK_PER_SLOWDOWN + 1).min(SLOWDOWN_MAX);
                tokio::time::sleep((slowdown * intervals.min).min(intervals.max)).await;
                let goes_on = triggers.iter().any(|trigger| trigger.has_changed().unwrap_or(false));
                streak = if goes_on { streak.saturating_add(1) } else { 0 };
            }
            let interval = if changed_at.elapsed() < REST_AFTER {
                intervals.max
            } else {
                intervals.max.max(REST_INTERVAL)
            };
            let changes = triggers.iter_mut().map(|trigger| Box::pin(trigger.changed()));
            // The watch senders live as long as the process, so only a change or the timeout ends the wait.
            is_change = tokio::select! {
                biased;
                _ = futures::future::select_all(changes) => true,
                () = alarm.sleep_on_grid(interval) => false,
            };
            if is_change {
                changed_at = Instant::now();
            }
        }
    });
    (spec, child)
}

fn repeat(
    name: &str,
    policy: Policy,
    period: Duration,
    work: Work,
) -> (ChildSpec, ChildRef<PeriodicMessage>) {
    let (spec, child) = periodic_spec(name, policy, work);
    let ticker_ref = child.clone();
    tokio::spawn(async move {
        let alarm = Alarm::default();
        loop {
            alarm.sleep_on_grid(period).await;
            // If the actor is busy or restarting, this tick is dropped and the next one makes up for it.
            let _ = ticker_ref.try_send(PeriodicMessage::Tick);
        }
    });
    (spec, child)
}

/// Returns the child without its timer. Its mailbox is small, because surplus ticks can be dropped.
fn periodic_spec(name: &str, policy: Policy, work: Work) -> (ChildSpec, ChildRef<PeriodicMessage>) {
    ChildSpec::tracked(name, policy, 4, move || (Periodic { work: Arc::clone(&work) }, ()))
}
