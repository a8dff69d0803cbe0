//! Tests of reservations that follow a replica's usage. The replica requests 600 millicores.

use codeco_protocol::api::AdmitBy;
use codeco_protocol::usage::{Admission, Use};

use super::*;

fn admitted_by_usage() -> WorkloadSpec {
    let mut spec = WorkloadSpec { restart: RestartPolicy::Never, ..spec(600, PartitionPolicy::Autonomous) };
    spec.set_admission(Admission { cpu: AdmitBy::Use, memory: AdmitBy::Request }).unwrap();
    spec
}

/// Returns the millicores of the `Resize` among the outputs.
fn resized_to(out: &[LedgerOutput]) -> Option<u64> {
    let cpu = |output: &LedgerOutput| match output {
        LedgerOutput::Resize(workload) => Some(workload.spec.resources.cpu.0),
        _ => None,
    };
    out.iter().find_map(cpu)
}

impl Node {
    fn resize(&mut self, attempt: u64, cpu: u64) -> Option<u64> {
        let amount = Use { cpu: MilliCpu(cpu), memory: Bytes(0) };
        resized_to(&self.feed(LedgerInput::Resize(CopyNeed {
            replica: replica(0),
            token: token(1, attempt),
            amount,
        })))
    }
}

#[test]
fn reservation_is_resized_only_for_a_new_amount_of_the_running_copy() {
    let mut node = Node::running(admitted_by_usage());
    assert_eq!(node.resize(1, 200), Some(200));
    assert_eq!(node.resize(1, 200), None);
    assert_eq!(node.resize(2, 300), None);
    assert_eq!(node.ledger.free_by_requests().cpu, MilliCpu(400));
    node.observe(RuntimeFact::Finished);
    assert_eq!(node.resize(1, 300), None);
    assert_eq!(node.ledger.free_by_requests().cpu, MilliCpu(1_000));
}

#[test]
fn resize_is_repeated_after_a_restart_only_if_the_runtime_missed_it() {
    let mut node = Node::running(admitted_by_usage());
    let listed = Workload { replica: replica(0), token: token(1, 1), spec: admitted_by_usage() };
    assert_eq!(resized_to(&node.restart_with(listed.clone())), None);
    node.resize(1, 200);
    assert_eq!(resized_to(&node.restart_with(listed)), Some(200));
}
