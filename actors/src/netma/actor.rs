//! The shell of [`Netma`], the core that measures the network: feeds it the connections and views of this
//! process, and publishes its outputs.
//!
//! A network coordinate (or point) places a member so that distances estimate round-trip times. An echo is a
//! datagram that the peer sends back, to time one round trip.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_api::alto::{History, Network};
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::peers::SharedState;
use codeco_fabric::process::{Cadence, IntervalBounds, Member, Routine, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_membership::network::{LinkState, Netma, PeerSample};
use codeco_placement::ledger::LedgerInput;
use codeco_protocol::api::LinkView;
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::swm::LedgerRef;

/// Interval between samples; shorter when a connection has opened or closed.
const SAMPLE_INTERVAL: IntervalBounds =
    IntervalBounds { min: Duration::from_millis(250), max: Duration::from_secs(1) };

/// An update for the rest of this process. Gossip to other members is handled in this module.
#[derive(Debug, Clone, PartialEq)]
pub enum NetworkUpdate {
    /// All round-trip times, sent when some have changed.
    RoundTrips(Vec<(MemberId, Micros)>),
    /// The own network coordinate, sent when it has moved.
    Coordinate(Coordinate),
}

/// This process's measurements of the network. A restart of its actor renews all but the history.
pub struct NetworkMonitor {
    shared_state: Arc<SharedState>,
    core: Mutex<Netma>,
    history: Mutex<History>,
    /// The latest picture for ALTO, which all its clients share.
    pub(crate) exposed: tokio::sync::Mutex<Option<(BootTime, Arc<Network>)>>,
}

impl std::fmt::Debug for NetworkMonitor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NetworkMonitor({})", self.shared_state.own)
    }
}

impl NetworkMonitor {
    /// Returns the monitor of a member.
    #[must_use]
    pub fn of(member: &Member) -> Arc<Self> {
        member.components.get_or_insert_with(|| Self::new(Arc::clone(&member.shared_state)))
    }

    fn new(shared_state: Arc<SharedState>) -> Self {
        let core = Mutex::new(new_core(&shared_state));
        Self { shared_state, core, history: Mutex::default(), exposed: Default::default() }
    }

    fn core(&self) -> MutexGuard<'_, Netma> {
        self.core.lock()
    }

    /// Returns the coordinates of the last day.
    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    /// Samples all links once and gossips any significant changes. Returns the updates for this process.
    pub fn sample(&self) -> Vec<NetworkUpdate> {
        let mut samples: BTreeMap<MemberId, PeerSample> = BTreeMap::new();
        let empty_sample = PeerSample { path: None, liveness: None, point: None, echo: None };
        let mut echoes = self.shared_state.take_echoes(boot_now());
        for (identity, liveness) in self.shared_state.members() {
            samples.insert(identity.id, PeerSample { liveness: Some(liveness), ..empty_sample });
        }
        for (member, linked) in self.shared_state.links().iter() {
            samples.entry(*member).or_insert(empty_sample).path = Some(linked.connection.path());
        }
        for (member, sample) in &mut samples {
            sample.point = self.shared_state.point(*member);
            sample.echo = echoes.remove(member);
        }
        self.history().record(wall_now(), || {
            let points = samples.iter().filter_map(|(member, sample)| Some((*member, sample.point?)));
            points.chain([(self.shared_state.own.id, self.coordinate())]).collect()
        });
        let output = self.core().update(boot_now(), &samples);
        for member in output.probe {
            self.shared_state.send_echo(member, boot_now());
        }
        let mut updates = Vec::new();
        updates.extend(output.round_trips.map(NetworkUpdate::RoundTrips));
        if let Some(coordinate) = output.coordinate {
            self.shared_state.set_own_point(coordinate);
            updates.push(NetworkUpdate::Coordinate(coordinate));
        }
        updates
    }

    /// Returns this member's network coordinate.
    #[must_use]
    pub fn coordinate(&self) -> Coordinate {
        self.core().coordinate()
    }

    /// Returns `true` if `member` is suspected or assumed dead.
    #[must_use]
    pub fn is_silent(&self, member: MemberId) -> bool {
        let core = self.core();
        core.link(member).is_some_and(|link| matches!(link.state(), LinkState::Silent | LinkState::Down))
    }

    /// Returns the API views of this member's links; `from` is its display name.
    #[must_use]
    pub fn links(&self, from: &str) -> Vec<LinkView> {
        super::views::link_views(&self.shared_state, &self.core(), from, boot_now())
    }
}

/// Returns the actor `measuring`. It gossips the own coordinate at most once per `pace` times the number of
/// links, and tells the `ledger`, which reports to the lead.
pub(super) fn measuring_child(member: &Member, pace: Micros, ledger: Option<LedgerRef>) -> ChildSpec {
    let monitor = NetworkMonitor::of(member);
    let unfinished = watch::Sender::new(0);
    let triggers = vec![monitor.shared_state.subscribe_link_changes(), unfinished.subscribe()];
    routine_child("measuring", Policy::default(), Cadence::OnChange(SAMPLE_INTERVAL, triggers), move || {
        let mut core = new_core(&monitor.shared_state);
        core.set_pace(pace);
        *monitor.core() = core;
        Measuring { monitor: Arc::clone(&monitor), ledger: ledger.clone(), unfinished: unfinished.clone() }
    })
}

fn new_core(shared_state: &SharedState) -> Netma {
    // The seed is the lower half of the member's id.
    let seed = u64::try_from(shared_state.own.id.0 & u128::from(u64::MAX)).unwrap_or(0);
    Netma::new(seed, boot_now())
}

struct Measuring {
    monitor: Arc<NetworkMonitor>,
    ledger: Option<LedgerRef>,
    /// Changed to get another run soon.
    unfinished: watch::Sender<u64>,
}

impl Measuring {
    fn report(&self, update: NetworkUpdate) {
        let Some(ledger) = &self.ledger else { return };
        let input = match update {
            NetworkUpdate::RoundTrips(list) => LedgerInput::RoundTrips(list),
            NetworkUpdate::Coordinate(coordinate) => LedgerInput::Coordinate(coordinate),
        };
        // The next change makes up for an update that is dropped.
        let _ = ledger.try_send(CoreMessage::Input(input));
    }
}

#[async_trait]
impl Routine for Measuring {
    async fn run(&mut self) -> Result<(), String> {
        // Round trips in a crowd measure the members' queues and not their links.
        let is_crowded = self.monitor.shared_state.is_crowded();
        if !is_crowded {
            self.monitor.sample().into_iter().for_each(|update| self.report(update));
        }
        if is_crowded || self.monitor.core().has_new_links() {
            // A resting actor would spread the first probes over minutes.
            self.unfinished.send_modify(|count| *count += 1);
        }
        Ok(())
    }
}
