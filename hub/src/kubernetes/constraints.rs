//! The constraints of a `CodecoApp` that the API server checks, so that a dry run finds the common mistakes. None
//! refuses what the hub accepts.

use codeco_protocol::api::{
    CHANNELS_PER_SERVICE_MAX, CONTAINERS_MAX, REPLICAS_DEFAULT, REPLICAS_PER_SERVICE_MAX, SERVICES_MAX,
    TARGET_PERCENT_MIN,
};
use serde_json::{Value, json};

/// Maximum length of a schedule, with the spaces around it. The cost of a rule grows with it, and the API server
/// refuses a definition whose rule may cost more than ten million (`StaticEstimatedCostLimit` in
/// k8s.io/apiextensions-apiserver).
const SCHEDULE_LEN_MAX: usize = 512;

/// Adds the constraints that the Rust types do not express.
pub(super) fn add_constraints(spec: &mut Value) {
    let services = &mut spec["properties"]["codecoapp-msspec"];
    services["minItems"] = 1.into();
    services["maxItems"] = SERVICES_MAX.into();
    services["x-kubernetes-list-type"] = "map".into();
    services["x-kubernetes-list-map-keys"] = json!(["serviceName"]);
    let service = &mut services["items"]["properties"];
    // A DNS label has at most 63 characters.
    service["serviceName"]["maxLength"] = 63.into();
    service["serviceChannels"]["maxItems"] = CHANNELS_PER_SERVICE_MAX.into();
    let legacy_field = json!({ "type": "string", "description": "Of an earlier version. Nothing reads it." });
    service["nwbandwidth"] = legacy_field.clone();
    service["nwlatency"] = legacy_field;
    let channel = &mut service["serviceChannels"]["items"]["properties"];
    channel["chanelName"] =
        json!({ "type": "string", "description": "The same as channelName, as samples write it." });
    // Without this, the API server prunes the fields inside a template's `metadata` and `spec`.
    service["statefulSet"]["properties"]["volumeClaimTemplates"]["items"] =
        json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    // The pod spec is validated by the API servers of the clusters that run the pod.
    service["podspec"] = json!({
        "type": "object",
        "description": "A PodSpec of core/v1 for each replica. Unknown fields reach the cluster unchanged.",
        "x-kubernetes-preserve-unknown-fields": true,
        "required": ["containers"],
        "properties": { "containers": {
            "type": "array",
            "minItems": 1,
            "maxItems": CONTAINERS_MAX,
            "items": {
                "type": "object",
                "required": ["name"],
                "properties": { "name": { "type": "string" } },
                "x-kubernetes-preserve-unknown-fields": true,
            },
        }},
    });
    spec["properties"]["appEnergyLimit"]["maxLength"] = 3.into();
    spec["properties"]["appEnergyLimit"]["x-kubernetes-validations"] = json!([{
        "rule": "self.matches('^([0-9]{1,2}|100)?$')",
        "message": "expected per cent of the most energy of the infrastructure, 0 to 100, such as \"50\"",
    }]);
    let placement = &mut spec["properties"]["placement"];
    // Every object has this number by default.
    constrain_rules(placement, &format!("!has(self.replicas) || self.replicas == {REPLICAS_DEFAULT}"));
    let by_service = &mut placement["properties"]["services"];
    // The API server estimates the cost of a rule by this bound.
    by_service["maxProperties"] = SERVICES_MAX.into();
    constrain_rules(&mut by_service["additionalProperties"], "!has(self.replicas)");
}

/// Constrains the placement rules for all services, or those for one. `has_no_count` is a CEL expression.
fn constrain_rules(rules: &mut Value, has_no_count: &str) {
    rules["x-kubernetes-validations"] = json!([{
        "rule": format!("{has_no_count} || !has(self.each) || self.each == ''"),
        "message": "expected either replicas or each: with each, the matching nodes or clusters decide the number",
    }, {
        "rule": format!("{has_no_count} || !has(self.autoscale)"),
        "message": "expected either replicas or autoscale: with autoscale, the load decides the number",
    }]);
    let fields = &mut rules["properties"];
    fields["replicas"]["maximum"] = REPLICAS_PER_SERVICE_MAX.into();
    constrain_autoscale(&mut fields["autoscale"]["properties"]);
    fields["disruptionBudget"]["properties"]["maxUnavailable"]["maximum"] = REPLICAS_PER_SERVICE_MAX.into();
    for limit in ["maxPerNode", "maxPerCluster", "maxPerZone"] {
        let limit = &mut fields["spread"]["properties"][limit];
        limit["minimum"] = 1.into();
        limit["maximum"] = REPLICAS_PER_SERVICE_MAX.into();
    }
    fields["schedule"]["maxLength"] = SCHEDULE_LEN_MAX.into();
    fields["schedule"]["x-kubernetes-validations"] = json!([{
        "rule": format!("self.matches(r'{}')", schedule_pattern()),
        "message": "expected five fields as in a crontab (\"30 2 * * mon-fri\"), @daily, or @every 10min",
    }]);
}

fn constrain_autoscale(fields: &mut Value) {
    fields["min"]["maximum"] = REPLICAS_PER_SERVICE_MAX.into();
    fields["max"]["minimum"] = 1.into();
    fields["max"]["maximum"] = REPLICAS_PER_SERVICE_MAX.into();
    fields["target"]["minimum"] = TARGET_PERCENT_MIN.into();
    fields["target"]["maximum"] = 100.into();
    // The amount may be a number or a quantity such as `500m`, and a schema can name only one type.
    let description = fields["perReplica"]["description"].take();
    fields["perReplica"] =
        json!({ "description": description, "x-kubernetes-preserve-unknown-fields": true });
    fields["metric"]["properties"]["name"] = json!({
        "type": "string",
        "description": "Name of the metric, without labels.",
        "pattern": "^[a-zA-Z_:][a-zA-Z0-9_:]*$",
    });
}

/// Returns a regular expression that every valid schedule matches. It checks the number of fields and their values,
/// and leaves to the hub the order of ranges, the span of `@every`, and days that a month lacks.
fn schedule_pattern() -> String {
    // All but visible ASCII counts as a space, because the hub takes any space of Unicode.
    let space = "[^!-~]";
    let values = [
        "0*[1-5]?[0-9]",
        "0*(1?[0-9]|2[0-3])",
        "0*([1-9]|[12][0-9]|3[01])",
        "0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec",
        "0*[0-7]|sun|mon|tue|wed|thu|fri|sat",
    ];
    let fields =
        values.map(|value| format!(r"(\b({value})\b|[-+*?,]|/[+]?[0-9]+)+")).join(&format!("{space}+"));
    let shortcuts = "@(yearly|annually|monthly|weekly|daily|midnight|hourly|every .+)";
    format!("(?is)^{space}*({shortcuts}|{fields})?{space}*$")
}
