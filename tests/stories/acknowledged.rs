//! Generated applies and deletes amid kills and partitions, judged from outside: once the faults end, the last
//! acknowledged request is what runs, and an application that is reported ready has its processes.

use std::time::{Duration, Instant};

use codeco_protocol::api::{AppPhase, load_manifests};
use codeco_tests::{Fleet, FleetShape, Lease, Story, never, processes_mentioning, story};

pub(crate) const STORIES: &[Story] = &[
    story!(last_acknowledged_request_runs_after_each_kind_of_fault, members: 5),
    story!(agent_creates_no_second_application_under_a_name_that_it_shows, members: 7),
    story!(agent_with_an_outdated_view_of_the_home_creates_no_second_application, members: 5),
    story!(first_home_meets_the_second_adopter, members: 5),
    story!(scale_undoes_no_apply_that_comes_between_its_read_and_its_write, members: 3),
    story!(long_last_acknowledged_request_runs_through_thirty_minutes_of_faults, members: 5),
];

/// Long enough for a standby to adopt, and for requests to reach both homes.
const FAULT_DURATION: Duration = Duration::from_secs(25);

#[derive(Debug, Clone, Copy)]
enum Fault {
    Partition,
    DeadHub,
    DeadAgent,
}

const FAULTS: [Fault; 3] = [Fault::Partition, Fault::DeadHub, Fault::DeadAgent];

/// The version of each process of an application. A deleted one has none.
type Versions = Vec<u32>;

struct User {
    fleet: Fleet,
    agents: usize,
    rng: fastrand::Rng,
    /// The last version that was requested.
    version: u32,
    app: String,
    adopt_after: &'static str,
    /// The outcome of the last acknowledged request, and of those that have failed since and may still take effect.
    allowed: Vec<Versions>,
}

impl User {
    fn new(clusters: u32) -> Self {
        let seed = std::env::var("CODECO_TEST_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
        println!("seed {seed}; another one: CODECO_TEST_SEED=N");
        let fleet = Fleet::start_with(FleetShape { clusters, nodes: 2, lease: Lease::Short }, true).unwrap();
        std::fs::write(fleet.state().join("server.sh"), "trap exit TERM\nsleep 3600 & wait\n").unwrap();
        let agents = 2 * clusters as usize;
        for agent in 0..agents {
            let list = |fleet: &Fleet| fleet.codeco_at(agent, &["get", "apps"]).map_err(|e| e.to_string());
            fleet.until("the agent knows the user's token", list).unwrap();
        }
        Self {
            fleet,
            agents,
            rng: fastrand::Rng::with_seed(seed),
            version: 0,
            app: String::new(),
            adopt_after: "3s",
            allowed: vec![],
        }
    }

    fn server(&self) -> String {
        self.fleet.state().join("server.sh").display().to_string()
    }

    /// Runs a command at an agent, or at the hub if `member` is past the agents.
    fn run_at(&self, member: usize, arguments: &[&str]) -> Result<String, String> {
        let outcome = if member < self.agents {
            self.fleet.codeco_at(member, arguments)
        } else {
            self.fleet.codeco_at_hub(arguments)
        };
        outcome.map_err(|error| error.to_string())
    }

    fn request(&mut self, member: usize, arguments: &[&str], outcome: Versions) -> bool {
        let answer = self.run_at(member, arguments);
        println!("{} {outcome:?} at member {member}, acknowledged: {}", arguments[0], answer.is_ok());
        match &answer {
            Ok(_) => self.allowed = vec![outcome],
            Err(error) if ["[app-elsewhere]", "[app-deleting]"].iter().any(|code| error.contains(code)) => {}
            Err(_) => self.allowed.push(outcome),
        }
        answer.is_ok()
    }

    /// Returns `true` if the member has acknowledged the new version.
    fn apply(&mut self, member: usize) -> bool {
        self.version += 1;
        let (app, server, version) = (&self.app, self.server(), self.version);
        let (adopt_after, replicas) = (self.adopt_after, self.rng.usize(1..=3));
        let rollout = if self.rng.bool() { "waves: [1], soak: 1s" } else { "" };
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: {app}}}
spec:
  codecoapp-msspec:
    - serviceName: main
      podspec:
        terminationGracePeriodSeconds: 1
        containers: [{{name: main, command: [sh, {server}, '{version}'], resources: {{requests: {{cpu: 10m}}}}}}]
  placement: {{replicas: {replicas}, adoptAfter: {adopt_after}, rollout: {{{rollout}}}}}
"
        );
        let file = self.fleet.write_manifest("app", &text).unwrap();
        self.request(member, &["apply", "-f", &file, "--timeout", "5s"], vec![version; replicas])
    }

    /// Makes requests at random members for the length of a fault.
    fn work(&mut self) {
        let began = Instant::now();
        while began.elapsed() < FAULT_DURATION {
            let member = self.rng.usize(..=self.agents);
            let app = format!("app/{}", self.app);
            // A member that does not know the application would create another one of that name.
            if self.run_at(member, &["get", &app]).is_ok() {
                if self.rng.u8(..20) == 0 {
                    self.request(member, &["delete", &app], vec![]);
                } else {
                    self.apply(member);
                }
            }
            std::thread::sleep(Duration::from_millis(self.rng.u64(..2_000)));
        }
    }

    /// Waits until the fleet reports the processes that really run, and those follow an allowed request.
    fn settle(&mut self) {
        let server = self.server();
        let running = self.fleet.until("the last acknowledged request runs", |fleet| {
            let version_of =
                |command: &str| command.split(&server).nth(1)?.trim_matches([' ', '\0']).parse().ok();
            let running: Versions =
                processes_mentioning(&server).iter().filter_map(|(_, it)| version_of(it)).collect();
            if !self.allowed.contains(&running) {
                return Err(format!("{running:?} runs, and not one of {:?}", self.allowed));
            }
            let apps = fleet.apps().map_err(|error| error.to_string())?;
            match &apps[..] {
                [] if running.is_empty() => Ok(running),
                [app] if app.phase == AppPhase::Running && app.replicas_ready as usize == running.len() => {
                    Ok(running)
                }
                _ => Err(format!("{running:?} runs, and the fleet reports {apps:#?}")),
            }
        });
        // A rerun would make other requests at other moments, so passing it would prove nothing.
        never("an acknowledged request is not in force", running.as_ref().err());
        println!("settled on {running:?}");
    }

    /// Waits until exactly one of `members` accepts an apply, and returns that one.
    fn await_only_home(&mut self, members: &[usize]) -> usize {
        let began = Instant::now();
        loop {
            let homes: Vec<_> = members.iter().copied().filter(|member| self.apply(*member)).collect();
            if let [home] = homes[..] {
                return home;
            }
            assert!(began.elapsed() < Duration::from_mins(2), "members {homes:?} accept applies");
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    fn live_through(&mut self, fault: Fault) {
        if self.fleet.apps().unwrap().is_empty() {
            self.app = format!("app-{}", self.version);
            self.apply(self.agents);
            self.settle();
        }
        println!("{fault:?}");
        match fault {
            Fault::Partition => {
                self.await_all_nodes();
                let cluster = format!("cluster/edge-{}", self.rng.u8(1..=2));
                let span = format!("{}s", FAULT_DURATION.as_secs());
                self.fleet.codeco(&["fault", "partition", &cluster, "--for", &span]).unwrap();
                self.work();
            }
            Fault::DeadHub => {
                self.fleet.local.kill_hub();
                self.work();
                self.fleet.local.start_hub().unwrap();
                self.fleet.local.wait_hub().unwrap();
                self.fleet.write_context().unwrap();
            }
            Fault::DeadAgent => {
                let agent = self.rng.usize(..self.agents);
                self.fleet.local.kill_agent(agent);
                self.work();
                self.fleet.local.start_agent(agent).unwrap();
                self.fleet.local.wait_agent(agent).unwrap();
            }
        }
        self.await_one_home();
        self.settle();
    }

    /// The hub delivers a network fault, and may have restarted a moment ago.
    fn await_all_nodes(&self) {
        let connected = self.fleet.until("every node is ready", |fleet| {
            let nodes = fleet.nodes().map_err(|error| error.to_string())?;
            let ready = nodes.iter().filter(|node| node.ready).count();
            if ready == self.agents { Ok(()) } else { Err(format!("{ready} are ready")) }
        });
        connected.unwrap();
    }

    /// A second home could still undo the request, so nothing counts until it has stepped down.
    fn await_one_home(&self) {
        let agreed = self.fleet.until("at most one member is the home", |_| {
            let mut homes = Vec::new();
            for member in 0..=self.agents {
                let list: serde_json::Value =
                    serde_json::from_str(&self.run_at(member, &["get", "apps", "-o", "json"])?).unwrap();
                // Only the home itself leaves this field out.
                if list["items"].as_array().unwrap().iter().any(|app| app["home"].is_null()) {
                    homes.push(member);
                }
            }
            if homes.len() <= 1 { Ok(()) } else { Err(format!("{homes:?}")) }
        });
        never("two homes remain", agreed.err());
    }
}

fn last_acknowledged_request_runs_after_each_kind_of_fault() {
    for fault in FAULTS {
        User::new(2).live_through(fault);
    }
}

fn long_last_acknowledged_request_runs_through_thirty_minutes_of_faults() {
    let (mut user, began) = (User::new(2), Instant::now());
    while began.elapsed() < Duration::from_mins(30) {
        let fault = user.rng.choice(FAULTS).unwrap();
        user.live_through(fault);
    }
}

fn agent_creates_no_second_application_under_a_name_that_it_shows() {
    let mut user = User::new(3);
    let home = 5;
    user.app = "till".to_owned();
    user.apply(home);
    user.settle();
    let accepted = user.allowed.clone();

    user.fleet.local.kill_hub();
    for member in 0..home {
        user.fleet.until("the agent shows it", |_| user.run_at(member, &["get", "app/till"])).unwrap();
        user.apply(member);
        assert_eq!(user.allowed, accepted, "at member {member}");
    }
}

fn agent_with_an_outdated_view_of_the_home_creates_no_second_application() {
    let mut user = User::new(2);
    let (agent, home) = (1, 2);
    user.adopt_after = "1h";
    // An application of its own makes the agent connect to the other cluster.
    user.app = "earlier".to_owned();
    user.apply(agent);
    user.settle();
    assert!(user.request(agent, &["delete", "app/earlier"], vec![]));
    user.settle();

    let partition = "fault partition cluster/edge-2 --from edge-1/node-1 --from edge-1/node-2 --for 10m";
    user.fleet.codeco(&Vec::from_iter(partition.split(' '))).unwrap();
    let lost_home = user.fleet.until("the agent has lost the future home", |fleet| {
        let log = std::fs::read_to_string(fleet.state().join("logs/edge-1-node-2.log")).unwrap();
        if log.contains(r#""MemberChanged" object=member/edge-2/node-1"#) { Ok(()) } else { Err(log) }
    });
    lost_home.unwrap();
    user.app = "till".to_owned();
    assert!(user.apply(home));
    let accepted = user.allowed.clone();
    let backed_up = user.fleet.until("both reachable members have a backup", |_| {
        let app = user.run_at(home, &["get", "app/till", "-o", "json"])?;
        if serde_json::from_str::<serde_json::Value>(&app).unwrap()["durableOn"] == 3 {
            Ok(())
        } else {
            Err(app)
        }
    });
    backed_up.unwrap();

    // From now on only the hub's gossip can tell the agent of the application.
    user.fleet.local.kill_agent(home);
    user.fleet.local.kill_agent(home + 1);
    let get = |user: &User| user.run_at(agent, &["get", "app/till"]);
    user.fleet.until("the agent shows the hub's backup", |_| get(&user)).unwrap();

    user.fleet.local.kill_hub();
    let unlisted = user.fleet.until("the agent shows nothing", |_| match get(&user) {
        Err(error) if error.contains("[not-found]") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    unlisted.unwrap();
    user.apply(agent);
    assert_eq!(user.allowed, accepted);
}

fn first_home_meets_the_second_adopter() {
    let mut user = User::new(2);
    let hub = user.agents;
    user.app = "till".to_owned();
    user.apply(hub);
    user.settle();

    let agents = Vec::from_iter(0..user.agents);
    user.fleet.local.kill_hub();
    let first = user.await_only_home(&agents);
    user.fleet.local.kill_agent(first);
    user.await_only_home(&Vec::from_iter(agents.iter().copied().filter(|agent| *agent != first)));
    user.fleet.local.start_agent(first).unwrap();
    user.fleet.local.wait_agent(first).unwrap();
    user.await_only_home(&agents);

    user.fleet.local.start_hub().unwrap();
    user.fleet.local.wait_hub().unwrap();
    user.fleet.write_context().unwrap();
    user.await_only_home(&Vec::from_iter(0..=hub));
    user.settle();
}

fn scale_undoes_no_apply_that_comes_between_its_read_and_its_write() {
    let mut user = User::new(1);
    user.app = "app".to_owned();
    let hub = user.agents;
    assert!(user.apply(hub));
    let mut refusals = 0;
    for _ in 0..30 {
        let scale = || user.fleet.spawn_codeco(&["scale", "app/app", "--replicas", "4"]).unwrap();
        let others = [scale(), scale(), scale()];
        assert!(user.apply(hub));
        for other in others {
            let output = other.wait_with_output().unwrap();
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success() || error.contains("[app-changed]"), "{error}");
            refusals += usize::from(!output.status.success());
        }
        let manifest = user.fleet.codeco(&["get", "app/app", "-o", "manifest"]).unwrap();
        let command =
            &load_manifests("stored", &manifest).unwrap()[0].spec.services[0].pod_spec.containers[0].command;
        never("scale has undone an apply", (command[2] != user.version.to_string()).then_some(&manifest));
    }
    println!("{refusals} requests were refused");
}
