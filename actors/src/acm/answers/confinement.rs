//! Warnings about the users of `baseline` namespaces on nodes with the runtime `process`.

use codeco_fabric::clock::boot_now;
use codeco_membership::View;
use codeco_placement::home::App;
use codeco_protocol::api::FleetRules;
use codeco_protocol::ids::Namespace;

use super::fleet::MemberFleet;
use super::naming::display_name;
use crate::acm::directory::own_node_view;
use crate::mdm::UNPRIVILEGED_FACT;

/// Maximum number of nodes that a warning names.
const NODES_NAMED_MAX: usize = 8;

/// Returns `true` if the nodes run a namespace's processes as its own user under these rules.
fn confines(rules: Option<&FleetRules>, namespace: &Namespace) -> bool {
    rules.is_some_and(|rules| !rules.is_privileged(namespace))
}

impl MemberFleet {
    /// Warns of the nodes that cannot start the processes of a confined namespace.
    pub(super) fn unprivileged_nodes_warning(&self, namespace: &Namespace) -> Option<String> {
        if !confines(self.member.rules().get().as_deref(), namespace) {
            return None;
        }
        let mut nodes = self.nodes_with(UNPRIVILEGED_FACT);
        if nodes.len() > NODES_NAMED_MAX {
            let more = nodes.split_off(NODES_NAMED_MAX).len();
            nodes.push(format!("and {more} more"));
        }
        (!nodes.is_empty()).then(|| {
            format!(
                "the fleet's rules give namespace {namespace} a user of its own, so it does not start on nodes \
                 whose agent is not root: {}",
                nodes.join(", ")
            )
        })
    }

    /// Warns of an application that `new_rules` begin to confine. A guard restarts a crashed container as it
    /// was first started, so only new copies get the namespace's user.
    pub(super) fn unconfined_copies_warning(&self, new_rules: &FleetRules, app: &App) -> Option<String> {
        let namespace = &app.spec.context.namespace;
        let name = &app.spec.context.name;
        let is_newly_confined = confines(Some(new_rules), namespace)
            && !confines(self.member.rules().get().as_deref(), namespace);
        let kept = [("process", "user"), ("containers", "rights")];
        let (runtime, kept) =
            kept.into_iter().find(|(runtime, _)| is_newly_confined && self.has_runtime(runtime))?;
        Some(format!(
            "app {namespace}/{name} keeps its {kept} on nodes with the runtime {runtime}, also after a crash; \
             confine it with `codeco restart app/{name} -n {namespace}`"
        ))
    }

    /// Returns the sorted names of the nodes that have discovered a fact, given as its name and value.
    pub(super) fn nodes_with(&self, fact: (&str, &str)) -> Vec<String> {
        let shared_state = &self.member.shared_state;
        let has_fact = |view: &&View| {
            view.host().is_some_and(|host| {
                host.discovered.iter().any(|(name, value)| (name.as_str(), value.as_str()) == fact)
            })
        };
        let own_view = own_node_view(shared_state, boot_now());
        let mut names: Vec<String> = shared_state
            .with_views(|views| views.iter().chain([&own_view]).filter(has_fact).map(display_name).collect());
        names.sort();
        names
    }
}
