//! In-place updates at the leader; see [`codeco_protocol::in_place`]. It journals the newest parts that an offer
//! carries, and sends them to each node that lists a copy of the replica until the node acknowledges them.
//!
//! Acknowledgements are not journalled. A new leader sends each update once more, and so does any leader after a
//! node's restart, which may have been an upgrade from a version that ignores updates.

use std::collections::BTreeMap;

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::in_place::{CopyId, InPlaceVersion, UpdateInPlace, UpdatedInPlace};
use codeco_protocol::messages::{ControlMessage, HeldBrief, HeldPhase};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};

use super::mandates::Mandates;
use super::offers::Offer;
use super::{Lead, LeadNote, LeadOutput};

/// Delay before the first retry. It doubles with each further one.
const BACKOFF_MIN: Micros = Micros::from_millis(250);
/// Longest delay for which the leader keeps a timer. Later retries wait for a lease request, so that a node that is
/// unreachable or runs 0.3.0 does not keep the cluster from going idle.
const TIMER_MAX: Micros = Micros::from_secs(4);
const BACKOFF_MAX: Micros = Micros::from_secs(600);
/// Maximum number of updates sent to one node at a time.
const UPDATES_MAX: usize = 64;

/// The delivery of in-place updates to one process of one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Delivery {
    acknowledged: BTreeMap<(ReplicaId, Token), Option<InPlaceVersion>>,
    /// `None` while no update is known to be outstanding.
    retry: Option<Retry>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Retry {
    at: BootTime,
    backoff: Micros,
}

impl Delivery {
    pub(super) fn has_timer(&self) -> bool {
        self.retry.is_some_and(|retry| retry.backoff <= TIMER_MAX)
    }

    fn acknowledge(&mut self, now: BootTime, copy: (ReplicaId, Token), version: Option<InPlaceVersion>) {
        self.acknowledged.insert(copy, version);
        self.retry = Some(Retry { at: now + BACKOFF_MIN, backoff: BACKOFF_MIN });
    }

    /// Returns the updates that are due for the copies that the node has `listed`.
    fn poll<'a>(
        &mut self,
        now: BootTime,
        listed: impl Iterator<Item = &'a HeldBrief>,
        mandates: &Mandates,
    ) -> Vec<UpdateInPlace> {
        let Retry { at, backoff } = self.retry.unwrap_or_default();
        if now < at {
            return Vec::new();
        }
        // Only the acknowledgements of listed copies are kept.
        let mut earlier = std::mem::take(&mut self.acknowledged);
        let mut updates = Vec::new();
        for HeldBrief { replica, token, .. } in listed.filter(|it| it.phase == HeldPhase::Committed) {
            let entry = earlier.remove_entry(&(replica.clone(), *token));
            let acknowledged = entry.as_ref().and_then(|(_, version)| *version);
            self.acknowledged.extend(entry);
            let Some(mandate) = mandates.get(replica) else { continue };
            if acknowledged < mandate.spec.in_place_version() && updates.len() < UPDATES_MAX {
                updates.push(UpdateInPlace {
                    copy: CopyId::new(replica, *token),
                    parts: mandate.spec.in_place_parts(),
                });
            }
        }
        let backoff = Micros(backoff.0 * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
        self.retry = if updates.is_empty() { None } else { Some(Retry { at: now + backoff, backoff }) };
        updates
    }
}

impl Lead {
    /// Completes an offer that names its in-place parts by their digest. Returns `false` if this leader lacks them.
    pub(super) fn restore_omitted_parts(&self, offer: &mut Offer) -> bool {
        if offer.omitted_parts.is_none() {
            return true;
        }
        let known = self.mandates.get(&offer.replica).map(|mandate| mandate.spec.in_place_parts());
        let Some(parts) = known.filter(|parts| parts.digest() == offer.omitted_parts) else { return false };
        offer.spec.set_in_place_parts(parts);
        true
    }

    /// Gives the newer in-place parts to both a known assignment and its offer, whatever their generations are.
    pub(super) fn merge_in_place_parts(&mut self, offer: &mut Offer, out: &mut Vec<LeadOutput>) {
        let Some(known) = self.mandates.get(&offer.replica).map(|mandate| &mandate.spec) else { return };
        let version = known.in_place_version();
        if offer.spec.in_place_version() <= version {
            // A late offer must not undo an update. One of a later generation is not late: a home of 0.3.0 sets no
            // version, and changes these parts by a rollout.
            if version.is_some_and(|version| offer.spec.generation < version.generation) {
                offer.spec.set_in_place_parts(known.in_place_parts());
            }
            return;
        }
        // The rules below are those of the offer's namespace.
        if offer.spec.namespace != known.namespace {
            return;
        }
        if let Some(reason) = self.reason_against_offer(offer) {
            // The refusal of a new generation has its own event.
            if offer.spec.generation <= known.generation {
                out.push(LeadOutput::Note(LeadNote::ChangeRefused(
                    offer.replica.clone(),
                    reason.to_string(),
                )));
            }
            return;
        }
        let Some(mandate) = self.mandates.get_mut(&offer.replica) else { return };
        mandate.spec.set_in_place_parts(offer.spec.in_place_parts());
        let record = mandate.record(&offer.replica);
        self.record(record, out);
        for member in self.members.values_mut().filter(|member| member.held.contains_key(&offer.replica)) {
            member.in_place.retry = Some(Retry::default());
        }
    }

    pub(super) fn handle_updated_in_place(&mut self, now: BootTime, from: NodeId, answer: &UpdatedInPlace) {
        let Some((member, (replica, token))) = self.members.get_mut(&from).zip(answer.copy.read()) else {
            return;
        };
        if member.copy(&replica, token).is_some() {
            member.in_place.acknowledge(now, (replica, token), answer.version);
        }
    }

    /// Sends the updates whose timers have expired.
    pub(super) fn retry_in_place_updates(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let waiting = self.members.iter().filter(|(_, member)| member.in_place.has_timer());
        for node in waiting.map(|(node, _)| *node).collect::<Vec<_>>() {
            self.send_in_place_updates(now, node, out);
        }
    }

    pub(super) fn send_in_place_updates(&mut self, now: BootTime, node: NodeId, out: &mut Vec<LeadOutput>) {
        let Some(member) = self.members.get_mut(&node) else { return };
        let listed = member.predecessors.values().chain(member.held.values());
        for update in member.in_place.poll(now, listed, &self.mandates) {
            self.send(node, ControlMessage::Extension(Extension::of(&update)), out);
        }
    }
}
