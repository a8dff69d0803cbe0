//! Enumerations used in manifests: classes, profiles and policies.

use std::fmt;

use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::workload::{PartitionPolicy, RestartPolicy};

/// An enumeration with a fixed set of string values.
pub trait Choice: Copy + Sized + 'static {
    /// All values, in the order of the documentation.
    const NAMES: &'static [&'static str];

    /// Parses a value. The comparison is case-sensitive, as in Kubernetes.
    fn from_name(name: &str) -> Option<Self>;

    /// Returns the value as written in a manifest.
    fn as_str(self) -> &'static str;
}

// Defines an enum with a manifest word for each variant, and implements `Choice` and `Display` for it.
macro_rules! choice {
    ($(#[$doc:meta])* $name:ident { $($(#[$vdoc:meta])* $variant:ident = $word:tt,)+ }) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize, JsonSchema,
            Encode, Decode,
        )]
        pub enum $name {
            $($(#[$vdoc])* #[serde(rename = $word)] $variant,)+
        }

        impl Choice for $name {
            const NAMES: &'static [&'static str] = &[$($word),+];

            fn from_name(word: &str) -> Option<Self> {
                match word {
                    $($word => Some(Self::$variant),)+
                    _ => None,
                }
            }

            fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}

choice! {
    /// Quality of service of an application. Defaults to `BestEffort`.
    QosClass {
        /// Highest priority.
        Gold = "Gold",
        /// Higher priority than best effort.
        Silver = "Silver",
        /// Lowest priority; uses the remaining capacity.
        #[default]
        BestEffort = "BestEffort",
    }
}

choice! {
    /// The measure of a scaled service's load.
    SignalKind {
        /// Cores that its copies use.
        #[default]
        Cpu = "cpu",
        /// Memory that its copies use.
        Memory = "memory",
        /// Open connections and flows of the channels that end at it.
        Connections = "connections",
        /// Bits per second of those channels, in both directions.
        Traffic = "traffic",
        /// The result of a query of Prometheus.
        Prometheus = "prometheus",
        /// A metric that its copies serve.
        Metric = "metric",
    }
}

choice! {
    /// The rules that may decide the number of replicas. Defaults to `ahead`.
    ScalingMode {
        /// The rule with the best record on this service, which may order replicas before the load rises.
        #[default]
        Ahead = "ahead",
        /// Only the rule of Kubernetes' autoscaler, which follows the present load.
        Reactive = "reactive",
    }
}

choice! {
    /// Type of the Kubernetes Service that selects a service's pods.
    ServiceType {
        /// An address within the cluster.
        #[default]
        ClusterIp = "ClusterIP",
        /// Also a port of every node.
        NodePort = "NodePort",
        /// Also an address of the cluster's load balancer.
        LoadBalancer = "LoadBalancer",
        /// No address of its own: the name resolves to the pods.
        Headless = "Headless",
        /// No Service.
        None = "None",
    }
}

choice! {
    /// Protocol of a port. Defaults to `TCP`.
    PortProtocol {
        /// TCP.
        #[default]
        Tcp = "TCP",
        /// UDP.
        Udp = "UDP",
        /// SCTP.
        Sctp = "SCTP",
    }
}

choice! {
    /// Security level required of nodes. Defaults to `None`.
    SecurityClass {
        /// Highest level.
        High = "High",
        /// Between medium and high.
        Good = "Good",
        /// Medium level.
        Medium = "Medium",
        /// Low level.
        Low = "Low",
        /// No requirement.
        #[default]
        None = "None",
    }
}

choice! {
    /// Compliance level required of the application's location. Defaults to `Low`.
    ComplianceClass {
        /// Highest level.
        High = "High",
        /// Medium level.
        Medium = "Medium",
        /// Lowest level.
        #[default]
        Low = "Low",
    }
}

choice! {
    /// Failures that the application should survive. Defaults to `Low`.
    FailureTolerance {
        /// Cluster failure: copies are spread across clusters, and across the nodes of each.
        High = "High",
        /// Node failure: copies are spread across nodes.
        Medium = "Medium",
        /// No specific failure: the profile decides how much spreading counts.
        #[default]
        Low = "Low",
    }
}

choice! {
    /// Main optimisation goal of placement. Defaults to `Balanced`.
    Profile {
        /// Energy and carbon.
        Greenness = "Greenness",
        /// Surviving failures of nodes, clusters and links.
        Resilience = "Resilience",
        /// Channel latency.
        Latency = "Latency",
        /// Price of the resources used.
        Cost = "Cost",
        /// Equal weight for all goals.
        #[default]
        Balanced = "Balanced",
    }
}

choice! {
    /// Bandwidth reservation for a channel. Defaults to no reservation.
    ServiceClass {
        /// Nothing reserved.
        #[default]
        BestEffort = "BESTEFFORT",
        /// Bandwidth reserved along the path.
        Assured = "ASSURED",
    }
}

choice! {
    /// Behaviour of a replica while its node is cut off. The default depends on the volumes.
    Partition {
        /// At most one copy runs.
        #[default]
        Fence = "fence",
        /// The copy keeps running; a second copy may run for a while.
        Autonomous = "autonomous",
    }
}

choice! {
    /// Selects the copy to keep when clusters reconnect and two copies exist. Defaults to `keepOriginal`.
    OnReconnect {
        /// Keep the original copy.
        #[default]
        KeepOriginal = "keepOriginal",
        /// Keep the most recently started copy.
        KeepNewest = "keepNewest",
        /// Keep the copy that has run longest without a restart.
        LongestRunning = "longestRunning",
        /// Keep the copy with the better placement score.
        BestScore = "bestScore",
    }
}

choice! {
    /// Start-up behaviour of a `fence` service after its whole cluster was down. Defaults to `askHome`.
    ColdStart {
        /// Wait until the home confirms that the service has not moved in the meantime.
        #[default]
        AskHome = "askHome",
        /// Start without the home. The service may run twice if the cluster was declared lost or restored
        /// from a snapshot.
        Alone = "alone",
    }
}

choice! {
    /// Behaviour of a replica with a claim or a host path when its node cannot run it. Defaults to `stay`.
    DataPolicy {
        /// Wait for the node that has the data.
        #[default]
        Stay = "stay",
        /// Start elsewhere. This suits data that every node reaches, or that may be lost.
        LeaveBehind = "leaveBehind",
    }
}

choice! {
    /// The amount of a resource that a node sets aside for a replica. Defaults to `request`.
    AdmitBy {
        /// The request.
        #[default]
        Request = "request",
        /// The learned use, once there is a week of history, and never more than the request.
        Use = "use",
    }
}

choice! {
    /// Unit that gets one replica each: node, cluster or source.
    Each {
        /// Every node that matches the selector.
        #[default]
        Node = "node",
        /// Every cluster that matches the selector.
        Cluster = "cluster",
        /// Every source that meets the service's first need.
        Source = "source",
    }
}

choice! {
    /// Restart policy for exited containers. Defaults to `Always`, as in Kubernetes.
    Restart {
        /// Restart regardless of the exit status.
        #[default]
        Always = "Always",
        /// Only after a non-zero exit status.
        OnFailure = "OnFailure",
        /// Never.
        Never = "Never",
    }
}

impl From<Partition> for PartitionPolicy {
    fn from(partition: Partition) -> Self {
        match partition {
            Partition::Fence => Self::Fence,
            Partition::Autonomous => Self::Autonomous,
        }
    }
}

impl From<PartitionPolicy> for Partition {
    fn from(policy: PartitionPolicy) -> Self {
        match policy {
            PartitionPolicy::Fence => Self::Fence,
            PartitionPolicy::Autonomous => Self::Autonomous,
        }
    }
}

impl From<Restart> for RestartPolicy {
    fn from(restart: Restart) -> Self {
        match restart {
            Restart::Always => Self::Always,
            Restart::OnFailure => Self::OnFailure,
            Restart::Never => Self::Never,
        }
    }
}
