//! A fenced replica runs at most once, despite restores, clones and other operator actions.

pub(crate) mod disks;
mod drill;
pub(crate) mod in_force;
pub(crate) mod names;
