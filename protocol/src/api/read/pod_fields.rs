//! The fields of Kubernetes' pod spec (core/v1, as of 1.37), and detection of misspellings.
//!
//! A pod spec may contain fields newer than this program, so an unknown field is not an error. A near miss of
//! a known field is an error, because it would be ignored silently.

use serde_json::Value;

use super::Fields;
use crate::api::suggest::misspelt;

pub(crate) const POD: &[&str] = &[
    "activeDeadlineSeconds",
    "affinity",
    "automountServiceAccountToken",
    "containers",
    "dnsConfig",
    "dnsPolicy",
    "enableServiceLinks",
    "ephemeralContainers",
    "evictionResponders",
    "hostAliases",
    "hostIPC",
    "hostNetwork",
    "hostPID",
    "hostUsers",
    "hostname",
    "hostnameOverride",
    "imagePullSecrets",
    "initContainers",
    "nodeName",
    "nodeSelector",
    "os",
    "overhead",
    "preemptionPolicy",
    "priority",
    "priorityClassName",
    "readinessGates",
    "resourceClaims",
    "resources",
    "restartPolicy",
    "runtimeClassName",
    "schedulerName",
    "schedulingGates",
    "schedulingGroup",
    "securityContext",
    "serviceAccount",
    "serviceAccountName",
    "setHostnameAsFQDN",
    "shareProcessNamespace",
    "subdomain",
    "terminationGracePeriodSeconds",
    "tolerations",
    "topologySpreadConstraints",
    "volumes",
];
pub(crate) const CONTAINER: &[&str] = &[
    "args",
    "command",
    "env",
    "envFrom",
    "image",
    "imagePullPolicy",
    "lifecycle",
    "livenessProbe",
    "name",
    "ports",
    "readinessProbe",
    "resizePolicy",
    "resources",
    "restartPolicy",
    "restartPolicyRules",
    "securityContext",
    "startupProbe",
    "stdin",
    "stdinOnce",
    "terminationMessagePath",
    "terminationMessagePolicy",
    "tty",
    "volumeDevices",
    "volumeMounts",
    "workingDir",
];
pub(super) const VARIABLE: &[&str] = &["name", "value", "valueFrom"];
pub(super) const PORT: &[&str] = &["containerPort", "hostIP", "hostPort", "name", "protocol"];
pub(super) const RESOURCES: &[&str] = &["claims", "limits", "requests"];
/// Security context fields that select the user.
pub(super) const USER: &[&str] = &["runAsGroup", "runAsNonRoot", "runAsUser"];

/// The boolean fields, at any depth of a pod spec.
const BOOLEANS: [&str; 18] = [
    "allowPrivilegeEscalation",
    "automountServiceAccountToken",
    "enableServiceLinks",
    "hostIPC",
    "hostNetwork",
    "hostPID",
    "hostProcess",
    "hostUsers",
    "optional",
    "privileged",
    "readOnly",
    "readOnlyRootFilesystem",
    "runAsNonRoot",
    "setHostnameAsFQDN",
    "shareProcessNamespace",
    "stdin",
    "stdinOnce",
    "tty",
];
const FILE_MODES: [&str; 2] = ["defaultMode", "mode"];
/// Maps with user-defined keys, whose values are never converted.
const FREE_FORM: [&str; 6] =
    ["annotations", "labels", "matchLabels", "nodeSelector", "options", "volumeAttributes"];

/// Reports fields that look like misspellings of a field in `known`.
pub(super) fn report_misspellings(fields: &Fields<'_>, known: &[&str]) {
    for (key, node) in fields.each().filter(|(key, _)| !known.contains(&key.as_str())) {
        if node.report.is_full() {
            return;
        }
        if let Some(word) = misspelt(key, known) {
            let hint = Some(format!("did you mean {word:?}?"));
            node.report.add(&node.path, "an unknown field", format!("the field {word}"), hint);
        } else if !key.chars().all(|c| c.is_ascii_graphic()) {
            node.report.add(&node.path, "an unknown field", "a name without blanks, in ASCII", None);
        }
    }
}

/// Converts `yes` to a boolean and `0644` to a number in the fields that hold such values, as kubectl does
/// with YAML 1.1 (yaml.org/type/bool.html, int.html). Our YAML 1.2 parser reads them as strings, which an API
/// server would reject.
pub(super) fn coerce_yaml_1_1(value: &mut Value) {
    match value {
        Value::Array(list) => list.iter_mut().for_each(coerce_yaml_1_1),
        Value::Object(object) => {
            for (key, value) in object.iter_mut().filter(|(key, _)| !FREE_FORM.contains(&key.as_str())) {
                match value.as_str().and_then(|text| yaml_1_1_value(key, text)) {
                    Some(coerced) => *value = coerced,
                    None => coerce_yaml_1_1(value),
                }
            }
        }
        _ => {}
    }
}

/// Returns the YAML 1.1 value of `text`, if `key` is a boolean or file mode field.
fn yaml_1_1_value(key: &str, text: &str) -> Option<Value> {
    if FILE_MODES.contains(&key) {
        return u32::from_str_radix(text.strip_prefix('0')?, 8).ok().map(Value::from);
    }
    match text.to_ascii_lowercase().as_str() {
        "y" | "yes" | "on" if BOOLEANS.contains(&key) => Some(true.into()),
        "n" | "no" | "off" if BOOLEANS.contains(&key) => Some(false.into()),
        _ => None,
    }
}
