//! A time on both clocks of a node.

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_protocol::units::{BootTime, WallTime};

/// The boot clock decides. The wall clock only dates what is published.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Moment {
    pub(super) boot: BootTime,
    pub(super) wall: WallTime,
}

impl Moment {
    /// Reads the clocks. For shells only.
    pub(super) fn now() -> Self {
        Self { boot: boot_now(), wall: wall_now() }
    }
}
