//! Remote write that survives cuts and restarts: a cluster's lead samples a few series to disk, and sends them
//! when it can, within a budget of bytes.
//!
//! Each series carries its writer's name, so two leads never write the same one. A former lead sends the rest of
//! its backlog.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::units::{BootTime, Micros, WallTime};
use futures::FutureExt as _;
use parking_lot::{Mutex, MutexGuard};

use super::backlog::{Backlog, Labels, Row};
use super::request::encode;
use super::server::Server;
use crate::clock::{boot_now, wall_now};
use crate::process::{ConfigError, Member, Metric, MetricSpec, Samples, catalog, periodic_child};
use crate::supervision::{ChildSpec, Policy};

/// Maximum number of series of a site.
const SERIES_MAX: usize = 50;
/// Time for which samples are kept.
const KEPT_SECONDS: u64 = 7 * 86_400;
/// Bytes that a request costs besides its body: the headers and handshakes of HTTP, TCP and TLS.
const REQUEST_OVERHEAD: u64 = 2_000;
/// Shares of the site's budget: the lead's, and that of each of up to four former leads.
const LEAD_ONE_IN: u64 = 2;
const FORMER_LEAD_ONE_IN: u64 = 8;
/// Minimum pause after a failure.
const RETRY_MIN: Micros = Micros::from_secs(10);
/// A wall clock that goes back by less than this is waited out, or it would write a time twice.
const SET_BACK_WAITED_MS: u64 = 3_600_000;
/// Statuses by which a receiver refuses the samples themselves. The specification forbids repeating a request
/// after any 4xx but 429; a wrong token or path is no reason to lose samples, though.
const REFUSALS: [u16; 4] = [400, 409, 413, 422];

/// Configuration of remote write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteWriteConfig {
    server: Server,
    /// Names of the chosen metrics, the most important first.
    metrics: Vec<String>,
    interval_ms: u64,
    bytes_per_second: u64,
    /// Time between two looks at the clock and the backlog.
    pub poll: Duration,
}

impl RemoteWriteConfig {
    /// Checks the options and fills in the defaults.
    ///
    /// # Errors
    /// [`ConfigError::Value`].
    pub fn new(
        server: Server,
        metrics: &[String],
        seconds: Option<u64>,
        bytes: Option<u64>,
    ) -> Result<Self, ConfigError> {
        let invalid = |field, found: &dyn std::fmt::Debug, expected: &str| {
            Err(ConfigError::Value { field, found: format!("{found:?}"), expected: expected.to_owned() })
        };
        let (seconds, bytes_per_second) = (seconds.unwrap_or(60), bytes.unwrap_or(1_000));
        if !(10..=3_600).contains(&seconds) {
            return invalid("remote-write-seconds", &seconds, "10 to 3600");
        }
        if !(100..=10_000_000).contains(&bytes_per_second) {
            return invalid("remote-write-rate", &bytes_per_second, "100 to 10000000 bytes a second");
        }
        let mut metrics: Vec<String> = metrics.iter().map(|name| name.trim().to_owned()).collect();
        if let Some(unknown) =
            metrics.iter().find(|name| catalog::ALL.iter().all(|it| it.exported_name() != **name))
        {
            return invalid(
                "remote-write-metric",
                unknown,
                "a name from docs/metrics.md, such as codeco_cluster_nodes",
            );
        }
        if metrics.is_empty() {
            metrics = catalog::OF_A_SITE.iter().map(MetricSpec::exported_name).collect();
        }
        let poll = Duration::from_secs((seconds / 4).min(10));
        Ok(Self { server, metrics, interval_ms: seconds * 1_000, bytes_per_second, poll })
    }
}

#[derive(Debug, Default)]
struct Counts {
    sent: usize,
    refused: usize,
    dropped: usize,
    failures: usize,
    series_left_out: usize,
}

#[derive(Debug)]
struct State {
    backlog: Backlog,
    counts: Counts,
    /// The time from which the bytes of the next request are saved up.
    saving_since: BootTime,
    last_problem: String,
}

/// The sampler and sender of one agent.
#[derive(Debug)]
pub struct RemoteWrite {
    config: RemoteWriteConfig,
    /// Labels of all series.
    labels: Labels,
    state: Mutex<State>,
}

/// Returns the chosen series with their values, and the number of those beyond the limit.
fn choose(metrics: &[Metric], chosen: &[String], common: &Labels) -> (Vec<(Labels, f64)>, usize) {
    let mut series = Vec::new();
    for name in chosen {
        for metric in metrics.iter().filter(|metric| metric.spec.exported_name() == *name) {
            for (own, value) in metric.samples().iter().filter(|(_, value)| value.is_finite()) {
                let mut labels = common.clone();
                labels.extend(own.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
                labels.insert("__name__".to_owned(), name.clone());
                series.push((labels, *value));
            }
        }
    }
    let left_out = series.len().saturating_sub(SERIES_MAX);
    series.truncate(SERIES_MAX);
    (series, left_out)
}

/// Returns the start of the interval that contains `now`, if it has no row yet.
fn due_time(now: WallTime, newest: Option<WallTime>, interval_ms: u64) -> Option<WallTime> {
    let start = WallTime(now.0 - now.0 % interval_ms);
    newest.is_none_or(|newest| start > newest || newest.0 - start.0 > SET_BACK_WAITED_MS).then_some(start)
}

impl RemoteWrite {
    /// Opens the backlog in `folder`. `labels` are added to every series.
    ///
    /// # Errors
    /// The folder cannot be made or read.
    pub fn open(config: RemoteWriteConfig, folder: &Path, labels: Labels) -> std::io::Result<Arc<Self>> {
        let rows_max = usize::try_from(KEPT_SECONDS * 1_000 / config.interval_ms).unwrap_or(usize::MAX);
        let backlog = Backlog::open(folder, rows_max)?;
        let state = State {
            backlog,
            counts: Counts::default(),
            saving_since: boot_now(),
            last_problem: String::new(),
        };
        Ok(Arc::new(Self { config, labels, state: Mutex::new(state) }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn report(&self, problem: String) {
        let mut state = self.state();
        state.counts.failures += 1;
        if state.last_problem != problem {
            tracing::warn!(%problem, "remote write");
            state.last_problem = problem;
        }
    }

    /// Stores a row if one is due. Blocks.
    fn sample(&self, samples: &Samples) -> Result<(), String> {
        let newest = self.state().backlog.newest();
        let Some(at) = due_time(wall_now(), newest, self.config.interval_ms) else { return Ok(()) };
        let (chosen, left_out) = choose(&samples(), &self.config.metrics, &self.labels);
        let (series, values): (Vec<_>, _) = chosen.into_iter().unzip();
        let mut state = self.state();
        let dropped = state.backlog.push(&Row { at, series: Arc::new(series), values });
        state.counts.series_left_out = left_out;
        state.counts.dropped += dropped.map_err(|error| format!("a sample cannot be stored: {error}"))?;
        Ok(())
    }

    /// Sends the oldest rows if their bytes have been saved up. Blocks.
    fn send(&self, is_lead: bool) -> Result<(), String> {
        let unreadable = |error: std::io::Error| format!("the backlog cannot be used: {error}");
        let rows = self.state().backlog.next_rows().map_err(unreadable)?;
        let Some(first) = rows.first() else { return Ok(()) };
        let body = encode(&rows).map_err(|error| error.to_string())?;
        let one_in = if is_lead { LEAD_ONE_IN } else { FORMER_LEAD_ONE_IN };
        let cost = Micros(
            (body.len() as u64 + REQUEST_OVERHEAD) * one_in * 1_000_000 / self.config.bytes_per_second,
        );
        if boot_now() < self.state().saving_since + cost {
            return Ok(());
        }
        // A failed request is paid for too: its bytes may have left.
        self.state().saving_since = boot_now() + RETRY_MIN;
        let (status, complaint) = self.config.server.write(&body)?;
        let is_accepted = (200..300).contains(&status);
        if !is_accepted && !REFUSALS.contains(&status) {
            return Err(format!("the receiver answers {status}, so samples wait: {complaint}"));
        }
        let (mut state, samples) = (self.state(), rows.iter().map(|row| row.values.len()).sum::<usize>());
        state.saving_since = boot_now();
        // Rows may have been dropped during the call, and others must not be confirmed in their place.
        if state.backlog.next_rows().map_err(unreadable)?.first() == Some(first) {
            state.backlog.confirm(rows.len()).map_err(unreadable)?;
        }
        if !is_accepted {
            state.counts.refused += samples;
            return Err(format!(
                "the receiver refuses samples with {status}; is its out-of-order window too short? {complaint}"
            ));
        }
        state.counts.sent += samples;
        state.last_problem.clear();
        Ok(())
    }

    /// Returns the metrics of remote write itself.
    #[must_use]
    #[allow(clippy::cast_precision_loss)]
    pub fn metrics(&self) -> Vec<Metric> {
        let state = self.state();
        let Counts { sent, refused, dropped, failures, series_left_out } = state.counts;
        let results = [("sent", sent), ("refused", refused), ("dropped", dropped)];
        let results = results.map(|(result, count)| (vec![("result", result.to_owned())], count as f64));
        let backlog = state.backlog.len() as f64 * self.config.interval_ms as f64 / 1e3;
        vec![
            catalog::REMOTE_WRITE_SAMPLES.with(results.to_vec()),
            catalog::REMOTE_WRITE_FAILURES.value(failures as f64),
            catalog::REMOTE_WRITE_BACKLOG_SECONDS.value(backlog),
            catalog::REMOTE_WRITE_SERIES_LEFT_OUT.value(series_left_out as f64),
        ]
    }

    /// Returns two actors, so that a slow receiver never delays a sample.
    #[must_use]
    pub fn children(
        self: &Arc<Self>,
        member: &Arc<Member>,
        samples: Samples,
        policy: Policy,
    ) -> [ChildSpec; 2] {
        let sample: Step =
            Arc::new(move |writer, is_lead| if is_lead { writer.sample(&samples) } else { Ok(()) });
        let send: Step = Arc::new(Self::send);
        [("sampler", sample), ("remote-write", send)].map(|(name, step)| {
            let (writer, member) = (Arc::clone(self), Arc::clone(member));
            let work = move || {
                let (writer, step, is_lead) = (Arc::clone(&writer), Arc::clone(&step), member.is_lead());
                let blocking =
                    move || step(&writer, is_lead).unwrap_or_else(|problem| writer.report(problem));
                tokio::task::spawn_blocking(blocking)
                    .map(|ended| ended.map_err(|error| error.to_string()))
                    .boxed()
            };
            periodic_child(name, policy, self.config.poll, work)
        })
    }
}

/// The periodic work of an actor. Its second argument is `true` on the lead.
type Step = Arc<dyn Fn(&RemoteWrite, bool) -> Result<(), String> + Send + Sync>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_beyond_the_limit_are_those_of_the_last_metrics() {
        let lost =
            (0..60).map(|node| (vec![("cluster", "c".to_owned()), ("lost_node", node.to_string())], 1.0));
        let metrics = [
            catalog::CLUSTER_NODE_LOST.with(lost.collect()),
            catalog::LINKS.value(3.0),
            catalog::READY.value(1.0),
        ];
        let chosen = ["codeco_links", "codeco_cluster_node_lost"].map(str::to_owned);
        let (series, left_out) =
            choose(&metrics, &chosen, &Labels::from([("fleet".to_owned(), "f".to_owned())]));
        assert_eq!((series.len(), left_out), (50, 11));
        assert_eq!(series[0].0.values().collect::<Vec<_>>(), ["codeco_links", "f"]);
    }

    #[test]
    fn each_interval_gets_one_row_also_if_the_clock_is_set_back() {
        let minute = |number: u64| WallTime(number * 60_000);
        let due = |now: WallTime| due_time(now, Some(minute(100)), 60_000);
        assert_eq!([minute(100), minute(90)].map(due), [None, None]);
        assert_eq!([WallTime(minute(101).0 + 7), minute(10)].map(due), [Some(minute(101)), Some(minute(10))]);
    }
}
