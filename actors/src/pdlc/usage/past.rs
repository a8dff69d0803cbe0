//! The actor `past-usage` of a hub: it reads the last eight days of a service from a Prometheus, so that a fleet
//! that was monitored before need not learn for a week. It asks about one service at a time, and nothing waits for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::shell::ask;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::monitoring::{Series, Server};
use codeco_fabric::process::{ConfigError, Member};
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_learning::usage::Pace;
use codeco_protocol::api::EventType;
use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::units::{BootTime, Bytes, Micros, MilliCpu, WallTime};
use codeco_protocol::usage::{DAY_HOURS, ServiceKey, UsageProfile, Use, Version, WEEK_HOURS};

use super::learner::Learner;
use crate::acm::home::HomeRef;

/// The series of a service's containers (cadvisor/docs/storage/prometheus.md). An agent names a pod
/// `APP-SERVICE-INDEX-HASH`. Series without a container are sums of a pod, and `POD` is its sandbox.
const CONTAINERS: &str =
    r#"{namespace="$namespace",pod=~"$app-$service-[0-9]+-[0-9a-f]{8}",container!="",container!="POD"}"#;
/// Hours that are read: all that a profile keeps, besides the present one.
const HOURS: u64 = (WEEK_HOURS + DAY_HOURS - 1) as u64;
/// The pause between two services.
const PAUSE: Duration = Duration::from_secs(1);
/// Bounds on the time between two searches for services without a whole week, which is otherwise an hour.
const SEARCH_EVERY: (Micros, Micros) = (Micros::from_secs(2), Micros::from_secs(30));
/// The pause after a failure.
const RETRY: Backoff = Backoff { first: Micros::from_secs(5), max: Micros::from_secs(600) };
/// The time after which a service is read again, if its week is still not whole.
const READ_AGAIN_AFTER: Micros = Micros::from_secs(24 * 3_600);

/// A Prometheus, and the queries for the hourly peaks of a service's busiest copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PastUsage {
    server: Server,
    /// In cores.
    cpu_query: String,
    /// In bytes.
    memory_query: String,
}

impl PastUsage {
    /// Takes the queries of the options, or those for cAdvisor's metrics.
    ///
    /// # Errors
    /// [`ConfigError::Value`] for a query that would give every service the same use.
    pub fn new(
        server: Server,
        cpu_query: Option<&str>,
        memory_query: Option<&str>,
    ) -> Result<Self, ConfigError> {
        let checked = |field, query: Option<&str>, default: String| match query {
            Some(query) if query.contains("$app") || query.contains("$service") => Ok(query.to_owned()),
            Some(query) => Err(ConfigError::Value {
                field,
                found: format!("{query:?}"),
                expected: "a query in PromQL with $app or $service".to_owned(),
            }),
            None => Ok(default),
        };
        // The inner `max` counts a container once, however often it is scraped or has restarted. `irate` keeps the
        // peaks that a mean over its range would flatten (prometheus.io/docs/prometheus/latest/querying/functions).
        let of_pods = |containers: String| format!("sum by (pod) (max by (pod, container) ({containers}))");
        let cpu = of_pods(format!("irate(container_cpu_usage_seconds_total{CONTAINERS}[5m])"));
        let memory = of_pods(format!("max_over_time(container_memory_working_set_bytes{CONTAINERS}[$hour])"));
        Ok(Self {
            server,
            cpu_query: checked(
                "prometheus-cpu-query",
                cpu_query,
                format!("max_over_time(max({cpu})[$hour:$step])"),
            )?,
            memory_query: checked("prometheus-memory-query", memory_query, format!("max({memory})"))?,
        })
    }

    pub(super) fn child(self, pace: Pace, member: &Arc<Member>, home: &HomeRef) -> ChildSpec {
        let fresh = Reading {
            source: self,
            pace,
            member: Arc::clone(member),
            home: home.clone(),
            not_before: BTreeMap::new(),
            retries: Retries::new(RETRY),
        };
        loop_child("past-usage", move || fresh.clone().run())
    }

    /// Returns the profile of a service, or `None` if the server knows nothing of it. Blocks.
    fn read(&self, key: &ServiceKey, version: Version, pace: Pace) -> Result<Option<UsageProfile>, String> {
        let hour_ms = u64::from(pace.hour_ms);
        let end = wall_now().0 / hour_ms * hour_ms;
        let range = (WallTime(end.saturating_sub((HOURS - 1) * hour_ms)), WallTime(end));
        let cpu = self.server.query_range(&filled(&self.cpu_query, key, pace), range, hour_ms)?;
        if cpu.is_empty() {
            return Ok(None);
        }
        let memory = self.server.query_range(&filled(&self.memory_query, key, pace), range, hour_ms)?;
        Ok(profile_of(&cpu, &memory, version, pace))
    }
}

/// Names are RFC 1123 labels, so they need no quoting in a string or a regular expression.
fn filled(query: &str, key: &ServiceKey, pace: Pace) -> String {
    query
        .replace("$namespace", key.namespace.as_str())
        .replace("$app", key.app.as_str())
        .replace("$service", key.service.as_str())
        .replace("$hour", &format!("{}ms", pace.hour_ms))
        .replace("$step", &format!("{}ms", pace.sample().0 / 1_000))
}

/// Each point is the peak of the hour that ends with it. An hour that lacks one of the resources stays unknown.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn profile_of(cpu: &[Series], memory: &[Series], version: Version, pace: Pace) -> Option<UsageProfile> {
    let highest = |all: &[Series]| {
        let mut peaks = BTreeMap::<WallTime, f64>::new();
        for (at, value) in all.iter().flat_map(|series| &series.points).filter(|(_, value)| *value >= 0.0) {
            let peak = peaks.entry(*at).or_default();
            *peak = peak.max(*value);
        }
        peaks
    };
    let memory = highest(memory);
    let mut hours = highest(cpu).into_iter().filter_map(|(at, cores)| {
        let used =
            Use { cpu: MilliCpu((cores * 1e3).round() as u64), memory: Bytes(*memory.get(&at)? as u64) };
        Some((WallTime(at.0.saturating_sub(1)), used))
    });
    let (time, used) = hours.next()?;
    let mut profile = UsageProfile::new(pace.hour_ms, time, version, used);
    hours.for_each(|(time, used)| profile.record(time, version, used));
    Some(profile)
}

#[derive(Clone)]
struct Reading {
    source: PastUsage,
    pace: Pace,
    member: Arc<Member>,
    home: HomeRef,
    /// The time at which each service is next looked at.
    not_before: BTreeMap<ServiceKey, BootTime>,
    retries: Retries,
}

impl Reading {
    async fn run(mut self) {
        loop {
            let services = self.services().await;
            self.not_before.retain(|key, at| services.contains_key(key) && *at > boot_now());
            for (key, version) in services {
                if !self.not_before.contains_key(&key) {
                    self.complete(key, version).await;
                }
            }
            tokio::time::sleep(self.pace.hour().clamp(SEARCH_EVERY.0, SEARCH_EVERY.1).to_duration()).await;
        }
    }

    /// Returns the services of this hub's applications, and those of which leads have sent profiles.
    async fn services(&self) -> BTreeMap<ServiceKey, Version> {
        let own = ask(&self.home, |home, _, _| {
            let services = home.apps().flat_map(|(_, app)| app.spec.services.iter());
            services.map(|it| (ServiceKey::of(&it.spec, &it.name), Version::of(&it.spec))).collect()
        });
        // A home that does not answer is asked again at the next search.
        let mut services: BTreeMap<ServiceKey, Version> = own.await.unwrap_or_default();
        let known = Learner::of(&self.member).profiles(None, None);
        services.extend(known.into_iter().map(|(key, profile)| (key, profile.version())));
        services
    }

    /// Reads a service unless its week is whole, and pauses.
    async fn complete(&mut self, key: ServiceKey, version: Version) {
        let learner = Learner::of(&self.member);
        self.not_before.insert(key.clone(), boot_now() + READ_AGAIN_AFTER);
        if learner.read(|book| book.is_whole(&key, wall_now())).unwrap_or(true) {
            return;
        }
        let source = self.source.clone();
        let asked = key.clone();
        let pace = self.pace;
        let read = tokio::task::spawn_blocking(move || source.read(&asked, version, pace));
        match read.await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(profile) => {
                self.retries.reset();
                if let Some(profile) = profile {
                    self.join(&learner, key, profile);
                }
                tokio::time::sleep(PAUSE).await;
            }
            Err(problem) => {
                let message =
                    format!("the past use of services is not read, and is asked for again: {problem}");
                learner.warn_once(&self.member, "PastUsageUnread", "", message);
                // The others come first, in case the server fails only for this service.
                self.not_before.remove(&key);
                tokio::time::sleep(self.retries.next_wait()).await;
            }
        }
    }

    fn join(&self, learner: &Learner, key: ServiceKey, profile: UsageProfile) {
        let Some(week) = profile.week(wall_now()) else { return };
        let message = format!("the learner got {} past hours of service {key}", week.known_hours);
        learner.join(&self.member, "Prometheus", &[(key, Arc::new(profile))]);
        self.member.events.record(NewEvent {
            kind: EventType::Normal,
            reason: "PastUsageRead",
            object_kind: "Member",
            object: self.member.name.clone(),
            message,
        });
    }
}

#[cfg(test)]
mod tests {
    use codeco_fabric::monitoring::Access;
    use codeco_protocol::usage::{HOUR_MS_DEFAULT, Hour, MIB};

    use super::*;

    #[test]
    fn point_is_the_peak_of_the_hour_before_it_and_an_hour_without_memory_stays_unknown() {
        let series = |points: &[(u64, f64)]| Series {
            labels: BTreeMap::new(),
            points: points.iter().map(|(hour, value)| (WallTime(hour * 3_600_000), *value)).collect(),
        };
        let cpu = [series(&[(500, 0.2), (501, 0.3)]), series(&[(500, 0.25)])];
        let memory = [series(&[(500, 8_388_608.0)])];
        let profile =
            profile_of(&cpu, &memory, Version::default(), Pace { hour_ms: HOUR_MS_DEFAULT }).unwrap();
        assert_eq!(profile.peak_in(Hour(499)), Some(Use { cpu: MilliCpu(250), memory: Bytes(8 * MIB) }));
        assert_eq!(profile.peak_in(Hour(500)), None);
    }

    #[test]
    fn query_that_names_no_service_is_refused() {
        let server = Server::new("prometheus", "http://localhost", &Access::default()).unwrap();
        let error = PastUsage::new(server, Some("sum(up)"), None).unwrap_err();
        assert!(error.to_string().contains("prometheus-cpu-query"), "{error}");
    }
}
