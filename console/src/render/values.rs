//! The freshness, compliance and portability of services, and the compliance of a node.

use codeco_placement::sources::span_in_words;
use codeco_protocol::api::{
    ComplianceView, Freshness, Portability, ServiceCompliance, SourceFreshness, ValuesView,
};
use codeco_protocol::units::Micros;

use super::clean;

/// Maximum number of clusters that are named for one reason.
const CLUSTERS_NAMED_MAX: usize = 5;

/// Renders the section `Values` of an application.
pub(crate) fn of_services(services: &[ValuesView]) -> String {
    let mut lines = Vec::new();
    for view in services {
        lines.push(format!("{}:", view.service));
        lines.extend(view.freshness.iter().flat_map(freshness));
        lines.push(compliance(&view.compliance));
        lines.extend(view.portability.iter().flat_map(portability));
    }
    section("Values:", &lines)
}

/// Renders the section `Compliance` of a node.
pub(crate) fn of_node(view: &ComplianceView) -> String {
    let level = match (&view.level, &view.declared) {
        (Some(level), Some(declared)) if level != declared => format!("{level}, lowered from {declared}"),
        (Some(level), _) => level.clone(),
        (None, _) => "no level is declared".to_owned(),
    };
    let failed =
        view.failed.iter().map(|it| format!("fails {} (at most {}): {}", it.name, it.level, it.require));
    let passed = (!view.passed.is_empty()).then(|| format!("meets {}", view.passed.join(", ")));
    section(&format!("Compliance: {level}"), &failed.chain(passed).collect::<Vec<_>>())
}

fn section(title: &str, lines: &[String]) -> String {
    let body: String = lines.iter().map(|line| format!("  {}\n", clean(line))).collect();
    format!("\n{}\n{body}", clean(title))
}

fn freshness(value: &Freshness) -> Vec<String> {
    let first = match value.sources {
        0 => "  Freshness: no copy has a source".to_owned(),
        sources => format!("  Freshness: {} of {sources} sources fresh", value.fresh),
    };
    let others = value.others.iter().map(|it| format!("    {} on {}: {}", it.source, it.node, state_of(it)));
    std::iter::once(first).chain(others).collect()
}

fn state_of(source: &SourceFreshness) -> String {
    let words = |millis| span_in_words(Micros::from_millis(millis));
    match (source.last_data_age_ms, source.period_ms.zip(source.age_in_periods)) {
        (Some(age), Some((period, periods))) => {
            format!("last data {} ago, {periods:.0} periods of {}", words(age), words(period))
        }
        (Some(age), None) => format!("last data {} ago", words(age)),
        (None, _) => format!("{:?}", source.state).to_lowercase(),
    }
}

fn compliance(value: &ServiceCompliance) -> String {
    let ServiceCompliance { demanded, level, met, failed_rules } = value;
    let Some(level) = level else { return format!("  Compliance: {demanded} demanded, no copy runs") };
    let verdict = if *met { "met" } else { "not met" };
    let failed = match failed_rules.as_slice() {
        [] => String::new(),
        rules => format!("; failed rules: {}", rules.join(", ")),
    };
    format!("  Compliance: {demanded} demanded, {verdict}; the lowest level of its nodes is {level}{failed}")
}

fn portability(value: &Portability) -> Vec<String> {
    let Portability { clusters, able, unknown, bars } = value;
    let unknown = if *unknown > 0 { format!(", {unknown} unknown") } else { String::new() };
    let mut lines = vec![format!("  Portability: {able} of {clusters} clusters could run it{unknown}")];
    for bar in bars {
        let mut names: Vec<String> =
            bar.clusters.iter().take(CLUSTERS_NAMED_MAX).map(ToString::to_string).collect();
        let more = bar.clusters.len() - names.len();
        names.extend((more > 0).then(|| format!("and {more} more")));
        lines.push(format!("    {}: {}", names.join(", "), bar.reason));
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_of_a_service_are_shown_as_plain_text() {
        let stale = json!({
            "source": "press/7\u{1b}[2J", "node": "a/n", "state": "Stale",
            "lastDataAgeMs": 240_000, "periodMs": 10_000, "ageInPeriods": 24.0,
        });
        let view = json!({
            "service": "reader",
            "freshness": {"sources": 2, "fresh": 1, "others": [stale]},
            "compliance": {"demanded": "High", "level": "Low", "met": false, "failedRules": ["patched"]},
            "portability": {"clusters": 4, "able": 1, "unknown": 1, "bars": [{"reason": "no gpu", "clusters": ["b", "c"]}]},
        });
        let expected = "
Values:
  reader:
    Freshness: 1 of 2 sources fresh
      press/7 [2J on a/n: last data 4 min ago, 24 periods of 10 s
    Compliance: High demanded, not met; the lowest level of its nodes is Low; failed rules: patched
    Portability: 1 of 4 clusters could run it, 1 unknown
      b, c: no gpu
";
        assert_eq!(of_services(&[serde_json::from_value(view).unwrap()]), expected);
    }
}
