//! The API's routes and their handlers, which call the fleet.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequest, Path, Query, Request, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::{delete, get, post};
use axum::{Extension, Json, Router, middleware};
use codeco_placement::ledger::Maintenance;
use codeco_protocol::api::{
    BandwidthView, CaView, CodecoApp, DoctorView, EventView, ExecStep, ExecView, List, PlanView,
    RevisionView, RevokedView, codes, load_manifests,
};
use codeco_protocol::ids::{AppName, ClusterName, Namespace, NodeName};
use codeco_protocol::text;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::caller::{Audited, Caller};
use super::guard::{guard, peer_of};
use super::refusals::{RefusalReason, RefusalReport};
use super::requests::{
    BrakeView, ElectorateRequest, FILE_NAME_HEADER, FaultRequest, ForgetRequest, ForgetResponse, LostView,
    MOVES_DEFAULT, MOVES_MAX, MaintenanceMode, MaintenanceRequest, MeasureRequest, PanicRequest,
    RebalanceQuery, RebalanceView, RestartRequest, RevokeRequest, TIMES_MAX, TailQuery, VersionView,
};
use super::server::Shared;
use super::{alto_routes, rules_routes, sign_in, token_routes};
use crate::fleet::{ApiError, Applied, Filter, LogQuery, ReplicaName};

/// Default number of log bytes in a response.
const TAIL_BYTES_DEFAULT: u32 = 64 << 10;
/// Maximum number of log bytes in a response.
const TAIL_BYTES_MAX: u32 = 4 << 20;
/// Maximum number of applications in one request: each needs a round of bids, and a request has a deadline.
const APPS_PER_REQUEST_MAX: usize = 64;
/// Maximum size of a command for a replica: it must fit into one request to its node.
const COMMAND_BYTES_MAX: usize = 12 << 10;
/// Maximum number of characters of a file name that messages repeat.
const FILE_NAME_MAX: usize = 200;

/// A query, or the reason why it could not be parsed. Handlers turn that reason into an `ApiError`
/// themselves.
type FilterQuery = Result<Query<Filter>, axum::extract::rejection::QueryRejection>;
type PathParams<T> = Result<Path<T>, axum::extract::rejection::PathRejection>;
/// The client of the request, which `guard` has admitted.
pub(super) type Client = Extension<Arc<Caller>>;
pub(super) type Reply<T> = Result<Json<T>, ApiError>;

// Adds a `GET` route for each path, which passes the query's filter to the given method of the fleet.
macro_rules! lists {
    ($router:expr, $($path:literal => $method:ident),+ $(,)?) => {
        $router$(.route($path, get(|State(shared): State<Arc<Shared>>, ask: FilterQuery| async move {
            let list: List<_> = shared.fleet.$method(filter(ask)?).await?;
            Ok::<_, ApiError>(Json(list))
        })))+
    };
}

/// Returns all routes, behind `guard`, the middleware that checks each request's token and role.
pub(super) fn router(shared: Arc<Shared>) -> Router {
    let lists = lists!(
        Router::new(),
        "/api/v1/apps" => apps,
        "/api/v1/manifests" => manifests,
        "/api/v1/replicas" => replicas,
        "/api/v1/nodes" => nodes,
        "/api/v1/clusters" => clusters,
        "/api/v1/decisions" => decisions,
        "/api/v1/actors" => actors,
        "/api/v1/links" => links,
        "/api/v1/channels" => channels,
        "/api/v1/certs" => certs,
        "/api/v1/models" => models,
        "/api/v1/shadows" => shadows,
    );
    lists
        .route("/api/v1/version", get(version))
        .route("/api/v1/apps", post(apply))
        .route("/api/v1/plan", post(plan))
        .route("/api/v1/nodes/{cluster}/{node}/upkeep", post(node_maintenance))
        .route("/api/v1/nodes/{cluster}/{node}/forget", post(forget))
        .route("/api/v1/nodes/{cluster}/{node}/leave", post(leave))
        .route("/api/v1/clusters/{cluster}/upkeep", post(cluster_maintenance))
        .route("/api/v1/clusters/{cluster}/lost", post(cluster_lost))
        .route("/api/v1/clusters/{cluster}/brake/release", post(brake_release))
        .route("/api/v1/clusters/{cluster}/rebalance", get(rebalance_plan).post(rebalance))
        .route("/api/v1/clusters/{cluster}/electorate", post(electorate))
        .route("/api/v1/apps/{namespace}/{name}", delete(remove))
        .route("/api/v1/apps/{namespace}/{name}/restart", post(restart))
        .route("/api/v1/history/{namespace}/{name}", get(history))
        .route("/api/v1/exec/{namespace}/{app}/{service}/{index}", post(exec))
        .route("/api/v1/clusters/{cluster}/forget", post(forget_cluster))
        .route("/api/v1/homes/{namespace}/{name}", post(take_over))
        .route("/api/v1/logs/{namespace}/{app}/{service}/{index}", get(logs))
        .route("/api/v1/events", get(events))
        .route("/api/v1/tokens", get(token_routes::list).post(token_routes::join_token))
        .route("/api/v1/tokens/revoke", post(token_routes::revoke))
        .route("/api/v1/api-tokens", post(token_routes::api_token))
        .route("/api/v1/endpoints", get(token_routes::endpoints))
        .route("/api/v1/audit", get(token_routes::audit))
        .route("/api/v1/rules", get(rules_routes::show).post(rules_routes::replace))
        .route("/api/v1/sign-in", get(sign_in::settings).post(sign_in::exchange))
        .route("/api/v1/faults/panic", post(panic))
        .route("/api/v1/faults", post(fault))
        .route("/api/v1/doctor", get(doctor))
        .route("/api/v1/measure", post(measure))
        .route("/api/v1/alto/directory", get(alto_routes::show_directory))
        .route("/api/v1/alto/updates", post(alto_routes::updates))
        .route("/api/v1/alto/{resource}", get(alto_routes::answer).post(alto_routes::answer))
        .route("/api/v1/certs/revoke", post(revoke))
        .route("/api/v1/ca", get(ca))
        .route("/api/v1/ca/rotate", post(rotate_ca))
        .fallback(no_route)
        .method_not_allowed_fallback(no_method)
        .layer(DefaultBodyLimit::max(shared.limits.body_bytes_max))
        .layer(middleware::from_fn_with_state(shared.clone(), guard))
        .with_state(shared)
}

fn filter(query: FilterQuery) -> Result<Filter, ApiError> {
    let hint = "namespace, app, cluster, node, limit, continue, selector, replica and since are understood";
    query
        .map(|Query(filter)| filter)
        .map_err(|rejection| ApiError::invalid(format!("the query is wrong: {rejection}")).next(hint))
}

fn path_params<T>(path: PathParams<T>) -> Result<T, ApiError> {
    path.map(|Path(names)| names).map_err(|e| ApiError::invalid(e.body_text()))
}

async fn version() -> Json<VersionView> {
    Json(VersionView { version: env!("CARGO_PKG_VERSION").to_owned(), api: "v1".to_owned() })
}

async fn apply(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    request: Request,
) -> Reply<Vec<Applied>> {
    let apps = read_manifests(&shared, request).await?;
    admit_apps(&caller, &apps)?;
    Ok(Json(shared.fleet.apply(apps).await?))
}

/// Parses the request like `apply`, but changes nothing.
async fn plan(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    request: Request,
) -> Reply<Vec<PlanView>> {
    let apps = read_manifests(&shared, request).await?;
    admit_apps(&caller, &apps)?;
    Ok(Json(shared.fleet.plan(apps).await?))
}

/// Refuses all applications if one exceeds the caller's scope.
fn admit_apps(caller: &Caller, apps: &[CodecoApp]) -> Result<(), ApiError> {
    for app in apps {
        caller.concerns(&format!("app/{}/{}", app.metadata.namespace, app.metadata.name));
    }
    apps.iter()
        .try_for_each(|app| caller.bearer.scope.check_app(app))
        .map_err(|problem| caller.refuse_scope(&problem))
}

/// Lists events. A token that is confined to namespaces gets those about the names of its applications.
async fn events(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    query: FilterQuery,
) -> Reply<List<EventView>> {
    let mut events = shared.fleet.events(filter(query)?).await?;
    let namespaces = &caller.bearer.scope.namespaces;
    let mut names = std::collections::BTreeSet::new();
    for namespace in namespaces {
        let apps =
            shared.fleet.apps(Filter { namespace: Some(namespace.clone()), ..Filter::default() }).await?;
        names.extend(apps.items.into_iter().map(|app| app.name.to_string()));
    }
    // An object is `app/NAME` or `replica/NAME/SERVICE-INDEX`.
    let is_own = |object: &str| matches!(object.split('/').collect::<Vec<_>>()[..], ["app" | "replica", name, ..] if names.contains(name));
    events.items.retain(|event| namespaces.is_empty() || is_own(&event.object.to_string()));
    Ok(Json(events))
}

async fn node_maintenance(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    path: PathParams<(ClusterName, NodeName)>,
    request: Request,
) -> Reply<serde_json::Value> {
    let (cluster, node) = path_params(path)?;
    let body: MaintenanceRequest = read_json(&shared, request).await?;
    caller.concerns(&format!("{:?}", body.upkeep).to_lowercase());
    // `upkeep` is the API's word for the maintenance mode.
    let maintenance = match body.upkeep {
        MaintenanceMode::Open => Maintenance::Open,
        MaintenanceMode::Cordoned => Maintenance::Cordoned,
        MaintenanceMode::Draining => Maintenance::Draining,
    };
    shared.fleet.node_maintenance(cluster, node, maintenance).await?;
    Ok(Json(serde_json::json!({})))
}

async fn measure(State(shared): State<Arc<Shared>>, request: Request) -> Reply<BandwidthView> {
    let MeasureRequest { from, to } = read_json(&shared, request).await?;
    Ok(Json(shared.fleet.measure(from, to).await?))
}

async fn forget(
    State(shared): State<Arc<Shared>>,
    path: PathParams<(ClusterName, NodeName)>,
    request: Request,
) -> Reply<ForgetResponse> {
    let (cluster, node) = path_params(path)?;
    let ForgetRequest { force } = read_json(&shared, request).await?;
    Ok(Json(ForgetResponse { warnings: shared.fleet.forget_node(cluster, node, force).await? }))
}

async fn leave(
    State(shared): State<Arc<Shared>>,
    path: PathParams<(ClusterName, NodeName)>,
) -> Reply<serde_json::Value> {
    let (cluster, node) = path_params(path)?;
    shared.fleet.leave_node(cluster, node).await?;
    Ok(Json(serde_json::json!({})))
}

async fn cluster_maintenance(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    path: PathParams<ClusterName>,
    request: Request,
) -> Reply<serde_json::Value> {
    let cluster = path_params(path)?;
    let body: MaintenanceRequest = read_json(&shared, request).await?;
    caller.concerns(&format!("{:?}", body.upkeep).to_lowercase());
    let drained = match body.upkeep {
        MaintenanceMode::Open => false,
        MaintenanceMode::Draining => true,
        MaintenanceMode::Cordoned => {
            let message =
                "upkeep: found cordoned, expected open or draining: a cluster as a whole is only drained";
            return Err(ApiError::invalid(message.to_owned()).next("cordon its nodes instead"));
        }
    };
    shared.fleet.cluster_drain(cluster, drained).await?;
    Ok(Json(serde_json::json!({})))
}

async fn cluster_lost(State(shared): State<Arc<Shared>>, path: PathParams<ClusterName>) -> Reply<LostView> {
    let cluster = path_params(path)?;
    let replicas = shared.fleet.cluster_lost(cluster.clone()).await?;
    Ok(Json(LostView { cluster, replicas }))
}

async fn brake_release(State(shared): State<Arc<Shared>>, path: PathParams<ClusterName>) -> Reply<BrakeView> {
    let cluster = path_params(path)?;
    Ok(Json(shared.fleet.release_brake(cluster).await?))
}

/// Returns a rebalancing plan without applying it.
async fn rebalance_plan(
    State(shared): State<Arc<Shared>>,
    path: PathParams<ClusterName>,
    query: Result<Query<RebalanceQuery>, axum::extract::rejection::QueryRejection>,
) -> Reply<RebalanceView> {
    run_rebalance(&shared, path, query, false).await
}

/// Returns a rebalancing plan and starts its moves.
async fn rebalance(
    State(shared): State<Arc<Shared>>,
    path: PathParams<ClusterName>,
    query: Result<Query<RebalanceQuery>, axum::extract::rejection::QueryRejection>,
) -> Reply<RebalanceView> {
    run_rebalance(&shared, path, query, true).await
}

async fn run_rebalance(
    shared: &Shared,
    path: PathParams<ClusterName>,
    query: Result<Query<RebalanceQuery>, axum::extract::rejection::QueryRejection>,
    apply: bool,
) -> Reply<RebalanceView> {
    let cluster = path_params(path)?;
    let Query(RebalanceQuery { moves }) = query
        .map_err(|e| ApiError::invalid(format!("the query is wrong: {e}")).next("moves is understood"))?;
    let moves = moves.unwrap_or(MOVES_DEFAULT);
    if !(1..=MOVES_MAX).contains(&moves) {
        return Err(ApiError::invalid(format!("moves is {moves}, expected 1 to {MOVES_MAX}")));
    }
    Ok(Json(shared.fleet.rebalance(cluster, moves, apply).await?))
}

async fn electorate(
    State(shared): State<Arc<Shared>>,
    path: PathParams<ClusterName>,
    request: Request,
) -> Reply<serde_json::Value> {
    let cluster = path_params(path)?;
    let ElectorateRequest { with } = read_json(&shared, request).await?;
    shared.fleet.replace_electorate(cluster, with).await?;
    Ok(Json(serde_json::json!({})))
}

/// Parses the applications in the body. Errors name the file given in the request's header.
async fn read_manifests(shared: &Arc<Shared>, request: Request) -> Result<Vec<CodecoApp>, ApiError> {
    let file_name = request.headers().get(FILE_NAME_HEADER).map_or_else(
        || "-".to_owned(),
        |file_name| String::from_utf8_lossy(file_name.as_bytes()).chars().take(FILE_NAME_MAX).collect(),
    );
    let body = read_body(shared, request).await?;
    // Parsing a large manifest is slow enough to block other tasks.
    let parsed = tokio::task::spawn_blocking(move || {
        let text = text::decode(&body)
            .map_err(|e| ApiError::invalid(format!("{file_name}: {e}")).about(&file_name))?;
        let apps =
            load_manifests(&file_name, &text).map_err(|errors| ApiError::manifest(&file_name, errors))?;
        if apps.len() > APPS_PER_REQUEST_MAX {
            let message = format!(
                "{file_name} has {} applications, one request takes at most {APPS_PER_REQUEST_MAX}",
                apps.len()
            );
            return Err(ApiError::invalid(message).next("send them in parts, as `codeco apply` does"));
        }
        Ok(apps)
    });
    parsed.await.map_err(|e| {
        let message = format!("parsing the manifests failed: {e}");
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, codes::INTERNAL, message)
    })?
}

async fn remove(
    State(shared): State<Arc<Shared>>,
    path: PathParams<(Namespace, AppName)>,
) -> Result<impl IntoResponse, ApiError> {
    let (namespace, name) = path_params(path)?;
    shared.fleet.delete(namespace, name).await?;
    Ok((StatusCode::ACCEPTED, Json(serde_json::json!({}))))
}

async fn restart(
    State(shared): State<Arc<Shared>>,
    path: PathParams<(Namespace, AppName)>,
    request: Request,
) -> Reply<Applied> {
    let (namespace, name) = path_params(path)?;
    let RestartRequest { service } = read_json(&shared, request).await?;
    Ok(Json(shared.fleet.restart(namespace, name, service).await?))
}

async fn history(
    State(shared): State<Arc<Shared>>,
    path: PathParams<(Namespace, AppName)>,
) -> Reply<List<RevisionView>> {
    let (namespace, name) = path_params(path)?;
    Ok(Json(shared.fleet.history(namespace, name).await?))
}

async fn exec(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    path: PathParams<ReplicaName>,
    request: Request,
) -> Reply<ExecView> {
    let replica = path_params(path)?;
    let step = read_json(&shared, request).await?;
    if let ExecStep::Command(words) = &step {
        // Three bytes per word allow for the overhead of encoding it.
        let len: usize = words.iter().map(|word| word.len() + 3).sum();
        if !(1..=COMMAND_BYTES_MAX).contains(&len) {
            return Err(ApiError::invalid(format!(
                "the command has {len} bytes, expected 1 to {COMMAND_BYTES_MAX}"
            )));
        }
        // The arguments are left out, because they may hold a password.
        caller.concerns(&format!("program {}", words.first().map_or("", String::as_str)));
    } else {
        caller.set_audited(Audited::No);
    }
    Ok(Json(shared.fleet.exec(replica, step).await?))
}

async fn forget_cluster(
    State(shared): State<Arc<Shared>>,
    path: PathParams<ClusterName>,
) -> Reply<ForgetResponse> {
    Ok(Json(ForgetResponse { warnings: shared.fleet.forget_cluster(path_params(path)?).await? }))
}

async fn take_over(
    State(shared): State<Arc<Shared>>,
    path: PathParams<(Namespace, AppName)>,
) -> Result<impl IntoResponse, ApiError> {
    let (namespace, name) = path_params(path)?;
    shared.fleet.take_over(namespace, name).await?;
    Ok(Json(serde_json::json!({})))
}

async fn logs(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    path: PathParams<ReplicaName>,
    tail: Result<Query<TailQuery>, axum::extract::rejection::QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (namespace, app, service, index) = path_params(path)?;
    let Query(tail) = tail.map_err(|e| {
        ApiError::invalid(format!("the query is wrong: {e}"))
            .next("container, tailBytes and after are understood")
    })?;
    let tail_bytes = tail.tail_bytes.unwrap_or(TAIL_BYTES_DEFAULT).min(TAIL_BYTES_MAX);
    let query = LogQuery { namespace, app, service, index, container: tail.container, tail_bytes };
    let bytes = match tail.after {
        None => shared.fleet.logs(query).await?,
        // A mark is a position in the log, taken from the previous response. An empty one begins following.
        Some(mark) => {
            let after = (!mark.is_empty()).then(|| mark.parse()).transpose();
            let after = after
                .map_err(|_| ApiError::invalid("after is not a mark from an earlier response".to_owned()))?;
            if after.is_some() {
                caller.set_audited(Audited::No);
            }
            shared.fleet.follow_logs(query, after).await?
        }
    };
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], bytes))
}

async fn panic(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    request: Request,
) -> Reply<serde_json::Value> {
    let body: PanicRequest = read_json(&shared, request).await?;
    caller.concerns(&format!("member/{}", body.member));
    if !(1..=TIMES_MAX).contains(&body.times) {
        return Err(ApiError::invalid(format!("times is {}, expected 1 to {TIMES_MAX}", body.times)));
    }
    shared.fleet.panic_actor(body.member, body.actor, body.times).await?;
    Ok(Json(serde_json::json!({})))
}

async fn fault(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    request: Request,
) -> Reply<serde_json::Value> {
    let FaultRequest { member, fault } = read_json(&shared, request).await?;
    caller.concerns(&format!("member/{member}"));
    shared.fleet.fault(member, fault).await?;
    Ok(Json(serde_json::json!({})))
}

async fn doctor(State(shared): State<Arc<Shared>>, query: FilterQuery) -> Reply<DoctorView> {
    Ok(Json(shared.fleet.doctor(filter(query)?).await?))
}

async fn revoke(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    request: Request,
) -> Reply<RevokedView> {
    let body: RevokeRequest = read_json(&shared, request).await?;
    caller.concerns(&body.target);
    Ok(Json(shared.fleet.revoke(body.target).await?))
}

async fn ca(State(shared): State<Arc<Shared>>) -> Reply<CaView> {
    Ok(Json(shared.fleet.ca().await?))
}

async fn rotate_ca(State(shared): State<Arc<Shared>>) -> Reply<CaView> {
    Ok(Json(shared.fleet.rotate_ca().await?))
}

pub(super) async fn no_route(request: Request) -> ApiError {
    let message = format!("there is no {}", request.uri().path());
    ApiError::new(StatusCode::NOT_FOUND, codes::NO_SUCH_ROUTE, message)
        .next("compare the versions of both sides: `codeco version`")
}

pub(super) async fn no_method(request: Request) -> ApiError {
    let message = format!("{} does not take {}", request.uri().path(), request.method());
    ApiError::new(StatusCode::METHOD_NOT_ALLOWED, codes::METHOD_NOT_ALLOWED, message)
}

pub(super) async fn read_json<T: DeserializeOwned>(shared: &Shared, request: Request) -> Result<T, ApiError> {
    let body = read_body(shared, request).await?;
    serde_json::from_slice(&body).map_err(|e| ApiError::invalid(format!("the body is wrong: {e}")))
}

/// Reads the whole body, unless it is too large or too slow. An excessive `Content-Length` is refused before
/// any byte is read.
pub(super) async fn read_body(shared: &Shared, request: Request) -> Result<Bytes, ApiError> {
    let max = shared.limits.body_bytes_max;
    let peer = peer_of(&request);
    let route = format!("{} {}", request.method(), request.uri().path());
    let record_refusal = |reason| {
        let (role, name, unreported) = (None, None, 0);
        shared.refusals.record(RefusalReport { peer, reason, role, name, route: route.clone(), unreported });
    };
    let too_large = || {
        record_refusal(RefusalReason::BodyTooLarge);
        let message = format!("the body is larger than {max} bytes");
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, codes::TOO_LARGE, message)
            .next("apply fewer applications at a time")
    };
    let announced = request.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok());
    if announced.and_then(|length| length.parse::<usize>().ok()).is_some_and(|length| length > max) {
        return Err(too_large());
    }
    match timeout(shared.limits.body, Bytes::from_request(request, &())).await {
        Ok(Ok(body)) => Ok(body),
        Ok(Err(rejection)) if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE => Err(too_large()),
        Ok(Err(rejection)) => Err(ApiError::invalid(rejection.body_text())),
        Err(_) => {
            record_refusal(RefusalReason::BodyTooSlow);
            let message = format!("the body did not arrive within {:?}", shared.limits.body);
            Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, codes::BODY_TIMEOUT, message))
        }
    }
}
