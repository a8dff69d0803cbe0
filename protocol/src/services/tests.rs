use super::*;
use crate::api::{Documents, ResolvedApp};
use crate::channels::{FlowRequest, ServiceKey};
use crate::objects::Pinning;
use crate::sources::residency::{Borders, Wiring};

const OPEN: &str = "openServices: true,";
const CHANNEL: &str = "serviceChannels: [{otherService: {serviceName: db, port: 80}}],";

/// An application with the workloads `web`, `cron` and `db`. Each string holds further fields.
#[derive(Default)]
struct Shop<'a> {
    spec: &'a str,
    web: &'a str,
    db: &'a str,
    /// The kind and the spec of a listed object named `extra`.
    listed: Option<(&'a str, &'a str)>,
}

impl Shop<'_> {
    fn resolve(&self) -> Result<ResolvedApp, String> {
        let Self { spec, web, db, listed } = self;
        let (mut entry, mut object) = (String::new(), String::new());
        if let Some((kind, spec)) = listed {
            let version = if *kind == "Service" { "v1" } else { "networking.k8s.io/v1" };
            entry = format!("{{apiVersion: {version}, kind: {kind}, name: extra}}");
            object = format!(
                "---\n{{apiVersion: {version}, kind: {kind}, metadata: {{name: extra}}, spec: {{{spec}}}}}"
            );
        }
        let pod = |ports: &str| format!("podspec: {{containers: [{{name: c, image: i, ports: [{ports}]}}]}}");
        let (idle, server) =
            (pod(""), pod("{name: sql, containerPort: 5432}, {containerPort: 53, protocol: UDP}"));
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {{name: shop}}\n\
             spec: {{{spec} objects: [{entry}], codecoapp-msspec: [{{serviceName: web, {web} {idle}}}, \
             {{serviceName: cron, {idle}}}, {{serviceName: db, {db} {server}}}]}}\n{object}"
        );
        let documents = Documents::load("shop.yaml", &text).map_err(|errors| errors[0].to_string())?;
        let (namespace, app) = (&"default".parse().unwrap(), &"shop".parse().unwrap());
        let given = &documents.objects();
        let pinning = Pinning { namespace, app, given, present: &[], stored: &[], seed: Default::default() };
        pinning.pin(&documents.apps[0]).unwrap().app.resolve(1).map_err(|errors| errors[0].to_string())
    }

    fn db(&self) -> WorkloadSpec {
        let mut app = self.resolve().unwrap();
        let mut db = app.services.remove(2);
        db.workload.set_channels(&db.name, &app.channels);
        db.workload
    }

    fn inbound(&self) -> Inbound {
        Inbound::new(&self.db(), &"db".parse().unwrap(), self.db().catalog().into())
    }
}

fn key(name: &str) -> ServiceKey {
    let [namespace, app, service] = name.split('/').collect::<Vec<_>>()[..] else { panic!("{name}") };
    ServiceKey {
        namespace: namespace.parse().unwrap(),
        app: app.parse().unwrap(),
        service: service.parse().unwrap(),
    }
}

fn channel(from: &str, port: u16) -> FlowRequest {
    FlowRequest {
        kind: FlowKind::Tcp,
        from: key(from),
        to: key("default/shop/db"),
        port,
        rate: None,
        address: None,
    }
}

fn call(from: &str, service: &str, port: u16) -> FlowRequest {
    let host = HostName { service: service.parse().unwrap(), replica: None };
    FlowRequest { address: Some(Address { host, kind: FlowKind::Tcp, port }), ..channel(from, port) }
}

#[test]
fn application_without_channels_has_no_catalog_unless_it_is_open() {
    assert!(Shop::default().db().extensions.is_empty());
    assert_eq!(Shop { spec: OPEN, ..Shop::default() }.db().catalog().services.len(), 1);
}

#[test]
fn other_applications_reach_declared_ports_and_other_namespaces_none() {
    let inbound = Shop { web: CHANNEL, ..Shop::default() }.inbound();
    let open = |from| [80, 5432, 3].map(|port| inbound.target_of(&channel(from, port)).is_some());
    assert_eq!(open("default/shop/web"), [true, true, false]);
    assert_eq!(open("default/till/web"), [false, true, false]);
    assert_eq!(open("bank/shop/web"), [false; 3]);
}

#[test]
fn open_services_are_open_to_their_own_application_only() {
    let inbound = Shop { spec: OPEN, ..Shop::default() }.inbound();
    let callers = ["default/shop/cron", "default/shop/db", "default/till/cron", "bank/shop/cron"];
    assert_eq!(
        callers.map(|from| inbound.target_of(&call(from, "db", 5432))),
        [Some(5432), Some(5432), None, None]
    );
    assert_eq!(inbound.target_of(&call("default/shop/cron", "db", 53)), None, "that port is UDP");
}

#[test]
fn channel_opens_own_and_listed_services_to_its_sender_alone() {
    let own = Shop {
        web: CHANNEL,
        db: "service: {name: extra, ports: [{port: 80, targetPort: sql}]},",
        ..Shop::default()
    };
    let spec = "selector: {serviceName: db}, ports: [{port: 80, targetPort: 5432, appProtocol: http}]";
    let listed = Shop { web: CHANNEL, listed: Some(("Service", spec)), ..Shop::default() };
    for inbound in [own.inbound(), listed.inbound()] {
        assert_eq!(inbound.target_of(&channel("default/shop/web", 80)), Some(5432));
        assert_eq!(inbound.target_of(&call("default/shop/web", "extra", 80)), Some(5432));
        assert_eq!(inbound.target_of(&call("default/shop/cron", "extra", 80)), None);
    }
}

#[test]
fn outdated_replica_keeps_its_target_port_under_a_newer_catalog() {
    let [old, new] =
        ["service: {ports: [{port: 80, targetPort: 1}]},", "service: {ports: [{port: 80, targetPort: 2}]},"]
            .map(|db| Shop { spec: OPEN, db, ..Shop::default() }.db());
    let inbound = Inbound::new(&old, &"db".parse().unwrap(), new.catalog().into());
    assert_eq!(inbound.target_of(&call("default/shop/web", "db", 80)), Some(1));
}

#[test]
fn network_policies_decide_who_may_call() {
    let web = "podSelector: {matchLabels: {serviceName: web}}";
    let db = "podSelector: {matchExpressions: [{key: serviceName, operator: In, values: [db]}]}";
    let namespace =
        |name: &str| format!("namespaceSelector: {{matchLabels: {{kubernetes.io/metadata.name: {name}}}}}");
    // The results are those for web, cron and another application.
    for (policy, expected) in [
        ("podSelector: {}".to_owned(), [false; 3]),
        ("podSelector: {}, ingress: [{}]".to_owned(), [true; 3]),
        (web.to_owned(), [true; 3]),
        (format!("{db}, ingress: [{{from: [{{{web}}}]}}]"), [true, false, false]),
        (format!("{db}, ingress: [{{from: [{{{web}, {}}}]}}]", namespace("bank")), [false; 3]),
        (format!("{db}, ingress: [{{from: [{{{}}}]}}]", namespace("default")), [true, true, false]),
        (format!("{db}, ingress: [{{from: [{{ipBlock: {{cidr: 10.0.0.0/8}}}}]}}]"), [false; 3]),
        (format!("{db}, ingress: [{{ports: [{{port: sql}}]}}]"), [true; 3]),
        (format!("{db}, ingress: [{{ports: [{{port: 5000, endPort: 6000}}]}}]"), [true; 3]),
        (format!("{db}, ingress: [{{ports: [{{port: 5432, protocol: UDP}}, {{port: 80}}]}}]"), [false; 3]),
        (format!("{web}, policyTypes: [Egress]"), [false, true, true]),
        (format!("{web}, egress: [{{to: [{{{web}}}]}}]"), [false, true, true]),
        (format!("{web}, egress: [{{to: [{{{db}}}]}}]"), [true; 3]),
    ] {
        let inbound =
            Shop { spec: OPEN, listed: Some(("NetworkPolicy", &policy)), ..Shop::default() }.inbound();
        let requests = [
            call("default/shop/web", "db", 5432),
            call("default/shop/cron", "db", 5432),
            channel("default/till/web", 5432),
        ];
        assert_eq!(requests.map(|request| inbound.target_of(&request).is_some()), expected, "{policy}");
    }
}

#[test]
fn channel_against_a_policy_is_refused_only_with_open_services() {
    let closed = Shop { web: CHANNEL, listed: Some(("NetworkPolicy", "podSelector: {}")), ..Shop::default() };
    closed.resolve().unwrap();
    let error = Shop { spec: OPEN, ..closed }.resolve().unwrap_err();
    assert!(error.contains("the channel web-db, which a NetworkPolicy forbids"), "{error}");
}

#[test]
fn stateful_replicas_have_names_up_to_a_limit() {
    let with = |replicas: u32| {
        let spec = &format!("{OPEN} placement: {{services: {{db: {{replicas: {replicas}}}}}}},");
        let db = "statefulSet: {serviceName: peers}, service: {name: peers, type: Headless},";
        Shop { spec, db, ..Shop::default() }.resolve()
    };
    let catalog = with(2).unwrap().services[0].workload.catalog();
    let names: Vec<_> = catalog.services[0].hosts().map(|host| host.to_string()).collect();
    assert_eq!(names, ["peers", "db-0.peers", "db-1.peers"]);
    assert!(with(65).unwrap_err().contains("65 replicas of the StatefulSet db"));
}

#[test]
fn residency_follows_the_calls_that_policies_allow() {
    let policy = "podSelector: {}, ingress: [{from: [{podSelector: {matchLabels: {serviceName: web}}}]}]";
    let app =
        Shop { spec: OPEN, listed: Some(("NetworkPolicy", policy)), ..Shop::default() }.resolve().unwrap();
    let mut wiring = Wiring::default();
    wiring.add_app(&app.namespace, &app.name, app.services.iter().map(|it| (&it.name, &it.workload)), &[]);
    let joined = wiring.joined_to(&Borders::default(), |it| it.service.as_str() == "db");
    assert_eq!(joined, [key("default/shop/db"), key("default/shop/web")].into());
}

#[test]
fn service_may_select_one_replica_but_a_policy_may_not() {
    let shop = |listed| Shop { spec: OPEN, db: "statefulSet: {},", listed: Some(listed), ..Shop::default() };
    let inbound =
        shop(("Service", "selector: {statefulset.kubernetes.io/pod-name: db-1}, ports: [{port: 5432}]"))
            .inbound();
    let request = call("default/shop/web", "extra", 5432);
    assert_eq!((inbound.target_of(&request), inbound.wanted_replica(&request)), (Some(5432), Some(1)));
    let policy = shop(("NetworkPolicy", "podSelector: {matchLabels: {apps.kubernetes.io/pod-index: '1'}}"));
    assert!(policy.resolve().unwrap_err().contains("whole workloads"));
}

#[test]
fn decoded_specs_share_one_catalog() {
    let config = bincode::config::standard();
    let bytes = bincode::encode_to_vec(Shop { spec: OPEN, ..Shop::default() }.db(), config).unwrap();
    let specs = [(); 2].map(|()| bincode::decode_from_slice::<WorkloadSpec, _>(&bytes, config).unwrap().0);
    let [first, second] = specs.each_ref().map(|spec| spec.extensions.iter().next().unwrap().bytes.as_ptr());
    assert_eq!(first, second);
}
