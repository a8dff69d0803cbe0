//! The schedules that draw manifests: their users write real manifests, and their operators give every order.
//!
//! They share the world and the invariants of all schedules. These modules add wall clocks, labels, jobs that
//! end and a second home, and the invariants about changes, sources and residency.

mod changes;
mod compliance;
mod history;
mod homes;
mod learning;
mod orders;
mod pulls;
mod residency;
mod rollbacks;
mod run_lists;

mod setting;
mod sources;
mod split_homes;

pub(crate) use history::History;

pub(crate) use setting::Setting;
