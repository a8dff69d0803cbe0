//! PID namespaces for containers. When the first process of a namespace exits for any reason, the kernel
//! kills all others in it (pid_namespaces(7), «The namespace init process»).

use std::process::{Child, Command};
use std::{fs, io, thread};

use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_change};
use rustix::thread::UnshareFlags;

/// Checks that containers can run in their own PID namespace. Has no lasting effect.
///
/// # Errors
/// The kernel's error, usually because `CAP_SYS_ADMIN` is missing.
pub fn probe() -> io::Result<()> {
    on_own_thread(|| unshare(UnshareFlags::NEWPID).and_then(|()| mount_own_proc()))
}

/// Starts a command as the first process of a new namespace.
pub(super) fn spawn(command: &mut Command) -> io::Result<Child> {
    on_own_thread(|| unshare(UnshareFlags::NEWPID).and_then(|()| command.spawn()))
}

/// Sets up the namespace. Called by its first process.
pub(super) fn set_up() -> io::Result<()> {
    // Containers share /tmp and /run, where programs name files after their pid, so not every program may
    // have pid 2. The numbering therefore continues from this process's pid outside the namespace. On a
    // kernel without `ns_last_pid`, only that precaution is lost.
    let outer = fs::read_link("/proc/self")?;
    let _ = fs::write("/proc/sys/kernel/ns_last_pid", outer.as_os_str().as_encoded_bytes());
    mount_own_proc()
}

/// Makes this process's future mounts invisible to the host, while host mounts still propagate here. The
/// process must be single-threaded.
pub(super) fn isolate_mounts() -> io::Result<()> {
    unshare(UnshareFlags::NEWNS)?;
    Ok(mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?)
}

/// Lets the calling thread join a mount namespace alone (setns(2)).
pub(super) fn detach_root() -> io::Result<()> {
    unshare(UnshareFlags::FS)
}

/// Mounts a private /proc. Other mounts keep their propagation (mount_namespaces(7), «Shared subtrees»).
fn mount_own_proc() -> io::Result<()> {
    unshare(UnshareFlags::NEWNS)?;
    mount_change("/proc", MountPropagationFlags::PRIVATE)?;
    Ok(mount("proc", "/proc", "proc", MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC, None)?)
}

/// Runs `work` on a temporary thread, because `unshare` or a change of user affects the calling thread
/// permanently.
pub(crate) fn on_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let worker = thread::Builder::new().spawn_scoped(scope, work)?;
        worker.join().unwrap_or_else(|_| Err(io::Error::other("its thread panicked")))
    })
}

#[expect(deprecated, reason = "unsound only with `FILES`, as rustix says of `unshare_unsafe`")]
pub(crate) fn unshare(flags: UnshareFlags) -> io::Result<()> {
    Ok(rustix::thread::unshare(flags)?)
}
