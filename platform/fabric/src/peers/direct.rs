//! The shell of `DirectFacts`: publishes the facts that are too many, or change too often, to tell every peer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_membership::spread::direct::{DirectFacts, DirectUpdate, FactMap};
use codeco_membership::spread::sender::Outgoing;
use codeco_protocol::gossip::{AppFact, Fact, FactKey};
use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::units::{BootTime, Micros};
use codeco_transport::CloseReason;
use parking_lot::MutexGuard;

use super::outbox::NotQueued;
use super::shared_state::SharedState;
use crate::clock::boot_now;
use crate::privacy::Standing;
use crate::supervision::spawn_after;

/// A hub tells all its applications to all members while their product is at most this.
const APPS_TIMES_MEMBERS_MAX: usize = 65_536;
/// Up to this many known members, every sample is signed and reaches all.
const MEMBERS_FEW: usize = 8;
/// Interval between signed samples of one kind, for each known member. So a member receives about two a
/// minute from all others together.
const SIGNED_SAMPLE_PAUSE: Micros = Micros::from_secs(60);
/// Time that a peer gets to close its connection after it has stopped reading gossip. A member that stops does the
/// one just before the other, and only its own close tells that it has left in order.
const FAREWELL_WAIT: Duration = Duration::from_secs(2);

/// The direct facts, and the state of their signed copies.
#[derive(Debug, Default)]
pub(super) struct Direct {
    facts: DirectFacts,
    /// The time of the last signed sample, by key.
    signed_at: BTreeMap<String, BootTime>,
    /// The lead of the own cluster when the readers were last chosen.
    lead: Option<MemberId>,
}

impl SharedState {
    /// Locks the direct facts. Updates are queued under this lock, so they keep their order.
    fn direct(&self) -> MutexGuard<'_, Direct> {
        self.direct.lock()
    }

    pub(super) fn direct_facts(&self) -> FactMap {
        Arc::clone(self.direct().facts.facts())
    }

    fn send_direct(&self, to: MemberId, update: DirectUpdate) {
        let links = self.links();
        let Some(linked) = links.get(&to).filter(|_| update.replaces || !update.facts.is_empty()) else {
            return;
        };
        // A lost update would never be repeated, but a new connection begins with all facts.
        match linked.outbox.try_send(Outgoing::Direct(update)) {
            Ok(()) => {}
            Err(NotQueued::Full) => linked.connection.close(CloseReason::Unneeded),
            Err(NotQueued::Ended) => {
                let connection = Arc::clone(&linked.connection);
                spawn_after(FAREWELL_WAIT, move || connection.close(CloseReason::Unneeded));
            }
        }
    }

    fn set_direct(&self, direct: &mut Direct, key: &FactKey, fact: Option<Fact>) {
        let (key, fact) = (key.text(), fact.map(Arc::new));
        for reader in direct.facts.set(&key, fact.as_ref()) {
            self.send_direct(
                reader,
                DirectUpdate { replaces: false, facts: vec![(key.to_string(), fact.clone())] },
            );
        }
    }

    /// Publishes facts about applications of which this member is the home or a keeper; `None` withdraws one.
    pub fn publish_apps(&self, changes: impl IntoIterator<Item = (AppUid, Option<AppFact>)>) {
        let mut direct = self.direct();
        for (uid, fact) in changes {
            let (key, fact) = (FactKey::App(uid), fact.map(|fact| Fact::App(Box::new(fact))));
            if self.own.is_hub() {
                self.set_direct(&mut direct, &key, fact);
            } else {
                self.publish(|state| match fact {
                    Some(fact) => drop(state.set(&key, fact)),
                    None => drop(state.remove(&key)),
                });
            }
        }
        self.flush_facts_soon();
    }

    /// Publishes a periodic measurement. The lead and the hubs get each; in a large cluster the other members
    /// get one now and then. In a private cluster only its connected members get it.
    pub fn publish_sample(&self, key: &FactKey, fact: Fact) {
        self.set_sample(&mut self.direct(), key, fact);
    }

    fn set_sample(&self, direct: &mut Direct, key: &FactKey, fact: Fact) {
        let (now, members) = (boot_now(), self.member_count());
        let pause = Micros(SIGNED_SAMPLE_PAUSE.0.saturating_mul(members as u64));
        // The first pause is cut short at random, or members that started together would all sign at once.
        let first = || BootTime(now.0.saturating_sub(fastrand::u64(..=pause.0)));
        let signed_at = direct.signed_at.entry(key.text().into_owned()).or_insert_with(first);
        let is_due = members <= MEMBERS_FEW || now.since(*signed_at) >= pause;
        if is_due && !self.privacy().is_closed() {
            *signed_at = now;
            self.sign_fact(key, fact.clone());
        }
        self.set_direct(direct, key, Some(fact));
    }

    /// Publishes a measurement that changes rarely; `None` withdraws it. All members get it, but those outside a
    /// private cluster only its public part.
    pub fn publish_measurement(&self, key: &FactKey, fact: Option<Fact>) {
        self.set_measurement(&mut self.direct(), key, fact);
    }

    fn set_measurement(&self, direct: &mut Direct, key: &FactKey, fact: Option<Fact>) {
        let (signed, inside) = match self.privacy().standing() {
            Standing::Open => (fact, None),
            Standing::Undecided => (None, fact),
            Standing::Private(_) => (fact.as_ref().and_then(Fact::public_part), fact),
        };
        match signed {
            Some(fact) => self.sign_fact(key, fact),
            None => _ = self.publish(|state| _ = state.remove(key)),
        }
        self.set_direct(direct, key, inside);
    }

    /// Changes the verdict on privacy together with the readers and the measurements, so that no sample passes
    /// between them.
    pub(super) fn follow_standing(&self, standing: Standing) {
        let mut direct = self.direct();
        let present = |key: &'static FactKey| {
            let sample = direct.facts.facts().get(&*key.text()).map(|fact| Fact::clone(fact));
            Some((key, sample.or_else(|| self.signed_fact(key))?))
        };
        let measurements: Vec<_> =
            FactKey::FIXED.iter().filter(|key| key.is_measurement()).filter_map(present).collect();
        self.privacy().set(standing);
        self.choose_readers(&mut direct);
        for (key, fact) in measurements {
            if direct.signed_at.contains_key(&*key.text()) {
                self.set_sample(&mut direct, key, fact);
            } else {
                self.set_measurement(&mut direct, key, Some(fact));
            }
        }
    }

    /// Decides which connected peers read all direct facts. `lead` is the lead of the own cluster.
    pub(super) fn update_readers(&self, lead: Option<MemberId>) {
        let mut direct = self.direct();
        direct.lead = lead;
        self.choose_readers(&mut direct);
    }

    fn choose_readers(&self, direct: &mut Direct) {
        let (links, standing) = (self.links(), self.privacy().standing());
        let is_small = direct.facts.facts().len().saturating_mul(links.len()) <= APPS_TIMES_MEMBERS_MAX;
        for (id, linked) in links.iter() {
            let peer = linked.connection.identity();
            let is_neighbour = peer.cluster() == self.own.cluster();
            let is_lead = direct.lead == Some(*id);
            let is_full = match standing {
                Standing::Open => peer.is_hub() || is_lead || (self.own.is_hub() && is_small),
                Standing::Undecided => is_neighbour && is_lead,
                Standing::Private(_) => is_neighbour,
            };
            if direct.facts.is_full_reader(*id) != Some(is_full) {
                let update = if is_full {
                    direct.facts.add_full_reader(*id)
                } else {
                    self.read_namesakes(direct, *id)
                };
                self.send_direct(*id, update);
            }
        }
    }

    /// Follows a change of the applications that a peer publishes.
    pub(super) fn on_apps_of(&self, peer: MemberId) {
        let mut direct = self.direct();
        if self.own.is_hub() && direct.facts.is_full_reader(peer) == Some(false) {
            let update = self.read_namesakes(&mut direct, peer);
            self.send_direct(peer, update);
        }
    }

    pub(super) fn remove_reader(&self, peer: MemberId) {
        self.direct().facts.remove_reader(peer);
    }

    fn read_namesakes(&self, direct: &mut Direct, peer: MemberId) -> DirectUpdate {
        self.with_views(|views| {
            let view = views.get(peer).filter(|_| self.own.is_hub());
            direct.facts.read_namesakes(peer, view.into_iter().flat_map(codeco_membership::View::apps))
        })
    }
}
