//! The end-to-end tests that plain `cargo test` runs. They are also in `main.rs`, but compiling its other
//! modules would take longer than running these.
#![allow(clippy::unwrap_used)]
#![expect(dead_code, reason = "the other modules of `main.rs` use some helpers")]

mod console;
mod crash;
mod election;
mod hubless;
mod rebalance;
mod rollout;
mod stage;
mod supervision;

use std::process::ExitCode;

use codeco_tests::story::{self, Suite};

fn main() -> ExitCode {
    story::main(
        env!("CARGO_BIN_EXE_codeco-under-test"),
        Suite::Smoke,
        &[
            election::STORIES,
            supervision::STORIES,
            hubless::STORIES,
            rollout::STORIES,
            rebalance::STORIES,
            crash::STORIES,
            console::STORIES,
        ],
    )
}
