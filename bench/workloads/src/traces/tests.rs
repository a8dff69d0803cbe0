//! Tests of the reading and replay of pod traces.

use super::*;
use crate::policies::{BestFit, KubeScheduler, Node, Pod, Scorer};

const PODS: &str = "name,cpu_milli,memory_mib,num_gpu,gpu_milli,gpu_spec,qos\n";

#[test]
fn lines_are_read_by_the_names_of_columns() {
    let nodes = parse_nodes("gpu,sn,memory_mib,cpu_milli,model\n2,a,1024,4000,T4\n0,b,2048,8000,\n").unwrap();
    assert_eq!(nodes, [Node { cpu: 4000, memory: 1024, gpus: 2 }, Node { cpu: 8000, memory: 2048, gpus: 0 }]);
    let pods = parse_pods(&format!("{PODS}a,3152,100,1,810,,LS\nb,8000,200,8,1000,,BE\n")).unwrap();
    assert_eq!(pods[0], Pod { cpu: 3152, memory: 100, gpus: 1, gpu_share: 810 });
    assert_eq!(pods[1].gpu_total(), 8000);
}

#[test]
fn files_that_are_not_as_they_should_be_are_refused_with_the_line() {
    let fault = |text: &str| parse_pods(text).unwrap_err();
    assert_eq!(fault(""), Fault::Empty);
    assert_eq!(fault("name,cpu_milli\na,1\n"), Fault::NoColumn("num_gpu"));
    let line = |line: &str| fault(&format!("{PODS}a,1,1,0,0,,LS\n{line}\n"));
    assert!(matches!(line("b,-1,1,0,0,,LS"), Fault::NoNumber { line: 3, column: "cpu_milli", .. }));
    assert!(matches!(line("b,1"), Fault::NoNumber { line: 3, column: "num_gpu", .. }));
    assert_eq!(line("b,1,1,1,1001,,LS"), Fault::Gpus { line: 3, count: 1, share: 1001 });
    assert_eq!(line("b,1,1,2,500,,LS"), Fault::Gpus { line: 3, count: 2, share: 500 });
    assert_eq!(line("b,1,1,1,500,T4,LS"), Fault::Model(3));
    let error = read(std::path::Path::new("/nowhere"), "default").unwrap_err().to_string();
    assert!(error.starts_with("/nowhere/traces/openb_node_list_all_node.csv: "), "{error}");
}

/// Returns four nodes with two GPUs each, and three pods (two half GPUs and a whole one) that fill one node.
fn small() -> Trace {
    let pod = |gpu_share| Pod { cpu: 1000, memory: 1, gpus: 1, gpu_share };
    let nodes = vec![Node { cpu: 64_000, memory: 64, gpus: 2 }; 4];
    Trace { nodes, pods: vec![pod(500), pod(500), pod(1000)] }
}

#[test]
fn arrivals_ask_for_the_load_and_are_the_same_for_a_seed() {
    let asked = |pods: &[Pod]| pods.iter().map(Pod::gpu_total).sum::<u32>();
    for (load, least, most) in [(200, 16_000, 16_999), (12, 960, 1_959)] {
        let pods = arrivals(&small(), load, 7);
        assert!((least..=most).contains(&asked(&pods)), "{load} %: {}", asked(&pods));
        assert_eq!(pods, arrivals(&small(), load, 7));
    }
    assert_ne!(arrivals(&small(), 200, 7), arrivals(&small(), 200, 8));
}

#[test]
fn what_is_asked_beyond_all_gpus_is_not_placed() {
    let trace = small();
    let pods = arrivals(&trace, 200, 1);
    let told = run_trace(&trace, &pods, &mut BestFit::default(), &[25, 200]);
    assert_eq!((told[0].unplaced, told[0].nodes), (0, 1 + u32::from(told[0].asked > 2000)));
    assert_eq!(told[1].asked - told[1].unplaced, 8000, "best fit fills all of them");
    assert!(told[1].fragment.abs() < 1e-9);
    let mut spreads = KubeScheduler::with_gpus(Scorer::LeastAllocated, 1);
    assert!(run_trace(&trace, &pods, &mut spreads, &[25])[0].nodes > 1);
}
