//! The world of `carbon`: sites with servers and hourly carbon intensities, and a day of pods.

use std::f64::consts::TAU;
use std::ops::Range;

use codeco_workloads::energy::{Fleet, Server, fleet};
use codeco_workloads::policies::Pod;

pub(super) const SITES: usize = 3;
pub(super) const NODES_PER_SITE: usize = 3;
/// Hours in which pods arrive, and hours after which all have ended.
const ARRIVAL_HOURS: u64 = 24;
pub(super) const HOURS: u64 = 36;
/// Hours of intensities before the first pod, for a forecast from earlier days and its error.
pub(super) const PAST_HOURS: u64 = 48;
/// Hours for which a flexible job may wait.
pub(super) const WAIT_HOURS: u64 = 8;
const JOBS: usize = 80;
const SERVICES: usize = 16;
/// Relative amplitude of the intensity over a day, as in the benchmark `energy`.
const SOLAR_AMPLITUDE: f64 = 0.25;
/// The largest hourly change by the weather, and the share of the last hour's deviation that remains.
const WEATHER: (f64, f64) = (0.1, 0.9);

/// A job or a service with one replica.
#[derive(Debug, Clone, Copy)]
pub(super) struct Work {
    pub(super) pod: Pod,
    pub(super) arrives: u64,
    pub(super) hours: u64,
    pub(super) is_job: bool,
    /// True if it may wait, or as a service move. Half of all work is.
    pub(super) is_flexible: bool,
}

#[derive(Debug, Clone)]
pub(super) struct World {
    /// The nodes of all sites, site by site.
    pub(super) fleet: Fleet,
    /// Each site's intensity in g/kWh by hour, from [`PAST_HOURS`] before the start.
    intensities: Vec<Vec<u16>>,
    /// In order of arrival.
    pub(super) work: Vec<Work>,
}

pub(super) fn nodes_of(site: usize) -> Range<usize> {
    site * NODES_PER_SITE..(site + 1) * NODES_PER_SITE
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
impl World {
    /// `means` are the yearly intensities of real regions. With `is_one_zone`, all sites share one.
    pub(super) fn new(servers: &[Server], means: &[f64], is_one_zone: bool, seed: u64) -> Self {
        let (fleet, mut random) =
            (fleet(servers, SITES * NODES_PER_SITE, 0, seed), fastrand::Rng::with_seed(!seed));
        let mut of_a_zone = || {
            let (mean, noon, mut weather) =
                (means[random.usize(..means.len())], 10.0 + 4.0 * random.f64(), 0.0);
            let at = |hour: u64| {
                weather = WEATHER.1 * weather + WEATHER.0 * (2.0 * random.f64() - 1.0);
                let sun = SOLAR_AMPLITUDE * (TAU * (hour as f64 - noon) / 24.0).cos();
                (mean * (1.0 - sun + weather).max(0.1)) as u16
            };
            (0..PAST_HOURS + HOURS + 24).map(at).collect::<Vec<u16>>()
        };
        let mut intensities: Vec<_> = (0..SITES).map(|_| of_a_zone()).collect();
        if is_one_zone {
            intensities = vec![intensities[0].clone(); SITES];
        }
        let mean_node = fleet.servers.iter().map(|server| f64::from(server.node.cpu)).sum::<f64>()
            / fleet.servers.len() as f64;
        let one = |index| {
            let (is_job, arrives) = (index < JOBS, random.u64(..ARRIVAL_HOURS));
            let hours = if is_job { random.u64(1..=3) } else { random.u64(12..=24).min(HOURS - arrives) };
            let cpu = (mean_node * (0.05 + 0.25 * random.f64())) as u32;
            Work {
                pod: Pod { cpu, memory: 64, ..Pod::default() },
                arrives,
                hours,
                is_job,
                is_flexible: random.bool(),
            }
        };
        let mut work: Vec<Work> = (0..JOBS + SERVICES).map(one).collect();
        work.sort_by_key(|work| work.arrives);
        Self { fleet, intensities, work }
    }

    /// Returns a site's intensities from the first past hour on.
    pub(super) fn intensities(&self, site: usize) -> &[u16] {
        &self.intensities[site]
    }

    pub(super) fn intensity(&self, site: usize, hour: u64) -> u16 {
        self.intensities[site][(PAST_HOURS + hour) as usize]
    }

    /// Returns a node's power with pods that use `cpu` in all.
    pub(super) fn watts(&self, node: usize, cpu: u32) -> f64 {
        let server = &self.fleet.servers[node];
        let is_awake = cpu > 0 || self.fleet.is_always_on;
        if is_awake { server.curve.power(f64::from(cpu) / f64::from(server.node.cpu)) } else { 0.0 }
    }
}
