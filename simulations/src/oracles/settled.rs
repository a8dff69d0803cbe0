//! I8: what must hold some time after the faults and operations have ended.

use std::collections::BTreeMap;

use codeco_placement::election::elector::Elector;
use codeco_placement::home::{App, HomeMandate, ServiceSpec};
use codeco_placement::ledger::Ledger;
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::workload::Workload;

use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::runtime::State;
use crate::operations::{Shared, Weather};
use crate::places::{Judged, Room, Scene, assignment_of, mandate_of};

/// A copy of a plain workload: its node, token, generation and state.
pub(crate) type RunningCopy = (usize, Token, u64, State);

pub(crate) fn require_none(problem: Option<String>) -> Result<(), Violation> {
    problem.map_or(Ok(()), |problem| Err(Violation::of(Invariant::Converges, problem)))
}

/// Checks that everything of the generated applications runs that can, and that nothing has started for `quiet_for`.
pub(crate) fn check_manifests(scene: &impl Scene, shared: &Shared, quiet_for: u64) -> Result<(), Violation> {
    let Shared { oracles, learning, .. } = shared;
    for (index, uid, app) in scene.owned_apps() {
        require_none(app.deleting.then(|| format!("{uid:?} is still being deleted")))?;
        let homes = scene.owned_apps().filter(|(_, other, _)| *other == uid).count();
        require_none((homes > 1).then(|| format!("{uid:?} has two homes")))?;
        let mut backups = scene.hosts().filter_map(|other| scene.home_at(other)?.backup(uid)?.app(uid));
        let is_outdated = |backup: App| {
            backup.spec.context.demands.adopt_after.is_some()
                && backup.spec.manifest_json != app.spec.manifest_json
        };
        check(!backups.any(is_outdated), Invariant::Acknowledged, || {
            format!("a standby could adopt an earlier version of {uid:?}")
        })?;
        let Some(home) = scene.home_at(index) else { continue };
        for service in &app.spec.services {
            Judged { scene, oracles, home, outlook: scene.outlook(index, app), app, service }.check()?;
        }
    }
    let stray = scene.copies().find(|(_, process)| scene.service_of(&process.workload.replica).is_none());
    require_none(
        stray.map(|(host, it)| format!("{} is not wanted and runs on node {host}", it.workload.replica)),
    )?;
    oracles.requests.check(|uid| Some(&scene.home_of(uid)?.1.spec.manifest_json))?;
    require_none(leftovers(scene))?;
    // A crash amid the outputs of a step may swallow an event.
    if scene.setup().weather != Weather::Storm {
        oracles.data.check_moves_are_reported()?;
    }
    if let Some(learning) = learning {
        learning.oracle.check_known_promises(scene.now(), scene)?;
    }
    let recent = oracles.history.last_start().filter(|(_, at)| scene.now() < at + quiet_for);
    check(recent.is_none(), Invariant::Rest, || format!("{recent:?} is started again and again"))
}

fn is_cluster_gone(scene: &impl Scene, cluster: usize) -> bool {
    scene.hosts_of(cluster).filter_map(|host| scene.node(host)).all(|node| scene.is_gone(node.config.id))
}

fn remaining_clusters(scene: &impl Scene) -> impl Iterator<Item = usize> {
    (0..scene.cluster_count()).filter(|cluster| !is_cluster_gone(scene, *cluster))
}

/// Describes a cluster that lacks a ready leader, or enough voters with every record.
pub(crate) fn unsettled_cluster(scene: &impl Scene) -> Option<String> {
    remaining_clusters(scene).find_map(|cluster| {
        let name = scene.cluster_name(cluster);
        let Some((host, _)) = scene.lead_of(cluster).filter(|(_, lead)| lead.is_ready()) else {
            return Some(format!("{name} has no ready leader"));
        };
        let elector = scene.elector(host)?;
        let nodes = scene.hosts_of(cluster).len();
        let voters: Vec<_> = elector.replication_progress().collect();
        if voters.len() < if nodes >= 3 { 3 } else { 1 } {
            return Some(format!("{name} has {nodes} nodes, and {voters:?} vote"));
        }
        // A dead voter keeps its seat for 30 times the failover time, and longer if no node can replace it.
        voters.iter().filter(|(voter, ..)| !scene.is_gone(voter.member)).find_map(|(voter, _, stored)| {
            let life = scene.elector(scene.host_of(voter.member)?).map(Elector::incarnation);
            // A leader tries nodes that lack a volume claim for ever, so its last entry may be on its way.
            let lag_max = u64::from(
                scene.draws_manifests()
                    && scene.hosts().any(|host| scene.node(host).is_some_and(|it| !it.has_claim)),
            );
            let is_behind = life != Some(voter.incarnation)
                || stored.is_none_or(|it| it + lag_max < elector.last().sequence);
            is_behind
                .then(|| format!("{voter:?} has life {life:?} and stored {stored:?} of {:?}", elector.last()))
        })
    })
}

fn running_copies(scene: &impl Scene) -> BTreeMap<ReplicaId, Vec<RunningCopy>> {
    let mut running: BTreeMap<ReplicaId, Vec<RunningCopy>> = BTreeMap::new();
    for (host, process) in scene.copies() {
        let Workload { replica, token, spec } = &process.workload;
        running.entry(replica.clone()).or_default().push((host, *token, spec.generation, process.state));
    }
    running
}

/// Returns `true` if a plain replica is missing or outdated because its next copy fits nowhere, or because such
/// replicas use up the budget of its rollout. `has_links` tells the nodes that its channels allow.
pub(crate) fn waits_for_room(
    scene: &impl Scene,
    service: &ServiceSpec,
    replica: &ReplicaId,
    has_links: impl Fn(usize) -> bool,
) -> bool {
    let running = running_copies(scene);
    let copies_of =
        |index| running.get(&ReplicaId { index, ..replica.clone() }).map_or(&[][..], Vec::as_slice);
    let outdated = |index| match *copies_of(index) {
        [(host, token, generation, State::Ready)] if generation < service.spec.generation => {
            Some((host, token))
        }
        _ => None,
    };
    let is_stuck = |index: &u32| {
        (copies_of(*index).is_empty() || outdated(*index).is_some())
            && !scene.hosts().any(|host| fits_on(scene, host, service, outdated(*index)) && has_links(host))
    };
    let stuck = (0..service.replicas).filter(is_stuck).count();
    is_stuck(&replica.index)
        || (outdated(replica.index).is_some() && stuck >= service.max_unavailable.max(1) as usize)
}

/// Returns `true` if a node has room for a plain workload, once the copy `replaced` has stopped on its node.
fn fits_on(scene: &impl Scene, host: usize, service: &ServiceSpec, replaced: Option<(usize, Token)>) -> bool {
    let Some(node) = scene.node(host).filter(|node| node.ledger.is_some()) else { return false };
    let others = node.runtime.processes().filter(|it| replaced != Some((host, it.workload.token)));
    let used = Resources::of_replicas(others.map(|it| &it.workload.spec.resources), node.capacity);
    service.spec.resources.fits_in(&node.capacity.minus(node.foreign).minus(&used))
        && service.node_selector.iter().all(|wanted| node.config.labels.contains(wanted))
}

/// Describes the first replica of a plain workload that has not converged, unless it `may_wait`.
pub(crate) fn unsettled_workload(
    scene: &impl Scene,
    may_wait: impl Fn(&App, &ServiceSpec, &ReplicaId, &[RunningCopy]) -> bool,
) -> Option<String> {
    let mut running = running_copies(scene);
    for (uid, (_, app)) in scene.apps() {
        if app.deleting {
            return Some(format!("{uid:?} is still being deleted: {:?}", app.replicas));
        }
        for service in &app.spec.services {
            for index in 0..service.replicas {
                let replica = ReplicaId { app: uid, service: service.name.clone(), index };
                let copies = running.remove(&replica).unwrap_or_default();
                if let Some(problem) = unsettled_replica(scene, app, service, &replica, &copies)
                    && !may_wait(app, service, &replica, &copies)
                {
                    return Some(format!("{replica}: {problem}"));
                }
            }
        }
        let mut unwanted = app.replicas.iter().filter(|((name, index), _)| !app.wants(name, *index));
        if let Some((key, entry)) = unwanted.find(|(_, entry)| entry.mandate.is_some()) {
            return Some(format!("{uid:?} {key:?} is not wanted and has {:?}", entry.mandate));
        }
    }
    // The copies of a home that is gone keep running, because no other member may stop them.
    running.retain(|_, copies| !copies.iter().all(|(_, token, ..)| scene.is_gone(token.epoch.owner)));
    let stray = running.first_key_value();
    stray
        .map(|(replica, copies)| format!("{replica} is not wanted and runs: {copies:?}"))
        .or_else(|| leftovers(scene))
}

/// A replica needs exactly one ready copy of the newest generation, on which ledger, leader and home agree.
fn unsettled_replica(
    scene: &impl Scene,
    app: &App,
    service: &ServiceSpec,
    replica: &ReplicaId,
    copies: &[RunningCopy],
) -> Option<String> {
    let newest = service.spec.generation;
    let (host, token) = match *copies {
        [(host, token, generation, State::Ready)] if generation == newest => (host, token),
        _ => return Some(format!("generation {newest} wanted, runs {copies:?}")),
    };
    let node = scene.node(host)?;
    let held = node.ledger?.entry(replica).and_then(|entry| entry.slot.held);
    if held != Some((token, HeldPhase::Committed)) {
        return Some(format!("runs under {token}, its ledger holds {held:?}"));
    }
    let stage = mandate_of(scene.lead(node.cluster)?, replica).map(|it| it.stage);
    if !matches!(stage, Some(Stage::Held(it)) if it.token == token && it.node == node.config.id) {
        return Some(format!("runs under {token}, its leader has {stage:?}"));
    }
    let entry = app.replicas.get(&(replica.service.clone(), replica.index));
    let can_return =
        |held: &HomeMandate| remaining_clusters(scene).any(|it| *scene.cluster_name(it) == held.cluster);
    let agrees = assignment_of(app, replica).is_some_and(|held| {
        (&held.cluster, held.id) == (scene.cluster_name(node.cluster), token.mandate)
            && held.accepted.as_ref().is_some_and(|(generation, _, it)| (*generation, *it) == (newest, token))
    }) && entry.is_some_and(|entry| !entry.lost.iter().any(can_return));
    (!agrees).then(|| format!("runs under {token}, its home has {entry:?}"))
}

/// Describes a leftover commit, unfinished stop or assignment.
fn leftovers(scene: &impl Scene) -> Option<String> {
    for node in scene.hosts().filter_map(|host| scene.node(host)) {
        for (replica, entry) in node.ledger.into_iter().flat_map(Ledger::entries) {
            let name = &node.config.name;
            match entry.slot.held {
                // A job that has ended has no process after a reboot.
                Some((_, HeldPhase::Committed))
                    if matches!(entry.run, RunPhase::Finished | RunPhase::Failed) => {}
                Some((token, HeldPhase::Committed)) if node.runtime.process(replica, token).is_none() => {
                    return Some(format!("{name} holds {replica} {token} and does not run it"));
                }
                Some((token, HeldPhase::Stopping)) => {
                    return Some(format!("{name} still stops {replica} {token}"));
                }
                _ => {}
            }
        }
    }
    let apps = scene.apps();
    for cluster in remaining_clusters(scene) {
        let name = scene.cluster_name(cluster);
        for (replica, mandate) in scene.lead(cluster)?.mandates() {
            let at_home = apps.get(&replica.app).and_then(|(_, app)| assignment_of(app, replica));
            let may_stay = at_home.is_some_and(|held| held.id == mandate.mandate && held.cluster == *name)
                || scene.is_gone(mandate.home.owner)
                || (scene.draws_manifests() && scene.awaits_survivor(replica, mandate.mandate));
            if !may_stay {
                return Some(format!(
                    "{name} has mandate {} of {replica}, its home {at_home:?}",
                    mandate.mandate.0
                ));
            }
        }
    }
    None
}
