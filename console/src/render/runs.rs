//! Table rows for the runs of jobs.

use std::collections::BTreeMap;

use codeco_protocol::api::{RunResult, RunView, StopCause, rfc3339};
use codeco_protocol::units::WallTime;

use super::numbers::{age, since};
use super::{Cell, Column, Row, Tone};

/// Returns the result with its exit status or its reason: `Failed (exit 3)`.
pub(crate) fn result_of(run: &RunView) -> String {
    let cause = run.stop_cause.map(|cause| match cause {
        StopCause::Ordered => "by its leader",
        StopCause::Restart => "by restart",
        StopCause::LeaseExpired => "lease expired",
        StopCause::Evicted => "evicted",
        StopCause::Lost => "processes lost",
    });
    let detail = match run.result {
        RunResult::Stopped => cause.map(str::to_owned),
        RunResult::Failed | RunResult::BackoffLimitExceeded => {
            run.exit_code.map(|code| format!("exit {code}"))
        }
        RunResult::Running => run.exit_code.map(|code| format!("last exit {code}")),
        RunResult::Succeeded | RunResult::DeadlineExceeded => None,
    };
    format!("{:?}{}", run.result, detail.map_or_default(|detail| format!(" ({detail})")))
}

/// Returns the last run of each replica, from a list with the oldest first.
pub(crate) fn last_runs(runs: Vec<RunView>) -> Vec<RunView> {
    let last: BTreeMap<_, _> = runs.into_iter().map(|run| ((run.service.clone(), run.index), run)).collect();
    last.into_values().collect()
}

impl Row for RunView {
    const PATH: &'static str = "runs";
    const COLUMNS: &'static [Column] = &[
        Column::namespace(),
        Column::new("REPLICA"),
        Column::new("RUN"),
        Column::new("TRIGGER"),
        Column::new("RESULT"),
        Column::new("TRIES"),
        Column::new("NODE"),
        Column::new("AGE").volatile(),
        Column::new("DURATION").volatile(),
        Column::wide("STARTED"),
        Column::wide("GENERATION"),
        Column::wide("TOKEN"),
        Column::wide("MESSAGE"),
    ];

    fn cells(&self, now: WallTime) -> Vec<Cell> {
        let tone = match self.result {
            RunResult::Succeeded => Tone::Good,
            RunResult::Running | RunResult::Stopped => Tone::Busy,
            RunResult::Failed | RunResult::DeadlineExceeded | RunResult::BackoffLimitExceeded => Tone::Bad,
        };
        let of_limit = self.tries_max.map_or_default(|max| format!("/{max}"));
        let end = self.ended_at.or((self.result == RunResult::Running).then_some(now));
        vec![
            Cell::new(&self.namespace),
            Cell::new(format!("{}/{}-{}", self.app, self.service, self.index)),
            Cell::new(&self.name),
            Cell::new(format!("{:?}", self.trigger)),
            Cell::toned(result_of(self), tone),
            Cell::new(format!("{}{of_limit}", self.tries)),
            Cell::new(&self.node),
            Cell::new(since(self.started_at, now)),
            Cell::new(
                end.map_or_else(|| "unknown".to_owned(), |end| age(end.0.saturating_sub(self.started_at.0))),
            ),
            Cell::new(rfc3339(self.started_at)),
            Cell::new(self.generation),
            Cell::new(&self.token),
            Cell::new(&self.message),
        ]
    }

    /// Matches the run's own name, or its replica as `app`, `app/service`, `app/service-index` or `service-index`.
    fn matches_name(&self, name: &str) -> bool {
        let service = format!("{}/{}", self.app, self.service);
        let replica = format!("{service}-{}", self.index);
        let short = format!("{}-{}", self.service, self.index);
        [self.name.as_str(), self.app.as_str(), &service, &replica, &short].contains(&name)
    }
}
