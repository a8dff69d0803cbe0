//! Tests of applying manifests after an automatic rollback.

use codeco_protocol::api::{CodecoApp, RolledBack, load_manifests};

use super::inquiry::{EPOCH, applied_as};
use super::*;

fn manifest(image: &str, replicas: u32) -> CodecoApp {
    let text = format!(
        "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: a}}, \
         spec: {{placement: {{replicas: {replicas}}}, codecoapp-msspec: \
         [{{serviceName: s, podspec: {{containers: [{{name: c, image: {image}}}]}}}}]}}}}"
    );
    load_manifests("a.yaml", &text).unwrap().remove(0)
}

/// Adds the annotation of a rollback from the image `bad`.
fn annotated(mut restored: CodecoApp) -> CodecoApp {
    restored.note_rollback(&RolledBack {
        failed_generation: 2,
        restored_generation: 1,
        reason: "s has failed in east".into(),
        failed_manifest: manifest("bad", 1).version_hash(),
    });
    restored
}

fn spec_of(manifest: &CodecoApp) -> AppSpec {
    crate::spec::app_spec(manifest.resolve(0).unwrap(), manifest, AppUid(1))
}

#[test]
fn rollback_outlasts_the_failed_manifest_and_scaling_but_no_other_change() {
    for (applied, image, is_rolled_back) in [
        (manifest("bad", 3), "good", true),
        (annotated(manifest("good", 3)), "good", true),
        (manifest("fixed", 3), "fixed", false),
        (annotated(manifest("fixed", 3)), "fixed", false),
    ] {
        let restored = spec_of(&annotated(manifest("good", 1)));
        let mut fixture = Fixture::from_journal(vec![applied_as(restored, EPOCH, 3)]);
        fixture.apply(spec_of(&applied));
        let app = fixture.home.app(AppUid(1)).unwrap();
        let service = &app.spec.services[0];
        assert_eq!((service.spec.containers[0].image.as_str(), service.replicas), (image, 3));
        assert_eq!(app.rolled_back().is_some(), is_rolled_back, "{applied:?}");
    }
}

#[test]
fn exported_manifest_brings_no_rollback_into_another_fleet() {
    let mut fixture = Fixture::new();
    fixture.apply(spec_of(&annotated(manifest("good", 1))));
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().rolled_back(), None);
}
