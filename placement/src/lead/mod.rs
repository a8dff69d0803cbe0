//! The lead: the one member that decides inside its cluster.
//!
//! Contract for the shell: as with the ledger, feed inputs through [`Lead::handle`], carry out outputs in order, and
//! have every [`LeadOutput::Journal`] where it outlives this process before any later output leaves: on the disks of a
//! majority of the voters, see [`super::election::elector`]. Recover with [`Lead::recover`], then
//! [`LeadInput::TakeOffice`]: a lead that restarts is a new lead, with a new term.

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

/// Most mandates of one cluster.
pub const MANDATES_MAX: usize = 65_536;
/// Moves in a second unless configured otherwise. Half of them may come at once: what a node with five hundred replicas has
/// left behind is placed in one step.
pub const MOVES_PER_SECOND: u64 = 1_000;
/// Mandates that went back, remembered before a new term is taken to forget them.
pub const HISTORY_MAX: usize = 16_384;
/// Most nodes of one cluster.
pub const NODES_MAX: usize = 4_096;

/// See the module.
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
    /// Mandates that went back, so that a late offer or a late copy is recognised.
    /// By home, so that no other member can speak for it.
    handed_back: BTreeMap<(ReplicaId, MemberId), HandedBack>,
    /// Copies left behind on lost nodes: to be stopped, or taken back, when the node returns.
    owed: BTreeMap<NodeId, BTreeMap<ReplicaId, Token>>,
    /// The last term in which each node was waited out. A lead that finds a node silent when it takes office does not
    /// know what runs there, so this is all it can remember; without it, the next lead would take a dead copy for
    /// the only one.
    waited_out: BTreeMap<NodeId, Term>,
    brake: Brake,
    /// Of copies placed anew because their node was lost.
    moves: Pace,
    transfers: transfer::Transfers,
    unmet: unmet::Unmet,
    made_room: preempt::MadeRoom,
    foreseen: foreseen::Foreseen,
    /// Nodes that the brake does not count until they are heard: long gone, or gone by an operator's word.
    counted_out: BTreeSet<NodeId>,
    attempts: u64,
    /// How long the answers to reservations are waited for now.
    patience: Micros,
    /// Homes, as far as replicas ask for that.
    contacts: BTreeMap<MemberId, ClusterContact>,
    next_nonce: u64,
    office_since: BootTime,
    /// How many things this process has said to homes.
    said: u64,
    advice: Advice,
    /// Whether a message has changed more than how long a lease lasts.
    stirred: bool,
    /// When it last looked at everything.
    looked_at: BootTime,
    /// No lease of a member has been waited out before.
    loses_at: BootTime,
    longest_lease: marks::LongestLease,
    /// End of the leases that earlier leads may have granted.
    inherited_leases_end: BootTime,
    /// The next round of reminders to homes: its time, and the mandates to skip.
    reminders: (BootTime, usize),
}

impl Lead {
    /// Restores a lead from its journal. It is out of office until [`LeadInput::TakeOffice`].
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

    /// Feeds inputs that have come together, and decides once all have been heard.
    pub fn handle_all(&mut self, now: BootTime, inputs: Vec<LeadInput>, out: &mut Vec<LeadOutput>) {
        if now >= self.advice.until {
            // Whoever gave it has fallen silent.
            self.advice = Advice::default();
        }
        let mut stirred = false;
        for input in inputs {
            self.take(now, input, out);
            stirred |= self.stirred;
        }
        // Most messages only renew a lease: what time alone brings about is looked at by the next tick then, or the cost of
        // a lead would grow with the square of its cluster.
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
                // The lead's own lease is checked here, after the reply that it acts on has come.
                if self.may_act(now) {
                    // First what time has brought about: a message must not be judged by a node that is lost by now.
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

    /// The present term cannot decide any more; whoever grants terms is asked for one above `above`.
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
        // What an earlier lead was answered is not known here.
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
            // Lost to an earlier term: this one has to wait it out anew, or hear it, before it may decide.
            member.lost = false;
        }
        self.mandates.wake_those(|_| true);
        self.mandates.each_awake(|_, mandate| {
            if let Stage::Reserving(_) = mandate.stage {
                mandate.stage = Stage::Idle;
            }
            // Where its copy is will be reported, or it may be where nothing is heard from.
            mandate.holds.adrift = true;
            mandate.holds.told_held = false;
            if mandate.search.cause.is_new() {
                // It may have run before: not handed back at the first refusal.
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

    /// Replicas whose copies were left behind on nodes that are missing, and that wait for these as long as a brake holds.
    pub fn waiting_for_nodes(&self) -> impl Iterator<Item = &ReplicaId> {
        self.mandates.awake().filter(|(_, m)| m.waits_for_its_node()).map(|(replica, _)| replica)
    }

    /// What time alone brings about.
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
            // Only members are ever placed on, and members are never forgotten while they hold something.
            unknown_node,
            |member| member.name.clone(),
        )
    }

    /// When it last looked at what time has brought about.
    pub(crate) fn looked_at(&self) -> BootTime {
        self.looked_at
    }

    /// As [`LeadInput::OwnLease`], without anything happening.
    pub(crate) fn set_own_lease(&mut self, until: BootTime) {
        self.own_lease = until;
    }

    /// Decides nothing any more, until it takes office again.
    pub(crate) fn leave_office(&mut self) {
        self.in_office = false;
    }

    /// The present term.
    #[must_use]
    pub fn term(&self) -> Term {
        self.term
    }

    /// Whether every member has reported or was waited out.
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

    /// When [`LeadInput::Tick`] is due next.
    #[must_use]
    pub fn next_tick(&self, now: BootTime) -> BootTime {
        let mut next = now + self.config.resend;
        next = self.next_end().map_or(next, |end| next.min(end));
        for (_, mandate) in self.mandates.awake() {
            let due = match mandate.stage {
                // Before the takeover is complete nothing is placed, nor what may not run while its home is silent.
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

/// Whether a replica's node lists it, and is not being drained.
fn rests_on_its_node(members: &BTreeMap<NodeId, Member>, replica: &ReplicaId, m: &Mandate) -> bool {
    m.stage.placement().is_some_and(|p| {
        let member = members.get(&p.node).filter(|member| !member.is_draining());
        member.and_then(|member| member.held.get(replica)).is_some_and(|held| held.token == p.token)
    })
}

/// Whether an output grants a lease and says nothing else.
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
