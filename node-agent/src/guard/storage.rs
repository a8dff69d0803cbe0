//! Bounds for the files that a copy writes to its node's disk: to the roots of its containers, and to its `emptyDir`
//! volumes. As in a kubelet, the files are counted, and a copy that has too many is evicted
//! (kubernetes.io/docs/concepts/storage/ephemeral-storage).
//!
//! Counting walks the folders, so the init checks only the disk's free space every few seconds, and counts once the
//! changes add up to the room below a bound. A deletion elsewhere can hide growth, so it also counts every minute.

use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::{fmt, io};

use codeco_protocol::units::{BootTime, Micros};
use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, fstatvfs, openat, statat};
use rustix::io::Errno;

use super::init::log_aside;

/// A disk is short of room with less than a twentieth free, or this much if that is less.
const RESERVE_BYTES_MAX: u64 = 1 << 30;
/// Maximum depth of the folders that are counted. Each level holds a descriptor.
const DEPTH_MAX: usize = 256;
/// The unit of `st_blocks` (stat(2)).
const BLOCK_BYTES: u64 = 512;
/// Interval at which the init looks for the end of a count.
const LOOK_INTERVAL: Micros = Micros::from_millis(50);
/// The pause after a count is this many times as long as the count.
const PAUSE_FACTOR: u64 = 10;
/// Interval of the counts that do not depend on free space.
const RECOUNT_INTERVAL: Micros = Micros::from_secs(60);

/// The rule that bounds some folders. Sizes are in bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Limit {
    Container(u64),
    Volume(String, u64),
    /// The sum of the limits of the copy's containers.
    Copy(u64),
    /// On a disk that is short of room, a copy may hold no more than the reserve. One with less is spared, because it
    /// is hardly the cause.
    Disk,
}

#[derive(Debug, Clone)]
pub(super) struct Bound {
    limit: Limit,
    folders: Vec<PathBuf>,
    /// The bytes that were left at the last count, less all changes of the disk since. `None` if a count is due.
    room: Option<u64>,
}

/// The state of a disk, in bytes.
#[derive(Debug, Clone, Copy)]
struct Disk {
    size: u64,
    free: u64,
    /// The free bytes without those that only root may fill.
    available: u64,
}

impl Disk {
    fn of(folder: &OwnedFd) -> io::Result<Self> {
        let found = fstatvfs(folder)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Self { size: bytes(found.f_blocks), free: bytes(found.f_bfree), available: bytes(found.f_bavail) })
    }

    fn reserve(self) -> u64 {
        (self.size / 20).min(RESERVE_BYTES_MAX)
    }
}

impl Bound {
    pub(super) fn new(limit: Limit, folders: Vec<PathBuf>) -> Self {
        Self { limit, folders, room: None }
    }

    /// Returns the bytes that the folders may hold, or `None` while any amount is allowed.
    fn bytes_max(&self, disk: Disk) -> Option<u64> {
        match self.limit {
            Limit::Container(bytes) | Limit::Volume(_, bytes) | Limit::Copy(bytes) => Some(bytes),
            Limit::Disk => (disk.available < disk.reserve()).then(|| disk.reserve()),
        }
    }

    fn handle_change(&mut self, bytes: u64) {
        self.room = self.room.and_then(|room| room.checked_sub(bytes));
    }

    fn is_due(&self, disk: Disk) -> bool {
        self.room.is_none() && self.bytes_max(disk).is_some()
    }

    /// Returns the reason for an eviction, if the folders hold too much.
    fn handle_count(&mut self, bytes: u64, disk: Disk) -> Option<String> {
        let bytes_max = self.bytes_max(disk)?;
        self.room = bytes_max.checked_sub(bytes);
        let (used, allowed) = (Mebibytes(bytes), Mebibytes(bytes_max));
        self.room.is_none().then(|| match &self.limit {
            Limit::Container(_) => {
                format!("it has written {used} outside its volumes, above its ephemeral-storage limit of {allowed}")
            }
            Limit::Volume(name, _) => format!("the volume {name} holds {used}, above its sizeLimit of {allowed}"),
            Limit::Copy(_) => format!(
                "its copy has written {used}, above the {allowed} of its containers' ephemeral-storage limits"
            ),
            Limit::Disk => format!(
                "its copy has written {used}, and the node's disk has only {} left",
                Mebibytes(disk.available)
            ),
        })
    }
}

struct Mebibytes(u64);

impl fmt::Display for Mebibytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tenths = self.0.saturating_mul(10).div_ceil(1 << 20);
        write!(formatter, "{}.{} MiB", tenths / 10, tenths % 10)
    }
}

/// A count on a thread of its own, because the thread that watches the lease must never wait.
#[derive(Debug)]
struct Count {
    began: BootTime,
    /// Returns the index of each bound that was due, and the bytes in its folders.
    thread: JoinHandle<Vec<(usize, io::Result<u64>)>>,
}

/// The watch of one init over the bounds that concern its container.
#[derive(Debug)]
pub(super) struct StorageWatch {
    bounds: Vec<Bound>,
    /// A folder on the disk with all of them.
    on_disk: OwnedFd,
    free_bytes: u64,
    count: Option<Count>,
    paused_until: BootTime,
    recount_at: BootTime,
}

impl StorageWatch {
    pub(super) fn new(on_disk: &Path, bounds: Vec<Bound>) -> io::Result<Self> {
        let on_disk = open_folder(CWD, on_disk)?;
        let free_bytes = Disk::of(&on_disk)?.free;
        Ok(Self {
            bounds,
            on_disk,
            free_bytes,
            count: None,
            paused_until: BootTime(0),
            recount_at: BootTime(0),
        })
    }

    /// Returns the latest time for the next [`Self::tick`], while a count runs.
    pub(super) fn deadline(&self, now: BootTime) -> Option<BootTime> {
        self.count.as_ref().map(|_| now + LOOK_INTERVAL)
    }

    /// Returns the reason for an eviction, once a count has found one.
    pub(super) fn tick(&mut self, now: BootTime) -> Option<String> {
        if self.count.as_ref().is_some_and(|count| !count.thread.is_finished()) {
            return None;
        }
        // A local file system answers this from memory.
        let disk = Disk::of(&self.on_disk).ok()?;
        if let Some(Count { began, thread }) = self.count.take() {
            self.paused_until = now + Micros(now.since(began).0.saturating_mul(PAUSE_FACTOR));
            for (index, bytes) in thread.join().unwrap_or_default() {
                let bytes = bytes.unwrap_or_else(|error| {
                    log_aside(format!("its files on the node's disk cannot be counted: {error}"));
                    0
                });
                if let Some(reason) = self.bounds[index].handle_count(bytes, disk) {
                    return Some(reason);
                }
            }
        }
        // This includes the changes during the count, which may have missed them.
        let change = std::mem::replace(&mut self.free_bytes, disk.free).abs_diff(disk.free);
        for bound in &mut self.bounds {
            bound.handle_change(change);
        }
        if now >= self.recount_at {
            self.recount_at = now + RECOUNT_INTERVAL;
            for bound in &mut self.bounds {
                bound.room = None;
            }
        }
        if now >= self.paused_until {
            self.count_due(now, disk);
        }
        None
    }

    fn count_due(&mut self, now: BootTime, disk: Disk) {
        let due = self.bounds.iter().enumerate().filter(|(_, bound)| bound.is_due(disk));
        let due: Vec<(usize, Vec<PathBuf>)> =
            due.map(|(index, bound)| (index, bound.folders.clone())).collect();
        if due.is_empty() {
            return;
        }
        let count = move || due.into_iter().map(|(index, folders)| (index, bytes_in_all(&folders))).collect();
        // Without a thread the bounds stay due.
        let thread = thread::Builder::new().name("storage".into()).spawn(count).ok();
        self.count = thread.map(|thread| Count { began: now, thread });
    }
}

fn open_folder(parent: BorrowedFd<'_>, name: impl rustix::path::Arg) -> rustix::io::Result<OwnedFd> {
    openat(
        parent,
        name,
        OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC,
        Mode::empty(),
    )
}

fn bytes_in_all(folders: &[PathBuf]) -> io::Result<u64> {
    folders.iter().map(|folder| bytes_in(CWD, folder.as_path(), DEPTH_MAX)).sum()
}

/// Returns the bytes of the disk that the content of a folder takes. Containers change it meanwhile, so an entry may
/// be gone or replaced, and no link is followed.
fn bytes_in(parent: BorrowedFd<'_>, name: impl rustix::path::Arg, depth_left: usize) -> io::Result<u64> {
    let too_deep = || io::Error::other(format!("its folders are more than {DEPTH_MAX} deep"));
    let depth_left = depth_left.checked_sub(1).ok_or_else(too_deep)?;
    let mut folder = match open_folder(parent, name) {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(0),
        folder => Dir::new(folder?)?,
    };
    let mut bytes = 0;
    while let Some(entry) = folder.read() {
        let entry = entry?;
        let name = entry.file_name();
        if name == c"." || name == c".." {
            continue;
        }
        let found = match statat(folder.fd()?, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => continue,
            found => found?,
        };
        let own = unsigned(found.st_blocks) * BLOCK_BYTES;
        bytes += match FileType::from_raw_mode(found.st_mode) {
            FileType::Directory => own + bytes_in(folder.fd()?, name, depth_left)?,
            // Each name of a file stands for its share.
            _ => own / unsigned(found.st_nlink).max(1),
        };
    }
    Ok(bytes)
}

/// Converts a field of `Stat`, whose types differ between processors.
fn unsigned(number: impl TryInto<u64>) -> u64 {
    number.try_into().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn disk(available: u64) -> Disk {
        Disk { size: 200 * MIB, free: available, available }
    }

    #[test]
    fn count_is_due_once_the_disk_has_changed_by_the_remaining_room() {
        let (mut bound, disk) = (Bound::new(Limit::Container(8 * MIB), Vec::new()), disk(100 * MIB));
        assert!(bound.is_due(disk));
        assert_eq!(bound.handle_count(5 * MIB, disk), None);
        bound.handle_change(3 * MIB);
        assert!(!bound.is_due(disk));
        bound.handle_change(1);
        assert!(bound.is_due(disk));
        let reason = bound.handle_count(9 * MIB, disk).unwrap();
        assert!(reason.contains("9.0 MiB") && reason.ends_with("limit of 8.0 MiB"), "{reason}");
    }

    #[test]
    fn copy_without_limits_is_evicted_only_from_a_full_disk_that_it_would_relieve() {
        let mut bound = Bound::new(Limit::Disk, Vec::new());
        assert!(!bound.is_due(disk(10 * MIB)));
        assert!(bound.is_due(disk(9 * MIB)));
        assert_eq!(bound.handle_count(10 * MIB, disk(0)), None);
        assert!(bound.handle_count(11 * MIB, disk(9 * MIB)).unwrap().contains("only 9.0 MiB left"));
    }

    #[test]
    fn growth_is_found_within_a_minute_when_free_space_stays_the_same() {
        let volume = tempfile::tempdir().unwrap();
        let bounds = vec![Bound::new(Limit::Container(MIB), vec![volume.path().into()])];
        // The free space of procfs never changes.
        let mut watch = StorageWatch::new(Path::new("/proc"), bounds).unwrap();
        let mut eviction_at = |seconds| loop {
            let now = BootTime(0) + Micros::from_secs(seconds);
            let reason = watch.tick(now);
            if watch.deadline(now).is_none() {
                break reason;
            }
            thread::yield_now();
        };
        assert_eq!(eviction_at(0), None);
        fs::write(volume.path().join("big"), vec![1; 2 << 20]).unwrap();
        assert_eq!(eviction_at(59), None);
        assert!(eviction_at(60).is_some());
    }

    #[test]
    fn count_takes_each_file_once_and_follows_no_link() {
        let top = tempfile::tempdir().unwrap();
        let (volume, other) = (top.path().join("volume"), top.path().join("other"));
        for folder in [volume.join("below"), other.clone()] {
            fs::create_dir_all(&folder).unwrap();
            fs::write(folder.join("file"), vec![1; 1 << 20]).unwrap();
        }
        fs::hard_link(volume.join("below/file"), volume.join("second")).unwrap();
        std::os::unix::fs::symlink(other, volume.join("link")).unwrap();
        let bytes = bytes_in_all(&[volume, top.path().join("missing")]).unwrap();
        assert!((MIB..MIB + MIB / 4).contains(&bytes), "{bytes}");
    }
}
