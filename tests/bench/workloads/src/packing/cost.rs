//! The time that profiles add to a lead's choice of nodes. Two leads, with and without them, get the same offers in
//! turns, so that other work on the machine slows both.

use std::time::Duration;

use codeco_protocol::api::AdmitBy;
use codeco_protocol::units::WallTime;
use codeco_protocol::usage::{Admission, HOUR_MS_DEFAULT, UsageProfile, Version, WEEK_HOURS, Week};

use super::ReplayError;
use super::cluster::{App, Cluster, weeks_of};
use super::trace::amounts;

/// The time in which a lead chooses the node of one replica: the median over all batches of offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cost {
    /// With learning off.
    pub by_requests: Duration,
    /// With a week for every service, and consent to be admitted by it.
    pub by_use: Duration,
}

/// Places `replicas` services on `nodes` nodes, in batches of `batch` offers.
///
/// # Errors
/// [`ReplayError`]. A node has room for sixteen of the requests.
pub fn measure_cost(replicas: usize, nodes: usize, batch: usize) -> Result<Cost, ReplayError> {
    let admission = Admission { cpu: AdmitBy::Use, memory: AdmitBy::Use };
    let apps = (0..replicas).map(|service| App::new(service, amounts(500, 2_048), admission));
    let apps = apps.collect::<Result<Vec<_>, _>>()?;
    let size = amounts(8_000, 32_768);
    let mut clusters =
        [Cluster::new(size, None)?, Cluster::new(size, Some(weeks_of(replicas, random_week)?))?];
    for cluster in &mut clusters {
        cluster.add_nodes(nodes)?;
    }
    let mut times = [Vec::new(), Vec::new()];
    for offers in apps.chunks(batch.max(1)) {
        for (cluster, times) in clusters.iter_mut().zip(&mut times) {
            times.push(cluster.offer(offers).div_f64(offers.len() as f64));
        }
    }
    if clusters.iter().any(|cluster| cluster.started != replicas) {
        return Err(ReplayError::NoRoom(nodes));
    }
    let [by_requests, by_use] = times.map(|mut times| {
        times.sort_unstable();
        times.get(times.len() / 2).copied().unwrap_or_default()
    });
    Ok(Cost { by_requests, by_use })
}

fn random_week(service: usize, version: Version) -> Option<Week> {
    let mut random = fastrand::Rng::with_seed(service as u64);
    let mut used = || amounts(random.u32(..400), random.u32(..1_024));
    let time_of = |hour: usize| WallTime(hour as u64 * u64::from(HOUR_MS_DEFAULT));
    let mut profile = UsageProfile::new(HOUR_MS_DEFAULT, time_of(0), version, used());
    for hour in 1..WEEK_HOURS {
        profile.record(time_of(hour), version, used());
    }
    profile.week(time_of(WEEK_HOURS))
}
