//! `codeco install` and `codeco join`: install a hub or agents on a Kubernetes cluster without Helm.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the commands and their output |
//! | `objects` | the pre-rendered objects of the Helm charts, patched with the user's options |
//! | `preflight` | checks of the cluster before anything is installed |
//! | `ocm`, `addon` | the add-on of Open Cluster Management: its command, and its objects |
//! | `takeover` | an add-on whose agents OCM has rolled out so far |
//! | `demo` | hub, agents and the demo in one command |
//! | `uninstall`, `inventory` | `codeco uninstall`, and the objects that it removes and keeps |
//! | `cluster` | the API server client: applies objects and waits for pods |

mod addon;
mod cluster;
mod demo;
mod inventory;
mod objects;
mod ocm;
mod preflight;
mod takeover;
mod uninstall;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use codeco_fabric::process::HubAddress;
use codeco_hub::api::TokenRequest;
use codeco_protocol::api::codes;
use codeco_protocol::ids::{ClusterName, Role};
use codeco_transport::identity::{JoinToken, MEMBERS_PER_TOKEN_MAX};

use crate::contexts::Contexts;
use crate::failure::Failure;
use crate::render::numbers::seconds;
use crate::session::Session;
use cluster::Cluster;
use objects::{InstallComponent, InstallSettings};
use preflight::Preset;
pub(crate) use uninstall::UninstallArgs;

/// Subcommands of `install`.
#[derive(Debug, Subcommand)]
pub(crate) enum InstallCommand {
    /// Try CODECO on an empty cluster: install a hub, agents and a demo application, and serve the console. Needs kubectl.
    Demo(demo::DemoArgs),
    /// Install a hub, or update one that was installed with this command.
    Hub(HubArgs),
    /// Install an agent on each node, or update agents that were installed with this command. `codeco join`
    /// also creates their join token.
    Agent(AgentArgs),
    /// Install a hub on the hub of Open Cluster Management, and agents on its managed clusters as an add-on; or
    /// update both.
    Ocm(ocm::OcmArgs),
}

/// The options that name a Kubernetes cluster.
#[derive(Debug, Clone, Args)]
struct ClusterArgs {
    /// Kubeconfig context of the cluster [default: the current context].
    #[arg(long, value_name = "NAME")]
    kube_context: Option<String>,
    /// Path of the kubeconfig file [default: $KUBECONFIG, or ~/.kube/config].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
}

impl ClusterArgs {
    fn connect(&self) -> Result<Cluster, Failure> {
        Cluster::connect(self.kubeconfig.as_deref(), self.kube_context.as_deref())
    }
}

/// Options shared by `install` and `join`.
#[derive(Debug, Args)]
struct TargetArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Namespace to install in. It is created if it does not exist.
    #[arg(short = 'n', long, default_value = "codeco")]
    namespace: codeco_protocol::ids::Namespace,
    /// Kubernetes distribution of the cluster.
    #[arg(long, value_enum)]
    preset: Option<Preset>,
    /// Container image, including its tag [default: codeco-hub or codeco-agent of this version].
    #[arg(long)]
    image: Option<String>,
    /// Additional setting, given as an environment variable, such as CODECO_CLUSTER_LABELS=tier=edge.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    settings: Vec<String>,
    /// Validate the objects on the API server without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Print the objects in this format instead of applying them. No cluster is contacted.
    #[arg(short, long, value_enum, value_name = "FORMAT")]
    output: Option<Format>,
    /// Maximum time to wait for all pods to be ready, such as 90s or 5m.
    #[arg(long, default_value = "5m", value_parser = seconds)]
    timeout: u64,
}

/// Optional features of the agents.
#[derive(Debug, Default, Args)]
struct AgentFeatures {
    #[command(flatten)]
    guard: GuardArgs,
    /// Grant the permissions for scheduling foreign pods.
    #[arg(long)]
    place_pods: bool,
    /// Serve the API at TCP port 7402 of each node, so that this command works while no hub answers.
    #[arg(long)]
    expose_api: bool,
    /// Open this UDP port of each node, such as 7400, to other clusters. Where nodes can reach each other, traffic
    /// between clusters then needs no hub.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    host_port: Option<u16>,
    /// Grant the permissions for `codeco exec`, and for `codeco port-forward` to a pod's loopback. They cover every pod
    /// of the cluster.
    #[arg(long)]
    allow_exec: bool,
}

/// The choices for the guard.
#[derive(Debug, Default, Args)]
struct GuardArgs {
    /// Install the guard that `fence` services need, which is the default. With `install ocm`, also hold up the
    /// add-on's removal while they run.
    #[arg(long)]
    guard: bool,
    /// Install no guard, and refuse `fence` services. The guard can write to the socket of the container runtime,
    /// which allows anything on the node.
    #[arg(long, conflicts_with_all = ["guard", "cri_socket"])]
    no_guard: bool,
    /// Socket of the container runtime on the nodes [default: that of the preset, or a usual one].
    #[arg(long, value_name = "FILE", value_parser = socket_path)]
    cri_socket: Option<PathBuf>,
}

fn socket_path(text: &str) -> Result<PathBuf, &'static str> {
    let path = PathBuf::from(text);
    let is_valid = path.is_absolute() && path.file_name().is_some();
    is_valid.then_some(path).ok_or("expected an absolute path, such as /run/containerd/containerd.sock")
}

impl AgentFeatures {
    fn chart_values(&self) -> String {
        let guard = !self.guard.no_guard;
        let exec = if self.allow_exec { ",pods.exec=true" } else { "" };
        format!("guard.enabled={guard},pods.place={},exposeApi={}{exec}", self.place_pods, self.expose_api)
    }

    fn install_settings(&self, target: &TargetArgs) -> Result<InstallSettings, Failure> {
        let cri_socket = self.guard.cri_socket.clone();
        Ok(InstallSettings {
            cri_socket,
            host_port: self.host_port,
            ..target.install_settings(&self.chart_values())?
        })
    }
}

/// Output format of the objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// YAML documents, suitable for `kubectl apply -f -`.
    Yaml,
    /// A sequence of JSON objects.
    Json,
}

impl Format {
    fn print(self, objects: &[serde_json::Value], session: &mut Session<'_>) -> Result<(), Failure> {
        for object in objects {
            if self == Self::Yaml {
                writeln!(session.stdout, "---")?;
            }
            session.write_value(object, self == Self::Yaml)?;
        }
        Ok(())
    }
}

/// Type of the hub's Service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Expose {
    /// Reachable only inside the hub's own cluster.
    ClusterIp,
    /// Reachable at a port on each node.
    NodePort,
    /// Reachable at the address of an external load balancer.
    LoadBalancer,
}

impl Expose {
    fn chart_value(self) -> String {
        let service = match self {
            Self::ClusterIp => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        };
        format!("service.type={service}")
    }
}

/// Arguments of `install hub`.
#[derive(Debug, Args)]
pub(crate) struct HubArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Type of the Service through which agents reach the hub.
    #[arg(long, value_enum, default_value = "cluster-ip")]
    expose: Expose,
}

/// Arguments of `install agent`.
#[derive(Debug, Args)]
pub(crate) struct AgentArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// UDP addresses of the hubs, as reachable from pods of this cluster.
    #[arg(long = "hub", value_name = "HOST:PORT", required = true, value_delimiter = ',')]
    hubs: Vec<HubAddress>,
    #[command(flatten)]
    features: AgentFeatures,
    /// File with a join token for the nodes, as printed by `codeco token create --cluster NAME --nodes 100`,
    /// or - for standard input [default: the token in the Secret codeco-join, if it exists].
    #[arg(long, value_name = "FILE")]
    token: Option<PathBuf>,
}

/// Arguments of `join`.
#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// Name of the cluster in the fleet.
    cluster: ClusterName,
    #[command(flatten)]
    target: TargetArgs,
    /// UDP addresses of the hubs, as reachable from pods of this cluster [default: the addresses that the hub
    /// advertises].
    #[arg(long = "hub", value_name = "HOST:PORT", value_delimiter = ',')]
    hubs: Vec<HubAddress>,
    #[command(flatten)]
    features: AgentFeatures,
    /// Number of nodes that can join within one day [default: the cluster's current number of nodes].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(MEMBERS_PER_TOKEN_MAX)))]
    nodes: Option<u32>,
}

/// Lifetime of a cluster's first join token: one day. Later nodes use the standing token that its leader keeps.
const TOKEN_SECONDS: u64 = 24 * 3_600;

impl InstallCommand {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Demo(args) => args.run(session),
            Self::Hub(args) => args.run(session),
            Self::Agent(args) => args.run(session),
            Self::Ocm(args) => args.run(session),
        }
    }
}

impl TargetArgs {
    fn install_settings(&self, values: &str) -> Result<InstallSettings, Failure> {
        let settings = self.settings.iter().map(|text| match text.split_once('=') {
            Some((name, value)) if name.starts_with("CODECO_") => Ok((name.to_owned(), value.to_owned())),
            _ => Err(Failure::usage(format!("--set {text:?}: expected CODECO_NAME=VALUE"))
                .next("`codeco hub --help` and `codeco agent --help` list the names")),
        });
        let settings: Vec<(String, String)> = settings.collect::<Result<_, _>>()?;
        let ports = settings.iter().filter_map(|(name, value)| port_of(name, value)).collect();
        let values = format!("preset={},{values}", self.preset.map_or_default(Preset::name));
        let (namespace, image) = (self.namespace.to_string(), self.image.clone());
        Ok(InstallSettings { namespace, image, settings, values, ports, ..InstallSettings::default() })
    }

    fn kubectl_context(&self) -> String {
        self.cluster.kube_context.as_ref().map_or_default(|name| format!(" --context {name}"))
    }

    /// Prints the commands that give access to the installed hub.
    fn write_access(&self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (context, namespace) = (self.kubectl_context(), &self.namespace);
        Ok(write!(
            session.stdout,
            "\nThe hub runs. Next, talk to it:\n  \
             kubectl{context} -n {namespace} port-forward service/codeco-hub 7443 &\n  \
             kubectl{context} -n {namespace} exec codeco-hub-0 -- /codeco-hub --print-access |\n    \
             codeco context import - --server https://127.0.0.1:7443\n"
        )?)
    }

    /// Prints the objects, or applies them and waits for the pods. Returns `true` if the pods are running.
    fn install(
        &self,
        component: InstallComponent,
        mut settings: InstallSettings,
        session: &mut Session<'_>,
    ) -> Result<bool, Failure> {
        if let Some(output) = self.output {
            output.print(&objects::render(component, &settings)?, session)?;
            return Ok(false);
        }
        let cluster = self.cluster.connect()?;
        let verb = if self.dry_run { "checking against" } else { "installing on" };
        writeln!(session.stdout, "{verb} {}, namespace {}", cluster.name(), self.namespace)?;
        settings.ports.extend(cluster.api_server_ports());
        let mut objects = objects::render(component, &settings)?;
        for note in preflight::check(&cluster, component, self.preset, &mut objects)? {
            writeln!(session.stdout, "  note: {note}")?;
        }
        for object in &objects {
            let outcome = cluster.apply(object, component.manager(), self.dry_run)?;
            writeln!(session.stdout, "  {outcome}")?;
        }
        if self.dry_run {
            writeln!(session.stdout, "the API server accepts all of it; nothing was changed")?;
            return Ok(false);
        }
        let limit = Duration::from_secs(self.timeout);
        let namespace = self.namespace.as_str();
        cluster.wait(component.workload(), namespace, limit, &mut |progress| {
            Ok(writeln!(session.stdout, "  {progress}")?)
        })?;
        if objects.iter().any(objects::is_guard) {
            cluster.wait(("DaemonSet", objects::GUARD), namespace, limit, &mut |progress| {
                Ok(writeln!(session.stdout, "  guards: {progress}")?)
            })?;
        } else if component == InstallComponent::Agent
            && cluster.remove_daemon_set(namespace, objects::GUARD)?
        {
            writeln!(session.stdout, "  daemonset/{} is removed", objects::GUARD)?;
        }
        Ok(true)
    }
}

/// Returns the TCP port that a setting makes the program dial.
fn port_of(name: &str, value: &str) -> Option<u64> {
    match name {
        "CODECO_KEPLER_PORT" => value.parse().ok(),
        "CODECO_PROMETHEUS" | "CODECO_REMOTE_WRITE" | "CODECO_OTLP_ENDPOINT" => {
            let url: ureq::http::Uri = value.parse().ok()?;
            Some(url.port_u16().map_or(if url.scheme_str()? == "https" { 443 } else { 80 }, u64::from))
        }
        _ => None,
    }
}

/// Rejects a `--context` that names no CODECO context (a saved hub and its credentials). A user who meant a
/// kubeconfig context would otherwise install on the wrong cluster.
fn check_context(session: &Session<'_>) -> Result<(), Failure> {
    let Some(name) = &session.context else { return Ok(()) };
    if Contexts::load(&session.contexts)?.contexts.iter().any(|known| known.name == *name) {
        return Ok(());
    }
    let message = format!("--context {name} selects a CODECO context, and none of that name is known");
    Err(Failure::usage(message).next(format!("the Kubernetes cluster is named by --kube-context {name}")))
}

impl HubArgs {
    fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        check_context(session)?;
        let settings = self.target.install_settings(&self.expose.chart_value())?;
        if self.target.install(InstallComponent::Hub, settings, session)? {
            self.target.write_access(session)?;
            writeln!(
                session.stdout,
                "and give it a cluster:\n  codeco join NAME --kube-context CONTEXT --hub HOST:7300"
            )?;
        }
        Ok(())
    }
}

fn read_token(path: &std::path::Path, session: &mut Session<'_>) -> Result<String, Failure> {
    let text = crate::commands::read_text(path, session)?;
    let text = text.trim();
    text.parse::<JoinToken>().map_err(|error| {
        Failure::usage(format!("{}: {error}", path.display())).next("no object was applied")
    })?;
    Ok(text.to_owned())
}

fn hubs_setting(addresses: &[HubAddress]) -> (String, String) {
    let all: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    ("CODECO_HUBS".to_owned(), all.join(","))
}

impl AgentArgs {
    fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        check_context(session)?;
        let mut settings = self.features.install_settings(&self.target)?;
        // The inner `settings` are the program's environment variables.
        settings.settings.push(hubs_setting(&self.hubs));
        settings.token = self.token.as_deref().map(|path| read_token(path, session)).transpose()?;
        if self.target.install(InstallComponent::Agent, settings, session)? {
            writeln!(session.stdout, "\nThe agents run. Next:\n  codeco get nodes")?;
        }
        Ok(())
    }
}

impl JoinArgs {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        if self.install(session)? {
            let cluster = &self.cluster;
            writeln!(
                session.stdout,
                "\n{cluster} has joined. Next:\n  codeco get nodes\n  codeco apply -f FILE"
            )?;
        }
        Ok(())
    }

    /// Returns `true` if the agents are running.
    fn install(&self, session: &mut Session<'_>) -> Result<bool, Failure> {
        let mut settings = self.features.install_settings(&self.target)?;
        // A preview changes nothing, so no token is created for it.
        let is_preview = self.target.dry_run || self.target.output.is_some();
        let mut addresses = self.hubs.clone();
        if !is_preview {
            let nodes = match self.nodes {
                Some(nodes) => nodes,
                None => self.target.cluster.connect()?.count_nodes()?.clamp(1, MEMBERS_PER_TOKEN_MAX),
            };
            let created = self.create_join_token(nodes, session)?;
            if addresses.is_empty() {
                let advertised = created.hubs.iter().filter_map(|hub| hub.parse::<SocketAddr>().ok());
                // An unspecified address, such as `0.0.0.0`, cannot be dialled.
                addresses
                    .extend(advertised.filter(|hub| !hub.ip().is_unspecified()).map(HubAddress::Numeric));
            }
            settings.token = Some(created.token);
            writeln!(session.stdout, "cluster {}: a token for {nodes} nodes, for a day", self.cluster)?;
        }
        if addresses.is_empty() {
            return Err(Failure::usage("the hub does not know at which address this cluster reaches it")
                .next("name it: --hub HOST:PORT, such as that of its Service; nothing was installed"));
        }
        settings.settings.push(hubs_setting(&addresses));
        self.target.install(InstallComponent::Agent, settings, session)
    }

    /// Creates one token for all nodes. If the cluster has no electorate yet, the first node founds it.
    fn create_join_token(
        &self,
        nodes: u32,
        session: &Session<'_>,
    ) -> Result<codeco_hub::fleet::NewToken, Failure> {
        let client = session.client()?;
        let mut request = TokenRequest {
            scope: Role::Node(self.cluster.clone()),
            ttl_seconds: TOKEN_SECONDS,
            founds: true,
            members: Some(nodes),
        };
        // The token is first requested as a founder's. The hub refuses that if the electorate exists.
        match client.create_token(&request) {
            Err(refusal) if refusal.body.code == codes::ELECTORATE_EXISTS.as_str() => {
                request.founds = false;
                client.create_token(&request)
            }
            answer => answer,
        }
    }
}
