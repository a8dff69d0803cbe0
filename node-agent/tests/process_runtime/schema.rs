//! Each field of Kubernetes' pod spec either works with the runtimes `process` and `containers`, or `plan` and `apply` warn of it.
//! The fields come from the types of k8s-openapi, so a newer version of that crate brings its new ones here.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{
    API_VERSION, ignored_by_containers, ignored_by_processes, load_manifests, needs_kubernetes,
};
use k8s_openapi::api::core::v1::PodSpec;
use serde::de::value::{Error, MapDeserializer, StrDeserializer};
use serde::de::{Deserialize as _, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Value, json};

/// The fields that work. `{a,b}` stands for each of its words, and `[]` for an item of a list.
const WORKS: &[&str] = &[
    "{hostIPC,hostNetwork,hostPID,nodeName,nodeSelector,overhead,restartPolicy,terminationGracePeriodSeconds}",
    "tolerations[].{effect,key,operator,value}",
    "affinity.nodeAffinity.REQUIRED.nodeSelectorTerms[].{matchExpressions,matchFields}[].{key,operator,values[]}",
    "affinity.podAntiAffinity.REQUIRED[].{topologyKey,labelSelector.matchLabels}",
    "affinity.podAntiAffinity.REQUIRED[].labelSelector.matchExpressions[].{key,operator,values[]}",
    "{securityContext,containers[].securityContext}.{runAsGroup,runAsNonRoot,runAsUser}",
    "containers[].securityContext.allowPrivilegeEscalation",
    "containers[].{args[],command[],name,workingDir}",
    "containers[].resources.{limits,requests}",
    "containers[].ports[].{containerPort,hostPort,name,protocol}",
    "containers[].env[].{name,value,valueFrom.fieldRef.fieldPath}",
    "containers[].env[].valueFrom.{configMapKeyRef,secretKeyRef}.{key,name,optional}",
    "containers[].env[].valueFrom.resourceFieldRef.{containerName,divisor,resource}",
    "containers[].envFrom[].prefix",
    "containers[].envFrom[].{configMapRef,secretRef}.{name,optional}",
    "containers[].{liveness,readiness,startup}Probe.{failure,success}Threshold",
    "containers[].{liveness,readiness,startup}Probe.{initialDelay,period,terminationGracePeriod,timeout}Seconds",
    "containers[].{liveness,readiness,startup}Probe.{grpc.port,grpc.service,tcpSocket.host,tcpSocket.port}",
    "containers[].{livenessProbe,readinessProbe,startupProbe,lifecycle.preStop}.exec.command[]",
    "containers[].{livenessProbe,readinessProbe,startupProbe,lifecycle.preStop}.httpGet.{host,path,port,scheme}",
    "containers[].{livenessProbe,readinessProbe,startupProbe,lifecycle.preStop}.httpGet.httpHeaders[].{name,value}",
    "containers[].lifecycle.{preStop.sleep.seconds,stopSignal}",
    "containers[].volumeMounts[].{mountPath,name,readOnly,subPath}",
    "volumes[].{name,emptyDir.medium,emptyDir.sizeLimit,hostPath.path,hostPath.type}",
    "volumes[].persistentVolumeClaim.{claimName,readOnly}",
    "volumes[].{configMap.name,secret.secretName,projected.defaultMode}",
    "volumes[].{configMap,secret}.{defaultMode,optional}",
    "volumes[].projected.sources[].{configMap,secret}.{name,optional}",
    "volumes[].{configMap,secret,projected.sources[].configMap,projected.sources[].secret}.items[].{key,mode,path}",
];
/// The fields that work only with the runtime `containers`.
const WORKS_WITH_IMAGES: &[&str] = &[
    "{hostname,imagePullSecrets[].name,hostAliases[].ip,hostAliases[].hostnames[],dnsPolicy}",
    "dnsConfig.{nameservers[],searches[],options[].name,options[].value}",
    "securityContext.{fsGroup,supplementalGroups[],sysctls[].name,sysctls[].value}",
    "{securityContext,containers[].securityContext}.seccompProfile.{type,localhostProfile}",
    "containers[].image",
    "containers[].securityContext.{capabilities.add[],capabilities.drop[],privileged,readOnlyRootFilesystem}",
    "containers[].lifecycle.postStart.{exec.command[],sleep.seconds}",
    "containers[].lifecycle.postStart.httpGet.{host,path,port,scheme,httpHeaders[].name,httpHeaders[].value}",
];
/// The same, and not for init containers.
const HOST_ADDRESS: &str = "containers[].ports[].hostIP";
/// The field that the warning about an image covers.
const FOR_KUBERNETES: &str = "containers[].imagePullPolicy";
/// An init container has the fields of a container, and this one.
const OF_SIDECARS: &str = "initContainers[].restartPolicy";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// The paths of the fields without further fields, each with a value of its type.
type Leaves = BTreeMap<String, Value>;

/// Offers a type each of its fields, and notes the leaves.
struct Walk<'a> {
    path: String,
    leaves: &'a mut Leaves,
}

impl Walk<'_> {
    fn note(self, sample: Value) {
        self.leaves.insert(self.path, sample);
    }
}

impl<'de> Deserializer<'de> for Walk<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.note(json!(1));
        visitor.visit_i32(1)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.note(json!(true));
        visitor.visit_bool(true)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.note(json!("a"));
        visitor.visit_str("a")
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.note(json!({"cpu": "1"}));
        visitor.visit_map(MapDeserializer::new(std::iter::empty::<(&str, &str)>()))
    }

    /// Quantities and times are such types. Only a time is checked when it is read.
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.note(json!("1"));
        visitor.visit_newtype_struct(StrDeserializer::new("2030-01-01T00:00:00Z"))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.path.push_str("[]");
        visitor.visit_seq(OneItem(Some(self)))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_map(Fields { of: self, names })
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str bytes byte_buf unit unit_struct tuple tuple_struct enum
        identifier ignored_any
    }
}

struct OneItem<'a>(Option<Walk<'a>>);

impl<'de> SeqAccess<'de> for OneItem<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        self.0.take().map(|walk| seed.deserialize(walk)).transpose()
    }
}

struct Fields<'a> {
    of: Walk<'a>,
    /// The fields whose values are still to be walked.
    names: &'static [&'static str],
}

impl<'de> MapAccess<'de> for Fields<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        self.names.first().map(|name| seed.deserialize(StrDeserializer::new(name))).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let path = format!("{}.{}", self.of.path, self.names[0]).trim_start_matches('.').to_owned();
        self.names = &self.names[1..];
        seed.deserialize(Walk { path, leaves: &mut *self.of.leaves })
    }
}

fn expand(pattern: &str) -> Vec<String> {
    let Some((before, rest)) = pattern.split_once('{') else {
        return vec![pattern.replace("REQUIRED", REQUIRED)];
    };
    let (words, after) = rest.split_once('}').unwrap();
    words.split(',').flat_map(|word| expand(&format!("{before}{word}{after}"))).collect()
}

fn set(pod: &mut Value, path: &str, value: Value) {
    let mut place = pod;
    for step in path.split('.') {
        place = &mut place[step.trim_end_matches("[]")];
        if step.ends_with("[]") {
            if place.is_null() {
                *place = json!([null]);
            }
            place = &mut place[0];
        }
    }
    *place = value;
}

/// Returns a valid pod spec in which `leaf` is set.
fn pod_with(leaf: &str, sample: Value) -> Value {
    if let Some(field) = leaf.strip_prefix("initContainers") {
        let mut pod = pod_with(&format!("containers{field}"), sample);
        pod["initContainers"] =
            std::mem::replace(&mut pod["containers"], json!([{"name": "b", "command": ["b"]}]));
        return pod;
    }
    let mut pod = json!({"containers": [{"name": "a", "command": ["a"]}]});
    set(&mut pod, leaf, sample);
    // A leaf at or below `part` needs the value at the path that `rest` adds to that part.
    let mut needs = |part: &str, rest: &str, value: Value| {
        for part in expand(part).into_iter().filter(|part| is_within(leaf, part)) {
            set(&mut pod, &format!("{part}{rest}"), value.clone());
        }
    };
    let handlers =
        "containers[].{livenessProbe,readinessProbe,startupProbe,lifecycle.preStop,lifecycle.postStart}";
    needs("{restartPolicy,containers[].imagePullPolicy}", "", json!("Always"));
    needs("hostUsers", "", json!(false));
    needs("affinity.podAntiAffinity.REQUIRED[]", ".topologyKey", json!("kubernetes.io/hostname"));
    needs("affinity.podAntiAffinity.REQUIRED[]", ".labelSelector.matchLabels", json!({"app": "web"}));
    needs("{volumes[],containers[].env[]}", ".name", json!("a"));
    needs("containers[].env[].valueFrom.fieldRef", ".fieldPath", json!("status.podIP"));
    needs("containers[].env[].valueFrom.resourceFieldRef", ".resource", json!("limits.cpu"));
    needs("containers[].ports[]", ".containerPort", json!(1));
    needs("containers[].lifecycle.stopSignal", "", json!("SIGQUIT"));
    needs(&format!("{handlers}.{{grpc,httpGet,tcpSocket}}"), ".port", json!(1));
    needs(&format!("{handlers}.httpGet"), ".scheme", json!("HTTPS"));
    needs(&format!("{handlers}.httpGet.httpHeaders[]"), ".name", json!("a"));
    needs("securityContext.sysctls[]", "", json!({"name": "net.ipv4.tcp_syncookies", "value": "1"}));
    needs("volumes[].emptyDir", ".medium", json!("Memory"));
    needs("volumes[].hostPath", ".type", json!("Socket"));
    if let Some((probe, _)) = leaf.split_once("Probe.").filter(|(_, field)| !field.contains('.')) {
        set(&mut pod, &format!("{probe}Probe.exec.command[]"), json!("a"));
    }
    if leaf == "volumes[].name" || is_within(leaf, "containers[].volumeMounts") {
        set(&mut pod, "volumes[]", json!({"name": "a", "emptyDir": {}}));
    }
    if !pod["volumes"].is_null() {
        set(&mut pod, "containers[].volumeMounts[].name", json!("a"));
    }
    pod
}

fn is_within(leaf: &str, part: &str) -> bool {
    leaf.strip_prefix(part).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

/// Returns the fields of a pod spec that a runtime ignores.
type Ignored = fn(&Value, bool) -> Vec<String>;

/// Returns the fields that the warnings about a manifest with `pod` name.
fn warned_of(pod: &Value, ignored: Ignored) -> Vec<String> {
    let manifest = json!({
        "apiVersion": API_VERSION, "kind": "CodecoApp", "metadata": {"name": "trial"},
        "spec": {"codecoapp-msspec": [{"serviceName": "web", "podspec": pod}]},
    });
    let apps = load_manifests("trial.json", &manifest.to_string())
        .unwrap_or_else(|error| panic!("{pod}: {error:?}"));
    let resolved = apps[0].resolve(1).unwrap_or_else(|error| panic!("{pod}: {error:?}"));
    let pod: Value = serde_json::from_str(&resolved.services[0].workload.pod_spec_json).unwrap();
    // Each of these reads «service web: FIELD …».
    let of_any_runtime =
        apps[0].warnings().into_iter().map(|text| text.split(' ').nth(2).unwrap().to_owned());
    let fields = of_any_runtime.chain(needs_kubernetes(&pod)).chain(ignored(&pod, true));
    fields.map(|field| field.replace("[0]", "[]").replace("[a]", "[]")).collect()
}

#[test]
fn each_field_of_a_pod_spec_works_or_is_warned_of() {
    assert_only_these_are_silent(ignored_by_processes, &with_init_containers(WORKS));
}

#[test]
fn each_field_of_a_pod_spec_works_with_images_or_is_warned_of() {
    let mut listed = with_init_containers(&[WORKS, WORKS_WITH_IMAGES].concat());
    listed.insert(HOST_ADDRESS.to_owned());
    assert_only_these_are_silent(ignored_by_containers, &listed);
}

fn with_init_containers(works: &[&str]) -> BTreeSet<String> {
    let mut listed: BTreeSet<String> =
        works.iter().copied().chain([FOR_KUBERNETES, OF_SIDECARS]).flat_map(expand).collect();
    let of_containers = listed.iter().filter_map(|field| field.strip_prefix("containers"));
    let of_init_containers: Vec<String> =
        of_containers.map(|field| format!("initContainers{field}")).collect();
    listed.extend(of_init_containers);
    listed
}

fn assert_only_these_are_silent(ignored: Ignored, listed: &BTreeSet<String>) {
    let mut leaves = Leaves::new();
    PodSpec::deserialize(Walk { path: String::new(), leaves: &mut leaves }).unwrap();
    assert!(
        leaves.contains_key("volumes[].projected.sources[].downwardAPI.items[].resourceFieldRef.divisor")
    );
    let mut silent = BTreeSet::new();
    for (leaf, sample) in leaves {
        let warned = warned_of(&pod_with(&leaf, sample), ignored);
        // A volume that only Kubernetes has is named by its mount.
        let is_its_mount =
            |field: &str| is_within(&leaf, "volumes") && field == "containers[].volumeMounts[]";
        if !warned.iter().any(|field| is_within(&leaf, field) || is_its_mount(field)) {
            silent.insert(leaf);
        }
    }
    let forgotten: Vec<&String> = silent.difference(listed).collect();
    assert!(forgotten.is_empty(), "make these work and list them, or warn of them: {forgotten:#?}");
    let disowned: Vec<&String> = listed.difference(&silent).collect();
    assert!(disowned.is_empty(), "these are listed, but are warned of or are no fields: {disowned:#?}");
}
