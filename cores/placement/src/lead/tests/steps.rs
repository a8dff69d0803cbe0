//! Steps that the scenarios of several test files share. A number after a node is its free millicores.

use codeco_protocol::messages::DrainOutlook;

use super::*;

pub(super) type Sent = Vec<(MemberId, M)>;

/// Long enough for a silent node's default lease to be waited out.
pub(super) const PAST_LEASE: Micros = Micros::from_secs(4);

/// Starts a leader with its own settings.
pub(super) fn elect(config: LeadConfig, journal: &[LeadRecord]) -> Harness {
    let lead = Lead::recover(config, journal);
    let mut harness = Harness { lead, journal: journal.to_vec(), ..Harness::new() };
    harness.feed(LeadInput::OwnLease(BootTime(u64::MAX)));
    harness.feed(LeadInput::StartTerm(harness.lead.term().next_for(LEAD)));
    harness
}

/// Returns a leader with two nodes, and the token of a ready copy that `N1` lists.
pub(super) fn serving(spec: WorkloadSpec) -> (Harness, Token) {
    let mut harness = Harness::with_nodes();
    let sent = offer_spec(&mut harness, spec, ReplacePolicy::Keep);
    let token = commit(&mut harness, &sent);
    harness.request_lease(N1, 900, vec![brief(token)]);
    (harness, token)
}

pub(super) fn fence(generation: u64) -> WorkloadSpec {
    spec(generation, PartitionPolicy::Fence)
}

pub(super) fn autonomous(generation: u64) -> WorkloadSpec {
    spec(generation, PartitionPolicy::Autonomous)
}

pub(super) fn offer_of(harness: &Harness, offered: WorkloadSpec, permission: ReplacePolicy) -> M {
    let mut offer = harness.offer(1, offered.generation, offered.partition);
    let M::Offer { spec, replace, .. } = &mut offer else { unreachable!() };
    *spec = offered;
    *replace = permission;
    offer
}

pub(super) fn offer_spec(harness: &mut Harness, spec: WorkloadSpec, permission: ReplacePolicy) -> Sent {
    harness.receive(HOME, offer_of(harness, spec, permission))
}

/// Lets the node accept and commit the reservation in `sent`.
#[track_caller]
pub(super) fn commit(harness: &mut Harness, sent: &Sent) -> Token {
    let (node, token) = find_reserve(sent).expect("a reservation");
    harness.receive(node, M::Reserved { replica: replica(), token });
    harness.receive(node, M::Committed { replica: replica(), token });
    token
}

/// Reports a node's only copy in full.
pub(super) fn report_copy(harness: &mut Harness, node: NodeId, brief: HeldBrief, spec: WorkloadSpec) -> Sent {
    harness.send_report(node, 900, vec![HeldReplica { brief, spec }])
}

/// Requests a lease. `facts` is `None` if they are unchanged.
pub(super) fn renew(
    harness: &mut Harness,
    node: NodeId,
    facts: Option<NodeFacts>,
    held: Vec<HeldBrief>,
) -> Sent {
    let (term_seen, incarnation) = (harness.lead.term(), Incarnation(node.0));
    let order = ReportOrder::default();
    harness.receive(node, M::LeaseRequest { nonce: 0, term_seen, incarnation, facts, held, order })
}

pub(super) fn draining(node: NodeId) -> Option<NodeFacts> {
    Some(NodeFacts { cordoned: true, draining: true, ..facts(node, 900) })
}

/// Advances time in steps of 100 ms, in which only `N2` requests leases. Returns the milliseconds until `is_done`.
#[track_caller]
pub(super) fn millis_until(harness: &mut Harness, is_done: impl Fn(&Harness) -> bool) -> u64 {
    let start = harness.now;
    while !is_done(harness) {
        assert!(harness.now.since(start) < Micros::from_secs(60), "{:?}", harness.notes);
        harness.now = harness.now + Micros::from_millis(100);
        harness.request_lease(N2, 800, vec![]);
    }
    harness.now.since(start).0 / 1_000
}

pub(super) fn is_reserving_on_n2(harness: &Harness) -> bool {
    matches!(harness.stage(), Stage::Reserving(p) if p.node == N2)
}

/// Returns the copies that `sent` closes or revokes.
pub(super) fn stopped(sent: &Sent) -> Vec<Token> {
    let tokens = |(_, message): &(MemberId, M)| match message {
        M::Close { token, .. } => vec![*token],
        M::LeaseGrant { revoke, .. } => revoke.iter().map(|(_, token)| *token).collect(),
        _ => vec![],
    };
    sent.iter().flat_map(tokens).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns the content of the reports to the home in `sent`.
pub(super) fn reports(sent: &Sent) -> Vec<(RunPhase, DrainOutlook)> {
    let content = |(_, message): &(MemberId, M)| match message.plain() {
        M::Accepted { run, leaving, .. } => Some((*run, *leaving)),
        _ => None,
    };
    sent.iter().filter_map(content).collect()
}

pub(super) fn count_notes(harness: &Harness, wanted: impl Fn(&LeadNote) -> bool) -> usize {
    harness.notes.iter().filter(|note| wanted(note)).count()
}

pub(super) fn mandate(harness: &Harness) -> &Mandate {
    harness.lead.mandates.get(&replica()).unwrap()
}
