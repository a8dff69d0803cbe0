//! Shows in an application's status the Services that its replicas fail to reach.

use std::collections::BTreeMap;

use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::SharedState;
use codeco_membership::Liveness;
use codeco_placement::home::App;
use codeco_protocol::api::{AppPhase, AppView, Condition, ConditionStatus};
use codeco_protocol::ids::{AppUid, Identity};
use codeco_protocol::services::{SERVICES_REACHABLE, Unreachable};
use codeco_protocol::units::WallTime;

use crate::acm::changes::AppKey;

/// The failures that live nodes report.
#[derive(Default, PartialEq)]
pub(super) struct Reachability(Vec<Report>);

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
        let mut reports = Vec::new();
        for (fact, node) in facts {
            if node == shared_state.own || shared_state.liveness(node.id) == Some(Liveness::Alive) {
                let node_name = shared_state.name_of(node.id);
                let report = |failure| Report { node: node.clone(), node_name: node_name.clone(), failure };
                reports.extend(fact.entries.into_iter().map(report));
            }
        }
        Self(reports)
    }

    /// Marks an application as degraded if a node of one of its clusters reports a failure.
    pub(super) fn apply_to(&self, app: &mut AppView) {
        let concerns_app = |Report { node, failure, .. }: &&Report| {
            failure.namespace == app.namespace.as_str()
                && failure.app == app.name.as_str()
                && node.cluster().is_some_and(|cluster| app.clusters.contains(cluster))
        };
        let Some(Report { node_name, failure, .. }) = self.0.iter().find(concerns_app) else { return };
        app.conditions.push(Condition {
            kind: SERVICES_REACHABLE.into(),
            status: ConditionStatus::False,
            reason: "ServiceUnreachable".into(),
            message: format!("{} is unreachable from {node_name}: {}", failure.address, failure.cause),
            last_transition_time: WallTime(failure.since).max(app.created_at),
        });
        if app.phase == AppPhase::Running {
            app.phase = AppPhase::Degraded;
        }
    }
}

/// The applications of the change log that make calls. A failing call changes no replica, so only the nodes'
/// reports tell that such an application must be assessed again.
#[derive(Default)]
pub(super) struct CallingApps {
    apps: BTreeMap<AppKey, AppUid>,
    known: Reachability,
}

impl CallingApps {
    /// Adds the failures to an application's view, and follows it from now on.
    pub(super) fn enter(&mut self, shared_state: &SharedState, key: &AppKey, app: &App, view: &mut AppView) {
        let is_open = app.spec.services.first().is_some_and(|service| service.spec.catalog().is_open);
        if !is_open && app.spec.context.channels.is_empty() {
            return self.forget(key);
        }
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
        before.0.iter().chain(&self.known.0).filter_map(app_of).copied().collect()
    }
}
