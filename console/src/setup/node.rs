//! `codeco setup node`.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use clap::Args;
use codeco_fabric::process::HubAddress;
use codeco_node_agent::agent::{AgentConfig, AgentOptions, RuntimeKind, joined_cluster};
use codeco_protocol::ids::{ClusterName, Role};
use codeco_transport::identity::{JoinToken, write_private};
use toml::{Table, Value};

use super::config_file::{ConfigFile, settings};
use super::registries::RegistryPlan;
use super::runtime::{self, Runtime};
use super::unit::Unit;
use super::{MachineArgs, address, ask, failed, refused};
use crate::failure::Failure;
use crate::session::Session;

pub(crate) const FILE: &str = "/etc/codeco/agent.toml";
/// The unit reads the token from this file in memory, which is removed once it has served.
const TOKEN_FOLDER: &str = "/run/codeco";
const TOKEN_FILE: &str = "join.env";
const PORT: u16 = 7400;
const API_PORT: u16 = 7402;
const INVITE: &str = "`codeco setup invite CLUSTER` on the hub prints the whole command";

/// Arguments of `setup node`.
#[derive(Debug, Args)]
pub(crate) struct NodeArgs {
    /// Address of the hub. The port is 7300 unless one is named.
    #[arg(long, value_delimiter = ',', value_parser = address::parse_hub, value_name = "HOST[:PORT]")]
    hub: Vec<HubAddress>,
    /// Join token. Prefer the variable: other users of the machine can read a command line.
    #[arg(long, env = "CODECO_JOIN", hide_env_values = true, value_name = "TOKEN")]
    join: Option<String>,
    /// Runtime of the replicas [default: containers if the machine has what that needs].
    #[arg(long, value_enum)]
    runtime: Option<Runtime>,
    /// This machine is behind NAT: it reaches the hub, but cannot be reached from outside its site.
    #[arg(long)]
    behind_nat: bool,
    #[command(flatten)]
    machine: MachineArgs,
}

impl NodeArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let wishes = NodeWishes {
            hubs: &self.hub,
            runtime: self.runtime,
            is_behind_nat: self.behind_nat,
            settings: &self.machine.set,
        };
        let plan = NodePlan::new(&wishes, &self.machine, session)?;
        let token = match self.join.filter(|token| !token.is_empty()) {
            None if plan.needs_token() => Some(ask("Join token", session)?),
            given => given,
        };
        let token = token.as_deref().map(str::trim);
        if let Some(token) = token {
            plan.check_cluster(&cluster_of(token)?)?;
        }
        plan.carry_out(token.filter(|_| plan.needs_token()), session)?;
        Ok(writeln!(
            session.stdout,
            "On the hub, `codeco get nodes` lists it, and `codeco doctor` checks the fleet."
        )?)
    }
}

fn cluster_of(token: &str) -> Result<ClusterName, Failure> {
    if token.is_empty() {
        return Err(refused("this machine needs a join token, in CODECO_JOIN or on standard input", INVITE));
    }
    match token.parse::<JoinToken>().map(|token| token.scope) {
        Ok(Role::Node(cluster)) => Ok(cluster),
        Ok(Role::Hub) => Err(refused("the join token is for a hub", INVITE)),
        Err(error) => Err(refused(format!("the join token cannot be read: {error}"), INVITE)),
    }
}

/// The options of a node that `setup hub` and `setup node` name differently.
pub(super) struct NodeWishes<'a> {
    pub(super) hubs: &'a [HubAddress],
    pub(super) runtime: Option<Runtime>,
    pub(super) is_behind_nat: bool,
    pub(super) settings: &'a [String],
}

impl NodeWishes<'_> {
    fn keys(&self, machine: &MachineArgs) -> Result<Table, Failure> {
        let hubs: Vec<String> = self.hubs.iter().map(HubAddress::to_string).collect();
        let named = [
            ("hubs", (!hubs.is_empty()).then(|| Value::from(hubs))),
            ("name", machine.name.clone().map(Value::from)),
            ("runtime", self.runtime.map(Runtime::value)),
            ("dial-out-only", self.is_behind_nat.then_some(Value::from(true))),
        ];
        let mut keys = machine.address.map_or_default(keys_of);
        keys.extend(named.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        keys.extend(settings::<AgentOptions>(self.settings)?);
        Ok(keys)
    }
}

fn keys_of(address: IpAddr) -> Table {
    let at = |key: &str, port| (key.to_owned(), Value::from(SocketAddr::new(address, port).to_string()));
    Table::from_iter([at("listen", PORT), at("api", API_PORT)])
}

/// Returns the keys in which a new node differs from the agent's defaults, which existing nodes keep.
fn keys_of_new_node(address: IpAddr) -> Table {
    let mut keys = keys_of(address);
    // With these timings, the same as the chart's, a restart of the agent stops and moves no replica.
    keys.extend(toml::toml! {
        lease-ms = 30_000
        failover-ms = 5_000
        restart-grace-ms = 30_000
        seccomp-default = true
    });
    keys
}

/// A node's set-up that has passed its checks.
pub(super) struct NodePlan {
    file: ConfigFile,
    config: AgentConfig,
    registries: RegistryPlan,
    /// The cluster that the machine has joined before.
    joined: Option<ClusterName>,
    time_max: Duration,
}

impl NodePlan {
    pub(super) fn new(
        wishes: &NodeWishes<'_>,
        machine: &MachineArgs,
        session: &mut Session<'_>,
    ) -> Result<Self, Failure> {
        let given = wishes.keys(machine)?;
        Unit::Agent.check()?;
        let file = ConfigFile::plan(Path::new(FILE), given, machine.overwrite, |given| {
            let hub = wishes.hubs.first().ok_or_else(|| refused("a new node needs --hub", INVITE))?;
            let mut found = keys_of_new_node(machine.address.map_or_else(|| address::wildcard_for(hub), Ok)?);
            if !given.contains_key("runtime") {
                found.insert("runtime".to_owned(), runtime::choose(given, session)?.value());
            }
            Ok(found)
        })?;
        let config = file.resolve(AgentOptions::resolve)?;
        runtime::check(&config)?;
        let tcp: Vec<SocketAddr> = config.api.into_iter().chain([config.http]).collect();
        address::check_ports(config.listen, &tcp, Unit::Agent.is_active())?;
        let joined = joined_cluster(&config.state)
            .map_err(|error| refused(error.to_string(), "restore the agent's state, or move it away"))?;
        let registries = match config.runtime {
            RuntimeKind::Containers => machine.registries.plan_for_containerd()?,
            _ => {
                session.warn(machine.registries.warning_without_images().as_slice())?;
                RegistryPlan::default()
            }
        };
        Ok(Self { file, config, registries, joined, time_max: Duration::from_secs(machine.timeout) })
    }

    pub(super) fn needs_token(&self) -> bool {
        self.joined.is_none()
    }

    /// Fails if the machine belongs to another cluster.
    pub(super) fn check_cluster(&self, wanted: &ClusterName) -> Result<(), Failure> {
        let Some(joined) = self.joined.as_ref().filter(|joined| *joined != wanted) else { return Ok(()) };
        let (name, state) = (&self.config.name, self.config.state.display());
        let remedy = format!(
            "to move it, run `codeco drain {name}` and `codeco node leave {name}`, and move {state} away"
        );
        Err(refused(format!("this machine is a node of {joined}, not of {wanted}"), &remedy))
    }

    /// Starts the agent, and waits until it is ready. It joins with `token`.
    pub(super) fn carry_out(&self, token: Option<&str>, session: &mut Session<'_>) -> Result<(), Failure> {
        self.registries.carry_out(session)?;
        let has_new_proxy = Unit::Agent.pass_proxy_on(session)?;
        self.file.write(session)?;
        let token_file = Path::new(TOKEN_FOLDER).join(TOKEN_FILE);
        let unwritable = |error: io::Error| failed(format!("{}: {error}", token_file.display()));
        if let Some(token) = token {
            fs::create_dir_all(TOKEN_FOLDER).map_err(unwritable)?;
            write_private(&token_file, format!("CODECO_JOIN={token}\n").as_bytes())
                .map_err(|error| failed(error.to_string()))?;
        }
        let while_silent = if token.is_some() { "it joins, through the hub's UDP port" } else { "it starts" };
        let outcome = Unit::Agent
            .start(self.file.is_changed() || has_new_proxy || token.is_some(), session)
            .and_then(|()| Unit::Agent.await_ready(self.config.http, self.time_max, while_silent, session));
        match fs::remove_file(&token_file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(unwritable(error)),
            _ => {}
        }
        let Ok(Some(cluster)) = joined_cluster(&self.config.state) else {
            // Without a token it would fail every two seconds, for ever.
            let turned_off = Unit::Agent.turn_off().err();
            let note =
                turned_off.unwrap_or_else(|| "the node has not joined, so its unit is off again".to_owned());
            session.warn(&[note])?;
            return outcome.and(Err(failed("the agent is ready, but its state folder has no certificate")));
        };
        outcome?;
        runtime::try_out(&self.config, session)?;
        let AgentConfig { name, listen, runtime, .. } = &self.config;
        let runtime = format!("{runtime:?}").to_lowercase();
        Ok(writeln!(
            session.stderr,
            "node {name} of {cluster} is ready on port {}, with the runtime {runtime}",
            listen.port()
        )?)
    }
}
