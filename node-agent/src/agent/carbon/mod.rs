//! The carbon intensity of this node's electricity: its source, and the forecast that a lead publishes.

mod report;
mod source;

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use codeco_actors::acm::doctor::set_carbon_check;
use codeco_actors::mdm::energy::{Intensity, TABLE_BYTES_MAX, TableOptions, read_table};
use codeco_actors::swm::ElectorRef;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::monitoring::Server;
use codeco_fabric::process::{Cadence, Member, Routine, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_placement::election::elector::ElectorInput;
use codeco_protocol::carbon::{CarbonForecast, CarbonReading, INTENSITY_MAX};
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use parking_lot::{Mutex, MutexGuard};

use super::options::AgentConfig;
pub(super) use source::CarbonSource;

/// Step of a query, and the time between two queries.
const QUERY_STEP_MS: u64 = 900_000;
/// Time that a query looks back: enough for the first forecast of a new lead, and for its error.
const QUERY_SPAN_MS: u64 = 2 * 86_400_000;
/// The same on a lead, which forecasts from a whole week.
const LEAD_QUERY_SPAN_MS: u64 = 8 * 86_400_000;
/// Pause after a failed query.
const QUERY_RETRY: Micros = Micros::from_secs(60);
/// Maximum time until a new lead publishes its forecast.
const POLL_MAX: Duration = Duration::from_secs(10);
/// An unchanged forecast is published again when one in this many of its steps has passed.
const PASSED_ONE_IN: usize = 8;

#[derive(Default)]
struct State {
    /// The latest values. They stay when the source fails, and end by themselves.
    intensity: Option<Arc<Intensity>>,
    /// The modification time and size of the file when it was last read.
    file_version: Option<(SystemTime, u64)>,
    next_query: BootTime,
    /// The reading of the latest values, and the error of a later attempt.
    read: CarbonReading,
    /// The reading that events and `doctor` tell; `None` before the first attempt.
    reported: Option<CarbonReading>,
    published_reading: Option<CarbonReading>,
    published: Option<CarbonForecast>,
}

/// The result of reading a source.
struct Values {
    intensity: Intensity,
    reading: CarbonReading,
}

impl From<Intensity> for Values {
    fn from(intensity: Intensity) -> Self {
        Self { intensity, reading: CarbonReading::default() }
    }
}

/// The intensity of this node.
pub(super) struct Carbon {
    source: Option<CarbonSource>,
    /// The zone if none is named.
    region: Option<String>,
    state: Mutex<State>,
}

/// Returns `true` if readers of `published` would miss something of `forecast`.
fn is_news(published: Option<&CarbonForecast>, forecast: &CarbonForecast) -> bool {
    published.is_none_or(|published| {
        let passed = published.index_at(forecast.start).unwrap_or(usize::MAX);
        let differs =
            forecast.steps().any(|(at, value)| published.at(at).is_some_and(|known| known != value));
        differs
            || passed > published.values.len() / PASSED_ONE_IN
            || forecast.values.len() > published.values.len()
    })
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn query(server: &Server, query: &str, now: WallTime, span_ms: u64) -> Result<Intensity, String> {
    let end = now.0 - now.0 % QUERY_STEP_MS;
    let range = (WallTime(end.saturating_sub(span_ms)), WallTime(end));
    let all = server.query_range(query, range, QUERY_STEP_MS)?;
    let [series] = all.as_slice() else {
        return Err(format!("the query gives {} series, expected one", all.len()));
    };
    if let Some((_, wrong)) =
        series.points.iter().find(|(_, value)| !(0.0..=f64::from(INTENSITY_MAX)).contains(value))
    {
        return Err(format!("the query gives {wrong}, expected 0 to {INTENSITY_MAX} g/kWh"));
    }
    let points = series.points.iter().map(|(at, value)| (*at, value.round() as u16));
    Intensity::timed(points.collect()).ok_or_else(|| "the query gives no number".to_owned())
}

fn read_file(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // One byte more than allowed lets the reader refuse the file.
    File::open(path)?.take(TABLE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn values_of(bytes: &[u8], options: &TableOptions) -> Result<Values, String> {
    let table = read_table(bytes, options).map_err(|error| error.to_string())?;
    let doubts = table.doubts.iter().map(ToString::to_string).collect();
    let reading = CarbonReading { table: Some(table.reading), doubts, problem: None };
    Ok(Values { intensity: table.intensity, reading })
}

impl Carbon {
    pub(super) fn new(config: &AgentConfig) -> Arc<Self> {
        let region = config.labels.iter().chain(&config.cluster_labels).find(|(key, _)| key == REGION_LABEL);
        let region = region.map(|(_, value)| value.clone());
        Arc::new(Self { source: config.carbon.clone(), region, state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn intensity(&self) -> Option<Arc<Intensity>> {
        self.state().intensity.clone()
    }

    /// Reads the source if it may have changed. Blocks.
    fn read(&self, member: &Member) -> Option<Result<Values, String>> {
        match self.source.as_ref()? {
            CarbonSource::Factor(factor) => Some(Ok(Intensity::Constant(*factor).into())),
            CarbonSource::File(path, options) => {
                let version =
                    std::fs::metadata(path).and_then(|file| Ok((file.modified()?, file.len()))).ok();
                if std::mem::replace(&mut self.state().file_version, version) == version && version.is_some()
                {
                    return None;
                }
                // Mended permissions change neither time nor size, so the file is opened again.
                let bytes = read_file(path).inspect_err(|_| self.state().file_version = None);
                let options = TableOptions { region: self.region.clone(), ..options.clone() };
                let read =
                    bytes.map_err(|error| error.to_string()).and_then(|bytes| values_of(&bytes, &options));
                Some(read.map_err(|problem| format!("{}: {problem}", path.display())))
            }
            CarbonSource::Query(server, text) => {
                if boot_now() < self.state().next_query {
                    return None;
                }
                let span_ms = if member.is_lead() { LEAD_QUERY_SPAN_MS } else { QUERY_SPAN_MS };
                let read = query(server, text, wall_now(), span_ms);
                let until_next_step = Micros::from_millis(QUERY_STEP_MS - wall_now().0 % QUERY_STEP_MS);
                self.state().next_query =
                    boot_now() + if read.is_ok() { until_next_step } else { QUERY_RETRY };
                Some(read.map(Values::from))
            }
        }
    }

    /// Reads the source and reports a change of its reading. On the lead, publishes that and the forecast, which it
    /// returns. Blocks.
    fn refresh(&self, member: &Member) -> Option<CarbonForecast> {
        let read = self.read(member);
        let mut state = self.state();
        match read {
            Some(Ok(values)) => {
                state.intensity = Some(Arc::new(values.intensity));
                state.read = values.reading;
            }
            Some(Err(error)) => state.read.problem = Some(error),
            None => {}
        }
        // A constant of 0 is the operator's own word.
        let varying =
            state.intensity.as_deref().filter(|_| !matches!(self.source, Some(CarbonSource::Factor(_))));
        let reading = report::at(wall_now(), &state.read, varying);
        for news in report::news(&state.reported.clone().unwrap_or_default(), &reading) {
            member.events.record(NewEvent {
                kind: news.kind,
                reason: news.reason,
                object_kind: "Node",
                object: member.name.clone(),
                message: news.message,
            });
        }
        if member.is_lead() && state.published_reading.as_ref() != Some(&reading) {
            let fields =
                if reading == CarbonReading::default() { Extensions::NONE } else { Extensions::of(&reading) };
            member.shared_state.publish(|facts| {
                facts.set_fields(&FactKey::Carbon, fields);
            });
            state.published_reading = Some(reading.clone());
        }
        state.reported = Some(reading);
        let forecast = state.intensity.as_ref().filter(|_| member.is_lead())?.forecast(wall_now())?;
        if is_news(state.published.as_ref(), &forecast) {
            member.shared_state.publish_fact(&FactKey::Carbon, Fact::Carbon(Box::new(forecast.clone())));
            state.published = Some(forecast.clone());
        }
        Some(forecast)
    }

    /// Builds the actor that keeps the intensity up to date, if there is a source.
    pub(super) fn child(
        self: &Arc<Self>,
        member: &Arc<Member>,
        elector: &ElectorRef,
        period: Duration,
    ) -> Option<ChildSpec> {
        self.source.as_ref()?;
        let carbon = Arc::clone(self);
        set_carbon_check(member, move || {
            let state = carbon.state();
            let present = state.intensity.as_ref().and_then(|intensity| intensity.at(wall_now()));
            state.reported.as_ref().map(|reading| report::check(reading, present))
        });
        let fresh = CarbonRoutine {
            carbon: Arc::clone(self),
            member: Arc::clone(member),
            elector: elector.clone(),
            is_first_run: true,
        };
        Some(routine_child("carbon", Policy::default(), Cadence::Every(period.min(POLL_MAX)), move || {
            // The values outlast a restart, because the source may be out of reach.
            let mut state = fresh.carbon.state();
            *state = State {
                intensity: state.intensity.take(),
                read: std::mem::take(&mut state.read),
                ..State::default()
            };
            fresh.clone()
        }))
    }
}

#[derive(Clone)]
struct CarbonRoutine {
    carbon: Arc<Carbon>,
    member: Arc<Member>,
    elector: ElectorRef,
    is_first_run: bool,
}

#[async_trait]
impl Routine for CarbonRoutine {
    async fn run(&mut self) -> Result<(), String> {
        let Self { carbon, member, elector, .. } = self.clone();
        let refreshing = tokio::task::spawn_blocking(move || {
            if let Some(forecast) = carbon.refresh(&member) {
                // A restarting elector gets the next one.
                let _ = elector.try_send(CoreMessage::Input(ElectorInput::Carbon(forecast)));
            }
        });
        // The first run is part of the actor's start, which must not wait for a server that is cut off.
        if std::mem::take(&mut self.is_first_run) {
            return Ok(());
        }
        refreshing.await.map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forecast_is_published_when_it_changes_or_runs_short() {
        let from = |start: u64, value| CarbonForecast {
            start: WallTime(start),
            step_ms: 1,
            values: vec![value; 24],
            error: None,
        };
        let is_due = |forecast| is_news(Some(&from(0, 100)), &forecast);
        assert_eq!([from(3, 100), from(4, 100), from(0, 101)].map(is_due), [false, true, true]);
        assert!(!is_news(Some(&CarbonForecast::constant(5)), &CarbonForecast::constant(5)));
    }
}
