//! Gossip over one connection: the messages to send, and their timing.

pub mod maps;
pub mod pacing;
pub mod passing;
pub mod talk;
