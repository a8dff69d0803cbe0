//! Warnings about values in rules and placement that are valid, but probably not meant.

use codeco_protocol::api::{CodecoApp, FleetRules, Quantity as _};
use codeco_protocol::units::{Bytes, Micros};
use serde_json::Value;

use super::unmatched::suggestion;

/// Least quota of memory that any container could live with.
const MEMORY_MIN: Bytes = Bytes(1 << 20);
/// Least `lostAfter` that an ordinary delay between clusters does not reach.
const LOST_AFTER_MIN: Micros = Micros::from_secs(1);
/// The first four fields of a schedule: their unit, and the number of their values.
const SCHEDULE_FIELDS: [(&str, u32); 4] = [("minutes", 60), ("hours", 24), ("days", 31), ("months", 12)];
/// The fields of the rules that name clusters, each with its list.
const CLUSTER_FIELDS: [(&str, &str); 3] =
    [("namespaces", "clusters"), ("clusters", "names"), ("clusters", "acceptHomes")];

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns warnings about tiny quotas, and about names that match none of the known `clusters`.
pub(super) fn slips_in_rules(rules: &FleetRules, clusters: &[&str]) -> Vec<String> {
    // The entries are private to the rules, but their form in a file is not.
    let written = serde_json::to_value(rules).unwrap_or_default();
    let mut warnings = Vec::new();
    for (index, entry) in items(&written["namespaces"]).enumerate() {
        let slip = entry["quota"]["memory"].as_str().and_then(memory_slip);
        warnings.extend(slip.map(|slip| format!("namespaces[{index}].quota.memory: {slip}")));
    }
    // A fleet usually gets its rules before its first cluster.
    if clusters.is_empty() {
        return warnings;
    }
    for (list, field) in CLUSTER_FIELDS {
        for (index, entry) in items(&written[list]).enumerate() {
            let patterns = items(&entry[field]).filter_map(Value::as_str);
            let slips = patterns.filter_map(|pattern| cluster_slip(pattern, clusters));
            warnings.extend(slips.map(|slip| format!("{list}[{index}].{field}: {slip}")));
        }
    }
    warnings
}

fn memory_slip(text: &str) -> Option<String> {
    let bytes = Bytes::parse_quantity(text).ok()?;
    let number = text.trim_end_matches(char::is_alphabetic).trim_end();
    (bytes.0 > 0 && bytes < MEMORY_MIN).then(|| format!("{text} is less than 1Mi; did you mean {number}Mi?"))
}

fn cluster_slip(pattern: &str, clusters: &[&str]) -> Option<String> {
    let is_matched = match pattern.strip_suffix('*') {
        Some(prefix) => clusters.iter().any(|name| name.starts_with(prefix)),
        None => clusters.contains(&pattern),
    };
    (!is_matched).then(|| {
        format!("no known cluster matches {pattern}{}", suggestion(pattern, clusters.iter().copied()))
    })
}

/// Returns warnings about the schedules and the `lostAfter` of an application's services.
pub(super) fn slips_in_placement(app: &CodecoApp) -> Vec<String> {
    let Some(placement) = &app.spec.placement else { return Vec::new() };
    let own = placement.services.iter().map(|(name, rules)| (format!("placement.services.{name}"), rules));
    let mut warnings = Vec::new();
    for (path, rules) in std::iter::once(("placement".to_owned(), &placement.all)).chain(own) {
        let slip = rules.schedule.as_deref().and_then(step_slip);
        warnings.extend(slip.map(|slip| format!("{path}.schedule: {slip}")));
        let slip = rules.lost_after.as_deref().and_then(lost_after_slip);
        warnings.extend(slip.map(|slip| format!("{path}.lostAfter: {slip}")));
    }
    warnings
}

/// A step begins anew with each pass of its field, as in a CronJob, so one beyond the field selects its first value.
fn step_slip(schedule: &str) -> Option<String> {
    schedule.split_whitespace().zip(SCHEDULE_FIELDS).find_map(|(field, (unit, count))| {
        let mut steps = field.split(',').filter_map(|part| part.split_once('/')?.1.parse::<u32>().ok());
        let step = steps.find(|step| *step > count)?;
        Some(format!(
            "a step of {step} {unit} acts like one of {count}, because the field has no more values; \
             use @every for a longer span"
        ))
    })
}

fn lost_after_slip(text: &str) -> Option<String> {
    let span = Micros::parse_quantity(text).ok()?;
    (span < LOST_AFTER_MIN)
        .then(|| format!("{text} is less than a second, so a brief delay can make a cluster count as lost"))
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::{API_VERSION, load_manifests};

    use super::*;

    fn of_rules(body: &str, clusters: &[&str]) -> Vec<String> {
        let text = format!("apiVersion: {API_VERSION}\nkind: FleetRules\n{body}");
        slips_in_rules(&FleetRules::parse(&text).unwrap(), clusters)
    }

    fn of_placement(placement: &str) -> Vec<String> {
        let text = format!(
            "{{apiVersion: {API_VERSION}, kind: CodecoApp, metadata: {{name: a}}, spec: {{placement: {{{placement}}}, \
             codecoapp-msspec: [{{serviceName: s, podspec: {{restartPolicy: Never, \
             containers: [{{name: c, image: i}}]}}}}]}}}}"
        );
        slips_in_placement(&load_manifests("a.yaml", &text).unwrap()[0])
    }

    #[test]
    fn rules_are_warned_of_clusters_that_a_fleet_with_clusters_lacks() {
        let body = "namespaces: [{names: [shop], clusters: ['hall-*', 'edge-*']}, {names: ['*']}]\n\
                    clusters: [{names: [edge1, edge-1], acceptHomes: [mill]}]";
        assert_eq!(
            of_rules(body, &["edge-1"]),
            [
                "namespaces[0].clusters: no known cluster matches hall-*",
                r#"clusters[0].names: no known cluster matches edge1; did you mean "edge-1"?"#,
                "clusters[0].acceptHomes: no known cluster matches mill",
            ]
        );
        assert_eq!(of_rules(body, &[]), [""; 0]);
    }

    #[test]
    fn quota_of_a_few_bytes_is_warned_of() {
        let warnings = |memory: &str| {
            of_rules(&format!("namespaces: [{{names: [a], quota: {{memory: '{memory}'}}}}]"), &[])
        };
        assert_eq!(warnings("16m"), ["namespaces[0].quota.memory: 16m is less than 1Mi; did you mean 16Mi?"]);
        assert_eq!(warnings("512").len(), 1);
        assert_eq!([warnings("16Mi"), warnings("0")].concat(), [""; 0]);
    }

    #[test]
    fn step_beyond_its_field_is_warned_of() {
        let warning = of_placement("schedule: '*/90 * * * *'").concat();
        assert!(
            warning.starts_with("placement.schedule: a step of 90 minutes acts like one of 60"),
            "{warning}"
        );
        assert!(step_slip("0 1,*/36 * * *").unwrap().starts_with("a step of 36 hours"));
        for schedule in ["*/60 */24 */31 */12 *", "*/15 * * * *", "@every 90m", "@daily"] {
            assert_eq!(step_slip(schedule), None, "{schedule}");
        }
    }

    #[test]
    fn lost_after_below_a_second_is_warned_of() {
        let warning = of_placement("services: {s: {lostAfter: 5ms}}").concat();
        assert!(
            warning.starts_with("placement.services.s.lostAfter: 5ms is less than a second"),
            "{warning}"
        );
        assert_eq!(of_placement("lostAfter: 1s"), [""; 0]);
    }
}
