//! Shows in an application's status the Services that its replicas fail to reach, its closed node ports, and its
//! Kubernetes objects that cannot be written.

use std::collections::BTreeMap;

use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::SharedState;
use codeco_membership::Liveness;
use codeco_protocol::api::{AppPhase, AppView, Condition, ConditionStatus, StatusReason};
use codeco_protocol::ids::{AppUid, Identity};
use codeco_protocol::services::{OBJECTS_SYNCED, PORTS_OPEN, SERVICES_REACHABLE, Unreachable};
use codeco_protocol::units::WallTime;

use crate::acm::changes::AppKey;

/// The failures that live nodes report.
#[derive(Default, PartialEq)]
pub(super) struct Reachability {
    failed_calls: Vec<Report>,
    closed_ports: Vec<Report>,
    unsynced_objects: Vec<Report>,
}

#[derive(PartialEq)]
struct Report {
    node: Identity,
    node_name: String,
    failure: Unreachable,
}

impl Reachability {
    pub(super) fn read(shared_state: &SharedState) -> Self {
        let own = (!shared_state.own.is_hub()).then(|| shared_state.own_view(boot_now()));
        let facts: Vec<_> = shared_state.with_views(|views| {
            let all = views.iter().chain(&own);
            all.filter_map(|view| Some((view.unreachable_services()?, view.identity.clone()))).collect()
        });
        let mut reports = Self::default();
        for (fact, node) in facts {
            if node == shared_state.own || shared_state.liveness(node.id) == Some(Liveness::Alive) {
                let node_name = shared_state.name_of(node.id);
                let report = |failure| Report { node: node.clone(), node_name: node_name.clone(), failure };
                reports.failed_calls.extend(fact.entries.into_iter().map(report));
                reports.closed_ports.extend(fact.closed_ports.into_iter().map(report));
                reports.unsynced_objects.extend(fact.unsynced_objects.into_iter().map(report));
            }
        }
        reports
    }

    fn all(&self) -> impl Iterator<Item = &Report> {
        self.failed_calls.iter().chain(&self.closed_ports).chain(&self.unsynced_objects)
    }

    /// Adds the failures that nodes of an application's clusters report.
    pub(super) fn apply_to(&self, app: &mut AppView) {
        let concerns_app = |Report { node, failure, .. }: &&Report| {
            failure.namespace == app.namespace.as_str()
                && failure.app == app.name.as_str()
                && node.cluster().is_some_and(|cluster| app.clusters.contains(cluster))
        };
        let condition =
            |kind: &str, reason: StatusReason, failure: &Unreachable, message: String| Condition {
                kind: kind.into(),
                status: ConditionStatus::False,
                reason: reason.to_string(),
                message,
                last_transition_time: WallTime(failure.since).max(app.created_at),
            };
        if let Some(Report { node_name, failure, .. }) = self.failed_calls.iter().find(concerns_app) {
            let message = format!("{} is unreachable from {node_name}: {}", failure.address, failure.cause);
            app.conditions.push(condition(
                SERVICES_REACHABLE,
                StatusReason::ServiceUnreachable,
                failure,
                message,
            ));
            if app.phase == AppPhase::Running {
                app.phase = AppPhase::Degraded;
            }
        }
        if let Some(Report { node_name, failure, .. }) = self.closed_ports.iter().find(concerns_app) {
            let message = format!("{} is closed on {node_name}: {}", failure.address, failure.cause);
            app.conditions.push(condition(PORTS_OPEN, StatusReason::PortNotOpened, failure, message));
        }
        if let Some(Report { node, failure, .. }) = self.unsynced_objects.iter().find(concerns_app) {
            let cluster = node.cluster().map_or_default(ToString::to_string);
            let message = format!("in cluster {cluster}, {}", failure.cause);
            app.conditions.push(condition(OBJECTS_SYNCED, StatusReason::ObjectNotSynced, failure, message));
        }
    }
}

/// The applications of the change log. These failures change no replica, so only the nodes' reports tell that an
/// application must be assessed again.
#[derive(Default)]
pub(super) struct ReportedApps {
    apps: BTreeMap<AppKey, AppUid>,
    known: Reachability,
}

impl ReportedApps {
    /// Adds the failures to an application's view, and follows it from now on.
    pub(super) fn enter(&mut self, shared_state: &SharedState, key: &AppKey, view: &mut AppView) {
        if self.apps.is_empty() {
            self.known = Reachability::read(shared_state);
        }
        self.apps.insert(key.clone(), view.uid);
        self.known.apply_to(view);
    }

    pub(super) fn forget(&mut self, key: &AppKey) {
        self.apps.remove(key);
    }

    /// Returns the applications whose reports may have changed since the last call.
    pub(super) fn changed(&mut self, shared_state: &SharedState) -> Vec<AppUid> {
        if self.apps.is_empty() {
            return Vec::new();
        }
        let before = std::mem::replace(&mut self.known, Reachability::read(shared_state));
        if before == self.known {
            return Vec::new();
        }
        let app_of = |Report { failure, .. }: &Report| {
            self.apps
                .get(&AppKey { namespace: failure.namespace.parse().ok()?, name: failure.app.parse().ok()? })
        };
        before.all().chain(self.known.all()).filter_map(app_of).copied().collect()
    }
}
