//! The shim: the first moments of a workload process that has no PID namespace.
//!
//! It ties its life to its parent's, which only a process itself can do, and then becomes the workload's program.
//! Its standard input is a pipe to the parent that closes by itself when the program has taken its place; until
//! then it carries the reason why that cannot be done.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use codeco_protocol::checkpoint::ENV_CHECKPOINT_FILE;
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

use super::{enter, init, left};

/// Longest report of the shim.
const REPORT_LEN_MAX: usize = 1_024;
/// As shells do it: the program was not found, or could not be run.
pub(super) const EXIT_NOT_RUN: u8 = 127;

/// Becomes `PROGRAM`, given the arguments `PARENT-PID -- PROGRAM [ARG]…`, and returns only if that fails. Given `--init`
/// it is a container's init.
pub fn shim(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    let mut args = args.into_iter().peekable();
    if args.peek().is_some_and(|first| first == init::ARGUMENT) {
        return init::run();
    }
    if args.next_if(|first| first == enter::ARGUMENT).is_some() {
        return enter::run(args);
    }
    // Guards of earlier versions start the shim without an init, and leave this to it.
    if let Some(file) = std::env::var_os(ENV_CHECKPOINT_FILE) {
        // A workload that cannot write there sees it when it does; it is no reason not to run.
        let _ = left::make_room(Path::new(&file));
    }
    let report = std::io::stdin().as_fd().try_clone_to_owned().map(File::from);
    let message = match become_program(args) {
        Ok(never) => match never {},
        Err(message) => logged(message),
    };
    if let Ok(mut report) = report {
        // The parent has gone: then nobody is left to tell, and the process ends anyway.
        let _ = report.write_all(message.as_bytes());
    }
    ExitCode::from(EXIT_NOT_RUN)
}

fn become_program(args: impl IntoIterator<Item = OsString>) -> Result<std::convert::Infallible, String> {
    let mut args = args.into_iter();
    let parent = args.next().and_then(|text| Pid::from_raw(text.to_str()?.parse().ok()?));
    let parent = parent.ok_or("the shim was started without its parent's pid")?;
    if args.next().as_deref() != Some("--".as_ref()) {
        return Err("the shim was started without «--» before the program".into());
    }
    let program = args.next().ok_or("the shim was started without a program")?;
    set_parent_process_death_signal(Some(Signal::KILL))
        .map_err(|error| format!("the process cannot be tied to its parent's life: {error}"))?;
    // The parent may have died before the line above; then the kernel will never send that signal.
    if getppid() != Some(parent) {
        return Err("its parent died while the process was being started".into());
    }
    let error = Command::new(&program).args(args).stdin(Stdio::null()).exec();
    Err(not_runnable(&program, &error))
}

/// Writes a failure to the container's log, and cuts it for a report.
pub(super) fn logged(mut message: String) -> String {
    let _ = writeln!(std::io::stderr(), "codeco: {message}");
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
