//! The graph of sources, services, channels and places: as a table of its edges, and in Graphviz's language DOT.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use codeco_api::graph::{Edge, EdgeKind, GraphView, Vertex, VertexKind};

use super::{Cell, Column, Table, clean};

fn relation(edge: &Edge) -> &'static str {
    match edge.kind {
        _ if edge.forbidden.is_some() => "is forbidden to send to",
        EdgeKind::Feeds => "feeds",
        EdgeKind::NeededBy => "is needed by",
        EdgeKind::Channel => "sends to",
        EdgeKind::ReleasedChannel => "sends, released, to",
        EdgeKind::RunsOn => "runs on",
    }
}

fn regions(vertex: &Vertex) -> Option<String> {
    let word = if vertex.kind == VertexKind::Place { "in" } else { "stays in" };
    (!vertex.regions.is_empty()).then(|| format!("{word} {}", vertex.regions.join(" or ")))
}

/// Returns a row for each edge, and one for each vertex that has none. The last column exists only if it has a value.
pub(crate) fn table(graph: &GraphView) -> Table {
    const COLUMNS: &[Column] = &[
        Column::namespace(),
        Column::new("NAME"),
        Column::new("STATE"),
        Column::new("REGIONS"),
        Column::new("RELATION"),
        Column::new("OTHER"),
        Column::new("PROBLEM"),
    ];
    let by_id: BTreeMap<&str, &Vertex> = graph.vertices.iter().map(|it| (it.id.as_str(), it)).collect();
    let row = |from: &Vertex, edge: Option<&Edge>| {
        let to = edge.and_then(|edge| by_id.get(edge.to.as_str()).copied());
        vec![
            Cell::maybe(from.namespace.as_ref().or(to.and_then(|to| to.namespace.as_ref()))),
            Cell::new(&from.name),
            Cell::new(&from.summary),
            Cell::new(from.regions.join(",")),
            Cell::new(edge.map_or("", relation)),
            Cell::maybe(to.map(|to| &to.name)),
            Cell::maybe(edge.and_then(|edge| edge.forbidden.as_ref())),
        ]
    };
    let mut rows = Vec::new();
    for kind in [VertexKind::Source, VertexKind::Class, VertexKind::Service] {
        for from in graph.vertices.iter().filter(|vertex| vertex.kind == kind) {
            let before = rows.len();
            for edge in graph.edges.iter().filter(|edge| edge.from == from.id) {
                rows.push(row(from, Some(edge)));
            }
            if rows.len() == before {
                rows.push(row(from, None));
            }
        }
    }
    let has_problem = graph.edges.iter().any(|edge| edge.forbidden.is_some());
    let columns = if has_problem { COLUMNS } else { &COLUMNS[..COLUMNS.len() - 1] };
    for row in &mut rows {
        row.truncate(columns.len());
    }
    Table { columns, rows }
}

/// Escapes a line of a label. Graphviz reads `\N` and the like as names, and `&…;` as a character, also in a
/// quoted label (graphviz.org/docs/attr-types/escString, graphviz.org/doc/info/lang.html).
fn escaped(line: &str) -> String {
    clean(line).replace('\\', "\\\\").replace('"', "\\\"").replace('&', "&amp;")
}

fn label(vertex: &Vertex) -> String {
    let namespace = vertex.namespace.as_ref().map(|namespace| format!("namespace {namespace}"));
    let lines = [Some(vertex.name.clone()), namespace, Some(vertex.summary.clone()), regions(vertex)];
    lines.iter().flatten().map(|line| escaped(line)).collect::<Vec<_>>().join("\\n")
}

/// Returns the graph in DOT. Vertices are named by their position, so no text of a device is part of the syntax.
pub(crate) fn dot(graph: &GraphView) -> String {
    let mut text = "digraph codeco {\n  rankdir=LR;\n".to_owned();
    let mut positions = BTreeMap::new();
    for (position, vertex) in graph.vertices.iter().enumerate() {
        let look = match vertex.kind {
            VertexKind::Source => "shape=ellipse",
            VertexKind::Class => "shape=ellipse, style=dashed",
            VertexKind::Service => "shape=box, style=rounded",
            VertexKind::Place => "shape=box3d",
        };
        let _ = writeln!(text, "  v{position} [label=\"{}\", {look}];", label(vertex));
        positions.insert(vertex.id.as_str(), position);
    }
    for edge in &graph.edges {
        let Some((from, to)) = positions.get(edge.from.as_str()).zip(positions.get(edge.to.as_str())) else {
            continue;
        };
        let style = match edge.kind {
            EdgeKind::Feeds | EdgeKind::Channel => "solid",
            EdgeKind::NeededBy | EdgeKind::ReleasedChannel => "dashed",
            EdgeKind::RunsOn => "dotted",
        };
        let (words, colour) = match &edge.forbidden {
            Some(reason) => (format!("{}\\n{}", relation(edge), escaped(reason)), ", color=red"),
            None => (relation(edge).to_owned(), ""),
        };
        let _ = writeln!(text, "  v{from} -> v{to} [label=\"{words}\", style={style}{colour}];");
    }
    text + "}\n"
}
