//! PID namespaces for containers. When the first process of one ends, however, the kernel kills all others in it
//! (pid_namespaces(7), «The namespace init process»).

use std::process::{Child, Command};
use std::{fs, io, thread};

use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_change};
use rustix::thread::UnshareFlags;

/// Tries what a container in a namespace needs, and leaves no trace.
///
/// # Errors
/// The kernel's refusal, usually for want of `CAP_SYS_ADMIN`.
pub fn probe() -> io::Result<()> {
    on_own_thread(|| unshare(UnshareFlags::NEWPID).and_then(|()| mount_own_proc()))
}

/// Starts a command as the first process of a new namespace.
pub(super) fn spawn(command: &mut Command) -> io::Result<Child> {
    on_own_thread(|| unshare(UnshareFlags::NEWPID).and_then(|()| command.spawn()))
}

/// Prepares the namespace whose first process this is.
pub(super) fn furnish() -> io::Result<()> {
    // Containers share /tmp and /run, where programs name files after their pid: numbers go on from this process's outer
    // one, or every program would be number 2. A kernel without this file only loses that.
    let outer = fs::read_link("/proc/self")?;
    let _ = fs::write("/proc/sys/kernel/ns_last_pid", outer.as_os_str().as_encoded_bytes());
    mount_own_proc()
}

/// Keeps this process's further mounts from the machine, whose own still arrive here. For a process of one thread.
pub(super) fn own_mounts() -> io::Result<()> {
    unshare(UnshareFlags::NEWNS)?;
    Ok(mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?)
}

/// Only /proc is cut off from the machine: other mounts keep their propagation (mount_namespaces(7), «Shared subtrees»).
fn mount_own_proc() -> io::Result<()> {
    unshare(UnshareFlags::NEWNS)?;
    mount_change("/proc", MountPropagationFlags::PRIVATE)?;
    Ok(mount("proc", "/proc", "proc", MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC, None)?)
}

/// `unshare` changes the calling thread for good.
fn on_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let worker = thread::Builder::new().spawn_scoped(scope, work)?;
        worker.join().unwrap_or_else(|_| Err(io::Error::other("its thread panicked")))
    })
}

#[expect(deprecated, reason = "unsound only with `FILES`, as rustix says of `unshare_unsafe`")]
fn unshare(flags: UnshareFlags) -> io::Result<()> {
    Ok(rustix::thread::unshare(flags)?)
}
