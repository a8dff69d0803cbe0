//! Tests of a node's ledger. The node has 1,000 millicores. In `reserve(0, token(1, 2), 600)`, the numbers
//! are the replica's index, the token's term and attempt, and the millicores. `Fence` is the order by which a
//! lead announces its term.

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{AppName, AppUid, Namespace, ServiceName};
use codeco_protocol::in_place::{CopyId, InPlaceVersion, UpdateInPlace};
use codeco_protocol::messages::ClosedReason;
use codeco_protocol::token::{Attempt, Epoch, MandateId};
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::workload::{PartitionPolicy, RestartPolicy};

use super::*;

const LEAD: MemberId = MemberId(7);

fn config() -> LedgerConfig {
    LedgerConfig {
        id: MemberId(1),
        name: NodeName::new("n1").unwrap(),
        labels: vec![],
        power: None,
        traits: Default::default(),
        lease: LeaseConfig::default(),
        failover: None,
        first_nonce: 1,
    }
}

fn spec(cpu: u64, partition: PartitionPolicy) -> WorkloadSpec {
    WorkloadSpec {
        namespace: Namespace::new("default").unwrap(),
        app: AppName::new("a").unwrap(),
        generation: 1,
        containers: vec![],
        restart: RestartPolicy::Always,
        stop_grace: Micros::from_secs(1),
        resources: Resources::new(MilliCpu(cpu), Bytes(0)),
        partition,
        pod_spec_json: String::new(),
        lost_after: None,
        settings: Default::default(),
        checkpoint: None,
        extensions: Default::default(),
    }
}

fn replica(index: u32) -> ReplicaId {
    ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index }
}

fn token(term: u64, attempt: u64) -> Token {
    Token {
        epoch: Epoch { number: 1, owner: MemberId(9) },
        mandate: MandateId(1),
        term: Term { number: term, owner: LEAD },
        attempt: Attempt(attempt),
    }
}

/// A ledger and the journal a shell would have written.
struct Node {
    ledger: Ledger,
    journal: Vec<LedgerRecord>,
    now: BootTime,
}

impl Node {
    /// Starts a node with an empty journal, as incarnation 5.
    fn new() -> Self {
        let (ledger, out) = Ledger::recover(config(), &[], Incarnation(5));
        let mut node = Node { ledger, journal: vec![], now: BootTime(1_000_000) };
        node.journal_outputs(out);
        let size = Resources::new(MilliCpu(1_000), Bytes(0));
        node.feed(LedgerInput::Capacity { capacity: size, foreign: Resources::default() });
        node
    }

    /// Journals the records in `out`, and returns the other outputs.
    fn journal_outputs(&mut self, out: Vec<LedgerOutput>) -> Vec<LedgerOutput> {
        let (records, rest): (Vec<_>, Vec<_>) =
            out.into_iter().partition(|o| matches!(o, LedgerOutput::Journal(_)));
        self.journal.extend(records.into_iter().map(|o| match o {
            LedgerOutput::Journal(record) => record,
            _ => unreachable!(),
        }));
        rest
    }

    fn feed(&mut self, input: LedgerInput) -> Vec<LedgerOutput> {
        let mut out = vec![];
        self.ledger.handle(self.now, input, &mut out);
        self.journal_outputs(out)
    }

    fn order(&mut self, message: ControlMessage) -> Vec<LedgerOutput> {
        self.feed(LedgerInput::Message { from: LEAD, message })
    }

    /// Obtains a lease in term 1.
    fn obtain_lease(&mut self) -> Vec<LedgerOutput> {
        self.obtain_lease_in(1)
    }

    /// Reports to the lead of `term` and obtains a lease from it. Returns the outputs of the grant.
    fn obtain_lease_in(&mut self, term: u64) -> Vec<LedgerOutput> {
        let term = Term { number: term, owner: LEAD };
        self.feed(LedgerInput::LeadIs(LEAD));
        self.order(ControlMessage::Fence { term });
        self.now = self.ledger.next_tick();
        let asked = self.feed(LedgerInput::Tick);
        let nonce = asked
            .iter()
            .find_map(|o| match o {
                LedgerOutput::Send { message: ControlMessage::LeaseRequest { nonce, .. }, .. } => {
                    Some(*nonce)
                }
                _ => None,
            })
            .expect("asks for a lease");
        let duration = config().lease.duration;
        self.order(ControlMessage::LeaseGrant { nonce, term, duration, revoke: vec![] })
    }

    fn reserve(&mut self, index: u32, token: Token, cpu: u64) -> Vec<LedgerOutput> {
        let resources = Resources::new(MilliCpu(cpu), Bytes(0));
        self.order(ControlMessage::Reserve {
            incarnation: self.ledger.incarnation(),
            replica: replica(index),
            token,
            resources,
            ttl: Micros::from_secs(1),
        })
    }

    fn commit(&mut self, index: u32, token: Token, spec: WorkloadSpec) -> Vec<LedgerOutput> {
        let incarnation = self.ledger.incarnation();
        self.order(ControlMessage::Commit { incarnation, replica: replica(index), token, spec })
    }

    /// Recovers the ledger from its journal, with a runtime that runs nothing.
    fn restart(&mut self) -> Vec<LedgerOutput> {
        let (ledger, out) = Ledger::recover(config(), &self.journal, Incarnation(6));
        self.ledger = ledger;
        let size = Resources::new(MilliCpu(1_000), Bytes(0));
        let mut rest = self.journal_outputs(out);
        rest.extend(self.feed(LedgerInput::Capacity { capacity: size, foreign: Resources::default() }));
        rest.extend(self.feed(LedgerInput::Listed(vec![])));
        rest
    }
}

/// Returns the messages among the outputs.
fn answers(out: &[LedgerOutput]) -> Vec<&ControlMessage> {
    out.iter()
        .filter_map(|o| match o {
            LedgerOutput::Send { message, .. } => Some(message),
            _ => None,
        })
        .collect()
}

fn count_starts(out: &[LedgerOutput]) -> usize {
    out.iter().filter(|o| matches!(o, LedgerOutput::Start(_))).count()
}

#[test]
fn ledger_before_admission_promises_nothing() {
    let mut node = Node::new();
    assert!(node.reserve(0, token(1, 1), 100).is_empty());
    node.obtain_lease();
    assert!(matches!(answers(&node.reserve(0, token(1, 1), 100))[..], [ControlMessage::Reserved { .. }]));
}

#[test]
fn ledger_never_promises_more_than_it_has() {
    let mut node = Node::new();
    node.obtain_lease();
    node.reserve(0, token(1, 1), 600);
    let out = node.reserve(1, token(1, 2), 600);
    assert!(
        matches!(answers(&out)[..], [ControlMessage::Closed { reason: ClosedReason::NoRoom(_), .. }]),
        "{out:?}"
    );
    assert_eq!(node.ledger.free().cpu, MilliCpu(400));
}

#[test]
fn ledger_ignores_an_oversized_commit_unless_already_committed() {
    let mut node = Node::new();
    node.obtain_lease();
    node.reserve(0, token(1, 1), 600);
    let oversized = spec(700, PartitionPolicy::Fence);
    assert!(answers(&node.commit(0, token(1, 1), oversized.clone())).is_empty(), "more than was reserved");
    node.commit(0, token(1, 1), spec(600, PartitionPolicy::Fence));
    let again = node.commit(0, token(1, 1), oversized);
    assert!(matches!(answers(&again)[..], [ControlMessage::Committed { .. }]), "{again:?}");
    assert_eq!(node.ledger.allocated(), Resources::new(MilliCpu(600), Bytes(0)), "and changes nothing");
}

#[test]
fn ledger_foreign_use_counts_against_new_promises() {
    let mut node = Node::new();
    node.obtain_lease();
    let foreign = Resources::new(MilliCpu(900), Bytes(0));
    node.feed(LedgerInput::Capacity { capacity: Resources::new(MilliCpu(1_000), Bytes(0)), foreign });
    assert!(matches!(answers(&node.reserve(0, token(1, 1), 200))[..], [ControlMessage::Closed { .. }]));
}

#[test]
fn expired_reservation_frees_its_resources_and_stays_closed() {
    let mut node = Node::new();
    node.obtain_lease();
    node.reserve(0, token(1, 1), 600);
    node.now = node.now + Micros::from_secs(2);
    node.feed(LedgerInput::Tick);
    assert_eq!(node.ledger.free().cpu, MilliCpu(1_000));
    let out = node.commit(0, token(1, 1), spec(600, PartitionPolicy::Autonomous));
    assert!(matches!(answers(&out)[..], [ControlMessage::Closed { .. }]), "{out:?}");
    assert_eq!(count_starts(&out), 0);
}

#[test]
fn ledger_fence_replica_waits_for_a_lease_and_an_autonomous_one_does_not() {
    let mut node = Node::new();
    node.obtain_lease();
    for (index, attempt) in [(0, 1), (1, 2)] {
        node.reserve(index, token(1, attempt), 100);
    }
    node.now = node.now + Micros::from_millis(500);
    assert_eq!(count_starts(&node.commit(0, token(1, 1), spec(100, PartitionPolicy::Fence))), 1);
    node.commit(1, token(1, 2), spec(100, PartitionPolicy::Autonomous));
    // The process restarts long after the lease has ended, and its guard reports that.
    node.now = node.now + Micros::from_secs(60);
    let out = node.restart();
    assert_eq!(count_starts(&out), 1, "only the autonomous one: {out:?}");
    assert_eq!(
        count_starts(&node.feed(LedgerInput::Runtime {
            replica: replica(0),
            token: token(1, 1),
            fact: RuntimeFact::Fenced
        })),
        0
    );
    let out = node.obtain_lease();
    assert_eq!(count_starts(&out), 1, "the other with the lease: {out:?}");
}

/// Returns a node with a lease and one committed copy of the `fence` policy.
fn with_a_fenced_copy() -> Node {
    let mut node = Node::new();
    node.obtain_lease();
    node.reserve(0, token(1, 1), 100);
    node.commit(0, token(1, 1), spec(100, PartitionPolicy::Fence));
    node
}

fn has_stop(out: &[LedgerOutput]) -> bool {
    out.iter().any(|o| matches!(o, LedgerOutput::Stop { .. }))
}

#[test]
fn vanished_fence_copy_is_closed_only_a_lease_after_the_first_grant() {
    let mut node = with_a_fenced_copy();
    // A copy has vanished if the journal holds it but the runtime does not run it after a restart.
    let mut out = node.restart();
    node.now = node.now + Micros::from_secs(60);
    out.extend(node.obtain_lease());
    out.extend(node.order(ControlMessage::Close {
        term: token(1, 1).term,
        replica: replica(0),
        token: token(1, 1),
    }));
    node.now = node.now + config().lease.duration;
    out.extend(node.feed(LedgerInput::Tick));
    assert!(count_starts(&out) == 0 && !has_stop(&out), "{out:?}");
    node.now = node.now + Micros::from_secs(1);
    assert!(has_stop(&node.feed(LedgerInput::Tick)));
}

#[test]
fn copy_counts_as_vanished_even_if_another_one_runs() {
    let mut node = with_a_fenced_copy();
    let other =
        Workload { replica: replica(1), token: token(1, 2), spec: spec(100, PartitionPolicy::Autonomous) };
    node.journal.push(LedgerRecord::Committed {
        replica: replica(1),
        token: other.token,
        spec: other.spec.clone(),
    });
    node.ledger = Ledger::recover(config(), &node.journal, Incarnation(7)).0;
    node.feed(LedgerInput::Listed(vec![other]));
    assert_eq!(node.ledger.entries().map(|(_, entry)| entry.vanished).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn ledger_under_another_id_asks_for_no_lease_until_the_former_copies_have_ended() {
    let mut node = with_a_fenced_copy();
    // Member 2 starts on member 1's journal. Each recovery names the incarnation that it would start; only
    // that of the second, 7, is used.
    let other = LedgerConfig { id: MemberId(2), ..config() };
    let compacted = Ledger::recover(other.clone(), &node.journal, Incarnation(6)).0.snapshot();
    node.ledger = Ledger::recover(other.clone(), &compacted, Incarnation(7)).0;
    let running =
        Workload { replica: replica(0), token: token(1, 1), spec: spec(100, PartitionPolicy::Fence) };
    assert!(has_stop(&node.feed(LedgerInput::Listed(vec![running]))));
    assert_eq!(node.feed(LedgerInput::LeadIs(LEAD)), []);
    node.feed(LedgerInput::Runtime { replica: replica(0), token: token(1, 1), fact: RuntimeFact::Stopped });
    let ledger = Ledger::recover(other, &node.journal, Incarnation(8)).0;
    assert_eq!(
        (ledger.incarnation(), ledger.term(), ledger.entries().count()),
        (Incarnation(7), Term::default(), 0)
    );
}

#[test]
fn revoked_copy_never_starts_under_the_new_lease() {
    let mut node = Node::new();
    node.obtain_lease();
    node.reserve(0, token(1, 1), 100);
    node.commit(0, token(1, 1), spec(100, PartitionPolicy::Fence));
    node.now = node.now + Micros::from_secs(60);
    node.restart();
    node.feed(LedgerInput::Runtime { replica: replica(0), token: token(1, 1), fact: RuntimeFact::Fenced });
    node.feed(LedgerInput::LeadIs(LEAD));
    node.now = node.ledger.next_tick();
    node.feed(LedgerInput::Tick);
    let term = Term { number: 2, owner: LEAD };
    let duration = config().lease.duration;
    let revoke = vec![(replica(0), token(1, 1))];
    let mut out = node.order(ControlMessage::Fence { term });
    // Try every nonce that the node may have used.
    for nonce in 0..9 {
        out.extend(node.order(ControlMessage::LeaseGrant { nonce, term, duration, revoke: revoke.clone() }));
    }
    assert_eq!(count_starts(&out), 0, "{out:?}");
    assert!(out.iter().any(|o| matches!(o, LedgerOutput::Stop { .. })));
    let out = node.feed(LedgerInput::Runtime {
        replica: replica(0),
        token: token(1, 1),
        fact: RuntimeFact::Stopped,
    });
    assert!(matches!(answers(&out)[..], [ControlMessage::Closed { reason: ClosedReason::Stopped, .. }]));
    assert_eq!(node.ledger.free().cpu, MilliCpu(1_000));
}

#[test]
fn ledger_ignores_a_grant_requested_before_a_newer_term() {
    let mut node = Node::new();
    node.feed(LedgerInput::LeadIs(LEAD));
    let lease_before = node.ledger.lease_until();
    // The request with nonce 1 was sent before the node learned of term 2.
    node.order(ControlMessage::Fence { term: Term { number: 2, owner: LEAD } });
    let term = Term { number: 2, owner: LEAD };
    let duration = config().lease.duration;
    node.order(ControlMessage::LeaseGrant { nonce: 1, term, duration, revoke: vec![] });
    assert_eq!(node.ledger.lease_until(), lease_before);
    assert!(!node.ledger.is_admitted());
}

#[test]
fn ledger_closes_orders_for_another_incarnation() {
    let mut node = Node::new();
    node.obtain_lease();
    let out = node.order(ControlMessage::Commit {
        // The node's own incarnation is 5.
        incarnation: Incarnation(4),
        replica: replica(0),
        token: token(1, 1),
        spec: spec(1, PartitionPolicy::Fence),
    });
    assert!(matches!(
        answers(&out)[..],
        [ControlMessage::Closed { reason: ClosedReason::OtherIncarnation, .. }]
    ));
}

#[test]
fn ledger_obeys_only_the_owner_of_a_term() {
    let mut node = Node::new();
    node.obtain_lease();
    let incarnation = node.ledger.incarnation();
    let resources = Resources::new(MilliCpu(1), Bytes(0));
    let ttl = Micros::from_secs(1);
    let message =
        ControlMessage::Reserve { incarnation, replica: replica(0), token: token(1, 1), resources, ttl };
    let out = node.feed(LedgerInput::Message { from: MemberId(8), message });
    assert!(answers(&out).is_empty(), "{out:?}");
}

#[test]
fn ledger_snapshot_and_journal_recover_the_same_state() {
    let mut node = Node::new();
    node.obtain_lease();
    node.reserve(0, token(1, 1), 100);
    node.commit(0, token(1, 1), spec(100, PartitionPolicy::Fence));
    node.reserve(1, token(1, 2), 100);
    // This Commit has no reservation, and leaves a closed token.
    node.commit(2, token(1, 3), spec(100, PartitionPolicy::Fence));
    node.order(ControlMessage::Close { term: token(1, 1).term, replica: replica(0), token: token(1, 1) });
    let (from_records, _) = Ledger::recover(config(), &node.journal, Incarnation(6));
    let (from_snapshot, _) = Ledger::recover(config(), &node.ledger.snapshot(), Incarnation(6));
    assert_eq!(from_records, from_snapshot);
}

#[test]
fn ledger_without_its_journal_keeps_running_copies() {
    let (ledger, _) = Ledger::recover(config(), &[], Incarnation(6));
    let mut node = Node { ledger, journal: vec![], now: BootTime(1) };
    let size = Resources::new(MilliCpu(1_000), Bytes(0));
    node.feed(LedgerInput::Capacity { capacity: size, foreign: Resources::default() });
    let running =
        Workload { replica: replica(0), token: token(1, 1), spec: spec(300, PartitionPolicy::Fence) };
    let out = node.feed(LedgerInput::Listed(vec![running]));
    assert!(!out.iter().any(|o| matches!(o, LedgerOutput::Stop { .. })), "{out:?}");
    assert_eq!(node.ledger.free().cpu, MilliCpu(700));
}

#[test]
fn lease_request_omits_acknowledged_facts_until_they_change() {
    let mut node = Node::new();
    // Returns the facts in the next lease request, and grants that request if `grant` is set.
    let sent_facts = |node: &mut Node, grant: bool| {
        node.now = node.ledger.next_tick().max(node.now);
        let (nonce, facts) = node
            .feed(LedgerInput::Tick)
            .into_iter()
            .find_map(|o| match o {
                LedgerOutput::Send { message: ControlMessage::LeaseRequest { nonce, facts, .. }, .. } => {
                    Some((nonce, facts))
                }
                _ => None,
            })
            .expect("asks for a lease");
        if grant {
            let (term, duration) = (Term { number: 1, owner: LEAD }, config().lease.duration);
            node.order(ControlMessage::LeaseGrant { nonce, term, duration, revoke: vec![] });
        }
        facts
    };
    node.obtain_lease();
    assert_eq!(sent_facts(&mut node, false), None, "acknowledged with the first grant");
    let size = |cpu| Resources::new(MilliCpu(cpu), Bytes(0));
    node.feed(LedgerInput::Capacity { capacity: size(1_000), foreign: size(100) });
    assert!(sent_facts(&mut node, false).is_some(), "they have changed");
    node.feed(LedgerInput::Capacity { capacity: size(1_000), foreign: size(0) });
    assert!(sent_facts(&mut node, false).is_some(), "as before, but the leader may have heard of the change");
    assert!(sent_facts(&mut node, true).is_some(), "not answered to yet");
    assert_eq!(sent_facts(&mut node, true), None);
    let again = (0..100).any(|_| sent_facts(&mut node, true).is_some());
    assert!(again, "the facts are resent periodically");
    node.order(ControlMessage::Fence { term: Term { number: 2, owner: LEAD } });
    assert!(sent_facts(&mut node, false).is_some(), "a new term");
}

#[test]
fn ledger_ignores_orders_of_an_impossibly_high_term() {
    let mut node = Node::new();
    node.obtain_lease();
    let term = node.ledger.term();
    let impossible = token(u64::MAX, 1);
    let incarnation = node.ledger.incarnation();
    let (replica, resources, ttl) = (replica(0), Resources::new(MilliCpu(1), Bytes(0)), Micros::from_secs(1));
    let orders = [
        ControlMessage::Fence { term: impossible.term },
        ControlMessage::Reserve { incarnation, replica: replica.clone(), token: impossible, resources, ttl },
        ControlMessage::Commit {
            incarnation,
            replica: replica.clone(),
            token: impossible,
            spec: spec(1, PartitionPolicy::Fence),
        },
        ControlMessage::Close { term: impossible.term, replica, token: impossible },
    ];
    for order in orders {
        let out = node.order(order.clone());
        assert!(answers(&out).is_empty(), "{order:?}: {out:?}");
        assert_eq!(node.ledger.term(), term, "{order:?}");
    }
    // A lead may have to pick a term just above the highest one that nodes may report. That term is still
    // obeyed.
    let term = Term { number: Term::REPORTED_MAX + 1, owner: LEAD };
    node.order(ControlMessage::Fence { term });
    assert_eq!(node.ledger.term(), term);
}

#[test]
fn ledger_respects_its_nodes_pod_limit() {
    let mut node = Node::new();
    node.obtain_lease();
    let mut capacity = Resources::new(MilliCpu(1_000), Bytes(0));
    // The node allows two pods, and one foreign pod runs.
    capacity.extended.insert(codeco_protocol::resources::PODS.into(), 2);
    let mut foreign = Resources::default();
    foreign.extended.insert(codeco_protocol::resources::PODS.into(), 1);
    node.feed(LedgerInput::Capacity { capacity, foreign });
    assert!(matches!(answers(&node.reserve(0, token(1, 1), 10))[..], [ControlMessage::Reserved { .. }]));
    let refused = node.reserve(1, token(1, 2), 10);
    assert!(
        matches!(&answers(&refused)[..], [ControlMessage::Closed { reason: ClosedReason::NoRoom(why), .. }] if why.contains("pods")),
        "{refused:?}"
    );
}

#[test]
fn ledger_keeps_copies_when_capacity_shrinks_and_closes_rejected_ones() {
    let mut node = Node::new();
    node.obtain_lease();
    for index in 0..2 {
        let token = token(1, u64::from(index) + 1);
        node.reserve(index, token, 400);
        node.commit(index, token, spec(400, PartitionPolicy::Autonomous));
    }
    let small = Resources::new(MilliCpu(500), Bytes(0));
    node.feed(LedgerInput::Capacity { capacity: small, foreign: Resources::default() });
    node.feed(LedgerInput::Tick);
    assert_eq!(node.ledger.allocated().cpu, MilliCpu(800));

    let fact = RuntimeFact::Rejected("OutOfcpu".into());
    let out = node.feed(LedgerInput::Runtime { replica: replica(0), token: token(1, 1), fact });
    assert!(
        matches!(answers(&out)[..], [ControlMessage::Closed { reason: ClosedReason::Rejected(_), .. }]),
        "{out:?}"
    );
    let again = node.commit(0, token(1, 1), spec(400, PartitionPolicy::Autonomous));
    assert!(matches!(answers(&again)[..], [ControlMessage::Closed { .. }]), "never again: {again:?}");
    assert_eq!(count_starts(&node.restart()), 1, "the other one");
}

#[test]
fn ledger_does_not_rerun_a_finished_copy_after_a_restart() {
    let mut node = Node::new();
    node.obtain_lease();
    let (replica, token) = (replica(0), token(1, 1));
    node.reserve(0, token, 400);
    node.commit(0, token, spec(400, PartitionPolicy::Autonomous));
    let report =
        |node: &mut Node, fact| node.feed(LedgerInput::Runtime { replica: replica.clone(), token, fact });
    report(&mut node, RuntimeFact::Finished);
    assert_eq!(count_starts(&node.restart()), 0, "its runtime has forgotten it, with a reboot");
    let compacted = node.ledger.snapshot();
    assert_eq!(
        Ledger::recover(config(), &compacted, Incarnation(6)).0.held_briefs(),
        node.ledger.held_briefs()
    );
    // The finished pod was removed, so the runtime starts the copy again and it is no longer finished.
    assert_eq!(count_starts(&report(&mut node, RuntimeFact::Stopped)), 1);
    assert_eq!(count_starts(&node.restart()), 1);
}

mod handover;
mod idle;
mod journal;
mod requests;
mod resizing;
mod restarts;

#[test]
fn ledger_permanently_frees_the_room_of_a_finished_job() {
    let mut node = Node::new();
    node.obtain_lease();
    let (empty, token) = (node.ledger.free(), token(1, 1));
    node.reserve(0, token, 400);
    let restart = codeco_protocol::workload::RestartPolicy::OnFailure;
    node.commit(0, token, WorkloadSpec { restart, ..spec(400, PartitionPolicy::Autonomous) });
    assert_ne!(node.ledger.free(), empty);
    for fact in [RuntimeFact::Finished, RuntimeFact::Stopped] {
        assert_eq!(count_starts(&node.feed(LedgerInput::Runtime { replica: replica(0), token, fact })), 0);
        assert_eq!(node.ledger.free(), empty);
    }
    assert_eq!((count_starts(&node.restart()), node.ledger.free()), (0, empty));
}

#[test]
fn failed_replica_frees_its_resources_and_devices_only_if_it_is_never_retried() {
    use codeco_protocol::sources::{BoundSource, BoundSources};
    use codeco_protocol::workload::RestartPolicy::{Always, Never, OnFailure};
    let camera = BoundSource { class: "camera".into(), id: "front".into(), exclusive: true };
    let mut reader = spec(400, PartitionPolicy::Autonomous);
    reader.extensions.set(&BoundSources { list: vec![camera] }).unwrap();
    for (restart, is_freed) in [(Never, true), (OnFailure, false), (Always, false)] {
        let mut node = Node::new();
        node.obtain_lease();
        let empty = node.ledger.free();
        node.reserve(0, token(1, 1), 400);
        node.commit(0, token(1, 1), WorkloadSpec { restart, ..reader.clone() });
        node.feed(LedgerInput::Runtime {
            replica: replica(0),
            token: token(1, 1),
            fact: RuntimeFact::Failed,
        });
        assert_eq!(node.ledger.free() == empty, is_freed, "{restart:?}");
        node.reserve(1, token(1, 2), 400);
        assert_eq!(count_starts(&node.commit(1, token(1, 2), reader.clone())) == 1, is_freed, "{restart:?}");
    }
}

#[test]
fn room_of_a_stopped_copy_is_reported_before_the_next_renewal() {
    let (mut node, token) = (Node::new(), token(1, 1));
    node.obtain_lease();
    node.reserve(0, token, 400);
    node.commit(0, token, spec(400, PartitionPolicy::Fence));
    node.order(ControlMessage::Close { term: token.term, replica: replica(0), token });
    let renewal = node.ledger.next_tick();
    node.feed(LedgerInput::Runtime { replica: replica(0), token, fact: RuntimeFact::Stopped });
    assert!(node.ledger.next_tick() < renewal);
}

#[test]
fn failed_run_does_not_begin_again_after_a_reboot() {
    crate::testing::assert_needs(crate::rules::Rule::FailedRunIsKept, || {
        let mut node = Node::new();
        let token = token(1, 1);
        node.obtain_lease();
        node.reserve(0, token, 400);
        let restart = codeco_protocol::workload::RestartPolicy::Never;
        node.commit(0, token, WorkloadSpec { restart, ..spec(400, PartitionPolicy::Autonomous) });
        let mut starts = 0;
        for fact in [RuntimeFact::Failed, RuntimeFact::Stopped] {
            starts += count_starts(&node.feed(LedgerInput::Runtime { replica: replica(0), token, fact }));
        }
        starts += count_starts(&node.restart());
        node.journal = node.ledger.snapshot();
        starts += count_starts(&node.restart());
        starts == 0 && node.ledger.held_briefs()[0].run == RunPhase::Failed
    });
}

#[test]
fn in_place_update_is_durable_and_published_and_a_late_or_misdirected_one_changes_nothing() {
    let mut node = Node::new();
    node.obtain_lease();
    node.reserve(0, token(1, 1), 100);
    node.commit(0, token(1, 1), spec(100, PartitionPolicy::Autonomous));
    let mut published = crate::facts::PublishedCopies::default();
    let mut count_changed = |node: &Node| published.updates(&node.ledger, [].into(), |_, _| None).len();
    count_changed(&node);
    let version = |generation| Some(InPlaceVersion { epoch: 1, generation });
    for (attempt, generation, changed) in [(1, 3, 1), (1, 3, 0), (1, 2, 0), (2, 4, 0)] {
        let mut update =
            UpdateInPlace { copy: CopyId::new(&replica(0), token(1, attempt)), ..Default::default() };
        update.parts.version = version(generation);
        let out = node.order(ControlMessage::Extension(Extension::of(&update)));
        assert_eq!((count_changed(&node), count_starts(&out)), (changed, 0));
    }
    for records in [node.journal.clone(), node.ledger.snapshot()] {
        let (ledger, _) = Ledger::recover(config(), &records, Incarnation(6));
        let (held, _, spec) = ledger.entry(&replica(0)).unwrap().copy().unwrap();
        assert_eq!((held, spec.in_place_version()), (token(1, 1), version(3)));
    }
}
