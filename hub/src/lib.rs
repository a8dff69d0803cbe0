//! The hub of CODECO: its process, the Kubernetes controller, and the learner, which trains load forecasts.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub use codeco_api::{self as api, fleet};

pub mod backup;
pub mod kubernetes;
pub mod learner;
pub mod ocm;
pub mod oidc;
pub mod process;
pub mod program;
