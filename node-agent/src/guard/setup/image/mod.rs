//! Sets up a container that runs an image: the init mounts its root and volumes, and describes the rest to runc.
//!
//! The init is root and a team may have written both manifest and image. So the init never changes its own root, and
//! opens each path in the image name by name (`walk`).
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the order of the steps |
//! | `program` | command line, variables and stop signal, from manifest and image |
//! | `identity` | the user and the groups |
//! | `capabilities` | the capabilities |
//! | `devices` | the device files |
//! | `seccomp` | the filter of system calls |
//! | `ipc` | the IPC namespace and /dev/shm, which a copy shares |
//! | `bounds` | the limits of its files on the disk |
//! | `root` | the overlay of the image's layers, and the mounts in it |
//! | `config` | the `config.json` for runc |
//! | `runc` | the calls of runc: the start, and further commands |
//! | `machine` | the needs that this runtime has of its machine |

mod bounds;
mod capabilities;
mod config;
mod devices;
pub(in crate::guard) mod identity;
mod ipc;
mod machine;
mod program;
mod root;
mod runc;
mod seccomp;

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use codeco_protocol::api::{
    ENV_APP, ENV_FENCING_TOKEN, ENV_INDEX, ENV_SERVICE, Probe, ProbeAction, ProbeKind, SeccompProfile,
    beyond_baseline, post_start,
};
use codeco_protocol::checkpoint::ENV_CHECKPOINT_FILE;
use codeco_protocol::settings::ENV_PEERS;
use codeco_protocol::workload::WorkloadSpec;
use rustix::fs::Mode;
use serde_json::{Value, json};

use super::mounts::Access;
use super::user::{RunAs, User};
use super::{
    HOSTS_FOLDER, NodeFiles, PreparedContainer, ProcessEnvironment, Setup, address, path, probes_of,
    variables, volumes,
};
use crate::guard::groups::ContainerGroup;
use crate::guard::groups::limits::Limit;
use crate::guard::init::Launch;
use crate::guard::sandbox::{CopyFiles, CopyNetwork, Sandbox};
use crate::guard::spawn::{ENV_REPLICA, PATH};
use crate::guard::storage::StorageWatch;
use crate::guard::{checkpoint_files, shim};
use config::{Bind, Plan};
use identity::Identity;
use ipc::Ipc;
pub(super) use ipc::mount_shared_ipc;
pub use machine::Missing;
pub(crate) use machine::{check_machine, missing_on_machine};
pub(crate) use program::{has_marked_commands, mark_commands};
pub(in crate::guard) use program::{is_marked, mark};
use root::Root;
pub(in crate::guard) use runc::{Bundle, Entrance, StartFailure, Terminal, kill_command};

/// The field of the pod spec that holds a copy to `baseline`. A manifest that writes it only restricts itself.
const CONFINED_FIELD: &str = "codecoBaseline";
/// Path of the checkpoint file in the container. Like the kubelet's termination log, it is below no usual volume.
const CHECKPOINT: &str = "/dev/codeco-checkpoint";
/// The mode of the files of secrets and config maps (core/v1 `SecretVolumeSource.defaultMode`).
const KEY_MODE: u32 = 0o644;
/// Maximum length of a host name, which is that of a label (RFC 1123).
const HOST_NAME_LEN_MAX: usize = 63;

type Variables = BTreeMap<String, String>;

/// The trust that a manifest and its images get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trust {
    Privileged,
    Baseline,
}

/// Holds a workload to `baseline`. Its containers keep their users, because each has a root of its own.
pub(crate) fn confine(spec: &mut WorkloadSpec) {
    let mut pod =
        serde_json::from_str::<Value>(&spec.pod_spec_json).ok().filter(Value::is_object).unwrap_or(json!({}));
    pod[CONFINED_FIELD] = true.into();
    spec.pod_spec_json = pod.to_string();
}

/// Returns the host name of a copy with a network of its own. `copy_name` is `APP-SERVICE-INDEX`.
pub(crate) fn host_name(pod: &Value, copy_name: &str) -> String {
    let name = pod["hostname"].as_str().filter(|name| !name.is_empty()).unwrap_or(copy_name);
    name[..name.floor_char_boundary(HOST_NAME_LEN_MAX)].trim_end_matches(['-', '.']).to_owned()
}

/// Mounts the container's files for this process, and writes its bundle. `base_env` holds the guard's variables.
pub(super) fn prepare(
    launch: &Launch,
    setup: &Setup,
    pod: &Value,
    container: &Value,
    base_env: &Variables,
    files: &NodeFiles<'_>,
) -> Result<PreparedContainer, String> {
    let trust = trust_of(pod)?;
    let base = |name: &str| base_env.get(name).map_or("", String::as_str);
    let copy = CopyFiles::named(files.folder, base(ENV_REPLICA), base(ENV_FENCING_TOKEN));
    let sandbox = read_sandbox(&copy, pod)?;
    let image =
        sandbox.images.get(&setup.container).ok_or("this node's agent has prepared no image for it")?;
    let network = sandbox.network.as_ref();
    let scratch = path(&setup.scratch);
    // The folders above a mount point must be open to the container's user, whatever the agent's mask is.
    rustix::process::umask(Mode::from_raw_mode(0o022));

    let node_address = address::if_asked_for(pod, files.folder);
    let mut environment = program::variables_of(container, base_env, node_address, network, files)?;
    let command = program::command_line(&launch.command, image, &environment)?;
    let probes = expanded_probes(container, &environment)?;

    let changes = copy.root_of(&setup.container);
    let mut root = Root::mount(files.folder, &changes, image)
        .map_err(|error| format!("its image {} cannot be mounted: {error}", image.reference))?;
    let accounts =
        root.accounts().map_err(|error| format!("the users of its image cannot be read: {error}"))?;
    let identity = identity::resolve(pod, container, &image.user, &accounts)?;
    let host_name = match network {
        Some(_) => host_name(pod, &[ENV_APP, ENV_SERVICE, ENV_INDEX].map(base).join("-")),
        None => rustix::system::uname().nodename().to_string_lossy().into_owned(),
    };
    let [hosts, resolv_conf] = name_files(network, base_env, files.folder);
    root.mount_name_files(&host_name, &hosts, &resolv_conf)?;
    for volume in open_volumes(pod, container, files, scratch, &identity)? {
        root.mount_volume(&volume, trust)?;
    }
    let named_dir = setup.working_dir.as_deref().filter(|folder| !folder.is_empty());
    let working_dir = root.make_working_dir(named_dir.unwrap_or(&image.working_dir))?;
    let termination_log = root.add_termination_log()?;
    let mut binds = root.binds.clone();
    if let Some(file) = launch.checkpoint.as_deref().map(path).filter(|file| make_checkpoint_file(file)) {
        binds.push(Bind { source: file.to_owned(), target: CHECKPOINT.into(), access: Access::ReadWrite });
        environment.insert(ENV_CHECKPOINT_FILE.to_owned(), CHECKPOINT.to_owned());
    }
    let defaults = [("PATH", PATH), ("HOME", identity.home.as_str()), ("HOSTNAME", host_name.as_str())];
    program::add_defaults(&mut environment, image, &defaults);
    let capabilities = capabilities::of(container, trust, &capabilities::of_this_process())?;
    let unnamed =
        if sandbox.seccomp_default { SeccompProfile::RuntimeDefault } else { SeccompProfile::Unconfined };
    let seccomp = seccomp::of(pod, container, unnamed, &capabilities, files.folder)?;
    let storage = StorageWatch::new(&changes, bounds::of(pod, container, &copy, scratch))
        .map_err(|error| format!("its files on the node's disk cannot be watched: {error}"))?;

    let (group, unset_limits) = ContainerGroup::open_for_runc(base_env, &Limit::all_of(container))
        .map_err(|error| format!("it gets no cgroup, which runc needs: {error}"))?;
    for problem in unset_limits {
        shim::log_error(problem);
    }
    let plan = Plan {
        pod,
        container,
        command: &command,
        environment: &environment,
        working_dir: &working_dir,
        identity: &identity,
        capabilities,
        seccomp,
        ipc: Ipc::of(pod, scratch),
        host_name: &host_name,
        network: network.map(|network| network.namespace.as_path()),
        binds,
        devices: devices::of(container, base_env, files.folder, &identity),
        group: &group.path_for_runc(),
        group_version: group.version(),
        oom_score: group.oom_score(),
    };
    let bundle = Bundle::write(root.bundle(), &config::of(&plan))
        .map_err(|error| format!("its configuration for runc cannot be written: {error}"))?;
    Ok(PreparedContainer {
        command,
        environment: ProcessEnvironment { environment, user: None, bundle: Some(bundle) },
        checkpoint: None,
        probes,
        address: node_address,
        network: sandbox.network.clone(),
        stop_signal: program::stop_signal(container, image),
        post_start: post_start(container),
        storage: Some(storage),
        termination_log: Some(termination_log),
        group: Some(group),
    })
}

/// Reads what the agent has prepared for the copy, and checks that this machine can run it.
fn read_sandbox(copy: &CopyFiles, pod: &Value) -> Result<Sandbox, String> {
    let sandbox = copy.read().map_err(|error| {
        format!("this node's agent has prepared no image for it, which needs --runtime containers: {error}")
    })?;
    if sandbox.network.is_none() && pod["hostNetwork"] != true {
        return Err("this node's agent has prepared no network for it".to_owned());
    }
    match missing_on_machine().first() {
        Some(lack) => Err(format!("this node cannot run images: {}", lack.what)),
        None => Ok(sandbox),
    }
}

fn expanded_probes(container: &Value, environment: &Variables) -> Result<Vec<(ProbeKind, Probe)>, String> {
    let mut probes = probes_of(container);
    for (_, probe) in &mut probes {
        if let ProbeAction::Exec(words) = &mut probe.check {
            *words = program::expand_all(words, environment)?;
        }
    }
    Ok(probes)
}

fn open_volumes<'a>(
    pod: &Value,
    container: &'a Value,
    files: &NodeFiles<'_>,
    scratch: &Path,
    identity: &Identity,
) -> Result<Vec<volumes::OpenVolume<'a>>, String> {
    let owner = User { uid: identity.uid, gid: identity.fs_group.unwrap_or(identity.gid) };
    volumes::open_all(
        &with_volume_defaults(pod),
        container,
        files,
        scratch,
        RunAs::Named(owner),
        identity.fs_group,
    )
}

fn trust_of(pod: &Value) -> Result<Trust, String> {
    if pod[CONFINED_FIELD] != true {
        return Ok(Trust::Privileged);
    }
    // `apply` refuses these fields, but an application may be older than the rules.
    match beyond_baseline(pod).as_slice() {
        [] => Ok(Trust::Baseline),
        fields => Err(format!("pod security baseline forbids {}", fields.join(", "))),
    }
}

/// Returns the files that the container gets as /etc/hosts and /etc/resolv.conf.
fn name_files(network: Option<&CopyNetwork>, base_env: &Variables, node_folder: &Path) -> [PathBuf; 2] {
    if let Some(network) = network {
        return [network.hosts.clone(), network.resolv_conf.clone()];
    }
    // The replica label starts with the application's uid.
    let app = base_env.get(ENV_REPLICA).and_then(|label| label.split('/').next());
    let of_peers = app.map(|app| node_folder.join(HOSTS_FOLDER).join(app));
    let of_peers = of_peers.filter(|file| base_env.contains_key(ENV_PEERS) && file.exists());
    [of_peers.unwrap_or_else(|| "/etc/hosts".into()), "/etc/resolv.conf".into()]
}

/// Returns the pod spec with the defaults that volumes have on Kubernetes. Many images start as root and read secrets
/// as another user, and containerd makes a missing `hostPath`.
fn with_volume_defaults(pod: &Value) -> Value {
    let mut pod = pod.clone();
    for volume in pod.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten() {
        let is_missing = volume["hostPath"]["path"].as_str().is_some_and(|path| !Path::new(path).exists());
        if is_missing && volume["hostPath"]["type"].as_str().is_none_or(str::is_empty) {
            volume["hostPath"]["type"] = "DirectoryOrCreate".into();
        }
        for kind in ["secret", "configMap", "projected"] {
            if let Some(source) = volume.get_mut(kind).and_then(Value::as_object_mut) {
                source.entry("defaultMode").or_insert(KEY_MODE.into());
            }
        }
    }
    pod
}

/// Creates the checkpoint file for whichever user the program becomes. Returns `false` if that fails.
fn make_checkpoint_file(file: &Path) -> bool {
    let made = checkpoint_files::prepare(file)
        .and_then(|()| File::create(file))
        .and_then(|_| fs::set_permissions(file, Permissions::from_mode(0o666)));
    made.map_err(|error| shim::log_error(format!("it gets no {ENV_CHECKPOINT_FILE}: {error}"))).is_ok()
}
