//! Reasons why a pod fits on no node, worded as by kube-scheduler because users and their tools know those
//! messages.

use std::collections::BTreeMap;
use std::fmt;

use super::spec::{COMMON, PODS};

/// The reason why one node is rejected. Variants are in the order of checking, and only the first that
/// applies is reported. The exception is shortages (`Common`, `Other`), which are all reported.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The node is cordoned.
    Unschedulable,
    /// The node has an untolerated taint.
    Taint,
    /// The node does not match the pod's selector or node affinity.
    Affinity,
    /// A requested host port is in use.
    Ports,
    /// The node has too little of a resource in [`COMMON`], given by index.
    Common(usize),
    /// The node has too little of another resource, given by name.
    Other(String),
    /// Another pod uses a `ReadWriteOncePod` volume of this pod.
    ClaimInUse,
    /// A volume is not accessible from the node.
    Volume,
    /// The node lacks the label of a topology spread constraint.
    SpreadLabel,
    /// A topology spread constraint would be violated.
    Spread,
    /// The pod's required pod affinity is not satisfied.
    PodAffinity,
    /// The pod's required anti-affinity is not satisfied.
    PodAntiAffinity,
    /// An existing pod's anti-affinity rejects this pod.
    ExistingAntiAffinity,
    /// The caller has excluded the node.
    Excluded,
    /// The node is too far from the other end of a channel, or the delay is unknown.
    TooFar,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Unschedulable => "node(s) were unschedulable",
            Self::Taint => "node(s) had untolerated taint(s)",
            Self::Affinity => "node(s) didn't match Pod's node affinity/selector",
            Self::Ports => "node(s) didn't have free ports for the requested pod ports",
            Self::Common(PODS) => "Too many pods",
            Self::Common(resource) => return write!(f, "Insufficient {}", COMMON[*resource]),
            Self::Other(name) => return write!(f, "Insufficient {name}"),
            Self::ClaimInUse => {
                "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by \
                 another pod"
            }
            Self::Volume => "node(s) didn't match PersistentVolume's node affinity",
            Self::SpreadLabel => {
                "node(s) didn't match pod topology spread constraints (missing required label)"
            }
            Self::Spread => "node(s) didn't match pod topology spread constraints",
            Self::PodAffinity => "node(s) didn't match pod affinity rules",
            Self::PodAntiAffinity => "node(s) didn't match pod anti-affinity rules",
            Self::ExistingAntiAffinity => "node(s) didn't satisfy existing pods anti-affinity rules",
            Self::Excluded => "node(s) were excluded",
            Self::TooFar => "node(s) were too far from the other end of a channel",
        };
        f.write_str(text)
    }
}

/// The reasons why no node fits a pod.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FitError {
    /// Total number of nodes.
    pub nodes: usize,
    /// Number of nodes rejected for each reason.
    pub reasons: BTreeMap<Reason, usize>,
}

impl fmt::Display for FitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0/{} nodes are available", self.nodes)?;
        let mut parts: Vec<String> =
            self.reasons.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
        parts.sort_unstable();
        if !parts.is_empty() {
            write!(f, ": {}", parts.join(", "))?;
        }
        f.write_str(".")
    }
}
