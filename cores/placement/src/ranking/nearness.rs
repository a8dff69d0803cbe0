//! The part `source delay` of a node's score, for the needs that a service only prefers.
//!
//! Its scale is the same in every cluster, so that bids can be compared.

use codeco_protocol::ids::NodeId;
use codeco_protocol::units::Micros;

use super::score::{Part, Ranking};

const NAME: &str = "source delay";
/// Weight of the part under every profile: that which `Latency` gives to channels. The owner has asked for it.
const WEIGHT: f64 = 3.0;
/// The delay that costs half as much as the longest. It is a guess at the line between a site's own network and others.
const HALFWAY: Micros = Micros::from_millis(5);

/// The way from a node to a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Nearness {
    /// The node reaches it with this one-way delay, so its copy gets it.
    Reaches(Micros),
    /// Another node reaches it, with this one-way delay in all.
    Beside(Micros),
    /// No node of the cluster has it, or no delay to one is known.
    Unknown,
}

impl Nearness {
    /// Returns the cost, by which any node that reaches the source beats all that do not.
    fn cost(self) -> f64 {
        let share = |delay: Micros| delay.as_f64() / (delay.as_f64() + HALFWAY.as_f64());
        match self {
            Self::Reaches(delay) => share(delay),
            Self::Beside(delay) => 1.0 + share(delay),
            Self::Unknown => 2.0,
        }
    }

    fn milliseconds(self) -> f64 {
        match self {
            Self::Reaches(delay) | Self::Beside(delay) => delay.as_f64() / 1e3,
            Self::Unknown => 0.0,
        }
    }

    fn note(self) -> Option<&'static str> {
        match self {
            Self::Reaches(_) => None,
            Self::Beside(_) => Some("only another node reaches the source"),
            Self::Unknown => Some("unknown: no node has a fresh source, or the delay to it is not measured"),
        }
    }
}

/// Adds the part to each node that has passed the filters, and sorts them anew. `of_node` has an entry for each need.
pub(crate) fn add(ranking: &mut Ranking, of_node: impl Fn(NodeId) -> Vec<Nearness>) {
    let passed = ranking.candidates.partition_point(|candidate| candidate.filter_reason.is_none());
    let feasible = &mut ranking.candidates[..passed];
    for candidate in &mut *feasible {
        let ways = of_node(candidate.id);
        let normalized: f64 = ways.iter().map(|way| way.cost()).sum();
        let contribution = normalized * WEIGHT;
        candidate.total += contribution;
        candidate.parts.push(Part {
            name: NAME,
            raw: ways.iter().map(|way| way.milliseconds()).sum(),
            unit: "ms",
            normalized,
            weight: WEIGHT,
            contribution,
            note: ways.iter().max().and_then(|farthest| farthest.note()),
        });
    }
    feasible.sort_by(|a, b| a.total.total_cmp(&b.total).then_with(|| a.name.cmp(&b.name)));
}
