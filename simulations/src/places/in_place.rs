//! The invariants of in-place updates: they replace nothing, and reach every leader and every node with a copy.

use codeco_placement::home::AppSpec;
use codeco_protocol::objects::Need;
use codeco_protocol::workload::WorkloadSpec;

use super::{Judged, Room as _, Scene};
use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::read_stored;

/// Checks that a change of objects alone gives a new generation to exactly the services whose pods name them. Other
/// invariants forbid stopping a replica or repeating a job within a generation.
pub(crate) fn check_update_replaces_nothing(before: &AppSpec, after: &AppSpec) -> Result<(), Violation> {
    let [old, mut new] = [before, after].map(|spec| read_stored(spec.manifest_json.as_bytes()));
    if old.spec.contents == new.spec.contents {
        return Ok(());
    }
    new.spec.objects.clone_from(&old.spec.objects);
    new.spec.contents.clone_from(&old.spec.contents);
    if old != new {
        return Ok(());
    }
    for (old, new) in before.services.iter().zip(&after.services) {
        let is_used = old.spec.carried_for(Need::NamedByPod).ne(new.spec.carried_for(Need::NamedByPod));
        let is_replaced = old.spec.generation != new.spec.generation;
        // An apply also catches up with source classes that have changed since.
        check(is_used == is_replaced || old.spec.bound() != new.spec.bound(), Invariant::Unchanged, || {
            format!("{} uses a changed object: {is_used}; it is replaced: {is_replaced}", old.name)
        })?;
    }
    Ok(())
}

impl<S: Scene> Judged<'_, S> {
    /// Checks that the service's assignments and their copies have the home's listed objects, outdated ones too.
    pub(super) fn check_updates_arrived(&self) -> Result<(), Violation> {
        let Self { scene, app, service, .. } = *self;
        let wanted = &service.spec;
        let has_arrived = |spec: &WorkloadSpec| {
            let has_objects = spec.carried_for(Need::Listed).eq(wanted.carried_for(Need::Listed));
            has_objects && spec.catalog() == wanted.catalog()
        };
        for lead in (0..scene.cluster_count()).filter_map(|cluster| scene.lead(cluster)) {
            for (replica, mandate) in lead.mandates() {
                if replica.app != app.spec.context.uid || replica.service != service.name || mandate.recalled
                {
                    continue;
                }
                check(has_arrived(&mandate.spec), Invariant::Agreement, || {
                    format!("the leader of {replica} lacks {:?}", wanted.in_place_version())
                })?;
                let copies =
                    scene.hosts().filter_map(|host| scene.node(host)?.ledger?.entry(replica)?.copy());
                for (token, _, spec) in copies.filter(|(token, ..)| token.mandate == mandate.mandate) {
                    check(has_arrived(spec), Invariant::Agreement, || {
                        format!("the node of {replica} {token} lacks {:?}", wanted.in_place_version())
                    })?;
                }
            }
        }
        Ok(())
    }
}
