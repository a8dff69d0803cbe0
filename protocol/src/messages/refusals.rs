//! The reasons why a cluster or a node does not take a replica.

use std::fmt;

/// A lead's reason for not taking a replica, in a bid or in the answer to an offer.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// Another application has the replica's name, which bars every cluster. The text names its holder.
    NameTaken(String),
    /// The bidder already holds the replica's mandate. This goes in a second `BidLine` for the replica,
    /// because homes of 0.1.0 read only the first.
    HeldHere,
    /// Another application has a Service of a name that the replica needs. The text begins with that name.
    ServiceNameTaken(String),
    /// A reason that is only shown to users.
    Other(String),
}

/// A container runtime's reason for refusing or ending a copy for good.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Rejection {
    /// The node cannot get the replica's volume, and has made no pod. The text says why.
    NoVolume(String),
    /// The cluster lacks or refuses an object that the replica needs, and the node has made no pod. The text
    /// says which.
    NoObject(String),
    /// A reason that is only shown to users.
    Other(String),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NameTaken(holder) => write!(f, "this name is taken: {holder}"),
            Self::ServiceNameTaken(conflict) => write!(f, "the Service {conflict}"),
            Self::HeldHere => f.write_str("it has an assignment for this replica"),
            Self::Other(reason) => f.write_str(reason),
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoVolume(reason) => write!(f, "no volume: {reason}"),
            Self::NoObject(reason) => write!(f, "an object is missing: {reason}"),
            Self::Other(reason) => f.write_str(reason),
        }
    }
}

/// Lets a reason be made from a text, which is never interpreted, and prints it as its sentence in traces.
macro_rules! sentence {
    ($reason:ident) => {
        impl From<String> for $reason {
            fn from(text: String) -> Self {
                Self::Other(text)
            }
        }

        impl From<&str> for $reason {
            fn from(text: &str) -> Self {
                Self::Other(text.to_owned())
            }
        }

        impl fmt::Debug for $reason {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", self.to_string())
            }
        }
    };
}

sentence!(Refusal);
sentence!(Rejection);
