//! Invariant I8: the convergence conditions that must hold some time after faults have stopped.

use codeco_placement::home::{App, ServiceSpec};
use codeco_protocol::ids::ReplicaId;

use crate::engine::invariant::Violation;
use crate::engine::runtime::State;
use crate::oracles::settled;
use crate::oracles::settled::RunningCopy;
use crate::places::{Room, Scene};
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
            waits_for_links(app, service, copies)
                || self.waits_for_budget(service, replica, copies)
                || self.waits_for_room(service, copies)
        });
        settled::require_none(problem.or_else(|| self.unconverged_homes()))
    }

    /// Returns `true` if an outdated copy is serving and the rollout budget (`max_unavailable`) forbids
    /// replacing it.
    ///
    /// The budget is used up by other replicas of the service that are missing, or have no room for the new
    /// generation. Those replicas are checked separately.
    fn waits_for_budget(&self, service: &ServiceSpec, replica: &ReplicaId, copies: &[RunningCopy]) -> bool {
        let running = settled::running_copies(self);
        let blocked = (0..service.replicas).filter(|index| *index != replica.index).filter(|index| {
            let other = ReplicaId { index: *index, ..replica.clone() };
            running.get(&other).is_none_or(|copies| match copies.as_slice() {
                [] => true,
                [(_, _, generation, _)] if *generation == service.spec.generation => false,
                old => self.waits_for_room(service, old),
            })
        });
        let blocked = u32::try_from(blocked.count()).unwrap_or(u32::MAX);
        matches!(copies, [(.., State::Ready)]) && blocked >= service.max_unavailable
    }

    /// Returns `true` if a replica is missing or outdated because its next copy fits nowhere, not even in its place.
    fn waits_for_room(&self, service: &ServiceSpec, copies: &[RunningCopy]) -> bool {
        let replaced = match *copies {
            [] => None,
            [(node, token, _, State::Ready)] => Some((node, token)),
            _ => return false,
        };
        !self.hosts().any(|host| settled::fits_on(self, host, service, replaced))
    }
}

/// Returns `true` if a missing or outdated copy may be waiting for bandwidth, because its application has
/// channels. The real cause is not verified; invariant I7 (no link is overbooked) is checked instead.
fn waits_for_links(app: &App, service: &ServiceSpec, copies: &[RunningCopy]) -> bool {
    let outdated_copy_serves =
        matches!(copies, [(_, _, generation, State::Ready)] if *generation < service.spec.generation);
    !app.spec.context.channels.is_empty() && (copies.is_empty() || outdated_copy_serves)
}
