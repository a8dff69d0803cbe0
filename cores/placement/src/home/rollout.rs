//! Rolling updates within a service's disruption budget, and moving copies off drained nodes and clusters.
//!
//! A lead knows only its own cluster's copies, so the home decides the order of replacement. It *picks* a few
//! replicas of a service, journals the picks, and lets their leads replace them. Each pick takes a *slot* of the
//! budget (`budget.rs`). The next replicas are picked once the new copies are serving. A copy not known to be serving
//! counts as not serving.
//!
//! If a new copy never becomes ready, its replica stays picked and the rollout stops until a newer
//! specification (*generation*) arrives. The rollout also stops if a new copy has *relapsed*: it was ready
//! and no longer is. Until the new version has served, copies that are not serving also wait for their turn:
//! they may just be starting after the loss of a node.
//!
//! A copy that its node rejects is gone at once. The rejection stands in for it, so such a rollout stops too.
//!
//! A stopped rollout blocks no drain: copies move in the version that they have. A stuck update gives up its share of
//! the budget, and a broken new copy that is in the way gives place to the last good version (`last_good.rs`). A move
//! that no cluster takes gives up its pick while other copies can move within their clusters.
//!
//! Waves and maintenance windows (`waves/`) limit the clusters whose copies may be picked for an update.
//! Taking a replica from a deselected place (`deselection.rs`) needs a slot too, and comes after the updates.
//!
//! Each step returns the reason for every replica that it leaves waiting. Operators are shown those reasons.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use codeco_protocol::ids::{ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::{DrainOutlook, ReplacePolicy, RunPhase};
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::PartitionPolicy;

use super::budget::{Budget, Candidate, Health, Slot, Unproven};
use super::constraints::leaders_of;
use super::progress::AwaitedCopy;
use super::source_ties::idle_record;
use super::sources::Supply;
use super::waves::{Clearance, KEEP_VERSION};
use super::{
    App, Home, HomeMandate, HomeOutput, HomeRecord, HomeReplica, Mark, RolloutWait, Scope, ServiceSpec,
};
use crate::lead::is_available;
use crate::rules::Rule;

/// The permission to replace a replica's copy during a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Pick {
    /// The generation to reach.
    pub generation: u64,
    /// True if the copy may be stopped before its replacement is ready. Once granted, this holds until the
    /// replacement is done or its version has failed, because the lead may already have received it.
    pub stop_first: bool,
}

/// The next step of a service's rollout.
#[derive(Default)]
pub(super) struct RolloutStep {
    /// The picks to make or clear, and the pins to remove.
    records: Vec<HomeRecord>,
    /// The reason for each replica that is left waiting, by index.
    pub(super) waits: BTreeMap<u32, RolloutWait>,
    /// The replica whose new copy holds up the rollout.
    awaited: Option<u32>,
    /// The replicas that lose the permission to stop their old copies.
    withdrawn: Vec<u32>,
}

/// Works out one step of a service's rollout. It changes nothing.
struct Planner<'a> {
    home: &'a Home,
    app: &'a App,
    service: &'a ServiceSpec,
    /// True if the newest generation serves somewhere, so that deselected places may lose their replicas.
    may_remove: bool,
    /// True if the newest version has stalled and serves nowhere.
    has_failed_everywhere: bool,
    /// True if a serving copy has to stop for a drain or a preemption, with no successor beside it.
    drain_needs_budget: bool,
    /// True if a serving copy has to leave its node, and its cluster has another for it.
    has_local_move: bool,
    step: RolloutStep,
}

impl Planner<'_> {
    fn replica_id(&self, index: u32) -> ReplicaId {
        ReplicaId { app: self.app.spec.context.uid, service: self.service.name.clone(), index }
    }

    fn set_pick(&mut self, index: u32, mandate: MandateId, pick: Option<Pick>) {
        self.step.records.push(HomeRecord::Rolling { replica: self.replica_id(index), mandate, pick });
    }

    fn wait(&mut self, index: u32, reason: RolloutWait) {
        self.step.waits.insert(index, reason);
    }

    /// Returns `true` if nodes reject the newest version of a replica.
    fn is_rejected(&self, index: u32) -> bool {
        self.app.rejection_of(&(self.service.name.clone(), index)).is_some()
    }

    /// Returns `true` if a replica's serving copy must not stop for the newest version, which has failed.
    fn must_overlap(&self, index: u32) -> bool {
        let Self { app, service, .. } = *self;
        let held = app.replica(&service.name, index).and_then(|entry| entry.mandate.as_ref());
        // A leader may close the broken copy for a drain, and the old one is then up for the same update again.
        let has_failed_here =
            held.is_some_and(|held| app.failed_clusters(service).any(|it| *it == held.cluster));
        self.has_failed_everywhere
            || (app.has_failed_version(service) && (has_failed_here || self.is_rejected(index)))
    }

    /// Returns `true` if a replica's stuck update holds budget that a drain needs.
    fn yields_to_drain(&self, index: u32) -> bool {
        let held = self.app.replica(&self.service.name, index).and_then(|entry| entry.mandate.as_ref());
        self.drain_needs_budget && held.is_some_and(|it| self.is_update_stuck(index, it))
    }

    /// Returns `true` if no cluster takes a replica that must leave its own, and another move could use its budget.
    fn yields_to_local_move(&self, index: u32, held: &HomeMandate) -> bool {
        self.has_local_move
            && self.home.must_leave_cluster(held)
            && self.home.serves_until_moved(held)
            && self.app.replica(&self.service.name, index).is_some_and(|entry| entry.waiting.is_some())
    }

    /// Returns the indices of the replicas, in groups that share a budget.
    fn groups(&self) -> Vec<Vec<u32>> {
        let Self { app, service, .. } = *self;
        if service.spec.each().is_none() {
            return vec![app.wanted(service).collect()];
        }
        // With waves each cluster has a budget of its own, so that a wave proceeds in parallel.
        let has_waves = app.has_waves(service);
        let mut groups: BTreeMap<Option<&ClusterName>, Vec<u32>> = BTreeMap::new();
        for (index, entry) in app.entries(&service.name).filter(|(_, entry)| !entry.is_idle_spare()) {
            if let Some(held) =
                entry.mandate.as_ref().filter(|_| service.is_per_source() && entry.tie().is_some())
            {
                groups.entry(has_waves.then_some(&held.cluster)).or_default().push(index);
            } else if let Some(pin) =
                entry.place().filter(|_| entry.pin.is_some() || entry.was_deselected(service))
            {
                groups.entry(has_waves.then_some(&pin.cluster)).or_default().push(index);
            }
        }
        groups.into_values().collect()
    }

    /// Counts one replica towards its budget.
    fn count(&mut self, index: u32, budget: &mut Budget) {
        let Self { home, app, service, .. } = *self;
        let entry = app.replica(&service.name, index);
        if let Some(entry) = entry.filter(|entry| entry.is_between_clusters_for_update(service)) {
            budget.slots.push(Slot { is_stuck: entry.waiting.is_some(), ..Slot::default() });
        }
        let Some((entry, held)) = entry.and_then(|entry| Some((entry, entry.mandate.as_ref()?))) else {
            // Pinned replicas do not substitute for each other, so a missing one does not count as
            // unavailable.
            let is_missing = service.spec.each().is_none() && !app.has_finished(&service.name, index);
            budget.unavailable += u32::from(is_missing);
            return;
        };
        let is_reachable = home.is_reachable(&held.cluster);
        if entry.was_deselected(service) || (service.is_per_source() && entry.active_tie().is_none()) {
            // A removal keeps its slot until the copy has ended.
            if is_reachable {
                budget.slots.push(Slot::default());
            }
            return;
        }
        let is_outdated =
            app.running_generation(service, held).is_some_and(|it| it < service.spec.generation);
        let is_removal = home.awaits_removal(app, service, entry);
        // The lead of a cordoned node could stop the copy, but not start the next.
        let is_cordoned = is_outdated && home.is_pinned_to_cordon(service, entry);
        let lacks_source = entry.is_held_up_by_source(is_outdated) && !home.is_leaving(held);
        if !is_removal && !is_cordoned && !lacks_source {
            if home.is_moving_out(entry) {
                // A broken successor ends the move only once it is repaired, so the move must not block that.
                let awaits_repair = is_outdated && held.is_stuck(&service.spec);
                budget.slots.push(Slot { awaits_repair, ..Slot::default() });
            }
            return self.count_copy(index, held, budget);
        }
        // A pick is the only sign that the lead may still have a version that a rollback has withdrawn.
        let may_be_withdrawn = app.unconfirmed_rollback(service, held).is_some()
            || (lacks_source
                && is_outdated
                && !home.is_serving(held)
                && !app.restored_generations(service).is_empty());
        let is_pick_cleared = held.rolling.is_some() && (is_removal || !may_be_withdrawn);
        if is_pick_cleared {
            self.set_pick(index, held.id, None);
        }
        let may_stop =
            is_outdated && !is_removal && self.may_use_withdrawn_pick(index, held, is_pick_cleared);
        let is_missed = if service.spec.each().is_none() {
            may_stop || (lacks_source && !home.is_serving(held))
        } else {
            may_stop && is_reachable
        };
        if is_missed {
            budget.unavailable += 1;
        }
        match home.clearance(app, service, held) {
            _ if !is_outdated => {}
            _ if !is_removal && lacks_source => self.wait(index, RolloutWait::Source),
            _ if !is_removal => self.wait(index, RolloutWait::Cordon),
            _ if !self.may_remove => self.wait(index, RolloutWait::Proof),
            _ if !is_reachable => self.wait(index, RolloutWait::Cluster),
            Clearance::Withheld(reason) => self.wait(index, reason),
            Clearance::Paused => self.wait(index, RolloutWait::Halt),
            Clearance::Given => budget.removals.push(index),
        }
    }

    /// Returns `true` if a leader may still stop a copy under a pick that `is_withdrawn` now, or was withdrawn since
    /// its last report.
    fn may_use_withdrawn_pick(&mut self, index: u32, held: &HomeMandate, is_withdrawn: bool) -> bool {
        if is_withdrawn && held.rolling.is_some_and(|pick| pick.stop_first) {
            self.step.withdrawn.push(index);
            return true;
        }
        held.withdrawn_at.is_some()
    }

    /// Clears a pick that is completed or withdrawn. Returns the pick that remains.
    fn review_pick(&mut self, index: u32, held: &HomeMandate, clearance: Clearance) -> Option<Pick> {
        let Self { home, app, service, .. } = *self;
        let pick = held.rolling?;
        let has_ended = if app.has_finished(&service.name, index) {
            true
        } else if home.is_leaving(held) {
            // A pick that only waited for a drain has taken no slot, so the next update needs a new one.
            let is_used_up = (KEEP_VERSION + 1..service.spec.generation).contains(&pick.generation)
                && app.running_generation(service, held) >= Some(pick.generation);
            is_used_up && held.leaving == DrainOutlook::NotDraining && home.is_serving(held)
        } else if app.running_generation(service, held) >= Some(pick.generation) {
            // A scheduled job that has failed does not serve before its next time, which may be a year away.
            let has_failed = service.has_failed(held)
                || (held.phase == Some(RunPhase::Failed) && service.spec.schedule().is_some());
            // A move whose version fits nowhere must not keep out the newest one, which may.
            let is_dead_end = pick.generation == KEEP_VERSION
                && held.lacks_node(&service.spec)
                && clearance == Clearance::Given
                && !app.has_failed_version(service);
            home.is_serving(held) || has_failed || is_dead_end
        } else {
            matches!(clearance, Clearance::Withheld(_))
        };
        if has_ended {
            self.set_pick(index, held.id, None);
        }
        (!has_ended).then_some(pick)
    }

    /// Counts a copy that stays in its place or may be replaced.
    fn count_copy(&mut self, index: u32, held: &HomeMandate, budget: &mut Budget) {
        let Self { home, app, service, .. } = *self;
        let newest = service.spec.generation;
        let running = app.running_generation(service, held);
        let is_outdated = running.is_some_and(|running| running < newest);
        let clearance = if is_outdated { home.clearance(app, service, held) } else { Clearance::Given };
        let pick = self.review_pick(index, held, clearance);
        if app.has_finished(&service.name, index) {
            budget.is_proven = true;
            return;
        }
        // A failed job will never serve, so it must not use up the budget. It stays `unproven`.
        let is_serving = home.is_serving(held) || service.has_failed(held);
        let is_spared = app.is_spared(service, &held.cluster);
        budget.is_proven |= is_serving && running >= Some(newest) && !is_spared;

        let is_only_in_drained_cluster =
            held.leaving == DrainOutlook::NotDraining && home.must_leave_cluster(held);
        if !is_outdated && is_only_in_drained_cluster && home.is_held_by_data(app, service, index) {
            return self.let_stay(index, held.id, pick);
        }
        if self.yields_to_local_move(index, held) {
            if pick.is_some() {
                self.set_pick(index, held.id, None);
            }
            budget.unavailable += u32::from(self.may_use_withdrawn_pick(index, held, true));
            return self.wait(index, RolloutWait::Room);
        }
        let is_reachable = home.is_reachable(&held.cluster);
        let is_out_of_reach = !is_reachable || matches!(held.phase, None | Some(RunPhase::Waiting));
        if service.spec.each().is_some() && is_out_of_reach && pick.is_none() {
            // Its leader has stopped the copy just before the window closed, so the update needs its pick back.
            let has_begun = held.withdrawn_at.is_some() && is_reachable && held.phase.is_some();
            if has_begun && clearance == Clearance::Withheld(RolloutWait::Window) && !app.has_waves(service) {
                self.set_pick(index, held.id, Some(Pick { generation: newest, stop_first: true }));
                budget.slots.push(Slot::default());
                budget.unavailable += 1;
                return;
            }
            if is_outdated {
                self.wait(index, if is_reachable { RolloutWait::Node } else { RolloutWait::Cluster });
            }
            return;
        }
        let is_unready = match held.phase {
            Some(RunPhase::Starting | RunPhase::Failed) => true,
            Some(RunPhase::Leaving | RunPhase::Waiting) => {
                !held.readiness.has_served() && !held.lacks_node(&service.spec)
            }
            Some(RunPhase::Ready | RunPhase::Finished) | None => false,
        };
        if is_reachable && is_unready && running >= Some(newest) && (pick.is_some() || !is_spared) {
            budget.unproven.push(Unproven { index, is_picked: pick.is_some() });
        }
        // With waves, a cluster that is off uses no slot. Nor does a copy of a bad version that waits for a later
        // wave; it keeps its pick, by which it is repaired even outside its window.
        let is_off = !is_reachable && app.has_waves(service);
        let awaits_wave = matches!(clearance, Clearance::Withheld(_))
            && (!home.is_leaving(held) || held.is_broken(&service.spec));
        // A job that has ended reports no loss of its source. It keeps its pick, by which it asks for another cluster.
        let has_failed_run = held.phase == Some(RunPhase::Failed) && service.spec.is_job();
        let awaits_source = (held.phase == Some(RunPhase::Finished) || has_failed_run)
            && held.supply == Supply::Elsewhere
            && app.replica(&service.name, index).is_some_and(|entry| entry.waiting.is_some());

        if let Some(pick) = pick
            && !is_off
            && !awaits_source
            && !awaits_wave
        {
            let is_stuck = self.is_update_stuck(index, held);
            budget.slots.push(Slot {
                moving: (pick.generation == KEEP_VERSION && !is_stuck).then_some(index),
                is_stuck,
                awaits_repair: is_outdated && is_serving && !pick.stop_first,
            });
        }
        let may_stop = self.may_use_withdrawn_pick(index, held, is_outdated && pick.is_none())
            || pick.is_some_and(|pick| pick.stop_first);
        if may_stop || !is_serving {
            budget.unavailable += 1;
        }

        let is_given_up = self.gives_up_update(index, held, pick);
        let keeps_version_for = match clearance {
            _ if is_given_up => Some(RolloutWait::Halt),
            Clearance::Given => None,
            Clearance::Paused => {
                let first = app.unchanged_since(service, &held.cluster);
                pick.is_none_or(|pick| !(first..=newest).contains(&pick.generation))
                    .then_some(RolloutWait::Halt)
            }
            Clearance::Withheld(reason) => Some(reason),
        };
        let is_to_update = is_outdated && keeps_version_for.is_none();
        let is_to_move = home.is_leaving(held) && running.is_some();
        // Picking an outdated replica in an unreachable cluster would only waste a slot.
        let is_due = (is_to_update && (is_reachable || pick.is_some())) || is_to_move || is_given_up;
        if held.recalling {
            return;
        }
        if !is_reachable && (is_outdated || is_to_move) {
            self.wait(index, RolloutWait::Cluster);
        } else if let Some(reason) = keeps_version_for.filter(|_| !is_due) {
            self.wait(index, reason);
        } else if let Some(reason) = pick.and_then(|pick| self.wait_of_picked(index, held, pick)) {
            self.wait(index, reason);
        }
        if is_due {
            let generation = if keeps_version_for.is_some() { KEEP_VERSION } else { newest };
            let mandate = held.id;
            let health = match held.phase {
                _ if is_serving => Health::Serving,
                _ if held.is_broken(&service.spec) => Health::Broken,
                Some(RunPhase::Waiting) if held.lacks_node(&service.spec) => Health::Broken,
                _ if held.readiness.relapses() > 0 => Health::Starting,
                _ if running.is_some_and(|running| app.is_last_good(service, running)) => {
                    Health::StartingLastGood
                }
                _ => Health::Starting,
            };
            budget.candidates.push(Candidate {
                index,
                mandate,
                pick,
                generation,
                health,
                // A parked replica may be woken before its lead hears of the pick.
                has_ended: (held.phase == Some(RunPhase::Finished) && !held.is_parked()) || has_failed_run,
                is_outdated: is_to_update,
                is_to_move,
            });
        }
    }

    /// Returns `true` if a picked replica's new copy does not become ready, is rejected, or fits nowhere.
    fn is_update_stuck(&self, index: u32, held: &HomeMandate) -> bool {
        let Self { app, service, .. } = *self;
        let newest = service.spec.generation;
        let is_stuck = if self.is_rejected(index) && app.has_failed_version(service) {
            held.rolling.is_some_and(|pick| pick.generation == newest)
        } else if app.running_generation(service, held) >= Some(newest) {
            held.is_broken(&service.spec)
        } else {
            held.rolling.is_some_and(|pick| pick.generation == newest)
                && app.replica(&service.name, index).is_some_and(|entry| entry.waiting.is_some())
        };
        is_stuck && Rule::StuckUpdateBlocksNoDrain.is_enabled()
    }

    /// Returns `true` if a replica does without the newest version, which has failed, for the sake of a drain.
    fn gives_up_update(&self, index: u32, held: &HomeMandate, pick: Option<Pick>) -> bool {
        let Self { home, app, service, .. } = *self;
        if !app.has_failed_version(service) {
            return false;
        }
        if app.running_generation(service, held) >= Some(service.spec.generation) {
            let is_in_the_way = match held.leaving {
                DrainOutlook::MovableInCluster => {
                    self.is_update_stuck(index, held) || self.is_rejected(index)
                }
                DrainOutlook::NotDraining => !home.is_serving(held) && self.yields_to_drain(index),
                DrainOutlook::MustLeaveCluster => false,
            };
            return is_in_the_way
                && app.last_good_for(&(service.name.clone(), index), &held.cluster).is_some();
        }
        if self.is_rejected(index) && home.is_leaving(held) {
            return true;
        }
        let is_arriving = matches!(held.phase, Some(RunPhase::Waiting | RunPhase::Starting))
            && !held.is_stuck(&service.spec);
        match pick {
            None => home.is_leaving(held),
            Some(pick) => pick.generation == KEEP_VERSION && (home.is_leaving(held) || is_arriving),
        }
    }

    /// Handles a copy that its data holds in a drained cluster. It would keep a slot for ever, so it takes none. Its
    /// pick stops nothing, and only has the home ask for a place and say why there is none.
    fn let_stay(&mut self, index: u32, mandate: MandateId, pick: Option<Pick>) {
        let harmless = Some(Pick { generation: self.service.spec.generation, stop_first: false });
        if pick != harmless {
            self.set_pick(index, mandate, harmless);
        }
        self.wait(index, RolloutWait::Room);
    }

    /// Returns what a picked replica waits for while its old copy still serves.
    fn wait_of_picked(&self, index: u32, held: &HomeMandate, pick: Pick) -> Option<RolloutWait> {
        let Self { home, app, service, .. } = *self;
        let is_old = home.is_leaving(held) || app.running_generation(service, held) < Some(pick.generation);
        if !is_old || !home.is_serving(held) {
            None
        } else if service.lets_run_end(held) {
            Some(RolloutWait::Run)
        } else if home.must_migrate(held) && !home.awaits_confirmation(app, service, held) {
            Some(RolloutWait::Room)
        } else if app.unconfirmed_rollback(service, held).is_some() {
            Some(RolloutWait::Confirmation)
        } else if self.must_overlap(index) && pick.generation != KEEP_VERSION {
            Some(RolloutWait::Retry)
        } else if app.forbidden_stop(&(service.name.clone(), index)).is_some() {
            Some(RolloutWait::NoBudget)
        } else {
            (!pick.stop_first).then_some(RolloutWait::Successor)
        }
    }

    /// Picks and removes as many replicas as a budget allows.
    fn spend(&mut self, mut budget: Budget) {
        let service = self.service;
        let mut candidates = std::mem::take(&mut budget.candidates);
        let has_outdated = candidates.iter().any(|it| it.is_outdated) || !budget.removals.is_empty();
        // Those already picked come first. Then those that are not serving, which cost no availability.
        candidates.sort_unstable_by_key(|it| (it.pick.is_none(), it.health == Health::Serving, it.index));
        for candidate in &candidates {
            let must_overlap = self.must_overlap(candidate.index) || self.yields_to_drain(candidate.index);
            let mut outcome = budget.try_pick(service, candidate, must_overlap);
            if outcome.is_err() && candidate.is_outdated && candidate.is_to_move {
                let as_it_is = Candidate { generation: KEEP_VERSION, is_outdated: false, ..*candidate };
                outcome = budget.try_pick(service, &as_it_is, must_overlap).or(outcome);
            }
            match outcome {
                Ok(pick) if candidate.pick == Some(pick) => {}
                Ok(pick) => {
                    if !pick.stop_first && candidate.pick.is_some_and(|before| before.stop_first) {
                        self.step.withdrawn.push(candidate.index);
                    }
                    self.set_pick(candidate.index, candidate.mandate, Some(pick));
                }
                Err(reason) => _ = self.step.waits.entry(candidate.index).or_insert(reason),
            }
        }
        for index in std::mem::take(&mut budget.removals) {
            match budget.try_removal(service) {
                Ok(()) => self.remove(index),
                Err(reason) => self.wait(index, reason),
            }
        }
        // The rollout waits for a new copy that is picked, or for a relapsed one that holds up outdated
        // copies.
        let awaited = budget.unproven.iter().find(|copy| copy.is_picked || has_outdated);
        self.step.awaited = self.step.awaited.or(awaited.map(|copy| copy.index));
    }

    /// Takes a replica from its deselected place. The next pass recalls its mandate.
    fn remove(&mut self, index: u32) {
        let replica = self.replica_id(index);
        let key = (replica.service.clone(), index);
        if let Some(tie) = self.app.source_of(&key) {
            return self.step.records.push(idle_record(replica.app, &key, tie));
        }
        let generation = self.service.spec.generation;
        let mark = Mark::Deselected { service: replica.service.clone(), index, generation };
        let marked = HomeRecord::Marked { app: replica.app, mark };
        self.step.records.extend([HomeRecord::Pinned { replica, pin: None }, marked]);
    }
}

impl Home {
    /// Clears completed picks and makes new ones.
    pub(super) fn advance_rollouts(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        self.advance_waves(now, scope, out);
        let mut records = Vec::new();
        let mut stalls = Vec::new();
        let mut withdrawn = Vec::new();
        for (uid, app) in self.apps.range(scope).filter(|(_, app)| !app.deleting) {
            for service in &app.spec.services {
                let step = self.next_rollout_step(app, service);
                records.extend(step.records);
                withdrawn.extend(step.withdrawn.into_iter().map(|index| ReplicaId {
                    app: *uid,
                    service: service.name.clone(),
                    index,
                }));
                let generation = service.spec.generation;
                let awaited = step.awaited.map(|index| AwaitedCopy { generation, index });
                if awaited.is_some() || app.stalls.contains_key(&service.name) {
                    stalls.push((*uid, service.name.clone(), awaited));
                }
            }
        }
        for record in records {
            self.record(record, out);
        }
        withdrawn.iter().for_each(|replica| self.note_withdrawn(now, replica));
        for (uid, service, awaited) in stalls {
            let note = self.apps.get_mut(&uid).and_then(|app| app.note_stall(now, service, awaited));
            out.extend(note.map(HomeOutput::Note));
        }
    }

    /// Counts a copy as unavailable until its lead reports again, because that lead may have used the pick that ends.
    pub(super) fn note_withdrawn(&mut self, now: BootTime, replica: &ReplicaId) {
        if let Some(held) = self.replica_mut(replica).and_then(|entry| entry.mandate.as_mut()) {
            held.withdrawn_at = Some(now);
        }
    }

    /// Decides the next step of a service's rollout.
    pub(super) fn next_rollout_step(&self, app: &App, service: &ServiceSpec) -> RolloutStep {
        let may_remove = service.spec.each().is_some() && self.serves_somewhere(app, service);
        // With a budget for each cluster, the waves decide how many clusters may fail.
        let is_per_cluster = service.spec.each().is_some() && app.has_waves(service);
        let has_failed_everywhere =
            app.has_failed_version(service) && !is_per_cluster && !self.is_change_serving(app, service);
        let stops_first =
            service.spec.partition == PartitionPolicy::Fence || self.may_need_exclusive_source(service);
        let drain_needs_budget = app.mandates_of(&service.name).any(|(key, held)| {
            let is_surplus = !app.wants(&key.0, key.1) && self.must_leave_cluster(held);
            (is_surplus || stops_first) && self.serves_until_moved(held)
        });
        let has_local_move = app
            .mandates_of(&service.name)
            .any(|(_, held)| self.serves_until_moved(held) && !self.must_migrate(held));
        let mut planner = Planner {
            home: self,
            app,
            service,
            may_remove,
            has_failed_everywhere,
            drain_needs_budget,
            has_local_move,
            step: RolloutStep::default(),
        };
        // A service that is placed near other services, its leaders, waits until they have finished their
        // rollout.
        let mut leaders = leaders_of(&app.spec.services, &app.spec.context.channels, service)
            .map(|leader| self.count_progress(app, leader));
        if leaders.any(|progress| progress.current < progress.wanted) {
            for index in self.count_progress(app, service).waiting {
                planner.wait(index, RolloutWait::Leader);
            }
            return planner.step;
        }
        for group in planner.groups() {
            let mut budget =
                Budget { unavailable: app.count_unreported_spares(service), ..Budget::default() };
            for index in group {
                planner.count(index, &mut budget);
            }
            planner.spend(budget);
        }
        if app.last_good.contains_key(service.name.as_str()) {
            let rejected = app.wanted(service).find(|index| planner.is_rejected(*index));
            planner.step.awaited = rejected.or(planner.step.awaited);
        }
        planner.step
    }

    /// Returns `true` if a copy is known to be serving now, which requires its cluster to be reachable.
    pub(super) fn is_serving(&self, held: &HomeMandate) -> bool {
        !held.recalling
            && held.accepted.is_some()
            && held.phase.is_some_and(is_available)
            && self.clusters.get(&held.cluster).is_some_and(|facts| facts.reachable)
    }

    /// Returns the lead's permission to replace the copy of `replica`, and the token of the copy that it
    /// applies to.
    pub(super) fn replace_permission(&self, replica: &ReplicaId) -> (ReplacePolicy, Option<Token>) {
        let no_permission = (ReplacePolicy::Keep, None);
        let Some(app) = self.apps.get(&replica.app) else { return no_permission };
        let service = app.spec.services.iter().find(|s| s.name == replica.service);
        let Some(entry) = app.replica(&replica.service, replica.index) else { return no_permission };
        let Some((service, held)) = service.zip(entry.mandate.as_ref()) else { return no_permission };
        match (&held.accepted, held.rolling) {
            // A lost or drained cluster may still run a copy without a lease. The first copy with a lease must wait
            // until that has stopped.
            _ if self.may_run_unleased(app, replica).is_some() => no_permission,

            // A copy that must move to another cluster stays untouched until that cluster is found.
            (Some(_), Some(_)) if self.is_misplaced(app, &(replica.service.clone(), replica.index), held) => {
                no_permission
            }
            // The copy is already the rollout's new one, and a permission could still be used after the pick
            // has ended. It gets one only if its lead reports a node drain. A cluster's drain does not count,
            // because it can end before the lead learns of that.
            (Some((_, _, token)), Some(pick))
                if app.running_generation(service, held) >= Some(pick.generation)
                    && held.leaving == DrainOutlook::NotDraining =>
            {
                // The token lets the leader give up a broken copy for the last good version.
                let is_given_up = pick.generation == KEEP_VERSION && held.is_broken(&service.spec);
                (ReplacePolicy::Keep, is_given_up.then_some(*token))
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
}

impl App {
    pub(super) fn replica(&self, service: &ServiceName, index: u32) -> Option<&HomeReplica> {
        self.replicas.get(&(service.clone(), index)).map(Box::as_ref)
    }
}
