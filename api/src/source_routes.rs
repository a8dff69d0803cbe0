//! The handler of the route for sources.

use codeco_protocol::api::{List, SourceView};

use crate::call::Call;
use crate::fleet::Filter;
use crate::reply::Reply;
use crate::sifting;

/// Lists sources. A token that is confined to namespaces gets only the classes that those may use.
pub(crate) async fn list(call: &Call, filter: Filter) -> Reply<List<SourceView>> {
    let caller = call.caller()?;
    let scope = &caller.bearer.scope;
    if let Some(namespace) = &filter.namespace {
        scope.check_namespace(Some(namespace.as_str())).map_err(|problem| caller.refuse_scope(&problem))?;
    }
    sifting::page(filter, &|filter| call.fleet().sources(filter, scope.namespaces.clone())).await
}
