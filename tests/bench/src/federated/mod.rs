//! `federated`: sites learn the load forecaster in rounds of secure aggregation, against training in one place,
//! training alone, and simple forecasts.
//!
//! A loss is the pinball loss of P50 and P95 on days 8 to 10, as a multiple of that of each node's best simple
//! forecast in hindsight. A ratio is the median over the sites of their own ratios.

mod fleet;
mod sites;

use std::path::PathBuf;

use codeco_learning::LOAD_STEP_MS_DEFAULT;
use codeco_learning::dataset::Dataset;
use codeco_learning::forecaster::Forecaster;
use codeco_training::{Training, TrainingConfig, run_job};

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples};
use crate::testbed::Error;
use fleet::{Case, Fleet, Run, site_with};
use sites::{SIX_HOURS, SiteData, WEEK, read_sites};

/// Number of further sites that have only six hours of data.
const YOUNG_SITES: usize = 20;
/// Training steps in one place. A hub takes 600, which would make a weaker reference.
const CENTRAL_STEPS: u32 = 2_000;
/// A site loses if its loss is above this multiple of the reference's.
const LOSES_ABOVE: f64 = 1.05;

/// Options of `federated`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder with traces `NAME-cpu.csv` of ten days or more, as for `forecast`.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Numbers of sites. `--check` needs the default.
    #[arg(long, default_value = "20,50", value_delimiter = ',', value_parser = clap::value_parser!(u16).range(9..=200))]
    sites: Vec<u16>,
    /// Intervals of half an hour, each with a round.
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    rounds: u64,
}

/// Returns `work` of each item, done on all cores.
fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let start = |part: &'_ [T]| part.iter().map(&work).collect::<Vec<R>>();
        let parts = items.chunks(items.len().div_ceil(cores).max(1));
        let threads: Vec<_> = parts.map(|part| scope.spawn(move || start(part))).collect();
        let join = |thread: std::thread::ScopedJoinHandle<'_, Vec<R>>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        threads.into_iter().flat_map(join).collect()
    })
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let most = options.sites.iter().copied().max().map_or(0, usize::from);
    let all = read_sites(data_folder(options.data.as_deref())?, seed, most + YOUNG_SITES)?;
    let old = &all[..most];
    let alone = in_parallel(old, |data| {
        run_job(site_with(data, WEEK, &mut fastrand::Rng::with_seed(seed)).poll_job()?.1)
    });
    let mut report = Report::new("federated", seed, options.rounds, "sites of four nodes", bars);
    for count in options.sites.iter().copied().map(usize::from) {
        let fleet = Fleet { old: &old[..count], alone: &alone[..count], young: &[] };
        let young = &all[count..count + YOUNG_SITES];
        let cases = [Case::Hub, Case::NoHub, Case::Reversing, Case::Random];
        let runs = in_parallel(&cases, |case| {
            let young = if *case == Case::Hub { young } else { &[] };
            Fleet { young, ..fleet }.run(*case, options.rounds, seed).map_err(|error| error.to_string())
        });
        let runs = runs.into_iter().collect::<Result<Vec<_>, _>>()?;
        let mut table = Table { report: &mut report, fleet: Fleet { young, ..fleet } };
        table.add_losses(&runs[0], &runs[1], in_one_place(fleet.old, seed).as_ref());
        table.add_young(&runs[0]);
        table.add_poisoned([("reversing", &runs[2]), ("random", &runs[3])]);
        table.add_costs(&runs[1]);
    }
    Ok(report)
}

/// Trains on all examples of all sites.
fn in_one_place(sites: &[SiteData], seed: u64) -> Option<Forecaster> {
    let mut train = Vec::new();
    let mut validation = Vec::new();
    for site in sites {
        let mut dataset = Dataset::new(LOAD_STEP_MS_DEFAULT);
        site.fill(&mut dataset, WEEK);
        let (older, newest) = dataset.split(5);
        train.extend(older);
        validation.extend(newest);
    }
    let config = TrainingConfig { seed, steps: CENTRAL_STEPS, ..TrainingConfig::default() };
    let mut training = Training::new(config, &train, validation.into());
    training.run(CENTRAL_STEPS);
    training.finish()
}

/// The rows for one number of sites.
struct Table<'a> {
    report: &'a mut Report,
    fleet: Fleet<'a>,
}

type Score = fn(&SiteData, Option<&Forecaster>) -> f64;

fn scores(sites: &[SiteData], models: &[Option<Forecaster>], score: Score) -> Vec<f64> {
    let pairs: Vec<_> = sites.iter().zip(models).collect();
    in_parallel(&pairs, |(site, model)| score(site, model.as_ref()))
}

impl Table<'_> {
    fn row(&self, case: &str, metric: &'static str, unit: &'static str, values: Vec<f64>) -> Samples {
        Samples { case: format!("{} sites, {case}", self.fleet.old.len()), metric, unit, values }
    }

    fn add(&mut self, case: &str, losses: &[f64]) {
        self.report.add(&self.row(case, "loss", "ratio", losses.to_vec()));
    }

    /// Adds a row against a reference, and one for each site that loses.
    fn compare(&mut self, sites: &[SiteData], (case, ours): (&str, &[f64]), (name, theirs): (&str, &[f64])) {
        let row = self.row(case, "loss", "ratio", ours.to_vec());
        self.report.compare(&row, &Samples { case: name.to_owned(), values: theirs.to_vec(), ..row.clone() });
        for (site, (ours, theirs)) in sites.iter().zip(ours.iter().zip(theirs)) {
            if ours / theirs > LOSES_ABOVE {
                let case = format!("  {} loses", site.name);
                self.report.against(&Samples { case, values: vec![*ours], ..row.clone() }, name, *theirs);
            }
        }
    }

    fn add_rounds(&mut self, case: &str, run: &Run) {
        #[allow(clippy::cast_precision_loss)]
        let share = 100.0 * run.rounds.0 as f64 / run.rounds.1 as f64;
        self.report.add(&self.row(case, "rounds with a result", "%", vec![share]));
    }

    fn add_losses(&mut self, hub: &Run, no_hub: &Run, central: Option<&Forecaster>) {
        let Fleet { old, alone, .. } = self.fleet;
        let in_one_place = in_parallel(old, |site| site.score(central));
        self.add("simple forecast", &in_parallel(old, |site| site.score_simple(WEEK)));
        self.add("alone", &scores(old, alone, SiteData::score));
        self.add("in one place", &in_one_place);
        for (case, run) in [("with a hub", hub), ("no hub, half of the rounds cut", no_hub)] {
            self.compare(
                old,
                (case, &scores(old, &run.shared, SiteData::score)),
                ("in one place", &in_one_place),
            );
            self.add_rounds(case, run);
        }
        self.add("gate without a model", &in_parallel(old, |site| site.score_gated(None)));
        self.add("gate with the site's choice", &scores(old, &hub.chosen, SiteData::score_gated));
    }

    fn add_young(&mut self, hub: &Run) {
        let young = self.fleet.young;
        let models = &hub.chosen[self.fleet.old.len()..];
        let simple = in_parallel(young, |site| site.score_simple(SIX_HOURS));
        let federated = scores(young, models, SiteData::score);
        let reference = ("six hours of data, simple forecast", simple.as_slice());
        self.compare(young, ("six hours of data, federated", &federated), reference);
        self.add(
            "six hours of data, gate without a model",
            &in_parallel(young, |site| site.score_gated(None)),
        );
        self.add("six hours of data, gate", &scores(young, models, SiteData::score_gated));
    }

    /// The first site is the poisoned one, and is left out.
    fn add_poisoned(&mut self, runs: [(&str, &Run); 2]) {
        let honest = &self.fleet.old[1..];
        let ways: [(&str, Score); 2] =
            [("model by itself", SiteData::score), ("through the gate", SiteData::score_gated)];
        for (way, score) in ways {
            let alone = scores(honest, &self.fleet.alone[1..], score);
            for (poison, run) in runs {
                let ours = scores(honest, &run.chosen[1..], score);
                let ratios = ours.iter().zip(&alone).map(|(ours, alone)| ours / alone);
                let worst = ratios.max_by(f64::total_cmp).into_iter().collect();
                let row = self.row(&format!("{poison} member, {way}"), "loss, worst site", "ratio", worst);
                self.report.against(&row, &format!("alone, {way}"), 1.0);
            }
        }
        for (poison, run) in runs {
            let case = format!("{poison} member, shared model");
            self.add(&case, &scores(honest, &run.shared[1..], SiteData::score));
            self.add_rounds(&case, run);
        }
    }

    fn add_costs(&mut self, run: &Run) {
        let case = "a round, for each site in it";
        let kilobytes = run.costs.iter().map(|(bytes, _)| bytes / 1e3).collect();
        self.report.add(&self.row(case, "sent and received", "kB", kilobytes));
        self.report.add(&self.row(case, "time", "ms", run.costs.iter().map(|(_, ms)| *ms).collect()));
        self.report.add(&self.row(case, "of it training", "ms", vec![run.training.as_secs_f64() * 1e3]));
    }
}
