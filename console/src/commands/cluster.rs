//! `codeco cluster`.

use clap::Subcommand;
use codeco_protocol::ids::ClusterName;

use crate::failure::Failure;
use crate::object::checked;
use crate::session::{Output, Session};

/// Subcommands of `cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Say that nothing runs in a cluster any more: its replicas may start elsewhere at once. Said of the applications whose
    /// home answers; of a cluster that still runs them it is a lie that lets replicas run twice.
    Lost {
        /// Its name.
        cluster: String,
        /// How to print.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Remove a cluster that is gone for good: it counts as lost, and its nodes are forgotten. Refused while one answers.
    Forget {
        /// Its name.
        cluster: String,
    },
}

impl ClusterCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (Self::Lost { cluster, .. } | Self::Forget { cluster }) = &self;
        let cluster: ClusterName = checked(cluster.strip_prefix("cluster/").unwrap_or(cluster))?;
        let Self::Lost { output, .. } = self else {
            let forgotten = session.client()?.forget_cluster(&cluster)?;
            writeln!(session.stdout, "cluster/{cluster} forgotten")?;
            return session.warn(&forgotten.warnings);
        };
        let lost = session.client()?.cluster_lost(&cluster)?;
        if let Some(yaml) = output.yaml() {
            return session.write_value(&lost, yaml);
        }
        let said =
            format!("cluster/{cluster} counts as lost: {} replicas may start elsewhere", lost.replicas);
        let then = "if it is switched on again, fenced replicas wait for their home, except those with `coldStart: alone`";
        Ok(writeln!(session.stdout, "{said}\n{then}")?)
    }
}
