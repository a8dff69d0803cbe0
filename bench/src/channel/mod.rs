//! `channel`: one connection through two agents, beside plain TCP and a raw quinn stream between the same two
//! processes. A second fleet, whose nodes cannot dial each other, has the relayed channel.

mod ends;

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use codeco_console::local::{LocalAgent, RuntimeKind, free_address};
use codeco_protocol::api::ReplicaView;
use serde_json::json;

use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::{Error, FleetShape, Polling, Testbed};
use crate::usage::{Usage, usage};
pub(crate) use ends::{EndOptions, run_end};
use ends::{Job, Way};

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
}

/// Two clusters, with a client in one and a server in the other.
struct Pair {
    testbed: Testbed,
    /// The connection on which the client takes jobs.
    control: BufReader<TcpStream>,
    /// The pids of both ends.
    ends: Vec<u32>,
    _folder: tempfile::TempDir,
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
        Ok(Self { testbed, control: BufReader::new(control), ends, _folder: folder })
    }

    fn run(&mut self, way: Way, job: Job) -> Result<Vec<f64>, Error> {
        self.control.get_mut().write_all(format!("{}\n", json!([way, job])).as_bytes())?;
        let mut line = String::new();
        self.control.read_line(&mut line)?;
        Ok(serde_json::from_str::<Result<Vec<f64>, String>>(&line)??)
    }

    /// Returns the sum over hub and agents, and with `ends` over client and server too.
    fn usage(&self, ends: bool) -> Result<Usage, Error> {
        let fleet = &self.testbed.fleet;
        let members = fleet.agents().iter().filter_map(LocalAgent::pid).chain(fleet.hub_pid());
        members.chain(self.ends.iter().copied().filter(|_| ends)).try_fold(Usage::default(), |sum, pid| {
            let Usage { seconds, memory } = usage(pid)?;
            Ok(Usage { seconds: sum.seconds + seconds, memory: sum.memory + memory })
        })
    }
}

/// The name and unit of each metric.
const METRICS: [(&str, &str); 4] =
    [("time per GB", "s"), ("processor per GB", "s"), ("round trip p50", "µs"), ("round trip p99", "µs")];
/// Each side: its name, its pair, and its way.
const SIDES: [(&str, usize, Way); 4] = [
    ("channel", 0, Way::Channel),
    ("relayed channel", 1, Way::Channel),
    ("raw quinn", 0, Way::Quinn),
    ("plain TCP", 0, Way::Tcp),
];

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let mut pairs = [Pair::start(false)?, Pair::start(true)?];
    let mut report = Report::new("channel", seed, options.megabytes.into(), "loopback", bars);
    // Memory goes first, because an allocator keeps what transfers have used.
    pairs[0].run(Way::Channel, Job::Echoes(10))?;
    let before = pairs[0].usage(false)?.memory;
    let opened = pairs[0].run(Way::Channel, Job::Hold(options.connections))?;
    let memory = pairs[0].usage(false)?.memory - before;
    pairs[0].run(Way::Channel, Job::Hold(0))?;

    let mut figures: BTreeMap<(&str, &str), Vec<f64>> = BTreeMap::new();
    for round in 0..options.rounds {
        eprintln!("round {} of {}", round + 1, options.rounds);
        for (name, pair, way) in SIDES {
            let (pair, gigabytes) = (&mut pairs[pair], f64::from(options.megabytes) / 1e3);
            let echoes = pair.run(way, Job::Echoes(5_000))?;
            let before = pair.usage(true)?.seconds;
            let seconds = pair.run(way, Job::Transfer(options.megabytes))?;
            let costs =
                seconds.into_iter().chain([pair.usage(true)?.seconds - before]).map(|it| it / gigabytes);
            for ((metric, _), value) in METRICS.into_iter().zip(costs.chain(echoes)) {
                figures.entry((name, metric)).or_default().push(value);
            }
        }
    }
    for (metric, unit) in METRICS {
        let [direct, relayed, quinn, tcp] = SIDES.map(|(name, ..)| Samples {
            case: name.to_owned(),
            metric,
            unit,
            values: figures.remove(&(name, metric)).unwrap_or_default(),
        });
        for (ours, theirs) in [(&direct, &quinn), (&direct, &tcp), (&relayed, &quinn)] {
            report.compare(ours, theirs);
        }
    }
    let case = format!("{} connections", options.connections);
    report.add(&Samples { case: case.clone(), metric: "until all have answered", unit: "s", values: opened });
    report.add(&Samples { case, metric: "more memory in both agents", unit: "MiB", values: vec![memory] });
    pairs.into_iter().try_for_each(|pair| pair.testbed.stop())?;
    Ok(report)
}
