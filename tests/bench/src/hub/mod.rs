//! `hub`: what a hub costs with many clusters and applications, and how fast it answers and restarts.
//!
//! The hub is a real process, measured through its API and `/proc`. A thousand agent processes do not fit on
//! a small machine, so the sites are members inside this process (`site.rs`). They share the machine with the
//! hub, and their work counts in its latencies but not in its use of CPU and memory.
//!
//! An idle hub spends most of its CPU time on packets, and probing less often would delay failure detection.
//! During mass joins, much of it goes to rewriting the token and member files.

mod browser;
pub(crate) mod console;
mod lead;
mod site;
mod sources;
mod stage;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use codeco_console::local::{Api, LocalFleet};
use codeco_hub::fleet::Applied;
use codeco_protocol::api::{AppView, ClusterStatus, ClusterView, DecisionView, List, NodeView};
use serde::de::DeserializeOwned;

use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::{self, Error};
use crate::usage::usage;
use stage::Stage;

/// Number of equal parts in which the applications are applied; each gets its own row.
const PARTS: usize = 10;
/// Number of requests of each kind whose latency is measured.
const REQUESTS: usize = 500;
/// Items in a page, as `codeco get` asks for them.
const PAGE_ITEMS: usize = 250;
/// Time in which the hub's learner passes the last profiles to its home.
const SETTLE_PROFILES: Duration = Duration::from_secs(5);
/// A wait that takes longer aborts the run.
const WAIT_MAX: Duration = Duration::from_secs(300);
/// Pause between two looks at a condition, in milliseconds.
const POLL_MS: u64 = 250;
const CASE: &str = "hub";

/// Options of `hub`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    size: Size,
    /// Sources, dealt out to the clusters: at most 256 to each.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1_000..=25_000))]
    sources: u32,
    /// Pause between two lists of all applications or clusters after the hub's restart, in milliseconds. They time its
    /// recovery, and also load it.
    #[arg(long, default_value_t = POLL_MS, value_parser = clap::value_parser!(u64).range(1..=60_000))]
    restart_poll_ms: u64,
    /// Afterwards run the benchmark `console` on the same fleet, which saves building a second one.
    #[arg(long)]
    console: bool,
    /// Save a picture of the console's first screen, with a few sites silenced.
    #[arg(long, value_name = "FILE.png", requires = "console")]
    picture: Option<PathBuf>,
}

/// The size of the fleet, and the durations of its rest.
#[derive(Debug, clap::Args)]
struct Size {
    /// Clusters, of one node each.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    clusters: u32,
    /// Applications, of one replica each.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(10..=19_000))]
    apps: u32,
    /// Duration of the measurement at rest, in seconds.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    rest: u64,
    /// Seconds before the hub counts as at rest. Leads remind it of each new mandate twice in the first minute.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    settle: u64,
}

impl Size {
    fn setting(&self) -> String {
        format!(
            "{} clusters, {} applications; sites are members inside the benchmark, each with a real home as keeper \
             and a responder in place of leader and ledger",
            self.clusters, self.apps
        )
    }

    fn let_settle(&self) {
        eprintln!("hub: settling for {} s", self.settle);
        std::thread::sleep(Duration::from_secs(self.settle));
    }
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let Options { size, picture, .. } = options;
    let clusters = size.clusters as usize;
    let apps = size.apps as usize;
    if options.console {
        console::check(size, picture.as_deref())?;
    }
    let mut report = Report::new("hub", seed, apps as u64, &size.setting(), bars);
    let mut stage = Stage::start(clusters)?;
    measure_growth(&stage.api, apps, &mut report)?;
    until("all replicas are ready", || Ok(ready_apps(&stage.api)? == apps))?;
    let pid = stage.hub_pid()?;
    size.let_settle();
    let without_profiles = usage(pid)?.memory;
    let shared = stage.share_profiles()?;
    std::thread::sleep(SETTLE_PROFILES);
    measure_rest(pid, size.rest, without_profiles, &mut report)?;
    // The page of metrics takes memory too, so it is read afterwards.
    check_profiles(&stage.fleet, shared)?;
    measure_requests(&stage.api, apps, seed, &mut report)?;
    let published = sources::measure(&stage, options.sources as usize, &mut report)?;
    let pause = Duration::from_millis(options.restart_poll_ms);
    if let Err(error) = measure_restart(&mut stage.fleet, clusters, apps + 1, pause, &mut report) {
        report.end_early(format!("after the hub's restart: {error}"));
        return Ok(report);
    }
    stage.api = Api::new(&stage.fleet.access()?, Vec::new())?;
    published.measure_after_restart(&stage, &mut report)?;
    if options.console {
        report.continue_as(console::BENCH);
        console::measure(&stage, size, picture.as_deref(), &mut report)?;
    }
    stage.stop()?;
    Ok(report)
}

fn row(case: &str, metric: &'static str, unit: &'static str, value: f64) -> Samples {
    Samples { case: case.into(), metric, unit, values: vec![value] }
}

/// Applies the applications one by one, and compares the last part with the first.
fn measure_growth(api: &Api, apps: usize, report: &mut Report) -> Result<(), Error> {
    let mut medians = Vec::new();
    for part in 0..PARTS {
        let (first, end) = (apps * part / PARTS, apps * (part + 1) / PARTS);
        let times = latencies(first..end, |number| apply(api, &format!("app-{number}"), "1m"))?;
        let (median, p99) = (quantile(&times, 50), quantile(&times, 99));
        eprintln!("hub: {end} of {apps} applications are applied: p50 {median:.1} ms, p99 {p99:.1} ms");
        let case = format!("applications {} to {end}", first + 1);
        report.add(&row(&case, "apply, p50", "ms", median));
        report.add(&row(&case, "apply, p99", "ms", p99));
        medians.push(median);
    }
    let [first, last] = [medians.first(), medians.last()].map(|median| median.copied().unwrap_or(f64::NAN));
    report.compare(
        &row("last tenth", "apply, p50", "ms", last),
        &row("first tenth", "apply, p50", "ms", first),
    );
    Ok(())
}

/// Fails unless the hub has kept the profiles that the sites have sent.
fn check_profiles(fleet: &LocalFleet, shared: usize) -> Result<(), Error> {
    let (_, metrics) = codeco_console::local::get(fleet.hub_http(), "/metrics")?;
    let lines = metrics.lines().filter(|line| line.starts_with("codeco_usage_profiles{"));
    let kept: f64 = lines.filter_map(|line| line.split_whitespace().next_back()?.parse::<f64>().ok()).sum();
    if shared == 0 || kept < shared as f64 {
        return Err(format!("the hub has {kept} of {shared} profiles").into());
    }
    Ok(())
}

/// `without_profiles` is the hub's memory in MiB before the sites have sent any, as with `--learning off`.
fn measure_rest(pid: u32, seconds: u64, without_profiles: f64, report: &mut Report) -> Result<(), Error> {
    eprintln!("hub: measuring at rest for {seconds} s");
    let (before, began) = (usage(pid)?, Instant::now());
    std::thread::sleep(Duration::from_secs(seconds));
    let after = usage(pid)?;
    let percent = (after.seconds - before.seconds) / began.elapsed().as_secs_f64() * 100.0;
    for allowed in [2.0, 1.15] {
        report.against(
            &row(CASE, "CPU at rest", "% of a core", percent),
            &format!("allowed: {allowed} %"),
            allowed,
        );
    }
    let megabytes = after.memory * 1_048_576.0 / 1e6;
    report.against(&row(CASE, "resident memory at rest", "MB", megabytes), "allowed: 200 MB", 200.0);
    let added = (after.memory - without_profiles) * 1_048_576.0 / 1e6;
    report.against(&row(CASE, "memory added by profiles", "MB", added), "allowed: 20 MB", 20.0);
    eprintln!("hub: at rest {percent:.2} % of a core, {megabytes:.0} MB");
    Ok(())
}

fn measure_requests(api: &Api, apps: usize, seed: u64, report: &mut Report) -> Result<(), Error> {
    eprintln!("hub: measuring requests");
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut name = || format!("app-{}", rng.usize(..apps));
    let get_one = latencies(0..REQUESTS, |_| {
        let found: List<AppView> = api.request(&format!("apps?namespace=default&app={}", name()), None)?;
        if found.items.len() == 1 { Ok(()) } else { Err("an application is not listed".into()) }
    })?;
    let (app_pages, cluster_pages) =
        (page_latencies::<AppView>(api, "apps")?, page_latencies::<ClusterView>(api, "clusters")?);
    let node_pages = page_latencies::<NodeView>(api, "nodes")?;
    let explain = latencies(0..REQUESTS, |_| {
        api.request::<List<DecisionView>>(&format!("decisions?namespace=default&app={}", name()), None)?;
        Ok(())
    })?;
    // Each request differs from all earlier ones, so that it changes its application.
    let change = latencies(0..REQUESTS, |number| apply(api, &name(), &format!("{}m", number + 2)))?;
    let kinds = [
        ("get one application", get_one),
        ("get a page of applications", app_pages),
        ("get a page of clusters", cluster_pages),
        ("get a page of nodes", node_pages),
        ("explain", explain),
        ("apply", change),
    ];
    for (case, times) in kinds {
        report.add(&row(case, "latency, p50", "ms", quantile(&times, 50)));
        report.against(&row(case, "latency, p99", "ms", quantile(&times, 99)), "allowed: 100 ms", 100.0);
    }
    Ok(())
}

/// Reads a list page by page, again and again.
fn page_latencies<T: DeserializeOwned>(api: &Api, path: &str) -> Result<Vec<f64>, Error> {
    let mut token = None;
    latencies(0..REQUESTS, |_| {
        token = page::<T>(api, path, token.as_deref())?.continue_from;
        Ok(())
    })
}

/// Kills the hub and starts it again.
fn measure_restart(
    fleet: &mut LocalFleet,
    clusters: usize,
    apps: usize,
    pause: Duration,
    report: &mut Report,
) -> Result<(), Error> {
    eprintln!("hub: killing and restarting it");
    let (api, began) = (Api::new(&fleet.access()?, Vec::new())?, Instant::now());
    fleet.kill_hub();
    fleet.start_hub()?;
    fleet.wait_hub()?;
    poll("all applications are listed", pause, || Ok(list::<AppView>(&api, "apps")?.len() == apps))?;
    until("an apply is accepted", || apply(&api, "after-restart", "1m").map(|()| true))?;
    let serving = began.elapsed().as_secs_f64();
    eprintln!("hub: lists and applies after {serving:.1} s");
    report.against(&row(CASE, "restart until it lists and applies", "s", serving), "allowed: 10 s", 10.0);
    poll("all clusters are ready again", pause, || Ok(ready_clusters(&api)? == clusters))?;
    report.add(&row(CASE, "restart until all clusters are connected", "s", began.elapsed().as_secs_f64()));
    poll("all replicas are ready again", pause, || Ok(ready_apps(&api)? == apps + 1))?;
    report.add(&row(CASE, "restart until all replicas are reported", "s", began.elapsed().as_secs_f64()));
    Ok(())
}

fn apply(api: &Api, name: &str, cpu: &str) -> Result<(), Error> {
    let container = serde_json::json!({
        "name": "work", "command": ["work"], "resources": {"requests": {"cpu": cpu, "memory": "1Mi"}},
    });
    let manifest = testbed::app(name, &container, &serde_json::json!({"replicas": 1}));
    api.request::<Vec<Applied>>("apps", Some(manifest.to_string().as_bytes()))?;
    Ok(())
}

fn ready_apps(api: &Api) -> Result<usize, Error> {
    Ok(list::<AppView>(api, "apps")?.iter().filter(|app| app.replicas_ready == 1).count())
}

fn ready_clusters(api: &Api) -> Result<usize, Error> {
    let clusters: List<ClusterView> = api.request("clusters", None)?;
    Ok(clusters.items.iter().filter(|cluster| cluster.status == ClusterStatus::Ready).count())
}

fn page<T: DeserializeOwned>(api: &Api, path: &str, token: Option<&str>) -> Result<List<T>, Error> {
    Ok(api.request(&format!("{path}?limit={PAGE_ITEMS}&continue={}", token.unwrap_or_default()), None)?)
}

/// Reads a whole list, page by page.
fn list<T: DeserializeOwned>(api: &Api, path: &str) -> Result<Vec<T>, Error> {
    let mut all = page(api, path, None)?;
    while let Some(token) = all.continue_from {
        let next = page(api, path, Some(&token))?;
        all.items.extend(next.items);
        all.continue_from = next.continue_from;
    }
    Ok(all.items)
}

fn until(description: &str, holds: impl Fn() -> Result<bool, Error>) -> Result<(), Error> {
    poll(description, Duration::from_millis(POLL_MS), holds)
}

/// Polls until a condition holds. An error counts as «not yet», because the hub may be starting.
fn poll(description: &str, pause: Duration, holds: impl Fn() -> Result<bool, Error>) -> Result<(), Error> {
    let began = Instant::now();
    loop {
        match holds() {
            Ok(true) => return Ok(()),
            last if began.elapsed() > WAIT_MAX => {
                let error = last.err().map_or_else(String::new, |error| format!(": {error}"));
                return Err(
                    format!("waited {} s in vain until {description}{error}", WAIT_MAX.as_secs()).into()
                );
            }
            _ => std::thread::sleep(pause),
        }
    }
}

/// Makes one request for each number. Returns their latencies in milliseconds, sorted.
fn latencies(
    numbers: std::ops::Range<usize>,
    mut request: impl FnMut(usize) -> Result<(), Error>,
) -> Result<Vec<f64>, Error> {
    let mut times = Vec::new();
    for number in numbers {
        let began = Instant::now();
        request(number)?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    times.sort_by(f64::total_cmp);
    Ok(times)
}

/// Returns a percentile of sorted values, by the nearest rank.
fn quantile(sorted: &[f64], percent: usize) -> f64 {
    sorted.get((sorted.len() * percent).div_ceil(100).saturating_sub(1)).copied().unwrap_or(f64::NAN)
}
