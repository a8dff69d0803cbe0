//! The home's spans: `place`, with `bids`, `choose cluster` and `offer`.
//!
//! The lead's first report names the token. So clusters that gave the replica back before are in the same trace.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::home::{Home, HomeInput, HomeNote, HomeOutput, HomeRecord};
use codeco_placement::ranking::decision::Decision;
use codeco_protocol::ids::{AppUid, ClusterName, MemberId, ReplicaId};
use codeco_protocol::messages::{ControlMessage, Refusal};
use codeco_protocol::token::{MandateId, Term};
use codeco_protocol::units::{BootTime, Micros};

use super::{CORE_STOPPED, RECALLED, Tracker, Turn, choice, outcome_of, replaced_early};
use crate::traces::ids::Party;
use crate::traces::placements::{Finished, OPEN_MAX, Placement, Placements};
use crate::traces::span::{Outcome, Step, Value, keys};

/// Maximum number of bids of a round that get a span: those of the best clusters.
const BIDS_MAX: usize = 8;
/// Time for which a round of bids is kept if no decision follows, as for a replica that still waits.
const ROUND_KEPT: Micros = Micros::from_secs(60);

/// The latest round of bids for an application.
#[derive(Debug)]
struct Round {
    request: u64,
    began: BootTime,
    asked: usize,
    answered: BTreeMap<ClusterName, BootTime>,
}

impl Round {
    /// Returns the round's step, and those of the bids inside it.
    fn steps(&self, decision: &Decision, end: BootTime) -> (Step, Vec<Step>) {
        let bids = decision.ranking.candidates.iter().filter_map(|candidate| {
            let answered = self.answered.get(&ClusterName::new(candidate.name.as_str()).ok()?)?;
            let mut bid = Step::begin("bid", self.began).with_text(keys::CLUSTER, &candidate.name);
            if let Some(refusal) = &candidate.filter_reason {
                bid.set_text(keys::REASON, refusal);
            }
            Some(bid.ended(*answered, Outcome::Done))
        });
        let outcome = match self.asked.saturating_sub(self.answered.len()) {
            0 => Outcome::Done,
            silent => {
                Outcome::failed(format_args!("{silent} of {} clusters did not bid in time", self.asked))
            }
        };
        let round = Step::begin("bids", self.began)
            .with_number(keys::ASKED, self.asked)
            .with_number(keys::ANSWERED, self.answered.len());
        (round.ended(end, outcome), bids.take(BIDS_MAX).collect())
    }
}

/// The mandate that a placement waits for.
#[derive(Debug)]
struct Offered {
    mandate: MandateId,
    cluster: ClusterName,
    /// The cluster's reason, if it has declined.
    refusal: Option<Refusal>,
}

/// Follows the placements of a home.
#[derive(Debug)]
pub(in crate::traces) struct HomeTracker {
    placements: Placements<Option<Offered>>,
    rounds: BTreeMap<AppUid, Round>,
    /// The rounds that this turn has decided. Each may serve several replicas, so it ends with the turn.
    decided: BTreeSet<(AppUid, u64)>,
}

impl HomeTracker {
    pub(in crate::traces) fn new(member: MemberId) -> Self {
        Self {
            placements: Placements::new(Party::Home, member),
            rounds: BTreeMap::new(),
            decided: BTreeSet::new(),
        }
    }

    pub(super) fn handle_message(&mut self, now: BootTime, from: &ClusterName, message: &ControlMessage) {
        match message.plain() {
            ControlMessage::Bid { request, .. } => {
                if let Some(round) = self.rounds.values_mut().find(|round| round.request == *request) {
                    round.answered.entry(from.clone()).or_insert(now);
                }
            }
            ControlMessage::Declined { mandate, replica, reason, .. }
            | ControlMessage::HandedBack { mandate, replica, declined: Some(reason), .. } => {
                if let Some(offered) = self.awaiting(replica, *mandate).and_then(|open| open.state.as_mut()) {
                    offered.refusal = Some(reason.clone());
                }
            }
            ControlMessage::Accepted { mandate, replica, generation, node, token, run, .. } => {
                let Some(placement) = self.awaiting(replica, *mandate) else { return };
                placement.end_step(now, Outcome::Done);
                match placement.token() {
                    // A job that waits for its time has no copy. Each of its runs is a placement of the lead.
                    None if token.term == Term::default() => {
                        return self.placements.end(replica, now, Outcome::Done);
                    }
                    None => {
                        placement.set_token(*token);
                        placement.whole.set_text(keys::NODE, node);
                        placement.whole.set(keys::GENERATION, Value::Number(*generation));
                        self.placements.release(replica);
                    }
                    Some(known) if known < *token => {
                        return self.placements.end(replica, now, replaced_early());
                    }
                    Some(known) if known > *token => return,
                    Some(_) => {}
                }
                if let Some(outcome) = outcome_of(*run) {
                    self.placements.end(replica, now, outcome);
                }
            }
            _ => {}
        }
    }

    fn handle_bid_request(&mut self, now: BootTime, app: AppUid, request: u64) {
        if let Some(round) = self.rounds.get_mut(&app).filter(|round| round.request == request) {
            round.asked += 1;
        } else if self.rounds.len() < OPEN_MAX || self.rounds.contains_key(&app) {
            self.rounds.insert(app, Round { request, began: now, asked: 1, answered: BTreeMap::new() });
        }
    }

    fn handle_decision(&mut self, turn: Turn, decision: &Decision) {
        let replica = &decision.replica;
        let round = self.rounds.get(&replica.app);
        self.decided.extend(round.map(|round| (replica.app, round.request)));
        let start = round.map_or(turn.began, |round| round.began);
        match self.placements.get(replica) {
            Some(earlier) if earlier.token().is_some() => {
                self.placements.end(replica, start, replaced_early());
            }
            Some(earlier) => earlier.end_step(start, Outcome::failed("the cluster did not answer")),
            None => {}
        }
        let Some(placement) =
            self.placements.get_or_begin(replica, &decision.namespace, &decision.app, start)
        else {
            return;
        };
        placement.state = None;
        if let Some((step, bids)) = round.map(|round| round.steps(decision, turn.began)) {
            placement.add(step, bids);
        }
        let (step, reason) = choice("choose cluster", keys::CLUSTER, decision, turn);
        placement.add(step, Vec::new());
        placement.whole.set_text(keys::CAUSE, &decision.cause);
        placement.whole.set_text(keys::REASON, &reason);
        if decision.chosen.is_none() {
            self.placements.end(replica, turn.ended, Outcome::failed(reason));
        }
    }

    fn handle_mandate(&mut self, now: BootTime, replica: &ReplicaId, offered: Offered) {
        // A mandate that no decision precedes is one that the home has learned of.
        let Some(placement) = self.placements.get(replica).filter(|open| open.state.is_none()) else {
            return;
        };
        placement.whole.set_text(keys::CLUSTER, &offered.cluster);
        placement.current = Some(Step::begin("offer", now).with_text(keys::CLUSTER, &offered.cluster));
        placement.state = Some(offered);
    }

    /// Returns the placement that waits for this mandate.
    fn awaiting(
        &mut self,
        replica: &ReplicaId,
        mandate: MandateId,
    ) -> Option<&mut Placement<Option<Offered>>> {
        let placement = self.placements.get(replica)?;
        placement.state.as_ref().is_some_and(|offered| offered.mandate == mandate).then_some(placement)
    }

    fn handle_return(&mut self, now: BootTime, replica: &ReplicaId, mandate: MandateId) {
        let Some(placement) = self.awaiting(replica, mandate) else { return };
        let Some(Offered { cluster, refusal: Some(refusal), .. }) = placement.state.take() else {
            return self.placements.end(replica, now, Outcome::Unknown(RECALLED));
        };
        let outcome = Outcome::failed(format_args!("{cluster} returned it: {refusal}"));
        match placement.token() {
            Some(_) => self.placements.end(replica, now, outcome),
            None => placement.end_step(now, outcome),
        }
    }
}

impl Tracker<Home> for HomeTracker {
    fn handle_input(&mut self, _: &Home, now: BootTime, input: &HomeInput) {
        if let HomeInput::Message { cluster, message, .. } = input {
            self.handle_message(now, cluster, message);
        }
    }

    fn handle_output(&mut self, turn: Turn, output: &HomeOutput) {
        match output {
            HomeOutput::Send { message, .. } => {
                if let ControlMessage::BidRequest { request, context, .. } = message.plain() {
                    self.handle_bid_request(turn.ended, context.uid, *request);
                }
            }
            HomeOutput::Decided(decision) => self.handle_decision(turn, decision),
            HomeOutput::Journal(HomeRecord::Mandated { replica, mandate, cluster }) => {
                self.handle_mandate(
                    turn.ended,
                    replica,
                    Offered { mandate: *mandate, cluster: cluster.clone(), refusal: None },
                );
            }
            HomeOutput::Journal(HomeRecord::HandedBack { replica, mandate }) => {
                self.handle_return(turn.began, replica, *mandate);
            }
            HomeOutput::Note(HomeNote::Removed(app, ..)) => {
                let outcome = Outcome::Unknown("the application was deleted");
                self.placements.end_if(turn.ended, &outcome, &|replica, _| replica.app == *app);
            }
            HomeOutput::Journal(_) | HomeOutput::Note(_) => {}
        }
    }

    fn expire(&mut self, now: BootTime) {
        self.rounds.retain(|_, round| now.since(round.began) < ROUND_KEPT);
        self.placements.expire(now);
    }

    fn abandon(&mut self, now: BootTime) {
        self.placements.abandon(now, CORE_STOPPED);
    }

    fn take_finished(&mut self) -> Finished {
        for (app, request) in std::mem::take(&mut self.decided) {
            if self.rounds.get(&app).is_some_and(|round| round.request == request) {
                self.rounds.remove(&app);
            }
        }
        std::mem::take(&mut self.placements.finished)
    }
}
