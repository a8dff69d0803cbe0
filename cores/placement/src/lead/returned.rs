//! The remains of the mandates that a lead has handed back.
//!
//! A replica that comes back, as after its service was scaled to zero, finds the node of its data here. A home that has
//! missed the hand-back of a job gets the progress of its runs from here, also from a later lead. An entry ends with
//! the history of its mandate.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::messages::Refusal;
use codeco_protocol::run::RunProgress;
use codeco_protocol::token::MandateId;
use codeco_protocol::workload::WorkloadSpec;

use super::offers::Offer;
use super::{HandedBack, Lead, LeadOutput, LeadRecord, Mandate};

/// The mandates that were handed back with data on a node or with a job's progress, without their workloads.
pub(super) type Returned = BTreeMap<ReplicaId, Mandate>;

impl Lead {
    /// Remembers a mandate that is about to be handed back, if it has anything to remember.
    pub(super) fn keep_returned(&mut self, replica: &ReplicaId) {
        let Some(m) = self.mandates.get(replica) else { return };
        let data = m.data.kept_after_hand_back();
        if data.is_none() && m.run_progress().is_none() {
            return;
        }
        // The workload may hold passwords, which must not outlast a deleted application.
        let mut spec = WorkloadSpec {
            containers: Vec::new(),
            pod_spec_json: String::new(),
            settings: Arc::default(),
            checkpoint: None,
            ..m.spec.clone()
        };
        spec.settings_mut().schedule.clone_from(&m.spec.settings.schedule);
        let mut kept = Mandate::new(m.epoch, m.mandate, spec, Vec::new(), m.context.clone(), m.rules.clone());
        kept.data = data.unwrap_or_default();
        kept.holds.finished = m.holds.finished;
        self.returned.insert(replica.clone(), kept);
    }

    /// Returns the last assignment of a replica that was handed back to each of its homes.
    pub(super) fn returns_of(&self, replica: &ReplicaId) -> impl Iterator<Item = &HandedBack> + use<'_> {
        let homes = (replica.clone(), MemberId(0))..=(replica.clone(), MemberId(u128::MAX));
        self.handed_back.range(homes).map(|(_, entry)| entry)
    }

    /// Answers the offer of an assignment that has been handed back. An adopter assumes that the replica's data is in
    /// the cluster of its last assignment, and would wait for that cluster for ever unless it declines.
    pub(super) fn repeat_hand_back(&self, offer: &Offer, out: &mut Vec<LeadOutput>) {
        let Offer { epoch, mandate, replica, spec, .. } = offer;
        let went_to_other_home =
            self.returns_of(replica).any(|it| it.mandate == *mandate && it.epoch.owner != epoch.owner);
        let has_data_here = self.returned.get(replica).is_some_and(|m| m.data.has_node());
        let refusal = (went_to_other_home && spec.local_data().is_some() && !has_data_here)
            .then(|| Refusal::from("it has none of this replica's data"));
        self.send(epoch.owner, self.handed_back_message(replica.clone(), *epoch, *mandate, refusal), out);
    }

    /// Returns the progress with which a job's mandate was handed back.
    pub(super) fn returned_progress(&self, replica: &ReplicaId, mandate: MandateId) -> Option<RunProgress> {
        self.returned.get(replica).filter(|m| m.mandate == mandate)?.run_progress()
    }

    /// Returns `true` if an adopter offers a returned assignment again, but for other sources. The run that the
    /// assignment was returned with is then none of the offered job's.
    pub(super) fn reuses_number(&self, offer: &Offer) -> bool {
        let returned = self.returned.get(&offer.replica);
        returned.is_some_and(|it| it.mandate == offer.mandate && it.spec.needs() != offer.spec.needs())
    }

    /// Forgets the mandates that have left the history.
    pub(super) fn prune_returned(&mut self) {
        let history = &self.handed_back;
        self.returned.retain(|replica, m| history.contains_key(&(replica.clone(), m.epoch.owner)));
    }

    /// Returns the records that reproduce the returned mandates. They come before the history, which then corrects the
    /// entries that they add to it.
    pub(super) fn returned_records(&self) -> impl Iterator<Item = LeadRecord> {
        self.returned.iter().flat_map(|(replica, m)| {
            let finished = m.holds.finished.map(|since| m.finished_record(replica, since));
            let handed_back =
                LeadRecord::HandedBack { replica: replica.clone(), epoch: m.epoch, mandate: m.mandate };
            [Some(m.record(replica)), finished, Some(handed_back)].into_iter().flatten()
        })
    }
}
