//! Affinity, anti-affinity and spread rules between a pod and the existing pods, precomputed for one
//! decision.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Node;
use super::counts::{Count, Counts, Kind, Namespaces};
use super::demand::Fitness;
use super::reason::Reason;
use super::spec::{AffinityTerm, PodSelector, PodSpec, Spread};

/// Maximum number of cached topologies.
const TOPOLOGIES_MAX: usize = 64;
/// Domain index of a node that lacks the topology label.
const NOWHERE: u32 = u32::MAX;

/// Nodes grouped into topology domains by the value of a label.
#[derive(Debug, Default)]
pub(super) struct Topology {
    seen: u64,
    place: Vec<u32>,
    places: usize,
}

impl Topology {
    fn new(label: &str, nodes: &[Node], changes: u64) -> Self {
        let mut known: BTreeMap<&str, u32> = BTreeMap::new();
        let place = nodes.iter().map(|node| {
            let Some(value) = node.spec.labels.get(label) else { return NOWHERE };
            let next = u32::try_from(known.len()).unwrap_or(NOWHERE);
            *known.entry(value).or_insert(next)
        });
        let place = place.collect();
        Self { seen: changes, place, places: known.len() }
    }

    fn place_of(&self, node: usize) -> Option<usize> {
        self.place.get(node).filter(|place| **place != NOWHERE).map(|place| *place as usize)
    }
}

#[derive(Debug, Default)]
pub(super) struct Topologies(BTreeMap<String, Arc<Topology>>);

impl Topologies {
    fn by(&mut self, label: &str, nodes: &[Node], changes: u64) -> Arc<Topology> {
        if let Some(known) = self.0.get(label).filter(|known| known.seen == changes) {
            return Arc::clone(known);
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
struct Places {
    topology: Arc<Topology>,
    taken: Vec<bool>,
}

impl Places {
    fn new(topology: Arc<Topology>, count: &Count) -> Self {
        let mut taken = vec![false; topology.places];
        for (node, _) in count.on_node.iter().enumerate().filter(|(_, count)| **count > 0) {
            if let Some(place) = topology.place_of(node) {
                taken[place] = true;
            }
        }
        Self { topology, taken }
    }

    fn has(&self, node: usize) -> bool {
        self.topology.place_of(node).is_some_and(|place| self.taken[place])
    }
}

/// The current distribution of the pods of one spread constraint.
#[derive(Debug)]
struct Evenness {
    topology: Arc<Topology>,
    on_place: Vec<u32>,
    /// A domain with more pods than this cannot take the new pod.
    most: u32,
    /// Number of pods in the fullest domain.
    fullest: u32,
}

/// The inter-pod rules that apply to one pod.
#[derive(Debug, Default)]
pub(super) struct Rules {
    near: Vec<Places>,
    /// True if the pod is the first to match its own affinity terms, so that any domain will do.
    is_first: bool,
    apart: Vec<Places>,
    unwelcome: Vec<Places>,
    spread: Vec<Evenness>,
    liked_spread: Vec<Evenness>,
    liked: Vec<(f32, Places)>,
    /// True if another pod, on any node, uses a `ReadWriteOncePod` volume of this pod.
    pub(super) claim_in_use: bool,
}

/// The scheduler state from which rules are computed.
pub(super) struct Sources<'a, I> {
    pub(super) nodes: &'a [Node],
    pub(super) changes: u64,
    pub(super) fitness: &'a Fitness,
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
        let Sources { nodes, changes, fitness, namespaces, pods } = sources;
        let mut by = |label: &str| topologies.by(label, nodes, *changes);
        let is_taken = |claim| {
            pods.clone().any(|(other, _)| other.namespace == pod.namespace && other.claims.contains(claim))
        };
        let mut rules = Self { claim_in_use: pod.sole_claims.iter().any(is_taken), ..Self::default() };
        for (term, count) in &counts.guarded {
            if term.pods.selects(pod, namespaces) {
                rules.unwelcome.push(Places::new(by(&term.topology), count));
            }
        }
        let one = |term: &AffinityTerm| Kind { each: vec![term.pods.clone()], leaving: true };
        for term in &pod.apart {
            let count = counts.of(&one(term), pods.clone(), namespaces);
            rules.apart.push(Places::new(by(&term.topology), count));
        }
        for (weight, term) in &pod.liked {
            let count = counts.of(&one(term), pods.clone(), namespaces);
            #[allow(clippy::cast_precision_loss)]
            rules.liked.push((*weight as f32 / 100.0, Places::new(by(&term.topology), count)));
        }
        if !pod.near.is_empty() {
            // A pod counts only if it matches all the terms.
            let kind = Kind { each: pod.near.iter().map(|term| term.pods.clone()).collect(), leaving: true };
            let count = counts.of(&kind, pods.clone(), namespaces);
            rules.near = pod.near.iter().map(|term| Places::new(by(&term.topology), count)).collect();
            let is_anywhere = rules.near.iter().any(|places| places.taken.contains(&true));
            rules.is_first = !is_anywhere && kind.selects(pod, namespaces);
        }
        for is_required in [true, false] {
            let spread: Vec<&Spread> =
                pod.spread.iter().filter(|spread| spread.is_required == is_required).collect();
            let topologies: Vec<Arc<Topology>> = spread.iter().map(|spread| by(&spread.topology)).collect();
            for (spread, topology) in spread.iter().zip(&topologies) {
                let kind = Kind { each: vec![own(pod, spread)], leaving: false };
                let is_one = kind.selects(pod, namespaces);
                let count = counts.of(&kind, pods.clone(), namespaces);
                let counts_there = |node: usize| {
                    let view = &fitness.views[node];
                    nodes[node].is_known
                        && (!spread.minds_affinity || view.is_selected)
                        && (!spread.minds_taints || view.is_tolerated)
                        && topologies.iter().all(|topology| topology.place_of(node).is_some())
                };
                let evenness = Evenness::new(spread, Arc::clone(topology), count, is_one, counts_there);
                if is_required {
                    rules.spread.push(evenness);
                } else {
                    rules.liked_spread.push(evenness);
                }
            }
        }
        rules
    }

    /// Returns the first rule that keeps the pod off a node.
    pub(super) fn obstacle(&self, node: usize) -> Option<Reason> {
        if self.claim_in_use {
            return Some(Reason::ClaimInUse);
        }
        for even in &self.spread {
            match even.topology.place_of(node) {
                None => return Some(Reason::SpreadLabel),
                Some(place) if even.on_place[place] > even.most => return Some(Reason::Spread),
                Some(_) => {}
            }
        }
        let has_labels = self.near.iter().all(|places| places.topology.place_of(node).is_some());
        if !has_labels || (!self.is_first && !self.near.iter().all(|places| places.has(node))) {
            Some(Reason::Near)
        } else if self.apart.iter().any(|places| places.has(node)) {
            Some(Reason::Apart)
        } else if self.unwelcome.iter().any(|places| places.has(node)) {
            Some(Reason::Unwelcome)
        } else {
            None
        }
    }

    /// Returns a node's scores, 0 to 1, for preferred spread and for preferred pod affinity.
    #[allow(clippy::cast_precision_loss)]
    pub(super) fn liking(&self, node: usize) -> [f32; 2] {
        let mut likings = [0.0; 2];
        for even in &self.liked_spread {
            let count = even.topology.place_of(node).map_or(even.fullest, |place| even.on_place[place]);
            likings[0] += 1.0 - count as f32 / (even.fullest + 1) as f32;
        }
        likings[0] /= self.liked_spread.len().max(1) as f32;
        for (weight, places) in &self.liked {
            likings[1] += if places.has(node) { *weight } else { 0.0 };
        }
        likings[1] /= self.liked.len().max(1) as f32;
        likings
    }

    /// Returns `true` if no rule depends on other pods.
    pub(super) fn is_empty(&self) -> bool {
        !self.claim_in_use
            && self.near.is_empty()
            && self.apart.is_empty()
            && self.unwelcome.is_empty()
            && self.spread.is_empty()
            && self.liked_spread.is_empty()
            && self.liked.is_empty()
    }
}

fn own(pod: &PodSpec, spread: &Spread) -> PodSelector {
    PodSelector {
        namespaces: vec![pod.namespace.clone()],
        namespaces_like: None,
        labels: spread.pods.clone(),
    }
}

impl Evenness {
    fn new(
        spread: &Spread,
        topology: Arc<Topology>,
        count: &Count,
        is_one: bool,
        counts_there: impl Fn(usize) -> bool,
    ) -> Self {
        let mut on_place = vec![0; topology.places];
        let mut exists = vec![false; topology.places];
        for node in 0..topology.place.len() {
            if let Some(place) = topology.place_of(node).filter(|_| counts_there(node)) {
                exists[place] = true;
                on_place[place] += count.on(node);
            }
        }
        let places = exists.iter().filter(|exists| **exists).count();
        let fewest =
            on_place.iter().zip(&exists).filter(|(_, exists)| **exists).map(|(count, _)| *count).min();
        // With no eligible domain there is no skew.
        let fewest = if places < spread.places_min as usize { 0 } else { fewest.unwrap_or(u32::MAX) };
        let most = fewest.saturating_add(spread.skew).saturating_sub(u32::from(is_one));
        let fullest = on_place.iter().copied().max().unwrap_or(0);
        Self { topology, on_place, most, fullest }
    }
}
