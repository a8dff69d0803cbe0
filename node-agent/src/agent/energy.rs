//! Energy accounting on this node: periodically reads one source and updates the accounts, which are the
//! running totals of the node and of each application (docs/guides/energy.md). The source is Kepler (an
//! exporter of energy metrics), RAPL (the CPU's energy counters), or a curve that estimates power from the
//! load.

use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_actors::mdm::energy::{
    Accounts, BODY_MAX, EnergyThrottle, Meter, MeteredReplica, NodeConsumption, PodName, PowerRange,
    Presence, Reading, power_at, read_kepler,
};
use codeco_actors::pdlc::sampler::Sampler;
use codeco_actors::swm::LedgerRef;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::http::client;
use codeco_fabric::process::{Cadence, ConfigError, Metric, Routine, catalog, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_placement::ledger::LedgerInput;
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::gossip::{AccountsFact, AppEnergy, EnergyFact, EnergySource, Fact, FactKey};
use codeco_protocol::units::{BootTime, Micros, MilliCpu, MilliWatts};
use codeco_protocol::wire::{self, WireMessage as _};
use codeco_protocol::workload::Workload;
use parking_lot::Mutex;

use super::accounts;
use super::carbon::Carbon;
use super::options::{AgentConfig, RuntimeKind};
use super::rapl::{self, Registers};
use super::workloads::Workloads;
use crate::runtime::kubernetes::{KubernetesRuntime, pod_name};

/// Timeout for Kepler's complete response.
const KEPLER_DEADLINE: Duration = Duration::from_secs(5);
/// Interval between saves of the accounts. After a restart, energy used since the last save is counted again.
const SAVE_EVERY: Micros = Micros::from_secs(30);
/// Name of the file with the accounts of services and carbon. The meter's file keeps its released format.
const ACCOUNTS_FILE: &str = "accounts.json";
/// Node label that declares the idle and full power in watts, such as `60-180`.
const POWER_LABEL: &str = "codeco.he-codeco.eu/power-watts";

/// Configuration of energy measurement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnergyConfig {
    /// URL of Kepler's metrics on this node.
    pub kepler: Option<String>,
    /// Port of Kepler's pod on this node, used if there is no URL.
    pub kepler_port: Option<u16>,
    /// Folder of the RAPL energy counters; `None` disables them.
    pub rapl: Option<PathBuf>,
    /// Interval between readings.
    pub period: Duration,
}

impl EnergyConfig {
    pub(super) fn new(
        kepler: Option<&str>,
        rapl: Option<&Path>,
        period_ms: Option<u64>,
    ) -> Result<Self, ConfigError> {
        let invalid = |field, found: &str, expected: &str| ConfigError::Value {
            field,
            found: format!("{found:?}"),
            expected: expected.to_owned(),
        };
        let is_address = |text: &str| {
            let address: Option<ureq::http::Uri> = text.parse().ok();
            address.is_some_and(|address| address.scheme_str() == Some("http") && address.host().is_some())
        };
        if let Some(found) = kepler.filter(|kepler| !is_address(kepler)) {
            return Err(invalid("kepler", found, "an address such as http://10.0.0.7:28282/metrics"));
        }
        let period_ms = period_ms.unwrap_or(30_000);
        if !(100..=600_000).contains(&period_ms) {
            return Err(invalid("energy-ms", &period_ms.to_string(), "100 to 600000"));
        }
        let rapl = rapl.unwrap_or(Path::new(rapl::FOLDER));
        Ok(Self {
            kepler: kepler.map(ToOwned::to_owned),
            kepler_port: None,
            rapl: (rapl != Path::new("none")).then(|| rapl.to_owned()),
            period: Duration::from_millis(period_ms),
        })
    }
}

/// Parses the idle and full-load power from a node's labels.
pub(super) fn power_from_labels(labels: &[(String, String)]) -> Option<(MilliWatts, MilliWatts)> {
    let (_, text) = labels.iter().find(|(key, _)| key == POWER_LABEL)?;
    let watts = |part: &str| part.parse::<u32>().ok().map(|watts| MilliWatts(u64::from(watts) * 1_000));
    let range = text.split_once('-').and_then(|(idle, full)| Some((watts(idle)?, watts(full)?)));
    let range = range.filter(|(idle, full)| idle <= full);
    if range.is_none() {
        tracing::warn!(
            label = POWER_LABEL,
            found = text,
            "label ignored: expected idle and full watts, such as 60-180"
        );
    }
    range
}

/// Converts a copy to its entry for the accounts.
pub(super) fn metered(workload: &Workload) -> MeteredReplica {
    let spec = &workload.spec;
    MeteredReplica {
        app: workload.replica.app,
        name: (spec.namespace.to_string(), spec.app.to_string()),
        service: workload.replica.service.to_string(),
        cpu: spec.resources.cpu,
        presence: Presence::WHOLE,
        pod: Some(PodName { namespace: spec.namespace.to_string(), name: pod_name(workload) }),
    }
}

/// The place of Kepler's metrics.
enum KeplerAddress {
    Url(String),
    /// A port of its pod, which gets a new address whenever it is replaced.
    Pod(Arc<KubernetesRuntime>, u16),
}

impl KeplerAddress {
    fn url(&self) -> Result<String, String> {
        match self {
            Self::Url(url) => Ok(url.clone()),
            Self::Pod(runtime, port) => {
                let address = runtime.kepler_address().ok_or("this node has no pod of Kepler")?;
                Ok(format!("http://{}/metrics", std::net::SocketAddr::new(address, *port)))
            }
        }
    }
}

/// The source of energy readings.
enum EnergyReader {
    Kepler(ureq::Agent, KeplerAddress),
    Rapl(Registers),
    // An estimate from the CPU load, between the idle and the full-load power.
    Curve(MilliWatts, MilliWatts),
    /// No source is available; holds the reason.
    Unavailable(String),
}

impl EnergyReader {
    /// Picks the best available source: Kepler, then RAPL, then the declared power range.
    fn find(config: &AgentConfig, kubernetes: Option<Arc<KubernetesRuntime>>) -> Self {
        let pod = kubernetes
            .zip(config.energy.kepler_port)
            .map(|(runtime, port)| KeplerAddress::Pod(runtime, port));
        if let Some(address) = config.energy.kepler.clone().map(KeplerAddress::Url).or(pod) {
            // Kepler runs on this node, so no proxy is needed.
            let agent = client::config(KEPLER_DEADLINE).http_status_as_error(true).build();
            return Self::Kepler(agent.new_agent(), address);
        }
        let registers = match &config.energy.rapl {
            Some(folder) => Registers::open(folder),
            None => Err("--rapl is none".to_owned()),
        };
        match (registers, config.power) {
            (Ok(registers), _) => Self::Rapl(registers),
            (Err(_), Some((idle, full))) => Self::Curve(idle, full),
            (Err(why), None) => Self::Unavailable(format!(
                "no --kepler is given, the CPU's energy registers cannot be read ({why}), and no --power-watts are \
                 declared"
            )),
        }
    }

    fn source(&self) -> Option<EnergySource> {
        match self {
            Self::Kepler(..) => Some(EnergySource::Kepler),
            Self::Rapl(_) => Some(EnergySource::Rapl),
            Self::Curve(..) => Some(EnergySource::Curve),
            Self::Unavailable(_) => None,
        }
    }
}

struct State {
    meter: Meter,
    accounts: Accounts,
    // Learns the idle and full-load power from the readings.
    range: PowerRange,
    // Limits how often the energy fact is published.
    throttle: EnergyThrottle,
    // Measures the CPU load.
    sampler: Sampler,
    /// Time of the last save of the accounts.
    saved_at: Option<BootTime>,
    /// Most recent power reading.
    power: Option<MilliWatts>,
    /// The same, but kept while the source fails.
    last_power: Option<MilliWatts>,
    /// The idle and full-load power reported to placement.
    reported_range: Option<(MilliWatts, MilliWatts)>,
    /// The reason why there is no current reading, or empty after a successful one.
    last_error: String,
    failures: u64,
}

/// The energy accounting of this node.
pub(super) struct Energy {
    reader: EnergyReader,
    pub(super) carbon: Arc<Carbon>,
    declared_range: Option<(MilliWatts, MilliWatts)>,
    rapl: Option<PathBuf>,
    path: PathBuf,
    capacity: MilliCpu,
    runs_pods: bool,
    load_step_ms: u64,
    state: Mutex<State>,
}

impl Energy {
    pub(super) fn open(config: &AgentConfig, kubernetes: Option<Arc<KubernetesRuntime>>) -> Arc<Self> {
        let path = config.state.join("energy");
        // The boot id tells the meter whether the machine has rebooted since the last save.
        let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let meter = load_meter(&path).unwrap_or_else(|why| {
            tracing::warn!(path = %path.display(), %why, "energy accounts restart from zero");
            Meter::default()
        });
        let origin = EnergyReader::find(config, kubernetes);
        if let EnergyReader::Unavailable(why) = &origin {
            tracing::info!(%why, "the energy of this node is unknown");
        }
        let last_error = match &origin {
            EnergyReader::Unavailable(why) => why.clone(),
            _ => String::new(),
        };
        let state = State {
            meter: meter.resume(boot.trim()),
            accounts: accounts::load(&path.with_file_name(ACCOUNTS_FILE)),
            range: PowerRange::default(),
            throttle: EnergyThrottle::default(),
            sampler: Sampler::new(config.load_replay.clone()),
            saved_at: None,
            power: None,
            last_power: None,
            reported_range: None,
            last_error,
            failures: 0,
        };
        Arc::new(Self {
            reader: origin,
            carbon: Carbon::new(config),
            declared_range: config.power,
            rapl: config.energy.rapl.clone(),
            path,
            capacity: config.capacity.cpu,
            runs_pods: config.runtime == RuntimeKind::Kubernetes,
            load_step_ms: u64::from(config.load_step_ms),
            state: Mutex::new(state),
        })
    }

    /// Reads the source once, blocking. Returns facts if there is a change worth publishing.
    fn sample(
        &self,
        now: BootTime,
        mut replicas: Vec<MeteredReplica>,
        capacity: MilliCpu,
    ) -> Option<(EnergyFact, Option<AccountsFact>)> {
        // Only Kepler measures the energy of individual pods.
        if !self.runs_pods || self.reader.source() != Some(EnergySource::Kepler) {
            for replica in &mut replicas {
                replica.pod = None;
            }
        }
        let mut state = self.state.lock();
        let state = &mut *state;
        // The argument is the number of the current step of the load history.
        let load = state.sampler.sample(wall_now().0 / self.load_step_ms.max(1)).map(|(cpu, _)| cpu);
        match self.read(state, now, load, replicas, capacity) {
            Ok(Some(reading)) => {
                let (mut by_pod, intensity) = (Default::default(), self.carbon.intensity());
                state.power = state.meter.record_by_pod(&reading, &mut by_pod);
                state.last_power = state.power;
                state.accounts.update(
                    wall_now(),
                    &state.meter,
                    (&reading.replicas, &by_pod),
                    intensity.as_deref(),
                );
                state.last_error.clear();
                // Learn the power range only from measurements: the curve is itself derived from the declared
                // range.
                if let (Some(power), Some(load)) = (state.power, load)
                    && reading.source != EnergySource::Curve
                {
                    state.range.learn(load, power);
                    state.reported_range = state.range.estimate(self.declared_range);
                }
                self.save(state, now);
            }
            Ok(None) => {}
            Err(trouble) => {
                if state.last_error != trouble {
                    tracing::warn!(%trouble, "cannot read energy; the source keeps counting meanwhile");
                }
                (state.last_error, state.power) = (trouble, None);
                state.failures += 1;
            }
        }
        let fact = self.fact(state);
        let accounts = || state.accounts.node_and_idle().map(|_| state.accounts.fact());
        state.throttle.should_publish(now, &fact).then(|| (fact, accounts()))
    }

    /// Takes one reading. Returns `None` if there is no source, or no load sample for the curve yet.
    fn read(
        &self,
        state: &State,
        at: BootTime,
        load: Option<f64>,
        replicas: Vec<MeteredReplica>,
        capacity: MilliCpu,
    ) -> Result<Option<Reading>, String> {
        let Some(source) = self.reader.source() else { return Ok(None) };
        let mut pods = Default::default();
        let node = match &self.reader {
            EnergyReader::Kepler(agent, address) => {
                let address = &address.url()?;
                let failed = |error: &dyn std::fmt::Display| format!("Kepler at {address}: {error}");
                let mut response = agent.get(address).call().map_err(|e| failed(&e))?;
                let body = BufReader::new(response.body_mut().with_config().limit(BODY_MAX).reader());
                let is_wanted = |pod: &PodName| {
                    state.meter.is_tracking(pod)
                        || replicas.iter().any(|replica| replica.pod.as_ref() == Some(pod))
                };
                // A zone is one RAPL counter, and its range is the value at which it wraps.
                let counter_range = |zone: &str| rapl::max_energy_range(self.rapl.as_deref()?, zone);
                let metrics = read_kepler(body, is_wanted, counter_range).map_err(|e| failed(&e))?;
                if !metrics.has_pods && replicas.iter().any(|replica| replica.pod.is_some()) {
                    return Err(failed(&"it reports no pods: add `pod` to its metricsLevel"));
                }
                pods = metrics.pods;
                NodeConsumption::Counters(metrics.zones)
            }
            EnergyReader::Rapl(registers) => NodeConsumption::Counters(registers.read()?),
            EnergyReader::Curve(idle, full) => {
                // The first sample has no load. It counts no energy either, and only begins the first interval.
                let begins = state.meter.last_read_at().is_none();
                let Some(load) = load.or(begins.then_some(0.0)) else { return Ok(None) };
                NodeConsumption::Power(power_at(*idle, *full, load))
            }
            EnergyReader::Unavailable(_) => return Ok(None),
        };
        Ok(Some(Reading { at, source, node, pods, replicas, capacity, last_power: state.last_power }))
    }

    /// Saves the accounts atomically, at most once per `SAVE_EVERY`. They are not synced, because readers
    /// of the state would wait for the disk.
    fn save(&self, state: &mut State, now: BootTime) {
        if state.saved_at.is_some_and(|saved| now.since(saved) < SAVE_EVERY) {
            return;
        }
        state.saved_at = Some(now);
        let files = [
            (
                self.path.clone(),
                wire::encode(&state.meter).map(|bytes| bytes.to_vec()).map_err(|e| e.to_string()),
            ),
            (
                self.path.with_file_name(ACCOUNTS_FILE),
                serde_json::to_vec(&state.accounts).map_err(|e| e.to_string()),
            ),
        ];
        for (path, bytes) in files {
            let written = bytes.and_then(|bytes| {
                atomic_file::replace(&path, &bytes, atomic_file::ORDINARY, Durability::Unsynced)
                    .map_err(|e| e.to_string())
            });
            if let Err(why) = written {
                tracing::warn!(path = %path.display(), %why, "energy accounts could not be saved");
            }
        }
    }

    fn fact(&self, state: &State) -> EnergyFact {
        // The idle power is published only if it was learned, not declared.
        let unless_declared = |idle| self.declared_range.is_none().then_some(idle);
        EnergyFact {
            source: self.reader.source(),
            problem: state.last_error.clone(),
            power: state.power,
            range: state.reported_range.map(|(low, full)| (unless_declared(low), full)),
            node: state.meter.node().map(|(_, energy)| energy).sum(),
            apps: state
                .meter
                .apps()
                .map(|(app, source, account)| AppEnergy { app, source, energy: account.energy })
                .collect(),
        }
    }

    /// Returns the Prometheus metrics. Unknown values have no sample.
    #[allow(clippy::cast_precision_loss)]
    pub(super) fn metrics(&self) -> Vec<Metric> {
        let state = self.state.lock();
        let from = |source: EnergySource| ("source", source.as_str().to_owned());
        let power = self.reader.source().zip(state.power);
        let power = power.map(|(source, power)| (vec![from(source)], power.as_f64() / 1e3));
        let node = state.meter.node().map(|(source, energy)| (vec![from(source)], energy.joules()));
        // Applications that had the same name one after the other share a series.
        let mut apps = std::collections::BTreeMap::<_, f64>::new();
        for (_, source, account) in state.meter.apps() {
            let labels = vec![
                ("app_namespace", account.namespace.clone()),
                ("app", account.name.clone()),
                from(source),
            ];
            *apps.entry(labels).or_default() += account.energy.joules();
        }
        let intensity = self.carbon.intensity().and_then(|intensity| intensity.at(wall_now()));
        let mut metrics = vec![
            catalog::NODE_POWER_WATTS.with(power.into_iter().collect()),
            catalog::NODE_ENERGY_JOULES.with(node.collect()),
            catalog::APP_ENERGY_JOULES.with(apps.into_iter().collect()),
            catalog::ENERGY_READ_FAILURES.value(state.failures as f64),
            catalog::ENERGY_GAPS.value(state.meter.gaps() as f64),
        ];
        metrics.extend(accounts::metrics(&state.accounts, intensity));
        metrics
    }
}

/// Loads the last saved accounts.
fn load_meter(path: &Path) -> Result<Meter, String> {
    let Ok(file) = File::open(path) else { return Ok(Meter::default()) };
    let mut bytes = Vec::new();
    // One byte more than the largest valid file: this bounds the read, and an oversized file fails to decode.
    let limit = (Meter::MAX_LEN + wire::ENVELOPE_LEN + 1) as u64;
    file.take(limit).read_to_end(&mut bytes).map_err(|e| e.to_string())?;
    wire::decode(&bytes).map_err(|e| e.to_string())
}

/// Builds the actor that samples energy, publishes it as a fact, and sends the node's power range to the
/// ledger.
pub(super) fn energy_child(
    config: &AgentConfig,
    energy: &Arc<Energy>,
    workloads: &Arc<Workloads>,
    ledger: &LedgerRef,
) -> ChildSpec {
    let fresh = EnergyRoutine {
        energy: Arc::clone(energy),
        workloads: Arc::clone(workloads),
        ledger: ledger.clone(),
    };
    let load_replay = config.load_replay.clone();
    routine_child("energy", Policy::default(), Cadence::Every(config.energy.period), move || {
        // The totals outlast a restart: they are published counters, and must not fall back to the last save.
        let mut state = fresh.energy.state.lock();
        state.range = PowerRange::default();
        state.throttle = EnergyThrottle::default();
        state.sampler = Sampler::new(load_replay.clone());
        state.saved_at = None;
        state.power = None;
        fresh.clone()
    })
}

#[derive(Clone)]
struct EnergyRoutine {
    energy: Arc<Energy>,
    workloads: Arc<Workloads>,
    ledger: LedgerRef,
}

#[async_trait]
impl Routine for EnergyRoutine {
    async fn run(&mut self) -> Result<(), String> {
        let Self { energy, workloads, ledger } = &*self;
        let member = &workloads.member;
        // Skip this sample if the running replicas are unknown. The next sample covers the gap.
        let Ok(running) = workloads.runtime.list().await else { return Ok(()) };
        let running = running.iter().filter(|replica| !replica.phase.is_ended());
        let running =
            running.map(|it| ((it.workload.replica.clone(), it.workload.token), metered(&it.workload)));
        let now = boot_now();
        // Without a source no reading will come for which ended copies could wait.
        let last_reading =
            energy.reader.source().map_or(Some(now), |_| energy.state.lock().meter.last_read_at());
        let replicas = workloads.stints.lock().since(last_reading, now, running.collect());
        let capacity = member.fact().node.map_or(energy.capacity, |node| node.capacity.cpu);
        let shared = Arc::clone(energy);
        let sampling = tokio::task::spawn_blocking(move || shared.sample(now, replicas, capacity));
        if let Some((fact, accounts)) = sampling.await.map_err(|e| e.to_string())? {
            if let Some(accounts) = accounts {
                member.shared_state.publish_sample(&FactKey::Accounts, Fact::Accounts(Box::new(accounts)));
            }
            member.shared_state.publish_sample(&FactKey::Energy, Fact::Energy(Box::new(fact)));
        }
        let range = energy.state.lock().reported_range;
        if let Some((idle, full)) = range {
            // A restarting ledger misses this message and gets the next one.
            let _ = ledger.try_send(CoreMessage::Input(LedgerInput::Power(idle, full)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_energy_options_report_the_expected_value() {
        let new = EnergyConfig::new;
        // The arguments are Kepler's URL, the RAPL folder and the period in milliseconds.
        assert!(new(Some("http://10.0.0.7:28282/metrics"), None, None).is_ok());
        for invalid in ["https://k/metrics", "10.0.0.7:28282", "http://", "nonsense"] {
            let error = new(Some(invalid), None, None).unwrap_err().to_string();
            assert!(error.contains("kepler") && error.contains("such as http://"), "{error}");
        }
        assert!(new(None, None, Some(1)).unwrap_err().to_string().contains("100 to 600000"));
        assert_eq!(new(None, Some(Path::new("none")), None).unwrap().rapl, None);
    }

    #[test]
    fn power_label_must_be_an_ascending_range() {
        let declared = |text: &str| power_from_labels(&[(POWER_LABEL.to_owned(), text.to_owned())]);
        assert_eq!(declared("60-180"), Some((MilliWatts(60_000), MilliWatts(180_000))));
        assert_eq!([declared("180-60"), declared("60"), declared("a-b"), power_from_labels(&[])], [None; 4]);
    }
}
