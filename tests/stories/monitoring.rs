//! A real Prometheus (Debian: `apt install prometheus`) monitors a fleet with the rules in
//! `deploy/monitoring/`.
use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use codeco_console::local;
use codeco_tests::{Fleet, FleetShape, Lease};
use codeco_tests::{PROMETHEUS, Story, story};
use serde_json::Value;

pub(crate) const STORIES: &[Story] = &[
    story!(prometheus_rules_pass_their_tests_and_match_the_operator_manifest, members: 1).needs(&PROMETHEUS),
    story!(prometheus_sees_every_member_and_an_alert_comes_and_goes_with_a_node, members: 4)
        .needs(&PROMETHEUS),
];

fn monitoring(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/monitoring").join(file)
}

fn promtool(arguments: &[&str], stdin: &str) {
    let mut child = Command::new("promtool")
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(stdin.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&printed);
    assert!(output.status.success(), "promtool {arguments:?}: {text}\n{stdin}");
}

fn prometheus_rules_pass_their_tests_and_match_the_operator_manifest() {
    promtool(&["check", "rules", monitoring("rules.yaml").to_str().unwrap()], "");
    promtool(&["test", "rules", monitoring("rules.test.yaml").to_str().unwrap()], "");
    let read = |file| std::fs::read_to_string(monitoring(file)).unwrap();
    let (plain, operator) = (read("rules.yaml"), read("prometheus-operator.yaml"));
    let monitor: Value = serde_yaml_ng::from_str(operator.split("\n---\n").next().unwrap()).unwrap();
    assert_eq!(monitor["spec"]["namespaceSelector"]["any"], true, "pods are not in the monitor's namespace");
    // The lines from `groups:` on, without their indentation.
    let groups = |text: &str, indent: &str| -> Vec<String> {
        let lines = text.lines().skip_while(|line| !line.starts_with(&format!("{indent}groups:")));
        lines.map(|line| line.strip_prefix(indent).unwrap_or(line).to_owned()).collect()
    };
    let wanted = groups(&plain, "");
    assert!(wanted.len() > 10);
    assert_eq!(
        groups(&operator, "  "),
        wanted,
        "copy the groups of rules.yaml into prometheus-operator.yaml"
    );
}

/// A Prometheus that scrapes once a second.
pub(crate) struct Prometheus {
    process: Child,
    pub(crate) address: SocketAddr,
    log: PathBuf,
}

impl Prometheus {
    pub(crate) fn start(folder: &Path, targets: &[SocketAddr]) -> Self {
        let rules = std::fs::read_to_string(monitoring("rules.yaml")).unwrap();
        // Shorten the alerts' waiting times.
        let rules = ["1m", "5m", "10m"]
            .iter()
            .fold(rules, |rules, long| rules.replace(&format!("for: {long}\n"), "for: 500ms\n"));
        std::fs::write(folder.join("rules.yaml"), rules).unwrap();
        let targets: Vec<String> = targets.iter().map(ToString::to_string).collect();
        let config = format!(
            "global: {{scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}}\nrule_files: \
             [rules.yaml]\nscrape_configs:\n- job_name: codeco\n  static_configs:\n  - targets: {targets:?}\n"
        );
        std::fs::write(folder.join("prometheus.yml"), config).unwrap();
        let address = local::free_address().unwrap();
        let log = folder.join("log");
        let process = Command::new("prometheus")
            .arg(format!("--config.file={}", folder.join("prometheus.yml").display()))
            .arg(format!("--storage.tsdb.path={}", folder.join("data").display()))
            .arg(format!("--web.listen-address={address}"))
            .stdout(Stdio::null())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        Self { process, address, log }
    }

    /// Queries the HTTP API and returns the `data` of the answer.
    fn query(&self, path: &str) -> Result<Value, String> {
        let (_, text) = local::get(self.address, path)
            .map_err(|e| format!("{e}: {}", std::fs::read_to_string(&self.log).unwrap_or_default()))?;
        let answer: Value = serde_json::from_str(&text).map_err(|e| format!("{e}: {text}"))?;
        Ok(answer["data"].clone())
    }

    /// The labels of firing alerts, except the disk alert, which depends on the test machine.
    fn firing(&self) -> Result<Vec<Value>, String> {
        let data = self.query("/api/v1/alerts")?;
        let alerts = data["alerts"].as_array().ok_or_else(|| data.to_string())?;
        let firing =
            alerts.iter().filter(|alert| alert["state"] == "firing").map(|alert| alert["labels"].clone());
        Ok(firing.filter(|labels| labels["alertname"] != "CodecoDiskAlmostFull").collect())
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn prometheus_sees_every_member_and_an_alert_comes_and_goes_with_a_node() {
    let shape = FleetShape { clusters: 1, nodes: 3, lease: Lease::Short };
    let mut fleet = Fleet::start_placed(shape, false, |local| {
        (0..3).for_each(|agent| local.add_agent_args(agent, ["--energy-ms", "200"]));
    })
    .unwrap();
    let agents = fleet.local.agents().iter().map(local::LocalAgent::http);
    let targets: Vec<SocketAddr> = agents.chain([fleet.local.hub_http()]).collect();
    let folder = codeco_tests::folder("codeco-prometheus-").unwrap();
    let prometheus = Prometheus::start(folder.path(), &targets);
    let file = fleet.write_manifest("one", &codeco_tests::app("one", 1, 1)).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
    fleet.settle(&[("one".into(), 2)]).unwrap();

    let all_up = fleet.until("all targets to be up", |_| {
        let data = prometheus.query("/api/v1/targets")?;
        let up =
            data["activeTargets"].as_array().into_iter().flatten().filter(|target| target["health"] == "up");
        if up.count() == targets.len() { Ok(()) } else { Err(data.to_string()) }
    });
    all_up.unwrap();
    for target in &targets {
        let (_, text) = local::get(*target, "/metrics").unwrap();
        promtool(&["check", "metrics"], &text);
    }
    let quiet = fleet.until("no alert to fire", |_| {
        let firing = prometheus.firing()?;
        if firing.is_empty() { Ok(()) } else { Err(format!("{firing:?}")) }
    });
    quiet.unwrap();

    let is_node_lost_alert = |labels: &Value| {
        labels["alertname"] == "CodecoNodeLost"
            && labels["cluster"] == "edge-1"
            && labels["lost_node"] == "node-3"
    };
    // Agent 2 is node-3.
    fleet.local.kill_agent(2);
    let fires = fleet.until("the alert to fire", |_| {
        let firing = prometheus.firing()?;
        if firing.iter().any(is_node_lost_alert) { Ok(()) } else { Err(format!("{firing:?}")) }
    });
    fires.unwrap();
    fleet.local.start_agent(2).unwrap();
    let resolved = fleet.until("all alerts to be resolved", |_| {
        let firing = prometheus.firing()?;
        if firing.is_empty() { Ok(()) } else { Err(format!("{firing:?}")) }
    });
    resolved.unwrap();
    // The recording rules sum up the power that the nodes declare.
    let power = fleet.until("the cluster's power to be known", |_| {
        let data = prometheus.query("/api/v1/query?query=cluster:codeco_node_power_watts:sum")?;
        // Prometheus gives a value as a pair of timestamp and text.
        let watts = data["result"][0]["value"][1].as_str().and_then(|text| text.parse::<f64>().ok());
        watts.filter(|watts| *watts >= 120.0).ok_or_else(|| data.to_string())
    });
    assert!(power.unwrap() <= 480.0, "three nodes draw 120 W when idle and 480 W at full load");
}
