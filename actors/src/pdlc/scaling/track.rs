//! The scaler of one service: it gives the core the load, and keeps it from acting on one that is not whole. It uses
//! no clock and no socket.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;
use std::fmt;

use codeco_learning::scaling::{Reason, Scaler, Situation};
use codeco_placement::lead::{Range, ScaleHold};
use codeco_protocol::api::{ScalingFault, ScalingProblem};
use codeco_protocol::scaling::{HistoryName, fingerprint};
use codeco_protocol::units::{BootTime, Micros};

use super::gauge::{Gauge, Load};
use super::memory::{Counts, Memory};
use super::steps::Steps;

/// Number of readings in a row that make a problem known, so that one lost answer raises no condition.
const READINGS_OF_A_PROBLEM: u32 = 2;
/// Number of steps for which a copy that is no longer ready may have load that nobody sees.
const LAPSE_STEPS: u64 = 5;
/// Time after which a replica that is not ready is a problem. It is the default of `progressDeadline`.
const START_MAX: Micros = Micros::from_secs(600);
/// Maximum number of readings that one late reading stands for in a time-lapse.
const READINGS_MISSED_MAX: u64 = 8;

/// The reason for the number of replicas.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Why {
    /// The load has no reading yet, or a part of it has none.
    Unmeasured,
    Rule(Reason),
    /// The load needs more than the cluster holds, and that is less than the manifest allows.
    AbovePart {
        needed: u32,
        part: u32,
        max: u32,
    },
    /// The rule wants fewer, and the lead keeps them.
    Kept(u32, ScaleHold),
    Faulty,
    Starting,
    Woken,
    Connected,
    CannotWake,
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unmeasured => f.write_str("the number is held until the whole load is measured"),
            Self::Rule(reason) => reason.fmt(f),
            Self::AbovePart { needed, part, max } => {
                write!(
                    f,
                    "load needs {needed} replicas, but this cluster's part is {part} of the maximum of {max}"
                )
            }
            Self::Kept(wanted, hold) => write!(f, "the load asks for {wanted}, but {hold}"),
            Self::Faulty => f.write_str("the number is held, because the load is not known in full"),
            Self::Starting => f.write_str("a replica that starts may have a part of the load already"),
            Self::Woken => f.write_str("a channel's connection waits for it"),
            Self::Connected => f.write_str("a channel's connection is still open"),
            Self::CannotWake => f.write_str("no channel could wake it from zero"),
        }
    }
}

/// The state of an awake replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Life {
    /// It was ordered at this time.
    Ordered(BootTime),
    /// It has been unready since this time or longer, so its start is no measure.
    Found(BootTime),
    Ready,
    /// It was ready until this time.
    Lapsed(BootTime),
}

/// The knowledge of the cluster that a decision needs besides the load.
#[derive(Debug, Clone, Default)]
pub(super) struct Surroundings {
    pub(super) unseen_callers: Option<ScalingProblem>,
    /// True if the lead cannot list the service among those at zero.
    pub(super) is_unlisted: bool,
}

/// The numbers of changes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Changes {
    pub(super) up: u64,
    pub(super) down: u64,
    pub(super) wake: u64,
}

/// The scaler of one service.
#[derive(Debug)]
pub(super) struct Track {
    pub(super) name: HistoryName,
    pub(super) steps: Steps,
    pub(super) per_replica: f64,
    pub(super) core: Scaler,
    pub(super) counts: Counts,
    pub(super) gauge: Gauge,
    /// The latest load, in the unit of the signal.
    pub(super) load: Option<f64>,
    pub(super) why: Why,
    /// The problem that users are told of. It keeps its first words, so that gossip stays quiet.
    pub(super) problem: Option<ScalingProblem>,
    pub(super) changes: Changes,
    faulty_readings: u32,
    lives: BTreeMap<u32, Life>,
    last_step: Option<u64>,
}

pub(super) fn situation(range: &Range) -> Situation {
    Situation {
        count: range.count(),
        ready: range.ready(),
        floor: range.floor,
        ceiling: range.ceiling,
        target: f64::from(range.scaling.target_percent) / 100.0,
        mode: range.scaling.mode(),
    }
}

pub(super) fn history_name(range: &Range, steps: Steps) -> HistoryName {
    use codeco_protocol::scaling::Signal;
    let detail = match range.scaling.signal() {
        Some(Signal::Prometheus { query }) => query,
        Some(Signal::Metric { name, .. }) => name,
        _ => "",
    };
    let kind = range.scaling.signal_kind().map_or_default(|kind| kind.to_string());
    let signal = fingerprint(&format!("{} {kind} {detail}", steps.hour_ms));
    HistoryName { app: range.uid, service: range.service.clone(), signal }
}

/// Returns the load of one replica. Without one no load is read, so the number is arbitrary then.
pub(super) fn per_replica(range: &Range) -> f64 {
    range.scaling.per_replica(&range.request).unwrap_or(1.0)
}

impl Track {
    /// Begins with what is remembered. That takes long enough to need its own thread.
    pub(super) fn open(now: BootTime, range: &Range, steps: Steps, memory: Option<Memory>) -> Self {
        let per_replica = per_replica(range);
        let life = |is_ready| if is_ready { Life::Ready } else { Life::Found(now) };
        Self {
            name: history_name(range, steps),
            steps,
            per_replica,
            core: memory.as_ref().map_or_default(|it| it.restore(per_replica, &situation(range))),
            counts: memory.map_or_default(|memory| memory.counts),
            gauge: Gauge::default(),
            load: None,
            why: Why::Unmeasured,
            problem: None,
            changes: Changes::default(),
            faulty_readings: 0,
            lives: range.replicas.iter().map(|replica| (replica.index, life(replica.is_ready))).collect(),
            last_step: None,
        }
    }

    pub(super) fn fits(&self, range: &Range) -> bool {
        self.name == history_name(range, self.steps) && self.per_replica == per_replica(range)
    }

    pub(super) fn memory(&self) -> Memory {
        Memory {
            per_replica: self.per_replica,
            counts: self.counts.clone(),
            history: self.core.history().clone(),
        }
    }

    /// Follows the replicas, and measures their starts.
    pub(super) fn follow(&mut self, now: BootTime, range: &Range) {
        let before = std::mem::take(&mut self.lives);
        for replica in &range.replicas {
            let life = match (before.get(&replica.index).copied(), replica.is_ready) {
                (Some(Life::Ordered(at)), true) => {
                    // A fast time-lapse dates a rise and gives an order only at a reading, and each may be late by it.
                    let coarseness = 2 * (self.steps.per_reading() - 1);
                    let start = now.since(at) + self.steps.span(coarseness);
                    self.core.note_start(start.as_f64() / self.steps.span(1).as_f64());
                    Life::Ready
                }
                (_, true) => Life::Ready,
                (Some(Life::Ready), false) => Life::Lapsed(now),
                // The wait for room has no usual length.
                (Some(Life::Ordered(at)), false) if replica.lacks_room => Life::Found(at),
                (Some(life), false) => life,
                (None, false) => Life::Ordered(now),
            };
            self.lives.insert(replica.index, life);
        }
    }

    /// Returns the number of replicas that the service is to have.
    pub(super) fn decide(
        &mut self,
        now: BootTime,
        step: u64,
        range: &Range,
        load: Load,
        surroundings: Surroundings,
    ) -> u32 {
        let situation = situation(range);
        let is_blind = surroundings.unseen_callers.is_some();
        let doubt = surroundings.unseen_callers.or_else(|| self.lapse(now, range));
        let is_whole = load.is_whole && doubt.is_none();
        let seen = load.amount.map(|amount| amount / self.per_replica);
        // A part of the load is enough to add replicas, and never to remove one.
        let usable = seen.filter(|seen| is_whole || *seen > f64::from(situation.count) * situation.target);
        // A real minute that was missed is unknown, but in a time-lapse one reading spans several steps.
        let spanned = (self.steps.per_reading() - 1) * READINGS_MISSED_MAX;
        let first =
            self.last_step.replace(step).map_or(step, |last| last + 1).max(step.saturating_sub(spanned));
        for earlier in first..step {
            self.core.step(earlier, usable, &situation);
        }
        let verdict = self.core.step(step, usable, &situation);
        let disbelief = (usable.is_some() && verdict.reason.is_signal_fault())
            .then(|| ScalingFault::SignalAbsurd.because("the load is beyond belief"));
        let fault = load.problem.or(doubt).or(disbelief);

        let held = match self.why {
            Why::Woken if situation.ready == 0 => Why::Woken,
            _ if fault.is_some() => Why::Faulty,
            _ => Why::Unmeasured,
        };
        let mut wanted = verdict.count;
        self.why = match verdict.reason {
            _ if usable.is_none() => held,
            Reason::Ceiling { needed } if range.ceiling < range.scaling.max => {
                Why::AbovePart { needed, part: range.ceiling, max: range.scaling.max }
            }
            reason => Why::Rule(reason),
        };
        for (applies, least, why) in [
            (!is_whole, situation.count.min(situation.ceiling), held),
            (self.has_starting_copy(now, range), situation.count.min(situation.ceiling), Why::Starting),
            (load.has_connections, 1, Why::Connected),
            (is_blind || surroundings.is_unlisted, 1, Why::CannotWake),
        ] {
            if applies && wanted < least {
                wanted = least;
                self.why = why;
            }
        }
        self.load = load.amount;
        self.note_problem(fault.or_else(|| self.shortage(now, range)));
        self.counts.note(step, situation.count);
        wanted
    }

    /// Returns the number to order from the lead after a decision for `wanted`, unless that would change nothing. An
    /// order above the range asks the home for spares, and the next one within it ends that.
    pub(super) fn order(&self, range: &Range, wanted: u32) -> Option<u32> {
        let order = match self.why {
            Why::AbovePart { needed, .. } if !range.is_per_cluster => needed,
            _ => wanted,
        };
        (order != range.count() || range.asks_for_spares).then_some(order)
    }

    /// Returns `true` while an ordered copy starts. It may serve before it is ready, and the others then look idle.
    fn has_starting_copy(&self, now: BootTime, range: &Range) -> bool {
        let is_recent = |life: &Life| matches!(life, Life::Ordered(at) if now.since(*at) < START_MAX);
        range.replicas.iter().any(|it| it.copy.is_some() && self.lives.get(&it.index).is_some_and(is_recent))
    }

    /// Returns the problem of a copy that has just ceased to be ready, as an overloaded one does.
    fn lapse(&self, now: BootTime, range: &Range) -> Option<ScalingProblem> {
        let is_recent =
            |life: &Life| matches!(life, Life::Lapsed(at) if now.since(*at) < self.steps.span(LAPSE_STEPS));
        let (index, _) = self.lives.iter().find(|(_, life)| is_recent(life))?;
        // A query does not depend on the copies.
        (range.scaling.signal_kind()? != codeco_protocol::api::SignalKind::Prometheus).then(|| {
            ScalingFault::SignalPartial.because(format!("{}-{index} is no longer ready", range.service))
        })
    }

    fn shortage(&self, now: BootTime, range: &Range) -> Option<ScalingProblem> {
        let advice = format!("see `codeco explain app/{}`", range.app);
        if let Some(replica) = range.replicas.iter().find(|replica| replica.lacks_room) {
            let message = format!("no node has capacity for {}-{}; {advice}", range.service, replica.index);
            return Some(ScalingFault::NoRoom.because(message));
        }
        let is_late = |life: &Life| match life {
            Life::Ordered(at) | Life::Found(at) | Life::Lapsed(at) => now.since(*at) >= START_MAX,
            Life::Ready => false,
        };
        let (index, _) = self.lives.iter().find(|(_, life)| is_late(life))?;
        let message = format!("{}-{index} has not been ready for 10 min; {advice}", range.service);
        Some(ScalingFault::ReplicaNotReady.because(message))
    }

    fn note_problem(&mut self, problem: Option<ScalingProblem>) {
        self.faulty_readings = if problem.is_some() { self.faulty_readings.saturating_add(1) } else { 0 };
        let problem = problem.filter(|_| self.faulty_readings >= READINGS_OF_A_PROBLEM);
        if problem.as_ref().map(|it| it.reason) != self.problem.as_ref().map(|it| it.reason) {
            self.problem = problem;
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_placement::lead::AwakeReplica;
    use codeco_protocol::api::{Autoscale, SignalKind};
    use codeco_protocol::ids::AppUid;
    use codeco_protocol::scaling::Scaling;

    use super::*;

    const STEPS: Steps = Steps { hour_ms: 3_600_000 };

    /// A service of 0 to 20 replicas that serve 10 connections each, and a lead that obeys its scaler.
    struct Bench {
        range: Range,
        track: Track,
        step: u64,
    }

    impl Bench {
        fn new(count: u32) -> Self {
            let autoscale = Autoscale {
                min: Some(0),
                max: 20,
                signal: Some(SignalKind::Connections),
                per_replica: Some("10".to_owned()),
                ..Autoscale::default()
            };
            let range = Range {
                uid: AppUid(1),
                namespace: "shop".parse().unwrap(),
                app: "till".parse().unwrap(),
                service: "web".parse().unwrap(),
                scaling: Scaling::of(&autoscale).unwrap(),
                is_per_cluster: false,
                request: Default::default(),
                floor: 0,
                ceiling: 20,
                asks_for_spares: false,
                replicas: (0..count).map(|index| replica(index, true)).collect(),
            };
            Self { track: Track::open(BootTime(0), &range, STEPS, None), range, step: 0 }
        }

        fn now(&self) -> BootTime {
            BootTime(0) + STEPS.span(self.step)
        }

        fn run(&mut self, steps: u64, load: &Load, surroundings: &Surroundings) -> u32 {
            for _ in 0..steps {
                self.step += 1;
                self.track.follow(self.now(), &self.range);
                let wanted =
                    self.track.decide(self.now(), self.step, &self.range, load.clone(), surroundings.clone());
                if wanted != self.range.count() {
                    self.range.replicas = (0..wanted).map(|index| replica(index, true)).collect();
                }
            }
            self.range.count()
        }

        fn plainly(&mut self, steps: u64, load: &Load) -> u32 {
            self.run(steps, load, &Surroundings::default())
        }

        fn fault(&self) -> Option<ScalingFault> {
            self.track.problem.as_ref().map(|problem| problem.reason)
        }
    }

    fn replica(index: u32, is_ready: bool) -> AwakeReplica {
        AwakeReplica { index, copy: None, is_ready, lacks_room: false }
    }

    #[test]
    fn load_above_the_part_of_a_cluster_is_told_as_such_and_asks_for_spares() {
        let mut bench = Bench::new(2);
        bench.range.ceiling = 2;
        assert_eq!(bench.plainly(5, &Load::whole(31.0)), 2);
        let why = "load needs 4 replicas, but this cluster's part is 2 of the maximum of 20";
        assert_eq!(
            (bench.track.why.to_string().as_str(), bench.track.order(&bench.range, 2)),
            (why, Some(4))
        );

        assert_eq!(bench.plainly(60, &Load::whole(15.0)), 2);
        assert_eq!(bench.track.order(&bench.range, 2), None);
        bench.range.asks_for_spares = true;
        assert_eq!(bench.track.order(&bench.range, 2), Some(2), "the leader must stop asking");

        bench.range.ceiling = 20;
        bench.range.asks_for_spares = false;
        assert_eq!(bench.plainly(10, &Load::whole(200.0)), 20);
        assert!(bench.track.why.to_string().ends_with("above the maximum"), "{}", bench.track.why);
        assert_eq!(bench.track.order(&bench.range, 20), None);
    }

    #[test]
    fn part_of_the_load_adds_replicas_and_removes_none() {
        let part =
            |amount| Load { amount: Some(amount), ..Load::unknown(ScalingFault::SignalPartial.because("")) };
        let mut bench = Bench::new(5);
        assert_eq!((bench.plainly(1, &part(1.0)), bench.fault()), (5, None), "one gap raises nothing");
        assert_eq!((bench.plainly(60, &part(1.0)), bench.fault()), (5, Some(ScalingFault::SignalPartial)));
        assert_eq!(bench.plainly(3, &part(79.0)), 10);
        assert_eq!((bench.plainly(60, &Load::whole(7.0)), bench.fault()), (1, None));
    }

    #[test]
    fn service_reaches_zero_only_without_connections_and_without_unseen_callers() {
        let mut bench = Bench::new(3);
        let blind = Surroundings {
            unseen_callers: Some(ScalingFault::CallersUnseen.because("")),
            is_unlisted: false,
        };
        assert_eq!(
            (bench.run(60, &Load::whole(0.0), &blind), bench.fault()),
            (3, Some(ScalingFault::CallersUnseen))
        );
        assert_eq!(bench.plainly(60, &Load { has_connections: true, ..Load::whole(0.0) }), 1);
        assert_eq!(bench.plainly(60, &Load::whole(0.0)), 0);
        assert_eq!(bench.run(1, &Load::whole(0.0), &blind), 1, "such callers cannot wake it");
    }

    #[test]
    fn copies_that_fail_their_probes_do_not_make_the_load_look_low() {
        let mut bench = Bench::new(4);
        bench.plainly(10, &Load::whole(32.0));
        bench.range.replicas[1..].iter_mut().for_each(|replica| replica.is_ready = false);
        assert_eq!(bench.plainly(LAPSE_STEPS, &Load::whole(8.0)), 4);
        assert_eq!(bench.fault(), Some(ScalingFault::SignalPartial));
        assert_eq!(bench.track.core.history().load_at(bench.step), None);
    }

    #[test]
    fn start_is_measured_from_the_order_unless_the_replica_waited_for_room() {
        let mut bench = Bench::new(1);
        let mut follow = |step: u64, added: AwakeReplica| {
            bench.range.replicas = vec![replica(0, true), added];
            bench.track.follow(BootTime(0) + STEPS.span(step), &bench.range);
            bench.track.core.start_steps()
        };
        follow(0, replica(1, false));
        follow(1, AwakeReplica { lacks_room: true, ..replica(1, false) });
        assert_eq!(follow(50, replica(1, true)), None);
        follow(60, replica(2, false));
        assert_eq!(follow(64, replica(2, true)).map(f64::round), Some(4.0));
    }
}
