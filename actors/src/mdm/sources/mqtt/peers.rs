//! Reads what the other nodes of the cluster report of one class.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_fabric::process::Member;
use codeco_membership::{Liveness, View};
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::MemberId;

use super::choice::Peer;

/// The last reading. Most changes in a fleet concern no source, so a fact is decoded only when it is new.
#[derive(Debug, Default)]
pub(super) struct Peers {
    facts: BTreeMap<MemberId, (Arc<Fact>, Option<Peer>)>,
    last: Vec<Peer>,
}

impl Peers {
    /// Returns the nodes that report the class, if they have changed since the last call.
    pub(super) fn read(&mut self, member: &Member, class: &str) -> Option<&[Peer]> {
        let shared = &member.shared_state;
        let wanted = FactKey::Sources.text();
        let mut earlier = std::mem::take(&mut self.facts);
        shared.with_views(|views| {
            let is_neighbour =
                |view: &&View| view.identity.role == shared.own.role && view.identity.id != shared.own.id;
            for view in views.iter().filter(is_neighbour) {
                let Some(fact) =
                    view.shared_facts().find_map(|(key, fact)| (key == &*wanted).then_some(fact))
                else {
                    continue;
                };
                let known = earlier.remove(&view.identity.id).filter(|(known, _)| Arc::ptr_eq(known, fact));
                self.facts
                    .insert(view.identity.id, known.unwrap_or_else(|| (Arc::clone(fact), peer(view, class))));
            }
        });
        let mut peers: Vec<Peer> = self.facts.values().filter_map(|(_, peer)| peer.clone()).collect();
        for peer in &mut peers {
            peer.is_live = matches!(shared.liveness(peer.id), Some(Liveness::Alive | Liveness::Suspect));
        }
        if peers == self.last {
            return None;
        }
        self.last = peers;
        Some(&self.last)
    }
}

fn peer(view: &View, class: &str) -> Option<Peer> {
    let report = view.sources()?.classes.remove(class)?;
    let watch = report.watch();
    // The class's own attributes may have replaced the attribute `topic`. The address is `SCHEME://BROKER/TOPIC`.
    let topics = report.sources.iter().filter_map(|source| source.address.splitn(4, '/').nth(3));
    let topics = topics.map(str::to_owned).collect();
    Some(Peer { id: view.identity.id, is_live: false, watch, broker: report.broker, topics })
}
