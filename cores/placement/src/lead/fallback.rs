//! The version that a leader falls back to without its home.
//!
//! While an update has stalled, the old copy serves but the assignment has only the failed version. So the home adds
//! the last good version to its offers, and the leader journals it. If the old copy is lost, its replacement gets that
//! version. A copy that was stopped for the update is not replaced in this way, because its successor may just be slow.
//!
//! An update that only waits for room has not failed. Its replica falls back if it needs a node, after a failure or for
//! a drain, and only the last good version fits.

use codeco_protocol::extension::{Extension, numbers};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{ReplacePolicy, Rollback};
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::{FallbackVersion, WorkloadSpec};

use super::constraints::NodeRequest;
use super::offers::Offer;
use super::waits::WaitReason;
use super::{Cause, Lead, LeadOutput, LeadRecord, Mandate, is_available};
use crate::extensions::ExtensionChange;
use crate::ranking::score;
use crate::rules::attempt::Stage;

impl Mandate {
    fn fallback(&self) -> Option<FallbackVersion> {
        self.extensions.get("")
    }

    /// Returns `true` if the held copy is no later than `generation`. After a rollback it may be earlier, and the same.
    pub(super) fn runs_no_later_than(&self, generation: u64) -> bool {
        matches!(self.stage, Stage::Held(_)) && self.placed.generation <= generation
    }

    fn has_updated(&self) -> bool {
        is_available(self.placed.run) && self.placed.generation >= self.spec.generation
    }

    /// Returns this assignment with another version, to look for room for that.
    fn with_version(&self, spec: WorkloadSpec, selector: Vec<(String, String)>) -> Self {
        Self::new(self.epoch, self.mandate, spec, selector, self.context.clone(), self.rules.clone())
    }

    /// Returns the offer that a home would make of the fallback version.
    fn offer_of(&self, replica: &ReplicaId, fallback: &FallbackVersion) -> Option<Offer> {
        let (mut spec, node_selector) = fallback.contents()?;
        spec.set_in_place_parts(self.spec.in_place_parts());
        Some(Offer {
            epoch: self.home,
            mandate: self.mandate,
            replica: replica.clone(),
            spec,
            node_selector,
            context: self.context.clone(),
            rules: self.rules.clone(),
            permission: (ReplacePolicy::Keep, None),
            rollback: None,
            range: None,
            omitted_parts: None,
            fallback: None,
        })
    }

    /// Returns `true` if an offer would stop a copy that is starting in the last good version, for the failed one.
    pub(super) fn is_falling_back(&self, offer: &Offer) -> bool {
        offer.fallback.as_ref().is_some_and(|it| it.generation == self.spec.generation && !it.awaits_room)
            && !is_available(self.placed.run)
    }
}

impl Lead {
    /// Journals the fallback that an offer has. Without one the update has not failed, or is no longer permitted, but
    /// the assignment still has its version, which may fit nowhere.
    pub(super) fn note_fallback(
        &mut self,
        replica: &ReplicaId,
        offered: Option<&FallbackVersion>,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get(replica) else { return };
        let stored = m.fallback();
        let without_failure = || stored.clone().map(FallbackVersion::awaiting_room);
        let Some(offered) =
            offered.filter(|it| it.failed_generation == m.spec.generation).cloned().or_else(without_failure)
        else {
            return;
        };
        let is_of_use = if offered.awaits_room {
            !m.recalled && !m.has_updated()
        } else {
            self.has_old_copy(replica, m) || self.has_lost_old_copy(replica, m)
        };
        if is_of_use && stored.as_ref() != Some(&offered) {
            self.set_fallback(replica, Some(&offered), out);
        }
    }

    /// Falls back for the replicas whose old copies are lost, and forgets the fallbacks whose updates have gone on.
    pub(super) fn use_fallbacks(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let stored = self.mandates.awake().filter_map(|(replica, m)| Some((replica.clone(), m.fallback()?)));
        for (replica, fallback) in Vec::from_iter(stored) {
            let Some(m) = self.mandates.get(&replica) else { continue };
            let is_current = fallback.failed_generation == m.spec.generation && !m.recalled;
            if is_current && !m.has_updated() {
                let may_go_on = self.has_old_copy(&replica, m)
                    || matches!(m.stage, Stage::Reserving(_) | Stage::Committing(_));
                if (may_go_on || fallback.awaits_room) && !self.fits_only_as(now, &replica, m, &fallback) {
                    continue;
                }
                if let Some(offer) = m.offer_of(&replica, &fallback)
                    && !matches!(m.stage, Stage::Closing(_))
                {
                    // If it were forgotten, every offer would journal it again.
                    if self.rule_against_offer(&offer).is_some() {
                        continue;
                    }
                    let rollback =
                        Rollback { restored: fallback.generation, newest: fallback.failed_generation };
                    self.go_back(now, &offer, rollback, Cause::NodeLost, out);
                }
            }
            self.set_fallback(&replica, None, out);
        }
    }

    /// Returns `true` if a replica needs a node, and there is room for its fallback alone.
    fn fits_only_as(
        &self,
        now: BootTime,
        replica: &ReplicaId,
        m: &Mandate,
        fallback: &FallbackVersion,
    ) -> bool {
        let needs_node = match m.stage {
            Stage::Idle => m.search.unplaceable_reported && m.search.next_try <= now,
            _ => m.runs_no_later_than(fallback.generation) && self.must_leave_node(replica),
        };
        needs_node
            && m.search.last_rejection.is_none()
            && m.change.outgoing.is_none()
            && fallback.contents().is_some_and(|(spec, selector)| {
                self.has_room_for(now, replica, m, &m.with_version(spec, selector))
                    && !self.has_room_for(now, replica, m, m)
            })
    }

    /// Returns `true` if a replica is on its way to another node, and would get stuck by taking the offered version.
    pub(super) fn would_block_move(&self, now: BootTime, offer: &Offer) -> bool {
        let replica = &offer.replica;
        let Some(m) = self.mandates.get(replica) else { return false };
        if offer.spec.generation <= m.spec.generation || m.spec.is_job() {
            return false;
        }
        let has_room = |version: &Mandate| self.has_room_for(now, replica, m, version);
        let fall = Rollback { restored: m.spec.generation, newest: offer.spec.generation };
        let is_moving = if m.reporting.rollback != Some(fall) {
            !m.is_outdated() && (m.moving_copy().is_some() || self.must_leave_node(replica)) && has_room(m)
        } else if m.stage == Stage::Idle {
            // Otherwise every offer would undo the fallback.
            true
        } else {
            (m.change.outgoing.is_some() || self.must_leave_node(replica)) && has_room(m)
        };
        is_moving && !has_room(&m.with_version(offer.spec.clone(), offer.node_selector.clone()))
    }

    /// Returns `true` if a node could run `version` once the present copy of `m` has stopped.
    fn has_room_for(&self, now: BootTime, replica: &ReplicaId, m: &Mandate, version: &Mandate) -> bool {
        let refused = m.excluded_nodes(&self.earmarked_nodes(now));
        let request = version.node_request(replica, &refused);
        let mut sites = self.sites(now, &request);
        if let Some(copy) = m.stage.placement() {
            sites.retain(|site| site.id != copy.node);
            let in_place = NodeRequest { freed: Some(&m.placed.resources), ..request };
            sites.extend(self.site(now, &in_place, copy.node).filter(|_| !self.must_leave_node(replica)));
        }
        score::rank(&sites, &version.spec.resources, &version.node_selector, m.context.profile)
            .best()
            .is_some()
    }

    /// Returns the reason to keep an unready copy of the last good version: the next has failed, or fits nowhere.
    pub(super) fn reason_to_keep(
        &self,
        now: BootTime,
        replica: &ReplicaId,
        m: &Mandate,
    ) -> Option<WaitReason> {
        let fallback = m.fallback().filter(|it| m.runs_no_later_than(it.generation))?;
        if !self.has_room_for(now, replica, m, m) {
            return Some(WaitReason::NoRoomForSuccessor);
        }
        (!fallback.awaits_room).then_some(WaitReason::UpdateNotAllowed)
    }

    /// Returns `true` if a copy of an earlier version is wanted on a reachable node.
    fn has_old_copy(&self, replica: &ReplicaId, m: &Mandate) -> bool {
        if matches!(m.stage, Stage::Held(_)) && m.is_outdated() {
            return true;
        }
        if let Some(old) = &m.change.outgoing {
            return old.generation < m.spec.generation && !old.was_told_to_stop();
        }
        let is_reachable = |node| self.members.get(node).is_some_and(|member| !member.lost);
        self.owed.iter().any(|(node, copies)| copies.contains_key(replica) && is_reachable(node))
    }

    /// Returns `true` if the old copy was lost before the home knew that the update had failed.
    fn has_lost_old_copy(&self, replica: &ReplicaId, m: &Mandate) -> bool {
        // Each try of a rejected version is another copy, so no token tells of the loss.
        m.lacks_serving_predecessor()
            || (m.search.last_rejection.is_some() && self.has_owed_autonomous_copy(replica))
    }

    fn set_fallback(
        &mut self,
        replica: &ReplicaId,
        fallback: Option<&FallbackVersion>,
        out: &mut Vec<LeadOutput>,
    ) {
        let change = match fallback {
            Some(fallback) => ExtensionChange::Set { key: String::new(), extension: Extension::of(fallback) },
            None => ExtensionChange::Remove { key: String::new(), number: numbers::FALLBACK_VERSION },
        };
        self.record(LeadRecord::Extended { replica: Some(replica.clone()), change }, out);
    }
}
