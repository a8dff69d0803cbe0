//! A copy is stopped by the rules in force when it started, even if its guard fails. A `Drill` is a fleet
//! whose applications detect double runs themselves. It starts from the number of clusters and of nodes in
//! each; `await_copy(name, n)` waits for an application's `n`th copy.

use codeco_protocol::api::ClusterView;
use codeco_tests::{Story, story};
use rustix::process::Signal;

use super::drill::{Drill, FENCE};

pub(crate) const STORIES: &[Story] = &[
    story!(change_to_fence_waits_for_an_absent_node, members: 3),
    story!(lease_shortened_node_by_node_is_waited_out_at_its_old_length, members: 4),
    story!(copy_ends_before_the_next_starts_if_its_guard_hangs_or_dies_with_the_agent, members: 3),
];

fn change_to_fence_waits_for_an_absent_node() {
    let mut drill = Drill::start(1, 2);
    // Runs the application `db` on `node`, an agent other than the lead.
    let (lead, node) = drill.run_off_the_lead("partitionPolicy: autonomous");
    // Cordon the lead, so that no second autonomous copy starts even if the change arrives late.
    // The other node comes first, so that the lead has no better place to go to.
    drill.codeco(&format!("cordon {}", drill.agent_name(node)));
    drill.until("the leader's cluster has a cordoned node", || {
        drill.codeco("get nodes").contains("Cordoned").then_some(())
    });
    drill.codeco(&format!("cordon {}", drill.agent_name(lead)));
    drill.fleet.local.kill_agent(node);
    drill.codeco(&format!("apply -f {}", drill.manifest("db", FENCE)));
    drill.await_event("AwaitsNode");
    drill.codeco(&format!("uncordon {}", drill.agent_name(lead)));
    drill.run_app("other", FENCE);
    drill.fleet.local.start_agent(node).unwrap();
    drill.await_copy("db", 2);
}

fn lease_shortened_node_by_node_is_waited_out_at_its_old_length() {
    let mut drill = Drill::start(1, 3);
    let (lead, node) = drill.run_off_the_lead(FENCE);
    // The three agent indices sum to 3.
    let (third, short_lease) = (3 - lead - node, (drill.fleet.lease() / 4).as_millis().to_string());
    let [third_command, lead_command] = [third, lead].map(|agent| drill.command_of(agent));
    drill.fleet.local.kill_agent(third);
    drill.start_like(third_command, &[("--lease-ms", &short_lease)]);
    // A node configured with a shorter lease than its lead's is still granted one.
    drill.run_app("other", &format!("{FENCE}, nodeSelector: {{kubernetes.io/hostname: node-{}}}", third + 1));
    drill.until("all three nodes are ready", || {
        drill.fleet.get::<ClusterView>("clusters").ok().filter(|all| all[0].nodes_ready == 3)
    });
    drill.fleet.local.kill_agent(node);
    drill.fleet.local.kill_agent(lead);
    drill.start_like(lead_command, &[("--lease-ms", &short_lease)]);
    drill.await_copy("db", 2);
}

fn copy_ends_before_the_next_starts_if_its_guard_hangs_or_dies_with_the_agent() {
    let mut drill = Drill::start(1, 2);
    let (lead, node) = drill.run_off_the_lead(FENCE);
    drill.signal_guard(node, Signal::STOP);
    drill.fleet.local.kill_agent(node);
    assert_eq!(drill.agent_of(&drill.await_copy("db", 2)), lead);
    drill.signal_guard(node, Signal::CONT);
    drill.switch_off(lead);
    // A running copy holds this lock.
    drill.until("no copy is left", || std::fs::File::open(drill.path("db.lock")).ok()?.try_lock().ok());
}
