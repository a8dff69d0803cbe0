//! Preemption: chooses the fewest and lowest-priority victims that make room for a higher-priority pod.

use std::cmp::Reverse;
use std::sync::Arc;

use codeco_protocol::api::Selector;

use super::reason::Reason;
use super::spec::PodSpec;
use super::{Nomination, Scheduler};

/// Maximum number of candidate nodes compared.
const CANDIDATES_MAX: usize = 100;

/// A `PodDisruptionBudget`: limits the number of matching pods that may be disrupted at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Budget {
    /// The budget's namespace.
    pub namespace: String,
    /// The pods that the budget covers.
    pub pods: Selector,
    /// Number of further disruptions allowed now.
    pub left: u32,
}

/// Pods to evict from a node so that another pod fits there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Eviction {
    /// The node.
    pub node: String,
    /// The pods.
    pub victims: Vec<Arc<PodSpec>>,
}

/// The cost of an eviction, compared in this order: violated budgets, the highest victim priority, the sum of
/// the victims' priorities, their number, and the running time of the highest-priority victim.
type EvictionCost = (usize, i32, i64, usize, Reverse<i64>);

impl Scheduler {
    /// Chooses victims for a pod that fits nowhere. The freed resources are reserved for the pod until it is
    /// placed or removed.
    pub fn make_room(&mut self, pod: &PodSpec) -> Option<Eviction> {
        if !pod.preempts {
            return None;
        }
        let mut best: Option<(EvictionCost, usize, Vec<Arc<PodSpec>>)> = None;
        let (count, turn) = (self.nodes.len(), self.turn);
        let mut tried = 0;
        for at in (0..count).map(|step| (turn + step) % count) {
            if tried == CANDIDATES_MAX {
                break;
            }
            let Some((harm, victims)) = self.victims_on(at, pod) else { continue };
            tried += 1;
            if best.as_ref().is_none_or(|(least, _, _)| harm < *least) {
                best = Some((harm, at, victims));
            }
        }
        let (_, at, victims) = best?;
        let promise = Nomination { node: at, priority: pod.priority, wants: pod.requests.clone() };
        self.nominations.insert(pod.uid.clone(), promise);
        Some(Eviction { node: self.nodes[at].spec.name.clone(), victims })
    }

    fn victims_on(&mut self, at: usize, pod: &PodSpec) -> Option<(EvictionCost, Vec<Arc<PodSpec>>)> {
        let node = &self.nodes[at];
        let there = node.pods.iter().filter_map(|uid| Some(Arc::clone(&self.pods.get(uid)?.pod)));
        let mut lesser: Vec<Arc<PodSpec>> =
            there.filter(|other| other.is_preemptible && other.priority < pod.priority).collect();
        if !node.is_known || lesser.is_empty() {
            return None;
        }
        // Evictions cannot help if the node itself is unsuitable.
        let fitness = self.templates.matches_for(&pod.demand, &self.nodes, self.changes);
        if fitness.matches[at].filter_reason.is_some() {
            return None;
        }
        let name = node.spec.name.clone();
        // Try to spare pods in this order: those that would violate a budget, then by higher priority, then
        // by longer running time.
        let broken = self.breaks_budget(&lesser);
        lesser.sort_by_key(|other| (!broken.contains(&other.uid), Reverse(other.priority), other.started_at));
        lesser.iter().for_each(|other| self.remove_pod(&other.uid));
        let mut victims = Vec::new();
        let fits = self.fits(pod, at);
        for other in lesser {
            self.set_pod(Arc::clone(&other), &name);
            if fits && !self.fits(pod, at) {
                self.remove_pod(&other.uid);
                victims.push(other);
            }
        }
        victims.iter().for_each(|other| self.set_pod(Arc::clone(other), &name));
        let first = victims.iter().max_by_key(|other| (other.priority, Reverse(other.started_at)))?;
        let broken = victims.iter().filter(|other| broken.contains(&other.uid)).count();
        // Offset each priority from the lowest possible, so that two low-priority victims cost more than one.
        let sum = victims.iter().map(|other| i64::from(other.priority) - i64::from(i32::MIN)).sum();
        let harm = (broken, first.priority, sum, victims.len(), Reverse(first.started_at));
        Some((harm, victims))
    }

    fn fits(&mut self, pod: &PodSpec, at: usize) -> bool {
        let rules = self.rules(pod);
        self.filter_reasons(pod, at, &rules).is_empty()
    }

    /// Returns the uids of those `pods` whose eviction would violate a budget.
    fn breaks_budget(&self, pods: &[Arc<PodSpec>]) -> Vec<String> {
        let mut left: Vec<u32> = self.budgets.iter().map(|budget| budget.left).collect();
        let mut broken = Vec::new();
        for pod in pods {
            for (budget, left) in self.budgets.iter().zip(&mut left) {
                let is_meant = budget.namespace == pod.namespace
                    && budget.pods.matches(|key| pod.labels.get(key).map(String::as_str));
                if is_meant && *left == 0 && !broken.contains(&pod.uid) {
                    broken.push(pod.uid.clone());
                } else if is_meant {
                    *left = left.saturating_sub(1);
                }
            }
        }
        broken
    }
}

impl Reason {}
