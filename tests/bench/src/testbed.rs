//! A testbed for benchmarks: a fleet of real agents on loopback, driven through the command line.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use codeco_console::local::{LocalFleet, LocalOptions, RuntimeKind};
use codeco_protocol::api::List;
use codeco_transport::identity::write_private;
use serde::de::DeserializeOwned;
use tokio::net::TcpSocket;

pub(crate) type Error = Box<dyn std::error::Error>;

/// Size and configuration of the fleet to start.
pub(crate) struct FleetShape {
    pub(crate) clusters: u32,
    /// Agents in each cluster.
    pub(crate) nodes: u32,
    pub(crate) runtime: RuntimeKind,
    pub(crate) agent_args: Vec<OsString>,
}

/// Settings for polling the fleet until a condition holds.
pub(crate) struct Polling {
    /// A wait that takes longer aborts the run.
    pub(crate) deadline: Duration,
    /// Pause between two polls. A measured time may be too high by this plus the duration of one poll.
    pub(crate) pause: Duration,
}

/// A running fleet, and the command line context that points to it.
pub(crate) struct Testbed {
    // This executable, and the argument that makes it act as `codeco`.
    program: Vec<OsString>,
    // The command line's configuration file.
    contexts: PathBuf,
    polling: Polling,
    // Bound without listening, so that it refuses connections and no other program can get the token.
    closed_port: TcpSocket,
    pub(crate) fleet: LocalFleet,
    // Declared last, so that the fleet stops before its folder is removed.
    folder: tempfile::TempDir,
}

impl Testbed {
    /// Starts the fleet and points the command line at its hub.
    pub(crate) fn start(shape: FleetShape, polling: Polling) -> Result<Self, Error> {
        Self::start_with_hub_args(shape, polling, Vec::new())
    }

    /// Like [`Self::start`], with further arguments for the hub.
    pub(crate) fn start_with_hub_args(
        shape: FleetShape,
        polling: Polling,
        hub_args: Vec<OsString>,
    ) -> Result<Self, Error> {
        Self::start_configured(shape, polling, hub_args, |_| Ok(()))
    }

    /// Like [`Self::start_with_hub_args`]; `configure` may give each agent its own arguments.
    pub(crate) fn start_configured(
        shape: FleetShape,
        polling: Polling,
        hub_args: Vec<OsString>,
        configure: impl FnOnce(&mut LocalFleet) -> std::io::Result<()>,
    ) -> Result<Self, Error> {
        let folder = tempfile::tempdir()?;
        let program = crate::fleet_program()?;
        let mut fleet = LocalFleet::prepare(LocalOptions {
            program: program.clone(),
            state: folder.path().join("state"),
            clusters: shape.clusters,
            nodes: shape.nodes,
            runtime: shape.runtime,
            faults: false,
            agent_args: shape.agent_args,
            hub_args,
        })?;
        configure(&mut fleet)?;
        fleet.start()?;
        let contexts = folder.path().join("contexts.yaml");
        let closed_port = TcpSocket::new_v4()?;
        closed_port.bind(([127, 0, 0, 1], 0).into())?;
        let testbed = Self { program, contexts, polling, closed_port, fleet, folder };
        testbed.use_server(None)?;
        Ok(testbed)
    }

    /// Stops the fleet.
    pub(crate) fn stop(mut self) -> Result<(), Error> {
        let still_running = self.fleet.stop();
        if still_running.is_empty() {
            Ok(())
        } else {
            Err(format!("did not stop in time: {}", still_running.join(", ")).into())
        }
    }

    /// Points the command line at the given agent, or at the hub if `None`. With an agent, the hub's address
    /// is made unreachable, as if there were no hub.
    pub(crate) fn use_server(&self, agent: Option<String>) -> Result<(), Error> {
        let access = self.fleet.access()?;
        // Nothing listens on that port, so the command line falls back to the context's list `members`, which
        // holds the agent.
        let no_hub = format!("https://{}", self.closed_port.local_addr()?);
        let server = if agent.is_some() { no_hub } else { access.server };
        let members: Vec<String> = agent.into_iter().collect();
        let context = serde_json::json!({
            "current": "bench",
            "contexts": [{"name": "bench", "server": server, "ca": access.ca, "token": access.token,
                          "members": members}],
        });
        Ok(write_private(&self.contexts, context.to_string().as_bytes())?)
    }

    /// Applies a manifest.
    pub(crate) fn apply(&self, manifest: &serde_json::Value) -> Result<(), Error> {
        self.apply_all(std::slice::from_ref(manifest))
    }

    /// Applies several manifests as one file.
    pub(crate) fn apply_all(&self, manifests: &[serde_json::Value]) -> Result<(), Error> {
        let file = self.folder.path().join("apps.yaml");
        let documents: Vec<String> = manifests.iter().map(ToString::to_string).collect();
        std::fs::write(&file, documents.join("\n---\n"))?;
        self.codeco(&["apply", "-f", &file.display().to_string()])?;
        Ok(())
    }

    /// Runs a `codeco` command and returns its standard output.
    pub(crate) fn codeco(&self, arguments: &[&str]) -> Result<String, Error> {
        let (program, leading_args) = self.program.split_first().ok_or("no program")?;
        let mut command = Command::new(program);
        command
            .args(leading_args)
            .args(arguments)
            .env("CODECO_CONFIG", &self.contexts)
            .env_remove("CODECO_CONTEXT");
        let output = command.stdin(Stdio::null()).output()?;
        if !output.status.success() {
            let printed = String::from_utf8_lossy(&output.stderr);
            return Err(format!("codeco {} failed: {printed}", arguments.join(" ")).into());
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Returns the items that `codeco get` lists.
    pub(crate) fn get<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<Vec<T>, Error> {
        let list: List<T> =
            serde_json::from_str(&self.codeco(&[&["get"], arguments, &["-o", "json"]].concat())?)?;
        Ok(list.items)
    }

    /// Polls until the closure returns a value or the deadline passes.
    pub(crate) fn until<T>(
        &self,
        description: &str,
        poll: impl Fn() -> Result<Option<T>, Error>,
    ) -> Result<T, Error> {
        let began = Instant::now();
        while began.elapsed() < self.polling.deadline {
            if let Some(found) = poll()? {
                return Ok(found);
            }
            std::thread::sleep(self.polling.pause);
        }
        Err(format!("waited {} s in vain until {description}", self.polling.deadline.as_secs()).into())
    }
}

/// Builds an application with one service, `work`, from its container and placement settings.
pub(crate) fn app(
    name: &str,
    container: &serde_json::Value,
    placement: &serde_json::Value,
) -> serde_json::Value {
    serde_json::json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1",
        "kind": "CodecoApp",
        "metadata": {"name": name},
        "spec": {
            "appName": name,
            "codecoapp-msspec": [{"serviceName": "work", "podspec": {"containers": [container]}}],
            "placement": {"services": {"work": placement}},
        },
    })
}
