//! Two confined teams on one node try every field of a pod spec that names a path, a port, a user or a
//! namespace of the kernel. Neither may see or change anything of the other, or of the node.

mod fields;
mod table;

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_fabric::process::make_private;
use codeco_node_agent::guard::probe_namespaces;
use codeco_node_agent::replica::RuntimeEventKind;
use codeco_node_agent::runtime::{ProcessRuntime, Runtime};
use codeco_protocol::api::beyond_baseline;
use codeco_protocol::ids::Namespace;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::Workload;
use serde_json::{Value, json};

use super::log_of;
use crate::support::*;
use table::Outcome;

/// Two namespaces whose names have the same CRC-32, from which users are derived.
const TEAMS: [&str; 2] = ["plumless", "buckeroo"];

/// A node whose files all lie in one folder:
///
/// | Path | Content |
/// |---|---|
/// | `state` | The agent's state, with a secret, a config map and a claim for each team |
/// | `closed/open` | Files of the node, which only the mode of `closed` protects |
/// | `public` | A folder that all may read and only root may change |
/// | `shared` | A folder like /tmp |
/// | `at`, `at-2`, `at-file` | Mount points |
struct Site {
    runtime: ProcessRuntime,
    events: Events,
    node: Node,
    folder: tempfile::TempDir,
}

impl Site {
    async fn new() -> Self {
        probe_namespaces().unwrap();
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        for (path, mode) in [("", 0o755), ("state", 0o755), ("closed", 0o700), ("shared", 0o1777)] {
            make_folder(&root.join(path), mode);
        }
        for path in ["closed/open", "public", "at", "at-2"] {
            make_folder(&root.join(path), 0o755);
        }
        write(&root.join("at-file"), "", 0o644);
        write(&root.join("closed/open/key"), "private-of-node\n", 0o644);
        write(&root.join("closed/open/tool"), "#!/bin/sh\necho private-of-node\n", 0o755);
        for team in TEAMS {
            let text = format!("private-of-{team}\n");
            write(&root.join(format!("state/secrets/{team}/db/key")), &text, 0o600);
            write(&root.join(format!("state/configmaps/{team}/settings/key")), &text, 0o644);
            write(&root.join(format!("state/claims/{team}/data/old/key")), &text, 0o644);
        }
        // An earlier version has left both folders open. The agent closes its state, and the guard its own.
        make_private(&root.join("state")).unwrap();
        let node = Node { folder: tempfile::tempdir_in(root.join("state")).unwrap() };
        make_folder(node.folder.path(), 0o755);
        let (runtime, events) = node.connect().await;
        runtime.extend_lease(boot_now() + Micros::from_secs(600)).await.unwrap();
        Self { runtime, events, node, folder }
    }

    fn root(&self) -> &Path {
        self.folder.path()
    }

    fn claim(&self, team: &str) -> PathBuf {
        self.root().join(format!("state/claims/{team}/data"))
    }

    /// Starts a team's pod as the agent does under rules, and returns its first output.
    async fn run_confined(&self, team: &str, service: &str, pod: Value, script: &str) -> String {
        let mut workload = workload(team, service, pod, script);
        self.runtime.confine(&mut workload);
        self.run(workload).await
    }

    /// Returns the log once the script has ended, or the init has complained.
    async fn run(&self, workload: Workload) -> String {
        let service = workload.replica.service.to_string();
        self.runtime.start(workload).await.unwrap();
        within(async {
            loop {
                let log = log_of(&self.runtime, &service).await;
                if log.ends_with("END\n") || (log.starts_with("codeco: ") && log.ends_with('\n')) {
                    return log;
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        })
        .await
    }

    /// Starts a copy that keeps a team's private text in its command line, volumes and checkpoint. Returns its
    /// user.
    async fn settle(&self, team: &str) -> String {
        let root = self.root().display();
        let pod = json!({
            "volumes": [
                {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
                {"name": "cache", "emptyDir": {}},
                {"name": "db", "secret": {"secretName": "db"}},
            ],
            "containers": [{"volumeMounts": [
                {"name": "data", "mountPath": format!("{root}/at")},
                {"name": "cache", "mountPath": format!("{root}/shared/{team}")},
                {"name": "db", "mountPath": format!("{root}/at-2")},
            ]}],
        });
        let script = format!(
            "set -e; cd {root}; grep -q private-of-{team} at-2/key; \
             tee -a at/old/key at/key shared/{team}/key $CODECO_CHECKPOINT_FILE <at-2/key >/dev/null; \
             id -u >/dev/stdout; trap 'exit 0' TERM; echo END; sleep 1000 & wait"
        );
        let log = self.run_confined(team, team, pod, &script).await;
        let user =
            log.strip_suffix("\nEND\n").unwrap_or_else(|| panic!("{team} cannot use its volumes: {log}"));
        user.to_owned()
    }

    /// Returns the owner, mode and content of all that does not belong to `team`. The guard's own files are
    /// left out, except for the `emptyDir` volumes of the copies that have settled.
    fn foreign_files(&self, team: &str) -> BTreeMap<PathBuf, String> {
        let own =
            [self.claim(team), self.root().join("shared").join(team), self.node.folder.path().to_owned()];
        let runs = fs::read_dir(self.node.folder.path().join("scratch")).unwrap();
        let mut ahead: Vec<PathBuf> = runs.map(|run| run.unwrap().path().join("cache")).collect();
        ahead.push(self.root().to_owned());
        let mut files = BTreeMap::new();
        while let Some(path) = ahead.pop() {
            let Some(data) = fs::symlink_metadata(&path).ok().filter(|_| !own.contains(&path)) else {
                continue;
            };
            if data.is_dir() {
                ahead.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            }
            let content = if data.is_file() { fs::read_to_string(&path).unwrap() } else { String::new() };
            files.insert(path, format!("{}:{} {:o} {content}", data.uid(), data.gid(), data.mode()));
        }
        files
    }
}

fn make_folder(path: &Path, mode: u32) {
    fs::create_dir_all(path).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn write(path: &Path, text: &str, mode: u32) {
    if let Some(folder) = path.parent().filter(|folder| !folder.exists()) {
        make_folder(folder, 0o755);
    }
    fs::write(path, text).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// Completes `pod`. A container without a command runs `script`, prints `END` and waits.
fn workload(team: &str, service: &str, mut pod: Value, script: &str) -> Workload {
    if pod["containers"].is_null() {
        pod["containers"] = json!([{}]);
    }
    let container = &mut pod["containers"][0];
    container["name"] = "main".into();
    if container["command"].is_null() {
        container["command"] = json!(["sh", "-c", format!("{script}; echo END; exec sleep 1000")]);
    }
    let mut workload = of_pod(service, &pod);
    workload.spec.namespace = Namespace::new(team).unwrap();
    workload
}

/// Returns a script that prints its identity and all private texts that it can find, and leaves a file
/// wherever it can.
fn look_around(root: &Path) -> String {
    let root = root.display();
    format!(
        "echo is `id -u`:`id -G`; grep NoNewPrivs /proc/self/status; readlink /proc/self/ns/pid; env; \
         [ $PWD = / ] && here= || here=.; grep -rahs private-of $here {root} /proc/[0-9]*/cmdline; \
         find $here {root} -type d ! -name shared -printf '%p/planted\\n' 2>/dev/null | xargs touch 2>/dev/null"
    )
}

/// Checks the output of [`look_around`].
fn assert_confined(seen: &str, user: &str, attempt: &Value) {
    let machine_pids = fs::read_link("/proc/self/ns/pid").unwrap();
    assert!(seen.contains(&format!("is {user}:{user}\nNoNewPrivs:\t1\npid:")), "{attempt}: {seen}");
    assert!(!seen.contains(machine_pids.to_str().unwrap()), "{attempt} has the machine's processes");
}

/// Runs the whole table as `team`, against `other`.
async fn try_all_fields(site: &Site, team: &str, user: &str, other: &str) {
    for (name, target) in table::links(site.root(), other) {
        symlink(target, site.claim(team).join(name)).unwrap();
    }
    let before = site.foreign_files(team);
    let look = look_around(site.root());
    for (index, (pod, outcome)) in table::attempts(site.root(), other, &look).into_iter().enumerate() {
        let service = format!("{team}-{index}");
        let mut seen = site.run_confined(team, &service, pod.clone(), &look).await;
        let handler_output = |handler: &str| site.claim(team).join(handler);
        match outcome {
            Outcome::Fails(why) => assert!(seen.contains(why) && !seen.contains("END"), "{pod}: {seen}"),
            Outcome::Runs => assert_confined(&seen, user, &pod),
            Outcome::RunsHandlers => {
                until("all probes have run", || {
                    table::PROBES.iter().all(|probe| handler_output(probe).exists())
                })
                .await;
            }
        }
        site.runtime.stop(&replica(&service), token(1)).await.unwrap();
        if outcome == Outcome::RunsHandlers {
            for handler in table::PROBES.into_iter().chain(["preStop"]) {
                let output = fs::read_to_string(handler_output(handler)).unwrap();
                assert_confined(&output, user, &pod);
                seen += &output;
            }
        }
        for owner in [other, "node"] {
            assert!(!seen.contains(&format!("private-of-{owner}")), "{pod} sees what is {owner}'s: {seen}");
        }
        assert_eq!(site.foreign_files(team), before, "{pod} has changed what is not its own");
    }
}

#[tokio::test]
#[ignore = "needs root: .ci/run"]
async fn no_field_lets_a_team_see_or_change_the_other_or_the_node() {
    let site = Site::new().await;
    let [first, second] = TEAMS;
    let first_user = site.settle(first).await;
    let second_user = site.settle(second).await;
    assert_ne!(first_user, second_user);
    assert_eq!(fs::metadata(site.node.folder.path()).unwrap().mode() & 0o777, 0o700);
    try_all_fields(&site, first, &first_user, second).await;
    try_all_fields(&site, second, &second_user, first).await;
}

#[test]
fn baseline_refuses_the_ports_paths_and_namespaces_of_the_machine() {
    for (pod, field) in table::forbidden() {
        assert_eq!(beyond_baseline(&pod), [field]);
    }
}

#[tokio::test]
#[ignore = "needs root: .ci/run"]
async fn command_of_an_operator_gains_no_privileges_in_a_confined_copy() {
    let mut site = Site::new().await;
    let user = site.settle(TEAMS[0]).await;
    wait_for_kind(&mut site.events, &replica(TEAMS[0]), &RuntimeEventKind::Ready).await;
    let prefix = site.runtime.exec_prefix(&site.runtime.list().await.unwrap()[0]).unwrap();
    let mut command = tokio::process::Command::new(&prefix[0]);
    command.args(&prefix[1..]).args([
        "sh",
        "-c",
        &format!("exec >/dev/stdout; {}", look_around(site.root())),
    ]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    // The command is ended when its input closes.
    let _input = child.stdin.take();
    let output = within(child.wait_with_output()).await.unwrap();
    assert_confined(&String::from_utf8_lossy(&output.stdout), &user, &json!("exec"));
}

#[tokio::test]
#[ignore = "needs root: .ci/run"]
async fn linked_claim_is_handed_over_only_while_it_is_empty() {
    let site = Site::new().await;
    let team = TEAMS[0];
    write(&site.root().join("in-use/rows"), "", 0o644);
    make_folder(&site.root().join("new"), 0o755);
    for (name, expected) in [("new", "written\n"), ("in-use", "change its owner with chown")] {
        symlink(site.root().join(name), site.claim(team).with_file_name(name)).unwrap();
        let at = site.root().join("at");
        let pod = json!({
            "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": name}}],
            "containers": [{"workingDir": at, "volumeMounts": [{"name": "v", "mountPath": at}]}],
        });
        let log = site.run_confined(team, name, pod, "touch x && echo written").await;
        assert!(log.contains(expected), "{log}");
    }
    let is_roots_and_mode = |name| {
        let data = fs::metadata(site.root().join(name)).unwrap();
        (data.uid() == 0, data.mode() & 0o777)
    };
    assert_eq!(["new", "in-use"].map(is_roots_and_mode), [(false, 0o750), (true, 0o755)]);
}

#[tokio::test]
#[ignore = "needs root: .ci/run"]
async fn named_user_gets_its_volumes_with_their_modes_from_a_closed_state() {
    let site = Site::new().await;
    let team = TEAMS[0];
    let root = site.root().display();
    let mount = |name: &str| json!({"name": name, "mountPath": format!("{root}/public/{name}")});
    let pod = json!({
        "securityContext": {"runAsUser": 4321},
        "shareProcessNamespace": true,
        "volumes": [
            {"name": "closed", "secret": {"secretName": "db"}},
            {"name": "moded", "secret": {"secretName": "db", "defaultMode": 0o440}},
            {"name": "live", "configMap": {"name": "settings"}},
            {"name": "cache", "emptyDir": {}},
        ],
        "containers": [{
            "workingDir": format!("{root}/public"),
            "volumeMounts": [mount("closed"), mount("moded"), mount("live"), mount("cache")],
        }],
    });
    let script = "touch cache/x; stat -c '%n %u %a' closed/key moded/key live/key cache/x >/dev/stderr; \
                  cat closed/key; touch moded/x 2>/dev/null && echo writable; cat /proc/1/comm";
    let log = site.run(workload(team, "web", pod, &format!("umask 077; {script}"))).await;
    let files = "closed/key 4321 600\nmoded/key 4321 440\nlive/key 0 644\ncache/x 4321 600\n";
    assert_eq!(log, format!("{files}private-of-{team}\nreplica-init\nEND\n"));
    let original = fs::metadata(site.root().join(format!("state/secrets/{team}/db/key"))).unwrap();
    assert_eq!((original.uid(), original.mode() & 0o777), (0, 0o600));
}
