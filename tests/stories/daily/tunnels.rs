//! `port-forward`, and `exec` with input and a terminal: by role, with the hub and without it.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;

use codeco_console::local::RuntimeKind;
use codeco_tests::{MEASURED_PROCESSES, PYTHON, Story, WAIT_TIMEOUT, processes_mentioning, program, story};
use codeco_transport::identity::write_private;
use rustix::process::{Pid, Signal, kill_process};
use rustix::termios::{Winsize, tcsetwinsize};
use serde_json::json;

use crate::stage::{Stage, scripts, until};
use crate::terminal::Terminal;

pub(crate) const STORIES: &[Story] = &[
    story!(ports_and_shells_are_reached_by_role_with_and_without_the_hub, members: 3).needs(&PYTHON),
    story!(stalled_rollout_leaves_the_serving_copy_within_reach, members: 3),
    story!(command_that_exceeds_its_containers_memory_is_killed_alone, members: 2).needs(&MEASURED_PROCESSES),
];

/// A server that obeys the first byte of a connection: `e` returns the rest once it has ended, `f` writes until the
/// connection stalls, and `r` resets it.
const SERVER: &str = r"
import socket, struct, threading
def serve(c):
    order = c.recv(1)
    if order == b'e':
        c.sendall(c.makefile('rb').read())
    elif order == b'r':
        c.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    elif order == b'f':
        c.settimeout(1)
        sent = 0
        try:
            while True: sent += c.send(bytes(65536))
        except TimeoutError: print('stalled', sent, flush=True)
    c.close()
s = socket.create_server(('127.0.0.1', 0))
print('port', s.getsockname()[1], flush=True)
while True: threading.Thread(target=serve, args=(s.accept()[0],)).start()
";

/// A `codeco` that runs beside the story, and is killed on drop.
pub(crate) struct Background(pub(crate) Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A `codeco logs -f`, whose notes stand among its lines.
pub(crate) struct Follower {
    codeco: Background,
    lines: mpsc::Receiver<String>,
}

impl Follower {
    pub(crate) fn start(mut command: Command) -> Self {
        let (output, writer) = io::pipe().unwrap();
        let codeco = Background(command.stdout(writer.try_clone().unwrap()).stderr(writer).spawn().unwrap());
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).all(|line| sender.send(line).is_ok())
        });
        Self { codeco, lines }
    }

    /// Returns the lines before the next one that begins so.
    #[track_caller]
    pub(crate) fn await_line(&mut self, beginning: &str) -> Vec<String> {
        let mut before = Vec::new();
        while let Ok(line) = self.lines.recv_timeout(WAIT_TIMEOUT) {
            if line.starts_with(beginning) {
                return before;
            }
            before.push(line);
        }
        panic!("no line begins with {beginning:?}; the last was {:?}", before.last());
    }

    /// Keeps it from polling while `work` runs.
    pub(crate) fn miss(&self, work: impl FnOnce()) {
        let pid = Pid::from_child(&self.codeco.0);
        kill_process(pid, Signal::STOP).unwrap();
        work();
        kill_process(pid, Signal::CONT).unwrap();
    }
}

pub(super) fn codeco(stage: &Stage, arguments: &[&str]) -> Command {
    let mut command = Command::new(program());
    command.args(arguments).env("CODECO_CONFIG", stage.contexts()).env_remove("CODECO_CONTEXT");
    command
}

/// Starts a `port-forward` of one port, and returns it with its local address.
pub(crate) fn forward(mut command: Command) -> (Background, SocketAddr) {
    let mut child = Background(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut line = String::new();
    BufReader::new(child.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    let address = line.split(' ').nth(2).and_then(|address| address.parse().ok());
    (child, address.unwrap_or_else(|| panic!("no address in {line:?}")))
}

/// Sends `request`, ends the own direction, and returns the answer.
pub(crate) fn ask(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(WAIT_TIMEOUT))?;
    socket.write_all(request)?;
    socket.shutdown(Shutdown::Write)?;
    let mut answer = Vec::new();
    socket.read_to_end(&mut answer)?;
    Ok(answer)
}

/// Uses a shell that `command` opens with `exec -it`. A sum shows that a line has run, and was not merely echoed.
pub(crate) fn use_a_shell(command: Command, tool_prefix: &str) {
    let mut terminal = Terminal::run(command);
    until("the terminal to be raw", || terminal.is_raw().then_some(()).ok_or_else(String::new));
    let await_size = |size: &str| {
        format!(
            "until [ \"$({tool_prefix}stty size)\" = '{size}' ]; do {tool_prefix}sleep 0.1; done; echo sized $((1+1))\r"
        )
    };
    terminal.expect(&await_size("61 157"), "sized 2");
    tcsetwinsize(&terminal.master, Winsize { ws_row: 40, ws_col: 120, ws_xpixel: 0, ws_ypixel: 0 }).unwrap();
    kill_process(Pid::from_child(&terminal.codeco.0), Signal::WINCH).unwrap();
    terminal.expect(&await_size("40 120"), "sized 2");
    terminal.expect(&format!("sh -c 'echo job $((1+2)); exec {tool_prefix}sleep 1000'\r"), "job 3");
    terminal.expect("\x03", "^C");
    terminal.expect("echo status $?\r", "status 130");
    terminal.expect("exit 7\r", "");
    assert_eq!(terminal.codeco.0.wait().unwrap().code(), Some(7));
    assert!(!terminal.is_raw());
}

fn ports_and_shells_are_reached_by_role_with_and_without_the_hub() {
    let mut stage = Stage::with(1, 2, RuntimeKind::Process, vec!["--dial-out-only".into()], |_| {});
    let mut shop = scripts("shop", &[("db", "", json!({}))], &json!({}));
    shop["spec"]["codecoapp-msspec"][0]["podspec"]["containers"] = json!([
        {"name": "main", "command": ["python3", "-c", SERVER], "env": [{"name": "PATH", "value": std::env::var("PATH").unwrap()}]},
        {"name": "side", "command": ["sleep", "1000"], "env": [{"name": "SIDE", "value": "yes"}]},
    ]);
    stage.apply_and_wait(&shop);
    let log = stage.await_output(&["logs", "shop"], "\n");
    let port = format!(":{}", log.trim().strip_prefix("port ").unwrap());

    connections_pass_beside_one_that_stalls(&stage, &port);
    commands_get_their_streams(&stage);
    use_a_shell(codeco(&stage, &["exec", "-it", "shop", "--", "sh", "-i"]), "");
    only_roles_and_namespaces_that_may_are_admitted(&stage, &port);

    // Without the hub, the command asks the node's own API.
    let access = stage.fleet.access().unwrap();
    let context = json!({"name": "all", "server": access.server, "ca": access.ca, "token": access.token,
                         "members": stage.fleet.apis()});
    write_private(&stage.contexts(), json!({"current": "all", "contexts": [context]}).to_string().as_bytes())
        .unwrap();
    stage.fleet.kill_hub();
    for agent in 0..2 {
        let api = format!("https://{}", stage.fleet.agents()[agent].api());
        stage.await_output(&["--agent", &api, "get", "replicas"], "Running");
    }
    assert_eq!(stage.run_with(&["exec", "-i", "shop", "--", "cat"], "alone").ok(), "alone");
    let (_forwarder, address) = forward(codeco(&stage, &["port-forward", "shop", &port]));
    assert_eq!(ask(address, b"ealone").unwrap(), b"alone");
}

fn stalled_rollout_leaves_the_serving_copy_within_reach() {
    let stage = Stage::with(1, 2, RuntimeKind::Process, Vec::new(), |_| {});
    let version = |name: &str, init_containers: serde_json::Value| {
        let service = json!({"podspec": {"initContainers": init_containers}});
        let script = format!("echo {name}; exec sleep 1000");
        scripts("shop", &[("db", &script, service)], &json!({"partitionPolicy": "autonomous"}))
    };
    let sidecar = json!({"name": "side", "restartPolicy": "Always", "command": ["sleep", "1000"]});
    stage.apply_and_wait(&version("one", json!([sidecar])));
    let node = stage.list(&["get", "replicas"])[0]["node"].as_str().unwrap().to_owned();
    let stuck = version("two", json!([{"name": "waits", "command": ["sleep", "1000"]}]));
    stage.run_with(&["apply", "-f", "-"], &stuck.to_string()).ok();
    stage.await_output(&["get", "replicas", "-o", "wide"], "its init container waits runs");

    let refusal = stage.run(&["logs", "shop"]).failed_with_exit_code(3);
    let advice = format!("--node edge-1/{node}");
    assert!(refusal.contains("its init container waits runs") && refusal.contains(&advice), "{refusal}");
    assert_eq!(stage.run(&["logs", "shop", "--node", &format!("edge-1/{node}")]).ok(), "one\n");
    let place = ["exec", "shop", "-c", "side", "--", "printenv", "CODECO_NODE", "CODECO_CONTAINER"];
    assert_eq!(stage.run(&place).ok(), format!("{node}\nside\n"));

    // A job's log is followed before it has one.
    let job = json!({"podspec": {"restartPolicy": "OnFailure"}});
    let yearly = scripts("report", &[("run", "echo ran", job)], &json!({"schedule": "0 0 29 2 *"}));
    stage.run_with(&["apply", "-f", "-"], &yearly.to_string()).ok();
    let mut follower = Follower::start(codeco(&stage, &["logs", "-f", "report"]));
    follower.await_line("warning: replica/report/run-0 is not running on any node; waiting");
}

fn command_that_exceeds_its_containers_memory_is_killed_alone() {
    let stage = Stage::with(1, 1, RuntimeKind::Process, Vec::new(), |_| {});
    let mut shop = scripts("shop", &[("db", "exec sleep 1000", json!({}))], &json!({}));
    let container = &mut shop["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0];
    container["resources"] = json!({"limits": {"memory": "64Mi"}});
    container["env"] = json!([{"name": "PATH", "value": std::env::var("PATH").unwrap()}]);
    stage.apply_and_wait(&shop);
    for flag in ["-i", "-t"] {
        let take = |mib: u32| {
            stage.run(&["exec", flag, "shop", "--", "python3", "-c", &format!("b'x' * ({mib} << 20)")]).code
        };
        assert_eq!((take(8), take(256)), (0, 137), "{flag}");
    }
    assert_eq!(stage.list(&["get", "replicas"])[0]["restarts"], 0);
}

fn connections_pass_beside_one_that_stalls(stage: &Stage, port: &str) {
    let (_forwarder, address) = forward(codeco(stage, &["port-forward", "app/shop", port]));
    assert!(address.ip().is_loopback());
    let mut stalled = TcpStream::connect(address).unwrap();
    stalled.write_all(b"f").unwrap();
    let log = stage.await_output(&["logs", "shop"], "stalled");
    let buffered: usize = log.split_whitespace().last().unwrap().parse().unwrap();
    assert!(buffered < 64 << 20, "{buffered} bytes were taken for a client that reads none");
    std::thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| {
                let bytes: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..)).take(300_000).collect();
                assert!(ask(address, &[b"e", &bytes[..]].concat()).unwrap() == bytes);
            });
        }
    });
    assert_eq!(io::copy(&mut stalled, &mut io::sink()).unwrap(), buffered as u64);
    assert!(ask(address, b"r").is_err(), "a reset must not pass for an empty answer");

    // A port of the node that is not the copy's stays out of reach.
    let foreign = TcpListener::bind("127.0.0.1:0").unwrap();
    foreign.set_nonblocking(true).unwrap();
    let foreign_port = format!(":{}", foreign.local_addr().unwrap().port());
    let (_forwarder, address) = forward(codeco(stage, &["port-forward", "shop", &foreign_port]));
    assert!(ask(address, b"e").is_err() && foreign.accept().is_err());
}

fn commands_get_their_streams(stage: &Stage) {
    let count = ["exec", "-i", "shop", "--", "sh", "-c", "wc -c; echo no >&2; exit 3"];
    let counted = stage.run_with(&count, &"x".repeat(1 << 20));
    assert_eq!((counted.code, counted.stdout.trim(), counted.stderr.trim()), (3, "1048576", "no"));
    assert_eq!(stage.run_with(&["exec", "shop", "--", "cat"], "not passed on").ok(), "");
    assert_eq!(stage.run(&["exec", "shop", "-c", "side", "--", "printenv", "SIDE"]).ok(), "yes\n");
    let unknown = stage.run(&["exec", "shop", "-c", "none", "--", "true"]).failed_with_exit_code(1);
    assert!(unknown.contains("its containers: main, side"), "{unknown}");

    // A command ends with its client, also one that neither reads nor writes.
    let seconds = format!("1000.{}", std::process::id());
    for flags in ["-i", "-it"] {
        let mut command =
            codeco(stage, &["exec", flags, "shop", "--", "sh", "-c", "echo; exec sleep $0", &seconds]);
        let mut client = Background(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        client.0.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        drop(client);
        until("the command to end", || match processes_mentioning(&seconds) {
            left if left.is_empty() => Ok(()),
            left => Err(format!("{left:?}")),
        });
    }
}

fn only_roles_and_namespaces_that_may_are_admitted(stage: &Stage, port: &str) {
    let people: [(&str, &[&str]); 3] = [
        ("viewer", &["viewer"]),
        ("other", &["operator", "-n", "other"]),
        ("team", &["operator", "-n", "default"]),
    ];
    for (name, role) in people {
        let token = stage.run(&[&["token", "create", "--name", name, "--api"], role].concat()).ok();
        stage.run_with(&["context", "add", name], &token).ok();
        stage.run(&["context", "use", "admin"]).ok();
        stage.run(&["--context", name, "exec", "-it", "shop", "--", "true"]).failed_with_exit_code(4);
        if name != "team" {
            stage.run(&["--context", name, "port-forward", "shop", port]).failed_with_exit_code(4);
        }
    }
    let (_forwarder, address) = forward(codeco(stage, &["--context", "team", "port-forward", "shop", port]));
    assert_eq!(ask(address, b"eours").unwrap(), b"ours");
    let tunnels = || {
        ["edge-1/node-1", "edge-1/node-2"]
            .map(|node| stage.metric(node, "codeco_tunnels"))
            .iter()
            .sum::<f64>()
    };
    let await_tunnels = |count: f64| {
        until(&format!("{count} tunnels"), || {
            (tunnels() == count).then_some(()).ok_or_else(|| tunnels().to_string())
        });
    };
    await_tunnels(0.0);
    let mut open = TcpStream::connect(address).unwrap();
    open.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    await_tunnels(1.0);
    stage.run(&["token", "revoke", "team"]).ok();
    assert_eq!(open.read(&mut [0]).unwrap_err().kind(), io::ErrorKind::ConnectionReset);

    let trail = stage.list(&["audit"]);
    let forwarding = format!("/port-forward/default/shop/db/0/{}", &port[1..]);
    for (name, request, allowed) in [
        ("team", forwarding.as_str(), true),
        ("viewer", forwarding.as_str(), false),
        ("bootstrap-admin", "/stream", true),
        ("team", "/stream", false),
    ] {
        let is_it = |entry: &&serde_json::Value| entry["request"].as_str().unwrap().ends_with(request);
        let is_recorded =
            trail.iter().filter(is_it).any(|entry| entry["name"] == name && entry["allowed"] == allowed);
        assert!(is_recorded, "{name} {request}: {trail:#?}");
    }
    let table = stage.run(&["audit"]).ok();
    assert!(!table.contains("failed (101)"), "{table}");
    let node = format!("edge-1/{}", stage.list(&["get", "replicas"])[0]["node"].as_str().unwrap());
    let of_node = stage.run(&["audit", "--node", &node]).ok();
    for order in ["exec replica/shop/db-0, program cat", "port-forward replica/shop/db-0, port"] {
        assert!(of_node.contains(order), "{of_node}");
    }
}
