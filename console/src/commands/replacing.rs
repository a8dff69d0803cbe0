//! Protects running applications from partial or unrelated plain manifests. kubectl touches only the objects in a
//! file, whereas an application is replaced or deleted as a whole.

use std::collections::BTreeSet;

use codeco_hub::fleet::Filter;
use codeco_protocol::api::{CodecoApp, codes};
use serde_json::{Value, json};

use crate::failure::{ExitClass, Failure};
use crate::object::parse_arg;
use crate::session::Session;

/// The fields of `spec` and of placement rules that follow from plain manifests, or that the home writes.
const DERIVED_FIELDS: [&str; 16] = [
    "codecoapp-msspec",
    "contents",
    "images",
    "objects",
    "openServices",
    "placement",
    "autoscale",
    "backoffLimit",
    "disruptionBudget",
    "each",
    "minReady",
    "partitionPolicy",
    "replicas",
    "schedule",
    "spread",
    "timeZone",
];

/// The applications of one namespace.
pub(super) struct Running(Vec<CodecoApp>);

impl Running {
    pub(super) fn in_namespace_of(app: &CodecoApp, session: &mut Session<'_>) -> Result<Self, Failure> {
        let filter = Filter { namespace: Some(parse_arg(&app.metadata.namespace)?), ..Filter::default() };
        let list = session.client()?.list_in_pages("manifests", &filter)?;
        session.warn(&list.warnings)?;
        Ok(Self(list.items))
    }

    /// Refuses to run a workload a second time only because another document comes first in the input.
    pub(super) fn check_default_name(&self, app: &CodecoApp) -> Result<(), Failure> {
        for other in self.0.iter().filter(|other| other.metadata.name != app.metadata.name) {
            if let Some(shared) = workloads(app).intersection(&workloads(other)).next() {
                let name = &other.metadata.name;
                return Err(conflict(format!("{shared} already belongs to app/{name}")).next(format!(
                    "add --name {name} to update it, or another name for a separate application"
                )));
            }
        }
        Ok(())
    }

    pub(super) fn check_update(&self, app: &CodecoApp) -> Result<(), Failure> {
        let advice =
            "give all its manifests and options, choose another --name, or add --prune to remove these";
        self.check_covered(app, parts).map_err(|refusal| refusal.next(advice))
    }

    pub(super) fn check_deletion(&self, app: &CodecoApp) -> Result<(), Failure> {
        let advice = format!("`codeco delete app/{}` deletes all of it", app.metadata.name);
        self.check_covered(app, workloads).map_err(|refusal| refusal.next(advice))
    }

    fn check_covered(
        &self,
        app: &CodecoApp,
        parts: fn(&CodecoApp) -> BTreeSet<String>,
    ) -> Result<(), Failure> {
        let name = &app.metadata.name;
        let Some(running) = self.0.iter().find(|other| other.metadata.name == *name) else { return Ok(()) };
        let missing = Vec::from_iter(&parts(running) - &parts(app));
        if missing.is_empty() {
            return Ok(());
        }
        Err(conflict(format!("app/{name} has parts that are not in the input: {}", missing.join(", "))))
    }
}

fn conflict(message: String) -> Failure {
    Failure::new(ExitClass::Error, codes::PARTIAL_INPUT, message)
}

fn workloads(app: &CodecoApp) -> BTreeSet<String> {
    app.spec.services.iter().map(|service| format!("workload {}", service.service_name)).collect()
}

/// Names the workloads, Services, listed objects and CODECO-specific settings of an application.
fn parts(app: &CodecoApp) -> BTreeSet<String> {
    let settings = |fields: Value| -> Vec<String> {
        let keys = fields.as_object().into_iter().flat_map(|fields| fields.keys());
        keys.filter(|key| !DERIVED_FIELDS.contains(&key.as_str())).cloned().collect()
    };
    let placement = app.spec.placement.clone().unwrap_or_default();
    let mut parts = workloads(app);
    parts.extend(app.listed_objects().iter().map(ToString::to_string));
    parts.extend(settings(json!(app.spec)));
    if placement.adopt_after.is_some() {
        parts.insert("adoptAfter".to_owned());
    }
    if !json!(placement.rollout)["waves"].is_null() {
        parts.insert("rollout waves".to_owned());
    }
    for service in &app.spec.services {
        let name = &service.service_name;
        parts.extend(service.network_name().map(|name| format!("Service/{name}")));
        parts.extend(
            settings(json!(placement.rules_for(name))).iter().map(|rule| format!("{rule} of {name}")),
        );
        if !service.service_channels.is_empty() {
            parts.insert(format!("channels of {name}"));
        }
    }
    parts
}
