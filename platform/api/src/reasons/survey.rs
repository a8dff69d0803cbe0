//! The filters that places fail for a replica now, as the home's rules and the leads judge them.

use codeco_protocol::api::Standing;
use codeco_protocol::ids::ClusterName;
use serde::{Deserialize, Serialize};

use super::{Place, Refusal, WhyNotView};

/// Maximum number of places that an answer about all others names.
const REASONS_MAX: usize = 8;

/// The present answers of clusters about one replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Survey {
    /// Number of clusters that the member knows.
    pub known: u32,
    /// Number of those that labels, rules and drains allow.
    pub allowed: u32,
    /// True if the replica can also move in its last good version. The leaders judge only the newest.
    pub has_fallback: bool,
    /// Some of the clusters; those that were asked come first.
    pub findings: Vec<ClusterFinding>,
    /// The clusters and nodes that are left out.
    pub warnings: Vec<String>,
}

/// The present answer of one cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterFinding {
    /// The cluster.
    pub cluster: ClusterName,
    /// The home's filters that it fails.
    pub reasons: Vec<String>,
    /// The answer of its lead.
    pub answer: LeadAnswer,
}

/// The answer of a lead about its nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeadAnswer {
    /// The home's filters made the question needless.
    NotAsked,
    /// The lead did not answer, for this reason.
    Silent(String),
    /// The lead is there, and cannot judge its nodes, for this reason.
    Unable(String),
    /// The lead has judged its nodes.
    Nodes(NodeVerdicts),
}

/// A lead's judgement of its nodes. It travels between members as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVerdicts {
    /// Number of nodes that it has judged.
    pub known: u32,
    /// Number of those that pass every filter.
    pub fit: u32,
    /// Those that come nearest to fitting.
    pub nodes: Vec<NodeVerdict>,
}

/// A lead's judgement of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVerdict {
    /// The node, without its cluster.
    pub name: String,
    /// `Fits`, `Refused` or `Silent`.
    pub standing: Standing,
    /// Every filter that it fails.
    pub reasons: Vec<String>,
}

impl Survey {
    /// Answers whether a place other than `leaving` could take the replica now: `Fits` or `Refused`, or `Silent` if a
    /// cluster that might has not told.
    #[must_use]
    pub fn elsewhere(&self, leaving: &Place) -> WhyNotView {
        let asked = self.findings.iter().filter(|finding| finding.answer != LeadAnswer::NotAsked);
        let mut is_complete = asked.count() >= self.allowed as usize;
        let mut reasons = Vec::new();
        let mut has_other_node = false;
        for finding in &self.findings {
            let cluster = &finding.cluster;
            if *cluster == leaving.cluster && leaving.node.is_none() {
                continue;
            }
            if let Some(reason) = finding.reasons.first() {
                reasons.push(format!("{cluster}: {reason}"));
                continue;
            }
            let Some(verdicts) = finding.verdicts() else {
                is_complete = false;
                continue;
            };
            let is_left = |node: &&NodeVerdict| {
                *cluster == leaving.cluster
                    && leaving.node.as_ref().is_some_and(|name| name.as_str() == node.name)
            };
            for node in verdicts.nodes.iter().filter(|node| !is_left(node)) {
                if node.standing == Standing::Fits {
                    let sentence = format!("{cluster}/{} could take it", node.name);
                    return WhyNotView { standing: Standing::Fits, sentence, reasons: Vec::new() };
                }
                has_other_node = true;
                reasons
                    .extend(node.reasons.first().map(|reason| format!("{cluster}/{}: {reason}", node.name)));
            }
        }
        reasons.truncate(REASONS_MAX);
        let (standing, sentence) = if has_other_node && self.has_fallback {
            (Standing::NotAsked, "no other node can take its new version, but one may take the old")
        } else if is_complete {
            (Standing::Refused, "no other node can take it")
        } else {
            (Standing::Silent, "no other node is known that can take it, but some clusters have not answered")
        };
        WhyNotView { standing, sentence: sentence.to_owned(), reasons }
    }
}

impl ClusterFinding {
    pub(super) fn verdicts(&self) -> Option<&NodeVerdicts> {
        match &self.answer {
            LeadAnswer::Nodes(verdicts) => Some(verdicts),
            _ => None,
        }
    }

    /// Returns the standing of the whole cluster, or `None` if its lead cannot tell.
    pub(super) fn standing(&self) -> Option<Standing> {
        match &self.answer {
            _ if !self.reasons.is_empty() => Some(Standing::Refused),
            LeadAnswer::NotAsked => Some(Standing::NotAsked),
            LeadAnswer::Silent(_) => Some(Standing::Silent),
            LeadAnswer::Unable(_) => None,
            LeadAnswer::Nodes(verdicts) if verdicts.fit > 0 => Some(Standing::Fits),
            LeadAnswer::Nodes(_) => Some(Standing::Refused),
        }
    }

    /// Returns the reasons that concern the whole cluster.
    pub(super) fn cluster_reasons(&self) -> Vec<String> {
        let of_lead = match &self.answer {
            LeadAnswer::Silent(why) | LeadAnswer::Unable(why) => Some(why.clone()),
            LeadAnswer::NotAsked | LeadAnswer::Nodes(_) => None,
        };
        self.reasons.iter().cloned().chain(of_lead).collect()
    }

    pub(super) fn node_refusals(&self) -> Vec<Refusal> {
        let refusal = |node: &NodeVerdict| Refusal {
            cluster: self.cluster.to_string(),
            node: Some(node.name.clone()),
            standing: node.standing,
            reasons: node.reasons.clone(),
        };
        self.verdicts().into_iter().flat_map(|verdicts| &verdicts.nodes).map(refusal).collect()
    }
}
