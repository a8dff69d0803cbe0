//! The API client: one typed method per route. Every response is bounded in size and time.
//!
//! A context is a saved set of a hub's address, its credentials, and the addresses of other members.

mod learned;
pub(crate) mod tls;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use codeco_fabric::http::client::{self, Proxy};
use codeco_hub::api::{
    ApiTokenRequest, AuditEntry, AuditQuery, BrakeView, ElectorateRequest, FILE_NAME_HEADER, FaultRequest,
    ForgetRequest, ForgetResponse, LostView, MaintenanceRequest, NewApiToken, PanicRequest, RebalanceView,
    RestartRequest, RevokeRequest, RulesRequest, RulesView, SignInView, TailQuery, TokenRequest, VersionView,
};
use codeco_hub::fleet::{Applied, Filter, LogQuery, NewToken, ReplicaName};
use codeco_protocol::api::{
    CaView, DoctorView, ErrorBody, ExecStep, ExecView, List, PlanView, RevisionView, RevokedView, codes,
};
use codeco_protocol::ids::{AppName, ClusterName, Identity, Namespace, NodeName, Role};
use codeco_transport::identity::{ExpectedPeer, TokenKey};
use serde::Serialize;
use serde::de::DeserializeOwned;
use ureq::Agent;
use ureq::http::{HeaderValue, Method, Request, Response};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, TcpConnector};

pub(crate) use learned::LearnedMembers;

use crate::contexts::Context;
use crate::failure::{ExitClass, Failure};

/// Connect timeout.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Timeout of a whole call, slightly longer than the hub's own timeout.
const CALL_MAX: Duration = Duration::from_secs(40);
/// Number of learned agents that are tried while the hub is unreachable. Each may cost `CONNECT_MAX`.
const FALLBACKS_MAX: usize = 8;
/// Maximum size of a response, in bytes.
const ANSWER_BYTES_MAX: u64 = 16 << 20;

/// Number of objects asked for at once in a list that has pages.
const PAGE_ITEMS: u32 = 250;
/// Maximum number of pages of one list.
const PAGES_MAX: usize = 10_000;
/// The lists that have pages.
const PAGED: [&str; 5] = ["apps", "manifests", "replicas", "nodes", "clusters"];

/// API client for the hub of one context. Falls back to the context's other members.
pub(crate) struct Client {
    /// The hub, then the members that the context lists, then the learned ones.
    endpoints: Vec<ApiEndpoint>,
    /// Number of endpoints that are tried in turn. The others are asked only as the home of an application.
    fallbacks: usize,
    learned: Option<LearnedMembers>,
    /// True until the learned agents are up to date.
    should_learn: AtomicBool,
    /// Index of the endpoint that answered last. It is tried first, so that later calls do not wait for the
    /// same unreachable endpoint again.
    last_endpoint: AtomicUsize,
    context: String,
}

/// The API endpoint of one member.
struct ApiEndpoint {
    // The HTTP client of `ureq`, not a CODECO agent.
    agent: Agent,
    server: String,
    /// The token or, for a learned agent, a proof that only this agent accepts.
    authorization: HeaderValue,
    is_learned: bool,
    /// Counts writes. Incremented before any byte of a request is sent.
    writes: Arc<AtomicUsize>,
}

impl Client {
    /// Creates a client for `context`. It connects on the first request.
    pub(crate) fn new(context: &Context) -> Result<Self, Failure> {
        Self::with_call_max(context, CALL_MAX)
    }

    /// Like `new`, with `call_max` as the timeout of a whole call.
    pub(crate) fn with_call_max(context: &Context, call_max: Duration) -> Result<Self, Failure> {
        Self::build(context, call_max, None)
    }

    /// Like `new`, but also uses the agents that the hub has named, and keeps their list up to date.
    pub(crate) fn with_learned(context: &Context, learned: LearnedMembers) -> Result<Self, Failure> {
        Self::build(context, CALL_MAX, Some(learned))
    }

    fn build(
        context: &Context,
        call_max: Duration,
        learned: Option<LearnedMembers>,
    ) -> Result<Self, Failure> {
        let invalid_context = |message: String| {
            Failure::new(ExitClass::Error, codes::CONTEXTS, message)
                .about(format!("context/{}", context.name))
                .next("recreate the context; `codeco dev` recreates its own")
        };
        let tls_config = |expected| {
            tls::client_config(&context.ca, expected)
                .map_err(|e| invalid_context(format!("its ca is not usable: {e}")))
        };
        let mut servers = vec![(&context.server, ExpectedPeer::Hub, context.token.clone())];
        servers
            .extend(context.members.iter().map(|server| (server, ExpectedPeer::Any, context.token.clone())));
        let listed = servers.len();
        let agents = learned.iter().flat_map(LearnedMembers::endpoints);
        let agents: Vec<_> = agents.filter(|agent| agent.server.starts_with("https://")).collect();
        if let Some(key) =
            Some(&context.token).filter(|_| !agents.is_empty()).and_then(|token| TokenKey::of(token))
        {
            servers.extend(agents.into_iter().map(|agent| {
                let identity = Identity { role: Role::Node(agent.cluster.clone()), id: agent.id };
                (&agent.server, ExpectedPeer::Id(identity), key.proof_for(agent.id))
            }));
        }
        let mut endpoints = Vec::new();
        for (server, expected, credential) in servers {
            let tls = tls_config(expected)?;
            let mut authorization = HeaderValue::from_str(&format!("Bearer {credential}"))
                .map_err(|_| invalid_context("its token contains invalid characters".to_owned()))?;
            authorization.set_sensitive(true);
            if !server.starts_with("https://") {
                return Err(invalid_context(format!("its server is {server:?}, expected https://HOST:PORT")));
            }
            let config = client::config(call_max, Proxy::Never)
                .https_only(true)
                .timeout_connect(Some(CONNECT_MAX))
                .build();
            let writes = Arc::default();
            // A connector chain starts at `()`. It opens a TCP connection and then wraps it in TLS.
            let connector = ().chain(TcpConnector::default()).chain(tls::HubTls(tls, Arc::clone(&writes)));
            let agent = Agent::with_parts(config, connector, DefaultResolver::default());
            let (server, is_learned) = (server.trim_end_matches('/').to_owned(), endpoints.len() >= listed);
            endpoints.push(ApiEndpoint { agent, server, authorization, is_learned, writes });
        }
        Ok(Self {
            fallbacks: endpoints.len().min(listed + FALLBACKS_MAX),
            should_learn: AtomicBool::new(learned.as_ref().is_some_and(LearnedMembers::is_stale)),
            learned,
            endpoints,
            last_endpoint: AtomicUsize::new(0),
            context: context.name.clone(),
        })
    }

    /// Lists a resource; `path` is `apps`, `nodes`, …
    pub(crate) fn list<T: DeserializeOwned>(&self, path: &str, filter: &Filter) -> Result<List<T>, Failure> {
        self.call_json(&Method::GET, &format!("{path}{}", query(filter)), &[], None)
    }

    /// Like `list`, but reads a long list page by page.
    pub(crate) fn list_in_pages<T: DeserializeOwned>(
        &self,
        path: &str,
        filter: &Filter,
    ) -> Result<List<T>, Failure> {
        if filter.limit.is_some() || filter.app.is_some() || !PAGED.contains(&path) {
            return self.list(path, filter);
        }
        // A member without pages refuses the empty token. A limit alone would make it cut the list silently.
        let mut page =
            Filter { limit: Some(PAGE_ITEMS), continue_from: Some(String::new()), ..filter.clone() };
        let mut list: List<T> = match self.list(path, &page) {
            Err(refusal) if refusal.body.message.contains("`continue`") => return self.list(path, filter),
            first => first?,
        };
        for _ in 1..PAGES_MAX {
            page.continue_from = list.continue_from.take();
            if page.continue_from.is_none() {
                break;
            }
            let mut next: List<T> = self.list(path, &page)?;
            next.warnings.retain(|warning| !list.warnings.contains(warning));
            list.items.extend(next.items);
            list.warnings.extend(next.warnings);
            list.continue_from = next.continue_from;
        }
        Ok(list)
    }

    /// Applies the manifests in `text`.
    pub(crate) fn apply(&self, file_name: &str, text: &str) -> Result<Vec<Applied>, Failure> {
        let (body, file) = (text.as_bytes(), Some(file_name));
        // Only a single application follows its home: further ones would get that member as their home too.
        let is_single =
            || codeco_protocol::api::load_manifests(file_name, text).is_ok_and(|apps| apps.len() == 1);
        let answer = match self.call(&Method::POST, "apps", body, file) {
            Err(refusal) if is_single() => self.ask_home(refusal, &Method::POST, "apps", body, file),
            answer => answer,
        };
        self.parse("apps", &answer?)
    }

    /// Returns the changes that applying `text` would make.
    pub(crate) fn plan(&self, file_name: &str, text: &str) -> Result<Vec<PlanView>, Failure> {
        self.call_json(&Method::POST, "plan", text.as_bytes(), Some(file_name))
    }

    /// Declares a cluster lost: nothing runs there any more.
    pub(crate) fn cluster_lost(&self, cluster: &ClusterName) -> Result<LostView, Failure> {
        self.call_json(&Method::POST, &format!("clusters/{cluster}/lost"), &[], None)
    }

    /// Releases a brake: declares that the nodes missing from the cluster are gone, or the whole cluster if
    /// the queried home has lost contact with it.
    pub(crate) fn release_brake(&self, cluster: &ClusterName) -> Result<BrakeView, Failure> {
        self.call_json(&Method::POST, &format!("clusters/{cluster}/brake/release"), &[], None)
    }

    /// Proposes better placements for the replicas of a cluster. Starts the moves if `apply` is set.
    pub(crate) fn rebalance(
        &self,
        cluster: &ClusterName,
        moves: u32,
        apply: bool,
    ) -> Result<RebalanceView, Failure> {
        let method = if apply { Method::POST } else { Method::GET };
        self.call_json(&method, &format!("clusters/{cluster}/rebalance?moves={moves}"), &[], None)
    }

    /// Cordons, drains or uncordons the node or cluster at `path`.
    pub(crate) fn set_maintenance(&self, path: &str, request: MaintenanceRequest) -> Result<(), Failure> {
        self.call(&Method::POST, path, &to_json(&request), None).map(drop)
    }

    /// Makes a node the only voter of its cluster.
    pub(crate) fn replace_electorate(
        &self,
        cluster: &ClusterName,
        request: &ElectorateRequest,
    ) -> Result<(), Failure> {
        let path = format!("clusters/{cluster}/electorate");
        self.call(&Method::POST, &path, &to_json(request), None).map(drop)
    }

    /// Requests the deletion of an application.
    pub(crate) fn delete(&self, namespace: &Namespace, name: &AppName) -> Result<(), Failure> {
        let path = format!("apps/{namespace}/{name}");
        let answer = self.call(&Method::DELETE, &path, &[], None);
        answer.or_else(|refusal| self.ask_home(refusal, &Method::DELETE, &path, &[], None)).map(drop)
    }

    /// Repeats a request at the application's home, if `refusal` names its API and the client knows it too. No
    /// credential goes to an unknown server.
    fn ask_home(
        &self,
        refusal: Failure,
        method: &Method,
        path: &str,
        body: &[u8],
        file: Option<&str>,
    ) -> Result<Vec<u8>, Failure> {
        let is_named =
            |endpoint: &&ApiEndpoint| refusal.body.message.contains(&format!(" {};", endpoint.server));
        let home = self
            .endpoints
            .iter()
            .find(is_named)
            .filter(|_| refusal.body.code == codes::APP_ELSEWHERE.as_str());
        let Some(home) = home else { return Err(refusal) };
        let writes_before = home.writes.load(Ordering::Relaxed);
        self.call_at(home, method, path, body, file).map_err(|error| {
            if home.writes.load(Ordering::Relaxed) == writes_before { refusal } else { error }
        })
    }

    /// Makes the hub the home of an application.
    pub(crate) fn take_over(&self, namespace: &Namespace, name: &AppName) -> Result<(), Failure> {
        self.call(&Method::POST, &format!("homes/{namespace}/{name}"), &[], None).map(drop)
    }

    /// Fetches the log of a replica.
    pub(crate) fn logs(&self, q: &LogQuery, after: Option<String>) -> Result<Vec<u8>, Failure> {
        let tail =
            query(&TailQuery { container: q.container.clone(), tail_bytes: Some(q.tail_bytes), after });
        let path = format!("logs/{}/{}/{}/{}{tail}", q.namespace, q.app, q.service, q.index);
        self.call(&Method::GET, &path, &[], None)
    }

    /// Starts a command in a replica, or fetches the next part of its output.
    pub(crate) fn exec(
        &self,
        (namespace, app, service, index): &ReplicaName,
        step: &ExecStep,
    ) -> Result<ExecView, Failure> {
        self.call_json(
            &Method::POST,
            &format!("exec/{namespace}/{app}/{service}/{index}"),
            &to_json(step),
            None,
        )
    }

    /// Returns the recent revisions of an application, oldest first.
    pub(crate) fn history(
        &self,
        namespace: &Namespace,
        name: &AppName,
    ) -> Result<List<RevisionView>, Failure> {
        self.call_json(&Method::GET, &format!("history/{namespace}/{name}"), &[], None)
    }

    /// Restarts an application by replacing its copies.
    pub(crate) fn restart(
        &self,
        namespace: &Namespace,
        name: &AppName,
        request: &RestartRequest,
    ) -> Result<Applied, Failure> {
        let (path, body) = (format!("apps/{namespace}/{name}/restart"), to_json(request));
        let answer = self.call(&Method::POST, &path, &body, None);
        self.parse(
            &path,
            &answer.or_else(|refusal| self.ask_home(refusal, &Method::POST, &path, &body, None))?,
        )
    }

    /// Removes a cluster permanently.
    pub(crate) fn forget_cluster(&self, cluster: &ClusterName) -> Result<ForgetResponse, Failure> {
        self.call_json(&Method::POST, &format!("clusters/{cluster}/forget"), &[], None)
    }

    /// Creates a join token.
    pub(crate) fn create_token(&self, request: &TokenRequest) -> Result<NewToken, Failure> {
        self.call_json(&Method::POST, "tokens", &to_json(request), None)
    }

    /// Creates an API token.
    pub(crate) fn create_api_token(&self, request: &ApiTokenRequest) -> Result<NewApiToken, Failure> {
        self.call_json(&Method::POST, "api-tokens", &to_json(request), None)
    }

    /// Revokes an API token by its name, or a join token by its id.
    pub(crate) fn revoke_token(&self, target: &str) -> Result<(), Failure> {
        self.call(
            &Method::POST,
            "tokens/revoke",
            &to_json(&RevokeRequest { target: target.to_owned() }),
            None,
        )
        .map(drop)
    }

    /// Reads the audit trail of the member that answers.
    pub(crate) fn audit(&self, filter: &AuditQuery) -> Result<List<AuditEntry>, Failure> {
        self.call_json(&Method::GET, &format!("audit{}", query(filter)), &[], None)
    }

    pub(crate) fn rules(&self) -> Result<RulesView, Failure> {
        self.call_json(&Method::GET, "rules", &[], None)
    }

    pub(crate) fn replace_rules(&self, request: &RulesRequest) -> Result<RulesView, Failure> {
        self.call_json(&Method::POST, "rules", &to_json(request), None)
    }

    pub(crate) fn sign_in_settings(&self) -> Result<SignInView, Failure> {
        self.call_json(&Method::GET, "sign-in", &[], None)
    }

    /// Exchanges the context's token, an ID token, for an API token.
    pub(crate) fn sign_in(&self) -> Result<NewApiToken, Failure> {
        self.call_json(&Method::POST, "sign-in", &[], None)
    }

    /// Returns `true` if the hub gave the last answer.
    pub(crate) fn is_at_hub(&self) -> bool {
        self.last_endpoint.load(Ordering::Relaxed) == 0
    }

    /// Runs the members' self-checks.
    pub(crate) fn doctor(&self, filter: &Filter) -> Result<DoctorView, Failure> {
        self.call_json(&Method::GET, &format!("doctor{}", query(filter)), &[], None)
    }

    /// Measures the bandwidth between two nodes.
    pub(crate) fn measure(
        &self,
        request: &codeco_hub::api::MeasureRequest,
    ) -> Result<codeco_protocol::api::BandwidthView, Failure> {
        self.call_json(&Method::POST, "measure", &to_json(request), None)
    }

    /// Injects a fault.
    pub(crate) fn fault(&self, request: &FaultRequest) -> Result<(), Failure> {
        self.call(&Method::POST, "faults", &to_json(request), None).map(drop)
    }

    /// Stops a node permanently.
    pub(crate) fn leave(&self, cluster: &ClusterName, node: &NodeName) -> Result<(), Failure> {
        self.call(&Method::POST, &format!("nodes/{cluster}/{node}/leave"), &[], None).map(drop)
    }

    /// Removes a node permanently.
    pub(crate) fn forget(
        &self,
        cluster: &ClusterName,
        node: &NodeName,
        force: bool,
    ) -> Result<ForgetResponse, Failure> {
        let body = to_json(&ForgetRequest { force });
        self.call_json(&Method::POST, &format!("nodes/{cluster}/{node}/forget"), &body, None)
    }

    /// Returns the URL of the current endpoint.
    pub(crate) fn server(&self) -> &str {
        &self.current_endpoint().server
    }

    /// Makes an actor panic.
    pub(crate) fn panic_actor(&self, request: &PanicRequest) -> Result<(), Failure> {
        self.call(&Method::POST, "faults/panic", &to_json(request), None).map(drop)
    }

    /// Revokes a member or a certificate.
    pub(crate) fn revoke(&self, request: &RevokeRequest) -> Result<RevokedView, Failure> {
        self.call_json(&Method::POST, "certs/revoke", &to_json(request), None)
    }

    /// Returns the status of the certificate authority.
    pub(crate) fn ca(&self) -> Result<CaView, Failure> {
        self.call_json(&Method::GET, "ca", &[], None)
    }

    /// Starts replacing the certificate authority with a new one.
    pub(crate) fn rotate_ca(&self) -> Result<CaView, Failure> {
        self.call_json(&Method::POST, "ca/rotate", b"{}", None)
    }

    /// Returns the hub's version information.
    pub(crate) fn version(&self) -> Result<VersionView, Failure> {
        self.call_json(&Method::GET, "version", &[], None)
    }

    /// Sends a request and parses the JSON response.
    fn call_json<T: DeserializeOwned>(
        &self,
        method: &Method,
        path: &str,
        body: &[u8],
        file: Option<&str>,
    ) -> Result<T, Failure> {
        self.parse(path, &self.call(method, path, body, file)?)
    }

    fn parse<T: DeserializeOwned>(&self, path: &str, answer: &[u8]) -> Result<T, Failure> {
        serde_json::from_slice(answer).map_err(|e| {
            self.unexpected_response(
                self.current_endpoint(),
                &format!("its answer to {path} is malformed: {e}"),
            )
        })
    }

    /// Sends a request to each endpoint in turn until one is reachable, starting with the one that answered
    /// last. If `body` is a manifest, `file` is its file name.
    pub(crate) fn call(
        &self,
        method: &Method,
        path: &str,
        body: &[u8],
        file: Option<&str>,
    ) -> Result<Vec<u8>, Failure> {
        let first = self.last_endpoint.load(Ordering::Relaxed);
        let mut failure = None;
        for index in (0..self.fallbacks).map(|step| (first + step) % self.fallbacks) {
            let endpoint = &self.endpoints[index];
            let writes_before = endpoint.writes.load(Ordering::Relaxed);
            match self.call_at(endpoint, method, path, body, file) {
                Err(error) if error.body.code == codes::UNREACHABLE.as_str() => {
                    // A request that was sent may have been executed. Sending it to another member could
                    // execute it twice.
                    if *method != Method::GET && endpoint.writes.load(Ordering::Relaxed) != writes_before {
                        return Err(error.next(
                            "it may have received the request, so no other member was asked: repeat the command when it is back",
                        ));
                    }
                    failure.get_or_insert(error);
                }
                // A machine that is off answers nothing at all, and another may have taken a learned address.
                Err(error)
                    if endpoint.writes.load(Ordering::Relaxed) == writes_before
                        && (error.class == ExitClass::Timeout || endpoint.is_learned) =>
                {
                    failure.get_or_insert(error);
                }
                answer => {
                    if index == 0 && answer.is_ok() {
                        self.learn_members();
                    }
                    if self.last_endpoint.swap(index, Ordering::Relaxed) != index {
                        eprintln!(
                            "the hub of context {:?} cannot be reached: {} answers",
                            self.context, self.endpoints[index].server
                        );
                    }
                    return answer;
                }
            }
        }
        Err(failure
            .unwrap_or_else(|| self.unexpected_response(&self.endpoints[0], "the context lists no server")))
    }

    /// Fetches the agents from the hub, once, if their list is stale. A hub of an earlier version names none.
    fn learn_members(&self) {
        if let Some(learned) =
            self.learned.as_ref().filter(|_| self.should_learn.swap(false, Ordering::Relaxed))
        {
            let answer = self.call_at(&self.endpoints[0], &Method::GET, "endpoints", &[], None);
            let list = answer.and_then(|answer| self.parse::<List<_>>("endpoints", &answer));
            learned.store(list.map(|list| list.items).unwrap_or_default());
        }
    }

    /// Sends a request to one endpoint.
    fn call_at(
        &self,
        endpoint: &ApiEndpoint,
        method: &Method,
        path: &str,
        body: &[u8],
        file: Option<&str>,
    ) -> Result<Vec<u8>, Failure> {
        let uri = format!("{}/api/v1/{path}", endpoint.server);
        let mut request = Request::builder().method(method).uri(uri);
        request = request.header("authorization", endpoint.authorization.clone());
        if let Some(file) = file.and_then(|name| HeaderValue::from_bytes(name.as_bytes()).ok()) {
            request = request.header(FILE_NAME_HEADER, file);
        }
        let invalid_path = |e: ureq::http::Error| {
            self.unexpected_response(endpoint, &format!("{path} is not a valid path: {e}"))
        };
        let sent = if *method == Method::POST {
            endpoint.agent.run(request.body(body).map_err(invalid_path)?)
        } else {
            endpoint.agent.run(request.body(()).map_err(invalid_path)?)
        };
        self.read(endpoint, sent.map_err(|error| self.transport_failure(endpoint, &error))?)
    }

    /// Reads the body of a response. An error status becomes a `Failure`.
    fn read(&self, endpoint: &ApiEndpoint, mut response: Response<ureq::Body>) -> Result<Vec<u8>, Failure> {
        let status = response.status().as_u16();
        let reader = response.body_mut().with_config().limit(ANSWER_BYTES_MAX);
        let bytes = reader.read_to_vec().map_err(|error| self.transport_failure(endpoint, &error))?;
        if response.status().is_success() {
            return Ok(bytes);
        }
        match serde_json::from_slice::<ErrorBody>(&bytes) {
            Ok(body) => Err(Failure::from_response(status, body)),
            Err(_) => Err(self.unexpected_response(
                endpoint,
                &format!("it answered with status {status} and no explanation"),
            )),
        }
    }

    /// Builds the error for a response that a hub would not give.
    fn unexpected_response(&self, endpoint: &ApiEndpoint, problem: &str) -> Failure {
        Failure::new(
            ExitClass::Error,
            codes::STRANGE_ANSWER,
            format!("{} at {}: {problem}", self.hub_description(), endpoint.server),
        )
        .next("compare the versions of both sides: `codeco version`")
    }

    /// Returns the endpoint that answered last.
    fn current_endpoint(&self) -> &ApiEndpoint {
        &self.endpoints[self.last_endpoint.load(Ordering::Relaxed)]
    }

    fn hub_description(&self) -> String {
        format!("the hub of context {:?}", self.context)
    }

    fn transport_failure(&self, endpoint: &ApiEndpoint, error: &ureq::Error) -> Failure {
        let (hub, server) = (self.hub_description(), &endpoint.server);
        if let Some(tls) = tls_error(error) {
            let message = format!("the server at {server} is not {hub}: {tls}");
            return Failure::new(ExitClass::Unreachable, codes::WRONG_SERVER, message).next(
                "nothing was sent. Is another fleet running there? `codeco context list` shows your contexts",
            );
        }
        let (class, code, message) = match error {
            ureq::Error::Timeout(_) => {
                (ExitClass::Timeout, codes::TIMEOUT, format!("{hub} at {server} did not answer in time"))
            }
            ureq::Error::BodyExceedsLimit(max) => (
                ExitClass::Error,
                codes::ANSWER_TOO_LARGE,
                format!("the answer of {server} is larger than {max} bytes"),
            ),
            other => {
                let message = format!("cannot reach {hub} at {server}: {}", describe_error(other));
                (ExitClass::Unreachable, codes::UNREACHABLE, message)
            }
        };
        Failure::new(class, code, message).next(
            "check that the hub runs and that the address is right: `codeco context list`; another context is used \
             with --context NAME or CODECO_CONTEXT",
        )
    }
}

fn describe_error(error: &ureq::Error) -> String {
    match error {
        ureq::Error::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            "nobody listens there (connection refused)".to_owned()
        }
        ureq::Error::HostNotFound => "there is no such host".to_owned(),
        other => other.to_string(),
    }
}

/// Returns the message of a TLS error, also if it is wrapped in an I/O error.
fn tls_error(error: &ureq::Error) -> Option<String> {
    match error {
        ureq::Error::Rustls(error) => Some(error.to_string()),
        ureq::Error::Io(error) => error.get_ref()?.downcast_ref::<rustls::Error>().map(ToString::to_string),
        _ => None,
    }
}

fn to_json(request: &impl Serialize) -> Vec<u8> {
    // Plain structs of strings and numbers: this cannot fail, and an empty body would be refused.
    serde_json::to_vec(request).unwrap_or_default()
}

/// Builds a query string such as `?a=b&c=d` from the fields that are set.
fn query(fields: &impl Serialize) -> String {
    let Ok(serde_json::Value::Object(fields)) = serde_json::to_value(fields) else { return String::new() };
    let pairs: Vec<String> = fields
        .iter()
        .filter_map(|(name, value)| match value {
            serde_json::Value::String(text) => Some(format!("{name}={}", escaped(text))),
            serde_json::Value::Number(number) => Some(format!("{name}={number}")),
            _ => None,
        })
        .collect();
    if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
}

/// Percent-encodes `text` for a query string.
fn escaped(text: &str) -> String {
    let is_unreserved = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._~".contains(byte);
    text.bytes()
        .map(|byte| if is_unreserved(&byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_escapes_values_and_omits_unset_fields() {
        assert_eq!(query(&Filter::default()), "");
        let filter = Filter { app: Some("web".parse().unwrap()), limit: Some(5), ..Filter::default() };
        assert_eq!(query(&filter), "?app=web&limit=5");
        let tail = TailQuery { container: Some("a b&c=ä".to_owned()), tail_bytes: None, after: None };
        assert_eq!(query(&tail), "?container=a%20b%26c%3D%C3%A4");
    }
}
