//! The lead: the one member that makes placement decisions inside its cluster.
//!
//! Contract for the shell: as with the ledger, feed inputs through [`Lead::handle`] and carry out the outputs
//! in order. Recover with [`Lead::recover`], then feed [`LeadInput::StartTerm`]: a lead that restarts is a
//! new lead, with a new term.
//!
//! The lead's `send` only queues a message. The elector ([`super::election::elector`]) holds back the lead's
//! outputs until a majority of the voters has stored every [`LeadOutput::Journal`] before them.

mod adoption;
mod attempts;
mod bid_hints;
mod bids;
mod binding;
mod brake;
mod cause;
pub mod cause_words;
mod claims;
mod clones;
mod cold_start;
mod constraints;
mod contact;
mod data;
mod departures;
mod failed_filters;
mod failover;
mod fallback;
mod fleet_rules;
mod following;
mod forget;
mod free_by_node;
mod growth;
mod handover;
mod held_back;
mod holders;
mod image_search;
mod images;
mod in_place;
#[cfg(debug_assertions)]
mod invariants;
mod io;
mod jobs;
mod learned;
mod lease_free;
mod lease_rules;
mod links;
mod loads;
mod mandates;
mod members;
mod move_history;
mod names;
mod node_loads;
mod offer_order;
mod offers;
mod ordered_runs;
mod outgoing;
mod outgrown;
mod placing;
mod ports;
mod preempt;
mod privacy;
mod ranges;
mod record;
mod replace;
mod residency;
mod rest;
mod retries;
mod returned;
mod rollback;
mod run_progress;
mod score_scale;
mod service_names;
mod spare_images;
mod state;
mod survey;
mod transfer;
mod unmet;
mod unplaceable;
mod usage_reasons;
mod waits;

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{MemberId, NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{Term, Token};
use codeco_protocol::units::{BootTime, Micros};

use crate::extensions::JournalledExtensions;
use crate::presence::Presence;
use crate::ranking::advice::Advice;
use crate::rules::attempt::Stage;
use crate::rules::brake::{Brake, StepLimiter};
use crate::rules::contact::ClusterContact;
use crate::rules::lease::LeadLease;
use crate::rules::takeover::Takeover;

pub use brake::{BrakeError, BrakeState};
use cause::Cause;
pub use claims::ClaimsByNode;
pub use cold_start::remind_pause_max;
pub(crate) use constraints::cost_of;
pub use constraints::power_of;
pub(crate) use constraints::{has_labels, is_eligible_for_demand};
pub use data::DataOnNode;
pub use departures::Standing;
pub use failed_filters::NodeQuestion;
pub use following::SourceMove;
pub use forget::ForgetError;
pub use growth::AwaitedRoom;
pub use io::{LeadConfig, LeadInput, LeadNote, LeadOutput};
pub(crate) use jobs::stuck_after;
pub use learned::Weeks;
pub use preempt::Preemption;
pub use ranges::{AwakeReplica, Range, ScaleHold, Scaled};
pub use record::{Hold, LeadRecord};
pub(crate) use replace::is_available;
pub use spare_images::SpareState;
use state::HandedBack;
pub use state::{Mandate, Member, PlacedCopy};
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
    is_leader: bool,
    // True once this term's takeover is complete: every member has reported or was waited out.
    ready: bool,
    // End of the lease that the voters have granted to this lead.
    own_lease: BootTime,
    // The members that this term still waits for: each must report its copies or be waited out.
    takeover: Takeover,
    members: BTreeMap<NodeId, Member>,
    mandates: mandates::Mandates,
    /// Mandates that were handed back, kept to recognise late offers and late copies. The key includes the
    /// home, so that another member cannot affect its entries.
    handed_back: BTreeMap<(ReplicaId, MemberId), HandedBack>,
    returned: returned::Returned,
    /// Owed copies: those left on lost nodes or being replaced. Each must still be stopped or adopted again.
    owed: BTreeMap<NodeId, BTreeMap<ReplicaId, Token>>,
    /// The last term in which each node was waited out. A new lead does not know the copies of a node that is
    /// silent from the start, so this is all it can record. Without it, the next lead could mistake a dead
    /// copy for the current one.
    waited_out: BTreeMap<NodeId, Term>,
    brake: Brake,
    /// Rate limit for moving replicas off lost nodes.
    move_limiter: StepLimiter,
    // Planned moves of replicas between nodes.
    transfers: transfer::Transfers,
    // Replicas that fit nowhere in recent bids.
    unmet: unmet::UnmetDemands,
    // Replicas for which this cluster is to add nodes.
    awaited_room: BTreeMap<ReplicaId, AwaitedRoom>,
    // Nodes on which preemption has freed room.
    made_room: preempt::FreedRoom,
    // The nodes that recent bids chose for replicas.
    bid_hints: bid_hints::BidHints,
    spare_images: spare_images::SpareImages,
    /// Nodes that the brake ignores until they report again: missing for long, or declared gone by an
    /// operator.
    excluded_from_brake: BTreeSet<NodeId>,
    // Number of placement attempts in this term; part of each token.
    attempts: u64,
    /// The current timeout for reservations.
    reserve_timeout: Micros,
    /// Contact state for the homes of replicas that have a `lost_after` limit.
    contacts: BTreeMap<MemberId, ClusterContact>,
    next_nonce: u64,
    leading_since: BootTime,
    /// The time of this term's first report from a node. Until then, the shell may be holding back all messages.
    first_report_at: Option<BootTime>,
    /// Sequence number of this process's next report to a home.
    report_sequence: u64,
    // Forecasts of the nodes' load.
    advice: Advice,
    carbon: Option<codeco_protocol::carbon::CarbonForecast>,
    /// True if the last input did more than renew a lease, so `reconcile` must run.
    needs_reconcile: bool,
    /// True if the last pass has left work that is due to the next one.
    has_work_left: bool,
    /// The time of the last `reconcile` pass.
    reconciled_at: BootTime,
    /// The earliest time at which a member's lease can be waited out.
    next_loss_check: BootTime,
    longest_lease: lease_rules::LongestLease,
    /// End of the leases that earlier leads may have granted.
    inherited_leases_end: BootTime,
    reminders: cold_start::Reminders,
    presence: Presence,
    claims: ClaimsByNode,
    sources: std::sync::Arc<crate::sources::SourceBook>,
    following: following::Following,
    learned: learned::Learned,
    outgrown: outgrown::Outgrown,
    fleet_rules: Option<std::sync::Arc<codeco_protocol::api::FleetRules>>,
    is_private: bool,
    borders: std::sync::Arc<codeco_protocol::sources::residency::Borders>,
    /// The time at which a lost node last came back.
    last_return: Option<BootTime>,
    departures: departures::Departures,
    extensions: JournalledExtensions,
}

impl Lead {
    /// Restores a lead from its journal. It makes no decisions until [`LeadInput::StartTerm`].
    #[must_use]
    pub fn recover(config: LeadConfig, records: &[LeadRecord]) -> Self {
        let mut lead = Self {
            reserve_timeout: config.reserve_timeout_min,
            config,
            term: Term::default(),
            is_leader: false,
            ready: false,
            own_lease: BootTime(0),
            takeover: Takeover::default(),
            report_sequence: 0,
            members: BTreeMap::new(),
            mandates: mandates::Mandates::default(),
            handed_back: BTreeMap::new(),
            returned: BTreeMap::new(),
            owed: BTreeMap::new(),
            waited_out: BTreeMap::new(),
            brake: Brake::default(),
            move_limiter: StepLimiter::default(),
            transfers: transfer::Transfers::default(),
            unmet: unmet::UnmetDemands::default(),
            awaited_room: BTreeMap::new(),
            made_room: preempt::FreedRoom::default(),
            bid_hints: bid_hints::BidHints::default(),
            spare_images: spare_images::SpareImages::default(),
            excluded_from_brake: BTreeSet::new(),
            attempts: 0,
            advice: Advice::default(),
            carbon: None,
            contacts: BTreeMap::new(),
            next_nonce: 0,
            leading_since: BootTime(0),
            first_report_at: None,
            needs_reconcile: true,
            has_work_left: false,
            reconciled_at: BootTime(0),
            next_loss_check: BootTime(0),
            longest_lease: lease_rules::LongestLease::default(),
            inherited_leases_end: BootTime(0),
            reminders: cold_start::Reminders::default(),
            presence: Presence::default(),
            claims: ClaimsByNode::default(),
            sources: Default::default(),
            following: following::Following::default(),
            learned: learned::Learned::default(),
            outgrown: outgrown::Outgrown::default(),
            fleet_rules: None,
            is_private: false,
            borders: std::sync::Arc::default(),
            last_return: None,
            departures: departures::Departures::default(),
            extensions: JournalledExtensions::default(),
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
        #[cfg(debug_assertions)]
        let before = self.before_step(out);
        if now >= self.advice.until {
            // The forecaster has stopped sending advice.
            self.advice = Advice::default();
        }
        let mut needs_reconcile = false;
        for input in inputs {
            self.handle_input(now, input, out);
            needs_reconcile |= self.needs_reconcile;
        }
        // Most messages only renew a lease. For those, timers are left to the next tick; otherwise the lead's
        // cost would be quadratic in the cluster's size.
        if needs_reconcile && self.may_act(now) {
            self.reconcile(now, out);
        }
        debug_assert!(self.reservations_are_current(), "a mandate has at most one open attempt");
        #[cfg(debug_assertions)]
        self.check_step(now, &before, out);
    }

    fn handle_input(&mut self, now: BootTime, input: LeadInput, out: &mut Vec<LeadOutput>) {
        self.needs_reconcile = true;
        match input {
            LeadInput::StartTerm(term) => self.start_term(now, term, out),
            LeadInput::StartTermCold(term) => {
                self.start_term(now, term, out);
                self.mark_all_unconfirmed(out);
            }
            LeadInput::OwnLease(until) => self.own_lease = until,
            LeadInput::Advice(advice) => self.advice = advice,
            LeadInput::Carbon(forecast) => self.carbon = Some(forecast),
            LeadInput::Message { from, message } => {
                // The lead's own lease is checked here, after the message it acts on has arrived.
                if self.may_act(now) {
                    // Detect lost nodes first, so that the message is not handled as if they were still
                    // alive.
                    if now >= self.next_loss_check {
                        self.detect_lost_nodes(now, out);
                    }
                    self.needs_reconcile = !matches!(message.plain(), ControlMessage::LeaseRequest { .. });
                    let first_output = out.len();
                    self.handle_message(now, from, message, out);
                    // A lease request that leads to anything but a plain grant needs a pass too.
                    self.needs_reconcile |= !out[first_output..].iter().all(is_plain_grant);
                }
            }
            LeadInput::Clock(wall) => self.set_clock(now, wall),
            LeadInput::DeletedNodes(nodes) => self.set_deleted_nodes(nodes),
            LeadInput::Tick => {}
        }
    }

    fn may_act(&self, now: BootTime) -> bool {
        self.is_leader && now < self.own_lease
    }

    /// Stops deciding in the current term, and asks the elector for a term greater than `above`.
    fn request_new_term(&mut self, above: Term, out: &mut Vec<LeadOutput>) {
        self.is_leader = false;
        out.push(LeadOutput::NeedsTerm(above.max(self.term)));
    }

    fn start_term(&mut self, now: BootTime, term: Term, out: &mut Vec<LeadOutput>) {
        if term <= self.term {
            return;
        }
        self.term = term;
        out.push(LeadOutput::Journal(LeadRecord::Term(self.term)));
        self.is_leader = true;
        // Contact with homes does not carry over from an earlier term.
        self.contacts.clear();
        self.leading_since = now;
        self.first_report_at = None;
        self.inherited_leases_end = now + self.effective_lease().wait_out();
        // Journal this lead's lease duration, if it is longer than the recorded one.
        self.record_lease(now, out);
        self.reminders = cold_start::Reminders::of_new_term(now);
        self.next_loss_check = now;
        self.ready = false;
        self.attempts = 0;
        self.transfers = transfer::Transfers::default();
        // Every member must report or be waited out before this lead places anything.
        self.takeover = Takeover::of(self.members.keys().copied());
        self.brake = Brake::default();
        self.departures.on_new_term();
        self.following.look_soon();
        for member in self.members.values_mut() {
            member.lease = LeadLease::assumed(now);
            member.reported = None;
            member.rest = rest::NodeRest::Awake;
            member.has_left = false;
            member.next_fence = now;
            // Even a node lost in an earlier term must report or be waited out again before this lead may
            // decide.
            member.lost = false;
            member.may_hold_lease = false;
        }
        // Mandates that need no work are «at rest» and skipped by most passes. In a new term, all are woken.
        self.mandates.wake_matching(|_| true);
        self.mandates.for_each_awake(|_, mandate| {
            if let Stage::Reserving(_) = mandate.stage {
                mandate.stage = Stage::Idle;
            }
            // Until a node reports the copy, assume that it may be on an unreachable node.
            mandate.holds.on_missing_node = true;
            mandate.holds.brake_reported = false;
            if mandate.search.cause.is_new() {
                // The replica may have run before, so it must not be handed back at the first refusal.
                mandate.search.cause = Cause::NewLead;
            }
        });
        self.wait_out_unreported();
        out.push(LeadOutput::Note(LeadNote::TermStarted(self.term)));
    }

    fn handle_message(
        &mut self,
        now: BootTime,
        from: MemberId,
        message: ControlMessage,
        out: &mut Vec<LeadOutput>,
    ) {
        use ControlMessage as M;
        let (message, fields) = message.into_parts();
        match message {
            M::LeaseRequest { nonce, term_seen, incarnation, facts, held, order } => {
                // A node that says nothing of its promises keeps them all, and gets no trimmed copy.
                let promises = fields.get().ok().flatten().unwrap_or_default();
                let request =
                    members::LeaseRequest { nonce, term_seen, incarnation, facts, held, order, promises };
                self.handle_lease_request(now, from, request, out);
            }
            M::Report { term, facts, held, order } => {
                self.handle_report(now, from, members::Report { term, facts, held, order }, out);
            }
            M::Reserved { replica, token } => self.handle_reserved(now, from, &replica, token, out),
            M::Committed { replica, token } => self.handle_committed(now, from, &replica, token, out),
            M::Closed { replica, token, reason, free } => {
                self.handle_closed(now, from, &replica, token, &reason, free, out);
            }
            M::Left { replica, token, reference } => self.handle_left(from, replica, token, reference, out),
            M::Stale { highest } => {
                if highest > self.term && highest.is_plausible_report() {
                    self.request_new_term(highest, out);
                }
            }
            M::Status { replica, token, run, order } => {
                self.handle_status(now, from, &replica, token, run, order);
            }
            M::BidRequest { request, context, demands } => {
                // Without the claims and ports a bid may be too hopeful, and the offer is then declined.
                let claims = fields.get().ok().flatten().unwrap_or_default();
                let ports = ports::Ports::in_bid(fields.get().ok().flatten().unwrap_or_default());
                let usage = fields.get().ok().flatten().unwrap_or_default();
                self.learn_from_bid(now, &context, &usage);
                let grow_for = fields.get().ok().flatten().unwrap_or_default();
                let sources = fields.get().ok().flatten().unwrap_or_default();
                let spares = fields.get().ok().flatten().unwrap_or_default();
                let request = bids::BidRequest {
                    request,
                    context,
                    demands,
                    grow_for,
                    claims,
                    ports,
                    sources,
                    usage,
                    spares,
                };
                self.handle_bid_request(now, from, &request, out);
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
                self.on_home_message(now, from);
                let permission = (replace, replaces);
                let offer = offers::Offer {
                    epoch,
                    mandate,
                    replica,
                    spec,
                    node_selector,
                    context,
                    rules,
                    permission,
                    // An offer stays correct without the field, so one that cannot be read counts as absent.
                    rollback: fields.get().unwrap_or_default(),
                    range: fields.get().unwrap_or_default(),
                    fallback: fields.get().unwrap_or_default(),
                    // An unreadable digest must match nothing, because the offer is incomplete.
                    omitted_parts: fields.get().unwrap_or_else(|_| Some(Default::default())),
                };
                self.handle_offer(now, from, term, offer, out);
            }
            M::Recall { epoch, mandate, replica } => {
                self.handle_recall(now, from, (epoch, mandate), &replica, &fields, out);
            }
            M::TakeOver { app, epoch } => self.handle_take_over(now, from, app, epoch, out),
            M::Extension(kind) => {
                self.handle_successor(now, from, &kind, out);
                self.handle_images_state(now, from, &kind, out);
                if let Ok(Some(answer)) = kind.get() {
                    self.handle_updated_in_place(now, from, &answer);
                }
            }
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
    fn reconcile(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        self.reconciled_at = now;
        self.has_work_left = false;
        self.track_data(out);
        self.note_ended_runs(now, out);
        self.fence_unreported(now, out);
        self.send_contact_requests(now, out);
        self.detect_lost_nodes(now, out);
        if !self.ready && self.takeover.is_complete() {
            self.ready = true;
            self.wake_unmarked();
            out.push(LeadOutput::Note(LeadNote::Ready(self.term)));
        }
        self.settle_lease_free(out);
        self.suspend_without_contact(now, out);
        self.close_parked(now);
        self.prune_history(out);
        self.record_lease(now, out);
        if self.ready {
            self.forget_deleted_nodes(now, out);
            self.advance_schedules(now, out);
            self.settle_unleased(out);
            self.remind_homes(now, out);
            self.track_draining_nodes(now);
            self.expire_preemptions(now);
            self.replace_due_copies(now, out);
            self.use_fallbacks(now, out);
            self.question_pullers(now, out);
            self.ask_for_spare_images(now, out);
            self.follow_sources(now, out);
            self.advance_transfers(now, out);
            self.expire_weeks(now);
            self.move_outgrown(now, out);
        }
        self.repeat_orders(now, out);
        self.retry_in_place_updates(now, out);
        if self.ready {
            self.report_held_by_brake(now, out);
            self.place_all(now, out);
            self.journal_unfenced(out);
            self.close_outgoing(now, out);
            self.report_changes(now, out);
        } else if self.awaits_only_leases() {
            self.use_fallbacks(now, out);
            self.place_all(now, out);
            self.report_changes(now, out);
        }
        let members = &self.members;
        self.mandates.put_to_rest(|replica, m| is_stable_on_node(members, replica, m));
        debug_assert!(self.resting_mandates_need_no_work(), "nothing is to be done with what is at rest");
    }

    fn resting_mandates_need_no_work(&self) -> bool {
        let needs_no_work =
            |replica: &ReplicaId, m: &Mandate| m.is_at_rest() && is_stable_on_node(&self.members, replica, m);
        self.mandates.iter().all(|(replica, m)| self.mandates.is_awake(replica) || needs_no_work(replica, m))
    }

    /// Returns `true` if every open reservation belongs to this term and to its replica's current mandate.
    fn reservations_are_current(&self) -> bool {
        self.mandates.iter().all(|(_, m)| match m.stage {
            Stage::Reserving(p) => p.token.term == self.term && p.token.mandate == m.mandate,
            _ => true,
        })
    }

    /// Queues a message. The elector holds back the lead's outputs until a majority of the voters has stored
    /// the records before them.
    fn send(&self, to: MemberId, message: ControlMessage, out: &mut Vec<LeadOutput>) {
        #[cfg(debug_assertions)]
        self.check_message(to, &message);
        out.push(LeadOutput::Send { to, message });
    }

    /// Returns the name of a node.
    #[must_use]
    pub fn name_of(&self, node: NodeId) -> NodeName {
        self.members.get(&node).map_or_else(
            // Copies are placed only on members, and a member is never removed while it holds one.
            unknown_node,
            |member| member.name.clone(),
        )
    }

    /// The time of the last `reconcile` pass.
    pub(crate) fn reconciled_at(&self) -> BootTime {
        self.reconciled_at
    }

    /// Like [`LeadInput::OwnLease`], but triggers no work.
    pub(crate) fn set_own_lease(&mut self, until: BootTime) {
        self.own_lease = until;
    }

    /// Stops making decisions until the next term starts.
    pub(crate) fn step_down(&mut self) {
        self.is_leader = false;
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

    /// Returns the id of the mandate that the cluster holds for a replica.
    #[must_use]
    pub fn mandate_id(&self, replica: &ReplicaId) -> Option<codeco_protocol::token::MandateId> {
        self.mandates.get(replica).map(|held| held.mandate)
    }

    /// Returns the time at which the next [`LeadInput::Tick`] is due.
    #[must_use]
    pub fn next_tick(&self, now: BootTime) -> BootTime {
        let mut next = if self.has_work_left { now } else { now + self.config.resend };
        next = self.next_permission_expiry().map_or(next, |end| next.min(end));
        next = self.next_source_look().map_or(next, |look| next.min(look));
        for (_, mandate) in self.mandates.awake() {
            let due = match mandate.stage {
                // No timer is needed for replicas that cannot be placed now. In order: a finished job or a parked replica; a lead
                // that is not ready; the brake; a silent home; an earlier copy that may run without a lease.
                Stage::Idle if mandate.needs_no_copy() => continue,
                Stage::Idle
                    if !self.ready
                        || !self.may_move(mandate)
                        || mandate.holds.suspended
                        || mandate.holds.unleased =>
                {
                    continue;
                }
                Stage::Idle => mandate.search.next_try.max(mandate.holds.clone_wait_until),
                Stage::Reserving(_) => mandate.search.reserve_sent_at.unwrap_or(now) + self.reserve_timeout,
                Stage::Committing(_) | Stage::Closing(_) => mandate.placed.next_send,
                Stage::Held(_) if mandate.is_outdated() => {
                    mandate.search.next_try.max(now + Micros::from_millis(50))
                }
                Stage::Held(_) => continue,
            };
            next = next.min(due);
        }
        // The lower limit prevents a busy loop on an overdue timer.
        next.max(now + Micros::from_millis(5))
    }
}

/// Returns `true` if the replica's node lists its copy and is not being drained, or it has no node.
fn is_stable_on_node(members: &BTreeMap<NodeId, Member>, replica: &ReplicaId, m: &Mandate) -> bool {
    m.stage.placement().is_none_or(|p| {
        let member = members.get(&p.node).filter(|member| !member.is_draining());
        member.is_some_and(|member| member.copy(replica, p.token).is_some())
    })
}

/// Returns `true` if `output` is a lease grant that revokes nothing.
fn is_plain_grant(output: &LeadOutput) -> bool {
    matches!(
        output,
        LeadOutput::Send { message: ControlMessage::LeaseGrant { revoke, .. }, .. } if revoke.is_empty()
    )
}

pub(crate) fn unknown_node() -> NodeName {
    // A constant that is a valid name; `NodeName::new` cannot fail on it.
    NodeName::new("unknown").unwrap_or_else(|_| unreachable!("a literal RFC 1123 label"))
}

#[cfg(test)]
mod tests;
