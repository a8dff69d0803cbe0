//! The fleet's authority over foreign pods in a Kubernetes cluster.

use std::fmt;
use std::str::FromStr;

use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Authority of the fleet over pods that it does not manage. Each level includes the previous ones.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Encode,
    Decode,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Authority {
    /// Only observe, and report the placements that the fleet would have made.
    #[default]
    Observe,
    /// Schedule pods that name this scheduler.
    Place,
    /// Also preempt pods for more important ones.
    Move,
}

const NAMES: [(&str, Authority); 3] =
    [("observe", Authority::Observe), ("place", Authority::Place), ("move", Authority::Move)];

impl fmt::Display for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = NAMES.iter().find(|(_, authority)| authority == self).map_or("", |(name, _)| name);
        f.pad(name)
    }
}

/// Error for a string that is not an authority level.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("found {0:?}, expected observe, place or move")]
pub struct UnknownAuthority(String);

impl FromStr for Authority {
    type Err = UnknownAuthority;

    fn from_str(text: &str) -> Result<Self, UnknownAuthority> {
        let found = NAMES.iter().find(|(name, _)| *name == text).map(|(_, authority)| *authority);
        found.ok_or_else(|| UnknownAuthority(text.chars().take(40).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authority_round_trips_through_text() {
        for (name, authority) in NAMES {
            assert_eq!((name.parse(), authority.to_string().as_str()), (Ok(authority), name));
        }
        assert!(
            "all".parse::<Authority>().unwrap_err().to_string().contains("expected observe, place or move")
        );
        assert!(Authority::Observe < Authority::Place && Authority::Place < Authority::Move);
    }
}
