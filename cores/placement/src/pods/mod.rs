//! A scheduler for foreign pods (pods that are not CODECO replicas), with the rules and messages of
//! kube-scheduler.
//!
//! [`Scheduler`] tracks the nodes of one cluster and all pods on them. It chooses a node for a pod, or
//! explains why none fits. It does no I/O: `node-agent/src/scheduler/` does the binding.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | nodes, their pods, and the choice of a node |
//! | `spec` | the fields of nodes and pods that affect scheduling |
//! | `demand` | a pod's own requirements of a node: labels, taints, volumes |
//! | `counts`, `rules` | rules between pods: affinity, anti-affinity, spread |
//! | `queue` | order and back-off of pending pods |
//! | `preempt` | choice of victims for a higher-priority pod |
//! | `shadow` | comparison with another scheduler's decisions |
//! | `reason` | reasons why no node fits |

mod counts;
mod demand;
mod preempt;
mod queue;
mod reason;
mod rules;
mod shadow;
mod spec;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use counts::{Counts, Namespaces};
use demand::Templates;
pub use preempt::{Budget, Eviction};
pub use queue::Queue;
pub use reason::{FitError, Reason};
use rules::{Rules, Sources, Topologies};
pub use shadow::Shadow;
pub use spec::{
    AffinityTerm, Amounts, COMMON, Demand, Effect, HostPort, Labels, NodeSpec, NodeTerm, PodSelector,
    PodSpec, Spread, Taint, Toleration,
};
use spec::{CPU, MEMORY, PODS};

/// Names and weights of the score's parts; the weights are those of kube-scheduler.
const SCORE_PARTS: [(&str, f32); 6] = [
    ("room", 1.0),
    ("balance", 1.0),
    ("affinity", 2.0),
    ("taints", 3.0),
    ("spread", 2.0),
    ("neighbours", 2.0),
];

#[derive(Debug)]
struct Node {
    spec: NodeSpec,
    /// True if the node exists. Its pods may be reported before it appears and after it is removed.
    is_known: bool,
    /// The value of `Scheduler::changes` at the last change to the node's labels, taints or cordon.
    last_change: u64,
    pods: BTreeSet<String>,
    /// Usage of other resources, such as devices.
    others_used: BTreeMap<String, u64>,
}

/// A node's common resources, those in `COMMON` such as CPU and memory. Most pods request no others. Stored
/// compactly for cache locality.
#[derive(Debug, Default, Clone, Copy)]
struct NodeResources {
    allocatable: [u64; COMMON.len()],
    used: [u64; COMMON.len()],
    /// Reciprocal of each allocatable amount.
    per_unit: [f32; COMMON.len()],
}

#[derive(Debug)]
struct PlacedPod {
    pod: Arc<PodSpec>,
    node: usize,
}

/// Resources reserved for a *nominated* pod: one that waits for the pods that it has preempted to terminate.
#[derive(Debug)]
struct Nomination {
    node: usize,
    priority: i32,
    requests: Amounts,
}

/// The node chosen for a pod, with its score.
#[derive(Debug, Clone, PartialEq)]
pub struct Choice {
    /// The node.
    pub node: String,
    /// Number of feasible nodes.
    pub fitting: usize,
    /// Total number of nodes.
    pub nodes: usize,
    /// Parts of the score: name, value from 0 to 1, and weight.
    pub parts: Vec<(&'static str, f32, f32)>,
}

/// The nodes and pods of one cluster, and the logic that chooses a node for a pod.
#[derive(Debug, Default)]
pub struct Scheduler {
    nodes: Vec<Node>,
    resources: Vec<NodeResources>,
    by_name: BTreeMap<String, usize>,
    /// Free indices in `nodes`, left by removed nodes.
    vacant: Vec<usize>,
    pods: BTreeMap<String, PlacedPod>,
    nominations: BTreeMap<String, Nomination>,
    budgets: Vec<Budget>,
    namespaces: Namespaces,
    counts: Counts,
    topologies: Topologies,
    templates: Templates,
    /// Counts the changes of nodes, so that caches can tell what is outdated.
    changes: u64,
    /// Index at which the next search starts, so that equal nodes are chosen round-robin.
    search_start: usize,
    /// True for bin packing: prefer full nodes, so that others stay empty.
    packs: bool,
}

impl Scheduler {
    /// Adds or updates a node.
    pub fn set_node(&mut self, spec: NodeSpec) {
        let index = self.node_index(&spec.name);
        let (node, resources) = (&mut self.nodes[index], &mut self.resources[index]);
        resources.allocatable = spec.allocatable.common;
        #[allow(clippy::cast_precision_loss)]
        let per_unit = |amount: u64| if amount == 0 { 0.0 } else { 1.0 / amount as f32 };
        resources.per_unit = resources.allocatable.map(per_unit);
        let previous = std::mem::replace(&mut node.spec, spec);
        let is_same = node.is_known
            && previous.labels == node.spec.labels
            && previous.taints == node.spec.taints
            && previous.unschedulable == node.spec.unschedulable;
        if !is_same {
            self.changes += 1;
            (node.last_change, node.is_known) = (self.changes, true);
        }
    }

    /// Removes a node. Its pods are still counted until they are removed too.
    pub fn remove_node(&mut self, name: &str) {
        let Some(index) = self.by_name.get(name).copied() else { return };
        self.changes += 1;
        let node = &mut self.nodes[index];
        (node.is_known, node.last_change) = (false, self.changes);
        self.vacate(index);
    }

    /// Returns a node's index, creating a placeholder if the name is new.
    fn node_index(&mut self, name: &str) -> usize {
        if let Some(index) = self.by_name.get(name) {
            return *index;
        }
        self.changes += 1;
        let spec = NodeSpec { name: name.to_owned(), ..NodeSpec::default() };
        let (pods, others_used) = (BTreeSet::new(), BTreeMap::new());
        let node = Node { spec, is_known: false, last_change: self.changes, pods, others_used };
        let index = if let Some(index) = self.vacant.pop() {
            (self.nodes[index], self.resources[index]) = (node, NodeResources::default());
            index
        } else {
            self.nodes.push(node);
            self.resources.push(NodeResources::default());
            self.nodes.len() - 1
        };
        self.by_name.insert(name.to_owned(), index);
        index
    }

    /// Frees a node's index once the node is removed and has no pods.
    fn vacate(&mut self, index: usize) {
        let node = &self.nodes[index];
        if !node.is_known && node.pods.is_empty() {
            self.by_name.remove(&node.spec.name);
            self.nominations.retain(|_, nomination| nomination.node != index);
            self.vacant.push(index);
        }
    }

    /// Adds a namespace or updates its labels.
    pub fn set_namespace(&mut self, name: &str, labels: Labels) {
        if self.namespaces.get(name) != Some(&labels) {
            self.namespaces.insert(name.to_owned(), labels);
            self.counts.invalidate();
        }
    }

    /// Sets the disruption budgets that preemption takes into account.
    pub fn set_budgets(&mut self, budgets: Vec<Budget>) {
        self.budgets = budgets;
    }

    /// Records that a pod is on a node, or is being bound to it.
    pub fn set_pod(&mut self, pod: Arc<PodSpec>, node: &str) {
        if let Some(placed) = self.pods.get(&pod.uid) {
            if placed.pod == pod && self.nodes[placed.node].spec.name == node {
                return;
            }
            self.remove_pod(&pod.uid.clone());
        }
        self.nominations.remove(&pod.uid);
        let index = self.node_index(node);
        self.account_for(&pod, index, true);
        self.pods.insert(pod.uid.clone(), PlacedPod { pod, node: index });
    }

    /// Removes a pod that has ended or failed to bind.
    pub fn remove_pod(&mut self, uid: &str) {
        self.nominations.remove(uid);
        let Some(PlacedPod { pod, node }) = self.pods.remove(uid) else { return };
        self.account_for(&pod, node, false);
        self.vacate(node);
    }

    /// Adds a pod to, or removes it from, a node's usage and the filter counts.
    fn account_for(&mut self, pod: &PodSpec, index: usize, is_added: bool) {
        let (node, used) = (&mut self.nodes[index], &mut self.resources[index].used);
        let step = |sum: u64, more: u64| {
            if is_added { sum.saturating_add(more) } else { sum.saturating_sub(more) }
        };
        used.iter_mut().zip(pod.requests.common).for_each(|(used, more)| *used = step(*used, more));
        for (name, more) in &pod.requests.others {
            let used = node.others_used.entry(name.clone()).or_default();
            *used = step(*used, *more);
        }
        if is_added {
            node.pods.insert(pod.uid.clone());
        } else {
            node.pods.remove(&pod.uid);
        }
        self.counts.change(pod, index, is_added, &self.namespaces);
    }

    /// Returns the number of nodes.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_known).count()
    }

    /// Returns the number of nodes that have a movable pod: one that is not pinned to its node.
    #[must_use]
    pub fn nodes_in_use(&self) -> usize {
        let is_movable = |uid: &String| self.pods.get(uid).is_some_and(|placed| !placed.pod.is_pinned);
        self.nodes.iter().filter(|node| node.pods.iter().any(is_movable)).count()
    }

    /// Returns `true` if the pod is on a node.
    #[must_use]
    pub fn has(&self, uid: &str) -> bool {
        self.pods.contains_key(uid)
    }

    /// Chooses a node for a pod. The pod is not counted there until [`Self::set_pod`] is called.
    ///
    /// # Errors
    /// The reasons why no node fits.
    pub fn choose(&mut self, pod: &PodSpec) -> Result<Choice, FitError> {
        let rules = self.rules(pod);
        // `template` holds the cached results of checking each node's labels, taints and volumes.
        let template = self.templates.matches_for(&pod.demand, &self.nodes, self.changes);
        let (mut best, mut best_score, mut fitting) = (None, f32::NEG_INFINITY, 0);
        let count = self.nodes.len();
        let start = self.search_start.min(count);
        let needs_only_common = pod.requests.others.is_empty() && pod.ports.is_empty();
        let (has_no_rules, has_nominations) = (rules.is_empty(), !self.nominations.is_empty());
        for index in (start..count).chain(0..start) {
            // The cheap checks come first; the last three are skipped unless they can fail.
            if !template.feasible[index]
                || !self.nodes[index].is_known
                || !self.resources[index].fits(&pod.requests.common)
                || (has_nominations && !self.fits_with_nominations(pod, index))
                || (!needs_only_common && self.shortage(pod, index).is_some())
                || (!has_no_rules && rules.filter_reason(index).is_some())
            {
                continue;
            }
            fitting += 1;
            let score = self.score(pod, index, template.scores[index], &rules);
            let score: f32 = score.iter().zip(SCORE_PARTS).map(|(part, (_, weight))| part * weight).sum();
            if score > best_score {
                (best, best_score) = (Some(index), score);
            }
        }
        let Some(index) = best else { return Err(self.fit_error(pod, &rules)) };
        let parts = self.score(pod, index, template.scores[index], &rules);
        let parts = parts.into_iter().zip(SCORE_PARTS).map(|(part, (name, weight))| (name, part, weight));
        let (node, parts) = (self.nodes[index].spec.name.clone(), parts.collect());
        self.search_start = index + 1;
        Ok(Choice { node, fitting, nodes: self.nodes(), parts })
    }

    /// Returns the reasons why a pod does not fit on `node`; empty if it fits.
    #[must_use]
    pub fn check_node(&mut self, pod: &PodSpec, node: &str) -> Vec<Reason> {
        let rules = self.rules(pod);
        match self.by_name.get(node).copied().filter(|index| self.nodes[*index].is_known) {
            Some(index) => self.filter_reasons(pod, index, &rules),
            None => vec![Reason::Affinity],
        }
    }

    fn rules(&mut self, pod: &PodSpec) -> Rules {
        let template = self.templates.matches_for(&pod.demand, &self.nodes, self.changes);
        let pods = self.pods.values().map(|placed| (&*placed.pod, placed.node));
        let (nodes, changes, namespaces) = (&self.nodes[..], self.changes, &self.namespaces);
        let sources = Sources { nodes, changes, template_matches: &template, namespaces, pods };
        Rules::new(pod, &mut self.counts, &mut self.topologies, &sources)
    }

    /// Counts, for each reason, the nodes that it rules out.
    fn fit_error(&mut self, pod: &PodSpec, rules: &Rules) -> FitError {
        let mut error = FitError { nodes: self.nodes(), ..FitError::default() };
        for index in 0..self.nodes.len() {
            if self.nodes[index].is_known {
                for reason in self.filter_reasons(pod, index, rules) {
                    *error.reasons.entry(reason).or_default() += 1;
                }
            }
        }
        error
    }

    /// Returns all resource shortages of a node, or else the first other filter reason.
    fn filter_reasons(&mut self, pod: &PodSpec, index: usize, rules: &Rules) -> Vec<Reason> {
        let template = self.templates.matches_for(&pod.demand, &self.nodes, self.changes);
        let template_reason = template.matches[index].filter_reason.clone();
        // Report in the order of `Reason`'s variants. A cordon, taint or affinity sorts before `Ports`, the
        // first shortage; a volume comes after the shortages.
        if let Some(reason) = template_reason.clone().filter(|reason| *reason < Reason::Ports) {
            return vec![reason];
        }
        let shortages = self.shortages(pod, index);
        if !shortages.is_empty() {
            return shortages;
        }
        // A volume claim that is in use comes next, then the volume's affinity, then the rules between pods.
        let in_use = rules.claim_in_use.then_some(Reason::ClaimInUse);
        in_use.or(template_reason).or_else(|| rules.filter_reason(index)).into_iter().collect()
    }

    fn shortage(&self, pod: &PodSpec, index: usize) -> Option<Reason> {
        self.shortages(pod, index).into_iter().next()
    }

    /// Returns the node's port conflicts or resource shortages for a pod.
    fn shortages(&self, pod: &PodSpec, index: usize) -> Vec<Reason> {
        let (node, resources) = (&self.nodes[index], &self.resources[index]);
        let pods_on_node = || node.pods.iter().filter_map(|uid| Some(&self.pods.get(uid)?.pod));
        let collides =
            |port: &HostPort| pods_on_node().flat_map(|other| &other.ports).any(|other| port.collides(other));
        if !pod.ports.is_empty() && pod.ports.iter().any(collides) {
            return vec![Reason::Ports];
        }
        let reserved = self.nominated_resources(pod, index);
        let mut reasons: Vec<Reason> = (0..COMMON.len())
            .filter(|resource| {
                let (requested, used) = (pod.requests.common[*resource], resources.used[*resource]);
                requested > 0
                    && used.saturating_add(reserved.common[*resource]).saturating_add(requested)
                        > resources.allocatable[*resource]
            })
            .map(Reason::Common)
            .collect();
        for (name, requested) in pod.requests.others.iter().filter(|(_, requested)| **requested > 0) {
            let amount_in = |amounts: &BTreeMap<String, u64>| amounts.get(name).copied().unwrap_or(0);
            let taken = amount_in(&node.others_used)
                .saturating_add(amount_in(&reserved.others))
                .saturating_add(*requested);
            if taken > amount_in(&node.spec.allocatable.others) {
                reasons.push(Reason::Other(name.clone()));
            }
        }
        reasons
    }

    /// Returns the resources reserved on a node for nominated pods of equal or higher priority.
    fn nominated_resources(&self, pod: &PodSpec, index: usize) -> Amounts {
        let mut reserved = Amounts::default();
        for (uid, nomination) in &self.nominations {
            if nomination.node == index && nomination.priority >= pod.priority && *uid != pod.uid {
                reserved.add(&nomination.requests);
            }
        }
        reserved
    }

    fn fits_with_nominations(&self, pod: &PodSpec, index: usize) -> bool {
        let reserved = self.nominated_resources(pod, index);
        let mut resources = self.resources[index];
        resources
            .used
            .iter_mut()
            .zip(reserved.common)
            .for_each(|(used, more)| *used = used.saturating_add(more));
        resources.fits(&pod.requests.common)
    }

    /// Returns a node's score for each of `SCORE_PARTS`, from 0 to 1. `preferences` holds those for affinity
    /// and taints.
    fn score(&self, pod: &PodSpec, index: usize, preferences: [f32; 2], rules: &Rules) -> [f32; 6] {
        let resources = &self.resources[index];
        let share = |resource: usize| resources.share(resource, pod.requests.common[resource]);
        let (cpu, memory, pods) = (share(CPU), share(MEMORY), share(PODS));
        let used = (cpu + memory + pods) / 3.0;
        // Bin packing prefers full nodes and ignores the balance between resources.
        let (free, balance) = if self.packs { (used, 0.0) } else { (1.0 - used, 1.0 - (cpu - memory).abs()) };
        let [spread, neighbours] = if rules.is_empty() { [0.0; 2] } else { rules.preference_scores(index) };
        [free, balance, preferences[0], preferences[1], spread, neighbours]
    }
}

impl NodeResources {
    /// Returns `true` if the requests fit. A request of zero fits even if that resource is overcommitted.
    fn fits(&self, requests: &[u64; COMMON.len()]) -> bool {
        (0..COMMON.len()).all(|resource| {
            requests[resource] == 0 || self.used[resource] + requests[resource] <= self.allocatable[resource]
        })
    }

    /// Returns the share of `resource` in use after adding `more`.
    #[allow(clippy::cast_precision_loss)]
    fn share(&self, resource: usize, more: u64) -> f32 {
        ((self.used[resource] + more) as f32 * self.per_unit[resource]).min(1.0)
    }
}
