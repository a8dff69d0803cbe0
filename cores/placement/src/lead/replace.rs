//! Replacement of a copy whose specification is outdated or whose node is being drained.
//!
//! A serving copy that needs no lease is replaced by overlap: it keeps running as the outgoing copy, a new
//! copy is placed elsewhere, and the old one is closed once the new one is ready. If no other node fits, a new version
//! starts on the same node, as far as [`NodeSharing`] allows. A `fence` copy must stop first, because two must never
//! run. So must a copy whose successor has no room beside it. Stopping first costs
//! availability, and only the home knows all copies of a service, so it needs the home's permission
//! ([`ReplacePolicy::StopFirst`]).

use std::collections::BTreeSet;

use codeco_protocol::ids::{NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::{self, DrainOutlook, FilterReason, ReplacePolicy, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};

use super::binding::Choice;
use super::constraints::NodeRequest;
use super::placing::RETRY;
use super::transfer::MOVE_TIMEOUT;
use super::waits::WaitReason;
use super::{Cause, Lead, LeadOutput, Mandate, Member};
use crate::node_sharing::NodeSharing;
use crate::presence::Seen;
use crate::ranking::score;
use crate::rules::attempt::{Placement, Stage};

/// Maximum number of copies of one service that are moved off draining nodes by overlap at the same time.
const MOVES_PER_SERVICE_MAX: usize = 1;
/// Maximum number of replacements that one pass decides about. Each ranks the nodes several times, and leases are not
/// renewed meanwhile.
const REPLACEMENTS_PER_PASS: usize = 32;
/// The time a ready copy is still assumed to be ready while its restarted agent waits for the runtime's
/// status.
const READY_GRACE: Micros = Micros::from_secs(5);
/// A copy that starts over again this soon after a grace gets no other, or a crash loop could never be replaced.
const CRASH_LOOP_WITHIN: Micros = Micros::from_secs(30);

/// A replica's status as reported to its home.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HomeReport {
    pub(super) token: Token,
    pub(super) node: NodeName,
    pub(super) generation: u64,
    pub(super) run: RunPhase,
    // Tells the home if the copy must leave its node, and if another node of this cluster has room.
    pub(super) leaving: DrainOutlook,
}

/// The next step in replacing a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ReplaceStep {
    /// Do nothing for now.
    Wait(WaitReason),
    /// Ask this node for the images of the next copy, and wait.
    AwaitImages(NodeId),
    /// Stop the copy, and place the next one after it has ended.
    StopFirst,
    /// Leave it running, and place another one.
    Overlap(Placement),
    /// Leave it running, and start the new version beside it.
    OverlapOnItsNode,
}

impl Lead {
    /// Takes the next step for the copies whose replacement is due. Of many, those that have waited longest come first.
    pub(super) fn replace_due_copies(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let draining = self.draining();
        let mut due: Vec<(BootTime, ReplicaId)> = self
            .mandates
            .awake()
            .filter(|(_, m)| {
                !m.recalled
                    && m.search.next_try <= now
                    && matches!(m.stage, Stage::Held(_) | Stage::Committing(_))
            })
            .filter(|(_, m)| m.is_outdated() || m.must_leave(&draining))
            .map(|(replica, m)| (m.search.next_try, replica.clone()))
            .collect();
        if due.len() > REPLACEMENTS_PER_PASS {
            due.sort_unstable();
        }
        let planned: BTreeSet<Token> = self.transfers.copies().collect();
        let mut decided = 0;
        for (_, replica) in due {
            if decided == REPLACEMENTS_PER_PASS {
                self.has_work_left = true;
                return;
            }
            let Some(m) = self.mandates.get(&replica) else { continue };
            let is_left_to_planner =
                |p: Placement| planned.contains(&p.token) || self.awaits_plan(now, p.node);
            let awaits_plan = m.stage.placement().is_some_and(is_left_to_planner);
            // A copy that is being evicted (`RunPhase::Leaving`) cannot wait for the planner, which computes
            // moves for the whole cluster; any other may.
            let must_leave_now =
                m.placed.run == RunPhase::Leaving || (self.must_leave_node(&replica) && !awaits_plan);
            if m.is_outdated() || must_leave_now {
                self.replace(now, &replica, out);
                decided += 1;
            }
        }
    }

    fn replace(&mut self, now: BootTime, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get(replica) else { return };
        let Some(p) = m.stage.placement() else { return };
        let step = self.next_replace_step(now, replica, m, p);
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let outdated = m.is_outdated();
        let cause = match m.change.preempt_until {
            _ if outdated => Cause::Outdated,
            Some(_) => Cause::Preempted,
            None => Cause::Drained,
        };
        m.change.waits_for = None;
        match step {
            ReplaceStep::Wait(reason) => {
                m.change.waits_for = Some(reason);
                m.search.refused.clear();
                m.search.next_try = now + RETRY;
            }
            ReplaceStep::AwaitImages(node) => self.ask_for_images(now, replica, node, out),
            ReplaceStep::StopFirst => {
                m.search.cause = cause;
                if m.stage.close() {
                    m.placed.next_send = now;
                }
            }
            ReplaceStep::Overlap(p) => self.overlap(now, replica, p, cause, out),
            ReplaceStep::OverlapOnItsNode => {
                self.overlap(now, replica, p, cause, out);
                if let Some(old) = self.mandates.get_mut(replica).and_then(|m| m.change.outgoing.as_mut()) {
                    old.offers_its_node = true;
                }
            }
        }
    }

    /// Decides how to go on with a copy that is outdated or must leave its node.
    fn next_replace_step(
        &self,
        now: BootTime,
        replica: &ReplicaId,
        m: &Mandate,
        p: Placement,
    ) -> ReplaceStep {
        if m.lets_run_end(now) || (m.is_run_before_an_order() && !self.must_leave_node(replica)) {
            return ReplaceStep::Wait(WaitReason::RunIsUnderWay);
        }
        if m.has_ended() || m.is_run_cancelled() || m.has_finished_copy() {
            // Stopping a finished or restarted job loses nothing, and no other copy may run beside it.
            return ReplaceStep::StopFirst;
        }
        if m.placed.run == RunPhase::Leaving {
            // The lead cannot delay this copy's end. Start the next one beside it, if overlap is allowed and
            // it fits.
            let may_overlap =
                m.may_overlap() && m.change.outgoing.is_none() && matches!(m.stage, Stage::Held(_));
            let can_overlap = may_overlap && self.fits_elsewhere(now, replica, p.node, true);
            return if can_overlap {
                ReplaceStep::Overlap(p)
            } else {
                ReplaceStep::Wait(WaitReason::CopyIsEnding)
            };
        }
        let is_serving = is_available(m.placed.run);
        let outdated = m.is_outdated();
        if is_serving && matches!(m.stage, Stage::Committing(_)) {
            // The copy was ready at its last report, and a repeated Commit is checking that it still exists.
            return ReplaceStep::Wait(WaitReason::CopyIsRechecked);
        }
        if is_serving && m.holds.unleased && !self.nodes_with_possible_copy(replica).is_empty() {
            return ReplaceStep::Wait(WaitReason::UnleasedCopyMayRun);
        }
        // A leader that did not begin an update knows the old copy only from its node's list.
        let has_predecessor =
            self.members.get(&p.node).is_some_and(|it| it.predecessors.contains_key(replica));
        if m.change.outgoing.is_some() || has_predecessor {
            // The copy in `stage` is itself a replacement. Until it is ready the outgoing copy serves, so
            // this one may be stopped. Once it is ready, the outgoing copy stops first.
            return if is_serving {
                ReplaceStep::Wait(WaitReason::PredecessorRuns)
            } else {
                ReplaceStep::StopFirst
            };
        }
        if outdated && !is_serving {
            // An agent that has just restarted does not know yet whether its copies are ready, so do not
            // assume that they are not.
            let may_still_serve =
                now < m.placed.ready_grace_until && m.change.replace != ReplacePolicy::StopFirst;
            return if may_still_serve {
                ReplaceStep::Wait(WaitReason::ReadinessUnknown)
            } else if let Some(reason) = self.reason_to_keep(now, replica, m) {
                ReplaceStep::Wait(reason)
            } else {
                self.stop_with_images(now, replica, m, p)
            };
        }
        if outdated && m.change.replace == ReplacePolicy::Keep && !self.must_leave_node(replica) {
            return ReplaceStep::Wait(WaitReason::UpdateNotAllowed);
        }
        // The last argument is `overlaps`: `false` assumes that this copy has stopped first.
        let fits_elsewhere = self.fits_elsewhere(now, replica, p.node, false);
        // Overlapping copies need more link bandwidth than consecutive ones, so the fit is checked again.
        let can_overlap = m.may_overlap() && is_serving && !self.stops_to_keep_sources(now, replica, m, p);
        if can_overlap && self.fits_elsewhere(now, replica, p.node, true) {
            let is_move = !outdated;
            return if is_move && self.moves_in_progress(now, replica) >= MOVES_PER_SERVICE_MAX {
                ReplaceStep::Wait(WaitReason::OtherCopyMoves)
            } else {
                ReplaceStep::Overlap(p)
            };
        }
        if can_overlap && outdated && self.fits_beside(now, replica, m, p) {
            return ReplaceStep::OverlapOnItsNode;
        }
        if can_overlap && outdated && self.mandates.of_service(replica).any(|(_, it)| it.is_handing_over()) {
            return ReplaceStep::Wait(WaitReason::OtherCopyEnds);
        }
        // A serving copy stops only if there will be room for its successor, if it is preempted, or if its only
        // node is drained.
        let fits_in_place = outdated && self.fits_in_its_place(now, replica, p);
        let may_stop = fits_in_place
            || self.stops_for_drain(replica)
            || if m.change.preempt_until.is_some() {
                self.all_victims_may_stop(now, p.node)
            } else {
                fits_elsewhere
            };
        let is_allowed = m.change.replace == ReplacePolicy::StopFirst;
        let reason = match (may_stop, m.change.preempt_until) {
            (true, _) if is_allowed => return self.stop_with_images(now, replica, m, p),
            (false, Some(_)) if is_allowed => WaitReason::OtherVictimsStay,
            (true, _) | (false, Some(_)) => WaitReason::StopNotAllowed,
            (false, None) => self.lack_of_room(now, replica, p),
        };
        ReplaceStep::Wait(reason)
    }

    /// Stops a copy first, once the node of the next one has its images.
    fn stop_with_images(&self, now: BootTime, replica: &ReplicaId, m: &Mandate, p: Placement) -> ReplaceStep {
        self.node_lacking_images(now, replica, m, p).map_or(ReplaceStep::StopFirst, ReplaceStep::AwaitImages)
    }

    /// Returns `true` if a new version can keep the copy's sources only on its node, and the copy may stop first.
    fn stops_to_keep_sources(&self, now: BootTime, replica: &ReplicaId, m: &Mandate, p: Placement) -> bool {
        if m.placed.sources.is_empty() || !m.is_outdated() || m.change.replace != ReplacePolicy::StopFirst {
            return false;
        }
        let refused = BTreeSet::new();
        let request = m.node_request(replica, &refused).choosing(Choice::Kept);
        let fits = |sites: &[score::Site]| {
            score::rank(sites, &m.spec.resources, &m.node_selector, m.context.profile).best().is_some()
        };
        let in_place = self.site(now, &NodeRequest { freed: Some(&m.placed.resources), ..request }, p.node);
        let mut elsewhere = self.sites(now, &NodeRequest { overlaps: true, ..request });
        elsewhere.retain(|site| site.id != p.node);
        fits(in_place.as_slice()) && !fits(&elsewhere)
    }

    /// Returns the reason why the next copy has no node.
    fn lack_of_room(&self, now: BootTime, replica: &ReplicaId, p: Placement) -> WaitReason {
        let tied_to = self.tied_node(replica).filter(|node| node.id == p.node);
        if tied_to.is_none() && self.must_leave_node(replica) {
            return WaitReason::NoRoomForSuccessor;
        }
        match (tied_to, self.obstacle_in_place(now, replica, p).map(|it| it.to_string())) {
            (Some(node), Some(obstacle)) => WaitReason::NoRoomAtData { node: node.name.clone(), obstacle },
            (None, Some(obstacle)) => WaitReason::NoRoomForUpdate { obstacle },
            (_, None) => WaitReason::NoRoomForSuccessor,
        }
    }

    /// Counts the copies of the replica's service that are being moved by overlap. A move that has taken too long may
    /// never end, and is not counted.
    pub(super) fn moves_in_progress(&self, now: BootTime, replica: &ReplicaId) -> usize {
        let is_moving = |m: &Mandate| m.moving_copy().is_some_and(|old| now.since(old.since) < MOVE_TIMEOUT);
        self.mandates.of_service(replica).filter(|(_, m)| is_moving(m)).count()
    }

    /// Returns `true` if the next copy fits on a node other than `node`. With `overlaps`, the current copy
    /// keeps its link reservations meanwhile.
    fn fits_elsewhere(&self, now: BootTime, replica: &ReplicaId, node: NodeId, overlaps: bool) -> bool {
        let Some(m) = self.mandates.get(replica) else { return false };
        let mut refused = m.excluded_nodes(&self.earmarked_nodes(now));
        refused.insert(node);
        let sites = self.sites(now, &NodeRequest { overlaps, ..m.node_request(replica, &refused) });
        score::rank(&sites, &m.spec.resources, &m.node_selector, m.context.profile).best().is_some()
    }

    /// Returns `true` if the copy's node can run the next copy at the same time.
    fn fits_beside(&self, now: BootTime, replica: &ReplicaId, m: &Mandate, p: Placement) -> bool {
        if self.must_leave_node(replica) || !self.may_share_node(p.node, [m.placed.sharing, m.sharing]) {
            return false;
        }
        let refused = m.excluded_nodes(&self.earmarked_nodes(now));
        let site =
            self.site(now, &NodeRequest { overlaps: true, ..m.node_request(replica, &refused) }, p.node);
        score::rank(site.as_slice(), &m.spec.resources, &m.node_selector, m.context.profile).best().is_some()
    }

    pub(super) fn may_share_node(&self, node: NodeId, copies: [NodeSharing; 2]) -> bool {
        let facts = self.members.get(&node).and_then(|member| member.facts.as_ref());
        facts.is_some_and(|facts| copies.iter().all(|copy| copy.allows(&facts.labels)))
    }

    /// Returns `true` if the copy's node will have room for the next copy once this one is gone.
    pub(super) fn fits_in_its_place(&self, now: BootTime, replica: &ReplicaId, p: Placement) -> bool {
        self.rank_in_place(now, replica, p).best().is_some()
    }

    /// Returns the reason why the copy's node will not take the next copy, if there is one.
    fn obstacle_in_place(&self, now: BootTime, replica: &ReplicaId, p: Placement) -> Option<FilterReason> {
        self.rank_in_place(now, replica, p).candidates.pop()?.filter_reason
    }

    /// Ranks the copy's node alone, as it will be once the copy is gone.
    fn rank_in_place(&self, now: BootTime, replica: &ReplicaId, p: Placement) -> score::Ranking {
        let Some(m) = self.mandates.get(replica) else { return score::Ranking::default() };
        let refused = BTreeSet::new();
        let request = NodeRequest { freed: Some(&m.placed.resources), ..m.node_request(replica, &refused) };
        let sites = Vec::from_iter(self.site(now, &request, p.node));
        score::rank(&sites, &m.spec.resources, &m.node_selector, m.context.profile)
    }

    fn draining(&self) -> BTreeSet<NodeId> {
        self.members.iter().filter(|(_, member)| member.is_draining()).map(|(node, _)| *node).collect()
    }

    /// Returns `true` if the replica's copy must leave its node: the node is being drained, or the copy is
    /// being evicted or preempted.
    pub(super) fn must_leave_node(&self, replica: &ReplicaId) -> bool {
        if self
            .mandates
            .get(replica)
            .is_some_and(|m| m.placed.run == RunPhase::Leaving || m.change.preempt_until.is_some())
        {
            return true;
        }
        let node = self.mandates.get(replica).and_then(|m| m.stage.placement()).map(|p| p.node);
        node.and_then(|node| self.members.get(&node)).is_some_and(Member::is_draining)
    }

    /// Returns the drain outlook to report to the home: the copy need not leave its node, can move within the
    /// cluster, or must leave the cluster. An outdated copy must also leave if its new specification fits
    /// nowhere in this cluster.
    pub(super) fn leaving_status(&self, now: BootTime, replica: &ReplicaId) -> DrainOutlook {
        let Some(m) = self.mandates.get(replica) else { return DrainOutlook::NotDraining };
        let Some(p) = m.stage.placement() else { return DrainOutlook::NotDraining };
        if self.does_update_hold_up_drain(replica, m) || m.lacks_serving_predecessor() {
            return DrainOutlook::MovableInCluster;
        }
        let (must_leave, outdated) = (self.must_leave_node(replica), m.is_outdated());
        // A version that the home has replaced already, or does not let start, is no reason to leave.
        let is_superseded = m.spec.generation < m.reporting.newest_generation;
        let is_withheld = m.change.replace == ReplacePolicy::Keep;
        if (!must_leave && (!outdated || is_superseded || is_withheld || m.is_run_before_an_order()))
            || m.has_failed()
            || m.has_finished_copy()
            || (!must_leave && self.has_unknown_source(now, m, p.node))
        {
            return DrainOutlook::NotDraining;
        }
        let fits_in_place = !must_leave && self.fits_in_its_place(now, replica, p);
        // A replica waits here, whether or not it fits, if its data is here or its old copy still serves.
        let may_stay = fits_in_place
            || self.tie(m).is_some()
            || m.change.outgoing.is_some()
            || self.awaits_reports()
            || self.fits_elsewhere(now, replica, p.node, false);
        match may_stay {
            true if must_leave => DrainOutlook::MovableInCluster,
            true => DrainOutlook::NotDraining,
            false => DrainOutlook::MustLeaveCluster,
        }
    }

    /// Returns `true` if an old copy serves on a draining node in place of a new version that is not ready. A leader that
    /// did not begin the update knows that copy only as owed.
    fn does_update_hold_up_drain(&self, replica: &ReplicaId, m: &Mandate) -> bool {
        let is_draining =
            |node| self.members.get(node).is_some_and(|member| member.is_draining() && !member.lost);
        !is_available(m.placed.run)
            && m.change.outgoing.as_ref().is_none_or(|old| old.generation < m.placed.generation)
            && self.owed.iter().any(|(node, copies)| copies.contains_key(replica) && is_draining(node))
    }

    /// Notes the replacements whose predecessors were on a node that has just been lost.
    pub(super) fn note_lost_predecessors(&mut self, node: NodeId) {
        for replica in self.owed.get(&node).into_iter().flat_map(|copies| copies.keys()) {
            if let Some(m) = self.mandates.get_mut(replica) {
                let successor = m.stage.placement().filter(|copy| copy.node != node);
                m.change.lost_predecessor_of = successor.map(|copy| copy.token);
            }
        }
    }

    /// Returns `true` while a live node has yet to report, as in a takeover. Unknown room is no lack of room, for which
    /// the home would stop a copy before its successor starts.
    fn awaits_reports(&self) -> bool {
        self.members.values().any(|member| !member.lost && member.reported.is_none())
    }

    /// Returns the phase that the home is told. A `fence` server on a silent node keeps its place until its lease has
    /// ended, but must count against the disruption budget.
    pub(super) fn reported_run(&self, m: &Mandate) -> RunPhase {
        let is_silent = |copy: Placement| {
            self.members.get(&copy.node).is_some_and(|node| node.lost)
                || (m.placed.fenced && self.presence.of(copy.node) == Some(Seen::Silent))
        };
        let is_lost = m.stage.placement().is_some_and(is_silent) && m.placed.job.is_none();
        if is_lost && m.placed.run == RunPhase::Ready { RunPhase::Waiting } else { m.placed.run }
    }

    /// Reports to homes the copies whose status has changed since the last report.
    pub(super) fn report_changes(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let draining = self.draining();
        let changed: Vec<ReplicaId> = self
            .mandates
            .awake()
            .filter(|(_, m)| {
                !m.recalled && self.may_place(m) && m.has_unreported_change(self.reported_run(m), &draining)
            })
            .map(|(replica, _)| replica.clone())
            .collect();
        // The report of a copy that must leave says if it fits elsewhere, which costs as much as a replacement.
        let mut leaving = 0;
        for replica in changed {
            let must_leave = self
                .mandates
                .get(&replica)
                .is_some_and(|m| m.must_leave(&draining) && !m.has_finished_copy());
            if must_leave && leaving == REPLACEMENTS_PER_PASS {
                self.has_work_left = true;
                continue;
            }
            leaving += usize::from(must_leave);
            self.report_to_home(now, &replica, out);
        }
    }

    /// Stores the home's permission to replace the current copy. It applies only while there is a reason to
    /// replace that copy.
    pub(super) fn set_replace_permission(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        replace: ReplacePolicy,
    ) {
        let leaving = self.must_leave_node(replica);
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let awaits_successor = m.stage == Stage::Idle && m.change.outgoing.is_some();
        let replace =
            if leaving || awaits_successor || m.is_outdated() { replace } else { ReplacePolicy::Keep };
        // A changed permission is acted on at once, but for the pause after a rejection.
        if std::mem::replace(&mut m.change.replace, replace) != replace && m.search.rejections == 0 {
            m.search.next_try = m.search.next_try.min(now);
        }
    }
}

impl Member {
    pub(super) fn is_draining(&self) -> bool {
        self.facts.as_ref().is_some_and(|facts| facts.draining)
    }
}

impl Mandate {
    /// Updates the copy's phase from its node's message. Returns `false` if a newer message has already been
    /// handled.
    pub(super) fn update_run_phase(
        &mut self,
        now: BootTime,
        run: RunPhase,
        order: messages::ReportOrder,
    ) -> bool {
        if order.is_before(self.placed.run_order) {
            return false;
        }
        // A ready copy seems unready, but has not failed. Its agent may just have restarted.
        let last_grace = self.placed.ready_grace_until;
        let is_crash_loop =
            run == RunPhase::Starting && last_grace != BootTime(0) && now < last_grace + CRASH_LOOP_WITHIN;
        if is_available(self.placed.run) && !is_available(run) && run != RunPhase::Failed && !is_crash_loop {
            self.placed.ready_grace_until = now + READY_GRACE;
        }
        // A replacement that has waited for the end of a run goes on at once.
        if self.placed.job.is_some()
            && run != self.placed.run
            && matches!(run, RunPhase::Finished | RunPhase::Failed)
        {
            self.search.next_try = self.search.next_try.min(now);
        }
        // An ended copy may be reported as running again, after other copies have been given its bandwidth.
        if self.has_spent_copy() {
            self.placed.channels.clear();
        }
        if is_available(run) {
            self.search.has_served = true;
            // An old copy may serve on while the next version is rejected.
            self.search.last_rejection.take_if(|it| it.generation <= self.placed.generation);
        }
        (self.placed.run, self.placed.run_order) = (run, order);
        true
    }

    /// Returns `true` if its copy was stopped first for a new version, which has no node yet.
    pub(super) fn has_stopped_for_update(&self) -> bool {
        self.search.cause == Cause::Outdated
            && self.change.outgoing.is_none()
            && matches!(self.stage, Stage::Idle | Stage::Closing(_))
    }

    /// Returns `true` if the copy's node is in `draining`, or the copy is being evicted or preempted.
    fn must_leave(&self, draining: &BTreeSet<NodeId>) -> bool {
        let node = self.stage.placement().map(|p| p.node);
        let leaves_regardless = self.placed.run == RunPhase::Leaving || self.change.preempt_until.is_some();
        leaves_regardless || node.is_some_and(|node| draining.contains(&node))
    }

    /// Returns `true` if the copy is not ready, and the one that served in its place is lost. The home hears of this as
    /// of a drain, and then restores the last good version if the update has failed.
    pub(super) fn lacks_serving_predecessor(&self) -> bool {
        let is_successor = |copy: Placement| self.change.lost_predecessor_of == Some(copy.token);
        !is_available(self.placed.run) && self.stage.placement().is_some_and(is_successor)
    }

    /// Returns `true` if the home's last report no longer describes this replica.
    fn has_unreported_change(&self, run: RunPhase, draining: &BTreeSet<NodeId>) -> bool {
        if let Some(finished_report) = self.parked_report().or_else(|| self.finished_job_report()) {
            return self.reporting.last_report.as_ref() != Some(&finished_report);
        }
        if let Some(awaited_report) = self.awaited_data_report() {
            return self.reporting.last_report.as_ref() != Some(&awaited_report);
        }
        match (self.stage, &self.reporting.last_report) {
            (Stage::Closing(_), _) if self.has_ended() => false,
            // Report, in order: a new token, phase or generation; the start of a need to leave the node; the
            // end of that need. The home polls an unready copy, whose need may be that of its predecessor.
            (Stage::Held(p), Some(report)) => {
                (report.token, report.run, report.generation) != (p.token, run, self.placed.generation)
                    || (report.leaving == DrainOutlook::NotDraining
                        && self.must_leave(draining)
                        && !self.has_ended())
                    || (report.leaving != DrainOutlook::NotDraining
                        && !self.must_leave(draining)
                        && !self.is_outdated()
                        && is_available(self.placed.run))
            }
            (Stage::Held(_), None) => true,
            // The Commit is being repeated to check that the copy still exists.
            (Stage::Committing(p), Some(report)) if report.token == p.token => false,
            // No copy is held any more; report that once.
            (_, Some(report)) => report.run != RunPhase::Waiting,
            (_, None) => false,
        }
    }

    /// Returns `true` if the current copy or open attempt uses an older specification.
    pub(super) fn is_outdated(&self) -> bool {
        self.stage.placement().is_some() && self.placed.generation < self.spec.generation
    }
}

/// Returns `true` if a copy in this phase counts as available: it is ready or has finished.
pub(crate) fn is_available(run: RunPhase) -> bool {
    matches!(run, RunPhase::Ready | RunPhase::Finished)
}
