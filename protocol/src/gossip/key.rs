//! Keys of facts. On the wire a key is text, so a member stores and passes on keys that it does not know.

use std::borrow::Cow;

use crate::ids::{AppUid, ReplicaId};

/// Appended to a fact's key to make the key of its added fields.
const FIELDS_SUFFIX: char = '+';

/// The reach of a fact: it decides if a change wakes the cores of homes and leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FactScope {
    /// It describes its owner and is read on demand: a change wakes no core.
    Member,
    /// Homes and leads decide by it: a change wakes them.
    Fleet,
}

/// Defines each key with its text and its scope in one row, so that a new key cannot lack either.
macro_rules! fact_keys {
    ($($(#[$doc:meta])* $name:ident = $text:literal, $scope:ident;)*) => {
        /// Key of a fact in its owner's map.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum FactKey {
            $($(#[$doc])* $name,)*
            /// An application that the member is the home of, or keeps a backup of.
            App(AppUid),
            /// A copy on the member's node.
            Replica(ReplicaId),
        }

        /// The fixed keys, which a member has at most once each.
        enum Fixed {
            $($name,)*
        }

        impl FactKey {
            /// Number of fixed keys: all but those of applications and copies.
            pub const FIXED_COUNT: usize = [$($text,)*].len();

            /// The fixed keys.
            pub const FIXED: &[Self] = &[$(Self::$name,)*];

            /// Returns the position among the fixed keys. It is never stored or sent.
            #[must_use]
            pub fn fixed_index(&self) -> Option<usize> {
                match self {
                    $(Self::$name => Some(Fixed::$name as usize),)*
                    Self::App(_) | Self::Replica(_) => None,
                }
            }

            /// Like `fixed_index`, for a received key.
            #[must_use]
            pub fn fixed_index_of(key: &str) -> Option<usize> {
                match key {
                    $($text => Some(Fixed::$name as usize),)*
                    _ => None,
                }
            }

            /// The key on the wire. Signatures cover it, so it never changes.
            #[must_use]
            pub fn text(&self) -> Cow<'static, str> {
                match self {
                    $(Self::$name => $text.into(),)*
                    Self::App(uid) => format!("app/{uid}").into(),
                    Self::Replica(id) => format!("replica/{}/{}-{}", id.app, id.service, id.index).into(),
                }
            }
        }

        impl FactScope {
            /// Scope of a received key. An unknown key counts as `Fleet`: a needless wake-up does no harm.
            #[must_use]
            pub fn of(key: &str) -> Self {
                match key.strip_suffix(FIELDS_SUFFIX).unwrap_or(key) {
                    $($text => Self::$scope,)*
                    _ if FactKey::is_replica(key) => Self::Member,
                    _ => Self::Fleet,
                }
            }
        }
    };
}

fact_keys! {
    /// Name, address and readiness of the member.
    Member = "member", Member;
    /// The member's certificate.
    Certificate = "certificate", Member;
    /// Address of the member's HTTP API.
    Api = "api", Member;
    /// Hashes of the API tokens that a hub has issued.
    ApiTokens = "api-tokens", Fleet;
    /// Version of the fleet's rules that the member enforces, if the fleet has ever had any.
    Rules = "rules", Fleet;
    /// Version of the classes of sources that the member has, if the fleet has ever had any.
    Classes = "classes", Fleet;
    /// A hub's orders to drain clusters and to open them again, if it has ever had any.
    Drains = "drains", Fleet;
    /// Set to `false` by a member that other clusters cannot dial.
    Dialable = "dialable", Member;
    /// Set by a member that may rest, and lets its peers rest.
    Frugal = "frugal", Fleet;
    /// Set by an agent that keeps its cluster's measurements inside.
    Privacy = "privacy", Member;
    /// Properties of a node's host.
    Host = "host", Member;
    /// The claims that a node without Kubernetes has.
    Claims = "claims", Fleet;
    /// The devices and streams that a node can reach, if the fleet has classes of them.
    Sources = "sources", Fleet;
    /// A node's load.
    Load = "load", Member;
    /// A node's energy use.
    Energy = "energy", Member;
    /// A node's accounts of energy and carbon.
    Accounts = "accounts", Member;
    /// The carbon intensity that a lead expects for its cluster.
    Carbon = "carbon", Fleet;
    /// A node's use of its cluster's uplink for channels, while any has a reservation there.
    Uplink = "uplink", Member;
    /// A lead's summary of its cluster.
    Cluster = "cluster", Fleet;
    /// The voters of a lead's cluster.
    Electorate = "electorate", Fleet;
    /// A lead's brake, while it is engaged.
    Brake = "brake", Fleet;
    /// The nodes that a lead's cluster has removed lately, if there are any.
    Forgotten = "forgotten", Fleet;
    /// The services at zero and the problems of a lead's scalers, if there are any.
    Scalers = "scalers", Fleet;
    /// The exposed ports of a lead's cluster without Kubernetes, if there are any.
    NodePorts = "node-ports", Fleet;
    /// The Services that a node fails to reach, if there are any.
    Unreachable = "unreachable", Fleet;
    /// State of a lead's gate, which decides if load forecasts are used.
    Gate = "gate", Member;
    /// Set by a lead that takes part in federated rounds, and by a hub that sums them.
    Federation = "federation", Member;
    /// The forecast model that a hub has published.
    Model = "model", Fleet;
    /// Status of a hub's learner, which trains that model.
    Learner = "learner", Fleet;
}

impl FactKey {
    /// The facts that a member withdraws when it stops leading.
    pub const OF_A_LEAD: [Self; 5] =
        [Self::Cluster, Self::Electorate, Self::Brake, Self::Forgotten, Self::NodePorts];

    /// The key on the wire of this fact's added fields. They are an entry of their own, so that a member of
    /// 0.2.0 reads the fact as ever, and forwards the fields as a key that it does not know.
    #[must_use]
    pub fn text_of_fields(&self) -> String {
        format!("{}{FIELDS_SUFFIX}", self.text())
    }

    /// Returns `true` if a received key is that of an application.
    #[must_use]
    pub fn is_app(key: &str) -> bool {
        key.starts_with("app/")
    }

    /// Returns `true` if a received key is that of a copy.
    #[must_use]
    pub fn is_replica(key: &str) -> bool {
        key.starts_with("replica/")
    }

    /// Returns `true` if the fact of a received key may be sent to single peers.
    #[must_use]
    pub fn may_be_direct(key: &str) -> bool {
        Self::is_app(key)
            || Self::fixed_index_of(key).is_some_and(|index| Self::FIXED[index].is_measurement())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::ServiceName;

    #[test]
    fn fact_keys_keep_their_wire_text_and_scope() {
        use FactKey::*;
        let replica = ReplicaId { app: AppUid(1), service: ServiceName::new("db").unwrap(), index: 2 };
        let of_member = [Member, Certificate, Api, Dialable, Host, Load, Energy, Gate, Replica(replica)];
        let of_fleet = [ApiTokens, Cluster, Electorate, Brake, Model, Learner, App(AppUid(1))];
        let uid = "00000000-0000-0000-0000-000000000001";
        assert_eq!(
            of_member.each_ref().map(FactKey::text).join(" "),
            format!("member certificate api dialable host load energy gate replica/{uid}/db-2")
        );
        assert_eq!(
            of_fleet.each_ref().map(FactKey::text).join(" "),
            format!("api-tokens cluster electorate brake model learner app/{uid}")
        );
        assert_eq!(of_member.map(|key| FactScope::of(&key.text())), [FactScope::Member; 9]);
        assert_eq!(of_fleet.map(|key| FactScope::of(&key.text())), [FactScope::Fleet; 7]);
        assert_eq!(Member.text_of_fields(), "member+");
        assert_eq!(FactScope::of("member+"), FactScope::Member);
        assert_eq!(FactScope::of("of-a-later-version"), FactScope::Fleet);
    }
}
