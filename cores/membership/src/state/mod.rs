//! Single-writer maps: a member's facts about itself, and other members' views of them. Each change raises
//! the map's version. A delta holds the changes between two versions, and a seal is the owner's signature of
//! one change.

mod facts;
mod heads;
#[cfg(debug_assertions)]
mod invariants;
mod own;
mod seal;
mod unchecked;

use codeco_protocol::gossip::FactKey;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

pub use heads::Head;
pub use own::OwnState;
use seal::entry_checksum;
pub use seal::{IsSigned, SealError, Sign, Signer, verify, verify_last};

use crate::spread::direct::{DIRECT_FACTS_MAX, FactMap};
use codeco_protocol::gossip::{Delta, DirectDelta, Fact, MapVersion, Seal, SealedDelta};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};

/// Maximum number of facts per member.
pub(super) const FACTS_MAX: usize = 8_192;
/// Longest key, in bytes.
pub(super) const KEY_LEN_MAX: usize = 200;
/// Maximum number of facts in one message; further facts go in the next.
const FACTS_PER_DELTA: usize = 256;
/// Maximum number of tombstones kept. A receiver that is further behind gets the whole map.
const REMOVALS_MAX: usize = 1_024;
/// Maximum number of views kept.
pub(super) const VIEWS_MAX: usize = super::MEMBERS_MAX;

/// Facts, each with the version in which it was set.
#[derive(Debug, Clone, PartialEq, Default)]
struct Map {
    latest: MapVersion,
    /// Facts are reference-counted, so that deltas can share them. So is the tree, which most answers copy.
    facts: Arc<BTreeMap<String, (u64, Arc<Fact>)>>,
    /// The facts with fixed keys again. A hub reads them from every view for each `apply`, and a search among
    /// the keys of applications and copies would make that slower the more there are.
    fixed: [Option<Arc<Fact>>; FactKey::FIXED_COUNT],
    // Tombstones: the keys of removed facts, by version.
    removals: BTreeMap<u64, String>,
    // Removals up to this version are no longer known, so a receiver at an earlier version gets the whole
    // map.
    forgotten_up_to: u64,
    /// Checksum of the facts.
    sum: u64,
    /// Signatures, by version.
    seals: BTreeMap<u64, Seal>,
    /// The versions whose signatures have not been checked.
    unchecked: BTreeSet<u64>,
}

impl Map {
    fn put(&mut self, key: String, version: u64, fact: Arc<Fact>) {
        self.sum = self.sum.wrapping_add(entry_checksum(&key, version));
        if let Some((old, _)) = self.facts.get(&key) {
            self.sum = self.sum.wrapping_sub(entry_checksum(&key, *old));
            self.drop_seal(*old);
        }
        if let Some(index) = FactKey::fixed_index_of(&key) {
            self.fixed[index] = Some(Arc::clone(&fact));
        }
        Arc::make_mut(&mut self.facts).insert(key, (version, fact));
    }

    fn fact(&self, key: &FactKey) -> Option<&Fact> {
        match key.fixed_index() {
            Some(index) => self.fixed[index].as_deref(),
            None => self.facts.get(&*key.text()).map(|(_, fact)| &**fact),
        }
    }

    /// Removes a fact. Returns `true` if it existed.
    fn drop_fact(&mut self, key: &str) -> bool {
        let Some((old, _)) = Arc::make_mut(&mut self.facts).remove(key) else { return false };
        if let Some(index) = FactKey::fixed_index_of(key) {
            self.fixed[index] = None;
        }
        self.sum = self.sum.wrapping_sub(entry_checksum(key, old));
        self.drop_seal(old);
        true
    }

    fn drop_seal(&mut self, version: u64) {
        self.seals.remove(&version);
        self.unchecked.remove(&version);
    }

    fn remember_removal(&mut self, version: u64, key: String) {
        self.removals.insert(version, key);
        if self.removals.len() > REMOVALS_MAX
            && let Some((version, _)) = self.removals.pop_first()
        {
            self.forgotten_up_to = version;
            self.drop_seal(version);
        }
    }

    /// Returns the checksum after applying `delta`. Returns `None` if the delta contains nothing new, or is
    /// so long that it may have been cut at `FACTS_PER_DELTA`.
    fn sum_after(&self, delta: &Delta) -> Option<u64> {
        if delta.facts.is_empty() || delta.facts.len() >= FACTS_PER_DELTA {
            return None;
        }
        let is_same_life = delta.life == self.latest.life;
        if is_same_life && delta.to <= self.latest.version {
            return None;
        }
        let starts_over = !is_same_life || delta.from == 0;
        let mut sum = if starts_over { 0 } else { self.sum };
        // The delta may remove a key and set it again, so track each key's version so far; `None` means
        // removed.
        let mut changed: BTreeMap<&str, Option<u64>> = BTreeMap::new();
        for (key, version, fact) in &delta.facts {
            let stored_version =
                || if starts_over { None } else { self.facts.get(key).map(|(old_version, _)| *old_version) };
            let old_version = changed.get(key.as_str()).copied().unwrap_or_else(stored_version);
            if old_version.is_some_and(|old_version| old_version >= *version) {
                continue;
            }
            let new_version = fact.as_ref().map(|_| *version);
            sum = sum.wrapping_sub(old_version.map_or(0, |old_version| entry_checksum(key, old_version)));
            sum = sum.wrapping_add(new_version.map_or(0, |new_version| entry_checksum(key, new_version)));
            changed.insert(key, new_version);
        }
        Some(sum)
    }

    fn delta(&self, from: u64) -> Delta {
        // Send the whole map if removals since `from` are forgotten, or if `from` is not a version of this
        // map.
        let from = if from < self.forgotten_up_to || from > self.latest.version { 0 } else { from };
        let mut changes: BTreeMap<u64, (String, Option<Arc<Fact>>)> = self
            .facts
            .iter()
            .filter(|(_, (version, _))| *version > from)
            .map(|(key, (version, fact))| (*version, (key.clone(), Some(Arc::clone(fact)))))
            .collect();
        // A partial delta carries all removals since `from`. A whole map carries a removal only if that is
        // the newest change, so that its last entry shows the map's version.
        let first_removal = if from > 0 { from.saturating_add(1) } else { self.latest.version };
        for (version, key) in self.removals.range(first_removal..) {
            changes.insert(*version, (key.clone(), None));
        }
        let complete = changes.len() <= FACTS_PER_DELTA;
        let entries: Vec<_> = changes.into_iter().take(FACTS_PER_DELTA).collect();
        let last = entries.last().map(|(version, _)| *version);
        let to = if complete { self.latest.version } else { last.unwrap_or(self.latest.version) };
        let facts = entries.into_iter().map(|(version, (key, fact))| (key, version, fact)).collect();
        Delta { life: self.latest.life, from, to, facts }
    }

    /// Returns the seals for the facts in `delta`, or `None` if one is missing or unchecked.
    fn seals_of(&self, delta: &Delta) -> Option<Vec<Seal>> {
        let seal = |(_, version, _): &(String, u64, Option<Arc<Fact>>)| {
            self.seals
                .get(version)
                .filter(|seal| !seal.signature.is_empty() && !self.unchecked.contains(version))
                .cloned()
        };
        delta.facts.iter().map(seal).collect()
    }

    /// Applies the new entries of `delta`, with their seals if there are any. A delta with nothing new has no
    /// effect.
    fn apply(&mut self, delta: Delta, seals: Vec<Seal>) {
        // A new life, or a newer whole map, replaces everything.
        if delta.life != self.latest.life || (delta.from == 0 && delta.to > self.latest.version) {
            *self = Self { latest: MapVersion { life: delta.life, version: 0 }, ..Self::default() };
            // Earlier removals are unknown, so this map cannot build deltas from older versions.
            self.forgotten_up_to = if delta.from == 0 { delta.to } else { delta.from };
        }
        if delta.to <= self.latest.version && !delta.facts.is_empty() {
            return;
        }
        // An unsigned delta has no seals: pad with `None`.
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
            self.seals.extend(seal.filter(|seal| !seal.signature.is_empty()).map(|seal| (version, seal)));
        }
        self.latest.version = self.latest.version.max(delta.to);
    }
}

/// Returns `true` if the delta must carry the owner's certificates, because the receiver may not know its
/// key.
fn needs_chain(delta: &Delta) -> bool {
    delta.from == 0
        || delta.facts.iter().any(|(_, _, fact)| matches!(fact.as_deref(), Some(Fact::Certificate(_))))
}

/// The reason why a delta was rejected. The view is unchanged; the caller should reopen the stream.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StateError {
    /// The delta starts after the known version.
    #[error("a state delta of {member:?} starts at version {from}, but the known version is {have}")]
    Gap {
        /// The member.
        member: MemberId,
        /// The delta's start version.
        from: u64,
        /// The known version.
        have: u64,
    },
    /// The delta belongs to an earlier life of the member.
    #[error("a state delta of {member:?} belongs to an earlier life of that member")]
    Old {
        /// The member.
        member: MemberId,
    },
    /// The result would not match the signed checksum: entries are missing.
    #[error("a state delta of {member:?} up to version {to} does not match its owner's signed checksum")]
    Incomplete {
        /// The member.
        member: MemberId,
        /// The delta's claimed end version.
        to: u64,
    },
    /// The delta exceeds a limit.
    #[error("a state delta of {member:?} exceeds the bound on {what}")]
    TooMuch {
        /// The member.
        member: MemberId,
        /// Name of the limit.
        what: &'static str,
    },
}

/// The local, possibly stale knowledge of one member's facts.
#[derive(Debug, Clone, PartialEq)]
pub struct View {
    /// The member.
    pub identity: Identity,
    /// The facts count as fresh as of this time. It lies ahead while the failure detector vouches for the
    /// member.
    pub fresh_at: BootTime,
    map: Map,
    /// The facts that the member has sent to this one only. They are newer than signed ones of the same key.
    direct: FactMap,
    direct_changes: u64,
}

impl View {
    /// Iterates over the member's facts: the signed ones by key, then the direct ones.
    pub fn facts(&self) -> impl Iterator<Item = (&str, &Fact)> {
        self.shared_facts().map(|(key, fact)| (key, &**fact))
    }

    /// Iterates over the facts of the member's copies and their added fields, without a look at any other.
    pub fn facts_of_copies(&self) -> impl Iterator<Item = &Fact> {
        // Their keys follow each other, and none is that of a direct fact.
        let from_first = self.map.facts.range::<str, _>((Bound::Included("replica/"), Bound::Unbounded));
        from_first.take_while(|(key, _)| FactKey::is_replica(key)).map(|(_, (_, fact))| &**fact)
    }

    /// Like `facts`, for a reader that keeps some.
    pub fn shared_facts(&self) -> impl Iterator<Item = (&str, &Arc<Fact>)> {
        let signed = self.map.facts.iter().filter(|(key, _)| !self.direct.contains_key(*key));
        let all = signed.map(|(key, (_, fact))| (key, fact)).chain(self.direct.iter());
        all.map(|(key, fact)| (key.as_str(), fact))
    }

    /// Returns the fact with the given key.
    #[must_use]
    pub fn fact(&self, key: &FactKey) -> Option<&Fact> {
        let may_be_direct = matches!(key, FactKey::App(_)) || key.is_measurement();
        let direct = may_be_direct.then(|| self.direct.get(&*key.text())).flatten();
        direct.map(|fact| &**fact).or_else(|| self.map.fact(key))
    }

    /// Returns a signed fact with a fixed key. It is the same allocation for as long as the fact is unchanged.
    #[must_use]
    pub fn shared_fact(&self, key: &FactKey) -> Option<&Arc<Fact>> {
        self.map.fixed[key.fixed_index()?].as_ref()
    }

    /// Returns a number that grows with every change of the facts within one life.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.map.latest.version.saturating_add(self.direct_changes)
    }

    /// Adds the owner's direct facts to its own view.
    #[must_use]
    pub fn with_direct(self, direct: FactMap) -> Self {
        Self { direct, ..self }
    }

    /// Returns the known life and version of the map.
    #[must_use]
    pub fn map_version(&self) -> MapVersion {
        self.map.latest
    }

    /// Returns the changes for a receiver at version `from`.
    #[must_use]
    pub fn delta(&self, from: u64) -> Delta {
        self.map.delta(from)
    }

    /// Like `delta`, but with the owner's signatures, for forwarding. Returns `None` if some are missing.
    #[must_use]
    pub fn sealed(&self, from: u64) -> Option<SealedDelta> {
        let delta = self.map.delta(from);
        let seals = self.map.seals_of(&delta)?;
        let chain = match self.certificate() {
            Some(fact) if needs_chain(&delta) => fact.chain.clone(),
            _ => Vec::new(),
        };
        Some(SealedDelta { owner: self.identity.clone(), chain, delta, seals })
    }

    /// Returns the age of this view.
    #[must_use]
    pub fn age(&self, now: BootTime) -> Micros {
        now.since(self.fresh_at)
    }
}

/// Views of all members.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Views {
    views: BTreeMap<MemberId, View>,
    heads: heads::Heads,
    /// Members that publish cluster or electorate facts. Indexed because they are few and are queried on
    /// every change.
    cluster_publishers: BTreeSet<MemberId>,
}

impl Views {
    /// Applies a delta of `owner`'s map, regardless of its sender.
    ///
    /// # Errors
    /// [`StateError`]; the view is unchanged.
    pub fn apply(&mut self, now: BootTime, owner: &Identity, delta: Delta) -> Result<(), StateError> {
        self.merge_delta(now, owner, delta, Vec::new())?;
        self.refresh(now, owner.id);
        Ok(())
    }

    /// Applies a signed delta, which the caller has checked with [`verify`]. The view is marked fresh only if
    /// the delta came directly from its owner.
    ///
    /// # Errors
    /// [`StateError`]; the view is unchanged.
    pub fn apply_sealed(
        &mut self,
        now: BootTime,
        sealed: SealedDelta,
        from_owner: bool,
    ) -> Result<(), StateError> {
        let SealedDelta { owner, delta, seals, .. } = sealed;
        // The last seal holds the checksum that the map must have after the delta.
        if let Some(last) = seals.last() {
            let empty = Map::default();
            let map = self.views.get(&owner.id).map_or(&empty, |view| &view.map);
            if map.sum_after(&delta).is_some_and(|sum| sum != last.sum) {
                return Err(StateError::Incomplete { member: owner.id, to: delta.to });
            }
        }
        self.merge_delta(now, &owner, delta, seals)?;
        if from_owner {
            self.refresh(now, owner.id);
        }
        Ok(())
    }

    /// Returns `true` if the delta contains anything new. Other deltas need not be verified.
    #[must_use]
    pub fn is_newer(&self, owner: MemberId, delta: &Delta) -> bool {
        self.head(owner)
            .is_none_or(|Head { version: local, .. }| delta.life != local.life || delta.to > local.version)
    }

    fn merge_delta(
        &mut self,
        now: BootTime,
        owner: &Identity,
        delta: Delta,
        seals: Vec<Seal>,
    ) -> Result<(), StateError> {
        let member = owner.id;
        let existing = self.views.get(&member);
        if existing.is_none() && self.views.len() >= VIEWS_MAX {
            return Err(StateError::TooMuch { member, what: "members" });
        }
        if delta.facts.len() > FACTS_PER_DELTA || delta.facts.iter().any(|(key, ..)| key.len() > KEY_LEN_MAX)
        {
            return Err(StateError::TooMuch { member, what: "facts in one delta" });
        }
        let local = existing.map_or_default(View::map_version);
        if delta.life < local.life {
            return Err(StateError::Old { member });
        }
        let have = if delta.life == local.life { local.version } else { 0 };
        if delta.from > have {
            return Err(StateError::Gap { member, from: delta.from, have });
        }
        let view = self.views.entry(member).or_insert_with(|| View {
            identity: owner.clone(),
            // Freshness is unknown, so use the oldest possible time.
            fresh_at: BootTime(0).min(now),
            map: Map::default(),
            direct: FactMap::default(),
            direct_changes: 0,
        });
        if delta.life != local.life {
            view.direct = FactMap::default();
        }
        #[cfg(debug_assertions)]
        let before = view.map.latest;
        view.map.apply(delta, seals);
        #[cfg(debug_assertions)]
        view.map.check_change(before);
        self.heads.set(member, Head { version: view.map.latest, is_frugal: view.is_frugal() });
        if view.cluster().is_some() || view.electorate().is_some() {
            self.cluster_publishers.insert(member);
        } else {
            self.cluster_publishers.remove(&member);
        }
        Ok(())
    }

    /// Applies direct facts. They are ignored unless the view is of the same life.
    ///
    /// # Errors
    /// [`StateError::TooMuch`]; the changes before the offending one are applied.
    pub fn apply_direct(&mut self, member: MemberId, delta: DirectDelta) -> Result<(), StateError> {
        let view = self.views.get_mut(&member).filter(|view| view.map.latest.life == delta.life);
        let Some(view) = view else { return Ok(()) };
        view.direct_changes += 1;
        if delta.replaces {
            view.direct = FactMap::default();
        }
        let facts = Arc::make_mut(&mut view.direct);
        for (key, fact) in delta.facts {
            // Other kinds decide about leads and trust, and must reach all peers alike.
            let is_direct_kind = |fact: &Fact| {
                matches!(
                    fact,
                    Fact::App(_)
                        | Fact::Load(_)
                        | Fact::Energy(_)
                        | Fact::Accounts(_)
                        | Fact::Gate(_)
                        | Fact::Extensions(_)
                )
            };
            match fact {
                None => drop(facts.remove(&key)),
                Some(fact) if !is_direct_kind(&fact) || !FactKey::may_be_direct(&key) => {}
                Some(_)
                    if key.len() > KEY_LEN_MAX
                        || (facts.len() >= DIRECT_FACTS_MAX && !facts.contains_key(&key)) =>
                {
                    return Err(StateError::TooMuch { member, what: "direct facts" });
                }
                Some(fact) => drop(facts.insert(key, fact)),
            }
        }
        Ok(())
    }

    /// Drops a member's direct facts, which would hide newer signed ones that others forward.
    pub fn drop_direct(&mut self, member: MemberId) {
        if let Some(view) = self.views.get_mut(&member).filter(|view| !view.direct.is_empty()) {
            view.direct_changes += 1;
            view.direct = FactMap::default();
        }
    }

    /// Marks a view as fresh up to `until` if it belongs to the life that began at `started` (0 matches any
    /// life). A view of an earlier life never becomes fresh.
    pub fn refresh_life(&mut self, until: BootTime, member: MemberId, started: u64) {
        if let Some(view) = self.views.get_mut(&member)
            && (started == 0 || started == view.map.latest.life)
        {
            view.fresh_at = until;
        }
    }

    /// Marks a member's view as fresh, because the member is known to be alive.
    pub fn refresh(&mut self, now: BootTime, member: MemberId) {
        if let Some(view) = self.views.get_mut(&member) {
            view.fresh_at = view.fresh_at.max(now);
        }
    }

    /// Lets all views age from now on, until they are marked as fresh again.
    pub fn let_all_age(&mut self, now: BootTime) {
        self.views.values_mut().for_each(|view| view.fresh_at = view.fresh_at.min(now));
    }

    /// Forgets a member.
    pub fn forget(&mut self, member: MemberId) {
        self.views.remove(&member);
        self.heads.remove(member);
        self.cluster_publishers.remove(&member);
    }

    /// Returns the views that contain cluster or electorate facts, including those of former leads that have
    /// not retracted them.
    pub fn cluster_publishers(&self) -> impl Iterator<Item = &View> {
        self.cluster_publishers.iter().filter_map(|member| self.views.get(member))
    }

    /// Returns the members that publish a summary of their cluster.
    #[must_use]
    pub fn leads(&self) -> BTreeSet<MemberId> {
        self.cluster_publishers()
            .filter(|view| view.cluster().is_some())
            .map(|view| view.identity.id)
            .collect()
    }

    /// All views.
    pub fn iter(&self) -> impl Iterator<Item = &View> {
        self.views.values()
    }

    /// The summary of one member's view, which is quicker to find than the view.
    #[must_use]
    pub fn head(&self, member: MemberId) -> Option<Head> {
        self.heads.get(member)
    }

    /// The view of one member.
    #[must_use]
    pub fn get(&self, member: MemberId) -> Option<&View> {
        self.views.get(&member)
    }
}

#[cfg(test)]
mod tests;
