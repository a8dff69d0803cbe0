//! Table rows for clusters.

use codeco_protocol::api::{ClusterStatus, ClusterView, ConditionStatus, ElectorateView};
use codeco_protocol::units::WallTime;

use super::numbers::age;
use super::{Cell, Column, Row, Tone};

/// Lists the voters by name, marking unresponsive voters and witnesses, which vote but never lead.
pub(crate) fn voters(electorate: &ElectorateView) -> String {
    let voters = electorate.voters.iter().map(|voter| {
        let role = if voter.witness { " (witness)" } else { "" };
        let state = if voter.answers { "" } else { " (unreachable)" };
        let cordon = if voter.cordoned { " (cordoned)" } else { "" };
        format!("{}{role}{state}{cordon}", voter.node)
    });
    voters.collect::<Vec<_>>().join(", ")
}

/// Formats a cluster's status and its true conditions, as in `Degraded,Braked`.
pub(crate) fn status(cluster: &ClusterView) -> String {
    let active = cluster.conditions.iter().filter(|condition| condition.status == ConditionStatus::True);
    let labels = std::iter::once(format!("{:?}", cluster.status)).chain(active.map(|c| c.kind.clone()));
    labels.collect::<Vec<_>>().join(",")
}

impl Row for ClusterView {
    const PATH: &'static str = "clusters";
    const COLUMNS: &'static [Column] = &[
        Column::new("NAME"),
        Column::new("STATUS"),
        Column::new("NODES"),
        Column::new("LEAD"),
        Column::new("TERM"),
        Column::new("CPU-FREE"),
        Column::new("MEMORY-FREE"),
        Column::new("REPLICAS"),
        // The age of this view. `--watch` ignores changes in a volatile column.
        Column::new("SEEN").volatile(),
        Column::wide("CPU"),
        Column::wide("MEMORY"),
        Column::wide("VOTERS"),
    ];

    fn cells(&self, _: WallTime) -> Vec<Cell> {
        let tone = match self.status {
            ClusterStatus::Ready => Tone::Good,
            ClusterStatus::Degraded => Tone::Busy,
            ClusterStatus::NoLead | ClusterStatus::Unknown => Tone::Bad,
        };
        let name_and_status = [Cell::new(&self.name), Cell::toned(status(self), tone)];
        // An agent may know a cluster by its name alone. Its figures are then unknown, not zero.
        if self.status == ClusterStatus::Unknown && self.nodes == 0 {
            let unknown = std::iter::repeat_with(|| Cell::new("-"));
            return name_and_status.into_iter().chain(unknown).take(Self::COLUMNS.len()).collect();
        }
        let figures = [
            Cell::new(format!("{}/{}", self.nodes_ready, self.nodes)),
            Cell::maybe(self.lead.as_ref()),
            Cell::new(self.term),
            Cell::new(self.free.cpu),
            Cell::new(self.free.memory),
            Cell::new(self.replicas),
            Cell::new(age(self.age_ms)),
            Cell::new(self.capacity.cpu),
            Cell::new(self.capacity.memory),
            Cell::maybe(self.electorate.as_ref().map(voters).as_ref()),
        ];
        name_and_status.into_iter().chain(figures).collect()
    }

    fn full_name(&self) -> Option<String> {
        Some(self.name.to_string())
    }

    fn matches_name(&self, name: &str) -> bool {
        self.name.as_str() == name
    }
}
