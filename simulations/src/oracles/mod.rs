//! Oracles that know only what users were told and which processes run. They read no state of a core.

mod acknowledged;

pub(crate) use acknowledged::{Acknowledged, Answer, Request};
