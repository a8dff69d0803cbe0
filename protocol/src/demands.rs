//! Placement requirements of applications, and declared properties of nodes and clusters, as members exchange
//! them. The hub derives the requirements from the manifest; `docs/reference/manifest.md` explains each field
//! for users.

use std::fmt;
use std::str::FromStr;

use bincode::{Decode, Encode};

use crate::ids::ServiceName;
use crate::taints::Toleration;
use crate::units::{BitsPerSecond, Micros, MilliWatts};

/// Label of the region a node or a cluster is in, as in Kubernetes.
pub const REGION_LABEL: &str = "topology.kubernetes.io/region";
/// Label of the group that a cluster belongs to, such as a region, an owner or a line.
pub const GROUP_LABEL: &str = "codeco.he-codeco.eu/group";
/// Implicit label of every cluster, with its name.
pub const CLUSTER_LABEL: &str = "codeco.he-codeco.eu/cluster";
/// Label of a node with its name.
pub const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// Label of a node with its [`architecture`].
pub const ARCH_LABEL: &str = "kubernetes.io/arch";
/// Label that is `true` on a node whose copies all share its network, as those of the runtime `process` do.
pub const HOST_NETWORK_LABEL: &str = "codeco.he-codeco.eu/host-network";

/// Converts a Rust or Go architecture name to the one Kubernetes uses, Go's `GOARCH`
/// (go.dev/doc/install/source).
#[must_use]
pub fn architecture(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        "powerpc64" => "ppc64le",
        "loongarch64" => "loong64",
        same => same,
    }
}
/// Label of the zone a node is in, as in Kubernetes.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// Maximum number of regions that a service may name.
pub const REGIONS_MAX: usize = 16;

/// A level of security, compliance or portability. An operator declares it; nothing measures it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub enum Level {
    /// No level; as a requirement, any node satisfies it.
    #[default]
    None,
    /// Low.
    Low,
    /// Medium.
    Medium,
    /// Good: above medium.
    Good,
    /// High.
    High,
}

impl Level {
    /// Every level, lowest first.
    pub const ALL: [Self; 5] = [Self::None, Self::Low, Self::Medium, Self::Good, Self::High];

    /// Returns the level's name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "None",
            Self::Low => "Low",
            Self::Medium => "Medium",
            Self::Good => "Good",
            Self::High => "High",
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Level {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        Self::ALL.into_iter().find(|level| level.as_str().eq_ignore_ascii_case(text)).ok_or(())
    }
}

/// Scheduling priority. Copies of a lower class are preempted if there is no other way to make room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub enum Priority {
    /// Lowest priority.
    #[default]
    BestEffort,
    /// Higher than best effort.
    Silver,
    /// Highest priority.
    Gold,
}

/// Extra weight for spreading the copies of a service, beyond that of the application's profile (its
/// optimisation goal).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub enum SpreadPreference {
    /// No extra weight.
    #[default]
    Profile,
    /// Strongly prefer different nodes.
    Nodes,
    /// Strongly prefer different clusters, and different nodes within each.
    Clusters,
}

/// Placement requirements that apply to a whole application.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Encode, Decode)]
pub struct Demands {
    /// Scheduling priority.
    pub priority: Priority,
    /// Lowest level of security a node must declare.
    pub security: Level,
    /// Lowest level of compliance a node must declare.
    pub compliance: Level,
    /// Weight of spreading copies.
    pub apart: SpreadPreference,
    /// Limit on the total power of all copies, as a percentage of the fleet's power at full load; `None` is
    /// no limit.
    pub energy_limit_percent: Option<u8>,
    /// Desired replicas per service, so that a lead knows how many run in other clusters.
    pub copies: Vec<(ServiceName, u32)>,
    /// Time for which the home may be unreachable before a keeper adopts the application; `None` disables
    /// adoption.
    pub adopt_after: Option<Micros>,
}

/// Maximum number of copies of one service per topology domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Encode, Decode)]
pub struct SpreadLimits {
    /// On one node.
    pub per_node: Option<u32>,
    /// In one cluster.
    pub per_cluster: Option<u32>,
    /// In one zone ([`ZONE_LABEL`] of the node).
    pub per_zone: Option<u32>,
}

impl SpreadLimits {
    /// Returns `true` if no limit is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Placement rules for one replica, sent by the home to a lead. The lead can evaluate all of them locally,
/// even while cut off.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Encode, Decode)]
pub struct PlaceRules {
    /// Spread limits of the replica's service.
    pub spread: SpreadLimits,
    /// Allowed regions; empty means any.
    pub regions: Vec<String>,
    /// Number of the service's copies in other clusters, per zone.
    pub zones_elsewhere: Vec<(String, u32)>,
    /// This replica's share of the application's power limit. `None` if there is no limit, or while no node's
    /// power is known.
    pub power_max: Option<MilliWatts>,
    /// The cluster's region, from its labels.
    pub cluster_region: Option<String>,
    /// Bandwidth to reserve on the cluster's uplink, its link to other sites, for `ASSURED` channels that may
    /// leave the cluster. Such channels have reserved bandwidth.
    pub uplink: BitsPerSecond,
    /// Services whose copies will be moved to follow this replica. Their current location must not attract
    /// the replica.
    pub followers: Vec<ServiceName>,
    /// Tolerations of node taints.
    pub tolerations: Vec<Toleration>,
}

/// Declared properties of a node, besides resources and labels. `None` is unknown, and never counts as free
/// or sufficient.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Encode, Decode)]
pub struct NodeTraits {
    /// Level of security.
    pub security: Option<Level>,
    /// Level of compliance.
    pub compliance: Option<Level>,
    /// Level of portability. It is only shown, as a fact of the node.
    pub portability: Option<Level>,
    /// Price of one core-hour, in thousandths of the operator's currency unit.
    pub cost: Option<u64>,
    /// Capacity of the node's link to the cluster network, both directions together.
    pub link: Option<BitsPerSecond>,
    /// True if nothing on the node stops a replica in time when it is cut off. Such a node accepts no `fence`
    /// replicas.
    pub unfenced: bool,
}

/// Cluster-wide properties, declared by the lead.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Encode, Decode)]
pub struct ClusterTraits {
    /// Capacity of the cluster's uplink, both directions together.
    pub uplink: Option<BitsPerSecond>,
    /// Uplink bandwidth reserved by `ASSURED` channels.
    pub uplink_reserved: BitsPerSecond,
    /// Total power at full load of the nodes that declare it.
    pub power: Option<MilliWatts>,
    /// Zone of each node that has one.
    pub zones: Vec<(crate::ids::NodeName, String)>,
}

impl ClusterTraits {
    /// Returns the unreserved uplink bandwidth, or `None` if the capacity is unknown.
    #[must_use]
    pub fn uplink_free(&self) -> Option<BitsPerSecond> {
        self.uplink.map(|capacity| capacity.saturating_sub(self.uplink_reserved))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_round_trip_through_text_and_are_ordered() {
        for level in Level::ALL {
            assert_eq!(level.to_string().parse(), Ok(level));
        }
        assert_eq!("good".parse(), Ok(Level::Good));
        assert!("best".parse::<Level>().is_err());
        assert!(Level::None < Level::Low && Level::Medium < Level::Good && Level::Good < Level::High);
    }

    #[test]
    fn uplink_free_is_unknown_without_a_declared_capacity() {
        assert_eq!(ClusterTraits::default().uplink_free(), None);
        let traits = ClusterTraits {
            uplink: Some(BitsPerSecond(10)),
            uplink_reserved: BitsPerSecond(12),
            ..Default::default()
        };
        assert_eq!(traits.uplink_free(), Some(BitsPerSecond(0)));
    }
}
