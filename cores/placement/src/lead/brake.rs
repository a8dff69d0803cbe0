//! The lead's brake, which engages when most nodes of its cluster go missing at once.
//!
//! While it is engaged, replicas whose copies are on missing nodes wait for those nodes. Everything else
//! continues: new replicas are placed, a copy that ended on a reachable node is replaced, and copies that
//! still run on a returning node are kept. If a node returns without its copy, the replica is placed again at
//! once.

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::units::{BootTime, Micros};

use super::rest::NodeRest;
use super::{Lead, LeadNote, LeadOutput, LeadRecord, Mandate, Member};
use crate::ranking::score;
use crate::rules::attempt::Stage;
use crate::rules::brake::{BRAKE_WINDOW, BrakeChange, Missing};

/// The reason the brake cannot be released. The state is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrakeError {
    /// The brake is not engaged.
    #[error("its circuit breaker is not open")]
    NotEngaged,
    /// This lead may not decide now.
    #[error("this leader is not in charge now")]
    NotLeading,
}

/// The status of an engaged brake, for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrakeState {
    /// The time it engaged.
    pub since: BootTime,
    /// The number of missing nodes, and of all nodes that the brake counts.
    pub missing: Missing,
    /// Replicas that wait for their nodes.
    pub held: usize,
}

impl Member {
    /// Returns the time of the last message from the node or the last lease grant to it, whichever is later.
    pub(super) fn last_contact(&self) -> BootTime {
        self.last_report
            .map_or(self.lease.last_answer(), |reported_at| reported_at.max(self.lease.last_answer()))
    }

    /// Returns `true` if the node is lost, or has been silent for half the wait-out time and does not rest.
    fn is_missing(&self, now: BootTime, wait_out: Micros) -> bool {
        let is_excused = match self.rest {
            NodeRest::Awake => false,
            NodeRest::Resting { .. } => true,
            NodeRest::Called { missing_at, .. } => now < missing_at,
        };
        self.lost || (!is_excused && now.since(self.last_contact()).0 >= wait_out.0 / 2)
    }
}

impl Mandate {
    /// Returns `true` if the replica must wait for its missing node while the brake is engaged.
    pub(super) fn waits_for_its_node(&self) -> bool {
        self.holds.on_missing_node && !self.recalled && !self.needs_no_copy() && self.stage == Stage::Idle
    }
}

impl Lead {
    /// Engages or releases the brake. Runs after nodes are waited out and before any replica is placed.
    ///
    /// Nodes that were cut off at the same moment lose their leases at different times. So once the first
    /// node is lost, any node that has been silent for half the wait-out time also counts as missing.
    pub(super) fn update_brake(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let wait_out = self.config.pace().wait_out();
        let is_missing = |member: &Member| member.is_missing(now, wait_out);
        // `BRAKE_WINDOW` is the time within which losses count as one failure.
        let is_long_lost = |member: &Member| {
            member.lost && member.lost_since.is_some_and(|since| now.since(since) >= BRAKE_WINDOW)
        };
        let counted = || self.members.iter().filter(|(node, _)| !self.excluded_from_brake.contains(node));
        let missing =
            Missing { silent: counted().filter(|(_, m)| is_missing(m)).count(), total: counted().count() };
        let any_lost = counted().any(|(_, m)| m.lost);
        let long_lost: Vec<NodeId> =
            counted().filter(|(_, m)| is_long_lost(m)).map(|(node, _)| *node).collect();
        match self.brake.update(now, missing, any_lost, wait_out) {
            Some(BrakeChange::Engaged) => out.push(LeadOutput::Note(LeadNote::BrakeEngaged(missing))),
            Some(BrakeChange::Released) => {
                self.resume_held_replicas(now);
                out.push(LeadOutput::Note(LeadNote::BrakeReleased { by_operator: false }));
            }
            None => {}
        }
        // Nodes that were lost long ago stop counting, so that separate failures do not add up to a majority.
        if !self.brake.is_engaged() {
            for node in long_lost {
                // The field `out: true` excludes the node; the argument `out` is the list of outputs.
                self.record(LeadRecord::ExcludedFromBrake { node, out: true }, out);
            }
        }
    }

    /// Makes the brake count a node again after it has returned.
    pub(super) fn include_in_brake(&mut self, node: NodeId, out: &mut Vec<LeadOutput>) {
        if self.excluded_from_brake.contains(&node) {
            // The field `out: false` ends the exclusion.
            self.record(LeadRecord::ExcludedFromBrake { node, out: false }, out);
        }
    }

    /// Returns `true` if the brake allows placing this replica now.
    pub(super) fn may_move(&self, m: &Mandate) -> bool {
        !(self.brake.is_engaged() && m.waits_for_its_node())
    }

    /// Reports, once per replica, that the brake is holding it and why.
    pub(super) fn report_held_by_brake(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let Some((_, Missing { silent, total })) = self.brake.engaged() else { return };
        // Mandates that are not awake need no work, so none of them waits.
        let held: Vec<ReplicaId> = self
            .mandates
            .awake()
            .filter(|(_, m)| m.waits_for_its_node() && !m.holds.brake_reported)
            .map(|(replica, _)| replica.clone())
            .collect();
        if held.is_empty() {
            return;
        }
        let scale = self.score_scale(std::iter::empty());
        for replica in held {
            let Some(m) = self.mandates.get(&replica) else { continue };
            // The nodes are ranked only to fill the decision record for `explain`.
            let sites = self.sites(now, &m.node_request(&replica, &m.search.refused));
            let ranking = score::rank_nodes(
                &sites,
                &m.spec.resources,
                &m.node_selector,
                super::placing::weighing(&m.context),
                &scale,
            );
            let why = format!(
                "the circuit breaker is open: {silent} of {total} nodes became unreachable at once, and the \
                 replica waits for its node; `codeco brake release {}` reschedules it",
                self.config.cluster
            );
            let mut decision = self.decision(&replica, ranking, None, None);
            decision.cause = why.clone();
            if let Some(m) = self.mandates.get_mut(&replica) {
                m.holds.brake_reported = true;
            }
            out.push(LeadOutput::Decided(Box::new(decision)));
            out.push(LeadOutput::Note(LeadNote::Unplaceable(replica, why)));
        }
    }

    /// Releases the brake at an operator's request. The missing nodes are no longer counted, and their
    /// replicas are placed elsewhere. Returns the number of those replicas.
    ///
    /// # Errors
    /// [`BrakeError`].
    pub fn release_brake(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) -> Result<usize, BrakeError> {
        if !self.may_act(now) {
            return Err(BrakeError::NotLeading);
        }
        if !self.brake.release() {
            return Err(BrakeError::NotEngaged);
        }
        let wait_out = self.config.pace().wait_out();
        let missing: Vec<NodeId> = self
            .members
            .iter()
            .filter(|(node, m)| !self.excluded_from_brake.contains(node) && m.is_missing(now, wait_out))
            .map(|(node, _)| *node)
            .collect();
        for node in missing {
            self.record(LeadRecord::ExcludedFromBrake { node, out: true }, out);
        }
        let held = self.resume_held_replicas(now);
        out.push(LeadOutput::Note(LeadNote::BrakeReleased { by_operator: true }));
        Ok(held)
    }

    /// Makes the replicas held by the brake due for placement. Returns their number.
    fn resume_held_replicas(&mut self, now: BootTime) -> usize {
        let mut held = 0;
        self.mandates.for_each_awake(|_, m| {
            // The last decision names the brake, so a replica that still finds no node needs a new one.
            if std::mem::take(&mut m.holds.brake_reported) {
                m.search.unplaceable_reported = false;
            }
            if m.waits_for_its_node() {
                held += 1;
                m.search.next_try = now;
            }
        });
        held
    }

    /// Excludes all other nodes from the brake's count until they report again. Used when an operator
    /// declares most of the cluster gone.
    pub(crate) fn exclude_others_from_brake(&mut self) {
        self.brake.release();
        self.excluded_from_brake =
            self.members.keys().copied().filter(|node| *node != self.config.id).collect();
    }

    /// The brake, if it is engaged.
    #[must_use]
    pub fn brake(&self) -> Option<BrakeState> {
        let (since, missing) = self.brake.engaged()?;
        let held = self.mandates.awake().filter(|(_, m)| m.waits_for_its_node()).count();
        Some(BrakeState { since, missing, held })
    }
}
