//! `codeco dev`: a whole fleet on this machine, in one command.

mod console;
pub(crate) mod demo;
mod kubernetes;
mod readiness;
mod screen;
mod shadow;
mod sources;
mod state_folder;
mod time_lapse;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::{Args, Subcommand, ValueEnum};
use codeco_hub::fleet::Filter;
use codeco_node_agent::guard::private_network;
use codeco_protocol::api::{AppView, NodeView, ReplicaView, codes};

use crate::client::Client;
use crate::contexts::{self, Context};
use crate::failure::{ExitClass, Failure};
use crate::local::{
    ExitedProcess, LocalError, LocalFleet, LocalOptions, RuntimeKind, describe, example_classes, file,
    plug_examples,
};
use crate::render::numbers::counted;
use crate::session::Session;
use console::DevConsole;
use demo::{Balancer, Demo};
use kubernetes::Kubernetes;
use screen::Screen;
use sources::SourceCommand;
use time_lapse::Narrator;

/// The example, with container images.
const IMAGE_EXAMPLE: &str = include_str!("../../../deploy/examples/media-streaming.yaml");
/// The example that runs as pods, with `--kubernetes`.
const POD_EXAMPLE: &str = include_str!("../../../deploy/examples/smart-buildings.yaml");
/// Maximum time to wait for the example to become ready.
const EXAMPLE_DEADLINE: Duration = Duration::from_secs(30);
/// Interval between polls of the fleet's state.
const POLL_INTERVAL: Duration = Duration::from_millis(1_000);

/// The runtime that runs replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Runtime {
    /// Simulate replicas without starting anything.
    Simulated,
    /// Run the containers' commands as local processes.
    Process,
}

#[derive(Debug, Subcommand)]
enum DevSubcommand {
    #[command(flatten)]
    Source(SourceCommand),
    /// Run one replica of the demo application.
    #[command(hide = true)]
    DemoServer(demo::ReplicaArgs),
}

/// Options of `codeco dev`.
#[derive(Debug, Args)]
pub(crate) struct DevCommand {
    #[command(subcommand)]
    subcommand: Option<DevSubcommand>,
    /// Number of edge clusters [default: 2, or 3 with --kubernetes].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=250))]
    clusters: Option<u32>,
    /// Number of nodes per cluster. At least three are needed to elect a new leader.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    nodes: u32,
    /// Runtime that runs the replicas.
    #[arg(long, value_enum, default_value = "process")]
    runtime: Runtime,
    /// State directory. Starting again with the same directory resumes the same fleet [default:
    /// ~/.local/state/codeco/dev].
    #[arg(long, global = true, env = "CODECO_DEV_STATE")]
    state: Option<PathBuf>,
    /// Delete the fleet in the state directory, with its applications and their data, and start a new one. Refused
    /// while that fleet runs, and for a directory that held other files before.
    #[arg(long, conflicts_with_all = ["kubeconfig", "time_lapse"])]
    reset: bool,
    /// Do not apply the example application, nor the classes and sources of the examples.
    #[arg(long)]
    no_example: bool,
    /// Run replicas as pods. Starts a Kubernetes API server with fake nodes for each cluster, and another one
    /// whose `CodecoApp` objects the hub serves. Requires etcd, kube-apiserver, kube-controller-manager and
    /// kubectl. With Go, the last three are built if they are missing, which takes about ten minutes.
    #[arg(long)]
    kubernetes: bool,
    /// Show learning at work: three simulated nodes with an example of their own, on which a week takes 42 s.
    /// Each run starts afresh, in the folder time-lapse of the state directory.
    #[arg(long, conflicts_with_all = ["kubernetes", "kubeconfig", "clusters", "nodes", "runtime"])]
    time_lapse: bool,
    /// Instead of starting a fleet, show how CODECO would place the pods of this existing cluster, compared
    /// with its current schedulers. Nothing is written to the cluster.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["kubernetes", "clusters", "nodes", "runtime"])]
    kubeconfig: Option<PathBuf>,
    /// Time to wait before restarting a process that died, such as 10s or 2m. 0 disables restarts.
    #[arg(long, value_parser = crate::render::numbers::seconds_or_zero, default_value = "10s", value_name = "TIME")]
    restart_after: u64,
    /// URL of a receiver of OTLP/HTTP, such as http://127.0.0.1:4318, which gets a trace of each placement.
    #[arg(long, env = "CODECO_OTLP_ENDPOINT", value_name = "URL")]
    otlp_endpoint: Option<String>,
    /// Exit as soon as the fleet and the example are ready.
    #[arg(long)]
    once: bool,
}

fn failed(error: &LocalError) -> Failure {
    Failure::new(ExitClass::Error, codes::DEV_FAILED, error.to_string())
        .next("correct the cause and start again; all started processes have been stopped")
}

fn default_state() -> PathBuf {
    let env_path = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let state =
        env_path("XDG_STATE_HOME").or_else(|| env_path("HOME").map(|home| home.join(".local").join("state")));
    state.unwrap_or_else(|| PathBuf::from(".codeco-state")).join("codeco").join("dev")
}

/// Returns the address of the agent with this index. Its exposed ports and `status.podIP` have it too.
fn node_address(agent: usize) -> IpAddr {
    Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + u32::try_from(agent).unwrap_or(0)).into()
}

impl DevCommand {
    pub(crate) fn run(mut self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self.subcommand.take() {
            Some(DevSubcommand::Source(command)) => {
                command.run(&self.state_folder()?, &own_command_line()?, session)
            }
            Some(DevSubcommand::DemoServer(replica)) => replica.run(session),
            None => self.run_fleet(session),
        }
    }

    fn run_fleet(&self, session: &mut Session<'_>) -> Result<(), Failure> {
        let stop = stop_flag()?;
        if let Some(kubeconfig) = &self.kubeconfig {
            return shadow::watch_cluster(kubeconfig, self.once, &stop, session);
        }
        let options = self.fleet_options()?;
        let clusters = options.clusters;
        let state = options.state.clone();
        let mut fleet = self.prepare_fleet(options)?;
        if self.runs_processes() {
            share_network(&mut fleet, session)?;
        }
        let demo = if self.runs_processes() { Some(Demo::prepare(&state)?) } else { None };
        if self.time_lapse {
            // The fleet's lock is held now, so no member of the earlier run is started again.
            time_lapse::forget_earlier_run(&state).map_err(|e| failed(&file(&state, "empty")(e)))?;
        }
        let kubernetes = match self.kubernetes {
            true => Some(Kubernetes::start(&state, &mut fleet, (clusters, self.nodes), session)?),
            false => None,
        };
        if !self.time_lapse {
            fleet.play_sources().map_err(|e| failed(&e))?;
        }
        writeln!(
            session.stdout,
            "starting a hub and {} of {}, state in {}",
            counted(clusters, "cluster"),
            counted(self.nodes, "node"),
            state.display()
        )?;
        let until_joined = fleet.start().map_err(|e| failed(&e))?;
        let access = fleet.access().map_err(|e| failed(&e))?;
        let took = until_joined
            + readiness::await_clusters(&access, clusters as usize)
            + readiness::await_tokens(&fleet);
        writeln!(
            session.stdout,
            "fleet ready in {:.2} s: hub and {} agents joined, each a process of its own",
            took.as_secs_f64(),
            fleet.agents().len()
        )?;
        let context = Context {
            name: "dev".into(),
            server: access.server,
            ca: access.ca,
            token: access.token,
            members: fleet.apis(),
        };
        let client = Client::new(&context)?;
        contexts::save_and_use(&session.contexts, context.clone())?;
        if !self.no_example && !self.time_lapse {
            play_examples(&client, &state)?;
        }
        if !self.no_example {
            self.place_example(&client, kubernetes.as_ref(), demo.as_ref(), &stop, session)?;
        }
        if !self.once && !stop.load(Ordering::Acquire) {
            let balancer = match &demo {
                Some(demo) if !self.no_example => offer_demo(demo, &fleet, session)?,
                _ => None,
            };
            let console = DevConsole::start(context, session)?;
            if self.time_lapse && !self.no_example {
                time_lapse::print_guide(&own_command_line()?, session)?;
            } else {
                let example = if kubernetes.is_some() { "smart-buildings" } else { "media-streaming" };
                let app = if self.no_example { "NAME" } else { example };
                print_hints(&fleet, &client, kubernetes.as_ref(), app, session)?;
            }
            self.watch(&mut fleet, &client, console, balancer.as_deref(), &stop, session)?;
        }
        writeln!(session.stdout, "stopping the fleet; its state stays in {}", state.display())?;
        let killed = fleet.stop();
        if !killed.is_empty() {
            writeln!(session.stdout, "killed because they did not stop in time: {}", killed.join(", "))?;
        }
        Ok(())
    }

    fn runs_processes(&self) -> bool {
        self.runtime == Runtime::Process && !self.kubernetes && !self.time_lapse
    }

    fn clusters(&self) -> u32 {
        self.clusters.unwrap_or(if self.kubernetes { 3 } else { 2 })
    }

    fn prepare_fleet(&self, options: LocalOptions) -> Result<LocalFleet, Failure> {
        let folder = self.state_folder()?;
        state_folder::claim(&folder).map_err(|e| failed(&file(&folder, "make the folder")(e)))?;
        if self.reset {
            state_folder::reset(&folder).map_err(|why| {
                Failure::new(
                    ExitClass::Error,
                    codes::DEV_FAILED,
                    format!("cannot reset {}: {why}", folder.display()),
                )
                .next("or name another folder with --state")
            })?;
        }
        let mut fleet = LocalFleet::prepare(options).map_err(|e| failed(&e))?;
        for agent in 0..fleet.agents().len() {
            let listen = SocketAddr::new(node_address(agent), fleet.agents()[agent].udp().port());
            fleet.add_agent_args(agent, ["--listen".to_owned(), listen.to_string()]);
        }
        Ok(fleet)
    }

    fn state_folder(&self) -> std::io::Result<PathBuf> {
        std::path::absolute(self.state.clone().unwrap_or_else(default_state))
    }

    fn fleet_options(&self) -> Result<LocalOptions, Failure> {
        let traces: Vec<std::ffi::OsString> =
            self.otlp_endpoint.iter().map(|url| format!("--otlp-endpoint={url}").into()).collect();
        let options = LocalOptions {
            program: crate::own_command()?,
            state: self.state_folder()?,
            clusters: self.clusters(),
            nodes: self.nodes,
            runtime: match self.runtime {
                Runtime::Simulated => RuntimeKind::Simulated,
                Runtime::Process => RuntimeKind::Process,
            },
            // Allows fault injection.
            faults: true,
            agent_args: traces.clone(),
            hub_args: traces.clone(),
        };
        if !self.time_lapse {
            return Ok(options);
        }
        Ok(LocalOptions {
            state: options.state.join(time_lapse::FOLDER),
            clusters: 1,
            runtime: RuntimeKind::Simulated,
            agent_args: [time_lapse::agent_args(), traces.clone()].concat(),
            hub_args: [time_lapse::hub_args(), traces].concat(),
            ..options
        })
    }

    /// Applies the example to an empty fleet, and waits until it is ready. A fleet that has applications is
    /// left as it is.
    fn place_example(
        &self,
        client: &Client,
        kubernetes: Option<&Kubernetes>,
        demo: Option<&Demo>,
        stop: &AtomicBool,
        session: &mut Session<'_>,
    ) -> Result<(), Failure> {
        let existing = client.list::<AppView>("apps", &Filter::default())?;
        if self.time_lapse {
            // The example is sized for all nodes, and its first placement is a part of what it shows.
            readiness::await_nodes(client, self.nodes);
        }
        let began = Instant::now();
        if existing.items.is_empty() {
            let written = demo.map(|demo| demo.write_manifest(self.clusters(), self.nodes)).transpose()?;
            let (name, text) = match &written {
                Some((path, text)) => (path.as_str(), text.as_str()),
                None if self.time_lapse => time_lapse::EXAMPLE,
                None if kubernetes.is_some() => ("deploy/examples/smart-buildings.yaml", POD_EXAMPLE),
                None => ("deploy/examples/media-streaming.yaml", IMAGE_EXAMPLE),
            };
            if let Some(kubernetes) = kubernetes {
                writeln!(session.stdout, "{} from {name}", kubernetes.apply(text)?)?;
            } else {
                for applied in client.apply(name, text)? {
                    writeln!(session.stdout, "app/{} {} from {name}", applied.name, applied.action)?;
                }
            }
        }
        loop {
            let apps = client.list::<AppView>("apps", &Filter::default())?.items;
            let ready: u32 = apps.iter().map(|app| app.replicas_ready).sum();
            let wanted: u32 = apps.iter().map(|app| app.replicas_wanted).sum();
            // Some replicas of the time-lapse are meant to wait.
            let is_enough =
                if self.time_lapse { ready >= time_lapse::READY_AT_FIRST } else { ready >= wanted };
            if is_enough && !apps.is_empty() {
                let took = began.elapsed().as_secs_f64();
                writeln!(session.stdout, "{ready} of {wanted} replicas ready in {took:.2} s")?;
                return Ok(());
            }
            if began.elapsed() > EXAMPLE_DEADLINE {
                writeln!(
                    session.stdout,
                    "{ready} of {wanted} replicas ready after {} s; `codeco get replicas` shows which are not",
                    EXAMPLE_DEADLINE.as_secs()
                )?;
                return Ok(());
            }
            if stop.load(Ordering::Acquire) {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Displays the fleet until `stop` is set, and restarts processes that die.
    fn watch(
        &self,
        fleet: &mut LocalFleet,
        client: &Client,
        mut console: Option<DevConsole>,
        balancer: Option<&Balancer>,
        stop: &AtomicBool,
        session: &mut Session<'_>,
    ) -> Result<(), Failure> {
        let mut screen = Screen::new(session.paint);
        let mut pending_restarts: Vec<(Instant, ExitedProcess)> = Vec::new();
        let mut next_poll = Instant::now();
        let mut narrator = self.time_lapse.then(Narrator::default);
        while !stop.load(Ordering::Acquire) {
            if let Some(console) = &mut console {
                console.answer_enters(&mut screen, session)?;
            }
            for exited in fleet.reap() {
                let restart_note = match self.restart_after {
                    0 => "it stays down".to_owned(),
                    seconds => format!("it is started again in {seconds} s"),
                };
                screen.print_line(
                    session,
                    &format!("{} died by {}; {restart_note}", exited.name, describe(exited.status)),
                )?;
                if self.restart_after > 0 {
                    pending_restarts.push((Instant::now() + Duration::from_secs(self.restart_after), exited));
                }
            }
            let now = Instant::now();
            let (due_now, later): (Vec<_>, Vec<_>) =
                pending_restarts.into_iter().partition(|(restart_at, _)| *restart_at <= now);
            pending_restarts = later;
            for (_, exited) in due_now {
                // `agent` is the index of the agent, or `None` for the hub.
                let started = match exited.agent {
                    Some(index) => fleet.start_agent(index),
                    None => fleet.start_hub(),
                };
                let message = match started {
                    Ok(()) => format!("{} is started again", exited.name),
                    Err(error) => {
                        pending_restarts
                            .push((now + Duration::from_secs(self.restart_after), exited.clone()));
                        format!("{} could not be started again: {error}", exited.name)
                    }
                };
                screen.print_line(session, &message)?;
            }
            if let Some(balancer) = balancer {
                balancer.set_nodes(fleet);
            }
            if next_poll <= now {
                next_poll = now + POLL_INTERVAL;
                let state = fetch_state(client);
                let mut heading = String::new();
                if let Some((narrator, (_, replicas))) = narrator.as_mut().zip(state.as_ref()) {
                    heading = Narrator::heading(client);
                    narrator
                        .changes(replicas)
                        .iter()
                        .try_for_each(|line| screen.print_line(session, line))?;
                }
                screen.show(session, &heading, state.as_ref())?;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }
}

/// Tells the fleet that its nodes share this machine's ports, and whether replicas can have networks of their own.
fn share_network(fleet: &mut LocalFleet, session: &mut Session<'_>) -> Result<(), Failure> {
    fleet.add_hub_arg("--shared-network".into());
    let mut shim = crate::own_command()?;
    shim.push("shim".into());
    if let Err(error) = private_network::probe(&shim) {
        writeln!(
            session.stdout,
            "this machine cannot give replicas their own networks ({error}), so a server with a fixed port runs one \
             replica, and an update stops the old copy first"
        )?;
        return Ok(());
    }
    fleet.add_hub_arg("--private-networks".into());
    Ok(fleet.agents().iter().try_for_each(|agent| private_network::allow(&agent.state))?)
}

/// Starts the demo's load balancer and prints its URL.
fn offer_demo(
    demo: &Demo,
    fleet: &LocalFleet,
    session: &mut Session<'_>,
) -> Result<Option<Arc<Balancer>>, Failure> {
    let Some(balancer) = demo.start_balancer()? else {
        writeln!(
            session.stdout,
            "this fleet has no demo page; --reset replaces it with a fleet that has one"
        )?;
        return Ok(None);
    };
    balancer.set_nodes(fleet);
    writeln!(session.stdout, "\nopen the demo; it shows which replicas answered:\n{}", balancer.url())?;
    Ok(Some(balancer))
}

/// Gives a fleet the classes and the sources of the examples, once: a later start leaves the user's changes alone.
fn play_examples(client: &Client, state: &Path) -> Result<(), Failure> {
    let mark = state.join("examples-played");
    if mark.exists() {
        return Ok(());
    }
    client.apply_classes(&example_classes()?)?;
    plug_examples(state)
        .and_then(|_| std::fs::write(&mark, ""))
        .map_err(|e| failed(&file(state, "play sources in")(e)))
}

/// Fetches the current nodes and replicas. Returns `None` if the hub does not respond.
fn fetch_state(client: &Client) -> Option<(Vec<NodeView>, Vec<ReplicaView>)> {
    let nodes = client.list::<NodeView>("nodes", &Filter::default()).ok()?.items;
    let replicas = client.list::<ReplicaView>("replicas", &Filter::default()).ok()?.items;
    Some((nodes, replicas))
}

/// Returns the words by which a user calls this program.
fn own_command_line() -> Result<String, Failure> {
    let command = crate::own_command()?;
    let words: Vec<String> = command.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    Ok(words.join(" "))
}

/// Prints commands to try, including one that kills an agent that runs replicas.
fn print_hints(
    fleet: &LocalFleet,
    client: &Client,
    kubernetes: Option<&Kubernetes>,
    app: &str,
    session: &mut Session<'_>,
) -> Result<(), Failure> {
    let codeco = own_command_line()?;
    let (nodes, replicas) = fetch_state(client).unwrap_or_default();
    let place =
        |replica: &ReplicaView| Some(format!("{}/{}", replica.cluster.as_ref()?, replica.node.as_ref()?));
    let busy_nodes: Vec<String> = replicas.iter().filter_map(place).collect();
    // The victim is the agent that the user is invited to kill, preferably not a lead. In a two-node cluster
    // only the lead votes, so its work cannot move while it is down.
    let is_lead =
        |name: &str| nodes.iter().any(|node| node.lead && format!("{}/{}", node.cluster, node.name) == name);
    let victims = fleet.agents().iter().rev().filter(|agent| busy_nodes.contains(&agent.full_name()));
    let victim = victims.min_by_key(|agent| is_lead(&agent.full_name()));
    let victim = victim.and_then(|agent| Some((agent.full_name(), agent.pid()?)));
    writeln!(session.stdout, "\ntry, in another terminal:")?;
    writeln!(session.stdout, "  {codeco} get replicas -o wide          # what runs where")?;
    writeln!(session.stdout, "  {codeco} explain app/{app}   # why it runs there")?;
    if let Some((name, pid)) = victim {
        let effect =
            if is_lead(&name) { "a leader, and see its work recover" } else { "and see its work move" };
        writeln!(session.stdout, "  kill -9 {pid}   # crash {name}, {effect}")?;
    }
    if let Some(kubernetes) = kubernetes {
        kubernetes.print_hints(session)?;
    }
    writeln!(session.stdout, "Ctrl-C stops everything.\n")?;
    Ok(())
}

/// Returns a flag that is set on SIGINT or SIGTERM.
pub(crate) fn stop_flag() -> Result<Arc<AtomicBool>, Failure> {
    let flag = Arc::new(AtomicBool::new(false));
    let thread_flag = Arc::clone(&flag);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let (setup_sender, setup_result) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        runtime.block_on(async {
            use tokio::signal::unix::{SignalKind, signal};
            let signals =
                signal(SignalKind::interrupt()).and_then(|a| Ok((a, signal(SignalKind::terminate())?)));
            // Report the setup error, or `None` once the handlers are installed. The receiver waits below, so
            // sending cannot fail.
            let _ = setup_sender.send(signals.as_ref().err().map(ToString::to_string));
            let Ok((mut interrupt, mut terminate)) = signals else { return };
            loop {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                thread_flag.store(true, Ordering::Release);
            }
        });
    });
    match setup_result.recv() {
        Ok(None) => Ok(flag),
        Ok(Some(error)) => {
            Err(Failure::new(ExitClass::Error, codes::SIGNALS, format!("cannot handle signals: {error}")))
        }
        Err(_) => Err(Failure::new(
            ExitClass::Error,
            codes::SIGNALS,
            "cannot handle signals: the signal thread ended",
        )),
    }
}
