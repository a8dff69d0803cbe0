//! The state that a member's scalers share with its elector, its channels, its API and its metrics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use codeco_fabric::cores::shell::ask;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_placement::lead::{Lead, Range};
use codeco_protocol::api::EventType;
use codeco_protocol::channels::{FlowRequest, ServiceKey};
use codeco_protocol::ids::{AppUid, ServiceName};
use codeco_protocol::services::Inbound;
use codeco_protocol::workload::WorkloadSpec;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::sampling::Sampler;
use super::track::{Track, Why};

pub(super) type Key = (AppUid, ServiceName);

pub(super) fn key_of(range: &Range) -> Key {
    (range.uid, range.service.clone())
}

pub(super) fn name_of(range: &Range) -> ServiceKey {
    ServiceKey { namespace: range.namespace.clone(), app: range.app.clone(), service: range.service.clone() }
}

/// Returns `true` if a channel's connection is to wait for this cluster's first copy.
pub(super) fn is_asleep(range: &Range) -> bool {
    range.scaling.min == 0 && range.ready() == 0
}

/// Records an event about a scaled service.
pub(super) fn record(member: &Member, range: &Range, kind: EventType, reason: &'static str, message: &str) {
    let message = format!("service {}: {message}", range.service);
    let event = NewEvent { kind, reason, object_kind: "App", object: range.app.to_string(), message };
    member.events.record_in(Some(range.namespace.clone()), event);
}

/// A member's scalers. It has none unless it leads.
#[derive(Default)]
pub struct Scalers {
    /// The ranges of the lead on this node.
    pub(super) ranges: watch::Sender<Arc<[Range]>>,
    /// True while those are all ranges of the cluster: this node leads, and has heard from all nodes.
    is_complete: AtomicBool,
    /// The services at zero of a lead that still takes over. Their callers wait, as that may take a whole lease.
    pub(super) inherited_sleepers: Mutex<Vec<Range>>,
    pub(super) tracks: Mutex<BTreeMap<Key, Track>>,
    /// The actor `steward` holds it. It holds the member, which must not hold it in turn.
    pub(super) sampler: OnceLock<Weak<Sampler>>,
    /// Asks the actor `histories` to store them all.
    pub(super) wants_keeping: Notify,
    /// Tells that actor of a file that must expire in its time.
    pub(super) has_new_file: Notify,
    /// Held while a file is written. A write may outlast the actor that began it.
    pub(super) files: Mutex<()>,
}

impl Scalers {
    /// Returns the scalers of `member`.
    #[must_use]
    pub fn of(member: &Member) -> Arc<Self> {
        member.components.get()
    }

    /// Returns `true` if this member leads, and scales a service.
    #[must_use]
    pub fn has_ranges(&self) -> bool {
        !self.ranges.borrow().is_empty() || !self.inherited_sleepers.lock().is_empty()
    }

    /// Takes the ranges of the lead on this node, if there is one.
    pub fn observe(&self, lead: Option<&Lead>) {
        let mut ranges = lead.map_or_default(Lead::ranges);
        // A lead that has not heard from all nodes knows which replicas are parked, but not which are ready.
        let is_complete = lead.is_some_and(Lead::is_ready);
        let mut sleepers = if is_complete { Vec::new() } else { std::mem::take(&mut ranges) };
        sleepers.retain(|range| range.count() == 0);
        self.ranges.send_if_modified(|known| {
            self.is_complete.store(is_complete, Ordering::Relaxed);
            let mut inherited = self.inherited_sleepers.lock();
            let has_changed = **known != *ranges || *inherited != sleepers;
            if has_changed {
                *known = ranges.into();
                *inherited = sleepers;
            }
            has_changed
        });
    }

    pub(super) fn present_ranges(&self) -> Arc<[Range]> {
        Arc::clone(&self.ranges.borrow())
    }

    /// Returns the ranges, unless an empty list would only mean that the lead changes.
    pub(super) fn complete_ranges(&self) -> Option<Arc<[Range]>> {
        let ranges = self.ranges.borrow();
        self.is_complete.load(Ordering::Relaxed).then(|| Arc::clone(&ranges))
    }

    fn sleeper(&self, service: &ServiceKey) -> Option<Range> {
        let is_named = |range: &Range| {
            range.service == service.service
                && range.app == service.app
                && range.namespace == service.namespace
        };
        let ranges = self.ranges.borrow();
        let inherited = self.inherited_sleepers.lock();
        ranges.iter().chain(&*inherited).find(|range| is_named(range) && is_asleep(range)).cloned()
    }

    /// Returns `true` if this member leads a cluster in which the service is at zero, or starts its first copy.
    #[must_use]
    pub fn can_wake(&self, service: &ServiceKey) -> bool {
        self.sleeper(service).is_some()
    }

    /// Orders the first copy of a flow's receiver. The caller has checked that the sender is real.
    ///
    /// # Errors
    /// The reason why no copy is on its way, for the sender's user.
    pub async fn wake(&self, member: &Member, request: &FlowRequest) -> Result<(), String> {
        let FlowRequest { from, to, port, .. } = request;
        let range = self.sleeper(to).ok_or_else(|| format!("{to} is not at zero here"))?;
        if range.count() > 0 {
            return Ok(());
        }
        let elector = member.shared_state.router.cores().and_then(|cores| cores.elector.clone());
        let (uid, service) = key_of(&range);
        let flow = request.clone();
        let order = move |lead: &mut Lead, now, out: &mut _| {
            let own =
                || lead.mandates().filter(|(replica, _)| replica.app == uid && replica.service == service);
            let admits = |spec: &WorkloadSpec| {
                Inbound::new(spec, &service, spec.catalog().into()).target_of(&flow).is_some()
            };
            if !own().any(|(_, it)| admits(&it.spec)) {
                return Waking::PortClosed;
            }
            if !lead.is_ready() {
                return Waking::AfterTakeover;
            }
            // Several connections may have seen it at zero.
            if own().any(|(_, mandate)| !mandate.recalled && !mandate.is_parked()) {
                return Waking::UnderWay;
            }
            if lead.scale(now, uid, &service, 1, out).count > 0 {
                Waking::Ordered
            } else {
                Waking::NotLeading
            }
        };
        let elector = elector.ok_or("its leader is still starting")?;
        let waking = ask(&elector, |elector, now, out| elector.command(now, out, order)).await;
        match waking.ok().flatten().unwrap_or(Waking::NotLeading) {
            Waking::PortClosed => {
                Err(format!("port {port} of {to} is closed to {from}: declare it as a containerPort"))
            }
            Waking::NotLeading => Err(format!("{to} is at zero, and its cluster's leader is taking over")),
            Waking::UnderWay | Waking::AfterTakeover => Ok(()),
            Waking::Ordered => {
                if let Some(track) = self.tracks.lock().get_mut(&key_of(&range)) {
                    track.why = Why::Woken;
                    track.changes.wake += 1;
                }
                let caller =
                    if request.comes_from_outside() { "a client".to_owned() } else { from.to_string() };
                record(
                    member,
                    &range,
                    EventType::Normal,
                    "Woken",
                    &format!("from 0 to 1: {caller} calls it"),
                );
                Ok(())
            }
        }
    }
}

/// The result of an order to wake.
enum Waking {
    Ordered,
    UnderWay,
    /// The sender's agent asks again while its connection waits.
    AfterTakeover,
    PortClosed,
    NotLeading,
}
