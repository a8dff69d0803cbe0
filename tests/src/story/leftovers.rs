//! Temporary folders of stories, and cleanup after a killed runner (the process that starts the stories).

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{FlockOperation, flock};
use tempfile::TempDir;

use crate::fleet::kill;
use crate::process_table::{children, processes_mentioning};

const PREFIX: &str = "story-";
/// Lock file that a runner holds in the folder of each running story. The kernel releases the lock when the
/// runner dies.
const LOCK_FILE: &str = "runs";

/// The folder for all files that a story writes.
#[derive(Debug)]
pub(super) struct Folder {
    dir: TempDir,
    _lock: File,
}

impl Folder {
    pub(super) fn new() -> io::Result<Self> {
        Self::new_in(&std::env::temp_dir())
    }

    fn new_in(parent: &Path) -> io::Result<Self> {
        let dir = tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent)?;
        // Lock the file before giving it its final name, so that no other runner mistakes the folder for
        // abandoned.
        let provisional = dir.path().join("begins");
        let lock = File::create(&provisional)?;
        flock(&lock, FlockOperation::LockExclusive)?;
        fs::rename(provisional, dir.path().join(LOCK_FILE))?;
        Ok(Self { dir, _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Kills any processes that the story left running.
    pub(super) fn sweep(&self) {
        sweep(self.path());
    }

    /// Keeps the folder for inspection and returns its path.
    pub(super) fn keep(self) -> PathBuf {
        let _ = fs::remove_file(self.path().join(LOCK_FILE));
        self.dir.keep()
    }
}

/// Kills the processes and removes the folders of stories whose runner was killed.
pub(super) fn clean() {
    clean_in(&std::env::temp_dir());
}

fn clean_in(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let is_story = entry.file_name().to_string_lossy().starts_with(PREFIX);
        // The lock can be taken only if its runner has died.
        let lock = File::open(entry.path().join(LOCK_FILE)).ok().filter(|_| is_story);
        if lock.is_some_and(|lock| flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok()) {
            sweep(&entry.path());
            if let Err(error) = fs::remove_dir_all(entry.path()) {
                eprintln!("left by a run that was killed: {}: {error}", entry.path().display());
            }
        }
    }
}

/// Kills the processes that have `folder` in their command line, with their descendants, and unmounts the
/// disks in it.
fn sweep(folder: &Path) {
    let mut found: Vec<u32> =
        processes_mentioning(&folder.display().to_string()).into_iter().map(|(pid, _)| pid).collect();
    // Collect the descendants breadth first.
    let mut next = 0;
    while let Some(parent) = found.get(next).copied() {
        found.extend(children(parent).filter(|child| !found.contains(child)).collect::<Vec<_>>());
        next += 1;
    }
    found.into_iter().for_each(kill);
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let mount_points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    for mount in mount_points.filter(|mount| Path::new(mount).starts_with(folder)) {
        // The mount may already be gone.
        let _ = Command::new("umount").args(["-l", mount]).stderr(Stdio::null()).status();
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn cleanup_kills_only_the_processes_of_a_dead_runner() {
        let parent = tempfile::tempdir().unwrap();
        // Starts a shell that names the folder; returns it and the `/proc` path of its child.
        let run = |folder: &Folder| {
            let script = "sleep 600 & echo $!; wait";
            let mut shell = Command::new("sh");
            shell.args(["-c", script, &folder.path().display().to_string()]).stdout(Stdio::piped());
            let mut child = shell.spawn().unwrap();
            let mut line = String::new();
            BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
            (child, PathBuf::from("/proc").join(line.trim()))
        };
        let (killed, live) = (Folder::new_in(parent.path()).unwrap(), Folder::new_in(parent.path()).unwrap());
        let ((mut leftover, leftover_child), (mut other, other_child)) = (run(&killed), run(&live));
        // Release the lock, as the kernel does when a process dies.
        // The braces move the folder into a temporary, which drops the lock but keeps the files.
        let killed = { killed }.dir.keep();
        clean_in(parent.path());
        assert!(!leftover.wait().unwrap().success());
        let state = |process: &Path| fs::read_to_string(process.join("stat")).unwrap_or_default();
        // `S` is the state of a sleeping process, and `Z` that of a zombie.
        assert!(!killed.exists() && !state(&leftover_child).contains(" S "));
        assert!(live.path().exists() && other.try_wait().unwrap().is_none());
        // The child may not have called `exec` yet, so check only its state.
        let child_state = state(&other_child);
        assert!(!child_state.is_empty() && !child_state.contains(") Z "), "{child_state}");
        live.sweep();
        other.wait().unwrap();
    }
}
