//! The learned weeks of services, the requests that they suggest, and warnings where nothing can be learned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_learning::recommend::{Container, p95, recommend};
use codeco_placement::home::{AppSpec, ServiceSpec};
use codeco_protocol::api::{
    ContainerRequests, List, ModelState, PodSpec, Quantity, RecommendationView, ResolvedApp, WeekView,
};
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::units::{Bytes, MilliCpu, WallTime};
use codeco_protocol::usage::{Program, ServiceKey, UsageProfile, Use, WEEK_HOURS, Week};
use futures::future::join_all;

use super::fleet::MemberFleet;
use super::listing::{limit_of, position_of, token};
use super::privacy::private_warning;
use super::views::AppSnapshot;
use crate::pdlc::usage::{Learner, ask_profiles};
use crate::pdlc::views::model_views;

/// Maximum number of clusters that a warning names.
const CLUSTERS_NAMED_MAX: usize = 8;

type Profiles = BTreeMap<ServiceKey, Arc<UsageProfile>>;

impl MemberFleet {
    pub(super) async fn list_recommendations(
        &self,
        filter: &Filter,
    ) -> Result<List<RecommendationView>, ApiError> {
        let (mut apps, next, mut warnings) =
            self.apps_from(filter, position_of(filter)?.0, limit_of(filter)).await?;
        apps.retain(|snapshot| !snapshot.app.deleting);
        let profiles = self.profiles_of(&apps, filter, &mut warnings).await;
        let now = wall_now();
        let closed = self.closed_clusters();
        let mut views = Vec::new();
        for AppSnapshot { app, .. } in &apps {
            views.extend(app.spec.services.iter().map(|service| {
                let profile = profiles.get(&ServiceKey::of(&service.spec, &service.name));
                let view = recommendation(service, app.count_wanted(service), profile.map(Arc::as_ref), now);
                let replicas = app.replicas.iter().filter(|((name, _), _)| *name == service.name);
                let clusters = replicas.filter_map(|(_, it)| Some(&it.mandate.as_ref()?.cluster));
                with_privacy(view, clusters.filter(|cluster| closed.contains(cluster)).cloned().collect())
            }));
        }
        let sizes: Vec<Use> =
            self.nodes_now(&Filter::default()).iter().map(|node| Use::of(&node.capacity)).collect();
        for view in &mut views {
            if view.recommended.is_some_and(|request| exceeds_all(request, &sizes)) {
                view.notes
                    .push("the recommended request is larger than every node that is known here".to_owned());
            }
        }
        views.sort_by(|a, b| (&a.namespace, &a.app).cmp(&(&b.namespace, &b.app)));
        Ok(List {
            warnings,
            continue_from: next.map(|uid| token(uid, 0)),
            ..List::new("Recommendation", views)
        })
    }

    /// Returns the profiles of all sites. A hub that learns has joined them already; any other member asks the leads
    /// of the clusters that run `apps`.
    async fn profiles_of(
        &self,
        apps: &[AppSnapshot],
        filter: &Filter,
        warnings: &mut Vec<String>,
    ) -> Profiles {
        let learner = Learner::of(&self.member);
        let mut profiles: Profiles =
            learner.profiles(filter.namespace.as_ref(), filter.app.as_ref()).into_iter().collect();
        if self.member.shared_state.own.is_hub() && learner.is_learning() {
            return profiles;
        }
        let replicas = apps.iter().flat_map(|snapshot| snapshot.app.replicas.values());
        let closed = self.closed_clusters();
        let clusters = replicas.filter_map(|it| Some(&it.mandate.as_ref()?.cluster));
        let clusters: BTreeSet<&ClusterName> = clusters.filter(|cluster| !closed.contains(cluster)).collect();
        let answers = join_all(clusters.iter().map(|cluster| self.profiles_of_lead(cluster, filter))).await;
        let now = wall_now();
        for (cluster, answer) in clusters.into_iter().zip(answers) {
            let joined = answer.and_then(|theirs| {
                let join = |(key, profile): (ServiceKey, Arc<UsageProfile>)| {
                    let known = profiles.entry(key).or_insert_with(|| Arc::clone(&profile));
                    Arc::make_mut(known).join(&profile, now).map_err(|why| why.to_string())
                };
                theirs.into_iter().map(join).fold(Ok(()), Result::and)
            });
            if let Err(why) = joined {
                warnings
                    .push(format!("the leader of cluster {cluster}: {why}: its measurements may be missing"));
            }
        }
        profiles
    }

    async fn profiles_of_lead(
        &self,
        cluster: &ClusterName,
        filter: &Filter,
    ) -> Result<Vec<(ServiceKey, Arc<UsageProfile>)>, String> {
        let shared_state = &self.member.shared_state;
        let lead = self.lead_of(cluster).ok_or("is not known")?;
        if lead == shared_state.own.id {
            return Ok(Vec::new());
        }
        let link = shared_state.link(lead).ok_or("is not connected")?;
        ask_profiles(&link, filter.namespace.as_ref(), filter.app.as_ref())
            .await
            .map_err(|why| why.to_string())
    }

    /// Returns the weeks of the profiles that this member's home sends with its bid requests for `spec`.
    pub(super) fn weeks_for(&self, spec: &AppSpec) -> BTreeMap<ServiceName, WeekView> {
        let profiles =
            Learner::of(&self.member).profiles(Some(&spec.context.namespace), Some(&spec.context.name));
        let now = wall_now();
        let week_of = |service: &ServiceSpec| {
            let (_, profile) = profiles.iter().find(|(key, _)| key.service == service.name)?;
            Some((service.name.clone(), week_view(profile, &profile.week(now)?, service.spec.program())))
        };
        spec.services.iter().filter_map(week_of).collect()
    }

    /// Warns of the places where a service that is admitted by use keeps its request.
    pub(super) fn admission_warnings(&self, app: &ResolvedApp) -> Vec<String> {
        if !app.services.iter().any(|service| service.workload.admission().allows_trimming()) {
            return Vec::new();
        }
        let gates = model_views(&self.member.shared_state, &self.member.name, boot_now());
        let without_learning = gates.into_iter().filter(|gate| gate.state == ModelState::Off);
        let clusters: Vec<String> = without_learning.map(|gate| gate.place).collect();
        let named = clusters[..clusters.len().min(CLUSTERS_NAMED_MAX)].join(", ");
        let count = clusters.len();
        let not_learning =
            format!("admitBy has no effect in clusters with --learning off ({count}: {named})");
        Vec::from_iter((count > 0).then_some(not_learning))
    }
}

/// Says that the measurements of these clusters are missing, in place of a promise that they will arrive.
fn with_privacy(mut view: RecommendationView, private: BTreeSet<ClusterName>) -> RecommendationView {
    if let Some(note) = private_warning(&private) {
        if view.week.is_none() {
            view.notes.clear();
        }
        view.notes.push(note);
    }
    RecommendationView { private_in: Vec::from_iter(private), ..view }
}

/// Returns `true` if some nodes are known, and none of their `sizes` holds `request`.
fn exceeds_all(request: Use, sizes: &[Use]) -> bool {
    !sizes.is_empty() && sizes.iter().all(|size| request.cpu > size.cpu || request.memory > size.memory)
}

fn week_view(profile: &UsageProfile, week: &Week, program: Program) -> WeekView {
    WeekView {
        hours_measured: week.known_hours,
        hours_missing: profile.hours_missing(week),
        peak: week.peak(),
        peak_hour: week.busiest_hour().0,
        p95: p95(week),
        mean: week.mean(),
        in_doubt: week.is_in_doubt_for(program),
        hourly_cpu: week.cpu.to_vec(),
        hourly_memory_mib: week.memory.to_vec(),
    }
}

fn recommendation(
    service: &ServiceSpec,
    replicas: u32,
    profile: Option<&UsageProfile>,
    now: WallTime,
) -> RecommendationView {
    let spec = &service.spec;
    let mut view = RecommendationView {
        namespace: spec.namespace.clone(),
        app: spec.app.clone(),
        service: service.name.clone(),
        replicas,
        requested: Use::of(&spec.resources),
        recommended: None,
        containers: Vec::new(),
        frees: Use::default(),
        adds: Use::default(),
        week: None,
        private_in: Vec::new(),
        notes: Vec::new(),
    };
    let Some((profile, week)) = profile.and_then(|profile| Some((profile, profile.week(now)?))) else {
        view.notes.push(format!(
            "no advice yet: it needs {WEEK_HOURS} hours of measurements, and none has arrived here; a copy must \
             run for some minutes to be measured"
        ));
        return view;
    };
    view.week = Some(week_view(profile, &week, spec.program()));
    let Ok(pod) = serde_json::from_str::<PodSpec>(&spec.pod_spec_json) else {
        view.notes.push("no advice: this version would refuse its pod spec".to_owned());
        return view;
    };
    let containers = spec.containers.iter().zip(&pod.containers).map(|(resolved, written)| {
        let limits = &written.resources.limits;
        Container {
            request: Use::of(&resolved.requests),
            cpu_limit: limits.get("cpu").and_then(|text| Quantity::parse_quantity(text).ok()),
            memory_limit: limits.get("memory").and_then(|text| Quantity::parse_quantity(text).ok()),
        }
    });
    let Some(advice) = recommend(&week, spec.program(), &containers.collect::<Vec<_>>()) else {
        let hours = profile.hours_missing(&week);
        view.notes.push(format!("no advice yet: a whole week needs {hours} more hours of measurements"));
        return view;
    };
    let advised = || spec.containers.iter().zip(&advice.requests);
    let recommended =
        Use::of(&pod.effective_requests(advised().map(|(it, amount)| amount.within(&it.requests))));
    let for_all = |amount: Use| Use {
        cpu: MilliCpu(amount.cpu.0.saturating_mul(replicas.into())),
        memory: Bytes(amount.memory.0.saturating_mul(replicas.into())),
    };
    let containers = advised().map(|(container, amount)| ContainerRequests {
        name: container.name.clone(),
        requested: Use::of(&container.requests),
        recommended: *amount,
    });
    RecommendationView {
        recommended: Some(recommended),
        containers: containers.collect(),
        frees: for_all(view.requested.beyond(recommended)),
        adds: for_all(recommended.beyond(view.requested)),
        notes: advice.caveats.iter().map(ToString::to_string).collect(),
        ..view
    }
}
