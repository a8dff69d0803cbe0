//! The same application between real kubelets and the `containers` runtime.

use codeco_tests::bed::{Bed, Machines, Names, Stock};
use codeco_tests::{MACHINES_AND_BED, Story, story};

use super::{LEASE, SHAPES, Shapes};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_every_service_answers_between_pods_and_containers, members: 16).needs(&MACHINES_AND_BED)];

const PODS: &str = "edge-1";
const CONTAINERS: &str = "edge-2";
/// Logs the answers of two Services of one workload: one that the leader writes, and a listed one.
const STEADY_CALLS: &str = "while :; do for to in mail:5000 mail-web:80; do \
                            wget -qO- $to || echo failed; done; usleep 50000; done";

fn long_every_service_answers_between_pods_and_containers() {
    let mut bed = Bed::start().unwrap();
    bed.mirror_tags().unwrap();
    bed.add_cluster(PODS, 1).unwrap();
    let machines = Machines::beside(&bed, Stock::Small).unwrap();
    bed.mirror_images().unwrap();
    let _names = Names::serve(&bed).unwrap();
    bed.install_agents(PODS, &["pods.exec=true", &format!("settings.CODECO_LEASE_MS={}", LEASE.as_millis())])
        .unwrap();
    machines.bed(&["add", "box"]).unwrap();
    machines.start_agent("box", CONTAINERS, LEASE).unwrap();
    let shapes = Shapes(&machines);
    shapes.apply(SHAPES, [PODS, CONTAINERS]);
    shapes.check_every_address();
    shapes.check_new_service_restarts_nothing([PODS, CONTAINERS]);
    bed.say("every address answers");

    let replicated =
        SHAPES.replace("{name: mail-v1}\nspec:\n  replicas: 1", "{name: mail-v1}\nspec:\n  replicas: 2");
    shapes.apply(&replicated, [PODS, CONTAINERS]);
    let pod = bed.kubectl(PODS, &["get", "pods", "-l", "serviceName=front", "-o", "name"]).unwrap();
    let start = format!("({STEADY_CALLS}) >/dev/shm/calls 2>&1 </dev/null &");
    bed.kubectl(PODS, &["exec", pod.trim(), "--", "sh", "-c", &start]).unwrap();
    let calls = || shapes.shell("front-0", "cat /dev/shm/calls").unwrap();
    for cluster in [PODS, CONTAINERS] {
        shapes.apply(&replicated, [PODS, cluster]);
        let enough = calls().lines().count() + 200;
        until("further calls", || if calls().lines().count() > enough { Ok(()) } else { Err(String::new()) });
        let calls = calls();
        assert_eq!(Vec::from_iter(calls.lines().filter(|line| *line != "mail-v1")), [""; 0], "to {cluster}");
    }
    bed.say("the backend has moved in and out under requests");

    let with_peers_service = format!(
        "{SHAPES}---\n{{apiVersion: v1, kind: Service, metadata: {{name: stores}}, \
         spec: {{selector: {{app: store}}, ports: [{{port: 80, targetPort: http}}]}}}}\n"
    );
    shapes.apply(&with_peers_service, [PODS, CONTAINERS]);
    let replicas = machines.listed("replicas").unwrap();
    let [local, remote] = [PODS, CONTAINERS].map(|cluster| {
        let replica =
            replicas.iter().find(|it| it["service"] == "store" && it["cluster"] == cluster).unwrap();
        format!("store-{}", replica["index"])
    });
    shapes.await_answer("front-0", "stores:80", &local);
    shapes.shell(&local, "cd /dev/shm/tmp.*; mv index.html hidden").unwrap();
    shapes.await_answer("front-0", "stores:80", &remote);
    shapes.shell(&local, "cd /dev/shm/tmp.*; mv hidden index.html").unwrap();
    shapes.await_answer("front-0", "stores:80", &local);
    bed.say("calls avoid an unready local replica");
}
