//! Reads `spec.objects` and `spec.contents`, and the objects that are given beside an application.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Fields, Node};
use crate::api::manifest::{API_VERSION, KIND};
use crate::api::{ListedObject, PinnedObject};
use crate::objects::{Digest, GivenObject, OBJECTS_MAX, ObjectName, ParcelError};

/// The fields that both Secrets and ConfigMaps have.
const COMMON_FIELDS: [&str; 4] = ["apiVersion", "kind", "metadata", "immutable"];

/// The objects of one list by group, kind and name. Two versions of a group mean the same object.
type Seen = BTreeSet<(String, String)>;

pub(super) fn read_listed(spec: &Fields<'_>) -> Vec<ListedObject> {
    let mut seen = Seen::new();
    let read = |node: &Node<'_>| {
        let fields = node.object()?;
        let elsewhere = "the object is a document of its own, in the application's namespace";
        let misplaced = ["namespace", "metadata", "spec", "data", "stringData"].map(|key| (key, elsewhere));
        fields.reject_unknown(&["apiVersion", "kind", "name"], &[], &misplaced);
        let object = read_name(&fields, &mut seen)?;
        let objections = [
            (object.is_cluster_scoped(), "an object in a namespace"),
            (object.is_made_by_each_cluster(), "an object that Kubernetes does not make itself"),
            (is_own_group(&object.api_version), "an object that is not of CODECO itself"),
        ];
        if let Some((_, expected)) = objections.into_iter().find(|(applies, _)| *applies) {
            node.report.add(&node.path, object.to_string(), expected, None);
        }
        Some(ListedObject::new(&object))
    };
    spec.get("objects").map_or_default(|list| list.list(OBJECTS_MAX)).iter().filter_map(read).collect()
}

pub(super) fn read_contents(spec: &Fields<'_>) -> Option<Vec<PinnedObject>> {
    let mut seen = Seen::new();
    let read = |node: &Node<'_>| {
        let fields = node.object()?;
        fields.reject_unknown(&["apiVersion", "kind", "name", "digest", "pullSecrets", "network"], &[], &[]);
        let object = read_name(&fields, &mut seen);
        let digest =
            fields.require("digest", "the digest that the home has written").and_then(|it| read_digest(&it));
        let secrets = fields.get("pullSecrets").map_or_default(|list| list.list(OBJECTS_MAX));
        let secrets: Vec<ObjectName> =
            secrets.iter().filter_map(Node::text).map(|name| ObjectName::secret(&name)).collect();
        let network = fields.get("network").and_then(|node| node.text());
        Some(PinnedObject { network, ..PinnedObject::new(&object?, digest?, &secrets) })
    };
    Some(spec.get("contents")?.list(OBJECTS_MAX).iter().filter_map(read).collect())
}

fn read_digest(node: &Node<'_>) -> Option<Digest> {
    let digest = node.value.as_str().and_then(|text| text.parse().ok());
    if digest.is_none() {
        // The value is not quoted: whoever mistakes this field may have put a Secret's content here.
        let hint =
            "the home writes spec.contents; leave it out, and give the object as a document of its own";
        node.report.add(&node.path, "another value", "64 hexadecimal digits", Some(hint.to_owned()));
    }
    digest
}

fn read_name(fields: &Fields<'_>, seen: &mut Seen) -> Option<ObjectName> {
    let text = |key: &str, expected: &str| fields.require(key, expected).and_then(|node| node.text());
    let api_version = text("apiVersion", "the object's group and version, such as networking.k8s.io/v1");
    let kind = text("kind", "the object's kind, such as Ingress");
    let name = text("name", "the object's name");
    let object = ObjectName { api_version: api_version?, kind: kind?, name: name? };
    let node = &fields.node;
    if !object.is_well_formed() {
        let found = super::quoted(&format!("{object} of {}", object.api_version));
        node.report.add(&node.path, found, "an apiVersion, a kind and a name as Kubernetes has them", None);
        return None;
    }
    if !seen.insert((object.qualified_kind(), object.name.clone())) {
        node.report.add(&node.path, format!("{object} a second time"), "each object once", None);
    }
    Some(object)
}

fn is_own_group(api_version: &str) -> bool {
    api_version.split('/').next() == API_VERSION.split('/').next()
}

/// Returns `true` for a document of Kubernetes that is not meant as an application.
pub(crate) fn is_other_object(document: &Value) -> bool {
    document["apiVersion"].as_str().is_some_and(|version| !is_own_group(version))
        && document["kind"].as_str().is_some_and(|kind| !kind.eq_ignore_ascii_case(KIND))
        && document["metadata"]["name"].is_string()
}

/// Reads such a document. No problem quotes one of its values.
pub(crate) fn read_given(node: &Node<'_>) -> Option<GivenObject> {
    let report = |error: ParcelError| {
        let name = ObjectName::of(node.value).map_or_else(|| "an object".to_owned(), |name| name.to_string());
        node.report.add(&node.path, name, "an object that can be propagated", Some(error.to_string()));
    };
    let object = GivenObject::new(node.value).map_err(report).ok()?;
    if object.stays().is_none() {
        reject_unknown_fields(node, object.name());
    }
    Some(object)
}

/// Refuses a Secret or ConfigMap with a field that Kubernetes would refuse. A misspelt `data` would travel as an empty
/// object, and an encrypted file as its cipher text.
fn reject_unknown_fields(node: &Node<'_>, name: &ObjectName) {
    let own: &[&str] = match name {
        _ if name.is_secret() => &["data", "stringData", "type"],
        _ if name.is_config_map() => &["data", "binaryData"],
        _ => return,
    };
    let is_known = |field: &str| COMMON_FIELDS.contains(&field) || own.contains(&field);
    for field in node.value.as_object().into_iter().flat_map(|it| it.keys()).filter(|it| !is_known(it)) {
        let hint = (field == "sops").then(|| "decrypt the file first, as with `sops decrypt`".to_owned());
        let expected = format!("one of {}", own.join(", "));
        node.report.add(&node.path.key(field), format!("an unknown field of {name}"), expected, hint);
    }
}
