//! Load forecasting (PDLC) on a node: measures the node's load and records it in steps of fixed length. On
//! the lead, it also makes and evaluates forecasts. The forecast peaks go to the lead as advice, which
//! expires.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::{Cadence, Member, Routine, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy, subtree};
use codeco_learning::evaluator::{Entrance, EvaluatorNote, ForecastEvaluator, Learning, NodeLoadSummary};
use codeco_learning::history::{FINE_PER_STEP, History, LoadSample, SlotWrite, thousandths};
use codeco_learning::usage::Pace;
use codeco_placement::election::elector::ElectorInput;
use codeco_placement::ranking::advice::Advice;
use codeco_protocol::api::EventType;
use codeco_protocol::gossip::{Fact, FactKey, LoadFact, ModelFact};
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_protocol::units::{Micros, WallTime};

use super::federation::{self, FederationConfig};
use super::models::{Shelf, Version};
use super::sampler::Sampler;
use super::scaling::{self, ScaledNode, ScalingConfig};
use super::store::HistoryFile;
use super::{MeasuredNode, usage};
use crate::acm::home::HomeRef;
use crate::swm::{ElectorRef, ElectorStatus, Swm};

/// A wall clock that has moved by more than this against the boot clock counts as set.
const CLOCK_DRIFT_MAX_MS: u64 = 1_000;
/// Minimum interval between polls.
const POLL_MIN: Duration = Duration::from_millis(20);
/// Maximum interval between polls of the other nodes' load summaries.
const POLL_MAX: Duration = Duration::from_secs(5);
/// Validity of advice, in poll intervals.
const ADVICE_POLLS: u64 = 4;
/// Minimum validity of advice, so that a busy machine is not mistaken for a dead forecaster.
const ADVICE_MIN: Micros = Micros::from_secs(3);

/// The settings of PDLC on a node.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// The node's cluster.
    pub cluster: ClusterName,
    /// The use that is made of forecasts.
    pub learning: Learning,
    /// Length of one step of the load history, in milliseconds.
    pub load_step_ms: u32,
    /// Length of an hour in usage profiles, in milliseconds.
    pub usage_hour_ms: u32,
    /// A file from which the load is read in place of measuring it.
    pub load_replay: Option<PathBuf>,
    /// The surroundings of its scalers.
    pub scaling: ScalingConfig,
    /// The settings of federated learning, if the node takes part in it while it leads.
    pub federation: Option<FederationConfig>,
}

/// Returns the subtree `pdlc` of a node: `load` measures the machine, `forecasts` advises while this node is the
/// lead, `usage` learns what the copies use, and `scaling` follows the load of services.
#[must_use]
pub fn node_subtree(
    config: &NodeConfig,
    member: &Arc<Member>,
    swm: &Swm,
    home: &HomeRef,
    node: (Arc<dyn MeasuredNode>, Arc<dyn ScaledNode>),
) -> ChildSpec {
    let (scaling, node) = scaling::node_subtree(&config.scaling, config.usage_hour_ms, member, swm, node);
    let pace = Pace { hour_ms: config.usage_hour_ms };
    let usage = usage::node_subtree(config.learning, pace, member, swm, home, node);
    // Without learning, `forecasts` only publishes that it is off.
    let load = (config.learning != Learning::Off).then(|| load_child(config.clone(), Arc::clone(member)));
    let federation =
        config.federation.as_ref().map(|it| federation::node_subtree(it, config.load_step_ms, member));
    subtree(
        "pdlc",
        load.into_iter()
            .chain([forecasts_child(config.clone(), Arc::clone(member), swm), usage, scaling])
            .chain(federation)
            .collect(),
    )
}

struct LoadRecorder {
    member: Arc<Member>,
    sampler: Sampler,
    history: History,
    file: Option<HistoryFile>,
    /// Samples of the step `unsaved_step` that are not in the file. Saving each would wear flash memory.
    unsaved: Vec<SlotWrite>,
    unsaved_step: u64,
    // The number of the latest step in the last published summary.
    published_step: u64,
}

impl LoadRecorder {
    fn new(config: &NodeConfig, member: Arc<Member>) -> Self {
        let path = member.state.join("load-history");
        let (file, history) = match HistoryFile::open(&path, config.load_step_ms) {
            Ok((file, history)) => (Some(file), history),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "the load history is kept in memory only");
                (None, History::new(config.load_step_ms))
            }
        };
        Self {
            member,
            sampler: Sampler::new(config.load_replay.clone()),
            history,
            file,
            unsaved: Vec::new(),
            unsaved_step: 0,
            published_step: 0,
        }
    }

    /// Takes a sample. Returns the load summary if it has changed since it was last published.
    fn sample(&mut self, now: WallTime) -> Option<LoadFact> {
        let measured = self.sampler.sample(self.history.step_of(now));
        if let Some((cpu, memory)) = measured.and_then(|(c, m)| Some((thousandths(c)?, thousandths(m)?))) {
            let (promised_cpu, promised_memory) = reserved_shares(&self.member).unwrap_or_default();
            let sample = LoadSample { cpu, memory, promised_cpu, promised_memory };
            self.unsaved.extend(self.history.add(now, sample));
            let step = self.history.step_of(now);
            let is_due = std::mem::replace(&mut self.unsaved_step, step) != step;
            let writes = if is_due { std::mem::take(&mut self.unsaved) } else { Vec::new() };
            if let Some(file) = &self.file
                && let Err(error) = file.write(&writes)
            {
                tracing::warn!(%error, "the load history is no longer saved to disk");
                self.file = None;
            }
        }
        let fact = self.history.summary(now).filter(|fact| fact.newest != self.published_step)?;
        self.published_step = fact.newest;
        Some(fact)
    }
}

/// Returns the promised shares of this node's CPU and memory, in thousandths.
fn reserved_shares(member: &Member) -> Option<(u16, u16)> {
    let node = member.fact().node?;
    let share = |capacity: f64, free: f64| thousandths((capacity - free) / capacity);
    let cpu = share(node.capacity.cpu.as_f64(), node.free.cpu.as_f64())?;
    Some((cpu, share(node.capacity.memory.as_f64(), node.free.memory.as_f64())?))
}

#[async_trait]
impl Routine for LoadRecorder {
    async fn run(&mut self) -> Result<(), String> {
        // Blocking is acceptable: reads of /proc and writes to the page cache are short.
        if let Some(fact) = self.sample(wall_now()) {
            self.member.shared_state.publish_sample(&FactKey::Load, Fact::Load(Box::new(fact)));
        }
        Ok(())
    }
}

fn load_child(config: NodeConfig, member: Arc<Member>) -> ChildSpec {
    // `FINE_PER_STEP` is the number of samples in one step.
    let period = Duration::from_millis(u64::from(config.load_step_ms) / FINE_PER_STEP).max(POLL_MIN);
    let make = move || LoadRecorder::new(&config, Arc::clone(&member));
    routine_child("load", Policy::default(), Cadence::Every(period), make)
}

/// Returns the interval between two looks at the nodes' load summaries.
pub(super) fn poll_period(step_ms: u32) -> Duration {
    (Duration::from_millis(step_ms.into()) / 4).clamp(POLL_MIN, POLL_MAX)
}

fn forecasts_child(config: NodeConfig, member: Arc<Member>, swm: &Swm) -> ChildSpec {
    let period = poll_period(config.load_step_ms);
    if config.learning != Learning::Off {
        Shelf::of(&member).open(&member, config.load_step_ms);
    }
    let elector = swm.elector.clone();
    let elector_status = swm.watcher.elector_status();
    routine_child("forecasts", Policy::default(), Cadence::Every(period), move || Forecasts {
        evaluator: ForecastEvaluator::new(
            config.learning,
            config.cluster.clone(),
            config.load_step_ms,
            wall_now(),
        ),
        shelf: Shelf::of(&member),
        model: None,
        refused_version: 0,
        validity_us: (Micros::from(period).0 * ADVICE_POLLS).max(ADVICE_MIN.0),
        told_booted: None,
        member: Arc::clone(&member),
        elector: elector.clone(),
        elector_status: Arc::clone(&elector_status),
    })
}

/// Fetches the newest model and, while this node is the lead, sends advice to the elector, which runs the lead.
struct Forecasts {
    member: Arc<Member>,
    elector: ElectorRef,
    elector_status: Arc<ElectorStatus>,
    evaluator: ForecastEvaluator,
    shelf: Arc<Shelf>,
    /// The model that the evaluator has been told of.
    model: Option<Arc<Version>>,
    /// The last version of a hub whose refusal has raised an event.
    refused_version: u64,
    validity_us: u64,
    /// The wall-clock time of boot, as the elector was last told it.
    told_booted: Option<WallTime>,
}

impl Forecasts {
    /// Tells the evaluator of a new model on the shelf.
    fn follow_shelf(&mut self) {
        let Some(current) = self.shelf.current() else { return };
        if self.model.as_ref().is_none_or(|known| !Arc::ptr_eq(known, &current)) {
            let entrance = if current.card.restores.is_some() { Entrance::Order } else { Entrance::Trial };
            self.evaluator.expect_model(current.card.version, entrance);
            self.model = Some(current);
        }
    }

    /// Tells the elector of a node that does not lead that the clock was set, so that it is right at an election.
    /// Other readings would only wake it.
    fn tell_clock_if_set(&mut self) {
        let wall = wall_now();
        let booted = WallTime(wall.0.saturating_sub(boot_now().0 / 1_000));
        let was_set = self.told_booted.is_none_or(|told| told.0.abs_diff(booted.0) > CLOCK_DRIFT_MAX_MS);
        if was_set && self.elector.try_send(CoreMessage::Input(ElectorInput::Clock(wall))).is_ok() {
            self.told_booted = Some(booted);
        }
    }
}

#[async_trait]
impl Routine for Forecasts {
    async fn run(&mut self) -> Result<(), String> {
        // Blocking is acceptable: a new model is rare, and its files are small.
        let taken = self.shelf.take_from_hubs(&self.member);
        if self.elector_status.leading_term().is_some() {
            if let Err((version, why)) = taken
                && std::mem::replace(&mut self.refused_version, version) != version
            {
                record_event(
                    &self.member,
                    EvaluatorNote::Refused,
                    format!("model {version} is refused: {why}"),
                );
            }
            self.follow_shelf();
            let model = self.model.as_ref().map(|model| &model.fact);
            let advice = advise(&mut self.evaluator, model, &self.member, self.validity_us);
            // A restarting elector decides without advice until the next poll.
            let _ = self.elector.try_send(CoreMessage::Input(ElectorInput::Advice(advice)));
            let _ = self.elector.try_send(CoreMessage::Input(ElectorInput::Clock(wall_now())));
            self.told_booted = None;
        } else {
            self.tell_clock_if_set();
            // Another node is the lead and publishes this cluster's gate: the verdict on whether to use the
            // model.
            self.member.shared_state.publish_measurement(&FactKey::Gate, None);
        }
        Ok(())
    }
}

/// Feeds the nodes' loads to the evaluator, publishes its verdict on the forecasts, and returns advice for the
/// lead.
fn advise(
    evaluator: &mut ForecastEvaluator,
    model: Option<&ModelFact>,
    member: &Member,
    validity_us: u64,
) -> Advice {
    let now = wall_now();
    let loads = summaries(member);
    let observed: Vec<NodeLoadSummary<'_>> =
        loads.iter().map(|(node, name, fact)| NodeLoadSummary { node: *node, name, fact }).collect();
    for (kind, message) in evaluator.observe(now, &observed, model) {
        record_event(member, kind, message);
    }
    // The gate is the published verdict on whether forecasts count.
    member.shared_state.publish_fact(&FactKey::Gate, Fact::Gate(Box::new(evaluator.fact())));
    let peaks = evaluator.peaks(now);
    Advice {
        model: evaluator.label(),
        active: peaks.is_some(),
        peaks: peaks.unwrap_or_default(),
        until: boot_now() + Micros(validity_us),
    }
}

/// Collects the load summaries that the nodes of this cluster have published, including this node's. Each
/// comes with the node's id and name.
pub(super) fn summaries(member: &Member) -> Vec<(MemberId, String, LoadFact)> {
    let shared_state = &member.shared_state;
    let mut loads: Vec<_> = shared_state.with_views(|views| {
        let in_cluster = views.iter().filter(|view| view.identity.cluster() == shared_state.own.cluster());
        in_cluster
            .filter_map(|view| {
                let name = view.member().map_or_else(|| view.identity.to_string(), |fact| fact.name.clone());
                Some((view.identity.id, name, view.load()?.clone()))
            })
            .collect()
    });
    if let Some(Fact::Load(fact)) = shared_state.own_fact(&FactKey::Load) {
        loads.push((shared_state.own.id, member.name.clone(), *fact));
    }
    loads
}

fn record_event(member: &Member, kind: EvaluatorNote, message: String) {
    let (kind, reason) = match kind {
        EvaluatorNote::Active => (EventType::Normal, "ModelActive"),
        EvaluatorNote::RolledBack => (EventType::Warning, "ModelRolledBack"),
        EvaluatorNote::BaselinesActive => (EventType::Normal, "ForecastsActive"),
        EvaluatorNote::BaselinesPaused => (EventType::Warning, "ForecastsPaused"),
        EvaluatorNote::Refused => (EventType::Warning, "ModelRefused"),
        EvaluatorNote::InvalidSummary => (EventType::Warning, "SummaryRefused"),
    };
    let object = member.shared_state.own.cluster().map_or_else(String::new, ToString::to_string);
    member.events.record(NewEvent { kind, reason, object_kind: "Cluster", object, message });
}
