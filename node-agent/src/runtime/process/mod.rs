//! The process runtime: runs the commands of containers as plain processes, through the
//! [`guard`](crate::guard).

pub(crate) mod call_log;
pub(crate) mod callers;
mod claims;
mod command;
mod confine;
mod launch;
mod link;
mod reconcile;
mod shutdown;
mod sources;
mod usage;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_protocol::api::{LogPage, LogSelection};
use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::{NodeName, ReplicaId};
use codeco_protocol::token::Token;
use codeco_protocol::tunnel::StreamedCommand;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::usage::{Reading, Use};
use codeco_protocol::workload::{Workload, WorkloadSpec};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::guard::groups::limits;
use crate::guard::messages::{Answer, RequestBody};
use crate::guard::{
    HOSTS_FOLDER, checkpoint_files, enter, grant_devices, image, kill_inits, logs, mark_of, name_contents,
    revoke_devices,
};
use crate::replica::copies::{self, CopyId};
use crate::replica::{
    LogsError, REPLICA_COUNT_MAX, ResizeError, RunningReplica, RuntimeEvent, StartError, StopError,
    Unavailable,
};
use crate::runtime::containers::Containers;
use crate::runtime::containers::network::is_in_host_network;
use crate::runtime::entrances::Listeners;
use crate::runtime::{EVENT_QUEUE_LEN, LOG_TAIL_BYTES_MAX, Presence, Runtime, TunnelEnds, container_of};
pub use launch::ConnectError;
pub(crate) use launch::is_guard_present;
use link::{Command, Link, Response};
pub use shutdown::stop_guard;
use usage::Usage;

/// Capacity of the queue of requests to the guard.
const COMMAND_QUEUE_LEN: usize = 256;
/// Timeout for an answer from the guard.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// Time beyond the grace period to wait for the proof that no process is left. The stop then fails with
/// `NotProven`.
const PROOF_TIME_MAX: Micros = Micros::from_secs(10);

/// The party that starts a node's guard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuardOrigin {
    /// The agent, if it finds none.
    Agent,
    /// Another party, such as a kubelet. Such a guard watches pods.
    External,
}

/// Settings of the process runtime.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessOptions {
    /// The guard's folder: one guard, and so one node, per folder.
    pub state_folder: PathBuf,
    /// The value of `CODECO_NODE` in workloads.
    pub node: NodeName,
    /// Command line that runs [`guard::run`](crate::guard::run). The guard's arguments are appended.
    pub guard_command: Vec<OsString>,
    /// Command line that runs [`guard::shim`](crate::guard::shim), the helper that starts a container's
    /// program.
    pub shim_command: Vec<OsString>,
    /// Socket of a container runtime. If set, the guard watches that runtime's pods instead of its own
    /// processes.
    pub cri: Option<PathBuf>,
    /// The party that starts the guard. Default: the agent.
    pub origin: GuardOrigin,
    /// Time after which a guard without an agent and without running replicas exits. Default 10 s.
    pub idle_after: Duration,
}

impl ProcessOptions {
    /// Creates options with the default `idle_after`.
    #[must_use]
    pub fn new(
        state_folder: PathBuf,
        node: NodeName,
        guard_command: Vec<OsString>,
        shim_command: Vec<OsString>,
    ) -> Self {
        let idle_after = Duration::from_secs(10);
        Self {
            state_folder,
            node,
            guard_command,
            shim_command,
            cri: None,
            origin: GuardOrigin::Agent,
            idle_after,
        }
    }
}

/// A connection to the node's guard. Dropping it leaves guard and workloads running.
#[derive(Debug)]
pub struct ProcessRuntime {
    state_folder: PathBuf,
    shim_command: Vec<OsString>,
    commands: mpsc::Sender<Command>,
    /// `None` once the guard has shut down or another agent has taken it over.
    link: Arc<tokio::sync::Mutex<Option<Link>>>,
    guard_pid: Arc<AtomicU32>,
    /// The grace period of each known replica.
    graces: Mutex<BTreeMap<CopyId, Micros>>,
    /// `None` for the guard of pods, whose groups belong to the kubelet.
    usage: Option<Usage>,
    calls: Arc<call_log::CallLog>,
    pub(crate) listeners: Arc<Listeners>,
    /// `Some` for the runtime `containers`.
    containers: Option<Containers>,
}

impl ProcessRuntime {
    /// Connects to the guard of the state folder, or starts one. Replicas that are already running appear in
    /// [`list`](Runtime::list), but produce no events. Requests wait until [`Self::keep_linked`] runs.
    ///
    /// # Errors
    /// [`ConnectError`].
    pub async fn connect(
        mut options: ProcessOptions,
    ) -> Result<(Self, mpsc::Receiver<RuntimeEvent>), ConnectError> {
        options.state_folder = std::path::absolute(&options.state_folder)
            .map_err(|source| ConnectError::Folder { folder: options.state_folder.clone(), source })?;
        let guard = launch::connect(&options).await?;
        let (commands, command_queue) = mpsc::channel(COMMAND_QUEUE_LEN);
        let (events, event_queue) = mpsc::channel(EVENT_QUEUE_LEN);
        let (state_folder, shim_command) = (options.state_folder.clone(), options.shim_command.clone());
        let has_processes = options.cri.is_none() && options.origin == GuardOrigin::Agent;
        let mark = has_processes.then(|| mark_of(&state_folder)).transpose();
        let mark = mark.map_err(|source| ConnectError::Folder { folder: state_folder.clone(), source })?;
        let link = Link::new(options, guard, command_queue, events);
        let guard_pid = Arc::clone(&link.guard_pid);
        let link = Arc::new(tokio::sync::Mutex::new(Some(link)));
        let graces = Mutex::default();
        let calls = Arc::default();
        let usage = match mark {
            Some(mark) => Some(Usage::open(mark, Arc::clone(&guard_pid), Arc::clone(&calls)).await),
            None => None,
        };
        Ok((
            Self {
                state_folder,
                shim_command,
                commands,
                link,
                guard_pid,
                graces,
                usage,
                calls,
                listeners: Arc::default(),
                containers: None,
            },
            event_queue,
        ))
    }

    /// Makes this the runtime `containers`.
    pub(crate) fn run_images(&mut self, containers: Containers) {
        self.containers = Some(containers);
    }

    /// Returns the node's images and networks, if this is the runtime `containers`.
    pub(crate) fn containers(&self) -> Option<&Containers> {
        self.containers.as_ref()
    }

    /// Returns the kernel's notes of calls at the entrances of channels.
    pub(crate) fn calls(&self) -> Arc<call_log::CallLog> {
        Arc::clone(&self.calls)
    }

    /// Returns the pid of the guard that answered last.
    pub(crate) fn guard_pid(&self) -> u32 {
        self.guard_pid.load(Relaxed)
    }

    /// Returns the work that carries requests and events. It never ends, and may be dropped at any point: its
    /// successor connects anew and reports what was missed.
    pub fn keep_linked(&self) -> impl Future<Output = Infallible> + Send + use<> {
        let link = Arc::clone(&self.link);
        async move {
            let mut link = link.lock().await;
            if let Some(link) = link.as_mut() {
                link.run().await;
            }
            // Dropping the link fails all requests, as they have nowhere to go.
            *link = None;
            std::future::pending().await
        }
    }

    /// Carries `request` while no actor does: before the tree has started, or after it has stopped.
    pub async fn while_linked<T>(&self, request: impl Future<Output = T>) -> T {
        tokio::select! {
            answer = request => answer,
            never = self.keep_linked() => match never {},
        }
    }

    /// Shuts the guard down. With `stop_all`, every replica is stopped first, each with its grace period.
    /// Without it, a guard with running replicas stays, and the result is `false`.
    ///
    /// # Errors
    /// [`Unavailable`]: the guard may or may not have exited.
    pub async fn shutdown(&self, stop_all: bool) -> Result<bool, Unavailable> {
        // Listing refreshes the grace periods.
        self.list().await?;
        let grace = self.graces().values().max().copied().unwrap_or_default();
        let time_max = (grace + PROOF_TIME_MAX).to_duration();
        match self.ask(RequestBody::Shutdown { stop_all }, time_max).await?.answer {
            Answer::ShuttingDown(is_exiting) => {
                if let Some(usage) = self.usage.as_ref().filter(|_| is_exiting) {
                    usage.remove_all().await;
                }
                if let Some(containers) = self.containers.as_ref().filter(|_| is_exiting) {
                    containers.network.remove_all().await;
                }
                Ok(is_exiting)
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn ask(&self, body: RequestBody, time_max: Duration) -> Result<Response, Unavailable> {
        let (reply, response) = oneshot::channel();
        let gone = || Unavailable::new("another agent is in charge of its guard, or the guard was shut down");
        let exchange = async {
            self.commands.send(Command { body, reply }).await.map_err(|_| gone())?;
            response.await.map_err(|_| gone())
        };
        tokio::time::timeout(time_max, exchange)
            .await
            .map_err(|_| Unavailable::new(format!("its guard has not answered within {time_max:?}")))?
    }

    /// Changes the devices that copies may open. `change` gets the agent's state folder.
    async fn change_grants(
        &self,
        change: impl FnOnce(&Path) -> std::io::Result<()> + Send + 'static,
    ) -> std::io::Result<()> {
        let Some(folder) = self.state_folder.parent().map(Path::to_owned) else { return Ok(()) };
        tokio::task::spawn_blocking(move || change(&folder)).await?
    }

    /// Refuses a new copy while its predecessor listens in the node's network. A manifest need not declare that port, and
    /// the new copy would fail to bind it for as long as the old one waits for it.
    async fn check_predecessor_holds_no_port(
        &self,
        replica: &ReplicaId,
        token: Token,
    ) -> Result<(), StartError> {
        let newest = copies::of(&self.graces(), replica).map(|(known, _)| known).last();
        let Some(old) = newest.filter(|known| *known < token) else { return Ok(()) };
        let tree = crate::guard::ports::ProcessTree::below(
            self.guard_pid.load(std::sync::atomic::Ordering::Relaxed),
        );
        let label = crate::guard::replica_label(replica);
        if tokio::task::spawn_blocking(move || tree.may_listen(&label)).await.unwrap_or(true) {
            return Err(StartError::StillRunning { replica: replica.clone(), running: Box::new(old) });
        }
        Ok(())
    }

    fn graces(&self) -> parking_lot::MutexGuard<'_, BTreeMap<CopyId, Micros>> {
        self.graces.lock()
    }
}

fn unexpected(answer: &Answer) -> Unavailable {
    match answer {
        Answer::Refused(reason) => Unavailable::new(reason.as_str()),
        other => Unavailable::new(format!("its guard gave an answer to a different request: {other:?}")),
    }
}

#[async_trait]
impl Runtime for ProcessRuntime {
    fn default_min_ready(&self) -> Micros {
        Micros::from_secs(1)
    }

    fn confine(&self, workload: &mut Workload) {
        match self.containers {
            Some(_) => image::confine(&mut workload.spec),
            None => confine::to_namespace_user(&mut workload.spec),
        }
    }

    fn mounts_devices(&self, spec: &WorkloadSpec) -> bool {
        spec.pod_spec_json.contains("\"runAsUser\"")
    }

    fn runs_programs(&self) -> bool {
        self.containers.is_none()
    }

    fn runs_images(&self) -> bool {
        self.containers.is_some()
    }

    fn sets_limits(&self) -> bool {
        limits::try_out().is_empty()
    }

    fn hosts_folder(&self) -> Option<PathBuf> {
        Some(self.state_folder.parent()?.join(HOSTS_FOLDER))
    }

    fn has_own_names(&self, spec: &WorkloadSpec) -> bool {
        self.containers.is_some() && !is_in_host_network(spec)
    }

    fn exec_prefix(&self, replica: &RunningReplica) -> Result<Vec<OsString>, String> {
        let pid = replica
            .pid
            .ok_or_else(|| format!("the replica has no running process, because it is {}", replica.phase))?;
        Ok(self
            .shim_command
            .iter()
            .cloned()
            .chain([enter::ARGUMENT.into(), pid.to_string().into()])
            .collect())
    }

    async fn start(&self, mut workload: Workload) -> Result<(), StartError> {
        let (replica, grace) = (workload.replica.clone(), workload.spec.stop_grace);
        let token = workload.token;
        self.check_predecessor_holds_no_port(&replica, token).await?;
        if let Some(usage) = &self.usage {
            if let Some(state) = self.state_folder.parent() {
                claims::create_all(state, &workload)
                    .await
                    .map_err(|error| Unavailable::new(format!("cannot create its claims: {error}")))?;
            }
            name_contents(&mut workload.spec);
            sources::set_variables(&mut workload.spec);
            let given = workload.spec.given_sources();
            if !given.list.is_empty() {
                let (replica, token) = (replica.clone(), workload.token);
                let granted =
                    self.change_grants(move |folder| grant_devices(folder, &replica, token, &given));
                granted
                    .await
                    .map_err(|error| Unavailable::new(format!("its devices cannot be noted: {error}")))?;
            }
            if let Some(containers) = &self.containers {
                containers.prepare(&workload).await.map_err(Unavailable::new)?;
                image::mark_commands(&mut workload.spec);
            }
            usage.add(&workload).await;
        }
        match self.ask(RequestBody::Start(Box::new(workload)), ANSWER_TIME_MAX).await?.answer {
            Answer::Started(Ok(())) => {
                self.graces().insert((replica, token), grace);
                Ok(())
            }
            Answer::Started(Err(error)) => Err(error),
            Answer::Refused(reason) => Err(StartError::InvalidSpec { replica, reason }),
            other => Err(unexpected(&other).into()),
        }
    }

    async fn stop(&self, replica: &ReplicaId, token: Token) -> Result<(), StopError> {
        let grace = self.graces().get(&(replica.clone(), token)).copied();
        let grace = match grace {
            Some(grace) => grace,
            None => {
                self.list().await?;
                copies::of(&self.graces(), replica).map(|(_, grace)| *grace).max().unwrap_or_default()
            }
        };
        let time_max = grace + PROOF_TIME_MAX;
        let body = RequestBody::Stop { replica: replica.clone(), token };
        let response = match tokio::time::timeout(time_max.to_duration(), self.ask(body, Duration::MAX)).await
        {
            Err(_) => return Err(StopError::NotProven { replica: replica.clone(), waited: time_max }),
            Ok(response) => response?,
        };
        match response.answer {
            Answer::Stopped(Ok(())) => {
                self.graces().remove(&(replica.clone(), token));
                if let Some(containers) = &self.containers {
                    containers.release(replica, token).await;
                }
                if let Some(usage) = &self.usage {
                    usage.remove(replica, token).await;
                    let stopped = replica.clone();
                    // A grant that stays is harmless, since it holds for this token alone.
                    let _ = self.change_grants(move |folder| revoke_devices(folder, &stopped, token)).await;
                }
                Ok(())
            }
            Answer::Stopped(Err(error)) => Err(error),
            other => Err(unexpected(&other).into()),
        }
    }

    /// A guard of any release knows only the copy's own grace period, so the agent cuts it short.
    async fn stop_within(
        &self,
        replica: &ReplicaId,
        token: Token,
        grace_max: Micros,
    ) -> Result<(), StopError> {
        let mut stop = self.stop(replica, token);
        if let Ok(result) = tokio::time::timeout(grace_max.to_duration(), &mut stop).await {
            return result;
        }
        if let Some(mark) = self.usage.as_ref().map(|usage| usage.mark) {
            let replica = replica.clone();
            // Without this kill, the guard's follows at the end of the grace period.
            let _ = tokio::task::spawn_blocking(move || kill_inits(mark, &(replica, token))).await;
        }
        stop.await
    }

    async fn release_rejected(&self, replica: &ReplicaId, token: Token) {
        if let Some(containers) = &self.containers {
            containers.release(replica, token).await;
        }
        if let Some(usage) = &self.usage {
            usage.remove(replica, token).await;
        }
        self.graces().remove(&(replica.clone(), token));
    }

    async fn resize(&self, replica: &ReplicaId, token: Token, promise: Use) -> Result<(), ResizeError> {
        if let Some(usage) = &self.usage {
            usage.resize(replica, token, promise).await;
        }
        Ok(())
    }

    async fn readings(&self) -> Result<Vec<(ReplicaId, Token, Reading)>, String> {
        let usage = self.usage.as_ref().ok_or("a guard of pods measures nothing")?;
        usage.read(&self.list().await.map_err(|error| error.to_string())?).await
    }

    fn protects(&self) -> bool {
        self.usage.as_ref().is_some_and(Usage::protects)
    }

    async fn checkpoint(&self, replica: &ReplicaId, token: Token) -> Result<Option<Reference>, String> {
        let (folder, replica) = (self.state_folder.clone(), replica.clone());
        let read = tokio::task::spawn_blocking(move || checkpoint_files::read(&folder, &replica, token));
        read.await.unwrap_or_else(|error| Err(error.to_string()))
    }

    async fn list(&self) -> Result<Vec<RunningReplica>, Unavailable> {
        let asked_at = boot_now();
        let mut replicas: Vec<RunningReplica> = Vec::new();
        loop {
            let after = replicas.last().map(|last| last.workload.replica.clone());
            let mut page = self.ask(RequestBody::List { after }, ANSWER_TIME_MAX).await?;
            let Answer::ListEnd { more } = page.answer else { return Err(unexpected(&page.answer)) };
            // Another page is pointless if this one is empty, or if there are more replicas than a guard can
            // hold.
            let is_stuck = page.replicas.is_empty() || replicas.len() > REPLICA_COUNT_MAX;
            replicas.append(&mut page.replicas);
            if !more {
                break;
            }
            if is_stuck {
                return Err(Unavailable::new("its guard's list does not come to an end"));
            }
        }
        let grace = |r: &RunningReplica| (copies::id_of(&r.workload), r.workload.spec.stop_grace);
        *self.graces() = replicas.iter().map(grace).collect();
        if let Some(usage) = &self.usage {
            usage.follow(&mut replicas, asked_at).await;
        }
        if let Some(containers) = &self.containers {
            containers.keep_only(&replicas, asked_at).await;
        }
        Ok(replicas)
    }

    async fn logs(
        &self,
        replica: &ReplicaId,
        container: &str,
        tail_bytes: usize,
    ) -> Result<Vec<u8>, LogsError> {
        let (folder, id, name) = (self.state_folder.clone(), replica.clone(), container.to_owned());
        let len = tail_bytes.min(LOG_TAIL_BYTES_MAX);
        let read = tokio::task::spawn_blocking(move || logs::tail(&folder, &id, &name, len));
        let (replica, container) = (replica.clone(), container.to_owned());
        match read.await.unwrap_or_else(|error| Err(std::io::Error::other(error))) {
            Ok(Some(bytes)) => Ok(bytes),
            Ok(None) => Err(LogsError::NotFound { replica, container }),
            Err(source) => Err(LogsError::Read { replica, container, source }),
        }
    }

    async fn log_page(
        &self,
        replica: &ReplicaId,
        selection: LogSelection,
        presence: Presence,
    ) -> Result<LogPage, LogsError> {
        let (folder, id) = (self.state_folder.clone(), replica.clone());
        let named = selection.container.clone().unwrap_or_default();
        let read = tokio::task::spawn_blocking(move || {
            let container = selection.container.clone().or_else(|| logs::only_container(&folder, &id));
            let container = container.unwrap_or_default();
            let page = logs::page(&folder, &id, &container, &selection, presence, wall_now())?;
            Ok(page.map(|page| LogPage { container, ..page }))
        });
        let replica = replica.clone();
        match read.await.unwrap_or_else(|error| Err(std::io::Error::other(error))) {
            Ok(Some(page)) => Ok(page),
            Ok(None) => Err(LogsError::NotFound { replica, container: named }),
            Err(source) => Err(LogsError::Read { replica, container: named, source }),
        }
    }

    async fn run_command(
        &self,
        copy: &RunningReplica,
        command: &StreamedCommand,
        ends: TunnelEnds,
    ) -> Result<u8, String> {
        let mut program = copy.pid;
        if let Some((named, usage)) = command.container.as_deref().zip(self.usage.as_ref()) {
            let container = container_of(copy, Some(named))?;
            let (mark, replica) = (usage.mark, copy.workload.replica.clone());
            let found = tokio::task::spawn_blocking(move || enter::program_of(mark, &replica, &container));
            program = Some(
                found
                    .await
                    .ok()
                    .flatten()
                    .ok_or_else(|| format!("its container {named} does not run now"))?,
            );
        }
        let program = program
            .ok_or_else(|| format!("the replica has no running process, because it is {}", copy.phase))?;
        let kind = if self.containers().is_some() { command::Kind::Image } else { command::Kind::Process };
        command::run(&self.shim_command, program, kind, command, ends).await
    }

    async fn extend_lease(&self, until: BootTime) -> Result<(), Unavailable> {
        match self.ask(RequestBody::ExtendLease { until }, ANSWER_TIME_MAX).await?.answer {
            Answer::LeaseUntil(end) if end >= until => Ok(()),
            other => Err(unexpected(&other)),
        }
    }
}
