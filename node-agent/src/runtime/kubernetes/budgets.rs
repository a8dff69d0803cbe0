//! Disruption budgets: one `PodDisruptionBudget` for each service with enough replicas in this cluster, so
//! that drains and autoscalers do not evict them all at once.
//!
//! A budget has a number as `minAvailable`, because every other form needs a controller with a scale
//! (`getExpectedPodCount` in pkg/controller/disruption/disruption.go).

use std::collections::BTreeMap;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};

use super::DesiredServices;
use super::drift::covers;
use super::pods::{MANAGED_BY, MANAGER, labels_of};
use super::reports::Warnings;
use crate::kubernetes::call::{CallError, call};
use crate::kubernetes::read;

/// The budgets to write, by namespace and name. `None` deletes one.
type Changes = BTreeMap<(String, String), Option<Value>>;

pub(super) async fn reconcile(
    client: &Client,
    services: &DesiredServices,
    warnings: &mut Warnings,
) -> Result<(), CallError> {
    let existing = call(Api::<PodDisruptionBudget>::all(client.clone()).list(&ListParams::default())).await?;
    let mut first_error = None;
    for ((namespace, name), budget) in changes(&existing.items, services) {
        let api: Api<PodDisruptionBudget> = Api::namespaced(client.clone(), &namespace);
        let parameters = PatchParams::apply(MANAGER).force();
        let result = match budget {
            Some(budget) => call(api.patch(&name, &parameters, &Patch::Apply(budget))).await.map(drop),
            None => call(api.delete(&name, &DeleteParams::default())).await.map(drop),
        };
        match result {
            // A missing namespace is created with its first pod, so that refusal is retried.
            Err(error) if error.is_refusal() && !error.is_missing() => {
                if warnings.is_new(format!("{namespace}/{name}")) {
                    tracing::warn!(name, %error, "a disruption budget was not written");
                }
            }
            result => first_error = first_error.or(result.err()),
        }
    }
    first_error.map_or(Ok(()), Err)
}

fn changes(existing: &[PodDisruptionBudget], services: &DesiredServices) -> Changes {
    let key = |budget: &PodDisruptionBudget| (budget.namespace().unwrap_or_default(), budget.name_any());
    let (own, foreign): (Vec<_>, Vec<_>) =
        existing.iter().partition(|budget| budget.labels().get(MANAGED_BY).is_some_and(|by| by == MANAGER));
    let mut own: BTreeMap<_, _> = own.into_iter().map(|budget| (key(budget), budget)).collect();
    let foreign: Vec<_> =
        foreign.into_iter().map(|budget| (budget.name_any(), read::budget(budget))).collect();
    let mut changes = Changes::new();
    for ((namespace, app, service), desired) in
        services.iter().filter(|(_, desired)| desired.state.min_available > 0)
    {
        // Neither name can contain a dot, so two services never share a budget.
        let (name, labels) = (format!("{app}.{service}"), labels_of(app.as_str(), service.as_str()));
        // A user's own budget wins: the API server evicts no pod that two budgets select.
        let is_covered = foreign.iter().any(|(other, budget)| {
            budget.namespace == namespace.as_str()
                && (*other == name || budget.pods.matches(|key| labels.get(key).copied()))
        });
        if is_covered {
            continue;
        }
        let key = (namespace.to_string(), name);
        let budget = json!({
            "apiVersion": "policy/v1",
            "kind": "PodDisruptionBudget",
            "metadata": { "namespace": key.0, "name": key.1, "labels": labels },
            "spec": {
                "minAvailable": desired.state.min_available,
                "selector": { "matchLabels": labels },
                // A pod that does not serve must not hold up a drain.
                "unhealthyPodEvictionPolicy": "AlwaysAllow",
            },
        });
        if !own.remove(&key).is_some_and(|live| covers(&json!(live), &budget)) {
            changes.insert(key, Some(budget));
        }
    }
    changes.extend(own.into_keys().map(|key| (key, None)));
    changes
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppName, Namespace, ServiceName};

    use super::super::desired::{DesiredService, ServiceState};
    use super::*;

    fn front(min_available: u32) -> DesiredServices {
        let key = (
            Namespace::new("shop").unwrap(),
            AppName::new("web").unwrap(),
            ServiceName::new("front").unwrap(),
        );
        [(
            key,
            DesiredService {
                state: ServiceState { min_available, ..ServiceState::default() },
                ..DesiredService::default()
            },
        )]
        .into()
    }

    #[test]
    fn budget_follows_the_service_and_gives_way_to_a_users_own() {
        let key = ("shop".to_owned(), "web.front".to_owned());
        let written = changes(&[], &front(2)).remove(&key).unwrap().unwrap();
        let mut existing = vec![crate::kubernetes::from_json(written).unwrap()];
        assert_eq!(changes(&existing, &front(2)), Changes::new());
        assert_eq!(changes(&existing, &front(3))[&key].as_ref().unwrap()["spec"]["minAvailable"], 3);
        let mut edited: Vec<PodDisruptionBudget> = existing.clone();
        edited[0].spec.as_mut().unwrap().selector = None;
        assert!(changes(&edited, &front(2))[&key].is_some());
        let deleted = Changes::from([(key, None)]);
        assert_eq!(changes(&existing, &front(0)), deleted);

        let users = |namespace: &str| {
            let selector = json!({ "matchLabels": { "serviceName": "front" } });
            let metadata = json!({ "namespace": namespace, "name": "mine" });
            crate::kubernetes::from_json(json!({ "metadata": metadata, "spec": { "selector": selector } }))
                .unwrap()
        };
        existing.push(users("elsewhere"));
        assert_eq!(changes(&existing, &front(2)), Changes::new());
        existing.push(users("shop"));
        assert_eq!(changes(&existing, &front(2)), deleted);
    }
}
