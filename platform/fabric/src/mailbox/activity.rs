//! The recent past of one actor. Its handler writes it, so it needs no timer, and a reader changes nothing.
//!
//! Time is cut into numbered windows of ten seconds, of which only those with work are stored: 20 bytes each, and
//! under 2 kB for an actor that never pauses. Quantiles come from the present minute and the one before.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::borrow::Cow;
use std::collections::VecDeque;

use codeco_protocol::units::{BootTime, Micros};

use super::histogram::Histogram;

/// The length of a window.
pub const WINDOW: Micros = Micros::from_secs(10);
/// Number of windows kept: sixteen minutes.
const WINDOWS_MAX: u32 = 96;
/// Number of windows for which room is made at a time. Doubling would leave a quarter unused.
const WINDOWS_STEP: usize = 8;
/// Number of windows in a minute.
const MINUTE_WINDOWS: u32 = 6;

/// A piece of an actor's work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    /// Its start. That is no message, so it counts in no rate and no quantile.
    Start,
    /// A message of this kind, or a task's wake-up.
    Message(&'static str),
}

impl Work {
    fn kind(self) -> &'static str {
        match self {
            Self::Start => "Start",
            Self::Message(kind) => kind,
        }
    }
}

/// Work that has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Begun {
    pub(super) work: Work,
    pub(super) at: BootTime,
}

/// The work of ten seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Window {
    /// Its start, in windows since the machine's boot.
    pub(super) number: u32,
    pub(super) handled: u32,
    /// Most messages in the mailbox when one was taken out, with that one.
    pub(super) depth_max: u32,
    pub(super) wait_max_us: u32,
    pub(super) busy_us: u32,
}

pub(super) fn window_number(at: BootTime) -> u32 {
    narrowed(at.0 / WINDOW.0)
}

pub(super) fn window_start(number: u32) -> BootTime {
    BootTime(u64::from(number) * WINDOW.0)
}

fn narrowed(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// The work on one kind of message, since the process began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KindTotal {
    /// The name of the message's variant, or `Start`.
    pub kind: &'static str,
    /// Number of messages.
    pub handled: u64,
    /// The handler's time.
    pub busy: Micros,
}

/// An actor's load in the last one to two minutes. A quantile is absent without messages in that time.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct RecentLoad {
    /// Messages per second in the last minute.
    pub handled_per_second: f64,
    /// Median wait in the mailbox.
    pub wait_p50: Option<Micros>,
    /// 99th percentile of that wait.
    pub wait_p99: Option<Micros>,
    /// Median time of the handler.
    pub handler_p50: Option<Micros>,
    /// 99th percentile of that time.
    pub handler_p99: Option<Micros>,
}

#[derive(Debug, Clone, Default)]
struct Minute {
    number: u32,
    waits: Histogram,
    handler_times: Histogram,
}

#[derive(Debug, Clone)]
pub(super) struct Activity {
    born: BootTime,
    /// Oldest first.
    windows: VecDeque<Window>,
    /// The latest even minute and the latest odd one. A supervisor has no messages, and so none.
    minutes: Option<Box<[Minute; 2]>>,
    /// The variants of one enum bound their number.
    kinds: Vec<KindTotal>,
    current: Option<Begun>,
}

impl Activity {
    pub(super) fn new(born: BootTime) -> Self {
        Self { born, windows: VecDeque::new(), minutes: None, kinds: Vec::new(), current: None }
    }

    /// Notes a message that leaves a mailbox of `depth` messages after `wait`.
    pub(super) fn record_wait(&mut self, now: BootTime, wait: Micros, depth: u64) {
        self.minute(now).waits.record(wait);
        let window = self.window(window_number(now));
        window.wait_max_us = window.wait_max_us.max(narrowed(wait.0));
        window.depth_max = window.depth_max.max(narrowed(depth));
    }

    pub(super) fn begin(&mut self, begun: Begun) {
        self.current = Some(begun);
        if begun.work != Work::Start {
            let window = self.window(window_number(begun.at));
            window.handled = window.handled.saturating_add(1);
        }
    }

    pub(super) fn finish(&mut self, now: BootTime, begun: Begun) {
        // An actor's first message may begin before its supervisor has seen the end of its start.
        self.current.take_if(|current| *current == begun);
        let busy = now.since(begun.at);
        if begun.work != Work::Start {
            self.minute(now).handler_times.record(busy);
        }
        let kind = begun.work.kind();
        match self.kinds.iter_mut().find(|total| total.kind == kind) {
            Some(total) => {
                total.handled += 1;
                total.busy += busy;
            }
            None => self.kinds.push(KindTotal { kind, handled: 1, busy }),
        }
        // Long work counts in each window that it touches.
        let last = window_number(now);
        for number in window_number(begun.at).max(last.saturating_sub(WINDOWS_MAX))..=last {
            let end = now.min(window_start(number) + WINDOW);
            let share = end.since(begun.at.max(window_start(number)));
            let window = self.window(number);
            window.busy_us = window.busy_us.saturating_add(narrowed(share.0));
        }
    }

    /// Returns the window with this number, or the latest if that is later.
    fn window(&mut self, number: u32) -> &mut Window {
        if self.windows.back().is_none_or(|latest| latest.number < number) {
            while self.windows.front().is_some_and(|oldest| number - oldest.number >= WINDOWS_MAX) {
                self.windows.pop_front();
            }
            if self.windows.len() == self.windows.capacity() {
                self.windows.reserve_exact(WINDOWS_STEP);
            }
            self.windows.push_back(Window { number, ..Window::default() });
        }
        let latest = self.windows.len() - 1;
        &mut self.windows[latest]
    }

    fn minute(&mut self, now: BootTime) -> &mut Minute {
        let number = window_number(now) / MINUTE_WINDOWS;
        let minute = &mut self.minutes.get_or_insert_default()[(number % 2) as usize];
        if minute.number != number {
            *minute = Minute { number, ..Minute::default() };
        }
        minute
    }

    /// Returns the work that is under way.
    pub(super) fn current(&self) -> Option<Begun> {
        self.current
    }

    /// Returns the past with the work under way counted as far as it has come, so that a stuck handler shows.
    pub(super) fn up_to(&self, now: BootTime) -> Cow<'_, Self> {
        let Some(current) = self.current else { return Cow::Borrowed(self) };
        let mut copy = self.clone();
        copy.finish(now, current);
        Cow::Owned(copy)
    }

    /// Returns the windows of the last sixteen minutes that had work, oldest first.
    pub(super) fn windows(&self, now: BootTime) -> impl DoubleEndedIterator<Item = &Window> {
        let present = window_number(now);
        self.windows.iter().filter(move |window| present.saturating_sub(window.number) < WINDOWS_MAX)
    }

    pub(super) fn kinds(&self) -> &[KindTotal] {
        &self.kinds
    }

    pub(super) fn recent_load(&self, now: BootTime) -> RecentLoad {
        let present = window_number(now);
        let mut recent = Minute::default();
        for minute in self.minutes.iter().flat_map(|minutes| minutes.iter()) {
            if minute.number + 1 >= present / MINUTE_WINDOWS {
                recent.waits.merge(&minute.waits);
                recent.handler_times.merge(&minute.handler_times);
            }
        }
        let first = present.saturating_sub(MINUTE_WINDOWS);
        let windows = self.windows.iter().rev().take_while(|window| window.number >= first);
        // An empty `sum` of floats is -0.
        let handled = windows.fold(0.0, |sum, window| sum + f64::from(window.handled));
        let span = now.since(window_start(first).max(self.born)).max(Micros::from_secs(1));
        RecentLoad {
            handled_per_second: handled * 1e6 / span.as_f64(),
            wait_p50: recent.waits.quantile(500),
            wait_p99: recent.waits.quantile(990),
            handler_p50: recent.handler_times.quantile(500),
            handler_p99: recent.handler_times.quantile(990),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(seconds: u64) -> BootTime {
        BootTime(seconds * 1_000_000)
    }

    fn handle(activity: &mut Activity, at: BootTime, kind: &'static str, busy: Micros) {
        let begun = Begun { work: Work::Message(kind), at };
        activity.record_wait(at, Micros(64), 1);
        activity.begin(begun);
        activity.finish(at + busy, begun);
    }

    #[test]
    fn busy_actor_keeps_sixteen_minutes_in_bounded_memory_and_an_idle_one_nothing() {
        let mut activity = Activity::new(second(0));
        assert_eq!(activity.windows.capacity(), 0);
        for at in 0..3_600 {
            handle(&mut activity, second(at), "Tick", Micros(100));
        }
        let windows: Vec<_> = activity.windows(second(3_599)).collect();
        let last = Window { number: 359, handled: 10, depth_max: 1, wait_max_us: 64, busy_us: 1_000 };
        assert_eq!((windows.len(), windows[95]), (96, &last));
        assert!(activity.windows.capacity() * size_of::<Window>() <= 2_000);
        assert_eq!(activity.windows(second(7_200)).count(), 0, "old windows are not shown");
    }

    #[test]
    fn load_is_that_of_the_last_minutes_however_often_it_is_read() {
        let mut activity = Activity::new(second(0));
        handle(&mut activity, second(1), "Tick", Micros::from_secs(2));
        for at in 540..600 {
            handle(&mut activity, second(at), "Tick", Micros(100));
        }
        let load = activity.recent_load(second(600));
        assert!((load.handled_per_second - 1.0).abs() < 1e-9, "{load:?}");
        assert_eq!((load.wait_p99, load.handler_p99), (Some(Micros(64)), Some(Micros(100))));
        assert_eq!(activity.recent_load(second(600)), load);
        assert_eq!(activity.recent_load(second(720)), RecentLoad::default(), "nothing is recent any more");
    }

    #[test]
    fn work_under_way_counts_in_each_of_its_windows_and_by_its_kind() {
        let mut activity = Activity::new(second(0));
        handle(&mut activity, second(1), "Tick", Micros(0));
        activity.begin(Begun { work: Work::Message("Job"), at: second(5) });
        let shown = activity.up_to(second(22));
        let busy: Vec<u32> = shown.windows(second(22)).map(|window| window.busy_us / 1_000_000).collect();
        assert_eq!(busy, [5, 10, 2]);
        assert_eq!(shown.kinds()[1], KindTotal { kind: "Job", handled: 1, busy: Micros::from_secs(17) });
        assert!(
            activity.current().is_some() && activity.kinds().len() == 1,
            "the reader has changed nothing"
        );
    }
}
