//! Debian's PostgreSQL and Redis run from their examples, while their own clients write to them. Both are on the
//! first node, so the two empty ones score better. Every node offers the folders of both claims.

mod server;
mod writer;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use codeco_console::local;
use codeco_protocol::api::{EventView, ReplicaView};
use codeco_tests::{DATABASES, Fleet, FleetShape, Lease, Story, never, story};
use rustix::process::{Pid, Signal, kill_process};

use crate::upgrade::{Member, Version, assert_runs, install};
use server::{FIRST_MEMORY, Memory, Product, Server};
use writer::Writer;

pub(crate) const STORIES: &[Story] =
    &[story!(postgresql_and_redis_lose_no_write_and_never_start_empty, members: 4).needs(&DATABASES)];

const SHAPE: FleetShape = FleetShape { clusters: 1, nodes: 3, lease: Lease::Long };
/// The node of the data, and its agent.
const DATA_NODE: &str = "edge-1/node-1";
const DATA_AGENT: usize = 0;
const OTHER_AGENTS: [usize; 2] = [1, 2];
const CHANGED_MEMORY: Memory = Memory::Megabytes(48);

fn signal(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), signal).unwrap();
}

struct Site {
    /// One for each server. They end before the fleet does.
    writers: Vec<Writer>,
    servers: [Server; 2],
    fleet: Fleet,
    began: Instant,
}

impl Site {
    /// Starts a fleet of the previous release, the databases and their clients.
    fn start() -> Self {
        let began = Instant::now();
        let servers = [Product::Postgresql, Product::Redis].map(Server::new);
        let fleet = Fleet::start_placed(SHAPE, false, |local| {
            install(local, Member::Hub, Version::Released);
            for agent in 0..local.agents().len() {
                install(local, Member::Agent(agent), Version::Released);
                local.omit_agent_option(agent, "--stop-workloads-on-exit");
                servers.iter().for_each(|server| server.prepare(&local.agents()[agent].state));
            }
        });
        let mut site = Self { writers: Vec::new(), servers, fleet: fleet.unwrap(), began };
        let others = OTHER_AGENTS.map(|agent| site.fleet.local.agents()[agent].full_name());
        others.iter().for_each(|node| drop(site.run(&["cordon", node])));
        site.until("the others are cordoned", || {
            let nodes = site.run(&["get", "nodes"]);
            if nodes.matches("Cordoned").count() == others.len() { Ok(()) } else { Err(nodes) }
        });
        site.apply(FIRST_MEMORY);
        site.await_ready(FIRST_MEMORY);
        others.iter().for_each(|node| drop(site.run(&["uncordon", node])));
        servers.into_iter().for_each(Server::create_table);
        site.writers.extend(servers.map(Writer::start));
        site
    }

    #[track_caller]
    fn run(&self, arguments: &[&str]) -> String {
        self.fleet.codeco(arguments).unwrap()
    }

    fn run_for_each(&self, verb: &str, options: &[&str]) {
        for server in self.servers {
            self.run(&[&[verb, &format!("app/{}", server.name())], options].concat());
        }
    }

    fn apply(&self, memory: Memory) {
        for server in self.servers {
            let file = self.fleet.write_manifest(server.name(), &server.manifest(memory)).unwrap();
            self.run(&["apply", "-f", &file]);
        }
    }

    /// Polls, and ends the story once a database has made a file on another node, as each does at its start.
    #[track_caller]
    fn until<T>(&self, what: &str, mut poll: impl FnMut() -> Result<T, String>) -> T {
        let found = self.fleet.until(what, |fleet| {
            let states = OTHER_AGENTS.map(|agent| &fleet.local.agents()[agent].state);
            let claims = states.into_iter().flat_map(|state| self.servers.map(|server| server.claim(state)));
            never("a start on an empty folder", claims.flat_map(|claim| claim.read_dir().unwrap()));
            poll()
        });
        found.unwrap()
    }

    /// Waits until each database has one row, and both are as wanted.
    #[track_caller]
    fn await_replicas(&self, what: &str, is_wanted: impl Fn(&ReplicaView) -> bool) -> Vec<ReplicaView> {
        self.until(what, || {
            let replicas = self.fleet.replicas().map_err(|error| error.to_string())?;
            let are_wanted = replicas.len() == self.servers.len() && replicas.iter().all(&is_wanted);
            if are_wanted { Ok(replicas) } else { Err(format!("{replicas:#?}")) }
        })
    }

    /// Waits until both servers run with `memory` and are reported as ready. Returns their processes.
    fn await_ready(&self, memory: Memory) -> BTreeSet<u32> {
        for server in self.servers {
            self.until(&format!("{} runs with {memory:?}", server.name()), || {
                let found = server.memory()?;
                if found == memory { Ok(()) } else { Err(format!("{found:?}")) }
            });
        }
        let runs = |pid: u32| Path::new(&format!("/proc/{pid}")).exists();
        let ready = self.await_replicas("both are ready", |row| row.ready && row.pid.is_some_and(runs));
        ready.iter().filter_map(|row| row.pid).collect()
    }

    /// Waits until both servers take writes again, and checks that they have all earlier ones. Returns their
    /// processes.
    fn check_after(&self, step: &str, memory: Memory) -> BTreeSet<u32> {
        let processes = self.await_ready(memory);
        for (server, writer) in self.servers.into_iter().zip(&self.writers) {
            let name = server.name();
            let count_before = writer.acknowledged().len();
            let acknowledged = self.until(&format!("{name} takes a write after {step}"), || {
                Some(writer.acknowledged()).filter(|all| all.len() > count_before).ok_or_else(String::new)
            });
            let stored = self.until(&format!("{name} lists its writes"), || server.stored_writes());
            let lost = acknowledged.iter().filter(|number| !stored.contains(number));
            never(&format!("{name} has lost acknowledged writes in {step}"), lost);
            println!(
                "{:.0?}: after {step}, {name} has all {} writes",
                self.began.elapsed(),
                acknowledged.len()
            );
        }
        processes
    }

    /// Upgrades the members as a package does. The data's agent is the first lead, so it goes last.
    fn upgrade(&mut self) {
        let local = &mut self.fleet.local;
        install(local, Member::Hub, Version::Today);
        local.kill_hub();
        local.start_hub().unwrap();
        local.wait_hub().unwrap();
        for agent in OTHER_AGENTS.into_iter().chain([DATA_AGENT]) {
            install(local, Member::Agent(agent), Version::Today);
            signal(local.agents()[agent].pid().unwrap(), Signal::TERM);
            codeco_tests::until("the agent has stopped", || local.reap().pop().ok_or_else(String::new))
                .unwrap();
            local.start_agent(agent).unwrap();
            local.wait_agent(agent).unwrap();
            assert_runs(local, Member::Agent(agent), Version::Today);
        }
    }

    /// Kills the node's agent and guard, and with them its copies.
    fn cut_power(&mut self) {
        let state = self.fleet.local.agents()[DATA_AGENT].state.join("guard");
        let is_its_guard = |pid: &u32| {
            let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            line.contains(state.to_str().unwrap())
        };
        let guard = self.fleet.guards().into_iter().find(is_its_guard).expect("the node has a guard");
        self.fleet.local.kill_agent(DATA_AGENT);
        signal(guard, Signal::KILL);
    }

    /// Waits until the fleet has given up both copies, and says everywhere that they wait for their data.
    fn await_waiting(&self) {
        for name in self.servers.map(Server::name) {
            let sample =
                format!("codeco_app_replicas_awaiting_data{{app_namespace=\"default\",app=\"{name}\"}} 1");
            self.until(&sample, || {
                let (_, metrics) = local::get(self.fleet.local.hub_http(), "/metrics").unwrap();
                if metrics.contains(&sample) { Ok(()) } else { Err(format!("{:#?}", self.fleet.replicas())) }
            });
            let explanation = self.run(&["explain", &format!("app/{name}")]);
            let wait = format!("it waits for its data (claim {name}) on node node-1");
            assert!(explanation.contains(&wait), "{explanation}");
        }
        assert!(self.servers.iter().all(|server| server.memory().is_err()), "a server still answers");
    }

    /// Waits until `codeco` prints `text` about each database, whose name stands for `NAME`.
    #[track_caller]
    fn await_output(&self, arguments: &[&str], text: &str) {
        self.until(text, || {
            let output = self.fleet.codeco(arguments).map_err(|error| error.to_string())?;
            let is_named = |server: &Server| output.contains(&text.replace("NAME", server.name()));
            if self.servers.iter().all(is_named) { Ok(()) } else { Err(output) }
        });
    }
}

fn postgresql_and_redis_lose_no_write_and_never_start_empty() {
    let mut site = Site::start();
    let first = site.check_after("the first start", FIRST_MEMORY);

    site.upgrade();
    site.await_output(&["rebalance", "edge-1"], "claim NAME");
    site.await_output(&["describe", "node/edge-1/node-2"], "default/NAME");
    assert_eq!(site.check_after("the upgrade", FIRST_MEMORY), first, "the upgrade has replaced a copy");

    // The node stays off until the others could have taken its replicas.
    site.cut_power();
    site.await_waiting();
    site.fleet.local.start_agent(DATA_AGENT).unwrap();
    site.check_after("a reboot", FIRST_MEMORY);

    site.apply(CHANGED_MEMORY);
    site.check_after("a change", CHANGED_MEMORY);
    site.await_output(&["explain", "app/redis"], "the others: its data is on node node-1");

    site.apply(Memory::Invalid);
    site.await_replicas("the bad version fails", |row| !row.ready && row.restarts > 0);
    site.run_for_each("rollback", &[]);
    let rolled_back = site.check_after("a rollback", CHANGED_MEMORY);

    site.run_for_each("restart", &["--wait"]);
    assert!(site.check_after("a restart", CHANGED_MEMORY).is_disjoint(&rolled_back));

    let drained = site.run(&["drain", DATA_NODE, "-o", "json"]);
    for name in site.servers.map(Server::name) {
        assert!(drained.contains(&format!("(claim {name}): it stops until `codeco uncordon`")), "{drained}");
    }
    site.await_waiting();
    site.run(&["uncordon", DATA_NODE]);
    site.check_after("a drain", CHANGED_MEMORY);

    // PostgreSQL is killed if it gets another signal than its own, because its client stays connected.
    let events: Vec<EventView> = site.fleet.get("events").unwrap();
    let is_harm = |event: &&EventView| ["Killed", "DataLeftBehind"].contains(&event.reason.as_str());
    assert_eq!(events.iter().find(is_harm), None);
    site.writers.clear();
    assert_eq!(site.fleet.stop().unwrap(), Vec::<String>::new());
}
