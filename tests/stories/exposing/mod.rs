//! Clients outside the fleet, at the exposed ports of nodes without Kubernetes.

use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use codeco_console::local::{Api, RuntimeKind};
use codeco_protocol::api::{API_VERSION, EndpointKind, ServiceEndpointView};
use codeco_protocol::demands::REGION_LABEL;
use codeco_tests::{PYTHON, Story, host, story};
use serde_json::{Value, json};

use crate::stage::{Stage, until};

pub(crate) const STORIES: &[Story] = &[
    story!(long_no_request_fails_through_a_rollout_a_bad_version_a_rollback_and_a_drain, members: 4)
        .needs(&PYTHON),
    story!(long_port_stays_open_without_hub_and_lead_and_opens_after_a_restart, members: 4).needs(&PYTHON),
    story!(long_new_clients_wait_for_an_agent_that_restarts, members: 3).needs(&PYTHON),
    story!(every_node_answers_and_each_closed_port_has_its_reason, members: 3).needs(&PYTHON),
    story!(long_cluster_without_a_ready_copy_passes_its_clients_on, members: 5).needs(&PYTHON),
    story!(long_clients_reach_a_bound_service_only_on_a_release, members: 2).needs(&PYTHON),
    story!(long_client_wakes_a_service_and_counts_for_its_scaler, members: 3).needs(&PYTHON),
];

const NODE_PORT: u16 = 30_080;
/// Longer than an agent waits for a receiver.
const PATIENCE: Duration = Duration::from_secs(40);
/// Pause between the requests of one client, which leaves the machine to the fleet.
const PACE: Duration = Duration::from_millis(20);

/// Starts clusters whose agents have an address each, and returns those.
fn sites(clusters: u32, nodes: u32, arguments: &[&str]) -> (Stage, Vec<IpAddr>) {
    let arguments = || arguments.iter().map(Into::into).collect();
    let stage = Stage::with_hub(clusters, nodes, RuntimeKind::Process, arguments(), arguments(), |fleet| {
        (0..fleet.agents().len()).for_each(|agent| fleet.set_agent_launcher(agent, Vec::new(), host()));
    });
    stage.clusters_ready();
    let addresses = stage.fleet.agents().iter().map(|agent| agent.udp().ip()).collect();
    (stage, addresses)
}

/// Returns an application whose service `web` listens at `port`, and is exposed at [`NODE_PORT`] for TCP and UDP.
fn shop(name: &str, version: &str, port: u16, replicas: u32) -> Value {
    let container = json!({
        "name": "main",
        "command": ["python3", "-IS", "-c", include_str!("server.py"), version, port.to_string()],
        "ports": [{"name": "http", "containerPort": port}],
        "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
        "readinessProbe": {"tcpSocket": {"port": port}, "periodSeconds": 1},
    });
    let ports = json!([
        {"name": "http", "port": 80, "targetPort": "http", "nodePort": NODE_PORT},
        {"name": "echo", "port": 80, "targetPort": port, "nodePort": NODE_PORT, "protocol": "UDP"},
    ]);
    let service = json!({
        "serviceName": "web", "podspec": {"containers": [container]}, "service": {"type": "NodePort", "ports": ports},
    });
    json!({
        "apiVersion": API_VERSION, "kind": "CodecoApp", "metadata": {"name": name},
        "spec": {"codecoapp-msspec": [service], "placement": {"replicas": replicas, "partitionPolicy": "autonomous"}},
    })
}

fn web(manifest: &mut Value) -> &mut Value {
    &mut manifest["spec"]["codecoapp-msspec"][0]
}

/// Returns the warnings of an apply that succeeds.
fn submit(stage: &Stage, command: &[&str], document: &Value) -> String {
    let output = stage.run_with(&[command, &["-f", "-"]].concat(), &document.to_string());
    assert_eq!(output.code, 0, "{output:?}");
    output.stderr
}

/// Returns the version that answers at a port of a node.
fn request(node: IpAddr, port: u16) -> io::Result<String> {
    read_version(send_request(node, port)?)
}

fn send_request(node: IpAddr, port: u16) -> io::Result<TcpStream> {
    let mut connection = TcpStream::connect((node, port))?;
    connection.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    Ok(connection)
}

fn read_version(mut connection: TcpStream) -> io::Result<String> {
    connection.set_read_timeout(Some(PATIENCE))?;
    let mut answer = String::new();
    connection.read_to_string(&mut answer)?;
    let version = answer.strip_prefix("HTTP/1.0 200 OK\r\n\r\n").map(str::to_owned);
    version.ok_or_else(|| io::Error::other(format!("the answer is {answer:?}")))
}

fn echo(node: IpAddr) -> String {
    let socket = UdpSocket::bind((node, 0)).unwrap();
    socket.connect((node, NODE_PORT)).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.send(b"hello").unwrap();
    let mut buffer = [0; 64];
    let len = socket.recv(&mut buffer).unwrap();
    String::from_utf8_lossy(&buffer[..len]).into_owned()
}

fn await_version(nodes: &[IpAddr], version: &str) {
    for node in nodes {
        until(&format!("{node} to answer with {version}"), || match request(*node, NODE_PORT) {
            Ok(answer) if answer == version => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }
}

fn await_closed(node: IpAddr) {
    until("the port to close", || TcpStream::connect((node, NODE_PORT)).err().ok_or_else(String::new));
}

/// A client at each node, which makes one request after the other.
struct Clients {
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<io::Result<String>>>>,
}

impl Clients {
    fn start(nodes: &[IpAddr]) -> Self {
        let is_over = Arc::new(AtomicBool::new(false));
        let start = |&node: &IpAddr| {
            let is_over = Arc::clone(&is_over);
            thread::spawn(move || {
                let mut answers = vec![request(node, NODE_PORT)];
                while !is_over.load(Ordering::Relaxed) {
                    thread::sleep(PACE);
                    answers.push(request(node, NODE_PORT));
                }
                answers
            })
        };
        Self { threads: nodes.iter().map(start).collect(), is_over }
    }

    /// Returns the versions that have answered. No request may have failed.
    #[track_caller]
    fn stop(self) -> Vec<String> {
        self.is_over.store(true, Ordering::Relaxed);
        let answers: Vec<_> = self.threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect();
        let failures: Vec<_> = answers.iter().filter_map(|answer| answer.as_ref().err()).collect();
        println!("{} requests, {} failed", answers.len(), failures.len());
        assert!(failures.is_empty(), "{failures:?}");
        answers.into_iter().flatten().collect::<BTreeSet<_>>().into_iter().collect()
    }
}

fn long_no_request_fails_through_a_rollout_a_bad_version_a_rollback_and_a_drain() {
    let (stage, nodes) = sites(1, 3, &[]);
    stage.apply_and_wait(&shop("shop", "one", 8_080, 2));
    await_version(&nodes, "one");
    let clients = Clients::start(&nodes);

    // The new version listens at another port.
    stage.apply_and_wait(&shop("shop", "two", 8_081, 2));
    await_version(&nodes, "two");

    // The bad version would answer, but fails its probe.
    let mut bad = shop("shop", "bad", 8_081, 2);
    web(&mut bad)["podspec"]["containers"][0]["readinessProbe"] = json!({"exec": {"command": ["false"]}});
    submit(&stage, &["apply"], &bad);
    until("the bad version to listen", || {
        let answers: Vec<_> = nodes.iter().map(|node| request(*node, 8_081).ok()).collect();
        if answers.contains(&Some("bad".to_owned())) { Ok(()) } else { Err(format!("{answers:?}")) }
    });
    assert!(nodes.iter().all(|node| echo(*node) == "two hello"));
    stage.run(&["rollback", "app/shop", "--wait"]).ok();

    let replica = stage.list(&["get", "replicas"]).into_iter().find(|it| it["ready"] == true).unwrap();
    let node = format!("node/{}/{}", replica["cluster"].as_str().unwrap(), replica["node"].as_str().unwrap());
    stage.run(&["drain", &node]).ok();
    assert_eq!(clients.stop(), ["one", "two"]);
    assert!(stage.list(&["get", "channels"]).iter().all(|channel| channel["failed"] == 0));

    stage.run(&["delete", "app/shop", "--wait"]).ok();
    nodes.into_iter().for_each(await_closed);
}

fn long_port_stays_open_without_hub_and_lead_and_opens_after_a_restart() {
    let (mut stage, nodes) = sites(1, 3, &[]);
    let lead_name = stage.list(&["get", "clusters"])[0]["lead"].as_str().unwrap().to_owned();
    let agents = stage.fleet.agents();
    let lead = agents.iter().position(|agent| agent.full_name().ends_with(&lead_name)).unwrap();
    let [holder, other] = [1, 2].map(|step| (lead + step) % 3);
    let name = agents[holder].full_name().rsplit('/').next().unwrap().to_owned();
    let mut manifest = shop("shop", "one", 8_080, 1);
    web(&mut manifest)["podspec"]["nodeSelector"] = json!({"kubernetes.io/hostname": name});
    stage.apply_and_wait(&manifest);
    await_version(&nodes, "one");

    let clients = Clients::start(&[nodes[holder], nodes[other]]);
    stage.fleet.kill_hub();
    stage.fleet.kill_agent(lead);
    until("another leader", || {
        let output = stage.run_at(other, &["get", "clusters", "-o", "json"]);
        let list: Value = serde_json::from_str(&output.stdout).map_err(|_| output.stderr.clone())?;
        let lead = list["items"][0]["lead"].as_str();
        if lead.is_some_and(|it| it != lead_name) { Ok(()) } else { Err(output.stdout) }
    });
    let listed = stage.run_at(other, &["get", "endpoints"]).ok();
    assert!(listed.contains(&format!("{}:{NODE_PORT}", nodes[holder])), "{listed}");
    assert_eq!(clients.stop(), ["one"]);

    // One voter of three has no lead, and this one has no copy either. So only its disk can tell it of the port.
    stage.fleet.kill_agent(holder);
    stage.fleet.kill_agent(other);
    await_closed(nodes[other]);
    stage.fleet.start_agent(other).unwrap();
    until("the port to open", || TcpStream::connect((nodes[other], NODE_PORT)).map_err(|it| it.to_string()));
    stage.fleet.start_agent(holder).unwrap();
    await_version(&[nodes[holder], nodes[other]], "one");
}

fn long_new_clients_wait_for_an_agent_that_restarts() {
    let (mut stage, nodes) = sites(1, 2, &[]);
    let mut manifest = shop("shop", "one", 8_080, 1);
    web(&mut manifest)["podspec"]["nodeSelector"] = json!({"kubernetes.io/hostname": "node-2"});
    stage.apply_and_wait(&manifest);
    for (agent, &node) in nodes.iter().enumerate() {
        await_version(&nodes, "one");
        let open = TcpStream::connect((node, NODE_PORT)).unwrap();
        // Connections are accepted in their order, so the agent has the first once it has answered the second.
        request(node, NODE_PORT).unwrap();
        stage.fleet.kill_agent(agent);
        assert_eq!(read_version(open).unwrap_err().kind(), io::ErrorKind::ConnectionReset);
        let waiting = send_request(node, NODE_PORT).unwrap();
        stage.fleet.start_agent(agent).unwrap();
        assert_eq!(read_version(waiting).unwrap(), "one");
    }

    // The guard stays for its copy, and still lets go of the port of an agent that does not return.
    stage.fleet.kill_agent(1);
    await_closed(nodes[1]);

    // An agent closes the sockets of its predecessor for which it has no use.
    stage.fleet.kill_agent(0);
    stage.fleet.add_agent_args(0, ["--node-ports=none"]);
    stage.fleet.start_agent(0).unwrap();
    await_closed(nodes[0]);
}

fn every_node_answers_and_each_closed_port_has_its_reason() {
    let (stage, nodes) = sites(1, 2, &[]);
    let other_program = TcpListener::bind((nodes[1], NODE_PORT)).unwrap();
    assert!(!submit(&stage, &["apply", "--wait"], &shop("shop", "one", 8_080, 1)).contains("warning"));
    let held = "web 30080/TCP: closed on edge-1/node-2: another program of the node holds it";
    stage.await_output(&["explain", "app/shop"], held);
    stage.event(
        "edge-1/node-2",
        "PortNotOpened",
        "node-2 cannot open its port 30080/TCP: another program",
        1,
    );
    stage.await_output(&["status"], "30080/TCP is closed on edge-1/node-2: another program");
    assert_eq!(stage.run(&["get", "apps", "--state", "Degraded", "-o", "name"]).ok(), "app/shop\n");
    drop(other_program);
    await_version(&nodes, "one");
    for goal in ["--for=condition=PortsOpen", "--for=condition=Healthy"] {
        stage.run(&["wait", "app/shop", goal, "--timeout=3m"]).ok();
    }
    assert!(nodes.iter().all(|node| echo(*node) == "one hello"));

    let api = Api::new(&stage.fleet.access().unwrap(), Vec::new()).unwrap();
    let endpoints: Vec<ServiceEndpointView> = api.list("endpoints").unwrap();
    let copy = endpoints.iter().find(|it| it.kind == EndpointKind::Replica).unwrap();
    let address: SocketAddr = copy.host_and_port().unwrap().parse().unwrap();
    assert_eq!(request(address.ip(), address.port()).unwrap(), "one");
    let groups: Vec<Value> = api.request("service-endpoints/prometheus", None).unwrap();
    let targets: Vec<_> = groups.iter().map(|group| group["targets"][0].as_str().unwrap()).collect();
    let expected = [SocketAddr::new(nodes[0], NODE_PORT), SocketAddr::new(nodes[1], NODE_PORT), address];
    assert_eq!(targets, expected.map(|it| it.to_string()));

    let mut second = shop("second", "two", 8_081, 1);
    let ports = web(&mut second)["service"]["ports"].as_array_mut().unwrap();
    ports.extend([json!({"port": 81, "nodePort": 22_022}), json!({"port": 82})]);
    let warnings = submit(&stage, &["apply", "--wait"], &second);
    for expected in ["application shop also has the nodePort 30080/TCP", "port 82/TCP will not be reachable"]
    {
        assert!(warnings.contains(expected), "{warnings}");
    }
    for reason in
        ["it belongs to shop/web", "outside the agent's --node-ports 30000-32767", "82 has no nodePort"]
    {
        stage.await_output(&["describe", "app/second"], reason);
        stage.event("edge-1/node-1", "PortNotOpened", reason, 1);
    }
    stage.await_output(&["status"], "app second has a node port that clients cannot reach");
    assert!(TcpStream::connect((nodes[0], 22_022)).is_err());
    assert!(nodes.iter().all(|node| request(*node, NODE_PORT).unwrap() == "one"));
    stage.run(&["delete", "app/shop", "--wait"]).ok();
    await_version(&nodes, "two");
}

fn long_cluster_without_a_ready_copy_passes_its_clients_on() {
    let (stage, nodes) = sites(2, 2, &[]);
    let mut manifest = shop("shop", "one", 8_080, 2);
    manifest["spec"]["placement"]["spread"] = json!({"maxPerCluster": 1});
    web(&mut manifest)["podspec"]["containers"][0]["readinessProbe"] =
        json!({"exec": {"command": ["sh", "-c", "test $CODECO_INDEX = 0"]}, "timeoutSeconds": 10});
    submit(&stage, &["apply"], &manifest);
    await_version(&nodes, "one");
    let channels = stage.list(&["get", "channels"]);
    assert!(channels.iter().all(|it| it["receivers"].as_array().unwrap().len() == 2), "{channels:#?}");
    assert_eq!(stage.list(&["get", "replicas"]).iter().filter(|it| it["ready"] == true).count(), 1);
    assert!(nodes.iter().all(|node| echo(*node) == "one hello"));
}

fn long_clients_reach_a_bound_service_only_on_a_release() {
    let (stage, nodes) = sites(1, 1, &[]);
    let apply_rules = |released: Value| {
        let rules = json!({
            "apiVersion": API_VERSION, "kind": "FleetRules",
            "namespaces": [{"names": ["default"], "podSecurity": "privileged"}],
            "clusters": [{"names": ["edge-1"], "labels": {REGION_LABEL: "eu"}}], "releasedChannels": released,
        });
        let warnings = submit(&stage, &["rules", "apply"], &rules);
        stage.await_output(&["rules", "show", "-o", "json"], r#""lagging": []"#);
        warnings
    };
    apply_rules(json!([]));
    let class = json!({
        "apiVersion": API_VERSION, "kind": "SourceClass", "metadata": {"name": "press"},
        "spec": {"folder": {}, "residency": ["eu"]},
    });
    submit(&stage, &["apply"], &class);
    let mut manifest = shop("shop", "one", 8_080, 1);
    manifest["spec"]["placement"]["services"] =
        json!({"web": {"needs": [{"source": "press", "preferred": true}]}});
    // The second port leads to a program that is no copy.
    let other_program = TcpListener::bind((nodes[0], 0)).unwrap();
    other_program.set_nonblocking(true).unwrap();
    let foreign = json!({"port": other_program.local_addr().unwrap().port(), "nodePort": NODE_PORT + 1});
    web(&mut manifest)["service"]["ports"].as_array_mut().unwrap().push(foreign);
    stage.apply_and_wait(&manifest);
    assert_eq!(request(nodes[0], NODE_PORT).unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    stage.await_output(
        &["explain", "app/shop"],
        "shop/web is bound to eu, but its clients outside the fleet are not",
    );

    let release = json!([{"namespace": "default", "from": "shop/web", "to": "shop/web", "reason": "sums"}]);
    let warnings = apply_rules(release);
    assert!(!warnings.contains("releases nothing"), "{warnings}");
    assert_eq!(request(nodes[0], NODE_PORT).unwrap(), "one");
    assert_eq!(request(nodes[0], NODE_PORT + 1).unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    stage.event("edge-1/node-1", "ChannelFailed", "another program of the node holds it", 1);
    assert!(other_program.accept().is_err());
}

fn long_client_wakes_a_service_and_counts_for_its_scaler() {
    let (stage, nodes) = sites(1, 2, &["--usage-hour-ms", "6000"]);
    let mut manifest = shop("shop", "one", 8_080, 1);
    let autoscale = json!({"min": 0, "max": 2, "signal": "connections", "perReplica": 2});
    manifest["spec"]["placement"] = json!({"services": {"web": {"autoscale": autoscale}}});
    assert!(!submit(&stage, &["apply", "--wait"], &manifest).contains("no channel"));
    let settles_at = |count: u32| {
        until(&format!("{count} replicas"), || {
            let scalers = stage.list(&["get", "scalers"]);
            let is_there = scalers.iter().any(|it| it["replicas"] == count && it["ready"] == count);
            if is_there { Ok(()) } else { Err(format!("{scalers:?}")) }
        });
    };
    settles_at(0);
    for node in &nodes {
        assert_eq!(request(*node, NODE_PORT).unwrap(), "one");
        settles_at(0);
    }
    let _idle: Vec<_> = (0..4).map(|_| TcpStream::connect((nodes[0], NODE_PORT)).unwrap()).collect();
    settles_at(2);
}
