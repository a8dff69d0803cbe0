//! The beliefs of the home and the leads about a service, for the report of a run that has not come to rest.

use std::fmt::Write as _;

use codeco_placement::home::HomeMandate;

use super::{Judged, Scene};

fn describe_mandate(held: &HomeMandate) -> String {
    let HomeMandate { id, cluster, recalling, phase, leaving, rolling, .. } = held;
    let copy =
        held.accepted.as_ref().map(|(generation, node, _)| format!("generation {generation} on {node}"));
    let reason = held.waits_for.as_ref().map(|wait| &wait.reason);
    format!(
        "{} in {cluster} {copy:?} {phase:?} {leaving:?} {rolling:?} recalling {recalling} {reason:?}",
        id.0
    )
}

impl<S: Scene> Judged<'_, S> {
    /// Describes each replica of a service in a line for its home, and one for each lead that holds it.
    pub(super) fn describe_views(&self) -> String {
        let Self { scene, home, app, service, .. } = *self;
        let uid = app.spec.context.uid;
        let waits = home.progress(uid, &service.name).waits;
        let mut text = format!("\n  generation {}, waits {waits:?}", service.spec.generation);
        // Writing to a String does not fail.
        for ((_, index), entry) in app.replicas.iter().filter(|((name, _), _)| *name == service.name) {
            let current = entry.mandate.as_ref().map_or_default(describe_mandate);
            let lost: Vec<_> = entry.lost.iter().map(describe_mandate).collect();
            let _ = write!(
                text,
                "\n  home {index}: {current}; lost {lost:?}; {:?} {:?}",
                entry.pin, entry.waiting
            );
        }
        for lead in (0..scene.cluster_count()).filter_map(|cluster| scene.lead(cluster)) {
            for (replica, m) in lead.mandates().filter(|(id, _)| id.app == uid && id.service == service.name)
            {
                let _ = write!(
                    text,
                    "\n  lead {} {}: {} generation {}, copy of {} {:?} on {:?}; {:?}, parked {}",
                    lead.term().owner,
                    replica.index,
                    m.mandate.0,
                    m.spec.generation,
                    m.placed.generation,
                    m.placed.run,
                    m.stage.placement().map(|copy| copy.node),
                    m.role(),
                    m.is_parked(),
                );
            }
        }
        text
    }
}
