//! The actor that has the runtime carry out what the ledger decides, and tells the ledger what became of it.

mod events;
mod hosts;
mod listing;
mod trial;
mod wanted;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use codeco_actors::clock::wall_now;
use codeco_actors::evidence::Note;
use codeco_actors::mailbox::Tracked;
use codeco_actors::process::Member;
use codeco_actors::supervision::{ChildRef, ChildSpec, Policy};
use codeco_actors::swm::actor::{CoreMessage, Gatherer};
use codeco_placement::ledger::{Ledger, LedgerInput, RuntimeFact};
use codeco_protocol::api::EventType;
use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, WallTime};
use codeco_protocol::workload::Workload;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::{Notify, watch};
use trial::Trial;
use wanted::{Gate, Wanted};

use crate::runtime::{Names, ReplicaPhase, Room, Runtime, StartError, StopError};
use crate::scheduler::Office;

/// Time before a start that was refused for a passing reason, or a stop that was not proven, is tried again.
const RETRY: Duration = Duration::from_millis(500);
/// How often a start that is refused is tried.
const START_TRIES: u32 = 20;
/// Most such times in a row that a start waits for a runtime that does not answer, which is asked for as long as it takes.
const PATIENCE_MAX: u32 = 8;
/// Starts under way at the same time.
const STARTS_MAX: usize = 16;

/// What the actor takes.
#[derive(Debug)]
pub(super) enum WorkloadsMessage {
    /// Start it.
    Start(Workload),
    /// Stop it.
    Stop(ReplicaId, Token),
    /// Replicas that need a lease may run until then.
    Lease(BootTime),
    /// Fail, to see what happens.
    Panic,
}

/// What is known of a run, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) token: Token,
    pub(super) pid: Option<u32>,
    pub(super) restarts: u32,
    pub(super) message: Option<String>,
    pub(super) since: WallTime,
    trial: Trial,
    /// It has channels to other services of its application.
    has_peers: bool,
}

/// What the parts around the runtime share.
pub(super) struct Workloads {
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) member: Arc<Member>,
    pub(super) ledger: OnceLock<ChildRef<CoreMessage<Ledger>>>,
    /// What the ledger is about to hear of runs.
    news: Gatherer<Ledger>,
    room: OnceLock<watch::Receiver<Room>>,
    /// Where services are to have names in the network.
    pub(super) names: OnceLock<watch::Sender<Option<Names>>>,
    /// What the lead of a Kubernetes cluster does there.
    pub(super) office: OnceLock<Office>,
    runs: Mutex<BTreeMap<ReplicaId, Run>>,
    wanted: Wanted,
    /// Told when a trial begins other than by an event of the runtime.
    on_trial: Notify,
    /// Told when a run has peers.
    has_peers: Notify,
    hosts: tokio::sync::Mutex<hosts::Written>,
    starts: tokio::sync::Semaphore,
    /// Stops under way. The ledger repeats its orders, and each is carried out once.
    stops: Mutex<BTreeSet<(ReplicaId, Token)>>,
}

impl Workloads {
    pub(super) fn new(runtime: Arc<dyn Runtime>, member: Arc<Member>) -> Arc<Self> {
        Arc::new(Self {
            runtime,
            member,
            ledger: OnceLock::new(),
            news: Gatherer::default(),
            room: OnceLock::new(),
            names: OnceLock::new(),
            office: OnceLock::new(),
            runs: Mutex::default(),
            wanted: Wanted::default(),
            on_trial: Notify::new(),
            has_peers: Notify::new(),
            hosts: tokio::sync::Mutex::default(),
            starts: tokio::sync::Semaphore::new(STARTS_MAX),
            stops: Mutex::default(),
        })
    }

    fn runs(&self) -> MutexGuard<'_, BTreeMap<ReplicaId, Run>> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn run_of(&self, replica: &ReplicaId, token: Token) -> Option<Run> {
        let runs = self.runs();
        runs.get(replica).filter(|run| run.token == token).cloned()
    }

    fn note(&self, replica: &ReplicaId, token: Token, change: impl FnOnce(&mut Run)) {
        let mut runs = self.runs();
        let fresh = Run {
            token,
            pid: None,
            restarts: 0,
            message: None,
            since: wall_now(),
            trial: Trial::default(),
            has_peers: false,
        };
        let run = runs.entry(replica.clone()).or_insert_with(|| fresh.clone());
        if run.token != token {
            *run = fresh;
        }
        change(run);
    }

    /// Notes what a run's specification asks of this node beside its runtime.
    async fn prepare(&self, workload: &Workload) {
        let (span, has_peers) =
            (workload.spec.min_ready(self.runtime.moment()), workload.spec.peers().next().is_some());
        self.note(&workload.replica, workload.token, |run| {
            (run.trial.span, run.has_peers) = (span, has_peers);
        });
        if has_peers {
            self.write_hosts().await;
            self.has_peers.notify_one();
        }
    }

    fn forget(&self, replica: &ReplicaId, token: Token) {
        let mut runs = self.runs();
        if runs.get(replica).is_some_and(|run| run.token == token) {
            runs.remove(replica);
        }
    }

    async fn tell_ledger(&self, replica: &ReplicaId, token: Token, fact: RuntimeFact) {
        let Some(ledger) = self.ledger.get() else { return };
        if let Some(running) = ledger.running().await {
            let input = LedgerInput::Runtime { replica: replica.clone(), token, fact };
            if let Some(message) = self.news.add(input) {
                // A ledger that fails now asks the runtime anew when it is restarted.
                let _ = running.send(message);
            }
        }
    }

    async fn start(&self, workload: Workload, tries: u32) -> Option<(Workload, u32)> {
        let (replica, token) = (workload.replica.clone(), workload.token);
        let gate = self.wanted.gate_of(&replica, token)?;
        let _under_way = gate.lock().await;
        // Never closed.
        let _permit = self.starts.acquire().await.ok()?;
        self.wanted.gate_of(&replica, token)?;
        if self.ended_before(&replica, token).await
            && let Err(error) = self.runtime.stop(&replica, token).await
        {
            tracing::warn!(%replica, %error, "an ended run could not be cleared away");
        }
        self.prepare(&workload).await;
        match self.runtime.start(workload.clone()).await {
            Ok(()) => {
                self.note(&replica, token, |run| run.since = wall_now());
                None
            }
            Err(StartError::Stale { .. }) => None,
            Err(StartError::Rejected { reason, .. }) => {
                self.tell(&replica, &workload, EventType::Warning, "Rejected", reason.clone());
                self.wanted.remove(&replica, token);
                self.forget(&replica, token);
                self.tell_ledger(&replica, token, RuntimeFact::Rejected(reason)).await;
                None
            }
            Err(StartError::Unavailable(error)) => {
                tracing::warn!(%replica, %error, "not started yet; asking until there is an answer");
                Some((workload, tries.saturating_add(1)))
            }
            Err(error) if tries < START_TRIES => {
                tracing::warn!(%replica, %error, "not started yet; trying again");
                Some((workload, tries + 1))
            }
            Err(error) => {
                self.note(&replica, token, |run| run.message = Some(error.to_string()));
                self.tell(&replica, &workload, EventType::Warning, "StartFailed", error.to_string());
                self.tell_ledger(&replica, token, given_up(&error)).await;
                None
            }
        }
    }

    /// Whether the runtime remembers a run under this token that the end of the lease has ended: it must be cleared
    /// away before the same token may run again.
    async fn ended_before(&self, replica: &ReplicaId, token: Token) -> bool {
        self.runtime.phase(replica, token).await.is_ok_and(|phase| phase == Some(ReplicaPhase::LeaseExpired))
    }

    fn tell(
        &self,
        replica: &ReplicaId,
        workload: &Workload,
        kind: EventType,
        reason: &'static str,
        message: String,
    ) {
        let object = format!("{}/{}-{}", workload.spec.app, replica.service, replica.index);
        self.member.events.tell(Note { kind, reason, object_kind: "Replica", object, message });
    }

    /// Records an event about a replica of this node.
    fn tell_of(&self, replica: &ReplicaId, kind: EventType, reason: &'static str, message: String) {
        let object = self.member.replica_name(replica);
        self.member.events.tell(Note { kind, reason, object_kind: "Replica", object, message });
    }

    /// Stops, and tells the ledger once that is proven; until then it is tried again and again.
    async fn stop(self: Arc<Self>, replica: ReplicaId, token: Token, starts: Option<Gate>) {
        if let Some(starts) = starts {
            // One that is under way ends first.
            let _ended = starts.lock().await;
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
        let fact = self.left(&replica, token).await.map_or(RuntimeFact::Stopped, RuntimeFact::Left);
        self.forget(&replica, token);
        // Before it is told: a ledger that asks again later is answered again.
        self.stops.lock().unwrap_or_else(PoisonError::into_inner).remove(&(replica.clone(), token));
        self.tell_ledger(&replica, token, fact).await;
    }

    /// Whether nobody stops it already.
    fn begins_to_stop(&self, replica: &ReplicaId, token: Token) -> bool {
        self.stops.lock().unwrap_or_else(PoisonError::into_inner).insert((replica.clone(), token))
    }

    fn is_stopping(&self, replica: &ReplicaId, token: Token) -> bool {
        let stops = self.stops.lock().unwrap_or_else(PoisonError::into_inner);
        stops.contains(&(replica.clone(), token))
    }

    /// What a run that has ended has left for the next copy. What is no reference is told to people and left out.
    async fn left(&self, replica: &ReplicaId, token: Token) -> Option<Reference> {
        self.runtime.left(replica, token).await.unwrap_or_else(|message| {
            self.tell_of(replica, EventType::Warning, "CheckpointRefused", message);
            None
        })
    }

    /// What the runtime says that the node has; `None` if it says nothing of that.
    pub(super) fn room_now(&self) -> Option<Room> {
        self.room.get().map(|room| room.borrow().clone())
    }

    /// Tells the ledger what the node has, and what others use of it, whenever that changes.
    pub(super) fn follow_room(self: &Arc<Self>, mut room: watch::Receiver<Room>) {
        // Set once: there is one runtime.
        let _ = self.room.set(room.clone());
        let shared = Arc::clone(self);
        tokio::spawn(async move {
            while room.changed().await.is_ok() {
                let inputs = told_of(room.borrow_and_update().clone());
                if let Some(ledger) = shared.ledger.get()
                    && let Some(running) = ledger.running().await
                {
                    for input in inputs {
                        // One that fails now looks by itself when it is restarted.
                        let _ = running.send(CoreMessage::Input(input));
                    }
                }
            }
        });
    }
}

/// What a ledger is told of a start that was refused for as long as it was tried.
fn given_up(refusal: &StartError) -> RuntimeFact {
    match refusal {
        // Nothing is wrong with it: it starts with the next lease.
        StartError::NoLease { .. } => RuntimeFact::Fenced,
        _ => RuntimeFact::Failed,
    }
}

/// What a ledger is told of a node's room.
pub(super) fn told_of(room: Room) -> [LedgerInput; 2] {
    let Room { capacity, foreign, taints } = room;
    [LedgerInput::Capacity { capacity, foreign }, LedgerInput::Taints(taints)]
}

struct WorkloadsActor {
    shared: Arc<Workloads>,
}

impl Actor for WorkloadsActor {
    type Msg = Tracked<WorkloadsMessage>;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Self::Msg>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        message: Self::Msg,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        match message.open() {
            WorkloadsMessage::Start(workload) => {
                self.shared.wanted.add(&workload.replica, workload.token);
                let shared = Arc::clone(&self.shared);
                tokio::spawn(async move {
                    let mut next = shared.start(workload, 0).await;
                    while let Some((workload, tries)) = next {
                        tokio::time::sleep(RETRY * tries.clamp(1, PATIENCE_MAX)).await;
                        next = shared.start(workload, tries).await;
                    }
                });
            }
            WorkloadsMessage::Stop(replica, token) => {
                let starts = self.shared.wanted.remove(&replica, token);
                // Here, not in its task: the first order alone knows of the starts under way.
                if self.shared.begins_to_stop(&replica, token) {
                    tokio::spawn(Arc::clone(&self.shared).stop(replica, token, starts));
                }
            }
            WorkloadsMessage::Lease(until) => {
                if let Err(error) = self.shared.runtime.extend_lease(until).await {
                    tracing::warn!(%error, "the lease was not handed to the runtime");
                }
            }
            WorkloadsMessage::Panic => panic!("a fault was injected"),
        }
        Ok(())
    }
}

/// The actor as a supervised child.
pub(super) fn workloads_child(
    shared: &Arc<Workloads>,
    policy: Policy,
) -> (ChildSpec, ChildRef<WorkloadsMessage>) {
    let shared = Arc::clone(shared);
    ChildSpec::tracked("workloads", policy, 4_096, move || {
        (WorkloadsActor { shared: Arc::clone(&shared) }, ())
    })
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppUid, ServiceName};

    use super::*;

    #[test]
    fn start_refused_for_want_of_a_lease_is_no_failure_however_long_the_node_is_cut_off() {
        let service = ServiceName::new("s").unwrap();
        let replica = || ReplicaId { app: AppUid(1), service: service.clone(), index: 0 };
        let no_lease = StartError::NoLease { replica: replica(), lease_until: BootTime(0) };
        assert_eq!(given_up(&no_lease), RuntimeFact::Fenced);
        assert_eq!(given_up(&StartError::TooMany { replica: replica(), count: 1 }), RuntimeFact::Failed);
    }
}
