//! Handling of messages from homes: offers and recalls.

use codeco_protocol::demands::PlaceRules;
use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::in_place::InPlaceDigest;
use codeco_protocol::messages::{
    AppContext, ControlMessage, DrainOutlook, Refusal, ReplacePolicy, Rollback, RunPhase,
};
use codeco_protocol::scaling::RangeTerms;
use codeco_protocol::token::{Epoch, MandateId, Term, Token};
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::{FallbackVersion, PartitionPolicy, WorkloadSpec};

use super::ordered_runs::only_orders_runs;
use super::replace::HomeReport;
use super::run_progress::continue_offered_run;
use super::state::{HomeExchange, PlacementHolds, Replacement};
use super::{Cause, Lead, LeadNote, LeadOutput, LeadRecord, MANDATES_MAX};
use crate::home::KEEP_VERSION;
use crate::rules::attempt::Stage;

/// The fields of a home's offer.
pub(super) struct Offer {
    pub(super) epoch: Epoch,
    pub(super) mandate: MandateId,
    pub(super) replica: ReplicaId,
    pub(super) spec: WorkloadSpec,
    pub(super) node_selector: Vec<(String, String)>,
    pub(super) context: AppContext,
    pub(super) rules: PlaceRules,
    /// The home's permission to replace the current copy, and the token of the copy it applies to.
    pub(super) permission: (ReplacePolicy, Option<Token>),
    pub(super) rollback: Option<Rollback>,
    pub(super) range: Option<RangeTerms>,
    pub(super) omitted_parts: Option<InPlaceDigest>,
    pub(super) fallback: Option<FallbackVersion>,
}

impl Offer {
    /// Returns the reason to decline a first offer that only lets a leader keep its version. The home withholds a
    /// version in this way if it has failed, is not meant for this place, or could run beside a copy without a lease.
    fn lack_of_version(&self) -> Option<String> {
        (self.spec.generation == KEEP_VERSION)
            .then(|| "the new version may not start yet, and the cluster has no earlier one".to_owned())
    }

    /// Converts the offer to its journal record.
    fn into_record(self) -> LeadRecord {
        let Self { epoch, mandate, replica, spec, node_selector, context, rules, .. } = self;
        LeadRecord::Mandated { replica, epoch, mandate, spec, node_selector, context, rules }
    }
}

impl Lead {
    pub(super) fn handle_offer(
        &mut self,
        now: BootTime,
        from: MemberId,
        term: Term,
        mut offer: Offer,
        out: &mut Vec<LeadOutput>,
    ) {
        if offer.epoch.owner != from {
            out.push(LeadOutput::Note(LeadNote::Ignored(format!(
                "{from:?} offered {} under the epoch of another home",
                offer.replica
            ))));
            return;
        }
        if term != self.term {
            let message = ControlMessage::LeadIs { term: self.term, cluster: self.config.cluster.clone() };
            self.send(from, message, out);
            return;
        }
        if !self.ready {
            // Do not answer: until every node has reported or was waited out, a copy may be running unseen.
            return;
        }
        let is_complete = self.restore_omitted_parts(&mut offer);
        let Offer { epoch, mandate, replica, .. } = &offer;
        // A late offer for a mandate that has already gone back: repeat that answer.
        if let Some(handed_back) = self.handed_back.get(&(replica.clone(), epoch.owner))
            && (handed_back.epoch, handed_back.mandate) >= (*epoch, *mandate)
        {
            return self.repeat_hand_back(&offer, out);
        }
        if !is_complete {
            // The home repeats an unanswered offer in full.
            return;
        }
        self.rehome(now, replica, *epoch, *mandate, out);
        // Any member can recall an unknown assignment, so those of other homes count only if they may adopt.
        let is_adoptable = offer.context.demands.adopt_after.is_some();
        let returns = || self.returns_of(replica).filter(|it| is_adoptable || it.epoch.owner == from);
        // `held` is the home's epoch and the id of the mandate that this cluster holds for the replica.
        match self.mandates.get(replica).map(|held| (held.home, held.mandate)) {
            // An adopter's backup may lack the return, and the replica may run elsewhere by now.
            None if returns().any(|it| it.mandate == *mandate) && !self.reuses_number(&offer) => {
                let (replica, epoch, mandate) = (replica.clone(), *epoch, *mandate);
                self.record(LeadRecord::HandedBack { replica, epoch, mandate }, out);
                self.repeat_hand_back(&offer, out);
            }
            // Nodes would refuse the lower tokens. The home repeats its offer under a higher epoch if it prevails.
            None if let Some(later) = returns().find(|it| it.epoch > *epoch) => {
                self.refer_to_home(from, replica, (later.epoch, later.mandate), out);
                let reason = format!("{replica}: offered under {epoch}, returned under a higher epoch");
                out.push(LeadOutput::Note(LeadNote::Ignored(reason)));
            }
            None => self.accept_mandate(now, from, offer, out),
            Some(held) if held == (*epoch, *mandate) => {
                self.merge_in_place_parts(&mut offer, out);
                self.follow_terms(now, &offer, out);
                self.abandon_update(now, &offer, out);
                let (replica, fallback) = (offer.replica.clone(), offer.fallback.clone());
                let offer = self.follow_rollback(now, offer, out);
                self.handle_repeated_offer(now, offer, out);
                self.note_fallback(&replica, fallback.as_ref(), out);
            }
            // A home gives a cluster a new mandate only after the last one was handed back, so this cluster's
            // disks must have been rolled back.
            Some(held) if held.0 == *epoch && held.1 < *mandate => {
                self.handle_recall(now, from, held, replica, &Extensions::NONE, out);
                if !self.mandates.contains_key(replica) {
                    self.accept_mandate(now, from, offer, out);
                }
            }
            Some(held) => {
                if held.0 > *epoch {
                    self.refer_to_home(from, replica, held, out);
                }
                out.push(LeadOutput::Note(LeadNote::Ignored(format!(
                    "{replica}: offered under {epoch} assignment {}, held under {} assignment {}",
                    mandate.0, held.0, held.1.0
                ))));
            }
        }
    }

    /// Tells a home whose request is ignored that this cluster follows another. The two homes may have no connection,
    /// and the users of the ignored one would then wait without a reason.
    fn refer_to_home(
        &self,
        ignored: MemberId,
        replica: &ReplicaId,
        (epoch, mandate): (Epoch, MandateId),
        out: &mut Vec<LeadOutput>,
    ) {
        if epoch.owner != ignored {
            let message = ControlMessage::Holds { term: self.term, epoch, mandate, replica: replica.clone() };
            self.send(ignored, message, out);
        }
    }

    fn accept_mandate(&mut self, now: BootTime, from: MemberId, mut offer: Offer, out: &mut Vec<LeadOutput>) {
        if self.mandates.len() >= MANDATES_MAX {
            let Offer { epoch, mandate, replica, .. } = offer;
            let reason = Refusal::Other(format!("the cluster already has {MANDATES_MAX} assignments"));
            let message = ControlMessage::Declined { term: self.term, epoch, mandate, replica, reason };
            self.send(from, message, out);
            return;
        }
        let replica = offer.replica.clone();
        // A mandate that is refused is journalled too, and then handed back like any other.
        let refusal = offer.lack_of_version().or_else(|| offer.lack_of_proof()).map(Refusal::Other);
        let refusal = refusal.or_else(|| self.reason_against_offer(&offer));
        let reused = || Refusal::from("a former home gave this assignment for another source");
        let refusal = refusal.or_else(|| self.reuses_number(&offer).then(reused));
        let refusal = refusal.or_else(|| {
            self.name_taken(&replica, &offer.context, offer.spec.partition == PartitionPolicy::Fence)
        });
        continue_offered_run(&mut offer.spec, offer.epoch, self.wall(now));
        let range = offer.first_range_state();
        offer.spec.set_range_state(range.as_ref());
        if let Some(node) = self.data_of_predecessor(&offer) {
            // No version gives a specification so many extensions that there is no room for this one.
            let _ = offer.spec.set_data_node(node);
        }
        self.record(offer.into_record(), out);
        self.inherit_checkpoint(&replica, out);
        self.wait_for_first_run(&replica, out);
        if refusal.is_some() {
            self.hand_back(&replica, refusal, out);
        } else if let Some(accepted) = self.mandates.get_mut(&replica) {
            (accepted.search.next_try, accepted.reporting.offered_at) = (now, now);
        }
    }

    /// Returns the reason why this cluster does not take the specification of an offer.
    pub(super) fn reason_against_offer(&self, offer: &Offer) -> Option<Refusal> {
        self.rule_against_offer(offer).map(Refusal::Other).or_else(|| self.service_name_against(offer))
    }

    /// Handles an offer for a known mandate: a repeat, or a newer specification.
    fn handle_repeated_offer(&mut self, now: BootTime, offer: Offer, out: &mut Vec<LeadOutput>) {
        let replica = offer.replica.clone();
        self.wait_out_original_site(now, &replica);
        self.confirm(now, &replica, out);
        let is_change = self.mandates.get(&replica).is_some_and(|held| {
            offer.spec.generation > held.spec.generation || offer.context.namespace != held.context.namespace
        });
        let Some(mandate) = self.mandates.get_mut(&replica) else { return };
        // The home has withdrawn the permission for an update to a version that it has since replaced.
        let is_overtaken = offer.spec.generation > mandate.spec.generation
            && mandate.reporting.offers.is_overtaken(now, offer.spec.generation);
        mandate.reporting.offers.note(now, offer.spec.generation);
        if let Some(rule) = is_change.then(|| self.reason_against_offer(&offer)).flatten() {
            out.push(LeadOutput::Note(LeadNote::ChangeRefused(replica.clone(), rule.to_string())));
            // The home takes the report as proof that a withdrawn permission is no longer used.
            if self.mandates.get(&replica).is_some_and(|m| m.change.replace == ReplacePolicy::StopFirst) {
                self.set_replace_permission(now, &replica, offer.permission.0);
            }
            return self.report_to_home(now, &replica, out);
        }
        let must_leave = self.must_leave_node(&replica);
        let lacks_room = self.would_block_move(now, &offer);
        let is_deferred = lacks_room || self.is_version_untried(&offer);
        let has_owed_copy = self.has_running_owed_copy(&replica);
        let Some(mandate) = self.mandates.get_mut(&replica) else { return };
        mandate.reporting.lacks_room_for_update = lacks_room && offer.permission.0 != ReplacePolicy::Keep;
        // The permission is a policy and the token of the copy that it is for. One for an earlier copy does
        // not apply to the current one.
        let current_token = mandate.current_copy().map(|p| p.token);
        // One that comes without this lead's version is only for a move, and ends when the home sees no need for that.
        let has_cause = must_leave || offer.spec.generation >= mandate.spec.generation;
        let replace = if offer.permission.1 == current_token && has_cause && !is_overtaken {
            offer.permission.0
        } else {
            ReplacePolicy::Keep
        };
        let has_copy = mandate.change.outgoing.is_some()
            || has_owed_copy
            || matches!(mandate.stage, Stage::Held(_) | Stage::Committing(_));
        // The successor of a lost copy keeps the old version, unless that fits nowhere or the job has
        // finished.
        let search = &mandate.search;
        // One rejection, such as an eviction, does not show that the old version cannot run.
        let is_retried = search.cause == Cause::Rejected
            && search.rejections == 1
            && search.idle_since.is_none_or(|since| now.since(since) < self.config.hand_back_after);
        let replaces_lost_copy = (is_retried
            || (search.cause.keeps_its_version() && !search.unplaceable_reported))
            && !mandate.needs_no_copy();
        let is_permitted = replace != ReplacePolicy::Keep
            || mandate.runs_generation(offer.spec.generation)
            || only_orders_runs(&offer.spec, mandate.spec.generation);
        // A repeated Commit carries the newest specification, which the sources that were chosen must still suit.
        let is_committing_sources =
            matches!(mandate.stage, Stage::Committing(_)) && offer.spec.needs() != mandate.needs;
        let must_keep_version = mandate.is_committing_a_run()
            || is_committing_sources
            || is_deferred
            || mandate.is_falling_back(&offer)
            || ((has_copy || replaces_lost_copy) && !is_permitted);
        let takes_new_spec = offer.spec.generation > mandate.spec.generation && !must_keep_version;
        // Drop a reservation for the older specification first, or it would count against the uplink
        // bandwidth requested now.
        if takes_new_spec && matches!(mandate.stage, Stage::Reserving(_)) {
            mandate.stage.close();
        }
        let offer = Offer { rules: self.grantable_rules(&replica, offer.rules), ..offer };
        let Some(mandate) = self.mandates.get_mut(&replica) else { return };
        mandate.reporting.newest_generation = mandate.reporting.newest_generation.max(offer.spec.generation);
        mandate.reporting.offered_at = now;
        // The mandate keeps the epoch of its tokens, even if its home has changed.
        let mut offer = Offer { epoch: mandate.epoch, ..offer };
        if takes_new_spec {
            let saved = mandate.clone();
            saved.continue_run_in(&mut offer.spec, self.wall(now));
            offer.spec.set_range_state(Self::range_state_for_update(&saved).as_ref());
            self.on_policy_change(&replica, &offer.spec, out);
            self.record(offer.into_record(), out);
            if let Some(changed) = self.mandates.get_mut(&replica) {
                // The record has replaced the whole mandate, so restore the state that is not journalled.
                (changed.stage, changed.placed, changed.search) = (saved.stage, saved.placed, saved.search);
                changed.change = Replacement { replace, ..saved.change };
                changed.holds =
                    PlacementHolds { unleased: changed.holds.unleased, finished: None, ..saved.holds };
                changed.reporting = HomeExchange { accepted: false, ..saved.reporting };
                (changed.search.cause, changed.search.next_try) = (Cause::Outdated, now);
                // The back-off of the last version would also delay the return of this one to its home.
                changed.search.rejections = 0;
                changed.search.refused.clear();
            }
            self.wait_for_first_run(&replica, out);
            self.close_if_unwanted(now, &replica, out);
            return;
        }
        let Offer { spec, context, rules, .. } = offer;
        if spec.generation == mandate.spec.generation
            && (mandate.context != context || mandate.rules != rules)
        {
            self.record(LeadRecord::Amended { replica: replica.clone(), context, rules }, out);
        } else if mandate.context.demands.adopt_after != context.demands.adopt_after
            && !(KEEP_VERSION + 1..mandate.reporting.newest_generation).contains(&spec.generation)
        {
            // A change of `adoptAfter` must not wait for an update, which may never come.
            let (mut amended, rules) = (mandate.context.clone(), mandate.rules.clone());
            amended.demands.adopt_after = context.demands.adopt_after;
            self.record(LeadRecord::Amended { replica: replica.clone(), context: amended, rules }, out);
        }
        self.set_replace_permission(now, &replica, replace);
        self.report_to_home(now, &replica, out);
    }

    /// Reports a replica's node, generation and phase to its home, or that the copy last reported is gone.
    pub(super) fn report_to_home(&mut self, now: BootTime, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get(replica) else { return };
        // The end of a run is journalled first. A later lead must not repeat a run that the home knows to be over.
        if m.recalled || m.has_just_finished() {
            return;
        }
        let without_copy = m.finished_job_report().or_else(|| m.awaited_data_report());
        let without_copy = m.parked_report().or(without_copy);
        let report = match (m.stage, without_copy.or_else(|| m.reporting.last_report.clone())) {
            // It keeps the version that it has fallen back to, so only another cluster can give it the update.
            (_, Some(parked_report))
                if m.is_parked() && m.reporting.lacks_room_for_update && self.tie(m).is_none() =>
            {
                HomeReport { leaving: DrainOutlook::MustLeaveCluster, ..parked_report }
            }
            (_, Some(parked_report)) if m.is_parked() => parked_report,
            // A finished job stays reported as finished, even without a copy.
            (Stage::Idle | Stage::Closing(_), Some(last_report)) if m.has_ended() => last_report,
            (Stage::Held(p), _) => HomeReport {
                token: p.token,
                node: self.name_of(p.node),
                generation: m.placed.generation,
                run: self.reported_run(m),
                leaving: self.leaving_status(now, replica),
            },
            // The Commit is being repeated to check that the copy still exists.
            (Stage::Committing(p), Some(last_report)) if last_report.token == p.token => last_report,
            // The copy last reported is gone.
            (_, Some(last_report)) => {
                HomeReport { run: RunPhase::Waiting, leaving: DrainOutlook::NotDraining, ..last_report }
            }
            (_, None) => return,
        };
        let (home, mandate) = (m.home.owner, m.mandate);
        let message = ControlMessage::Accepted {
            term: self.term,
            mandate,
            replica: replica.clone(),
            generation: report.generation,
            node: report.node.clone(),
            token: report.token,
            run: report.run,
            leaving: report.leaving,
            number: self.report_sequence,
            uplink: m.rules.uplink,
        };
        let message = message.with_fields(self.with_wait(replica, m.rollback_confirmation()));
        self.report_sequence += 1;
        self.send(home, message, out);
        if let Some(m) = self.mandates.get_mut(replica) {
            m.reporting.accepted |= matches!(m.stage, Stage::Held(_)) && !m.is_outdated();
            m.reporting.last_report = Some(report);
        }
    }

    /// Accepts the sender of a higher epoch as the new home, if the application allows adoption and the
    /// mandate is the same. The running copy is not affected.
    fn rehome(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        home: Epoch,
        mandate: MandateId,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get(replica) else { return };
        let is_adoptable =
            m.context.demands.adopt_after.is_some() && m.spec.partition == PartitionPolicy::Autonomous;
        if home <= m.home {
            return;
        }
        if home.owner == m.home.owner {
            // The announcement of the raised epoch was lost. The home answers a reminder with another.
            return self.send(home.owner, self.holds_message(replica, m), out);
        }
        if !is_adoptable {
            return;
        }
        if m.mandate == mandate {
            self.change_home(now, replica.clone(), home, out);
        } else if !m.recalled {
            // The two homes disagree: the previous home gave this mandate after the last one that the new
            // home knows. Recall it in favour of the new home's.
            self.record(LeadRecord::Recalled { replica: replica.clone() }, out);
            self.close_if_unwanted(now, replica, out);
        }
    }

    pub(super) fn handle_recall(
        &mut self,
        now: BootTime,
        from: MemberId,
        (epoch, mandate): (Epoch, MandateId),
        replica: &ReplicaId,
        fields: &Extensions,
        out: &mut Vec<LeadOutput>,
    ) {
        if epoch.owner != from || !self.ready {
            return;
        }
        self.rehome(now, replica, epoch, mandate, out);
        // A home may have raised its epoch while its recall was on the way.
        let held_epoch = self.mandates.get(replica).map(|held| held.home).filter(|home| home.owner == from);
        let epoch = held_epoch.map_or(epoch, |held| held.max(epoch));
        let hand_back_message = self.handed_back_message(replica.clone(), epoch, mandate, None);
        let is_recorded = self.was_handed_back(replica, Token { epoch, mandate, ..Token::default() });
        match self.mandates.get_mut(replica) {
            // Ignore a recall by the previous home. It will give up once it meets the new home.
            Some(held) if held.home > epoch && held.mandate == mandate => {
                let home = held.home;
                self.refer_to_home(from, replica, (home, mandate), out);
            }
            Some(held) if (held.home, held.mandate) == (epoch, mandate) => {
                if held.defers_recall(now, fields) {
                    return;
                }
                if !held.recalled {
                    self.record(LeadRecord::Recalled { replica: replica.clone() }, out);
                }
                self.close_if_unwanted(now, replica, out);
            }
            // A newer mandate is held, so the recalled one ended long ago. A former home waits for this answer.
            Some(held) if (held.home, held.mandate) > (epoch, mandate) => {
                self.send(from, hand_back_message, out);
            }
            // An older mandate is still held, so the recalled one cannot be confirmed as returned.
            Some(_) => {}
            None => {
                if !is_recorded {
                    // The mandate is unknown here. Record it, so that a late offer is refused and a late copy
                    // is stopped.
                    self.record(LeadRecord::HandedBack { replica: replica.clone(), epoch, mandate }, out);
                }
                self.send(from, hand_back_message, out);
            }
        }
    }

    /// Stops the copies of a recalled mandate, and hands it back once none runs. Also abandons a reservation
    /// for an outdated specification.
    pub(super) fn close_if_unwanted(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get_mut(replica) else { return };
        if !m.recalled {
            if m.is_outdated() && matches!(m.stage, Stage::Reserving(_)) {
                m.stage.close();
                m.search.next_try = now;
            }
            return;
        }
        m.return_to_outgoing_to_stop();
        if m.stage.close() {
            m.placed.next_send = now;
            return;
        }
        // No attempt is open. Hand back only if no unseen copy can be running: on an unreported node, without
        // a lease, or on the original of a clone.
        let may_run_unseen = !self.ready || m.holds.unleased || now < m.holds.clone_wait_until;
        if m.unsettled_copy().is_some() {
            m.search.next_try = now + self.config.resend;
        }
        if !self.awaits_lease_free(replica, out) && !may_run_unseen {
            self.hand_back(replica, None, out);
        }
    }

    /// Hands a mandate back to its home, which guarantees that no copy of it runs in this cluster or ever
    /// will.
    pub(super) fn hand_back(
        &mut self,
        replica: &ReplicaId,
        declined: Option<Refusal>,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get(replica) else { return };
        debug_assert!(
            !m.stage.may_run() && m.unsettled_copy().is_none(),
            "a mandate goes back only when no copy may run"
        );
        let (original_epoch, epoch, mandate, home) = (m.epoch, m.home, m.mandate, m.home.owner);

        self.record(LeadRecord::HandedBack { replica: replica.clone(), epoch: original_epoch, mandate }, out);
        if original_epoch != epoch {
            // Record both epochs: a late copy carries the original one in its token, and a late offer carries
            // the new home's.
            self.record(LeadRecord::HandedBack { replica: replica.clone(), epoch, mandate }, out);
        }

        let replica = replica.clone();
        out.push(LeadOutput::Note(match &declined {
            Some(why) => LeadNote::HandedBack(replica.clone(), why.to_string()),
            None => LeadNote::Recalled(replica.clone()),
        }));
        self.send(home, self.handed_back_message(replica, epoch, mandate, declined), out);
    }

    /// Returns `true` if an owed `autonomous` copy (given up by the lead, but not confirmed closed) may still
    /// be running, which prevents handing the mandate back.
    pub(super) fn has_owed_autonomous_copy(&self, replica: &ReplicaId) -> bool {
        self.mandates.get(replica).is_some_and(|m| m.spec.partition == PartitionPolicy::Autonomous)
            // The copy may run if its node is lost or still lists it.
            && self.owed.iter().any(|(node, list)| {
                list.get(replica).is_some_and(|token| {
                    self.members.get(node).is_some_and(|member| {
                        member.lost || member.copy(replica, *token).is_some()
                    })
                })
            })
    }
}
