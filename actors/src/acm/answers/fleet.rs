//! The implementation of the API's `Fleet` trait for a member.
//!
//! Most listings return warnings beside their items, to name the members that could not be asked.

use std::sync::Arc;

use async_trait::async_trait;
use codeco_api::ClassesChanged;
use codeco_api::alto::Network;
use codeco_api::fleet::{ApiError, Applied, Filter, Fleet, LogQuery, NewToken, ReplicaName};
use codeco_api::reasons::{Choices, Place, Survey};
use codeco_api::{
    AuditEntry, AuditQuery, BrakeView, FaultSpec, LostView, MaintenanceView, RebalanceView, RulesView,
};
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::shell::ask;
use codeco_fabric::peers::{InspectRequest, ModelsRequest, inspect};
use codeco_fabric::process::{Faults, Member};
use codeco_fabric::tunnel::Tunnel;
use codeco_placement::ledger::Maintenance;
use codeco_protocol::api::{
    ActorView, AppView, BandwidthView, CaView, CertView, ClassDocument, ClusterView, CodecoApp, DecisionView,
    DoctorView, ErrorBody, ErrorCode, EventView, ExecStep, ExecView, FleetRules, LinkView, List, LogMark,
    LogPage, LogSelection, ModelExport, ModelVersionView, ModelView, NodeUsageView, NodeView, PlanView,
    RecommendationView, ReplicaUsageView, ReplicaView, RevisionView, RevokedView, RunView, ScalerView,
    Selector, SelectorError, ServiceEndpointView, ServiceUsageView, ShadowView, SilentSite, SourceView,
    TrafficView, ValuesView, codes,
};
use codeco_protocol::ids::{AppName, ClusterName, DecisionId, Namespace, NodeName, Role, ServiceName};
use codeco_protocol::objects::GivenObject;
use codeco_protocol::tunnel::Target;
use codeco_protocol::units::WallTime;
use codeco_transport::identity::{Invitation, Registrar, TokenId};

use super::certs::CertAuthority;
use super::listing::page_by_key;
use super::node_views::{cluster_views, cordon_condition};
use super::referrals::TakenFrom;
use super::views::{AppSnapshot, snapshot};
use crate::acm::apps::Window;
use crate::acm::changes::Verb;
use crate::acm::home::HomeRef;
use crate::mdm::is_selected;

/// Answers API requests from a member's own state and by querying other members.
#[derive(Clone)]
pub struct MemberFleet {
    /// The member.
    pub member: Arc<Member>,
    /// The member's home actor, which owns its applications.
    pub home: HomeRef,
    /// The issuer of join tokens, if this member is an authority.
    pub registrar: Option<Registrar>,
    /// The certificate authority, if this member is one.
    pub authority: Option<Arc<dyn CertAuthority>>,
    /// Fault injection for this process.
    pub faults: Faults,
    /// The applications that have an object in Kubernetes. Only a hub knows any.
    pub objects: crate::acm::objects::KubernetesObjects,
}

pub(in crate::acm) fn error(
    status: u16,
    code: ErrorCode,
    object: Option<String>,
    message: String,
    next: &str,
) -> ApiError {
    let body = ErrorBody {
        code: code.as_str().into(),
        message,
        object,
        next: Some(next.into()),
        details: Vec::new(),
        ask_at: None,
    };
    ApiError { status, body }
}

impl MemberFleet {
    pub(super) async fn apps_now(
        &self,
        filter: &Filter,
        window: Window,
    ) -> Result<Vec<AppSnapshot>, ApiError> {
        let filter = filter.clone();
        self.read_home(move |home| snapshot(home, &filter, window)).await
    }
}

pub(super) fn matches(filter: &Filter, snapshot: &AppSnapshot) -> bool {
    let context = &snapshot.app.spec.context;
    filter.includes_app(&context.namespace, &context.name)
}

/// Keeps at most `limit` items: the last ones if `newest_last`, else the first ones.
pub(super) fn keep_newest<T>(items: &mut Vec<T>, limit: Option<u32>, newest_last: bool) {
    let limit = limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    if newest_last && items.len() > limit {
        items.drain(..items.len() - limit);
    } else {
        items.truncate(limit);
    }
}

pub(super) fn list_with_warnings<T>(kind: &str, items: Vec<T>, warnings: Vec<String>) -> List<T> {
    List { warnings, ..List::new(kind, items) }
}

#[async_trait]
impl Fleet for MemberFleet {
    async fn apps(&self, filter: Filter) -> Result<List<AppView>, ApiError> {
        let mut apps = self.list_apps(&filter).await?;
        self.date_apps(&mut apps.items);
        Ok(apps)
    }

    async fn manifests(&self, filter: Filter) -> Result<List<serde_json::Value>, ApiError> {
        self.list_manifests(&filter).await
    }

    async fn apply(
        &self,
        apps: Vec<CodecoApp>,
        objects: Vec<GivenObject>,
        if_generation: Option<u64>,
    ) -> Result<Vec<Applied>, ApiError> {
        self.apply_all(&apps, &objects, if_generation).await
    }

    fn ensure_no_object(&self, namespace: &str, name: &str) -> Result<(), ApiError> {
        self.objects.ensure_none(namespace, name)
    }

    async fn note_bypass(&self, namespace: &str, name: &str, reason: &str) -> Result<(), ApiError> {
        self.objects.note_bypass(namespace, name, reason).await
    }

    async fn plan(&self, apps: Vec<CodecoApp>, objects: Vec<GivenObject>) -> Result<Vec<PlanView>, ApiError> {
        let mut plans = Vec::with_capacity(apps.len());
        for app in &apps {
            let pinned = self.pinned(app, &objects).await?;
            let mut plan = self.plan_one(&pinned.app).await?;
            plan.shared_objects = self.shared_objects(&pinned, &objects, &apps).await?;
            plan.warnings.extend(pinned.warnings);
            plans.push(plan);
        }
        self.ensure_no_conflict_among(&apps).await?;
        Ok(plans)
    }

    async fn node_maintenance(
        &self,
        cluster: ClusterName,
        node: NodeName,
        maintenance: Maintenance,
    ) -> Result<(), ApiError> {
        self.set_maintenance(&cluster, &node, maintenance).await
    }

    async fn cluster_drain(&self, cluster: ClusterName, drained: bool) -> Result<MaintenanceView, ApiError> {
        self.set_cluster_drained(cluster, drained).await
    }

    async fn cluster_lost(&self, cluster: ClusterName) -> Result<LostView, ApiError> {
        self.declare_cluster_lost(cluster).await
    }

    async fn release_brake(&self, cluster: ClusterName) -> Result<BrakeView, ApiError> {
        self.release_brakes(cluster).await
    }

    async fn rebalance(
        &self,
        cluster: ClusterName,
        moves: u32,
        apply: bool,
    ) -> Result<RebalanceView, ApiError> {
        self.rebalance_cluster(cluster, moves, apply).await
    }

    async fn replace_electorate(&self, cluster: ClusterName, with: NodeName) -> Result<(), ApiError> {
        self.impose_electorate(&cluster, &with).await
    }

    async fn take_over(&self, namespace: Namespace, name: AppName) -> Result<(), ApiError> {
        self.become_home(namespace, name).await
    }

    async fn delete(&self, namespace: Namespace, name: AppName) -> Result<(), ApiError> {
        let object = format!("app/{name}");
        self.change_log().expect_order(&namespace, &name, Verb::Delete);
        if let Err(elsewhere) = self.ensure_owned(&namespace, &name).await {
            return if self.delete_at_home(namespace, name).await { Ok(()) } else { Err(elsewhere) };
        }
        let deleted = ask(&self.home, move |home, now, out| home.delete(now, &namespace, &name, out)).await;
        match deleted {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(e)) => Err(error(
                404,
                codes::APP_NOT_FOUND,
                Some(object),
                e.to_string(),
                "`codeco get apps -A` lists the known applications",
            )),
            Err(e) => {
                let message = format!("it is not known whether the deletion of {object} was accepted: {e}");
                Err(error(
                    503,
                    codes::HOME_UNAVAILABLE,
                    Some(object),
                    message,
                    "delete again: it is safe to retry",
                ))
            }
        }
    }

    async fn replicas(&self, filter: Filter) -> Result<List<ReplicaView>, ApiError> {
        let mut replicas = self.list_replicas(&filter).await?;
        self.date_replicas(&mut replicas.items);
        Ok(replicas)
    }

    async fn replica_usage(&self, filter: Filter) -> Result<List<ReplicaUsageView>, ApiError> {
        Ok(self.list_replica_usage(&filter).await)
    }

    async fn service_usage(&self, filter: Filter) -> Result<List<ServiceUsageView>, ApiError> {
        Ok(self.list_service_usage(&filter).await)
    }

    async fn node_usage(&self, filter: Filter) -> Result<List<NodeUsageView>, ApiError> {
        Ok(self.list_node_usage(&filter).await)
    }

    async fn recommendations(&self, filter: Filter) -> Result<List<RecommendationView>, ApiError> {
        self.list_recommendations(&filter).await
    }

    async fn nodes(&self, filter: Filter) -> Result<List<NodeView>, ApiError> {
        let window = self.clusters_of_page(&filter, usize::MAX);
        let (mut nodes, warnings) = self.nodes_of_fleet(&filter, window.as_ref()).await;
        self.add_lost_nodes(&mut nodes, &filter, window.as_ref()).await;
        if let Some(text) = &filter.selector {
            let selector: Selector =
                text.parse().map_err(|e: SelectorError| ApiError::invalid(e.to_string()))?;
            nodes.retain(|node| is_selected(node, &selector));
        }
        // A reinstalled machine has the name of its predecessor, so the id is part of the key.
        let mut page =
            page_by_key("Node", nodes, &filter, |node| format!("{}/{}/{}", node.cluster, node.name, node.id));
        self.date_nodes(&mut page.items);
        Ok(List { warnings, ..page })
    }

    async fn sources(
        &self,
        filter: Filter,
        confined_to: Vec<Namespace>,
    ) -> Result<codeco_api::scan::Scan<SourceView>, ApiError> {
        self.scan_sources(filter, confined_to).await
    }

    fn silent_sites(&self) -> Vec<SilentSite> {
        self.list_silent_sites()
    }

    async fn clusters(&self, filter: Filter) -> Result<List<ClusterView>, ApiError> {
        let window = self.clusters_of_page(&filter, 1);
        let nodes = self.nodes_among(&Filter::default(), window.as_ref());
        let mut clusters = cluster_views(&self.member.shared_state, &nodes, boot_now());
        let survey = self.survey_of(filter.cluster.as_ref()).await;
        survey.complete_clusters(&mut clusters);
        let remembered = self.remembered_clusters(&clusters, &filter).await;
        clusters.retain(|cluster| window.as_ref().is_none_or(|window| window.contains(&cluster.name)));
        clusters.extend(remembered);
        let drained =
            self.read_home(|home| home.drained().cloned().collect::<Vec<_>>()).await.unwrap_or_default();
        for cluster in clusters.iter_mut().filter(|cluster| drained.contains(&cluster.name)) {
            cluster.conditions.push(cordon_condition(
                "Draining",
                &format!("cluster/{}", cluster.name),
                wall_now(),
            ));
        }
        self.date_clusters(&mut clusters);
        let page = page_by_key("Cluster", clusters, &filter, |cluster| cluster.name.to_string());
        let warnings =
            [survey.warnings(filter.cluster.as_ref()), self.warn_of_disputed_drains(&drained)].concat();
        Ok(List { warnings, ..page })
    }

    async fn events(&self, filter: Filter, confined_to: Vec<Namespace>) -> Result<List<EventView>, ApiError> {
        Ok(self.list_events(&filter, confined_to).await)
    }

    async fn decisions(&self, filter: Filter) -> Result<List<DecisionView>, ApiError> {
        self.list_decisions(filter).await
    }

    async fn decision(&self, namespace: Namespace, id: DecisionId) -> Result<DecisionView, ApiError> {
        self.decision_by_id(namespace, id).await
    }

    async fn choices(&self, replica: ReplicaName) -> Result<(Choices, Vec<String>), ApiError> {
        self.choices_of(replica).await
    }

    async fn survey(&self, replica: ReplicaName, only: Option<Place>) -> Result<Survey, ApiError> {
        self.judge_places(replica, only).await
    }

    async fn actors(&self, filter: Filter) -> Result<List<ActorView>, ApiError> {
        let (node_actors, warnings) = self.ask_nodes::<ActorView>(&filter, InspectRequest::Actors).await;
        let mut actors = Vec::new();
        actors.extend(self.local_items(&filter, self.member.actor_views()));
        actors.extend(node_actors);
        keep_newest(&mut actors, filter.limit, false);
        Ok(list_with_warnings("Actor", actors, warnings))
    }

    async fn worst_actors(
        &self,
        cluster: Option<ClusterName>,
    ) -> Result<List<codeco_api::ActorGroupView>, ApiError> {
        Ok(self.rank_actors(cluster).await)
    }

    async fn actor_tree(&self, member: Option<String>) -> Result<codeco_api::ActorTreeView, ApiError> {
        self.tree_of(member).await
    }

    async fn restart_actor(&self, member: String, actor: String) -> Result<(), ApiError> {
        self.order_actor_restart(&member, actor).await
    }

    async fn models(&self, filter: Filter) -> Result<List<ModelView>, ApiError> {
        let mut rows =
            crate::pdlc::views::model_views(&self.member.shared_state, &self.member.name, boot_now());
        rows.retain(|row| filter.cluster.is_none() || row.cluster == filter.cluster);
        keep_newest(&mut rows, filter.limit, false);
        Ok(List::new("Model", rows))
    }

    async fn model_versions(&self, cluster: Option<ClusterName>) -> Result<Vec<ModelVersionView>, ApiError> {
        self.ask_about_models(cluster, ModelsRequest::List).await
    }

    async fn export_model(
        &self,
        cluster: Option<ClusterName>,
        version: Option<u64>,
    ) -> Result<ModelExport, ApiError> {
        self.ask_about_models(cluster, ModelsRequest::Export(version)).await
    }

    async fn restore_model(
        &self,
        cluster: Option<ClusterName>,
        version: Option<u64>,
    ) -> Result<ModelVersionView, ApiError> {
        self.ask_about_models(cluster, version.map_or(ModelsRequest::RollBack, ModelsRequest::Promote)).await
    }

    async fn shadows(&self, filter: Filter) -> Result<List<ShadowView>, ApiError> {
        // A shadow compares CODECO's placement decisions with those of the cluster's own scheduler.
        self.refer_to_cluster(&filter).await?;
        let (mut shadows, warnings) = self.ask_leads(&filter, &InspectRequest::Shadow).await;
        keep_newest(&mut shadows, filter.limit, false);
        Ok(list_with_warnings("Shadow", shadows, warnings))
    }

    async fn logs(&self, query: LogQuery) -> Result<Vec<u8>, ApiError> {
        let LogQuery { namespace, app, service, index, container, tail_bytes } = query;
        let request = |replica| InspectRequest::Logs { replica, container, tail_bytes };
        self.ask_for_log((namespace, app, service, index), request).await
    }

    async fn follow_logs(&self, query: LogQuery, after: Option<LogMark>) -> Result<Vec<u8>, ApiError> {
        let LogQuery { namespace, app, service, index, container, tail_bytes } = query;
        let request = |replica| InspectRequest::FollowLogs { replica, container, tail_bytes, after };
        self.ask_for_log((namespace, app, service, index), request).await
    }

    async fn exec(&self, replica: ReplicaName, step: ExecStep) -> Result<ExecView, ApiError> {
        self.take_exec_step(replica, step).await
    }

    async fn log_page(&self, replica: ReplicaName, selection: LogSelection) -> Result<LogPage, ApiError> {
        self.read_log_page(replica, selection).await
    }

    async fn tunnel(&self, replica: ReplicaName, target: Target) -> Result<Tunnel, ApiError> {
        self.open_tunnel(replica, target).await
    }

    async fn history(&self, namespace: Namespace, name: AppName) -> Result<List<RevisionView>, ApiError> {
        self.versions(namespace, name).await
    }

    async fn restart(
        &self,
        namespace: Namespace,
        name: AppName,
        service: Option<ServiceName>,
    ) -> Result<Applied, ApiError> {
        self.change_log().expect_order(&namespace, &name, Verb::Restart);
        self.restart_app(namespace, name, service).await
    }

    async fn repin(
        &self,
        namespace: Namespace,
        name: AppName,
        images: Vec<String>,
    ) -> Result<Applied, ApiError> {
        self.repin_app(&namespace, &name, images).await
    }

    async fn run(
        &self,
        namespace: Namespace,
        name: AppName,
        service: Option<ServiceName>,
    ) -> Result<Applied, ApiError> {
        self.change_log().expect_order(&namespace, &name, Verb::Run);
        self.order_runs(namespace, name, service).await
    }

    async fn runs(&self, filter: Filter) -> Result<List<RunView>, ApiError> {
        self.list_runs(&filter).await
    }

    async fn scalers(
        &self,
        filter: Filter,
        plotted: Option<ServiceName>,
    ) -> Result<List<ScalerView>, ApiError> {
        self.list_scalers(&filter, plotted).await
    }

    async fn forget_cluster(&self, cluster: ClusterName) -> Result<Vec<String>, ApiError> {
        match self.forget_all_of(cluster.clone()).await {
            // After a restart, only the log of changes knows a cluster that has not returned.
            Err(unknown) if unknown.status == 404 && self.remove_from_log(&cluster) => Ok(Vec::new()),
            outcome => outcome,
        }
    }

    async fn join_tokens(&self) -> Vec<(TokenId, Role, WallTime)> {
        let Some(registrar) = &self.registrar else { return Vec::new() };
        let now = self.member.shared_state.transport.clock().now();
        registrar.with_book(|book| book.live(now).map(|(id, role, end)| (id, role.clone(), end)).collect())
    }

    async fn revoke_join_token(&self, id: TokenId) -> Result<bool, String> {
        let Some(registrar) = self.registrar.clone() else { return Ok(false) };
        let now = self.member.shared_state.transport.clock().now();
        let revoked = tokio::task::spawn_blocking(move || registrar.with_book(|book| book.revoke(id, now)));
        revoked.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    fn endpoints(&self) -> Vec<codeco_api::EndpointView> {
        crate::acm::access::endpoints(&self.member.shared_state)
    }

    async fn privacy(&self, filter: Filter) -> codeco_protocol::api::PrivacyView {
        self.privacy_now(&filter).await
    }

    fn rules(&self) -> RulesView {
        self.rules_now()
    }

    fn source_classes(&self) -> codeco_api::KnownClasses {
        self.classes_now()
    }

    async fn apply_classes(&self, classes: Vec<ClassDocument>) -> Result<ClassesChanged, ApiError> {
        self.sign_classes(classes).await
    }

    async fn plan_classes(&self, classes: Vec<ClassDocument>) -> Result<ClassesChanged, ApiError> {
        self.preview_classes(&classes).await
    }

    async fn delete_class(&self, name: String) -> Result<ClassesChanged, ApiError> {
        self.remove_class(name).await
    }

    async fn values(&self, namespace: Namespace, name: AppName) -> Result<List<ValuesView>, ApiError> {
        self.values_of(namespace, name).await
    }

    async fn replace_rules(&self, rules: Option<FleetRules>, dry_run: bool) -> Result<RulesView, ApiError> {
        self.sign_rules(rules, dry_run).await
    }

    async fn audit_of(&self, node: String, query: AuditQuery) -> Result<Vec<AuditEntry>, ApiError> {
        let (id, name) = self.find_node_for(&node, TakenFrom::OwnCluster).await?;
        let request = InspectRequest::Audit(serde_json::to_string(&query).unwrap_or_default());
        let answer = self.inspect_node(id, request).await.map_err(|why| why.to_string());
        answer.and_then(|bytes| serde_json::from_slice(&bytes).map_err(|e| e.to_string())).map_err(|why| {
            let next = "its trail is in the folder `audit` of its state";
            error(
                503,
                codes::NODE_UNREACHABLE,
                Some(format!("node/{name}")),
                format!("node {name}: {why}"),
                next,
            )
        })
    }

    async fn create_token(
        &self,
        scope: Role,
        ttl_seconds: u64,
        invitation: Invitation,
    ) -> Result<NewToken, ApiError> {
        self.make_join_token(scope, ttl_seconds, invitation).await
    }

    async fn certs(&self, filter: Filter) -> Result<List<CertView>, ApiError> {
        let mut certs = self.certs_now(&filter);
        keep_newest(&mut certs.items, filter.limit, false);
        Ok(certs)
    }

    async fn revoke(&self, target: String) -> Result<RevokedView, ApiError> {
        self.revoke_target(&target)
    }

    async fn rotate_ca(&self) -> Result<CaView, ApiError> {
        self.begin_handover()
    }

    async fn ca(&self) -> Result<CaView, ApiError> {
        Ok(self.ca_now())
    }

    async fn panic_actor(&self, member: String, actor: String, times: u32) -> Result<(), ApiError> {
        let refused = |why: String| {
            error(409, codes::FAULT_REFUSED, Some(format!("actor/{actor}")), why, "nothing was done")
        };
        let Some((id, name)) = self.find_other_process(&member).await? else {
            return self.faults.panic(&actor, times).map_err(refused);
        };
        let link = self.member.shared_state.link(id);
        let Some(link) = link else { return Err(refused(format!("node {name} is not connected"))) };
        let request = InspectRequest::Panic { actor: actor.clone(), times };
        inspect(&link, &request).await.map(|_| ()).map_err(|e| refused(format!("node {name}: {e}")))
    }

    async fn links(&self, filter: Filter) -> Result<List<LinkView>, ApiError> {
        self.refer_to_cluster(&filter).await?;
        let (mut links, warnings) = self.links_now(&filter).await;
        keep_newest(&mut links, filter.limit, false);
        Ok(list_with_warnings("Link", links, warnings))
    }

    async fn channels(&self, filter: Filter) -> Result<List<TrafficView>, ApiError> {
        let (mut channels, warnings) = self.traffic_now(&filter).await;
        keep_newest(&mut channels, filter.limit, false);
        Ok(list_with_warnings("Channel", channels, warnings))
    }

    async fn service_endpoints(&self, filter: Filter) -> Result<List<ServiceEndpointView>, ApiError> {
        if let Some(cluster) = &filter.cluster {
            self.ensure_reported(cluster).await?;
        }
        let (mut endpoints, warnings) = self.endpoints_now(&filter).await;
        keep_newest(&mut endpoints, filter.limit, false);
        Ok(list_with_warnings("ServiceEndpoint", endpoints, warnings))
    }

    async fn measure(&self, from: String, to: String) -> Result<BandwidthView, ApiError> {
        self.measure_now(&from, &to).await
    }

    async fn network(&self) -> Arc<Network> {
        self.network_now().await
    }

    async fn doctor(&self, filter: Filter) -> Result<DoctorView, ApiError> {
        self.refer_to_cluster(&filter).await?;
        Ok(self.doctor_now(&filter).await)
    }

    async fn fault(&self, member: String, fault: FaultSpec) -> Result<(), ApiError> {
        self.inject(member, fault).await
    }

    async fn leave_node(&self, cluster: ClusterName, node: NodeName) -> Result<(), ApiError> {
        self.leave(&cluster, &node).await
    }

    async fn forget_node(
        &self,
        cluster: ClusterName,
        node: NodeName,
        forced: bool,
    ) -> Result<Vec<String>, ApiError> {
        self.forget(&cluster, &node, forced).await
    }
}
