use super::*;
use crate::api::{Each, ManifestError, ResolvedApp, Selector, load_manifests};
use crate::sources::{NEEDS_MAX, Probe, SOURCES_LABEL};

/// The line of a manifest on which its placement begins.
const FIRST_LINE: usize = 9;

fn load(placement: &str) -> Result<Vec<CodecoApp>, Vec<ManifestError>> {
    let text = format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {{name: a, namespace: plant-1}}\n\
         spec:\n  codecoapp-msspec:\n  - {{serviceName: reader, podspec: {{containers: [{{name: c, image: i}}]}}}}\n  \
         - {{serviceName: web, podspec: {{containers: [{{name: c, image: i}}]}}}}\n  placement:\n    {}\n",
        placement.replace('\n', "\n    ")
    );
    load_manifests("a.yaml", &text)
}

fn resolved(placement: &str) -> ResolvedApp {
    load(placement).unwrap()[0].resolve(1).unwrap()
}

fn workload(placement: &str) -> WorkloadSpec {
    resolved(placement).services.remove(0).workload
}

fn class(name: &str) -> SourceClass {
    SourceClass {
        name: name.to_owned(),
        connector: Connector::Folder,
        nodes: Selector::default(),
        period: Micros::from_secs(10),
        stale_after: Micros::from_secs(30),
        settle: Micros::from_secs(10),
        exclusive: false,
        residency: Vec::new(),
        namespaces: Vec::new(),
        attributes: BTreeMap::new(),
    }
}

fn classes(list: impl IntoIterator<Item = SourceClass>) -> SourceClasses {
    list.into_iter().map(|class| (class.name.clone(), class)).collect()
}

#[test]
fn needs_reach_the_workload_and_select_nodes_that_know_sources() {
    let app = resolved(
        "needs: [{source: press, id: '7', attributes: {line: a}, maxAge: 1min}, {source: clock, preferred: true}]\n\
         each: source\nservices: {web: {needs: [], replicas: 2}}",
    );
    let (reader, web) = (&app.services[0], &app.services[1]);
    let press = Need {
        class: "press".into(),
        id: Some("7".into()),
        attributes: [("line".into(), "a".into())].into(),
        max_age_us: Some(60_000_000),
        preferred: false,
    };
    assert_eq!(
        reader.workload.needs(),
        [press, Need { class: "clock".into(), preferred: true, ..Need::default() }]
    );
    assert_eq!((reader.workload.each(), reader.replicas), (Some(Each::Source), 0));
    assert_eq!(reader.node_selector[SOURCES_LABEL], "true");
    assert_eq!(*web, resolved("replicas: 2").services[1], "a service without needs is what it was");
}

#[test]
fn wrong_need_is_reported_on_its_line() {
    let too_many: Vec<String> = (0..=NEEDS_MAX).map(|number| format!("{{source: c{number}}}")).collect();
    let too_many = format!("needs: [{}]", too_many.join(", "));
    // Each row: the placement, the line of the error within it, and words of the message.
    for (placement, line, words) in [
        ("residency: [eu]\neach: source", 1, "each: source without needs"),
        ("services:\n  web:\n    each: source", 2, "each: source without needs for web"),
        ("each: source\nneeds:\n- source: a\n  preferred: true", 3, "each replica needs its source"),
        ("needs:\n- source: a\n- source: a", 2, "a second time"),
        ("needs:\n- source: a\n  maxAge: soon", 2, "soon"),
        ("needs:\n- source: a\n  maxAge: 0s", 2, "above zero"),
        ("needs:\n- source: a\n  id: 7", 2, "in quotes"),
        ("needs:\n- source: a\n  id: ''", 2, "1 to 253 bytes"),
        ("needs:\n- source: a\n  maxage: 1s", 2, "did you mean \"maxAge\""),
        ("needs:\n- source: Front_Camera", 1, "front-camera"),
        ("needs:\n- camera", 1, "{source: camera"),
        ("each: source\nneeds: [{source: a}]\noverrides: [{clusters: [x], replicas: 2}]", 2, "0 or 1"),
        (too_many.as_str(), 0, "at most 8"),
    ] {
        let error = load(placement).unwrap_err().remove(0);
        assert!(error.to_string().contains(words), "{placement}: {error}");
        assert_eq!(
            error.line.map(|it| it.to_string()),
            Some((FIRST_LINE + line).to_string()),
            "{placement}: {error}"
        );
    }
}

#[test]
fn need_of_an_unknown_or_foreign_class_is_refused() {
    let known = classes([
        SourceClass { namespaces: vec!["plant-*".into()], ..class("press") },
        SourceClass { namespaces: vec!["office".into()], ..class("badge") },
    ]);
    let check = |name: &str| {
        let checked = workload(&format!("needs: [{{source: {name}}}]")).check_needs(&known);
        checked.map_err(|error| error.to_string())
    };
    assert_eq!(check("press"), Ok(()));
    assert_eq!(check("pres").unwrap_err(), "no SourceClass is named \"pres\"; did you mean \"press\"?");
    assert_eq!(check("badg").unwrap_err(), "no SourceClass is named \"badg\"");
    assert_eq!(check("badge").unwrap_err(), "namespace plant-1 may not use the SourceClass \"badge\"");
}

#[test]
fn promise_that_a_class_cannot_keep_is_warned_of() {
    let probe = Probe { target: ProbeTarget::Tcp("plc:502".into()), credentials: None };
    let known = classes([
        SourceClass { exclusive: true, ..class("camera") },
        SourceClass { exclusive: true, connector: Connector::Probe(probe), ..class("plc") },
    ]);
    let warnings = |placement: &str| workload(placement).need_warnings(&known).join("\n");
    assert_eq!(warnings("partitionPolicy: autonomous\nneeds: [{source: camera, maxAge: 30s}]"), "");
    assert!(warnings("needs: [{source: camera, maxAge: 29s}]").contains("staleAfter of the class camera"));
    assert!(
        warnings("partitionPolicy: autonomous\nneeds: [{source: plc}]").contains("partitionPolicy: fence")
    );
    assert_eq!(warnings("partitionPolicy: fence\nneeds: [{source: plc}]"), "");
}
