use super::*;
use crate::api::{Documents, RolledBack, differences};
use crate::objects::PARCEL_LEN_MAX;

const SHOP: &str = "
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: shop}
spec:
  codecoapp-msspec:
  - serviceName: web
    podspec:
      serviceAccountName: puller
      containers: [{name: c, image: i, envFrom: [{configMapRef: {name: look}}]}]
  - serviceName: db
    podspec:
      containers: [{name: c, image: i, envFrom: [{secretRef: {name: db}}]}]
";
const LISTS_INGRESS: &str = "  objects: [{apiVersion: networking.k8s.io/v1, kind: Ingress, name: door}]\n";
const INGRESS: &str = "---\n{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: door}}\n";

fn object(kind: &str, metadata: &str, rest: &str) -> String {
    format!("---\n{{apiVersion: v1, kind: {kind}, metadata: {{name: {metadata}}}, {rest}}}\n")
}

fn password(text: &str) -> String {
    object("Secret", "db", &format!("stringData: {{password: {text}}}"))
}

/// A home that keeps all parcels.
#[derive(Default)]
struct Home {
    present: Vec<PinnedObject>,
    stored: Vec<Parcel>,
    applies: u8,
}

impl Home {
    fn apply(&mut self, parts: &[&str]) -> Result<Pinned, PinError> {
        let documents = Documents::load("shop.yaml", &parts.concat()).unwrap();
        self.apply_with(&documents.apps[0], &documents.objects())
    }

    fn apply_with(&mut self, manifest: &CodecoApp, given: &[GivenObject]) -> Result<Pinned, PinError> {
        self.applies += 1;
        let pinning = Pinning {
            namespace: &manifest.metadata.namespace.parse().unwrap(),
            app: &manifest.metadata.name.parse().unwrap(),
            given,
            present: &self.present,
            stored: &self.stored,
            seed: [self.applies; 32],
        };
        let pinned = pinning.pin(manifest)?;
        self.present = pinned.app.spec.contents.clone().unwrap_or_default();
        self.stored.extend(pinned.parcels.clone());
        Ok(pinned)
    }
}

/// Returns the objects that travel with each service.
fn carried(pinned: &Pinned) -> Vec<String> {
    let services = pinned.app.resolve(1).unwrap().services;
    let names = |carried: Vec<crate::objects::Carried>| {
        carried.iter().map(|it| it.object.to_string()).collect::<Vec<_>>().join(" ")
    };
    services.iter().map(|service| names(service.workload.carried())).collect()
}

#[test]
fn service_carries_what_its_pod_names_and_all_that_is_listed() {
    let account = object("ServiceAccount", "puller", "imagePullSecrets: [{name: registry}]");
    let registry = object("Secret", "registry", "data: {}");
    let elsewhere = object("ConfigMap", "look, namespace: other", "data: {}");
    let parts = [SHOP, LISTS_INGRESS, INGRESS, &account, &registry, &elsewhere, &password("hunter2")];
    let pinned = Home::default().apply(&parts).unwrap();
    assert_eq!(
        carried(&pinned),
        ["Secret/registry ServiceAccount/puller Ingress/door", "Secret/db Ingress/door"]
    );
    assert_eq!(pinned.parcels.len(), 4);
    assert_eq!(pinned.warnings, [""; 0]);
    let stored = serde_json::to_string(&pinned.app).unwrap();
    assert!(!stored.contains("hunter2") && !stored.contains("aHVudGVyMg"), "{stored}");
    assert_eq!(serde_json::from_str::<CodecoApp>(&stored).unwrap(), pinned.app);
}

#[test]
fn manifest_without_given_objects_stays_as_it_is() {
    let pinned = Home::default().apply(&[SHOP]).unwrap();
    assert_eq!(pinned.app, Documents::load("shop.yaml", SHOP).unwrap().apps[0]);
    assert!(pinned.app.resolve(1).unwrap().services.iter().all(|it| it.workload.extensions.is_empty()));
}

#[test]
fn secret_changes_its_digest_only_with_its_content_and_only_for_its_service() {
    let mut home = Home::default();
    let first = home.apply(&[SHOP, &password("one")]).unwrap().app;
    let labelled = object("Secret", "db, labels: {version: '2'}", "data: {password: b25l}");
    assert_eq!(home.apply(&[SHOP, &labelled]).unwrap().app, first);
    let second = home.apply(&[SHOP, &password("two")]).unwrap().app;
    let [before, after] = [&first, &second].map(|app| app.resolve(1).unwrap().services);
    assert_eq!([before[0] == after[0], before[1] == after[1]], [true, false]);
    let [before, after] = [&first, &second].map(|app| serde_json::to_value(app).unwrap());
    let changed: Vec<String> = differences(&before, &after).into_iter().map(|it| it.field).collect();
    assert_eq!(changed, ["spec.contents[Secret/db]"]);
    assert_eq!(home.apply(&[SHOP, &password("one")]).unwrap().app, first);

    let mut other = Home { applies: 100, ..Home::default() };
    assert_ne!(other.apply(&[SHOP, &password("one")]).unwrap().app, first, "a digest tells nothing");
}

#[test]
fn object_that_is_no_longer_given_keeps_its_content_until_the_owner_ends_that() {
    let mut home = Home::default();
    let stays = object("Secret", "db, annotations: {codeco.he-codeco.eu/travels: 'false'}", "data: {}");
    for ending in ["  contents: []\n", &stays] {
        let first = home.apply(&[SHOP, &password("one")]).unwrap().app;
        let kept = home.apply(&[SHOP]).unwrap();
        assert_eq!(kept.app, first);
        assert!(kept.warnings[0].starts_with("Secret/db was not given"), "{:?}", kept.warnings);
        assert_eq!(home.apply(&[SHOP, ending]).unwrap().app.spec.contents, None);
    }
}

#[test]
fn written_digest_restores_only_a_content_of_the_same_application() {
    let mut home = Home::default();
    let first = home.apply(&[SHOP, &password("one")]).unwrap().app;
    let second = home.apply(&[SHOP, &password("two")]).unwrap().app;
    let restored = home.apply_with(&first, &[]).unwrap();
    assert_eq!(restored.parcels[0].files()["password"], b"one");
    assert_eq!(restored.warnings, [""; 0]);

    let gone = Err(PinError::Gone(ObjectName::secret("db")));
    let mut other = first.clone();
    other.metadata.name = "other".to_owned();
    assert_eq!(Home { stored: home.stored.clone(), ..Home::default() }.apply_with(&other, &[]), gone);

    // An adopter has the manifest alone.
    home.stored.clear();
    assert_eq!(home.apply_with(&second, &[]), gone);
    let scaled = home.apply_with(&first, &[]).unwrap();
    assert_eq!(scaled.app, first);
    assert!(scaled.warnings[0].starts_with("this home lacks"), "{:?}", scaled.warnings);
}

#[test]
fn automatic_rollback_withdraws_one_content_and_lets_the_next_pass() {
    let mut home = Home::default();
    let failed = home.apply(&[SHOP, &password("bad")]).unwrap().app;
    let rollback = RolledBack {
        failed_generation: 2,
        restored_generation: 1,
        reason: String::new(),
        failed_manifest: failed.version_hash(),
    };
    assert!(rollback.has_withdrawn(&home.apply(&[SHOP, &password("bad")]).unwrap().app));
    assert!(!rollback.has_withdrawn(&home.apply(&[SHOP, &password("good")]).unwrap().app));
    let written = Documents::load("shop.yaml", SHOP).unwrap().apps.remove(0);
    assert!(!rollback.has_withdrawn(&written) && rollback.has_withdrawn_but_for_contents(&written));
}

#[test]
fn token_of_an_account_stays_and_is_not_even_sent() {
    let token = object("Secret", "db", "type: kubernetes.io/service-account-token, stringData: {token: t}");
    let pinned = Home::default().apply(&[SHOP, &token]).unwrap();
    assert!(pinned.parcels.is_empty() && pinned.warnings[0].contains("token"), "{pinned:?}");
    let given = Documents::load("shop.yaml", &token).unwrap().objects().remove(0);
    let sent = given.to_document();
    assert!(sent["data"].is_null() && sent["stringData"].is_null());
    assert_eq!(GivenObject::new(&sent), Ok(given));
}

#[test]
fn missing_listed_object_claimed_addresses_and_too_many_bytes_are_refused() {
    let refusal = |parts: &[&str]| Home::default().apply(parts).unwrap_err().to_string();
    let missing = refusal(&[SHOP, LISTS_INGRESS]);
    assert!(missing.starts_with("spec.objects lists Ingress/door of networking.k8s.io/v1"), "{missing}");

    let lists_service = "  objects: [{apiVersion: v1, kind: Service, name: a}]\n";
    let service = object("Service", "a", "spec: {externalIPs: [192.0.2.1]}");
    assert!(refusal(&[SHOP, lists_service, &service]).contains("externalIPs"));

    let data = format!("data: {{a: {}}}", "x".repeat(PARCEL_LEN_MAX - 1024));
    let mut listed = "  objects:\n".to_owned();
    let mut maps = String::new();
    for name in ["a", "b", "c", "d", "e"] {
        listed += &format!("  - {{apiVersion: v1, kind: ConfigMap, name: {name}}}\n");
        maps += &object("ConfigMap", name, &data);
    }
    let large = refusal(&[SHOP, &listed, &maps]);
    assert!(large.ends_with("an application may have 2048 KiB"), "{large}");
}
