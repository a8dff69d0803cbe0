//! The parameters `where`, `columns` and `countBy` of lists: expressions in CEL over the JSON of each item.
//!
//! They are evaluated on the plain list, one page at a time, or one item where the list can be scanned. So the result
//! equals a filter over that list, shows nothing that the caller could not list, and needs memory for one page.
//!
//! | file | concept |
//! |---|---|
//! | `syntax` | from text to expressions, and back to lines and columns |
//! | `shape` | the fields of a view and their types, from its schema |
//! | `check` | names and types of an expression; the calls that meter it |
//! | `pattern` | regular expressions |
//! | `program` | the evaluation |
//! | `findings` | the answer |
//! | `fields`, `values` | the fields that an expression reads, as values of CEL |
//! | `budget` | the limits on time and memory |

mod budget;
mod check;
mod fields;
mod findings;
mod pattern;
mod program;
mod shape;
mod syntax;
#[cfg(test)]
mod tests;
mod values;

use std::sync::Arc;
use std::time::Duration;

use axum::http::{StatusCode, Uri};
use codeco_fabric::supervision::spawn_bounded_thread;
use codeco_protocol::api::{List, codes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;

use self::findings::{Findings, Form};
use self::program::{Judged, Program, Verdict};
use self::shape::Shape;
use crate::call::{Call, RequestQuery};
use crate::fleet::{ApiError, Filter};
use crate::reply::Reply;
use crate::scan::Scan;
use crate::sifting::{self, Fetch, Siftable};

/// Maximum number of queries that a member works on at once.
const QUERIES_MAX: usize = 4;
/// Longest wait for the end of another query.
const TURN_WAIT_MAX: Duration = Duration::from_secs(2);
/// Maximum number of items that are read at once, and of matches in one answer.
const PAGE_ITEMS_MAX: u32 = 1_000;
/// Stack of a query's thread. Parser and interpreter recurse, with large frames in a debug build. Only the part that
/// is used takes memory.
const STACK_BYTES: usize = 32 << 20;
/// The names of the fields of [`Question`] in a query string.
const PARAMETERS: [&str; 3] = ["where", "columns", "countBy"];

/// Expressions in CEL over the fields of each item of a list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Question {
    /// Only the items for which this expression in CEL is true, at most 1,000 in a page.
    #[serde(rename = "where")]
    pub condition: Option<String>,
    /// Expressions, separated by commas. Their values are returned in `query.rows`, in place of the items.
    pub columns: Option<String>,
    /// Expressions, separated by commas. The items are counted by their values in `query.counts`, without pages.
    pub count_by: Option<String>,
}

impl Question {
    /// Returns `true` if it asks nothing, so that the plain list is the answer.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Counts the matches among `items` outside of a request, for the fuzz target.
    ///
    /// # Errors
    /// The refusal that a request would get.
    ///
    /// # Panics
    /// If the evaluation does.
    pub fn count_matches<T>(self, items: Vec<T>) -> Result<usize, ApiError>
    where
        T: Serialize + JsonSchema + Send + 'static,
    {
        let work = move || Program::compile(&self, &Shape::of::<T>())?.judge(&items, usize::MAX);
        let judged = start(work)?.blocking_recv().expect("the evaluation does not panic")?;
        Ok(judged.verdicts.iter().filter(|verdict| matches!(verdict, Verdict::Matched(_))).count())
    }
}

/// The query of a list that takes a [`Question`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(JsonSchema))]
pub struct Selection {
    /// The part of the list that is looked at.
    #[serde(flatten)]
    pub filter: Filter,
    /// The expressions.
    #[serde(flatten)]
    pub question: Question,
}

impl RequestQuery for Selection {
    const HINT: &str = "namespace, app, cluster, node, limit, continue, selector, source, state, search, where, columns and countBy are understood";

    /// Reads the two parts apart: through `flatten`, serde neither reads numbers from text nor refuses unknown names.
    fn parse(uri: &Uri) -> Result<Self, String> {
        let is_asked = |pair: &&str| pair.split('=').next().is_some_and(|name| PARAMETERS.contains(&name));
        let (asked, others): (Vec<&str>, Vec<&str>) =
            uri.query().unwrap_or_default().split('&').partition(is_asked);
        let part =
            |pairs: &[&str]| format!("/?{}", pairs.join("&")).parse::<Uri>().map_err(|e| e.to_string());
        Ok(Self { filter: Filter::parse(&part(&others)?)?, question: Question::parse(&part(&asked)?)? })
    }
}

impl RequestQuery for Question {
    const HINT: &str = "where, columns and countBy are understood";
}

/// Returns the turns of a member's queries.
pub(crate) fn turns() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(QUERIES_MAX))
}

/// Returns one page of a list, with the answer to the selection's question if it has one.
pub(crate) async fn page<T>(call: &Call, selection: Selection, fetch: Fetch<'_, T>) -> Reply<List<T>>
where
    T: Siftable + Serialize + JsonSchema,
{
    let Selection { filter, question } = selection;
    if question.is_empty() {
        return sifting::page(filter, fetch).await;
    }
    let worker = Worker::wait_for_turn(&call.shared.query_turns).await?;
    let list = answer(&worker, filter.clone(), question, fetch).await?;
    Ok(with_silent_sites(list, call, &filter))
}

/// Returns the answer to a question about a list that can be scanned.
pub(crate) async fn scan<T>(
    call: &Call,
    filter: &Filter,
    question: Question,
    items: Scan<T>,
) -> Reply<List<T>>
where
    T: Serialize + JsonSchema + Send + 'static,
{
    let worker = Worker::wait_for_turn(&call.shared.query_turns).await?;
    let list = answer_by_scan(&worker, filter, question, items).await?;
    Ok(with_silent_sites(list, call, filter))
}

fn with_silent_sites<T>(mut list: List<T>, call: &Call, filter: &Filter) -> List<T> {
    let mut silent = call.fleet().silent_sites();
    silent.retain(|site| filter.cluster.as_ref().is_none_or(|wanted| *wanted == site.cluster));
    list.query.get_or_insert_default().silent = silent;
    list
}

fn limit_of(filter: &Filter) -> usize {
    filter.limit.map_or(PAGE_ITEMS_MAX, |limit| limit.min(PAGE_ITEMS_MAX)) as usize
}

async fn answer_by_scan<T>(
    worker: &Worker,
    filter: &Filter,
    question: Question,
    items: Scan<T>,
) -> Reply<List<T>>
where
    T: Serialize + JsonSchema + Send + 'static,
{
    let form = Form::of(&question)?;
    let program = Arc::new(worker.run(move || Program::compile(&question, &Shape::of::<T>())).await?);
    let mut found = Findings::new(program, form, limit_of(filter));
    worker.run(move || found.add_scan(items).map(|()| found.finish())).await
}

async fn answer<T>(
    worker: &Worker,
    mut filter: Filter,
    question: Question,
    fetch: Fetch<'_, T>,
) -> Reply<List<T>>
where
    T: Siftable + Serialize + JsonSchema,
{
    let form = Form::of(&question)?;
    let program = Arc::new(worker.run(move || Program::compile(&question, &Shape::of::<T>())).await?);
    let mut found = Findings::new(Arc::clone(&program), form, limit_of(&filter));
    filter.limit = Some(PAGE_ITEMS_MAX);
    loop {
        let whole = sifting::page(filter.clone(), fetch).await?;
        let (mut page, mut judged) = worker.judge(&program, whole, found.room()).await?;
        let is_full = judged.verdicts.len() < page.items.len();
        if is_full {
            // Only the fleet can make the token that points at the first match for which there is no room.
            filter.limit = u32::try_from(judged.verdicts.len()).ok();
            let shorter = sifting::page(filter.clone(), fetch).await?;
            (page, judged) = worker.judge(&program, shorter, usize::MAX).await?;
        }
        filter.continue_from = page.continue_from.clone();
        found.add_page(page, judged);
        if is_full || filter.continue_from.is_none() {
            return Ok(found.finish());
        }
    }
}

/// The right to evaluate. Its threads share it, so it outlasts a client that leaves.
struct Worker(Arc<OwnedSemaphorePermit>);

impl Worker {
    async fn wait_for_turn(turns: &Arc<Semaphore>) -> Reply<Self> {
        match timeout(TURN_WAIT_MAX, Arc::clone(turns).acquire_owned()).await {
            Ok(Ok(turn)) => Ok(Self(Arc::new(turn))),
            _ => {
                let message = format!("the member works on {QUERIES_MAX} queries already");
                Err(ApiError::new(StatusCode::TOO_MANY_REQUESTS, codes::TOO_MANY_QUERIES, message)
                    .next("try again"))
            }
        }
    }

    /// Runs `work` on a new thread: it blocks no task, its stack has a known size, its clock of processor time
    /// starts at zero, and a panic of the library ends nothing else.
    async fn run<R: Send + 'static>(&self, work: impl FnOnce() -> Reply<R> + Send + 'static) -> Reply<R> {
        let turn = Arc::clone(&self.0);
        let receiver = start(move || {
            let _turn = turn;
            work()
        })?;
        receiver.await.unwrap_or_else(|_| Err(invalid("the interpreter of CEL has failed on this query")))
    }

    async fn judge<T>(&self, program: &Arc<Program>, page: List<T>, room: usize) -> Reply<(List<T>, Judged)>
    where
        T: Serialize + Send + 'static,
    {
        let program = Arc::clone(program);
        self.run(move || program.judge(&page.items, room).map(|judged| (page, judged))).await
    }
}

fn start<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> Reply<oneshot::Receiver<R>> {
    spawn_bounded_thread("query", STACK_BYTES, work)
        .map_err(|e| ApiError::internal(format!("the query got no thread: {e}")))
}

/// Returns the refusal of a wrong expression.
fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, codes::INVALID_QUERY, message).next(
        "the fields are those of `-o json`; compare with ==, join with && and ||, and put text in quotes",
    )
}
