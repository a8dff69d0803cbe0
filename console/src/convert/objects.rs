//! Chooses the objects that travel with a converted application, and says what to do about the others.

use std::collections::BTreeSet;

use codeco_protocol::objects::{GivenObject, ObjectName, Stays, named_by_pod};
use serde_json::{Value, json};

use super::workloads::Workload;
use super::{Loss, Losses, entries, kind_of};

/// The objects of one application.
#[derive(Debug, Default)]
pub(super) struct Travelling {
    pub(super) documents: Vec<GivenObject>,
    /// The entries of `spec.objects`, for those that no pod names.
    pub(super) listed: Vec<Value>,
}

pub(super) fn choose(
    mut others: Vec<Value>,
    workloads: &[Workload<'_>],
    namespace: &str,
    losses: &mut Losses,
) -> Travelling {
    let named: BTreeSet<ObjectName> =
        workloads.iter().flat_map(|workload| named_by_pod(&workload.pod)).collect();
    let mut missing = named.clone();
    let mut travelling = Travelling::default();
    for object in &mut others {
        let Some(name) =
            ObjectName::of(object).filter(|it| it.is_of_default_kind() && !it.is_made_by_each_cluster())
        else {
            leave_out(object, losses);
            continue;
        };
        missing.remove(&name);
        object["metadata"]["namespace"] = namespace.into();
        match GivenObject::new(object).map(|given| (given.stays(), given)) {
            Ok((None, given)) => travelling.documents.push(given),
            Ok((Some(reason), _)) => {
                let loss = if reason == Stays::Annotated { Loss::External } else { Loss::Object };
                losses.add(loss, object, format!("left out, because {reason}"));
                continue;
            }
            Err(error) => {
                losses.add(Loss::Object, object, format!("left out: {error}"));
                continue;
            }
        }
        if !named.contains(&name) {
            travelling
                .listed
                .push(json!({ "apiVersion": name.api_version, "kind": name.kind, "name": name.name }));
        }
    }
    for ObjectName { kind, name, .. } in missing {
        let message = "a pod names it, and it was not given: add it, or create it in each cluster";
        losses.add(Loss::External, &json!({ "kind": kind, "metadata": { "name": name } }), message);
    }
    travelling
}

/// Reports an object that does not travel, with the way to get its effect.
pub(super) fn leave_out(object: &Value, losses: &mut Losses) {
    // Other labels of a namespace may select it for policies or for sidecar injection.
    let is_descriptive =
        |key: &str| key == "kubernetes.io/metadata.name" || key.starts_with("app.kubernetes.io/");
    let (loss, advice) = match kind_of(object) {
        "Namespace" if entries(&object["metadata"]["labels"]).all(|(key, _)| is_descriptive(key)) => {
            (Loss::Skipped, "agents create the namespace")
        }
        "Namespace" => (Loss::Object, "agents create the namespace, without its labels"),
        "PodDisruptionBudget" => (Loss::Object, "set placement.disruptionBudget"),
        "HorizontalPodAutoscaler" => {
            (Loss::Autoscaler, "the number of replicas is fixed until you set placement.autoscale")
        }
        "CodecoApp" => (Loss::Object, "it is an application already"),
        _ => (Loss::Object, "apply it to each cluster that needs it"),
    };
    losses.add(loss, object, format!("left out; {advice}"));
}
