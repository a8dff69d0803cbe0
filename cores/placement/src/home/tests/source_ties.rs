//! Tests of services with one replica for each source.

use codeco_protocol::api::{API_VERSION, Each, FleetRules, load_manifests};
use codeco_protocol::extension::Extensions;
use codeco_protocol::sources::SourceState::{Fresh, Gone, Stale, Unknown};
use codeco_protocol::sources::residency::Bound;
use codeco_protocol::sources::{Need, SOURCE_REPLICAS_MAX, SOURCES_LABEL, ServedSource, SourceTie};

use super::bid_rounds::describe_clusters;
use super::sourced_sites::{CLASS, Sites, reader, with_need};
use super::*;
use crate::home::source_ties::tie_change;
use crate::rules::Rule;
use crate::sources::testing::need;
use crate::spec::app_spec;
use crate::testing::{CLAIM, assert_needs, pod_with};

pub(super) fn per_source() -> AppSpec {
    let mut spec = reader(0);
    spec.services[0].spec.settings_mut().each = Some(Each::Source);
    spec
}

fn serving(sources: &[(MemberId, &str)]) -> Sites {
    let mut sites = Sites::with(sources);
    sites.apply(per_source());
    sites.run(1);
    sites
}

#[test]
fn each_id_gets_one_replica_however_many_clusters_reach_it() {
    let mut sites = serving(&[(EAST, "a"), (WEST, "a"), (WEST, "b")]);
    assert_eq!(sites.places(), [(0, EAST, "a"), (1, WEST, "b")]);
    sites.set(NORTH, "c", Stale);
    sites.set(NORTH, "d", Unknown);
    sites.run(1);
    assert_eq!(sites.app().replicas.len(), 2, "only a fresh source gets one");
    sites.set(NORTH, "c", Fresh);
    sites.run(1);
    assert_eq!(sites.places()[2], (2, NORTH, "c"));
}

#[test]
fn ties_outlast_a_restart_and_reach_a_keeper() {
    let mut sites = serving(&[(WEST, "b")]);
    sites.set(EAST, "a", Fresh);
    sites.run(1);
    let snapshot = sites.fixture.home.snapshot();
    assert_eq!(Home::recover(HomeConfig::new(HOME, 1), &sites.fixture.journal).snapshot(), snapshot);
    let kept = Home::app_of(AppUid(1), &sites.fixture.home.records_of(AppUid(1)), &[]).unwrap();
    assert_eq!(kept.source_of(&(replica(1).service, 1)).unwrap().name(), "press/a");
    sites.restart();
    sites.run(30);
    assert_eq!(sites.places(), [(0, WEST, "b"), (1, EAST, "a")]);
    assert_eq!(sites.recalls, 0);
}

#[test]
fn replica_follows_its_own_source_to_another_cluster() {
    let mut sites = serving(&[(EAST, "a"), (WEST, "b"), (NORTH, "c")]);
    for (id, from, to) in [("a", EAST, WEST), ("b", WEST, EAST)] {
        sites.set(from, id, Gone);
        sites.set(to, id, Fresh);
    }
    sites.run(12);
    assert_eq!(sites.places(), [(0, WEST, "a"), (1, EAST, "b"), (2, NORTH, "c")]);
}

#[test]
fn source_that_is_gone_keeps_its_replica_for_ten_minutes() {
    assert_needs(Rule::GoneSourceKeepsItsReplica, || {
        let mut sites = serving(&[(EAST, "a")]);
        sites.set(EAST, "a", Gone);
        sites.run(595);
        let was_kept = sites.recalls == 0;
        sites.run(10);
        was_kept && sites.copies.is_empty()
    });
}

#[test]
fn source_that_returns_has_its_index_again() {
    assert_needs(Rule::SourceKeepsItsIndex, || {
        let mut sites = serving(&[(EAST, "a")]);
        sites.set(EAST, "a", Gone);
        sites.run(605);
        sites.set(EAST, "b", Fresh);
        sites.run(1);
        sites.restart();
        sites.set(WEST, "a", Fresh);
        sites.run(30);
        sites.places() == [(0, WEST, "a"), (1, EAST, "b")]
    });
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_source_that_is_stale_or_out_of_sight_keeps_its_replica() {
    assert_needs(Rule::UnknownSourceKeepsItsReplica, || {
        let mut sites = serving(&[(EAST, "a"), (WEST, "b"), (NORTH, "c")]);
        sites.set(EAST, "a", Stale);
        sites.set(WEST, "b", Unknown);
        sites.in_sight = vec![EAST, WEST];
        sites.run(700);
        sites.recalls == 0
    });
}

#[test]
fn drain_moves_a_replica_whose_source_is_reached_from_elsewhere_and_ends_the_others() {
    let mut sites = serving(&[(EAST, "a"), (EAST, "b")]);
    sites.set(WEST, "b", Fresh);
    sites.run(1);
    let drain = |sites: &mut Sites, is_drained| {
        let Fixture { home, now, .. } = &mut sites.fixture;
        home.drain_cluster(*now, &cluster(EAST), is_drained, &mut Vec::new());
        sites.run(5);
    };
    drain(&mut sites, true);
    assert_eq!(sites.places(), [(1, WEST, "b")]);
    drain(&mut sites, false);
    assert_eq!(sites.places(), [(0, EAST, "a"), (1, WEST, "b")]);
}

#[test]
fn rollout_passes_over_a_replica_without_its_source_and_reaches_it_later() {
    assert_needs(Rule::LostSourceTakesNoSlot, || {
        let mut sites = serving(&[(EAST, "a"), (EAST, "b"), (WEST, "c")]);
        sites.set(EAST, "a", Stale);
        sites.run(15);
        let mut next = per_source();
        next.services[0].spec.resources.cpu = MilliCpu(20);
        sites.apply(next);
        sites.run(10);
        let generations = |sites: &Sites| Vec::from_iter(sites.copies.values().map(|copy| copy.generation));
        let waits = sites.fixture.home.progress(AppUid(1), &replica(0).service).waits;
        let has_passed = generations(&sites) == [1, 2, 2] && waits == [(0, RolloutWait::Source)].into();
        sites.set(EAST, "a", Fresh);
        sites.run(5);
        has_passed && generations(&sites) == [2, 2, 2]
    });
}

#[test]
fn rollout_passes_over_a_replica_whose_source_is_only_in_a_cluster_that_refuses_it() {
    passes_over_a_refused_replica(per_source(), RunPhase::Ready);
    let mut job = per_source();
    job.services[0].spec.restart = RestartPolicy::Never;
    passes_over_a_refused_replica(job.clone(), RunPhase::Finished);
    passes_over_a_refused_replica(job, RunPhase::Failed);
}

fn passes_over_a_refused_replica(mut next: AppSpec, phase: RunPhase) {
    let mut sites = Sites::with(&[(EAST, "a"), (EAST, "b")]);
    sites.phase = phase;
    sites.apply(next.clone());
    sites.run(1);
    sites.full = vec![WEST];
    sites.set(EAST, "a", Stale);
    sites.set(WEST, "a", Fresh);
    next.services[0].spec.resources.cpu = MilliCpu(20);
    sites.apply(next);
    sites.run(30);
    assert_eq!(Vec::from_iter(sites.copies.values().map(|copy| copy.generation)), [1, 2]);
    sites.full.clear();
    sites.run(30);
    assert_eq!(sites.places(), [(0, WEST, "a"), (1, EAST, "b")]);
    assert_eq!(sites.copies[&0].generation, 2);
}

/// Returns the specification of a manifest with `each: source`, which a class binds to `region`, if there is one.
fn from_manifest(image: &str, rollout: &str, region: Option<&str>) -> AppSpec {
    let container =
        format!("{{name: c, image: {image}, resources: {{requests: {{cpu: 10m, memory: '0'}}}}}}");
    let text = format!(
        "apiVersion: {API_VERSION}\nkind: CodecoApp\nmetadata: {{name: a}}\nspec:\n  \
         codecoapp-msspec: [{{serviceName: s, podspec: {{containers: [{container}]}}}}]\n  \
         placement: {{{rollout}each: source, needs: [{{source: {CLASS}}}]}}\n"
    );
    let manifest = load_manifests("test.yaml", &text).unwrap().remove(0);
    let mut spec = app_spec(manifest.resolve(0).unwrap(), &manifest, AppUid(1));
    let bound = region.map(|region| Bound {
        classes: vec![CLASS.to_owned()],
        regions: vec![region.to_owned()],
        declared: Vec::new(),
    });
    spec.services[0].spec.set_bound(bound.as_ref()).unwrap();
    spec
}

/// Rolls a version back that has passed over the first replica. `regions` are those of the three versions. Returns
/// the generations of the copies once the source of that replica is back.
fn generations_after_rollback(rollout: &str, regions: [Option<&str>; 3]) -> Vec<u64> {
    let generations = |sites: &Sites| Vec::from_iter(sites.copies.values().map(|copy| copy.generation));
    let mut sites = Sites::with(&[(EAST, "a"), (EAST, "b"), (WEST, "c")]);
    sites.apply(from_manifest("good", rollout, regions[0]));
    sites.run(5);
    sites.set(EAST, "a", Stale);
    sites.run(15);
    sites.apply(from_manifest("bad", rollout, regions[1]));
    sites.run(10);
    assert_eq!(generations(&sites), [1, 2, 2], "{rollout} {regions:?}");
    sites.restart();
    sites.run(30);
    sites.apply(from_manifest("good", rollout, regions[2]));
    sites.run(10);
    sites.set(EAST, "a", Fresh);
    sites.run(10);
    assert_eq!(sites.recalls, 0);
    generations(&sites)
}

#[test]
fn rollback_leaves_a_copy_alone_that_has_the_restored_workload_and_bound() {
    let (eu, us) = (Some("eu"), Some("us"));
    for rollout in ["", "rollout: {waves: ['100%']}, "] {
        for regions in [[None; 3], [eu; 3], [eu, us, eu], [eu, None, eu], [None, eu, None]] {
            assert_eq!(generations_after_rollback(rollout, regions), [1, 3, 3], "{rollout} {regions:?}");
        }
    }
}

#[test]
fn rollback_replaces_a_copy_of_the_restored_manifest_whose_bound_is_outdated() {
    let (eu, us) = (Some("eu"), Some("us"));
    for regions in [[eu, eu, us], [eu, None, None], [None, None, eu]] {
        assert_eq!(generations_after_rollback("", regions), [3, 3, 3], "{regions:?}");
    }
}

#[test]
fn narrower_need_takes_replicas_away_only_if_one_is_left() {
    let only = |id: &str| with_need(per_source(), Need { id: Some(id.to_owned()), ..need(CLASS) });
    let mut sites = serving(&[(EAST, "a"), (WEST, "b")]);
    let Fixture { home, now, .. } = &mut sites.fixture;
    let request = home.begin_plan(*now, only("b"), &mut Vec::new()).unwrap();
    let plan = home.finish_plan(*now + Micros::from_secs(1), request, &mut Vec::new()).unwrap();
    assert_eq!(
        Vec::from_iter(plan.replicas.iter().map(|it| it.action)),
        [PlanAction::Remove, PlanAction::Change]
    );
    assert_eq!(Vec::from_iter(plan.sources.values()), ["press/a", "press/b"]);
    sites.apply(only("slip"));
    sites.run(30);
    assert_eq!(sites.recalls, 0);
    sites.apply(only("b"));
    sites.run(10);
    assert_eq!(sites.places(), [(1, WEST, "b")]);
}

#[test]
fn fence_replica_of_a_source_waits_for_the_counted_one_that_may_have_it() {
    let mut sites = Sites::with(&[(EAST, "a")]);
    sites.apply(reader(1));
    sites.set(WEST, "a", Fresh);
    sites.mute = vec![EAST];
    sites.apply(per_source());
    sites.run(5);
    assert_eq!(sites.places(), [(0, EAST, "a")]);
    sites.mute.clear();
    sites.run(5);
    assert_eq!(Vec::from_iter(sites.copies.keys().copied()), [1]);
}

#[test]
fn bids_from_before_a_change_of_each_do_not_start_a_second_reader() {
    let mut sites = Sites::with(&[(EAST, "a")]);
    sites.apply(reader(1));
    sites.set(WEST, "a", Fresh);
    sites.run(1);
    sites.mute = vec![EAST];
    sites.apply(reader(2));
    sites.apply(per_source());
    sites.run(3);
    assert_eq!(sites.places(), [(0, EAST, "a")]);
    sites.mute.clear();
    sites.run(5);
    assert_eq!(Vec::from_iter(sites.copies.keys()), [&1]);
}

#[test]
fn sources_beyond_the_limit_get_no_replica_and_one_event() {
    let mut sites = Sites::with(&[]);
    sites.mute = vec![EAST, WEST, NORTH];
    for number in 0..SOURCE_REPLICAS_MAX + 2 {
        sites.set(EAST, &number.to_string(), Fresh);
    }
    sites.apply(per_source());
    sites.apply(per_source());
    sites.run(1);
    assert_eq!(sites.app().replicas.len(), SOURCE_REPLICAS_MAX);
    let is_the_event = |note: &&HomeNote| matches!(note, HomeNote::SourcesLeftOut(.., 2));
    assert_eq!(sites.fixture.notes.iter().filter(is_the_event).count(), 1);
}

fn set_quota(sites: &mut Sites, quota: &str) {
    let text = format!(
        "apiVersion: {API_VERSION}\nkind: FleetRules\nnamespaces: [{{names: [default], quota: {quota}}}]"
    );
    sites.fixture.home.set_fleet_rules(Some(FleetRules::parse(&text).unwrap().into()));
}

fn served(sites: &Sites) -> Vec<&str> {
    let ties = sites.app().replicas.values().filter_map(|entry| entry.active_tie());
    ties.map(|tie| tie.id.as_str()).collect()
}

#[test]
fn new_sources_get_replicas_only_within_the_quota() {
    let mut sites = serving(&[(EAST, "c")]);
    set_quota(&mut sites, "{cpu: 20m}");
    for id in ["a", "b"] {
        sites.set(WEST, id, Fresh);
    }
    sites.run(5);
    assert_eq!(served(&sites), ["c", "a"]);
    assert_eq!(sites.app().left_out(), Some(LeftOut { count: 1, limit: SourceLimit::Quota }));
    set_quota(&mut sites, "{replicas: 1}");
    sites.run(5);
    assert_eq!(served(&sites), ["c", "a"], "a lower quota stops nothing");
    set_quota(&mut sites, "{replicas: 2}");
    sites.set(EAST, "c", Gone);
    sites.run(605);
    assert_eq!(served(&sites), ["a", "b"]);
    assert_eq!(sites.app().left_out(), None);
    let is_the_event = |note: &&HomeNote| matches!(note, HomeNote::SourcesLeftOut(.., SourceLimit::Quota, 1));
    assert_eq!(sites.fixture.notes.iter().filter(is_the_event).count(), 1);
}

#[test]
fn source_gets_its_replica_once_another_application_frees_the_quota() {
    let neighbour = |replicas| {
        let mut spec = app(replicas, 10);
        spec.context.uid = AppUid(2);
        spec.context.name = AppName::new("b").unwrap();
        // No cluster is asked for it.
        spec.services[0].cluster_selector = vec![("tier".into(), "none".into())];
        spec
    };
    let mut sites = Sites::with(&[(EAST, "a")]);
    sites.mute = vec![EAST, WEST, NORTH];
    set_quota(&mut sites, "{replicas: 2}");
    sites.apply(neighbour(2));
    sites.apply(per_source());
    sites.run(5);
    assert!(served(&sites).is_empty());
    assert!(!sites.fixture.home.agenda.is_awake(AppUid(1)), "the wait for a quota costs nothing");
    sites.apply(neighbour(1));
    sites.run(1);
    assert_eq!(served(&sites), ["a"]);
}

#[test]
fn full_quota_does_not_hold_up_a_change_to_other_sources() {
    let only = |id: &str| with_need(per_source(), Need { id: Some(id.to_owned()), ..need(CLASS) });
    let mut sites = Sites::with(&[(EAST, "a"), (WEST, "b")]);
    set_quota(&mut sites, "{replicas: 1}");
    sites.apply(only("a"));
    sites.run(5);
    sites.apply(only("b"));
    sites.run(10);
    assert_eq!(sites.places(), [(1, WEST, "b")]);
}

#[test]
fn replica_whose_source_is_unknown_holds_up_no_drain() {
    let mut sites = serving(&[(EAST, "a")]);
    sites.set(EAST, "a", Unknown);
    sites.run(1);
    let Fixture { home, now, .. } = &mut sites.fixture;
    home.drain_cluster(*now, &cluster(EAST), true, &mut Vec::new());
    sites.run(2);
    assert_eq!(sites.places(), []);
}

#[test]
fn home_with_an_old_journal_ends_a_copy_whose_index_it_has_given_to_another_source() {
    let mut sites = serving(&[]);
    let old_journal = sites.fixture.journal.clone();
    sites.set(EAST, "b", Fresh);
    sites.run(1);
    sites.fixture.home = Home::recover(HomeConfig::new(HOME, 1), &old_journal);
    sites.fixture.feed_clusters();
    sites.set(EAST, "a", Fresh);
    sites.run(40);
    assert_eq!(sites.places(), [(0, EAST, "a"), (1, EAST, "b")]);
}

fn losses(sites: &Sites) -> Vec<SourceLoss> {
    let losses = sites.fixture.notes.iter().filter_map(|note| match note {
        HomeNote::SourceLostReplica(.., loss) => Some(*loss),
        _ => None,
    });
    losses.collect()
}

fn drain(sites: &mut Sites, lead: MemberId) {
    let Fixture { home, now, .. } = &mut sites.fixture;
    let mut out = Vec::new();
    home.drain_cluster(*now, &cluster(lead), true, &mut out);
    sites.fixture.carry_out(out);
}

#[test]
fn source_gets_no_replica_where_none_could_start() {
    let is_served = |change: fn(&mut Sites)| {
        let mut sites = Sites::with(&[(EAST, "a")]);
        change(&mut sites);
        let mut spec = per_source();
        spec.services[0].node_selector = vec![(SOURCES_LABEL.into(), "true".into())];
        sites.apply(spec);
        !sites.app().replicas.is_empty()
    };
    assert!(is_served(|_| ()));
    assert!(!is_served(|sites| sites.adjust_node = |node| node.cordoned = true));
    assert!(!is_served(|sites| sites.adjust_node = |node| node.draining = true));
    assert!(!is_served(|sites| sites.adjust_node = |node| node.labels.clear()));
    assert!(!is_served(|sites| describe_clusters(&mut sites.fixture, |it| it.reachable = false)));
    assert!(!is_served(|sites| describe_clusters(&mut sites.fixture, |it| it.taint = Some("repair".into()))));
}

#[test]
fn application_that_is_being_deleted_serves_no_new_source() {
    let mut sites = serving(&[(EAST, "a")]);
    sites.mute = vec![EAST];
    sites.fixture.delete();
    sites.set(WEST, "b", Fresh);
    sites.run(1);
    assert!(!served(&sites).contains(&"b"));
}

#[test]
fn idle_home_wakes_to_end_the_replica_of_a_source_that_is_gone() {
    let mut sites = serving(&[(EAST, "a")]);
    assert!(sites.fixture.notes.contains(&HomeNote::SourceGotReplica(replica(0), "press/a".into())));
    sites.set(EAST, "a", Gone);
    sites.skip(599);
    assert_eq!(losses(&sites), []);
    assert!(!sites.fixture.home.agenda.is_awake(AppUid(1)));
    sites.run(2);
    assert_eq!(losses(&sites), [SourceLoss::Gone]);
    assert_eq!(SourceLoss::Gone.to_string(), "has been gone for 10 min");
}

#[test]
fn drain_takes_the_replica_of_a_missing_source_at_once_but_not_of_one_that_is_fresh_elsewhere() {
    let mut sites = serving(&[(EAST, "a"), (EAST, "b")]);
    sites.set(EAST, "a", Gone);
    sites.set(WEST, "b", Fresh);
    sites.run(1);
    drain(&mut sites, EAST);
    sites.run(3);
    assert_eq!(losses(&sites), [SourceLoss::Closed]);
    assert_eq!(sites.places(), [(1, WEST, "b")]);
}

#[test]
fn source_that_loses_a_needed_attribute_loses_its_replica_after_the_settling_time() {
    let mut sites = Sites::with(&[(EAST, "a")]);
    sites.adjust_report = |report| {
        report.sources.iter_mut().for_each(|source| source.attributes = [("line".into(), "1".into())].into());
    };
    sites.apply(with_need(
        per_source(),
        Need { attributes: [("line".into(), "1".into())].into(), ..need(CLASS) },
    ));
    sites.adjust_report = |_| ();
    sites.run(9);
    assert_eq!(sites.places(), [(0, EAST, "a")]);
    sites.run(2);
    assert_eq!(losses(&sites), [SourceLoss::Deselected]);
}

#[test]
fn source_is_not_gone_until_the_node_of_its_replica_says_so() {
    let mut out_of_sight = serving(&[(EAST, "a")]);
    out_of_sight.in_sight = vec![WEST];
    let mut unreported = serving(&[(EAST, "a")]);
    unreported.mute = vec![EAST];
    unreported.restart();
    unreported.set(EAST, "a", Gone);
    for mut sites in [out_of_sight, unreported] {
        sites.skip(700);
        assert_eq!(served(&sites), ["a"]);
    }
}

#[test]
fn source_of_a_waiting_replica_is_gone_only_if_its_last_node_says_so_or_is_removed() {
    let is_lost = |change: fn(&mut Sites)| {
        let mut sites = Sites::with(&[(EAST, "a")]);
        sites.mute = vec![EAST, WEST, NORTH];
        sites.apply(per_source());
        sites.run(1);
        sites.in_sight = vec![WEST];
        sites.set(EAST, "a", Gone);
        change(&mut sites);
        sites.skip(700);
        served(&sites).is_empty()
    };
    assert!(!is_lost(|_| ()));
    assert!(is_lost(|sites| sites.in_sight.push(EAST)));
    assert!(is_lost(|sites| {
        sites
            .fixture
            .feed(HomeInput::Peers(PeerOverview { forgotten: [EAST].into(), ..PeerOverview::default() }));
    }));
}

#[test]
fn change_to_counted_replicas_frees_their_indices_and_keeps_the_others_for_their_sources() {
    let mut sites = serving(&[(EAST, "a"), (WEST, "b")]);
    sites.apply(reader(1));
    sites.run(3);
    let ties = sites.app().replicas.iter().filter_map(|(key, entry)| Some((key.1, entry.tie()?.is_idle)));
    assert_eq!(Vec::from_iter(ties), [(1, true)]);
}

#[test]
fn index_forgets_its_data_only_when_it_gets_another_source() {
    let (mut sites, mut spec) = (Sites::with(&[(EAST, "a")]), per_source());
    spec.services[0].spec.pod_spec_json = pod_with(CLAIM);
    sites.apply(spec);
    let key = (replica(0).service, 0);
    for (id, has_data) in [("a", true), ("b", false)] {
        let tie = SourceTie { class: CLASS.into(), id: id.into(), is_idle: false };
        sites
            .fixture
            .home
            .replay(&HomeRecord::Extended { app: Some(AppUid(1)), change: tie_change(&key, Some(&tie)) });
        assert_eq!(sites.app().data_of(&key).is_some(), has_data, "{id}");
    }
}

#[test]
fn report_of_another_source_recalls_only_the_current_assignment() {
    let fields = Extensions::of(&ServedSource { id: "b".into() });
    for (lead, mandate, records) in [(WEST, 1, 0), (EAST, 2, 0), (EAST, 1, 1)] {
        let (mut home, mut out) = (serving(&[(EAST, "a")]).fixture.home, Vec::new());
        home.recall_if_serving_another(&cluster(lead), MandateId(mandate), &replica(0), &fields, &mut out);
        assert_eq!(out.len(), records, "{out:?}");
    }
}

#[test]
fn sources_beyond_the_limit_of_a_service_are_not_blamed_on_the_quota() {
    let mut sites = Sites::with(&[]);
    sites.mute = vec![EAST, WEST, NORTH];
    for number in 0..SOURCE_REPLICAS_MAX + 2 {
        sites.set(EAST, &number.to_string(), Fresh);
    }
    sites.apply(per_source());
    assert_eq!(sites.app().sources_left_out(), 2);
    let limit = sites.app().left_out().unwrap().limit;
    assert!(limit.to_string().contains(&SOURCE_REPLICAS_MAX.to_string()), "{limit}");
    assert!(limit.remedy().contains("clusterSelector"), "{}", limit.remedy());
}

#[test]
fn token_of_a_source_rises_although_a_change_of_each_took_its_index() {
    let assignment = |sites: &Sites| {
        let entry = sites.app().replicas.values().find(|entry| entry.active_tie().is_some()).unwrap();
        entry.mandate.as_ref().unwrap().id
    };
    let mut sites = serving(&[(EAST, "a")]);
    let before = assignment(&sites);
    for spec in [reader(1), per_source()] {
        sites.apply(spec);
        sites.run(5);
    }
    assert!(assignment(&sites) > before);
}
