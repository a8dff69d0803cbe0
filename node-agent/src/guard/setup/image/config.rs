//! The `config.json` of a container (OCI runtime spec 1.0, config.md and config-linux.md). The mounts and the hidden
//! paths are those that a kubelet and containerd give a pod.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::path::{Path, PathBuf};

use codeco_protocol::api::{items, safe_sysctl};
use serde_json::{Value, json};

use super::super::mounts::Access;
use super::Variables;
use super::capabilities::{Capabilities, is_privileged};
use super::devices::Device;
use super::identity::Identity;
use super::ipc::Ipc;
use crate::guard::groups::Version;

/// The folder of the bundle with the container's root.
pub(super) const ROOT: &str = "rootfs";
pub(super) const SHARED_MEMORY: &str = "/dev/shm";

/// `defaultMaskedPaths` in kubernetes/pkg/securitycontext/util.go.
const MASKED: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];
/// `defaultReadonlyPaths` in the same file.
const READ_ONLY: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// A file or folder that runc mounts.
#[derive(Debug, Clone)]
pub(super) struct Bind {
    pub(super) source: PathBuf,
    pub(super) target: PathBuf,
    pub(super) access: Access,
}

/// All that the init has found out about a container.
pub(super) struct Plan<'a> {
    pub(super) pod: &'a Value,
    pub(super) container: &'a Value,
    pub(super) command: &'a [String],
    pub(super) environment: &'a Variables,
    pub(super) working_dir: &'a Path,
    pub(super) identity: &'a Identity,
    pub(super) capabilities: Capabilities,
    pub(super) seccomp: Option<Value>,
    pub(super) ipc: Ipc,
    pub(super) host_name: &'a str,
    /// The file of the copy's network namespace, unless it uses the node's.
    pub(super) network: Option<&'a Path>,
    pub(super) binds: Vec<Bind>,
    pub(super) devices: Vec<Device>,
    /// The path of its control group, which has its limits already.
    pub(super) group: &'a Path,
    pub(super) group_version: Version,
    pub(super) oom_score: Option<i32>,
}

pub(super) fn of(plan: &Plan<'_>) -> Value {
    let is_privileged = is_privileged(plan.container);
    let mut linux = json!({
        "namespaces": namespaces(plan),
        "cgroupsPath": plan.group.to_string_lossy(),
        "devices": plan.devices.iter().map(device_file).collect::<Value>(),
        "resources": { "devices": device_rules(plan) },
    });
    if !is_privileged {
        linux["maskedPaths"] = json!(MASKED);
        linux["readonlyPaths"] = json!(READ_ONLY);
    }
    if let Some(filter) = &plan.seccomp {
        linux["seccomp"] = filter.clone();
    }
    // `plan` and `apply` have warned of the others.
    let sysctls = items(&plan.pod["securityContext"], "sysctls");
    for (name, value) in sysctls.filter_map(|(_, sysctl)| safe_sysctl(plan.pod, sysctl)) {
        linux["sysctl"][name] = value.into();
    }
    let is_read_only = plan.container["securityContext"]["readOnlyRootFilesystem"] == true;
    json!({
        "ociVersion": "1.0.2",
        "root": { "path": ROOT, "readonly": is_read_only },
        "hostname": plan.host_name,
        "process": process(plan),
        "mounts": mounts(plan),
        "linux": linux,
    })
}

fn process(plan: &Plan<'_>) -> Value {
    let Identity { uid, gid, groups, .. } = plan.identity;
    let held: Vec<String> = plan.capabilities.iter().map(|name| format!("CAP_{name}")).collect();
    let forbids_gains = |spec: &Value| spec["securityContext"]["allowPrivilegeEscalation"] == false;
    let mut process = json!({
        "args": plan.command,
        "env": plan.environment.iter().map(|(name, value)| format!("{name}={value}")).collect::<Value>(),
        "cwd": plan.working_dir.to_string_lossy(),
        "user": { "uid": uid, "gid": gid, "additionalGids": groups },
        // Without inheritable and ambient ones, a user other than root has none after execve(2).
        "capabilities": { "bounding": held, "effective": held, "permitted": held },
        "noNewPrivileges": forbids_gains(plan.container) || forbids_gains(plan.pod),
    });
    if let Some(score) = plan.oom_score {
        process["oomScoreAdj"] = score.into();
    }
    process
}

fn namespaces(plan: &Plan<'_>) -> Value {
    let has_own_groups = plan.group_version == Version::Two && !is_privileged(plan.container);
    let new = [
        ("mount", true),
        ("uts", true),
        ("pid", plan.pod["hostPID"] != true),
        ("ipc", plan.ipc == Ipc::Own),
        ("cgroup", has_own_groups),
    ];
    let new = new.into_iter().filter(|(_, is_new)| *is_new).map(|(kind, _)| json!({ "type": kind }));
    let ipc = if let Ipc::OfCopy { namespace, .. } = &plan.ipc { Some(namespace.as_path()) } else { None };
    let of_copy = [("ipc", ipc), ("network", plan.network)]
        .into_iter()
        .filter_map(|(kind, file)| Some(json!({ "type": kind, "path": file?.to_string_lossy() })));
    new.chain(of_copy).collect()
}

fn mount(target: &str, kind: &str, source: &str, options: &str) -> Value {
    let options: Value = options.split(',').collect();
    json!({ "destination": target, "type": kind, "source": source, "options": options })
}

fn mounts(plan: &Plan<'_>) -> Value {
    let of_system =
        if is_privileged(plan.container) { "nosuid,noexec,nodev,rw" } else { "nosuid,noexec,nodev,ro" };
    let mut mounts = vec![
        mount("/proc", "proc", "proc", "nosuid,noexec,nodev"),
        mount("/sys", "sysfs", "sysfs", of_system),
        mount("/sys/fs/cgroup", "cgroup", "cgroup", of_system),
        mount("/dev", "tmpfs", "tmpfs", "nosuid,strictatime,mode=755,size=65536k"),
        mount("/dev/pts", "devpts", "devpts", "nosuid,noexec,newinstance,ptmxmode=0666,mode=0620,gid=5"),
        mount("/dev/mqueue", "mqueue", "mqueue", "nosuid,noexec,nodev"),
        match &plan.ipc {
            Ipc::OfNode => mount(SHARED_MEMORY, "bind", SHARED_MEMORY, "rbind"),
            Ipc::Own => mount(SHARED_MEMORY, "tmpfs", "shm", "nosuid,noexec,nodev,mode=1777,size=65536k"),
            Ipc::OfCopy { memory, .. } => mount(SHARED_MEMORY, "bind", &memory.to_string_lossy(), "rbind"),
        },
    ];
    // A volume replaces what would be at its place and below.
    let is_replaced = |mount: &Value| {
        let target = Path::new(mount["destination"].as_str().unwrap_or_default());
        plan.binds.iter().any(|bind| target.starts_with(&bind.target))
    };
    mounts.retain(|mount| !is_replaced(mount));
    for Bind { source, target, access } in &plan.binds {
        let options = if *access == Access::ReadOnly { "rbind,ro" } else { "rbind" };
        mounts.push(mount(&target.to_string_lossy(), "bind", &source.to_string_lossy(), options));
    }
    mounts.into()
}

fn device_file(device: &Device) -> Value {
    let Device { path, kind, major, minor, mode, uid, gid } = device;
    json!({
        "path": path.to_string_lossy(), "type": kind, "major": major, "minor": minor,
        "fileMode": mode, "uid": uid, "gid": gid,
    })
}

/// Returns the rules of the control group, the last of which wins. runc adds those for the usual devices.
fn device_rules(plan: &Plan<'_>) -> Value {
    if is_privileged(plan.container) {
        return json!([{ "allow": true, "access": "rwm" }]);
    }
    let allow = |device: &Device| {
        let Device { kind, major, minor, .. } = device;
        json!({ "allow": true, "type": kind, "major": major, "minor": minor, "access": "rwm" })
    };
    [json!({ "allow": false, "access": "rwm" })].into_iter().chain(plan.devices.iter().map(allow)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pod: &Value, context: &Value, network: Option<&str>) -> Value {
        let camera = Device {
            path: "/dev/video0".into(),
            kind: 'c',
            major: 81,
            minor: 0,
            mode: 0o666,
            uid: 7,
            gid: 8,
        };
        of(&Plan {
            pod,
            container: &json!({ "securityContext": context }),
            command: &["serve".to_owned()],
            environment: &Variables::new(),
            working_dir: Path::new("/"),
            identity: &Identity { uid: 7, gid: 8, groups: vec![8], fs_group: None, home: "/".to_owned() },
            capabilities: ["KILL"].into(),
            seccomp: None,
            ipc: Ipc::of(pod, Path::new("/scratch")),
            host_name: "web",
            network: network.map(Path::new),
            binds: vec![Bind {
                source: "/v".into(),
                target: SHARED_MEMORY.into(),
                access: Access::ReadWrite,
            }],
            devices: vec![camera],
            group: Path::new("node/copy"),
            group_version: Version::Two,
            oom_score: None,
        })
    }

    fn column(list: &Value, key: &str) -> String {
        list.as_array()
            .unwrap()
            .iter()
            .map(|item| item[key].to_string().replace('"', ""))
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn usual_container_shares_only_its_copys_network_and_opens_only_its_devices() {
        let config = config(&json!({}), &json!({"readOnlyRootFilesystem": true}), Some("/run/net"));
        assert_eq!(column(&config["linux"]["namespaces"], "type"), "mount uts pid ipc cgroup network");
        let rules = &config["linux"]["resources"]["devices"];
        assert_eq!([column(rules, "allow"), column(rules, "major")], ["false true", "null 81"]);
        assert_eq!(column(&config["mounts"], "source"), "proc sysfs cgroup tmpfs devpts mqueue /v");
        assert_eq!(config["linux"]["maskedPaths"], json!(MASKED));
        assert_eq!(config["root"]["readonly"], true);
        assert_eq!(config["process"]["capabilities"]["bounding"], json!(["CAP_KILL"]));
    }

    #[test]
    fn privileged_container_of_the_host_is_not_held_back_and_changes_no_setting() {
        let config = config(&json!({"hostPID": true, "hostIPC": true}), &json!({"privileged": true}), None);
        assert_eq!(column(&config["linux"]["namespaces"], "type"), "mount uts");
        assert_eq!(column(&config["linux"]["resources"]["devices"], "allow"), "true");
        assert!(config["linux"]["maskedPaths"].is_null() && config["linux"]["sysctl"].is_null());
    }
}
