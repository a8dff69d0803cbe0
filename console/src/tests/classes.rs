//! Classes of sources in `apply`, `plan`, `get` and `delete`.

use codeco_protocol::api::ApiRole;

use super::fixture::Fixture;
use crate::failure::ExitClass;

const APP: &str = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {name: web}, spec: \
                   {codecoapp-msspec: [{serviceName: s, podspec: {containers: [{name: c, image: i}]}}]}}";

fn class(name: &str, spec: &str) -> String {
    format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: SourceClass\nmetadata: {{name: {name}}}\nspec: {spec}\n"
    )
}

/// Returns a file with an application, and then a class.
fn file(spec: &str) -> String {
    format!("{APP}\n---\n{}", class("camera", spec))
}

#[test]
fn classes_are_applied_before_applications_and_deleted_after_them() {
    let fixture = Fixture::new();
    let text = file("{usb: {vendor: 046d}}");
    let planned = fixture.run_with(&["plan", "--detailed-exitcode", "-f", "-"], class("camera", "{usb: {}}"));
    assert_eq!(planned.class, ExitClass::Changes, "{}", planned.stderr);
    assert!(planned.stdout.starts_with("sourceclass/camera would be created"), "{}", planned.stdout);
    let needing = text.replace("{codecoapp-", "{placement: {needs: [{source: camera}]}, codecoapp-");
    let planned = fixture.run_with(&["plan", "-f", "-"], needing).stdout;
    assert!(planned.ends_with("app/web can be planned once sourceclass/camera exists\n"), "{planned}");
    let applied = fixture.run_with(&["apply", "-f", "-"], &text);
    assert!(applied.stdout.starts_with("sourceclass/camera created\napp/web"), "{}", applied.stderr);
    let table = fixture.run(&["get", "sourceclasses"]).stdout;
    assert!(table.contains("usb") && table.contains("vendor=046d"), "{table}");
    let deleted = fixture.run_with(&["delete", "-f", "-"], &text);
    assert_eq!(deleted.stdout, "app/web deleting\nsourceclass/camera deleted\n", "{}", deleted.stderr);
    assert_eq!(fixture.run(&["get", "sourceclass", "camera"]).class, ExitClass::NotFound);
}

#[test]
fn printed_classes_apply_as_unchanged() {
    let fixture = Fixture::new();
    let text =
        [class("a", "{pci: {vendor: '1e10', product: '0403'}}"), class("b", "{folder: {}}")].join("---\n");
    fixture.run_with(&["apply", "-f", "-"], text);
    for format in ["yaml", "json"] {
        let all = fixture.run(&["get", "sourceclasses", "-o", format]).stdout;
        let again = fixture.run_with(&["apply", "-f", "-"], all);
        assert_eq!(again.stdout, "sourceclass/a unchanged\nsourceclass/b unchanged\n", "{}", again.stderr);
        let one = fixture.run(&["get", "sourceclass/b", "-o", format]).stdout;
        assert_eq!(fixture.run_with(&["apply", "-f", "-"], one).stdout, "sourceclass/b unchanged\n");
    }
}

#[test]
fn operator_may_repeat_a_class_but_not_change_it() {
    let fixture = Fixture::new();
    fixture.run_with(&["apply", "-f", "-"], class("camera", "{usb: {}}"));
    let token = fixture.token_of(ApiRole::Operator);
    fixture.add_context("operator", &token);
    let post = |body: &str| {
        let head = format!(
            "POST /api/v1/apps HTTP/1.1\r\nHost: hub\r\nAuthorization: Bearer {token}\r\nConnection: close"
        );
        fixture.raw(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
    };
    let apply = |text: &str| fixture.run_with(&["apply", "-f", "-"], text);

    let (changed, calls) = (file("{pci: {}}"), fixture.fleet.calls());
    let refused = apply(&changed).stderr;
    assert!(refused.contains("have an admin apply sourceclass/camera"), "{refused}");
    assert!(post(&changed).starts_with("HTTP/1.1 403"));
    assert_eq!(fixture.fleet.calls(), calls, "neither class nor application was applied");

    assert!(apply(&file("{usb: {}}")).stdout.starts_with("sourceclass/camera unchanged\napp/web"));
    assert!(post(&file("{usb: {}}")).starts_with("HTTP/1.1 200"));
}

#[test]
fn confined_token_lists_only_the_classes_of_its_namespaces() {
    let fixture = Fixture::new();
    let of = |name: &str| class(name, &format!("{{folder: {{}}, namespaces: [{name}]}}"));
    fixture.run_with(&["apply", "-f", "-"], [of("own"), of("other")].join("---\n"));
    let token = fixture.run(&["token", "create", "--api", "viewer", "--name", "team", "-n", "own"]).stdout;
    fixture.add_context("team", token.trim());
    let table = fixture.run(&["get", "sourceclasses"]).stdout;
    assert!(table.contains("own") && !table.contains("other"), "{table}");
}

#[test]
fn plan_of_a_changed_class_has_the_warnings_of_its_apply_and_changes_nothing() {
    let fixture = Fixture::new();
    fixture.run_with(&["apply", "-f", "-"], class("camera", "{usb: {}}"));
    let calls = fixture.fleet.calls();
    let plan = |spec: &str| fixture.run_with(&["plan", "-f", "-"], class("camera", spec));
    assert_eq!(plan("{usb: {}}").stderr, "");
    assert_eq!(plan("{pci: {}}").stderr, "warning: 1 classes are in use\n");
    assert_eq!(fixture.fleet.calls(), calls);

    fixture.add_context("operator", &fixture.token_of(ApiRole::Operator));
    let planned = plan("{pci: {}}");
    assert!(planned.stderr.starts_with("warning: only an admin can apply a class"), "{}", planned.stderr);
}

#[test]
fn applications_that_channels_join_are_planned_together_once_a_class_has_a_residency() {
    let fixture = Fixture::new();
    let channel = "serviceChannels: [{otherService: {appName: web, serviceName: s, port: 80}}], podspec";
    let text = format!("{APP}\n---\n{}", APP.replace("name: web", "name: shop").replace("podspec", channel));
    for (spec, expected) in [("{folder: {}}", false), ("{folder: {}, residency: [eu]}", true)] {
        fixture.run_with(&["apply", "-f", "-"], class("camera", spec));
        let planned = fixture.run_with(&["plan", "-f", "-"], &text);
        let is_judged = fixture.fleet.calls().iter().any(|call| call == "plan 2 apps together");
        assert_eq!(is_judged, expected, "{}", planned.stderr);
    }
}

#[test]
fn sources_of_a_class_that_does_not_exist_are_no_empty_list() {
    let fixture = Fixture::new();
    fixture.run_with(&["apply", "-f", "-"], class("press", "{folder: {}}"));
    for words in [&["pres"][..], &["pres/7"], &["pres", "-o", "json"], &["pres", "--count-by", "state"]] {
        let output = fixture.run(&[&["get", "sources"], words].concat());
        assert_eq!(output.class, ExitClass::NotFound, "{words:?}");
        let said = output.stdout + &output.stderr;
        assert!(said.contains("sourceclass/pres was not found; did you mean"), "{said}");
    }
    let unlike = fixture.run(&["get", "sources", "camera"]).stderr;
    assert!(unlike.contains("sourceclass/camera was not found") && !unlike.contains("mean"), "{unlike}");
    assert_eq!(fixture.run(&["get", "sources", "press"]).class, ExitClass::Done);
}
