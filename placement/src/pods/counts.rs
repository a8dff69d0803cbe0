//! Per-node counts of the pods that match a filter. They are updated incrementally, so that no decision has
//! to scan all pods.

use std::collections::BTreeMap;

use super::spec::{AffinityTerm, Labels, PodSelector, PodSpec};

/// Maximum number of cached filters. Counts for the anti-affinity terms of placed pods are kept separately.
const KINDS_MAX: usize = 256;

/// Matches the pods that all of its selectors select.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    pub(super) each: Vec<PodSelector>,
    /// True if terminating pods match too.
    pub(super) leaving: bool,
}

/// Number of matching pods, per node and in total.
#[derive(Debug, Default, Clone)]
pub(super) struct Count {
    pub(super) on_node: Vec<u32>,
    pub(super) all: u32,
    used: u64,
}

impl Count {
    fn change(&mut self, node: usize, comes: bool) {
        if self.on_node.len() <= node {
            self.on_node.resize(node + 1, 0);
        }
        let step = |count: u32| if comes { count + 1 } else { count.saturating_sub(1) };
        self.on_node[node] = step(self.on_node[node]);
        self.all = step(self.all);
    }

    pub(super) fn on(&self, node: usize) -> u32 {
        self.on_node.get(node).copied().unwrap_or(0)
    }
}

/// Labels of namespaces, by name.
pub(super) type Namespaces = BTreeMap<String, Labels>;

#[derive(Debug, Default)]
pub(super) struct Counts {
    kinds: BTreeMap<Kind, Count>,
    /// Placed pods with a required anti-affinity term, counted by term.
    pub(super) guarded: BTreeMap<AffinityTerm, Count>,
    uses: u64,
}

impl PodSelector {
    pub(super) fn selects(&self, pod: &PodSpec, namespaces: &Namespaces) -> bool {
        let like = |wanted: &codeco_protocol::api::Selector| {
            let labels = namespaces.get(&pod.namespace);
            wanted.matches(|key| labels.and_then(|labels| labels.get(key)).map(String::as_str))
        };
        (self.namespaces.contains(&pod.namespace) || self.namespaces_like.as_ref().is_some_and(like))
            && self.labels.matches(|key| pod.labels.get(key).map(String::as_str))
    }
}

impl Kind {
    pub(super) fn selects(&self, pod: &PodSpec, namespaces: &Namespaces) -> bool {
        (self.leaving || !pod.leaves) && self.each.iter().all(|selector| selector.selects(pod, namespaces))
    }
}

impl Counts {
    /// Updates the counts when a pod is added to or removed from a node.
    pub(super) fn change(&mut self, pod: &PodSpec, node: usize, comes: bool, namespaces: &Namespaces) {
        for (kind, count) in &mut self.kinds {
            if kind.selects(pod, namespaces) {
                count.change(node, comes);
            }
        }
        for term in &pod.apart {
            let count = self.guarded.entry(term.clone()).or_default();
            count.change(node, comes);
            if count.all == 0 {
                self.guarded.remove(term);
            }
        }
    }

    /// Returns the counts for a filter, scanning `pods` if they are not cached.
    pub(super) fn of<'a>(
        &mut self,
        kind: &Kind,
        pods: impl Iterator<Item = (&'a PodSpec, usize)>,
        namespaces: &Namespaces,
    ) -> &Count {
        self.uses += 1;
        if !self.kinds.contains_key(kind) {
            if self.kinds.len() >= KINDS_MAX {
                let oldest = self.kinds.iter().min_by_key(|(_, count)| count.used);
                if let Some(oldest) = oldest.map(|(kind, _)| kind.clone()) {
                    self.kinds.remove(&oldest);
                }
            }
            let mut count = Count::default();
            pods.filter(|(pod, _)| kind.selects(pod, namespaces))
                .for_each(|(_, node)| count.change(node, true));
            self.kinds.insert(kind.clone(), count);
        }
        let count = self.kinds.entry(kind.clone()).or_default();
        count.used = self.uses;
        count
    }

    /// Clears the cached counts, which may be wrong after a namespace's labels change.
    pub(super) fn forget(&mut self) {
        self.kinds.clear();
    }
}
