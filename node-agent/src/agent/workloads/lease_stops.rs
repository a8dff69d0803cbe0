//! The stops of a copy at the end of its node's lease. They are no fault of the copy, so they are kept apart from
//! its restarts, by which a rollout counts as failing.

use codeco_protocol::api::rfc3339;
use codeco_protocol::units::WallTime;

/// The stops of one copy in this life of the agent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LeaseStops {
    count: u32,
    /// `None` if no agent has seen the stop happen.
    last_at: Option<WallTime>,
}

impl LeaseStops {
    pub(super) fn note(&mut self, now: WallTime) {
        self.count = self.count.saturating_add(1);
        self.last_at = Some(now);
    }

    /// Notes a stop that the runtime lists. Each start of the ledger lists it again, and its event may have come.
    pub(super) fn note_listed(&mut self) {
        self.count = self.count.max(1);
    }

    /// Returns the copy's message: its present `problem`, and then its stops. The text has no age, because each change
    /// of it is gossiped.
    pub(super) fn added_to(self, problem: Option<&str>) -> Option<String> {
        let times = match self.count {
            0 => return problem.map(str::to_owned),
            1 => "once".to_owned(),
            count => format!("{count} times"),
        };
        let problem = problem.map_or_default(|text| format!("{text}; "));
        let last = self.last_at.map_or_default(|at| format!(", last at {}", rfc3339(at)));
        Some(format!("{problem}stopped {times} because its node's lease was not renewed in time{last}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_counts_each_stop_once_and_keeps_the_present_problem_first() {
        let mut stops = LeaseStops::default();
        assert_eq!(stops.added_to(None), None);
        assert_eq!(stops.added_to(Some("probe failed")).unwrap(), "probe failed");
        stops.note_listed();
        stops.note_listed();
        assert_eq!(
            stops.added_to(None).unwrap(),
            "stopped once because its node's lease was not renewed in time"
        );
        stops.note(WallTime(60_000));
        stops.note_listed();
        assert_eq!(
            stops.added_to(Some("probe failed")).unwrap(),
            "probe failed; stopped 2 times because its node's lease was not renewed in time, \
             last at 1970-01-01T00:01:00.000Z"
        );
    }
}
