//! Tests of the terms that nodes report.

use super::*;

#[test]
fn lead_ignores_an_implausibly_high_term() {
    let mut harness = Harness::with_nodes();
    let term = harness.lead.term();
    let highest = Term { number: u64::MAX, owner: N2 };
    harness.receive(N1, M::Stale { highest });
    let request = M::LeaseRequest {
        nonce: 1,
        term_seen: highest,
        incarnation: Incarnation(1),
        facts: None,
        held: vec![],
        order: Default::default(),
    };
    let sent = harness.receive(N1, request);
    assert!(!any_sent(&sent, |m| matches!(m, M::LeaseGrant { .. })), "nor is it granted anything: {sent:?}");
    assert_eq!(harness.lead.term(), term);
    assert!(harness.lead.is_ready());
}
