//! Hub and agent with the environment of their charts, in a network of IPv6 alone. The agent knows the hub by a
//! name whose address changes, and an imported context finds the agent by itself.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use codeco_tests::{NETWORKS, Story, program, story};

use crate::kubernetes_install::documents;
use crate::stage::{until, workspace};

pub(crate) const STORIES: &[Story] =
    &[story!(charts_run_on_ipv6_and_agents_follow_the_name_of_their_hub, members: 2).needs(&NETWORKS)];

const HUB: &str = "fd00::4";
const AGENT: &str = "fd00::5";
/// An address at which nothing answers.
const FORMER_HUB: &str = "fd01::9";

/// A process that is killed on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A network and mount namespace with both addresses, whose `/etc/hosts` is the file `hosts` of `folder`.
struct Network<'a> {
    holder: Running,
    folder: &'a Path,
}

impl<'a> Network<'a> {
    fn start(folder: &'a Path) -> Self {
        let script = format!(
            "ip link set lo up && ip address add {HUB} dev lo nodad && ip address add {AGENT} dev lo nodad && \
             ip route add {FORMER_HUB} dev lo && touch hosts && mount --bind hosts /etc/hosts && echo up && exec cat"
        );
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "--mount", "sh", "-c", &script]).current_dir(folder);
        let mut holder = Running(unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        let line = BufReader::new(holder.0.stdout.take().unwrap()).lines().next();
        assert_eq!(line.unwrap().unwrap(), "up");
        Self { holder, folder }
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--mount", "--target", &self.holder.0.id().to_string(), program]);
        command.env("CODECO_CONFIG", self.folder.join("contexts.yaml")).env_remove("CODECO_CONTEXT");
        command
    }

    fn shell(&self, script: &str) -> Result<String, String> {
        let output = self.command("bash").args(["-c", script, program()]).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    fn name_hub(&self, address: &str) {
        std::fs::write(self.folder.join("hosts"), format!("{address} hub.test\n")).unwrap();
    }

    /// The command of a chart's container, with the addresses that the chart sets for a pod at `address`.
    fn container(&self, chart: &str, subcommand: &str, address: &str) -> Command {
        let text = std::fs::read_to_string(workspace(&format!("deploy/manifests/{chart}.yaml"))).unwrap();
        let objects = documents(&text);
        let env =
            objects.iter().find_map(|object| object.pointer("/spec/template/spec/containers/0/env")).unwrap();
        let mut command = self.command(program());
        for variable in env.as_array().unwrap() {
            let (name, value) =
                (variable["name"].as_str().unwrap(), variable["value"].as_str().unwrap_or_default());
            if variable["valueFrom"]["fieldRef"]["fieldPath"] == "status.podIP" {
                command.env(name, address);
            } else if ["CODECO_LISTEN", "CODECO_HTTP", "CODECO_API"].contains(&name) {
                command.env(name, value.replace("$(CODECO_POD_IP)", address));
            }
        }
        let log = std::fs::File::create(self.folder.join(format!("{subcommand}.log"))).unwrap();
        command.args([subcommand, "--name", subcommand, "--state"]).arg(self.folder.join(subcommand));
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        command
    }

    /// Waits until the readiness probe succeeds at the pod's address.
    fn await_ready(&self, address: &str, port: u16) {
        let probe = format!(
            "exec 3<>/dev/tcp/{address}/{port} && printf 'GET /readyz HTTP/1.0\\r\\n\\r\\n' >&3 && head -1 <&3 | grep 200"
        );
        until(&format!("{address} is ready"), || self.shell(&probe));
    }

    fn await_agent_log(&self, wanted: &str) {
        until(&format!("the agent logs {wanted:?}"), || {
            let log = std::fs::read_to_string(self.folder.join("agent.log")).unwrap();
            if log.contains(wanted) { Ok(()) } else { Err(log) }
        });
    }
}

fn charts_run_on_ipv6_and_agents_follow_the_name_of_their_hub() {
    let folder = codeco_tests::folder("codeco-addresses-").unwrap();
    let network = Network::start(folder.path());
    let hub = Running(network.container("hub", "hub", HUB).spawn().unwrap());
    network.await_ready(HUB, 7301);
    let state = folder.path().join("hub");
    let import = format!(
        "$0 hub --state {} --print-access | $0 context import - --server https://[{HUB}]:7443",
        state.display()
    );
    network.shell(&import).unwrap();
    let token = network.shell("$0 token create --cluster edge --founds").unwrap();
    let start_agent = || {
        let mut agent = network.container("node-agent", "agent", AGENT);
        agent.args(["--hub", "hub.test:7300", "--runtime", "simulated"]).env("CODECO_JOIN", &token);
        agent.args(["--api", "0.0.0.0:7402", "--api-advertise", &format!("{AGENT}:7402")]);
        Running(agent.spawn().unwrap())
    };

    // The name does not exist yet when the agent starts.
    let agent = start_agent();
    network.await_agent_log("the name of a hub is not resolved");
    network.name_hub(HUB);
    network.await_ready(AGENT, 7401);
    drop(agent);

    network.name_hub(FORMER_HUB);
    let _agent = start_agent();
    network.await_agent_log(FORMER_HUB);
    network.name_hub(HUB);
    network.await_agent_log("connected peer=/hub");
    until("the hub sees the node", || network.shell("$0 get nodes | grep -w Ready"));

    // A context that is new has no list of agents yet, so its first command fetches one.
    network
        .shell("$0 token create --api operator --name laptop | $0 context add laptop && $0 get nodes")
        .unwrap();
    until("the agent has the token's key", || {
        let read = |name: &str| -> serde_json::Value {
            let bytes = std::fs::read(folder.path().join("agent").join(name)).unwrap_or_default();
            serde_json::from_slice(&bytes).unwrap_or_default()
        };
        let (plain, scoped) = (read("hub-tokens.json"), read("hub-tokens.scoped.json"));
        let laptop = plain["tokens"].as_array().into_iter().flatten().find(|token| token["name"] == "laptop");
        let key = laptop.and_then(|token| scoped["keys"].get(token["sha256"].as_str()?));
        key.map(drop).ok_or_else(|| format!("{plain} {scoped}"))
    });
    drop(hub);
    let manifest = folder.path().join("app.yaml");
    std::fs::write(&manifest, codeco_tests::app("web", 0, 1)).unwrap();
    network.shell(&format!("$0 apply -f {} --wait", manifest.display())).unwrap();

    // The returned hub is not the application's home, so a restart turns to the agent. A hub may order a deletion.
    let _hub = Running(network.container("hub", "hub", HUB).spawn().unwrap());
    network.await_ready(HUB, 7301);
    until("the hub lists the application", || network.shell("$0 get apps | grep -w web"));
    network.shell("$0 restart app/web && $0 delete app/web --wait").unwrap();
    let count = |member: &str, words: [&str; 2]| {
        let trail = std::fs::read_to_string(folder.path().join(member).join("audit/changes-000001.jsonl"));
        trail.unwrap().lines().filter(|line| words.iter().all(|word| line.contains(word))).count()
    };
    let person = "\"name\":\"laptop\"";
    assert_eq!(count("agent", [person, "POST /api/v1/apps"]), 2);
    assert_eq!(count("hub", [person, "DELETE /api/v1/apps/default/web"]), 1);
    assert_eq!(count("agent", ["\"via\":\"hub/", "app/default/web"]), 1);
}
