//! The weeks of a book's profiles, each computed once for each change.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_placement::lead::Weeks;
use codeco_protocol::units::WallTime;
use codeco_protocol::usage::{ServiceKey, Week};

use super::{Book, Revision};

/// Weeks of one book. Each takes 1.4 KiB, so a hub keeps none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WeekCache(BTreeMap<ServiceKey, (Revision, Arc<Week>)>);

impl WeekCache {
    /// Returns the week of a service.
    pub fn get(&mut self, book: &Book, key: &ServiceKey, now: WallTime) -> Option<Arc<Week>> {
        let profile = book.get(key)?;
        if profile.is_stale(now) || profile.check(profile.hour_ms(), now).is_err() {
            return None;
        }
        let revision = book.revision_of(key)?;
        if let Some((_, week)) = self.0.get(key).filter(|(computed, _)| *computed == revision) {
            return Some(Arc::clone(week));
        }
        let week = Arc::new(profile.week(now)?);
        self.0.insert(key.clone(), (revision, Arc::clone(&week)));
        Some(week)
    }

    /// Returns all weeks, for a lead.
    pub fn all(&mut self, book: &Book, now: WallTime) -> Weeks {
        self.retain(|key| book.get(key).is_some());
        Arc::new(book.iter().filter_map(|(key, _)| Some((key.clone(), self.get(book, key, now)?))).collect())
    }

    pub(super) fn retain(&mut self, is_needed: impl Fn(&ServiceKey) -> bool) {
        self.0.retain(|key, _| is_needed(key));
    }
}
