//! Chooses the program of a container's init: the smallest beside the shim's program that can do the work and is of
//! the same build, and otherwise the shim itself.
//!
//! A guard outlives upgrades and rollbacks, which replace or remove either file. So it compares the two with each
//! other, not with itself, and does so again after every change.
//!
//! Small inits save memory, because each start of the full binary relocates megabytes that cannot be shared.
//! `codeco-init-lean` also omits TLS, HTTP and gRPC, and serves pods without such probes or hooks.

use std::ffi::OsString;
use std::fs;
use std::io::Read as _;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, SystemTime};

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::probes::Clients;

/// The shim argument that prints [`BUILD`]. The shims of earlier releases print nothing, and fail.
pub(super) const ARGUMENT: &str = "--build";
pub(super) const BUILD: &str = concat!(env!("CARGO_PKG_VERSION"), "+", env!("CODECO_INIT_SOURCES"));
const ANSWER_LEN_MAX: u64 = 256;
/// The longest silence of a program that is asked for its build, and the longest wait of a new guard for both.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// The attributes of a file that change when it is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: (u64, u64),
    len: u64,
    modified: Option<SystemTime>,
    mode: u32,
    owner: u32,
}

impl Stamp {
    /// Returns `None` for anything but a plain file.
    fn of(path: &Path) -> Option<Self> {
        let file = fs::symlink_metadata(path).ok().filter(fs::Metadata::is_file)?;
        Some(Self {
            inode: (file.dev(), file.ino()),
            len: file.len(),
            modified: file.modified().ok(),
            mode: file.mode(),
            owner: file.uid(),
        })
    }
}

#[derive(Debug)]
enum Verdict {
    Pending(mpsc::Receiver<Verdict>),
    Fits,
    Differs,
    /// A program could not be asked, so the next start asks again.
    Unknown,
}

/// The programs to choose from.
#[derive(Debug)]
pub(super) struct InitProgram {
    shim: Vec<OsString>,
    small: Candidate,
    lean: Candidate,
}

impl InitProgram {
    /// Waits for the first comparisons. No container runs yet.
    pub(super) fn new(shim: Vec<OsString>) -> Self {
        Self {
            small: Candidate::new("codeco-init", shim.clone()),
            lean: Candidate::new("codeco-init-lean", shim.clone()),
            shim,
        }
    }

    /// Returns the command line for an init of this pod. It never waits: the shim serves while a comparison runs.
    pub(super) fn command(&mut self, pod_spec_json: &str) -> Vec<OsString> {
        let needs_clients = Clients::are_needed_in(&serde_json::from_str(pod_spec_json).unwrap_or_default());
        let lean = self.lean.fitting_path().filter(|_| !needs_clients);
        lean.or(self.small.fitting_path()).map_or_else(|| self.shim.clone(), |path| vec![path.into()])
    }
}

/// The verdict on one small program, with the state of the two files for which it holds.
#[derive(Debug)]
struct Candidate {
    file_name: &'static str,
    shim: Vec<OsString>,
    stamps: Option<[Stamp; 2]>,
    verdict: Verdict,
}

impl Candidate {
    fn new(file_name: &'static str, shim: Vec<OsString>) -> Self {
        let mut candidate = Self { file_name, shim, stamps: None, verdict: Verdict::Differs };
        candidate.refresh(ANSWER_TIME_MAX);
        candidate
    }

    fn fitting_path(&mut self) -> Option<PathBuf> {
        self.refresh(Duration::ZERO);
        let [_, small] = self.paths()?;
        matches!(self.verdict, Verdict::Fits).then_some(small)
    }

    /// Returns the shim's program and the small one.
    fn paths(&self) -> Option<[PathBuf; 2]> {
        let whole = self.shim.first().map(Path::new).filter(|path| path.is_absolute())?;
        Some([whole.to_owned(), whole.with_file_name(self.file_name)])
    }

    fn refresh(&mut self, patience: Duration) {
        let Some([whole, small]) = self.paths() else { return };
        let stamps = Stamp::of(&whole).zip(Stamp::of(&small)).map(<[Stamp; 2]>::from);
        if stamps != self.stamps || matches!(self.verdict, Verdict::Unknown) {
            self.stamps = stamps;
            self.verdict = match stamps {
                None => Verdict::Differs,
                // In a folder such as /tmp, anybody could put a file there.
                Some([of_whole, of_small]) if of_whole.owner != of_small.owner => {
                    guard_log!("{} is not used: {} has another owner", small.display(), whole.display());
                    Verdict::Differs
                }
                Some(_) => compare_aside(self.shim.clone(), small),
            };
        }
        if let Verdict::Pending(outcome) = &self.verdict {
            match outcome.recv_timeout(patience) {
                Ok(verdict) => self.verdict = verdict,
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => self.verdict = Verdict::Unknown,
            }
        }
    }
}

fn compare_aside(shim: Vec<OsString>, small: PathBuf) -> Verdict {
    let (sender, outcome) = mpsc::channel();
    // The files may have changed again meanwhile, and then nobody waits for this outcome.
    let work = move || drop(sender.send(compare(&shim, &small)));
    thread::Builder::new()
        .name("init-program".into())
        .spawn(work)
        .map_or(Verdict::Unknown, |_| Verdict::Pending(outcome))
}

fn compare(shim: &[OsString], small: &Path) -> Verdict {
    match (build_of(shim), build_of(&[small.into()])) {
        (Ok(wanted), Ok(found)) if !wanted.is_empty() && wanted == found => Verdict::Fits,
        (Ok(wanted), Ok(found)) => {
            guard_log!("{} is not used: its build is {found:?}, and not {wanted:?}", small.display());
            Verdict::Differs
        }
        (Err(error), _) | (_, Err(error)) => {
            guard_log!("{} is not used: the builds cannot be compared: {error}", small.display());
            Verdict::Unknown
        }
    }
}

fn build_of(command: &[OsString]) -> std::io::Result<String> {
    let (program, arguments) = command.split_first().ok_or(std::io::ErrorKind::InvalidInput)?;
    // Unlike a pipe, a socket can be read with a timeout.
    let (answers, output) = UnixStream::pair()?;
    answers.set_read_timeout(Some(ANSWER_TIME_MAX))?;
    let mut child = Command::new(program)
        .args(arguments)
        .arg(ARGUMENT)
        .env_clear()
        .stdin(Stdio::null())
        .stdout(OwnedFd::from(output))
        .stderr(Stdio::null())
        .spawn()?;
    // The guard's thread reaps any child that is no init, so the pid alone may come to mean another process.
    let process = pidfd_open(Pid::from_child(&child), PidfdFlags::empty());
    let mut answer = Vec::new();
    let read = answers.take(ANSWER_LEN_MAX).read_to_end(&mut answer);
    let _ = process.and_then(|process| pidfd_send_signal(process, Signal::KILL));
    let _ = child.wait();
    read.map(|_| String::from_utf8_lossy(&answer).trim().to_owned())
}
