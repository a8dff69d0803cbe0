//! Spawns a container's init: the helper process that sets the container up and is the parent of its program.
//! It is a mode of the shim, the guard's helper program.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, PipeWriter};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use codeco_protocol::api::{ENV_NAMESPACE, all_containers};
use codeco_protocol::checkpoint::ENV_CHECKPOINT_FRESH;
use codeco_protocol::ids::{ReplicaId, ServiceName};
use codeco_protocol::settings::ENV_PEERS;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::{ContainerSpec, PartitionPolicy, Workload};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::Pid;
use serde_json::Value;
use uuid::Uuid;

use super::init::{self, Launch};
use super::init_socket::InitSocket;
use super::options::GuardOptions;
use super::setup::Setup;
use super::{checkpoint_files, encode, image, namespace};
use crate::replica::supervisor::SpawnFailure;

/// Maximum length of an error message about a manifest.
const MESSAGE_LEN_MAX: usize = 1_024;
const ENV_INIT: &str = "CODECO_INIT_OF";
pub(super) const ENV_INIT_FOR: &str = "CODECO_INIT_FOR";
/// Tells an init that its guard starts init containers first. Earlier releases know none.
pub(super) const ENV_INIT_IN_ORDER: &str = "CODECO_INIT_IN_ORDER";
/// Tells an init that its guard knows [`init::Report::Evicted`].
pub(super) const ENV_INIT_MAY_EVICT: &str = "CODECO_INIT_MAY_EVICT";
pub(super) const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Environment variable that holds the [`replica_label`] of a process.
pub(crate) const ENV_REPLICA: &str = "CODECO_REPLICA";

pub(super) const ENV_GUARD: &str = "CODECO_GUARD";
pub(super) const ENV_CONTAINER: &str = "CODECO_CONTAINER";
pub(super) const ENV_NODE: &str = "CODECO_NODE";
/// Environment variable that tells the inits of two copies of a replica apart.
const ENV_INIT_TOKEN: &str = "CODECO_INIT_TOKEN";
/// Variables that the guard always sets, overriding the manifest. These are in addition to the names that
/// manifests may not use.
pub(super) const GUARD_VARIABLES: [&str; 4] = [ENV_GUARD, ENV_REPLICA, ENV_CONTAINER, ENV_NODE];

/// Returns the value of `CODECO_REPLICA` for a replica: `<app uid>/<service>-<index>`.
#[must_use]
pub fn replica_label(replica: &ReplicaId) -> String {
    format!("{}/{}-{}", replica.app, replica.service, replica.index)
}

pub(crate) fn token_mark(token: Token) -> String {
    format!("{ENV_INIT_TOKEN}={token}")
}

/// Returns `true` if an init has the mark of another token. Those of a guard of 0.3.0 have none.
pub(crate) fn is_of_other_copy(init: impl std::fmt::Display, token: Token) -> bool {
    let environment = std::fs::read(format!("/proc/{init}/environ")).unwrap_or_default();
    let mut entries = environment.split(|byte| *byte == 0);
    entries.any(|entry| entry.starts_with(ENV_INIT_TOKEN.as_bytes()) && entry != token_mark(token).as_bytes())
}

/// Returns the environment entry that identifies the workload processes of a guard. `mark` is the uuid of its
/// state folder.
pub(super) fn guard_mark(mark: Uuid) -> String {
    format!("{ENV_GUARD}={mark}")
}

/// Returns the environment entry that identifies that guard's inits.
pub(super) fn init_mark(mark: Uuid) -> String {
    format!("{ENV_INIT}={mark}")
}

/// Returns the environment entry that identifies the inits of a replica.
pub(crate) fn replica_mark(replica: &ReplicaId) -> String {
    format!("{ENV_INIT_FOR}={}", replica_label(replica))
}

/// The guard-wide settings that apply to every container start.
#[derive(Debug, Clone, Copy)]
pub(super) struct SpawnSettings {
    // The uuid that this guard's processes carry in their environment, so that a later guard can find them.
    pub(super) mark: Uuid,
    /// End of the node's lease.
    pub(super) lease: BootTime,
    /// True if PID namespaces can be created.
    pub(super) namespaces: bool,
}

/// An init that is about to start the container's program.
#[derive(Debug)]
pub(super) struct SpawnedInit {
    pub(super) init: Pid,
    pub(super) socket: InitSocket,
    pub(super) needs_lease: bool,
    /// Path of the checkpoint file that the container writes for the next copy.
    pub(super) checkpoint: Option<PathBuf>,
}

/// Starts the init of a container. `output` is the pipe to its log, and `scratch` the folder for its
/// `emptyDir` volumes.
pub(super) fn spawn(
    options: &GuardOptions,
    settings: SpawnSettings,
    workload: &Workload,
    container: &ContainerSpec,
    output: &PipeWriter,
    is_restart: bool,
    scratch: Option<&Path>,
) -> Result<SpawnedInit, SpawnFailure> {
    let transient = |what: &'static str| {
        move |error: io::Error| {
            SpawnFailure::Transient(format!("container {:?}: {what}: {error}", container.name))
        }
    };
    let (guard_end, init_end) = UnixStream::pair().map_err(transient("no socket"))?;
    let socket = InitSocket::new(guard_end).map_err(transient("no socket"))?;
    let Some((shim, shim_args)) = options.shim_command.split_first() else {
        return Err(SpawnFailure::Permanent("the guard was started without a shim".into()));
    };
    let needs_lease = workload.needs_lease();
    // Only replicas that run at most once have checkpoints: with two concurrent copies, neither checkpoint is
    // the latest.
    let is_main = workload.spec.containers.iter().any(|main| main.name == container.name);
    let checkpoint = (workload.spec.partition == PartitionPolicy::Fence && is_main).then(|| {
        checkpoint_files::file(&options.state_folder, &workload.replica, workload.token, &container.name)
    });
    let launch = Launch {
        command: container.command.iter().chain(&container.args).cloned().collect(),
        environment: environment(options, settings.mark, workload, container, is_restart),
        checkpoint: checkpoint.as_deref().map(bytes_of),
        lease: needs_lease.then_some(settings.lease),
    };
    let setup = Setup {
        pod_spec_json: workload.spec.pod_spec_json.clone(),
        container: container.name.clone(),
        working_dir: container.working_dir.clone(),
        grace: workload.spec.stop_grace,
        node_folder: options.state_folder.parent().map_or_default(bytes_of),
        scratch: scratch.map_or_default(bytes_of),
    };
    let mut command = Command::new(shim);
    // The init's standard input is its socket to the guard, standard output holds the launch data, and
    // standard error is the log.
    command
        .args(shim_args)
        .arg(init::ARGUMENT)
        .env_clear()
        .env(ENV_INIT, settings.mark.to_string())
        .env(ENV_INIT_FOR, replica_label(&workload.replica))
        .env(ENV_INIT_TOKEN, workload.token.to_string())
        .env(ENV_INIT_IN_ORDER, "true")
        .env(ENV_INIT_MAY_EVICT, "true")
        .stdin(OwnedFd::from(init_end))
        .stdout(in_memory(&launch, &setup).map_err(transient("no file in memory"))?)
        .stderr(output.try_clone().map_err(transient("no pipe for its output"))?)
        .process_group(0);
    let pod: Value = serde_json::from_str(&workload.spec.pod_spec_json).unwrap_or_default();
    // Set the directory here too, for an older init that a rollback may have installed. Another user than the
    // guard's must enter it with its own rights.
    if let Some(folder) = container.working_dir.as_deref().map(Path::new)
        && !names_a_user(&pod)
        && !image::is_marked(&container.command)
        && folder.is_absolute()
        && folder.is_dir()
    {
        command.current_dir(folder);
    }
    let own_namespace = settings.namespaces && pod["hostPID"] != true;
    let child = if own_namespace { namespace::spawn(&mut command) } else { command.spawn() };
    let init = Pid::from_child(&child.map_err(transient("its process cannot be started"))?);
    Ok(SpawnedInit { init, socket, needs_lease, checkpoint })
}

fn bytes_of(path: &Path) -> Vec<u8> {
    path.as_os_str().as_encoded_bytes().to_vec()
}

/// Writes the launch data to a memfd. A pipe could fill up and block the guard.
fn in_memory(launch: &Launch, setup: &Setup) -> io::Result<File> {
    let file = File::from(memfd_create("launch", MemfdFlags::CLOEXEC)?);
    let frames = [encode(launch).map_err(io::Error::other)?, encode(setup).map_err(io::Error::other)?];
    file.write_all_at(&frames.concat(), 0)?;
    Ok(file)
}

fn names_a_user(pod: &Value) -> bool {
    let mut specs = all_containers(pod).map(|(_, container)| container).chain([pod]);
    specs.any(|spec| !spec["securityContext"]["runAsUser"].is_null())
}

/// Checks for errors in the spec that a retry cannot fix.
pub(super) fn check(container: &ContainerSpec) -> Result<(), SpawnFailure> {
    let name = &container.name;
    let problem = if ServiceName::new(name.as_str()).is_err() {
        format!("container {name:?}: its name is not an RFC 1123 label (1 to 63 of a-z, 0-9, '-')")
    } else if container.command.first().is_none_or(String::is_empty) {
        format!(
            "container {name:?} has no command: the process runtime does not pull images (found image {:?}), \
             so `command` must name a program that is installed on the node, or its agent needs --runtime containers",
            container.image
        )
    } else if container.command.iter().chain(&container.args).any(|part| part.contains('\0')) {
        format!("container {name:?}: `command` and `args` must not hold NUL bytes")
    } else if let Some((key, _)) = container.env.iter().find(|(key, value)| !is_valid_variable(key, value)) {
        format!("container {name:?}: environment variable {key:?} needs a name without '=' and no NUL bytes")
    } else {
        return Ok(());
    };
    Err(SpawnFailure::Permanent(truncate_message(problem)))
}

/// Truncates a message, which may quote arbitrary manifest content.
fn truncate_message(mut message: String) -> String {
    message.truncate(message.floor_char_boundary(MESSAGE_LEN_MAX));
    message
}

fn is_valid_variable(key: &str, value: &str) -> bool {
    !key.is_empty() && !key.contains(['=', '\0']) && !value.contains('\0')
}

fn environment(
    options: &GuardOptions,
    mark: Uuid,
    workload: &Workload,
    container: &ContainerSpec,
    is_restart: bool,
) -> Vec<(String, String)> {
    let mut variables: BTreeMap<&str, String> = BTreeMap::from([("PATH", PATH.to_owned())]);
    variables.extend(container.env.iter().map(|(key, value)| (key.as_str(), value.clone())));
    variables.extend(workload.spec.told_variables());
    let peers = &workload.spec.settings.peers;
    variables.extend((!peers.is_empty()).then(|| (ENV_PEERS, peers.join(","))));
    // Set the guard's variables last, so that a manifest cannot override them.
    variables.extend([
        (ENV_GUARD, mark.to_string()),
        (ENV_REPLICA, replica_label(&workload.replica)),
        (ENV_CONTAINER, container.name.clone()),
        ("CODECO_INDEX", workload.replica.index.to_string()),
        ("CODECO_FENCING_TOKEN", workload.token.to_string()),
        (ENV_NODE, options.node.clone()),
        // The init chooses the user, the secrets and the claims by this one.
        (ENV_NAMESPACE, workload.spec.namespace.to_string()),
    ]);
    if is_restart && let Some(fresh) = variables.get_mut(ENV_CHECKPOINT_FRESH) {
        // On a restart the checkpoint is no longer fresh, because the container has run since.
        "false".clone_into(fresh);
    }
    variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}
