//! Leaving a cluster. A node that is stopped is known to be gone at once but stays a member, so it can
//! return, as after an upgrade. A node that leaves on an operator's command is removed at once, without a
//! failure timeout.

use codeco_protocol::api::{ClusterView, EventView};
use codeco_tests::{Fleet, FleetShape, Lease, Watch, app, never, until};
use codeco_tests::{Story, story};
use rustix::process::{Pid, Signal, kill_process};

pub(crate) const STORIES: &[Story] = &[
    story!(restarted_node_stays_a_member_and_a_leaving_one_is_removed_at_once, members: 4),
    story!(update_of_every_agent_moves_nothing_under_a_short_lease, members: 4),
    story!(drain_of_an_empty_lead_ends_when_another_node_leads_alone, members: 3),
];

/// Index of the agent that stops and leaves: node-3.
const LAST: usize = 2;

fn nodes(fleet: &Fleet) -> Vec<String> {
    fleet.nodes().unwrap().iter().map(|node| node.name.to_string()).collect()
}

/// Messages of the events about node-3 with the given reason.
fn event_messages(fleet: &Fleet, reason: &str) -> Vec<String> {
    let events: Vec<EventView> = fleet.get("events").unwrap();
    let is_match = |event: &&EventView| event.reason == reason && event.object.name.ends_with("node-3");
    events.iter().filter(is_match).map(|event| event.message.clone()).collect()
}

fn restarted_node_stays_a_member_and_a_leaving_one_is_removed_at_once() {
    let mut fleet = Fleet::start(FleetShape { clusters: 1, nodes: 3, lease: Lease::Short }).unwrap();
    // Three fenced replicas and three autonomous ones.
    let file = fleet.write_manifest("alpha", &app("alpha", 3, 3)).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
    let wanted = [("alpha".to_owned(), 6)];
    fleet.settle(&wanted).unwrap();
    // The watch scans the process table for fenced replicas that run twice.
    let watch = Watch::start(fleet.state());

    // Stop the agent as for an upgrade: it announces its departure, is never declared dead, and stays a
    // member.
    let pid = fleet.local.agents()[LAST].pid().unwrap();
    kill_process(Pid::from_raw(i32::try_from(pid).unwrap()).unwrap(), Signal::TERM).unwrap();
    wait_for_last_agent_exit(&mut fleet);
    fleet
        .until("others to know that it is gone", |fleet| {
            let messages = event_messages(fleet, "MemberChanged");
            if messages.iter().any(|message| message.starts_with("has left")) {
                Ok(())
            } else {
                Err(format!("{messages:?}"))
            }
        })
        .unwrap();
    assert_eq!(nodes(&fleet), ["node-1", "node-2", "node-3"], "a stopped node stays a member");
    fleet.local.start_agent(LAST).unwrap();
    fleet.local.wait_agent(LAST).unwrap();
    fleet.settle(&wanted).unwrap();
    assert_eq!(event_messages(&fleet, "NodeForgotten"), Vec::<String>::new());

    // Leaving permanently is allowed only after the node is drained.
    let refused = fleet.codeco(&["node", "leave", "edge-1/node-3"]).unwrap_err().to_string();
    assert!(
        refused.contains("[node-not-left]") && refused.contains("codeco drain edge-1/node-3"),
        "{refused}"
    );
    // `reap` lists the members that have exited.
    assert!(fleet.local.reap().is_empty(), "nothing was changed");
    fleet.codeco(&["drain", "edge-1/node-3"]).unwrap();
    let printed = fleet.codeco(&["node", "leave", "edge-1/node-3"]).unwrap();
    assert_eq!(printed, "node/edge-1/node-3 left\n");
    wait_for_last_agent_exit(&mut fleet);
    assert_eq!(nodes(&fleet), ["node-1", "node-2"]);
    assert!(!event_messages(&fleet, "NodeForgotten").is_empty());
    let dead: Vec<String> = event_messages(&fleet, "MemberChanged")
        .into_iter()
        .filter(|message| message.starts_with("is dead"))
        .collect();
    assert_eq!(dead, Vec::<String>::new(), "a node that announces its departure is never declared dead");
    fleet.settle(&wanted).unwrap();
    // At most two voters are left, so the lead may not leave: the cluster could never elect another.
    let clusters: Vec<ClusterView> = fleet.get("clusters").unwrap();
    let lead = format!("edge-1/{}", clusters[0].lead.as_ref().unwrap());
    let refused = fleet.codeco(&["node", "leave", &lead]).unwrap_err().to_string();
    assert!(refused.contains("[node-not-left]") && refused.contains("are not a quorum"), "{refused}");
    let watched = watch.end();
    assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
    never("two copies of what may run once", &watched.doubles);
}

/// Waits until the last agent has exited by itself, with success.
fn wait_for_last_agent_exit(fleet: &mut Fleet) {
    until("the agent has ended by itself", || {
        let died = fleet.local.reap();
        if died.iter().any(|died| died.agent == Some(LAST) && died.status.success()) {
            Ok(())
        } else {
            Err(format!("{died:?}"))
        }
    })
    .unwrap();
}

fn update_of_every_agent_moves_nothing_under_a_short_lease() {
    let mut fleet =
        Fleet::start_placed(FleetShape { clusters: 1, nodes: 3, lease: Lease::Short }, false, |local| {
            (0..3).for_each(|agent| local.add_agent_args(agent, ["--restart-grace-ms", "600000"]));
        })
        .unwrap();
    fleet.codeco(&["apply", "-f", &fleet.write_manifest("alpha", &app("alpha", 0, 6)).unwrap()]).unwrap();
    let wanted = [("alpha".to_owned(), 6)];
    fleet.settle(&wanted).unwrap();
    let places =
        |fleet: &Fleet| fleet.replicas().unwrap().into_iter().map(|replica| replica.node).collect::<Vec<_>>();
    let before = places(&fleet);
    // The lead and a follower each stay away for twice the lease.
    let lead = fleet.nodes().unwrap().iter().position(|node| node.lead).unwrap();
    for agent in [(lead + 1) % 3, lead] {
        let pid = fleet.local.agents()[agent].pid().unwrap();
        kill_process(Pid::from_raw(i32::try_from(pid).unwrap()).unwrap(), Signal::TERM).unwrap();
        until("the agent has ended", || fleet.local.reap().pop().ok_or_else(String::new)).unwrap();
        until("it has been away that long", || {
            let age = fleet.nodes().map_err(|error| error.to_string())?[agent].age_ms;
            if u128::from(age) > fleet.lease().as_millis() * 2 { Ok(()) } else { Err(format!("{age} ms")) }
        })
        .unwrap();
        let events: Vec<EventView> = fleet.get("events").unwrap();
        never("a node is lost", events.iter().filter(|event| event.reason == "NodeLost"));
        fleet.local.start_agent(agent).unwrap();
        fleet.local.wait_agent(agent).unwrap();
        fleet.settle(&wanted).unwrap();
    }
    assert_eq!(places(&fleet), before);
    // A crash gets no grace.
    fleet.local.kill_agent(LAST);
    until("the node is lost", || event_messages(&fleet, "NodeLost").pop().ok_or_else(String::new)).unwrap();
}

fn drain_of_an_empty_lead_ends_when_another_node_leads_alone() {
    let fleet = Fleet::start(FleetShape { clusters: 1, nodes: 2, lease: Lease::Long }).unwrap();
    let cluster = || fleet.get::<ClusterView>("clusters").unwrap().remove(0);
    // The drain waits only for a successor that the hub shows as ready.
    let old_lead = until("a leader and a second ready node", || {
        let mut nodes = fleet.nodes().unwrap();
        nodes.retain(|node| node.ready);
        assert_eq!(nodes.len(), 2);
        nodes.into_iter().find(|node| node.lead).map(|node| node.name).ok_or_else(String::new)
    })
    .unwrap();
    fleet.codeco(&["drain", &format!("edge-1/{old_lead}")]).unwrap();
    let after = cluster();
    let new_lead = after.lead.unwrap();
    assert_ne!(new_lead, old_lead);
    let voters: Vec<String> = after.electorate.unwrap().voters.into_iter().map(|voter| voter.node).collect();
    assert_eq!(voters, [new_lead.to_string()]);
}
