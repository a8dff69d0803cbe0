//! The harness for stories (end-to-end tests with real processes). Each story runs in its own process, with
//! as many in parallel as the machine can handle.
//!
//! The `stories` binary takes the usual Rust test arguments (`--list`, `--include-ignored`, a filter). It
//! differs in how it treats failures: see `judge.rs`.

mod child;
mod invariant;
mod judge;
mod leftovers;
mod pressure;
mod runner;
mod slots;

pub use child::host;
pub(crate) use child::is_story;
pub use invariant::never;
pub(crate) use invariant::{panic_on_violation, record_violation};
pub use runner::{Suite, main};

/// A prerequisite of a story on the machine.
#[derive(Debug)]
pub struct Need {
    /// Describes the missing prerequisite, or returns `None`. Must be fast: it is called even if no such
    /// story runs.
    pub missing: fn() -> Option<String>,
    /// Prepares the prerequisite. It may take minutes, and prints its own progress.
    pub prepare: fn() -> Result<(), String>,
}

impl Need {
    /// A prerequisite that needs no preparation.
    #[must_use]
    pub const fn without_preparation(missing: fn() -> Option<String>) -> Self {
        Self { missing, prepare: || Ok(()) }
    }
}

/// One end-to-end test.
#[derive(Debug, Clone, Copy)]
pub struct Story {
    module: &'static str,
    function: &'static str,
    run: fn(),
    /// Number of hub and agent processes. Each takes one of the machine's slots, which limit how many run at
    /// once.
    members: usize,
    /// False if the story is marked as ignored.
    runs_on_every_change: bool,
    needs: Option<&'static Need>,
}

impl Story {
    /// Used by [`story!`](crate::story!).
    #[must_use]
    pub const fn new(module: &'static str, function: &'static str, members: usize, run: fn()) -> Self {
        Self { module, function, run, members, runs_on_every_change: false, needs: None }
    }

    /// Makes every `.ci/run` include the story, not only `.ci/run full`.
    #[must_use]
    pub const fn on_every_change(self) -> Self {
        Self { runs_on_every_change: true, ..self }
    }

    /// Adds a prerequisite.
    #[must_use]
    pub const fn needs(self, need: &'static Need) -> Self {
        Self { needs: Some(need), ..self }
    }

    /// The story's name: `module::function`.
    #[must_use]
    pub fn name(&self) -> String {
        let module = self.module.split_once("::").map_or("", |(_, module)| module);
        format!("{module}::{}", self.function)
    }
}

/// Declares a function as a [`Story`]. The second argument is its number of members (hub and agents).
#[macro_export]
macro_rules! story {
    ($function:ident, members: $members:expr) => {
        $crate::Story::new(module_path!(), stringify!($function), $members, $function)
    };
}
