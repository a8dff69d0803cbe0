//! Runs a world on real hubs and agents as a time-lapse. The benchmark plays each node's energy register from the
//! replicas that run there; the agents meter it, and price it by their own intensity files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use codeco_console::local::{self, LocalFleet, RuntimeKind};
use codeco_fabric::clock::wall_now;
use codeco_protocol::api::{ReplicaView, rfc3339};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::units::WallTime;
use serde_json::{Value, json};

use super::model::Outcome;
use super::world::{HOURS, NODES_PER_SITE, SITES, WAIT_HOURS, Work, World};
use crate::testbed::{Error, FleetShape, Polling, Testbed, app};

/// Real time for an hour of the world.
const HOUR: Duration = Duration::from_secs(3);
/// Shares of an hour after which the replicas are looked up, and after which finished work is deleted.
const LOOK_AT: f64 = 0.3;
const DELETE_AT: f64 = 0.8;
/// Number of fleets that run at once. They mostly wait.
const AT_ONCE: usize = 4;
/// Time between two writes of a register.
const REGISTER_EVERY: Duration = Duration::from_millis(10);

/// Replaces a file at once, so that no agent reads half of it.
fn replace(path: &Path, text: &str) -> std::io::Result<()> {
    Ok(atomic_file::replace(path, text.as_bytes(), atomic_file::ORDINARY, Durability::Unsynced)?)
}

fn register_of(folder: &Path, node: usize) -> PathBuf {
    folder.join(format!("{node}/intel-rapl:0/energy_uj"))
}

fn configure(world: &World, folder: &Path, fleet: &mut LocalFleet) -> std::io::Result<()> {
    for (node, server) in world.fleet.servers.iter().enumerate() {
        let register = register_of(folder, node);
        std::fs::create_dir_all(folder.join(format!("{node}/intel-rapl:0")))?;
        std::fs::write(register.with_file_name("name"), "package-0")?;
        std::fs::write(register, "0")?;
        let own = folder.join(node.to_string());
        // An unknown load keeps the declared power in force, as in the model. Fitting a line to the readings needs
        // load and power of the same moments, which a time-lapse cannot give.
        std::fs::write(own.join(&fleet.agents()[node].name), "0 unknown")?;
        let own = own.display().to_string();
        let pairs = [
            ("--cpu", format!("{}m", server.node.cpu)),
            ("--memory", format!("{}Mi", server.node.memory)),
            ("--power-watts", format!("{:.0},{:.0}", server.curve.idle, server.curve.full)),
            ("--cost", "0".to_owned()),
            ("--rapl", own.clone()),
            ("--load-replay", own),
            ("--carbon-file", folder.join(format!("site-{}", node / NODES_PER_SITE)).display().to_string()),
        ];
        fleet.add_agent_args(node, pairs.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]));
    }
    Ok(())
}

fn manifest(index: usize, work: &Work) -> Value {
    let requests = json!({ "cpu": format!("{}m", work.pod.cpu), "memory": format!("{}Mi", work.pod.memory) });
    let container =
        json!({ "name": "work", "command": ["sleep", "infinity"], "resources": { "requests": requests } });
    let placement = match (work.is_flexible, work.is_job) {
        (true, true) => json!({ "startWithin": format!("{}s", WAIT_HOURS * HOUR.as_secs()) }),
        (true, false) => json!({ "followCarbon": true }),
        (false, _) => json!({}),
    };
    let mut manifest = app(&format!("work-{index}"), &container, &placement);
    manifest["spec"]["performanceProfile"] = "Greenness".into();
    let pod = &mut manifest["spec"]["codecoapp-msspec"][0]["podspec"];
    pod["restartPolicy"] = if work.is_job { "OnFailure" } else { "Always" }.into();
    pod["terminationGracePeriodSeconds"] = 0.into();
    manifest
}

/// Advances the registers by `watts` until `is_done`.
fn play_registers(folder: &Path, watts: &Mutex<Vec<f64>>, is_done: &AtomicBool) -> std::io::Result<()> {
    let (mut joules, mut last) = (vec![0.0; SITES * NODES_PER_SITE], Instant::now());
    while !is_done.load(Ordering::Relaxed) {
        std::thread::sleep(REGISTER_EVERY);
        let (now, watts) = (Instant::now(), watts.lock().map_or_default(|watts| watts.clone()));
        let seconds = (now - std::mem::replace(&mut last, now)).as_secs_f64();
        for (node, watts) in watts.into_iter().enumerate().filter(|(_, watts)| *watts > 0.0) {
            joules[node] += watts * seconds;
            replace(&register_of(folder, node), &format!("{:.0}", joules[node] * 1e6))?;
        }
    }
    Ok(())
}

/// Applies and deletes the work hour by hour, and sets the power of the nodes. Returns the share served badly.
#[allow(clippy::cast_precision_loss)]
fn play_hours(
    world: &World,
    testbed: &Testbed,
    folder: &Path,
    watts: &Mutex<Vec<f64>>,
) -> Result<f64, Error> {
    let (start, start_wall) = (Instant::now() + HOUR, wall_now().0 + HOUR.as_secs() * 1_000);
    for site in 0..SITES {
        // The table begins an hour early, so that it has a value at once.
        let time_of = |hour: u64| {
            rfc3339(WallTime(start_wall + hour * HOUR.as_secs() * 1_000 - HOUR.as_secs() * 1_000))
        };
        let row =
            |hour: u64| format!("{},{}\n", time_of(hour), world.intensity(site, hour.saturating_sub(1)));
        replace(&folder.join(format!("site-{site}")), &(0..HOURS + 24).map(row).collect::<String>())?;
    }
    let wait_until = |hours: f64| {
        std::thread::sleep((start + HOUR.mul_f64(hours)).saturating_duration_since(Instant::now()));
    };
    let (mut hours_run, mut late) = (BTreeMap::<usize, u64>::new(), 0.0);
    for hour in 0..HOURS {
        wait_until(hour as f64 + 0.01);
        for (index, work) in world.work.iter().enumerate().filter(|(_, work)| work.arrives == hour) {
            testbed.apply(&manifest(index, work))?;
            hours_run.insert(index, 0);
        }
        wait_until(hour as f64 + LOOK_AT);
        let (agents, replicas) = (testbed.fleet.agents(), testbed.get::<ReplicaView>(&["replicas"])?);
        let mut used = vec![0; agents.len()];
        for (index, run) in &mut hours_run {
            let (work, name) = (&world.work[*index], format!("work-{index}"));
            let mut own = replicas.iter().filter(|replica| replica.app.as_str() == name);
            let place = own.find_map(|replica| {
                Some(format!("{}/{}", replica.cluster.as_ref()?, replica.node.as_ref()?))
            });
            if let Some(node) = agents.iter().position(|agent| Some(agent.full_name()) == place) {
                (used[node], *run) = (used[node] + work.pod.cpu, *run + 1);
            } else if hour >= work.arrives + if work.is_job && work.is_flexible { WAIT_HOURS } else { 0 } {
                late += f64::from(work.pod.cpu);
            }
        }
        *watts.lock().map_err(|_| "the registers have failed")? =
            used.iter().enumerate().map(|(node, cpu)| world.watts(node, *cpu)).collect();
        wait_until(hour as f64 + DELETE_AT);
        for (index, _) in hours_run.extract_if(.., |index, run| *run >= world.work[*index].hours) {
            testbed.codeco(&["delete", &format!("app/work-{index}")])?;
        }
    }
    wait_until(HOURS as f64 + LOOK_AT);
    Ok(late / world.work.iter().map(|work| f64::from(work.pod.cpu) * work.hours as f64).sum::<f64>())
}

/// Sums a counter over all agents.
fn metered(testbed: &Testbed, name: &str) -> Result<f64, Error> {
    let mut sum = 0.0;
    for agent in testbed.fleet.agents() {
        let (_, text) = local::get(agent.http(), "/metrics")?;
        sum += text
            .lines()
            .filter(|line| line.starts_with(name))
            .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
            .sum::<f64>();
    }
    Ok(sum)
}

/// Returns the energy and carbon that the agents have counted, scaled to real hours.
fn run(world: &World) -> Result<Outcome, Error> {
    let files = tempfile::tempdir()?;
    let (clusters, nodes) = (u32::try_from(SITES)?, u32::try_from(NODES_PER_SITE)?);
    let agent_args = ["--energy-ms", "200", "--moves-per-hour", "0"].map(Into::into).to_vec();
    let shape = FleetShape { clusters, nodes, runtime: RuntimeKind::Simulated, agent_args };
    let polling = Polling { deadline: Duration::from_secs(30), pause: Duration::from_millis(500) };
    let testbed =
        Testbed::start_configured(shape, polling, Vec::new(), |fleet| configure(world, files.path(), fleet))?;
    let (watts, is_done) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    let badly_served = std::thread::scope(|scope| -> Result<f64, Error> {
        let registers = scope.spawn(|| play_registers(files.path(), &watts, &is_done));
        let played = play_hours(world, &testbed, files.path(), &watts);
        is_done.store(true, Ordering::Relaxed);
        registers.join().map_err(|_| "the registers have failed")??;
        played
    })?;
    let last = std::cell::Cell::new(f64::NAN);
    let joules = testbed.until("the agents have read their registers", || {
        let joules = metered(&testbed, "codeco_node_energy_joules_total")?;
        Ok(((last.replace(joules) - joules).abs() < 1e-3).then_some(joules))
    })?;
    let (grams, scale) = (metered(&testbed, "codeco_node_carbon_grams_total")?, 3_600.0 / HOUR.as_secs_f64());
    testbed.stop()?;
    Ok(Outcome { kilowatt_hours: joules * scale / 3.6e6, kilograms: grams * scale / 1e3, badly_served })
}

/// Runs each world on a fleet of its own.
pub(super) fn run_all(worlds: &[World]) -> Result<Vec<Outcome>, Error> {
    let mut outcomes = Vec::new();
    for group in worlds.chunks(AT_ONCE) {
        eprintln!("live fleets: {} of {} are done", outcomes.len(), worlds.len());
        let results: Vec<_> = std::thread::scope(|scope| {
            let runs =
                group.iter().map(|world| scope.spawn(|| run(world).map_err(|error| error.to_string())));
            runs.collect::<Vec<_>>().into_iter().map(std::thread::ScopedJoinHandle::join).collect()
        });
        for result in results {
            outcomes.push(result.map_err(|_| "a live fleet has panicked")??);
        }
    }
    Ok(outcomes)
}
