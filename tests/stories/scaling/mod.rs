//! Services that follow their load, in time-lapse.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the fleet and the service of these stories; signals and histories |
//! | `zero` | channels that wake a service |
//! | `ahead` | days of load, with the predictive mode beside the reactive one |

pub(crate) mod ahead;
pub(crate) mod zero;

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use codeco_console::local::{Api, RuntimeKind};
use codeco_protocol::api::{AppPhase, AppView, List, ReplicaView, SCALING_ACTIVE, ScalerView, ScalingFault};
use codeco_tests::{ClosedPort, PROMETHEUS, PYTHON, Story, host, never, story};
use serde_json::{Value, json};

use crate::monitoring::Prometheus;
use crate::stage::{Stage, until, workspace};

pub(crate) const STORIES: &[Story] = &[
    story!(process_follows_its_metric_without_a_hub_and_is_held_without_a_signal, members: 4).needs(&PYTHON),
    story!(busy_cluster_gets_the_last_spare_of_an_idle_one, members: 7).needs(&PYTHON),
    story!(example_follows_its_cpu_and_the_next_lead_has_its_history, members: 4),
    story!(query_of_prometheus_scales_to_zero_and_back, members: 3).needs(&PROMETHEUS),
];

/// The length of an hour in which a step takes 100 ms.
const HOUR_MS: u64 = 6_000;
const PORT: u16 = 8_080;

/// A fleet whose agents have an address each, so that their copies can listen on the same port.
struct Site {
    stage: Stage,
    /// The API of the hub, or else of an agent.
    api: Api,
    _no_hub: Option<ClosedPort>,
}

impl Site {
    fn start(clusters: u32, nodes: u32, runtime: RuntimeKind, hour_ms: u64, more: &[&str]) -> Self {
        let hour: Vec<OsString> = vec!["--usage-hour-ms".into(), hour_ms.to_string().into()];
        let agent_args = hour.iter().cloned().chain(more.iter().map(Into::into)).collect();
        let stage = Stage::with_hub(clusters, nodes, runtime, agent_args, hour, |fleet| {
            (0..fleet.agents().len()).for_each(|agent| fleet.set_agent_launcher(agent, Vec::new(), host()));
        });
        stage.clusters_ready();
        let api = Api::new(&stage.fleet.access().unwrap(), Vec::new()).unwrap();
        Self { stage, api, _no_hub: None }
    }

    /// Kills the hub, and asks an agent from now on.
    fn kill_hub(&mut self, agent: usize) {
        let mut access = self.stage.fleet.access().unwrap();
        let no_hub = ClosedPort::bind();
        access.server.clone_from(&no_hub.url);
        self.api =
            Api::new(&access, vec![format!("https://{}", self.stage.fleet.agents()[agent].api())]).unwrap();
        self._no_hub = Some(no_hub);
        self.stage.fleet.kill_hub();
    }

    /// Returns the number of the agent that leads the first cluster.
    fn lead(&self) -> usize {
        let name = self.stage.list(&["get", "clusters"])[0]["lead"].as_str().unwrap().to_owned();
        self.stage.fleet.agents().iter().position(|agent| agent.full_name().ends_with(&name)).unwrap()
    }

    fn queue_file(&self) -> PathBuf {
        self.stage.folder().join("queue")
    }

    fn set_queue(&self, value: &str) {
        write_whole(&self.queue_file(), value);
    }

    /// Returns a service of `server.py`.
    fn server(&self, name: &str, port: u16, start_seconds: f64, capacity: u32) -> Value {
        let arguments = [port.to_string(), start_seconds.to_string(), capacity.to_string()];
        let mut command = json!(["python3", "-IS", "-c", include_str!("server.py")]);
        command
            .as_array_mut()
            .unwrap()
            .extend(arguments.map(Value::from).into_iter().chain([json!(self.queue_file())]));
        let container = json!({
            "name": "main", "command": command, "ports": [{"containerPort": port}],
            "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
        });
        json!({"serviceName": name, "podspec": {"terminationGracePeriodSeconds": 1, "containers": [container]}})
    }

    /// Waits until the only scaler is as wanted.
    #[track_caller]
    fn scaler(&self, what: &str, is_wanted: impl Fn(&ScalerView) -> bool) -> ScalerView {
        until(what, || match self.api.list::<ScalerView>("scalers")?.as_slice() {
            [only] if is_wanted(only) => Ok(only.clone()),
            other => Err(format!("{other:#?}")),
        })
    }

    /// Waits until the scaler, the application and its rows all show `count` ready replicas of `web`, and no other.
    #[track_caller]
    fn settles_at(&self, count: u32) -> AppView {
        self.scaler(&format!("{count} replicas"), |it| (it.replicas, it.ready) == (count, count));
        until(&format!("the views to show {count} replicas"), || {
            let app = self.api.list::<AppView>("apps")?.pop().ok_or("no application")?;
            let mut rows: Vec<ReplicaView> = self.api.list("replicas")?;
            rows.retain(|row| row.service.as_str() == "web");
            let web = app.services.iter().find(|service| service.name.as_str() == "web").unwrap();
            let is_shown = (web.replicas_wanted, web.replicas_ready) == (count, count)
                && rows.iter().map(|row| row.ready).eq((0..count).map(|_| true))
                && (app.phase, app.replicas_finished, app.observed_generation)
                    == (AppPhase::Running, 0, app.generation);
            if is_shown { Ok(app) } else { Err(format!("{app:#?} {rows:#?}")) }
        })
    }

    #[track_caller]
    fn await_condition(&self, reason: &str) {
        until(&format!("the condition {SCALING_ACTIVE} to be {reason}"), || {
            let apps: Vec<AppView> = self.api.list("apps")?;
            let found = apps.iter().flat_map(|app| &app.conditions).find(|it| it.kind == SCALING_ACTIVE);
            if found.is_some_and(|it| it.reason == reason) { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }

    fn plotted(&self, app: &str) -> Result<ScalerView, String> {
        let list: List<ScalerView> = self.api.request(&format!("scalers/default/{app}/web"), None)?;
        list.items.into_iter().next().filter(|view| view.plot.is_some()).ok_or_else(|| "no plot".to_owned())
    }
}

fn write_whole(path: &Path, text: &str) {
    fs::write(path.with_extension("new"), text).unwrap();
    fs::rename(path.with_extension("new"), path).unwrap();
}

fn application(services: &[Value], placement: &Value) -> Value {
    json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": "shop"},
        "spec": {"codecoapp-msspec": services, "placement": placement},
    })
}

fn has_fault(view: &ScalerView, fault: ScalingFault) -> bool {
    view.problem.as_ref().is_some_and(|problem| problem.reason == fault)
}

fn busy_cluster_gets_the_last_spare_of_an_idle_one() {
    let site = Site::start(2, 3, RuntimeKind::Process, HOUR_MS, &[]);
    site.set_queue("1");
    let metric = json!({"name": "queue", "port": PORT});
    let autoscale = json!({"min": 2, "max": 4, "metric": metric, "perReplica": 10, "mode": "reactive"});
    site.stage
        .apply_and_wait(&application(&[site.server("web", PORT, 0.0, 1)], &json!({"autoscale": autoscale})));
    let await_ranges = |expected: [(u32, u32); 2]| {
        until(&format!("the ready replicas and parts {expected:?}"), || {
            let views = site.api.list::<ScalerView>("scalers")?;
            let mut ranges: Vec<_> = views.iter().map(|view| (view.ready, view.limits.max)).collect();
            ranges.sort_unstable();
            if ranges == expected { Ok(()) } else { Err(format!("{views:#?}")) }
        });
    };
    await_ranges([(1, 2), (1, 2)]);
    // Only replica 0 serves that, so the other cluster stays idle.
    site.set_queue("47");
    await_ranges([(1, 1), (3, 3)]);
    site.stage.await_output(&["explain", "app/shop"], "this cluster's part is 3 of the maximum of 4");
}

fn process_follows_its_metric_without_a_hub_and_is_held_without_a_signal() {
    let mut site = Site::start(1, 3, RuntimeKind::Process, HOUR_MS, &[]);
    site.set_queue("1");
    let autoscale =
        json!({"max": 3, "metric": {"name": "queue", "port": PORT}, "perReplica": 10, "mode": "reactive"});
    let manifest = application(&[site.server("web", PORT, 0.0, 1)], &json!({"autoscale": autoscale}));
    site.stage.apply_and_wait(&manifest);
    let generation = site.settles_at(1).generation;

    site.set_queue("23");
    until("three ready replicas", || {
        let app = site.api.list::<AppView>("apps")?.remove(0);
        let is_ready = app.phase == AppPhase::Running && app.observed_generation == app.generation;
        never("the application is not ready while it grows", (!is_ready).then_some(&app));
        if app.replicas_ready == 3 { Ok(()) } else { Err(format!("{app:?}")) }
    });
    let tokens = site.stage.tokens();
    site.stage.apply_and_wait(&manifest);
    assert_eq!(
        (site.settles_at(3).generation, site.stage.tokens()),
        (generation, tokens),
        "apply changes nothing"
    );
    site.stage.await_output(&["explain", "app/shop"], "web in edge-1: 3 replicas: load is that of 2.3 full");
    site.stage.await_output(&["get", "events"], "service web: from 1 to 3");
    let refusal = site.stage.run(&["scale", "app/shop", "--replicas", "2"]).failed_with_exit_code(2);
    assert!(refusal.contains("--min 2 --max 2"), "{refusal}");

    fs::remove_file(site.queue_file()).unwrap();
    site.await_condition("SignalMissing");
    site.stage.await_output(&["get", "events"], "queue at /metrics: the page lacks it");
    site.stage.await_output(&["status"], "app shop cannot be autoscaled: web in edge-1");
    site.stage.await_output(&["doctor"], "web of app default/shop: SignalMissing");
    let problem = r#"codeco_scaler_problem{app_namespace="default",app="shop",app_service="web",reason="SignalMissing"}"#;
    until("the metric of the problem", || {
        let value = site.stage.metric(&format!("edge-1/node-{}", site.lead() + 1), problem);
        if value == 1.0 { Ok(()) } else { Err(value.to_string()) }
    });
    site.set_queue("NaN");
    site.await_condition("SignalAbsurd");
    // Only replica 0 serves that, so the others show a load of zero. Twenty steps of it would remove them.
    until("twenty steps without a whole load", || {
        let view = site.plotted("shop")?;
        never("the number changes without a signal", (view.replicas != 3).then_some(&view));
        let unknown = view.plot.unwrap().load.iter().rev().take_while(|load| load.is_none()).count();
        if unknown >= 20 { Ok(()) } else { Err(unknown.to_string()) }
    });

    site.kill_hub(1);
    site.set_queue("1");
    site.settles_at(1);
    site.await_condition("NoProblem");
    until("the problem to need no attention", || {
        let status = site.stage.run_at(2, &["status"]).ok();
        if status.contains("cannot follow") { Err(status) } else { Ok(()) }
    });
    site.set_queue("15");
    site.settles_at(2);
    let table = site.stage.run_at(2, &["get", "scalers"]).ok();
    assert!(table.contains("shop/web") && table.contains("2/2"), "{table}");
}

fn example_follows_its_cpu_and_the_next_lead_has_its_history() {
    let mut site = Site::start(1, 3, RuntimeKind::Simulated, 400, &["--lease-ms", "3000"]);
    site.stage.apply(&workspace("deploy/examples/lunch-orders.yaml"));
    site.scaler("the replicas for lunch", |it| it.ready >= 6);
    let lunch_by = site.plotted("lunch-orders").unwrap().plot.unwrap().now;

    let lead = site.lead();
    let folders: Vec<PathBuf> = (1..=3)
        .map(|node| site.stage.folder().join(format!("fleet/agents/edge-1-node-{node}/scaling")))
        .collect();
    let lunch_time = std::time::SystemTime::now();
    for folder in &folders {
        until("each voter to have a newer history", || {
            let file = fs::read_dir(folder).map_err(|error| error.to_string())?.next().ok_or("no file")?;
            let written =
                file.and_then(|file| file.metadata()?.modified()).map_err(|error| error.to_string())?;
            if written > lunch_time { Ok(()) } else { Err(format!("{written:?}")) }
        });
    }
    site.stage.fleet.kill_agent(lead);
    until("the next leader to know that lunch", || {
        let list: List<ScalerView> = site.api.request("scalers", None)?;
        never(
            "a cluster is left out in silence",
            (list.items.is_empty() && list.warnings.is_empty()).then_some(&list),
        );
        let plot = site.plotted("lunch-orders")?.plot.unwrap();
        let ages = (0..).map(|spans| f64::from(spans) * plot.span_ms);
        let earlier =
            plot.load.iter().rev().zip(ages).filter(|(_, age)| *age > (plot.now.0 - lunch_by.0) as f64);
        let highest = earlier.filter_map(|(load, _)| *load).fold(0.0, f64::max);
        if highest > 1.9 { Ok(()) } else { Err(format!("{plot:?}")) }
    });
    site.stage.run(&["scale", "app/lunch-orders", "--min", "2", "--max", "3"]).ok();
    site.scaler("the new limits", |it| (it.limits.min, it.limits.max) == (2, 3) && it.load.is_some());
    let events = site.stage.list(&["get", "events"]);
    assert!(events.iter().all(|event| event["reason"] != "MessageRefused"), "{events:#?}");
}

fn query_of_prometheus_scales_to_zero_and_back() {
    let folder = codeco_tests::folder("prometheus-").unwrap();
    let prometheus = Prometheus::start(folder.path(), &[]);
    let url = format!("http://{}", prometheus.address);
    let site = Site::start(1, 1, RuntimeKind::Simulated, HOUR_MS, &["--prometheus", &url]);
    let apply = |query: &str| {
        let web = json!({"serviceName": "web", "podspec": {"containers": [{"name": "web", "image": "web"}]}});
        let autoscale = json!({"min": 0, "max": 6, "query": query, "perReplica": 10, "mode": "reactive"});
        site.stage.apply_and_wait(&application(&[web], &json!({"autoscale": autoscale})));
    };
    apply("vector(0)");
    site.settles_at(0);
    let explained = site.stage.run(&["explain", "app/shop"]).ok();
    assert!(explained.contains("0 replicas: there is no load"), "{explained}");
    // Only the cluster's name makes the two sides match.
    let named = |value, name| format!(r#"label_replace(vector({value}), "site", "{name}", "", "")"#);
    apply(&format!("{} and {}", named(31, "$cluster"), named(1, "edge-1")));
    site.settles_at(4);
    apply("absent_metric");
    assert_eq!(site.scaler("no signal", |it| has_fault(it, ScalingFault::SignalMissing)).replicas, 4);
}
