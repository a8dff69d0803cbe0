//! The hub takes the add-on over from OCM and updates its agents. The played kubelets call every pod ready, so only
//! the fleet can tell whether agents run.

use codeco_console::local::get as http_get;
use serde_json::{Value, json};

use super::super::{CLUSTERS, Stage, await_doctor, await_output, install, kubectl};
use super::{Managed, Program, await_available, bring_up};

const EARLIER: &str = "codeco-agent:earlier";
/// An image whose program the story never starts.
const BROKEN: &str = "codeco-agent:broken";
const NEXT: &str = "codeco-agent:next";

fn make_only_canary(stage: &Stage, cluster: &str) {
    kubectl(&stage.cluster, "label managedcluster --all codeco.he-codeco.eu/canary-").unwrap();
    kubectl(&stage.cluster, &format!("label managedcluster {cluster} codeco.he-codeco.eu/canary=true"))
        .unwrap();
    let canaries = format!(
        "get placementdecisions -A -l {CLUSTERS}/decision-group-name=canary -o jsonpath={{..clusterName}}"
    );
    await_output(&stage.cluster, &canaries, cluster);
}

/// Returns the uids of the clusters' add-ons, each followed by the time of its deletion, if any.
fn addon_uids(stage: &Stage) -> [String; 3] {
    let fields = "-o jsonpath={.metadata.uid}{.metadata.deletionTimestamp}";
    ["east", "north", "west"].map(|name| {
        kubectl(&stage.cluster, &format!("-n {name} get managedclusteraddon codeco {fields}")).unwrap()
    })
}

fn assert_not_sent(stage: &Stage, clusters: [&str; 2], image: &str) {
    for name in clusters {
        let sent =
            kubectl(&stage.cluster, &format!("-n {name} get manifestworks -o jsonpath={{..image}}")).unwrap();
        assert!(sent.contains(EARLIER) && !sent.contains(image), "{name}: {sent}");
    }
}

/// Installs the add-on with the strategy that 0.2.0 wrote, under which OCM makes the clusters' add-ons.
pub(super) fn install_with_ocms_rollout(stage: &Stage) {
    make_only_canary(stage, "west");
    let printed = install(stage, &["--agent-image", EARLIER, "-o", "json"]).unwrap();
    for mut object in serde_json::Deserializer::from_str(&printed).into_iter::<Value>().map(Result::unwrap) {
        if object["kind"] == "ClusterManagementAddOn" {
            let per_group = json!({
                "mandatoryDecisionGroups": [{ "groupName": "canary" }], "maxFailures": "10%", "progressDeadline": "10m",
            });
            let rollout = json!({ "type": "ProgressivePerGroup", "progressivePerGroup": per_group });
            let placement = json!({ "name": "codeco", "namespace": "codeco", "rolloutStrategy": rollout });
            object["spec"]["installStrategy"] = json!({ "type": "Placements", "placements": [placement] });
            object["metadata"]["annotations"] =
                json!({ "addon.open-cluster-management.io/lifecycle": "addon-manager" });
        } else if object["kind"] != "AddOnTemplate" {
            continue;
        }
        let apply = ["apply", "--server-side", "--field-manager=codeco-install-addon", "-f", "-"];
        stage.cluster.kubectl(&apply, &object.to_string()).unwrap();
    }
}

fn broken_image_stops_at_the_canary(stage: &Stage, hub: &mut Program, west: &mut Managed) {
    await_doctor(stage, "the hub does not roll the agents out");
    let output = install(stage, &["--agent-image", BROKEN, "--update-deadline", "15s"]).unwrap();
    assert!(output.contains("until their wave: 3"), "{output}");
    west.await_image(BROKEN);
    await_available(stage, "west");
    let stopped = "has stopped: its agents do not run in the canary west";
    await_doctor(stage, stopped);
    let events = stage.codeco(&["get", "events", "-A"]).unwrap();
    assert!(events.contains("AddonUpdateStopped") && events.contains("AddonNotRunning"), "{events}");
    let (_, metrics) = http_get((hub.address, 7301).into(), "/metrics").unwrap();
    for line in ["codeco_addon_update_stopped 1", "codeco_addon_clusters{state=\"waiting\"} 2"] {
        assert!(metrics.contains(line), "{metrics}");
    }
    hub.stop();
    hub.start();
    hub.wait();
    await_doctor(stage, stopped);
    assert_not_sent(stage, ["east", "north"], BROKEN);

    install(stage, &["--agent-image", EARLIER]).unwrap();
    west.replace_agent(stage, EARLIER);
    await_doctor(stage, ": 3 up to date");
    assert_not_sent(stage, ["east", "north"], BROKEN);
}

fn site_that_is_cut_off_holds_up_no_other(stage: &Stage, [east, north, west]: &mut [Managed; 3]) {
    make_only_canary(stage, "east");
    north.klusterlet.clear();
    north.agent = None;
    install(stage, &["--agent-image", NEXT]).unwrap();
    east.await_image(NEXT);
    await_doctor(stage, "updating: east; 2 waiting");
    assert_not_sent(stage, ["north", "west"], NEXT);
    east.replace_agent(stage, NEXT);
    west.replace_agent(stage, NEXT);
    await_doctor(stage, ": 2 up to date");

    // The site misses its deadline, and even a stopped update lets a new cluster in.
    install(stage, &["--agent-image", NEXT, "--update-deadline", "1s", "--max-failures", "0"]).unwrap();
    await_doctor(stage, "has stopped: its agents do not run in north");
    let mut south = [Managed::start(stage, 3)];
    south[0].attach(stage);
    south[0].await_image(NEXT);
    bring_up(stage, &mut south);

    north.start_klusterlet(stage);
    north.replace_agent(stage, NEXT);
    await_doctor(stage, ": 4 up to date");
}

pub(super) fn no_addon_is_replaced(stage: &Stage, hub: &mut Program, managed: &mut [Managed; 3]) {
    let made_by_ocm = addon_uids(stage);
    broken_image_stops_at_the_canary(stage, hub, &mut managed[2]);
    assert_eq!(addon_uids(stage), made_by_ocm, "after the takeover");
    site_that_is_cut_off_holds_up_no_other(stage, managed);
    assert_eq!(addon_uids(stage), made_by_ocm, "after a new canary and a new cluster");
}
