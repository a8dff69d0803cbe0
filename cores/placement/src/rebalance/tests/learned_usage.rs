//! Rebalancing by usage profiles. A node has 10,000 millicores and 10,240 MiB.

use codeco_protocol::usage::{Maturity, Use, WEEK_HOURS, Week};

use super::problem::{assert_weights, three_replicas};
use super::*;
use crate::rebalance::terms::Model;

/// Returns a profile of 100 millicores and 100 MiB, with a peak in one hour of the week.
fn peak_at(hour: usize, millicores: u32, mebibytes: u32) -> Expected {
    let hours = |peak| std::array::from_fn::<_, WEEK_HOURS, _>(|at| if at == hour { peak } else { 100 });
    let week = Week {
        cpu: hours(millicores),
        memory: hours(mebibytes),
        maturity: Maturity::Whole,
        known_hours: WEEK_HOURS,
        program: Default::default(),
        is_new_program: false,
    };
    Expected::new(Some(&Arc::new(week)), Use::default())
}

fn with_profiles(mut survey: Survey, profiles: impl IntoIterator<Item = Expected>) -> Survey {
    survey.expected = survey.running.iter().map(|running| running.replica.clone()).zip(profiles).collect();
    survey
}

#[test]
fn node_is_crowded_if_peaks_of_the_same_hour_exceed_the_safe_share() {
    let is_crowded =
        |other| with_profiles(three_replicas(), [peak_at(9, 4_000, 4_000), other]).expects_crowding();
    assert!(!is_crowded(peak_at(9, 4_000, 4_000)));
    assert!(is_crowded(peak_at(9, 4_100, 100)));
    assert!(is_crowded(peak_at(9, 100, 4_300)));
    assert!(!is_crowded(peak_at(10, 7_000, 7_000)));
    assert!(is_crowded(peak_at(10, 100, 100).at_least(Use::of(&size(5)))));
}

#[test]
fn moves_add_overload_only_if_they_end_with_simultaneous_peaks_beyond_capacity() {
    let adds_overload = |other: Expected, path: &[usize]| {
        let survey = with_profiles(survey(&[&[0], &[1]]), [peak_at(9, 6_000, 100), other]);
        let steps: Vec<Step> = path.iter().map(|node| step_to(&survey, *node)).collect();
        survey.adds_overload(&steps)
    };
    assert!(adds_overload(peak_at(9, 4_100, 100), &[1]));
    assert!(!adds_overload(peak_at(9, 4_000, 100), &[1]));
    assert!(!adds_overload(peak_at(10, 9_000, 100), &[1]));
    assert!(!adds_overload(peak_at(9, 9_000, 100), &[1, 2]));
    assert!(!adds_overload(peak_at(9, 12_000, 100), &[2]), "the overload was there before");
}

#[test]
fn profiles_move_the_cost_of_load_from_reservations_to_usage() {
    let mut survey = with_profiles(three_replicas(), [peak_at(24 + 13, 3_000, 2_000)]);
    survey.services.iter_mut().for_each(|service| service.weights = Profile::Latency.into());
    let model = Model::new(&survey, 1.0);
    // The demands are CPU in each quarter of the day, and memory. A replica without a profile uses its request.
    assert_eq!(model.problem.replicas[0].demand[4..9], [100, 100, 3_000, 100, 2_000]);
    assert_eq!(model.problem.replicas[1].demand[4..9], [1_000, 1_000, 1_000, 1_000, 1_024]);

    let weights: Vec<u32> = model.problem.resources.iter().map(|resource| resource.weight).collect();
    assert_eq!(weights[..4], [0; 4]);
    // A whole day of usage costs as much as a reservation would.
    let (millicore, mebibyte) = (0.5 / 750.0, 0.5 * 1_000.0 / 1_024.0 / 750.0);
    assert_weights(&model, &weights[7..9], &[millicore / 4.0, mebibyte]);
    assert_weights(&model, &weights[12..], &[millicore, 4.0 * mebibyte]);
}

#[test]
fn safe_usage_shrinks_by_foreign_pods_or_a_recent_failure() {
    let mut survey = with_profiles(three_replicas(), [Expected::flat(Use::of(&size(9)))]);
    survey.nodes[1].free = size(7);
    survey.failed_nodes.insert(2);
    let nodes = &Model::new(&survey, 1.0).problem.nodes;
    let safe = |node: usize| [7, 8, 12, 13].map(|resource| nodes[node].safe[resource]);
    assert_eq!(safe(0), [5_000, 5_120, 8_000, 8_192]);
    assert_eq!(safe(1), [2_000, 2_048, 5_000, 5_120]);
    assert_eq!(safe(2), [0, 0, 3_000, 3_072]);
}

#[test]
fn drain_is_planned_despite_absurd_profiles_and_more_device_kinds_than_the_solver_counts() {
    for profiles in [vec![], vec![peak_at(9, u32::MAX, u32::MAX); 3]] {
        let mut survey = with_profiles(three_replicas(), profiles);
        survey.nodes[1].capacity.extended.extend((0..30).map(|kind| (format!("example.com/{kind}"), 1)));
        survey.nodes[2].drained = true;
        assert_eq!(evacuate(&survey).unwrap().len(), 1);
    }
}
