//! CODECO's protocols and shared types: ids, units, resources, the application model, control messages, the
//! codec, identity, QUIC transport, and gossip.
//!
//! The crate has two separate families of types. User-facing types (manifest, HTTP API, command line) are in
//! [`api`] and use serde. Types that members exchange use bincode, and are only encoded through [`wire`].

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod api;
pub mod atomic_file;
pub mod authority;
pub mod backoff;
pub mod carbon;
pub mod change_log;
pub mod channels;
pub mod checkpoint;
pub mod claims;
pub mod compat;
pub mod coordinate;
pub mod data;
pub mod demands;
pub mod election;
pub mod extension;
pub mod gossip;
pub mod growth;
pub mod host_ports;
pub mod ids;
pub mod image_pulls;
pub mod images;
pub mod in_place;
pub mod job;
pub mod journal;
pub mod lease_free;
pub mod messages;
pub mod node_ports;
pub mod objects;
pub mod ocm;
pub mod overrides;
pub mod passwords;
pub mod path;
pub mod privacy;
pub mod resources;
pub mod run;
pub mod scaling;
pub mod schedule;
pub mod serial;
pub mod services;
pub mod settings;
mod shared_text;
pub mod sources;
pub mod span;
pub mod splitmix;
pub mod taints;
pub mod text;
pub mod token;
pub mod token_bucket;
pub mod tunnel;
mod unfenced;
pub mod units;
pub mod usage;
pub mod user_path;
pub mod wire;
pub mod workload;
pub mod zone;
