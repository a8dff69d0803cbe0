//! The life cycle of a mandate: offer, acceptance, recall and return.

use std::collections::BTreeSet;

use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::ids::{ClusterName, NodeName, ReplicaId};
use codeco_protocol::messages::{ControlMessage, DrainOutlook, NAME_TAKEN, RunPhase};
use codeco_protocol::token::{MandateId, Term, Token};
use codeco_protocol::units::{BitsPerSecond, BootTime, Micros};

use super::{ClusterFacts, Home, HomeNote, HomeOutput, HomeRecord, Scope};
use crate::lead::is_available;

/// Interval for repeating an accepted offer. A lead reports a replica's move only once, and that message may
/// be lost.
const ASK_AGAIN: Micros = Micros::from_secs(10);
/// The shorter interval used while waiting for an answer, or for a copy to become ready.
const ASK_SOON: Micros = Micros::from_secs(1);

/// A lead's report on a copy.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct AcceptedReport {
    pub(super) accepted: (u64, NodeName, Token),
    pub(super) run: RunPhase,
    pub(super) leaving: DrainOutlook,
    /// Position of the report in the leads' order: the term, and the sequence number within it.
    pub(super) order: (Term, u64),
    pub(super) uplink: BitsPerSecond,
}

impl Home {
    /// Updates the known clusters. A cluster that is reachable again or has a new lead is asked about its
    /// copies at once, because its reports in the meantime were lost.
    pub(super) fn handle_clusters(&mut self, now: BootTime, list: Vec<ClusterFacts>) {
        let before = std::mem::take(&mut self.clusters);
        self.clusters = list.into_iter().map(|facts| (facts.name.clone(), facts)).collect();
        let is_back = |facts: &&ClusterFacts| {
            let known = before.get(&facts.name);
            facts.reachable && known.is_none_or(|known| !known.reachable || known.term < facts.term)
        };
        let back: BTreeSet<&ClusterName> = self.clusters.values().filter(is_back).map(|f| &f.name).collect();
        if back.is_empty() {
            return;
        }
        let replicas = self.apps.values_mut().flat_map(|app| app.replicas.values_mut());
        for held in replicas.flat_map(|replica| replica.mandate.iter_mut().chain(&mut replica.lost)) {
            if back.contains(&held.cluster) {
                held.ask_again = held.ask_again.min(now);
            }
        }
    }

    /// Resends unanswered offers to the current lead, and recalls until the mandate is returned. For messages
    /// sent too recently, schedules the next pass for just after they become due.
    pub(super) fn repeat_offers(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        let mut due = Vec::new();
        let soonest = now + Micros(self.config.resend.0 / 6);
        for (uid, app) in self.apps.range(scope).filter(|(_, app)| !app.is_awaiting_keepers()) {
            for ((service, index), replica) in &app.replicas {
                for held in replica.mandate.iter().chain(&replica.lost) {
                    let answered = held.accepted.is_some();
                    if !(held.recalling || !answered || held.ask_again <= now) {
                        continue;
                    }
                    if held.next_send > now {
                        self.next_full_pass = self.next_full_pass.min(held.next_send.max(soonest));
                        continue;
                    }
                    due.push((ReplicaId { app: *uid, service: service.clone(), index: *index }, held.id));
                }
            }
        }
        for (replica, mandate) in due {
            self.send_offer_or_recall(now, &replica, mandate, out);
        }
    }

    fn send_offer_or_recall(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        mandate: MandateId,
        out: &mut Vec<HomeOutput>,
    ) {
        let resend = self.config.resend;
        let Some(held) = self.mandate_mut(replica, mandate) else { return };
        held.next_send = now + resend;
        held.ask_again = now + ASK_SOON;
        let (cluster, recalling, offered_to) = (held.cluster.clone(), held.recalling, held.rule.offered_to);
        let (held_limit, held_grace) = (held.limit, held.grace);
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
            out.push(HomeOutput::Send { to: lead, message });
            return;
        }
        let Some(service) = app.spec.services.iter().find(|s| s.name == replica.service) else { return };
        let lost = app
            .replica(&replica.service, replica.index)
            .is_some_and(|r| r.lost.iter().any(|l| l.id == mandate));
        // Only the current mandate's copy may be replaced; the offer for a lost mandate just asks for its
        // state.
        let (replace, replaces) = if lost { Default::default() } else { self.replace_permission(replica) };
        let mut spec = service.spec.clone();
        let node =
            app.replica(&replica.service, replica.index).and_then(|entry| entry.pin.as_ref()?.target().1);
        spec.choose_values(cluster.as_str(), node.map(NodeName::as_str));
        spec.add_receiver_variables(&service.name, &app.spec.context.channels);
        if let Some((with, left)) =
            app.replica(&replica.service, replica.index).and_then(|r| r.checkpoint.clone())
        {
            // The checkpoint is fresh only for the very next mandate: a copy may have run under one in
            // between.
            let fresh = left.fresh && mandate.0.checked_sub(1) == Some(with.0);
            spec.set_checkpoint(&Checkpoint { fresh, ..left });
        }
        let message = ControlMessage::Offer {
            term,
            epoch,
            mandate,
            replica: replica.clone(),
            spec,
            node_selector: app.selector(service, replica.index),
            context: app.spec.context.clone(),
            replace,
            replaces,
            rules: self.rules_for(app, &(replica.service.clone(), replica.index), service, facts),
        };
        let (limit, grace) = (service.spec.lost_after, service.spec.stop_grace);
        let bounded = (held_limit, held_grace);
        // Keep the longest limit that the cluster may have received; the first offer sets it.
        let longest = match (offered_to.filter(|term| *term != Term::default()), held_limit, limit) {
            (None, ..) => limit,
            (Some(_), Some(a), Some(b)) => Some(a.max(b)),
            _ => None,
        };
        if bounded != (longest, held_grace.max(grace)) {
            let (limit, grace) = (longest, held_grace.max(grace));
            self.record(HomeRecord::Bounded { replica: replica.clone(), mandate, limit, grace }, out);
        }
        if offered_to.is_none_or(|highest| highest < term) {
            // The offered term must survive a crash, so that an older lead's answer is still ignored
            // afterwards.
            self.record(HomeRecord::Offered { replica: replica.clone(), mandate, term }, out);
        }
        out.push(HomeOutput::Send { to: lead, message });
    }

    /// Frees a replica for another cluster, if the model-checked mandate rule allows it.
    fn take_back(&mut self, replica: &ReplicaId, mandate: MandateId, out: &mut Vec<HomeOutput>) -> bool {
        let may = self.mandate_mut(replica, mandate).is_some_and(|held| held.rule.may_go_elsewhere());
        if may {
            self.record(HomeRecord::HandedBack { replica: replica.clone(), mandate }, out);
        }
        may
    }

    pub(super) fn handle_accepted(
        &mut self,
        now: BootTime,
        cluster: &ClusterName,
        mandate: MandateId,
        replica: &ReplicaId,
        answer: AcceptedReport,
        out: &mut Vec<HomeOutput>,
    ) {
        let Some(held) = self.mandate_mut(replica, mandate) else { return };
        if held.cluster != *cluster || held.report_order.is_some_and(|told| answer.order < told) {
            return;
        }
        held.report_order = Some(answer.order);
        let generation = answer.accepted.0;
        let awaited = held.rolling.is_some() || !is_available(answer.run);
        held.ask_again = now + if awaited { ASK_SOON } else { ASK_AGAIN };
        held.run = Some(answer.run);
        held.leaving = answer.leaving;
        held.uplink.granted = answer.uplink;
        if held.accepted.as_ref() != Some(&answer.accepted) {
            held.accepted = Some(answer.accepted);
            let note = |node: &NodeName| HomeNote::Accepted(replica.clone(), cluster.clone(), node.clone());
            out.extend(held.node().map(note).map(HomeOutput::Note));
        }
        if held.rule.offered_to <= Some(answer.order.0) {
            self.reset_bounds(replica, mandate, generation, out);
        }
        if answer.run == RunPhase::Finished {
            self.note_finished(replica, generation, out);
        }
    }

    /// Resets a mandate's `limit` and `grace` once its cluster runs the newest generation. Earlier offers
    /// then no longer apply: the lead and its successors use the current specification.
    fn reset_bounds(
        &mut self,
        replica: &ReplicaId,
        mandate: MandateId,
        generation: u64,
        out: &mut Vec<HomeOutput>,
    ) {
        let services = self.apps.get(&replica.app).map_or(&[][..], |app| app.spec.services.as_slice());
        let Some(service) = services.iter().find(|s| s.name == replica.service) else { return };
        if generation < service.spec.generation {
            return;
        }
        let (limit, grace) = (service.spec.lost_after, service.spec.stop_grace);
        if self.mandate_mut(replica, mandate).is_some_and(|held| (held.limit, held.grace) != (limit, grace)) {
            self.record(HomeRecord::Bounded { replica: replica.clone(), mandate, limit, grace }, out);
        }
    }

    #[allow(clippy::too_many_arguments)]
    pub(super) fn handle_handed_back(
        &mut self,
        now: BootTime,
        cluster: &ClusterName,
        term: Term,
        mandate: MandateId,
        replica: &ReplicaId,
        (declined, left): (Option<String>, Option<Checkpoint>),
        out: &mut Vec<HomeOutput>,
    ) {
        // A name may become free at any moment, and the next bids will show it, so pause only briefly.
        let is_taken = declined.as_ref().is_some_and(|why| why.starts_with(NAME_TAKEN));
        let pause = now + if is_taken { ASK_SOON } else { self.config.decline_pause };
        if self.written_off.mandates.get(&(replica.clone(), mandate)) == Some(cluster) {
            self.record(HomeRecord::HandedBack { replica: replica.clone(), mandate }, out);
        }
        let Some(held) = self.mandate_mut(replica, mandate) else {
            // A late checkpoint: its node was silent when the mandate was returned. It is valid until the
            // replica is reassigned.
            let entry = self.replica_mut(replica).filter(|entry| entry.newest().is_none());
            if entry.is_some_and(|e| e.is_last(mandate) && e.last_cluster.as_ref() == Some(cluster)) {
                self.record_checkpoint(replica, mandate, left, out);
            }
            return;
        };
        if held.cluster != *cluster || !held.rule.on_handed_back(term) {
            return;
        }
        let recalled = held.recalling;
        self.record_checkpoint(replica, mandate, left, out);
        self.take_back(replica, mandate, out);
        let why = declined.unwrap_or_else(|| "returned".into());
        out.push(HomeOutput::Note(HomeNote::HandedBack(replica.clone(), cluster.clone(), why.clone())));
        if let Some(entry) = self.replica_mut(replica) {
            entry.next_try = now;
            if !recalled {
                if entry.mandate.is_none() {
                    entry.waiting = Some(format!("{cluster} gave it back: {why}"));
                }
                entry.declined.insert(cluster.clone(), (pause, why));
            }
        }
    }

    /// Journals the checkpoint returned with a mandate, unless one from a later mandate is known: a lost
    /// cluster may return its mandate after a later holder did.
    fn record_checkpoint(
        &mut self,
        replica: &ReplicaId,
        mandate: MandateId,
        left: Option<Checkpoint>,
        out: &mut Vec<HomeOutput>,
    ) {
        let (Some(entry), Some(mut checkpoint)) = (self.replica_mut(replica), left) else { return };
        // If the replica was reassigned in the meantime, it may already have run again.
        checkpoint.fresh &= entry.is_last(mandate);
        let left = (mandate, checkpoint);
        if entry.checkpoint.as_ref().is_none_or(|known| known.0 <= mandate && *known != left) {
            let (mandate, checkpoint) = left;
            self.record(
                HomeRecord::CheckpointReturned { replica: replica.clone(), mandate, checkpoint },
                out,
            );
        }
    }
}
