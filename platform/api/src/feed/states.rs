//! The filters by state for applications and replicas. They accept every word that a view shows.

use codeco_protocol::api::{AppHealth, AppPhase, AppView, Problem, ReplicaPhase, ReplicaView, StatusReason};

use super::queries::{unknown_state, variant_names};
use super::{AppRow, ReplicaRow};
use crate::fleet::ApiError;

const RESTARTING: &str = "Restarting";
const SCHEDULED: &str = "Scheduled";

/// Returns `word` as it is spelled among `states` or the reasons.
fn spelled(word: &str, mut states: Vec<&'static str>) -> Result<&'static str, ApiError> {
    let found =
        states.iter().chain(variant_names::<StatusReason>()).find(|name| name.eq_ignore_ascii_case(word));
    found.copied().ok_or_else(|| {
        // The names that JSON has kept are accepted, but only their labels are shown anywhere.
        states.retain(|state| !["Well", "Changing", "Short"].contains(state));
        states.sort_unstable();
        states.dedup();
        states.push("or a reason such as CrashLoop");
        unknown_state(word, &states)
    })
}

/// A filter of applications by their status, health or phase, or by the reason of a problem.
#[derive(Debug, Clone, Copy)]
pub struct AppStates(&'static str);

impl AppStates {
    /// Parses a state, in any case.
    ///
    /// # Errors
    /// The refusal of any other word, which lists the known ones.
    pub fn named(word: &str) -> Result<Self, ApiError> {
        let labels = AppHealth::ALL.map(AppHealth::label);
        let states =
            [variant_names::<AppPhase>(), variant_names::<AppHealth>(), &labels, &["Finished", SCHEDULED]];
        spelled(word, states.concat()).map(Self)
    }

    fn include_health(self, health: Option<AppHealth>, problems: &[Problem]) -> bool {
        health.is_some_and(|health| health.label() == self.0 || format!("{health:?}") == self.0)
            || problems.iter().any(|problem| problem.reason.to_string() == self.0)
    }

    /// Returns `true` if the application is wanted.
    #[must_use]
    pub fn include(self, app: &AppView) -> bool {
        let is_phase_misleading = matches!(
            (app.phase, app.health),
            (AppPhase::Running, Some(AppHealth::Failed | AppHealth::Short | AppHealth::Unknown))
                | (AppPhase::Degraded, Some(AppHealth::Unknown))
        );
        app.status() == self.0
            || self.include_health(app.health, &app.problems)
            || (!is_phase_misleading && format!("{:?}", app.phase) == self.0)
    }

    /// Returns `true` if the row of a summary is wanted. It has no phase.
    #[must_use]
    pub fn include_row(self, row: &AppRow) -> bool {
        self.include_health(Some(row.health), &row.problems)
    }
}

/// A filter of replicas by their status, phase or reason.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaStates(&'static str);

impl ReplicaStates {
    /// Parses a state, in any case.
    ///
    /// # Errors
    /// The refusal of any other word, which lists the known ones.
    pub fn named(word: &str) -> Result<Self, ApiError> {
        spelled(word, [variant_names::<ReplicaPhase>(), &[RESTARTING, SCHEDULED]].concat()).map(Self)
    }

    /// Returns `true` if the replica is wanted.
    #[must_use]
    pub fn include(self, replica: &ReplicaView) -> bool {
        replica.status() == self.0
            || format!("{:?}", replica.phase) == self.0
            || replica.reason.is_some_and(|reason| reason.to_string() == self.0)
    }

    /// Returns `true` if the row of a summary is wanted.
    #[must_use]
    pub fn include_row(self, row: &ReplicaRow) -> bool {
        format!("{:?}", row.phase) == self.0 || (row.restarting && self.0 == RESTARTING)
    }
}
