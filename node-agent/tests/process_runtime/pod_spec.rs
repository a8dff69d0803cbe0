//! Tests of a pod spec's variables, volumes and users with real processes.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;

use codeco_fabric::clock::boot_now;
use codeco_fabric::parcels::ParcelStore;
use codeco_node_agent::guard::probe_namespaces;
use codeco_node_agent::replica::{ReplicaPhase, RuntimeEventKind};
use codeco_node_agent::runtime::{ProcessRuntime, Runtime};
use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::AppName;
use codeco_protocol::objects::{Carried, Need, Parcel};
use codeco_protocol::units::Micros;
use codeco_protocol::workload::Workload;
use serde_json::{Value, json};

use super::{log_of, wait_for_log};
use crate::support::*;

/// A test node whose guard has its folder inside the agent's state folder (`state`), as in a fleet.
struct Site {
    node: Node,
    state: tempfile::TempDir,
}

impl Site {
    async fn new() -> (Self, ProcessRuntime, Events) {
        let state = tempfile::tempdir().unwrap();
        let node = Node { folder: tempfile::tempdir_in(state.path()).unwrap() };
        let (runtime, events) = node.connect().await;
        runtime.extend_lease(boot_now() + Micros::from_secs(600)).await.unwrap();
        (Self { node, state }, runtime, events)
    }

    fn path(&self, path: &str) -> PathBuf {
        self.state.path().join(path)
    }

    /// Writes a file below the agent's state folder atomically.
    fn write(&self, path: &str, text: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        let temporary = self.path("beside");
        fs::write(&temporary, text).unwrap();
        fs::rename(temporary, self.path(path)).unwrap();
    }

    /// Stores a Secret or ConfigMap of the application `owner` as a parcel, and lets it travel with `workload`.
    fn deliver(&self, workload: &mut Workload, owner: &str, kind: &str, name: &str, keys: Value) {
        let mut object = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
        object[if kind == "Secret" { "stringData" } else { "data" }] = keys;
        let parcel =
            Parcel::pack(&workload.spec.namespace, &AppName::new(owner).unwrap(), &object, [1; 32]).unwrap();
        ParcelStore::open(self.state.path()).put(&parcel).unwrap();
        let mut carried = workload.spec.carried();
        carried.push(Carried {
            object: parcel.name().clone(),
            digest: parcel.digest(),
            need: Need::NamedByPod,
        });
        workload.spec.set_carried(&carried).unwrap();
    }
}

/// Turns `container` into one named `main` that runs `script`.
fn shell(script: &str, mut container: Value) -> Value {
    container["name"] = "main".into();
    container["command"] = json!(["sh", "-c", script, "sh"]);
    container
}

#[tokio::test]
async fn variables_resolve_references_node_files_and_replica_fields() {
    let (site, runtime, _events) = Site::new().await;
    site.write("secrets/default/db/password", "se$(HOST)cret\r\n");
    site.write("configmaps/default/shop/HOST", "db.example\n");
    site.write("configmaps/default/shop/CODECO_FENCING_TOKEN", "forged");
    let container = json!({
        "args": ["$(URL)", "$$(URL)", "$(UNKNOWN)", "$(CODECO_INDEX)"],
        "envFrom": [{"configMapRef": {"name": "shop"}}, {"secretRef": {"name": "none", "optional": true}}],
        "env": [
            {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}},
            {"name": "URL", "value": "$(PASSWORD)@$(HOST)/$(NAME)"},
            {"name": "NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        ],
    });
    let script = r#"echo "$* $NAME $CODECO_FENCING_TOKEN"; exec sleep 1000"#;
    runtime.start(of_pod("web", &json!({"containers": [shell(script, container)]}))).await.unwrap();
    wait_for_log(&runtime, "web", "\n").await;
    // The four arguments, then `$NAME` and the real fencing token. `NAME` is declared after `URL`, so it
    // stays unexpanded there.
    assert_eq!(
        log_of(&runtime, "web").await,
        "se$(HOST)cret@db.example/$(NAME) $(URL) $(UNKNOWN) 0 trial-web-0 0.0.0.1\n"
    );
}

#[tokio::test]
async fn travelling_variables_yield_to_the_nodes_own_and_outlast_the_agent() {
    let (site, runtime, _events) = Site::new().await;
    site.write("configmaps/default/place/SITE", "local");
    let container = json!({
        "envFrom": [{"configMapRef": {"name": "place"}}, {"prefix": "DB_", "secretRef": {"name": "db"}}],
        "env": [
            {"name": "LINE", "valueFrom": {"secretKeyRef": {"name": "db", "key": "line"}}},
            {"name": "NONE", "valueFrom": {"secretKeyRef": {"name": "db", "key": "none", "optional": true}}},
        ],
    });
    let (go, seen) = (site.path("go"), site.path("seen"));
    let script = format!(
        r#"echo "$SITE $DB_user [$LINE] ${{NONE-unset}}" >> {}; until rm {}; do sleep 0.02; done 2>/dev/null"#,
        seen.display(),
        go.display()
    );
    let mut workload = of_pod("web", &json!({"containers": [shell(&script, container)]}));
    site.deliver(&mut workload, "trial", "ConfigMap", "place", json!({"SITE": "travelled"}));
    site.deliver(&mut workload, "trial", "Secret", "db", json!({"user": "ada", "line": "a\n"}));
    runtime.start(workload).await.unwrap();
    let has_run =
        |times| fs::read_to_string(&seen).is_ok_and(|text| text == "local ada [a\n] unset\n".repeat(times));
    until("the first run", || has_run(1)).await;
    drop(runtime);
    site.write("go", "");
    until("the restart without an agent", || has_run(2)).await;
    assert_eq!(fs::read_to_string(site.path("configmaps/default/place/SITE")).unwrap(), "local");
}

#[tokio::test]
async fn content_of_another_application_is_not_opened() {
    let (site, runtime, mut events) = Site::new().await;
    let container = json!({"envFrom": [{"secretRef": {"name": "db"}}]});
    let mut workload = of_pod("web", &json!({"containers": [shell("sleep 1000", container)]}));
    site.deliver(&mut workload, "other", "Secret", "db", json!({"a": "b"}));
    runtime.start(workload).await.unwrap();
    let message = wait_for_unready(&mut events, &replica("web")).await;
    assert!(message.contains("the content of secrets/db has not reached this node"), "{message}");
}

#[tokio::test]
async fn travelling_and_projected_volumes_exist_only_in_the_container() {
    let (site, runtime, mut events) = Site::new().await;
    site.write("configmaps/default/own/local", "here");
    let mount = |name: &str| json!({"name": name, "mountPath": site.path(name)});
    let single = json!({"name": "texts", "mountPath": site.path("single"), "subPath": "greeting"});
    let mounts = json!([mount("db"), mount("texts"), mount("all"), single]);
    let container = json!({"volumeMounts": mounts, "workingDir": site.state.path()});
    let script = "for file in db/* texts/* all/*/* all/local single; do echo $file `stat -c %a $file` `cat $file`; done; \
                  touch db/new 2>/dev/null || echo done; exec sleep 1000";
    let sources = json!([
        {"secret": {"name": "db", "items": [{"key": "password", "path": "in/key", "mode": 0o440}]}},
        {"configMap": {"name": "own"}},
        {"secret": {"name": "none", "optional": true}},
    ]);
    let pod = json!({"containers": [shell(script, container)], "volumes": [
        {"name": "db", "secret": {"secretName": "db"}},
        {"name": "texts", "configMap": {"name": "texts"}},
        {"name": "all", "projected": {"defaultMode": 0o600, "sources": sources}},
    ]});
    let mut workload = of_pod("web", &pod);
    site.deliver(&mut workload, "trial", "Secret", "db", json!({"password": "hunter2"}));
    site.deliver(&mut workload, "trial", "ConfigMap", "texts", json!({"greeting": "hello"}));
    runtime.start(workload).await.unwrap();
    if probe_namespaces().is_err() {
        return assert!(wait_for_unready(&mut events, &replica("web")).await.contains("CAP_SYS_ADMIN"));
    }
    wait_for_log(&runtime, "web", "done\n").await;
    assert_eq!(
        log_of(&runtime, "web").await,
        "db/password 400 hunter2\ntexts/greeting 644 hello\nall/in/key 440 hunter2\nall/local 600 here\n\
         single 644 hello\ndone\n"
    );
    for outside in ["db", "all", "staging"] {
        assert_eq!(fs::read_dir(site.path(outside)).unwrap().count(), 0, "{outside}");
    }
}

#[tokio::test]
async fn container_waits_for_its_secret() {
    let (site, runtime, mut events) = Site::new().await;
    let container =
        json!({"env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "db", "key": "a"}}}]});
    let pod = json!({"containers": [shell("echo \"has $A\"; exec sleep 1000", container)]});
    runtime.start(of_pod("web", &pod)).await.unwrap();
    let message = wait_for_unready(&mut events, &replica("web")).await;
    let file = site.path("secrets/default/db/a");
    let cause = format!(
        "container \"main\" (RunContainerError): variable A: Secret \"db\" with the key \"a\" was not found; add it to the \
         app's manifest file and apply that, or create {} on the node",
        file.display()
    );
    assert!(message.starts_with(&cause), "{message}");
    site.write("secrets/default/db/a", "it");
    wait_for_log(&runtime, "web", "has it\n").await;
    assert_eq!(log_of(&runtime, "web").await.matches("\nhas").count(), 1);
}

#[tokio::test]
async fn unsatisfiable_pod_spec_field_is_named_and_prevents_the_start() {
    let (site, runtime, mut events) = Site::new().await;
    let mounts = json!({"volumeMounts": [{"name": "v", "mountPath": site.path("at")}]});
    let escapes =
        json!({"env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "../other", "key": "a"}}}]});
    for (service, mut pod, container, expected) in [
        (
            "device",
            json!({"resourceClaims": [{"name": "first"}]}),
            json!({}),
            "resourceClaims needs Kubernetes",
        ),
        (
            "claim",
            json!({"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]}),
            mounts,
            "claims/default/c",
        ),
        ("escape", json!({}), escapes, "found \"../other\", expected a name"),
    ] {
        pod["containers"] = json!([shell("echo it has run", container)]);
        runtime.start(of_pod(service, &pod)).await.unwrap();
        let message = wait_for_unready(&mut events, &replica(service)).await;
        assert!(message.contains(expected), "{message}");
        runtime.stop(&replica(service), token(1)).await.unwrap();
        assert!(!log_of(&runtime, service).await.contains("it has run"));
    }
}

#[tokio::test]
async fn init_containers_run_in_order_and_a_sidecar_ends_after_its_job() {
    let (site, runtime, mut events) = Site::new().await;
    let order = site.path("order");
    let note = |word: &str| format!("echo {word}-$CODECO_APP >> {}", order.display());
    let named = |name: &str, script: &str| json!({"name": name, "command": ["sh", "-c", script]});
    let mut sidecar =
        named("side", &format!("trap '{}; exit' TERM; {}; sleep 1000 & wait", note("end"), note("side")));
    sidecar["restartPolicy"] = "Always".into();
    sidecar["startupProbe"] = json!({"exec": {"command": ["grep", "side", order]}});
    let init_containers = [named("first", &note("first")), sidecar, named("last", &note("last"))];
    let pod = json!({"restartPolicy": "Never", "initContainers": init_containers, "containers": [named("main", &note("main"))]});
    runtime.start(of_pod("job", &pod)).await.unwrap();
    wait_for_kind(&mut events, &replica("job"), &RuntimeEventKind::Finished).await;
    assert_eq!(fs::read_to_string(&order).unwrap().replace("-trial\n", " "), "first side last main end ");
}

#[tokio::test]
async fn volumes_are_private_and_only_claims_persist() {
    let (site, runtime, mut events) = Site::new().await;
    site.write("configmaps/default/shop/greeting", "hello\n");
    site.write("claims/default/books/old", "");
    let mount = |name: &str| json!({"name": name, "mountPath": site.path(name)});
    let container = json!({"volumeMounts": [mount("config"), mount("data"), mount("cache")], "workingDir": site.path("data")});
    let script =
        "cat ../config/greeting > new; touch ../cache/x && ! touch ../config/x && echo done; exec sleep 1000";
    let pod = json!({"terminationGracePeriodSeconds": 0, "containers": [shell(script, container)], "volumes": [
        {"name": "config", "configMap": {"name": "shop"}},
        {"name": "data", "persistentVolumeClaim": {"claimName": "books"}},
        {"name": "cache", "emptyDir": {}},
    ]});
    runtime.start(of_pod("web", &pod)).await.unwrap();
    if probe_namespaces().is_err() {
        return assert!(wait_for_unready(&mut events, &replica("web")).await.contains("CAP_SYS_ADMIN"));
    }
    wait_for_log(&runtime, "web", "done\n").await;
    let entries = |folder: PathBuf| fs::read_dir(folder).unwrap().count();
    // The mounts are invisible from the host.
    assert_eq!(["config", "data", "cache"].map(|name| entries(site.path(name))), [0; 3]);
    // The scratch folder holds the `emptyDir` volumes.
    let scratch = site.node.folder.path().join("scratch");
    assert_eq!(entries(scratch.clone()), 1);
    runtime.stop(&replica("web"), token(1)).await.unwrap();
    assert_eq!(fs::read_to_string(site.path("claims/default/books/new")).unwrap(), "hello\n");
    until("the empty folder is removed", || entries(scratch.clone()) == 0).await;
}

#[tokio::test]
async fn memory_volume_is_shared_limited_kept_through_restarts_and_freed() {
    let (site, runtime, mut events) = Site::new().await;
    let mounts = json!({"volumeMounts": [{"name": "frames", "mountPath": site.path("frames")}], "workingDir": site.path("frames")});
    // The first run leaves a file and fails. The second waits for the file of the other container.
    let script = "[ -e first ] || { touch first; exit 1; }; until [ -e other ]; do sleep 0.02; done; stat -f -c %T .; \
                  head -c 2000000 /dev/zero >large 2>/dev/null; stat -c %s large; echo done; exec sleep 1000";
    let mut other = shell("touch other; exec sleep 1000", mounts.clone());
    other["name"] = "other".into();
    let pod = json!({
        "containers": [shell(script, mounts), other],
        "volumes": [{"name": "frames", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}],
    });
    runtime.start(of_pod("web", &pod)).await.unwrap();
    if probe_namespaces().is_err() {
        return assert!(wait_for_unready(&mut events, &replica("web")).await.contains("CAP_SYS_ADMIN"));
    }
    wait_for_log(&runtime, "web", "done\n").await;
    let log = log_of(&runtime, "web").await;
    runtime.stop(&replica("web"), token(1)).await.unwrap();
    // A mount point cannot be removed, so an empty folder shows that the memory is free.
    let scratch = site.node.folder.path().join("scratch");
    until("the volume is removed", || fs::read_dir(&scratch).unwrap().count() == 0).await;
    assert_eq!(log, "tmpfs\n1048576\ndone\n");
}

#[tokio::test]
async fn host_path_is_made_or_checked_by_its_type() {
    let (site, runtime, _events) = Site::new().await;
    site.write("plain", "");
    let volume =
        |name: &str, kind: &str| json!({"name": name, "hostPath": {"path": site.path(name), "type": kind}});
    let mounts = ["new", "plain"].map(|name| json!({"name": name, "mountPath": site.path(name)}));
    let pod = json!({
        "containers": [shell("echo done; exec sleep 1000", json!({"volumeMounts": mounts}))],
        "volumes": [volume("new", "FileOrCreate"), volume("plain", "Socket")],
    });
    runtime.start(of_pod("web", &pod)).await.unwrap();
    wait_for_log(&runtime, "web", "done\n").await;
    assert!(site.path("new").is_file());
    let complaint = format!("hostPath {} is not of the type Socket", site.path("plain").display());
    assert_eq!(
        log_of(&runtime, "web").await,
        format!("codeco: {complaint}; it is mounted all the same\ndone\n")
    );
}

#[tokio::test]
async fn command_of_an_operator_has_the_variables_of_the_start() {
    let (_site, runtime, mut events) = Site::new().await;
    // The program loses its variables, as one does that sets its process title.
    let script = "exec env -i sh -c 'echo bare; exec sleep 1000'";
    let env = json!([{"name": "GREETING", "value": "hello\nall"}, {"name": "HOME", "value": "/own"}]);
    runtime.start(of_pod("web", &json!({"containers": [shell(script, json!({"env": env}))]}))).await.unwrap();
    wait_for_kind(&mut events, &replica("web"), &RuntimeEventKind::Ready).await;
    wait_for_log(&runtime, "web", "bare\n").await;
    let prefix = runtime.exec_prefix(&runtime.list().await.unwrap()[0]).unwrap();
    let mut command = tokio::process::Command::new(&prefix[0]);
    command.args(&prefix[1..]).args(["/bin/sh", "-c", r#"echo "$GREETING $HOME $CODECO_NODE""#]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    // The command is ended when its input closes.
    let _input = child.stdin.take();
    let output = within(child.wait_with_output()).await.unwrap();
    runtime.stop(&replica("web"), token(1)).await.unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "hello\nall /own edge-1\n");
}

#[tokio::test]
async fn program_that_listens_only_on_its_pod_address_passes_its_probe() {
    let (site, runtime, mut events) = Site::new().await;
    site.write("address", "127.0.0.2");
    let (port, _reserved) = super::probes::reserve_port();
    let mut container = super::probes::relay(port, port);
    let address = json!({"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}});
    container["env"].as_array_mut().unwrap().push(address);
    runtime.start(of_pod("web", &json!({"containers": [container]}))).await.unwrap();
    wait_for_kind(&mut events, &replica("web"), &RuntimeEventKind::Ready).await;
    assert!(std::net::TcpStream::connect(("127.0.0.2", port)).is_ok());
    assert!(std::net::TcpStream::connect(("127.0.0.1", port)).is_err());
}

#[tokio::test]
#[ignore = "needs root: .ci/run"]
async fn run_as_user_applies_to_program_probe_and_checkpoint() {
    let (_site, runtime, mut events) = Site::new().await;
    let script = r#"trap 'echo 8 > "$CODECO_CHECKPOINT_FILE"; exit 0' TERM; echo "is `id -u`:`id -G`" >/dev/stdout; echo "at $HOME" >/dev/stderr; while :; do sleep 0.02; done"#;
    let container = json!({"workingDir": "/", "readinessProbe": {"exec": {"command": ["sh", "-c", "test `id -u` = 4321 >/dev/stdout"]}}});
    let pod = json!({"securityContext": {"runAsUser": 4321, "runAsGroup": 77}, "containers": [shell(script, container)]});
    let mut workload = of_pod("web", &pod);
    workload.spec.partition = codeco_protocol::workload::PartitionPolicy::Fence;
    if !rustix::process::geteuid().is_root() {
        runtime.start(workload).await.unwrap();
        return assert!(wait_for_unready(&mut events, &replica("web")).await.contains("agent is not root"));
    }
    // Without PID namespaces the other user would need permission to execute the shim.
    probe_namespaces().unwrap();
    runtime.start(workload).await.unwrap();
    wait_for_kind(&mut events, &replica("web"), &RuntimeEventKind::Ready).await;
    wait_for_log(&runtime, "web", "is 4321:77\nat /\n").await;
    runtime.stop(&replica("web"), token(1)).await.unwrap();
    assert_eq!(runtime.checkpoint(&replica("web"), token(1)).await, Ok(Some(Reference::read(b"8").unwrap())));
}

#[tokio::test]
async fn container_blocked_on_a_file_stops_without_starting() {
    // The grace period in seconds, and `true` if the blocked read ends during the stop.
    for (grace, unblocks) in [(0, false), (1_000, true)] {
        let (site, runtime, _events) = Site::new().await;
        site.write("secrets/default/db/other", "");
        // The secret is a FIFO, so the init, the helper process that sets up the container, blocks while
        // reading it.
        let fifo = site.path("secrets/default/db/a");
        rustix::fs::mkfifoat(rustix::fs::CWD, &fifo, rustix::fs::Mode::RWXU).unwrap();
        let container =
            json!({"env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "db", "key": "a"}}}]});
        let pod =
            json!({"terminationGracePeriodSeconds": grace, "containers": [shell("sleep 1000", container)]});
        runtime.start(of_pod("web", &pod)).await.unwrap();
        let writer = tokio::fs::OpenOptions::new().write(true).open(&fifo).await.unwrap();
        let id = replica("web");
        // With `unblocks`, close the FIFO once the stop has begun. Otherwise keep it open, so that the read
        // never ends.
        let release_fifo = async {
            while unblocks && runtime.list().await.unwrap()[0].phase != ReplicaPhase::Stopping {}
            (!unblocks).then_some(writer)
        };
        within(async { tokio::join!(runtime.stop(&id, token(1)), release_fifo) }).await.0.unwrap();
        assert_eq!(site.node.processes(), vec![]);
    }
}
