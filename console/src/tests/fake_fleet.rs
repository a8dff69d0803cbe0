//! A fake fleet that returns canned views and records its calls.

use std::sync::{Mutex, mpsc};

use async_trait::async_trait;
use codeco_api::reasons::{Choices, Place, Survey};
use codeco_api::{ClassesChanged, KnownClasses};
use codeco_fabric::tunnel::Tunnel;
use codeco_hub::api::{BrakeView, FaultSpec, RebalanceView};
use codeco_hub::fleet::{ApiError, Applied, Filter, Fleet, LogQuery, NewToken, ReplicaName};
use codeco_placement::ledger::Maintenance;
use codeco_protocol::api::{
    ActorView, AppView, BandwidthView, CaView, CertState, CertView, ClassDocument, ClusterView, CodecoApp,
    DecisionLevel, DecisionView, DoctorView, ErrorBody, EventView, ExecStep, ExecView, LinkView, List,
    LogMark, LogPage, LogSelection, ModelExport, ModelVersionView, ModelView, NodeUsageView, NodeView,
    PlanView, RecommendationView, ReplicaUsageView, ReplicaView, RevisionView, RevokedView,
    ServiceEndpointView, ServiceUsageView, ShadowView, SilentSite, SourceView, TrafficView, ValuesView,
    Verdict,
};
use codeco_protocol::ids::{AppName, ClusterName, MemberId, Namespace, NodeName, Role, ServiceName};
use codeco_protocol::objects::GivenObject;
use codeco_protocol::sources::ClassSet;
use codeco_protocol::tunnel::Target;
use codeco_protocol::units::WallTime;
use codeco_transport::identity::Invitation;
use tokio::sync::Notify;

use super::fleet::{
    NOW, actors, ago, app, cluster, cluster_decision, doctor, events, links, models, node_decision, nodes,
    planned, rebalanced, replicas, run,
};
use super::usage;

const CANNOT_MEASURE: &str = "node edge-1/edge-1-a cannot measure: it has no cgroups";

#[derive(Default)]
pub(super) struct FakeFleet {
    calls: Mutex<Vec<String>>,
    /// Signalled when the application named `held` is requested. The response then waits for `release`.
    pub(super) entered: Mutex<Option<mpsc::Sender<()>>>,
    pub(super) release: Notify,
    /// An application and its replicas, which are listed instead of the usual ones.
    pub(super) app: Mutex<Option<(AppView, Vec<ReplicaView>)>>,
    /// Nodes that are listed before the usual ones.
    pub(super) more_nodes: Mutex<Vec<NodeView>>,
    /// The sources.
    pub(super) sources: Mutex<Vec<SourceView>>,
    /// The channels.
    pub(super) channels: Mutex<Vec<TrafficView>>,
    /// The network that ALTO shows. It is empty until a test sets it.
    pub(super) network: std::sync::OnceLock<std::sync::Arc<codeco_api::alto::Network>>,
    /// The classes of sources.
    classes: Mutex<ClassSet>,
    /// The stored manifests.
    pub(super) manifests: Mutex<Vec<serde_json::Value>>,
    /// The places of streams. There are none until a test adds some, so that a request for one ends.
    pub(super) stream_places: std::sync::OnceLock<std::sync::Arc<tokio::sync::Semaphore>>,
}

impl FakeFleet {
    pub(super) fn calls(&self) -> Vec<String> {
        self.calls.lock().unwrap().clone()
    }

    fn record(&self, call: String) {
        self.calls.lock().unwrap().push(call);
    }
}

#[async_trait]
impl Fleet for FakeFleet {
    async fn privacy(&self, _: Filter) -> codeco_protocol::api::PrivacyView {
        codeco_protocol::api::PrivacyView::default()
    }

    fn rules(&self) -> codeco_hub::api::RulesView {
        codeco_hub::api::RulesView::default()
    }

    fn source_classes(&self) -> KnownClasses {
        let documents = self.classes.lock().unwrap().documents().map(|(_, read)| read.unwrap()).collect();
        KnownClasses { documents, warnings: Vec::new() }
    }

    async fn apply_classes(&self, classes: Vec<ClassDocument>) -> Result<ClassesChanged, ApiError> {
        self.record(format!("apply {} classes", classes.len()));
        let outcomes = classes.iter().map(|class| self.classes.lock().unwrap().put(class, 1)).collect();
        Ok(ClassesChanged { outcomes, warnings: Vec::new() })
    }

    async fn plan_classes(&self, classes: Vec<ClassDocument>) -> Result<ClassesChanged, ApiError> {
        let warnings = vec![format!("{} classes are in use", classes.len())];
        Ok(ClassesChanged { outcomes: Vec::new(), warnings })
    }

    async fn delete_class(&self, name: String) -> Result<ClassesChanged, ApiError> {
        self.record(format!("delete class {name}"));
        self.classes.lock().unwrap().delete(&name, 1);
        Ok(ClassesChanged::default())
    }

    async fn values(&self, _: Namespace, _: AppName) -> Result<List<ValuesView>, ApiError> {
        let view = serde_json::json!({
            "service": "origin",
            "compliance": {"demanded": "Low", "level": "High", "met": true},
            "portability": {"clusters": 1, "able": 1, "unknown": 0},
        });
        Ok(List::new("Values", vec![serde_json::from_value(view).unwrap()]))
    }

    async fn replace_rules(
        &self,
        rules: Option<codeco_protocol::api::FleetRules>,
        _: bool,
    ) -> Result<codeco_hub::api::RulesView, ApiError> {
        Ok(codeco_hub::api::RulesView { rules, ..self.rules() })
    }

    async fn audit_of(
        &self,
        _: String,
        _: codeco_hub::api::AuditQuery,
    ) -> Result<Vec<codeco_hub::api::AuditEntry>, ApiError> {
        Ok(Vec::new())
    }

    async fn apps(&self, filter: Filter) -> Result<List<AppView>, ApiError> {
        let requested = filter.app.as_ref().map_or("", |app| app.as_str());
        // Three names are special: `never` gets no answer, `held` waits for `release`, and `absent` gets a complete list.
        match requested {
            "absent" => return Ok(List::new("App", Vec::new())),
            "never" => std::future::pending().await,
            "held" => {
                if let Some(entered) = self.entered.lock().unwrap().take() {
                    entered.send(()).unwrap();
                }
                self.release.notified().await;
            }
            _ => {}
        }
        let app = self.app.lock().unwrap().clone().map_or_else(app, |(app, _)| app);
        let mut list = List::new("App", vec![app]);
        list.items
            .retain(|app| requested.is_empty() || requested == "held" || app.name.as_str() == requested);
        list.warnings = vec!["edge-2-a did not answer in time".to_owned()];
        Ok(list)
    }

    async fn manifests(&self, _: Filter) -> Result<List<serde_json::Value>, ApiError> {
        Ok(List::new("Manifest", self.manifests.lock().unwrap().clone()))
    }

    async fn replica_usage(&self, _: Filter) -> Result<List<ReplicaUsageView>, ApiError> {
        Ok(List { warnings: vec![CANNOT_MEASURE.to_owned()], ..List::new("ReplicaUsage", usage::replicas()) })
    }

    async fn service_usage(&self, _: Filter) -> Result<List<ServiceUsageView>, ApiError> {
        Ok(List { warnings: vec![CANNOT_MEASURE.to_owned()], ..List::new("ServiceUsage", usage::services()) })
    }

    async fn node_usage(&self, _: Filter) -> Result<List<NodeUsageView>, ApiError> {
        Ok(List::new("NodeUsage", usage::nodes()))
    }

    async fn recommendations(&self, filter: Filter) -> Result<List<RecommendationView>, ApiError> {
        let mut views = usage::recommendations();
        views.retain(|view| filter.includes_app(&view.namespace, &view.app));
        Ok(List::new("Recommendation", views))
    }

    async fn certs(&self, _: Filter) -> Result<List<CertView>, ApiError> {
        let cert = CertView {
            member: "edge-1/edge-1-a".to_owned(),
            id: MemberId(7),
            serial: Some(format!("{:032x}", 0x51)),
            issuer: "edge-1/edge-1-b".to_owned(),
            authority: None,
            not_after: WallTime(2_000_000_000_000),
            state: CertState::Valid,
            renewals: 3,
            renewed: None,
            issues_until: None,
            clock_unknown: true,
            trust: 2,
        };
        Ok(List::new("Cert", vec![cert]))
    }

    async fn revoke(&self, target: String) -> Result<RevokedView, ApiError> {
        self.record(format!("revoke {target}"));
        Ok(RevokedView { what: format!("member {target}"), before: false, trust: 3 })
    }

    async fn rotate_ca(&self) -> Result<CaView, ApiError> {
        self.record("rotate".to_owned());
        self.ca().await
    }

    async fn ca(&self) -> Result<CaView, ApiError> {
        Ok(CaView {
            authority: "sha256:00".to_owned(),
            trusted: vec!["sha256:00".to_owned(), "sha256:01".to_owned()],
            certificates: String::new(),
            handover: "madeKnown".to_owned(),
            awaited: vec!["edge-1/edge-1-a".to_owned()],
            trust: 2,
            revocations: 1,
        })
    }

    async fn history(&self, _: Namespace, _: AppName) -> Result<List<RevisionView>, ApiError> {
        Ok(List::new("Revision", Vec::new()))
    }

    async fn run(
        &self,
        namespace: Namespace,
        name: AppName,
        service: Option<ServiceName>,
    ) -> Result<Applied, ApiError> {
        Ok(Applied { action: "run ordered".to_owned(), ..self.restart(namespace, name, service).await? })
    }

    async fn runs(&self, filter: Filter) -> Result<List<codeco_protocol::api::RunView>, ApiError> {
        let runs = [run()].into_iter().filter(|run| filter.includes_app(&run.namespace, &run.app));
        Ok(List::new("Run", runs.collect()))
    }

    async fn scalers(
        &self,
        filter: Filter,
        _: Option<ServiceName>,
    ) -> Result<List<codeco_protocol::api::ScalerView>, ApiError> {
        let views =
            [super::fleet::scaler()].into_iter().filter(|it| filter.includes_app(&it.namespace, &it.app));
        Ok(List::new("Scaler", views.collect()))
    }

    async fn repin(&self, namespace: Namespace, name: AppName, _: Vec<String>) -> Result<Applied, ApiError> {
        Ok(Applied { action: "configured".to_owned(), ..self.restart(namespace, name, None).await? })
    }

    async fn restart(
        &self,
        namespace: Namespace,
        name: AppName,
        _: Option<ServiceName>,
    ) -> Result<Applied, ApiError> {
        Ok(Applied {
            namespace,
            name,
            action: "restarted".to_owned(),
            generation: 2,
            durable_on: 1,
            rolled_back: None,
            warnings: Vec::new(),
            shared_objects: Vec::new(),
        })
    }

    async fn follow_logs(&self, query: LogQuery, _: Option<LogMark>) -> Result<Vec<u8>, ApiError> {
        self.logs(query).await
    }

    async fn log_page(&self, _: ReplicaName, _: LogSelection) -> Result<LogPage, ApiError> {
        Ok(LogPage::default())
    }

    async fn tunnel(&self, _: ReplicaName, _: Target) -> Result<Tunnel, ApiError> {
        let body =
            serde_json::json!({"code": "node-outdated", "message": "its agent is of an earlier version"});
        Err(ApiError { status: 409, body: serde_json::from_value(body).unwrap() })
    }

    async fn exec(&self, _: ReplicaName, _: ExecStep) -> Result<ExecView, ApiError> {
        Ok(ExecView { exit_code: Some(0), ..ExecView::default() })
    }

    async fn forget_cluster(&self, _: ClusterName) -> Result<Vec<String>, ApiError> {
        Ok(Vec::new())
    }

    async fn apply(
        &self,
        apps: Vec<CodecoApp>,
        objects: Vec<GivenObject>,
        _: Option<u64>,
    ) -> Result<Vec<Applied>, ApiError> {
        for object in &objects {
            self.record(format!("take {}", object.name()));
        }
        let applied = |app: CodecoApp| {
            self.record(format!("apply {}/{}", app.metadata.namespace, app.metadata.name));
            Applied {
                namespace: app.metadata.namespace.parse().unwrap(),
                name: app.metadata.name.parse().unwrap(),
                action: "created".to_owned(),
                generation: 1,
                durable_on: 3,
                rolled_back: None,
                warnings: Vec::new(),
                shared_objects: Vec::new(),
            }
        };
        Ok(apps.into_iter().map(applied).collect())
    }

    async fn plan(&self, apps: Vec<CodecoApp>, _: Vec<GivenObject>) -> Result<Vec<PlanView>, ApiError> {
        if apps.len() > 1 {
            self.record(format!("plan {} apps together", apps.len()));
        }
        let plan_view = |app: CodecoApp| PlanView {
            differences: Vec::new(),
            namespace: app.metadata.namespace.parse().unwrap(),
            app: app.metadata.name.parse().unwrap(),
            generation: 2,
            changes: true,
            replicas: planned(),
            weeks: [("web".parse().unwrap(), usage::week())].into(),
            warnings: vec!["cluster edge-3 did not bid in time".to_owned()],
            shared_objects: Vec::new(),
        };
        Ok(apps.into_iter().map(plan_view).collect())
    }

    async fn node_maintenance(
        &self,
        cluster: ClusterName,
        node: NodeName,
        maintenance: Maintenance,
    ) -> Result<(), ApiError> {
        self.record(format!("upkeep {cluster}/{node} {maintenance:?}"));
        Ok(())
    }

    async fn cluster_drain(
        &self,
        cluster: ClusterName,
        drained: bool,
    ) -> Result<codeco_api::MaintenanceView, ApiError> {
        self.record(format!("drain {cluster} {drained}"));
        Ok(codeco_api::MaintenanceView { warnings: Vec::new() })
    }

    async fn cluster_lost(&self, cluster: ClusterName) -> Result<codeco_api::LostView, ApiError> {
        self.record(format!("lost {cluster}"));
        Ok(codeco_api::LostView { cluster, replicas: 3, warnings: Vec::new() })
    }

    async fn release_brake(&self, cluster: ClusterName) -> Result<BrakeView, ApiError> {
        self.record(format!("brake {cluster}"));
        Ok(BrakeView { cluster, replicas: Some(4), home: true, warnings: Vec::new() })
    }

    async fn rebalance(
        &self,
        cluster: ClusterName,
        moves: u32,
        apply: bool,
    ) -> Result<RebalanceView, ApiError> {
        self.record(format!("rebalance {cluster} {moves} {apply}"));
        Ok(rebalanced(cluster, apply))
    }

    async fn replace_electorate(&self, cluster: ClusterName, with: NodeName) -> Result<(), ApiError> {
        self.record(format!("electorate {cluster} {with}"));
        Ok(())
    }

    async fn take_over(&self, namespace: Namespace, name: AppName) -> Result<(), ApiError> {
        self.record(format!("take over {namespace}/{name}"));
        Ok(())
    }

    async fn delete(&self, namespace: Namespace, name: AppName) -> Result<(), ApiError> {
        self.record(format!("delete {namespace}/{name}"));
        // The application named `gone` does not exist.
        if name.as_str() != "gone" {
            return Ok(());
        }
        let body = ErrorBody {
            code: "not-found".to_owned(),
            message: "app/gone was not found in namespace default".to_owned(),
            object: Some("app/gone".to_owned()),
            next: Some("codeco get apps".to_owned()),
            details: Vec::new(),
            ask_at: None,
        };
        Err(ApiError { status: 404, body })
    }

    async fn replicas(&self, _: Filter) -> Result<List<ReplicaView>, ApiError> {
        Ok(List::new("Replica", self.app.lock().unwrap().clone().map_or_else(replicas, |(_, rows)| rows)))
    }

    async fn nodes(&self, filter: Filter) -> Result<List<NodeView>, ApiError> {
        if let Some(selector) = filter.selector {
            self.record(format!("nodes {selector}"));
        }
        let mut nodes = [self.more_nodes.lock().unwrap().clone(), nodes()].concat();
        nodes.retain(|node| filter.cluster.as_ref().is_none_or(|cluster| node.cluster == *cluster));
        Ok(List::new("Node", nodes))
    }

    async fn sources(
        &self,
        filter: Filter,
        confined_to: Vec<Namespace>,
    ) -> Result<codeco_api::scan::Scan<SourceView>, ApiError> {
        let mut sources = self.sources.lock().unwrap().clone();
        let is_named = |source: &SourceView, name: &String| source.class == *name || source.name() == *name;
        sources.retain(|source| filter.source.as_ref().is_none_or(|name| is_named(source, name)));
        sources.retain(|source| filter.node.as_ref().is_none_or(|node| source.nodes.contains(node)));
        for source in sources.iter_mut().filter(|_| !confined_to.is_empty()) {
            source.used_by.retain(|user| confined_to.contains(&user.namespace));
        }
        let first: usize = filter.continue_from.and_then(|token| token.parse().ok()).unwrap_or(0);
        Ok(Box::new(move |visit| {
            let end = sources
                .into_iter()
                .skip(first)
                .position(|source| visit(codeco_api::scan::Outline::new(source, None)).is_break());
            Ok(List {
                continue_from: end.map(|end| (first + end).to_string()),
                ..List::new("Source", Vec::new())
            })
        }))
    }

    fn silent_sites(&self) -> Vec<SilentSite> {
        vec![SilentSite { cluster: "edge-2".parse().unwrap(), age_ms: 420_000 }]
    }

    async fn clusters(&self, _: Filter) -> Result<List<ClusterView>, ApiError> {
        Ok(List::new("Cluster", vec![cluster()]))
    }

    async fn events(&self, _: Filter, _: Vec<Namespace>) -> Result<List<EventView>, ApiError> {
        Ok(List::new("Event", events()))
    }

    async fn decisions(&self, filter: Filter) -> Result<List<DecisionView>, ApiError> {
        if filter.replica.is_some() {
            self.record(format!("decisions {filter:?}"));
        }
        let mut old = node_decision();
        (old.at, old.reason) = (WallTime(ago(500)), "an older one".to_owned());
        let mut list = List::new("Decision", vec![node_decision(), cluster_decision(), old]);
        // Qualify node names with their cluster, as a real hub does.
        for decision in list.items.iter_mut().filter(|d| d.level == DecisionLevel::Node) {
            let candidates = decision.candidates.iter_mut().map(|candidate| &mut candidate.name);
            for name in candidates.chain(&mut decision.chosen).chain(&mut decision.runner_up) {
                *name = format!("edge-1/{name}");
            }
        }
        list.items.retain(|decision| filter.app.as_ref().is_none_or(|app| *app == decision.app));
        Ok(list)
    }

    async fn decision(
        &self,
        _: Namespace,
        _: codeco_protocol::ids::DecisionId,
    ) -> Result<DecisionView, ApiError> {
        Ok(node_decision())
    }

    async fn choices(&self, (.., service, _): ReplicaName) -> Result<(Choices, Vec<String>), ApiError> {
        let replica =
            replicas().into_iter().find(|it| it.service == service).unwrap_or_else(|| replicas().remove(0));
        Ok((Choices::of(replica, &self.decisions(Filter::default()).await?.items), Vec::new()))
    }

    async fn survey(&self, _: ReplicaName, _: Option<Place>) -> Result<Survey, ApiError> {
        Ok(Survey::default())
    }

    async fn actors(&self, _: Filter) -> Result<List<ActorView>, ApiError> {
        Ok(List::new("Actor", actors()))
    }

    async fn worst_actors(
        &self,
        cluster: Option<ClusterName>,
    ) -> Result<List<codeco_api::ActorGroupView>, ApiError> {
        self.record(format!("worst actors {cluster:?}"));
        Ok(List::new("ActorGroup", super::actors::groups()))
    }

    async fn actor_tree(&self, member: Option<String>) -> Result<codeco_api::ActorTreeView, ApiError> {
        self.record(format!("actor tree {member:?}"));
        Ok(super::actors::tree())
    }

    async fn restart_actor(&self, member: String, actor: String) -> Result<(), ApiError> {
        self.record(format!("restart {member} {actor}"));
        Ok(())
    }

    async fn models(&self, _: Filter) -> Result<List<ModelView>, ApiError> {
        Ok(List::new("Model", models()))
    }

    async fn model_versions(&self, _: Option<ClusterName>) -> Result<Vec<ModelVersionView>, ApiError> {
        Ok(super::models::versions())
    }

    async fn export_model(&self, _: Option<ClusterName>, _: Option<u64>) -> Result<ModelExport, ApiError> {
        Ok(super::models::export())
    }

    async fn restore_model(
        &self,
        _: Option<ClusterName>,
        version: Option<u64>,
    ) -> Result<ModelVersionView, ApiError> {
        Ok(super::models::restored(version))
    }

    async fn shadows(&self, _: Filter) -> Result<List<ShadowView>, ApiError> {
        Ok(List::new("Shadow", Vec::new()))
    }

    async fn logs(&self, query: LogQuery) -> Result<Vec<u8>, ApiError> {
        self.record(format!("logs {query:?}"));
        Ok(b"one\ntwo\xff\n".to_vec())
    }

    async fn join_tokens(&self) -> Vec<(codeco_transport::identity::TokenId, Role, WallTime)> {
        Vec::new()
    }

    async fn revoke_join_token(&self, _: codeco_transport::identity::TokenId) -> Result<bool, String> {
        Ok(false)
    }

    fn endpoints(&self) -> Vec<codeco_hub::api::EndpointView> {
        Vec::new()
    }

    async fn create_token(
        &self,
        scope: Role,
        ttl_seconds: u64,
        invitation: Invitation,
    ) -> Result<NewToken, ApiError> {
        let Invitation { members, founds } = invitation;
        let members_suffix = if members == 1 { String::new() } else { format!(" members {members}") };
        self.record(format!(
            "token {scope:?} {ttl_seconds}{members_suffix}{}",
            if founds { " founds" } else { "" }
        ));
        let hubs = vec!["127.0.0.1:7000".to_owned()];
        Ok(NewToken { token: "codeco1.abc".to_owned(), expires_at: NOW.0, hubs })
    }

    async fn panic_actor(&self, member: String, actor: String, times: u32) -> Result<(), ApiError> {
        self.record(format!("panic {member} {actor} {times}"));
        Ok(())
    }

    async fn channels(&self, filter: Filter) -> Result<List<TrafficView>, ApiError> {
        let mut channels = self.channels.lock().unwrap().clone();
        channels.retain(|channel| filter.includes_app(&channel.namespace, &channel.app));
        Ok(List::new("Channel", channels))
    }

    async fn service_endpoints(&self, _: Filter) -> Result<List<ServiceEndpointView>, ApiError> {
        Ok(List::new("ServiceEndpoint", Vec::new()))
    }

    async fn measure(&self, from: String, to: String) -> Result<BandwidthView, ApiError> {
        let to = serde_json::json!({ "node": to, "status": "Up", "via": "hub", "rttUs": 20_000 });
        let view = serde_json::json!({ "from": from, "to": to, "forward": 49_640_000, "spent": 900_000 });
        Ok(serde_json::from_value(view).unwrap())
    }

    async fn network(&self) -> std::sync::Arc<codeco_api::alto::Network> {
        self.network.get().cloned().unwrap_or_default()
    }

    async fn links(&self, _: Filter) -> Result<List<LinkView>, ApiError> {
        Ok(List::new("Link", links()))
    }

    async fn doctor(&self, filter: Filter) -> Result<DoctorView, ApiError> {
        self.record(format!("doctor {:?}", filter.node));
        let mut view = doctor();
        if filter.node.is_some() {
            view.checks.retain(|check| check.verdict == Verdict::Ok);
        }
        Ok(view)
    }

    async fn fault(&self, member: String, fault: FaultSpec) -> Result<(), ApiError> {
        self.record(format!("fault {member} {fault:?}"));
        Ok(())
    }

    async fn leave_node(&self, cluster: ClusterName, node: NodeName) -> Result<(), ApiError> {
        self.record(format!("leave {cluster}/{node}"));
        Ok(())
    }

    async fn forget_node(
        &self,
        cluster: ClusterName,
        node: NodeName,
        forced: bool,
    ) -> Result<Vec<String>, ApiError> {
        self.record(format!("forget {cluster}/{node} {forced}"));
        Ok(vec!["node edge-1/c is not connected".to_owned()])
    }
}
