//! Energy measured by nodes: its effect on placement, and its accounting.
use codeco_console::local;
use codeco_tests::{FakeKepler, Fleet, FleetShape, Lease};
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] =
    &[story!(greenness_profile_follows_measured_energy_but_latency_profile_does_not, members: 3)];

/// A sensor pinned to the first node, and a worker that it sends to. The channel's delay limit is close to
/// the delay between two local processes, so that delay matters but does not decide alone.
fn manifest(name: &str, profile: &str) -> String {
    let container = |cpu: &str| {
        format!(
            "      containers:\n      - name: work\n        command: [sleep, infinity]\n        resources: \
             {{requests: {{cpu: {cpu}, memory: 1Mi}}}}\n"
        )
    };
    format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: {name}}}
spec:
  performanceProfile: {profile}
  codecoapp-msspec:
  - serviceName: sensor
    podspec:
      terminationGracePeriodSeconds: 0
      nodeSelector: {{topology.kubernetes.io/zone: edge-1-1}}
{}    serviceChannels:
    - channelName: readings
      otherService: {{serviceName: worker}}
      advancedChannelSettings: {{maxDelay: 2ms}}
  - serviceName: worker
    podspec:
      terminationGracePeriodSeconds: 0
{}",
        container("10m"),
        container("1")
    )
}

/// Reads the value of a metric from an agent.
fn joules(fleet: &Fleet, agent: usize, metric: &str) -> f64 {
    let (status, text) = local::get(fleet.local.agents()[agent].http(), "/metrics").unwrap();
    assert_eq!(status, 200, "{text}");
    let line = text.lines().find(|line| line.starts_with(metric));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok())
        .unwrap_or_else(|| panic!("no {metric}: {text}"))
}

/// Returns the node that the lead would now choose for the worker, and the whole plan.
fn planned(fleet: &Fleet, file: &str) -> Result<(String, String), String> {
    let plan = fleet.plan(file).map_err(|e| e.to_string())?;
    let worker = plan.replicas.iter().find(|replica| replica.service.as_str() == "worker").unwrap();
    let node = worker.node.as_ref().map(ToString::to_string);
    node.map(|node| (node, format!("{plan:#?}"))).ok_or_else(|| format!("{plan:#?}"))
}

/// Waits until the plan for `file` puts the worker on `node`.
fn await_plan(fleet: &Fleet, file: &str, node: &str) {
    let planned = fleet.until(&format!("the worker to go to {node}"), |fleet| {
        let (found, plan) = planned(fleet, file)?;
        if found == node { Ok(()) } else { Err(format!("{found}: {plan}")) }
    });
    planned.unwrap();
}

fn greenness_profile_follows_measured_energy_but_latency_profile_does_not() {
    let shape = FleetShape { clusters: 1, nodes: 2, lease: Lease::Short };
    let mut fleet = Fleet::start(shape).unwrap();
    // Application, performance profile, and the node on which its worker must end up.
    let wanted = [("green", "Greenness", "node-2"), ("fast", "Latency", "node-1")];
    let [green, fast] =
        wanted.map(|(name, profile, _)| fleet.write_manifest(name, &manifest(name, profile)).unwrap());
    // The first node is more efficient by its declared power, but far less efficient by measured power.
    await_plan(&fleet, &green, "node-1");
    // Fakes of the energy exporter Kepler: at full load, the first node draws 400 W and the second 4 W.
    let keplers = [FakeKepler::drawing(400.0).unwrap(), FakeKepler::drawing(4.0).unwrap()];
    for (agent, kepler) in keplers.iter().enumerate() {
        fleet.local.kill_agent(agent);
        // A declaration yields only to measurements at different loads, which a busy machine never gives.
        fleet.local.omit_agent_option(agent, "--power-watts");
        fleet.local.add_agent_args(agent, ["--kepler", &*kepler.url(), "--energy-ms", "200"]);
        fleet.local.start_agent(agent).unwrap();
    }
    (0..2).for_each(|agent| fleet.local.wait_agent(agent).unwrap());
    await_plan(&fleet, &green, "node-2");
    await_plan(&fleet, &fast, "node-1");
    fleet.codeco(&["apply", "-f", &green, "-f", &fast]).unwrap();
    fleet.settle(&[("fast".into(), 2), ("green".into(), 2)]).unwrap();
    for (name, _, node) in wanted {
        let replicas = fleet.replicas().unwrap();
        let worker =
            replicas.iter().find(|r| r.app.as_str() == name && r.service.as_str() == "worker").unwrap();
        let explanation = fleet.codeco(&["explain", &format!("app/{name}")]).unwrap();
        assert_eq!(worker.node.as_ref().unwrap().as_str(), node, "{explanation}");
    }

    // The applications' energy use is reported, together with its source.
    let energy_known = fleet.until("the energy of both to be known", |fleet| {
        let apps = fleet.apps().map_err(|e| e.to_string())?;
        let known = apps.iter().all(|app| !app.energy.used.is_empty() && app.energy.unknown_on.is_empty());
        if known { Ok(()) } else { Err(format!("{apps:#?}")) }
    });
    energy_known.unwrap();
    let described = fleet.codeco(&["describe", "app/fast"]).unwrap();
    // RAPL is the CPU's own energy counter.
    assert!(
        described.lines().any(|line| line.starts_with("Energy:") && line.contains(" rapl")),
        "{described}"
    );
    let node = fleet.codeco(&["describe", "node/node-1"]).unwrap();
    assert!(node.contains("energy-source") && node.contains("kepler (discovered"), "{node}");

    // A killed agent resumes from its saved totals, and adds the energy that Kepler counted meanwhile.
    let metric = "codeco_node_energy_joules_total{source=\"kepler\"}";
    let before = joules(&fleet, 0, metric);
    fleet.local.kill_agent(0);
    fleet.local.start_agent(0).unwrap();
    fleet.local.wait_agent(0).unwrap();
    let resumed = fleet.until("the energy total grows again", |fleet| {
        let now = joules(fleet, 0, metric);
        if now > before { Ok(()) } else { Err(format!("{now} J after {before} J")) }
    });
    resumed.unwrap();
}
