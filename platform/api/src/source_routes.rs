//! The handler of the route for sources.

use codeco_protocol::api::{List, SourceView};

use crate::call::Call;
use crate::fleet::SOURCES_PAGE_MAX;
use crate::query::{self, Selection};
use crate::reply::Reply;
use crate::scan::first_page;
use crate::sifting::Sieve;

/// Lists sources. A token that is confined to namespaces gets only the classes that those may use.
pub(crate) async fn list(call: &Call, selection: Selection) -> Reply<List<SourceView>> {
    let caller = call.caller()?;
    let scope = &caller.bearer.scope;
    if let Some(namespace) = &selection.filter.namespace {
        scope.check_namespace(Some(namespace.as_str())).map_err(|problem| caller.refuse_scope(&problem))?;
    }
    let Selection { mut filter, question } = selection;
    let sieve = Sieve::take(&mut filter)?;
    let scan = sieve.wrap(call.fleet().sources(filter.clone(), scope.namespaces.clone()).await?);
    if question.is_empty() {
        return first_page(scan, filter.limit.map_or(SOURCES_PAGE_MAX, |limit| limit.min(SOURCES_PAGE_MAX)));
    }
    query::scan(call, &filter, question, scan).await
}
