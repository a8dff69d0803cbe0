//! A file that holds disk space back for a start on a full disk, which must write a little to run its replicas.
//!
//! A start gives up only a part of it, because whatever has filled the disk soon takes that space too. The file grows
//! back once there is room. Journals hold their own space (`crate::journal`).

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};

use super::conditions::{ConditionKind, Conditions};
use super::{Member, periodic_child};
use crate::supervision::{ChildSpec, Policy};

/// Name of the file in the state folder.
pub const RESERVE_FILE: &str = "reserve";
const RESERVE_BYTES_MAX: u64 = 32 << 20;
/// On a small disk, the reserve is this fraction of it.
const DISK_FRACTION: u64 = 32;
/// Number of starts on a full disk that the reserve lasts for.
const PARTS: u64 = 8;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The reserve of one state folder.
#[derive(Debug)]
pub struct DiskReserve {
    file: File,
}

/// Amounts in bytes.
#[derive(Debug, Clone, Copy)]
struct Space {
    free: u64,
    held: u64,
    wanted: u64,
}

impl Space {
    /// Returns the length that the reserve should have after a start.
    fn after_start(self) -> u64 {
        self.held.saturating_sub((self.wanted / PARTS).saturating_sub(self.free))
    }

    /// Returns `true` if the disk could not hold the whole reserve and as much again.
    fn is_scarce(self) -> bool {
        self.free.saturating_add(self.held) < 2 * self.wanted
    }
}

impl DiskReserve {
    /// Opens the reserve, and frees a part of it if the disk is full. Call it before the first write of a start.
    #[must_use]
    pub fn open(state: &Path) -> Option<Self> {
        let open = || {
            let file =
                OpenOptions::new().write(true).create(true).truncate(false).open(state.join(RESERVE_FILE))?;
            let reserve = Self { file };
            reserve.file.set_len(reserve.space()?.after_start())?;
            io::Result::Ok(reserve)
        };
        open().inspect_err(|error| tracing::warn!(%error, "no disk space is held in reserve")).ok()
    }

    fn space(&self) -> io::Result<Space> {
        let disk = fstatvfs(&self.file)?;
        Ok(Space {
            free: disk.f_bavail.saturating_mul(disk.f_frsize),
            held: self.file.metadata()?.len(),
            wanted: (disk.f_blocks.saturating_mul(disk.f_frsize) / DISK_FRACTION).min(RESERVE_BYTES_MAX),
        })
    }

    /// Returns the actor `disk`, which refills the reserve and reports a disk that is nearly full.
    #[must_use]
    pub fn child(self, member: &Arc<Member>) -> ChildSpec {
        let member = Arc::clone(member);
        periodic_child("disk", Policy::default(), CHECK_INTERVAL, move || {
            if let Ok(space) = self.space() {
                if !space.is_scarce() && space.held < space.wanted {
                    // Some file systems cannot allocate in advance. They have no reserve.
                    let _ = fallocate(&self.file, FallocateFlags::empty(), 0, space.wanted);
                }
                let message = || format!("the disk of {} is full, or nearly", member.state.display());
                Conditions::set(&member, ConditionKind::DiskPressure, space.is_scarce().then(message));
            }
            async { Ok(()) }.boxed()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_start_on_a_full_disk_gets_a_part_until_none_is_left() {
        let after = |free, held| Space { free, held, wanted: 80 }.after_start();
        assert_eq!([after(0, 80), after(4, 70), after(10, 70), after(0, 6)], [70, 64, 70, 0]);
        assert!(Space { free: 79, held: 80, wanted: 80 }.is_scarce());
        assert!(!Space { free: 160, held: 0, wanted: 80 }.is_scarce());
    }
}
