//! `carbon`: energy and carbon of three sites over a day of work, under `Greenness` and known schedulers.
//!
//! Servers are drawn from SPECpower results and zones from published yearly intensities, both in the folder
//! `CODECO_DATA`. The course of an intensity over the day is made up. `--live` repeats the first seeds on real
//! processes.

pub(crate) mod forecast;
mod live;
mod model;
mod world;

use std::path::PathBuf;

use codeco_protocol::messages::Profile;
use codeco_protocol::text;
use codeco_workloads::policies::{Curve, KubeScheduler, Peaks, Scorer};

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples, confidence};
use crate::testbed::Error;
use model::{Outcome, Placer};
use world::World;

/// Options of `carbon`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder of public data, with `power/SPECpower-full-results.csv` and `power/grid-emissions-factors-gcp.csv`.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Number of worlds.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(2..=10_000))]
    rounds: u64,
    /// Number of worlds to run on real fleets too. Four run at once, for two minutes.
    #[arg(long, default_value_t = 0, conflicts_with = "guessed")]
    live: usize,
    /// Put all sites in one zone, so that only waiting and efficient nodes save carbon.
    #[arg(long)]
    one_zone: bool,
    /// Forecast from earlier days, instead of knowing the next day.
    #[arg(long)]
    guessed: bool,
    /// Keep empty nodes awake.
    #[arg(long)]
    always_on: bool,
}

/// A metric's name, its unit, and its value in an outcome.
type Metric = (&'static str, &'static str, fn(&Outcome) -> f64);

const METRICS: [Metric; 2] = [("energy", "kWh", |it| it.kilowatt_hours), ("carbon", "kg", |it| it.kilograms)];

/// Returns the compared policies: the full `Greenness` first, then Peaks.
fn placers(world: &World, guesses: bool, seed: u64) -> [(&'static str, Placer); 6] {
    let models = world.fleet.curves().iter().map(Curve::model).collect();
    let kube = |scorer| Placer::Other(Box::new(KubeScheduler::new(scorer, seed)));
    let codeco = |profile, shifts| Placer::Codeco { profile, shifts, guesses };
    [
        ("Greenness", codeco(Profile::Greenness, true)),
        ("Peaks", Placer::Other(Box::new(Peaks::new(models)))),
        ("kube-scheduler", kube(Scorer::LeastAllocated)),
        ("kube-scheduler, MostAllocated", kube(Scorer::MostAllocated)),
        ("Latency", codeco(Profile::Latency, false)),
        ("Greenness without waiting or moving", codeco(Profile::Greenness, false)),
    ]
}

/// Reads the yearly intensity of each region, in g/kWh.
fn zone_means(options: &Options) -> Result<Vec<f64>, String> {
    let path = data_folder(options.data.as_deref())?.join("power/grid-emissions-factors-gcp.csv");
    let table = text::read_file(&path, 1 << 20).map_err(|error| format!("{}: {error}", path.display()))?;
    let tons = table.lines().filter_map(|line| text::decimal(text::cells(line).get(2)?));
    let means: Vec<f64> = tons.map(|tons| tons * 1e6).collect();
    if means.is_empty() {
        Err(format!("{}: no intensity in its third column", path.display()))
    } else {
        Ok(means)
    }
}

/// Returns the saving of each of `ours` against the outcome of the same world, in per cent.
fn savings(ours: &[Outcome], others: &[Outcome], figure: fn(&Outcome) -> f64) -> Vec<f64> {
    ours.iter().zip(others).map(|(ours, other)| 100.0 * (1.0 - figure(ours) / figure(other))).collect()
}

/// Runs every policy in every world.
///
/// # Errors
/// The data cannot be read, or a live fleet fails.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let (servers, means) =
        (crate::energy::servers(data_folder(options.data.as_deref())?)?, zone_means(options)?);
    let switches = [
        (options.one_zone, ", one zone"),
        (options.guessed, ", guessed forecasts"),
        (options.always_on, ", always on"),
    ];
    let setting: String = switches.into_iter().filter_map(|(is_on, text)| is_on.then_some(text)).collect();
    let mut report =
        Report::new("carbon", seed, options.rounds, &format!("3 sites of 3 servers{setting}"), bars);
    let (mut by_policy, mut to_live) = (<[(&str, Vec<Outcome>); 6]>::default(), Vec::new());
    for seed in seed..seed + options.rounds {
        let mut world = World::new(&servers, &means, options.one_zone, seed);
        world.fleet.is_always_on = options.always_on;
        for (results, (name, mut placer)) in by_policy.iter_mut().zip(placers(&world, options.guessed, seed))
        {
            results.0 = name;
            results.1.push(model::run(&world, &mut placer));
        }
        to_live.extend((to_live.len() < options.live).then_some(world));
    }
    let lived = live::run_all(&to_live)?;
    let [(_, ours), others @ ..] = &by_policy;
    for (name, theirs) in others {
        let row = |metric, unit, value| Samples {
            case: format!("Greenness, against {name}"),
            metric,
            unit,
            values: vec![value],
        };
        let names = [
            ("energy saved, mean", "energy saved, margin of 95 %"),
            ("carbon saved, mean", "carbon saved, margin of 95 %"),
        ];
        for ((.., figure), (mean_name, margin_name)) in METRICS.into_iter().zip(names) {
            let (mean, margin) = confidence(&savings(ours, theirs, figure));
            report.add(&row(mean_name, "%", mean));
            report.add(&row(margin_name, "%", margin));
        }
        let worse: Vec<f64> = ours
            .iter()
            .zip(theirs)
            .map(|(ours, other)| 1e6 * (ours.badly_served - other.badly_served))
            .collect();
        let (mean, margin) = confidence(&worse);
        report.against(
            &row("more work badly served, upper end of 95 %", "millionths", mean + margin),
            "allowed: 100 millionths",
            100.0,
        );
    }
    if !lived.is_empty() {
        for (metric, _, figure) in METRICS {
            let (peaks, row) = (&others[0].1, |case: &str, unit, values| Samples {
                case: case.to_owned(),
                metric,
                unit,
                values,
            });
            let (live, modelled) =
                (savings(&lived, peaks, figure), savings(&ours[..lived.len()], peaks, figure));
            // One different choice changes all later packing, so single worlds scatter around the model.
            let gaps: Vec<f64> = live.iter().zip(&modelled).map(|(live, modelled)| live - modelled).collect();
            let (gap, margin) = confidence(&gaps);
            report.add(&row("saved against Peaks, live, mean", "%", vec![confidence(&live).0]));
            report.add(&row("saved against Peaks, modelled, mean", "%", vec![confidence(&modelled).0]));
            report.against(
                &row("live, beside the model", "points", vec![gap.abs()]),
                "allowed: 3 points",
                3.0,
            );
            report.add(&row("live, beside the model, margin of 95 %", "points", vec![margin]));
            let each =
                row("live, beside the model, each world", "points", gaps.into_iter().map(f64::abs).collect());
            report.against(&each, "allowed: 3 points", 3.0);
        }
        let values = lived.iter().map(|outcome| 1e6 * outcome.badly_served).collect();
        report.add(&Samples { case: "live".into(), metric: "work badly served", unit: "millionths", values });
    }
    Ok(report)
}
