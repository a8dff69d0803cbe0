//! The ways to run a task, none of which lets it outlive its supervision: as a child of a supervisor, as a part
//! of an actor, in a group that an actor watches, or with a deadline.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef};
use tokio::sync::{Mutex, Notify, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::child::{ChildContext, ChildSpec};
use super::restart::Policy;
use crate::mailbox::{ActorEntry, MessageKind, Tracked, TrackedRef};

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

    /// Stops `owner` when a task of `group` panics.
    #[must_use]
    pub fn watch_group(owner: ActorCell, group: &TaskGroup) -> Self {
        let group = group.clone();
        Self::watch(async move { Err(group.failure().await) }.boxed(), move |text| owner.stop(Some(text)))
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

/// Tasks that come and go, such as one for each connection. An actor watches the group, and fails if one of
/// them panics. They end at the latest with the last clone of the group.
#[derive(Debug, Clone, Default)]
pub struct TaskGroup {
    tasks: Arc<parking_lot::Mutex<JoinSet<()>>>,
    failure: Arc<Failure>,
}

/// The first panic that no watcher has taken yet.
#[derive(Debug, Default)]
struct Failure {
    text: parking_lot::Mutex<Option<String>>,
    happened: Notify,
}

impl TaskGroup {
    /// Runs `work` to its end.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(work.boxed());
    }

    /// Runs `work` for as long as the result is kept.
    #[must_use]
    pub fn spawn_scoped(&self, work: impl Future<Output = ()> + Send + 'static) -> ScopedTask {
        ScopedTask(self.spawn_boxed(work.boxed()))
    }

    fn spawn_boxed(&self, work: BoxFuture<'static, ()>) -> AbortHandle {
        let failure = Arc::clone(&self.failure);
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            if let Err(panic) = AssertUnwindSafe(work).catch_unwind().await {
                failure.text.lock().get_or_insert_with(|| panic_text(&*panic));
                failure.happened.notify_one();
            }
        })
    }

    /// Waits for a task to panic, and returns the text. The other tasks run on, also when the watcher restarts.
    pub async fn failure(&self) -> String {
        loop {
            let text = self.failure.text.lock().take();
            match text {
                Some(text) => return text,
                None => self.failure.happened.notified().await,
            }
        }
    }

    /// Runs `work` as the owner of the tasks: they all end with it.
    ///
    /// # Errors
    /// The text of a task's panic.
    pub async fn own(&self, work: impl Future<Output = ()>) -> Result<(), String> {
        let _abort = scopeguard::guard((), |()| self.tasks.lock().abort_all());
        tokio::select! {
            () = work => Ok(()),
            text = self.failure() => Err(text),
        }
    }
}

/// A task of a [`TaskGroup`] that ends when this is dropped.
#[derive(Debug)]
pub struct ScopedTask(AbortHandle);

impl ScopedTask {
    /// Returns `true` if the task has ended.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl Drop for ScopedTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Calls `action` once after `delay`.
pub fn spawn_after(delay: Duration, action: impl FnOnce() + Send + 'static) {
    tokio::spawn(tokio::time::sleep(delay).map(|()| action()));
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

/// Like [`task_child`] with the default policy, for a loop that has no error of its own.
pub fn loop_child<F>(name: &str, start: impl Fn() -> F + Send + Sync + 'static) -> ChildSpec
where
    F: Future<Output = ()> + Send + 'static,
{
    task_child(name, Policy::default(), move || start().map(Ok))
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
    queue: mpsc::Receiver<T>,
    consume: impl Fn(T) + Send + Sync + 'static,
) -> ChildSpec {
    let queue = Arc::new(Mutex::new(queue));
    let consume = Arc::new(consume);
    loop_child(name, move || {
        let queue = Arc::clone(&queue);
        let consume = Arc::clone(&consume);
        async move {
            let mut queue = queue.lock().await;
            while let Some(item) = queue.recv().await {
                consume(item);
            }
            // Senders go only when the process stops, and a restart would not bring them back.
            std::future::pending::<()>().await;
        }
    })
}

fn task_spec(name: &str, policy: Policy, start: MakeWork) -> ChildSpec {
    ChildSpec::new(name, policy, move |ChildContext { supervisor, entry, .. }| {
        let start = Arc::clone(&start);
        async move {
            let (actor, _) =
                Actor::spawn_linked(None, TaskActor(Arc::clone(&entry)), start, supervisor).await?;
            Ok(TrackedRef::new(actor, entry, 1).actor().get_cell())
        }
    })
}

/// Counts each wake-up of a task as a message of its actor. A task has no handler, so its waits are not work.
fn timed(mut work: Work, entry: Arc<ActorEntry>) -> Work {
    let polls = std::future::poll_fn(move |context| {
        let _busy = entry.begin_wake_up();
        work.poll_unpin(context)
    });
    polls.boxed()
}

/// The actor around one task. Its only messages are injected faults.
struct TaskActor(Arc<ActorEntry>);

enum NoMessage {}

impl MessageKind for NoMessage {
    fn kind(&self) -> &'static str {
        match *self {}
    }
}

struct TaskState {
    stop: CancellationToken,
    task: OwnedTask,
}

impl Actor for TaskActor {
    type Msg = Tracked<NoMessage>;
    type State = TaskState;
    type Arguments = MakeWork;

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        start: MakeWork,
    ) -> Result<TaskState, ActorProcessingErr> {
        let stop = CancellationToken::new();
        let work = timed(start(stop.clone()), Arc::clone(&self.0));
        let task = OwnedTask::watch(work, move |reason| myself.stop(Some(reason)));
        Ok(TaskState { stop, task })
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        mut message: Self::Msg,
        _: &mut TaskState,
    ) -> Result<(), ActorProcessingErr> {
        match message.open() {}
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

/// Runs blocking `work` on a new thread with a stack of this size. Nothing can abort a thread, so `work` MUST keep a
/// deadline of its own. The receiver fails if it panics.
///
/// # Errors
/// If the system starts no thread.
pub fn spawn_bounded_thread<R: Send + 'static>(
    name: &str,
    stack_bytes: usize,
    work: impl FnOnce() -> R + Send + 'static,
) -> std::io::Result<oneshot::Receiver<R>> {
    let (sender, receiver) = oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned()).stack_size(stack_bytes);
    // The caller may have stopped waiting.
    thread.spawn(move || drop(sender.send(work())))?;
    Ok(receiver)
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    /// Starts a task that never ends by itself. The receiver fails once it is dropped.
    fn endless(group: &TaskGroup) -> oneshot::Receiver<()> {
        let (alive, dropped) = oneshot::channel();
        group.spawn(async move {
            let _alive = alive;
            std::future::pending::<()>().await;
        });
        dropped
    }

    #[tokio::test]
    async fn panic_in_a_group_reaches_its_watcher_and_only_an_owner_ends_the_other_tasks() {
        let group = TaskGroup::default();
        let mut other = endless(&group);
        group.spawn(async { panic!("first") });
        assert_eq!(group.failure().await, "first");
        assert_eq!(other.try_recv(), Err(oneshot::error::TryRecvError::Empty));

        group.spawn(async { panic!("second") });
        assert_eq!(group.own(std::future::pending()).await, Err("second".to_owned()));
        assert!(other.await.is_err());
    }
}
