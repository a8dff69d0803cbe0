//! Runs the product's cores for the rounds of one case. Only the network and the poison are made here.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use codeco_federation::rehearsal::{Stage, rehearse};
use codeco_federation::{
    Answer, Call, JobId, ROUND_STEPS, SharedModel, Site, SiteConfig, Terms, Vote, is_summer, quantise,
};
use codeco_learning::LOAD_STEP_MS_DEFAULT;
use codeco_learning::forecaster::Forecaster;
use codeco_learning::job::Job;
use codeco_protocol::ids::ClusterName;
use codeco_training::run_job;

use super::sites::{SIX_HOURS, SiteData, WEEK};
use crate::testbed::Error;

const GROUP: &str = "fleet";
/// Neighbours of a lead on each side of the ring.
const NEIGHBOURS_EACH_SIDE: usize = 4;
/// One call in this many is lost, so that about a tenth of the sites drop out of each round.
const LOST_ONE_IN: u32 = 64;
/// The calls to a site up to the result: the invitation, a poll, four steps of the sum, and the result.
const CALLS_PER_ROUND: u32 = 7;
/// Length of the reversing member's update, as a multiple of an honest one.
const REVERSAL: f32 = 10.0;

/// The circumstances of a fleet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Case {
    Hub,
    /// Leads sum among their neighbours. Every second round is cut at a random step, before any site has its result.
    NoHub,
    /// With a hub, one member sends its update tenfold and reversed, which a sum may hide.
    Reversing,
    /// With a hub, one member sends random numbers.
    Random,
}

/// The end of a case.
pub(super) struct Run {
    /// For each site, the best shared model that it has seen.
    pub(super) shared: Vec<Option<Forecaster>>,
    /// For each site, the model that it puts before its gate.
    pub(super) chosen: Vec<Option<Forecaster>>,
    /// Rounds that gave a model, and all rounds.
    pub(super) rounds: (usize, usize),
    /// For each round that gave a model: its bytes and its milliseconds, for each site in its sums.
    pub(super) costs: Vec<(f64, f64)>,
    /// Time of one site's training in a round.
    pub(super) training: Duration,
}

struct Network {
    case: Case,
    rng: fastrand::Rng,
    poisoned: Option<ClusterName>,
    /// The difference that turns the poisoned member's honest update into its false one.
    poison: Vec<u32>,
    clip: f32,
    /// The number of calls to a site after which this round is cut.
    cut_after: Option<u32>,
    calls: BTreeMap<ClusterName, u32>,
    training: (Duration, u32),
}

impl Stage for Network {
    fn train(&mut self, site: &ClusterName, job: Job) -> Option<Forecaster> {
        let Job::Continue { weights, .. } = job.clone() else { return None };
        let began = Instant::now();
        let trained = run_job(job)?;
        self.training = (self.training.0 + began.elapsed(), self.training.1 + 1);
        if self.poisoned.as_ref() == Some(site) {
            let update: Vec<f32> = trained.values().iter().zip(weights).map(|(new, old)| new - old).collect();
            #[allow(clippy::cast_possible_truncation)]
            let reversed = |it: u32| ((it.cast_signed() as f32 * -(REVERSAL + 1.0)) as i32).cast_unsigned();
            let spoil = |it| if self.case == Case::Reversing { reversed(it) } else { self.rng.u32(..) };
            self.poison = quantise(&update, self.clip).into_iter().map(spoil).collect();
        }
        Some(trained)
    }

    fn delivers(&mut self, site: &ClusterName, call: &Call) -> bool {
        let calls = self.calls.entry(site.clone()).or_default();
        *calls += 1;
        let is_cut = self.cut_after.is_some_and(|after| *calls > after || matches!(call, Call::Result(_)));
        !is_cut && self.rng.u32(..LOST_ONE_IN) != 0
    }

    fn returns(&mut self, site: &ClusterName, mut answer: Answer) -> Option<Answer> {
        match &mut answer {
            _ if self.poisoned.as_ref() != Some(site) => {}
            Answer::Masked(vector) => {
                vector.iter_mut().zip(&self.poison).for_each(|(it, poison)| *it = it.wrapping_add(*poison));
            }
            Answer::Vote(vote) => *vote = if *vote == Vote::For { Vote::Against } else { Vote::For },
            _ => {}
        }
        Some(answer)
    }
}

/// Returns a site's core with the examples of its first `steps` steps.
pub(super) fn site_with(data: &SiteData, steps: usize, rng: &mut fastrand::Rng) -> Site {
    let config = SiteConfig { group: GROUP.to_owned(), step_ms: LOAD_STEP_MS_DEFAULT };
    let mut site = Site::new(config, std::array::from_fn(|_| rng.u8(..)));
    data.fill(site.dataset(), steps);
    site
}

/// The sites of a case.
#[derive(Clone, Copy)]
pub(super) struct Fleet<'a> {
    /// The sites with a week of data.
    pub(super) old: &'a [SiteData],
    /// The model of each, trained alone. It is the same in all cases, and so is trained once.
    pub(super) alone: &'a [Option<Forecaster>],
    /// Sites with six hours of data. They get results, and add nothing.
    pub(super) young: &'a [SiteData],
}

impl Fleet<'_> {
    #[allow(clippy::cast_precision_loss)]
    pub(super) fn run(&self, case: Case, intervals: u64, seed: u64) -> Result<Run, Error> {
        let mut rng = fastrand::Rng::with_seed(seed);
        let names =
            (0..self.old.len() + self.young.len()).map(|it| ClusterName::new(format!("site-{it:04}")));
        let names = names.collect::<Result<Vec<_>, _>>()?;
        let mut cores = Vec::new();
        for (data, alone) in self.old.iter().zip(self.alone) {
            let mut site = site_with(data, WEEK, &mut rng);
            site.poll_job();
            site.handle_trained(JobId::Alone, alone.clone());
            cores.push(site);
        }
        cores.extend(self.young.iter().map(|data| site_with(data, SIX_HOURS, &mut rng)));
        let mut sites: BTreeMap<ClusterName, Site> = names.iter().cloned().zip(cores).collect();
        let mut network = Network {
            case,
            rng: rng.fork(),
            poisoned: names.first().filter(|_| matches!(case, Case::Reversing | Case::Random)).cloned(),
            poison: Vec::new(),
            clip: 0.0,
            cut_after: None,
            calls: BTreeMap::new(),
            training: (Duration::ZERO, 0),
        };
        let mut at_hub = SharedModel::first();
        let mut costs = Vec::new();
        let mut begun = 0;
        for interval in 0..intervals {
            for (summer, invited) in summers(case, interval, &names) {
                let model = match &summer {
                    Some(lead) => sites[lead].shared().cloned().unwrap_or_else(SharedModel::first),
                    None => at_hub.clone(),
                };
                network.clip = model.clip();
                network.calls.clear();
                network.cut_after =
                    (case == Case::NoHub && begun % 2 == 1).then(|| rng.u32(..CALLS_PER_ROUND));
                begun += 1;
                let terms =
                    Terms { id: rng.u128(..), group: GROUP.into(), step_ms: LOAD_STEP_MS_DEFAULT, model };
                let began = Instant::now();
                let ended = rehearse(interval * ROUND_STEPS, terms, &invited, &mut sites, &mut network);
                let (outcome, bytes) = ended.ok_or("a message of a round cannot be decoded")?;
                let Ok(model) = outcome.result else { continue };
                let count = f64::from(model.sites);
                costs.push((bytes as f64 / count, began.elapsed().as_secs_f64() * 1e3 / count));
                at_hub = model;
            }
        }
        Ok(Run {
            shared: sites.values().map(|site| site.shared()?.forecaster()).collect(),
            chosen: sites.values().map(|site| Some(site.choice()?.model)).collect(),
            rounds: (costs.len(), begun),
            costs,
            training: network.training.0 / network.training.1.max(1),
        })
    }
}

/// Returns the rounds of an interval: the lead that sums, if no hub does, and the sites that it reaches.
fn summers(case: Case, interval: u64, ring: &[ClusterName]) -> Vec<(Option<ClusterName>, Vec<ClusterName>)> {
    if case != Case::NoHub {
        return vec![(None, ring.to_vec())];
    }
    let around = |index: usize| {
        let first = index + ring.len() - NEIGHBOURS_EACH_SIDE;
        let near: Vec<_> =
            ring.iter().cycle().skip(first).take(2 * NEIGHBOURS_EACH_SIDE + 1).cloned().collect();
        is_summer(interval, &ring[index], &near).then(|| (Some(ring[index].clone()), near))
    };
    (0..ring.len()).filter_map(around).collect()
}
