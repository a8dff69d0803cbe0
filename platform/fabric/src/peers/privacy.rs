//! An agent's look at what its peers say about privacy, and the facts that follow from its verdict.

use codeco_membership::{OwnState, View};
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::Identity;
use codeco_protocol::privacy::{Grounds, PrivacyFact};

use super::shared_state::SharedState;
use crate::clock::wall_now;
use crate::privacy::{Heard, Privacy, Standing};

impl SharedState {
    /// Returns the privacy of this member's cluster.
    #[must_use]
    pub fn privacy(&self) -> &Privacy {
        &self.router.privacy
    }

    /// Returns `true` if this member must keep its measurements from `peer`.
    #[must_use]
    pub fn is_closed_to(&self, peer: &Identity) -> bool {
        self.privacy().is_closed_to(&self.own, peer)
    }

    /// Returns `true` if the owner of `view` keeps its measurements from this member.
    #[must_use]
    pub fn is_kept_out_by(&self, view: &View) -> bool {
        view.privacy().is_some() && view.identity.cluster() != self.own.cluster()
    }

    /// Decides anew whether this agent's cluster is private. No lock of this state may be held.
    pub(crate) fn review_privacy(&self) {
        self.privacy().review(|| self.hear_of_privacy(), |standing| self.change_standing(standing));
    }

    /// Like `review_privacy`, for news that can only end an agent's first wait.
    pub(crate) fn review_privacy_if_undecided(&self) {
        if self.privacy().standing() == Standing::Undecided {
            self.review_privacy();
        }
    }

    fn hear_of_privacy(&self) -> Heard {
        let Some(cluster) = self.own.cluster() else { return Heard::default() };
        let lead = match self.signed_fact(&FactKey::Member) {
            Some(Fact::Member(member)) => member.lead,
            _ => None,
        };
        let rules_say_private = self.router.rules.get().is_some_and(|rules| rules.makes_private(cluster));
        let rules_version = self.router.rules.version();
        let links = self.links();
        let peers = || links.values().map(|linked| linked.connection.identity());
        self.with_views(|views| {
            // An agent publishes its privacy and the version of its rules before it describes itself.
            let described = |id| views.get(id).filter(|view| view.member().is_some());
            let is_private_neighbour = |view: &View| {
                view.privacy() == Some(Grounds::Site) && view.identity.cluster() == Some(cluster)
            };
            Heard {
                rules_say_private,
                has_private_neighbour: views.iter().any(is_private_neighbour),
                knows_lead: lead.is_some_and(|lead| lead == self.own.id || described(lead).is_some()),
                knows_hub: peers().any(|peer| peer.is_hub() && described(peer.id).is_some()),
                is_up_to_date: peers()
                    .filter(|peer| peer.is_hub() || peer.cluster() == Some(cluster))
                    .all(|peer| described(peer.id).is_some_and(|view| view.rules_version() <= rules_version)),
                ..Heard::default()
            }
        })
    }

    /// Returns the time in this agent's own fact, which a change of grounds must keep.
    fn private_since_ms(&self) -> Option<u64> {
        let Fact::Extensions(fact) = self.signed_fact(&FactKey::Privacy)? else { return None };
        fact.get::<PrivacyFact>().ok().flatten()?.since_ms
    }

    fn change_standing(&self, standing: Standing) {
        let since_ms = self.private_since_ms().unwrap_or_else(|| wall_now().0);
        self.follow_standing(standing);
        self.publish(|state| match standing {
            Standing::Private(grounds) => {
                let fact = PrivacyFact { grounds: grounds.into(), since_ms: Some(since_ms) };
                state.set(&FactKey::Privacy, Fact::Extensions(Extensions::of(&fact)));
            }
            Standing::Open | Standing::Undecided => drop(state.remove(&FactKey::Privacy)),
        });
        if let Standing::Private(grounds) = standing {
            tracing::info!(?grounds, "the cluster is private");
            self.flush_facts();
        }
        self.notify_fleet_change();
    }
}

/// Takes all measurements out of the signed facts, whoever has put them there.
pub(super) fn unsign_measurements(state: &mut OwnState) {
    for key in FactKey::FIXED.iter().filter(|key| key.is_measurement()) {
        match state.fact(key).map(Fact::public_part) {
            Some(Some(part)) => drop(state.set(key, part)),
            Some(None) => drop(state.remove(key)),
            None => {}
        }
    }
}
