//! The handlers of the routes that sum up a fleet and tell its changes.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::sse::Event;
use axum::response::{IntoResponse, Response, Sse};
use codeco_protocol::api::{List, codes};
use codeco_protocol::ids::Namespace;
use futures::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::call::{Call, RequestQuery};
use crate::credential::on_behalf_of;
use crate::feed::{
    AppRow, ChangesQuery, ChangesView, NodeRow, ReplicaRow, RowQuery, STREAMS_MAX, SummaryQuery, SummaryView,
    UpdateView, WatchQuery, WhoAmIView,
};
use crate::fleet::ApiError;
use crate::guard::bearer_token;
use crate::reply::{Answer, Reply};
use crate::server::{Lifetime, Shared};

/// Longest time without a message. A reader takes a longer silence for a lost connection.
const HEARTBEAT: Duration = Duration::from_secs(4);
/// Shortest time between two updates, so that a burst of changes makes few messages.
const UPDATE_PAUSE: Duration = Duration::from_millis(100);

impl RequestQuery for SummaryQuery {
    const HINT: &str = "at is understood";
}

impl RequestQuery for RowQuery {
    const HINT: &str = "at, namespace, app, cluster, node, state, search, limit and continue are understood";
}

impl RequestQuery for ChangesQuery {
    const HINT: &str = "since, until, namespace, app, cluster, node, search and limit are understood";
}

impl RequestQuery for WatchQuery {
    const HINT: &str = "after is understood";
}

/// Returns the namespaces that the caller may see, unless it asks for another one.
fn namespaces<'a>(call: &'a Call, wanted: Option<&Namespace>) -> Reply<&'a [Namespace]> {
    let caller = call.caller()?;
    let scope = &caller.bearer.scope;
    if let Some(wanted) = wanted {
        scope.check_namespace(Some(wanted.as_str())).map_err(|problem| caller.refuse_scope(&problem))?;
    }
    Ok(&scope.namespaces)
}

pub(crate) async fn who_am_i(call: &Call) -> Reply<WhoAmIView> {
    let bearer = &call.caller()?.bearer;
    let traits = call.fleet().traits();
    Ok(WhoAmIView {
        name: bearer.name.clone(),
        role: bearer.role,
        namespaces: bearer.scope.namespaces.clone(),
        expires_at: bearer.scope.expires_at,
        member: call.shared.member.clone(),
        is_hub: traits.is_hub,
        faults: traits.takes_faults,
        version: env!("CARGO_PKG_VERSION").to_owned(),
    })
}

pub(crate) async fn summary(call: &Call, query: SummaryQuery) -> Reply<SummaryView> {
    Ok(call.fleet().summary(namespaces(call, None)?, query.at).await)
}

pub(crate) async fn apps(call: &Call, query: RowQuery) -> Reply<List<AppRow>> {
    call.fleet().app_rows(namespaces(call, query.namespace.as_ref())?, &query).await
}

pub(crate) async fn nodes(call: &Call, query: RowQuery) -> Reply<List<NodeRow>> {
    call.fleet().node_rows(namespaces(call, None)?, &query).await
}

pub(crate) async fn replicas(call: &Call, query: RowQuery) -> Reply<List<ReplicaRow>> {
    call.fleet().replica_rows(namespaces(call, query.namespace.as_ref())?, &query).await
}

pub(crate) async fn changes(call: &Call, query: ChangesQuery) -> Reply<ChangesView> {
    Ok(call.fleet().changes(namespaces(call, query.namespace.as_ref())?, &query).await)
}

/// Server-sent events, each with one [`UpdateView`] in one line.
pub struct Updates(BoxStream<'static, UpdateView>);

impl Answer for Updates {
    fn body(self) -> Response {
        let event =
            |update: UpdateView| Event::default().data(serde_json::to_string(&update).unwrap_or_default());
        ([(header::CONNECTION, "close")], Sse::new(self.0.map(event).map(Ok::<_, Infallible>)))
            .into_response()
    }
}

/// One client's stream.
struct Watcher {
    shared: Arc<Shared>,
    credential: String,
    namespaces: Vec<Namespace>,
    lifetime: Lifetime,
    /// The cursor of the last update that was read. It is ahead of the client's if that one told it nothing.
    cursor: Option<String>,
    /// The client's cursor, and the last parts that it was sent.
    sent: UpdateView,
    sent_at: Option<Instant>,
    _place: OwnedSemaphorePermit,
}

impl Watcher {
    /// Waits for the next message. `None` ends the stream.
    async fn next(&mut self) -> Option<UpdateView> {
        loop {
            if self.sent_at.is_some() {
                tokio::time::sleep(UPDATE_PAUSE).await;
            }
            let wait = self.sent_at.map_or(Duration::ZERO, |at| HEARTBEAT.saturating_sub(at.elapsed()));
            let update = self.shared.fleet.update(&self.namespaces, self.cursor.as_deref(), wait);
            let mut update = tokio::select! {
                biased;
                () = self.lifetime.end() => return None,
                update = on_behalf_of(self.credential.clone(), update) => update,
            };
            if !self.shared.access.still_admits(&self.credential) {
                return None;
            }
            self.cursor = Some(update.cursor.clone());
            let has_news = keep_news(&mut update, &mut self.sent);
            if has_news || self.sent_at.is_none_or(|at| at.elapsed() >= HEARTBEAT) {
                let from = std::mem::replace(&mut self.sent.cursor, update.cursor.clone());
                update.from = update.from.map(|_| from);
                self.sent_at = Some(Instant::now());
                return Some(update);
            }
        }
    }
}

/// Removes from an update the parts that were `sent` before, and notes the others. Returns `true` if any is left.
fn keep_news(update: &mut UpdateView, sent: &mut UpdateView) -> bool {
    fn keep<T: Clone + PartialEq>(part: &mut Option<T>, sent: &mut Option<T>) -> bool {
        if part.is_some() && part != sent {
            sent.clone_from(part);
        } else {
            *part = None;
        }
        part.is_some()
    }
    if let Some(summary) = &update.summary {
        sent.counts = Some(summary.counts);
        sent.attention = Some(summary.attention.clone());
        sent.warnings = Some(summary.warnings.clone());
        sent.history_since = summary.history_since;
        return true;
    }
    keep(&mut update.counts, &mut sent.counts)
        | keep(&mut update.attention, &mut sent.attention)
        | keep(&mut update.warnings, &mut sent.warnings)
        | keep(&mut update.history_since, &mut sent.history_since)
        | !(update.clusters.is_empty() && update.clusters_gone.is_empty() && update.changes.is_empty())
}

/// Streams updates. A stream ends with its token, and before its connection must.
pub(crate) async fn watch(call: &Call, query: WatchQuery) -> Reply<Updates> {
    let Ok(place) = call.fleet().stream_places().try_acquire_owned() else {
        let message = format!("{} has {STREAMS_MAX} streams open already", call.shared.member);
        return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, codes::TOO_MANY_STREAMS, message)
            .next("close a console or a `--watch`, and try again"));
    };
    let lifetime = call.head.extensions.get::<Lifetime>().cloned();
    let watcher = Watcher {
        shared: Arc::clone(&call.shared),
        credential: bearer_token(&call.head.headers).unwrap_or_default(),
        namespaces: namespaces(call, None)?.to_vec(),
        lifetime: lifetime.ok_or_else(|| ApiError::internal("the request has no connection".to_owned()))?,
        sent: UpdateView { cursor: query.after.clone().unwrap_or_default(), ..UpdateView::default() },
        cursor: query.after,
        sent_at: None,
        _place: place,
    };
    let updates = stream::unfold(watcher, |mut watcher| async { Some((watcher.next().await?, watcher)) });
    Ok(Updates(updates.boxed()))
}
