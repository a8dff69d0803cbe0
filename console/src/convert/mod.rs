//! Turns Kubernetes' workloads, with their Services and configuration, into applications. It reads no file and asks
//! no cluster.

mod autoscalers;
mod installed;
mod labels;
mod losses;
mod objects;
mod scheduling;
mod services;
#[cfg(test)]
mod tests;
mod workloads;

use std::collections::BTreeSet;

use codeco_protocol::api::{API_VERSION, KIND, ManifestError, is_reserved_label, items};
use codeco_protocol::objects::GivenObject;
use serde_json::{Map, Value, json};

pub(crate) use losses::{Loss, Losses};
use workloads::Workload;
pub(crate) use workloads::is_workload;

/// The result for one namespace.
#[derive(Debug, PartialEq)]
pub(crate) struct Converted {
    /// The `CodecoApp`, which nothing has checked yet.
    pub(crate) app: Value,
    /// The objects that travel with it.
    pub(crate) objects: Vec<GivenObject>,
}

impl Converted {
    /// Rewrites the errors about a service of `app` so that they name its workload.
    pub(crate) fn locate(&self, mut errors: Vec<ManifestError>) -> Vec<ManifestError> {
        for (index, service) in items(&self.app["spec"], "codecoapp-msspec") {
            for error in &mut errors {
                if let Some(field) = error.field.strip_prefix(&format!("spec.codecoapp-msspec[{index}].")) {
                    error.field = field.to_owned();
                    error.file = format!("workload {}", service["serviceName"]);
                    error.document = 0;
                }
            }
        }
        errors
    }
}

/// The names for which the documents leave room.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Names<'a> {
    /// The application's. Without it, that of its first service.
    pub(crate) app: Option<&'a str>,
    /// The namespace of documents that name none.
    pub(crate) namespace: &'a str,
}

fn kind_of(object: &Value) -> &str {
    object["kind"].as_str().unwrap_or("document")
}

fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

fn group_of(object: &Value) -> &str {
    object["apiVersion"].as_str().and_then(|version| version.rsplit_once('/')).map_or("", |(group, _)| group)
}

fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null())
}

/// Makes one application of the workloads of each namespace.
pub(crate) fn convert(documents: &[Value], names: Names<'_>, losses: &mut Losses) -> Vec<Converted> {
    let namespace_of = |object: &Value| {
        let own = object["metadata"]["namespace"].as_str().filter(|name| !name.is_empty());
        own.unwrap_or(names.namespace).to_owned()
    };
    let namespaces: BTreeSet<String> = documents.iter().map(namespace_of).collect();
    let mut converted = Vec::new();
    for namespace in namespaces {
        let own: Vec<&Value> = documents.iter().filter(|object| namespace_of(object) == namespace).collect();
        converted.extend(convert_namespace(&own, Names { namespace: &namespace, ..names }, losses));
    }
    for Converted { app, .. } in converted.iter().skip(1) {
        let namespace = &app["metadata"]["namespace"];
        let message = format!(
            "namespace {namespace} is a separate application; calls between applications need channels"
        );
        losses.add(Loss::Namespaces, app, message);
    }
    converted
}

fn convert_namespace(documents: &[&Value], names: Names<'_>, losses: &mut Losses) -> Option<Converted> {
    let mut workloads: Vec<Workload<'_>> = Vec::new();
    let mut others = Vec::new();
    for document in installed::select(documents, losses) {
        match Workload::of(document, losses) {
            Some(workload) => workloads.push(workload.named_apart_from(&workloads, losses)),
            None => others.push(document.clone()),
        }
    }
    let Some(first) = workloads.first() else {
        others.iter().for_each(|object| objects::leave_out(object, losses));
        return None;
    };
    let app = names.app.unwrap_or(&first.name).to_owned();
    others.retain(|object| !autoscalers::attach(object, &mut workloads, losses));
    others.retain(|object| !scheduling::attach_budget(object, &mut workloads));
    let pods: Vec<Value> = workloads.iter().map(|workload| workload.labels.clone()).collect();
    for workload in &mut workloads {
        workload.report_ordering(losses);
        scheduling::convert_affinity(workload, &pods, losses);
        labels::rewrite_pod(&mut workload.pod, &pods);
    }
    labels::rewrite_objects(&mut others, &pods, losses);
    let object_count = others.len();
    others.retain_mut(|object| {
        services::attach(object, object_count, &mut workloads, losses) == services::Fate::Travels
    });
    let travelling = objects::choose(others, &workloads, names.namespace, losses);

    let rules: Map<String, Value> =
        workloads.iter().map(|workload| (workload.name.clone(), workload.rules.clone())).collect();
    let services: Vec<Value> = workloads.into_iter().map(Workload::into_service).collect();
    let app = json!({
        "apiVersion": API_VERSION,
        "kind": KIND,
        "metadata": { "name": app, "namespace": names.namespace },
        "spec": {
            "codecoapp-msspec": services,
            "openServices": true,
            "placement": { "services": rules },
            "objects": travelling.listed,
        },
    });
    let reserved: BTreeSet<&str> = pods
        .iter()
        .flat_map(entries)
        .map(|(key, _)| key.as_str())
        .filter(|key| is_reserved_label(key))
        .collect();
    if !reserved.is_empty() {
        let message = format!(
            "the pod labels {} move to the prefix {}; update any NetworkPolicy or other selector outside this input",
            Vec::from_iter(reserved).join(", "),
            labels::ALIAS_PREFIX
        );
        losses.add(Loss::Renamed, &app, message);
    }
    Some(Converted { app, objects: travelling.documents })
}
