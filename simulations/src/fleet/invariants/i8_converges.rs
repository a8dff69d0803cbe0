//! Invariant I8: once faults stop, every feasible replica runs exactly once within the published time budget,
//! unless a brake holds or an operator's decision is pending.
//!
//! A replica is feasible if some node has room for it. A machine is "gone" if it is down permanently.

use std::collections::BTreeMap;

use codeco_placement::home::{App, ServiceSpec};
use codeco_placement::lead::Lead;
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId};
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::token::Token;

use super::super::world::World;
use crate::engine::invariant::{Invariant, Violation};
use crate::engine::runtime::State;
use crate::places::Scene;

/// A running copy: machine, token, generation and state.
type RunningCopy = (usize, Token, u64, State);

impl World {
    /// Checks that all workloads, leads and homes have converged.
    pub(crate) fn check_converged(&self) -> Result<(), Violation> {
        if self.draws_manifests() {
            return self.check_rest();
        }
        let problem = self.unconverged_members().or_else(|| self.unconverged_workloads());
        problem.map_or(Ok(()), |problem| Err(Violation::of(Invariant::Converges, problem)))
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
        for (index, cluster) in self.remaining_clusters() {
            match self.lead_of(index) {
                None => return Some(format!("nobody leads {cluster}")),
                Some((_, lead)) if !lead.is_ready() => {
                    return Some(format!("the lead of {cluster} is not ready"));
                }
                Some(_) => {}
            }
            if let Some(problem) = self.unconverged_electorate(index) {
                return Some(problem);
            }
        }
        None
    }

    /// Describes the first plain workload that has not converged, if there is one.
    fn unconverged_workloads(&self) -> Option<String> {
        let mut running = self.running_copies();
        for (uid, (home, app)) in self.apps() {
            if app.deleting {
                return Some(format!("{uid:?} is still being deleted: {:?}", app.replicas));
            }
            for service in &app.spec.services {
                for index in 0..service.replicas {
                    let replica = ReplicaId { app: uid, service: service.name.clone(), index };
                    let copies = running.remove(&replica).unwrap_or_default();
                    if let Some(problem) = self.unconverged_replica(app, service, &replica, &copies)
                        && !self.waits_for_room(app, service, &replica, &copies)
                    {
                        return Some(format!("{replica} of {}: {problem}", self.machines[home].name));
                    }
                }
            }
        }
        // Copies of a permanently failed home keep running, because no other member may stop them.
        let is_orphaned =
            |token: &Token| self.machine(token.epoch.owner).is_some_and(|host| self.machines[host].is_gone());
        running.retain(|_, copies| !copies.iter().all(|(_, token, ..)| is_orphaned(token)));
        if let Some((replica, copies)) = running.first_key_value() {
            return Some(format!("{replica} is not wanted and runs: {copies:?}"));
        }
        self.leftovers()
    }

    /// Iterates over the clusters that have a machine which is not gone.
    fn remaining_clusters(&self) -> impl Iterator<Item = (usize, &ClusterName)> {
        self.clusters.iter().enumerate().filter(|(index, _)| !self.is_cluster_gone(*index))
    }

    fn is_cluster_gone(&self, cluster: usize) -> bool {
        self.nodes_of(cluster).all(|host| self.machines[host].is_gone())
    }

    /// Returns each application with the machine of its home, taking the home with the highest epoch. A home
    /// that has given an application up (`retired`) is ignored.
    pub(crate) fn apps(&self) -> BTreeMap<AppUid, (usize, &App)> {
        let mut apps: BTreeMap<AppUid, (usize, &App)> = BTreeMap::new();
        for (host, machine) in self.machines.iter().enumerate() {
            let Some(home) = machine.process.as_ref().and_then(|process| process.home.as_ref()) else {
                continue;
            };
            for (uid, app) in home.apps().filter(|(_, app)| !app.retired) {
                if apps.get(&uid).is_none_or(|(_, newest)| newest.epoch < app.epoch) {
                    apps.insert(uid, (host, app));
                }
            }
        }
        apps
    }

    /// Returns the machine that currently leads a cluster, and its lead.
    pub(crate) fn lead_of(&self, cluster: usize) -> Option<(usize, &Lead)> {
        let leading = self.nodes_of(cluster).filter_map(|host| {
            let elector = self.machines[host].process.as_ref()?.elector.as_ref()?;
            let lead = elector.elected_lead().filter(|_| elector.is_in_charge(self.read_clock(host)))?;
            Some((host, lead))
        });
        leading.max_by_key(|(_, lead)| lead.term())
    }

    /// Returns all copies on all nodes, by replica.
    fn running_copies(&self) -> BTreeMap<ReplicaId, Vec<RunningCopy>> {
        let mut running: BTreeMap<ReplicaId, Vec<RunningCopy>> = BTreeMap::new();
        for (host, _, node) in self.nodes() {
            for process in node.runtime.processes() {
                let workload = &process.workload;
                let copy = (host, workload.token, workload.spec.generation, process.state);
                running.entry(workload.replica.clone()).or_default().push(copy);
            }
        }
        running
    }

    /// Returns `true` if a replica is missing or outdated for lack of room: either for itself, or for other
    /// replicas of its service that block the rollout.
    fn waits_for_room(
        &self,
        app: &App,
        service: &ServiceSpec,
        replica: &ReplicaId,
        copies: &[RunningCopy],
    ) -> bool {
        match copies {
            [] => !self.fits_somewhere(app, service, None),
            [(.., generation, State::Ready)] if *generation < service.spec.generation => {
                let running = self.running_copies();
                // A replica is stuck if it is missing or outdated and a new copy fits nowhere.
                let is_stuck = |index: u32| {
                    let id = ReplicaId { index, ..replica.clone() };
                    match running.get(&id).map_or(&[][..], Vec::as_slice) {
                        [] => !self.fits_somewhere(app, service, None),
                        [(host, token, generation, _)] => {
                            *generation < service.spec.generation
                                && !self.fits_somewhere(app, service, Some((*host, *token)))
                        }
                        _ => false,
                    }
                };
                let blocked = (0..service.replicas).filter(|index| is_stuck(*index)).count();
                // This replica waits if it is stuck itself, if stuck replicas use up the rollout's budget, or
                // if another service has a newer generation.
                blocked > 0 && (is_stuck(replica.index) || blocked >= service.max_unavailable as usize)
                    || app.spec.services.iter().any(|other| other.spec.generation > service.spec.generation)
            }
            _ => false,
        }
    }

    /// Returns `true` if some node has room for a copy of the service, counting the resources of the copy
    /// `replaced` (its machine and token) as free.
    fn fits_somewhere(&self, app: &App, service: &ServiceSpec, replaced: Option<(usize, Token)>) -> bool {
        self.nodes().any(|(host, machine, node)| {
            let ledger = machine.process.as_ref().and_then(|process| process.ledger.as_ref());
            let mut free = ledger.map(codeco_placement::ledger::Ledger::free).unwrap_or_default();
            if let Some((_, token)) = replaced.filter(|(from, _)| *from == host) {
                let old_copy = node.runtime.processes().find(|p| p.workload.token == token);
                free = free.plus(&old_copy.map(|p| p.workload.spec.resources.clone()).unwrap_or_default());
            }
            service.spec.resources.fits_in(&free)
                && service.node_selector.iter().all(|wanted| node.ledger.labels.contains(wanted))
                && self.has_links_for(app, service, host)
        })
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

    /// Describes why a replica has not converged, if so. It needs exactly one ready copy at the newest
    /// generation, on which ledger, lead and home agree.
    fn unconverged_replica(
        &self,
        app: &App,
        service: &ServiceSpec,
        replica: &ReplicaId,
        copies: &[RunningCopy],
    ) -> Option<String> {
        let (host, token) = match copies {
            [] => return Some("runs nowhere".into()),
            [(host, token, generation, State::Ready)] if *generation == service.spec.generation => {
                (*host, *token)
            }
            other => return Some(format!("generation {} wanted, runs {other:?}", service.spec.generation)),
        };
        let machine = &self.machines[host];
        let ledger = machine.process.as_ref()?.ledger.as_ref()?;
        let held = ledger.entries().find(|(id, _)| *id == replica).and_then(|(_, e)| e.slot.held);
        if held != Some((token, HeldPhase::Committed)) {
            return Some(format!("runs under {token}, its ledger holds {held:?}"));
        }
        let cluster = machine.cluster()?;
        let (_, lead) = self.lead_of(cluster)?;
        let stage = lead.mandates().find(|(id, _)| *id == replica).map(|(_, m)| m.stage);
        if !matches!(stage, Some(Stage::Held(p)) if p.token == token && p.node == machine.id()) {
            return Some(format!("runs under {token}, its lead has {stage:?}"));
        }
        let entry = app.replicas.get(&(replica.service.clone(), replica.index))?;
        let mandate = entry.mandate.as_ref();
        let accepted = mandate.and_then(|m| m.accepted.as_ref());
        // The home must have this mandate, accepted at this generation and token, and no mandate in a lost
        // cluster that can still hand it back.
        let is_gone =
            |name| self.clusters.iter().position(|it| it == name).is_some_and(|it| self.is_cluster_gone(it));
        let agrees = mandate.is_some_and(|m| m.cluster == self.clusters[cluster] && m.id == token.mandate)
            && accepted
                .is_some_and(|(generation, _, t)| *generation == service.spec.generation && *t == token)
            && entry.lost.iter().all(|held| is_gone(&held.cluster));
        (!agrees).then(|| format!("runs under {token}, its home has {mandate:?}, lost {:?}", entry.lost))
    }

    /// Describes a problem with the electorate, if any. It must have enough voters for the cluster's size,
    /// each in its current incarnation and with every record stored.
    fn unconverged_electorate(&self, cluster: usize) -> Option<String> {
        let (host, _) = self.lead_of(cluster)?;
        let elector = self.machines[host].process.as_ref()?.elector.as_ref()?;
        let nodes = self.scenario.fleet.nodes;
        let voters: Vec<_> = elector.replication_progress().collect();
        // A cluster of three or more nodes needs three voters; a smaller one needs one.
        if voters.len() < if nodes >= 3 { 3 } else { 1 } {
            return Some(format!("{nodes} nodes, and {voters:?} vote"));
        }
        for (voter, _, stored) in &voters {
            let host = self.machine(voter.member)?;
            let incarnation = self.machines[host]
                .process
                .as_ref()?
                .elector
                .as_ref()
                .map(codeco_placement::election::elector::Elector::incarnation);
            if incarnation != Some(voter.incarnation) || *stored != Some(elector.last().sequence) {
                return Some(format!(
                    "{voter:?} has life {incarnation:?} and stored {stored:?} of {:?}",
                    elector.last()
                ));
            }
        }
        None
    }

    /// Describes a leftover commit, unfinished stop or mandate, if there is one.
    pub(crate) fn leftovers(&self) -> Option<String> {
        for (_, machine, node) in self.nodes().filter(|(_, machine, _)| !machine.is_gone()) {
            let running: Vec<_> =
                node.runtime.processes().map(|p| (&p.workload.replica, p.workload.token)).collect();
            for (replica, entry) in machine.process.as_ref()?.ledger.as_ref()?.entries() {
                match entry.slot.held {
                    // A job that has ended has no process after a reboot.
                    Some((_, HeldPhase::Committed))
                        if matches!(entry.run, RunPhase::Finished | RunPhase::Failed) => {}
                    Some((token, HeldPhase::Committed)) if !running.contains(&(replica, token)) => {
                        return Some(format!("{} holds {replica} {token} and does not run it", machine.name));
                    }
                    Some((token, HeldPhase::Stopping)) => {
                        return Some(format!("{} still stops {replica} {token}", machine.name));
                    }
                    _ => {}
                }
            }
        }
        let apps = self.apps();
        for (index, cluster) in self.remaining_clusters() {
            for (replica, mandate) in self.lead_of(index)?.1.mandates() {
                let at_home = apps.get(&replica.app).and_then(|(_, app)| {
                    app.replicas.get(&(replica.service.clone(), replica.index))?.mandate.as_ref()
                });
                let agrees = at_home.is_some_and(|m| m.id == mandate.mandate && m.cluster == *cluster);
                let home_is_gone =
                    self.machine(mandate.home.owner).is_some_and(|host| self.machines[host].is_gone());
                let stays = self.draws_manifests() && self.awaits_survivor(replica, mandate.mandate);
                if !agrees && !home_is_gone && !stays {
                    let number = mandate.mandate.0;
                    return Some(format!(
                        "the lead of {cluster} has mandate {number} of {replica}, its home {at_home:?}"
                    ));
                }
            }
        }
        None
    }
}
