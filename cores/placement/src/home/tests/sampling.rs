//! Tests of the choice of the clusters that are asked for bids.

use codeco_protocol::carbon::CarbonForecast;
use codeco_protocol::demands::REGION_LABEL;

use super::bid_rounds::bidders;
use super::scale::Fleet;
use super::*;

/// Applies `spec` at a home with these clusters, and returns the positions of those that are asked.
fn sample(clusters: &[ClusterFacts], spec: AppSpec) -> Vec<usize> {
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Wall(WallTime(0)));
    fixture.feed(HomeInput::Clusters(clusters.to_vec()));
    let asked = bidders(&fixture.apply(spec));
    (0..clusters.len()).filter(|position| asked.contains(&clusters[*position].lead)).collect()
}

#[test]
fn clusters_are_sampled_by_their_share_of_free_cpu_and_full_ones_keep_a_chance() {
    let mut clusters = Fleet::new(4).clusters;
    for (facts, (free, capacity)) in clusters.iter_mut().zip([(0, 0), (2_000, 8_000), (500, 500), (0, 500)]) {
        (facts.free.cpu, facts.capacity.cpu) = (MilliCpu(free), MilliCpu(capacity));
    }
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Clusters(clusters.clone()));
    fixture.apply(app(1, 100));
    fixture.home.config.bidders_max = 1;
    for seed in [0, u64::MAX] {
        fixture.home.config.seed = seed;
        let (app, keys) = (fixture.home.app(AppUid(1)).unwrap(), [(replica(0).service, 0)]);
        let asked = Vec::from_iter((0..500).map(|request| fixture.home.bidders(app, &keys, request)[0].lead));
        for (facts, percent) in clusters.iter().zip([1..8, 14..28, 64..80, 1..8]) {
            let count = asked.iter().filter(|lead| **lead == facts.lead).count();
            assert!(percent.contains(&(count / 5)), "{} was asked {count} times", facts.name);
        }
    }
}

#[test]
fn sample_prefers_the_allowed_regions_and_has_at_least_one_other_cluster() {
    for (in_region, expected) in [(10, (4, 1)), (1, (1, 3))] {
        let mut clusters = Fleet::new(20).clusters;
        for (position, facts) in clusters.iter_mut().enumerate() {
            facts.labels.insert(REGION_LABEL.into(), if position < in_region { "eu" } else { "us" }.into());
        }
        let mut spec = app(1, 100);
        spec.services[0].regions = vec!["eu".into()];
        let (inside, outside): (Vec<_>, Vec<_>) =
            sample(&clusters, spec).into_iter().partition(|it| *it < in_region);
        assert_eq!((inside.len(), outside.len()), expected);
    }
}

#[test]
fn greenness_asks_the_two_cleanest_clusters_besides_its_sample() {
    let mut clusters = Fleet::new(30).clusters;
    for (facts, intensity) in clusters.iter_mut().zip((100..130).rev()) {
        let forecast =
            CarbonForecast { start: WallTime(0), step_ms: 3_600_000, values: vec![intensity], error: None };
        facts.carbon = Some(forecast.into());
    }
    let mut spec = app(1, 100);
    let mut expected = BTreeSet::from_iter(sample(&clusters, spec.clone()));
    assert_eq!(expected.len(), 4);
    expected.extend([28, 29]);
    spec.context.profile = Profile::Greenness;
    assert_eq!(sample(&clusters, spec), Vec::from_iter(expected));
}

#[test]
fn round_waits_longer_for_more_clusters_than_a_small_fleet_has() {
    let home = Fixture::new().home;
    assert_eq!([1, 32, 33].map(|asked| home.bid_wait(asked, 1)), [250, 250, 1_000].map(Micros::from_millis));
}
