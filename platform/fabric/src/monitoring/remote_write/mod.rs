//! Remote write that survives cuts and restarts: a cluster's lead samples a few series to disk, and sends them
//! when it can, within a budget of bytes.
//!
//! Each series carries its writer's name, so two leads never write the same one. A former lead ends its series,
//! and sends the rest of its backlog.

#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use codeco_protocol::api::CheckView;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use futures::FutureExt as _;
use parking_lot::{Mutex, MutexGuard};

use super::backlog::{Backlog, Labels, Row};
use super::health::{Health, Notice};
use super::pace::Pace;
use super::request::{Point, encode, points_of};
use super::server::Server;
use crate::clock::{boot_now, wall_now};
use crate::evidence::NewEvent;
use crate::privacy::Standing;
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
/// The age up to which queries see a sample: the default of `--query.lookback-delta` in Prometheus and Thanos.
const LOOKBACK_MS: u64 = 300_000;
/// A wall clock that goes back by less than this is waited out, or it would write a time twice.
const SET_BACK_WAITED_MS: u64 = 3_600_000;
/// Statuses by which a receiver refuses the samples themselves. The specification forbids repeating a request
/// after any 4xx but 429; a wrong token or path is no reason to lose samples, though.
const REFUSALS: [u16; 3] = [400, 409, 422];
/// The status for too many bytes, series or samples in one request (thanos.io, «Remote write request limits»).
const TOO_LARGE: u16 = 413;

/// Configuration of remote write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteWriteConfig {
    server: Server,
    /// Names of the chosen metrics, the most important first.
    metrics: Vec<String>,
    interval_ms: u64,
    bytes_per_second: u64,
    /// Time between two looks at the clock and the backlog, and the first pause after a failure.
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
                "a name from docs/reference/metrics.md, such as codeco_cluster_nodes",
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
    pace: Pace,
    health: Health,
    /// The time of the oldest row that waits, and the number of its points that the receiver has. After a restart
    /// they are sent again, which receivers ignore.
    begun: Option<(WallTime, usize)>,
    has_sampled: bool,
}

/// An agent's part in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Office {
    Lead,
    Other,
}

/// The result of a look at the backlog that is no failure.
#[derive(Debug)]
enum Progress {
    /// The receiver has settled nothing.
    Unchanged,
    Accepted,
    /// The receiver will never take the samples, for this reason.
    Refused(String),
}

/// The member's remote write, if it has one.
#[derive(Default)]
struct OwnWriter(OnceLock<Arc<RemoteWrite>>);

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

/// Returns the metrics that may leave the cluster: of a private one, only those that its gossip tells anyway.
fn within_privacy(mut metrics: Vec<Metric>, standing: Standing) -> Vec<Metric> {
    metrics.retain(|metric| standing == Standing::Open || catalog::OF_A_PRIVATE_SITE.contains(&metric.spec));
    metrics
}

/// Returns the start of the interval that contains `now`, if it has no row yet.
fn due_time(now: WallTime, newest: Option<WallTime>, interval_ms: u64) -> Option<WallTime> {
    let start = WallTime(now.0 - now.0 % interval_ms);
    newest.is_none_or(|newest| start > newest || newest.0 - start.0 > SET_BACK_WAITED_MS).then_some(start)
}

/// Returns the start of the interval before that of `now`, if it has passed without a row. A former lead ends its
/// series there, so the present interval stays free for a lead that has only restarted.
fn missed_time(now: WallTime, newest: WallTime, interval_ms: u64) -> Option<WallTime> {
    let start = WallTime((now.0 - now.0 % interval_ms).checked_sub(interval_ms)?);
    (start > newest).then_some(start)
}

fn unusable(error: &std::io::Error) -> String {
    format!("the backlog cannot be used: {error}")
}

impl State {
    /// Notes that the receiver is done with the first `settled` points of `rows`.
    fn confirm(&mut self, rows: &[Row], mut settled: usize) -> std::io::Result<()> {
        self.begun = None;
        // Rows may have been dropped during the call, and others must not be confirmed in their place.
        if self.backlog.next_rows()?.first() != rows.first() {
            return Ok(());
        }
        let mut whole = 0;
        for row in rows {
            let Some(rest) = settled.checked_sub(points_of(row).count()) else {
                self.begun = Some((row.at, settled));
                break;
            };
            settled = rest;
            whole += 1;
        }
        self.backlog.confirm(whole)
    }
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
            pace: Pace::new(boot_now(), Micros::from(config.poll)),
            health: Health::default(),
            begun: None,
            has_sampled: false,
        };
        Ok(Arc::new(Self { config, labels, state: Mutex::new(state) }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Returns the row that is due, and the number of series that it leaves out.
    fn due_row(&self, now: WallTime, office: Office, samples: &Samples) -> Option<(Row, usize)> {
        let newest = self.state().backlog.newest().map(|row| (row.at, Arc::clone(&row.series)));
        let (newest, before) = newest.unzip();
        let before = before.unwrap_or_default();
        let (at, (chosen, left_out)) = match office {
            Office::Lead => {
                let at = due_time(now, newest, self.config.interval_ms)?;
                (at, choose(&samples(), &self.config.metrics, &self.labels))
            }
            Office::Other if before.is_empty() => return None,
            Office::Other => (missed_time(now, newest?, self.config.interval_ms)?, (Vec::new(), 0)),
        };
        let (series, values): (Vec<Labels>, Vec<f64>) = chosen.into_iter().unzip();
        let ended = before.iter().filter(|labels| !series.contains(labels)).cloned().collect();
        Some((Row { at, series: Arc::new(series), values, ended }, left_out))
    }

    /// Stores a row if one is due. Blocks.
    fn sample(&self, now: WallTime, office: Office, samples: &Samples) -> Vec<Notice> {
        let Some((row, left_out)) = self.due_row(now, office, samples) else { return Vec::new() };
        let mut notices = Vec::new();
        let mut state = self.state();
        let is_first = !std::mem::replace(&mut state.has_sampled, true);
        if is_first && self.config.interval_ms > LOOKBACK_MS {
            notices.push(Notice::Sparse(self.config.interval_ms / 1_000));
        }
        state.counts.series_left_out = left_out;
        let trouble = match state.backlog.push(&row) {
            Ok(dropped) => {
                state.counts.dropped += dropped;
                notices.extend((dropped > 0).then_some(Notice::Dropped(dropped)));
                (left_out > 0).then_some(Notice::LeftOut(left_out))
            }
            Err(error) => {
                state.counts.failures += 1;
                Some(Notice::Unstored(error.to_string()))
            }
        };
        notices.extend(state.health.handle_row(trouble));
        notices
    }

    /// Sends the oldest samples if their bytes have been saved up. Blocks.
    fn send(&self, clock: &dyn Fn() -> BootTime, office: Office) -> Option<Notice> {
        if !self.state().pace.allows(clock(), Micros::ZERO) {
            return None;
        }
        let result = self.try_send(clock, office);
        let mut state = self.state();
        let trouble = match result {
            Ok(Progress::Unchanged) => return None,
            Ok(Progress::Accepted) => None,
            Ok(Progress::Refused(problem)) => Some(Notice::Refused(problem)),
            Err(problem) => {
                state.pace.handle_failure(clock(), fastrand::u64(..));
                Some(Notice::Unsent(problem))
            }
        };
        state.counts.failures += usize::from(trouble.is_some());
        state.health.handle_request(trouble)
    }

    /// Makes one request at most. After an error, its samples still wait.
    fn try_send(&self, clock: &dyn Fn() -> BootTime, office: Office) -> Result<Progress, String> {
        let mut state = self.state();
        let rows = state.backlog.next_rows().map_err(|error| unusable(&error))?;
        let Some(first) = rows.first() else { return Ok(Progress::Unchanged) };
        let skipped = state.begun.filter(|(at, _)| *at == first.at).map_or(0, |(_, count)| count);
        let points: Vec<Point<'_>> =
            rows.iter().flat_map(points_of).skip(skipped).take(state.pace.samples_max()).collect();
        if points.is_empty() {
            state.confirm(&rows, skipped).map_err(|error| unusable(&error))?;
            return Ok(Progress::Unchanged);
        }
        let body = encode(&points).map_err(|error| error.to_string())?;
        let one_in = match office {
            Office::Lead => LEAD_ONE_IN,
            Office::Other => FORMER_LEAD_ONE_IN,
        };
        let cost = Micros(
            (body.len() as u64 + REQUEST_OVERHEAD) * one_in * 1_000_000 / self.config.bytes_per_second,
        );
        if !state.pace.allows(clock(), cost) {
            return Ok(Progress::Unchanged);
        }
        drop(state);

        let (status, complaint) = self.config.server.write(&body)?;
        let mut state = self.state();
        if status == TOO_LARGE && points.len() > 1 {
            state.pace.handle_too_large(clock(), points.len());
            tracing::debug!(samples = points.len(), "a remote write was too large, and is halved");
            return Ok(Progress::Unchanged);
        }
        let answer = format!("{} answers {status}: {complaint}", self.config.server.shown());
        let is_accepted = (200..300).contains(&status);
        if !is_accepted && !REFUSALS.contains(&status) {
            return Err(answer);
        }
        state.pace.handle_settled(clock(), points.len());
        state.confirm(&rows, skipped + points.len()).map_err(|error| unusable(&error))?;
        let samples = points.iter().filter(|point| point.value.is_some()).count();
        if is_accepted {
            state.counts.sent += samples;
            Ok(Progress::Accepted)
        } else {
            state.counts.refused += samples;
            Ok(Progress::Refused(answer))
        }
    }

    fn check(&self) -> CheckView {
        let state = self.state();
        state.health.check(&self.config.server.shown(), state.backlog.len())
    }

    /// Returns the check of `codeco doctor`, if `member` has remote write.
    #[must_use]
    pub fn check_of(member: &Member) -> Option<CheckView> {
        member.components.get::<OwnWriter>().0.get().map(|writer| writer.check())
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
        // An agent has one writer, so a second call has nothing to add.
        let _ = member.components.get::<OwnWriter>().0.set(Arc::clone(self));
        let router = Arc::clone(&member.shared_state.router);
        let samples: Samples = Arc::new(move || within_privacy(samples(), router.privacy.standing()));
        let sample: Step = Arc::new(move |writer, office| writer.sample(wall_now(), office, &samples));
        let send: Step = Arc::new(|writer, office| writer.send(&boot_now, office).into_iter().collect());
        [("sampler", sample), ("remote-write", send)].map(|(name, step)| {
            let (writer, member) = (Arc::clone(self), Arc::clone(member));
            let work = move || {
                let (writer, step, member) = (Arc::clone(&writer), Arc::clone(&step), Arc::clone(&member));
                let blocking = move || {
                    if member.shared_state.privacy().standing() == Standing::Undecided {
                        return;
                    }
                    let office = if member.is_lead() { Office::Lead } else { Office::Other };
                    for notice in step(&writer, office) {
                        record(&member, &notice);
                    }
                };
                tokio::task::spawn_blocking(blocking)
                    .map(|ended| ended.map_err(|error| error.to_string()))
                    .boxed()
            };
            periodic_child(name, policy, self.config.poll, work)
        })
    }
}

fn record(member: &Member, notice: &Notice) {
    let (kind, reason) = notice.event();
    let object = member.name.clone();
    member.events.record(NewEvent { kind, reason, object_kind: "Member", object, message: notice.message() });
}

/// The periodic work of an actor.
type Step = Arc<dyn Fn(&RemoteWrite, Office) -> Vec<Notice> + Send + Sync>;
