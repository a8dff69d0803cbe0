//! Two sites, each with a Mosquitto that demands TLS and a password.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use codeco_console::local;
use codeco_protocol::api::SourceStatus::{Fresh, Gone, Stale, Unknown};
use codeco_protocol::api::{ReplicaView, SourceView};
use codeco_tests::{Fleet, FleetShape, Lease, Mosquitto, Retain, Sensor, folder, never};

use super::{apply, await_reader, await_source};

const PASSWORD: &str = "open-sesame-7311";
const WRONG_PASSWORD: &str = "open-barley-7311";
const TOPIC: &str = "line/7/press";
const MAX_AGE: Duration = Duration::from_secs(6);
const NODES: usize = 2;

fn classes(first: &Mosquitto) -> String {
    let class = |name: &str, connector: &str| {
        format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: SourceClass
metadata: {{name: {name}}}
spec: {{{connector}, period: 1s, staleAfter: 4s, settle: 1s}}
"
        )
    };
    let broker = format!("broker: '{}', brokerLabel: broker, tls: true, credentials: plant", first.guarded);
    [
        class("press", &format!("mqtt: {{{broker}, topic: 'line/+/press'}}")),
        class("plant", &format!("mqtt: {{{broker}, topic: 'spBv1.0/plant/#', sparkplug: true}}")),
        class("port", &format!("probe: {{tcp: '{}'}}", first.open)),
    ]
    .join("---\n")
}

fn reader() -> String {
    format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: reader}}
spec:
  placement: {{needs: [{{source: press, id: '7', maxAge: {}s}}]}}
  codecoapp-msspec:
  - serviceName: read
    podspec:
      terminationGracePeriodSeconds: 0
      containers: [{{name: read, command: [sh, -c, 'echo $CODECO_SOURCE_ADDRESS; exec sleep 1000000']}}]
",
        MAX_AGE.as_secs()
    )
}

fn write_credentials(root: &Path, brokers: &[Mosquitto; 2], password: &str) {
    let folder = root.join("plant");
    std::fs::create_dir_all(&folder).unwrap();
    let authorities = brokers.each_ref().map(|broker| broker.certificate.as_str()).concat();
    let [certificate, key] = Mosquitto::client_files().each_ref().map(String::as_str);
    let login = [("username", "watcher"), ("password", password), ("tls.crt", certificate), ("tls.key", key)];
    for (name, text) in login.into_iter().chain([("ca.crt", authorities.as_str())]) {
        std::fs::write(folder.join(name), format!("{text}\n")).unwrap();
    }
}

/// Checks for longer than a move would take that the reader's copy stays the same.
fn assert_stays(fleet: &Fleet, reader: &ReplicaView, case: &str) {
    let began = Instant::now();
    let stayed = fleet.until(case, |fleet| {
        let replicas = fleet.replicas().unwrap();
        let tokens: Vec<_> = replicas.iter().map(|replica| (&replica.cluster, &replica.token)).collect();
        if tokens != [(&reader.cluster, &reader.token)] {
            return Ok(Err(format!("{replicas:#?}")));
        }
        if began.elapsed() > MAX_AGE + Duration::from_secs(4) { Ok(Ok(())) } else { Err("early".to_owned()) }
    });
    assert_eq!(stayed.unwrap(), Ok(()), "the reader has moved after {case}");
}

fn assert_no_password_shows(fleet: &Fleet) {
    let mut texts = Vec::new();
    for kind in ["sources", "sourceclasses", "nodes", "events", "replicas"] {
        texts.push(fleet.codeco(&["get", kind, "-o", "json"]).unwrap());
    }
    texts.push(fleet.codeco(&["describe", "app/reader"]).unwrap());
    for agent in fleet.local.agents().iter().filter(|agent| agent.pid().is_some()) {
        texts.push(local::get(agent.http(), "/metrics").unwrap().1);
    }
    // The state folder holds the logs too.
    let files_with = |text: &str| {
        let found = Command::new("grep").args(["-rlaF", "-D", "skip", text]).arg(fleet.state()).output();
        String::from_utf8_lossy(&found.unwrap().stdout).lines().map(str::to_owned).collect::<Vec<_>>()
    };
    assert!(!files_with(TOPIC).is_empty(), "the search finds what is there");
    for password in [PASSWORD, WRONG_PASSWORD] {
        never("a password is shown", texts.iter().filter(|text| text.contains(password)));
        never("a password is stored", files_with(password));
    }
}

pub(super) fn reader_moves_when_its_publisher_stops_and_for_nothing_else() {
    let outside = folder("brokers-").unwrap();
    let mut brokers =
        ["a", "b"].map(|site| Mosquitto::start(&outside.path().join(site), "watcher", PASSWORD));
    let credentials = outside.path().join("credentials");
    write_credentials(&credentials, &brokers, WRONG_PASSWORD);
    let shape = FleetShape { clusters: 2, nodes: 2, lease: Lease::Long };
    let mut fleet = Fleet::start_placed(shape, false, |local| {
        for agent in 0..local.agents().len() {
            let label = format!("broker={}", brokers[agent / NODES].guarded);
            local.add_agent_args(agent, ["--cluster-label", &label, "--source-credentials"]);
            local.add_agent_args(agent, [&credentials]);
        }
    })
    .unwrap();
    let sites = [0, NODES].map(|agent| fleet.local.agents()[agent].cluster.clone());
    let addresses = brokers.each_ref().map(|broker| format!("mqtts://{}/{TOPIC}", broker.guarded));

    // A dead sensor has left a huge value. The live one has a clock that stands in 1970.
    brokers[0].publish("line/dead/press", &vec![b'x'; 20 << 20], Retain::Yes);
    let sensor = Sensor::start(&brokers[0], TOPIC, r#"{"timestamp": 0}"#);
    apply(&fleet, &classes(&brokers[0]));
    let named = fleet.until("the wrong password is named", |fleet| {
        let events = fleet.codeco(&["get", "events", "-o", "json"]).unwrap();
        if events.contains("refuses the user name or the password") { Ok(()) } else { Err(events) }
    });
    named.unwrap();
    write_credentials(&credentials, &brokers, PASSWORD);
    let stale = fleet.until("the retained topic is stale", |fleet| {
        let sources: Vec<SourceView> = fleet.get("sources").unwrap();
        let state = sources.iter().find(|source| source.name() == "press/dead").map(|source| source.state);
        never("a retained message counts as data", state.filter(|state| *state == Fresh));
        if state == Some(Stale) { Ok(()) } else { Err(format!("{sources:#?}")) }
    });
    stale.unwrap();
    let shared = fleet.until("one node subscribes to each class for both", |fleet| {
        let source = await_source(fleet, &sites[0], "press/7", Fresh);
        let [begun, ended] =
            ["Received SUBSCRIBE", "Received UNSUBSCRIBE"].map(|it| brokers[0].count_in_log(it));
        if source.nodes.len() == NODES && begun - ended == 2 {
            Ok(())
        } else {
            Err(format!("{begun} - {ended}: {source:?}"))
        }
    });
    shared.unwrap();

    brokers[0].publish("spBv1.0/plant/DBIRTH/gateway/oven", b"", Retain::No);
    await_source(&fleet, &sites[0], "plant/plant/gateway/oven", Fresh);
    brokers[0].publish("spBv1.0/plant/NDEATH/gateway", b"", Retain::No);
    await_source(&fleet, &sites[0], "plant/plant/gateway/oven", Gone);
    let port = format!("port/{}", brokers[0].open);
    await_source(&fleet, &sites[0], &port, Fresh);

    apply(&fleet, &reader());
    let first = await_reader(&fleet, &addresses[0]);
    // From now on the reader has a place to go to. That sensor's clock stands in 2100.
    let _other_sensor = Sensor::start(&brokers[1], TOPIC, r#"{"timestamp": 4102444800000}"#);
    await_source(&fleet, &sites[1], "press/7", Fresh);

    brokers[0].kill();
    await_source(&fleet, &sites[0], "press/7", Unknown);
    assert_stays(&fleet, &first, "the loss of the broker");
    await_source(&fleet, &sites[0], &port, Stale);
    brokers[0].restart();
    await_source(&fleet, &sites[0], "press/7", Fresh);
    assert_stays(&fleet, &first, "the return of the broker");

    drop(sensor);
    let stopped = Instant::now();
    let second = await_reader(&fleet, &addresses[1]);
    println!(
        "the reader ran at the other site {:.1?} after its publisher stopped; maxAge is {MAX_AGE:?}",
        stopped.elapsed()
    );
    assert_ne!(second.cluster, first.cluster);

    // The restarted broker has no message of the dead sensor, so a successor knows it only from the watcher.
    let watcher = fleet.until("one node has saved the topics", |fleet| {
        let has_topics =
            |agent: &usize| fleet.local.agents()[*agent].state.join("topics/press.json").exists();
        match (0..NODES).filter(has_topics).collect::<Vec<_>>()[..] {
            [agent] => Ok(agent),
            ref others => Err(format!("{others:?}")),
        }
    });
    let watcher = watcher.unwrap();
    fleet.local.kill_agent(watcher);
    let successor = fleet.local.agents()[1 - watcher].name.clone();
    let taken_over = fleet.until("the successor finds the dead sensor stale", |fleet| {
        let source = await_source(fleet, &sites[0], "press/dead", Stale);
        let nodes: Vec<String> = source.nodes.iter().map(ToString::to_string).collect();
        let has_topics = fleet.local.agents()[1 - watcher].state.join("topics/press.json").exists();
        if has_topics && nodes == [successor.as_str()] { Ok(()) } else { Err(format!("{source:?}")) }
    });
    taken_over.unwrap();
    assert_no_password_shows(&fleet);
}
