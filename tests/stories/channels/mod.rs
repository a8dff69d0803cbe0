//! Channels between machines of the network lab. Their ends are `peer.py`, which takes jobs from these stories.
//!
//! The stories print their figures. With `CODECO_FIGURES=1` they run at the size of
//! docs/reference/benchmarks.md and hold those figures to their bars, which needs an idle machine and a
//! release build.

pub(crate) mod callers;
pub(crate) mod datagrams;
pub(crate) mod differential;
pub(crate) mod everyday;
pub(crate) mod faults;
pub(crate) mod links;
pub(crate) mod panics;
pub(crate) mod residency;

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use codeco_protocol::api::{ReplicaView, TrafficView};
use codeco_tests::netlab::{Fault, Impairment, LabFleet, LabPlan, Place};
use codeco_tests::{Fleet, FleetShape, Lease, never};
use serde_json::{Value, json};

use crate::stage::until;

/// Returns `full` if figures are being taken.
fn size<T>(usual: T, full: T) -> T {
    if std::env::var_os("CODECO_FIGURES").is_some() { full } else { usual }
}

/// Prints a figure, and holds it to its bar if figures are being taken.
fn figure(name: &str, value: f64, most: f64) {
    println!("figure: {name}: {value:.3} (bar {most})");
    assert!(size(true, value <= most), "{name}: {value} is above {most}");
}

/// Seconds since 1970, as `peer.py` counts them.
fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64()
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or_default()
}

fn lab(clusters: u32, nodes: u32, agent_args: &[&str]) -> LabFleet {
    let shape = FleetShape { clusters, nodes, lease: Lease::Long };
    let plan = LabPlan { seed: 1, shape, behind_nat: vec![], own_clock: vec![], small_disk: vec![] };
    LabFleet::start_with(&plan, agent_args).unwrap()
}

/// Returns two clusters of one node each, whose kernel notes the callers of channels, and a fast relay.
fn lab_with_groups() -> LabFleet {
    let shape = FleetShape { clusters: 2, nodes: 1, lease: Lease::Long };
    let plan = LabPlan { seed: 1, shape, behind_nat: vec![], own_clock: vec![], small_disk: vec![] };
    LabFleet::start_with_groups(&plan, |local| local.add_hub_arg("--relay-rate=2G".into())).unwrap()
}

/// Delays the packets that an agent sends.
fn slow(agent: usize, delay: Duration, jitter: Duration) -> Fault {
    let impairment = Impairment { delay, jitter, overtaking_percent: 0, doubled_percent: 0, lost_percent: 0 };
    Fault::Slow { of: vec![Place::Agent(agent)], impairment }
}

/// Cuts an agent off from all other machines.
fn isolate(lab: &LabFleet, agent: usize) -> Fault {
    let of = Place::Agent(agent);
    Fault::Cut { of: vec![of], with: lab.lab.places().filter(|place| *place != of).collect() }
}

/// An application with a `client` and, unless it is removed, its `server`.
struct Pair {
    manifest: Value,
    jobs: PathBuf,
}

impl Pair {
    /// Each of the `places` is `CLUSTER` or `CLUSTER/NODE`: first the client's, then the server's.
    fn new(fleet: &Fleet, name: &str, places: [&str; 2]) -> Self {
        let (jobs, script) = (fleet.state().join(name), fleet.state().join("peer.py"));
        fs::create_dir_all(&jobs).unwrap();
        fs::write(&script, include_str!("peer.py")).unwrap();
        let (mut services, mut placement) = (Vec::new(), json!({}));
        for (role, place) in ["client", "server"].into_iter().zip(places) {
            let container = json!({ "name": role, "command": ["python3", script, role, jobs] });
            let mut service = json!({ "serviceName": role, "podspec": { "containers": [container] } });
            let (cluster, node) = place.split_once('/').unwrap_or((place, ""));
            if !node.is_empty() {
                service["podspec"]["nodeSelector"] = json!({ "kubernetes.io/hostname": node });
            }
            placement[role] = json!({ "partitionPolicy": "autonomous", "lostAfter": "1h", "clusterSelector": { "site": cluster } });
            services.push(service);
        }
        services[0]["serviceChannels"] =
            json!([{ "channelName": "data", "otherService": { "serviceName": "server", "port": 9000 } }]);
        let manifest = json!({
            "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": name },
            "spec": { "codecoapp-msspec": services, "placement": { "services": placement } },
        });
        Self { manifest, jobs }
    }

    fn channel(&mut self) -> &mut Value {
        &mut self.manifest["spec"]["codecoapp-msspec"][0]["serviceChannels"][0]
    }

    /// Removes the server, and leads the channel to that of another application.
    fn calling(mut self, app: &str) -> Self {
        self.channel()["otherService"]["appName"] = app.into();
        self.manifest["spec"]["codecoapp-msspec"].as_array_mut().unwrap().pop();
        self.manifest["spec"]["placement"]["services"].as_object_mut().unwrap().remove("server");
        self
    }

    fn try_apply(&self, fleet: &Fleet) -> Result<String, String> {
        let name = self.manifest["metadata"]["name"].as_str().unwrap();
        let file = fleet.write_manifest(name, &self.manifest.to_string()).unwrap();
        fleet.codeco(&["apply", "--wait", "-f", &file]).map_err(|error| error.to_string())
    }

    fn apply(self, fleet: &Fleet) -> Self {
        self.try_apply(fleet).unwrap();
        self
    }

    /// Begins a job of `peer.py`: its kind, then its arguments.
    fn begin(&self, job: &Value) -> Job {
        static JOBS: AtomicU32 = AtomicU32::new(0);
        let path = self.jobs.join(JOBS.fetch_add(1, Ordering::Relaxed).to_string());
        fs::write(&path, job.to_string()).unwrap();
        fs::rename(&path, path.with_extension("job")).unwrap();
        Job(path)
    }
}

struct Job(PathBuf);

impl Job {
    fn found(&self) -> Value {
        serde_json::from_slice(&fs::read(self.0.with_extension("out")).unwrap_or_default())
            .unwrap_or_default()
    }

    /// Waits for findings. A failure of the job ends the story.
    fn until(&self, what: &str, is_there: impl Fn(&Value) -> bool) -> Value {
        until(what, || {
            let found = self.found();
            never("a job of the client fails", found["error"].as_str());
            if is_there(&found) { Ok(found) } else { Err(found.to_string()) }
        })
    }

    fn result(&self) -> Value {
        self.until("the job is done", |found| found["done"] == true)
    }

    fn stop(&self) -> Value {
        fs::write(self.0.with_extension("stop"), "").unwrap();
        self.result()
    }

    fn error(&self) -> String {
        let found = until("the job ends", || {
            Some(self.found()).filter(|it| it["done"] == true).ok_or_else(String::new)
        });
        found["error"].as_str().unwrap_or_else(|| panic!("the job has not failed: {found}")).to_owned()
    }

    /// Waits until a WebSocket has had an answer to a message that left after `time`. Returns when it came.
    fn answered_after(&self, time: f64) -> f64 {
        number(&self.until("the WebSocket is answered", |found| number(&found["answered"]) > time)["at"])
    }
}

/// Waits until the channel of `app` is as wanted.
fn await_channel(fleet: &Fleet, app: &str, is_wanted: impl Fn(&TrafficView) -> bool) -> TrafficView {
    until(&format!("the channel of {app} is as wanted"), || {
        let views: Vec<TrafficView> = fleet.get("channels").map_err(|error| error.to_string())?;
        views
            .iter()
            .find(|view| view.app.as_str() == app && is_wanted(view))
            .cloned()
            .ok_or(format!("{views:?}"))
    })
}

/// The nodes of a service's replicas, as `CLUSTER/NODE`, in the order of their indices.
fn nodes_of(fleet: &Fleet, service: &str) -> Vec<String> {
    let place = |replica: ReplicaView| Some(format!("{}/{}", replica.cluster?, replica.node?));
    fleet
        .replicas()
        .unwrap()
        .into_iter()
        .filter(|it| it.service.as_str() == service)
        .filter_map(place)
        .collect()
}
