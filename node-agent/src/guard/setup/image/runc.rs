//! The calls of runc. It runs in the namespaces of the container's init and keeps its state in the bundle, so nothing
//! of it stays: `runc run --detach` exits once the program runs, which the init then inherits.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitOptions, kill_process, kill_process_group, pidfd_open, wait,
};
use rustix::thread::move_into_link_name_space;
use serde_json::Value;

use crate::guard::spawn::PATH;
use crate::guard::{namespace, procfs};

pub(super) const PROGRAM: &str = "runc";
/// The name of the container if its init is of an earlier build, and tells none.
const FORMER_NAME: &str = "container";
const PID_FILE: &str = "pid";
const LOG_FILE: &str = "log";
/// The name of the file in memory by which an init tells the path of its bundle and, after a NUL byte, its name.
const SIGN: &str = "container-bundle";
/// Timeout for a start, as that of a kubelet for its runtime.
const START_TIME_MAX: Duration = Duration::from_secs(120);
/// Interval at which a start looks at the lease and at the guard's orders.
const LOOK_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 10_000_000 };

/// The folder with a container's root and configuration, in its init's mount namespace.
#[derive(Debug, Clone)]
pub(in crate::guard) struct Bundle {
    folder: PathBuf,
    /// The container's name for runc. It is unique, because runc names the session keyring after it, and containers
    /// with one name would join one keyring (keyctl(2), `KEYCTL_JOIN_SESSION_KEYRING`).
    name: String,
}

/// The reason why no program runs. No process is left.
#[derive(Debug)]
pub(in crate::guard) enum StartFailure {
    /// The start was no longer wanted.
    CalledOff,
    NotRunnable(String),
}

/// The terminal of a further command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::guard) enum Terminal {
    None,
    /// runc makes one in the container, and joins it to its own standard input, which must be a terminal too.
    Own,
}

impl Bundle {
    pub(super) fn write(folder: &Path, config: &Value) -> io::Result<Self> {
        fs::write(folder.join("config.json"), config.to_string())?;
        Ok(Self { folder: folder.to_owned(), name: uuid::Uuid::new_v4().to_string() })
    }

    fn runc(&self) -> Command {
        let mut command = self.runc_in_callers_group();
        command.process_group(0);
        command
    }

    fn runc_in_callers_group(&self) -> Command {
        let mut command = Command::new(PROGRAM);
        command.env_clear().env("PATH", PATH);
        command.arg("--root").arg(self.folder.join("state"));
        command
    }

    /// Starts the program with this process's log as its output, for as long as `is_wanted` agrees.
    pub(in crate::guard) fn start(&self, is_wanted: impl FnMut() -> bool) -> Result<Pid, StartFailure> {
        let why = match self.run(is_wanted) {
            Ok(Some(status)) if status.success() => match self.program() {
                Some(program) => return Ok(program),
                None => Some("runc has not named the container's process".to_owned()),
            },
            Ok(Some(status)) => {
                Some(self.last_error().unwrap_or_else(|| format!("runc ended with {status}")))
            }
            Ok(None) => None,
            Err(error) => Some(format!("runc cannot be run: {error}")),
        };
        while !procfs::kill_descendants(&[]).is_empty() {
            while matches!(wait(WaitOptions::NOHANG), Ok(Some(_))) {}
            std::thread::sleep(Duration::from_millis(1));
        }
        Err(why.map_or(StartFailure::CalledOff, StartFailure::NotRunnable))
    }

    /// Returns `None` if the start is called off.
    fn run(&self, mut is_wanted: impl FnMut() -> bool) -> io::Result<Option<ExitStatus>> {
        let mut command = self.runc();
        command.arg("--log").arg(self.folder.join(LOG_FILE)).args(["--log-format", "json"]);
        command.args(["run", "--detach", "--bundle"]).arg(&self.folder);
        command.arg("--pid-file").arg(self.folder.join(PID_FILE)).arg(&self.name);
        let mut child = command.stdin(Stdio::null()).stdout(io::stderr()).spawn()?;
        let process = pidfd_open(Pid::from_child(&child), PidfdFlags::empty())?;
        let began = Instant::now();
        loop {
            // A poll error is treated like any wake-up.
            let _ = poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&LOOK_INTERVAL));
            if let Some(status) = child.try_wait()? {
                return Ok(Some(status));
            }
            if !is_wanted() {
                return Ok(None);
            }
            if began.elapsed() > START_TIME_MAX {
                return Err(io::Error::other(format!("it has not ended within {START_TIME_MAX:?}")));
            }
        }
    }

    fn program(&self) -> Option<Pid> {
        Pid::from_raw(fs::read_to_string(self.folder.join(PID_FILE)).ok()?.trim().parse().ok()?)
    }

    fn last_error(&self) -> Option<String> {
        let log = fs::read_to_string(self.folder.join(LOG_FILE)).ok()?;
        let mut entries = log.lines().rev().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let entry = entries.find(|entry| entry["level"] == "error")?;
        Some(entry["msg"].as_str()?.trim_start_matches("runc run failed: ").to_owned())
    }

    /// Builds a further command in the container, to which the caller adds program and arguments. It has the user,
    /// the variables, the rights and the limits of the container's program.
    pub(in crate::guard) fn command(&self, terminal: Terminal) -> Command {
        // The agent tells the caller's group of a terminal's new size.
        let mut command = if terminal == Terminal::Own { self.runc_in_callers_group() } else { self.runc() };
        // With a log elsewhere, runc tells its error in plain words (`fatalWithCode` in its utils.go).
        command.args(["--log", "/dev/null", "exec"]);
        if terminal == Terminal::Own {
            command.args(["--tty", "--env", "TERM=xterm"]);
        }
        command.arg(&self.name);
        command
    }

    /// Lets [`Entrance::of`] find the bundle while the returned file is open.
    pub(in crate::guard) fn announce(&self) -> io::Result<File> {
        let mut file = File::from(memfd_create(SIGN, MemfdFlags::CLOEXEC)?);
        file.write_all(&[self.folder.as_os_str().as_bytes(), self.name.as_bytes()].join(&0))?;
        Ok(file)
    }

    fn announced(sign: &[u8]) -> Self {
        let mut parts = sign.split(|byte| *byte == 0);
        let folder = PathBuf::from(OsStr::from_bytes(parts.next().unwrap_or_default()));
        let name = parts.next().map_or(FORMER_NAME.into(), String::from_utf8_lossy);
        Self { folder, name: name.into_owned() }
    }
}

/// Kills the command that the process `runc`, an unreaped child of the caller, has started in a container. The command
/// has a session of its own, so it would outlast runc.
pub(in crate::guard) fn kill_command(runc: Pid) {
    for command in procfs::pids().filter(|pid| procfs::parent_of(*pid) == Some(runc)) {
        let _ = kill_process_group(command, Signal::KILL);
        let _ = kill_process(command, Signal::KILL);
    }
}

/// The way into a container that runs an image, for a process outside its init.
#[derive(Debug)]
pub(in crate::guard) struct Entrance {
    bundle: Bundle,
    /// The init's namespaces of processes and of mounts.
    namespaces: [File; 2],
}

impl Entrance {
    /// Returns the entrance to the container of `program`, or `None` if that runs no image.
    pub(in crate::guard) fn of(program: Pid) -> io::Result<Option<Self>> {
        let init =
            procfs::parent_of(program).ok_or_else(|| io::Error::other("its program has just ended"))?;
        let Some(sign) = procfs::file_in_memory(init, SIGN) else { return Ok(None) };
        let process = PathBuf::from(format!("/proc/{init}"));
        let namespaces = [File::open(process.join("ns/pid"))?, File::open(process.join("ns/mnt"))?];
        // The program's pid may have passed to a workload, whose runc must not be run.
        if rights_of(&process)? != rights_of(Path::new("/proc/self"))? {
            return Err(io::Error::other("its init has other permissions than the agent"));
        }
        Ok(Some(Self { bundle: Bundle::announced(&fs::read(sign)?), namespaces }))
    }

    /// Builds the command with these words, for [`Self::spawn`].
    pub(in crate::guard) fn command(
        &self,
        words: impl IntoIterator<Item = impl AsRef<OsStr>>,
        terminal: Terminal,
    ) -> Command {
        let mut command = self.bundle.command(terminal);
        command.args(words);
        command
    }

    /// Starts a command in the init's namespaces. The caller stays in its own.
    pub(in crate::guard) fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        namespace::on_own_thread(|| {
            namespace::detach_root()?;
            for namespace in &self.namespaces {
                move_into_link_name_space(namespace.as_fd(), None)?;
            }
            command.spawn()
        })
    }
}

/// Returns the user namespace of a process, and its line of effective capabilities.
fn rights_of(process: &Path) -> io::Result<(PathBuf, Option<String>)> {
    let status = fs::read(process.join("status"))?;
    let status = String::from_utf8_lossy(&status);
    let capabilities = status.lines().find(|line| line.starts_with("CapEff:")).map(str::to_owned);
    // A kernel without user namespaces has no such link.
    Ok((fs::read_link(process.join("ns/user")).unwrap_or_default(), capabilities))
}
