//! Applies the parts of a pod spec other than the command: variables, volumes and user.
//!
//! The container's init, the helper process that starts its program, does this. File operations may block,
//! and the guard must not.
//!
//! The init is usually root. For a confined workload, one that is held to pod security `baseline`, it opens,
//! makes and enters each path of the manifest as the workload's user (`user`, `walk`). It also stays in the
//! container's mount namespace, so any path that it uses after [`prepare`] must be protected in `mounts`.

mod address;
mod claims;
mod composed;
mod devices;
mod hosts;
pub(crate) mod image;
mod key_files;
mod memory;
mod mounts;
mod namespace_user;
mod programs;
mod travelling;
mod user;
mod variables;
mod volumes;
mod walk;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, PipeReader, PipeWriter};
use std::net::IpAddr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use bincode::{Decode, Encode};
use codeco_protocol::api::{
    ENV_INDEX, ENV_SERVICE, Hook, Probe, ProbeAction, ProbeKind, all_containers, items, needs_kubernetes,
};
use codeco_protocol::checkpoint::ENV_CHECKPOINT_FILE;
use codeco_protocol::units::Micros;
use rustix::process::Signal;
use serde_json::Value;

use super::groups::ContainerGroup;
use super::groups::limits::Limit;
use super::init::Launch;
use super::sandbox::CopyNetwork;
use super::spawn::ENV_INIT_IN_ORDER;
use super::storage::StorageWatch;
use super::{checkpoint_files, private_network, shim};
pub use address::likely_addresses;
pub(crate) use address::note_address;
pub(crate) use devices::{grant_devices, revoke_devices};
pub(crate) use hosts::HOSTS_FOLDER;
pub(crate) use namespace_user::proposed_user;
pub(crate) use programs::{PROGRAMS_FOLDER, name_programs};
pub(crate) use travelling::name_contents;
use user::RunAs;
pub(super) use user::User;

/// The folders of the agent's state with the node's own secrets and config maps.
const SECRETS: &str = "secrets";
const CONFIG_MAPS: &str = "configmaps";

/// The pod spec and paths that the guard sends to an init. They follow the [`Launch`], which holds the
/// command, so that older inits ignore them. Older guards do not send them.
#[derive(Default, Encode, Decode)]
pub(super) struct Setup {
    pub(super) pod_spec_json: String,
    pub(super) container: String,
    pub(super) working_dir: Option<String>,
    pub(super) grace: Micros,
    /// Path of the agent's state folder, which holds secrets, config maps and claims.
    pub(super) node_folder: Vec<u8>,
    /// Path of the folder for this run's `emptyDir` volumes.
    pub(super) scratch: Vec<u8>,
}

impl Setup {
    /// Returns this init's container or init container, which is null if the pod spec does not list it.
    pub(super) fn container_in<'a>(&self, pod: &'a Value) -> &'a Value {
        let own = all_containers(pod).find(|(_, container)| container["name"] == self.container.as_str());
        own.map_or(&Value::Null, |(_, container)| container)
    }
}

/// Environment and user of a container's program and its probes.
#[derive(Clone)]
pub(super) struct ProcessEnvironment {
    environment: BTreeMap<String, String>,
    user: Option<User>,
    /// `Some` for an image. runc then sets environment and user.
    bundle: Option<image::Bundle>,
}

impl ProcessEnvironment {
    /// Builds a command that runs in this environment and in its own process group.
    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        if let Some(bundle) = &self.bundle {
            let mut command = bundle.command(image::Terminal::None);
            command.arg(program);
            return command;
        }
        let mut command = Command::new(program);
        command.env_clear().envs(&self.environment).process_group(0);
        if let Some(User { uid, gid }) = self.user {
            command.uid(uid).gid(gid);
        }
        command
    }

    pub(super) fn bundle(&self) -> Option<&image::Bundle> {
        self.bundle.as_ref()
    }

    pub(super) fn variables(&self) -> &BTreeMap<String, String> {
        &self.environment
    }

    /// Makes a pipe for the output of a command, which may also open it as /dev/stdout.
    pub(super) fn output_pipe(&self) -> io::Result<(PipeReader, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        self.user.map_or(Ok(()), |user| user.take_pipe(&writer))?;
        Ok((reader, writer))
    }
}

/// A container that is ready to be started.
pub(super) struct PreparedContainer {
    /// Program and arguments.
    pub(super) command: Vec<String>,
    pub(super) environment: ProcessEnvironment,
    /// Path of the checkpoint file, as seen from inside the container.
    pub(super) checkpoint: Option<PathBuf>,
    pub(super) probes: Vec<(ProbeKind, Probe)>,
    /// The node's address, if the copy is told it.
    pub(super) address: Option<IpAddr>,
    /// The copy's own network.
    pub(super) network: Option<CopyNetwork>,
    /// The stop signal of its image, unless the manifest names one.
    pub(super) stop_signal: Option<Signal>,
    /// The hook that follows the start of an image.
    pub(super) post_start: Option<Hook>,
    /// The watch over the files that an image writes.
    pub(super) storage: Option<StorageWatch>,
    /// The file in which an image may say why it ends.
    pub(super) termination_log: Option<PathBuf>,
    /// The control group that weighs, limits and measures the container.
    pub(super) group: Option<ContainerGroup>,
}

/// The secrets, config maps and claims of one namespace, each stored as a folder on the node.
struct NodeFiles<'a> {
    folder: &'a Path,
    namespace: &'a str,
    app: &'a str,
    /// The digests of those that travel with the copy instead.
    contents: &'a Value,
}

impl NodeFiles<'_> {
    /// `kind` is `secrets`, `configmaps` or `claims`.
    fn folder_of(&self, kind: &str, name: &Value) -> Result<PathBuf, String> {
        Ok(self.folder.join(kind).join(self.namespace).join(file_name(name)?))
    }
}

/// Validates that a name from a pod spec cannot escape its folder.
fn file_name(name: &Value) -> Result<&str, String> {
    let is_name = |name: &&str| !matches!(*name, "" | "." | "..") && !name.contains('/');
    name.as_str().filter(is_name).ok_or_else(|| format!("found {name}, expected a name"))
}

/// Mounts what the containers of a copy share, and what outlasts their restarts. This process must not have a mount
/// namespace of its own yet.
pub(super) fn mount_shared(launch: &Launch, setup: &Setup) -> Result<(), String> {
    let pod: Value = serde_json::from_str(&setup.pod_spec_json).unwrap_or_default();
    let scratch = path(&setup.scratch);
    if image::is_marked(&launch.command) {
        image::mount_shared_ipc(&pod, scratch)
            .map_err(|error| format!("the shared memory of its copy cannot be made: {error}"))?;
    }
    memory::mount_volumes(&pod, setup.container_in(&pod), scratch)
}

/// Gives the replica of a `statefulSet` its host name. Other processes keep the node's.
fn set_stable_host_name(pod: &Value, environment: &mut BTreeMap<String, String>) {
    let name = [ENV_SERVICE, ENV_INDEX].map(|key| environment.get(key).map_or("", String::as_str)).join("-");
    if pod["hostname"] != name {
        return;
    }
    let renamed = super::unshare(rustix::thread::UnshareFlags::NEWUTS)
        .and_then(|()| Ok(rustix::system::sethostname(name.as_bytes())?));
    if let Err(error) = renamed {
        shim::log_error(format!("cannot set the host name, so only $HOSTNAME is {name}: {error}"));
    }
    environment.entry("HOSTNAME".to_owned()).or_insert(name);
}

/// Sets up this process for the container. The process must still be single-threaded.
///
/// # Errors
/// Names the field that cannot be satisfied, and the reason.
pub(super) fn prepare(launch: Launch, setup: &Setup) -> Result<PreparedContainer, String> {
    let pod: Value = serde_json::from_str(&setup.pod_spec_json).unwrap_or_default();
    let unsupported = needs_kubernetes(&pod);
    let runs_image = image::is_marked(&launch.command);
    if !unsupported.is_empty() {
        let runtime = if runs_image { "containers" } else { "process" };
        return Err(format!(
            "{} needs Kubernetes, and this node has the runtime {runtime}",
            unsupported.join(", ")
        ));
    }
    if items(&pod, "initContainers").next().is_some() && std::env::var_os(ENV_INIT_IN_ORDER).is_none() {
        return Err(
            "this node's guard is too old for initContainers: drain the node, and stop its agent for 15 s"
                .to_owned(),
        );
    }
    let container = &variables::with_resource_values(&pod, setup.container_in(&pod))?;
    let base_env: BTreeMap<String, String> = launch.environment.iter().cloned().collect();
    let namespace = base_env.get(codeco_protocol::api::ENV_NAMESPACE).map_or("", String::as_str);
    let app = base_env.get(codeco_protocol::api::ENV_APP).map_or("", String::as_str);
    let files =
        NodeFiles { folder: path(&setup.node_folder), namespace, app, contents: &pod[travelling::FIELD] };
    if runs_image {
        return image::prepare(&launch, setup, &pod, container, &base_env, &files);
    }
    let container = &hosts::set_up_peer_names(container, &base_env, files.folder);
    let address = address::if_asked_for(&pod, files.folder);
    let mut environment = variables::resolve(container, &base_env, address, &files)?;
    set_stable_host_name(&pod, &mut environment);
    let run_as = user::resolve(&pod, container, &files)?;
    let user = run_as.user();
    // A volume could put another file in the place of /etc/passwd.
    let home = run_as.home();
    let checkpoint = launch.checkpoint.as_deref().map(|file| prepare_checkpoint_file(path(file), user));
    if let Some(user) = user {
        devices::expose_all(&base_env, files.folder, user);
    }
    programs::expose(&pod, &files, user, &mut environment)?;
    volumes::mount_all(&pod, container, &files, path(&setup.scratch), run_as)?;
    if [container, &pod].iter().any(|spec| spec["securityContext"]["allowPrivilegeEscalation"] == false) {
        rustix::thread::set_no_new_privs(true)
            .map_err(|error| format!("allowPrivilegeEscalation: {error}"))?;
    }
    enter_working_dir(setup.working_dir.as_deref(), run_as)?;
    if let Some(Err(error)) = user.map(|user| user.take_pipe(io::stderr())) {
        shim::log_error(format!("the container cannot open /dev/stdout: {error}"));
    }
    let expanded = |words: &[String]| variables::expand_all(words, &environment);
    let mut probes = probes_of(container);
    for (_, probe) in &mut probes {
        if let ProbeAction::Exec(words) = &mut probe.check {
            *words = expanded(words)?;
        }
    }
    // An older guard sends no pod spec. The command then runs unexpanded, as it did on its first start.
    let command = if pod.is_null() { launch.command } else { expanded(&launch.command)? };
    // As in Kubernetes, `$(HOME)` is expanded only if the manifest has set it.
    environment.entry("HOME".to_owned()).or_insert(home);
    // Not fatal: `plan` and `apply` have warned that this agent cannot create control groups.
    let (group, unset_limits) = ContainerGroup::open(&base_env, &Limit::all_of(container));
    for problem in unset_limits {
        shim::log_error(problem);
    }
    if private_network::is_wanted(container, files.folder) {
        private_network::enter(container, &address::of_ports(container, files.folder))
            .map_err(|error| format!("cannot create its network: {error}"))?;
        // Each DNS query over UDP would hold one of the relay's few flows, so use TCP (resolv.conf(5)).
        environment.entry("RES_OPTIONS".to_owned()).or_insert_with(|| "use-vc".to_owned());
    }
    Ok(PreparedContainer {
        command,
        environment: ProcessEnvironment { environment, user, bundle: None },
        checkpoint,
        probes,
        address,
        network: None,
        stop_signal: None,
        post_start: None,
        storage: None,
        termination_log: None,
        group,
    })
}

fn enter_working_dir(named: Option<&str>, run_as: RunAs) -> Result<(), String> {
    // A confined container must not inherit the agent's directory, which its user may be unable to reach.
    let default = matches!(run_as, RunAs::Confined(_)).then_some("/");
    let Some(folder) = named.or(default) else { return Ok(()) };
    run_as.enter(Path::new(folder)).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
            format!("its working directory {folder:?} is no directory on this node: {error}")
        }
        _ => format!("its user cannot enter the working directory {folder:?}: {error}"),
    })
}

fn path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// Prepares the checkpoint file and returns its path inside the container. Errors are not fatal: the
/// container notices them when it writes.
fn prepare_checkpoint_file(file: &Path, user: Option<User>) -> PathBuf {
    let _ = checkpoint_files::prepare(file);
    let Some(user) = user else { return file.to_owned() };
    mounts::expose_checkpoint(file, user).unwrap_or_else(|error| {
        shim::log_error(format!("{ENV_CHECKPOINT_FILE} cannot be exposed to user {}: {error}", user.uid));
        file.to_owned()
    })
}

/// Parses the container's probes. An invalid probe is skipped, because versions that ignored probes accepted
/// it and ran the replica without it.
fn probes_of(container: &Value) -> Vec<(ProbeKind, Probe)> {
    let read = |kind| match Probe::from_container(container, kind) {
        // `probe` is `None` if the container has no probe of this kind.
        Ok(probe) => Some((kind, probe?)),
        Err(error) => {
            shim::log_error(format!("this probe is skipped: {error}"));
            None
        }
    };
    ProbeKind::ALL.into_iter().filter(|_| container.is_object()).filter_map(read).collect()
}
