//! `streams`: the cost of watching topics of Debian's Mosquitto, at rest and under load.
//!
//! One fleet is measured without a class, with steady sources, and with many messages on the same topics.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use codeco_console::local::{LocalAgent, RuntimeKind};
use codeco_protocol::api::{SourceStatus, SourceView};

use crate::bars::Bars;
use crate::idle;
use crate::net::{self, UdpCounter};
use crate::report::{Report, Samples};
use crate::testbed::{Error, FleetShape, Polling, Testbed};
use crate::usage::usage;

const NODES: u32 = 3;
const SOURCES: u32 = 100;
/// The broker, in the run's own network. At 127.0.0.1 each node would take it for its own, and subscribe.
const BROKER: (&str, u16) = ("127.0.0.2", 1883);
const PAYLOAD: [u8; 100] = [b'x'; 100];
/// Messages a second of steady sources: each has one in the default period of ten seconds.
const STEADY_RATE: u32 = SOURCES / 10;
const BUSY_RATE: u32 = 1_000;

/// Options of `streams`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Seconds over which each of the three costs is measured.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
}

struct Cost {
    /// Bytes a second between all members, for each agent.
    gossip: f64,
    /// Percent of a core of each agent.
    cpu: Vec<f64>,
    /// Megabytes a day that an agent writes.
    written: f64,
    /// The most private memory of an agent, in MiB.
    private: f64,
}

/// The broker's process, which is killed on drop.
struct Mosquitto(Child);

impl Mosquitto {
    fn start(folder: &Path) -> Result<Self, Error> {
        let config = folder.join("mosquitto.conf");
        let (host, port) = BROKER;
        // Without `set_tcp_nodelay` the broker would do the batching that is to be measured.
        std::fs::write(
            &config,
            format!("listener {port} {host}\nallow_anonymous true\nset_tcp_nodelay true\n"),
        )?;
        let child = Command::new("mosquitto").arg("-c").arg(config).stderr(Stdio::null()).spawn();
        Ok(Self(child.map_err(|error| format!("mosquitto: {error}: apt-get install mosquitto"))?))
    }
}

impl Drop for Mosquitto {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs the benchmark. The outer process re-executes itself in a network namespace and exits without returning.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    // `true`: serf is not needed.
    net::check_prerequisites(true)?;
    if let Some(status) = net::enter()? {
        std::process::exit(status.code().unwrap_or(1));
    }
    let folder = tempfile::tempdir()?;
    let _broker = Mosquitto::start(folder.path())?;
    let shape =
        FleetShape { clusters: 1, nodes: NODES, runtime: RuntimeKind::Process, agent_args: Vec::new() };
    let polling = Polling { deadline: Duration::from_secs(120), pause: Duration::from_millis(500) };
    let testbed = Testbed::start(shape, polling)?;
    let counter = UdpCounter::start()?;

    eprintln!("streams: no class");
    let none = measure(&testbed, &counter, options.seconds)?;
    testbed.apply(&serde_json::json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "SourceClass", "metadata": {"name": "press"},
        "spec": {"mqtt": {"broker": format!("{}:{}", BROKER.0, BROKER.1), "topic": "line/+/press"}},
    }))?;
    let [steady, busy] = [STEADY_RATE, BUSY_RATE].map(|rate| {
        eprintln!("streams: {SOURCES} sources, {rate} messages a second");
        while_publishing(rate, || {
            let before = testbed.until("all sources are fresh", || all_fresh(&testbed))?;
            let cost = measure(&testbed, &counter, options.seconds)?;
            if all_fresh(&testbed)? != Some(before) {
                return Err("a steady source has changed its state".into());
            }
            Ok(cost)
        })
    });
    let (steady, busy) = (steady?, busy?);
    testbed.stop()?;

    let setting = format!("{NODES} agents, {} s, payloads of {} bytes", options.seconds, PAYLOAD.len());
    let mut report = Report::new("streams", seed, 1, &setting, bars);
    let row = |case: &str, metric, unit, value| Samples {
        case: case.to_owned(),
        metric,
        unit,
        values: vec![value],
    };
    // The watcher is the agent that the load costs most.
    let watcher = (0..busy.cpu.len()).max_by(|a, b| busy.cpu[*a].total_cmp(&busy.cpu[*b])).unwrap_or(0);
    for (case, cost, cpu_max) in [
        ("no class", &none, 0.1),
        ("100 steady sources", &steady, 0.1),
        ("1,000 messages a second", &busy, 2.0),
    ] {
        let allowed = format!("allowed: {cpu_max} % of a core");
        report.against(
            &row(case, "processor of the watcher", "% of a core", cost.cpu[watcher]),
            &allowed,
            cpu_max,
        );
        report.against(&row(case, "gossip", "B/s", cost.gossip), "no class", none.gossip);
        report.add(&row(case, "written", "MB a day", cost.written));
        report.add(&row(case, "private memory", "MiB", cost.private));
    }
    Ok(report)
}

/// Returns the time since which each source is fresh, if all are.
fn all_fresh(testbed: &Testbed) -> Result<Option<Vec<u64>>, Error> {
    let sources: Vec<SourceView> = testbed.get(&["sources"])?;
    let fresh = sources.iter().filter(|source| source.state == SourceStatus::Fresh);
    let times: Vec<u64> = fresh.map(|source| source.since.0).collect();
    Ok((times.len() == SOURCES as usize).then_some(times))
}

fn measure(testbed: &Testbed, counter: &UdpCounter, seconds: u64) -> Result<Cost, Error> {
    std::thread::sleep(idle::SETTLE);
    let pids: Vec<u32> = testbed.fleet.agents().iter().filter_map(LocalAgent::pid).collect();
    let cpu_seconds = || pids.iter().map(|pid| Ok(usage(*pid)?.seconds)).collect::<Result<Vec<f64>, Error>>();
    let (bytes_before, cpu_before, began) = (counter.bytes()?, cpu_seconds()?, Instant::now());
    let cost = idle::measure(&pids, seconds)?;
    let elapsed = began.elapsed().as_secs_f64();
    let percent = |(after, before): (f64, f64)| (after - before) / elapsed * 100.0;
    Ok(Cost {
        gossip: (counter.bytes()? - bytes_before) as f64 / elapsed / f64::from(NODES),
        cpu: cpu_seconds()?.into_iter().zip(cpu_before).map(percent).collect(),
        written: cost.written,
        private: cost.private.into_iter().fold(0.0, f64::max),
    })
}

/// Runs `work` while `rate` messages a second go round the topics, evenly spaced.
fn while_publishing<T>(rate: u32, work: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    let (stop, stopped) = mpsc::channel::<()>();
    let publisher = std::thread::spawn(move || publish(rate, &stopped));
    let result = work();
    drop(stop);
    publisher.join().map_err(|_| "the publisher has panicked")??;
    result
}

fn publish(rate: u32, stopped: &mpsc::Receiver<()>) -> io::Result<()> {
    let mut stream = TcpStream::connect(BROKER)?;
    stream.set_nodelay(true)?;
    // CONNECT of MQTT 3.1.1 with a clean session, no keep-alive and no client id.
    stream.write_all(b"\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0")?;
    stream.read_exact(&mut [0; 4])?;
    let mut due = Instant::now();
    for line in (0..SOURCES).cycle() {
        // PUBLISH with QoS 0: 115 bytes follow, of which the topic has 13.
        let topic = format!("line/{line:02}/press");
        stream.write_all(&[&[0x30, 115, 0, 13][..], topic.as_bytes(), &PAYLOAD].concat())?;
        due += Duration::from_secs(1) / rate;
        if stopped.recv_timeout(due.saturating_duration_since(Instant::now()))
            != Err(RecvTimeoutError::Timeout)
        {
            break;
        }
    }
    Ok(())
}
