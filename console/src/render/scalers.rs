//! Table rows and sentences for scalers.

use std::fmt::Write as _;

use codeco_protocol::api::{List, ScalerView};
use codeco_protocol::units::WallTime;

use super::numbers::{age, measure, number};
use super::traffic::scaled;
use super::{Cell, Column, Row, Tone, clean};

/// Formats a load in the unit of its signal.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn amount(signal: &str, load: Option<f64>) -> String {
    let Some(load) = load else { return "unknown".to_owned() };
    match signal {
        "cpu" => measure(load, "cores"),
        "memory" => codeco_protocol::units::Bytes(load as u64).to_string(),
        "traffic" => scaled(load, "bit/s"),
        _ => number(load),
    }
}

fn load(view: &ScalerView) -> String {
    if view.private { "private".to_owned() } else { amount(&view.signal, view.load) }
}

/// Renders each scaler's number with its reason, and then the figures behind it; nothing if there is no scaler.
pub(crate) fn explained(list: &List<ScalerView>) -> String {
    let mut text = String::new();
    for view in &list.items {
        let _ = writeln!(text, "  {} in {}: {}", view.service, view.cluster, clean(&view.sentence()));
        if let Some(problem) = &view.problem {
            let _ = writeln!(text, "    {:?}: {}", problem.reason, clean(&problem.message));
        }
        let _ = writeln!(
            text,
            "    {} ready, of {} to {}; the load by {} is {}, and a replica is to have {} % of {}",
            view.ready,
            view.limits.min,
            view.limits.max,
            clean(&view.signal),
            load(view),
            view.target_percent,
            amount(&view.signal, view.per_replica),
        );
    }
    text.extend(list.warnings.iter().map(|warning| format!("  {}\n", clean(warning))));
    if text.is_empty() { text } else { format!("\nScaling:\n{text}") }
}

impl Row for ScalerView {
    const PATH: &'static str = "scalers";
    const COLUMNS: &'static [Column] = &[
        Column::namespace(),
        Column::new("SERVICE"),
        Column::new("CLUSTER"),
        Column::new("READY"),
        Column::new("LIMITS"),
        Column::new("SIGNAL"),
        Column::new("LOAD").volatile(),
        Column::wide("PER-REPLICA"),
        Column::wide("TARGET"),
        Column::wide("MODE"),
        Column::wide("START"),
        Column::wide("RULE"),
        Column::new("REASON"),
    ];

    fn cells(&self, _: WallTime) -> Vec<Cell> {
        let tone = match &self.problem {
            Some(_) => Tone::Bad,
            None if self.ready < self.replicas => Tone::Busy,
            None => Tone::Good,
        };
        let problem =
            self.problem.as_ref().map(|problem| format!("{:?}: {}", problem.reason, problem.message));
        vec![
            Cell::new(&self.namespace),
            Cell::new(format!("{}/{}", self.app, self.service)),
            Cell::new(&self.cluster),
            Cell::toned(format!("{}/{}", self.ready, self.replicas), tone),
            Cell::new(format!("{}-{}", self.limits.min, self.limits.max)),
            Cell::new(&self.signal),
            Cell::new(load(self)),
            Cell::new(amount(&self.signal, self.per_replica)),
            Cell::new(format!("{}%", self.target_percent)),
            Cell::new(&self.mode),
            Cell::new(self.start_ms.map_or_else(|| "unknown".to_owned(), age)),
            Cell::new(self.rule.as_deref().unwrap_or_default()),
            Cell::new(problem.as_ref().unwrap_or(&self.reason)),
        ]
    }

    /// Matches `app`, `service` or `app/service`.
    fn matches_name(&self, name: &str) -> bool {
        [self.app.as_str(), self.service.as_str(), &format!("{}/{}", self.app, self.service)].contains(&name)
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::ScalingFault;

    use super::*;

    #[test]
    fn explanation_has_the_number_its_reason_a_problem_and_the_figures() {
        let problem = Some(ScalingFault::NoRoom.because("no node has capacity for origin-8"));
        let list = List::new("Scaler", vec![ScalerView { problem, ..crate::tests::fleet::scaler() }]);
        let expected = "
Scaling:
  origin in edge-1: 9 replicas: load rises at this time on weekdays, and a start takes 4 min
    NoRoom: no node has capacity for origin-8
    4 ready, of 1 to 20; the load by traffic is 61 Mbit/s, and a replica is to have 80 % of 20 Mbit/s
";
        assert_eq!(explained(&list), expected);
        assert_eq!(explained(&List::new("Scaler", Vec::new())), "");
    }
}
