//! The first and the last command of an installation, and the upgrade from the released charts.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Instant;

use codeco_tests::bed::{Bed, HUB_NODE, MANAGEMENT, Names, PATIENCE, Requests, request};
use codeco_tests::{BED, BED_AND_RELEASE_0_3_0, CODECO_OF_0_3_0, Story, story};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::nodes::sleeper;
use super::{
    EDGE, OTHER_EDGE, PORT, application, kubectl, pods, server, service, wait_for_answer, wait_for_field,
    wait_ready,
};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(long_one_command_serves_the_demo_and_uninstall_leaves_what_it_says, members: 16).needs(&BED),
    story!(long_upgrade_from_the_charts_of_0_3_0_and_a_rollout_lose_no_request, members: 16)
        .needs(&BED_AND_RELEASE_0_3_0),
];

/// Returns every object of the cluster as `KIND/NAME`, without events and what the API server registers by itself.
fn all_objects(bed: &Bed) -> BTreeSet<String> {
    let kinds = kubectl(bed, MANAGEMENT, "api-resources --verbs=list -o=name");
    let kinds: Vec<&str> = kinds
        .lines()
        .filter(|kind| {
            !kind.starts_with("events") && !kind.starts_with("apiservices") && *kind != "componentstatuses"
        })
        .collect();
    let all = bed.get(MANAGEMENT, &[&kinds.join(","), "-A"]).unwrap();
    let name =
        |it: &Value| format!("{}/{}", it["kind"].as_str().unwrap(), it["metadata"]["name"].as_str().unwrap());
    all["items"].as_array().unwrap().iter().map(name).collect()
}

fn names_in(report: &Value, list: &str) -> BTreeSet<String> {
    let name = |it: &Value| format!("{}/{}", it["kind"].as_str().unwrap(), it["name"].as_str().unwrap());
    report[list].as_array().unwrap().iter().map(name).collect()
}

fn long_one_command_serves_the_demo_and_uninstall_leaves_what_it_says() {
    let mut bed = Bed::empty().unwrap();
    bed.add_cluster(MANAGEMENT, 1).unwrap();
    let _names = Names::serve(&bed).unwrap();
    bed.add_volume(HUB_NODE, "disk", None).unwrap();
    for image in ["codeco-hub", "codeco-agent", "codeco"] {
        bed.load_image(HUB_NODE, image, env!("CARGO_PKG_VERSION")).unwrap();
    }
    let cluster = bed.cluster(MANAGEMENT);
    let command = |arguments: &[&str]| {
        let mut command = bed.codeco_command(arguments);
        command.env("KUBECONFIG", cluster.kubeconfig()).env("PATH", cluster.kubectl_path().parent().unwrap());
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        command
    };
    let run = |arguments: &[&str]| {
        let output = command(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let report = |arguments: &[&str]| -> Value {
        serde_json::from_str(&run(&[arguments, &["-o=json"]].concat())).unwrap()
    };
    let before = all_objects(&bed);

    let began = Instant::now();
    let mut demo = command(&["install", "demo"]).spawn().unwrap();
    let mut lines = BufReader::new(demo.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut address_after = |start: &str| {
        let line =
            lines.by_ref().inspect(|line| println!("{line}")).find(|line| line.starts_with(start)).unwrap();
        line.split('/').nth(2).unwrap().parse().unwrap()
    };
    let (page, console) = (address_after("Call the demo"), address_after("Open the console"));
    bed.say(&format!("the demo is served after {:.1?}", began.elapsed()));
    let answer = until("the demo to answer", || request(page, "/"));
    assert!(answer.contains("origin-0"), "{answer}");
    assert!(request(console, "/").unwrap().contains("<html"));
    until("`status` to find nothing", || {
        bed.codeco(&["wait", "app/media-streaming", "--for=condition=Healthy"]).map_err(|it| it.to_string())
    });
    kill_process(Pid::from_child(&demo), Signal::INT).unwrap();
    assert!(demo.wait().unwrap().success());

    let hub = || {
        kubectl(
            &bed,
            MANAGEMENT,
            "-n codeco-demo get pod/codeco-hub-0 pvc/state-codeco-hub-0 -o=jsonpath={.items[*].metadata.uid}",
        )
    };
    let hub_before = hub();
    let planned = report(&["uninstall", "agent", "--dry-run"]);
    assert_eq!(pods(&bed, MANAGEMENT, "media-streaming").len(), 3, "a dry run changes nothing");
    assert_eq!(names_in(&report(&["uninstall", "agent"]), "kept"), names_in(&planned, "kept"));
    assert_eq!(hub(), hub_before, "the hub stays when the agents of its namespace go");
    assert!(names_in(&planned, "removed").is_disjoint(&all_objects(&bed)));
    assert!(run(&["install", "demo", "--once"]).contains("the demo answers"));

    let kept = names_in(&report(&["uninstall"]), "kept");
    assert!(kept.contains("PersistentVolumeClaim/state-codeco-hub-0"), "{kept:?}");
    until("only the kept objects to be left", || {
        let left = &all_objects(&bed) - &before;
        if left == &kept - &before { Ok(()) } else { Err(format!("{left:?} instead of {kept:?}")) }
    });
}

fn long_upgrade_from_the_charts_of_0_3_0_and_a_rollout_lose_no_request() {
    let mut bed = Bed::start_released(&CODECO_OF_0_3_0).unwrap();
    for cluster in [EDGE, OTHER_EDGE] {
        bed.add_cluster(cluster, 2).unwrap();
        bed.install_agents(cluster, &[]).unwrap();
    }
    let in_waves = json!({"each": "cluster", "rollout": {"waves": [1, "100%"], "soak": "5s"}});
    let web = |version| application("web", &server("web", version, PORT, ":"), &in_waves);
    let mut probing = sleeper("probe");
    probing["hostPID"] = true.into();
    kubectl(&bed, MANAGEMENT, "label namespace default pod-security.kubernetes.io/enforce=baseline");
    for app in [web("1"), application("probe", &probing, &json!({"partitionPolicy": "fence"}))] {
        bed.apply(MANAGEMENT, &app).unwrap();
        wait_ready(&bed, app["metadata"]["name"].as_str().unwrap());
    }
    let requests = [EDGE, OTHER_EDGE].map(|cluster| {
        let (node, address) = (bed.nodes_of(cluster).remove(0), service(&bed, cluster, "web", PORT));
        wait_for_answer(&bed, &node, address, "/", "1");
        Requests::start(&bed, &node, address).unwrap()
    });
    let containers = |bed: &Bed| {
        [EDGE, OTHER_EDGE].map(|it| {
            kubectl(bed, it, "get pods -o=jsonpath={.items[*].status.containerStatuses[*].containerID}")
        })
    };
    let before = containers(&bed);

    bed.use_todays_charts();
    bed.load_image(HUB_NODE, "codeco-hub", "today").unwrap();
    bed.install(MANAGEMENT, "hub", "image.tag=today").unwrap();
    for cluster in [EDGE, OTHER_EDGE] {
        bed.nodes_of(cluster).iter().for_each(|node| bed.load_image(node, "codeco-agent", "today").unwrap());
        bed.install(cluster, "node-agent", "image.tag=today").unwrap();
        for workload in ["codeco-node-agent", "codeco-guard"] {
            kubectl(&bed, cluster, &format!("-n codeco rollout status daemonset/{workload} {PATIENCE}"));
        }
        bed.wait_for_agents(cluster).unwrap();
    }
    until("`doctor` to list what is to be tightened", || {
        let checks = bed.codeco(&["doctor"]).map_err(|error| error.to_string())?;
        let findings =
            ["default/probe is exempt", "Secrets of all namespaces", "read logs in all namespaces"];
        if findings.iter().all(|it| checks.contains(it)) { Ok(()) } else { Err(checks) }
    });
    ["web", "probe"].iter().for_each(|app| wait_ready(&bed, app));
    assert_eq!(containers(&bed), before, "the upgrade restarts no container");
    wait_for_field(&bed, MANAGEMENT, "codecoapp/web --subresource=scale", "{.spec.replicas}", "1");

    bed.apply(MANAGEMENT, &web("2")).unwrap();
    wait_ready(&bed, "web");
    for (cluster, requests) in [EDGE, OTHER_EDGE].into_iter().zip(requests) {
        wait_for_answer(&bed, &bed.nodes_of(cluster)[0], service(&bed, cluster, "web", PORT), "/", "2");
        let (answered, failed) = requests.finish();
        bed.say(&format!("{answered} requests were answered, and {} have failed", failed.len()));
        assert!(answered > 0 && failed.is_empty(), "{:#?}", &failed[..failed.len().min(20)]);
    }

    // Only the application that was there before the upgrade is exempt.
    kubectl(&bed, MANAGEMENT, "scale codecoapp/probe --replicas=2");
    wait_ready(&bed, "probe");
    bed.apply(MANAGEMENT, &application("later", &probing, &json!({}))).unwrap();
    wait_for_field(&bed, MANAGEMENT, "codecoapp/later", "{.status.status}", "Error");
}
