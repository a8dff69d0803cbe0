//! Tests of node and cluster scores.

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{Bytes, MilliCpu};

use super::*;

/// Returns a site (a node or cluster) of 1,000 millicores, of which `free` are free.
pub(crate) fn site(name: &str, free: u64) -> Site {
    Site {
        carbon: None,
        name: name.into(),
        id: MemberId(1),
        capacity: Resources::new(MilliCpu(1_000), Bytes(1_000)),
        free: Resources::new(MilliCpu(free), Bytes(1_000)),
        labels: BTreeMap::new(),
        power: None,
        copies: 0,
        partners: vec![],
        bid: None,
        age: Micros(0),
        ruled_out: None,
        expected_power: None,
        cost: None,
        outlook: Outlook::Off,
        usage: Default::default(),
    }
}

/// Returns the other end of a best-effort channel `c`: the service `p` on the node `n`.
pub(crate) fn partner(delay: Option<Delay>) -> Partner {
    let (channel, other) = ("c".into(), "p on n".into());
    Partner { delay, limit: None, assured: false, channel, other }
}

fn wanted() -> Resources {
    Resources::new(MilliCpu(100), Bytes(100))
}

#[test]
fn ranking_prefers_the_emptier_site_and_its_parts_add_up() {
    let ranking = rank(&[site("full", 300), site("empty", 1_000)], &wanted(), &[], Profile::Balanced);
    assert_eq!(ranking.best().map(|c| c.name.as_str()), Some("empty"));
    for candidate in &ranking.candidates {
        let sum: f64 = candidate.parts.iter().map(|p| p.contribution).sum();
        assert!((sum - candidate.total).abs() < 1e-9);
    }
}

#[test]
fn ranking_of_nodes_adds_up_and_anticipates_load() {
    let mut totals = crate::ranking::score_scale::ClusterTotals::default();
    // The cluster has one node without power or price, and one service: 2 replicas, 200 millicores in all.
    totals.add_node(&site("", 0).capacity, None, None);
    totals.add_service(2.0, 200.0);
    let sites = [site("wide", 1_000), site("half", 600), site("full", 150)];
    let ranking = rank_nodes(&sites, &wanted(), &[], Profile::Balanced, &totals.score_scale());
    let names: Vec<&str> = ranking.candidates.iter().map(|c| c.name.as_str()).collect();
    assert_eq!(names, ["wide", "half", "full"]);
    for candidate in &ranking.candidates {
        let sum: f64 = candidate.parts.iter().map(|p| p.contribution).sum();
        assert!((sum - candidate.total).abs() < 1e-9);
    }
    // Part 1 is `room`, the correction of `load` for expected variation. It grows as a node nears a load
    // threshold, and is negative above one.
    let room = |at: usize| ranking.candidates[at].parts[1].raw;
    assert!(0.0 < room(0) && room(0) < room(1) && room(2) < 0.0, "{ranking:#?}");
}

#[test]
fn bid_of_a_cluster_that_packs_does_not_depend_on_its_other_nodes() {
    let bid = |other_watts: u64, profile| {
        let (mut totals, capacity) =
            (crate::ranking::score_scale::ClusterTotals::default(), site("", 0).capacity);
        let power = Some((MilliWatts(40_000), MilliWatts(100_000)));
        totals.add_node(&capacity, power, None);
        totals.add_node(&capacity, Some((MilliWatts(0), MilliWatts(other_watts * 1_000))), None);
        totals.add_service(1.0, 100.0);
        let best = Site { power, expected_power: Some(MilliWatts(10_000)), ..site("best", 1_000) };
        bid_of(&rank_nodes(&[best], &wanted(), &[], profile, &totals.score_scale()).candidates[0])
    };
    let gain = |profile| bid(100, profile) - bid(900, profile);
    assert!(gain(Profile::Greenness).abs() < 1e-9 && gain(Profile::Balanced) > 0.1);
}

#[test]
fn ranking_of_an_unknown_delay_takes_the_worst_known_not_zero() {
    let mut near = site("near", 1_000);
    let delay = |micros, estimated| Some(Delay { one_way: Micros(micros), estimated });
    near.partners = vec![partner(delay(100, false))];
    let mut far = site("far", 1_000);
    far.partners = vec![partner(delay(9_000, true))];
    let mut unknown = site("a-unknown", 1_000);
    unknown.partners = vec![partner(None)];
    let ranking = rank(&[unknown, far, near], &wanted(), &[], Profile::Latency);
    assert_eq!(ranking.best().map(|c| c.name.as_str()), Some("near"));
    let total = |name: &str| ranking.candidates.iter().find(|c| c.name == name).map(|c| c.total);
    assert!(total("a-unknown") > total("far"), "at least the limit asked for");
    let note = |name: &str| {
        let parts = ranking.candidates.iter().find(|c| c.name == name).map(|c| &c.parts).into_iter();
        parts.flatten().find(|part| part.name == "channel delay").and_then(|part| part.note)
    };
    assert_eq!(note("near"), None);
    assert!(note("far").unwrap().starts_with("estimated"), "an estimate is marked as such");
    assert!(note("a-unknown").unwrap().starts_with("unknown"));
}

#[test]
fn ranking_without_a_feasible_site_counts_the_reasons() {
    let mut barred = site("b", 1_000);
    barred.ruled_out = Some(FilterReason::Other("has not answered for 4.0 s".into()));
    let ranking = rank(&[site("a", 50), barred], &wanted(), &[], Profile::Balanced);
    assert!(ranking.best().is_none());
    assert_eq!(ranking.reasons(), "1× has not answered for 4.0 s; 1× not enough cpu: wants 100m, 50m free");
}

#[test]
fn ranking_by_greenness_avoids_waking_an_empty_machine() {
    // Power when idle and at full load.
    let power = Some((MilliWatts(100_000), MilliWatts(200_000)));
    let mut asleep = site("asleep", 1_000);
    asleep.power = power;
    let mut awake = site("awake", 600);
    awake.power = power;
    let best = |profile| {
        let ranking = rank(&[asleep.clone(), awake.clone()], &wanted(), &[], profile);
        ranking.best().map(|c| c.name.clone())
    };
    assert_eq!(best(Profile::Greenness).as_deref(), Some("awake"));
    assert_eq!(best(Profile::Resilience).as_deref(), Some("asleep"));
}

#[test]
fn ranking_filters_by_delay_only_for_assured_channels() {
    let with = |name: &str, delay: Option<Micros>, assured| {
        let delay = delay.map(|one_way| Delay { one_way, estimated: false });
        let mut site = site(name, 1_000);
        site.partners = vec![Partner { limit: Some(Micros(500)), assured, ..partner(delay) }];
        site
    };
    let sites = |assured| {
        [
            with("far", Some(Micros(900)), assured),
            with("near", Some(Micros(100)), assured),
            with("unknown", None, assured),
        ]
    };
    // Returns the names of the sites that pass the filters, and the reasons against the others.
    let names = |assured| {
        let ranking = rank(&sites(assured), &wanted(), &[], Profile::Balanced);
        let left = ranking.candidates.iter().filter(|c| c.filter_reason.is_none()).map(|c| c.name.clone());
        (left.collect::<Vec<_>>(), ranking.reasons())
    };
    assert_eq!(names(false).0, ["near", "far", "unknown"]);
    let (left, reasons) = names(true);
    assert_eq!(left, ["near"]);
    assert!(reasons.contains("channel c: 900 µs to p on n, at most 500 µs is assured"), "{reasons}");
    assert!(reasons.contains("the delay to p on n is not measured"), "{reasons}");
}

#[test]
fn ranking_by_cost_takes_the_cheaper_and_one_without_a_price_is_not_free() {
    let priced = |name: &str, cost| Site { cost, ..site(name, 1_000) };
    let sites = [priced("cheap", Some(20)), priced("dear", Some(90)), priced("a-unknown", None)];
    let ranking = rank(&sites, &wanted(), &[], Profile::Cost);
    assert_eq!(ranking.best().map(|c| c.name.as_str()), Some("cheap"));
    let cost = |name: &str| {
        let candidate = ranking.candidates.iter().find(|c| c.name == name);
        candidate.and_then(|c| c.parts.iter().find(|p| p.name == "cost")).map(|p| p.raw)
    };
    assert_eq!(cost("a-unknown"), Some(90.0), "the worst known");
}

#[test]
fn ranking_with_apart_prefers_a_site_without_copies_at_any_cost() {
    let mut empty = site("empty", 250);
    empty.power = Some((MilliWatts(100_000), MilliWatts(400_000)));
    let mut taken = site("taken", 900);
    (taken.copies, taken.power) = (1, Some((MilliWatts(10_000), MilliWatts(40_000))));
    let best = |weighing: ScoreWeights| {
        let ranking = rank(&[empty.clone(), taken.clone()], &wanted(), &[], weighing);
        ranking.best().map(|c| c.name.clone())
    };
    assert_eq!(best(Profile::Greenness.into()).as_deref(), Some("taken"));
    assert_eq!(best(ScoreWeights { profile: Profile::Greenness, apart: true }).as_deref(), Some("empty"));
}

#[test]
fn idle_power_charge_under_greenness_falls_to_zero_as_a_node_fills_to_a_quarter() {
    let power = Some((MilliWatts(40_000), MilliWatts(100_000)));
    let mut totals = crate::ranking::score_scale::ClusterTotals::default();
    totals.add_node(&site("", 0).capacity, power, None);
    totals.add_service(2.0, 200.0);
    // The replica takes a tenth of a node that idles at 40 W.
    for (free, watts) in [(1_000, 4.0), (875, 2.0), (750, 0.0), (500, 0.0)] {
        let sites = [Site { power, expected_power: Some(MilliWatts(10_000)), ..site("n", free) }];
        let ranking = rank_nodes(&sites, &wanted(), &[], Profile::Greenness, &totals.score_scale());
        let idle = ranking.candidates[0].parts.iter().find(|part| part.name == "idle").unwrap();
        assert!((idle.raw - watts).abs() < 1e-9, "{free} millicores free: {idle:?}");
    }
}

#[test]
fn channel_delay_of_a_node_is_scored_relative_to_the_mean_delay_of_its_cluster() {
    let delay = Some(Delay { one_way: Micros::from_millis(4), estimated: false });
    let limit = Some(Micros::from_millis(10));
    let sites = [Site { partners: vec![Partner { limit, ..partner(delay) }], ..site("n", 1_000) }];
    // A mean below a tenth of the limit counts as that tenth.
    for (mean_us, expected) in [(8_000.0, 0.5), (4_000.0, 1.0), (100.0, 4.0)] {
        let mut totals = crate::ranking::score_scale::ClusterTotals::default();
        totals.add_node(&sites[0].capacity, None, None);
        totals.add_service(4.0, 400.0);
        totals.add_channel(4.0, limit, mean_us);
        let ranking = rank_nodes(&sites, &wanted(), &[], Profile::Latency, &totals.score_scale());
        let part = ranking.candidates[0].parts.iter().find(|part| part.name == "channel delay").unwrap();
        assert!((part.normalized - expected).abs() < 1e-9, "mean {mean_us}: {part:?}");
    }
}

#[test]
fn assured_channel_admits_a_delay_up_to_and_including_its_limit() {
    let is_admitted = |micros| {
        let delay = Some(Delay { one_way: Micros(micros), estimated: false });
        Partner { limit: Some(Micros(5_000)), assured: true, ..partner(delay) }.delay_filter().is_none()
    };
    assert_eq!([5_000, 5_001].map(is_admitted), [true, false]);
}

#[test]
fn note_on_an_unknown_price_tells_whether_it_counts() {
    let note_beside = |cost| {
        let sites = [site("unknown", 500), Site { cost, ..site("other", 500) }];
        let ranking = rank(&sites, &wanted(), &[], Profile::Cost);
        let unknown = ranking.candidates.iter().find(|candidate| candidate.name == "unknown").unwrap();
        unknown.parts.iter().find(|part| part.name == "cost").unwrap().note.unwrap()
    };
    assert!(note_beside(Some(7)).contains("the worst known value"));
    assert!(note_beside(None).contains("does not count"));
}
