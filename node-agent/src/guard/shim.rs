//! The shim: the first code that runs in a workload process without a PID namespace. The same program also
//! serves as a container's init, the helper process that is the workload's parent.
//!
//! It arranges to die with its parent, which only a process itself can do, and then executes the workload's
//! program. Its standard input is a pipe to the parent. The pipe closes on a successful `exec`, and otherwise
//! carries the error message.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use codeco_protocol::checkpoint::ENV_CHECKPOINT_FILE;
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

use super::private_network::{self, relay};
use super::probes::Clients;
use super::{checkpoint_files, enter, init, init_program};

/// Maximum length of the shim's error report.
const REPORT_LEN_MAX: usize = 1_024;
/// Exit code for a program that was not found or could not be run, as in shells.
pub(super) const EXIT_NOT_RUN: u8 = 127;

/// Executes `PROGRAM`, given the arguments `PARENT-PID -- PROGRAM [ARG]…`, and returns only on failure. With
/// `--init`, it runs as a container's init instead. With `--enter`, it runs a command inside a container. With
/// `--build`, it prints the name of its build.
pub fn shim(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    shim_with(Clients::ALL, args)
}

/// Like [`shim`], for containers that have no probe or hook over HTTP or gRPC.
pub fn lean_shim(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    shim_with(Clients::NONE, args)
}

fn shim_with(clients: Clients, args: impl IntoIterator<Item = OsString>) -> ExitCode {
    let mut args = args.into_iter().peekable();
    if args.peek().is_some_and(|first| first == init::ARGUMENT) {
        return init::run(clients);
    }
    if args.next_if(|first| first == enter::ARGUMENT).is_some() {
        return enter::run(args);
    }
    if args.next_if(|first| first == relay::ARGUMENT).is_some() {
        return relay::run(args);
    }
    if args.peek().is_some_and(|first| first == private_network::PROBE_ARGUMENT) {
        return private_network::run_probe();
    }
    if args.peek().is_some_and(|first| first == init_program::ARGUMENT) {
        let written = writeln!(std::io::stdout(), "{}", init_program::BUILD);
        return written.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    // Older guards start the shim without an init, and expect it to prepare the checkpoint file.
    if let Some(file) = std::env::var_os(ENV_CHECKPOINT_FILE) {
        // Not fatal: the workload notices the problem when it writes.
        let _ = checkpoint_files::prepare(Path::new(&file));
    }
    // Keeps a copy of the pipe to the parent, for the error message.
    let report = std::io::stdin().as_fd().try_clone_to_owned().map(File::from);
    let message = match become_program(args) {
        Ok(never) => match never {},
        Err(message) => log_error(message),
    };
    if let Ok(mut report) = report {
        // A write error means that the parent is gone. This process exits either way.
        let _ = report.write_all(message.as_bytes());
    }
    ExitCode::from(EXIT_NOT_RUN)
}

fn become_program(args: impl IntoIterator<Item = OsString>) -> Result<std::convert::Infallible, String> {
    let mut args = args.into_iter();
    let parent = args.next().and_then(|text| Pid::from_raw(text.to_str()?.parse().ok()?));
    let parent = parent.ok_or("the shim was started without its parent's pid")?;
    if args.next().as_deref() != Some("--".as_ref()) {
        return Err("the shim was started without `--` before the program".into());
    }
    let program = args.next().ok_or("the shim was started without a program")?;
    set_parent_process_death_signal(Some(Signal::KILL))
        .map_err(|error| format!("the process cannot be tied to its parent's life: {error}"))?;
    // If the parent died before the call above, the kernel never sends the signal.
    if getppid() != Some(parent) {
        return Err("its parent died while the process was being started".into());
    }
    let error = Command::new(&program).args(args).stdin(Stdio::null()).exec();
    Err(not_runnable(&program, &error))
}

/// Writes an error to the container's log, and returns it truncated for a report.
pub(super) fn log_error(message: String) -> String {
    let _ = writeln!(std::io::stderr(), "codeco: {message}");
    shortened(message)
}

/// Truncates an error for a report.
pub(super) fn shortened(mut message: String) -> String {
    message.truncate(message.floor_char_boundary(REPORT_LEN_MAX));
    message
}

pub(super) fn not_runnable(program: &OsStr, error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::NotFound => format!(
            "command {} was not found on this node (or its interpreter, or the working directory); \
             check `command` and PATH",
            program.display()
        ),
        _ => format!("command {} cannot be run: {error}", program.display()),
    }
}
