//! The simulator's generated operations and its black-box oracle, against real processes amid kills and partitions.
//! Once a fault ends, the last acknowledged request is in force, and an application that is reported healthy has the
//! processes that its manifest asks for.

use std::time::{Duration, Instant};

use codeco_protocol::api::{
    AppHealth, CodecoApp, Each, EventView, Partition, Placement, PlacementRules, Problem, StatusReason, Wave,
    load_manifests,
};
use codeco_protocol::ids::AppUid;
use codeco_simulations::{Acknowledged, Answer, Focus, Generator, Order, Request};
use codeco_tests::{Fleet, FleetShape, Lease, Story, never, processes_mentioning, story};
use serde_json::{Value, json};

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

/// The oracle's key for the one application that exists at a time.
const APP: AppUid = AppUid(1);

/// Stands in for the generator's images. The arguments are the service and the image. Half of the bad versions crash
/// only after they have become ready.
const SERVER: &str = "case $2 in broken:*[02468]) sleep 2; exit 1;; broken:*) exit 1;; esac
trap exit TERM
sleep 3600 & wait
";

/// The end that a check of a fleet without faults accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expected {
    Healthy,
    /// A bad version is in place, or a fault has stopped a rollout. The fleet must say so.
    HealthyOrReported,
}

struct User {
    fleet: Fleet,
    agents: usize,
    rng: fastrand::Rng,
    /// The last version that was requested.
    version: u32,
    app: String,
    adopt_after: &'static str,
    /// The generated manifests of the application, the latest last.
    drafts: Vec<CodecoApp>,
    requests: Acknowledged,
}

fn parse(manifest: &str) -> CodecoApp {
    load_manifests("manifest", manifest).unwrap().remove(0)
}

fn rules_of(manifest: &CodecoApp, service: &str) -> PlacementRules {
    manifest.spec.placement.as_ref().map_or_default(|placement| placement.rules_for(service))
}

fn has_fence(manifest: &CodecoApp) -> bool {
    let mut services = manifest.spec.services.iter();
    services.any(|it| rules_of(manifest, &it.service_name).partition_policy == Some(Partition::Fence))
}

impl User {
    fn new(clusters: u32) -> Self {
        let seed = std::env::var("CODECO_TEST_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
        println!("seed {seed}; another one: CODECO_TEST_SEED=N");
        let fleet = Fleet::start_with(FleetShape { clusters, nodes: 2, lease: Lease::Short }, true).unwrap();
        std::fs::write(fleet.state().join("server.sh"), SERVER).unwrap();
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
            drafts: vec![],
            requests: Acknowledged::default(),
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

    /// Returns the answer to a request, or `None` if it was refused.
    fn request(&mut self, member: usize, arguments: &[&str], request: Request) -> Option<Answer> {
        let result = self.run_at(member, arguments);
        println!("{request:?} at member {member}: {result:?}");
        let answer = match result {
            // An outdated home may have this manifest already, and then has nothing to put in force.
            Ok(output) if output.contains(" unchanged") => Answer::Missing,
            Ok(_) => Answer::Acknowledged,
            Err(error) if ["[app-elsewhere]", "[app-deleting]"].iter().any(|code| error.contains(code)) => {
                return None;
            }
            Err(_) => Answer::Missing,
        };
        self.requests.note_request(APP, member, request, answer);
        Some(answer)
    }

    /// Applies an application whose services run the given images.
    fn submit(&mut self, member: usize, images: &[(&str, &str)], placement: &Value) -> Option<Answer> {
        let service = |(name, image): &(&str, &str)| {
            let container = json!({
                "name": "main", "command": ["sh", self.server(), name, image], "resources": {"requests": {"cpu": "10m"}},
            });
            json!({"serviceName": name, "podspec": {"terminationGracePeriodSeconds": 1, "containers": [container]}})
        };
        let manifest_json = json!({
            "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": self.app},
            "spec": {"codecoapp-msspec": Vec::from_iter(images.iter().map(service)), "placement": placement},
        })
        .to_string();
        // A generated edit may break a rule, as a user's may.
        load_manifests("app.json", &manifest_json).ok()?;
        let file = self.fleet.write_manifest("app", &manifest_json).unwrap();
        self.request(member, &["apply", "-f", &file, "--timeout", "5s"], Request::Apply { manifest_json })
    }

    /// Applies a new version of a plain server.
    fn apply(&mut self, member: usize) -> Option<Answer> {
        self.version += 1;
        let placement = json!({"replicas": self.rng.usize(1..=3), "adoptAfter": self.adopt_after});
        self.submit(member, &[("main", &format!("app:{}", self.version))], &placement)
    }

    fn is_acknowledged_at(&mut self, member: usize) -> bool {
        self.apply(member) == Some(Answer::Acknowledged)
    }

    /// Applies the latest draft with its counts, policies and rollout settings. It leaves out what these nodes lack,
    /// such as labels, volumes and sources, so that every replica fits. Jobs become servers.
    fn apply_draft(&mut self, member: usize) -> Option<Answer> {
        let draft = self.drafts.last().unwrap().clone();
        let mut placement = Placement::default();
        let mut images = Vec::new();
        for service in &draft.spec.services {
            let name = &service.service_name;
            let PlacementRules {
                replicas,
                each,
                min_ready,
                partition_policy,
                on_reconnect,
                disruption_budget,
                ..
            } = rules_of(&draft, name);
            let rules = PlacementRules {
                replicas,
                each,
                min_ready,
                partition_policy,
                on_reconnect,
                disruption_budget,
                ..PlacementRules::default()
            };
            placement.services.insert(name.clone(), rules);
            images.push((name.as_str(), service.pod_spec.containers[0].image.as_deref().unwrap()));
        }
        if !has_fence(&draft) {
            placement.adopt_after = Some(self.adopt_after.to_owned());
        }
        placement.rollout = draft.spec.placement.as_ref().and_then(|it| it.rollout.clone());
        if let Some(rollout) = &mut placement.rollout {
            if matches!(rollout.waves[..], [Wave::Group(_)]) {
                rollout.waves = vec![Wave::Count(1)];
            }
            // The generated deadlines are for virtual time, in which no machine is busy.
            rollout.progress_deadline = Some("20s".to_owned());
        }
        self.submit(member, &images, &serde_json::to_value(placement).unwrap())
    }

    fn node(agent: usize) -> String {
        format!("node/edge-{}/node-{}", agent / 2 + 1, agent % 2 + 1)
    }

    fn generator(&mut self) -> Generator {
        Generator::for_seed(self.rng.u64(..), "edge-1".to_owned(), "node-1".to_owned())
    }

    fn begin_drafts(&mut self) {
        self.drafts = vec![self.generator().manifest(&self.app, &mut self.rng)];
    }

    /// Makes a request at `first`, and at the other members for as long as they refuse it. Returns `false` if all do.
    fn find_home(&mut self, first: usize, request: impl Fn(&mut Self, usize) -> Option<Answer>) -> bool {
        let app = format!("app/{}", self.app);
        // A member that does not know the application would create another one of that name.
        (first..=self.agents)
            .chain(0..first)
            .any(|member| self.run_at(member, &["get", &app]).is_ok() && request(self, member).is_some())
    }

    /// Carries out an operation at a random member. Returns `false` for one that this test leaves out.
    fn operate(&mut self, generator: &Generator, order: Order) -> bool {
        let (member, agent) = (self.rng.usize(..=self.agents), self.rng.usize(..self.agents));
        let (node, cluster) = (Self::node(agent), format!("cluster/edge-{}", agent / 2 + 1));
        let (member, verb, place) = match order {
            Order::Change | Order::ChangeSettings | Order::Scale | Order::Reapply | Order::Rollback => {
                let earlier = self.drafts.iter().nth_back(1).filter(|_| order == Order::Rollback);
                let mut draft = earlier.or(self.drafts.last()).unwrap().clone();
                generator.edit(order, &mut draft, &mut self.rng);
                self.drafts.push(draft);
                if !self.find_home(member, Self::apply_draft) {
                    self.drafts.pop();
                }
                return true;
            }
            Order::Delete => {
                let app = format!("app/{}", self.app);
                self.find_home(member, |user, member| {
                    user.request(member, &["delete", &app], Request::Delete)
                });
                return true;
            }
            Order::Cordon => (member, "cordon", node),
            Order::DrainNode => (member, "drain", node),
            Order::UncordonNode => (member, "uncordon", node),
            Order::DrainCluster => (self.agents, "drain", cluster),
            Order::UncordonCluster => (self.agents, "uncordon", cluster),
            _ => return false,
        };
        let mut arguments = vec![verb, &place];
        if verb == "drain" {
            arguments.push("--no-wait");
        }
        println!("{arguments:?} at member {member}: {:?}", self.run_at(member, &arguments));
        true
    }

    /// Carries out generated operations for the length of a fault.
    fn work(&mut self) {
        let generator = self.generator();
        let orders = Order::draw_mix(Focus::for_seed(self.rng.u64(..)), &mut self.rng);
        let began = Instant::now();
        while began.elapsed() < FAULT_DURATION {
            let order = orders[self.rng.usize(..orders.len())];
            if self.operate(&generator, order) {
                std::thread::sleep(Duration::from_millis(self.rng.u64(..1_000)));
            }
        }
    }

    fn uncordon_all(&self) {
        let clusters = (1..=self.agents / 2).map(|number| format!("cluster/edge-{number}"));
        for place in (0..self.agents).map(Self::node).chain(clusters) {
            self.fleet
                .until("it is uncordoned", |_| self.run_at(self.agents, &["uncordon", &place]))
                .unwrap();
        }
    }

    /// Returns the service and the image of each process that a manifest asks for, sorted.
    fn processes_of(&self, manifest: &CodecoApp) -> Vec<String> {
        let mut processes = Vec::new();
        for service in &manifest.spec.services {
            let rules = rules_of(manifest, &service.service_name);
            let count = match rules.each {
                Some(Each::Node) => self.agents,
                Some(_) => self.agents / 2,
                None => rules.replicas.unwrap_or(1) as usize,
            };
            processes.extend(vec![service.pod_spec.containers[0].command[2..].join(" "); count]);
        }
        processes.sort();
        processes
    }

    fn running(&self) -> Vec<String> {
        let server = self.server();
        let arguments =
            |command: &str| Some(command.split(&server).nth(1)?.replace('\0', " ").trim().to_owned());
        let mut running =
            Vec::from_iter(processes_mentioning(&server).iter().filter_map(|(_, it)| arguments(it)));
        running.sort();
        running
    }

    /// Compares what the fleet shows with the requests and with the processes. Returns the manifest in force.
    fn check(&mut self, expected: Expected) -> Result<Option<String>, String> {
        let app = self.fleet.apps().map_err(|error| error.to_string())?.pop();
        let get = ["get", &format!("app/{}", self.app), "-o", "manifest"];
        let shown = app.as_ref().map(|_| self.fleet.codeco(&get)).transpose().map_err(|it| it.to_string())?;
        let shown = shown.map(|yaml| serde_yaml_ng::from_str::<Value>(&yaml).unwrap().to_string());
        // A home whose manifest forbids adoption overrules its adopter. Otherwise the latest change must prevail.
        if shown.as_deref().is_some_and(|shown| has_fence(&parse(shown))) {
            let events: Vec<EventView> = self.fleet.get("events").map_err(|error| error.to_string())?;
            if events.iter().any(|event| event.reason == "ChangeConflict" && event.object.name == self.app) {
                self.requests.note_conflict(APP);
            }
        }
        self.requests.check(|_| shown.as_deref()).map_err(|violation| violation.to_string())?;

        let running = self.running();
        let wanted = shown.as_deref().map_or_default(|shown| self.processes_of(&parse(shown)));
        let has_bad_version = wanted.iter().any(|process| !process.contains(" app:"));
        let is_right = match app.as_ref().map(|app| (app, app.health.unwrap())) {
            None => running.is_empty(),
            Some((app, AppHealth::Well)) => {
                !has_bad_version && running == wanted && app.replicas_ready as usize == wanted.len()
            }
            Some((_, AppHealth::Failed)) => expected == Expected::HealthyOrReported,
            Some((_, AppHealth::Short)) => expected == Expected::HealthyOrReported && has_bad_version,
            // A manifest may ask for an update that its `maxUnavailable: 0` forbids.
            Some((app, _)) => {
                let is_forbidden = |it: &Problem| {
                    let rules =
                        rules_of(&parse(shown.as_ref().unwrap()), it.service.as_ref().unwrap().as_str());
                    rules.disruption_budget.is_some_and(|budget| budget.max_unavailable == Some(0))
                };
                let mut blocked =
                    app.problems.iter().filter(|it| it.reason == StatusReason::ReplacementBlocked);
                expected == Expected::HealthyOrReported && blocked.any(is_forbidden)
            }
        };
        if is_right { Ok(shown) } else { Err(format!("{running:?} runs for {wanted:?}, with {app:#?}")) }
    }

    /// Waits until the check passes. Returns `true` if the application exists.
    fn settle(&mut self, expected: Expected) -> bool {
        let shown = codeco_tests::until("the last acknowledged request is in force", || self.check(expected));
        // A rerun would make other requests at other moments, so passing it would prove nothing.
        never("an acknowledged request is not in force", shown.as_ref().err());
        println!("settled on {:?}", self.running());
        let shown = shown.unwrap();
        let exists = shown.is_some();
        let request = shown.map_or(Request::Delete, |manifest_json| Request::Apply { manifest_json });
        self.requests = Acknowledged::default();
        self.requests.note_request(APP, self.agents, request, Answer::Acknowledged);
        exists
    }

    /// Applies a good version of the latest draft with the default budget, which must then run everywhere.
    fn repair(&mut self) {
        loop {
            self.version += 1;
            let spec = &mut self.drafts.last_mut().unwrap().spec;
            let Placement { all, services, .. } = spec.placement.get_or_insert_default();
            for rules in services.values_mut().chain([all]) {
                rules.disruption_budget = None;
            }
            for service in &mut spec.services {
                service.pod_spec.containers[0].image = Some(format!("app:good-{}", self.version));
            }
            if (0..=self.agents).rev().any(|member| self.apply_draft(member).is_some()) {
                break;
            }
            self.begin_drafts();
        }
        self.settle(Expected::Healthy);
    }

    /// Waits until exactly one of `members` accepts an apply, and returns that one.
    fn await_only_home(&mut self, members: &[usize]) -> usize {
        let began = Instant::now();
        loop {
            let homes: Vec<_> =
                members.iter().copied().filter(|member| self.is_acknowledged_at(*member)).collect();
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
            self.begin_drafts();
            self.repair();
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
        self.await_all_nodes();
        self.uncordon_all();
        self.await_one_home();
        if self.settle(Expected::HealthyOrReported) {
            self.repair();
        }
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
                let list: Value =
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
    user.settle(Expected::Healthy);

    user.fleet.local.kill_hub();
    for member in 0..home {
        user.fleet.until("the agent shows it", |_| user.run_at(member, &["get", "app/till"])).unwrap();
        assert_eq!(user.apply(member), None, "at member {member}");
    }
}

fn agent_with_an_outdated_view_of_the_home_creates_no_second_application() {
    let mut user = User::new(2);
    let (agent, home) = (1, 2);
    user.adopt_after = "1h";
    // An application of its own makes the agent connect to the other cluster.
    user.app = "earlier".to_owned();
    user.apply(agent);
    user.settle(Expected::Healthy);
    assert_eq!(user.request(agent, &["delete", "app/earlier"], Request::Delete), Some(Answer::Acknowledged));
    user.settle(Expected::Healthy);

    let partition = "fault partition cluster/edge-2 --from edge-1/node-1 --from edge-1/node-2 --for 10m";
    user.fleet.codeco(&Vec::from_iter(partition.split(' '))).unwrap();
    let lost_home = user.fleet.until("the agent has lost the future home", |fleet| {
        let log = std::fs::read_to_string(fleet.state().join("logs/edge-1-node-2.log")).unwrap();
        if log.contains(r#""MemberChanged" object=member/edge-2/node-1"#) { Ok(()) } else { Err(log) }
    });
    lost_home.unwrap();
    user.app = "till".to_owned();
    assert!(user.is_acknowledged_at(home));
    let backed_up = user.fleet.until("both reachable members have a backup", |_| {
        let app = user.run_at(home, &["get", "app/till", "-o", "json"])?;
        if serde_json::from_str::<Value>(&app).unwrap()["durableOn"] == 3 { Ok(()) } else { Err(app) }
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
    assert_eq!(user.apply(agent), None);
}

fn first_home_meets_the_second_adopter() {
    let mut user = User::new(2);
    let hub = user.agents;
    user.app = "till".to_owned();
    user.apply(hub);
    user.settle(Expected::Healthy);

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
    user.settle(Expected::Healthy);
}

fn scale_undoes_no_apply_that_comes_between_its_read_and_its_write() {
    let mut user = User::new(1);
    user.app = "app".to_owned();
    let hub = user.agents;
    assert!(user.is_acknowledged_at(hub));
    let mut refusals = 0;
    for _ in 0..30 {
        let scale = || user.fleet.spawn_codeco(&["scale", "app/app", "--replicas", "4"]).unwrap();
        let others = [scale(), scale(), scale()];
        assert!(user.is_acknowledged_at(hub));
        for other in others {
            let output = other.wait_with_output().unwrap();
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success() || error.contains("[app-changed]"), "{error}");
            refusals += usize::from(!output.status.success());
        }
        let manifest = user.fleet.codeco(&["get", "app/app", "-o", "manifest"]).unwrap();
        let image = &parse(&manifest).spec.services[0].pod_spec.containers[0].command[3];
        never("scale has undone an apply", (*image != format!("app:{}", user.version)).then_some(&manifest));
    }
    println!("{refusals} requests were refused");
}
