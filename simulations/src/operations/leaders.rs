//! The commands that operators, the rebalancer and the autoscaler give to a cluster's leader.

use std::collections::BTreeMap;
use std::mem::take;

use codeco_placement::election::elector::{ElectionRecord, Elector, ElectorInput, RecoveredJournal};
use codeco_placement::election::electorate::{Electorate, Voter};
use codeco_placement::lead::{Lead, Preemption, Transfer};
use codeco_placement::rebalance::evacuate;
use codeco_protocol::demands::Priority;
use codeco_protocol::ids::{MemberId, ReplicaId};

use crate::engine::invariant::Violation;
use crate::operations::{Effect, Environment, Shared};
use crate::oracles::StopCause;
use crate::ranges::Moment;

/// The number of copies in a random plan.
const PLANNED_MOVES: usize = 4;

/// Gives a plan of evacuation to a leader that asks for one. Returns `true` if it has accepted one.
pub(crate) fn plan_for_drained_nodes(world: &mut impl Environment, host: usize) -> Result<bool, Violation> {
    if !world.idle_lead(host).is_some_and(|lead| lead.needs_drain_plan(world.clock(host))) {
        return Ok(false);
    }
    let answer = world.command_lead(host, |lead, now, _| {
        let steps = evacuate(&lead.survey(now)).unwrap_or_else(|error| unreachable!("{error}"));
        let transfers = steps.into_iter().map(|it| Transfer {
            replica: it.replica,
            token: it.token,
            to: it.to.0,
            gain: None,
        });
        lead.evacuate(now, transfers.collect())
    })?;
    world.trace(format_args!("the leader on node {host} gets a plan for its drained nodes: {answer:?}"));
    Ok(answer == Some(Ok(())))
}

/// Gives a leader a random plan of moves or of preemptions, whose infeasible steps it must skip. Returns `true` if it has
/// accepted the plan.
pub(crate) fn plan_random_moves(world: &mut impl Environment) -> Result<bool, Violation> {
    let clusters = world.cluster_count();
    let cluster = world.rng().usize(..clusters);
    let Some((host, lead)) = world.lead_of(cluster) else { return Ok(false) };
    let survey = lead.survey(world.clock(host));
    let mut rng = world.rng().fork();
    let mut random_move = || {
        let copy = rng.choice(&survey.running)?;
        let to = rng.choice(&survey.nodes)?.id;
        Some(Transfer { replica: copy.replica.clone(), token: copy.token, to, gain: Some(0.0) })
    };
    let transfers: Vec<_> = (0..PLANNED_MOVES).filter_map(|_| random_move()).collect();
    world.trace(format_args!("the leader on node {host} gets a plan about {transfers:?}"));
    if rng.bool() {
        return Ok(world.command_lead(host, |lead, now, _| lead.transfer(now, transfers))? == Some(Ok(())));
    }
    let preemption = |Transfer { replica, token, .. }| Preemption {
        replica,
        token,
        in_favour_of: String::new(),
        class: Priority::Gold,
    };
    let preemptions: Vec<_> = transfers.into_iter().map(preemption).collect();
    for copy in &preemptions {
        world.shared().oracles.history.note_cause(&copy.replica, copy.token, StopCause::Preempted);
    }
    Ok(world.command_lead(host, |lead, now, out| lead.preempt(now, &preemptions, out))?.is_some())
}

/// Has the leader on `host` forget a node that it has waited out, which joins again when it returns. Returns that node if
/// the leader agrees.
pub(crate) fn forget_node(world: &mut impl Environment, host: usize) -> Result<Option<MemberId>, Violation> {
    let Some(member) = world.idle_lead(host).and_then(lost_member) else { return Ok(None) };
    let now = world.now();
    if let Some(gone) = world.host_of(member) {
        world.shared().oracles.history.note_gone(now, gone);
    }
    let answer = world.command_lead(host, |lead, now, out| lead.forget(now, member, false, out))?;
    world.trace(format_args!("{member:?} is forgotten: {answer:?}"));
    Ok(matches!(answer, Some(Ok(()))).then_some(member))
}

pub(crate) fn lost_member(lead: &Lead) -> Option<MemberId> {
    lead.members().find(|(_, member)| member.lost).map(|(member, _)| member)
}

/// Lets a cluster's leader continue alone, after `destroy` has taken each other node.
pub(crate) fn replace_voters<E: Environment>(
    world: &mut E,
    cluster: usize,
    destroy: impl Fn(&mut E, usize) -> Result<(), Violation>,
) -> Result<Effect, Violation> {
    let leader = world.hosts_of(cluster).find_map(|host| Some((host, world.idle_lead(host)?.term())));
    let Some((survivor, term)) = leader else { return Ok(Effect::Void) };
    let voters = world.elector(survivor).and_then(Elector::electorate).filter(|voters| voters.size() > 1);
    let Some(version) = voters.map(Electorate::version) else { return Ok(Effect::Void) };
    let now = world.now();
    for host in world.hosts_of(cluster).filter(|host| *host != survivor) {
        world.shared().oracles.history.note_gone(now, host);
        destroy(world, host)?;
    }
    world.shared().setup.impositions.insert(survivor, (version, term));
    world.tell_elector(survivor, ElectorInput::Impose { version, term })?;
    Ok(Effect::Given)
}

/// Returns `true` if a cluster's records and votes survive the loss of the disk of `spared`, given the journals of all
/// its nodes. `has_one_voter` is `true` for a cluster that is too small for three, and is not changing its voter.
pub(crate) fn can_spare<'a>(
    spared: MemberId,
    journals: impl Iterator<Item = (MemberId, &'a [ElectionRecord])>,
    has_one_voter: bool,
) -> bool {
    // A node counts as a voter if its own journal says so.
    let voters = journals.filter_map(|(member, records)| {
        let journal = RecoveredJournal::read(records).ok()?;
        let voter = Voter { member, incarnation: journal.incarnation? };
        Some((member, journal.electorate.filter(|voters| voters.contains(voter))?))
    });
    let voters: BTreeMap<MemberId, Electorate> = voters.collect();
    let Some(newest) = voters.values().max_by_key(|it| it.version()) else { return false };
    if voters.contains_key(&spared) {
        newest.size() >= 3 && voters.values().filter(|it| *it == newest).count() == newest.size()
    } else {
        // The node may be about to become the second voter, and two can spare neither.
        newest.size() >= 3 || (has_one_voter && newest.size() == 1)
    }
}

/// Repeats each replacement of voters that a crash has swallowed, as its operator would.
pub(crate) fn repeat_impositions(world: &mut impl Environment) -> Result<(), Violation> {
    for (survivor, (version, term)) in world.setup().impositions.clone() {
        let voters = world.elector(survivor).and_then(Elector::electorate);
        if world.is_elector_idle(survivor) && voters.is_some_and(|voters| voters.version() == version) {
            world.tell_elector(survivor, ElectorInput::Impose { version, term })?;
        }
    }
    Ok(())
}

/// Gives the leaders their orders to scale.
pub(crate) fn scale_ranges(world: &mut impl Environment) -> Result<(), Violation> {
    let is_eventful = world.are_faults_active();
    for cluster in 0..world.cluster_count() {
        let Some(mut ranges) = world.shared().setup.ranges.take() else { break };
        let orders =
            world.lead_of(cluster).map(|(host, lead)| (host, ranges.draw_orders(cluster, lead, is_eventful)));
        world.shared().setup.ranges = Some(ranges);
        let Some((host, orders)) = orders else { continue };
        for order in orders {
            if world.idle_lead(host).is_none() {
                break;
            }
            world.shared().setup.ranges.iter_mut().for_each(|ranges| ranges.expect(&order));
            let Some(answer) = world.command_lead(host, |lead, now, out| order.give(lead, now, out))? else {
                continue;
            };
            world.trace(format_args!("cluster {cluster} gets {order:?}: {:?}", answer.scaled));
            let Shared { setup, drawn, .. } = world.shared();
            if let Some(ranges) = &mut setup.ranges {
                ranges.check_answer(cluster, &order, answer, is_eventful, drawn)?;
            }
        }
    }
    Ok(())
}

/// Checks the ranges of a leader that has just taken a step. Returns the replicas that it has parked.
pub(crate) fn check_ranges(
    world: &mut impl Environment,
    host: usize,
    is_cut_off: bool,
) -> Result<Vec<ReplicaId>, Violation> {
    let Some(mut ranges) = world.shared().setup.ranges.take() else { return Ok(Vec::new()) };
    let (mut oracles, mut drawn) = (take(&mut world.shared().oracles), take(&mut world.shared().drawn));
    let moment = Moment { now: world.now(), cluster: world.cluster_of(host), is_cut_off, oracles: &oracles };
    let parked = ranges.check_lead(&moment, world.elector(host).and_then(Elector::elected_lead), &mut drawn);
    parked.iter().flatten().for_each(|replica| oracles.budget.note_not_missed(replica));
    let shared = world.shared();
    (shared.setup.ranges, shared.oracles, shared.drawn) = (Some(ranges), oracles, drawn);
    parked
}
