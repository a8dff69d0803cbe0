//! `codeco install demo`: a hub, agents and the demo application in one cluster, with a way to them from this machine.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use clap::Args;
use codeco_fabric::process::HubAddress;
use codeco_protocol::api::codes;

use super::cluster::{Cluster, POLL_INTERVAL, failed};
use super::objects::InstallComponent;
use super::{AgentFeatures, ClusterArgs, Expose, JoinArgs, TargetArgs, check_context, inventory};
use crate::client::Client;
use crate::commands::context::parse_access;
use crate::contexts::{Context, save_and_use};
use crate::dev::{demo, stop_flag};
use crate::failure::{ExitClass, Failure};
use crate::local::free_tcp;
use crate::render::numbers::seconds;
use crate::server::{Console, keyboard};
use crate::session::Session;

/// The namespace of hub and agents.
const NAMESPACE: &str = "codeco-demo";
/// The name of the cluster in the fleet, which the demo's manifest selects.
const CLUSTER: &str = "edge-1";
const HUB_API_PORT: u16 = 7443;
const HUB_QUIC_PORT: u16 = 7300;

/// Arguments of `install demo`.
#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Registry that has the images codeco-hub, codeco-agent and codeco [default: none; the nodes have them].
    #[arg(long, value_name = "HOST/PATH")]
    registry: Option<String>,
    /// Exit once the demo has answered, instead of forwarding its port and serving the console.
    #[arg(long)]
    once: bool,
    /// Maximum time to wait for each step, such as 90s or 5m.
    #[arg(long, default_value = "5m", value_parser = seconds)]
    timeout: u64,
}

/// A `kubectl port-forward` to a Service. It ends with its pod, and is then started again.
struct Forward {
    command: Command,
    child: Option<Child>,
    address: SocketAddr,
}

impl Forward {
    fn to(cluster: &ClusterArgs, namespace: &str, service: &str, port: u16) -> Result<Self, Failure> {
        let address =
            SocketAddr::from(([127, 0, 0, 1], free_tcp().map_err(|error| failed(error.to_string()))?));
        let mut command = kubectl(cluster, namespace);
        command.args(["port-forward", &format!("service/{service}"), &format!("{}:{port}", address.port())]);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self { command, child: None, address })
    }

    fn keep_running(&mut self) -> Result<(), Failure> {
        if !self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None))) {
            self.child = Some(self.command.spawn()?);
        }
        Ok(())
    }
}

impl Drop for Forward {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            // It may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn kubectl(cluster: &ClusterArgs, namespace: &str) -> Command {
    let mut command = Command::new("kubectl");
    command.args(cluster.kube_context.iter().map(|name| format!("--context={name}")));
    command.args(cluster.kubeconfig.iter().map(|file| format!("--kubeconfig={}", file.display())));
    command.args(["--namespace", namespace]).stdin(Stdio::null());
    command
}

/// The demo's objects without a namespace would replace those of a real installation.
fn ensure_no_other_installation(cluster: &Cluster) -> Result<(), Failure> {
    for component in [InstallComponent::Hub, InstallComponent::Agent] {
        let objects = inventory::installation(cluster, component)?;
        let is_elsewhere =
            |it: &&inventory::Object| it.runs_pods() && it.metadata.namespace.as_deref() != Some(NAMESPACE);
        if let Some(other) = objects.iter().find(is_elsewhere) {
            return Err(failed(format!("{} already runs CODECO: it has {other}", cluster.name()))
                .next("choose an empty cluster with --kube-context; nothing was installed"));
        }
    }
    Ok(())
}

impl DemoArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        check_context(session)?;
        if let Err(error) = Command::new("kubectl").args(["version", "--client"]).output() {
            return Err(
                failed(format!("kubectl cannot be run: {error}")).next("install it; nothing was installed")
            );
        }
        let cluster = self.cluster.connect()?;
        ensure_no_other_installation(&cluster)?;
        let target = self.target("codeco-hub")?;
        target.install(
            InstallComponent::Hub,
            target.install_settings(&Expose::ClusterIp.chart_value())?,
            session,
        )?;
        let mut api = Forward::to(&self.cluster, NAMESPACE, "codeco-hub", HUB_API_PORT)?;
        let context = self.import_access(&mut api, session)?;
        self.join(&cluster, session)?;
        let manifest = demo::manifest_for_pods(&self.image("codeco"))?;
        writeln!(
            session.stdout,
            "starting the demo\n  {}",
            cluster.apply(&manifest, "codeco-install-demo", false)?
        )?;
        let mut page = Forward::to(&self.cluster, "default", demo::FRONT_SERVICE, demo::POD_PORT)?;
        let address = page.address;
        let answer =
            self.retry("the demo", &mut page, || demo::describe_call(address).map_err(|it| it.to_string()))?;
        writeln!(session.stdout, "the demo answers: {answer}")?;
        if self.once {
            return Ok(());
        }
        serve(context, [api, page], session)
    }

    fn image(&self, name: &str) -> String {
        let registry = self.registry.as_ref().map_or_default(|it| format!("{}/", it.trim_end_matches('/')));
        format!("{registry}{name}:{}", env!("CARGO_PKG_VERSION"))
    }

    fn target(&self, image: &str) -> Result<TargetArgs, Failure> {
        Ok(TargetArgs {
            cluster: self.cluster.clone(),
            namespace: crate::object::parse_arg(NAMESPACE)?,
            preset: None,
            image: Some(self.image(image)),
            settings: Vec::new(),
            dry_run: false,
            output: None,
            timeout: self.timeout,
        })
    }

    /// Repeats a request through a forwarded port until it succeeds.
    fn retry<T>(
        &self,
        what: &str,
        forward: &mut Forward,
        request: impl Fn() -> Result<T, String>,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + Duration::from_secs(self.timeout);
        loop {
            forward.keep_running()?;
            match request() {
                Ok(answer) => return Ok(answer),
                Err(error) if Instant::now() > deadline => {
                    let message = format!("{what} has not answered within {} s: {error}", self.timeout);
                    return Err(Failure::new(ExitClass::Timeout, codes::INSTALL_FAILED, message)
                        .next("`kubectl get pods -A` shows which pod does not start; a missing image is the usual cause"));
                }
                Err(_) => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Saves the hub's credentials as the context `demo`, and switches to it.
    fn import_access(&self, api: &mut Forward, session: &mut Session<'_>) -> Result<Context, Failure> {
        let print = ["--request-timeout=30s", "exec", "codeco-hub-0", "--", "/codeco-hub", "--print-access"];
        let printed = kubectl(&self.cluster, NAMESPACE).args(print).output()?;
        if !printed.status.success() {
            return Err(failed(format!("kubectl exec: {}", String::from_utf8_lossy(&printed.stderr).trim())));
        }
        let access = parse_access("the hub's credentials", &String::from_utf8_lossy(&printed.stdout))?;
        let server = format!("https://{}", api.address);
        let context = Context {
            name: "demo".to_owned(),
            server,
            ca: access.ca,
            token: access.token,
            members: Vec::new(),
        };
        let client = Client::new(&context)?;
        self.retry("the hub", api, || client.version().map_err(|failure| failure.body.message))?;
        save_and_use(&session.contexts, context.clone())?;
        session.context = None;
        writeln!(session.stdout, "context demo is in use")?;
        Ok(context)
    }

    fn join(&self, cluster: &Cluster, session: &mut Session<'_>) -> Result<(), Failure> {
        let hub = SocketAddr::new(cluster.cluster_ip(NAMESPACE, "codeco-hub")?, HUB_QUIC_PORT);
        let settings = vec![format!("CODECO_CLUSTER_LABELS=site={CLUSTER}")];
        let join = JoinArgs {
            cluster: crate::object::parse_arg(CLUSTER)?,
            target: TargetArgs { settings, ..self.target("codeco-agent")? },
            hubs: vec![HubAddress::Numeric(hub)],
            features: AgentFeatures::default(),
            nodes: None,
        };
        join.install(session).map(drop)
    }
}

/// Serves the console and keeps the ports forwarded, until the user stops it.
fn serve(context: Context, mut forwards: [Forward; 2], session: &mut Session<'_>) -> Result<(), Failure> {
    let (should_stop, console) = (stop_flag()?, Console::for_context(context)?);
    writeln!(
        session.stdout,
        "\nCall the demo:     curl http://{}/\n\
         In another shell:  codeco status\n\
         Open the console:  {}\n\n\
         The link works once, and Enter prints a new one. Ctrl-C closes these ports, and this command opens them again.\n\
         `codeco uninstall` removes the demo.",
        forwards[1].address,
        console.link()?
    )?;
    let mut enters = keyboard::enters();
    while !should_stop.load(Ordering::Acquire) {
        forwards.iter_mut().try_for_each(Forward::keep_running)?;
        while enters.try_recv().is_ok() {
            writeln!(session.stdout, "{}", console.link()?)?;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
