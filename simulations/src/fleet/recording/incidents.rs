//! The faults and orders of a run, each with the machines that it has really hit and the time for which it lasted.
//!
//! An act draws its targets while it is executed. So they are found by comparing the machines before and after it.

use std::collections::{BTreeSet, VecDeque};

use codeco_protocol::units::MilliCpu;
use serde::Serialize;

use super::wording;
use super::wording::Telling;
use crate::fleet::acts::seconds;
use crate::fleet::scenario::{Act, FaultKind};
use crate::fleet::world::{Event, World};
use crate::places::Scene;

/// Number of incidents kept. The latest stay, because they explain a violation.
const INCIDENTS_MAX: usize = 500;

/// The kind of harm, which decides the look of an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Harm {
    /// Processes or machines are down.
    Down,
    /// Packets do not pass.
    Cut,
    /// Something still works, but badly.
    Impaired,
    /// None: a user or an operator acts.
    Order,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "camelCase", tag = "kind", content = "atS")]
pub(super) enum End {
    /// It takes no time.
    Moment,
    /// It ends at this time, in seconds.
    At(f64),
    /// It has not ended.
    Open,
}

/// The relation of an incident to earlier ones of its kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Topic {
    /// A rate of packet loss, which replaces the one before.
    Loss,
    /// A cluster that is declared lost. It joins those declared at the same time, which may be hundreds.
    Declaration,
    Other,
}

#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Incident {
    at_s: f64,
    end: End,
    harm: Harm,
    words: String,
    /// The clusters that it hits.
    pub(super) clusters: BTreeSet<usize>,
    hits_hub: bool,
    is_fleet_wide: bool,
    /// The machines whose start ends it.
    #[serde(skip)]
    awaited: BTreeSet<usize>,
    #[serde(skip)]
    topic: Topic,
}

/// A cut of the network.
#[derive(Debug)]
pub(super) struct Cut {
    pub(super) from: Vec<usize>,
    pub(super) to: Vec<usize>,
    pub(super) until: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Incidents {
    kept: VecDeque<Incident>,
    pub(super) faults: u64,
    pub(super) left_out: u64,
    /// The machines that have crashed in this step.
    crashed: Vec<usize>,
    /// The first cut of this step. A second one is its way back.
    cut: Option<Cut>,
    has_begun: bool,
}

/// All that an act can do to a machine, but for cuts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Condition {
    life: u64,
    boot: u64,
    pub(super) has_ledger: bool,
    pub(super) has_elector: bool,
    has_home: bool,
    pub(super) is_lead: bool,
    paused_until: u64,
    slow_until: u64,
    echo_until: u64,
    disk_full_until: u64,
    disk_slow_until: u64,
    tears_next_write: bool,
    inflates_capacity: bool,
    foreign: MilliCpu,
    clock_error_ms: Option<i64>,
}

/// The event that is being handled.
#[derive(Debug)]
pub(super) enum Step {
    /// An act, with the condition of each machine and the rate of loss before it.
    Act {
        act: Act,
        before: Vec<Condition>,
        loss: u32,
    },
    /// A random request of a user or an operator.
    Request,
    FaultsEnd,
    Other,
}

/// The effect of an act.
pub(super) struct Effect<'a> {
    /// The machines whose condition has changed.
    pub(super) hit: &'a [usize],
    pub(super) before: &'a [Condition],
    pub(super) cut: Option<&'a Cut>,
}

impl Incidents {
    pub(crate) fn on_crash(&mut self, host: usize) {
        self.crashed.push(host);
    }

    pub(crate) fn on_cut(&mut self, from: &[usize], to: &[usize], until: u64) {
        self.cut.get_or_insert_with(|| Cut { from: from.to_vec(), to: to.to_vec(), until });
    }

    pub(crate) fn on_start(&mut self, host: usize, now: u64) {
        for incident in &mut self.kept {
            if incident.awaited.remove(&host) && incident.awaited.is_empty() {
                incident.end = End::At(seconds(now));
            }
        }
    }

    fn add(&mut self, incident: Incident) {
        self.faults += u64::from(incident.harm != Harm::Order);
        if incident.topic == Topic::Loss {
            self.end_early(incident.at_s, |earlier| earlier.topic == Topic::Loss);
        }
        if let Some(last) = self.kept.back_mut()
            && (last.topic, incident.topic) == (Topic::Declaration, Topic::Declaration)
            && last.at_s == incident.at_s
        {
            last.clusters.extend(incident.clusters);
            if last.clusters.len() > 1 {
                last.words = wording::of_declarations(last.clusters.len());
            }
            return;
        }
        self.kept.push_back(incident);
        if self.kept.len() > INCIDENTS_MAX {
            self.kept.pop_front();
            self.left_out += 1;
        }
    }

    fn end_early(&mut self, now_s: f64, is_ended: fn(&Incident) -> bool) {
        for incident in self.kept.iter_mut().filter(|incident| is_ended(incident)) {
            incident.end = match incident.end {
                End::Moment => End::Moment,
                End::At(planned_s) => End::At(planned_s.min(now_s)),
                End::Open => End::At(now_s),
            };
        }
    }

    pub(super) fn finish(self, end_s: f64) -> Vec<Incident> {
        let mut incidents = Vec::from(self.kept);
        for incident in &mut incidents {
            if matches!(incident.end, End::At(planned_s) if planned_s > end_s) {
                incident.end = End::Open;
            }
        }
        incidents
    }
}

impl Condition {
    /// Returns the time until which a fault of this kind has impaired the machine.
    pub(super) fn until(&self, kind: FaultKind) -> u64 {
        match kind {
            FaultKind::Pause => self.paused_until,
            FaultKind::Overload => self.slow_until,
            FaultKind::Echo => self.echo_until,
            FaultKind::DiskFull => self.disk_full_until,
            _ => self.disk_slow_until,
        }
    }
}

impl World {
    pub(super) fn condition(&self, host: usize) -> Condition {
        let machine = &self.machines[host];
        let process = machine.process.as_deref();
        let elector = process.and_then(|process| process.elector.as_ref());
        Condition {
            life: machine.life,
            boot: machine.boot,
            has_ledger: process.is_some_and(|process| process.ledger.is_some()),
            has_elector: elector.is_some(),
            has_home: process.is_some_and(|process| process.home.is_some()),
            is_lead: elector.is_some_and(|elector| elector.is_in_charge(self.clock(host))),
            paused_until: machine.paused_until,
            slow_until: machine.slow_until,
            echo_until: machine.echo.0,
            disk_full_until: machine.disk.full_until,
            disk_slow_until: machine.disk.slow_until,
            tears_next_write: machine.disk.tear_next_write,
            inflates_capacity: machine.node.as_ref().is_some_and(|node| node.inflates_capacity),
            foreign: machine.node.as_ref().map_or(MilliCpu(0), |node| node.foreign.cpu),
            clock_error_ms: self.shared.setup.clock_errors_ms.get(&host).copied(),
        }
    }

    fn with_incidents(&mut self, work: impl FnOnce(&Self, &mut Incidents)) {
        let Some(mut recorder) = self.recorder.take() else { return };
        work(self, &mut recorder.incidents);
        self.recorder = Some(recorder);
    }

    pub(super) fn begin_step(&mut self, event: &Event) -> Step {
        self.with_incidents(|world, incidents| {
            if !std::mem::replace(&mut incidents.has_begun, true) {
                for telling in wording::of_network(world) {
                    incidents.add(Incident { at_s: 0.0, ..world.incident(telling) });
                }
            }
            // Only operators act between two events.
            world.tell_crashes(incidents, wording::DURING_AN_ORDER);
        });
        match event {
            Event::Act(act) if matches!(**act, Act::User { .. } | Act::NewApp { .. }) => Step::Request,
            Event::Act(act) => {
                let before = (0..self.machines.len()).map(|host| self.condition(host)).collect();
                Step::Act { act: (**act).clone(), before, loss: self.net.loss }
            }
            Event::FaultsEnd => Step::FaultsEnd,
            _ => Step::Other,
        }
    }

    pub(super) fn end_step(&mut self, step: Step) {
        self.with_incidents(|world, incidents| {
            let cut = incidents.cut.take();
            match step {
                Step::Act { act, before, loss } => {
                    let hit: Vec<usize> =
                        (0..before.len()).filter(|host| world.condition(*host) != before[*host]).collect();
                    let effect = Effect { hit: &hit, before: &before, cut: cut.as_ref() };
                    let new_loss = (world.net.loss != loss).then(|| wording::of_loss(world));
                    if let Some(telling) = new_loss.or_else(|| wording::of_act(world, &act, &effect)) {
                        if telling.harm == Harm::Down {
                            incidents.crashed.clear();
                        }
                        incidents.add(world.incident(telling));
                    }
                }
                Step::Request => world.tell_crashes(incidents, wording::DURING_AN_ORDER),
                // Machines that are down take a while to start.
                Step::FaultsEnd => incidents.end_early(seconds(world.now), |it| it.harm != Harm::Down),
                Step::Other => {}
            }
            world.tell_crashes(incidents, wording::AMID_A_STEP);
        });
    }

    /// Adds an incident for the crashes that no fault accounts for.
    fn tell_crashes(&self, incidents: &mut Incidents, circumstance: &str) {
        if !incidents.crashed.is_empty() {
            let hosts = std::mem::take(&mut incidents.crashed);
            incidents.add(self.incident(wording::of_crash(self, hosts, circumstance)));
        }
    }

    fn incident(&self, Telling { harm, end, words, hosts, topic }: Telling) -> Incident {
        let machines = || hosts.iter().map(|host| &self.machines[*host]);
        let down =
            hosts.iter().copied().filter(|host| harm == Harm::Down && self.machines[*host].process.is_none());
        Incident {
            at_s: seconds(self.now),
            end,
            harm,
            words,
            clusters: machines().filter_map(crate::fleet::machine::Machine::cluster).collect(),
            hits_hub: machines().any(|machine| machine.node.is_none()),
            is_fleet_wide: hosts.is_empty(),
            awaited: down.collect(),
            topic,
        }
    }
}
