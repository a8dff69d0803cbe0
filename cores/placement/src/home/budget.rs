//! The disruption budget of a group of replicas. `rollout.rs` counts their copies, and the budget then decides which
//! of them may be replaced.
//!
//! Each pick takes a *slot*. There are `max_unavailable` slots, at least one. A slot that may never be freed does not
//! hold up the one thing that could help: a stuck update blocks no drain, and a pick that waits for a broken copy does
//! not block its repair.

use codeco_protocol::token::MandateId;
use codeco_protocol::workload::PartitionPolicy;

use super::waves::KEEP_VERSION;
use super::{Pick, RolloutWait, ServiceSpec};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    Serving,
    /// The copy may serve soon without any help, as after a failover.
    Starting,
    /// Like `Starting`, in the last good version.
    StartingLastGood,
    /// The copy has failed, is stuck or has no node.
    Broken,
}

/// A replica to be replaced.
#[derive(Clone, Copy)]
pub(super) struct Candidate {
    pub(super) index: u32,
    pub(super) mandate: MandateId,
    pub(super) pick: Option<Pick>,
    /// The generation for its pick.
    pub(super) generation: u64,
    pub(super) health: Health,
    /// True if the copy is a job that has ended, so that stopping it costs nothing.
    pub(super) has_ended: bool,
    /// True if the copy is to be updated; false if it only has to leave its node or cluster.
    pub(super) is_outdated: bool,
    pub(super) is_to_move: bool,
}

/// A copy of the newest generation that is starting or has failed.
pub(super) struct Unproven {
    pub(super) index: u32,
    pub(super) is_picked: bool,
}

/// A slot that is taken.
#[derive(Clone, Copy, Default)]
pub(super) struct Slot {
    /// The index of its replica, if that moves in the version that it has.
    pub(super) moving: Option<u32>,
    /// True if its update may never end.
    pub(super) is_stuck: bool,
    /// True if perhaps only the repair of a broken copy can free it.
    pub(super) awaits_repair: bool,
}

/// The state of the replicas that share one disruption budget.
#[derive(Default)]
pub(super) struct Budget {
    pub(super) slots: Vec<Slot>,
    /// Number of replicas that are not known to be serving, or are permitted to stop.
    pub(super) unavailable: u32,
    pub(super) unproven: Vec<Unproven>,
    /// True if a copy of the newest generation is serving.
    pub(super) is_proven: bool,
    pub(super) candidates: Vec<Candidate>,
    /// The replicas to take from their deselected places.
    pub(super) removals: Vec<u32>,
}

impl Budget {
    /// Returns a candidate's pick and charges it to the budget, or the reason why it gets none. With `has_failed`, no
    /// serving copy stops for an update.
    pub(super) fn try_pick(
        &mut self,
        service: &ServiceSpec,
        candidate: &Candidate,
        has_failed: bool,
    ) -> Result<Pick, RolloutWait> {
        let is_serving = candidate.health == Health::Serving;
        let must_overlap = has_failed && candidate.is_outdated && is_serving;
        let was_stopping_first = candidate.pick.is_some_and(|pick| pick.stop_first);
        let counts_as_unavailable = was_stopping_first || !is_serving;
        let others_unavailable = self.unavailable - u32::from(counts_as_unavailable);
        let may_stop = candidate.has_ended || (!must_overlap && others_unavailable < service.max_unavailable);
        // Without a budget no pick may ever stop first, whatever is repaired.
        let is_repair =
            candidate.has_ended || (candidate.health == Health::Broken && service.max_unavailable > 0);
        let holds_up_update = |slot: &Slot| !(is_repair && slot.awaits_repair);
        match candidate.pick {
            // A move may have got its slot beside a stuck update, and must not turn into a second one.
            Some(pick) if pick.generation == KEEP_VERSION && candidate.is_outdated => {
                self.check_slot_for_update(service, |slot| slot.moving.is_none() && holds_up_update(slot))?;
                if let Some(own) = self.slots.iter_mut().find(|slot| slot.moving == Some(candidate.index)) {
                    own.moving = None;
                }
            }
            Some(_) => {}
            None => {
                // The newest version is trusted if one of its copies serves and none is starting or has failed.
                let is_trusted = self.is_proven && self.unproven.is_empty();
                if candidate.is_outdated && (is_serving || !is_trusted) {
                    self.check_slot_for_update(service, holds_up_update)?;
                } else if is_serving && self.free_slots(service, |slot| !slot.is_stuck) == 0 {
                    return Err(RolloutWait::Slot);
                }
                // The copy may just be starting in the last good version.
                if has_failed && candidate.is_outdated && !is_serving {
                    return Err(RolloutWait::Retry);
                }
                // It would be stopped first, whereas a serving copy may overlap with the unproven version.
                if candidate.is_outdated && candidate.health == Health::StartingLastGood && !is_trusted {
                    return Err(RolloutWait::Start);
                }
                // A `fence` copy cannot overlap with its replacement.
                if is_serving && service.spec.partition == PartitionPolicy::Fence && !may_stop {
                    return Err(if must_overlap { RolloutWait::Retry } else { RolloutWait::Budget });
                }
                self.slots.push(Slot::default());
            }
        }
        // A serving copy counts as unavailable from the moment it is first permitted to stop.
        if may_stop && !counts_as_unavailable {
            self.unavailable += 1;
        }
        let keeps_permission = was_stopping_first && !must_overlap;
        Ok(Pick { generation: candidate.generation, stop_first: keeps_permission || may_stop })
    }

    /// Takes a slot for the removal of a replica from its deselected place.
    pub(super) fn try_removal(&mut self, service: &ServiceSpec) -> Result<(), RolloutWait> {
        self.check_slot_for_update(service, |_| true)?;
        self.slots.push(Slot::default());
        Ok(())
    }

    fn free_slots(&self, service: &ServiceSpec, counts: impl Fn(&Slot) -> bool) -> usize {
        let all = service.max_unavailable.max(1) as usize;
        all - self.slots.iter().filter(|slot| counts(slot)).take(all).count()
    }

    /// A new copy that is no longer picked has served once and relapsed. It takes a slot from updates, but not from
    /// drains.
    fn check_slot_for_update(
        &self,
        service: &ServiceSpec,
        counts: impl Fn(&Slot) -> bool,
    ) -> Result<(), RolloutWait> {
        match self.free_slots(service, counts) {
            0 => Err(RolloutWait::Slot),
            free if self.unproven.iter().filter(|copy| !copy.is_picked).count() >= free => {
                Err(RolloutWait::Relapse)
            }
            _ => Ok(()),
        }
    }
}
