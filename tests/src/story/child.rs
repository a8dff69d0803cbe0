//! Runs each story in a child process of its own. The parent is called the runner. A slot is a share of the
//! machine that a running story holds; its number gives the story its own addresses and ports.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use codeco_console::local::{PORTS, PORTS_FROM};

use super::judge::StoryOutcome;
use super::leftovers::Folder;
use super::{Story, invariant, slots};
use crate::fleet::PROGRAM_VARIABLE;
use crate::polling::capture_poll_panics;

/// Environment variable with the name of the story that the child runs.
pub(super) const STORY_VARIABLE: &str = "CODECO_STORY";
/// Environment variable with a slot number that no other running story on this machine has.
const SLOT_VARIABLE: &str = "CODECO_STORY_NUMBER";
/// Exit code of a story that violated a safety invariant.
const EXIT_VIOLATION: i32 = 3;
/// Time limit of a story; only a story that hangs reaches it.
const DEADLINE: Duration = Duration::from_secs(900);
/// The same for the long tier, and for stories at the size of their published figures.
const LONG_DEADLINE: Duration = Duration::from_secs(3_600);
/// Maximum output lines shown on failure; the story's folder has all of them.
const TAIL_LINES: usize = 160;

/// Outcome of a run.
pub(super) struct RunResult {
    pub(super) outcome: StoryOutcome,
    /// The tail of the story's output, and the path of the full logs.
    pub(super) output_tail: String,
}

/// Returns a loopback address that no other fleet on this machine uses, so that all its ports are free.
#[must_use]
pub fn host() -> IpAddr {
    static FLEETS: AtomicU8 = AtomicU8::new(1);
    // Outside a story there is no slot; 255 is a number that no slot has.
    let slot = std::env::var(SLOT_VARIABLE).ok().and_then(|text| text.parse().ok()).unwrap_or(255);
    IpAddr::V4(Ipv4Addr::new(127, 32, slot, FLEETS.fetch_add(1, Ordering::Relaxed)))
}

/// Returns `true` in a story's child process.
pub(crate) fn is_story() -> bool {
    std::env::var_os(STORY_VARIABLE).is_some()
}

/// Runs a story in this child process and returns the exit code.
pub(super) fn run_here(story: &Story) -> i32 {
    // The child must not outlive the runner.
    let _ = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::TERM));
    capture_poll_panics();
    let passed = std::panic::catch_unwind(story.run).is_ok();
    match (invariant::violation(), passed) {
        (Some(violation), _) => {
            eprintln!("BROKEN PROMISE: {violation}");
            EXIT_VIOLATION
        }
        (None, true) => 0,
        // The exit code of a Rust panic.
        (None, false) => 101,
    }
}

/// Runs a story in a child process and waits for it. Cleans up afterwards, but keeps the folder of a failed
/// story. With `show_output`, the story prints to the terminal instead of a log file.
pub(super) fn run(name: &str, program: &str, slot: usize, show_output: bool) -> io::Result<RunResult> {
    let folder = Folder::new()?;
    let log = folder.path().join("said");
    // Each slot has its own range of ports.
    let port_offset = PORTS as usize / slots::total() * slot;
    let mut command = Command::new(std::env::current_exe()?);
    command
        .env(STORY_VARIABLE, name)
        .env(SLOT_VARIABLE, slot.to_string())
        .env(PORTS_FROM, port_offset.to_string())
        .env("TMPDIR", folder.path());
    if std::env::var_os(PROGRAM_VARIABLE).is_none() {
        command.env(PROGRAM_VARIABLE, program);
    }
    // The Kubernetes binaries use much of the stories' CPU time, so give their garbage collector more memory
    // instead.
    command.env("GOGC", "300").env("GOMEMLIMIT", "768MiB");
    command.stdin(Stdio::null());
    if !show_output {
        let file = File::create(&log)?;
        command.stdout(file.try_clone()?).stderr(file);
    }
    let mut child = command.spawn()?;
    let began = Instant::now();
    let code = loop {
        match child.try_wait()? {
            Some(status) => break status.code(),
            None if began.elapsed() > deadline(name) => {
                child.kill()?;
                child.wait()?;
                break None;
            }
            None => std::thread::sleep(Duration::from_millis(20)),
        }
    };
    folder.sweep();
    let outcome = match code {
        Some(0) => StoryOutcome::Passed,
        Some(EXIT_VIOLATION) => StoryOutcome::Violated,
        _ => StoryOutcome::Failed,
    };
    let killed_note =
        if code.is_none() { format!("ended after {} s\n", began.elapsed().as_secs()) } else { String::new() };
    let output_tail =
        if outcome == StoryOutcome::Passed { String::new() } else { killed_note + &keep_logs(folder, &log) };
    Ok(RunResult { outcome, output_tail })
}

/// Keeps the folder, and returns the tail of `log` with the folder's path.
fn keep_logs(folder: Folder, log: &Path) -> String {
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let skip = text.lines().count().saturating_sub(TAIL_LINES);
    let lines: Vec<&str> = text.lines().skip(skip).collect();
    let folder: PathBuf = folder.keep();
    format!("{}\nall logs: {}", lines.join("\n"), folder.display())
}

fn deadline(name: &str) -> Duration {
    if crate::bed::is_held() {
        return Duration::MAX;
    }
    let is_long = name.contains("::long_") || std::env::var_os("CODECO_FIGURES").is_some();
    if is_long { LONG_DEADLINE } else { DEADLINE }
}
