//! Rolling a changed service out within its disruption budget, and moving copies off what is being drained.
//!
//! A lead knows only the copies of its own cluster, so the home says who may be replaced when. It picks a few replicas
//! of a service, writes that down, lets their leads replace them, and picks the next ones once those are there again.
//! Copies of which it does not know that they serve count as not serving. A pick whose new copy does not become ready
//! stays picked: the rollout stops there until a newer specification comes. So it does at a new copy that has been ready
//! and is no longer. Until a new version has served, copies that do not serve wait for their turn as well: they may only be
//! starting, after the loss of a node.

use bincode::{Decode, Encode};
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::{Leaving, Replace, RunPhase};
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::constraints::leaders_of;
use super::{App, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord, HomeReplica, Scope, ServiceSpec};
use crate::lead::is_available;

/// Time that a new copy may take to get ready before an event says that the change waits for it.
const STALLED_AFTER: Micros = Micros::from_secs(10);

/// A new copy that a change waits for.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Stall {
    /// Its generation and index.
    copy: (u64, u32),
    since: BootTime,
    told: bool,
}

/// A replica that is to be replaced. In this order they are picked: first those whose change costs nothing.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    fresh: bool,
    serves: bool,
    index: u32,
    outdated: bool,
    mandate: MandateId,
    pick: Option<Pick>,
}

/// The replicas of a service, counted.
#[derive(Default)]
struct Census {
    /// Picked.
    moving: u32,
    /// Not known to serve, or allowed to stop.
    absent: u32,
    /// Copies of the newest version that do not serve, and whether each is picked.
    unproven: Vec<(u32, bool)>,
    /// Some copy of the newest version serves.
    proven: bool,
    candidates: Vec<Candidate>,
}

type Picks = Vec<(ReplicaId, MandateId, Option<Pick>)>;

/// What may be done with a replica that is being changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Pick {
    /// Up to which generation.
    pub generation: u64,
    /// Whether its copy may be stopped before the next one is there. Once given, it counts until the change is done:
    /// the lead may have heard of it.
    pub stop_first: bool,
}

/// How far a change of a service has come.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Progress {
    /// Replicas wanted.
    pub wanted: u32,
    /// Replicas known to serve under the newest specification, on a node that keeps them.
    pub current: u32,
    /// Replicas known to serve, under whatever specification.
    pub available: u32,
    /// Replicas being replaced now.
    pub moving: Vec<u32>,
    /// Replicas that are to be replaced, and wait for others to be there again.
    pub waiting: Vec<u32>,
}

impl Progress {
    /// Whether something is still to be replaced.
    #[must_use]
    pub fn is_under_way(&self) -> bool {
        !self.moving.is_empty() || !self.waiting.is_empty()
    }
}

impl Home {
    /// Ends picks that have come through, and makes new ones.
    pub(super) fn pace_changes(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        let (mut picks, mut stalls) = (Vec::new(), Vec::new());
        for (uid, app) in self.apps.range(scope).filter(|(_, app)| !app.deleting) {
            for service in &app.spec.services {
                let awaited = self.pace_service(*uid, app, service, &mut picks);
                if awaited.is_some() || app.stalls.contains_key(&service.name) {
                    stalls.push((
                        *uid,
                        service.name.clone(),
                        awaited.map(|index| (service.spec.generation, index)),
                    ));
                }
            }
        }
        for (replica, mandate, pick) in picks {
            self.record(HomeRecord::Rolling { replica, mandate, pick }, out);
        }
        for (uid, service, copy) in stalls {
            let note = self.apps.get_mut(&uid).and_then(|app| app.note_stall(now, service, copy));
            out.extend(note.map(HomeOutput::Note));
        }
    }

    /// Returns the replica whose new copy the change waits for.
    fn pace_service(&self, uid: AppUid, app: &App, service: &ServiceSpec, picks: &mut Picks) -> Option<u32> {
        // Copies that go where others are wait until those are there.
        if leaders_of(&app.spec.services, &app.spec.context.channels, service)
            .map(|leader| self.progress(uid, &leader.name))
            .any(|progress| progress.current < progress.wanted)
        {
            return None;
        }
        let Census { mut moving, mut absent, unproven, proven, mut candidates } =
            self.census(uid, app, service, picks);
        let is_changing = candidates.iter().any(|candidate| candidate.outdated);
        let relapsed =
            u32::try_from(unproven.iter().filter(|(_, picked)| !picked).count()).unwrap_or(u32::MAX);
        let is_trusted = proven && unproven.is_empty();
        candidates.sort_unstable();
        let at_once = service.max_unavailable.max(1);
        for Candidate { fresh, serves, index, outdated, mandate, pick: before } in candidates {
            let mut pick = Pick {
                generation: service.spec.generation,
                stop_first: before.is_some_and(|pick| pick.stop_first),
            };
            // A pick that does not serve is among the absent already, and may stop if the others leave it room.
            let others = absent - u32::from(pick.stop_first || !serves);
            let fits = others < service.max_unavailable;
            let needs_a_turn = fresh && (serves || (outdated && !is_trusted));
            let has_its_turn = moving + if outdated { relapsed } else { 0 } < at_once;
            let must_stop = fresh && serves && service.spec.partition == PartitionPolicy::Fence;
            if (needs_a_turn && !has_its_turn) || (must_stop && !fits) {
                continue;
            }
            moving += u32::from(fresh);
            absent += u32::from(fits && serves && !pick.stop_first);
            pick.stop_first |= fits;
            if before != Some(pick) {
                picks.push((
                    ReplicaId { app: uid, service: service.name.clone(), index },
                    mandate,
                    Some(pick),
                ));
            }
        }
        unproven.iter().find(|(_, picked)| *picked || is_changing).map(|(index, _)| *index)
    }

    /// Counts the replicas of a service, and ends the picks that have come through.
    fn census(&self, uid: AppUid, app: &App, service: &ServiceSpec, picks: &mut Picks) -> Census {
        let (newest, mut census) = (service.spec.generation, Census::default());
        // Such replicas do not stand in for each other: a place that is away takes nothing of the budget.
        let is_pinned = service.spec.each().is_some();
        for index in app.wanted(service) {
            let finished = app.has_finished(&service.name, index);
            let Some(held) = app.replica(&service.name, index).and_then(|r| r.mandate.as_ref()) else {
                census.absent += u32::from(!is_pinned && !finished);
                continue;
            };
            let (serves, leaves) = (self.serves(held), self.is_leaving(held));
            let reached = held.accepted.as_ref().map(|(generation, ..)| *generation);
            let done = |pick: &Pick| finished || (serves && !leaves && reached >= Some(pick.generation));
            let pick = held.rolling.filter(|pick| !done(pick));
            if pick != held.rolling {
                picks.push((ReplicaId { app: uid, service: service.name.clone(), index }, held.id, None));
            }
            let is_heard = self.clusters.get(&held.cluster).is_some_and(|facts| facts.reachable);
            let is_away = !is_heard || matches!(held.run, None | Some(RunPhase::Waiting));
            census.proven |= finished || (serves && reached >= Some(newest));
            if finished || (is_pinned && is_away && pick.is_none()) {
                continue;
            }
            if !is_away
                && reached >= Some(newest)
                && matches!(held.run, Some(RunPhase::Starting | RunPhase::Failed))
            {
                census.unproven.push((index, pick.is_some()));
            }
            census.moving += u32::from(pick.is_some());
            census.absent += u32::from(pick.is_some_and(|pick| pick.stop_first) || !serves);
            let outdated = reached.is_some_and(|reached| reached < newest);
            // A cluster that is not heard would only use up the turn of another one.
            let is_due = (outdated && (is_heard || pick.is_some())) || (leaves && reached.is_some());
            if is_due && !held.recalling {
                let (fresh, mandate) = (pick.is_none(), held.id);
                census.candidates.push(Candidate { fresh, serves, index, outdated, mandate, pick });
            }
        }
        census
    }

    /// Whether a copy is known to serve now. What cannot be reached is not known.
    pub(super) fn serves(&self, held: &HomeMandate) -> bool {
        !held.recalling
            && held.accepted.is_some()
            && held.run.is_some_and(is_available)
            && self.clusters.get(&held.cluster).is_some_and(|facts| facts.reachable)
    }

    /// Whether a copy is to leave its node, or its cluster.
    fn is_leaving(&self, held: &HomeMandate) -> bool {
        held.leaving != Leaving::No || self.drained.contains(&held.cluster)
    }

    /// Whether a picked copy can only go to another cluster.
    fn is_to_migrate(&self, held: &HomeMandate) -> bool {
        held.leaving == Leaving::Away || self.drained.contains(&held.cluster)
    }

    /// What the lead of `replica` may do with the copy it has.
    pub(super) fn allowance(&self, replica: &ReplicaId) -> (Replace, Option<Token>) {
        let nothing = (Replace::Keep, None);
        let Some(app) = self.apps.get(&replica.app) else { return nothing };
        let service = app.spec.services.iter().find(|s| s.name == replica.service);
        let held = app.replica(&replica.service, replica.index).and_then(|r| r.mandate.as_ref());
        let (Some(service), Some(held)) = (service, held) else { return nothing };
        match (&held.accepted, held.rolling) {
            // The first copy with a lease waits for the end of one without in a lost cluster.
            _ if app.may_run_unleased(&replica.service, replica.index).is_some() => nothing,
            // One that is to go to another cluster stays as it is until that has been found.
            (Some(_), Some(_)) if self.is_misplaced(app, &(replica.service.clone(), replica.index), held) => {
                nothing
            }
            // The copy that the change has brought is only waited for: a permission for it would outlast its pick. Only its
            // lead's word counts here: the drain of a cluster can end, and the pick with it, before that lead has heard.
            (Some((reached, ..)), Some(pick))
                if *reached >= pick.generation && held.leaving == Leaving::No =>
            {
                nothing
            }
            (Some((_, _, token)), Some(pick)) if pick.generation == service.spec.generation => {
                let replace = if pick.stop_first { Replace::StopFirst } else { Replace::Overlap };
                (replace, Some(*token))
            }
            _ => nothing,
        }
    }

    /// Picked replicas that only another cluster can take: they are bid for before their mandates are asked back.
    pub(super) fn wants_to_migrate(&self, app: &App, key: &(ServiceName, u32)) -> bool {
        app.replicas.get(key).and_then(|r| r.mandate.as_ref()).is_some_and(|held| {
            held.rolling.is_some_and(|pick| pick.stop_first)
                && !held.recalling
                && (self.is_to_migrate(held) || self.is_misplaced(app, key, held))
        })
    }

    /// Keeps new replicas out of a cluster and moves what is there elsewhere, or ends that. `false` if that was so.
    pub fn drain_cluster(
        &mut self,
        now: BootTime,
        cluster: &ClusterName,
        drained: bool,
        out: &mut Vec<HomeOutput>,
    ) -> bool {
        if self.drained.contains(cluster) == drained {
            return false;
        }
        self.record(HomeRecord::ClusterDrained { cluster: cluster.clone(), drained }, out);
        self.work(now, out);
        true
    }

    /// Clusters that are being drained.
    pub fn drained(&self) -> impl Iterator<Item = &ClusterName> {
        self.drained.iter()
    }

    /// How far the change of a service has come.
    #[must_use]
    pub fn progress(&self, uid: AppUid, service: &ServiceName) -> Progress {
        let mut progress = Progress::default();
        let Some(app) = self.apps.get(&uid) else { return progress };
        let Some(service) = app.spec.services.iter().find(|s| s.name == *service) else { return progress };
        for index in app.wanted(service) {
            progress.wanted += 1;
            if app.has_finished(&service.name, index) {
                (progress.available, progress.current) = (progress.available + 1, progress.current + 1);
                continue;
            }
            let Some(held) = app.replica(&service.name, index).and_then(|r| r.mandate.as_ref()) else {
                continue;
            };
            let newest =
                held.accepted.as_ref().is_some_and(|(generation, ..)| *generation >= service.spec.generation);
            let (serves, stays) = (self.serves(held), !self.is_leaving(held));
            progress.available += u32::from(serves);
            progress.current += u32::from(serves && newest && stays);
            if held.rolling.is_some() {
                progress.moving.push(index);
            } else if held.accepted.is_some() && !(newest && stays) {
                progress.waiting.push(index);
            }
        }
        progress
    }
}

impl App {
    /// Follows the copy that the change of a service waits for, and says once that it takes long.
    fn note_stall(
        &mut self,
        now: BootTime,
        service: ServiceName,
        copy: Option<(u64, u32)>,
    ) -> Option<HomeNote> {
        let known = self.stalls.remove(&service);
        let copy = copy?;
        let mut stall =
            known.filter(|stall| stall.copy == copy).unwrap_or(Stall { copy, since: now, told: false });
        let waited = now.since(stall.since);
        let is_news = !stall.told
            && waited >= STALLED_AFTER
            && waited.0 - STALLED_AFTER.0 >= self.service(&service)?.spec.min_ready(Micros::ZERO).0;
        stall.told |= is_news;
        self.stalls.insert(service.clone(), stall);
        let replica = ReplicaId { app: self.spec.context.uid, service, index: copy.1 };
        is_news.then_some(HomeNote::Stalled(replica, copy.0, waited))
    }

    /// The replica whose new copy the change of a service has been waiting for for long.
    #[must_use]
    pub fn stalled(&self, service: &ServiceName) -> Option<u32> {
        self.stalls.get(service).filter(|stall| stall.told).map(|stall| stall.copy.1)
    }

    pub(super) fn replica(&self, service: &ServiceName, index: u32) -> Option<&HomeReplica> {
        self.replicas.get(&(service.clone(), index))
    }
}
