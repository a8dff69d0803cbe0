//! Plans (dry runs that show what an apply would do), and taking nodes out of use.

use std::collections::BTreeMap;
use std::time::Duration;

use codeco_api::fleet::ApiError;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::evidence::decision_view;
use codeco_fabric::peers::InspectRequest;
use codeco_placement::home::{ApplyError, Binding, Home, Plan, PlanAction, PlanEntry};
use codeco_placement::ledger::Maintenance;
use codeco_placement::spec::app_spec;
use codeco_protocol::api::{
    CodecoApp, PlanView, PlannedAction, PlannedReplica, SiteView, StatusReason, codes, differences,
};
use codeco_protocol::ids::{AppUid, ClusterName, NodeName, ReplicaId};

use super::applying::{apply_error, poll_pause};
use super::fleet::{MemberFleet, error};
use super::referrals::TakenFrom;
use super::restoring::keep_restored_copies;
use super::versions::withdrawn_warning;

/// Maximum duration of a plan.
const PLAN_DEADLINE: Duration = Duration::from_secs(3);

/// The use of a dry run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// A person reads the plan, with the reasons of each choice.
    Plan,
    /// An apply needs only the replicas that would wait.
    Check,
}

impl MemberFleet {
    pub(super) async fn plan_one(&self, app: &CodecoApp) -> Result<PlanView, ApiError> {
        let stand_in = self.stand_in_for(app).await;
        let app = stand_in.as_ref().map_or(app, |(manifest, _)| manifest);
        let mut plan = self.dry_run(app, Purpose::Plan).await?;
        let idle = self.idle_warnings(app, &plan).await?;
        plan.warnings.extend(idle);
        plan.warnings.extend(stand_in.as_ref().map(|(_, rollback)| withdrawn_warning(app, rollback)));
        Ok(plan)
    }

    /// Returns warnings about the services that would do nothing, although no replica of theirs may wait in the plan.
    async fn idle_warnings(&self, app: &CodecoApp, plan: &PlanView) -> Result<Vec<String>, ApiError> {
        let resolved = self.resolved(app)?;
        let mut warnings = self.placeless_warnings(&resolved, &plan.replicas);
        let spec = app_spec(resolved, app, AppUid::random());
        warnings.extend(self.held_source_warnings(&spec).await);
        warnings.extend(self.node_port_warnings(&spec).await);
        Ok(warnings)
    }

    async fn dry_run(&self, app: &CodecoApp, purpose: Purpose) -> Result<PlanView, ApiError> {
        let resolved = self.resolved(app)?;
        let (namespace, name) = (resolved.namespace.clone(), resolved.name.clone());
        let mut warnings = self.warnings(app, &resolved);
        warnings.extend(self.objects.warning(namespace.as_str(), name.as_str()));
        let spec = app_spec(resolved, app, AppUid::random());
        let object = Some(format!("app/{name}"));
        let unavailable = |why: String| {
            let message = format!("{name} cannot be planned now: {why}");
            error(503, codes::HOME_UNAVAILABLE, object.clone(), message, "plan again; nothing was changed")
        };
        // An application that an apply would refuse is not planned either.
        self.ensure_allowed(&spec).await?;
        self.ensure_owned(&namespace, &name).await?;
        let elsewhere = self.apps_elsewhere(&spec).await?;
        let Binding { spec, warnings: bound_warnings, .. } = self.binding_of(spec, elsewhere).await?;
        warnings.extend(bound_warnings);
        let weeks = self.weeks_for(&spec);
        let sources = self.sources_for(&spec);
        let (nodes, new_manifest) =
            (self.nodes_for(&spec), serde_json::from_str(&spec.manifest_json).unwrap_or_default());
        let (old_generation, old_manifest, begun) = ask(&self.home, move |home, now, out| {
            nodes.into_iter().for_each(|nodes| home.set_nodes(nodes));
            sources.into_iter().for_each(|sources| home.set_sources(now, sources));
            let existing = home.find(&spec.context.namespace, &spec.context.name).map(|(_, app)| app);
            if let Some(app) = existing {
                app.check_change(&spec)?;
            }
            let old_generation = existing.map(|app| app.generation);
            let old_manifest = existing.map(|app| app.spec.manifest_json.clone());
            Ok((old_generation, old_manifest, home.begin_plan(now, spec, out)))
        })
        .await
        .map_err(|e| unavailable(e.to_string()))?
        .map_err(|why: ApplyError| apply_error(&name, &why))?;
        let request = begun.ok_or_else(|| unavailable("too many plans are under way".into()))?;
        let began = std::time::Instant::now();
        let plan = loop {
            let found = ask(&self.home, move |home, now, out| home.finish_plan(now, request, out)).await;
            match found.map_err(|e| unavailable(e.to_string()))? {
                Some(plan) => break plan,
                None if began.elapsed() > PLAN_DEADLINE => {
                    return Err(unavailable("no answer in time".into()));
                }
                None => tokio::time::sleep(poll_pause(began.elapsed())).await,
            }
        };
        let Plan { generation, mut replicas, silent, data_warnings, closed, sources } = plan;
        if replicas.iter().any(|entry| entry.action == PlanAction::Change) {
            let manifest = app.clone();
            let correct = move |home: &Home| {
                keep_restored_copies(home, &manifest, &mut replicas);
                replicas
            };
            replicas = self.read_home(correct).await?;
        }
        warnings.extend(data_warnings);
        warnings.extend(window_warning(&closed));
        warnings.extend(silent.iter().map(|cluster| {
            format!("cluster {cluster} did not answer in time, so it is left out of this preview")
        }));
        let has_changes = old_generation != Some(generation);
        if purpose == Purpose::Check {
            replicas.iter_mut().for_each(|planned| planned.decision = None);
        }
        let replicas = replicas.into_iter().map(|planned| planned_view(planned, &sources)).collect();
        let before = old_manifest.and_then(|text| serde_json::from_str(&text).ok());
        let is_new = before.is_none();
        let mut differences = differences(&before.unwrap_or_default(), &new_manifest);
        // Only the pins of a new application tell its author something.
        differences.retain(|difference| !is_new || difference.pinned_image().is_some());
        Ok(PlanView {
            namespace,
            app: name,
            generation,
            changes: has_changes,
            differences,
            replicas,
            weeks,
            warnings,
            shared_objects: Vec::new(),
        })
    }

    /// Returns a warning for each service of `app` that no node can take. Empty if no plan can be made now.
    /// Refuses a new or changed application whose ASSURED channels a link has no room for.
    pub(super) async fn check_feasibility(&self, app: &CodecoApp) -> Result<Vec<String>, ApiError> {
        let Ok(plan) = self.dry_run(app, Purpose::Check).await else { return Ok(Vec::new()) };
        let mut warnings = self.idle_warnings(app, &plan).await?;
        for replica in plan.replicas.iter().filter(|r| r.action == PlannedAction::Wait) {
            let is_open = replica.obstacle == Some(StatusReason::Scheduling);
            let sentence = if is_open {
                format!(
                    "service {}: not every cluster answered in time to check that it fits; `codeco status` will report \
                     it if it does not",
                    replica.service
                )
            } else {
                format!("service {}: no node can take it now: {}", replica.service, replica.reason)
            };
            if plan.changes && replica.obstacle == Some(StatusReason::LinkFull) {
                let next = "lower the channel's bandwidth, make it BESTEFFORT, or free the link; nothing was changed";
                return Err(error(409, codes::LINK_FULL, Some(format!("app/{}", plan.app)), sentence, next));
            }
            if !warnings.contains(&sentence) {
                warnings.push(sentence);
            }
        }
        Ok(warnings)
    }

    pub(super) async fn set_maintenance(
        &self,
        cluster: &ClusterName,
        node: &NodeName,
        maintenance: Maintenance,
    ) -> Result<(), ApiError> {
        let (id, name) = self.find_node_for(&format!("{cluster}/{node}"), TakenFrom::OwnCluster).await?;
        let unreachable = |why: String| {
            let next = "a node must be reachable to be cordoned, drained or uncordoned; try again when `codeco get nodes` shows it Ready";
            error(
                503,
                codes::NODE_UNREACHABLE,
                Some(format!("node/{name}")),
                format!("node {name}: {why}"),
                next,
            )
        };
        let answer = self.inspect_node(id, InspectRequest::Maintenance(maintenance)).await;
        answer.map(|_| ()).map_err(|e| unreachable(e.to_string()))
    }
}

/// Returns one warning for all clusters in which a change would wait.
fn window_warning(closed: &[SiteView]) -> Option<String> {
    let (first, others) = closed.split_first()?;
    let warning = format!("the change would wait in cluster {}: {}", first.cluster, first.message);
    Some(match others.len() {
        0 => warning,
        1 => format!("{warning}; another cluster has a closed window too"),
        more => format!("{warning}; {more} other clusters have closed windows too"),
    })
}

fn planned_view(planned: PlanEntry, sources: &BTreeMap<ReplicaId, String>) -> PlannedReplica {
    // A place is a cluster and, if known, a node in it.
    let (cluster, node) = planned.to.map_or((None, None), |(cluster, node)| (Some(cluster), node));
    let (from_cluster, from_node) =
        planned.from.map_or((None, None), |(cluster, node)| (Some(cluster), node));
    let mut view = planned.decision.as_ref().map(decision_view);
    view.iter_mut().for_each(super::reasons::put_into_words);
    let reason = match (&view, planned.action) {
        (Some(view), PlanAction::Create) => view.reason.clone(),
        _ => planned.why,
    };
    let reason = match sources.get(&planned.replica) {
        Some(source) if reason.is_empty() => format!("for the source {source}"),
        Some(source) => format!("for the source {source}; {reason}"),
        None => reason,
    };
    PlannedReplica {
        service: planned.replica.service,
        index: planned.replica.index,
        action: match planned.action {
            PlanAction::Create => PlannedAction::Create,
            PlanAction::Change => PlannedAction::Change,
            PlanAction::Keep => PlannedAction::Keep,
            PlanAction::Remove => PlannedAction::Remove,
            PlanAction::Wait => PlannedAction::Wait,
        },
        cluster,
        node,
        from_cluster,
        from_node,
        reason,
        obstacle: planned.obstacle,
        intents: view.as_ref().map_or_default(|view| view.intents.clone()),
        candidates: view.map_or_default(|view| view.candidates),
    }
}
