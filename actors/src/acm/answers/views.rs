//! API views of applications and their replicas.
//!
//! A replica has a main row, and one more row for each further copy. A token is a fencing token.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::Filter;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::evidence::profile_of;
use codeco_fabric::peers::SharedState;
use codeco_membership::{Liveness, View};
use codeco_placement::home::{App, Home, HomeReplica, Progress};
use codeco_protocol::api::{
    AppPhase, AppView, ChannelView, DataView, Each, EnergyView, JobKind, NodeStatus, ReplicaPhase,
    ReplicaView, ServiceView, UsedEnergy, rfc3339,
};
use codeco_protocol::carbon::Consumption;
use codeco_protocol::gossip::{APPS_METERED_MAX, EnergySource, ReplicaFact, SERVICES_ACCOUNTED_MAX};
use codeco_protocol::ids::{AppUid, ClusterName, NodeName, ReplicaId, ServiceName};
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::sources::SourceTie;
use codeco_protocol::units::{BootTime, MicroJoules, WallTime};

use super::conditions::{conditions, progressing_condition, rolled_back_condition};
use super::needs::sources_condition;
use super::node_views::liveness;
use super::survey::Survey;
use crate::acm::apps::Window;
use crate::acm::directory::{Directory, own_node_view};

/// Status message of a replica for which no cluster has bid yet.
pub const ASKING_FOR_BIDS: &str = "asking clusters for bids";
/// End of the message in a row that rests on the lead's report alone.
pub const NODE_NOT_HEARD: &str = "its node has not been heard on it";
/// Start of the message in the row of a further copy; `is_extra_copy` recognises the row by it.
const FURTHER_COPY: &str = "a further copy of this replica";
/// A view older than this is stale: its owner's heartbeat is late.
const STALE_MS: u64 = 3_500;

/// A snapshot of an application, copied out of the home actor.
#[derive(Debug, Clone)]
pub(super) struct AppSnapshot {
    pub(super) uid: AppUid,
    pub(super) app: App,
    /// Rollout progress of each service.
    pub(super) changes: Vec<(ServiceName, Progress)>,
    /// The reason for each replica whose copy runs without its source.
    pub(super) without_source: BTreeMap<(ServiceName, u32), String>,
    /// Name of its home, if that is another member.
    pub(super) home: Option<String>,
}

/// Returns snapshots of a home's applications that match `filter` and are in `window`.
pub(super) fn snapshot(home: &Home, filter: &Filter, window: Window) -> Vec<AppSnapshot> {
    let apps: Vec<(AppUid, &App)> = match filter.namespace.as_ref().zip(filter.app.as_ref()) {
        Some((namespace, name)) => {
            home.named(namespace, name).filter(|(uid, _)| Some(*uid) > window.after).collect()
        }
        None => {
            let own = home.uids_after(window.after).filter_map(|uid| Some((uid, home.app(uid)?)));
            let is_selected =
                |app: &App| filter.includes_app(&app.spec.context.namespace, &app.spec.context.name);
            own.filter(|(_, app)| is_selected(app)).take(window.count).collect()
        }
    };
    apps.into_iter().map(|(uid, app)| snapshot_of(home, uid, app)).collect()
}

pub(super) fn snapshot_of(home: &Home, uid: AppUid, app: &App) -> AppSnapshot {
    let names = app.spec.services.iter().map(|service| service.name.clone());
    let changes = names.map(|name| (name.clone(), home.progress(uid, &name))).collect();
    let now = boot_now();
    let lacks = app.replicas.keys().filter_map(|key| Some((key, home.without_source(now, app, key)?)));
    let without_source = lacks.map(|(key, reason)| (key.clone(), reason)).collect();
    AppSnapshot { uid, app: app.clone(), changes, without_source, home: None }
}

/// A copy of a replica, as its node reports it.
#[derive(Debug, Clone)]
struct Copy {
    fact: ReplicaFact,
    /// Its sources, as `CLASS/ID`.
    sources: Vec<String>,
    cluster: ClusterName,
    node: Option<NodeName>,
    liveness: Liveness,
    /// Set if the node is reachable but cannot track the state of its copies: the reason.
    tracking_failure: Option<String>,
    age_ms: u64,
}

/// Returns the sources of a node's copy of `replica`, as `CLASS/ID`.
pub(super) fn source_names(view: &View, replica: &ReplicaId) -> Vec<String> {
    view.bound_sources(replica).iter().map(|source| format!("{}/{}", source.class, source.id)).collect()
}

/// The known copies of some applications, newest token first, and their energy use as nodes report it.
pub(super) struct Copies {
    by_replica: BTreeMap<ReplicaId, Vec<Copy>>,
    energy: BTreeMap<AppUid, BTreeMap<EnergySource, MicroJoules>>,
    services: BTreeMap<AppUid, BTreeMap<String, Consumption>>,
    /// Nodes that run copies of an application but report no energy use for it.
    unmetered: BTreeMap<AppUid, BTreeSet<String>>,
    /// The clusters whose copies may be missing, because an agent answers and has no report from them.
    pub(super) unknown_clusters: BTreeSet<ClusterName>,
}

impl Copies {
    pub(super) fn of(shared_state: &SharedState, now: BootTime, apps: &BTreeSet<AppUid>) -> Self {
        let mut copies: BTreeMap<ReplicaId, Vec<Copy>> = BTreeMap::new();
        let mut energy: BTreeMap<AppUid, BTreeMap<EnergySource, MicroJoules>> = BTreeMap::new();
        let mut services: BTreeMap<AppUid, BTreeMap<String, Consumption>> = BTreeMap::new();
        let mut unmetered: BTreeMap<AppUid, BTreeSet<String>> = BTreeMap::new();
        let own_view = own_node_view(shared_state, now);
        Directory::read(shared_state, |entries, views| {
            let reporters: BTreeSet<_> = apps.iter().flat_map(|app| entries.reporters(*app)).collect();
            for view in reporters.into_iter().filter_map(|member| views.get(member)).chain([&own_view]) {
                let Some(cluster) = view.identity.cluster() else { continue };
                let metered = view.energy().map_or(&[][..], |fact| fact.apps.as_slice());
                for app in metered.iter().take(APPS_METERED_MAX).filter(|app| apps.contains(&app.app)) {
                    *energy.entry(app.app).or_default().entry(app.source).or_default() += app.energy;
                }
                let accounted = view.accounts().into_iter().flat_map(|accounts| &accounts.services);
                for (app, service, used) in
                    accounted.take(SERVICES_ACCOUNTED_MAX).filter(|(app, ..)| apps.contains(app))
                {
                    *services.entry(*app).or_default().entry(service.clone()).or_default() += *used;
                }
                let node =
                    || format!("{cluster}/{}", view.member().map_or("?", |member| member.name.as_str()));
                let liveness = liveness(shared_state, view).unwrap_or(Liveness::Dead);
                let failure = view.member().and_then(|member| tracking_failure(member.not_ready.as_deref()?));
                for fact in view.replicas().filter(|fact| apps.contains(&fact.replica.app)) {
                    if metered.iter().all(|app| app.app != fact.replica.app) {
                        unmetered.entry(fact.replica.app).or_default().insert(node());
                    }
                    copies.entry(fact.replica.clone()).or_default().push(Copy {
                        fact: fact.clone(),
                        sources: source_names(view, &fact.replica),
                        cluster: cluster.clone(),
                        node: view.member().and_then(|member| NodeName::new(member.name.clone()).ok()),
                        liveness,
                        tracking_failure: failure.clone(),
                        age_ms: view.age(now).0 / 1_000,
                    });
                }
            }
        });
        for list in copies.values_mut() {
            list.sort_by_key(|copy| std::cmp::Reverse(copy.fact.token));
        }
        Self { by_replica: copies, energy, services, unmetered, unknown_clusters: BTreeSet::new() }
    }

    /// Takes the copies in other clusters from their reports, which cover all their nodes.
    pub(super) fn add_survey(&mut self, survey: &Survey, apps: &BTreeSet<AppUid>) {
        if survey.sites.is_empty() {
            return;
        }
        // The nodes whose use of energy has come by gossip.
        let mut gossiped = BTreeSet::new();
        for list in self.by_replica.values_mut() {
            let replaced = list.extract_if(.., |copy| survey.sites.contains_key(&copy.cluster));
            gossiped.extend(replaced.map(|copy| (copy.cluster, copy.node)));
        }
        for node in survey.nodes() {
            let view = &node.view;
            let is_gossiped = gossiped.contains(&(view.cluster.clone(), Some(view.name.clone())));
            for fact in node.copies.iter().filter(|fact| apps.contains(&fact.replica.app)) {
                if !is_gossiped {
                    self.unmetered
                        .entry(fact.replica.app)
                        .or_default()
                        .insert(format!("{}/{}", view.cluster, view.name));
                }
                self.by_replica.entry(fact.replica.clone()).or_default().push(Copy {
                    fact: fact.clone(),
                    sources: node.sources.get(&fact.replica.to_string()).cloned().unwrap_or_default(),
                    cluster: view.cluster.clone(),
                    node: Some(view.name.clone()),
                    liveness: if view.status == NodeStatus::Unknown {
                        Liveness::Dead
                    } else {
                        Liveness::Alive
                    },
                    tracking_failure: node.tracking_failure.clone(),
                    age_ms: view.age_ms,
                });
            }
        }
        for list in self.by_replica.values_mut() {
            list.sort_by_key(|copy| std::cmp::Reverse(copy.fact.token));
        }
    }

    /// Returns the energy that an application has used.
    fn energy_of(&self, app: AppUid) -> EnergyView {
        let used = self.energy.get(&app).into_iter().flatten();
        EnergyView {
            used: used.map(|(source, energy)| UsedEnergy { source: *source, microjoules: *energy }).collect(),
            unknown_on: self.unmetered.get(&app).into_iter().flatten().cloned().collect(),
            services: self.services.get(&app).cloned().unwrap_or_default(),
            last_day: None,
        }
    }

    /// Returns the node to ask for a replica's logs, preferring a node that is alive.
    pub(super) fn node_of(&self, replica: &ReplicaId) -> Option<(ClusterName, NodeName)> {
        let list = self.by_replica.get(replica)?;
        let alive = |copy: &&Copy| copy.liveness == Liveness::Alive;
        let copy = list.iter().find(alive).or_else(|| list.first())?;
        Some((copy.cluster.clone(), copy.node.clone()?))
    }
}

/// Returns the rows of an application's replicas: one for each replica that is wanted or still has a mandate,
/// and one for every further copy.
pub(super) fn replica_views(snapshot: &AppSnapshot, copies: &Copies) -> Vec<ReplicaView> {
    let mut rows = Vec::new();
    for ((service, index), replica) in &snapshot.app.replicas {
        if replica.mandate.is_none() && !snapshot.app.wants(service, *index) {
            continue;
        }
        let id = ReplicaId { app: snapshot.uid, service: service.clone(), index: *index };
        let no_copies = Vec::new();
        let replica_copies = copies.by_replica.get(&id).unwrap_or(&no_copies);
        // A mandate is accepted once a node has promised to run it; the tuple is the generation, node and
        // token.
        let accepted = replica.mandate.as_ref().and_then(|mandate| mandate.accepted.as_ref());
        // The main row shows the copy that the home has accepted, or else the newest one.
        let main = replica_copies
            .iter()
            .find(|copy| accepted.is_some_and(|(.., token)| copy.fact.token == *token))
            .or_else(|| replica_copies.first());
        let mut row = main_row(snapshot, service, *index, replica, main);
        mark_finished(&snapshot.app, replica, main.is_some(), &mut row);
        mark_next_run_after_failure(&snapshot.app, &mut row);
        if main.is_none() {
            mark_failed_without_copy(&snapshot.app, replica, &mut row);
        }
        let progress = snapshot.changes.iter().find(|(name, _)| name == service);
        let rollout_wait = progress.and_then(|(_, progress)| progress.waits.get(index));
        if let Some(reason) = rollout_wait {
            let wait = format!("its replacement waits {reason}");
            row.message = if row.message.is_empty() { wait } else { join(&row.message, &wait) };
        }
        // For a serving copy that the home holds back, the lead would only repeat that.
        if rollout_wait.is_none() || !row.ready {
            mark_waiting(replica, &mut row);
        }
        if main.is_none() {
            mark_unknown_cluster(copies, &mut row);
        }
        mark_sources(snapshot, replica, &mut row);
        rows.push(row);
        for copy in
            replica_copies.iter().filter(|copy| main.is_none_or(|main| main.fact.token != copy.fact.token))
        {
            let mut row = copy_row(snapshot, service, *index, copy);
            if copy.liveness != Liveness::Alive && row.ready {
                // The copy was running when its node last reported. It has been replaced and must not look
                // like a second running copy.
                row.ready = false;
                row.phase = ReplicaPhase::Unknown;
            }
            row.message = join(FURTHER_COPY, &row.message);
            rows.push(row);
        }
    }
    rows
}

/// Marks a row without a copy if its cluster could not be asked. An ended job stays as its home has it.
fn mark_unknown_cluster(copies: &Copies, row: &mut ReplicaView) {
    let Some(cluster) = row.cluster.as_ref().filter(|cluster| copies.unknown_clusters.contains(*cluster))
    else {
        return;
    };
    if !matches!(row.phase, ReplicaPhase::Finished | ReplicaPhase::Failed) {
        row.message = format!("cluster {cluster} could not be asked without a hub; it may well run there");
        row.phase = ReplicaPhase::Unknown;
        row.ready = false;
        row.stale = true;
    }
}

/// Adds the source that a replica is for, and the reason why it lacks one.
fn mark_sources(snapshot: &AppSnapshot, replica: &HomeReplica, row: &mut ReplicaView) {
    let key = (row.service.clone(), row.index);
    if row.sources.is_empty() {
        row.sources.extend(snapshot.app.source_of(&key).map(SourceTie::name));
    }
    if let Some(reason) = snapshot.without_source.get(&key) {
        if !row.message.contains(reason) {
            row.message = join(reason, &row.message);
        }
        row.without_source = Some(reason.clone());
    } else if replica.waits_for_a_source() {
        row.without_source = Some(row.message.clone());
    }
}

/// Adds the lead's reason for neither starting nor replacing the replica's copy.
fn mark_waiting(replica: &HomeReplica, row: &mut ReplicaView) {
    let held = replica.mandate.as_ref().filter(|held| !held.recalling);
    let Some(reason) = held.and_then(|held| held.waits_for.as_ref()).map(|wait| &wait.reason) else { return };
    if row.token.is_some() {
        row.message = join(reason, &row.message);
    } else {
        row.phase = ReplicaPhase::Pending;
        row.message.clone_from(reason);
    }
}

/// Marks the row of a finished job, which stays finished whatever happens to its node. A scheduled job shows
/// its next run.
fn mark_finished(app: &App, replica: &HomeReplica, has_copy: bool, row: &mut ReplicaView) {
    // `recalling` means that the home has asked the cluster to give the mandate back.
    let is_finished = replica
        .mandate
        .as_ref()
        .is_some_and(|held| held.phase == Some(RunPhase::Finished) && !held.recalling);
    // Only a finished job can have a next run to show.
    let service =
        app.spec.services.iter().find(|service| service.name == row.service).filter(|_| is_finished);
    let next_run = service.and_then(|service| service.spec.schedule()?.next_after(wall_now()));
    let may_wait = service.is_some_and(|service| service.spec.start_within().is_some());
    let delay = if may_wait { "; a run that is due may wait for cleaner electricity" } else { "" };
    if !app.deleting && !row.ready && (next_run.is_some() || app.has_finished(&row.service, row.index)) {
        (row.phase, row.stale) = (ReplicaPhase::Finished, false);
        // A drained node no longer holds the finished copy.
        row.node = row.node.take().filter(|_| has_copy);
        row.next_run_at = next_run;
        row.message = next_run.map_or_else(
            || "it has finished its work".to_owned(),
            |next_run| format!("its next run is at {}{delay}", rfc3339(next_run)),
        );
    }
}

/// Adds the next time to the row of a scheduled job whose last run has failed.
fn mark_next_run_after_failure(app: &App, row: &mut ReplicaView) {
    let service = app.spec.services.iter().find(|service| service.name == row.service);
    let service = service.filter(|_| row.phase == ReplicaPhase::Failed && !app.deleting);
    if let Some(next_run) = service.and_then(|service| service.spec.schedule()?.next_after(wall_now())) {
        row.next_run_at = Some(next_run);
        row.message = join(&format!("its next run is at {}", rfc3339(next_run)), &row.message);
    }
}

/// Marks the row of a failed job whose copy is gone, as after a drain of its node.
fn mark_failed_without_copy(app: &App, replica: &HomeReplica, row: &mut ReplicaView) {
    let service = app.spec.services.iter().find(|service| service.name == row.service);
    let held = replica.mandate.as_ref().filter(|held| !held.recalling);
    if service.zip(held).is_some_and(|(service, held)| service.has_failed(held)) {
        row.node = None;
        row.message = "it has failed, and runs again only after a change or `codeco run`".to_owned();
    }
}

/// Returns the reason in `not_ready` (a list separated by "; "), if any, that shows that the node's
/// supervisor no longer restarts its ledger or workloads actor. The node's last report on its copies is then
/// stale, however fresh its heartbeat.
pub(in crate::acm) fn tracking_failure(not_ready: &str) -> Option<String> {
    let suffixes = ["/ledger is given up on", "/workloads is given up on"];
    let is_tracking_failure = |reason: &&str| suffixes.iter().any(|end| reason.ends_with(end));
    not_ready.split("; ").find(is_tracking_failure).map(ToOwned::to_owned)
}

/// Returns the reason why a replica is not ready. Its node reports none unless something has failed.
pub(super) fn reason_of(row: &ReplicaView) -> &str {
    if row.message.is_empty() {
        "it has not started yet, or its probes have not passed"
    } else {
        &row.message
    }
}

/// Joins two messages; the second may be empty.
fn join(first: &str, second: &str) -> String {
    if second.is_empty() { first.to_owned() } else { format!("{first}; {second}") }
}

/// Builds a replica's first row from its copy, or from the home's mandate if no node reports a copy.
fn main_row(
    snapshot: &AppSnapshot,
    service: &ServiceName,
    index: u32,
    replica: &HomeReplica,
    copy: Option<&Copy>,
) -> ReplicaView {
    if let Some(copy) = copy {
        let mut row = copy_row(snapshot, service, index, copy);
        row.mandate = replica.mandate.as_ref().map(|mandate| mandate.id.0);
        return row;
    }
    let mut row = empty_row(snapshot, service, index);
    let Some(mandate) = &replica.mandate else {
        row.message = replica.waiting.clone().unwrap_or_else(|| ASKING_FOR_BIDS.into());
        return row;
    };
    row.mandate = Some(mandate.id.0);
    row.cluster = Some(mandate.cluster.clone());
    if mandate.recalling {
        row.phase = ReplicaPhase::Stopping;
        row.message =
            format!("waiting for cluster {} to give mandate {} back", mandate.cluster, mandate.id.0);
    } else if let Some((generation, node, token)) = &mandate.accepted {
        row.generation = mandate.node().map(|_| *generation);
        row.resources = row
            .generation
            .and_then(|generation| promise_of(&snapshot.app, service, &mandate.cluster, generation));
        row.node = mandate.node().cloned();
        row.token = mandate.node().map(|_| token.to_string());
        match mandate.phase {
            Some(run) => {
                row.phase = phase_of_run(run);
                row.ready = row.phase == ReplicaPhase::Running;
                row.message = format!("as the lead of {} says; {NODE_NOT_HEARD}", mandate.cluster);
            }
            None => {
                row.phase = ReplicaPhase::Unknown;
                row.message = format!("node {node} has promised to run it, but does not report it");
            }
        }
    } else {
        row.phase = ReplicaPhase::Reserving;
        row.message =
            format!("cluster {} has mandate {} and looks for a node", mandate.cluster, mandate.id.0);
    }
    row
}

fn phase_of_run(run: RunPhase) -> ReplicaPhase {
    match run {
        RunPhase::Waiting | RunPhase::Starting => ReplicaPhase::Starting,
        RunPhase::Ready => ReplicaPhase::Running,
        RunPhase::Finished => ReplicaPhase::Finished,
        RunPhase::Failed => ReplicaPhase::Failed,
        RunPhase::Leaving => ReplicaPhase::Stopping,
    }
}

fn empty_row(snapshot: &AppSnapshot, service: &ServiceName, index: u32) -> ReplicaView {
    let context = &snapshot.app.spec.context;
    ReplicaView {
        app: context.name.clone(),
        namespace: context.namespace.clone(),
        service: service.clone(),
        index,
        cluster: None,
        node: None,
        phase: ReplicaPhase::Pending,
        ready: false,
        token: None,
        decision: None,
        since: snapshot.app.created,
        restarts: 0,
        message: String::new(),
        pid: None,
        next_run_at: None,
        mandate: None,
        generation: None,
        resources: None,
        sources: Vec::new(),
        without_source: None,
        stale: false,
        age_ms: 0,
    }
}

/// Returns the promise of a copy of `generation`, if it is known to be the present request.
fn promise_of(app: &App, service: &ServiceName, cluster: &ClusterName, generation: u64) -> Option<Resources> {
    let service = app.spec.services.iter().find(|it| it.name == *service)?;
    let is_request =
        app.is_up_to_date_in(service, cluster, generation) && !service.spec.admission().allows_trimming();
    is_request.then(|| app.requests_in(service, cluster.as_str()).clone())
}

fn is_silent(liveness: Liveness, age_ms: u64) -> bool {
    matches!(liveness, Liveness::Dead | Liveness::Left) || age_ms > STALE_MS
}

/// Returns the phase of all copies on a node whose reports do not count.
fn phase_by_node(liveness: Liveness, age_ms: u64, tracking_failure: Option<&str>) -> Option<ReplicaPhase> {
    if is_silent(liveness, age_ms) {
        Some(ReplicaPhase::Lost)
    } else {
        tracking_failure.map(|_| ReplicaPhase::Unknown)
    }
}

fn reported_phase(fact: &ReplicaFact) -> ReplicaPhase {
    // `held` is the state of the node's promise, and `run` is the state of the copy itself.
    match fact.state.held {
        HeldPhase::Stopping => ReplicaPhase::Stopping,
        HeldPhase::Reserved => ReplicaPhase::Reserving,
        HeldPhase::Committed => phase_of_run(fact.state.run),
    }
}

/// Returns the copies on one node, each with the phase of its row.
pub(super) fn phases_on<'a>(
    shared_state: &SharedState,
    view: &'a View,
    now: BootTime,
) -> Vec<(&'a ReplicaFact, ReplicaPhase)> {
    let liveness = liveness(shared_state, view).unwrap_or(Liveness::Dead);
    let failure = view.member().and_then(|member| tracking_failure(member.not_ready.as_deref()?));
    let of_all = phase_by_node(liveness, view.age(now).0 / 1_000, failure.as_deref());
    view.replicas().map(|fact| (fact, of_all.unwrap_or_else(|| reported_phase(fact)))).collect()
}

fn copy_row(snapshot: &AppSnapshot, service: &ServiceName, index: u32, copy: &Copy) -> ReplicaView {
    let mut row = empty_row(snapshot, service, index);
    let state = &copy.fact.state;
    row.cluster = Some(copy.cluster.clone());
    row.node.clone_from(&copy.node);
    row.token = Some(copy.fact.token.to_string());
    row.generation = Some(copy.fact.generation);
    row.resources = promise_of(&snapshot.app, service, &copy.cluster, copy.fact.generation);
    row.sources.clone_from(&copy.sources);
    row.restarts = state.restarts;
    row.pid = state.pid;
    row.age_ms = copy.age_ms;
    row.stale = copy.age_ms > STALE_MS || copy.tracking_failure.is_some();
    // Zero means that the node reported no time.
    if copy.fact.since != WallTime(0) {
        row.since = copy.fact.since;
    }
    row.message = state.message.clone().unwrap_or_default();
    let silent = is_silent(copy.liveness, copy.age_ms);
    row.phase = phase_by_node(copy.liveness, copy.age_ms, copy.tracking_failure.as_deref())
        .unwrap_or_else(|| reported_phase(&copy.fact));
    row.ready = row.phase == ReplicaPhase::Running;
    if let (false, Some(why)) = (silent, &copy.tracking_failure) {
        row.message = join(&format!("its node cannot track its state: {why}"), &row.message);
    }
    if silent {
        let node = copy.node.as_ref().map_or_else(|| "its node".to_owned(), |node| format!("node {node}"));
        row.message = join(&format!("{node} has not been heard for {} s", copy.age_ms / 1_000), &row.message);
    }
    row
}

/// Builds the API view of an application, including its status. It lacks the intents: they take a parse of the
/// manifest, and the log of changes builds a view at each change.
pub(super) fn app_view(snapshot: &AppSnapshot, rows: &[ReplicaView], copies: &Copies) -> AppView {
    let app = &snapshot.app;
    let wanted: u32 = app.spec.services.iter().map(|service| app.count_wanted(service)).sum();
    // A replica also counts as ready while its old copy, which is about to be replaced, still serves.
    let ready_count = |service: &ServiceName| {
        let serving =
            rows.iter().filter(|row| row.service == *service && row.ready && app.wants(service, row.index));
        count(serving.map(|row| row.index).collect::<BTreeSet<_>>().into_iter())
    };
    let ready: u32 = app
        .spec
        .services
        .iter()
        .map(|service| ready_count(&service.name).min(app.count_wanted(service)))
        .sum();
    let is_done = |row: &&ReplicaView| {
        row.phase == ReplicaPhase::Finished && !is_extra_copy(row) && app.wants(&row.service, row.index)
    };
    let finished = count(rows.iter().filter(is_done));
    let scheduled = count(rows.iter().filter(is_done).filter(|row| row.is_scheduled()));
    let mut clusters: Vec<ClusterName> = rows.iter().filter_map(|row| row.cluster.clone()).collect();
    clusters.sort();
    clusters.dedup();
    // A replica is settled if it is unwanted, has finished, or is promised at its service's current
    // generation.
    let is_settled = |key: &(ServiceName, u32), replica: &HomeReplica| {
        let service = app.spec.services.iter().find(|s| s.name == key.0);
        let promised = replica.mandate.as_ref().and_then(|m| m.accepted.as_ref()).map(|(g, ..)| *g);
        // Another member's backup does not say what a node has promised, but the node does.
        let promised = promised.or_else(|| {
            snapshot.home.as_ref()?;
            let id = ReplicaId { app: snapshot.uid, service: key.0.clone(), index: key.1 };
            Some(copies.by_replica.get(&id)?.first()?.fact.generation)
        });
        let is_current = service.zip(promised).is_some_and(|(service, promised)| match &replica.mandate {
            Some(held) => app.is_up_to_date_in(service, &held.cluster, promised),
            None => app.is_up_to_date(service, promised),
        });
        !app.wants(&key.0, key.1) || app.has_finished(&key.0, key.1) || is_current
    };
    let all_settled = app.replicas.iter().all(|(key, replica)| is_settled(key, replica))
        && !rows.iter().any(|row| shows_outdated_copy(app, row));
    let rolled_back = app.rolled_back();
    AppView {
        namespace: app.spec.context.namespace.clone(),
        name: app.spec.context.name.clone(),
        uid: snapshot.uid,
        generation: app.generation,
        // The observed generation lags by one until every replica has settled.
        observed_generation: if all_settled { app.generation } else { app.generation - 1 },
        phase: phase(app, rows, wanted, ready + finished),
        profile: profile_of(app.spec.context.profile),
        replicas_wanted: wanted,
        replicas_ready: ready,
        replicas_finished: finished,
        replicas_scheduled: scheduled,
        clusters,
        created_at: app.created,
        home: snapshot.home.clone(),
        durable_on: 1 + count(app.keepers()),
        conditions: {
            let mut conditions = conditions(rows, wanted, ready, finished, scheduled);
            conditions.extend(progressing_condition(app, &snapshot.changes, rows));
            // Another home's records do not say which copies lack their source.
            conditions.extend(snapshot.home.is_none().then(|| sources_condition(app, rows)).flatten());
            conditions.extend(rolled_back.as_ref().map(|it| rolled_back_condition(it, rows)));
            conditions
        },
        services: app
            .spec
            .services
            .iter()
            .map(|service| ServiceView {
                name: service.name.clone(),
                replicas_wanted: app.count_wanted(service),
                replicas_ready: ready_count(&service.name).min(app.count_wanted(service)),
                resources: service.spec.resources.clone(),
                partition_policy: service.spec.partition.into(),
                job: JobKind::of(&service.spec),
                each: service.spec.each(),
                source_classes: service.spec.needs().into_iter().map(|need| need.class).collect(),
                bound_regions: service.spec.bound().unwrap_or_default().regions,
                data: service.spec.local_data().map(|data| DataView {
                    volumes: data.to_string(),
                    policy: data.policy,
                    pinned: matches!(service.spec.each(), Some(Each::Node | Each::Cluster)),
                }),
            })
            .collect(),
        channels: app
            .spec
            .context
            .channels
            .iter()
            .map(|channel| ChannelView {
                name: channel.name.clone(),
                from: channel.from.clone(),
                to_app: channel.to_app.clone(),
                to: channel.to.clone(),
                assured: channel.assured,
                bandwidth: channel.bandwidth,
                delay_max: channel.delay_max,
                released: false,
            })
            .collect(),
        intents: Vec::new(),
        energy: copies.energy_of(snapshot.uid),
        rollouts: snapshot.changes.iter().filter_map(|(_, progress)| progress.rollout.clone()).collect(),
        rolled_back,
        object: None,
    }
}

/// Returns `true` if a wanted replica still shows an earlier version. A lead's report of the new copy may arrive before
/// the node's, and the old copy's state says nothing about the change.
fn shows_outdated_copy(app: &App, row: &ReplicaView) -> bool {
    let service = app.spec.services.iter().find(|service| service.name == row.service);
    let Some((service, generation)) = service.zip(row.generation) else { return false };
    let is_up_to_date = match &row.cluster {
        Some(cluster) => app.is_up_to_date_in(service, cluster, generation),
        None => app.is_up_to_date(service, generation),
    };
    !is_up_to_date
        && (row.ready || !is_extra_copy(row))
        && app.wants(&row.service, row.index)
        && !app.has_finished(&row.service, row.index)
        // The last run of a scheduled job stays until the next one.
        && row.next_run_at.is_none()
}

/// Returns `true` if the row shows a copy other than the replica's main one, or has no mandate and has not
/// finished.
pub(super) fn is_extra_copy(row: &ReplicaView) -> bool {
    row.message.starts_with(FURTHER_COPY) || (row.mandate.is_none() && row.phase != ReplicaPhase::Finished)
}

pub(super) fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

fn phase(app: &App, rows: &[ReplicaView], wanted: u32, ready: u32) -> AppPhase {
    use ReplicaPhase as P;
    let any_in = |phases: &[P]| rows.iter().any(|row| !is_extra_copy(row) && phases.contains(&row.phase));
    if app.deleting {
        AppPhase::Deleting
    } else if ready >= wanted {
        AppPhase::Running
    } else if any_in(&[P::Lost, P::Failed, P::Unknown])
        || rows.iter().any(|row| row.phase == P::Starting && row.restarts > 0)
    {
        AppPhase::Degraded
    } else if rows.iter().all(|row| row.phase == P::Pending) {
        AppPhase::Pending
    } else {
        AppPhase::Placing
    }
}
