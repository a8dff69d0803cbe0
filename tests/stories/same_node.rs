//! Updates at a site with one node, where the new copy starts beside the old one.

use codeco_tests::{Fleet, FleetShape, Lease, Story, processes_mentioning, story};

pub(crate) const STORIES: &[Story] = &[
    story!(old_copy_serves_beside_a_broken_one_through_a_restart_and_a_rollback, members: 2),
    story!(copy_with_a_port_that_its_manifest_omits_stops_first, members: 2),
];

const SERVER: &str = "import socket, sys, time
print('starting', sys.argv[1], flush=True)
if sys.argv[1] == 'broken': sys.exit(1)
if len(sys.argv) > 2: listener = socket.create_server(('127.0.0.1', int(sys.argv[2])))
time.sleep(3600)
";

fn one_node() -> Fleet {
    let fleet = Fleet::start_with(FleetShape { clusters: 1, nodes: 1, lease: Lease::Short }, true).unwrap();
    std::fs::write(server(&fleet), SERVER).unwrap();
    fleet
}

fn server(fleet: &Fleet) -> String {
    fleet.state().join("server.py").display().to_string()
}

fn apply(fleet: &Fleet, arguments: &str, options: &[&str]) {
    let text = format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: till}}
spec:
  codecoapp-msspec:
    - serviceName: main
      podspec: {{containers: [{{name: main, command: [python3, {}, {arguments}]}}]}}
",
        server(fleet)
    );
    let file = fleet.write_manifest("till", &text).unwrap();
    fleet.codeco(&[&["apply", "-f", &file], options].concat()).unwrap();
}

/// Waits until nothing but `version` runs, and returns its pid.
fn await_only(fleet: &Fleet, version: &str) -> String {
    let found = fleet.until(version, |fleet| match &processes_mentioning(&server(fleet))[..] {
        [(pid, command)] if command.contains(version) => Ok(pid.to_string()),
        other => Err(format!("{other:?}")),
    });
    found.unwrap()
}

fn await_output(fleet: &Fleet, command: &[&str], is_right: impl Fn(&str) -> bool) {
    let shown = fleet.until(command[0], |fleet| {
        let output = fleet.codeco(command).map_err(|error| error.to_string())?;
        if is_right(&output) { Ok(()) } else { Err(output) }
    });
    shown.unwrap();
}

fn old_copy_serves_beside_a_broken_one_through_a_restart_and_a_rollback() {
    let mut fleet = one_node();
    apply(&fleet, "first", &["--wait"]);
    let pid = await_only(&fleet, "first");
    let replicas = ["get", "replicas", "-o", "json"];

    apply(&fleet, "broken", &[]);
    await_output(&fleet, &["logs", "app/till"], |log| log.matches("starting broken").count() > 1);
    await_output(&fleet, &replicas, |list| list.contains("generation 2; the old copy keeps serving"));
    assert_eq!(await_only(&fleet, "first"), pid);

    fleet.local.kill_agent(0);
    fleet.local.start_agent(0).unwrap();
    fleet.local.wait_agent(0).unwrap();
    await_output(&fleet, &["get", "events"], |events| events.contains("RolloutStalled"));
    assert_eq!(await_only(&fleet, "first"), pid);

    fleet.codeco(&["rollback", "app/till", "--wait"]).unwrap();
    await_output(&fleet, &replicas, |list| !list.contains("the old copy"));
    await_only(&fleet, "first");
    apply(&fleet, "second", &["--wait"]);
    await_only(&fleet, "second");
}

fn copy_with_a_port_that_its_manifest_omits_stops_first() {
    let fleet = one_node();
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    apply(&fleet, &format!("first, '{port}'"), &["--wait"]);
    let connect = |_: &Fleet| std::net::TcpStream::connect(("127.0.0.1", port)).map_err(|it| it.to_string());
    fleet.until("it listens", connect).unwrap();

    apply(&fleet, &format!("second, '{port}'"), &["--wait"]);
    await_only(&fleet, "second");
}
