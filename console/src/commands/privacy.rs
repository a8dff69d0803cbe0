//! `codeco privacy`: the private clusters, and what leaves them.

use clap::Args;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{ClusterPrivacy, PrivacyView, TopicView};
use codeco_protocol::ids::NodeName;
use codeco_protocol::privacy::Fate;

use crate::failure::Failure;
use crate::object::parse_arg;
use crate::render::{Cell, Column, Table, TableOptions};
use crate::session::{Output, Session};

/// Arguments of `privacy`.
#[derive(Debug, Args)]
pub(crate) struct PrivacyArgs {
    /// Show only this cluster.
    #[arg(long)]
    cluster: Option<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl PrivacyArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let filter =
            Filter { cluster: self.cluster.as_deref().map(parse_arg).transpose()?, ..Filter::default() };
        let view = session.client()?.privacy(&filter)?;
        session.warn(&view.warnings)?;
        if let Some(cluster) = self.cluster.filter(|_| view.clusters.is_empty()) {
            return Err(Failure::not_found(format!("cluster/{cluster}")).next("codeco get clusters"));
        }
        match self.output.yaml() {
            Some(as_yaml) => session.write_value(&view, as_yaml),
            None => Ok(write!(session.stdout, "{}", render(&view))?),
        }
    }
}

fn render(view: &PrivacyView) -> String {
    const CLUSTERS: &[Column] = &[Column::new("CLUSTER"), Column::new("PRIVATE"), Column::new("EXCEPT-ON")];
    const TOPICS: &[Column] = &[Column::new("TOPIC"), Column::new("IF-PRIVATE"), Column::new("CONTENT")];
    let clusters = Table { columns: CLUSTERS, rows: view.clusters.iter().map(cluster_row).collect() };
    let topics = Table { columns: TOPICS, rows: view.topics.iter().map(topic_row).collect() };
    [clusters, topics].map(|table| table.render(TableOptions::default())).join("\n")
}

fn cluster_row(privacy: &ClusterPrivacy) -> Vec<Cell> {
    let setting = match (privacy.by_site, privacy.by_rules) {
        (true, true) => "by its own setting and the rules",
        (true, false) => "by its own setting",
        (false, true) => "by the rules",
        (false, false) => "no",
    };
    let open: Vec<&str> = privacy.open_nodes.iter().map(NodeName::as_str).collect();
    let open = (!open.is_empty()).then(|| open.join(","));
    vec![Cell::new(&privacy.cluster), Cell::new(setting), Cell::maybe(open.as_ref())]
}

fn topic_row(topic: &TopicView) -> Vec<Cell> {
    let fate = match topic.fate {
        Fate::Leaves => "leaves",
        Fate::Reduced => "leaves in part",
        Fate::Masked => "leaves masked",
        Fate::Stays => "stays",
    };
    vec![Cell::new(&topic.name), Cell::new(fate), Cell::new(&topic.content)]
}
