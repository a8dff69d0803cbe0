//! The classes and sources that the examples need.

use std::io;
use std::path::Path;

use codeco_protocol::api::{ClassDocument, Documents};

use super::PlayedNode;

/// Name and text of the file with the examples' classes.
pub const EXAMPLE_CLASSES: (&str, &str) = (
    "deploy/examples/sources/classes.yaml",
    include_str!("../../../../deploy/examples/sources/classes.yaml"),
);

/// The sources of each node at the edge, as `CLASS/ID`.
const SOURCES: [(&str, &str); 6] = [
    ("edge-1/node-1", "meter/m-1 meter/m-2 roadside-radio/r-1 street-camera/north camera/front"),
    ("edge-1/node-2", "meter/m-3 meter/m-4 roadside-radio/r-2 street-camera/market"),
    ("edge-1/node-3", "meter/m-5 meter/m-6 roadside-radio/r-3 visitors/entrance"),
    ("edge-2/node-1", "meter/m-7 meter/m-8 roadside-radio/r-4 street-camera/bridge"),
    ("edge-2/node-2", "meter/m-9 meter/m-10 roadside-radio/r-5 vehicles/line-1"),
    ("edge-2/node-3", "meter/m-11 meter/m-12 roadside-radio/r-6"),
];

/// Returns the examples' classes.
pub(crate) fn example_classes() -> io::Result<Vec<ClassDocument>> {
    let (name, text) = EXAMPLE_CLASSES;
    let documents = Documents::load(name, text).map_err(|errors| io::Error::other(format!("{errors:?}")))?;
    Ok(documents.classes)
}

/// Returns the node, class and id of each source for a fleet of `nodes`. Sources of nodes that it lacks are left out,
/// but every class keeps one, on another node of the same cluster if there is one.
fn places(nodes: &[&str]) -> Vec<(&'static str, &'static str, &'static str)> {
    let all = SOURCES.into_iter().flat_map(|(node, names)| {
        names.split(' ').filter_map(|name| name.split_once('/')).map(move |(class, id)| (node, class, id))
    });
    let (mut placed, homeless): (Vec<_>, Vec<_>) = all.partition(|(node, ..)| nodes.contains(node));
    for (wanted, class, id) in homeless {
        let present = SOURCES.into_iter().map(|(node, _)| node).filter(|node| nodes.contains(node));
        let nearest = present.max_by_key(|node| node.split('/').next() == wanted.split('/').next());
        if placed.iter().all(|(_, other, _)| *other != class) {
            placed.extend(nearest.map(|node| (node, class, id)));
        }
    }
    placed
}

/// Plugs the examples' sources into the fleet whose state folder is `state`, and returns their number.
///
/// # Errors
/// A file cannot be written.
pub fn plug_examples(state: &Path) -> io::Result<usize> {
    let classes = example_classes()?;
    let nodes = PlayedNode::all_in(state);
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    let places = places(&names);
    for node in &nodes {
        for &(_, class, id) in places.iter().filter(|(name, ..)| *name == node.name) {
            let document = classes.iter().find(|document| document.name() == class);
            let document =
                document.ok_or_else(|| io::Error::other(format!("the examples have no class {class}")))?;
            node.plug(class, &document.class().connector, id)?;
        }
    }
    Ok(places.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_fleet_has_a_source_of_every_class() {
        let two = places(&["edge-1/node-1", "edge-1/node-2", "edge-2/node-1", "edge-2/node-2"]);
        assert!(two.contains(&("edge-1/node-2", "visitors", "entrance")), "{two:?}");
        let one = places(&["edge-1/node-1"]);
        for (_, class, _) in places(&SOURCES.map(|(node, _)| node)) {
            assert!(one.iter().any(|(_, other, _)| *other == class), "{class}");
        }
    }
}
