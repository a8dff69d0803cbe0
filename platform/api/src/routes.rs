//! The table of routes. The router, the guard, the command line's client, `docs/reference/api.md` and
//! `docs/openapi.json` all follow from it.
//!
//! A row has a sentence for the reference, and then:
//!
//! ```text
//! NAME = METHOD "/path", credential, effect, scope, [commands that use it],
//!     handler(path: TYPE, query: TYPE, body: TYPE) -> ANSWER;
//! ```

use codeco_fabric::evidence::{AuditEntry, AuditQuery};
use codeco_protocol::api::ApiRole::{Admin, Operator, Viewer};
use codeco_protocol::api::{
    ActorView, AppView, BandwidthView, CaView, CertView, ClassDocument, ClusterView, DecisionView,
    DoctorView, EventView, ExecStep, ExecView, LinkView, List, LogPage, LogSelection, ModelExport,
    ModelVersionView, ModelView, NodeUsageView, NodeView, PlanView, RecommendationView, ReplicaUsageView,
    ReplicaView, RevisionView, RevokedView, RunView, ScalerView, ServiceEndpointView, ServiceUsageView,
    ShadowView, SourceView, TrafficView, ValuesView,
};
use codeco_protocol::ids::{AppName, ClusterName, DecisionId, Namespace, NodeName, ServiceName};
use codeco_protocol::tunnel::StreamedCommand;

use crate::actor_views::{
    ActorGroupView, ActorTreeQuery, ActorTreeView, RestartActorRequest, WorstActorsQuery,
};
use crate::alto_routes::AltoRequest;
use crate::app_routes::Manifests;
use crate::bypass::BypassQuery;
use crate::feed::{
    AppRow, ChangesQuery, ChangesView, NodeRow, ReplicaRow, RowQuery, SummaryQuery, SummaryView, WatchQuery,
    WhoAmIView,
};
use crate::feed_routes::Updates;
use crate::fleet::{Applied, Filter, NewToken, ReplicaName};
use crate::graph::GraphView;
use crate::reasons::{PlacementView, WhatIfQuery, WhatIfView, WhyNotQuery, WhyNotView};
use crate::route::Effect::{Changes, Reads, Reveals};
use crate::route::Needs::{SignInOr, Token};
use crate::route::Scope::{AnyNamespace, EachObject, NamespaceInPath, NamespaceInQuery, WholeFleet};
use crate::route::table;
use crate::tunnel_routes::{ForwardRequest, Switched};
use crate::{
    Accepted, AltoDocument, AltoUpdates, ApiAuthorityView, ApiTokenRequest, BrakeView, ClassesChanged,
    ClassesRequest, DevicePoll, DeviceProgress, DevicePrompt, Done, ElectorateRequest, EndpointView,
    FaultRequest, ForgetRequest, ForgetResponse, LogBytes, LostView, MaintenanceRequest, MaintenanceView,
    MeasureRequest, ModelVersionQuery, ModelsQuery, NewApiToken, OpenApi, PanicRequest, RebalanceQuery,
    RebalanceView, RepinRequest, RestartRequest, RevokeRequest, RulesRequest, RulesView, RunRequest,
    Selection, SignInView, TailQuery, TargetGroup, TokenRequest, TokenView, VersionView,
};

table! {
    "Summary and changes" {
        /// Sums up the fleet as it is, or as it was `at` a time: counts, clusters, troubles and the last changes.
        SHOW_SUMMARY = GET "/summary", Token(Viewer), Reads, EachObject, ["status"],
            feed_routes::summary(query: SummaryQuery) -> SummaryView;

        /// Lists the health of applications, now or `at` a time.
        LIST_APP_ROWS = GET "/summary/apps", Token(Viewer), Reads, EachObject, [],
            feed_routes::apps(query: RowQuery) -> List<AppRow>;

        /// Lists the status of nodes, now or `at` a time.
        LIST_NODE_ROWS = GET "/summary/nodes", Token(Viewer), Reads, AnyNamespace, [],
            feed_routes::nodes(query: RowQuery) -> List<NodeRow>;

        /// Lists the places and phases of replicas, now or `at` a time.
        LIST_REPLICA_ROWS = GET "/summary/replicas", Token(Viewer), Reads, EachObject, [],
            feed_routes::replicas(query: RowQuery) -> List<ReplicaRow>;

        /// Lists changes of state, newest first.
        LIST_CHANGES = GET "/changes", Token(Viewer), Reads, EachObject, ["get changes"],
            feed_routes::changes(query: ChangesQuery) -> ChangesView;

        /// Streams the changes of the summary, from the cursor `after` on.
        WATCH = GET "/watch", Token(Viewer), Reads, EachObject, ["get changes --watch"],
            feed_routes::watch(query: WatchQuery) -> Updates;

        /// Returns the caller's name, role and limits, and the member that answers.
        WHO_AM_I = GET "/whoami", Token(Viewer), Reads, AnyNamespace, [],
            feed_routes::who_am_i() -> WhoAmIView;
    }

    "Applications" {
        /// Lists applications.
        LIST_APPS = GET "/apps", Token(Viewer), Reads, NamespaceInQuery, ["get apps"],
            app_routes::list(query: Selection) -> List<AppView>;

        /// Creates or updates applications. A source class among them comes first, and its change needs an admin.
        APPLY = POST "/apps", Token(Operator), Changes, EachObject, ["apply"],
            app_routes::apply(query: BypassQuery, body: Manifests) -> Vec<Applied>;

        /// Returns the changes that applying would make.
        PLAN = POST "/plan", Token(Operator), Reveals, EachObject, ["plan"],
            app_routes::plan(body: Manifests) -> Vec<PlanView>;

        /// Begins to delete an application. The deletion continues after the answer.
        DELETE_APP = DELETE "/apps/{namespace}/{name}", Token(Operator), Changes, NamespaceInPath, ["delete"],
            app_routes::delete(path: (Namespace, AppName), query: BypassQuery) -> Accepted;

        /// Replaces the copies of an application, or of one service.
        RESTART_APP = POST "/apps/{namespace}/{name}/restart", Token(Operator), Changes, NamespaceInPath, ["restart"],
            app_routes::restart(path: (Namespace, AppName), body: RestartRequest) -> Applied;

        /// Pins the tags of an application's images to the digests that their registries name now.
        REPIN_APP = POST "/apps/{namespace}/{name}/repin", Token(Operator), Changes, NamespaceInPath, ["repin"],
            app_routes::repin(path: (Namespace, AppName), body: RepinRequest) -> Applied;

        /// Runs the jobs of an application, or one of them, once more. A run under way ends first.
        RUN_APP = POST "/apps/{namespace}/{name}/run", Token(Operator), Changes, NamespaceInPath, ["run"],
            app_routes::run(path: (Namespace, AppName), body: RunRequest) -> Applied;

        /// Computes the freshness, compliance and portability of an application's services. It asks the leaders.
        LIST_VALUES = GET "/apps/{namespace}/{name}/values", Token(Viewer), Reads, NamespaceInPath, ["describe"],
            app_routes::values(path: (Namespace, AppName)) -> List<ValuesView>;

        /// Lists manifests as their homes store them. Their variables may hold passwords.
        LIST_MANIFESTS = GET "/manifests", Token(Operator), Reveals, NamespaceInQuery, ["get apps -o manifest"],
            app_routes::manifests(query: Filter) -> List<serde_json::Value>;

        /// Lists the recent manifests of an application, oldest first.
        LIST_REVISIONS = GET "/history/{namespace}/{name}", Token(Operator), Reveals, NamespaceInPath, ["history"],
            app_routes::history(path: (Namespace, AppName)) -> List<RevisionView>;

        /// Makes this hub the home of an application whose home will not return.
        TAKE_OVER = POST "/homes/{namespace}/{name}", Token(Admin), Changes, WholeFleet, ["take-over"],
            app_routes::take_over(path: (Namespace, AppName)) -> Done;

        /// Lists replicas.
        LIST_REPLICAS = GET "/replicas", Token(Viewer), Reads, NamespaceInQuery, ["get replicas"],
            app_routes::replicas(query: Selection) -> List<ReplicaView>;

        /// Lists the addresses and ports of replicas, and those at which services are exposed.
        LIST_SERVICE_ENDPOINTS = GET "/service-endpoints", Token(Viewer), Reads, NamespaceInQuery, ["get endpoints"],
            endpoint_routes::list(query: Filter) -> List<ServiceEndpointView>;

        /// Lists those of TCP as targets for Prometheus' `http_sd_configs`.
        LIST_TARGETS = GET "/service-endpoints/prometheus", Token(Viewer), Reads, NamespaceInQuery, [],
            endpoint_routes::targets(query: Filter) -> Vec<TargetGroup>;

        /// Returns the graph of sources, services, channels and places, of a `namespace`, an `app` or a `cluster`.
        SHOW_GRAPH = GET "/graph", Token(Viewer), Reads, NamespaceInQuery, ["graph"],
            graph::show(query: Filter) -> GraphView;

        /// Lists the recent runs of jobs, oldest first.
        LIST_RUNS = GET "/runs", Token(Viewer), Reads, NamespaceInQuery, ["get runs"],
            app_routes::runs(query: Filter) -> List<RunView>;

        /// Lists the scalers: one for each scaled service in each cluster.
        LIST_SCALERS = GET "/scalers", Token(Viewer), Reads, NamespaceInQuery, ["get scalers"],
            app_routes::scalers(query: Filter) -> List<ScalerView>;

        /// Lists the scalers of one service, each with its past load, its forecast and its numbers of replicas.
        LIST_SCALER_PLOTS = GET "/scalers/{namespace}/{app}/{service}", Token(Viewer), Reads, NamespaceInPath, [],
            app_routes::scaler_plots(path: (Namespace, AppName, ServiceName)) -> List<ScalerView>;

        /// Lists decisions about replicas, newest first.
        LIST_DECISIONS = GET "/decisions", Token(Viewer), Reads, NamespaceInQuery, ["get decisions", "explain"],
            app_routes::decisions(query: Filter) -> List<DecisionView>;

        /// Returns one decision.
        SHOW_DECISION = GET "/decisions/{namespace}/{id}", Token(Viewer), Reads, NamespaceInPath, [],
            placement_routes::decision(path: (Namespace, DecisionId)) -> DecisionView;

        /// Returns the choices that put a replica where it is. For one that waits, the leaders evaluate their nodes
        /// now.
        SHOW_PLACEMENT = GET "/placements/{namespace}/{app}/{service}/{index}", Token(Viewer), Reads, NamespaceInPath,
            ["explain"],
            placement_routes::show(path: ReplicaName) -> PlacementView;

        /// Says why a replica is not in one cluster, or on one node.
        WHY_NOT = GET "/placements/{namespace}/{app}/{service}/{index}/why-not", Token(Viewer), Reads, NamespaceInPath,
            ["explain --why-not"],
            placement_routes::why_not(path: ReplicaName, query: WhyNotQuery) -> WhyNotView;

        /// Repeats a replica's recorded choice with another profile, or without one place. Nothing moves.
        WHAT_IF = GET "/placements/{namespace}/{app}/{service}/{index}/what-if", Token(Viewer), Reads, NamespaceInPath,
            ["explain --if-profile", "explain --without"],
            placement_routes::what_if(path: ReplicaName, query: WhatIfQuery) -> WhatIfView;

        /// Returns the end of a replica's log, by default the whole lines in its last 64 KiB.
        READ_LOG = GET "/logs/{namespace}/{app}/{service}/{index}", Token(Viewer), Reveals, NamespaceInPath, ["logs"],
            app_routes::logs(path: ReplicaName, query: TailQuery) -> LogBytes;

        /// Returns a page of a replica's log: of all that its node keeps, since a time, or of the run before.
        READ_LOG_PAGE = GET "/logs/{namespace}/{app}/{service}/{index}/page", Token(Viewer), Reveals, NamespaceInPath, ["logs"],
            app_routes::log_page(path: ReplicaName, query: LogSelection) -> LogPage;

        /// Runs a command in a replica, with input and a terminal if it asks for them. The connection becomes a tunnel.
        STREAM_EXEC = POST "/exec/{namespace}/{app}/{service}/{index}/stream", Token(Admin), Changes, WholeFleet, ["exec"],
            tunnel_routes::exec(path: ReplicaName, body: StreamedCommand) -> Switched;

        /// Connects to a TCP port of a replica. The connection becomes a tunnel.
        FORWARD_PORT = POST "/port-forward/{namespace}/{app}/{service}/{index}/{port}", Token(Operator), Reveals, NamespaceInPath,
            ["port-forward"],
            tunnel_routes::forward(path: (Namespace, AppName, ServiceName, u32, u16), body: ForwardRequest) -> Switched;

        /// Runs `{"command": [WORD…]}` in a replica. `{"session": N}` then fetches more output.
        EXEC = POST "/exec/{namespace}/{app}/{service}/{index}", Token(Admin), Changes, WholeFleet, ["exec"],
            app_routes::exec(path: ReplicaName, body: ExecStep) -> ExecView;
    }

    "Use" {
        /// Lists the live use of copies, as their nodes measure it.
        LIST_USAGE = GET "/usage", Token(Viewer), Reads, NamespaceInQuery, ["get usage"],
            usage_routes::replicas(query: Filter) -> List<ReplicaUsageView>;

        /// Lists the live use of services.
        LIST_SERVICE_USAGE = GET "/usage/services", Token(Viewer), Reads, NamespaceInQuery, ["get usage --by service"],
            usage_routes::services(query: Filter) -> List<ServiceUsageView>;

        /// Lists the live use of the copies on each node.
        LIST_NODE_USAGE = GET "/usage/nodes", Token(Viewer), Reads, WholeFleet, ["get usage --by node"],
            usage_routes::nodes(query: Filter) -> List<NodeUsageView>;

        /// Lists the learned week of each service, and the requests that it suggests. `limit` counts applications.
        LIST_RECOMMENDATIONS = GET "/recommendations", Token(Viewer), Reads, NamespaceInQuery, ["recommend"],
            usage_routes::recommendations(query: Filter) -> List<RecommendationView>;
    }

    "Nodes and clusters" {
        /// Lists nodes.
        LIST_NODES = GET "/nodes", Token(Viewer), Reads, EachObject, ["get nodes"],
            cluster_routes::nodes(query: Selection) -> List<NodeView>;

        /// Lists the devices and streams that nodes can reach, at most 1,000 in a page.
        LIST_SOURCES = GET "/sources", Token(Viewer), Reads, EachObject, ["get sources"],
            source_routes::list(query: Selection) -> List<SourceView>;

        /// Lists the source classes, as they were applied.
        LIST_CLASSES = GET "/source-classes", Token(Viewer), Reads, EachObject, ["get sourceclasses"],
            class_routes::list() -> List<ClassDocument>;

        /// Creates or replaces source classes.
        APPLY_CLASSES = POST "/source-classes", Token(Admin), Changes, WholeFleet, ["apply", "plan"],
            class_routes::apply(body: ClassesRequest) -> ClassesChanged;

        /// Deletes a source class that no application needs.
        DELETE_CLASS = DELETE "/source-classes/{name}", Token(Admin), Changes, WholeFleet, ["delete"],
            class_routes::delete(path: String) -> ClassesChanged;

        /// Sets a node to `open`, `cordoned` or `draining`.
        MAINTAIN_NODE = POST "/nodes/{cluster}/{node}/upkeep", Token(Admin), Changes, WholeFleet,
            ["uncordon", "cordon", "drain"],
            cluster_routes::maintain_node(path: (ClusterName, NodeName), body: MaintenanceRequest) -> Done;

        /// Stops a drained node permanently.
        LEAVE_NODE = POST "/nodes/{cluster}/{node}/leave", Token(Admin), Changes, WholeFleet, ["node leave"],
            cluster_routes::leave_node(path: (ClusterName, NodeName)) -> Done;

        /// Removes a node that no longer answers.
        FORGET_NODE = POST "/nodes/{cluster}/{node}/forget", Token(Operator), Changes, WholeFleet, ["node forget"],
            cluster_routes::forget_node(path: (ClusterName, NodeName), body: ForgetRequest) -> ForgetResponse;

        /// Lists clusters.
        LIST_CLUSTERS = GET "/clusters", Token(Viewer), Reads, AnyNamespace, ["get clusters"],
            cluster_routes::list(query: Filter) -> List<ClusterView>;

        /// Sets a cluster to `open` or `draining`, at every home.
        MAINTAIN_CLUSTER = POST "/clusters/{cluster}/upkeep", Token(Admin), Changes, WholeFleet, ["uncordon", "drain"],
            cluster_routes::maintain(path: ClusterName, body: MaintenanceRequest) -> MaintenanceView;

        /// Declares to every home that nothing runs in a cluster any more.
        DECLARE_CLUSTER_LOST = POST "/clusters/{cluster}/lost", Token(Admin), Changes, WholeFleet, ["cluster lost"],
            cluster_routes::lost(path: ClusterName) -> LostView;

        /// Declares a cluster lost, and removes its nodes.
        FORGET_CLUSTER = POST "/clusters/{cluster}/forget", Token(Admin), Changes, WholeFleet, ["cluster forget"],
            cluster_routes::forget(path: ClusterName) -> ForgetResponse;

        /// Declares that the missing nodes of a cluster, or the missing cluster, are gone.
        RELEASE_BRAKE = POST "/clusters/{cluster}/brake/release", Token(Operator), Changes, WholeFleet,
            ["brake release"],
            cluster_routes::release_brake(path: ClusterName) -> BrakeView;

        /// Makes one node the only voter of its cluster.
        REPLACE_ELECTORATE = POST "/clusters/{cluster}/electorate", Token(Admin), Changes, WholeFleet,
            ["electorate replace"],
            cluster_routes::replace_electorate(path: ClusterName, body: ElectorateRequest) -> Done;

        /// Plans moves to better nodes: 1 to 1,000, by default at most 20.
        PLAN_REBALANCE = GET "/clusters/{cluster}/rebalance", Token(Viewer), Reads, WholeFleet, ["rebalance"],
            cluster_routes::plan_rebalance(path: ClusterName, query: RebalanceQuery) -> RebalanceView;

        /// Plans moves to better nodes, and starts them.
        REBALANCE = POST "/clusters/{cluster}/rebalance", Token(Operator), Changes, WholeFleet, ["rebalance --apply"],
            cluster_routes::rebalance(path: ClusterName, query: RebalanceQuery) -> RebalanceView;
    }

    "Tokens and certificates" {
        /// Creates a join token. Its `scope` is `{"node": CLUSTER}` or `"hub"`.
        CREATE_JOIN_TOKEN = POST "/tokens", Token(Admin), Changes, WholeFleet, ["token create --cluster"],
            token_routes::join_token(body: TokenRequest) -> NewToken;

        /// Creates an API token.
        CREATE_API_TOKEN = POST "/api-tokens", Token(Admin), Changes, WholeFleet, ["token create --api"],
            token_routes::api_token(body: ApiTokenRequest) -> NewApiToken;

        /// Lists API tokens and open join tokens, without their secrets.
        LIST_TOKENS = GET "/tokens", Token(Admin), Reads, WholeFleet, ["token list"],
            token_routes::list() -> List<TokenView>;

        /// Revokes an API token by its name, or a join token by its id.
        REVOKE_TOKEN = POST "/tokens/revoke", Token(Admin), Changes, WholeFleet, ["token revoke"],
            token_routes::revoke(body: RevokeRequest) -> Done;

        /// Reads the audit trail: by default 100 entries, at most 10,000, and at most 1,000 of a `node`.
        READ_AUDIT = GET "/audit", Token(Admin), Reveals, WholeFleet, ["audit"],
            token_routes::audit(query: AuditQuery) -> List<AuditEntry>;

        /// Lists the private clusters, and all that does and does not leave them.
        SHOW_PRIVACY = GET "/privacy", Token(Viewer), Reads, AnyNamespace, ["privacy"],
            rules_routes::privacy(query: Filter) -> codeco_protocol::api::PrivacyView;

        /// Returns the fleet's rules.
        SHOW_RULES = GET "/rules", Token(Viewer), Reads, AnyNamespace, ["rules show"],
            rules_routes::show() -> RulesView;

        /// Replaces the rules by the YAML in `text`. A `text` of `null` removes them.
        REPLACE_RULES = POST "/rules", Token(Admin), Changes, WholeFleet, ["rules apply", "rules delete"],
            rules_routes::replace(body: RulesRequest) -> RulesView;

        /// Returns the identity provider's address and client, if the rules name one.
        SHOW_SIGN_IN = GET "/sign-in", SignInOr(Viewer), Reads, WholeFleet, ["login"],
            sign_in::settings() -> SignInView;

        /// Exchanges an ID token, sent in place of the bearer token, for an API token.
        SIGN_IN = POST "/sign-in", SignInOr(Admin), Changes, WholeFleet, ["login"],
            sign_in::exchange() -> NewApiToken;

        /// Begins the device flow at the identity provider, if this hub holds the client's secret.
        BEGIN_DEVICE_FLOW = POST "/sign-in/device", SignInOr(Viewer), Reads, WholeFleet, ["login"],
            sign_in::begin_device_flow() -> DevicePrompt;

        /// Asks the identity provider for the ID token of such a flow.
        POLL_DEVICE_FLOW = POST "/sign-in/device/poll", SignInOr(Viewer), Reads, WholeFleet, ["login"],
            sign_in::poll_device_flow(body: DevicePoll) -> DeviceProgress;

        /// Lists up to 64 agents that serve the API, and has them accept proofs of the caller's token. Any
        /// command asks, once a minute.
        LIST_ENDPOINTS = GET "/endpoints", Token(Viewer), Reads, AnyNamespace, [],
            token_routes::endpoints() -> List<EndpointView>;

        /// Lists the certificates of members.
        LIST_CERTS = GET "/certs", Token(Viewer), Reads, WholeFleet, ["certs"],
            cert_routes::list(query: Filter) -> List<CertView>;

        /// Revokes a member, named as `CLUSTER/NODE` or by its id, or a certificate by its serial number.
        REVOKE_CERT = POST "/certs/revoke", Token(Admin), Changes, WholeFleet, ["cert revoke"],
            cert_routes::revoke(body: RevokeRequest) -> RevokedView;

        /// Returns the certificate authority, and the progress of a hand-over.
        SHOW_CA = GET "/ca", Token(Viewer), Reads, WholeFleet, ["ca status"],
            cert_routes::ca() -> CaView;

        /// Returns the authority with which ordinary clients verify this member's API.
        SHOW_API_CA = GET "/ca/api", Token(Viewer), Reads, AnyNamespace, ["ca api"],
            cert_routes::api_ca() -> ApiAuthorityView;

        /// Begins the hand-over to a new certificate authority.
        ROTATE_CA = POST "/ca/rotate", Token(Admin), Changes, WholeFleet, ["ca rotate"],
            cert_routes::rotate_ca() -> CaView;
    }

    "Diagnostics" {
        /// Returns the versions of the binary and of the API.
        SHOW_VERSION = GET "/version", Token(Viewer), Reads, AnyNamespace, ["version"],
            diagnostic_routes::version() -> VersionView;

        /// Returns the description of this API.
        SHOW_OPENAPI = GET "/openapi.json", Token(Viewer), Reads, AnyNamespace, [],
            diagnostic_routes::openapi() -> OpenApi;

        /// Lists events, oldest first. The namespace `default` includes those of nodes, clusters and members.
        LIST_EVENTS = GET "/events", Token(Viewer), Reads, EachObject, ["get events"],
            diagnostic_routes::events(query: Filter) -> List<EventView>;

        /// Lists the links between members.
        LIST_LINKS = GET "/links", Token(Viewer), Reads, WholeFleet, ["get links"],
            diagnostic_routes::links(query: Filter) -> List<LinkView>;

        /// Lists the channels that agents carry.
        LIST_CHANNELS = GET "/channels", Token(Viewer), Reads, NamespaceInQuery, ["get channels"],
            diagnostic_routes::channels(query: Filter) -> List<TrafficView>;

        /// Measures the bandwidth between two nodes.
        MEASURE = POST "/measure", Token(Operator), Changes, WholeFleet, ["measure"],
            diagnostic_routes::measure(body: MeasureRequest) -> BandwidthView;

        /// Lists the actors of members.
        LIST_ACTORS = GET "/actors", Token(Viewer), Reads, WholeFleet, ["get actors"],
            diagnostic_routes::actors(query: Filter) -> List<ActorView>;

        /// Ranks the actors of all members, one row for each path, the worst first.
        LIST_WORST_ACTORS = GET "/actors/worst", Token(Viewer), Reads, WholeFleet, ["get actors --worst"],
            actor_routes::worst(query: WorstActorsQuery) -> List<ActorGroupView>;

        /// Returns the actors of one member, with their last minutes, past failures and state.
        SHOW_ACTOR_TREE = GET "/actors/tree", Token(Viewer), Reads, WholeFleet, ["describe"],
            actor_routes::tree(query: ActorTreeQuery) -> ActorTreeView;

        /// Has an actor restarted, which is no failure. The restart continues after the answer.
        RESTART_ACTOR = POST "/actors/restart", Token(Operator), Changes, WholeFleet, ["restart"],
            actor_routes::restart(body: RestartActorRequest) -> Done;

        /// Lists forecast models, and whether each cluster uses them.
        LIST_MODELS = GET "/models", Token(Viewer), Reads, WholeFleet, ["get models"],
            diagnostic_routes::models(query: Filter) -> List<ModelView>;

        /// Lists the versions of the load model that a hub keeps, or the leader of a `cluster`.
        LIST_MODEL_VERSIONS = GET "/models/versions", Token(Viewer), Reads, WholeFleet, ["models show"],
            model_routes::versions(query: ModelsQuery) -> List<ModelVersionView>;

        /// Returns a version with its weights and its signature.
        EXPORT_MODEL = GET "/models/export", Token(Operator), Reveals, WholeFleet, ["models export"],
            model_routes::export(query: ModelVersionQuery) -> ModelExport;

        /// Makes the weights of a `version` active without a trial, under a new version.
        PROMOTE_MODEL = POST "/models/promote", Token(Operator), Changes, WholeFleet, ["models promote"],
            model_routes::promote(query: ModelVersionQuery) -> ModelVersionView;

        /// Promotes the version that the current one has replaced.
        ROLL_BACK_MODEL = POST "/models/rollback", Token(Operator), Changes, WholeFleet, ["models rollback"],
            model_routes::roll_back(query: ModelsQuery) -> ModelVersionView;

        /// Compares the placements of another scheduler with those that leaders would choose.
        LIST_SHADOWS = GET "/shadows", Token(Viewer), Reads, WholeFleet, ["report shadow"],
            diagnostic_routes::shadows(query: Filter) -> List<ShadowView>;

        /// Runs the health checks of members.
        DOCTOR = GET "/doctor", Token(Viewer), Reads, WholeFleet, ["doctor"],
            diagnostic_routes::doctor(query: Filter) -> DoctorView;

        /// Injects a fault, whose `kind` is `network`, `heal`, `pause` or `kill`.
        INJECT_FAULT = POST "/faults", Token(Admin), Changes, WholeFleet, ["fault"],
            diagnostic_routes::fault(body: FaultRequest) -> Done;

        /// Makes an actor panic.
        PANIC_ACTOR = POST "/faults/panic", Token(Admin), Changes, WholeFleet, ["fault panic"],
            diagnostic_routes::panic(body: PanicRequest) -> Done;
    }

    "ALTO" {
        /// Lists the resources and their media types.
        SHOW_ALTO_DIRECTORY = GET "/alto/directory", Token(Viewer), Reads, WholeFleet, [],
            alto_routes::show_directory() -> AltoDocument;

        /// Returns a resource that takes no input.
        SHOW_ALTO_RESOURCE = GET "/alto/{resource}", Token(Viewer), Reads, WholeFleet, [],
            alto_routes::show(path: String) -> AltoDocument;

        /// Asks a resource that takes input.
        ASK_ALTO_RESOURCE = POST "/alto/{resource}", Token(Viewer), Reads, WholeFleet, [],
            alto_routes::ask(path: String, body: AltoRequest) -> AltoDocument;

        /// Streams resources, and then their changes.
        STREAM_ALTO_UPDATES = POST "/alto/updates", Token(Viewer), Reads, WholeFleet, [],
            alto_routes::updates(body: AltoRequest) -> AltoUpdates;
    }
}
