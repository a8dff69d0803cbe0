//! Incidents in words. A `host` is the index of a machine.

use super::incidents::{Cut, Effect, End, Harm, Topic};
use crate::fleet::acts::seconds;
use crate::fleet::net::MILLION;
use crate::fleet::scenario::{Act, FaultKind};
use crate::fleet::world::World;
use crate::places::Scene;

pub(super) const DURING_AN_ORDER: &str = "during an operator's order";
pub(super) const AMID_A_STEP: &str = "in the middle of a step";

/// Up to this many machines or clusters are named; more are counted.
const NAMES_MAX: usize = 3;

/// An incident that happens now.
pub(super) struct Telling {
    pub(super) harm: Harm,
    pub(super) end: End,
    pub(super) words: String,
    /// The machines in whose lanes it is drawn; none for the whole fleet.
    pub(super) hosts: Vec<usize>,
    pub(super) topic: Topic,
}

impl Telling {
    fn new(harm: Harm, end: End, words: String, hosts: Vec<usize>) -> Self {
        Self { harm, end, words, hosts, topic: Topic::Other }
    }

    fn order(words: String, hosts: Vec<usize>) -> Self {
        Self::new(Harm::Order, End::Moment, words, hosts)
    }
}

fn percent(per_million: u32) -> String {
    let percent = 100.0 * f64::from(per_million) / f64::from(MILLION);
    if percent < 0.1 { "less than 0.1 %".to_owned() } else { format!("{percent:.1} %") }
}

fn name(world: &World, host: usize) -> String {
    let machine = &world.machines[host];
    machine
        .cluster()
        .map_or_else(|| machine.name.clone(), |it| format!("{}/{}", world.clusters[it], machine.name))
}

fn listed(names: &[String], plural: &str) -> String {
    match names {
        [only] => only.clone(),
        [first @ .., last] if names.len() <= NAMES_MAX => format!("{} and {last}", first.join(", ")),
        _ => format!("{} {plural}", names.len()),
    }
}

/// Names distinct machines: as clusters if they are whole ones, and otherwise one by one. `one` and `several` are
/// the rest of the sentence in the singular and the plural.
fn sentence(world: &World, hosts: &[usize], one: &str, several: &str) -> String {
    let mut clusters: Vec<usize> = hosts.iter().filter_map(|host| world.machines[*host].cluster()).collect();
    let has_hub = clusters.len() < hosts.len();
    clusters.sort_unstable();
    clusters.dedup();
    let nodes = world.scenario.fleet.nodes;
    let is_whole = !has_hub && nodes > 1 && clusters.len() * nodes == hosts.len();
    let (names, plural): (Vec<String>, _) = if is_whole {
        (clusters.iter().map(|cluster| format!("cluster {}", world.clusters[*cluster])).collect(), "clusters")
    } else {
        (hosts.iter().map(|host| name(world, *host)).collect(), "machines")
    };
    format!("{} {}", listed(&names, plural), if names.len() == 1 { one } else { several })
}

pub(super) fn of_loss(world: &World) -> Telling {
    let words = format!("the network loses {} of all packets", percent(world.net.loss));
    Telling { topic: Topic::Loss, ..Telling::new(Harm::Impaired, End::Open, words, Vec::new()) }
}

/// Returns the faults that the network has from the start.
pub(super) fn of_network(world: &World) -> Vec<Telling> {
    let mut tellings = Vec::new();
    // The scenario's own rate of loss outlasts the faults, and is no fault.
    if world.net.loss > world.scenario.network.loss_per_million {
        tellings.push(of_loss(world));
    }
    for (rate, fate) in [(world.net.repeat, "arrive twice"), (world.net.hold_up, "are held up for seconds")] {
        if rate > 0 {
            let words = format!("{} of the control messages {fate}", percent(rate));
            tellings.push(Telling::new(Harm::Impaired, End::Open, words, Vec::new()));
        }
    }
    tellings
}

pub(super) fn of_declarations(clusters: usize) -> String {
    format!("an operator declares {clusters} clusters lost")
}

pub(super) fn of_crash(world: &World, hosts: Vec<usize>, circumstance: &str) -> Telling {
    let words = format!("{} {circumstance}", sentence(world, &hosts, "goes down", "go down"));
    Telling::new(Harm::Down, End::Open, words, hosts)
}

/// Returns `None` for an act that has hit nothing, or that only queues other acts.
pub(super) fn of_act(world: &World, act: &Act, effect: &Effect<'_>) -> Option<Telling> {
    if let Some(cut) = effect.cut {
        return of_cut(world, act, cut);
    }
    let down = |one: &str, several: &str| {
        let words = match effect.hit {
            [] => return None,
            [host] if effect.before[*host].is_lead => format!("the lead {} {one}", name(world, *host)),
            hosts => sentence(world, hosts, one, several),
        };
        Some(Telling::new(Harm::Down, End::Open, words, effect.hit.to_vec()))
    };
    match act {
        Act::Crash { .. }
        | Act::Fault { kind: FaultKind::Crash | FaultKind::CrashLead | FaultKind::HubCrash, .. } => {
            down("is killed", "are killed")
        }
        Act::Fault { kind: FaultKind::Reboot, .. } => down("reboots", "reboot"),
        Act::Fault { kind: FaultKind::DiskLoss, .. } => {
            down("is killed and loses its disk", "lose their disks")
        }
        Act::Fault { kind: FaultKind::MassFailure, .. } | Act::FailNodes { for_s: Some(_), .. } => {
            down("goes off", "go off at once")
        }
        Act::FailNodes { .. } | Act::LoseClusters { .. } | Act::LoseHub { .. } => {
            down("fails for good", "fail for good")
        }
        Act::EmptyHub { .. } => down("is killed and loses all its data", "lose all their data"),
        Act::Fault { kind, .. } => of_impairment(world, *kind, effect),
        Act::JumpClocks { .. } if !effect.hit.is_empty() => {
            let words =
                sentence(world, effect.hit, "has a jump of the wall clock", "have a jump of the wall clock");
            Some(Telling::new(Harm::Impaired, End::Moment, words, effect.hit.to_vec()))
        }
        Act::ClusterLost { cluster } => {
            let words = format!("an operator declares cluster {} lost", world.clusters.get(*cluster)?);
            Some(Telling {
                topic: Topic::Declaration,
                ..Telling::order(words, world.hosts_of(*cluster).collect())
            })
        }
        Act::Apply { .. } | Act::Move { .. } | Act::Converged => {
            Some(Telling::order(act.to_string(), Vec::new()))
        }
        Act::JumpClocks { .. }
        | Act::User { .. }
        | Act::NewApp { .. }
        | Act::CutClusters { .. }
        | Act::CutShare { .. } => None,
    }
}

fn of_cut(world: &World, act: &Act, Cut { from, to, until }: &Cut) -> Option<Telling> {
    let first = name(world, *from.first()?);
    let second = name(world, *to.first()?);
    let ends = || [from.as_slice(), to.as_slice()].concat();
    let (words, hosts) = match act {
        Act::Fault { kind: FaultKind::CutOneWay, .. } => {
            (format!("no packet passes from {first} to {second}"), ends())
        }
        Act::Fault { kind: FaultKind::CutBothWays, .. } => {
            (format!("the link between {first} and {second} is cut"), ends())
        }
        Act::Fault { kind: FaultKind::Partition, .. } => {
            (format!("the fleet splits into {} and {} machines", from.len(), to.len()), ends())
        }
        _ => (sentence(world, from, "is cut off", "are cut off"), from.clone()),
    };
    Some(Telling::new(Harm::Cut, End::At(seconds(*until)), words, hosts))
}

fn of_impairment(world: &World, kind: FaultKind, effect: &Effect<'_>) -> Option<Telling> {
    let host = *effect.hit.first()?;
    let before = &effect.before[host];
    let after = world.condition(host);
    let timed = End::At(seconds(after.until(kind)));
    let (words, end) = match kind {
        FaultKind::CorePanic if before.has_ledger && !after.has_ledger => {
            ("has a failure of its ledger", End::Moment)
        }
        FaultKind::CorePanic if before.has_elector && !after.has_elector => {
            ("has a failure of its elector", End::Moment)
        }
        FaultKind::CorePanic => ("has a failure of its home", End::Moment),
        FaultKind::DiskFull => ("has a full disk", timed),
        FaultKind::DiskSlow => ("has a slow disk", timed),
        FaultKind::TornWrite => ("is to die in its next write", End::Moment),
        FaultKind::Pause => ("is paused", timed),
        FaultKind::Overload => ("is overloaded", timed),
        FaultKind::Echo => ("gets its messages again, seconds later", timed),
        FaultKind::ForeignUse => ("has a change in the use of foreign pods", End::Moment),
        FaultKind::Liar => ("reports more capacity than it has", End::Open),
        _ => return None,
    };
    // Each of these hits one machine or one cluster.
    let words = sentence(world, effect.hit, words, words);
    Some(Telling::new(Harm::Impaired, end, words, effect.hit.to_vec()))
}
