//! Model of leader election: three voters, of which two run for election. The third is a witness that only
//! votes and stores.
//!
//! Each lead first installs its records on the voters as a snapshot, and then appends one record of its own.
//! `Micros` counts ticks here.
//!
//! A message may arrive at any later time, any number of times, or never. Voters restart, and one may lose
//! its disk. Time is discrete and short. Clock drift is checked in [`crate::lease`], and one-at-a-time
//! changes of the electorate are checked next to that rule.

use std::collections::BTreeSet;

use codeco_placement::election::electorate::{Electorate, Voter, VoterRole};
use codeco_placement::election::quorum::QuorumTracker;
use codeco_placement::election::voter::{Position, VoterState};
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::ids::{Incarnation, MemberId};
use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros};
use stateright::{Model, Property};

const LEASE: LeaseConfig = LeaseConfig { duration: Micros(2), drift_ppm: 0, margin: Micros(0) };
const VOTERS: [usize; 3] = [0, 1, 2];
const CANDIDATES: [usize; 2] = [0, 1];

/// The bounds of the search.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ElectionBounds {
    // The number of ticks.
    pub(crate) horizon: u64,
    pub(crate) renewals: u8,
    pub(crate) restarts: u8,
    pub(crate) disk_loss: bool,
    /// True if a lead may end its term and free its voters.
    pub(crate) resignation: bool,
}

/// A deliberately weakened rule, applied around the real ones. Each must violate a property.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ElectionWeakness {
    /// A voter that restarts votes at once.
    NoSitOut,
    /// A candidate counts its lease from the arrival of the vote.
    CountedFromReceipt,
    /// A voter does not compare the candidate's records with its own.
    RecordsNotCompared,
    /// A voter that lost its disk still counts as the voter it was.
    LostDiskStillVotes,
    /// A lead frees its voters before it has ended its term.
    ActsAfterResigning,
}

/// The election model.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Elections {
    pub(crate) bounds: ElectionBounds,
    pub(crate) weakness: Option<ElectionWeakness>,
}

/// A message between voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum VoterMessage {
    Ask { to: usize, term: Term, nonce: u64, last: Position },
    Granted { from: usize, term: Term, nonce: u64 },
    Put { to: usize, position: Position, records: u8 },
    Stored { from: usize, position: Position },
    Resigned { to: usize, term: Term },
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Agent {
    // The production voter rule.
    voter_state: VoterState,
    /// One bit for the record of each term.
    records: u8,
    /// The records that this agent installed as a snapshot when it became the lead.
    snapshot: u8,
    leadership: Option<QuorumTracker>,
    // Number of lease renewals in the current leadership.
    renewals: u8,
    // True if the agent lost its disk, and so is no longer a voter.
    is_excluded: bool,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct ElectionState {
    now: u64,
    agents: [Agent; 3],
    messages: BTreeSet<VoterMessage>,
    restarts: u8,
    disk_lost: bool,
    /// The committed records: all those that have had effects.
    committed: u8,
}

/// A transition of the model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ElectionAction {
    Tick,
    RunsForElection(usize),
    Renews(usize),
    Installs(usize),
    Appends(usize),
    Restarts(usize),
    Resigns(usize),
    LosesDisk(usize),
    Arrives(VoterMessage),
}

fn voter(index: usize) -> Voter {
    Voter { member: MemberId(index as u128 + 1), incarnation: Incarnation(1) }
}

fn owner(term: Term) -> usize {
    usize::try_from(term.owner.0 - 1).unwrap_or_else(|_| panic!("members of the model are small"))
}

/// Returns the bit that stands for the record of `term`.
fn bit(term: Term) -> u8 {
    // Each term number has two bits, one for each candidate.
    1 << ((term.number - 1) * 2 + owner(term) as u64)
}

fn electorate() -> Electorate {
    Electorate::of_one(voter(0))
        .with(voter(1), VoterRole::Member)
        .and_then(|two| two.with(voter(2), VoterRole::Witness))
        .unwrap_or_else(|error| panic!("{error}"))
}

impl ElectionState {
    fn clock(&self) -> BootTime {
        BootTime(self.now)
    }

    /// Returns `true` if the agent holds a lease from a quorum.
    fn has_lease(&self, index: usize) -> bool {
        self.agents[index].leadership.as_ref().is_some_and(|quorum| self.clock() < quorum.lease_until())
    }

    fn may_act(&self, index: usize) -> bool {
        self.agents[index].leadership.as_ref().is_some_and(|quorum| quorum.may_act(self.clock()))
    }

    /// The agent votes for itself if it can, and asks the other voters.
    fn request_votes(&mut self, index: usize) {
        let now = self.clock();
        let agent = &mut self.agents[index];
        let last = agent.voter_state.last();
        let Some(quorum) = &mut agent.leadership else { return };
        let term = quorum.term();
        if agent.voter_state.grant(now, term, last, &LEASE).is_ok() {
            let nonce = quorum.start_request(now, voter(index));
            quorum.on_granted(voter(index), nonce, LEASE.duration);
        }
        for to in VOTERS.into_iter().filter(|to| *to != index) {
            let nonce = quorum.start_request(now, voter(to));
            self.messages.insert(VoterMessage::Ask { to, term, nonce, last });
        }
    }

    /// The lead stores `records` itself and sends them to the other voters.
    fn replicate(&mut self, index: usize, position: Position, records: u8) {
        let agent = &mut self.agents[index];
        if agent.voter_state.accept(position).is_err() {
            return;
        }
        agent.records = records;
        if let Some(quorum) = &mut agent.leadership {
            quorum.on_stored(voter(index), position);
        }
        for to in VOTERS.into_iter().filter(|to| *to != index) {
            self.messages.insert(VoterMessage::Put { to, position, records });
        }
    }
}

impl Elections {
    pub(crate) const ONE_LEAD: &'static str = "at most one lead has a lease";
    pub(crate) const NOTHING_LOST: &'static str = "a lead knows every committed record";

    fn deliver(&self, state: &mut ElectionState, message: VoterMessage) {
        let now = state.clock();
        match message {
            VoterMessage::Ask { to, term, nonce, last } => {
                let ballot = &mut state.agents[to].voter_state;
                let last = match self.weakness {
                    Some(ElectionWeakness::RecordsNotCompared) => last.max(ballot.last()),
                    _ => last,
                };
                if ballot.grant(now, term, last, &LEASE).is_ok() {
                    state.messages.insert(VoterMessage::Granted { from: to, term, nonce });
                }
            }
            VoterMessage::Granted { from, term, nonce } => {
                let Some(quorum) = &mut state.agents[owner(term)].leadership else { return };
                if quorum.term() == term {
                    let nonce = match self.weakness {
                        // As if the vote had been requested only now.
                        Some(ElectionWeakness::CountedFromReceipt) => quorum.start_request(now, voter(from)),
                        _ => nonce,
                    };
                    quorum.on_granted(voter(from), nonce, LEASE.duration);
                }
            }
            VoterMessage::Resigned { to, term } => {
                state.agents[to].voter_state.on_resigned(now, term);
            }
            VoterMessage::Put { to, position, records } => {
                let agent = &mut state.agents[to];
                let before = agent.voter_state.last();
                if let Ok(last) = agent.voter_state.accept(position) {
                    if last > before {
                        agent.records = records;
                    }
                    state.messages.insert(VoterMessage::Stored { from: to, position: last });
                }
            }
            VoterMessage::Stored { from, position } => {
                let agent = &mut state.agents[owner(position.term)];
                let Some(quorum) = &mut agent.leadership else { return };
                quorum.on_stored(voter(from), position);
                if quorum.term() == position.term && quorum.may_act(now) {
                    // Sequence 0 is the snapshot; anything later includes the term's own record.
                    state.committed |= match quorum.committed() {
                        Some(0) => agent.snapshot,
                        Some(_) => agent.snapshot | bit(position.term),
                        None => 0,
                    };
                }
            }
        }
    }

    fn step(&self, before: &ElectionState, action: ElectionAction) -> ElectionState {
        let mut state = before.clone();
        let now = state.clock();
        match action {
            ElectionAction::Tick => state.now += 1,
            ElectionAction::RunsForElection(index) => {
                let term = state.agents[index].voter_state.promised().next_for(voter(index).member);
                // The nonces differ for each term and for each life, so that an old answer matches no new
                // request.
                let life = u64::from(state.restarts) + u64::from(state.disk_lost);
                let nonce = term.number * 100 + life * 10;
                state.agents[index].leadership = Some(QuorumTracker::new(term, electorate(), nonce));
                state.agents[index].renewals = 0;
                state.request_votes(index);
            }
            ElectionAction::Renews(index) => {
                state.agents[index].renewals += 1;
                state.request_votes(index);
            }
            ElectionAction::Installs(index) => {
                let records = state.agents[index].records;
                state.agents[index].snapshot = records;
                let term = state.agents[index].voter_state.promised();
                state.replicate(index, Position { term, sequence: 0 }, records);
            }
            ElectionAction::Appends(index) => {
                let Some(position) = state.agents[index].leadership.as_mut().map(QuorumTracker::append)
                else {
                    return state;
                };
                let records = state.agents[index].records | bit(position.term);
                state.replicate(index, position, records);
            }
            ElectionAction::Resigns(index) => {
                let agent = &mut state.agents[index];
                let Some(term) = agent.leadership.as_ref().map(QuorumTracker::term) else { return state };
                if self.weakness != Some(ElectionWeakness::ActsAfterResigning) {
                    agent.leadership = None;
                }
                agent.voter_state.release(voter(index).member);
                let others = VOTERS.into_iter().filter(|to| *to != index);
                state.messages.extend(others.map(|to| VoterMessage::Resigned { to, term }));
            }
            ElectionAction::Restarts(index) => {
                state.restarts += 1;
                let agent = &mut state.agents[index];
                agent.leadership = None;
                let clock = match self.weakness {
                    // As if it had restarted a lease ago.
                    Some(ElectionWeakness::NoSitOut) => BootTime(now.0.saturating_sub(LEASE.wait_out().0)),
                    _ => now,
                };
                agent.voter_state = VoterState::recovered(
                    agent.voter_state.promised(),
                    agent.voter_state.last(),
                    clock,
                    &LEASE,
                );
            }
            ElectionAction::LosesDisk(index) => {
                state.disk_lost = true;
                let agent = &mut state.agents[index];
                agent.leadership = None;
                agent.records = 0;
                agent.voter_state = VoterState::admitted();
                // The new incarnation is a different voter, and does not vote until it is admitted.
                agent.is_excluded = self.weakness != Some(ElectionWeakness::LostDiskStillVotes);
            }
            ElectionAction::Arrives(message) => self.deliver(&mut state, message),
        }
        state
    }

    /// Formats a counterexample as numbered actions.
    pub(crate) fn format_path(&self, path: stateright::Path<ElectionState, ElectionAction>) -> String {
        (1..).zip(path.into_actions()).map(|(number, action)| format!("  {number}. {action:?}\n")).collect()
    }
}

impl Model for Elections {
    type State = ElectionState;
    type Action = ElectionAction;

    fn init_states(&self) -> Vec<ElectionState> {
        let agent = Agent {
            voter_state: VoterState::admitted(),
            records: 0,
            snapshot: 0,
            leadership: None,
            renewals: 0,
            is_excluded: false,
        };
        vec![ElectionState {
            now: 1,
            agents: [agent.clone(), agent.clone(), agent],
            messages: BTreeSet::new(),
            restarts: 0,
            disk_lost: false,
            committed: 0,
        }]
    }

    fn actions(&self, state: &ElectionState, actions: &mut Vec<ElectionAction>) {
        for index in CANDIDATES {
            let agent = &state.agents[index];
            let next = agent.voter_state.promised().next_for(voter(index).member);
            // The search covers only the term numbers 1 and 2.
            let may_run =
                agent.voter_state.would_grant(state.clock(), next, agent.voter_state.last()).is_ok()
                    && next.number <= 2;
            // By symmetry, the first term always belongs to candidate 0.
            let in_turn = next.number == 2 || index == 0;
            if !agent.is_excluded && !state.has_lease(index) && may_run && in_turn {
                actions.push(ElectionAction::RunsForElection(index));
            }
            if let Some(quorum) = &agent.leadership {
                if agent.renewals < self.bounds.renewals && quorum.term() == agent.voter_state.promised() {
                    actions.push(ElectionAction::Renews(index));
                }
                if state.has_lease(index) && agent.voter_state.last().term != quorum.term() {
                    actions.push(ElectionAction::Installs(index));
                }
                // Only the end of the first term can lead to another within the search.
                if self.bounds.resignation && state.may_act(index) && quorum.term().number == 1 {
                    actions.push(ElectionAction::Resigns(index));
                }
                let appended = agent.records & bit(quorum.term()) != 0;
                if state.may_act(index) && !appended {
                    actions.push(ElectionAction::Appends(index));
                }
            }
        }
        for index in VOTERS {
            let agent = &state.agents[index];
            if !agent.is_excluded && state.restarts < self.bounds.restarts {
                actions.push(ElectionAction::Restarts(index));
            }
            if self.bounds.disk_loss && !state.disk_lost {
                actions.push(ElectionAction::LosesDisk(index));
            }
        }
        for message in &state.messages {
            let to = match message {
                VoterMessage::Ask { to, .. }
                | VoterMessage::Put { to, .. }
                | VoterMessage::Resigned { to, .. } => *to,
                VoterMessage::Granted { term, .. } => owner(*term),
                VoterMessage::Stored { position, .. } => owner(position.term),
            };
            if !state.agents[to].is_excluded {
                actions.push(ElectionAction::Arrives(*message));
            }
        }
        if state.now < self.bounds.horizon {
            actions.push(ElectionAction::Tick);
        }
    }

    fn next_state(&self, before: &ElectionState, action: ElectionAction) -> Option<ElectionState> {
        let after = self.step(before, action);
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(Self::ONE_LEAD, |_: &Self, state: &ElectionState| {
                CANDIDATES.into_iter().filter(|index| state.has_lease(*index)).count() <= 1
            }),
            Property::always(Self::NOTHING_LOST, |_, state: &ElectionState| {
                CANDIDATES
                    .into_iter()
                    .filter(|index| state.may_act(*index))
                    .all(|index| state.agents[index].records & state.committed == state.committed)
            }),
            // Bit 0 is the record of the first term.
            Property::sometimes(
                "a second lead acts on what the first committed",
                |_, state: &ElectionState| state.may_act(1) && state.committed & 1 != 0,
            ),
        ]
    }
}
