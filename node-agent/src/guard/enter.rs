//! Runs a command in the environment of a container's program: its namespaces, user, privileges, variables and
//! working directory.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, fchdir, kill_process_group, pidfd_open};
use rustix::thread::{move_into_link_name_space, set_no_new_privs};

use super::image::{self, Entrance, Terminal};
use super::setup::User;
use super::{shim, start_variables};

/// The argument that selects this mode of the shim, the guard's helper program. It is followed by the pid of
/// the container's program and the command.
pub(crate) const ARGUMENT: &str = "--enter";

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

fn enter(mut args: impl Iterator<Item = OsString>) -> io::Result<u8> {
    let pid = args.next().and_then(|text| Pid::from_raw(text.to_str()?.parse().ok()?));
    let (pid, program) = pid.zip(args.next()).ok_or(io::ErrorKind::InvalidInput)?;
    let container = pidfd_open(pid, PidfdFlags::empty())?;
    let entrance = Entrance::of(pid)?;
    let mut command = match &entrance {
        Some(entrance) => entrance.command([&program], Terminal::None),
        None => Command::new(&program),
    };
    // The file is opened before the change of namespaces: the container may have mounted something else there.
    command.args(args).stdin(File::open("/dev/null")?).process_group(0);
    let mut child = if let Some(entrance) = &entrance {
        entrance.spawn(&mut command)?
    } else {
        enter_environment(pid, &mut command)?;
        command.spawn().map_err(|error| io::Error::other(shim::not_runnable(&program, &error)))?
    };
    let waited = wait_for_exit(&child, &container);
    if entrance.is_some() {
        image::kill_command(Pid::from_child(&child));
    }
    // The child has not been reaped, so its process group id cannot have been reused.
    let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
    let status = child.wait()?;
    waited?;
    // The exit code, or 128 plus the signal, or else 1.
    Ok(status
        .code()
        .or(status.signal().map(|signal| 128 + signal))
        .and_then(|code| code.try_into().ok())
        .unwrap_or(1))
}

/// Waits until the command or the container exits, or the agent closes standard input.
fn wait_for_exit(child: &Child, container: &impl std::os::fd::AsFd) -> io::Result<()> {
    let (child_pidfd, stdin) = (pidfd_open(Pid::from_child(child), PidfdFlags::empty())?, io::stdin());
    let mut fds = [child_pidfd.as_fd(), container.as_fd(), stdin.as_fd()]
        .map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN));
    while poll(&mut fds, None) == Err(Errno::INTR) {}
    Ok(())
}

/// Adopts the environment of a container's program. Reads everything before switching
/// namespaces, because the other mount namespace has a different /proc.
fn enter_environment(program: Pid, command: &mut Command) -> io::Result<()> {
    let process = PathBuf::from(format!("/proc/{program}"));
    let environ = start_variables::read(program)?;
    let variables = environ.split(|byte| *byte == 0).filter_map(|entry| {
        let separator = entry.iter().position(|byte| *byte == b'=')?;
        Some((OsStr::from_bytes(&entry[..separator]), OsStr::from_bytes(&entry[separator + 1..])))
    });
    command.env_clear().envs(variables);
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
    // Not fatal: only a command that opens /dev/stdout or /dev/stderr notices.
    let user = User { uid, gid };
    let _ = user.take_pipe(io::stdout()).and_then(|()| user.take_pipe(io::stderr()));
    let folder = File::open(process.join("cwd"))?;
    let mut namespaces = Vec::new();
    for name in ["ns/pid", "ns/mnt"] {
        let namespace = File::open(process.join(name))?;
        // Join only the namespaces that differ from this process's.
        if namespace.metadata()?.ino() != fs::metadata(Path::new("/proc/self").join(name))?.ino() {
            namespaces.push(namespace);
        }
    }
    // Despite its name, this call is `setns`. With `None` it joins a namespace of any type.
    namespaces.iter().try_for_each(|namespace| move_into_link_name_space(namespace.as_fd(), None))?;
    Ok(fchdir(folder)?)
}
