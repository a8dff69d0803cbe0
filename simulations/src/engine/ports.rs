//! The ports that copies hold on a node, and the invariant that no two hold the same.

use std::collections::BTreeSet;

use codeco_placement::ledger::LedgerConfig;
use codeco_protocol::demands::HOST_NETWORK_LABEL;
use codeco_protocol::workload::{Workload, WorkloadSpec};

use super::invariant::{Invariant, Violation, check};
use super::runtime::Runtime;

/// Returns the label of a node whose copies share its network, as processes do.
pub(crate) fn host_network_label() -> (String, String) {
    (HOST_NETWORK_LABEL.to_owned(), "true".to_owned())
}

/// Returns the ports that a copy holds on a node.
pub(crate) fn ports_on(node: &LedgerConfig, spec: &WorkloadSpec) -> BTreeSet<String> {
    let mut ports = spec.host_ports();
    if node.labels.contains(&host_network_label()) {
        ports.extend(spec.ports_in_host_network());
    }
    ports
}

/// Checks that a copy that has just started finds its ports free. One that is stopping still holds its own.
pub(crate) fn check_ports(
    node: &LedgerConfig,
    runtime: &Runtime,
    started: &Workload,
) -> Result<(), Violation> {
    let ports = ports_on(node, &started.spec);
    if ports.is_empty() {
        return Ok(());
    }
    for other in runtime.processes().filter(|process| process.runs()).map(|process| &process.workload) {
        let is_itself = other.replica == started.replica && other.token == started.token;
        check(is_itself || ports.is_disjoint(&ports_on(node, &other.spec)), Invariant::Ports, || {
            format!(
                "{} {} starts on {} with {ports:?}, beside {} {}",
                started.replica, started.token, node.name, other.replica, other.token
            )
        })?;
    }
    Ok(())
}
