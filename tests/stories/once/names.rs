//! A name denotes one application, even if it is applied at several members. A `Drill` is a fleet whose
//! applications detect double runs themselves. It starts from the number of clusters and of nodes in each;
//! `await_copy(name, n)` waits for an application's `n`th copy.

use std::fs;

use codeco_console::local::{free_address, get};
use codeco_tests::{Story, story};
use rustix::process::Signal;

use super::drill::{Drill, FENCE};
use crate::second_hub::SecondHub;

pub(crate) const STORIES: &[Story] = &[
    story!(file_applied_at_two_members_at_once_is_one_application, members: 3),
    story!(apply_is_not_retried_elsewhere_if_the_hub_dies_before_answering, members: 3),
    story!(hub_with_an_empty_disk_refuses_a_name_until_it_has_taken_it_over, members: 3),
    story!(hub_that_returns_after_a_take_over_steps_down, members: 3),
    story!(name_applied_on_both_sides_of_a_cut_is_reported_and_the_later_app_removed, members: 3),
];

fn await_single_application(drill: &Drill) {
    drill.until("one application", || drill.fleet.apps().ok().filter(|apps| apps.len() == 1));
}

fn file_applied_at_two_members_at_once_is_one_application() {
    let drill = Drill::start(1, 2);
    drill.until("the agent answers", || drill.fleet.codeco_at(0, &["get", "apps"]).ok());
    for name in ["a", "b", "c"] {
        let apply = ["apply", "-f", &drill.manifest(name, FENCE)];
        let mut at_hub = drill.fleet.spawn_codeco(&apply).unwrap();
        let at_agent = drill.fleet.codeco_at(0, &apply);
        assert!(at_hub.wait().unwrap().success() || at_agent.is_ok(), "{at_agent:?}");
        await_single_application(&drill);
        drill.await_copy(name, 1);
        drill.delete(name);
    }
}

fn apply_is_not_retried_elsewhere_if_the_hub_dies_before_answering() {
    let mut drill = Drill::start(1, 2);
    // The hub responds only once a keeper has the backup, so stopping the agents delays the response.
    drill.signal_agents(Signal::STOP);
    let journal = drill.fleet.local.hub_state().join("home.journal");
    let apply = drill.fleet.spawn_codeco(&["apply", "-f", &drill.manifest("db", FENCE)]).unwrap();
    crate::stage::until("the hub has journalled the application", || {
        // The manifest's script names the file `db.lock`.
        let written = String::from_utf8_lossy(&fs::read(&journal).unwrap()).contains("db.lock");
        written.then_some(()).ok_or_else(String::new)
    });
    drill.fleet.local.kill_hub();
    drill.signal_agents(Signal::CONT);
    let printed = String::from_utf8(apply.wait_with_output().unwrap().stderr).unwrap();
    assert!(printed.contains("no other member was asked"), "{printed}");
    drill.start_hub();
    drill.await_copy("db", 1);
    await_single_application(&drill);
}

fn hub_with_an_empty_disk_refuses_a_name_until_it_has_taken_it_over() {
    let mut drill = Drill::start(1, 2);
    let before = drill.run_app("db", FENCE);
    // The hub restarts with only its CA.
    drill.fleet.local.kill_hub();
    let (state, lost) = (drill.fleet.local.hub_state(), drill.path("lost"));
    fs::rename(&state, &lost).unwrap();
    fs::create_dir(&state).unwrap();
    fs::rename(lost.join("ca"), state.join("ca")).unwrap();
    drill.start_hub();
    drill.await_copy("db", 1);
    let apply = format!("apply -f {}", drill.manifest("db", FENCE));
    assert!(drill.refusal(&apply).contains("codeco take-over app db"));
    assert!(drill.refusal("take-over app other").contains("keeps a copy of app default/other"));

    // Runs the first code block under that heading of `docs/operations/restore.md`.
    drill.until("the take-over is accepted", || drill.run_documented_steps("A home that will not return", 0));
    assert!(drill.codeco(&apply).contains("unchanged"));
    drill.await_event("Rehomed");
    assert_eq!(drill.await_copy("db", 1).token, before.token);
    drill.delete("db");
    drill.codeco(&apply);
    drill.await_copy("db", 2);
}

fn hub_that_returns_after_a_take_over_steps_down() {
    let mut drill = Drill::start(1, 1);
    let udp = free_address().unwrap();
    let second =
        SecondHub::start(&drill.path("hub-2"), &drill.fleet.local.hub_state(), udp, "--relay-rate=1G");
    drill.fleet.local.kill_agent(0);
    drill.fleet.local.add_agent_args(0, ["--hub".to_owned(), udp.to_string()]);
    drill.fleet.local.start_agent(0).unwrap();
    drill.fleet.local.wait_agent(0).unwrap();
    drill.run_app("db", "partitionPolicy: autonomous");

    drill.fleet.local.kill_hub();
    drill.until("the take-over is accepted", || second.codeco("take-over app db"));
    drill.until("the second hub scales", || second.codeco("scale app db --replicas 0"));
    drill.until("the replica stops", || (drill.running_copies("db") == 0).then_some(()));
    drill.start_hub();
    drill.await_event("HomeGaveUp");
    drill.fleet.codeco_at_hub(&["scale", "app", "db", "--replicas", "1"]).unwrap_err();
    assert_eq!(drill.running_copies("db"), 0);
}

fn name_applied_on_both_sides_of_a_cut_is_reported_and_the_later_app_removed() {
    let mut drill = Drill::start(2, 1);
    drill.expects_double_run = true;
    drill.until("the agent answers", || drill.fleet.codeco_at(1, &["get", "apps"]).ok());
    drill.fleet.local.kill_agent(1);
    let first = drill.run_app("db", FENCE).token.unwrap();
    // The guard alone keeps the first copy for only one lease, so cut its agent off instead of killing it.
    drill.cut_off(drill.fleet.lease().as_secs() * 4);
    drill.fleet.local.kill_hub();
    drill.fleet.local.start_agent(1).unwrap();
    drill.fleet.local.wait_agent(1).unwrap();
    drill.fleet.codeco_at(1, &["apply", "-f", &drill.manifest("db", FENCE)]).unwrap();
    let second =
        drill.until("a second copy", || drill.tokens("db").into_iter().find(|token| *token != first));

    let condition = drill.until("the condition", || {
        let apps = drill.fleet.codeco_at(1, &["get", "apps", "-o", "json"]).ok()?;
        apps.contains("RunsTwice").then_some(apps)
    });
    let metrics = get(drill.fleet.local.agents()[1].http(), "/metrics").unwrap().1;
    let both = format!("on edge-1/node-1 under token {first} and on edge-2/node-1 under token {second}");
    for text in [condition, metrics, drill.await_event("RunsTwice").message] {
        assert!(text.contains(&both), "{text}");
    }
    drill.start_hub();
    drill.await_event("NameTaken");
    await_single_application(&drill);
    assert_eq!(
        (drill.running_copies("db"), drill.fleet.running().unwrap()[0].token.clone()),
        (1, Some(first))
    );
}
