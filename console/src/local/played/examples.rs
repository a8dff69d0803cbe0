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

/// Plugs the examples' sources into the fleet whose state folder is `state`, and returns their number. Those of
/// nodes that it lacks are left out.
///
/// # Errors
/// A file cannot be written.
pub fn plug_examples(state: &Path) -> io::Result<usize> {
    let classes = example_classes()?;
    let mut count = 0;
    for node in PlayedNode::all_in(state) {
        let names =
            SOURCES.iter().filter(|(name, _)| *name == node.name).flat_map(|(_, names)| names.split(' '));
        for (class, id) in names.filter_map(|name| name.split_once('/')) {
            let document = classes.iter().find(|document| document.name() == class);
            let document =
                document.ok_or_else(|| io::Error::other(format!("the examples have no class {class}")))?;
            node.plug(class, &document.class().connector, id)?;
            count += 1;
        }
    }
    Ok(count)
}
