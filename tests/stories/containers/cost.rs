//! Time until thirty containers run, and memory at rest, beside a kubelet with its control plane.
//!
//! Both sides have Debian's containerd and the same image, already pulled. They take turns, and the process table tells
//! when a container runs. Memory is the proportional set size, so shared pages count once.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use codeco_console::kubernetes::KubernetesComponent::{ApiServer, ControllerManager, Etcd, Scheduler};
use codeco_tests::bed::{Bed, Machines, Stock};
use codeco_tests::{MACHINES_AND_BED, Story, WAIT_TIMEOUT, children, processes_mentioning, program, story};
use serde_json::json;

use super::{manifest, sleeper, sleeping};

pub(crate) const STORIES: &[Story] =
    &[story!(long_thirty_containers_start_sooner_and_rest_in_less_than_beside_a_kubelet, members: 16)
        .needs(&MACHINES_AND_BED)];

const COPIES: usize = 30;
const ROUNDS: usize = 3;
/// Time without any order after which a side counts as at rest.
const REST: Duration = Duration::from_secs(30);
/// The agent's default.
const LEASE: Duration = Duration::from_secs(2);
const CLUSTER: &str = "plain";
/// The programs that play a machine's init system, and the containers' own.
const NOT_COUNTED: [&str; 4] = ["dash", "bash", "sleep", "the containers"];
/// All that is measured on the side of Kubernetes, but left out of its sum. A pod's sandbox is one more busybox.
const BESIDE_THE_SUM: [&str; 4] = ["containerd", "containerd-shim-runc-v2", "busybox", "kube-proxy"];

/// The processes of one program.
#[derive(Debug, Default)]
struct Held {
    processes: usize,
    kib: u32,
}

#[derive(Debug)]
struct Figures {
    /// Of each round, the shortest first.
    starts: Vec<Duration>,
    /// In MiB, without containers and with all.
    memory: [f64; 2],
}

fn await_running(count: usize) {
    let began = Instant::now();
    while processes_mentioning(&sleeping()).len() != count {
        assert!(began.elapsed() < WAIT_TIMEOUT, "{count} containers should run");
        // The pauses of `until` grow, which would blur the time.
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Adds the memory of a process and its descendants, by their programs.
fn add_memory(pid: u32, table: &mut BTreeMap<String, Held>) {
    let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let Ok(path) = fs::read_link(format!("/proc/{pid}/exe")) else { return };
    let line = read("cmdline").replace('\0', " ");
    let name = match path.file_name().unwrap().to_str().unwrap() {
        _ if line == sleeping() => "the containers".to_owned(),
        "codeco" => format!("codeco {}", line.split(' ').nth(1).unwrap()),
        name => name.to_owned(),
    };
    let kib = read("smaps_rollup")
        .lines()
        .find_map(|line| line.strip_prefix("Pss:")?.trim_end_matches("kB").trim().parse::<u32>().ok());
    let held = table.entry(name).or_default();
    held.processes += 1;
    held.kib += kib.unwrap_or(0);
    children(pid).for_each(|child| add_memory(child, table));
}

/// Lets a side rest, prints the memory of its programs, and returns their sum in MiB.
fn memory_at_rest(roots: &[u32], beside_the_sum: &[&str]) -> f64 {
    std::thread::sleep(REST);
    let mut table = BTreeMap::new();
    for root in roots {
        add_memory(*root, &mut table);
    }
    table.retain(|name, _| !NOT_COUNTED.contains(&name.as_str()));
    let mut sum = 0.0;
    for (name, held) in table {
        let mib = f64::from(held.kib) / 1024.0;
        let counts = !beside_the_sum.contains(&name.as_str());
        println!(
            "{mib:8.1} MiB  {:2} x {name}{}",
            held.processes,
            if counts { "" } else { ", not in the sum" }
        );
        sum += if counts { mib } else { 0.0 };
    }
    println!("{sum:8.1} MiB  in sum");
    sum
}

fn measure(start: impl Fn(usize), stop: impl Fn(), memory: impl Fn() -> f64) -> Figures {
    // The first container pulls the image.
    start(1);
    await_running(1);
    stop();
    let empty = memory();
    let (mut starts, mut full) = (Vec::new(), 0.0);
    for round in 1..=ROUNDS {
        await_running(0);
        let began = Instant::now();
        start(COPIES);
        await_running(COPIES);
        starts.push(began.elapsed());
        if round == ROUNDS {
            full = memory();
            assert_eq!(processes_mentioning(&sleeping()).len(), COPIES);
        }
        stop();
    }
    starts.sort();
    Figures { starts, memory: [empty, full] }
}

fn ours(machines: &Machines) -> Figures {
    // A copy of the program shares no page with other processes of this machine.
    fs::copy(program(), machines.folder().join("codeco")).unwrap();
    for name in ["codeco-init", "codeco-init-lean"] {
        let init = std::path::Path::new(program()).with_file_name(name);
        if init.exists() {
            fs::copy(init, machines.folder().join(name)).unwrap();
        }
    }
    machines.add_hub("box").unwrap();
    machines.start_agent("box", "edge-1", LEASE).unwrap();
    let start = |count: usize| {
        let services = json!([{"serviceName": "sleeper", "podspec": sleeper()}]);
        let file = manifest(machines, "many", &services, &json!({"replicas": count}));
        machines.codeco(&["apply", "-f", &file]).unwrap();
    };
    let stop = || drop(machines.codeco(&["delete", "app/many", "--wait"]).unwrap());
    let first = machines.first_process("box").unwrap();
    let figures = measure(start, stop, || memory_at_rest(&[first], &["containerd"]));
    machines.bed(&["off", "box"]).unwrap();
    figures
}

fn theirs(bed: &mut Bed) -> Figures {
    bed.add_cluster(CLUSTER, 1).unwrap();
    bed.mirror_images().unwrap();
    let bed = &*bed;
    let start = |count: usize| {
        let labels = json!({"app": "many"});
        let template = json!({"metadata": {"labels": labels}, "spec": sleeper()});
        let spec = json!({"replicas": count, "selector": {"matchLabels": labels}, "template": template});
        let object = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "many"}, "spec": spec});
        bed.apply(CLUSTER, &object).unwrap();
    };
    let stop =
        || drop(bed.kubectl(CLUSTER, &["delete", "deployment", "many", "--cascade=foreground"]).unwrap());
    let components = [Etcd, ApiServer, ControllerManager, Scheduler];
    let mut roots = components.map(|component| bed.cluster(CLUSTER).pid(component).unwrap()).to_vec();
    roots.push(bed.node(&bed.nodes_of(CLUSTER)[0]).first_process().unwrap());
    measure(start, stop, || memory_at_rest(&roots, &BESIDE_THE_SUM))
}

fn long_thirty_containers_start_sooner_and_rest_in_less_than_beside_a_kubelet() {
    let mut bed = Bed::empty().unwrap();
    let machines = Machines::beside(&bed, Stock::Small).unwrap();
    let (ours, theirs) = (ours(&machines), theirs(&mut bed));
    for (side, figures) in [("CODECO", &ours), ("Kubernetes", &theirs)] {
        let [empty, full] = figures.memory;
        println!(
            "{side}: {COPIES} run after {:.1?}; {empty:.0} MiB without them, {full:.0} MiB with them",
            figures.starts
        );
    }
    assert!(ours.starts[ROUNDS / 2] < theirs.starts[ROUNDS / 2], "the median start is shorter");
    for (ours, theirs) in ours.memory.into_iter().zip(theirs.memory) {
        assert!(ours * 3.0 <= theirs, "{ours:.0} MiB are more than a third of {theirs:.0} MiB");
    }
}
