//! Folders of stories, and what is left of those whose runner was killed before it could end them.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{FlockOperation, flock};
use tempfile::TempDir;

use crate::fleet::kill;
use crate::process_table::{children, mentioning};

const PREFIX: &str = "story-";
/// File that a runner keeps locked in the folder of each story that it runs. The kernel unlocks those of a dead one.
const RUNS: &str = "runs";

/// A folder for all that a story writes.
#[derive(Debug)]
pub(super) struct Folder {
    dir: TempDir,
    _runs: File,
}

impl Folder {
    pub(super) fn new() -> io::Result<Self> {
        Self::new_in(&std::env::temp_dir())
    }

    fn new_in(parent: &Path) -> io::Result<Self> {
        let dir = tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent)?;
        // Locked before it has its name: no other runner can take it for that of a dead one.
        let begins = dir.path().join("begins");
        let runs = File::create(&begins)?;
        flock(&runs, FlockOperation::LockExclusive)?;
        fs::rename(begins, dir.path().join(RUNS))?;
        Ok(Self { dir, _runs: runs })
    }

    pub(super) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Ends what the story has left running.
    pub(super) fn sweep(&self) {
        sweep(self.path());
    }

    /// Leaves the folder for people to read.
    pub(super) fn keep(self) -> PathBuf {
        let _ = fs::remove_file(self.path().join(RUNS));
        self.dir.keep()
    }
}

/// Ends and removes what killed runners have left of their stories.
pub(super) fn clean() {
    clean_in(&std::env::temp_dir());
}

fn clean_in(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let is_story = entry.file_name().to_string_lossy().starts_with(PREFIX);
        let runs = File::open(entry.path().join(RUNS)).ok().filter(|_| is_story);
        if runs.is_some_and(|runs| flock(&runs, FlockOperation::NonBlockingLockExclusive).is_ok()) {
            sweep(&entry.path());
            if let Err(error) = fs::remove_dir_all(entry.path()) {
                eprintln!("left by a run that was killed: {}: {error}", entry.path().display());
            }
        }
    }
}

/// Ends the processes that name a folder in their command lines, with all that they have started, and takes its disks away.
fn sweep(folder: &Path) {
    let mut found: Vec<u32> =
        mentioning(&folder.display().to_string()).into_iter().map(|(pid, _)| pid).collect();
    let mut next = 0;
    while let Some(parent) = found.get(next).copied() {
        found.extend(children(parent).filter(|child| !found.contains(child)).collect::<Vec<_>>());
        next += 1;
    }
    found.into_iter().for_each(kill);
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let inside = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    for mount in inside.filter(|mount| Path::new(mount).starts_with(folder)) {
        // One that is gone by now was the wish.
        let _ = Command::new("umount").args(["-l", mount]).stderr(Stdio::null()).status();
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn leftovers_of_a_killed_runner_end_with_all_they_started_and_those_of_others_go_on() {
        let parent = tempfile::tempdir().unwrap();
        let run = |folder: &Folder| {
            let script = "sleep 600 & echo $!; wait";
            let mut shell = Command::new("sh");
            shell.args(["-c", script, &folder.path().display().to_string()]).stdout(Stdio::piped());
            let mut child = shell.spawn().unwrap();
            let mut line = String::new();
            BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
            (child, PathBuf::from("/proc").join(line.trim()))
        };
        let (killed, runs) = (Folder::new_in(parent.path()).unwrap(), Folder::new_in(parent.path()).unwrap());
        let ((mut left, left_below), (mut other, other_below)) = (run(&killed), run(&runs));
        // As the kernel does it for a process that dies.
        let killed = { killed }.dir.keep();
        clean_in(parent.path());
        assert!(!left.wait().unwrap().success());
        let state = |process: &Path| fs::read_to_string(process.join("stat")).unwrap_or_default();
        assert!(!killed.exists() && !state(&left_below).contains(" S "));
        assert!(runs.path().exists() && other.try_wait().unwrap().is_none());
        // It may still be the shell's copy of itself.
        let below = state(&other_below);
        assert!(!below.is_empty() && !below.contains(") Z "), "{below}");
        runs.sweep();
        other.wait().unwrap();
    }
}
