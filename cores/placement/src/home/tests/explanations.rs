//! Tests of the decision records of a home, and of the filters that it reports for each cluster.

use codeco_protocol::api::CandidateCounts;
use codeco_protocol::messages::FilterReason;

use super::assured_channels::connected;
use super::bid_rounds::{bid_where, bid_with, describe_clusters, next_round, room_on};
use super::places::each_cluster;
use super::scale::Fleet;
use super::*;
use crate::home::failed_filters::{DRAINED, LEFT_OUT};
use crate::lead::cause_words;
use crate::ranking::decision::{Absence, Decision};

const LABEL_MISSING: &str = "the manifest's clusterSelector asks for tier=edge";

fn other(reason: &str) -> FilterReason {
    FilterReason::Other(reason.to_owned())
}

fn on_the_edge() -> AppSpec {
    let mut spec = app(1, 100);
    spec.services[0].cluster_selector = vec![("tier".into(), "edge".into())];
    spec
}

/// Returns the limits of the east and the west for the first replica.
fn limits(fixture: &Fixture) -> [ClusterLimits; 2] {
    let (_, app) = fixture.home.apps().next().unwrap();
    fixture.home.cluster_limits(fixture.now, app, &(replica(0).service, 0)).try_into().unwrap()
}

#[test]
fn cluster_limits_name_everything_that_bars_a_cluster() {
    let bars = |spec| {
        let mut fixture = Fixture::new();
        describe_clusters(&mut fixture, |facts| {
            facts.labels.insert("tier".into(), if facts.lead == EAST { "edge" } else { "core" }.into());
        });
        fixture.apply(spec);
        fixture.home.drain_cluster(fixture.now, &cluster(WEST), true, &mut vec![]);
        let [east, west] = limits(&fixture);
        assert_eq!(east.barred_by, []);
        west.barred_by
    };
    let pinned = "this replica belongs to cluster east";
    assert_eq!(bars(on_the_edge()), [DRAINED, LABEL_MISSING].map(other));
    assert_eq!(bars(each_cluster(&[])), [pinned, DRAINED].map(other));
    let rules = "each: cluster, overrides: [{clusterSelector: {tier: core}, replicas: 0}]";
    assert_eq!(
        bars(super::residency::spec("a", &[("s", "", rules)])),
        [pinned, LEFT_OUT, DRAINED].map(other)
    );
}

#[test]
fn cluster_that_declined_is_held_off_until_its_pause_ends() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(app(1, 100));
    fixture.answer_bids(&asked, EAST);
    let (term, epoch) = (term(1, EAST), Epoch { number: 1, owner: HOME });
    fixture.receive(
        EAST,
        M::Declined { term, epoch, mandate: MandateId(1), replica: replica(0), reason: "full".into() },
    );
    assert_eq!(
        limits(&fixture).map(|it| it.held_off_by),
        [vec![other("declined a moment ago: full")], vec![]]
    );
    fixture.advance(fixture.home.config.decline_pause);
    assert_eq!(limits(&fixture)[0].held_off_by, []);
}

#[test]
fn excluded_cluster_gets_no_question_about_its_nodes() {
    let mut fixture = Fixture::new();
    fixture.apply(app(1, 100));
    fixture.home.clusters.get_mut(&cluster(WEST)).unwrap().taint = Some("repair".into());
    let (app, key) = (fixture.home.app(AppUid(1)).unwrap(), (replica(0).service, 0));
    let is_asked = |lead| fixture.home.node_question(app, &key, &cluster(lead)).is_some();
    assert_eq!([EAST, WEST].map(is_asked), [true, false]);
}

/// Returns the decision in a fleet whose first clusters are drained, unreachable and not selected, in these numbers.
fn decision_among(clusters: u128, [drained, unreachable, unselected]: [usize; 3]) -> Decision {
    let mut fleet = Fleet::new(clusters);
    for facts in &fleet.clusters[..drained] {
        fleet.home.drain_cluster(fleet.now, &facts.name, true, &mut vec![]);
    }
    for facts in &mut fleet.clusters {
        facts.labels.insert("tier".into(), "edge".into());
    }
    fleet.clusters[drained..][..unreachable].iter_mut().for_each(|facts| facts.reachable = false);
    fleet.clusters[drained + unreachable..][..unselected].iter_mut().for_each(|facts| facts.labels.clear());
    fleet.describe();
    fleet.apply(on_the_edge());
    fleet.decisions.remove(0)
}

#[test]
fn decision_counts_the_clusters_at_each_stage_and_says_why_each_is_out() {
    let Decision { round, failed_filters, .. } = decision_among(8, [1, 1, 1]);
    let round = round.unwrap();
    assert_eq!(round.counts, CandidateCounts { known: 8, allowed: 6, asked: 4, fit: 4 });
    // Rejected clusters follow the four that fit, in the order of their names.
    assert_eq!(round.absences, [(5, Absence::Unreachable), (7, Absence::NotAsked)].into());
    let expected = [(4, vec![other(DRAINED)]), (5, vec![]), (6, vec![other(LABEL_MISSING)]), (7, vec![])];
    assert_eq!(failed_filters, expected.into());
}

#[test]
fn decision_in_a_large_fleet_sums_up_the_unasked_clusters_by_reason() {
    let candidates = decision_among(40, [2, 3, 5]).ranking.candidates;
    let rejected = candidates.into_iter().filter_map(|it| Some((it.name, it.filter_reason?)));
    let expected =
        [(2, DRAINED), (3, Absence::Unreachable.text()), (5, LABEL_MISSING), (26, Absence::NotAsked.text())];
    let expected = expected.map(|(count, reason)| (format!("{count} other clusters"), other(reason)));
    assert_eq!(BTreeMap::from_iter(rejected), expected.into());
}

#[test]
fn decision_names_the_node_offered_for_its_own_replica_and_the_late_bidder() {
    let mut fixture = Fixture::new();
    let mut asked = fixture.apply(connected());
    asked.retain(|(lead, _)| *lead == EAST);
    fixture.now = fixture.now + Micros::from_secs(1);
    let own_node = |replica: &ReplicaId| format!("{}-{}", replica.service, replica.index);
    let outcome = bid_with(&mut fixture, &asked, |_, demand| room_on(&own_node(&demand.replica), demand));
    assert_eq!(outcome.decisions.len(), 3);
    for Decision { replica, round, .. } in outcome.decisions {
        let round = round.unwrap();
        assert_eq!(round.offered, [(0, own_node(&replica).parse().unwrap())].into());
        assert_eq!(round.absences, [(1, Absence::Late)].into());
    }
}

#[test]
fn decision_tells_a_first_placement_from_a_move() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(app(1, 100));
    let first = bid_where(&mut fixture, &asked, |lead, _| lead == EAST).decisions.remove(0);
    assert_eq!((first.cause.as_str(), first.resources.cpu), ("it needs a cluster", MilliCpu(100)));
    fixture.report_accepted(EAST, 0, 1);
    fixture.home.drain_cluster(fixture.now, &cluster(EAST), true, &mut vec![]);
    let asked = next_round(&mut fixture);
    assert_eq!(bid_where(&mut fixture, &asked, |_, _| true).decisions[0].cause, cause_words::LEAVES_CLUSTER);
}
