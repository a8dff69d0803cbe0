//! The profiles that one member knows, by service.
//!
//! Each change has a number, so that the readers of a book can each ask for what is new to them.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use codeco_placement::home::Profiles;
use codeco_protocol::units::{Bytes, MilliCpu, WallTime};
use codeco_protocol::usage::{
    Hour, JoinError, MIB, Maturity, ServiceKey, UsageProfile, Use, Version, WEEK_HOURS, Wanted, Week,
};

/// A peak is news above this share of the former one, in per cent, plus [`NEWS_MARGIN`].
const NEWS_PERCENT: u64 = 125;
/// The noise of a small service.
const NEWS_MARGIN: Use = Use { cpu: MilliCpu(50), memory: Bytes(16 * MIB) };
/// Two learners of one service differ by this many hours just because they look at different moments.
const HOURS_SLACK: usize = 2;

/// The number of a change of a book.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Revision(u64);

/// The reason why a book is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BookError {
    /// The profile does not suit this member.
    Refused(JoinError),
    /// The book has this many profiles, all as recent as the new one.
    Full(usize),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    profile: Arc<UsageProfile>,
    changed: Revision,
    /// The last change that others should learn at once.
    news: Revision,
}

/// A bounded set of profiles, each of about 1 KiB.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Book {
    hour_ms: u32,
    profiles_max: usize,
    entries: BTreeMap<ServiceKey, Entry>,
    revision: Revision,
    news: Revision,
}

impl Book {
    /// Maximum number of profiles on an agent.
    pub const AGENT_PROFILES_MAX: usize = 4_096;
    /// Maximum number of profiles on a hub.
    pub const HUB_PROFILES_MAX: usize = 16_384;

    /// Creates an empty book for hours of `hour_ms`.
    #[must_use]
    pub fn new(hour_ms: u32, profiles_max: usize) -> Self {
        let never = Revision::default();
        Self { hour_ms, profiles_max, entries: BTreeMap::new(), revision: never, news: never }
    }

    /// Adds a measurement of one copy.
    ///
    /// # Errors
    /// [`BookError::Full`].
    pub fn record(
        &mut self,
        key: &ServiceKey,
        time: WallTime,
        version: Version,
        used: Use,
    ) -> Result<(), BookError> {
        // A profile from before the clock was set back would predict nothing until the clock has caught up.
        let known = self.get(key).filter(|known| known.check(self.hour_ms, time).is_ok());
        let profile = match known {
            Some(known) => {
                let mut profile = UsageProfile::clone(known);
                profile.record(time, version, used);
                profile
            }
            None => UsageProfile::new(self.hour_ms, time, version, used),
        };
        self.store(key, profile, time)
    }

    /// Adds what another learner knows of a service. A stale profile adds nothing.
    ///
    /// # Errors
    /// [`BookError`].
    pub fn join(&mut self, key: &ServiceKey, other: &UsageProfile, now: WallTime) -> Result<(), BookError> {
        other.check(self.hour_ms, now).map_err(BookError::Refused)?;
        if other.is_stale(now) {
            return Ok(());
        }
        let mut profile = self.get(key).map_or(other, Arc::as_ref).clone();
        profile.join(other, now).map_err(BookError::Refused)?;
        self.store(key, profile, now)
    }

    fn store(&mut self, key: &ServiceKey, profile: UsageProfile, now: WallTime) -> Result<(), BookError> {
        let changed = Revision(self.revision.0 + 1);
        match self.entries.get_mut(key) {
            Some(entry) if *entry.profile == profile => return Ok(()),
            Some(entry) => {
                if is_news(&entry.profile, &profile, now) {
                    entry.news = changed;
                    self.news = changed;
                }
                entry.changed = changed;
                entry.profile = Arc::new(profile);
            }
            None => {
                self.make_room_for(profile.newest())?;
                self.entries
                    .insert(key.clone(), Entry { profile: Arc::new(profile), changed, news: changed });
                self.news = changed;
            }
        }
        self.revision = changed;
        Ok(())
    }

    /// Drops the profile that has gone unmeasured for longest, so that services of the past keep out no new one.
    fn make_room_for(&mut self, newest: Hour) -> Result<(), BookError> {
        if self.entries.len() < self.profiles_max {
            return Ok(());
        }
        let oldest = self.iter().min_by_key(|(_, profile)| profile.newest());
        let ended = oldest.filter(|(_, profile)| newest.since(profile.newest()) > HOURS_SLACK);
        let key = ended.map(|(key, _)| key.clone()).ok_or(BookError::Full(self.profiles_max))?;
        self.entries.remove(&key);
        Ok(())
    }

    /// Drops the profiles that have not been measured for a week.
    pub fn drop_stale(&mut self, now: WallTime) {
        let before = self.entries.len();
        self.entries.retain(|_, entry| !entry.profile.is_stale(now));
        if self.entries.len() < before {
            self.revision.0 += 1;
        }
    }

    /// The profile of a service.
    #[must_use]
    pub fn get(&self, key: &ServiceKey) -> Option<&Arc<UsageProfile>> {
        self.entries.get(key).map(|entry| &entry.profile)
    }

    /// Computes the week of a service. [`super::WeekCache`] keeps it.
    #[must_use]
    pub fn week(&self, key: &ServiceKey, now: WallTime) -> Option<Week> {
        self.get(key)?.week(now)
    }

    /// All profiles, in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&ServiceKey, &Arc<UsageProfile>)> {
        self.after(None)
    }

    /// The profiles whose keys follow `key`.
    pub fn after<'a>(
        &'a self,
        key: Option<&ServiceKey>,
    ) -> impl Iterator<Item = (&'a ServiceKey, &'a Arc<UsageProfile>)> + use<'a> {
        let start = key.map_or(Bound::Unbounded, Bound::Excluded);
        self.entries
            .range::<ServiceKey, _>((start, Bound::Unbounded))
            .map(|(key, entry)| (key, &entry.profile))
    }

    /// Returns all profiles, for a home. They share their memory with the book.
    #[must_use]
    pub fn profiles(&self) -> Profiles {
        Arc::new(self.iter().map(|(key, profile)| (key.clone(), Arc::clone(profile))).collect())
    }

    /// Number of profiles.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns `true` if it has no profile.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The last change.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The last change that others should learn at once: a new service or program, a markedly higher peak, or a
    /// week that has become whole.
    #[must_use]
    pub fn news(&self) -> Revision {
        self.news
    }

    /// The services whose profiles have changed after `revision`.
    pub fn changed_since(&self, revision: Revision) -> impl Iterator<Item = &ServiceKey> {
        self.entries.iter().filter(move |(_, entry)| entry.changed > revision).map(|(key, _)| key)
    }

    /// Those of them that have news.
    pub fn news_since(&self, revision: Revision) -> impl Iterator<Item = &ServiceKey> {
        self.entries.iter().filter(move |(_, entry)| entry.news > revision).map(|(key, _)| key)
    }

    pub(super) fn revision_of(&self, key: &ServiceKey) -> Option<Revision> {
        self.entries.get(key).map(|entry| entry.changed)
    }

    /// Returns `true` if the service has a whole week.
    #[must_use]
    pub fn is_whole(&self, key: &ServiceKey, now: WallTime) -> bool {
        self.get(key).is_some_and(|profile| is_whole(profile, now))
    }

    /// Returns the wish for another learner's profile of a service.
    #[must_use]
    pub fn wish_for(&self, key: &ServiceKey, now: WallTime) -> Wanted {
        Wanted { key: key.clone(), known_hours: self.week(key, now).map_or(0, |week| week.known_hours) }
    }

    /// Returns the profile that answers a wish, if this book knows more than its sender.
    #[must_use]
    pub fn grant(&self, wanted: &Wanted, now: WallTime) -> Option<&Arc<UsageProfile>> {
        let profile = self.get(&wanted.key)?;
        let week = profile.week(now)?;
        let knows_more = week.known_hours > wanted.known_hours.saturating_add(HOURS_SLACK);
        (week.maturity == Maturity::Whole || knows_more).then_some(profile)
    }
}

fn is_whole(profile: &UsageProfile, now: WallTime) -> bool {
    profile.week(now).is_some_and(|week| week.maturity == Maturity::Whole)
}

fn is_news(before: &UsageProfile, after: &UsageProfile, now: WallTime) -> bool {
    let tolerated = peak_of(before).percent(NEWS_PERCENT);
    let excess = peak_of(after).beyond(tolerated).beyond(NEWS_MARGIN);
    excess != Use::default()
        || before.version().program != after.version().program
        || (is_whole(after, now) && !is_whole(before, now))
}

fn peak_of(profile: &UsageProfile) -> Use {
    let newest = profile.newest().0;
    let hours = newest.saturating_sub(WEEK_HOURS as u64)..=newest;
    hours.filter_map(|hour| profile.peak_in(Hour(hour))).fold(Use::default(), Use::max_each)
}
