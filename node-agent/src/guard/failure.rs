//! The cause of a program's failure, beyond its exit status: a kill for memory, or its own last message.

use std::fs::File;
use std::io::Read as _;
use std::path::PathBuf;

use codeco_protocol::compat::sentences::TERMINATION_MESSAGE;
use codeco_protocol::text;
use rustix::process::Signal;
use serde_json::Value;

use super::groups::ContainerGroup;
use crate::replica::Exit;
use crate::replica::containers::text_of;

/// Maximum length of the part of a termination message that is reported.
const MESSAGE_LEN_MAX: u64 = 512;
/// The exit code of a shell whose child has been killed.
const KILLED_CHILD: i32 = 128 + Signal::KILL.as_raw();

/// The places in which an init looks for the cause. All are in memory, so reading them never waits.
#[derive(Debug)]
pub(super) struct FailureSigns<'a> {
    group: Option<&'a ContainerGroup>,
    /// The kills for memory before this start.
    earlier_kills: Option<u64>,
    /// As the manifest writes it.
    memory_limit: Option<String>,
    termination_log: Option<PathBuf>,
}

impl<'a> FailureSigns<'a> {
    /// `earlier_kills` must have been read before the program's start.
    pub(super) fn new(
        container: &Value,
        group: Option<&'a ContainerGroup>,
        earlier_kills: Option<u64>,
        termination_log: Option<PathBuf>,
    ) -> Self {
        let memory_limit = text_of(&container["resources"]["limits"]["memory"]).filter(|it| !it.is_empty());
        Self { group, earlier_kills, memory_limit, termination_log }
    }

    /// Describes the end of the program, if it has failed and more is known than `exit`.
    pub(super) fn explain(&self, exit: Exit) -> Option<String> {
        let is_killed = exit == Exit::Signal(Signal::KILL.as_raw()) || exit == Exit::Code(KILLED_CHILD);
        if is_killed && self.group.and_then(ContainerGroup::memory_kills) > self.earlier_kills {
            return Some(match &self.memory_limit {
                Some(limit) => format!(
                    "it ended with {exit}, out of memory; its limit is {limit:.32} and may be too low"
                ),
                None => format!("it ended with {exit}, because its node ran out of memory"),
            });
        }
        let file = File::open(self.termination_log.as_ref().filter(|_| !exit.success())?).ok()?;
        let mut bytes = Vec::new();
        file.take(MESSAGE_LEN_MAX).read_to_end(&mut bytes).ok()?;
        let message = String::from_utf8_lossy(&bytes);
        let message = message.trim();
        (!message.is_empty())
            .then(|| text::one_line(format_args!("it ended with {exit}; {TERMINATION_MESSAGE}: {message}")))
    }
}
