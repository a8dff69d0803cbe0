//! Tests of plans (dry runs of an apply). `app(n, cpu)` is an application with `n` replicas of `cpu`
//! millicores each.

use codeco_protocol::messages::FilterReason;

use super::simulated_fleet::{Fleet, manifest};
use super::*;
use crate::testing::{HOST_PATH, pod_with};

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

#[test]
fn plans_are_limited_in_number_until_unfetched_ones_expire() {
    let mut fixture = Fixture::new();
    let requests = BTreeSet::from_iter((0..PLANS_MAX).map(|_| fixture.start_plan(app(1, 100)).0));
    assert_eq!(requests.len(), PLANS_MAX);
    for (seconds, is_accepted) in [(29, false), (31, true)] {
        let request =
            fixture.home.begin_plan(fixture.now + Micros::from_secs(seconds), app(1, 100), &mut vec![]);
        assert_eq!(request.is_some(), is_accepted);
    }
}

#[test]
fn plan_names_the_next_generation_and_the_clusters_that_did_not_answer() {
    let mut fleet = Fleet::running(2, manifest(1, "each: cluster"));
    assert_eq!(fleet.plan(manifest(1, "each: cluster")).generation, 1);
    fleet.mute = vec![1];
    let plan = fleet.plan(manifest(2, "each: cluster"));
    assert_eq!((plan.generation, plan.silent), (2, vec![fleet.clusters[1].name.clone()]));
}

#[test]
fn plan_tells_whether_the_old_and_the_new_copy_overlap() {
    for (partition, restart, pod, expected) in [
        (PartitionPolicy::Autonomous, RestartPolicy::Always, String::new(), "ready before the old one stops"),
        (
            PartitionPolicy::Autonomous,
            RestartPolicy::Always,
            pod_with(HOST_PATH),
            "stops before the new one starts",
        ),
        (PartitionPolicy::Fence, RestartPolicy::Always, String::new(), "stops before the new one starts"),
        (PartitionPolicy::Fence, RestartPolicy::Never, String::new(), "a run under way ends"),
    ] {
        let mut next = manifest(2, "replicas: 1");
        let workload = &mut next.services[0].spec;
        (workload.partition, workload.restart, workload.pod_spec_json) = (partition, restart, pod);
        let why = Fleet::running(1, manifest(1, "replicas: 1")).plan(next).replicas.remove(0).why;
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn plan_gives_the_capacity_of_an_unused_bid_to_a_like_replica_that_lacked_it() {
    let lack = || FilterReason::Insufficient(vec![]);
    for (cpu, regions, node, reason, action) in [
        (100, vec![], "n", lack(), PlanAction::Create),
        (200, vec![], "n", lack(), PlanAction::Wait),
        (100, vec!["eu".to_owned()], "n", lack(), PlanAction::Wait),
        (100, vec![], "m", lack(), PlanAction::Wait),
        (100, vec![], "n", FilterReason::Cordoned, PlanAction::Wait),
    ] {
        let mut spec = app(1, 100);
        spec.services.push(ServiceSpec {
            name: ServiceName::new("t").unwrap(),
            regions,
            ..app(1, cpu).services.remove(0)
        });
        let mut fixture = Fixture::new();
        let (request, asked) = fixture.start_plan(spec);
        // Both clusters bid for the first service and refuse the second.
        for (lead, message) in asked {
            let M::BidRequest { demands, .. } = message else { continue };
            let mut lines = Vec::from_iter(demands.iter().map(no_room));
            lines[0].answer = Ok((1.0, NodeName::new("n").unwrap()));
            lines[1].filter_reasons = vec![(NodeName::new(node).unwrap(), reason.clone())];
            fixture.receive(lead, M::Bid { request, term: term(1, lead), cluster: cluster(lead), lines });
        }
        let plan = fixture.home.finish_plan(fixture.now, request, &mut vec![]).unwrap();
        assert_eq!(plan.replicas[1].action, action, "{cpu}, {node}, {reason:?}");
    }
}
