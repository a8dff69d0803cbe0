//! One method for each request. Methods, paths and answers are those of the table of routes.

use std::fmt::Display;

use codeco_api::feed::WhoAmIView;
use codeco_api::feed::{ChangesQuery, ChangesView, SummaryQuery, SummaryView};
use codeco_api::fleet::{Applied, Filter, NewToken, ReplicaName};
use codeco_api::graph::GraphView;
use codeco_api::reasons::{Place, PlacementView, WhyNotQuery, WhyNotView};
use codeco_api::{
    ActorTreeQuery, ActorTreeView, ApiTokenRequest, AuditEntry, AuditQuery, BrakeView, ClassesChanged,
    ClassesRequest, DevicePoll, DeviceProgress, DevicePrompt, ElectorateRequest, FaultRequest, ForgetRequest,
    ForgetResponse, LogTail, LostView, MaintenanceRequest, MaintenanceView, MeasureRequest,
    ModelVersionQuery, ModelsQuery, NewApiToken, PanicRequest, RebalanceQuery, RebalanceView, RepinRequest,
    RestartActorRequest, RestartRequest, RevokeRequest, Route, RulesRequest, RulesView, RunRequest,
    SignInView, TailQuery, TokenRequest, VersionView, routes,
};
use codeco_protocol::api::{
    BandwidthView, CaView, ClassDocument, DoctorView, Documents, List, LogPage, LogSelection, ModelExport,
    ModelVersionView, PlanView, ReplicaView, RevisionView, RevokedView, ValuesView,
};
use codeco_protocol::ids::{AppName, ClusterName, Namespace, NodeName};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Client, query};
use crate::failure::Failure;

impl Client {
    /// Applies the manifests in `text`.
    pub(crate) fn apply(&self, file_name: &str, text: &str) -> Result<Vec<Applied>, Failure> {
        let method = &routes::APPLY.method;
        let path = routes::APPLY.path(&[]) + &query(&self.bypass);
        // Only a single application follows its home: further ones would get that member as their home too.
        let is_single = || Documents::load(file_name, text).is_ok_and(|documents| documents.apps.len() == 1);
        let answer = match self.call(method, &path, text.as_bytes(), Some(file_name)) {
            Err(refusal) if is_single() => {
                self.ask_home(refusal, method, &path, text.as_bytes(), Some(file_name))
            }
            answer => answer,
        };
        self.parse(&path, &answer?)
    }

    /// Returns the changes that applying `text` would make.
    pub(crate) fn plan(&self, file_name: &str, text: &str) -> Result<Vec<PlanView>, Failure> {
        self.call_json(&routes::PLAN.method, &routes::PLAN.path(&[]), text.as_bytes(), Some(file_name))
    }

    /// Like `plan` for one application, at the member to which an apply would go.
    pub(crate) fn plan_at_home(&self, file_name: &str, text: &str) -> Result<Vec<PlanView>, Failure> {
        self.plan(file_name, text).or_else(|refusal| {
            let path = routes::PLAN.path(&[]);
            let answer =
                self.ask_home(refusal, &routes::PLAN.method, &path, text.as_bytes(), Some(file_name));
            self.parse(&path, &answer?)
        })
    }

    /// Requests the deletion of an application.
    pub(crate) fn delete(&self, namespace: &Namespace, name: &AppName) -> Result<(), Failure> {
        let method = &routes::DELETE_APP.method;
        let path = routes::DELETE_APP.path(&[namespace, name]) + &query(&self.bypass);
        let answer = self.call(method, &path, &[], None);
        answer.or_else(|refusal| self.ask_home(refusal, method, &path, &[], None)).map(drop)
    }

    pub(crate) fn restart(
        &self,
        namespace: &Namespace,
        name: &AppName,
        request: &RestartRequest,
    ) -> Result<Applied, Failure> {
        self.order(&routes::RESTART_APP, namespace, name, &to_json(request))
    }

    pub(crate) fn repin(
        &self,
        namespace: &Namespace,
        name: &AppName,
        request: &RepinRequest,
    ) -> Result<Applied, Failure> {
        self.order(&routes::REPIN_APP, namespace, name, &to_json(request))
    }

    pub(crate) fn run(
        &self,
        namespace: &Namespace,
        name: &AppName,
        request: &RunRequest,
    ) -> Result<Applied, Failure> {
        self.order(&routes::RUN_APP, namespace, name, &to_json(request))
    }

    /// Gives an order about one application to its home.
    fn order(
        &self,
        route: &Route<Applied>,
        namespace: &Namespace,
        name: &AppName,
        body: &[u8],
    ) -> Result<Applied, Failure> {
        let method = &route.method;
        let path = route.path(&[namespace, name]);
        let answer = self.call(method, &path, body, None);
        self.parse(&path, &answer.or_else(|refusal| self.ask_home(refusal, method, &path, body, None))?)
    }

    pub(crate) fn history(
        &self,
        namespace: &Namespace,
        name: &AppName,
    ) -> Result<List<RevisionView>, Failure> {
        let method = &routes::LIST_REVISIONS.method;
        let path = routes::LIST_REVISIONS.path(&[namespace, name]);
        let answer = self.call(method, &path, &[], None);
        self.parse(&path, &answer.or_else(|refusal| self.ask_home(refusal, method, &path, &[], None))?)
    }

    pub(crate) fn placement(&self, replica: &ReplicaView) -> Result<PlacementView, Failure> {
        self.ask(
            &routes::SHOW_PLACEMENT,
            &[&replica.namespace, &replica.app, &replica.service, &replica.index],
        )
    }

    pub(crate) fn why_not(&self, replica: &ReplicaView, place: &Place) -> Result<WhyNotView, Failure> {
        self.ask_why_not(replica, place, None)
    }

    /// Asks whether any place other than `leaving` could take a replica now.
    pub(crate) fn elsewhere(&self, replica: &ReplicaView, leaving: &Place) -> Result<WhyNotView, Failure> {
        self.ask_why_not(replica, leaving, Some(true))
    }

    fn ask_why_not(
        &self,
        replica: &ReplicaView,
        place: &Place,
        elsewhere: Option<bool>,
    ) -> Result<WhyNotView, Failure> {
        let place = WhyNotQuery { cluster: Some(place.cluster.clone()), node: place.node.clone(), elsewhere };
        self.ask_with(
            &routes::WHY_NOT,
            &[&replica.namespace, &replica.app, &replica.service, &replica.index],
            &place,
        )
    }

    pub(crate) fn take_over(&self, namespace: &Namespace, name: &AppName) -> Result<(), Failure> {
        self.ask(&routes::TAKE_OVER, &[namespace, name]).map(drop)
    }

    /// Reads the `tail` of a log, or what follows the mark `after`. With a mark, even an empty one, the answer begins
    /// with the next mark.
    pub(crate) fn logs(
        &self,
        replica: &ReplicaName,
        container: Option<String>,
        tail: LogTail,
        after: Option<String>,
    ) -> Result<Vec<u8>, Failure> {
        let (tail_bytes, tail_lines) = match tail {
            LogTail::Default => (None, None),
            LogTail::Bytes(bytes) => (Some(bytes), None),
            LogTail::Lines(lines) => (None, Some(lines)),
        };
        let tail = TailQuery { container, tail_bytes, tail_lines, after };
        let (namespace, app, service, index) = replica;
        let path = routes::READ_LOG.path(&[namespace, app, service, index]);
        self.call(&routes::READ_LOG.method, &(path + &query(&tail)), &[], None)
    }

    pub(crate) fn log_page(
        &self,
        replica: &ReplicaName,
        selection: &LogSelection,
    ) -> Result<LogPage, Failure> {
        let (namespace, app, service, index) = replica;
        self.ask_with(&routes::READ_LOG_PAGE, &[namespace, app, service, index], selection)
    }

    pub(crate) fn maintain_node(
        &self,
        cluster: &ClusterName,
        node: &NodeName,
        request: MaintenanceRequest,
    ) -> Result<(), Failure> {
        self.send(&routes::MAINTAIN_NODE, &[cluster, node], &request).map(drop)
    }

    pub(crate) fn leave(&self, cluster: &ClusterName, node: &NodeName) -> Result<(), Failure> {
        self.ask(&routes::LEAVE_NODE, &[cluster, node]).map(drop)
    }

    pub(crate) fn forget(
        &self,
        cluster: &ClusterName,
        node: &NodeName,
        force: bool,
    ) -> Result<ForgetResponse, Failure> {
        self.send(&routes::FORGET_NODE, &[cluster, node], &ForgetRequest { force })
    }

    pub(crate) fn maintain_cluster(
        &self,
        cluster: &ClusterName,
        request: MaintenanceRequest,
    ) -> Result<MaintenanceView, Failure> {
        self.send(&routes::MAINTAIN_CLUSTER, &[cluster], &request)
    }

    pub(crate) fn cluster_lost(&self, cluster: &ClusterName) -> Result<LostView, Failure> {
        self.ask(&routes::DECLARE_CLUSTER_LOST, &[cluster])
    }

    pub(crate) fn forget_cluster(&self, cluster: &ClusterName) -> Result<ForgetResponse, Failure> {
        self.ask(&routes::FORGET_CLUSTER, &[cluster])
    }

    pub(crate) fn release_brake(&self, cluster: &ClusterName) -> Result<BrakeView, Failure> {
        self.ask(&routes::RELEASE_BRAKE, &[cluster])
    }

    pub(crate) fn replace_electorate(
        &self,
        cluster: &ClusterName,
        request: &ElectorateRequest,
    ) -> Result<(), Failure> {
        self.send(&routes::REPLACE_ELECTORATE, &[cluster], request).map(drop)
    }

    /// Proposes better placements for the replicas of a cluster. Starts the moves if `apply` is set.
    pub(crate) fn rebalance(
        &self,
        cluster: &ClusterName,
        moves: u32,
        apply: bool,
    ) -> Result<RebalanceView, Failure> {
        let route = if apply { routes::REBALANCE } else { routes::PLAN_REBALANCE };
        self.ask_with(&route, &[cluster], &RebalanceQuery { moves: Some(moves) })
    }

    pub(crate) fn model_versions(&self, query: &ModelsQuery) -> Result<List<ModelVersionView>, Failure> {
        self.ask_with(&routes::LIST_MODEL_VERSIONS, &[], query)
    }

    pub(crate) fn export_model(&self, query: &ModelVersionQuery) -> Result<ModelExport, Failure> {
        self.ask_with(&routes::EXPORT_MODEL, &[], query)
    }

    pub(crate) fn promote_model(&self, query: &ModelVersionQuery) -> Result<ModelVersionView, Failure> {
        self.ask_with(&routes::PROMOTE_MODEL, &[], query)
    }

    pub(crate) fn roll_back_model(&self, query: &ModelsQuery) -> Result<ModelVersionView, Failure> {
        self.ask_with(&routes::ROLL_BACK_MODEL, &[], query)
    }

    pub(crate) fn create_token(&self, request: &TokenRequest) -> Result<NewToken, Failure> {
        self.send(&routes::CREATE_JOIN_TOKEN, &[], request)
    }

    pub(crate) fn create_api_token(&self, request: &ApiTokenRequest) -> Result<NewApiToken, Failure> {
        self.send(&routes::CREATE_API_TOKEN, &[], request)
    }

    pub(crate) fn revoke_token(&self, target: &str) -> Result<(), Failure> {
        self.send(&routes::REVOKE_TOKEN, &[], &RevokeRequest { target: target.to_owned() }).map(drop)
    }

    pub(crate) fn audit(&self, filter: &AuditQuery) -> Result<List<AuditEntry>, Failure> {
        self.ask_with(&routes::READ_AUDIT, &[], filter)
    }

    pub(crate) fn privacy(&self, filter: &Filter) -> Result<codeco_protocol::api::PrivacyView, Failure> {
        self.ask_with(&routes::SHOW_PRIVACY, &[], filter)
    }

    pub(crate) fn rules(&self) -> Result<RulesView, Failure> {
        self.ask(&routes::SHOW_RULES, &[])
    }

    pub(crate) fn replace_rules(&self, request: &RulesRequest) -> Result<RulesView, Failure> {
        self.send(&routes::REPLACE_RULES, &[], request)
    }

    /// Returns the classes unread, so that one of a later version costs no other.
    pub(crate) fn source_classes(&self) -> Result<List<serde_json::Value>, Failure> {
        self.call_json(&routes::LIST_CLASSES.method, &routes::LIST_CLASSES.path(&[]), &[], None)
    }

    pub(crate) fn apply_classes(&self, classes: &[ClassDocument]) -> Result<ClassesChanged, Failure> {
        self.send(&routes::APPLY_CLASSES, &[], &ClassesRequest { classes: classes.to_vec(), dry_run: false })
    }

    pub(crate) fn plan_classes(&self, classes: &[ClassDocument]) -> Result<ClassesChanged, Failure> {
        self.send(&routes::APPLY_CLASSES, &[], &ClassesRequest { classes: classes.to_vec(), dry_run: true })
    }

    pub(crate) fn delete_class(&self, name: &str) -> Result<ClassesChanged, Failure> {
        self.ask(&routes::DELETE_CLASS, &[&name])
    }

    pub(crate) fn values(&self, namespace: &Namespace, name: &AppName) -> Result<List<ValuesView>, Failure> {
        self.ask(&routes::LIST_VALUES, &[namespace, name])
    }

    pub(crate) fn sign_in_settings(&self) -> Result<SignInView, Failure> {
        self.ask(&routes::SHOW_SIGN_IN, &[])
    }

    pub(crate) fn begin_device_flow(&self) -> Result<DevicePrompt, Failure> {
        self.ask(&routes::BEGIN_DEVICE_FLOW, &[])
    }

    pub(crate) fn poll_device_flow(&self, flow: &str) -> Result<DeviceProgress, Failure> {
        self.send(&routes::POLL_DEVICE_FLOW, &[], &DevicePoll { flow: flow.to_owned() })
    }

    /// Exchanges the context's token, an ID token, for an API token.
    pub(crate) fn sign_in(&self) -> Result<NewApiToken, Failure> {
        self.ask(&routes::SIGN_IN, &[])
    }

    pub(crate) fn revoke(&self, request: &RevokeRequest) -> Result<RevokedView, Failure> {
        self.send(&routes::REVOKE_CERT, &[], request)
    }

    pub(crate) fn ca(&self) -> Result<CaView, Failure> {
        self.ask(&routes::SHOW_CA, &[])
    }

    pub(crate) fn rotate_ca(&self) -> Result<CaView, Failure> {
        self.ask(&routes::ROTATE_CA, &[])
    }

    pub(crate) fn summary(&self, query: &SummaryQuery) -> Result<SummaryView, Failure> {
        self.ask_with(&routes::SHOW_SUMMARY, &[], query)
    }

    pub(crate) fn changes(&self, query: &ChangesQuery) -> Result<ChangesView, Failure> {
        self.ask_with(&routes::LIST_CHANGES, &[], query)
    }

    pub(crate) fn version(&self) -> Result<VersionView, Failure> {
        self.ask(&routes::SHOW_VERSION, &[])
    }

    pub(crate) fn who_am_i(&self) -> Result<WhoAmIView, Failure> {
        self.ask(&routes::WHO_AM_I, &[])
    }

    pub(crate) fn measure(&self, request: &MeasureRequest) -> Result<BandwidthView, Failure> {
        self.send(&routes::MEASURE, &[], request)
    }

    pub(crate) fn graph(&self, filter: &Filter) -> Result<GraphView, Failure> {
        self.ask_with(&routes::SHOW_GRAPH, &[], filter)
    }

    pub(crate) fn doctor(&self, filter: &Filter) -> Result<DoctorView, Failure> {
        self.ask_with(&routes::DOCTOR, &[], filter)
    }

    pub(crate) fn fault(&self, request: &FaultRequest) -> Result<(), Failure> {
        self.send(&routes::INJECT_FAULT, &[], request).map(drop)
    }

    pub(crate) fn actor_tree(&self, member: &str) -> Result<ActorTreeView, Failure> {
        self.ask_with(&routes::SHOW_ACTOR_TREE, &[], &ActorTreeQuery { member: Some(member.to_owned()) })
    }

    pub(crate) fn restart_actor(&self, request: &RestartActorRequest) -> Result<(), Failure> {
        self.send(&routes::RESTART_ACTOR, &[], request).map(drop)
    }

    pub(crate) fn panic_actor(&self, request: &PanicRequest) -> Result<(), Failure> {
        self.send(&routes::PANIC_ACTOR, &[], request).map(drop)
    }

    /// Makes a request without query or body. `names` fill the parameters of the path.
    fn ask<A: DeserializeOwned>(&self, route: &Route<A>, names: &[&dyn Display]) -> Result<A, Failure> {
        self.call_json(&route.method, &route.path(names), &[], None)
    }

    /// Makes a request with a query.
    fn ask_with<A: DeserializeOwned>(
        &self,
        route: &Route<A>,
        names: &[&dyn Display],
        fields: &impl Serialize,
    ) -> Result<A, Failure> {
        self.call_json(&route.method, &(route.path(names) + &query(fields)), &[], None)
    }

    /// Makes a request with a JSON body.
    fn send<A: DeserializeOwned>(
        &self,
        route: &Route<A>,
        names: &[&dyn Display],
        request: &impl Serialize,
    ) -> Result<A, Failure> {
        self.call_json(&route.method, &route.path(names), &to_json(request), None)
    }
}

pub(super) fn to_json(request: &impl Serialize) -> Vec<u8> {
    // Plain structs of strings and numbers: this cannot fail, and an empty body would be refused.
    serde_json::to_vec(request).unwrap_or_default()
}
