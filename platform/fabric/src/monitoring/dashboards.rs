//! Generates the dashboards in `deploy/monitoring/dashboards` from the catalog: one panel for each metric.

use serde_json::{Value, json};

use crate::process::{MetricKind, MetricSpec, catalog};

/// Each dashboard with the parts of names that belong to it. A metric goes to the first that fits.
const DASHBOARDS: [(&str, &[&str]); 4] = [
    ("energy", &["energy", "carbon", "power"]),
    ("channels", &["channel", "relay", "links"]),
    ("fleet", &["cluster_", "app_", "replica_", "node_", "usage_", "addon_"]),
    ("members", &[""]),
];
/// Grafana's units by a part of the name: for a gauge, and for the rate of a counter.
const UNITS: [(&str, &str, &str); 7] = [
    ("timestamp", "dateTimeFromNow", ""),
    ("_bytes", "bytes", "Bps"),
    ("_seconds", "s", ""),
    ("_watts", "watt", ""),
    ("_joules", "", "watt"),
    ("_ratio", "percentunit", ""),
    ("_grams", "none", "suffix:g/s"),
];

fn query(metric: &MetricSpec, labels: &[&str]) -> String {
    let selected = format!(r#"{}{{fleet=~"$fleet", cluster=~"$cluster"}}"#, metric.exported_name());
    let by = format!("by ({})", labels.join(", "));
    // Hubs and leads report the same things, which must not be summed.
    let is_reported_twice = metric.exporters.contains("hubs")
        || metric.exporters.contains("leads")
        || metric.exporters == "homes";
    match metric.kind {
        MetricKind::Counter => format!("sum {by} (rate({selected}[$__rate_interval]))"),
        // Grafana expects times in milliseconds.
        MetricKind::Gauge if metric.name.starts_with("app_last_") => format!("1000 * max {by} ({selected})"),
        MetricKind::Gauge if metric.name.contains("timestamp") => format!("1000 * min {by} ({selected})"),
        MetricKind::Gauge if metric.name.ends_with("_ratio") => format!("avg {by} ({selected})"),
        MetricKind::Gauge
            if is_reported_twice
                || metric.name.contains("intensity")
                || metric.name.ends_with("_seconds") =>
        {
            format!("max {by} ({selected})")
        }
        MetricKind::Gauge => format!("sum {by} ({selected})"),
    }
}

fn panel(index: usize, metric: &MetricSpec) -> Value {
    let own = metric.labels.iter().copied().filter(|label| *label != "cluster");
    let labels: Vec<&str> = ["fleet", "cluster"].into_iter().chain(own).collect();
    let legend: Vec<String> = labels[1..].iter().map(|label| format!("{{{{{label}}}}}")).collect();
    let (_, of_gauge, of_rate) =
        UNITS.into_iter().find(|(part, ..)| metric.name.contains(part)).unwrap_or(("", "short", "ops"));
    let is_rate = metric.kind == MetricKind::Counter;
    json!({
        "id": index + 1,
        "type": "timeseries",
        "title": metric.name.replace('_', " ") + if is_rate { " per second" } else { "" },
        "description": metric.help,
        "datasource": { "type": "prometheus", "uid": "${datasource}" },
        "gridPos": { "x": index % 3 * 8, "y": index / 3 * 8, "w": 8, "h": 8 },
        "fieldConfig": { "defaults": { "unit": if is_rate { of_rate } else { of_gauge } }, "overrides": [] },
        "targets": [{ "refId": "A", "expr": query(metric, &labels), "legendFormat": legend.join(" ") }],
    })
}

/// Returns a dashboard with one panel on each line, so that a change is easy to read.
fn dashboard(name: &str) -> String {
    let owner = |metric: &MetricSpec| {
        DASHBOARDS.iter().find(|(_, parts)| parts.iter().any(|part| metric.name.contains(part)))
    };
    let metrics = catalog::ALL.iter().filter(|metric| owner(metric).is_some_and(|(owner, _)| *owner == name));
    let panels: Vec<String> =
        metrics.enumerate().map(|(index, metric)| panel(index, metric).to_string()).collect();
    let variable = |label: &str| {
        json!({
            "name": label, "type": "query", "query": format!("label_values(codeco_cluster_nodes, {label})"),
            "datasource": { "type": "prometheus", "uid": "${datasource}" },
            "refresh": 2, "multi": true, "includeAll": true, "allValue": ".*",
            "current": { "text": "All", "value": "$__all" },
        })
    };
    let source = json!({ "name": "datasource", "type": "datasource", "query": "prometheus" });
    let head = json!({
        "uid": format!("codeco-{name}"), "title": format!("CODECO {name}"), "tags": ["codeco"], "schemaVersion": 39,
        "time": { "from": "now-6h", "to": "now" },
        "templating": { "list": [source, variable("fleet"), variable("cluster")] },
    });
    let head = head.to_string();
    format!("{},\n\"panels\":[\n{}\n]}}\n", &head[..head.len() - 1], panels.join(",\n"))
}

#[test]
fn dashboard_page_files_have_the_metrics_of_today() {
    for (name, _) in DASHBOARDS {
        let path = format!("{}/../../deploy/monitoring/dashboards/{name}.json", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("CODECO_WRITE_DOCS").is_some() {
            std::fs::write(&path, dashboard(name)).unwrap();
        }
        let renew = "CODECO_WRITE_DOCS=1 cargo test --lib _page_";
        assert_eq!(std::fs::read_to_string(&path).unwrap(), dashboard(name), "write it anew: {renew}");
    }
}
