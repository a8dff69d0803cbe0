//! `codeco cluster`: declares a cluster lost, or removes it.

use clap::Subcommand;
use codeco_protocol::ids::ClusterName;

use crate::failure::Failure;
use crate::object::parse_arg;
use crate::render::numbers::counted;
use crate::session::{Output, Session};

/// Subcommands of `cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Declare a cluster lost, so that its replicas can start elsewhere immediately.
    ///
    /// Every home is told, and a warning names each that does not respond. Use it only if nothing runs in the cluster any
    /// more, and keep its nodes off; otherwise replicas can run twice.
    Lost {
        /// Name of the cluster.
        cluster: String,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Remove a cluster permanently: declare it lost and forget its nodes. Refused while any of its nodes
    /// responds.
    Forget {
        /// Name of the cluster.
        cluster: String,
    },
}

impl ClusterCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (Self::Lost { cluster, .. } | Self::Forget { cluster }) = &self;
        let cluster: ClusterName = parse_arg(cluster.strip_prefix("cluster/").unwrap_or(cluster))?;
        // `Forget` is handled in the `else` branch, and `Lost` after it.
        let Self::Lost { output, .. } = self else {
            let forgotten = session.client()?.forget_cluster(&cluster)?;
            writeln!(session.stdout, "cluster/{cluster} forgotten")?;
            return session.warn(&forgotten.warnings);
        };
        let lost = session.client()?.cluster_lost(&cluster)?;
        session.warn(&lost.warnings)?;
        if let Some(as_yaml) = output.yaml() {
            return session.write_value(&lost, as_yaml);
        }
        let message = format!(
            "cluster/{cluster} counts as lost: {} may start elsewhere",
            counted(lost.replicas, "replica")
        );
        let restart_note = "if it is switched on again, fenced replicas wait for their home, except those with `coldStart: alone`";
        Ok(writeln!(session.stdout, "{message}\n{restart_note}")?)
    }
}
