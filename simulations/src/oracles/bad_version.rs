//! A bad version that is left in place does no further harm. Times are in microseconds.
//!
//! A copy in a cluster that was declared lost is not counted: it restarts before its cluster reaches the home.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::home::{App, HomeNote, ServiceSpec};
use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::api::RolloutPhase;
use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::workload::Workload;

use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check, check_unless};
use crate::engine::runtime::Process;
use crate::generator::{is_broken, is_crashing};
use crate::operations::Weather;
use crate::oracles::Observation;
use crate::places::{Place, Room, Scene, Spot, has_unjudged_demands};

/// Time within which a drain has moved its copies, also those of an update that had to be found stuck first.
const DRAINS_WITHIN: u64 = 25_000_000;
/// Time from a decision to stop a copy until its node does so, without faults.
const ORDER_TAKES: u64 = 100_000;

/// A service whose replicas all served until it got a bad image.
#[derive(Debug)]
pub(crate) struct BadVersion {
    app: AppUid,
    service: ServiceName,
    drains_began: BTreeMap<usize, u64>,
    lost_clusters: BTreeSet<usize>,
    /// The replicas that a cluster has given back. The new version may be their fix, so they try it out of turn.
    declined: BTreeSet<u32>,
    /// The time and the node at which each replica has last taken or freed capacity.
    capacity_changes: BTreeMap<ReplicaId, (u64, usize)>,
}

fn has_moved(scene: &impl Scene, copy: &Workload) -> bool {
    scene.assignment(&copy.replica).is_some_and(|held| held.id > copy.token.mandate)
}

impl BadVersion {
    pub(crate) fn new(app: AppUid, service: ServiceName) -> Self {
        Self {
            app,
            service,
            drains_began: BTreeMap::new(),
            lost_clusters: BTreeSet::new(),
            declined: BTreeSet::new(),
            capacity_changes: BTreeMap::new(),
        }
    }

    pub(super) fn observe(&mut self, scene: &impl Scene, seen: Observation<'_>) -> Result<(), Violation> {
        if let Observation::HomeNote(HomeNote::HandedBack(replica, ..)) = seen {
            self.declined.insert(replica.index);
        }
        if let Observation::LedgerRecord { host, record } = seen
            && let LedgerRecord::Reserved { replica, .. } | LedgerRecord::Closed { replica, .. } = record
        {
            self.capacity_changes.insert(replica.clone(), (scene.now(), host));
        }
        match seen {
            Observation::Started { .. } => self.check_spread(scene),
            Observation::Stopping { host, process } if process.runs() => {
                self.check_overlap(scene, host, process)?;
                self.check_stop(scene, &process.workload)
            }
            Observation::HomeNote(HomeNote::Wave(wave)) if wave.phase == RolloutPhase::Complete => {
                self.check_completion(scene)
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn note_drain(&mut self, now: u64, host: usize) {
        self.drains_began.entry(host).or_insert(now);
    }

    pub(crate) fn note_lost_cluster(&mut self, cluster: usize) {
        self.lost_clusters.insert(cluster);
    }

    fn target<'a>(&self, scene: &'a impl Scene) -> Option<(&'a App, &'a ServiceSpec)> {
        Some((scene.home_of(self.app)?.1, scene.service(self.app, &self.service)?))
    }

    fn copies<'a>(&'a self, scene: &'a impl Scene) -> impl Iterator<Item = (usize, &'a Process)> {
        scene.copies().filter(move |(host, process)| {
            let replica = &process.workload.replica;
            replica.app == self.app
                && replica.service == self.service
                && !process.stopping
                && !self.lost_clusters.contains(&scene.cluster_of(*host))
        })
    }

    /// Returns those of the first `count` replicas that have a copy which never becomes ready.
    fn broken_replicas(&self, scene: &impl Scene, count: u32) -> BTreeSet<u32> {
        let broken = self
            .copies(scene)
            .map(|(_, it)| &it.workload)
            .filter(|it| is_broken(&it.spec) && !has_moved(scene, it));
        broken.map(|copy| copy.replica.index).filter(|index| *index < count).collect()
    }

    /// Checks that the version has reached no more replicas than one step of a rollout may.
    fn check_spread(&self, scene: &impl Scene) -> Result<(), Violation> {
        let Some(service) = scene.service(self.app, &self.service) else { return Ok(()) };
        let broken = self.broken_replicas(scene, service.replicas);
        let allowed =
            service.max_unavailable.max(1) as usize + usize::from(!broken.is_disjoint(&self.declined));
        check(broken.len() <= allowed, Invariant::Contained, || {
            format!("the replicas {broken:?} of {} have the bad version", self.service)
        })
    }

    /// Checks that scaling down stops no serving copy while a broken one takes its place.
    fn check_stop(&self, scene: &impl Scene, stopped: &Workload) -> Result<(), Violation> {
        let Some(service) = scene.service(self.app, &self.service) else { return Ok(()) };
        let serving: BTreeSet<_> = self
            .copies(scene)
            .filter(|(_, it)| it.serves(&it.workload.replica))
            .map(|(_, it)| &it.workload.replica)
            .collect();
        let own = self.copies(scene).filter(|(_, it)| it.serves(&stopped.replica));
        let is_last_copy = own.map(|(_, it)| it.workload.token).eq([stopped.token]);
        let is_scaled_away = stopped.replica.index >= service.replicas && is_last_copy;
        let is_needed = serving.len() <= service.replicas as usize
            && serving.iter().filter(|it| it.index >= service.replicas).count()
                <= self.broken_replicas(scene, service.replicas).len();
        check(!(is_scaled_away && is_needed), Invariant::Contained, || {
            format!("{} is scaled away, although only {serving:?} serve", stopped.replica)
        })
    }

    /// Checks that a replica keeps its only serving copy if the node could run the bad version beside it.
    fn check_overlap(&self, scene: &impl Scene, host: usize, stopped: &Process) -> Result<(), Violation> {
        let Workload { replica, spec, .. } = &stopped.workload;
        let Some((app, service)) = self.target(scene) else { return Ok(()) };
        let further = Place { spot: Spot::Index(u32::MAX), ..scene.place_of(host, &stopped.workload) };
        let can_overlap = !stopped.is_fence()
            && !has_moved(scene, &stopped.workload)
            && !["containerPort", "tcpSocket"].iter().any(|port| spec.pod_spec_json.contains(port))
            && spec.needs().is_empty()
            && scene.setup().weather == Weather::Calm
            && scene.can_run(host, app, service, &further);
        let is_last =
            stopped.serves(replica) && self.copies(scene).filter(|(_, it)| it.serves(replica)).count() == 1;
        let is_lost = can_overlap && is_last && replica.index < service.replicas && is_broken(&service.spec);
        let has_raced = self.capacity_changes.iter().any(|(other, (at, node))| {
            other != replica
                && scene.now() < at + ORDER_TAKES
                && (*node == host || service.spread.per_zone.is_some())
        });
        check_unless(
            Exemption::CapacityChanged.when(is_lost && has_raced),
            !is_lost,
            Invariant::Contained,
            || format!("{replica} stops before its successor serves"),
        )
    }

    /// Checks the event that calls a rollout complete.
    fn check_completion(&self, scene: &impl Scene) -> Result<(), Violation> {
        let crashes = self.copies(scene).any(|(_, process)| is_crashing(&process.workload.spec));
        let is_wanted = scene.service(self.app, &self.service).is_some_and(|it| is_crashing(&it.spec));
        check(!(crashes && is_wanted), Invariant::Contained, || {
            "a crash-looping version is called complete".into()
        })
    }

    /// Checks drains and automatic rollbacks, before the user withdraws the version.
    pub(crate) fn check_end(&self, scene: &impl Scene, now: u64) -> Result<(), Violation> {
        let Some((app, service)) = self.target(scene) else { return Ok(()) };
        let owes_rollback = app.spec.manifest_json.contains("\"autoRollback\":true");
        for (host, process) in self.copies(scene) {
            let copy = &process.workload;
            check(!(owes_rollback && is_crashing(&copy.spec)), Invariant::RolledBack, || {
                format!("{} is still crash-looping", copy.replica)
            })?;
            if self.drains_began.get(&host).is_none_or(|began| now <= began + DRAINS_WITHIN) {
                continue;
            }
            let place = scene.place_of(host, copy);
            let can_move = scene.neighbours(host).any(|other| scene.can_run(other, app, service, &place));
            let exemption = Exemption::UnjudgedDemand.when(has_unjudged_demands(app, service));
            check_unless(exemption, !can_move, Invariant::Contained, || {
                format!("{} {} is still on the drained node {host}", copy.replica, copy.token)
            })?;
        }
        Ok(())
    }
}
