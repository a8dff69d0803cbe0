//! Pods follow their load, and a channel from another cluster wakes them.

use codeco_tests::bed::{Bed, MANAGEMENT};
use codeco_tests::{BED, Story, story};
use serde_json::{Value, json};

use super::{
    EDGE, OTHER_EDGE, PORT, application, condition, kubectl, listed, pods, server, wait_for_field, wait_ready,
};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_pods_follow_their_load_and_a_channel_wakes_them, members: 16).needs(&BED)];

fn await_pods(bed: &Bed, cluster: &str, app: &str, count: usize) {
    until(&format!("{count} ready pods of {app}"), || {
        let pods = pods(bed, cluster, app);
        let is_reached = pods.len() == count && pods.iter().all(|pod| condition(pod, "Ready").is_some());
        if is_reached { Ok(()) } else { Err(format!("{} pods; {:?}", pods.len(), listed(bed, "scalers"))) }
    });
}

fn await_reason(bed: &Bed, app: &str, reason: &str) {
    until(&format!("the object {app} to tell {reason}"), || {
        let status = bed.get(MANAGEMENT, &["codecoapp", app]).unwrap()["status"].clone();
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let is_told = conditions.any(|it| it["type"] == "ScalingActive" && it["reason"] == reason);
        if is_told { Ok(()) } else { Err(status.to_string()) }
    });
}

fn placed(cluster: &str, autoscale: &Value) -> Value {
    json!({"clusterSelector": {"site": cluster}, "autoscale": autoscale})
}

/// Returns an application that calls the service `sleeper` once, and is ready only if that has answered.
fn caller(cluster: &str) -> Value {
    // The bed has no DNS, so the address is that in the variables which the kubelet sets for each Service.
    let address = "$(busybox env | busybox sed -n 's/^SLEEPER_PORT_[0-9]*_TCP_ADDR=//p')";
    let call = format!("busybox wget -O - http://{address}:{PORT}/ || exec busybox sleep 9999");
    let mut caller = application(
        "caller",
        &server("caller", "1", PORT, &call),
        &json!({"clusterSelector": {"site": cluster}}),
    );
    let other = json!({"appName": "sleeper", "serviceName": "sleeper", "port": PORT});
    caller["spec"]["codecoapp-msspec"][0]["serviceChannels"] = json!([{"otherService": other}]);
    caller
}

fn long_pods_follow_their_load_and_a_channel_wakes_them() {
    let mut bed = Bed::start().unwrap();
    for cluster in [EDGE, OTHER_EDGE] {
        bed.add_cluster(cluster, 1).unwrap();
        let labels = format!("settings.CODECO_CLUSTER_LABELS=site={cluster}");
        bed.install_agents(cluster, &[&labels, "settings.CODECO_USAGE_HOUR_MS=30000"]).unwrap();
    }

    bed.say("replica 0 serves a queue that needs three replicas");
    let pod = server(
        "web",
        "1",
        PORT,
        "busybox mkdir -p /www; echo queue $((CODECO_INDEX == 0 ? 23 : 0)) >/www/metrics",
    );
    let mut autoscale = json!({"max": 5, "metric": {"name": "queue", "port": PORT}, "perReplica": 10});
    bed.apply(MANAGEMENT, &application("web", &pod, &placed(EDGE, &autoscale))).unwrap();
    await_pods(&bed, EDGE, "web", 3);
    wait_ready(&bed, "web");
    until("the object's event to name the cluster", || {
        let events = kubectl(&bed, MANAGEMENT, "get events --field-selector=reason=Scaled");
        if events.contains("to 3 in cluster edge-1") { Ok(()) } else { Err(events) }
    });
    until("the disruption budget to leave out the parked replicas", || {
        let budget = bed.get(EDGE, &["poddisruptionbudget", "web.web"]).map_err(|error| error.to_string())?;
        if budget["spec"]["minAvailable"] == 2 { Ok(()) } else { Err(budget["spec"].to_string()) }
    });
    bed.say("by their CPU, one is enough");
    autoscale = json!({"max": 5, "perReplica": "500m"});
    bed.apply(MANAGEMENT, &application("web", &pod, &placed(EDGE, &autoscale))).unwrap();
    await_pods(&bed, EDGE, "web", 1);
    await_reason(&bed, "web", "NoProblem");

    bed.say("a service at zero is ready, and a call from another cluster wakes it");
    autoscale = json!({"min": 0, "max": 2, "signal": "connections", "perReplica": 10});
    let sleeper = application("sleeper", &server("sleeper", "1", PORT, ":"), &placed(OTHER_EDGE, &autoscale));
    bed.apply(MANAGEMENT, &sleeper).unwrap();
    wait_ready(&bed, "sleeper");
    await_pods(&bed, OTHER_EDGE, "sleeper", 0);
    wait_ready(&bed, "sleeper");
    let node = bed.nodes_of(OTHER_EDGE).remove(0);
    bed.power_off(&node);
    wait_for_field(
        &bed,
        MANAGEMENT,
        "codecoapp/sleeper",
        r#"{.status.conditions[?(@.type=="Ready")].status}"#,
        "Unknown",
    );
    bed.power_on(&node).unwrap();
    wait_ready(&bed, "sleeper");
    bed.apply(MANAGEMENT, &caller(EDGE)).unwrap();
    await_pods(&bed, EDGE, "caller", 1);
    await_pods(&bed, OTHER_EDGE, "sleeper", 0);

    bed.say("a caller in its own cluster passes no agent, so a pod stays");
    bed.apply(MANAGEMENT, &caller(OTHER_EDGE)).unwrap();
    await_reason(&bed, "sleeper", "CallersUnseen");
    await_pods(&bed, OTHER_EDGE, "sleeper", 1);
}
