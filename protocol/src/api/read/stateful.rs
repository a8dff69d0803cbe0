//! Reads `statefulSet`.

use serde_json::{Map, Value};

use super::fields::UniqueNames;
use super::{Fields, Node};
use crate::api::stateful::{CLAIM_TEMPLATES_MAX, StatefulSettings};

/// Leaves room for a hyphen and four digits in a DNS label.
const SERVICE_NAME_LEN_MAX: usize = 58;

pub(super) fn read_stateful_set(service: &Fields<'_>) -> Option<StatefulSettings> {
    let fields = service.get("statefulSet")?.object()?;
    if let Some(name) = service.get("serviceName")
        && name.value.as_str().is_some_and(|name| name.len() > SERVICE_NAME_LEN_MAX)
    {
        name.report_expected(format!("at most {SERVICE_NAME_LEN_MAX} characters, to fit into a host name"));
    }
    fields.reject_unknown(&["serviceName", "volumeClaimTemplates"], &[], &[]);
    let templates = fields.get("volumeClaimTemplates").map(|list| list.list(CLAIM_TEMPLATES_MAX));
    let mut names = UniqueNames::default();
    let templates = templates.iter().flatten().filter_map(|node| read_template(node, &mut names));
    Some(StatefulSettings {
        service_name: fields.non_empty("serviceName").and_then(|name| name.name()),
        volume_claim_templates: templates.collect(),
    })
}

fn read_template(node: &Node<'_>, names: &mut UniqueNames) -> Option<Map<String, Value>> {
    let fields = node.object()?;
    let ignored = ["apiVersion", "kind", "status"];
    fields.reject_unknown(&["metadata", "spec"], &ignored, &[]);
    fields.require("spec", "the spec of a PersistentVolumeClaim")?.object()?;
    let metadata = fields.require("metadata", "an object with a name")?.object()?;
    let name = metadata.require("name", "the name of the volume")?.name()?;
    names.check(&metadata, "name", &name, "claim template of this service");
    Some(fields.rest(&ignored))
}
