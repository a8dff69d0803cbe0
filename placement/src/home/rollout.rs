//! Rolling updates within a service's disruption budget, and moving copies off drained nodes and clusters.
//!
//! A lead knows only its own cluster's copies, so the home decides the order of replacement. It *picks* a few
//! replicas of a service, journals the picks, and lets their leads replace them. Each pick takes a *slot*;
//! there are `max_unavailable` slots, at least one. The next replicas are picked once the new copies are
//! serving. A copy not known to be serving counts as not serving.
//!
//! If a new copy never becomes ready, its replica stays picked and the rollout stops until a newer
//! specification (*generation*) arrives. The rollout also stops if a new copy has *relapsed*: it was ready
//! and no longer is. Until the new version has served, copies that are not serving also wait for their turn:
//! they may just be starting after the loss of a node.
//!
//! Waves and maintenance windows (`waves/`) limit the clusters whose copies may be picked for an update.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use codeco_protocol::api::RolloutView;
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::{DrainOutlook, ReplacePolicy, RunPhase};
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::constraints::leaders_of;
use super::shifting::Shift;
use super::waves::{Clearance, KEEP_VERSION};
use super::{App, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord, HomeReplica, Scope, ServiceSpec};
use crate::lead::is_available;

/// Time that a new copy may take to become ready before an event reports the rollout as stalled.
const STALLED_AFTER: Micros = Micros::from_secs(10);

/// A new copy that a rollout is waiting for.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Stall {
    /// The copy's generation and index.
    copy: (u64, u32),
    since: BootTime,
    reported: bool,
}

/// A replica to be replaced. Candidates sort by field order: those already picked come first, then those that
/// are not serving, because replacing them costs no availability.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    // True if the replica has not been picked yet.
    is_unpicked: bool,
    is_serving: bool,
    index: u32,
    // True if the copy is to be updated; false if it only has to leave its node or cluster.
    is_outdated: bool,
    // The generation for its pick.
    generation: u64,
    mandate: MandateId,
    pick: Option<Pick>,
}

/// Rollout counts of a service's replicas.
#[derive(Default)]
struct RolloutCounts {
    /// Number of picked replicas.
    picked: u32,
    /// Number of replicas that are not known to be serving, or are permitted to stop.
    unavailable: u32,
    /// Copies of the newest version that are not serving: the index, and `true` if picked.
    unproven: Vec<(u32, bool)>,
    /// True if a copy of the newest version is serving.
    is_proven: bool,
    candidates: Vec<Candidate>,
}

/// Changes to journal: a new or updated pick, or `None` for a completed one.
type Picks = Vec<(ReplicaId, MandateId, Option<Pick>)>;

/// The permission to replace a replica's copy during a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Pick {
    /// The generation to reach.
    pub generation: u64,
    /// True if the copy may be stopped before its replacement is ready. Once granted, this holds until the
    /// replacement is done, because the lead may already have received it.
    pub stop_first: bool,
}

/// The progress of a service's rollout.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Progress {
    /// Desired number of replicas.
    pub wanted: u32,
    /// Replicas known to be serving the newest specification, on a node that they need not leave.
    pub current: u32,
    /// Replicas known to be serving any specification.
    pub available: u32,
    /// Replicas being replaced now.
    pub moving: Vec<u32>,
    /// Replicas whose replacement waits for others to be serving again.
    pub waiting: Vec<u32>,
    /// The state of its waves and windows, if it has waves or waits for a window.
    pub rollout: Option<RolloutView>,
}

impl Progress {
    /// Returns `true` if any replica remains to be replaced.
    #[must_use]
    pub fn is_under_way(&self) -> bool {
        !self.moving.is_empty() || !self.waiting.is_empty()
    }
}

impl Home {
    /// Clears completed picks and makes new ones.
    pub(super) fn advance_rollouts(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        self.advance_waves(now, scope, out);
        let (mut picks, mut stalls) = (Vec::new(), Vec::new());
        for (uid, app) in self.apps.range(scope).filter(|(_, app)| !app.deleting) {
            for service in &app.spec.services {
                let awaited = self.advance_rollout(*uid, app, service, &mut picks);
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
        for (uid, service, awaited) in stalls {
            let note = self.apps.get_mut(&uid).and_then(|app| app.note_stall(now, service, awaited));
            out.extend(note.map(HomeOutput::Note));
        }
    }

    /// Advances one service's rollout. Returns the index of the replica whose new copy it is waiting for.
    fn advance_rollout(
        &self,
        uid: AppUid,
        app: &App,
        service: &ServiceSpec,
        picks: &mut Picks,
    ) -> Option<u32> {
        // A service that is placed near other services, its leaders, waits until they have finished their
        // rollout.
        if leaders_of(&app.spec.services, &app.spec.context.channels, service)
            .map(|leader| self.count_progress(app, leader))
            .any(|progress| progress.current < progress.wanted)
        {
            return None;
        }
        if !app.has_waves(service) || service.spec.each().is_none() {
            let counts = self.count_replicas(uid, app, service, app.wanted(service), picks);
            return Self::pick_replicas(uid, service, counts, picks);
        }
        // Each cluster has a budget of its own for pinned replicas, so that a wave proceeds in parallel.
        let mut by_cluster: BTreeMap<&ClusterName, Vec<u32>> = BTreeMap::new();
        for index in app.wanted(service) {
            if let Some(held) = app.replica(&service.name, index).and_then(|r| r.mandate.as_ref()) {
                by_cluster.entry(&held.cluster).or_default().push(index);
            }
        }
        let mut awaited = None;
        for indices in by_cluster.into_values() {
            let counts = self.count_replicas(uid, app, service, indices.into_iter(), picks);
            awaited = awaited.or(Self::pick_replicas(uid, service, counts, picks));
        }
        awaited
    }

    /// Picks replicas that share one budget. Returns the index of the one whose new copy is awaited.
    fn pick_replicas(
        uid: AppUid,
        service: &ServiceSpec,
        counts: RolloutCounts,
        picks: &mut Picks,
    ) -> Option<u32> {
        let RolloutCounts { picked: mut picked_count, mut unavailable, unproven, is_proven, mut candidates } =
            counts;
        let has_outdated = candidates.iter().any(|candidate| candidate.is_outdated);
        // A new copy that is no longer picked has served once, and no longer does.
        let relapsed =
            u32::try_from(unproven.iter().filter(|(_, picked)| !picked).count()).unwrap_or(u32::MAX);
        // The newest version is trusted if one of its copies serves and none is starting or failed.
        let is_trusted = is_proven && unproven.is_empty();
        candidates.sort_unstable();
        let picks_max = service.max_unavailable.max(1);
        for candidate in candidates {
            let Candidate {
                is_unpicked,
                is_serving,
                index,
                is_outdated,
                generation,
                mandate,
                pick: previous,
            } = candidate;
            let mut pick = Pick { generation, stop_first: previous.is_some_and(|pick| pick.stop_first) };
            // Count the other unavailable replicas: this one is included in `unavailable` if it may stop or
            // is not serving.
            let others_unavailable = unavailable - u32::from(pick.stop_first || !is_serving);
            let may_stop = others_unavailable < service.max_unavailable;
            // A new pick needs a slot if its copy is serving, or if it would get a version that is not
            // trusted.
            let needs_slot = is_unpicked && (is_serving || (is_outdated && !is_trusted));
            // Relapsed copies use up slots for an update, but do not hold up a drain.
            let has_slot = picked_count + if is_outdated { relapsed } else { 0 } < picks_max;
            // A `fence` copy cannot overlap with its replacement.
            let must_stop = is_unpicked && is_serving && service.spec.partition == PartitionPolicy::Fence;
            if (needs_slot && !has_slot) || (must_stop && !may_stop) {
                continue;
            }
            picked_count += u32::from(is_unpicked);
            // A serving copy counts as unavailable from the moment it is first permitted to stop.
            unavailable += u32::from(may_stop && is_serving && !pick.stop_first);
            pick.stop_first |= may_stop;
            if previous != Some(pick) {
                picks.push((
                    ReplicaId { app: uid, service: service.name.clone(), index },
                    mandate,
                    Some(pick),
                ));
            }
        }
        // The rollout waits for a new copy that is picked, or for a relapsed one that holds up outdated
        // copies.
        unproven.iter().find(|(_, picked)| *picked || has_outdated).map(|(index, _)| *index)
    }

    /// Counts some replicas of a service, and clears the picks that are completed or withdrawn.
    fn count_replicas(
        &self,
        uid: AppUid,
        app: &App,
        service: &ServiceSpec,
        indices: impl Iterator<Item = u32>,
        picks: &mut Picks,
    ) -> RolloutCounts {
        let (newest, mut counts) = (service.spec.generation, RolloutCounts::default());
        // A pinned service has one replica per node or cluster. These do not substitute for each other, so an
        // unreachable one does not count as unavailable.
        let is_pinned = service.spec.each().is_some();
        for index in indices {
            let finished = app.has_finished(&service.name, index);
            let Some(held) = app.replica(&service.name, index).and_then(|r| r.mandate.as_ref()) else {
                counts.unavailable += u32::from(!is_pinned && !finished);
                continue;
            };
            let (is_serving, is_leaving) = (self.is_serving(held), self.is_leaving(held));
            let running_generation = app.running_generation(service, held);
            let is_outdated = running_generation.is_some_and(|reached| reached < newest);
            let clearance = if is_outdated { self.clearance(app, service, held) } else { Clearance::Given };
            let is_done = |pick: &Pick| {
                finished || (is_serving && !is_leaving && running_generation >= Some(pick.generation))
            };
            let is_withdrawn = |pick: &Pick| {
                clearance == Clearance::Withheld && !is_leaving && running_generation < Some(pick.generation)
            };
            let pick = held.rolling.filter(|pick| !is_done(pick) && !is_withdrawn(pick));
            if pick != held.rolling {
                picks.push((ReplicaId { app: uid, service: service.name.clone(), index }, held.id, None));
            }
            let is_reachable = self.clusters.get(&held.cluster).is_some_and(|facts| facts.reachable);
            // The cluster is unreachable, has not reported the copy, or reports it as waiting.
            let is_out_of_reach = !is_reachable || matches!(held.phase, None | Some(RunPhase::Waiting));
            counts.is_proven |= finished || (is_serving && running_generation >= Some(newest));
            if finished || (is_pinned && is_out_of_reach && pick.is_none()) {
                continue;
            }
            if !is_out_of_reach
                && running_generation >= Some(newest)
                && matches!(held.phase, Some(RunPhase::Starting | RunPhase::Failed))
            {
                counts.unproven.push((index, pick.is_some()));
            }
            // With waves, a cluster that is off uses no slot.
            counts.picked += u32::from(pick.is_some() && (is_reachable || !app.has_waves(service)));
            counts.unavailable += u32::from(pick.is_some_and(|pick| pick.stop_first) || !is_serving);
            let keeps_version = match clearance {
                Clearance::Given => false,
                Clearance::Paused => pick.is_none_or(|pick| pick.generation != newest),
                Clearance::Withheld => true,
            };
            let is_outdated = is_outdated && !keeps_version;
            // Picking an outdated replica in an unreachable cluster would only waste a slot.
            let is_due = (is_outdated && (is_reachable || pick.is_some()))
                || (is_leaving && running_generation.is_some());
            if is_due && !held.recalling {
                let (is_unpicked, mandate) = (pick.is_none(), held.id);
                counts.candidates.push(Candidate {
                    is_unpicked,
                    is_serving,
                    index,
                    is_outdated,
                    generation: if keeps_version { KEEP_VERSION } else { newest },
                    mandate,
                    pick,
                });
            }
        }
        counts
    }

    /// Returns `true` if a copy is known to be serving now, which requires its cluster to be reachable.
    pub(super) fn is_serving(&self, held: &HomeMandate) -> bool {
        !held.recalling
            && held.accepted.is_some()
            && held.phase.is_some_and(is_available)
            && self.clusters.get(&held.cluster).is_some_and(|facts| facts.reachable)
    }

    /// Returns `true` if a copy must leave its node or its cluster.
    pub(super) fn is_leaving(&self, held: &HomeMandate) -> bool {
        held.leaving != DrainOutlook::NotDraining || self.must_migrate(held)
    }

    /// Returns `true` if a picked copy can only go to another cluster.
    fn must_migrate(&self, held: &HomeMandate) -> bool {
        self.must_leave_cluster(held) || held.shift == Shift::Leaves
    }

    /// Returns `true` if a drain leaves a copy no place in its cluster.
    pub(super) fn must_leave_cluster(&self, held: &HomeMandate) -> bool {
        held.leaving == DrainOutlook::MustLeaveCluster || self.drained.contains(&held.cluster)
    }

    /// Returns the lead's permission to replace the copy of `replica`, and the token of the copy that it
    /// applies to.
    pub(super) fn replace_permission(&self, replica: &ReplicaId) -> (ReplacePolicy, Option<Token>) {
        let no_permission = (ReplacePolicy::Keep, None);
        let Some(app) = self.apps.get(&replica.app) else { return no_permission };
        let service = app.spec.services.iter().find(|s| s.name == replica.service);
        let held = app.replica(&replica.service, replica.index).and_then(|r| r.mandate.as_ref());
        let (Some(service), Some(held)) = (service, held) else { return no_permission };
        match (&held.accepted, held.rolling) {
            // A lost cluster may still run a copy without a lease. The first copy with a lease must wait
            // until that has stopped.
            _ if app.may_run_unleased(&replica.service, replica.index).is_some() => no_permission,
            // A copy that must move to another cluster stays untouched until that cluster is found.
            (Some(_), Some(_)) if self.is_misplaced(app, &(replica.service.clone(), replica.index), held) => {
                no_permission
            }
            // The copy is already the rollout's new one, and a permission could still be used after the pick
            // has ended. It gets one only if its lead reports a node drain. A cluster's drain does not count,
            // because it can end before the lead learns of that.
            (Some(_), Some(pick))
                if app.running_generation(service, held) >= Some(pick.generation)
                    && held.leaving == DrainOutlook::NotDraining =>
            {
                no_permission
            }
            (Some((_, _, token)), Some(pick))
                if [service.spec.generation, KEEP_VERSION].contains(&pick.generation) =>
            {
                let replace = if pick.stop_first { ReplacePolicy::StopFirst } else { ReplacePolicy::Overlap };
                (replace, Some(*token))
            }
            _ => no_permission,
        }
    }

    /// Returns `true` for a picked replica that must move to another cluster. Bids are requested before its
    /// mandate is recalled.
    pub(super) fn wants_to_migrate(&self, app: &App, key: &(ServiceName, u32)) -> bool {
        app.replicas.get(key).and_then(|r| r.mandate.as_ref()).is_some_and(|held| {
            held.rolling.is_some_and(|pick| pick.stop_first)
                && !held.recalling
                && (self.must_migrate(held) || self.is_misplaced(app, key, held))
        })
    }

    /// Starts or ends a cluster's drain, which keeps new replicas out and moves existing ones away. Returns
    /// `false` if nothing changed.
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
        self.run_full_pass(now, out);
        true
    }

    /// Returns the clusters that are being drained.
    pub fn drained(&self) -> impl Iterator<Item = &ClusterName> {
        self.drained.iter()
    }

    /// Returns the progress of a service's rollout.
    #[must_use]
    pub fn progress(&self, uid: AppUid, service: &ServiceName) -> Progress {
        let Some(app) = self.apps.get(&uid) else { return Progress::default() };
        let Some(service) = app.service(service) else { return Progress::default() };
        Progress { rollout: self.rollout_view(app, service), ..self.count_progress(app, service) }
    }

    fn count_progress(&self, app: &App, service: &ServiceSpec) -> Progress {
        let mut progress = Progress::default();
        for index in app.wanted(service) {
            progress.wanted += 1;
            if app.has_finished(&service.name, index) {
                (progress.available, progress.current) = (progress.available + 1, progress.current + 1);
                continue;
            }
            let Some(held) = app.replica(&service.name, index).and_then(|r| r.mandate.as_ref()) else {
                continue;
            };
            let is_newest = app.running_generation(service, held) >= Some(service.spec.generation);
            let (serves, stays) = (self.is_serving(held), !self.is_leaving(held));
            progress.available += u32::from(serves);
            progress.current += u32::from(serves && is_newest && stays);
            if held.rolling.is_some() {
                progress.moving.push(index);
            } else if held.accepted.is_some() && !(is_newest && stays) {
                progress.waiting.push(index);
            }
        }
        progress
    }
}

impl App {
    /// Returns the generation of a copy. One that a rollback has left alone counts as the newest.
    fn running_generation(&self, service: &ServiceSpec, held: &HomeMandate) -> Option<u64> {
        let (reported, ..) = held.accepted.as_ref()?;
        let newest = self.is_up_to_date(service, *reported).then_some(service.spec.generation);
        newest.max(Some(*reported))
    }

    /// Tracks the copy that a service's rollout is waiting for. Returns an event, once, if the wait is too
    /// long.
    fn note_stall(
        &mut self,
        now: BootTime,
        service: ServiceName,
        // `copy` is the generation and the index.
        copy: Option<(u64, u32)>,
    ) -> Option<HomeNote> {
        let previous = self.stalls.remove(&service);
        let copy = copy?;
        let mut stall = previous.filter(|stall| stall.copy == copy).unwrap_or(Stall {
            copy,
            since: now,
            reported: false,
        });
        let waited = now.since(stall.since);
        // A copy counts as serving only after it has been ready for `min_ready`, so add that to the limit.
        let should_report = !stall.reported
            && waited >= STALLED_AFTER
            && waited.0 - STALLED_AFTER.0 >= self.service(&service)?.spec.min_ready(Micros::ZERO).0;
        stall.reported |= should_report;
        self.stalls.insert(service.clone(), stall);
        let replica = ReplicaId { app: self.spec.context.uid, service, index: copy.1 };
        should_report.then_some(HomeNote::Stalled(replica, copy.0, waited))
    }

    /// Returns the index of the replica on which a service's rollout has stalled.
    #[must_use]
    pub fn stalled(&self, service: &ServiceName) -> Option<u32> {
        self.stalls.get(service).filter(|stall| stall.reported).map(|stall| stall.copy.1)
    }

    pub(super) fn replica(&self, service: &ServiceName, index: u32) -> Option<&HomeReplica> {
        self.replicas.get(&(service.clone(), index)).map(Box::as_ref)
    }
}
