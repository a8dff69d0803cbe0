//! Tests of rebalancing plans. A *survey* is the snapshot of a cluster that is planned for, and
//! `planned(&survey, 10)` allows at most ten moves.

mod automatic;
mod learned_usage;
mod problem;

use codeco_protocol::ids::{AppUid, MemberId, ServiceName};
use codeco_protocol::messages::Profile;
use codeco_protocol::token::{Attempt, Epoch, MandateId, Term};
use codeco_protocol::units::{Bytes, MilliCpu};

use super::*;
use crate::ranking::delay::Delay;
use crate::ranking::score::tests::site;
use crate::ranking::score::{Partner, Site, rank_nodes};
use crate::ranking::score_scale::ClusterTotals;

const GIB: u64 = 1 << 30;

fn size(cores: u64) -> Resources {
    Resources::new(MilliCpu(cores * 1_000), Bytes(cores * GIB))
}

/// Returns a node of ten cores, of which `used` are in use.
fn node(id: u64, used: u64) -> SurveyNode {
    SurveyNode {
        id: MemberId(id.into()),
        name: NodeName::new(format!("n{id}")).unwrap(),
        capacity: size(10),
        free: size(10 - used),
        power: Some((MilliWatts(5_000), MilliWatts(15_000))),
        price: Some(20),
        zone: None,
        drained: false,
        forecast: None,
    }
}

/// Returns a survey of three nodes. Each slice is a service, and lists the nodes of its one-core replicas:
/// `&[&[0, 0], &[2]]` has two replicas of `s0` on `n0`, and one of `s1` on `n2`.
pub(super) fn survey(nodes_by_service: &[&[usize]]) -> Survey {
    let used = |at: usize| {
        nodes_by_service.iter().flat_map(|of| of.iter()).filter(|place| **place == at).count() as u64
    };
    let mut survey =
        Survey { nodes: (0..).zip(0..3).map(|(id, at)| node(id, used(at))).collect(), ..Survey::default() };
    for (service_index, at) in nodes_by_service.iter().enumerate() {
        survey.services.push(SurveyService {
            app: ("default".parse().unwrap(), "a".parse().unwrap()),
            weights: Profile::Balanced.into(),
            nodes: vec![true; 3],
            per_node: None,
            per_zone: None,
        });
        for (index, at) in (0..).zip(*at) {
            let service = ServiceName::new(format!("s{service_index}")).unwrap();
            let token = Token {
                epoch: Epoch { number: 1, owner: MemberId(9) },
                mandate: MandateId(1),
                term: Term::default(),
                attempt: Attempt(0),
            };
            survey.running.push(SurveyReplica {
                replica: ReplicaId { app: AppUid(1), service, index },
                token,
                service: service_index,
                node: *at,
                resources: size(1),
                may_move: true,
            });
        }
    }
    // In this 3 × 3 matrix every fourth entry is on the diagonal.
    survey.delays = (0..9).map(|at| Some(Micros::from_millis(if at % 4 == 0 { 0 } else { 20 }))).collect();
    survey
}

/// Returns the plan after a fixed number of search slices.
pub(super) fn planned(survey: &Survey, moves_max: usize) -> Plan {
    let mut polls = 0.0;
    let progress = || {
        polls += 1.0;
        polls / 15.0
    };
    plan(survey, moves_max, 1, progress).unwrap()
}

/// Returns a move of the survey's first replica.
fn step_to(survey: &Survey, node: usize) -> Step {
    let running = &survey.running[0];
    let [from, to] = [running.node, node].map(|at| (survey.nodes[at].id, survey.nodes[at].name.clone()));
    Step { replica: running.replica.clone(), token: running.token, from, to, gain: None }
}

/// Returns the node of each replica after the plan's moves.
fn nodes_after(survey: &Survey, plan: &Plan) -> Vec<usize> {
    let mut places: Vec<usize> = survey.running.iter().map(|running| running.node).collect();
    for step in &plan.steps {
        let index = survey.running.iter().position(|running| running.replica == step.replica).unwrap();
        assert_eq!(survey.nodes[places[index]].id, step.from.0);
        places[index] = survey.nodes.iter().position(|place| place.id == step.to.0).unwrap();
    }
    places
}

#[test]
fn copies_of_a_service_that_are_together_are_spread_and_the_terms_add_up() {
    let survey = survey(&[&[0, 0, 0]]);
    let plan = planned(&survey, 10);
    let mut places = nodes_after(&survey, &plan);
    places.sort_unstable();
    assert_eq!(places, [0, 1, 2]);
    let (before, after) = plan.totals();
    let gains: f64 = plan.steps.iter().filter_map(|step| step.gain).sum();
    assert!((before - after - gains).abs() < 1e-9, "{before} {after} {gains}");
    assert!(gains > 0.0);
    let spread = plan.terms.iter().find(|term| term.name == "spread").unwrap();
    assert!(spread.before > 0.0 && spread.after == 0.0, "{spread:?}");
    assert_eq!(planned(&survey, 10), plan, "planning is deterministic");
    assert_eq!(planned(&survey, 1).steps.len(), 1);
}

#[test]
fn plan_is_good_even_if_time_runs_out_at_once() {
    for seed in 0..2 {
        let survey = survey(&[&[0, 0, 0]]);
        let mut polls = 0;
        let plan = plan(&survey, 10, seed, || {
            polls += 1;
            if polls < 3 { 0.0 } else { 1.0 }
        });
        let mut places = nodes_after(&survey, &plan.unwrap());
        places.sort_unstable();
        assert_eq!(places, [0, 1, 2], "seed {seed}");
    }
}

#[test]
fn immovable_and_well_placed_replicas_stay() {
    let mut survey = self::survey(&[&[0, 0, 0]]);
    for running in &mut survey.running[..2] {
        running.may_move = false;
    }
    let plan = planned(&survey, 10);
    assert_eq!(nodes_after(&survey, &plan)[..2], [0, 0]);
    assert_eq!(plan.steps.len(), 1);
    assert_eq!(planned(&self::survey(&[&[0, 1, 2]]), 10).steps, []);
}

#[test]
fn services_that_talk_to_each_other_come_together() {
    let mut survey = self::survey(&[&[0], &[1]]);
    survey.services.iter_mut().for_each(|service| service.weights = Profile::Latency.into());
    survey.channels.push(SurveyChannel {
        one: 0,
        other: 1,
        limit: Some(Micros::from_millis(10)),
        assured: false,
    });
    let plan = planned(&survey, 10);
    let places = nodes_after(&survey, &plan);
    assert_eq!(places[0], places[1], "{plan:?}");
}

#[test]
fn evacuation_moves_other_replicas_to_make_room() {
    let mut survey = survey(&[&[0], &[1], &[1], &[2]]);
    survey.nodes[0].drained = true;
    survey.services.iter_mut().for_each(|service| service.nodes[0] = false);
    for (running, cores) in survey.running.iter_mut().zip([6, 4, 2, 5]) {
        running.resources = size(cores);
    }
    for (node, used) in survey.nodes.iter_mut().zip([6, 6, 5]) {
        node.free = size(10 - used);
    }
    // The six cores of `s0` fit on `n1` only once `s2` has left for `n2`.
    let steps = evacuate(&survey).unwrap();
    let moves: Vec<_> =
        steps.iter().map(|step| (step.replica.service.to_string(), step.to.1.to_string())).collect();
    assert_eq!(moves, [("s2".into(), "n2".into()), ("s0".into(), "n1".into())]);
    let leaves = |steps: &[Step]| steps.iter().any(|step| step.from.0 == survey.nodes[0].id);
    assert!(!leaves(&planned(&survey, 10).steps), "rebalancing moves nothing off a drained node");
    // A `fence` replica cannot move without downtime, so it gets no step. The move that makes room for it
    // remains.
    let mut fenced = survey.clone();
    fenced.running[0].may_move = false;
    assert_eq!(evacuate(&fenced).unwrap(), steps[..1]);
}

#[test]
fn replicas_move_for_a_waiting_one_only_if_that_helps() {
    let mut survey = survey(&[&[1], &[1], &[2], &[]]);
    for (running, cores) in survey.running.iter_mut().zip([4, 3, 6]) {
        running.resources = size(cores);
    }
    for (node, used) in survey.nodes.iter_mut().zip([10, 7, 6]) {
        node.free = size(10 - used);
    }
    let replica = ReplicaId { app: AppUid(1), service: ServiceName::new("s3").unwrap(), index: 0 };
    survey.waiting.push(UnplacedReplica { replica, service: 3, resources: size(5) });
    let moves = |survey: &Survey| -> Vec<_> {
        let describe =
            |step: Step| (step.replica.service.to_string(), step.from.1.to_string(), step.to.1.to_string());
        evacuate(survey).unwrap().into_iter().map(describe).collect()
    };
    // The five waiting cores fit on `n1` once `s1` has left it.
    assert_eq!(moves(&survey), [("s1".into(), "n1".into(), "n2".into())]);
    survey.waiting[0].resources = size(9);
    assert_eq!(moves(&survey), []);
    survey.waiting[0].resources = size(5);
    // The node where room could be made is too far from the replica's channel partner.
    let mut far = survey.clone();
    far.channels.push(SurveyChannel {
        one: 2,
        other: 3,
        limit: Some(Micros::from_millis(10)),
        assured: true,
    });
    assert_eq!(moves(&far), []);
    // The node would hold two copies: waiting replicas must still respect the per-node limit.
    survey.services[3].per_node = Some(1);
    let copy = ReplicaId { index: 1, ..survey.waiting[0].replica.clone() };
    survey.running.push(SurveyReplica {
        replica: copy,
        service: 3,
        resources: size(1),
        ..survey.running[0].clone()
    });
    survey.nodes[1].free = size(2);
    let other = ReplicaId { index: 2, ..survey.waiting[0].replica.clone() };
    survey.waiting.push(UnplacedReplica { replica: other, ..survey.waiting[0].clone() });
    assert_eq!(moves(&survey), []);
}

#[test]
fn no_replica_moves_to_a_disallowed_node_that_still_has_a_copy() {
    let mut survey = survey(&[&[0, 1, 1, 1]]);
    survey.services[0].nodes = vec![false, true, false];
    assert_eq!(planned(&survey, 10).steps, []);
    survey.services[0].nodes[2] = true;
    let steps = planned(&survey, 10).steps;
    assert!(!steps.is_empty() && steps.iter().all(|step| step.to.0 == survey.nodes[2].id), "{steps:?}");
}

#[test]
fn huge_extended_resource_does_not_block_rebalancing() {
    let mut survey = survey(&[&[0, 0], &[2, 2]]);
    let disk = |gib: u64| ("example.com/disk".to_owned(), gib * GIB);
    survey.running[2..].iter_mut().for_each(|running| running.resources.extended.extend([disk(3)]));
    survey.nodes[2].capacity.extended.extend([disk(1_000)]);
    survey.nodes[2].free.extended.extend([disk(994)]);
    let steps = planned(&survey, 10).steps;
    assert!(!steps.is_empty() && steps.iter().all(|step| step.from.0 == survey.nodes[0].id), "{steps:?}");
}

#[test]
fn no_search_runs_if_no_replica_may_move() {
    let mut survey = survey(&[&[0, 0, 0]]);
    survey.running.iter_mut().for_each(|running| running.may_move = false);
    let plan = plan(&survey, 10, 1, || panic!("it searches")).unwrap();
    assert_eq!(plan.steps, []);
}

/// Scoring nodes for one replica must agree with the objective for the whole cluster.
#[test]
fn node_score_differences_equal_objective_differences() {
    let existing: [&[usize]; 2] = [&[0, 0, 0, 0, 0, 1, 1, 1], &[2]];
    // Returns the survey with one more replica of service 1, on the node `at`.
    let with_new_replica_on = |at: usize| {
        let mut survey = survey(&[existing[0], &[existing[1], &[at]].concat()]);
        survey.channels.push(SurveyChannel {
            one: 0,
            other: 1,
            limit: Some(Micros::from_millis(15)),
            assured: false,
        });
        (survey.nodes[1].price, survey.nodes[2].price) = (Some(50), Some(80));
        survey
    };
    let term_value =
        |name: &str, terms: &[super::Term]| terms.iter().find(|term| term.name == name).unwrap().before;
    // With no moves (0) and no time left (1.0), a plan only reports the current terms.
    let terms = [0, 1, 2].map(|at| plan(&with_new_replica_on(at), 0, 1, || 1.0).unwrap().terms);
    let sites: Vec<Site> = (0..3)
        .map(|at| {
            let survey = with_new_replica_on(at);
            let partners = existing[0].iter().map(|other| Partner {
                delay: survey.delays[at * 3 + other].map(|one_way| Delay { one_way, estimated: false }),
                limit: survey.channels[0].limit,
                assured: false,
                channel: "".into(),
                other: "".into(),
            });
            let place = &survey.nodes[at];
            Site {
                carbon: None,
                capacity: place.capacity.clone(),
                free: place.free.plus(&size(1)),
                copies: u32::from(at == 2),
                partners: partners.collect(),
                cost: place.price,
                ..site(&at.to_string(), 0)
            }
        })
        .collect();
    let scale = ClusterTotals::from(&with_new_replica_on(0)).score_scale();
    let ranking = rank_nodes(&sites, &size(1), &[], Profile::Balanced, &scale);
    let mut differences = 0;
    for name in ["load", "spread", "channel delay", "cost"] {
        let part = |at: usize| {
            let candidate =
                ranking.candidates.iter().find(|candidate| candidate.name == at.to_string()).unwrap();
            candidate.parts.iter().find(|part| part.name == name).unwrap().contribution
        };
        for (one, other) in [(0, 1), (1, 2)] {
            // Scores are per average replica, and the cluster has ten.
            let objective = (term_value(name, &terms[one]) - term_value(name, &terms[other])) * 10.0;
            assert!(
                (part(one) - part(other) - objective).abs() < 1e-4,
                "{name}: {} {} {objective}",
                part(one),
                part(other)
            );
            differences += usize::from(objective.abs() > 0.01);
        }
    }
    assert!(differences > 4, "{differences}");
}

#[test]
fn forecast_moves_replicas_only_if_harmless_without_it() {
    let mut survey = survey(&[&[0], &[1]]);
    assert_eq!(planned(&survey, 10).steps, []);
    survey.nodes[0].forecast = Some(Peak { cpu: 0.95, memory: 0.1 });
    survey.nodes[1].forecast = Some(Peak { cpu: 0.2, memory: 0.1 });
    let steps = planned(&survey, 10).steps;
    assert!(steps.iter().any(|step| step.from.0 == survey.nodes[0].id), "{steps:?}");
    // The two replicas share a channel and a node.
    survey.running[1].node = 0;
    survey.running[1].may_move = false;
    survey.nodes[0].free = size(8);
    survey.nodes[1].free = size(10);
    survey.channels.push(SurveyChannel {
        one: 0,
        other: 1,
        limit: Some(Micros::from_millis(10)),
        assured: false,
    });
    assert_eq!(planned(&survey, 10).steps, [], "forecasts may be wrong");
}

#[test]
fn plan_of_few_moves_empties_a_node_rather_than_half_of_a_costlier_one() {
    let mut survey = survey(&[&[0], &[0], &[0], &[0], &[1], &[1], &[2]]);
    survey.services.iter_mut().for_each(|service| service.weights = Profile::Greenness.into());
    survey.running[6].may_move = false;
    for (node, (idle, full)) in survey.nodes.iter_mut().zip([(90, 190), (60, 70), (5, 15)]) {
        node.power = Some((MilliWatts(idle * 1_000), MilliWatts(full * 1_000)));
    }
    let sources: Vec<_> = planned(&survey, 2).steps.iter().map(|step| step.from.1.to_string()).collect();
    assert_eq!(sources, ["n1", "n1"]);
}

#[test]
fn lowest_cost_of_crowded_replicas_is_the_current_cost_of_spread_ones() {
    let costs = |nodes: &[usize]| current_and_lowest_cost(&survey(&[nodes]), 1, || 1.0).unwrap();
    let (crowded, lowest) = costs(&[0, 0, 0]);
    assert!(lowest < crowded, "lowest {lowest}, crowded {crowded}");
    assert_eq!(costs(&[0, 1, 2]), (lowest, lowest));
}

#[test]
fn node_above_the_safe_share_in_cpu_memory_or_forecast_alone_triggers_a_search_for_load() {
    let cause_with = |node| {
        let mut survey = Survey { stable_for: Some(Micros::from_secs(600)), ..survey(&[&[0]]) };
        survey.nodes[0] = node;
        let mut trigger = trigger::RebalanceTrigger::new(Micros::from_secs(60), 60);
        // The move budget starts to fill at the first check.
        let start = codeco_protocol::units::BootTime(0);
        trigger.check(start, &survey);
        trigger.check(start + Micros::from_secs(120), &survey).unwrap().0
    };
    let with_free = |cpu, memory| SurveyNode { free: Resources::new(cpu, memory), ..node(0, 1) };
    let with_forecast = |cpu, memory| SurveyNode { forecast: Some(Peak { cpu, memory }), ..node(0, 1) };
    for (node, cause) in [
        (with_free(MilliCpu(3_000), Bytes(3 * GIB)), trigger::Cause::Time),
        (with_free(MilliCpu(1_000), Bytes(3 * GIB)), trigger::Cause::Load),
        (with_free(MilliCpu(3_000), Bytes(GIB)), trigger::Cause::Load),
        (with_forecast(0.8, 0.8), trigger::Cause::Time),
        (with_forecast(0.9, 0.1), trigger::Cause::Load),
        (with_forecast(0.1, 0.9), trigger::Cause::Load),
    ] {
        assert_eq!(cause_with(node.clone()), cause, "{node:?}");
    }
}

#[test]
fn no_search_runs_for_a_single_node_or_for_replicas_that_a_drain_moves() {
    let mut drained = survey(&[&[0, 0, 0]]);
    drained.nodes[0].drained = true;
    let mut single = survey(&[&[0, 0, 0]]);
    single.nodes.truncate(1);
    single.services[0].nodes.truncate(1);
    for survey in [drained, single] {
        assert_eq!(plan(&survey, 10, 1, || panic!("it searches")).unwrap().steps, []);
    }
}

#[test]
fn evacuation_uses_only_the_nodes_that_a_service_allows() {
    for allowed in [1, 2] {
        let mut survey = survey(&[&[0]]);
        survey.nodes[0].drained = true;
        survey.services[0].nodes = (0..3).map(|node| node == allowed).collect();
        assert_eq!(evacuate(&survey).unwrap(), [step_to(&survey, allowed)]);
    }
}
