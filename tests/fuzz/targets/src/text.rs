//! Fuzz targets for text that users write.

/// Parses, checks and resolves manifests.
pub(crate) mod manifest {
    use codeco_protocol::api::{API_VERSION, Documents, FILE_ERRORS_MAX, load_manifests, load_single};

    use crate::samples;

    pub(crate) fn run(data: &[u8]) {
        let text = String::from_utf8_lossy(data);
        let _ = load_single::<serde_json::Value>(&text);
        let submission = Documents::load("app.yaml", &text).and_then(Documents::into_submission);
        for class in submission.map_or_default(|submission| submission.classes) {
            // Members read a class from the JSON that a hub has signed.
            let signed = serde_json::to_string(&class).unwrap_or_default();
            assert_eq!(serde_json::from_str(&signed).ok(), Some(class), "{signed}");
        }
        let Ok(apps) = load_manifests("app.yaml", &text).inspect_err(|errors| {
            assert!((1..=FILE_ERRORS_MAX).contains(&errors.len()), "a bounded list of errors");
        }) else {
            return;
        };
        for app in &apps {
            let _ = app.check();
            let Ok(resolved) = app.resolve(1) else { continue };
            drop(resolved);
            // A manifest that is printed must parse again to the same value.
            let printed = serde_json::to_string(app).unwrap_or_default();
            let again = load_manifests("app.json", &printed);
            assert_eq!(again.as_deref().ok(), Some(std::slice::from_ref(app)), "{printed}");
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let class = |spec: &str| {
            format!(
                "{{apiVersion: {API_VERSION}, kind: SourceClass, metadata: {{name: a}}, spec: {{{spec}}}}}"
            )
        };
        let specs = [
            "usb: {vendor: '0x046D', class: 0e}, nodes: 'a in (b)', period: 1s, namespaces: [a*]",
            "mqtt: {broker: '[::1]:1883', topic: 'a/+/#', credentials: c}, attributes: {a: b}",
            "probe: {prometheus: {url: 'https://p:9090/a', query: up}}, staleAfter: 1min, residency: [eu]",
        ];
        [samples::manifests(), specs.map(|spec| class(spec).into_bytes()).into()].concat()
    }
}

/// Parses quantities, times and selectors.
pub(crate) mod texts {
    use codeco_protocol::api::{Quantity, Selector, parse_count, parse_rfc3339, rfc3339};
    use codeco_protocol::demands::Level;
    use codeco_protocol::gossip::Prefix;
    use codeco_protocol::units::{BitsPerSecond, Bytes, Micros, MilliCpu};

    pub(crate) fn run(data: &[u8]) {
        let text = String::from_utf8_lossy(data);
        let _ = (MilliCpu::parse_quantity(&text), Bytes::parse_quantity(&text), parse_count(&text));
        let _ = (BitsPerSecond::parse_quantity(&text), Micros::parse_quantity(&text));
        let _ = text.parse::<Level>();
        if let Some(prefix) = Prefix::parse(&text) {
            assert_eq!(Prefix::parse(&prefix.to_string()), Some(prefix));
        }
        let _ = codeco_fabric::http::headers::parse(&text);
        let _ = codeco_protocol::span::hours::<u32>(&text);
        let _ = text.parse::<codeco_protocol::schedule::WrittenSchedule>();
        if let Some(at) = parse_rfc3339(&text) {
            let _ = rfc3339(at);
        }
        if let Ok(selector) = text.parse::<Selector>() {
            let _ = selector.matches(|_| None);
            let _ = selector.matches(|key| (key.len() % 2 == 0).then_some("a"));
            let shown = selector.to_string();
            assert_eq!(shown.parse::<Selector>(), Ok(selector), "shown as {shown:?}");
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        [
            "500m",
            "2",
            "128Mi",
            "1e6",
            "10e-3",
            "250ms",
            "@every 1d12h",
            "*/5 1-3 ? jan mon/2",
            "10s",
            "1.5Gi",
            "0.1",
            "5M",
            "Good",
            "10.42.1.0/24",
            "fd00::/64",
            "# a tenant\nX-Scope-OrgID: a|b\n",
            "-1",
            "1e-18",
            "99999999999999999999",
            "2026-11-25T17:00:00.5Z",
            "zone=a,tier!=test,disk in (ssd,nvme),!old",
            "a notin (b,c),d==e,f",
        ]
        .map(|text| text.as_bytes().to_vec())
        .to_vec()
    }
}

/// Parses the feature files and the JSON files of a node's folder.
pub(crate) mod features {
    use std::path::Path;

    use codeco_actors::mdm::features::{FeatureFile, read_records};
    use codeco_protocol::units::WallTime;

    pub(crate) fn run(data: &[u8]) {
        let text = String::from_utf8_lossy(data);
        for key in FeatureFile::parse(&text).labels(WallTime(0)).keys() {
            assert!(key.contains('/') && !key.starts_with("topology.kubernetes.io/"), "{key}");
        }
        for record in read_records(&text, Path::new("/dev"), |_| false).unwrap_or_default() {
            let device = record.source.device;
            assert!(
                device.is_empty() || (Path::new(&device).starts_with("/dev") && !device.contains("/../"))
            );
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        [
            "a\n# +expiry-time=2030-01-01T00:00:00Z\nvendor.io/b=1\n# +no-label\nc\ntopology.kubernetes.io/d",
            r#"{"class": "plc", "id": 7, "device": "/dev/a/b", "attributes": {"a": "b"}, "state": "stale"}"#,
            r#"[{"class": "c", "id": "1", "address": "a://b:c@d", "lastData": "2030-01-01T00:00:00Z"}]"#,
        ]
        .map(|text| text.as_bytes().to_vec())
        .to_vec()
    }
}

/// Parses tables of carbon intensities, and forecasts from them.
pub(crate) mod intensities {
    use codeco_actors::mdm::energy::{Table, TableOptions, read_table};
    use codeco_protocol::units::WallTime;

    pub(crate) fn run(data: &[u8]) {
        let options = TableOptions { region: Some("de".into()), ..TableOptions::default() };
        let Ok(Table { intensity, .. }) = read_table(data, &options) else { return };
        // The first time is within the seeds' tables.
        for now in [1_793_867_000_000, 0, 1 << 50].map(WallTime) {
            assert!(intensity.forecast(now).is_none_or(|forecast| forecast.is_valid()), "{intensity:?}");
            let _ = intensity.mean(WallTime(now.0 / 2), now);
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        [
            "319\n",
            "1793865600\t320\r\n1793869200\t251\r\n",
            "Title;;\nDate;Zone;kg CO2 per kWh\n2026-11-05 09:00+01:00;DE;0,320\n2026-11-05T09:00Z;FR;0,04\n",
            "sep=;\nDate;Time (Europe/Berlin);Actual lb/MWh;Forecast lb/MWh\n10/25/26;2:30 AM;\"1.050\";\n10/25/26;2:30 AM;NA;980,5\n",
            "DATE & TIME (UTC+1),intensity,unit\n05-Nov-2026 08:00:00.5 - 09:00,300,g/kWh\n",
            "Region,\"gCO₂eq/kWh (direct)\"\nde,400\nfr,50\n",
        ]
        .map(|text| text.as_bytes().to_vec())
        .to_vec()
    }
}

/// The expressions of a query: the first line is the condition, and the rest are the columns.
pub(crate) mod queries {
    use codeco_api::Question;

    pub(crate) fn run(data: &[u8]) {
        let text = String::from_utf8_lossy(data);
        let mut parts = text.splitn(2, '\n').map(str::to_owned);
        let question = Question { condition: parts.next(), columns: parts.next(), count_by: None };
        let source = serde_json::from_value::<codeco_protocol::api::SourceView>(serde_json::json!({
            "class": "press", "id": "7", "cluster": "a", "nodes": ["n"], "state": "Fresh", "since": 0,
            "staleAfterMs": 1, "exclusive": false, "ageMs": 0, "attributes": {"line": "ä"},
        }));
        let _ = question.count_matches(Vec::from_iter(source));
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        [
            "state in ['Fresh'] && (attributes.line == \"ä\" || !has(self.node))\nid,ageMs * 0.5,{1: 'a,\\''}",
            "nodes.map(n, n + id).exists(namespace, namespace.matches('^n[0-9]+$'))\nsize(usedBy) > 0 ? -1 : 2",
        ]
        .map(|text| text.as_bytes().to_vec())
        .to_vec()
    }
}

/// Reads one metric from the page that a copy serves.
pub(crate) mod served_metrics {
    use codeco_fabric::monitoring::read_metric;

    pub(crate) fn run(data: &[u8]) {
        let page = String::from_utf8_lossy(data);
        for name in ["hits_total", "queue"] {
            let read = read_metric(&page, name);
            assert!(read.as_ref().map_or(true, |exposed| exposed.value.is_finite()), "{read:?}");
            assert_eq!(
                read_metric(&format!("{page}\n{name}_other 7\n"), name),
                read,
                "another name adds nothing"
            );
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        [
            "# TYPE hits_total counter\nhits_total{a=\"} \\\"é\\\\\",b=\"c\"} 1e3 1700000000000\nhits_total 2\n",
            "# TYPE queue gauge\r\nqueue{} -0.5 1700000000.5 # {id=\"7\"} 1\r\nqueue NaN\r\n# EOF\r\n",
        ]
        .map(|text| text.as_bytes().to_vec())
        .to_vec()
    }
}
