//! The promises that a steward wants. Each change is a record in the journal, and on Kubernetes a resize of a pod,
//! so a promise grows as soon as it must, and shrinks only by a worthwhile step.

use codeco_placement::ledger::CopyNeed;
use codeco_protocol::units::{BootTime, Bytes, Micros, MilliCpu};
use codeco_protocol::usage::{MIB, Use, Week};

use super::{DailyMean, Pace, StewardNote, StewardOutput, Subject, Trimming, rounded_up};

/// A promise shrinks only to this share of itself or less, in per cent.
const LOWER_PERCENT: u64 = 80;
/// A promise that covers the copy's own need grows only to this share of itself or more, in per cent.
const RAISE_PERCENT: u64 = 110;
/// The smallest step by which a promise shrinks.
const STEP_MIN: Use = Use { cpu: MilliCpu(10), memory: Bytes(8 * MIB) };
/// The least time between a change of a promise and its next shrinking, in a time-lapse. Otherwise it is an hour.
const SETTLE_MIN: Micros = Micros::from_secs(5);
/// Hours for which a trimmed copy keeps its promise while its week is on its way from the lead.
const AWAIT_WEEK_HOURS: u64 = 2;
/// The least time for that.
const AWAIT_WEEK_MIN: Micros = Micros::from_secs(60);

/// The promise that a copy should have.
struct Goal {
    /// Without regard to the free resources.
    amount: Use,
    /// The part of it that the copy needs by itself.
    need: Use,
    may_lower: bool,
    /// True if `amount` is the request, for lack of a week that counts.
    is_restored: bool,
}

fn goal_of(now: BootTime, pace: Pace, trimming: Trimming, subject: &Subject<'_>) -> Goal {
    let Subject { copy, seen, watched, .. } = subject;
    let week = seen.and_then(|seen| seen.week.as_deref()).filter(|week| week.promise().is_some());
    let is_settled = now.since(watched.changed) >= pace.hour().max(SETTLE_MIN);
    let await_week = Micros(pace.hour().0 * AWAIT_WEEK_HOURS).max(AWAIT_WEEK_MIN);
    let expected = match (trimming, week) {
        (Trimming::Allowed, Some(week)) => {
            let learned = copy.admission.promise(Some(week), copy.request);
            let is_in_doubt = week.is_in_doubt_for(copy.version.program);
            let with_margin = learned.percent(if is_in_doubt { Week::DOUBT_PERCENT } else { 100 });
            // A margin is kept, but never taken: a stopped copy may have left the free room to its successor.
            Some(with_margin.min_each(copy.promise).max_each(learned))
        }
        (Trimming::Allowed, None) if now.since(watched.first_seen) < await_week => Some(copy.promise),
        _ => None,
    };
    let amount = expected.unwrap_or(copy.request);
    let need = watched.need();
    // A need of CPU that comes back every day keeps the promise that it has got.
    let cpu_lately = watched.cpu.map_or_default(DailyMean::highest);
    let with_step = MilliCpu(cpu_lately.0.saturating_mul(RAISE_PERCENT) / 100);
    let rounded = rounded_up(Use { cpu: with_step, ..need });
    let amount = Use {
        cpu: if cpu_lately > amount.cpu { rounded.cpu } else { amount.cpu },
        memory: if need.memory > amount.memory { rounded.memory } else { amount.memory },
    };
    let is_measured = seen.is_some_and(|seen| seen.demand.is_some() && seen.working_set.is_some());
    Goal {
        amount: copy.admission.limit(amount, copy.request),
        need: need.min_each(copy.request),
        may_lower: trimming == Trimming::Allowed && week.is_some() && is_settled && is_measured,
        is_restored: expected.is_none(),
    }
}

fn lowered(promise: u64, goal: u64, step_min: u64) -> u64 {
    let is_worthwhile = goal.saturating_mul(100) <= promise.saturating_mul(LOWER_PERCENT)
        && promise.saturating_sub(goal) >= step_min;
    if is_worthwhile { goal } else { promise }
}

/// Lets one resource of a promise grow into `free`. `floor` is the amount below which any step is worth taking.
fn raise(promise: &mut u64, goal: u64, floor: u64, free: &mut u64) {
    let granted = goal.min(promise.saturating_add(*free));
    let is_worthwhile = granted.saturating_mul(100) >= promise.saturating_mul(RAISE_PERCENT);
    if granted > *promise && (*promise < floor || is_worthwhile) {
        *free -= granted - *promise;
        *promise = granted;
    }
}

/// Sets the `promise` of each subject, and asks the ledger for those that change.
pub(super) fn adjust(
    now: BootTime,
    pace: Pace,
    mut free: Use,
    trimming: Trimming,
    subjects: &mut [Subject<'_>],
    out: &mut Vec<StewardOutput>,
) {
    let by_use = subjects.iter_mut().filter(|it| it.copy.is_running && it.copy.admission.allows_trimming());
    let mut goals: Vec<_> = by_use.map(|subject| (goal_of(now, pace, trimming, subject), subject)).collect();
    for (goal, subject) in goals.iter_mut().filter(|(goal, _)| goal.may_lower) {
        let before = subject.promise;
        subject.promise = Use {
            cpu: MilliCpu(lowered(before.cpu.0, goal.amount.cpu.0, STEP_MIN.cpu.0)),
            memory: Bytes(lowered(before.memory.0, goal.amount.memory.0, STEP_MIN.memory.0)),
        };
        free.cpu += before.cpu - subject.promise.cpu;
        free.memory += before.memory - subject.promise.memory;
    }
    // Needs come before margins, so a margin never drives another copy from the node.
    for (goal, subject) in &mut goals {
        let promise = &mut subject.promise;
        raise(&mut promise.cpu.0, goal.need.cpu.0, goal.need.cpu.0, &mut free.cpu.0);
        raise(&mut promise.memory.0, goal.need.memory.0, goal.need.memory.0, &mut free.memory.0);
    }
    for (goal, subject) in &mut goals {
        let has_grown = subject.promise.beyond(subject.copy.promise);
        let floor = |has_grown: u64, amount: u64| if has_grown > 0 || goal.is_restored { amount } else { 0 };
        let Use { cpu, memory } = goal.amount;
        let promise = &mut subject.promise;
        raise(&mut promise.cpu.0, cpu.0, floor(has_grown.cpu.0, cpu.0), &mut free.cpu.0);
        raise(&mut promise.memory.0, memory.0, floor(has_grown.memory.0, memory.0), &mut free.memory.0);
    }
    goals.retain(|(_, subject)| subject.promise != subject.copy.promise);
    // The ledger must free resources before it can give them to another copy.
    goals.sort_by_key(|(_, subject)| {
        let shrinks = subject.copy.promise.beyond(subject.promise) != Use::default();
        let grows = subject.promise.beyond(subject.copy.promise) != Use::default();
        (grows, !shrinks)
    });
    for (goal, subject) in goals {
        let from = subject.copy.promise;
        let to = subject.promise;
        let note = if goal.is_restored {
            StewardNote::Restored { from, to }
        } else if to.beyond(from) == Use::default() {
            StewardNote::Lowered { from, to }
        } else {
            StewardNote::Raised { from, to }
        };
        subject.watched.changed = now;
        let replica = subject.replica.clone();
        out.push(StewardOutput::Resize(CopyNeed { replica, token: subject.copy.token, amount: to }));
        out.push(StewardOutput::Note(subject.replica.clone(), note));
    }
}
