//! The graph of sources, services, channels and places. It is drawn from the lists at each request; nothing stores it.

mod drawing;
mod view;

use codeco_protocol::api::{List, TrafficView};

use self::drawing::{Lists, draw};
pub use self::view::{Edge, EdgeKind, GraphView, Vertex, VertexKind};
use crate::call::Call;
use crate::fleet::{Filter, SOURCES_PAGE_MAX};
use crate::reply::Reply;

/// Maximum number of applications in a graph.
const APPS_MAX: u32 = 200;
/// Maximum number of replicas whose nodes a graph shows.
const REPLICAS_MAX: u32 = 2_000;
/// Maximum number of nodes that are asked for their channels, unless one application narrows them. The console asks
/// for its graph again and again.
const ASKED_NODES_MAX: u32 = 256;

/// Returns the items of a list's first page, and notes what the graph lacks by it.
fn first_page<T>(list: List<T>, plural: &str, warnings: &mut Vec<String>) -> Vec<T> {
    let cut = list.continue_from.map(|_| {
        format!("only the first {} {plural} are drawn; name an application or a cluster", list.items.len())
    });
    for warning in list.warnings.into_iter().chain(cut) {
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    list.items
}

/// Returns the channels as their agents see them. Nobody is asked unless residency may forbid one.
async fn traffic(call: &Call, selected: &Filter, lists: &Lists) -> Reply<List<TrafficView>> {
    let fleet = call.fleet();
    let none = List::new("Channel", Vec::new());
    let binds = fleet.source_classes().documents.iter().any(|it| !it.class().residency.is_empty());
    if !binds || lists.apps.iter().all(|app| app.channels.is_empty()) {
        return Ok(none);
    }
    let nodes: u32 = lists.clusters.iter().map(|cluster| cluster.nodes).sum();
    if nodes > ASKED_NODES_MAX && selected.app.is_none() {
        let warning = format!(
            "forbidden channels are not marked among more than {ASKED_NODES_MAX} nodes; name an application or a cluster"
        );
        return Ok(List { warnings: vec![warning], ..none });
    }
    fleet.channels(selected.clone()).await
}

pub(crate) async fn show(call: &Call, filter: Filter) -> Reply<GraphView> {
    let confined_to = call.caller()?.bearer.scope.namespaces.clone();
    let Filter { namespace, app, cluster, .. } = filter;
    let selected = Filter { namespace, app, cluster, ..Filter::default() };
    let up_to = |limit| Filter { limit: Some(limit), ..selected.clone() };
    let fleet = call.fleet();
    let (apps, replicas, sources, clusters) = futures::try_join!(
        fleet.apps(up_to(APPS_MAX)),
        fleet.replicas(up_to(REPLICAS_MAX)),
        async {
            crate::scan::first_page(
                fleet.sources(up_to(SOURCES_PAGE_MAX), confined_to).await?,
                SOURCES_PAGE_MAX,
            )
        },
        fleet.clusters(Filter { cluster: selected.cluster.clone(), ..Filter::default() }),
    )?;

    let mut warnings = Vec::new();
    let mut apps = first_page(apps, "applications", &mut warnings);
    apps.retain(|app| selected.cluster.as_ref().is_none_or(|cluster| app.clusters.contains(cluster)));
    let mut lists = Lists {
        apps,
        replicas: first_page(replicas, "replicas", &mut warnings),
        sources: first_page(sources, "sources", &mut warnings),
        clusters: clusters.items,
        traffic: Vec::new(),
    };
    let channels = traffic(call, &selected, &lists).await?;
    lists.traffic = first_page(channels, "channels", &mut warnings);
    Ok(GraphView { warnings, ..draw(&lists) })
}
