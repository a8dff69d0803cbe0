//! The trouble of an actor, in words. The thresholds are guesses that a healthy member stays well within.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::fmt;

use codeco_protocol::api::ActorTrouble;
use codeco_protocol::units::{BootTime, Micros};

use super::activity::{Activity, Begun, Work, window_number, window_start};
use super::entry::ActorState;

/// Time with one piece of work from which a handler counts as stuck.
const STUCK_AFTER: Micros = Micros::from_secs(10);
/// Time for which a mailbox must have grown. A burst ends sooner.
const GROWING_AFTER: Micros = Micros::from_secs(30);
/// Number of messages below which a mailbox's growth means nothing.
const GROWING_DEPTH_MIN: u64 = 16;
/// Median wait from which an actor does not keep up.
const SLOW_WAIT: Micros = Micros::from_secs(2);
/// Time for which a refused message is told of.
const REFUSAL_TOLD_FOR: Micros = Micros::from_secs(60);
/// Time for which a failure is told of.
const FAILURE_TOLD_FOR: Micros = Micros::from_secs(15 * 60);

/// An actor's most urgent trouble. Its text is a clause that follows the actor's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Finding {
    /// Its supervisor only retries it now and then.
    GivenUp,
    /// It has been starting for this long.
    StuckStarting(Micros),
    /// It has handled one message for this long.
    Stuck(Micros),
    /// Its mailbox is at its capacity.
    Full,
    /// Its mailbox has grown for this long.
    Growing(Micros),
    /// Half of its messages wait this long.
    Slow(Micros),
    /// Its supervisor is about to start it again.
    BackingOff,
    /// It has failed several times.
    Restarted {
        /// Number of failures.
        times: usize,
        /// Time since the last of them.
        ago: Micros,
    },
    /// Its mailbox was full this long ago.
    Refused(Micros),
    /// It has failed once, this long ago.
    Failed(Micros),
}

impl Finding {
    /// Returns the kind of this finding, by which those of different members are ranked.
    #[must_use]
    pub fn trouble(self) -> ActorTrouble {
        match self {
            Self::GivenUp => ActorTrouble::GivenUp,
            Self::StuckStarting(_) | Self::Stuck(_) => ActorTrouble::Stuck,
            Self::Full => ActorTrouble::Full,
            Self::Growing(_) | Self::Slow(_) => ActorTrouble::Behind,
            Self::BackingOff | Self::Restarted { .. } => ActorTrouble::Restarting,
            Self::Refused(_) => ActorTrouble::WasFull,
            Self::Failed(_) => ActorTrouble::Failed,
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::GivenUp => f.write_str("keeps failing, and is retried only occasionally"),
            Self::StuckStarting(time) => write!(f, "has been starting for {}", rounded(time)),
            Self::Stuck(time) => write!(f, "has been busy with one message for {}", rounded(time)),
            Self::Full => f.write_str("refuses messages: its mailbox is full"),
            Self::Growing(time) => write!(f, "mailbox has grown for {}", rounded(time)),
            Self::Slow(wait) => write!(f, "does not keep up: messages wait about {}", rounded(wait)),
            Self::BackingOff => f.write_str("waits for its restart"),
            Self::Restarted { times, ago } => {
                write!(f, "failed {times} times, the last {} ago", rounded(ago))
            }
            Self::Refused(ago) => write!(f, "refused messages {} ago: its mailbox was full", rounded(ago)),
            Self::Failed(ago) => write!(f, "failed {} ago", rounded(ago)),
        }
    }
}

fn rounded(time: Micros) -> String {
    match time.0 / 1_000_000 {
        seconds @ 0..120 => format!("{} s", seconds.max(1)),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    }
}

/// The facts from which a finding follows.
pub(super) struct Symptoms<'a> {
    pub(super) state: ActorState,
    pub(super) depth: u64,
    /// `None` if a full mailbox does no harm.
    pub(super) capacity: Option<u64>,
    pub(super) shed_at: Option<BootTime>,
    pub(super) wait_p50: Option<Micros>,
    /// The times of the latest failures, oldest first.
    pub(super) failed_at: &'a [BootTime],
    pub(super) activity: &'a Activity,
}

impl Symptoms<'_> {
    pub(super) fn finding(&self, now: BootTime) -> Option<Finding> {
        (self.state == ActorState::GivenUp)
            .then_some(Finding::GivenUp)
            .or_else(|| self.stuck(now))
            .or_else(|| self.backlog(now))
            .or_else(|| (self.state == ActorState::Restarting).then_some(Finding::BackingOff))
            .or_else(|| self.past_trouble(now))
    }

    fn stuck(&self, now: BootTime) -> Option<Finding> {
        let Begun { work, at } =
            self.activity.current().filter(|begun| now.since(begun.at) >= STUCK_AFTER)?;
        Some(match work {
            Work::Start => Finding::StuckStarting(now.since(at)),
            Work::Message(_) => Finding::Stuck(now.since(at)),
        })
    }

    fn backlog(&self, now: BootTime) -> Option<Finding> {
        if self.depth >= self.capacity? {
            return Some(Finding::Full);
        }
        let grown_for = self.grown_for(now);
        if self.depth >= GROWING_DEPTH_MIN && grown_for >= GROWING_AFTER {
            return Some(Finding::Growing(grown_for));
        }
        self.wait_p50.filter(|wait| self.depth > 0 && *wait >= SLOW_WAIT).map(Finding::Slow)
    }

    /// Returns the time through which each window had a fuller mailbox than the one before.
    fn grown_for(&self, now: BootTime) -> Micros {
        let present = window_number(now);
        let mut first = present;
        // A window's depth includes the message that was taken out.
        let mut later_depth = self.depth + 2;
        for window in self.activity.windows(now).rev().filter(|window| window.number < present) {
            let depth = u64::from(window.depth_max);
            if window.number + 1 != first || !(2..later_depth).contains(&depth) {
                break;
            }
            first = window.number;
            later_depth = depth;
        }
        now.since(window_start(first))
    }

    fn past_trouble(&self, now: BootTime) -> Option<Finding> {
        let ages = self.failed_at.iter().map(|at| now.since(*at));
        let ages: Vec<Micros> = ages.filter(|age| *age < FAILURE_TOLD_FOR).collect();
        if let [_, .., latest] = ages[..] {
            return Some(Finding::Restarted { times: ages.len(), ago: latest });
        }
        let refused = self.capacity.and(self.shed_at).map(|at| now.since(at));
        let refused = refused.filter(|age| *age < REFUSAL_TOLD_FOR).map(Finding::Refused);
        refused.or(ages.first().copied().map(Finding::Failed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: BootTime = BootTime(1_000_000_000);

    fn ago(seconds: u64) -> BootTime {
        BootTime(NOW.0 - seconds * 1_000_000)
    }

    /// Returns an actor whose last windows had these depths.
    fn with_depths(depths: [u64; 5]) -> Activity {
        let mut activity = Activity::new(BootTime(0));
        for (seconds, depth) in [45, 35, 25, 15, 5].into_iter().zip(depths) {
            activity.record_wait(ago(seconds), Micros(10), depth);
        }
        activity
    }

    fn healthy(activity: &Activity) -> Symptoms<'_> {
        Symptoms {
            state: ActorState::Running,
            depth: 0,
            capacity: Some(100),
            shed_at: None,
            wait_p50: Some(Micros(10)),
            failed_at: &[],
            activity,
        }
    }

    fn words(symptoms: &Symptoms<'_>) -> String {
        symptoms.finding(NOW).map_or_default(|finding| finding.to_string())
    }

    #[test]
    fn mailbox_that_keeps_growing_is_found_and_a_burst_is_not() {
        let growing = with_depths([1, 10, 20, 30, 40]);
        assert_eq!(words(&Symptoms { depth: 45, ..healthy(&growing) }), "mailbox has grown for 40 s");
        assert_eq!(words(&Symptoms { depth: 20, ..healthy(&growing) }), "", "it has shrunk again");
        assert_eq!(words(&Symptoms { depth: 90, ..healthy(&with_depths([1, 1, 1, 1, 80])) }), "");
    }

    #[test]
    fn full_mailbox_is_found_unless_it_only_holds_ticks() {
        let activity = with_depths([1; 5]);
        let full = Symptoms { depth: 100, shed_at: Some(ago(20)), ..healthy(&activity) };
        assert_eq!(words(&full), "refuses messages: its mailbox is full");
        assert_eq!(words(&Symptoms { capacity: None, ..full }), "");
        assert_eq!(words(&Symptoms { depth: 0, ..full }), "refused messages 20 s ago: its mailbox was full");
        let slow = Symptoms { depth: 5, wait_p50: Some(Micros::from_secs(4)), ..healthy(&activity) };
        assert_eq!(words(&slow), "does not keep up: messages wait about 4 s");
    }

    #[test]
    fn handler_is_stuck_only_after_ten_seconds() {
        for (seconds, expected) in [(9, ""), (12, "has been busy with one message for 12 s")] {
            let mut activity = Activity::new(BootTime(0));
            activity.begin(Begun { work: Work::Message("Job"), at: ago(seconds) });
            assert_eq!(words(&healthy(&activity)), expected);
        }
    }

    #[test]
    fn failures_are_told_for_a_quarter_of_an_hour() {
        let activity = with_depths([1; 5]);
        let after = |failed_at: &[BootTime]| words(&Symptoms { failed_at, ..healthy(&activity) });
        assert_eq!(after(&[950, 120, 90, 60, 30, 1].map(ago)), "failed 5 times, the last 1 s ago");
        assert_eq!(after(&[ago(600)]), "failed 10 min ago");
        assert_eq!(after(&[ago(900)]), "");
    }
}
