//! The times at which a member asks for its missing parcels.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_protocol::backoff::Backoff;
use codeco_protocol::objects::ObjectName;
use codeco_protocol::units::{BootTime, Micros};

use super::needs::Claim;

/// The first pauses are short, because a lead is often asked while it is still fetching.
pub(super) const BACKOFF: Backoff = Backoff { first: Micros::from_millis(100), max: Micros::from_secs(60) };
/// The pause after a failure once members have come or gone, which may have brought a source.
pub(super) const PAUSE_AFTER_CHANGE: Micros = Micros::from_secs(2);
/// Maximum number of parcels that are fetched at once. They share the site's uplink.
pub(super) const UNDER_WAY_MAX: usize = 4;

/// One try to fetch a parcel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Try {
    pub(super) claim: Claim,
    pub(super) object: ObjectName,
    /// The number of earlier tries.
    pub(super) failures: u32,
}

#[derive(Debug, Clone)]
struct Missing {
    object: ObjectName,
    failures: u32,
    failed_at: BootTime,
    /// `None` while a try is under way.
    due: Option<BootTime>,
}

/// The missing parcels.
#[derive(Debug, Default)]
pub(super) struct Tries(BTreeMap<Claim, Missing>);

impl Tries {
    /// Sets the parcels that are missing now. A try that is under way is still awaited.
    pub(super) fn set_missing(&mut self, now: BootTime, missing: BTreeMap<Claim, ObjectName>) {
        self.0.retain(|claim, known| known.due.is_none() || missing.contains_key(claim));
        for (claim, object) in missing {
            self.0.entry(claim).or_insert(Missing { object, failures: 0, failed_at: now, due: Some(now) });
        }
    }

    /// Shortens long pauses, because the possible sources have changed.
    pub(super) fn hasten(&mut self) {
        for missing in self.0.values_mut() {
            missing.due = missing.due.map(|due| due.min(missing.failed_at + PAUSE_AFTER_CHANGE));
        }
    }

    /// Begins the try that has been due longest, if there is room for one.
    pub(super) fn begin(&mut self, now: BootTime) -> Option<Try> {
        let due = self.next_due().filter(|due| *due <= now)?;
        let (claim, missing) = self.0.iter_mut().find(|(_, missing)| missing.due == Some(due))?;
        missing.due = None;
        Some(Try { claim: claim.clone(), object: missing.object.clone(), failures: missing.failures })
    }

    pub(super) fn on_fetched(&mut self, claim: &Claim) {
        self.0.remove(claim);
    }

    pub(super) fn on_failed(&mut self, now: BootTime, claim: &Claim) {
        if let Some(missing) = self.0.get_mut(claim) {
            missing.due = Some(now + BACKOFF.delay(missing.failures));
            missing.failures = missing.failures.saturating_add(1);
            missing.failed_at = now;
        }
    }

    /// Returns the time of the next try; `None` if none waits, or none may begin before another has ended.
    pub(super) fn next_due(&self) -> Option<BootTime> {
        let under_way = self.0.values().filter(|missing| missing.due.is_none()).count();
        self.0.values().filter_map(|missing| missing.due).min().filter(|_| under_way < UNDER_WAY_MAX)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
