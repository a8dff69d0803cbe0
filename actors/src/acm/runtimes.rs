//! The runtimes of the fleet's nodes, as far as this member knows them.

use std::sync::atomic::{AtomicBool, Ordering};

use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::SharedState;
use codeco_fabric::process::Member;
use codeco_membership::View;

use super::directory::own_node_view;

/// An empty file in the state folder. It exists once the member has known a node with the runtime `containers`.
const CONTAINERS_FILE: &str = "has-met-containers";

/// True once this process has seen such a node.
#[derive(Debug, Default)]
struct HasMetContainers(AtomicBool);

/// Returns `true` if a node with this runtime is known now.
pub(super) fn has_runtime(shared_state: &SharedState, runtime: &str) -> bool {
    let has_it = |view: &View| {
        let mut facts = view.host().into_iter().flat_map(|host| &host.discovered);
        facts.any(|(fact, value)| fact == "runtime" && value == runtime)
    };
    has_it(&own_node_view(shared_state, boot_now()))
        || shared_state.with_views(|views| views.iter().any(has_it))
}

/// Looks for a node with the runtime `containers`, and notes the first one on the disk. After a restart the member
/// takes manifests before it hears of its nodes, and some sites are off for days.
pub(super) fn note_containers(member: &Member) {
    let has_met = member.components.get::<HasMetContainers>();
    if has_met.0.load(Ordering::Relaxed) || !has_runtime(&member.shared_state, "containers") {
        return;
    }
    has_met.0.store(true, Ordering::Relaxed);
    if let Err(error) = std::fs::write(member.state.join(CONTAINERS_FILE), []) {
        tracing::warn!(%error, "{CONTAINERS_FILE} is not saved, so new tags get no pin just after a restart");
    }
}

/// Returns `true` if the member has ever known a node with the runtime `containers`.
pub(super) fn has_met_containers(member: &Member) -> bool {
    note_containers(member);
    member.components.get::<HasMetContainers>().0.load(Ordering::Relaxed)
        || member.state.join(CONTAINERS_FILE).exists()
}
