//! The topics of facts, and the fact by which an agent says that it keeps its cluster's measurements inside.

use super::Topic;
use crate::extension::{Content, numbers};
use crate::gossip::{Fact, FactKey, GateFact};

/// The reason why an agent is private, the most lasting first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Grounds {
    /// It has the option, or remembers a neighbour that had it. Its neighbours take this over.
    Site = 0,
    /// The fleet's rules say so.
    Rules = 1,
    /// It has the option `open`, and a neighbour is still private.
    Neighbour = 2,
}

/// The fact of an agent that is private. Other agents publish none.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PrivacyFact {
    /// The [`Grounds`]. Those of a later version count as `Site`.
    #[prost(enumeration = "Grounds", tag = "1")]
    pub grounds: i32,
    /// The time at which the agent became private, or started as such, in milliseconds since 1970.
    #[prost(uint64, optional, tag = "2")]
    pub since_ms: Option<u64>,
}

impl Content for PrivacyFact {
    const NUMBER: u16 = numbers::PRIVACY;
}

impl FactKey {
    /// Returns the topic of the fact, and of its added fields.
    #[must_use]
    pub fn topic(&self) -> Topic {
        match self {
            Self::Member | Self::Cluster => Topic::Room,
            Self::Api
            | Self::Dialable
            | Self::Frugal
            | Self::Privacy
            | Self::Host
            | Self::Claims
            | Self::Carbon
            | Self::Electorate
            | Self::Brake
            | Self::Forgotten => Topic::Members,
            Self::Certificate | Self::ApiTokens | Self::Rules | Self::Classes | Self::Drains => Topic::Orders,
            Self::Model | Self::Learner | Self::Federation => Topic::Models,
            Self::Sources => Topic::Sources,
            Self::Uplink => Topic::Links,
            Self::App(_) => Topic::Applications,
            Self::Replica(_) | Self::Scalers | Self::NodePorts | Self::Unreachable => Topic::Placement,
            Self::Gate => Topic::Gate,
            Self::Load => Topic::Load,
            Self::Energy | Self::Accounts => Topic::Energy,
        }
    }

    /// Returns `true` if a private agent gives the whole fact only to the members of its cluster.
    #[must_use]
    pub fn is_measurement(&self) -> bool {
        self.topic().fate() == super::Fate::Stays || self.topic() == Topic::Gate
    }
}

impl Fact {
    /// Returns the part of a measurement that a private agent signs for all members, if it has one.
    #[must_use]
    pub fn public_part(&self) -> Option<Self> {
        let Self::Gate(gate) = self else { return None };
        Some(Self::Gate(Box::new(GateFact {
            cluster: gate.cluster.clone(),
            state: gate.state,
            version: gate.version,
            trial: gate.trial,
            since: gate.since,
            reason: "private: its errors and weights stay in the cluster".to_owned(),
            rounds: 0,
            losses: Vec::new(),
            coverage: 0,
        })))
    }
}
