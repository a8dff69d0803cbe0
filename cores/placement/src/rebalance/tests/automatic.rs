//! The schedule of automatic searches, and the plans that are worth their moves.

use codeco_protocol::units::BootTime;

use super::*;

const MINUTE: Micros = Micros::from_secs(60);

fn at(minute: u64) -> BootTime {
    BootTime(minute * MINUTE.0)
}

fn stable(nodes_by_service: &[&[usize]]) -> Survey {
    Survey { stable_for: Some(MINUTE + MINUTE), ..survey(nodes_by_service) }
}

/// Returns a plan of two moves that lowers the total cost from 12.
fn plan_down_to(after: f64) -> Plan {
    let terms = vec![crate::rebalance::Term { name: "load", before: 12.0, after }];
    Plan { steps: vec![step_to(&survey(&[&[0]]), 1); 2], terms }
}

/// Returns the minutes of an hour in which a search runs, if none gains. `change` is made at minute 30.
fn fruitless_searches(change: impl Fn(&mut Survey)) -> Vec<u64> {
    let mut survey = stable(&[&[0]]);
    let mut trigger = RebalanceTrigger::new(MINUTE, 600);
    let mut searches = Vec::new();
    for minute in 0..60 {
        if minute == 30 {
            change(&mut survey);
        }
        if trigger.check(at(minute), &survey).is_some() {
            trigger.evaluate(&plan_down_to(12.0), 4);
            searches.push(minute);
        }
    }
    searches
}

/// Returns the result of a check one hour after the first, with 40 moves per hour.
fn check_after_an_hour(survey: &Survey) -> Option<(Cause, usize)> {
    let mut trigger = RebalanceTrigger::new(MINUTE, 40);
    assert_eq!(trigger.check(at(0), survey), None, "the budget starts empty");
    trigger.check(at(60), survey)
}

#[test]
fn change_of_the_allowed_nodes_resets_the_back_off() {
    let searches = fruitless_searches(|survey| survey.services[0].nodes[2] = false);
    assert_eq!(searches, [1, 9, 25, 30, 38, 54]);
}

#[test]
fn crowded_node_is_searched_at_once_and_then_at_a_fixed_interval() {
    let searches = fruitless_searches(|survey| survey.nodes[0].free = size(1));
    assert_eq!(searches, [1, 9, 25, 30, 38, 46, 54]);
}

#[test]
fn search_waits_two_periods_after_a_node_loss_and_gets_a_quarter_of_the_hourly_moves() {
    let mut survey = stable(&[&[0]]);
    assert_eq!(check_after_an_hour(&survey), Some((Cause::Time, 10)));
    survey.stable_for = Some(Micros::from_secs(119));
    assert_eq!(check_after_an_hour(&survey), None);
}

#[test]
fn channel_is_urgent_only_if_the_delay_between_its_replicas_exceeds_the_limit() {
    let mut survey = stable(&[&[1], &[2]]);
    // Entry 5 is the delay from `n1` to `n2`.
    survey.delays[5] = Some(Micros::from_millis(30));
    for (limit_ms, cause) in [(29, Cause::Delay), (30, Cause::Time)] {
        let limit = Some(Micros::from_millis(limit_ms));
        survey.channels = vec![SurveyChannel { one: 0, other: 1, limit, assured: false }];
        assert_eq!(check_after_an_hour(&survey), Some((cause, 10)));
    }
}

#[test]
fn plan_is_carried_out_if_twice_in_a_row_each_move_gains_a_quarter_of_a_replicas_cost() {
    use RebalanceOutcome::{Move, NoGain, Unconfirmed};
    let mut trigger = RebalanceTrigger::new(MINUTE, 60);
    // Four replicas cost 3 each, so two moves must gain 1.5.
    let outcomes = [10.5, 10.75, 10.5, 6.0, 6.0].map(|after| trigger.evaluate(&plan_down_to(after), 4));
    assert_eq!(outcomes, [Unconfirmed, NoGain, Unconfirmed, Move, Unconfirmed]);
}
