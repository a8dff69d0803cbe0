//! The use and the energy of containers, and the scalers that follow their load.

use codeco_tests::bed::{Machines, Stock};
use codeco_tests::{MACHINES, Story, story};
use serde_json::{Value, json};

use super::pod_spec::{exec, shell, waiting};
use super::{await_node, manifest, nodes_of};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_containers_are_measured_and_scale_by_each_signal, members: 4).needs(&MACHINES)];

/// A scaler's minute lasts half a second.
const PACE: &str = "usage-hour-ms = 30000";
const HELD_BYTES: u64 = 20_000_000;

fn server(name: &str, preparation: &str) -> Value {
    let script = format!("mkdir /w; cd /w; echo here > index.html; {preparation}; exec httpd -f -p 8080");
    let probe = json!({"tcpSocket": {"port": 8080}, "periodSeconds": 1});
    let container =
        shell("main", &script, json!({"ports": [{"containerPort": 8080}], "readinessProbe": probe}));
    json!({"serviceName": name, "podspec": {"terminationGracePeriodSeconds": 1, "containers": [container]}})
}

fn await_copies(machines: &Machines, service: &str, count: usize) {
    until(&format!("{count} copies of {service}"), || {
        let nodes = nodes_of(machines, &format!("load/{service}"));
        if nodes.len() == count { Ok(()) } else { Err(format!("{:?}", machines.listed("scalers"))) }
    });
}

fn long_containers_are_measured_and_scale_by_each_signal() {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.bed(&["add", "box"]).unwrap();
    machines.bed(&["hub", "box", PACE]).unwrap();
    await_node(&machines, "box", "containers", &[PACE, "power-watts = \"60,180\"", "energy-ms = 1000"]);
    let busy = shell("main", "while :; do :; done", json!({"resources": {"limits": {"cpu": "20m"}}}));
    let channels = ["calls", "bytes"]
        .map(|name| json!({"channelName": name, "otherService": {"serviceName": name, "port": 8080}}));
    let services = json!([
        {"serviceName": "cpu", "podspec": {"terminationGracePeriodSeconds": 1, "containers": [busy]}},
        server("memory", &format!("head -c {HELD_BYTES} /dev/zero > /dev/shm/held")),
        server("metric", "echo queue 25 > metrics"),
        server("calls", ":"),
        server("bytes", "head -c 100000 /dev/zero > big"),
        {"serviceName": "caller", "podspec": {"containers": [waiting(json!({}))]}, "serviceChannels": channels},
    ]);
    let placement = json!({"services": {
        "cpu": {"autoscale": {"max": 2}},
        "memory": {"autoscale": {"max": 2, "signal": "memory"}},
        "metric": {"autoscale": {"max": 2, "metric": {"name": "queue", "port": 8080}, "perReplica": 20}},
        "calls": {"autoscale": {"min": 0, "max": 2, "signal": "connections", "perReplica": 2}},
        "bytes": {"autoscale": {"min": 0, "max": 2, "signal": "traffic", "perReplica": "100k"}},
    }});
    machines.codeco(&["apply", "-f", &manifest(&machines, "load", &services, &placement), "--wait"]).unwrap();
    for service in ["cpu", "memory", "metric"] {
        await_copies(&machines, service, 2);
    }
    until("the metric of each copy to count once", || {
        let scalers = machines.listed("scalers").map_err(|error| error.to_string())?;
        let is_summed =
            scalers.iter().any(|it| it["service"] == "metric" && it["load"].as_f64() == Some(50.0));
        if is_summed { Ok(()) } else { Err(format!("{scalers:?}")) }
    });

    until("the use of each copy", || {
        let rows = machines.listed("usage").map_err(|error| error.to_string())?;
        let used = |service: &str, resource: &str| {
            rows.iter().find(|row| row["service"] == service).and_then(|row| row["used"][resource].as_u64())
        };
        let has_memory = |service| used(service, "memory").map(|bytes| bytes >= HELD_BYTES);
        let is_right = used("cpu", "cpu") >= Some(10)
            && (has_memory("memory"), has_memory("caller")) == (Some(true), Some(false));
        if is_right { Ok(()) } else { Err(format!("{rows:?}")) }
    });
    until("energy and a profile", || {
        let text = machines.codeco(&["describe", "app/load"]).map_err(|error| error.to_string())?;
        if text.contains("J curve)") && text.contains("  memory: up to ") { Ok(()) } else { Err(text) }
    });

    let loads = [
        ("calls", "for call in 1 2 3 4 5; do sleep 1000 | nc calls 8080 & done"),
        ("bytes", "while sleep 0.2; do wget -qO /dev/null bytes:8080/big; done"),
    ];
    for (service, load) in loads {
        await_copies(&machines, service, 0);
        machines.say(&format!("a call wakes {service}"));
        assert_eq!(exec(&machines, "load/caller", &format!("wget -qO- {service}:8080")).unwrap(), "here\n");
        exec(&machines, "load/caller", &format!("setsid sh -c '{load}' > /dev/null 2>&1 & sleep 1")).unwrap();
        await_copies(&machines, service, 2);
    }
}
