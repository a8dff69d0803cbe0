//! Runs the generated events against one placer (placement policy under test).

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
    /// Misses: the share of time in which replicas had no node, an overloaded one, or too long a delay to a
    /// replica they communicate with, in per cent.
    pub(super) misses: f64,
    /// Moves per hour.
    pub(super) moves: f64,
}

/// Feeds all events to a placer, applies its choices, and measures the result.
pub(super) fn run_placer(timeline: &Timeline, placer: &mut dyn Placer) -> Result<PlacerRun, ChurnError> {
    let mut state = State::new(timeline);
    let (mut snapshots, mut moves, mut last_minute) = (Vec::new(), 0.0, 0);
    // In replica-minutes.
    let (mut wanted, mut missed) = (0.0, 0.0);
    for (now, event) in &timeline.events {
        let minutes = f64::from(now - last_minute);
        if minutes > 0.0 {
            wanted += minutes * to_f64(state.replicas.len());
            missed += minutes * to_f64(state.count_misses(last_minute / HOUR));
            last_minute = *now;
        }
        state.apply_event(*event);
        if *event == Event::Hour {
            for (replica, to) in placer.moves(&state)? {
                state.put(replica, to, placer.name())?;
                moves += 1.0;
            }
        }
        if *event == Event::Evaluate {
            let all_placed = state.replicas.iter().all(|replica| replica.node.is_some());
            // The snapshot treats sites that are cut off as reachable, for the search for the best possible
            // placement.
            snapshots.push(if all_placed { Some(state.survey_ignoring_cuts()?) } else { None });
        }
        if let Event::AppCreated(app) = event {
            let belongs_to_app = |replica: &usize| state.replicas[*replica].app == *app;
            let new: Vec<usize> = (0..state.replicas.len()).filter(belongs_to_app).collect();
            for (replica, node) in new.iter().zip(placer.place_app(&state, &new)?) {
                node.map_or(Ok(()), |node| state.put(*replica, node, placer.name()))?;
            }
        }
        // After every event, retry the replicas that have no node.
        for replica in 0..state.replicas.len() {
            if state.replicas[replica].node.is_none()
                && let Some(node) = placer.place(&state, &state.replicas[replica])?
            {
                state.put(replica, node, placer.name())?;
            }
        }
    }
    Ok(PlacerRun {
        name: placer.name(),
        snapshots,
        misses: missed / f64::max(wanted, 1.0) * 100.0,
        moves: moves / f64::from(last_minute.max(1)) * f64::from(HOUR),
    })
}

/// Converts a count to a float.
#[allow(clippy::cast_precision_loss)]
pub(super) fn to_f64(count: usize) -> f64 {
    count as f64
}
