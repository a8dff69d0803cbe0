//! Tests of the guard and of the process and simulated runtimes. They share one binary, which saves build time.
#![allow(clippy::unwrap_used)]

mod ends;
mod guard;
mod process_runtime;
mod simulated_runtime;
mod support;
