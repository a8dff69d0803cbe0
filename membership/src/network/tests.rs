//! Tests of the content and frequency of NetMA's reports.

use std::time::Duration;

use super::*;

const SECOND: Micros = Micros::from_secs(1);

fn path(millis: u64, step: u64) -> PathSample {
    let smoothed = Duration::from_millis(millis);
    PathSample { connection: 1, smoothed, acks: step, sent: 2 * step, lost: 0, mtu: 1_452 }
}

fn seen(path: Option<PathSample>, believed: Liveness) -> PeerSample {
    let point = Coordinate { position: [0; 3], height: 500, error_permille: 100 };
    PeerSample { path, liveness: Some(believed), point: Some(point), echo: None }
}

/// Updates the core for `seconds` with members 1 to 4, whose round trips `round_trip` gives. Returns all
/// reports.
fn watch(
    netma: &mut Netma,
    from: u64,
    seconds: u64,
    round_trip: impl Fn(u128, u64) -> u64,
) -> Vec<NetmaOutput> {
    let mut reports = Vec::new();
    for second in from..from + seconds {
        let all = (1..=4_u128)
            .map(|id| (MemberId(id), seen(Some(path(round_trip(id, second), second)), Liveness::Alive)))
            .collect();
        let output = netma.update(BootTime(second * SECOND.0), &all);
        if output.round_trips.is_some() || output.coordinate.is_some() {
            reports.push(output);
        }
    }
    reports
}

#[test]
fn quiet_network_is_talked_about_a_few_times_and_then_no_more() {
    let mut netma = Netma::new(1, BootTime(0));
    let said = watch(&mut netma, 0, 900, |id, _| u64::try_from(id).unwrap() * 10);
    assert!(said.len() < 15, "{said:#?}");
    let later = watch(&mut netma, 900, 3_600, |id, second| u64::try_from(id).unwrap() * 10 + second % 2);
    assert!(later.len() <= 1, "an hour in which nothing but noise happens: {later:#?}");
}

#[test]
fn round_trip_that_changes_is_told_once_and_at_most_every_few_seconds() {
    let mut netma = Netma::new(1, BootTime(0));
    watch(&mut netma, 0, 300, |_, _| 10);
    let said = watch(&mut netma, 300, 60, |id, _| if id == 1 { 80 } else { 10 });
    let round_trips: Vec<_> = said.iter().filter_map(|told| told.round_trips.clone()).collect();
    assert_eq!(round_trips.len(), 1, "{said:#?}");
    assert_eq!(round_trips[0][0], (MemberId(1), Micros::from_millis(80)));
    let restless = watch(&mut netma, 360, 60, |_, second| if second % 2 == 0 { 10 } else { 200 });
    assert!(restless.iter().filter(|told| told.round_trips.is_some()).count() <= 13, "{restless:#?}");
    assert!(restless.iter().filter(|told| told.coordinate.is_some()).count() <= 2, "{restless:#?}");
}

#[test]
fn member_that_dies_is_down_and_no_round_trip_of_it_is_told() {
    let mut netma = Netma::new(1, BootTime(0));
    watch(&mut netma, 0, 20, |_, _| 10);
    let mut all: BTreeMap<_, _> =
        (1..=4_u128).map(|id| (MemberId(id), seen(Some(path(10, 21)), Liveness::Alive))).collect();
    all.insert(MemberId(2), seen(None, Liveness::Dead));
    let told = netma.update(BootTime(21 * SECOND.0), &all);
    let link = netma.link(MemberId(2)).unwrap();
    assert_eq!((link.state(), link.round_trip()), (LinkState::Down, None));
    let round_trips = told.round_trips.expect("that it is gone is news");
    assert!(round_trips.iter().all(|(member, _)| *member != MemberId(2)), "unknown, not near");
    all.insert(MemberId(2), seen(None, Liveness::Left));
    netma.update(BootTime(22 * SECOND.0), &all);
    assert!(netma.link(MemberId(2)).is_none(), "who said good-bye is not down");
}

#[test]
fn member_that_is_new_is_told_of_at_once_and_what_has_changed_only_now_and_then() {
    let mut netma = Netma::new(1, BootTime(0));
    let mut told = vec![];
    for tenth in 0..40_u64 {
        let links = if tenth < 3 { 1 } else { 2 };
        let way = if tenth < 20 { 10 } else { 90 };
        let all =
            (1..=links).map(|id| (MemberId(id), seen(Some(path(way, tenth + 1)), Liveness::Alive))).collect();
        if let Some(list) = netma.update(BootTime(tenth * 100_000), &all).round_trips {
            told.push((tenth, list.len()));
        }
    }
    assert_eq!(told, [(0, 1), (3, 2)]);
}

#[test]
fn member_that_was_never_connected_has_no_link_and_one_that_is_not_kept_is_remembered_for_a_while() {
    let mut netma = Netma::new(1, BootTime(0));
    let only = |believed| BTreeMap::from([(MemberId(1), seen(None, believed))]);
    netma.update(BootTime(0), &only(Liveness::Alive));
    assert_eq!(netma.links().count(), 0);
    let connected = BTreeMap::from([(MemberId(1), seen(Some(path(5, 1)), Liveness::Alive))]);
    netma.update(BootTime(SECOND.0), &connected);
    netma.update(BootTime(2 * SECOND.0), &only(Liveness::Alive));
    assert_eq!(netma.link(MemberId(1)).unwrap().state(), LinkState::Idle);
    netma.update(BootTime(2_000 * SECOND.0), &only(Liveness::Alive));
    assert_eq!(netma.links().count(), 0);
}

#[test]
fn point_is_told_the_more_seldom_the_more_links_it_goes_over_and_the_slower_the_pace() {
    let words = |links: u128, pace| {
        let mut netma = Netma::new(1, BootTime(0));
        netma.set_pace(pace);
        let mut words = 0;
        for second in 0..120 {
            // A network whose latency keeps changing.
            let way = if second % 20 < 10 { 10 } else { 500 };
            let all = (1..=links)
                .map(|id| (MemberId(id), seen(Some(path(way, second)), Liveness::Alive)))
                .collect();
            let told = netma.update(BootTime(second * SECOND.0), &all);
            words += u32::from(told.coordinate.is_some());
        }
        words
    };
    assert!(words(2, SECOND) <= 6);
    assert!(words(9, SECOND) <= 4, "at 0, 9, 27 and 63 s at the earliest");
    assert!(words(9, Micros::from_secs(3)) <= 3, "at 0, 27 and 81 s");
    assert!(words(2, SECOND) > words(9, Micros::from_secs(3)));
}

/// Returns the number of probes in each second for a member with `links` links and an accurate or uncertain
/// coordinate.
fn probes(links: u128, pace: Micros, seconds: u64, sure: bool) -> Vec<usize> {
    let mut netma = Netma::new(1, BootTime(0));
    netma.set_pace(pace);
    let step = |second: u64| {
        // The neighbours' coordinates either match the round trip or jump around.
        let height = if sure { 10_000 } else { 1_000_000 * u32::try_from(second % 7).unwrap() };
        let point = Coordinate { position: [0; 3], height, error_permille: 50 };
        let seen = PeerSample {
            path: Some(path(10, second)),
            liveness: Some(Liveness::Alive),
            point: Some(point),
            echo: None,
        };
        let all = (1..=links).map(|id| (MemberId(id), seen)).collect();
        netma.update(BootTime(second * SECOND.0), &all).probe.len()
    };
    (0..seconds).map(step).collect()
}

#[test]
fn link_is_probed_often_while_it_is_new_and_rarely_once_the_point_is_sure() {
    for (links, pace) in [(2, 1), (9, 1), (9, 3)] {
        let sent = probes(links, Micros::from_secs(pace), 1_200, true);
        let first: usize = sent[..usize::try_from(9 * pace + 1).unwrap()].iter().sum();
        assert_eq!(first, 10 * usize::try_from(links).unwrap(), "ten of each link, at its pace");
        let later: usize = sent[600..].iter().sum();
        assert_eq!(later, usize::try_from(600 / (20 * pace)).unwrap(), "{links} links, pace {pace} s");
    }
    let hub = probes(1_000, SECOND, 60, true);
    assert!(hub.iter().all(|sent| *sent <= 16), "a hub asks few at a time: {hub:?}");
}

#[test]
fn point_that_stays_unsure_is_probed_for_more_often_but_not_for_ever() {
    let sent = probes(4, SECOND, 2_000, false);
    let unsure: usize = sent[20..120].iter().sum();
    assert_eq!(unsure, 20, "every fifth second");
    let later: usize = sent[1_000..].iter().sum();
    assert_eq!(later, 50, "what has not helped by then does not help: {later}");
}

/// Returns the coordinates that a hub and two clusters of two nodes have reported after five minutes. Round
/// trips are 80 to 200 µs, but during the first seconds nine in ten take up to 16 ms longer.
fn points_after_a_busy_start(seed: u64) -> Vec<Option<Coordinate>> {
    const PAIRS: [(usize, usize); 7] = [(0, 1), (0, 2), (0, 3), (0, 4), (1, 2), (3, 4), (1, 3)];
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut members: Vec<Netma> = (0..5).map(|_| Netma::new(rng.u64(..), BootTime(0))).collect();
    let mut points = vec![None; members.len()];
    for second in 0..300 {
        for (at, netma) in members.iter_mut().enumerate() {
            let mut all = BTreeMap::new();
            for other in PAIRS.iter().filter(|(a, b)| at == *a || at == *b).map(|(a, b)| a + b - at) {
                let late = if second < 10 && rng.u8(..10) != 0 { rng.u64(..16_000) } else { 0 };
                let echo = Micros(rng.u64(80..200) + late);
                // No acknowledgements: only the handshake and the probes measure.
                let path = PathSample { smoothed: Duration::from_micros(echo.0), ..path(0, 0) };
                let seen = PeerSample {
                    point: points[other],
                    echo: Some(echo),
                    ..seen(Some(path), Liveness::Alive)
                };
                all.insert(MemberId(other as u128), seen);
            }
            points[at] = netma.update(BootTime(second * SECOND.0), &all).coordinate.or(points[at]);
        }
    }
    points
}

#[test]
fn members_of_a_fast_network_that_were_busy_at_their_start_come_to_be_estimated() {
    for seed in 0..20 {
        let points = points_after_a_busy_start(seed);
        let estimate = points[2].zip(points[4]).and_then(|(here, there)| here.estimate(&there));
        let is_near = estimate.is_some_and(|estimate| estimate.round_trip < Micros::from_millis(3));
        assert!(is_near, "seed {seed}: {estimate:?} from {points:?}");
    }
}
