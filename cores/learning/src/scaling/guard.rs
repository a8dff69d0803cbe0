//! The check of a measured load before anything learns from it.

use super::history::STEPS_MAX;
use super::{History, Reason};

/// No service has a load of more replicas.
const LOAD_MAX: f64 = 1e6;
/// A load that is this many times the count, and the highest load of the history, needs a second step to confirm it.
const WILD_FACTOR: f64 = 10.0;

/// The memory of a jump that waits for its confirmation.
#[derive(Debug, Clone, Default)]
pub(super) struct Guard {
    jumped_at: Option<u64>,
}

impl Guard {
    /// Returns the load if it is to be believed, else the reason for holding the count.
    pub(super) fn check(
        &mut self,
        step: u64,
        load: Option<f64>,
        count: u32,
        history: &History,
    ) -> Result<f64, Reason> {
        let load = load.ok_or(Reason::Missing)?;
        if !(0.0..=LOAD_MAX).contains(&load) {
            return Err(Reason::Absurd { load });
        }
        let highest = || history.peak(history.last_step()?, u32::try_from(STEPS_MAX).ok()?);
        let is_wild =
            load > WILD_FACTOR * f64::from(count.max(1)) && load > WILD_FACTOR * highest().unwrap_or(0.0);
        let jumped_at = self.jumped_at.take();
        if is_wild && jumped_at.is_none_or(|at| at == step) {
            self.jumped_at = Some(step);
            return Err(Reason::Jump { load });
        }
        // The sum turns -0 into 0.
        Ok(load + 0.0)
    }
}
