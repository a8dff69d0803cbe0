//! Shadow mode: compares another scheduler's decisions with those that CODECO would make, without acting.
//!
//! It uses two models of the cluster. Each decision of the other scheduler is checked against the real state;
//! a disagreement is a *dissent*. A second, hypothetical state follows CODECO's decisions with bin packing,
//! and shows how many nodes that would save.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use codeco_protocol::api::{Dissent, ShadowReport};

use super::Scheduler;
use super::spec::{NodeSpec, PodSpec};

/// Maximum number of disagreements stored for display; all are counted.
const DISSENTS_MAX: usize = 16;

/// The hypothetical cluster state, and the results of the comparison.
#[derive(Debug)]
pub struct Shadow {
    // The cluster as it would be under CODECO's decisions.
    hypothetical: Scheduler,
    /// Compared pods by uid; `true` if the other scheduler found no node for the pod.
    compared: BTreeMap<String, bool>,
    dissents: VecDeque<Dissent>,
    report: ShadowReport,
}

impl Default for Shadow {
    fn default() -> Self {
        let hypothetical = Scheduler { packs: true, ..Scheduler::default() };
        let (compared, dissents) = (BTreeMap::new(), VecDeque::new());
        Self { hypothetical, compared, dissents, report: ShadowReport::default() }
    }
}

impl Shadow {
    /// Adds or updates a node.
    pub fn set_node(&mut self, node: NodeSpec) {
        self.hypothetical.set_node(node);
    }

    /// Removes a node.
    pub fn remove_node(&mut self, name: &str) {
        self.hypothetical.remove_node(name);
    }

    /// Records that the other scheduler found no node for a pod, for the given reasons. `actual` is the real
    /// state of the cluster.
    pub fn on_unschedulable(&mut self, actual: &mut Scheduler, pod: &PodSpec, reasons: &str) {
        // Count a pod only once, however often it is refused.
        if self.compared.insert(pod.uid.clone(), true) == Some(true) {
            return;
        }
        match actual.choose(pod) {
            Ok(choice) => {
                self.report.refused_by_them += 1;
                self.record_dissent(pod, format!("nowhere: {reasons}"), choice.node);
            }
            Err(error) => {
                self.report.refused_by_both += 1;
                // Both refuse the pod, so compare the reasons. The other scheduler's message continues with
                // text on preemption, so ours need only be its prefix.
                if !reasons.starts_with(&error.to_string()) {
                    self.report.other_reasons += 1;
                    self.record_dissent(pod, format!("nowhere: {reasons}"), format!("nowhere: {error}"));
                }
            }
        }
    }

    /// Records that a pod is on a node. Must be called before the pod is added to `actual`. `is_new` is true
    /// if it was just bound.
    pub fn on_placed(&mut self, actual: &mut Scheduler, pod: &Arc<PodSpec>, node: &str, is_new: bool) {
        if self.hypothetical.has(&pod.uid) {
            return;
        }
        if !is_new || pod.is_pinned {
            // A pod that was already there, or is pinned to its node, stays where it is.
            self.hypothetical.set_pod(Arc::clone(pod), node);
            return;
        }
        self.compared.insert(pod.uid.clone(), false);
        let objections = actual.check_node(pod, node);
        let choice = actual.choose(pod).map(|choice| choice.node);
        if !objections.is_empty() {
            let objections: Vec<String> = objections.iter().map(ToString::to_string).collect();
            self.report.refused_by_us += 1;
            let ours = choice.unwrap_or_else(|error| format!("nowhere: {error}"));
            self.record_dissent(pod, format!("{node}, where we see: {}", objections.join(", ")), ours);
        } else if choice.as_deref() == Ok(node) {
            self.report.same_node += 1;
        } else {
            self.report.other_node += 1;
        }
        // Place the pod in the hypothetical state; if it fits nowhere there, use its real node.
        let packed = self.hypothetical.choose(pod).map_or_else(|_| node.to_owned(), |choice| choice.node);
        self.hypothetical.set_pod(Arc::clone(pod), &packed);
    }

    /// Removes a pod that has ended.
    pub fn remove_pod(&mut self, uid: &str) {
        self.compared.remove(uid);
        self.hypothetical.remove_pod(uid);
    }

    fn record_dissent(&mut self, pod: &PodSpec, theirs: String, ours: String) {
        if self.dissents.len() == DISSENTS_MAX {
            self.dissents.pop_front();
        }
        self.dissents.push_back(Dissent { pod: format!("{}/{}", pod.namespace, pod.name), theirs, ours });
    }

    /// Returns the report of the comparison with the real state.
    #[must_use]
    pub fn report(&self, actual: &Scheduler) -> ShadowReport {
        ShadowReport {
            nodes: actual.nodes() as u64,
            nodes_in_use: actual.nodes_in_use() as u64,
            nodes_in_use_by_ours: self.hypothetical.nodes_in_use() as u64,
            dissents: self.dissents.iter().cloned().collect(),
            ..self.report.clone()
        }
    }
}
