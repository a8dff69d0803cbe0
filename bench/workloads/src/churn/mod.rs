//! A cluster over some days: applications come and go, nodes are lost, sites cannot be reached for a while. Whoever
//! chooses places sees the same days, and is judged by three things.
//!
//! - **Regret**: how much higher the objective of `codeco rebalance` is than that of a clairvoyant replay of the same
//!   days. The replay knows what is wanted, which nodes are lost and which sites will be cut off, and moves whatever it
//!   likes without cost: no schedule can do better at any moment. It is the lowest that a long search finds, or anybody
//!   has reached.
//! - **Misses**: the share of their time in which replicas that are wanted did not serve as they should. This knows
//!   nothing of the objective: a replica has no node, its node is short of processor, or somebody it talks to is
//!   farther than users bear.
//! - **Moves** in an hour. Replicas that are placed again because their node was lost do not count.

mod days;
mod placers;
mod play;
mod state;

use codeco_placement::rebalance::{Survey, lowest};

use days::Days;
use placers::{Codeco, Placer, baselines};
use play::{Played, count, play};
use state::State;

/// Most moves of ours in an hour: as `codeco rebalance --apply --moves 8` would make them, once an hour.
const MOVES: usize = 8;
/// How much longer the replay searches than ours does.
const LONGER: u32 = 4;

/// What went wrong with a simulation: a mistake in it.
pub type Failed = Box<dyn std::error::Error + Send + Sync>;

/// How well somebody has chosen places.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Outcome {
    /// Who.
    pub name: &'static str,
    /// Mean regret, in per cent.
    pub regret: f64,
    /// Misses, in per cent.
    pub misses: f64,
    /// Moves in an hour.
    pub moves: f64,
}

/// How many of [`outcomes`] are ours.
pub const OURS: usize = 2;

/// The same hours for everybody: ours first, ours without moves, then all baselines. A search for better places takes
/// `looks` times a few milliseconds, one of the replay several times as long.
///
/// # Errors
/// If somebody's choice cannot be carried out.
pub fn outcomes(seed: u64, hours: u32, looks: u32) -> Result<Vec<Outcome>, Failed> {
    let days = Days::new(seed, hours);
    let ours: [_; OURS] = [MOVES, 0].map(|moves| Box::new(Codeco { moves, looks }) as Box<dyn Placer>);
    let all = ours.into_iter().chain(baselines(&State::new(&days), seed));
    let played = all.map(|mut placer| play(&days, placer.as_mut())).collect::<Result<Vec<_>, _>>()?;
    let mut regrets = vec![Vec::new(); played.len()];
    for moment in 0..played[0].seen.len() {
        // Where somebody has no node for a replica, objectives cannot be compared: that is a miss.
        let seen: Option<Vec<&Survey>> = played.iter().map(|played| played.seen[moment].as_ref()).collect();
        let Some(seen) = seen else { continue };
        let total = |survey: &&Survey| Ok(lowest(survey, 1, placers::looks(0))?.0);
        let totals = seen.iter().map(total).collect::<Result<Vec<f64>, Failed>>()?;
        // It sets out from what ours has made, and from the best of the others: neither may be favoured.
        let others = (OURS..seen.len()).min_by(|one, other| totals[*one].total_cmp(&totals[*other]));
        let mut best = totals.iter().copied().fold(f64::INFINITY, f64::min);
        for from in std::iter::once(0).chain(others) {
            best = best.min(lowest(seen[from], 1, placers::looks(looks * LONGER))?.1);
        }
        regrets.iter_mut().zip(totals).for_each(|(of, total)| of.push((total / best - 1.0) * 100.0));
    }
    let outcome = |(Played { name, misses, moves, .. }, regrets): (&Played, &Vec<f64>)| Outcome {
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
        // Without a search nobody moves anything, and nobody knows better.
        let all = outcomes(1, 12, 0).unwrap();
        let (ours, others) = all.split_at(OURS);
        // The first of the others is told who talks to whom, too.
        let others = &others[1..];
        let best = |of: fn(&Outcome) -> f64| others.iter().map(of).fold(f64::INFINITY, f64::min);
        for ours in ours {
            assert!(ours.misses < best(|other| other.misses), "{all:#?}");
            assert!(ours.regret < best(|other| other.regret), "{all:#?}");
        }
        assert_eq!(all, outcomes(1, 12, 0).unwrap());
    }
}
