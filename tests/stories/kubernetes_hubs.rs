//! Two hubs serve the applications of one Kubernetes cluster: one handles new applications, and the other
//! takes over when it dies.
use std::collections::BTreeSet;

use codeco_console::kubernetes::Cluster;
use codeco_console::local::free_address;
use codeco_tests::{Fleet, FleetShape, Lease, cluster};
use codeco_tests::{KUBERNETES, Story, story};
use rustix::process::{Pid, Signal, kill_process};

use crate::second_hub::SecondHub;

pub(crate) const STORIES: &[Story] =
    &[story!(second_hub_takes_over_new_applications_without_duplicates, members: 8).needs(&KUBERNETES)];

const SHAPE: FleetShape = FleetShape { clusters: 1, nodes: 3, lease: Lease::Short };

/// A manifest with autonomous replicas.
fn app(name: &str, replicas: u32) -> String {
    format!(
        "
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: {name}}}
spec:
  codecoapp-msspec:
  - serviceName: front
    podspec:
      containers:
      - name: main
        image: docker.io/library/busybox:1.37
        command: [sleep, '1000000']
        resources: {{requests: {{cpu: 100m, memory: 16Mi}}}}
  placement: {{replicas: {replicas}}}
"
    )
}

fn wait_ready(cluster: &Cluster, name: &str) {
    let name = format!("codecoapp/{name}");
    cluster.kubectl(&["wait", "--for=condition=Ready", &name, "--timeout=90s"], "").unwrap();
}

/// The holder of the Kubernetes `Lease` object that selects the hub for new applications, and the number of
/// times that the holder has changed.
fn hub_lease(cluster: &Cluster) -> (String, String) {
    let template = "jsonpath={.spec.holderIdentity} {.spec.leaseTransitions}";
    let text = cluster.kubectl(&["get", "lease", "codeco-hub", "-o", template], "").unwrap();
    let (holder, transitions) = text.split_once(' ').unwrap();
    (holder.to_owned(), transitions.to_owned())
}

fn tokens(fleet: &Fleet, app: &str) -> BTreeSet<String> {
    let replicas = fleet.replicas().unwrap().into_iter().filter(|replica| replica.app.as_str() == app);
    replicas.filter_map(|replica| replica.token).collect()
}

fn second_hub_takes_over_new_applications_without_duplicates() {
    let (folder, cluster) = cluster();
    let kubeconfig = format!("--kubeconfig={}", cluster.kubeconfig().display());
    // The second hub's address. The agents are told of it before that hub starts.
    let udp = free_address().unwrap();
    let mut fleet = Fleet::start_placed(SHAPE, false, |local| {
        local.add_hub_arg(kubeconfig.clone().into());
        for agent in 0..3 {
            local.add_agent_args(agent, ["--hub".to_owned(), udp.to_string()]);
        }
    })
    .unwrap();
    let state = folder.path().join("hub-2");
    std::fs::create_dir_all(&state).unwrap();
    let second = SecondHub::start(&state, &fleet.local.hub_state(), udp, &kubeconfig);
    cluster.kubectl(&["apply", "-f", "-"], &app("web", 3)).unwrap();
    wait_ready(&cluster, "web");
    let before = tokens(&fleet, "web");
    assert_eq!(before.len(), 3);
    let (first_hub, transitions) = hub_lease(&cluster);
    assert_eq!(transitions, "0", "{first_hub} was there first");

    // Kill the first hub.
    fleet.local.kill_hub();
    cluster.kubectl(&["apply", "-f", "-"], &app("next", 2)).unwrap();
    wait_ready(&cluster, "next");
    let (holder, transitions) = hub_lease(&cluster);
    assert!(holder != first_hub && transitions == "1", "{holder} {transitions}");
    assert_eq!(tokens(&fleet, "web"), before, "the dead hub's application keeps running");

    // Only its home can change an application; the object's status names the home that the change waits for.
    cluster.kubectl(&["apply", "-f", "-"], &app("web", 2)).unwrap();
    let wait = ["wait", "--for=condition=Accepted=false", "codecoapp/web", "--timeout=60s"];
    cluster.kubectl(&wait, "").unwrap();
    let message =
        cluster.kubectl(&["get", "codecoapp", "web", "-o", "jsonpath={.status.errorMsg}"], "").unwrap();
    assert!(message.contains(&first_hub) && message.contains("unreachable"), "{message}");
    cluster
        .kubectl(&["wait", "--for=condition=Ready=Unknown", "codecoapp/web", "--timeout=60s"], "")
        .unwrap();

    // The first hub returns: it handles its own applications again, while the second keeps handling new ones.
    fleet.local.start_hub().unwrap();
    fleet.local.wait_hub().unwrap();
    cluster.kubectl(&["wait", "--for=condition=Accepted", "codecoapp/web", "--timeout=60s"], "").unwrap();
    let changed = fleet.until("the change is made", |fleet| {
        let now = tokens(fleet, "web");
        if now.len() == 2 && now.is_subset(&before) { Ok(()) } else { Err(format!("{now:?} of {before:?}")) }
    });
    changed.unwrap();
    assert_eq!(hub_lease(&cluster).0, holder);
    let mut names: Vec<String> = fleet.apps().unwrap().iter().map(|app| app.name.to_string()).collect();
    names.sort();
    assert_eq!(names, ["next", "web"], "no application is duplicated");

    // A hub that shuts down cleanly releases the Lease.
    let mut second = second;
    let pid = Pid::from_raw(i32::try_from(second.child.id()).unwrap()).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
    second.child.wait().unwrap();
    assert_ne!(hub_lease(&cluster).0, holder, "{} has left", second.udp);
    cluster.kubectl(&["apply", "-f", "-"], &app("last", 1)).unwrap();
    wait_ready(&cluster, "last");
    assert_eq!(hub_lease(&cluster).0, first_hub);
}
