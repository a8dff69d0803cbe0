//! Tests of plans (dry runs of an apply). `app(n, cpu)` is an application with `n` replicas of `cpu`
//! millicores each.

use super::*;

impl Fixture {
    /// Starts a plan and returns its id and the bid requests sent.
    pub(super) fn start_plan(&mut self, spec: AppSpec) -> (u64, Vec<(MemberId, M)>) {
        let mut out = vec![];
        let request = self.home.begin_plan(self.now, spec, &mut out).unwrap();
        let asked = out.into_iter().map(|o| match o {
            HomeOutput::Send { to, message: message @ M::BidRequest { .. } } => (to, message),
            other => panic!("only bids are asked for: {other:?}"),
        });
        (request, asked.collect())
    }
}

/// Returns the replica indices that each lead is asked about.
fn demanded(asked: &[(MemberId, M)]) -> Vec<(MemberId, Vec<u32>)> {
    let indexes = |demands: &[Demand]| demands.iter().map(|demand| demand.replica.index).collect();
    let demands = asked.iter().filter_map(|(lead, message)| match message {
        M::BidRequest { demands, .. } => Some((*lead, indexes(demands))),
        _ => None,
    });
    let mut found: Vec<_> = demands.collect();
    found.sort_unstable();
    found
}

#[test]
fn home_journals_nothing_for_a_plan() {
    let mut fixture = Fixture::new();
    let before = fixture.home.snapshot();
    let (request, asked) = fixture.start_plan(app(2, 100));
    assert_eq!(demanded(&asked), [(EAST, vec![0, 1]), (WEST, vec![0, 1])]);
    assert_eq!(fixture.home.finish_plan(fixture.now, request, &mut vec![]), None, "bids are awaited");
    assert!(fixture.answer_bids(&asked, WEST).is_empty(), "nothing is offered");
    let plan = fixture.home.finish_plan(fixture.now, request, &mut vec![]).unwrap();
    assert_eq!(plan.replicas.len(), 2);
    assert!(plan.replicas.iter().all(|r| r.action == PlanAction::Create && r.to.is_some()), "{plan:?}");
    assert_eq!(fixture.home.snapshot(), before);
    assert!(fixture.journal.is_empty());
}

#[test]
fn plan_requests_bids_only_for_new_and_changed_replicas() {
    // Two replicas of 100 millicores run already, one in each cluster.
    let mut fixture = Fixture::placed(2);
    assert_eq!([fixture.holder(0), fixture.holder(1)], [EAST, WEST]);
    let (request, asked) = fixture.start_plan(app(2, 100));
    assert_eq!(demanded(&asked), [], "nothing would change");
    let plan = fixture.home.finish_plan(fixture.now, request, &mut vec![]).unwrap();
    assert!(plan.replicas.iter().all(|r| r.action == PlanAction::Keep), "{plan:?}");
    let (_, asked) = fixture.start_plan(app(3, 100));
    assert_eq!(demanded(&asked), [(EAST, vec![2]), (WEST, vec![2])], "one more");
    let (_, asked) = fixture.start_plan(app(3, 200));
    assert_eq!(
        demanded(&asked),
        [(EAST, vec![0, 2]), (WEST, vec![1, 2])],
        "what runs is replaced where it is"
    );
}
