//! Finds and kills the guard's processes through /proc.

use std::collections::HashMap;
use std::fs;
use std::io::Read as _;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, openat};
use rustix::process::{Pid, PidfdFlags, Signal, getpid, pidfd_open, pidfd_send_signal};

/// Maximum bytes of environment read per process. This exceeds Linux's default limit for a new process.
const ENVIRON_LEN_MAX: u64 = 4 * 1024 * 1024;

/// Returns all other processes that have all `marks` (`NAME=value`) in their environment. Zombies have no
/// environment and are not found.
pub(super) fn marked(marks: &[String]) -> Vec<Pid> {
    pids().filter(|pid| *pid != getpid() && has_marks(*pid, marks)).collect()
}

/// Number of consecutive empty scans, with pauses in between, needed to conclude that no process is left. A
/// scan is not atomic, and a process briefly has no environment during `exec`.
pub(super) const CLEAN_SCANS: u32 = 2;

/// Sends SIGKILL to every process that carries `marks`; returns how many there were.
pub(super) fn kill_marked(marks: &[String]) -> usize {
    let found = marked(marks);
    for pid in &found {
        // The pid may have been reused: open a pidfd, then check again.
        if let Ok(process) = pidfd_open(*pid, PidfdFlags::empty())
            && has_marks(*pid, marks)
            && let Err(error) = pidfd_send_signal(&process, Signal::KILL)
            && error != rustix::io::Errno::SRCH
        {
            guard_log!("process {pid} is ours and cannot be killed: {error}");
        }
    }
    found.len()
}

/// Sends SIGKILL to all descendants of this process, except the `spared` children and their descendants.
/// Returns the processes found, including zombies.
pub(super) fn kill_descendants(spared: &[Pid]) -> Vec<Pid> {
    let mut children: HashMap<Pid, Vec<Pid>> = HashMap::new();
    for (pid, parent) in
        pids().filter(|pid| !spared.contains(pid)).filter_map(|pid| Some((pid, parent_of(pid)?)))
    {
        children.entry(parent).or_default().push(pid);
    }
    let (mut found, mut parents) = (Vec::new(), vec![getpid()]);
    while let Some(parent) = parents.pop() {
        for pid in children.remove(&parent).unwrap_or_default() {
            // The pid may have been reused: open a pidfd, then check the parent again. It may now be this
            // process, which adopts orphans.
            if let Ok(process) = pidfd_open(pid, PidfdFlags::empty())
                && parent_of(pid)
                    .is_some_and(|current_parent| current_parent == parent || current_parent == getpid())
            {
                // A survivor is found again by the next call.
                let _ = pidfd_send_signal(&process, Signal::KILL);
            }
            found.push(pid);
            parents.push(pid);
        }
    }
    found
}

/// Returns the pid of `process`, a pidfd, in the namespace of the open /proc folder `proc`
/// (`pidfd_show_fdinfo` in Linux's fs/pidfs.c).
pub(super) fn pid_in_namespace(proc: &fs::File, process: &OwnedFd) -> Option<u32> {
    let path = format!("self/fdinfo/{}", process.as_raw_fd());
    let file = fs::File::from(openat(proc, path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()).ok()?);
    std::io::read_to_string(file)
        .ok()?
        .lines()
        .find_map(|line| line.strip_prefix("Pid:")?.trim().parse().ok())
}

/// Returns the path of a file in memory that `process` holds open. The form of its link is that of memfd_create(2).
pub(super) fn file_in_memory(process: Pid, name: &str) -> Option<PathBuf> {
    let wanted = format!("/memfd:{name} (deleted)");
    let mut descriptors =
        fs::read_dir(format!("/proc/{process}/fd")).ok()?.flatten().map(|entry| entry.path());
    descriptors.find(|link| fs::read_link(link).is_ok_and(|target| target == Path::new(&wanted)))
}

pub(crate) fn pids() -> impl Iterator<Item = Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
}

/// Reads the environment in `/proc`. It appears a moment after `Command::spawn` has returned.
pub(crate) fn has_marks(pid: Pid, marks: &[String]) -> bool {
    let mut environ = Vec::new();
    let Ok(file) = fs::File::open(Path::new("/proc").join(pid.to_string()).join("environ")) else {
        return false;
    };
    if file.take(ENVIRON_LEN_MAX).read_to_end(&mut environ).is_err() {
        return false;
    }
    marks.iter().all(|mark| environ.split(|byte| *byte == 0).any(|entry| entry == mark.as_bytes()))
}

pub(crate) fn parent_of(pid: Pid) -> Option<Pid> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The name in parentheses may hold any byte; the parent is the second field after it.
    let stat = String::from_utf8_lossy(&stat);
    Pid::from_raw(stat.rsplit_once(')')?.1.split_ascii_whitespace().nth(1)?.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn process_is_found_only_with_all_marks() {
        let mut child = Command::new("cat")
            .env("MARK_A", "1")
            .env("MARK_B", "2")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        // `spawn` returns before the kernel has set up the new program. Once the child responds, its
        // environment is in place.
        child.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let pid = Pid::from_child(&child);
        assert_eq!(marked(&["MARK_A=1".into(), "MARK_B=2".into()]), vec![pid]);
        assert_eq!(marked(&["MARK_A=1".into(), "MARK_B=3".into()]), vec![]);
        assert_eq!(kill_marked(&["MARK_A=1".into(), "MARK_B=2".into()]), 1);
        assert!(!child.wait().unwrap().success());
    }
}
