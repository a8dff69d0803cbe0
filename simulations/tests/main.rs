//! Tests of whole fleets, membership and fault schedules, in virtual time.
//!
//! They share one test binary, because each would link the whole simulator. Select a part by name:
//! `cargo test -p codeco-simulations --test simulator golden`.
//!
//! The slower tests, called the full tier, run only with `-- --include-ignored`, and need `--release` to
//! finish quickly.
#![allow(clippy::unwrap_used)]

mod fleet;
mod fleet_manifests;
mod golden;
mod membership;
mod rules;
mod scale;
mod schedules;
mod usecases;
mod waves;
mod wording;
