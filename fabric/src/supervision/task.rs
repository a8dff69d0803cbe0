//! The ways to run a task, none of which lets it outlive its supervision: as a child of a supervisor, as a part
//! of an actor, or with a deadline.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef};
use tokio::sync::{Mutex, mpsc};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::child::ChildSpec;
use super::restart::Policy;
use crate::mailbox::Tracked;

/// A task that belongs to an actor's state. It ends with that state, and its own end stops the actor, which its
/// supervisor then restarts.
#[derive(Debug)]
pub struct OwnedTask(AbortOnDropHandle<()>);

impl OwnedTask {
    /// Runs `work`, which is meant to last as long as `owner`.
    #[must_use]
    pub fn spawn(
        owner: ActorCell,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        Self::watch(work.map(Ok).boxed(), move |reason| owner.stop(Some(format!("{name}: {reason}"))))
    }

    fn watch(work: Work, on_end: impl FnOnce(String) + Send + 'static) -> Self {
        Self(AbortOnDropHandle::new(tokio::spawn(async move {
            on_end(match AssertUnwindSafe(work).catch_unwind().await {
                Ok(Ok(())) => "its task ended".to_owned(),
                Ok(Err(error)) => error,
                Err(panic) => panic_text(&*panic),
            });
        })))
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
    text.unwrap_or("its task panicked").to_owned()
}

/// Runs `work` in the background, and drops it after `deadline`. For one request, write or attempt.
pub fn spawn_bounded(deadline: Duration, work: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(tokio::time::timeout(deadline, work));
}

type Work = BoxFuture<'static, Result<(), String>>;
type MakeWork = Arc<dyn Fn(CancellationToken) -> Work + Send + Sync>;

/// Returns an actor that runs the future of `start`, a new one after each restart. Any end of that future is a
/// failure. A stop drops it at its next await point.
pub fn task_child<F>(name: &str, policy: Policy, start: impl Fn() -> F + Send + Sync + 'static) -> ChildSpec
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    server_child(name, policy, move |stop| {
        stop.run_until_cancelled_owned(start()).map(|end| end.unwrap_or(Ok(())))
    })
}

/// Like [`task_child`], for work that finishes what it has begun: a stop cancels the token, and waits for the
/// future's end until the child's stop timeout.
pub fn server_child<F>(
    name: &str,
    policy: Policy,
    start: impl Fn(CancellationToken) -> F + Send + Sync + 'static,
) -> ChildSpec
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    task_spec(name, policy, Arc::new(move |stop| start(stop).boxed()))
}

/// Returns an actor that passes each item of `queue` to `consume`. Items wait in the queue during a restart.
pub fn consumer_child<T: Send + 'static>(
    name: &str,
    policy: Policy,
    queue: mpsc::Receiver<T>,
    consume: impl Fn(T) + Send + Sync + 'static,
) -> ChildSpec {
    let queue = Arc::new(Mutex::new(queue));
    let consume = Arc::new(consume);
    task_child(name, policy, move || {
        let queue = Arc::clone(&queue);
        let consume = Arc::clone(&consume);
        async move {
            let mut queue = queue.lock().await;
            while let Some(item) = queue.recv().await {
                consume(item);
            }
            // Senders go only when the process stops, and a restart would not bring them back.
            std::future::pending().await
        }
    })
}

fn task_spec(name: &str, policy: Policy, start: MakeWork) -> ChildSpec {
    ChildSpec::tracked(name, policy, 1, move || (TaskActor, Arc::clone(&start))).0
}

/// The actor around one task. Its only messages are injected faults.
struct TaskActor;

struct TaskState {
    stop: CancellationToken,
    task: OwnedTask,
}

impl Actor for TaskActor {
    type Msg = Tracked<()>;
    type State = TaskState;
    type Arguments = MakeWork;

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        start: MakeWork,
    ) -> Result<TaskState, ActorProcessingErr> {
        let stop = CancellationToken::new();
        let task = OwnedTask::watch(start(stop.clone()), move |reason| myself.stop(Some(reason)));
        Ok(TaskState { stop, task })
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        message: Self::Msg,
        _: &mut TaskState,
    ) -> Result<(), ActorProcessingErr> {
        message.open();
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<Self::Msg>,
        state: &mut TaskState,
    ) -> Result<(), ActorProcessingErr> {
        state.stop.cancel();
        // The task reports its own panic, and has no other result.
        let _ = (&mut state.task.0).await;
        Ok(())
    }
}
