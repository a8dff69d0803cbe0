//! Affinity, anti-affinity and spread rules between a pod and the existing pods, precomputed for one
//! decision.
//!
//! A *topology* groups the nodes by the value of one label, such as the zone. Each group is a *domain*.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Node;
use super::counts::{Count, Counts, Namespaces, PodFilter};
use super::demand::TemplateMatches;
use super::reason::Reason;
use super::spec::{AffinityTerm, PodSelector, PodSpec, Spread};

/// Maximum number of cached topologies.
const TOPOLOGIES_MAX: usize = 64;
/// Domain index of a node that lacks the topology label.
const NO_DOMAIN: u32 = u32::MAX;

/// Nodes grouped into topology domains by the value of a label.
#[derive(Debug, Default)]
pub(super) struct Topology {
    // The number of node changes so far when this was computed; a further change makes it stale.
    node_changes: u64,
    // The domain index of each node.
    domain: Vec<u32>,
    domain_count: usize,
}

impl Topology {
    fn new(label: &str, nodes: &[Node], changes: u64) -> Self {
        let mut index_by_value: BTreeMap<&str, u32> = BTreeMap::new();
        let node_domains = nodes.iter().map(|node| {
            let Some(value) = node.spec.labels.get(label) else { return NO_DOMAIN };
            let next = u32::try_from(index_by_value.len()).unwrap_or(NO_DOMAIN);
            *index_by_value.entry(value).or_insert(next)
        });
        let node_domains = node_domains.collect();
        Self { node_changes: changes, domain: node_domains, domain_count: index_by_value.len() }
    }

    fn domain_of(&self, node: usize) -> Option<usize> {
        self.domain.get(node).filter(|domain| **domain != NO_DOMAIN).map(|domain| *domain as usize)
    }
}

#[derive(Debug, Default)]
pub(super) struct Topologies(BTreeMap<String, Arc<Topology>>);

impl Topologies {
    fn for_label(&mut self, label: &str, nodes: &[Node], changes: u64) -> Arc<Topology> {
        if let Some(cached) = self.0.get(label).filter(|cached| cached.node_changes == changes) {
            return Arc::clone(cached);
        }
        if self.0.len() >= TOPOLOGIES_MAX {
            self.0.clear();
        }
        let topology = Arc::new(Topology::new(label, nodes, changes));
        self.0.insert(label.to_owned(), Arc::clone(&topology));
        topology
    }
}

/// The topology domains that contain a matching pod.
#[derive(Debug)]
struct OccupiedDomains {
    topology: Arc<Topology>,
    is_occupied: Vec<bool>,
}

impl OccupiedDomains {
    fn new(topology: Arc<Topology>, count: &Count) -> Self {
        let mut is_occupied = vec![false; topology.domain_count];
        for (node, _) in count.on_node.iter().enumerate().filter(|(_, count)| **count > 0) {
            if let Some(domain) = topology.domain_of(node) {
                is_occupied[domain] = true;
            }
        }
        Self { topology, is_occupied }
    }

    fn has(&self, node: usize) -> bool {
        self.topology.domain_of(node).is_some_and(|domain| self.is_occupied[domain])
    }
}

/// The current distribution of the pods of one spread constraint.
#[derive(Debug)]
struct SpreadState {
    topology: Arc<Topology>,
    per_domain: Vec<u32>,
    /// A domain with more pods than this cannot take the new pod.
    pods_max: u32,
    /// Number of pods in the fullest domain.
    fullest: u32,
}

/// The inter-pod rules that apply to one pod.
#[derive(Debug, Default)]
pub(super) struct Rules {
    affinity: Vec<OccupiedDomains>,
    /// True if the pod is the first to match its own affinity terms, so that any domain will do.
    is_first: bool,
    anti_affinity: Vec<OccupiedDomains>,
    // Domains in which an existing pod's anti-affinity rejects this pod.
    existing_anti_affinity: Vec<OccupiedDomains>,
    spread: Vec<SpreadState>,
    preferred_spread: Vec<SpreadState>,
    preferred: Vec<(f32, OccupiedDomains)>,
    /// True if another pod, on any node, uses a `ReadWriteOncePod` volume of this pod.
    pub(super) claim_in_use: bool,
}

/// The scheduler state from which rules are computed.
pub(super) struct Sources<'a, I> {
    pub(super) nodes: &'a [Node],
    // The number of node changes so far.
    pub(super) changes: u64,
    pub(super) template_matches: &'a TemplateMatches,
    pub(super) namespaces: &'a Namespaces,
    /// All pods that have a node.
    pub(super) pods: I,
}

impl Rules {
    pub(super) fn new<'a, I>(
        pod: &PodSpec,
        counts: &mut Counts,
        topologies: &mut Topologies,
        sources: &Sources<'a, I>,
    ) -> Self
    where
        I: Iterator<Item = (&'a PodSpec, usize)> + Clone,
    {
        let Sources { nodes, changes, template_matches: template, namespaces, pods } = sources;
        let mut topology_of = |label: &str| topologies.for_label(label, nodes, *changes);
        let is_claim_used = |claim| {
            pods.clone().any(|(other, _)| other.namespace == pod.namespace && other.claims.contains(claim))
        };
        let mut rules =
            Self { claim_in_use: pod.exclusive_claims.iter().any(is_claim_used), ..Self::default() };
        for (term, count) in &counts.by_anti_affinity {
            if term.pods.selects(pod, namespaces) {
                rules.existing_anti_affinity.push(OccupiedDomains::new(topology_of(&term.topology), count));
            }
        }
        let filter_for = |term: &AffinityTerm| PodFilter {
            selectors: vec![term.pods.clone()],
            includes_terminating: true,
        };
        for term in &pod.anti_affinity {
            let count = counts.of(&filter_for(term), pods.clone(), namespaces);
            rules.anti_affinity.push(OccupiedDomains::new(topology_of(&term.topology), count));
        }
        for (weight, term) in &pod.preferred {
            let count = counts.of(&filter_for(term), pods.clone(), namespaces);
            // Kubernetes' weights go up to 100.
            #[allow(clippy::cast_precision_loss)]
            rules
                .preferred
                .push((*weight as f32 / 100.0, OccupiedDomains::new(topology_of(&term.topology), count)));
        }
        if !pod.affinity.is_empty() {
            // A pod counts only if it matches all the terms.
            let filter = PodFilter {
                selectors: pod.affinity.iter().map(|term| term.pods.clone()).collect(),
                includes_terminating: true,
            };
            let count = counts.of(&filter, pods.clone(), namespaces);
            rules.affinity = pod
                .affinity
                .iter()
                .map(|term| OccupiedDomains::new(topology_of(&term.topology), count))
                .collect();
            let has_match = rules.affinity.iter().any(|domains| domains.is_occupied.contains(&true));
            rules.is_first = !has_match && filter.selects(pod, namespaces);
        }
        // Required and preferred spread constraints are handled as two separate groups.
        for is_required in [true, false] {
            let spread: Vec<&Spread> =
                pod.spread.iter().filter(|spread| spread.is_required == is_required).collect();
            let group_topologies: Vec<Arc<Topology>> =
                spread.iter().map(|spread| topology_of(&spread.topology)).collect();
            for (spread, topology) in spread.iter().zip(&group_topologies) {
                let filter =
                    PodFilter { selectors: vec![spread_selector(pod, spread)], includes_terminating: false };
                let matches_itself = filter.selects(pod, namespaces);
                let count = counts.of(&filter, pods.clone(), namespaces);
                // A node counts if it exists, passes the affinity and taint checks that the constraint
                // honors, and has the labels of all constraints in the group.
                let is_eligible = |node: usize| {
                    let node_match = &template.matches[node];
                    nodes[node].is_known
                        && (!spread.honors_affinity || node_match.is_selected)
                        && (!spread.honors_taints || node_match.is_tolerated)
                        && group_topologies.iter().all(|topology| topology.domain_of(node).is_some())
                };
                let state =
                    SpreadState::new(spread, Arc::clone(topology), count, matches_itself, is_eligible);
                if is_required {
                    rules.spread.push(state);
                } else {
                    rules.preferred_spread.push(state);
                }
            }
        }
        rules
    }

    /// Returns the first rule that keeps the pod off a node.
    pub(super) fn filter_reason(&self, node: usize) -> Option<Reason> {
        if self.claim_in_use {
            return Some(Reason::ClaimInUse);
        }
        for state in &self.spread {
            match state.topology.domain_of(node) {
                None => return Some(Reason::SpreadLabel),
                Some(domain) if state.per_domain[domain] > state.pods_max => return Some(Reason::Spread),
                Some(_) => {}
            }
        }
        let has_labels = self.affinity.iter().all(|domains| domains.topology.domain_of(node).is_some());
        // Each affinity term needs its label on the node and, unless this pod is the first, a matching pod in
        // the node's domain.
        if !has_labels || (!self.is_first && !self.affinity.iter().all(|domains| domains.has(node))) {
            Some(Reason::PodAffinity)
        } else if self.anti_affinity.iter().any(|domains| domains.has(node)) {
            Some(Reason::PodAntiAffinity)
        } else if self.existing_anti_affinity.iter().any(|domains| domains.has(node)) {
            Some(Reason::ExistingAntiAffinity)
        } else {
            None
        }
    }

    /// Returns a node's scores, 0 to 1, for preferred spread and for preferred pod affinity.
    #[allow(clippy::cast_precision_loss)]
    pub(super) fn preference_scores(&self, node: usize) -> [f32; 2] {
        let mut scores = [0.0; 2];
        for state in &self.preferred_spread {
            let count =
                state.topology.domain_of(node).map_or(state.fullest, |domain| state.per_domain[domain]);
            scores[0] += 1.0 - count as f32 / (state.fullest + 1) as f32;
        }
        scores[0] /= self.preferred_spread.len().max(1) as f32;
        for (weight, domains) in &self.preferred {
            scores[1] += if domains.has(node) { *weight } else { 0.0 };
        }
        scores[1] /= self.preferred.len().max(1) as f32;
        scores
    }

    /// Returns `true` if no rule depends on other pods.
    pub(super) fn is_empty(&self) -> bool {
        !self.claim_in_use
            && self.affinity.is_empty()
            && self.anti_affinity.is_empty()
            && self.existing_anti_affinity.is_empty()
            && self.spread.is_empty()
            && self.preferred_spread.is_empty()
            && self.preferred.is_empty()
    }
}

fn spread_selector(pod: &PodSpec, spread: &Spread) -> PodSelector {
    PodSelector {
        namespaces: vec![pod.namespace.clone()],
        namespace_selector: None,
        labels: spread.pods.clone(),
    }
}

impl SpreadState {
    fn new(
        spread: &Spread,
        topology: Arc<Topology>,
        count: &Count,
        matches_itself: bool,
        is_eligible: impl Fn(usize) -> bool,
    ) -> Self {
        let mut per_domain = vec![0; topology.domain_count];
        let mut exists = vec![false; topology.domain_count];
        for node in 0..topology.domain.len() {
            if let Some(domain) = topology.domain_of(node).filter(|_| is_eligible(node)) {
                exists[domain] = true;
                per_domain[domain] += count.on(node);
            }
        }
        let domain_count = exists.iter().filter(|exists| **exists).count();
        let fewest =
            per_domain.iter().zip(&exists).filter(|(_, exists)| **exists).map(|(count, _)| *count).min();
        // With fewer domains than `minDomains` the minimum counts as zero. With no eligible domain there is
        // no limit.
        let fewest = if domain_count < spread.domains_min as usize { 0 } else { fewest.unwrap_or(u32::MAX) };
        // A pod that matches its own selector adds one to its domain.
        let pods_max = fewest.saturating_add(spread.skew).saturating_sub(u32::from(matches_itself));
        let fullest = per_domain.iter().copied().max().unwrap_or(0);
        Self { topology, per_domain, pods_max, fullest }
    }
}
