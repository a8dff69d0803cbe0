//! Decision records: the choice made for a replica, the candidates and the reasons. They are plain data, so a
//! decision can be explained and replayed.

use std::collections::BTreeMap;

use codeco_protocol::api::CandidateCounts;
use codeco_protocol::demands::{Level as Declared, PlaceRules, Priority, SpreadPreference};
use codeco_protocol::ids::{AppName, Namespace, NodeName, ReplicaId};
use codeco_protocol::messages::{AppContext, FilterReason, Profile, watts};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;

use crate::ranking::score::{APART_WEIGHT, Ranking};

/// The level at which a decision was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Level {
    /// A home chose a cluster.
    Cluster,
    /// A lead chose a node.
    Node,
}

/// One decision.
#[derive(Debug, Clone, PartialEq)]
pub struct Decision {
    /// The level at which it was made.
    pub level: Level,
    /// The replica being placed.
    pub replica: ReplicaId,
    /// Namespace of the application.
    pub namespace: Namespace,
    /// Name of the application.
    pub app: AppName,
    /// The profile, which sets the weights of the score.
    pub profile: Profile,
    /// The replica's resource requests.
    pub resources: Resources,
    /// The candidates, best first, with their scores or the reasons that ruled them out.
    pub ranking: Ranking,
    /// The winner, if there was one.
    pub chosen: Option<String>,
    /// The trigger of the decision: `placed`, `node lost`, `specification changed`, …
    pub cause: String,
    /// The token of the resulting attempt.
    pub token: Option<Token>,
    /// The load forecast model that influenced the scores or is being evaluated, with its version and trust
    /// level.
    pub model: Option<String>,
    /// The effects of the application's intents (its QoS, security, spread and energy settings) on the
    /// decision.
    pub intents: Vec<String>,
    /// The part of learned use in the decision, in sentences.
    pub usage: Vec<String>,
    /// The filters that some of the rejected candidates fail. They may repeat the one in the ranking.
    pub failed_filters: FailedFilters,
    /// The round of bids behind a choice of cluster.
    pub round: Option<Round>,
}

/// The filters that candidates fail, by their positions in a ranking.
pub type FailedFilters = BTreeMap<usize, Vec<FilterReason>>;

/// A round of bids, as far as it concerns one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    /// The time of the bid requests.
    pub began: BootTime,
    /// The numbers of clusters at each stage.
    pub counts: CandidateCounts,
    /// The candidates that are out only for lack of a bid, by their positions in the ranking.
    pub absences: BTreeMap<usize, Absence>,
    /// The node that each bid names, by the position of its cluster.
    pub offered: BTreeMap<usize, NodeName>,
}

/// The reason why a cluster has no bid in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    /// Its lead cannot be reached.
    Unreachable,
    /// The round asked a sample of other clusters.
    NotAsked,
    /// It was asked, and has not answered.
    Late,
}

impl Absence {
    /// Returns the words of its filter reason.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Unreachable => "its leader cannot be reached",
            Self::NotAsked => "not in this round's sample",
            Self::Late => "it has not answered yet, and is retried automatically",
        }
    }
}

/// Describes the effects of an application's intents, such as its QoS class, on a decision: one sentence for
/// each intent that has an effect.
#[must_use]
pub fn describe_intents(context: &AppContext, rules: &PlaceRules) -> Vec<String> {
    let demands = &context.demands;
    let mut sentences = Vec::new();
    match demands.priority {
        Priority::BestEffort => {}
        Priority::Silver => {
            sentences.push("qosClass Silver: placed before BestEffort, after Gold".to_owned());
        }
        Priority::Gold => sentences.push("qosClass Gold: placed before Silver and BestEffort".to_owned()),
    }
    for (field, level) in [("securityClass", demands.security), ("complianceClass", demands.compliance)] {
        // `Low` is the lowest class, and rules out no node.
        if level > Declared::Low {
            sentences.push(format!("{field} {level}: only nodes that declare {level} or more"));
        }
    }
    // `apart` comes from the manifest's `appFailureTolerance`. It sets the weight of `spread`, one part of
    // the score. `Profile` stands for `Low`, which leaves that weight to the application's profile.
    match demands.apart {
        SpreadPreference::Profile => {}
        SpreadPreference::Nodes => sentences.push(format!(
            "appFailureTolerance Medium: the part spread weighs {APART_WEIGHT} in the score of the nodes of a cluster"
        )),
        SpreadPreference::Clusters => sentences.push(format!(
            "appFailureTolerance High: the spread score has weight {APART_WEIGHT} in the score of clusters and of nodes"
        )),
    }
    if let (Some(percent), Some(max)) = (demands.energy_limit_percent, rules.power_max) {
        sentences.push(format!(
            "appEnergyLimit {percent} %: this copy's share, in proportion to the CPU it asks for, is {}",
            watts(max)
        ));
    }
    if !rules.regions.is_empty() {
        sentences.push(format!("residency: only in {}", rules.regions.join(", ")));
    }
    let limits = [
        ("node", rules.spread.per_node),
        ("cluster", rules.spread.per_cluster),
        ("zone", rules.spread.per_zone),
    ];
    for (place, max) in limits {
        if let Some(max) = max {
            sentences.push(format!("spread: at most {max} in one {place}"));
        }
    }
    if rules.uplink.0 > 0 {
        sentences.push(format!("ASSURED channels: {} of the cluster's uplink are reserved", rules.uplink));
    }
    sentences
}
