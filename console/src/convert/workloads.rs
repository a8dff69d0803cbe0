//! A Deployment, StatefulSet, DaemonSet, Job, CronJob or Pod as one service of an application.
//!
//! Fields and their defaults are those of kubernetes.io/docs/reference/kubernetes-api/workload-resources.

use std::ops::RangeInclusive;

use codeco_protocol::api::{PodSpec, is_reserved_annotation};
use serde_json::{Map, Value, json};

use super::labels::{CONVERTED, aliased};
use super::{Loss, Losses, entries, group_of, kind_of, name_of};

/// The retries of a Job that names no `backoffLimit`.
const BACKOFF_LIMIT_DEFAULT: u64 = 6;
/// Fields that only control history, cleanup or reporting.
const TUNING_FIELDS: [&str; 6] = [
    "failedJobsHistoryLimit",
    "podReplacementPolicy",
    "progressDeadlineSeconds",
    "revisionHistoryLimit",
    "successfulJobsHistoryLimit",
    "ttlSecondsAfterFinished",
];

/// One service, while it is put together.
#[derive(Debug)]
pub(super) struct Workload<'a> {
    pub(super) name: String,
    pub(super) document: &'a Value,
    pub(super) pod: Value,
    /// The labels of its pods in Kubernetes, by which Services select it.
    pub(super) labels: Value,
    annotations: Value,
    /// Its entry in `spec.placement.services`.
    pub(super) rules: Value,
    /// Its field `service`.
    pub(super) service: Option<Value>,
    stateful_set: Option<Value>,
}

/// The fields of a `spec` that are not dealt with yet.
struct Rest<'a> {
    document: &'a Value,
    path: &'static str,
    fields: Map<String, Value>,
}

impl<'a> Rest<'a> {
    fn of(document: &'a Value, path: &'static str, spec: &Value) -> Self {
        let fields = entries(spec).map(|(key, value)| (key.clone(), value.clone())).collect();
        Self { document, path, fields }
    }

    fn take(&mut self, field: &str) -> Option<Value> {
        self.fields.remove(field)
    }

    /// Names every field that is left, unless an API server would have filled it in.
    fn report(self, losses: &mut Losses) {
        for (field, _) in self.fields.iter().filter(|(field, value)| !is_default(field, value)) {
            let loss = if TUNING_FIELDS.contains(&field.as_str()) { Loss::Tuning } else { Loss::Field };
            losses.add(loss, self.document, format!("{}.{field} is not carried over", self.path));
        }
    }
}

fn is_default(field: &str, value: &Value) -> bool {
    let default = match field {
        "selector" => return true,
        "revisionHistoryLimit" => json!(10),
        "progressDeadlineSeconds" => json!(600),
        "completionMode" => json!("NonIndexed"),
        "podReplacementPolicy" => json!("TerminatingOrFailed"),
        "successfulJobsHistoryLimit" => json!(3),
        "failedJobsHistoryLimit" => json!(1),
        "persistentVolumeClaimRetentionPolicy" => json!({ "whenDeleted": "Retain", "whenScaled": "Retain" }),
        "ordinals" => json!({ "start": 0 }),
        "manualSelector" | "paused" => json!(false),
        _ => return false,
    };
    *value == default
}

/// Returns `true` for a document that runs pods.
pub(crate) fn is_workload(document: &Value) -> bool {
    template_of(document).is_some()
}

fn template_of(document: &Value) -> Option<&Value> {
    let spec = &document["spec"];
    match (group_of(document), kind_of(document)) {
        ("apps" | "extensions", "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet")
        | ("batch", "Job")
        | ("", "ReplicationController") => Some(&spec["template"]),
        ("batch", "CronJob") => Some(&spec["jobTemplate"]["spec"]["template"]),
        ("", "Pod") => Some(document),
        _ => None,
    }
}

impl<'a> Workload<'a> {
    /// Returns `None` for a document that runs no pods.
    pub(super) fn of(document: &'a Value, losses: &mut Losses) -> Option<Self> {
        let mut workload = Self::new(document, template_of(document)?, losses);
        let mut rest = Rest::of(document, "spec", &document["spec"]);
        rest.take("template");
        match kind_of(document) {
            "Pod" => return Some(workload),
            "Job" => workload.take_job(&mut rest, losses),
            "CronJob" => workload.take_cron_job(&mut rest, losses),
            "DaemonSet" => workload.set("each", "node"),
            "StatefulSet" => workload.take_stateful_set(&mut rest),
            _ => workload.set("replicas", rest.take("replicas").unwrap_or(json!(1))),
        }
        workload.take_rollout(&mut rest, losses);
        rest.report(losses);
        Some(workload)
    }

    fn new(document: &'a Value, template: &Value, losses: &mut Losses) -> Self {
        let object = |map: &Value| -> Value {
            entries(map).map(|(key, value)| (key.clone(), value.clone())).collect()
        };
        let mut labels = object(&template["metadata"]["labels"]);
        if kind_of(document) == "Job" {
            // The Job controller adds these, and policies and Services select by them.
            labels["job-name"] = name_of(document).into();
            labels["batch.kubernetes.io/job-name"] = name_of(document).into();
        }
        let annotations = template["metadata"]["annotations"].clone();
        for (key, _) in entries(&annotations).filter(|(key, _)| is_reserved_annotation(key)) {
            losses.add(Loss::Field, document, format!("the pod annotation {key} is not carried over"));
        }
        Self {
            // A workload's name may have dots, and a service's may not.
            name: name_of(document).replace('.', "-"),
            document,
            pod: object(&template["spec"]),
            labels,
            annotations,
            rules: json!({}),
            service: None,
            stateful_set: None,
        }
    }

    /// Adds the kind to a name that one of `others` has.
    pub(super) fn named_apart_from(mut self, others: &[Self], losses: &mut Losses) -> Self {
        if others.iter().any(|other| other.name == self.name) {
            self.name = format!("{}-{}", self.name, kind_of(self.document).to_lowercase());
            // The host names and claims of a StatefulSet contain its name.
            let loss = if self.stateful_set.is_some() { Loss::Field } else { Loss::Renamed };
            losses.add(
                loss,
                self.document,
                format!("its name is taken, so its service is called {}", self.name),
            );
        }
        self
    }

    fn set(&mut self, rule: &str, value: impl Into<Value>) {
        self.rules[rule] = value.into();
    }

    fn take_rollout(&mut self, rest: &mut Rest<'_>, losses: &mut Losses) {
        if let Some(seconds) = rest.take("minReadySeconds").filter(|seconds| *seconds != 0) {
            self.set("minReady", format!("{seconds}s"));
        }
        let Some(strategy) = rest.take("strategy").or_else(|| rest.take("updateStrategy")) else { return };
        match strategy["type"].as_str() {
            Some("Recreate") => self.set("partitionPolicy", "fence"),
            Some("OnDelete") => {
                losses.add(
                    Loss::Field,
                    rest.document,
                    "OnDelete is not carried over: a change replaces the copies",
                );
            }
            _ => {}
        }
        for (field, value) in entries(&strategy["rollingUpdate"]) {
            match (field.as_str(), value.as_u64()) {
                ("maxUnavailable", Some(0)) if self.stops_before_replacement() => {
                    losses.add(
                        Loss::Order,
                        rest.document,
                        "each replica stops before its replacement starts",
                    );
                }
                ("maxUnavailable", Some(count)) => {
                    self.set("disruptionBudget", json!({ "maxUnavailable": count }));
                }
                ("partition" | "maxSurge", Some(0)) => {}
                _ if *value == "25%" => {}
                ("partition", _) => {
                    losses.add(Loss::Field, rest.document, "rollingUpdate.partition is not carried over");
                }
                _ => losses.add(
                    Loss::Tuning,
                    rest.document,
                    format!("rollingUpdate.{field} is not carried over"),
                ),
            }
        }
    }

    fn take_stateful_set(&mut self, rest: &mut Rest<'_>) {
        self.set("replicas", rest.take("replicas").unwrap_or(json!(1)));
        // A StatefulSet never runs two pods of one index.
        self.set("partitionPolicy", "fence");
        rest.take("podManagementPolicy");
        self.stateful_set = Some(json!({
            "serviceName": rest.take("serviceName"),
            "volumeClaimTemplates": rest.take("volumeClaimTemplates"),
        }));
    }

    /// Returns the limits of its number of replicas.
    pub(super) fn replicas(&self) -> RangeInclusive<u64> {
        let limit = |key: &str| {
            self.rules["autoscale"][key].as_u64().or(self.rules["replicas"].as_u64()).unwrap_or(1)
        };
        limit("min")..=limit("max")
    }

    /// Returns `true` if an old and a new copy of a replica cannot overlap.
    pub(super) fn stops_before_replacement(&self) -> bool {
        self.rules["partitionPolicy"] == "fence"
            || self.rules["each"] == "node"
            || serde_json::from_value::<PodSpec>(self.pod.clone()).is_ok_and(|pod| pod.has_state())
    }

    /// Reports lost ordering guarantees. Call it after autoscalers are attached, since one replica has no order.
    pub(super) fn report_ordering(&self, losses: &mut Losses) {
        let spec = &self.document["spec"];
        if *self.replicas().end() <= 1 {
            return;
        }
        if spec["strategy"]["type"] == "Recreate" {
            losses.add(
                Loss::Order,
                self.document,
                "Recreate applies to each replica separately, so versions overlap",
            );
        }
        if self.stateful_set.is_some() && spec["podManagementPolicy"] != "Parallel" {
            losses.add(
                Loss::Order,
                self.document,
                "its replicas start together, as with podManagementPolicy: Parallel",
            );
        }
    }

    fn take_job(&mut self, rest: &mut Rest<'_>, losses: &mut Losses) {
        let parallelism = rest.take("parallelism").unwrap_or(json!(1));
        let completions = rest.take("completions").unwrap_or_else(|| parallelism.clone());
        if completions != parallelism {
            losses.add(
                Loss::Order,
                rest.document,
                format!("its {completions} completions run at once, not {parallelism} at a time"),
            );
        }
        self.set("replicas", completions);
        self.set("backoffLimit", rest.take("backoffLimit").unwrap_or(json!(BACKOFF_LIMIT_DEFAULT)));
        if let Some(seconds) = rest.take("activeDeadlineSeconds") {
            self.pod["activeDeadlineSeconds"] = seconds;
        }
        self.take_suspension(rest, losses);
    }

    fn take_cron_job(&mut self, rest: &mut Rest<'_>, losses: &mut Losses) {
        let template = rest.take("jobTemplate").unwrap_or_default();
        let mut job = Rest::of(rest.document, "spec.jobTemplate.spec", &template["spec"]);
        job.take("template");
        self.take_job(&mut job, losses);
        job.report(losses);
        for field in ["schedule", "timeZone"] {
            if let Some(value) = rest.take(field) {
                self.set(field, value);
            }
        }
        let policy = rest.take("concurrencyPolicy").unwrap_or_default();
        if policy != "Forbid" {
            // `Allow` only permits overlaps, whereas `Replace` promises to end a run that hangs.
            let loss = if policy == "Replace" { Loss::Order } else { Loss::Tuning };
            losses.add(
                loss,
                rest.document,
                "its runs never overlap or replace each other, as with concurrencyPolicy: Forbid",
            );
        }
        self.take_suspension(rest, losses);
    }

    fn take_suspension(&mut self, rest: &mut Rest<'_>, losses: &mut Losses) {
        if rest.take("suspend") == Some(json!(true)) {
            self.set("replicas", 0);
            losses.add(Loss::Tuning, rest.document, "it is suspended, so it has no replicas");
        }
    }

    /// Returns its entry in `codecoapp-msspec`.
    pub(super) fn into_service(self) -> Value {
        let mut labels = aliased(&self.labels);
        labels[CONVERTED] = "true".into();
        let annotations = entries(&self.annotations).filter(|(key, _)| !is_reserved_annotation(key));
        let annotations: Value = annotations.map(|(key, value)| (key.clone(), value.clone())).collect();
        json!({
            "serviceName": self.name,
            "podspec": self.pod,
            "podMetadata": { "labels": labels, "annotations": annotations },
            // The default would be a Service that the input did not have.
            "service": self.service.unwrap_or(json!({ "type": "None" })),
            "statefulSet": self.stateful_set,
        })
    }
}
