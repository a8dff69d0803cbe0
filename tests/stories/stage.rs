//! A fleet of real processes for a story, and helpers that query it with the `codeco` command.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use codeco_console::local::{self, Api, LocalFleet, LocalOptions, RuntimeKind};
use codeco_tests::{ClosedPort, Lease, host, program};
use serde_json::Value;

/// Path of a file in this workspace.
pub(crate) fn workspace(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// Polls until the closure returns `Ok`; see [`codeco_tests::until`].
#[track_caller]
pub(crate) fn until<T>(what: &str, poll: impl FnMut() -> Result<T, String>) -> T {
    codeco_tests::until(what, poll).unwrap()
}

/// A manifest whose services each run a shell script. A service is given as its name, its script and further
/// fields.
pub(crate) fn scripts(name: &str, services: &[(&str, &str, Value)], placement: &Value) -> Value {
    let service = |(name, script, fields): &(&str, &str, Value)| {
        let mut service = fields.clone();
        service["serviceName"] = (*name).into();
        service["podspec"]["containers"] =
            serde_json::json!([{"name": "main", "command": ["sh", "-c", script]}]);
        service
    };
    serde_json::json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": name},
        "spec": {"codecoapp-msspec": services.iter().map(service).collect::<Vec<_>>(), "placement": placement},
    })
}

/// Exit code and output of a `codeco` command.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl CommandOutput {
    /// Asserts success and returns the standard output.
    #[track_caller]
    pub(crate) fn ok(self) -> String {
        assert_eq!(self.code, 0, "{}{}", self.stdout, self.stderr);
        self.stdout
    }

    /// Asserts the exit code `code` and returns the standard error. `ExitClass` in the console defines the
    /// codes.
    #[track_caller]
    pub(crate) fn failed_with_exit_code(self, code: i32) -> String {
        assert_eq!(self.code, code, "{}{}", self.stdout, self.stderr);
        self.stderr
    }
}

/// Runs `codeco` with the given contexts file and standard input.
pub(crate) fn codeco(contexts: &Path, arguments: &[&str], stdin: &str) -> CommandOutput {
    let mut child = Command::new(program())
        .args(arguments)
        .env("CODECO_CONFIG", contexts)
        .env_remove("CODECO_CONTEXT")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A command that does not read its input may already have exited.
    let _ = child.stdin.take().unwrap().write_all(stdin.as_bytes());
    let output = child.wait_with_output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("output is UTF-8");
    CommandOutput {
        code: output.status.code().expect("ended by itself"),
        stdout: text(output.stdout),
        stderr: text(output.stderr),
    }
}

/// A running fleet, which is stopped and removed on drop. Its methods name a member as `hub` or
/// `CLUSTER/NODE`.
pub(crate) struct Stage {
    pub(crate) fleet: LocalFleet,
    api: Api,
    folder: tempfile::TempDir,
}

impl Stage {
    /// Starts a fleet without applications and waits until it is ready. Leases are long enough that a slow
    /// node is not declared lost, unless the agents get `--lease-ms`.
    pub(crate) fn new(clusters: u32, nodes: u32, runtime: RuntimeKind) -> Self {
        Self::with(clusters, nodes, runtime, Vec::new(), |_| {})
    }

    /// Like `new`, with extra agent arguments and a callback that runs once the hub is up.
    pub(crate) fn with(
        clusters: u32,
        nodes: u32,
        runtime: RuntimeKind,
        agent_args: Vec<OsString>,
        on_hub_ready: impl FnOnce(&mut LocalFleet),
    ) -> Self {
        Self::with_hub(clusters, nodes, runtime, agent_args, Vec::new(), on_hub_ready)
    }

    /// Like `with`, with extra hub arguments too.
    pub(crate) fn with_hub(
        clusters: u32,
        nodes: u32,
        runtime: RuntimeKind,
        agent_args: Vec<OsString>,
        hub_args: Vec<OsString>,
        on_hub_ready: impl FnOnce(&mut LocalFleet),
    ) -> Self {
        let folder = codeco_tests::folder("stage-").unwrap();
        let has_lease_arg = agent_args.iter().any(|argument| argument == "--lease-ms");
        let mut fleet = LocalFleet::prepare(LocalOptions {
            program: vec![program().into()],
            state: folder.path().join("fleet"),
            clusters,
            nodes,
            runtime,
            faults: true,
            agent_args,
            hub_args,
        })
        .unwrap();
        fleet.set_host(host());
        let began = Instant::now();
        fleet.start_hub().unwrap();
        fleet.wait_hub().unwrap();
        // The hub's startup time serves as a measure of the machine's speed.
        let lease = Lease::Long.scaled(began.elapsed()).as_millis().to_string();
        on_hub_ready(&mut fleet);
        for agent in 0..fleet.agents().len() {
            if !has_lease_arg {
                fleet.add_agent_args(agent, ["--lease-ms", &lease]);
            }
            fleet.start_agent(agent).unwrap();
        }
        for agent in 0..fleet.agents().len() {
            fleet.wait_agent(agent).unwrap();
        }
        let api = Api::new(&fleet.access().unwrap(), Vec::new()).unwrap();
        let stage = Self { fleet, api, folder };
        let admin = stage.fleet.hub_state().join("admin.json");
        stage.run(&["context", "import", admin.to_str().unwrap(), "--name", "admin"]).ok();
        stage.nodes_ready();
        stage
    }

    pub(crate) fn contexts(&self) -> PathBuf {
        self.folder.path().join("contexts.yaml")
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> CommandOutput {
        codeco(&self.contexts(), arguments, "")
    }

    pub(crate) fn run_with(&self, arguments: &[&str], stdin: &str) -> CommandOutput {
        codeco(&self.contexts(), arguments, stdin)
    }

    /// Runs `codeco` as a user who can reach only that agent's API.
    pub(crate) fn run_at(&self, agent: usize, arguments: &[&str]) -> CommandOutput {
        let no_hub = ClosedPort::bind();
        codeco(&self.contexts_at(agent, &no_hub), arguments, "")
    }

    /// Writes a contexts file with which commands fall back from `no_hub` to an agent.
    pub(crate) fn contexts_at(&self, agent: usize, no_hub: &ClosedPort) -> PathBuf {
        let access = self.fleet.access().unwrap();
        let api = format!("https://{}", self.fleet.agents()[agent].api());
        let context = serde_json::json!({
            "current": "at",
            "contexts": [{"name": "at", "server": no_hub.url, "ca": access.ca, "token": access.token,
                          "members": [api]}],
        });
        let path = self.folder.path().join("at.yaml");
        codeco_transport::identity::write_private(&path, context.to_string().as_bytes()).unwrap();
        path
    }

    /// Returns the items that a `get` command lists.
    pub(crate) fn list(&self, arguments: &[&str]) -> Vec<Value> {
        if let ["get", kind] = arguments {
            // Try the API directly. If the CA has been rotated since the start, fall back to the command.
            if let Ok(items) = self.api.list(kind) {
                return items;
            }
        }
        let mut all = arguments.to_vec();
        all.extend(["-o", "json"]);
        let list: Value = serde_json::from_str(&self.run(&all).ok()).unwrap();
        list["items"].as_array().expect("a list has items").clone()
    }

    /// Applies a manifest, and waits until it is ready or has finished.
    #[track_caller]
    pub(crate) fn apply_and_wait(&self, manifest: &Value) {
        self.run_with(&["apply", "-f", "-", "--wait", "--timeout", "90s"], &manifest.to_string()).ok();
    }

    /// Repeats a command until it prints `text`.
    #[track_caller]
    pub(crate) fn await_output(&self, arguments: &[&str], text: &str) -> String {
        until(text, || {
            let result = self.run(arguments);
            if result.stdout.contains(text) { Ok(result.stdout) } else { Err(format!("{result:?}")) }
        })
    }

    /// Applies a file and waits until all of it is ready.
    pub(crate) fn apply(&self, file: &Path) {
        self.run(&["apply", "-f", file.to_str().unwrap()]).ok();
        self.replicas_ready();
    }

    /// Waits until every node is ready.
    pub(crate) fn nodes_ready(&self) {
        let wanted = self.fleet.agents().len();
        until("all nodes to be ready", || {
            let nodes = self.list(&["get", "nodes"]);
            let ready = nodes.iter().filter(|node| node["status"] == "Ready").count();
            if ready == wanted { Ok(()) } else { Err(format!("{nodes:#?}")) }
        });
    }

    /// Waits until every node is ready and the hub can place replicas in every cluster.
    pub(crate) fn clusters_ready(&self) {
        self.nodes_ready();
        until("all clusters to be ready", || {
            let clusters = self.list(&["get", "clusters"]);
            let ready = clusters
                .iter()
                .filter(|cluster| cluster["status"] == "Ready" && cluster["nodes"] == cluster["nodesReady"])
                .count();
            if ready == clusters.len() { Ok(()) } else { Err(format!("{clusters:#?}")) }
        });
    }

    /// Waits until every wanted replica is ready, and returns `CLUSTER/NODE TOKEN` of each, by name.
    pub(crate) fn replicas_ready(&self) -> BTreeMap<String, String> {
        until("all replicas to be ready", || {
            let apps = self.list(&["get", "apps"]);
            let all_ready = apps.iter().all(|app| app["replicasReady"] == app["replicasWanted"]);
            if all_ready && !apps.is_empty() { Ok(()) } else { Err(format!("{apps:#?}")) }
        });
        self.tokens()
    }

    /// `CLUSTER/NODE TOKEN` of each replica, by name.
    pub(crate) fn tokens(&self) -> BTreeMap<String, String> {
        let mut replicas = self.list(&["get", "replicas", "-A"]);
        // Skip replaced copies, which stay listed for as long as their node reports them.
        replicas.retain(|replica| replica["extraCopy"] != true);
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), ToOwned::to_owned);
        let named = replicas.iter().map(|r| {
            let name = format!("{}/{}-{}", text(&r["app"]), text(&r["service"]), r["index"]);
            (name, format!("{}/{} {}", text(&r["cluster"]), text(&r["node"]), text(&r["token"])))
        });
        named.collect()
    }

    /// Asserts that every node is ready, and that every replica has the same node and token as in `tokens`.
    pub(crate) fn assert_undisturbed(&self, tokens: &BTreeMap<String, String>, case: &str) {
        self.nodes_ready();
        assert_eq!(&self.replicas_ready(), tokens, "after: {case}");
    }

    /// The health and metrics address of a member, named `hub` or `CLUSTER/NODE`.
    pub(crate) fn http(&self, member: &str) -> SocketAddr {
        if member == "hub" { self.fleet.hub_http() } else { self.agent(member).http() }
    }

    /// The QUIC address of a member.
    pub(crate) fn udp(&self, member: &str) -> SocketAddr {
        if member == "hub" { self.fleet.hub_udp() } else { self.agent(member).udp() }
    }

    pub(crate) fn agent(&self, member: &str) -> &codeco_console::local::LocalAgent {
        let name = member.replace('/', "-");
        self.fleet
            .agents()
            .iter()
            .find(|agent| agent.full_name().replace('/', "-") == name)
            .expect("a member")
    }

    pub(crate) fn log(&self, member: &str) -> String {
        std::fs::read_to_string(self.fleet.log_path(&member.replace('/', "-"))).unwrap_or_default()
    }

    /// Reads one metric of a member; 0 if it is absent.
    pub(crate) fn metric(&self, member: &str, name: &str) -> f64 {
        let (status, text) = local::get(self.http(member), "/metrics").unwrap();
        assert_eq!(status, 200, "{text}");
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.map_or(0.0, |value| value.trim().parse().unwrap())
    }

    /// Waits for a member's event that has `text` in its object name or message, and has occurred at least
    /// `count` times.
    pub(crate) fn event(&self, member: &str, reason: &str, text: &str, count: u64) -> Value {
        until(&format!("{count} x {reason} of {member}: {text}"), || {
            let events = self.list(&["get", "events"]);
            let of_member: Vec<&Value> = events
                .iter()
                .filter(|event| event["member"] == member && event["reason"] == reason)
                .collect();
            let found = of_member.iter().find(|event| {
                let texts =
                    [&event["object"]["name"], &event["message"]].map(|field| field.as_str().unwrap());
                texts.iter().any(|field| field.contains(text)) && event["count"].as_u64() >= Some(count)
            });
            found.map(|event| (**event).clone()).ok_or_else(|| format!("{of_member:#?}"))
        })
    }
}
