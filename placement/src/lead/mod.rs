//! The lead: the one member that makes placement decisions inside its cluster.
//!
//! Contract for the shell: as with the ledger, feed inputs through [`Lead::handle`] and carry out the outputs
//! in order. Recover with [`Lead::recover`], then feed [`LeadInput::TakeOffice`]: a lead that restarts is a
//! new lead, with a new term.
//!
//! The lead's `send` only queues a message. The elector ([`super::election::elector`]) holds back the lead's
//! outputs until a majority of the voters has stored every [`LeadOutput::Journal`] before them.

mod adoption;
mod answers;
mod brake;
mod cause;
mod cold;
mod constraints;
mod contact;
mod foreseen;
mod forget;
mod handover;
mod in_force;
mod io;
mod jobs;
mod links;
mod mandates;
mod marks;
mod members;
mod names;
mod offers;
mod placing;
mod preempt;
mod record;
mod replace;
mod rooms;
mod state;
mod survey;
mod transfer;
mod twins;
mod unmet;
mod unplaceable;
mod usual;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{MemberId, NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{Term, Token};
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::advice::Advice;
use super::attempt::Stage;
use super::brake::{Brake, Pace};
use super::contact::ClusterContact;
use super::lease::LeadLease;
use super::takeover::Takeover;

pub use brake::{BrakeError, BrakeState};
use cause::Cause;
pub use constraints::power_of;
pub(crate) use constraints::{has_labels, takes};
pub use forget::ForgetError;
pub use io::{LeadConfig, LeadInput, LeadNote, LeadOutput};
pub use preempt::Preemption;
pub use record::LeadRecord;
pub(crate) use replace::is_available;
use state::HandedBack;
pub use state::{Mandate, Member, Placed};
pub use transfer::{TRANSFERS_MAX, Transfer, TransferError};

/// Maximum number of mandates in a cluster.
pub const MANDATES_MAX: usize = 65_536;
/// Default limit on moves per second. Half of them may come in a burst, so a lost node's five hundred
/// replicas are placed in one step.
pub const MOVES_PER_SECOND: u64 = 1_000;
/// Number of handed-back mandates above which the history is pruned, if necessary by starting a new term.
pub const HISTORY_MAX: usize = 16_384;
/// Maximum number of nodes in a cluster.
pub const NODES_MAX: usize = 4_096;

/// The state machine that places a cluster's replicas on its nodes.
#[derive(Debug, Clone, PartialEq)]
pub struct Lead {
    config: LeadConfig,
    term: Term,
    in_office: bool,
    ready: bool,
    own_lease: BootTime,
    takeover: Takeover,
    members: BTreeMap<NodeId, Member>,
    mandates: mandates::Mandates,
    /// Mandates that were handed back, kept to recognise late offers and late copies. The key includes the
    /// home, so that another member cannot affect its entries.
    handed_back: BTreeMap<(ReplicaId, MemberId), HandedBack>,
    /// Owed copies: those left on lost nodes or being replaced. Each must still be stopped or adopted again.
    owed: BTreeMap<NodeId, BTreeMap<ReplicaId, Token>>,
    /// The last term in which each node was waited out. A new lead does not know the copies of a node that is
    /// silent from the start, so this is all it can record. Without it, the next lead could mistake a dead
    /// copy for the current one.
    waited_out: BTreeMap<NodeId, Term>,
    brake: Brake,
    /// Rate limit for moving replicas off lost nodes.
    moves: Pace,
    transfers: transfer::Transfers,
    unmet: unmet::Unmet,
    made_room: preempt::MadeRoom,
    foreseen: foreseen::Foreseen,
    /// Nodes that the brake ignores until they report again: missing for long, or declared gone by an
    /// operator.
    counted_out: BTreeSet<NodeId>,
    attempts: u64,
    /// The current timeout for reservations.
    patience: Micros,
    /// Contact state for the homes of replicas that have a `lost_after` limit.
    contacts: BTreeMap<MemberId, ClusterContact>,
    next_nonce: u64,
    office_since: BootTime,
    /// Sequence number of this process's next report to a home.
    said: u64,
    advice: Advice,
    /// True if the last input did more than renew a lease, so `reconcile` must run.
    stirred: bool,
    /// The time of the last `reconcile` pass.
    looked_at: BootTime,
    /// The earliest time at which a member's lease can be waited out.
    loses_at: BootTime,
    longest_lease: marks::LongestLease,
    /// End of the leases that earlier leads may have granted.
    inherited_leases_end: BootTime,
    /// The next round of reminders to homes: its time, and the mandates to skip.
    reminders: (BootTime, usize),
}

impl Lead {
    /// Restores a lead from its journal. It makes no decisions until [`LeadInput::TakeOffice`].
    #[must_use]
    pub fn recover(config: LeadConfig, records: &[LeadRecord]) -> Self {
        let mut lead = Self {
            patience: config.answer_within,
            config,
            term: Term::default(),
            in_office: false,
            ready: false,
            own_lease: BootTime(0),
            takeover: Takeover::default(),
            said: 0,
            members: BTreeMap::new(),
            mandates: mandates::Mandates::default(),
            handed_back: BTreeMap::new(),
            owed: BTreeMap::new(),
            waited_out: BTreeMap::new(),
            brake: Brake::default(),
            moves: Pace::default(),
            transfers: transfer::Transfers::default(),
            unmet: unmet::Unmet::default(),
            made_room: preempt::MadeRoom::default(),
            foreseen: foreseen::Foreseen::default(),
            counted_out: BTreeSet::new(),
            attempts: 0,
            advice: Advice::default(),
            contacts: BTreeMap::new(),
            next_nonce: 0,
            office_since: BootTime(0),
            stirred: true,
            looked_at: BootTime(0),
            loses_at: BootTime(0),
            longest_lease: marks::LongestLease::default(),
            inherited_leases_end: BootTime(0),
            reminders: (BootTime(0), 0),
        };
        for record in records {
            lead.replay(record);
        }
        lead
    }

    /// Feeds one input. Outputs are appended to `out`.
    pub fn handle(&mut self, now: BootTime, input: LeadInput, out: &mut Vec<LeadOutput>) {
        self.handle_all(now, vec![input], out);
    }

    /// Feeds a batch of inputs, then makes decisions once for all of them.
    pub fn handle_all(&mut self, now: BootTime, inputs: Vec<LeadInput>, out: &mut Vec<LeadOutput>) {
        if now >= self.advice.until {
            // The forecaster has stopped sending advice.
            self.advice = Advice::default();
        }
        let mut stirred = false;
        for input in inputs {
            self.take(now, input, out);
            stirred |= self.stirred;
        }
        // Most messages only renew a lease. For those, timers are left to the next tick; otherwise the lead's
        // cost would be quadratic in the cluster's size.
        if stirred && self.may_act(now) {
            self.work(now, out);
        }
        debug_assert!(self.places_once(), "a mandate has at most one open attempt");
    }

    fn take(&mut self, now: BootTime, input: LeadInput, out: &mut Vec<LeadOutput>) {
        self.stirred = true;
        match input {
            LeadInput::TakeOffice(term) => self.take_office(now, term, out),
            LeadInput::TakeOfficeCold(term) => {
                self.take_office(now, term, out);
                self.doubt_all(out);
            }
            LeadInput::OwnLease(until) => self.own_lease = until,
            LeadInput::Advice(advice) => self.advice = advice,
            LeadInput::Message { from, message } => {
                // The lead's own lease is checked here, after the message it acts on has arrived.
                if self.may_act(now) {
                    // Detect lost nodes first, so that the message is not handled as if they were still
                    // alive.
                    if now >= self.loses_at {
                        self.wait_out_the_lost(now, out);
                    }
                    self.stirred = !matches!(message, ControlMessage::LeaseRequest { .. });
                    let before = out.len();
                    self.handle_message(now, from, message, out);
                    self.stirred |= !out[before..].iter().all(is_plain_grant);
                }
            }
            LeadInput::Clock(wall) => self.config.booted = WallTime(wall.0.saturating_sub(now.0 / 1_000)),
            LeadInput::Tick => {}
        }
    }

    fn may_act(&self, now: BootTime) -> bool {
        self.in_office && now < self.own_lease
    }

    /// Stops deciding in the current term, and asks the elector for a term greater than `above`.
    fn needs_term(&mut self, above: Term, out: &mut Vec<LeadOutput>) {
        self.in_office = false;
        out.push(LeadOutput::NeedsTerm(above.max(self.term)));
    }

    fn take_office(&mut self, now: BootTime, term: Term, out: &mut Vec<LeadOutput>) {
        if term <= self.term {
            return;
        }
        self.term = term;
        out.push(LeadOutput::Journal(LeadRecord::Term(self.term)));
        self.in_office = true;
        // Contact with homes does not carry over from an earlier term.
        self.contacts.clear();
        self.office_since = now;
        self.inherited_leases_end = now + self.lease_in_force().wait_out();
        self.record_lease(now, out);
        self.reminders = (now + cold::REMIND_PAUSE, 0);
        self.loses_at = now;
        self.ready = false;
        self.attempts = 0;
        self.transfers = transfer::Transfers::default();
        self.takeover = Takeover::of(self.members.keys().copied());
        self.brake = Brake::default();
        for member in self.members.values_mut() {
            member.lease = LeadLease::assumed(now);
            member.reported = None;
            member.next_fence = now;
            // Even a node lost in an earlier term must report or be waited out again before this lead may
            // decide.
            member.lost = false;
        }
        self.mandates.wake_those(|_| true);
        self.mandates.each_awake(|_, mandate| {
            if let Stage::Reserving(_) = mandate.stage {
                mandate.stage = Stage::Idle;
            }
            // Until a node reports the copy, assume that it may be on an unreachable node.
            mandate.holds.adrift = true;
            mandate.holds.told_held = false;
            if mandate.search.cause.is_new() {
                // The replica may have run before, so it must not be handed back at the first refusal.
                mandate.search.cause = Cause::TookOffice;
            }
        });
        self.wait_out_unreported();
        out.push(LeadOutput::Note(LeadNote::TookOffice(self.term)));
    }

    fn handle_message(
        &mut self,
        now: BootTime,
        from: MemberId,
        message: ControlMessage,
        out: &mut Vec<LeadOutput>,
    ) {
        use ControlMessage as M;
        match message {
            M::LeaseRequest { nonce, term_seen, incarnation, facts, held, told } => {
                let request = members::LeaseRequest { nonce, term_seen, incarnation, facts, held, told };
                self.handle_lease_request(now, from, request, out);
            }
            M::Report { term, facts, held, told } => {
                self.handle_report(now, from, members::Report { term, facts, held, told }, out);
            }
            M::Reserved { replica, token } => self.handle_reserved(now, from, &replica, token, out),
            M::Committed { replica, token } => self.handle_committed(now, from, &replica, token, out),
            M::Closed { replica, token, reason, free } => {
                self.handle_closed(now, from, &replica, token, &reason, free, out);
            }
            M::Left { replica, token, reference } => self.handle_left(from, replica, token, reference, out),
            M::Stale { highest } => {
                if highest > self.term && highest.is_believed() {
                    self.needs_term(highest, out);
                }
            }
            M::Status { replica, token, run, told } => {
                self.handle_status(now, from, &replica, token, run, told);
            }
            M::BidRequest { request, context, demands } => {
                self.handle_bid_request(now, from, request, &context, &demands, out);
            }
            M::Offer {
                term,
                epoch,
                mandate,
                replica,
                spec,
                node_selector,
                context,
                replace,
                replaces,
                rules,
            } => {
                self.home_spoke(now, from);
                let allowed = (replace, replaces);
                let offer =
                    offers::Offer { epoch, mandate, replica, spec, node_selector, context, rules, allowed };
                self.handle_offer(now, from, term, offer, out);
            }
            M::Recall { epoch, mandate, replica } => {
                self.handle_recall(now, from, epoch, mandate, &replica, out);
            }
            M::TakeOver { app, epoch } => self.handle_take_over(from, app, epoch, out),
            M::Watched { nonce, term, lost } => self.handle_watched(now, from, (nonce, term), lost, out),
            _ => {}
        }
    }

    /// Returns the replicas whose copies are on missing nodes. They wait for those nodes while the brake is
    /// engaged.
    pub fn waiting_for_nodes(&self) -> impl Iterator<Item = &ReplicaId> {
        self.mandates.awake().filter(|(_, m)| m.waits_for_its_node()).map(|(replica, _)| replica)
    }

    /// Runs timers and does all pending work.
    fn work(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        self.looked_at = now;
        self.tend_jobs(now, out);
        self.fence_the_silent(now, out);
        self.ask_homes(now, out);
        self.wait_out_the_lost(now, out);
        if !self.ready && self.takeover.is_complete() {
            self.ready = true;
            out.push(LeadOutput::Note(LeadNote::Ready(self.term)));
        }
        self.stop_the_unheard(now, out);
        self.forget_settled_history(out);
        self.record_lease(now, out);
        if self.ready {
            self.settle_unleased(out);
            self.remind_homes(now, out);
            self.note_drained(now);
            self.keep_the_unneeded(now);
            self.replace_what_is_due(now, out);
            self.go_on_with_transfers(now, out);
        }
        self.repeat_orders(now, out);
        if self.ready {
            self.tell_held(now, out);
            self.place_all(now, out);
            self.close_outgoing(now, out);
            self.tell_news(now, out);
        }
        let members = &self.members;
        self.mandates.let_rest(|replica, m| rests_on_its_node(members, replica, m));
        debug_assert!(self.others_rest(), "nothing is to be done with what is at rest");
    }

    fn others_rest(&self) -> bool {
        let rests =
            |replica: &ReplicaId, m: &Mandate| m.is_at_rest() && rests_on_its_node(&self.members, replica, m);
        self.mandates.iter().all(|(replica, m)| self.mandates.is_awake(replica) || rests(replica, m))
    }

    fn places_once(&self) -> bool {
        self.mandates.iter().all(|(_, m)| match m.stage {
            Stage::Reserving(p) => p.token.term == self.term && p.token.mandate == m.mandate,
            _ => true,
        })
    }

    fn send(&self, to: MemberId, message: ControlMessage, out: &mut Vec<LeadOutput>) {
        out.push(LeadOutput::Send { to, message });
    }

    fn name_of(&self, node: NodeId) -> NodeName {
        self.members.get(&node).map_or_else(
            // Copies are placed only on members, and a member is never removed while it holds one.
            unknown_node,
            |member| member.name.clone(),
        )
    }

    /// The time of the last `reconcile` pass.
    pub(crate) fn looked_at(&self) -> BootTime {
        self.looked_at
    }

    /// Like [`LeadInput::OwnLease`], but triggers no work.
    pub(crate) fn set_own_lease(&mut self, until: BootTime) {
        self.own_lease = until;
    }

    /// Stops making decisions until the next term starts.
    pub(crate) fn leave_office(&mut self) {
        self.in_office = false;
    }

    /// The current term.
    #[must_use]
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns `true` once every member has reported or was waited out.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.ready
    }

    /// The members.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.members.iter().map(|(id, member)| (*id, member))
    }

    /// The mandates.
    pub fn mandates(&self) -> impl Iterator<Item = (&ReplicaId, &Mandate)> {
        self.mandates.iter()
    }

    /// Returns the time at which the next [`LeadInput::Tick`] is due.
    #[must_use]
    pub fn next_tick(&self, now: BootTime) -> BootTime {
        let mut next = now + self.config.resend;
        next = self.next_end().map_or(next, |end| next.min(end));
        for (_, mandate) in self.mandates.awake() {
            let due = match mandate.stage {
                // No timer is needed for replicas that cannot be placed now, such as during a takeover or
                // while their home is silent.
                Stage::Idle if mandate.holds.finished.is_some() => continue,
                Stage::Idle
                    if !self.ready
                        || !self.may_move(mandate)
                        || mandate.holds.suspended
                        || mandate.holds.unleased =>
                {
                    continue;
                }
                Stage::Idle => mandate.search.next_try.max(mandate.holds.twin_until),
                Stage::Reserving(_) => mandate.search.asked.unwrap_or(now) + self.patience,
                Stage::Committing(_) | Stage::Closing(_) => mandate.placed.next_send,
                Stage::Held(_) if mandate.is_outdated() => {
                    mandate.search.next_try.max(now + Micros::from_millis(50))
                }
                Stage::Held(_) => continue,
            };
            next = next.min(due);
        }
        next.max(now + Micros::from_millis(5))
    }
}

/// Returns `true` if the replica's node lists its copy and is not being drained.
fn rests_on_its_node(members: &BTreeMap<NodeId, Member>, replica: &ReplicaId, m: &Mandate) -> bool {
    m.stage.placement().is_some_and(|p| {
        let member = members.get(&p.node).filter(|member| !member.is_draining());
        member.and_then(|member| member.held.get(replica)).is_some_and(|held| held.token == p.token)
    })
}

/// Returns `true` if `output` is a lease grant that revokes nothing.
fn is_plain_grant(output: &LeadOutput) -> bool {
    matches!(
        output,
        LeadOutput::Send { message: ControlMessage::LeaseGrant { revoke, .. }, .. } if revoke.is_empty()
    )
}

fn unknown_node() -> NodeName {
    // A constant that is a valid name; `NodeName::new` cannot fail on it.
    NodeName::new("unknown").unwrap_or_else(|_| unreachable!("a literal RFC 1123 label"))
}

#[cfg(test)]
mod tests;
