//! The schedules that draw manifests: their users write real manifests, and their operators give every order.
//!
//! They share the world and the invariants of all schedules. These modules add wall clocks, labels, jobs that
//! end and a second home, and the invariants about places, runs, data and changes.

mod changes;
mod compliance;
mod copies;
mod history;
mod homes;
mod learning;
mod orders;
mod pulls;
mod residency;
mod rest;
mod rollbacks;
mod run_lists;
mod runs;
mod scaling;
mod scene;
mod setting;
mod sources;
mod split_homes;

pub(crate) use history::History;
pub(crate) use homes::Seat;
pub(crate) use setting::{CLOCK_ERROR_MAX_MS, Setting, UNSET_CLOCK_MS, Weather};
