//! Table rows for applications. `--watch` ignores changes in a volatile column.

use codeco_protocol::api::{AppPhase, AppView};
use codeco_protocol::units::WallTime;

use super::numbers::since;
use super::{Cell, Column, Row, Tone};

impl Row for AppView {
    const PATH: &'static str = "apps";
    const COLUMNS: &'static [Column] = &[
        Column::namespace(),
        Column::new("NAME"),
        Column::new("STATUS"),
        Column::new("READY"),
        Column::new("CLUSTERS"),
        Column::new("PROFILE"),
        Column::new("AGE").volatile(),
        // The version number of the specification.
        Column::wide("GENERATION"),
        // The number of members that have stored the specification.
        Column::wide("DURABLE-ON"),
        Column::wide("ENERGY").volatile(),
        Column::wide("UID"),
    ];

    fn cells(&self, now: WallTime) -> Vec<Cell> {
        let clusters: Vec<&str> =
            self.clusters.iter().map(codeco_protocol::ids::ClusterName::as_str).collect();
        let tone = match self.phase {
            AppPhase::Running => Tone::Good,
            AppPhase::Pending | AppPhase::Placing | AppPhase::Deleting => Tone::Busy,
            AppPhase::Degraded => Tone::Bad,
        };
        let generation = if self.generation == self.observed_generation {
            self.generation.to_string()
        } else {
            format!("{} ({} acted on)", self.generation, self.observed_generation)
        };
        let (ready, wanted) = self.ready_of_wanted();
        vec![
            Cell::new(&self.namespace),
            Cell::new(&self.name),
            Cell::toned(self.status(), tone),
            Cell::new(format!("{ready}/{wanted}")),
            Cell::new(clusters.join(",")),
            Cell::new(self.profile),
            Cell::new(since(self.created_at, now)),
            Cell::new(generation),
            Cell::new(self.durable_on),
            Cell::new(&self.energy),
            Cell::new(self.uid),
        ]
    }

    fn matches_name(&self, name: &str) -> bool {
        self.name.as_str() == name
    }
}
