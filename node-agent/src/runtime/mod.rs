//! Runtimes start, watch and stop the replicas of a node, behind one trait.
//!
//! All runtimes follow the same rules, because they feed the same state machine (`supervisor`). A replica has
//! at most one run, a copy under one fencing token, at a time. A `fence` replica runs only while the node's
//! lease is valid. A replica is reported as stopped only when none of its processes is left.

pub(crate) mod containers;
pub(crate) mod entrances;
pub mod kubernetes;
pub mod process;
mod shares;
pub mod simulated;

use std::ffi::OsString;
use std::path::PathBuf;

use async_trait::async_trait;
use codeco_protocol::api::{LogPage, LogSelection, items};
use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::tunnel::{Record, StreamedCommand};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::usage::{Reading, Use};
use codeco_protocol::workload::{Workload, WorkloadSpec};
use tokio::sync::mpsc;

use crate::replica::{
    LogsError, ReplicaPhase, ResizeError, RunningReplica, StartError, StopError, Unavailable,
};

pub use containers::images::{ImageSettings, check_containerd};
pub use containers::network::Subnet;
pub(crate) use kubernetes::cluster_service_of;
pub(crate) use kubernetes::run_of;
pub use kubernetes::{
    ChannelSlice, ChannelSlices, GuardSettings, KubeletSettings, KubernetesError, KubernetesRuntime,
    NodeCapacity, PlaceholderSettings,
};
pub use process::{ConnectError, GuardOrigin, ProcessOptions, ProcessRuntime};
pub use simulated::{SimulatedOptions, SimulatedRuntime};

/// Capacity of the queue of runtime events. A runtime that finds the queue full catches up from its state
/// later, so the latest phase of every replica is reported, but intermediate steps may be skipped.
pub const EVENT_QUEUE_LEN: usize = 1_024;

/// Maximum size of a log tail. More is read in pages.
pub const LOG_TAIL_BYTES_MAX: usize = 512 * 1024;
/// Size at which a page of a log is full.
pub(crate) const LOG_PAGE_LEN: usize = 128 * 1024;

/// The relation of a node to a replica whose log it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// It has a copy.
    Here,
    /// Its last copy was stopped.
    Gone,
}

/// The records of a tunnel, as the work at its end sees them. The queues are short, so a slow reader slows the writer.
#[derive(Debug)]
pub struct TunnelEnds {
    /// Those of the client.
    pub inbound: mpsc::Receiver<Record>,
    /// Those for the client.
    pub outbound: mpsc::Sender<Record>,
}

impl TunnelEnds {
    /// Tells the client that its target is reached.
    pub(crate) async fn opened(&self) -> Result<(), String> {
        self.outbound.send(Record::Opened).await.map_err(|_| "the client is gone".to_owned())
    }
}

/// Returns the container or init container that is `named`, or else the first container.
fn container_of(copy: &RunningReplica, named: Option<&str>) -> Result<String, String> {
    let spec = &copy.workload.spec;
    let pod: serde_json::Value = serde_json::from_str(&spec.pod_spec_json).unwrap_or_default();
    let init = items(&pod, "initContainers").filter_map(|(_, container)| container["name"].as_str());
    let names: Vec<&str> =
        spec.containers.iter().map(|container| container.name.as_str()).chain(init).collect();
    match names.iter().find(|name| named.is_none_or(|named| named == **name)) {
        Some(name) => Ok((*name).to_owned()),
        None => Err(format!(
            "it has no container {:?}; its containers: {}",
            named.unwrap_or_default(),
            names.join(", ")
        )),
    }
}

/// Starts, watches and stops replicas.
///
/// Constructors return the runtime together with the receiver of its
/// [`RuntimeEvent`](crate::replica::RuntimeEvent)s. Terminal events (`Finished`, `Failed`, `LeaseExpired`,
/// `Stopped`) guarantee that no process of the replica is left.
#[async_trait]
pub trait Runtime: Send + Sync {
    /// Starts a replica and reports its progress as events. Idempotent for a replica and token, even if that
    /// run has ended since: [`list`](Self::list) shows the outcome, and the same token runs again only after
    /// a [`stop`](Self::stop).
    ///
    /// # Errors
    /// [`StartError`]; nothing was started.
    async fn start(&self, workload: Workload) -> Result<(), StartError>;

    /// Waits, for some seconds at most, until a replica that starts now can use its channels.
    async fn await_channels(&self, _workload: &Workload) {}

    /// Returns a number that changes whenever the replica begins a new log in place of continuing the last.
    fn log_id(&self, _replica: &ReplicaId) -> u64 {
        0
    }

    /// Stops the run of `replica` under `token`, forgets it, and returns once the stop is confirmed. A run under an
    /// older token stops too, unless it may overlap with its successor. An unknown replica counts as stopped.
    ///
    /// # Errors
    /// [`StopError`]. Except for [`StopError::Stale`], the stop continues and the call may be repeated.
    async fn stop(&self, replica: &ReplicaId, token: Token) -> Result<(), StopError>;

    /// Like [`stop`](Self::stop), but with a grace period of at most `grace_max`.
    ///
    /// # Errors
    /// As [`stop`](Self::stop).
    async fn stop_within(
        &self,
        replica: &ReplicaId,
        token: Token,
        _grace_max: Micros,
    ) -> Result<(), StopError> {
        self.stop(replica, token).await
    }

    /// Frees what this node has prepared for a run that it has rejected. No [`stop`](Self::stop) follows such a run.
    async fn release_rejected(&self, _replica: &ReplicaId, _token: Token) {}

    /// Gives a run the weights and requests of `promise`, as far as its consent allows, and lists it with them from
    /// now on. They outlast restarts of its containers. An unknown run is ignored.
    ///
    /// # Errors
    /// [`ResizeError`].
    async fn resize(&self, replica: &ReplicaId, token: Token, promise: Use) -> Result<(), ResizeError>;

    /// Returns a reading of each run that has not ended and can be measured now.
    ///
    /// # Errors
    /// The reason why nothing can be measured.
    async fn readings(&self) -> Result<Vec<(ReplicaId, Token, Reading)>, String>;

    /// Returns `true` if a copy that keeps its request is safe from those that are admitted by use.
    fn protects(&self) -> bool;

    /// Returns the checkpoint that a stopped run of a fenced replica has left for the next copy. Idempotent.
    ///
    /// # Errors
    /// Describes the invalid checkpoint and names its container. Retrying does not help.
    async fn checkpoint(&self, _replica: &ReplicaId, _token: Token) -> Result<Option<Reference>, String> {
        Ok(None)
    }

    /// Lists all replicas that were started and not stopped yet, including ended ones, ordered by id.
    ///
    /// # Errors
    /// [`Unavailable`]: the state is unknown. This must never be treated as an empty list.
    async fn list(&self) -> Result<Vec<RunningReplica>, Unavailable>;

    /// Returns the phase of a replica under this token, or `None` if it was not started under it or has been
    /// stopped.
    ///
    /// # Errors
    /// [`Unavailable`]: the phase is unknown.
    async fn phase(&self, replica: &ReplicaId, token: Token) -> Result<Option<ReplicaPhase>, Unavailable> {
        let list = self.list().await?;
        let found = list.into_iter().find(|r| r.workload.replica == *replica && r.workload.token == token);
        Ok(found.map(|replica| replica.phase))
    }

    /// Returns the time at which a listed run was created, if [`RunningReplica::started_at`] does not outlast a
    /// restart of the agent.
    fn created_at(&self, _replica: &ReplicaId) -> Option<WallTime> {
        None
    }

    /// Returns the last `tail_bytes` (at most [`LOG_TAIL_BYTES_MAX`]) of a container's output.
    ///
    /// # Errors
    /// [`LogsError`].
    async fn logs(
        &self,
        replica: &ReplicaId,
        container: &str,
        tail_bytes: usize,
    ) -> Result<Vec<u8>, LogsError>;

    /// Returns a page of a container's output. `selection` lacks the container only for a replica that is gone.
    ///
    /// # Errors
    /// [`LogsError`].
    async fn log_page(
        &self,
        replica: &ReplicaId,
        selection: LogSelection,
        presence: Presence,
    ) -> Result<LogPage, LogsError>;

    /// Runs an operator's command in a copy, and returns its exit code. It sends [`Record::Opened`] once the command
    /// runs. Dropping the future hangs up on the command.
    ///
    /// # Errors
    /// A human-readable reason why the command has not started, or why its end is unknown.
    async fn run_command(
        &self,
        _copy: &RunningReplica,
        _command: &StreamedCommand,
        _ends: TunnelEnds,
    ) -> Result<u8, String> {
        Err("this node's runtime starts no programs".to_owned())
    }

    /// Carries a connection to a port on a copy's loopback, where the agent cannot enter the copy's network itself. It
    /// sends [`Record::Opened`] first. Returns `None` if the runtime has no such way, and else the reason for a failure.
    async fn carry_to_loopback(
        &self,
        _copy: &RunningReplica,
        _port: u16,
        _ends: TunnelEnds,
    ) -> Option<Result<(), String>> {
        None
    }

    /// Returns the time for which a copy without probes must run to count as ready.
    fn default_min_ready(&self) -> Micros {
        Micros::ZERO
    }

    /// Holds a workload to the pod security standard `baseline`, where its pod spec alone does not.
    fn confine(&self, _workload: &mut Workload) {}

    /// Returns `true` if a copy's access to a device ends with the device's file, and does not pass to the next file
    /// of that path.
    fn mounts_devices(&self, _spec: &WorkloadSpec) -> bool {
        false
    }

    /// Returns `true` if copies run the programs of their node, and so those that their service has it fetch.
    fn runs_programs(&self) -> bool {
        false
    }

    /// Returns `true` for the runtime `containers`.
    fn runs_images(&self) -> bool {
        false
    }

    /// Returns `true` if the runtime itself enforces CPU and memory limits.
    fn sets_limits(&self) -> bool {
        false
    }

    /// Returns the folder of the hosts files through which replicas find each other, or `None` if names are
    /// resolved another way.
    fn hosts_folder(&self) -> Option<PathBuf> {
        None
    }

    /// Returns `true` if the copies of `spec` resolve names without the files in [`Self::hosts_folder`].
    fn has_own_names(&self, _spec: &WorkloadSpec) -> bool {
        false
    }

    /// Returns a command prefix that runs a command inside a replica, and kills it when standard input
    /// closes.
    ///
    /// # Errors
    /// A human-readable reason why this is not possible.
    fn exec_prefix(&self, _replica: &RunningReplica) -> Result<Vec<OsString>, String> {
        Err("this node's runtime starts no programs".to_owned())
    }

    /// Lets the `fence` replicas of this node run until `until`. Never shortens a lease.
    ///
    /// # Errors
    /// [`Unavailable`]: the lease may or may not have been extended.
    async fn extend_lease(&self, until: BootTime) -> Result<(), Unavailable>;
}
