//! The lead's forecast evaluator: forecasts each node's load, compares the forecasts with the actual load,
//! and decides whether placement may use them.
//!
//! A step is the time unit of load data. Each node publishes a summary of its last steps, and a forecast
//! covers the next `HORIZON` steps. A round is all forecasts made in one step, and a loss is a forecast's
//! error. Baselines are simple forecasts that need no training. The gate lets placement use a model only
//! while it beats them.
//!
//! The evaluator holds at most two models: the active one and one on trial. It stores each forecast's input
//! and recomputes the forecast once the outcome is known. A model is evaluated only on forecasts from steps
//! after it arrived.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use codeco_placement::ranking::advice::Peak;
use codeco_protocol::gossip::{
    FULL_LOAD, GateFact, GateState, HORIZON, LoadFact, LossPpm, ModelFact, WINDOW,
};
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_protocol::units::WallTime;

use super::baseline::{BASELINES, baselines};
use super::forecaster::Forecaster;
use super::gate::{GateDecision, ROUNDS_MAX, ROUNDS_MIN, Round, TrackRecord};
use super::input::ForecastInput;
use super::loss::loss;

/// Maximum number of nodes whose forecasts are evaluated. Further nodes still get forecasts.
pub const EVALUATED_NODES_MAX: usize = 256;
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
    /// Use forecasts for placement while they beat the baselines.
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
    /// A model was rejected.
    Refused,
    /// A node published an invalid summary.
    InvalidSummary,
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
    /// Incomplete rounds, by the step in which their forecasts were made.
    open_rounds: BTreeMap<u64, Round>,
}

#[derive(Debug, Clone, PartialEq, Default)]
struct Node {
    // The newest step in the node's last accepted summary.
    newest: u64,
    /// Step and inputs (CPU, memory) of the forecasts whose outcome is not known yet.
    pending: VecDeque<(u64, [ForecastInput; 2])>,
    // Inputs (CPU, memory) from that summary; `None` if it is stale.
    latest: Option<[ForecastInput; 2]>,
}

/// Makes and evaluates the load forecasts of one cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct ForecastEvaluator {
    learning: Learning,
    cluster: ClusterName,
    step_ms: u32,
    active: Option<TrackedModel>,
    trial: Option<TrackedModel>,
    /// Highest model version accepted or rejected so far.
    highest_tried: u64,
    nodes: BTreeMap<MemberId, Node>,
    /// Nodes whose latest summary was invalid.
    distrusted: BTreeSet<MemberId>,
    // Time at which `set_reason` last changed the reason.
    since: WallTime,
    // The explanation of the gate's state, for operators.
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
            highest_tried: 0,
            nodes: BTreeMap::new(),
            distrusted: BTreeSet::new(),
            since: now,
            reason: reason.into(),
        }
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
        self.decide(now, &mut notes);
        notes
    }

    fn handle_model(&mut self, now: WallTime, step: u64, fact: &ModelFact, notes: &mut Notes) {
        // A newer model replaces the one on trial only after that one has had enough rounds.
        let is_trial_evaluated = self.trial.as_ref().is_none_or(|trial| trial.record.len() >= ROUNDS_MIN);
        // Ignore a model that was already tried, has no weights (`artefact`), or must wait for the trial.
        if fact.version <= self.highest_tried || fact.artefact.is_empty() || !is_trial_evaluated {
            return;
        }
        self.highest_tried = fact.version;
        if fact.step_ms != self.step_ms {
            let (theirs, ours) = (fact.step_ms, self.step_ms);
            let message =
                format!("model {} is refused: step: found {theirs} ms, expected {ours} ms", fact.version);
            notes.push((EvaluatorNote::Refused, message));
            return;
        }
        match Forecaster::decode(fact) {
            Ok(model) => {
                let (version, record, open_rounds) = (fact.version, TrackRecord::default(), BTreeMap::new());
                self.trial = Some(TrackedModel { version, model, after: step, record, open_rounds });
                if self.active.is_none() {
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
        let is_evaluated = self.nodes.contains_key(&summary.node) || self.nodes.len() < EVALUATED_NODES_MAX;
        let node = self.nodes.entry(summary.node).or_default();
        if fact.newest + FRESH_STEPS < step {
            node.latest = None;
            return;
        }
        // The summary has no new step.
        if fact.newest <= node.newest && node.latest.is_some() {
            return;
        }
        node.newest = fact.newest;
        node.latest = Some(inputs);
        if !is_evaluated {
            return;
        }
        // Score every pending forecast whose whole horizon has now been observed.
        while let Some((made_at, past_inputs)) = node.pending.front().copied() {
            if made_at + HORIZON as u64 > fact.newest {
                break;
            }
            node.pending.pop_front();
            for (past, current) in past_inputs.iter().zip(&inputs) {
                let Some(actual) = actual_load(current, made_at, fact.newest) else { continue };
                for tracked in self.active.iter_mut().chain(&mut self.trial) {
                    if made_at > tracked.after {
                        let round = tracked.open_rounds.entry(made_at).or_default();
                        add_to_round(round, &tracked.model, past, &actual);
                    }
                }
            }
        }
        node.pending.push_back((fact.newest, inputs));
        if node.pending.len() > HORIZON + 1 {
            node.pending.pop_front();
        }
    }

    /// Moves each round whose horizon and grace period have passed into its model's track record.
    fn complete_rounds(&mut self, step: u64) {
        let complete = step.saturating_sub(HORIZON as u64 + GRACE_STEPS);
        for tracked in self.active.iter_mut().chain(&mut self.trial) {
            while let Some(first) = tracked.open_rounds.first_entry()
                && *first.key() <= complete
            {
                tracked.record.push(first.remove());
            }
        }
    }

    /// Rolls back an active model that loses, and promotes a trial model that wins.
    fn decide(&mut self, now: WallTime, notes: &mut Notes) {
        // The argument of `evaluate` says whether the model is the active one.
        if let Some(active) = &self.active
            && let GateDecision::Loses(why) = active.record.evaluate(true)
        {
            self.roll_back(now, &why, notes);
        }
        let Some(trial) = &self.trial else { return };
        let verdict = trial.record.evaluate(false);
        let GateDecision::Wins(why) = verdict else {
            if self.active.is_none() && trial.record.len() >= ROUNDS_MIN {
                // The pattern only extracts the reason, whatever the verdict.
                let (GateDecision::Inconclusive(why) | GateDecision::Loses(why) | GateDecision::Wins(why)) =
                    verdict;
                self.reason = format!("model {} does not win: {why}", trial.version);
            }
            return;
        };
        if self.learning == Learning::Shadow {
            self.reason =
                format!("model {} would be active, but learning is kept in shadow here", trial.version);
            return;
        }
        // To replace an active model, the trial model also needs a lower recent loss.
        let recent_loss =
            |tracked: &TrackedModel| tracked.record.summary(ROUNDS_MIN).map(|summary| summary.model);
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
            trial.record.clear();
        }
        let Some(mut active) = self.active.take() else { return };
        notes.push((EvaluatorNote::RolledBack, format!("model {} is rolled back: {why}", active.version)));
        self.set_reason(now, format!("model {} was rolled back: {why}", active.version));
        // Without another candidate, the rolled-back model goes on trial again, with an empty record.
        if self.trial.is_none() {
            active.record.clear();
            active.open_rounds.clear();
            active.after = now.0 / u64::from(self.step_ms.max(1));
            self.trial = Some(active);
        }
    }

    fn set_reason(&mut self, now: WallTime, reason: String) {
        self.since = now;
        self.reason = reason;
    }

    fn state(&self) -> GateState {
        match (self.learning, &self.active, &self.trial) {
            (Learning::Off, ..) => GateState::Off,
            (_, Some(_), _) => GateState::Active,
            (_, None, Some(_)) => GateState::Shadow,
            (_, None, None) => GateState::NoModel,
        }
    }

    fn displayed_model(&self) -> Option<&TrackedModel> {
        self.active.as_ref().or(self.trial.as_ref())
    }

    /// Returns the model's name and state for the decision log; empty if learning is off.
    #[must_use]
    pub fn label(&self) -> String {
        match (self.state(), self.displayed_model()) {
            (GateState::Off, _) => String::new(),
            (GateState::Active, Some(tracked)) => format!("load-forecast/{}, active", tracked.version),
            (_, Some(tracked)) => format!("load-forecast/{}, in shadow: it does not count", tracked.version),
            (_, None) => "load-forecast: no model yet".into(),
        }
    }

    /// Returns each node's peak, the highest load to plan for within the horizon, or `None` if no model is
    /// active.
    #[must_use]
    pub fn peaks(&self, now: WallTime) -> Option<BTreeMap<MemberId, Peak>> {
        let active = self.active.as_ref()?;
        let step = now.0 / u64::from(self.step_ms.max(1));
        let fresh = self.nodes.iter().filter(|(_, node)| node.newest + FRESH_STEPS >= step);
        let peak = |input: &ForecastInput| Some(f64::from(active.model.forecast(input)?.peak().min(1.0)));
        let peaks = fresh.filter_map(|(id, node)| {
            let [cpu, memory] = node.latest.as_ref()?;
            Some((*id, Peak { cpu: peak(cpu)?, memory: peak(memory)? }))
        });
        Some(peaks.collect())
    }

    /// Returns the gate's state for publishing.
    #[must_use]
    pub fn fact(&self) -> GateFact {
        let shown = self.displayed_model();
        let summary = shown.and_then(|tracked| tracked.record.summary(ROUNDS_MAX));
        // Coverage is the share of actual loads at or below the forecast 95th percentile, here in
        // thousandths.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let (losses, coverage) = summary.map_or((Vec::new(), 0), |summary| {
            (losses(summary.model, &summary.baselines), (summary.coverage * f64::from(FULL_LOAD)) as u16)
        });
        let mut reason = self.reason.clone();
        // Bound the length of the gossiped text.
        reason.truncate(reason.floor_char_boundary(280));
        GateFact {
            cluster: self.cluster.clone(),
            state: self.state(),
            version: shown.map_or(0, |tracked| tracked.version),
            trial: self.active.as_ref().and(self.trial.as_ref()).map(|trial| trial.version),
            since: self.since,
            reason,
            rounds: u32::try_from(shown.map_or(0, |tracked| tracked.record.len())).unwrap_or(u32::MAX),
            losses,
            coverage,
        }
    }
}

/// Returns the losses of a model and of the known baselines, in millionths.
#[must_use]
pub fn losses(model: f64, baselines: &[Option<f64>; BASELINES.len()]) -> Vec<LossPpm> {
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let ppm = |loss: f64| (loss * 1e6).round().clamp(0.0, f64::from(u32::MAX)) as u32;
    let known =
        BASELINES.iter().zip(baselines).filter_map(|(name, loss)| Some(((*name).to_owned(), ppm((*loss)?))));
    std::iter::once(("model".to_owned(), ppm(model))).chain(known).collect()
}

/// Returns the actual load in the [`HORIZON`] steps after `made_at`, if the window ending at `newest` covers
/// them all.
fn actual_load(current: &ForecastInput, made_at: u64, newest: u64) -> Option<[f32; HORIZON]> {
    let steps_back = usize::try_from(newest.checked_sub(made_at + 1)?).ok()?;
    let first = (WINDOW - 1).checked_sub(steps_back)?;
    current.window.get(first..first + HORIZON)?.try_into().ok()
}

/// Scores the model's and the baselines' forecasts from `past` against `actual`, and adds the losses to
/// `round`.
fn add_to_round(round: &mut Round, model: &Forecaster, past: &ForecastInput, actual: &[f32; HORIZON]) {
    let is_first = round.forecasts == 0;
    // A failed forecast makes the round's loss NaN, so the model loses at the gate.
    let (model_loss, covered) =
        model.forecast(past).map_or((f64::NAN, 0), |forecast| loss(&forecast, actual));
    round.model += model_loss;
    round.covered += covered;
    round.values += u32::try_from(HORIZON).unwrap_or(u32::MAX);
    round.forecasts += 1;
    let baseline_losses = baselines(past).map(|forecast| forecast.map(|forecast| loss(&forecast, actual).0));
    for (sum, loss) in round.baselines.iter_mut().zip(baseline_losses) {
        // A baseline's sum stays `None` once one of its forecasts is missing.
        *sum = if is_first { loss } else { sum.zip(loss).map(|(sum, loss)| sum + loss) };
    }
}

#[cfg(test)]
mod tests;
