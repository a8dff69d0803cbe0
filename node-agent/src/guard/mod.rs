//! The guard: a small separate process that is the ancestor of all workload processes on a node.
//!
//! The agent may die at any moment, and its workloads must then neither be orphaned nor outlive their lease.
//! So the agent never starts workloads itself. It starts a detached guard and talks to it over a unix socket
//! in the state folder. The guard
//! - kills every `fence` replica when the node's lease expires, using a timer on the boot clock;
//! - keeps `autonomous` replicas running, and restarts crashed containers while they are allowed to run;
//! - obeys one agent at a time, the one with the newest connection;
//! - leaves nothing behind: each container has an `init` that kills all its processes when the guard dies, in
//!   a PID namespace if the guard may create one.
//!
//! A single thread makes all decisions. It waits in one `poll` and never touches a file on the way to a kill.
//! Separate threads copy container output, so that a slow disk cannot delay lease enforcement.
//!
//! The same loop also guards a kubelet's pods, whose containers are children of a container runtime and not
//! of the guard: see `pods`.
//!
//! | file | concept |
//! |---|---|
//! | `server` | the event loop, the connection to the agent, and the hand-over to a successor |
//! | `engine` | the interface that starts and stops containers: `processes` or `pods` |
//! | `messages`, `codec`, `connection`, `socket` | the protocol between agent and guard |
//! | `spawn`, `container`, `init_socket` | a container, from the guard's side |
//! | `init_program` | the choice among `codeco-init-lean`, `codeco-init` and the whole program |
//! | `init`, `namespace`, `orphans`, `shim` | a container, from the inside |
//! | `setup`, `probes` | pod spec features that the init implements: variables, volumes, user, probes |
//! | `sandbox`, `setup::image` | a container that runs an image: the agent's part, and the init's |
//! | `enter`, `start_variables` | an operator's command in a container |
//! | `groups` | control groups: their places and names, and the limits that an init sets |
//! | `stopping` | the steps by which an init asks its program to stop |
//! | `failure` | the cause of a program's failure, beyond its exit status |
//! | `storage` | the bounds of the files that an image's container writes |
//! | `ports` | the copy that a connection to a port of the node would reach |
//! | `shelf` | the agent's listening sockets, while it restarts |
//! | `lock` | one guard per folder, and the guards that wait for it |
//! | `user` | the change from root to the agent's user |
//! | `checkpoint_files`, `logs`, `scratch` | files that containers leave behind |
//!
//! Without a PID namespace, one gap remains if guard and init are killed together. The program dies with
//! them, but its descendants do not. The next guard kills those that carry the folder's mark, a uuid, in
//! their environment. A descendant that has dropped the mark survives.

/// Writes a line to the guard's log. Unlike `eprintln!`, it does not panic if the log cannot be written.
macro_rules! guard_log {
    ($($part:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), "codeco guard: {}", codeco_protocol::text::one_line(format_args!($($part)*)));
    }};
}

pub(crate) mod checkpoint_files;
mod codec;
mod connection;
mod container;
mod engine;
pub(crate) mod enter;
mod failure;
pub(crate) mod groups;
#[doc(hidden)]
pub mod hostile;
mod init;
mod init_program;
mod init_socket;
mod lock;
pub(crate) mod logs;
pub(crate) mod messages;
mod namespace;
mod options;
mod orphans;
pub(crate) mod pods;
pub(crate) mod ports;
pub mod private_network;
mod probes;
mod processes;
pub(crate) mod procfs;
pub(crate) mod sandbox;
mod scratch;
mod server;
mod setup;
pub(crate) mod shelf;
mod shim;
pub(crate) mod socket;
mod sources;
mod spawn;
mod start_variables;
mod stopping;
mod storage;
mod timer;
mod user;

use std::io::Write as _;
use std::process::ExitCode;

pub(crate) use codec::{FRAME_LEN_MAX, decode, encode};
pub use logs::LogSettings;
pub use namespace::probe as probe_namespaces;
pub(crate) use namespace::{on_own_thread, unshare};
pub use options::{GuardOptions, OptionsError};
pub(crate) use setup::image;
pub use setup::likely_addresses;
pub(crate) use setup::{
    HOSTS_FOLDER, PROGRAMS_FOLDER, grant_devices, name_contents, name_programs, note_address, proposed_user,
    revoke_devices,
};
pub use shim::{lean_shim, shim};
pub(crate) use spawn::ENV_REPLICA;
pub(crate) use spawn::is_of_other_copy;
pub use spawn::replica_label;
pub(crate) use spawn::replica_mark;

/// Exit code of a guard whose state folder is locked by another guard.
pub const EXIT_LOCKED: u8 = 3;
/// The line that the guard writes to standard output once it accepts connections.
pub(crate) const READY_LINE: &str = "ready\n";

/// Runs the guard until it is shut down or has been idle for too long. Call it from the main thread, before
/// any other thread or async runtime exists: children are tied to the lifetime of the thread that spawned
/// them.
pub fn run(mut options: GuardOptions) -> ExitCode {
    if let Some(id) = options.user
        && let Err(error) = user::change_to(id)
    {
        guard_log!("cannot change to user {id}, which needs the capability SETUID: {error}");
        return ExitCode::FAILURE;
    }
    if let Some(uid) = &options.pod_uid {
        match pods::await_runtime(&options, uid) {
            Ok(socket) => options.cri = Some(socket),
            Err(error) => {
                guard_log!("cannot look for the container runtime: {error}");
                return ExitCode::FAILURE;
            }
        }
    }
    if options.cri.is_some() { serve::<pods::Pods>(options) } else { serve::<processes::Processes>(options) }
}

/// Returns the uuid that the processes of a folder's guard carry. The guard must have started.
pub(crate) fn mark_of(folder: &std::path::Path) -> std::io::Result<uuid::Uuid> {
    lock::mark(folder).map_err(std::io::Error::other)
}

/// Kills the inits of a replica. The guard with `mark` then kills what they leave, and proves the end as usual.
pub(crate) fn kill_inits(mark: uuid::Uuid, (replica, token): &crate::replica::copies::CopyId) {
    let mut marks = vec![spawn::init_mark(mark), replica_mark(replica)];
    if procfs::marked(&marks).iter().any(|init| is_of_other_copy(init, *token)) {
        marks.push(spawn::token_mark(*token));
    }
    procfs::kill_marked(&marks);
}

fn serve<E: engine::Engine>(options: GuardOptions) -> ExitCode {
    let shelf_folder = options.cri.is_none().then(|| options.state_folder.clone());
    match server::Server::<E>::open(options) {
        Ok(mut server) => {
            if let Some(Err(error)) = shelf_folder.as_deref().map(shelf::offer) {
                guard_log!("the agent's listening sockets cannot be kept: {error}");
            }
            // The process that started the guard waits for this line. Continue even if that process is gone.
            let mut stdout = std::io::stdout();
            let _ = stdout.write_all(READY_LINE.as_bytes()).and_then(|()| stdout.flush());
            server.run();
            ExitCode::SUCCESS
        }
        Err(error) => {
            guard_log!("{error}");
            if error.is_locked() { ExitCode::from(EXIT_LOCKED) } else { ExitCode::FAILURE }
        }
    }
}
