//! `codeco console` as a process, and the requests of its page.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Instant;

use codeco_console::local::{RuntimeKind, free_address};
use codeco_tests::{Story, WAIT_TIMEOUT, program, story};
use codeco_transport::identity::write_private;
use serde_json::{Value, json};

use crate::rules::await_token;
use crate::stage::{Stage, scripts, until};

pub(crate) const STORIES: &[Story] =
    &[story!(console_acts_and_follows_the_fleet_across_a_dead_hub, members: 2)];

/// The requests of one page.
pub(crate) struct Page {
    pub(crate) address: SocketAddr,
    pub(crate) host: String,
    pub(crate) key: String,
}

/// An answer whose body is still arriving.
pub(crate) struct Answer {
    status: u16,
    member: Option<String>,
    lines: Lines<BufReader<TcpStream>>,
}

impl Page {
    /// Sends a request in HTTP/1.0, in which a stream comes without chunks.
    fn send(&self, method: &str, path: &str, body: &str) -> Answer {
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        let Self { host, key, .. } = self;
        let head = format!("host: {host}\r\nx-codeco-key: {key}\r\ncontent-length: {}", body.len());
        stream.write_all(format!("{method} /{path} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes()).unwrap();
        let mut lines = BufReader::new(stream).lines();
        let head: Vec<String> =
            lines.by_ref().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let member = head.iter().find_map(|line| line.strip_prefix("x-codeco-member: ")).map(str::to_owned);
        Answer { status: head[0][9..12].parse().unwrap(), member, lines }
    }

    pub(crate) fn get(&self, path: &str) -> Answer {
        self.send("GET", path, "")
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> Answer {
        self.send("POST", path, &body.to_string())
    }

    pub(crate) fn sign_in(&mut self, proof: &Value) {
        self.key = self.post("console/session", proof).json()["key"].as_str().unwrap().to_owned();
    }
}

impl Answer {
    /// Asserts success, and returns the body.
    #[track_caller]
    pub(crate) fn json(self) -> Value {
        let body: String = self.lines.map(Result::unwrap).collect();
        assert_eq!(self.status, 200, "{body}");
        serde_json::from_str(&body).unwrap()
    }

    /// Reads a stream up to a message that contains `text`. Returns `false` if it ends before.
    fn has_message(&mut self, text: &str) -> bool {
        assert_eq!(self.status, 200);
        let began = Instant::now();
        self.lines.by_ref().map(Result::unwrap).any(|line| {
            assert!(began.elapsed() < WAIT_TIMEOUT, "the stream goes on without {text:?}");
            line.starts_with("data:") && line.contains(text)
        })
    }

    fn await_end(&mut self) {
        assert!(!self.has_message("no message has this text"));
    }
}

/// A running `codeco console`, which is killed on drop.
pub(crate) struct ConsoleProcess {
    child: Child,
    links: Lines<BufReader<ChildStdout>>,
    pub(crate) page: Page,
}

impl ConsoleProcess {
    fn start(contexts: &std::path::Path, address: SocketAddr, options: &[&str]) -> Self {
        let mut command = Command::new(program());
        command.args(["console", "--listen", &address.to_string()]).args(options);
        command.env("CODECO_CONFIG", contexts).env_remove("CODECO_CONTEXT");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let links = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, links, page: Page { address, host: address.to_string(), key: String::new() } }
    }

    /// Starts a console for a team, which has the hub's address and authority, and no token.
    pub(crate) fn for_team(stage: &Stage) -> Self {
        let access = stage.fleet.access().unwrap();
        let ca = stage.folder().join("fleet.pem");
        std::fs::write(&ca, access.ca).unwrap();
        let address = free_address().unwrap();
        let url = format!("http://{address}/");
        let options =
            ["--team", "--public-url", &url, "--server", &access.server, "--ca", ca.to_str().unwrap()];
        let mut console = Self::start(&stage.folder().join("none.yaml"), address, &options);
        assert_eq!(console.next_link(), url);
        console
    }

    fn next_link(&mut self) -> String {
        self.links.next().unwrap().unwrap()
    }
}

impl Drop for ConsoleProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn console_acts_and_follows_the_fleet_across_a_dead_hub() {
    let mut stage = Stage::new(1, 1, RuntimeKind::Simulated);
    stage.apply_and_wait(&scripts("web", &[("main", "sleep 1000", json!({}))], &json!({})));
    await_token(&stage, 0, "admin");
    let access = stage.fleet.access().unwrap();
    let context = json!({"name": "own", "server": access.server, "ca": access.ca, "token": access.token,
                         "members": stage.fleet.apis()});
    let contexts = stage.folder().join("own.yaml");
    write_private(&contexts, json!({"current": "own", "contexts": [context]}).to_string().as_bytes())
        .unwrap();

    let mut console = ConsoleProcess::start(&contexts, free_address().unwrap(), &[]);
    let first = console.next_link();
    console.child.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    let second = console.next_link();
    assert_ne!(first, second);
    let code = second.strip_prefix(&format!("http://{}/#code=", console.page.address)).unwrap();
    console.page.sign_in(&json!({"code": code}));
    let page = &console.page;

    let mut at_hub = page.get("api/v1/watch");
    let hub = at_hub.member.clone();
    assert!(at_hub.has_message("\"summary\""));
    let scale =
        json!({"kind": "scale", "namespace": "default", "app": "web", "service": "main", "replicas": 2});
    let preview = page.post("console/actions/preview", &scale).json();
    assert_eq!(preview["command"], "codeco scale app/web --service main --replicas 2");
    assert!(preview["effect"].to_string().contains("1 replica will start: main-1 on edge-1/"), "{preview}");
    let drain = json!({"kind": "drain", "cluster": "edge-1", "node": "node-1"});
    let effect = page.post("console/actions/preview", &drain).json()["effect"].to_string();
    assert!(effect.contains("block the drain") && !effect.contains("will move"), "{effect}");
    assert_eq!(stage.list(&["get", "apps"])[0]["generation"], 1);
    let outcome = page.post("console/actions/run", &scale).json();
    assert!(outcome["output"].as_str().unwrap().contains("configured (generation 2"), "{outcome}");
    assert!(at_hub.has_message("\"replicasReady\":2"));

    stage.fleet.kill_hub();
    at_hub.await_end();
    let mut at_agent = page.get("api/v1/watch");
    assert!(at_agent.has_message("\"summary\""));
    assert_ne!(at_agent.member, hub);
    assert_eq!(page.get("api/v1/whoami").json()["isHub"], false);

    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    at_agent.await_end();
    until("the page resumes at the hub", || {
        let member = page.get("api/v1/watch").member;
        if member == hub { Ok(()) } else { Err(format!("{member:?}")) }
    });
}
