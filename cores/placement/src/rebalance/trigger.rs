//! Decides when a cluster searches for a better placement on its own, and which results are worth moving for.
//!
//! A move is never free, and a placement that is better now may be worse in a minute. So a cluster *checks*
//! its placement once per period, but searches only while it is stable. It limits its moves per hour, and
//! moves only after two consecutive searches find it worthwhile. The longer it finds nothing, the less often
//! it searches.

use codeco_protocol::units::{BootTime, Micros};

use super::{Plan, Survey};
use crate::ranking::advice::Peak;
use crate::ranking::score_scale::SAFETY_SHARE;

/// Initial interval between routine (non-urgent) searches, in checks.
const ROUTINE_INTERVAL: u32 = 8;
/// Maximum interval between routine searches, in checks.
const ROUTINE_INTERVAL_MAX: u32 = 128;
/// Minimum gain per move, beyond the move's own cost, as a share of the average cost per replica.
const MARGIN: f64 = 0.25;
/// Share of the hourly move budget that may be spent at once.
const BURST_SHARE: f64 = 0.25;
/// Number of check periods without a lost node before a search: a briefly partitioned node may return.
const STABLE_PERIODS: u64 = 2;
const MICROS_PER_HOUR: f64 = 3.6e9;

/// The reason for a rebalancing search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// A node's reservations or its forecast load exceed the safe share.
    Load,
    /// The delay between a channel's replicas exceeds its limit.
    Delay,
    /// A routine search is due.
    Time,
}

/// The outcome of a rebalancing search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RebalanceOutcome {
    /// No move is worthwhile.
    NoGain,
    /// Moves are worthwhile, if the next search confirms it.
    Unconfirmed,
    /// The plan should be carried out.
    Move,
}

/// Schedules a cluster's automatic rebalancing and limits its moves.
#[derive(Debug, Clone, PartialEq)]
pub struct RebalanceTrigger {
    /// Interval between two checks of the placement.
    period: Micros,
    per_hour: u32,
    next_check: BootTime,
    /// Remaining move budget, as of `refilled_at`.
    budget: f64,
    refilled_at: Option<BootTime>,
    /// Checks left until the next routine search, and the current interval between such searches.
    routine_in: u32,
    routine_interval: u32,
    awaits_confirmation: bool,
    /// The problem seen at the last check.
    last_cause: Option<Cause>,
    // Checks left until that problem is urgent again, after a search that found nothing.
    urgent_in: u32,
    /// Number of services, and of allowed (service, node) pairs, at the last check.
    last_shape: (usize, usize),
}

impl RebalanceTrigger {
    /// Creates a trigger that checks every `period` and allows `per_hour` moves per hour. Zero disables it.
    #[must_use]
    pub fn new(period: Micros, per_hour: u32) -> Self {
        let next = BootTime::default();
        Self {
            period,
            per_hour,
            next_check: next,
            budget: 0.0,
            refilled_at: None,
            routine_in: 1,
            routine_interval: ROUTINE_INTERVAL,
            awaits_confirmation: false,
            last_cause: None,
            urgent_in: 0,
            last_shape: (0, 0),
        }
    }

    /// Returns `true` if automatic rebalancing is enabled.
    #[must_use]
    pub fn is_allowed(&self) -> bool {
        self.per_hour > 0
    }

    /// Returns `true` if the next check is due.
    #[must_use]
    pub fn is_due(&self, now: BootTime) -> bool {
        self.is_allowed() && now >= self.next_check
    }

    /// Checks whether to search. If so, returns the cause and the maximum number of moves. Call once per
    /// survey, the snapshot of the cluster.
    pub fn check(&mut self, now: BootTime, survey: &Survey) -> Option<(Cause, usize)> {
        self.next_check = now + self.period;
        self.refill_budget(now);
        if survey.stable_for.is_none_or(|stable| stable < Micros(self.period.0 * STABLE_PERIODS)) {
            self.awaits_confirmation = false;
            return None;
        }
        let allowed_pairs =
            survey.services.iter().flat_map(|service| &service.nodes).filter(|is_open| **is_open).count();
        // Store the new shape, and compare it with the previous one.
        if std::mem::replace(&mut self.last_shape, (survey.services.len(), allowed_pairs)) != self.last_shape
        {
            // The services or their allowed nodes changed, so the best placement may have too.
            (self.routine_in, self.routine_interval, self.urgent_in) = (0, ROUTINE_INTERVAL, 0);
        }
        self.routine_in = self.routine_in.saturating_sub(1);
        self.urgent_in = self.urgent_in.saturating_sub(1);
        let cause = survey.urgent_cause();
        let is_new = std::mem::replace(&mut self.last_cause, cause) != cause;
        // A problem is urgent when it first appears, and then again after a pause.
        let urgent = cause.filter(|_| is_new || self.urgent_in == 0);
        // Search only for an urgent problem, to confirm a plan, or when the routine search is due.
        if urgent.is_none() && !self.awaits_confirmation && self.routine_in > 0 {
            return None;
        }
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let moves_max = self.budget as usize;
        (moves_max > 0).then(|| (cause.unwrap_or(Cause::Time), moves_max))
    }

    /// Decides what to do with the plan that a search found.
    pub fn evaluate(&mut self, plan: &Plan, replicas: usize) -> RebalanceOutcome {
        let (before, after) = plan.totals();
        #[allow(clippy::cast_precision_loss)]
        let (moves, cost_per_replica) = (plan.steps.len() as f64, before / replicas.max(1) as f64);
        if plan.steps.is_empty() || (before - after) / moves < MARGIN * cost_per_replica {
            self.awaits_confirmation = false;
            (self.routine_in, self.urgent_in) = (self.routine_interval, ROUTINE_INTERVAL);
            self.routine_interval = (self.routine_interval * 2).min(ROUTINE_INTERVAL_MAX);
            return RebalanceOutcome::NoGain;
        }
        // The first worthwhile plan only sets the flag; the second confirms it.
        if !std::mem::replace(&mut self.awaits_confirmation, true) {
            return RebalanceOutcome::Unconfirmed;
        }
        self.awaits_confirmation = false;
        (self.routine_in, self.routine_interval) = (ROUTINE_INTERVAL, ROUTINE_INTERVAL);
        self.budget -= moves;
        RebalanceOutcome::Move
    }

    fn refill_budget(&mut self, now: BootTime) {
        let budget_max = (f64::from(self.per_hour) * BURST_SHARE).max(1.0);
        // The budget starts empty.
        let passed = self.refilled_at.replace(now).map_or(Micros(0), |before| now.since(before));
        self.budget =
            (self.budget + passed.as_f64() / MICROS_PER_HOUR * f64::from(self.per_hour)).min(budget_max);
    }
}

impl Survey {
    /// Returns a problem that should not wait for the next routine search.
    fn urgent_cause(&self) -> Option<Cause> {
        let is_crowded = |node: &super::SurveyNode| {
            let is_over_safe =
                |free: f64, capacity: f64| capacity > 0.0 && free < capacity * (1.0 - SAFETY_SHARE);
            let (free, capacity) = (&node.free, &node.capacity);
            let is_forecast_over_safe = |peak: &Peak| peak.cpu.max(peak.memory) > SAFETY_SHARE;
            is_over_safe(free.cpu.as_f64(), capacity.cpu.as_f64())
                || is_over_safe(free.memory.as_f64(), capacity.memory.as_f64())
                || node.forecast.as_ref().is_some_and(is_forecast_over_safe)
        };
        if self.nodes.iter().any(is_crowded) || self.expects_crowding() {
            return Some(Cause::Load);
        }
        let service_nodes = self.nodes_by_service();
        let is_slow = |channel: &super::SurveyChannel| {
            let Some(limit) = channel.limit else { return false };
            let is_too_far = |one: usize, other: usize| {
                let delay = self.delays.get(one * self.nodes.len() + other).copied().flatten();
                one != other && delay.is_some_and(|delay| delay > limit)
            };
            service_nodes[channel.one]
                .iter()
                .any(|one| service_nodes[channel.other].iter().any(|other| is_too_far(*one, *other)))
        };
        self.channels.iter().any(is_slow).then_some(Cause::Delay)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{planned, survey};
    use super::*;

    const MINUTE: Micros = Micros::from_secs(60);

    /// Runs one check per minute with replicas on the given nodes. Returns the minutes with a search, and
    /// those with a move.
    fn run_checks(trigger: &mut RebalanceTrigger, minutes: u64, nodes: &[usize]) -> (Vec<u64>, Vec<u64>) {
        let survey = Survey { stable_for: Some(MINUTE + MINUTE), ..survey(&[nodes]) };
        let (mut searched, mut moved) = (Vec::new(), Vec::new());
        // A search is slow, and the same inputs give the same plan.
        let mut plans = std::collections::BTreeMap::new();
        for minute in 0..minutes {
            let now = BootTime(MINUTE.0 * (minute + 1));
            assert!(trigger.is_due(now));
            let Some((_, moves_max)) = trigger.check(now, &survey) else { continue };
            searched.push(minute);
            let plan = plans.entry(moves_max).or_insert_with(|| planned(&survey, moves_max));
            if trigger.evaluate(plan, survey.running.len()) == RebalanceOutcome::Move {
                moved.push(minute);
            }
        }
        (searched, moved)
    }

    #[test]
    fn moves_need_confirmation_and_stay_within_the_hourly_budget() {
        // Four moves per hour, for 180 minutes, with three replicas on node 0.
        let (_, moved) = run_checks(&mut RebalanceTrigger::new(MINUTE, 4), 180, &[0, 0, 0]);
        // The budget gains one move every 15 minutes, and holds at most one.
        assert!(moved[0] >= 15 && (9..=12).contains(&moved.len()), "{moved:?}");
        assert!(moved.windows(2).all(|two| two[1] - two[0] >= 15), "{moved:?}");
        assert!(!RebalanceTrigger::new(MINUTE, 0).is_due(BootTime(u64::MAX)));
    }

    #[ignore = "full tier: .ci/run full"]
    #[test]
    fn searches_back_off_while_the_placement_is_good() {
        let (searched, moved) = run_checks(&mut RebalanceTrigger::new(MINUTE, 60), 600, &[0, 1, 2]);
        assert!(moved.is_empty(), "{moved:?}");
        assert!((4..=9).contains(&searched.len()), "{searched:?}");
        // A change of the allowed nodes triggers a search at once.
        let mut trigger =
            RebalanceTrigger { routine_in: 99, budget: 1.0, ..RebalanceTrigger::new(MINUTE, 60) };
        let mut survey = Survey { stable_for: Some(MINUTE + MINUTE), ..survey(&[&[0]]) };
        // One service with three allowed nodes, as in the survey.
        trigger.last_shape = (1, 3);
        assert_eq!(trigger.check(BootTime(1), &survey), None);
        survey.services[0].nodes[2] = false;
        assert_eq!(trigger.check(BootTime(2), &survey), Some((Cause::Time, 1)));
    }

    #[ignore = "full tier: .ci/run full"]
    #[test]
    fn unfixable_crowding_is_not_searched_at_every_check() {
        let mut survey = Survey { stable_for: Some(MINUTE + MINUTE), ..survey(&[&[0, 1, 2]]) };
        survey.nodes.iter_mut().for_each(|place| place.free = Default::default());
        let mut trigger = RebalanceTrigger { budget: 1.0, ..RebalanceTrigger::new(MINUTE, 60) };
        let mut searched = 0;
        for minute in 1..=80 {
            let Some((cause, moves_max)) = trigger.check(BootTime(MINUTE.0 * minute), &survey) else {
                continue;
            };
            assert_eq!(cause, Cause::Load);
            assert_eq!(trigger.evaluate(&planned(&survey, moves_max), 3), RebalanceOutcome::NoGain);
            searched += 1;
        }
        assert!((8..=12).contains(&searched), "{searched}");
    }

    #[test]
    fn crowding_and_slow_channels_are_urgent_once_the_cluster_is_stable() {
        let mut survey = Survey { stable_for: Some(MINUTE + MINUTE), ..survey(&[&[0], &[1]]) };
        assert_eq!(survey.urgent_cause(), None);
        survey.channels.push(super::super::SurveyChannel {
            one: 0,
            other: 1,
            limit: Some(Micros(1)),
            assured: false,
        });
        assert_eq!(survey.urgent_cause(), Some(Cause::Delay));
        survey.nodes[0].free = Default::default();
        assert_eq!(survey.urgent_cause(), Some(Cause::Load));
        let mut trigger =
            RebalanceTrigger { routine_in: 9, budget: 1.0, ..RebalanceTrigger::new(MINUTE, 60) };
        assert_eq!(trigger.check(BootTime(1), &survey), Some((Cause::Load, 1)));
        survey.stable_for = Some(MINUTE);
        assert_eq!(trigger.check(BootTime(2), &survey), None);
    }
}
