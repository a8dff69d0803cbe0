//! Table rows for load forecast models. The loss is a model's forecast error, and a baseline is a simple
//! forecast that it is compared with.

use codeco_protocol::api::{ModelState, ModelView};
use codeco_protocol::units::{Micros, WallTime};

use super::numbers::{score, since};
use super::{Cell, Column, Row, Tone};

impl Row for ModelView {
    const PATH: &'static str = "models";
    const COLUMNS: &'static [Column] = &[
        Column::new("PLACE"),
        Column::new("MODEL"),
        Column::new("STATE"),
        Column::new("SINCE").volatile(),
        Column::new("LOSS"),
        Column::new("BEST-BASELINE"),
        // The number of forecasts that could be compared with the actual load.
        Column::new("ROUNDS"),
        Column::new("WHY"),
        // The share of loads at or below their forecast 95th percentile.
        Column::wide("COVERAGE"),
        Column::wide("TRAINED-ON"),
        // The version of a newer model that is evaluated alongside.
        Column::wide("TRIAL"),
    ];

    fn cells(&self, now: WallTime) -> Vec<Cell> {
        // A `Shadow` model is evaluated but does not affect placement. A `Learner` row is about the hub that
        // trains.
        let tone = match self.state {
            ModelState::Active => Tone::Good,
            ModelState::Shadow => Tone::Busy,
            ModelState::Off | ModelState::NoModel | ModelState::Learner => Tone::Plain,
        };
        // Version 0 means that there is no model yet.
        let versioned_name = match self.version {
            0 => self.model.clone(),
            version => format!("{}/{version}", self.model),
        };
        let best = self.best_baseline().map(|best| format!("{} {}", best.name, score(best.loss)));
        // A window is a stretch of one node's load history, and `step_ms` is the time between its values.
        let training_data = self.windows.zip(self.nodes).map(|(windows, nodes)| {
            let step = self.step_ms.map_or_default(|ms| format!(", {}", Micros::from_millis(ms.into())));
            format!("{windows} windows of {nodes} nodes{step}")
        });
        vec![
            Cell::new(&self.place),
            Cell::new(versioned_name),
            Cell::toned(format!("{:?}", self.state), tone),
            // A time of 0 stands for no value.
            Cell::maybe((self.since.0 > 0).then(|| since(self.since, now)).as_ref()),
            Cell::maybe(self.loss().map(score).as_ref()),
            Cell::maybe(best.as_ref()),
            Cell::maybe(self.rounds.as_ref()),
            Cell::new(&self.reason),
            Cell::maybe(self.coverage.map(|share| format!("{:.1} %", share * 100.0)).as_ref()),
            Cell::maybe(training_data.as_ref()),
            Cell::maybe(self.trial.as_ref()),
        ]
    }

    fn matches_name(&self, name: &str) -> bool {
        self.place == name
    }
}
