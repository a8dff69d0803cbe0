//! Tests of waiting for cleaner electricity, of moving to it, and of taints.

use codeco_protocol::carbon::CarbonForecast;
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::settings::Settings;

use super::*;
use crate::testing::{CLAIM, pod_with};

const HOUR: Micros = Micros::from_secs(3_600);

/// Returns a `Greenness` application with one replica and these settings.
fn green(settings: Settings) -> AppSpec {
    let mut spec = app(1, 100);
    spec.context.profile = Profile::Greenness;
    let workload = &mut spec.services[0].spec;
    workload.partition = PartitionPolicy::Autonomous;
    workload.settings = settings.into();
    spec
}

fn within_three_hours() -> Settings {
    Settings { start_within: Some(Micros(3 * HOUR.0)), ..Settings::default() }
}

fn following_carbon() -> Settings {
    Settings { follows_carbon: true, ..Settings::default() }
}

/// Returns a home at wall time zero, with the hourly intensities of `EAST` and `WEST`.
fn with_intensities(hourly: [&[u16]; 2]) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Wall(WallTime(0)));
    let clusters = [EAST, WEST].into_iter().zip(hourly).map(|(lead, values)| {
        let forecast =
            CarbonForecast { start: WallTime(0), step_ms: 3_600_000, values: values.to_vec(), error: None };
        ClusterFacts { carbon: Some(forecast.into()), ..facts(cluster(lead), term(1, lead), true) }
    });
    fixture.feed(HomeInput::Clusters(clusters.collect()));
    fixture
}

fn asks_for_bids(sent: &[(MemberId, M)]) -> bool {
    sent.iter().any(|(_, message)| matches!(message.plain(), M::BidRequest { .. }))
}

#[test]
fn job_waits_for_the_cleanest_hour_within_its_deadline_and_goes_there() {
    let mut fixture = with_intensities([&[400; 5], &[500, 500, 200, 200, 50]]);
    assert!(!asks_for_bids(&fixture.apply(green(within_three_hours()))));
    let waiting = fixture
        .home
        .app(AppUid(1))
        .unwrap()
        .replicas
        .values()
        .next()
        .unwrap()
        .waiting
        .clone()
        .map(|it| it.message);
    assert_eq!(
        waiting.unwrap(),
        "waits for cleaner electricity: 400 g/kWh now, 200 at 1970-01-01T02:00:00.000Z"
    );
    assert!(!asks_for_bids(&fixture.advance(HOUR)));
    let asked = fixture.advance(HOUR);
    fixture.answer_bids(&asked, EAST);
    assert_eq!(fixture.holder(0), WEST);
}

#[test]
fn jobs_wait_only_for_a_quarter_of_the_free_room() {
    let mut fixture = with_intensities([&[400; 3], &[500, 500, 200]]);
    let tenth = facts(cluster(WEST), term(1, WEST), true).free.cpu.0 / 10;
    let asks: Vec<bool> = (1..=4)
        .map(|number| {
            let mut spec = green(within_three_hours());
            (spec.context.uid, spec.context.name) =
                (AppUid(number), format!("job-{number}").parse().unwrap());
            spec.services[0].spec.resources.cpu.0 = tenth;
            asks_for_bids(&fixture.apply(spec))
        })
        .collect();
    assert_eq!(asks, [false, false, false, true]);
    fixture.advance(HOUR);
    let waits = |number| {
        fixture
            .home
            .app(AppUid(number))
            .unwrap()
            .replicas
            .values()
            .all(|it| it.waits_for_cleaner_electricity())
    };
    assert_eq!([1, 2, 3, 4].map(waits), [true, true, true, false], "a job does not count its own claim");
}

/// Returns a home whose copy serves in `EAST`, and its messages five hours later, when `WEST` is cleaner.
fn five_hours_later(spec: AppSpec) -> (Fixture, Vec<(MemberId, M)>) {
    let mut fixture = with_intensities([&[[100; 1].as_slice(), &[500; 20]].concat(), &[200; 21]]);
    let asked = fixture.apply(spec);
    fixture.answer_bids(&asked, EAST);
    fixture.report_accepted(EAST, 0, 1);
    fixture.advance(Micros::from_secs(61));
    assert!(!asks_for_bids(&fixture.advance(Micros(2 * HOUR.0))), "a new copy stays for some hours");
    let sent = [fixture.advance(Micros(3 * HOUR.0)), fixture.advance(Micros::from_secs(2))].concat();
    (fixture, sent)
}

#[test]
fn copy_moves_to_cleaner_electricity_only_if_it_may() {
    let (mut fixture, asked) = five_hours_later(green(following_carbon()));
    assert_eq!(recalls(&fixture.answer_bids(&asked, EAST)), [0]);
    assert!(!asks_for_bids(&five_hours_later(green(Settings::default())).1));
}

#[test]
fn copy_with_data_does_not_move_to_cleaner_electricity() {
    let mut spec = green(following_carbon());
    spec.services[0].spec.pod_spec_json = pod_with(CLAIM);
    assert!(!asks_for_bids(&five_hours_later(spec).1));
}

#[test]
fn copy_stays_and_rests_if_the_cleaner_cluster_does_not_bid() {
    let (mut fixture, asked) = five_hours_later(green(following_carbon()));
    assert!(asks_for_bids(&asked));
    let later: Vec<_> = (0..40).flat_map(|_| fixture.advance(Micros::from_secs(5))).collect();
    assert!(recalls(&later).is_empty() && !asks_for_bids(&later), "{later:?}");
    assert!(!fixture.home.progress(AppUid(1), &replica(0).service).is_under_way());
}

#[test]
fn tainted_cluster_gets_no_new_replica() {
    let mut fixture = Fixture::new();
    let of = |lead, taint: Option<&str>| ClusterFacts {
        taint: taint.map(str::to_owned),
        ..facts(cluster(lead), term(1, lead), true)
    };
    fixture.feed(HomeInput::Clusters(vec![of(EAST, Some("repair")), of(WEST, None)]));
    let asked = fixture.apply(app(1, 100));
    fixture.answer_bids(&asked, EAST);
    assert_eq!(fixture.holder(0), WEST);
}

#[test]
fn job_does_not_wait_for_a_cluster_that_could_not_run_it() {
    let waits = |change_west: fn(&mut ClusterFacts)| {
        let mut fixture = with_intensities([&[400; 3], &[500, 500, 200]]);
        fixture.home.clusters.values_mut().for_each(|facts| facts.free.memory = Bytes(10));
        change_west(fixture.home.clusters.get_mut(&cluster(WEST)).unwrap());
        let mut spec = green(within_three_hours());
        spec.services[0].regions = vec!["eu".into()];
        spec.services[0].spec.resources.memory = Bytes(10);
        !asks_for_bids(&fixture.apply(spec))
    };
    assert!(waits(|west| west.free.cpu = MilliCpu(100)));
    assert!(!waits(|west| west.free.cpu = MilliCpu(99)));
    assert!(!waits(|west| west.free.memory = Bytes(9)));
    assert!(!waits(|west| west.taint = Some("repair".into())));
    assert!(!waits(|west| west.labels = [(REGION_LABEL.into(), "us".into())].into()));
}

#[test]
fn replica_asks_for_no_bids_while_no_cluster_is_cleaner() {
    let mut fixture = with_intensities([&[200; 21], &[200; 21]]);
    let asked = fixture.apply(green(following_carbon()));
    fixture.answer_bids(&asked, EAST);
    fixture.report_accepted(EAST, 0, 1);
    for pause in [HOUR, Micros(5 * HOUR.0), Micros::from_secs(2)] {
        assert!(!asks_for_bids(&fixture.advance(pause)));
    }
}

#[test]
fn move_to_a_cluster_that_is_no_longer_cleaner_happens_only_in_a_drain() {
    for (is_drained, holder) in [(false, EAST), (true, WEST)] {
        let (mut fixture, asked) = five_hours_later(green(following_carbon()));
        let dirty = fixture.home.clusters[&cluster(EAST)].carbon.clone();
        fixture.home.clusters.get_mut(&cluster(WEST)).unwrap().carbon = dirty;
        fixture.home.drain_cluster(fixture.now, &cluster(EAST), is_drained, &mut vec![]);
        // In a drain, the new copy of an `autonomous` replica starts before the old one is recalled.
        assert_eq!(recalls(&fixture.answer_bids(&asked, WEST)), [0; 0]);
        assert_eq!(fixture.holder(0), holder);
        assert!(!fixture.notes.iter().any(|note| matches!(note, HomeNote::CannotMigrate(..))));
    }
}
