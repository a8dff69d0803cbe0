//! `codeco graph`: sources, services, channels and places, and how they are joined.

use clap::{Args, ValueEnum};
use codeco_hub::fleet::Filter;
use codeco_protocol::api::NAMESPACE_DEFAULT;

use crate::failure::Failure;
use crate::object::parse_arg;
use crate::render::{TableOptions, graph};
use crate::session::Session;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum GraphFormat {
    /// One row for each relation.
    Table,
    /// For Graphviz, as in `codeco graph -o dot | dot -Tsvg > graph.svg`.
    Dot,
    /// Vertices and edges, as JSON.
    Json,
    /// The same as YAML.
    Yaml,
}

/// Arguments of `graph`.
#[derive(Debug, Args)]
pub(crate) struct GraphArgs {
    /// Namespace of the applications.
    #[arg(short = 'n', long, default_value = NAMESPACE_DEFAULT)]
    namespace: String,
    /// Draw the applications of all namespaces.
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Draw only this application.
    #[arg(long)]
    app: Option<String>,
    /// Draw only what is in this cluster.
    #[arg(long)]
    cluster: Option<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "table")]
    output: GraphFormat,
}

impl GraphArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let filter = Filter {
            namespace: (!self.all_namespaces).then(|| parse_arg(&self.namespace)).transpose()?,
            app: self.app.as_deref().map(parse_arg).transpose()?,
            cluster: self.cluster.as_deref().map(parse_arg).transpose()?,
            ..Filter::default()
        };
        let view = session.client()?.graph(&filter)?;
        session.warn(&view.warnings)?;
        let text = match self.output {
            GraphFormat::Json | GraphFormat::Yaml => {
                return session.write_value(&view, self.output == GraphFormat::Yaml);
            }
            GraphFormat::Dot => graph::dot(&view),
            GraphFormat::Table if view.vertices.is_empty() => {
                return Ok(writeln!(session.stderr, "No applications and no sources found.")?);
            }
            GraphFormat::Table => {
                let options =
                    TableOptions { wide: false, all_namespaces: self.all_namespaces, paint: session.paint };
                graph::table(&view).render(options)
            }
        };
        Ok(session.stdout.write_all(text.as_bytes())?)
    }
}
