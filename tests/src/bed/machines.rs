//! Plain Linux machines, each with its own containerd. The script `tests/machines/bed` makes them.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use super::{Bed, failure, is_held, run};
use crate::netlab::OwnNetwork;
use crate::real_node::write;
use crate::{TestError, program, until};

/// The registry without TLS, as the script names it.
const PLAIN_REGISTRY: &str = "http://192.0.2.254:5000";

/// The images in the registries of [`Machines`].
#[derive(Debug, Clone, Copy)]
pub enum Stock {
    /// Those of busybox.
    Small,
    /// Also nginx, Python and PostgreSQL.
    Servers,
}

impl Stock {
    fn groups(self) -> &'static [&'static str] {
        match self {
            Self::Small => &["small"],
            Self::Servers => &["small", "servers"],
        }
    }

    /// Makes the images, unless the cache has them.
    pub(crate) fn make(self) -> Result<(), String> {
        let made = run(Command::new(script("images")).arg(cache()).args(self.groups()), "");
        made.map(drop).map_err(|error| error.to_string())
    }
}

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("machines").join(name)
}

fn cache() -> PathBuf {
    crate::outside::profile_folder().join("images")
}

/// Machines on one switch with their registries. The calling thread is their outside client. All ends on drop.
#[derive(Debug)]
pub struct Machines {
    pub(super) began: Instant,
    folder: TempDir,
    /// `None` in the network of a [`Bed`].
    _network: Option<OwnNetwork>,
}

impl Machines {
    /// Starts the registries in a network of the story's own. There is no machine yet.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start(stock: Stock) -> Result<Self, TestError> {
        Self::up(stock, Instant::now(), Some(OwnNetwork::enter()?))
    }

    /// Does the same in the network of a bed. Agents of the machines join the bed's hub.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn beside(bed: &Bed, stock: Stock) -> Result<Self, TestError> {
        let this = Self::up(stock, bed.began, None)?;
        if let Ok(contexts) = fs::read_to_string(bed.contexts()) {
            write(this.folder(), "contexts.yaml", &contexts)?;
            write(this.folder(), "hub", &bed.hub)?;
        }
        Ok(this)
    }

    fn up(stock: Stock, began: Instant, network: Option<OwnNetwork>) -> Result<Self, TestError> {
        let folder = crate::folder("machines-").map_err(TestError::file(&std::env::temp_dir()))?;
        let this = Self { began, folder, _network: network };
        this.bed(&[&["up"], stock.groups()].concat())?;
        Ok(this)
    }

    /// Prints a step of the story, with the seconds since the start.
    pub fn say(&self, step: &str) {
        println!("{:4} s  {step}", self.began.elapsed().as_secs());
    }

    /// The folder of all files. Every machine sees it.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The file of contexts in which [`Self::add_hub`] leaves the administrator's.
    #[must_use]
    pub fn contexts(&self) -> PathBuf {
        self.folder().join("contexts.yaml")
    }

    /// Runs a command of the script, and returns its standard output.
    ///
    /// # Errors
    /// [`TestError::Tool`] with its output.
    pub fn bed(&self, words: &[&str]) -> Result<String, TestError> {
        let mut command = Command::new(script("bed"));
        command.args(words).env("BED", self.folder()).env("BED_IMAGES", cache());
        run(command.env("BED_OWNER", std::process::id().to_string()).env("CODECO_PROGRAM", program()), "")
    }

    /// Runs lines of `sh` on a machine. The first that fails ends them.
    ///
    /// # Errors
    /// As [`Self::bed`].
    pub fn run(&self, machine: &str, lines: &str) -> Result<String, TestError> {
        self.bed(&["run", machine, "sh", "-ec", lines])
    }

    /// Runs `codeco` on the client, as the fleet's administrator.
    ///
    /// # Errors
    /// As [`Self::bed`].
    pub fn codeco(&self, arguments: &[&str]) -> Result<String, TestError> {
        let mut command = Command::new(program());
        run(command.args(arguments).env_remove("CODECO_CONTEXT").env("CODECO_CONFIG", self.contexts()), "")
    }

    /// Returns the items that `codeco get` lists.
    ///
    /// # Errors
    /// As [`Self::bed`].
    pub fn listed(&self, kind: &str) -> Result<Vec<Value>, TestError> {
        let list: Value = serde_json::from_str(&self.codeco(&["get", kind, "-o", "json"])?)
            .map_err(|error| failure("codeco get", &error))?;
        Ok(list["items"].as_array().cloned().unwrap_or_default())
    }

    /// Adds a machine that runs a hub.
    ///
    /// # Errors
    /// As [`Self::bed`].
    pub fn add_hub(&self, machine: &str) -> Result<(), TestError> {
        self.bed(&["add", machine])?;
        self.bed(&["hub", machine]).map(drop)
    }

    /// Starts an agent with the runtime `containers` on a machine, and waits until the hub has it ready.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start_agent(&self, machine: &str, cluster: &str, lease: Duration) -> Result<(), TestError> {
        let lease = format!("lease-ms = {}", lease.as_millis());
        self.bed(&["agent", machine, cluster, "runtime = \"containers\"", &lease])?;
        until(&format!("the agent of {machine} is ready"), || {
            let nodes = self.listed("nodes").map_err(|error| error.to_string())?;
            let is_ready = nodes.iter().any(|node| node["name"] == machine && node["ready"] == true);
            if is_ready { Ok(()) } else { Err(format!("{nodes:?}")) }
        })?;
        self.say(&format!("{machine} is a node of {cluster}"));
        Ok(())
    }

    /// Returns a port of a machine.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn address(&self, machine: &str, port: u16) -> Result<SocketAddr, TestError> {
        Ok((self.noted::<Ipv4Addr>(machine, "address")?, port).into())
    }

    /// Returns the id of a machine's first process, from which all its daemons descend.
    ///
    /// # Errors
    /// If the machine is off.
    pub fn first_process(&self, machine: &str) -> Result<u32, TestError> {
        self.noted(machine, "first")
    }

    fn noted<T: std::str::FromStr>(&self, machine: &str, name: &str) -> Result<T, TestError> {
        let path = self.folder().join("machines").join(machine).join(name);
        let text = fs::read_to_string(&path).map_err(TestError::file(&path))?;
        text.trim().parse().map_err(|_| failure(name, &text))
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for kind in ["nodes", "replicas", "channels", "events"] {
                println!("{}", self.codeco(&["get", kind, "-o", "wide"]).unwrap_or_else(|e| e.to_string()));
            }
        }
        if is_held() {
            println!("The machines are held until: BED={} tests/machines/bed down", self.folder().display());
            while self.folder().join("world").exists() {
                std::thread::sleep(Duration::from_millis(300));
            }
        }
        if let Err(error) = self.bed(&["down"]) {
            println!("{error}");
        }
    }
}

impl Bed {
    /// Has the nodes take the images with public names from the registry of the [`Machines`] beside them.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn mirror_images(&self) -> Result<(), TestError> {
        for node in &self.nodes {
            let folder = node.folder().join("registries/docker.io");
            fs::create_dir_all(&folder).map_err(TestError::file(&folder))?;
            // containerd 1.6 ignores a file without a table `host`.
            let hosts = format!("server = \"{PLAIN_REGISTRY}\"\n[host.\"{PLAIN_REGISTRY}\"]\n");
            write(&folder, "hosts.toml", &hosts)?;
        }
        Ok(())
    }

    /// Has the hub resolve their tags there.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn mirror_tags(&self) -> Result<(), TestError> {
        self.install(
            super::MANAGEMENT,
            "hub",
            &format!("settings.CODECO_REGISTRIES=docker.io={PLAIN_REGISTRY}"),
        )?;
        until("the hub answers again", || self.codeco(&["get", "nodes"]).map_err(|error| error.to_string()))?;
        Ok(())
    }
}
