//! The environment of a command: the standard streams and the contexts file, which holds the addresses and
//! credentials of hubs.

use std::io::{Read, Write};
use std::path::PathBuf;

use clap::ValueEnum;
use codeco_protocol::api::codes;
use serde::Serialize;

use crate::client::{ChosenAgent, Client, LearnedMembers};
use crate::contexts::Contexts;
use crate::failure::{ExitClass, Failure};
use crate::server::Gateway;

/// The environment of one invocation.
pub(crate) struct Session<'a> {
    /// Path of the contexts file.
    pub(crate) contexts: PathBuf,
    /// Context to use instead of the current one.
    pub(crate) context: Option<String>,
    /// The agent to ask in place of the hub.
    pub(crate) agent: Option<ChosenAgent>,
    /// The session of the console for which the command runs. It takes the place of the contexts.
    pub(crate) gateway: Option<&'a Gateway>,
    /// Standard input.
    pub(crate) stdin: &'a mut dyn Read,
    /// Standard output.
    pub(crate) stdout: &'a mut dyn Write,
    /// Standard error.
    pub(crate) stderr: &'a mut dyn Write,
    /// True if output may be coloured.
    pub(crate) paint: bool,
    /// True if standard output is a terminal.
    pub(crate) is_terminal: bool,
}

impl Session<'_> {
    /// Creates a client for the current context.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        if let Some(gateway) = self.gateway {
            return gateway.client();
        }
        let contexts = Contexts::load(&self.contexts)?;
        let context = contexts.pick(self.context.as_deref(), &self.contexts)?;
        let learned = LearnedMembers::load(&self.contexts, context);
        match &self.agent {
            Some(agent) => Client::at_agent(context, &learned, agent),
            None => Client::with_learned(context, learned),
        }
    }

    /// Replaces the trusted certificate authorities of the current context with `authorities` (PEM). Does
    /// nothing if `authorities` is empty.
    pub(crate) fn trust(&self, authorities: &str) -> Result<(), Failure> {
        if authorities.is_empty() {
            return Ok(());
        }
        let mut contexts = Contexts::load(&self.contexts)?;
        let name = contexts.pick(self.context.as_deref(), &self.contexts)?.name.clone();
        for context in contexts.contexts.iter_mut().filter(|context| context.name == name) {
            authorities.clone_into(&mut context.ca);
        }
        contexts.save(&self.contexts)
    }

    /// Returns a workload's output as it may be shown: unchanged for a file or pipe, but on a terminal without
    /// the control characters by which it could steer that.
    pub(crate) fn workload_output(&self, bytes: &[u8]) -> Vec<u8> {
        if self.is_terminal {
            crate::render::clean_output(&String::from_utf8_lossy(bytes)).into_bytes()
        } else {
            bytes.to_vec()
        }
    }

    /// Prints warnings, such as about incomplete results, to standard error.
    pub(crate) fn warn(&mut self, warnings: &[String]) -> Result<(), Failure> {
        for warning in warnings {
            writeln!(self.stderr, "warning: {}", crate::render::clean(warning))?;
        }
        Ok(())
    }

    /// Writes `value` as JSON or YAML.
    pub(crate) fn write_value(&mut self, value: &impl Serialize, yaml: bool) -> Result<(), Failure> {
        let text = if yaml {
            crate::yaml::to_string(value).map_err(|e| e.to_string())
        } else {
            serde_json::to_string_pretty(value)
                .map(|text| escape_controls(&text) + "\n")
                .map_err(|e| e.to_string())
        };
        let text = text.map_err(|e| Failure::new(ExitClass::Error, codes::OUTPUT, e))?;
        Ok(self.stdout.write_all(text.as_bytes())?)
    }
}

/// Escapes the control characters that JSON allows in a text. A terminal may obey them, and a reader of YAML refuses
/// them or takes them for line ends.
fn escape_controls(json: &str) -> String {
    let lines = json.split('\n').map(|line| codeco_protocol::text::one_line(format_args!("{line}")));
    lines.collect::<Vec<_>>().join("\n")
}

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Output {
    /// A human-readable table.
    #[default]
    Table,
    /// A table with more columns.
    Wide,
    /// JSON, as returned by the API.
    Json,
    /// YAML, with the same content as the JSON.
    Yaml,
}

impl Output {
    /// Returns `None` for a table. For structured output, returns `Some(true)` for YAML and `Some(false)` for
    /// JSON.
    pub(crate) fn yaml(self) -> Option<bool> {
        match self {
            Self::Table | Self::Wide => None,
            Self::Json => Some(false),
            Self::Yaml => Some(true),
        }
    }
}
