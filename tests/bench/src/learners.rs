//! `idle`: what measuring and learning cost an agent, with `--learning on` beside `off`.
//!
//! A real hour would hide that cost in the noise of a short run. So the fleet runs in time-lapse, in which a learner
//! does all its work more often, and the difference is scaled back. Profiles have their full size from the start.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::pdlc::usage::save_profiles;
use codeco_console::local::{LocalAgent, LocalFleet, RuntimeKind};
use codeco_fabric::clock::wall_now;
use codeco_protocol::api::AppView;
use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use codeco_protocol::units::{Bytes, MilliCpu, WallTime};
use codeco_protocol::usage::{HOUR_MS_DEFAULT, MIB, ServiceKey, UsageProfile, Use, Version};

use crate::bars::Bars;
use crate::idle::{self, IdleCost};
use crate::net;
use crate::report::{Report, Samples};
use crate::testbed::{Error, FleetShape, Polling, Testbed, app};

/// A lead and another node.
const NODES: u32 = 2;
/// Replicas on each node, each of a service of its own.
const REPLICAS: u32 = 20;
/// The length of an hour. A learner then reads every two seconds, as it does for trimmed copies in real time.
const HOUR_SECONDS: u32 = 120;
/// Hours in a profile that has its full size.
const FULL_HOURS: u64 = 192;

/// Options of `idle`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Hours of the time-lapse, of two minutes each, over which each cost is measured.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    hours: u32,
}

/// The cost of one agent with its guard.
struct Cost {
    bytes: f64,
    packets: f64,
    cpu: f64,
    private: f64,
}

/// The costs with one value of `--learning`.
struct Side {
    empty: Cost,
    loaded: Cost,
}

/// Returns a profile with all the hours that one can have.
pub(crate) fn full_profile(hour_ms: u32) -> Arc<UsageProfile> {
    let now = wall_now();
    let used = |age: u64| Use { cpu: MilliCpu(20 + age % 24), memory: Bytes(32 * MIB) };
    let mut profile = UsageProfile::new(hour_ms, now, Version::default(), used(0));
    for age in 1..FULL_HOURS {
        profile.record(WallTime(now.0 - age * u64::from(hour_ms)), Version::default(), used(age));
    }
    Arc::new(profile)
}

/// Runs the benchmark. The outer process re-executes itself in a network namespace and exits without returning.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    // `true`: serf is not needed.
    net::check_prerequisites(true)?;
    if let Some(status) = net::enter()? {
        std::process::exit(status.code().unwrap_or(1));
    }
    let seconds = u64::from(options.hours * HOUR_SECONDS);
    let off = measure("off", seconds)?;
    let on = measure("on", seconds)?;
    let setting = format!("{NODES} agents with processes, {seconds} s, an hour in {HOUR_SECONDS} s");
    let mut report = Report::new("idle", seed, 1, &setting, bars);
    let row = |case: &str, metric, unit, value| Samples {
        case: case.to_owned(),
        metric,
        unit,
        values: vec![value],
    };
    for (case, cost) in [
        ("no replicas, learning off", &off.empty),
        ("no replicas, learning on", &on.empty),
        ("20 replicas in time-lapse, learning off", &off.loaded),
        ("20 replicas in time-lapse, learning on", &on.loaded),
    ] {
        report.against(&row(case, "traffic", "B/s", cost.bytes), "allowed: 1100 B/s", 1_100.0);
        report.add(&row(case, "packets", "in 1 s", cost.packets));
        report.against(&row(case, "processor", "% of a core", cost.cpu), "allowed: 0.1 % of a core", 0.1);
        report.add(&row(case, "private memory", "MiB", cost.private));
    }
    // `--learning` also switches the forecasts of nodes, whose cost does not depend on replicas.
    let added = |of: fn(&Cost) -> f64| (of(&on.loaded) - of(&off.loaded)) - (of(&on.empty) - of(&off.empty));
    let speed = f64::from(HOUR_MS_DEFAULT) / f64::from(HOUR_SECONDS * 1_000);
    let case = "learning 20 replicas";
    let cpu = added(|cost| cost.cpu);
    let traffic = added(|cost| cost.bytes) / speed;
    report.against(
        &row(case, "added processor", "% of a core", cpu / speed),
        "allowed: 0.02 % of a core",
        0.02,
    );
    report.against(&row(case, "added memory", "MiB", added(|cost| cost.private)), "allowed: 0.5 MiB", 0.5);
    report.against(&row(case, "added traffic", "B/s", traffic), "allowed: 20 B/s", 20.0);
    report.add(&row("watching 20 trimmed replicas", "added processor", "% of a core", cpu));
    Ok(report)
}

fn start(
    learning: &str,
    configure: impl FnOnce(&mut LocalFleet) -> std::io::Result<()>,
) -> Result<Testbed, Error> {
    let hour_ms = (HOUR_SECONDS * 1_000).to_string();
    let arguments = ["--learning", learning, "--usage-hour-ms", &hour_ms].map(Into::into).to_vec();
    let shape = FleetShape {
        clusters: 1,
        nodes: NODES,
        runtime: RuntimeKind::Process,
        agent_args: arguments.clone(),
    };
    let polling = Polling { deadline: Duration::from_secs(120), pause: Duration::from_millis(500) };
    Testbed::start_configured(shape, polling, arguments, configure)
}

fn measure(learning: &str, seconds: u64) -> Result<Side, Error> {
    eprintln!("idle: --learning {learning}, without replicas");
    let testbed = start(learning, |_| Ok(()))?;
    let empty = cost_at_rest(&testbed, seconds)?;
    testbed.stop()?;

    eprintln!("idle: --learning {learning}, with replicas");
    let names: Vec<String> = (0..NODES * REPLICAS).map(|number| format!("app-{number}")).collect();
    let mut profiles = Vec::new();
    for name in &names {
        let key = ServiceKey {
            namespace: Namespace::new("default")?,
            app: AppName::new(name.as_str())?,
            service: ServiceName::new("work")?,
        };
        profiles.push((key, full_profile(HOUR_SECONDS * 1_000)));
    }
    let testbed = start(learning, |fleet| {
        fleet.agents().iter().try_for_each(|agent| {
            std::fs::create_dir_all(&agent.state)?;
            save_profiles(&agent.state, &profiles)
        })
    })?;
    // Twenty such requests fill a node of four cores.
    let container = serde_json::json!({
        "name": "work", "image": "work", "command": ["sleep", "86400"],
        "resources": {"requests": {"cpu": "195m", "memory": "32Mi"}},
    });
    let placement = serde_json::json!({"replicas": 1});
    testbed.apply_all(&names.iter().map(|name| app(name, &container, &placement)).collect::<Vec<_>>())?;
    testbed.until("all replicas are ready", || {
        let apps: Vec<AppView> = testbed.get(&["apps"])?;
        Ok((apps.iter().filter(|app| app.replicas_ready == 1).count() == names.len()).then_some(()))
    })?;
    // Leads remind their home of new mandates in the first minute.
    std::thread::sleep(idle::SETTLE);
    let loaded = cost_at_rest(&testbed, seconds)?;
    testbed.stop()?;
    Ok(Side { empty, loaded })
}

fn cost_at_rest(testbed: &Testbed, seconds: u64) -> Result<Cost, Error> {
    std::thread::sleep(idle::SETTLE);
    let agents = testbed.fleet.agents();
    let mut pids: Vec<u32> = agents.iter().filter_map(LocalAgent::pid).collect();
    for agent in agents {
        pids.push(guard_of(&agent.state)?);
    }
    let IdleCost { bytes, packets, cpu, private, .. } = idle::measure(&pids, seconds)?;
    let processes_each = pids.len() as f64 / f64::from(NODES);
    Ok(Cost {
        bytes: bytes * processes_each,
        packets: packets * processes_each,
        cpu: cpu * processes_each,
        private: private.iter().sum::<f64>() / f64::from(NODES),
    })
}

/// Finds the guard of the agent with this state folder.
fn guard_of(state: &Path) -> Result<u32, Error> {
    let folder = state.join("guard");
    let is_guard = |pid: &u32| {
        let command = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        command.split('\0').any(|argument| Path::new(argument) == folder)
    };
    let pids = std::fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    pids.filter(is_guard).min().ok_or_else(|| format!("no guard runs for {}", state.display()).into())
}
