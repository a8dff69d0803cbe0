//! The interface through which the guard's loop starts and stops containers: either its own processes or a
//! kubelet's pods.

use codeco_protocol::units::BootTime;
use codeco_protocol::workload::Workload;

use super::options::GuardOptions;
use super::server::OpenError;
use super::sources::{Source, Sources};
use crate::replica::supervisor::{Signal, Slot, SpawnFailure};
use crate::replica::{Exit, RuntimeEvent};

/// A change in a container's state, for the supervisor: the state machine that decides on starts and stops. A
/// `Slot` identifies one container of one replica.
#[derive(Debug)]
pub(super) enum ContainerEvent {
    /// A pending start has created the main process. Holds its pid, if known.
    Started(Slot, Option<u32>),
    /// The container's program is running, and its probes pass.
    Running(Slot),
    /// A probe fails, with the reason.
    Unready(Slot, String),
    /// The program cannot be executed, with the reason.
    NotRunnable(Slot, String),
    /// The container's replica must leave the node, with the reason.
    Evicted(Slot, String),
    /// The main process has exited.
    Exited(Slot, Exit),
    /// No process of the container is left.
    Gone(Slot),
}

/// The progress of [`Engine::spawn`].
#[derive(Debug)]
pub(super) enum SpawnProgress {
    // The container was started at once.
    Done,
    /// [`ContainerEvent::Started`] follows.
    Pending,
}

/// State recovered from an earlier guard of the same folder.
#[derive(Debug, Default)]
pub(super) struct RecoveredState {
    /// End of the node's lease.
    pub(super) lease_until: BootTime,
    /// The workloads that were allowed to run.
    pub(super) workloads: Vec<Workload>,
}

/// Starts and stops containers. No method may block, because a lease can expire at any moment.
pub(super) trait Engine: Sized {
    /// Initializes the engine. The caller holds the folder's lock, so this guard owns everything an earlier
    /// guard has left.
    fn open(options: &GuardOptions) -> Result<(Self, RecoveredState), OpenError>;

    /// Starts a container.
    fn spawn(&mut self, slot: &Slot, workload: &Workload) -> Result<SpawnProgress, SpawnFailure>;

    /// Asks a container to stop, or kills all its processes.
    fn signal(&mut self, slot: &Slot, signal: Signal);

    /// Observes an event that is sent to the agent.
    fn observe(&mut self, event: &RuntimeEvent);

    /// Records a lease extension.
    fn extend_lease(&mut self, until: BootTime);

    /// Registers the descriptors that the engine waits on.
    fn register_sources<'a>(&'a self, sources: &mut Sources<'a>);

    /// Handles a source that has become ready.
    fn on_ready(&mut self, source: &Source, now: BootTime) -> Vec<ContainerEvent>;

    /// Returns the latest time at which `tick` must be called.
    fn deadline(&self) -> Option<BootTime>;

    /// Performs the work that is due.
    fn tick(&mut self, now: BootTime) -> Vec<ContainerEvent>;

    /// Returns `true` if the guard must stay alive even though nothing is running.
    fn is_needed(&self) -> bool;

    /// Returns `true` if the guard should exit as soon as nothing is running.
    fn is_leaving(&self) -> bool;

    /// Returns `true` unless state that the next guard recovers is still being written.
    fn is_saved(&self) -> bool {
        true
    }
}
