//! An actor that does one piece of work again and again, by the clock or after changes.
//!
//! Periodic tasks share one time grid, because waking the process costs about as much as handling a packet.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures::future::BoxFuture;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::watch;

use crate::clock::Alarm;
use crate::mailbox::{MessageKind, Tracked};
use crate::supervision::{ChildRef, ChildSpec, OwnedTask, Policy};

/// Time without a change after which a task that is triggered by changes rests.
const REST_AFTER: Duration = Duration::from_secs(15);
/// Interval between the runs of a resting task. All share it, so they cost one wake-up.
const REST_INTERVAL: Duration = Duration::from_secs(10);

/// Number of runs in a row, each caused by a change, after which the minimum interval grows by itself.
const STREAK_PER_SLOWDOWN: u32 = 4;
/// Maximum factor by which it grows.
const SLOWDOWN_MAX: u32 = 5;

/// Maximum number of waiting ticks. Further ones are dropped, because the next run makes up for them.
const TICKS_MAX: u64 = 4;

/// The state of a periodic actor, which each restart renews, and its work.
#[async_trait]
pub trait Routine: Send + 'static {
    /// Does the work once. An error fails the actor.
    async fn run(&mut self) -> Result<(), String>;
}

/// Bounds on the interval between runs of a task that is triggered by changes.
#[derive(Debug, Clone, Copy)]
pub struct IntervalBounds {
    /// Minimum interval between runs.
    pub min: Duration,
    /// Longest wait for a change before the task runs anyway, until it rests.
    pub max: Duration,
}

/// The times at which a routine runs, besides its start.
#[derive(Debug, Clone)]
pub enum Cadence {
    /// At a fixed interval.
    Every(Duration),
    /// Soon after any of the triggers changes, and periodically otherwise.
    OnChange(IntervalBounds, Vec<watch::Receiver<u64>>),
}

/// Returns an actor whose state is made by `make` at each start.
pub fn routine_child<R: Routine>(
    name: &str,
    policy: Policy,
    cadence: Cadence,
    make: impl Fn() -> R + Send + Sync + 'static,
) -> ChildSpec {
    routine_spec(name, policy, cadence, Box::new(move || Box::new(make())))
}

/// Returns an actor without state that does `work` at its start and then every `period`.
pub fn periodic_child<F>(name: &str, policy: Policy, period: Duration, work: F) -> ChildSpec
where
    F: Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync + 'static,
{
    let work = Stateless(Arc::new(work));
    routine_child(name, policy, Cadence::Every(period), move || work.clone())
}

/// Returns an actor without state that does `work` at its start and after changes.
pub fn change_driven_child<F>(
    name: &str,
    policy: Policy,
    intervals: IntervalBounds,
    triggers: Vec<watch::Receiver<u64>>,
    work: F,
) -> ChildSpec
where
    F: Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync + 'static,
{
    let work = Stateless(Arc::new(work));
    routine_child(name, policy, Cadence::OnChange(intervals, triggers), move || work.clone())
}

#[derive(Clone)]
struct Stateless(Arc<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>);

#[async_trait]
impl Routine for Stateless {
    async fn run(&mut self) -> Result<(), String> {
        (self.0)().await
    }
}

type MakeRoutine = Box<dyn Fn() -> Box<dyn Routine> + Send + Sync>;

// Not generic, so that the actor and its timers are compiled once here instead of for every routine.
fn routine_spec(name: &str, policy: Policy, cadence: Cadence, make: MakeRoutine) -> ChildSpec {
    let make = move |own_ref| (Periodic { cadence: cadence.clone(), own_ref }, make());
    ChildSpec::tracked_with_ref(name, policy, TICKS_MAX, make).0.driven_by_ticks()
}

/// The cause of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tick {
    Timer,
    Change,
}

impl MessageKind for Tick {
    fn kind(&self) -> &'static str {
        match self {
            Self::Timer => "Timer",
            Self::Change => "Change",
        }
    }
}

struct Periodic {
    cadence: Cadence,
    own_ref: ChildRef<Tick>,
}

struct PeriodicState {
    routine: Box<dyn Routine>,
    _timer: OwnedTask,
}

impl Actor for Periodic {
    type Msg = Tracked<Tick>;
    type State = PeriodicState;
    type Arguments = Box<dyn Routine>;

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        mut routine: Self::Arguments,
    ) -> Result<PeriodicState, ActorProcessingErr> {
        routine.run().await?;
        let own_ref = self.own_ref.clone();
        let timer = OwnedTask::spawn(myself.get_cell(), "timer", keep_time(self.cadence.clone(), own_ref));
        Ok(PeriodicState { routine, _timer: timer })
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        mut message: Self::Msg,
        state: &mut PeriodicState,
    ) -> Result<(), ActorProcessingErr> {
        message.open();
        Ok(state.routine.run().await?)
    }
}

async fn keep_time(cadence: Cadence, actor: ChildRef<Tick>) {
    let Some(actor) = actor.running().await else { return };
    let tick = move |cause| drop(actor.try_send(cause));
    match cadence {
        Cadence::Every(period) => {
            let alarm = Alarm::default();
            loop {
                alarm.sleep_on_grid(period).await;
                tick(Tick::Timer);
            }
        }
        Cadence::OnChange(intervals, triggers) => tick_on_change(intervals, triggers, tick).await,
    }
}

async fn tick_on_change(
    intervals: IntervalBounds,
    mut triggers: Vec<watch::Receiver<u64>>,
    tick: impl Fn(Tick),
) {
    let mut changed_at = Instant::now();
    let mut cause = Tick::Change;
    let mut streak = 0_u32;
    let alarm = Alarm::default();
    loop {
        for trigger in &mut triggers {
            trigger.mark_unchanged();
        }
        tick(cause);
        if cause == Tick::Change {
            // Changes that never pause are collected for longer.
            let slowdown = (streak / STREAK_PER_SLOWDOWN + 1).min(SLOWDOWN_MAX);
            tokio::time::sleep((slowdown * intervals.min).min(intervals.max)).await;
            let goes_on = triggers.iter().any(|trigger| trigger.has_changed().unwrap_or(false));
            streak = if goes_on { streak.saturating_add(1) } else { 0 };
        }
        let interval =
            if changed_at.elapsed() < REST_AFTER { intervals.max } else { intervals.max.max(REST_INTERVAL) };
        let changes = triggers.iter_mut().map(|trigger| Box::pin(trigger.changed()));
        // The watch senders live as long as the process, so only a change or the timeout ends the wait.
        cause = tokio::select! {
            biased;
            _ = futures::future::select_all(changes) => Tick::Change,
            () = alarm.sleep_on_grid(interval) => Tick::Timer,
        };
        if cause == Tick::Change {
            changed_at = Instant::now();
        }
    }
}
