//! `codeco dev plug`, `unplug`, `pause` and `resume`: they change the sources that a running `codeco dev` plays.

use std::io;
use std::path::Path;

use clap::{Args, Subcommand};
use codeco_protocol::api::{ClassDocument, codes};
use codeco_protocol::sources::SourceClass;

use crate::failure::{ExitClass, Failure};
use crate::local::{Flow, PlayedNode};
use crate::session::Session;

/// Maximum length of an id: that of a USB device's serial number.
const ID_LEN_MAX: usize = 126;

/// A change of a played source.
#[derive(Debug, Subcommand)]
pub(super) enum SourceCommand {
    /// Plug a device or a stream into a node of the running fleet. One that is plugged in elsewhere moves there.
    Plug {
        /// The source, as CLASS/ID, such as camera/front.
        #[arg(value_parser = source_name)]
        source: SourceName,
        /// The node, as CLUSTER/NODE.
        #[arg(long, default_value = "edge-1/node-1")]
        node: String,
    },
    /// Unplug a device or a stream of the running fleet.
    Unplug(Target),
    /// Stop the data of a stream of the running fleet, so that it is stale.
    Pause(Target),
    /// Let the data of a paused stream arrive again.
    Resume(Target),
}

/// A source that is plugged in.
#[derive(Debug, Args)]
pub(super) struct Target {
    /// The source, as CLASS/ID, such as visitors/entrance.
    #[arg(value_parser = source_name)]
    source: SourceName,
}

#[derive(Debug, Clone)]
pub(super) struct SourceName {
    class: String,
    id: String,
}

impl std::fmt::Display for SourceName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.class, self.id)
    }
}

fn source_name(text: &str) -> Result<SourceName, String> {
    let is_word = |word: &str| {
        (1..=ID_LEN_MAX).contains(&word.len())
            && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    let (class, id) = text
        .split_once('/')
        .filter(|(class, id)| is_word(class) && is_word(id))
        .ok_or("expected CLASS/ID in letters, digits, '-', '_' and '.', such as camera/front")?;
    Ok(SourceName { class: class.to_owned(), id: id.to_owned() })
}

fn not_found(message: String, next: String) -> Failure {
    Failure::new(ExitClass::NotFound, codes::NOT_FOUND, message).next(next)
}

fn not_played(source: &SourceName) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new(ExitClass::Error, codes::DEV_FAILED, format!("{source}: {error}"))
}

impl SourceCommand {
    /// `state` is the fleet's state folder, and `codeco` the words by which the user calls this program.
    pub(super) fn run(self, state: &Path, codeco: &str, session: &mut Session<'_>) -> Result<(), Failure> {
        let nodes = PlayedNode::all_in(state);
        if nodes.is_empty() {
            let next = "start `codeco dev` in another terminal, with the same --state".to_owned();
            return Err(not_found(format!("{} has no fleet that plays sources", state.display()), next));
        }
        let outcome = match &self {
            Self::Plug { source, node } => plug(&nodes, source, node, session)?,
            Self::Unplug(Target { source }) => {
                let node = node_with(&nodes, source)?;
                node.unplug(&source.class, &source.id).map_err(not_played(source))?;
                format!(
                    "{source} is unplugged from {}\nafter the class's settling time, its work moves to another \
                     source that meets the need, or else stays and waits",
                    node.name
                )
            }
            Self::Pause(Target { source }) => {
                let node = node_with(&nodes, source)?;
                node.set_flow(&source.class, &source.id, Flow::Paused).map_err(not_played(source))?;
                format!(
                    "{source} is paused at {}\nafter the need's maxAge, its work moves to another source that meets \
                     the need, or else stays and waits",
                    node.name
                )
            }
            Self::Resume(Target { source }) => {
                let node = node_with(&nodes, source)?;
                node.set_flow(&source.class, &source.id, Flow::Running).map_err(not_played(source))?;
                format!("{source} has data again at {}", node.name)
            }
        };
        writeln!(session.stdout, "{outcome}\n\nlook at:")?;
        for (command, shows) in [
            ("get sources", "each source, its state and who uses it"),
            ("get replicas -o wide", "what runs where"),
            ("explain app/NAME", "why it has moved, or stays"),
        ] {
            writeln!(session.stdout, "  {codeco} {command:20}   # {shows}")?;
        }
        Ok(())
    }
}

fn plug(
    nodes: &[PlayedNode],
    source: &SourceName,
    name: &str,
    session: &Session<'_>,
) -> Result<String, Failure> {
    let Some(node) = nodes.iter().find(|node| node.name == name) else {
        let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
        return Err(not_found(
            format!("the fleet has no node {name:?}"),
            format!("name one of {}", names.join(", ")),
        ));
    };
    let class = class_named(&source.class, session)?;
    let mut outcome = String::new();
    for other in nodes.iter().filter(|other| other.name != name) {
        if other.unplug(&source.class, &source.id).map_err(not_played(source))? {
            outcome = format!("{source} is unplugged from {}\n", other.name);
        }
    }
    let place = node.plug(&source.class, &class.connector, &source.id).map_err(not_played(source))?;
    Ok(format!(
        "{outcome}{source} is plugged into {name}, at {place}\nwork that needs it follows after {}",
        class.settle
    ))
}

/// Asks the fleet for a class.
fn class_named(name: &str, session: &Session<'_>) -> Result<SourceClass, Failure> {
    let listed = session.client()?.source_classes()?.items.into_iter();
    let classes: Vec<ClassDocument> = listed.filter_map(|class| serde_json::from_value(class).ok()).collect();
    let found = classes.iter().find(|class| class.name() == name);
    found.map(|document| document.class().clone()).ok_or_else(|| {
        let next = "`codeco get sourceclasses` lists its classes, and `codeco apply -f` adds one".to_owned();
        not_found(format!("the fleet has no class {name}"), next)
    })
}

/// Returns the node into which `source` is plugged.
fn node_with<'a>(nodes: &'a [PlayedNode], source: &SourceName) -> Result<&'a PlayedNode, Failure> {
    let mut all = Vec::new();
    for node in nodes {
        let plugged = node.plugged().map_err(not_played(source))?;
        if plugged.contains(&source.to_string()) {
            return Ok(node);
        }
        all.extend(plugged);
    }
    all.sort();
    let next = match all.is_empty() {
        true => "nothing is; `codeco dev plug` plugs a source in".to_owned(),
        false => format!("name one of {}", all.join(", ")),
    };
    Err(not_found(format!("{source} is not plugged in"), next))
}
