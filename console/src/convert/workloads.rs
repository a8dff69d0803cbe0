//! A Deployment, StatefulSet, DaemonSet, Job, CronJob or Pod as one service of an application.
//!
//! Fields and their defaults are those of kubernetes.io/docs/reference/kubernetes-api/workload-resources.

use codeco_protocol::api::{is_reserved_annotation, is_reserved_label, items};
use serde_json::{Map, Value, json};

use super::{Losses, entries, kind_of, name_of};

/// The retries of a Job that names no `backoffLimit`.
const BACKOFF_LIMIT_DEFAULT: u64 = 6;

/// One service, while it is put together.
#[derive(Debug)]
pub(super) struct Workload {
    pub(super) name: String,
    /// The kind and the name of its document.
    pub(super) origin: (String, String),
    pub(super) pod: Value,
    /// The labels of its pods in Kubernetes, by which Services select it.
    pub(super) labels: Value,
    annotations: Value,
    /// Its entry in `spec.placement.services`.
    pub(super) rules: Map<String, Value>,
    /// Its field `service`.
    pub(super) service: Option<Value>,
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
            losses.add(self.document, format!("{}.{field} is not carried over", self.path));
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
        "manualSelector" | "paused" => json!(false),
        _ => return false,
    };
    *value == default
}

impl Workload {
    /// Returns `None` for a document that runs no pods.
    pub(super) fn of(document: &Value, losses: &mut Losses) -> Option<Self> {
        let group = document["apiVersion"].as_str()?.rsplit_once('/').map_or("", |(group, _)| group);
        let kind = kind_of(document);
        let spec = &document["spec"];
        let template = match (group, kind) {
            ("apps" | "extensions", "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet") => {
                &spec["template"]
            }
            ("batch", "Job") => &spec["template"],
            ("batch", "CronJob") => &spec["jobTemplate"]["spec"]["template"],
            ("", "Pod") => return Some(Self::new(document, document, losses)),
            _ => return None,
        };
        let mut workload = Self::new(document, template, losses);
        let mut rest = Rest::of(document, "spec", spec);
        rest.take("template");
        match kind {
            "Job" => workload.take_job(&mut rest, losses),
            "CronJob" => workload.take_cron_job(&mut rest, losses),
            "DaemonSet" => workload.set("each", "node"),
            "StatefulSet" => workload.take_stateful_set(&mut rest, losses),
            _ => workload.set("replicas", rest.take("replicas").unwrap_or(json!(1))),
        }
        workload.take_rollout(&mut rest, losses);
        rest.report(losses);
        Some(workload)
    }

    fn new(document: &Value, template: &Value, losses: &mut Losses) -> Self {
        let labels = template["metadata"]["labels"].clone();
        let annotations = template["metadata"]["annotations"].clone();
        let own_labels = entries(&labels).map(|(key, _)| key.as_str()).filter(|key| is_reserved_label(key));
        let own_annotations =
            entries(&annotations).map(|(key, _)| key.as_str()).filter(|key| is_reserved_annotation(key));
        let reserved: Vec<&str> = own_labels.chain(own_annotations).collect();
        if !reserved.is_empty() {
            let keys = reserved.join(", ");
            losses.add(document, format!("its pods lose their values of {keys}: those keys are CODECO's"));
        }
        Self {
            // A workload's name may have dots, and a service's may not.
            name: name_of(document).replace('.', "-"),
            origin: (kind_of(document).to_owned(), name_of(document).to_owned()),
            pod: entries(&template["spec"]).map(|(key, value)| (key.clone(), value.clone())).collect(),
            labels,
            annotations,
            rules: Map::new(),
            service: None,
        }
    }

    /// Adds the kind to a name that one of `others` has.
    pub(super) fn named_apart_from(mut self, others: &[Self], document: &Value, losses: &mut Losses) -> Self {
        if others.iter().any(|other| other.name == self.name) {
            self.name = format!("{}-{}", self.name, kind_of(document).to_lowercase());
            losses.add(document, format!("its name is taken, so its service is called {}", self.name));
        }
        self
    }

    fn set(&mut self, rule: &str, value: impl Into<Value>) {
        self.rules.insert(rule.to_owned(), value.into());
    }

    fn take_rollout(&mut self, rest: &mut Rest<'_>, losses: &mut Losses) {
        if let Some(seconds) = rest.take("minReadySeconds").filter(|seconds| *seconds != 0) {
            self.set("minReady", format!("{seconds}s"));
        }
        let Some(strategy) = rest.take("strategy").or_else(|| rest.take("updateStrategy")) else { return };
        match strategy["type"].as_str() {
            Some("Recreate") => {
                self.set("partitionPolicy", "fence");
                losses.add(
                    rest.document,
                    "Recreate becomes `fence`: each copy stops before its own successor starts",
                );
            }
            Some("OnDelete") => {
                losses.add(rest.document, "OnDelete is not carried over: a change replaces the copies");
            }
            _ => {}
        }
        for (field, value) in entries(&strategy["rollingUpdate"]) {
            match (field.as_str(), value.as_u64()) {
                ("maxUnavailable", Some(count)) => {
                    self.set("disruptionBudget", json!({ "maxUnavailable": count }));
                }
                ("partition" | "maxSurge", Some(0)) => {}
                _ if *value == "25%" => {}
                _ => losses.add(rest.document, format!("rollingUpdate.{field} is not carried over")),
            }
        }
    }

    fn take_stateful_set(&mut self, rest: &mut Rest<'_>, losses: &mut Losses) {
        let document = rest.document;
        let mut replicas = rest.take("replicas").unwrap_or(json!(1));
        let is_several = replicas.as_u64().is_some_and(|count| count > 1);
        rest.take("serviceName");
        rest.take("podManagementPolicy");
        // A StatefulSet never runs two pods of one index.
        self.set("partitionPolicy", "fence");
        if is_several {
            losses.add(
                document,
                "its replicas have no names in DNS and start in any order; each has CODECO_INDEX",
            );
        }
        let templates = rest.take("volumeClaimTemplates").unwrap_or_default();
        for template in templates.as_array().into_iter().flatten() {
            // The name that Kubernetes gives the first replica's claim, so that existing data is found.
            let claim = format!("{}-{}-0", name_of(template), name_of(document));
            let mut volumes: Vec<Value> =
                items(&self.pod, "volumes").map(|(_, volume)| volume.clone()).collect();
            volumes.retain(|volume| volume["name"] != name_of(template));
            volumes
                .push(json!({ "name": name_of(template), "persistentVolumeClaim": { "claimName": claim } }));
            self.pod["volumes"] = volumes.into();
            losses
                .add(document, format!("claims are not made from templates: create {claim} in its cluster"));
        }
        let has_claims = templates.as_array().is_some_and(|templates| !templates.is_empty());
        if has_claims {
            // A later `codeco scale` would otherwise start a second writer on the same folder.
            self.set("spread", json!({ "maxPerNode": 1 }));
        }
        if is_several && has_claims {
            losses.add(
                document,
                format!("it has 1 replica in place of {replicas}, since all would share those claims"),
            );
            replicas = json!(1);
        }
        self.set("replicas", replicas);
    }

    fn take_job(&mut self, rest: &mut Rest<'_>, losses: &mut Losses) {
        let parallelism = rest.take("parallelism").unwrap_or(json!(1));
        let completions = rest.take("completions").unwrap_or_else(|| parallelism.clone());
        if completions != parallelism {
            losses.add(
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
            self.rules.extend(rest.take(field).map(|value| (field.to_owned(), value)));
        }
        if rest.take("concurrencyPolicy").is_none_or(|policy| policy != "Forbid") {
            losses.add(
                rest.document,
                "its runs never overlap or replace each other, as with concurrencyPolicy: Forbid",
            );
        }
        self.take_suspension(rest, losses);
    }

    fn take_suspension(&mut self, rest: &mut Rest<'_>, losses: &mut Losses) {
        if rest.take("suspend") == Some(json!(true)) {
            self.set("replicas", 0);
            losses.add(rest.document, "it is suspended, so it has no replicas");
        }
    }

    /// Returns its entry in `codecoapp-msspec`.
    pub(super) fn into_service(self) -> Value {
        let without = |map: &Value, is_reserved: fn(&str) -> bool| -> Value {
            entries(map)
                .filter(|(key, _)| !is_reserved(key))
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect()
        };
        let labels = without(&self.labels, is_reserved_label);
        let annotations = without(&self.annotations, is_reserved_annotation);
        let has_ports =
            items(&self.pod, "containers").any(|(_, container)| items(container, "ports").next().is_some());
        let mut service = json!({ "serviceName": self.name, "podspec": self.pod });
        if entries(&labels).chain(entries(&annotations)).next().is_some() {
            service["podMetadata"] = json!({ "labels": labels, "annotations": annotations });
        }
        // Ports alone would make a Service that the original did not have.
        if let Some(settings) = self.service.or_else(|| has_ports.then(|| json!({ "type": "None" }))) {
            service["service"] = settings;
        }
        service
    }
}
