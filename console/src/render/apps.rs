//! Table rows for applications. `--watch` ignores changes in a volatile column.

use codeco_protocol::api::{AppHealth, AppPhase, AppView};
use codeco_protocol::units::WallTime;

use super::numbers::since;
use super::{Cell, Column, Row, Tone, Workload};

pub(crate) fn health_tone(app: &AppView) -> Tone {
    match (app.health, app.phase) {
        (Some(AppHealth::Well), _) | (None, AppPhase::Running) => Tone::Good,
        (Some(AppHealth::Short | AppHealth::Failed), _) | (None, AppPhase::Degraded) => Tone::Bad,
        _ => Tone::Busy,
    }
}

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
        // The most serious problem. It comes last, so that the released columns keep their positions.
        Column::new("REASON"),
    ];

    fn cells(&self, now: WallTime) -> Vec<Cell> {
        let clusters: Vec<&str> =
            self.clusters.iter().map(codeco_protocol::ids::ClusterName::as_str).collect();
        let generation = if self.generation == self.observed_generation {
            self.generation.to_string()
        } else {
            format!("{} ({} acted on)", self.generation, self.observed_generation)
        };
        let (ready, wanted) = self.ready_of_wanted();
        vec![
            Cell::new(&self.namespace),
            Cell::new(&self.name),
            Cell::toned(self.status(), health_tone(self)),
            Cell::new(format!("{ready}/{wanted}")),
            Cell::new(clusters.join(",")),
            Cell::new(self.profile),
            Cell::new(since(self.created_at, now)),
            Cell::new(generation),
            Cell::new(self.durable_on),
            Cell::new(&self.energy),
            Cell::new(self.uid),
            Cell::maybe(self.problems.first().map(|problem| &problem.reason)),
        ]
    }

    fn matches_name(&self, name: &str) -> bool {
        self.name.as_str() == name
    }

    fn sort(rows: &mut [Self]) {
        rows.sort_by(|a, b| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
    }

    fn workload(&self) -> Option<Workload> {
        Some((self.namespace.clone(), self.name.clone(), None))
    }

    fn full_name(&self) -> Option<String> {
        Some(self.name.to_string())
    }
}
