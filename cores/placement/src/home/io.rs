//! The configuration, the inputs and the outputs of the home core.

use std::collections::BTreeMap;

use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::demands::ClusterTraits;
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Term;
use codeco_protocol::units::{Micros, WallTime};

use super::{HomeNote, HomeRecord, PeerChanges, PeerOverview, ReportedNode, SourcesByCluster};
use crate::ranking::decision::Decision;
use crate::rules::contact::ContactMargins;

/// Configuration of a home, fixed for the life of the process.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct HomeConfig {
    /// The home's member id.
    pub id: MemberId,
    /// Time between repeats of unanswered offers and recalls.
    pub resend: Micros,
    /// Time to wait for bids.
    pub bid_wait: Micros,
    /// Maximum number of clusters sampled for a round of bids.
    pub bidders_max: usize,
    /// Time before a cluster that declined a replica is asked about it again.
    pub decline_pause: Micros,
    /// Seed for sampling bidders.
    pub seed: u64,
    /// First backup revision of this life. It exceeds those of earlier lives, provided the clock is right.
    pub first_revision: u64,
    /// Safety margins added to the time that a cluster may be silent.
    pub contact_margins: ContactMargins,
    /// True if the home journals the clusters that are founded, that is, have had a lead. Hubs need this
    /// because they issue the tokens that found a cluster.
    pub remembers_clusters: bool,
}

impl HomeConfig {
    /// Returns the default configuration.
    #[must_use]
    pub fn new(id: MemberId, seed: u64) -> Self {
        Self {
            id,
            resend: Micros::from_millis(300),
            bid_wait: Micros::from_millis(250),
            bidders_max: 4,
            decline_pause: Micros::from_secs(5),
            seed,
            first_revision: 0,
            remembers_clusters: false,
            contact_margins: ContactMargins { drift_ppm: 10_000, margin: Micros::from_secs(1) },
        }
    }
}

/// A cluster as described by the summary that its lead gossips.
#[derive(Debug, Clone, PartialEq)]
pub struct ClusterFacts {
    /// Name.
    pub name: ClusterName,
    /// Its lead.
    pub lead: MemberId,
    /// The lead's term.
    pub term: Term,
    /// Total capacity of its nodes.
    pub capacity: Resources,
    /// Total free resources of its nodes.
    pub free: Resources,
    /// Labels of the cluster.
    pub labels: BTreeMap<String, String>,
    /// Round-trip time to its lead, if measured.
    pub round_trip: Option<Micros>,
    /// Network coordinate of its lead.
    pub coordinate: Option<Coordinate>,
    /// Age of the summary.
    pub age: Micros,
    /// True if the lead is reachable now.
    pub reachable: bool,
    /// Traits of the cluster, as declared by its lead.
    pub traits: ClusterTraits,
    /// The carbon intensity that its lead expects.
    pub carbon: Option<std::sync::Arc<codeco_protocol::carbon::CarbonForecast>>,
    /// A taint of Open Cluster Management that keeps new replicas out.
    pub taint: Option<String>,
}

/// An input to the home core.
#[derive(Debug, Clone, PartialEq)]
pub enum HomeInput {
    /// The current view of the clusters.
    Clusters(Vec<ClusterFacts>),
    /// The current view of the nodes; needed only while [`Home::wants_nodes`](super::Home::wants_nodes) is true.
    Nodes(Vec<ReportedNode>),
    /// The current view of the sources; needed only while [`Home::wants_sources`](super::Home::wants_sources) is true.
    Sources(SourcesByCluster),
    /// A control message from a lead.
    Message {
        /// The sender, authenticated by its certificate.
        from: MemberId,
        /// The sender's cluster, from its certificate.
        cluster: ClusterName,
        /// The message.
        message: ControlMessage,
    },
    /// Members that are available as keepers, in order of preference.
    Keepers(Vec<MemberId>),
    /// The current view of the other members.
    Peers(PeerOverview),
    /// The changes to that view. A shell uses either this input or `Peers`.
    PeerChanges(PeerChanges),
    /// A message from another home, which may be any member, about a backup or a name.
    Backup {
        /// The sender, authenticated by its certificate.
        from: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// The wall-clock time, which maintenance windows need.
    Wall(WallTime),
    /// Time has passed.
    Tick,
}

/// An output of the home core. The shell carries out outputs in order.
#[derive(Debug, Clone, PartialEq)]
pub enum HomeOutput {
    /// A record to persist before any later output is carried out.
    Journal(HomeRecord),
    /// A message to send to a lead or another home.
    Send {
        /// The recipient.
        to: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// A placement decision for the decision log.
    Decided(Box<Decision>),
    /// An event for operators.
    Note(HomeNote),
}
