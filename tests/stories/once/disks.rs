//! Disks that are restored from a backup, cloned, or moved to another machine. A `Drill` is a fleet whose
//! applications detect double runs themselves. It starts from the number of clusters and of nodes in each;
//! `await_copy(name, n)` waits for an application's `n`th copy. A site is a cluster.

use std::fs;

use codeco_console::local::get;
use codeco_protocol::api::ClusterView;
use codeco_tests::{Story, host, never, story};

use super::drill::{Drill, FENCE, FENCE_AT_EDGE_1, clone_disk};

pub(crate) const STORIES: &[Story] = &[
    story!(hub_restored_from_a_backup_keeps_later_changes, members: 4),
    story!(site_restored_from_a_snapshot_gives_up_outdated_replicas, members: 3),
    story!(lost_site_without_the_hub_starts_only_cold_start_alone_replicas, members: 3),
    story!(cloned_disk_starts_its_replica_after_the_original_with_a_greater_token, members: 5),
    story!(cloned_single_machine_site_and_its_original_take_over_in_turn, members: 4),
    story!(node_that_joins_another_cluster_takes_no_replica_along, members: 5),
    story!(machine_replaced_under_its_name_takes_work_and_the_old_one_is_forgotten, members: 4),
    story!(only_machine_of_a_site_is_replaced_only_after_its_loss_is_declared, members: 2),
];

fn hub_restored_from_a_backup_keeps_later_changes() {
    let mut drill = Drill::start(3, 1);
    let cluster = drill.run_app("db", FENCE).cluster.unwrap();
    drill.run_app("gone", FENCE);
    // Kill the hub.
    drill.fleet.local.kill_hub();
    // The `0` selects the first code block under that heading of `docs/operations/restore.md`.
    drill.run_documented_steps("Back up a hub", 0).unwrap();
    drill.start_hub();
    drill.await_copy("db", 1);
    drill.delete("gone");
    drill.codeco(&format!("drain cluster/{cluster}"));
    let before = [drill.await_copy("db", 2), drill.run_app("new", FENCE)];
    // A second mandate for `db` would have to go to another cluster.
    drill.codeco(&format!("cordon {}", drill.agent_name(drill.agent_of(&before[0]))));

    drill.fleet.local.kill_hub();
    drill.run_documented_steps("Restore a hub", 0).unwrap();
    drill.start_hub();
    drill.await_event("JournalBehind");
    drill.await_gone("gone");
    assert_eq!(
        [drill.await_copy("db", 2), drill.await_copy("new", 1)].map(|row| row.token),
        before.map(|row| row.token)
    );
    assert_eq!(drill.tokens("gone").len(), 1);
    drill.delete("db");
    drill.delete("new");
}

fn site_restored_from_a_snapshot_gives_up_outdated_replicas() {
    let mut drill = Drill::start(2, 1);
    let row = drill.run_app("db", FENCE);
    let (site, cluster_name) = (drill.agent_of(&row), row.cluster.unwrap());
    drill.run_app("gone", &format!("partitionPolicy: autonomous, clusterSelector: {{site: {cluster_name}}}"));
    clone_disk(&drill.state_folder(site), &drill.path("snapshot"));
    drill.delete("gone");
    drill.codeco(&format!("drain cluster/{cluster_name}"));
    let moved = drill.await_copy("db", 2);

    drill.switch_off(site);
    clone_disk(&drill.path("snapshot"), &drill.state_folder(site));
    drill.fleet.local.start_agent(site).unwrap();
    drill.await_event("AwaitsHome");
    drill.until("the site has handed back both replicas", || {
        let clusters = drill.fleet.get::<ClusterView>("clusters").ok()?;
        clusters.iter().any(|cluster| cluster.name == cluster_name && cluster.replicas == 0).then_some(())
    });
    drill.await_gone("gone");
    assert_eq!(drill.await_copy("db", 2).token, moved.token);
}

fn lost_site_without_the_hub_starts_only_cold_start_alone_replicas() {
    let mut drill = Drill::start(2, 1);
    let row = drill.run_app("db", FENCE);
    let (site, lost) = (drill.agent_of(&row), row.cluster.unwrap());
    drill.run_app("pump", &format!("{FENCE}, coldStart: alone, clusterSelector: {{site: {lost}}}"));
    drill.switch_off(site);
    drill.codeco(&format!("cluster lost {lost}"));
    drill.await_copy("db", 2);

    drill.fleet.local.kill_hub();
    drill.fleet.local.start_agent(site).unwrap();
    drill.until("the pump runs again", || (drill.tokens("pump").len() > 1).then_some(()));
    assert_eq!(drill.await_event("AwaitsHome").object.name, "db/main-0");
    drill.start_hub();
    drill.await_copy("pump", 3);
    assert_ne!(drill.await_copy("db", 2).cluster.unwrap(), lost);
}

fn cloned_disk_starts_its_replica_after_the_original_with_a_greater_token() {
    let mut drill = Drill::start(1, 3);
    let (_, node) = drill.run_off_the_lead(FENCE);
    start_clone(&mut drill, node);
    drill.await_copy("db", 2);
}

/// The only voter grants its own leases, so no lead can revoke the original's.
fn cloned_single_machine_site_and_its_original_take_over_in_turn() {
    let mut drill = Drill::start(1, 1);
    drill.run_app("db", FENCE);
    start_clone(&mut drill, 0);
    drill.await_copy("db", 2);
    let (status, reason) = get(drill.fleet.local.agents()[0].http(), "/readyz").unwrap();
    assert!(status == 503 && reason.contains("a later process has its identity"), "{status} {reason}");

    drill.fleet.local.kill_agent(0);
    drill.fleet.local.start_agent(0).unwrap();
    drill.await_copy("db", 3);
}

/// Starts a second agent from a clone of a node's disk, on free ports.
fn start_clone(drill: &mut Drill, node: usize) {
    let (clone, any_port) = (drill.state_folder(node).with_file_name("copy"), format!("{}:0", host()));
    clone_disk(&drill.state_folder(node), &clone);
    let options = [
        ("--state", clone.to_str().unwrap()),
        ("--listen", &any_port),
        ("--http", &any_port),
        ("--api", &any_port),
    ];
    drill.start_like(drill.command_of(node), &options);
}

fn node_that_joins_another_cluster_takes_no_replica_along() {
    let mut drill = Drill::start(2, 2);
    let (lead, node) = drill.run_off_the_lead(FENCE_AT_EDGE_1);
    let (command, token) = (drill.command_of(node), drill.codeco("token create --cluster edge-2"));
    drill.fleet.local.kill_agent(node);
    for file in ["member.key", "member.pem"] {
        fs::remove_file(drill.state_folder(node).join(file)).unwrap();
    }
    drill.start_like(command, &[("--join", token.trim()), ("--name", "moved")]);
    assert_eq!(drill.agent_of(&drill.await_copy("db", 2)), lead);
    drill.await_event("JournalDisowned");
    drill.run_app("next", "nodeSelector: {kubernetes.io/hostname: moved}");
}

/// Starts a replacement agent with an empty state folder and the token that the steps of
/// docs/operations/restore.md created.
fn install(drill: &mut Drill, command: Vec<String>) {
    let (folder, token) =
        (drill.state_folder(0).with_file_name("new"), fs::read_to_string(drill.path("join-token")).unwrap());
    drill.start_like(command, &[("--state", folder.to_str().unwrap()), ("--join", token.trim())]);
}

fn machine_replaced_under_its_name_takes_work_and_the_old_one_is_forgotten() {
    const PAGE: &str = "Replace a machine";
    let mut drill = Drill::start(1, 3);
    drill.run_app("db", &format!("{FENCE}, nodeSelector: {{kubernetes.io/hostname: node-3}}"));
    let command = drill.command_of(2);
    drill.switch_off(2);
    drill.run_documented_steps(PAGE, 0).unwrap();
    install(&mut drill, command);
    drill.await_copy("db", 2);
    drill.until("the old machine can be forgotten", || drill.run_documented_steps(PAGE, 1));
    drill.until("three nodes, all ready", || {
        drill.fleet.nodes().ok().filter(|nodes| nodes.len() == 3 && nodes.iter().all(|node| node.ready))
    });
}

fn only_machine_of_a_site_is_replaced_only_after_its_loss_is_declared() {
    let mut drill = Drill::start(1, 1);
    drill.run_app("db", FENCE);
    let command = drill.command_of(0);
    drill.switch_off(0);
    let founding = ["token", "create", "--cluster", "edge-1", "--founds"];
    never("a second founder", drill.fleet.codeco(&founding).ok());
    drill.run_documented_steps("Replace the only machine of a site", 0).unwrap();
    // The cluster stays declared lost when the hub closes the old machine's connection, which had not timed
    // out yet.
    drill.await_event("TrustChanged");
    drill.codeco(&founding.join(" "));
    install(&mut drill, command);
    drill.await_copy("db", 2);

    // A hub that restarts while the site is cut off knows of the site only from its own disk.
    // Cut the site off for 600 s.
    drill.cut_off(600);
    drill.fleet.local.kill_hub();
    drill.start_hub();
    assert!(drill.refusal(&founding.join(" ")).contains("codeco cluster lost edge-1"));
}
