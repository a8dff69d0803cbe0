//! A node's samples for its lead. The node keeps no state for them: counters go out as they are.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::monitoring::{ExpositionError, scrape};
use codeco_protocol::api::{ScalingFault, ScalingProblem};
use codeco_protocol::channels::ServiceKey;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::scaling::{PROBES_MAX, Probe};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Bytes, Micros};
use codeco_protocol::usage::Reading;
use futures::future::join_all;
use tokio::sync::{Mutex, Semaphore};

use super::gauge::{Amount, Sample, Sampled};
use crate::netma::channels::Inflow;
use crate::pdlc::MeasuredNode;

/// Deadline of one sample. It leaves time to answer an inspection request.
const DEADLINE: Duration = Duration::from_millis(1_500);
/// Maximum number of scrapes at a time. Each takes a thread, and up to 4 MiB.
const SCRAPES_MAX: usize = 16;
/// Age from which a metric with a timestamp is stale. It is Prometheus' own limit (`--query.lookback-delta`).
const STALE_AFTER_MS: u64 = 300_000;

type Readings = Vec<(ReplicaId, Token, Reading)>;
type SharedReadings = tokio::sync::OnceCell<Result<Readings, String>>;

/// The copies of this node, as the signals need them.
#[async_trait]
pub trait ScaledNode: Send + Sync {
    /// Returns the addresses at which a port belongs to this very copy, the best first.
    ///
    /// # Errors
    /// The reason why there is none.
    async fn addresses(
        &self,
        replica: &ReplicaId,
        token: Token,
        port: u16,
    ) -> Result<Vec<SocketAddr>, String>;

    /// Returns the counts of the channels that end at this node's copies of a service.
    fn inflow(&self, service: &ServiceKey) -> Inflow;
}

/// Takes the samples of a node.
pub(super) struct Sampler {
    measured: Arc<dyn MeasuredNode>,
    scaled: Arc<dyn ScaledNode>,
    /// The peaks of memory that a scaler's readings have taken from the runtime, and the steward has yet to get.
    peaks: Mutex<BTreeMap<(ReplicaId, Token), Bytes>>,
    scrapes: Arc<Semaphore>,
}

fn missing(message: impl Into<String>) -> ScalingProblem {
    ScalingFault::SignalMissing.because(message)
}

fn seconds(time: Micros) -> f64 {
    time.as_f64() / 1e6
}

impl Sampler {
    pub(super) fn new(measured: Arc<dyn MeasuredNode>, scaled: Arc<dyn ScaledNode>) -> Self {
        Self { measured, scaled, peaks: Mutex::default(), scrapes: Arc::new(Semaphore::new(SCRAPES_MAX)) }
    }

    /// Returns one answer for each probe.
    pub(super) async fn sample(&self, mut probes: Vec<Probe>) -> Vec<Sampled> {
        probes.truncate(PROBES_MAX);
        let readings = SharedReadings::new();
        let late = || missing(format!("it gave no answer within {} ms", DEADLINE.as_millis()));
        let one = |probe| async {
            tokio::time::timeout(DEADLINE, self.take(probe, &readings)).await.unwrap_or_else(|_| Err(late()))
        };
        join_all(probes.into_iter().map(one)).await
    }

    async fn take(&self, probe: Probe, readings: &SharedReadings) -> Sampled {
        let of_channels = |service: &ServiceKey, count: fn(&Inflow) -> f64| {
            let inflow = self.scaled.inflow(service);
            let amount = Amount::Counter { total: count(&inflow), denied: 0.0 };
            Sample { has_connections: inflow.open > 0, ..Sample::of(boot_now(), amount) }
        };
        match probe {
            Probe::Cpu(replica, token) => {
                let Reading { at, cpu_time, throttled_time, .. } =
                    self.reading_of(readings, &replica, token).await?;
                let denied = throttled_time.map_or(0.0, seconds);
                Ok(Sample::of(at, Amount::Counter { total: seconds(cpu_time), denied }))
            }
            Probe::Memory(replica, token) => {
                let reading = self.reading_of(readings, &replica, token).await?;
                Ok(Sample::of(reading.at, Amount::Level(reading.working_set.as_f64())))
            }
            Probe::Connections(service) => Ok(of_channels(&service, |inflow| seconds(inflow.open_for))),
            Probe::Traffic(service) => Ok(of_channels(&service, |inflow| inflow.bytes.as_f64() * 8.0)),
            Probe::Metric { replica, token, name, port, path } => {
                let addresses = self.scaled.addresses(&replica, token, port).await.map_err(missing)?;
                self.scrape(addresses, path, name).await
            }
        }
    }

    /// Returns the reading of a copy. All probes of a request share one look at the runtime.
    async fn reading_of(
        &self,
        readings: &SharedReadings,
        replica: &ReplicaId,
        token: Token,
    ) -> Result<Reading, ScalingProblem> {
        let all = readings.get_or_init(|| self.borrow_readings()).await.as_ref().map_err(missing)?;
        let own = all.iter().find(|(other, own, _)| other == replica && *own == token);
        own.map(|(.., reading)| *reading).ok_or_else(|| missing("its runtime has no sample of it yet"))
    }

    /// Reads the copies, and keeps their peaks for the steward: each reading starts the span of the next peak.
    async fn borrow_readings(&self) -> Result<Readings, String> {
        let mut peaks = self.peaks.lock().await;
        let readings = self.with_peaks(&mut peaks).await?;
        let peak = |(replica, token, reading): &(ReplicaId, Token, Reading)| {
            Some(((replica.clone(), *token), reading.memory_peak?))
        };
        *peaks = readings.iter().filter_map(peak).collect();
        Ok(readings)
    }

    async fn with_peaks(&self, peaks: &mut BTreeMap<(ReplicaId, Token), Bytes>) -> Result<Readings, String> {
        let mut readings = self.measured.readings().await?;
        let earlier = std::mem::take(peaks);
        for (replica, token, reading) in &mut readings {
            reading.memory_peak = reading.memory_peak.max(earlier.get(&(replica.clone(), *token)).copied());
        }
        Ok(readings)
    }

    async fn scrape(&self, addresses: Vec<SocketAddr>, path: String, name: String) -> Sampled {
        let permit = Arc::clone(&self.scrapes).acquire_owned().await;
        let subject = format!("{name} at {path}");
        let fetch = move || {
            let _permit = permit;
            let deadline = DEADLINE / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
            let mut result = Err(ExpositionError::Unserved("the copy has no address".to_owned()));
            for address in addresses {
                result = scrape(address, &path, &name, deadline);
                if !matches!(result, Err(ExpositionError::Unserved(_))) {
                    break;
                }
            }
            (boot_now(), result)
        };
        let (at, result): (BootTime, _) =
            tokio::task::spawn_blocking(fetch).await.map_err(|error| missing(error.to_string()))?;
        let exposed = result.map_err(|error| match error {
            ExpositionError::NotFinite => ScalingFault::SignalAbsurd.because(format!("{subject}: {error}")),
            _ => missing(format!("{subject}: {error}")),
        })?;
        if exposed.value < 0.0 {
            return Err(ScalingFault::SignalAbsurd.because(format!("{subject}: its value is negative")));
        }
        if exposed.at.is_some_and(|time| wall_now().0.saturating_sub(time.0) > STALE_AFTER_MS) {
            return Err(
                ScalingFault::SignalStale.because(format!("{subject}: its timestamp is over 5 min old"))
            );
        }
        let counter = Amount::Counter { total: exposed.value, denied: 0.0 };
        Ok(Sample::of(at, if exposed.is_counter { counter } else { Amount::Level(exposed.value) }))
    }
}

#[async_trait]
impl MeasuredNode for Sampler {
    async fn readings(&self) -> Result<Readings, String> {
        self.with_peaks(&mut *self.peaks.lock().await).await
    }

    fn protects(&self) -> bool {
        self.measured.protects()
    }

    async fn evict(&self, replica: &ReplicaId, token: Token, message: String) {
        self.measured.evict(replica, token, message).await;
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::AppUid;

    use super::*;

    /// A node whose one copy has these peaks of memory, one for each reading.
    struct Peaks(parking_lot::Mutex<Vec<u64>>);

    fn replica() -> ReplicaId {
        ReplicaId { app: AppUid(1), service: "web".parse().unwrap(), index: 0 }
    }

    #[async_trait]
    impl MeasuredNode for Peaks {
        async fn readings(&self) -> Result<Readings, String> {
            let memory_peak = Some(Bytes(self.0.lock().remove(0)));
            Ok(vec![(replica(), Token::default(), Reading { memory_peak, ..Reading::default() })])
        }

        fn protects(&self) -> bool {
            true
        }

        async fn evict(&self, _: &ReplicaId, _: Token, _: String) {}
    }

    #[async_trait]
    impl ScaledNode for Peaks {
        async fn addresses(&self, _: &ReplicaId, _: Token, _: u16) -> Result<Vec<SocketAddr>, String> {
            Err("it has no sockets".to_owned())
        }

        fn inflow(&self, _: &ServiceKey) -> Inflow {
            Inflow::default()
        }
    }

    #[tokio::test]
    async fn steward_gets_the_peak_of_memory_that_a_scaler_has_read_before_it() {
        let node = Arc::new(Peaks(vec![900, 100, 200, 300].into()));
        let sampler = Sampler::new(Arc::clone(&node) as _, node);
        for _ in 0..2 {
            let probes =
                vec![Probe::Cpu(replica(), Token::default()), Probe::Memory(replica(), Token::default())];
            assert!(sampler.sample(probes).await.iter().all(Result::is_ok));
        }
        for peak in [900, 300] {
            assert_eq!(sampler.readings().await.unwrap()[0].2.memory_peak, Some(Bytes(peak)));
        }
    }
}
