//! The interface between the API server and the member behind it. It keeps the API server independent of
//! actors.

use async_trait::async_trait;
use codeco_fabric::tunnel::Tunnel;
use codeco_placement::ledger::Maintenance;
use codeco_protocol::api::{
    ActorView, AppView, BandwidthView, CaView, CertView, ClassDocument, ClusterView, CodecoApp, DecisionView,
    DoctorView, ErrorBody, EventView, ExecStep, ExecView, LinkView, List, LogMark, LogPage, LogSelection,
    ModelExport, ModelVersionView, ModelView, NodeUsageView, NodeView, PlanView, RecommendationView,
    ReplicaUsageView, ReplicaView, RevisionView, RevokedView, RunView, ScalerView, ServiceEndpointView,
    ServiceUsageView, ShadowView, SilentSite, SourceView, TrafficView, ValuesView,
};
use codeco_protocol::ids::{AppName, ClusterName, DecisionId, Namespace, NodeName, Role, ServiceName};
use codeco_protocol::objects::GivenObject;
use codeco_protocol::tunnel::Target;
use codeco_protocol::units::WallTime;
use codeco_transport::identity::{Invitation, TokenId};
use serde::{Deserialize, Serialize};

use crate::reasons::{Choices, Place, Survey};
use crate::scan::Scan;
use crate::{BrakeView, EndpointView, FaultSpec, LostView, MaintenanceView, RebalanceView};

/// Maximum number of sources in one page.
pub const SOURCES_PAGE_MAX: u32 = 1_000;

/// An error with the HTTP status it is answered with.
#[derive(Debug, Clone)]
pub struct ApiError {
    /// HTTP status.
    pub status: u16,
    /// The response body.
    pub body: ErrorBody,
}

/// Result of applying one document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Applied {
    /// Namespace of the application.
    pub namespace: Namespace,
    /// Name of the application.
    pub name: AppName,
    /// `created`, `configured` or `unchanged`, as in kubectl.
    pub action: String,
    /// Generation of the specification.
    pub generation: u64,
    /// Number of members that have persisted the specification.
    pub durable_on: u32,
    /// The automatic rollback that has withdrawn this manifest. Only its numbers of replicas were applied then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_back: Option<codeco_protocol::api::RolledBack>,
    /// Other applications that keep their own content of a ConfigMap or Secret in the request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_objects: Vec<codeco_protocol::api::SharedObject>,
    /// Warnings about fields without effect and values that are probably mistakes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A new join token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct NewToken {
    /// The token, to be given to `codeco agent --join`.
    pub token: String,
    /// Expiry time in milliseconds since 1970.
    pub expires_at: u64,
    /// Addresses at which the hub can be joined.
    pub hubs: Vec<String>,
}

/// Selects the objects that a query returns. Absent fields do not filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Filter {
    /// Only of this namespace.
    pub namespace: Option<Namespace>,
    /// Only of this application.
    pub app: Option<AppName>,
    /// Only of this cluster.
    pub cluster: Option<ClusterName>,
    /// Only of this node.
    pub node: Option<NodeName>,
    /// Maximum number of results: the newest events, decisions or runs, or one page of another list.
    pub limit: Option<u32>,
    /// The token with which the previous page ended; empty for the first page.
    #[serde(rename = "continue")]
    pub continue_from: Option<String>,
    /// Only nodes whose labels or facts match this Kubernetes selector.
    pub selector: Option<String>,
    /// Only decisions about this replica: `SERVICE-INDEX`.
    pub replica: Option<String>,
    /// Only the sources of this class, or this one source: `CLASS` or `CLASS/ID`.
    pub source: Option<String>,
    /// Only entries from this time on, in milliseconds since 1970.
    pub since: Option<u64>,
    /// Only applications, replicas, nodes or clusters with this phase or status, or events of this type, in any case.
    /// `down` is every node that is not ready.
    pub state: Option<String>,
    /// Only those of them that have this text in their name, labels or message, in any case.
    pub search: Option<String>,
}

impl Filter {
    /// Returns `true` if the filter includes this application.
    #[must_use]
    pub fn includes_app(&self, namespace: &Namespace, app: &AppName) -> bool {
        self.namespace.as_ref().is_none_or(|wanted| wanted == namespace)
            && self.app.as_ref().is_none_or(|wanted| wanted == app)
    }
}

/// The user-facing name of a replica: namespace, application, service and index.
pub type ReplicaName = (Namespace, AppName, ServiceName, u32);

/// A replica's log to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogQuery {
    /// Namespace of the application.
    pub namespace: Namespace,
    /// The application.
    pub app: AppName,
    /// The service.
    pub service: ServiceName,
    /// Index of the replica.
    pub index: u32,
    /// Name of the container; `None` selects the first.
    pub container: Option<String>,
    /// Maximum number of bytes from the end of the log.
    pub tail_bytes: u32,
}

/// The fleet behind the API. Every method has a deadline of its own; members that do not answer in time are
/// named in the warnings of the list, never silently missing.
#[async_trait]
pub trait Fleet: crate::feed::Feed {
    /// Lists applications.
    async fn apps(&self, filter: Filter) -> Result<List<AppView>, ApiError>;
    /// Lists manifests as their homes store them. They are not validated: an earlier version may have
    /// accepted a manifest that this one refuses.
    async fn manifests(&self, filter: Filter) -> Result<List<serde_json::Value>, ApiError>;
    /// The last versions of an application, oldest first.
    async fn history(&self, namespace: Namespace, name: AppName) -> Result<List<RevisionView>, ApiError>;
    /// Replaces the copies of an application, or of one service, no faster than their disruption budget
    /// allows.
    async fn restart(
        &self,
        namespace: Namespace,
        name: AppName,
        service: Option<ServiceName>,
    ) -> Result<Applied, ApiError>;
    /// Pins `images`, or all tags if it is empty, to the digests that their registries name now.
    async fn repin(
        &self,
        namespace: Namespace,
        name: AppName,
        images: Vec<String>,
    ) -> Result<Applied, ApiError>;
    /// Has the jobs of an application, or one of them, run once more.
    async fn run(
        &self,
        namespace: Namespace,
        name: AppName,
        service: Option<ServiceName>,
    ) -> Result<Applied, ApiError>;
    /// Lists the recent runs of jobs, oldest first.
    async fn runs(&self, filter: Filter) -> Result<List<RunView>, ApiError>;
    /// Lists scalers. With `plotted` it lists only those of that service, each with its plot.
    async fn scalers(
        &self,
        filter: Filter,
        plotted: Option<ServiceName>,
    ) -> Result<List<ScalerView>, ApiError>;
    /// Creates or updates applications, in their order. An error names those that were applied before it. Of
    /// `objects`, each application takes those that it names or lists. With `if_generation`, only an application of that
    /// generation is updated.
    async fn apply(
        &self,
        apps: Vec<CodecoApp>,
        objects: Vec<GivenObject>,
        if_generation: Option<u64>,
    ) -> Result<Vec<Applied>, ApiError>;
    /// Fails if a Kubernetes object owns the application. By default there are no objects.
    fn ensure_no_object(&self, _namespace: &str, _name: &str) -> Result<(), ApiError> {
        Ok(())
    }
    /// Saves that an application was changed past its Kubernetes object, so that the change stands until the
    /// object's next one.
    async fn note_bypass(&self, _namespace: &str, _name: &str, _reason: &str) -> Result<(), ApiError> {
        Ok(())
    }
    /// Returns the changes that an apply would make, without making them.
    async fn plan(&self, apps: Vec<CodecoApp>, objects: Vec<GivenObject>) -> Result<Vec<PlanView>, ApiError>;
    /// Cordons, drains or uncordons a node.
    async fn node_maintenance(
        &self,
        cluster: ClusterName,
        node: NodeName,
        maintenance: Maintenance,
    ) -> Result<(), ApiError>;
    /// Drains a cluster, or lets it accept replicas again, at every home.
    async fn cluster_drain(&self, cluster: ClusterName, drained: bool) -> Result<MaintenanceView, ApiError>;
    /// Tells every home an operator's assertion that nothing runs in a cluster any more.
    async fn cluster_lost(&self, cluster: ClusterName) -> Result<LostView, ApiError>;
    /// Releases the brakes of a cluster's lead and of the homes: an operator asserts that the missing nodes,
    /// or the missing cluster itself, are gone.
    async fn release_brake(&self, cluster: ClusterName) -> Result<BrakeView, ApiError>;
    /// Plans at most `moves` moves of a cluster's copies to better nodes, and starts them if `apply` is set.
    async fn rebalance(
        &self,
        cluster: ClusterName,
        moves: u32,
        apply: bool,
    ) -> Result<RebalanceView, ApiError>;
    /// Makes a node the only voter of its cluster, after a majority of the voters is permanently lost.
    async fn replace_electorate(&self, cluster: ClusterName, with: NodeName) -> Result<(), ApiError>;
    /// Makes this hub the home of an application whose home will not return.
    async fn take_over(&self, namespace: Namespace, name: AppName) -> Result<(), ApiError>;
    /// Starts the deletion of an application.
    async fn delete(&self, namespace: Namespace, name: AppName) -> Result<(), ApiError>;
    /// Lists replicas.
    async fn replicas(&self, filter: Filter) -> Result<List<ReplicaView>, ApiError>;
    /// Lists the live use of copies.
    async fn replica_usage(&self, filter: Filter) -> Result<List<ReplicaUsageView>, ApiError>;
    /// Lists the live use of services.
    async fn service_usage(&self, filter: Filter) -> Result<List<ServiceUsageView>, ApiError>;
    /// Lists the live use of the copies on each node.
    async fn node_usage(&self, filter: Filter) -> Result<List<NodeUsageView>, ApiError>;
    /// Lists the requests that would suit each service.
    async fn recommendations(&self, filter: Filter) -> Result<List<RecommendationView>, ApiError>;
    /// Lists nodes.
    async fn nodes(&self, filter: Filter) -> Result<List<NodeView>, ApiError>;
    /// Prepares a scan of sources, cluster by cluster, which ignores the filter's `limit`. Unless `confined_to` is
    /// empty, it has only the classes that those namespaces may use, and their copies.
    async fn sources(
        &self,
        filter: Filter,
        confined_to: Vec<Namespace>,
    ) -> Result<Scan<SourceView>, ApiError>;
    /// Returns the clusters of which no node is heard.
    fn silent_sites(&self) -> Vec<SilentSite>;
    /// Lists clusters.
    async fn clusters(&self, filter: Filter) -> Result<List<ClusterView>, ApiError>;
    /// Events, oldest first.
    async fn events(&self, filter: Filter, confined_to: Vec<Namespace>) -> Result<List<EventView>, ApiError>;
    /// Decisions about an application's replicas, newest first.
    async fn decisions(&self, filter: Filter) -> Result<List<DecisionView>, ApiError>;
    /// Returns the decision with this id, if it is about this namespace.
    async fn decision(&self, namespace: Namespace, id: DecisionId) -> Result<DecisionView, ApiError>;
    /// Returns a replica with the decisions about it, and warnings about those that are missing.
    async fn choices(&self, replica: ReplicaName) -> Result<(Choices, Vec<String>), ApiError>;
    /// Asks one place, or else the clusters that are allowed, about the filters that they fail for a replica now.
    async fn survey(&self, replica: ReplicaName, only: Option<Place>) -> Result<Survey, ApiError>;
    /// Actors of all members, or of one node.
    async fn actors(&self, filter: Filter) -> Result<List<ActorView>, ApiError>;
    /// Ranks the actors of all members, or of one cluster, the worst first.
    async fn worst_actors(
        &self,
        cluster: Option<ClusterName>,
    ) -> Result<List<crate::ActorGroupView>, ApiError>;
    /// Returns the actors of a member, by default of this one, with their past.
    async fn actor_tree(&self, member: Option<String>) -> Result<crate::ActorTreeView, ApiError>;
    /// Has an actor restarted for an operator.
    async fn restart_actor(&self, member: String, actor: String) -> Result<(), ApiError>;
    /// Lists forecast models, and each cluster's gate, which decides whether their forecasts are used.
    async fn models(&self, filter: Filter) -> Result<List<ModelView>, ApiError>;
    /// Lists the versions of the load model at the lead of a cluster, or else at this hub or this node's lead.
    async fn model_versions(&self, cluster: Option<ClusterName>) -> Result<Vec<ModelVersionView>, ApiError>;
    /// Returns one of them, by default the current one, with its weights.
    async fn export_model(
        &self,
        cluster: Option<ClusterName>,
        version: Option<u64>,
    ) -> Result<ModelExport, ApiError>;
    /// Makes the weights of one of them active under a new version, by default those of the current one's parent.
    async fn restore_model(
        &self,
        cluster: Option<ClusterName>,
        version: Option<u64>,
    ) -> Result<ModelVersionView, ApiError>;
    /// Lists the placements that leads would have chosen for pods that other schedulers place.
    async fn shadows(&self, filter: Filter) -> Result<List<ShadowView>, ApiError>;
    /// A log, as raw bytes.
    async fn logs(&self, query: LogQuery) -> Result<Vec<u8>, ApiError>;
    /// Reads a log from the position `after` on. Returns a line with the next such position (a "mark"), then
    /// the bytes.
    async fn follow_logs(&self, query: LogQuery, after: Option<LogMark>) -> Result<Vec<u8>, ApiError>;
    /// Starts a command in a replica, or continues with one that was started, as `step` says.
    async fn exec(&self, replica: ReplicaName, step: ExecStep) -> Result<ExecView, ApiError>;
    /// Reads a page of a log.
    async fn log_page(&self, replica: ReplicaName, selection: LogSelection) -> Result<LogPage, ApiError>;
    /// Opens a tunnel to a replica.
    async fn tunnel(&self, replica: ReplicaName, target: Target) -> Result<Tunnel, ApiError>;
    /// Declares a cluster lost and removes its nodes; refused while any of them answers. Returns a warning
    /// for each member that may still list them.
    async fn forget_cluster(&self, cluster: ClusterName) -> Result<Vec<String>, ApiError>;
    /// Creates a join token for a hub or for nodes of a cluster. The invitation may make the first node that
    /// joins the first voter of a new electorate.
    async fn create_token(
        &self,
        scope: Role,
        ttl_seconds: u64,
        invitation: Invitation,
    ) -> Result<NewToken, ApiError>;
    /// Lists the id, role and end of each join token that can still be used.
    async fn join_tokens(&self) -> Vec<(TokenId, Role, WallTime)>;
    /// Closes a join token. Returns `false` if none with this id is open.
    async fn revoke_join_token(&self, id: TokenId) -> Result<bool, String>;
    /// Lists agents whose API other machines can reach, the most useful first.
    fn endpoints(&self) -> Vec<EndpointView>;
    /// Returns the private clusters, and what leaves them.
    async fn privacy(&self, filter: Filter) -> codeco_protocol::api::PrivacyView;
    /// Returns the fleet's rules.
    fn rules(&self) -> crate::RulesView;
    /// Signs and spreads new rules, or their removal.
    async fn replace_rules(
        &self,
        rules: Option<codeco_protocol::api::FleetRules>,
        dry_run: bool,
    ) -> Result<crate::RulesView, ApiError>;
    /// Returns the classes of sources.
    fn source_classes(&self) -> crate::KnownClasses;
    /// Signs and spreads new or changed classes of sources.
    async fn apply_classes(&self, classes: Vec<ClassDocument>) -> Result<crate::ClassesChanged, ApiError>;
    /// Returns what `apply_classes` would, and changes nothing.
    async fn plan_classes(&self, classes: Vec<ClassDocument>) -> Result<crate::ClassesChanged, ApiError>;
    /// Deletes a source class; refused while an application needs it.
    async fn delete_class(&self, name: String) -> Result<crate::ClassesChanged, ApiError>;
    /// Computes the freshness, compliance and portability of an application's services.
    async fn values(&self, namespace: Namespace, name: AppName) -> Result<List<ValuesView>, ApiError>;
    /// Reads the audit trail of a node.
    async fn audit_of(
        &self,
        node: String,
        query: crate::AuditQuery,
    ) -> Result<Vec<crate::AuditEntry>, ApiError>;
    /// Certificates of all members known.
    async fn certs(&self, filter: Filter) -> Result<List<CertView>, ApiError>;
    /// Revokes a member, named as `CLUSTER/NODE` or by its id, or one certificate, named by its serial
    /// number.
    async fn revoke(&self, target: String) -> Result<RevokedView, ApiError>;
    /// Begins a hand-over of the fleet to a new certificate authority.
    async fn rotate_ca(&self) -> Result<CaView, ApiError>;
    /// Returns the authority and the progress of a hand-over.
    async fn ca(&self) -> Result<CaView, ApiError>;
    /// Makes an actor panic: `times` messages in a row, for tests of supervision. Only where faults are
    /// enabled.
    async fn panic_actor(&self, member: String, actor: String, times: u32) -> Result<(), ApiError>;
    /// Lists links between members: measured, or estimated if there is no measurement.
    async fn links(&self, filter: Filter) -> Result<List<LinkView>, ApiError>;
    /// Lists the channels that agents carry, at each sender's node.
    async fn channels(&self, filter: Filter) -> Result<List<TrafficView>, ApiError>;
    /// Lists the addresses of copies and of exposed ports.
    async fn service_endpoints(&self, filter: Filter) -> Result<List<ServiceEndpointView>, ApiError>;
    /// Measures the bandwidth between two nodes.
    async fn measure(&self, from: String, to: String) -> Result<BandwidthView, ApiError>;
    /// Returns the network as ALTO shows it.
    async fn network(&self) -> std::sync::Arc<crate::alto::Network>;
    /// Runs the health checks of members.
    async fn doctor(&self, filter: Filter) -> Result<DoctorView, ApiError>;
    /// Injects a fault into a member's process or network. Only where faults are enabled.
    async fn fault(&self, member: String, fault: FaultSpec) -> Result<(), ApiError>;
    /// Stops a drained node permanently; it must have no copies left. Removing the node is a separate
    /// request.
    async fn leave_node(&self, cluster: ClusterName, node: NodeName) -> Result<(), ApiError>;
    /// Removes a node permanently; refused while it answers. Returns a warning for each member that may still
    /// list it.
    async fn forget_node(
        &self,
        cluster: ClusterName,
        node: NodeName,
        forced: bool,
    ) -> Result<Vec<String>, ApiError>;
}
