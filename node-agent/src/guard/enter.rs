//! Runs a command in the environment of a container's program: its namespaces, control group, user, privileges,
//! variables and working directory.

use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};

use codeco_protocol::ids::ReplicaId;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode as FileMode, OFlags, ResolveFlags, openat2};
use rustix::io::Errno;
use rustix::process::{
    Pid, PidfdFlags, Signal, fchdir, ioctl_tiocsctty, kill_process, kill_process_group, pidfd_open, setsid,
};
use rustix::thread::{move_into_link_name_space, set_no_new_privs};

use super::groups::join_group_of;
use super::image::{self, Entrance, Terminal};
use super::private_network::relay::is_relay;
use super::setup::User;
use super::{procfs, shim, spawn, start_variables};

/// The argument that selects this mode of the shim, the guard's helper program. It is followed by the pid of
/// the container's program and the command. The command has no input, and is ended when the helper's closes.
pub(crate) const ARGUMENT: &str = "--enter";
/// An argument before the pid: the command gets the helper's input, and is ended when nobody reads its output.
pub(crate) const WITH_STREAMS: &str = "--streams";
/// The same if those streams are a terminal, which then becomes the command's own.
pub(crate) const WITH_TERMINAL: &str = "--terminal";
/// The first argument of the helper's child, which becomes the command. The helper's own arguments follow.
const AS_COMMAND: &str = "--become";
/// Time that a command has to end by itself after its terminal was hung up. A shell passes that on to its jobs.
const HANG_UP_GRACE: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
/// The exit code of `runc exec` for any failure of its own.
const EXIT_OF_RUNC: i32 = 255;

/// The streams of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    OutputOnly,
    Streams,
    Terminal,
}

impl Mode {
    fn argument(self) -> Option<&'static str> {
        match self {
            Self::OutputOnly => None,
            Self::Streams => Some(WITH_STREAMS),
            Self::Terminal => Some(WITH_TERMINAL),
        }
    }
}

/// Returns the command's exit code as a shell would.
pub(super) fn run(args: impl Iterator<Item = OsString>) -> ExitCode {
    enter(args).map_or_else(
        |error| {
            shim::log_error(error.to_string());
            ExitCode::from(shim::EXIT_NOT_RUN)
        },
        ExitCode::from,
    )
}

fn enter(args: impl Iterator<Item = OsString>) -> io::Result<u8> {
    let mut args = args.peekable();
    let is_child = args.next_if(|first| first == AS_COMMAND).is_some();
    let named = [Mode::Streams, Mode::Terminal]
        .into_iter()
        .find(|mode| args.next_if(|first| first.to_str() == mode.argument()).is_some());
    let mode = named.unwrap_or(Mode::OutputOnly);
    let pid = args.next().and_then(|text| Pid::from_raw(text.to_str()?.parse().ok()?));
    let (pid, program) = pid.zip(args.next()).ok_or(io::ErrorKind::InvalidInput)?;
    if is_child {
        match become_command(pid, mode, &program, args)? {}
    }
    let container = pidfd_open(pid, PidfdFlags::empty())?;
    let entrance = Entrance::of(pid)?;
    // The file is opened before the change of namespaces: the container may have mounted something else there.
    let input = if mode == Mode::OutputOnly { File::open("/dev/null")?.into() } else { Stdio::inherit() };
    let mut child = match (&entrance, mode) {
        // runc stays in this process group, where the agent tells it of a new size.
        (Some(entrance), Mode::Terminal) => {
            entrance.spawn(entrance.command([&program], Terminal::Own).args(args))?
        }
        (Some(entrance), _) => entrance
            .spawn(entrance.command([&program], Terminal::None).args(args).stdin(input).process_group(0))?,
        (None, Mode::Terminal) => child_command(pid, mode)?.arg(&program).args(args).spawn()?,
        (None, _) => {
            child_command(pid, mode)?.arg(&program).args(args).stdin(input).process_group(0).spawn()?
        }
    };
    let waited = wait_for_exit(&child, &container, mode);
    // The child has not been reaped, so its id cannot have been reused.
    let child_pid = Pid::from_child(&child);
    if entrance.is_some() {
        image::kill_command(child_pid);
    }
    let _ = kill_process_group(child_pid, Signal::KILL);
    let _ = kill_process(child_pid, Signal::KILL);
    let status = child.wait()?;
    waited?;
    if entrance.is_some() && status.code() == Some(EXIT_OF_RUNC) && lacks_program(pid, &program) == Some(true)
    {
        return Ok(shim::EXIT_NOT_RUN);
    }
    // The exit code, or 128 plus the signal, or else 1.
    Ok(status
        .code()
        .or(status.signal().map(|signal| 128 + signal))
        .and_then(|code| code.try_into().ok())
        .unwrap_or(1))
}

/// Returns `true` if the container of `pid` has no file for `program`, and `None` if that cannot be told.
fn lacks_program(pid: Pid, program: &OsStr) -> Option<bool> {
    let root = File::open(format!("/proc/{pid}/root")).ok()?;
    let is_missing = |path: PathBuf| {
        let opened =
            openat2(&root, &path, OFlags::PATH | OFlags::CLOEXEC, FileMode::empty(), ResolveFlags::IN_ROOT);
        opened.is_err_and(|error| error == Errno::NOENT)
    };
    if program.as_bytes().contains(&b'/') {
        return Path::new(program).is_absolute().then(|| is_missing(program.into()));
    }
    let variables = start_variables::read(pid).ok()?;
    let path = variables.split(|byte| *byte == 0).find_map(|entry| entry.strip_prefix(b"PATH="))?;
    Some(std::env::split_paths(OsStr::from_bytes(path)).all(|folder| is_missing(folder.join(program))))
}

/// Prepares another start of this program, in the container's namespace of processes. Only a process itself can begin
/// a session, and the helper must stay outside the memory limit, because it reports the command's end.
fn child_command(pid: Pid, mode: Mode) -> io::Result<Command> {
    let mut own = std::env::args_os().take_while(|word| word != ARGUMENT);
    let mut command = Command::new(own.next().ok_or(io::ErrorKind::InvalidInput)?);
    command.args(own).args([ARGUMENT, AS_COMMAND]).args(mode.argument()).arg(pid.to_string());
    join_namespaces(pid, &["ns/pid"])?;
    Ok(command)
}

/// Executes the command, and returns only on failure.
fn become_command(
    pid: Pid,
    mode: Mode,
    program: &OsStr,
    args: impl Iterator<Item = OsString>,
) -> io::Result<Infallible> {
    if mode == Mode::Terminal {
        // A shell controls its jobs only in a session whose leader it can see.
        setsid()?;
        ioctl_tiocsctty(io::stdin())?;
    }
    join_group_of(pid);
    let mut command = Command::new(program);
    enter_environment(pid, command.args(args), mode)?;
    Err(io::Error::other(shim::not_runnable(program, &command.exec())))
}

/// Waits until the command or the container exits, or the agent lets go of the streams.
fn wait_for_exit(child: &Child, container: &impl std::os::fd::AsFd, mode: Mode) -> io::Result<()> {
    let (child_pidfd, stdin, stdout) =
        (pidfd_open(Pid::from_child(child), PidfdFlags::empty())?, io::stdin(), io::stdout());
    // A pipe without a reader and a terminal without its master are reported unasked (poll(2)).
    let agent = if mode == Mode::OutputOnly {
        PollFd::new(&stdin, PollFlags::IN)
    } else {
        PollFd::new(&stdout, PollFlags::empty())
    };
    let mut fds = [PollFd::new(&child_pidfd, PollFlags::IN), PollFd::new(container, PollFlags::IN), agent];
    while poll(&mut fds, None) == Err(Errno::INTR) {}
    if mode == Mode::Terminal {
        while poll(&mut fds[..2], Some(&HANG_UP_GRACE)) == Err(Errno::INTR) {}
    }
    Ok(())
}

/// Returns the pid of a container's program, which is the oldest child of its init. `mark` is the guard's uuid.
pub(crate) fn program_of(mark: uuid::Uuid, replica: &ReplicaId, container: &str) -> Option<u32> {
    let inits = procfs::marked(&[spawn::init_mark(mark), spawn::replica_mark(replica)]);
    let children =
        procfs::pids().filter(|pid| procfs::parent_of(*pid).is_some_and(|parent| inits.contains(&parent)));
    let variable = format!("{}={container}", spawn::ENV_CONTAINER);
    let is_of_container = |pid: &Pid| {
        let variables = start_variables::read(*pid).unwrap_or_default();
        variables.split(|byte| *byte == 0).any(|entry| entry == variable.as_bytes()) && !is_relay(*pid)
    };
    let started =
        children.filter(is_of_container).filter_map(|pid| Some((start_time(pid)?, pid.as_raw_nonzero())));
    started.min()?.1.get().try_into().ok()
}

/// Returns the 22nd field of proc_pid_stat(5). The name before it may hold any byte.
fn start_time(pid: Pid) -> Option<u64> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    String::from_utf8_lossy(&stat).rsplit_once(')')?.1.split_ascii_whitespace().nth(19)?.parse().ok()
}

/// Adopts the environment of a container's program. Reads everything before switching
/// namespaces, because the other mount namespace has a different /proc.
fn enter_environment(program: Pid, command: &mut Command, mode: Mode) -> io::Result<()> {
    let process = PathBuf::from(format!("/proc/{program}"));
    let environ = start_variables::read(program)?;
    let variables = environ.split(|byte| *byte == 0).filter_map(|entry| {
        let separator = entry.iter().position(|byte| *byte == b'=')?;
        Some((OsStr::from_bytes(&entry[..separator]), OsStr::from_bytes(&entry[separator + 1..])))
    });
    command.env_clear().envs((mode == Mode::Terminal).then_some(("TERM", "xterm"))).envs(variables);
    // The program's name in it may hold any byte, or be cut within a character.
    let status = fs::read(process.join("status"))?;
    let status = String::from_utf8_lossy(&status);
    let number = |key: &str| -> Option<u32> {
        status.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next()?.parse().ok())
    };
    let (uid, gid) = number("Uid:").zip(number("Gid:")).ok_or(io::ErrorKind::InvalidData)?;
    command.uid(uid).gid(gid);
    if number("NoNewPrivs:") == Some(1) {
        set_no_new_privs(true)?;
    }
    // Not fatal: only a command that opens /dev/stdout, its like or its terminal notices.
    let user = User { uid, gid };
    let _ = user.take_pipe(io::stdout()).and_then(|()| user.take_pipe(io::stderr()));
    let _ = match mode {
        Mode::OutputOnly => Ok(()),
        Mode::Streams => user.take_pipe(io::stdin()),
        Mode::Terminal => std::os::unix::fs::fchown(io::stdin(), Some(uid), None),
    };
    let folder = File::open(process.join("cwd"))?;
    join_namespaces(program, &["ns/user", "ns/net", "ns/pid", "ns/uts", "ns/mnt"])?;
    Ok(fchdir(folder)?)
}

/// Joins those of a program's namespaces that differ from this process's.
fn join_namespaces(program: Pid, names: &[&str]) -> io::Result<()> {
    let mut namespaces = Vec::new();
    for name in names {
        let own = match fs::metadata(Path::new("/proc/self").join(name)) {
            // Kernels for small devices are often built without user namespaces.
            Err(error) if error.kind() == io::ErrorKind::NotFound && *name == "ns/user" => continue,
            own => own?,
        };
        let namespace = File::open(format!("/proc/{program}/{name}"))?;
        if namespace.metadata()?.ino() != own.ino() {
            namespaces.push(namespace);
        }
    }
    // Despite its name, this call is `setns`. With `None` it joins a namespace of any type.
    Ok(namespaces.iter().try_for_each(|namespace| move_into_link_name_space(namespace.as_fd(), None))?)
}
