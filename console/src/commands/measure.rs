//! `codeco measure`: the round trip and the bandwidth between two nodes.

use clap::Args;
use codeco_hub::api::MeasureRequest;

use crate::failure::Failure;
use crate::render::{self, TableOptions};
use crate::session::{Output, Session};

/// Arguments of `measure`.
#[derive(Debug, Args)]
pub(crate) struct MeasureArgs {
    /// The node that measures.
    #[arg(value_name = "[CLUSTER/]NODE")]
    from: String,
    /// The other node.
    #[arg(value_name = "[CLUSTER/]NODE")]
    to: String,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl MeasureArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let view = session.client()?.measure(&MeasureRequest { from: self.from, to: self.to })?;
        if let Some(as_yaml) = self.output.yaml() {
            return session.write_value(&view, as_yaml);
        }
        let options = TableOptions { wide: false, all_namespaces: false, paint: session.paint };
        Ok(session.stdout.write_all(render::bandwidth(&view).render(options).as_bytes())?)
    }
}
