//! The verdict on one source for one need, and its words.

use std::fmt;

use codeco_protocol::units::{BootTime, Micros, WallTime};

/// The words that precede the age of a stale source.
const LAST_DATA: &str = "last data ";

/// The reader's two clocks. Only the boot clock moves work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// The clock by which the book was kept.
    pub boot: BootTime,
    /// The clock for words, and for keeping new copies from a source that is long stale.
    pub wall: WallTime,
}

/// The reason why nothing is known of a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Uncertainty {
    /// The node is silent, or has published no sources.
    NoFact,
    /// The node does not look for the class.
    NotLookedFor,
    /// The node's connector has no result.
    Blind,
    /// The list that would have it is missing or cut short.
    Unlisted,
    /// Its watcher lists it as unknown.
    Undecided,
}

/// The state of a source, as one node can use it for one need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It is present, or its data arrive.
    Fresh {
        /// The time since which the reader has seen it so.
        since: BootTime,
        /// The time from which work may move to it.
        settled_at: BootTime,
    },
    /// It is silent, perhaps for less time than the need allows.
    Stale {
        /// The time since its last data, by whichever clock says more.
        age: Micros,
        /// The silence that the need allows.
        allowed: Micros,
        /// The time since which the reader has seen it so.
        since: BootTime,
        /// The time from which its copy may leave it.
        due_at: BootTime,
    },
    /// It is not there.
    Gone {
        /// The time since which the reader has seen it so.
        since: BootTime,
        /// The time from which its copy may leave it.
        due_at: BootTime,
    },
    /// It lacks an attribute that the need names.
    Unsuited {
        /// The time since which the reader has seen it so.
        since: BootTime,
        /// The time from which its copy may leave it.
        due_at: BootTime,
    },
    /// Nothing is known. It gets no new copy, and its copy stays.
    Unknown(Uncertainty),
}

impl Verdict {
    /// Returns `true` if a new copy may get the source.
    #[must_use]
    pub fn admits_new_copy(self) -> bool {
        match self {
            Self::Fresh { .. } => true,
            Self::Stale { age, allowed, .. } => age < allowed,
            Self::Gone { .. } | Self::Unsuited { .. } | Self::Unknown(_) => false,
        }
    }

    /// Returns the time from which work may move to the source; `None` unless it is fresh.
    #[must_use]
    pub fn settled_at(self) -> Option<BootTime> {
        match self {
            Self::Fresh { settled_at, .. } => Some(settled_at),
            _ => None,
        }
    }

    /// Returns the time from which a copy may leave the source; `None` if it is fresh or unknown.
    #[must_use]
    pub fn due_at(self) -> Option<BootTime> {
        match self {
            Self::Stale { due_at, .. } | Self::Gone { due_at, .. } | Self::Unsuited { due_at, .. } => {
                Some(due_at)
            }
            Self::Fresh { .. } | Self::Unknown(_) => None,
        }
    }

    /// Returns the time since which the reader has seen this state; `None` if it is unknown.
    #[must_use]
    pub fn since(self) -> Option<BootTime> {
        match self {
            Self::Fresh { since, .. }
            | Self::Stale { since, .. }
            | Self::Gone { since, .. }
            | Self::Unsuited { since, .. } => Some(since),
            Self::Unknown(_) => None,
        }
    }

    /// Returns a sentence such as «press/7 on node-2: last data 4 min ago, 60 s allowed».
    #[must_use]
    pub fn about(self, class: &str, id: &str, node: impl fmt::Display) -> String {
        format!("{class}/{id} on {node}: {self}")
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fresh { .. } => f.write_str("fresh"),
            Self::Stale { age, allowed, .. } => {
                write!(f, "{LAST_DATA}{} ago, {} allowed", span_in_words(*age), span_in_words(*allowed))
            }
            Self::Gone { .. } => f.write_str("gone"),
            Self::Unsuited { .. } => f.write_str("it lacks the attributes that are needed"),
            Self::Unknown(uncertainty) => write!(f, "unknown, because {uncertainty}"),
        }
    }
}

impl fmt::Display for Uncertainty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoFact => "the node reports no sources",
            Self::NotLookedFor => "the node does not look for this class",
            Self::Blind => "the node's connector has no result",
            Self::Unlisted => "no node lists it",
            Self::Undecided => "its watcher cannot tell yet",
        })
    }
}

/// Returns a sentence of [`Verdict::about`] up to its age, which changes each second; any other text whole. A filter
/// reason about a source travels as text, because the list of their kinds is closed.
#[must_use]
pub fn without_age(sentence: &str) -> &str {
    sentence.split_once(LAST_DATA).map_or(sentence, |(before, _)| before)
}

/// Returns a span in the largest unit of which it has at least two, such as `60 s` or `4 min`.
#[must_use]
pub fn span_in_words(span: Micros) -> String {
    match span.0 / 1_000_000 {
        _ if span < Micros::from_secs(2) && span != Micros::from_secs(1) => format!("{} ms", span.0 / 1_000),
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
