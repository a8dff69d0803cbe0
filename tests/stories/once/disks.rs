//! Disks that are restored from a backup, cloned, or moved to another machine.

use std::fs;

use codeco_console::local::get;
use codeco_protocol::api::ClusterView;
use codeco_tests::{Story, host, never, story};

use super::drill::{Drill, FENCE, FENCE_AT_EDGE_1, copy_disk};

pub(crate) const STORIES: &[Story] = &[
    story!(hub_restored_from_a_backup_keeps_what_was_moved_deleted_and_applied_since, 4),
    story!(site_restored_from_a_snapshot_gives_up_what_was_moved_and_deleted_since, 3),
    story!(lost_site_switched_on_without_the_hub_starts_only_what_may_start_alone, 3),
    story!(copied_disk_starts_its_replica_after_the_original_and_under_a_greater_token, 5),
    story!(copied_site_of_one_machine_takes_over_from_its_original_and_gives_back, 4),
    story!(node_that_joins_another_cluster_takes_nothing_along, 5),
    story!(machine_replaced_under_its_name_takes_work_and_the_old_one_is_forgotten, 4),
    story!(only_machine_of_a_site_is_replaced_only_after_its_loss_is_declared, 2),
];

fn hub_restored_from_a_backup_keeps_what_was_moved_deleted_and_applied_since() {
    let mut drill = Drill::start(3, 1);
    let from = drill.run("db", FENCE).cluster.unwrap();
    drill.run("gone", FENCE);
    drill.fleet.local.kill(None);
    drill.run_documented_steps("Back up a hub", 0).unwrap();
    drill.start_hub();
    drill.ready("db", 1);
    drill.delete("gone");
    drill.codeco(&format!("drain cluster/{from}"));
    let before = [drill.ready("db", 2), drill.run("new", FENCE)];
    // A second mandate for `db` would have to go to another cluster.
    drill.codeco(&format!("cordon {}", drill.name(drill.agent_of(&before[0]))));

    drill.fleet.local.kill(None);
    drill.run_documented_steps("Restore a hub", 0).unwrap();
    drill.start_hub();
    drill.event("JournalBehind");
    drill.gone("gone");
    assert_eq!(
        [drill.ready("db", 2), drill.ready("new", 1)].map(|row| row.token),
        before.map(|row| row.token)
    );
    assert_eq!(drill.tokens("gone").len(), 1);
    drill.delete("db");
    drill.delete("new");
}

fn site_restored_from_a_snapshot_gives_up_what_was_moved_and_deleted_since() {
    let mut drill = Drill::start(2, 1);
    let row = drill.run("db", FENCE);
    let (site, from) = (drill.agent_of(&row), row.cluster.unwrap());
    drill.run("gone", &format!("partitionPolicy: autonomous, clusterSelector: {{site: {from}}}"));
    copy_disk(&drill.folder(site), &drill.path("snapshot"));
    drill.delete("gone");
    drill.codeco(&format!("drain cluster/{from}"));
    let moved = drill.ready("db", 2);

    drill.switch_off(site);
    copy_disk(&drill.path("snapshot"), &drill.folder(site));
    drill.fleet.local.start_agent(site).unwrap();
    drill.event("AwaitsHome");
    drill.until("the site has given both back", || {
        let clusters = drill.fleet.get::<ClusterView>("clusters").ok()?;
        clusters.iter().any(|cluster| cluster.name == from && cluster.replicas == 0).then_some(())
    });
    drill.gone("gone");
    assert_eq!(drill.ready("db", 2).token, moved.token);
}

fn lost_site_switched_on_without_the_hub_starts_only_what_may_start_alone() {
    let mut drill = Drill::start(2, 1);
    let row = drill.run("db", FENCE);
    let (site, lost) = (drill.agent_of(&row), row.cluster.unwrap());
    drill.run("pump", &format!("{FENCE}, coldStart: alone, clusterSelector: {{site: {lost}}}"));
    drill.switch_off(site);
    drill.codeco(&format!("cluster lost {lost}"));
    drill.ready("db", 2);

    drill.fleet.local.kill(None);
    drill.fleet.local.start_agent(site).unwrap();
    drill.until("the pump runs again", || (drill.tokens("pump").len() > 1).then_some(()));
    assert_eq!(drill.event("AwaitsHome").object.name, "db/main-0");
    drill.start_hub();
    drill.ready("pump", 3);
    assert_ne!(drill.ready("db", 2).cluster.unwrap(), lost);
}

fn copied_disk_starts_its_replica_after_the_original_and_under_a_greater_token() {
    let mut drill = Drill::start(1, 3);
    let (_, node) = drill.run_off_the_lead(FENCE);
    start_a_copy(&mut drill, node);
    drill.ready("db", 2);
}

/// The only voter grants its own leases, so no lead can revoke the original's.
fn copied_site_of_one_machine_takes_over_from_its_original_and_gives_back() {
    let mut drill = Drill::start(1, 1);
    drill.run("db", FENCE);
    start_a_copy(&mut drill, 0);
    drill.ready("db", 2);
    let (status, why) = get(drill.fleet.local.agents()[0].http(), "/readyz").unwrap();
    assert!(status == 503 && why.contains("a later process has its identity"), "{status} {why}");

    drill.fleet.local.kill(Some(0));
    drill.fleet.local.start_agent(0).unwrap();
    drill.ready("db", 3);
}

fn start_a_copy(drill: &mut Drill, node: usize) {
    let (copy, any) = (drill.folder(node).with_file_name("copy"), format!("{}:0", host()));
    copy_disk(&drill.folder(node), &copy);
    let options =
        [("--state", copy.to_str().unwrap()), ("--listen", &any), ("--http", &any), ("--api", &any)];
    drill.start_like(drill.command_of(node), &options);
}

fn node_that_joins_another_cluster_takes_nothing_along() {
    let mut drill = Drill::start(2, 2);
    let (lead, node) = drill.run_off_the_lead(FENCE_AT_EDGE_1);
    let (command, token) = (drill.command_of(node), drill.codeco("token create --cluster edge-2"));
    drill.fleet.local.kill(Some(node));
    for file in ["member.key", "member.pem"] {
        fs::remove_file(drill.folder(node).join(file)).unwrap();
    }
    drill.start_like(command, &[("--join", token.trim()), ("--name", "moved")]);
    assert_eq!(drill.agent_of(&drill.ready("db", 2)), lead);
    drill.event("JournalDisowned");
    drill.run("next", "nodeSelector: {kubernetes.io/hostname: moved}");
}

/// Starts a replacement agent with an empty state folder and the token that the steps of docs/restore.md
/// created.
fn install(drill: &mut Drill, command: Vec<String>) {
    let (folder, token) =
        (drill.folder(0).with_file_name("new"), fs::read_to_string(drill.path("join-token")).unwrap());
    drill.start_like(command, &[("--state", folder.to_str().unwrap()), ("--join", token.trim())]);
}

fn machine_replaced_under_its_name_takes_work_and_the_old_one_is_forgotten() {
    const PAGE: &str = "Replace a machine";
    let mut drill = Drill::start(1, 3);
    drill.run("db", &format!("{FENCE}, nodeSelector: {{kubernetes.io/hostname: node-3}}"));
    let command = drill.command_of(2);
    drill.switch_off(2);
    drill.run_documented_steps(PAGE, 0).unwrap();
    install(&mut drill, command);
    drill.ready("db", 2);
    drill.until("the old one is missed", || drill.run_documented_steps(PAGE, 1));
    drill.until("three nodes, all ready", || {
        drill.fleet.nodes().ok().filter(|nodes| nodes.len() == 3 && nodes.iter().all(|node| node.ready))
    });
}

fn only_machine_of_a_site_is_replaced_only_after_its_loss_is_declared() {
    let mut drill = Drill::start(1, 1);
    drill.run("db", FENCE);
    let command = drill.command_of(0);
    drill.switch_off(0);
    let founding = ["token", "create", "--cluster", "edge-1", "--founds"];
    never("a second founder", drill.fleet.codeco(&founding).ok());
    drill.run_documented_steps("Replace the only machine of a site", 0).unwrap();
    // The cluster stays declared lost when the hub closes the old machine's connection, which had not timed
    // out yet.
    drill.event("TrustChanged");
    drill.codeco(&founding.join(" "));
    install(&mut drill, command);
    drill.ready("db", 2);

    // A hub that restarts while the site is cut off knows of the site only from its own disk.
    drill.cut_off(600);
    drill.fleet.local.kill(None);
    drill.start_hub();
    assert!(drill.refusal(&founding.join(" ")).contains("codeco cluster lost edge-1"));
}
