//! Invariant I8: the convergence conditions that must hold some time after faults have stopped.
//!
//! A running copy is described by a tuple of its node, token, generation and state.

use std::collections::BTreeMap;

use codeco_placement::election::elector::Elector;
use codeco_placement::home::{App, ServiceSpec};
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::token::Token;

use crate::engine::runtime::State;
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
        for (index, cluster) in self.clusters.iter().enumerate() {
            match self.lead_of(index) {
                None => return Some(format!("nobody leads {}", cluster.name)),
                Some((_, lead)) if !lead.is_ready() => {
                    return Some(format!("the lead of {} is not ready", cluster.name));
                }
                Some(_) => {}
            }
            if let Some(problem) =
                self.unfinished_departure(index).or_else(|| self.unconverged_electorate(index))
            {
                return Some(problem);
            }
        }
        None
    }

    /// Describes the first thing that has not converged. Returns `None` if everything has.
    pub(crate) fn find_unconverged(&self) -> Option<String> {
        if let Some(problem) = self.unconverged_members() {
            return Some(problem);
        }
        let mut running = self.running_copies();
        for (uid, app) in self.home.home.as_ref()?.apps() {
            if app.deleting {
                return Some(format!("{uid:?} is still being deleted: {:?}", app.replicas));
            }
            for service in &app.spec.services {
                for index in 0..service.replicas {
                    let replica = ReplicaId { app: uid, service: service.name.clone(), index };
                    let copies = running.remove(&replica).unwrap_or_default();
                    // A problem is excused while the replica waits for bandwidth, for the rollout budget or
                    // for room.
                    if let Some(problem) = self.unconverged_replica(app, service, &replica, &copies)
                        && !waits_for_links(app, service, &copies)
                        && !self.waits_for_budget(service, &replica, &copies)
                        && !self.waits_for_room(service, &copies)
                    {
                        return Some(format!("{replica}: {problem}"));
                    }
                }
            }
            let extra = app
                .replicas
                .iter()
                .find(|((name, index), r)| !app.wants(name, *index) && r.mandate.is_some());
            if let Some((key, replica)) = extra {
                return Some(format!("{uid:?} {key:?} is not wanted and has {:?}", replica.mandate));
            }
        }
        if let Some((replica, copies)) = running.first_key_value() {
            return Some(format!("{replica} is not wanted and runs: {copies:?}"));
        }
        self.leftovers()
    }

    /// Returns all copies by replica, each as node, token, generation and state.
    fn running_copies(&self) -> BTreeMap<ReplicaId, Vec<(usize, Token, u64, State)>> {
        let mut running: BTreeMap<ReplicaId, Vec<_>> = BTreeMap::new();
        for (node, host) in self.nodes.iter().enumerate() {
            for process in host.runtime.processes() {
                let workload = &process.workload;
                let copy = (node, workload.token, workload.spec.generation, process.state);
                running.entry(workload.replica.clone()).or_default().push(copy);
            }
        }
        running
    }

    /// Returns `true` if an outdated copy is serving and the rollout budget (`max_unavailable`) forbids
    /// replacing it.
    ///
    /// The budget is used up by other replicas of the service that are missing, or have no room for the new
    /// generation. Those replicas are checked separately.
    fn waits_for_budget(
        &self,
        service: &ServiceSpec,
        replica: &ReplicaId,
        copies: &[(usize, Token, u64, State)],
    ) -> bool {
        let running = self.running_copies();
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

    /// Returns `true` if an outdated copy is serving because the new generation fits nowhere, not even in its
    /// place.
    fn waits_for_room(&self, service: &ServiceSpec, copies: &[(usize, Token, u64, State)]) -> bool {
        let [(node, token, _, State::Ready)] = copies else { return false };
        let old_copy = self.nodes[*node].runtime.processes().find(|p| p.workload.token == *token);
        let old_copy = old_copy.map(|p| p.workload.spec.resources.clone()).unwrap_or_default();
        !self.nodes.iter().enumerate().any(|(other, host)| {
            let free = host.ledger.as_ref().map(codeco_placement::ledger::Ledger::free).unwrap_or_default();
            let free = if other == *node { free.plus(&old_copy) } else { free };
            service.spec.resources.fits_in(&free)
                && service.node_selector.iter().all(|wanted| host.config.labels.contains(wanted))
        })
    }

    /// Describes why a replica has not converged, if so. It needs exactly one ready copy at the newest
    /// generation, on which ledger, lead and home agree.
    fn unconverged_replica(
        &self,
        app: &App,
        service: &ServiceSpec,
        replica: &ReplicaId,
        copies: &[(usize, Token, u64, State)],
    ) -> Option<String> {
        let (node, token) = match copies {
            // A replica without a copy is a problem only if some node has room for it.
            [] => return self.describe_unused_room(service),
            [(node, token, generation, State::Ready)] if *generation == service.spec.generation => {
                (*node, *token)
            }
            other => return Some(format!("generation {} wanted, runs {other:?}", service.spec.generation)),
        };
        let host = &self.nodes[node];
        let held =
            host.ledger.as_ref()?.entries().find(|(id, _)| *id == replica).and_then(|(_, e)| e.slot.held);
        if held != Some((token, HeldPhase::Committed)) {
            return Some(format!("runs under {token}, its ledger holds {held:?}"));
        }
        let (_, lead) = self.lead_of(host.cluster)?;
        let stage = lead.mandates().find(|(id, _)| *id == replica).map(|(_, m)| m.stage);
        if !matches!(stage, Some(Stage::Held(p)) if p.token == token && p.node == host.config.id) {
            return Some(format!("runs under {token}, its lead has {stage:?}"));
        }
        let mandate =
            app.replicas.get(&(replica.service.clone(), replica.index)).and_then(|r| r.mandate.as_ref());
        let accepted = mandate.and_then(|m| m.accepted.as_ref());
        let agrees = mandate
            .is_some_and(|m| m.cluster == self.clusters[host.cluster].name && m.id == token.mandate)
            && accepted
                .is_some_and(|(generation, _, t)| *generation == service.spec.generation && *t == token);
        (!agrees).then(|| format!("runs under {token}, its home has {mandate:?}"))
    }

    /// Describes a problem with the electorate, if any. It must have enough voters for the cluster's size,
    /// each in its current incarnation and with every record stored.
    fn unconverged_electorate(&self, cluster: usize) -> Option<String> {
        let (node, _) = self.lead_of(cluster)?;
        let elector = self.electors[node].elector.as_ref()?;
        let nodes = self.nodes.iter().filter(|host| host.cluster == cluster).count();
        let voters: Vec<_> = elector.replication_progress().collect();
        // A cluster of three or more nodes needs three voters; a smaller one needs one.
        if voters.len() < if nodes >= 3 { 3 } else { 1 } {
            return Some(format!("{nodes} nodes, and {voters:?} vote"));
        }
        for (voter, _, stored) in &voters {
            let voter_host = self.electors.iter().find(|host| host.config.lead.id == voter.member)?;
            let Some(incarnation) = voter_host.elector.as_ref().map(Elector::incarnation) else {
                return Some(format!("the elector of {:?} is down", voter.member));
            };
            if incarnation != voter.incarnation || *stored != Some(elector.last().sequence) {
                return Some(format!(
                    "{voter:?} has life {incarnation:?} and stored {stored:?} of {:?}",
                    elector.last()
                ));
            }
        }
        None
    }

    /// For a replica that is not running, names a node that has room for it, if there is one.
    fn describe_unused_room(&self, service: &ServiceSpec) -> Option<String> {
        let host_with_room = self.nodes.iter().find(|host| {
            let ledger = host.ledger.as_ref();
            let free = ledger.map(codeco_placement::ledger::Ledger::free).unwrap_or_default();
            service.spec.resources.fits_in(&free)
                && service.node_selector.iter().all(|wanted| host.config.labels.contains(wanted))
        })?;
        Some(format!("runs nowhere, {:?} has room", host_with_room.config.id))
    }

    /// Describes a leftover commit, unfinished stop or mandate, if there is one.
    pub(crate) fn leftovers(&self) -> Option<String> {
        for host in &self.nodes {
            let running: Vec<_> =
                host.runtime.processes().map(|p| (&p.workload.replica, p.workload.token)).collect();
            for (replica, entry) in host.ledger.as_ref()?.entries() {
                match entry.slot.held {
                    // A job that has ended has no process after a reboot.
                    Some((_, HeldPhase::Committed))
                        if matches!(entry.run, RunPhase::Finished | RunPhase::Failed) => {}
                    Some((token, HeldPhase::Committed)) if !running.contains(&(replica, token)) => {
                        return Some(format!(
                            "{:?} holds {replica} {token} and does not run it",
                            host.config.id
                        ));
                    }
                    Some((token, HeldPhase::Stopping)) => {
                        return Some(format!("{:?} still stops {replica} {token}", host.config.id));
                    }
                    _ => {}
                }
            }
        }
        for (index, host) in self.clusters.iter().enumerate() {
            for (replica, mandate) in self.lead_of(index)?.1.mandates() {
                let at_home = self.app(replica.app).and_then(|app| {
                    app.replicas.get(&(replica.service.clone(), replica.index))?.mandate.as_ref()
                });
                let agrees = at_home.is_some_and(|m| m.id == mandate.mandate && m.cluster == host.name);
                if !(agrees
                    || (self.draw == super::Draw::Manifests
                        && self.awaits_survivor(replica, mandate.mandate)))
                {
                    return Some(format!(
                        "lead {:?} has mandate {} of {replica}, its home {at_home:?}",
                        host.name, mandate.mandate.0
                    ));
                }
            }
        }
        None
    }
}

/// Returns `true` if a missing or outdated copy may be waiting for bandwidth, because its application has
/// channels. The real cause is not verified; invariant I7 (no link is overbooked) is checked instead.
fn waits_for_links(app: &App, service: &ServiceSpec, copies: &[(usize, Token, u64, State)]) -> bool {
    let outdated_copy_serves =
        matches!(copies, [(_, _, generation, State::Ready)] if *generation < service.spec.generation);
    !app.spec.context.channels.is_empty() && (copies.is_empty() || outdated_copy_serves)
}
