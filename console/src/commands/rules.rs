//! `codeco rules`: shows, replaces and removes the fleet's rules.

use std::path::PathBuf;

use clap::Subcommand;
use codeco_hub::api::RulesRequest;
use codeco_protocol::api::{Documents, FleetRules, codes};

use crate::failure::{ExitClass, Failure};
use crate::session::{Output, Session};

/// Subcommands of `rules`.
#[derive(Debug, Subcommand)]
pub(crate) enum RulesCommand {
    /// Print the rules, and name the members that do not enforce them yet.
    Show {
        /// Output format. The default prints a file that `rules apply` reads.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Replace the rules. Replicas that violate them keep running, but cannot be updated.
    Apply {
        /// File with the rules, or - for standard input.
        #[arg(short, long, value_name = "FILE")]
        filename: PathBuf,
        /// Name the applications that would break them, and change nothing.
        #[arg(long)]
        dry_run: bool,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Remove the rules, and with them all isolation between namespaces.
    Delete,
}

impl RulesCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        match self {
            Self::Show { output } => {
                let view = client.rules()?;
                if let Some(as_yaml) = output.yaml() {
                    return session.write_value(&view, as_yaml);
                }
                if !view.lagging.is_empty() {
                    session.warn(&[format!(
                        "this version is not enforced yet by {}",
                        view.lagging.join(", ")
                    )])?;
                }
                match &view.rules {
                    Some(rules) => session.write_value(rules, true),
                    None => {
                        Ok(writeln!(session.stderr, "The fleet has no rules: its members trust each other.")?)
                    }
                }
            }
            Self::Apply { filename, dry_run, output } => {
                let text = super::manifests::read_text(&filename, session)?;
                FleetRules::parse(&text).map_err(|why| {
                    let next = match Documents::load("", &text) {
                        Ok(_) => {
                            "this is a manifest, which `codeco apply -f FILE` takes; nothing was changed"
                        }
                        Err(_) => "correct the rules; nothing was changed",
                    };
                    Failure::new(
                        ExitClass::InvalidManifest,
                        codes::INVALID_MANIFEST,
                        format!("{}: {why}", filename.display()),
                    )
                    .next(next)
                })?;
                let view = client.replace_rules(&RulesRequest { text: Some(text), dry_run })?;
                session.warn(&view.warnings)?;
                match output.yaml() {
                    Some(as_yaml) => session.write_value(&view, as_yaml),
                    None if dry_run => Ok(writeln!(session.stdout, "rules are valid; nothing was changed")?),
                    None => Ok(writeln!(
                        session.stdout,
                        "rules applied; `codeco rules show` names members that lack them"
                    )?),
                }
            }
            Self::Delete => {
                client.replace_rules(&RulesRequest { text: None, dry_run: false })?;
                Ok(writeln!(session.stdout, "rules deleted")?)
            }
        }
    }
}
