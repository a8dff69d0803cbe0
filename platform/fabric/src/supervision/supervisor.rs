//! The supervisor actor, which carries out the decisions of [`RestartCore`].
//!
//! A child that fails too often is "given up": it is only retried at long intervals. A child's entry is its
//! row in the process's list of actors, and its cell is ractor's untyped handle to a running instance.

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_protocol::units::{BootTime, Micros};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};

use super::child::{ChildContext, ChildSpec, StartError};
use super::restart::{Action, ChildIndex, Input, Policy, RestartCore, Strategy, Ticket};
use crate::mailbox::{ActorEntry, ActorState, INJECTED, Introspection};

/// Time to wait for a killed child. It either ends at its next await point or is blocking its thread forever.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// The kind of a supervision event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventKind {
    /// The child is running.
    Started,
    /// The child panicked, returned an error, ended unexpectedly, or could not be started.
    Failed {
        /// The child's error message.
        reason: String,
    },
    /// The child will be restarted.
    Restarting {
        /// Delay before the restart.
        after: Duration,
    },
    /// The child is given up, and will be retried periodically.
    GivenUp {
        /// The reason for giving up.
        reason: String,
        /// Delay before the next retry.
        retry_after: Duration,
    },
    /// The child was stopped cleanly, or has finished its work.
    Stopped,
}

/// A change in the state of a child.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Path of the child from the root.
    pub child: String,
    /// The kind of change.
    pub kind: EventKind,
}

/// Receives the events of a tree, on the task of the supervisor concerned.
pub type Observer = Arc<dyn Fn(Event) + Send + Sync>;

/// The surroundings that all supervisors of one tree share.
#[derive(Clone)]
pub struct Tree {
    /// The list in which its actors appear.
    pub actors: Introspection,
    /// The receiver of its events.
    pub observer: Observer,
    /// Seed of the jitter of restarts.
    pub seed: u64,
}

impl std::fmt::Debug for Tree {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tree").finish_non_exhaustive()
    }
}

/// A supervisor and its children, as data: start it with [`Supervisor::start`] or make it a child of another.
#[derive(Debug, Clone)]
pub struct SupervisorSpec {
    /// Name of the supervisor; one segment of an actor's path.
    pub name: String,
    /// Selects the children that restart together.
    pub strategy: Strategy,
    /// The children, in the order in which they start.
    pub children: Vec<ChildSpec>,
}

impl SupervisorSpec {
    /// Returns a supervisor whose children start in this order.
    #[must_use]
    pub fn new(name: &str, strategy: Strategy, children: Vec<ChildSpec>) -> Self {
        Self { name: name.to_owned(), strategy, children }
    }

    /// Turns this supervisor into a child of another. Its timeouts for starting and stopping are the sums of
    /// its children's, plus one second; stopping also allows for killing each child.
    #[must_use]
    pub fn into_child(self, policy: Policy) -> ChildSpec {
        let sum_of = |time: fn(&ChildSpec) -> Duration| self.children.iter().map(time).sum::<Duration>();
        let stop_timeout = sum_of(|child| child.stop_timeout + KILL_TIMEOUT) + Duration::from_secs(1);
        let start_timeout = sum_of(|child| child.start_timeout) + Duration::from_secs(1);
        let name = self.name.clone();
        ChildSpec::new(&name, policy, move |context| {
            let spec = self.clone();
            async move {
                let ChildContext { supervisor, entry, tree } = context;
                let (actor, _) =
                    Actor::spawn_linked(None, Supervisor, (spec, entry, tree), supervisor).await?;
                Ok(actor.get_cell())
            }
        })
        .stop_timeout(stop_timeout)
        .start_timeout(start_timeout)
    }
}

/// Returns a supervisor of independent children, as a child with the default policy.
#[must_use]
pub fn subtree(name: &str, children: Vec<ChildSpec>) -> ChildSpec {
    SupervisorSpec::new(name, Strategy::OneForOne, children).into_child(Policy::default())
}

/// A running tree.
#[derive(Debug)]
pub struct SupervisorHandle {
    actor: ActorRef<SupervisorMessage>,
    ended: tokio::task::JoinHandle<()>,
}

impl SupervisorHandle {
    /// Stops the children in reverse order, each within its time, and waits for the end.
    pub async fn stop(self) {
        self.actor.stop(None);
        // The task ends without a result; it cannot panic past ractor's own guard.
        let _ = self.ended.await;
    }
}

/// The supervising actor. See the module [`super`].
#[derive(Debug)]
pub struct Supervisor;

impl Supervisor {
    /// Starts a tree, whose root then starts its children one by one. The root is itself restarted, by a
    /// supervisor that is not listed. Boxed so that the actor is compiled only in this crate.
    ///
    /// # Errors
    /// If ractor refuses to start the actor; nothing runs then.
    pub fn start(root: SupervisorSpec, tree: Tree) -> BoxFuture<'static, Result<SupervisorHandle, SpawnErr>> {
        async move {
            let above =
                SupervisorSpec::new("", Strategy::OneForOne, vec![root.into_child(Policy::default())]);
            let entry = Introspection::default().register("", None);
            let (actor, ended) = Actor::spawn(None, Self, (above, entry, tree)).await?;
            Ok(SupervisorHandle { actor, ended })
        }
        .boxed()
    }
}

/// Messages of a supervisor.
#[derive(Debug)]
pub enum SupervisorMessage {
    /// Start the children.
    Begin,
    /// A wait is over.
    RestartDue(Ticket),
    /// An operator's order to restart a child.
    Restart(ChildIndex),
    /// An injected fault.
    Panic,
}

impl ractor::Message for SupervisorMessage {}

#[derive(Debug)]
struct SupervisedChild {
    spec: ChildSpec,
    entry: Arc<ActorEntry>,
    /// The current instance; `None` if there is none, or if the supervisor itself is stopping it.
    cell: Option<ActorCell>,
    started_before: bool,
}

/// State of the actor.
#[derive(Debug)]
pub struct SupervisorState {
    core: RestartCore,
    children: Vec<SupervisedChild>,
    entry: Arc<ActorEntry>,
    tree: Tree,
    began: Instant,
}

impl Actor for Supervisor {
    type Msg = SupervisorMessage;
    type State = SupervisorState;
    type Arguments = (SupervisorSpec, Arc<ActorEntry>, Tree);

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        (spec, entry, tree): Self::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        let policies: Vec<Policy> = spec.children.iter().map(|child| child.policy).collect();
        // The supervisor above the root has no name.
        let parent = Some(entry.name()).filter(|path| !path.is_empty());
        let supervised = |(index, spec): (usize, ChildSpec)| {
            let entry = tree.actors.register(&spec.name, parent);
            let supervisor = myself.clone();
            let refusal = spec.restart_refusal;
            let order = move || order_restart(&supervisor, ChildIndex(index), refusal);
            entry.set_supervisor(spec.mailbox_capacity, Box::new(order));
            // An earlier instance of this supervisor may have started the child.
            let started_before = entry.state() != ActorState::Starting;
            SupervisedChild { spec, entry, cell: None, started_before }
        };
        let target = myself.clone();
        entry.set_instance(myself.get_cell(), move |_| drop(target.send_message(SupervisorMessage::Panic)));
        myself.send_message(SupervisorMessage::Begin)?;
        Ok(SupervisorState {
            core: RestartCore::new(spec.strategy, &policies, tree.seed),
            children: spec.children.into_iter().enumerate().map(supervised).collect(),
            entry,
            tree,
            began: Instant::now(),
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<Self::Msg>,
        message: Self::Msg,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let input = match message {
            SupervisorMessage::Begin => {
                state.entry.set_state(ActorState::Running);
                Input::Begin
            }
            SupervisorMessage::RestartDue(ticket) => Input::RestartDue(ticket),
            SupervisorMessage::Restart(child) => {
                state.guard(|state| state.run(myself, Input::RestartOrdered(child)).boxed()).await?;
                state.children[child.0].entry.end_ordered_restart();
                return Ok(());
            }
            SupervisorMessage::Panic => return state.guard(|_| async { panic!("{INJECTED}") }.boxed()).await,
        };
        state.guard(|state| state.run(myself, input).boxed()).await
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<Self::Msg>,
        event: SupervisionEvent,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let (cell, reason, failed) = match event {
            SupervisionEvent::ActorFailed(cell, error) => (cell, error.to_string(), true),
            // An actor is stopped with a reason when one of its tasks has ended.
            SupervisionEvent::ActorTerminated(cell, _, Some(reason)) => (cell, reason, true),
            SupervisionEvent::ActorTerminated(cell, _, None) => {
                (cell, "ended unexpectedly".to_owned(), false)
            }
            _ => return Ok(()),
        };
        // Ignore the end of an instance that the supervisor stopped itself, or that was already replaced.
        let Some(child) = state.child_running_as(cell.get_id()) else { return Ok(()) };
        state.children[child.0].cell = None;
        let input = if failed {
            state.record_failure(child, reason);
            Input::Failed(child)
        } else {
            state.children[child.0].entry.set_error(&reason);
            Input::Finished(child)
        };
        state.guard(|state| state.run(myself, input).boxed()).await
    }

    async fn post_stop(
        &self,
        _: ActorRef<Self::Msg>,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        state.stop_children().await;
        state.entry.set_state(ActorState::Stopped);
        Ok(())
    }
}

impl SupervisorState {
    fn child_running_as(&self, id: ActorId) -> Option<ChildIndex> {
        let has_id = |child: &SupervisedChild| child.cell.as_ref().is_some_and(|cell| cell.get_id() == id);
        self.children.iter().position(has_id).map(ChildIndex)
    }

    /// Runs `work`, and stops the children if it panics. ractor would kill them without waiting, and their
    /// successors could then meet them at their files and ports.
    async fn guard(
        &mut self,
        work: impl FnOnce(&mut Self) -> BoxFuture<'_, ()>,
    ) -> Result<(), ActorProcessingErr> {
        if let Err(panic) = AssertUnwindSafe(work(self)).catch_unwind().await {
            self.stop_children().await;
            std::panic::resume_unwind(panic);
        }
        Ok(())
    }

    async fn stop_children(&mut self) {
        for child in (0..self.children.len()).rev().map(ChildIndex) {
            self.stop_child(child).await;
        }
    }

    /// Feeds the core and carries out its actions until none are left.
    async fn run(&mut self, myself: ActorRef<SupervisorMessage>, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let now = BootTime(Micros::from(self.began.elapsed()).0);
            for action in self.core.handle(now, input) {
                inputs.extend(self.carry_out(&myself, action).await);
            }
        }
    }

    async fn carry_out(&mut self, myself: &ActorRef<SupervisorMessage>, action: Action) -> Option<Input> {
        match action {
            Action::Start(child) => return Some(self.start_child(myself, child).await),
            Action::Stop(child) => self.stop_child(child).await,
            Action::RestartAfter { ticket, children, after } => {
                let after = after.to_duration();
                for child in children {
                    self.children[child.0].entry.set_state(ActorState::Restarting);
                    self.children[child.0].entry.set_retry(after);
                    self.emit(child, EventKind::Restarting { after });
                }
                // The timer's result is ignored: it fails only if the supervisor itself is gone.
                drop(myself.send_after(after, move || SupervisorMessage::RestartDue(ticket)));
            }
            Action::GiveUp { ticket, children, failures, after } => {
                let retry_after = after.to_duration();
                self.give_up(&children, failures, retry_after);
                drop(myself.send_after(retry_after, move || SupervisorMessage::RestartDue(ticket)));
            }
            Action::Rest(child) => {
                self.children[child.0].entry.set_state(ActorState::Stopped);
                self.emit(child, EventKind::Stopped);
            }
        }
        None
    }

    async fn start_child(&mut self, myself: &ActorRef<SupervisorMessage>, index: ChildIndex) -> Input {
        let child = &mut self.children[index.0];
        child.entry.set_state(ActorState::Starting);
        if child.started_before {
            child.entry.counters().record_restart();
        }
        child.started_before = true;
        let context = ChildContext {
            supervisor: myself.get_cell(),
            entry: Arc::clone(&child.entry),
            tree: self.tree.clone(),
        };
        let starting = child.entry.begin_start();
        let started = start(&child.spec, context).await;
        drop(starting);
        match started {
            Ok(cell) => {
                child.cell = Some(cell);
                child.entry.set_state(ActorState::Running);
                self.emit(index, EventKind::Started);
                Input::Started(index)
            }
            Err(StartError(reason)) => {
                self.record_failure(index, format!("could not be started: {reason}"));
                Input::Failed(index)
            }
        }
    }

    async fn stop_child(&mut self, index: ChildIndex) {
        let child = &mut self.children[index.0];
        let Some(cell) = child.cell.take() else {
            // Keep the state `GivenUp` visible, because it explains why something does not work.
            if child.entry.state() != ActorState::GivenUp {
                child.entry.set_state(ActorState::Stopped);
            }
            return;
        };
        cell.stop(None);
        if cell.wait(Some(child.spec.stop_timeout)).await.is_err() {
            tracing::warn!(child = child.entry.name(), "did not stop in time, killed");
            let _ = cell.kill_and_wait(Some(KILL_TIMEOUT)).await;
        }
        child.entry.set_state(ActorState::Stopped);
        self.emit(index, EventKind::Stopped);
    }

    fn record_failure(&self, child: ChildIndex, reason: String) {
        self.children[child.0].entry.record_failure(&reason);
        self.emit(child, EventKind::Failed { reason });
    }

    /// Marks `children` as given up. The first is the one that failed; the others cannot run without it.
    fn give_up(&self, children: &[ChildIndex], failures: u32, retry_after: Duration) {
        let Some(failed) = children.first().map(|first| &self.children[first.0]) else { return };
        let intensity = failed.spec.policy.intensity;
        let summary = if failures > intensity.restarts_max {
            format!("failed {failures} times within {:?}", intensity.window.to_duration())
        } else {
            "was retried and failed again".to_owned()
        };
        let cause = failed.entry.report().last_error.unwrap_or_default();
        for child in children {
            let entry = &self.children[child.0].entry;
            let reason = if entry.name() == failed.entry.name() {
                format!("{summary}, last: {cause}")
            } else {
                format!("cannot run without {}, which keeps failing: {cause}", failed.entry.name())
            };
            entry.set_state(ActorState::GivenUp);
            entry.set_retry(retry_after);
            entry.set_error(&reason);
            self.emit(*child, EventKind::GivenUp { reason, retry_after });
        }
    }

    fn emit(&self, child: ChildIndex, kind: EventKind) {
        let event = Event { child: self.children[child.0].entry.name().to_owned(), kind };
        // A report that fails would fail again in each supervisor above, and end the tree.
        let _ = std::panic::catch_unwind(AssertUnwindSafe(|| (self.tree.observer)(event)));
    }
}

/// Passes an operator's order to a supervisor, or returns the reason why the child is not restarted.
fn order_restart(
    supervisor: &ActorRef<SupervisorMessage>,
    child: ChildIndex,
    refusal: Option<&'static str>,
) -> Result<(), String> {
    if let Some(reason) = refusal {
        return Err(reason.to_owned());
    }
    let sent = supervisor.send_message(SupervisorMessage::Restart(child));
    sent.map_err(|_| "cannot start while its supervisor does not run; restart that one".to_owned())
}

/// Runs the factory that starts a child; a panic or a start that takes too long is an error like any other.
async fn start(spec: &ChildSpec, context: ChildContext) -> Result<ActorCell, StartError> {
    let factory = Arc::clone(&spec.factory);
    let guarded = AssertUnwindSafe(async move { factory(context).await }).catch_unwind();
    match tokio::time::timeout(spec.start_timeout, guarded).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(StartError("its factory panicked".to_owned())),
        Err(_) => Err(StartError(format!("did not start within {:?}", spec.start_timeout))),
    }
}

#[cfg(test)]
mod tests;
