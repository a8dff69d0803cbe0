//! A plain Kubernetes application with every shape of Service, split over two clusters.

pub(crate) mod kubernetes;

use std::collections::BTreeSet;
use std::time::Duration;

use codeco_console::local::get;
use codeco_tests::bed::{Machines, Stock};
use codeco_tests::{MACHINES, Story, story};
use serde_json::{Value, json};

use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(every_service_answers_between_containers_and_processes, members: 8).needs(&MACHINES)];

const SHAPES: &str = include_str!("shapes.yaml");
/// A lease that a busy machine does not miss.
const LEASE: Duration = Duration::from_secs(20);
const CALLERS: [&str; 5] = ["front-0", "mail-v1-0", "reviews-v2-0", "store-0", "store-1"];
/// Names and ports, with the start of their answers.
const ADDRESSES: [(&str, u16, &str); 10] = [
    ("front", 80, "front"),
    ("front-external", 81, "front"),
    ("mail", 5000, "mail-v1"),
    ("mail-web", 80, "mail-v1"),
    ("mail-pods", 8002, "mail-v1"),
    ("reviews", 9080, "reviews-v"),
    ("primary", 80, "store-0"),
    ("peers", 8005, "store-"),
    ("store-0.peers", 8005, "store-0"),
    ("store-1.peers", 8005, "store-1"),
];

/// The application in one fleet.
struct Shapes<'a>(&'a Machines);

impl Shapes<'_> {
    /// Puts `front` and `vault` into the first cluster, and the other Deployments into the second.
    fn apply(&self, manifests: &str, [first, second]: [&str; 2]) {
        let file = self.0.folder().join("shapes.yaml");
        std::fs::write(&file, manifests).unwrap();
        let line = format!(
            "apply --prune --wait --timeout=240s --name shapes -f {} --cluster front={first} --cluster vault={first} \
             --cluster mail-v1={second} --cluster reviews-v1={second} --cluster reviews-v2={second}",
            file.display()
        );
        self.0.codeco(&Vec::from_iter(line.split(' '))).unwrap();
    }

    fn shell(&self, replica: &str, script: &str) -> Result<String, String> {
        self.0
            .codeco(&["exec", &format!("shapes/{replica}"), "--", "sh", "-c", script])
            .map_err(|it| it.to_string())
    }

    fn call(&self, replica: &str, address: &str) -> Result<String, String> {
        self.shell(replica, &format!("busybox timeout 30 busybox wget -Y off -qO- {address}"))
    }

    fn await_answer(&self, replica: &str, address: &str, expected: &str) {
        until(&format!("{address} to answer {replica} with {expected}"), || {
            let answer = self.call(replica, address)?;
            if answer.starts_with(expected) { Ok(()) } else { Err(answer) }
        });
    }

    fn check_every_address(&self) {
        for caller in CALLERS {
            for (name, port, expected) in ADDRESSES {
                self.await_answer(caller, &format!("{name}:{port}"), expected);
                let long = format!("{name}.default.svc.cluster.local:{port}");
                let answer = self.call(caller, &long).unwrap();
                assert!(answer.starts_with(expected), "{caller} to {long}: {answer}");
            }
        }
        for version in ["reviews-v1", "reviews-v2"] {
            self.await_answer("front-0", "reviews.default:9080", version);
        }
        self.await_answer("mail-v1-0", "vault:8006", "vault");
        let denied = self.call("reviews-v2-0", "vault:8006");
        assert!(denied.is_err(), "the NetworkPolicy was bypassed: {denied:?}");
    }

    fn tokens(&self) -> BTreeSet<String> {
        let replicas = self.0.listed("replicas").unwrap();
        replicas.iter().map(|it| format!("{} {} {}", it["service"], it["index"], it["token"])).collect()
    }

    fn check_new_service_restarts_nothing(&self, clusters: [&str; 2]) {
        let before = self.tokens();
        let ports = json!([{"name": "open", "port": 25, "targetPort": 8002}, {"name": "closed", "port": 26}]);
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": "post"},
            "spec": {"selector": {"app": "mail"}, "ports": ports},
        });
        self.apply(&format!("{SHAPES}---\n{service}\n"), clusters);
        for caller in CALLERS {
            self.await_answer(caller, "post:25", "mail-v1");
        }
        assert_eq!(self.tokens(), before);
    }

    fn app(&self) -> Value {
        self.0.listed("apps").unwrap().remove(0)
    }
}

fn every_service_answers_between_containers_and_processes() {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.add_hub("box").unwrap();
    machines.start_agent("box", "edge-1", LEASE).unwrap();
    machines.bed(&["add", "plain"]).unwrap();
    let lease = format!("lease-ms = {}", LEASE.as_millis());
    machines.bed(&["agent", "plain", "edge-2", "runtime = \"process\"", &lease]).unwrap();
    let shapes = Shapes(&machines);
    shapes.apply(SHAPES, ["edge-1", "edge-2"]);
    shapes.check_every_address();
    assert_eq!(get(machines.address("box", 30081).unwrap(), "/").unwrap().1.trim(), "front");
    assert_eq!(shapes.app()["phase"], "Running", "a call that a policy denies is no failure");
    shapes.check_new_service_restarts_nothing(["edge-1", "edge-2"]);

    shapes.call("front-0", "post:26").unwrap_err();
    until("the status to name the Service", || {
        let status = machines.codeco(&["status"]).unwrap_or_else(|error| error.to_string());
        if status.contains("post:26 is unreachable") { Ok(()) } else { Err(status) }
    });
    assert_eq!(shapes.app()["phase"], "Degraded");

    machines.run("box", "systemctl restart codeco-agent").unwrap();
    shapes.await_answer("front-0", "post:25", "mail-v1");
    channel_has_the_names_and_ports_of_its_service(&machines);
}

/// Without `openServices`, only the sender of a channel gets the addresses.
fn channel_has_the_names_and_ports_of_its_service(machines: &Machines) {
    let idle =
        json!({"containers": [{"name": "main", "image": "busybox:1.37", "command": ["sleep", "999"]}]});
    let sender = |name: &str, port: u16| {
        let channel = json!({"otherService": {"serviceName": "api-v1", "port": port}});
        json!({"serviceName": name, "podspec": idle, "serviceChannels": [channel]})
    };
    let script = "cd /dev/shm; echo api >index.html; exec httpd -f -p 8080";
    let server = json!({
        "name": "main", "image": "busybox:1.37", "command": ["sh", "-c", script], "ports": [{"containerPort": 8080}],
    });
    let runtime = |name: &str| json!({"nodeSelector": {"kubernetes.io/hostname": name}});
    let app = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": "declared"},
        "spec": {
            "codecoapp-msspec": [
                sender("by-port", 80),
                sender("by-target", 8080),
                {"serviceName": "bystander", "podspec": idle},
                {
                    "serviceName": "api-v1", "podspec": {"containers": [server]},
                    "service": {"name": "api", "ports": [{"port": 80, "targetPort": 8080}]},
                },
            ],
            "placement": {"services": {
                "by-port": runtime("box"), "by-target": runtime("plain"), "bystander": runtime("box"), "api-v1": runtime("box"),
            }},
        },
    });
    let file = machines.folder().join("declared.json");
    std::fs::write(&file, app.to_string()).unwrap();
    machines.codeco(&["apply", "--wait", "-f", file.to_str().unwrap()]).unwrap();
    let call = |caller: &str, address: &str| {
        machines.codeco(&[
            "exec",
            &format!("declared/{caller}"),
            "--",
            "busybox",
            "wget",
            "-Yoff",
            "-qO-",
            address,
        ])
    };
    for (caller, address) in [
        ("by-port", "api:80"),
        ("by-port", "api-v1:80"),
        ("by-target", "api:80"),
        ("by-target", "api-v1:8080"),
    ] {
        assert_eq!(call(caller, address).unwrap(), "api\n", "{caller} to {address}");
    }
    call("bystander", "api:80").unwrap_err();
}
