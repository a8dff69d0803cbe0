//! Tests of the indices of places, and of dry runs that deselect places.

use codeco_protocol::api::Each;
use codeco_protocol::ids::Incarnation;
use codeco_protocol::messages::{FilterReason, NodeFacts};
use codeco_protocol::taints::{Taint, TaintEffect, UNSCHEDULABLE};

use super::simulated_fleet::{Fleet, manifest};
use super::*;

/// Returns an application with a replica in each cluster that has the labels.
pub(super) fn each_cluster(selector: &[(&str, &str)]) -> AppSpec {
    let mut spec = app(0, 100);
    spec.services[0].spec.settings_mut().each = Some(Each::Cluster);
    spec.services[0].cluster_selector =
        selector.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    spec
}

#[test]
fn places_that_are_gone_pass_their_indices_on_beyond_a_limit() {
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Clusters(Vec::new()));
    fixture.apply(each_cluster(&[]));
    for number in 0..300 {
        let name = ClusterName::new(format!("site-{number}")).unwrap();
        fixture.feed(HomeInput::Clusters(vec![facts(name.clone(), term(1, EAST), true)]));
        fixture.home.drain_cluster(fixture.now, &name, true, &mut vec![]);
    }
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().replicas.len(), 257);
}

#[test]
fn plan_removes_deselected_places_unless_no_place_would_be_left() {
    let mut fixture = Fixture::new();
    let mut east = facts(cluster(EAST), term(1, EAST), true);
    east.labels.insert("kind".to_owned(), "shop".to_owned());
    fixture.feed(HomeInput::Clusters(vec![east, facts(cluster(WEST), term(1, WEST), true)]));
    let asked = fixture.apply(each_cluster(&[]));
    fixture.answer_bids(&asked, EAST);
    fixture.report_accepted(EAST, 0, 1);
    fixture.report_accepted(WEST, 1, 1);
    let mut actions = |kind| {
        let request =
            fixture.home.begin_plan(fixture.now, each_cluster(&[("kind", kind)]), &mut vec![]).unwrap();
        let plan =
            fixture.home.finish_plan(fixture.now + Micros::from_secs(1), request, &mut vec![]).unwrap();
        Vec::from_iter(plan.replicas.iter().map(|planned| planned.action))
    };
    assert_eq!(actions("shop"), [PlanAction::Change, PlanAction::Remove]);
    assert_eq!(actions("Shop"), [PlanAction::Wait, PlanAction::Wait]);
}

/// Returns a home with the application `each_cluster`, after these records about its replicas.
fn with_history(records: Vec<HomeRecord>) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Clusters(Vec::new()));
    fixture.apply(each_cluster(&[]));
    for record in records {
        fixture.home.replay(&record);
    }
    fixture
}

fn pinned_in_the_east(index: u32, node: Option<&str>) -> HomeRecord {
    let node = node.map(|name| (NodeName::new(name).unwrap(), MemberId(77)));
    HomeRecord::Pinned { replica: replica(index), pin: Some(Pin { cluster: cluster(EAST), node }) }
}

fn unpinned(index: u32) -> HomeRecord {
    HomeRecord::Pinned { replica: replica(index), pin: None }
}

fn given_to_the_east(index: u32) -> [HomeRecord; 2] {
    let mandate = MandateId(1);
    [
        HomeRecord::Mandated { replica: replica(index), mandate, cluster: cluster(EAST) },
        HomeRecord::Offered { replica: replica(index), mandate, term: term(1, EAST) },
    ]
}

/// Lets three seconds pass in which all bids are answered, and counts the offers of mandates.
fn count_offers(fixture: &mut Fixture, mut asked: Vec<(MemberId, M)>) -> usize {
    let mut count = 0;
    for _ in 0..3 {
        count += offers(&fixture.answer_bids(&asked, EAST)).len();
        asked = fixture.advance(Micros::from_secs(1));
    }
    count
}

#[test]
fn fence_replica_of_a_cluster_waits_for_the_copy_that_one_of_its_nodes_still_has() {
    crate::testing::assert_needs(crate::rules::Rule::PlaceAwaitsItsCopy, || {
        let mut history = vec![pinned_in_the_east(0, Some("n"))];
        history.extend(given_to_the_east(0));
        history.extend([unpinned(0), HomeRecord::Recalling { replica: replica(0), mandate: MandateId(1) }]);
        let mut fixture = with_history(history);
        fixture.terms.remove(&WEST);
        let asked = fixture.feed_clusters();
        let has_waited = count_offers(&mut fixture, asked) == 0;
        let asked = fixture.return_mandate(EAST, 0);
        has_waited && count_offers(&mut fixture, asked) == 1
    });
}

#[test]
fn place_goes_back_to_the_one_of_its_copies_that_had_it_before() {
    let mut fixture = Fixture::placed(3);
    let in_the_east: Vec<u32> = (0..3).filter(|index| fixture.holder(*index) == EAST).collect();
    let [_, .., last] = in_the_east[..] else { panic!("{in_the_east:?}") };
    fixture.home.replay(&pinned_in_the_east(last, None));
    fixture.home.replay(&unpinned(last));
    fixture.apply(each_cluster(&[]));
    assert!(fixture.home.replica_mut(&replica(last)).unwrap().pin.is_some());
}

#[test]
fn snapshot_equals_the_journal_if_a_place_returns_to_its_lost_mandate() {
    let mandate = MandateId(1);
    let mut journal = with_history(Vec::new()).journal;
    journal.push(pinned_in_the_east(0, None));
    journal.extend(given_to_the_east(0));
    journal.extend([
        HomeRecord::Lost { replica: replica(0), mandate, recalled: false },
        unpinned(0),
        pinned_in_the_east(0, None),
        HomeRecord::Reconciled { replica: replica(0), keep: mandate },
    ]);
    let config = HomeConfig::new(HOME, 1);
    let home = Home::recover(config.clone(), &journal);
    assert_eq!(Home::recover(config, &home.snapshot()), home);
}

/// Returns the facts of the empty node `n`.
pub(super) fn node_facts() -> NodeFacts {
    let size = Resources::new(MilliCpu(1_000), Bytes(0));
    NodeFacts {
        name: NodeName::new("n").unwrap(),
        incarnation: Incarnation(1),
        capacity: size.clone(),
        free: size,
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

/// Reports the only node, `n` in the east, with a taint for each of the keys.
fn report_node(fixture: &mut Fixture, taints: &[&str]) {
    let taint =
        |key: &&str| Taint { key: (*key).to_owned(), value: String::new(), effect: TaintEffect::NoSchedule };
    let facts = NodeFacts { taints: taints.iter().map(taint).collect(), ..node_facts() };
    fixture.feed(HomeInput::Nodes(vec![ReportedNode { cluster: cluster(EAST), id: MemberId(77), facts }]));
    fixture.advance(Micros::from_secs(1));
}

/// Returns a home whose application has a replica on each node, and a ready copy on the only one.
fn placed_on_each_node(pod_spec_json: &str) -> Fixture {
    let mut spec = app(0, 100);
    spec.services[0].spec.settings_mut().each = Some(Each::Node);
    spec.services[0].spec.pod_spec_json = pod_spec_json.to_owned();
    let mut fixture = Fixture::new();
    report_node(&mut fixture, &[]);
    let asked = fixture.apply(spec);
    assert_eq!(offers(&fixture.answer_bids(&asked, EAST)).len(), 1);
    fixture.report_accepted(EAST, 0, 1);
    fixture
}

fn wanted_indices(fixture: &Fixture) -> Vec<u32> {
    let app = fixture.home.app(AppUid(1)).unwrap();
    app.wanted(&app.spec.services[0]).collect()
}

#[test]
fn node_that_kubernetes_cordons_loses_its_replica_only_from_the_end_of_its_copy_until_the_uncordon() {
    let mut fixture = placed_on_each_node("");
    report_node(&mut fixture, &[UNSCHEDULABLE]);
    assert_eq!(wanted_indices(&fixture), [0], "a cordon stops no copy");
    let app = fixture.home.app(AppUid(1)).unwrap();
    let entry = app.replica(&replica(0).service, 0).unwrap();
    assert!(fixture.home.is_pinned_to_cordon(&app.spec.services[0], entry), "a rollout leaves it alone");

    fixture.return_mandate(EAST, 0);
    fixture.advance(Micros::from_secs(1));
    assert!(wanted_indices(&fixture).is_empty());

    report_node(&mut fixture, &[]);
    assert_eq!(wanted_indices(&fixture), [0]);
}

#[test]
fn replica_without_a_copy_keeps_its_node_under_another_taint_or_a_cordon_that_it_tolerates() {
    for (pod_spec_json, taint) in [("", "gpu"), (r#"{"tolerations":[{"operator":"Exists"}]}"#, UNSCHEDULABLE)]
    {
        let mut fixture = placed_on_each_node(pod_spec_json);
        report_node(&mut fixture, &[taint]);
        fixture.return_mandate(EAST, 0);
        fixture.advance(Micros::from_secs(1));
        assert_eq!(wanted_indices(&fixture), [0], "{taint}");
    }
}

#[test]
fn home_that_has_restarted_takes_the_replica_from_a_node_that_kubernetes_drains() {
    let mut fixture = placed_on_each_node("");
    fixture.home.apps.get_mut(&AppUid(1)).unwrap().inherited = true;
    report_node(&mut fixture, &[UNSCHEDULABLE]);
    assert_eq!(wanted_indices(&fixture), [0]);
    fixture.return_mandate(EAST, 0);
    fixture.advance(Micros::from_secs(1));
    assert!(wanted_indices(&fixture).is_empty());
}

/// Refuses the next request for a bid: the node `n` for the reason `own`, and another node for its copy of the service.
/// Returns the text of the warning, if the home raises one.
fn refuse_on_each_node(
    fixture: &mut Fixture,
    mut sent: Vec<(MemberId, M)>,
    own: FilterReason,
) -> Option<String> {
    let request_in = |sent: &[(MemberId, M)]| {
        sent.iter().find_map(|(_, message)| match message.plain() {
            M::BidRequest { request, demands, .. } => Some((*request, demands.first()?.clone())),
            _ => None,
        })
    };
    if request_in(&sent).is_none() {
        sent = fixture.advance(Micros::from_secs(1));
    }
    let (request, demand) = request_in(&sent).expect("asks for bids");
    let taken = FilterReason::Spread { place: "node".into(), present: 1, max: 1 };
    let filter_reasons = vec![(NodeName::new("m").unwrap(), taken), (NodeName::new("n").unwrap(), own)];
    let lines = vec![BidLine { filter_reasons, ..no_room(&demand) }];
    let message = M::Bid { request, term: term(1, EAST), cluster: cluster(EAST), lines };
    let mut out = vec![];
    fixture.home.handle(
        fixture.now,
        HomeInput::Message { from: EAST, cluster: cluster(EAST), message },
        &mut out,
    );
    out.into_iter().find_map(|output| match output {
        HomeOutput::Note(HomeNote::Unplaceable(_, why) | HomeNote::CannotMigrate(_, why)) => Some(why),
        _ => None,
    })
}

#[test]
fn replica_of_a_silent_node_gets_no_advice_about_other_nodes() {
    let mut fixture = placed_on_each_node("");
    let sent = fixture.return_mandate(EAST, 0);
    let warning = refuse_on_each_node(&mut fixture, sent, FilterReason::Silent(None));
    assert_eq!(warning.as_deref(), Some("1 candidate: 1 unreachable since this leader took over"));
}

#[test]
fn replica_of_a_node_raises_no_warning_if_the_lead_is_the_first_to_report_the_drain() {
    let warning_for = |own| {
        let mut fixture = placed_on_each_node("");
        let held = fixture.home.replica_mut(&replica(0)).unwrap().mandate.as_mut().unwrap();
        held.leaving = DrainOutlook::MustLeaveCluster;
        fixture.home.agenda.wake(AppUid(1));
        let sent = fixture.advance(Micros::from_secs(1));
        refuse_on_each_node(&mut fixture, sent, own)
    };
    assert_eq!(warning_for(FilterReason::Cordoned), None);
    assert!(warning_for(FilterReason::Unfenced).is_some());
}

#[test]
fn leader_tells_a_home_that_a_node_which_it_cannot_see_is_deselected() {
    let is_deselected_after = |key: &str| {
        let mut fixture = placed_on_each_node("");
        fixture.feed(HomeInput::Nodes(Vec::new()));
        let mut spec = fixture.home.app(AppUid(1)).unwrap().spec.clone();
        spec.services[0].node_selector = vec![("disk".to_owned(), "ssd".to_owned())];
        fixture.apply(spec);
        let held = fixture.home.replica_mut(&replica(0)).unwrap().mandate.as_mut().unwrap();
        held.leaving = DrainOutlook::MustLeaveCluster;
        fixture.home.agenda.wake(AppUid(1));
        let sent = fixture.advance(Micros::from_secs(1));
        refuse_on_each_node(&mut fixture, sent, FilterReason::Label { key: key.into(), value: "ssd".into() });
        let app = fixture.home.app(AppUid(1)).unwrap();
        let entry = app.replica(&replica(0).service, 0).unwrap();
        fixture.home.awaits_removal(app, &app.spec.services[0], entry)
    };
    assert!(is_deselected_after("disk"));
    assert!(!is_deselected_after("label-of-an-earlier-version"));
}

#[test]
fn unreachable_node_keeps_its_replica_until_it_is_renamed_or_forgotten() {
    let mut fleet = Fleet::running(1, manifest(1, "replicas: 0"));
    assert!(!fleet.home.wants_nodes());
    fleet.apply(manifest(1, "each: node"));
    assert!(fleet.home.wants_nodes());
    let nodes = |fleet: &mut Fleet, input| {
        fleet.feed(input);
        fleet.run(2);
        fleet.each(|held| held.node.to_string())
    };
    let [m, n, renamed] = [("m", 1), ("n", 2), ("o", 2)].map(|(name, id)| fleet.node(0, name, id));
    assert_eq!(nodes(&mut fleet, HomeInput::Nodes(vec![m, n])), ["m", "n"]);
    assert_eq!(nodes(&mut fleet, HomeInput::Nodes(vec![])), ["m", "n"]);
    assert_eq!(nodes(&mut fleet, HomeInput::Nodes(vec![renamed])), ["m", "o"]);
    let peers = PeerOverview { forgotten: [MemberId(1)].into(), ..PeerOverview::default() };
    assert_eq!(nodes(&mut fleet, HomeInput::Peers(peers)), ["o"]);
    assert_eq!(fleet.home.pinned_nodes(), [(fleet.clusters[0].name.clone(), MemberId(2))].into());
}

#[test]
fn pinned_replica_that_is_reported_on_another_node_starts_anew_on_its_own() {
    let mut fleet = Fleet::running(1, manifest(1, "each: node"));
    fleet.feed(HomeInput::Nodes(vec![fleet.node(0, "n", 1)]));
    fleet.change(0, |held| held.node = NodeName::new("m").unwrap());
    fleet.run(3);
    assert_eq!(fleet.each(|held| held.node.to_string()), ["n"]);
}

#[test]
fn pinned_fence_replica_waits_for_a_lost_copy_in_its_cluster() {
    let mut fleet = Fleet::running(2, manifest(1, "replicas: 1, lostAfter: 5s"));
    fleet.disconnect(0);
    fleet.run(60);
    fleet.mute = vec![0];
    fleet.clusters[0].reachable = true;
    fleet.feed(HomeInput::Clusters(fleet.clusters.clone()));
    fleet.apply(manifest(1, "each: cluster, partitionPolicy: fence"));
    fleet.run(2);
    let waiting =
        fleet.app().replicas.values().filter_map(|entry| Some(entry.waiting.as_ref()?.message.as_str()));
    assert_eq!(Vec::from_iter(waiting), ["waits until s-0, an earlier replica in its place, has stopped"]);
}

#[test]
fn token_of_a_node_does_not_fall_although_a_change_of_each_took_its_index() {
    let assigned =
        HomeRecord::Mandated { replica: replica(0), mandate: MandateId(2), cluster: cluster(EAST) };
    let mut fixture =
        with_history(vec![pinned_in_the_east(0, Some("n")), assigned, pinned_in_the_east(0, None)]);
    let mut per_node = each_cluster(&[]);
    per_node.services[0].spec.settings_mut().each = Some(Each::Node);
    fixture.apply(per_node);
    fixture.home.replay(&pinned_in_the_east(1, Some("n")));
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().next_mandate_id(&(replica(1).service, 1)), MandateId(2));
}
