//! The translation of a survey into the solver's problem. Expected values are worked out by hand.

use super::*;
use crate::rebalance::terms::Model;

/// Returns two replicas of `s0` on `n0`, and one of `s1` on `n2`.
pub(super) fn three_replicas() -> Survey {
    survey(&[&[0, 0], &[2]])
}

#[track_caller]
pub(super) fn assert_weights(model: &Model, found: &[u32], expected: &[f64]) {
    let found: Vec<f64> = found.iter().map(|weight| model.value((*weight).into())).collect();
    let are_close = found.iter().zip(expected).all(|(found, expected)| (found / expected - 1.0).abs() < 1e-3);
    assert!(are_close && found.len() == expected.len(), "found {found:?}, expected {expected:?}");
}

#[test]
fn weights_are_those_of_the_profile_divided_by_the_units_of_the_cluster() {
    let mut survey = three_replicas();
    survey.services[1].weights.apart = true;
    let model = Model::new(&survey, 2.0);
    let problem = &model.problem;
    // The units are 750 millicores of load, 18 W, a price of 60,000 and a third of a pair of siblings.
    let (millicore, mebibyte) = (1.0 / 750.0, 1_000.0 / 1_024.0 / 750.0);
    let loads: Vec<u32> = problem.resources.iter().map(|resource| resource.weight).collect();
    assert_weights(&model, &loads, &[millicore, mebibyte, 4.0 * millicore, 4.0 * mebibyte]);
    let node = &problem.nodes[0];
    let expected = [0.5 * 5.0 / 18.0, 0.5 * 0.001 / 18.0, 0.25 * 20.0 / 60_000.0];
    assert_weights(&model, &[node.idle, node.draw, node.price], &expected);
    assert_weights(&model, &[0, 1].map(|index| problem.services[index].sharing_cost), &[3.0, 30.0]);
    // A move costs twice a quarter of the five weights' sum, per replica.
    assert_weights(&model, &[problem.replica_weight], &[0.5 * 3.75 / 3.0]);
}

#[test]
fn safe_capacity_shrinks_by_foreign_pods_a_forecast_or_a_recent_failure() {
    let mut survey = three_replicas();
    let amounts = |survey: &Survey, node: usize| {
        let node = &Model::new(survey, 1.0).problem.nodes[node];
        [node.capacity[0], node.safe[0], node.safe[1], node.safe[2], node.safe[3]]
    };
    assert_eq!(amounts(&survey, 0), [10_000, 5_000, 5_120, 8_000, 8_192]);
    survey.nodes[0].forecast = Some(Peak { cpu: 0.5, memory: 0.125 });
    assert_eq!(amounts(&survey, 0), [10_000, 2_000, 5_120, 5_000, 8_192]);
    survey.nodes[1].free = size(7);
    assert_eq!(amounts(&survey, 1), [7_000, 2_000, 2_048, 5_000, 5_120]);
    survey.failed_nodes.insert(1);
    assert_eq!(amounts(&survey, 1), [7_000, 0, 0, 3_000, 3_072]);
}

#[test]
fn spread_limits_rise_to_what_already_runs() {
    let mut survey = survey(&[&[0, 0, 2], &[1]]);
    survey.nodes[0].zone = Some("a".into());
    survey.nodes[2].zone = Some("a".into());
    for service in &mut survey.services {
        (service.per_node, service.per_zone) = (Some(1), Some(2));
    }
    let problem = Model::new(&survey, 1.0).problem;
    let limits: Vec<_> =
        problem.services.iter().map(|service| (service.siblings_max, service.per_zone)).collect();
    assert_eq!(limits, [(1, Some(3)), (0, Some(2))]);
}

#[test]
fn nodes_share_a_zone_only_if_they_name_the_same() {
    for names in [[Some("a"), None, Some("a")], [Some("a"), Some("b"), None], [None, None, Some("a")]] {
        let mut survey = three_replicas();
        survey.nodes.iter_mut().zip(names).for_each(|(node, name)| node.zone = name.map(Into::into));
        let nodes = &Model::new(&survey, 1.0).problem.nodes;
        for (one, other) in [(0, 1), (0, 2), (1, 2)] {
            let is_shared = names[one].is_some() && names[one] == names[other];
            assert_eq!(nodes[one].zone == nodes[other].zone, is_shared, "{names:?}");
        }
    }
}

#[test]
fn only_an_assured_channel_has_a_hard_limit_which_allows_the_present_delay() {
    let mut survey = three_replicas();
    let limit = Some(Micros::from_millis(10));
    survey.channels = [true, false].map(|assured| SurveyChannel { one: 0, other: 1, limit, assured }).into();
    let model = Model::new(&survey, 1.0);
    let [assured, best_effort] = &model.problem.channels[..] else { panic!() };
    assert_eq!((assured.delay_max, best_effort.delay_max), (Some(20_000), None));
    // The unit is four pairs at a mean delay of 4/3 limits.
    let per_microsecond = 3.0 / 16.0 / 10_000.0;
    let (soft_limit, excess_weight) = assured.soft_limit.unwrap();
    assert_eq!(soft_limit, 10_000);
    assert_weights(&model, &[assured.weight, excess_weight], &[per_microsecond, 4.0 * per_microsecond]);
}

#[test]
fn delay_is_the_longer_direction_and_an_unknown_one_is_the_longest() {
    let mut survey = three_replicas();
    survey.channels = vec![SurveyChannel { one: 0, other: 1, limit: None, assured: false }];
    let mut delays_ms = |known: [u64; 9]| {
        survey.delays = known.map(|ms| (ms > 0).then_some(Micros::from_millis(ms))).into();
        Model::new(&survey, 1.0).problem.delays.iter().map(|micros| micros / 1_000).collect::<Vec<_>>()
    };
    assert_eq!(delays_ms([0, 3, 0, 5, 0, 0, 0, 7, 0]), [0, 5, 100, 5, 0, 7, 100, 7, 0]);
    assert_eq!(delays_ms([0, 3, 0, 0, 0, 200, 0, 7, 0]), [0, 3, 200, 3, 0, 200, 200, 200, 0]);
}

#[test]
fn large_amounts_are_counted_in_larger_units_and_rounded_to_the_safe_side() {
    let mut survey = three_replicas();
    for (name, requested, free) in [("disk", 2 * GIB + 2, 11), ("gpu", 2, 1)] {
        survey.running[0].resources.extended.insert(name.into(), requested);
        survey.nodes[0].capacity.extended.insert(name.into(), requested + free);
        survey.nodes[0].free.extended.insert(name.into(), free);
    }
    let problem = Model::new(&survey, 1.0).problem;
    // The disk is counted in units of three bytes.
    let disk_units = u32::try_from((2 * GIB + 2).div_ceil(3)).unwrap();
    assert_eq!(problem.replicas[0].demand[4..], [disk_units, 2]);
    assert_eq!(problem.nodes[0].capacity[4..], [disk_units + 3, 3]);
}

#[test]
fn load_only_breaks_ties_under_greenness_if_power_is_known() {
    for (knows_power, weight) in [(true, 0.002), (false, 0.5)] {
        let mut survey = three_replicas();
        survey.services.iter_mut().for_each(|service| service.weights = Profile::Greenness.into());
        if !knows_power {
            survey.nodes.iter_mut().for_each(|node| node.power = None);
        }
        let model = Model::new(&survey, 1.0);
        assert_weights(&model, &[model.problem.resources[0].weight], &[weight / 750.0]);
    }
}

#[test]
fn channel_counts_every_pair_of_replicas_at_the_delay_between_their_nodes() {
    let mut survey = survey(&[&[1, 1], &[2, 2]]);
    survey.delays[5] = Some(Micros::from_millis(50));
    survey.channels =
        vec![SurveyChannel { one: 0, other: 1, limit: Some(Micros::from_millis(10)), assured: true }];
    let model = Model::new(&survey, 1.0);
    assert_eq!(model.problem.channels[0].delay_max, Some(50_000));
    // The unit is four pairs at a mean delay of two limits.
    assert_weights(&model, &[model.problem.channels[0].weight], &[1.0 / 8.0 / 10_000.0]);
}

#[test]
fn placeholder_node_has_no_headroom_cost_zone_or_delay() {
    let mut survey = three_replicas();
    survey.nodes[0].zone = Some("a".into());
    survey.delays[5] = Some(Micros::from_millis(50));
    survey.channels = vec![SurveyChannel { one: 0, other: 1, limit: None, assured: false }];
    let replica = ReplicaId { index: 1, ..survey.running[2].replica.clone() };
    survey.waiting.push(UnplacedReplica { replica, service: 1, resources: size(5) });
    let problem = Model::new(&survey.with_placeholder_nodes(), 1.0).problem;
    let placeholder = &problem.nodes[3];
    assert_eq!(placeholder.capacity, problem.replicas[3].demand);
    assert_eq!([placeholder.idle, placeholder.draw, placeholder.price], [0; 3]);
    assert_ne!(placeholder.zone, problem.nodes[0].zone);
    assert_eq!(problem.delays[4..8], [20_000, 0, 50_000, 0], "the delays from `n1`");
}

#[test]
fn gains_of_the_steps_are_net_of_the_cost_of_moving_and_add_up_to_that_of_the_plan() {
    let survey = survey(&[&[0, 0, 0]]);
    let model = Model::new(&survey, 1.0);
    let moves = solver::moves(&model.problem, &model.before, &[0, 1, 2], 2);
    let plan = plan_of(&survey, &model, moves).unwrap();
    let term = |name| plan.terms.iter().find(|term| term.name == name).unwrap();
    assert!((term("moves").after - 2.0 * 0.25 * 3.75 / 3.0).abs() < 1e-3, "{plan:?}");
    assert!((term("cost").before - 0.25).abs() < 1e-3, "{plan:?}");
    let (before, after) = plan.totals();
    let gains: f64 = plan.steps.iter().filter_map(|step| step.gain).sum();
    assert!((before - after - gains).abs() < 1e-9, "{plan:?}");
}
