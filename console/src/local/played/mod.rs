//! Sources that are played for the agents of a local fleet. Their connectors are the real ones: a device is an
//! entry in a folder that stands for sysfs, and a stream is a file in the folder of features.

mod examples;
mod usb;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::sources::Connector;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub(crate) use examples::example_classes;
pub use examples::{EXAMPLE_CLASSES, plug_examples};

/// The folder in an agent's state folder, and the names in it.
const FOLDER: &str = "played";
const SYS: &str = "sys";
const DEV: &str = "dev";
const FEATURES: &str = "features";
const RECORD: &str = "plugged.json";

/// The state of the data of a played stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// They arrive.
    Running,
    /// They have stopped just now.
    Paused,
}

/// The sources that are plugged in at a node.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Record {
    /// The number of sources that were ever plugged in.
    count: u32,
    /// The sources, by `CLASS/ID`.
    sources: BTreeMap<String, Played>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Played {
    /// A device, with its files in the order of removal.
    Device(Vec<PathBuf>),
    /// A stream, with its file.
    Stream(PathBuf),
}

/// The played sources of one node.
#[derive(Debug, Clone)]
pub struct PlayedNode {
    /// The node, as `CLUSTER/NODE`.
    pub name: String,
    folder: PathBuf,
}

impl PlayedNode {
    /// Prepares the folders of an agent whose state folder is `state`, and returns the options that name them.
    pub(super) fn prepare(state: &Path) -> io::Result<Vec<OsString>> {
        let folder = state.join(FOLDER);
        let mut options = Vec::new();
        for (option, name) in [("--sysfs-root", SYS), ("--dev-root", DEV), ("--features-dir", FEATURES)] {
            fs::create_dir_all(folder.join(name))?;
            options.extend([option.into(), folder.join(name).into()]);
        }
        usb::EMPTY_TREE.iter().try_for_each(|path| fs::create_dir_all(folder.join(SYS).join(path)))?;
        Ok(options)
    }

    /// Returns the nodes that play sources in the fleet whose state folder is `state`, by ascending name.
    #[must_use]
    pub fn all_in(state: &Path) -> Vec<Self> {
        let node = |entry: fs::DirEntry| Self {
            name: entry.file_name().to_string_lossy().replacen("-node-", "/node-", 1),
            folder: entry.path().join(FOLDER),
        };
        let entries = fs::read_dir(state.join("agents")).into_iter().flatten().flatten();
        let mut nodes: Vec<Self> = entries.map(node).filter(|node| node.folder.is_dir()).collect();
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        nodes
    }

    /// Returns the sources that are plugged in, each as `CLASS/ID`.
    ///
    /// # Errors
    /// The node's record cannot be read.
    pub fn plugged(&self) -> io::Result<Vec<String>> {
        Ok(self.record()?.sources.into_keys().collect())
    }

    /// Plugs in a source that `connector` finds, or plugs it in again. Returns its path or address.
    ///
    /// # Errors
    /// Such sources cannot be played, or a file cannot be written.
    pub fn plug(&self, class: &str, connector: &Connector, id: &str) -> io::Result<String> {
        self.unplug(class, id)?;
        let mut record = self.record()?;
        let number = record.count;
        record.count += 1;
        // A number is used up also if the rest fails, since files may have it by then.
        self.save(&record)?;
        let (played, place) = match connector {
            Connector::Sysfs(wanted) => {
                let plugged = usb::plug(&self.folder.join(SYS), &self.folder.join(DEV), wanted, id, number)?;
                (Played::Device(plugged.paths), plugged.device.display().to_string())
            }
            Connector::Folder => {
                let file = self.folder.join(FEATURES).join(format!("stream-{number}.json"));
                write_stream(&file, class, id, Flow::Running)?;
                (Played::Stream(file), address_of(class, id))
            }
            _ => {
                return Err(io::Error::other("only classes with usb, serial, video or folder can be played"));
            }
        };
        record.sources.insert(format!("{class}/{id}"), played);
        self.save(&record)?;
        Ok(place)
    }

    /// Unplugs a source. Returns `false` if it is not plugged in here.
    ///
    /// # Errors
    /// A file cannot be changed.
    pub fn unplug(&self, class: &str, id: &str) -> io::Result<bool> {
        let mut record = self.record()?;
        let paths = match record.sources.remove(&format!("{class}/{id}")) {
            None => return Ok(false),
            Some(Played::Device(paths)) => paths,
            Some(Played::Stream(file)) => vec![file],
        };
        // A copy of the state folder has the original's paths in its record.
        for path in paths.iter().filter(|path| path.starts_with(&self.folder)) {
            match fs::symlink_metadata(path) {
                Ok(found) if found.is_dir() => fs::remove_dir_all(path)?,
                Ok(_) => fs::remove_file(path)?,
                Err(_) => {}
            }
        }
        self.save(&record)?;
        Ok(true)
    }

    /// Stops or resumes a stream.
    ///
    /// # Errors
    /// The source is no stream of this node, or its file cannot be written.
    pub fn set_flow(&self, class: &str, id: &str, flow: Flow) -> io::Result<()> {
        match self.record()?.sources.get(&format!("{class}/{id}")) {
            Some(Played::Stream(file)) => write_stream(file, class, id, flow),
            _ => Err(io::Error::other("it is no stream; a device can only be plugged and unplugged")),
        }
    }

    fn record(&self) -> io::Result<Record> {
        match fs::read(self.folder.join(RECORD)) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Record::default()),
            Err(error) => Err(error),
        }
    }

    fn save(&self, record: &Record) -> io::Result<()> {
        replace(&self.folder.join(RECORD), &serde_json::to_vec(record)?)
    }
}

/// Returns an address that leads nowhere (RFC 2606).
fn address_of(class: &str, id: &str) -> String {
    format!("tcp://{class}.invalid/{id}")
}

fn write_stream(file: &Path, class: &str, id: &str, flow: Flow) -> io::Result<()> {
    let state = match flow {
        Flow::Running => "fresh",
        Flow::Paused => "stale",
    };
    let source = json!({ "class": class, "id": id, "address": address_of(class, id), "state": state });
    replace(file, source.to_string().as_bytes())
}

fn replace(file: &Path, content: &[u8]) -> io::Result<()> {
    Ok(atomic_file::replace(file, content, atomic_file::ORDINARY, Durability::Unsynced)?)
}
