//! `codeco dev` as a user runs it. Ctrl-C leaves no process behind, a second start restores the same fleet,
//! and its children shut down cleanly if it is killed.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use crate::console_server::Page;
use crate::stage::{codeco, until, workspace};
use codeco_console::local;
use codeco_tests::{KUBERNETES, PRIVATE_NETWORKS, PYTHON, Story, story};
use codeco_tests::{WAIT_TIMEOUT, program};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

pub(crate) const STORIES: &[Story] = &[
    story!(dev_fleet_stops_cleanly_and_restarts_unchanged, members: 5).on_every_change(),
    story!(demo_page_outlasts_each_node_that_answered_without_root, members: 7),
    story!(server_with_a_fixed_port_is_updated_drained_and_scaled, members: 5).needs(&PYTHON),
    story!(replicated_server_has_private_networks_with_and_without_root, members: 5).needs(&PRIVATE_NETWORKS),
    story!(commands_of_the_pages_make_work_follow_its_sources, members: 5),
    story!(time_lapse_parts_two_peaks_and_makes_room_for_waiting_replicas, members: 4),
    story!(dev_names_a_damaged_journal_and_runs_once_it_is_moved_away, members: 2),
    story!(dev_runs_the_demo_as_pods_without_kwok, members: 8).needs(&KUBERNETES),
    story!(hub_runs_although_its_log_cannot_be_written, members: 1),
];

/// A running `codeco dev`.
pub(crate) struct Dev {
    pub(crate) child: Child,
    lines: Receiver<String>,
    seen: Vec<String>,
    pub(crate) contexts: PathBuf,
}

impl Dev {
    fn start(folder: &Path) -> Self {
        Self::start_with(folder, &["--runtime", "process"])
    }

    fn start_with(folder: &Path, options: &[&str]) -> Self {
        Self::spawn(Command::new(program()), folder, options)
    }

    fn start_without_root(folder: &Path, options: &[&str]) -> Self {
        const NOBODY: u32 = 65_534;
        if !rustix::process::geteuid().is_root() {
            return Self::start_with(folder, options);
        }
        // That user may have no access to the build folder.
        let binary = folder.join("codeco");
        std::fs::hard_link(program(), &binary)
            .or_else(|_| std::fs::copy(program(), &binary).map(drop))
            .unwrap();
        std::os::unix::fs::chown(folder, Some(NOBODY), Some(NOBODY)).unwrap();
        let mut command = Command::new(binary);
        command.uid(NOBODY).gid(NOBODY).current_dir(folder);
        Self::spawn(command, folder, options)
    }

    pub(crate) fn spawn(mut command: Command, folder: &Path, options: &[&str]) -> Self {
        let contexts = folder.join("contexts.yaml");
        let mut child = command
            .arg("dev")
            .args(options)
            .arg("--state")
            .arg(folder.join("state"))
            .env("CODECO_CONFIG", &contexts)
            .env_remove("CODECO_CONTEXT")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (sender, lines) = channel();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        Self { child, lines, seen: Vec::new(), contexts }
    }

    /// Waits for an output line that contains `text`.
    pub(crate) fn await_line(&mut self, text: &str) -> String {
        loop {
            match self.lines.recv_timeout(WAIT_TIMEOUT) {
                Ok(line) => {
                    self.seen.push(line.clone());
                    if line.contains(text) {
                        return line;
                    }
                }
                Err(_) => panic!("never said {text:?}, but:\n{}", self.seen.join("\n")),
            }
        }
    }

    /// Waits for a line that may have come before the last one that was awaited.
    fn await_line_unless_seen(&mut self, text: &str) {
        if !self.seen.iter().any(|line| line.contains(text)) {
            self.await_line(text);
        }
    }

    fn items(&self, kind: &str) -> Vec<Value> {
        let list = codeco(&self.contexts, &["get", kind, "-o", "json"], "").ok();
        serde_json::from_str::<Value>(&list).unwrap()["items"].as_array().unwrap().clone()
    }

    /// Process ids of all replicas. Nodes report them a moment after readiness.
    fn running(&self) -> Vec<u64> {
        until("the process of each replica to be known", || {
            let replicas = self.items("replicas");
            let pids: Option<Vec<u64>> = replicas.iter().map(|replica| replica["pid"].as_u64()).collect();
            pids.ok_or_else(|| format!("{replicas:#?}"))
        })
    }

    /// The names and ids that must survive a restart.
    fn identities(&self) -> BTreeSet<String> {
        let nodes = self.items("nodes").into_iter().map(|node| node["id"].to_string());
        let apps = self.items("apps").into_iter().map(|app| format!("{} {}", app["name"], app["uid"]));
        nodes.chain(apps).collect()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw).unwrap();
        kill_process(pid, signal).unwrap();
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // The process has already exited, unless the test failed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Processes with `folder` in their arguments or environment, which covers all that a fleet starts.
fn processes_of(folder: &Path) -> Vec<String> {
    let needle = folder.to_str().unwrap();
    let own_pid = std::process::id();
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let matching = pids.filter(|pid| *pid != own_pid).filter_map(|pid| {
        let read = |file: &str| {
            let bytes = std::fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
            String::from_utf8_lossy(&bytes).replace('\0', " ")
        };
        let command = read("cmdline");
        // A zombie has neither. It has exited, and its parent will reap it.
        let is_ours = command.contains(needle) || read("environ").contains(needle);
        is_ours.then(|| format!("{pid}: {command}"))
    });
    matching.collect()
}

/// Processes in the groups of these leaders. Each replica leads its own process group.
fn in_groups(leaders: &[u64]) -> Vec<String> {
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    let stats = entries.filter_map(|entry| std::fs::read_to_string(entry.path().join("stat")).ok());
    let group = |stat: &str| {
        // The fields after the name, which may contain any character, are state, parent and group (proc(5)).
        // Skip zombies.
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        // `None` for a zombie, otherwise the group id.
        (*fields.first()? != "Z").then(|| fields.get(2)?.parse::<u64>().ok())?
    };
    stats.filter(|stat| group(stat).is_some_and(|group| leaders.contains(&group))).collect()
}

fn wait_until_no_process_is_left(folder: &Path) {
    until("all processes to end", || {
        let left = processes_of(folder);
        if left.is_empty() { Ok(()) } else { Err(format!("{left:#?}")) }
    });
}

fn dev_fleet_stops_cleanly_and_restarts_unchanged() {
    let folder = codeco_tests::folder("dev-").unwrap();
    let mut dev = Dev::start(folder.path());
    dev.await_line("fleet ready in ");
    dev.await_line("5 of 5 replicas ready in ");
    let link = dev.await_line("/#code=");
    let (host, code) = link.strip_prefix("http://").unwrap().split_once("/#code=").unwrap();
    let mut page = Page { address: host.parse().unwrap(), host: host.to_owned(), key: String::new() };
    page.sign_in(&serde_json::json!({"code": code}));
    assert_eq!(page.get("api/v1/apps").json()["items"][0]["name"], "media-streaming");
    dev.await_line("explain app/media-streaming");
    let before = dev.identities();
    // Six nodes and one application.
    assert_eq!(before.len(), 7, "{before:?}");
    let running = dev.running();
    // Fenced replicas match too, through the path of their checkpoint file, so keep only `codeco` processes.
    let mut all = processes_of(folder.path());
    all.retain(|process| process.contains(&format!(" {} ", program())));
    assert_eq!(all.len(), 14, "dev, hub, and six agents with a guard each: {all:#?}");
    assert!(in_groups(&running).len() >= 5, "{running:?}");

    let in_use =
        codeco(&dev.contexts, &["dev", "--state", folder.path().join("state").to_str().unwrap()], "");
    let in_use = in_use.failed_with_exit_code(1);
    assert!(in_use.contains("is in use by another `codeco dev`"), "{in_use}");

    dev.signal(Signal::INT);
    dev.await_line("stopping the fleet; its state stays in ");
    assert!(dev.child.wait().unwrap().success());
    assert!(!dev.seen.iter().any(|line| line.contains("killed because")), "{:#?}", dev.seen);
    wait_until_no_process_is_left(folder.path());
    assert_eq!(in_groups(&running), Vec::<String>::new(), "replicas and their children have ended");

    let mut dev = Dev::start(folder.path());
    dev.await_line("fleet ready in ");
    dev.await_line("5 of 5 replicas ready in ");
    dev.await_line("Ctrl-C stops everything.");
    assert!(!dev.seen.iter().any(|line| line.contains("created")), "nothing is new: {:#?}", dev.seen);
    assert_eq!(dev.identities(), before);

    let running = dev.running();
    // Even if the command is killed, none of its children outlives it.
    dev.signal(Signal::KILL);
    dev.child.wait().unwrap();
    wait_until_no_process_is_left(folder.path());
    assert_eq!(in_groups(&running), Vec::<String>::new());
    for log in ["hub", "edge-1-node-1", "edge-2-node-2"] {
        let path = folder.path().join("state").join("logs").join(format!("{log}.log"));
        let text = std::fs::read_to_string(path).unwrap();
        // A lead's hand-over names its reason in the same words.
        let lines = text.lines().filter(|line| !line.contains("hands leadership to"));
        let stops = lines.filter(|line| line.contains("hub stops") || line.contains("agent stops")).count();
        assert_eq!(stops, 2, "{log} shut down cleanly both times");
    }
    let mut dev = Dev::start(folder.path());
    dev.await_line("5 of 5 replicas ready in ");
    assert_eq!(dev.identities(), before);
    let reset = codeco(
        &dev.contexts,
        &["dev", "--reset", "--state", folder.path().join("state").to_str().unwrap()],
        "",
    );
    assert!(reset.failed_with_exit_code(1).contains("a fleet is running in it"));
    dev.signal(Signal::INT);
    assert!(dev.child.wait().unwrap().success());

    let mut dev = Dev::start_with(folder.path(), &["--reset", "--clusters=1", "--nodes=1"]);
    dev.await_line("3 of 3 replicas ready in ");
    assert!(dev.identities().is_disjoint(&before));
    dev.signal(Signal::INT);
    assert!(dev.child.wait().unwrap().success());
    wait_until_no_process_is_left(folder.path());
}

/// Loads the demo's page, and returns the node and the agent's process of each replica that answered.
fn demo_hops(page: SocketAddr) -> Result<Vec<(String, Pid)>, String> {
    let (_, html) = local::get(page, "/").map_err(|error| error.to_string())?;
    let hop = |row: &str| {
        let pid = row.split_once("kill -9 ")?.1.strip_suffix("</code>")?.parse().ok()?;
        Some((row.split("<td>").nth(2)?.to_owned(), Pid::from_raw(pid)?))
    };
    let hops: Vec<_> = html.lines().filter_map(hop).collect();
    if hops.len() == 3 { Ok(hops) } else { Err(html) }
}

fn demo_page_outlasts_each_node_that_answered_without_root() {
    // The cache, the transcoder and the origin. A fleet for each, because no killed agent comes back to help.
    for victim in 0..3 {
        let folder = codeco_tests::folder("dev-").unwrap();
        let mut dev = Dev::start_without_root(folder.path(), &["--restart-after=0"]);
        dev.await_line("open the demo");
        let page =
            dev.await_line("http://").trim_start_matches("http://").trim_end_matches('/').parse().unwrap();
        let hops = until("the page", || demo_hops(page));
        assert!(hops[0].0.starts_with("edge-2/") && hops[2].0.starts_with("edge-1/"), "{hops:?}");

        let (node, agent) = &hops[victim];
        kill_process(*agent, Signal::KILL).unwrap();
        let killed_at = std::time::Instant::now();
        until("an answer of other nodes", || {
            let hops = demo_hops(page)?;
            if hops.iter().all(|(other, _)| other != node) { Ok(()) } else { Err(format!("{hops:?}")) }
        });
        println!("the page answered {:?} after {node} was killed", killed_at.elapsed());
        dev.signal(Signal::INT);
        assert!(dev.child.wait().unwrap().success());
        wait_until_no_process_is_left(folder.path());
    }
}

/// A server that answers with VERSION, on 127.0.0.1 unless it has the variable `IP`.
const SERVER: &str = r#"
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: shop}
spec:
  codecoapp-msspec:
    - serviceName: web
      podspec:
        containers:
          - name: main
            command: [sh, -c, 'cd FOLDER && mkdir -p VERSION && cd VERSION && echo VERSION >index.html && exec python3 -m http.server -b ${IP:-127.0.0.1} PORT']
            env: [VARIABLES]
            ports: [{containerPort: PORT}]
            readinessProbe: {tcpSocket: {port: PORT}, periodSeconds: 1}
"#;

fn server_with_a_fixed_port_is_updated_drained_and_scaled() {
    let folder = codeco_tests::folder("dev-").unwrap();
    let mut dev = Dev::start_with(folder.path(), &["--no-example", "--nodes=2"]);
    dev.await_line("Ctrl-C stops everything.");
    let port = local::free_address().unwrap().port();
    let run = |line: &str| codeco(&dev.contexts, &line.split(' ').collect::<Vec<_>>(), "").ok();
    let apply = |version: &str, variables: &str| {
        let manifest = SERVER
            .replace("VERSION", version)
            .replace("VARIABLES", variables)
            .replace("PORT", &port.to_string())
            .replace("FOLDER", folder.path().to_str().unwrap());
        let output = codeco(&dev.contexts, &["apply", "--wait", "-f", "-"], &manifest);
        let warnings = output.stderr.clone();
        output.ok();
        warnings
    };
    let await_answers = |version: &str, addresses: usize| {
        until(&format!("{version} at {addresses} addresses"), || {
            let answers = (1..=4).filter_map(|node| local::get(([127, 0, 0, node], port).into(), "/").ok());
            let answers: Vec<String> = answers.map(|(_, body)| body.trim().to_owned()).collect();
            if answers == vec![version; addresses] { Ok(()) } else { Err(format!("{answers:?}")) }
        });
    };
    apply("one", "");
    let warnings = apply("two", "");
    assert!(warnings.contains("stops the old copy first"), "{warnings}");
    await_answers("two", 1);
    // Draining both nodes also moves the server to the other cluster.
    let cluster = dev.items("replicas")[0]["cluster"].as_str().unwrap().to_owned();
    for verb in ["drain", "uncordon"] {
        for node in ["node-1", "node-2"] {
            run(&format!("{verb} {cluster}/{node}"));
            await_answers("two", 1);
        }
    }

    let warnings = apply("three", "{name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}");
    assert!(!warnings.contains("share port"), "{warnings}");
    run("scale app/shop --replicas 3 --wait");
    await_answers("three", 3);
    dev.signal(Signal::INT);
    assert!(dev.child.wait().unwrap().success());
}

/// A server on all addresses. It answers with VERSION and with the answer of a backend in the other cluster.
const CALLING_SERVER: &str = r#"
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: shop}
spec:
  codecoapp-msspec:
    - serviceName: web
      podspec:
        containers:
          - name: main
            command: &server
              - python3
              - -c
              - |
                import http.server, os, sys, urllib.request
                class Page(http.server.BaseHTTPRequestHandler):
                    def do_GET(self):
                        body = sys.argv[2].encode()
                        if "STOCK_CHANNEL_HOST" in os.environ:
                            url = "http://{STOCK_CHANNEL_HOST}:{STOCK_CHANNEL_PORT}/".format(**os.environ)
                            body += b" " + urllib.request.urlopen(url).read()
                        self.send_response(200)
                        self.end_headers()
                        self.wfile.write(body)
                http.server.ThreadingHTTPServer(("", int(sys.argv[1])), Page).serve_forever()
            args: ["FRONT", VERSION]
            ports: [{containerPort: FRONT}]
            readinessProbe: {tcpSocket: {port: FRONT}, periodSeconds: 1}
      serviceChannels: [{channelName: stock, otherService: {serviceName: stock, port: BACK}}]
    - serviceName: stock
      podspec: {containers: [{name: main, command: *server, args: ["BACK", stock], ports: [{containerPort: BACK}]}]}
  placement:
    services:
      web: {replicas: REPLICAS, clusterSelector: {site: edge-1}}
      stock: {replicas: 2, clusterSelector: {site: edge-2}}
"#;

/// Calls a TCP and a UDP port of the machine, and then an undeclared port of the replica itself.
const LOOPBACK_CALLS: &str = r#"
import socket, sys
socket.setdefaulttimeout(30)
print(socket.create_connection(("127.0.0.1", int(sys.argv[1]))).recv(9).decode())
for sender in [socket.socket(type=socket.SOCK_DGRAM) for _ in range(2)]:
    sender.connect(("127.0.0.1", int(sys.argv[2])))
    for word in b"one", b"two":
        sender.send(word)
        print(sender.recv(9).decode())
server = socket.create_server(("127.0.0.1", 0))
socket.create_connection(server.getsockname()).send(b"own")
print(server.accept()[0].recv(9).decode())
# A resolver opens a socket for each query.
for _ in range(1280):
    with socket.socket(type=socket.SOCK_DGRAM) as query:
        query.sendto(b"dns", ("127.0.0.1", int(sys.argv[2])))
        assert query.recv(9) == b"dns"
"#;

fn assert_replica_reaches_loopback_servers(dev: &Dev) {
    let tcp = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let udp = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let ports = [tcp.local_addr(), udp.local_addr()].map(|address| address.unwrap().port().to_string());
    std::thread::spawn(move || {
        std::io::Write::write_all(&mut tcp.accept().unwrap().0, b"tcp").unwrap();
        let mut word = [0; 3];
        while let Ok((_, sender)) = udp.recv_from(&mut word) {
            udp.send_to(&word, sender).unwrap();
        }
    });
    let command =
        ["exec", "shop/web-0", "-c", "main", "--", "python3", "-c", LOOPBACK_CALLS, &ports[0], &ports[1]];
    assert_eq!(codeco(&dev.contexts, &command, "").ok(), "tcp\none\ntwo\none\ntwo\nown\n");
}

fn replicated_server_has_private_networks_with_and_without_root() {
    for start in [Dev::start_with, Dev::start_without_root] {
        let folder = codeco_tests::folder("dev-").unwrap();
        let mut dev = start(folder.path(), &["--no-example"]);
        dev.await_line("Ctrl-C stops everything.");
        let [front, back] = [(); 2].map(|()| local::free_address().unwrap().port());
        let run = |line: &str| codeco(&dev.contexts, &line.split(' ').collect::<Vec<_>>(), "").ok();
        let apply = |version: &str, replicas: &str| {
            let manifest = CALLING_SERVER
                .replace("VERSION", version)
                .replace("REPLICAS", replicas)
                .replace("FRONT", &front.to_string())
                .replace("BACK", &back.to_string());
            codeco(&dev.contexts, &["apply", "--wait", "-f", "-"], &manifest).ok();
        };
        let await_answers = |expected: [Option<&str>; 3]| {
            until(&format!("the nodes to answer {expected:?}"), || {
                let answers = [1, 2, 3].map(|node| local::get(([127, 0, 0, node], front).into(), "/").ok());
                let answers = answers.each_ref().map(|answer| answer.as_ref().map(|(_, body)| body.as_str()));
                if answers == expected { Ok(()) } else { Err(format!("{answers:?}")) }
            });
        };
        apply("zero", "1");
        apply("one", "1");
        run("scale app/shop --service web --replicas 3 --wait");
        await_answers([Some("one stock"); 3]);
        run("rollback app/shop --wait");
        await_answers([Some("zero stock"); 3]);
        apply("two", "2");
        run("drain edge-1/node-1");
        await_answers([None, Some("two stock"), Some("two stock")]);

        // Nothing listens on the machine's 127.0.0.1 now, so this answer comes from within the replica's network.
        let fetch =
            format!("import urllib.request as r; print(r.urlopen('http://127.0.0.1:{front}').read())");
        let inside =
            codeco(&dev.contexts, &["exec", "shop/web-0", "-c", "main", "--", "python3", "-c", &fetch], "")
                .ok();
        assert!(inside.contains("two stock"), "{inside}");
        assert_replica_reaches_loopback_servers(&dev);
        dev.signal(Signal::INT);
        assert!(dev.child.wait().unwrap().success());
        await_answers([None; 3]);
    }
}

/// Returns the commands of the block in a page that applies the doorbell, without their comments.
fn doorbell_commands(page: &str) -> Vec<String> {
    let text = std::fs::read_to_string(workspace(page)).unwrap();
    let block = text.split("```").find(|block| block.starts_with("sh\n") && block.contains("doorbell.yaml"));
    let lines = block.unwrap().lines().filter_map(|line| line.strip_prefix("codeco "));
    lines.map(|line| line.split('#').next().unwrap().trim().to_owned()).collect()
}

fn commands_of_the_pages_make_work_follow_its_sources() {
    let folder = codeco_tests::folder("dev-").unwrap();
    let state = folder.path().join("state").display().to_string();
    let mut dev = Dev::start(folder.path());
    dev.await_line("Ctrl-C stops everything.");
    let run = |line: &str| {
        let line = line.replace("deploy/", &format!("{}/", workspace("deploy").display()));
        let mut words: Vec<&str> = line.split(' ').collect();
        if words[0] == "dev" {
            words.extend(["--state", &state]);
        }
        codeco(&dev.contexts, &words, "")
    };
    let prints = |line: &str, parts: &[&str]| {
        until(&format!("`{line}` to print {parts:?}"), || {
            let output = run(line).stdout;
            let has_all = |row: &str| parts.iter().all(|part| row.contains(part));
            if output.lines().any(has_all) { Ok(()) } else { Err(output) }
        });
    };
    let (first_minutes, commands) =
        (doorbell_commands("README.md"), doorbell_commands("docs/guides/devices.md"));
    assert!(
        first_minutes.len() > 1 && commands.starts_with(&first_minutes),
        "{first_minutes:?}, {commands:?}"
    );
    let mut effects = 0;
    for line in &commands {
        let said = run(line).ok();
        assert!(!line.starts_with("dev ") || said.contains(" get sources "), "{said}");
        let (look, parts): (&str, &[&str]) = match line.as_str() {
            "dev plug camera/front --node edge-1/node-2" => {
                ("logs app/doorbell watcher", &["front", "1-node-2/"])
            }
            "dev unplug camera/front" => ("logs app/doorbell watcher", &["back", "2-node-1/"]),
            "dev pause visitors/entrance" => ("explain app/doorbell", &["visitors/entrance", "last data"]),
            "dev resume visitors/entrance" => ("get sources", &["entrance", "Fresh"]),
            _ => continue,
        };
        prints(look, parts);
        effects += 1;
    }
    assert_eq!(effects, 4, "{commands:?}");
    for (line, code, expected) in [
        ("dev unplug camera/front", 3, "camera/back"),
        ("dev plug camera/front --node node-9", 3, "edge-2/node-3"),
        ("dev plug kamera/front", 3, "kamera"),
        ("dev pause camera/back", 1, "no stream"),
        ("dev unplug camera", 2, "CLASS/ID"),
    ] {
        let refused = run(line).failed_with_exit_code(code);
        assert!(refused.contains(expected), "{line}: {refused}");
    }
    dev.signal(Signal::INT);
    assert!(dev.child.wait().unwrap().success());
    wait_until_no_process_is_left(folder.path());
}

fn time_lapse_parts_two_peaks_and_makes_room_for_waiting_replicas() {
    let folder = codeco_tests::folder("dev-").unwrap();
    let mut dev = Dev::start_with(folder.path(), &["--time-lapse"]);
    dev.await_line("8 of 10 replicas ready in ");
    dev.await_line("Ctrl-C stops everything.");
    dev.await_line(" has moved from ");
    // The guide's commands are run as they are printed.
    let typed = |dev: &Dev, word: &str| {
        let prefix = format!("  {} {word}", program());
        let line = dev.seen.iter().find(|line| line.starts_with(&prefix)).unwrap();
        let words: Vec<&str> = line.split('#').next().unwrap().split_whitespace().skip(1).collect();
        codeco(&dev.contexts, &words, "").ok()
    };
    let prints = |dev: &Dev, word: &str, text: &str| {
        until(&format!("`{word}` to print {text:?}"), || {
            let output = typed(dev, word);
            if output.contains(text) { Ok(()) } else { Err(output) }
        });
    };
    prints(&dev, "explain", "its peak meets that of ");
    until("all replicas to run, with web and db apart", || {
        let replicas = dev.items("replicas");
        let node_of = |service: &str| &replicas.iter().find(|it| it["service"] == service).unwrap()["node"];
        let all_run = replicas.len() == 10 && replicas.iter().all(|replica| replica["ready"] == true);
        if all_run && node_of("web") != node_of("db") { Ok(()) } else { Err(format!("{replicas:#?}")) }
    });
    dev.await_line_unless_seen(" now fits on ");
    prints(&dev, "explain", "and asks for 1500m");
    prints(&dev, "get", "corner-shop/worker-7");
    prints(&dev, "describe", "of 168 hours measured");
    prints(&dev, "recommend", "1500m -> ");
    dev.signal(Signal::INT);
    assert!(dev.child.wait().unwrap().success());
    wait_until_no_process_is_left(folder.path());
}

fn dev_names_a_damaged_journal_and_runs_once_it_is_moved_away() {
    let folder = tempfile::tempdir().unwrap();
    let state = folder.path().join("state");
    let dev = || {
        let mut command = Command::new(program());
        command.args(["dev", "--once", "--clusters", "1", "--nodes", "1", "--state"]).arg(&state);
        command.env("CODECO_CONFIG", folder.path().join("contexts.yaml")).output().unwrap()
    };
    let first = dev();
    assert!(first.status.success(), "{first:?}");
    let journal = state.join("hub/home.journal");
    let mut bytes = std::fs::read(&journal).unwrap();
    // The third byte of the first batch's length.
    bytes[codeco_protocol::journal::HEADER_LEN + 2] ^= 1;
    std::fs::write(&journal, &bytes).unwrap();

    let refused = dev();
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success(), "{refused:?}");
    for part in ["hub cannot get ready", "home.journal.damaged-", "docs/operations/restore.md"] {
        assert!(error.contains(part), "{error}");
    }
    assert!(!error.contains("panicked"), "{error}");
    assert_eq!(std::fs::read(&journal).unwrap(), bytes);

    std::fs::remove_file(&journal).unwrap();
    let last = dev();
    assert!(last.status.success(), "{last:?}");
}

fn hub_runs_although_its_log_cannot_be_written() {
    let folder = tempfile::tempdir().unwrap();
    let any_port = format!("{}:0", codeco_tests::host());
    let mut hub = Command::new(program());
    hub.args(["hub", "--exit-with-stdin", "--listen", &any_port, "--api", &any_port, "--http", &any_port]);
    hub.arg("--state").arg(folder.path()).stdin(Stdio::null());
    let full_disk = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let status = hub.stderr(full_disk).status().unwrap();
    assert!(status.success(), "{status}");
}

fn dev_runs_the_demo_as_pods_without_kwok() {
    let folder = codeco_tests::folder("dev-").unwrap();
    let mut dev = Command::new(program());
    dev.args(["dev", "--kubernetes", "--once", "--clusters", "2", "--nodes", "2", "--state"])
        .arg(folder.path());
    let output = dev.env("CODECO_CONFIG", folder.path().join("contexts.yaml")).output().unwrap();
    let said =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    assert!(output.status.success() && said.contains("3 Kubernetes clusters ready"), "{said}");
    wait_until_no_process_is_left(folder.path());
}
