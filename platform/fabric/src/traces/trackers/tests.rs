//! The three trackers, fed with the messages and outputs of placements.

use std::collections::BTreeSet;

use codeco_placement::election::elector::{ElectorNote, ElectorOutput};
use codeco_placement::home::{HomeOutput, HomeRecord};
use codeco_placement::lead::LeadOutput;
use codeco_placement::ledger::{LedgerOutput, LedgerRecord, RuntimeFact};
use codeco_placement::ranking::decision::Level;
use codeco_placement::ranking::score::Ranking;
use codeco_protocol::ids::{
    AppName, AppUid, ClusterName, MemberId, Namespace, NodeName, ReplicaId, ServiceName,
};
use codeco_protocol::messages::{ClosedReason, ControlMessage, DrainOutlook, Profile};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Attempt, MandateId, Term, Token};
use codeco_protocol::units::{BitsPerSecond, Micros};
use codeco_protocol::workload::{PartitionPolicy, RestartPolicy, WorkloadSpec};

use super::*;
use crate::traces::TraceId;
use crate::traces::placements::{DEADLINE, OPEN_MAX};
use crate::traces::span::Span;

fn replica() -> ReplicaId {
    ReplicaId { app: AppUid(1), service: ServiceName::new("web").unwrap(), index: 0 }
}

fn token(mandate: u64, attempt: u64) -> Token {
    let term = Term { number: 3, owner: MemberId(2) };
    Token { mandate: MandateId(mandate), term, attempt: Attempt(attempt), ..Token::default() }
}

fn decision(chosen: Option<&str>, token: Option<Token>) -> Box<Decision> {
    Box::new(Decision {
        failed_filters: Default::default(),
        round: None,
        level: if token.is_some() { Level::Node } else { Level::Cluster },
        replica: replica(),
        namespace: Namespace::new("default").unwrap(),
        app: AppName::new("shop").unwrap(),
        profile: Profile::Balanced,
        resources: Resources::default(),
        ranking: Ranking::default(),
        chosen: chosen.map(str::to_owned),
        cause: "new replica".into(),
        token,
        model: None,
        intents: Vec::new(),
        usage: Vec::new(),
    })
}

fn spec() -> WorkloadSpec {
    WorkloadSpec {
        namespace: Namespace::new("default").unwrap(),
        app: AppName::new("shop").unwrap(),
        generation: 1,
        containers: Vec::new(),
        restart: RestartPolicy::Always,
        stop_grace: Micros::from_secs(1),
        resources: Resources::default(),
        partition: PartitionPolicy::Autonomous,
        pod_spec_json: "hunter2".into(),
        lost_after: None,
        settings: Default::default(),
        checkpoint: None,
        extensions: Default::default(),
    }
}

/// A home, a lead and a node on one clock. Each message arrives twice.
struct Parties {
    home: HomeTracker,
    lead: LeadTracker,
    node: NodeTracker,
    cluster: ClusterName,
    now: BootTime,
}

impl Parties {
    fn new() -> Self {
        Self {
            home: HomeTracker::new(MemberId(1)),
            lead: LeadTracker::new(MemberId(2)),
            node: NodeTracker::new(MemberId(3)),
            cluster: ClusterName::new("edge-1").unwrap(),
            now: BootTime(0),
        }
    }

    fn turn(&mut self) -> Turn {
        self.now = self.now + Micros(10);
        Turn { began: BootTime(self.now.0 - 5), ended: self.now }
    }

    fn home_does(&mut self, output: &HomeOutput) {
        let turn = self.turn();
        self.home.handle_output(turn, output);
    }

    fn lead_does(&mut self, output: &ElectorOutput) {
        let turn = self.turn();
        self.lead.handle_output(turn, output);
    }

    fn node_journals(&mut self, record: LedgerRecord) {
        let turn = self.turn();
        self.node.handle_output(turn, &LedgerOutput::Journal(record));
    }

    fn node_answers(&mut self, message: &ControlMessage) {
        for _ in 0..2 {
            let now = self.turn().began;
            self.lead.handle_answer(now, message);
        }
    }

    fn offer(&mut self, mandate: u64) {
        let mandate = MandateId(mandate);
        self.home_does(&HomeOutput::Decided(decision(Some("edge-1"), None)));
        let cluster = self.cluster.clone();
        self.home_does(&HomeOutput::Journal(HomeRecord::Mandated { replica: replica(), mandate, cluster }));
        for _ in 0..2 {
            let now = self.turn().began;
            self.lead.handle_new_mandate(now, &replica(), mandate);
        }
    }

    fn choose_node(&mut self, token: Token) {
        self.lead_does(&ElectorOutput::Lead(LeadOutput::Decided(decision(Some("node-1"), Some(token)))));
    }

    fn close(&mut self, token: Token, reason: ClosedReason) {
        self.node_answers(&ControlMessage::Closed {
            replica: replica(),
            token,
            reason,
            free: Resources::default(),
        });
    }

    fn report(&mut self, token: Token, run: RunPhase) {
        let message = ControlMessage::Accepted {
            term: token.term,
            mandate: token.mandate,
            replica: replica(),
            generation: 1,
            node: NodeName::new("node-1").unwrap(),
            token,
            run,
            leaving: DrainOutlook::NotDraining,
            number: 0,
            uplink: BitsPerSecond(0),
        };
        for _ in 0..2 {
            self.lead_does(&ElectorOutput::Send { to: MemberId(1), message: message.clone() });
            let now = self.turn().began;
            self.home.handle_message(now, &self.cluster, &message);
        }
    }

    fn commit(&mut self, token: Token) {
        self.choose_node(token);
        self.node_journals(LedgerRecord::Reserved {
            replica: replica(),
            token,
            resources: Resources::default(),
        });
        self.node_answers(&ControlMessage::Reserved { replica: replica(), token });
        self.node_journals(LedgerRecord::Committed { replica: replica(), token, spec: spec() });
        self.node_answers(&ControlMessage::Committed { replica: replica(), token });
        self.report(token, RunPhase::Waiting);
    }

    fn run(&mut self, token: Token) {
        self.commit(token);
        for _ in 0..2 {
            let now = self.turn().began;
            self.node.handle_fact(now, &replica(), token, &RuntimeFact::Ready);
            // A changed promise repeats the record.
            self.node_journals(LedgerRecord::Committed { replica: replica(), token, spec: spec() });
        }
        self.report(token, RunPhase::Ready);
    }

    fn spans(&mut self) -> Vec<Span> {
        let finished = [self.home.take_finished(), self.lead.take_finished(), self.node.take_finished()];
        finished.into_iter().flat_map(|finished| finished.spans).collect()
    }
}

/// Writes the spans as one tree, with `!` after each that has failed. Panics unless they are one.
fn tree(spans: &[Span]) -> String {
    fn write(span: &Span, spans: &[Span]) -> String {
        let mut inner: Vec<&Span> = spans.iter().filter(|other| other.parent == Some(span.id)).collect();
        inner.sort_by_key(|other| other.step.start);
        let inner: Vec<String> = inner.into_iter().map(|other| write(other, spans)).collect();
        let mark = if matches!(span.step.outcome, Outcome::Failed(_)) { "!" } else { "" };
        let inner = if inner.is_empty() { String::new() } else { format!("({})", inner.join(", ")) };
        format!("{}{mark}{inner}", span.step.name)
    }
    let ids: BTreeSet<_> = spans.iter().map(|span| span.id).collect();
    assert_eq!(ids.len(), spans.len(), "{spans:#?}");
    assert!(spans.iter().all(|span| span.trace == spans[0].trace), "{spans:#?}");
    assert!(spans.iter().all(|span| span.parent.is_none_or(|id| ids.contains(&id))), "{spans:#?}");
    spans.iter().filter(|span| span.parent.is_none()).map(|root| write(root, spans)).collect()
}

#[test]
fn placement_is_one_tree_with_the_cluster_and_the_nodes_that_refused() {
    let mut parties = Parties::new();
    parties.offer(1);
    let Token { term, epoch, mandate, .. } = token(1, 0);
    let declined =
        ControlMessage::Declined { term, epoch, mandate, replica: replica(), reason: "full".into() };
    parties.home.handle_message(parties.now, &parties.cluster, &declined);
    parties.home_does(&HomeOutput::Journal(HomeRecord::HandedBack { replica: replica(), mandate }));
    parties.offer(2);
    parties.choose_node(token(2, 1));
    parties.close(token(2, 1), ClosedReason::Cordoned);
    // This node never answers.
    parties.choose_node(token(2, 2));
    parties.run(token(2, 3));
    let spans = parties.spans();
    assert_eq!(
        tree(&spans),
        "place(choose cluster, offer!, choose cluster, offer, \
         schedule(choose node, reserve!, choose node, reserve!, choose node, reserve, commit, start))"
    );
    assert_eq!(spans[0].trace, TraceId::of_copy(&replica(), token(2, 3)));
}

#[test]
fn later_copy_of_a_mandate_has_its_own_trace_with_the_lead_at_the_root() {
    let mut parties = Parties::new();
    parties.offer(1);
    parties.run(token(1, 1));
    let first = parties.spans();
    parties.run(token(1, 2));
    let second = parties.spans();
    assert_eq!(tree(&second), "schedule(choose node, reserve, commit, start)");
    assert_ne!(first[0].trace, second[0].trace);
}

#[test]
fn job_that_waits_for_its_time_ends_the_trace_of_its_home() {
    let mut parties = Parties::new();
    parties.offer(1);
    parties.report(Token { mandate: MandateId(1), ..Token::default() }, RunPhase::Finished);
    assert_eq!(tree(&parties.spans()), "place(choose cluster, offer)");
    parties.run(token(1, 1));
    assert_eq!(tree(&parties.spans()), "schedule(choose node, reserve, commit, start)");
}

#[test]
fn recall_ends_a_placement_without_an_error() {
    let mut parties = Parties::new();
    parties.offer(1);
    parties.home_does(&HomeOutput::Journal(HomeRecord::HandedBack {
        replica: replica(),
        mandate: MandateId(1),
    }));
    assert_eq!(tree(&parties.spans()), "place(choose cluster, offer)");
}

#[test]
fn replica_that_waits_is_a_failed_trace_at_once() {
    let mut parties = Parties::new();
    parties.home_does(&HomeOutput::Decided(decision(None, None)));
    assert_eq!(tree(&parties.spans()), "place!(choose cluster!)");
}

#[test]
fn rejected_copy_fails_its_trace_without_the_words_of_the_runtime() {
    let mut parties = Parties::new();
    parties.offer(1);
    parties.commit(token(1, 1));
    let rejection = Rejection::from("PASSWORD=hunter2 is invalid");
    parties.node.handle_fact(parties.now, &replica(), token(1, 1), &RuntimeFact::Rejected(rejection.clone()));
    parties.close(token(1, 1), ClosedReason::Rejected(rejection));
    parties.run(token(1, 2));
    let spans = parties.spans();
    assert!(!format!("{spans:?}").contains("hunter2"));
    let failed = TraceId::of_copy(&replica(), token(1, 1));
    let (first, second): (Vec<_>, Vec<_>) = spans.into_iter().partition(|span| span.trace == failed);
    assert_eq!(
        tree(&first),
        "place!(choose cluster, offer, schedule!(choose node, reserve, commit, start!))"
    );
    assert_eq!(tree(&second), "schedule(choose node, reserve, commit, start)");
}

#[test]
fn copy_that_never_becomes_ready_fails_at_the_deadline_but_not_for_a_lead_that_resigns() {
    let mut parties = Parties::new();
    parties.offer(1);
    parties.commit(token(1, 1));
    parties.lead_does(&ElectorOutput::Note(ElectorNote::SteppedDown(Term::default(), "no majority")));
    parties.home.expire(parties.now);
    let mut spans = parties.spans();
    assert!(spans.iter().all(|span| span.step.name != "place"));
    parties.home.expire(parties.now + DEADLINE);
    parties.node.expire(parties.now + DEADLINE);
    spans.extend(parties.spans());
    assert_eq!(tree(&spans), "place!(choose cluster, offer, schedule(choose node, reserve, commit, start!))");
}

#[test]
fn placements_beyond_the_limit_are_counted() {
    let mut parties = Parties::new();
    for index in (0..).take(OPEN_MAX + 2) {
        let mut decision = decision(Some("edge-1"), None);
        decision.replica.index = index;
        parties.home_does(&HomeOutput::Decided(decision));
    }
    assert_eq!(parties.home.take_finished().skipped, 2);
}

#[test]
fn ids_never_change_because_members_of_two_versions_share_a_trace() {
    let trace = TraceId::of_copy(&replica(), token(1, 1));
    assert_eq!(trace.to_string(), "aa3d953a75030b24b2cbb89533d4477d");
    assert_eq!(
        trace.span_of(crate::traces::ids::Party::Lead).to_bytes(),
        0xa3e2_8db6_fbfe_fd3d_u64.to_be_bytes()
    );
}
