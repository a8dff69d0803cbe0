//! Tests of the content and frequency of NetMA's reports.

use std::time::Duration;

use super::*;

const SECOND: Micros = Micros::from_secs(1);

/// Returns the counters of a path with a round trip of `millis` at reading number `step`. Each reading adds
/// one acknowledgement.
fn path(millis: u64, step: u64) -> PathSample {
    let smoothed = Duration::from_millis(millis);
    PathSample { connection: 1, smoothed, acks: step, sent: 2 * step, lost: 0, mtu: 1_452 }
}

fn peer_sample(path: Option<PathSample>, liveness: Liveness) -> PeerSample {
    let point = Coordinate { position: [0; 3], height: 500, error_permille: 100 };
    PeerSample { path, liveness: Some(liveness), point: Some(point), echo: None }
}

/// Updates the core once a second for `seconds`, starting at second `from`, with members 1 to 4. `round_trip`
/// maps a member's id and the second to milliseconds. Returns all reports.
fn collect_reports(
    netma: &mut Netma,
    from: u64,
    seconds: u64,
    round_trip: impl Fn(u128, u64) -> u64,
) -> Vec<NetmaOutput> {
    let mut reports = Vec::new();
    for second in from..from + seconds {
        let all = (1..=4_u128)
            .map(|id| {
                (MemberId(id), peer_sample(Some(path(round_trip(id, second), second)), Liveness::Alive))
            })
            .collect();
        let output = netma.update(BootTime(second * SECOND.0), &all);
        if output.round_trips.is_some() || output.coordinate.is_some() {
            reports.push(output);
        }
    }
    reports
}

#[test]
fn reports_cease_in_a_stable_network() {
    let mut netma = Netma::new(1, BootTime(0));
    let reports = collect_reports(&mut netma, 0, 900, |id, _| u64::try_from(id).unwrap() * 10);
    assert!(reports.len() < 15, "{reports:#?}");
    let later =
        collect_reports(&mut netma, 900, 3_600, |id, second| u64::try_from(id).unwrap() * 10 + second % 2);
    assert!(later.len() <= 1, "an hour with only noise: {later:#?}");
}

#[test]
fn changed_round_trip_is_reported_once_and_rate_limited() {
    let mut netma = Netma::new(1, BootTime(0));
    collect_reports(&mut netma, 0, 300, |_, _| 10);
    let reports = collect_reports(&mut netma, 300, 60, |id, _| if id == 1 { 80 } else { 10 });
    let round_trips: Vec<_> = reports.iter().filter_map(|report| report.round_trips.clone()).collect();
    assert_eq!(round_trips.len(), 1, "{reports:#?}");
    assert_eq!(round_trips[0][0], (MemberId(1), Micros::from_millis(80)));
    let flapping = collect_reports(&mut netma, 360, 60, |_, second| if second % 2 == 0 { 10 } else { 200 });
    // Round trips are reported at most every 5 s, so at most 13 times in this minute.
    assert!(flapping.iter().filter(|report| report.round_trips.is_some()).count() <= 13, "{flapping:#?}");
    assert!(flapping.iter().filter(|report| report.coordinate.is_some()).count() <= 2, "{flapping:#?}");
}

#[test]
fn dead_member_has_no_reported_round_trip() {
    let mut netma = Netma::new(1, BootTime(0));
    collect_reports(&mut netma, 0, 20, |_, _| 10);
    let mut all: BTreeMap<_, _> =
        (1..=4_u128).map(|id| (MemberId(id), peer_sample(Some(path(10, 21)), Liveness::Alive))).collect();
    all.insert(MemberId(2), peer_sample(None, Liveness::Dead));
    let report = netma.update(BootTime(21 * SECOND.0), &all);
    let link = netma.link(MemberId(2)).unwrap();
    assert_eq!((link.state(), link.round_trip()), (LinkState::Down, None));
    let round_trips = report.round_trips.expect("that it is gone is news");
    assert!(round_trips.iter().all(|(member, _)| *member != MemberId(2)), "unknown, not near");
    all.insert(MemberId(2), peer_sample(None, Liveness::Left));
    netma.update(BootTime(22 * SECOND.0), &all);
    assert!(netma.link(MemberId(2)).is_none(), "a member that left has no link");
}

#[test]
fn new_member_is_reported_sooner_than_a_changed_round_trip() {
    let mut netma = Netma::new(1, BootTime(0));
    let mut reports = vec![];
    // Time runs in tenths of a second. A second member appears at 0.3 s, and the round trips rise at 2 s.
    for tenth in 0..40_u64 {
        let links = if tenth < 3 { 1 } else { 2 };
        let millis = if tenth < 20 { 10 } else { 90 };
        let all = (1..=links)
            .map(|id| (MemberId(id), peer_sample(Some(path(millis, tenth + 1)), Liveness::Alive)))
            .collect();
        if let Some(list) = netma.update(BootTime(tenth * 100_000), &all).round_trips {
            reports.push((tenth, list.len()));
        }
    }
    // Each entry is (tenth, members reported). The rise is not reported within these 4 s.
    assert_eq!(reports, [(0, 1), (3, 2)]);
}

#[test]
fn link_exists_from_first_connection_until_idle_timeout() {
    let mut netma = Netma::new(1, BootTime(0));
    let disconnected = |liveness| BTreeMap::from([(MemberId(1), peer_sample(None, liveness))]);
    netma.update(BootTime(0), &disconnected(Liveness::Alive));
    assert_eq!(netma.links().count(), 0);
    let connected = BTreeMap::from([(MemberId(1), peer_sample(Some(path(5, 1)), Liveness::Alive))]);
    netma.update(BootTime(SECOND.0), &connected);
    netma.update(BootTime(2 * SECOND.0), &disconnected(Liveness::Alive));
    assert_eq!(netma.link(MemberId(1)).unwrap().state(), LinkState::Idle);
    netma.update(BootTime(2_000 * SECOND.0), &disconnected(Liveness::Alive));
    assert_eq!(netma.links().count(), 0);
}

#[test]
fn point_reports_are_rarer_with_more_links_or_a_slower_pace() {
    // Counts the coordinate reports in two minutes. The pace is the period of the membership's probes.
    let report_count = |links: u128, pace| {
        let mut netma = Netma::new(1, BootTime(0));
        netma.set_pace(pace);
        let mut report_count = 0;
        for second in 0..120 {
            // A network whose latency keeps changing.
            let millis = if second % 20 < 10 { 10 } else { 500 };
            let all = (1..=links)
                .map(|id| (MemberId(id), peer_sample(Some(path(millis, second)), Liveness::Alive)))
                .collect();
            let output = netma.update(BootTime(second * SECOND.0), &all);
            report_count += u32::from(output.coordinate.is_some());
        }
        report_count
    };
    assert!(report_count(2, SECOND) <= 6);
    assert!(report_count(9, SECOND) <= 4, "at 0, 9, 27 and 63 s at the earliest");
    assert!(report_count(9, Micros::from_secs(3)) <= 3, "at 0, 27 and 81 s");
    assert!(report_count(2, SECOND) > report_count(9, Micros::from_secs(3)));
}

/// Returns the number of probes in each second for a member with `links` links and an accurate or uncertain
/// coordinate.
fn probes(links: u128, pace: Micros, seconds: u64, is_accurate: bool) -> Vec<usize> {
    let mut netma = Netma::new(1, BootTime(0));
    netma.set_pace(pace);
    let step = |second: u64| {
        // The neighbours' coordinates either match the round trip or jump around.
        let height = if is_accurate { 10_000 } else { 1_000_000 * u32::try_from(second % 7).unwrap() };
        let point = Coordinate { position: [0; 3], height, error_permille: 50 };
        let sample = PeerSample {
            path: Some(path(10, second)),
            liveness: Some(Liveness::Alive),
            point: Some(point),
            echo: None,
        };
        let all = (1..=links).map(|id| (MemberId(id), sample)).collect();
        netma.update(BootTime(second * SECOND.0), &all).probe.len()
    };
    (0..seconds).map(step).collect()
}

#[test]
fn probes_are_frequent_on_new_links_and_rare_once_accurate() {
    for (links, pace) in [(2, 1), (9, 1), (9, 3)] {
        let sent = probes(links, Micros::from_secs(pace), 1_200, true);
        let first: usize = sent[..usize::try_from(9 * pace + 1).unwrap()].iter().sum();
        assert_eq!(first, 10 * usize::try_from(links).unwrap(), "ten of each link, at its pace");
        let later: usize = sent[600..].iter().sum();
        // In the last 600 s, all links together get one probe every 20 paces.
        assert_eq!(later, usize::try_from(600 / (20 * pace)).unwrap(), "{links} links, pace {pace} s");
    }
    let hub = probes(1_000, SECOND, 60, true);
    assert!(hub.iter().all(|sent| *sent <= 16), "a hub probes few links at a time: {hub:?}");
}

#[test]
fn uncertain_point_causes_a_bounded_number_of_extra_probes() {
    let sent = probes(4, SECOND, 2_000, false);
    let unsure: usize = sent[20..120].iter().sum();
    assert_eq!(unsure, 20, "every fifth second");
    let later: usize = sent[1_000..].iter().sum();
    assert_eq!(later, 50, "back at the slow rate: {later}");
}

/// Returns the coordinates that a hub and two clusters of two nodes have reported after five minutes. Round
/// trips are 80 to 200 µs, but during the first seconds nine in ten take up to 16 ms longer.
fn points_after_a_busy_start(seed: u64) -> Vec<Option<Coordinate>> {
    /// The linked pairs. Member 0 is the hub; the clusters are 1 with 2, and 3 with 4.
    const PAIRS: [(usize, usize); 7] = [(0, 1), (0, 2), (0, 3), (0, 4), (1, 2), (3, 4), (1, 3)];
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut members: Vec<Netma> = (0..5).map(|_| Netma::new(rng.u64(..), BootTime(0))).collect();
    let mut points = vec![None; members.len()];
    for second in 0..300 {
        for (index, netma) in members.iter_mut().enumerate() {
            let mut all = BTreeMap::new();
            // `a + b - index` is the other end of the pair.
            for other in PAIRS.iter().filter(|(a, b)| index == *a || index == *b).map(|(a, b)| a + b - index)
            {
                let late = if second < 10 && rng.u8(..10) != 0 { rng.u64(..16_000) } else { 0 };
                let echo = Micros(rng.u64(80..200) + late);
                // No acknowledgements: only the handshake and the probes measure.
                let path = PathSample { smoothed: Duration::from_micros(echo.0), ..path(0, 0) };
                let sample = PeerSample {
                    point: points[other],
                    echo: Some(echo),
                    ..peer_sample(Some(path), Liveness::Alive)
                };
                all.insert(MemberId(other as u128), sample);
            }
            points[index] = netma.update(BootTime(second * SECOND.0), &all).coordinate.or(points[index]);
        }
    }
    points
}

#[test]
fn estimates_recover_from_a_busy_start() {
    for seed in 0..20 {
        let points = points_after_a_busy_start(seed);
        // Members 2 and 4 have no link, so their round trip can only be estimated.
        let estimate = points[2].zip(points[4]).and_then(|(here, there)| here.estimate(&there));
        let is_near = estimate.is_some_and(|estimate| estimate.round_trip < Micros::from_millis(3));
        assert!(is_near, "seed {seed}: {estimate:?} from {points:?}");
    }
}

#[test]
fn near_link_needs_fewer_probes_although_the_point_stays_uncertain() {
    // The probes in the first minute, and the seconds for which the link is new.
    let first_minute = |millis| {
        let (mut netma, mut probes, mut new_for) = (Netma::new(1, BootTime(0)), 0, 0);
        for second in 0..60 {
            let sample =
                PeerSample { point: None, ..peer_sample(Some(path(millis, second)), Liveness::Alive) };
            probes += netma.update(BootTime(second * SECOND.0), &[(MemberId(1), sample)].into()).probe.len();
            new_for += usize::from(netma.has_new_links());
        }
        (probes, new_for)
    };
    assert_eq!((first_minute(0), first_minute(10)), ((4, 3), (20, 9)));
}
