//! Rollbacks at a lead. A lead takes a new specification with the home's permission, even if it cannot
//! replace the copy yet. If a rollback then leaves that copy alone, the lead goes back to the copy's
//! generation, so that the withdrawn version never starts and its rules no longer apply.

use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::{DrainOutlook, ReplacePolicy, Rollback};
use codeco_protocol::units::BootTime;

use super::offers::Offer;
use super::state::PlacementHolds;
use super::{Cause, Lead, LeadOutput, LeadRecord, Mandate, is_available};
use crate::home::KEEP_VERSION;
use crate::rules::attempt::Stage;

impl Mandate {
    /// Returns the fields of a report to the home: the rollback, while copy and specification are as it left
    /// them.
    pub(super) fn rollback_confirmation(&self) -> Extensions {
        let is_in_force = |rollback: &Rollback| {
            let is_its_copy =
                matches!(self.stage, Stage::Held(_)) && self.placed.generation == rollback.restored;
            let needs_none = self.is_parked() && self.current_copy().is_none();
            (is_its_copy || needs_none) && self.spec.generation == rollback.restored
        };
        self.reporting.rollback.filter(is_in_force).as_ref().map_or(Extensions::NONE, Extensions::of)
    }

    /// Returns `true` if the held copy has this generation. After an abandoned update it may be newer than the
    /// specification.
    pub(super) fn runs_generation(&self, generation: u64) -> bool {
        matches!(self.stage, Stage::Held(_)) && self.placed.generation == generation
    }

    /// Returns `true` if neither the specification nor the copy has gone beyond what a rollback can undo.
    fn may_follow(&self, rollback: Rollback) -> bool {
        (rollback.restored..=rollback.newest).contains(&self.spec.generation)
            && (!self.stage.may_run() || self.placed.generation == rollback.restored)
            && self.reporting.rollback.is_none_or(|known| known.newest <= rollback.newest)
    }
}

impl Lead {
    /// Follows the rollback that an offer for a known mandate names. Returns the offer as it is to be
    /// handled.
    pub(super) fn follow_rollback(
        &mut self,
        now: BootTime,
        mut offer: Offer,
        out: &mut Vec<LeadOutput>,
    ) -> Offer {
        let Some(m) = self.mandates.get(&offer.replica) else { return offer };
        let offered = offer.spec.generation;
        // The rollback has overtaken this offer. The home relies on its never being taken.
        let is_overtaken =
            m.reporting.rollback.is_some_and(|known| known.restored < offered && offered < known.newest);
        if is_overtaken && !m.runs_generation(offered) {
            offer.spec.generation = 0;
            offer.permission = (ReplacePolicy::Keep, None);
            return offer;
        }
        let Some(rollback) = offer.rollback.filter(|rollback| m.may_follow(*rollback)) else { return offer };
        let has_later_spec = m.spec.generation > rollback.restored;
        // If the rules forbid the withdrawn version too, refusing would only keep that for a failover.
        if has_later_spec && self.rule_against_offer(&offer).is_some() && !self.is_forbidden(m) {
            return offer;
        }
        if let Some(m) = self.mandates.get_mut(&offer.replica) {
            m.reporting.rollback = Some(rollback);
        }
        offer.spec.generation = rollback.restored;
        // The confirmation frees the pick's budget at once, and this offer may be a late duplicate.
        offer.permission.0 = ReplacePolicy::Keep;
        if has_later_spec {
            self.restore_spec(now, &offer, out);
        }
        offer
    }

    /// Abandons a failed update that holds up a drain or a failover, if the home offers an earlier version for the
    /// present copy. That copy is the unready new one, or the old one if nodes reject the new version.
    pub(super) fn abandon_update(&mut self, now: BootTime, offer: &Offer, out: &mut Vec<LeadOutput>) {
        let (replica, restored) = (&offer.replica, offer.spec.generation);
        let Some(m) = self.mandates.get(replica) else { return };
        let Stage::Held(copy) = m.stage else { return };
        let has_new_copy = restored < m.placed.generation;
        let newest = if has_new_copy { m.placed.generation } else { m.spec.generation };
        if offer.permission.1 != Some(copy.token) || !(KEEP_VERSION + 1..newest).contains(&restored) {
            return;
        }
        let outlook = self.leaving_status(now, replica);
        let is_in_the_way = if has_new_copy {
            !is_available(m.placed.run) && outlook != DrainOutlook::MustLeaveCluster
        } else {
            m.runs_generation(restored) && m.search.last_rejection.is_some() && self.must_leave_node(replica)
        };
        if is_in_the_way {
            let cause = match outlook {
                _ if m.lacks_serving_predecessor() => Cause::NodeLost,
                DrainOutlook::NotDraining => Cause::UpdateAbandoned,
                DrainOutlook::MovableInCluster | DrainOutlook::MustLeaveCluster => Cause::Drained,
            };
            self.go_back(now, offer, Rollback { restored, newest }, cause, out);
        }
    }

    /// Gives up a failed version for the earlier one of `offer`, and replaces a copy of any other version for `cause`.
    pub(super) fn go_back(
        &mut self,
        now: BootTime,
        offer: &Offer,
        rollback: Rollback,
        cause: Cause,
        out: &mut Vec<LeadOutput>,
    ) {
        if self.rule_against_offer(offer).is_some() {
            return;
        }
        if let Some(m) = self.mandates.get_mut(&offer.replica) {
            m.reporting.rollback = Some(rollback);
        }
        self.restore_spec(now, offer, out);
        let Some(m) = self.mandates.get_mut(&offer.replica) else { return };
        // The rejections of the failed version say nothing against this one.
        (m.search.rejections, m.search.next_try, m.search.unplaceable_reported) = (0, now, false);
        m.search.refused.clear();
        if !m.runs_no_later_than(rollback.restored) {
            m.search.cause = cause;
            m.stage.close();
            m.placed.next_send = now;
        }
    }

    /// Journals the offer's specification in place of a later one, and leaves the copy as it is.
    fn restore_spec(&mut self, now: BootTime, offer: &Offer, out: &mut Vec<LeadOutput>) {
        let replica = &offer.replica;
        // No copy without a lease can have been started while the `fence` copy is still there.
        let has_fenced_copy =
            self.mandates.get(replica).is_some_and(|m| m.placed.fenced && m.stage.may_run());
        if !has_fenced_copy {
            self.on_policy_change(replica, &offer.spec, out);
        }
        let Some(saved) = self.mandates.get(replica).cloned() else { return };
        let mut spec = offer.spec.clone();
        saved.continue_run_in(&mut spec, self.wall(now));
        spec.set_range_state(saved.range.as_deref());
        let record = LeadRecord::Mandated {
            replica: replica.clone(),
            epoch: saved.epoch,
            mandate: saved.mandate,
            spec,
            node_selector: offer.node_selector.clone(),
            context: saved.context.clone(),
            rules: saved.rules.clone(),
        };
        self.record(record, out);
        let Some(m) = self.mandates.get_mut(replica) else { return };
        // The record has replaced the whole mandate, so restore the state that is not journalled.
        m.stage = saved.stage;
        m.placed = saved.placed;
        m.search = saved.search;
        m.change = saved.change;
        m.holds = PlacementHolds { finished: None, ..saved.holds };
        m.reporting = saved.reporting;
        if matches!(m.stage, Stage::Reserving(_)) && m.placed.generation != m.spec.generation {
            m.stage.close();
        }
        if matches!(m.stage, Stage::Held(_)) {
            m.search.cause = Cause::Placed;
        }
        self.wait_for_first_run(replica, out);
    }
}
