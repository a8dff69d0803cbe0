use super::super::desired::ServiceState;
use super::super::pods::tests::spec_with;
use super::*;

const PORTS: &str = "podspec: {containers: [{name: a, image: i, ports: [{containerPort: 80, name: http}, \
                     {containerPort: 80}]}, {name: b, image: i, ports: [{containerPort: 53, protocol: UDP, name: http}]}]}";
const NO_PORTS: &str = "podspec: {containers: [{name: a, image: i}]}";

/// Builds the desired services from (application, service, its fields). Earlier entries are older.
fn names(apps: &[(&str, &str, &str)]) -> DesiredServices {
    let entry = |(created, (app, service, fields)): (u64, &(&str, &str, &str))| {
        let spec = spec_with(app, fields);
        let key = (spec.namespace.clone(), spec.app.clone(), ServiceName::new(*service).unwrap());
        (
            key,
            DesiredService {
                specs: [(1, spec)].into(),
                state: ServiceState { created, ..Default::default() },
            },
        )
    };
    (0..).zip(apps).map(entry).collect()
}

fn steps_from(existing: &BTreeMap<Key, Service>, services: &DesiredServices) -> Vec<Step> {
    let holders = existing.iter().map(|(key, it)| (key.clone(), label_of(it, APP).to_owned())).collect();
    let called = super::super::routing::decide(services, |_| true);
    let mut claims = choose(services, &called, &holders).0;
    assert!(add_exposed(&mut claims).is_empty());
    steps(existing, &claims, services)
}

fn made(services: &DesiredServices) -> BTreeMap<Key, Service> {
    let read = |step| match step {
        Step::Create(key, service) => (key, crate::kubernetes::from_json(service).unwrap()),
        other => panic!("{other:?}"),
    };
    steps_from(&BTreeMap::new(), services).into_iter().map(read).collect()
}

fn key(name: &str) -> Key {
    ("default".to_owned(), name.to_owned())
}

#[test]
fn services_follow_the_desired_names_and_ports() {
    let same = names(&[("shop", "front", PORTS), ("shop", "back", NO_PORTS)]);
    let existing = made(&same);
    assert_eq!(existing[&key("back")].spec.as_ref().unwrap().cluster_ip.as_deref(), Some("None"));
    let ports = existing[&key("front")].spec.clone().unwrap().ports.unwrap();
    let ports: Vec<_> = ports.into_iter().map(|port| (port.name.unwrap(), port.port)).collect();
    assert_eq!(ports, [("http".to_owned(), 80), ("udp-53".to_owned(), 53)]);

    assert_eq!(steps_from(&existing, &same), []);
    let changed = steps_from(&existing, &names(&[("shop", "front", PORTS), ("shop", "back", PORTS)]));
    assert!(matches!(&changed[..], [Step::Remove(..), Step::Create(..)]), "{changed:?}");
    let other_port = PORTS.replace("53", "54");
    let changed =
        steps_from(&existing, &names(&[("shop", "front", &other_port), ("shop", "back", NO_PORTS)]));
    assert!(matches!(&changed[..], [Step::Update(..)]), "{changed:?}");
    let gone = steps_from(&existing, &names(&[("shop", "front", PORTS)]));
    assert!(matches!(&gone[..], [Step::Remove(name, _)] if *name == key("back")), "{gone:?}");
}

#[test]
fn port_of_a_channel_is_not_exposed_with_the_others() {
    let fields = format!(
        "{PORTS}, service: {{type: NodePort, ports: [{{port: 53, protocol: UDP, nodePort: 30053}}]}}"
    );
    let uncalled = names(&[("shop", "front", &fields)]);
    let mut called = names(&[("shop", "front", &fields)]);
    for spec in called.values_mut().flat_map(|desired| desired.specs.values_mut()) {
        spec.settings_mut().channel_ends.ports.insert(80);
    }
    let existing = made(&called);
    let shape = |name: &str| {
        let spec = existing[&key(name)].spec.clone().unwrap();
        let ports: Vec<_> = spec.ports.unwrap().iter().map(|port| (port.port, port.node_port)).collect();
        (spec.type_, ports)
    };
    assert_eq!(shape("front"), (None, vec![(53, None), (80, None)]));
    assert_eq!(shape("front-exposed"), (Some("NodePort".to_owned()), vec![(53, Some(30_053))]));
    assert_eq!(steps_from(&existing, &called), []);
    let back = steps_from(&existing, &uncalled);
    assert!(matches!(&back[..], [Step::Remove(..), Step::Update(..)]), "{back:?}");
}

#[test]
fn only_a_service_with_ports_misses_its_name() {
    let services = names(&[("shop", "front", PORTS), ("shop", "back", NO_PORTS)]);
    let claims = choose(&services, &[], &Holders::new()).0;
    let needs = ["front", "back"].map(|name| claims[&key(name)].needs_service(name, &services));
    assert_eq!(needs, [true, false]);
}

#[test]
fn only_the_deletion_of_a_claimed_service_is_awaited() {
    let services = names(&[("shop", "front", PORTS)]);
    let (mut existing, claims) = (made(&services), choose(&services, &[], &Holders::new()).0);
    assert!(!awaits_a_deletion(&existing, &claims));
    existing.get_mut(&key("front")).unwrap().metadata.deletion_timestamp =
        crate::kubernetes::from_json(json!("2026-01-01T00:00:00Z")).unwrap();
    assert!(awaits_a_deletion(&existing, &claims));
    assert!(!awaits_a_deletion(&existing, &BTreeMap::new()));
}

#[test]
fn shared_name_stays_with_its_holder_and_else_goes_to_the_oldest_that_expects_traffic() {
    let rivals = names(&[("idle", "db", NO_PORTS), ("shop", "db", PORTS), ("art", "db", PORTS)]);
    assert_eq!(label_of(&made(&rivals)[&key("db")], APP), "shop");
    assert_eq!(steps_from(&made(&names(&[("art", "db", PORTS)])), &rivals), []);
    let (claims, losers) = choose(&rivals, &[], &[(key("db"), "art".to_owned())].into());
    assert_eq!(claims[&key("db")].app.as_str(), "art", "it had the Service that was deleted");
    assert!(matches!(&losers[..], [(_, loser)] if loser.app.as_str() == "shop"), "{losers:?}");
}

#[test]
fn settings_of_the_manifest_reach_the_service_and_leave_it_again() {
    let settings =
        "name: shop, type: NodePort, labels: {a: b, app.kubernetes.io/name: x}, annotations: {c: d}";
    let existing = made(&names(&[("shop", "front", &format!("{PORTS}, service: {{{settings}}}"))]));
    let service = &existing[&key("shop")];
    assert_eq!((label_of(service, "a"), label_of(service, APP)), ("b", "shop"));
    assert_eq!(service.spec.as_ref().unwrap().type_.as_deref(), Some("NodePort"));
    let plain =
        steps_from(&existing, &names(&[("shop", "front", &format!("{PORTS}, service: {{name: shop}}"))]));
    let [Step::Update(_, patch)] = &plain[..] else { panic!("{plain:?}") };
    assert_eq!(patch["metadata"]["labels"].get("a"), Some(&Value::Null));
    assert_eq!(patch["spec"]["type"], "ClusterIP");
    assert!(made(&names(&[("shop", "front", &format!("{PORTS}, service: {{type: None}}"))])).is_empty());
}

#[test]
fn edited_service_gets_its_selector_back_and_keeps_added_labels() {
    let services = names(&[("shop", "front", PORTS)]);
    let mut existing = made(&services);
    let front = existing.get_mut(&key("front")).unwrap();
    front.labels_mut().insert("added".to_owned(), "by-another".to_owned());
    assert_eq!(steps_from(&existing, &services), []);
    let spec = existing.get_mut(&key("front")).unwrap().spec.as_mut().unwrap();
    spec.selector.as_mut().unwrap().insert("serviceName".to_owned(), "none".to_owned());
    let steps = steps_from(&existing, &services);
    let [Step::Restore(_, patch)] = &steps[..] else { panic!("{steps:?}") };
    assert_eq!(patch["spec"]["selector"].get("serviceName"), Some(&Value::Null));
    assert_eq!(patch["metadata"]["labels"].get("added"), None);
}
