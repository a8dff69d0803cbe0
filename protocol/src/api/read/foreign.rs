//! Recognises documents written for other tools and reports one problem for each, with advice on converting
//! it.

use serde_json::Value;

use super::{Node, quoted};
use crate::api::RULES_KIND;
use crate::api::manifest::KIND;

const GUIDE: &str = "docs/start/from-kubernetes.md shows how";
const CONVERT: &str = ", which `codeco convert` does";

/// Reports a document written for another tool. Returns `false` if the format is not recognised.
pub(super) fn report_if_foreign(node: &Node<'_>) -> bool {
    let foreign = || recognise(node.value).map(|(found, advice)| (found, format!("{advice}; {GUIDE}")));
    let Some((found, advice)) = recognise_own(node.value).or_else(foreign) else { return false };
    let path = if node.value["kind"].is_string() { node.path.key("kind") } else { node.path.clone() };
    node.report.add(&path, found, KIND, Some(advice));
    true
}

/// Recognises the fleet's rules, and the output of `codeco get apps -o yaml`. Users of kubectl expect `apply` to take
/// both.
fn recognise_own(document: &Value) -> Option<(String, String)> {
    if document["kind"] == RULES_KIND {
        let advice = "`codeco rules apply -f FILE` sets the fleet's rules, from a file of their own";
        return Some((quoted(RULES_KIND), advice.to_owned()));
    }
    let is_view = document["kind"] == "AppList" || document.get("replicasWanted").is_some();
    let advice = "`codeco get app NAME -o manifest` prints a manifest";
    is_view.then(|| ("the state of an application".to_owned(), advice.to_owned()))
}

/// Returns the name of the document's format, and advice on converting it.
fn recognise(document: &Value) -> Option<(String, String)> {
    let goes_to_podspec = |part: &str| format!("{part} goes to spec.codecoapp-msspec[].podspec");
    // Documents without a `kind` are recognised by their shape; those with one, by the `kind` below.
    let Some(kind) = document["kind"].as_str() else {
        let (found, part) = match document {
            Value::String(text) if text.contains("job \"") => ("a Nomad job", "each task, as a container,"),
            // A Kubernetes object that only lacks its `kind`.
            _ if document.get("apiVersion").is_some() => return None,
            _ if document["Job"].is_object() => ("a Nomad job", "each task, as a container,"),
            _ if document["services"].is_object() => ("a Compose file", "each service, as a container,"),
            _ if document.get("sla_version").is_some() => {
                ("an Oakestra SLA", "each microservice, as a container,")
            }
            _ => return None,
        };
        return Some((found.to_owned(), goes_to_podspec(part)));
    };
    let advice = match kind {
        "Kustomization" => {
            return Some((quoted(kind), "render it first: kubectl kustomize DIR | codeco apply -f -".to_owned()));
        }
        "Deployment" | "StatefulSet" | "ReplicaSet" | "DaemonSet" | "Job" => {
            goes_to_podspec("its spec.template.spec")
                + ", the number of copies to spec.placement.replicas"
                + CONVERT
        }
        "CronJob" => {
            goes_to_podspec("its spec.jobTemplate.spec.template.spec")
                + "; its schedule and timeZone go to placement.schedule and placement.timeZone"
                + CONVERT
        }
        "Pod" => goes_to_podspec("its spec"),
        "Application" | "ApplicationGroup" => goes_to_podspec("the template of each of its workloads"),
        "Service" => {
            "give it together with the workloads that it selects".to_owned()
        }
        "ConfigMap" | "Secret" | "ServiceAccount" => {
            "give it, with `apiVersion: v1` and a metadata.name, together with an application whose pod spec names it".to_owned()
        }
        "PersistentVolumeClaim" => "give it to kubectl; on plain Linux it is a folder of the node".to_owned(),
        _ => return None,
    };
    if !super::objects::is_other_object(document) {
        return Some((
            quoted(kind),
            format!("a plain manifest needs apiVersion and metadata.name; otherwise {advice}"),
        ));
    }
    Some((quoted(kind), advice))
}
