//! Metrics about clusters, as their leads report them, and about the applications that this member owns.
//!
//! A hub exports all clusters and a lead exports its own, so a fleet without a hub is monitored too. The
//! rules in `deploy/monitoring/` take the maximum of both.

use std::collections::BTreeMap;

use codeco_fabric::clock::boot_now;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::process::{Member, Metric, MetricSpec, catalog};
use codeco_membership::{Liveness, View};
use codeco_placement::facts::leaders;
use codeco_placement::home::{App, Home};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::units::BootTime;

use super::home::HomeRef;

/// Returns the metrics of clusters.
#[must_use]
pub fn cluster_metrics(member: &Member) -> Vec<Metric> {
    let (shared_state, now) = (&member.shared_state, boot_now());
    if shared_state.own.is_hub() {
        return shared_state.with_views(|views| of_clusters(views.cluster_publishers(), now));
    }
    let mut metrics = of_clusters([&shared_state.own_view(now)], now);
    // The time since the lead's last report is meaningless on the lead itself.
    metrics.retain(|metric| metric.spec != catalog::CLUSTER_HEARD_SECONDS);
    metrics.push(catalog::CLUSTER_POWER_WATTS.with(power_of_own_cluster(member, now).into_iter().collect()));
    metrics
}

/// Returns the sample of the cluster's power, if this node leads and any node knows its own.
fn power_of_own_cluster(member: &Member, now: BootTime) -> Option<(Vec<(&'static str, String)>, f64)> {
    let shared_state = &member.shared_state;
    let (cluster, own) =
        (shared_state.own.cluster().filter(|_| member.is_lead())?, shared_state.own_view(now));
    let is_alive = |view: &&View| {
        view.identity.cluster() == Some(cluster)
            && matches!(shared_state.liveness(view.identity.id), Some(Liveness::Alive | Liveness::Suspect))
    };
    let power = shared_state.with_views(|views| {
        let known = views.iter().filter(is_alive).chain([&own]).filter_map(|view| view.energy()?.power);
        known.reduce(|sum, power| sum + power)
    })?;
    Some((vec![("cluster", cluster.to_string())], power.as_f64() / 1e3))
}

/// Returns the metrics of each cluster whose lead is among `views`; only a lead publishes a cluster fact.
fn of_clusters<'a>(views: impl IntoIterator<Item = &'a View>, now: BootTime) -> Vec<Metric> {
    let leads = leaders(views);
    let gauge = |spec: MetricSpec, read: fn(&View, BootTime) -> f64| {
        spec.with(
            leads
                .iter()
                .map(|(cluster, (view, _))| (vec![("cluster", cluster.to_string())], read(view, now)))
                .collect(),
        )
    };
    let mut metrics = vec![
        gauge(catalog::CLUSTER_NODES, |view, _| view.cluster().map_or(0.0, |fact| f64::from(fact.nodes))),
        gauge(catalog::CLUSTER_NODES_READY, |view, _| {
            view.cluster().map_or(0.0, |fact| f64::from(fact.nodes_ready))
        }),
        gauge(catalog::CLUSTER_REPLICAS, |view, _| {
            view.cluster().map_or(0.0, |fact| f64::from(fact.mandates))
        }),
        gauge(catalog::CLUSTER_CPU_FREE_CORES, |view, _| {
            view.cluster().map_or(0.0, |fact| fact.free.cpu.as_f64() / 1e3)
        }),
        gauge(catalog::CLUSTER_MEMORY_FREE_BYTES, |view, _| {
            view.cluster().map_or(0.0, |fact| fact.free.memory.as_f64())
        }),
        gauge(catalog::CLUSTER_HEARD_SECONDS, |view, now| view.age(now).as_f64() / 1e6),
        gauge(catalog::CLUSTER_BRAKE_ENGAGED, |view, _| if view.brake().is_some() { 1.0 } else { 0.0 }),
    ];
    let lost = leads.iter().flat_map(|(cluster, (_, fact))| {
        let lost = fact.nodes_lost.as_slice();
        lost.iter().map(|node| (vec![("cluster", cluster.to_string()), ("lost_node", node.to_string())], 1.0))
    });
    metrics.push(catalog::CLUSTER_NODE_LOST.with(lost.collect()));
    metrics
}

/// Returns the metrics of the applications that this member owns. Blocks on the home, so it must not be
/// called from an async task.
#[must_use]
pub fn app_metrics(runtime: &tokio::runtime::Handle, member: &Member, home: &HomeRef) -> Vec<Metric> {
    // A restarting home does not answer for a moment: export no samples rather than zeros.
    let mut counts = runtime.block_on(ask(home, |home, _, _| counts(home))).unwrap_or_default();
    // The home knows only what leaders last reported about the newest copies, so the assessment takes precedence.
    for (key, ready) in super::changes::ready_replicas(member) {
        counts.entry(key).and_modify(|figures| figures.ready = ready);
    }
    let gauge = |spec: MetricSpec, read: fn(&AppFigures) -> u32| {
        let samples = counts.iter().map(|((namespace, app), counts)| {
            let labels = vec![("app_namespace", namespace.clone()), ("app", app.clone())];
            (labels, f64::from(read(counts)))
        });
        spec.with(samples.collect())
    };
    vec![
        gauge(catalog::APP_REPLICAS, |counts| counts.wanted),
        gauge(catalog::APP_REPLICAS_READY, |counts| counts.ready),
        gauge(catalog::APP_REPLICAS_AWAITING_DATA, |counts| counts.awaiting_data),
        gauge(catalog::APP_ROLLED_BACK, |counts| counts.is_rolled_back.into()),
    ]
}

/// The numbers of an application's replicas, and the state of its version.
struct AppFigures {
    wanted: u32,
    ready: u32,
    awaiting_data: u32,
    is_rolled_back: bool,
}

/// Returns the number of replicas that are being added for the load. An alert on missing ones must not count them.
fn count_added(app: &App) -> u32 {
    let added = app.replicas.iter().filter(|((service, index), replica)| {
        let phase = replica.mandate.as_ref().and_then(|held| held.phase);
        replica.starts_for_load()
            && !replica.is_parked()
            && app.wants(service, *index)
            && !matches!(phase, Some(RunPhase::Ready | RunPhase::Failed))
    });
    u32::try_from(added.count()).unwrap_or(0)
}

/// Returns the figures of each application, by namespace and name.
fn counts(home: &Home) -> BTreeMap<(String, String), AppFigures> {
    let ready = |app: &App| {
        let wanted = app.replicas.iter().filter(|((service, index), _)| app.wants(service, *index));
        let runs = wanted.filter(|(_, replica)| {
            replica.mandate.as_ref().is_some_and(|mandate| mandate.phase == Some(RunPhase::Ready))
        });
        u32::try_from(runs.count()).unwrap_or(u32::MAX)
    };
    home.apps()
        .filter(|(_, app)| !app.deleting)
        .map(|(_, app)| {
            let context = &app.spec.context;
            let wanted: u32 = app.spec.services.iter().map(|service| app.count_wanted(service)).sum();
            let wanted = wanted.saturating_sub(app.count_idle_jobs() + count_added(app));
            let counts = AppFigures {
                wanted,
                ready: ready(app),
                awaiting_data: app.count_awaiting_data(),
                is_rolled_back: app.rolled_back().is_some(),
            };
            ((context.namespace.to_string(), context.name.to_string()), counts)
        })
        .collect()
}
