//! Keeps the table complete: each field of Kubernetes' pod spec that the runtime's sources name must be tried
//! there, or be listed here as harmless. The code for images needs containerd, so a story tries its fields.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use k8s_openapi::api::core::v1;
use serde::de::value::Error;
use serde::de::{Deserialize, Deserializer, Error as _, Visitor};
use serde_json::Value;

use super::table;

/// The code that reads a pod spec for the runtime `process`, relative to this crate.
const SOURCES: [&str; 6] = [
    "src/guard",
    "src/runtime/process",
    "../protocol/src/api/lifecycle.rs",
    "../protocol/src/api/volume_support.rs",
    "../protocol/src/api/read/pod.rs",
    "../protocol/src/api/read/probe.rs",
];
/// The further code that reads a pod spec for the runtime `containers`.
const IMAGE_SOURCES: [&str; 2] = ["src/guard/setup/image", "src/runtime/containers"];
/// The story that tries the fields of that code as a confined team.
const IMAGE_STORY: &str = "../tests/stories/containers/baseline.rs";
/// Keys of an image's and runc's documents, which equal fields that are not read.
const OF_OCI: [&str; 2] = ["os", "user"];
/// The guard of Kubernetes' pods, whose kubelet reads their specs.
const POD_GUARD: &str = "src/guard/pods";

/// Fields that give a workload nothing that its own program could not do.
#[rustfmt::skip]
const HARMLESS: &[&str] = &[
    // Texts for the program.
    "args", "value", "prefix", "optional", "fieldRef", "fieldPath", "resourceFieldRef",
    // Amounts and times.
    "resources", "requests", "limits", "restartPolicy", "terminationGracePeriodSeconds",
    "initialDelaySeconds", "successThreshold", "failureThreshold", "sleep", "seconds",
    // A signal for the program itself.
    "stopSignal",
    // Parts of a request to the node's own address.
    "grpc", "service", "scheme", "httpHeaders", "protocol",
    // Fields that are read, and not used on the node.
    "image", "imagePullPolicy", "nodeSelector", "schedulerName",
    // The name of a folder in the agent's state, which equals a field of `resources`.
    "claims",
];

/// Collects the names that a type passes to `deserialize_struct`.
struct FieldNames<'a>(&'a mut BTreeSet<&'static str>);

impl<'de> Deserializer<'de> for FieldNames<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("there is no value"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.extend(fields);
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

/// Returns the fields of a pod spec, and of each part of it that the table or [`HARMLESS`] names.
fn fields_of_kubernetes() -> BTreeSet<&'static str> {
    let mut names = BTreeSet::new();
    macro_rules! collect {
        ($($kind:ident)*) => { $(let _ = v1::$kind::deserialize(FieldNames(&mut names));)* };
    }
    collect! {
        PodSpec PodSecurityContext Container SecurityContext ContainerPort ResourceRequirements
        EnvVar EnvVarSource EnvFromSource ObjectFieldSelector SecretKeySelector ConfigMapKeySelector
        Volume VolumeMount EmptyDirVolumeSource HostPathVolumeSource PersistentVolumeClaimVolumeSource
        SecretVolumeSource ConfigMapVolumeSource ProjectedVolumeSource VolumeProjection KeyToPath
        Capabilities SeccompProfile Sysctl HostAlias PodDNSConfig PodDNSConfigOption
        Probe ExecAction HTTPGetAction TCPSocketAction GRPCAction Lifecycle LifecycleHandler SleepAction
    }
    names
}

/// Returns the text of the files at `paths`, without their tests and without the folders `skipped`.
fn source_text(paths: &[&str], skipped: &[&str]) -> String {
    let home = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut ahead: Vec<PathBuf> = paths.iter().map(|path| home.join(path)).collect();
    let mut text = String::new();
    while let Some(path) = ahead.pop() {
        if path.is_file() {
            let source = fs::read_to_string(&path).unwrap();
            text += source.split("#[cfg(test)]\nmod tests {").next().unwrap();
        } else if skipped.iter().all(|other| path != home.join(other)) {
            ahead.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        }
    }
    text
}

fn has_key(value: &Value, key: &str) -> bool {
    match value {
        Value::Object(object) => object.contains_key(key) || object.values().any(|inner| has_key(inner, key)),
        Value::Array(list) => list.iter().any(|inner| has_key(inner, key)),
        _ => false,
    }
}

#[test]
fn table_tries_every_field_that_the_runtime_reads() {
    let attempts = table::attempts(Path::new("/site"), "other", "").into_iter().map(|(pod, _)| pod);
    let pods: Value = attempts.chain(table::forbidden().into_iter().map(|(pod, _)| pod)).collect();
    let sources = source_text(&SOURCES, &[POD_GUARD, IMAGE_SOURCES[0]]);
    let mut read = fields_of_kubernetes();
    read.retain(|field| sources.contains(&format!("\"{field}\"")));
    assert!(read.contains("subPath") && read.contains("runAsUser"), "the search finds nothing: {read:?}");
    read.retain(|field| !has_key(&pods, field) && !HARMLESS.contains(field));
    assert!(read.is_empty(), "try these fields in the table, or list them as harmless: {read:?}");
}

#[test]
fn story_tries_every_field_that_the_code_for_images_reads() {
    let (sources, story) = (source_text(&IMAGE_SOURCES, &[]), source_text(&[IMAGE_STORY], &[]));
    let mut read = fields_of_kubernetes();
    read.retain(|field| sources.contains(&format!("\"{field}\"")));
    assert!(
        read.contains("capabilities") && read.contains("hostAliases"),
        "the search finds nothing: {read:?}"
    );
    read.retain(|field| !story.contains(&format!("\"{field}\":")));
    read.retain(|field| !HARMLESS.contains(field) && !OF_OCI.contains(field));
    assert!(read.is_empty(), "try these fields in {IMAGE_STORY}, or list them as harmless: {read:?}");
}
