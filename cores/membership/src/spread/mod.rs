//! Gossip over one connection: the messages to send, and their timing.

pub mod crowd;
pub mod direct;
pub mod lazy_push;
pub mod maps;
pub mod pacing;
pub mod sender;
