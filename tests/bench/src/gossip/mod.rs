//! `gossip`: compares the membership protocol of real agents with Debian's `serf`, in one run and a private
//! network namespace.
//!
//! Both sides run one process per member on this machine. Each member's view is read from its log. Lines of
//! serf are timestamped when they are read, because its log has only whole seconds; ours carry their own
//! timestamps. Our side runs the whole agent (leases, facts, readiness, a hub connection); serf runs only
//! membership.

mod agreement;
mod ours;
mod serf;
mod simulated;

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use codeco_membership::RingConfig;

use crate::bars::Bars;
use crate::idle::{self, IdleCost};
use crate::net::{self, PacketLoss};
use crate::report::{Report, Samples};

use ours::Ours;
use serf::Serf;

type Error = Box<dyn std::error::Error>;

/// Time limit for a change to reach all members.
const DEADLINE: Duration = Duration::from_secs(120);
/// Pause between two polls.
const PAUSE: Duration = Duration::from_millis(20);
/// Wait before a fault, so that it meets a cluster that has recovered from the last.
const SETTLE: Duration = Duration::from_secs(8);

/// Further wait before the measurement at rest. Members that start together fetch each other's facts slowly.
const SETTLE_PER_MEMBER: Duration = Duration::from_millis(300);

/// Options of `gossip`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Cluster sizes at which joining, failure detection and idle cost are measured. Default: 10, 50 and 100;
    /// with `--simulated` 100, 1000 and 10000; with `--agreement` 50.
    #[arg(long, value_delimiter = ',')]
    nodes: Vec<usize>,
    /// Members killed at each size, one after the other.
    #[arg(long, default_value_t = 20)]
    kills: usize,
    /// Seconds over which idle cost is measured.
    #[arg(long, default_value_t = 60)]
    idle_seconds: u64,
    /// Seconds of packet loss, and then of CPU overload, during which no member may be declared dead.
    #[arg(long, default_value_t = 60)]
    stress_seconds: u64,
    /// Members in each half of the partition; 0 skips the partition test.
    #[arg(long, default_value_t = 20)]
    half: usize,
    /// Our profile: `lan` or `metered`.
    #[arg(long, default_value = "lan")]
    profile: String,
    /// Skip serf, which takes most of the time.
    #[arg(long)]
    alone: bool,
    /// Simulate only the membership core, in virtual time. Supports thousands of `--nodes`.
    #[arg(long)]
    simulated: bool,
    /// Validate the simulation: compare real agents with the same number of simulated ones instead of serf.
    #[arg(long, conflicts_with = "simulated")]
    agreement: bool,
}

impl Options {
    /// Returns the cluster sizes in ascending order: those of `--nodes`, or else `default`.
    fn sizes(&self, default: &[usize]) -> Vec<usize> {
        let mut sizes = if self.nodes.is_empty() { default.to_vec() } else { self.nodes.clone() };
        sizes.sort_unstable();
        sizes.dedup();
        sizes
    }

    fn config(&self) -> Result<RingConfig, Error> {
        match self.profile.as_str() {
            "lan" => Ok(RingConfig::lan()),
            "metered" => Ok(RingConfig::metered()),
            other => Err(format!("--profile {other}: expected lan or metered").into()),
        }
    }
}

/// The state that one member reports for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PeerState {
    Alive,
    Dead,
}

/// A change in one member's view of another.
#[derive(Debug, Clone, Copy)]
struct Event {
    at: SystemTime,
    observer: usize,
    about: usize,
    state: PeerState,
}

/// One side of the comparison: members 0 to n − 1.
trait Side {
    fn name(&self) -> &'static str;
    fn start(&mut self, index: usize) -> Result<(), Error>;
    fn kill(&mut self, index: usize) -> Result<(), Error>;
    fn pids(&self) -> Vec<u32>;
    /// Waits until all members have finished starting.
    fn await_started(&mut self) -> Result<(), Error>;
    /// Returns the events since the last call.
    fn events(&mut self) -> Result<Vec<Event>, Error>;
    /// Returns firewall rules that separate the first half of the members from the second.
    fn cut_in_half(&self) -> Vec<String>;
}

/// Figures of one side at one size, in the units of their rows.
#[derive(Debug, Default)]
struct Figures {
    // Seconds from the last start until every member knows every other.
    join: f64,
    // Seconds from the first start until all members have finished starting.
    ready: f64,
    // For each kill, the seconds until all others had declared the member dead.
    detection: Vec<f64>,
    idle: IdleCost,
    false_deaths: f64,
    false_deaths_under_loss: f64,
    false_deaths_under_load: f64,
}

/// Runs the benchmark. The outer process re-executes itself in a network namespace and exits without
/// returning.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    if options.simulated {
        return simulated::run(options, seed, bars);
    }
    net::check_prerequisites(options.alone || options.agreement)?;
    if let Some(status) = net::enter()? {
        std::process::exit(status.code().unwrap_or(1));
    }
    if options.agreement {
        return agreement::run(options, seed, bars);
    }
    let setting = format!("{} kills, our profile {}", options.kills, options.profile);
    // Each profile has its own bars.
    let name = if options.config()? == RingConfig::lan() { "gossip" } else { "gossip-metered" };
    let mut report = Report::new(name, seed, 1, &setting, bars);
    let sizes = options.sizes(&[10, 50, 100]);
    for &nodes in &sizes {
        // Packet loss and overload are measured only at the largest size.
        let with_stress = Some(&nodes) == sizes.last();
        let measured = |side: &mut dyn Side| {
            measure(side, nodes, options, with_stress, &mut fastrand::Rng::with_seed(seed))
        };
        let theirs = (!options.alone).then(|| measured(&mut Serf::new(nodes))).transpose()?;
        let ours = measured(&mut Ours::new(nodes, &options.profile)?)?;
        add_rows(&mut report, nodes, with_stress, &ours, theirs.as_ref());
    }
    if options.half > 0 {
        let nodes = 2 * options.half;
        let theirs = (!options.alone).then(|| partition(&mut Serf::new(nodes), nodes)).transpose()?;
        let ours = partition(&mut Ours::new(nodes, &options.profile)?, nodes)?;
        add_partition(&mut report, options.half, ours, theirs);
    }
    Ok(report)
}

/// Measures one side at one size: joining, idle cost, failure detection and, if asked, false deaths under
/// stress.
fn measure(
    side: &mut dyn Side,
    nodes: usize,
    options: &Options,
    with_stress: bool,
    random: &mut fastrand::Rng,
) -> Result<Figures, Error> {
    let began = Instant::now();
    let mut figures = Figures { join: join(side, nodes)?, ..Figures::default() };
    progress(side, nodes, &format!("all members know each other after {:.2} s", figures.join));
    side.await_started()?;
    figures.ready = began.elapsed().as_secs_f64();
    std::thread::sleep(idle::SETTLE + SETTLE_PER_MEMBER * u32::try_from(nodes)?);
    figures.false_deaths += take_death_count(side)?;
    figures.idle = idle::measure(&side.pids(), options.idle_seconds)?;
    progress(
        side,
        nodes,
        &format!("{:.0} B/s and {:.3} % of a core each", figures.idle.bytes, figures.idle.cpu),
    );
    for _ in 0..options.kills {
        // Spare the first member: the others join through it.
        let victim = random.usize(1..nodes);
        figures.detection.push(time_detection(side, nodes, victim, &mut figures.false_deaths)?);
    }
    progress(side, nodes, &format!("{} kills noticed", options.kills));
    if with_stress {
        figures.false_deaths_under_loss = {
            // An nftables rule that matches one packet in ten, at random.
            let _loss = PacketLoss::matching(&["numgen random mod 10 == 0".to_owned()])?;
            count_false_deaths(side, options.stress_seconds)?
        };
        std::thread::sleep(SETTLE);
        // Discard late reports from the packet loss.
        take_death_count(side)?;
        figures.false_deaths_under_load = {
            let _load = CpuOverload::start();
            count_false_deaths(side, options.stress_seconds)?
        };
        progress(side, nodes, "loss and overload over");
    }
    Ok(figures)
}

fn progress(side: &dyn Side, nodes: usize, message: &str) {
    eprintln!("{} × {nodes}: {message}", side.name());
}

/// Starts all members. Returns the seconds from the last start until every member knows every other.
fn join(side: &mut dyn Side, nodes: usize) -> Result<f64, Error> {
    for index in 0..nodes {
        side.start(index)?;
    }
    let began = SystemTime::now();
    let wanted = (0..nodes).flat_map(|a| (0..nodes).map(move |b| (a, b))).filter(|(a, b)| a != b).collect();
    // False deaths are not counted while joining, so the counter is a throwaway.
    Ok(await_all(side, PeerState::Alive, wanted, began, &mut 0.0)?.last)
}

/// Kills a member and restarts it. Returns the seconds until all others had declared it dead.
fn time_detection(
    side: &mut dyn Side,
    nodes: usize,
    victim: usize,
    false_deaths: &mut f64,
) -> Result<f64, Error> {
    *false_deaths += take_death_count(side)?;
    let began = SystemTime::now();
    side.kill(victim)?;
    let others = || (0..nodes).filter(|member| *member != victim);
    let times = await_all(
        side,
        PeerState::Dead,
        others().map(|member| (member, victim)).collect(),
        began,
        false_deaths,
    )?;
    let SpreadTimes { first, half, last, by } = times;
    progress(
        side,
        nodes,
        &format!("{victim} is dead: first {first:.2} s, half {half:.2} s, last {last:.2} s ({by})"),
    );
    side.start(victim)?;
    let both_directions = others().flat_map(|member| [(member, victim), (victim, member)]).collect();
    await_all(side, PeerState::Alive, both_directions, SystemTime::now(), false_deaths)?;
    Ok(last)
}

/// Seconds until the first, half and the last of the observers reported a change. `by` is the last observer.
#[derive(Debug, Default)]
struct SpreadTimes {
    first: f64,
    half: f64,
    last: f64,
    by: usize,
}

/// Waits until every (observer, about) pair in `wanted` has reported `state`, and returns the times since
/// `began`. Death reports about other members are counted in `false_deaths`.
fn await_all(
    side: &mut dyn Side,
    state: PeerState,
    mut wanted: BTreeSet<(usize, usize)>,
    began: SystemTime,
    false_deaths: &mut f64,
) -> Result<SpreadTimes, Error> {
    let deadline = Instant::now() + DEADLINE;
    let subjects: BTreeSet<usize> = wanted.iter().map(|(_, about)| *about).collect();
    // The seconds since `began`, and the observer, of each awaited report.
    let mut reports = Vec::new();
    while !wanted.is_empty() {
        for event in side.events()? {
            if event.state == state && wanted.remove(&(event.observer, event.about)) {
                reports
                    .push((event.at.duration_since(began).unwrap_or_default().as_secs_f64(), event.observer));
            }
            if event.state == PeerState::Dead && !subjects.contains(&event.about) {
                let (observer, about) = (event.observer, event.about);
                eprintln!("{}: member {observer} wrongly calls {about} dead", side.name());
                *false_deaths += 1.0;
            }
        }
        if Instant::now() > deadline {
            let (name, missing) = (side.name(), wanted.len());
            let example = wanted.first();
            return Err(
                format!("{name}: {missing} reports of {state:?} are overdue, such as {example:?}").into()
            );
        }
        std::thread::sleep(PAUSE);
    }
    reports.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (Some(first), Some(last)) = (reports.first(), reports.last()) else {
        return Ok(SpreadTimes::default());
    };
    Ok(SpreadTimes { first: first.0, half: reports[reports.len() / 2].0, last: last.0, by: last.1 })
}

/// Consumes the events since the last poll, and counts the death reports among them.
fn take_death_count(side: &mut dyn Side) -> Result<f64, Error> {
    let events = side.events()?;
    let dead = events.iter().filter(|event| event.state == PeerState::Dead);
    for Event { observer, about, .. } in dead.clone() {
        eprintln!("{}: member {observer} calls {about} dead, but all are alive", side.name());
    }
    Ok(dead.count() as f64)
}

/// Counts the false death reports during `seconds` in which no member is killed.
fn count_false_deaths(side: &mut dyn Side, seconds: u64) -> Result<f64, Error> {
    // Discard earlier reports.
    take_death_count(side)?;
    std::thread::sleep(Duration::from_secs(seconds));
    take_death_count(side)
}

/// CPU overload until dropped: two busy threads per CPU.
struct CpuOverload {
    stop: std::sync::Arc<std::sync::atomic::AtomicBool>,
}

impl CpuOverload {
    fn start() -> Self {
        let stop = std::sync::Arc::<std::sync::atomic::AtomicBool>::default();
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        for _ in 0..2 * processors {
            let stop = std::sync::Arc::clone(&stop);
            std::thread::spawn(move || {
                while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        Self { stop }
    }
}

impl Drop for CpuOverload {
    fn drop(&mut self) {
        self.stop.store(true, std::sync::atomic::Ordering::Relaxed);
    }
}

/// Partitions and heals the cluster. Returns the seconds until the halves have declared each other dead, and
/// the seconds from healing until all members see each other again.
fn partition(side: &mut dyn Side, nodes: usize) -> Result<(f64, f64), Error> {
    join(side, nodes)?;
    std::thread::sleep(SETTLE);
    take_death_count(side)?;
    let pairs_across: BTreeSet<(usize, usize)> = (0..nodes)
        .flat_map(|a| (0..nodes).map(move |b| (a, b)))
        .filter(|(a, b)| (*a < nodes / 2) != (*b < nodes / 2))
        .collect();
    let cut = PacketLoss::matching(&side.cut_in_half())?;
    // The `&mut 0.0` is a throwaway counter: false deaths are not counted here.
    let detected = await_all(side, PeerState::Dead, pairs_across.clone(), SystemTime::now(), &mut 0.0)?.last;
    progress(side, nodes, &format!("both halves know after {detected:.1} s"));
    drop(cut);
    let healed = await_all(side, PeerState::Alive, pairs_across, SystemTime::now(), &mut 0.0)?.last;
    progress(side, nodes, &format!("healed after {healed:.1} s"));
    Ok((detected, healed))
}

/// Adds the rows of one cluster size. `theirs` is serf's result, unless serf was skipped.
fn add_rows(report: &mut Report, nodes: usize, with_stress: bool, ours: &Figures, theirs: Option<&Figures>) {
    let samples = |side: &str, metric, unit, values| Samples {
        case: format!("{side} × {nodes}"),
        metric,
        unit,
        values,
    };
    let mut add_metric = |metric, unit, figure: fn(&Figures) -> Vec<f64>, allowed: f64| {
        let ours = figure(ours);
        let samples_of_ours = samples("codeco", metric, unit, ours.clone());
        match theirs {
            Some(theirs) => report.compare(&samples_of_ours, &samples("serf", metric, unit, figure(theirs))),
            None => report.add(&samples_of_ours),
        }
        // The pass threshold `allowed` applies to our worst sample.
        let worst = ours.into_iter().fold(0.0, f64::max);
        report.against(
            &samples("codeco", metric, unit, vec![worst]),
            &format!("allowed: {allowed} {unit}"),
            allowed,
        );
    };
    add_metric("join, all see all", "s", |figures| vec![figures.join], 1.0);
    add_metric("kill, all know", "s", |figures| figures.detection.clone(), 3.0);
    add_metric("idle traffic", "B/s", |figures| vec![figures.idle.bytes], 1_100.0);
    add_metric("idle processor", "% of a core", |figures| vec![figures.idle.cpu], 0.1);
    add_metric("private memory", "MiB", |figures| figures.idle.private.clone(), 12.0);
    add_metric("written to disk", "MB a day", |figures| vec![figures.idle.written], 50.0);
    for (side, figures) in std::iter::once(("codeco", ours)).chain(theirs.map(|theirs| ("serf", theirs))) {
        report.add(&samples(side, "resident memory", "MiB", figures.idle.resident.clone()));
    }
    // Ready means that the agent has a lead and a lease; serf has no equivalent.
    report.against(&samples("codeco", "start, all ready", "s", vec![ours.ready]), "allowed: 10 s", 10.0);
    let mut add_count = |metric, figure: fn(&Figures) -> f64| {
        if let Some(theirs) = theirs {
            report.add(&samples("serf", metric, "events", vec![figure(theirs)]));
        }
        // The reference is a divisor, so it cannot be 0. With 1 the ratio is the count, and its bar is 0.
        report.against(&samples("codeco", metric, "events", vec![figure(ours)]), "allowed: none", 1.0);
    };
    add_count("false deaths", |figures| figures.false_deaths);
    if with_stress {
        add_count("false deaths, 10 % loss", |figures| figures.false_deaths_under_loss);
        add_count("false deaths, 2x overload", |figures| figures.false_deaths_under_load);
    }
}

/// Adds the partition rows. Each tuple holds the seconds to detect the partition and the seconds to heal.
fn add_partition(report: &mut Report, half: usize, ours: (f64, f64), theirs: Option<(f64, f64)>) {
    // Each row: metric, our seconds, serf's seconds, allowed seconds.
    let rows = [
        ("partition, both sides know", ours.0, theirs.map(|both| both.0), 6.0),
        ("heal, all know all", ours.1, theirs.map(|both| both.1), 2.0),
    ];
    for (metric, ours, theirs, allowed) in rows {
        let samples = |side: &str, value| Samples {
            case: format!("{side} × {half}+{half}"),
            metric,
            unit: "s",
            values: vec![value],
        };
        match theirs {
            Some(theirs) => report.compare(&samples("codeco", ours), &samples("serf", theirs)),
            None => report.add(&samples("codeco", ours)),
        }
        report.against(&samples("codeco", ours), &format!("allowed: {allowed} s"), allowed);
    }
}
