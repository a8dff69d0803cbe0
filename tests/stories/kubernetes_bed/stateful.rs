//! PostgreSQL on a propagated claim, in a confined installation. It keeps every acknowledged write, and never runs twice.

use codeco_tests::bed::{Bed, MANAGEMENT, Machines, OnceWatch, PATIENCE, Stock, copies};
use codeco_tests::{IMAGE, MACHINES_AND_BED, Story, story};
use serde_json::{Value, json};

use super::nodes::sleeper;
use super::{EDGE, application, kubectl, mark, node_of, pods, wait_for_field, wait_ready};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_postgresql_keeps_every_write_on_a_propagated_claim, members: 16).needs(&MACHINES_AND_BED)];

const DB: &str = "db";
const FENCED: &str = "once";
const DATA_NODE: &str = "edge-1-1";
const CLAIMS: &str = "furtherKinds[0].apiGroup=,PREFIX.furtherKinds[0].resource=persistentvolumeclaims";
const RULES: &str = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: FleetRules, \
                     namespaces: [{names: [default], objectKinds: [PersistentVolumeClaim]}]}";

/// The database, with an exporter that crashes on request.
fn database(release: &str) -> Value {
    let scratch = json!({"name": "scratch", "mountPath": "/scratch"});
    let postgres = json!({
        "name": "main", "image": "postgres:17",
        "env": [
            {"name": "POSTGRES_PASSWORD", "value": "unused"}, {"name": "PGDATA", "value": "/data/files"},
            {"name": "RELEASE", "value": release},
        ],
        "ports": [{"containerPort": 5432}],
        "readinessProbe": {"exec": {"command": ["pg_isready", "-h", "127.0.0.1"]}, "periodSeconds": 2, "timeoutSeconds": 10},
        "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}, scratch],
    });
    let script = "trap exit TERM; until busybox rm /scratch/crash 2>/dev/null; do sleep 1; done; echo the cause; exit 1";
    let exporter = json!({"name": "exporter", "image": IMAGE, "command": ["sh", "-c", script], "volumeMounts": [scratch]});
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}, {"name": "scratch", "emptyDir": {}}]);
    let mut app =
        application(DB, &json!({"containers": [postgres, exporter], "volumes": volumes}), &json!({}));
    app["spec"]["objects"] = json!([{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "name": "data"}]);
    app
}

fn run_in(bed: &Bed, container: &str, command: &[&str]) -> Result<String, String> {
    let pod = pods(bed, EDGE, DB).pop().ok_or("it has no pod")?;
    let exec = ["exec", pod["metadata"]["name"].as_str().unwrap(), "-c", container, "--"];
    bed.kubectl(EDGE, &[&exec[..], command].concat()).map_err(|error| error.to_string())
}

/// The rows that the database has acknowledged.
#[derive(Default)]
struct Writes(Vec<&'static str>);

impl Writes {
    /// Checks that the database has exactly the earlier rows, and writes another.
    fn check_and_add(&mut self, bed: &Bed, step: &'static str) {
        let sql = |statement: &str| run_in(bed, "main", &["psql", "-U", "postgres", "-qAt", "-c", statement]);
        wait_ready(bed, DB);
        let read =
            "create table if not exists steps (id serial, step text); select step from steps order by id";
        let rows = until("the database to answer", || sql(read));
        assert_eq!(rows.lines().collect::<Vec<_>>(), self.0, "after {step}");
        sql(&format!("insert into steps (step) values ('{step}')")).unwrap();
        self.0.push(step);
        bed.say(&format!("all writes are there after {step}"));
    }
}

/// Waits until the leader has cleaned up after the database, which is when a claim with an owner would go.
fn wait_for_cleanup(bed: &Bed) {
    wait_for_field(
        bed,
        EDGE,
        "pods,controllerrevisions -l app.kubernetes.io/name!=once",
        "{.items[*].kind}",
        "",
    );
}

fn containers_restart_alone(bed: &Bed) {
    let pod = format!("pod/{}", pods(bed, EDGE, DB)[0]["metadata"]["name"].as_str().unwrap());
    let uid = kubectl(bed, EDGE, &format!("get {pod} -o=jsonpath={{.metadata.uid}}"));
    let state = "{.metadata.uid} {range .status.containerStatuses[*]}{.name}={.restartCount},{.ready} {end}";
    run_in(bed, "exporter", &["busybox", "touch", "/scratch/kept", "/scratch/crash"]).unwrap();
    wait_for_field(bed, EDGE, &pod, state, &format!("{uid} exporter=1,true main=0,true "));
    assert_eq!(kubectl(bed, EDGE, &format!("logs {pod} -c exporter --previous")).trim(), "the cause");
    // The command may be killed with its container.
    let _ = run_in(bed, "main", &["sh", "-c", "kill -QUIT 1"]);
    wait_for_field(bed, EDGE, &pod, state, &format!("{uid} exporter=1,true main=1,true "));
    assert_eq!(run_in(bed, "exporter", &["busybox", "ls", "/scratch"]).unwrap().trim(), "kept");
}

fn deleted_claim_is_reported_until_its_volume_is_attached_again(bed: &Bed, mut claim: Value) {
    let volume = kubectl(bed, EDGE, "get pvc/data -o=jsonpath={.spec.volumeName}");
    kubectl(bed, EDGE, "delete pvc/data --wait=false");
    kubectl(bed, EDGE, "delete pods -l app.kubernetes.io/name=db");
    until("the object to report the claim", || {
        let message =
            kubectl(bed, MANAGEMENT, "get codecoapp/db -o=jsonpath={.status.conditions[*].message}");
        if message.contains("PersistentVolumeClaim/data was deleted") { Ok(()) } else { Err(message) }
    });
    assert_eq!(kubectl(bed, EDGE, "get pvc,pods -o=name"), "");
    kubectl(bed, EDGE, &format!(r#"patch pv/{volume} -p {{"spec":{{"claimRef":null}}}}"#));
    claim["spec"]["volumeName"] = volume.into();
    bed.apply(EDGE, &claim).unwrap();
}

/// The kubelet of a node without an agent tries to bring back the pod, after the guard's kill and after a reboot.
fn stopped_pod_never_starts_again(bed: &mut Bed) {
    let once = OnceWatch::start(&mark(FENCED));
    bed.apply(MANAGEMENT, &application(FENCED, &sleeper(FENCED), &json!({"partitionPolicy": "fence"})))
        .unwrap();
    wait_ready(bed, FENCED);
    let pod = pods(bed, EDGE, FENCED).remove(0);
    let (node, name) = (node_of(&pod), format!("pod/{}", pod["metadata"]["name"].as_str().unwrap()));
    let elsewhere = json!({"key": "kubernetes.io/hostname", "operator": "NotIn", "values": [node]});
    let terms = json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchExpressions": [elsewhere]}]}});
    let patch = json!({"spec": {"updateStrategy": {"type": "OnDelete"}, "template": {"spec": {"affinity": {"nodeAffinity": terms}}}}});
    kubectl(bed, EDGE, &format!("-n codeco patch daemonset/codeco-node-agent -p {patch}"));
    let gate = "{.status.initContainerStatuses[0].lastState.terminated.exitCode}";
    wait_for_field(bed, EDGE, &name, gate, "3");
    until("it to run on another node", || {
        if copies(&mark(FENCED)).len() == 1 { Ok(()) } else { Err(String::new()) }
    });

    let runs = |bed: &Bed| {
        kubectl(
            bed,
            EDGE,
            &format!("get {name} -o=jsonpath={{.status.initContainerStatuses[0].restartCount}}"),
        )
    };
    bed.power_off(&node);
    let before = runs(bed);
    bed.power_on(&node).unwrap();
    until(
        "the kubelet to try the pod again",
        || if runs(bed) == before { Err(before.clone()) } else { Ok(()) },
    );
    assert_eq!(
        kubectl(bed, EDGE, &format!("get {name} -o=jsonpath={{.status.containerStatuses[0].restartCount}}")),
        "0"
    );
    assert!(once.finish() > 0);
}

fn long_postgresql_keeps_every_write_on_a_propagated_claim() {
    let mut bed = Bed::start().unwrap();
    bed.add_cluster(EDGE, 3).unwrap();
    let _registries = Machines::beside(&bed, Stock::Servers).unwrap();
    bed.mirror_images().unwrap();
    let claims = |prefix: &str| format!("{prefix}.{}", CLAIMS.replace("PREFIX", prefix));
    bed.install(
        MANAGEMENT,
        "hub",
        &format!("applications.namespaces={{default}},{}", claims("applications.objects")),
    )
    .unwrap();
    let values = ["namespaces={default}", &claims("objects")];
    let rules = bed.folder().join("rules.yaml");
    std::fs::write(&rules, RULES).unwrap();
    until("the hub to take the rules", || {
        bed.codeco(&["rules", "apply", "-f", rules.to_str().unwrap()]).map_err(|error| error.to_string())
    });
    bed.install_agents(EDGE, &values).unwrap();
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "local"},
        "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
    });
    bed.apply(EDGE, &class).unwrap();
    // A new claim would get the second, empty one.
    for disk in ["disk-1", "disk-2"] {
        bed.add_volume(DATA_NODE, disk, Some("local")).unwrap();
    }
    let claim = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": "local", "resources": {"requests": {"storage": "1Gi"}}});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": claim});
    bed.apply(MANAGEMENT, &claim).unwrap();

    let mut writes = Writes::default();
    bed.apply(MANAGEMENT, &database("1")).unwrap();
    writes.check_and_add(&bed, "the start");

    containers_restart_alone(&bed);
    writes.check_and_add(&bed, "crashes of both containers");

    kubectl(&bed, MANAGEMENT, "scale codecoapp/db --replicas=0");
    wait_for_cleanup(&bed);
    kubectl(&bed, MANAGEMENT, "scale codecoapp/db --replicas=1");
    writes.check_and_add(&bed, "a scale to zero");

    kubectl(&bed, EDGE, &format!("drain {DATA_NODE} --ignore-daemonsets --delete-emptydir-data {PATIENCE}"));
    let first_revision = kubectl(&bed, EDGE, "get controllerrevisions -o=name");
    bed.apply(MANAGEMENT, &database("2")).unwrap();
    kubectl(&bed, EDGE, &format!("wait --for=delete {} {PATIENCE}", first_revision.lines().next().unwrap()));
    kubectl(&bed, EDGE, &format!("uncordon {DATA_NODE}"));
    writes.check_and_add(&bed, "a release during a drain");

    kubectl(&bed, MANAGEMENT, &format!("delete codecoapp/db {PATIENCE}"));
    wait_for_cleanup(&bed);
    bed.apply(MANAGEMENT, &database("2")).unwrap();
    writes.check_and_add(&bed, "deleting and reapplying it");

    // Agents of 0.3.0 make a revision the claim's owner.
    let revision = &bed.get(EDGE, &["controllerrevisions"]).unwrap()["items"][0]["metadata"];
    let owner = json!({"apiVersion": "apps/v1", "kind": "ControllerRevision", "name": revision["name"], "uid": revision["uid"]});
    kubectl(&bed, EDGE, &format!("patch pvc/data -p {}", json!({"metadata": {"ownerReferences": [owner]}})));
    let kubeconfig = bed.cluster(EDGE).kubeconfig().display().to_string();
    let said = bed.codeco(&["uninstall", "agent", "--kubeconfig", &kubeconfig]).unwrap();
    assert!(said.contains("persistentvolumeclaim/data in default is kept"), "{said}");
    wait_for_cleanup(&bed);
    bed.reinstall_agents(EDGE, &values).unwrap();
    writes.check_and_add(&bed, "reinstalling the agents");

    deleted_claim_is_reported_until_its_volume_is_attached_again(&bed, claim);
    writes.check_and_add(&bed, "deleting the claim at the edge");

    kubectl(&bed, MANAGEMENT, &format!("delete codecoapp/db {PATIENCE}"));
    stopped_pod_never_starts_again(&mut bed);
}
