//! Nomad's side: one server and three clients with the driver `raw_exec`, its lightest.
//!
//! Heartbeats, scheduler, logs and telemetry keep their defaults. The options are those of Nomad's source at
//! v1.6.3: command/agent/config.go, nomad/structs/config/consul.go, client/fingerprint_manager.go,
//! client/fingerprint/fingerprint.go and drivers/rawexec/driver.go.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use super::enclosure::output_of;
use super::groups::Groups;
use super::work::{Job, NODES, Orchestrator, until};
use crate::testbed::Error;

/// The server's ports are this one and the next two, which are Nomad's defaults. The network is the side's own.
const HTTP_PORT: u16 = 4_646;
/// The fingerprints that call a cloud's metadata service, Consul or Vault.
const FINGERPRINTS_OFF: &str = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault";

/// Returns a command that takes no address or token from the environment.
fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().envs(std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "TMPDIR"));
    command
}

/// Returns the name and version of the program, such as `Nomad v1.6.3`.
pub(super) fn version(program: &Path) -> Result<String, Error> {
    let printed = output_of(command(program).arg("version")).map_err(|error| {
        format!(
            "{error}. Install Nomad with `micromamba create -p DIR -c conda-forge nomad=1.6.3` and pass \
             `--nomad DIR/bin/nomad`, or pass `--without-nomad`"
        )
    })?;
    Ok(printed.lines().next().unwrap_or_default().to_owned())
}

/// The agents end with the enclosure.
pub(super) struct Nomad {
    program: PathBuf,
    folder: PathBuf,
    /// The server, and then the clients.
    agents: Vec<Child>,
}

impl Nomad {
    pub(super) fn start(program: &Path, folder: &Path, groups: Groups) -> Result<Self, Error> {
        let mut nomad = Self { program: program.to_owned(), folder: folder.to_owned(), agents: Vec::new() };
        nomad.start_agent("server { \n enabled = true \n bootstrap_expect = 1 \n }")?;
        // A client that finds no leader tries again only after many seconds.
        nomad.wait("the server leads", "/v1/status/leader", |leader| {
            leader.as_str().is_some_and(|address| !address.is_empty())
        })?;
        for _ in 0..NODES {
            nomad.start_agent(&client_settings(groups))?;
        }
        nomad.wait("the clients are ready", "/v1/nodes", |nodes| {
            let is_ready =
                |node: &&Value| node["Status"] == "ready" && node["Drivers"]["raw_exec"]["Healthy"] == true;
            nodes.as_array().into_iter().flatten().filter(is_ready).count() == NODES as usize
        })?;
        Ok(nomad)
    }

    fn start_agent(&mut self, role: &str) -> Result<(), Error> {
        let index = u16::try_from(self.agents.len())?;
        let state = self.folder.join(format!("agent-{index}"));
        let settings = state.with_extension("hcl");
        fs::write(&settings, format!("{}\n{role}\n", common_settings(index, &state)))?;
        let log = File::create(state.with_extension("log"))?;
        let mut agent = command(&self.program);
        agent
            .args(["agent", "-config"])
            .arg(settings)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        self.agents.push(agent.spawn()?);
        Ok(())
    }

    /// Waits until the server's answer to `path` is as wanted.
    fn wait(
        &mut self,
        description: &str,
        path: &str,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> Result<(), Error> {
        until(description, || {
            for (index, agent) in self.agents.iter_mut().enumerate() {
                if let Some(status) = agent.try_wait()? {
                    let log = fs::read_to_string(self.folder.join(format!("agent-{index}.log")))?;
                    return Err(format!("an agent of Nomad ended ({status}):\n{log}").into());
                }
            }
            let answer = codeco_console::local::get(SocketAddr::from((Ipv4Addr::LOCALHOST, HTTP_PORT)), path);
            Ok(answer.is_ok_and(|(_, body)| {
                serde_json::from_str::<Value>(&body).is_ok_and(|value| is_wanted(&value))
            }))
        })
    }
}

fn common_settings(index: u16, state: &Path) -> String {
    let http = HTTP_PORT + 10 * index;
    let rpc = http + 1;
    let serf = http + 2;
    let state = json!(state.to_string_lossy());
    format!(
        r#"name = "agent-{index}"
        data_dir = {state}
        bind_addr = "127.0.0.1"
        disable_update_check = true
        ports {{
          http = {http}
          rpc = {rpc}
          serf = {serf}
        }}
        advertise {{
          http = "127.0.0.1"
          rpc = "127.0.0.1"
          serf = "127.0.0.1"
        }}
        consul {{
          auto_advertise = false
          server_auto_join = false
          client_auto_join = false
        }}"#
    )
}

/// The nodes have the size of those of CODECO. The drivers that the work does not need are off.
fn client_settings(groups: Groups) -> String {
    let server_port = HTTP_PORT + 1;
    let no_cgroups = groups == Groups::Without;
    format!(
        r#"client {{
          enabled = true
          servers = ["127.0.0.1:{server_port}"]
          network_interface = "lo"
          cpu_total_compute = 4000
          memory_total_mb = 4096
          options {{
            "fingerprint.denylist" = "{FINGERPRINTS_OFF}"
            "driver.allowlist" = "raw_exec"
          }}
        }}
        plugin "raw_exec" {{
          config {{
            enabled = true
            no_cgroups = {no_cgroups}
          }}
        }}"#
    )
}

impl Orchestrator for Nomad {
    const NAME: &'static str = "Nomad";

    fn submit(&self, job: &Job<'_>) -> Result<(), Error> {
        // The default of 300 MB of disk for each replica would not fit a small machine.
        let specification = json!({"Job": {"ID": job.name, "Type": "service", "TaskGroups": [{
            "Name": "work", "Count": job.replicas, "EphemeralDisk": {"SizeMB": 10},
            "Tasks": [{
                "Name": "work", "Driver": "raw_exec",
                "Config": {"command": "/bin/sh", "args": ["-c", job.script]},
                "Resources": {"CPU": 10, "MemoryMB": 16},
                "LogConfig": {"MaxFiles": 2, "MaxFileSizeMB": 2},
            }],
        }]}});
        let file = self.folder.join("job.json");
        fs::write(&file, specification.to_string())?;
        output_of(command(&self.program).args(["job", "run", "-detach", "-json"]).arg(file)).map(drop)
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        output_of(command(&self.program).args(["job", "stop", "-detach", "-purge", name])).map(drop)
    }

    fn workers(&self) -> Result<Vec<u32>, Error> {
        Ok(self.agents.iter().skip(1).map(Child::id).collect())
    }
}
