//! Names and identifiers. Every id is a type of its own, so that a node can never be passed for a cluster.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use bincode::{Decode, Encode};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use uuid::Uuid;

/// Longest name accepted, as in Kubernetes (RFC 1123 label).
pub const NAME_LEN_MAX: usize = 63;

/// Error for a string that is not a valid name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{found:?} is not a name: expected 1 to 63 lower-case letters, digits or '-', starting and ending with a \
     letter or digit (RFC 1123 label)"
)]
pub struct NameError {
    /// The input, truncated to 80 characters.
    pub found: String,
}

fn is_label(text: &str) -> bool {
    let is_alphanumeric = |c: Option<char>| c.is_some_and(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
    text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
        && is_alphanumeric(text.chars().next())
        && is_alphanumeric(text.chars().last())
}

/// Returns `true` for RFC 1123 labels joined by dots.
fn is_dotted(text: &str) -> bool {
    text.split('.').all(is_label)
}

fn check_name(text: &str, is_valid: fn(&str) -> bool) -> Result<(), NameError> {
    let ok = text.len() <= NAME_LEN_MAX && is_valid(text);
    if ok { Ok(()) } else { Err(NameError { found: text.chars().take(80).collect() }) }
}

// Describes a type that serde writes as a string.
macro_rules! string_schema {
    ($name:ident) => {
        impl JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                String::schema_name()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                String::json_schema(generator)
            }
        }
    };
}

// Defines a validated name type. The optional second argument is its check; the default is `is_label`.
macro_rules! name_type {
    ($(#[$doc:meta])* $name:ident) => { name_type! { $(#[$doc])* $name, is_label } };
    ($(#[$doc:meta])* $name:ident, $is_right:ident) => {
        $(#[$doc])*
        ///
        /// Cloning shares the string, because names are copied into most facts about members.
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Encode)]
        pub struct $name(crate::shared_text::SharedText);

        impl $name {
            /// Checks `text` against RFC 1123.
            ///
            /// # Errors
            /// [`NameError`] with the rejected input and a description of a valid name.
            pub fn new(text: impl Into<String>) -> Result<Self, NameError> {
                let text = text.into();
                check_name(&text, $is_right)?;
                Ok(Self(crate::shared_text::SharedText::new(&text)))
            }

            /// The name as text.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl FromStr for $name {
            type Err = NameError;
            fn from_str(text: &str) -> Result<Self, NameError> {
                Self::new(text)
            }
        }

        string_schema!($name);

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
                s.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
                Self::new(String::deserialize(d)?).map_err(serde::de::Error::custom)
            }
        }

        impl<C> Decode<C> for $name {
            fn decode<D: bincode::de::Decoder<Context = C>>(
                decoder: &mut D,
            ) -> Result<Self, bincode::error::DecodeError> {
                let text = String::decode(decoder)?;
                Self::new(text).map_err(|e| bincode::error::DecodeError::OtherString(e.to_string()))
            }
        }

        impl<'de, C> bincode::BorrowDecode<'de, C> for $name {
            fn borrow_decode<D: bincode::de::BorrowDecoder<'de, Context = C>>(
                decoder: &mut D,
            ) -> Result<Self, bincode::error::DecodeError> {
                <Self as Decode<C>>::decode(decoder)
            }
        }
    };
}

name_type! {
    /// A cluster: its agents share a membership and a lead.
    ClusterName
}
name_type! {
    /// Display name of a node within its cluster; its identity is [`NodeId`]. May contain dots, like
    /// Kubernetes nodes that are named after their host's FQDN.
    NodeName, is_dotted
}
name_type! {
    /// Display name of a hub.
    HubName
}
name_type! {
    /// An application inside its namespace. The identity is [`AppUid`].
    AppName
}
name_type! {
    /// A namespace of applications.
    Namespace
}
name_type! {
    /// A service of an application.
    ServiceName
}

macro_rules! uuid_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Default)]
        pub struct $name(pub u128);

        impl $name {
            /// Returns a new random (version 4) id. For shells only: cores receive their ids as input.
            #[must_use]
            pub fn random() -> Self {
                Self(Uuid::new_v4().as_u128())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", Uuid::from_u128(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", &Uuid::from_u128(self.0).to_string()[..8])
            }
        }

        impl FromStr for $name {
            type Err = uuid::Error;
            fn from_str(text: &str) -> Result<Self, uuid::Error> {
                Ok(Self(Uuid::parse_str(text)?.as_u128()))
            }
        }

        string_schema!($name);

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
                s.serialize_str(&self.to_string())
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
                String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

uuid_type! {
    /// A member's identity: the uuid in its certificate. A node keeps it until it is reinstalled.
    MemberId
}
uuid_type! {
    /// Unique id of an application. An application that is deleted and created again gets a new one.
    AppUid
}
uuid_type! {
    /// Id of a node's journal. A node that loses its disk comes back with a new incarnation.
    Incarnation
}
uuid_type! {
    /// Id of a decision.
    DecisionId
}

/// A node's identity. An alias, because the certificate has one uuid per member whatever its role.
pub type NodeId = MemberId;

/// A member's role. Always taken from its certificate, never from a message.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A hub.
    Hub,
    /// A node agent of the cluster named.
    Node(ClusterName),
}

/// A member's role, cluster and uuid, as read from a verified certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize)]
pub struct Identity {
    /// Role, with the cluster of a node.
    pub role: Role,
    /// Uuid.
    pub id: MemberId,
}

impl Identity {
    /// The cluster of a node; `None` for a hub.
    #[must_use]
    pub fn cluster(&self) -> Option<&ClusterName> {
        match &self.role {
            Role::Hub => None,
            Role::Node(cluster) => Some(cluster),
        }
    }

    /// Returns `true` if this is a hub.
    #[must_use]
    pub fn is_hub(&self) -> bool {
        self.role == Role::Hub
    }
}

impl fmt::Display for Identity {
    /// The path of the SPIFFE id, without the trust domain.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.role {
            Role::Hub => write!(f, "/hub/{}", self.id),
            Role::Node(cluster) => write!(f, "/cluster/{cluster}/node/{}", self.id),
        }
    }
}

/// The unit of placement: one replica of a service of an application.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize)]
pub struct ReplicaId {
    /// The application's uid.
    pub app: AppUid,
    /// The service.
    pub service: ServiceName,
    /// Replica index, from 0.
    pub index: u32,
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{}-{}", self.app, self.service, self.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_must_follow_rfc1123() {
        for good in ["a", "edge-1", "0", &"x".repeat(63)] {
            assert!(ClusterName::new(good).is_ok() && NodeName::new(good).is_ok(), "{good}");
        }
        assert!(NodeName::new("ip-10-0-0-7.eu-west-1.compute.internal").is_ok());
        for bad in ["", ".", "..", "a.", "a..b", "a.-b"] {
            assert!(NodeName::new(bad).is_err(), "{bad}");
        }
        for bad in ["", "-a", "a-", "A", "a_b", "a.b", "ä", &"x".repeat(64)] {
            let error = ClusterName::new(bad).expect_err(bad);
            assert!(error.to_string().contains("RFC 1123"), "{error}");
        }
    }

    #[test]
    fn name_decoded_from_the_wire_is_checked_like_any_other() {
        let config = bincode::config::standard();
        let bytes = bincode::encode_to_vec("Not A Name", config).expect("encodes");
        let decoded: Result<(NodeName, usize), _> = bincode::decode_from_slice(&bytes, config);
        assert!(decoded.is_err());
    }
}
