//! Whole fleets, memberships and schedules of faults, played in virtual time.
//!
//! One program for all of them, because each would link the whole simulator. A part is chosen by its name:
//! `cargo test -p codeco-simulations --test simulator golden`. Tests of the full tier are left out unless asked for with
//! `-- --include-ignored`, which needs `--release` to end soon.
#![allow(clippy::unwrap_used)]

mod fleet;
mod golden;
mod membership;
mod rules;
mod schedules;
mod usecases;
