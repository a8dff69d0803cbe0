//! The sites of `federated`: four nodes each, with a week to learn from and three days that judge.

use std::ops::Range;
use std::path::Path;

use codeco_learning::baseline::{BASELINES, baselines};
use codeco_learning::dataset::{Dataset, Example, mean_loss};
use codeco_learning::forecaster::Forecaster;
use codeco_learning::gate::Gate;
use codeco_learning::loss::{Forecast, loss, quantile};
use codeco_learning::{HORIZON, WINDOW};

use crate::forecast::data::{Kind, read_sets};
use crate::forecast::replay::example;

const NODES_PER_SITE: usize = 4;
const DAY: usize = 288;
pub(super) const WEEK: usize = 7 * DAY;
pub(super) const SIX_HOURS: usize = DAY / 4;
const JUDGED_UNTIL: usize = 10 * DAY;

/// The loads of one site.
pub(super) struct SiteData {
    /// The trace, and the site's number.
    pub(super) name: String,
    /// For each node, the examples of all steps from [`WINDOW`] on.
    nodes: Vec<Vec<Example>>,
    /// The loss on the judged days of each node's best simple forecast in hindsight. All scores are multiples of it.
    reference: f64,
}

/// Makes `count` sites, from all traces in turn. Services that run out are dealt to further nodes in another order.
pub(super) fn read_sites(data: &Path, seed: u64, count: usize) -> Result<Vec<SiteData>, String> {
    let mut sites = Vec::new();
    for deal in 0.. {
        let mut dealt = Vec::new();
        for set in read_sets(data, seed.wrapping_add(deal))?.into_iter().filter(|set| set.kind == Kind::Trace)
        {
            if set.series.iter().any(|values| values.len() < JUDGED_UNTIL) {
                return Err(format!(
                    "{}: found fewer than {JUDGED_UNTIL} steps, expected ten days",
                    set.name
                ));
            }
            let groups = set.series.as_chunks::<NODES_PER_SITE>().0.iter();
            dealt.extend(groups.map(|nodes| (set.name.clone(), nodes.clone())));
        }
        if dealt.is_empty() {
            return Err(format!("{}: found no trace with sixteen services", data.display()));
        }
        fastrand::Rng::with_seed(seed).shuffle(&mut dealt);
        for (trace, nodes) in dealt {
            if sites.len() == count {
                return Ok(sites);
            }
            sites.push(SiteData::new(format!("{trace} {}", sites.len()), &nodes));
        }
    }
    Ok(sites)
}

/// The indices of the examples that lie wholly before `end`.
fn before(end: usize) -> Range<usize> {
    0..end - WINDOW - HORIZON + 1
}

fn judged(examples: &[Example]) -> &[Example] {
    &examples[WEEK - WINDOW..]
}

#[allow(clippy::cast_precision_loss)]
fn mean_of(examples: &[Example], forecasts: impl IntoIterator<Item = Forecast>) -> f64 {
    let losses = examples.iter().zip(forecasts).map(|(example, forecast)| loss(&forecast, &example.actual).0);
    losses.sum::<f64>() / examples.len() as f64
}

/// Returns the loss on `judges` of the baseline that is best on `known`, with the P95 of its errors there.
fn simple_loss(known: &[Example], judges: &[Example]) -> f64 {
    let medians = |examples: &[Example]| -> Vec<[[f32; HORIZON]; BASELINES.len()]> {
        let of = |example: &Example| {
            baselines(&example.past).map(|it| it.map_or([example.past.ewma(); HORIZON], |it| it.p50))
        };
        examples.iter().map(of).collect()
    };
    let (of_known, of_judges) = (medians(known), medians(judges));
    let losses = |baseline: usize| {
        let margins: [f32; HORIZON] = std::array::from_fn(|step| {
            let errors = known.iter().zip(&of_known).map(|(it, p50)| it.actual[step] - p50[baseline][step]);
            quantile(&errors.collect::<Vec<_>>(), 0.95)
        });
        let forecast = |medians: &[[f32; HORIZON]; BASELINES.len()]| {
            let p50 = medians[baseline];
            Forecast { p50, p95: std::array::from_fn(|step| p50[step] + margins[step]) }
        };
        (mean_of(known, of_known.iter().map(forecast)), mean_of(judges, of_judges.iter().map(forecast)))
    };
    (0..BASELINES.len()).map(losses).min_by(|a, b| a.0.total_cmp(&b.0)).map_or(f64::NAN, |best| best.1)
}

impl SiteData {
    fn new(name: String, nodes: &[Vec<f32>]) -> Self {
        let examples =
            |values: &Vec<f32>| (WINDOW..=JUDGED_UNTIL - HORIZON).map(|at| example(values, at)).collect();
        let nodes: Vec<Vec<Example>> = nodes.iter().map(examples).collect();
        let reference = nodes.iter().map(|node| simple_loss(judged(node), judged(node))).sum();
        Self { name, nodes, reference }
    }

    /// Adds the examples of the first `steps` steps, in the order in which a lead gets them.
    pub(super) fn fill(&self, dataset: &mut Dataset, steps: usize) {
        for index in before(steps) {
            self.nodes.iter().for_each(|node| dataset.add((index + WINDOW - 1) as u64, node[index]));
        }
    }

    fn relative(&self, loss_of: impl Fn(&[Example]) -> f64) -> f64 {
        self.nodes.iter().map(|node| loss_of(node)).sum::<f64>() / self.reference
    }

    /// Scores a model by itself.
    pub(super) fn score(&self, model: Option<&Forecaster>) -> f64 {
        self.relative(|node| model.map_or(f64::INFINITY, |model| mean_loss(model, judged(node))))
    }

    /// Scores the simple forecasts that were best in the first `steps` steps.
    pub(super) fn score_simple(&self, steps: usize) -> f64 {
        self.relative(|node| simple_loss(&node[before(steps)], judged(node)))
    }

    /// Scores what placement would use: gates that begin with the judged days, and mix the model with the baselines.
    pub(super) fn score_gated(&self, model: Option<&Forecaster>) -> f64 {
        self.relative(|node| {
            let mut gate = Gate::default();
            let forecast = |(step, it): (u64, &Example)| {
                gate.handle_step(step, &it.past, model.and_then(|model| model.forecast(&it.past))).forecast
            };
            mean_of(judged(node), (0..).zip(judged(node)).map(forecast))
        })
    }
}
