//! Checkpoint files: each container can leave a small file with a reference to its saved state, for the
//! replica's next copy. A run is one copy under one fencing token. Its files are in `left/RUN/` in the
//! replica's log folder.
//!
//! The guard commits a file, by moving it to `left/RUN.kept/`, once its container has exited successfully.
//! Only committed files are read. The file of a killed or crashed container may be partial or outdated, and
//! must not pass for its final checkpoint.

use std::fs::{self, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::SystemTime;

use codeco_protocol::checkpoint::{ENV_CHECKPOINT_FILE, REFERENCE_BYTES_MAX, Reference, ReferenceError};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use rustix::fs::OFlags;

use super::logs::STACK_LEN;
use crate::replica::supervisor::CONTAINER_COUNT_MAX;

/// Maximum number of bytes read: more than the longest reference with any line ending.
const READ_MAX: u64 = REFERENCE_BYTES_MAX as u64 + 64;

/// Returns the folder of one run. Each run has its own, so that files of an earlier run are never mistaken
/// for its own.
fn folder(state_folder: &Path, replica: &ReplicaId, token: Token) -> PathBuf {
    // A token's text omits the owners of its epoch and term, so they are added to keep the name unique.
    let owners = token.epoch.owner.0 ^ token.term.owner.0;
    super::logs::folder_of(state_folder, replica).join("left").join(format!("{token}.{owners:x}"))
}

/// Returns the path at which a container writes its reference.
pub(super) fn file(state_folder: &Path, replica: &ReplicaId, token: Token, container: &str) -> PathBuf {
    folder(state_folder, replica, token).join(container)
}

/// Returns the folder for the committed files of a run.
fn committed_folder(run: &Path) -> PathBuf {
    let mut name = run.as_os_str().to_owned();
    name.push(".kept");
    name.into()
}

/// Creates the folders for `file`, and removes a stale file and the folders of earlier runs. Called in the
/// container's process, so that a slow disk delays no other container. The folder for committed files is
/// created now, because the disk may be full later.
pub(super) fn prepare(file: &Path) -> io::Result<()> {
    let (Some(run), Some(name)) = (file.parent(), file.file_name()) else { return Ok(()) };
    let (Some(runs_folder), committed) = (run.parent(), committed_folder(run)) else { return Ok(()) };
    for entry in fs::read_dir(runs_folder).into_iter().flatten().flatten() {
        if entry.path() != run && entry.path() != committed {
            // Another container of this replica may have removed it already.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
    // Creates both folders, and removes this container's old file from each.
    for (folder, file) in [(run, file.to_owned()), (committed.as_path(), committed.join(name))] {
        fs::create_dir_all(folder)?;
        match fs::remove_file(file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    touch(runs_folder)
}

/// Commits the file of a container that has exited successfully.
pub(super) fn commit(file: &Path) -> io::Result<()> {
    let (Some(run), Some(name)) = (file.parent(), file.file_name()) else { return Ok(()) };
    match fs::rename(file, committed_folder(run).join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
        Ok(()) => run.parent().map_or(Ok(()), touch),
    }
}

/// Commits the file on a new thread. If no thread can be started, there is no checkpoint.
pub(super) fn commit_in_background(file: PathBuf) -> Option<JoinHandle<()>> {
    let commit_file = move || {
        if let Err(error) = commit(&file) {
            guard_log!("{} cannot be committed: {error}", file.display());
        }
    };
    let thread = thread::Builder::new().name("left".into()).stack_size(STACK_LEN).spawn(commit_file);
    thread.inspect_err(|error| guard_log!("a container's checkpoint cannot be committed: {error}")).ok()
}

/// Updates the modification time of the replica's folder, because the least recently used folders are pruned
/// with their logs.
fn touch(runs_folder: &Path) -> io::Result<()> {
    runs_folder.parent().map_or(Ok(()), |folder| fs::File::open(folder)?.set_modified(SystemTime::now()))
}

/// Reads the checkpoint of a run. If several containers left one, the first by name is used.
///
/// # Errors
/// Names the container whose file is not a valid reference, and the reason.
pub(crate) fn read(
    state_folder: &Path,
    replica: &ReplicaId,
    token: Token,
) -> Result<Option<Reference>, String> {
    let entries = match fs::read_dir(committed_folder(&folder(state_folder, replica, token))) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("what it has left as a checkpoint cannot be read: {error}")),
        Ok(entries) => entries,
    };
    let mut files: Vec<PathBuf> = entries.flatten().take(CONTAINER_COUNT_MAX).map(|e| e.path()).collect();
    files.sort();
    for file in files {
        let invalid = |why: String| {
            let container = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
            format!("{ENV_CHECKPOINT_FILE} of container {container}: {why}")
        };
        match Reference::read(&content(&file).map_err(|error| invalid(error.to_string()))?) {
            Err(ReferenceError::Empty) => {}
            Ok(reference) => return Ok(Some(reference)),
            Err(error) => return Err(invalid(error.to_string())),
        }
    }
    Ok(None)
}

/// Reads a regular file. Does not follow a symlink or block on a FIFO that a workload has put there.
fn content(file: &Path) -> io::Result<Vec<u8>> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let flags = i32::try_from(flags.bits()).map_err(io::Error::other)?;
    let file = OpenOptions::new().read(true).custom_flags(flags).open(file)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is no file"));
    }
    let mut bytes = Vec::new();
    file.take(READ_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppUid, ServiceName};
    use codeco_protocol::token::Attempt;

    use super::*;

    #[test]
    fn checkpoint_is_read_only_from_its_own_run_and_validated() {
        let state = tempfile::tempdir().unwrap();
        let replica = ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index: 0 };
        // The number in all calls below is the token's attempt, which identifies the run.
        let token = |attempt| Token { attempt: Attempt(attempt), ..Token::default() };
        let path_of = |attempt, container| file(state.path(), &replica, token(attempt), container);
        let checkpoint = |attempt| read(state.path(), &replica, token(attempt));
        assert_eq!(checkpoint(1), Ok(None), "nothing was ever there");
        prepare(&path_of(1, "a")).unwrap();
        prepare(&path_of(1, "b")).unwrap();
        fs::write(path_of(1, "a"), "\n").unwrap();
        fs::write(path_of(1, "b"), "7\n").unwrap();
        assert_eq!(checkpoint(1), Ok(None), "they may be killed before they have written all of it");
        let commit_all = |attempt| ["a", "b"].map(|container| commit(&path_of(attempt, container)).unwrap());
        commit_all(1);
        assert_eq!(checkpoint(1), Ok(Some(Reference::read(b"7").unwrap())));
        assert_eq!(checkpoint(2), Ok(None), "another run");
        // Restarting a container removes its earlier checkpoint.
        prepare(&path_of(1, "b")).unwrap();
        assert_eq!(checkpoint(1), Ok(None), "what starts again has left nothing yet");

        let commit_error = |attempt| {
            commit_all(attempt);
            checkpoint(attempt).unwrap_err()
        };
        fs::write(path_of(1, "a"), vec![b'x'; 5_000_000]).unwrap();
        assert!(
            commit_error(1)
                .starts_with("CODECO_CHECKPOINT_FILE of container a: it is longer than 1024 bytes")
        );
        prepare(&path_of(2, "a")).unwrap();
        assert_eq!(checkpoint(1), Ok(None), "gone with the next run");
        std::os::unix::fs::symlink("/etc/hostname", path_of(2, "a")).unwrap();
        assert!(commit_error(2).contains("container a"), "{}", commit_error(2));
        // Opening a FIFO would block until a writer appears, so it must be refused at once.
        rustix::fs::mkfifoat(rustix::fs::CWD, path_of(2, "a"), rustix::fs::Mode::RUSR).unwrap();
        assert!(
            commit_error(2).ends_with("it is no file"),
            "and nobody waits for a writer: {}",
            commit_error(2)
        );
    }
}
