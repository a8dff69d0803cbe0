//! Lead election: the lead is killed, left in a minority, or loses its disk. The cluster keeps working as
//! long as a majority of its voters remains.
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use codeco_protocol::api::{ClusterView, EventView};
use codeco_tests::{
    FENCED, Fleet, FleetJournals, FleetShape, Lease, TestError, Watch, app, never, until, workloads,
};
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] = &[
    story!(killed_lead_is_replaced_without_disturbing_other_nodes, members: 4).on_every_change(),
    story!(minority_elects_no_lead_and_runs_no_fenced_replicas, members: 4),
    story!(cold_boot_starts_autonomous_replicas_at_once_and_fenced_ones_with_a_majority, members: 4),
    story!(lead_and_voters_that_lose_their_journals_are_replaced_one_at_a_time, members: 4),
    story!(operator_replaces_a_lost_majority_with_one_voter, members: 4),
    story!(replaced_voter_returns_as_an_ordinary_node, members: 3),
];

/// Starts one cluster and waits until it has three voters.
fn fleet(nodes: u32, lease: Lease) -> Fleet {
    let fleet = Fleet::start(FleetShape { clusters: 1, nodes, lease }).unwrap();
    wait_for_voters(&fleet, 3, &[]);
    fleet
}

/// Applies an application with `fenced` replicas of policy `fence` and `free` autonomous ones.
fn apply(fleet: &Fleet, name: &str, fenced: u32, free: u32) {
    let file = fleet.write_manifest(name, &app(name, fenced, free)).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
}

fn cluster(fleet: &Fleet) -> Result<ClusterView, String> {
    let clusters: Vec<ClusterView> = fleet.get("clusters").map_err(|e| e.to_string())?;
    clusters.into_iter().next().ok_or_else(|| "no cluster is known".to_owned())
}

/// Waits until there are `count` responsive voters, none with an incarnation in `excluded`. Returns their
/// incarnations by node.
fn wait_for_voters(fleet: &Fleet, count: usize, excluded: &[&str]) -> BTreeMap<String, String> {
    let poll = |fleet: &Fleet| {
        let cluster = cluster(fleet)?;
        let Some(electorate) = &cluster.electorate else { return Err(format!("{cluster:?}")) };
        let voters: BTreeMap<String, String> = electorate
            .voters
            .iter()
            .filter(|voter| voter.answers)
            .map(|voter| (voter.node.clone(), voter.incarnation.to_string()))
            .collect();
        let is_complete = voters.len() == count && electorate.voters.len() == count;
        let has_excluded = voters.values().any(|incarnation| excluded.contains(&incarnation.as_str()));
        if is_complete && !has_excluded { Ok(voters) } else { Err(format!("{electorate:?}")) }
    };
    fleet.until(&format!("{count} voters"), poll).unwrap()
}

/// Waits for a lead whose term is above `term`; returns its name and term. With 0, any lead will do.
fn lead_above(fleet: &Fleet, term: u64) -> (String, u64) {
    fleet
        .until("a leader of a later term", |fleet| {
            let cluster = cluster(fleet)?;
            match &cluster.lead {
                Some(lead) if cluster.term > term && cluster.nodes_ready > 0 => {
                    Ok((lead.to_string(), cluster.term))
                }
                _ => Err(format!("{cluster:?}")),
            }
        })
        .unwrap()
}

fn agent_index(fleet: &Fleet, name: &str) -> usize {
    fleet.local.agents().iter().position(|agent| agent.name == name).unwrap()
}

/// Process id of each replica, by replica name and node.
fn pids(fleet: &Fleet) -> BTreeMap<(String, String), u32> {
    let replicas = fleet.running().unwrap().into_iter();
    replicas
        .filter_map(|r| Some(((format!("{}/{}-{}", r.app, r.service, r.index), r.node?.to_string()), r.pid?)))
        .collect()
}

/// Waits until the member has recorded an event with this reason.
fn wait_for_event(fleet: &Fleet, member: &str, reason: &str) -> Result<(), TestError> {
    fleet.until(&format!("{reason} of {member}"), |fleet| {
        let events: Vec<EventView> = fleet.get("events").map_err(|e| e.to_string())?;
        let is_recorded = events.iter().any(|e| e.member.ends_with(member) && e.reason == reason);
        if is_recorded { Ok(()) } else { Err(format!("{} other events", events.len())) }
    })
}

fn killed_lead_is_replaced_without_disturbing_other_nodes() {
    // Long leases, because the next lead must renew the other nodes' leases before they expire.
    let mut fleet = fleet(4, Lease::Long);
    apply(&fleet, "alpha", 3, 3);
    fleet.settle(&[("alpha".to_owned(), 6)]).unwrap();
    let (lead, term) = lead_above(&fleet, 0);
    // The watch scans the process table for fenced replicas that run twice.
    let watch = Watch::start(fleet.state());
    let before = pids(&fleet);

    let lead_index = agent_index(&fleet, &lead);
    fleet.local.kill_agent(lead_index);
    let (successor, successor_term) = lead_above(&fleet, term);
    assert_ne!(successor, lead, "the killed lead is replaced");
    apply(&fleet, "beta", 2, 2);
    fleet
        .until("the new application is placed, and the old leader's replicas have moved", |fleet| {
            let apps = fleet.apps().map_err(|e| e.to_string())?;
            let ready: Vec<_> = apps.iter().map(|a| (a.name.to_string(), a.replicas_ready)).collect();
            let all_ready = apps.len() == 2 && apps.iter().all(|a| a.replicas_ready >= a.replicas_wanted);
            if all_ready { Ok(()) } else { Err(format!("{ready:?}")) }
        })
        .unwrap();
    let after = pids(&fleet);
    let kept: BTreeMap<_, _> = before.iter().filter(|((_, node), _)| *node != lead).collect();
    assert!(!kept.is_empty(), "{before:?}");
    for (place, pid) in kept {
        assert_eq!(after.get(place), Some(pid), "{place:?} was disturbed");
    }

    fleet.local.start_agent(lead_index).unwrap();
    fleet.local.wait_agent(lead_index).unwrap();
    fleet.settle(&[("alpha".to_owned(), 6), ("beta".to_owned(), 4)]).unwrap();
    let (current_lead, term) = lead_above(&fleet, 0);
    assert_eq!(
        (current_lead, term),
        (successor, successor_term),
        "the old leader's return causes no election"
    );
    let watched = watch.end();
    assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
    never("two copies of what may run once", &watched.doubles);
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}

fn minority_elects_no_lead_and_runs_no_fenced_replicas() {
    let mut fleet = fleet(3, Lease::Short);
    apply(&fleet, "alpha", 3, 3);
    fleet.settle(&[("alpha".to_owned(), 6)]).unwrap();
    let (lead, _) = lead_above(&fleet, 0);
    let watch = Watch::start(fleet.state());
    let rest: Vec<String> =
        fleet.local.agents().iter().map(|agent| agent.name.clone()).filter(|name| *name != lead).collect();
    let (dead, survivor) = (rest[0].clone(), rest[1].clone());

    for name in [&lead, &dead] {
        let index = agent_index(&fleet, name);
        fleet.local.kill_agent(index);
    }
    let term = cluster(&fleet).unwrap().term;
    wait_for_event(&fleet, &survivor, "LeaseEnded").unwrap();
    assert_eq!(cluster(&fleet).unwrap().term, term, "one of three voters begins no term");
    let fenced = |fleet: &Fleet| {
        let journals = FleetJournals::read(fleet.state()).unwrap();
        let on_survivor = workloads(|guard_id| {
            journals.node_of(guard_id).is_some_and(|(node, _)| node.ends_with(&survivor))
        });
        on_survivor.into_iter().filter(|process| process.replica.contains(FENCED)).count()
    };
    until("what needs a lease has stopped", || match fenced(&fleet) {
        0 => Ok(()),
        count => Err(format!("{count} still run")),
    })
    .unwrap();

    until("the stopped copies say why, and count no restart", || {
        let mut rows = fleet.replicas().map_err(|e| e.to_string())?;
        rows.retain(|row| {
            row.service.as_str() == FENCED && row.node.as_ref().is_some_and(|it| it.as_str() == survivor)
        });
        let is_told =
            rows.iter().all(|row| row.restarts == 0 && row.message.contains("lease was not renewed"));
        if is_told { Ok(()) } else { Err(format!("{rows:?}")) }
    })
    .unwrap();

    // With a second voter back, there is a majority again.
    let index = agent_index(&fleet, &dead);
    fleet.local.start_agent(index).unwrap();
    let (_, later_term) = lead_above(&fleet, term);
    assert!(later_term > term);
    fleet
        .until("all replicas are ready on the majority", |fleet| {
            let apps = fleet.apps().map_err(|e| e.to_string())?;
            let ready = apps.iter().all(|a| a.replicas_ready >= a.replicas_wanted);
            if ready { Ok(()) } else { Err(format!("{apps:?}")) }
        })
        .unwrap();
    never("two copies of what may run once", &watch.end().doubles);
}

fn cold_boot_starts_autonomous_replicas_at_once_and_fenced_ones_with_a_majority() {
    let mut fleet = fleet(3, Lease::Short);
    let manifest =
        app("alpha", 3, 3).replace("partitionPolicy: fence", "partitionPolicy: fence, coldStart: alone");
    fleet.codeco(&["apply", "-f", &fleet.write_manifest("alpha", &manifest).unwrap()]).unwrap();
    fleet.settle(&[("alpha".to_owned(), 6)]).unwrap();
    let journals = FleetJournals::read(fleet.state()).unwrap();
    // The replicas that a node holds: the fenced ones for `true`, the autonomous ones for `false`.
    let held = |node: &str, fenced: bool| -> BTreeSet<String> {
        let (_, ledger) = journals.ledgers.iter().find(|(name, _)| name.ends_with(node)).unwrap();
        ledger.held.keys().filter(|replica| replica.contains(FENCED) == fenced).cloned().collect()
    };
    // Start with a node that holds both fenced and autonomous replicas, if there is one.
    let mut names: Vec<String> = fleet.local.agents().iter().map(|agent| agent.name.clone()).collect();
    names.sort_by_key(|name| {
        std::cmp::Reverse(held(name, true).len().min(1) + held(name, false).len().min(1))
    });
    let (first, second) = (names[0].clone(), names[1].clone());
    assert!(!held(&first, false).is_empty(), "{:?}", journals.ledgers);
    // Kill the hub, the agents and the guards, as in a power cut.
    fleet.local.kill_hub();
    for index in 0..fleet.local.agents().len() {
        fleet.local.kill_agent(index);
    }
    fleet.kill_guards().unwrap();
    let running = |node: &str| -> BTreeSet<String> {
        let journals = FleetJournals::read(fleet.state()).unwrap();
        let on_node =
            workloads(|guard_id| journals.node_of(guard_id).is_some_and(|(name, _)| name.ends_with(node)));
        on_node.into_iter().map(|process| process.replica).collect()
    };
    until("nothing runs", || match running(&first).len() + running(&second).len() {
        0 => Ok(()),
        count => Err(format!("{count} run")),
    })
    .unwrap();

    let watch = Watch::start(fleet.state());
    let (index, second_index) = (agent_index(&fleet, &first), agent_index(&fleet, &second));
    fleet.local.start_agent(index).unwrap();
    let wanted = held(&first, false);
    let found = until("autonomous copies run again, from the journal alone", || {
        let journals = FleetJournals::read(fleet.state()).map_err(|e| e.to_string())?;
        let on_node =
            workloads(|guard_id| journals.node_of(guard_id).is_some_and(|(name, _)| name.ends_with(&first)));
        let found: BTreeSet<String> = on_node.into_iter().map(|process| process.replica).collect();
        if wanted.is_subset(&found) { Ok(found) } else { Err(format!("{found:?} of {wanted:?}")) }
    })
    .unwrap();
    assert_eq!(found, wanted, "without a leader, nothing that needs a lease runs");

    fleet.local.start_agent(second_index).unwrap();
    until("with a majority fenced copies run too", || {
        for node in [&first, &second] {
            let journals = FleetJournals::read(fleet.state()).map_err(|e| e.to_string())?;
            let on_node = workloads(|guard_id| {
                journals.node_of(guard_id).is_some_and(|(name, _)| name.ends_with(node.as_str()))
            });
            let found: BTreeSet<String> = on_node.into_iter().map(|process| process.replica).collect();
            if !held(node, true).is_subset(&found) {
                return Err(format!("{node} runs {found:?}, not all of {:?}", held(node, true)));
            }
        }
        Ok(())
    })
    .map_err(|e| format!("{e}\n{}", fleet.logs()))
    .unwrap();
    assert!(!held(&first, true).is_empty() || !held(&second, true).is_empty(), "{:?}", journals.ledgers);

    fleet.local.start_hub().unwrap();
    let last = agent_index(&fleet, &names[2]);
    fleet.local.start_agent(last).unwrap();
    fleet.settle(&[("alpha".to_owned(), 6)]).unwrap();
    never("two copies of what may run once", &watch.end().doubles);
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}

fn lead_and_voters_that_lose_their_journals_are_replaced_one_at_a_time() {
    let mut fleet = fleet(3, Lease::Short);
    apply(&fleet, "alpha", 2, 2);
    fleet.settle(&[("alpha".to_owned(), 4)]).unwrap();
    let incarnations = wait_for_voters(&fleet, 3, &[]);
    let (lead, _) = lead_above(&fleet, 0);
    let watch = Watch::start(fleet.state());

    // A voter loses its journal and returns with a new incarnation.
    let voter = incarnations.keys().find(|name| **name != lead).unwrap().clone();
    let index = agent_index(&fleet, &voter);
    fleet.local.kill_agent(index);
    fs::remove_file(fleet.local.agents()[index].state.join("election.journal")).unwrap();
    fleet.local.start_agent(index).unwrap();
    let renewed = wait_for_voters(&fleet, 3, &[&incarnations[&voter]]);
    assert_ne!(renewed[&voter], incarnations[&voter]);
    assert_eq!(renewed[&lead], incarnations[&lead], "the others are left alone");

    // The lead, which may have changed meanwhile, loses its journal.
    let (lead, term) = lead_above(&fleet, 0);
    let index = agent_index(&fleet, &lead);
    fleet.local.kill_agent(index);
    fs::remove_file(fleet.local.agents()[index].state.join("election.journal")).unwrap();
    fleet.local.start_agent(index).unwrap();
    let (successor, later_term) = lead_above(&fleet, term);
    assert_ne!(successor, lead, "a voter without its journal does not lead");
    wait_for_voters(&fleet, 3, &[&incarnations[&voter], &renewed[&lead]]);
    apply(&fleet, "beta", 1, 1);
    fleet.settle(&[("alpha".to_owned(), 4), ("beta".to_owned(), 2)]).unwrap();
    assert!(later_term > term);
    never("two copies of what may run once", &watch.end().doubles);
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}

fn operator_replaces_a_lost_majority_with_one_voter() {
    let mut fleet = fleet(3, Lease::Short);
    apply(&fleet, "alpha", 1, 1);
    fleet.settle(&[("alpha".to_owned(), 2)]).unwrap();
    let (lead, _) = lead_above(&fleet, 0);
    let names: Vec<String> = fleet.local.agents().iter().map(|agent| agent.name.clone()).collect();
    let survivor = names.iter().find(|name| **name != lead).unwrap().clone();
    for name in names.iter().filter(|name| **name != survivor) {
        let index = agent_index(&fleet, name);
        fleet.local.kill_agent(index);
    }
    let term = cluster(&fleet).unwrap().term;
    wait_for_event(&fleet, &survivor, "LeaseEnded").unwrap();
    assert_eq!(cluster(&fleet).unwrap().term, term);
    let name = cluster(&fleet).unwrap().name.to_string();
    fleet.codeco(&["electorate", "replace", &name, "--with", &survivor]).unwrap();
    let (successor, _) = lead_above(&fleet, term);
    assert_eq!(successor, survivor);
    assert_eq!(wait_for_voters(&fleet, 1, &[]).len(), 1);
    wait_for_event(&fleet, "hub", "ElectorateReplaced").unwrap();
    fleet
        .until("all replicas are ready on the one node", |fleet| {
            let apps = fleet.apps().map_err(|e| e.to_string())?;
            let ready = apps.iter().all(|a| a.replicas_ready >= a.replicas_wanted);
            if ready { Ok(()) } else { Err(format!("{apps:?}")) }
        })
        .unwrap();
}

fn replaced_voter_returns_as_an_ordinary_node() {
    let mut fleet = Fleet::start(FleetShape { clusters: 1, nodes: 2, lease: Lease::Short }).unwrap();
    let (former, term) = lead_above(&fleet, 0);
    let former_index = agent_index(&fleet, &former);
    let survivor = fleet.local.agents()[1 - former_index].name.clone();
    let name = cluster(&fleet).unwrap().name.to_string();
    fleet.local.kill_agent(former_index);
    fleet.codeco(&["electorate", "replace", &name, "--with", &survivor]).unwrap();
    assert_eq!(lead_above(&fleet, term).0, survivor);

    // The former voter elects itself as it starts, with a term from its clock that exceeds the survivor's.
    fleet.local.start_agent(former_index).unwrap();
    wait_for_event(&fleet, &former, "Resigned").unwrap();
    fleet
        .until("the survivor leads both nodes", |fleet| {
            let cluster = cluster(fleet)?;
            let leads = cluster.lead.as_ref().is_some_and(|lead| lead.as_str() == survivor);
            if leads && cluster.nodes_ready == 2 { Ok(()) } else { Err(format!("{cluster:?}")) }
        })
        .unwrap();
    assert_eq!(wait_for_voters(&fleet, 1, &[]).into_keys().collect::<Vec<_>>(), [survivor]);
    apply(&fleet, "alpha", 2, 2);
    fleet.settle(&[("alpha".to_owned(), 4)]).unwrap();
}
