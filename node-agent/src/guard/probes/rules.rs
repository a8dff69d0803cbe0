//! Schedules probes and evaluates their results (kubernetes.io, «Liveness, Readiness, and Startup Probes»).

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::cmp::Ordering;
use std::time::Duration;

use codeco_protocol::api::{Probe, ProbeKind};
use codeco_protocol::units::{BootTime, Micros};

/// Maximum interval between readiness checks while a container is not ready. Kubernetes also probes sooner in
/// that state.
const UNREADY_PERIOD_MAX: Duration = Duration::from_secs(1);
/// Minimum interval between reports of one spell of failures. Each is an event, and a probe may print the time.
const REPORT_INTERVAL: Micros = Micros::from_secs(30);

/// A change in a container's health, as determined by its probes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::guard) enum ProbeVerdict {
    Ready,
    Unready(String),
    /// The container must be stopped. Holds the reason and the probe's grace period, if it has one.
    Unhealthy(String, Option<Micros>),
}

#[derive(Debug)]
struct ScheduledProbe {
    kind: ProbeKind,
    probe: Probe,
    /// Time of the next check. `None` while a check is running, and once the probe is finished.
    due: Option<BootTime>,
    /// Consecutive successes and failures.
    passed: u64,
    failed: u64,
    /// The time and the reason of the last reported failure.
    reported: Option<(BootTime, String)>,
}

impl ScheduledProbe {
    /// Returns the message of a failure that reaches the threshold, or of a later one with another reason.
    fn report(&mut self, now: BootTime, why: String) -> Option<String> {
        let is_outdated =
            |(at, reason): &(BootTime, String)| *reason != why && now.since(*at) >= REPORT_INTERVAL;
        let is_news = match self.failed.cmp(&self.probe.failures) {
            Ordering::Less => false,
            Ordering::Equal => true,
            Ordering::Greater => self.reported.as_ref().is_some_and(is_outdated),
        };
        if !is_news {
            return None;
        }
        let message = format!("its {} fails: {why}", self.kind.field());
        self.reported = Some((now, why));
        Some(message)
    }
}

#[derive(Debug)]
pub(super) struct Rules {
    probes: Vec<ScheduledProbe>,
    /// True once the startup probe has passed, or if there is none.
    started: bool,
    ready: bool,
}

fn micros(span: Duration) -> Micros {
    Micros::from_secs(span.as_secs())
}

impl Rules {
    pub(super) fn new(now: BootTime, probes: Vec<(ProbeKind, Probe)>) -> Self {
        let has = |wanted| probes.iter().any(|(kind, _)| *kind == wanted);
        // Without a startup probe the container has started. Without a readiness probe too, it is also ready.
        let (started, ready) =
            (!has(ProbeKind::Startup), !has(ProbeKind::Startup) && !has(ProbeKind::Readiness));
        let schedule = |(kind, probe): (_, Probe)| ScheduledProbe {
            kind,
            due: Some(now + micros(probe.initial_delay)),
            probe,
            passed: 0,
            failed: 0,
            reported: None,
        };
        Self { probes: probes.into_iter().map(schedule).collect(), started, ready }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.ready
    }

    pub(super) fn stop(&mut self) {
        self.probes.clear();
    }

    pub(super) fn deadline(&self) -> Option<BootTime> {
        // Until the startup probe has passed, no other probe runs.
        self.probes
            .iter()
            .filter(|scheduled| self.started || scheduled.kind == ProbeKind::Startup)
            .filter_map(|asked| asked.due)
            .min()
    }

    /// Returns the probes that are due, each with its number: its index in the list. Each is rescheduled by
    /// its outcome or by a skip.
    pub(super) fn take_due(&mut self, now: BootTime) -> Vec<(u8, Probe)> {
        let started = self.started;
        let enabled = (0..)
            .zip(&mut self.probes)
            .filter(|(_, scheduled)| started || scheduled.kind == ProbeKind::Startup);
        enabled
            .filter_map(|(number, scheduled)| {
                scheduled.due.take_if(|due| *due <= now).map(|_| (number, scheduled.probe.clone()))
            })
            .collect()
    }

    /// Reschedules a check that could not be started. This does not count as a failure.
    pub(super) fn skip(&mut self, now: BootTime, number: u8) {
        if let Some(scheduled) = self.probes.get_mut(usize::from(number)) {
            scheduled.due = Some(now + micros(scheduled.probe.period));
        }
    }

    /// Counts the result of a check and schedules the next one. Returns a verdict if the container's health
    /// changes.
    pub(super) fn handle_outcome(
        &mut self,
        now: BootTime,
        number: u8,
        outcome: Result<(), String>,
    ) -> Option<ProbeVerdict> {
        let has_readiness = self.probes.iter().any(|scheduled| scheduled.kind == ProbeKind::Readiness);
        let scheduled = self.probes.get_mut(usize::from(number))?;
        (scheduled.passed, scheduled.failed) =
            if outcome.is_ok() { (scheduled.passed + 1, 0) } else { (0, scheduled.failed + 1) };
        let failure = outcome.err().and_then(|why| scheduled.report(now, why));
        let was_ready = self.ready;
        let mut period = scheduled.probe.period;
        match (scheduled.kind, &failure) {
            (ProbeKind::Readiness, _) => {
                self.ready =
                    failure.is_none() && (was_ready || scheduled.passed >= scheduled.probe.successes);
                period = if self.ready { period } else { period.min(UNREADY_PERIOD_MAX) };
            }
            // A failed startup or liveness probe ends the container.
            (_, Some(why)) => {
                let verdict = ProbeVerdict::Unhealthy(why.clone(), scheduled.probe.grace.map(micros));
                self.stop();
                return Some(verdict);
            }
            // A startup probe that has passed is not rescheduled.
            (ProbeKind::Startup, None) if scheduled.passed > 0 => {
                (self.started, self.ready) = (true, !has_readiness);
                return self.ready.then_some(ProbeVerdict::Ready);
            }
            (ProbeKind::Startup | ProbeKind::Liveness, None) => {}
        }
        scheduled.due = Some(now + micros(period));
        // The verdict is `Unready` on a failure, `Ready` on becoming ready, and otherwise none.
        failure.map(ProbeVerdict::Unready).or((self.ready && !was_ready).then_some(ProbeVerdict::Ready))
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::ProbeAction;

    use super::*;

    /// Builds a probe that starts after `delay` seconds and runs every 10 s. It needs `successes` passes in a
    /// row to pass, and two failures to fail.
    fn probe(delay: u64, successes: u64) -> Probe {
        let (initial_delay, period) = (Duration::from_secs(delay), Duration::from_secs(10));
        Probe {
            check: ProbeAction::Exec(Vec::new()),
            initial_delay,
            period,
            timeout: period,
            successes,
            failures: 2,
            grace: None,
        }
    }

    /// Feeds `outcomes` to the checks as they become due (`+` passes, `-` fails). Returns one
    /// `SECOND#PROBE[:VERDICT]` per check.
    fn run_script(probes: Vec<(ProbeKind, Probe)>, outcomes: &str) -> String {
        let (mut rules, mut now) = (Rules::new(BootTime(0), probes), BootTime(0));
        let (mut outcomes, mut trace) = (outcomes.chars(), Vec::new());
        while let Some(due) = rules.deadline() {
            now = now.max(due);
            for (number, _) in rules.take_due(now) {
                let Some(outcome) = outcomes.next() else { return trace.join(" ") };
                let verdict = match rules.handle_outcome(
                    now,
                    number,
                    if outcome == '+' { Ok(()) } else { Err("no".into()) },
                ) {
                    None => "",
                    Some(ProbeVerdict::Ready) => ":ready",
                    Some(ProbeVerdict::Unready(_)) => ":unready",
                    Some(ProbeVerdict::Unhealthy(..)) => ":unhealthy",
                };
                trace.push(format!("{}#{number}{verdict}", now.0 / 1_000_000));
            }
        }
        trace.join(" ")
    }

    #[test]
    fn readiness_follows_thresholds_and_is_probed_sooner_while_unready() {
        let trace = run_script(vec![(ProbeKind::Readiness, probe(5, 2))], "+-++-+---++");
        assert_eq!(trace, "5#0 6#0 7#0 8#0:ready 18#0 28#0 38#0 48#0:unready 49#0 50#0 51#0:ready");
    }

    #[test]
    fn changed_reason_of_a_failure_is_reported_twice_a_minute_at_most() {
        let seconds_of_reports = |reason: fn(u64) -> u64| {
            let mut rules = Rules::new(BootTime(0), vec![(ProbeKind::Readiness, probe(0, 1))]);
            let is_reported = |second: &u64| {
                let why = reason(*second).to_string();
                let expected = ProbeVerdict::Unready(format!("its readinessProbe fails: {why}"));
                rules.handle_outcome(BootTime(second * 1_000_000), 0, Err(why)) == Some(expected)
            };
            (0..100).filter(is_reported).collect::<Vec<_>>()
        };
        assert_eq!(seconds_of_reports(|_| 0), [1]);
        assert_eq!(seconds_of_reports(|second| second / 50), [1, 50]);
        assert_eq!(seconds_of_reports(|second| second), [1, 31, 61, 91]);
    }

    #[test]
    fn startup_probe_delays_other_probes_until_it_passes() {
        let probes = || vec![(ProbeKind::Startup, probe(0, 1)), (ProbeKind::Liveness, probe(0, 1))];
        assert!(!Rules::new(BootTime(0), probes()).is_ready());
        assert_eq!(run_script(probes(), "-++--+"), "0#0 10#0:ready 10#1 20#1 30#1:unhealthy");
        assert_eq!(run_script(probes(), "--+"), "0#0 10#0:unhealthy");
        let with_readiness = vec![(ProbeKind::Startup, probe(0, 1)), (ProbeKind::Readiness, probe(0, 1))];
        assert_eq!(run_script(with_readiness, "++"), "0#0 0#1:ready");
    }
}
