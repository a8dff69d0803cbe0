//! Once means once, whatever people do to their machines.

pub(crate) mod disks;
mod drill;
pub(crate) mod in_force;
pub(crate) mod names;
