//! Model of how long a cluster may be silent before its home gives a replica away. It has discrete time,
//! clocks of unequal rate, arbitrary message delays, and a lead that dies and is succeeded.
//!
//! The lead renews the lease of the replica's node for as long as its contact with the home is valid. A
//! successor may do so only after the home has answered the successor itself. The last lease of a dead lead
//! runs to its end.

use codeco_placement::rules::contact::{ClusterContact, ContactMargins, HomeContact};
use codeco_protocol::units::{BootTime, Micros};
use stateright::{Checker, HasDiscoveries, Model, Property};

/// The silence that the application allows, in ticks. `Micros` counts ticks in this model.
const LIMIT: Micros = Micros(3);
/// The length of a node's lease, in ticks.
const LEASE: u64 = 2;
/// A slow clock misses one tick in four.
const MARGINS: ContactMargins = ContactMargins { drift_ppm: 250_000, margin: Micros(1) };
/// The fewest ticks between two that a slow clock misses.
const TICKS_PER_LAG: u64 = 4;
/// The extra time that the home waits: a node's lease, plus one tick of drift, plus one tick until the lead
/// acts.
const ALLOWANCE: Micros = Micros(LEASE + 1 + 1);
/// Maximum number of contact requests that the leads send.
const REQUESTS_MAX: u64 = 2;

/// Ticks searched in everyday test runs: enough for a lead to die, another to follow, and the home to give
/// the replica away.
const SHORT: u64 = 11;
/// Ticks searched in the full tier, the slower set of tests.
const LONG: u64 = 13;

/// A deliberately weakened rule, applied around the real timers. Each must lead to two running copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Weakness {
    /// The cluster counts from the arrival of the answer.
    CountedFromReceipt,
    /// The home waits only for the limit, without the allowance.
    AllowanceForgotten,
    /// A new lead assumes that the home has just answered.
    SuccessorAssumes,
    /// An answer does not report that the mandate was given away.
    LossNotReported,
}

#[derive(Debug, Clone, Copy)]
struct Contacts {
    weakness: Option<Weakness>,
    // Number of ticks to search.
    horizon: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct State {
    now: u64,
    /// The lag of the cluster's clocks, and the ticks since they last missed one.
    lag: u64,
    since_lag: u64,
    contact: ClusterContact,
    // Number of leads so far.
    leads: u64,
    lead_alive: bool,
    requests_sent: u64,
    /// Answered requests: the nonce, and whether the replica had been given away by then.
    answers: Vec<(u64, bool)>,
    // True once the cluster has learnt that the replica was given away.
    knows_given_away: bool,
    /// The end of the node's lease, by its own clock.
    lease_end: u64,
    home: HomeContact,
    given_away: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Tick { missed: bool },
    LeadAsks,
    HomeAnswers { nonce: u64 },
    AnswerArrives { nonce: u64 },
    LeadDies,
    SuccessorElected,
    HomeGivesAway,
}

impl State {
    /// Returns the cluster's clock. The home's clock is `now`.
    fn clock(&self) -> u64 {
        self.now - self.lag
    }

    fn runs(&self) -> bool {
        self.clock() < self.lease_end
    }

    /// The lead extends the node's lease, or stops the replica.
    fn lead_acts(&mut self) {
        if !self.lead_alive {
            return;
        }
        let allowed = self.contact.until(LIMIT).is_some_and(|until| BootTime(self.clock()) < until);
        self.lease_end = if allowed && !self.knows_given_away {
            self.clock() + LEASE
        } else {
            self.lease_end.min(self.clock())
        };
    }
}

impl Model for Contacts {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            now: 1,
            lag: 0,
            since_lag: TICKS_PER_LAG,
            contact: ClusterContact::default(),
            leads: 1,
            lead_alive: true,
            requests_sent: 0,
            answers: Vec::new(),
            knows_given_away: false,
            lease_end: 0,
            home: HomeContact::assumed(BootTime(1), ALLOWANCE),
            given_away: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.lead_alive && state.requests_sent < REQUESTS_MAX {
            actions.push(Action::LeadAsks);
        }
        actions.extend((0..state.requests_sent).map(|nonce| Action::HomeAnswers { nonce }));
        actions.extend(state.answers.iter().map(|(nonce, _)| Action::AnswerArrives { nonce: *nonce }));
        if state.lead_alive {
            actions.push(Action::LeadDies);
        } else if state.leads < 2 {
            actions.push(Action::SuccessorElected);
        }
        let give_away_at = match self.weakness {
            Some(Weakness::AllowanceForgotten) => state.home.silent_at(LIMIT),
            _ => state.home.ended_at(LIMIT, Micros(0), MARGINS),
        };
        if !state.given_away && state.now >= give_away_at.0 {
            actions.push(Action::HomeGivesAway);
        }
        if state.now < self.horizon {
            actions.push(Action::Tick { missed: false });
            if state.since_lag >= TICKS_PER_LAG {
                actions.push(Action::Tick { missed: true });
            }
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut s = before.clone();
        match action {
            Action::Tick { missed } => {
                s.now += 1;
                s.lag += u64::from(missed);
                s.since_lag = if missed { 0 } else { s.since_lag + 1 };
                s.lead_acts();
            }
            Action::LeadAsks => {
                s.contact.try_request(BootTime(s.clock()), s.requests_sent, Micros(0));
                s.requests_sent += 1;
            }
            Action::HomeAnswers { nonce } => {
                if s.answers.iter().any(|(answered, _)| *answered == nonce) {
                    return None;
                }
                s.home.on_answer_sent(BootTime(s.now), ALLOWANCE);
                let reports_loss = s.given_away && self.weakness != Some(Weakness::LossNotReported);
                s.answers.push((nonce, reports_loss));
            }
            Action::AnswerArrives { nonce } => {
                let reports_loss =
                    s.answers.iter().any(|(answered, reports_loss)| *answered == nonce && *reports_loss);
                // The weakened rule replaces the contact with one whose request was sent just now.
                if self.weakness == Some(Weakness::CountedFromReceipt) {
                    let now = BootTime(s.clock());
                    let mut counted = ClusterContact::default();
                    counted.try_request(now, nonce, Micros(0));
                    if s.contact.on_answer(nonce) {
                        counted.on_answer(nonce);
                        s.contact = counted;
                    }
                    s.knows_given_away |= reports_loss;
                } else if s.contact.on_answer(nonce) {
                    s.knows_given_away |= reports_loss;
                }
                s.lead_acts();
            }
            Action::LeadDies => s.lead_alive = false,
            Action::SuccessorElected => {
                s.lead_alive = true;
                s.leads += 1;
                s.contact = ClusterContact::default();
                if self.weakness == Some(Weakness::SuccessorAssumes) {
                    // Fake an answered request; 99 is an unused nonce.
                    s.contact.try_request(BootTime(s.clock()), 99, Micros(0));
                    s.contact.on_answer(99);
                }
                s.lead_acts();
            }
            Action::HomeGivesAway => s.given_away = true,
        }
        (s != *before).then_some(s)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("at most one copy runs", |_: &Self, s: &State| !(s.given_away && s.runs())),
            Property::sometimes("runs", |_, s: &State| s.runs()),
            Property::sometimes("given away after it ran", |_, s: &State| s.given_away && s.lease_end > 0),
            Property::sometimes("runs under a second lead", |_, s: &State| s.leads == 2 && s.runs()),
        ]
    }
}

fn search_exhaustively(horizon: u64) {
    let checker = Contacts { weakness: None, horizon }
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    println!("unweakened silence rules, {horizon} ticks: {} states", checker.unique_state_count());
    if let Some(path) = checker.discovery("at most one copy runs") {
        panic!("two copies run: {:#?}", path.into_actions());
    }
    let reached = checker.discoveries();
    for property in ["runs", "given away after it ran", "runs under a second lead"] {
        assert!(reached.contains_key(property), "{property}");
    }
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_cluster_stops_a_replica_before_its_home_gives_it_away() {
    search_exhaustively(SHORT);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn cluster_stops_a_replica_in_time_over_a_longer_horizon() {
    search_exhaustively(LONG);
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn each_weakened_silence_rule_gives_two_copies() {
    for weakness in [
        Weakness::CountedFromReceipt,
        Weakness::AllowanceForgotten,
        Weakness::SuccessorAssumes,
        Weakness::LossNotReported,
    ] {
        let model = Contacts { weakness: Some(weakness), horizon: SHORT };
        let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        let path = checker.discovery("at most one copy runs");
        let path =
            path.unwrap_or_else(|| panic!("{weakness:?}: no double in {}", checker.unique_state_count()));
        println!("{weakness:?}: two copies\n{:#?}", path.into_actions());
    }
}
