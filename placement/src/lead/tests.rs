//! Tests of the lead, and their shared fixtures. Nodes have 1,000 millicores and the replica needs 100. A
//! number after a node, as in `request_lease(N1, 900, ..)`, is its free millicores. The two numbers of an
//! offer are the mandate and the generation. `M` is a control message.

use codeco_protocol::demands::PlaceRules;
use codeco_protocol::ids::{AppName, AppUid, ClusterName, Incarnation, Namespace, ServiceName};
use codeco_protocol::messages::{
    AppContext, ClosedReason, ControlMessage as M, HeldBrief, HeldPhase, HeldReplica, NodeFacts, Profile,
    ReplacePolicy, ReportOrder, RunPhase,
};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Epoch, MandateId};
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::workload::{PartitionPolicy, RestartPolicy, WorkloadSpec};

use super::*;
use crate::rules::lease::LeaseConfig;

const LEAD: MemberId = MemberId(7);
const HOME: MemberId = MemberId(9);
const N1: NodeId = MemberId(1);
const N2: NodeId = MemberId(2);
const EPOCH: Epoch = Epoch { number: 1, owner: HOME };

fn config() -> LeadConfig {
    LeadConfig::new(LEAD, ClusterName::new("east").unwrap(), LeaseConfig::default())
}

fn replica() -> ReplicaId {
    ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index: 0 }
}

/// Returns `cpu` millicores and as many bytes of memory.
fn size(cpu: u64) -> Resources {
    Resources::new(MilliCpu(cpu), Bytes(cpu))
}

fn spec(generation: u64, partition: PartitionPolicy) -> WorkloadSpec {
    WorkloadSpec {
        namespace: Namespace::new("default").unwrap(),
        app: AppName::new("a").unwrap(),
        generation,
        containers: vec![],
        restart: RestartPolicy::Always,
        stop_grace: Micros::from_secs(1),
        resources: size(100),
        partition,
        pod_spec_json: String::new(),
        lost_after: None,
        settings: Default::default(),
        checkpoint: None,
        extensions: Default::default(),
    }
}

fn facts(node: NodeId, free: u64) -> NodeFacts {
    NodeFacts {
        name: NodeName::new(format!("n{}", node.0)).unwrap(),
        incarnation: Incarnation(node.0),
        capacity: size(1_000),
        free: size(free),
        labels: vec![],
        power: None,
        cordoned: false,
        round_trips: vec![],
        draining: false,
        coordinate: None,
        traits: Default::default(),
        taints: vec![],
    }
}

/// A test harness: a lead, the journal that a shell would have written, and a clock.
struct Harness {
    lead: Lead,
    journal: Vec<LeadRecord>,
    notes: Vec<LeadNote>,
    now: BootTime,
    nonce: u64,
}

impl Harness {
    /// Starts an elected lead without nodes.
    fn new() -> Self {
        Self::from_journal(vec![])
    }

    fn from_journal(journal: Vec<LeadRecord>) -> Self {
        let lead = Lead::recover(config(), &journal);
        let mut harness = Self { lead, journal, notes: vec![], now: BootTime(1_000_000), nonce: 0 };
        harness.feed(LeadInput::OwnLease(BootTime(u64::MAX)));
        harness.feed(LeadInput::StartTerm(harness.lead.term().next_for(LEAD)));
        harness
    }

    /// Starts a lead with two nodes, of which `N1` has more room and is chosen first.
    fn with_nodes() -> Self {
        let mut harness = Self::new();
        harness.join_node(N1, 1_000);
        harness.join_node(N2, 800);
        harness
    }

    /// Feeds one input, journals the records, and returns the messages sent.
    fn feed(&mut self, input: LeadInput) -> Vec<(MemberId, M)> {
        let mut out = vec![];
        self.lead.handle(self.now, input, &mut out);
        let mut sent = vec![];
        let mut term_to_exceed = None;
        for output in out {
            match output {
                LeadOutput::Journal(record) => self.journal.push(record),
                LeadOutput::Send { to, message } => sent.push((to, message)),
                LeadOutput::NeedsTerm(above) => term_to_exceed = Some(above),
                LeadOutput::Note(note) => self.notes.push(note),
                LeadOutput::Decided(_) => {}
            }
        }
        if let Some(above) = term_to_exceed {
            // The voters grant it at once.
            sent.extend(self.feed(LeadInput::StartTerm(above.next_for(LEAD))));
        }
        sent
    }

    fn receive(&mut self, from: MemberId, message: M) -> Vec<(MemberId, M)> {
        self.feed(LeadInput::Message { from, message })
    }

    fn request_lease(&mut self, node: NodeId, free: u64, held: Vec<HeldBrief>) -> Vec<(MemberId, M)> {
        self.nonce += 1;
        let (nonce, term_seen) = (self.nonce, self.lead.term());
        let facts = facts(node, free);
        self.receive(
            node,
            M::LeaseRequest {
                nonce,
                term_seen,
                incarnation: facts.incarnation,
                facts: Some(facts),
                held,
                order: ReportOrder::default(),
            },
        )
    }

    fn send_report(&mut self, node: NodeId, free: u64, held: Vec<HeldReplica>) -> Vec<(MemberId, M)> {
        self.receive(
            node,
            M::Report {
                term: self.lead.term(),
                facts: facts(node, free),
                held,
                order: ReportOrder::default(),
            },
        )
    }

    /// Enrols a node: it asks for a lease, is asked to report, reports, and gets the lease.
    fn join_node(&mut self, node: NodeId, free: u64) {
        // `Fence` is the lead's request for a report.
        assert!(matches!(self.request_lease(node, free, vec![])[..], [(to, M::Fence { .. })] if to == node));
        self.send_report(node, free, vec![]);
        assert!(
            self.request_lease(node, free, vec![]).iter().any(|(_, m)| matches!(m, M::LeaseGrant { .. }))
        );
    }

    /// Delivers the home's offer, and returns the messages sent.
    fn send_offer(
        &mut self,
        mandate: u64,
        generation: u64,
        partition: PartitionPolicy,
    ) -> Vec<(MemberId, M)> {
        let offer = self.offer(mandate, generation, partition);
        self.receive(HOME, offer)
    }

    /// Builds an offer that allows the current copy to be stopped first.
    fn offer(&self, mandate: u64, generation: u64, partition: PartitionPolicy) -> M {
        let context = AppContext {
            uid: AppUid(1),
            namespace: Namespace::new("default").unwrap(),
            name: AppName::new("a").unwrap(),
            profile: Profile::Balanced,
            channels: vec![],
            demands: Default::default(),
        };
        M::Offer {
            term: self.lead.term(),
            epoch: EPOCH,
            mandate: MandateId(mandate),
            replica: replica(),
            spec: spec(generation, partition),
            node_selector: vec![],
            context,
            replace: ReplacePolicy::StopFirst,
            replaces: self.stage().placement().map(|p| p.token),
            rules: Default::default(),
        }
    }

    fn send_recall(&mut self, mandate: u64) -> Vec<(MemberId, M)> {
        self.receive(HOME, M::Recall { epoch: EPOCH, mandate: MandateId(mandate), replica: replica() })
    }

    /// Runs offer, reserve and commit. Returns the node and the token.
    fn place_replica(&mut self, partition: PartitionPolicy) -> (NodeId, Token) {
        let (node, token) = find_reserve(&self.send_offer(1, 1, partition)).expect("reserves");
        self.receive(node, M::Reserved { replica: replica(), token });
        let sent = self.receive(node, M::Committed { replica: replica(), token });
        assert!(matches!(sent[..], [(HOME, M::Accepted { .. })]), "{sent:?}");
        (node, token)
    }

    /// Places `offer` as a job, ends its run in `phase` and changes it. The node has yet to close the ended copy.
    fn end_and_change_job(&mut self, mut offer: M, phase: RunPhase) {
        let M::Offer { spec, .. } = &mut offer else { unreachable!() };
        spec.restart = RestartPolicy::Never;
        let (node, token) = find_reserve(&self.receive(HOME, offer.clone())).expect("reserves");
        self.receive(node, M::Reserved { replica: replica(), token });
        self.receive(node, M::Committed { replica: replica(), token });
        self.receive(
            node,
            M::Status { replica: replica(), token, run: phase, order: ReportOrder::default() },
        );
        let M::Offer { spec, replaces, .. } = &mut offer else { unreachable!() };
        spec.generation += 1;
        *replaces = Some(token);
        self.receive(HOME, offer);
        assert!(matches!(self.stage(), Stage::Closing(_)), "{:?}", self.stage());
    }

    fn send_closed(&mut self, node: NodeId, token: Token, reason: ClosedReason) -> Vec<(MemberId, M)> {
        self.receive(node, M::Closed { replica: replica(), token, reason, free: size(50) })
    }

    /// Advances time in steps, during which only `alive` requests leases.
    fn advance(&mut self, span: Micros, alive: NodeId, held: &[HeldBrief]) -> Vec<(MemberId, M)> {
        let end = self.now + span;
        let mut sent = vec![];
        while self.now < end {
            self.now = self.now + Micros::from_millis(500);
            sent.extend(self.request_lease(alive, 800, held.to_vec()));
            sent.extend(self.feed(LeadInput::Tick));
        }
        sent
    }

    fn stage(&self) -> Stage {
        self.lead.mandates().next().map(|(_, m)| m.stage).unwrap_or_default()
    }
}

/// Returns a node's entry for a committed, ready copy.
fn brief(token: Token) -> HeldBrief {
    HeldBrief { replica: replica(), token, phase: HeldPhase::Committed, run: RunPhase::Ready }
}

/// Returns the node and the token of the first `Reserve` in `sent`.
fn find_reserve(sent: &[(MemberId, M)]) -> Option<(NodeId, Token)> {
    sent.iter().find_map(|(to, message)| match message {
        M::Reserve { token, .. } => Some((*to, *token)),
        _ => None,
    })
}

fn any_sent(sent: &[(MemberId, M)], wanted: impl Fn(&M) -> bool) -> bool {
    sent.iter().any(|(_, message)| wanted(message.plain()))
}

/// Returns what the last report to the home in `sent` says that the replica waits for.
fn reported_wait(sent: &[(MemberId, M)]) -> Option<String> {
    let (_, report) =
        sent.iter().rfind(|(_, message)| matches!(message.plain(), M::Accepted { .. })).unwrap();
    codeco_protocol::messages::WaitsFor::find(&report.clone().into_parts().1).map(|wait| wait.reason)
}

#[test]
fn lead_offered_a_replica_reserves_commits_and_accepts() {
    let mut harness = Harness::with_nodes();
    let sent = harness.send_offer(1, 1, PartitionPolicy::Fence);
    let (node, token) = find_reserve(&sent).expect("asks the emptier node");
    assert_eq!(node, N1);
    let sent = harness.receive(N1, M::Reserved { replica: replica(), token });
    assert!(matches!(&sent[..], [(N1, M::Commit { token: t, .. })] if *t == token), "{sent:?}");
    let sent = harness.receive(N1, M::Committed { replica: replica(), token });
    assert!(matches!(&sent[..], [(HOME, M::Accepted { token: t, generation: 1, .. })] if *t == token));
    assert!(harness.receive(N1, M::Committed { replica: replica(), token }).is_empty(), "reported only once");
    let sent = harness.send_offer(1, 1, PartitionPolicy::Fence);
    assert!(matches!(sent[..], [(HOME, M::Accepted { .. })]), "and again when asked: {sent:?}");
}

#[test]
fn lead_and_planner_use_the_same_score_scale() {
    let mut harness = Harness::with_nodes();
    harness.place_replica(PartitionPolicy::Fence);
    let planner_totals = crate::ranking::score_scale::ClusterTotals::from(&harness.lead.survey(harness.now));
    assert_eq!(harness.lead.score_scale(std::iter::empty()), planner_totals.score_scale());
}

#[test]
fn lead_refused_by_one_node_asks_the_next_and_declines_after_the_last() {
    let mut harness = Harness::with_nodes();
    let (_, first) = find_reserve(&harness.send_offer(1, 1, PartitionPolicy::Fence)).unwrap();
    let (node, second) =
        find_reserve(&harness.send_closed(N1, first, ClosedReason::NoRoom("cpu".into()))).expect("next");
    assert_eq!(node, N2);
    assert!(second > first, "under a newer token");
    let sent = harness.send_closed(N2, second, ClosedReason::NoRoom("cpu".into()));
    assert!(matches!(&sent[..], [(HOME, M::Declined { mandate: MandateId(1), .. })]), "{sent:?}");
    let sent = harness.send_offer(1, 1, PartitionPolicy::Fence);
    assert!(matches!(sent[..], [(HOME, M::Returned { .. })]), "that mandate is gone: {sent:?}");
}

#[test]
fn lead_asks_no_other_node_while_a_commit_is_unanswered() {
    let mut harness = Harness::with_nodes();
    let (_, token) = find_reserve(&harness.send_offer(1, 1, PartitionPolicy::Fence)).unwrap();
    harness.receive(N1, M::Reserved { replica: replica(), token });
    let sent = harness.advance(Micros::from_millis(2_500), N2, &[]);
    assert_eq!(find_reserve(&sent), None, "the commit may have arrived");
    assert!(any_sent(&sent, |m| matches!(m, M::Commit { token: t, .. } if *t == token)), "it is repeated");
    assert!(matches!(harness.stage(), Stage::Committing(_)));
}

#[test]
fn lost_nodes_copy_is_waited_out_then_replaced_and_revoked_on_return() {
    let mut harness = Harness::with_nodes();
    let (_, old) = harness.place_replica(PartitionPolicy::Fence);
    // `N1` falls silent. Its lease is waited out after between three and four seconds.
    assert_eq!(
        find_reserve(&harness.advance(Micros::from_millis(3_000), N2, &[])),
        None,
        "the lease may still hold"
    );
    let (node, new) = find_reserve(&harness.advance(Micros::from_secs(1), N2, &[])).expect("waited out");
    assert_eq!(node, N2);
    harness.receive(N2, M::Reserved { replica: replica(), token: new });
    harness.receive(N2, M::Committed { replica: replica(), token: new });
    let sent = harness.request_lease(N1, 900, vec![brief(old)]);
    let revoke = sent.iter().find_map(|(_, m)| match m {
        M::LeaseGrant { revoke, .. } => Some(revoke.clone()),
        _ => None,
    });
    assert_eq!(revoke, Some(vec![(replica(), old)]), "{sent:?}");
    // A copy is owed while the lead waits for its node to confirm closing it.
    assert!(harness.lead.owed.contains_key(&N1), "owed until the node says so");
    harness.send_closed(N1, old, ClosedReason::Stopped);
    assert!(harness.lead.owed.is_empty());
}

#[test]
fn abandoned_reservation_is_revoked_with_the_next_lease() {
    let mut harness = Harness::with_nodes();
    let (_, old) = find_reserve(&harness.send_offer(1, 1, PartitionPolicy::Fence)).unwrap();
    harness.receive(N1, M::Reserved { replica: replica(), token: old });
    let (node, _) = find_reserve(&harness.advance(Micros::from_secs(4), N2, &[])).expect("waited out");
    assert_eq!(node, N2);
    // The Commit has still not arrived. If the reservation were kept, it would start under the lease granted
    // now.
    let sent = harness.request_lease(N1, 900, vec![HeldBrief { phase: HeldPhase::Reserved, ..brief(old) }]);
    let revokes = |m: &M| matches!(m, M::LeaseGrant { revoke, .. } if *revoke == [(replica(), old)]);
    assert!(any_sent(&sent, revokes), "{sent:?}");
}

#[test]
fn lead_keeps_an_old_autonomous_copy_until_the_new_one_is_ready() {
    let mut harness = Harness::with_nodes();
    let (_, old) = harness.place_replica(PartitionPolicy::Autonomous);
    let (_, new) = find_reserve(&harness.advance(Micros::from_secs(4), N2, &[])).expect("waited out");
    harness.receive(N2, M::Reserved { replica: replica(), token: new });
    harness.receive(N2, M::Committed { replica: replica(), token: new });
    let revokes = |sent: &[(MemberId, M)]| {
        any_sent(sent, |m| matches!(m, M::LeaseGrant { revoke, .. } if !revoke.is_empty()))
    };
    assert!(!revokes(&harness.request_lease(N1, 900, vec![brief(old)])), "one copy must always serve");
    harness.receive(
        N2,
        M::Status { replica: replica(), token: new, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    assert!(revokes(&harness.request_lease(N1, 900, vec![brief(old)])));
}

#[test]
fn held_back_orders_become_obsolete_when_the_state_changes() {
    let mut harness = Harness::with_nodes();
    let (_, old) = harness.place_replica(PartitionPolicy::Autonomous);
    let reserved = harness.advance(Micros::from_secs(4), N2, &[]);
    let (_, new) = find_reserve(&reserved).expect("waited out");
    let committed = harness.receive(N2, M::Reserved { replica: replica(), token: new });
    harness.receive(N2, M::Committed { replica: replica(), token: new });
    harness.receive(
        N2,
        M::Status { replica: replica(), token: new, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    let lease_answer = harness.request_lease(N1, 900, vec![brief(old)]);
    let order = |sent: &[(MemberId, M)], wanted: fn(&M) -> bool| {
        sent.iter().map(|(_, message)| message.clone()).find(wanted).expect("an order")
    };
    let grant = order(&lease_answer, |m| matches!(m, M::LeaseGrant { .. }));
    let commit = order(&committed, |m| matches!(m, M::Commit { .. }));
    assert!(
        harness.lead.is_order_current(harness.now, &grant)
            && harness.lead.is_order_current(harness.now, &commit)
    );
    assert!(
        !harness.lead.is_order_current(harness.now, &order(&reserved, |m| matches!(m, M::Reserve { .. }))),
        "the reservation is already committed"
    );
    // The node of the new copy is lost: the old one may be the last that runs.
    harness.advance(Micros::from_secs(5), N1, &[brief(old)]);
    assert!(!harness.lead.is_order_current(harness.now, &grant), "{:?}", harness.stage());
    assert!(!harness.lead.is_order_current(harness.now, &commit), "{:?}", harness.stage());
}

#[test]
fn recalled_mandate_is_returned_after_its_copy_is_closed() {
    let mut harness = Harness::with_nodes();
    let (_, token) = harness.place_replica(PartitionPolicy::Fence);
    let sent = harness.send_recall(1);
    assert!(any_sent(&sent, |m| matches!(m, M::Close { token: t, .. } if *t == token)), "{sent:?}");
    assert!(!any_sent(&sent, |m| matches!(m, M::Returned { .. })), "it may still run");
    let sent = harness.send_closed(N1, token, ClosedReason::Stopped);
    assert!(matches!(sent[..], [(HOME, M::Returned { mandate: MandateId(1), .. })]), "{sent:?}");
    assert!(matches!(harness.send_recall(1)[..], [(HOME, M::Returned { .. })]), "and says so again");
}

#[test]
fn recall_that_overtakes_its_offer_is_final() {
    let mut harness = Harness::with_nodes();
    assert!(matches!(harness.send_recall(1)[..], [(HOME, M::Returned { .. })]));
    let sent = harness.send_offer(1, 1, PartitionPolicy::Fence);
    assert!(matches!(sent[..], [(HOME, M::Returned { .. })]), "the late offer places nothing: {sent:?}");
}

#[test]
fn fence_update_stops_the_old_copy_before_placing_the_new_one() {
    let mut harness = Harness::with_nodes();
    let (_, old) = harness.place_replica(PartitionPolicy::Fence);
    let sent = harness.send_offer(1, 2, PartitionPolicy::Fence);
    assert!(any_sent(&sent, |m| matches!(m, M::Close { token, .. } if *token == old)), "{sent:?}");
    assert_eq!(find_reserve(&sent), None);
    assert!(find_reserve(&harness.send_closed(N1, old, ClosedReason::Stopped)).is_some());
}

#[test]
fn autonomous_update_closes_the_old_copy_once_the_new_one_is_ready() {
    let mut harness = Harness::with_nodes();
    let (node, old) = harness.place_replica(PartitionPolicy::Autonomous);
    harness.receive(
        node,
        M::Status { replica: replica(), token: old, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    let sent = harness.send_offer(1, 2, PartitionPolicy::Autonomous);
    let (other, new) = find_reserve(&sent).expect("another copy is placed at once");
    assert_ne!(other, node, "beside the old one");
    let closes =
        |sent: &[(MemberId, M)]| any_sent(sent, |m| matches!(m, M::Close { token, .. } if *token == old));
    let mut sent = harness.receive(other, M::Reserved { replica: replica(), token: new });
    sent.extend(harness.receive(other, M::Committed { replica: replica(), token: new }));
    sent.extend(harness.request_lease(node, 900, vec![brief(old)]));
    assert!(!closes(&sent), "the new one is not ready: {sent:?}");
    let sent = harness.receive(
        other,
        M::Status { replica: replica(), token: new, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    assert!(closes(&sent), "{sent:?}");
    harness.send_closed(node, old, ClosedReason::Stopped);
    let afterwards = harness.request_lease(node, 1_000, vec![]);
    assert!(!closes(&afterwards) && find_reserve(&afterwards).is_none(), "{afterwards:?}");
}

#[test]
fn permission_for_another_copy_does_not_stop_the_current_one() {
    let mut harness = Harness::with_nodes();
    let (node, old) = harness.place_replica(PartitionPolicy::Fence);
    harness.receive(
        node,
        M::Status { replica: replica(), token: old, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    let M::Offer { term, epoch, mandate, replica, node_selector, context, .. } =
        harness.offer(1, 2, PartitionPolicy::Fence)
    else {
        unreachable!()
    };
    let spec = spec(2, PartitionPolicy::Fence);
    // The permission is for a copy that is long gone.
    let (replace, replaces) = (ReplacePolicy::StopFirst, Some(Token::default()));
    let rules = Default::default();
    let late =
        M::Offer { term, epoch, mandate, replica, spec, node_selector, context, replace, replaces, rules };
    let sent = harness.receive(HOME, late);
    assert!(
        matches!(&sent[..], [(HOME, M::Accepted { generation: 1, run: RunPhase::Ready, token, .. })] if *token == old),
        "{sent:?}"
    );
}

#[test]
fn restarted_lead_adopts_running_copies_and_answers_after_all_reports() {
    let mut harness = Harness::with_nodes();
    let (_, token) = harness.place_replica(PartitionPolicy::Fence);
    let mut harness = Harness::from_journal(harness.journal);
    assert!(harness.lead.term() > token.term);
    assert!(
        harness.send_offer(1, 1, PartitionPolicy::Fence).iter().all(|(_, m)| matches!(m, M::Fence { .. }))
    );
    harness.send_report(N2, 800, vec![]);
    assert!(!harness.lead.is_ready(), "the other has not been heard");
    let held = HeldReplica { brief: brief(token), spec: spec(1, PartitionPolicy::Fence) };
    let sent = harness.send_report(N1, 900, vec![held]);
    assert!(harness.lead.is_ready());
    assert!(matches!(harness.stage(), Stage::Held(p) if p.token == token && p.node == N1));
    assert!(any_sent(&sent, |m| matches!(m, M::Accepted { .. })), "{sent:?}");
    assert_eq!(find_reserve(&sent), None, "nothing is placed twice");
}

#[test]
fn lead_after_a_restart_waits_out_a_silent_node_before_it_places_again() {
    let mut harness = Harness::with_nodes();
    harness.place_replica(PartitionPolicy::Fence);
    let mut harness = Harness::from_journal(harness.journal);
    harness.send_report(N2, 800, vec![]);
    assert_eq!(find_reserve(&harness.advance(Micros::from_millis(3_000), N2, &[])), None);
    let (node, _) = find_reserve(&harness.advance(Micros::from_secs(1), N2, &[])).expect("waited out");
    assert_eq!(node, N2);
}

#[test]
fn lead_starts_a_term_above_a_reported_higher_one() {
    let mut harness = Harness::with_nodes();
    let highest = Term { number: 40, owner: N2 };
    harness.receive(N1, M::Stale { highest });
    assert!(harness.lead.term() > highest);
    assert!(!harness.lead.is_ready(), "all nodes must report again");
}

#[test]
fn offer_for_another_term_is_answered_with_the_current_term() {
    let mut harness = Harness::with_nodes();
    let term = harness.lead.term();
    harness.receive(N1, M::Stale { highest: term.next_for(N2) });
    harness.send_report(N1, 1_000, vec![]);
    harness.send_report(N2, 800, vec![]);
    let context = AppContext {
        uid: AppUid(1),
        namespace: Namespace::new("default").unwrap(),
        name: AppName::new("a").unwrap(),
        profile: Profile::Balanced,
        channels: vec![],
        demands: Default::default(),
    };
    let (spec, mandate) = (spec(1, PartitionPolicy::Fence), MandateId(1));
    let offer = M::Offer {
        term,
        epoch: EPOCH,
        mandate,
        replica: replica(),
        spec,
        node_selector: vec![],
        context,
        replace: ReplacePolicy::Keep,
        replaces: None,
        rules: Default::default(),
    };
    let sent = harness.receive(HOME, offer);
    assert!(matches!(sent[..], [(HOME, M::LeadIs { term: t, .. })] if t == harness.lead.term()), "{sent:?}");
}

#[test]
fn late_report_of_another_incarnation_does_not_end_a_current_copy() {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Fence);
    let earlier_incarnation = NodeFacts { incarnation: Incarnation(99), ..facts(node, 1_000) };
    let sent = harness.receive(
        node,
        M::Report {
            term: harness.lead.term(),
            facts: earlier_incarnation,
            held: vec![],
            order: ReportOrder::default(),
        },
    );
    assert_eq!(find_reserve(&sent), None, "the report was overtaken; the copy still runs");
    assert!(harness.stage().may_run(), "{:?}", harness.stage());
    assert_eq!(harness.stage().placement().map(|p| p.token), Some(token));
}

#[test]
fn late_report_of_a_nodes_earlier_life_leaves_no_stale_facts() {
    let mut harness = Harness::with_nodes();
    let term = harness.lead.term();
    let report = |life, free| M::Report {
        term,
        facts: facts(N1, free),
        held: vec![],
        order: ReportOrder { life, number: 1 },
    };
    let request_without_facts = |number| M::LeaseRequest {
        nonce: number,
        term_seen: term,
        incarnation: facts(N1, 0).incarnation,
        facts: None,
        held: vec![],
        order: ReportOrder { life: 8, number },
    };
    harness.receive(N1, report(8, 1_000));
    harness.receive(N1, report(7, 0));
    let sent = harness.receive(N1, request_without_facts(2));
    assert!(matches!(sent[..], [(N1, M::Fence { .. })]), "a report is requested: {sent:?}");
    harness.receive(N1, report(8, 1_000));
    assert!(any_sent(&harness.receive(N1, request_without_facts(3)), |m| matches!(m, M::LeaseGrant { .. })));
}

#[test]
fn lead_ignores_run_phases_from_overtaken_messages() {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Fence);
    let nth = |number| ReportOrder { life: 7, number };
    let status = |run, order| M::Status { replica: replica(), token, run, order };
    harness.receive(node, status(RunPhase::Ready, nth(3)));
    harness.receive(node, status(RunPhase::Starting, nth(2)));
    let run = |harness: &Harness| harness.lead.mandates().map(|(_, m)| m.placed.run).next();
    assert_eq!(run(&harness), Some(RunPhase::Ready), "the other was overtaken");
    let brief = HeldBrief { replica: replica(), token, phase: HeldPhase::Committed, run: RunPhase::Starting };
    let request = |order| M::LeaseRequest {
        nonce: 99,
        term_seen: harness.lead.term(),
        incarnation: facts(node, 900).incarnation,
        facts: Some(facts(node, 900)),
        held: vec![brief.clone()],
        order,
    };
    let (before, after) = (request(nth(1)), request(nth(4)));
    harness.receive(node, before);
    assert_eq!(run(&harness), Some(RunPhase::Ready), "so was this");
    harness.receive(node, after);
    assert_eq!(run(&harness), Some(RunPhase::Starting), "but not this");
    harness.receive(node, status(RunPhase::Ready, ReportOrder { life: 8, number: 1 }));
    assert_eq!(run(&harness), Some(RunPhase::Ready), "a new life counts afresh");
}

/// Asks the lead to forget a node, and journals the resulting records.
fn forget_node(harness: &mut Harness, node: NodeId, forced: bool) -> Result<(), ForgetError> {
    let mut out = vec![];
    let result = harness.lead.forget(harness.now, node, forced, &mut out);
    harness.journal.extend(out.into_iter().filter_map(|output| match output {
        LeadOutput::Journal(record) => Some(record),
        _ => None,
    }));
    result
}

#[test]
fn lead_forgets_a_silent_node_only_if_waited_out_or_forced() {
    let mut harness = Harness::with_nodes();
    harness.place_replica(PartitionPolicy::Fence);
    // The last argument is `forced`.
    assert!(matches!(forget_node(&mut harness, N1, false), Err(ForgetError::StillAlive(_))));
    assert!(
        matches!(forget_node(&mut harness, N1, true), Err(ForgetError::StillAlive(_))),
        "force does not kill"
    );
    assert_eq!(forget_node(&mut harness, LEAD, true), Err(ForgetError::Itself));
    harness.advance(Micros::from_millis(2_500), N2, &[]);
    let before = harness.journal.len();
    assert_eq!(forget_node(&mut harness, N1, false), Err(ForgetError::NotWaitedOut));
    assert_eq!(harness.journal.len(), before);

    let mut forced = Harness::from_journal(harness.journal.clone());
    forced.join_node(N2, 800);
    forced.now = forced.now + Micros::from_millis(2_500);
    assert_eq!(forget_node(&mut forced, N1, true), Ok(()));

    let (node, _) = find_reserve(&harness.advance(Micros::from_secs(2), N2, &[])).expect("waited out");
    assert_eq!(node, N2);
    assert_eq!(forget_node(&mut harness, N1, false), Ok(()));
    assert_eq!(forget_node(&mut harness, N1, false), Ok(()), "forgetting is idempotent");
    assert!(harness.lead.owed.is_empty() && harness.lead.members().all(|(node, _)| node != N1));
    // The node stays forgotten for a lead recovered from the journal or from its snapshot.
    let again = Harness::from_journal(harness.journal.clone());
    assert!(again.lead.members().all(|(node, _)| node != N1));
    let compacted = Lead::recover(config(), &harness.lead.snapshot());
    assert!(compacted.members().all(|(node, _)| node != N1));
}

#[test]
fn new_lead_does_not_wait_for_a_forgotten_node() {
    let mut harness = Harness::with_nodes();
    harness.advance(Micros::from_secs(5), N2, &[]);
    assert_eq!(forget_node(&mut harness, N1, false), Ok(()));
    let mut next = Harness::from_journal(harness.journal.clone());
    next.join_node(N2, 800);
    assert!(next.lead.is_ready(), "all enrolled nodes have reported");
}

mod adoption;
mod bid_hints;
mod brake;
mod contact;
mod data;
mod disks;
mod fairness;
mod fleet_rules;
mod handover;
mod jobs;
mod journal;
mod leaving;
mod links;
mod ports;
mod preempt;
mod replacing;
mod retries;
mod returns;
mod runs;
mod terms;
mod transfer;

#[test]
fn recall_by_another_member_does_not_affect_the_homes_mandate() {
    let mut harness = Harness::with_nodes();
    let stranger = MemberId(0xbad);
    let forged_recall = M::Recall {
        epoch: Epoch { number: u64::MAX, owner: stranger },
        mandate: MandateId(u64::MAX),
        replica: replica(),
    };
    harness.receive(stranger, forged_recall.clone());
    let (_, token) = harness.place_replica(PartitionPolicy::Fence);
    harness.receive(stranger, forged_recall);
    assert_eq!(harness.stage().placement().map(|p| p.token), Some(token));
    harness.send_recall(2);
    assert_eq!(
        harness.stage().placement().map(|p| p.token),
        Some(token),
        "a recall of another mandate stops nothing"
    );
}
