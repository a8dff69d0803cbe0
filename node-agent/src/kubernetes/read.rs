//! Converts Kubernetes nodes and pods to the scheduler's types.

use std::collections::BTreeSet;
use std::sync::Arc;

use codeco_placement::pods::{
    AffinityTerm, Amounts, Budget, COMMON, Demand, Effect, HostPort, Labels, NodeSpec, NodeTerm, PodSelector,
    PodSpec, Spread, Taint, Toleration,
};
use codeco_protocol::api::{LabelCondition, Quantity as _, Selector, parse_count};
use codeco_protocol::units::{Bytes, MilliCpu};
use k8s_openapi::api::core::v1::{
    Affinity, Container, Node, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodAffinityTerm,
    PodSpec as KubernetesPod, TopologySpreadConstraint,
};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt as _;

/// The label with a node's host name.
const HOSTNAME: &str = "kubernetes.io/hostname";
/// The label with a node's zone.
const ZONE: &str = "topology.kubernetes.io/zone";
/// Labels that differ between pods of the same template.
const PER_POD_LABELS: [&str; 3] = [
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
    "batch.kubernetes.io/job-completion-index",
];

/// Converts a Kubernetes resource list. An invalid quantity counts as zero.
fn amounts<'a>(list: impl IntoIterator<Item = (&'a String, &'a Quantity)>) -> Amounts {
    let mut amounts = Amounts::default();
    for (name, Quantity(text)) in list {
        let amount = match name.as_str() {
            "cpu" => MilliCpu::parse_quantity(text).map(|cpu| cpu.0),
            "memory" | "ephemeral-storage" => Bytes::parse_quantity(text).map(|bytes| bytes.0),
            _ => parse_count(text),
        };
        let amount = amount.unwrap_or_default();
        // Common resources, such as CPU and memory, have fixed indices. All others are kept by name.
        match COMMON.iter().position(|common| common == name) {
            Some(index) => amounts.common[index] = amount,
            None => {
                amounts.others.insert(name.clone(), amount);
            }
        }
    }
    amounts
}

/// Returns a pod's effective requests: the sum over its containers, or the peak during initialization if that
/// is higher.
fn requests(pod: &KubernetesPod) -> Amounts {
    let requests_of = |container: &Container| {
        let requests = container.resources.as_ref().and_then(|resources| resources.requests.as_ref());
        amounts(requests.into_iter().flatten())
    };
    // `sum` holds the containers that keep running. `peak` is the highest use while any init container runs.
    let (mut sum, mut peak) = (Amounts::default(), Amounts::default());
    for container in pod.init_containers.iter().flatten() {
        let mut during = requests_of(container);
        if container.restart_policy.as_deref() == Some("Always") {
            // A sidecar keeps running alongside all later containers.
            sum.add(&during);
            during = Amounts::default();
        }
        during.add(&sum);
        peak.raise_to(&during);
    }
    pod.containers.iter().for_each(|container| sum.add(&requests_of(container)));
    sum.raise_to(&peak);
    if let Some(pod_level) = pod.resources.as_ref().and_then(|resources| resources.requests.as_ref()) {
        // Pod-level requests override the containers' requests.
        let pod_level = amounts(pod_level);
        for (container_sum, pod_amount) in
            sum.common.iter_mut().zip(pod_level.common).filter(|(_, pod_amount)| *pod_amount > 0)
        {
            *container_sum = pod_amount;
        }
        sum.others.extend(pod_level.others);
    }
    sum.add(&amounts(pod.overhead.iter().flatten()));
    sum.others.retain(|_, amount| *amount > 0);
    // The last common resource is the number of pods.
    sum.common[COMMON.len() - 1] = 1;
    sum
}

/// Converts a node.
pub(crate) fn node(node: &Node) -> NodeSpec {
    let spec = node.spec.clone().unwrap_or_default();
    let allocatable = node.status.as_ref().and_then(|status| status.allocatable.as_ref());
    let taints = spec.taints.into_iter().flatten().filter_map(|taint| {
        Some(Taint { key: taint.key, value: taint.value.unwrap_or_default(), effect: effect(&taint.effect)? })
    });
    NodeSpec {
        name: node.name_any(),
        labels: node.labels().clone(),
        taints: taints.collect(),
        unschedulable: spec.unschedulable.unwrap_or(false),
        allocatable: amounts(allocatable.into_iter().flatten()),
    }
}

fn effect(text: &str) -> Option<Effect> {
    match text {
        "NoSchedule" => Some(Effect::NoSchedule),
        "PreferNoSchedule" => Some(Effect::PreferNoSchedule),
        "NoExecute" => Some(Effect::NoExecute),
        _ => None,
    }
}

/// Returns the reason why a pod's scheduler has found no node for it.
pub(crate) fn refusal(pod: &Pod) -> Option<&str> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let scheduled = conditions.iter().find(|condition| condition.type_ == "PodScheduled")?;
    (scheduled.reason.as_deref() == Some("Unschedulable"))
        .then(|| scheduled.message.as_deref().unwrap_or_default())
}

/// Returns the names of a pod's volume claims, including the generated claims of ephemeral volumes.
pub(crate) fn claims(pod: &Pod) -> Vec<String> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let claims = volumes.filter_map(|volume| match (&volume.persistent_volume_claim, &volume.ephemeral) {
        (Some(claim), _) => Some(claim.claim_name.clone()),
        (None, Some(_)) => Some(format!("{}-{}", pod.name_any(), volume.name)),
        (None, None) => None,
    });
    claims.collect()
}

/// Converts a pod. `volumes` lists the nodes that can reach each of its volumes, and `exclusive_claims` the
/// claims that it cannot share.
pub(crate) fn pod(pod: &Pod, volumes: Vec<Vec<NodeTerm>>, exclusive_claims: Vec<String>) -> PodSpec {
    let empty_spec = KubernetesPod::default();
    let spec = pod.spec.as_ref().unwrap_or(&empty_spec);
    let namespace = pod.namespace().unwrap_or_default();
    let affinity = spec.affinity.clone().unwrap_or_default();
    let terms = |terms: Option<Vec<PodAffinityTerm>>| {
        terms.into_iter().flatten().map(|term| affinity_term(term, &namespace)).collect::<Vec<_>>()
    };
    let (near, apart) = (affinity.pod_affinity.clone(), affinity.pod_anti_affinity.clone());
    let (near, apart) = (near.unwrap_or_default(), apart.unwrap_or_default());
    let preferred = near.preferred_during_scheduling_ignored_during_execution.into_iter().flatten();
    let avoided = apart.preferred_during_scheduling_ignored_during_execution.into_iter().flatten();
    let preferred = preferred.map(|weighted| (weighted.weight, weighted.pod_affinity_term));
    // Preferred anti-affinity is a preference with a negative weight.
    let preferred = preferred.chain(avoided.map(|weighted| (-weighted.weight, weighted.pod_affinity_term)));
    let owners = pod.metadata.owner_references.as_deref().unwrap_or_default();
    let started = pod.status.as_ref().and_then(|status| status.start_time.as_ref());
    PodSpec {
        uid: pod.uid().unwrap_or_default(),
        name: pod.name_any(),
        labels: pod.labels().clone(),
        priority: spec.priority.unwrap_or(0),
        preempts: spec.preemption_policy.as_deref() != Some("Never"),
        // CODECO's own replicas are preempted only by their lead.
        is_preemptible: pod.labels().get("app.kubernetes.io/managed-by").is_none_or(|by| by != "codeco"),
        // A pinned pod belongs to its node and cannot run elsewhere.
        is_pinned: owners.iter().any(|owner| owner.kind == "DaemonSet" || owner.kind == "Node"),
        is_terminating: pod.metadata.deletion_timestamp.is_some(),
        started_at: started.map_or(i64::MAX, |time| time.0.as_second()),
        requests: requests(spec),
        demand: Arc::new(demand(spec, &affinity, volumes)),
        ports: ports(spec),
        claims: claims(pod),
        exclusive_claims,
        affinity: terms(near.required_during_scheduling_ignored_during_execution),
        anti_affinity: terms(apart.required_during_scheduling_ignored_during_execution),
        preferred: preferred.map(|(weight, term)| (weight, affinity_term(term, &namespace))).collect(),
        spread: spread(pod, spec),
        namespace,
    }
}

/// Converts the pod's demands on its node: selector, node affinity, tolerations and volumes.
fn demand(spec: &KubernetesPod, affinity: &Affinity, volumes: Vec<Vec<NodeTerm>>) -> Demand {
    let affinity = affinity.node_affinity.clone().unwrap_or_default();
    let required = affinity.required_during_scheduling_ignored_during_execution;
    let preferred = affinity.preferred_during_scheduling_ignored_during_execution.into_iter().flatten();
    let tolerations = spec.tolerations.iter().flatten().filter_map(|toleration| {
        let value = match toleration.operator.as_deref() {
            Some("Exists") => None,
            None | Some("Equal" | "") => Some(toleration.value.clone().unwrap_or_default()),
            // Ignore an unknown operator from a newer Kubernetes version.
            Some(_) => return None,
        };
        let effect = match toleration.effect.as_deref() {
            None | Some("") => None,
            Some(text) => Some(effect(text)?),
        };
        Some(Toleration { key: toleration.key.clone().filter(|key| !key.is_empty()), value, effect })
    });
    let selector = spec.node_selector.iter().flatten();
    Demand {
        selector: selector.map(|(key, value)| (key.clone(), one_of([value.clone()]))).collect(),
        any_of: required.map(|required| required.node_selector_terms.iter().map(node_term).collect()),
        preferred: preferred
            .map(|weighted| (weighted.weight.unsigned_abs(), node_term(&weighted.preference)))
            .collect(),
        tolerations: tolerations.collect(),
        volumes,
    }
}

fn one_of(values: impl IntoIterator<Item = String>) -> LabelCondition {
    LabelCondition::In(values.into_iter().collect())
}

/// Converts a node selector term.
pub(crate) fn node_term(term: &NodeSelectorTerm) -> NodeTerm {
    let convert = |list: &Option<Vec<NodeSelectorRequirement>>| -> Selector {
        list.iter().flatten().map(|r| (r.key.clone(), condition(&r.operator, r.values.as_deref()))).collect()
    };
    NodeTerm { labels: convert(&term.match_expressions), fields: convert(&term.match_fields) }
}

fn condition(operator: &str, values: Option<&[String]>) -> LabelCondition {
    let values = values.unwrap_or_default();
    let bound = || values.first().and_then(|value| value.parse().ok());
    match operator {
        "In" => one_of(values.iter().cloned()),
        "NotIn" => LabelCondition::NotIn(values.iter().cloned().collect()),
        "Exists" => LabelCondition::Exists,
        "DoesNotExist" => LabelCondition::Absent,
        "Gt" => bound().map_or_else(never_matches, LabelCondition::Above),
        "Lt" => bound().map_or_else(never_matches, LabelCondition::Below),
        _ => never_matches(),
    }
}

/// Returns a condition that never matches. Used for conditions that are not understood.
fn never_matches() -> LabelCondition {
    LabelCondition::In(BTreeSet::new())
}

/// Converts a label selector. An absent selector matches nothing, and an empty one matches everything.
pub(crate) fn selector(selector: Option<&LabelSelector>) -> Selector {
    let Some(selector) = selector else { return [(String::new(), never_matches())].into_iter().collect() };
    let labels = selector.match_labels.iter().flatten();
    let labels = labels.map(|(key, value)| (key.clone(), one_of([value.clone()])));
    let expressions = selector.match_expressions.iter().flatten();
    labels.chain(expressions.map(|r| (r.key.clone(), condition(&r.operator, r.values.as_deref())))).collect()
}

fn affinity_term(term: PodAffinityTerm, namespace: &str) -> AffinityTerm {
    let mut namespaces = term.namespaces.unwrap_or_default();
    if namespaces.is_empty() && term.namespace_selector.is_none() {
        namespaces.push(namespace.to_owned());
    }
    let pods = PodSelector {
        namespaces,
        namespace_selector: term.namespace_selector.as_ref().map(|by_labels| selector(Some(by_labels))),
        labels: selector(term.label_selector.as_ref()),
    };
    AffinityTerm { pods, topology: term.topology_key }
}

fn spread(pod: &Pod, spec: &KubernetesPod) -> Vec<Spread> {
    let declared = spec.topology_spread_constraints.as_deref().unwrap_or_default();
    if !declared.is_empty() {
        return declared.iter().map(|wanted| constraint(wanted, pod.labels())).collect();
    }
    if pod.metadata.owner_references.as_ref().is_none_or(Vec::is_empty) {
        return Vec::new();
    }
    // By default, spread the pods of one owner over hosts and zones, with a maximum skew of 3 and 5.
    let labels = pod.labels().iter().filter(|(key, _)| !PER_POD_LABELS.contains(&key.as_str()));
    let pods: Selector = labels.map(|(key, value)| (key.clone(), one_of([value.clone()]))).collect();
    let apart = |topology: &str, skew| Spread {
        topology: topology.to_owned(),
        pods: pods.clone(),
        skew,
        domains_min: 0,
        is_required: false,
        honors_affinity: true,
        honors_taints: false,
    };
    vec![apart(HOSTNAME, 3), apart(ZONE, 5)]
}

fn constraint(declared: &TopologySpreadConstraint, pod_labels: &Labels) -> Spread {
    let mut pods = selector(declared.label_selector.as_ref());
    let keys = declared.match_label_keys.iter().flatten();
    pods.extend(keys.filter_map(|key| Some((key.clone(), one_of([pod_labels.get(key)?.clone()])))));
    Spread {
        topology: declared.topology_key.clone(),
        pods,
        skew: declared.max_skew.unsigned_abs(),
        domains_min: declared.min_domains.map_or(0, i32::unsigned_abs),
        is_required: declared.when_unsatisfiable == "DoNotSchedule",
        honors_affinity: declared.node_affinity_policy.as_deref() != Some("Ignore"),
        honors_taints: declared.node_taints_policy.as_deref() == Some("Honor"),
    }
}

fn ports(spec: &KubernetesPod) -> Vec<HostPort> {
    let containers = spec.containers.iter();
    let sidecars = spec.init_containers.iter().flatten();
    let sidecars = sidecars.filter(|container| container.restart_policy.as_deref() == Some("Always"));
    let ports = containers.chain(sidecars).flat_map(|container| container.ports.iter().flatten());
    let host_ports = ports.filter_map(|port| {
        let protocol = port.protocol.clone().unwrap_or_else(|| "TCP".to_owned());
        let address = port.host_ip.clone().filter(|address| !address.is_empty());
        let address = address.unwrap_or_else(|| "0.0.0.0".to_owned());
        let port = u16::try_from(port.host_port?).ok().filter(|port| *port > 0)?;
        Some(HostPort { protocol, port, address })
    });
    host_ports.collect()
}

/// Converts a disruption budget.
pub(crate) fn budget(budget: &PodDisruptionBudget) -> Budget {
    let spec = budget.spec.as_ref();
    let left = budget.status.as_ref().map_or(0, |status| status.disruptions_allowed);
    Budget {
        namespace: budget.namespace().unwrap_or_default(),
        pods: selector(spec.and_then(|spec| spec.selector.as_ref())),
        left: u32::try_from(left).unwrap_or(0),
    }
}
