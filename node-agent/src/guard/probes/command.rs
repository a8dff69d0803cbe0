//! Runs the command of an `exec` probe or hook.

use std::io::{self, PipeReader, Read as _};
use std::process::Stdio;
use std::time::{Duration, Instant};

use codeco_protocol::text;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open};

use super::check::timeout_message;
use crate::guard::image;
use crate::guard::setup::ProcessEnvironment;

/// Maximum number of bytes that are kept from the beginning of the output.
const OUTPUT_LEN_MAX: usize = 1_024;
const CHUNK_LEN: usize = 8 * 1_024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Waited {
    Exited,
    TimedOut,
}

/// Runs the command. The error ends with its output, as in the kubelet's event `Unhealthy`.
pub(super) fn run(
    words: &[String],
    environment: &ProcessEnvironment,
    timeout: Duration,
) -> Result<(), String> {
    let (program, arguments) = words.split_first().ok_or("it has no command")?;
    let not_run = |error: io::Error| format!("{program} cannot be run: {error}");
    let (mut reader, writer) = environment.output_pipe().map_err(not_run)?;
    // `command` keeps the pipe open, so `poll` never reports its end.
    let mut command = environment.command(program);
    command.args(arguments).stdin(Stdio::null()).stdout(writer.try_clone().map_err(not_run)?).stderr(writer);
    let mut child = command.spawn().map_err(not_run)?;
    let pid = Pid::from_child(&child);
    let mut output = Vec::new();
    let waited = wait(pid, &mut reader, timeout, &mut output);
    if environment.bundle().is_some() && !matches!(waited, Ok(Waited::Exited)) {
        image::kill_command(pid);
    }
    // The child has not been reaped, so its pid cannot have been reused.
    let _ = kill_process_group(pid, Signal::KILL);
    let _ = child.kill();
    let why = match (child.wait().map_err(|error| error.to_string())?, waited) {
        (status, _) if status.success() => return Ok(()),
        (_, Ok(Waited::TimedOut)) => format!("{program}: {}", timeout_message(timeout)),
        (status, Ok(Waited::Exited)) => format!("{program} ended with {status}"),
        (_, Err(error)) => format!("{program} cannot be watched: {error}"),
    };
    let output = String::from_utf8_lossy(&output).split_whitespace().collect::<Vec<_>>().join(" ");
    Err(if output.is_empty() { why } else { text::one_line(format_args!("{why}: {output}")) })
}

/// Waits for the exit of a child, and empties its pipe meanwhile, so that it never blocks.
fn wait(child: Pid, pipe: &mut PipeReader, timeout: Duration, output: &mut Vec<u8>) -> io::Result<Waited> {
    let process = pidfd_open(child, PidfdFlags::empty())?;
    rustix::io::ioctl_fionbio(&*pipe, true)?;
    let began = Instant::now();
    let mut chunk = [0; CHUNK_LEN];
    loop {
        let left = timeout.saturating_sub(began.elapsed());
        let mut fds = [PollFd::new(&process, PollFlags::IN), PollFd::new(&*pipe, PollFlags::IN)];
        match poll(&mut fds, Timespec::try_from(left).ok().as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let [has_exited, has_output] = fds.map(|fd| !fd.revents().is_empty());
        if has_output {
            let len = pipe.read(&mut chunk).unwrap_or(0);
            output.extend_from_slice(&chunk[..len.min(OUTPUT_LEN_MAX - output.len())]);
        }
        if has_exited {
            return Ok(Waited::Exited);
        }
        if left.is_zero() {
            return Ok(Waited::TimedOut);
        }
    }
}
