//! Placeholders: pods with the requests of replicas that wait for room, so that an autoscaler adds nodes.
//!
//! Autoscalers count a pod that has no node and that a scheduler has marked `Unschedulable` (`isUnschedulable` in
//! cluster-autoscaler/utils/kubernetes/listers.go; `IsProvisionable` in Karpenter's pkg/utils/pod/scheduling.go).
//! So a placeholder is left to the default scheduler. Once that has bound it, it keeps the new node until the agent
//! there has joined. It never runs, counts as no use of the node, and makes way for any replica.
//!
//! A placeholder has neither its replica's volumes nor its zone limit, so it may hold a node that the replica
//! cannot use. Labels that only an agent sets are unknown to autoscalers, and bring no node.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_fabric::clock::boot_now;
use codeco_placement::agent_labels::{agent_label_in, comes_with_agent, label_against_growth};
use codeco_placement::lead::{AwaitedRoom, Lead};
use codeco_protocol::api::{LabelCondition, NODE_AFFINITY, affinity_terms};
use codeco_protocol::demands::HOSTNAME_LABEL;
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::messages::Demand;
use codeco_protocol::resources::PODS;
use codeco_protocol::taints::{TaintEffect, Toleration};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Api, ListParams, PostParams};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::desired::{Pace, Progress};
use super::reports::Warnings;
use super::{Shared, pod_status, pods};
use crate::kubernetes::call::{CallError, call};

/// Label of placeholders. Its value is the same for those of one service.
const LABEL: &str = "codeco.he-codeco.eu/placeholder";
/// Annotation that tells people which replica waits.
const REPLICA: &str = "codeco.he-codeco.eu/replica";
/// An image that no registry can have (RFC 6761). The chart lets an agent create no other pod without a node.
const IMAGE: &str = "codeco.invalid/placeholder";

/// The placeholders of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlaceholderSettings {
    /// Their priority class. It must not preempt, and Cluster Autoscaler ignores priorities below -10.
    pub class: String,
    /// Labels of the nodes that get agents.
    pub node_labels: Vec<(String, String)>,
}

/// The placeholder of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Placeholder {
    namespace: Namespace,
    app: AppName,
    pod: Value,
}

/// Placeholders by the names of their pods.
pub(super) type Placeholders = BTreeMap<String, Placeholder>;

pub(super) fn wanted_by(lead: &Lead, settings: Option<&PlaceholderSettings>) -> Placeholders {
    let Some(settings) = settings else { return Placeholders::new() };
    let mut wanted = Placeholders::new();
    // The home names no such replica, but the lead also asks for room by itself.
    let is_helped = |room: &&AwaitedRoom| {
        !room.needs_source && label_against_growth(&room.demand.node_selector).is_none()
    };
    for room in lead.awaited_room(boot_now()).filter(is_helped) {
        let mut pod = pod_of(&room.namespace, &room.app, &room.demand, settings);
        // A pod cannot change, so other demands make another name.
        let name = format!(
            "placeholder-{:.40}-{:08x}",
            room.app.as_str(),
            crc32fast::hash(pod.to_string().as_bytes())
        );
        pod["metadata"]["name"] = name.as_str().into();
        wanted.insert(name, Placeholder { namespace: room.namespace.clone(), app: room.app.clone(), pod });
    }
    wanted
}

fn pod_of(namespace: &Namespace, app: &AppName, demand: &Demand, settings: &PlaceholderSettings) -> Value {
    let (replica, resources) = (&demand.replica, &demand.resources);
    let service = format!("{namespace}/{app}/{}", replica.service);
    let labels = json!({ LABEL: format!("{:08x}", crc32fast::hash(service.as_bytes())) });
    // The request of an extended resource is its limit.
    let limits: BTreeMap<_, _> = resources
        .extended
        .iter()
        .filter(|(name, _)| *name != PODS)
        .map(|(name, count)| (name, count.to_string()))
        .collect();
    let requests =
        json!({ "cpu": format!("{}m", resources.cpu.0), "memory": resources.memory.0.to_string() });
    let (terms, required): (Vec<_>, Vec<&(String, String)>) =
        demand.node_selector.iter().partition(|(key, _)| key == NODE_AFFINITY);
    // Agents give themselves this label, so an autoscaler knows no group of nodes that has it.
    let required = required.into_iter().filter(|label| !comes_with_agent(label));
    let selector: BTreeMap<_, _> = settings.node_labels.iter().chain(required).cloned().collect();
    let mut affinity = json!({});
    if let Some((_, terms)) = terms.first() {
        // An autoscaler would take a term such as `fact/os notin (…)` to be met by any node.
        let terms = affinity_terms(terms).filter(|term| agent_label_in(term).is_none()).map(|term| {
            json!({ "matchExpressions": term.requirements().iter().map(expression_of).collect::<Vec<_>>() })
        });
        let terms = json!({ "nodeSelectorTerms": terms.collect::<Vec<_>>() });
        affinity["nodeAffinity"] = json!({ "requiredDuringSchedulingIgnoredDuringExecution": terms });
    }
    if demand.rules.spread.per_node == Some(1) {
        let copies = pods::labels_of(app.as_str(), replica.service.as_str());
        let apart = json!([
            { "topologyKey": HOSTNAME_LABEL, "labelSelector": { "matchLabels": labels } },
            { "topologyKey": HOSTNAME_LABEL, "labelSelector": { "matchLabels": copies }, "namespaces": [namespace.as_str()] },
        ]);
        affinity["podAntiAffinity"] = json!({ "requiredDuringSchedulingIgnoredDuringExecution": apart });
    }
    json!({
        "metadata": {
            "labels": labels,
            "annotations": { REPLICA: format!("{service}-{}", replica.index), pods::SAFE_TO_EVICT: "true" },
        },
        "spec": {
            "priorityClassName": settings.class,
            "terminationGracePeriodSeconds": 0,
            "automountServiceAccountToken": false,
            "nodeSelector": selector,
            "affinity": affinity,
            "tolerations": demand.rules.tolerations.iter().map(toleration_of).collect::<Vec<_>>(),
            "securityContext": { "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } },
            "containers": [{
                "name": "placeholder",
                "image": IMAGE,
                "imagePullPolicy": "Never",
                "resources": { "requests": requests, "limits": limits },
                "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
            }],
        },
    })
}

fn expression_of((key, condition): &(String, LabelCondition)) -> Value {
    let (operator, values) = match condition {
        LabelCondition::In(values) => ("In", json!(values)),
        LabelCondition::NotIn(values) => ("NotIn", json!(values)),
        LabelCondition::Exists => ("Exists", Value::Null),
        LabelCondition::Absent => ("DoesNotExist", Value::Null),
        LabelCondition::Above(bound) => ("Gt", json!([bound.to_string()])),
        LabelCondition::Below(bound) => ("Lt", json!([bound.to_string()])),
    };
    json!({ "key": key, "operator": operator, "values": values })
}

fn toleration_of(toleration: &Toleration) -> Value {
    let operator = if toleration.value.is_some() { "Equal" } else { "Exists" };
    let effect = toleration.effect.map(|effect| match effect {
        TaintEffect::NoSchedule => "NoSchedule",
        TaintEffect::NoExecute => "NoExecute",
    });
    json!({ "key": toleration.key, "operator": operator, "value": toleration.value, "effect": effect })
}

impl Shared {
    /// Returns `true` for a placeholder. Only those in the agents' namespace count, or any pod could hide its use.
    pub(super) fn is_placeholder(&self, pod: &Pod) -> bool {
        pod.labels().contains_key(LABEL)
            && pod.metadata.namespace.as_deref() == Some(self.client.default_namespace())
    }

    /// Deletes the placeholders on this node, for whose requests the kubelet would refuse a replica.
    pub(super) async fn clear_placeholders(&self) -> Result<(), CallError> {
        let placeholders = self.state().placeholders.clone();
        for (uid, name) in placeholders {
            match self.delete(self.client.default_namespace(), &name, Some(uid), None).await {
                Err(error) if !error.is_refusal() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    async fn reconcile_placeholders(
        &self,
        wanted: &Placeholders,
        warnings: &mut Warnings,
    ) -> Result<Progress, CallError> {
        let namespace = self.client.default_namespace();
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let existing = call(api.list(&ListParams::default().labels(LABEL))).await?.items;
        for pod in
            existing.iter().filter(|pod| !wanted.contains_key(&pod.name_any()) || pod_status::has_ended(pod))
        {
            match self.delete(namespace, &pod.name_any(), pod.uid(), None).await {
                Err(error) if !error.is_missing() => return Err(error),
                _ => {}
            }
        }
        for (_, placeholder) in
            wanted.iter().filter(|(name, _)| existing.iter().all(|pod| pod.name_any() != **name))
        {
            let mut pod = placeholder.pod.clone();
            pod["metadata"]["ownerReferences"] =
                pods::owned_by(namespace, &self.namespace_uid(namespace).await?);
            let pod = crate::kubernetes::from_json(pod)
                .map_err(|error| CallError::Refused(422, error.to_string()))?;
            match self.write(api.create(&PostParams::default(), &pod)).await {
                Ok(_) | Err(CallError::Refused(409, _)) => {}
                Err(CallError::Refused(_, words)) => {
                    let message = format!("no autoscaler is asked for a node: {words}");
                    warnings.record(
                        self,
                        (&placeholder.namespace, &placeholder.app),
                        "PlaceholderRefused",
                        message,
                    );
                }
                Err(error) => return Err(error),
            }
        }
        // A node removes a placeholder when any replica starts there.
        Ok(if wanted.is_empty() { Progress::Settled } else { Progress::Waiting })
    }
}

/// Keeps the placeholders as `wanted` until its sender is dropped. `None` means that this agent is not the lead.
pub(super) async fn maintain(shared: Arc<Shared>, mut wanted: watch::Receiver<Option<Placeholders>>) {
    let (mut warnings, mut pace) = (Warnings::default(), Pace::default());
    loop {
        let placeholders = wanted.borrow_and_update().clone();
        let has_objects = placeholders.as_ref().is_some_and(|all| !all.is_empty());
        let mut round = None;
        if let Some(placeholders) = placeholders {
            round = Some(shared.reconcile_placeholders(&placeholders, &mut warnings).await);
        }
        // Only a lead makes placeholders, so one that has none need not look again.
        let round = round.filter(|round| !matches!(round, Ok(Progress::Settled)));
        if !pace.wait(round, has_objects, &mut wanted).await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::demands::{PlaceRules, SpreadLimits};
    use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
    use codeco_protocol::resources::Resources;
    use codeco_protocol::sources::SOURCES_LABEL;
    use codeco_protocol::units::{Bytes, MilliCpu};

    use super::*;

    #[test]
    fn placeholder_has_the_requests_selectors_and_tolerations_of_its_replica() {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let mut resources = Resources::new(MilliCpu(1_500), Bytes(1 << 30));
        resources.extended.insert("example.com/gpu".into(), 2);
        let demand = Demand {
            replica: ReplicaId { app: AppUid(1), service: ServiceName::new("web").unwrap(), index: 3 },
            resources: resources.clone(),
            node_selector: vec![
                pair("disk", "ssd"),
                pair(SOURCES_LABEL, "true"),
                pair(NODE_AFFINITY, "zone in (a,b),!old or fact/os notin (a) or cores>3"),
            ],
            rules: PlaceRules {
                tolerations: vec![Toleration { key: Some("gpu".into()), value: None, effect: None }],
                spread: SpreadLimits { per_node: Some(1), ..SpreadLimits::default() },
                ..PlaceRules::default()
            },
            has_fence_policy: false,
        };
        let settings = PlaceholderSettings { class: "low".into(), node_labels: vec![pair("pool", "edge")] };
        let made =
            pod_of(&Namespace::new("shop").unwrap(), &AppName::new("cart").unwrap(), &demand, &settings);
        let pod: Pod = crate::kubernetes::from_json(made).unwrap();
        let requests = super::super::pod_resources::requests_of(&pod);
        assert_eq!((requests.cpu, requests.memory), (resources.cpu, resources.memory));
        let spec = json!(pod.spec);
        assert_eq!(spec["containers"][0]["resources"]["limits"], json!({ "example.com/gpu": "2" }));
        assert_eq!(spec["nodeSelector"], json!({ "disk": "ssd", "pool": "edge" }));
        assert_eq!(spec["tolerations"], json!([{ "key": "gpu", "operator": "Exists" }]));
        let required = |kind: &str| &spec["affinity"][kind]["requiredDuringSchedulingIgnoredDuringExecution"];
        let terms = &required("nodeAffinity")["nodeSelectorTerms"];
        assert_eq!(terms[0]["matchExpressions"][1], json!({ "key": "old", "operator": "DoesNotExist" }));
        assert_eq!(
            terms[1]["matchExpressions"],
            json!([{ "key": "cores", "operator": "Gt", "values": ["3"] }])
        );
        assert_eq!(required("podAntiAffinity")[1]["namespaces"], json!(["shop"]));
    }
}
