//! Snapshots of applications, and their API views.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::Filter;
use codeco_fabric::clock::boot_now;
use codeco_fabric::evidence::profile_of;
use codeco_placement::home::{App, Home, HomeReplica, Progress, ServiceSpec};
use codeco_protocol::api::{
    AppPhase, AppView, ChannelView, DataView, Each, JobKind, ReplicaPhase, ReplicaView, ScalingLimits,
    ServiceView,
};
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, ServiceName};
use serde::Deserialize;

use super::conditions::{conditions, progressing_condition, rolled_back_condition};
use super::copies::Copies;
use super::needs::sources_condition;
use super::replica_views::is_extra_copy;
use crate::acm::apps::Window;
use crate::acm::changes::Origin;

/// A snapshot of an application, copied out of the home actor.
#[derive(Debug, Clone)]
pub(super) struct AppSnapshot {
    pub(super) uid: AppUid,
    pub(super) app: App,
    /// Rollout progress of each service.
    pub(super) changes: Vec<(ServiceName, Progress)>,
    /// The reason for each replica whose copy runs without its source.
    pub(super) without_source: BTreeMap<(ServiceName, u32), String>,
    /// Those of its clusters whose leaders the home cannot reach, so that their last reports may be outdated.
    pub(super) unreachable: BTreeSet<ClusterName>,
    /// For each service whose selectors seem to match nothing, a cluster that might match but could not bid.
    pub(super) unasked: BTreeMap<ServiceName, ClusterName>,
    /// Name of its home, if that is another member.
    pub(super) home: Option<String>,
    pub(super) origin: Origin,
}

impl AppSnapshot {
    /// Returns the snapshot of another home's application. It has only what that home stores and its leaders report.
    pub(super) fn foreign(uid: AppUid, app: App, home: String, origin: Origin) -> Self {
        Self {
            uid,
            app,
            changes: Vec::new(),
            without_source: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            unasked: BTreeMap::new(),
            home: Some(home),
            origin,
        }
    }

    /// Returns `true` if the application needs sources, and only their nodes can tell this member of a loss.
    pub(super) fn lacks_source_reports(&self) -> bool {
        self.origin != Origin::OwnHome && self.app.spec.services.iter().any(ServiceSpec::has_needs)
    }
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
    let clusters = app.replicas.values().filter_map(|replica| Some(&replica.mandate.as_ref()?.cluster));
    let unreachable = clusters.filter(|cluster| !home.is_reachable(cluster)).cloned().collect();
    let unasked = |service: &ServiceSpec| Some((service.name.clone(), home.unasked_cluster(app, service)?));
    AppSnapshot {
        uid,
        app: app.clone(),
        changes,
        without_source,
        unreachable,
        unasked: app.spec.services.iter().filter_map(unasked).collect(),
        home: None,
        origin: Origin::OwnHome,
    }
}

/// Builds the API view of an application, without its health. It also lacks the intents and labels: they take a parse of the
/// manifest, and the log of changes builds a view at each change.
pub(super) fn app_view(snapshot: &AppSnapshot, rows: &[ReplicaView], copies: &Copies) -> AppView {
    let app = &snapshot.app;
    let all_rows = rows;
    let rows = &*without_added(all_rows);
    let count_wanted = |service: &ServiceSpec| match app.scaling(&service.name) {
        None => app.count_wanted(service),
        Some(_) => {
            let own =
                rows.iter().filter(|row| row.service == service.name && app.wants(&row.service, row.index));
            count(own.map(|row| row.index).collect::<BTreeSet<_>>().into_iter())
        }
    };
    let wanted: u32 = app.spec.services.iter().map(count_wanted).sum();
    // A replica also counts as ready while its old copy, which is about to be replaced, still serves.
    let ready_count = |service: &ServiceName| {
        let serving =
            rows.iter().filter(|row| row.service == *service && row.ready && app.wants(service, row.index));
        count(serving.map(|row| row.index).collect::<BTreeSet<_>>().into_iter())
    };
    let ready: u32 =
        app.spec.services.iter().map(|service| ready_count(&service.name).min(count_wanted(service))).sum();
    let is_done = |row: &&ReplicaView| {
        row.phase == ReplicaPhase::Finished && !is_extra_copy(row) && app.wants(&row.service, row.index)
    };
    let finished = count(rows.iter().filter(is_done));
    let scheduled = count(rows.iter().filter(is_done).filter(|row| row.is_scheduled()));
    let mut clusters: Vec<ClusterName> = all_rows.iter().filter_map(|row| row.cluster.clone()).collect();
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
        // The first replica of a service at zero still has to try a new version, which only its home can tell.
        let is_left_out = app.scaling(&key.0).is_some()
            && (replica.is_spare() || (snapshot.home.is_some() && promised.is_none()))
            && !rows.iter().any(|row| row.service == key.0 && row.index == key.1);
        !app.wants(&key.0, key.1) || app.has_finished(&key.0, key.1) || is_current || is_left_out
    };
    let all_settled = app.replicas.iter().all(|(key, replica)| is_settled(key, replica))
        && !rows.iter().any(|row| shows_outdated_copy(app, row));
    let rolled_back = app.rolled_back();
    AppView {
        namespace: app.spec.context.namespace.clone(),
        name: app.spec.context.name.clone(),
        uid: snapshot.uid,
        labels: BTreeMap::new(),
        generation: app.generation,
        // The observed generation lags by one until every replica has settled.
        observed_generation: if all_settled { app.generation } else { app.generation - 1 },
        phase: phase(app, rows, wanted, ready + finished),
        health: None,
        problems: Vec::new(),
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
            conditions.extend(sources_condition(app, rows));
            conditions.extend(rolled_back.as_ref().map(|it| rolled_back_condition(it, rows)));
            conditions
        },
        services: app
            .spec
            .services
            .iter()
            .map(|service| ServiceView {
                name: service.name.clone(),
                labels: BTreeMap::new(),
                replicas_wanted: count_wanted(service),
                replicas_ready: ready_count(&service.name).min(count_wanted(service)),
                resources: service.spec.resources.clone(),
                partition_policy: service.spec.partition.into(),
                job: JobKind::of(&service.spec),
                each: service.spec.each(),
                autoscale: app.scaling(&service.name).map(|it| ScalingLimits { min: it.min, max: it.max }),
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

/// Adds the labels of an application and of its pods to its view.
pub(super) fn add_labels(app: &App, view: &mut AppView) {
    #[derive(Deserialize)]
    struct Manifest {
        metadata: Metadata,
    }
    #[derive(Deserialize)]
    struct Metadata {
        #[serde(default)]
        labels: BTreeMap<String, String>,
    }
    let manifest = serde_json::from_str::<Manifest>(&app.spec.manifest_json);
    view.labels = manifest.map_or_default(|manifest| manifest.metadata.labels);
    for (shown, service) in view.services.iter_mut().zip(&app.spec.services) {
        shown.labels = service.spec.pod_metadata().labels;
    }
}

/// Leaves out the replicas that are being added for the load.
fn without_added(rows: &[ReplicaView]) -> Cow<'_, [ReplicaView]> {
    if rows.iter().any(|row| row.scaling_up) {
        rows.iter().filter(|row| !row.scaling_up).cloned().collect()
    } else {
        rows.into()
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
