//! Scores for power and carbon.

use super::terms::totals;
use super::*;
use crate::ranking::carbon::choice_of_latency;
use crate::ranking::delay::Delay;
use crate::ranking::score::tests::partner;
use crate::ranking::score::{ScoreWeights, rank_nodes};
use crate::ranking::score_scale::ClusterTotals;

#[track_caller]
fn assert_parts_add_up(ranking: &Ranking) {
    for candidate in &ranking.candidates {
        assert_close(&[candidate.total], &[candidate.parts.iter().map(|part| part.contribution).sum()]);
    }
}

#[test]
fn idle_power_counts_less_the_fuller_a_node_is_and_fully_if_it_is_unknown() {
    let known = |name, free| Site { power: power(2, 10), ..site(name, free) };
    let sites = [known("empty", 1_000), known("started", 875), known("busy", 700), site("unknown", 700)];
    let ranking = rank_nodes(&sites, &size(200, 100), &[], Profile::Greenness, &totals().score_scale());
    let parts = sites.each_ref().map(|site| part(&ranking, &site.name, "idle").unwrap());
    assert_close(&parts.map(|part| part.raw), &[0.4, 0.2, 0.0, 0.4]);
    // An average replica draws 1.65 W.
    assert_close(&[parts[0].contribution], &[6.0 * 0.4 / 1.65]);
    assert_parts_add_up(&ranking);
}

#[test]
fn greenness_does_not_pack_nodes_whose_power_is_unknown() {
    let mut totals = ClusterTotals::default();
    totals.add_node(&size(1_000, 1_000), None, None);
    totals.add_service(1.0, 200.0);
    let ranking = rank_nodes(&[busy_site()], &size(200, 100), &[], Profile::Greenness, &totals.score_scale());
    assert_eq!(part(&ranking, "busy", "idle"), None);
    assert_close(&[part(&ranking, "busy", "load").unwrap().weight], &[0.5]);
}

#[test]
fn carbon_is_relative_to_the_mean_of_the_clusters_which_may_be_zero() {
    for (intensities, expected) in [([600, 200], [1.5, 0.5]), ([0, 0], [0.0, 0.0])] {
        let sites = [0, 1].map(|at| Site { carbon: Some(intensities[at]), ..site(["a", "b"][at], 500) });
        let ranking = rank(&sites, &size(100, 100), &[], Profile::Greenness);
        assert_close(&["a", "b"].map(|site| part(&ranking, site, "carbon").unwrap().normalized), &expected);
        assert_parts_add_up(&ranking);
    }
}

#[test]
fn baseline_of_a_footprint_is_the_node_that_the_latency_profile_would_choose() {
    let node = |name, free, delay_ms, milliwatts, copies| Site {
        partners: vec![partner(Some(Delay { one_way: Micros::from_millis(delay_ms), estimated: false }))],
        power: power(8, 10),
        expected_power: Some(MilliWatts(milliwatts)),
        copies,
        ..site(name, free)
    };
    let scale = totals().score_scale();
    for free in [300, 550, 700, 1_000] {
        for (delay_ms, milliwatts, copies) in [(5, 5_000, 0), (38, 500, 0), (45, 500, 0), (1, 2_000, 1)] {
            let sites = [node("a", free, delay_ms, milliwatts, copies), node("b", 700, 40, 2_000, 0)];
            for apart in [false, true] {
                let under = |profile| {
                    rank_nodes(&sites, &size(200, 100), &[], ScoreWeights { profile, apart }, &scale)
                };
                let (green, fast) = (under(Profile::Greenness), under(Profile::Latency));
                assert_eq!(
                    choice_of_latency(&green).unwrap().name,
                    fast.best().unwrap().name,
                    "{apart} {sites:?}"
                );
            }
        }
    }
}
