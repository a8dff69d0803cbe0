//! Tests of the reading and replay of pod traces.

use super::*;
use crate::policies::{BestFit, KubeScheduler, Node, Pod, Scorer};

const PODS_HEADER: &str = "name,cpu_milli,memory_mib,num_gpu,gpu_milli,gpu_spec,qos\n";

#[test]
fn trace_columns_are_found_by_name() {
    let nodes = parse_nodes("gpu,sn,memory_mib,cpu_milli,model\n2,a,1024,4000,T4\n0,b,2048,8000,\n").unwrap();
    assert_eq!(nodes, [Node { cpu: 4000, memory: 1024, gpus: 2 }, Node { cpu: 8000, memory: 2048, gpus: 0 }]);
    let pods = parse_pods(&format!("{PODS_HEADER}a,3152,100,1,810,,LS\nb,8000,200,8,1000,,BE\n")).unwrap();
    assert_eq!(pods[0], Pod { cpu: 3152, memory: 100, gpus: 1, gpu_share: 810 });
    assert_eq!(pods[1].gpu_total(), 8000);
}

#[test]
fn invalid_trace_files_are_rejected_with_the_line_number() {
    let fault = |text: &str| parse_pods(text).unwrap_err();
    assert_eq!(fault(""), Fault::Empty);
    assert_eq!(fault("name,cpu_milli\na,1\n"), Fault::NoColumn("num_gpu"));
    let line = |line: &str| fault(&format!("{PODS_HEADER}a,1,1,0,0,,LS\n{line}\n"));
    assert!(matches!(line("b,-1,1,0,0,,LS"), Fault::NoNumber { line: 3, column: "cpu_milli", .. }));
    assert!(matches!(line("b,1"), Fault::NoNumber { line: 3, column: "num_gpu", .. }));
    assert_eq!(line("b,1,1,1,1001,,LS"), Fault::Gpus { line: 3, count: 1, share: 1001 });
    assert_eq!(line("b,1,1,2,500,,LS"), Fault::Gpus { line: 3, count: 2, share: 500 });
    assert_eq!(line("b,1,1,1,500,T4,LS"), Fault::Model(3));
    let error = read(std::path::Path::new("/nowhere"), "default").unwrap_err().to_string();
    assert!(error.starts_with("/nowhere/traces/openb_node_list_all_node.csv: "), "{error}");
}

/// Returns four nodes with two GPUs each, and three pods (two half GPUs and a whole one) that fill one node.
fn small_trace() -> Trace {
    let pod = |gpu_share| Pod { cpu: 1000, memory: 1, gpus: 1, gpu_share };
    let nodes = vec![Node { cpu: 64_000, memory: 64, gpus: 2 }; 4];
    Trace { nodes, pods: vec![pod(500), pod(500), pod(1000)] }
}

#[test]
fn arrivals_reach_the_load_and_are_deterministic() {
    let asked = |pods: &[Pod]| pods.iter().map(Pod::gpu_total).sum::<u32>();
    // Of 8,000 thousandths of a GPU in all; the last pod may overshoot by less than a whole GPU.
    // Each case: the load in per cent, and the least and most that the pods may request.
    for (load, least, most) in [(200, 16_000, 16_999), (12, 960, 1_959)] {
        // The `7` is the seed.
        let pods = arrivals(&small_trace(), load, 7);
        assert!((least..=most).contains(&asked(&pods)), "{load} %: {}", asked(&pods));
        assert_eq!(pods, arrivals(&small_trace(), load, 7));
    }
    assert_ne!(arrivals(&small_trace(), 200, 7), arrivals(&small_trace(), 200, 8));
}

#[test]
fn requests_beyond_the_gpu_capacity_stay_unplaced() {
    let trace = small_trace();
    let pods = arrivals(&trace, 200, 1);
    // One snapshot each at 25 % and at 200 % load.
    let snapshots = run_trace(&trace, &pods, &mut BestFit::default(), &[25, 200]);
    // At 25 % load the pods fill one node, or spill onto a second if the last one overshoots.
    assert_eq!((snapshots[0].unplaced, snapshots[0].nodes), (0, 1 + u32::from(snapshots[0].asked > 2000)));
    assert_eq!(snapshots[1].asked - snapshots[1].unplaced, 8000, "best fit fills all GPUs");
    assert!(snapshots[1].fragment.abs() < 1e-9);
    let mut spreading = KubeScheduler::with_gpus(Scorer::LeastAllocated, 1);
    assert!(run_trace(&trace, &pods, &mut spreading, &[25])[0].nodes > 1);
}
