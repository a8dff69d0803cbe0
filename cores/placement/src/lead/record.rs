//! The records that a lead journals before it acts, and their replay.

use codeco_protocol::checkpoint::Reference;
use codeco_protocol::demands::PlaceRules;
use codeco_protocol::ids::{MemberId, NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::AppContext;
use codeco_protocol::token::{Epoch, MandateId, Term, Token};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::workload::WorkloadSpec;

use super::handover::StoredCheckpoint;
use super::lease_rules::LongestLease;
use super::{HandedBack, Lead, LeadOutput, Mandate, Member};
use crate::extensions::ExtensionChange;

/// A reason to hold back a mandate's next copy, since another may be running unseen by this lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Hold {
    /// The home may have given the replica to another cluster.
    Unconfirmed,
    /// A copy may still run without a lease, under the replica's earlier policy.
    Unleased,
}

/// One record of a lead's journal. `compat/lead.rs` has its encoding. A voter stops at a record that it cannot
/// decode, so new state goes into `Extended`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum LeadRecord {
    /// A term begins.
    Term(Term),
    /// A node belongs to the cluster.
    Enrolled {
        /// The node.
        node: NodeId,
        /// Its name.
        name: NodeName,
    },
    /// A mandate was accepted, or its specification, the node of its data, the run of its job or its part in a range has
    /// changed.
    Mandated {
        /// The replica.
        replica: ReplicaId,
        /// The home's epoch.
        epoch: Epoch,
        /// The mandate.
        mandate: MandateId,
        /// The workload to run.
        spec: WorkloadSpec,
        /// Labels its node must have.
        node_selector: Vec<(String, String)>,
        /// The application.
        context: AppContext,
        /// Further placement rules.
        rules: PlaceRules,
    },
    /// The home has recalled a mandate.
    Recalled {
        /// The replica.
        replica: ReplicaId,
    },
    /// A mandate is handed back to its home.
    HandedBack {
        /// The replica.
        replica: ReplicaId,
        /// The home's epoch.
        epoch: Epoch,
        /// The mandate.
        mandate: MandateId,
    },
    /// An owed copy: one that was left on a lost node or is being replaced. The lead must still stop it or
    /// adopt it again.
    Owed {
        /// The node.
        node: NodeId,
        /// The replica.
        replica: ReplicaId,
        /// The copy's token.
        token: Token,
    },
    /// An owed copy has ended or was adopted again.
    Settled {
        /// The node.
        node: NodeId,
        /// The replica.
        replica: ReplicaId,
    },
    /// Mandates handed back in older terms are dropped from the history, because every member has reported
    /// since.
    HistoryForgotten,
    /// A node was waited out: `fence` copies placed there in an older term never run again.
    WaitedOut {
        /// The node.
        node: NodeId,
        /// The term in which it was waited out.
        term: Term,
    },
    /// A node was removed, by an operator or with its Node. None of its copies runs any more.
    Forgotten {
        /// The node.
        node: NodeId,
    },
    /// A mandate's context or rules have changed, but not its specification.
    Amended {
        /// The replica.
        replica: ReplicaId,
        /// The application.
        context: AppContext,
        /// Further placement rules, with the uplink bandwidth that was granted.
        rules: PlaceRules,
    },
    /// A node is excluded from the brake's count until it reports again, or is included again.
    ExcludedFromBrake {
        /// The node.
        node: NodeId,
        /// True if the node is excluded.
        out: bool,
    },
    /// Another home has adopted the application of a mandate.
    Rehomed {
        /// The replica.
        replica: ReplicaId,
        /// The epoch of the new home.
        home: Epoch,
    },
    /// A copy has left a checkpoint for the next copy.
    Checkpoint {
        /// The replica.
        replica: ReplicaId,
        /// Its home.
        home: MemberId,
        /// The checkpoint reference.
        reference: Reference,
        /// The first copy that was given the checkpoint, if any. For later copies it is not fresh, since that
        /// copy may have changed the state.
        given_to: Option<Token>,
    },
    /// A mandate's next copy is held back.
    Held {
        /// The replica.
        replica: ReplicaId,
        /// The reason.
        hold: Hold,
    },
    /// A reason to hold back a mandate's next copy has ended.
    Released {
        /// The replica.
        replica: ReplicaId,
        /// The reason.
        hold: Hold,
    },
    /// The longest lease that a node may hold has changed.
    LongestLease {
        /// Increases with each change, because voters of 0.1.0 keep the record with the highest number.
        version: u64,
        /// The lease.
        duration: Micros,
    },
    /// A job's run has ended. Voters of 0.1.0 keep the record after its mandate or generation has changed, so
    /// it names both.
    JobFinished {
        /// The replica.
        replica: ReplicaId,
        /// The home's epoch.
        epoch: Epoch,
        /// The mandate.
        mandate: MandateId,
        /// Generation of the specification that ran.
        generation: u64,
        /// The time from which the job's schedule counts.
        since: WallTime,
    },
    /// A job's next run is due.
    JobDue {
        /// The replica.
        replica: ReplicaId,
    },
    /// A field or a kind of record of a later version; see [`crate::extensions`].
    Extended {
        /// The replica whose mandate it ends with; `None` for the whole cluster.
        replica: Option<ReplicaId>,
        /// The change.
        change: ExtensionChange,
    },
}

impl Lead {
    /// Applies a record replicated from the current lead, so that this member can succeed it.
    pub fn apply_replicated(&mut self, record: &LeadRecord) {
        self.replay(record);
    }

    pub(super) fn replay(&mut self, record: &LeadRecord) {
        match record {
            LeadRecord::Term(term) => self.term = self.term.max(*term),
            LeadRecord::Enrolled { node, name } => {
                self.departures.on_joined(*node);
                if self.members.insert(*node, Member::new(name.clone(), BootTime(0))).is_some() {
                    // The node's list of copies was reset, so all mandates must be rechecked.
                    self.mandates.wake_matching(|_| true);
                }
            }
            LeadRecord::Mandated { replica, epoch, mandate, spec, node_selector, context, rules } => {
                let recorded = Mandate::new(
                    *epoch,
                    *mandate,
                    spec.clone(),
                    node_selector.clone(),
                    context.clone(),
                    rules.clone(),
                );
                let Some(mut rebuilt) = self.replay_data(replica, recorded) else { return };
                // A newer specification that arrives after a recall does not undo the recall.
                rebuilt.recalled = self.mandates.get(replica).is_some_and(|previous| {
                    previous.recalled && (previous.epoch, previous.mandate) == (*epoch, *mandate)
                });
                // The same mandate with a new specification keeps its other journalled state.
                if let Some(previous) = self.mandates.get(replica)
                    && (previous.epoch, previous.mandate) == (*epoch, *mandate)
                {
                    rebuilt.home = previous.home;
                    rebuilt.extensions = previous.extensions.clone();
                    rebuilt.holds.finished =
                        previous.holds.finished.filter(|_| previous.spec.generation == spec.generation);
                    (rebuilt.holds.unconfirmed, rebuilt.holds.unleased) =
                        (previous.holds.unconfirmed, previous.holds.unleased);
                    // A checkpoint that the home supplies later predates the copies that have run here since.
                    let offered = rebuilt.checkpoint.take().map(StoredCheckpoint::into_stale);
                    rebuilt.checkpoint = previous.checkpoint.clone().or(offered);
                }
                self.mandates.insert(replica, rebuilt);
            }
            LeadRecord::Rehomed { replica, home } => {
                if let Some(mandate) = self.mandates.get_mut(replica) {
                    mandate.home = *home;
                }
            }
            LeadRecord::Recalled { replica } => {
                if let Some(mandate) = self.mandates.get_mut(replica) {
                    mandate.recalled = true;
                }
            }
            LeadRecord::Checkpoint { replica, home, reference, given_to } => {
                let checkpoint = Some(StoredCheckpoint { reference: reference.clone(), given_to: *given_to });
                if let Some(m) = self.mandates.get_mut(replica).filter(|m| m.epoch.owner == *home) {
                    m.checkpoint = checkpoint;
                } else if let Some(entry) = self.handed_back.get_mut(&(replica.clone(), *home)) {
                    entry.checkpoint = checkpoint;
                }
            }
            LeadRecord::HandedBack { replica, epoch, mandate } => {
                self.keep_returned(replica);
                let checkpoint = self
                    .mandates
                    .remove(replica)
                    .filter(|m| m.mandate == *mandate)
                    .and_then(|m| m.checkpoint);
                // A home that has raised its epoch gets a second record, which must not erase the checkpoint.
                let earlier = self.handed_back.remove(&(replica.clone(), epoch.owner));
                let checkpoint =
                    checkpoint.or(earlier.filter(|it| it.mandate == *mandate).and_then(|it| it.checkpoint));
                let entry = HandedBack { epoch: *epoch, mandate: *mandate, term: self.term, checkpoint };
                self.handed_back.insert((replica.clone(), epoch.owner), entry);
            }
            LeadRecord::Owed { node, replica, token } => {
                self.owed.entry(*node).or_default().insert(replica.clone(), *token);
            }
            LeadRecord::Settled { node, replica } => {
                if let Some(list) = self.owed.get_mut(node) {
                    let settled = list.remove(replica);
                    if let Some(mandate) = self.mandates.get_mut(replica) {
                        // If the settled copy was the outgoing one (serving until its replacement was ready),
                        // forget it.
                        mandate.change.outgoing =
                            mandate.change.outgoing.take().filter(|o| Some(o.placement.token) != settled);
                    }
                    if list.is_empty() {
                        self.owed.remove(node);
                    }
                }
                self.stop_waiting_for_node(replica);
            }
            LeadRecord::WaitedOut { node, term } => {
                let latest = self.waited_out.entry(*node).or_default();
                *latest = (*latest).max(*term);
            }
            LeadRecord::Forgotten { node } => {
                self.members.remove(node);
                self.departures.on_forgotten(*node);
                self.mandates.forget_load(*node);
                let owed = self.owed.remove(node).unwrap_or_default();
                self.excluded_from_brake.remove(node);
                for replica in owed.keys() {
                    self.stop_waiting_for_node(replica);
                }
                self.mandates.for_each_awake(|_, mandate| {
                    mandate.change.outgoing =
                        mandate.change.outgoing.take().filter(|outgoing| outgoing.placement.node != *node);
                });
            }
            LeadRecord::Amended { replica, context, rules } => {
                if let Some(mandate) = self.mandates.get_mut(replica) {
                    mandate.context = context.clone();
                    mandate.rules = rules.clone();
                }
            }
            LeadRecord::ExcludedFromBrake { node, out: true } => {
                self.excluded_from_brake.insert(*node);
            }
            LeadRecord::ExcludedFromBrake { node, out: false } => {
                self.excluded_from_brake.remove(node);
            }
            LeadRecord::HistoryForgotten => {
                let term = self.term;
                self.handed_back.retain(|_, entry| entry.term >= term);
                self.prune_returned();
            }
            LeadRecord::Held { replica, hold } | LeadRecord::Released { replica, hold } => {
                let Some(mandate) = self.mandates.get_mut(replica) else { return };
                let is_held = matches!(record, LeadRecord::Held { .. });
                match hold {
                    Hold::Unconfirmed => mandate.holds.unconfirmed = is_held,
                    Hold::Unleased => mandate.holds.unleased = is_held,
                }
            }
            LeadRecord::LongestLease { version, duration } => {
                self.longest_lease = LongestLease { version: *version, duration: *duration };
            }
            LeadRecord::JobFinished { replica, since, .. } => {
                let Some(mandate) = self.mandates.get_mut(replica) else { return };
                // The record of another mandate or generation is obsolete.
                let is_current = *record == mandate.finished_record(replica, *since);
                mandate.holds.finished = is_current.then_some(*since);
            }
            LeadRecord::JobDue { replica } => {
                if let Some(mandate) = self.mandates.get_mut(replica) {
                    mandate.holds.finished = None;
                }
            }
            LeadRecord::Extended { replica: None, change } => self.extensions.apply(change),
            LeadRecord::Extended { replica: Some(replica), change } => {
                if let Some(mandate) = self.mandates.get_mut(replica) {
                    mandate.extensions.apply(change);
                }
            }
        }
    }

    /// Stops a replica from waiting for its lost node, once its last owed copy is settled.
    fn stop_waiting_for_node(&mut self, replica: &ReplicaId) {
        if !self.owed.values().any(|list| list.contains_key(replica))
            && let Some(mandate) = self.mandates.get_mut(replica)
            // Only if this lead has seen a copy itself, or all nodes have reported. An owed copy inherited
            // from a previous lead may be older than a copy on a node that has not reported yet.
            && (mandate.search.last.is_some() || self.takeover.all_reported())
        {
            mandate.holds.on_missing_node = false;
        }
    }

    /// Applies a record and emits it for the journal.
    pub(super) fn record(&mut self, record: LeadRecord, out: &mut Vec<LeadOutput>) {
        #[cfg(debug_assertions)]
        self.check_record(&record);
        self.replay(&record);
        out.push(LeadOutput::Journal(record));
    }

    /// Returns the current state as a compacted journal.
    #[must_use]
    pub fn snapshot(&self) -> Vec<LeadRecord> {
        let mut records: Vec<LeadRecord> = self.returned_records().collect();
        // History comes before mandates, because replaying a `HandedBack` would remove a newer mandate. It is
        // sorted by term, because replay files each entry under the latest `Term` record before it.
        let mut history: Vec<_> = self.handed_back.iter().collect();
        history.sort_by_key(|(key, entry)| (entry.term, *key));
        let mut term = Term::default();
        for ((replica, home), entry) in history {
            if entry.term > term {
                term = entry.term;
                records.push(LeadRecord::Term(term));
            }
            records.push(LeadRecord::HandedBack {
                replica: replica.clone(),
                epoch: entry.epoch,
                mandate: entry.mandate,
            });
            records.extend(entry.checkpoint.as_ref().map(|checkpoint| checkpoint.record(replica, *home)));
        }
        records.push(LeadRecord::Term(self.term));
        let LongestLease { version, duration } = self.longest_lease;
        records.push(LeadRecord::LongestLease { version, duration });
        records
            .extend(self.extensions.changes().map(|change| LeadRecord::Extended { replica: None, change }));
        records.extend(self.forgotten_nodes().map(|node| LeadRecord::Forgotten { node }));
        for (node, member) in &self.members {
            records.push(LeadRecord::Enrolled { node: *node, name: member.name.clone() });
        }
        for (replica, m) in self.mandates.iter() {
            records.push(m.record(replica));
            let held = |hold| LeadRecord::Held { replica: replica.clone(), hold };
            records.extend(m.holds.unconfirmed.then(|| held(Hold::Unconfirmed)));
            records.extend(m.holds.unleased.then(|| held(Hold::Unleased)));
            records.extend(m.holds.finished.map(|since| m.finished_record(replica, since)));
            let extended = |change| LeadRecord::Extended { replica: Some(replica.clone()), change };
            records.extend(m.extensions.changes().map(extended));
            if m.home != m.epoch {
                records.push(LeadRecord::Rehomed { replica: replica.clone(), home: m.home });
            }
            if m.recalled {
                records.push(LeadRecord::Recalled { replica: replica.clone() });
            }
            records.extend(m.checkpoint.as_ref().map(|checkpoint| checkpoint.record(replica, m.epoch.owner)));
        }
        for (node, term) in &self.waited_out {
            records.push(LeadRecord::WaitedOut { node: *node, term: *term });
        }
        for node in &self.excluded_from_brake {
            records.push(LeadRecord::ExcludedFromBrake { node: *node, out: true });
        }
        for (node, list) in &self.owed {
            for (replica, token) in list {
                records.push(LeadRecord::Owed { node: *node, replica: replica.clone(), token: *token });
            }
        }
        records
    }
}
