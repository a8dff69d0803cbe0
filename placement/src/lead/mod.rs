//! The lead: the one member that decides inside its cluster.
//!
//! Contract for the shell: as with the ledger, feed inputs through [`Lead::handle`], carry out outputs in order, and
//! have every [`LeadOutput::Journal`] where it outlives this process before any later output leaves: on the disks of a
//! majority of the voters, see [`super::election::elector`]. Recover with [`Lead::recover`], then
//! [`LeadInput::TakeOffice`]: a lead that restarts is a new lead, with a new term.

mod answers;
mod brake;
mod cold;
mod constraints;
mod contact;
mod foreseen;
mod forget;
mod handover;
mod in_force;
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
mod survey;
mod transfer;
mod unmet;
mod usual;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::demands::{PlaceRules, Priority};
use codeco_protocol::ids::{ClusterName, Incarnation, MemberId, NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::{AppContext, ControlMessage, HeldBrief, NodeFacts, Replace, RunPhase, Told};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Epoch, MandateId, Term, Token};
use codeco_protocol::units::{BitsPerSecond, BootTime, Micros};
use codeco_protocol::workload::{ChannelSpec, WorkloadSpec};

use super::advice::Advice;
use super::attempt::{Placement, Stage};
use super::brake::{Brake, Missing, Pace};
use super::contact::ClusterContact;
use super::decision::Decision;
use super::lease::{LeadLease, LeaseConfig};
use super::takeover::Takeover;

pub use brake::{BrakeError, BrakeState};
pub use constraints::power_of;
pub use forget::ForgetError;
pub use preempt::Preemption;
pub use record::LeadRecord;
pub(crate) use replace::is_available;
pub use transfer::{TRANSFERS_MAX, Transfer, TransferError};

/// Why a replica that was never placed is placed.
const NEW: &str = "new replica";
/// Most mandates of one cluster.
pub const MANDATES_MAX: usize = 65_536;
/// Moves in a second unless configured otherwise. Half of them may come at once: what a node with five hundred replicas has
/// left behind is placed in one step.
pub const MOVES_PER_SECOND: u64 = 1_000;
/// Mandates that went back, remembered before a new term is taken to forget them.
pub const HISTORY_MAX: usize = 16_384;
/// Most nodes of one cluster.
pub const NODES_MAX: usize = 4_096;

/// What does not change while the process lives.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LeadConfig {
    /// The lead itself.
    pub id: MemberId,
    /// Its cluster.
    pub cluster: ClusterName,
    /// How leases are counted.
    pub lease: LeaseConfig,
    /// How long the answer to a reservation is waited for, while nodes answer in time.
    pub answer_within: Micros,
    /// Time between repeats of an unanswered order.
    pub resend: Micros,
    /// How long an accepted replica without a node is kept before its mandate is handed back to a home that asks for it.
    pub hand_back_after: Micros,
    /// Capacity of the cluster's uplink, where it is declared.
    pub uplink: Option<BitsPerSecond>,
    /// Of the copies that nodes have left behind, at most so many are placed anew in any second.
    pub moves_per_second: u64,
    /// How long what runs on a drained node waits for a plan; not at all if nobody makes any.
    pub plan_within: Micros,
}

impl LeadConfig {
    /// Defaults for a small cluster on a local network.
    #[must_use]
    pub fn new(id: MemberId, cluster: ClusterName, lease: LeaseConfig) -> Self {
        Self {
            id,
            cluster,
            lease,
            answer_within: Micros(Micros::from_secs(1).0.min(lease.duration.0)),
            resend: Micros::from_millis(300),
            hand_back_after: Micros::from_secs(5),
            uplink: None,
            moves_per_second: MOVES_PER_SECOND,
            plan_within: Micros(0),
        }
    }
}

/// What a lead is told.
#[derive(Debug, Clone, PartialEq)]
pub enum LeadInput {
    /// Begin (again) under a term that was won; one that is not above every known one is ignored.
    TakeOffice(Term),
    /// The same for a member that has seen no term since it started: the whole cluster may have been off.
    TakeOfficeCold(Term),
    /// The lead's own right to act, as the election grants it.
    OwnLease(BootTime),
    /// A control message of an authenticated member: a node of this cluster, or a home.
    Message {
        /// The sender, as its certificate says.
        from: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// What forecasts say. Forgotten at the next start: it is only advice.
    Advice(Advice),
    /// Time has passed.
    Tick,
}

/// What a lead wants done, in this order.
#[derive(Debug, Clone, PartialEq)]
pub enum LeadOutput {
    /// On disk before anything that follows.
    Journal(LeadRecord),
    /// To a member.
    Send {
        /// Whom.
        to: MemberId,
        /// What.
        message: ControlMessage,
    },
    /// Evidence to keep.
    Decided(Box<Decision>),
    /// Something people should see.
    Note(LeadNote),
    /// Out of office from now on: only a term above this one can decide here.
    NeedsTerm(Term),
}

/// Something people should see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeadNote {
    /// A term has begun.
    TookOffice(Term),
    /// Every member has reported or was waited out: decisions are made again.
    Ready(Term),
    /// A node enrolled for the first time.
    Enrolled(NodeName),
    /// A node's lease has been waited out: what needs one no longer runs there.
    NodeLost(NodeName),
    /// An operator has removed a node for good.
    Forgotten(NodeName),
    /// A lost node answers again.
    NodeBack(NodeName),
    /// A replica runs nowhere for now.
    Unplaceable(ReplicaId, String),
    /// A replica was promised by a node.
    Placed(ReplicaId, NodeName, Token),
    /// A copy that another has replaced is being stopped.
    Revoked(ReplicaId, NodeName, Token),
    /// A copy serves on while the one that is to replace it is placed.
    Overlaps(ReplicaId, NodeName, Token),
    /// A copy is to give way to a replica of a higher class: which.
    Preempted(ReplicaId, NodeName, String),
    /// A planned move to a node is left out: why.
    Stays(ReplicaId, NodeName, String),
    /// A copy unknown to this lead was found and taken over.
    Adopted(ReplicaId, NodeName, Token),
    /// Another home speaks for a replica from now on; what runs is left alone.
    Rehomed(ReplicaId, Epoch),
    /// A mandate went back to its home.
    HandedBack(ReplicaId, String),
    /// A copy that was found runs on without the bandwidth of its ASSURED channels: a link has no room for it.
    Unassured(ReplicaId, String),
    /// A message of an older lead or an older epoch was ignored.
    Ignored(String),
    /// A copy is stopped because its home has been silent for as long as it may be.
    HomeLost(ReplicaId),
    /// After a cold start a replica waits for its home.
    AwaitsHome(ReplicaId),
    /// A replica that has become `fence` waits for a lost node, which may run it without a lease.
    AwaitsNode(ReplicaId, NodeName),
    /// The home is heard again: the replica may run.
    HomeHeard(ReplicaId),
    /// Most nodes went missing at once: what was left behind there waits for them.
    BrakeEngaged(Missing),
    /// That is over.
    BrakeReleased {
        /// Whether an operator has said so; otherwise enough have come back.
        by_operator: bool,
    },
}

/// What a lead knows of a node.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// Its name.
    pub name: NodeName,
    /// Its latest word about itself.
    pub facts: Option<NodeFacts>,
    /// When that came.
    pub heard: Option<BootTime>,
    /// Its lease, from this side.
    pub lease: LeadLease,
    /// The incarnation that reported to this term.
    pub reported: Option<Incarnation>,
    /// What it held when last heard.
    pub held: BTreeMap<ReplicaId, HeldBrief>,
    /// What it said was free when it last refused, until it speaks of itself again.
    pub refused_with: Option<Resources>,
    /// Whether its lease was waited out and it has not answered since.
    pub lost: bool,
    /// When that was.
    lost_since: Option<BootTime>,
    /// When it said what it holds.
    pub told: Told,
    next_fence: BootTime,
}

/// A mandate of this cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct Mandate {
    /// The epoch it was given under: that of the tokens of its copies.
    pub epoch: Epoch,
    /// The right to speak for it; its owner is the home. Above `epoch` once another home has adopted the application.
    pub home: Epoch,
    /// The mandate.
    pub mandate: MandateId,
    /// What to run.
    pub spec: WorkloadSpec,
    /// Labels its node must have.
    pub node_selector: Vec<(String, String)>,
    /// The application around it.
    pub context: AppContext,
    /// Further rules for its place.
    pub rules: PlaceRules,
    /// Where it stands.
    pub stage: Stage,
    /// Whether the home wants it back.
    pub recalled: bool,
    /// What its node says of it.
    pub run: RunPhase,
    /// When it said so.
    run_told: Told,
    /// Generation that the node in `stage` was given.
    pub placed_generation: u64,
    /// That copy may run once only, whatever the specification says by now.
    placed_fenced: bool,
    /// What that takes.
    placed_resources: Resources,
    /// The channels it was given, which may be reserved on links.
    placed_channels: Vec<ChannelSpec>,
    /// Generation of the home's latest specification, which need not be allowed yet.
    newest: u64,
    /// When the home last asked for it.
    wanted_at: BootTime,
    accepted: bool,
    refused: BTreeSet<NodeId>,
    /// How often a node that had promised it would not run it after all, since it last served.
    rejections: u32,
    cause: &'static str,
    next_try: BootTime,
    next_send: BootTime,
    /// Since when its node is waited for, if it was asked to reserve.
    asked: Option<BootTime>,
    idle_since: Option<BootTime>,
    told_unplaceable: bool,
    /// Until then a copy that served, and of which its node says that it does not yet, may serve after all.
    doubt_until: BootTime,
    /// What the home allows to be done with the present copy.
    replace: Replace,
    /// The copy that serves until the one in `stage` is ready.
    outgoing: Option<replace::Outgoing>,
    /// Where it goes by a plan, or stays.
    destination: Option<NodeId>,
    /// Until then it is to give way to somebody of a higher class.
    gives_way: Option<BootTime>,
    /// Of what class that one is, or was.
    makes_room_for: Priority,
    /// What the home was told last.
    told: Option<replace::Told>,
    /// Whether it may not run, because its home is silent.
    suspended: bool,
    /// Whether its last copy was left behind on a lost node, or may be on one that has not been heard in this term.
    adrift: bool,
    /// Whether it was told that the brake holds it.
    told_held: bool,
    /// What its copies have left for the next one.
    left: Option<handover::Left>,
    /// The last copy that may have run, as far as this lead knows.
    last: Option<Placement>,
    /// See [`marks::Doubt::Unconfirmed`].
    unconfirmed: bool,
    /// See [`marks::Doubt::Unleased`].
    unleased: bool,
    /// The node whose restart has ended its copy: the next one goes there if it can, where its files are.
    returns_to: Option<NodeId>,
    /// A new life of its node does not know its copy: until then an earlier life may still run it.
    twin_until: BootTime,
}

/// A mandate that went back to its home.
#[derive(Debug, Clone, PartialEq, Eq)]
struct HandedBack {
    epoch: Epoch,
    mandate: MandateId,
    /// The lead's term at the time.
    term: Term,
    /// What goes back with it, for a copy in another cluster.
    left: Option<handover::Left>,
}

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
            mandate.adrift = true;
            mandate.told_held = false;
            if matches!(mandate.cause, NEW | answers::SILENT) {
                // It may have run before: not handed back at the first refusal.
                mandate.cause = "lead took office";
            }
        });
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
        self.fence_the_silent(now, out);
        self.ask_homes(now, out);
        self.stop_the_unheard(now, out);
        self.wait_out_the_lost(now, out);
        if !self.ready && self.takeover.is_complete() {
            self.ready = true;
            out.push(LeadOutput::Note(LeadNote::Ready(self.term)));
        }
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
                Stage::Idle
                    if !self.ready || !self.may_move(mandate) || mandate.suspended || mandate.unleased =>
                {
                    continue;
                }
                Stage::Idle => mandate.next_try,
                Stage::Reserving(_) => mandate.asked.unwrap_or(now) + self.patience,
                Stage::Committing(_) | Stage::Closing(_) => mandate.next_send,
                Stage::Held(_) if mandate.is_outdated() => {
                    mandate.next_try.max(now + Micros::from_millis(50))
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
