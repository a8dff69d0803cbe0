//! Churn benchmark: a cluster over several days, in which applications come and go, nodes fail and sites are
//! temporarily unreachable. Every placer (placement policy under test) gets the same events and is scored on
//! three metrics.
//!
//! - **Regret**: the percentage by which a placement's cost, under the objective of `codeco rebalance`,
//!   exceeds the best known cost at that moment. The best comes from a clairvoyant replay: a long search that
//!   moves replicas for free, even at sites that are cut off, so no real placer can do better. If a placer
//!   did reach a lower cost than the search, that cost is used.
//! - **Misses**: the share of time in which desired replicas did not serve properly. This is independent of
//!   the objective. A replica misses if it has no node, its node is short of CPU, or the delay to one of its
//!   partners (the replicas it communicates with) is above the limit.
//! - **Moves** per hour. Replacing replicas of a failed node does not count.

mod days;
mod placers;
mod run;
mod state;

use codeco_placement::rebalance::{Survey, current_and_lowest_cost};

use days::Timeline;
pub(crate) use placers::progress_by_calls;
use placers::{Codeco, Placer, baselines};
use run::{PlacerRun, run_placer, to_f64};
use state::State;

/// CODECO's maximum moves per hour, as if `codeco rebalance --apply --moves 8` ran hourly.
const MOVES_PER_HOUR: usize = 8;
/// Factor by which the replay searches longer than CODECO does.
const REPLAY_SEARCH_FACTOR: u32 = 4;

/// An error of a simulation, which indicates a bug in it.
pub type ChurnError = Box<dyn std::error::Error + Send + Sync>;

/// The scores of one placer.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Outcome {
    /// The placer's name.
    pub name: &'static str,
    /// Mean regret, in per cent.
    pub regret: f64,
    /// Misses, in per cent.
    pub misses: f64,
    /// Moves per hour.
    pub moves: f64,
}

/// Number of leading [`outcomes`] that are CODECO's.
pub const CODECO_VARIANTS: usize = 2;

/// Runs all placers on the same events: CODECO, CODECO without moves, then the baselines. A rebalancing
/// search takes `search_rounds` times a few milliseconds; a search of the replay takes several times as long.
///
/// # Errors
/// Fails if a placer's choice cannot be applied.
pub fn outcomes(seed: u64, hours: u32, search_rounds: u32) -> Result<Vec<Outcome>, ChurnError> {
    let timeline = Timeline::new(seed, hours);
    let ours: [_; CODECO_VARIANTS] =
        [MOVES_PER_HOUR, 0].map(|moves| Box::new(Codeco { moves, search_rounds }) as Box<dyn Placer>);
    let all_placers = ours.into_iter().chain(baselines(&State::new(&timeline), seed));
    let runs = all_placers
        .map(|mut placer| run_placer(&timeline, placer.as_mut()))
        .collect::<Result<Vec<_>, _>>()?;
    let mut regrets = vec![Vec::new(); runs.len()];
    for moment in 0..runs[0].snapshots.len() {
        // If any placer left a replica without a node, objectives are not comparable. That case counts as a
        // miss instead.
        // A survey is a snapshot of the cluster's nodes and replicas.
        let surveys: Option<Vec<&Survey>> = runs.iter().map(|runs| runs.snapshots[moment].as_ref()).collect();
        let Some(surveys) = surveys else { continue };
        // `current_and_lowest_cost` returns the cost before and after a search, here with seed 1. With zero
        // rounds it only evaluates the placement.
        let total =
            |survey: &&Survey| Ok(current_and_lowest_cost(survey, 1, placers::progress_by_calls(0))?.0);
        let totals = surveys.iter().map(total).collect::<Result<Vec<f64>, ChurnError>>()?;
        // The replay starts from both CODECO's placement (index 0) and the best baseline's, so that neither
        // is favoured.
        let best_baseline =
            (CODECO_VARIANTS..surveys.len()).min_by(|one, other| totals[*one].total_cmp(&totals[*other]));
        let mut best = totals.iter().copied().fold(f64::INFINITY, f64::min);
        for start in std::iter::once(0).chain(best_baseline) {
            best = best.min(
                current_and_lowest_cost(
                    surveys[start],
                    1,
                    placers::progress_by_calls(search_rounds * REPLAY_SEARCH_FACTOR),
                )?
                .1,
            );
        }
        regrets
            .iter_mut()
            .zip(totals)
            .for_each(|(placer_regrets, total)| placer_regrets.push((total / best - 1.0) * 100.0));
    }
    let outcome = |(PlacerRun { name, misses, moves, .. }, regrets): (&PlacerRun, &Vec<f64>)| Outcome {
        name,
        regret: regrets.iter().sum::<f64>() / to_f64(regrets.len()).max(1.0),
        misses: *misses,
        moves: *moves,
    };
    Ok(runs.iter().zip(&regrets).map(outcome).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "full tier: .ci/run full"]
    fn codeco_beats_the_baselines_and_runs_are_repeatable() {
        // Seed 1, 12 hours, no search rounds. Without a search no replica moves, and the replay finds nothing
        // better.
        let all = outcomes(1, 12, 0).unwrap();
        let (ours, others) = all.split_at(CODECO_VARIANTS);
        // Skip the first baseline, which also knows which services communicate.
        let others = &others[1..];
        let best = |metric: fn(&Outcome) -> f64| others.iter().map(metric).fold(f64::INFINITY, f64::min);
        for ours in ours {
            assert!(ours.misses < best(|other| other.misses), "{all:#?}");
            assert!(ours.regret < best(|other| other.regret), "{all:#?}");
        }
        assert_eq!(all, outcomes(1, 12, 0).unwrap());
    }
}
