//! Every view shows the same health and the same problems, in each state, with the hub and without it.

use std::collections::BTreeSet;
use std::process::Command;

use codeco_console::kubernetes::Cluster;
use codeco_console::local::{self, Api, RuntimeKind};
use codeco_protocol::demands::CLUSTER_LABEL;
use codeco_tests::{ClosedPort, KUBERNETES, Story, cluster, program, story};
use serde_json::{Value, json};

use crate::stage::{CommandOutput, Stage, codeco, scripts, until};
use crate::terminal::Terminal;

pub(crate) const STORIES: &[Story] = &[
    story!(status_names_the_cause_of_each_failed_start, members: 2),
    story!(unreachable_cluster_is_neither_forgotten_nor_ruled_out, members: 3),
    story!(update_that_may_stop_nothing_names_the_missing_resource, members: 2),
    story!(drain_that_times_out_names_its_cause, members: 2),
    story!(drain_expects_the_old_version_to_move_if_the_new_one_fits_nowhere, members: 3),
    story!(all_views_agree_on_every_state_with_and_without_the_hub, members: 7).on_every_change(),
    story!(condition_healthy_agrees_with_all_views_on_every_state, members: 10).needs(&KUBERNETES),
];

const SERVES: &str = "exec sleep 999";
const CRASHES: &str = "echo cannot open the database; exit 1";

/// The word in `get apps`, the health, and the reasons of all problems.
type State = (&'static str, &'static str, &'static [&'static str]);

const HEALTHY: State = ("Running", "Healthy", &[]);
const HOME_UNREACHABLE: State = ("Unknown", "Unknown", &["HomeUnreachable"]);

/// Each application with its state, and with the state that it has instead while only its backup can be read.
const STATES: [(&str, State, Option<State>); 14] = [
    ("blocked-drain", ("Progressing", "Progressing", &["DrainBlocked"]), None),
    ("crash-loop", ("Degraded", "Degraded", &["CrashLoop"]), None),
    ("finished", ("Finished", "Healthy", &[]), None),
    ("healthy", HEALTHY, None),
    ("lost-camera", ("Degraded", "Degraded", &["SourceLost"]), None),
    ("lost-node", ("Degraded", "Degraded", &["NodeUnreachable"]), None),
    ("lost-site", ("Unknown", "Unknown", &["ClusterUnreachable"]), None),
    ("no-label", ("Degraded", "Degraded", &["NoMatchingNode"]), Some(HOME_UNREACHABLE)),
    ("rolled-back", ("Running", "Healthy", &["RolledBack"]), None),
    ("scheduled", ("Scheduled", "Healthy", &[]), None),
    ("soaking", ("Progressing", "Progressing", &[]), Some(HEALTHY)),
    ("stopped-rollout", ("Failed", "Failed", &["RolloutStopped"]), None),
    ("too-big", ("Degraded", "Degraded", &["InsufficientCapacity"]), Some(HOME_UNREACHABLE)),
    ("two-problems", ("Failed", "Failed", &["JobFailed", "CrashLoop"]), None),
];

/// Returns an application with one replica on `node`, as `CLUSTER/NODE`, and further placement rules.
fn app(name: &str, script: &str, node: &str, rules: &Value) -> Value {
    let (cluster, node) = node.split_once('/').unwrap();
    let mut placement = json!({"clusterSelector": {CLUSTER_LABEL: cluster}, "nodeSelector": {"kubernetes.io/hostname": node}});
    placement.as_object_mut().unwrap().extend(rules.as_object().unwrap().clone());
    scripts(name, &[("web", script, json!({}))], &placement)
}

/// Puts the applications into their states, as resources of `kubernetes` if there is one.
fn set_up(stage: &mut Stage, kubernetes: Option<&Cluster>) {
    let none = json!({});
    let first = |name, script, rules: &Value| app(name, script, "edge-1/node-1", rules);
    let apply = |stage: &Stage, manifest: &Value| match kubernetes {
        Some(cluster) => cluster.kubectl(&["apply", "-f", "-"], &manifest.to_string()).unwrap(),
        None => stage.run_with(&["apply", "-f", "-"], &manifest.to_string()).ok(),
    };
    let class = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "SourceClass", "metadata": {"name": "camera"},
        "spec": {"usb": {"vendor": "046d", "product": "0825"}, "settle": "1s"},
    });
    stage.run_with(&["apply", "-f", "-"], &class.to_string()).ok();
    let state = stage.folder().join("fleet");
    let state = state.to_str().unwrap();
    stage.run(&["dev", "plug", "camera/front", "--node", "edge-1/node-1", "--state", state]).ok();

    let mut finished = first("finished", "true", &none);
    finished["spec"]["codecoapp-msspec"][0]["podspec"]["restartPolicy"] = "Never".into();
    let mut scheduled = first("scheduled", "true", &json!({"schedule": "0 0 29 2 *"}));
    scheduled["spec"]["codecoapp-msspec"][0]["podspec"]["restartPolicy"] = "Never".into();
    let healthy_at_first = [
        finished,
        scheduled,
        first("healthy", SERVES, &none),
        first("lost-camera", SERVES, &json!({"needs": [{"source": "camera"}]})),
        first("rolled-back", SERVES, &none),
        first("soaking", SERVES, &none),
        first("stopped-rollout", SERVES, &none),
        app("blocked-drain", SERVES, "edge-1/node-2", &none),
        app("lost-node", SERVES, "edge-2/node-2", &json!({"each": "node"})),
        app("lost-site", SERVES, "edge-3/node-1", &none),
    ];
    let list = json!({"apiVersion": "v1", "kind": "List", "items": healthy_at_first});
    if let Some(cluster) = kubernetes {
        apply(stage, &list);
        cluster
            .kubectl(&["wait", "--for=condition=Healthy", "codecoapp", "--all", "--timeout=5m"], "")
            .unwrap();
    } else {
        stage.apply_and_wait(&list);
    }

    let mut too_big = first("too-big", SERVES, &none);
    too_big["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "900"}});
    let mut two_problems = first("two-problems", CRASHES, &none);
    let job = scripts("", &[("backup", "exit 3", json!({"podspec": {"restartPolicy": "Never"}}))], &none);
    two_problems["spec"]["codecoapp-msspec"]
        .as_array_mut()
        .unwrap()
        .push(job["spec"]["codecoapp-msspec"][0].clone());
    let rollback =
        json!({"rollout": {"waves": [1], "soak": "1s", "progressDeadline": "3s", "autoRollback": true}});
    for manifest in [
        too_big,
        two_problems,
        first("crash-loop", CRASHES, &none),
        first("stopped-rollout", CRASHES, &none),
        first("rolled-back", CRASHES, &rollback),
        first("soaking", "exec sleep 998", &json!({"rollout": {"waves": [1], "soak": "1h"}})),
        app("no-label", SERVES, "edge-1/node-9", &none),
    ] {
        apply(stage, &manifest);
    }
    stage.run(&["dev", "unplug", "camera/front", "--state", state]).ok();
    let drain = stage.run(&["drain", "edge-1/node-2", "--no-wait"]);
    assert!(drain.stdout.contains("0 replicas to move, 1 with no other place"), "{drain:?}");
    assert!(drain.stderr.contains("blocked-drain/web-0 will block the drain"), "{drain:?}");
    for agent in [3, 4, 5] {
        stage.fleet.kill_agent(agent);
    }
}

/// All views of one member at about the same time.
struct Views<'a> {
    run: &'a dyn Fn(&[&str]) -> CommandOutput,
    apps: Value,
    table: String,
    status: Value,
    doctor: Value,
    /// The rows that the web console shows.
    console: Value,
    /// Only a home has metrics of an application.
    metrics: Option<String>,
}

fn label(health: &Value) -> &'static str {
    serde_json::from_value::<codeco_protocol::api::AppHealth>(health.clone()).map_or("none", |it| it.label())
}

fn items<'a>(list: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    list[field].as_array().into_iter().flatten()
}

fn reasons<'a>(problems: impl Iterator<Item = &'a Value>) -> Vec<&'a str> {
    problems.filter_map(|problem| problem["reason"].as_str()).collect()
}

fn expect<T: PartialEq + std::fmt::Debug>(view: &str, found: &T, expected: &T) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("{view} shows {found:?} instead of {expected:?}")) }
}

impl Views<'_> {
    fn check_lists(&self, name: &str, (word, health, expected): State) -> Result<(), String> {
        let expected = expected.to_vec();
        let named = |list| items(list, "items").find(|it| it["name"] == name).unwrap_or(&Value::Null);
        for (view, app) in [("get -o json", named(&self.apps)), ("the console", named(&self.console))] {
            expect(
                view,
                &(label(&app["health"]), reasons(items(app, "problems"))),
                &(health, expected.clone()),
            )
            .map_err(|error| format!("{error}: {app}"))?;
        }
        let row: Vec<_> =
            self.table.lines().find(|line| line.starts_with(name)).unwrap_or("").split_whitespace().collect();
        expect("get", &(row.get(1), row.last()), &(Some(&word), Some(expected.first().unwrap_or(&"-"))))?;

        let is_about = |entry: &&Value| items(entry, "subjects").any(|subject| subject["app"] == name);
        // The entry of the cluster or the hub stands for an application whose state is not known.
        let needs_attention = if health == "Unknown" { Vec::new() } else { expected.clone() };
        expect("status", &reasons(items(&self.status, "attention").filter(is_about)), &needs_attention)?;

        let findings = items(&self.doctor, "checks").filter(|check| check["member"] == format!("app/{name}"));
        expect("doctor", &findings.count(), &expected.len())?;

        if let Some(metrics) = &self.metrics {
            let values = |metric: &str, key: &str| -> BTreeSet<&str> {
                let own = metrics
                    .lines()
                    .filter(|line| line.starts_with(metric) && line.contains(&format!("app=\"{name}\"")));
                own.filter_map(|line| line.split(&format!("{key}=\"")).nth(1)?.split('"').next()).collect()
            };
            expect("app_health", &values("codeco_app_health{", "health"), &[health].into())?;
            let sample = format!("codeco_app_replicas_ready{{app_namespace=\"default\",app=\"{name}\"}} ");
            let ready = metrics.lines().find_map(|line| line.strip_prefix(&sample)?.parse::<f64>().ok());
            if health == "Unknown" {
                // Its value is the home's last report, which a restart forgets.
                expect("app_replicas_ready exists", &ready.is_some(), &true)?;
            } else {
                expect("app_replicas_ready", &ready, &named(&self.apps)["replicasReady"].as_f64())?;
            }
            expect("app_problem", &values("codeco_app_problem{", "reason"), &expected.into_iter().collect())?;
        }
        Ok(())
    }

    fn check_commands(&self, name: &str, (word, health, expected): State) -> Result<(), String> {
        let described = (self.run)(&["describe", &format!("app/{name}")]).stdout;
        let field = |title: &str| described.lines().find_map(|line| Some(line.strip_prefix(title)?.trim()));
        expect("describe", &(field("Status:"), field("Health:")), &(Some(word), Some(health)))?;
        for reason in expected {
            expect("describe", &described.contains(&format!("\n  {reason}: ")), &true)?;
        }
        for state in BTreeSet::from_iter([word, health].iter().chain(expected)) {
            let listed = (self.run)(&["get", "apps", name, "--state", state, "-o", "name"]).stdout;
            expect(&format!("--state {state}"), &listed, &format!("app/{name}\n"))?;
        }
        Ok(())
    }
}

/// The member whose views are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Asked {
    Hub,
    FirstAgent,
}

fn check_top(screen: &[String], name: &str, (word, _, reasons): State) -> Result<(), String> {
    let own = screen.iter().find_map(|line| line.split_once(&format!("default/{name} ")));
    let cells: Vec<_> = own.map_or("", |(_, cells)| cells).split_whitespace().collect();
    let expected = (Some(word.to_lowercase()), Some(reasons.first().unwrap_or(&"-")));
    expect("top", &(cells.first().map(ToString::to_string), cells.last()), &expected)
        .map_err(|error| format!("{error}:\n{}", screen.join("\n")))
}

/// Waits until all views of a member show the expected states.
fn await_agreement(stage: &Stage, asked: Asked, states: [(&str, State); 14]) {
    let no_hub = ClosedPort::bind();
    let contexts = if asked == Asked::Hub { stage.contexts() } else { stage.contexts_at(0, &no_hub) };
    let run = |arguments: &[&str]| codeco(&contexts, arguments, "");
    let json = |arguments: &[&str]| {
        serde_json::from_str(&run(&[arguments, &["-o", "json"]].concat()).stdout).unwrap_or(Value::Null)
    };
    let mut access = stage.fleet.access().unwrap();
    if asked == Asked::FirstAgent {
        access.server.clone_from(&no_hub.url);
    }
    let api = Api::new(&access, stage.fleet.apis()[..1].to_vec()).unwrap();
    let views = until("all lists to agree", || {
        let views = Views {
            run: &run,
            status: json(&["status"]),
            apps: json(&["get", "apps"]),
            table: run(&["get", "apps"]).stdout,
            doctor: json(&["doctor"]),
            console: api.request("summary/apps", None)?,
            metrics: (asked == Asked::Hub).then(|| local::get(stage.http("hub"), "/metrics").unwrap().1),
        };
        let errors = states
            .iter()
            .filter_map(|(name, state)| Some(format!("{name}: {}", views.check_lists(name, *state).err()?)));
        let errors: Vec<String> = errors.collect();
        if errors.is_empty() { Ok(views) } else { Err(errors.join("\n")) }
    });
    let listed: Vec<_> = views.table.lines().skip(1).filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(listed, states.map(|(name, _)| name), "the rows are sorted by name");
    for (count, health) in [
        ("appsWell", "Healthy"),
        ("appsChanging", "Progressing"),
        ("appsShort", "Degraded"),
        ("appsFailed", "Failed"),
        ("appsUnknown", "Unknown"),
    ] {
        assert_eq!(
            views.status["counts"][count],
            states.iter().filter(|(_, state)| state.1 == health).count(),
            "{count}"
        );
    }
    let mut top = Command::new(program());
    top.args(["top", "--view", "apps"]).env("CODECO_CONFIG", &contexts).env_remove("CODECO_CONTEXT");
    let mut top = Terminal::run(top);
    for (name, state) in states {
        until(name, || check_top(&top.screen(), name, state));
    }
    drop(top);
    for (name, state) in states {
        until(name, || views.check_commands(name, state));
    }
}

fn condition_healthy_agrees_with_all_views_on_every_state() {
    let (_folder, cluster) = cluster();
    let kubeconfig = vec![format!("--kubeconfig={}", cluster.kubeconfig().display()).into()];
    let mut stage = Stage::with_hub(3, 2, RuntimeKind::Process, Vec::new(), kubeconfig, |fleet| {
        fleet.play_sources().unwrap();
    });
    stage.clusters_ready();
    set_up(&mut stage, Some(&cluster));
    await_agreement(&stage, Asked::Hub, STATES.map(|(name, state, _)| (name, state)));
    for (name, (_, health, _), _) in STATES {
        let status = match health {
            "Healthy" => "True",
            "Unknown" => "Unknown",
            _ => "False",
        };
        let path = r#"jsonpath={.status.conditions[?(@.type=="Healthy")]['status','reason']}"#;
        until(name, || {
            let shown = cluster.kubectl(&["get", "codecoapp", name, "-o", path], "").unwrap();
            expect("the condition Healthy", &shown, &format!("{status} {health}"))
        });
    }
}

fn all_views_agree_on_every_state_with_and_without_the_hub() {
    let mut stage =
        Stage::with(3, 2, RuntimeKind::Process, Vec::new(), |fleet| fleet.play_sources().unwrap());
    stage.clusters_ready();
    set_up(&mut stage, None);
    for asked in [Asked::Hub, Asked::FirstAgent] {
        await_agreement(&stage, asked, STATES.map(|(name, state, _)| (name, state)));
    }

    let last_line = "cannot open the database";
    stage.await_output(&["status"], last_line);
    stage.await_output(&["describe", "app/crash-loop"], last_line);
    stage.await_output(&["describe", "app/stopped-rollout"], last_line);
    let waited = stage.run(&["wait", "app/crash-loop", "--for=condition=Ready", "--timeout=0"]);
    assert!(waited.failed_with_exit_code(7).contains(last_line));
    for name in ["app/stopped-rollout", "app/rolled-back"] {
        for options in [&[][..], &["--wait"], &["-o", "json"]] {
            stage.run(&[&["rollout", "status", name], options].concat()).failed_with_exit_code(1);
        }
    }
    stage.run(&["rollout", "status", "app/healthy", "--wait"]).ok();
    stage.run(&["wait", "job/two-problems", "--for=condition=Failed"]).ok();
    stage.run(&["wait", "app/two-problems", "--for=condition=Ready"]).failed_with_exit_code(1);
    stage.run(&["wait", "app/stopped-rollout", "--for=condition=Available"]).ok();
    stage.run(&["wait", "app/healthy", "--for=condition=Complete"]).failed_with_exit_code(1);
    assert_eq!(
        stage.run(&["get", "jobs", "-o", "name"]).ok(),
        "app/finished\napp/scheduled\napp/two-problems\n"
    );
    stage.run(&["rollout", "status", "app/soaking", "--timeout", "1s"]).failed_with_exit_code(7);

    stage.fleet.kill_hub();
    await_agreement(
        &stage,
        Asked::FirstAgent,
        STATES.map(|(name, state, without_hub)| (name, without_hub.unwrap_or(state))),
    );
    let at_agent = stage.run_at(0, &["rollout", "status", "app/stopped-rollout"]);
    assert!(at_agent.failed_with_exit_code(1).contains("[app-not-ready]"));

    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    let status: Value = serde_json::from_str(&stage.run(&["status", "-o", "json"]).ok()).unwrap();
    assert_eq!(status["counts"]["apps"], STATES.len(), "no application drops out of the counts");
    // The restarted hub has never had a report from the dead node.
    let unreported: State = ("Degraded", "Degraded", &["NotReported"]);
    await_agreement(
        &stage,
        Asked::Hub,
        STATES.map(|(name, state, _)| (name, if name == "lost-node" { unreported } else { state })),
    );
}

fn status_names_the_cause_of_each_failed_start() {
    let stage = Stage::new(1, 1, RuntimeKind::Process);
    stage.clusters_ready();
    let probe = json!({"exec": {"command": ["false"]}, "periodSeconds": 1, "failureThreshold": 1});
    let init = json!([{"name": "migrate", "command": ["sh", "-c", "echo schema locked; exit 4"]}]);
    for (name, podspec) in [
        (
            "live",
            json!({"containers": [{"name": "c", "command": ["sleep", "1000"], "livenessProbe": probe}]}),
        ),
        (
            "init",
            json!({"containers": [{"name": "c", "command": ["sleep", "1000"]}], "initContainers": init}),
        ),
        ("typo", json!({"containers": [{"name": "c", "command": ["/bin/serverr"]}]})),
    ] {
        let mut app = scripts(name, &[("web", "", json!({}))], &json!({}));
        app["spec"]["codecoapp-msspec"][0]["podspec"] = podspec;
        stage.run_with(&["apply", "-f", "-"], &app.to_string()).ok();
    }
    stage.await_output(
        &["status"],
        "live/web-0 is crash-looping: container \"c\": it was stopped because its livenessProbe",
    );
    stage.await_output(
        &["status"],
        "init/web-0 is crash-looping: init container migrate ended with exit status 4",
    );
    let refusal = stage.run(&["logs", "init"]).failed_with_exit_code(3);
    assert!(refusal.contains("migrate last logged \"schema locked\" (`-c migrate`"), "{refusal}");
    assert!(stage.run(&["logs", "init", "-c", "migrate"]).ok().contains("schema locked"));
    let nowhere = scripts("lost", &[("web", SERVES, json!({}))], &json!({"nodeSelector": {"disk": "ssd"}}));
    stage.run_with(&["apply", "-f", "-"], &nowhere.to_string()).ok();
    stage.await_output(&["status"], "lost/web-0 cannot be placed");
    let refusal = stage.run(&["logs", "lost"]).failed_with_exit_code(3);
    assert!(refusal.contains("disk=ssd"), "{refusal}");
    until("the program that cannot be run has been tried again", || {
        let replicas = stage.list(&["get", "replicas"]);
        let retried = replicas.iter().find(|row| row["app"] == "typo" && row["restarts"].as_u64() > Some(0));
        assert!(retried.is_none_or(|row| row["reason"] != "CrashLoop"), "{retried:?}");
        retried.filter(|row| row["reason"] == "CannotStart").map(drop).ok_or_else(|| format!("{replicas:?}"))
    });
}

fn unreachable_cluster_is_neither_forgotten_nor_ruled_out() {
    let mut stage = Stage::new(2, 1, RuntimeKind::Process);
    stage.clusters_ready();
    stage.apply_and_wait(&scripts("shop", &[("web", SERVES, json!({}))], &json!({"each": "cluster"})));
    let await_state = |stage: &Stage, name: &str, state| {
        stage.await_output(&["get", "apps", name, "--state", state, "-o", "name"], name);
        until("status agrees", || {
            let status: Value = serde_json::from_str(&stage.run(&["status", "-o", "json"]).ok()).unwrap();
            expect("status", &status["counts"]["appsUnknown"].as_u64(), &Some(u64::from(state != "Healthy")))
        });
    };
    stage.fleet.kill_agent(1);
    await_state(&stage, "shop", "ClusterUnreachable");
    stage.run(&["drain", "cluster/edge-2", "--no-wait"]).ok();
    await_state(&stage, "shop", "Healthy");
    stage.run(&["uncordon", "cluster/edge-2"]).ok();
    await_state(&stage, "shop", "ClusterUnreachable");
    stage.run(&["rollout", "status", "app/shop", "--timeout", "1s"]).failed_with_exit_code(7);

    // A restarted hub does not know the labels of a cluster without a leader.
    stage.fleet.kill_hub();
    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    await_state(&stage, "shop", "ClusterUnreachable");
    assert!(stage.run(&["describe", "cluster/edge-2"]).ok().contains("Unknown"));
    let logs = stage.run(&["logs", "shop/web-1"]).failed_with_exit_code(3);
    assert!(logs.contains("may be running in cluster edge-2"), "{logs}");
    let doctor = stage.run(&["doctor"]);
    assert!(doctor.code == 1 && doctor.stdout.contains("cluster/edge-2"), "{doctor:?}");
    for (name, node) in [("waits", "edge-2/node-1"), ("misspelt", "edge-1/ndoe-1")] {
        stage.run_with(&["apply", "-f", "-"], &app(name, SERVES, node, &json!({})).to_string()).ok();
    }
    let anywhere = json!({"nodeSelector": {"disk": "ssd"}});
    let anywhere = scripts("anywhere", &[("web", SERVES, json!({}))], &anywhere);
    stage.run_with(&["apply", "-f", "-"], &anywhere.to_string()).ok();
    for name in ["waits", "anywhere"] {
        stage.await_output(
            &["describe", "app", name],
            "cluster edge-2 might suit it, but has no reachable leader",
        );
        await_state(&stage, name, "Unschedulable");
    }
    await_state(&stage, "misspelt", "NoMatchingNode");

    stage.fleet.start_agent(1).unwrap();
    stage.run(&["wait", "app/shop", "app/waits", "--for=condition=Ready"]).ok();
    stage.await_output(&["status"], "anywhere/web-0 cannot be placed, because no node matches");
    until("both clusters run the replica again", || {
        let shop: Value = serde_json::from_str(&stage.run(&["get", "app/shop", "-o", "json"]).ok()).unwrap();
        expect("get", &(&shop["replicasReady"], label(&shop["health"])), &(&json!(2), "Healthy"))
    });
}

fn update_that_may_stop_nothing_names_the_missing_resource() {
    let stage = Stage::new(1, 1, RuntimeKind::Process);
    let placement = json!({"disruptionBudget": {"maxUnavailable": 0}});
    let mut shop = scripts("shop", &[("web", SERVES, json!({}))], &placement);
    stage.apply_and_wait(&shop);
    shop["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "900"}});
    stage.run_with(&["apply", "-f", "-"], &shop.to_string()).ok();
    until("status names the resource", || {
        let status = stage.run(&["status"]).stdout;
        let problem = status.lines().find(|line| line.contains("shop/web-0 cannot be replaced"));
        if problem.is_some_and(|line| line.contains("cpu")) { Ok(()) } else { Err(status) }
    });
}

fn drain_that_times_out_names_its_cause() {
    let stage = Stage::new(1, 1, RuntimeKind::Process);
    stage.apply_and_wait(&scripts("shop", &[("web", SERVES, json!({}))], &json!({})));
    until("the drain says why the replica stays", || {
        let refusal = stage.run(&["drain", "edge-1/node-1", "--timeout", "1s"]).failed_with_exit_code(7);
        let error = refusal.lines().find(|line| line.starts_with("error:")).unwrap();
        if error.contains("until a node can run the new copy (") { Ok(()) } else { Err(refusal) }
    });

    stage.await_output(&["status"], "shop/web-0 blocks a drain");
    stage.run(&["uncordon", "edge-1/node-1"]).ok();
    until("the cancelled drain is no problem", || {
        let status: Value = serde_json::from_str(&stage.run(&["status", "-o", "json"]).ok()).unwrap();
        expect("status", &reasons(items(&status, "attention")), &Vec::new())
    });
}

fn drain_expects_the_old_version_to_move_if_the_new_one_fits_nowhere() {
    let stage = Stage::new(1, 2, RuntimeKind::Process);
    let mut shop = scripts("shop", &[("web", SERVES, json!({}))], &json!({}));
    stage.apply_and_wait(&shop);
    shop["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "900"}});
    stage.run_with(&["apply", "-f", "-"], &shop.to_string()).ok();
    stage.await_output(&["status"], "shop/web-0 cannot be replaced");
    let node = format!("edge-1/{}", stage.list(&["get", "replicas"])[0]["node"].as_str().unwrap());
    let drain = stage.run(&["drain", &node]);
    assert!(!drain.stderr.contains("block"), "{drain:?}");
    assert!(drain.ok().contains("draining, 1 replica to move\n"));

    let misspelt = stage.run(&["cluster", "lost", "egde-1"]);
    assert!(misspelt.stderr.contains("no cluster egde-1 is known"), "{misspelt:?}");
}
