//! Tests of the transport over real QUIC on loopback: bad peers and input are refused without affecting other
//! traffic.

#![allow(clippy::unwrap_used)]

mod fixtures;
mod joining;
mod members;
mod refusals;
mod relaying;
mod renewing;
