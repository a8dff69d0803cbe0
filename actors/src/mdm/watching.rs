//! Notice of changes in files and devices without polling, and scans that may hang.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::time::Duration;

use codeco_protocol::units::Micros;
use parking_lot::Mutex;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use rustix::net::netlink::{KOBJECT_UEVENT, SocketAddrNetlink};
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use tokio::net::unix::pipe;

/// Interval between scans that only make up for lost notices. Network file systems give none.
pub(super) const SLOW_SCAN: Micros = Micros::from_secs(60);
/// Interval between scans while notices cannot be had.
pub(super) const FAST_SCAN: Micros = Micros::from_secs(2);
/// Time between a notice and its scan. One change causes several notices, and a flood gets few scans.
pub(super) const GATHER: Duration = Duration::from_millis(100);
/// Time after which a scan counts as hanging.
const SCAN_WITHIN: Duration = Duration::from_secs(10);
/// Maximum number of notices that are read at once.
const NOTICES_MAX: usize = 1_024;

/// Runs `scan` on a thread that may block, and calls `on_late` if it hangs. It waits on even then, because each
/// new attempt would block one more thread.
///
/// # Errors
/// The text of the scan's panic.
pub(super) async fn scan_patiently<T: Send + 'static>(
    scan: impl FnOnce() -> T + Send + 'static,
    on_late: impl FnOnce(),
) -> Result<T, String> {
    let mut scanning = tokio::task::spawn_blocking(scan);
    let result = match tokio::time::timeout(SCAN_WITHIN, &mut scanning).await {
        Ok(result) => result,
        Err(_) => {
            on_late();
            scanning.await
        }
    };
    result.map_err(|error| error.to_string())
}

/// The entries of a watched folder that matter.
#[derive(Debug, Default)]
struct Interest {
    is_in_all: bool,
    names: BTreeSet<OsString>,
}

#[derive(Debug, Default)]
struct Watches {
    /// Those of the last complete round, by their descriptors.
    active: BTreeMap<i32, Interest>,
    renewed: BTreeMap<i32, Interest>,
    has_failed: bool,
}

/// Watches files and folders with inotify(7). Each scan is a round: it names every path before it reads there, and
/// so misses no change. The default watches nothing.
#[derive(Debug, Default)]
pub(super) struct FileWatch {
    // A pipe is tokio's only safe way to wait until any descriptor is readable.
    inotify: Option<pipe::Receiver>,
    watches: Mutex<Watches>,
}

impl FileWatch {
    /// Takes one of the user's few instances of inotify; watches nothing if none is left.
    pub(super) fn open() -> Self {
        let inotify = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).ok();
        let inotify = inotify.and_then(|it| pipe::Receiver::from_owned_fd_unchecked(it).ok());
        Self { inotify, watches: Mutex::default() }
    }

    pub(super) fn is_open(&self) -> bool {
        self.inotify.is_some()
    }

    /// Watches a file, or a folder and its entries. If it does not exist, watches for its creation.
    pub(super) fn watch(&self, path: &Path) {
        self.watch_or_await(path, None);
    }

    fn watch_or_await(&self, path: &Path, entry: Option<&OsStr>) {
        if self.add(path, entry).is_err()
            && let (Some(parent), Some(name)) = (path.parent(), path.file_name())
        {
            self.watch_or_await(parent, Some(name));
            // It may have been created before its parent was watched.
            let _ = self.add(path, entry);
        }
    }

    /// Fails only if the path does not exist.
    fn add(&self, path: &Path, entry: Option<&OsStr>) -> Result<(), Errno> {
        let Some(inotify) = &self.inotify else { return Ok(()) };
        // `MODIFY` is left out, so that a file is read once its writer has closed it.
        let entries = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVED_FROM | WatchFlags::MOVED_TO;
        let itself = WatchFlags::DELETE_SELF | WatchFlags::MOVE_SELF;
        let flags = entries | itself | WatchFlags::CLOSE_WRITE | WatchFlags::ATTRIB;
        let added = inotify::add_watch(inotify, path, flags);
        let mut watches = self.watches.lock();
        match added {
            Ok(descriptor) => {
                let interest = watches.renewed.entry(descriptor).or_default();
                interest.is_in_all |= entry.is_none();
                interest.names.extend(entry.map(OsStr::to_owned));
            }
            Err(missing @ (Errno::NOENT | Errno::NOTDIR)) => return Err(missing),
            Err(_) => watches.has_failed = true,
        }
        Ok(())
    }

    /// Drops the watches that this round has not renewed. Returns `true` if all its paths are watched.
    pub(super) fn end_round(&self) -> bool {
        let Some(inotify) = &self.inotify else { return false };
        let mut watches = self.watches.lock();
        let renewed = std::mem::take(&mut watches.renewed);
        for descriptor in watches.active.keys().filter(|descriptor| !renewed.contains_key(descriptor)) {
            // The kernel has dropped the watch of a deleted file already.
            let _ = inotify::remove_watch(inotify, *descriptor);
        }
        watches.active = renewed;
        !std::mem::take(&mut watches.has_failed)
    }

    /// Waits for a change.
    pub(super) async fn changed(&self) {
        let Some(inotify) = &self.inotify else { return std::future::pending().await };
        while inotify.readable().await.is_ok() && !self.take_notices() {
            tokio::task::yield_now().await;
        }
    }

    /// Reads the notices that wait. Returns `true` if any may matter.
    pub(super) fn take_notices(&self) -> bool {
        let Some(inotify) = &self.inotify else { return false };
        let watches = self.watches.lock();
        let mut buffer = [MaybeUninit::uninit(); 4_096];
        let mut reader = inotify::Reader::new(inotify, &mut buffer);
        let mut matters = false;
        let read = inotify.try_io(|| {
            for _ in 0..NOTICES_MAX {
                let notice = reader.next()?;
                let name = notice.file_name().map(|name| OsStr::from_bytes(name.to_bytes()));
                matters |= notice.events().contains(ReadFlags::QUEUE_OVERFLOW);
                matters |= watches.active.get(&notice.wd()).is_some_and(|interest| {
                    interest.is_in_all || name.is_none_or(|name| interest.names.contains(name))
                });
            }
            Ok(())
        });
        // Notices that were not looked at may matter too.
        matters || !read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }
}

/// The kernel's notices of devices that come and go, for one subsystem.
///
/// They need no privilege, and reach the network namespaces of pods too (`uevent_net_broadcast_untagged` in Linux's
/// lib/kobject_uevent.c). A notice only causes a scan, so a forged one does no harm.
#[derive(Debug)]
pub(super) struct Uevents {
    socket: pipe::Receiver,
    subsystem: &'static str,
}

impl Uevents {
    /// The multicast group of the kernel's own messages.
    const KERNEL_GROUP: u32 = 1;

    pub(super) fn open(subsystem: &'static str) -> io::Result<Self> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket =
            rustix::net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, Some(KOBJECT_UEVENT))?;
        rustix::net::bind(&socket, &SocketAddrNetlink::new(0, Self::KERNEL_GROUP))?;
        Ok(Self { socket: pipe::Receiver::from_owned_fd_unchecked(socket)?, subsystem })
    }

    /// Waits for a change.
    pub(super) async fn changed(&self) {
        while self.socket.readable().await.is_ok() && !self.take_notices() {
            tokio::task::yield_now().await;
        }
    }

    /// Reads the notices that wait. Returns `true` if any may matter.
    pub(super) fn take_notices(&self) -> bool {
        let mut message = [0; 4_096];
        let mut matters = false;
        for _ in 0..NOTICES_MAX {
            match self.socket.try_read(&mut message) {
                Ok(length) => matters |= is_of_subsystem(&message[..length], self.subsystem),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                // `ENOBUFS` tells that notices were lost (netlink(7)).
                Err(_) => return true,
            }
        }
        matters
    }
}

/// A message is `ACTION@PATH` and then pairs `KEY=VALUE`, each of which ends with a zero byte.
fn is_of_subsystem(message: &[u8], subsystem: &str) -> bool {
    message
        .split(|byte| *byte == 0)
        .any(|pair| pair.strip_prefix(b"SUBSYSTEM=") == Some(subsystem.as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;

    use super::*;

    #[tokio::test]
    async fn missing_folder_is_awaited_and_its_neighbours_do_not_matter() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("a/b");
        let files = FileWatch::open();
        files.watch(&folder);
        assert!(files.end_round());
        std::fs::write(root.path().join("neighbour"), "").unwrap();
        files.inotify.as_ref().unwrap().readable().await.unwrap();
        assert!(!files.take_notices());
        std::fs::create_dir_all(&folder).unwrap();
        files.changed().await;

        files.watch(&folder);
        assert!(files.end_round());
        assert_eq!(files.watches.lock().active.len(), 1, "the parent's watch is dropped");
        std::fs::write(folder.join("file"), "").unwrap();
        files.changed().await;
    }

    #[tokio::test]
    async fn only_uevents_of_the_subsystem_matter() {
        let (kernel, socket) = UnixDatagram::pair().unwrap();
        socket.set_nonblocking(true).unwrap();
        let socket = pipe::Receiver::from_owned_fd_unchecked(socket.into()).unwrap();
        let uevents = Uevents { socket, subsystem: "usb" };
        kernel.send(b"add@/devices/x/ttyUSB0\0ACTION=add\0SUBSYSTEM=usb-serial\0").unwrap();
        uevents.socket.readable().await.unwrap();
        assert!(!uevents.take_notices());
        kernel.send(b"remove@/devices/x/1-2\0ACTION=remove\0SUBSYSTEM=usb\0SEQNUM=7\0").unwrap();
        uevents.changed().await;
    }
}
