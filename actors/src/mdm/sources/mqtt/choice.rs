//! The choice of the node that subscribes. Every node applies the same rule to the gossiped facts, so it takes no message.
//! While their views differ two may subscribe, which only costs the broker a second copy of each message.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::ids::MemberId;
use codeco_protocol::sources::{Reach, WatchState};

use super::broker::Broker;
use crate::mdm::sources::endpoint::is_own_host;

/// The report of another node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Peer {
    pub(super) id: MemberId,
    /// False once it has failed or left.
    pub(super) is_live: bool,
    pub(super) watch: WatchState,
    /// `HOST:PORT` of its broker; empty if it has none.
    pub(super) broker: String,
    /// The topics of the sources that it lists.
    pub(super) topics: Vec<String>,
}

/// The others, as far as they bear on this node's subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Rivals {
    /// `Node` if the cluster has no common broker. Then each node subscribes for itself.
    pub(super) reach: Reach,
    /// The lowest id among the live nodes that subscribe for the cluster.
    pub(super) watcher: Option<MemberId>,
    /// The lowest id among those that could.
    candidate: Option<MemberId>,
}

impl Rivals {
    pub(super) fn new(broker: &Broker, peers: &[Peer]) -> Self {
        let authority = broker.authority();
        let live = || peers.iter().filter(|peer| peer.is_live && !peer.broker.is_empty());
        if is_own_host(&broker.host) || live().any(|peer| peer.broker != authority) {
            return Self { reach: Reach::Node, watcher: None, candidate: None };
        }
        let lowest = |watch: WatchState| live().filter(|peer| peer.watch == watch).map(|peer| peer.id).min();
        Self {
            reach: Reach::Cluster,
            watcher: lowest(WatchState::Watching),
            candidate: lowest(WatchState::Reaching),
        }
    }

    /// Returns whether a node that reaches the broker is to subscribe. A watcher is not displaced by a node that
    /// starts, because each change makes the sources unknown for a while.
    pub(super) fn should_take_over(&self, own: MemberId) -> bool {
        self.watcher.is_none() && self.candidate.is_none_or(|candidate| own < candidate)
    }

    /// Returns whether a node that subscribes is to leave that to another.
    pub(super) fn should_give_way(&self, own: MemberId) -> bool {
        self.watcher.is_some_and(|watcher| watcher < own)
    }
}
