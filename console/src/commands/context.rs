//! `codeco context`: lists, adds and selects contexts. A context is a hub's URL with its CA certificate and
//! an API token, saved under a name.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use codeco_hub::process::AdminAccess;
use codeco_protocol::api::codes;
use codeco_protocol::text;
use serde::Serialize;

use crate::client::Client;
use crate::contexts::{Context, Contexts, save_and_use};
use crate::failure::{ExitClass, Failure};
use crate::render::{Cell, Column, Fields, Table, TableOptions};
use crate::session::{Output, Session};

/// Maximum size of an access file or token file, in bytes.
const TEXT_LEN_MAX: usize = 64 << 10;

/// Subcommands of `context`.
#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// List all contexts.
    List {
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Switch to a context.
    Use {
        /// Name of the context.
        name: String,
    },
    /// Create a context from an access file, such as a hub's `admin.json`, and switch to it.
    Import {
        /// JSON file with the fields server, ca and token, or - for standard input. The hub writes such a
        /// file, admin.json, to its state directory on first start, and prints it with --print-access.
        file: PathBuf,
        /// Name of the context.
        #[arg(long, default_value = "hub")]
        name: String,
        /// URL of the hub as reached from this machine. Overrides the server in the file.
        #[arg(long, value_name = "https://HOST:PORT")]
        server: Option<String>,
    },
    /// Add a context for the current hub with a different token, and switch to it.
    Add {
        /// Name of the new context.
        name: String,
        /// File with the token, as printed by `codeco token create --api`, or - for standard input.
        #[arg(long, value_name = "FILE", default_value = "-")]
        token: PathBuf,
    },
    /// Show the current context.
    Show {
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
}

/// A context as it is printed. The token is never shown.
#[derive(Serialize)]
struct ContextSummary {
    name: String,
    server: String,
    role: String,
    current: bool,
}

impl ContextSummary {
    fn new(context: &Context, current: bool) -> Self {
        let (name, server) = (context.name.clone(), context.server.clone());
        Self { name, server, role: context.role().to_owned(), current }
    }
}

const COLUMNS: &[Column] =
    &[Column::new("CURRENT"), Column::new("NAME"), Column::new("SERVER"), Column::new("ROLE")];

impl ContextCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let path = session.contexts.clone();
        let mut contexts = Contexts::load(&path)?;
        // The context chosen for this invocation overrides the saved one.
        let current = session.context.clone().or(contexts.current.clone());
        match self {
            Self::List { output } => {
                let summaries = contexts
                    .contexts
                    .iter()
                    .map(|c| ContextSummary::new(c, Some(&c.name) == current.as_ref()));
                list(&summaries.collect::<Vec<_>>(), output, session)
            }
            Self::Use { name } => {
                // `pick` is called only to fail if there is no such context.
                contexts.pick(Some(&name), &path)?;
                contexts.current = Some(name.clone());
                contexts.save(&path)?;
                Ok(writeln!(session.stdout, "context {name} is in use")?)
            }
            Self::Import { file, name, server: server_override } => {
                let text = read(&file, session)?;
                let AdminAccess { server, ca, token } = parse_access(&file.display().to_string(), &text)?;
                let server = server_override.unwrap_or(server);
                add(Context { name, server, ca, token, members: Vec::new() }, session)
            }
            Self::Add { name, token } => {
                let base = contexts.pick(session.context.as_deref(), &path)?;
                let (server, ca, members) = (base.server.clone(), base.ca.clone(), base.members.clone());
                let token = read(&token, session)?.trim().to_owned();
                add(Context { name, server, ca, token, members }, session)
            }
            Self::Show { output } => {
                let summary = ContextSummary::new(contexts.pick(session.context.as_deref(), &path)?, true);
                if let Some(as_yaml) = output.yaml() {
                    return session.write_value(&summary, as_yaml);
                }
                let fields = Fields::default().with("Name", summary.name).with("Server", summary.server);
                let fields = fields.with("Role", summary.role).with("File", path.display());
                Ok(session.stdout.write_all(fields.render().as_bytes())?)
            }
        }
    }
}

/// Reads what a hub prints with `--print-access`. `origin` names the text in an error.
pub(crate) fn parse_access(origin: &str, text: &str) -> Result<AdminAccess, Failure> {
    serde_json::from_str(text).map_err(|error| {
        Failure::new(ExitClass::Error, codes::CONTEXTS, format!("{origin}: {error}"))
            .next("expected a JSON object with server, ca and token, like the hub's admin.json")
    })
}

/// Validates a context, saves it and switches to it.
fn add(context: Context, session: &mut Session<'_>) -> Result<(), Failure> {
    if context.token.is_empty() {
        let failure = Failure::new(ExitClass::Error, codes::CONTEXTS, "there is no token in the input");
        return Err(failure.next("`codeco token create --api` prints one; no context was changed"));
    }
    // The client is built only to validate the context.
    Client::new(&context)?;
    let name = context.name.clone();
    save_and_use(&session.contexts, context)?;
    Ok(writeln!(session.stdout, "context {name} is in use")?)
}

/// Reads a file, or standard input for `-`.
pub(crate) fn read(file: &Path, session: &mut Session<'_>) -> Result<String, Failure> {
    let contents = match file == Path::new("-") {
        true => text::read(&mut *session.stdin, TEXT_LEN_MAX),
        false => text::read_file(file, TEXT_LEN_MAX),
    };
    contents.map_err(|e| {
        Failure::new(ExitClass::Error, codes::CONTEXTS, format!("cannot read {}: {e}", file.display()))
    })
}

fn list(summaries: &[ContextSummary], output: Output, session: &mut Session<'_>) -> Result<(), Failure> {
    if let Some(as_yaml) = output.yaml() {
        return session.write_value(&summaries, as_yaml);
    }
    if summaries.is_empty() {
        return Ok(writeln!(session.stderr, "No contexts found: `codeco dev` makes one.")?);
    }
    let row = |c: &ContextSummary| {
        let current = if c.current { "*" } else { " " };
        vec![Cell::new(current), Cell::new(&c.name), Cell::new(&c.server), Cell::new(&c.role)]
    };
    let table = Table { columns: COLUMNS, rows: summaries.iter().map(row).collect() };
    Ok(session.stdout.write_all(table.render(TableOptions::default()).as_bytes())?)
}
