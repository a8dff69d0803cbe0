//! Invariant I8 for the ranges of a scaled service.

use codeco_placement::lead::{Lead, Mandate};
use codeco_protocol::scaling::Role;

use super::rest::Standing;
use super::{Judged, Place, Room, Scene, Spot, has_data, is_same_version};
use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::runtime::Process;

impl<S: Scene> Judged<'_, S> {
    /// Returns the service's mandates at the leads that its home counts as current, each with cluster and index.
    fn mandates(&self) -> impl Iterator<Item = (usize, u32, &Mandate)> {
        let Self { scene, app, service, .. } = *self;
        (0..scene.cluster_count()).flat_map(move |cluster| {
            let own = scene.lead(cluster).into_iter().flat_map(Lead::mandates).filter(move |(id, m)| {
                let entry = app.replicas.get(&(id.service.clone(), id.index));
                (id.app, &id.service) == (app.spec.context.uid, &service.name)
                    && entry.and_then(|entry| entry.mandate.as_ref()).is_some_and(|held| held.id == m.mandate)
            });
            own.map(move |(id, m)| (cluster, id.index, m))
        })
    }

    fn mandate_at(&self, spot: Spot) -> Option<(usize, u32, &Mandate)> {
        self.mandates()
            .find(|(cluster, index, _)| [Spot::Index(*index), Spot::Share(*cluster, *index)].contains(&spot))
    }

    pub(super) fn has_parked_first(&self, cluster: usize) -> bool {
        self.mandates().any(|(at, _, m)| at == cluster && m.is_parked() && m.role() == Some(Role::First))
    }

    /// Returns `true` for a place beyond the minimum.
    fn is_spare(&self, spot: Spot) -> bool {
        let Some(scaling) = self.service.spec.scaling() else { return false };
        match spot {
            Spot::Index(index) => index >= scaling.base(),
            Spot::Share(cluster, _) => {
                let spots = self.scene.spots_in(cluster, self.app.spec.context.uid, self.service);
                spots.iter().skip(scaling.base() as usize).any(|other| *other == spot)
            }
            Spot::Cluster(_) | Spot::Node(_) | Spot::Source(..) => false,
        }
    }

    /// Judges a place that needs no copy. The minimum is taken from the manifest, and not from the lead's terms.
    pub(super) fn standing_if_parked(&self, place: &Place, copies: &[(usize, &Process)]) -> Option<Standing> {
        let scaling = self.service.spec.scaling().filter(|_| copies.is_empty())?;
        let (Spot::Index(index) | Spot::Share(_, index)) = place.spot else { return None };
        let is_spare = self.is_spare(place.spot);
        let Some((cluster, _, m)) = self.mandate_at(place.spot) else {
            let entry = self.app.replicas.get(&(place.service.clone(), index));
            return (is_spare && entry.is_some_and(|it| it.is_idle_spare())).then_some(Standing::Spare);
        };
        let is_current = self.is_up_to_date(cluster, &m.spec) && !self.scene.stays_drained(cluster);
        match (m.is_parked(), is_spare) {
            (true, true) => Some(Standing::Spare),
            (true, false) if scaling.min == 0 && is_current => Some(Standing::Settled),
            // A first replica that is outdated, or must move, waits for its turn like a copy.
            (true, false) if scaling.min == 0 => {
                let has_room =
                    self.scene.hosts().any(|it| self.scene.can_run(it, self.app, self.service, place));
                // It may wake at any moment, so it leaves its cluster only if it may stop first.
                let is_held = self.service.max_unavailable == 0
                    && !self.scene.is_cluster_selected(cluster, self.service);
                let may_stay = is_held || has_data(&self.service.spec);
                Some(if has_room && !may_stay { Standing::Unsettled } else { Standing::Blocked })
            }
            _ => None,
        }
    }

    /// Checks that every spare is in a range once its service serves, has the version that serves there, and is known
    /// to be parked.
    pub(super) fn check_ranges(&self, standings: &[(Standing, Place)]) -> Result<(), Violation> {
        let Self { scene, app, service, .. } = *self;
        let settled = standings.iter().filter(|(standing, _)| *standing == Standing::Settled);
        let hosts: Vec<usize> =
            settled.filter_map(|(_, place)| Some(self.mandate_at(place.spot)?.0)).collect();
        for (_, place) in standings.iter().filter(|(standing, _)| *standing == Standing::Spare) {
            let (Spot::Index(index) | Spot::Share(_, index)) = place.spot else { continue };
            let entry = app.replicas.get(&(service.name.clone(), index));
            let Some((cluster, _, m)) = self.mandate_at(place.spot) else {
                let is_open = |cluster: &usize| {
                    let mut nodes = scene.hosts().filter(|host| scene.cluster_of(*host) == *cluster);
                    scene.is_cluster_selected(*cluster, service)
                        && nodes.any(|host| scene.covers(place.spot, host))
                };
                let has_data_elsewhere = has_data(&service.spec)
                    && scene.hosts().any(|it| {
                        self.oracles.data.has_been_on(place, it) && !hosts.contains(&scene.cluster_of(it))
                    });
                let may_wait = !hosts.iter().any(is_open)
                    || self.outlook.has_unheard_rival
                    || (has_data_elsewhere && service.spec.each().is_none())
                    || entry.is_some_and(|entry| !entry.lost.is_empty());
                check(may_wait, Invariant::Ranges, || format!("{place:?} is in no range"))?;
                continue;
            };
            check(entry.is_some_and(|entry| entry.is_idle_spare()), Invariant::Ranges, || {
                format!("the home does not know that {place:?} is parked")
            })?;
            let is_current = is_same_version(&m.spec, &scene.workload_in(cluster, service));
            check(is_current || !hosts.contains(&cluster), Invariant::Agreement, || {
                format!("{place:?} is parked with generation {}", m.spec.generation)
            })?;
            check(!scene.stays_drained(cluster) || has_data(&service.spec), Invariant::Drained, || {
                format!("{place:?} is parked in cluster {cluster}")
            })?;
        }
        // Without a wanted place, the old replicas stay until the new version serves somewhere.
        let is_settled = standings.iter().all(|(it, _)| matches!(it, Standing::Settled | Standing::Spare));
        self.check_last_orders(is_settled && !standings.is_empty())
    }

    /// Checks that each lead has obeyed its last order, and has a range only for a service that is scaled.
    pub(super) fn check_last_orders(&self, is_settled: bool) -> Result<(), Violation> {
        let Self { scene, app, service, .. } = *self;
        let Some(ranges) = scene.ranges() else { return Ok(()) };
        let scaling = service.spec.scaling();
        // A place that waits to lose its replica keeps the terms that it had.
        let stays =
            |cluster, index| app.wants(&service.name, index) && scene.is_cluster_selected(cluster, service);
        for (_, index, m) in
            self.mandates().filter(|(cluster, index, _)| is_settled && stays(*cluster, *index))
        {
            check(m.role().is_some() == scaling.is_some(), Invariant::Ranges, || {
                format!("{}-{index} is {:?} at its lead", service.name, m.role())
            })?;
        }
        let leads = (0..scene.cluster_count()).filter_map(|cluster| Some((cluster, scene.lead(cluster)?)));
        for (cluster, lead) in leads.filter(|_| scaling.is_some()) {
            let is_lost = |(id, m): (_, &Mandate)| scene.awaits_survivor(id, m.mandate);
            let is_settled = is_settled && !lead.mandates().any(is_lost);
            ranges.check_last_order(cluster, lead, (app.spec.context.uid, &service.name), is_settled)?;
        }
        Ok(())
    }
}
