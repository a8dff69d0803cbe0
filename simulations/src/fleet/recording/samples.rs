//! Samples of the whole fleet, for plots.

use std::collections::{BTreeMap, BTreeSet};

use codeco_membership::Liveness;
use codeco_protocol::ids::{AppUid, ReplicaId};
use serde::Serialize;

use crate::fleet::acts::seconds;
use crate::fleet::world::World;
use crate::places::Scene;

/// Maximum number of members whose views are inspected for a sample.
const OBSERVERS: usize = 200;
/// The least time over which rates are counted. Members at rest send nothing for shorter times.
const RATE_SPAN_MIN: u64 = 1_000_000;

/// The fleet at one moment.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Sample {
    at_s: f64,
    /// Desired replicas, without jobs that have nothing to do.
    wanted: u64,
    /// Those of them that have a serving copy.
    ready: u64,
    /// Clusters whose lead is in charge.
    led: u64,
    /// Hubs and agents that run.
    up: u64,
    /// Among the pairs of running members of a cluster, the share in which the first sees the second as alive.
    seen: Option<f64>,
    /// Copies moved to another node so far.
    moves: u64,
    /// Control messages refused or undeliverable so far.
    refusals: u64,
    /// `None` until the first rates are known.
    sent: Option<Rates>,
    /// Power of all running nodes in watts, estimated from their promised CPU.
    power_w: f64,
}

/// Traffic per running member and second.
#[derive(Debug, Clone, Copy, Serialize)]
struct Rates {
    bytes: f64,
    messages: f64,
}

/// The replicas of an application, as its home last had them.
#[derive(Debug)]
struct Wish {
    home: usize,
    replicas: Vec<ReplicaId>,
    idle_jobs: usize,
}

#[derive(Debug, Default)]
pub(super) struct Sampler {
    wishes: BTreeMap<AppUid, Wish>,
    rates: Option<Rates>,
    /// The time at which those were counted, and the totals at that time.
    counted_at: u64,
    bytes: u64,
    messages: u64,
}

impl Sampler {
    pub(super) fn sample(&mut self, world: &World, led: u64) -> Sample {
        let up = world.machines.iter().filter(|machine| machine.process.is_some()).count();
        let processes = world.nodes().flat_map(|(_, _, node)| node.runtime.processes());
        let serving = processes.filter(|process| process.serves(&process.workload.replica));
        let serving: BTreeSet<&ReplicaId> = serving.map(|process| &process.workload.replica).collect();
        self.renew_wishes(world, &serving);
        let mut wanted = 0;
        let mut ready = 0;
        for wish in self.wishes.values() {
            let served = wish.replicas.iter().filter(|replica| serving.contains(replica)).count();
            // A run may begin before its home hears of it.
            wanted += wish.replicas.len().saturating_sub(wish.idle_jobs).max(served) as u64;
            ready += served as u64;
        }
        self.renew_rates(world, up);
        Sample {
            at_s: seconds(world.now),
            wanted,
            ready,
            led,
            up: up as u64,
            seen: share_seen(world).map(rounded),
            moves: world.counts.moves,
            refusals: world.counts.undelivered + world.counts.refused,
            sent: self.rates,
            power_w: power_w(world).round(),
        }
    }

    fn renew_rates(&mut self, world: &World, members: usize) {
        let span = world.now - self.counted_at;
        if span < RATE_SPAN_MIN {
            return;
        }
        let bytes: u64 = world.sent.iter().map(|(bytes, _)| bytes).sum();
        let messages: u64 = world.sent.iter().map(|(_, messages)| messages).sum();
        let member_seconds = members.max(1) as f64 * seconds(span);
        self.rates = Some(Rates {
            bytes: ((bytes - self.bytes) as f64 / member_seconds).round(),
            messages: rounded((messages - self.messages) as f64 / member_seconds),
        });
        self.counted_at = world.now;
        self.bytes = bytes;
        self.messages = messages;
    }

    /// Reads the homes. An application is still wanted while its home is down, or has lost it and a copy serves.
    fn renew_wishes(&mut self, world: &World, serving: &BTreeSet<&ReplicaId>) {
        self.wishes.retain(|_, wish| {
            let process = world.machines[wish.home].process.as_ref();
            process.is_none_or(|process| process.home.is_none())
                || wish.replicas.iter().any(|replica| serving.contains(replica))
        });
        for (uid, (home, app)) in world.apps() {
            if app.deleting {
                self.wishes.remove(&uid);
                continue;
            }
            let replicas = app.spec.services.iter().flat_map(|service| {
                app.wanted(service).map(move |index| ReplicaId {
                    app: uid,
                    service: service.name.clone(),
                    index,
                })
            });
            let idle_jobs = app.count_idle_jobs() as usize;
            self.wishes.insert(uid, Wish { home, replicas: replicas.collect(), idle_jobs });
        }
    }
}

/// Keeps three decimals, which shortens the page.
fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

/// Returns `None` if no cluster has two running members.
fn share_seen(world: &World) -> Option<f64> {
    let mut pairs = 0_u32;
    let mut seen = 0_u32;
    let step = world.machines.len().div_ceil(OBSERVERS);
    for observer in (world.scenario.fleet.hubs..world.machines.len()).step_by(step) {
        let machine = &world.machines[observer];
        let (Some(process), Some(cluster)) = (&machine.process, machine.cluster()) else { continue };
        let others =
            world.hosts_of(cluster).filter(|host| *host != observer).map(|host| &world.machines[host]);
        for subject in others.filter(|subject| subject.process.is_some()) {
            pairs += 1;
            seen += u32::from(process.ring.liveness(subject.id()) == Some(Liveness::Alive));
        }
    }
    (pairs > 0).then(|| f64::from(seen) / f64::from(pairs))
}

/// A node's power grows linearly from idle to full with its promised CPU.
fn power_w(world: &World) -> f64 {
    let milliwatts = world.nodes().filter_map(|(_, machine, node)| {
        let ledger = machine.process.as_ref()?.ledger.as_ref()?;
        let (idle, full) = node.ledger.power?;
        let share = ledger.allocated().cpu.as_f64() / node.capacity.cpu.as_f64().max(1.0);
        Some(idle.as_f64() + share * (full.as_f64() - idle.as_f64()))
    });
    milliwatts.sum::<f64>() / 1e3
}
