//! Measures the KPIs of a use case over a run. Every [`SAMPLE_INTERVAL`] it samples the copies that really
//! run and the delays between them, independently of the members' views.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::ResolvedApp;
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::ids::{AppUid, ServiceName};
use codeco_protocol::units::Micros;

use super::endpoints::{UserLocation, uid_of};
use super::machine::NodePart;
use super::scenario::{KpiShape, Measure, Stop};
use super::series::seconds;
use super::world::{Event, World};
use crate::engine::invariant::{Invariant, Violation};
use crate::engine::runtime::State;

/// Sampling interval in microseconds, which limits the precision of all time KPIs.
const SAMPLE_INTERVAL: u64 = 50_000;

/// The value of a KPI at the end of a run.
#[derive(Debug, Clone, PartialEq)]
pub struct KpiResult {
    /// Description of the KPI.
    pub about: String,
    /// The value.
    pub value: f64,
    /// The value's unit.
    pub unit: &'static str,
    /// The bound, in words.
    pub bound: String,
}

/// Accumulated samples of one KPI for one application instance.
#[derive(Debug, Default)]
struct KpiSamples {
    total: u64,
    /// Number of samples in which the condition held.
    good: u64,
    /// Start of the current period in which the condition does not hold.
    bad_since: Option<u64>,
    /// The longest such period, or the largest value, depending on the KPI.
    most: f64,
    /// All values, for percentile KPIs.
    values: Vec<f64>,
    /// The time of the last user move that the service has followed.
    followed: Option<u64>,
}

/// The machines with a ready replica, by service.
type ReadyReplicas = BTreeMap<(AppUid, ServiceName), Vec<usize>>;

#[derive(Debug, Default)]
pub(crate) struct KpiMonitor {
    apps: BTreeMap<(usize, usize), ResolvedApp>,
    /// Applications that have been fully running at some time.
    complete: BTreeSet<(usize, usize)>,
    samples: BTreeMap<(usize, usize), KpiSamples>,
}

impl World {
    /// Starts sampling if the scenario has KPIs.
    pub(crate) fn start_kpi_sampling(&mut self) {
        if self.scenario.kpis.is_empty() {
            return;
        }
        for (app, shape) in self.scenario.apps.iter().enumerate() {
            for copy in 0..shape.copies {
                let manifest = shape.manifest(copy, 0).ok().and_then(|manifest| manifest.resolve(1).ok());
                self.kpi_monitor.apps.extend(manifest.map(|manifest| ((app, copy), manifest)));
            }
        }
        self.after(SAMPLE_INTERVAL, Event::SampleKpis);
    }

    /// Takes one sample of all KPIs and schedules the next.
    pub(crate) fn sample_kpis(&mut self) {
        self.after(SAMPLE_INTERVAL, Event::SampleKpis);
        let mut ready = ReadyReplicas::new();
        for (at, _, node) in self.nodes() {
            let serving = node.runtime.processes().filter(|p| p.state == State::Ready && !p.stopping);
            for process in serving {
                let replica = &process.workload.replica;
                ready.entry((replica.app, replica.service.clone())).or_default().push(at);
            }
        }
        let mut watch = std::mem::take(&mut self.kpi_monitor);
        for ((app, copy), resolved) in &watch.apps {
            let uid = uid_of(*app, *copy);
            let all = resolved.services.iter().all(|service| {
                let there = ready.get(&(uid, service.name.clone())).map_or(0, Vec::len);
                there >= service.replicas as usize
            });
            if all {
                watch.complete.insert((*app, *copy));
            }
            if !watch.complete.contains(&(*app, *copy)) {
                continue;
            }
            for (number, kpi) in self.scenario.kpis.iter().enumerate().filter(|(_, kpi)| kpi.app == app + 1) {
                let seen = watch.samples.entry((number, *copy)).or_default();
                self.sample_kpi(kpi, (*app, *copy), resolved, &ready, seen);
            }
        }
        self.kpi_monitor = watch;
    }

    fn sample_kpi(
        &self,
        kpi: &KpiShape,
        (app, copy): (usize, usize),
        resolved: &ResolvedApp,
        ready: &ReadyReplicas,
        seen: &mut KpiSamples,
    ) {
        let uid = uid_of(app, copy);
        let there = |service: &str| {
            let known = resolved.services.iter().find(|known| known.name.as_str() == service);
            let places = known.and_then(|known| ready.get(&(uid, known.name.clone())));
            (places.map_or(&[][..], Vec::as_slice), known.map_or(0, |known| known.replicas as usize))
        };
        seen.total += 1;
        match &kpi.measure {
            Measure::Serving { service, replicas } | Measure::Interruption { service, replicas } => {
                let (places, wanted) = there(service);
                seen.note(self.now, places.len() >= replicas.unwrap_or(wanted));
            }
            Measure::Delay { channel, .. } => {
                let Some(channel) = resolved.channels.iter().find(|c| c.name == *channel) else { return };
                let (from, to) = (there(channel.from.as_str()).0, there(channel.to.as_str()).0);
                let delays = from.iter().map(|from| self.nearest_us(*from, to) / 1_000.0);
                seen.values.extend(delays);
                if from.is_empty() {
                    seen.values.push(f64::INFINITY);
                }
            }
            Measure::Following { .. } => {
                let Some(route) = &self.scenario.apps[app].route else { return };
                let Some(UserLocation { stop, since: Some(since) }) = self.endpoints.get(&(app, copy)) else {
                    return;
                };
                let stop = &route.stops[*stop];
                if seen.followed == Some(*since) {
                    return;
                }
                // The user moved again before the service had followed, so following took at least as long as
                // the stay.
                let before = seen.bad_since.replace(*since).filter(|before| before != since);
                seen.values.extend(before.map(|before| seconds(since - before)));
                let places: Vec<usize> =
                    there(&route.service).0.iter().copied().filter(|at| self.is_at(*at, stop)).collect();
                let near = resolved.channels.iter().all(|channel| {
                    let other = match route.service.as_str() {
                        service if channel.from.as_str() == service => &channel.to,
                        service if channel.to.as_str() == service => &channel.from,
                        _ => return true,
                    };
                    let limit = channel.delay_max.map_or(f64::MAX, Micros::as_f64);
                    self.worst_delay_us(&places, there(other.as_str()).0) <= limit
                });
                if near && !places.is_empty() {
                    seen.followed = seen.bad_since.take();
                    seen.values.push(seconds(self.now - since));
                }
            }
            Measure::Outside { regions, service: only } => {
                let is_outside =
                    |at: &&usize| !self.region_of(**at).is_some_and(|region| regions.contains(&region));
                let count: usize = resolved
                    .services
                    .iter()
                    .filter(|service| only.as_deref().is_none_or(|only| only == service.name.as_str()))
                    .map(|service| there(service.name.as_str()).0.iter().filter(is_outside).count())
                    .sum();
                seen.most = seen.most.max(f64::from(u32::try_from(count).unwrap_or(u32::MAX)));
            }
            Measure::Power => {
                let full = |node: &NodePart| node.ledger.power.map_or(0.0, |(_, full)| full.as_f64());
                let fleet: f64 = self.nodes().map(|(_, _, node)| full(node)).sum();
                let drawn: f64 = resolved
                    .services
                    .iter()
                    .flat_map(|service| {
                        let cpu = service.workload.resources.cpu.as_f64();
                        let nodes = there(service.name.as_str()).0.iter();
                        nodes.filter_map(|at| self.machines[*at].node.as_ref()).map(move |node| (node, cpu))
                    })
                    .map(|(node, cpu)| full(node) * cpu / node.capacity.cpu.as_f64().max(1.0))
                    .sum();
                seen.most = seen.most.max(100.0 * drawn / fleet.max(1.0));
            }
        }
    }

    /// Returns the largest one-way delay from a machine in `from` to its nearest machine in `to`, in
    /// microseconds. Infinite if either side is empty.
    fn worst_delay_us(&self, from: &[usize], to: &[usize]) -> f64 {
        from.iter().map(|from| self.nearest_us(*from, to)).reduce(f64::max).unwrap_or(f64::INFINITY)
    }

    fn nearest_us(&self, from: usize, to: &[usize]) -> f64 {
        to.iter().filter_map(|to| self.net.mean_delay(from, *to)).fold(f64::INFINITY, f64::min)
    }

    fn is_at(&self, at: usize, stop: &Stop) -> bool {
        let has = |labels: &[(String, String)], key: &String, value: &String| {
            labels.iter().any(|(known, is)| known == key && is == value)
        };
        self.machines[at].node.as_ref().is_some_and(|node| {
            stop.node.iter().all(|(key, value)| has(&node.ledger.labels, key, value))
                && stop.cluster.iter().all(|(key, value)| has(&node.cluster_labels, key, value))
        })
    }

    fn region_of(&self, at: usize) -> Option<String> {
        let node = self.machines[at].node.as_ref()?;
        let labels = node.ledger.labels.iter().chain(&node.cluster_labels);
        labels.filter(|(key, _)| key == REGION_LABEL).map(|(_, value)| value.clone()).next()
    }

    /// Returns the KPI values of the run.
    ///
    /// # Errors
    /// Fails if a KPI is out of bounds or has no samples.
    pub(crate) fn evaluate_kpis(&self) -> Result<Vec<KpiResult>, Violation> {
        let mut figures = Vec::new();
        for (number, kpi) in self.scenario.kpis.iter().enumerate() {
            let of = || self.kpi_monitor.samples.range((number, 0)..(number + 1, 0)).map(|(_, seen)| seen);
            let value = if let Some(percent) = kpi.measure.percent() {
                // A move that the service has not yet followed counts too.
                let waiting = |seen: &KpiSamples| seen.bad_since.map(|since| seconds(self.now - since));
                let values = of().flat_map(|seen| seen.values.iter().copied().chain(waiting(seen)));
                quantile(values.collect(), percent)
            } else {
                let worst = if kpi.at_least.is_some() { f64::min } else { f64::max };
                of().filter_map(|seen| seen.figure(&kpi.measure, self.now)).reduce(worst)
            };
            let wrong = |found: String| {
                Violation::of(Invariant::Kpi, format!("{}: {found}, wanted {}", kpi.about, kpi.bound()))
            };
            let value = value.ok_or_else(|| wrong("never happened".to_owned()))?;
            let unit = kpi.measure.unit();
            if !kpi.holds(value) {
                return Err(wrong(format!("{value:.3} {unit}")));
            }
            figures.push(KpiResult { about: kpi.about.clone(), value, unit, bound: kpi.bound() });
        }
        Ok(figures)
    }
}

impl KpiSamples {
    fn note(&mut self, now: u64, holds: bool) {
        self.good += u64::from(holds);
        if holds {
            self.most = self.most.max(self.bad_since.take().map_or(0.0, |since| seconds(now - since)));
        } else {
            self.bad_since.get_or_insert(now);
        }
    }

    /// Returns the value for one application instance; `None` for percentile KPIs, which pool the values of
    /// all instances.
    #[allow(clippy::cast_precision_loss)]
    fn figure(&self, measure: &Measure, now: u64) -> Option<f64> {
        match measure {
            Measure::Serving { .. } => Some(100.0 * self.good as f64 / self.total.max(1) as f64),
            Measure::Interruption { .. } => {
                Some(self.most.max(self.bad_since.map_or(0.0, |since| seconds(now - since))))
            }
            Measure::Delay { .. } | Measure::Following { .. } => None,
            Measure::Outside { .. } | Measure::Power => Some(self.most),
        }
    }
}

/// Returns the smallest value that `percent` per cent of all values do not exceed.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
fn quantile(mut values: Vec<f64>, percent: f64) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let within = (values.len() as f64 * percent / 100.0).ceil() as usize;
    values.get(within.saturating_sub(1)).copied()
}
