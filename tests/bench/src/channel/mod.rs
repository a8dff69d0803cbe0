//! `channel`: one connection through two agents, beside a TLS tunnel, a raw quinn stream and plain TCP between
//! the same two processes. A second fleet, whose nodes cannot dial each other, has the relayed channel.
//!
//! QUIC bounds the throughput: it encrypts and tracks every packet, whereas TLS over TCP has 16 kB records. A
//! round trip through a channel consists of one over QUIC and two over TCP, which bounds its latency.

mod ends;
mod tunnel;

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use codeco_console::local::{LocalAgent, RuntimeKind, free_address};
use codeco_protocol::api::ReplicaView;
use serde_json::json;

use crate::bars::Bars;
use crate::net;
use crate::report::{Report, Samples};
use crate::testbed::{Error, FleetShape, Polling, Testbed};
use crate::usage::{Usage, usage};
pub(crate) use ends::{EndOptions, run_end};
use ends::{Job, Way};
use tunnel::Tunnel;

/// Deadline of one job.
const DEADLINE: Duration = Duration::from_secs(120);

/// Options of `channel`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Megabytes in each transfer.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    megabytes: u32,
    /// Connections that are open at once.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=8_000))]
    connections: u32,
    /// Rounds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// MTU of the path in bytes. Loopback usually has 65536, which favours TCP.
    #[arg(long, default_value_t = 1_500, value_parser = clap::value_parser!(u32).range(1_280..=65_536))]
    mtu: u32,
}

/// Two clusters, with a client in one and a server in the other.
struct Pair {
    testbed: Testbed,
    /// The connection on which the client takes jobs.
    control: BufReader<TcpStream>,
    /// The pids of both ends.
    ends: Vec<u32>,
    /// The address of the server.
    server: SocketAddr,
    folder: tempfile::TempDir,
}

impl Pair {
    fn start(is_relayed: bool) -> Result<Self, Error> {
        let agent_args = is_relayed.then(|| "--dial-out-only".into()).into_iter().collect();
        let shape = FleetShape { clusters: 2, nodes: 1, runtime: RuntimeKind::Process, agent_args };
        let polling = Polling { deadline: DEADLINE, pause: Duration::from_millis(100) };
        let testbed = Testbed::start_with_hub_args(shape, polling, vec!["--relay-rate=100G".into()])?;
        let (folder, control, server) =
            (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?, free_address()?);
        ends::write_certificate(folder.path())?;
        let program = std::env::current_exe()?;
        let service = |name: &str, more: &[String]| {
            let command =
                json!([program, "channel-end", "--server", server.to_string(), "--folder", folder.path()]);
            json!({ "serviceName": name, "podspec": { "containers": [{ "name": name, "command": command, "args": more }] } })
        };
        let mut client = service("client", &[format!("--control={}", control.local_addr()?)]);
        client["serviceChannels"] = json!([{ "channelName": "data", "otherService": { "serviceName": "server", "port": server.port() } }]);
        let place =
            |site: &str| json!({ "partitionPolicy": "autonomous", "clusterSelector": { "site": site } });
        testbed.apply(&json!({
            "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": "pair" },
            "spec": {
                "codecoapp-msspec": [client, service("server", &[])],
                "placement": { "services": { "client": place("edge-1"), "server": place("edge-2") } },
            },
        }))?;
        let ends = testbed.until("both ends run", || {
            let replicas: Vec<ReplicaView> = testbed.get(&["replicas"])?;
            let pids: Vec<u32> = replicas.iter().filter(|it| it.ready).filter_map(|it| it.pid).collect();
            Ok((pids.len() == 2).then_some(pids))
        })?;
        // The client has connected before it became ready.
        control.set_nonblocking(true)?;
        let control = control.accept()?.0;
        control.set_read_timeout(Some(DEADLINE))?;
        Ok(Self { testbed, control: BufReader::new(control), ends, server, folder })
    }

    fn run(&mut self, way: Way, job: Job) -> Result<Vec<f64>, Error> {
        self.control.get_mut().write_all(format!("{}\n", json!([way, job])).as_bytes())?;
        let mut line = String::new();
        self.control.read_line(&mut line)?;
        Ok(serde_json::from_str::<Result<Vec<f64>, String>>(&line)??)
    }

    /// Returns the sum over hub and agents, and the processes `others`.
    fn usage(&self, others: &[u32]) -> Result<Usage, Error> {
        let fleet = &self.testbed.fleet;
        let members = fleet.agents().iter().filter_map(LocalAgent::pid).chain(fleet.hub_pid());
        members.chain(others.iter().copied()).try_fold(Usage::default(), |sum, pid| {
            let Usage { seconds, memory } = usage(pid)?;
            Ok(Usage { seconds: sum.seconds + seconds, memory: sum.memory + memory })
        })
    }
}

/// The name and unit of each metric.
const METRICS: [(&str, &str); 4] =
    [("time per GB", "s"), ("processor per GB", "s"), ("round trip p50", "µs"), ("round trip p99", "µs")];

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    // `true`: serf is not needed.
    net::check_prerequisites(true)?;
    tunnel::check_prerequisite()?;
    if let Some(status) = net::enter()? {
        std::process::exit(status.code().unwrap_or(1));
    }
    net::set_mtu(options.mtu)?;
    let mut pairs = [Pair::start(false)?, Pair::start(true)?];
    let tunnel = Tunnel::start(&pairs[0].testbed, pairs[0].folder.path(), pairs[0].server)?;
    // Each side: its name, its pair, and its way.
    let sides = [
        ("channel", 0, Way::Channel),
        ("relayed channel", 1, Way::Channel),
        ("TLS tunnel", 0, Way::Tunnel(tunnel.entrance)),
        ("raw quinn", 0, Way::Quinn),
        ("plain TCP", 0, Way::Tcp),
    ];
    let setting = format!("loopback with an MTU of {}", options.mtu);
    let mut report = Report::new("channel", seed, options.megabytes.into(), &setting, bars);
    // Memory goes first, because an allocator keeps what transfers have used.
    pairs[0].run(Way::Channel, Job::Echoes(10))?;
    let before = pairs[0].usage(&[])?.memory;
    let opened = pairs[0].run(Way::Channel, Job::Hold(options.connections))?;
    let memory = pairs[0].usage(&[])?.memory - before;
    pairs[0].run(Way::Channel, Job::Hold(0))?;

    let mut figures: BTreeMap<(&str, &str), Vec<f64>> = BTreeMap::new();
    for round in 0..options.rounds {
        eprintln!("round {} of {}", round + 1, options.rounds);
        for (name, pair, way) in sides {
            let (pair, gigabytes) = (&mut pairs[pair], f64::from(options.megabytes) / 1e3);
            let echoes = pair.run(way, Job::Echoes(5_000))?;
            let others: Vec<u32> = pair.ends.iter().copied().chain(tunnel.pids()).collect();
            let before = pair.usage(&others)?.seconds;
            let seconds = pair.run(way, Job::Transfer(options.megabytes))?;
            let costs =
                seconds.into_iter().chain([pair.usage(&others)?.seconds - before]).map(|it| it / gigabytes);
            for ((metric, _), value) in METRICS.into_iter().zip(costs.chain(echoes)) {
                figures.entry((name, metric)).or_default().push(value);
            }
        }
    }
    for (metric, unit) in METRICS {
        let [direct, relayed, tls, quinn, tcp] = sides.map(|(name, ..)| Samples {
            case: name.to_owned(),
            metric,
            unit,
            values: figures.remove(&(name, metric)).unwrap_or_default(),
        });
        for (ours, theirs) in
            [(&direct, &tls), (&direct, &quinn), (&direct, &tcp), (&relayed, &direct), (&relayed, &quinn)]
        {
            report.compare(ours, theirs);
        }
    }
    let case = format!("{} connections", options.connections);
    report.add(&Samples { case: case.clone(), metric: "until all have answered", unit: "s", values: opened });
    report.add(&Samples { case, metric: "more memory in both agents", unit: "MiB", values: vec![memory] });
    drop(tunnel);
    pairs.into_iter().try_for_each(|pair| pair.testbed.stop())?;
    Ok(report)
}
