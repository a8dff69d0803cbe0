//! Relaying: three sites can reach only the hub. Two belong to one cluster, and the third is a second
//! cluster. Each site is its own network namespace; the hub's is linked to each but forwards no IP packets.
//! Through the hub's relay the members still connect, elect a lead and place work, without the hub being an
//! endpoint of their connections.
use std::fs::File;
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use codeco_hub::process::{ADMIN_FILE, AdminAccess};
use codeco_protocol::api::{DoctorView, LinkStatus, LinkView, List, NodeView, Verdict};
use codeco_tests::{ClosedPort, NETWORKS, Story, program, story, until};
use serde::de::DeserializeOwned;
use tempfile::TempDir;

pub(crate) const STORIES: &[Story] = &[
    story!(members_that_reach_only_the_hub_connect_through_its_relay, members: 4).needs(&NETWORKS),
    story!(direct_path_replaces_the_relay_once_it_opens, members: 4).needs(&NETWORKS),
    story!(channel_between_host_ports_follows_its_backend_without_the_hub, members: 4).needs(&NETWORKS),
];

/// Node name and cluster of each site.
const SITES: [(&str, &str); 3] = [("a", "west"), ("b", "west"), ("c", "east")];

fn ip(arguments: &str) -> Result<(), String> {
    let output = Command::new("ip").args(arguments.split_whitespace()).output();
    let output = output.map_err(|e| format!("the command ip: {e}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("ip {arguments}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}

/// The namespaces `PREFIX-hub`, `PREFIX-0`, …, removed on drop. Site n has the address 10.77.n.2 and reaches
/// the hub at 10.77.n.1.
struct Sites {
    prefix: String,
}

impl Sites {
    fn build() -> Result<Self, String> {
        static BUILT: AtomicU32 = AtomicU32::new(0);
        let number = BUILT.fetch_add(1, Ordering::Relaxed);
        let sites = Self { prefix: format!("cdc{}x{number}", std::process::id()) };
        let hub = sites.namespace("hub");
        ip(&format!("netns add {hub}"))?;
        ip(&format!("-n {hub} link set lo up"))?;
        for index in 0..SITES.len() {
            let site = sites.namespace(&index.to_string());
            ip(&format!("netns add {site}"))?;
            ip(&format!("-n {hub} link add s{index} type veth peer name uplink netns {site}"))?;
            ip(&format!("-n {hub} addr add 10.77.{index}.1/24 dev s{index}"))?;
            ip(&format!("-n {hub} link set s{index} up"))?;
            ip(&format!("-n {site} link set lo up"))?;
            ip(&format!("-n {site} addr add 10.77.{index}.2/24 dev uplink"))?;
            ip(&format!("-n {site} link set uplink up"))?;
        }
        for index in 0..SITES.len() {
            // With a default route, packets to other sites are silently lost, as behind a firewall, instead
            // of failing locally.
            ip(&format!("-n {} route add default via 10.77.{index}.1", sites.namespace(&index.to_string())))?;
        }
        sites.forward(false).map(|()| sites)
    }

    /// Switches IP forwarding in the hub's namespace, which lets the sites reach each other directly.
    fn forward(&self, forwards: bool) -> Result<(), String> {
        let script = format!("echo {} >/proc/sys/net/ipv4/ip_forward", u8::from(forwards));
        match self.command("hub", "sh").args(["-c", &script]).output().map(|output| output.status.success()) {
            Ok(true) => Ok(()),
            _ => Err("forwarding cannot be switched in a network namespace".into()),
        }
    }

    /// Gives each site a pod address, which only its own cluster can reach, and a host port that leads there.
    fn add_pod_networks(&self) {
        for (index, (_, cluster)) in SITES.iter().enumerate() {
            let (site, pod) = (self.namespace(&index.to_string()), format!("10.78.{index}.2"));
            ip(&format!("-n {site} addr add {pod}/32 dev lo")).unwrap();
            ip(&format!("-n {} route add {pod} via 10.77.{index}.2", self.namespace("hub"))).unwrap();
            for foreign in (0..SITES.len()).filter(|other| SITES[*other].1 != *cluster) {
                ip(&format!("-n {site} route add blackhole 10.78.{foreign}.2")).unwrap();
            }
            let rules = format!(
                "add table ip node; \
                 add chain ip node in {{ type nat hook prerouting priority -100; }}; \
                 add chain ip node out {{ type nat hook postrouting priority 100; }}; \
                 add rule ip node in udp dport 7500 dnat to {pod}:7400; \
                 add rule ip node out ip saddr {pod} ip daddr 10.77.0.0/16 masquerade random"
            );
            ip(&format!("netns exec {site} nft {rules}")).unwrap();
        }
    }

    fn namespace(&self, name: &str) -> String {
        format!("{}-{name}", self.prefix)
    }

    fn command(&self, site: &str, program: &str) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.namespace(site), program]).stdin(Stdio::null());
        command
    }
}

impl Drop for Sites {
    fn drop(&mut self) {
        for name in ["hub", "0", "1", "2"] {
            let _ = ip(&format!("netns del {}", self.namespace(name)));
        }
    }
}

/// The hub and agent processes in their namespaces.
struct RelayFleet {
    processes: Vec<Child>,
    sites: Sites,
    folder: TempDir,
}

impl Drop for RelayFleet {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

impl RelayFleet {
    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Starts a hub or an agent in a site's namespace.
    fn start_member(&mut self, site: &str, name: &str, arguments: &[&str], token: Option<&str>) {
        let log = File::create(self.path(&format!("{name}.log"))).unwrap();
        let state = self.path(name);
        let mut command = self.sites.command(site, program());
        command.args(arguments).args(["--name", name, "--state"]).arg(&state);
        command.env("CODECO_JOIN", token.unwrap_or_default()).stdout(log.try_clone().unwrap()).stderr(log);
        if token.is_none() {
            command.env_remove("CODECO_JOIN");
        }
        self.processes.push(command.spawn().unwrap());
    }

    /// Runs `codeco` in a namespace, against the API of the member there.
    fn codeco_in(&self, site: &str, server: &str, arguments: &[&str]) -> Output {
        let access: AdminAccess =
            serde_json::from_slice(&std::fs::read(self.path("hub").join(ADMIN_FILE)).unwrap()).unwrap();
        // For an agent, list it as a fleet member and point the hub's address at a closed port.
        let no_hub = ClosedPort::bind_in(&self.sites.namespace(site)).unwrap();
        let hub = if site == "hub" { server } else { no_hub.url.as_str() };
        let context = serde_json::json!({
            "current": "test",
            "contexts": [{"name": "test", "server": hub, "ca": access.ca, "token": access.token,
                          "members": [server]}],
        });
        let path = self.path(&format!("context-{site}.yaml"));
        codeco_transport::identity::write_private(&path, context.to_string().as_bytes()).unwrap();
        let mut command = self.sites.command(site, program());
        command.args(arguments).env("CODECO_CONFIG", &path).env_remove("CODECO_CONTEXT").output().unwrap()
    }

    fn codeco(&self, arguments: &[&str]) -> Result<String, String> {
        let output = self.codeco_in("hub", "https://127.0.0.1:7443", arguments);
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Err(format!("{arguments:?}: {}", String::from_utf8_lossy(&output.stderr)))
    }

    fn get<T: DeserializeOwned>(&self, kind: &str) -> Result<Vec<T>, String> {
        let text = self.codeco(&["get", kind, "-o", "json"])?;
        serde_json::from_str::<List<T>>(&text).map(|list| list.items).map_err(|e| e.to_string())
    }

    /// Reads one sample of a member's metrics.
    fn metric(&self, site: &str, http_port: u16, sample: &str) -> Result<f64, String> {
        let script = format!(
            "exec 3<>/dev/tcp/127.0.0.1/{http_port} && printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3 && cat <&3"
        );
        let output = self.sites.command(site, "bash").args(["-c", &script]).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let line = text.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' '));
        line.and_then(|value| value.parse().ok()).ok_or_else(|| format!("no {sample} in {text}"))
    }

    /// Waits until a sample is within these bounds.
    fn await_metric(&self, site: &str, http_port: u16, sample: &str, bounds: impl RangeBounds<f64>) {
        self.until(sample, || {
            let value = self.metric(site, http_port, sample)?;
            if bounds.contains(&value) { Ok(()) } else { Err(value.to_string()) }
        });
    }

    fn logs(&self) -> String {
        let mut text = String::new();
        for name in ["hub", "a", "b", "c"] {
            let log = std::fs::read_to_string(self.path(&format!("{name}.log"))).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            text += &format!("-- {name}\n{}\n", lines[lines.len().saturating_sub(25)..].join("\n"));
        }
        text
    }

    fn until<T>(&self, what: &str, poll: impl FnMut() -> Result<T, String>) -> T {
        until(what, poll).unwrap_or_else(|error| panic!("{error:?}\n{}", self.logs()))
    }
}

fn start(sites: Sites) -> RelayFleet {
    start_with(sites, |index| {
        let reach = if index == 0 { "--dial-out-only" } else { "" };
        format!("--listen 10.77.{index}.2:7400 --runtime simulated --cpu 4 {reach}")
    })
}

/// Starts the hub, and in each site an agent with the options for that site's index.
fn start_with(sites: Sites, options: impl Fn(usize) -> String) -> RelayFleet {
    let folder = codeco_tests::folder("codeco-relay-").unwrap();
    let mut fleet = RelayFleet { processes: Vec::new(), sites, folder };
    fleet.start_member("hub", "hub", &["hub", "--listen", "0.0.0.0:7300"], None);
    fleet.until("the hub answers", || fleet.codeco_if_ready());
    for (index, (name, cluster)) in SITES.iter().enumerate() {
        let mut arguments = vec!["token", "create", "--cluster", cluster];
        // `a` and `c` found their clusters; `b` joins that of `a`.
        if *name != "b" {
            arguments.push("--founds");
        }
        let token = fleet.until("a join token", || fleet.codeco(&arguments));
        let line = format!("agent --hub 10.77.{index}.1:7300 --memory 4Gi {}", options(index));
        let arguments: Vec<&str> = line.split_whitespace().collect();
        fleet.start_member(&index.to_string(), name, &arguments, Some(token.trim()));
        if *name != "b" {
            // The founder of the electorate must be up before the other members of its cluster.
            fleet.until("the founder is ready", || fleet.ready(name));
        }
    }
    fleet
}

impl RelayFleet {
    fn codeco_if_ready(&self) -> Result<String, String> {
        if !Path::exists(&self.path("hub").join(ADMIN_FILE)) {
            return Err("no admin.json yet".into());
        }
        self.codeco(&["get", "nodes"])
    }

    fn ready(&self, name: &str) -> Result<(), String> {
        let nodes = self.get::<NodeView>("nodes")?;
        let ready = nodes.iter().any(|node| node.name.as_str() == name && node.ready);
        if ready { Ok(()) } else { Err(format!("{nodes:?}")) }
    }

    /// The link between two members, as the first sees it, if it is up.
    fn link(&self, from: &str, to: &str) -> Result<LinkView, String> {
        let links = self.get::<LinkView>("links")?;
        let found =
            links.iter().find(|link| link.from == from && link.to == to && link.status == LinkStatus::Up);
        found.cloned().ok_or_else(|| format!("{from} to {to}: {links:#?}"))
    }
}

fn members_that_reach_only_the_hub_connect_through_its_relay() {
    let sites = Sites::build().unwrap();
    let mut fleet = start(sites);

    // b gets its lease from its lead a, over an actor session that is authenticated end to end.
    fleet.until("b is ready", || fleet.ready("b"));
    for (from, to) in [("west/a", "west/b"), ("west/b", "west/a")] {
        let link = fleet.until("members of one cluster are linked", || fleet.link(from, to));
        assert_eq!(link.via.as_deref(), Some("hub"), "{link:?}");
        assert!(link.mtu.is_none_or(|mtu| mtu >= 1_200), "{link:?}");
    }
    // The leads of both clusters connect, although one of them can only dial out.
    let between = fleet.until("the leaders are linked", || fleet.link("west/a", "east/c"));
    assert_eq!(between.via.as_deref(), Some("hub"), "{between:?}");
    let direct = fleet.until("the hub is linked", || fleet.link("west/a", "hub"));
    assert_eq!(direct.via, None);

    let table = fleet.codeco(&["get", "links"]).unwrap();
    assert!(table.contains("measured via hub"), "{table}");
    let doctor: DoctorView = serde_json::from_slice(
        &fleet.codeco_in("hub", "https://127.0.0.1:7443", &["doctor", "-o", "json"]).stdout,
    )
    .unwrap();
    let relay_check = doctor.checks.iter().find(|check| check.member == "west/a" && check.check == "relays");
    let relay_check = relay_check.unwrap_or_else(|| panic!("{:#?}", doctor.checks));
    assert_eq!(relay_check.verdict, Verdict::Ok, "{relay_check:?}");
    assert!(relay_check.found.contains("west/b via hub"), "{relay_check:?}");

    // The hub forwards packets, but is an endpoint only of its own three connections.
    // Ports 7301 and 7401 serve the metrics of the hub and of an agent. Site `0` is that of `a`.
    fleet.await_metric("hub", 7301, "codeco_relay_packets_total{result=\"forwarded\"}", 51.0..);
    fleet.await_metric("hub", 7301, "codeco_links", 3.0..=3.0);
    fleet.await_metric("0", 7401, "codeco_links_relayed", 2.0..);
    // Port 7402 is the agent's API.
    let explained = fleet.codeco_in("0", "https://127.0.0.1:7402", &["explain", "app/none"]);
    let printed = String::from_utf8_lossy(&explained.stderr).into_owned();
    assert!(!printed.contains("can only dial out"), "{printed}");

    // Without the hub there is no relay between the sites.
    // The first process is the hub.
    fleet.processes[0].kill().unwrap();
    fleet.processes[0].wait().unwrap();
    let printed = fleet.until("node a reports its limited reach", || {
        let explained = fleet.codeco_in("0", "https://127.0.0.1:7402", &["explain", "app/none"]);
        let printed = String::from_utf8_lossy(&explained.stderr).into_owned();
        if printed.contains("reaches just its own cluster west;") { Ok(printed) } else { Err(printed) }
    });
    assert!(printed.contains("--relay"), "{printed}");

    // After a restart with its old state, the hub relays again and the members reconnect.
    fleet.start_member("hub", "hub", &["hub", "--listen", "0.0.0.0:7300"], None);
    let link = fleet.until("members are linked again", || fleet.link("west/b", "west/a"));
    assert_eq!(link.via.as_deref(), Some("hub"));
}

fn direct_path_replaces_the_relay_once_it_opens() {
    let sites = Sites::build().unwrap();
    let fleet = start(sites);
    fleet.until("b is ready", || fleet.ready("b"));
    let link = fleet.until("members of one cluster are linked", || fleet.link("west/a", "west/b"));
    assert_eq!(link.via.as_deref(), Some("hub"));
    let relayed = "codeco_relay_packets_total{result=\"sent\"}";
    // Wait until `a` (site `0`, metrics on port 7401) has sent more than ten packets through the relay.
    fleet.await_metric("0", 7401, relayed, 11.0..);

    fleet.sites.forward(true).unwrap();
    // A direct connection is tried after one minute, and again two minutes later.
    let began = Instant::now();
    loop {
        let vias: Vec<_> = [("west/a", "west/b"), ("west/b", "west/a"), ("west/a", "east/c")]
            .map(|(from, to)| fleet.link(from, to).map(|link| link.via))
            .into();
        if vias.iter().all(|via| *via == Ok(None)) {
            break;
        }
        assert!(began.elapsed() < Duration::from_secs(400), "{vias:?}\n{}", fleet.logs());
        std::thread::sleep(Duration::from_millis(500));
    }
    fleet.until("b is still ready", || fleet.ready("b"));
}

/// A client in the east, which writes each answer to the file ANSWERS, and a server in the west, which names its node.
const CALLS: &str = r#"
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: calls}
spec:
  codecoapp-msspec:
    - serviceName: client
      serviceChannels: [{channelName: api, otherService: {serviceName: api, port: 8080}}]
      podspec:
        containers:
          - name: main
            command: [bash, -c]
            args: ['while sleep 0.1; do head -1 </dev/tcp/$API_CHANNEL_HOST/$API_CHANNEL_PORT || echo failed; done >>ANSWERS']
    - serviceName: api
      podspec:
        containers:
          - name: main
            command: [python3, -c]
            args:
              - |
                import os, socket
                server = socket.create_server(("", 8080))
                while True:
                    server.accept()[0].sendall(os.environ["CODECO_NODE"].encode() + b"\n")
  placement:
    services:
      client: {clusterSelector: {site: east}}
      api: {clusterSelector: {site: west}}
"#;

fn channel_between_host_ports_follows_its_backend_without_the_hub() {
    let sites = Sites::build().unwrap();
    sites.add_pod_networks();
    sites.forward(true).unwrap();
    let hub = sites.namespace("hub");
    let firewall = |verb: &str| ip(&format!("-n {hub} rule {verb} iif s2 blackhole")).unwrap();
    firewall("add");
    let mut fleet = start_with(sites, |index| {
        // The leader of the west is small, so the server starts on the other node.
        let cpu = if index == 0 { "120m" } else { "4" };
        format!(
            "--listen 10.78.{index}.2:7400 --dial-out-only --advertise 10.77.{index}.2:7500 --runtime process \
             --cpu {cpu} --stop-workloads-on-exit --cluster-label site={}",
            SITES[index].1
        )
    });
    fleet.until("b is ready", || fleet.ready("b"));
    let (manifest, answers) = (fleet.path("calls.yaml"), fleet.path("answers"));
    std::fs::write(&manifest, CALLS.replace("ANSWERS", answers.to_str().unwrap())).unwrap();
    fleet.codeco(&["apply", "--wait", "-f", manifest.to_str().unwrap()]).unwrap();
    let await_answers = |fleet: &RelayFleet, node: &str| {
        fleet.until(&format!("ten answers of {node}"), || {
            let text = std::fs::read_to_string(&answers).unwrap_or_default();
            if text.ends_with(&format!("{node}\n").repeat(10)) { Ok(text) } else { Err(text) }
        })
    };
    let warning = || {
        let output = fleet.codeco_in("hub", "https://127.0.0.1:7443", &["doctor", "-o", "json"]);
        let doctor: DoctorView = serde_json::from_slice(&output.stdout).unwrap();
        doctor.checks.into_iter().find(|check| check.check == "channel paths")
    };

    // While the nodes cannot reach each other, the hub relays.
    await_answers(&fleet, "b");
    let found = fleet.until("doctor warns", || warning().ok_or_else(String::new)).found;
    assert!(found.starts_with("hub is the only path of default/calls/api"), "{found}");
    firewall("del");
    fleet.until("the path is direct", || warning().map_or(Ok(()), |check| Err(check.found)));

    std::fs::write(&answers, "").unwrap();
    fleet.processes[0].kill().unwrap();
    let without_hub = await_answers(&fleet, "b");
    assert!(!without_hub.contains("failed"), "{without_hub}");
    // Only the leader of the west can tell the east where the server goes now.
    fleet.processes[2].kill().unwrap();
    await_answers(&fleet, "a");
}
