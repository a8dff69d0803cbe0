//! Detection of crash loops. A replica that crashes after becoming ready looks healthy between two crashes, so its
//! present phase does not tell whether a wave may pass.
//!
//! Nothing here is journalled: a restarted home begins its soak anew, and so sees the next crashes.

use codeco_protocol::messages::RunPhase;
use codeco_protocol::units::{BootTime, Micros};

use super::policy::Policy;
use crate::lead::is_available;
use crate::rules::Rule;

/// Time within which a copy is ready again after a restart that is not its own fault.
const RECOVERS_WITHIN: Micros = Micros::from_secs(5);

/// The changes of readiness in the reports about one assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::home) struct ReadinessHistory {
    /// True once any copy under this assignment has been ready.
    has_served: bool,
    /// True from the time that autoscaling parks the replica until it is ready again.
    was_parked: bool,
    /// True if the present copy has been ready since its last restart.
    was_ready: bool,
    /// The times that the present copy has become unready after being ready.
    relapses: u32,
}

impl ReadinessHistory {
    /// Notes that the next report is about another copy.
    pub(in crate::home) fn begin_copy(&mut self) {
        *self = Self { has_served: self.has_served, was_parked: self.was_parked, ..Self::default() };
    }

    pub(in crate::home) fn observe(&mut self, phase: RunPhase) {
        if is_available(phase) {
            self.has_served = true;
            // A server is reported as finished while it is parked.
            self.was_parked = phase == RunPhase::Finished;
            self.was_ready = !self.was_parked;
        } else if self.was_ready && matches!(phase, RunPhase::Starting | RunPhase::Failed) {
            self.was_ready = false;
            self.relapses = self.relapses.saturating_add(1);
        }
    }

    pub(in crate::home) fn has_served(self) -> bool {
        self.has_served
    }

    pub(super) fn was_parked(self) -> bool {
        self.was_parked
    }

    /// Returns `true` for a replica that scaling has added or woken, and that has not been ready since.
    pub(super) fn is_added(self) -> bool {
        !self.has_served || self.was_parked
    }

    pub(in crate::home) fn relapses(self) -> u32 {
        self.relapses
    }
}

/// The verdict on a cluster's new copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stability {
    Steady,
    /// A copy has become unready since the last pass, although it may be ready again.
    Relapsed,
    /// A copy has relapsed again and again for the progress deadline, and has not been ready for a whole soak since.
    CrashLooping,
}

/// Relapses without a whole soak between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Streak {
    first_relapse: BootTime,
    last_relapse: BootTime,
    last_unready: BootTime,
}

/// Follows the relapses in one cluster during one rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct CrashLoopDetector {
    relapses: u32,
    streak: Option<Streak>,
}

impl CrashLoopDetector {
    /// Returns `true` if a copy has relapsed more than once or has not recovered, without a whole soak since.
    pub(super) fn is_relapsing(&self) -> bool {
        self.streak.is_some_and(|streak| {
            streak.last_relapse > streak.first_relapse
                || streak.last_unready.since(streak.first_relapse) >= RECOVERS_WITHIN
        })
    }

    /// Keeps repeated relapses in force while scaling has left no copy running, because that time proves nothing.
    /// Returns `true` if there are any.
    pub(super) fn pause(&mut self, now: BootTime) -> bool {
        let is_relapsing = self.is_relapsing();
        if is_relapsing && let Some(streak) = &mut self.streak {
            streak.last_unready = now;
        }
        is_relapsing
    }

    /// `relapses` is the highest count of any one copy, so that restarting the nodes in turn is no crash loop.
    /// `relapsed` counts the copies that have not recovered. One that starts for the first time is no sign of a crash.
    pub(super) fn observe(
        &mut self,
        now: BootTime,
        policy: &Policy,
        relapses: u32,
        relapsed: u32,
    ) -> Stability {
        let has_relapsed = relapses > self.relapses;
        self.relapses = relapses;
        self.streak.take_if(|streak| now.since(streak.last_unready) >= policy.soak);
        if has_relapsed {
            let first_relapse = self.streak.map_or(now, |streak| streak.first_relapse);
            self.streak = Some(Streak { first_relapse, last_relapse: now, last_unready: now });
        } else if let Some(streak) = &mut self.streak
            && relapsed > 0
        {
            streak.last_unready = now;
        }
        let lasted = self.streak.map_or(Micros::ZERO, |it| it.last_relapse.since(it.first_relapse));
        if lasted > Micros::ZERO
            && lasted >= policy.progress_deadline
            && Rule::CrashLoopFailsItsWave.is_enabled()
        {
            Stability::CrashLooping
        } else if has_relapsed {
            Stability::Relapsed
        } else {
            Stability::Steady
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relapses_are_a_crash_loop_only_if_they_last_for_the_deadline_without_a_soak_between_them() {
        let mut policy = Policy::default();
        policy.soak = Micros::from_secs(60);
        policy.progress_deadline = Micros::from_secs(100);
        for (seconds, expected) in [
            ([0, 50, 100], Stability::CrashLooping),
            ([0, 50, 99], Stability::Relapsed),
            ([0, 60, 110], Stability::Relapsed),
        ] {
            let mut detector = CrashLoopDetector::default();
            let verdicts = (1..).zip(seconds).map(|(relapses, second)| {
                detector.observe(BootTime(second * 1_000_000), &policy, relapses, 0)
            });
            assert_eq!(verdicts.collect::<Vec<_>>()[2], expected, "{seconds:?}");
        }
    }
}
