//! The lead's forecast evaluator: forecasts each node's load, compares the forecasts with the actual load,
//! and decides whether placement may use them.
//!
//! A step is the time unit of load data. Each node publishes a summary of its last steps, and a forecast
//! covers the next `HORIZON` steps. A round is all forecasts made in one step, and a loss is a forecast's
//! error. Baselines are simple forecasts that need no training.
//!
//! A node's forecast comes from its [gates](crate::gate), which mix the baselines and the active model. It
//! counts for placement while a model is active, or once the gates have a day's record of their own.
//!
//! The evaluator holds at most two models: the active one and one on trial, which has no part in the gates. It
//! stores each forecast's input and recomputes a model's forecast once the outcome is known. A model is
//! evaluated only on forecasts from steps after it arrived.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod node;

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::ranking::advice::Peak;
use codeco_protocol::gossip::{FULL_LOAD, GateFact, GateState, HORIZON, LoadFact, LossPpm, ModelFact};
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_protocol::units::WallTime;

use super::baseline::BaselineLosses;
use super::forecaster::Forecaster;
use super::gate::{CANDIDATES, Mixture, candidate_names};
use super::history::SEASON;
use super::input::ForecastInput;
use super::record::{COVERAGE_KEEP, COVERAGE_PROMOTE, ROUNDS_MAX, ROUNDS_MIN, TrackRecord, Verdict};
use node::NodeGates;

/// Maximum number of nodes whose forecasts are evaluated. For further nodes, all candidates weigh the same.
pub const EVALUATED_NODES_MAX: usize = 256;
/// Number of rounds after which forecasts count without a model: a whole day, with its busy and quiet hours.
const PROVING_ROUNDS: u64 = SEASON;
/// Number of candidates whose weights are published.
const WEIGHTS_SHOWN: usize = 3;
/// Maximum age of a summary, in steps; a node with an older one gets no forecast.
const FRESH_STEPS: u64 = 2;
/// Number of steps that a round waits for late nodes.
const GRACE_STEPS: u64 = 2;
/// A summary dated more than this many steps ahead is invalid.
const AHEAD_STEPS_MAX: u64 = 2;

/// Mode of load forecasting.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum Learning {
    /// Do not measure, publish, train or forecast.
    Off,
    /// Make and evaluate forecasts, but never use them for placement.
    Shadow,
    /// Use forecasts for placement once they have proved themselves.
    #[default]
    On,
}

/// Kind of an event for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EvaluatorNote {
    /// A model became active.
    Active,
    /// The active model was rolled back.
    RolledBack,
    /// Forecasts began to count without a model.
    BaselinesActive,
    /// Forecasts without a model ceased to count.
    BaselinesPaused,
    /// A model was rejected.
    Refused,
    /// A node published an invalid summary.
    InvalidSummary,
}

/// The way in which a model comes before the gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entrance {
    /// It must win a trial.
    Trial,
    /// An operator has ordered it, so it is active at once. It is rolled back like any other.
    Order,
}

/// Events, each with its kind and message.
type Notes = Vec<(EvaluatorNote, String)>;

/// A node's published load summary.
#[derive(Debug, Clone)]
pub struct NodeLoadSummary<'a> {
    /// The node.
    pub node: MemberId,
    /// The node's name, for messages.
    pub name: &'a str,
    /// The summary.
    pub fact: &'a LoadFact,
}

#[derive(Debug, Clone, PartialEq)]
struct TrackedModel {
    version: u64,
    model: Forecaster,
    /// Only forecasts made after this step are evaluated.
    after: u64,
    record: TrackRecord,
}

#[derive(Debug, Clone, PartialEq, Default)]
struct Node {
    // The newest step in the node's last accepted summary.
    newest: u64,
    /// `None` beyond [`EVALUATED_NODES_MAX`].
    gates: Option<Box<NodeGates>>,
    // Forecasts (CPU, memory) from that summary; `None` if it is stale.
    latest: Option<[Mixture; 2]>,
}

/// Makes and evaluates the load forecasts of one cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct ForecastEvaluator {
    learning: Learning,
    cluster: ClusterName,
    step_ms: u32,
    active: Option<TrackedModel>,
    trial: Option<TrackedModel>,
    /// The record of the gates' own forecasts.
    record: TrackRecord,
    /// True while that record lets forecasts count without a model.
    is_proven: bool,
    /// Highest model version accepted or rejected so far.
    highest_tried: u64,
    /// The entrance of the next model.
    entrance: Entrance,
    nodes: BTreeMap<MemberId, Node>,
    /// Nodes whose latest summary was invalid.
    distrusted: BTreeSet<MemberId>,
    // Time of the last change of state, or of a model's standing.
    since: WallTime,
    // The standing of the models, for operators.
    reason: String,
}

impl ForecastEvaluator {
    /// Creates an evaluator without a model or any load data.
    #[must_use]
    pub fn new(learning: Learning, cluster: ClusterName, step_ms: u32, now: WallTime) -> Self {
        let reason = match learning {
            Learning::Off => "learning is switched off",
            Learning::Shadow | Learning::On => "no hub has published a model yet",
        };
        Self {
            learning,
            cluster,
            step_ms,
            active: None,
            trial: None,
            record: TrackRecord::default(),
            is_proven: false,
            highest_tried: 0,
            entrance: Entrance::Trial,
            nodes: BTreeMap::new(),
            distrusted: BTreeSet::new(),
            since: now,
            reason: reason.into(),
        }
    }

    /// Announces the model that the next calls of [`Self::observe`] bring. Its version may be below one that was
    /// tried: a lead and a hub that are apart both go on counting.
    pub fn expect_model(&mut self, version: u64, entrance: Entrance) {
        self.highest_tried = version.saturating_sub(1);
        self.entrance = entrance;
    }

    /// Processes the current summaries and the latest model. Returns events for operators, in order.
    pub fn observe(
        &mut self,
        now: WallTime,
        summaries: &[NodeLoadSummary<'_>],
        model: Option<&ModelFact>,
    ) -> Notes {
        let mut notes = Vec::new();
        if self.learning == Learning::Off {
            return notes;
        }
        let step = now.0 / u64::from(self.step_ms.max(1));
        if let Some(fact) = model {
            self.handle_model(now, step, fact, &mut notes);
        }
        self.nodes.retain(|node, _| summaries.iter().any(|summary| summary.node == *node));
        self.distrusted.retain(|node| summaries.iter().any(|summary| summary.node == *node));
        for summary in summaries {
            self.handle_summary(now, step, summary, &mut notes);
        }
        self.complete_rounds(step);
        self.judge_models(now, &mut notes);
        self.judge_gates(now, &mut notes);
        notes
    }

    fn handle_model(&mut self, now: WallTime, step: u64, fact: &ModelFact, notes: &mut Notes) {
        // A newer model replaces the one on trial only after that one has had enough rounds.
        let is_trial_evaluated = self.entrance == Entrance::Order
            || self.trial.as_ref().is_none_or(|trial| trial.record.len() >= ROUNDS_MIN);
        // Ignore a model that was already tried, has no weights (`artefact`), or must wait for the trial.
        if fact.version <= self.highest_tried || fact.artefact.is_empty() || !is_trial_evaluated {
            return;
        }
        self.highest_tried = fact.version;
        let entrance = std::mem::replace(&mut self.entrance, Entrance::Trial);
        if fact.step_ms != self.step_ms {
            let (theirs, ours) = (fact.step_ms, self.step_ms);
            let message =
                format!("model {} is refused: step: found {theirs} ms, expected {ours} ms", fact.version);
            notes.push((EvaluatorNote::Refused, message));
            return;
        }
        match Forecaster::decode(fact) {
            Ok(model) => {
                let version = fact.version;
                self.trial =
                    Some(TrackedModel { version, model, after: step, record: TrackRecord::default() });
                if entrance == Entrance::Order && self.learning == Learning::On {
                    self.active = self.trial.take();
                    let reason = format!("model {version} is active: an operator has ordered it");
                    notes.push((EvaluatorNote::Active, reason.clone()));
                    self.set_reason(now, reason);
                } else if self.active.is_none() {
                    self.set_reason(now, format!("model {version} is on trial"));
                }
            }
            Err(error) => {
                notes.push((EvaluatorNote::Refused, format!("model {} is refused: {error}", fact.version)));
            }
        }
    }

    fn handle_summary(&mut self, now: WallTime, step: u64, summary: &NodeLoadSummary<'_>, notes: &mut Notes) {
        let fact = summary.fact;
        let parse_inputs =
            || Some([ForecastInput::from_series(&fact.cpu)?, ForecastInput::from_series(&fact.memory)?]);
        let checked = match fact.check() {
            Err(error) => Err(error.to_string()),
            Ok(()) if fact.step_ms != self.step_ms => {
                Err(format!("step: found {} ms, expected {} ms", fact.step_ms, self.step_ms))
            }
            Ok(()) if fact.newest > step + AHEAD_STEPS_MAX => {
                Err(format!("newest: found step {}, expected at most {step}, which is now", fact.newest))
            }
            Ok(()) => parse_inputs().ok_or_else(|| "window: of the wrong length".to_owned()),
        };
        let inputs = match checked {
            Ok(inputs) => inputs,
            Err(error) => {
                self.nodes.remove(&summary.node);
                if self.distrusted.insert(summary.node) {
                    let why = format!("the summary of node {} is nonsense: {error}", summary.name);
                    let message = format!("{why}; it gets no forecast until it publishes a valid summary");
                    notes.push((EvaluatorNote::InvalidSummary, message));
                    self.roll_back(now, &why, notes);
                }
                return;
            }
        };
        self.distrusted.remove(&summary.node);
        let node = self.nodes.entry(summary.node).or_default();
        if fact.newest + FRESH_STEPS < step {
            node.latest = None;
            return;
        }
        // The summary has no new step.
        if fact.newest <= node.newest && node.latest.is_some() {
            return;
        }
        self.forecast(summary.node, fact.newest, inputs);
    }

    /// Scores the node's forecasts that have come due, and makes the next.
    fn forecast(&mut self, id: MemberId, newest: u64, inputs: [ForecastInput; 2]) {
        let kept = self.nodes.get_mut(&id).and_then(|node| node.gates.take());
        let is_evaluated = kept.is_some()
            || self.nodes.values().filter(|node| node.gates.is_some()).count() < EVALUATED_NODES_MAX;
        let mut gates = kept.unwrap_or_default();
        for due in gates.take_due(newest, &inputs) {
            self.record.add(Some(&due.forecast), &due.outcome);
            for tracked in self.active.iter_mut().chain(&mut self.trial) {
                if due.outcome.made_at > tracked.after {
                    tracked.record.add(tracked.model.forecast(&due.input).as_ref(), &due.outcome);
                }
            }
        }
        let latest = gates.forecast(newest, inputs, self.active.as_ref().map(|active| &active.model));
        self.nodes.insert(id, Node { newest, gates: is_evaluated.then_some(gates), latest: Some(latest) });
    }

    /// Completes each round whose horizon and grace period have passed.
    fn complete_rounds(&mut self, step: u64) {
        let complete = step.saturating_sub(HORIZON as u64 + GRACE_STEPS);
        self.record.complete(complete);
        for tracked in self.active.iter_mut().chain(&mut self.trial) {
            tracked.record.complete(complete);
        }
    }

    /// Decides whether the gates' record lets forecasts count without a model.
    fn judge_gates(&mut self, now: WallTime, notes: &mut Notes) {
        let has_record = self.record.completed() >= PROVING_ROUNDS;
        let Some(summary) = self.record.summary(ROUNDS_MAX).filter(|_| has_record) else { return };
        let drift = summary.drift(if self.is_proven { COVERAGE_KEEP } else { COVERAGE_PROMOTE });
        let counted = self.counts();
        self.is_proven = drift.is_none();
        if self.counts() == counted {
            return;
        }
        self.since = now;
        notes.push(match drift {
            Some(why) => (EvaluatorNote::BaselinesPaused, format!("forecasts no longer count: {why}")),
            None => {
                let percent = summary.coverage * 100.0;
                let why = format!("their P95 has covered {percent:.0} % of recent loads");
                (EvaluatorNote::BaselinesActive, format!("forecasts count without a model: {why}"))
            }
        });
    }

    /// Rolls back an active model that fails, and promotes a trial model that wins.
    fn judge_models(&mut self, now: WallTime, notes: &mut Notes) {
        // An ordered model has no record yet, and a few rounds are too few to condemn it.
        let judged = self.active.as_ref().filter(|active| active.record.len() >= ROUNDS_MIN);
        if let Some(why) = judged.and_then(|active| active.record.failure()) {
            self.roll_back(now, &why, notes);
        }
        let Some(trial) = &self.trial else { return };
        let why = match trial.record.judge_trial() {
            Verdict::Wins(why) => why,
            Verdict::Inconclusive(why) | Verdict::Loses(why) => {
                if self.active.is_none() && trial.record.len() >= ROUNDS_MIN {
                    self.reason = format!("model {} does not win: {why}", trial.version);
                }
                return;
            }
        };
        if self.learning == Learning::Shadow {
            self.reason =
                format!("model {} would be active, but learning is kept in shadow here", trial.version);
            return;
        }
        // To replace an active model, the trial model also needs a lower recent loss.
        let recent_loss =
            |tracked: &TrackedModel| tracked.record.summary(ROUNDS_MIN).map(|summary| summary.loss);
        let is_better = match (&self.active, recent_loss(trial)) {
            (None, _) => true,
            (Some(active), Some(trial_loss)) => {
                recent_loss(active).is_some_and(|active_loss| trial_loss < active_loss)
            }
            (Some(_), None) => false,
        };
        if is_better && let Some(trial) = self.trial.take() {
            notes.push((EvaluatorNote::Active, format!("model {} is active: {why}", trial.version)));
            self.set_reason(now, format!("model {} wins: {why}", trial.version));
            self.active = Some(trial);
        }
    }

    fn roll_back(&mut self, now: WallTime, why: &str, notes: &mut Notes) {
        // The trial model's record predates the rollback, so it no longer proves anything.
        if let Some(trial) = &mut self.trial {
            trial.record = TrackRecord::default();
        }
        let Some(mut active) = self.active.take() else { return };
        notes.push((EvaluatorNote::RolledBack, format!("model {} is rolled back: {why}", active.version)));
        self.set_reason(now, format!("model {} was rolled back: {why}", active.version));
        // Without another candidate, the rolled-back model goes on trial again, with an empty record.
        if self.trial.is_none() {
            active.record = TrackRecord::default();
            active.after = now.0 / u64::from(self.step_ms.max(1));
            self.trial = Some(active);
        }
    }

    fn set_reason(&mut self, now: WallTime, reason: String) {
        self.since = now;
        self.reason = reason;
    }

    /// Returns `true` if placement uses the forecasts.
    fn counts(&self) -> bool {
        self.learning == Learning::On && (self.active.is_some() || self.is_proven)
    }

    fn state(&self) -> GateState {
        match (self.learning, &self.trial) {
            (Learning::Off, _) => GateState::Off,
            _ if self.counts() => GateState::Active,
            (_, Some(_)) => GateState::Shadow,
            (_, None) => GateState::NoModel,
        }
    }

    /// Returns the model's name and state for the decision log; empty if learning is off.
    #[must_use]
    pub fn label(&self) -> String {
        match (self.state(), &self.active, &self.trial) {
            (GateState::Off, ..) => String::new(),
            (_, Some(active), _) => format!("load-forecast/{}, active", active.version),
            (GateState::Active, None, Some(trial)) => {
                format!("load-forecast/{} on trial: baselines only, active", trial.version)
            }
            (GateState::Active, None, None) => "load-forecast: baselines only, active".into(),
            (_, None, Some(trial)) => {
                format!("load-forecast/{}, in shadow: it does not count", trial.version)
            }
            (_, None, None) => "load-forecast: no model yet".into(),
        }
    }

    /// Returns each node's peak, the highest load to plan for within the horizon, or `None` while forecasts do
    /// not count.
    #[must_use]
    pub fn peaks(&self, now: WallTime) -> Option<BTreeMap<MemberId, Peak>> {
        let step = now.0 / u64::from(self.step_ms.max(1));
        let fresh = self.nodes.iter().filter(|(_, node)| node.newest + FRESH_STEPS >= step);
        let peaks = fresh.filter_map(|(id, node)| {
            let [cpu, memory] = node.latest?.map(|mixture| f64::from(mixture.forecast.peak()));
            Some((*id, Peak { cpu, memory }))
        });
        self.counts().then(|| peaks.collect())
    }

    /// Names the heaviest candidates with their mean weights over all gates, as in `model 61 %, median 22 %`.
    fn weights_text(&self) -> Option<String> {
        let mut sums = [0.0; CANDIDATES];
        for mixture in self.nodes.values().flat_map(|node| node.latest.iter().flatten()) {
            sums.iter_mut().zip(mixture.weights).for_each(|(sum, weight)| *sum += weight);
        }
        let total = Some(sums.iter().sum::<f32>()).filter(|total| *total > 0.0)?;
        let mut percents: Vec<_> = candidate_names().zip(sums.map(|sum| 100.0 * sum / total)).collect();
        percents.sort_by(|a, b| b.1.total_cmp(&a.1));
        let shown = percents.iter().take(WEIGHTS_SHOWN).filter(|(_, percent)| *percent >= 1.0);
        Some(shown.map(|(name, percent)| format!("{name} {percent:.0} %")).collect::<Vec<_>>().join(", "))
    }

    /// Explains the state: the standing of the models, that of the baselines alone, and the weights.
    fn explanation(&self) -> String {
        let Some(summary) = self.record.summary(ROUNDS_MAX) else { return self.reason.clone() };
        let mut parts = vec![self.reason.clone()];
        let rounds = self.record.completed();
        if self.active.is_none() {
            parts.push(match (self.learning, summary.drift(COVERAGE_PROMOTE)) {
                (Learning::Shadow | Learning::Off, _) => "no forecast counts in shadow".into(),
                _ if self.is_proven => "the baselines count".into(),
                (_, Some(why)) if rounds >= PROVING_ROUNDS => format!("the baselines do not count: {why}"),
                _ => format!("the baselines count after {PROVING_ROUNDS} rounds, {rounds} so far"),
            });
        }
        parts.extend(self.weights_text().map(|weights| format!("weights: {weights}")));
        parts.join("; ")
    }

    /// Returns the gate's state for publishing.
    #[must_use]
    pub fn fact(&self) -> GateFact {
        // Hubs trust the version of an active gate, so a model on trial must not appear there.
        let shown = if self.counts() { self.active.as_ref() } else { self.trial.as_ref() };
        let trial = self.trial.as_ref().filter(|_| self.counts());
        let own = self.record.summary(ROUNDS_MAX);
        let losses = match shown {
            Some(shown) => shown.record.summary(ROUNDS_MAX).map(|it| losses(Some(it.loss), &it.baselines)),
            None => own.map(|own| losses(None, &own.baselines)),
        };
        // Coverage is the share of actual loads at or below the forecast 95th percentile, here in
        // thousandths.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let coverage = own.map_or(0, |own| (own.coverage * f64::from(FULL_LOAD)) as u16);
        let rounds = shown.map_or(&self.record, |shown| &shown.record).len();
        let mut reason = self.explanation();
        // Bound the length of the gossiped text.
        reason.truncate(reason.floor_char_boundary(280));
        GateFact {
            cluster: self.cluster.clone(),
            state: self.state(),
            version: shown.map_or(0, |shown| shown.version),
            trial: trial.map(|trial| trial.version),
            since: self.since,
            reason,
            rounds: u32::try_from(rounds).unwrap_or(u32::MAX),
            losses: losses.unwrap_or_default(),
            coverage,
        }
    }
}

/// Returns the known losses of a model and of the baselines, in millionths.
#[must_use]
pub fn losses(model: Option<f64>, baselines: &BaselineLosses) -> Vec<LossPpm> {
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let ppm = |loss: f64| (loss * 1e6).round().clamp(0.0, f64::from(u32::MAX)) as u32;
    let named = candidate_names().zip(std::iter::once(model).chain(*baselines));
    named.filter_map(|(name, loss)| Some((name.to_owned(), ppm(loss?)))).collect()
}

#[cfg(test)]
mod tests;
