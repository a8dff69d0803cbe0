//! The judgements about the sources that copies have and could have.

use codeco_placement::lead::{Lead, Mandate};
use codeco_protocol::sources::{BoundSource, Need, SourceHold};
use codeco_protocol::workload::{Workload, WorkloadSpec};

use super::{Judged, Place, Room, Scene};
use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::sources::{CLASSES, SOURCE_IDS};
use crate::sources::Sources;

/// Returns `true` if a node has a fresh source for each need of `spec` that no copy of another place holds.
pub(super) fn has_sources(
    scene: &(impl Scene + ?Sized),
    host: usize,
    spec: &WorkloadSpec,
    place: &Place,
) -> bool {
    let Some(sources) = scene.sources() else { return true };
    let rivals = scene.copies().filter(|(other, process)| {
        scene.cluster_of(*other) == scene.cluster_of(host)
            && scene.place_of(*other, &process.workload) != *place
    });
    let held: Vec<BoundSource> =
        rivals.flat_map(|(_, process)| process.workload.spec.bound_sources()).collect();
    let is_met = |need: &Need| {
        let exclusive = CLASSES.iter().any(|class| class.name == need.class && class.exclusive);
        SOURCE_IDS.into_iter().any(|id| {
            let wanted = BoundSource { class: need.class.clone(), id: id.to_owned(), exclusive };
            Sources::fits(need, id)
                && sources.is_fresh(host, &need.class, id)
                && !held.iter().any(|other| other.excludes(&wanted))
        })
    };
    spec.needs().iter().all(|need| need.preferred || is_met(need))
}

impl<S: Scene> Judged<'_, S> {
    /// Checks that each server of the newest version has fresh sources, or else that its lead says why, and has no
    /// place for it.
    pub(super) fn check_sources(&self, copies: &[(usize, &Workload)]) -> Result<(), Violation> {
        let Self { scene, app, service, .. } = *self;
        let Some(sources) = scene.sources().filter(|_| !service.spec.is_job()) else { return Ok(()) };
        for (host, copy) in copies.iter().filter(|(_, copy)| copy.spec.generation == service.spec.generation)
        {
            let needs = copy.spec.needs();
            let is_lost = |source: &BoundSource| {
                needs.iter().any(|need| need.class == source.class && !need.preferred)
                    && !sources.is_fresh(*host, &source.class, &source.id)
            };
            let Some(lost) = copy.spec.bound_sources().into_iter().find(is_lost) else { continue };
            let mut mandates = scene.lead(scene.cluster_of(*host)).into_iter().flat_map(Lead::mandates);
            let is_its_own = |m: &&Mandate| m.stage.placement().is_some_and(|p| p.token == copy.token);
            let mandate = mandates.find(|(replica, _)| **replica == copy.replica).map(|(_, m)| m);
            let Some(mandate) =
                mandate.filter(is_its_own).filter(|m| m.spec.generation == copy.spec.generation)
            else {
                continue;
            };
            let place = scene.place_of(*host, copy);
            let mut near = scene.neighbours(*host).chain([*host]);
            let hold = mandate.without_source().map(codeco_protocol::sources::WithoutSource::hold);
            let is_excused = match hold {
                // These outlast a run.
                Some(SourceHold::Brake | SourceHold::BackOff | SourceHold::Data) => true,
                Some(SourceHold::NoPlace) => {
                    self.has_changed_home || !near.any(|other| scene.can_run(other, app, service, &place))
                }
                Some(SourceHold::Settling | SourceHold::Run | SourceHold::Other) | None => false,
            };
            check(is_excused, Invariant::Follows, || {
                format!("{} stays on node {host} without {}/{}: {hold:?}", copy.replica, lost.class, lost.id)
            })?;
        }
        Ok(())
    }
}
