//! Homes: bids, offers, recalls.

use codeco_protocol::api::REPLICAS_PER_APP_MAX;
use codeco_protocol::demands::PlaceRules;
use codeco_protocol::ids::{MemberId, NodeId, ReplicaId};
use codeco_protocol::messages::{
    AppContext, BidLine, ControlMessage, Demand, Leaving, OBSTACLES_MAX, Obstacle, Replace, RunPhase,
};
use codeco_protocol::token::{Epoch, MandateId, Term, Token};
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::{PartitionPolicy, WorkloadSpec};

use super::constraints::{Wanted, cost_of, power_of};
use super::placing::weighing;
use super::replace::Told;
use super::state::{Change, Holds, Talk};
use super::{Cause, Lead, LeadNote, LeadOutput, LeadRecord, MANDATES_MAX};
use crate::attempt::Stage;
use crate::together::together;
use crate::usual::Usual;
use crate::{advice, score};

/// Replicas of a bid are looked at again if each time that all of them are, no more than so many nodes and others of the bid are
/// gone through: some hundredths of a second. A home does not wait for long.
const TOGETHER_MAX: usize = 50_000;

/// What a home offers.
pub(super) struct Offer {
    pub(super) epoch: Epoch,
    pub(super) mandate: MandateId,
    pub(super) replica: ReplicaId,
    pub(super) spec: WorkloadSpec,
    pub(super) node_selector: Vec<(String, String)>,
    pub(super) context: AppContext,
    pub(super) rules: PlaceRules,
    /// What may be done with the copy there is, and which one is meant.
    pub(super) allowed: (Replace, Option<Token>),
}

impl Offer {
    /// What is kept of it.
    fn into_record(self) -> LeadRecord {
        let Self { epoch, mandate, replica, spec, node_selector, context, rules, .. } = self;
        LeadRecord::Mandated { replica, epoch, mandate, spec, node_selector, context, rules }
    }
}

impl Lead {
    pub(super) fn handle_offer(
        &mut self,
        now: BootTime,
        from: MemberId,
        term: Term,
        offer: Offer,
        out: &mut Vec<LeadOutput>,
    ) {
        if offer.epoch.owner != from {
            out.push(LeadOutput::Note(LeadNote::Ignored(format!(
                "{from:?} offered {} under the epoch of another home",
                offer.replica
            ))));
            return;
        }
        if term != self.term {
            let message = ControlMessage::LeadIs { term: self.term, cluster: self.config.cluster.clone() };
            self.send(from, message, out);
            return;
        }
        if !self.ready {
            // Unanswered: until the takeover is complete a copy may run unseen.
            return;
        }
        let Offer { epoch, mandate, replica, .. } = &offer;
        if let Some(back) = self.handed_back.get(&(replica.clone(), epoch.owner))
            && (back.epoch, back.mandate) >= (*epoch, *mandate)
        {
            self.send(from, self.handed_back_message(replica.clone(), *epoch, *mandate, None), out);
            return;
        }
        self.rehome(now, replica, *epoch, *mandate, out);
        match self.mandates.get(replica).map(|known| (known.home, known.mandate)) {
            None => self.take_mandate(now, from, offer, out),
            Some(known) if known == (*epoch, *mandate) => self.repeat_mandate(now, offer, out),
            // A home gives a cluster another mandate only when the last one is back: this cluster's disks have gone back.
            Some(known) if known.0 == *epoch && known.1 < *mandate => {
                self.handle_recall(now, from, known.0, known.1, replica, out);
                if !self.mandates.contains_key(replica) {
                    self.take_mandate(now, from, offer, out);
                }
            }
            Some(known) => out.push(LeadOutput::Note(LeadNote::Ignored(format!(
                "{replica}: offered under {epoch} mandate {}, held under {} mandate {}",
                mandate.0, known.0, known.1.0
            )))),
        }
    }

    fn take_mandate(&mut self, now: BootTime, from: MemberId, offer: Offer, out: &mut Vec<LeadOutput>) {
        if self.mandates.len() >= MANDATES_MAX {
            let Offer { epoch, mandate, replica, .. } = offer;
            let reason = format!("the cluster already has {MANDATES_MAX} mandates");
            let message = ControlMessage::Declined { term: self.term, epoch, mandate, replica, reason };
            self.send(from, message, out);
            return;
        }
        let replica = offer.replica.clone();
        let refusal =
            self.name_taken(&replica, &offer.context, offer.spec.partition == PartitionPolicy::Fence);
        self.record(offer.into_record(), out);
        self.inherit_left(&replica, out);
        self.await_first_time(now, &replica, out);
        if refusal.is_some() {
            self.hand_back(&replica, refusal, out);
        } else if let Some(taken) = self.mandates.get_mut(&replica) {
            (taken.search.next_try, taken.talk.wanted_at) = (now, now);
        }
    }

    /// The same mandate again: a repeat, or a newer specification.
    fn repeat_mandate(&mut self, now: BootTime, offer: Offer, out: &mut Vec<LeadOutput>) {
        let replica = offer.replica.clone();
        self.wait_out_original_site(now, &replica);
        self.confirm(now, &replica, out);
        let Some(known) = self.mandates.get_mut(&replica) else { return };
        // A permission for a copy that is gone says nothing about the present one.
        let present = known.present().map(|p| p.token);
        let replace = if offer.allowed.1 == present { offer.allowed.0 } else { Replace::Keep };
        let serves =
            known.change.outgoing.is_some() || matches!(known.stage, Stage::Held(_) | Stage::Committing(_));
        let stands_in = known.search.cause.keeps_its_version()
            && !known.search.told_unplaceable
            && known.holds.finished.is_none();
        let waits = (serves || stands_in) && replace == Replace::Keep;
        let changes = offer.spec.generation > known.spec.generation && !waits;
        // A reservation for an older specification goes first, or it would count against the uplink that this one asks for.
        if changes && matches!(known.stage, Stage::Reserving(_)) {
            known.stage.close();
        }
        let offer = Offer { rules: self.granted(&replica, offer.rules), ..offer };
        let Some(known) = self.mandates.get_mut(&replica) else { return };
        known.talk.newest = known.talk.newest.max(offer.spec.generation);
        known.talk.wanted_at = now;
        // It keeps the epoch of its tokens, whoever speaks for it by now.
        let offer = Offer { epoch: known.epoch, ..offer };
        if changes {
            let kept = known.clone();
            self.note_policy(&replica, &offer.spec, out);
            self.record(offer.into_record(), out);
            if let Some(changed) = self.mandates.get_mut(&replica) {
                // The record has brought the order; everything else goes on.
                (changed.stage, changed.placed, changed.search) = (kept.stage, kept.placed, kept.search);
                changed.change = Change { replace, ..kept.change };
                changed.holds = Holds { unleased: changed.holds.unleased, finished: None, ..kept.holds };
                changed.talk = Talk { accepted: false, ..kept.talk };
                (changed.search.cause, changed.search.next_try) = (Cause::Outdated, now);
                changed.search.refused.clear();
            }
            self.await_first_time(now, &replica, out);
            self.close_if_unwanted(now, &replica, out);
            return;
        }
        let Offer { spec, context, rules, .. } = offer;
        if spec.generation == known.spec.generation && (known.context != context || known.rules != rules) {
            self.record(LeadRecord::Amended { replica: replica.clone(), context, rules }, out);
        }
        self.allow(now, &replica, replace);
        self.tell_home(now, &replica, out);
    }

    /// Says to the home where a replica is, of which generation, and how it fares; or that the copy it knows of is gone.
    pub(super) fn tell_home(&mut self, now: BootTime, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get(replica) else { return };
        if m.recalled {
            return;
        }
        let told = match (m.stage, m.told_at_rest().or_else(|| m.talk.told.clone())) {
            (Stage::Idle | Stage::Closing(_), Some(told)) if m.holds.finished.is_some() => told,
            (Stage::Held(p), _) => Told {
                token: p.token,
                node: self.name_of(p.node),
                generation: m.placed.generation,
                run: m.placed.run,
                leaving: self.leaving_of(now, replica),
            },
            // Whether it is still there is being asked.
            (Stage::Committing(p), Some(told)) if told.token == p.token => told,
            (_, Some(told)) => Told { run: RunPhase::Waiting, leaving: Leaving::No, ..told },
            (_, None) => return,
        };
        let (home, mandate) = (m.home.owner, m.mandate);
        let message = ControlMessage::Accepted {
            term: self.term,
            mandate,
            replica: replica.clone(),
            generation: told.generation,
            node: told.node.clone(),
            token: told.token,
            run: told.run,
            leaving: told.leaving,
            number: self.said,
            uplink: m.rules.uplink,
        };
        self.said += 1;
        self.send(home, message, out);
        if let Some(m) = self.mandates.get_mut(replica) {
            m.talk.accepted |= matches!(m.stage, Stage::Held(_)) && !m.is_outdated();
            m.talk.told = Some(told);
        }
    }

    /// Takes a home's word under a higher epoch for that of the home which has adopted the application, where that may be:
    /// it is the same mandate, and its owner has asked for it. What runs is left alone.
    fn rehome(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        home: Epoch,
        mandate: MandateId,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get(replica) else { return };
        let may = m.context.demands.adopt_after.is_some() && m.spec.partition == PartitionPolicy::Autonomous;
        if !may || home <= m.home || home.owner == m.home.owner {
            return;
        }
        if m.mandate == mandate {
            self.record(LeadRecord::Rehomed { replica: replica.clone(), home }, out);
            out.push(LeadOutput::Note(LeadNote::Rehomed(replica.clone(), home)));
        } else if !m.recalled {
            // Given by the home before, after the last that its successor knows of. The successor's goes.
            self.record(LeadRecord::Recalled { replica: replica.clone() }, out);
            self.close_if_unwanted(now, replica, out);
        }
    }

    pub(super) fn handle_recall(
        &mut self,
        now: BootTime,
        from: MemberId,
        epoch: Epoch,
        mandate: MandateId,
        replica: &ReplicaId,
        out: &mut Vec<LeadOutput>,
    ) {
        if epoch.owner != from || !self.ready {
            return;
        }
        self.rehome(now, replica, epoch, mandate, out);
        let returned = self.handed_back_message(replica.clone(), epoch, mandate, None);
        match self.mandates.get_mut(replica) {
            // The home that spoke for it before: it has to hear of the one that does now, and gives up.
            Some(known) if known.home > epoch && known.mandate >= mandate && known.home.owner != from => {}
            Some(known) if (known.home, known.mandate) == (epoch, mandate) => {
                if !known.recalled {
                    self.record(LeadRecord::Recalled { replica: replica.clone() }, out);
                }
                self.close_if_unwanted(now, replica, out);
            }
            // A newer mandate is held: the one recalled is long gone.
            Some(known) if (known.home, known.mandate) > (epoch, mandate) => self.send(from, returned, out),
            Some(_) => {}
            None => {
                let known = self
                    .handed_back
                    .get(&(replica.clone(), epoch.owner))
                    .is_some_and(|back| (back.epoch, back.mandate) >= (epoch, mandate));
                if !known {
                    // Never seen here: from now on a late offer of it is refused, and a late copy stopped.
                    self.record(LeadRecord::HandedBack { replica: replica.clone(), epoch, mandate }, out);
                }
                self.send(from, returned, out);
            }
        }
    }

    /// Stops the copies of a mandate that was recalled, and hands it back once none runs; abandons a reservation for an
    /// older specification.
    pub(super) fn close_if_unwanted(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get_mut(replica) else { return };
        if !m.recalled {
            if m.is_outdated() && matches!(m.stage, Stage::Reserving(_)) {
                m.stage.close();
                m.search.next_try = now;
            }
            return;
        }
        if !m.stage.may_run()
            && let Some(outgoing) = m.change.outgoing.take()
        {
            // It was to serve until its successor was ready; now it only has to end.
            m.stage.close();
            m.stage.adopt(outgoing.placement);
        }
        if m.stage.close() {
            m.placed.next_send = now;
        } else if self.ready && !m.holds.unleased && now >= m.holds.twin_until {
            self.hand_back(replica, None, out);
        }
    }

    /// Gives a mandate back to its home: no copy of it runs in this cluster and none ever will.
    pub(super) fn hand_back(
        &mut self,
        replica: &ReplicaId,
        declined: Option<String>,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get(replica) else { return };
        debug_assert!(!m.stage.may_run(), "a mandate goes back only when no copy may run");
        let (given, epoch, mandate, home) = (m.epoch, m.home, m.mandate, m.home.owner);
        self.record(LeadRecord::HandedBack { replica: replica.clone(), epoch: given, mandate }, out);
        if given != epoch {
            // So that a late copy is recognised by its token, and a late offer by its home.
            self.record(LeadRecord::HandedBack { replica: replica.clone(), epoch, mandate }, out);
        }
        let replica = replica.clone();
        let why = declined.clone().unwrap_or_else(|| "recalled by its home".into());
        out.push(LeadOutput::Note(LeadNote::HandedBack(replica.clone(), why)));
        self.send(home, self.handed_back_message(replica, epoch, mandate, declined), out);
    }

    /// Answers what a whole application would cost here, placing its replicas on a scratch view.
    pub(super) fn handle_bid_request(
        &mut self,
        now: BootTime,
        from: MemberId,
        request: u64,
        context: &AppContext,
        demands: &[Demand],
        out: &mut Vec<LeadOutput>,
    ) {
        if !self.ready || demands.len() > REPLICAS_PER_APP_MAX as usize {
            return;
        }
        let refused = self.kept(now).from(context.demands.priority).collect();
        // What runs here counts where it is.
        let new: Vec<bool> = demands.iter().map(|of| !self.mandates.contains_key(&of.replica)).collect();
        let asked = demands.iter().zip(&new).filter(|(_, is_new)| **is_new);
        let usual = self.usual(asked.map(|(demand, _)| (&demand.replica, context, &demand.resources)));
        let rooms = (demands.len() > 1).then(|| self.rooms());
        let each = demands.len() * (self.mandates.awake().count() + self.members.len() + demands.len());
        let talks = |at: usize| {
            let service = &demands[at].replica.service;
            new[at]
                && demands.len() > 1
                && each <= TOGETHER_MAX
                && context.channels.iter().any(|channel| channel.other_end(service).is_some())
        };
        let mut bids: Vec<Option<(BidLine, bool)>> = vec![None; demands.len()];
        let mut obstacles = 0;
        let nodes = together(demands.len(), talks, |at, nodes: &[Option<NodeId>]| {
            let given = demands.iter().zip(nodes).zip(&new).filter(|(_, is_new)| **is_new);
            let given: Vec<_> =
                given.filter_map(|((of, node), _)| Some((&of.replica, (*node)?, &of.resources))).collect();
            let wanted = Wanted {
                given: &given,
                rooms: rooms.as_ref(),
                ..Wanted::of(context, &demands[at], &refused)
            };
            let (node, mut line, is_short) = self.bid(now, &wanted, &usual);
            obstacles -= bids[at].take().map_or(0, |(before, _)| before.obstacles.len());
            line.obstacles.truncate(OBSTACLES_MAX - obstacles);
            obstacles += line.obstacles.len();
            bids[at] = Some((line, is_short));
            node
        });
        self.foreseen.clear(now);
        for (at, node) in nodes.into_iter().enumerate() {
            let total = bids[at].as_ref().and_then(|(line, _)| Some(line.answer.as_ref().ok()?.0));
            let found = node.zip(total).filter(|_| talks(at));
            self.foreseen.note(now, from, &demands[at].replica, found);
        }
        let (mut met, mut unmet, mut lines) = (Vec::new(), Vec::new(), Vec::with_capacity(demands.len()));
        for (demand, (line, is_short)) in demands.iter().zip(bids.into_iter().flatten()) {
            let heard = if is_short { &mut unmet } else { &mut met };
            heard.push(demand);
            lines.push(line);
        }
        met.into_iter().for_each(|demand| self.unmet.forget(now, &demand.replica));
        unmet.into_iter().for_each(|demand| self.unmet.note(now, context, demand));
        self.compare_with_mandates(now, from, context, demands, &mut lines, out);
        let cluster = self.config.cluster.clone();
        self.send(from, ControlMessage::Bid { request, term: self.term, cluster, lines }, out);
    }

    /// The best node for a replica, what is said of it, and whether none has enough.
    fn bid(&self, now: BootTime, wanted: &Wanted<'_>, usual: &Usual) -> (Option<NodeId>, BidLine, bool) {
        let sites = self.sites(now, wanted);
        let ranking =
            score::rank_nodes(&sites, wanted.resources, wanted.selector, weighing(wanted.context), usual);
        // Other clusters bid without advice, or with another model's.
        let best = ranking.best().map(|best| (best.id, advice::without(best)));
        let facts = best.and_then(|(id, _)| self.members.get(&id)?.facts.as_ref());
        let mut line = BidLine {
            replica: wanted.replica.clone(),
            answer: match best {
                Some((id, total)) => Ok((total, self.name_of(id))),
                None => Err(ranking.reasons()),
            },
            obstacles: Vec::new(),
            power: facts.and_then(|facts| power_of(facts, wanted.resources.cpu)),
            cost: facts.and_then(|facts| cost_of(facts, wanted.resources.cpu)),
        };
        if best.is_some() {
            return (best.map(|(id, _)| id), line, false);
        }
        let is_short = |candidate: &score::Candidate| matches!(candidate.obstacle, Some(Obstacle::Short(_)));
        let is_short = ranking.candidates.iter().any(is_short);
        let obstacles =
            ranking.candidates.into_iter().filter_map(|c| Some((self.name_of(c.id), c.obstacle?)));
        line.obstacles.extend(obstacles.take(OBSTACLES_MAX));
        (None, line, is_short)
    }

    /// Whether a copy that may run without lease keeps a mandate from going back: it may still come back.
    pub(super) fn leaves_autonomous_copies(&self, replica: &ReplicaId) -> bool {
        self.mandates.get(replica).is_some_and(|m| m.spec.partition == PartitionPolicy::Autonomous)
            && self.owed.iter().any(|(node, list)| {
                list.get(replica).is_some_and(|token| {
                    self.members.get(node).is_some_and(|member| {
                        member.lost || member.held.get(replica).is_some_and(|h| h.token == *token)
                    })
                })
            })
    }
}
