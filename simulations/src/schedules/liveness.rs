//! Invariant I8: the convergence conditions that must hold some time after faults have stopped.

use codeco_placement::home::{App, ServiceSpec};

use crate::engine::invariant::Violation;
use crate::engine::runtime::State;
use crate::oracles::settled;
use crate::oracles::settled::RunningCopy;
use crate::places::Scene;
use crate::schedules::world::World;

impl World {
    /// Describes a process that is down or a cluster without a settled lead, if there is one.
    pub(crate) fn unconverged_members(&self) -> Option<String> {
        if self.home.home.is_none() {
            return Some("the home is down".into());
        }
        if self.nodes.iter().any(|host| host.ledger.is_none()) {
            return Some("an agent is down".into());
        }
        settled::unsettled_cluster(self)
            .or_else(|| (0..self.clusters.len()).find_map(|cluster| self.unfinished_departure(cluster)))
    }

    /// Checks that the fleet has come to rest, and that no copy has started for `quiet_for`.
    pub(crate) fn check_converged(&self, quiet_for: u64) -> Result<(), Violation> {
        settled::require_none(self.unconverged_members())?;
        if self.draws_manifests() {
            settled::check_manifests(self, &self.shared, quiet_for)?;
            return self.check_run_lists();
        }
        let problem = settled::unsettled_workload(self, |app, service, replica, copies| {
            waits_for_links(app, service, copies) || settled::waits_for_room(self, service, replica, |_| true)
        });
        settled::require_none(problem.or_else(|| self.unconverged_homes()))
    }
}

/// Returns `true` if a missing or outdated copy may be waiting for bandwidth, because its application has
/// channels. The real cause is not verified; invariant I7 (no link is overbooked) is checked instead.
fn waits_for_links(app: &App, service: &ServiceSpec, copies: &[RunningCopy]) -> bool {
    let outdated_copy_serves =
        matches!(copies, [(_, _, generation, State::Ready)] if *generation < service.spec.generation);
    !app.spec.context.channels.is_empty() && (copies.is_empty() || outdated_copy_serves)
}
