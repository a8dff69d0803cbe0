//! The log of changes as the actors and requests of a process share it. It outlasts their restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_api::feed::STREAMS_MAX;
use codeco_fabric::clock::boot_now;
use codeco_fabric::process::{Member, Metric, catalog};
use codeco_protocol::api::AppHealth;
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, watch};

use super::log::{ChangeLog, Keeper};
use super::reading::app_health;
use super::states::AppKey;
use super::store::Store;
use super::table::{Order, Verb};

/// Name of the log's folder in the member's state.
const FOLDER: &str = "changes";
/// Time within which a change must follow an order to count as its effect.
const ORDER_LIFE: Micros = Micros::from_secs(30);
/// Maximum number of orders that wait for their changes.
const ORDERS_MAX: usize = 1_024;

/// A member's log of changes.
#[derive(Debug)]
pub(in crate::acm) struct Changes {
    log: Mutex<ChangeLog>,
    store: Mutex<Store>,
    /// The version that readers are woken for; `None` while the log is not kept.
    published: watch::Sender<Option<u64>>,
    orders: Mutex<BTreeMap<AppKey, (Order, BootTime)>>,
    /// The last time at which somebody read it.
    pub(in crate::acm) read_at: Mutex<Option<BootTime>>,
    pub(in crate::acm) stream_places: Arc<Semaphore>,
}

impl Changes {
    /// Returns the log of a member. The first call reads it from the disk.
    pub(in crate::acm) fn of(member: &Member) -> Arc<Self> {
        member.components.get_or_insert_with(|| {
            let is_hub = member.shared_state.own.is_hub();
            let keeper = Keeper { name: member.full_name(), is_hub, life: fastrand::u64(..) };
            let (store, log) = Store::open(&member.state.join(FOLDER), keeper);
            Self {
                log: Mutex::new(log),
                store: Mutex::new(store),
                published: watch::Sender::new(None),
                orders: Mutex::default(),
                read_at: Mutex::default(),
                stream_places: Arc::new(Semaphore::new(STREAMS_MAX)),
            }
        })
    }

    /// Locks the log. A writer calls [`Self::commit`] afterwards.
    pub(in crate::acm) fn log(&self) -> MutexGuard<'_, ChangeLog> {
        self.log.lock()
    }

    /// Writes the new records, and wakes the streams.
    pub(in crate::acm) fn commit(&self) {
        let log = self.log();
        let version = Some(log.version);
        if *self.published.borrow() != version {
            self.store.lock().save_records(&log);
            self.published.send_replace(version);
        }
    }

    /// Notes on disk that the log has been kept until `now`. A gap begins at the last such note or record.
    pub(in crate::acm) fn note_kept(&self, now: WallTime) {
        let mut log = self.log();
        log.span.kept_until = now;
        self.store.lock().save_span(&log);
    }

    /// Stops keeping the log, until it is resumed and committed.
    pub(in crate::acm) fn pause(&self) {
        self.published.send_replace(None);
    }

    pub(in crate::acm) fn is_kept(&self) -> bool {
        self.published.borrow().is_some()
    }

    pub(in crate::acm) fn subscribe(&self) -> watch::Receiver<Option<u64>> {
        self.published.subscribe()
    }

    /// Notes that the caller of the present request is about to change an application.
    pub(in crate::acm) fn expect_order(&self, namespace: &Namespace, name: &AppName, verb: Verb) {
        let Some(by) = codeco_api::author() else { return };
        let now = boot_now();
        let mut orders = self.orders.lock();
        // Requests that change nothing leave their orders behind.
        if orders.len() >= ORDERS_MAX {
            orders.clear();
        }
        orders.insert(AppKey { namespace: namespace.clone(), name: name.clone() }, (Order { verb, by }, now));
    }

    /// Returns the order that has led to a change of an application.
    pub(in crate::acm) fn take_order(&self, key: &AppKey) -> Option<Order> {
        let (order, at) = self.orders.lock().remove(key)?;
        (boot_now().since(at) <= ORDER_LIFE).then_some(order)
    }
}

/// Returns the ready replicas of the member's own applications whose health is known, by namespace and name. It is
/// empty while the member keeps no change log.
pub(in crate::acm) fn ready_replicas(member: &Member) -> BTreeMap<(String, String), u32> {
    let changes = Changes::of(member);
    let log = changes.log();
    let own = log.apps.iter().filter(|row| row.state.home.is_none() && changes.is_kept());
    own.filter(|row| app_health(row) != AppHealth::Unknown)
        .map(|row| ((row.key.namespace.to_string(), row.key.name.to_string()), row.state.ready))
        .collect()
}

/// Returns the metrics of a member's change log, with the health of its own applications.
#[must_use]
#[allow(clippy::cast_precision_loss)]
pub fn change_metrics(member: &Member) -> [Metric; 4] {
    let changes = Changes::of(member);
    let open = STREAMS_MAX - changes.stream_places.available_permits();
    let log = changes.log();
    let dropped = log.histories().map(|it| (vec![("kind", it.kind().to_owned())], it.dropped() as f64));
    let mut healths = Vec::new();
    let mut problems = Vec::new();
    for row in log.apps.iter().filter(|row| row.state.home.is_none() && changes.is_kept()) {
        let sample = |label, value| {
            let app = [("app_namespace", row.key.namespace.to_string()), ("app", row.key.name.to_string())];
            (app.into_iter().chain([(label, value)]).collect(), 1.0)
        };
        healths.push(sample("health", app_health(&row).label().to_owned()));
        let reasons: BTreeSet<_> = row.state.problems.iter().map(|problem| problem.reason).collect();
        problems.extend(reasons.into_iter().map(|reason| sample("reason", reason.to_string())));
    }
    [
        catalog::API_WATCH_STREAMS.value(open as f64),
        catalog::CHANGES_DROPPED.with(dropped.into()),
        catalog::APP_HEALTH.with(healths),
        catalog::APP_PROBLEM.with(problems),
    ]
}
