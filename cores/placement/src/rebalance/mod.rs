//! Rebalancing: optimises the placement of all replicas in a cluster together, with the same cost terms that
//! place a single replica.
//!
//! [`plan`] translates a [`Survey`] into the solver's problem, searches, verifies the result, and orders the
//! moves so that they can be carried out. It has no clock: the caller reports the progress of time.

mod terms;
#[cfg(test)]
mod tests;
mod trigger;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_protocol::data::LocalData;
use codeco_protocol::ids::{AppName, Namespace, NodeId, NodeName, ReplicaId};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::units::{Micros, MilliWatts};
use codeco_solver::{self as solver, Costs, InvalidProblem, Search, check};

use crate::ranking::advice::Peak;
use crate::ranking::score::ScoreWeights;
use crate::ranking::usage::Expected;

pub use terms::Term;
pub use trigger::{Cause, RebalanceOutcome, RebalanceTrigger};

/// Minimum number of search slices, of a few milliseconds each. The search is simulated annealing, which must
/// cool gradually: on a busy node the time could otherwise run out first, leaving a practically random
/// result.
const SLICES_MIN: f64 = 16.0;

/// A snapshot of a cluster's nodes and replicas: the input of rebalancing.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Survey {
    /// The responsive nodes.
    pub nodes: Vec<SurveyNode>,
    /// Services.
    pub services: Vec<SurveyService>,
    /// Replicas that have a reservation on a node.
    pub running: Vec<SurveyReplica>,
    /// The volumes of the running replicas that no plan moves, because their data is on their node.
    pub with_data: BTreeMap<ReplicaId, LocalData>,
    /// Replicas that fit nowhere, unless others move.
    pub waiting: Vec<UnplacedReplica>,
    /// Channels between services.
    pub channels: Vec<SurveyChannel>,
    /// Matrix of one-way delays between nodes, row by row; `None` is unknown.
    pub delays: Vec<Option<Micros>>,
    /// Time since a node was last lost; `None` unless all desired replicas are running.
    pub stable_for: Option<Micros>,
    /// The expected use of the running replicas; empty if none has a profile.
    pub expected: BTreeMap<ReplicaId, Expected>,
    /// Indexes of the nodes that have come back from an unplanned outage within the last day.
    pub failed_nodes: BTreeSet<usize>,
}

/// A node in a survey.
#[derive(Debug, Clone, PartialEq)]
pub struct SurveyNode {
    /// The node's id.
    pub id: NodeId,
    /// The node's name.
    pub name: NodeName,
    /// Total resources.
    pub capacity: Resources,
    /// Unused resources.
    pub free: Resources,
    /// Power when idle and at full load.
    pub power: Option<(MilliWatts, MilliWatts)>,
    /// Price of a core for an hour, in thousandths of the operator's unit of money.
    pub price: Option<u64>,
    /// The node's zone.
    pub zone: Option<String>,
    /// True if the node is being drained, so its replicas must leave.
    pub drained: bool,
    /// Forecast peak load, if forecasts are in use.
    pub forecast: Option<Peak>,
}

/// A service in a survey: the constraints shared by its replicas.
#[derive(Debug, Clone, PartialEq)]
pub struct SurveyService {
    /// The service's application.
    pub app: (Namespace, AppName),
    /// Weights of the cost terms.
    pub weights: ScoreWeights,
    /// For each node, true if the service may run there.
    pub nodes: Vec<bool>,
    /// Maximum number of replicas on one node.
    pub per_node: Option<u32>,
    /// Maximum number of replicas in one zone.
    pub per_zone: Option<u32>,
}

/// A placed replica in a survey.
#[derive(Debug, Clone, PartialEq)]
pub struct SurveyReplica {
    /// The replica.
    pub replica: ReplicaId,
    /// The token of its copy.
    pub token: Token,
    /// Index of its service in [`Survey::services`].
    pub service: usize,
    /// Index of its node in [`Survey::nodes`].
    pub node: usize,
    /// Promised resources.
    pub resources: Resources,
    /// True if the replica can move without downtime.
    pub may_move: bool,
}

/// A replica that fits nowhere.
#[derive(Debug, Clone, PartialEq)]
pub struct UnplacedReplica {
    /// The replica.
    pub replica: ReplicaId,
    /// Index of its service in [`Survey::services`].
    pub service: usize,
    /// Requested resources.
    pub resources: Resources,
}

/// A channel between the replicas of two services.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SurveyChannel {
    /// Index of one service.
    pub one: usize,
    /// Index of the other service.
    pub other: usize,
    /// The channel's delay limit.
    pub limit: Option<Micros>,
    /// True if the limit is a hard constraint.
    pub assured: bool,
}

/// Moves that improve a cluster's placement, and their effect on the cost.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    /// The moves, in an order in which they can be carried out one by one.
    pub steps: Vec<Step>,
    /// The cost terms, before and after all moves.
    pub terms: Vec<Term>,
}

/// A move.
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// The replica.
    pub replica: ReplicaId,
    /// The token of the copy to move.
    pub token: Token,
    /// The current node.
    pub from: (NodeId, NodeName),
    /// The target node.
    pub to: (NodeId, NodeName),
    /// Reduction of the total cost by this move, net of the move's own cost. `None` if the move is forced or
    /// only makes room.
    pub gain: Option<f64>,
}

impl Plan {
    /// The sums of all terms, before and after.
    #[must_use]
    pub fn totals(&self) -> (f64, f64) {
        (self.terms.iter().map(|term| term.before).sum(), self.terms.iter().map(|term| term.after).sum())
    }
}

/// Searches for at most `moves_max` moves. `progress` reports the share of the time that is used up, and the
/// search ends when it reaches 1. The same survey, seed and progress give the same plan.
///
/// If load forecasts are in use, the first half of the time searches with them. That plan is accepted only if
/// it would do no harm without the forecasts. Otherwise the second half searches without them.
///
/// # Errors
/// If the survey is inconsistent and cannot be searched.
pub fn plan(
    survey: &Survey,
    moves_max: usize,
    seed: u64,
    mut progress: impl FnMut() -> f64,
) -> Result<Plan, InvalidProblem> {
    if survey.nodes.iter().all(|node| node.forecast.is_none()) {
        return search(survey, moves_max, seed, progress);
    }
    let with_forecasts = search(survey, moves_max, seed, || progress() * 2.0)?;
    let nodes = survey.nodes.iter().map(|node| SurveyNode { forecast: None, ..node.clone() });
    let without_forecasts = Survey { nodes: nodes.collect(), ..survey.clone() };
    if is_harmless(&without_forecasts, &with_forecasts.steps)? {
        return Ok(with_forecasts);
    }
    search(&without_forecasts, moves_max, seed, || progress() * 2.0 - 1.0)
}

/// Returns `true` if the moves do not increase the total cost, ignoring the cost of moving.
fn is_harmless(survey: &Survey, steps: &[Step]) -> Result<bool, InvalidProblem> {
    // The move cost factor is 0, so moves are free.
    let model = terms::Model::new(survey, 0.0);
    let mut after = model.before.clone();
    for step in steps {
        let replica = survey.running.iter().position(|running| running.replica == step.replica);
        let node = survey.nodes.iter().position(|node| node.id == step.to.0);
        if let Some((replica, node)) = replica.zip(node) {
            after[replica] = u32::try_from(node).unwrap_or(u32::MAX);
        }
    }
    let before = checked_costs(&model.problem, &model.before, &model.before)?;
    Ok(checked_costs(&model.problem, &model.before, &after)?.total() <= before.total())
}

fn search(
    survey: &Survey,
    moves_max: usize,
    seed: u64,
    mut progress: impl FnMut() -> f64,
) -> Result<Plan, InvalidProblem> {
    // Replicas on a drained node are moved by the drain, not by this plan.
    let may_move = |running: &SurveyReplica| running.may_move && !survey.nodes[running.node].drained;
    let running =
        survey.running.iter().map(|replica| SurveyReplica { may_move: may_move(replica), ..replica.clone() });
    // The move cost factor is 1, the normal cost.
    let model = terms::Model::new(&Survey { running: running.collect(), ..survey.clone() }, 1.0);
    let (problem, before) = (Arc::clone(&model.problem), &model.before);
    // The current placement is already good; a search that starts with many random moves would first undo it.
    let mut search = Search::improving(&problem, before, seed)?;
    if problem.nodes.len() > 1 && problem.replicas.iter().any(|replica| !replica.pinned) {
        search = run_search(search, &mut progress);
    }
    let searched = plan_of(survey, &model, solver::moves(&problem, before, search.best().0, moves_max))?;
    let emptying = plan_of(survey, &model, solver::empty_nodes(&problem, before, moves_max))?;
    let (best, other) =
        if emptying.totals().1 < searched.totals().1 { (emptying, searched) } else { (searched, emptying) };
    match [best, other].into_iter().find(|plan| !survey.adds_overload(&plan.steps)) {
        Some(plan) => Ok(plan),
        None => plan_of(survey, &model, Vec::new()),
    }
}

/// Verifies the moves, and computes the gain of each.
fn plan_of(survey: &Survey, model: &terms::Model, moves: Vec<solver::Move>) -> Result<Plan, InvalidProblem> {
    let (problem, before) = (&model.problem, &model.before);
    let mut after = before.clone();
    let mut cost = checked_costs(problem, before, &after)?;
    let initial_cost = cost;
    let mut steps = Vec::with_capacity(moves.len());
    for step in moves {
        after[step.replica as usize] = step.to;
        let next = checked_costs(problem, before, &after)?;
        steps.push(survey.step(&step, Some(model.value(cost.total()) - model.value(next.total()))));
        cost = next;
    }
    Ok(Plan { steps, terms: model.terms(&initial_cost, &cost) })
}

/// Plans nodes for the replicas on drained nodes and for those waiting for room, all together. If room can be
/// made only by moving other replicas, those moves come first. A replica that gets no move stays as it is,
/// running or waiting, until the lead places it individually.
///
/// # Errors
/// If the survey is inconsistent and cannot be searched.
pub fn evacuate(survey: &Survey) -> Result<Vec<Step>, InvalidProblem> {
    let extended = survey.with_placeholder_nodes();
    // A `fence` replica has to leave a drained node too, so let the solver reserve room for it. It gets no
    // step, because it cannot overlap with its replacement.
    let may_move = |running: &SurveyReplica| running.may_move || extended.nodes[running.node].drained;
    let running = extended
        .running
        .iter()
        .map(|replica| SurveyReplica { may_move: may_move(replica), ..replica.clone() });
    let units = terms::Units::of(survey);
    let model = terms::Model::with_units(&Survey { running: running.collect(), ..extended.clone() }, &units);
    let (problem, before) = (&model.problem, &model.before);
    checked_costs(problem, before, before)?;
    let drained = (0..).zip(&extended.nodes).filter(|(_, node)| node.drained);
    let moves = solver::repair(problem, before, &drained.map(|(index, _)| index).collect::<Vec<u32>>());
    let mut after = before.clone();
    moves.iter().for_each(|step| after[step.replica as usize] = step.to);
    checked_costs(problem, before, &after)?;
    // Leave out the waiting replicas, which are not in `survey.running`, and the replicas that may not move
    // without downtime.
    let moves = moves
        .iter()
        .filter(|step| survey.running.get(step.replica as usize).is_some_and(|replica| replica.may_move));
    Ok(moves.map(|step| survey.step(step, None)).collect())
}

impl Survey {
    /// Returns the nodes of each service's replicas.
    fn nodes_by_service(&self) -> Vec<Vec<usize>> {
        let mut nodes = vec![Vec::new(); self.services.len()];
        self.running.iter().for_each(|running| nodes[running.service].push(running.node));
        nodes
    }

    /// Returns the survey with each waiting replica on a drained placeholder node of its own, so that the
    /// solver places it like a replica that must leave. A placeholder's delay to every node is zero.
    fn with_placeholder_nodes(&self) -> Self {
        let mut extended = self.clone();
        let Some(template) = self.nodes.first() else { return extended };
        // A replica that is larger than every node has to wait for a new node.
        let could_fit = |unplaced: &&UnplacedReplica| {
            self.nodes.iter().any(|node| unplaced.resources.fits_in(&node.capacity))
        };
        for (at, unplaced) in (self.nodes.len()..).zip(self.waiting.iter().filter(could_fit)) {
            extended.nodes.push(SurveyNode {
                capacity: unplaced.resources.as_replica_of(&template.capacity),
                free: Resources::default(),
                power: None,
                price: None,
                zone: None,
                drained: true,
                forecast: None,
                ..template.clone()
            });
            extended.running.push(SurveyReplica {
                replica: unplaced.replica.clone(),
                token: Token::default(),
                service: unplaced.service,
                node: at,
                resources: unplaced.resources.clone(),
                may_move: true,
            });
        }
        let (real_count, total_count) = (self.nodes.len(), extended.nodes.len());
        extended.services.iter_mut().for_each(|service| service.nodes.resize(total_count, false));
        if !self.delays.is_empty() {
            let delay = |(one, other): (usize, usize)| {
                if one.max(other) < real_count {
                    self.delays[one * real_count + other]
                } else {
                    Some(Micros(0))
                }
            };
            extended.delays = (0..total_count * total_count)
                .map(|at| delay((at / total_count, at % total_count)))
                .collect();
        }
        extended
    }

    fn step(&self, step: &solver::Move, gain: Option<f64>) -> Step {
        let running = &self.running[step.replica as usize];
        let id_and_name = |at: u32| {
            let node = &self.nodes[at as usize];
            (node.id, node.name.clone())
        };
        let (from, to) = (id_and_name(step.from), id_and_name(step.to));
        Step { replica: running.replica.clone(), token: running.token, from, to, gain }
    }
}

/// Returns the current total cost, and the lowest found when moves are free. The difference is the most that
/// a plan could gain.
///
/// # Errors
/// As [`plan`].
pub fn current_and_lowest_cost(
    survey: &Survey,
    seed: u64,
    mut progress: impl FnMut() -> f64,
) -> Result<(f64, f64), InvalidProblem> {
    let model = terms::Model::new(survey, 0.0);
    let search = run_search(Search::new(&model.problem, &model.before, seed)?, &mut progress);
    let now = checked_costs(&model.problem, &model.before, &model.before)?;
    let best = checked_costs(&model.problem, &model.before, search.best().0)?;
    Ok((model.value(now.total()), model.value(best.total())))
}

fn run_search(mut search: Search, progress: &mut dyn FnMut() -> f64) -> Search {
    let mut share = 0.0;
    loop {
        // Advance by at most one slice's share, so that there are at least `SLICES_MIN` slices.
        share = progress().min(share + 1.0 / SLICES_MIN);
        if share >= 1.0 {
            return search;
        }
        search.advance(share);
    }
}

/// Returns a placement's costs from the solver's independent checker. A plan is small, so this also runs in
/// production.
fn checked_costs(problem: &solver::Problem, before: &[u32], after: &[u32]) -> Result<Costs, InvalidProblem> {
    Ok(check(problem, before, after)?)
}
