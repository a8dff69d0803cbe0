//! `codeco install` and `codeco join`: hub and agents on a Kubernetes cluster, for those without Helm.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the commands, and what they say |
//! | `objects` | the objects: those of the Helm charts, rendered once, with what was asked for in them |
//! | `cluster` | the API server: what is applied there, and what has become of it |

mod cluster;
mod objects;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use codeco_hub::api::TokenRequest;
use codeco_protocol::api::codes;
use codeco_protocol::ids::{ClusterName, Role};
use codeco_transport::identity::{JoinToken, MEMBERS_PER_TOKEN_MAX};

use crate::contexts::Contexts;
use crate::failure::Failure;
use crate::render::numbers::seconds;
use crate::session::Session;
use cluster::Cluster;
use objects::{Part, Wish};

/// Subcommands of `install`.
#[derive(Debug, Subcommand)]
pub(crate) enum InstallCommand {
    /// Install a hub, or change one that was installed so.
    Hub(HubArgs),
    /// Install an agent on each node, or change those that were installed so. `codeco join` does this and admits them.
    Agent(AgentArgs),
}

/// Where to install, and how far to go.
#[derive(Debug, Args)]
struct TargetArgs {
    /// Context of the kubeconfig that names the cluster to install on [default: its current one].
    #[arg(long, value_name = "NAME")]
    kube_context: Option<String>,
    /// kubeconfig file [default: $KUBECONFIG, or ~/.kube/config].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Namespace to install in; made if it is not there.
    #[arg(short = 'n', long, default_value = "codeco")]
    namespace: String,
    /// Image with its tag, where the cluster pulls it from [default: codeco-hub or codeco-agent of this version].
    #[arg(long)]
    image: Option<String>,
    /// A further setting, by the name of its environment variable, such as CODECO_CLUSTER_LABELS=tier=edge.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    settings: Vec<String>,
    /// Have the API server check everything, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Print the objects, and ask no cluster.
    #[arg(short, long, value_enum, value_name = "FORMAT")]
    output: Option<Format>,
    /// How long to wait until everything runs, such as 90s or 5m.
    #[arg(long, default_value = "5m", value_parser = seconds)]
    timeout: u64,
}

/// How objects are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// As `kubectl apply -f -` takes them.
    Yaml,
    /// The same as JSON, one after the other.
    Json,
}

/// How a hub is reached from outside of its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Expose {
    /// Not at all: its agents are in its own cluster.
    ClusterIp,
    /// At a port of each node.
    NodePort,
    /// At an address that the cluster's surroundings give it.
    LoadBalancer,
}

/// Arguments of `install hub`.
#[derive(Debug, Args)]
pub(crate) struct HubArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// How agents of other clusters reach it.
    #[arg(long, value_enum, default_value = "cluster-ip")]
    expose: Expose,
}

/// Arguments of `install agent`.
#[derive(Debug, Args)]
pub(crate) struct AgentArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// UDP addresses of hubs, as pods of this cluster reach them.
    #[arg(long = "hub", value_name = "IP:PORT", required = true, value_delimiter = ',')]
    hubs: Vec<SocketAddr>,
    /// File with a join token for the nodes, as `codeco token create --cluster NAME --nodes 100` prints it; - is standard
    /// input [default: that of the Secret codeco-join, if there is one].
    #[arg(long, value_name = "FILE")]
    token: Option<PathBuf>,
}

/// Arguments of `join`.
#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// What the cluster is called in the fleet.
    cluster: ClusterName,
    #[command(flatten)]
    target: TargetArgs,
    /// UDP addresses of hubs, as pods of this cluster reach them [default: what the hub says of itself].
    #[arg(long = "hub", value_name = "IP:PORT", value_delimiter = ',')]
    hubs: Vec<SocketAddr>,
    /// How many nodes may join within a day [default: as many as there are].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(MEMBERS_PER_TOKEN_MAX)))]
    nodes: Option<u32>,
}

/// A join token of a whole cluster is there for a day: agents begin anew by themselves until then.
const TOKEN_SECONDS: u64 = 24 * 3_600;

impl InstallCommand {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Hub(args) => args.run(session),
            Self::Agent(args) => args.run(session),
        }
    }
}

impl TargetArgs {
    fn wish(&self) -> Result<Wish, Failure> {
        let settings = self.settings.iter().map(|text| match text.split_once('=') {
            Some((name, value)) if name.starts_with("CODECO_") => Ok((name.to_owned(), value.to_owned())),
            _ => Err(Failure::usage(format!("--set {text:?}: expected CODECO_NAME=VALUE"))
                .next("`codeco hub --help` and `codeco agent --help` list the names")),
        });
        let settings = settings.collect::<Result<_, _>>()?;
        let (namespace, image) = (self.namespace.clone(), self.image.clone());
        Ok(Wish { namespace, image, settings, service: None, token: None })
    }

    fn connect(&self) -> Result<Cluster, Failure> {
        Cluster::connect(self.kubeconfig.as_deref(), self.kube_context.as_deref())
    }

    /// Prints the objects, or applies them and waits until they run. Says whether they run now.
    fn carry_out(&self, part: Part, wish: &Wish, session: &mut Session<'_>) -> Result<bool, Failure> {
        let objects = objects::of(part, wish)?;
        if let Some(output) = self.output {
            let yaml = output == Format::Yaml;
            for object in &objects {
                if yaml {
                    writeln!(session.stdout, "---")?;
                }
                session.write_value(object, yaml)?;
            }
            return Ok(false);
        }
        let cluster = self.connect()?;
        let aim = if self.dry_run { "checking against" } else { "installing on" };
        writeln!(session.stdout, "{aim} {}, namespace {}", cluster.name(), self.namespace)?;
        for object in &objects {
            let done = cluster.apply(object, part.manager(), self.dry_run)?;
            writeln!(session.stdout, "  {done}")?;
        }
        if self.dry_run {
            writeln!(session.stdout, "the API server takes all of it; nothing was changed")?;
            return Ok(false);
        }
        let limit = Duration::from_secs(self.timeout);
        cluster.wait(part, &self.namespace, limit, &mut |told| Ok(writeln!(session.stdout, "  {told}")?))?;
        Ok(true)
    }
}

/// `--context` means a hub everywhere in this command. Taken for a cluster, it would install on another one than was meant.
fn check_context(session: &Session<'_>) -> Result<(), Failure> {
    let Some(name) = &session.context else { return Ok(()) };
    if Contexts::load(&session.contexts)?.contexts.iter().any(|known| known.name == *name) {
        return Ok(());
    }
    let what = format!("--context {name} names a hub for codeco to talk to, and none of that name is known");
    Err(Failure::usage(what)
        .next(format!("the Kubernetes cluster to install on is named by --kube-context {name}")))
}

impl HubArgs {
    fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        check_context(session)?;
        let service = match self.expose {
            Expose::ClusterIp => "ClusterIP",
            Expose::NodePort => "NodePort",
            Expose::LoadBalancer => "LoadBalancer",
        };
        let wish = Wish { service: Some(service), ..self.target.wish()? };
        if !self.target.carry_out(Part::Hub, &wish, session)? {
            return Ok(());
        }
        let namespace = &self.target.namespace;
        let context = self.target.kube_context.as_ref();
        let context = context.map(|name| format!(" --context {name}")).unwrap_or_default();
        write!(
            session.stdout,
            "\nThe hub runs. Next, talk to it:\n  \
             kubectl{context} -n {namespace} port-forward service/codeco-hub 7443 &\n  \
             kubectl{context} -n {namespace} exec codeco-hub-0 -- /codeco-hub --print-access |\n    \
             codeco context import - --server https://127.0.0.1:7443\n\
             and give it a cluster:\n  \
             codeco join NAME --kube-context CONTEXT --hub IP:7300\n"
        )?;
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

fn hubs(addresses: &[SocketAddr]) -> (String, String) {
    let all: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    ("CODECO_HUBS".to_owned(), all.join(","))
}

impl AgentArgs {
    fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        check_context(session)?;
        let mut wish = self.target.wish()?;
        wish.settings.push(hubs(&self.hubs));
        wish.token = self.token.as_deref().map(|path| read_token(path, session)).transpose()?;
        if self.target.carry_out(Part::Agent, &wish, session)? {
            writeln!(session.stdout, "\nThe agents run. Next:\n  codeco get nodes")?;
        }
        Ok(())
    }
}

impl JoinArgs {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let mut wish = self.target.wish()?;
        let is_trial = self.target.dry_run || self.target.output.is_some();
        let mut addresses = self.hubs.clone();
        if !is_trial {
            let nodes = match self.nodes {
                Some(nodes) => nodes,
                None => self.target.connect()?.count_nodes()?.clamp(1, MEMBERS_PER_TOKEN_MAX),
            };
            let made = self.token(nodes, session)?;
            if addresses.is_empty() {
                let told = made.hubs.iter().filter_map(|hub| hub.parse::<SocketAddr>().ok());
                addresses.extend(told.filter(|hub| !hub.ip().is_unspecified()));
            }
            wish.token = Some(made.token);
            writeln!(session.stdout, "cluster {}: a token for {nodes} nodes, for a day", self.cluster)?;
        }
        if addresses.is_empty() {
            return Err(Failure::usage("the hub does not know at which address this cluster reaches it")
                .next("name it: --hub IP:PORT, such as that of its Service; nothing was installed"));
        }
        wish.settings.push(hubs(&addresses));
        if self.target.carry_out(Part::Agent, &wish, session)? {
            let cluster = &self.cluster;
            writeln!(
                session.stdout,
                "\n{cluster} has joined. Next:\n  codeco get nodes\n  codeco apply -f FILE"
            )?;
        }
        Ok(())
    }

    /// A token for all nodes; the first of them founds the electorate of a cluster that has none.
    fn token(&self, nodes: u32, session: &Session<'_>) -> Result<codeco_hub::fleet::NewToken, Failure> {
        let client = session.client()?;
        let mut request = TokenRequest {
            scope: Role::Node(self.cluster.clone()),
            ttl_seconds: TOKEN_SECONDS,
            founds: true,
            members: Some(nodes),
        };
        match client.create_token(&request) {
            Err(refused) if refused.body.code == codes::ELECTORATE_EXISTS.word() => {
                request.founds = false;
                client.create_token(&request)
            }
            answer => answer,
        }
    }
}
