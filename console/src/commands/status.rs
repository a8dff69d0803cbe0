//! `codeco status`: the fleet at a glance.

mod channels;

use clap::Args;
use codeco_api::Question;
use codeco_api::feed::{SummaryQuery, SummaryView};
use codeco_api::fleet::Filter;
use codeco_protocol::api::{List, SourceView, parse_rfc3339};

use super::now;
use crate::client::Client;
use crate::failure::Failure;
use crate::render::numbers::seconds;
use crate::render::{self, Row as _};
use crate::session::{Output, Session};

/// Number of sources whose nodes are looked at for problems. All of a large fleet would take too long for a glance.
const SOURCES_READ_MAX: u32 = 500;

/// Arguments of `status`.
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Show the fleet as it was: some time ago, such as 10m, or at a time such as 2026-11-05T08:30:00Z.
    #[arg(long, value_parser = past_time, value_name = "TIME")]
    at: Option<u64>,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "table")]
    output: Output,
}

/// Parses a past time into milliseconds since 1970.
fn past_time(text: &str) -> Result<u64, String> {
    let now = now().0;
    let ago = || seconds(text).ok().map(|seconds| now.saturating_sub(seconds.saturating_mul(1_000)));
    match parse_rfc3339(text).map(|at| at.0).or_else(ago) {
        Some(at) if at <= now => Ok(at),
        Some(_) => Err("it is in the future".to_owned()),
        None => Err("expected a span such as 10m or 2h, or a time such as 2026-11-05T08:30:00Z".to_owned()),
    }
}

/// Adds the troubles of sources and channels. They move no work, so the log of changes lacks them.
fn add_troubles_of_data(client: &Client, summary: &mut SummaryView) {
    let Ok(List { items: classes, warnings, .. }) = client.source_classes() else { return };
    summary.warnings.extend(warnings);
    if !classes.is_empty() {
        summary.warnings.extend(source_warnings(client));
    }
    if classes.iter().any(|class| !class["spec"]["residency"].is_null()) {
        channels::add_forbidden(client, summary);
    }
}

/// Returns the problems of connectors.
fn source_warnings(client: &Client) -> Vec<String> {
    let filter = Filter { limit: Some(SOURCES_READ_MAX), ..Filter::default() };
    match client.select::<SourceView>(SourceView::PATH, &filter, &Question::default()) {
        Ok(list) => list.warnings,
        Err(failure) => vec![format!("the sources are not known: {}", failure.body.message)],
    }
}

impl StatusArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let mut summary = client.summary(&SummaryQuery { at: self.at })?;
        if self.at.is_none() {
            add_troubles_of_data(&client, &mut summary);
        }
        session.warn(&summary.warnings)?;
        match self.output.yaml() {
            Some(as_yaml) => session.write_value(&summary, as_yaml),
            None => {
                if self.at.is_none() {
                    super::problems::add_log_lines(&client, &mut summary.attention);
                }
                Ok(session.stdout.write_all(render::summary(&summary).as_bytes())?)
            }
        }
    }
}
