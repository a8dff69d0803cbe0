//! The facts that other members send: checking their signatures, applying them, and telling those who wait for them.

use codeco_membership::spread::maps::concerns_all;
use codeco_membership::{StateError, View, Views};
use codeco_protocol::gossip::{Delta, DirectDelta, FactKey, SealedDelta};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::BootTime;

use super::{SharedState, raise};
use crate::peers::touched::TouchedMembers;

/// Maximum number of cached public keys. An evicted key is requested again.
const KEYS_MAX: usize = 8_192;

/// The reason why signed facts were rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::peers) enum LearnError {
    /// The delta does not continue from the stored version.
    State(StateError),
    /// The owner's key is not known here, so its facts must be resent from the beginning.
    NoKey,
    /// The facts are not validly signed by their owner.
    Forged(String),
}

impl SharedState {
    /// Applies facts signed by their owner. `from_owner` is true if the owner sent them, false if another
    /// member of its cluster forwarded them.
    pub(in crate::peers) fn learn_sealed(
        &self,
        now: BootTime,
        mut sealed: SealedDelta,
        from_owner: bool,
    ) -> Result<(), LearnError> {
        let owner = sealed.owner.clone();
        // The same facts arrive from several peers: verify the signature only if they are new.
        let is_new = !sealed.delta.facts.is_empty()
            && self.with_views(|views| views.is_newer(owner.id, &sealed.delta));
        if is_new {
            let key = self.key_of(&sealed)?;
            let is_signed = |text: &[u8], signature: &[u8]| {
                codeco_transport::identity::is_signed_by(&key, text, signature)
            };
            let verify = if from_owner { codeco_membership::verify_last } else { codeco_membership::verify };
            verify(&sealed, self.transport.trust().domain().as_str(), &is_signed)
                .map_err(|e| LearnError::Forged(e.to_string()))?;
        } else if !from_owner {
            return Ok(());
        }
        if owner.cluster().is_none() || owner.cluster() != self.own.cluster() {
            // Facts are forwarded only within their cluster, so no other member needs these signatures.
            sealed.seals.iter_mut().for_each(|seal| seal.signature = Vec::new());
        } else if from_owner && is_new {
            self.map_requests.lock().on_pushed(now, owner.id);
        }
        let concerns_fleet = is_new && concerns_all(&sealed.delta);
        let names = |is_key: fn(&str) -> bool| {
            is_new && (sealed.delta.from == 0 || sealed.delta.facts.iter().any(|(key, ..)| is_key(key)))
        };
        let (names_apps, names_certificate) =
            (names(FactKey::is_app), names(|key| key == FactKey::Certificate.text()));
        let names_copies = names(FactKey::is_replica);
        let names_privacy = owner.cluster() == self.own.cluster()
            && is_new
            && sealed.delta.facts.iter().any(|(key, ..)| *key == FactKey::Privacy.text());
        let names_state = names(TouchedMembers::is_state);
        let is_out_of_touch = !from_owner && self.link(owner.id).is_none();
        let apply = |views: &mut Views| {
            if is_out_of_touch {
                views.drop_direct(owner.id);
            }
            if is_new && from_owner {
                views.apply_from_owner(now, sealed)
            } else if is_new {
                views.apply_sealed(now, sealed, from_owner)
            } else {
                // A heartbeat or a duplicate, from the owner itself. An empty delta marks the view as fresh
                // without advancing its version.
                let Delta { life, from, to, .. } = sealed.delta;
                views.apply(now, &owner, Delta { life, from, to: to.min(from), facts: Vec::new() })
            }
        };
        self.change_view(&owner, concerns_fleet, apply).map_err(LearnError::State)?;
        if is_new {
            self.update_listing(owner.id);
        }
        if names_privacy {
            self.review_privacy();
        } else if is_new {
            self.review_privacy_if_undecided();
        }
        if names_apps {
            self.on_apps_of(owner.id);
        }
        if names_state {
            self.touched.touch(owner.id);
        }
        if names_copies {
            self.copy_changes.notify_one();
        }
        if names_certificate {
            self.certificate_changes.send_modify(|number| *number += 1);
        }
        Ok(())
    }

    /// Applies facts that `owner` has sent to this member only.
    pub(in crate::peers) fn learn_direct(
        &self,
        owner: MemberId,
        delta: DirectDelta,
    ) -> Result<(), StateError> {
        let names_apps = delta.replaces || delta.facts.iter().any(|(key, _)| FactKey::is_app(key));
        self.views.write().apply_direct(owner, delta)?;
        if names_apps {
            self.touched.touch(owner);
            self.notify_fleet_change();
        }
        Ok(())
    }

    /// Returns the public key that must have signed these facts.
    fn key_of(&self, sealed: &SealedDelta) -> Result<Vec<u8>, LearnError> {
        let (owner, trust) = (&sealed.owner, self.transport.trust());
        if trust.is_member_revoked(owner.id) {
            return Err(LearnError::Forged(format!("{owner} was revoked")));
        }
        let mut keys = self.keys.lock();
        if sealed.chain.is_empty() {
            return keys.get(&owner.id).cloned().ok_or(LearnError::NoKey);
        }
        let (chain, key) = trust
            .key_of(&sealed.chain)
            .map_err(|why| LearnError::Forged(format!("the certificates of {owner} are not valid: {why}")))?;
        if chain.id.identity != *owner {
            let found = chain.id.identity;
            return Err(LearnError::Forged(format!("certificates of {found} came with facts of {owner}")));
        }
        if keys.len() >= KEYS_MAX {
            keys.clear();
        }
        keys.insert(owner.id, key.clone());
        Ok(key)
    }

    /// Applies a change to `owner`'s view and notifies the subscribers that it affects. `concerns_fleet` is
    /// true if the facts concern more than their owner.
    fn change_view(
        &self,
        owner: &Identity,
        concerns_fleet: bool,
        apply: impl FnOnce(&mut Views) -> Result<(), StateError>,
    ) -> Result<(), StateError> {
        let mut views = self.views.write();
        let version_of = |views: &Views| views.get(owner.id).map(View::map_version);
        let old_version = version_of(&views);
        apply(&mut views)?;
        let has_changed = version_of(&views) != old_version;
        if has_changed && concerns_fleet {
            self.notify_fleet_change();
        }
        // Only changes to maps of this member's own cluster are logged.
        if let Some(version) = version_of(&views).filter(|_| has_changed)
            && owner.cluster().is_some()
            && owner.cluster() == self.own.cluster()
        {
            let number = self.map_change_log.lock().record(owner.id, version);
            raise(&self.cluster_view_changes, number);
        }
        Ok(())
    }
}
