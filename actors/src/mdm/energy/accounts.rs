//! Accounts of energy and carbon: the node's, each service's, and the idle rest.
//!
//! The accounts follow the totals of the [`Meter`] and take only what they have not seen. The two can therefore
//! be restored from saves of different moments without counting anything twice.

use std::collections::BTreeMap;

use codeco_protocol::carbon::Consumption;
use codeco_protocol::gossip::{AccountsFact, SERVICES_ACCOUNTED_MAX};
use codeco_protocol::ids::AppUid;
use codeco_protocol::units::{MicroJoules, WallTime};
use serde::{Deserialize, Serialize};

use super::intensity::Intensity;
use super::meter::{Meter, MeteredReplica, PodName};

/// Maximum number of services of one application. A renamed service is a new one.
const SERVICES_MAX: usize = 128;
/// The service of energy that an application used before its accounts began.
const EARLIER: &str = "(earlier)";

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
struct ServiceAccount {
    used: Consumption,
    /// The service's weight among those of its application, when one of them last ran.
    weight: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
struct AppAccount {
    namespace: String,
    name: String,
    services: BTreeMap<String, ServiceAccount>,
}

/// The accounts of one node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Accounts {
    updated_at: Option<WallTime>,
    node: Consumption,
    /// The sum over all applications, also those that the meter has evicted.
    applications: Consumption,
    idle: Consumption,
    apps: BTreeMap<AppUid, AppAccount>,
}

impl AppAccount {
    /// Weighs the running services by their pods' energy, or else by their CPU requests.
    fn weigh<'a>(
        &mut self,
        replicas: impl Iterator<Item = &'a MeteredReplica>,
        by_pod: &BTreeMap<PodName, MicroJoules>,
    ) {
        let mut weights = BTreeMap::<&String, u64>::new();
        for replica in replicas {
            let measured = replica.pod.as_ref().map(|pod| by_pod.get(pod).map_or(0, |energy| energy.0));
            let weight = weights.entry(&replica.service).or_default();
            *weight = weight.saturating_add(measured.unwrap_or(replica.presence.weigh(replica.cpu)));
        }
        // The last count of a pod arrives after its end, and goes by the weights from before.
        if weights.is_empty() {
            return;
        }
        self.services.values_mut().for_each(|service| service.weight = 0);
        for (name, weight) in weights {
            if self.services.len() < SERVICES_MAX || self.services.contains_key(name) {
                self.services.entry(name.clone()).or_default().weight = weight.max(1);
            }
        }
    }

    /// Splits `energy` among the services without a remainder, and returns the sum of their parts.
    fn split(&mut self, mut energy: MicroJoules, intensity: Option<u16>) -> Consumption {
        if energy.0 > 0 && self.services.values().all(|service| service.weight == 0) {
            self.services.entry(EARLIER.to_owned()).or_default().weight = 1;
        }
        let mut weights: u128 = self.services.values().map(|service| u128::from(service.weight)).sum();
        let mut sum = Consumption::default();
        for service in self.services.values_mut().filter(|service| service.weight > 0) {
            let share = u128::from(energy.0) * u128::from(service.weight) / weights;
            let share = MicroJoules(u64::try_from(share).unwrap_or(energy.0));
            (energy, weights) = (energy - share, weights - u128::from(service.weight));
            service.used += Consumption::of(share, intensity);
            sum += Consumption::of(share, intensity);
        }
        sum
    }
}

impl Accounts {
    /// Takes over the energy that `meter` has counted since the last update, at the mean intensity since then.
    pub fn update(
        &mut self,
        now: WallTime,
        meter: &Meter,
        (replicas, by_pod): (&[MeteredReplica], &BTreeMap<PodName, MicroJoules>),
        intensity: Option<&Intensity>,
    ) {
        // The first update also takes the meter's past, whose intensity is unknown.
        let since = self.updated_at.replace(now);
        let intensity =
            intensity.zip(since).and_then(|(intensity, since)| intensity.mean(since.min(now), now));
        let node: MicroJoules = meter.node().map(|(_, energy)| energy).sum();
        self.node += Consumption::of(node.saturating_sub(self.node.microjoules), intensity);
        let mut totals = BTreeMap::<AppUid, MicroJoules>::new();
        for (uid, _, metered) in meter.apps() {
            *totals.entry(uid).or_default() += metered.energy;
            self.apps.entry(uid).or_insert_with(|| AppAccount {
                namespace: metered.namespace.clone(),
                name: metered.name.clone(),
                services: BTreeMap::new(),
            });
        }
        self.apps.retain(|uid, _| totals.contains_key(uid));
        for (uid, account) in &mut self.apps {
            account.weigh(replicas.iter().filter(|replica| replica.app == *uid), by_pod);
            let seen: MicroJoules = account.services.values().map(|service| service.used.microjoules).sum();
            self.applications += account.split(totals[uid].saturating_sub(seen), intensity);
        }
        // Kepler may count a pod before its node, and a counter must never fall.
        self.idle = self.idle.zip(self.node.zip(self.applications, u64::saturating_sub), u64::max);
    }

    /// Returns the consumption of the node, and its idle part. `None` before any energy is counted.
    #[must_use]
    pub fn node_and_idle(&self) -> Option<(Consumption, Consumption)> {
        (self.node.microjoules.0 > 0).then_some((self.node, self.idle))
    }

    /// Returns each service's consumption by namespace, application and service. Applications that had the same
    /// name one after the other are summed.
    #[must_use]
    pub fn by_name(&self) -> BTreeMap<[&str; 3], Consumption> {
        let mut sums = BTreeMap::<_, Consumption>::new();
        for app in self.apps.values() {
            for (service, account) in &app.services {
                *sums.entry([&*app.namespace, &*app.name, &**service]).or_default() += account.used;
            }
        }
        sums
    }

    /// Returns the fact to publish.
    #[must_use]
    pub fn fact(&self) -> AccountsFact {
        let services = self.apps.iter().flat_map(|(uid, app)| {
            app.services.iter().map(|(service, account)| (*uid, service.clone(), account.used))
        });
        let services = services.take(SERVICES_ACCOUNTED_MAX).collect();
        AccountsFact { node: self.node, applications: self.applications, idle: self.idle, services }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::gossip::EnergySource;
    use codeco_protocol::units::{BootTime, MilliCpu};

    use super::super::{CounterKind, NodeConsumption, Presence, Reading, Zone};
    use super::*;

    const STEP_SECONDS: u64 = 30;
    const STEPS_PER_HOUR: u64 = 120;

    fn replica(app: u128, service: &str, cpu: u64) -> MeteredReplica {
        let (name, service) = (("default".to_owned(), format!("app-{app}")), service.to_owned());
        MeteredReplica {
            app: AppUid(app),
            name,
            service,
            cpu: MilliCpu(cpu),
            presence: Presence::WHOLE,
            pod: None,
        }
    }

    fn hourly(hour: u64) -> u16 {
        u16::try_from(100 + 20 * hour).unwrap()
    }

    /// Meters a day with changing power and replicas, and restores meter and accounts from saves of different
    /// moments. Returns the accounts, and the true joules and grams.
    fn day(seed: u64) -> (AccountsFact, f64, f64) {
        let mut random = fastrand::Rng::with_seed(seed);
        let intensity =
            Intensity::timed((0..25).map(|hour| (WallTime(hour * 3_600_000), hourly(hour))).collect());
        let (mut meter, mut accounts) = (Meter::default(), Accounts::default());
        let (mut saved, mut counter, mut grams) = ((meter.clone(), accounts.clone()), MicroJoules(0), 0.0);
        for step in 0..=24 * STEPS_PER_HOUR {
            if step > 0 {
                let energy = MicroJoules(random.u64(40_000_000..160_000_000) * STEP_SECONDS);
                counter += energy;
                grams += energy.joules() / 3.6e6 * f64::from(hourly((step - 1) / STEPS_PER_HOUR));
            }
            let all = [replica(1, "a", 500), replica(1, "b", 1_000), replica(2, "a", 700)];
            let zone = Zone { name: "package".into(), value: counter, kind: CounterKind::Register(None) };
            let reading = Reading {
                at: BootTime((step + 1) * STEP_SECONDS * 1_000_000),
                source: EnergySource::Rapl,
                node: NodeConsumption::Counters(vec![zone]),
                pods: BTreeMap::new(),
                replicas: all.into_iter().filter(|_| random.u8(..4) > 0).collect(),
                capacity: MilliCpu(4_000),
                last_power: None,
            };
            match step % STEPS_PER_HOUR {
                10 => saved = (meter.clone(), accounts.clone()),
                12 => meter = saved.0.clone(),
                14 => accounts = saved.1.clone(),
                _ => {}
            }
            meter.record(&reading);
            let now = WallTime(step * STEP_SECONDS * 1_000);
            accounts.update(now, &meter, (&reading.replicas, &BTreeMap::new()), intensity.as_ref());
        }
        (accounts.fact(), counter.joules(), grams)
    }

    #[test]
    fn joules_and_grams_of_a_day_add_up_across_restarts() {
        for seed in 0..3 {
            let (fact, joules, grams) = day(seed);
            assert_eq!(fact.node, fact.applications + fact.idle, "seed {seed}");
            assert_eq!(fact.applications, fact.services.iter().map(|(.., used)| *used).sum());
            assert!((fact.node.microjoules.joules() - joules).abs() < 1e-3, "{fact:?}");
            assert!((fact.node.micrograms.grams() - grams).abs() < 0.01, "{grams} {fact:?}");
            assert_eq!((fact.node.microjoules_without_intensity.0, fact.services.len()), (0, 3));
            let ratio = fact.services[1].2.microjoules.joules() / fact.services[0].2.microjoules.joules();
            assert!((ratio - 2.0).abs() < 0.15, "b requests twice the CPU of a: {ratio}");
        }
    }

    #[test]
    fn measured_pods_outweigh_requests_and_nothing_is_lost_to_rounding() {
        let pod = |name: &str| PodName { namespace: "default".into(), name: name.into() };
        let measured = |service| MeteredReplica { pod: Some(pod(service)), ..replica(1, service, 1_000) };
        let by_pod = BTreeMap::from([(pod("a"), MicroJoules(1)), (pod("b"), MicroJoules(2))]);
        let mut account = AppAccount::default();
        account.weigh([measured("a"), measured("b")].iter(), &by_pod);
        assert_eq!(account.split(MicroJoules(100), None).microjoules.0, 100);
        assert_eq!(account.services.values().map(|it| it.used.microjoules.0).collect::<Vec<_>>(), [33, 67]);
    }
}
