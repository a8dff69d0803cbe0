//! Oracles that know only what users were told and which processes run. They read no state of a core.

mod acknowledged;
mod bad_version;

pub(crate) use acknowledged::{Acknowledged, Answer, Request};
pub(crate) use bad_version::BadVersion;
