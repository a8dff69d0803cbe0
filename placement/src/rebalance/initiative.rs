//! Decides when a cluster searches for a better placement on its own, and which results are worth moving for.
//!
//! A move is never free, and a placement that is better now may be worse in a minute. So a cluster searches
//! only while it is stable, limits its moves per hour, and moves only after two consecutive checks find it
//! worthwhile. The longer it finds nothing, the less often it searches.

use codeco_protocol::units::{BootTime, Micros};

use super::{Plan, Survey};
use crate::advice::Peak;
use crate::usual::SAFETY_SHARE;

/// Initial interval between routine (non-urgent) searches, in checks.
const SELDOM: u32 = 8;
/// Maximum interval between routine searches, in checks.
const SELDOM_MAX: u32 = 128;
/// Minimum gain per move, beyond the move's own cost, as a share of the average cost per replica.
const MARGIN: f64 = 0.25;
/// Share of the hourly move budget that may be spent at once.
const AT_ONCE: f64 = 0.25;
/// Number of check periods without a lost node before a search: a briefly partitioned node may return.
const CALM: u64 = 2;
const HOUR: f64 = 3.6e9;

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
pub enum Looked {
    /// No move is worthwhile.
    Content,
    /// Moves are worthwhile, if the next search confirms it.
    Found,
    /// The plan should be carried out.
    Move,
}

/// Schedules a cluster's automatic rebalancing and limits its moves.
#[derive(Debug, Clone, PartialEq)]
pub struct Initiative {
    /// Interval between two checks of the placement.
    period: Micros,
    per_hour: u32,
    next: BootTime,
    /// Remaining move budget, as of `refilled_at`.
    left: f64,
    counted: Option<BootTime>,
    /// Checks left until the next routine search, and the current interval between such searches.
    rest: u32,
    seldom: u32,
    found: bool,
    /// The problem seen at the last check, and the checks left until it is urgent again after a fruitless
    /// search.
    trouble: Option<Cause>,
    in_vain: u32,
    /// Number of services, and of allowed (service, node) pairs, at the last check.
    known: (usize, usize),
}

impl Initiative {
    /// Creates a trigger that checks every `period` and allows `per_hour` moves per hour. Zero disables it.
    #[must_use]
    pub fn new(period: Micros, per_hour: u32) -> Self {
        let next = BootTime::default();
        Self {
            period,
            per_hour,
            next,
            left: 0.0,
            counted: None,
            rest: 1,
            seldom: SELDOM,
            found: false,
            trouble: None,
            in_vain: 0,
            known: (0, 0),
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
        self.is_allowed() && now >= self.next
    }

    /// Checks whether to search. If so, returns the cause and the maximum number of moves. Call once per
    /// survey.
    pub fn wants(&mut self, now: BootTime, survey: &Survey) -> Option<(Cause, usize)> {
        self.next = now + self.period;
        self.count(now);
        if survey.calm.is_none_or(|calm| calm < Micros(self.period.0 * CALM)) {
            self.found = false;
            return None;
        }
        let open = survey.groups.iter().flat_map(|group| &group.nodes).filter(|is_open| **is_open).count();
        if std::mem::replace(&mut self.known, (survey.groups.len(), open)) != self.known {
            // The services or their allowed nodes changed, so the best placement may have too.
            (self.rest, self.seldom, self.in_vain) = (0, SELDOM, 0);
        }
        self.rest = self.rest.saturating_sub(1);
        self.in_vain = self.in_vain.saturating_sub(1);
        let trouble = survey.trouble();
        let is_new = std::mem::replace(&mut self.trouble, trouble) != trouble;
        let urgent = trouble.filter(|_| is_new || self.in_vain == 0);
        // A plan that awaits confirmation always triggers another search, whatever its cause.
        if urgent.is_none() && !self.found && self.rest > 0 {
            return None;
        }
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let most = self.left as usize;
        (most > 0).then(|| (trouble.unwrap_or(Cause::Time), most))
    }

    /// Decides what to do with the plan that a search found.
    pub fn judge(&mut self, plan: &Plan, replicas: usize) -> Looked {
        let (before, after) = plan.totals();
        #[allow(clippy::cast_precision_loss)]
        let (moves, share) = (plan.steps.len() as f64, before / replicas.max(1) as f64);
        if plan.steps.is_empty() || (before - after) / moves < MARGIN * share {
            self.found = false;
            (self.rest, self.in_vain) = (self.seldom, SELDOM);
            self.seldom = (self.seldom * 2).min(SELDOM_MAX);
            return Looked::Content;
        }
        if !std::mem::replace(&mut self.found, true) {
            return Looked::Found;
        }
        self.found = false;
        (self.rest, self.seldom) = (SELDOM, SELDOM);
        self.left -= moves;
        Looked::Move
    }

    fn count(&mut self, now: BootTime) {
        let most = (f64::from(self.per_hour) * AT_ONCE).max(1.0);
        // The budget starts empty.
        let passed = self.counted.replace(now).map_or(Micros(0), |before| now.since(before));
        self.left = (self.left + passed.as_f64() / HOUR * f64::from(self.per_hour)).min(most);
    }
}

impl Survey {
    /// Returns a problem that should not wait for the next routine search.
    fn trouble(&self) -> Option<Cause> {
        let is_crowded = |place: &super::Place| {
            let above = |free: f64, all: f64| all > 0.0 && free < all * (1.0 - SAFETY_SHARE);
            let (free, all) = (&place.free, &place.capacity);
            let is_expected = |peak: &Peak| peak.cpu.max(peak.memory) > SAFETY_SHARE;
            above(free.cpu.as_f64(), all.cpu.as_f64())
                || above(free.memory.as_f64(), all.memory.as_f64())
                || place.ahead.as_ref().is_some_and(is_expected)
        };
        if self.places.iter().any(is_crowded) {
            return Some(Cause::Load);
        }
        let members = self.members();
        let is_slow = |line: &super::Line| {
            let Some(limit) = line.limit else { return false };
            let is_too_far = |one: usize, other: usize| {
                let delay = self.delays.get(one * self.places.len() + other).copied().flatten();
                one != other && delay.is_some_and(|delay| delay > limit)
            };
            members[line.one]
                .iter()
                .any(|one| members[line.other].iter().any(|other| is_too_far(*one, *other)))
        };
        self.lines.iter().any(is_slow).then_some(Cause::Delay)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{planned, survey};
    use super::*;

    const MINUTE: Micros = Micros::from_secs(60);

    /// Runs one check per minute with the replicas on the nodes `at`. Returns the minutes with a search, and
    /// those with a move.
    fn looks(initiative: &mut Initiative, minutes: u64, at: &[usize]) -> (Vec<u64>, Vec<u64>) {
        let survey = Survey { calm: Some(MINUTE + MINUTE), ..survey(&[at]) };
        let (mut searched, mut moved) = (Vec::new(), Vec::new());
        for minute in 0..minutes {
            let now = BootTime(MINUTE.0 * (minute + 1));
            assert!(initiative.is_due(now));
            let Some((_, most)) = initiative.wants(now, &survey) else { continue };
            searched.push(minute);
            if initiative.judge(&planned(&survey, most), survey.running.len()) == Looked::Move {
                moved.push(minute);
            }
        }
        (searched, moved)
    }

    #[test]
    fn what_is_worth_it_is_found_twice_before_anything_moves_and_an_hour_has_so_many_moves() {
        let (_, moved) = looks(&mut Initiative::new(MINUTE, 4), 180, &[0, 0, 0]);
        // Four moves per hour, with a burst of one.
        assert!(moved[0] >= 15 && (9..=12).contains(&moved.len()), "{moved:?}");
        assert!(moved.windows(2).all(|two| two[1] - two[0] >= 15), "{moved:?}");
        assert!(!Initiative::new(MINUTE, 0).is_due(BootTime(u64::MAX)));
    }

    #[ignore = "full tier: .ci/run"]
    #[test]
    fn where_all_is_well_it_looks_ever_more_seldom_and_moves_nothing() {
        let (searched, moved) = looks(&mut Initiative::new(MINUTE, 60), 600, &[0, 1, 2]);
        assert!(moved.is_empty(), "{moved:?}");
        assert!((4..=9).contains(&searched.len()), "{searched:?}");
        // A newly allowed node triggers a search soon.
        let mut initiative = Initiative { rest: 99, left: 1.0, ..Initiative::new(MINUTE, 60) };
        let mut survey = Survey { calm: Some(MINUTE + MINUTE), ..survey(&[&[0]]) };
        initiative.known = (1, 3);
        assert_eq!(initiative.wants(BootTime(1), &survey), None);
        survey.groups[0].nodes[2] = false;
        assert_eq!(initiative.wants(BootTime(2), &survey), Some((Cause::Time, 1)));
    }

    #[ignore = "full tier: .ci/run"]
    #[test]
    fn crowded_nodes_that_nothing_can_be_done_about_are_not_searched_at_every_look() {
        let mut survey = Survey { calm: Some(MINUTE + MINUTE), ..survey(&[&[0, 1, 2]]) };
        survey.places.iter_mut().for_each(|place| place.free = Default::default());
        let mut initiative = Initiative { left: 1.0, ..Initiative::new(MINUTE, 60) };
        let mut searched = 0;
        for minute in 1..=80 {
            let Some((cause, most)) = initiative.wants(BootTime(MINUTE.0 * minute), &survey) else {
                continue;
            };
            assert_eq!(cause, Cause::Load);
            assert_eq!(initiative.judge(&planned(&survey, most), 3), Looked::Content);
            searched += 1;
        }
        assert!((8..=12).contains(&searched), "{searched}");
    }

    #[test]
    fn crowded_nodes_and_slow_channels_do_not_wait_and_unrest_does() {
        let mut survey = Survey { calm: Some(MINUTE + MINUTE), ..survey(&[&[0], &[1]]) };
        assert_eq!(survey.trouble(), None);
        survey.lines.push(super::super::Line { one: 0, other: 1, limit: Some(Micros(1)), assured: false });
        assert_eq!(survey.trouble(), Some(Cause::Delay));
        survey.places[0].free = Default::default();
        assert_eq!(survey.trouble(), Some(Cause::Load));
        let mut initiative = Initiative { rest: 9, left: 1.0, ..Initiative::new(MINUTE, 60) };
        assert_eq!(initiative.wants(BootTime(1), &survey), Some((Cause::Load, 1)));
        survey.calm = Some(MINUTE);
        assert_eq!(initiative.wants(BootTime(2), &survey), None);
    }
}
