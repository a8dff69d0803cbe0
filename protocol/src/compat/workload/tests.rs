//! Tests of specifications against the layout of 0.2.0.

use super::*;
use crate::api::{CodecoApp, load_manifests};
use crate::extension::{Extension, numbers};
use crate::ids::{AppName, Namespace};
use crate::resources::Resources;
use crate::workload::{PartitionPolicy, RestartPolicy};

/// `WorkloadSpec` as 0.2.0 declares it.
#[derive(Debug, Encode, Decode)]
struct Released {
    namespace: Namespace,
    app: AppName,
    generation: u64,
    containers: Vec<ContainerSpec>,
    restart: RestartPolicy,
    stop_grace: Micros,
    resources: Resources,
    partition: PartitionPolicy,
    pod_spec_json: String,
    lost_after: Option<Micros>,
}

impl Released {
    /// Returns a container's variables, without the three that name its service.
    fn variables(&self, container: usize) -> Vec<String> {
        let all = self.containers[container].env.iter();
        let shown =
            all.filter(|(name, _)| !["CODECO_APP", "CODECO_SERVICE", "CODECO_NAMESPACE"].contains(&&**name));
        shown.map(|(name, value)| format!("{name}={value}")).collect()
    }
}

/// Encodes `value` and decodes it as a `T`, with the integers of the wire and with those of the guard.
fn read_as<T: Decode<()> + Encode>(value: &impl Encode) -> T {
    let wire = bincode::config::standard();
    let guard = wire.with_fixed_int_encoding();
    let bytes = bincode::encode_to_vec(value, wire).unwrap();
    let (read, len): (T, usize) = bincode::decode_from_slice(&bytes, wire).unwrap();
    assert_eq!(len, bytes.len());
    assert_eq!(bincode::encode_to_vec(&read, guard).unwrap(), bincode::encode_to_vec(value, guard).unwrap());
    read
}

/// Returns an application whose first service has two containers with the variables `env`, and a channel.
fn manifest(env: &str, placement: &str) -> CodecoApp {
    let text = format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: shop}}
spec:
  performanceProfile: Greenness
  codecoapp-msspec:
    - serviceName: web
      serviceChannels: [{{otherService: {{serviceName: db, port: 5432}}}}]
      podspec:
        restartPolicy: OnFailure
        containers: [{{name: a, image: i, env: {env}}}, {{name: b, image: i, env: {env}}}]
    - serviceName: db
      podspec: {{containers: [{{name: db, image: i}}]}}
  placement: {{services: {{web: {placement}}}}}
"
    );
    load_manifests("shop.yaml", &text).unwrap().remove(0)
}

fn spec_of(app: &CodecoApp) -> WorkloadSpec {
    app.resolve(1).unwrap().services.remove(0).workload
}

#[test]
fn settings_of_a_manifest_are_written_as_the_release_writes_them() {
    let cases: [(&str, &[&str]); 3] = [
        (
            "{partitionPolicy: fence, coldStart: alone, minReady: 2s, schedule: '@daily', startWithin: 1h}",
            &[
                "A=1",
                "CODECO_COLD_START=alone",
                "CODECO_MIN_READY_US=2000000",
                "CODECO_SCHEDULE=@daily",
                "CODECO_START_WITHIN_US=3600000000",
            ],
        ),
        (
            "{each: node, values: {edge-1: {A: '2'}}}",
            &["A=1", "CODECO_EACH=node", r#"CODECO_VALUES={"edge-1":{"A":"2"}}"#],
        ),
        ("{replicas: 2}", &["A=1"]),
    ];
    for (placement, expected) in cases {
        let spec = spec_of(&manifest("[{name: A, value: '1'}]", placement));
        assert!(spec.containers.iter().all(|container| container.env.len() == 4), "{spec:?}");
        let released: Released = read_as(&spec);
        assert_eq!(released.variables(0), expected);
        assert_eq!(read_as::<WorkloadSpec>(&released), spec);
    }
}

#[test]
fn offer_gives_an_older_guard_the_checkpoint_and_the_peers_in_every_container() {
    let resolved = manifest("[]", "{partitionPolicy: fence, coldStart: alone}").resolve(1).unwrap();
    let mut spec = resolved.services[0].workload.clone();
    spec.set_max_unavailable(2);
    spec.set_channels(&resolved.services[0].name, &resolved.channels);
    spec.checkpoint = Some(Checkpoint { reference: Reference::read(b"7").unwrap(), fresh: true });
    let released: Released = read_as(&spec);
    let common = [
        "DB_SERVICE_HOST=db",
        "DB_SERVICE_PORT=5432",
        "CODECO_COLD_START=alone",
        "CODECO_PEERS=db",
        "CODECO_CHECKPOINT=7",
        "CODECO_CHECKPOINT_FRESH=true",
    ];
    assert_eq!(released.variables(1), common);
    let mut only_first = released.variables(0);
    only_first.retain(|variable| !common.contains(&variable.as_str()));
    let channels = r#"CODECO_CHANNELS={"outlets":[{"name":"web-db","to":"db","port":5432}]}"#;
    assert_eq!(only_first, ["CODECO_MAX_UNAVAILABLE=2", channels]);
    assert_eq!(read_as::<WorkloadSpec>(&released), spec);
}

#[test]
fn own_variable_with_a_settings_name_reaches_only_the_pod_spec_and_is_named() {
    for (name, _) in SETTINGS {
        let declared = manifest(&format!("[{{name: {name}, value: node}}]"), "{replicas: 1}");
        let by_place = manifest("[]", &format!("{{values: {{edge-1: {{{name}: node}}}}}}"));
        for app in [declared, by_place] {
            assert!(app.warnings().iter().any(|warning| warning.contains(name)), "{:?}", app.warnings());
            let mut spec = spec_of(&app);
            spec.choose_values("edge-1", None);
            assert_eq!(*spec.settings, Settings::default());
            assert!(spec.pod_spec_json.contains(name));
            let released: Released = read_as(&spec);
            assert_eq!(released.variables(0), [""; 0]);
            assert_eq!(read_as::<WorkloadSpec>(&released), spec);
        }
    }
}

#[test]
fn variable_that_code_adds_is_never_written_as_a_setting() {
    let mut spec = spec_of(&manifest("[]", "{replicas: 1}"));
    spec.containers[0].env.push((EACH.to_owned(), "node".to_owned()));
    assert_eq!(read_as::<WorkloadSpec>(&spec).each(), None);
}

#[test]
fn unknown_extension_survives_this_version_and_the_release() {
    let mut spec = spec_of(&manifest("[]", "{each: cluster}"));
    spec.extensions.insert(Extension { number: numbers::UNASSIGNED, bytes: vec![0, 255, 7].into() }).unwrap();
    assert_eq!(read_as::<WorkloadSpec>(&read_as::<Released>(&spec)), spec);
    spec.containers.clear();
    assert_eq!(read_as::<WorkloadSpec>(&read_as::<Released>(&spec)), spec);
}
