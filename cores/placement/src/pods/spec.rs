//! The fields of nodes and pods that affect scheduling, independent of Kubernetes' API types.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::api::Selector;

/// Labels of an object.
pub type Labels = BTreeMap<String, String>;

/// Kubernetes names of the resources that every node has. Their units are millicores, bytes, bytes and pods.
pub const COMMON: [&str; 4] = ["cpu", "memory", "ephemeral-storage", "pods"];
/// Indices in `COMMON`.
pub(super) const CPU: usize = 0;
pub(super) const MEMORY: usize = 1;
pub(super) const PODS: usize = 3;

/// An amount of each resource.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Amounts {
    /// Amounts of the resources in [`COMMON`], in that order.
    pub common: [u64; COMMON.len()],
    /// Amounts of other resources (devices, huge pages), by name, in whole units.
    pub others: BTreeMap<String, u64>,
}

impl Amounts {
    /// Adds `more` to each resource.
    pub fn add(&mut self, more: &Self) {
        self.common.iter_mut().zip(more.common).for_each(|(sum, more)| *sum = sum.saturating_add(more));
        for (name, more) in &more.others {
            let sum = self.others.entry(name.clone()).or_default();
            *sum = sum.saturating_add(*more);
        }
    }

    /// Raises each resource to at least its amount in `floor`.
    pub fn raise_to(&mut self, floor: &Self) {
        self.common.iter_mut().zip(floor.common).for_each(|(amount, floor)| *amount = floor.max(*amount));
        for (name, floor) in &floor.others {
            let amount = self.others.entry(name.clone()).or_default();
            *amount = floor.max(amount).to_owned();
        }
    }
}

/// The effect of a taint on pods that do not tolerate it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Effect {
    /// The pods are not scheduled on the node.
    NoSchedule,
    /// The node is avoided if another one fits.
    PreferNoSchedule,
    /// The pods are not scheduled on the node, and those already there are evicted.
    NoExecute,
}

/// A node taint.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Taint {
    /// The key.
    pub key: String,
    /// The value, often empty.
    pub value: String,
    /// The effect.
    pub effect: Effect,
}

/// A pod's toleration of matching taints.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Toleration {
    /// The key to match; `None` matches any.
    pub key: Option<String>,
    /// The value to match; `None` matches any.
    pub value: Option<String>,
    /// The effect to match; `None` matches any.
    pub effect: Option<Effect>,
}

impl Toleration {
    /// Returns `true` if this toleration matches the taint.
    #[must_use]
    pub fn covers(&self, taint: &Taint) -> bool {
        self.effect.is_none_or(|effect| effect == taint.effect)
            && self.key.as_ref().is_none_or(|key| *key == taint.key)
            && self.value.as_ref().is_none_or(|value| *value == taint.value)
    }
}

/// A node selector term on labels and fields. An empty term matches no node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeTerm {
    /// Selector on the node's labels.
    pub labels: Selector,
    /// Selector on the node's fields; the only field is `metadata.name`.
    pub fields: Selector,
}

/// A pod's requirements of a node that do not depend on other pods. They are the same for all pods made from
/// one pod template.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Demand {
    /// Labels the node must have.
    pub selector: Selector,
    /// Required node affinity: one of the terms must match. `None` requires nothing.
    pub any_of: Option<Vec<NodeTerm>>,
    /// Preferred node affinity: terms with their weights.
    pub preferred: Vec<(u32, NodeTerm)>,
    /// The pod's tolerations.
    pub tolerations: Vec<Toleration>,
    /// For each of the pod's volumes, the nodes that can access it: those that match one of the terms.
    pub volumes: Vec<Vec<NodeTerm>>,
}

/// Selects pods by namespace and labels.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PodSelector {
    /// Namespaces selected by name.
    pub namespaces: Vec<String>,
    /// Further namespaces, selected by label.
    pub namespace_selector: Option<Selector>,
    /// Selector on the pods' labels.
    pub labels: Selector,
}

/// A pod affinity term: a set of pods, and the node label whose values group the nodes into topology domains.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AffinityTerm {
    /// The pods that the term refers to.
    pub pods: PodSelector,
    /// The topology key, such as `topology.kubernetes.io/zone`.
    pub topology: String,
}

/// A topology spread constraint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Spread {
    /// The topology key.
    pub topology: String,
    /// Selects the counted pods in the pod's own namespace.
    pub pods: Selector,
    /// `maxSkew`: the number of pods that a domain may have above the emptiest one.
    pub skew: u32,
    /// `minDomains`: with fewer domains than this, the emptiest one counts as having no pods.
    pub domains_min: u32,
    /// True if the pod stays pending rather than violate the constraint.
    pub is_required: bool,
    /// True if only nodes that match the pod's node affinity are counted.
    pub honors_affinity: bool,
    /// True if only nodes whose taints the pod tolerates are counted.
    pub honors_taints: bool,
}

/// A host port that a pod uses. The address `0.0.0.0` means all addresses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: String,
    /// The port.
    pub port: u16,
    /// The node's address.
    pub address: String,
}

impl HostPort {
    pub(super) fn collides(&self, other: &Self) -> bool {
        const ALL: &str = "0.0.0.0";
        self.port == other.port
            && self.protocol == other.protocol
            && (self.address == other.address || self.address == ALL || other.address == ALL)
    }
}

/// The fields of a pod that affect scheduling.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PodSpec {
    /// The pod's uid.
    pub uid: String,
    /// The pod's namespace.
    pub namespace: String,
    /// The pod's name.
    pub name: String,
    /// The pod's labels.
    pub labels: Labels,
    /// The pod's priority; higher is more important.
    pub priority: i32,
    /// True if the pod may preempt others.
    pub preempts: bool,
    /// True if the pod may be preempted.
    pub is_preemptible: bool,
    /// True if the pod can run only on one node, like a `DaemonSet` pod.
    pub is_pinned: bool,
    /// True if the pod is terminating.
    pub is_terminating: bool,
    /// Start time, in seconds since 1970.
    pub started_at: i64,
    /// Resource requests, including one unit of `pods` in [`COMMON`].
    pub requests: Amounts,
    /// Requirements of the node itself.
    pub demand: Arc<Demand>,
    /// Host ports used.
    pub ports: Vec<HostPort>,
    /// Persistent volume claims used.
    pub claims: Vec<String>,
    /// The claims that only one pod may use at a time (`ReadWriteOncePod`).
    pub exclusive_claims: Vec<String>,
    /// Required pod affinity.
    pub affinity: Vec<AffinityTerm>,
    /// Required pod anti-affinity.
    pub anti_affinity: Vec<AffinityTerm>,
    /// Preferred pod affinity, with weights; a negative weight means anti-affinity.
    pub preferred: Vec<(i32, AffinityTerm)>,
    /// Topology spread constraints.
    pub spread: Vec<Spread>,
}

/// The fields of a node that affect scheduling.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeSpec {
    /// The node's name.
    pub name: String,
    /// The node's labels.
    pub labels: Labels,
    /// The node's taints.
    pub taints: Vec<Taint>,
    /// True if the node is cordoned.
    pub unschedulable: bool,
    /// Resources available to pods.
    pub allocatable: Amounts,
}
