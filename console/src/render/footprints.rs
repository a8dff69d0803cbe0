//! Renders the expected power and carbon of decisions, and compares them with the choices of `Latency`.

use std::collections::BTreeMap;

use codeco_protocol::api::{DecisionView, Footprint};

use super::numbers::measure;

/// Formats an expected power and carbon: `40 W, 12.8 g/h`.
pub(super) fn footprint(footprint: &Footprint) -> String {
    let carbon = footprint.grams_per_hour.map_or_default(|grams| format!(", {}", measure(grams, "g/h")));
    format!("{}{carbon}", measure(footprint.watts, "W"))
}

/// Formats how far `ours` is below `other`: `5 W more and 8 g/h less than`, or `as much as`.
fn difference(ours: &Footprint, other: &Footprint) -> String {
    let text = |saved: f64, unit| {
        let amount = Some(measure(saved.abs(), unit)).filter(|amount| *amount != measure(0.0, unit))?;
        Some(format!("{amount} {}", if saved < 0.0 { "more" } else { "less" }))
    };
    let grams =
        other.grams_per_hour.zip(ours.grams_per_hour).and_then(|(other, ours)| text(other - ours, "g/h"));
    let differences: Vec<String> = text(other.watts - ours.watts, "W").into_iter().chain(grams).collect();
    if differences.is_empty() {
        "as much as".to_owned()
    } else {
        format!("{} than", differences.join(" and "))
    }
}

fn both_of(decision: &DecisionView) -> Option<(&Footprint, &Footprint)> {
    decision.footprint.as_ref().zip(decision.footprint_of_latency.as_ref())
}

/// Compares the chosen candidate with the one that the profile `Latency` would have chosen.
pub(super) fn saving(decision: &DecisionView) -> Option<String> {
    let (ours, other) = both_of(decision)?;
    Some(if ours.candidate == other.candidate {
        "the same choice, so nothing is saved".to_owned()
    } else {
        format!("{} in {} ({})", difference(ours, other), other.candidate, footprint(other))
    })
}

/// Sums the footprints. The carbon is unknown if that of one is.
fn sum<'a>(footprints: impl Iterator<Item = &'a Footprint> + Clone) -> Footprint {
    Footprint {
        candidate: String::new(),
        watts: footprints.clone().map(|it| it.watts).sum(),
        grams_per_hour: footprints.map(|it| it.grams_per_hour).sum(),
    }
}

/// Renders one line with the saving of all replicas. Each replica's choice of cluster must come before its choice
/// of node, which counts only where `Latency` would have taken the same cluster.
pub(super) fn summary(decisions: &[DecisionView]) -> Option<String> {
    let mut by_replica = BTreeMap::<_, (Footprint, Footprint)>::new();
    for (decision, (ours, other)) in decisions.iter().filter_map(|it| Some((it, both_of(it)?))) {
        let entry = by_replica.entry((&decision.service, decision.index));
        let (first, first_other) = entry.or_insert_with(|| (ours.clone(), other.clone()));
        if first.candidate == first_other.candidate && first.watts > 0.0 {
            // Both nodes are in one cluster, so their carbon goes with their power.
            let grams_per_watt = first.grams_per_hour.map(|grams| grams / first.watts);
            [*first, *first_other] = [ours, other].map(|it| Footprint {
                grams_per_hour: grams_per_watt.map(|rate| rate * it.watts),
                ..it.clone()
            });
        }
    }
    let (ours, other) = (sum(by_replica.values().map(|it| &it.0)), sum(by_replica.values().map(|it| &it.1)));
    let replicas = if by_replica.len() == 1 { "replica" } else { "replicas" };
    (!by_replica.is_empty()).then(|| {
        let (count, expected, saved) = (by_replica.len(), footprint(&ours), difference(&ours, &other));
        format!("\nexpected for {count} {replicas}: {expected}; {saved} with the profile Latency\n")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fleet::{cluster_decision, node_decision};

    fn choosing(decision: DecisionView, index: u32, both: [(&str, f64, Option<f64>); 2]) -> DecisionView {
        let [footprint, footprint_of_latency] = both.map(|(candidate, watts, grams_per_hour)| {
            Some(Footprint { candidate: candidate.to_owned(), watts, grams_per_hour })
        });
        DecisionView { index, footprint, footprint_of_latency, ..decision }
    }

    #[test]
    fn choice_of_node_counts_only_within_the_cluster_of_latency() {
        let of_nodes = |index| choosing(node_decision(), index, [("n1", 20.0, None), ("n2", 30.0, None)]);
        let decisions = [
            choosing(cluster_decision(), 0, [("clean", 20.0, Some(2.0)), ("near", 15.0, Some(9.0))]),
            of_nodes(0),
            choosing(cluster_decision(), 1, [("clean", 20.0, Some(2.0)); 2]),
            of_nodes(1),
        ];
        assert_eq!(
            summary(&decisions).unwrap().trim(),
            "expected for 2 replicas: 40 W, 4 g/h; 5 W less and 8 g/h less than with the profile Latency"
        );
        assert_eq!(summary(&[cluster_decision()]), None);
    }

    #[test]
    fn equal_figures_are_not_called_a_saving() {
        let beside =
            |other| saving(&choosing(cluster_decision(), 0, [("a", 20.0, Some(2.0)), other])).unwrap();
        assert_eq!(beside(("b", 20.0, Some(9.0))), "7 g/h less than in b (20 W, 9 g/h)");
        assert_eq!(beside(("b", 20.0, Some(2.0))), "as much as in b (20 W, 2 g/h)");
    }
}
