//! Training examples: a window of load that a node reported, and the load that followed it.
//!
//! Time is counted in numbered *steps* of `step_ms`. A node's *summary* holds its load in the last `WINDOW`
//! steps, and a forecast covers the next `HORIZON` steps.

use std::collections::{BTreeMap, VecDeque};

use codeco_protocol::gossip::{HORIZON, LoadFact, WINDOW};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::WallTime;

use crate::baseline::{BASELINES, BaselineLosses, baseline_losses};
use crate::forecaster::Forecaster;
use crate::input::ForecastInput;
use crate::loss::loss;

/// Maximum number of examples; the oldest are dropped first. About 4 MiB.
pub const EXAMPLES_MAX: usize = 20_000;
/// Minimum number of examples before training starts.
pub const EXAMPLES_MIN: usize = 300;
/// Maximum number of nodes whose summaries are used.
const NODES_MAX: usize = 4_096;

/// One example.
#[derive(Debug, Clone, Copy, PartialEq, bincode::Encode, bincode::Decode)]
pub struct Example {
    /// The load history that the forecast starts from.
    pub past: ForecastInput,
    /// The load that actually followed.
    pub actual: [f32; HORIZON],
}

/// The recent summaries of one node.
#[derive(Debug, Default)]
struct NodeHistory {
    // Number of the last step in the newest summary.
    newest: u64,
    // Windows that wait for the load that follows them: the number of the last step, then the windows of CPU
    // and of memory.
    pending: VecDeque<(u64, [ForecastInput; 2])>,
}

/// A bounded set of training examples, built from the load summaries of nodes.
#[derive(Debug)]
pub struct Dataset {
    step_ms: u32,
    nodes: BTreeMap<MemberId, NodeHistory>,
    /// Oldest first, each with the last step of its window.
    examples: VecDeque<(u64, Example)>,
    total_added: u64,
}

impl Dataset {
    /// Creates an empty set that accepts only summaries with this step length.
    #[must_use]
    pub fn new(step_ms: u32) -> Self {
        Self { step_ms, nodes: BTreeMap::new(), examples: VecDeque::new(), total_added: 0 }
    }

    /// Adds a summary. It is ignored if it is out of range, has another step length, or is not new.
    pub fn add_summary(&mut self, node: MemberId, fact: &LoadFact) {
        let is_full = self.nodes.len() >= NODES_MAX && !self.nodes.contains_key(&node);
        if is_full || fact.check().is_err() || fact.step_ms != self.step_ms {
            return;
        }
        let (Some(cpu), Some(memory)) =
            (ForecastInput::from_series(&fact.cpu), ForecastInput::from_series(&fact.memory))
        else {
            return;
        };
        let history = self.nodes.entry(node).or_default();
        if fact.newest <= history.newest {
            return;
        }
        history.newest = fact.newest;
        let latest = [cpu, memory];
        let mut complete = Vec::new();
        // A pending window becomes an example once the `HORIZON` steps after it have been reported.
        while let Some((last_step, pasts)) = history.pending.front().copied() {
            if last_step + HORIZON as u64 > fact.newest {
                break;
            }
            history.pending.pop_front();
            // Pair each pending window with the latest one of the same resource.
            for (past, latest) in pasts.into_iter().zip(&latest) {
                if let Some(actual) = actual_after(latest, last_step, fact.newest) {
                    complete.push((last_step, Example { past, actual }));
                }
            }
        }
        history.pending.push_back((fact.newest, latest));
        if history.pending.len() > HORIZON + 1 {
            history.pending.pop_front();
        }
        complete.into_iter().for_each(|(step, example)| self.add(step, example));
    }

    /// Adds an example whose window ends with `step`.
    pub fn add(&mut self, step: u64, example: Example) {
        if self.examples.len() == EXAMPLES_MAX {
            self.examples.pop_front();
        }
        self.examples.push_back((step, example));
        self.total_added += 1;
    }

    /// Returns `true` if there are enough examples, and half of them have come since `total_added` was `earlier`.
    #[must_use]
    pub fn is_worth_training(&self, earlier: u64) -> bool {
        self.total_added - earlier >= (self.len() / 2).max(EXAMPLES_MIN) as u64
    }

    /// Returns the time from the first load in the examples to the last; `None` without examples.
    #[must_use]
    pub fn window(&self) -> Option<(WallTime, WallTime)> {
        let steps = || self.examples.iter().map(|(step, _)| *step);
        let start_of = |step: u64| WallTime(step.saturating_mul(self.step_ms.into()));
        let first = steps().min()?.saturating_sub(WINDOW as u64 - 1);
        Some((start_of(first), start_of(steps().max()?.saturating_add(HORIZON as u64 + 1))))
    }

    /// Returns at most `count` examples with their steps, spread evenly over those from the index `from` on. Each is
    /// drawn from its own stretch, because a fixed stride could meet only one node or resource.
    pub fn dated_sample(&self, from: usize, count: usize) -> impl Iterator<Item = (u64, Example)> {
        let len = self.len().saturating_sub(from);
        let count = count.min(len);
        let mut rng = fastrand::Rng::with_seed(0);
        (0..count).map(move |it| self.examples[from + rng.usize(it * len / count..(it + 1) * len / count)])
    }

    /// Like [`Self::dated_sample`], without the steps.
    #[must_use]
    pub fn sample(&self, from: usize, count: usize) -> Vec<Example> {
        self.dated_sample(from, count).map(|(_, example)| example).collect()
    }

    /// Draws `count` examples at random, with repetition; none if there are none.
    #[must_use]
    pub fn draw(&self, count: usize, seed: u64) -> Vec<Example> {
        let mut rng = fastrand::Rng::with_seed(seed);
        (0..count).filter_map(|_| Some(self.examples[rng.choice(0..self.len())?].1)).collect()
    }

    /// Drops the histories of nodes that are gone. Their examples stay.
    pub fn retain_nodes(&mut self, is_present: impl Fn(MemberId) -> bool) {
        self.nodes.retain(|node, _| is_present(*node));
    }

    /// Returns the number of stored examples.
    #[must_use]
    pub fn len(&self) -> usize {
        self.examples.len()
    }

    /// Returns `true` if there are no examples.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.examples.is_empty()
    }

    /// Returns the total number of examples ever added.
    #[must_use]
    pub fn total_added(&self) -> u64 {
        self.total_added
    }

    /// Returns the number of nodes that have a history.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// Splits the examples into a training set and a validation set. The latter is the newest `1 / one_in` of
    /// them, so it follows the training set in time.
    #[must_use]
    pub fn split(&self, one_in: usize) -> (Vec<Example>, Vec<Example>) {
        let boundary = self.examples.len() - self.examples.len() / one_in.max(1);
        let mut examples = self.examples.iter().map(|(_, example)| *example);
        (examples.by_ref().take(boundary).collect(), examples.collect())
    }
}

/// Returns the load in the steps after `last_step`, taken from the window `latest`, which ends at step
/// `newest`. `None` if that window does not cover them.
fn actual_after(latest: &ForecastInput, last_step: u64, newest: u64) -> Option<[f32; HORIZON]> {
    // The wanted steps begin at `last_step + 1`. Count back to it from `newest`, which has the index
    // `WINDOW - 1`.
    let steps_before_newest = usize::try_from(newest.checked_sub(last_step + 1)?).ok()?;
    let first = (WINDOW - 1).checked_sub(steps_before_newest)?;
    latest.window.get(first..first + HORIZON)?.try_into().ok()
}

/// Returns the mean loss (forecast error) of a model.
#[must_use]
pub fn mean_loss(model: &Forecaster, examples: &[Example]) -> f64 {
    #[allow(clippy::cast_precision_loss)]
    let count = examples.len().max(1) as f64;
    // The first value that `loss` returns is the loss itself.
    let total_loss: f64 = examples
        .iter()
        .map(|example| model.forecast(&example.past).map_or(f64::NAN, |f| loss(&f, &example.actual).0))
        .sum();
    total_loss / count
}

/// Returns the mean loss of each baseline: a simple forecast such as the last value. It is `None` for one that
/// cannot forecast every example.
#[must_use]
pub fn mean_baseline_losses(examples: &[Example]) -> BaselineLosses {
    #[allow(clippy::cast_precision_loss)]
    let count = examples.len().max(1) as f64;
    let mut means = [Some(0.0); BASELINES.len()];
    for example in examples {
        for (mean, loss) in means.iter_mut().zip(baseline_losses(&example.past, &example.actual)) {
            *mean = mean.zip(loss).map(|(mean, loss)| mean + loss / count);
        }
    }
    means
}

#[cfg(test)]
mod tests {
    use codeco_protocol::gossip::LoadSeries;

    use super::*;
    use crate::testing::assert_close;

    /// Returns a summary whose load in thousandths is the step.
    fn summary(newest: u16) -> LoadFact {
        let cpu = LoadSeries { window: (newest - 23..=newest).collect(), season: vec![], mean: 0, median: 0 };
        LoadFact { step_ms: 600, newest: newest.into(), memory: cpu.clone(), cpu }
    }

    /// Returns the examples of a node that reports from step 100 to `last`.
    fn ramp(last: u16) -> Dataset {
        let mut dataset = Dataset::new(600);
        for newest in 100..=last {
            dataset.add_summary(MemberId(1), &summary(newest));
        }
        dataset
    }

    #[test]
    fn window_becomes_an_example_once_its_whole_horizon_is_reported() {
        assert!(ramp(111).is_empty());
        let dataset = ramp(112);
        assert_eq!(dataset.window(), Some((WallTime(77 * 600), WallTime(113 * 600))));
        let examples = dataset.sample(0, 10);
        assert_eq!((examples.len(), examples[0].past.last(), examples[0].actual[0]), (2, 0.1, 0.101));
        // The last value is too low by 0.0065 on average, and its P95 is exact.
        assert_close(mean_baseline_losses(&examples)[0].unwrap(), 0.5 * 0.0065 / 2.0);
    }

    #[test]
    fn training_is_due_once_half_of_the_examples_and_at_least_300_are_new() {
        // Each step from 112 on adds two examples, which makes 300 and 800.
        for (last, earlier, is_due) in [(261, 0, true), (261, 1, false), (511, 400, true), (511, 401, false)]
        {
            assert_eq!(ramp(last).is_worth_training(earlier), is_due, "step {last}, {earlier} earlier");
        }
    }

    #[test]
    fn split_of_one_in_five_validates_on_the_newest_fifth() {
        let (train, validation) = ramp(116).split(5);
        assert_eq!((train.len(), validation.len(), validation[0].past.last()), (8, 2, 0.104));
    }

    #[test]
    fn summary_with_an_impossible_load_or_another_step_length_is_ignored() {
        let mut overloaded = summary(112);
        overloaded.cpu.window[0] = 60_000;
        for (fact, is_ignored) in
            [(summary(112), false), (overloaded, true), (LoadFact { step_ms: 1_200, ..summary(112) }, true)]
        {
            let mut dataset = ramp(111);
            dataset.add_summary(MemberId(1), &fact);
            assert_eq!(dataset.is_empty(), is_ignored, "{fact:?}");
        }
    }

    #[test]
    fn node_beyond_the_limit_is_ignored_until_others_have_left() {
        let (mut dataset, fact) = (Dataset::new(600), summary(100));
        (0..).take(NODES_MAX + 1).for_each(|node| dataset.add_summary(MemberId(node), &fact));
        assert_eq!(dataset.nodes(), NODES_MAX);
        dataset.add_summary(MemberId(0), &summary(112));
        assert_eq!(dataset.len(), 2, "a known node still counts");
        dataset.retain_nodes(|node| node == MemberId(1));
        dataset.add_summary(MemberId(9_999), &fact);
        assert_eq!((dataset.nodes(), dataset.len()), (2, 2));
    }

    #[test]
    fn full_dataset_drops_its_oldest_examples_and_goes_on_counting() {
        let (mut dataset, example) = (Dataset::new(600), ramp(112).sample(0, 1)[0]);
        (0..20_002).for_each(|step| dataset.add(step, example));
        let (oldest, _) = dataset.dated_sample(0, EXAMPLES_MAX).next().unwrap();
        assert_eq!((oldest, dataset.len(), dataset.total_added()), (2, 20_000, 20_002));
    }

    #[test]
    fn sample_takes_one_example_from_each_equal_stretch() {
        // The windows of the 100 examples end at the steps 100 to 149.
        let stretches: Vec<u64> = ramp(161).dated_sample(20, 8).map(|(step, _)| (step - 100) / 5).collect();
        assert_eq!(stretches, [2, 3, 4, 5, 6, 7, 8, 9]);
    }

    #[test]
    fn batch_repeats_examples_if_there_are_few_and_is_empty_without_any() {
        assert_eq!([112, 111].map(|last| ramp(last).draw(5, 1).len()), [5, 0]);
    }

    #[test]
    fn mean_loss_weighs_all_examples_alike() {
        let model = Forecaster::new(vec![0.0; crate::forecaster::WEIGHTS]).unwrap();
        let easy = ramp(112).sample(0, 1)[0];
        let hard = Example { actual: [0.9; HORIZON], ..easy };
        let [low, high] = [easy, hard].map(|example| mean_loss(&model, &[example]));
        assert!(low < high, "{low} {high}");
        assert_close(mean_loss(&model, &[easy, hard]), low.midpoint(high));
    }
}
