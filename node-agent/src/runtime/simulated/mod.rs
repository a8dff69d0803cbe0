//! The simulated runtime: replicas without processes, for trying out, testing and benchmarking the rest of
//! the system.

mod daily_use;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_protocol::api::{LogMark, LogPage, LogSelection};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::usage::{HOUR_MS_DEFAULT, Reading, Use};
use codeco_protocol::workload::Workload;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;

use crate::replica::supervisor::{Action, Signal, Slot, Supervisor};
use crate::replica::{
    Exit, LogsError, ReplicaPhase, ResizeError, RunningReplica, RuntimeEvent, StartError, StopError,
    Unavailable,
};
use crate::runtime::{EVENT_QUEUE_LEN, LOG_TAIL_BYTES_MAX, Presence, Runtime};
use daily_use::DailyUse;

/// Settings of the simulated runtime.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SimulatedOptions {
    /// Time from the start order until the container runs. Default 20 ms.
    pub start_delay: Duration,
    /// Time from SIGTERM until the container exits. Default 0.
    pub stop_delay: Duration,
    /// Length of the hours in which `SIMULATED_USE` counts, in milliseconds. Default: a real hour.
    pub hour_ms: u32,
}

impl Default for SimulatedOptions {
    fn default() -> Self {
        Self { start_delay: Duration::from_millis(20), stop_delay: Duration::ZERO, hour_ms: HOUR_MS_DEFAULT }
    }
}

/// A runtime whose replicas exist only in memory. After an agent restart there are none, as after a reboot.
#[derive(Debug)]
pub struct SimulatedRuntime {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    options: SimulatedOptions,
    /// The boot time at the instant `origin`. Time follows tokio's clock, so that tests can pause it.
    boot_origin: BootTime,
    wall_origin: WallTime,
    origin: Instant,
    events: mpsc::Sender<RuntimeEvent>,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    // The state machine that decides on starts and stops. A `Slot` identifies one of its containers.
    supervisor: Supervisor,
    /// Scheduled state changes of containers, by time.
    transitions: BTreeMap<(BootTime, Slot), ContainerTransition>,
    // The callers that wait for a stop, by the number that the supervisor knows them by.
    waiters: BTreeMap<u64, oneshot::Sender<()>>,
    waiter_count: u64,
    /// Events that found the queue full: the newest one of each replica.
    unsent: BTreeMap<(ReplicaId, Token), RuntimeEvent>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ContainerTransition {
    Runs,
    Ends(Exit),
}

impl SimulatedRuntime {
    /// Creates an empty runtime and its event receiver. Its time passes while [`Self::simulate`] runs.
    #[must_use]
    pub fn new(options: SimulatedOptions) -> (Self, mpsc::Receiver<RuntimeEvent>) {
        let (events, event_queue) = mpsc::channel(EVENT_QUEUE_LEN);
        let shared = Arc::new(Shared {
            options,
            boot_origin: boot_now(),
            wall_origin: wall_now(),
            origin: Instant::now(),
            events,
            state: Mutex::default(),
            changed: Notify::new(),
        });
        (Self { shared }, event_queue)
    }

    /// Returns the work that advances the replicas as time passes. It never ends.
    pub fn simulate(&self) -> impl Future<Output = ()> + Send + use<> {
        run(Arc::clone(&self.shared))
    }

    /// Returns this runtime's boot time, which follows tokio's clock.
    #[must_use]
    pub fn now(&self) -> BootTime {
        self.shared.now()
    }
}

async fn run(shared: Arc<Shared>) {
    loop {
        let deadline = shared.pass_time();
        let wait = async {
            match deadline {
                Some(at) => tokio::time::sleep_until(shared.instant(at)).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = wait => {}
            () = shared.changed.notified() => {}
        }
    }
}

impl Shared {
    fn now(&self) -> BootTime {
        self.boot_origin + self.origin.elapsed().into()
    }

    fn instant(&self, at: BootTime) -> Instant {
        self.origin + at.since(self.boot_origin).to_duration()
    }

    fn wall_time(&self, at: BootTime) -> WallTime {
        WallTime(self.wall_origin.0 + at.since(self.boot_origin).0 / 1_000)
    }

    /// Returns the reading of a copy that runs, and has a container with a valid `SIMULATED_USE`.
    fn read(&self, copy: &RunningReplica, now: BootTime) -> Option<Reading> {
        let days = copy
            .workload
            .spec
            .containers
            .iter()
            .filter_map(|it| DailyUse::of(it, copy.workload.replica.index));
        let days = days.collect::<Result<Vec<_>, _>>().ok()?;
        let from = self.wall_time(copy.started_at);
        let until = self.wall_time(now);
        let hour_ms = self.options.hour_ms;
        let mut reading = Reading { at: now, ..Reading::default() };
        for day in &days {
            reading.cpu_time = reading.cpu_time.saturating_add(day.cpu_time(from, until, hour_ms));
            reading.working_set = reading.working_set.saturating_add(day.at(until, hour_ms).memory);
        }
        (!days.is_empty() && !copy.phase.is_ended()).then_some(reading)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Carries out everything that is due, and returns the next deadline.
    fn pass_time(&self) -> Option<BootTime> {
        let now = self.now();
        let mut state = self.state();
        let mut out = Vec::new();
        state.supervisor.handle_time(now, &mut out);
        self.carry_out(&mut state, now, out);
        while let Some(((at, slot), transition)) = state.transitions.pop_first() {
            if at > now {
                state.transitions.insert((at, slot), transition);
                break;
            }
            let mut out = Vec::new();
            match transition {
                ContainerTransition::Runs => state.supervisor.handle_running(&slot, &mut out),
                ContainerTransition::Ends(exit) => {
                    state.transitions.retain(|(_, other), _| *other != slot);
                    state.supervisor.handle_exited(&slot, exit, &mut out);
                    state.supervisor.handle_gone(now, &slot, &mut out);
                }
            }
            self.carry_out(&mut state, now, out);
        }
        self.send_unsent(&mut state);
        // A full queue does not signal when it has room again, so retry shortly.
        let retry = (!state.unsent.is_empty()).then(|| now + Micros::from_millis(50));
        let next_transition = state.transitions.first_key_value().map(|((at, _), _)| *at);
        [state.supervisor.deadline(), next_transition, retry].into_iter().flatten().min()
    }

    fn carry_out(&self, state: &mut State, now: BootTime, mut out: Vec<Action>) {
        while !out.is_empty() {
            for action in std::mem::take(&mut out) {
                match action {
                    Action::Spawn(slot) => {
                        state.supervisor.handle_spawned(now, &slot, None, &mut out);
                        state
                            .transitions
                            .insert((now + self.options.start_delay.into(), slot), ContainerTransition::Runs);
                    }
                    Action::Signal(slot, signal) => {
                        // The delay until the exit, and the number of SIGTERM or SIGKILL.
                        let (delay, number) = match signal {
                            Signal::Terminate => (self.options.stop_delay.into(), 15),
                            Signal::Kill => (Micros::ZERO, 9),
                        };
                        // The signal supersedes any scheduled change.
                        state.transitions.retain(|(_, other), _| *other != slot);
                        state
                            .transitions
                            .insert((now + delay, slot), ContainerTransition::Ends(Exit::Signal(number)));
                        self.changed.notify_one();
                    }
                    Action::Event(event) => self.emit(state, event),
                    Action::StopProven(waiter) => {
                        if let Some(waiter) = state.waiters.remove(&waiter) {
                            // Sending fails only if the caller has given up.
                            let _ = waiter.send(());
                        }
                    }
                }
            }
        }
    }

    fn emit(&self, state: &mut State, event: RuntimeEvent) {
        self.send_unsent(state);
        // An event must not overtake an unsent one of the same replica.
        let has_unsent = state.unsent.contains_key(&(event.replica.clone(), event.token));
        // The event is kept for later if an earlier one is waiting, or if the queue is full.
        if has_unsent || self.events.try_send(event.clone()).is_err() && !self.events.is_closed() {
            // Keep only the newest event of each replica, because only the latest phase matters.
            state.unsent.insert((event.replica.clone(), event.token), event);
        }
    }

    fn send_unsent(&self, state: &mut State) {
        while let Some((replica, event)) = state.unsent.pop_first() {
            if self.events.is_closed() {
                continue;
            }
            if self.events.try_send(event.clone()).is_err() {
                state.unsent.insert(replica, event);
                return;
            }
        }
    }

    /// Passes an input to the supervisor, carries out its actions, and wakes the background task.
    fn feed<T>(&self, input: impl FnOnce(&mut Supervisor, BootTime, &mut Vec<Action>) -> T) -> T {
        let now = self.now();
        let mut state = self.state();
        let mut out = Vec::new();
        let result = input(&mut state.supervisor, now, &mut out);
        self.carry_out(&mut state, now, out);
        drop(state);
        self.changed.notify_one();
        result
    }
}

#[async_trait]
impl Runtime for SimulatedRuntime {
    async fn start(&self, workload: Workload) -> Result<(), StartError> {
        if let Some(problem) = workload.spec.containers.iter().find_map(|it| DailyUse::of(it, 0)?.err()) {
            let reason = format!("{}: {problem}", daily_use::VARIABLE).into();
            return Err(StartError::Rejected { replica: workload.replica, reason });
        }
        self.shared.feed(|supervisor, now, out| supervisor.handle_start(now, workload, out))
    }

    async fn resize(&self, replica: &ReplicaId, token: Token, promise: Use) -> Result<(), ResizeError> {
        self.shared.state().supervisor.handle_resize(replica, token, promise);
        Ok(())
    }

    async fn readings(&self) -> Result<Vec<(ReplicaId, Token, Reading)>, String> {
        let now = self.shared.now();
        let read = |copy: RunningReplica| {
            let reading = self.shared.read(&copy, now)?;
            Some((copy.workload.replica, copy.workload.token, reading))
        };
        Ok(self.shared.state().supervisor.list().filter_map(read).collect())
    }

    fn protects(&self) -> bool {
        true
    }

    async fn stop(&self, replica: &ReplicaId, token: Token) -> Result<(), StopError> {
        let (proven, wait) = oneshot::channel();
        let waiter = {
            let mut state = self.shared.state();
            state.waiter_count += 1;
            let waiter = state.waiter_count;
            state.waiters.insert(waiter, proven);
            waiter
        };
        let result =
            self.shared.feed(|supervisor, now, out| supervisor.handle_stop(now, replica, token, waiter, out));
        if let Err(error) = result {
            self.shared.state().waiters.remove(&waiter);
            return Err(error);
        }
        wait.await.map_err(|_| Unavailable::new("the simulated runtime was dropped").into())
    }

    async fn list(&self) -> Result<Vec<RunningReplica>, Unavailable> {
        Ok(self.shared.state().supervisor.list().collect())
    }

    async fn phase(&self, replica: &ReplicaId, token: Token) -> Result<Option<ReplicaPhase>, Unavailable> {
        let state = self.shared.state();
        let from = state.supervisor.list_from(Bound::Included(replica.clone()));
        let found = from.take_while(|r| r.workload.replica == *replica).find(|r| r.workload.token == token);
        Ok(found.map(|replica| replica.phase))
    }

    async fn logs(
        &self,
        replica: &ReplicaId,
        container: &str,
        tail_bytes: usize,
    ) -> Result<Vec<u8>, LogsError> {
        let state = self.shared.state();
        let running = state
            .supervisor
            .list()
            .find(|known| known.workload.replica == *replica)
            .filter(|known| known.workload.spec.containers.iter().any(|spec| spec.name == container));
        let Some(running) = running else {
            return Err(LogsError::NotFound { replica: replica.clone(), container: container.to_owned() });
        };
        let text = format!("simulated: {container} of {replica} is {}\n", running.phase);
        let len = tail_bytes.min(LOG_TAIL_BYTES_MAX).min(text.len());
        Ok(text.as_bytes()[text.len() - len..].to_vec())
    }

    /// A simulated copy has one line, for its present phase.
    async fn log_page(
        &self,
        replica: &ReplicaId,
        selection: LogSelection,
        _: Presence,
    ) -> Result<LogPage, LogsError> {
        let container = selection.container.unwrap_or_default();
        let line = self.logs(replica, &container, usize::MAX).await?;
        let next = LogMark::end_of(&line).to_string();
        let is_new = selection.after.as_ref() != Some(&next) && !selection.previous;
        let text = if is_new { line } else { Vec::new() };
        Ok(LogPage { container, text, next, at: codeco_fabric::clock::wall_now(), ..LogPage::default() })
    }

    async fn extend_lease(&self, until: BootTime) -> Result<(), Unavailable> {
        self.shared.feed(|supervisor, now, _| supervisor.handle_lease(now, until));
        Ok(())
    }
}
