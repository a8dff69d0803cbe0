//! Invariant I8: once faults stop, every feasible replica runs exactly once within the published time budget,
//! unless a brake holds or an operator's decision is pending.
//!
//! A replica is feasible if some node has room for it. A machine is "gone" if it is down permanently.

use codeco_placement::home::{App, ServiceSpec};
use codeco_protocol::ids::ReplicaId;

use super::super::world::World;
use crate::engine::invariant::Violation;
use crate::oracles::settled;
use crate::places::Scene;

/// Time for which no copy but a scheduled run may have started, in microseconds.
const QUIET_FOR: u64 = 3_000_000;

impl World {
    /// Checks that all workloads, leads and homes have converged.
    pub(crate) fn check_converged(&self) -> Result<(), Violation> {
        settled::require_none(self.unconverged_members())?;
        if self.draws_manifests() {
            self.check_words_are_followed()?;
            return settled::check_manifests(self, &self.shared, QUIET_FOR);
        }
        settled::require_none(settled::unsettled_workload(self, |app, service, replica, _| {
            settled::waits_for_room(self, service, replica, |host| self.has_links_for(app, service, host))
        }))
    }

    /// Describes a process or core that is down, or a cluster without a settled lead, if there is one.
    pub(crate) fn unconverged_members(&self) -> Option<String> {
        if let Some(machine) = self.machines.iter().find(|m| m.process.is_none() && !m.is_gone()) {
            return Some(format!("{} is down", machine.name));
        }
        // Every machine needs a home core. A node also needs a ledger and an elector.
        let down = self.machines.iter().filter(|machine| !machine.is_gone()).find(|machine| {
            let process = machine.process.as_ref();
            process.is_some_and(|p| {
                p.home.is_none() || (machine.node.is_some() && (p.ledger.is_none() || p.elector.is_none()))
            })
        });
        if let Some(machine) = down {
            return Some(format!("a core of {} is down", machine.name));
        }
        settled::unsettled_cluster(self)
    }

    /// Returns `true` if link capacities are declared between this node and all other ends of the service's
    /// channels with guaranteed bandwidth (`ASSURED`).
    fn has_links_for(&self, app: &App, service: &ServiceSpec, host: usize) -> bool {
        let context = &app.spec.context;
        let reserved = context.channels.iter().filter(|channel| channel.reserved_bandwidth().is_some());
        let peer_services: Vec<_> = reserved.filter_map(|channel| channel.other_end(&service.name)).collect();
        let is_peer =
            |replica: &ReplicaId| replica.app == context.uid && peer_services.contains(&&replica.service);
        let declares_capacity = |host: usize, needs_uplink: bool| {
            let node = self.machines[host].node.as_ref();
            node.is_some_and(|node| {
                node.ledger.traits.link.is_some() && (!needs_uplink || node.elector.lead.uplink.is_some())
            })
        };
        let mut ends = self
            .nodes()
            .filter(|(_, _, node)| node.runtime.processes().any(|p| is_peer(&p.workload.replica)));
        // An end on the same node needs no link. Otherwise both nodes must declare one, and across clusters
        // also an uplink.
        ends.all(|(end, machine, _)| {
            let crosses_clusters = machine.cluster() != self.machines[host].cluster();
            end == host
                || (declares_capacity(host, crosses_clusters) && declares_capacity(end, crosses_clusters))
        })
    }
}
