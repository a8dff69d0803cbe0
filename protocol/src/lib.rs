//! What crosses the wire in CODECO: ids, units, resources, the application model, control messages,
//! the codec, identity, QUIC transport, and gossip.
//!
//! Two families of types live here and never mix. Types people see (manifest, HTTP API, command line) are in
//! [`api`] and are serde types; types machines exchange are bincode types and only ever pass through [`wire`].

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod api;
pub mod authority;
pub mod checkpoint;
pub mod coordinate;
pub mod demands;
pub mod election;
pub mod gossip;
pub mod ids;
pub mod journal;
pub mod messages;
pub mod path;
pub mod resources;
pub mod schedule;
pub mod serial;
pub mod settings;
pub mod taints;
pub mod text;
pub mod token;
pub mod units;
pub mod wire;
pub mod workload;
