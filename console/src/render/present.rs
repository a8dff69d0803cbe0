//! Renders the current state of an application: one line per replica, with the reason for its status or
//! placement.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use codeco_api::reasons::is_placed_by;
use codeco_placement::lead::cause_words;
use codeco_protocol::api::{DecisionView, ReplicaPhase, ReplicaView, ServiceView};
use codeco_protocol::ids::ServiceName;

use super::explain::why;
use super::replicas::phase_tone;
use super::{Cell, Column, Table, TableOptions, clean, footprints};

/// Maximum number of replicas that one sentence about learned use names.
const REPLICAS_NAMED_MAX: usize = 3;
const COLUMNS: &[Column] =
    &[Column::new("REPLICA"), Column::new("STATUS"), Column::new("PLACE"), Column::new("WHY")];

/// Renders the table, or an empty string if there are no replicas. `decisions` are those now in effect, with
/// each replica's choice of cluster before its choice of node.
pub(crate) fn render(
    app: &str,
    services: &[ServiceView],
    replicas: &[ReplicaView],
    decisions: &[DecisionView],
    paint: bool,
) -> String {
    if replicas.is_empty() {
        return String::new();
    }
    // Later entries overwrite earlier ones, so a replica's node decision wins over its cluster decision.
    let decision_by_replica: BTreeMap<_, _> = decisions.iter().map(|d| ((&d.service, d.index), d)).collect();
    let row = |replica: &ReplicaView| {
        // `CLUSTER/NODE`, as far as the two are known.
        let place = replica
            .cluster
            .iter()
            .map(ToString::to_string)
            .chain(replica.node.iter().map(ToString::to_string));
        let reason = match decision_by_replica.get(&(&replica.service, replica.index)) {
            // The latest decision found no place:
            // - With a cluster, no node was found in it. The message and the decision's reason are both
            //   shown.
            // - Without one, no cluster was found. Only the first text that is not empty is shown.
            Some(decision)
                if decision.chosen.is_none() && !replica.ready && replica.phase != ReplicaPhase::Finished =>
            {
                [replica.message.as_str(), &decision.reason]
                    .into_iter()
                    .filter(|text| !text.is_empty())
                    .take(if replica.cluster.is_some() { 2 } else { 1 })
                    .collect::<Vec<_>>()
                    .join("; ")
            }
            Some(decision) if replica.message.is_empty() && is_placed_by(replica, decision) => why(decision),
            _ if replica.message.is_empty() => "its decision is not on record".to_owned(),
            _ => replica.message.clone(),
        };
        vec![
            Cell::new(format!("{}-{}", replica.service, replica.index)),
            Cell::toned(replica.status(), phase_tone(replica.phase)),
            Cell::new(place.collect::<Vec<_>>().join("/")),
            Cell::new(reason),
        ]
    };
    let table = Table { columns: COLUMNS, rows: replicas.iter().map(row).collect() };
    format!(
        "app/{}: {}\n{}{}{}{}",
        clean(app),
        counts(services, replicas),
        table.render(TableOptions { paint, ..TableOptions::default() }),
        footprints::summary(decisions).unwrap_or_default(),
        sources(replicas, decisions),
        usage_reasons(decisions)
    )
}

/// Counts the replicas that have a matching copy. `limit` leaves out those that their service no longer wants.
fn count_replicas(
    services: &[ServiceView],
    replicas: &[ReplicaView],
    is_counted: fn(&ReplicaView) -> bool,
    limit: fn(&ServiceView) -> u32,
) -> usize {
    let mut indices: BTreeMap<_, BTreeSet<u32>> = BTreeMap::new();
    for replica in replicas.iter().filter(|it| is_counted(it)) {
        indices.entry(&replica.service).or_default().insert(replica.index);
    }
    let count = |(name, indices): (&ServiceName, BTreeSet<u32>)| {
        let service = services.iter().find(|service| service.name == *name);
        indices.len().min(service.map_or(usize::MAX, |service| limit(service) as usize))
    };
    indices.into_iter().map(count).sum()
}

/// Counts as `get apps` does: idle jobs and copies that start for the load are not missing.
fn counts(services: &[ServiceView], replicas: &[ReplicaView]) -> String {
    let count = |is_counted: fn(&ReplicaView) -> bool| replicas.iter().filter(|it| is_counted(it)).count();
    let ready = count_replicas(services, replicas, |it| it.ready, |it| it.replicas_ready);
    let is_wanted = |it: &ReplicaView| it.phase != ReplicaPhase::Finished && !it.scaling_up;
    let wanted = count_replicas(services, replicas, is_wanted, |it| it.replicas_wanted);
    let finished = count(|it| it.phase == ReplicaPhase::Finished && !it.is_scheduled());
    let scheduled = count(|it| it.phase == ReplicaPhase::Finished && it.is_scheduled());
    let clause = |count: usize, one: &str, many: &str| match count {
        0 => String::new(),
        1 => format!(", 1 {one}"),
        _ => format!(", {count} {many}"),
    };
    let mut text = match wanted {
        0 => "no replica is ready now".to_owned(),
        _ => format!("{ready} of {wanted} replicas are ready now"),
    };
    text += &clause(finished, "has finished", "have finished");
    text += &clause(scheduled, "waits for its next run", "wait for their next run");
    text + &clause(count(|it| it.scaling_up), "starts for the load", "start for the load")
}

/// Renders the sources of each replica that has any, and the loss for which it has changed its cluster.
pub(crate) fn sources(replicas: &[ReplicaView], decisions: &[DecisionView]) -> String {
    let mut text = String::new();
    for replica in replicas.iter().filter(|replica| !replica.sources.is_empty()) {
        let own = decisions.iter().filter(|it| it.service == replica.service && it.index == replica.index);
        let mut sentences = own.flat_map(|decision| &decision.intents);
        let moved = sentences.find(|sentence| sentence.starts_with(cause_words::LEFT_SOURCE));
        let note = replica.without_source.as_ref().or(moved).map_or_default(|note| format!("; {note}"));
        let line = format!("{}-{}: {}{note}", replica.service, replica.index, replica.sources.join(", "));
        let _ = writeln!(text, "  {}", clean(&line));
    }
    if text.is_empty() { text } else { format!("\nSources:\n{text}") }
}

/// Renders what learned use has added to the decisions. Replicas with the same sentence share a line.
fn usage_reasons(decisions: &[DecisionView]) -> String {
    let mut text = String::new();
    for of_service in decisions.chunk_by(|one, other| one.service == other.service) {
        let mut lines: Vec<(&String, Vec<String>)> = Vec::new();
        for decision in of_service {
            for sentence in &decision.usage {
                let replica = format!("{}-{}", decision.service, decision.index);
                match lines.iter_mut().find(|(known, _)| *known == sentence) {
                    Some((_, replicas)) => replicas.push(replica),
                    None => lines.push((sentence, vec![replica])),
                }
            }
        }
        for (sentence, replicas) in lines {
            let _ = writeln!(text, "  {}: {}", some_of(&replicas), clean(sentence));
        }
    }
    if text.is_empty() { text } else { format!("\nLearned use at the time of each decision:\n{text}") }
}

/// Lists the first replicas, and counts the others.
fn some_of(replicas: &[String]) -> String {
    match replicas.split_at_checked(REPLICAS_NAMED_MAX) {
        Some((named, others @ [_, ..])) => format!("{} and {} more", named.join(", "), others.len()),
        _ => replicas.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::Row as _;
    use crate::tests::fleet;

    #[test]
    fn explain_and_the_list_of_applications_count_a_finished_job_alike() {
        let mut replicas = fleet::replicas();
        replicas[1] = ReplicaView { phase: ReplicaPhase::Finished, ready: false, ..replicas[1].clone() };
        let mut app = fleet::app();
        app.replicas_finished = 1;
        for ready in [1, 0] {
            app.replicas_ready = ready;
            replicas[0].ready = ready == 1;
            assert_eq!(
                counts(&[], &replicas),
                format!("{ready} of 1 replicas are ready now, 1 has finished")
            );
            assert_eq!(app.cells(fleet::NOW)[3].text, format!("{ready}/1"));
        }
        replicas[0].scaling_up = true;
        assert_eq!(counts(&[], &replicas), "no replica is ready now, 1 has finished, 1 starts for the load");
    }

    #[test]
    fn second_copies_and_surplus_replicas_are_not_counted() {
        let service =
            ServiceView { replicas_wanted: 2, replicas_ready: 1, ..fleet::app().services.remove(0) };
        let copy = |index, ready| ReplicaView {
            service: service.name.clone(),
            index,
            ready,
            ..fleet::replicas().remove(0)
        };
        let rows = [copy(0, true), copy(0, true), copy(1, false), copy(2, true)];
        assert_eq!(counts(&[], &rows[..3]), "1 of 2 replicas are ready now");
        assert_eq!(counts(&[service], &rows), "1 of 2 replicas are ready now");
    }
}
