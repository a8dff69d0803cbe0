//! Habits: short sequences of orders that people repeat, with the pauses between them.
//!
//! Some faults need three orders in a row, each at the right moment, and then calm. Among twenty kinds of orders at
//! random times that happens in one run of thousands. So some runs keep to one habit. Their places and delays
//! are drawn like all others, and so is their manifest, until it has the few fields that the habit is about.

use codeco_protocol::api::{CodecoApp, Partition, Restart};

use super::changes::{add_replica, make_crashing, make_per_source};
use super::{Change, Dice, Focus, Order, Variety};

/// One step of a habit.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Step {
    Give(Order),
    Make(Change),
    /// Every cluster loses its way to the homes.
    CutOff,
    Edit(fn(&mut CodecoApp)),
    Wait,
}

/// The time from one step to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pause {
    /// The copies that were told to stop are still there.
    Moment,
    /// The leads have heard of the step, and a rollout is in its first wave.
    Short,
    /// The fleet has usually come to rest.
    Long,
}

impl Pause {
    /// Draws the pause's length in microseconds.
    pub(crate) fn draw(self, rng: &mut fastrand::Rng) -> u64 {
        match self {
            Self::Moment => rng.u64(50_000..500_000),
            Self::Short => rng.u64(600_000..2_000_000),
            Self::Long => rng.u64(4_500_000..7_000_000),
        }
    }
}

/// The sequence that the people of one run repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Habit {
    /// A drain is taken back at once.
    Reopening,
    /// The fleet gets new rules while it is at rest.
    Ruling,
    /// A change is rolled back, and its settings are tidied up.
    Withdrawing(Change),
    /// A selector that matches no place is applied without waves, and rolled back.
    Slipping,
    /// A controller repeats a bad version.
    Insisting,
    /// The clusters are cut off while another partition policy is on its way.
    Stranding,
    /// A version that never becomes ready is left in place, and this order is given twice.
    Neglecting(Order),
    /// A crash-looping version is rolled out in waves, and left in place.
    Crashing,
    /// Replicas are added all through a staged rollout, as by an autoscaler.
    Growing,
    /// A service with waves is changed to `each: source`.
    Regrouping,
}

impl Habit {
    /// Draws the habit of a run, if it has one.
    pub(crate) fn draw(focus: Focus, variety: Variety, rng: &mut fastrand::Rng) -> Option<Self> {
        let habits: &[Self] = match focus {
            Focus::Places if variety == Variety::Overridden => {
                &[Self::Slipping, Self::Slipping, Self::Withdrawing(Change::Override)]
            }
            Focus::Places => &[Self::Reopening, Self::Ruling],
            Focus::Waves => &[
                Self::Withdrawing(Change::Policy),
                Self::Withdrawing(Change::BadVersion),
                Self::Insisting,
                Self::Stranding,
            ],
            Focus::Anything | Focus::Jobs | Focus::Data => return None,
        };
        rng.chance(50).then(|| rng.pick(habits))
    }

    /// Returns `true` if a manifest has the fields without which the habit would be idle.
    pub(crate) fn suits(self, manifest: &CodecoApp) -> bool {
        let Some(placement) = &manifest.spec.placement else { return false };
        let rules = placement.rules_for(&manifest.spec.services[0].service_name);
        let is_fenced = rules.partition_policy == Some(Partition::Fence);
        let pod = &manifest.spec.services[0].pod_spec;
        let is_plain_server = manifest.spec.services.len() == 1
            && matches!(pod.restart_policy, None | Some(Restart::Always))
            && !pod.has_state();
        match (self, &placement.rollout) {
            (Self::Reopening | Self::Ruling, _) => true,
            (Self::Neglecting(_), _) => is_plain_server && rules.replicas > Some(1),
            (Self::Crashing, rollout) => is_plain_server && rollout.is_some(),
            (Self::Growing, rollout) => is_plain_server && rollout.is_some() && rules.replicas > Some(1),
            (Self::Regrouping, rollout) => is_plain_server && rollout.is_some() && rules.needs.is_none(),
            (Self::Slipping, rollout) => rules.each.is_some() && rollout.is_none(),
            (Self::Stranding, _) => is_fenced && rules.lost_after.is_some(),
            (Self::Withdrawing(Change::Policy), Some(_)) => is_fenced,
            (Self::Withdrawing(_), Some(_)) => rules.each.is_some(),
            (Self::Insisting, Some(rollout)) => rollout.auto_rollback == Some(true),
            (Self::Withdrawing(_) | Self::Insisting, None) => false,
        }
    }

    /// Returns the step at `position`, and the pause after it. The steps repeat.
    pub(crate) fn step(self, position: usize) -> (Step, Pause) {
        use Pause::{Long, Moment, Short};
        use Step::{CutOff, Edit, Give, Make, Wait};
        let steps: &[(Step, Pause)] = match self {
            Self::Reopening => &[(Give(Order::DrainCluster), Moment), (Give(Order::UncordonCluster), Short)],
            Self::Ruling => &[(Give(Order::SetRules), Long)],
            Self::Withdrawing(change) => {
                &[(Make(change), Short), (Give(Order::Rollback), Long), (Give(Order::ChangeSettings), Long)]
            }
            Self::Slipping => &[(Make(Change::Slip), Short), (Give(Order::Rollback), Long)],
            Self::Insisting => &[
                (Make(Change::BadVersion), Long),
                (Give(Order::Reapply), Short),
                (Give(Order::Reapply), Short),
                (Make(Change::Version), Long),
            ],
            Self::Stranding => &[(Make(Change::Policy), Short), (CutOff, Long)],
            Self::Neglecting(order) => match position {
                0 => &[(Make(Change::BadVersion), Long)],
                1 | 3 => &[(Give(order), Long)],
                _ => &[(Wait, Long)],
            },
            Self::Crashing if position == 0 => &[(Edit(make_crashing), Long)],
            Self::Growing if position == 0 => &[(Make(Change::Version), Short)],
            Self::Growing if position < 6 => &[(Edit(add_replica), Short)],
            Self::Regrouping if position == 0 => &[(Edit(make_per_source), Long)],
            Self::Crashing | Self::Growing | Self::Regrouping => &[(Wait, Long)],
        };
        steps[position % steps.len()]
    }
}
