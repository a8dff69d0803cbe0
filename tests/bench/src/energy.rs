//! `energy`: energy use of a fleet of servers and single-board computers over several days, under our policy
//! and known ones.
//!
//! Servers are sampled from published SPECpower results, read from the folder in `CODECO_DATA` (not in this
//! repository). All policies get the same fleets and pods. Under every policy, empty nodes sleep and wake
//! instantly.
//!
//! A saving counts only if pods are served equally well. Work is badly served if it stays unplaced or exceeds
//! its node's capacity. Each of our policies is compared with each baseline, pairwise by seed, and must pass
//! three bars (thresholds): on the mean energy ratio, on the upper end of its confidence interval, and on the
//! upper end of the additional badly served work.

use std::path::PathBuf;

use codeco_protocol::messages::Profile;
use codeco_workloads::energy::{Fleet, Server, Totals, days, fleet, parse, run_policy};
use codeco_workloads::policies::{
    BestFit, Curve, DotProduct, KubeScheduler, Lead, Nomad, Peaks, Policy, Scorer, Sparrow, TwoChoices,
};

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples, confidence};

/// Pods per job under the Sparrow policy.
const SPARROW_TASKS: usize = 10;
/// Number of our own policies, which come first in [`policies`].
const OUR_POLICY_COUNT: usize = 2;

/// Options of `energy`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder of public data, with `power/SPECpower-full-results.csv`.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Number of fleets, each with its own pods.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(2..=1000))]
    rounds: u64,
    /// Servers per fleet.
    #[arg(long, default_value_t = 10)]
    servers: usize,
    /// Single-board computers per fleet.
    #[arg(long, default_value_t = 100)]
    boards: usize,
    /// Days to measure, after one warm-up day in which the fleet fills.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    days: u32,
    /// Maximum pod moves per hour.
    #[arg(long, default_value_t = 10)]
    moves: usize,
    /// Keep empty nodes awake.
    #[arg(long)]
    always_on: bool,
}

/// Returns all compared policies; the first [`OUR_POLICY_COUNT`] are ours.
fn policies(fleet: &Fleet, seed: u64) -> Vec<Box<dyn Policy>> {
    let curves = fleet.curves();
    let models = curves.iter().map(Curve::model).collect();
    vec![
        Box::new(Lead::new(Profile::Greenness, &curves).rebalancing()),
        Box::new(Lead::new(Profile::Greenness, &curves)),
        Box::new(Peaks::new(models)),
        Box::new(KubeScheduler::new(Scorer::LeastAllocated, seed)),
        Box::new(KubeScheduler::new(Scorer::MostAllocated, seed)),
        Box::new(KubeScheduler::new(Scorer::BalancedAllocation, seed)),
        Box::new(BestFit::default()),
        Box::new(DotProduct::default()),
        Box::new(Nomad::service(seed)),
        Box::new(TwoChoices::new(seed)),
        Box::new(Sparrow::new(SPARROW_TASKS, seed)),
    ]
}

/// A metric's name, its unit, and the function that computes it from the totals.
type Metric = (&'static str, &'static str, fn(&Totals) -> f64);

const METRICS: [Metric; 4] = [
    ("energy", "kWh", |totals| totals.energy),
    ("carbon dioxide", "kg", |totals| totals.carbon),
    ("asked without room", "%", |totals| totals.unplaced * 100.0),
    ("work beyond its node", "millionths", |totals| totals.overloaded * 1e6),
];

/// Reads the SPECpower results in the folder of public data.
pub(crate) fn servers(data: &std::path::Path) -> Result<Vec<Server>, String> {
    let path = data.join("power/SPECpower-full-results.csv");
    let bytes = std::fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    parse(&String::from_utf8_lossy(&bytes)).map_err(|error| format!("{}: {error}", path.display()))
}

/// Simulates every policy on every fleet.
///
/// # Errors
/// If the SPECpower results cannot be read.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Box<dyn std::error::Error>> {
    let results = servers(data_folder(options.data.as_deref())?)?;
    let sleep_mode = if options.always_on { "always on" } else { "asleep when empty" };
    let setting = format!(
        "{} servers, {} boards, {sleep_mode}, {} days, {} moves an hour",
        options.servers, options.boards, options.days, options.moves
    );
    let mut report = Report::new("energy", seed, u64::from(options.days), &setting, bars);
    let mut by_policy: Vec<(&'static str, Vec<Totals>)> = Vec::new();
    for (done, seed) in (seed..seed + options.rounds).enumerate() {
        if done % 10 == 0 {
            eprintln!("{done} of {} fleets are done", options.rounds);
        }
        let mut fleet = fleet(&results, options.servers, options.boards, seed);
        fleet.is_always_on = options.always_on;
        let days = days(&fleet, options.days, seed);
        for (index, mut policy) in policies(&fleet, seed).into_iter().enumerate() {
            if by_policy.len() <= index {
                by_policy.push((policy.name(), Vec::new()));
            }
            by_policy[index].1.push(run_policy(&fleet, &days, policy.as_mut(), options.moves));
        }
    }
    for (metric, unit, figure) in METRICS {
        let samples = by_policy.iter().map(|(policy, totals)| {
            let values = totals.iter().map(figure).collect();
            Samples { case: (*policy).to_owned(), metric, unit, values }
        });
        let samples: Vec<Samples> = samples.collect();
        for (index, policy_samples) in samples.iter().enumerate() {
            // `METRICS[0]` is the energy. Compare ours with that of Peaks, the first baseline, which is
            // designed to save energy.
            if index < OUR_POLICY_COUNT && metric == METRICS[0].0 {
                report.compare(policy_samples, &samples[OUR_POLICY_COUNT]);
            } else {
                report.add(policy_samples);
            }
        }
    }
    for (ours, totals) in &by_policy[..OUR_POLICY_COUNT] {
        for (other, other_totals) in &by_policy[OUR_POLICY_COUNT..] {
            // Mean and 95 % margin, in percent, of a figure that compares the two policies on the same seed.
            let paired = |figure_of_pair: fn(&Totals, &Totals) -> f64| {
                let pairs = totals.iter().zip(other_totals);
                confidence(
                    &pairs.map(|(ours, other)| 100.0 * figure_of_pair(ours, other)).collect::<Vec<f64>>(),
                )
            };
            let case = format!("{ours}, against {other}");
            let row = |metric, value| Samples { case: case.clone(), metric, unit: "%", values: vec![value] };
            let (energy_percent, margin) = paired(|ours, other| ours.energy / other.energy);
            report.against(&row("energy, mean", energy_percent), "allowed: 85 %", 85.0);
            report.add(&row("energy, lower end of 95 %", energy_percent - margin));
            report.against(&row("energy, upper end of 95 %", energy_percent + margin), "the other's", 100.0);
            let (worse, margin) = paired(|ours, other| ours.badly_served() - other.badly_served());
            // The factor converts percent to millionths.
            let worse = row("more work badly served, upper end of 95 %", (worse + margin) * 1e4);
            report.against(&Samples { unit: "millionths", ..worse }, "allowed: 100 millionths", 100.0);
        }
    }
    Ok(report)
}
