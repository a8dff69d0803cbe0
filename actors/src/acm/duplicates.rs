//! Detects replicas that must run only once but run twice. This happens after a wrong assertion by an
//! operator, or when two partitioned homes accepted the same name. Copies are counted by replica name, from
//! the reports of their nodes.
//!
//! Known limitation: two non-leader agents in different clusters that accept one name may never hear of each
//! other. The later application then waits with "this name is taken" until an operator deletes one.

use std::collections::{BTreeMap, BTreeSet};

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::SharedState;
use codeco_fabric::process::{Member, Metric, catalog};
use codeco_membership::{Liveness, View};
use codeco_placement::home::{App, AppBackup, Home};
use codeco_protocol::api::{Condition, ConditionStatus, EventType};
use codeco_protocol::compat::sentences::tracking_failure;
use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::workload::PartitionPolicy;
use parking_lot::{Mutex, MutexGuard};

use super::answers::display_name;
use super::directory::own_node_view;

/// Interval between scans.
const SCAN_INTERVAL: Micros = Micros::from_secs(1);
/// Number of applications that add one interval to the pause after a scan that found nothing.
const APPS_PER_INTERVAL: usize = 500;
/// Time for which two copies must be seen before they are reported. After a move or a crash, the report of
/// the old copy's end may arrive later than that of the new copy.
const CONFIRM_AFTER: Micros = Micros::from_secs(4);

/// A replica by name: namespace, application, service and index.
type Name = (Namespace, AppName, ServiceName, u32);

#[derive(Debug)]
struct Duplicate {
    /// The nodes and fencing tokens of the copies, as text for users.
    copies: String,
    first_seen: BootTime,
    /// Set once the duplicate is confirmed.
    since: Option<WallTime>,
}

/// Replicas that run twice, among the applications that a member owns or keeps backups of. The mutex holds
/// the time of the next scan and the duplicates.
#[derive(Debug, Default)]
pub struct DuplicateReplicas(Mutex<(BootTime, BTreeMap<Name, Duplicate>)>);

impl DuplicateReplicas {
    fn state(&self) -> MutexGuard<'_, (BootTime, BTreeMap<Name, Duplicate>)> {
        self.0.lock()
    }

    /// Scans if a scan is due, and emits an event for each newly confirmed duplicate.
    pub(super) fn scan(&self, member: &Member, home: &Home) {
        let (now, mut state) = (boot_now(), self.state());
        let (next_scan, duplicates) = &mut *state;
        if now < *next_scan {
            return;
        }
        let found = fenced_twice(&member.shared_state, home, now);
        let apps =
            if found.is_empty() { home.apps().size_hint().0 + home.backups().size_hint().0 } else { 0 };
        *next_scan = now + Micros(SCAN_INTERVAL.0 * (1 + apps / APPS_PER_INTERVAL) as u64);
        // Forget duplicates that have ended, or whose copies have changed: those must be confirmed anew.
        duplicates.retain(|name, duplicate| found.get(name) == Some(&duplicate.copies));
        for (name, copies) in found {
            // `APP/SERVICE-INDEX`
            let object = format!("{}/{}-{}", name.1, name.2, name.3);
            let namespace = name.0.clone();
            let duplicate =
                duplicates.entry(name).or_insert(Duplicate { copies, first_seen: now, since: None });
            if duplicate.since.is_none() && now.since(duplicate.first_seen) >= CONFIRM_AFTER {
                duplicate.since = Some(wall_now());
                let message = format!("may run once only, and runs {}", duplicate.copies);
                let (kind, reason, object_kind) = (EventType::Warning, "RunsTwice", "Replica");
                member
                    .events
                    .record_in(Some(namespace), NewEvent { kind, reason, object_kind, object, message });
            }
        }
    }

    /// The condition of an application, while a replica of it runs twice.
    pub(super) fn condition(&self, namespace: &Namespace, app: &AppName) -> Option<Condition> {
        let state = self.state();
        let confirmed = state
            .1
            .iter()
            .filter(|(name, duplicate)| (&name.0, &name.1) == (namespace, app) && duplicate.since.is_some());
        let (since, messages): (Vec<_>, Vec<_>) = confirmed
            .map(|(name, duplicate)| {
                (duplicate.since, format!("{}-{} runs {}", name.2, name.3, duplicate.copies))
            })
            .unzip();
        Some(Condition {
            kind: "RunsTwice".into(),
            status: ConditionStatus::True,
            reason: "TwoCopies".into(),
            message: messages.join("; "),
            // Returns `None` if the application has no confirmed duplicate.
            last_transition_time: since.into_iter().flatten().min()?,
        })
    }

    /// Returns a metric with one sample for each duplicate.
    pub fn metric(&self) -> Metric {
        let state = self.state();
        let counted = state.1.iter().filter(|(_, duplicate)| duplicate.since.is_some());
        let samples = counted.map(|((namespace, app, service, index), duplicate)| {
            let labels = vec![
                ("app_namespace", namespace.to_string()),
                ("app", app.to_string()),
                ("app_replica", format!("{service}-{index}")),
                ("copies", duplicate.copies.clone()),
            ];
            (labels, 1.0)
        });
        catalog::REPLICA_RUNS_TWICE.with(samples.collect())
    }
}

fn fenced_services(app: &App) -> impl Iterator<Item = &ServiceName> {
    app.spec.services.iter().filter(|s| s.spec.partition == PartitionPolicy::Fence).map(|s| &s.name)
}

/// Returns the `fence` replicas that have more than one ready copy, each with a description of its copies.
fn fenced_twice(shared_state: &SharedState, home: &Home, now: BootTime) -> BTreeMap<Name, String> {
    // On a hub, backups of `fence` applications count too: a hub has views of all nodes, so it can check for
    // a home that is an agent.
    let counts = |backup: &&AppBackup| backup.adoption.fenced && shared_state.own.is_hub();
    if !home.apps().any(|(_, app)| fenced_services(app).next().is_some())
        && !home.backups().any(|(_, backup)| counts(&backup))
    {
        return BTreeMap::new();
    }
    let is_fenced = |uid, service: &ServiceName| {
        let backup = home.backup(uid).filter(counts).and_then(|backup| backup.app(uid));
        home.app(uid).or(backup.as_ref()).is_some_and(|app| fenced_services(app).any(|name| name == service))
    };
    let own_view = own_node_view(shared_state, now);
    shared_state.with_views(|views| {
        let is_alive = |view: &&View| shared_state.liveness(view.identity.id) == Some(Liveness::Alive);
        // The ready copies of each replica name, on living nodes whose reports can be trusted.
        let mut running: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for view in
            views.iter().filter(is_alive).chain([&own_view]).filter(|view| !has_tracking_failure(view))
        {
            for fact in view
                .replicas()
                .filter(|fact| (fact.state.held, fact.state.run) == (HeldPhase::Committed, RunPhase::Ready))
            {
                let name = (&fact.namespace, &fact.app, &fact.replica.service, fact.replica.index);
                running.entry(name).or_default().push((view, fact));
            }
        }
        running.retain(|name, copies| {
            copies.len() > 1 && copies.iter().any(|(_, fact)| is_fenced(fact.replica.app, name.2))
        });
        let described = running.into_iter().map(|((namespace, app, service, index), copies)| {
            let places: BTreeSet<String> = copies
                .iter()
                .map(|(view, fact)| format!("on {} under token {}", display_name(view), fact.token))
                .collect();
            ((namespace.clone(), app.clone(), service.clone(), index), Vec::from_iter(places).join(" and "))
        });
        described.collect()
    })
}

/// Returns `true` if the node has lost the actors that track its copies, so that its report on them is stale.
fn has_tracking_failure(view: &View) -> bool {
    view.member().and_then(|member| tracking_failure(member.not_ready.as_deref()?)).is_some()
}
