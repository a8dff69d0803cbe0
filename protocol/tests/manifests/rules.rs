//! Tests that a file of rules may have the forms of a manifest.

use codeco_protocol::api::{API_VERSION, FleetRules, WINDOW_LABEL};

fn file(body: &str) -> String {
    format!("apiVersion: {API_VERSION}\nkind: FleetRules\n{body}\n")
}

#[test]
fn markers_comments_and_metadata_change_nothing() {
    let plain = file("namespaces: [{names: [shop]}]");
    let expected = FleetRules::parse(&plain).unwrap();
    for text in [
        format!("{plain}---\n"),
        format!("\u{feff}# head\n---\n# none\n\u{feff}---\n{plain}...\n--- # none"),
        format!("{plain}metadata: {{name: fleet, labels: {{a: b}}}}"),
    ] {
        assert_eq!(FleetRules::parse(&text).as_ref(), Ok(&expected), "{text}");
    }
    assert!(!serde_json::to_string(&expected).unwrap().contains("metadata"));
}

#[test]
fn merge_key_gives_the_same_rules_as_writing_them_out() {
    let shared = "quota: {cpu: 2}, clusters: [edge-1]";
    let clusters = "clusters: [{names: [a], labels: {version: 1.10, rack: 7}}]";
    let merged = format!("namespaces: [&a {{names: [a], {shared}}}, {{<<: *a, names: [b]}}]\n{clusters}");
    let written = format!("namespaces: [{{names: [a], {shared}}}, {{names: [b], {shared}}}]\n{clusters}");
    assert_eq!(FleetRules::parse(&file(&merged)).unwrap(), FleetRules::parse(&file(&written)).unwrap());
}

#[test]
fn nothing_in_a_file_of_rules_is_passed_over() {
    let one = file("namespaces: [{names: [shop]}]");
    for (text, expected) in [
        (format!("{one}---\n{one}"), "a second document (line 4)"),
        (one.repeat(2), "a line --- between two documents (line 4)"),
        ("# none".to_owned(), "no document"),
        (file("metadata:\n  namespaces: [{names: [shop]}]"), "unknown field `namespaces`"),
        (file("clusters: [{names: [a], labels: {b: c, b: d}}]"), "given twice"),
        (format!("# head\n---\n{}", file("cluster: []")), "line 5"),
        (file("namespaces: [{<<: {nmes: [a]}}]"), "namespaces[0]: unknown field `nmes`"),
    ] {
        let error = FleetRules::parse(&text).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn wrong_window_is_refused_unless_it_is_signed_and_a_wrong_key_is_warned_of() {
    let with_label =
        |key: &str, value: &str| file(&format!("clusters: [{{names: [a], labels: {{{key}: '{value}'}}}}]"));
    for wrong in ["22-04", "22:00-04:00 MEZ"] {
        let text = with_label(WINDOW_LABEL, wrong);
        assert!(FleetRules::parse(&text).unwrap_err().starts_with("clusters[0].labels."), "{wrong}");
        assert!(FleetRules::parse_signed(&text).is_ok());
    }
    let warnings = |key: &str| {
        FleetRules::parse(&with_label(key, "22:00-04:00 Europe/Rome")).unwrap().warnings().concat()
    };
    assert_eq!(warnings(WINDOW_LABEL), "");
    assert!(warnings(&format!("{WINDOW_LABEL}s")).starts_with("clusters[0]: the label"));
}

#[test]
fn hours_of_a_sign_in_may_have_a_unit() {
    for hours in ["48", "2d"] {
        let text = file(&format!("signIn: {{issuer: 'https://a', clientId: c, hours: {hours}, grants: []}}"));
        assert_eq!(FleetRules::parse(&text).unwrap().sign_in.unwrap().hours, 48);
    }
}
