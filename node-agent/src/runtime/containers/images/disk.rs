//! The room on the disk with the images.

use std::io;
use std::path::Path;

/// A pull leaves a twentieth of the disk to the copies that run, but no more than this.
const RESERVE_BYTES_MAX: u64 = 256 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Disk {
    size: u64,
    pub(super) available: u64,
}

impl Disk {
    /// Measures the disk of `path`, or of the nearest folder above it that exists.
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        let stats = rustix::fs::statvfs(path.ancestors().find(|it| it.exists()).unwrap_or(path))?;
        let used = stats.f_blocks.saturating_sub(stats.f_bfree).saturating_mul(stats.f_frsize);
        let available = stats.f_bavail.saturating_mul(stats.f_frsize);
        // As for `df`, the blocks that only root may fill do not count.
        Ok(Self { size: used.saturating_add(available), available })
    }

    pub(super) fn used_percent(self) -> u64 {
        (self.size - self.available).saturating_mul(100).div_ceil(self.size.max(1))
    }

    /// Returns `true` if the room that pulls leave to the copies is no longer free.
    pub(super) fn is_nearly_full(self) -> bool {
        self.available < self.needed_for(0)
    }

    /// Returns the least room for a pull that has yet to download `bytes`. containerd keeps each layer twice, packed
    /// and unpacked.
    pub(super) fn needed_for(self, bytes: u64) -> u64 {
        bytes.saturating_mul(2).saturating_add((self.size / 20).min(RESERVE_BYTES_MAX))
    }
}

/// Formats a size for users.
pub(super) fn megabytes(bytes: u64) -> String {
    format!("{}.{} MB", bytes / 1_000_000, bytes % 1_000_000 / 100_000)
}
