//! Runs the generated events against one placer.

use codeco_placement::rebalance::Survey;

use super::ChurnError;
use super::days::{Event, HOUR, Timeline};
use super::placers::Placer;
use super::state::State;

/// The result of running one placer.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct PlacerRun {
    pub(super) name: &'static str,
    /// The placement at each evaluation; `None` if a replica had no node.
    pub(super) snapshots: Vec<Option<Survey>>,
    /// Misses, in per cent.
    pub(super) misses: f64,
    /// Moves per hour.
    pub(super) moves: f64,
}

pub(super) fn run_placer(days: &Timeline, placer: &mut dyn Placer) -> Result<PlacerRun, ChurnError> {
    let mut state = State::new(days);
    let (mut seen, mut moves, mut last) = (Vec::new(), 0.0, 0);
    // In replica-minutes.
    let (mut wanted, mut missed) = (0.0, 0.0);
    for (now, event) in &days.events {
        let minutes = f64::from(now - last);
        if minutes > 0.0 {
            wanted += minutes * count(state.replicas.len());
            missed += minutes * count(state.missed(last / HOUR));
            last = *now;
        }
        state.apply_event(*event);
        if *event == Event::Hour {
            for (replica, to) in placer.moves(&state)? {
                state.put(replica, to, placer.name())?;
                moves += 1.0;
            }
        }
        if *event == Event::Evaluate {
            let is_whole = state.replicas.iter().all(|replica| replica.at.is_some());
            seen.push(if is_whole { Some(state.clairvoyant_survey()?) } else { None });
        }
        if let Event::AppCreated(app) = event {
            let of_app = |replica: &usize| state.replicas[*replica].app == *app;
            let new: Vec<usize> = (0..state.replicas.len()).filter(of_app).collect();
            for (replica, node) in new.iter().zip(placer.place_app(&state, &new)?) {
                node.map_or(Ok(()), |node| state.put(*replica, node, placer.name()))?;
            }
        }
        for replica in 0..state.replicas.len() {
            if state.replicas[replica].at.is_none()
                && let Some(node) = placer.place(&state, &state.replicas[replica])?
            {
                state.put(replica, node, placer.name())?;
            }
        }
    }
    Ok(PlacerRun {
        name: placer.name(),
        snapshots: seen,
        misses: missed / f64::max(wanted, 1.0) * 100.0,
        moves: moves / f64::from(last.max(1)) * f64::from(HOUR),
    })
}

#[allow(clippy::cast_precision_loss)]
pub(super) fn count(of: usize) -> f64 {
    of as f64
}
