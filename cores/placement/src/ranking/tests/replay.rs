//! A recorded decision that is scored again must equal a new decision under the same assumptions.

use codeco_protocol::api::{self, Candidate, ScorePart};

use super::*;
use crate::ranking::replay::{apply_profile, normalize_clusters};
use crate::ranking::score::ScoreWeights;
use crate::spec::profile_on_wire;

/// Returns three clusters that differ in every part of their scores, and a full one.
fn clusters(knows_power: bool, bid_unit: f64) -> Vec<Site> {
    let cluster = |name, free, copies, milliwatts, cost, bid: f64| Site {
        copies,
        expected_power: knows_power.then_some(MilliWatts(milliwatts)),
        cost: Some(cost),
        bid: Some(bid * bid_unit),
        ..site(name, free)
    };
    vec![
        cluster("cheap", 400, 1, 9_000, 2, 3.0),
        cluster("efficient", 200, 3, 1_000, 30, 2.0),
        cluster("empty", 900, 0, 6_000, 20, 1.0),
        cluster("full", 0, 0, 1_000, 1, 1.0),
    ]
}

fn decide(sites: &[Site], weights: impl Into<ScoreWeights>) -> Vec<Candidate> {
    let record_part = |part: &Part| ScorePart {
        name: part.name.into(),
        raw: part.raw,
        unit: part.unit.into(),
        normalized: part.normalized,
        weight: part.weight,
        contribution: part.contribution,
        note: String::new(),
        label: None,
        text: None,
    };
    let candidates = rank(sites, &size(100, 100), &[], weights).candidates.into_iter();
    let recorded = candidates.map(|candidate| Candidate {
        total: candidate.filter_reason.is_none().then_some(candidate.total),
        parts: candidate.parts.iter().map(record_part).collect(),
        name: candidate.name,
        ..Candidate::default()
    });
    recorded.collect()
}

#[track_caller]
fn assert_same_scores(found: &[Candidate], expected: &[Candidate]) {
    let names = |list: &[Candidate]| list.iter().map(|it| it.name.clone()).collect::<Vec<_>>();
    let totals = |list: &[Candidate]| list.iter().filter_map(|it| it.total).collect::<Vec<_>>();
    assert_eq!(names(found), names(expected));
    assert_close(&totals(found), &totals(expected));
}

#[test]
fn other_profile_gives_the_scores_of_a_decision_under_it() {
    for profile in [api::Profile::Greenness, api::Profile::Resilience, api::Profile::Cost] {
        for (knows_power, apart) in [(false, false), (true, false), (true, true)] {
            let sites = clusters(knows_power, 1.0);
            let mut replayed = decide(&sites, ScoreWeights { profile: Profile::Balanced, apart });
            apply_profile(&mut replayed, profile);
            assert_same_scores(
                &replayed,
                &decide(&sites, ScoreWeights { profile: profile_on_wire(profile), apart }),
            );
        }
    }
}

#[test]
fn carbon_and_idle_power_count_only_under_greenness() {
    let mut replayed = decide(&clusters(true, 1.0)[..1], Profile::Greenness);
    let template = ScorePart { weight: 0.125, ..replayed[0].parts[0].clone() };
    let names = ["carbon", "idle", "advice", "source delay"];
    replayed[0].parts = names.map(|name| ScorePart { name: name.into(), ..template.clone() }).into();
    let mut weights_under = |profile| {
        apply_profile(&mut replayed, profile);
        replayed[0].parts.iter().map(|part| part.weight).collect::<Vec<_>>()
    };
    assert_close(&weights_under(api::Profile::Greenness), &[6.0, 0.125, 0.5, 0.125]);
    assert_close(&weights_under(api::Profile::Resilience), &[0.0, 0.0, 1.5, 0.125]);
}

#[test]
fn clusters_that_remain_get_the_scores_of_a_decision_among_them() {
    for bid_unit in [0.1, 10.0] {
        let sites = clusters(true, bid_unit);
        let mut replayed = decide(&sites, Profile::Balanced);
        replayed.retain(|candidate| candidate.name != "cheap");
        normalize_clusters(&mut replayed);
        assert_same_scores(&replayed, &decide(&sites[1..], Profile::Balanced));
    }
}
