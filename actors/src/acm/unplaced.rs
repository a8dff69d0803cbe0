//! Passes the reasons why replicas do not start or change from their home to a member that lists them.
//!
//! A home stores no reason, and the layout of a page cannot change. So the reasons travel as further records, which
//! a member of 0.3.0 ignores.

use std::collections::BTreeMap;

use codeco_placement::extensions::ExtensionChange;
use codeco_placement::home::{App, HomeRecord, Unplaced};
use codeco_protocol::api::StatusReason;
use codeco_protocol::extension::Extension;
use codeco_protocol::ids::ServiceName;
use codeco_protocol::messages::{LastRejection, WaitsFor};
use codeco_protocol::workload::UnplacedReplicas;

/// Maximum number of different messages for one application, so that it still fits into a page.
const MESSAGES_MAX: usize = 32;

/// Returns the records that give the reasons of an application's unplaced replicas.
pub(super) fn records_of(app: &App) -> Vec<HomeRecord> {
    let mut groups: BTreeMap<_, Vec<u32>> = BTreeMap::new();
    for (key @ (service, index), replica) in &app.replicas {
        let waiting = replica.waiting.as_ref().filter(|_| replica.mandate.is_none());
        let waiting = waiting.map(|it| (it.reason, &it.message));
        let rejection = app.rejection_of(key).map(|it| (StatusReason::CannotStart, &it.reason));
        let blocked = app.forbidden_stop(key).map(|it| (StatusReason::ReplacementBlocked, &it.reason));
        for (reason, message) in [waiting, rejection, blocked].into_iter().flatten() {
            let group = (service, reason, message.as_str());
            let has_room = groups.len() < MESSAGES_MAX || groups.contains_key(&group);
            let group = if has_room { group } else { (service, reason, "ask its home for the details") };
            groups.entry(group).or_default().push(*index);
        }
    }
    let record = |((service, reason, message), indices): ((&ServiceName, StatusReason, &str), _)| {
        let extension = Extension::of(&UnplacedReplicas {
            service: service.to_string(),
            indices,
            reason: reason.to_string(),
            message: message.to_owned(),
        });
        let change = ExtensionChange::Set { key: String::new(), extension };
        HomeRecord::Extended { app: Some(app.spec.context.uid), change }
    };
    groups.into_iter().map(record).collect()
}

/// Gives the replicas of another home's application the reasons that its records name.
pub(super) fn restore(app: &mut App, records: &[HomeRecord]) {
    for record in records {
        let HomeRecord::Extended { change: ExtensionChange::Set { extension, .. }, .. } = record else {
            continue;
        };
        let Ok(Some(group)) = extension.get::<UnplacedReplicas>() else { continue };
        let Ok(service) = ServiceName::new(group.service) else { continue };
        let reason = match serde_json::from_value(group.reason.into()) {
            // The reason of a later version is a problem all the same.
            Ok(StatusReason::Other) | Err(_) => StatusReason::Unschedulable,
            Ok(reason) => reason,
        };
        let spec = app.spec.services.iter().find(|it| it.name == service);
        let generation = spec.map_or(app.generation, |it| it.spec.generation);
        for index in group.indices {
            let Some(replica) = app.replicas.get_mut(&(service.clone(), index)) else { continue };
            match (reason, &mut replica.mandate) {
                (StatusReason::CannotStart, _) => {
                    replica.rejection = Some(Box::new(LastRejection::new(&group.message, generation)));
                }
                (StatusReason::ReplacementBlocked, Some(held)) => {
                    let reason = group.message.clone();
                    held.waits_for = Some(WaitsFor { reason, must_stop_first: true, ..WaitsFor::default() });
                }
                _ => replica.waiting = Some(Unplaced::new(reason, &group.message)),
            }
        }
    }
}
