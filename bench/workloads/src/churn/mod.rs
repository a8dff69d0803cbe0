//! Churn benchmark: a cluster over several days, in which applications come and go, nodes fail and sites are
//! temporarily unreachable. Every placer gets the same events and is scored on three metrics.
//!
//! - **Regret**: the excess of the `codeco rebalance` objective over that of a clairvoyant replay of the same
//!   days. The replay knows the desired replicas, the failed nodes and the sites that will be cut off, and
//!   its moves are free, so no schedule can do better at any moment. Its value is the lowest that a long
//!   search finds or that any placer has reached.
//! - **Misses**: the share of time in which desired replicas did not serve properly. This is independent of
//!   the objective. A replica misses if it has no node, its node is short of CPU, or the delay to one of its
//!   partners is above the limit.
//! - **Moves** per hour. Replacing replicas of a failed node does not count.

mod days;
mod placers;
mod run;
mod state;

use codeco_placement::rebalance::{Survey, lowest};

use days::Timeline;
use placers::{Codeco, Placer, baselines};
use run::{PlacerRun, count, run_placer};
use state::State;

/// CODECO's maximum moves per hour, as if `codeco rebalance --apply --moves 8` ran hourly.
const MOVES: usize = 8;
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
    let days = Timeline::new(seed, hours);
    let ours: [_; CODECO_VARIANTS] =
        [MOVES, 0].map(|moves| Box::new(Codeco { moves, search_rounds }) as Box<dyn Placer>);
    let all = ours.into_iter().chain(baselines(&State::new(&days), seed));
    let played = all.map(|mut placer| run_placer(&days, placer.as_mut())).collect::<Result<Vec<_>, _>>()?;
    let mut regrets = vec![Vec::new(); played.len()];
    for moment in 0..played[0].snapshots.len() {
        // If any placer left a replica without a node, objectives are not comparable. That case counts as a
        // miss instead.
        let seen: Option<Vec<&Survey>> =
            played.iter().map(|played| played.snapshots[moment].as_ref()).collect();
        let Some(seen) = seen else { continue };
        let total = |survey: &&Survey| Ok(lowest(survey, 1, placers::progress_by_calls(0))?.0);
        let totals = seen.iter().map(total).collect::<Result<Vec<f64>, ChurnError>>()?;
        // The replay starts from both CODECO's placement and the best baseline's, so that neither is
        // favoured.
        let others =
            (CODECO_VARIANTS..seen.len()).min_by(|one, other| totals[*one].total_cmp(&totals[*other]));
        let mut best = totals.iter().copied().fold(f64::INFINITY, f64::min);
        for from in std::iter::once(0).chain(others) {
            best = best.min(
                lowest(seen[from], 1, placers::progress_by_calls(search_rounds * REPLAY_SEARCH_FACTOR))?.1,
            );
        }
        regrets.iter_mut().zip(totals).for_each(|(of, total)| of.push((total / best - 1.0) * 100.0));
    }
    let outcome = |(PlacerRun { name, misses, moves, .. }, regrets): (&PlacerRun, &Vec<f64>)| Outcome {
        name,
        regret: regrets.iter().sum::<f64>() / count(regrets.len()).max(1.0),
        misses: *misses,
        moves: *moves,
    };
    Ok(played.iter().zip(&regrets).map(outcome).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "full tier: .ci/run"]
    fn everybody_sees_the_same_days_and_ours_serves_more_replicas_well() {
        // Without a search no replica moves, and the replay finds nothing better.
        let all = outcomes(1, 12, 0).unwrap();
        let (ours, others) = all.split_at(CODECO_VARIANTS);
        // Skip the first baseline, which also knows which services communicate.
        let others = &others[1..];
        let best = |of: fn(&Outcome) -> f64| others.iter().map(of).fold(f64::INFINITY, f64::min);
        for ours in ours {
            assert!(ours.misses < best(|other| other.misses), "{all:#?}");
            assert!(ours.regret < best(|other| other.regret), "{all:#?}");
        }
        assert_eq!(all, outcomes(1, 12, 0).unwrap());
    }
}
