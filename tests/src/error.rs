//! The error type of the test helpers.

use std::fmt;
use std::io;
use std::path::PathBuf;

use codeco_console::local::LocalError;
use codeco_protocol::journal::JournalError;

use crate::story::record_violation;

/// An error that stops a test.
#[derive(thiserror::Error)]
pub enum TestError {
    /// The fleet failed to start or run.
    #[error(transparent)]
    Fleet(#[from] LocalError),
    /// A file operation failed.
    #[error("{path}: {source}")]
    File {
        /// The file or folder.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A journal cannot be read.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// A `codeco` command failed.
    #[error("codeco {command} failed: {said}")]
    Command {
        /// The command's arguments.
        command: String,
        /// The command's error output.
        said: String,
    },
    /// A system tool, such as `ip`, failed.
    #[error("{command} failed: {said}")]
    Tool {
        /// The command line.
        command: String,
        /// The tool's error output.
        said: String,
    },
    /// A wait timed out.
    #[error("waited {seconds} s in vain until {what}; at last: {last}\n{logs}")]
    Timeout {
        /// The awaited condition.
        what: String,
        /// The timeout.
        seconds: u64,
        /// The last observed state.
        last: String,
        /// The tail of the members' logs.
        logs: String,
    },
    /// The journals and processes violate an invariant.
    #[error("the accounts do not balance:\n  {}", .0.join("\n  "))]
    Accounts(Vec<String>),
}

impl fmt::Debug for TestError {
    /// Uses the `Display` text, because a failed test prints this.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl TestError {
    /// Returns a closure for `map_err` that attaches the path.
    pub(crate) fn file(path: &std::path::Path) -> impl FnOnce(io::Error) -> Self + '_ {
        move |source| Self::File { path: path.to_owned(), source }
    }

    /// Returns `Ok` if `violations` is empty. Otherwise records them, which fails the story for good: it is
    /// not rerun to rule out machine load.
    ///
    /// # Errors
    /// [`TestError::Accounts`] otherwise.
    pub fn from_violations(violations: Vec<String>) -> Result<(), Self> {
        if violations.is_empty() {
            return Ok(());
        }
        record_violation(format!("the accounts do not balance: {violations:#?}"));
        Err(Self::Accounts(violations))
    }
}
