//! The scalers of the fleet, which their leads describe, and the condition that sums them up for an application.

use std::collections::BTreeSet;

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::{InspectRequest, ScalersQuery};
use codeco_membership::Liveness;
use codeco_placement::home::App;
use codeco_protocol::api::{
    Condition, ConditionStatus, List, ResolvedApp, ResolvedService, SCALING_ACTIVE, ScalerView,
    ScalingProblem, SignalKind,
};
use codeco_protocol::channels::ServiceKey;
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::scaling::{ScalersFact, Scaling};
use futures::StreamExt as _;

use super::fleet::MemberFleet;
use super::node_views::liveness;
use crate::acm::directory::own_node_view;

/// Maximum number of leads that are asked at a time.
const LEADS_ASKED_MAX: usize = 64;
/// More cores, or fewer bytes, are not meant as the load of one replica.
const PLAUSIBLE_CORES_MAX: f64 = 64.0;
const PLAUSIBLE_BYTES_MIN: f64 = 65_536.0;

/// The states of the clusters' scalers, as gossip tells them.
#[derive(PartialEq)]
pub(super) struct ScalerNews(Vec<(ClusterName, ScalersFact)>);

/// Returns the clusters that hold mandates of an application's scaled services, each with the service.
fn scaled_places(app: &App) -> BTreeSet<(&ServiceName, &ClusterName)> {
    let scaled = app.replicas.iter().filter(|((service, _), _)| app.scaling(service).is_some());
    scaled.filter_map(|((service, _), replica)| Some((service, &replica.mandate.as_ref()?.cluster))).collect()
}

/// The scaled services of an application, each with a cluster in which it has a scaler.
pub(super) struct ScaledPlaces(Vec<(ServiceKey, ClusterName)>);

impl ScaledPlaces {
    /// Returns `None` if the application has no scaler.
    pub(super) fn of(app: &App) -> Option<Self> {
        let context = &app.spec.context;
        let place = |(service, cluster): (&ServiceName, &ClusterName)| {
            let key = ServiceKey {
                namespace: context.namespace.clone(),
                app: context.name.clone(),
                service: service.clone(),
            };
            (key, cluster.clone())
        };
        let places: Vec<_> = scaled_places(app).into_iter().map(place).collect();
        (!places.is_empty()).then_some(Self(places))
    }
}

impl ScalerNews {
    /// Returns the condition `ScalingActive` of an application that has a scaled service.
    pub(super) fn condition(&self, app: &App) -> Option<Condition> {
        let places = ScaledPlaces::of(app)?;
        let (status, reason, message) = match self.problem_in(&places) {
            None => (ConditionStatus::True, "NoProblem".to_owned(), "no leader reports a problem".to_owned()),
            Some(ScalingProblem { reason, message }) => {
                (ConditionStatus::False, format!("{reason:?}"), message)
            }
        };
        Some(Condition {
            kind: SCALING_ACTIVE.into(),
            status,
            reason,
            message,
            last_transition_time: app.created,
        })
    }

    /// Returns the first problem of an application. Its message names the place, and counts the other problems.
    pub(super) fn problem_in(&self, places: &ScaledPlaces) -> Option<ScalingProblem> {
        let problem_at = |(key, cluster): &(ServiceKey, ClusterName)| {
            let mut news = self.0.iter().filter(|(name, _)| name == cluster);
            let ScalingProblem { reason, message } = news.find_map(|(_, fact)| fact.problem_of(key))?;
            Some(reason.because(format!("{} in {cluster}: {message}", key.service)))
        };
        let mut problems = places.0.iter().filter_map(problem_at);
        let first = problems.next()?;
        Some(match problems.count() {
            0 => first,
            more => first.reason.because(format!("{}; `codeco get scalers` has {more} more", first.message)),
        })
    }
}

impl MemberFleet {
    pub(super) fn scaler_news(&self) -> ScalerNews {
        let shared_state = &self.member.shared_state;
        let own = own_node_view(shared_state, boot_now());
        ScalerNews(shared_state.with_views(|views| {
            let leads = views.cluster_publishers().chain([&own]).filter(|view| view.cluster().is_some());
            let heard = leads.filter(|view| liveness(shared_state, view) != Some(Liveness::Dead));
            let news = heard.filter_map(|view| Some((view.identity.cluster()?.clone(), view.scalers()?)));
            news.collect()
        }))
    }

    /// Lists the matching scalers; with `plotted`, only those of that service, each with its plot.
    pub(super) async fn list_scalers(
        &self,
        filter: &Filter,
        plotted: Option<ServiceName>,
    ) -> Result<List<ScalerView>, ApiError> {
        let (apps, mut warnings) = self.all_apps(filter).await?;
        let places = apps.iter().flat_map(|snapshot| scaled_places(&snapshot.app));
        let mut clusters: BTreeSet<ClusterName> = places.map(|(_, cluster)| cluster.clone()).collect();
        // A site that is cut off may reach neither the home of an application nor a backup.
        let own = self.member.shared_state.own.cluster();
        clusters.extend(own.cloned());
        clusters.retain(|cluster| filter.cluster.as_ref().is_none_or(|wanted| wanted == cluster));
        let query = ScalersQuery { namespace: filter.namespace.clone(), app: filter.app.clone(), plotted };
        let mut requests = Vec::new();
        for cluster in clusters {
            requests.push(self.scalers_of(cluster, query.clone()));
        }
        let mut views = Vec::new();
        for answer in futures::stream::iter(requests).buffered(LEADS_ASKED_MAX).collect::<Vec<_>>().await {
            match answer {
                Ok(of_cluster) => views.extend(of_cluster),
                Err(warning) => warnings.push(warning),
            }
        }
        if views.is_empty() && !warnings.is_empty() {
            self.refer_to_cluster(filter).await?;
        }
        // A confined token's view must not depend on the lead's filtering.
        views.retain(|view: &ScalerView| filter.includes_app(&view.namespace, &view.app));
        views.sort_by(|a, b| (&a.namespace, &a.app, &a.service).cmp(&(&b.namespace, &b.app, &b.service)));
        views.truncate(filter.limit.map_or(usize::MAX, |limit| limit as usize));
        Ok(List { warnings, ..List::new("Scaler", views) })
    }

    async fn scalers_of(&self, cluster: ClusterName, query: ScalersQuery) -> Result<Vec<ScalerView>, String> {
        let missing = |why: &dyn std::fmt::Display| format!("cluster {cluster} is not included: {why}");
        let lead = self.find_lead(&cluster).await.ok_or_else(|| missing(&"it has no reachable leader"))?;
        let answer = self.inspect_node(lead, InspectRequest::Scalers(query)).await;
        let answer = answer.map_err(|error| missing(&format!("its leader: {error}")))?;
        let mut views: Vec<ScalerView> = serde_json::from_slice(&answer).map_err(|error| missing(&error))?;
        views.retain(|view| view.cluster == cluster);
        Ok(views)
    }
}

/// Returns the warnings about an application's `autoscale`.
pub(super) fn scaling_warnings(app: &ResolvedApp) -> Vec<String> {
    let scaled = app.services.iter().filter_map(|service| Some((service, service.workload.scaling()?)));
    let mut warnings = Vec::new();
    for (service, scaling) in scaled {
        warnings.extend(lack_of_channel(app, service, &scaling));
        warnings.extend(slip_of_unit(service, &scaling));
    }
    warnings
}

fn lack_of_channel(app: &ResolvedApp, service: &ResolvedService, scaling: &Scaling) -> Option<String> {
    let counts_channels =
        matches!(scaling.signal_kind(), Some(SignalKind::Connections | SignalKind::Traffic));
    let has_channel =
        app.channels.iter().any(|channel| channel.to_app.is_none() && channel.to == service.name)
            || service.workload.catalog().served_by(&service.name).next().is_some();
    (counts_channels && !has_channel && service.workload.exposed_ports(&service.name).is_empty()).then(|| {
        format!(
            "service {} is scaled by its channels, and no channel of this application ends at it; other callers are \
             not counted",
            service.name
        )
    })
}

/// Returns a warning for an amount that has most likely lost its suffix.
fn slip_of_unit(service: &ResolvedService, scaling: &Scaling) -> Option<String> {
    let amount = scaling.per_replica(&service.workload.resources)?;
    let (unit, suffix) = match scaling.signal_kind()? {
        SignalKind::Cpu if amount > PLAUSIBLE_CORES_MAX => ("cores", "m"),
        SignalKind::Memory if amount < PLAUSIBLE_BYTES_MIN => ("bytes", "Mi"),
        _ => return None,
    };
    Some(format!("perReplica of service {} is {amount} {unit}; did you mean {amount}{suffix}?", service.name))
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::load_manifests;

    use super::*;

    /// Returns the warnings about the service `db`, to which the service `web` has these channels.
    fn warnings(channels: &str, autoscale: &str) -> Vec<String> {
        let pod = "podspec: {containers: [{name: c, image: i}]}";
        let text = format!(
            "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: a}}, spec: {{\
             placement: {{services: {{db: {{autoscale: {{max: 3, {autoscale}}}}}}}}}, codecoapp-msspec: \
             [{{serviceName: db, {pod}}}, {{serviceName: web, {pod}, serviceChannels: [{channels}]}}]}}}}"
        );
        let app = load_manifests("a.yaml", &text).unwrap().remove(0).resolve(1).unwrap();
        let service = &app.services[0];
        let scaling = service.workload.scaling().unwrap();
        lack_of_channel(&app, service, &scaling).into_iter().chain(slip_of_unit(service, &scaling)).collect()
    }

    #[test]
    fn signal_of_channels_gets_a_warning_only_without_a_channel() {
        let by_connections = "signal: connections, perReplica: 10";
        assert_eq!(warnings("{otherService: {serviceName: db, port: 80}}", by_connections), [""; 0]);
        assert!(warnings("", by_connections)[0].contains("no channel"));
    }

    #[test]
    fn amount_without_its_suffix_gets_a_warning() {
        assert_eq!(warnings("", "perReplica: 500m"), [""; 0]);
        assert!(warnings("", "perReplica: 500")[0].ends_with("did you mean 500m?"));
        assert!(warnings("", "signal: memory, perReplica: 256")[0].ends_with("did you mean 256Mi?"));
    }
}
