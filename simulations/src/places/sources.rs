//! The judgements about the sources that copies have and could have.

use codeco_placement::lead::{Lead, Mandate};
use codeco_protocol::sources::{BoundSource, Need, SourceHold, SourceState};
use codeco_protocol::workload::{Workload, WorkloadSpec};

use super::{Judged, Place, Room, Scene, Spot, has_data, mandate_of};
use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check_unless};
use crate::generator::sources::{CLASSES, SOURCE_IDS};
use crate::sources::Sources;

/// Returns the spot of a replica of a service with `each: source`, by the specification that it was offered.
pub(super) fn spot_of(spec: &WorkloadSpec) -> Spot {
    let need = spec.needs().into_iter().next().unwrap_or_default();
    let class = CLASSES.iter().find(|class| class.name == need.class).map(|class| class.name);
    let id = SOURCE_IDS.into_iter().find(|id| need.id.as_deref() == Some(*id));
    Spot::Source(class.unwrap_or_default(), id.unwrap_or_default())
}

/// Returns the sources that meet the first need of `spec`, and are fresh on one of `hosts`.
pub(super) fn fresh_spots(scene: &(impl Scene + ?Sized), hosts: &[usize], spec: &WorkloadSpec) -> Vec<Spot> {
    let Some((sources, need)) = scene.sources().zip(spec.needs().into_iter().next()) else {
        return Vec::new();
    };
    let Some(class) = CLASSES.iter().find(|class| class.name == need.class) else { return Vec::new() };
    let is_fresh = |id: &str| hosts.iter().any(|host| sources.is_fresh(*host, class.name, id));
    let ids = SOURCE_IDS.into_iter().filter(|id| Sources::fits(&need, id) && is_fresh(id));
    ids.map(|id| Spot::Source(class.name, id)).collect()
}

/// Returns `true` if a node has a fresh source for each need of `spec` that no copy of another place holds.
pub(super) fn has_sources(
    scene: &(impl Scene + ?Sized),
    host: usize,
    spec: &WorkloadSpec,
    place: &Place,
) -> bool {
    has_sources_beside(scene, host, spec, place.spot, |other, copy| scene.place_of(other, copy) != *place)
}

/// Like [`has_sources`], if just the copies that are rivals keep their sources.
pub(super) fn has_sources_beside(
    scene: &(impl Scene + ?Sized),
    host: usize,
    spec: &WorkloadSpec,
    spot: Spot,
    is_rival: impl Fn(usize, &Workload) -> bool,
) -> bool {
    let Some(sources) = scene.sources() else { return true };
    let rivals = scene.copies().filter(|(other, process)| {
        scene.cluster_of(*other) == scene.cluster_of(host) && is_rival(*other, &process.workload)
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
    let mut needs = spec.needs();
    if let (Some(first), Spot::Source(_, id)) = (needs.first_mut(), spot) {
        first.id = Some(id.to_owned());
    }
    needs.iter().all(|need| need.preferred || is_met(need))
}

impl<S: Scene> Judged<'_, S> {
    /// Returns `true` for the copy of a source that its node has lost, or that is stale on a selected node. It keeps
    /// its replica for longer than a run lasts.
    pub(super) fn keeps_lost_source(&self, host: usize, copy: &Workload) -> bool {
        let Spot::Source(class, id) = self.scene.place_of(host, copy).spot else { return false };
        let Some(sources) = self.scene.sources() else { return false };
        let mut selected = self.scene.hosts().filter(|other| self.scene.is_selected(*other, self.service));
        self.service.spec.each() == copy.spec.each()
            && (!sources.is_fresh(host, class, id)
                || selected.any(|other| sources.is_seen_as(SourceState::Stale, other, class, id)))
    }

    /// Returns `true` if a circuit breaker or a pause, which outlast a run, keep a picked copy from following its source.
    pub(super) fn is_kept_from_following(&self, host: usize, copy: &Workload) -> bool {
        let lead = self.scene.lead(self.scene.cluster_of(host));
        let report = lead.and_then(|lead| mandate_of(lead, &copy.replica)?.without_source());
        let is_braked = report.is_some_and(|it| it.hold() == SourceHold::Brake);
        let picked = self.scene.assignment(&copy.replica).filter(|held| held.rolling.is_some());
        self.keeps_lost_source(host, copy)
            && picked.is_some_and(|held| is_braked || held.stay_ends_at().is_some())
    }

    /// Returns `true` if the home may leave a copy without its source, for which its own cluster has no place.
    fn may_stay_in_its_cluster(&self, host: usize, copy: &Workload, place: &Place) -> bool {
        let Self { scene, app, service, .. } = *self;
        let mut elsewhere = scene.hosts().filter(|other| scene.cluster_of(*other) != scene.cluster_of(host));
        let entry = app.replicas.get(&(copy.replica.service.clone(), copy.replica.index));
        let held = entry.and_then(|entry| entry.mandate.as_ref());
        // The home's pauses and its brake outlast a run.
        held.is_none_or(|held| held.id != copy.token.mandate || held.stay_ends_at().is_some())
            || has_data(&service.spec)
            || !elsewhere.any(|other| scene.can_run(other, app, service, place))
    }

    /// Checks that each server of the newest version has fresh sources, or else that its lead says why, and no
    /// cluster has a place for it.
    pub(super) fn check_sources(
        &self,
        copies: &[(usize, &Workload)],
        exemption: Option<Exemption>,
    ) -> Result<(), Violation> {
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
                    // `can_run` overlooks the other copies of the same place.
                    let is_free = |host| {
                        has_sources_beside(scene, host, &copy.spec, place.spot, |_, it| {
                            it.replica != copy.replica
                        }) && scene.copies_at(&place).all(|(own, it)| own != host || it.workload == **copy)
                    };
                    let has_place_near =
                        near.any(|other| scene.can_run(other, app, service, &place) && is_free(other));
                    !has_place_near && self.may_stay_in_its_cluster(*host, copy, &place)
                }
                Some(SourceHold::Settling | SourceHold::Run | SourceHold::Other) | None => false,
            };
            check_unless(exemption, is_excused, Invariant::Follows, || {
                format!("{} stays on node {host} without {}/{}: {hold:?}", copy.replica, lost.class, lost.id)
            })?;
        }
        Ok(())
    }
}
