//! `codeco brake`: releases a brake that holds back the replacement of replicas.

use clap::Subcommand;
use codeco_protocol::ids::ClusterName;

use crate::failure::Failure;
use crate::object::parse_arg;
use crate::session::{Output, Session};

/// Subcommands of `brake`.
#[derive(Debug, Subcommand)]
pub(crate) enum BrakeCommand {
    /// Close a cluster's circuit breaker, so that the replicas it holds back are rescheduled.
    ///
    /// This confirms that the nodes missing from the cluster are gone, or that the whole cluster is gone if
    /// its leader does not respond. Autonomous replicas that still run there will run twice
    /// until contact is restored.
    Release {
        /// Name of the cluster.
        cluster: String,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
}

impl BrakeCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let Self::Release { cluster, output } = self;
        let cluster: ClusterName = parse_arg(cluster.strip_prefix("cluster/").unwrap_or(&cluster))?;
        let released = session.client()?.release_brake(&cluster)?;
        session.warn(&released.warnings)?;
        if let Some(as_yaml) = output.yaml() {
            return session.write_value(&released, as_yaml);
        }
        // `replicas` is set if the cluster's own brake was released.
        if let Some(replicas) = released.replicas {
            writeln!(
                session.stdout,
                "cluster/{cluster}: circuit breaker closed, {replicas} replicas are rescheduled"
            )?;
        }
        // A home has released its own brake, which means that it treats the whole cluster as lost.
        if released.home {
            let message =
                "counts as lost: its replicas may start elsewhere by the rules of their applications";
            writeln!(session.stdout, "cluster/{cluster} {message}")?;
        }
        Ok(())
    }
}
