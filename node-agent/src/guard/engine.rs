//! What makes and ends containers under the orders of a guard's loop: processes of its own, or pods of a kubelet.

use codeco_protocol::units::BootTime;
use codeco_protocol::workload::Workload;

use super::options::GuardOptions;
use super::server::OpenError;
use super::sources::{Source, Sources};
use crate::runtime::supervisor::{Signal, Slot, SpawnFailure};
use crate::runtime::{Exit, RuntimeEvent};

/// What became of a container, for the supervisor.
#[derive(Debug)]
pub(super) enum News {
    /// A pending start has made its main process.
    Started(Slot, Option<u32>),
    /// Its own program runs, and its probes pass.
    Running(Slot),
    /// A probe fails, for this reason.
    Unready(Slot, String),
    /// Its program cannot be run, for this reason.
    NotRunnable(Slot, String),
    /// Its main process ended.
    Exited(Slot, Exit),
    /// Nothing of it is left.
    Gone(Slot),
}

/// The progress of [`Engine::spawn`].
#[derive(Debug)]
pub(super) enum Start {
    Made,
    /// [`News::Started`] follows.
    Pending,
}

/// What a former guard of the same folder was in charge of.
#[derive(Debug, Default)]
pub(super) struct Heritage {
    /// End of the node's lease.
    pub(super) lease_until: BootTime,
    /// What was allowed to run.
    pub(super) workloads: Vec<Workload>,
}

/// See the module. None of its functions may wait: a lease may end at any moment.
pub(super) trait Engine: Sized {
    /// Gets ready. The folder's lock is held, so whatever a former guard has left is this one's.
    fn open(options: &GuardOptions) -> Result<(Self, Heritage), OpenError>;

    /// Makes a container.
    fn spawn(&mut self, slot: &Slot, workload: &Workload) -> Result<Start, SpawnFailure>;

    /// Signals everything that a container has started.
    fn signal(&mut self, slot: &Slot, signal: Signal);

    /// Takes note of what the agent is told.
    fn observe(&mut self, event: &RuntimeEvent);

    /// Takes note of a longer lease.
    fn extend_lease(&mut self, until: BootTime);

    /// Adds what it waits for.
    fn add_to<'a>(&'a self, sources: &mut Sources<'a>);

    /// Looks after something it has waited for.
    fn hear(&mut self, source: &Source, now: BootTime) -> Vec<News>;

    /// When to call [`look`](Self::look) at the latest.
    fn deadline(&self) -> Option<BootTime>;

    /// Does what is due.
    fn look(&mut self, now: BootTime) -> Vec<News>;

    /// Whether it is needed although nothing runs.
    fn is_needed(&self) -> bool;

    /// Whether the guard is to end as soon as nothing runs.
    fn is_leaving(&self) -> bool;
}
