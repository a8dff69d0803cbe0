//! Per-node counts of the pods that match a filter. They are updated incrementally, so that no decision has
//! to scan all pods.

use std::collections::BTreeMap;

use super::spec::{AffinityTerm, Labels, PodSelector, PodSpec};

/// Maximum number of cached filters. Counts for the anti-affinity terms of placed pods are kept separately.
const FILTERS_MAX: usize = 256;

/// Matches the pods that all of its selectors select.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PodFilter {
    pub(super) selectors: Vec<PodSelector>,
    /// True if terminating pods match too.
    pub(super) includes_terminating: bool,
}

/// Number of matching pods, per node and in total.
#[derive(Debug, Default, Clone)]
pub(super) struct Count {
    // Indexed by the node's index; a missing entry means zero.
    pub(super) on_node: Vec<u32>,
    pub(super) total: u32,
    // The value of `Counts::uses` at the last use, for evicting the least recently used.
    last_used: u64,
}

impl Count {
    fn change(&mut self, node: usize, is_added: bool) {
        if self.on_node.len() <= node {
            self.on_node.resize(node + 1, 0);
        }
        let step = |count: u32| if is_added { count + 1 } else { count.saturating_sub(1) };
        self.on_node[node] = step(self.on_node[node]);
        self.total = step(self.total);
    }

    pub(super) fn on(&self, node: usize) -> u32 {
        self.on_node.get(node).copied().unwrap_or(0)
    }
}

/// Labels of namespaces, by name.
pub(super) type Namespaces = BTreeMap<String, Labels>;

#[derive(Debug, Default)]
pub(super) struct Counts {
    by_filter: BTreeMap<PodFilter, Count>,
    /// Placed pods with a required anti-affinity term, counted by term.
    pub(super) by_anti_affinity: BTreeMap<AffinityTerm, Count>,
    // Number of calls of `of`, which serves as a clock for eviction.
    uses: u64,
}

impl PodSelector {
    pub(super) fn selects(&self, pod: &PodSpec, namespaces: &Namespaces) -> bool {
        let matches_namespace = |wanted: &codeco_protocol::api::Selector| {
            let labels = namespaces.get(&pod.namespace);
            wanted.matches(|key| labels.and_then(|labels| labels.get(key)).map(String::as_str))
        };
        // The pod's namespace must be listed or match the namespace selector, and its labels must match.
        (self.namespaces.contains(&pod.namespace)
            || self.namespace_selector.as_ref().is_some_and(matches_namespace))
            && self.labels.matches(|key| pod.labels.get(key).map(String::as_str))
    }
}

impl PodFilter {
    pub(super) fn selects(&self, pod: &PodSpec, namespaces: &Namespaces) -> bool {
        (self.includes_terminating || !pod.is_terminating)
            && self.selectors.iter().all(|selector| selector.selects(pod, namespaces))
    }
}

impl Counts {
    /// Updates the counts when a pod is added to or removed from a node.
    pub(super) fn change(&mut self, pod: &PodSpec, node: usize, is_added: bool, namespaces: &Namespaces) {
        for (filter, count) in &mut self.by_filter {
            if filter.selects(pod, namespaces) {
                count.change(node, is_added);
            }
        }
        for term in &pod.anti_affinity {
            let count = self.by_anti_affinity.entry(term.clone()).or_default();
            count.change(node, is_added);
            if count.total == 0 {
                self.by_anti_affinity.remove(term);
            }
        }
    }

    /// Returns the counts for a filter, scanning `pods` if they are not cached.
    pub(super) fn of<'a>(
        &mut self,
        filter: &PodFilter,
        pods: impl Iterator<Item = (&'a PodSpec, usize)>,
        namespaces: &Namespaces,
    ) -> &Count {
        self.uses += 1;
        if !self.by_filter.contains_key(filter) {
            if self.by_filter.len() >= FILTERS_MAX {
                let oldest = self.by_filter.iter().min_by_key(|(_, count)| count.last_used);
                if let Some(oldest) = oldest.map(|(filter, _)| filter.clone()) {
                    self.by_filter.remove(&oldest);
                }
            }
            let mut count = Count::default();
            pods.filter(|(pod, _)| filter.selects(pod, namespaces))
                .for_each(|(_, node)| count.change(node, true));
            self.by_filter.insert(filter.clone(), count);
        }
        let count = self.by_filter.entry(filter.clone()).or_default();
        count.last_used = self.uses;
        count
    }

    /// Clears the cached counts, which may be wrong after a namespace's labels change.
    pub(super) fn invalidate(&mut self) {
        self.by_filter.clear();
    }
}
