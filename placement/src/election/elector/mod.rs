//! The elector: a Raft-like node that votes and, with a majority of the votes, runs the lead of its cluster.
//!
//! Every agent has one. It keeps this member's [`Ballot`] and its copy of the lead's records, and runs for
//! election when its vote is no longer bound to a lead. While it leads, it drives the [`Lead`] built from
//! these records, holds back the lead's outputs until a majority of the voters has stored the records before
//! them, and reconfigures the electorate.
//!
//! Contract for the shell: as with the other cores, carry out outputs in order, and have every
//! [`ElectorOutput::Journal`] on disk before any later output leaves.

mod campaign;
mod copies;
mod record;
mod reign;
mod tend;
mod unrest;

use std::collections::BTreeMap;

use codeco_protocol::election::{ElectionMessage, Position};
use codeco_protocol::ids::{Incarnation, MemberId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros};

use super::electorate::{Electorate, Role, Voter};
use super::voter::Ballot;
use crate::advice::Advice;
use crate::lead::{Lead, LeadConfig, LeadInput, LeadOutput};
use crate::lease::LeaseConfig;
use crate::rules::Rule;

use campaign::Canvass;
use copies::Incoming;
pub use record::{ElectionRecord, Entry, PageError, Written, founding};
use reign::Reign;
use unrest::Unrest;

/// Ratio of a node's lease duration to a voter's.
const VOTES_PER_LEASE: u64 = 4;
/// A voter that is silent for this many node leases is replaced.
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
    /// node's lease before the previous lead's grant expires. No `fence` copy has to stop when a lead dies.
    pub lease: LeaseConfig,
    /// Silence after which a voter is replaced.
    pub lost_after: Micros,
    /// A term number, derived from the clock, that should exceed every term the journal may have lost.
    pub first_term: u64,
}

impl ElectorConfig {
    /// Defaults.
    #[must_use]
    pub fn new(lead: LeadConfig, first_nonce: u64, seed: u64) -> Self {
        let lost_after = Micros(lead.lease.duration.0.saturating_mul(LOST_AFTER_LEASES));
        let part = |whole: Micros| Micros(whole.0 / VOTES_PER_LEASE);
        let lease = LeaseConfig {
            duration: part(lead.lease.duration),
            margin: part(lead.lease.margin),
            drift_ppm: lead.lease.drift_ppm,
        };
        Self { lead, first_nonce, seed, lease, lost_after, first_term: 0 }
    }
}

/// Returns the lease for which a vote binds. It lasts as long as the lead relies on it, even if the lead is
/// configured with a longer lease than this member.
fn binding(config: &ElectorConfig, lead: &Lead) -> LeaseConfig {
    let recorded = Micros(lead.recorded_lease().0 / VOTES_PER_LEASE);
    if Rule::LongestVoteCounts.holds() { config.lease.at_least(recorded) } else { config.lease }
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
    /// member was removed.
    Heard {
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
    /// The wall clock, for the lead.
    Clock(codeco_protocol::units::WallTime),
    /// Time has passed.
    Tick,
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
    Resigned(Term, &'static str),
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
enum Standing {
    Idle,
    Canvassing(Canvass),
    /// The leader, or still a candidate until `elected` is set.
    Reigning(Box<Reign>),
}

/// A member's part in the election and in the replication of the lead's records.
#[derive(Debug, Clone, PartialEq)]
pub struct Elector {
    config: ElectorConfig,
    life: Incarnation,
    ballot: Ballot,
    electorate: Option<Electorate>,
    /// The lead's state, built from the records stored here. It makes decisions only while this member leads.
    lead: Lead,
    standing: Standing,
    /// A candidate must pick a term above this one.
    floor: Term,
    /// This member does not run for election before this time.
    not_before: BootTime,
    /// Random delay before a candidacy; `backoff` lengthens it after short-lived terms.
    pause: Micros,
    unrest: Unrest,
    luck: u64,
    nonces: u64,
    incoming: Option<Incoming>,
    /// Records of the promised term that arrived before their predecessors.
    early: BTreeMap<Position, Entry>,
    /// Version of an electorate from which this voter was removed.
    left_out_by: Option<u64>,
    /// True if this life of the process has led, or has followed a lead and held its records. False after a
    /// cold start.
    warm: bool,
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
        let written = Written::read(journal)?;
        let mut out = Vec::new();
        if written.life.is_none() {
            out.push(ElectorOutput::Journal(ElectionRecord::Life(fresh)));
        }
        let (seed, first_nonce) = (config.seed, config.first_nonce);
        let lead = Lead::recover(config.lead.clone(), &written.records);
        let elector = Self {
            life: written.life.unwrap_or(fresh),
            ballot: Ballot::recovered(written.promised, written.last, now, &binding(&config, &lead)),
            electorate: written.electorate,
            lead,
            standing: Standing::Idle,
            floor: Term::default(),
            not_before: now,
            pause: Micros(0),
            unrest: Unrest::default(),
            luck: seed,
            nonces: first_nonce,
            incoming: None,
            early: BTreeMap::new(),
            left_out_by: None,
            warm: false,
            config,
        };
        Ok((elector, out))
    }

    /// Feeds one input. Outputs are appended to `out`.
    pub fn handle(&mut self, now: BootTime, input: ElectorInput, out: &mut Vec<ElectorOutput>) {
        // A lead that has just handled an input has also checked its timers, so it needs no tick.
        let mut looked = false;
        match input {
            ElectorInput::Message { from, message: ControlMessage::Election(message) } => {
                self.handle_election(now, from, message, out);
                looked = self.looked_lately(now);
            }
            ElectorInput::Message { from, message } => {
                looked = true;
                self.feed_lead(now, vec![LeadInput::Message { from, message }], out);
            }
            ElectorInput::Heard { term, electorate } => self.handle_heard(now, term, &electorate, out),
            ElectorInput::Advice(advice) => {
                looked = true;
                self.feed_lead(now, vec![LeadInput::Advice(advice)], out);
            }
            ElectorInput::Clock(wall) => {
                looked = true;
                self.feed_lead(now, vec![LeadInput::Clock(wall)], out);
            }
            ElectorInput::Impose { version, term } => self.impose(now, version, term, out),
            ElectorInput::Tick => {}
        }
        self.work(now, looked, out);
    }

    /// Feeds a batch of inputs. Messages for the lead are handled last, so that it decides once, after all of
    /// them.
    pub fn handle_all(&mut self, now: BootTime, inputs: Vec<ElectorInput>, out: &mut Vec<ElectorOutput>) {
        let mut to_lead = Vec::new();
        for input in inputs {
            match input {
                ElectorInput::Message { from, message }
                    if !matches!(message, ControlMessage::Election(_)) =>
                {
                    to_lead.push(LeadInput::Message { from, message });
                }
                other => self.handle(now, other, out),
            }
        }
        if !to_lead.is_empty() {
            self.feed_lead(now, to_lead, out);
            self.work(now, true, out);
        }
    }

    fn handle_election(
        &mut self,
        now: BootTime,
        from: MemberId,
        message: ElectionMessage,
        out: &mut Vec<ElectorOutput>,
    ) {
        use ElectionMessage as M;
        match message {
            M::Ask { life, nonce, term, last, canvass } => {
                let ask = campaign::Ask { nonce, term, last, canvass };
                if self.is_meant(from, life, out) && term.owner == from {
                    self.handle_ask(now, ask, out);
                }
            }
            M::Granted { life, nonce, term, canvass, last } => {
                let voter = Voter { member: from, incarnation: life };
                if canvass {
                    self.handle_willing(now, voter, term, out);
                } else {
                    self.handle_granted(now, voter, nonce, term, last, out);
                }
            }
            M::Refused { life, promised } => {
                self.handle_refused(now, Voter { member: from, incarnation: life }, promised, out);
            }
            M::Invite => self.send(from, M::Life { life: self.life }, out),
            M::Life { life } => self.handle_life(now, from, life),
            M::Page { life, at, number, pages, bytes } => {
                if self.is_meant(from, life, out) && at.term.owner == from {
                    self.handle_page(from, copies::Page { at, number, pages, bytes }, out);
                }
            }
            M::Taken { life, at, pages } => self.handle_taken(now, from, life, at, pages, out),
            M::Append { life, at, record } => {
                if self.is_meant(from, life, out) && at.term.owner == from {
                    self.handle_append(from, at, &record, out);
                }
            }
            M::Stored { life, last } => self.handle_stored(now, from, life, last, out),
        }
    }

    /// Returns `true` if a message is addressed to this incarnation. Otherwise sends the current incarnation
    /// to the sender.
    fn is_meant(&self, from: MemberId, life: Incarnation, out: &mut Vec<ElectorOutput>) -> bool {
        if life != self.life {
            self.send(from, ElectionMessage::Life { life: self.life }, out);
        }
        life == self.life
    }

    /// Runs the timers of the current role.
    fn work(&mut self, now: BootTime, looked: bool, out: &mut Vec<ElectorOutput>) {
        match &self.standing {
            Standing::Idle => {
                if self.due().is_some_and(|due| due <= now) {
                    self.begin_canvass(now, out);
                }
            }
            Standing::Canvassing(_) => self.go_on_canvassing(now, out),
            Standing::Reigning(_) => self.reign(now, looked, out),
        }
    }

    fn send(&self, to: MemberId, message: ElectionMessage, out: &mut Vec<ElectorOutput>) {
        out.push(ElectorOutput::Send { to, message: ControlMessage::Election(message) });
    }

    fn me(&self) -> Voter {
        Voter { member: self.config.lead.id, incarnation: self.life }
    }

    fn lease(&self) -> LeaseConfig {
        self.config.lease
    }

    /// Returns a pseudo-random duration shorter than `below` (SplitMix64, Steele et al., OOPSLA 2014).
    fn draw(&mut self, below: Micros) -> Micros {
        self.luck = self.luck.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.luck;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        Micros((mixed ^ (mixed >> 31)) % below.0.max(1))
    }

    /// Returns the lead if this member is the elected leader, even if it may not act right now.
    #[must_use]
    pub fn in_office(&self) -> Option<&Lead> {
        match &self.standing {
            Standing::Reigning(reign) if reign.open => Some(&self.lead),
            _ => None,
        }
    }

    /// Returns `true` if this member may act as lead now: its lease is valid and a majority has stored the
    /// term's first snapshot.
    #[must_use]
    pub fn leads(&self, now: BootTime) -> bool {
        matches!(&self.standing, Standing::Reigning(reign) if reign.open && reign.may_act(now))
    }

    /// Returns the lead's state as stored here, regardless of which member leads.
    #[must_use]
    pub fn lead(&self) -> &Lead {
        &self.lead
    }

    /// The incarnation of the journal.
    #[must_use]
    pub fn life(&self) -> Incarnation {
        self.life
    }

    /// The electorate, as known to this member.
    #[must_use]
    pub fn electorate(&self) -> Option<&Electorate> {
        match &self.standing {
            Standing::Reigning(reign) => Some(reign.office.electorate()),
            _ => self.electorate.as_ref(),
        }
    }

    /// This member's state as a voter.
    #[must_use]
    pub fn ballot(&self) -> &Ballot {
        &self.ballot
    }

    /// Returns the members that the election needs connections to: all other voters, and the learners.
    pub fn peers(&self) -> impl Iterator<Item = MemberId> {
        let voters =
            self.electorate().into_iter().flat_map(Electorate::voters).map(|(voter, _)| voter.member);
        let followers = match &self.standing {
            Standing::Reigning(reign) => Some(reign.followers.keys().copied()),
            _ => None,
        };
        let votes = self.electorate().is_some_and(|electorate| electorate.contains(self.me()));
        let own = self.me().member;
        voters.chain(followers.into_iter().flatten()).filter(move |member| votes && *member != own)
    }

    /// Returns the end of the lease that `voter` has granted to this member; zero unless this member is
    /// candidate or leader.
    #[must_use]
    pub fn granted_until(&self, voter: Voter) -> BootTime {
        match &self.standing {
            Standing::Reigning(reign) => reign.office.granted_until(voter),
            _ => BootTime(0),
        }
    }

    /// Returns each voter with the sequence number of its last stored record; empty unless this member is
    /// candidate or leader.
    pub fn stored(&self) -> impl Iterator<Item = (Voter, Role, Option<u64>)> {
        let reign = match &self.standing {
            Standing::Reigning(reign) => Some(reign),
            _ => None,
        };
        reign.into_iter().flat_map(|reign| {
            reign
                .office
                .electorate()
                .voters()
                .map(|(voter, role)| (voter, role, reign.office.stored_by(voter)))
        })
    }

    /// Position of the last record here.
    #[must_use]
    pub fn last(&self) -> Position {
        self.ballot.last()
    }

    /// Returns the current state as a compacted journal.
    #[must_use]
    pub fn snapshot(&self) -> Vec<ElectionRecord> {
        let mut records = vec![ElectionRecord::Life(self.life)];
        if self.ballot.promised() != Term::default() {
            records.push(ElectionRecord::Promised(self.ballot.promised()));
        }
        if let Some(electorate) = self.electorate() {
            records.extend(record::snapshot_records(self.ballot.last(), electorate, self.lead.snapshot()));
        }
        records
    }

    /// Returns the time at which the next [`ElectorInput::Tick`] is due.
    #[must_use]
    pub fn next_tick(&self, now: BootTime) -> BootTime {
        let idle = now + Micros::from_secs(1);
        let next = match &self.standing {
            Standing::Idle => self.due().unwrap_or(idle),
            Standing::Canvassing(canvass) => canvass.next_send.min(canvass.give_up),
            Standing::Reigning(reign) => reign.next_tick().min(self.lead.next_tick(now)),
        };
        next.max(now + Micros::from_millis(2))
    }
}

#[cfg(test)]
mod tests;
