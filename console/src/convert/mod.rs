//! Turns Kubernetes' workloads, with their Services and configuration, into applications. It reads no file and asks
//! no cluster.

mod autoscalers;
mod objects;
mod services;
#[cfg(test)]
mod tests;
mod workloads;

use std::collections::BTreeSet;

use codeco_protocol::api::{API_VERSION, KIND};
use serde_json::{Map, Value, json};

use workloads::Workload;

/// The result for one namespace.
#[derive(Debug, PartialEq)]
pub(crate) struct Converted {
    /// The `CodecoApp`, which nothing has checked yet.
    pub(crate) app: Value,
    /// The objects that travel with it.
    pub(crate) objects: Vec<Value>,
}

/// Everything that is not carried over, or that behaves differently, each as a sentence about its object.
#[derive(Debug, Default)]
pub(crate) struct Losses(pub(crate) Vec<String>);

impl Losses {
    fn add(&mut self, object: &Value, what: impl AsRef<str>) {
        self.0.push(format!("{}/{}: {}", kind_of(object), name_of(object), what.as_ref()));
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
    converted
}

fn convert_namespace(documents: &[&Value], names: Names<'_>, losses: &mut Losses) -> Option<Converted> {
    let mut workloads: Vec<Workload> = Vec::new();
    let mut others = Vec::new();
    for document in documents {
        match Workload::of(document, losses) {
            Some(workload) => workloads.push(workload.named_apart_from(&workloads, document, losses)),
            None => others.push((*document).clone()),
        }
    }
    let Some(first) = workloads.first() else {
        others.iter().for_each(|object| objects::leave_out(object, losses));
        return None;
    };
    let app = names.app.unwrap_or(&first.name).to_owned();
    others.retain(|object| !autoscalers::attach(object, &mut workloads, losses));
    others.retain_mut(|object| {
        services::attach(object, &app, &mut workloads, losses) == services::Fate::Travels
    });
    let travelling = objects::choose(&others, &workloads, names.namespace, losses);
    if workloads.len() > 1 && workloads.iter().any(|workload| workload.service.is_some()) {
        losses.0.push(format!(
            "{KIND}/{app}: its services may get different clusters, and a Service leads only to pods of its own; if they \
             call each other, add channels; on Kubernetes a clusterSelector for one cluster will do too"
        ));
    }

    let rules: Map<String, Value> =
        workloads.iter().map(|workload| (workload.name.clone(), workload.rules.clone().into())).collect();
    let services: Vec<Value> = workloads.into_iter().map(Workload::into_service).collect();
    let app = json!({
        "apiVersion": API_VERSION,
        "kind": KIND,
        "metadata": { "name": app, "namespace": names.namespace },
        "spec": { "codecoapp-msspec": services, "placement": { "services": rules }, "objects": travelling.listed },
    });
    Some(Converted { app, objects: travelling.documents })
}
