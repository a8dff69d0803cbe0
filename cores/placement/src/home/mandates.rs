//! The life cycle of a mandate: the home offers it, and a lead accepts it. The home may *recall* it, that is,
//! ask for it back, and the lead returns it.
//!
//! A mandate is *lost* once its cluster has been silent beyond the mandate's *silence limit*. That limit and
//! the stop grace period are the mandate's *bounds*. A *generation* is the version number of a specification.

use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::demands::PlaceRules;
use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{AppUid, ClusterName, NodeName, ReplicaId, ServiceName};
use codeco_protocol::in_place::{InPlaceDigest, InPlaceVersion};
use codeco_protocol::messages::{
    ControlMessage, DrainOutlook, LastRejection, Refusal, Rollback, RunPhase, WaitsFor,
};
use codeco_protocol::scaling::RangeReport;
use codeco_protocol::sources::WithoutSource;
use codeco_protocol::token::{MandateId, Term, Token};
use codeco_protocol::units::{BitsPerSecond, BootTime, Micros};
use codeco_protocol::wire::MESSAGE_LEN_MAX;
use codeco_protocol::workload::{FallbackVersion, WorkloadSpec};

use super::pacing::ASK_AGAIN;
use super::sites::Decline;
use super::unknown_mandates::ReportedMandate;
use super::{App, ClusterFacts, Home, HomeNote, HomeOutput, HomeRecord, ServiceSpec};
use crate::lead::is_available;

/// Interval for repeating an offer while waiting for an answer, or for a copy to become ready.
const ASK_SOON: Micros = Micros::from_secs(1);
/// A lead that reminds of a mandate this soon after an offer has not received that offer.
const REMINDED_EARLY: Micros = Micros::from_secs(20);

/// Time for which an adopter offers nothing to a cluster that has reconnected. The former home may be back too, and
/// may have deleted or moved the replicas that the offers would start.
const FORMER_HOME_WAIT: Micros = Micros::from_secs(5);

/// A lead's report on a copy.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct AcceptedReport {
    // Generation, node and token of the copy.
    pub(super) accepted: (u64, NodeName, Token),
    pub(super) run: RunPhase,
    // The state of a drain of the copy's node.
    pub(super) leaving: DrainOutlook,
    /// Position of the report in the leads' order: the term, and the sequence number within it.
    pub(super) order: (Term, u64),
    // Bandwidth granted to the copy on the cluster's connection to other clusters.
    pub(super) uplink: BitsPerSecond,
    /// The rollback that the lead has followed.
    pub(super) rollback: Option<Rollback>,
    /// The lead's reason for neither starting nor replacing the copy.
    pub(super) waits_for: Option<WaitsFor>,
    pub(super) rejection: Option<LastRejection>,
    /// The source that the copy lacks.
    pub(super) without_source: Option<WithoutSource>,
    pub(super) range: Option<RangeReport>,
    pub(super) in_place: Option<InPlaceVersion>,
    pub(super) in_place_digest: Option<InPlaceDigest>,
}

/// Adds its fields to an offer, and the fallback too if that leaves ample room in a batch.
fn with_fields_of_offer(
    offer: ControlMessage,
    fields: Extensions,
    fallback: Option<FallbackVersion>,
) -> ControlMessage {
    let with_fallback = fallback.and_then(|fallback| {
        let mut fields = fields.clone();
        fields.set(&fallback).ok()?;
        let message = offer.clone().with_fields(fields);
        let length = bincode::encode_to_vec(&message, bincode::config::standard()).ok()?.len();
        (length <= MESSAGE_LEN_MAX / 2).then_some(message)
    });
    with_fallback.unwrap_or_else(|| offer.with_fields(fields))
}

impl App {
    /// Returns a version of `service` as one replica gets it.
    pub(super) fn spec_for_offer(
        &self,
        service: &ServiceSpec,
        key: &(ServiceName, u32),
        cluster: &ClusterName,
        workload: WorkloadSpec,
    ) -> WorkloadSpec {
        let mut spec = workload.for_replica(key.1);
        let pinned_node = self.replicas.get(key).and_then(|entry| entry.pin.as_ref()?.target().1);
        spec.choose_values(cluster.as_str(), pinned_node.map(NodeName::as_str));
        self.pin_to_source(key, &mut spec);
        spec.set_max_unavailable(service.max_unavailable);
        spec.set_channels(&service.name, &self.spec.context.channels);
        spec
    }
}

impl Home {
    /// Updates the known clusters. A cluster that is reachable again or has a new lead is asked about its
    /// copies at once, because its reports in the meantime were lost.
    pub(super) fn handle_clusters(&mut self, now: BootTime, list: Vec<ClusterFacts>) {
        let mut before = std::mem::take(&mut self.clusters);
        self.clusters = list.into_iter().map(|facts| (facts.name.clone(), facts)).collect();
        let mut changed = Vec::new();
        let mut to_ask = Vec::new();
        let mut reconnected = Vec::new();
        let mut has_new_traits = false;
        let mut has_new_lead = false;
        for facts in self.clusters.values() {
            let previous = before.remove(&facts.name);
            let previous = previous.as_ref();
            if facts.reachable && previous.is_none_or(|was| !was.reachable || was.term < facts.term) {
                to_ask.push(facts.name.clone());
            }
            if facts.reachable && previous.is_none_or(|was| !was.reachable) {
                reconnected.push(facts.name.clone());
            }
            if previous.is_none_or(|was| {
                was.reachable != facts.reachable || (&was.labels, &was.taint) != (&facts.labels, &facts.taint)
            }) {
                changed.push(facts.name.clone());
            }
            has_new_lead |= previous.is_some_and(|was| was.lead != facts.lead);
            has_new_traits |= previous.is_some_and(|was| was.traits != facts.traits);
        }
        self.labels_revision += u64::from(!changed.is_empty());
        for cluster in changed.iter().chain(before.keys()) {
            self.brake.settled = None;
            self.wake_for_cluster(cluster);
        }
        if has_new_lead {
            // The new lead may know needs, or not.
            self.agenda.wake_all(self.index.needing.iter().copied());
        }
        if has_new_lead || !changed.is_empty() || !before.is_empty() {
            self.wake_unkept();
        }
        if has_new_traits {
            self.agenda.wake_all(self.index.pinning_nodes.iter().copied());
        }
        let reachable = self.clusters.values().filter(|facts| facts.reachable).count();
        if std::mem::replace(&mut self.reachable_clusters, reachable) == 0 && reachable > 0 {
            self.agenda.wake_all(self.apps.keys().copied());
        }
        to_ask.iter().for_each(|cluster| self.poll_cluster(now, cluster));
        if !reconnected.is_empty() {
            self.await_former_homes(now, &reconnected);
        }
    }

    fn await_former_homes(&mut self, now: BootTime, reconnected: &[ClusterName]) {
        for uid in &self.index.with_former_home {
            let Some(app) = self.apps.get_mut(uid).filter(|app| !app.taken_over) else { continue };
            let mandates = app.replicas.values_mut().flat_map(|it| it.mandate.iter_mut().chain(&mut it.lost));
            for held in mandates.filter(|held| reconnected.contains(&held.cluster)) {
                held.next_send = now + FORMER_HOME_WAIT;
            }
        }
    }

    /// Makes the polls of all copies in a cluster due.
    pub(super) fn poll_cluster(&mut self, now: BootTime, cluster: &ClusterName) {
        for uid in self.index.clusters.apps_of(cluster) {
            self.agenda.wake(uid);
            let replicas = self.apps.get_mut(&uid).into_iter().flat_map(|app| app.replicas.values_mut());
            let mandates = replicas.flat_map(|replica| replica.mandate.iter_mut().chain(&mut replica.lost));
            for held in mandates.filter(|held| held.cluster == *cluster) {
                held.ask_again = held.ask_again.min(now);
            }
        }
    }

    /// Polls a copy whose lead reminds of it and has had no offer in its term. That lead may be waiting for a
    /// confirmation, and the next regular poll of a large home is far away.
    pub(super) fn poll_if_unheard(&mut self, now: BootTime, reported: &ReportedMandate<'_>) {
        let polls_rarely = self.poll_interval() > ASK_AGAIN;
        let Some(held) = self.mandate_mut(reported.replica, reported.mandate) else { return };
        let is_unheard =
            held.offers.offered_to < Some(reported.term) || now < held.next_send + REMINDED_EARLY;
        if polls_rarely && is_unheard && held.cluster == *reported.cluster {
            held.ask_again = held.ask_again.min(now);
            self.agenda.wake(reported.replica.app);
        }
    }

    /// Resends each offer until it is answered, and each recall until the mandate is returned. If it is too
    /// early to resend a message, the next pass is scheduled for its time.
    pub(super) fn repeat_offers(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        let (mut due, mut earliest) = (Vec::new(), None::<BootTime>);
        for (uid, app) in self.among(apps).filter(|(_, app)| !app.is_awaiting_keepers()) {
            for ((service, index), replica) in &app.replicas {
                for held in replica.mandate.iter().chain(&replica.lost) {
                    // Skip the mandate unless it is being recalled, is not accepted yet, or is due for a poll
                    // of its copy's state.
                    if !(held.recalling || held.accepted.is_none() || held.ask_again <= now) {
                        continue;
                    }
                    let lead =
                        self.clusters.get(&held.cluster).filter(|facts| facts.reachable).map(|f| f.lead);
                    if lead.is_none() && !held.offers.may_go_elsewhere() {
                        continue;
                    }
                    if held.next_send > now {
                        earliest = Some(earliest.map_or(held.next_send, |at| at.min(held.next_send)));
                        continue;
                    }
                    let replica = ReplicaId { app: *uid, service: service.clone(), index: *index };
                    // A first offer is not paced.
                    due.push((held.next_send, replica, held.id, held.offers.offered_to.and(lead)));
                }
            }
        }
        earliest.into_iter().for_each(|at| self.pass_soon(now, at));
        if self.is_fleet_large() {
            // The longest wait goes first, so that pacing starves none.
            due.sort_by_key(|(since, ..)| *since);
        }
        for (_, replica, mandate, paced_lead) in due {
            if paced_lead.is_none_or(|lead| self.may_repeat_to(now, lead)) {
                self.send_offer_or_recall(now, &replica, mandate, out);
            }
        }
    }

    fn send_offer_or_recall(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        mandate: MandateId,
        out: &mut Vec<HomeOutput>,
    ) {
        let resend = self.resend_interval();
        let Some(held) = self.mandate_mut(replica, mandate) else { return };
        held.next_send = now + resend;
        held.ask_again = now + ASK_SOON.max(resend);
        let (cluster, recalling, offered_to) = (held.cluster.clone(), held.recalling, held.offers.offered_to);
        let (held_limit, held_grace) = (held.silence_limit, held.stop_grace);
        let stored_parts = held.in_place.take_stored();
        let facts = self.clusters.get(&cluster).filter(|facts| facts.reachable);
        // A mandate that was never offered can be taken back without asking its cluster.
        if (recalling || facts.is_none()) && self.take_back(replica, mandate, out) {
            return;
        }
        let Some(facts) = self.clusters.get(&cluster).filter(|facts| facts.reachable) else { return };
        let (lead, term) = (facts.lead, facts.term);
        let Some(app) = self.apps.get(&replica.app) else { return };
        let epoch = app.epoch;
        if recalling {
            let message = ControlMessage::Recall { epoch, mandate, replica: replica.clone() };
            let message = message.with_fields(app.recall_fields(replica, mandate));
            out.push(HomeOutput::Send { to: lead, message });
            return;
        }
        let Some(service) = app.spec.services.iter().find(|s| s.name == replica.service) else { return };
        let is_lost = app
            .replica(&replica.service, replica.index)
            .is_some_and(|r| r.lost.iter().any(|l| l.id == mandate));
        let key = (replica.service.clone(), replica.index);
        let current = app.replicas.get(&key).and_then(|entry| entry.mandate.as_ref()).filter(|_| !is_lost);
        // A rollback may lead to `fence` too, and then waits like any such version.
        let rollback = current
            .filter(|_| self.may_run_unleased(app, replica).is_none())
            .and_then(|held| app.unconfirmed_rollback(service, held));
        // Only the current mandate's copy may be replaced; the offer for a lost mandate just asks for its
        // state.
        // `replace` is the lead's permission to replace the copy in a rollout, and `replaces` is that copy's
        // token.
        let (replace, replaces) = if is_lost { Default::default() } else { self.replace_permission(replica) };
        let stand_in = current
            .filter(|_| self.may_run_unleased(app, replica).is_none())
            .and_then(|held| self.stand_in(app, &key, held));
        let (version, workload) = if let Some(good) = stand_in {
            (good.service(), good.workload_in(&cluster, service))
        } else {
            let generation = self.offered_generation(app, service, replica);
            (service, WorkloadSpec { generation, ..app.workload_in(service, &cluster) })
        };
        let mut spec = app.spec_for_offer(service, &key, &cluster, workload);
        let fallback = current.filter(|_| stand_in.is_none()).and_then(|held| self.fallback(app, &key, held));
        if let Some((returned_with, checkpoint)) =
            app.replica(&replica.service, replica.index).and_then(|r| r.checkpoint.clone())
        {
            // A checkpoint is fresh if the most recent copy left it. That is certain only for the very next
            // mandate.
            let fresh = checkpoint.fresh && mandate.0.checked_sub(1) == Some(returned_with.0);
            spec.checkpoint = Some(Checkpoint { fresh, ..checkpoint });
        }
        let entry = app.replica(&replica.service, replica.index);
        spec.set_run_progress(entry.and_then(|entry| entry.progress_for(mandate, &service.spec)).as_ref());
        let terms = app.range_terms(&key, mandate, spec.generation);
        let omitted_parts = stored_parts.and_then(|stored| stored.omit_from(&mut spec, term));
        let message = ControlMessage::Offer {
            term,
            epoch,
            mandate,
            replica: replica.clone(),
            spec,
            node_selector: app.selector(version, replica.index),
            context: app.spec.context.clone(),
            replace,
            replaces,
            rules: PlaceRules { spread: service.spread, ..self.rules_for(app, &key, version, facts) },
        };
        let mut fields = rollback.as_ref().map_or(Extensions::NONE, Extensions::of);
        if let Some(terms) = terms {
            // An offer has far fewer fields than a list can hold.
            let _ = fields.set(&terms);
        }
        if let Some(digest) = omitted_parts {
            let _ = fields.set(&digest);
        }
        let (limit, grace) = (service.spec.lost_after, service.spec.stop_grace.max(version.spec.stop_grace));
        let current_bounds = (held_limit, held_grace);
        // Keep the longest silence limit that the cluster may have received; `None` is unlimited. The cases:
        // nothing was really offered yet (the default term marks an offer only assumed after a restart); both
        // limits are finite; one is unlimited.
        let longest = match (offered_to.filter(|term| *term != Term::default()), held_limit, limit) {
            (None, ..) => limit,
            (Some(_), Some(a), Some(b)) => Some(a.max(b)),
            _ => None,
        };
        if current_bounds != (longest, held_grace.max(grace)) {
            let (limit, grace) = (longest, held_grace.max(grace));
            self.record(HomeRecord::Bounded { replica: replica.clone(), mandate, limit, grace }, out);
        }
        if offered_to.is_none_or(|highest| highest < term) {
            // The offered term must survive a crash, so that an older lead's answer is still ignored
            // afterwards.
            self.record(HomeRecord::Offered { replica: replica.clone(), mandate, term }, out);
        }
        #[cfg(debug_assertions)]
        self.check_offer(&message);
        out.push(HomeOutput::Send { to: lead, message: with_fields_of_offer(message, fields, fallback) });
    }

    /// Frees a replica for another cluster, if the model-checked mandate rule allows it.
    fn take_back(&mut self, replica: &ReplicaId, mandate: MandateId, out: &mut Vec<HomeOutput>) -> bool {
        let is_allowed =
            self.mandate_mut(replica, mandate).is_some_and(|held| held.offers.may_go_elsewhere());
        if is_allowed {
            self.record(HomeRecord::HandedBack { replica: replica.clone(), mandate }, out);
        }
        is_allowed
    }

    pub(super) fn handle_accepted(
        &mut self,
        now: BootTime,
        cluster: &ClusterName,
        mandate: MandateId,
        replica: &ReplicaId,
        mut report: AcceptedReport,
        out: &mut Vec<HomeOutput>,
    ) {
        if let Some(newest) = self.forgotten_rollback(replica, report.rollback) {
            report.accepted.0 = newest;
        }
        let (next_poll, stretch) = (self.next_poll(now, replica), self.poll_interval().0 / ASK_AGAIN.0);
        let in_place = self.app(replica.app).and_then(|app| app.spec.in_place_version());
        let Some(held) = self.mandate_mut(replica, mandate) else { return };
        // Ignore a report from another cluster, a duplicate, or one that a later report has overtaken.
        if held.cluster != *cluster || held.report_order.is_some_and(|latest| report.order <= latest) {
            return;
        }
        held.report_order = Some(report.order);
        let generation = report.accepted.0;
        // A lead that has had no offer in its term may be waiting for one.
        let awaits_offer = stretch > 1 && held.offers.offered_to < Some(report.order.0);
        // The report that shows a withdrawn permission in use must not also end the doubt about it.
        let has_just_stopped = report.run == RunPhase::Waiting && held.phase != Some(RunPhase::Waiting);
        held.withdrawn_at.take_if(|at| now.since(*at) >= ASK_SOON && !has_just_stopped);
        held.note_source(now, report.without_source);
        let is_changing = held.rolling.is_some() || held.withdrawn_at.is_some() || held.follows_source();
        held.in_place.handle_digest(report.order.0, report.in_place_digest);
        let lacks_update = held.in_place.handle_report(report.in_place, in_place);
        held.ask_again = if held.ask_again == BootTime(0) {
            // An offer is due with a newer change. A reply to the previous offer must not delay it.
            BootTime(0)
        } else if is_changing || awaits_offer || lacks_update {
            now + ASK_SOON
        } else if is_available(report.run) {
            held.in_place.poll_time(next_poll, in_place)
        } else {
            now + Micros(ASK_SOON.0 * stretch).min(ASK_AGAIN)
        };
        held.set_phase(now, report.run);
        let is_first_report = held.accepted.is_none();
        if held.accepted.as_ref() != Some(&report.accepted) {
            held.readiness.begin_copy();
        }
        held.readiness.observe(report.run);
        held.leaving = report.leaving;
        held.waits_for = report.waits_for;
        held.uplink.granted = report.uplink;
        if held.accepted.as_ref() != Some(&report.accepted) {
            held.accepted = Some(report.accepted);
            let note = |node: &NodeName| HomeNote::Accepted(replica.clone(), cluster.clone(), node.clone());
            out.extend(held.node().map(note).map(HomeOutput::Note));
        }
        // A later lead that was sent an offer might still use an earlier specification.
        if held.offers.offered_to <= Some(report.order.0) {
            held.confirmed_rollback = report.rollback.or(held.confirmed_rollback);
            self.reset_bounds(replica, mandate, generation, out);
        }
        if let Some(entry) = self.replica_mut(replica) {
            entry.asks_in_last_good &= !is_first_report;
            // A new assignment begins without a rejection, so the last one stands until its version serves.
            entry.rejection = report.rejection.map(Box::new).or(entry.rejection.take());
            entry.rejection.take_if(|it| is_available(report.run) && generation >= it.generation);
        }
        self.note_range_report(now, replica, mandate, report.range);
        if is_available(report.run) {
            self.note_serving(replica, cluster, generation);
        }
        self.note_reported_run(replica, mandate, generation, out);
        if report.run == RunPhase::Finished {
            self.note_finished(replica, generation, out);
        }
    }

    /// Resets a mandate's silence limit and stop grace period once its cluster runs the newest generation.
    /// Earlier offers then no longer apply: the lead and its successors use the current specification.
    fn reset_bounds(
        &mut self,
        replica: &ReplicaId,
        mandate: MandateId,
        generation: u64,
        out: &mut Vec<HomeOutput>,
    ) {
        let Some(app) = self.apps.get(&replica.app) else { return };
        let Some(service) = app.service(&replica.service) else { return };
        let Some(entry) = app.replica(&replica.service, replica.index) else { return };
        let mut mandates = entry.mandate.iter().chain(&entry.lost);
        let Some(held) = mandates.find(|held| held.id == mandate) else { return };
        if app.unconfirmed_rollback(service, held).is_some()
            || !app.is_up_to_date_in(service, &held.cluster, generation)
        {
            return;
        }
        let (limit, grace) = (service.spec.lost_after, service.spec.stop_grace);
        if self
            .mandate_mut(replica, mandate)
            .is_some_and(|held| (held.silence_limit, held.stop_grace) != (limit, grace))
        {
            self.record(HomeRecord::Bounded { replica: replica.clone(), mandate, limit, grace }, out);
        }
    }

    /// Handles a mandate that a cluster has declined (`declined` is its reason) or returned.
    #[allow(clippy::too_many_arguments)]
    pub(super) fn handle_handed_back(
        &mut self,
        now: BootTime,
        cluster: &ClusterName,
        term: Term,
        mandate: MandateId,
        replica: &ReplicaId,
        (declined, checkpoint): (Option<Refusal>, Option<Checkpoint>),
        out: &mut Vec<HomeOutput>,
    ) {
        // If the cluster declined because another application has this name, pause only briefly: the name may
        // become free at any moment.
        let is_name_taken = matches!(declined, Some(Refusal::NameTaken(_)));
        let paused_until = now + if is_name_taken { ASK_SOON } else { self.config.decline_pause };
        // A deletion stopped waiting for this mandate (wrote it off), but its lost cluster has returned it
        // after all.
        if self.written_off.mandates.get(&(replica.clone(), mandate)) == Some(cluster) {
            self.record(HomeRecord::HandedBack { replica: replica.clone(), mandate }, out);
        }
        let Some(held) = self.mandate_mut(replica, mandate) else {
            // A late checkpoint: its node was silent when the mandate was returned. It is valid until the
            // replica is reassigned.
            let entry = self.replica_mut(replica).filter(|entry| entry.newest_held().is_none());
            if entry.is_some_and(|e| e.is_last(mandate) && e.last_cluster.as_ref() == Some(cluster)) {
                self.record_checkpoint(replica, mandate, checkpoint, out);
            } else if self.lacks_checkpoint_of_other_home(replica, mandate) {
                let stale = checkpoint.map(|it| Checkpoint { fresh: false, ..it });
                self.record_checkpoint(replica, mandate, stale, out);
            }
            return;
        };
        // The return is not final if a lead of a later term was sent the offer too.
        if held.cluster != *cluster || !held.offers.on_handed_back(term) {
            return;
        }
        let recalled = held.recalling;
        let was_accepted = held.accepted.is_some();
        let picked_for = held.rolling.map(|pick| pick.generation);
        let generation = held.reported_generation().max(picked_for);
        if recalled && held.node().is_some() {
            self.note_recalled_copy(replica, mandate, cluster);
        }
        // A leader that gives no reason may have obeyed another home's recall.
        let may_be_recalled =
            declined.is_none() && self.app(replica.app).is_some_and(super::App::may_have_other_home);
        let overlooks_data =
            may_be_recalled || self.app(replica.app).is_some_and(|app| app.overlooks_data(replica, mandate));
        let keeps_data = (overlooks_data || !was_accepted)
            && self.replica_mut(replica).is_some_and(|entry| entry.has_data_in(cluster));
        if (may_be_recalled || keeps_data) && !recalled {
            self.before_recall(replica, mandate, out);
        }
        self.owe_missed_orders(replica, mandate);
        self.record_checkpoint(replica, mandate, checkpoint, out);
        self.take_back(replica, mandate, out);
        if let Some(why) = &declined {
            out.push(HomeOutput::Note(HomeNote::HandedBack(
                replica.clone(),
                cluster.clone(),
                why.to_string(),
            )));
        }
        let reason = declined.unwrap_or_else(|| "returned".into());
        if let Some(entry) = self.replica_mut(replica) {
            entry.next_try = now;
            if !recalled {
                entry.asks_in_last_good = false;
                if entry.mandate.is_none() {
                    entry.waiting =
                        Some(super::Unplaced::declined(&reason, format!("{cluster} returned it: {reason}")));
                }
                if !overlooks_data {
                    entry.release_data(cluster, was_accepted);
                }
                entry.declined.insert(cluster.clone(), Decline { paused_until, reason, generation });
                // A pinned replica that is missing does not count as unavailable, so it must keep its slot.
                if entry.pin.is_some() {
                    entry.declined_update = entry.declined_update.max(picked_for);
                }
            }
        }
    }

    /// Returns `true` if a replica without a cluster may have left its latest checkpoint under another home's mandate.
    fn lacks_checkpoint_of_other_home(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        let Some(app) = self.app(replica.app).filter(|app| app.may_have_other_home()) else { return false };
        // With `each`, the other home may have used this index for another place.
        app.service(&replica.service).is_some_and(|service| service.spec.each().is_none())
            && app.replica(&replica.service, replica.index).is_some_and(|entry| {
                let is_older =
                    |(known, _): &(MandateId, Checkpoint)| *known < mandate && !entry.is_last(*known);
                entry.newest_held().is_none() && entry.checkpoint.as_ref().is_none_or(is_older)
            })
    }

    /// Journals the checkpoint returned with a mandate, unless one from a later mandate is known: a lost
    /// cluster may return its mandate after a later holder did.
    fn record_checkpoint(
        &mut self,
        replica: &ReplicaId,
        mandate: MandateId,
        returned: Option<Checkpoint>,
        out: &mut Vec<HomeOutput>,
    ) {
        let (Some(entry), Some(mut checkpoint)) = (self.replica_mut(replica), returned) else { return };
        // If the replica was reassigned in the meantime, it may already have run again.
        let is_last = entry.is_last(mandate);
        checkpoint.fresh &= is_last;
        let candidate = (mandate, checkpoint);
        // Another home's mandate may have a higher number than this home's last.
        if entry.checkpoint.as_ref().is_none_or(|it| (it.0 <= mandate || is_last) && *it != candidate) {
            let (mandate, checkpoint) = candidate;
            self.record(
                HomeRecord::CheckpointReturned { replica: replica.clone(), mandate, checkpoint },
                out,
            );
        }
    }
}
