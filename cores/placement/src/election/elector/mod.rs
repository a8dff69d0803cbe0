//! The elector: a Raft-like node that votes and, with a majority of the votes, runs the lead of its cluster.
//!
//! Every agent has one. It keeps this member's [`VoterState`] and stores the lead's records, and runs for
//! election when its vote is no longer bound to a lead. While it leads, it drives the [`Lead`] built from
//! these records, holds back the lead's outputs until a majority of the voters has stored the records before
//! them, and reconfigures the electorate.
//!
//! Contract for the shell: as with the other cores, carry out outputs in order, and have every
//! [`ElectorOutput::Journal`] on disk before any later output leaves.

mod backoff;
mod campaign;
#[cfg(debug_assertions)]
mod invariants;
mod leadership;
mod reconfigure;
mod record;
mod replication;
mod resign;
mod rest;
mod seats;

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::election::{ElectionMessage, Position};
use codeco_protocol::ids::{Incarnation, MemberId};
use codeco_protocol::messages::{ControlMessage, VoteSpan};
use codeco_protocol::splitmix;
use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros};

use super::electorate::{Electorate, LeaderRank, Voter, VoterRole};
use super::voter::VoterState;
use crate::extensions::JournalledExtensions;
use crate::lead::{Lead, LeadConfig, LeadInput, LeadOutput, Standing};
use crate::presence::Presence;
use crate::ranking::advice::Advice;
use crate::rules::Rule;
use crate::rules::lease::LeaseConfig;

use backoff::ElectionBackoff;
use campaign::PreVote;
use leadership::Leadership;
pub use record::{ElectionRecord, Entry, PageError, RecoveredJournal, founding_journal};
use replication::IncomingSnapshot;
pub use resign::HandOverCause;

/// Ratio of a node's lease duration, or of a shorter failover time, to a voter's lease. That is the time for
/// which its vote binds it to one lead.
const VOTER_LEASES_PER_NODE_LEASE: u64 = 4;
/// A voter that is silent for this many failover times is replaced.
const LOST_AFTER_LEASES: u64 = 30;

/// Settings that are fixed for the life of the process.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ElectorConfig {
    /// Settings of the lead that this member may become: id, cluster and node leases.
    pub lead: LeadConfig,
    /// The first nonce of this life of the process.
    pub first_nonce: u64,
    /// Seed for the random election delays.
    pub seed: u64,
    /// Lease settings for voters. These leases are shorter than node leases, so that a new lead can renew a
    /// node's lease before the previous lead's grant expires. So no `fence` copy has to stop when a lead
    /// dies.
    pub lease: LeaseConfig,
    /// Silence after which a voter is replaced.
    pub lost_after: Micros,
    /// A term number, derived from the clock, that should exceed every term the journal may have lost.
    pub first_term: u64,
}

impl ElectorConfig {
    /// Creates the default settings, derived from the failover time in `lead`.
    #[must_use]
    pub fn new(lead: LeadConfig, first_nonce: u64, seed: u64) -> Self {
        let pace = lead.pace();
        let lost_after = Micros(pace.duration.0.saturating_mul(LOST_AFTER_LEASES));
        let for_voters = |for_nodes: Micros| Micros(for_nodes.0 / VOTER_LEASES_PER_NODE_LEASE);
        let lease = LeaseConfig {
            duration: for_voters(pace.duration),
            margin: for_voters(pace.margin),
            drift_ppm: pace.drift_ppm,
        };
        Self { lead, first_nonce, seed, lease, lost_after, first_term: 0 }
    }
}

/// Returns the lease for which a vote binds, unless its request names a shorter one. It follows from this member's
/// node lease, or from the one in the lead's records if that is longer. No lead relies on more than the recorded one.
fn vote_lease(config: &ElectorConfig, lead: &Lead) -> LeaseConfig {
    let recorded =
        Micros(lead.recorded_lease().max(config.lead.lease.duration).0 / VOTER_LEASES_PER_NODE_LEASE);
    // The rule is on, except in simulations that show why it is needed.
    if Rule::LongestVoteCounts.is_enabled() { config.lease.at_least(recorded) } else { config.lease }
}

/// An input of an elector.
#[derive(Debug, Clone, PartialEq)]
pub enum ElectorInput {
    /// A control message of an authenticated member: a voter, a node of this cluster, or a home.
    Message {
        /// The sender, as its certificate says.
        from: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// The electorate that the lead of a term has published by gossip. It is used only to learn that this
    /// member was removed or replaced.
    GossipedElectorate {
        /// Its term.
        term: Term,
        /// Its electorate.
        electorate: Electorate,
    },
    /// An operator declares the majority permanently lost. This member becomes the only voter, with a version
    /// and term above those given here and all it knows. Dangerous: if the other voters are alive, there are
    /// two leads until they learn of this.
    Impose {
        /// The highest electorate version seen by any member.
        version: u64,
        /// The highest term seen by any member.
        term: Term,
    },
    /// Forecasts, passed to the lead while this member leads.
    Advice(Advice),
    /// The expected carbon intensity, for the lead.
    Carbon(codeco_protocol::carbon::CarbonForecast),
    /// The wall clock, for the lead.
    Clock(codeco_protocol::units::WallTime),
    /// Time has passed.
    Tick,
    /// The failure detector's view of the cluster. Without it neither the election nor any node rests.
    Presence(Presence),
    /// The fleet's rules, for the lead.
    Rules(Option<std::sync::Arc<codeco_protocol::api::FleetRules>>),
    /// True if the cluster's measurements must stay in it, for the lead.
    Private(bool),
    /// The regions of the classes of sources, for the lead.
    Borders(std::sync::Arc<codeco_protocol::sources::residency::Borders>),
    /// The claims that the nodes report, for the lead.
    Claims(crate::lead::ClaimsByNode),
    /// The sources that the cluster's live nodes report. Every member is told them, so that a new lead knows their ages.
    Sources(crate::sources::SourcesByNode),
    /// The weeks that the cluster's learner expects, for the lead. Until the first, the lead does not learn.
    Weeks(crate::lead::Weeks),
    /// All lost members whose Nodes are known to be deleted in Kubernetes, for the lead in its present term.
    DeletedNodes(BTreeSet<MemberId>),
    /// This process is about to end. It hands the lead over and runs for no election, but still votes.
    Stopping,
}

/// An effect for the shell to carry out, in order.
#[derive(Debug, Clone, PartialEq)]
pub enum ElectorOutput {
    /// A record that must be on disk before any later output is carried out.
    Journal(ElectionRecord),
    /// A message to a member.
    Send {
        /// The receiver.
        to: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// An output of the lead: a decision record or a note.
    Lead(LeadOutput),
    /// An event for operators.
    Note(ElectorNote),
}

/// An event for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ElectorNote {
    /// A majority has voted for this member.
    Elected(Term),
    /// This member has stepped down, for the given reason.
    SteppedDown(Term, &'static str),
    /// This member has ended its term for the given successor.
    HandedOver(Term, Voter, HandOverCause),
    /// A voter was removed because of the standing of its node.
    VoterLeft(Voter, Standing),
    /// The electorate has changed.
    ElectorateChanged {
        /// The new electorate.
        electorate: Electorate,
        /// The voter that was added.
        added: Option<Voter>,
        /// The voter that was removed.
        removed: Option<Voter>,
    },
    /// An operator has made this member the only voter.
    Imposed(Electorate),
    /// A snapshot from the lead could not be decoded.
    BadSnapshot(String),
}

#[derive(Debug, Clone, PartialEq)]
enum RaftRole {
    Follower,
    // Asks the voters whether they would vote for it, before it raises the term.
    PreCandidate(PreVote),
    /// The leader, or still a candidate until `elected` is set.
    Leader(Box<Leadership>),
}

/// A member's part in the election and in the replication of the lead's records.
#[derive(Debug, Clone, PartialEq)]
pub struct Elector {
    config: ElectorConfig,
    incarnation: Incarnation,
    voter_state: VoterState,
    electorate: Option<Electorate>,
    /// The lead's state, built from the records stored here. It makes decisions only while this member leads.
    lead: Lead,
    role: RaftRole,
    /// A candidate must pick a term above this one.
    term_floor: Term,
    /// This member does not run for election before this time.
    not_before: BootTime,
    /// This member does not hand the lead over before this time.
    next_resignation: BootTime,
    is_stopping: bool,
    /// Random delay before a candidacy; `backoff` lengthens it after short-lived terms.
    election_delay: Micros,
    backoff: ElectionBackoff,
    rng_state: u64,
    // The first nonce of the latest candidacy. Nonces match answers to requests for votes.
    nonce_base: u64,
    incoming_snapshot: Option<IncomingSnapshot>,
    /// Records of the promised term that arrived before their predecessors.
    out_of_order: BTreeMap<Position, Entry>,
    /// Version of an electorate from which this voter was removed.
    removed_in_version: Option<u64>,
    /// True if this life of the process has led, or has followed a lead and held its records. Until then, the
    /// member knows only what its own disk says.
    warm: bool,
    presence: Presence,
    fleet_rules: Option<std::sync::Arc<codeco_protocol::api::FleetRules>>,
    is_private: bool,
    borders: std::sync::Arc<codeco_protocol::sources::residency::Borders>,
    claims: crate::lead::ClaimsByNode,
    sources: std::sync::Arc<crate::sources::SourceBook>,
    weeks: Option<crate::lead::Weeks>,
    rest: rest::VoterRest,
    extensions: JournalledExtensions,
}

impl Elector {
    /// Restores an elector from its journal. An empty journal starts the incarnation `fresh`.
    ///
    /// # Errors
    /// [`PageError`] if an installed snapshot cannot be decoded.
    pub fn recover(
        config: ElectorConfig,
        journal: &[ElectionRecord],
        fresh: Incarnation,
        now: BootTime,
    ) -> Result<(Self, Vec<ElectorOutput>), PageError> {
        let recovered = RecoveredJournal::read(journal)?;
        let mut out = Vec::new();
        if recovered.incarnation.is_none() {
            out.push(ElectorOutput::Journal(ElectionRecord::Incarnation(fresh)));
        }
        let (seed, first_nonce) = (config.seed, config.first_nonce);
        let lead = Lead::recover(config.lead.clone(), &recovered.records);
        let elector = Self {
            incarnation: recovered.incarnation.unwrap_or(fresh),
            voter_state: VoterState::recovered(
                recovered.promised,
                recovered.last,
                now,
                &vote_lease(&config, &lead),
            ),
            electorate: recovered.electorate,
            lead,
            role: RaftRole::Follower,
            term_floor: Term::default(),
            not_before: now,
            next_resignation: BootTime(0),
            is_stopping: false,
            election_delay: Micros(0),
            backoff: ElectionBackoff::default(),
            rng_state: seed,
            nonce_base: first_nonce,
            incoming_snapshot: None,
            out_of_order: BTreeMap::new(),
            removed_in_version: None,
            warm: false,
            presence: Presence::default(),
            fleet_rules: None,
            is_private: false,
            borders: std::sync::Arc::default(),
            claims: Default::default(),
            sources: Default::default(),
            weeks: None,
            rest: rest::VoterRest::default(),
            extensions: recovered.extensions,
            config,
        };
        Ok((elector, out))
    }

    /// Feeds one input. Outputs are appended to `out`.
    pub fn handle(&mut self, now: BootTime, input: ElectorInput, out: &mut Vec<ElectorOutput>) {
        #[cfg(debug_assertions)]
        let before = self.before_step(out);
        self.excuse_rest(now);
        // A lead that has just handled an input has also checked its timers, so it needs no tick.
        let mut lead_ticked = false;
        match input {
            ElectorInput::Message { from, message } if message.is_between_voters() => {
                self.handle_voter_message(now, from, message, out);
                lead_ticked = self.lead_ticked_recently(now);
            }
            ElectorInput::Message { from, message } => {
                lead_ticked = true;
                self.feed_lead(now, vec![LeadInput::Message { from, message }], out);
            }
            ElectorInput::GossipedElectorate { term, electorate } => {
                self.handle_gossiped_electorate(now, term, &electorate, out);
            }
            ElectorInput::Carbon(forecast) => {
                lead_ticked = true;
                self.feed_lead(now, vec![LeadInput::Carbon(forecast)], out);
            }
            ElectorInput::Advice(advice) => {
                lead_ticked = true;
                self.feed_lead(now, vec![LeadInput::Advice(advice)], out);
            }
            ElectorInput::Clock(wall) => {
                lead_ticked = true;
                // A snapshot rebuilds the lead from the configuration, and only a lead in office is fed.
                self.config.lead.set_clock(now, wall);
                self.lead.set_clock(now, wall);
                self.feed_lead(now, vec![LeadInput::Clock(wall)], out);
            }
            ElectorInput::DeletedNodes(nodes) => {
                lead_ticked = true;
                self.feed_lead(now, vec![LeadInput::DeletedNodes(nodes)], out);
                self.review_electorate(now);
            }
            ElectorInput::Stopping => self.prepare_to_stop(now),
            ElectorInput::Impose { version, term } => self.impose(now, version, term, out),
            ElectorInput::Presence(presence) => self.set_presence(now, presence),
            ElectorInput::Rules(rules) => self.fleet_rules = rules,
            ElectorInput::Private(is_private) => {
                self.is_private = is_private;
                self.lead.set_private(is_private);
            }
            ElectorInput::Borders(borders) => self.borders = borders,
            ElectorInput::Claims(claims) => self.claims = claims,
            ElectorInput::Sources(nodes) => {
                if *self.sources.nodes() != nodes {
                    std::sync::Arc::make_mut(&mut self.sources).update(now, nodes);
                }
            }
            ElectorInput::Weeks(weeks) => {
                self.weeks = Some(weeks);
                self.lead.set_weeks(self.weeks.clone());
            }
            ElectorInput::Tick => {}
        }
        self.tick_role(now, lead_ticked, out);
        #[cfg(debug_assertions)]
        self.check_step(now, &before, out);
    }

    /// Feeds a batch of inputs. Messages for the lead are handled last, so that it decides once, after all of
    /// them.
    pub fn handle_all(&mut self, now: BootTime, inputs: Vec<ElectorInput>, out: &mut Vec<ElectorOutput>) {
        let mut to_lead = Vec::new();
        let mut has_acknowledgements = false;
        for input in inputs {
            match input {
                ElectorInput::Message { from, message } if !message.is_between_voters() => {
                    to_lead.push(LeadInput::Message { from, message });
                }
                // A voter acknowledges each record, so these too are acted on once.
                ElectorInput::Message {
                    from,
                    message: ControlMessage::Election(ElectionMessage::Stored { life, last }),
                } => {
                    self.handle_stored(now, from, life, last, out);
                    has_acknowledgements = true;
                }
                other => self.handle(now, other, out),
            }
        }
        if has_acknowledgements || !to_lead.is_empty() {
            #[cfg(debug_assertions)]
            let before = self.before_step(out);
            self.excuse_rest(now);
            let lead_ticked = !to_lead.is_empty() || self.lead_ticked_recently(now);
            if !to_lead.is_empty() {
                self.feed_lead(now, to_lead, out);
            }
            self.tick_role(now, lead_ticked, out);
            #[cfg(debug_assertions)]
            self.check_step(now, &before, out);
        }
    }

    fn handle_voter_message(
        &mut self,
        now: BootTime,
        from: MemberId,
        message: ControlMessage,
        out: &mut Vec<ElectorOutput>,
    ) {
        match message.into_parts() {
            (ControlMessage::Election(message), fields) => {
                // A span that cannot be read counts as absent, which binds for longer.
                let span = fields.get().ok().flatten().and_then(VoteSpan::read);
                self.handle_election(now, from, message, span, out);
            }
            (ControlMessage::Extension(kind), _) => {
                if let Ok(Some(resigned)) = kind.get() {
                    self.handle_resigned(now, from, &resigned, out);
                }
            }
            _ => {}
        }
    }

    fn handle_election(
        &mut self,
        now: BootTime,
        from: MemberId,
        message: ElectionMessage,
        span: Option<Micros>,
        out: &mut Vec<ElectorOutput>,
    ) {
        use ElectionMessage as M;
        // In every message, the field `life` holds the incarnation of the voter's journal. A page is one part
        // of a snapshot.
        match message {
            M::Ask { life: incarnation, nonce, term, last, pre_vote: is_pre_vote } => {
                let request = campaign::VoteRequest { nonce, term, last, pre_vote: is_pre_vote, span };
                // A member may ask for votes, and send pages or records, only in a term that it owns.
                if self.check_incarnation(from, incarnation, out) && term.owner == from {
                    self.handle_vote_request(now, request, out);
                }
            }
            M::Granted { life: incarnation, nonce, term, pre_vote: is_pre_vote, last } => {
                let voter = Voter { member: from, incarnation };
                if is_pre_vote {
                    self.handle_pre_vote_granted(now, voter, term, out);
                } else {
                    self.handle_vote_granted(now, voter, nonce, term, last, out);
                }
            }
            M::Refused { life: incarnation, promised } => {
                self.handle_refused(now, Voter { member: from, incarnation }, promised, out);
            }
            M::Invite => self.send(from, M::Life { life: self.incarnation }, out),
            M::Life { life: incarnation } => self.handle_incarnation(now, from, incarnation),
            M::Page { life: incarnation, at, number, pages, bytes } => {
                if self.check_incarnation(from, incarnation, out) && at.term.owner == from {
                    self.handle_page(from, replication::Page { at, number, pages, bytes }, out);
                }
            }
            M::Taken { life: incarnation, at, pages } => {
                self.handle_page_ack(now, from, incarnation, at, pages, out);
            }
            M::Append { life: incarnation, at, record } => {
                if self.check_incarnation(from, incarnation, out) && at.term.owner == from {
                    self.handle_append(from, at, &record, out);
                }
            }
            M::Stored { life: incarnation, last } => self.handle_stored(now, from, incarnation, last, out),
            M::Rest { nonce, term } => self.handle_rest(now, from, (term, nonce), out),
            M::Resting { nonce, term } => self.handle_resting(from, (term, nonce)),
        }
    }

    /// Returns `true` if a message is addressed to this incarnation. Otherwise sends the current incarnation
    /// to the sender.
    fn check_incarnation(
        &self,
        from: MemberId,
        addressed_to: Incarnation,
        out: &mut Vec<ElectorOutput>,
    ) -> bool {
        if addressed_to != self.incarnation {
            self.send(from, ElectionMessage::Life { life: self.incarnation }, out);
        }
        addressed_to == self.incarnation
    }

    /// Runs the timers of the current role.
    fn tick_role(&mut self, now: BootTime, lead_ticked: bool, out: &mut Vec<ElectorOutput>) {
        match &self.role {
            RaftRole::Follower => {
                if self.election_deadline().is_some_and(|due| due <= now) {
                    self.start_pre_vote(now, out);
                }
            }
            RaftRole::PreCandidate(_) => self.tick_pre_vote(now, out),
            RaftRole::Leader(_) => self.tick_leadership(now, lead_ticked, out),
        }
    }

    fn send(&self, to: MemberId, message: ElectionMessage, out: &mut Vec<ElectorOutput>) {
        out.push(ElectorOutput::Send { to, message: ControlMessage::Election(message) });
    }

    fn me(&self) -> Voter {
        Voter { member: self.config.lead.id, incarnation: self.incarnation }
    }

    /// Returns the lease settings for voters, not those for nodes.
    fn lease(&self) -> LeaseConfig {
        self.config.lease
    }

    /// Returns a pseudo-random duration shorter than `below`.
    fn random_below(&mut self, below: Micros) -> Micros {
        Micros(splitmix::draw(&mut self.rng_state) % below.0.max(1))
    }

    /// Returns the lead if this member is the elected leader, even if it may not act right now.
    #[must_use]
    pub fn elected_lead(&self) -> Option<&Lead> {
        match &self.role {
            RaftRole::Leader(leadership) if leadership.elected => Some(&self.lead),
            _ => None,
        }
    }

    /// Returns this member's rank if it is the elected leader.
    #[must_use]
    pub fn leader_rank(&self) -> Option<LeaderRank> {
        Some(LeaderRank::new(self.electorate()?.version(), self.elected_lead()?.term()))
    }

    /// Returns `true` if this member may act as lead now: its lease is valid and a majority has stored the
    /// term's first snapshot.
    #[must_use]
    pub fn is_leading(&self, now: BootTime) -> bool {
        matches!(&self.role, RaftRole::Leader(leadership) if leadership.elected && leadership.may_act(now))
    }

    /// Returns the lead's state as stored here, regardless of which member leads.
    #[must_use]
    pub fn lead(&self) -> &Lead {
        &self.lead
    }

    /// The incarnation of the journal.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The electorate, as known to this member.
    #[must_use]
    pub fn electorate(&self) -> Option<&Electorate> {
        match &self.role {
            RaftRole::Leader(leadership) => Some(leadership.quorum.electorate()),
            _ => self.electorate.as_ref(),
        }
    }

    /// This member's state as a voter.
    #[must_use]
    pub fn voter_state(&self) -> &VoterState {
        &self.voter_state
    }

    /// Returns the members that the election needs connections to: all other voters, and the learners (future
    /// voters that already receive the records). Empty unless this member is a voter.
    pub fn peers(&self) -> impl Iterator<Item = MemberId> {
        let voters =
            self.electorate().into_iter().flat_map(Electorate::voters).map(|(voter, _)| voter.member);
        let followers = match &self.role {
            RaftRole::Leader(leadership) => Some(leadership.followers.keys().copied()),
            _ => None,
        };
        let is_voter = self.electorate().is_some_and(|electorate| electorate.contains(self.me()));
        let own_id = self.me().member;
        voters.chain(followers.into_iter().flatten()).filter(move |member| is_voter && *member != own_id)
    }

    /// Returns the end of the lease that `voter` has granted to this member; zero unless this member is
    /// candidate or leader.
    #[must_use]
    pub fn granted_until(&self, voter: Voter) -> BootTime {
        match &self.role {
            RaftRole::Leader(leadership) => leadership.quorum.granted_until(voter),
            _ => BootTime(0),
        }
    }

    /// Returns each voter with its role and the sequence number of its last stored record; empty unless this
    /// member is candidate or leader.
    pub fn replication_progress(&self) -> impl Iterator<Item = (Voter, VoterRole, Option<u64>)> {
        let leadership = match &self.role {
            RaftRole::Leader(reign) => Some(reign),
            _ => None,
        };
        leadership.into_iter().flat_map(|leadership| {
            leadership
                .quorum
                .electorate()
                .voters()
                .map(|(voter, role)| (voter, role, leadership.quorum.stored_by(voter)))
        })
    }

    /// Position of the last record here.
    #[must_use]
    pub fn last(&self) -> Position {
        self.voter_state.last()
    }

    /// Returns the current state as a compacted journal.
    #[must_use]
    pub fn snapshot(&self) -> Vec<ElectionRecord> {
        let mut records = vec![ElectionRecord::Incarnation(self.incarnation)];
        records.extend(self.extensions.changes().map(ElectionRecord::Extended));
        if self.voter_state.promised() != Term::default() {
            records.push(ElectionRecord::Promised(self.voter_state.promised()));
        }
        if let Some(electorate) = self.electorate() {
            records.extend(record::snapshot_records(
                self.voter_state.last(),
                electorate,
                self.lead.snapshot(),
            ));
        }
        records
    }

    /// Returns the time at which the next [`ElectorInput::Tick`] is due.
    #[must_use]
    pub fn next_tick(&self, now: BootTime) -> BootTime {
        let idle_tick = now + self.presence.interval().max(Micros::from_secs(1));
        let next = match &self.role {
            RaftRole::Follower => self.election_deadline().unwrap_or(idle_tick),
            RaftRole::PreCandidate(pre_vote) => pre_vote.next_send.min(pre_vote.deadline),
            RaftRole::Leader(leadership) => match leadership.rest.until {
                Some(until) => self.lead.next_source_look().map_or(until, |look| until.min(look)),
                None => leadership.next_tick().min(self.lead.next_tick(now)),
            },
        };
        // The lower limit prevents a busy loop on an overdue timer.
        next.max(now + Micros::from_millis(2))
    }
}

#[cfg(test)]
mod tests;
