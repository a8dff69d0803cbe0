//! A storm of faults: all kinds start and end at random, several at a time, while applications are applied,
//! changed and deleted.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use codeco_tests::netlab::{ActiveFault, Fault, Impairment, Place, Process};

use super::trial::{self, Trial, plan};
use super::{agents, all_but};
use codeco_tests::{FAKETIME, Story, story};

pub(crate) const STORIES: &[Story] =
    &[story!(storm_of_all_faults_duplicates_nothing_and_converges, members: 7).needs(&FAKETIME)];

/// Duration of the storm.
const STORM_DURATION: Duration = Duration::from_secs(60);
/// Maximum simultaneous faults.
const SIMULTANEOUS_MAX: usize = 3;
/// Indices of the agents with a special setup.
const WITH_CLOCK: usize = 1;
const WITH_SMALL_DISK: usize = 2;
const BEHIND_NAT: usize = 5;
/// Number of fault kinds.
const KINDS: u32 = 17;

/// Builds a fault of the given kind, with a random target and parameters.
fn random_fault(rng: &mut fastrand::Rng, kind: u32) -> Fault {
    // One of the six agents.
    let target = rng.usize(0..6);
    // One of the first five agents. The sixth is behind a router, so its link cannot be slowed.
    let on_bridge = rng.usize(0..5);
    match kind {
        0 => Fault::Loss { of: agents(&[target]), with: all_but(&[]), percent: rng.u8(10..50) },
        1 => Fault::OneWayCut { from: agents(&[target]), to: all_but(&[target]) },
        2 => Fault::OneWayCut { from: all_but(&[target]), to: agents(&[target]) },
        3 => Fault::Cut { of: agents(&[target]), with: all_but(&[target]) },
        // Agents 3 to 5 are the second cluster.
        4 => Fault::Cut { of: agents(&[3, 4, 5]), with: all_but(&[3, 4, 5]) },
        5 => Fault::NoUdp { of: agents(&[target]) },
        6 => Fault::Rate { of: agents(&[target]), kbit: rng.u32(16..128) },
        7 => Fault::Down { of: Place::Agent(on_bridge) },
        8 => Fault::Slow { of: agents(&[on_bridge]), impairment: random_impairment(rng) },
        9 => Fault::Renumbered { of: BEHIND_NAT },
        10 => Fault::FullDisk { of: WITH_SMALL_DISK },
        11 => Fault::Clock { of: WITH_CLOCK, by_seconds: rng.i64(-100_000..7_200) },
        12 => Fault::Kill(Process::Hub),
        13 => Fault::Kill(Process::Agent(target)),
        14 => Fault::Kill(Process::Guard(target)),
        15 => Fault::Pause(Process::Hub),
        _ => Fault::Pause(Process::Agent(target)),
    }
}

fn random_impairment(rng: &mut fastrand::Rng) -> Impairment {
    Impairment {
        delay: Duration::from_millis(rng.u64(5..150)),
        jitter: Duration::from_millis(rng.u64(0..100)),
        overtaking_percent: rng.u8(0..20),
        doubled_percent: rng.u8(0..20),
        lost_percent: rng.u8(0..5),
    }
}

/// The resource that a fault changes (process, disk, clock, interface or queue). Simultaneous faults must not
/// share one.
fn resource_of(fault: &Fault) -> String {
    match fault {
        Fault::Kill(process) | Fault::Pause(process) => match process {
            Process::Hub => "hub".into(),
            Process::Agent(agent) | Process::Guard(agent) => format!("node {agent}"),
        },
        Fault::Slow { of, .. } => format!("routes of {of:?}"),
        Fault::Down { of } => format!("routes of {:?}", [of]),
        Fault::Rate { of, .. } => format!("queue of {of:?}"),
        Fault::Renumbered { .. } => "addresses".into(),
        Fault::FullDisk { of } => format!("node {of}"),
        Fault::Clock { .. } => "clock".into(),
        // These faults do not conflict: each has its own rules, and any of them can drop a packet.
        Fault::Loss { .. } | Fault::OneWayCut { .. } | Fault::Cut { .. } | Fault::NoUdp { .. } => {
            format!("{fault:?}")
        }
    }
}

/// Active faults and their end times, by the resource that they change.
type ActiveFaults = BTreeMap<String, (Instant, ActiveFault)>;

fn storm_of_all_faults_duplicates_nothing_and_converges() {
    let plan = trial::LabPlan {
        behind_nat: vec![BEHIND_NAT],
        own_clock: vec![WITH_CLOCK],
        small_disk: vec![WITH_SMALL_DISK],
        ..plan()
    };
    println!("seed {}; another one: CODECO_TEST_SEED=N", plan.seed);
    let mut rng = fastrand::Rng::with_seed(plan.seed);
    // A trial is a running lab fleet with its checks. An order is a user's request to apply or delete an
    // application.
    let mut trial = Trial::start(&plan);
    let (began, mut active) = (Instant::now(), ActiveFaults::new());
    let mut kinds: Vec<u32> = Vec::new();
    while began.elapsed() < STORM_DURATION {
        if active.len() < SIMULTANEOUS_MAX {
            if kinds.is_empty() {
                // Every kind occurs once before any repeats.
                kinds = (0..KINDS).collect();
                rng.shuffle(&mut kinds);
            }
            let length = Duration::from_millis(rng.u64(2_000..10_000));
            if let Some(kind) = kinds.pop() {
                let fault = random_fault(&mut rng, kind);
                // If the fault's resource is in use, retry its kind after all others.
                if active.contains_key(&resource_of(&fault)) {
                    kinds.insert(0, kind);
                } else {
                    inject(&mut trial, &mut active, began, &fault, length);
                }
            }
        }
        // Send no commands to a stopped or dead hub; they would only block.
        if !active.contains_key("hub") {
            trial.order_at_random(&mut rng);
        }
        std::thread::sleep(Duration::from_millis(rng.u64(200..800)));
        let due: Vec<String> = active
            .iter()
            .filter(|(_, (end, _))| *end <= Instant::now())
            .map(|(resource, _)| resource.clone())
            .collect();
        for resource in &due {
            let (_, fault) = active.remove(resource).unwrap();
            fault.heal(&mut trial.lab_fleet).unwrap();
        }
        trial.check_processes();
        if !due.is_empty() {
            trial.check_journals();
        }
    }
    for (_, (_, fault)) in active {
        fault.heal(&mut trial.lab_fleet).unwrap();
    }
    let healed = Instant::now();
    trial.settle_orders();
    println!("storm: converged {:.1} s after its end", healed.elapsed().as_secs_f64());
    trial.end();
}

/// Injects a fault, and records it as active for `length`.
fn inject(
    trial: &mut Trial,
    active_faults: &mut ActiveFaults,
    began: Instant,
    fault: &Fault,
    length: Duration,
) {
    let resource = resource_of(fault);
    let seconds = began.elapsed().as_secs_f64();
    trial.mark_affected(fault);
    match fault.clone().apply(&mut trial.lab_fleet) {
        Ok(active) => {
            println!("{seconds:5.1} s: {fault:?} for {:.1} s", length.as_secs_f64());
            active_faults.insert(resource, (Instant::now() + length, active));
        }
        // A guard that is being restarted cannot be killed.
        Err(error) if matches!(fault, Fault::Kill(Process::Guard(_))) => println!("{seconds:5.1} s: {error}"),
        Err(error) => panic!("{fault:?}: {error:?}"),
    }
}
