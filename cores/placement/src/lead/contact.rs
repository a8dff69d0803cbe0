//! The lead's contact with homes, and the stopping of `fence` replicas whose home is silent for longer than
//! their limit, `lost_after`. A mandate is unconfirmed if the lead knows it only from disk, after the whole
//! cluster may have been off, and its home has not offered it since.
//!
//! The limit is part of the workload's specification, so it reaches a leader that knows a copy only from its
//! node. Changing it therefore causes a rollout.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{MemberId, NodeId, ReplicaId};
use codeco_protocol::messages::{ControlMessage, HeldPhase};
use codeco_protocol::token::{Epoch, MandateId, Term};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::{Lead, LeadNote, LeadOutput, LeadRecord, Mandate};
use crate::rules::Rule;
use crate::rules::attempt::Stage;

/// Maximum interval between two contact requests to a home.
const PAUSE_MAX: Micros = Micros::from_secs(1);
/// Minimum interval between two contact requests to a home.
const PAUSE_MIN: Micros = Micros::from_millis(100);

/// A replica's permission to run, based on contact with its home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RunPermission {
    /// The home has answered recently, or no contact is required.
    Allowed,
    /// The leader or the home is new, and the leader briefly waits for the first answer. Meanwhile it neither
    /// grants nor stops anything.
    Pending,
    /// The home's last answer is too old, or it has not confirmed the mandate since a cold start.
    Expired,
}

/// A replica's contact with a home that no longer manages it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Disowned {
    /// The send time of the last request that the home answered before it said so.
    last_contact: Option<BootTime>,
}

impl Mandate {
    /// Returns the limit that an outdated `fence` copy was started with. It holds until the copy has ended,
    /// whatever the specification that waits to replace it says.
    fn limit_of_copy(&self) -> Option<Micros> {
        let applies = self.placed.fenced && self.is_outdated() && Rule::CopyKeepsItsSilenceLimit.is_enabled();
        self.placed.lost_after.filter(|_| applies)
    }

    /// Returns the silence of the home after which the replica may not run.
    fn silence_limit(&self) -> Option<Micros> {
        let of_spec = self.spec.lost_after.filter(|_| self.spec.partition == PartitionPolicy::Fence);
        of_spec.into_iter().chain(self.limit_of_copy()).min()
    }
}

impl Lead {
    pub(super) fn run_permission(&self, now: BootTime, m: &Mandate) -> RunPermission {
        // An unconfirmed mandate may not run, with one exception: a copy that was started without a lease
        // keeps running, and only its successor waits for confirmation.
        let keeps_running =
            matches!(m.stage, Stage::Held(copy) if !m.placed.fenced || m.is_lease_free(copy.token));
        if m.holds.unconfirmed && !keeps_running {
            return RunPermission::Expired;
        }
        let Some(limit) = m.silence_limit() else { return RunPermission::Allowed };
        let asking_since = self.first_report_at.unwrap_or(now).max(m.holds.rehomed_at);
        match self.last_home_contact(m).map(|at| at + limit) {
            Some(until) if now < until => RunPermission::Allowed,
            // The home has a quarter of a lease for its first answer.
            None if now < asking_since + Micros(self.config.lease.duration.0 / 4) => RunPermission::Pending,
            _ => RunPermission::Expired,
        }
    }

    /// Passes a replica's assignment to another home.
    pub(super) fn change_home(
        &mut self,
        now: BootTime,
        replica: ReplicaId,
        home: Epoch,
        out: &mut Vec<LeadOutput>,
    ) {
        if let Some(m) = self.mandates.get_mut(&replica).filter(|m| m.home.owner != home.owner) {
            (m.holds.rehomed_at, m.holds.disowned) = (now, None);
        }
        self.record(LeadRecord::Rehomed { replica: replica.clone(), home }, out);
        out.push(LeadOutput::Note(LeadNote::Rehomed(replica, home)));
    }

    /// Returns the send time of the last request that a replica's home has answered while it managed the replica.
    #[must_use]
    pub fn last_home_contact(&self, m: &Mandate) -> Option<BootTime> {
        m.holds.disowned.map_or_else(|| self.last_answer_of(m.home.owner), |it| it.last_contact)
    }

    fn last_answer_of(&self, home: MemberId) -> Option<BootTime> {
        // With a limit of zero, `until` is the send time itself.
        self.contacts.get(&home).and_then(|contact| contact.until(Micros(0)))
    }

    /// Returns `true` if `node` holds a copy whose permission to run is pending an answer from its home.
    pub(super) fn awaits_a_home(&self, now: BootTime, node: NodeId) -> bool {
        self.members.get(&node).into_iter().flat_map(|member| member.held.values()).any(|brief| {
            let mandate = self.mandates.get(&brief.replica);
            brief.phase == HeldPhase::Committed
                && mandate.is_some_and(|m| self.run_permission(now, m) == RunPermission::Pending)
        })
    }

    /// Sends contact requests to the homes of replicas that have a `lost_after` limit.
    pub(super) fn send_contact_requests(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let mut homes: BTreeMap<MemberId, Micros> = BTreeMap::new();
        for (_, m) in self.mandates.awake() {
            if let Some(limit) = m.spec.lost_after.into_iter().chain(m.limit_of_copy()).min() {
                let shortest_limit = homes.entry(m.home.owner).or_insert(limit);
                *shortest_limit = (*shortest_limit).min(limit);
            }
        }
        self.contacts.retain(|home, _| homes.contains_key(home));
        for (home, limit) in homes {
            // Ask five times per limit, within the bounds.
            let pause = Micros((limit.0 / 5).clamp(PAUSE_MIN.0, PAUSE_MAX.0));
            let nonce = self.next_nonce;
            if self.contacts.entry(home).or_default().try_request(now, nonce, pause) {
                self.next_nonce += 1;
                // The time that this cluster may need to stop its copies after the limit has passed.
                let allowance = Micros(self.effective_lease().wait_out().0 + self.config.resend.0);
                self.send(home, ControlMessage::Watch { nonce, term: self.term, allowance }, out);
            }
        }
    }

    /// Handles a message from a home other than a contact answer.
    pub(super) fn on_home_message(&mut self, now: BootTime, home: MemberId) {
        if let Some(contact) = self.contacts.get_mut(&home) {
            contact.on_other_message(now, PAUSE_MIN);
        }
    }

    /// Handles a home's answer to a contact request. The mandates in `reassigned`, which the home has given
    /// to other clusters meanwhile, are recalled first.
    pub(super) fn handle_watched(
        &mut self,
        now: BootTime,
        from: MemberId,
        (nonce, term): (u64, Term),
        reassigned: Vec<(ReplicaId, MandateId)>,
        out: &mut Vec<LeadOutput>,
    ) {
        if term != self.term {
            return;
        }
        let mut disowned = BTreeSet::new();
        for (replica, mandate) in reassigned {
            let held = self.mandates.get(&replica);
            if mandate == MandateId::DISOWNED {
                disowned.insert(replica);
            } else if held.is_some_and(|m| m.home.owner == from && m.mandate == mandate && !m.recalled) {
                self.record(LeadRecord::Recalled { replica: replica.clone() }, out);
                self.close_if_unwanted(now, &replica, out);
            }
        }
        let last_contact = self.last_answer_of(from);
        if self.contacts.get_mut(&from).is_some_and(|contact| contact.on_answer(nonce)) {
            // Resume this home's suspended replicas, except those that still need its confirmation.
            self.mandates.for_each_awake(|replica, m| {
                if m.home.owner != from {
                    return;
                }
                if disowned.contains(replica) {
                    m.holds.disowned.get_or_insert(Disowned { last_contact });
                    return;
                }
                m.holds.disowned = None;
                if !m.holds.unconfirmed && std::mem::take(&mut m.holds.suspended) {
                    m.search.next_try = now;
                    out.push(LeadOutput::Note(LeadNote::HomeBack(replica.clone())));
                }
            });
        }
    }

    /// Stops replicas whose home has been silent beyond their limit. Their mandates are kept.
    pub(super) fn suspend_without_contact(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        self.end_suspensions_of_ended_copies(now);
        let expired: Vec<ReplicaId> = self
            .mandates
            .awake()
            // Until the lead is `ready`, a node that has not reported yet may still confirm the mandate.
            .filter(|(_, m)| self.ready || !m.holds.unconfirmed)
            .filter(|(_, m)| !m.holds.suspended && self.run_permission(now, m) == RunPermission::Expired)
            .map(|(replica, _)| replica.clone())
            .collect();
        for replica in expired {
            let Some(m) = self.mandates.get_mut(&replica) else { continue };
            m.holds.suspended = true;
            m.return_to_outgoing_to_stop();
            let has_copy_to_stop = m.stage.close();
            m.placed.next_send = now;
            if m.holds.unconfirmed {
                out.push(LeadOutput::Note(LeadNote::AwaitsHome(replica)));
            } else if has_copy_to_stop {
                out.push(LeadOutput::Note(LeadNote::HomeLost(replica)));
            }
        }
    }

    /// Ends the suspensions that only the limit of a copy has caused, once that copy is gone. The next copy
    /// must be stopped at its own limit.
    fn end_suspensions_of_ended_copies(&mut self, now: BootTime) {
        let suspended = self.mandates.awake().filter(|(_, m)| m.holds.suspended && !m.holds.unconfirmed);
        let allowed = suspended.filter(|(_, m)| self.run_permission(now, m) == RunPermission::Allowed);
        for replica in allowed.map(|(replica, _)| replica.clone()).collect::<Vec<_>>() {
            if let Some(m) = self.mandates.get_mut(&replica) {
                m.holds.suspended = false;
            }
        }
    }

    /// Returns the time at which the next permission to run expires.
    pub(super) fn next_permission_expiry(&self) -> Option<BootTime> {
        let running = self.mandates.awake().filter(|(_, m)| !m.holds.suspended);
        running.filter_map(|(_, m)| Some(self.last_home_contact(m)? + m.silence_limit()?)).min()
    }
}
