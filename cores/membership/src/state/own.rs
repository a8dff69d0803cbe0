//! The map that a member writes itself: its changes, and their signatures.

use std::sync::Arc;

use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Delta, Fact, FactKey, MapVersion, Seal, SealedDelta};
use codeco_protocol::ids::Identity;
use codeco_protocol::units::BootTime;

use super::{FACTS_MAX, FACTS_PER_DELTA, KEY_LEN_MAX, Map, REMOVALS_MAX, Signer, View, needs_chain};
use crate::spread::direct::FactMap;

/// A member's own map.
#[derive(Debug, Clone)]
pub struct OwnState {
    pub(super) map: Map,
    signer: Option<Signer>,
}

impl OwnState {
    /// Creates an empty map. `life` identifies this run of the member, and must be higher than in any earlier
    /// one.
    #[must_use]
    pub fn new(life: u64) -> Self {
        Self { map: Map { latest: MapVersion { life, version: 0 }, ..Map::default() }, signer: None }
    }

    /// Like `new`, but signs its changes so that other members can forward them.
    #[must_use]
    pub fn signed(life: u64, signer: Signer) -> Self {
        Self { signer: Some(signer), ..Self::new(life) }
    }

    /// Records the map's current checksum. The signature is added lazily, when the change is first sent.
    fn record_seal(&mut self) {
        let seal = Seal { sum: self.map.sum, signature: Vec::new() };
        self.map.seals.insert(self.map.latest.version, seal);
        #[cfg(debug_assertions)]
        self.check_change();
    }

    /// Sets a fact. Returns `true` if the map changed. New keys are refused beyond 8,192.
    pub fn set(&mut self, key: &FactKey, fact: Fact) -> bool {
        self.set_entry(&key.text(), fact)
    }

    /// Sets the added fields of a fact, which stay until they are set again or the fact is removed. Returns
    /// `true` if the map changed. Fact and fields are two changes, and a reader may get them one at a time.
    pub fn set_fields(&mut self, key: &FactKey, fields: Extensions) -> bool {
        if fields.is_empty() {
            self.remove_entry(&key.text_of_fields())
        } else {
            self.set_entry(&key.text_of_fields(), Fact::Extensions(fields))
        }
    }

    /// Returns `true` if a fact has added fields.
    #[must_use]
    pub fn has_fields(&self, key: &FactKey) -> bool {
        self.map.facts.contains_key(&key.text_of_fields())
    }

    pub(super) fn set_entry(&mut self, key: &str, fact: Fact) -> bool {
        let existing = self.map.facts.get(key);
        if existing.is_some_and(|(_, old)| **old == fact)
            || (existing.is_none() && self.map.facts.len() >= FACTS_MAX)
            || key.len() > KEY_LEN_MAX
        {
            return false;
        }
        self.map.latest.version += 1;
        self.map.put(key.to_owned(), self.map.latest.version, Arc::new(fact));
        self.record_seal();
        true
    }

    /// Removes a fact with its added fields. Returns `true` if it existed.
    pub fn remove(&mut self, key: &FactKey) -> bool {
        let existed = self.remove_entry(&key.text());
        if existed {
            self.remove_entry(&key.text_of_fields());
        }
        existed
    }

    /// Gives new versions to old facts, if they would fill a delta once the oldest tombstone is forgotten. The first
    /// delta of a whole map must end after all forgotten removals, or the next one would be the first again.
    fn renew_old_facts(&mut self) {
        let oldest_removal =
            self.map.removals.keys().next().filter(|_| self.map.removals.len() >= REMOVALS_MAX);
        let Some(&forgotten) = oldest_removal else { return };
        // Each fact has a seal. The very oldest stay first, because they say who the owner is.
        let mut old_versions = self.map.seals.range(..forgotten).map(|(version, _)| *version);
        let fills_a_delta = old_versions.clone().nth(FACTS_PER_DELTA - 1).is_some();
        let Some(first) = old_versions.nth(FACTS_PER_DELTA / 2).filter(|_| fills_a_delta) else { return };
        for (key, (version, fact)) in &*Arc::clone(&self.map.facts) {
            if (first..forgotten).contains(version) {
                self.map.latest.version += 1;
                self.map.put(key.clone(), self.map.latest.version, Arc::clone(fact));
                self.record_seal();
            }
        }
    }

    fn remove_entry(&mut self, key: &str) -> bool {
        if !self.map.facts.contains_key(key) {
            return false;
        }
        self.renew_old_facts();
        self.map.drop_fact(key);
        self.map.latest.version += 1;
        self.map.remember_removal(self.map.latest.version, key.to_owned());
        self.record_seal();
        true
    }

    /// Returns the fact with the given key.
    #[must_use]
    pub fn fact(&self, key: &FactKey) -> Option<&Fact> {
        self.map.fact(key)
    }

    /// Returns this map as other members would see it now, without its signatures and tombstones.
    #[must_use]
    pub fn as_view(&self, identity: &Identity, now: BootTime) -> View {
        View {
            identity: identity.clone(),
            fresh_at: now,
            map: Map {
                latest: self.map.latest,
                facts: Arc::clone(&self.map.facts),
                fixed: self.map.fixed.clone(),
                forgotten_up_to: self.map.latest.version,
                sum: self.map.sum,
                ..Map::default()
            },
            direct: FactMap::default(),
            direct_changes: 0,
        }
    }

    /// Returns the current version.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.map.latest.version
    }

    /// Returns the current life and version.
    #[must_use]
    pub fn map_version(&self) -> MapVersion {
        self.map.latest
    }

    /// Returns the next changes for a receiver at version `from`. Call it repeatedly until [`Delta::to`]
    /// equals [`OwnState::version`].
    #[must_use]
    pub fn delta(&self, from: u64) -> Delta {
        self.map.delta(from)
    }

    /// Like `delta`, but with signatures. Returns `None` if there is no signer.
    pub fn sealed(&mut self, from: u64, chain: &[Vec<u8>]) -> Option<SealedDelta> {
        let signer = self.signer.as_ref()?;
        let delta = self.map.delta(from);
        for (key, version, fact) in &delta.facts {
            let Some(seal) = self.map.seals.get_mut(version) else { continue };
            if seal.signature.is_empty() {
                let entry = (key.as_str(), *version, fact.as_deref());
                seal.signature = signer.signature(delta.life, entry, seal.sum)?;
            }
        }
        let seals = self.map.seals_of(&delta)?;
        let chain = if needs_chain(&delta) { chain.to_vec() } else { Vec::new() };
        Some(SealedDelta { owner: signer.owner.clone(), chain, delta, seals })
    }
}
