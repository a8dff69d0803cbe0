//! `codeco setup hub`.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use clap::Args;
use codeco_fabric::process::HubAddress;
use codeco_hub::process::{AdminAccess, HubConfig, HubOptions, read_access};
use codeco_protocol::ids::ClusterName;
use toml::Table;

use super::address::{self, HUB_PORT};
use super::config_file::{ConfigFile, settings};
use super::invite::InviteArgs;
use super::node::{NodePlan, NodeWishes};
use super::runtime::Runtime;
use super::unit::Unit;
use super::{MachineArgs, failed};
use crate::contexts::{Context, Contexts, save_and_use};
use crate::failure::Failure;
use crate::session::Session;

const FILE: &str = "/etc/codeco/hub.toml";
const API_PORT: u16 = 7443;
const FURTHER: &str = "To add more machines, or a site as a new cluster, run this here:
  codeco setup invite CLUSTER [--nodes COUNT] [--behind-nat]";

/// Arguments of `setup hub`.
#[derive(Debug, Args)]
pub(crate) struct HubArgs {
    /// Also make this machine a node of this cluster.
    #[arg(long)]
    cluster: Option<ClusterName>,
    /// With --cluster: the node's runtime [default: containers if the machine has what that needs].
    #[arg(long, value_enum, requires = "cluster")]
    runtime: Option<Runtime>,
    /// With --cluster: add a key to the node's configuration file, such as link=1G. Can be repeated.
    #[arg(long, requires = "cluster", value_name = "KEY=VALUE")]
    node_set: Vec<String>,
    #[command(flatten)]
    machine: MachineArgs,
}

fn keys_of(address: IpAddr) -> Table {
    let at =
        |key: &str, port| (key.to_owned(), toml::Value::from(SocketAddr::new(address, port).to_string()));
    Table::from_iter([at("listen", HUB_PORT), at("api", API_PORT)])
}

impl HubArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (file, config) = self.plan(session)?;
        let registries = self.machine.registries.plan_for_hub()?;
        let node = match &self.cluster {
            Some(cluster) => Some((cluster, self.plan_node(cluster, &config, session)?)),
            None => None,
        };

        registries.carry_out(session)?;
        file.write(session)?;
        let has_new_proxy = Unit::Hub.pass_proxy_on(session)?;
        Unit::Hub.start(file.is_changed() || has_new_proxy || !registries.is_empty(), session)?;
        Unit::Hub.await_ready(
            config.http,
            Duration::from_secs(self.machine.timeout),
            "it starts",
            session,
        )?;
        writeln!(session.stderr, "hub {} is ready at {}", config.name, config.listen)?;
        import_context(&config, session)?;

        if let Some((cluster, (hub, node))) = node {
            let invitation = InviteArgs::for_one(cluster.clone(), hub);
            let own = node.needs_token().then(|| invitation.token_that_may_found(session)).transpose()?;
            node.carry_out(own.as_ref().map(|own| own.token.as_str()), session)?;
            // The hub may not have heard of the new lead yet, and would allow a second founder.
            let next = invitation.token(session)?;
            invitation.print(&next, session)?;
        }
        Ok(writeln!(session.stdout, "{FURTHER}")?)
    }

    fn plan(&self, session: &mut Session<'_>) -> Result<(ConfigFile, HubConfig), Failure> {
        let machine = &self.machine;
        let mut given = machine.address.map_or_default(keys_of);
        given.extend(machine.name.clone().map(|name| ("name".to_owned(), toml::Value::from(name))));
        given.extend(settings::<HubOptions>(&machine.registries.hub_settings())?);
        given.extend(settings::<HubOptions>(&machine.set)?);
        Unit::Hub.check()?;
        Contexts::load(&session.contexts)?;
        let file = ConfigFile::plan(Path::new(FILE), given, machine.overwrite, |given| {
            let listen = given.get("listen").and_then(|listen| listen.as_str()?.parse::<SocketAddr>().ok());
            listen.map_or_else(|| address::of_machine(session), |listen| Ok(listen.ip())).map(keys_of)
        })?;
        let config = file.resolve(HubOptions::resolve)?;
        address::check_ports(config.listen, &[config.api, config.http], Unit::Hub.is_active())?;
        Ok((file, config))
    }

    /// Returns the node's plan, and the address at which nodes reach the hub.
    fn plan_node(
        &self,
        cluster: &ClusterName,
        config: &HubConfig,
        session: &mut Session<'_>,
    ) -> Result<(HubAddress, NodePlan), Failure> {
        let mut listen = config.listen;
        if listen.ip().is_unspecified() {
            listen.set_ip(address::of_machine(session)?);
        }
        let hub = HubAddress::Numeric(listen);
        let wishes = NodeWishes {
            hubs: std::slice::from_ref(&hub),
            runtime: self.runtime,
            is_behind_nat: false,
            settings: &self.node_set,
        };
        let node = NodePlan::new(&wishes, &self.machine, session)?;
        node.check_cluster(cluster)?;
        Ok((hub, node))
    }
}

/// Saves the administrator's access as the current context, and has this session use it.
fn import_context(config: &HubConfig, session: &mut Session<'_>) -> Result<(), Failure> {
    let text = read_access(config).map_err(|error| failed(error.to_string()))?;
    let access =
        serde_json::from_str(&text).map_err(|error| failed(format!("the hub's admin.json: {error}")))?;
    let context = context_for(access, &Contexts::load(&session.contexts)?);
    let name = context.name.clone();
    save_and_use(&session.contexts, context)?;
    writeln!(session.stderr, "context {name} is in use, in {}", session.contexts.display())?;
    session.context = Some(name);
    session.agent = None;
    Ok(())
}

/// Returns the context that has this token already, or a new one under a name that no other has.
fn context_for(AdminAccess { server, ca, token }: AdminAccess, saved: &Contexts) -> Context {
    if let Some(known) = saved.contexts.iter().find(|context| context.token == token) {
        return Context { server, ..known.clone() };
    }
    let is_free = |name: &String| saved.contexts.iter().all(|context| context.name != *name);
    let numbered = (2..saved.contexts.len() + 2).map(|number| format!("hub-{number}"));
    let name = std::iter::once("hub".to_owned()).chain(numbered).find(is_free).unwrap_or_default();
    Context { name, server, ca, token, members: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_of_another_fleet_is_not_replaced() {
        let mut saved = Contexts::default();
        let mut import = |token: &str| {
            let access = AdminAccess { server: String::new(), ca: String::new(), token: token.to_owned() };
            let context = context_for(access, &saved);
            saved.contexts.retain(|other| other.name != context.name);
            saved.contexts.push(context.clone());
            context.name
        };
        assert_eq!(["a", "b", "a", "c"].map(&mut import), ["hub", "hub-2", "hub", "hub-3"]);
    }
}
