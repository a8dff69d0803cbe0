//! Finds the container runtime of the guard's own pod. A node may have several runtimes, such as Docker's containerd
//! beside that of k3s. The wrong one lists no pods, so a guard that used it would confirm the end of pods that run.
//!
//! A guard that finds none keeps looking, and leaves a note for the agent. It neither locks the folder nor counts as
//! a successor.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::units::Micros;

use super::super::lock;
use super::super::options::GuardOptions;
use super::cri::Cri;

const NOTE_FILE: &str = "no-runtime";
const NOTE_LEN_MAX: usize = 8 << 10;
/// The label that a kubelet gives each sandbox (`KubernetesPodUIDLabel` in k8s.io/kubelet/pkg/types).
const POD_UID_LABEL: &str = "io.kubernetes.pod.uid";
const SEARCH_PAUSE: Backoff = Backoff { first: Micros::from_millis(200), max: Micros::from_secs(60) };

/// Waits until one of the guard's sockets leads to the runtime of the pod `uid`, and returns it.
pub(in crate::guard) fn await_runtime(options: &GuardOptions, uid: &str) -> io::Result<PathBuf> {
    lock::make_folder(&options.state_folder)?;
    let note = options.state_folder.join(NOTE_FILE);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut retries = Retries::new(SEARCH_PAUSE);
    let mut noted = String::new();
    let socket = loop {
        match runtime.block_on(search(options, uid)) {
            Ok(socket) => break socket,
            Err(why) if why == noted => {}
            Err(why) => {
                guard_log!("{why}; set guard.criSocket in the chart");
                atomic_file::replace(&note, why.as_bytes(), atomic_file::ORDINARY, Durability::Unsynced)?;
                noted = why;
            }
        }
        std::thread::sleep(retries.next_wait());
    };
    match fs::remove_file(note) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(socket),
    }
}

/// Returns the note of a guard that has found no runtime.
pub(crate) fn why_no_runtime(folder: &Path) -> Option<String> {
    codeco_protocol::text::read_file(&folder.join(NOTE_FILE), NOTE_LEN_MAX).ok()
}

async fn search(options: &GuardOptions, uid: &str) -> Result<PathBuf, String> {
    let mut findings = Vec::new();
    for socket in options.cri.iter().chain(&options.other_sockets) {
        match check(socket, uid).await {
            Ok(()) => return Ok(socket.clone()),
            Err(why) => findings.push(format!("{}: {why}", socket.display())),
        }
    }
    Err(format!("the guard finds no socket of this node's container runtime ({})", findings.join("; ")))
}

async fn check(socket: &Path, uid: &str) -> Result<(), String> {
    // The client's own errors do not tell a missing socket from a forbidden one.
    tokio::net::UnixStream::connect(socket).await.map_err(|error| error.kind().to_string())?;
    let own = Cri::new(socket)?.sandboxes((POD_UID_LABEL, uid)).await?;
    if own.is_empty() { Err("it does not run the guard's pod".to_owned()) } else { Ok(()) }
}
