//! This member's connections, and the gossip about other members that arrives over them.
//!
//! [`SharedState`] holds the state that many actors read: views of other members, liveness, the connections,
//! and this member's own facts. The `links` actor maintains the connections: it dials and accepts peers, and
//! drives the membership core, which detects failures.
//!
//! Each connection has a few small tasks (`link.rs`) that send gossip (`sender.rs`, `lazy_push.rs`), receive
//! gossip, handle probes, serve streams and watch for its end. A member that cannot be dialled is reached
//! through a relay (`routes.rs`, `relays.rs`).

mod budget;
mod components;
mod connectivity;
mod counters;
mod direct;
mod echo;
mod foreign;
mod inspect;
mod link;
mod links;
mod outbox;
mod privacy;
mod probes;
mod relays;
mod routes;
mod shared_state;
mod touched;

pub use components::Components;
pub use inspect::{
    ActorRequest, ChoicesRequest, HomeOrder, InspectError, InspectReply, InspectRequest, Inspector,
    ModelsRequest, ParcelRequest, PlacedCopy, ScalersQuery, StandingAnswer, inspect,
};
pub use links::{LinksConfig, LinksMessage, LinksObserver, links_child};
pub use routes::RouteKind;
pub use shared_state::{PeerLink, SharedState, StreamServer};
pub use touched::TouchedMembers;
