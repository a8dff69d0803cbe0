//! The profiles that one learner has yet to send another.
//!
//! Joining is idempotent, so a batch that may have been lost is simply sent again. A reader that has restarted gets
//! a new outbox, and with it everything.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_protocol::backoff::Backoff;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::usage::{ProfileBatch, ServiceKey};

use super::{Book, Revision};

/// The pause after a batch that was not taken. A new lead refuses the first until it is in charge.
const RETRY: Backoff = Backoff { first: Micros::from_millis(250), max: Micros::from_secs(600) };

/// The pauses between the wishes for a new service, which then go with the regular rounds. The reader may be
/// getting the week just now, from a hub or a Prometheus.
const WISH_AGAIN: Backoff = Backoff::with_doublings(Micros::from_secs(2), 6);

/// The learner for which an outbox is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reader {
    /// A node's lead. It first gets all that the node knows, and then the profiles of the node's own copies.
    Lead,
    /// A hub, which gets all that a lead knows.
    Hub,
    /// A node that keeps the profiles of the lead's own copies, which would otherwise be lost with the lead.
    Deputy,
}

/// The occasion of a look into the book.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Round {
    /// An hour has passed: all changes are due.
    Regular,
    /// Only news is due.
    News,
}

/// The profiles and wishes that wait for one reader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outbox {
    reader: Reader,
    /// The last change, and the last news, that were queued. `None` before the first round.
    queued: Option<(Revision, Revision)>,
    /// The services that have run since the last regular round. A job may have ended by the next.
    served: BTreeSet<ServiceKey>,
    profiles: BTreeSet<ServiceKey>,
    wishes: BTreeSet<ServiceKey>,
    /// The new services without a whole week, each with the time of its next wish and the pause before that.
    awaited: BTreeMap<ServiceKey, (BootTime, Micros)>,
    pause: Micros,
    not_before: BootTime,
}

impl Outbox {
    /// Creates the outbox for a reader that has been sent nothing.
    #[must_use]
    pub fn new(reader: Reader) -> Self {
        Self {
            reader,
            queued: None,
            served: BTreeSet::new(),
            profiles: BTreeSet::new(),
            wishes: BTreeSet::new(),
            awaited: BTreeMap::new(),
            pause: Micros::ZERO,
            not_before: BootTime(0),
        }
    }

    /// Queues what is due. `running` are the services of the node, or for a hub those of the cluster.
    pub fn fill(
        &mut self,
        now: BootTime,
        wall: WallTime,
        book: &Book,
        running: &BTreeSet<ServiceKey>,
        round: Round,
    ) {
        let newcomers: Vec<ServiceKey> = running.difference(&self.served).cloned().collect();
        self.served.extend(newcomers.iter().cloned());
        if self.reader == Reader::Deputy {
            self.profiles.extend(newcomers);
        } else {
            self.wish(now, wall, book, newcomers);
            if round == Round::Regular {
                self.wishes.extend(running.iter().filter(|key| !book.is_whole(key, wall)).cloned());
            }
        }
        let gets_all = self.reader == Reader::Hub || (self.reader == Reader::Lead && self.queued.is_none());
        let is_due = |key: &&ServiceKey| gets_all || self.served.contains(*key);
        match (self.queued, round) {
            (Some((changes, news)), Round::News) => {
                if book.news() > news {
                    self.profiles.extend(book.news_since(news).filter(is_due).cloned());
                }
                self.queued = Some((changes, book.news()));
            }
            (queued, _) => {
                let (changes, _) = queued.unwrap_or_default();
                self.profiles.extend(book.changed_since(changes).filter(is_due).cloned());
                self.queued = Some((book.revision(), book.news()));
                self.served.clone_from(running);
            }
        }
        self.profiles.retain(|key| book.get(key).is_some());
        self.wishes.retain(|key| running.contains(key));
        self.awaited.retain(|key, _| running.contains(key));
    }

    fn wish(&mut self, now: BootTime, wall: WallTime, book: &Book, newcomers: Vec<ServiceKey>) {
        if self.reader == Reader::Lead {
            // The node's own week may be whole, and yet lack the days on which the service ran elsewhere.
            self.wishes.extend(newcomers.iter().cloned());
        }
        self.awaited.extend(newcomers.into_iter().map(|key| (key, (now, Micros::ZERO))));
        self.awaited.retain(|key, (due, pause)| {
            if *due > now {
                return true;
            }
            if book.is_whole(key, wall) {
                return false;
            }
            self.wishes.insert(key.clone());
            let is_last = *pause == WISH_AGAIN.max;
            *pause = WISH_AGAIN.after(*pause);
            *due = now + *pause;
            !is_last
        });
    }

    /// Returns the time at which [`Self::fill`] repeats a wish.
    #[must_use]
    pub fn next_wish(&self) -> Option<BootTime> {
        self.awaited.values().map(|(due, _)| *due).min()
    }

    /// Returns the time from which the next batch may leave, or `None` if nothing waits.
    #[must_use]
    pub fn due(&self) -> Option<BootTime> {
        (!self.profiles.is_empty() || !self.wishes.is_empty()).then_some(self.not_before)
    }

    /// Takes out the next batch, which fits into one request. [`Self::on_taken`] or [`Self::on_failure`] follows.
    pub fn next_batch(&mut self, book: &Book, now: WallTime) -> ProfileBatch {
        let keys = std::iter::from_fn(|| self.profiles.pop_first());
        let with_profile = |key: ServiceKey| book.get(&key).map(|profile| (key, Arc::clone(profile)));
        let wishes = std::iter::from_fn(|| self.wishes.pop_first());
        ProfileBatch {
            profiles: keys.filter_map(with_profile).take(ProfileBatch::REQUEST_MAX).collect(),
            wanted: wishes.take(ProfileBatch::REQUEST_MAX).map(|key| book.wish_for(&key, now)).collect(),
            has_more: false,
        }
    }

    /// Notes that the reader has taken the last batch.
    pub fn on_taken(&mut self) {
        self.pause = Micros::ZERO;
    }

    /// Puts back a batch that the reader may not have taken.
    pub fn on_failure(&mut self, batch: ProfileBatch, now: BootTime) {
        self.profiles.extend(batch.profiles.into_iter().map(|(key, _)| key));
        self.wishes.extend(batch.wanted.into_iter().map(|wanted| wanted.key));
        self.pause = RETRY.after(self.pause);
        self.not_before = now + self.pause;
    }
}
