//! Network measurement in a simulated process. The production core, [`Netma`], gets the statistics that a
//! transport would have collected on each connection since the last sample.
//!
//! A point is a network coordinate: a position whose distance to another estimates the delay between them.

use std::collections::BTreeMap;
use std::time::Duration;

use codeco_membership::network::{Netma, PeerSample};
use codeco_placement::ledger::LedgerInput;
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::ids::MemberId;
use codeco_protocol::path::PathSample;
use codeco_protocol::units::{BootTime, Micros};

use super::machine::machine_of;
use super::net::Net;
use super::process::{Link, interval_since_change};
use super::world::{Event, World};
use crate::engine::invariant::Violation;
use crate::places::Scene;

/// Shortest interval between samples in microseconds, as in `codeco_actors::netma`.
const SAMPLE_PAUSE: u64 = 250_000;
/// Largest UDP payload of every path.
const MTU: u16 = 1_452;

/// The network measurement state of one process.
#[derive(Debug)]
pub(crate) struct SimNetworkMonitor {
    core: Netma,
    /// The network coordinates that other members have announced.
    pub(crate) points: BTreeMap<MemberId, Coordinate>,
    /// Round-trip times that probes have measured since the last sample.
    echoes: BTreeMap<MemberId, Micros>,
    paths: BTreeMap<usize, PathSample>,
    sampled_at: u64,
    /// The time at which a connection last opened or closed.
    changed_at: u64,
}

impl SimNetworkMonitor {
    pub(crate) fn new(member: MemberId, period: Micros, now: BootTime) -> Self {
        // The seed is the machine's number, which is in the top 32 bits of its id.
        let mut core = Netma::new(u64::try_from(member.0 >> 96).unwrap_or(0), now);
        core.set_pace(period);
        let (points, echoes, paths) = Default::default();
        Self { core, points, echoes, paths, sampled_at: 0, changed_at: 0 }
    }

    /// Simulates a connection's transport statistics: one packet per sample, acknowledged if both directions
    /// get through.
    fn path(
        &mut self,
        host: usize,
        peer: usize,
        link: &Link,
        net: &Net,
        rng: &mut fastrand::Rng,
    ) -> PathSample {
        let connection = usize::try_from(link.id).unwrap_or(usize::MAX);
        let fresh = PathSample {
            connection,
            smoothed: Duration::from_micros(link.round_trip.0),
            acks: 0,
            sent: 0,
            lost: 0,
            mtu: MTU,
        };
        let path = self.paths.entry(peer).or_insert(fresh);
        if path.connection != connection {
            *path = fresh;
        }
        path.sent += 1;
        match net.round_trip(host, peer, rng) {
            Some(sample) => {
                // The smoothed round-trip time of RFC 9002 §5.3.
                path.smoothed = (path.smoothed * 7 + Duration::from_micros(sample)) / 8;
                path.acks += 1;
            }
            None => path.lost += 1,
        }
        *path
    }
}

impl World {
    /// Samples a process's connections and publishes changed measurements.
    pub(crate) fn measure(&mut self, host: usize) -> Result<(), Violation> {
        let clock = self.clock(host);
        let (net, rng) = (&self.net, &mut self.rng);
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        let Some(monitor) = &mut process.network_monitor else { return Ok(()) };
        let empty = PeerSample { path: None, liveness: None, point: None, echo: None };
        let mut samples: BTreeMap<MemberId, PeerSample> = BTreeMap::new();
        for (identity, liveness) in process.ring.members() {
            samples.insert(identity.id, PeerSample { liveness: Some(liveness), ..empty });
        }
        monitor.paths.retain(|peer, _| process.links.contains_key(peer));
        for (peer, link) in &process.links {
            let path = monitor.path(host, *peer, link, net, rng);
            samples.entry(link.identity.id).or_insert(empty).path = Some(path);
        }
        for (member, sample) in &mut samples {
            sample.point = monitor.points.get(member).copied();
            sample.echo = monitor.echoes.remove(member);
        }
        let update = monitor.core.update(clock, &samples);
        monitor.sampled_at = self.now;
        if monitor.core.has_new_links() {
            monitor.changed_at = self.now;
        }
        let interval = interval_since_change(self.now - monitor.changed_at);
        // Probe the members that the core asks for. The results go into the next sample.
        for member in update.probe {
            if let Some(round_trip) = net.round_trip(host, machine_of(member), rng) {
                monitor.echoes.insert(member, Micros(round_trip));
            }
        }
        if let Some(point) = update.coordinate {
            process.knowledge.point = Some(point);
            self.wake_gossip(host);
            self.feed_ledger(host, LedgerInput::Coordinate(point))?;
        }
        if let Some(round_trips) = update.round_trips {
            self.feed_ledger(host, LedgerInput::RoundTrips(round_trips))?;
        }
        self.measure_at(host, self.now + interval);
        Ok(())
    }

    /// Schedules an early sample after a connection has opened or closed.
    pub(crate) fn measure_soon(&mut self, host: usize) {
        let process = self.machines[host].process.as_mut();
        let Some(monitor) = process.and_then(|process| process.network_monitor.as_mut()) else { return };
        monitor.changed_at = self.now;
        let when = monitor.sampled_at + SAMPLE_PAUSE;
        self.measure_at(host, when.max(self.now));
    }

    fn measure_at(&mut self, host: usize, when: u64) {
        let life = self.machines[host].life;
        let Some(process) = &mut self.machines[host].process else { return };
        if process.ticks.measure.is_none_or(|scheduled| when < scheduled) {
            process.ticks.measure = Some(when);
            self.queue.push(when, Event::Measure { host, life });
        }
    }
}
