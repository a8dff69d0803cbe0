//! Compares the assignments of two homes of one application. `ownership.rs` decides which home stays: the winner.

use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::token::MandateId;
use codeco_protocol::workload::PartitionPolicy;

use super::{AdoptionPolicy, App, HomeMandate, HomeOutput, HomeReplica};

impl HomeReplica {
    /// Both homes may have used a number, each for a different cluster.
    fn lists(&self, other: &HomeMandate) -> bool {
        self.mandate.iter().chain(&self.lost).any(|own| own.id == other.id && own.cluster == other.cluster)
    }

    fn active_mandate(&self) -> Option<&HomeMandate> {
        self.mandate.as_ref().filter(|held| !held.recalling)
    }
}

/// Returns the replicas that both homes have, each with the first home's entry and the second's.
fn pairs<'a>(
    first: &'a App,
    second: &'a App,
) -> impl Iterator<Item = (ReplicaId, &'a HomeReplica, &'a HomeReplica)> {
    let app: AppUid = first.spec.context.uid;
    first.replicas.iter().filter_map(move |((service, index), entry)| {
        let other = second.replica(service, *index)?;
        Some((ReplicaId { app, service: service.clone(), index: *index }, entry.as_ref(), other))
    })
}

/// Returns the assignments that both homes know. They pass to the successor, and are not recalled.
pub(super) fn common_mandates(local: &App, other: &App) -> Vec<(ReplicaId, MandateId)> {
    let mut common = Vec::new();
    for (replica, ours, theirs) in pairs(local, other) {
        let known = theirs.mandate.iter().chain(&theirs.lost).filter(|held| ours.lists(held));
        common.extend(known.map(|held| (replica.clone(), held.id)));
    }
    common
}

/// Returns an event for each copy with data that only the loser knows. It stops when the loser retires.
pub(super) fn discarded_data(winner: &App, loser: &App) -> Vec<HomeOutput> {
    let mut events = Vec::new();
    for (replica, ours, theirs) in pairs(winner, loser) {
        // A pinned replica has the same place under either home.
        if winner.deleting || theirs.pin.is_some() {
            continue;
        }
        if let Some(held) = theirs.active_mandate().filter(|held| !ours.lists(held)) {
            let kept_in = ours.mandate.as_ref().map(|own| &own.cluster);
            events.extend(loser.discarded_data(&replica, &held.cluster, kept_in));
        }
    }
    events
}

/// Returns the winner's assignments of `fence` replicas whose tokens may be lower than those of the loser's own copies.
/// Shared storage would reject them for good, because an assignment keeps the epoch under which it was given.
pub(super) fn outranked_mandates(winner: &App, loser: &App) -> Vec<(ReplicaId, MandateId)> {
    let is_fenced = |app: &App, name: &ServiceName| {
        app.service(name).is_some_and(|it| it.spec.partition == PartitionPolicy::Fence)
    };
    let outranked = pairs(winner, loser).filter_map(|(replica, ours, theirs)| {
        let held = ours.active_mandate()?;
        let has_rival = theirs.mandate.as_ref().is_some_and(|rival| !ours.lists(rival));
        let is_higher = held.accepted.as_ref().is_some_and(|(.., token)| token.epoch > loser.epoch);
        let needs_token = is_fenced(winner, &replica.service) || is_fenced(loser, &replica.service);
        (has_rival && !is_higher && needs_token).then_some((replica, held.id))
    });
    outranked.collect()
}

/// Returns the loser's assignments of servers that it has moved or first placed without the winner's knowledge. Each
/// may have its replica's only copy, so the winner must take it on before the loser retires.
pub(super) fn later_mandates<'a>(winner: &'a App, loser: &'a App) -> Vec<(ReplicaId, &'a HomeMandate)> {
    // Only then does a leader accept another home for an assignment.
    let may_change_home =
        [winner, loser].iter().all(|app| AdoptionPolicy::of(app).allows_adoption() && !app.deleting);
    let is_counted_server = |app: &App, replica: &ReplicaId| {
        app.wants(&replica.service, replica.index)
            && app.service(&replica.service).is_some_and(|it| it.spec.each().is_none() && !it.spec.is_job())
    };
    let later = pairs(winner, loser).filter(|_| may_change_home).filter_map(|(replica, ours, theirs)| {
        let held = theirs.active_mandate().filter(|held| !ours.lists(held))?;
        let is_later = match &ours.mandate {
            // A leader that is offered two assignments of a replica stops the one that it has.
            Some(own) => {
                own.id < held.id && own.cluster != held.cluster && !own.recalling && !theirs.lists(own)
            }
            None => ours.next_mandate <= held.id.0,
        };
        let has_other_there = ours.lost.iter().any(|own| own.id >= held.id || own.cluster == held.cluster);
        let is_wanted = is_counted_server(winner, &replica) && is_counted_server(loser, &replica);
        (is_later && !has_other_there && is_wanted).then_some((replica, held))
    });
    later.collect()
}
