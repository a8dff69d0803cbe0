//! The six examples, one per use case, on three clusters of three nodes; one cluster stands in for a cloud.
//! All examples run at once, and each must meet the key performance indicator (KPI) that it names.
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use codeco_protocol::api::{
    AppView, DecisionLevel, DecisionView, NodeView, PlannedAction, ReplicaView, SourceView,
};
use codeco_tests::{Fleet, FleetShape, Lease, TestError};
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] =
    &[story!(all_six_examples_run_together_and_meet_their_kpis, members: 10)];

const SHAPE: FleetShape = FleetShape { clusters: 3, nodes: 3, lease: Lease::Short };
/// Application name, manifest file, and number of replicas.
const EXAMPLES: [(&str, &str, u32); 6] = [
    ("agv-control", "agv-control.yaml", 2),
    ("decentralised-grids", "decentralised-grids.yaml", 14),
    ("infrastructure-monitoring", "infrastructure-monitoring.yaml", 4),
    ("media-streaming", "media-streaming-process.yaml", 5),
    ("smart-buildings", "smart-buildings.yaml", 3),
    ("vehicular-digital-twin", "vehicular-digital-twin.yaml", 2),
];

fn example(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples").join(file);
    fs::canonicalize(path).unwrap().display().to_string()
}

/// The fleet's replicas, nodes and decisions at one time.
struct FleetSnapshot {
    replicas: Vec<ReplicaView>,
    // By cluster and node name. Such a pair is called a place below.
    nodes: BTreeMap<(String, String), NodeView>,
    decisions: Vec<DecisionView>,
}

impl FleetSnapshot {
    fn take(fleet: &Fleet) -> Result<Self, TestError> {
        let nodes = fleet.nodes()?.into_iter();
        Ok(Self {
            replicas: fleet.replicas()?,
            nodes: nodes.map(|node| ((node.cluster.to_string(), node.name.to_string()), node)).collect(),
            decisions: fleet.get("decisions")?,
        })
    }

    /// Takes a snapshot once no copy is being replaced.
    fn take_when_settled(fleet: &Fleet) -> Self {
        let poll = |fleet: &Fleet| {
            let snapshot = Self::take(fleet).map_err(|e| e.to_string())?;
            let not_ready: Vec<&ReplicaView> = snapshot.replicas.iter().filter(|r| !r.ready).collect();
            // The list of decisions omits members that do not answer at once.
            let has_decision =
                |r: &&ReplicaView| snapshot.decisions.iter().any(|d| d.token.is_some() && d.token == r.token);
            let without_decision: Vec<&ReplicaView> =
                snapshot.replicas.iter().filter(|r| !has_decision(r)).collect();
            if not_ready.is_empty() && without_decision.is_empty() {
                return Ok(snapshot);
            }
            Err(format!("not ready: {not_ready:#?}, without decision: {without_decision:#?}"))
        };
        fleet.until("every copy is ready, and its decision known", poll).unwrap()
    }

    fn copies<'a>(&'a self, app: &'a str, service: &'a str) -> impl Iterator<Item = &'a ReplicaView> {
        self.replicas.iter().filter(move |r| r.app.as_str() == app && r.service.as_str() == service)
    }

    /// Cluster and node of all copies of a service. Fails if a copy is not ready, as during its replacement.
    fn ready_places(&self, app: &str, service: &str) -> Result<Vec<(String, String)>, String> {
        let place = |r: &ReplicaView| match (&r.cluster, &r.node) {
            (Some(cluster), Some(node)) if r.ready => Ok((cluster.to_string(), node.to_string())),
            _ => Err(format!("not ready: {r:?}")),
        };
        self.copies(app, service).map(place).collect()
    }

    /// Like `ready_places`, for a settled fleet.
    fn places(&self, app: &str, service: &str) -> Vec<(String, String)> {
        self.ready_places(app, service).unwrap()
    }

    fn label(&self, place: &(String, String), key: &str) -> Option<&str> {
        self.nodes[place].labels.get(key).map(String::as_str)
    }

    /// Sum of the channel delays, each as a fraction of its limit, from the decision that placed the current
    /// copy.
    fn relative_delay(&self, app: &str, service: &str) -> Result<f64, String> {
        self.relative_delay_of_copy(app, self.copies(app, service).next().ok_or("no copy")?)
    }

    /// Like `relative_delay`, for one particular copy.
    fn relative_delay_of_copy(&self, app: &str, copy: &ReplicaView) -> Result<f64, String> {
        let placed_this_copy = |d: &&DecisionView| {
            d.level == DecisionLevel::Node
                && d.app.as_str() == app
                && d.token.is_some()
                && d.token == copy.token
        };
        let decision = self.decisions.iter().find(placed_this_copy).ok_or("no decision for the copy")?;
        decision.check_sums().map_err(|e| e.to_string())?;
        let winner = decision.candidates.iter().find(|c| Some(&c.name) == decision.chosen.as_ref());
        let part = winner.and_then(|c| c.parts.iter().find(|p| p.name == "channel delay"));
        part.map(|part| part.raw).ok_or_else(|| "no delay in the decision".into())
    }
}

fn all_six_examples_run_together_and_meet_their_kpis() {
    let mut fleet = Fleet::start_placed(SHAPE, false, |local| local.play_sources().unwrap()).unwrap();
    fleet.play_examples().unwrap();
    for (app, file, replicas) in EXAMPLES {
        let plan = fleet.plan(&example(file)).unwrap();
        let found = plan.replicas.iter().filter(|r| r.action == PlannedAction::Create).count();
        assert_eq!(u32::try_from(found).unwrap(), replicas, "{app}: {:#?}", plan.replicas);
        fleet.codeco(&["apply", "-f", &example(file)]).unwrap();
    }
    let wanted = EXAMPLES.map(|(app, _, replicas)| (app.to_owned(), replicas));
    fleet.settle(&wanted).unwrap();
    let snapshot = FleetSnapshot::take_when_settled(&fleet);
    inference_runs_on_camera_nodes_in_the_region(&snapshot);
    grid_meets_its_energy_limit_and_stays_in_its_region(&snapshot);
    media_stay_within_their_delay(&snapshot);
    single_controller_is_near_its_vehicles(&snapshot).unwrap();
    twin_is_near_its_gateway(&snapshot).unwrap();
    each_reader_has_a_source_of_its_own(&fleet);
    intents_are_shown(&fleet);
    twin_follows_its_gateway(&fleet);
    buildings_run_on_without_a_hub(&mut fleet, &snapshot);
}

fn inference_runs_on_camera_nodes_in_the_region(snapshot: &FleetSnapshot) {
    let places = snapshot.places("infrastructure-monitoring", "inference");
    assert_eq!(places.iter().collect::<BTreeSet<_>>().len(), 3, "each on its own node: {places:?}");
    for place in &places {
        assert_eq!(snapshot.label(place, "camera"), Some("true"), "{place:?}");
        assert_ne!(place.0, "edge-3", "the cloud is in another region");
    }
    assert_eq!(snapshot.places("infrastructure-monitoring", "archive")[0].0, "edge-3");
}

/// Nodes of `codeco dev` have four cores. At full load they draw 120, 160 and 200 W at the edge, and 400 W in
/// the cloud.
fn grid_meets_its_energy_limit_and_stays_in_its_region(snapshot: &FleetSnapshot) {
    let watts = |(cluster, node): &(String, String)| match (cluster.as_str(), node.as_str()) {
        ("edge-3", _) => 400.0,
        (_, "node-1") => 120.0,
        (_, "node-2") => 160.0,
        _ => 200.0,
    };
    let fleet_watts: f64 = snapshot.nodes.keys().map(watts).sum();
    // The power of a service: each copy takes its share, `cores` out of four, of its node's power.
    let draw = |service: &str, cores: f64| -> f64 {
        snapshot.places("decentralised-grids", service).iter().map(|place| watts(place) * cores / 4.0).sum()
    };
    let app_watts = draw("meter", 0.01) + draw("balancer", 0.05);
    // The example's limit is 5 % of the fleet's power.
    assert!(app_watts > 0.0 && app_watts <= 0.05 * fleet_watts, "{app_watts} W of {fleet_watts} W");
    let meters = snapshot.places("decentralised-grids", "meter");
    let balancers = snapshot.places("decentralised-grids", "balancer");
    assert_eq!(meters.len(), 12);
    assert!(meters.iter().chain(&balancers).all(|(cluster, _)| cluster != "edge-3"), "{meters:?}");
    assert_ne!(balancers[0].0, balancers[1].0, "one in each of two clusters");
}

fn media_stay_within_their_delay(snapshot: &FleetSnapshot) {
    assert_eq!(snapshot.places("media-streaming", "edge-cache").len(), 2);
    // Each copy has an ASSURED channel to each earlier copy of the other service: at most five partners, each
    // within its limit.
    for service in ["origin", "transcoder", "edge-cache"] {
        for copy in snapshot.copies("media-streaming", service) {
            let delay = snapshot.relative_delay_of_copy("media-streaming", copy).unwrap();
            assert!(delay <= 5.0, "{service}: {delay} limits");
        }
    }
    let cluster = &snapshot.places("media-streaming", "origin")[0].0;
    let transcoders = snapshot.places("media-streaming", "transcoder");
    assert!(
        transcoders.iter().all(|(other, _)| other == cluster),
        "reserved inside one cluster: {transcoders:?}"
    );
}

fn single_controller_is_near_its_vehicles(snapshot: &FleetSnapshot) -> Result<(), String> {
    let (vehicles, controller) =
        (snapshot.places("agv-control", "vehicles"), snapshot.places("agv-control", "controller"));
    assert_eq!((vehicles.len(), controller.len()), (1, 1));
    assert_eq!(vehicles[0], ("edge-2".to_owned(), "node-2".to_owned()));
    assert_eq!(controller[0].0, "edge-2", "an ASSURED channel keeps it there");
    // Two channels, each within its limit.
    let delay = snapshot.relative_delay("agv-control", "controller")?;
    if delay <= 2.0 { Ok(()) } else { Err(format!("{delay} limits")) }
}

fn twin_is_near_its_gateway(snapshot: &FleetSnapshot) -> Result<(), String> {
    let gateway = snapshot.ready_places("vehicular-digital-twin", "gateway")?;
    let twin = snapshot.ready_places("vehicular-digital-twin", "twin")?;
    if gateway.len() != 1 || twin.len() != 1 || gateway[0].0 != twin[0].0 {
        return Err(format!("gateway {gateway:?}, twin {twin:?}"));
    }
    let delay = snapshot.relative_delay("vehicular-digital-twin", "twin")?;
    if delay <= 1.0 { Ok(()) } else { Err(format!("{delay} limits")) }
}

fn each_reader_has_a_source_of_its_own(fleet: &Fleet) {
    let poll = |fleet: &Fleet| {
        let sources: Vec<SourceView> = fleet.get("sources").map_err(|e| e.to_string())?;
        let used =
            |class: &str| sources.iter().filter(|it| it.class == class && it.used_by.len() == 1).count();
        let counts = ["street-camera", "meter", "vehicles", "roadside-radio"].map(used);
        if counts == [3, 12, 1, 1] { Ok(()) } else { Err(format!("{sources:#?}")) }
    };
    fleet.until("each source of a reader has that one user", poll).unwrap();
}

fn intents_are_shown(fleet: &Fleet) {
    let text = fleet.codeco(&["explain", "app/decentralised-grids", "-o", "wide"]).unwrap();
    for expected in
        ["complianceClass High: only nodes that declare", "appEnergyLimit 5 %", "residency: only in eu-edge"]
    {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    let text = fleet.codeco(&["describe", "app/smart-buildings"]).unwrap();
    for expected in
        ["appFailureTolerance: High", "qosClass: BestEffort", "spread.maxPerCluster: 1", "tier=edge"]
    {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

/// Moves the vehicle's gateway twice by editing the manifest, and waits each time until the twin is near it.
fn twin_follows_its_gateway(fleet: &Fleet) {
    let text = fs::read_to_string(example("vehicular-digital-twin.yaml")).unwrap();
    for (site, stretch) in [("edge-1", "stretch-3"), ("edge-2", "stretch-2")] {
        let moved = text.replace("site: edge-1", &format!("site: {site}"));
        let moved = moved.replace("position: stretch-1", &format!("position: {stretch}"));
        let file = fleet.write_manifest("moved", &moved).unwrap();
        fleet.codeco(&["apply", "-f", &file]).unwrap();
        // The node at road section `stretch-N` is `node-N`.
        let wanted = (site.to_owned(), stretch.replace("stretch", "node"));
        fleet
            .until("the twin has followed", |fleet| {
                let apps: Vec<AppView> = fleet.apps().map_err(|e| e.to_string())?;
                let app =
                    apps.iter().find(|a| a.name.as_str() == "vehicular-digital-twin").ok_or("no app")?;
                if app.generation != app.observed_generation || app.replicas_ready != 2 {
                    return Err(format!("{:#?}", app.conditions));
                }
                let snapshot = FleetSnapshot::take(fleet).map_err(|e| e.to_string())?;
                let gateway = snapshot.ready_places("vehicular-digital-twin", "gateway")?;
                if gateway != [wanted.clone()] {
                    return Err(format!("gateway on {gateway:?}"));
                }
                twin_is_near_its_gateway(&snapshot)
            })
            .unwrap();
    }
}

/// The highest step number that replica `index` of `automation` has written to a log below `folder`.
fn highest_step(folder: &Path, index: usize) -> u64 {
    let mut highest = 0;
    let mut folders = vec![folder.to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
            let path = entry.path();
            // The links of a played sysfs lead in circles, as those of a real one do.
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(path);
            } else if let Ok(text) = fs::read_to_string(&path) {
                let prefix = format!("automation {index}: step ");
                let steps = text.lines().filter_map(|line| line.split_once(&prefix)?.1.trim().parse().ok());
                highest = highest.max(steps.max().unwrap_or(0));
            }
        }
    }
    highest
}

fn buildings_run_on_without_a_hub(fleet: &mut Fleet, snapshot: &FleetSnapshot) {
    let buildings = snapshot.places("smart-buildings", "automation");
    let clusters: BTreeSet<_> = buildings.iter().map(|(cluster, _)| cluster.clone()).collect();
    assert_eq!(clusters, BTreeSet::from(["edge-1".to_owned(), "edge-2".to_owned()]));
    let pids: Vec<u32> = snapshot.copies("smart-buildings", "automation").filter_map(|r| r.pid).collect();
    // Kill the hub.
    fleet.local.kill_hub();
    let agents = fleet.state().join("agents");
    let before = [highest_step(&agents, 0), highest_step(&agents, 1)];
    fleet
        .until("the building automation keeps running", |_| {
            let now = [highest_step(&agents, 0), highest_step(&agents, 1)];
            // Six steps take longer than a lease, so a fenced copy would have been stopped.
            let has_advanced = now.iter().zip(before).all(|(now, before)| *now >= before + 6);
            if has_advanced { Ok(()) } else { Err(format!("steps {before:?} and now {now:?}")) }
        })
        .unwrap();
    for pid in pids {
        assert!(Path::new(&format!("/proc/{pid}")).exists(), "process {pid} was replaced");
    }
}
