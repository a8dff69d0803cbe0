//! A lead's scalers as the API and the metrics show them.

use codeco_fabric::clock::wall_now;
use codeco_fabric::peers::ScalersQuery;
use codeco_fabric::process::{Member, Metric, MetricSpec, catalog};
use codeco_learning::scaling::STEPS_PER_DAY;
use codeco_placement::lead::Range;
use codeco_protocol::api::{CheckView, ScalerPlot, ScalerView, ScalingLimits, Verdict};
use codeco_protocol::ids::ClusterName;

use super::scalers::{Scalers, key_of};
use super::track::{Track, Why};

/// Number of spans in the past of a plot, and in its forecast.
const SPANS: (u64, u64) = (288, 72);
/// Maximum number of steps in the past of a plot.
const PAST_STEPS_MAX: u64 = 2 * STEPS_PER_DAY;
/// Maximum number of services that the check of `doctor` names.
const NAMED_MAX: usize = 8;

impl Scalers {
    /// Returns the matching scalers as JSON. It is the only way by which their loads reach another member's API.
    ///
    /// # Errors
    /// This member has no cluster, or is not in charge of it.
    pub fn answer(&self, member: &Member, query: &ScalersQuery) -> Result<Vec<u8>, String> {
        let cluster = member.shared_state.own.cluster().ok_or("a hub scales nothing")?;
        let ranges = self.complete_ranges().ok_or("it is still taking over, or is no longer the leader")?;
        serde_json::to_vec(&self.views(cluster, &ranges, query)).map_err(|error| error.to_string())
    }

    fn views(&self, cluster: &ClusterName, ranges: &[Range], query: &ScalersQuery) -> Vec<ScalerView> {
        let is_selected = |range: &&Range| {
            query.namespace.as_ref().is_none_or(|it| *it == range.namespace)
                && query.app.as_ref().is_none_or(|it| *it == range.app)
                && query.plotted.as_ref().is_none_or(|it| *it == range.service)
        };
        let tracks = self.tracks.lock();
        let shown = |range: &Range| {
            let track = tracks.get(&key_of(range));
            let plot = track.filter(|_| query.plotted.is_some()).map(plot);
            ScalerView { plot, ..view(cluster, range, track) }
        };
        ranges.iter().filter(is_selected).map(shown).collect()
    }

    /// Returns the check of `codeco doctor`, if a service is scaled. It has no figures, which may be private.
    #[must_use]
    pub fn check(&self) -> Option<CheckView> {
        let ranges = self.present_ranges();
        ranges.first()?;
        let tracks = self.tracks.lock();
        let mut problems = ranges.iter().filter_map(|range| {
            let reason = tracks.get(&key_of(range))?.problem.as_ref()?.reason;
            Some(format!("{} of app {}/{}: {reason:?}", range.service, range.namespace, range.app))
        });
        let mut found: Vec<String> = problems.by_ref().take(NAMED_MAX).collect();
        let unnamed = problems.count();
        found.extend((unnamed > 0).then(|| format!("and {unnamed} more")));
        let method = "looked at the scalers of this leader";
        if found.is_empty() {
            return Some(CheckView::new("scalers", Verdict::Ok, method, "none has a problem".to_owned()));
        }
        let check = CheckView::new("scalers", Verdict::Warning, method, found.join("; "));
        Some(check.with_fix("`codeco explain app/NAME` has the cause; fix the signal, or add capacity"))
    }

    /// Returns the metrics of all scalers.
    #[must_use]
    pub fn metrics(&self) -> Vec<Metric> {
        let ranges = self.present_ranges();
        let tracks = self.tracks.lock();
        let rows = || {
            ranges.iter().filter_map(|range| {
                let labels = vec![
                    ("app_namespace", range.namespace.to_string()),
                    ("app", range.app.to_string()),
                    ("app_service", range.service.to_string()),
                ];
                Some((labels, range, tracks.get(&key_of(range))?))
            })
        };
        let gauge = |spec: MetricSpec, value: fn(&Range, &Track) -> Option<f64>| {
            spec.with(
                rows().filter_map(|(labels, range, track)| Some((labels, value(range, track)?))).collect(),
            )
        };
        let problems = rows().filter_map(|(mut labels, _, track)| {
            labels.push(("reason", format!("{:?}", track.problem.as_ref()?.reason)));
            Some((labels, 1.0))
        });
        let changes = rows().flat_map(|(labels, _, Track { changes, .. })| {
            [("up", changes.up), ("down", changes.down), ("wake", changes.wake)].map(|(direction, count)| {
                ([labels.clone(), vec![("direction", direction.to_owned())]].concat(), count as f64)
            })
        });
        vec![
            gauge(catalog::SCALER_REPLICAS, |range, _| Some(range.count().into())),
            gauge(catalog::SCALER_REPLICAS_READY, |range, _| Some(range.ready().into())),
            gauge(catalog::SCALER_REPLICAS_MAX, |range, _| Some(range.ceiling.into())),
            gauge(catalog::SCALER_LOAD_REPLICAS, |_, track| Some(track.load? / track.per_replica)),
            gauge(catalog::SCALER_START_SECONDS, |_, track| start_seconds(track)),
            catalog::SCALER_PROBLEM.with(problems.collect()),
            catalog::SCALER_CHANGES.with(changes.collect()),
        ]
    }
}

fn start_seconds(track: &Track) -> Option<f64> {
    Some(track.core.start_steps()? * track.steps.span(1).as_f64() / 1e6)
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn view(cluster: &ClusterName, range: &Range, track: Option<&Track>) -> ScalerView {
    let chosen = track.and_then(|track| track.core.records().into_iter().find(|record| record.is_chosen));
    ScalerView {
        namespace: range.namespace.clone(),
        app: range.app.clone(),
        service: range.service.clone(),
        cluster: cluster.clone(),
        signal: range.scaling.signal_kind().map_or_default(|kind| kind.to_string()),
        mode: range.scaling.mode().to_string(),
        limits: ScalingLimits { min: range.floor, max: range.ceiling },
        replicas: range.count(),
        ready: range.ready(),
        private: false,
        load: track.and_then(|track| track.load),
        per_replica: range.scaling.per_replica(&range.request),
        target_percent: range.scaling.target_percent,
        reason: track.map_or(Why::Unmeasured, |track| track.why).to_string(),
        problem: track.and_then(|track| track.problem.clone()),
        start_ms: track.and_then(start_seconds).map(|seconds| (seconds * 1e3).round() as u64),
        rule: chosen.map(|record| record.candidate.to_string()),
        plot: None,
    }
}

fn plot(track: &Track) -> ScalerPlot {
    let history = track.core.history();
    let end = track.steps.at(wall_now()) + 1;
    let known = (end.saturating_sub(PAST_STEPS_MAX)..end).find(|step| history.load_at(*step).is_some());
    // A young history gets short spans, so that its first minutes can be seen.
    let span = (end - known.unwrap_or(end)).div_ceil(SPANS.0).max(1);
    let starts = || (1..=SPANS.0).rev().map(|back| end.saturating_sub(back * span));
    let highest =
        |loads: &mut dyn Iterator<Item = f64>| loads.reduce(f64::max).map(|load| load * track.per_replica);
    let outlook = track.core.outlook(u32::try_from(SPANS.1 * span).unwrap_or(u32::MAX));
    let expected = |number: u64| {
        let steps = end + number * span..end + (number + 1) * span;
        highest(&mut outlook.iter().filter(|it| steps.contains(&it.step)).map(|it| it.load))
    };
    ScalerPlot {
        now: track.steps.start_of(end),
        span_ms: track.steps.span(span).as_f64() / 1e3,
        load: starts()
            .map(|first| highest(&mut (first..first + span).filter_map(|it| history.load_at(it))))
            .collect(),
        replicas: starts().map(|first| track.counts.highest(first, first + span)).collect(),
        forecast: (0..SPANS.1).map(expected).collect(),
    }
}
