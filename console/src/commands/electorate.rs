//! `codeco electorate`: recovers a cluster that has lost the majority of its voters.

use clap::{Args, Subcommand};
use codeco_hub::api::ElectorateRequest;
use codeco_protocol::ids::{ClusterName, NodeName};
use serde::Serialize;

use crate::failure::Failure;
use crate::session::{Output, Session};

/// Subcommands of `electorate`.
#[derive(Debug, Subcommand)]
pub(crate) enum ElectorateCommand {
    /// Make one node the only voter of a cluster that has permanently lost its quorum.
    ///
    /// Dangerous: if the other voters are only disconnected, the cluster has two leaders until they learn of
    /// the change, and a replica can run twice.
    Replace(ReplaceArgs),
}

/// Arguments of `electorate replace`.
#[derive(Debug, Args)]
pub(crate) struct ReplaceArgs {
    /// Name of the cluster.
    cluster: ClusterName,
    /// Node that becomes the only voter. Prefer the voter with the most recent journal.
    #[arg(long = "with", value_name = "NODE")]
    node: NodeName,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// Result of the command, for JSON and YAML output.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Outcome {
    cluster: ClusterName,
    // The node that is now the only voter.
    votes_alone: NodeName,
}

impl ElectorateCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let Self::Replace(args) = self;
        let request = ElectorateRequest { with: args.node.clone() };
        session.client()?.replace_electorate(&args.cluster, &request)?;
        if let Some(as_yaml) = args.output.yaml() {
            let outcome = Outcome { cluster: args.cluster, votes_alone: args.node };
            return session.write_value(&outcome, as_yaml);
        }
        writeln!(session.stdout, "cluster/{}: {} votes alone", args.cluster, args.node)?;
        Ok(())
    }
}
