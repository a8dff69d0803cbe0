//! The simulated runtime.

use crate::support::*;
use codeco_node_agent::replica::{ReplicaPhase, RuntimeEventKind, StartError};
use codeco_node_agent::runtime::{Runtime, SimulatedOptions, SimulatedRuntime};
use codeco_protocol::units::{Bytes, Micros};
use codeco_protocol::workload::PartitionPolicy;

#[tokio::test]
async fn simulated_replica_is_ready_after_its_delay_and_stops_with_proof() {
    let (runtime, mut events) = SimulatedRuntime::new(SimulatedOptions::default());
    tokio::spawn(runtime.simulate());
    let started = runtime.now();
    let workload = script("web", "");
    runtime.start(workload.clone()).await.unwrap();
    assert_eq!(runtime.list().await.unwrap()[0].phase, ReplicaPhase::Starting);
    wait_for_kind(&mut events, &replica("web"), &RuntimeEventKind::Ready).await;
    assert!(runtime.now() >= started + Micros::from_millis(20));
    runtime.start(workload).await.unwrap();
    assert_eq!(runtime.list().await.unwrap().len(), 1);
    let log = String::from_utf8(runtime.logs(&replica("web"), "main", 1_000).await.unwrap()).unwrap();
    assert!(log.ends_with("is running\n"), "{log}");

    runtime.stop(&replica("web"), token(1)).await.unwrap();
    assert_eq!(runtime.list().await.unwrap(), vec![]);
    wait_for_kind(&mut events, &replica("web"), &RuntimeEventKind::Stopped).await;
}

#[tokio::test]
async fn simulated_fenced_replica_ends_with_the_lease_and_the_autonomous_one_does_not() {
    let (runtime, mut events) = SimulatedRuntime::new(SimulatedOptions::default());
    tokio::spawn(runtime.simulate());
    let mut fenced = script("fenced", "");
    fenced.spec.partition = PartitionPolicy::Fence;
    assert!(matches!(runtime.start(fenced.clone()).await, Err(StartError::NoLease { .. })));
    let end = runtime.now() + Micros::from_millis(300);
    runtime.extend_lease(end).await.unwrap();
    runtime.start(fenced).await.unwrap();
    runtime.start(script("autonomous", "")).await.unwrap();
    assert_eq!(wait_for_end(&mut events, &replica("fenced")).await, RuntimeEventKind::LeaseExpired);
    assert!(runtime.now() >= end);
    // The list is ordered by name: `autonomous`, then `fenced`.
    let phases: Vec<_> = runtime.list().await.unwrap().into_iter().map(|listed| listed.phase).collect();
    assert_eq!(phases, [ReplicaPhase::Running, ReplicaPhase::LeaseExpired]);
}

#[tokio::test]
async fn simulated_replica_uses_what_its_variable_says_and_is_unmeasured_without_it() {
    let (runtime, mut events) = SimulatedRuntime::new(SimulatedOptions::default());
    tokio::spawn(runtime.simulate());
    let using = |service: &str, text: &str| {
        let mut workload = script(service, "");
        workload.spec.containers[0].env = vec![("SIMULATED_USE".into(), text.into())];
        workload
    };
    assert!(matches!(runtime.start(using("typo", "cpu=lots")).await, Err(StartError::Rejected { .. })));
    runtime.start(script("silent", "")).await.unwrap();
    runtime.start(using("busy", "cpu=2 memory=1Mi")).await.unwrap();
    wait_for_kind(&mut events, &replica("busy"), &RuntimeEventKind::Ready).await;

    let [(measured, _, reading)] = runtime.readings().await.unwrap().try_into().unwrap();
    assert_eq!(measured, replica("busy"));
    assert_eq!(reading.working_set, Bytes(1 << 20));
    let age = reading.at.since(runtime.list().await.unwrap()[0].started_at);
    // Both ends of the span are rounded to milliseconds.
    assert!(reading.cpu_time.0.abs_diff(2 * age.0) <= 2_000, "{reading:?} after {age}");
}
