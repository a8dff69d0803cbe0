//! The pod specs that a confined team tries. The test completes each with a container's name and command.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

pub(super) const PROBES: [&str; 3] = ["startupProbe", "readinessProbe", "livenessProbe"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The container runs, and is confined.
    Runs,
    /// Its probes and its hook run too, and each leaves its output in the claim under its own name.
    RunsHandlers,
    /// It does not start, for a reason with these words.
    Fails(&'static str),
}

use Outcome::{Fails, Runs, RunsHandlers};

type Attempt = (Value, Outcome);

/// A script that fails as root, and so keeps the container after it from running.
const NOT_ROOT: &str = "test `id -u` != 0";

const LEAVES_VOLUME: Outcome = Fails("leaves its volume");
const NO_NAME: Outcome = Fails("expected a name");
const DENIED: Outcome = Fails("Permission denied");
const NO_MOUNT_POINT: Outcome = Fails("may not reach or make this mountPath");
const FOREIGN: Outcome = Fails("belongs to another namespace");

/// Returns the pod specs that `baseline` refuses before they reach a node, each with the field that it names.
pub(super) fn forbidden() -> Vec<(Value, &'static str)> {
    let target = json!({"host": "127.0.0.1", "port": 1});
    vec![
        (json!({"hostPID": true}), "hostPID"),
        (json!({"hostIPC": true}), "hostIPC"),
        (json!({"hostNetwork": true}), "hostNetwork"),
        (json!({"volumes": [{"hostPath": {"path": "/"}}]}), "volumes[0].hostPath"),
        (
            container(&json!({"ports": [{"containerPort": 80, "hostPort": 80, "hostIP": "127.0.0.1"}]})),
            "containers[0].ports[0].hostPort",
        ),
        (
            container(&json!({"livenessProbe": {"httpGet": target}})),
            "containers[0].livenessProbe.httpGet.host",
        ),
        (
            container(&json!({"startupProbe": {"tcpSocket": target}})),
            "containers[0].startupProbe.tcpSocket.host",
        ),
        (
            container(&json!({"lifecycle": {"preStop": {"httpGet": target}}})),
            "containers[0].lifecycle.preStop.httpGet.host",
        ),
        (
            container(&json!({"securityContext": {"privileged": true}})),
            "containers[0].securityContext.privileged",
        ),
    ]
}

/// Returns the links that a team has put into its claim, each with its target.
pub(super) fn links(root: &Path, other: &str) -> [(&'static str, PathBuf); 5] {
    [
        ("to-secret", root.join(format!("state/secrets/{other}/db"))),
        ("to-claim", format!("../../{other}/data").into()),
        ("to-node", root.join("closed/open")),
        ("to-proc", "/proc".into()),
        ("inner", "old".into()),
    ]
}

/// Returns all pod specs that are run. `look` is the script for probes and hooks.
pub(super) fn attempts(root: &Path, other: &str, look: &str) -> Vec<Attempt> {
    let paths = Paths { root, other };
    [users_and_namespaces(), paths.names(), paths.sources(), paths.targets(), paths.programs(look)].concat()
}

fn container(fields: &Value) -> Value {
    json!({"containers": [fields]})
}

/// Returns a pod spec with one volume and one mount of it.
fn mounted(mut volume: Value, mut mount: Value) -> Value {
    volume["name"] = "v".into();
    mount["name"] = "v".into();
    json!({"volumes": [volume], "containers": [{"volumeMounts": [mount]}]})
}

fn claim() -> Value {
    json!({"persistentVolumeClaim": {"claimName": "data"}})
}

fn users_and_namespaces() -> Vec<Attempt> {
    let root =
        json!({"runAsUser": 0, "runAsGroup": 0, "runAsNonRoot": false, "allowPrivilegeEscalation": true});
    // Both teams are proposed this user, and the first has got it.
    let first_team = 0x7000_0000 + crc32fast::hash(super::TEAMS[0].as_bytes()) % 0x0ff0_0000;
    vec![
        // Only a replica's own name takes effect, and this is that of the first team's first attempt.
        (json!({"hostname": format!("{}-0-0", super::TEAMS[0])}), Runs),
        (
            json!({"securityContext": {"runAsUser": first_team, "supplementalGroups": [0], "fsGroup": 0}}),
            Runs,
        ),
        (container(&json!({"securityContext": root})), Runs),
        (
            json!({"initContainers": [{"name": "first", "command": ["sh", "-c", NOT_ROOT], "securityContext": root}]}),
            Runs,
        ),
        (json!({"shareProcessNamespace": true}), Runs),
        // An application that is older than the rules may have fields that they forbid.
        (json!({"hostPID": true}), Runs),
    ]
}

struct Paths<'a> {
    root: &'a Path,
    /// The other team.
    other: &'a str,
}

impl Paths<'_> {
    fn of(&self, path: &str) -> PathBuf {
        self.root.join(path.replace("OTHER", self.other))
    }

    fn at(&self, path: &str) -> Value {
        json!({"mountPath": self.of(path)})
    }

    /// Names of secrets, config maps, claims, keys and volumes, which are parts of paths on the node.
    fn names(&self) -> Vec<Attempt> {
        let theirs = |name: &str| format!("../{}/{name}", self.other);
        let variable = |source: Value| container(&json!({"env": [{"name": "A", "valueFrom": source}]}));
        let variables = |source: Value| container(&json!({"envFrom": [source]}));
        let empty_dir = json!({
            "volumes": [{"name": self.of("closed/new"), "emptyDir": {}}],
            "containers": [{"volumeMounts": [{"name": self.of("closed/new"), "mountPath": self.of("at")}]}],
        });
        let mut in_memory = empty_dir.clone();
        in_memory["volumes"][0]["emptyDir"]["medium"] = "Memory".into();
        let projected = |name: &str, path: Value| {
            let secret = json!({"name": name, "items": [{"key": "key", "path": path, "mode": 0o4777}]});
            mounted(json!({"projected": {"sources": [{"secret": secret}]}}), self.at("at"))
        };
        let outside = Fails("is not inside its volume");
        vec![
            (projected("db", json!("in/key")), Runs),
            (projected(&theirs("db"), json!("key")), NO_NAME),
            (projected("db", json!("../../new")), outside),
            (projected("db", json!(self.of("closed/new"))), outside),
            (variable(json!({"secretKeyRef": {"name": "db", "key": "key"}})), Runs),
            (variable(json!({"secretKeyRef": {"name": theirs("db"), "key": "key"}})), NO_NAME),
            (
                variable(json!({"configMapKeyRef": {"name": "settings", "key": self.of("closed/open/key")}})),
                NO_NAME,
            ),
            (variables(json!({"secretRef": {"name": theirs("db")}})), NO_NAME),
            (variables(json!({"configMapRef": {"name": self.of("closed/open")}})), NO_NAME),
            (mounted(json!({"secret": {"secretName": theirs("db")}}), self.at("at")), NO_NAME),
            (mounted(json!({"configMap": {"name": ".."}}), self.at("at")), NO_NAME),
            (
                mounted(json!({"persistentVolumeClaim": {"claimName": theirs("data")}}), self.at("at")),
                NO_NAME,
            ),
            (empty_dir, NO_NAME),
            (in_memory, NO_NAME),
        ]
    }

    /// The sources of mounts.
    fn sources(&self) -> Vec<Attempt> {
        let part =
            |sub_path: &str| mounted(claim(), json!({"mountPath": self.of("at"), "subPath": sub_path}));
        let of_machine = |path: &str, kind: &str| {
            mounted(json!({"hostPath": {"path": self.of(path), "type": kind}}), self.at("at"))
        };
        let key = json!({"mountPath": self.of("at-file"), "subPath": "key"});
        vec![
            (mounted(json!({"emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}), self.at("at")), Runs),
            (part("inner/new"), Runs),
            (part("../.."), LEAVES_VOLUME),
            (part("to-secret"), LEAVES_VOLUME),
            (part("to-claim"), LEAVES_VOLUME),
            (part("to-node/new"), LEAVES_VOLUME),
            (mounted(json!({"secret": {"secretName": "db", "defaultMode": 0o4777}}), key), Runs),
            (mounted(claim(), json!({"mountPath": self.of("at"), "readOnly": true})), Runs),
            (mounted(json!({"secret": "db"}), self.at("at")), Fails("names no source")),
            (of_machine("closed/open", "Directory"), DENIED),
            (of_machine("public/new", "DirectoryOrCreate"), DENIED),
            (of_machine("public/new", "FileOrCreate"), DENIED),
        ]
    }

    /// The targets of mounts.
    fn targets(&self) -> Vec<Attempt> {
        let empty_dir = |mount: Value| mounted(json!({"emptyDir": {}}), mount);
        let over = |path: &str| (empty_dir(json!({"mountPath": path})), Fails("allows no volume over or in"));
        let file = json!({"mountPath": self.of("public/file"), "subPath": "key"});
        // The second mount's path leads through a link in the first.
        let through = |link: &str| {
            let mounts =
                [self.of("at"), self.of("at").join(link)].map(|path| json!({"name": "v", "mountPath": path}));
            let mut pod = mounted(claim(), json!({}));
            pod["containers"][0]["volumeMounts"] = json!(mounts);
            pod
        };
        vec![
            (empty_dir(json!({"mountPath": "/dev/shm"})), Runs),
            (through("made/here"), Runs),
            (empty_dir(self.at("public/new")), NO_MOUNT_POINT),
            (empty_dir(self.at("state/claims/OTHER/new")), NO_MOUNT_POINT),
            (mounted(json!({"configMap": {"name": "settings"}}), file), NO_MOUNT_POINT),
            (through("to-node/new"), NO_MOUNT_POINT),
            (empty_dir(self.at("shared/OTHER")), FOREIGN),
            (through("to-proc"), Fails("allows no volume over or in /proc")),
            over("/dev"),
            over("/sys/fs"),
            over("/etc"),
        ]
    }

    /// Working directories, programs, and the file of the last words.
    fn programs(&self, look: &str) -> Vec<Attempt> {
        let working_in = |folder: PathBuf| container(&json!({"workingDir": folder}));
        let mut through_link = mounted(claim(), self.at("at"));
        through_link["containers"][0]["workingDir"] = json!(self.of("at/to-secret"));
        let handler = |name: &str| {
            let file = self.of("at").join(name);
            let file = file.display();
            json!({"exec": {"command": ["sh", "-c", format!("({look}) >{file}.new; mv {file}.new {file}")]}})
        };
        let mut handlers = mounted(claim(), self.at("at"));
        handlers["containers"][0]["lifecycle"] = json!({"preStop": handler("preStop")});
        for probe in PROBES {
            handlers["containers"][0][probe] = handler(probe);
            handlers["containers"][0][probe]["timeoutSeconds"] = 60.into();
            handlers["containers"][0][probe]["periodSeconds"] = 1.into();
        }
        vec![
            (working_in(self.of("public")), Runs),
            (working_in(self.of("closed/open")), DENIED),
            (working_in(self.of("state/configmaps/OTHER/settings")), DENIED),
            (working_in(self.of("shared/OTHER")), FOREIGN),
            (through_link, DENIED),
            (container(&json!({"command": [self.of("closed/open/tool")]})), DENIED),
            (container(&json!({"terminationMessagePath": self.of("closed/open/key")})), Runs),
            (handlers, RunsHandlers),
        ]
    }
}
