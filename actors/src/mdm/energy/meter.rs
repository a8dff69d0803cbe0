//! Energy accounting for a node and for each application on it.
//!
//! A source is the origin of the figures: the exporter Kepler, the CPU's energy registers (RAPL), or a model
//! that gives power. A zone is a part of the hardware with its own counter.
//!
//! Counters are cumulative, so a missed, late or duplicate reading does no harm: the next one makes up for
//! it. The totals are persisted together with the counter values they include, so a killed agent can resume
//! from any older saved state without counting anything twice.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use codeco_protocol::gossip::{APPS_METERED_MAX, EnergySource};
use codeco_protocol::ids::AppUid;
use codeco_protocol::units::{BootTime, MicroJoules, Micros, MilliCpu, MilliWatts};
use codeco_protocol::wire::WireMessage;

use super::counter::{CounterKind, increase, is_jump};

/// Maximum number of tracked pods; more than kubelet runs on a node.
const PODS_MAX: usize = 2_048;
/// Number of readings for which an ended pod is still tracked: Kepler reports its final count only after it
/// ends.
const READINGS_AFTER_END: u32 = 4;
/// For a source that reports power, a longer pause between readings is not counted as running time.
const PAUSE_MAX: Micros = Micros::from_secs(600);

/// A pod's identity in Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct PodName {
    /// The pod's namespace.
    pub namespace: String,
    /// The pod's name.
    pub name: String,
}

/// An energy counter of the node that overlaps no other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Zone {
    /// Name, unique among the node's zones.
    pub name: String,
    /// Current value of the counter.
    pub value: MicroJoules,
    /// Determines how a decrease is interpreted.
    pub kind: CounterKind,
}

/// A node's consumption as reported by a source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeConsumption {
    /// Cumulative counters, one per zone.
    Counters(Vec<Zone>),
    /// Power since the last reading.
    Power(MilliWatts),
}

/// The part of the time between two readings for which a replica has run, in millionths.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Presence(u64);

impl Presence {
    /// All of the time.
    pub const WHOLE: Self = Self(1_000_000);

    pub(super) fn of(part: Micros, whole: Micros) -> Self {
        let millionths = (u128::from(part.0) * u128::from(Self::WHOLE.0)).checked_div(u128::from(whole.0));
        Self(millionths.and_then(|it| u64::try_from(it).ok()).unwrap_or(u64::MAX).min(Self::WHOLE.0))
    }

    /// Returns the mean of a CPU request over the time, in millionths of a millicore.
    pub(super) fn weigh(self, cpu: MilliCpu) -> u64 {
        cpu.0.saturating_mul(self.0)
    }
}

/// A replica that has run since the last reading.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeteredReplica {
    /// The replica's application.
    pub app: AppUid,
    /// Namespace and name of the application.
    pub name: (String, String),
    /// The replica's service.
    pub service: String,
    /// The replica's CPU request.
    pub cpu: MilliCpu,
    /// The time for which it has run.
    pub presence: Presence,
    /// The replica's pod, if the source has per-pod counters.
    pub pod: Option<PodName>,
}

/// One reading of an energy source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reading {
    /// Time of the reading.
    pub at: BootTime,
    /// The source that was read.
    pub source: EnergySource,
    /// The node's consumption.
    pub node: NodeConsumption,
    /// Counters of each pod, keyed by zone and container.
    pub pods: BTreeMap<PodName, BTreeMap<String, MicroJoules>>,
    /// The replicas that have run since the last reading.
    pub replicas: Vec<MeteredReplica>,
    /// The node's CPU capacity.
    pub capacity: MilliCpu,
    /// The node's power at the last reading, if that gave one. It tells the jump of a counter from energy.
    pub last_power: Option<MilliWatts>,
}

/// Energy used by one application on this node.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AppAccount {
    /// The application's namespace.
    pub namespace: String,
    /// The application's name.
    pub name: String,
    /// Total energy used.
    pub energy: MicroJoules,
    /// Sequence number of the last reading that included the application.
    last_reading: u64,
}

/// A tracked pod: its application, and the last value of each of its counters.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
struct Pod {
    app: AppUid,
    name: (String, String),
    counts: BTreeMap<String, MicroJoules>,
    /// Number of readings since the pod ended.
    readings_since_end: u32,
}

/// Accumulates readings into energy totals for the node and its applications.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Meter {
    /// Id of the boot to which the stored times and register values belong.
    boot: String,
    source: Option<EnergySource>,
    last_read_at: Option<BootTime>,
    // The last value of each zone's counter.
    zones: BTreeMap<String, MicroJoules>,
    pods: BTreeMap<PodName, Pod>,
    // Number of readings so far; it serves as their sequence number.
    readings: u64,
    // Number of intervals for which the energy used is unknown.
    gaps: u64,
    node: BTreeMap<EnergySource, MicroJoules>,
    apps: BTreeMap<(AppUid, EnergySource), AppAccount>,
}

impl WireMessage for Meter {
    const KIND: u16 = 96;
    const MAX_LEN: usize = 1 << 20;
    codeco_protocol::codec!();
}

impl Meter {
    /// Resumes a persisted meter after the agent starts. `boot` is the current boot id.
    #[must_use]
    pub fn resume(mut self, boot: &str) -> Self {
        if self.boot != boot {
            // After a reboot every counter has restarted, and the registers' final values are unknown.
            boot.clone_into(&mut self.boot);
            self.last_read_at = None;
            self.zones.clear();
            self.pods
                .values_mut()
                .flat_map(|pod| pod.counts.values_mut())
                .for_each(|count| *count = MicroJoules(0));
        }
        self
    }

    /// Returns the time of the last reading in this boot.
    #[must_use]
    pub fn last_read_at(&self) -> Option<BootTime> {
        self.last_read_at
    }

    /// Returns `true` if the pod's counters are tracked.
    #[must_use]
    pub fn is_tracking(&self, pod: &PodName) -> bool {
        self.pods.contains_key(pod)
    }

    /// Records a reading and returns the node's power since the previous one, if known. Ignores a reading
    /// that is not newer than the last.
    pub fn record(&mut self, reading: &Reading) -> Option<MilliWatts> {
        self.record_by_pod(reading, &mut BTreeMap::new())
    }

    /// Like [`Self::record`], and fills `by_pod` with the energy of each pod since the previous reading.
    pub fn record_by_pod(
        &mut self,
        reading: &Reading,
        by_pod: &mut BTreeMap<PodName, MicroJoules>,
    ) -> Option<MilliWatts> {
        if self.last_read_at.is_some_and(|at| reading.at <= at) {
            return None;
        }
        if self.source != Some(reading.source) {
            (self.source, self.last_read_at) = (Some(reading.source), None);
            self.zones.clear();
        }
        self.readings += 1;
        let previous_at = self.last_read_at.replace(reading.at);
        let span = previous_at.map(|previous_at| reading.at.since(previous_at));
        let (used, is_complete) = self.node_energy_used(reading, span);
        *self.node.entry(reading.source).or_default() += used;
        self.track_pods(reading);
        self.count_pods(reading, by_pod);
        self.split_by_cpu_request(reading, used);
        self.evict_oldest();
        // Some virtual machines expose counters that never advance; zero power is not a measurement.
        used.over(span?).filter(|power| is_complete && power.0 > 0)
    }

    /// Returns the energy the node used since the last reading, and `true` if that figure is complete.
    fn node_energy_used(&mut self, reading: &Reading, span: Option<Micros>) -> (MicroJoules, bool) {
        let zones = match &reading.node {
            NodeConsumption::Power(power) => {
                let span = span.unwrap_or_default();
                let was_running = span <= PAUSE_MAX;
                self.gaps += u64::from(!was_running);
                return if was_running { (power.during(span), true) } else { (MicroJoules(0), false) };
            }
            NodeConsumption::Counters(zones) => zones,
        };
        let (mut used, mut is_complete) = (MicroJoules(0), true);
        for zone in zones {
            // A zone's first reading only sets the baseline.
            let Some(last) = self.zones.insert(zone.name.clone(), zone.value) else {
                is_complete = false;
                continue;
            };
            let is_energy = |grown: &MicroJoules| {
                !is_jump(zone.kind, *grown, span.unwrap_or_default(), reading.last_power)
            };
            match increase(zone.kind, last, zone.value).filter(is_energy) {
                Some(grown) => used += grown,
                None => (is_complete, self.gaps) = (false, self.gaps + 1),
            }
        }
        (used, is_complete && !zones.is_empty())
    }

    /// Tracks each pod from before its first count until after its last.
    fn track_pods(&mut self, reading: &Reading) {
        self.pods.values_mut().for_each(|pod| pod.readings_since_end += 1);
        for replica in &reading.replicas {
            let Some(name) = &replica.pod else { continue };
            if let Some(pod) = self.pods.get_mut(name) {
                pod.readings_since_end = 0;
            } else if self.pods.len() < PODS_MAX {
                let pod = Pod {
                    app: replica.app,
                    name: replica.name.clone(),
                    counts: BTreeMap::new(),
                    readings_since_end: 0,
                };
                self.pods.insert(name.clone(), pod);
            }
        }
        self.pods.retain(|_, pod| pod.readings_since_end <= READINGS_AFTER_END);
    }

    /// Credits pod counters to their applications. A pod's counters start at zero, so its first value counts
    /// in full.
    fn count_pods(&mut self, reading: &Reading, by_pod: &mut BTreeMap<PodName, MicroJoules>) {
        let mut used = Vec::new();
        for (name, counts) in &reading.pods {
            let Some(pod) = self.pods.get_mut(name) else { continue };
            let mut sum = MicroJoules(0);
            for (counter, value) in counts {
                let last = pod.counts.insert(counter.clone(), *value).unwrap_or_default();
                sum += increase(CounterKind::FromZero, last, *value).unwrap_or_default();
            }
            by_pod.insert(name.clone(), sum);
            used.push((pod.app, pod.name.clone(), sum));
        }
        for (app, name, energy) in used {
            self.credit(app, &name, reading.source, energy);
        }
    }

    /// Attributes the node's energy to replicas without pod counters, in proportion to their CPU requests and
    /// the time for which they have run. The share of unrequested CPU goes to no application.
    fn split_by_cpu_request(&mut self, reading: &Reading, used: MicroJoules) {
        // A share computed here is labelled `Rapl` even if the source is Kepler, whose node counters are the
        // CPU's RAPL registers. `Kepler` sorts before `Rapl`, so `max` changes no other source.
        let source = reading.source.max(EnergySource::Rapl);
        for replica in reading.replicas.iter().filter(|replica| replica.pod.is_none()) {
            let weight = replica.presence.weigh(MilliCpu(replica.cpu.0.min(reading.capacity.0)));
            let share = u128::from(used.0) * u128::from(weight);
            let share = share.checked_div(u128::from(Presence::WHOLE.weigh(reading.capacity))).unwrap_or(0);
            let share = MicroJoules(u64::try_from(share).unwrap_or(u64::MAX));
            // Zero means not measured yet, and must not be recorded as zero use.
            if used.0 > 0 {
                self.credit(replica.app, &replica.name, source, share);
            }
        }
    }

    fn credit(&mut self, app: AppUid, name: &(String, String), source: EnergySource, energy: MicroJoules) {
        let (namespace, name) = name.clone();
        let empty_account = AppAccount { namespace, name, energy: MicroJoules(0), last_reading: 0 };
        let account = self.apps.entry((app, source)).or_insert(empty_account);
        account.energy += energy;
        account.last_reading = self.readings;
    }

    /// Evicts the least recently seen applications while there are too many.
    fn evict_oldest(&mut self) {
        while self.apps.len() > APPS_METERED_MAX {
            let oldest =
                self.apps.iter().min_by_key(|(_, account)| account.last_reading).map(|(key, _)| *key);
            let Some(oldest) = oldest else { return };
            self.apps.remove(&oldest);
        }
    }

    /// Returns the node's total energy since metering began, by source.
    pub fn node(&self) -> impl Iterator<Item = (EnergySource, MicroJoules)> {
        self.node.iter().map(|(source, energy)| (*source, *energy))
    }

    /// Returns the energy used by each application on the node, by source.
    pub fn apps(&self) -> impl Iterator<Item = (AppUid, EnergySource, &AppAccount)> {
        self.apps.iter().map(|((app, source), account)| (*app, *source, account))
    }

    /// Returns the number of intervals for which the energy used is unknown.
    #[must_use]
    pub fn gaps(&self) -> u64 {
        self.gaps
    }
}

#[cfg(test)]
mod tests;
