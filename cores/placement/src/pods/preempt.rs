//! Preemption: makes room for a pod by evicting *victims*, the fewest pods of the lowest priority that
//! suffice.

use std::cmp::Reverse;
use std::sync::Arc;

use codeco_protocol::api::Selector;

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
/// the victims' priorities, their number, and the start time of the highest-priority victim (a later start
/// costs less).
type EvictionCost = (usize, i32, i64, usize, Reverse<i64>);

impl Scheduler {
    /// Chooses victims for a pod that fits nowhere. The freed resources are reserved for the pod until it is
    /// placed or removed.
    pub fn make_room(&mut self, pod: &PodSpec) -> Option<Eviction> {
        if !pod.preempts {
            return None;
        }
        let mut best: Option<(EvictionCost, usize, Vec<Arc<PodSpec>>)> = None;
        let (count, start) = (self.nodes.len(), self.search_start);
        let mut tried = 0;
        for index in (0..count).map(|step| (start + step) % count) {
            if tried == CANDIDATES_MAX {
                break;
            }
            let Some((cost, victims)) = self.victims_on(index, pod) else { continue };
            tried += 1;
            if best.as_ref().is_none_or(|(least, _, _)| cost < *least) {
                best = Some((cost, index, victims));
            }
        }
        let (_, index, victims) = best?;
        let nomination = Nomination { node: index, priority: pod.priority, requests: pod.requests.clone() };
        self.nominations.insert(pod.uid.clone(), nomination);
        Some(Eviction { node: self.nodes[index].spec.name.clone(), victims })
    }

    /// Returns the pods to evict from one node and the cost, or `None` if evictions there do not help.
    fn victims_on(&mut self, index: usize, pod: &PodSpec) -> Option<(EvictionCost, Vec<Arc<PodSpec>>)> {
        let node = &self.nodes[index];
        let pods_on_node = node.pods.iter().filter_map(|uid| Some(Arc::clone(&self.pods.get(uid)?.pod)));
        let mut candidates: Vec<Arc<PodSpec>> =
            pods_on_node.filter(|other| other.is_preemptible && other.priority < pod.priority).collect();
        if !node.is_known || candidates.is_empty() {
            return None;
        }
        // Evictions cannot help if the node's labels, taints or volumes rule the pod out.
        let template = self.templates.matches_for(&pod.demand, &self.nodes, self.changes);
        if template.matches[index].filter_reason.is_some() {
            return None;
        }
        let name = node.spec.name.clone();
        // Try to spare pods in this order: those that would violate a budget, then by higher priority, then
        // by longer running time. Budgets are spent in the order of importance too, as in kube-scheduler
        // (`SelectVictimsOnNode` of its plugin `defaultpreemption`).
        candidates.sort_by_key(|other| (Reverse(other.priority), other.started_at));
        let over_budget = self.breaks_budget(&candidates);
        candidates.sort_by_key(|other| !over_budget.contains(&other.uid));
        // Remove all candidates, then put each back; it is a victim if the pod then no longer fits. If the
        // pod does not fit even with all removed, there are no victims.
        candidates.iter().for_each(|other| self.remove_pod(&other.uid));
        let mut victims = Vec::new();
        let fits_without_all = self.fits(pod, index);
        for other in candidates {
            self.set_pod(Arc::clone(&other), &name);
            if fits_without_all && !self.fits(pod, index) {
                self.remove_pod(&other.uid);
                victims.push(other);
            }
        }
        // This was only a trial, so restore the victims too.
        victims.iter().for_each(|other| self.set_pod(Arc::clone(other), &name));
        let most_important =
            victims.iter().max_by_key(|other| (other.priority, Reverse(other.started_at)))?;
        let violations = victims.iter().filter(|other| over_budget.contains(&other.uid)).count();
        // Count each priority from `i32::MIN` up, so that none is negative and every further victim adds to
        // the sum.
        let sum = victims.iter().map(|other| i64::from(other.priority) - i64::from(i32::MIN)).sum();
        let cost =
            (violations, most_important.priority, sum, victims.len(), Reverse(most_important.started_at));
        Some((cost, victims))
    }

    fn fits(&mut self, pod: &PodSpec, index: usize) -> bool {
        let rules = self.rules(pod);
        self.filter_reasons(pod, index, &rules).is_empty()
    }

    /// Returns the uids of those `pods` whose eviction would violate a budget.
    fn breaks_budget(&self, pods: &[Arc<PodSpec>]) -> Vec<String> {
        let mut left: Vec<u32> = self.budgets.iter().map(|budget| budget.left).collect();
        let mut broken = Vec::new();
        for pod in pods {
            for (budget, left) in self.budgets.iter().zip(&mut left) {
                let is_covered = budget.namespace == pod.namespace
                    && budget.pods.matches(|key| pod.labels.get(key).map(String::as_str));
                // A covered pod uses up one of the budget's disruptions, or violates the budget if none is
                // left.
                if is_covered && *left == 0 && !broken.contains(&pod.uid) {
                    broken.push(pod.uid.clone());
                } else if is_covered {
                    *left = left.saturating_sub(1);
                }
            }
        }
        broken
    }
}
