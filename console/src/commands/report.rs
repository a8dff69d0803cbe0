//! `codeco report`: compares CODECO's placements with those of other schedulers. A shadow report tells where
//! CODECO would have put their pods.

use clap::{Args, Subcommand};
use codeco_hub::fleet::Filter;
use codeco_protocol::api::ShadowView;
use codeco_protocol::ids::ClusterName;

use crate::failure::Failure;
use crate::object::parse_arg;
use crate::render;
use crate::session::{Output, Session};

/// Subcommands of `report`.
#[derive(Debug, Subcommand)]
pub(crate) enum ReportCommand {
    /// Show where CODECO would have placed the pods of other schedulers, how often the placements agree, and
    /// the possible savings.
    Shadow(ShadowArgs),
}

/// Arguments of `report shadow`.
#[derive(Debug, Args)]
pub(crate) struct ShadowArgs {
    /// Report only on this cluster.
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl ReportCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let Self::Shadow(ShadowArgs { cluster, output }) = self;
        let cluster: Option<ClusterName> = cluster.as_deref().map(parse_arg).transpose()?;
        let filter = Filter { cluster, ..Filter::default() };
        let list = session.client()?.list::<ShadowView>("shadows", &filter)?;
        session.warn(&list.warnings)?;
        if let Some(as_yaml) = output.yaml() {
            return session.write_value(&list, as_yaml);
        }
        let texts: Vec<String> = list
            .items
            .iter()
            .map(|view| {
                format!("Cluster {} ({})\n{}", view.cluster, view.authority, render::shadow(&view.report))
            })
            .collect();
        Ok(session.stdout.write_all(texts.join("\n").as_bytes())?)
    }
}
