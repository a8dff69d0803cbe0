//! Chooses the objects that travel with a converted application, and says what to do about the others.

use std::collections::BTreeSet;

use codeco_protocol::api::is_reserved_label;
use codeco_protocol::objects::{GivenObject, ObjectName, named_by_pod};
use serde_json::{Value, json};

use super::workloads::Workload;
use super::{Losses, entries, kind_of};

/// The objects of one application.
#[derive(Debug, Default)]
pub(super) struct Travelling {
    pub(super) documents: Vec<Value>,
    /// The entries of `spec.objects`, for those that no pod names.
    pub(super) listed: Vec<Value>,
}

pub(super) fn choose(
    others: &[Value],
    workloads: &[Workload],
    namespace: &str,
    losses: &mut Losses,
) -> Travelling {
    let named: BTreeSet<ObjectName> =
        workloads.iter().flat_map(|workload| named_by_pod(&workload.pod)).collect();
    let mut missing = named.clone();
    let mut travelling = Travelling::default();
    for object in others {
        let Some(name) =
            ObjectName::of(object).filter(|it| it.is_of_default_kind() && !it.is_made_by_each_cluster())
        else {
            leave_out(object, losses);
            continue;
        };
        missing.remove(&name);
        let mut document = match GivenObject::new(object).map(|given| (given.stays(), given)) {
            Ok((None, given)) => given.to_document(),
            Ok((Some(reason), _)) => {
                losses.add(object, format!("left out, because {reason}"));
                continue;
            }
            Err(error) => {
                losses.add(object, format!("left out: {error}"));
                continue;
            }
        };
        if !named.contains(&name) {
            travelling
                .listed
                .push(json!({ "apiVersion": name.api_version, "kind": name.kind, "name": name.name }));
        }
        if selects_by_reserved_label(&object["spec"]) {
            losses.add(object, "it selects by a label whose value CODECO sets: check its selectors");
        }
        document["metadata"]["namespace"] = namespace.into();
        travelling.documents.push(document);
    }
    losses.0.extend(missing.iter().map(|name| {
        format!("{name}: a pod names it, and it was not given: add it, or create it in each cluster")
    }));
    travelling
}

fn selects_by_reserved_label(value: &Value) -> bool {
    entries(&value["matchLabels"]).any(|(key, _)| is_reserved_label(key))
        || entries(value).any(|(_, inner)| selects_by_reserved_label(inner))
        || value.as_array().is_some_and(|list| list.iter().any(selects_by_reserved_label))
}

/// Reports an object that does not travel, with the way to get its effect.
pub(super) fn leave_out(object: &Value, losses: &mut Losses) {
    let advice = match kind_of(object) {
        "Namespace" => "agents create the namespace, without its labels",
        "PodDisruptionBudget" => "set placement.disruptionBudget",
        "HorizontalPodAutoscaler" => "the number of replicas is fixed until you set placement.autoscale",
        "CodecoApp" => "it is an application already",
        _ => "apply it to each cluster that needs it",
    };
    losses.add(object, format!("left out; {advice}"));
}
