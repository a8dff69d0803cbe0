//! A node's learner. The product's cores measure the copies, learn their weeks and steer their promises. Now and
//! then the ledger also gets an input that no learner would give. Times are in microseconds.

use std::collections::BTreeMap;

use codeco_learning::usage::{Book, NodeLearner, Pace, Room, StewardOutput, Trimming};
use codeco_placement::ledger::{CopyNeed, Ledger, LedgerInput, RuntimeFact};
use codeco_protocol::api::AdmitBy;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::Rejection;
use codeco_protocol::token::Token;
use codeco_protocol::units::{Bytes, Micros, MilliCpu};
use codeco_protocol::usage::{Hour, MIB, Reading, Use};

use super::beliefs::Belief;
use super::oracle::check_eviction;
use super::truth::Truth;
use super::{HOUR_MS, Learning, Moment, PERIOD};
use crate::engine::invariant::Violation;
use crate::engine::runtime::{Process, Runtime};
use crate::generator::{Dice, Drawn, Sight};

const PACE: Pace = Pace { hour_ms: HOUR_MS };
/// Time after which a ledger is told again whether it may trim and which copies have outgrown it.
const REPEAT_AFTER: u64 = 3_000_000;

/// An agent that runs.
#[derive(Clone, Copy)]
pub(crate) struct Agent<'a> {
    pub(crate) ledger: &'a Ledger,
    /// Sequence number of its life.
    pub(crate) life: u64,
}

/// The way in which a node takes part in learning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// It has no learner, like a node of 0.2.0.
    Old,
    Watchful,
    /// It may trim at some times and not at others.
    Fickle,
}

/// A step that the steward or a whim asks for.
enum Wish {
    Tell(LedgerInput),
    Evict(ReplicaId, Token),
}

/// The learning of one node.
#[derive(Debug)]
pub(super) struct LearningNode {
    kind: Kind,
    trimming: Trimming,
    /// The life of the agent that `learner` and `room` belong to.
    life: Option<u64>,
    learner: NodeLearner,
    room: Room,
    pub(super) book: Book,
    repeat_at: u64,
    /// The counter of CPU time of each process.
    cpu_times: BTreeMap<u64, Micros>,
    /// The processes that are being evicted, each with the time of its end.
    evicted: BTreeMap<u64, u64>,
}

fn empty_book() -> Book {
    Book::new(HOUR_MS, Book::AGENT_PROFILES_MAX)
}

impl Learning {
    /// Takes one look at a node's copies. Returns the inputs for its ledger.
    pub(crate) fn tend(
        &mut self,
        host: usize,
        agent: Option<Agent<'_>>,
        runtime: &mut Runtime,
        moment: Moment,
        drawn: &mut Drawn,
    ) -> Result<Vec<LedgerInput>, Violation> {
        let Self { rng, truth, nodes, .. } = self;
        let node = nodes.entry(host).or_insert_with(|| LearningNode::draw(rng));
        let mut inputs = node.end_evicted(runtime, moment.now);
        let Some(agent) = agent.filter(|_| node.kind != Kind::Old) else { return Ok(inputs) };
        node.keep_ledger_informed(agent, moment, rng, &mut inputs);
        node.room.update(agent.ledger);
        node.take_profiles(truth, moment, rng);
        let readings = node.read(runtime, truth, moment);
        // The book has room for thousands of services.
        let _ = node.learner.measure(moment.wall, &node.room, &readings, &mut node.book);
        let mut outputs = Vec::new();
        node.learner.steer(moment.clock, moment.wall, &node.room, &node.book, node.trimming, &mut outputs);
        let whim = if moment.is_eventful { draw_whim(runtime, truth, rng) } else { None };
        let wishes = outputs.into_iter().filter_map(|output| match output {
            StewardOutput::Resize(need) => Some(Wish::Tell(LedgerInput::Resize(need))),
            StewardOutput::Outgrown(copies) => Some(Wish::Tell(LedgerInput::Outgrown(copies))),
            StewardOutput::Evict { replica, token, .. } => {
                drawn.count_sight(Sight::EvictedBySteward);
                Some(Wish::Evict(replica, token))
            }
            StewardOutput::Note(..) => None,
        });
        for wish in wishes.chain(whim) {
            match wish {
                Wish::Tell(input) => inputs.push(input),
                Wish::Evict(replica, token) => {
                    inputs.extend(node.evict(runtime, replica, token, moment.now + rng.u64(..1_500_000))?);
                }
            }
        }
        Ok(inputs)
    }
}

/// Seldom lets a copy grow, evicts one that has consented, or gives the ledger any amount for any copy.
fn draw_whim(runtime: &Runtime, truth: &mut Truth, rng: &mut fastrand::Rng) -> Option<Wish> {
    if !rng.chance(6) {
        return None;
    }
    let copies: Vec<_> = runtime.processes().collect();
    let copy = &rng.choice(copies)?.workload;
    let amount = Use {
        cpu: MilliCpu(rng.pick(&[0, 10, 150, 700, u64::MAX])),
        memory: Bytes(rng.pick(&[0, 64 * MIB, 500 * MIB, 4_000 * MIB, u64::MAX])),
    };
    let need = CopyNeed { replica: copy.replica.clone(), token: copy.token, amount };
    match rng.u8(..10) {
        0..=2 => Some(Wish::Tell(LedgerInput::Resize(need))),
        3..=5 => Some(Wish::Tell(LedgerInput::Outgrown(vec![need]))),
        6 => (copy.spec.admission().memory == AdmitBy::Use).then_some(Wish::Evict(need.replica, need.token)),
        _ => {
            truth.upset(copy, rng);
            None
        }
    }
}

impl LearningNode {
    fn draw(rng: &mut fastrand::Rng) -> Self {
        Self {
            kind: rng.pick(&[Kind::Old, Kind::Fickle, Kind::Watchful, Kind::Watchful, Kind::Watchful]),
            trimming: Trimming::Allowed,
            life: None,
            learner: NodeLearner::new(PACE),
            room: Room::default(),
            book: empty_book(),
            repeat_at: 0,
            cpu_times: BTreeMap::new(),
            evicted: BTreeMap::new(),
        }
    }

    /// Restarts the learner with its agent, and tells the ledger what it does not journal.
    fn keep_ledger_informed(
        &mut self,
        agent: Agent<'_>,
        moment: Moment,
        rng: &mut fastrand::Rng,
        inputs: &mut Vec<LedgerInput>,
    ) {
        if self.life.replace(agent.life) != Some(agent.life) {
            self.learner = NodeLearner::new(PACE);
            self.room = Room::default();
            self.repeat_at = 0;
            if rng.bool() {
                self.book = empty_book();
            }
        }
        if moment.now < self.repeat_at {
            return;
        }
        self.repeat_at = moment.now + REPEAT_AFTER;
        if self.kind == Kind::Fickle && moment.is_eventful {
            self.trimming = rng.pick(&[Trimming::Allowed, Trimming::Undone]);
        }
        inputs.push(LedgerInput::MayTrim(self.trimming == Trimming::Allowed));
        inputs.push(LedgerInput::Outgrown(self.learner.outgrown().to_vec()));
    }

    /// Now and then joins a profile from elsewhere to one that is not whole, as the answer of a lead would be.
    fn take_profiles(&mut self, truth: &Truth, moment: Moment, rng: &mut fastrand::Rng) {
        let staying = self.room.copies.values().filter(|copy| !copy.is_stopping);
        for copy in staying.filter(|copy| copy.admission.allows_trimming()) {
            if !rng.chance(5) || self.book.is_whole(&copy.key, moment.wall) {
                continue;
            }
            let course = truth.courses.get(&copy.key);
            if let Some(profile) = course.and_then(|course| Belief::draw(rng).invent(course, moment.wall)) {
                // The book refuses one from the future.
                let _ = self.book.join(&copy.key, &profile, moment.wall);
            }
        }
    }

    fn read(
        &mut self,
        runtime: &Runtime,
        truth: &mut Truth,
        moment: Moment,
    ) -> Vec<(ReplicaId, Token, Reading)> {
        let mut readings = Vec::new();
        for process in runtime.processes().filter(|process| process.runs()) {
            let copy = &process.workload;
            let used = truth.measure(copy, Hour::at(moment.wall, HOUR_MS));
            let cpu_time = self.cpu_times.entry(process.id).or_default();
            cpu_time.0 += used.cpu.0 * PERIOD / 1_000;
            let reading = Reading {
                at: moment.clock,
                cpu_time: *cpu_time,
                working_set: used.memory,
                ..Reading::default()
            };
            readings.push((copy.replica.clone(), copy.token, reading));
        }
        readings
    }

    /// Begins to end a copy, and returns the report about that. One that has ended or is ending is left alone.
    fn evict(
        &mut self,
        runtime: &mut Runtime,
        replica: ReplicaId,
        token: Token,
        ends_at: u64,
    ) -> Result<Option<LedgerInput>, Violation> {
        let is_meant = |it: &&Process| it.workload.replica == replica && it.workload.token == token;
        let Some(process) = runtime.processes().find(is_meant).filter(|it| it.runs() && !it.stopping) else {
            return Ok(None);
        };
        check_eviction(&process.workload)?;
        self.evicted.insert(process.id, ends_at);
        runtime.stop(&replica, token);
        Ok(Some(LedgerInput::Runtime { replica, token, fact: RuntimeFact::Leaving }))
    }

    /// Removes the evicted processes whose time has come, and returns the reports about them.
    fn end_evicted(&mut self, runtime: &mut Runtime, now: u64) -> Vec<LedgerInput> {
        let mut reports = Vec::new();
        for (id, _) in self.evicted.extract_if(.., |_, ends_at| *ends_at <= now) {
            let Some(copy) = runtime.by_id(id).map(|process| &process.workload) else { continue };
            let replica = copy.replica.clone();
            let token = copy.token;
            runtime.remove(&replica, token);
            let fact = RuntimeFact::Rejected(Rejection::Other("it was evicted for its use of memory".into()));
            reports.push(LedgerInput::Runtime { replica, token, fact });
        }
        reports
    }
}
