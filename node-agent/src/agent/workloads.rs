//! The actor that carries out the ledger's decisions on the runtime, and reports the results to the ledger. A
//! workload is a copy with its specification and fencing token. Probation is the time for which a copy must
//! stay ready before it is reported as ready.

mod contents;
mod events;
mod eviction;
mod halt;
mod hosts;
mod images;
mod lease_stops;
mod listing;
mod probation;
mod programs;
mod promises;
mod run_log;
mod runs;
mod sources;
mod wanted;

pub(super) use hosts::AppNames;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use codeco_actors::mdm::energy::Stints;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::shell::{CoreMessage, InputBatcher};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::mailbox::{MessageKind, Tracked};
use codeco_fabric::privacy::Privacy;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildRef, ChildSpec, OwnedTask, Policy, TaskGroup};
use codeco_placement::facts::RunDetails;
use codeco_placement::ledger::{Ledger, LedgerInput, RuntimeFact};
use codeco_placement::run_list::RunEvent;
use codeco_protocol::api::{EventType, StopCause};
use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::{AppUid, ReplicaId};
use codeco_protocol::privacy::without_figures;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::workload::{Workload, WorkloadSpec};
use parking_lot::{Mutex, MutexGuard};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::Notify;

use crate::replica::containers::{self, Role};
use crate::replica::{
    DEADLINE_EXCEEDED, ReplicaPhase, RuntimeEvent, RuntimeEventKind, StartError, StopError,
};
use crate::runtime::Runtime;
use crate::runtime::containers::images::Images;
use crate::runtime::entrances::NodeRedirects;
use eviction::Evictions;
use lease_stops::LeaseStops;
use probation::Probation;
use promises::Promises;
pub(super) use run_log::RunLog;
use runs::Runs;
use sources::Followed;
use wanted::{DesiredCopies, StartGate};

/// Delay before retrying a start that failed temporarily, or a stop that was not confirmed.
const RETRY: Duration = Duration::from_millis(500);
/// Maximum number of attempts for a refused start.
const START_TRIES: u32 = 20;
/// Maximum retry delay, as a multiple of `RETRY`. A start is retried indefinitely while the runtime is
/// unavailable.
const BACKOFF_FACTOR_MAX: u32 = 8;
/// Maximum number of concurrent starts.
const STARTS_MAX: usize = 16;
/// Capacity of the actor's mailbox.
const MAILBOX_MAX: u64 = 4_096;

/// Messages of the workloads actor.
#[derive(Debug)]
pub(super) enum WorkloadsMessage {
    /// Start a copy.
    Start(Workload),
    /// Give a running copy its changed promise.
    Resize(Workload),
    /// Stop a copy.
    Stop(ReplicaId, Token),
    /// Replicas that need a lease may run until this time.
    Lease(BootTime),
}

impl MessageKind for WorkloadsMessage {
    fn kind(&self) -> &'static str {
        match self {
            Self::Start(_) => "StartCopy",
            Self::Resize(_) => "ResizeCopy",
            Self::Stop(..) => "StopCopy",
            Self::Lease(_) => "Lease",
        }
    }
}

/// The status of a running copy, as shown to users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RunStatus {
    pub(super) token: Token,
    pub(super) pid: Option<u32>,
    pub(super) restarts: u32,
    /// Its present problem.
    message: Option<String>,
    lease_stops: LeaseStops,
    pub(super) since: WallTime,
    /// The time of its first start in this life of the agent.
    first_start: BootTime,
    /// The age of a job's run at `first_start`. The wall clock is read only for this, because it may jump.
    earlier_age: Micros,
    probation: Probation,
    /// The services to which the copy has channels, if it finds them in its application's hosts file.
    peers: Vec<String>,
    container_count: usize,
    /// The names of the init containers that must end before the copy runs.
    init_containers: Vec<String>,
}

impl RunStatus {
    fn new(token: Token, earlier_age: Micros) -> Self {
        Self {
            token,
            pid: None,
            restarts: 0,
            message: None,
            lease_stops: LeaseStops::default(),
            since: wall_now(),
            first_start: boot_now(),
            earlier_age,
            probation: Probation::default(),
            peers: Vec::new(),
            container_count: 0,
            init_containers: Vec::new(),
        }
    }

    /// Returns `true` if the copy passes its probes, but has not done so for long enough to be reported as ready.
    pub(super) fn is_on_probation(&self) -> bool {
        self.probation.until.is_some()
    }

    /// Returns the message that users see.
    pub(super) fn shown_message(&self, privacy: &Privacy) -> Option<String> {
        // The message reaches every member, and a runtime's words may quote what the copy uses.
        let reduced = self.message.as_deref().filter(|_| privacy.is_closed()).map(without_figures);
        self.lease_stops.added_to(reduced.as_deref().or(self.message.as_deref()))
    }

    /// Returns the time that counts against a job's deadline.
    fn age(&self) -> Micros {
        Micros(self.earlier_age.0.saturating_add(boot_now().since(self.first_start).0))
    }
}

/// State shared by the actor and the tasks that use the runtime.
pub(super) struct Workloads {
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) member: Arc<Member>,
    pub(super) ledger: OnceLock<ChildRef<CoreMessage<Ledger>>>,
    /// Set for the runtime `containers`.
    pub(super) images: OnceLock<Arc<Images>>,
    /// Runtime inputs that are batched for the ledger.
    ledger_inputs: InputBatcher<Ledger>,
    /// Starts, stops and operators' commands in progress. They outlast a restart of the actor: a start that is
    /// dropped halfway may leave a copy that is listed and never runs.
    pub(super) tasks: TaskGroup,
    pub(super) run_log: Arc<RunLog>,
    /// The times for which the copies have run, until their energy is counted.
    pub(super) stints: Mutex<Stints<(ReplicaId, Token)>>,
    runs: Mutex<Runs>,
    // The copies that should run. Each has a gate: a lock that is held while the copy is being started.
    wanted: DesiredCopies,
    /// Notified when a probation starts without a runtime event.
    probation_started: Notify,
    /// Notified when a copy with peers starts.
    peer_copy_started: Notify,
    hosts: tokio::sync::Mutex<hosts::HostsByApp>,
    /// The Service names that the hosts files need.
    pub(super) service_names: Mutex<BTreeMap<AppUid, AppNames>>,
    /// The addresses at which processes reach a channel on its receiver's own port.
    pub(super) redirects: NodeRedirects,
    start_permits: tokio::sync::Semaphore,
    /// Stops in progress. The ledger repeats its orders, but each stop runs only once.
    stops: Mutex<BTreeSet<(ReplicaId, Token)>>,
    programs: programs::Programs,
    promises: Promises,
    evictions: Evictions,
    followed: Followed,
}

impl Workloads {
    /// `dev_root` is the folder of the node's device files.
    pub(super) fn new(runtime: Arc<dyn Runtime>, member: Arc<Member>, dev_root: PathBuf) -> Arc<Self> {
        Arc::new(Self {
            runtime,
            run_log: Arc::new(RunLog::open(&member.state.join("runs.jsonl"))),
            member,
            ledger: OnceLock::new(),
            images: OnceLock::new(),
            ledger_inputs: InputBatcher::default(),
            tasks: TaskGroup::default(),
            stints: Mutex::default(),
            runs: Mutex::default(),
            wanted: DesiredCopies::default(),
            probation_started: Notify::new(),
            peer_copy_started: Notify::new(),
            hosts: tokio::sync::Mutex::default(),
            service_names: Mutex::default(),
            redirects: NodeRedirects::default(),
            start_permits: tokio::sync::Semaphore::new(STARTS_MAX),
            stops: Mutex::default(),
            programs: programs::Programs::default(),
            promises: Promises::default(),
            evictions: Evictions::default(),
            followed: Followed::new(dev_root),
        })
    }

    fn runs(&self) -> MutexGuard<'_, Runs> {
        self.runs.lock()
    }

    pub(super) fn run_of(&self, replica: &ReplicaId, token: Token) -> Option<RunStatus> {
        self.runs().get(replica, token).cloned()
    }

    /// Returns the replicas whose [`Self::run_details`] may have changed since the last call.
    pub(super) fn take_changed_runs(&self) -> BTreeSet<ReplicaId> {
        let is_private = self.member.shared_state.privacy().is_closed();
        let mut runs = self.runs();
        runs.set_private(is_private);
        runs.take_changed()
    }

    /// Returns the published part of a run.
    pub(super) fn run_details(&self, replica: &ReplicaId, token: Token) -> Option<RunDetails> {
        let runs = self.runs();
        let run = runs.get(replica, token)?;
        let message = run.shown_message(self.member.shared_state.privacy());
        Some(RunDetails { message, pid: run.pid, restarts: run.restarts, since: run.since })
    }

    /// Applies `change` to the copy's status. A missing one is created first.
    fn update_run(&self, replica: &ReplicaId, token: Token, change: impl FnOnce(&mut RunStatus)) {
        let mut runs = self.runs();
        if runs.get(replica, token).is_none() {
            runs.insert(replica, RunStatus::new(token, self.run_log.age_of(wall_now(), replica, token)));
        }
        runs.update(replica, token, change);
    }

    /// Sets up the parts of a workload that the runtime does not handle: probation length and hosts file.
    async fn prepare(&self, workload: &Workload) {
        let min_ready = workload.spec.min_ready(self.runtime.default_min_ready());
        let peers: Vec<String> = if self.runtime.has_own_names(&workload.spec) {
            Vec::new()
        } else {
            workload.spec.peers().map(str::to_owned).collect()
        };
        let has_peers = !peers.is_empty();
        let containers = containers::all(&workload.spec);
        self.update_run(&workload.replica, workload.token, |run| {
            run.probation.span = min_ready;
            run.peers = peers;
            run.container_count = containers.len();
            let init_containers = containers.iter().filter(|(role, _)| *role == Role::Init);
            run.init_containers = init_containers.map(|(_, container)| container.name.clone()).collect();
        });
        if has_peers {
            self.write_hosts().await;
            self.peer_copy_started.notify_one();
        }
    }

    fn forget(&self, replica: &ReplicaId, token: Token) {
        self.promises.remove(replica, token);
        self.followed.remove(replica, token);
        self.stints.lock().note_removal(boot_now(), &(replica.clone(), token));
        self.runs().remove(replica, token);
    }

    async fn report_to_ledger(&self, replica: &ReplicaId, token: Token, fact: RuntimeFact) {
        let Some(ledger) = self.ledger.get() else { return };
        if let Some(running) = ledger.running().await {
            let input = LedgerInput::Runtime { replica: replica.clone(), token, fact };
            if let Some(message) = self.ledger_inputs.add(input) {
                // If the ledger fails now, it queries the runtime again when it restarts.
                let _ = running.send(message);
            }
        }
    }

    /// Makes one attempt to start a copy. Returns the workload and the new number of tries if it must be
    /// retried.
    async fn start(&self, workload: Workload, tries: u32) -> Option<(Workload, u32)> {
        let (replica, token) = (workload.replica.clone(), workload.token);
        // The gate is the copy's start lock. There is none if the copy is no longer wanted.
        let gate = self.wanted.gate_of(&replica, token)?;
        let _start_lock = gate.lock().await;
        // The semaphore is closed when the node stops its work.
        let _permit = self.start_permits.acquire().await.ok()?;
        // Check again, because a stop order may have arrived while waiting.
        self.wanted.gate_of(&replica, token)?;
        if let Some(reason) = self.evictions.reason_of(&replica, token) {
            // An eviction that is under way reports the end once it is proven.
            if !self.is_stopping(&replica, token) {
                self.report_eviction(replica, token, reason).await;
            }
            return None;
        }
        if self.has_expired_run(&replica, token).await
            && let Err(error) = self.runtime.stop(&replica, token).await
        {
            tracing::warn!(%replica, %error, "an expired run could not be removed");
        }
        self.prepare(&workload).await;
        let mut confined = workload.clone();
        self.name_programs(&mut confined);
        if let Some(promise) = self.promises.get(&replica, token) {
            confined.spec.set_promise(promise);
        }
        if let Some((retries, run)) = self.run_log.announce(&workload).zip(self.run_of(&replica, token)) {
            // A copy that the runtime still has is ended by the runtime.
            if is_past_deadline(&workload.spec, run.age())
                && matches!(self.runtime.phase(&replica, token).await, Ok(None))
            {
                let kind = RuntimeEventKind::Failed { message: DEADLINE_EXCEEDED.to_owned() };
                self.handle_event(RuntimeEvent { replica, token, kind }).await;
                return None;
            }
            confined.spec.deduct_from_run(retries, run.age());
        }
        if self.member.rules().get().is_some_and(|rules| !rules.is_privileged(&workload.spec.namespace)) {
            self.runtime.confine(&mut confined);
        }
        self.stints.lock().announce(boot_now(), (replica.clone(), token), super::energy::metered(&confined));
        match self.start_with_sources(confined).await {
            Ok(()) => {
                self.update_run(&replica, token, |run| run.since = wall_now());
                if tries > 0 {
                    self.show_wait(&workload, None);
                }
                self.run_log.note(&replica, token, RunEvent::Started);
                None
            }
            // A copy with a newer token has superseded this one.
            Err(StartError::Stale { .. }) => None,
            // The old copy serves until this one is ready, so waiting for its end would be in vain.
            Err(StartError::StillRunning { running, .. }) if !self.is_stopping(&replica, *running) => {
                self.wanted.remove(&replica, token);
                self.forget(&replica, token);
                self.runtime.release_rejected(&replica, token).await;
                self.report_to_ledger(&replica, token, RuntimeFact::Occupied).await;
                None
            }
            Err(StartError::Rejected { reason, .. }) => {
                self.record_workload_event(
                    &replica,
                    &workload,
                    EventType::Warning,
                    "Rejected",
                    reason.to_string(),
                );
                self.run_log.note(&replica, token, RunEvent::Stopped(StopCause::Evicted));
                self.wanted.remove(&replica, token);
                self.forget(&replica, token);
                self.report_to_ledger(&replica, token, RuntimeFact::Rejected(reason)).await;
                None
            }
            Err(StartError::Unavailable(error)) => {
                tracing::warn!(%replica, %error, "not started yet; asking until there is an answer");
                self.show_wait(&workload, Some(error.reason));
                Some((workload, tries.saturating_add(1)))
            }
            Err(error) if tries < START_TRIES => {
                tracing::warn!(%replica, %error, "not started yet; trying again");
                Some((workload, tries + 1))
            }
            Err(error) => {
                self.update_run(&replica, token, |run| run.message = Some(error.to_string()));
                self.record_workload_event(
                    &replica,
                    &workload,
                    EventType::Warning,
                    "StartFailed",
                    error.to_string(),
                );
                let fact = refused_start_fact(&error);
                if fact == RuntimeFact::Failed {
                    self.run_log.note(&replica, token, RunEvent::Failed(error.to_string()));
                }
                self.report_to_ledger(&replica, token, fact).await;
                None
            }
        }
    }

    /// Returns `true` if the runtime still has a run with this token that was stopped by lease expiry. That
    /// run must be removed before the token can run again.
    async fn has_expired_run(&self, replica: &ReplicaId, token: Token) -> bool {
        self.runtime.phase(replica, token).await.is_ok_and(|phase| phase == Some(ReplicaPhase::LeaseExpired))
    }

    fn record_workload_event(
        &self,
        replica: &ReplicaId,
        workload: &Workload,
        kind: EventType,
        reason: &'static str,
        message: String,
    ) {
        let object = format!("{}/{}-{}", workload.spec.app, replica.service, replica.index);
        self.member.events.record_in(
            Some(workload.spec.namespace.clone()),
            NewEvent { kind, reason, object_kind: "Replica", object, message },
        );
    }

    /// Records an event about a replica of this node.
    fn record_event(&self, replica: &ReplicaId, kind: EventType, reason: &'static str, message: String) {
        self.member.record_about(replica, kind, reason, message);
    }

    /// Stops a copy, retrying until the stop is confirmed, and then reports it to the ledger.
    async fn stop(self: Arc<Self>, replica: ReplicaId, token: Token, gate: Option<StartGate>) {
        // The entry also goes with a panic, or the ledger's next order would be taken for a repeat.
        let entry = scopeguard::guard((replica.clone(), token), |stop| {
            self.stops.lock().remove(&stop);
        });
        if let Some(gate) = gate {
            // Wait for any start in progress.
            let _start_lock = gate.lock().await;
        }
        loop {
            match self.runtime.stop(&replica, token).await {
                Ok(()) | Err(StopError::Stale { .. }) => break,
                Err(error) => {
                    tracing::warn!(%replica, %error, "stop not proven yet; trying again");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
        self.run_log.note(&replica, token, RunEvent::Stopped(StopCause::Ordered));
        let fact =
            self.checkpoint(&replica, token).await.map_or(RuntimeFact::Stopped, RuntimeFact::Checkpointed);
        self.forget(&replica, token);
        // Remove the entry before reporting, so that a repeated stop order gets its own answer.
        drop(entry);
        self.report_to_ledger(&replica, token, fact).await;
    }

    /// Registers a stop. Returns `false` if one is already in progress.
    fn register_stop(&self, replica: &ReplicaId, token: Token) -> bool {
        self.stops.lock().insert((replica.clone(), token))
    }

    fn is_stopping(&self, replica: &ReplicaId, token: Token) -> bool {
        let stops = self.stops.lock();
        stops.contains(&(replica.clone(), token))
    }

    /// Returns the checkpoint that a stopped copy left for its successor. An invalid reference is reported as
    /// an event and ignored.
    async fn checkpoint(&self, replica: &ReplicaId, token: Token) -> Option<Reference> {
        self.runtime.checkpoint(replica, token).await.unwrap_or_else(|message| {
            self.record_event(replica, EventType::Warning, "CheckpointRefused", message);
            None
        })
    }
}

/// Returns `true` if a run of this age gets no further try. A try has a deadline of at least a second, which one that
/// fails at once never reaches.
fn is_past_deadline(spec: &WorkloadSpec, age: Micros) -> bool {
    spec.run_deadline().is_some_and(|deadline| age >= deadline)
}

/// Returns the fact to report to the ledger when all attempts to start a copy were refused.
fn refused_start_fact(refusal: &StartError) -> RuntimeFact {
    match refusal {
        // Not a failure: `Fenced` means stopped for want of a lease, and the copy starts with the next one.
        StartError::NoLease { .. } => RuntimeFact::Fenced,
        _ => RuntimeFact::Failed,
    }
}

struct WorkloadsActor {
    shared: Arc<Workloads>,
}

impl Actor for WorkloadsActor {
    type Msg = Tracked<WorkloadsMessage>;
    /// The watcher of [`Workloads::tasks`].
    type State = OwnedTask;
    type Arguments = ();

    async fn pre_start(&self, myself: ActorRef<Self::Msg>, (): ()) -> Result<OwnedTask, ActorProcessingErr> {
        Ok(OwnedTask::watch_group(myself.get_cell(), &self.shared.tasks))
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        mut message: Self::Msg,
        _: &mut OwnedTask,
    ) -> Result<(), ActorProcessingErr> {
        match message.open() {
            WorkloadsMessage::Start(workload) => {
                self.shared.wanted.add(&workload.replica, workload.token);
                self.shared.promises.set(&workload.replica, workload.token, &workload.spec);
                let shared = Arc::clone(&self.shared);
                self.shared.tasks.spawn(async move {
                    shared.await_contents(&workload).await;
                    shared.await_programs(&workload).await;
                    shared.await_images(&workload).await;
                    shared.await_sources(&workload).await;
                    shared.runtime.await_channels(&workload).await;
                    let mut next = shared.start(workload, 0).await;
                    while let Some((workload, tries)) = next {
                        tokio::time::sleep(RETRY * tries.clamp(1, BACKOFF_FACTOR_MAX)).await;
                        shared.await_contents(&workload).await;
                        shared.await_images(&workload).await;
                        shared.await_sources(&workload).await;
                        next = shared.start(workload, tries).await;
                    }
                });
            }
            WorkloadsMessage::Resize(workload) => {
                self.shared.resize(&workload.replica, workload.token, &workload.spec);
            }
            WorkloadsMessage::Stop(replica, token) => {
                let gate = self.shared.wanted.remove(&replica, token);
                // Register here and not in the spawned task: only the first stop order gets the gate, which
                // it needs to wait for a start in progress.
                if self.shared.register_stop(&replica, token) {
                    self.shared.tasks.spawn(Arc::clone(&self.shared).stop(replica, token, gate));
                }
            }
            WorkloadsMessage::Lease(until) => {
                if let Err(error) = self.shared.runtime.extend_lease(until).await {
                    tracing::warn!(%error, "the lease was not handed to the runtime");
                }
            }
        }
        Ok(())
    }
}

/// Returns the actor `workloads`.
pub(super) fn workloads_child(shared: &Arc<Workloads>) -> (ChildSpec, ChildRef<WorkloadsMessage>) {
    let shared = Arc::clone(shared);
    ChildSpec::tracked("workloads", Policy::default(), MAILBOX_MAX, move || {
        (WorkloadsActor { shared: Arc::clone(&shared) }, ())
    })
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::load_manifests;
    use codeco_protocol::ids::ServiceName;

    use super::*;

    #[test]
    fn start_without_a_lease_is_fenced_and_not_failed() {
        let service = ServiceName::new("s").unwrap();
        let replica = || ReplicaId { app: AppUid(1), service: service.clone(), index: 0 };
        let no_lease = StartError::NoLease { replica: replica(), lease_until: BootTime(0) };
        assert_eq!(refused_start_fact(&no_lease), RuntimeFact::Fenced);
        assert_eq!(
            refused_start_fact(&StartError::TooMany { replica: replica(), count: 1 }),
            RuntimeFact::Failed
        );
    }

    #[test]
    fn run_gets_no_try_after_its_deadline_even_from_a_restarted_agent() {
        let text = "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: shop}
spec:
  codecoapp-msspec:
    - serviceName: job
      podspec: {restartPolicy: Never, activeDeadlineSeconds: 4, containers: [{name: c, image: i}]}
  placement: {backoffLimit: 7}
";
        let service =
            load_manifests("shop.yaml", text).unwrap().remove(0).resolve(1).unwrap().services.remove(0);
        let replica = ReplicaId { app: AppUid(1), service: service.name, index: 0 };
        let job = Workload { replica, token: Token::default(), spec: service.workload };
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("runs.jsonl");
        let log = RunLog::open(&path);
        log.announce(&job);
        log.note(&job.replica, job.token, RunEvent::Started);
        let began = log.list(None, None)[0].started_at;
        drop(log);

        let log = RunLog::open(&path);
        let is_over_at =
            |wall_ms| is_past_deadline(&job.spec, log.age_of(WallTime(wall_ms), &job.replica, job.token));
        assert!(!is_over_at(began.0 + 3_999));
        assert!(is_over_at(began.0 + 4_000));
        assert!(!is_over_at(0), "a clock that was set back ends no run");
    }
}
