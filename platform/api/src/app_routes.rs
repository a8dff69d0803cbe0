//! The handlers of the routes for applications and their replicas.

use axum::body::Bytes;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use codeco_protocol::api::{
    AppView, CodecoApp, DecisionView, Documents, ExecStep, ExecView, List, LogPage, LogSelection, PlanView,
    ReplicaView, RevisionView, RunView, ScalerView, Submission, ValuesView, codes,
};
use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use codeco_protocol::objects::OBJECTS_MAX;
use codeco_protocol::text;

use crate::bypass::BypassQuery;
use crate::call::{Call, RequestBody};
use crate::class_routes;
use crate::fleet::{ApiError, Applied, Filter, LogQuery, ReplicaName};
use crate::log_tail::{LogFraming, LogTail, TailReader};
use crate::query::{self, Selection};
use crate::reply::{Accepted, Answer, Done, Reply};
use crate::requests::{
    FILE_NAME_HEADER, IF_GENERATION_HEADER, RepinRequest, RestartRequest, RunRequest, TailQuery,
};

/// Maximum number of applications in one request: each needs a round of bids, and a request has a deadline.
const APPS_PER_REQUEST_MAX: usize = 64;
/// Maximum size of a command for a replica: it must fit into one request to its node.
const COMMAND_BYTES_MAX: usize = 12 << 10;
/// Maximum number of characters of a file name that messages repeat.
const FILE_NAME_MAX: usize = 200;

/// The applications and objects of a body in YAML or JSON. Errors name the file given in the request's header.
pub(crate) struct Manifests(Submission);

impl RequestBody for Manifests {
    async fn parse(call: &Call, bytes: Bytes) -> Reply<Self> {
        let file_name = call.head.headers.get(FILE_NAME_HEADER).map_or_else(
            || "-".to_owned(),
            |file_name| String::from_utf8_lossy(file_name.as_bytes()).chars().take(FILE_NAME_MAX).collect(),
        );
        // Parsing a large manifest is slow enough to block other tasks.
        let parsed = tokio::task::spawn_blocking(move || Self::load(&file_name, &bytes));
        parsed.await.map_err(|e| {
            let message = format!("parsing the manifests failed: {e}");
            ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, codes::INTERNAL, message)
        })?
    }
}

impl Manifests {
    fn load(file_name: &str, bytes: &[u8]) -> Reply<Self> {
        let text = text::decode(bytes)
            .map_err(|e| ApiError::invalid(format!("{file_name}: {e}")).about(file_name))?;
        let submission = Documents::load(file_name, &text)
            .and_then(Documents::into_submission)
            .map_err(|errors| ApiError::manifest(file_name, errors))?;
        let apps = &submission.apps;
        if apps.len() > APPS_PER_REQUEST_MAX {
            let message = format!(
                "{file_name} has {} applications, one request takes at most {APPS_PER_REQUEST_MAX}",
                apps.len()
            );
            return Err(ApiError::invalid(message).next("send them in parts, as `codeco apply` does"));
        }
        Ok(Self(submission))
    }

    /// Returns the applications, or refuses all if one exceeds the caller's scope. Each object is in the namespace of
    /// one of them.
    fn admit(self, call: &Call) -> Reply<Submission> {
        let caller = call.caller()?;
        for app in &self.0.apps {
            caller.concerns(&format!("app/{}/{}", app.metadata.namespace, app.metadata.name));
        }
        for object in self.0.objects.iter().take(OBJECTS_MAX) {
            let name = object.name();
            caller.concerns(&format!("{}/{}/{}", name.kind, object.namespace(), name.name));
        }
        for app in &self.0.apps {
            caller.bearer.scope.check_app(app).map_err(|problem| caller.refuse_scope(&problem))?;
        }
        Ok(self.0)
    }
}

/// A part of a log, as raw bytes.
#[derive(Debug)]
pub struct LogBytes(Vec<u8>);

impl Answer for LogBytes {
    fn body(self) -> Response {
        ([(header::CONTENT_TYPE, "application/octet-stream")], self.0).into_response()
    }
}

pub(crate) async fn list(call: &Call, selection: Selection) -> Reply<List<AppView>> {
    query::page(call, selection, &|filter| call.fleet().apps(filter)).await
}

/// Returns the generation that the only application of a request must still have, if the request names one.
fn expected_generation(call: &Call, apps: &[CodecoApp]) -> Reply<Option<u64>> {
    let Some(value) = call.head.headers.get(IF_GENERATION_HEADER) else { return Ok(None) };
    match (value.to_str().map(str::parse), apps) {
        (Ok(Ok(generation)), [_]) => Ok(Some(generation)),
        _ => {
            let message =
                format!("{IF_GENERATION_HEADER} takes a number, and a request with one application");
            Err(ApiError::new(StatusCode::BAD_REQUEST, codes::INVALID_REQUEST, message))
        }
    }
}

pub(crate) async fn apply(call: &Call, bypass: BypassQuery, manifests: Manifests) -> Reply<Vec<Applied>> {
    let Submission { apps, classes, objects, mut warnings } = manifests.admit(call)?;
    let names: Vec<_> =
        apps.iter().map(|app| (app.metadata.namespace.clone(), app.metadata.name.clone())).collect();
    bypass.admit(call, &names)?;
    let if_generation = expected_generation(call, &apps)?;
    warnings.extend(class_routes::apply_with_apps(call, classes).await?);
    let mut applied = call.fleet().apply(apps, objects, if_generation).await?;
    bypass.note(call, &names).await?;
    if let Some(first) = applied.first_mut() {
        first.warnings.extend(warnings);
    }
    Ok(applied)
}

pub(crate) async fn plan(call: &Call, manifests: Manifests) -> Reply<Vec<PlanView>> {
    let Submission { apps, classes, objects, mut warnings } = manifests.admit(call)?;
    warnings.extend(class_routes::plan_with_apps(call, classes).await?);
    let mut plans = call.fleet().plan(apps, objects).await?;
    if let Some(first) = plans.first_mut() {
        first.warnings.extend(warnings);
    }
    Ok(plans)
}

pub(crate) async fn delete(
    call: &Call,
    (namespace, name): (Namespace, AppName),
    bypass: BypassQuery,
) -> Reply<Accepted> {
    let names = [(namespace.to_string(), name.to_string())];
    bypass.admit(call, &names)?;
    call.fleet().delete(namespace, name).await?;
    bypass.note(call, &names).await?;
    Ok(Accepted)
}

pub(crate) async fn restart(
    call: &Call,
    (namespace, name): (Namespace, AppName),
    request: RestartRequest,
) -> Reply<Applied> {
    call.fleet().restart(namespace, name, request.service).await
}

pub(crate) async fn repin(
    call: &Call,
    (namespace, name): (Namespace, AppName),
    request: RepinRequest,
) -> Reply<Applied> {
    let caller = call.caller()?;
    // Other bytes get all rights of the pod spec, so the caller must be one who could apply it.
    if caller.bearer.scope.baseline {
        let filter =
            Filter { namespace: Some(namespace.clone()), app: Some(name.clone()), ..Filter::default() };
        for manifest in call.fleet().manifests(filter).await?.items {
            let app: CodecoApp =
                serde_json::from_value(manifest).map_err(|e| ApiError::invalid(e.to_string()))?;
            caller.bearer.scope.check_app(&app).map_err(|problem| caller.refuse_scope(&problem))?;
        }
    }
    call.fleet().repin(namespace, name, request.images).await
}

pub(crate) async fn run(
    call: &Call,
    (namespace, name): (Namespace, AppName),
    request: RunRequest,
) -> Reply<Applied> {
    call.fleet().run(namespace, name, request.service).await
}

pub(crate) async fn values(call: &Call, (namespace, name): (Namespace, AppName)) -> Reply<List<ValuesView>> {
    call.fleet().values(namespace, name).await
}

pub(crate) async fn runs(call: &Call, filter: Filter) -> Reply<List<RunView>> {
    call.fleet().runs(filter).await
}

pub(crate) async fn scalers(call: &Call, filter: Filter) -> Reply<List<ScalerView>> {
    call.fleet().scalers(filter, None).await
}

pub(crate) async fn scaler_plots(
    call: &Call,
    (namespace, app, service): (Namespace, AppName, ServiceName),
) -> Reply<List<ScalerView>> {
    let filter = Filter { namespace: Some(namespace), app: Some(app), ..Filter::default() };
    call.fleet().scalers(filter, Some(service)).await
}

pub(crate) async fn manifests(call: &Call, filter: Filter) -> Reply<List<serde_json::Value>> {
    call.fleet().manifests(filter).await
}

pub(crate) async fn history(
    call: &Call,
    (namespace, name): (Namespace, AppName),
) -> Reply<List<RevisionView>> {
    call.fleet().history(namespace, name).await
}

pub(crate) async fn take_over(call: &Call, (namespace, name): (Namespace, AppName)) -> Reply<Done> {
    call.fleet().take_over(namespace, name).await?;
    Ok(Done {})
}

pub(crate) async fn replicas(call: &Call, selection: Selection) -> Reply<List<ReplicaView>> {
    query::page(call, selection, &|filter| call.fleet().replicas(filter)).await
}

pub(crate) async fn decisions(call: &Call, filter: Filter) -> Reply<List<DecisionView>> {
    call.fleet().decisions(filter).await
}

pub(crate) async fn logs(call: &Call, replica: ReplicaName, tail: TailQuery) -> Reply<LogBytes> {
    let part = match (tail.tail_bytes, tail.tail_lines) {
        (None, None) => LogTail::Default,
        (Some(bytes), None) => LogTail::Bytes(bytes),
        (None, Some(lines)) => LogTail::Lines(lines),
        (Some(_), Some(_)) => return Err(ApiError::invalid("give tailBytes or tailLines, not both")),
    };
    let (namespace, app, service, index) = replica;
    let tail_bytes = part.first_request_bytes();
    let query = LogQuery { namespace, app, service, index, container: tail.container, tail_bytes };
    let Some(mark) = tail.after else { return read_tail(call, query, part, LogFraming::Plain).await };
    // A mark is a position in the log, taken from the previous response. An empty one begins following.
    if mark.is_empty() {
        let answer = read_tail(call, query, part, LogFraming::Marked).await;
        call.note_poll(&answer);
        return answer;
    }
    let after =
        mark.parse().map_err(|_| ApiError::invalid("after is not a mark from an earlier response"))?;
    let answer = call.fleet().follow_logs(query, Some(after)).await;
    call.continues_earlier_request(&answer);
    answer.map(LogBytes)
}

pub(crate) async fn log_page(call: &Call, replica: ReplicaName, selection: LogSelection) -> Reply<LogPage> {
    let continues = selection.after.is_some();
    let answer = call.fleet().log_page(replica, selection).await;
    if continues {
        call.continues_earlier_request(&answer);
    } else {
        call.note_poll(&answer);
    }
    answer
}

async fn read_tail(call: &Call, query: LogQuery, part: LogTail, framing: LogFraming) -> Reply<LogBytes> {
    let mut reader = TailReader::new(part, framing);
    loop {
        let query = LogQuery { tail_bytes: reader.tail_bytes(), ..query.clone() };
        let answer = match framing {
            LogFraming::Plain => call.fleet().logs(query).await?,
            LogFraming::Marked => call.fleet().follow_logs(query, None).await?,
        };
        if let Some(tail) = reader.handle_answer(answer) {
            return Ok(LogBytes(tail));
        }
    }
}

pub(crate) async fn exec(call: &Call, replica: ReplicaName, step: ExecStep) -> Reply<ExecView> {
    let ExecStep::Command(words) = &step else {
        let answer = call.fleet().exec(replica, step).await;
        call.continues_earlier_request(&answer);
        return answer;
    };
    admit_command(call, words)?;
    let answer = call.fleet().exec(replica, step).await;
    call.note_poll(&answer);
    answer
}

/// Checks the size of a command, and names its program in the audit trail.
pub(crate) fn admit_command(call: &Call, words: &[String]) -> Reply<()> {
    // Three bytes per word allow for the overhead of encoding it.
    let len: usize = words.iter().map(|word| word.len() + 3).sum();
    if !(1..=COMMAND_BYTES_MAX).contains(&len) {
        let message = format!("the command has {len} bytes, expected 1 to {COMMAND_BYTES_MAX}");
        return Err(ApiError::invalid(message));
    }
    // The arguments are left out, because they may hold a password.
    call.concerns(&format!("program {}", words.first().map_or("", String::as_str)));
    Ok(())
}
