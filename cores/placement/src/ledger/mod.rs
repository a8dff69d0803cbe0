//! A node's ledger: the only authority over its resources.
//!
//! Contract for the shell: feed inputs through [`Ledger::handle`] and carry out the outputs in order. Every
//! [`LedgerOutput::Journal`] must be on disk before any later output of the same or a later call is carried
//! out. After a restart, call [`Ledger::recover`] with the records. Then, before any other input, feed
//! [`LedgerInput::Listed`] with the workloads that the runtime still runs.

mod clones;
mod entries;
mod handover;
mod in_place;
#[cfg(debug_assertions)]
mod invariants;
mod jobs;
mod orders;
mod promises;
mod record;
mod recover;
mod rest;
mod runtime_events;
mod sources;

use codeco_protocol::checkpoint::Reference;
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::ids::{Incarnation, MemberId, NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::{
    ControlMessage, HeldBrief, HeldPhase, HeldReplica, NodeFacts, Rejection, ReportOrder, RunPhase,
};
use codeco_protocol::resources::Resources;
use codeco_protocol::taints::Taint;
use codeco_protocol::token::{Term, Token};
use codeco_protocol::units::{BootTime, Micros, MilliWatts};
use codeco_protocol::workload::{Workload, WorkloadSpec};

use crate::extensions::JournalledExtensions;
use crate::presence::Presence;
use crate::rules::lease::{LeaseConfig, NodeLease};
use crate::rules::slot::Slot;

pub(crate) use entries::TouchMark;
pub use promises::CopyNeed;
pub use record::{LedgerRecord, Maintenance};
pub(crate) use rest::same_but_for_measurements;

/// Maximum number of replicas that a node remembers, held or closed. Orders for further replicas are not
/// answered.
pub const SLOTS_MAX: usize = 4_096;
/// The node resends its facts after this many leases, even if the lead has acknowledged them.
const FACTS_EVERY_LEASES: u64 = 10;

/// Settings that are fixed for the life of the process.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LedgerConfig {
    /// The node.
    pub id: NodeId,
    /// Its name within the cluster.
    pub name: NodeName,
    /// Labels at the start.
    pub labels: Vec<(String, String)>,
    /// Power when idle and at full load.
    pub power: Option<(MilliWatts, MilliWatts)>,
    /// The traits that the node declares.
    pub traits: codeco_protocol::demands::NodeTraits,
    /// Lease settings.
    pub lease: LeaseConfig,
    /// The base of the interval between requests for a lease; `None` for the lease.
    pub failover: Option<Micros>,
    /// The first nonce of this life of the process.
    pub first_nonce: u64,
}

/// A copy's status, as reported by the runtime.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum RuntimeFact {
    /// Its processes exist.
    Starting,
    /// It is ready.
    Ready,
    /// It has ended and will not be restarted.
    Finished,
    /// It cannot run now.
    Failed,
    /// It was stopped because its lease had ended.
    Fenced,
    /// It is proven not to run.
    Stopped,
    /// It is proven not to run, and has left this checkpoint for the next copy.
    Checkpointed(Reference),
    /// It is being stopped from outside (evicted), and will not run here again.
    Leaving,
    /// It is proven not to run, and the container runtime refuses it for the given reason.
    Rejected(Rejection),
    /// It was not started, because it cannot run beside its predecessor.
    Occupied,
}

/// An input of a ledger.
#[derive(Debug, Clone, PartialEq)]
pub enum LedgerInput {
    /// A control message of `from`, an authenticated member of this cluster.
    Message {
        /// The sender, as its certificate says.
        from: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// The cluster's current lead, as configured or elected.
    LeadIs(MemberId),
    /// Time has passed.
    Tick,
    /// The node's capacity, and the part used by foreign workloads.
    Capacity {
        /// The total capacity.
        capacity: Resources,
        /// Resources used by workloads that CODECO does not manage.
        foreign: Resources,
    },
    /// The node's taints.
    Taints(Vec<Taint>),
    /// The node's labels. They replace those of its configuration.
    Labels(Vec<(String, String)>),
    /// Measured round trips.
    RoundTrips(Vec<(MemberId, Micros)>),
    /// The node's network coordinate.
    Coordinate(Coordinate),
    /// Measured power when idle and at full load. It replaces the declared values.
    Power(MilliWatts, MilliWatts),
    /// An operator cordons, drains or uncordons the node.
    Maintenance(Maintenance),
    /// The workloads that the runtime runs. Fed once, after a start.
    Listed(Vec<Workload>),
    /// A status report from the runtime.
    Runtime {
        /// The replica.
        replica: ReplicaId,
        /// The copy's token.
        token: Token,
        /// The status.
        fact: RuntimeFact,
    },
    /// The failure detector's view of the cluster. Without it the node never rests.
    Presence(Presence),
    /// True if the node measures its copies and protects their neighbours, so that it may get trimmed ones.
    MayTrim(bool),
    /// The promise of a copy that is admitted by use should become this amount.
    Resize(CopyNeed),
    /// All copies that need more than this node can give, and should move.
    Outgrown(Vec<CopyNeed>),
    /// The fleet refuses this node, because it was removed or a clone has taken its place.
    Disowned,
}

/// An effect for the shell to carry out, in order.
#[derive(Debug, Clone, PartialEq)]
pub enum LedgerOutput {
    /// A record that must be on disk before any later output is carried out.
    Journal(LedgerRecord),
    /// A message to a member.
    Send {
        /// The receiver.
        to: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// Start the workload. Idempotent.
    Start(Workload),
    /// The promise of a running copy has changed to the `resources` of this specification. Idempotent.
    Resize(Workload),
    /// Stop the copy, and report [`RuntimeFact::Stopped`] once that is proven. Idempotent.
    Stop {
        /// The replica.
        replica: ReplicaId,
        /// The copy's token.
        token: Token,
    },
    /// Begin to pull the images of a replica's next copy, and tell the lead how far that is. Nothing is promised.
    FetchImages {
        /// The lead that asks.
        lead: MemberId,
        /// The replica.
        replica: ReplicaId,
        /// The images.
        needs: codeco_protocol::image_pulls::ImageNeeds,
    },
    /// Replicas that need a lease may run until this time.
    LeaseUntil(BootTime),
    /// An event for operators.
    Note(LedgerNote),
}

/// An event for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LedgerNote {
    /// The node already remembers `SLOTS_MAX` replicas, so an order was not answered.
    SlotsExhausted,
    /// The runtime runs a workload that is not in the journal; it is being stopped.
    UnknownWorkload(ReplicaId, Token),
    /// The node lost its journal, and took over a running copy under its old token.
    TakenOver(ReplicaId, Token),
    /// A lead of an older term gave an order.
    StaleOrder(Term),
    /// Committed copies were not found at startup, and may run on another machine with the same journal. They
    /// are placed again after this delay.
    WaitsOutEarlierLife(Micros),
    /// The journal belongs to this other member, so all its copies are stopped.
    ForeignJournal(NodeId),
    /// The lease has ended: replicas that need one are stopped until a lead answers.
    LeaseEnded,
    /// An operator has cordoned, drained or uncordoned the node.
    Maintenance(Maintenance),
}

/// The ledger's state for one replica.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The held and closed tokens, which decide whether an order is obeyed.
    pub slot: Slot,
    /// The resources it occupies while held.
    pub resources: Resources,
    /// The expiry time of a reservation.
    pub expires: BootTime,
    /// The workload to run, once committed.
    pub spec: Option<WorkloadSpec>,
    /// The phase reported by the runtime.
    pub run: RunPhase,
    /// The checkpoint left by the ended copy. The entry is closed once the lead has acknowledged it.
    pub checkpoint: Option<Reference>,
    /// True if the copy was not found at startup, and may be running on another machine with the same
    /// journal.
    pub vanished: bool,
    /// The fields that later versions have given the held copy.
    pub extensions: JournalledExtensions,
}

impl Entry {
    /// Returns the token, phase and specification of its copy; `None` for a mere reservation.
    #[must_use]
    pub fn copy(&self) -> Option<(Token, HeldPhase, &WorkloadSpec)> {
        let (token, held) = self.slot.held.filter(|(_, held)| *held != HeldPhase::Reserved)?;
        Some((token, held, self.spec.as_ref()?))
    }

    /// Returns `true` if it has this copy or reservation.
    #[must_use]
    pub fn holds(&self, token: Token) -> bool {
        self.slot.held.is_some_and(|(held, _)| held == token)
    }

    /// Returns `true` for a reservation, and for a copy that runs or may run again. Only those occupy resources and
    /// exclusive sources.
    fn is_occupying(&self) -> bool {
        let has_ended = self.spec.as_ref().is_some_and(|spec| spec.final_phases().contains(self.run));
        self.slot.held.is_some() && !has_ended
    }

    /// Returns `true` for a finished job, which never restarts under its token.
    fn has_finished(&self) -> bool {
        self.run == RunPhase::Finished && self.spec.as_ref().is_some_and(WorkloadSpec::is_job)
    }
}

impl Default for Entry {
    fn default() -> Self {
        Self {
            slot: Slot::default(),
            resources: Resources::default(),
            expires: BootTime(0),
            spec: None,
            run: RunPhase::Waiting,
            checkpoint: None,
            vanished: false,
            extensions: JournalledExtensions::default(),
        }
    }
}

/// The state machine that tracks a node's resources, copies and lease.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Ledger {
    config: LedgerConfig,
    incarnation: Incarnation,
    // True once a lead with a valid lease has accepted this incarnation. Until then, the lead's orders to
    // reserve or commit are not answered.
    admitted: bool,
    term: Term,
    entries: entries::Entries,
    capacity: Resources,
    foreign: Resources,
    taints: Vec<Taint>,
    round_trips: Vec<(MemberId, Micros)>,
    coordinate: Option<Coordinate>,
    lease: NodeLease,
    /// Number of ordered reports sent in this life.
    report_sequence: u64,
    /// Facts sent to the lead and not yet acknowledged, with the nonce of their request.
    facts_in_flight: Option<(u64, NodeFacts)>,
    /// Facts that the lead has acknowledged, with the term and time of the acknowledgement.
    facts_acked: Option<(Term, BootTime, NodeFacts)>,
    // True if `LeaseEnded` has been emitted since the last grant.
    lease_ended_noted: bool,
    lead: Option<MemberId>,
    next_lease_request: BootTime,
    maintenance: Maintenance,
    extensions: JournalledExtensions,
    /// Duration of the last lease granted.
    granted_duration: Micros,
    /// End of the wait for copies that have vanished.
    earlier_life_ends: Option<BootTime>,
    /// The other member that owns this journal, and the incarnation that starts once its copies have ended.
    former_owner: Option<(NodeId, Incarnation)>,
    rest: rest::Rest,
    trimming: promises::Trimming,
}

impl Ledger {
    /// Feeds one input. Outputs are appended to `out`.
    pub fn handle(&mut self, now: BootTime, input: LedgerInput, out: &mut Vec<LedgerOutput>) {
        #[cfg(debug_assertions)]
        let before = self.before_step(&input, out);
        // A node whose capacity has shrunk keeps its copies, so it may already be overcommitted.
        // A list of copies that the journal lacks does not show which of them have ended.
        let is_list = matches!(input, LedgerInput::Listed(_));
        let was_overcommitted = cfg!(debug_assertions) && !self.is_within_capacity();
        self.note_news(&input);
        match input {
            // No order is obeyed while another member's copies are being stopped.
            LedgerInput::Message { .. } if self.former_owner.is_some() => {}
            // A Close for an unknown replica is ignored until the lead has admitted this incarnation. A new
            // journal must not confirm the end of a copy before then.
            LedgerInput::Message { message: ControlMessage::Close { replica, .. }, .. }
                if !self.admitted && !self.entries.contains_key(&replica) => {}
            LedgerInput::Message { from, message } => self.handle_message(now, from, message, out),
            LedgerInput::LeadIs(lead) => {
                if self.lead != Some(lead) {
                    self.lead = Some(lead);
                    self.next_lease_request = now;
                    self.request_lease(now, out);
                }
            }
            LedgerInput::Tick => self.handle_tick(now, out),
            LedgerInput::Capacity { capacity, foreign } => {
                self.capacity = capacity;
                self.foreign = foreign;
                self.wake_if_changed(now, out);
                // Skip the check below: the new capacity may be less than what is allocated.
                return;
            }
            LedgerInput::Disowned => self.stop_lease_free(out),
            LedgerInput::Presence(presence) => self.set_presence(presence),
            LedgerInput::MayTrim(may_trim) => self.set_may_trim(now, may_trim),
            LedgerInput::Resize(need) => self.resize(now, &need, out),
            LedgerInput::Outgrown(copies) => self.set_outgrown(now, copies, out),
            LedgerInput::Taints(taints) => self.set_taints(now, taints, out),
            LedgerInput::Labels(labels) => self.set_labels(now, labels, out),
            LedgerInput::RoundTrips(list) => self.round_trips = list,
            LedgerInput::Coordinate(coordinate) => self.coordinate = Some(coordinate),
            LedgerInput::Power(idle, full) => self.config.power = Some((idle, full)),
            LedgerInput::Maintenance(maintenance) => self.set_maintenance(now, maintenance, out),
            LedgerInput::Listed(running) => self.handle_listed(now, &running, out),
            LedgerInput::Runtime { replica, token, fact } => {
                // The former member's copy has no successor in this cluster, so its checkpoint is dropped.
                let is_void = self.former_owner.is_some() && matches!(fact, RuntimeFact::Checkpointed(_));
                let fact = if is_void { RuntimeFact::Stopped } else { fact };
                self.handle_runtime(now, &replica, token, &fact, out);
                self.reopen_if_empty(out);
            }
        }
        self.entries.end_overlaps();
        self.wake_if_changed(now, out);
        debug_assert!(
            was_overcommitted || is_list || self.is_within_capacity(),
            "I1: allocations fit the capacity"
        );
        #[cfg(debug_assertions)]
        self.check_step(now, &before, out);
    }

    /// Journals the maintenance state, then reports it to the lead at once.
    fn set_maintenance(&mut self, now: BootTime, maintenance: Maintenance, out: &mut Vec<LedgerOutput>) {
        if self.maintenance != maintenance {
            self.maintenance = maintenance;
            out.push(LedgerOutput::Journal(LedgerRecord::Maintenance(maintenance)));
            out.push(LedgerOutput::Note(LedgerNote::Maintenance(maintenance)));
            self.request_lease(now, out);
        }
    }

    /// Reports changed taints to the lead at once, so that it stops sending replicas that would be rejected.
    fn set_taints(&mut self, now: BootTime, taints: Vec<Taint>, out: &mut Vec<LedgerOutput>) {
        if self.taints != taints {
            self.taints = taints;
            self.request_lease(now, out);
        }
    }

    /// Reports changed labels to the lead at once, so that it places by them.
    fn set_labels(&mut self, now: BootTime, labels: Vec<(String, String)>, out: &mut Vec<LedgerOutput>) {
        if self.config.labels != labels {
            self.config.labels = labels;
            self.request_lease(now, out);
        }
    }

    /// The maintenance state set by an operator.
    #[must_use]
    pub fn maintenance(&self) -> Maintenance {
        self.maintenance
    }

    fn handle_tick(&mut self, now: BootTime, out: &mut Vec<LedgerOutput>) {
        let expired: Vec<_> = self
            .entries
            .iter()
            .filter_map(|(replica, entry)| match entry.slot.held {
                Some((token, HeldPhase::Reserved)) if entry.expires <= now => Some((replica.clone(), token)),
                _ => None,
            })
            .collect();
        for (replica, token) in expired {
            self.close_token(&replica, token, out);
        }
        self.close_vanished(now, out);
        if !self.is_in_touch(now) && !self.lease_ended_noted {
            self.lease_ended_noted = true;
            out.push(LedgerOutput::Note(LedgerNote::LeaseEnded));
        }
        if self.next_lease_request <= now {
            self.request_lease(now, out);
        }
    }

    /// Returns the time between two requests for a lease. The node asks three times per lease, so that two lost
    /// answers do no harm. With a shorter failover time it asks three times within that: its lead then expects
    /// it sooner, and most of the lease is left whenever the agent stops.
    fn request_interval(&self) -> Micros {
        let base = self.config.failover.map_or(self.granted_duration, |it| it.min(self.granted_duration));
        Micros(base.0 / 3)
    }

    fn request_lease(&mut self, now: BootTime, out: &mut Vec<LedgerOutput>) {
        self.next_lease_request = now + self.request_interval();
        let Some(lead) = self.lead.filter(|_| self.former_owner.is_none()) else { return };
        let nonce = self.lease.start_request(now);
        self.rest.on_request(nonce);
        self.expect_answer(now);
        let (term_seen, incarnation, held) = (self.term, self.incarnation, self.held_briefs());
        let facts = self.facts_to_send(now, nonce);
        let order = self.next_report_order();
        let fields = facts.as_ref().map_or_default(|_| self.promise_fields(&held));
        let message = ControlMessage::LeaseRequest { nonce, term_seen, incarnation, facts, held, order };
        out.push(LedgerOutput::Send { to: lead, message: message.with_fields(fields) });
        self.send_checkpoints(lead, None, out);
    }

    /// Returns the stamp for the next report, by which the lead detects reordered messages. The first nonce
    /// identifies this life.
    fn next_report_order(&mut self) -> ReportOrder {
        self.report_sequence += 1;
        ReportOrder { life: self.config.first_nonce, number: self.report_sequence }
    }

    /// Returns the node's facts if the lead lacks them or a periodic resend is due.
    fn facts_to_send(&mut self, now: BootTime, nonce: u64) -> Option<NodeFacts> {
        let facts = self.facts();
        let resend_after = Micros(self.config.lease.duration.0.saturating_mul(FACTS_EVERY_LEASES));
        let lead_has_them = self.facts_acked.as_ref().is_some_and(|(term, acked_at, acked)| {
            let age = now.since(*acked_at);
            *term == self.term
                && ((age < resend_after && *acked == facts) || self.may_omit_at_rest(acked, age, &facts))
        });
        if lead_has_them {
            return None;
        }
        // The lead may receive these facts even if its answer is lost, so the earlier acknowledgement is
        // void.
        self.facts_acked = None;
        self.facts_in_flight = Some((nonce, facts.clone()));
        Some(facts)
    }

    /// Closes `token`, journals that, and frees its resources.
    fn close_token(&mut self, replica: &ReplicaId, token: Token, out: &mut Vec<LedgerOutput>) {
        let Some(entry) = self.entries.get_mut(replica) else { return };
        if entry.slot.on_stopped(token) {
            *entry = Entry { slot: entry.slot, ..Entry::default() };
            out.push(LedgerOutput::Journal(LedgerRecord::Closed { replica: replica.clone(), token }));
        }
        self.entries.end_overlaps();
    }

    /// Drops closed tokens that the current term refuses anyway.
    fn prune(&mut self) {
        self.entries.end_overlaps();
        let term = self.term;
        let is_pruned =
            |slot: &Slot| slot.is_worth_keeping(term) && slot.closed.is_none_or(|closed| closed.term >= term);
        // Most stops leave nothing to prune, and readers then need not read all entries.
        if self.entries.values().all(|entry| is_pruned(&entry.slot)) {
            return;
        }
        self.entries.all_mut().retain(|_, entry| {
            if !entry.slot.is_worth_keeping(term) {
                return false;
            }
            // Prune them in held slots too, or a recovered ledger would differ from the one that wrote the
            // journal.
            entry.slot.closed = entry.slot.closed.filter(|closed| closed.term >= term);
            true
        });
    }

    fn raise_term(&mut self, term: Term, out: &mut Vec<LedgerOutput>) {
        if term > self.term {
            self.term = term;
            self.lease.forget_requests();
            out.push(LedgerOutput::Journal(LedgerRecord::Term(term)));
        }
    }

    /// Returns the facts that the node reports about itself.
    #[must_use]
    pub fn facts(&self) -> NodeFacts {
        NodeFacts {
            name: self.config.name.clone(),
            incarnation: self.incarnation,
            capacity: self.capacity.clone(),
            free: self.free(),
            labels: self.config.labels.clone(),
            power: self.config.power,
            cordoned: self.maintenance != Maintenance::Open,
            round_trips: self.round_trips.clone(),
            draining: self.maintenance == Maintenance::Draining,
            coordinate: self.coordinate,
            traits: self.config.traits,
            taints: self.taints.clone(),
        }
    }

    /// The node's capacity.
    #[must_use]
    pub fn capacity(&self) -> &Resources {
        &self.capacity
    }

    /// The resources of workloads that CODECO does not manage.
    #[must_use]
    pub fn foreign(&self) -> &Resources {
        &self.foreign
    }

    /// Returns the resources that are neither held by copies nor used by foreign workloads.
    #[must_use]
    pub fn free(&self) -> Resources {
        self.capacity.minus(&self.foreign).minus(&self.allocated())
    }

    /// Returns the resources held by reservations and copies.
    #[must_use]
    pub fn allocated(&self) -> Resources {
        let held = self.entries().map(|(_, entry)| entry).filter(|entry| entry.is_occupying());
        Resources::of_replicas(held.map(|entry| &entry.resources), &self.capacity)
    }

    /// Returns `true` if allocations fit the capacity, or the capacity is not known yet. Foreign use is
    /// ignored, because it may grow after an allocation.
    fn is_within_capacity(&self) -> bool {
        self.capacity == Resources::default() || self.allocated().fits_in(&self.capacity)
    }

    /// Returns the held reservations and copies, without specifications.
    #[must_use]
    pub fn held_briefs(&self) -> Vec<HeldBrief> {
        self.entries()
            .filter_map(|(replica, entry)| {
                let (token, phase) = entry.slot.held?;
                Some(HeldBrief { replica: replica.clone(), token, phase, run: entry.run })
            })
            .collect()
    }

    /// Returns the committed copies with their specifications. Their checkpoints are marked as not fresh,
    /// which means that a copy may have run since they were made. A lead that adopts a copy from this list
    /// must assume that.
    #[must_use]
    pub fn held(&self) -> Vec<HeldReplica> {
        self.held_briefs()
            .into_iter()
            .filter_map(|brief| {
                let mut spec = self.entries.of_copy(&brief.replica, brief.token)?.spec.clone()?;
                spec.mark_checkpoint_stale();
                Some(HeldReplica { brief, spec })
            })
            .collect()
    }

    /// The replicas known, held or closed. One whose update overlaps on this node appears twice, the old copy first.
    pub fn entries(&self) -> impl Iterator<Item = (&ReplicaId, &Entry)> {
        self.entries.with_predecessors()
    }

    /// The incarnation of the journal.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Returns `true` if a lead with a valid lease has admitted this incarnation.
    #[must_use]
    pub fn is_admitted(&self) -> bool {
        self.admitted
    }

    /// The highest term obeyed.
    #[must_use]
    pub fn term(&self) -> Term {
        self.term
    }

    /// The end of the node's lease.
    #[must_use]
    pub fn lease_until(&self) -> BootTime {
        self.lease.until()
    }

    /// Returns the time at which the next [`LedgerInput::Tick`] is due.
    #[must_use]
    pub fn next_tick(&self) -> BootTime {
        let expiry = self
            .entries
            .values()
            .filter(|entry| matches!(entry.slot.held, Some((_, HeldPhase::Reserved))))
            .map(|entry| entry.expires)
            .chain(self.earlier_life_ends)
            .min();
        expiry.map_or(self.next_lease_request, |expiry| expiry.min(self.next_lease_request))
    }
}

#[cfg(test)]
mod tests;
