//! The story plays OCM's controllers. The work agent's rules are those of `work/v1/types.go` in OCM's module.

use std::io::{BufRead as _, BufReader, Write as _, copy};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use codeco_protocol::api::{ClusterView, List};
use codeco_tests::{Daemon, program, until};
use serde_json::{Value, json};

use super::super::pods::write_kubeconfig;
use super::{
    CLUSTERS, OF_A_HUB, Stage, app, apply, await_doctor, await_output, define, get, install,
    install_and_start_hub, kubectl,
};

fn set_status(stage: &Stage, object: &str, status: &Value) {
    let patch = json!({ "status": status }).to_string();
    let arguments = format!("patch {object} --subresource=status --type=merge --patch");
    stage.cluster.kubectl(&arguments.split(' ').chain([patch.as_str()]).collect::<Vec<_>>(), "").unwrap();
}

fn manage(stage: &Stage, name: &str, labels: &Value) {
    let metadata = json!({ "name": name, "labels": labels });
    apply(&stage.cluster, &json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } }));
    let kind = format!("{CLUSTERS}/v1");
    apply(
        &stage.cluster,
        &json!({ "apiVersion": kind, "kind": "ManagedCluster", "metadata": metadata, "spec": { "hubAcceptsClient": true } }),
    );
}

fn the_work(stage: &Stage) -> Value {
    get(&stage.cluster, "-n walled manifestworks")["items"][0].clone()
}

/// Does one round of a work agent: applies the manifests, and reports on this generation with the feedback asked for.
fn play_work_agent(stage: &Stage) {
    let work = the_work(stage);
    work["spec"]["workload"]["manifests"]
        .as_array()
        .unwrap()
        .iter()
        .for_each(|manifest| apply(&stage.cluster, manifest));
    await_output(&stage.cluster, "-n shop get deployment", "1/1");
    let config = work["spec"]["manifestConfigs"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["feedbackRules"].is_array())
        .unwrap();
    let [resource, name] =
        ["resource", "name"].map(|field| config["resourceIdentifier"][field].as_str().unwrap());
    let value = |rule: &Value| {
        let read =
            format!("-n shop get {resource} {name} -o jsonpath={{{}}}", rule["path"].as_str().unwrap());
        let integer: i64 = kubectl(&stage.cluster, &read).unwrap().parse().unwrap();
        json!({ "name": rule["name"], "fieldValue": { "type": "Integer", "integer": integer } })
    };
    let values: Vec<Value> =
        config["feedbackRules"][0]["jsonPaths"].as_array().unwrap().iter().map(value).collect();
    let applied = json!({
        "type": "Applied", "status": "True", "reason": "Applied", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z",
        "observedGeneration": work["metadata"]["generation"],
    });
    let manifest =
        json!({ "resourceMeta": { "ordinal": 1 }, "conditions": [], "statusFeedback": { "values": values } });
    let status = json!({ "conditions": [applied], "resourceStatus": { "manifests": [manifest] } });
    set_status(
        stage,
        &format!("-n walled manifestwork {}", work["metadata"]["name"].as_str().unwrap()),
        &status,
    );
}

/// Returns the template's manifests, and checks that an API server takes them.
fn checked_manifests(stage: &Stage) -> Vec<Value> {
    let template =
        &get(&stage.cluster, "addontemplates.v1alpha1.addon.open-cluster-management.io")["items"][0];
    let manifests = template["spec"]["agentSpec"]["workload"]["manifests"].as_array().unwrap().clone();
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": manifests }).to_string();
    stage.cluster.kubectl(&["apply", "--server-side", "--dry-run=server", "-f", "-"], &list).unwrap();
    let marked = |name: &str| -> Vec<&Value> {
        let key = format!("addon.open-cluster-management.io/{name}");
        manifests
            .iter()
            .filter(|it| it["metadata"]["annotations"].get(&key).is_some())
            .map(|it| &it["kind"])
            .collect()
    };
    assert_eq!(marked("deletion-orphan"), ["ClusterRole", "Namespace", "CustomResourceDefinition"]);
    assert_eq!(marked("addon-pre-delete"), ["Job"]);
    // The quotes tell a field from its name in an admission policy.
    assert!(!list.contains("\"initContainers\""), "OCM would not give them the cluster's registry");
    manifests
}

fn hook_waits_for_fence_pods(stage: &Stage, manifests: &[Value]) {
    let labels = json!({ "codeco.he-codeco.eu/fence": "node" });
    let spec = json!({ "containers": [{ "name": "c", "image": "c" }], "terminationGracePeriodSeconds": 0 });
    apply(
        &stage.cluster,
        &json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "only", "labels": labels }, "spec": spec }),
    );
    let argument =
        manifests.last().unwrap()["spec"]["template"]["spec"]["containers"][0]["args"][0].as_str().unwrap();
    let log = stage.folder.path().join("hook.log");
    let mut hook = Daemon::start(
        program(),
        &format!("agent {argument} --kubeconfig {}", stage.cluster.kubeconfig().display()),
        &log,
    );
    let names_pod = || {
        Some(std::fs::read_to_string(&log).unwrap())
            .filter(|log| log.contains("default/only"))
            .ok_or_else(String::new)
    };
    until("the hook names the pod", names_pod).unwrap();
    assert!(!hook.has_succeeded());
    kubectl(&stage.cluster, "delete pod only").unwrap();
    until("the hook ends", || hook.has_succeeded().then_some(()).ok_or_else(String::new)).unwrap();
}

/// Starts an HTTP proxy that leads to `server` alone, and returns its URL.
fn proxy_to(server: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            BufReader::new(&client).lines().map_while(Result::ok).find(String::is_empty);
            let Ok(server) = TcpStream::connect(&server) else { return };
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                std::thread::spawn(move || copy(&mut from, &mut to));
            }
        }
    });
    url
}

/// Leads a kubeconfig through a proxy that seems to open TLS: the server's authority is only in the returned bundle.
fn put_behind_proxy(kubeconfig: &Path) -> PathBuf {
    let mut config: Value = serde_json::from_slice(&std::fs::read(kubeconfig).unwrap()).unwrap();
    let cluster = &mut config["clusters"][0]["cluster"];
    let stranger = rcgen::generate_simple_self_signed(["hub".to_owned()]).unwrap().cert.pem();
    let bundle = cluster.as_object_mut().unwrap().remove("certificate-authority").unwrap();
    cluster["certificate-authority-data"] = STANDARD.encode(stranger).into();
    cluster["proxy-url"] = proxy_to(cluster["server"].as_str().unwrap().replace("https://", "")).into();
    std::fs::write(kubeconfig, config.to_string()).unwrap();
    bundle.as_str().unwrap().into()
}

fn decide(stage: &Stage, namespace: &str, placement: &str, decisions: &[Value]) {
    let labels = json!({ format!("{CLUSTERS}/placement"): placement });
    let metadata = json!({ "name": format!("{placement}-1"), "namespace": namespace, "labels": labels });
    apply(
        &stage.cluster,
        &json!({ "apiVersion": format!("{CLUSTERS}/v1beta1"), "kind": "PlacementDecision", "metadata": metadata }),
    );
    set_status(
        stage,
        &format!("-n {namespace} placementdecision {placement}-1"),
        &json!({ "decisions": decisions }),
    );
}

/// Plays an add-on to which OCM's own rollout has given the template `codeco-earlier`.
fn add_earlier_addon(stage: &Stage) {
    let group = "addon.open-cluster-management.io";
    let metadata = json!({ "name": "codeco", "namespace": "earlier" });
    kubectl(&stage.cluster, "create namespace earlier").unwrap();
    apply(
        &stage.cluster,
        &json!({ "apiVersion": format!("{group}/v1beta1"), "kind": "ManagedClusterAddOn", "metadata": metadata, "spec": {} }),
    );
    let desired = json!({ "name": "codeco-earlier", "specHash": "0" });
    let reference = json!({ "group": group, "resource": "addontemplates", "name": "codeco-earlier", "desiredConfig": desired });
    set_status(stage, "-n earlier managedclusteraddon codeco", &json!({ "configReferences": [reference] }));
}

fn template_of(stage: &Stage, cluster: &str) -> Value {
    get(&stage.cluster, &format!("-n {cluster} managedclusteraddon codeco"))["spec"]["configs"][0]["name"]
        .clone()
}

/// The hub gives `open` the template that has run elsewhere. Then it tries the new one there, whose agents never start.
fn update_stops_at_the_canary(stage: &Stage) {
    assert_eq!(template_of(stage, "earlier"), "codeco-earlier");
    await_doctor(stage, "the Placement codeco/codeco has no decision");
    let decisions = [json!({ "clusterName": "open", "reason": "" })];
    decide(stage, "codeco", "codeco", &decisions);
    await_doctor(stage, "has stopped: its agents do not run in the canary open");
    let addon = get(&stage.cluster, "-n open managedclusteraddon codeco");
    assert_eq!(addon["metadata"]["ownerReferences"][0]["kind"], "ClusterManagementAddOn");
    let template =
        get(&stage.cluster, "addontemplates.v1alpha1.addon.open-cluster-management.io")["items"][0].clone();
    assert_eq!(template_of(stage, "open"), template["metadata"]["name"]);
    assert!(stage.codeco(&["get", "events", "-A"]).unwrap().contains("AddonUpdateStopped"));
}

/// Starts an agent of the cluster `open` with the rights that OCM would give it.
fn join_by_secret(stage: &Stage) -> Daemon {
    let (cluster, folder) = (&stage.cluster, stage.folder.path());
    kubectl(cluster, "-n open create serviceaccount agent").unwrap();
    kubectl(
        cluster,
        "-n open create rolebinding agent --clusterrole=codeco-addon-agent --serviceaccount=open:agent",
    )
    .unwrap();
    kubectl(
        cluster,
        r#"-n open run agent --image=agent --overrides={"spec":{"serviceAccountName":"agent"}}"#,
    )
    .unwrap();
    let account = write_kubeconfig(cluster, &get(cluster, "-n open pod agent"), folder);
    let (own, hub) = (stage.addresses.for_pod(1), stage.addresses.for_pod(0));
    let arguments = format!(
        "agent --name n --runtime simulated --state {} --listen {own}:7400 --http {own}:7401 --api none --hub {hub}:7300 \
         --cpu 4 --memory 4Gi --ocm-kubeconfig {} --ocm-cluster open --proxy-ca {}",
        folder.join("open").display(),
        account.display(),
        put_behind_proxy(&account).display()
    );
    Daemon::start(program(), &arguments, &folder.join("agent.log"))
}

pub(super) fn addon_agrees_with_ocms_definitions_and_the_rules_of_a_work_agent() {
    let stage = Stage::start(1);
    let cluster = &stage.cluster;
    assert!(install(&stage, &[]).unwrap_err().contains("is no hub of Open Cluster Management"));
    define(cluster, &[&OF_A_HUB[..], &["addon/v1alpha1"]].concat(), |_| {});
    let older = install(&stage, &["--dry-run"]).unwrap();
    assert!(older.contains("clustermanagementaddon/codeco is new"), "{older}");
    define(cluster, &["addon/v1beta1"], |_| {});
    add_earlier_addon(&stage);
    let mut hub = install_and_start_hub(&stage, &["--guard", "--update-deadline", "1s"]);
    assert_eq!(get(cluster, "clustermanagementaddon codeco")["metadata"]["name"], "codeco");
    hook_waits_for_fence_pods(&stage, &checked_manifests(&stage));

    manage(&stage, "open", &json!({ "tier": "edge", "codeco.he-codeco.eu/canary": "true" }));
    manage(&stage, "walled", &json!({ "codeco.he-codeco.eu/delivery": "manifestwork" }));
    update_stops_at_the_canary(&stage);
    let _agent = join_by_secret(&stage);
    await_output(
        cluster,
        "-n open get addonplacementscore codeco -o jsonpath={.status.scores}",
        r#"{"name":"greenness","value":100}"#,
    );
    let clusters: List<ClusterView> =
        serde_json::from_str(&stage.codeco(&["get", "clusters", "-o", "json"]).unwrap()).unwrap();
    assert_eq!(clusters.items[0].labels["tier"], "edge");
    // A token that is revoked is replaced.
    let token = || get(cluster, "-n open secret codeco-join")["data"]["token"].clone();
    let (before, listed) = (token(), stage.codeco(&["token", "list", "-o", "json"]).unwrap());
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let open = listed["items"].as_array().unwrap().iter().find(|it| it.to_string().contains("open")).unwrap();
    stage.codeco(&["token", "revoke", open["name"].as_str().unwrap()]).unwrap();
    until("a new token", || if token() == before { Err(String::new()) } else { Ok(()) }).unwrap();

    kubectl(cluster, "create namespace shop").unwrap();
    let decisions = ["open", "walled"].map(|name| json!({ "clusterName": name, "reason": "" }));
    decide(&stage, "shop", "stores", &decisions);
    let mut till = app("till", "Latency", &json!({ "ocmPlacement": "stores", "each": "cluster" }));
    apply(cluster, &till);
    let status =
        "-n shop get codecoapp till -o jsonpath={.status.ready}|{.status.clusters}|{.status.errorMsg}";
    await_output(
        cluster,
        status,
        "1/2|open,walled|1/2 replicas are ready; till in walled: its ManifestWork is not applied yet",
    );
    play_work_agent(&stage);
    await_output(cluster, status, "2/2|open,walled|");
    let delivered = the_work(&stage);
    assert_eq!(
        delivered["spec"]["deleteOption"]["propagationPolicy"], "Orphan",
        "a detached cluster keeps its workload"
    );

    // The hub restarts after the cluster was detached, and keeps its replica.
    let replica = || {
        let listed: Value =
            serde_json::from_str(&stage.codeco(&["get", "replicas", "-n", "shop", "-o", "json"]).unwrap())
                .unwrap();
        let replica = &listed["items"][0];
        if replica["ready"] == true { Ok(replica["token"].clone()) } else { Err(listed.to_string()) }
    };
    let token_of_copy = replica().unwrap();
    hub.stop();
    kubectl(cluster, "delete managedcluster open").unwrap();
    set_status(&stage, "-n shop placementdecision stores-1", &json!({ "decisions": [decisions[1]] }));
    hub.start();
    hub.wait();
    assert_eq!(until("the replica is listed", replica).unwrap(), token_of_copy);

    till["spec"]["placement"]["partitionPolicy"] = "fence".into();
    apply(cluster, &till);
    await_output(cluster, status, "it cannot be sent as a ManifestWork: it has the policy fence");
    assert_eq!(the_work(&stage)["spec"], delivered["spec"], "the version before it stays");

    kubectl(cluster, "-n shop delete codecoapp till --wait=false").unwrap();
    await_output(
        cluster,
        "-n walled get manifestworks -o jsonpath={..deleteOption}",
        r#""name":"shop","resource":"namespaces""#,
    );
    // The work stays until its agent has taken the objects back, or they would be left behind.
    play_work_agent(&stage);
    until("the work is deleted", || if the_work(&stage).is_null() { Ok(()) } else { Err(String::new()) })
        .unwrap();
}
