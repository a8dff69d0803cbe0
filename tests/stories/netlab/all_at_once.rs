//! A storm of faults: all kinds start and end at random, several at a time, while applications are applied,
//! changed and deleted.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use codeco_tests::netlab::{ActiveFault, Fault, Impairment, Place, Process};

use super::trial::{self, Trial, plan};
use super::{agents, all_but};
use codeco_tests::{FAKETIME, Story, story};

pub(crate) const STORIES: &[Story] =
    &[story!(storm_of_all_faults_doubles_nothing_and_leaves_what_was_ordered, 7).needs(&FAKETIME)];

/// Duration of the storm.
const LENGTH: Duration = Duration::from_secs(60);
/// Maximum simultaneous faults.
const AT_ONCE: usize = 3;
/// Indices of the agents with a special setup.
const WITH_CLOCK: usize = 1;
const WITH_SMALL_DISK: usize = 2;
const BEHIND_NAT: usize = 5;
/// Number of fault kinds.
const KINDS: u32 = 17;

/// Builds a fault of the given kind, with a random target and parameters.
fn choose(random: &mut fastrand::Rng, kind: u32) -> Fault {
    let one = random.usize(0..6);
    // A machine behind a router cannot have its link slowed.
    let on_bridge = random.usize(0..5);
    match kind {
        0 => Fault::Loss { of: agents(&[one]), with: all_but(&[]), percent: random.u8(10..50) },
        1 => Fault::OneWayCut { from: agents(&[one]), to: all_but(&[one]) },
        2 => Fault::OneWayCut { from: all_but(&[one]), to: agents(&[one]) },
        3 => Fault::Cut { of: agents(&[one]), with: all_but(&[one]) },
        4 => Fault::Cut { of: agents(&[3, 4, 5]), with: all_but(&[3, 4, 5]) },
        5 => Fault::NoUdp { of: agents(&[one]) },
        6 => Fault::Rate { of: agents(&[one]), kbit: random.u32(16..128) },
        7 => Fault::Down { of: Place::Agent(on_bridge) },
        8 => Fault::Slow { of: agents(&[on_bridge]), impairment: random_impairment(random) },
        9 => Fault::Renumbered { of: BEHIND_NAT },
        10 => Fault::FullDisk { of: WITH_SMALL_DISK },
        11 => Fault::Clock { of: WITH_CLOCK, by_seconds: random.i64(-100_000..7_200) },
        12 => Fault::Kill(Process::Hub),
        13 => Fault::Kill(Process::Agent(one)),
        14 => Fault::Kill(Process::Guard(one)),
        15 => Fault::Pause(Process::Hub),
        _ => Fault::Pause(Process::Agent(one)),
    }
}

fn random_impairment(random: &mut fastrand::Rng) -> Impairment {
    Impairment {
        delay: Duration::from_millis(random.u64(5..150)),
        jitter: Duration::from_millis(random.u64(0..100)),
        overtaking_percent: random.u8(0..20),
        doubled_percent: random.u8(0..20),
        lost_percent: random.u8(0..5),
    }
}

/// The resource that a fault changes (process, disk, clock, interface or queue). Simultaneous faults must not
/// share one.
fn resource_of(fault: &Fault) -> String {
    match fault {
        Fault::Kill(process) | Fault::Pause(process) => match process {
            Process::Hub => "hub".into(),
            Process::Agent(at) | Process::Guard(at) => format!("node {at}"),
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

fn storm_of_all_faults_doubles_nothing_and_leaves_what_was_ordered() {
    let plan = trial::LabPlan {
        behind_nat: vec![BEHIND_NAT],
        own_clock: vec![WITH_CLOCK],
        small_disk: vec![WITH_SMALL_DISK],
        ..plan()
    };
    println!("seed {}; another one: CODECO_TEST_SEED=N", plan.seed);
    let mut random = fastrand::Rng::with_seed(plan.seed);
    let mut trial = Trial::start(&plan);
    let (began, mut lasting) = (Instant::now(), ActiveFaults::new());
    let mut kinds: Vec<u32> = Vec::new();
    while began.elapsed() < LENGTH {
        if lasting.len() < AT_ONCE {
            if kinds.is_empty() {
                // Every kind occurs once before any repeats.
                kinds = (0..KINDS).collect();
                random.shuffle(&mut kinds);
            }
            let length = Duration::from_millis(random.u64(2_000..10_000));
            if let Some(kind) = kinds.pop() {
                let fault = choose(&mut random, kind);
                if lasting.contains_key(&resource_of(&fault)) {
                    kinds.insert(0, kind);
                } else {
                    begin(&mut trial, &mut lasting, began, &fault, length);
                }
            }
        }
        // Send no commands to a stopped or dead hub; they would only block.
        if !lasting.contains_key("hub") {
            trial.order_anything(&mut random);
        }
        std::thread::sleep(Duration::from_millis(random.u64(200..800)));
        let due: Vec<String> = lasting
            .iter()
            .filter(|(_, (end, _))| *end <= Instant::now())
            .map(|(what, _)| what.clone())
            .collect();
        for what in &due {
            let (_, fault) = lasting.remove(what).unwrap();
            fault.heal(&mut trial.lab_fleet).unwrap();
        }
        trial.check_processes();
        if !due.is_empty() {
            trial.check_journals();
        }
    }
    for (_, (_, fault)) in lasting {
        fault.heal(&mut trial.lab_fleet).unwrap();
    }
    let healed = Instant::now();
    trial.settle_orders();
    println!("storm: converged {:.1} s after its end", healed.elapsed().as_secs_f64());
    trial.end();
}

fn begin(trial: &mut Trial, lasting: &mut ActiveFaults, began: Instant, fault: &Fault, length: Duration) {
    let what = resource_of(fault);
    let at = began.elapsed().as_secs_f64();
    trial.mark_affected(fault);
    match fault.clone().apply(&mut trial.lab_fleet) {
        Ok(active) => {
            println!("{at:5.1} s: {fault:?} for {:.1} s", length.as_secs_f64());
            lasting.insert(what, (Instant::now() + length, active));
        }
        // A guard that is being restarted cannot be killed.
        Err(trouble) if matches!(fault, Fault::Kill(Process::Guard(_))) => println!("{at:5.1} s: {trouble}"),
        Err(trouble) => panic!("{fault:?}: {trouble:?}"),
    }
}
