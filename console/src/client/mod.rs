//! The API client: it finds a member that answers. Every response is bounded in size and time.
//!
//! A context is a saved set of a hub's address, its credentials, and the addresses of other members.

mod api_authority;
mod chosen_agent;
mod learned;
mod queries;
mod referral;
mod relay;
mod requests;
pub(crate) mod tls;
mod tunnel;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use codeco_api::fleet::Filter;
use codeco_api::{EndpointView, FILE_NAME_HEADER, IF_GENERATION_HEADER, MEMBER_HEADER, PATH_PREFIX};
use codeco_fabric::http::client;
use codeco_fabric::http::tls::TlsConnector;
use codeco_protocol::api::{ErrorBody, List, codes};
use codeco_protocol::compat::sentences::home_api_in;
use codeco_protocol::ids::{Identity, Role};
use codeco_transport::identity::{ExpectedPeer, TokenKey};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use ureq::Agent;
use ureq::http::{HeaderValue, Method, Request, Response};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, TcpConnector};

pub(crate) use chosen_agent::ChosenAgent;
pub(crate) use learned::LearnedMembers;
pub(crate) use relay::Stream;
pub(crate) use tunnel::{Records, Tunnel};

use crate::contexts::Context;
use crate::failure::{ExitClass, Failure};

/// Connect timeout.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Timeout of a whole call, slightly longer than the hub's own timeout.
const CALL_MAX: Duration = Duration::from_secs(40);
/// Number of learned agents that are tried while the hub is unreachable. Each may cost `CONNECT_MAX`.
const FALLBACKS_MAX: usize = 8;
/// Interval at which a command that keeps running checks whether the hub is back.
const HUB_RETRY: Duration = Duration::from_secs(10);
/// Maximum size of a response, in bytes.
pub(crate) const ANSWER_BYTES_MAX: u64 = 64 << 20;

/// Number of objects asked for at once in a list that has pages.
const PAGE_ITEMS: u32 = 250;
/// Maximum number of pages of one list.
const PAGES_MAX: usize = 10_000;
/// The lists that have pages.
const PAGED: [&str; 6] = ["apps", "recommendations", "manifests", "replicas", "nodes", "clusters"];

/// API client for the hub of one context. Falls back to the context's other members.
pub(crate) struct Client {
    /// The hub, then the members that the context lists, then the learned ones. With `chosen`, only its agents.
    endpoints: Vec<ApiEndpoint>,
    /// The agent that is asked in place of the hub.
    chosen: Option<ChosenAgent>,
    /// Number of endpoints that are tried in turn. The others are asked only as the home of an application.
    fallbacks: usize,
    learned: Option<LearnedMembers>,
    /// True until the learned agents are up to date.
    should_learn: AtomicBool,
    /// Index of the endpoint that answered last. It is tried first, so that later calls do not wait for the
    /// same unreachable endpoint again.
    last_endpoint: AtomicUsize,
    /// End of the last check whether the hub is back.
    hub_checked_at: Mutex<Instant>,
    /// True if a change of endpoint is printed.
    reports_fallback: bool,
    context: String,
    /// All that it takes to ask an agent to which another refers.
    referrals: referral::Referrals,
    /// The query of each apply and deletion.
    bypass: codeco_api::BypassQuery,
    /// The generation that the applied manifest was derived from.
    if_generation: Option<u64>,
}

/// The answer to a request that has succeeded.
pub(crate) struct Answer {
    pub(crate) bytes: Vec<u8>,
    pub(crate) is_json: bool,
    /// The member that has given it.
    pub(crate) member: Option<String>,
}

/// The API endpoint of one member.
struct ApiEndpoint {
    // The HTTP client of `ureq`, not a CODECO agent.
    agent: Agent,
    server: String,
    tls: Arc<rustls::ClientConfig>,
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
        Self::build(context, call_max, &[])
    }

    /// Like `new`, but also uses the agents that the hub has named, and keeps their list up to date.
    pub(crate) fn with_learned(context: &Context, learned: LearnedMembers) -> Result<Self, Failure> {
        let client = Self::build(context, CALL_MAX, learned.endpoints())?;
        Ok(Self { should_learn: AtomicBool::new(learned.is_stale()), learned: Some(learned), ..client })
    }

    fn build(context: &Context, call_max: Duration, agents: &[EndpointView]) -> Result<Self, Failure> {
        Self::build_for(context, call_max, agents, None)
    }

    fn build_for(
        context: &Context,
        call_max: Duration,
        agents: &[EndpointView],
        chosen: Option<&ChosenAgent>,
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
        let servers =
            chosen.map_or_else(|| hub_and_members(context), |chosen| chosen.listed(context, agents));
        let mut servers: Vec<_> =
            servers.into_iter().map(|(server, expected)| (server, expected, context.token.clone())).collect();
        let listed = servers.len();
        let referrals = referral::Referrals { context: context.clone(), call_max, agents: agents.to_vec() };
        let agents = agents.iter().filter(|agent| chosen.is_none_or(|chosen| chosen.includes(agent)));
        let agents: Vec<_> = agents.filter(|agent| agent.server.starts_with("https://")).collect();
        if !agents.is_empty()
            && let Some(key) = TokenKey::of(&context.token)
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
            let config = client::config(call_max).https_only(true).timeout_connect(Some(CONNECT_MAX)).build();
            let writes = Arc::default();
            // A connector chain starts at `()`. It opens a TCP connection and then wraps it in TLS.
            let wrap = TlsConnector {
                config: Arc::clone(&tls),
                name: Some(tls::no_name()),
                writes: Arc::clone(&writes),
            };
            let connector = ().chain(TcpConnector::default()).chain(wrap);
            let agent = Agent::with_parts(config, connector, DefaultResolver::default());
            let (server, is_learned) = (server.trim_end_matches('/').to_owned(), endpoints.len() >= listed);
            endpoints.push(ApiEndpoint { agent, server, tls, authorization, is_learned, writes });
        }
        if let Some(chosen) = chosen.filter(|_| endpoints.is_empty()) {
            return Err(chosen.unknown_to(context));
        }
        Ok(Self {
            chosen: chosen.cloned(),
            fallbacks: endpoints.len().min(listed + FALLBACKS_MAX),
            should_learn: AtomicBool::new(false),
            learned: None,
            endpoints,
            last_endpoint: AtomicUsize::new(0),
            hub_checked_at: Mutex::new(Instant::now()),
            reports_fallback: true,
            context: context.name.clone(),
            referrals,
            bypass: codeco_api::BypassQuery::default(),
            if_generation: None,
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
            Err(refusal) if refusal.body.code == codes::INVALID_REQUEST.as_str() => {
                return self.list(path, filter);
            }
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
        let is_named = |endpoint: &&ApiEndpoint| home_api_in(&refusal.body.message) == Some(&endpoint.server);
        let home = self
            .endpoints
            .iter()
            .find(is_named)
            .filter(|_| refusal.body.code == codes::APP_ELSEWHERE.as_str());
        let Some(home) = home else { return Err(refusal) };
        let writes_before = home.writes.load(Ordering::Relaxed);
        self.call_at(home, method, path, body, file).map(|answer| answer.bytes).map_err(|error| {
            if home.writes.load(Ordering::Relaxed) == writes_before { refusal } else { error }
        })
    }

    /// Makes this client print nothing, for an owner that draws the whole screen.
    pub(crate) fn silent(self) -> Self {
        Self { reports_fallback: false, ..self }
    }

    /// Makes this client change applications past their Kubernetes objects, if there is a reason.
    pub(crate) fn bypassing(self, reason: Option<String>) -> Self {
        Self { bypass: codeco_api::BypassQuery { bypass_object: reason }, ..self }
    }

    /// Makes an apply fail if the application no longer has this generation. A member of 0.3.0 ignores that.
    pub(crate) fn expecting(self, generation: u64) -> Self {
        Self { if_generation: Some(generation), ..self }
    }

    /// Returns `true` if the hub gave the last answer.
    pub(crate) fn is_at_hub(&self) -> bool {
        self.chosen.is_none() && self.last_endpoint.load(Ordering::Relaxed) == 0
    }

    /// Returns to the hub if it answers again. Commands that keep running call this between their polls, because an
    /// agent lacks what only the hub records.
    pub(crate) fn try_hub_again(&self) {
        if self.chosen.is_some() || self.is_at_hub() || self.hub_checked_at.lock().elapsed() < HUB_RETRY {
            return;
        }
        // A frozen hub must not hold up the command for the timeout of a whole call.
        let answer =
            Self::with_call_max(&self.referrals.context, CONNECT_MAX).and_then(|hub| hub.agents_of_hub());
        *self.hub_checked_at.lock() = Instant::now();
        if answer.map_or_else(|refusal| refusal.status.is_some(), |_| true) {
            self.switch_to(0);
        }
    }

    /// Makes an endpoint the first to be tried, and reports the change.
    fn switch_to(&self, index: usize) {
        if self.last_endpoint.swap(index, Ordering::Relaxed) == index || !self.reports_fallback {
            return;
        }
        let hub = self.hub_description();
        match index {
            0 => eprintln!("{hub} is reachable again"),
            _ => eprintln!("{hub} cannot be reached; asking {} instead", self.endpoints[index].server),
        }
    }

    /// Sends a GET request to the hub, and to no other member.
    fn ask_hub<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        if self.chosen.is_some() {
            return Self::new(&self.referrals.context)?.ask_hub(path);
        }
        self.parse(path, &self.call_at(&self.endpoints[0], &Method::GET, path, &[], None)?.bytes)
    }

    /// Returns the URL of the current endpoint.
    pub(crate) fn server(&self) -> &str {
        &self.current_endpoint().server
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

    /// Like `exchange`, but returns only the body.
    pub(crate) fn call(
        &self,
        method: &Method,
        path: &str,
        body: &[u8],
        file: Option<&str>,
    ) -> Result<Vec<u8>, Failure> {
        self.exchange(method, path, body, file).map(|answer| answer.bytes)
    }

    /// Sends a request to each endpoint in turn until one is reachable, starting with the one that answered
    /// last. If that refers to another agent, the request is repeated there. If `body` is a manifest, `file` is its file name.
    pub(crate) fn exchange(
        &self,
        method: &Method,
        path: &str,
        body: &[u8],
        file: Option<&str>,
    ) -> Result<Answer, Failure> {
        self.ask_in_turn(method, &|endpoint| self.call_at(endpoint, method, path, body, file))
    }

    /// Chooses the endpoints for [`Self::exchange`]. `call` makes the request at one, and counts its writes.
    fn ask_in_turn<T>(
        &self,
        method: &Method,
        call: &dyn Fn(&ApiEndpoint) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let first = self.last_endpoint.load(Ordering::Relaxed);
        let mut failure = None;
        for index in (0..self.fallbacks).map(|step| (first + step) % self.fallbacks) {
            let endpoint = &self.endpoints[index];
            let writes_before = endpoint.writes.load(Ordering::Relaxed);
            match call(endpoint) {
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
                // The context does not say which of its members belong to a chosen cluster.
                Err(error)
                    if endpoint.writes.load(Ordering::Relaxed) == writes_before
                        && (error.class == ExitClass::Timeout
                            || endpoint.is_learned
                            || self.chosen.is_some()) =>
                {
                    failure.get_or_insert(error);
                }
                answer => {
                    if index == 0 && answer.is_ok() {
                        self.learn_members();
                    }
                    self.switch_to(index);
                    return answer.or_else(|refusal| self.follow_referral(refusal, call));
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
            learned.store(self.agents_of_hub().unwrap_or_default());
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
    ) -> Result<Answer, Failure> {
        let uri = format!("{}{PATH_PREFIX}/{path}", endpoint.server);
        let mut request = Request::builder().method(method).uri(uri);
        request = request.header("authorization", endpoint.authorization.clone());
        if let Some(file) = file.and_then(|name| HeaderValue::from_bytes(name.as_bytes()).ok()) {
            request = request.header(FILE_NAME_HEADER, file);
        }
        if let Some(generation) = self.if_generation {
            request = request.header(IF_GENERATION_HEADER, generation);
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
    fn read(&self, endpoint: &ApiEndpoint, mut response: Response<ureq::Body>) -> Result<Answer, Failure> {
        let status = response.status().as_u16();
        let member = member_of(&response);
        let is_json = response.body().mime_type().is_some_and(|name| name.ends_with("json"));
        let reader = response.body_mut().with_config().limit(ANSWER_BYTES_MAX);
        let bytes = reader.read_to_vec().map_err(|error| self.transport_failure(endpoint, &error))?;
        if response.status().is_success() {
            return Ok(Answer { bytes, is_json, member });
        }
        Err(self.refusal(endpoint, status, &bytes, member))
    }

    /// Reads the body of an answer with an error status.
    fn refusal(&self, endpoint: &ApiEndpoint, status: u16, body: &[u8], member: Option<String>) -> Failure {
        match serde_json::from_slice::<ErrorBody>(body) {
            Ok(body) if body.code == codes::NO_SUCH_ROUTE.as_str() => {
                let failure = Failure { member, ..Failure::from_response(status, body) };
                failure.next("upgrade the member that was asked, if `codeco version` shows that it is older")
            }
            Ok(body) => Failure { member, ..Failure::from_response(status, body) },
            Err(_) => self.unexpected_response(
                endpoint,
                &format!("it answered with status {status} and no explanation"),
            ),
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
        match &self.chosen {
            Some(agent) => format!("{agent} in context {:?}", self.context),
            None => format!("the hub of context {:?}", self.context),
        }
    }

    fn transport_failure(&self, endpoint: &ApiEndpoint, error: &ureq::Error) -> Failure {
        let failure = self.failure_of_call(endpoint, error);
        if let Some(chosen @ ChosenAgent::OfCluster(_)) = &self.chosen
            && let Some(tls) = tls_error(error)
        {
            let message =
                format!("no server that the context knows is {chosen} ({}: {tls})", endpoint.server);
            let next =
                format!("check the name with `codeco get clusters`; or, {}", chosen_agent::WAYS_TO_AN_AGENT);
            return Failure::new(failure.class, codes::WRONG_SERVER, message).next(next);
        }
        if self.chosen.is_some() && failure.class != ExitClass::Error {
            return failure.next(chosen_agent::WAYS_TO_AN_AGENT);
        }
        failure
    }

    fn failure_of_call(&self, endpoint: &ApiEndpoint, error: &ureq::Error) -> Failure {
        let (hub, server) = (self.hub_description(), &endpoint.server);
        if let Some(tls) = tls_error(error) {
            let message = format!("the server at {server} is not {hub}: {tls}");
            return Failure::new(ExitClass::Unreachable, codes::WRONG_SERVER, message).next(
                "nothing was sent. Is another fleet running there? `codeco context list` shows your contexts. An agent is \
                 asked with `--agent https://HOST:PORT`",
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

/// Returns the servers that a context lists, each with the member that it must be.
fn hub_and_members(context: &Context) -> Vec<(&String, ExpectedPeer)> {
    let members = context.members.iter().map(|server| (server, ExpectedPeer::Any));
    std::iter::once((&context.server, ExpectedPeer::Hub)).chain(members).collect()
}

fn member_of(response: &Response<ureq::Body>) -> Option<String> {
    response.headers().get(MEMBER_HEADER)?.to_str().ok().map(str::to_owned)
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

/// Builds a query string such as `?a=b&c=d` from the fields that are set.
fn query(fields: &impl Serialize) -> String {
    let Ok(serde_json::Value::Object(fields)) = serde_json::to_value(fields) else { return String::new() };
    let pairs: Vec<String> = fields
        .iter()
        .filter_map(|(name, value)| match value {
            serde_json::Value::String(text) => Some(format!("{name}={}", escaped(text))),
            serde_json::Value::Number(number) => Some(format!("{name}={number}")),
            serde_json::Value::Bool(true) => Some(format!("{name}=true")),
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
    use codeco_api::TailQuery;

    use super::*;

    #[test]
    fn query_escapes_values_and_omits_unset_fields() {
        assert_eq!(query(&Filter::default()), "");
        let filter = Filter { app: Some("web".parse().unwrap()), limit: Some(5), ..Filter::default() };
        assert_eq!(query(&filter), "?app=web&limit=5");
        let tail = TailQuery { container: Some("a b&c=ä".to_owned()), ..TailQuery::default() };
        assert_eq!(query(&tail), "?container=a%20b%26c%3D%C3%A4");
    }
}
