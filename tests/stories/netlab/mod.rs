//! Chaos tests on real networks: a hub and two clusters of three nodes, each member in its own network
//! namespace, with one fault at a time. During a fault no fenced replica runs twice, and autonomous replicas
//! keep running. Afterwards the fleet converges to the desired state, and all journals agree.
//!
//! See `tests/src/needs.rs` for the prerequisites.
pub(crate) mod all_at_once;
mod trial;

use std::time::Duration;

use codeco_protocol::api::{EventView, LinkStatus, LinkView};
use codeco_tests::netlab::{Fault, Impairment, Place, Process};
use codeco_tests::{FAKETIME, NETWORKS, Story, story};
use trial::{Trial, plan};

pub(crate) const STORIES: &[Story] = &[
    story!(cluster_that_loses_a_quarter_of_its_packets_converges, members: 7).needs(&NETWORKS),
    story!(node_that_can_only_receive_recovers, members: 7).needs(&NETWORKS),
    story!(cut_off_lead_is_replaced_and_recovers, members: 7).needs(&NETWORKS),
    story!(cut_off_cluster_keeps_its_replicas_and_catches_up, members: 7).needs(&NETWORKS),
    story!(node_without_udp_is_waited_out_and_recovers, members: 7).needs(&NETWORKS),
    story!(node_on_a_rate_limited_link_disturbs_no_other, members: 7).needs(&NETWORKS),
    story!(node_whose_interface_is_down_recovers, members: 7).needs(&NETWORKS),
    story!(cluster_with_delayed_reordered_and_duplicated_packets_converges, members: 7).needs(&NETWORKS),
    story!(killed_lead_leaves_its_copies_running_and_recovers, members: 7).needs(&NETWORKS),
    story!(killed_hub_disturbs_nothing_and_keeps_its_applications, members: 7).needs(&NETWORKS),
    story!(copies_of_a_killed_guard_end_and_are_restarted, members: 7).needs(&NETWORKS),
    story!(agent_paused_for_half_a_minute_is_fenced_and_recovers, members: 7).needs(&NETWORKS),
    story!(node_with_a_full_disk_makes_no_promise_and_recovers, members: 7).needs(&NETWORKS),
    story!(wall_clock_jump_stops_nothing_and_is_reported, members: 7).needs(&FAKETIME),
    story!(members_behind_nat_are_relayed_and_survive_an_address_change, members: 7).needs(&NETWORKS),
];

/// Agents of the first and second cluster. The first agent of each founds the electorate, and is usually the
/// lead.
const FIRST_CLUSTER: [usize; 3] = [0, 1, 2];
const SECOND_CLUSTER: [usize; 3] = [3, 4, 5];
/// Minimum duration of a fault: longer than it takes to declare a member dead.
const HOLD: Duration = Duration::from_secs(6);

fn agents(numbers: &[usize]) -> Vec<Place> {
    numbers.iter().map(|agent| Place::Agent(*agent)).collect()
}

/// The hub and all agents except these.
fn all_but(numbers: &[usize]) -> Vec<Place> {
    let others = (0..6).filter(|agent| !numbers.contains(agent)).map(Place::Agent);
    std::iter::once(Place::Hub).chain(others).collect()
}

/// Runs a story with one fault on a fleet with the default setup. A `Trial` is a running lab fleet with its
/// checks.
fn run_fault(name: &str, fault: Fault) {
    let mut trial = Trial::start(&plan());
    trial.run_fault(name, fault, HOLD, |_| {});
    trial.end();
}

/// Like `run_fault`, for a fault that isolates `agent`. Its fenced replicas must stop, and all its replicas
/// must run elsewhere while the fault lasts.
fn run_isolation(name: &str, agent: usize, fault: Fault) {
    run_isolation_for(HOLD, name, agent, fault);
}

fn run_isolation_for(hold: Duration, name: &str, agent: usize, fault: Fault) {
    let mut trial = Trial::start(&plan());
    trial.run_fault(name, fault, hold, |trial| {
        trial.await_fenced_ended(agent);
        trial.await_replaced(agent);
    });
    trial.end();
}

fn cluster_that_loses_a_quarter_of_its_packets_converges() {
    run_fault("25 % loss", Fault::Loss { of: agents(&FIRST_CLUSTER), with: all_but(&[]), percent: 25 });
}

fn node_that_can_only_receive_recovers() {
    run_isolation("one-way cut", 2, Fault::OneWayCut { from: agents(&[2]), to: all_but(&[2]) });
}

fn cut_off_lead_is_replaced_and_recovers() {
    run_isolation("cut of a leader", 0, Fault::Cut { of: agents(&[0]), with: all_but(&[0]) });
}

fn cut_off_cluster_keeps_its_replicas_and_catches_up() {
    run_fault("cut of a cluster", Fault::Cut { of: agents(&SECOND_CLUSTER), with: all_but(&SECOND_CLUSTER) });
}

fn node_without_udp_is_waited_out_and_recovers() {
    run_isolation("UDP blocked", 4, Fault::NoUdp { of: agents(&[4]) });
}

fn node_on_a_rate_limited_link_disturbs_no_other() {
    run_fault("16 kbit/s", Fault::Rate { of: agents(&[5]), kbit: 16 });
}

fn node_whose_interface_is_down_recovers() {
    run_isolation("interface down", 1, Fault::Down { of: Place::Agent(1) });
}

fn cluster_with_delayed_reordered_and_duplicated_packets_converges() {
    let impairment = Impairment {
        delay: Duration::from_millis(60),
        jitter: Duration::from_millis(40),
        overtaking_percent: 10,
        doubled_percent: 10,
        lost_percent: 1,
    };
    run_fault("slow lines", Fault::Slow { of: agents(&FIRST_CLUSTER), impairment });
}

fn killed_lead_leaves_its_copies_running_and_recovers() {
    run_fault("agent killed", Fault::Kill(Process::Agent(3)));
}

fn killed_hub_disturbs_nothing_and_keeps_its_applications() {
    run_fault("hub killed", Fault::Kill(Process::Hub));
}

fn copies_of_a_killed_guard_end_and_are_restarted() {
    run_fault("guard killed", Fault::Kill(Process::Guard(4)));
}

fn agent_paused_for_half_a_minute_is_fenced_and_recovers() {
    run_isolation_for(Duration::from_secs(30), "agent paused", 2, Fault::Pause(Process::Agent(2)));
}

fn node_with_a_full_disk_makes_no_promise_and_recovers() {
    let mut trial = Trial::start(&trial::LabPlan { small_disk: vec![5], ..plan() });
    trial.run_fault("disk full", Fault::FullDisk { of: 5 }, HOLD, |trial| {
        // Cordon the other nodes, which might otherwise get all new replicas.
        trial.run_on_all_nodes_but(5, "cordon");
        // Apply and delete applications («orders») until the node has to write to its ledger.
        trial.order_until("its ledger finds the disk full", |trial| {
            let log = trial.lab_fleet.log_of(5);
            // Error 28 is `ENOSPC`.
            let refused = log.lines().find(|l| l.contains("ledger.journal") && l.contains("os error 28"));
            refused.map(drop).ok_or_else(|| log.clone())
        });
        trial.run_on_all_nodes_but(5, "uncordon");
    });
    trial.end();
}

fn wall_clock_jump_stops_nothing_and_is_reported() {
    let mut trial = Trial::start(&trial::LabPlan { own_clock: vec![1], ..plan() });
    let (day, hour) = (24 * 3_600, 3_600);
    trial.run_fault("wall clock a day back", Fault::Clock { of: 1, by_seconds: -day }, HOLD, |trial| {
        trial.until("the member reports that the time is unknown", |fleet| {
            let events: Vec<EventView> = fleet.get("events").map_err(|e| e.to_string())?;
            let is_clock_event =
                |event: &EventView| event.reason == "ClockUnknown" && event.member.ends_with("edge-1/node-2");
            if events.iter().any(is_clock_event) {
                Ok(())
            } else {
                Err(format!("{} other events", events.len()))
            }
        });
    });
    let before = trial.exited_count();
    trial.run_fault("wall clock an hour ahead", Fault::Clock { of: 1, by_seconds: hour }, HOLD, |_| {});
    assert_eq!(trial.exited_count(), before, "a wall clock jump moves no replica");
    trial.end();
}

fn members_behind_nat_are_relayed_and_survive_an_address_change() {
    let mut trial = Trial::start(&trial::LabPlan { behind_nat: vec![4, 5], ..plan() });
    trial.until("two members behind routers are linked through a relay", |fleet| {
        let links: Vec<LinkView> = fleet.get("links").map_err(|e| e.to_string())?;
        let is_between_them = |link: &&LinkView| link.from == "edge-2/node-2" && link.to == "edge-2/node-3";
        let via = links.iter().filter(|link| link.status == LinkStatus::Up).find(is_between_them);
        via.and_then(|link| link.via.clone()).ok_or_else(|| format!("{links:#?}"))
    });
    trial.run_fault("router renumbered", Fault::Renumbered { of: 5 }, HOLD, |_| {});
    trial.end();
}
