//! The table of all that an agent can send, and of what becomes of it at the border of a private cluster.
//!
//! Each fact, control message and request names its topic in a match without a default, so a new one does not
//! compile until it has a row here. `codeco privacy` prints the rows.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The treatment of a topic at the border of a private cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Fate {
    /// It leaves as from any cluster.
    Leaves,
    /// It leaves without the parts that come from measured use.
    Reduced,
    /// It leaves under a mask, which comes off only in the sum over several clusters.
    Masked,
    /// It does not leave.
    Stays,
}

macro_rules! topics {
    ($($topic:ident = $name:literal, $fate:ident, $content:literal;)*) => {
        /// A kind of information that an agent can send.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Topic {
            $(#[doc = $content] $topic,)*
        }

        impl Topic {
            /// All topics, those that leave first.
            pub const ALL: &[Self] = &[$(Self::$topic,)*];

            /// Returns its name for users.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$topic => $name,)*
                }
            }

            /// Returns its treatment.
            #[must_use]
            pub const fn fate(self) -> Fate {
                match self {
                    $(Self::$topic => Fate::$fate,)*
                }
            }

            /// Returns the description of what it holds.
            #[must_use]
            pub const fn content(self) -> &'static str {
                match self {
                    $(Self::$topic => $content,)*
                }
            }
        }
    };
}

topics! {
    Placement = "placement", Leaves,
        "Each copy with its node, state and restarts. Its message loses its amounts. The count of a scaled service follows its load.";
    Applications = "applications", Leaves,
        "Specifications, backups and propagated objects.";
    Members = "members", Leaves,
        "Names, labels, hardware, free disk in steps of 5 %, power at idle and at full load, the grid's carbon intensity.";
    Sources = "sources", Leaves,
        "Devices and streams, and whether they are fresh.";
    Links = "links", Leaves,
        "Round trips, and for an uplink with reservations whether they are in use and whether a node wants more.";
    Orders = "orders", Leaves,
        "Answers to an operator's orders, the audit trail, certificates and the fleet's signed documents.";
    Models = "models", Leaves,
        "The cards of model versions, and the count of rounds. Weights and errors from this cluster's load alone stay.";
    Output = "output", Leaves,
        "Logs, and all that passes `codeco exec` and `port-forward`, when somebody asks. They hold whatever the program sends.";
    Room = "room", Reduced,
        "Free CPU and memory, counted as if each copy kept its request. Overcommitted reservations stay.";
    Bids = "bids", Reduced,
        "Whether a replica fits and where, with a score by requests alone. The amounts in refusals stay.";
    Decisions = "decisions", Reduced,
        "The chosen node, the cause, and the filters that others failed. Scores and learned use stay.";
    Events = "events", Reduced,
        "Events without their amounts. Those about reservations stay.";
    Runs = "runs", Reduced,
        "The runs of jobs with their times and results, without the amounts in their messages.";
    Channels = "channels", Reduced,
        "Whether a channel is down or forbidden. Bytes, connections and losses stay.";
    Health = "health", Reduced,
        "The checks of `codeco doctor`, without the amounts of channels.";
    Scalers = "scalers", Reduced,
        "The count and the limits of a scaled service, and the kind of its problem. Load, forecast and reason stay.";
    Gate = "gate", Reduced,
        "Whether forecasts count, and with which model. Their errors and weights stay.";
    Traces = "traces", Reduced,
        "The steps and times of placements, without the amounts in their reasons.";
    RemoteWrite = "remote-write", Reduced,
        "The series of nodes, replicas, capacity and carbon intensity. Power and all other metrics stay.";
    Updates = "model-updates", Masked,
        "The changes that training on this cluster's load makes to the shared model.";
    Load = "load", Stays,
        "The load of nodes, and its summaries for forecasts.";
    Energy = "energy", Stays,
        "Power, energy and carbon of nodes and applications.";
    Use = "use", Stays,
        "The live usage and the reservations of replicas.";
    Profiles = "profiles", Stays,
        "The learned weeks of services.";
    Scaling = "scaling", Stays,
        "The samples and histories of the signals of scaled services.";
    Plans = "plans", Stays,
        "Plans of rebalancing, and comparisons with another scheduler.";
    Actors = "actors", Stays,
        "The counts and times of actors, which follow the traffic.";
    Leases = "leases", Stays,
        "Leases, votes and a leader's requests to its nodes, which leave no cluster.";
}
