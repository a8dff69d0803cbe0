//! A hub's applications as direct facts, as in `codeco_fabric::peers`. A `host` or `peer` is the index of a
//! machine.

use std::sync::Arc;

use codeco_membership::View;
use codeco_membership::spread::direct::DirectUpdate;
use codeco_membership::spread::sender::Outgoing;
use codeco_protocol::gossip::{AppFact, Fact, FactKey};
use codeco_protocol::ids::{AppUid, MemberId};

use super::machine::machine_of;
use super::process::SimGossipState;
use super::world::World;
use crate::places::Scene;

/// A hub tells all its applications to all members while their product is at most this.
const APPS_TIMES_MEMBERS_MAX: usize = 65_536;

impl SimGossipState {
    fn read_namesakes(&mut self, peer: MemberId) -> DirectUpdate {
        self.direct.read_namesakes(peer, self.views.get(peer).into_iter().flat_map(View::apps))
    }
}

impl World {
    fn send_direct(&mut self, host: usize, to: MemberId, update: DirectUpdate) {
        let (now, peer) = (self.clock(host), machine_of(to));
        let Some(process) = &mut self.machines[host].process else { return };
        let has_news = update.replaces || !update.facts.is_empty();
        let Some(link) = process.links.get_mut(&peer).filter(|_| has_news) else { return };
        link.sender.handle(now, Outgoing::Direct(update), &process.knowledge);
        self.schedule_gossip(host, peer);
    }

    /// Publishes facts about applications of which the process is the home or a keeper; `None` withdraws one.
    pub(super) fn publish_apps(&mut self, host: usize, changes: Vec<(AppUid, Option<AppFact>)>) {
        let now = self.clock(host);
        for (uid, fact) in changes {
            let Some(process) = &mut self.machines[host].process else { return };
            let (key, fact) = (FactKey::App(uid), fact.map(|fact| Fact::App(Box::new(fact))));
            if !process.knowledge.own.is_hub() {
                process.knowledge.publish(now, |state| match fact {
                    Some(fact) => drop(state.set(&key, fact)),
                    None => drop(state.remove(&key)),
                });
                continue;
            }
            let (key, fact) = (key.text(), fact.map(Arc::new));
            for reader in process.knowledge.direct.set(&key, fact.as_ref()) {
                let update = DirectUpdate { replaces: false, facts: vec![(key.to_string(), fact.clone())] };
                self.send_direct(host, reader, update);
            }
        }
        let Some(process) = &mut self.machines[host].process else { return };
        if process.knowledge.try_flush_urgently(now) {
            self.wake_gossip(host);
        }
        self.schedule_flush(host);
    }

    /// Decides which of a hub's peers read all its applications.
    pub(super) fn update_readers(&mut self, host: usize) {
        let process = self.machines[host].process.as_mut();
        let Some(process) = process.filter(|process| process.knowledge.own.is_hub()) else { return };
        let knowledge = &mut process.knowledge;
        let is_small = knowledge.direct.facts().len() * process.links.len() <= APPS_TIMES_MEMBERS_MAX;
        let mut updates = Vec::new();
        for peer in process.links.values().map(|link| &link.identity) {
            let is_full = is_small || peer.is_hub();
            if knowledge.direct.is_full_reader(peer.id) != Some(is_full) {
                let update = if is_full {
                    knowledge.direct.add_full_reader(peer.id)
                } else {
                    knowledge.read_namesakes(peer.id)
                };
                updates.push((peer.id, update));
            }
        }
        for (peer, update) in updates {
            self.send_direct(host, peer, update);
        }
    }

    /// Follows a change of the applications that a peer publishes.
    pub(super) fn on_apps_of(&mut self, host: usize, peer: MemberId) {
        let Some(process) = &mut self.machines[host].process else { return };
        if process.knowledge.direct.is_full_reader(peer) == Some(false) {
            let update = process.knowledge.read_namesakes(peer);
            self.send_direct(host, peer, update);
        }
    }
}
