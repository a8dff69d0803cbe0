//! The way of parcels from an application's home to its nodes. Each member fetches what its own cores need, so
//! nothing is pushed, and a member whose needs are met sends and writes nothing.
//!
//! | file | concept |
//! |---|---|
//! | `needs` | core: the parcels that a member keeps and fetches |
//! | `ties` | core: the members that may have a parcel, and those that are asked for it |
//! | `tries` | core: the times at which missing parcels are asked for |
//! | `exchange` | the request for a parcel, and its answer |
//! | `courier` | the actor that fetches and removes parcels |

mod courier;
mod exchange;
mod needs;
#[cfg(test)]
mod tests;
mod ties;
mod tries;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use codeco_fabric::process::{Member, Metric, catalog};
use codeco_placement::election::elector::Elector;
use codeco_placement::home::Home;
use codeco_placement::ledger::Ledger;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::objects::Digest;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

pub(super) use courier::courier_child;
pub(super) use exchange::answer_parcel;
pub use exchange::fetch_from_lead;
use needs::{Change, Needs};

/// The state of a member's deliveries. It outlasts a restart of the actor `parcels`.
#[derive(Debug, Default)]
pub struct Deliveries {
    needs: Mutex<Needs>,
    needs_changed: Notify,
    /// For each missing parcel, the reason why the last try has failed.
    failures: watch::Sender<BTreeMap<Digest, String>>,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Counts {
    held: AtomicU64,
    missing: AtomicU64,
    fetched: AtomicU64,
    failed: AtomicU64,
    given: AtomicU64,
    refused: AtomicU64,
}

impl Deliveries {
    /// Returns those of `member`.
    #[must_use]
    pub fn of(member: &Member) -> Arc<Self> {
        member.components.get()
    }

    /// Subscribes to the reasons why parcels are still missing, as parts of a sentence.
    #[must_use]
    pub fn subscribe_failures(&self) -> watch::Receiver<BTreeMap<Digest, String>> {
        self.failures.subscribe()
    }

    /// Returns the metrics of parcels.
    #[must_use]
    #[allow(clippy::cast_precision_loss)]
    pub fn metrics(&self) -> Vec<Metric> {
        let read = |count: &AtomicU64| count.load(Relaxed) as f64;
        let result = |name: &str, count: &AtomicU64| (vec![("result", name.to_owned())], read(count));
        let Counts { held, missing, fetched, failed, given, refused } = &self.counts;
        vec![
            catalog::PARCELS.value(read(held)),
            catalog::PARCELS_MISSING.value(read(missing)),
            catalog::PARCEL_FETCHES.with(vec![result("fetched", fetched), result("failed", failed)]),
            catalog::PARCEL_REQUESTS.with(vec![result("given", given), result("refused", refused)]),
        ]
    }

    pub(crate) fn observe_home(&self, home: &Home) {
        self.update(|needs| needs.follow_home(home));
    }

    pub(crate) fn observe_elector(&self, elector: &Elector) {
        self.update(|needs| needs.follow_elector(elector));
    }

    /// Follows the ledger. It is read only if the `changed` copies may have changed the needs.
    pub(crate) fn observe_ledger(&self, ledger: &Ledger, changed: &[&ReplicaId]) {
        if self.needs.lock().may_lag_behind(ledger, changed) {
            self.update(|needs| needs.follow_ledger(ledger));
        }
    }

    fn update(&self, follow: impl FnOnce(&mut Needs) -> Change) {
        let change = follow(&mut self.needs.lock());
        if change == Change::Some {
            self.needs_changed.notify_one();
        }
    }
}
