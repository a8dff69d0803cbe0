//! Filter reasons: the reasons why a node or cluster cannot take a replica.

use bincode::{Decode, Encode};

use crate::demands::Level;
use crate::units::{BitsPerSecond, Bytes, Micros, MilliCpu, MilliWatts};

/// A resource that a node lacks, in its smallest unit (millicores, bytes or a count).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Shortage {
    /// `cpu`, `memory`, or the name of an extended resource.
    pub resource: String,
    /// Amount requested.
    pub wanted: u64,
    /// Amount free.
    pub free: u64,
}

/// The reason why a node or cluster cannot take a replica.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum FilterReason {
    /// The node has not answered for this long; `None` if it has not answered this lead at all.
    Silent(Option<Micros>),
    /// The node has not reported to this lead yet.
    NotReported,
    /// The node accepts no new replicas.
    Cordoned,
    /// The node recently refused this replica.
    Refused,
    /// The node runs the copy that is to be replaced.
    Replaced,
    /// A label is missing.
    Label {
        /// Its key.
        key: String,
        /// The value wanted.
        value: String,
    },
    /// Not enough free resources; lists at least one shortage.
    Insufficient(Vec<Shortage>),
    /// Any other reason, in human-readable form.
    Other(String),
    /// The node declares too low a level of security or compliance, or none.
    Level {
        /// The manifest field that requires the level.
        field: String,
        /// The required level.
        wanted: Level,
        /// The level declared.
        declared: Option<Level>,
    },
    /// A spread limit has been reached.
    Spread {
        /// `node`, `cluster`, or `zone NAME`.
        place: String,
        /// Copies already there.
        present: u32,
        /// Copies allowed.
        max: u32,
    },
    /// The replica would exceed its share of the application's energy limit.
    Power {
        /// Estimated power draw on the node; `None` if the node's power is unknown.
        draws: Option<MilliWatts>,
        /// Allowed power draw.
        max: MilliWatts,
    },
    /// An `ASSURED` channel, one with guarantees, would exceed its delay limit.
    Delay {
        /// The channel.
        channel: String,
        /// Location of the other end.
        other: String,
        /// The one-way delay; `None` if it was never measured.
        delay: Option<Micros>,
        /// The limit.
        max: Micros,
    },
    /// A link has too little free bandwidth for the application's ASSURED channels.
    Link {
        /// Name of the link.
        link: String,
        /// Bandwidth to be reserved.
        wanted: BitsPerSecond,
        /// Free bandwidth; `None` if the link's capacity is not declared.
        free: Option<BitsPerSecond>,
    },
    /// The node or cluster is not in an allowed region, or its region is unknown.
    Region {
        /// The actual region.
        region: Option<String>,
        /// The allowed regions.
        allowed: Vec<String>,
    },
    /// The replica uses `fence`, and nothing on the node would stop it in time if the node were cut off.
    Unfenced,
}

impl std::fmt::Display for FilterReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Silent(Some(age)) => write!(f, "node does not answer (for {age})"),
            Self::Silent(None) => f.write_str("node has not answered since this leader took over"),
            Self::NotReported => f.write_str("node has not reported to this leader yet"),
            Self::Cordoned => f.write_str("node is cordoned"),
            Self::Refused => f.write_str("node refused it a moment ago"),
            Self::Replaced => f.write_str("node runs the copy that is to be replaced"),
            Self::Label { key, value } => write!(f, "label {key}={value} is missing"),
            Self::Insufficient(list) => match list.first() {
                Some(Shortage { resource, wanted, free }) if resource == "cpu" => {
                    write!(f, "not enough cpu: wants {}, {} free", MilliCpu(*wanted), MilliCpu(*free))
                }
                Some(Shortage { resource, wanted, free }) if resource == "memory" => {
                    write!(f, "not enough memory: wants {}, {} free", Bytes(*wanted), Bytes(*free))
                }
                Some(Shortage { resource, wanted, free }) => {
                    write!(f, "not enough {resource}: wants {wanted}, {free} free")
                }
                None => f.write_str("insufficient capacity"),
            },
            Self::Other(text) => f.write_str(text),
            Self::Level { field, wanted, declared: Some(level) } => {
                write!(f, "{field} {wanted} is demanded, the node declares {level}")
            }
            Self::Level { field, wanted, declared: None } => {
                write!(f, "{field} {wanted} is demanded, the node declares no level")
            }
            Self::Spread { place, present, max } => {
                write!(f, "spread: {place} has {present} of at most {max} copies")
            }
            Self::Power { draws: Some(draws), max } => {
                write!(f, "appEnergyLimit: would draw {}, may draw {}", watts(*draws), watts(*max))
            }
            Self::Power { draws: None, max } => {
                write!(f, "appEnergyLimit: may draw {}, the node's power is not declared", watts(*max))
            }
            Self::Delay { channel, other, delay: Some(delay), max } => {
                write!(f, "channel {channel}: {delay} to {other}, at most {max} is assured")
            }
            Self::Delay { channel, other, delay: None, max } => {
                write!(
                    f,
                    "channel {channel}: at most {max} is assured, the delay to {other} is not measured"
                )
            }
            Self::Link { link, wanted, free: Some(free) } => {
                write!(f, "{link}: ASSURED channels need {wanted} more, {free} left")
            }
            Self::Link { link, wanted, free: None } => {
                write!(f, "{link}: ASSURED channels need {wanted}, its capacity is not declared")
            }
            Self::Unfenced => f.write_str(
                "it may run once only (partitionPolicy: fence), and nothing ends it in time there when the node is cut off",
            ),
            Self::Region { region: Some(region), allowed } => {
                write!(f, "residency: it is in {region}, allowed is {}", allowed.join(", "))
            }
            Self::Region { region: None, allowed } => {
                write!(f, "residency: its region is not declared, allowed is {}", allowed.join(", "))
            }
        }
    }
}

/// Formats power in watts.
#[allow(clippy::cast_precision_loss)]
#[must_use]
pub fn watts(power: MilliWatts) -> String {
    format!("{:.1} W", power.0 as f64 / 1e3)
}
