//! Invariants between journals and processes: every process belongs to a promise, every promise is kept, and
//! none is lost or made twice. A promise is a node's commitment to run a replica under a fencing token.
//!
//! [`audit`] and [`lost_records`] hold at any moment, even during a crash. [`mismatches`] and
//! [`unexplained_closes`] hold once the fleet has settled, and [`resurrected`] once a deletion is complete.
//! Each returns all violations that it finds.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::messages::HeldPhase;
use codeco_protocol::token::Token;

use crate::journals::promise;
use crate::{FleetJournals, LedgerJournal, Promise, TestError, WorkloadProcess, workloads};

/// Checks the invariants that hold at any moment, for the running fleet in `state`. Returns the journals, for
/// [`lost_records`], and the violations.
///
/// # Errors
/// [`TestError`]: a journal cannot be read.
pub fn audit(state: &Path) -> Result<(FleetJournals, Vec<String>), TestError> {
    let before = FleetJournals::read(state)?;
    let processes = workloads(|guard_id| before.node_of(guard_id).is_some());
    let after = FleetJournals::read(state)?;
    let mut violations = unpromised_processes(&processes, &before, &after);
    violations.extend(duplicate_promises(&after));
    Ok((after, violations))
}

/// Finds processes that no journal accounts for. `before` must be read before the process scan and `after`
/// after it: a promise is journalled before its process starts, and closed only once the process is proven
/// gone.
#[must_use]
pub fn unpromised_processes(
    processes: &[WorkloadProcess],
    before: &FleetJournals,
    after: &FleetJournals,
) -> Vec<String> {
    let mut violations = Vec::new();
    for process in processes {
        let WorkloadProcess { replica, token, pid, .. } = process;
        let (Some((node, ledger_before)), Some((_, ledger_after))) =
            (before.node_of(&process.guard), after.node_of(&process.guard))
        else {
            violations
                .push(format!("process {pid} of {replica} under {token} belongs to no node of this fleet"));
            continue;
        };
        if !contains_promise(&ledger_after.committed(), replica, token) {
            violations.push(format!(
                "{node} runs process {pid} of {replica} under {token}, which it never promised"
            ));
        }
        if contains_promise(&ledger_before.closed(), replica, token) {
            violations
                .push(format!("{node} runs process {pid} of {replica} under {token}, which it had closed"));
        }
    }
    violations
}

fn contains_promise(promises: &BTreeSet<Promise>, replica: &str, token: &str) -> bool {
    promises.iter().any(|promise| promise.replica == replica && promise.token.to_string() == token)
}

/// Finds promises made twice: after their token was closed, or by two nodes under one token.
#[must_use]
pub fn duplicate_promises(journals: &FleetJournals) -> Vec<String> {
    let mut violations = Vec::new();
    let mut promised_by: BTreeMap<Promise, &str> = BTreeMap::new();
    for (node, ledger) in &journals.ledgers {
        let mut closed = BTreeSet::new();
        for record in &ledger.records {
            match record {
                LedgerRecord::Closed { replica, token } => {
                    closed.insert(promise(replica, *token));
                }
                LedgerRecord::Committed { replica, token, .. }
                    if closed.contains(&promise(replica, *token)) =>
                {
                    violations
                        .push(format!("{node} promised {replica} under {token} after it had closed that"));
                }
                _ => {}
            }
        }
        for promise in ledger.committed() {
            let (replica, token) = (promise.replica.clone(), promise.token);
            if let Some(other) = promised_by.insert(promise, node) {
                violations.push(format!("{other} and {node} both promised {replica} under {token}"));
            }
        }
    }
    violations
}

/// Finds lost records: every journal must begin with all the records that it held earlier.
#[must_use]
pub fn lost_records(earlier: &FleetJournals, now: &FleetJournals) -> Vec<String> {
    let check_ledger = |node: &String, old: &LedgerJournal| {
        let is_intact = now.ledgers.get(node).is_some_and(|new| new.records.starts_with(&old.records));
        (!is_intact)
            .then(|| format!("the journal of {node} has lost some of its {} records", old.records.len()))
    };
    earlier.ledgers.iter().filter_map(|(node, old)| check_ledger(node, old)).collect()
}

/// Finds copies that were closed although their replica is wanted and has no newer token. Valid only for a
/// settled fleet; before that, the newer decision may still be in flight.
#[must_use]
pub fn unexplained_closes(journals: &FleetJournals) -> Vec<String> {
    let mut newest_held: BTreeMap<&str, Token> = BTreeMap::new();
    for (replica, (token, _)) in journals.ledgers.values().flat_map(|ledger| &ledger.held) {
        let newest = newest_held.entry(replica).or_insert(*token);
        *newest = (*newest).max(*token);
    }
    let mut violations = Vec::new();
    for (node, ledger) in &journals.ledgers {
        let closed = ledger.closed();
        for ended in ledger.committed().intersection(&closed) {
            let Promise { replica, token } = ended;
            let has_newer_token = newest_held.get(replica.as_str()).is_some_and(|newest| newest > token);
            if journals.home.replicas.contains_key(replica) && !has_newer_token {
                violations.push(format!(
                    "{node} ended {replica} under {token}: the home wants it, and nothing newer is kept"
                ));
            }
        }
    }
    violations
}

/// Finds leftovers and new promises of an application whose deletion was complete in `earlier`.
#[must_use]
pub fn resurrected(earlier: &FleetJournals, now: &FleetJournals, app_uid: &str) -> Vec<String> {
    let is_of_app = |replica: &str| replica.rsplit_once('/').is_some_and(|(uid, _)| uid == app_uid);
    let mut violations = Vec::new();
    for (node, ledger) in &now.ledgers {
        let earlier_promises = earlier.ledgers.get(node).map_or_default(LedgerJournal::committed);
        let new_promises =
            ledger.committed().into_iter().filter(|p| is_of_app(&p.replica) && !earlier_promises.contains(p));
        violations
            .extend(new_promises.map(|p| format!("{node} promised {} of a deleted application", p.replica)));
        let held = ledger.held.keys().filter(|replica| is_of_app(replica));
        violations.extend(held.map(|replica| format!("{node} keeps {replica} of a deleted application")));
    }
    for (cluster, mandates) in &now.leads {
        let leftovers = mandates.keys().filter(|replica| is_of_app(replica));
        violations
            .extend(leftovers.map(|r| format!("the leader of {cluster} keeps {r} of a deleted application")));
    }
    let wanted = now.home.replicas.keys().filter(|replica| is_of_app(replica));
    violations.extend(wanted.map(|replica| format!("the home wants {replica} of a deleted application")));
    violations
}

/// Finds mismatches in a settled fleet. The home's mandates, the leads' mandates, the promises and the
/// process groups must correspond one to one.
#[must_use]
pub fn mismatches(journals: &FleetJournals, processes: &[WorkloadProcess]) -> Vec<String> {
    let mut violations = Vec::new();
    if journals.home.recalling > 0 {
        violations.push(format!("{} mandates are still being recalled by the home", journals.home.recalling));
    }
    let mut holders: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    // Each promise that a node holds is committed and has exactly one process group.
    for (node, ledger) in &journals.ledgers {
        for (replica, (token, phase)) in &ledger.held {
            holders.entry(replica).or_default().push(node);
            if *phase != HeldPhase::Committed {
                violations.push(format!("{node} holds {replica} under {token} as {phase:?}"));
            }
            let groups: BTreeSet<u32> = processes
                .iter()
                .filter(|p| {
                    p.guard == ledger.guard_id && p.replica == *replica && p.token == token.to_string()
                })
                .map(|process| process.group)
                .collect();
            if groups.len() != 1 {
                violations
                    .push(format!("{node} promised {replica} under {token} and runs {} of it", groups.len()));
            }
        }
    }
    // Each wanted replica has a mandate that its lead knows, and exactly one node holds it under that
    // mandate.
    for (replica, (epoch, mandate)) in &journals.home.replicas {
        let Some((mandate, cluster)) = mandate else {
            violations.push(format!("no cluster has an assignment for {replica}"));
            continue;
        };
        // The lead's record must have the same epoch and mandate as the home's.
        if journals.leads.get(cluster).and_then(|lead| lead.get(replica)) != Some(&(*epoch, *mandate)) {
            violations
                .push(format!("the leader of {cluster} does not know mandate {} of {replica}", mandate.0));
        }
        let holding_nodes = holders.remove(replica.as_str()).unwrap_or_default();
        let &[holder] = holding_nodes.as_slice() else {
            violations.push(format!(
                "{replica} is promised by {holding_nodes:?}, expected by one node of {cluster}"
            ));
            continue;
        };
        // The holder must be in the mandated cluster, and its token must carry the mandate and the epoch.
        let held = journals.ledgers.get(holder).and_then(|ledger| Some((ledger, ledger.held.get(replica)?)));
        if !held.is_some_and(|(ledger, (token, _))| {
            ledger.cluster == *cluster && token.mandate == *mandate && token.epoch == *epoch
        }) {
            violations.push(format!(
                "{holder} promised {replica} under another mandate than {} of {cluster}",
                mandate.0
            ));
        }
    }
    // The loop above removed the wanted replicas from `holders`.
    violations.extend(
        holders.keys().map(|replica| format!("{replica} is promised, and the home does not want it")),
    );
    // Each mandate at a lead is one that the home gave to that cluster.
    for (cluster, mandates) in &journals.leads {
        for replica in mandates.keys() {
            // A violation if the home has no mandate for the replica, or gave it to another cluster.
            let wanted = journals.home.replicas.get(replica).and_then(|(_, mandate)| mandate.as_ref());
            if wanted.is_none_or(|(_, mandated_cluster)| mandated_cluster != cluster) {
                violations.push(format!(
                    "the leader of {cluster} keeps a mandate for {replica} that the home did not give"
                ));
            }
        }
    }
    // Each process runs under the token that its node holds.
    for process in processes {
        let promised =
            journals.node_of(&process.guard).and_then(|(_, ledger)| ledger.held.get(&process.replica));
        if promised.is_none_or(|(token, _)| token.to_string() != process.token) {
            violations.push(format!(
                "process {} of {} under {} belongs to nothing that is promised",
                process.pid, process.replica, process.token
            ));
        }
    }
    violations
}
