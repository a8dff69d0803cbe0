//! The handler of the route for sources.

use codeco_protocol::api::{List, SourceView};

use crate::call::Call;
use crate::fleet::SOURCES_PAGE_MAX;
use crate::query::{self, Selection};
use crate::reply::Reply;

/// Lists sources. A token that is confined to namespaces gets only the classes that those may use.
pub(crate) async fn list(call: &Call, mut selection: Selection) -> Reply<List<SourceView>> {
    let caller = call.caller()?;
    let scope = &caller.bearer.scope;
    if let Some(namespace) = &selection.filter.namespace {
        scope.check_namespace(Some(namespace.as_str())).map_err(|problem| caller.refuse_scope(&problem))?;
    }
    // Without a limit, the filters by state and text would gather all pages into one.
    selection.filter.limit =
        Some(selection.filter.limit.map_or(SOURCES_PAGE_MAX, |limit| limit.min(SOURCES_PAGE_MAX)));
    query::page(call, selection, &|filter| call.fleet().sources(filter, scope.namespaces.clone())).await
}
