use codeco_protocol::api::PlaceFigures;

use super::*;

/// Returns a candidate whose parts have the weight 1, and their raw values as contributions.
fn node(name: &str, (cpu_share, memory_share): (f32, f32), parts: &[(&str, f64, &str)]) -> Candidate {
    let parts: Vec<_> =
        parts.iter().map(|(name, raw, unit)| ScorePart::new(name, (*raw, unit), *raw, 1.0)).collect();
    Candidate {
        name: format!("edge-1/{name}"),
        total: Some(parts.iter().map(|part| part.contribution).sum()),
        parts,
        figures: Some(PlaceFigures { cpu_share, memory_share, ..PlaceFigures::default() }),
        ..Candidate::default()
    }
}

fn lead(better: &Candidate, worse: &Candidate) -> String {
    advantage(better, worse, DecisionLevel::Node)
}

#[test]
fn advantage_quotes_the_values_of_the_weightiest_part() {
    let better = node("a", (0.62, 0.1), &[("load", 0.1, "cores"), ("energy", 0.3, "W")]);
    let hungry = node("b", (0.63, 0.1), &[("load", 0.11, "cores"), ("energy", 0.4, "W")]);
    assert_eq!(lead(&better, &hungry), "lower estimated power (0.3 W; b: 0.4 W)");
    let full = node("b", (0.8, 0.1), &[("load", 0.9, "cores"), ("energy", 0.4, "W")]);
    assert_eq!(lead(&better, &full), "lower load (62 % of CPU reserved; b: 80 %)");
    assert_eq!(
        drawbacks(&full, &better),
        ["load: 80 % of CPU reserved, versus 62 %", "power: 0.4 W, versus 0.3 W"]
    );
}

#[test]
fn load_quotes_the_same_resource_for_both_nodes() {
    let better = node("a", (0.5, 0.2), &[("load", 0.0, "cores"), ("room", 0.1, "cores")]);
    let worse = node("b", (0.4, 0.7), &[("load", 0.0, "cores"), ("room", 0.3, "cores")]);
    assert_eq!(lead(&better, &worse), "lower load (20 % of memory reserved; b: 70 %)");
}

#[test]
fn values_that_show_no_lead_are_not_quoted() {
    let better = node("a", (0.5, 0.5), &[("energy", 2.0, "W")]);
    assert_eq!(
        lead(&better, &node("b", (0.5, 0.5), &[("energy", 2.0001, "W")])),
        "a slightly better score than b for power"
    );
    assert_eq!(
        lead(&better, &node("b", (0.5, 0.5), &[("energy", 2.0, "W")])),
        "the same score as b, and the earlier name"
    );
}

#[test]
fn assumed_value_is_called_unknown() {
    let mut worse = node("b", (0.5, 0.5), &[("energy", 9.0, "W")]);
    worse.parts[0].note = "unknown: the worst known value, or the limit, is assumed".to_owned();
    assert_eq!(
        lead(&node("a", (0.5, 0.5), &[("energy", 2.0, "W")]), &worse),
        "lower estimated power (2 W; b: unknown power)"
    );
}

#[test]
fn every_part_gets_a_label_and_a_text() {
    let mut nodes =
        [node("a", (0.62, 0.1), &[("energy", 0.3, "W"), ("load", 1.0, "cores"), ("new", 7.0, "kg")])];
    describe_parts(&mut nodes);
    let words: Vec<_> =
        nodes[0].parts.iter().map(|part| (part.label.as_deref(), part.text.as_deref())).collect();
    let expected = [("power", "0.3 W"), ("load", "62 % of CPU reserved"), ("new", "7 kg")];
    assert_eq!(words, expected.map(|(label, text)| (Some(label), Some(text))));
}

#[test]
fn tally_of_a_refused_bid_counts_nodes_in_words() {
    assert_eq!(
        with_counted_nodes("12× no gpu; 1× node is cordoned"),
        "no gpu (12 nodes); node is cordoned (1 node)"
    );
    assert_eq!(
        with_counted_nodes("declined a moment ago: 2× no gpu"),
        "declined a moment ago: no gpu (2 nodes)"
    );
    assert_eq!(with_counted_nodes("a × b; c"), "a × b; c");
}
