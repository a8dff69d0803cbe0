//! `codeco audit`: prints who changed what, and who was refused.

use clap::Args;
use codeco_hub::api::{AuditEntry, AuditQuery};
use codeco_protocol::api::rfc3339;

use crate::failure::Failure;
use crate::render::numbers::seconds;
use crate::render::{Cell, Column, Table, TableOptions};
use crate::session::{Output, Session};

const COLUMNS: &[Column] = &[
    Column::new("TIME"),
    Column::new("NAME"),
    Column::new("FROM"),
    Column::new("RESULT"),
    Column::new("REQUEST"),
];

/// Arguments of `audit`.
#[derive(Debug, Args)]
pub(crate) struct AuditArgs {
    /// Show only the requests of the token with this name.
    #[arg(long)]
    name: Option<String>,
    /// Show the trail of this node, instead of that of the member that answers.
    #[arg(long, value_name = "CLUSTER/NODE")]
    node: Option<String>,
    /// Show only requests newer than this, such as 30m or 2d.
    #[arg(long, value_parser = seconds, value_name = "DURATION")]
    since: Option<u64>,
    /// Maximum number of requests: the newest.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

fn row(entry: &AuditEntry) -> Vec<Cell> {
    let result = match entry.status {
        _ if !entry.allowed => "refused".to_owned(),
        None => "interrupted".to_owned(),
        // 101 is the answer with which a command or a forwarded connection begins.
        Some(101 | 200..300) => "done".to_owned(),
        Some(status) => format!("failed ({status})"),
    };
    let request = format!("{} {}", entry.request.replacen("/api/v1", "", 1), entry.objects.join(", "));
    vec![
        Cell::new(rfc3339(entry.at)),
        Cell::maybe(entry.name.as_ref()),
        Cell::maybe(entry.via.clone().or(entry.from.map(|address| address.to_string())).as_ref()),
        Cell::new(result),
        Cell::new(request.trim_end()),
    ]
}

impl AuditArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let since = self.since.map(|seconds| super::now().0.saturating_sub(seconds.saturating_mul(1_000)));
        let trail = session.client()?.audit(&AuditQuery {
            name: self.name,
            since,
            limit: Some(self.limit),
            node: self.node,
        })?;
        if let Some(as_yaml) = self.output.yaml() {
            return session.write_value(&trail, as_yaml);
        }
        if trail.items.is_empty() {
            return Ok(writeln!(session.stderr, "No requests found.")?);
        }
        let table = Table { columns: COLUMNS, rows: trail.items.iter().map(row).collect() };
        Ok(session.stdout.write_all(table.render(TableOptions::default()).as_bytes())?)
    }
}
