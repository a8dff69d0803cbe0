//! Single-writer maps: a member's facts about itself, and the views others have of them.

mod facts;
mod seal;

use codeco_protocol::gossip::FactKey;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use seal::share;
pub use seal::{SealError, Sign, Signer, verify};

use codeco_protocol::gossip::{Delta, Fact, Mark, Seal, SealedDelta};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};

/// Most facts one member may spread.
pub(super) const FACTS_MAX: usize = 8_192;
/// Longest key, in bytes.
pub(super) const KEY_LEN_MAX: usize = 200;
/// Facts in one message; what is more follows in the next.
const FACTS_PER_DELTA: usize = 256;
/// Removals remembered; who is further behind gets everything anew.
const REMOVALS_MAX: usize = 1_024;
/// Members of whom views are kept.
pub(super) const VIEWS_MAX: usize = super::MEMBERS_MAX;

/// Facts, each with the version in which it was set.
#[derive(Debug, Clone, PartialEq, Default)]
struct Map {
    mark: Mark,
    /// Shared: what is passed on is a copy of what is kept.
    facts: BTreeMap<String, (u64, Arc<Fact>)>,
    removals: BTreeMap<u64, String>,
    forgotten: u64,
    /// Sum over the facts.
    sum: u64,
    /// Signatures, by version.
    seals: BTreeMap<u64, Seal>,
}

impl Map {
    fn put(&mut self, key: String, version: u64, fact: Arc<Fact>) {
        self.sum = self.sum.wrapping_add(share(&key, version));
        if let Some((old, _)) = self.facts.get(&key) {
            self.sum = self.sum.wrapping_sub(share(&key, *old));
            self.seals.remove(old);
        }
        self.facts.insert(key, (version, fact));
    }

    /// Returns whether there was one.
    fn drop_fact(&mut self, key: &str) -> bool {
        let Some((old, _)) = self.facts.remove(key) else { return false };
        self.sum = self.sum.wrapping_sub(share(key, old));
        self.seals.remove(&old);
        true
    }

    fn remember_removal(&mut self, version: u64, key: String) {
        self.removals.insert(version, key);
        if self.removals.len() > REMOVALS_MAX
            && let Some((version, _)) = self.removals.pop_first()
        {
            self.forgotten = version;
            self.seals.remove(&version);
        }
    }

    /// The sum there would be after `delta`; `None` if that is not to be known: it is cut, or brings nothing.
    fn sum_after(&self, delta: &Delta) -> Option<u64> {
        if delta.facts.is_empty() || delta.facts.len() >= FACTS_PER_DELTA {
            return None;
        }
        let same = delta.incarnation == self.mark.incarnation;
        if same && delta.to <= self.mark.version {
            return None;
        }
        let anew = !same || delta.from == 0;
        let mut sum = if anew { 0 } else { self.sum };
        // One key may be removed and set again.
        let mut changed: BTreeMap<&str, Option<u64>> = BTreeMap::new();
        for (key, version, fact) in &delta.facts {
            let before = || if anew { None } else { self.facts.get(key).map(|(known, _)| *known) };
            let known = changed.get(key.as_str()).copied().unwrap_or_else(before);
            if known.is_some_and(|known| known >= *version) {
                continue;
            }
            let now = fact.as_ref().map(|_| *version);
            sum = sum.wrapping_sub(known.map_or(0, |known| share(key, known)));
            sum = sum.wrapping_add(now.map_or(0, |now| share(key, now)));
            changed.insert(key, now);
        }
        Some(sum)
    }

    fn delta(&self, from: u64) -> Delta {
        let from = if from < self.forgotten || from > self.mark.version { 0 } else { from };
        let mut changes: BTreeMap<u64, (String, Option<Arc<Fact>>)> = self
            .facts
            .iter()
            .filter(|(_, (version, _))| *version > from)
            .map(|(key, (version, fact))| (*version, (key.clone(), Some(Arc::clone(fact)))))
            .collect();
        // The newest change is always told, so that the last entry of all that is told says how far it goes.
        let removals = if from > 0 { from.saturating_add(1) } else { self.mark.version };
        for (version, key) in self.removals.range(removals..) {
            changes.insert(*version, (key.clone(), None));
        }
        let complete = changes.len() <= FACTS_PER_DELTA;
        let cut: Vec<_> = changes.into_iter().take(FACTS_PER_DELTA).collect();
        let last = cut.last().map(|(version, _)| *version);
        let to = if complete { self.mark.version } else { last.unwrap_or(self.mark.version) };
        let facts = cut.into_iter().map(|(version, (key, fact))| (key, version, fact)).collect();
        Delta { incarnation: self.mark.incarnation, from, to, facts }
    }

    /// Signatures of what `delta` says; `None` where one is missing.
    fn seals_of(&self, delta: &Delta) -> Option<Vec<Seal>> {
        let seal = |(_, version, _): &(String, u64, Option<Arc<Fact>>)| {
            self.seals.get(version).filter(|seal| !seal.signature.is_empty()).cloned()
        };
        delta.facts.iter().map(seal).collect()
    }

    /// Applies what `delta` adds, with its signatures if there are any. One that brings nothing new changes nothing.
    fn apply(&mut self, delta: Delta, seals: Vec<Seal>) {
        if delta.incarnation != self.mark.incarnation || (delta.from == 0 && delta.to > self.mark.version) {
            *self = Self { mark: Mark { incarnation: delta.incarnation, version: 0 }, ..Self::default() };
            // What was removed before is not known: nobody further behind can be told by this map.
            self.forgotten = if delta.from == 0 { delta.to } else { delta.from };
        }
        if delta.to <= self.mark.version && !delta.facts.is_empty() {
            return;
        }
        let seals = seals.into_iter().map(Some).chain(std::iter::repeat_with(|| None));
        for ((key, version, fact), seal) in delta.facts.into_iter().zip(seals) {
            if self.facts.get(&key).is_some_and(|(known, _)| *known >= version) {
                continue;
            }
            match fact {
                Some(fact) if self.facts.len() < FACTS_MAX || self.facts.contains_key(&key) => {
                    self.put(key, version, fact);
                }
                Some(_) => continue,
                None => {
                    self.drop_fact(&key);
                    self.remember_removal(version, key);
                }
            }
            self.seals.extend(seal.map(|seal| (version, seal)));
        }
        self.mark.version = self.mark.version.max(delta.to);
    }
}

/// A member's own map.
#[derive(Debug, Clone)]
pub struct OwnState {
    map: Map,
    signer: Option<Signer>,
}

impl OwnState {
    /// An empty map. `incarnation` must be higher than in any earlier life of this member.
    #[must_use]
    pub fn new(incarnation: u64) -> Self {
        Self { map: Map { mark: Mark { incarnation, version: 0 }, ..Map::default() }, signer: None }
    }

    /// The same, signed for others to pass on.
    #[must_use]
    pub fn signed(incarnation: u64, signer: Signer) -> Self {
        Self { signer: Some(signer), ..Self::new(incarnation) }
    }

    /// Notes what the map holds now: signed when somebody is first told.
    fn note(&mut self) {
        let seal = Seal { sum: self.map.sum, signature: Vec::new() };
        self.map.seals.insert(self.map.mark.version, seal);
    }

    /// Sets a fact. Returns whether it is news. Past 8,192 keys, new ones are refused.
    pub fn set(&mut self, key: &FactKey, fact: Fact) -> bool {
        let key = &*key.text();
        let known = self.map.facts.get(key);
        if known.is_some_and(|(_, old)| **old == fact)
            || (known.is_none() && self.map.facts.len() >= FACTS_MAX)
            || key.len() > KEY_LEN_MAX
        {
            return false;
        }
        self.map.mark.version += 1;
        self.map.put(key.to_owned(), self.map.mark.version, Arc::new(fact));
        self.note();
        true
    }

    /// Removes a fact. Returns whether there was one.
    pub fn remove(&mut self, key: &FactKey) -> bool {
        let key = &*key.text();
        if !self.map.drop_fact(key) {
            return false;
        }
        self.map.mark.version += 1;
        self.map.remember_removal(self.map.mark.version, key.to_owned());
        self.note();
        true
    }

    /// One of the facts.
    #[must_use]
    pub fn fact(&self, key: &FactKey) -> Option<&Fact> {
        self.map.facts.get(&*key.text()).map(|(_, fact)| &**fact)
    }

    /// The same, as others would see it now.
    #[must_use]
    pub fn as_view(&self, identity: &Identity, now: BootTime) -> View {
        View { identity: identity.clone(), fresh_at: now, map: self.map.clone() }
    }

    /// The present version.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.map.mark.version
    }

    /// How far it has come.
    #[must_use]
    pub fn mark(&self) -> Mark {
        self.map.mark
    }

    /// What a receiver at version `from` of this map lacks, in pieces: apply them one after the other until
    /// [`Delta::to`] is [`OwnState::version`].
    #[must_use]
    pub fn delta(&self, from: u64) -> Delta {
        self.map.delta(from)
    }

    /// The same with signatures; `None` where there is nobody to sign.
    pub fn sealed(&mut self, from: u64, chain: &[Vec<u8>]) -> Option<SealedDelta> {
        let signer = self.signer.as_ref()?;
        let delta = self.map.delta(from);
        for (key, version, fact) in &delta.facts {
            let Some(seal) = self.map.seals.get_mut(version) else { continue };
            if seal.signature.is_empty() {
                let entry = (key.as_str(), *version, fact.as_deref());
                seal.signature = signer.signature(delta.incarnation, entry, seal.sum)?;
            }
        }
        let seals = self.map.seals_of(&delta)?;
        let chain = if tells_key(&delta) { chain.to_vec() } else { Vec::new() };
        Some(SealedDelta { owner: signer.owner.clone(), chain, delta, seals })
    }
}

/// Whether the owner's certificates belong to a delta: the receiver may not know its key.
fn tells_key(delta: &Delta) -> bool {
    delta.from == 0
        || delta.facts.iter().any(|(_, _, fact)| matches!(fact.as_deref(), Some(Fact::Certificate(_))))
}

/// Why a delta was not applied. The view is as it was; the stream it came over should be opened anew.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StateError {
    /// It does not continue what is known.
    #[error("a state delta of {member:?} starts at version {from}, but version {have} is known")]
    Gap {
        /// The member.
        member: MemberId,
        /// Where it starts.
        from: u64,
        /// What is known.
        have: u64,
    },
    /// It belongs to an earlier life of the member.
    #[error("a state delta of {member:?} is of an earlier life of that member")]
    Old {
        /// The member.
        member: MemberId,
    },
    /// Something is missing in it.
    #[error("a state delta of {member:?} up to version {to} does not make what its owner has signed")]
    Incomplete {
        /// The member.
        member: MemberId,
        /// How far it claims to go.
        to: u64,
    },
    /// It exceeds a bound.
    #[error("a state delta of {member:?} exceeds the bound on {what}")]
    TooMuch {
        /// The member.
        member: MemberId,
        /// Which bound.
        what: &'static str,
    },
}

/// What is known of one member.
#[derive(Debug, Clone, PartialEq)]
pub struct View {
    /// Who.
    pub identity: Identity,
    /// When it was last known to live: the facts are as fresh as this.
    pub fresh_at: BootTime,
    map: Map,
}

impl View {
    /// Its facts, by key.
    pub fn facts(&self) -> impl Iterator<Item = (&str, &Fact)> {
        self.map.facts.iter().map(|(key, (_, fact))| (key.as_str(), &**fact))
    }

    /// One of its facts.
    #[must_use]
    pub fn fact(&self, key: &FactKey) -> Option<&Fact> {
        self.map.facts.get(&*key.text()).map(|(_, fact)| &**fact)
    }

    /// How far its map is known.
    #[must_use]
    pub fn mark(&self) -> Mark {
        self.map.mark
    }

    /// What a receiver at version `from` lacks of it.
    #[must_use]
    pub fn delta(&self, from: u64) -> Delta {
        self.map.delta(from)
    }

    /// The same with its owner's signatures, to be passed on; `None` if some are missing.
    #[must_use]
    pub fn sealed(&self, from: u64) -> Option<SealedDelta> {
        let delta = self.map.delta(from);
        let seals = self.map.seals_of(&delta)?;
        let chain = match self.certificate() {
            Some(fact) if tells_key(&delta) => fact.chain.clone(),
            _ => Vec::new(),
        };
        Some(SealedDelta { owner: self.identity.clone(), chain, delta, seals })
    }

    /// Age of what is known.
    #[must_use]
    pub fn age(&self, now: BootTime) -> Micros {
        now.since(self.fresh_at)
    }
}

/// Views of all members.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Views {
    views: BTreeMap<MemberId, View>,
    /// Members that say something of their cluster: a few, and asked for whenever anything changes.
    speakers: BTreeSet<MemberId>,
}

impl Views {
    /// Applies a delta of `owner`'s map, from whomever it came.
    ///
    /// # Errors
    /// [`StateError`]; the view is as it was.
    pub fn apply(&mut self, now: BootTime, owner: &Identity, delta: Delta) -> Result<(), StateError> {
        self.take(now, owner, delta, Vec::new())?;
        self.refresh(now, owner.id);
        Ok(())
    }

    /// Applies what `sealed` adds; that its owner has signed it is checked before ([`verify`]). That it has
    /// arrived says nothing of how fresh it is, unless it is the owner that tells it.
    ///
    /// # Errors
    /// [`StateError`]; the view is as it was.
    pub fn apply_sealed(
        &mut self,
        now: BootTime,
        sealed: SealedDelta,
        own_words: bool,
    ) -> Result<(), StateError> {
        let SealedDelta { owner, delta, seals, .. } = sealed;
        if let Some(last) = seals.last() {
            let nothing = Map::default();
            let map = self.views.get(&owner.id).map_or(&nothing, |view| &view.map);
            if map.sum_after(&delta).is_some_and(|sum| sum != last.sum) {
                return Err(StateError::Incomplete { member: owner.id, to: delta.to });
            }
        }
        self.take(now, &owner, delta, seals)?;
        if own_words {
            self.refresh(now, owner.id);
        }
        Ok(())
    }

    /// Whether a delta brings anything: one that does not need not be checked.
    #[must_use]
    pub fn brings_news(&self, owner: MemberId, delta: &Delta) -> bool {
        self.views.get(&owner).is_none_or(|view| {
            let have = view.mark();
            delta.incarnation != have.incarnation || delta.to > have.version
        })
    }

    fn take(
        &mut self,
        now: BootTime,
        owner: &Identity,
        delta: Delta,
        seals: Vec<Seal>,
    ) -> Result<(), StateError> {
        let member = owner.id;
        let known = self.views.get(&member);
        if known.is_none() && self.views.len() >= VIEWS_MAX {
            return Err(StateError::TooMuch { member, what: "members" });
        }
        if delta.facts.len() > FACTS_PER_DELTA || delta.facts.iter().any(|(key, ..)| key.len() > KEY_LEN_MAX)
        {
            return Err(StateError::TooMuch { member, what: "facts in one delta" });
        }
        let have = known.map(View::mark).unwrap_or_default();
        if delta.incarnation < have.incarnation {
            return Err(StateError::Old { member });
        }
        let have = if delta.incarnation == have.incarnation { have.version } else { 0 };
        if delta.from > have {
            return Err(StateError::Gap { member, from: delta.from, have });
        }
        let view = self.views.entry(member).or_insert_with(|| View {
            identity: owner.clone(),
            // Unknown: as old as can be.
            fresh_at: BootTime(0).min(now),
            map: Map::default(),
        });
        view.map.apply(delta, seals);
        if view.cluster().is_some() || view.electorate().is_some() {
            self.speakers.insert(member);
        } else {
            self.speakers.remove(&member);
        }
        Ok(())
    }

    /// A member is known to live in the life of its map that began at `started` (0: unknown in which): what is known of
    /// that life is fresh. What somebody has kept of an earlier one never is.
    pub fn refresh_life(&mut self, now: BootTime, member: MemberId, started: u64) {
        if let Some(view) = self.views.get_mut(&member)
            && (started == 0 || started == view.map.mark.incarnation)
        {
            view.fresh_at = now;
        }
    }

    /// A member is known to live: what is known of it is fresh.
    pub fn refresh(&mut self, now: BootTime, member: MemberId) {
        if let Some(view) = self.views.get_mut(&member) {
            view.fresh_at = now;
        }
    }

    /// Forgets a member.
    pub fn forget(&mut self, member: MemberId) {
        self.views.remove(&member);
        self.speakers.remove(&member);
    }

    /// Views of those that speak for a cluster, or have not taken that back.
    pub fn speakers(&self) -> impl Iterator<Item = &View> {
        self.speakers.iter().filter_map(|member| self.views.get(member))
    }

    /// All views.
    pub fn iter(&self) -> impl Iterator<Item = &View> {
        self.views.values()
    }

    /// The view of one member.
    #[must_use]
    pub fn get(&self, member: MemberId) -> Option<&View> {
        self.views.get(&member)
    }
}

#[cfg(test)]
mod tests;
