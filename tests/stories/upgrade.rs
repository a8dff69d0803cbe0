//! A working fleet of the previous release is upgraded member by member, and rolled back the same way.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use codeco_console::local::{self, LocalAgent, LocalFleet};
use codeco_protocol::api::{ClusterView, List, ModelState, ModelView};
use codeco_tests::{
    CODECO_OF_0_3_0, FENCED, Fleet, FleetShape, Lease, RELEASE_0_3_0, Story, Watch, host, never, program,
    story,
};
use serde_json::{Value, json};

pub(crate) const STORIES: &[Story] =
    &[story!(fleet_of_9a2661a_is_upgraded_and_rolled_back_member_by_member, members: 7)
        .needs(&RELEASE_0_3_0)];

const SHAPE: FleetShape = FleetShape { clusters: 2, nodes: 3, lease: Lease::Long };
const AGENTS: usize = 6;
/// Carbon intensity of every node, in g/kWh.
const INTENSITY: u16 = 319;
/// The application whose replicas must run undisturbed: one on each node, a fenced one, and a channel's ends.
const STEADY: &str = "steady";
const STEADY_REPLICAS: usize = AGENTS + 3;

/// Answers each connection and each datagram on the port that is its first argument. The second is an address of the
/// story's network: 0.2.0 sends datagrams only to its agent's address, and that changes.
const SERVER: &str = "
import contextlib, socket, sys, threading
def echo(datagrams):
    while True:
        datagrams.sendto(*datagrams.recvfrom(4000))
for host in (sys.argv[2].rpartition('.')[0] + '.%d' % last for last in range(1, 255)):
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    datagrams.bind((host, int(sys.argv[1])))
    threading.Thread(target=echo, args=[datagrams], daemon=True).start()
server = socket.create_server(('127.0.0.1', int(sys.argv[1])))
while True:
    with server.accept()[0] as caller, contextlib.suppress(ConnectionError):
        caller.sendall(b'.')
";

/// Has a long datagram echoed and then calls, both through its channel. Appends each answer to the file that is its argument.
const CLIENT: &str = "
import os, socket, sys, time
address = os.environ['SERVER_CHANNEL_HOST'], int(os.environ['SERVER_CHANNEL_PORT'])
while True:
    time.sleep(0.2)
    try:
        with socket.socket(type=socket.SOCK_DGRAM) as datagrams:
            datagrams.settimeout(5)
            datagrams.sendto(b'?' * 3000, address)
            assert datagrams.recv(4000) == b'?' * 3000
        with socket.create_connection(address, 5) as server, open(sys.argv[1], 'ab') as answers:
            answers.write(server.recv(1))
    except OSError as error:
        print(error, flush=True)
";

#[derive(Debug, Clone, Copy)]
pub(crate) enum Version {
    Released,
    Today,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Member {
    Hub,
    Agent(usize),
}

/// Makes a member run `version` from its next start on.
pub(crate) fn install(local: &mut LocalFleet, member: Member, version: Version) {
    let launcher: Vec<OsString> = match version {
        // The shell drops today's program from the command line, and passes the rest to the released one.
        Version::Released => {
            vec!["sh".into(), "-c".into(), r#"shift; exec "$0" "$@""#.into(), CODECO_OF_0_3_0.path().into()]
        }
        Version::Today => Vec::new(),
    };
    match member {
        Member::Hub => local.set_hub_launcher(launcher),
        Member::Agent(agent) => local.set_agent_launcher(agent, launcher, host()),
    }
}

fn restart(local: &mut LocalFleet, member: Member) {
    match member {
        Member::Hub => {
            local.kill_hub();
            local.start_hub().unwrap();
            local.wait_hub().unwrap();
        }
        // Agents of a test fleet stop their replicas when they exit in order, which installed ones do not.
        Member::Agent(agent) => {
            local.kill_agent(agent);
            local.start_agent(agent).unwrap();
            local.wait_agent(agent).unwrap();
        }
    }
}

pub(crate) fn assert_runs(local: &LocalFleet, member: Member, version: Version) {
    let pid = match member {
        Member::Hub => local.hub_pid(),
        Member::Agent(agent) => local.agents()[agent].pid(),
    };
    let expected = match version {
        Version::Released => CODECO_OF_0_3_0.path(),
        Version::Today => PathBuf::from(program()),
    };
    let running = std::fs::read_link(format!("/proc/{}/exe", pid.unwrap())).unwrap();
    assert_eq!(running, expected.canonicalize().unwrap(), "{member:?}");
}

fn members() -> impl Iterator<Item = Member> {
    std::iter::once(Member::Hub).chain((0..AGENTS).map(Member::Agent))
}

fn service(name: &str, command: &[&str]) -> Value {
    let container = json!({ "name": "main", "command": command });
    json!({ "serviceName": name, "podspec": { "containers": [container], "terminationGracePeriodSeconds": 1 } })
}

fn apply(fleet: &Fleet, name: &str, services: &[Value], placement: &Value) {
    let manifest = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": name },
        "spec": { "codecoapp-msspec": services, "placement": placement },
    });
    let file = fleet.write_manifest(name, &manifest.to_string()).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
}

/// The work of the fleet, and the files in which it shows.
struct Work {
    /// Grows by a byte with each answer that has come through the channel.
    answers: PathBuf,
    /// Grows with each run of the scheduled job.
    runs: PathBuf,
    /// Gets a file from each copy of the application that changes at every step.
    marks: PathBuf,
}

impl Work {
    fn start(fleet: &Fleet) -> Self {
        let work = Self {
            answers: fleet.state().join("answers"),
            runs: fleet.state().join("runs"),
            marks: fleet.state().join("marks"),
        };
        std::fs::create_dir(&work.marks).unwrap();

        let port = local::free_address().unwrap().port();
        let host = fleet.local.agents()[0].udp().ip().to_string();
        let mut client = service("client", &["python3", "-c", CLIENT, work.answers.to_str().unwrap()]);
        client["serviceChannels"] =
            json!([{ "channelName": "calls", "otherService": { "serviceName": "server", "port": port } }]);
        let services = [
            client,
            service("server", &["python3", "-c", SERVER, &port.to_string(), &host]),
            service("sensor", &["sleep", "3600"]),
            service(FENCED, &["sleep", "3600"]),
        ];
        let placement = json!({ "services": {
            "client": { "clusterSelector": { "site": "edge-1" } },
            "server": { "clusterSelector": { "site": "edge-2" } },
            "sensor": { "each": "node" },
            FENCED: { "partitionPolicy": "fence" },
        } });
        apply(fleet, STEADY, &services, &placement);

        let mut job = service("job", &["sh", "-c", r#"echo >> "$0""#, work.runs.to_str().unwrap()]);
        job["podspec"]["restartPolicy"] = "Never".into();
        apply(fleet, "scheduled", &[job], &json!({ "schedule": "@every 2s" }));
        work
    }

    /// Waits until a new version of an application has started in each cluster, with that cluster's value.
    fn await_rollout(&self, fleet: &Fleet, step: usize) {
        let script = format!(r#"touch "$0/{step}-$PLACE"; exec sleep 3600"#);
        let marker = service("marker", &["sh", "-c", &script, self.marks.to_str().unwrap()]);
        let values = json!({ "edge-1": { "PLACE": "east" }, "edge-2": { "PLACE": "west" } });
        apply(fleet, "changing", &[marker], &json!({ "each": "cluster", "values": values }));
        for place in ["east", "west"] {
            let mark = self.marks.join(format!("{step}-{place}"));
            let started = |_: &Fleet| std::fs::metadata(&mark).map_err(|error| error.to_string());
            fleet.until(&format!("version {step} runs in the {place}"), started).unwrap();
        }
    }

    fn await_progress(&self, fleet: &Fleet, step: usize) {
        self.await_rollout(fleet, step);
        await_growth(fleet, "the channel carries a call", &self.answers);
        await_growth(fleet, "the scheduled job runs", &self.runs);
    }
}

fn await_growth(fleet: &Fleet, what: &str, file: &Path) {
    let size = || std::fs::metadata(file).map_or(0, |metadata| metadata.len());
    let before = size();
    fleet.until(what, |_| if size() > before { Ok(()) } else { Err(format!("{before} bytes")) }).unwrap();
}

/// Waits until all steady replicas are ready, and returns each with its node, token and process.
fn steady_copies(fleet: &Fleet) -> BTreeSet<String> {
    let copies = fleet.until("the steady replicas are ready", |fleet| {
        let mut replicas = fleet.replicas().map_err(|error| error.to_string())?;
        replicas.retain(|replica| replica.app.as_str() == STEADY);
        let ready = replicas.iter().filter(|replica| replica.ready && replica.pid.is_some()).count();
        if ready == STEADY_REPLICAS { Ok(replicas) } else { Err(format!("{replicas:#?}")) }
    });
    let copies = copies.unwrap().into_iter();
    copies
        .map(|it| format!("{}-{} {:?} {:?} {:?}", it.service, it.index, it.node, it.token, it.pid))
        .collect()
}

/// Sets rules that forbid nothing, so that members gossip their version.
fn set_rules(fleet: &Fleet) {
    let rules = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "FleetRules",
        "namespaces": [{ "names": ["default"], "clusters": ["*"], "podSecurity": "privileged" }],
    });
    fleet
        .codeco(&["rules", "apply", "-f", &fleet.write_manifest("rules", &rules.to_string()).unwrap()])
        .unwrap();
}

/// Waits until hub and agents have read those facts of each other that 0.2.0 packs into other kinds.
fn await_facts(fleet: &Fleet) {
    let understood = fleet.until("hub and agents understand each other's facts", |fleet| {
        let at_hub = |arguments: &[&str]| fleet.codeco_at_hub(arguments).map_err(|error| error.to_string());
        let rules: Value = serde_json::from_str(&at_hub(&["rules", "show", "-o", "json"])?).unwrap();
        assert_eq!(rules["lagging"], json!([]));
        let clusters: List<ClusterView> =
            serde_json::from_str(&at_hub(&["get", "clusters", "-o", "json"])?).unwrap();
        for cluster in &clusters.items {
            assert_eq!(cluster.carbon_intensity, Some(INTENSITY), "{cluster:?}");
            assert_eq!(cluster.energy.as_ref().map(|energy| energy.nodes_unknown), Some(0), "{cluster:?}");
        }
        let models =
            fleet.codeco_at(0, &["get", "models", "-o", "json"]).map_err(|error| error.to_string())?;
        let models: List<ModelView> = serde_json::from_str(&models).unwrap();
        assert!(models.items.iter().any(|model| model.state == ModelState::Learner), "{models:?}");
        Ok(())
    });
    understood.unwrap();
}

/// The counters of messages that a member could not decode, or whose signature it has found wrong.
fn unreadable_messages(local: &LocalFleet) -> Vec<String> {
    let is_unreadable = |line: &&str| {
        line.starts_with("codeco_transport_refusals_total")
            && ["forged", "malformed"].iter().any(|reason| line.contains(reason))
            && !line.ends_with(" 0.0")
    };
    let mut found = Vec::new();
    for address in local.agents().iter().map(LocalAgent::http).chain([local.hub_http()]) {
        let (_, metrics) = local::get(address, "/metrics").unwrap();
        found.extend(metrics.lines().filter(is_unreadable).map(|line| format!("{address}: {line}")));
    }
    found
}

fn fleet_of_9a2661a_is_upgraded_and_rolled_back_member_by_member() {
    let mut fleet = Fleet::start_placed(SHAPE, false, |local| {
        members().for_each(|member| install(local, member, Version::Released));
        for agent in 0..AGENTS {
            local.add_agent_args(agent, ["--carbon-intensity".to_owned(), INTENSITY.to_string()]);
        }
    })
    .unwrap();
    members().for_each(|member| assert_runs(&fleet.local, member, Version::Released));
    let watch = Watch::start(fleet.state());
    set_rules(&fleet);
    let work = Work::start(&fleet);
    let copies = steady_copies(&fleet);
    work.await_progress(&fleet, 0);

    // The hub goes first both ways, so that each version of it meets each version of the agents.
    let upgrade = members().map(|member| (member, Version::Today));
    let rollback = members().map(|member| (member, Version::Released));
    for (step, (member, version)) in (1..).zip(upgrade.chain(rollback)) {
        println!("step {step}: {member:?} changes to {version:?}");
        install(&mut fleet.local, member, version);
        restart(&mut fleet.local, member);
        assert_runs(&fleet.local, member, version);
        work.await_progress(&fleet, step);
        assert_eq!(steady_copies(&fleet), copies, "step {step} has restarted a replica");
        if matches!(member, Member::Hub) {
            await_facts(&fleet);
        }
        never("a member cannot read another's message", unreadable_messages(&fleet.local));
    }

    let report = watch.end();
    assert!(report.seen > 0, "a watch that sees nothing proves nothing");
    never("two copies of a fence replica", &report.doubles);
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}
