//! The parts of a score, and the typical values by which they are divided.

use codeco_protocol::ids::MemberId;

use super::*;
use crate::ranking::nearness::{self, Nearness};
use crate::ranking::score_scale::{ClusterTotals, delay_in_limits};

/// Returns three nodes, of which two know their power and price, with two services and two channels.
pub(super) fn totals() -> ClusterTotals {
    let mut totals = ClusterTotals::default();
    totals.add_node(&size(2_000, 4_000), power(2, 10), Some(30));
    totals.add_node(&size(4_000, 8_000), power(4, 24), Some(50));
    totals.add_node(&size(2_000, 4_000), None, None);
    totals.add_service(4.0, 1_200.0);
    totals.add_service(2.0, 600.0);
    totals.add_channel(8.0, Some(Micros::from_millis(10)), 5_000.0);
    totals.add_channel(2.0, None, 25_000.0);
    totals
}

#[test]
fn units_of_the_terms_follow_from_the_totals_of_the_cluster() {
    let totals = totals();
    assert_close(
        &[totals.load(), totals.memory(), totals.spread(), totals.delay(), totals.power(), totals.price()],
        &[450.0, 0.5, 7.0 / 3.0, 4.5, 11_400.0, 48_000.0],
    );
}

#[test]
fn typical_power_and_price_leave_out_nodes_that_do_not_know_theirs() {
    assert_close(&totals().score_scale().parts, &[0.075, 0.075, 7.0 / 18.0, 0.75, 1.65, 1.0, 12.0]);
}

#[test]
fn units_have_floors_in_a_cluster_without_requests_siblings_or_delay() {
    let mut totals = ClusterTotals::default();
    totals.add_node(&size(1_000, 1_000), None, None);
    for _ in 0..20 {
        totals.add_service(1.0, 0.0);
    }
    totals.add_channel(30.0, None, 0.0);
    assert_close(&[totals.spread(), totals.delay(), totals.score_scale().parts[0]], &[2.0, 3.0, 0.0025]);
}

#[test]
fn node_load_counts_above_half_and_four_times_more_above_the_safe_share() {
    let node = Site { copies: 2, expected_power: Some(MilliWatts(1_500)), cost: Some(7), ..busy_site() };
    let values = totals().score_scale().raw_values(&node, &size(200, 300));
    assert_close(&values.map(Option::unwrap), &[0.7, 0.0925, 2.0, 0.0, 1.5, 0.0, 7.0]);
}

#[test]
fn empty_node_that_has_just_failed_counts_as_mostly_full() {
    let mut node = site("empty", 1_000);
    let load = |node: &Site| totals().score_scale().raw_values(node, &size(200, 300))[0].unwrap();
    assert_close(&[load(&node)], &[0.0]);
    node.usage.has_failed = true;
    assert_close(&[load(&node)], &[1.15]);
}

#[test]
fn delay_counts_five_times_beyond_a_stated_limit_only() {
    let limit = Some(Micros::from_millis(10));
    let weighted = [(5, limit), (30, limit), (300, None)]
        .map(|(delay_ms, limit)| delay_in_limits(Micros::from_millis(delay_ms), limit));
    assert_close(&weighted, &[0.5, 11.0, 3.0]);
}

#[test]
fn cluster_parts_measure_the_fuller_resource_and_the_power_to_wake_an_empty_site() {
    let sites = [busy_site(), site("empty", 1_000)].map(|site| Site { power: power(2, 10), ..site });
    let ranking = rank(&sites, &size(200, 300), &[], Profile::Balanced);
    let parts = |site| ["load", "balance", "energy"].map(|name| part(&ranking, site, name).unwrap());
    assert_close(&parts("busy").map(|part| part.raw), &[1.3, 0.2, 1.6]);
    assert_close(&parts("empty").map(|part| part.raw), &[0.3, 0.1, 3.6]);
    assert_close(&parts("busy").map(|part| part.normalized), &[1.3 / 0.8, 0.2 / 0.15, 1.6 / 2.6]);
}

#[test]
fn bids_are_divided_by_their_mean_only_if_it_exceeds_one() {
    let normalized = |low: f64, high: f64| {
        let sites =
            [("low", low), ("high", high)].map(|(name, bid)| Site { bid: Some(bid), ..site(name, 500) });
        let ranking = rank(&sites, &size(100, 100), &[], Profile::Balanced);
        ["low", "high"].map(|site| part(&ranking, site, "bid").unwrap().normalized)
    };
    assert_close(&normalized(0.1, 0.3), &[0.1, 0.3]);
    assert_close(&normalized(2.0, 6.0), &[0.5, 1.5]);
}

#[test]
fn distant_node_that_reaches_a_source_beats_one_beside_it() {
    let ways = [
        ("unknown", Nearness::Unknown),
        ("beside", Nearness::Beside(Micros::from_millis(5))),
        ("reaches", Nearness::Reaches(Micros::from_millis(45))),
    ];
    let sites: Vec<Site> =
        (0..).zip(ways).map(|(id, way)| Site { id: MemberId(id), ..site(way.0, 500) }).collect();
    let mut ranking = rank(&sites, &size(100, 100), &[], Profile::Balanced);
    let before = ranking.candidates[0].total;
    nearness::add(&mut ranking, |node| vec![ways[usize::try_from(node.0).unwrap()].1]);

    let names: Vec<&str> = ranking.candidates.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["reaches", "beside", "unknown"]);
    let added: Vec<f64> = ranking.candidates.iter().map(|it| it.total - before).collect();
    assert_close(&added, &[2.7, 4.5, 6.0]);
    let parts: Vec<&Part> = names.iter().map(|site| part(&ranking, site, "source delay").unwrap()).collect();
    assert_close(&parts.iter().map(|part| part.raw).collect::<Vec<_>>(), &[45.0, 5.0, 0.0]);
    assert_eq!(parts[0].note, None);
    assert!(parts[1].note.unwrap().contains("another node"));
    assert!(parts[2].note.unwrap().starts_with("unknown"));
}
