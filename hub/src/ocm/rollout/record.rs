//! A cluster's progress, kept in annotations of its `ManagedClusterAddOn`. It is written in one request with the
//! template's name in `spec.configs`, so every hub reads the same, also after a restart.

use codeco_protocol::api::{parse_rfc3339, rfc3339};
use codeco_protocol::units::WallTime;
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::plan::TEMPLATE;
use crate::ocm::clusters::list;

const STAGE: &str = "codeco.he-codeco.eu/template-stage";
const SINCE: &str = "codeco.he-codeco.eu/template-since";
pub(super) const GROUP: &str = "addon.open-cluster-management.io";
const TEMPLATES: &str = "addontemplates";

/// The progress of a cluster with its template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// OCM had given it the template before the hub took over.
    Adopted,
    /// It is the cluster's first. A failure says nothing about the template, because the cluster may not be ready.
    Installing,
    /// It replaces another.
    Updating,
    /// Its agents have run. A later outage does not change that.
    Running,
    /// The update has missed its deadline.
    Failed,
}

impl Stage {
    const ALL: [Self; 5] = [Self::Adopted, Self::Installing, Self::Updating, Self::Running, Self::Failed];

    fn name(self) -> &'static str {
        match self {
            Self::Adopted => "Adopted",
            Self::Installing => "Installing",
            Self::Updating => "Updating",
            Self::Running => "Running",
            Self::Failed => "Failed",
        }
    }
}

/// The template that the hub has given a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) template: String,
    pub(super) stage: Stage,
    /// Start of the stage.
    pub(super) since: WallTime,
}

/// The state of a cluster's `ManagedClusterAddOn`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Installed {
    Missing,
    /// It is being deleted.
    Leaving,
    /// Somebody else has made it. OCM may have given it a template.
    Unrecorded(Option<String>),
    /// An operator has named a template, which the hub leaves alone.
    Held,
    /// An edit has dropped the template from `spec.configs`.
    Unnamed(Record),
    Recorded(Record),
}

impl Installed {
    pub(super) fn of(addon: &DynamicObject) -> Self {
        if addon.metadata.deletion_timestamp.is_some() {
            return Self::Leaving;
        }
        let named = list(addon, "/spec/configs").find(|config| is_template(config));
        match (Record::read(addon), named) {
            (Some(record), Some(config)) if config["name"] == record.template => Self::Recorded(record),
            (_, Some(_)) => Self::Held,
            (Some(record), None) => Self::Unnamed(record),
            (None, None) => {
                let in_use = list(addon, "/status/configReferences").find(|config| is_template(config));
                Self::Unrecorded(
                    in_use.and_then(|it| it["desiredConfig"]["name"].as_str()).map(str::to_owned),
                )
            }
        }
    }

    pub(super) fn record(&self) -> Option<&Record> {
        match self {
            Self::Unnamed(record) | Self::Recorded(record) => Some(record),
            Self::Missing | Self::Leaving | Self::Unrecorded(_) | Self::Held => None,
        }
    }
}

fn is_template(config: &Value) -> bool {
    config["group"] == GROUP && config["resource"] == TEMPLATES
}

impl Record {
    fn read(addon: &DynamicObject) -> Option<Self> {
        let annotations = addon.annotations();
        let stage = annotations.get(STAGE)?;
        Some(Self {
            template: annotations.get(TEMPLATE)?.clone(),
            stage: Stage::ALL.into_iter().find(|known| known.name() == stage.as_str())?,
            since: parse_rfc3339(annotations.get(SINCE)?)?,
        })
    }

    /// Returns the fields of an add-on that has this record and no other configuration.
    pub(super) fn fields(&self) -> Value {
        let annotations =
            json!({ TEMPLATE: self.template, STAGE: self.stage.name(), SINCE: rfc3339(self.since) });
        let config = json!({ "group": GROUP, "resource": TEMPLATES, "name": self.template });
        json!({ "metadata": { "annotations": annotations }, "spec": { "configs": [config] } })
    }

    /// Returns the merge patch that gives `addon` this record. It replaces the whole list of configurations, so it
    /// holds only for the version that was read.
    pub(super) fn patch(&self, addon: &DynamicObject) -> Value {
        let mut patch = self.fields();
        let others = list(addon, "/spec/configs").filter(|config| !is_template(config));
        let configs: Vec<Value> = others.chain([&patch["spec"]["configs"][0]]).cloned().collect();
        patch["spec"]["configs"] = configs.into();
        patch["metadata"]["resourceVersion"] = json!(addon.metadata.resource_version);
        patch
    }
}

/// Returns the merge patch that keeps a `ManagedClusterAddOn` at the template that OCM has given it, if it needs one.
///
/// Under the strategy `Manual`, OCM gives a new default template at once to every add-on that names none
/// (`generateRolloutResult` in pkg/addon/controllers/addonconfiguration/graph.go).
#[must_use]
pub fn adoption(addon: &DynamicObject, now: WallTime) -> Option<Value> {
    let record = match Installed::of(addon) {
        Installed::Unrecorded(Some(template)) => Record { template, stage: Stage::Adopted, since: now },
        Installed::Unnamed(record) => record,
        _ => return None,
    };
    Some(record.patch(addon))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addon(fields: Value) -> DynamicObject {
        serde_json::from_value(fields).unwrap()
    }

    #[test]
    fn adoption_names_the_template_in_use_and_keeps_other_configurations() {
        let site = json!({ "group": GROUP, "resource": "addondeploymentconfigs", "name": "site" });
        let in_use = json!({ "group": GROUP, "resource": TEMPLATES, "desiredConfig": { "name": "old" } });
        let found = addon(json!({
            "metadata": { "resourceVersion": "7" },
            "spec": { "configs": [site] }, "status": { "configReferences": [site, in_use] },
        }));
        let patch = adoption(&found, WallTime(5_000)).unwrap();
        assert_eq!(patch["metadata"]["resourceVersion"], "7");
        assert_eq!(patch["spec"]["configs"][0], site);
        let adopted = addon(patch);
        let record = Record { template: "old".to_owned(), stage: Stage::Adopted, since: WallTime(5_000) };
        assert_eq!(Installed::of(&adopted), Installed::Recorded(record));
        assert_eq!(adoption(&adopted, WallTime(6_000)), None);
    }

    #[test]
    fn template_that_an_operator_has_named_is_held_and_a_dropped_one_is_missed() {
        let record = Record { template: "new".to_owned(), stage: Stage::Failed, since: WallTime(5_000) };
        let edited = |pointer: &str, value: Value| {
            let mut fields = record.fields();
            *fields.pointer_mut(pointer).unwrap() = value;
            Installed::of(&addon(fields))
        };
        assert_eq!(edited("/spec/configs/0/name", json!("mine")), Installed::Held);
        assert_eq!(edited("/metadata/annotations", json!({})), Installed::Held);
        assert_eq!(edited("/spec/configs", json!([])), Installed::Unnamed(record.clone()));
    }
}
