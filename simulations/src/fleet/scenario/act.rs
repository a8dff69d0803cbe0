//! Acts: the faults, user requests and operator commands of a scenario.

use serde::{Deserialize, Serialize};

use super::FaultKind;

/// An act at a fixed time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TimedAct {
    /// The time, in seconds.
    pub at_s: f64,
    /// The act.
    pub act: Act,
}

impl std::fmt::Display for Act {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Fault { kind, .. } => write!(f, "fault: {}", kind.words()),
            Self::User { .. } => f.write_str("a user or an operator asks for something"),
            Self::JumpClocks { .. } => f.write_str("wall clocks jump"),
            Self::NewApp { .. } => f.write_str("a new application"),
            Self::Apply { app, copy } => write!(f, "application {}-{} is applied", app + 1, copy + 1),
            Self::Move { app, copy, stop } => {
                write!(f, "the user of application {}-{} moves to stop {}", app + 1, copy + 1, stop + 1)
            }
            Self::CutClusters { clusters, for_s } => {
                write!(f, "clusters {clusters:?} are cut off for {for_s:.1} s")
            }
            Self::FailNodes { percent, for_s: Some(span), .. } => {
                write!(f, "{percent} % of all nodes fail for {span:.0} s")
            }
            Self::FailNodes { percent, .. } => write!(f, "{percent} % of all nodes fail permanently"),
            Self::Crash { machine, for_s } => {
                write!(f, "the process of machine {machine} dies for {for_s:.1} s")
            }
            Self::EmptyHub { hub } => write!(f, "hub {hub} loses all its data"),
            Self::ClusterLost { cluster } => write!(f, "an operator declares cluster {cluster} lost"),
            Self::CutShare { percent, for_s, .. } => {
                write!(f, "{percent} % of the clusters are cut off for {for_s:.1} s")
            }
            Self::LoseClusters { percent, .. } => write!(f, "{percent} % of the clusters fail permanently"),
            Self::LoseHub { hub } => write!(f, "hub {hub} fails permanently"),
            Self::Converged => f.write_str("the fleet must have converged"),
        }
    }
}

/// A fault, user request or operator command.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Act {
    /// A fault whose target and duration are drawn from the seed `lot`.
    Fault {
        /// The kind of fault.
        kind: FaultKind,
        /// Seed for the target and the duration.
        lot: u64,
    },
    /// The wall clock of a machine is set, or those of a cluster.
    JumpClocks {
        /// Seed for the machines and the error.
        lot: u64,
    },
    /// A random user request.
    User {
        /// Seed for the request.
        lot: u64,
    },
    /// A user applies a new random application.
    NewApp {
        /// Seed for the application.
        lot: u64,
    },
    /// A user applies a manifest with the selectors of the current stop.
    Apply {
        /// Index of the application in the scenario, from 0.
        app: usize,
        /// Index of the application's instance.
        copy: usize,
    },
    /// The user of an application moves to another stop.
    Move {
        /// Index of the application in the scenario, from 0.
        app: usize,
        /// Index of the application's instance.
        copy: usize,
        /// Index of the new stop, from 0.
        stop: usize,
    },
    /// Some clusters are cut off from the rest of the fleet for a while.
    CutClusters {
        /// Indices of the clusters.
        clusters: Vec<usize>,
        /// Duration in seconds.
        for_s: f64,
    },
    /// A share of the nodes fails at once, and may come back later.
    FailNodes {
        /// Per cent of all nodes.
        percent: f64,
        /// Downtime in seconds. If omitted, the nodes never come back.
        for_s: Option<f64>,
        /// Seed for the choice of nodes.
        lot: u64,
    },
    /// The process of a machine is killed and restarts later.
    Crash {
        /// Index of the machine: hubs first, then the nodes cluster by cluster.
        machine: usize,
        /// Downtime in seconds.
        for_s: f64,
    },
    /// A hub loses all its data and restarts.
    EmptyHub {
        /// Index of the hub.
        hub: usize,
    },
    /// An operator declares a cluster lost.
    ClusterLost {
        /// Index of the cluster.
        cluster: usize,
    },
    /// A share of the clusters is cut off from the rest of the fleet for a while.
    CutShare {
        /// Per cent of all clusters.
        percent: f64,
        /// Duration in seconds.
        for_s: f64,
        /// Seed for the choice of clusters.
        lot: u64,
    },
    /// A share of the clusters fails permanently, and an operator declares them lost.
    LoseClusters {
        /// Per cent of all clusters.
        percent: f64,
        /// Seconds until the operator's command.
        declared_after_s: f64,
        /// Seed for the choice of clusters.
        lot: u64,
    },
    /// A hub fails permanently.
    LoseHub {
        /// Index of the hub.
        hub: usize,
    },
    /// The run fails unless the fleet has converged at this time.
    Converged,
}
