//! Model of how long a lease is waited out: one node, discrete time, clocks of unequal rate, and arbitrary
//! message delays and pauses.
//!
//! A lead grants a lease. Later that lead or its successor places the replica elsewhere, once the node's
//! lease has surely ended by the lead's own clock. The node's workload is killed as late as allowed: one
//! margin after the lease ends on the node's clock, which runs as slowly as allowed.

use codeco_placement::rules::lease::{LeadLease, LeaseConfig, NodeLease};
use codeco_protocol::units::{BootTime, Micros};
use stateright::{Model, Property};

/// The correct configuration, in ticks: a duration of four, one tick of drift in that time, and a margin of
/// one.
pub(crate) const CONFIG: LeaseConfig =
    LeaseConfig { duration: Micros(4), drift_ppm: 250_000, margin: Micros(1) };
/// The fewest ticks between two that the node's clock misses.
const TICKS_PER_LAG: u64 = 1_000_000 / CONFIG.drift_ppm;
/// The nonce of the node's first request. Any value would do.
const FIRST_NONCE: u64 = 7;
const REQUESTS_MAX: u64 = 2;
/// The time at which a lead with a successor loses its own lease.
const LEADERSHIP_ENDS: u64 = 4;

/// The lead that waits out the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Waiter {
    /// The lead that granted the lease.
    SameLead,
    /// The next lead, counting from its election.
    Successor,
}

/// A deliberately weakened rule, applied around the real timers. Each must lead to two running copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaseWeakness {
    /// The node counts from the arrival of the grant.
    CountedFromReceipt,
    /// The lead checks its own lease, is paused, and grants without checking again.
    CheckedBeforeTheReply,
    /// The lead grants more than the duration it waits for.
    LongerThanAgreed,
    /// The lead does not record that it answered.
    AnswerNotNoted,
}

/// The lease model. `assumed_config` is the configuration that the waiting lead assumes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leases {
    pub(crate) waiter: Waiter,
    pub(crate) assumed_config: LeaseConfig,
    pub(crate) weakness: Option<LeaseWeakness>,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct LeaseState {
    pub(crate) now: u64,
    /// The lag of the node's clock, and the ticks since it last missed one.
    lag: u64,
    ticks_since_lag: u64,
    node: NodeLease,
    /// Ticks since the lease ended, counted up to the margin.
    overdue: u64,
    requests_sent: u64,
    // Nonces of the requests that the lead has granted.
    granted: Vec<u64>,
    lead: LeadLease,
    /// True if the granting lead has checked its own lease and keeps trusting it (only with a weakened rule).
    checked: bool,
    pub(crate) placed_elsewhere: bool,
}

impl LeaseState {
    fn node_clock(&self) -> BootTime {
        BootTime(self.now - self.lag)
    }

    /// Returns `true` if the workload may still run on the node, assuming that it is killed as late as
    /// allowed.
    pub(crate) fn runs(&self) -> bool {
        // An end of zero means that the node has never had a lease.
        self.node.until() > BootTime(0)
            && (self.node.is_valid(self.node_clock()) || self.overdue < CONFIG.margin.0)
    }
}

/// A transition of the model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaseAction {
    /// A tick passes; the node's clock may miss it.
    Tick {
        missed: bool,
    },
    NodeAsks,
    LeadChecksItsLease,
    LeadGrants {
        nonce: u64,
    },
    GrantArrives {
        nonce: u64,
    },
    PlacedElsewhere,
}

impl Leases {
    pub(crate) const AT_MOST_ONE: &'static str = "at most one copy runs";

    pub(crate) fn initial(&self) -> LeaseState {
        // The time from which the waiting lead counts: the start, or the successor's election.
        let count_from = match self.waiter {
            Waiter::SameLead => 0,
            Waiter::Successor => LEADERSHIP_ENDS,
        };
        LeaseState {
            now: 1,
            lag: 0,
            ticks_since_lag: TICKS_PER_LAG,
            node: NodeLease::new(FIRST_NONCE),
            overdue: CONFIG.margin.0,
            requests_sent: 0,
            granted: Vec::new(),
            lead: LeadLease::assumed(BootTime(count_from)),
            checked: false,
            placed_elsewhere: false,
        }
    }

    fn is_leading(&self, state: &LeaseState) -> bool {
        match self.waiter {
            Waiter::SameLead => !state.placed_elsewhere,
            Waiter::Successor => state.now < LEADERSHIP_ENDS,
        }
    }

    fn may_place(&self, state: &LeaseState) -> bool {
        let waiter_is_lead = self.waiter == Waiter::SameLead || state.now >= LEADERSHIP_ENDS;
        waiter_is_lead && state.lead.is_waited_out(BootTime(state.now), &self.assumed_config)
    }

    /// Returns the last tick of the search.
    fn horizon(&self) -> u64 {
        LEADERSHIP_ENDS + 2 * CONFIG.wait_out().0
    }

    pub(crate) fn step(&self, before: &LeaseState, action: LeaseAction) -> LeaseState {
        let mut state = before.clone();
        match action {
            LeaseAction::Tick { missed } => {
                let was_valid = state.node.is_valid(state.node_clock());
                state.overdue = if was_valid { 0 } else { (state.overdue + 1).min(CONFIG.margin.0) };
                state.now += 1;
                if missed {
                    state.lag += 1;
                    state.ticks_since_lag = 0;
                } else {
                    state.ticks_since_lag = (state.ticks_since_lag + 1).min(TICKS_PER_LAG);
                }
            }
            LeaseAction::NodeAsks => {
                let clock = state.node_clock();
                state.node.start_request(clock);
                state.requests_sent += 1;
            }
            LeaseAction::LeadChecksItsLease => state.checked = true,
            LeaseAction::LeadGrants { nonce } => {
                if self.waiter == Waiter::SameLead && self.weakness != Some(LeaseWeakness::AnswerNotNoted) {
                    state.lead.on_grant_sent(BootTime(state.now));
                }
                state.granted.push(nonce);
                state.granted.sort_unstable();
            }
            LeaseAction::GrantArrives { nonce } => {
                let duration = match self.weakness {
                    Some(LeaseWeakness::LongerThanAgreed) => CONFIG.duration + Micros(2),
                    _ => CONFIG.duration,
                };
                let nonce = match self.weakness {
                    // As if the lease had been requested only now.
                    Some(LeaseWeakness::CountedFromReceipt) => {
                        let clock = state.node_clock();
                        state.node.start_request(clock)
                    }
                    _ => nonce,
                };
                state.node.on_granted(nonce, duration);
            }
            LeaseAction::PlacedElsewhere => state.placed_elsewhere = true,
        }
        state
    }

    /// Describes `actions` with one numbered sentence per step.
    pub(crate) fn describe(&self, actions: Vec<LeaseAction>) -> String {
        let mut state = self.initial();
        let mut text = String::new();
        for (number, action) in (1..).zip(actions) {
            let after = self.step(&state, action);
            let sentence = match action {
                LeaseAction::Tick { missed: false } => format!("time passes: it is {}", after.now),
                LeaseAction::Tick { missed: true } => {
                    format!(
                        "time passes: it is {}, but the node's slow clock shows {}",
                        after.now,
                        after.now - after.lag
                    )
                }
                LeaseAction::NodeAsks => "the node asks for a lease".into(),
                LeaseAction::LeadChecksItsLease => {
                    "the lead sees that its own lease holds, and is paused".into()
                }
                LeaseAction::LeadGrants { nonce } => format!("the lead grants request {nonce}"),
                LeaseAction::GrantArrives { nonce } => {
                    format!(
                        "the grant of request {nonce} arrives; the node's lease ends at {}",
                        after.node.until().0
                    )
                }
                LeaseAction::PlacedElsewhere => {
                    let who = if self.waiter == Waiter::Successor { "the next lead" } else { "the lead" };
                    format!("{who} has waited long enough by its count and has the replica run elsewhere")
                }
            };
            let end = if after.placed_elsewhere && after.runs() { ". Two copies run" } else { "" };
            text += &format!("  {number}. {sentence}{end}.\n");
            state = after;
        }
        text
    }
}

impl Model for Leases {
    type State = LeaseState;
    type Action = LeaseAction;

    fn init_states(&self) -> Vec<LeaseState> {
        vec![self.initial()]
    }

    fn actions(&self, state: &LeaseState, actions: &mut Vec<LeaseAction>) {
        if self.may_place(state) && !state.placed_elsewhere {
            actions.push(LeaseAction::PlacedElsewhere);
        }
        if state.requests_sent < REQUESTS_MAX {
            actions.push(LeaseAction::NodeAsks);
        }
        let paused = self.weakness == Some(LeaseWeakness::CheckedBeforeTheReply);
        if paused && self.is_leading(state) && !state.checked {
            actions.push(LeaseAction::LeadChecksItsLease);
        }
        let thinks_it_leads = if paused { state.checked } else { self.is_leading(state) };
        for nonce in FIRST_NONCE..FIRST_NONCE + state.requests_sent {
            if thinks_it_leads && !state.granted.contains(&nonce) {
                actions.push(LeaseAction::LeadGrants { nonce });
            }
        }
        actions.extend(state.granted.iter().map(|&nonce| LeaseAction::GrantArrives { nonce }));
        if state.now < self.horizon() {
            actions.push(LeaseAction::Tick { missed: false });
            if state.ticks_since_lag >= TICKS_PER_LAG {
                actions.push(LeaseAction::Tick { missed: true });
            }
        }
    }

    fn next_state(&self, before: &LeaseState, action: LeaseAction) -> Option<LeaseState> {
        let after = self.step(before, action);
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(Self::AT_MOST_ONE, |_: &Self, state: &LeaseState| {
                !(state.placed_elsewhere && state.runs())
            }),
            Property::sometimes("runs under a lease", |_, state: &LeaseState| state.runs()),
            Property::sometimes("runs elsewhere after a lease", |_, state: &LeaseState| {
                state.placed_elsewhere && state.node.until() > BootTime(0)
            }),
        ]
    }
}
