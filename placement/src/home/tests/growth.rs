//! The choice of the cluster that adds a node for a replica that fits nowhere.

use codeco_protocol::extension::Extensions;
use codeco_protocol::growth::{GrowFor, MayGrow};
use codeco_protocol::messages::FilterReason;

use super::*;

/// Lets every cluster refuse the replica for `reason` for `seconds`; the leads in `able` can ask for nodes. Returns
/// the leads that were told to, in the order of their turns.
fn turns(seconds: u64, able: &[MemberId], reason: &FilterReason) -> Vec<MemberId> {
    let mut fixture = Fixture::new();
    let mut sent = fixture.apply(app(1, 100));
    let mut turns = Vec::new();
    for _ in 0..seconds {
        let mut next = Vec::new();
        for (lead, message) in sent {
            let (M::BidRequest { request, .. }, fields) = message.into_parts() else { continue };
            turns.extend(fields.get::<GrowFor>().unwrap().filter(|it| it.names(&replica(0))).map(|_| lead));
            let line = BidLine {
                replica: replica(0),
                answer: Err("no".into()),
                filter_reasons: vec![(NodeName::new("n").unwrap(), reason.clone())],
                power: None,
                cost: None,
            };
            let bid = M::Bid { request, term: term(1, lead), cluster: cluster(lead), lines: vec![line] };
            let fields = if able.contains(&lead) { Extensions::of(&MayGrow {}) } else { Extensions::NONE };
            next.extend(fixture.receive(lead, bid.with_fields(fields)));
        }
        next.extend(fixture.advance(Micros::from_secs(1)));
        sent = next;
    }
    turns.dedup();
    turns
}

#[test]
fn one_cluster_at_a_time_grows_for_a_replica_that_a_node_would_help() {
    let full = FilterReason::Insufficient(vec![]);
    assert_eq!(turns(3, &[EAST, WEST], &full), [], "room may still come by itself");
    assert_eq!(turns(590, &[EAST, WEST], &full), [EAST]);
    assert_eq!(turns(700, &[EAST, WEST], &full), [EAST, WEST]);
    assert_eq!(turns(700, &[WEST], &full), [WEST]);
    assert_eq!(turns(20, &[EAST, WEST], &FilterReason::Unfenced), []);
}
