//! The troubles of a team's daily work, each in its shortest form. Every case runs whatever became of the others, and
//! the set-up needs nothing new. So a run with an older program and its charts lists their faults.

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use codeco_tests::bed::{Bed, HUB_NODE, MANAGEMENT, PATIENCE};
use codeco_tests::netlab::OwnNetwork;
use codeco_tests::{BED, Story, story};
use serde_json::{Value, json};

use super::nodes::{LEASE, sleeper};
use super::releases::{BAD_IMAGE, NEW_PORT};
use super::{
    EDGE, OTHER_EDGE, PORT, application, condition, listed, node_of, pods, server, service, wait_for_answer,
    wait_ready,
};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_daily_troubles_of_a_team_end_well, members: 16).needs(&BED)];

/// Time limit of the last wait of a case that has the bed to itself. It is shorter than that of [`until`], because
/// those of an older program run out one after the other.
const LONE_PATIENCE: Duration = Duration::from_secs(90);
const HUB_SET: &str = "statefulset/codeco-hub";
const HUB_POD: &str = "pod/codeco-hub-0";

/// Pairs functions of one type with their names.
macro_rules! named {
    ($kind:ty; $($case:ident),+ $(,)?) => {
        [$((stringify!($case), $case as $kind)),+]
    };
}

/// As [`until`], within [`LONE_PATIENCE`]. It returns its failure, so that the case can repair the bed first.
fn eventually(what: &str, mut poll: impl FnMut() -> Result<(), String>) -> Result<(), String> {
    let began = Instant::now();
    let ended = codeco_tests::until(what, || match poll() {
        Err(last) if began.elapsed() > LONE_PATIENCE => Ok(Err(format!("waited in vain for {what}: {last}"))),
        polled => polled.map(Ok),
    });
    ended.map_err(|error| error.to_string())?
}

/// Keeps a placement to the cluster of three nodes.
fn in_edge(mut placement: Value) -> Value {
    placement["clusterSelector"] = json!({"site": EDGE});
    placement
}

fn apply_in_edge(bed: &Bed, app: &str, pod: &Value) {
    bed.apply(MANAGEMENT, &application(app, pod, &in_edge(json!({})))).unwrap();
}

/// Applies an application whose two copies prefer different clusters.
fn apply_pair(bed: &Bed, app: &str, pod: &Value, mut placement: Value) {
    placement["replicas"] = 2.into();
    let mut pair = application(app, pod, &placement);
    pair["spec"]["appFailureTolerance"] = "High".into();
    bed.apply(MANAGEMENT, &pair).unwrap();
}

fn object(bed: &Bed, app: &str) -> Value {
    bed.get(MANAGEMENT, &["codecoapp", app]).unwrap()
}

/// Checks, without waiting, that an object's condition has this status.
fn check_condition(bed: &Bed, app: &str, kind: &str, wanted: &str) -> Result<(), String> {
    let status = &object(bed, app)["status"];
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    let is_met = conditions.any(|condition| condition["type"] == kind && condition["status"] == wanted);
    if is_met {
        Ok(())
    } else {
        Err(format!("{} {} {}", status["ready"], status["status"], status["errorMsg"]))
    }
}

/// Checks, without waiting, that the voters of the cluster of three are its nodes that are on.
fn check_voters(bed: &Bed) -> Result<(), String> {
    let cluster = listed(bed, "clusters").into_iter().find(|cluster| cluster["name"] == EDGE).unwrap();
    let voters = cluster["electorate"]["voters"].as_array().into_iter().flatten();
    let voters: BTreeSet<String> = voters.map(|voter| voter["node"].as_str().unwrap().to_owned()).collect();
    let nodes: BTreeSet<String> = bed.nodes_of(EDGE).into_iter().collect();
    if voters == nodes { Ok(()) } else { Err(format!("the voters are {voters:?}")) }
}

/// Runs kubectl in the hub's namespace.
fn at_hub(bed: &Bed, arguments: &[&str]) -> String {
    bed.kubectl(MANAGEMENT, &[&["-n", "codeco"], arguments].concat()).unwrap()
}

fn copies_that_tolerate_failures_reach_the_small_cluster(bed: &Bed) {
    // The order of the bids decides, so one application may be placed well by chance.
    for app in ["pair-a", "pair-b", "pair-c", "pair-d"] {
        apply_pair(bed, app, &sleeper(app), json!({"spread": {"maxPerNode": 1}}));
        wait_ready(bed, app);
        let found = [EDGE, OTHER_EDGE].map(|cluster| pods(bed, cluster, app).len());
        assert!(found == [1, 1], "the clusters have {found:?} copies of {app}");
    }
}

/// Releases a chart with one application, and has Helm take it back if it fails.
fn release(bed: &Bed, app: &str, pod: &Value) -> Result<(), String> {
    let chart = bed.folder().join("charts").join(app);
    fs::create_dir_all(chart.join("templates")).unwrap();
    fs::write(chart.join("Chart.yaml"), format!("{{apiVersion: v2, name: {app}, version: 1.0.0}}")).unwrap();
    let manifest = serde_yaml_ng::to_string(&application(app, pod, &in_edge(json!({})))).unwrap();
    fs::write(chart.join("templates/app.yaml"), manifest).unwrap();
    let upgrade =
        ["upgrade", "--install", app, chart.to_str().unwrap(), "--wait", "--rollback-on-failure", PATIENCE];
    bed.helm(MANAGEMENT, &upgrade).map(drop).map_err(|error| error.to_string())
}

fn with_bad_image(mut pod: Value) -> Value {
    pod["containers"][0]["image"] = BAD_IMAGE.into();
    pod
}

fn helm_fails_for_a_version_that_cannot_run(bed: &Bed) {
    let (app, newcomer) = ("released", "stillborn");
    let mut refused = sleeper(app);
    refused["containers"][0]["comand"] = json!([]);
    let results = std::thread::scope(|scope| {
        let first_install = scope.spawn(|| release(bed, newcomer, &with_bad_image(sleeper(newcomer))));
        release(bed, app, &sleeper(app)).unwrap();
        wait_ready(bed, app);
        [
            ("a stalled rollout", release(bed, app, &with_bad_image(sleeper(app)))),
            ("a refused spec", release(bed, app, &refused)),
            ("a first install that cannot start", first_install.join().unwrap()),
        ]
    });
    let taken: Vec<_> = results.iter().filter(|(_, result)| result.is_ok()).map(|(what, _)| what).collect();
    assert!(taken.is_empty(), "Helm reports success for {taken:?}");
    for error in results.into_iter().filter_map(|(_, result)| result.err()) {
        assert!(error.contains("has been rolled back") || error.contains("has been uninstalled"), "{error}");
        assert!(!error.contains("deadline exceeded"), "Helm need not wait for its time limit: {error}");
    }
}

fn second_application_with_a_services_name_is_refused(bed: &Bed) {
    let apply = |app: &str| {
        let mut manifest = application(app, &server(app, app, PORT, ":"), &in_edge(json!({})));
        manifest["spec"]["codecoapp-msspec"][0]["serviceName"] = "db".into();
        bed.apply(MANAGEMENT, &manifest).unwrap();
    };
    apply("orders");
    wait_ready(bed, "orders");
    apply("billing");
    let is_refused = until("billing to be refused or ready", || {
        if condition(&object(bed, "billing"), "Ready").is_some() {
            return Ok(false);
        }
        let described = bed.codeco(&["describe", "app/billing"]).unwrap();
        if described.contains("belongs to application orders") { Ok(true) } else { Err(described) }
    });
    assert!(is_refused, "both applications with the Service db are ready");
    bed.kubectl(EDGE, &["delete", "service", "db"]).unwrap();
    // The lead does not watch Services. It looks at them again when any application of its cluster changes.
    apply_in_edge(bed, "nudge", &sleeper("nudge"));
    wait_for_answer(bed, &bed.nodes_of(EDGE)[0], service(bed, EDGE, "db", PORT), "/", "orders");
}

fn old_pods_keep_their_port_while_new_ones_do_not_start(bed: &Bed) {
    let app = "moved";
    apply_in_edge(bed, app, &server(app, "1", PORT, ":"));
    wait_ready(bed, app);
    let (node, address) = (bed.nodes_of(EDGE).remove(0), service(bed, EDGE, app, PORT));
    wait_for_answer(bed, &node, address, "/", "1");
    apply_in_edge(bed, app, &with_bad_image(server(app, "2", NEW_PORT, ":")));
    let ports = until("the Service to have the new port", || {
        let text = bed.kubectl(EDGE, &["get", "service", app, "-o=jsonpath={.spec.ports[*].port}"]).unwrap();
        let ports: Vec<u16> = text.split_whitespace().map(|port| port.parse().unwrap()).collect();
        if ports.contains(&NEW_PORT) { Ok(ports) } else { Err(text) }
    });
    assert!(ports.contains(&PORT), "the Service has only {ports:?}, and the old pod listens at {PORT}");
    // The failed pull comes well after the change of the Service, so kube-proxy has that by then.
    until("the new pod to fail", || {
        let states = Value::from(pods(bed, EDGE, app)).to_string();
        if states.contains("ImagePullBackOff") { Ok(()) } else { Err(states) }
    });
    wait_for_answer(bed, &node, address, "/", "1");
}

fn commands_leave_an_objects_application_alone_and_name_the_object(bed: &Bed) {
    let app = "owned";
    // A rollback needs an earlier version.
    for version in ["owned-1", "owned-2"] {
        apply_in_edge(bed, app, &sleeper(version));
        wait_ready(bed, app);
    }
    for command in [&["rollback", "app/owned"][..], &["scale", "app/owned", "--replicas", "2"]] {
        let Err(refusal) = bed.codeco(command) else {
            panic!("{command:?} succeeds behind the object's back")
        };
        assert!(refusal.to_string().contains("kubectl -n default edit codecoapp owned"), "{refusal}");
    }
}

fn object_says_why_its_pod_is_refused(bed: &Bed) {
    let (app, reason) = ("slip", "no more than 15 characters");
    let mut pod = sleeper(app);
    pod["containers"][0]["ports"] = json!([{"containerPort": PORT, "name": "this-name-is-far-too-long"}]);
    apply_in_edge(bed, app, &pod);
    until("the status to give the API server's reason", || {
        let message = object(bed, app)["status"]["errorMsg"].to_string();
        if message.contains(reason) { Ok(()) } else { Err(message) }
    });
    until("an event to give it too", || {
        let rejections = format!("--field-selector=involvedObject.name={app},reason=Rejected");
        let events = bed.kubectl(MANAGEMENT, &["get", "events", &rejections]).unwrap();
        if events.contains(reason) { Ok(()) } else { Err(events) }
    });
}

fn job_is_not_ready_while_it_runs_and_fails_only_once(bed: &Bed) {
    let app = "job";
    let mut pod = sleeper(app);
    pod["restartPolicy"] = "Never".into();
    pod["containers"][0]["command"][2] = "trap exit TERM; until [ -e /end ]; do sleep 1; done; exit 1".into();
    apply_in_edge(bed, app, &pod);
    let running = until("the job to run", || {
        let object = object(bed, app);
        if object["status"]["ready"] == "1/1" { Ok(object) } else { Err(object["status"].to_string()) }
    });
    assert!(condition(&running, "Ready").is_none(), "the job is ready before it has ended");
    let name = pods(bed, EDGE, app)[0]["metadata"]["name"].as_str().unwrap().to_owned();
    until("the job to fail", || {
        // The command fails if the container ends under it, or has ended.
        let _ = bed.kubectl(EDGE, &["exec", &name, "--", "/bin/busybox", "touch", "/end"]);
        check_condition(bed, app, "Failed", "True")
    });
    bed.kubectl(EDGE, &["delete", "pod", &name, "--ignore-not-found", PATIENCE]).unwrap();
    // Each node has handled the deletion by the time that it reports a later pod as ready.
    let later = application("later", &sleeper("later"), &in_edge(json!({"each": "node"})));
    bed.apply(MANAGEMENT, &later).unwrap();
    wait_ready(bed, "later");
    assert!(pods(bed, EDGE, app).is_empty(), "the job runs again");
    check_condition(bed, app, "Failed", "True").unwrap();
}

fn replica_leaves_a_cluster_that_lacks_its_config_map(bed: &Bed) {
    let app = "tuned";
    // The management cluster lacks it too, so it cannot travel.
    bed.kubectl(EDGE, &["create", "configmap", "tuning"]).unwrap();
    let mut pod = sleeper(app);
    pod["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "tuning"}}]);
    apply_pair(bed, app, &pod, json!({}));
    until("both replicas to run where the ConfigMap is", || check_condition(bed, app, "Ready", "True"));
    assert_eq!(pods(bed, EDGE, app).len(), 2);
}

fn fence_pod_outlasts_the_pod_of_its_agent(bed: &Bed) {
    let app = "once";
    let fenced = application(app, &sleeper(app), &in_edge(json!({"partitionPolicy": "fence"})));
    bed.apply(MANAGEMENT, &fenced).unwrap();
    wait_ready(bed, app);
    // A restart gives another container, and a kill another state.
    let containers = || -> Vec<String> {
        let describe = |pod: &Value| {
            let status = &pod["status"]["containerStatuses"][0];
            format!("{} {}", status["containerID"], status["state"])
        };
        pods(bed, EDGE, app).iter().map(describe).collect()
    };
    let before = containers();
    let beside = format!("--field-selector=spec.nodeName={}", node_of(&pods(bed, EDGE, app)[0]));
    let agents = "--selector=app.kubernetes.io/name=codeco-node-agent";
    bed.kubectl(EDGE, &["-n", "codeco", "delete", "pods", agents, &beside, PATIENCE]).unwrap();
    let deleted = Instant::now();
    bed.kubectl(EDGE, &["-n", "codeco", "rollout", "status", "daemonset/codeco-node-agent", PATIENCE])
        .unwrap();
    bed.wait_for_agents(EDGE).unwrap();
    // A guard that has lost its agent for good acts only when the lease ends.
    let after = until("the pod to change, or a lease to pass", || {
        let (has_passed, now) = (deleted.elapsed() > LEASE, containers());
        if has_passed || now != before { Ok(now) } else { Err(String::new()) }
    });
    assert!(after == before, "the `fence` pod was killed: {before:?} has become {after:?}");
}

fn readiness_is_unknown_to_a_hub_that_hears_no_agent(bed: &Bed) {
    let app = "steady";
    apply_in_edge(bed, app, &sleeper(app));
    wait_ready(bed, app);
    // Agents speak UDP. The API server stays within the hub's reach, by TCP.
    let outage = "add table ip outage; add chain ip outage agents { type filter hook forward priority 0; }; \
                  add rule ip outage agents meta l4proto udp drop";
    bed.node(HUB_NODE).run(&["nft", outage]).unwrap();
    let unknown = bed
        .kubectl(MANAGEMENT, &["-n", "codeco", "delete", HUB_POD, PATIENCE])
        .map_err(|error| error.to_string())
        .and_then(|_| eventually("Ready=Unknown", || check_condition(bed, app, "Ready", "Unknown")));
    bed.node(HUB_NODE).run(&["nft", "delete table ip outage"]).unwrap();
    bed.wait_for_agents(EDGE).unwrap();
    unknown.unwrap();
    wait_ready(bed, app);
}

fn restart_hub_with(bed: &Bed, kubeconfig: &str) {
    at_hub(bed, &["set", "env", HUB_SET, &format!("CODECO_KUBECONFIG={kubeconfig}")]);
    at_hub(bed, &["rollout", "status", HUB_SET, PATIENCE]);
}

fn doctor_and_log_name_a_bad_certificate_of_the_api_server(bed: &Bed) {
    let (name, account) = ("wrong.example", "/var/run/secrets/kubernetes.io/serviceaccount");
    let cluster = json!({
        "server": format!("https://{}:{}", OwnNetwork::ADDRESS, bed.cluster(MANAGEMENT).api_port()),
        "certificate-authority": format!("{account}/ca.crt"),
        "tls-server-name": name,
    });
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "own",
        "clusters": [{"name": "own", "cluster": cluster}],
        "users": [{"name": "own", "user": {"tokenFile": format!("{account}/token")}}],
        "contexts": [{"name": "own", "context": {"cluster": "own", "user": "own"}}],
    });
    // This folder is the hub's volume.
    fs::write(bed.node(HUB_NODE).folder().join("disk/lib/hub/kubeconfig"), kubeconfig.to_string()).unwrap();
    bed.node(HUB_NODE).run(&["chmod", "644", "/var/lib/hub/kubeconfig"]).unwrap();
    restart_hub_with(bed, "/var/lib/codeco/kubeconfig");
    let diagnosed = attempt(|| {
        // Other checks may fail while the agents return to the hub.
        let has_failed = until("doctor to pass, or to name the certificate", || {
            match bed.codeco(&["doctor", "-o", "json"]).map_err(|error| error.to_string()) {
                Ok(_) => Ok(false),
                Err(checks) if checks.contains(name) => Ok(true),
                Err(checks) => Err(checks),
            }
        });
        assert!(has_failed, "doctor passes although the hub cannot reach its API server");
        let logged = eventually("the log to name the certificate", || {
            let log = at_hub(bed, &["logs", HUB_POD]);
            let has_cause = log.lines().any(|line| line.contains("cannot watch") && line.contains(name));
            if has_cause { Ok(()) } else { Err(log) }
        });
        logged.unwrap();
    });
    restart_hub_with(bed, "in-cluster");
    diagnosed.unwrap();
}

fn reinstalled_hub_keeps_its_node_ports(bed: &mut Bed) {
    let ports =
        || bed.get(MANAGEMENT, &["-n", "codeco", "service", "codeco-hub"]).unwrap()["spec"]["ports"].take();
    let node_ports = |ports: &Value| [0, 1].map(|index| ports[index]["nodePort"].as_u64().unwrap());
    let [quic, api] = node_ports(&ports());
    bed.helm(MANAGEMENT, &["uninstall", "codeco-hub", "--namespace=codeco", "--wait", PATIENCE]).unwrap();
    at_hub(bed, &["wait", "--for=delete", HUB_POD, PATIENCE]);
    let values = "service.type=NodePort,image.tag=bed";
    let fixed = format!("{values},service.nodePort={quic},service.apiNodePort={api}");
    let installed = bed.install(MANAGEMENT, "hub", &fixed);
    // A chart without these values refuses them.
    if installed.is_err() {
        bed.install(MANAGEMENT, "hub", values).unwrap();
    }
    let after = node_ports(&ports());
    assert!(after == [quic, api], "the ports {quic} and {api} have become {after:?}\n{installed:?}");
    for cluster in [EDGE, OTHER_EDGE] {
        bed.wait_for_agents(cluster).unwrap();
    }
}

/// Replaces the oldest node as the upgrade of a pool does, and returns its name. CODECO is told nothing.
fn replace_oldest_node(bed: &mut Bed) -> String {
    let old = bed.nodes_of(EDGE).remove(0);
    bed.add_node(EDGE).unwrap();
    bed.wait_for_agents(EDGE).unwrap();
    bed.kubectl(EDGE, &["drain", &old, "--ignore-daemonsets", PATIENCE]).unwrap();
    bed.power_off(&old);
    bed.kubectl(EDGE, &["delete", "node", &old]).unwrap();
    old
}

fn deleted_node_is_forgotten(bed: &mut Bed) {
    let app = "probe";
    bed.apply(MANAGEMENT, &application(app, &sleeper(app), &in_edge(json!({"each": "node"})))).unwrap();
    wait_ready(bed, app);
    let old = replace_oldest_node(bed);
    let forgotten = eventually("the fleet to forget the node", || {
        let is_known = listed(bed, "nodes").iter().any(|node| node["name"] == old);
        if is_known { Err(format!("{old} is listed")) } else { Ok(()) }
    });
    forgotten.unwrap();
    wait_ready(bed, app);
    until("doctor to pass", || bed.codeco(&["doctor"]).map_err(|error| error.to_string()));
}

/// The case before has replaced the first of the three nodes.
fn cluster_has_a_lead_after_two_of_three_nodes_are_replaced(bed: &mut Bed) {
    replace_oldest_node(bed);
    // The hub remembers a lead that is gone, so only new work shows that there is one.
    let app = "newcomer";
    apply_in_edge(bed, app, &sleeper(app));
    eventually("a leader to place new work", || check_condition(bed, app, "Ready", "True")).unwrap();
    eventually("the votes to be on the present nodes", || check_voters(bed)).unwrap();
}

/// Runs a case, and returns the first line of its failure.
fn attempt(case: impl FnOnce()) -> Result<(), String> {
    catch_unwind(AssertUnwindSafe(case)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
        let line = text.lines().next().unwrap_or_default();
        line.trim_start_matches("called `Result::unwrap()` on an `Err` value: ").to_owned()
    })
}

/// Prints the result of a case, and returns that line if it has failed.
fn report(bed: &Bed, name: &str, result: Result<(), String>) -> Option<String> {
    let failure = result.err().map(|failure| format!("{name}: FAILS: {failure}"));
    bed.say(&failure.clone().unwrap_or_else(|| format!("{name}: holds")));
    failure
}

/// Removes the applications of earlier cases, because those that cannot start keep the machine busy.
fn clear(bed: &Bed) {
    // A failure must not keep the later cases from running.
    if let Err(error) = bed.kubectl(MANAGEMENT, &["delete", "codecoapps", "--all", "--wait=false"]) {
        bed.say(&error.to_string());
    }
}

fn long_daily_troubles_of_a_team_end_well() {
    let mut bed = Bed::start().unwrap();
    for (cluster, nodes) in [(EDGE, 3), (OTHER_EDGE, 1)] {
        bed.add_cluster(cluster, nodes).unwrap();
        let label = format!("settings.CODECO_CLUSTER_LABELS=site={cluster}");
        bed.install_agents(cluster, &["guard.enabled=true", &label]).unwrap();
    }
    until("three voters, so that any node may go", || check_voters(&bed));
    let mut failures = Vec::new();

    let run = |(name, case): (&str, fn(&Bed))| report(&bed, name, attempt(|| case(&bed)));
    // A busy cluster may bid too late, so this case runs before the crowd.
    failures.extend(named!(fn(&Bed); copies_that_tolerate_failures_reach_the_small_cluster).map(run));
    clear(&bed);
    let side_by_side = named!(fn(&Bed);
        helm_fails_for_a_version_that_cannot_run,
        second_application_with_a_services_name_is_refused,
        old_pods_keep_their_port_while_new_ones_do_not_start,
        commands_leave_an_objects_application_alone_and_name_the_object,
        object_says_why_its_pod_is_refused,
        job_is_not_ready_while_it_runs_and_fails_only_once,
        replica_leaves_a_cluster_that_lacks_its_config_map,
    );
    std::thread::scope(|scope| {
        let threads = side_by_side.map(|case| scope.spawn(move || run(case)));
        failures.extend(threads.map(|thread| thread.join().unwrap()));
    });
    for case in named!(fn(&Bed);
        fence_pod_outlasts_the_pod_of_its_agent,
        readiness_is_unknown_to_a_hub_that_hears_no_agent,
        doctor_and_log_name_a_bad_certificate_of_the_api_server,
    ) {
        clear(&bed);
        failures.push(run(case));
    }
    // These come last, because a cluster that has lost its lead or its hub stays without.
    for (name, case) in named!(fn(&mut Bed);
        deleted_node_is_forgotten,
        cluster_has_a_lead_after_two_of_three_nodes_are_replaced,
        reinstalled_hub_keeps_its_node_ports,
    ) {
        let result = attempt(|| case(&mut bed));
        failures.push(report(&bed, name, result));
    }

    let failures: Vec<String> = failures.into_iter().flatten().collect();
    assert!(failures.is_empty(), "{} cases have failed:\n{}", failures.len(), failures.join("\n"));
}
