//! Filters nodes by a pod's `Demand`: its own requirements (labels, taints, volumes). Pods with equal demands
//! share a *template*. Results are cached per template and recomputed only for nodes that have changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::api::Selector;

use super::Node;
use super::reason::Reason;
use super::spec::{Demand, Effect, NodeSpec, NodeTerm, Taint};

/// Maximum number of cached templates; the least recently used one is evicted.
const TEMPLATES_MAX: usize = 64;
/// The taint that a cordoned node has, or will have soon.
const CORDONED: &str = "node.kubernetes.io/unschedulable";

/// The result of matching one node against a pod template.
#[derive(Debug, Clone)]
pub(super) struct NodeMatch {
    pub(super) filter_reason: Option<Reason>,
    /// True if the node satisfies the template's selector and node affinity.
    pub(super) is_selected: bool,
    /// True if the template tolerates the node's taints.
    pub(super) is_tolerated: bool,
}

/// The results of matching all nodes against one pod template.
#[derive(Debug, Default, Clone)]
pub(super) struct TemplateMatches {
    /// Sequence number of the last node change that these results include.
    includes_change: u64,
    last_used: u64,
    /// For each node, true if it passes the filters.
    pub(super) feasible: Vec<bool>,
    pub(super) matches: Vec<NodeMatch>,
    /// Two scores per node, from 0 to 1: for preferred affinity, and for having no untolerated
    /// `PreferNoSchedule` taint.
    pub(super) scores: Vec<[f32; 2]>,
}

#[derive(Debug, Default)]
pub(super) struct Templates {
    cache: BTreeMap<Arc<Demand>, Arc<TemplateMatches>>,
    uses: u64,
}

impl Templates {
    /// Returns the match results for `demand`. Node changes are numbered, and `changes` is the number of the
    /// latest.
    pub(super) fn matches_for(
        &mut self,
        demand: &Arc<Demand>,
        nodes: &[Node],
        changes: u64,
    ) -> Arc<TemplateMatches> {
        self.uses += 1;
        if self.cache.len() >= TEMPLATES_MAX && !self.cache.contains_key(demand) {
            let oldest = self.cache.iter().min_by_key(|(_, template)| template.last_used);
            if let Some(oldest) = oldest.map(|(demand, _)| Arc::clone(demand)) {
                self.cache.remove(&oldest);
            }
        }
        let entry = self.cache.entry(Arc::clone(demand)).or_default();
        let template = Arc::make_mut(entry);
        template.last_used = self.uses;
        if template.includes_change < changes {
            for (index, node) in nodes.iter().enumerate() {
                let is_cached = index < template.matches.len();
                if is_cached && node.last_change <= template.includes_change {
                    continue;
                }
                let (node_match, scores) = (demand.match_node(node), demand.preference_scores(&node.spec));
                if is_cached {
                    (template.feasible[index], template.scores[index]) =
                        (node_match.filter_reason.is_none(), scores);
                    template.matches[index] = node_match;
                } else {
                    template.feasible.push(node_match.filter_reason.is_none());
                    template.scores.push(scores);
                    template.matches.push(node_match);
                }
            }
            template.includes_change = changes;
        }
        Arc::clone(entry)
    }
}

impl NodeTerm {
    /// Returns `true` if the term matches the node. An empty term matches none.
    #[must_use]
    pub fn matches(&self, node: &NodeSpec) -> bool {
        let empty = Selector::default();
        (self.labels != empty || self.fields != empty)
            && self.labels.matches(|key| node.labels.get(key).map(String::as_str))
            && self.fields.matches(|field| (field == "metadata.name").then_some(node.name.as_str()))
    }
}

impl Demand {
    fn tolerates(&self, taint: &Taint) -> bool {
        self.tolerations.iter().any(|toleration| toleration.covers(taint))
    }

    /// Returns `true` if the node satisfies the pod's selector and required node affinity.
    fn is_selected(&self, node: &NodeSpec) -> bool {
        self.selector.matches(|key| node.labels.get(key).map(String::as_str))
            && self.any_of.as_ref().is_none_or(|terms| terms.iter().any(|term| term.matches(node)))
    }

    /// Returns `true` if the pod tolerates all of the node's taints, other than `PreferNoSchedule` ones.
    fn is_tolerated(&self, node: &NodeSpec) -> bool {
        let is_hard = |taint: &&Taint| taint.effect != Effect::PreferNoSchedule;
        node.taints.iter().filter(is_hard).all(|taint| self.tolerates(taint))
    }

    fn match_node(&self, node: &Node) -> NodeMatch {
        let node = &node.spec;
        let (is_selected, is_tolerated) = (self.is_selected(node), self.is_tolerated(node));
        let cordoned = Taint { key: CORDONED.to_owned(), value: String::new(), effect: Effect::NoSchedule };
        let reason = if node.unschedulable && !self.tolerates(&cordoned) {
            Some(Reason::Unschedulable)
        } else if !is_tolerated {
            Some(Reason::Taint)
        } else if !is_selected {
            Some(Reason::Affinity)
        // Each volume must have a term that matches the node.
        } else if !self.volumes.iter().all(|terms| terms.iter().any(|term| term.matches(node))) {
            Some(Reason::Volume)
        } else {
            None
        };
        NodeMatch { filter_reason: reason, is_selected, is_tolerated }
    }

    #[allow(clippy::cast_precision_loss)]
    fn preference_scores(&self, node: &NodeSpec) -> [f32; 2] {
        let total_weight: u32 = self.preferred.iter().map(|(weight, _)| weight).sum();
        let matched_weight: u32 =
            self.preferred.iter().filter(|(_, term)| term.matches(node)).map(|(weight, _)| weight).sum();
        let avoided = node.taints.iter().filter(|taint| taint.effect == Effect::PreferNoSchedule);
        let avoided = avoided.filter(|taint| !self.tolerates(taint)).count();
        [
            if total_weight == 0 { 0.0 } else { matched_weight as f32 / total_weight as f32 },
            1.0 / (1 + avoided) as f32,
        ]
    }
}
