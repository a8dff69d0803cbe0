//! The socket between agent and guard.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, open};
use rustix::process::{geteuid, umask};

const SOCKET_FILE: &str = "guard.sock";

/// Returns a path to the socket through an open descriptor of the folder, because a unix socket path is
/// limited to 108 bytes and the state folder's path may be longer.
pub(crate) fn short_path(folder: &Path) -> io::Result<(OwnedFd, PathBuf)> {
    let folder = open(folder, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let path = PathBuf::from(format!("/proc/self/fd/{}/{SOCKET_FILE}", folder.as_raw_fd()));
    Ok((folder, path))
}

/// Listens for agents, replacing the socket of any earlier guard. The caller must hold the lock.
pub(super) fn listen(folder: &Path) -> io::Result<UnixListener> {
    listen_at(folder, SOCKET_FILE)
}

/// Does the same for another socket in the folder.
pub(super) fn listen_at(folder: &Path, file: &str) -> io::Result<UnixListener> {
    let (_folder_fd, path) = short_path(folder)?;
    remove_file(&folder.join(file))?;
    // Create the socket with owner-only access.
    let previous_umask = umask(Mode::XUSR | Mode::RWXG | Mode::RWXO);
    let listener = UnixListener::bind(path.with_file_name(file));
    umask(previous_umask);
    let listener = listener?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Removes the sockets, so that no agent waits on a dead one.
pub(super) fn remove(folder: &Path) -> io::Result<()> {
    remove_file(&folder.join(SOCKET_FILE))?;
    remove_file(&folder.join(super::shelf::SOCKET_FILE))
}

fn remove_file(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Returns `true` if the peer runs as this user or as root.
pub(super) fn peer_is_trusted(stream: &UnixStream) -> bool {
    rustix::net::sockopt::socket_peercred(stream)
        .is_ok_and(|peer| peer.uid == geteuid() || peer.uid.is_root())
}
