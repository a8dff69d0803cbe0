//! Invariant I8 for one service: what must hold some time after the faults and orders have ended.
//!
//! A replica need not run, or be updated, if no node fits it or has its claim.

use codeco_placement::home::{App, Home, ServiceSpec};
use codeco_placement::lead::{Lead, Mandate};
use codeco_placement::ledger::Maintenance;
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::api::RolloutPhase;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::objects::Need;
use codeco_protocol::workload::{Workload, WorkloadSpec};

use super::room::{has_unjudged_demands, has_unjudged_needs};
use super::sources::{has_sources, has_sources_beside};
use super::{Place, Room, Scene, Spot, has_data};
use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check, check_unless};
use crate::engine::runtime::Process;
use crate::generator::sites::CANARY;
use crate::operations::Weather;
use crate::oracles::Oracles;
use crate::places::{Outlook, assignment_of, mandate_of};

/// The state of a wanted place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Settled,
    /// It is a spare without a copy, which is parked or has yet to be given to a cluster.
    Spare,
    /// No node can run its next copy, or its home cannot know of one.
    Blocked,
    /// Its copy is pinned to a cordoned node, where it keeps its version and holds up no other.
    Cordoned,
    /// It has no copy, although a node could run one.
    Missing,
    /// Its copies are outdated, not ready, too many or in a drained cluster, although a node could run the next one.
    Unsettled,
}

/// A service in its world.
pub(crate) struct Judged<'a, S> {
    pub(crate) scene: &'a S,
    pub(crate) oracles: &'a Oracles,
    pub(crate) home: &'a Home,
    pub(crate) outlook: Outlook,
    pub(crate) app: &'a App,
    pub(crate) service: &'a ServiceSpec,
}

/// Returns `true` if two specifications stand for the same version. Homes and leads add to a workload, so they
/// are not compared whole. `in_place.rs` checks the listed objects.
pub(crate) fn is_same_version(a: &WorkloadSpec, b: &WorkloadSpec) -> bool {
    a.containers
        .iter()
        .map(|container| &container.image)
        .eq(b.containers.iter().map(|container| &container.image))
        && a.requested() == b.requested()
        && a.carried_for(Need::NamedByPod).eq(b.carried_for(Need::NamedByPod))
        && a.admission() == b.admission()
        && a.restart == b.restart
        && a.partition == b.partition
        && a.lost_after == b.lost_after
        && a.each() == b.each()
        && a.schedule() == b.schedule()
}

impl<S: Scene> Judged<'_, S> {
    /// Checks that everything of the service runs that can.
    pub(crate) fn check(&self) -> Result<(), Violation> {
        self.check_places().and_then(|()| self.check_updates_arrived()).map_err(|mut violation| {
            violation.detail += &self.describe_views();
            violation
        })
    }

    fn check_places(&self) -> Result<(), Violation> {
        let Self { scene, home, app, service, .. } = *self;
        let uid = app.spec.context.uid;
        let spots = scene.wanted_spots(uid, service);
        let mut standings = Vec::new();
        for spot in &spots {
            let place = Place { app: uid, service: service.name.clone(), spot: *spot };
            standings.push((self.standing(&place)?, place));
        }
        let unjudged = Exemption::UnjudgedDemand.when(
            has_unjudged_demands(app, service) || self.has_share_of_earlier_job() || self.has_unknown_limit(),
        );
        if unjudged.is_some() {
            self.check_last_orders(false)?;
        } else {
            self.check_ranges(&standings)?;
        }
        let is_blocked = standings.iter().any(|(standing, _)| *standing == Standing::Blocked);
        if service.spec.schedule().is_some() {
            return self.check_owed_runs(&standings, unjudged);
        }
        let rollout = home.progress(uid, &service.name).rollout;
        let all = scene.copies().map(|(host, process)| (host, &process.workload));
        let copies: Vec<_> =
            all.filter(|(_, it)| it.replica.app == uid && it.replica.service == service.name).collect();
        self.check_sources(&copies, unjudged)?;
        let is_wanted = |(host, copy): &(usize, &Workload)| spots.contains(&scene.place_of(*host, copy).spot);
        // After a change of `each`, an old copy may hold the index of a place until its turn comes.
        let is_converting = copies.iter().any(|(_, copy)| copy.spec.each() != service.spec.each());
        // A copy under a lost mandate proves no version, nor does one without its sources or on a cordoned node.
        let mut current = copies.iter().filter(|(host, copy)| {
            let place = scene.place_of(*host, copy);
            let held = scene.lead(scene.cluster_of(*host)).and_then(|lead| mandate_of(lead, &copy.replica));
            !scene.awaits_survivor(&copy.replica, copy.token.mandate)
                && has_sources(scene, *host, &copy.spec, &place)
                && held.and_then(Mandate::without_source).is_none()
                && !standings.contains(&(Standing::Cordoned, place))
        });
        // A wave needs one healthy cluster, so a group without any waits.
        let awaits_group = rollout.as_ref().is_some_and(|view| view.phase == RolloutPhase::Waiting)
            && app.spec.manifest_json.contains("\"group\"")
            && !current.any(|copy| scene.cluster_of(copy.0) == CANARY && is_wanted(copy))
            && !(self.has_parked_first(CANARY) && scene.is_cluster_selected(CANARY, service));
        let may_stay = |host, copy| {
            self.keeps_lost_source(host, copy) || self.is_unknown(scene.place_of(host, copy).spot)
        };
        let awaits_closed_node = |(standing, place): &(Standing, Place)| {
            *standing == Standing::Missing && self.is_tied_to_closed_node(place)
        };
        // Its source is stale in every selected cluster, so its next copy fits nowhere.
        let lacks_source = |(host, copy): &(usize, &Workload)| {
            !scene.is_selected(*host, service) && self.keeps_lost_source(*host, copy)
        };
        // A blocked place uses up the budget or fails its wave, and so holds up the others.
        let is_held_up = awaits_group
            || is_blocked
            || (rollout.is_some() && standings.iter().any(awaits_closed_node))
            || copies.iter().any(lacks_source)
            || copies.iter().any(|(host, it)| self.is_kept_from_following(*host, it))
            || self.oracles.runs.has_failed(uid, service)
            || (is_converting && service.max_unavailable == 0);
        let awaits_its_turn =
            is_held_up && (is_converting || (rollout.is_some() && service.spec.each().is_some()));

        // The run may be from a version with another `each`.
        let has_earlier_run = |place: &Place| {
            self.oracles.runs.ended().any(|run| {
                run.place == *place
                    || Place { spot: Spot::Index(run.replica.index), ..run.place.clone() } == *place
            })
        };
        for (standing, place) in &standings {
            let is_waiting = match standing {
                Standing::Settled | Standing::Spare | Standing::Blocked | Standing::Cordoned => false,
                // An earlier run that has ended waits for its turn like an outdated copy.
                Standing::Missing => {
                    awaits_its_turn
                        || (is_held_up && (has_earlier_run(place) || self.has_outdated_mandate(place)))
                }
                Standing::Unsettled => is_held_up,
            };
            let exemption = unjudged.or(Exemption::StoppedRollout.when(is_waiting));
            let is_right = !matches!(standing, Standing::Missing | Standing::Unsettled);
            check_unless(exemption, is_right, Invariant::Converges, || {
                format!("{place:?} is {standing:?}; {rollout:?}")
            })?;
        }
        // A change takes places away only after its version serves somewhere.
        let is_unproven =
            service.spec.each().is_some() && standings.iter().all(|(it, _)| *it != Standing::Settled);
        for (host, copy) in copies.iter().filter(|copy| !is_wanted(copy)) {
            let is_drained = scene.stays_drained(scene.cluster_of(*host)) && !is_converting;
            let is_excused =
                if is_drained { has_data(&copy.spec) } else { is_unproven || may_stay(*host, copy) };
            let exemption = unjudged.or(Exemption::StoppedRollout.when(is_held_up && !is_drained));
            check_unless(
                exemption,
                is_excused,
                if is_drained { Invariant::Drained } else { Invariant::Converges },
                || format!("{} is not wanted and runs on node {host}; {rollout:?}", copy.replica),
            )?;
        }
        Ok(())
    }

    /// Checks that each replica of a scheduled job has run for its last request, and for the last time that was due.
    fn check_owed_runs(
        &self,
        standings: &[(Standing, Place)],
        unjudged: Option<Exemption>,
    ) -> Result<(), Violation> {
        let Self { scene, oracles, app, service, .. } = *self;
        let is_any_blocked = standings.is_empty() || standings.iter().any(|(it, _)| *it == Standing::Blocked);
        for index in app.wanted(service) {
            let replica = ReplicaId { app: app.spec.context.uid, service: service.name.clone(), index };
            if !standings
                .iter()
                .any(|(it, place)| *it != Standing::Blocked && self.has_index(place.spot, index))
            {
                continue;
            }
            let accepted = assignment_of(app, &replica).and_then(|held| held.accepted.as_ref());
            let is_behind = accepted.is_none_or(|(generation, ..)| *generation < service.spec.generation);
            let may_lack_node = has_unjudged_needs(app, service) || self.has_unknown_limit();
            let may_wait = is_behind || (oracles.runs.lacks_node(&replica) && may_lack_node);
            let unjudged = unjudged.filter(|_| may_wait);
            let exemption = unjudged.or(Exemption::StoppedRollout.when(is_behind && is_any_blocked));
            let missed = oracles.runs.owed_at(&replica).filter(|due| Some(*due) <= scene.setup().ended_at);
            check_unless(exemption, missed.is_none(), Invariant::Owed, || {
                format!("{replica} has not run for {missed:?}")
            })?;
            if scene.setup().weather == Weather::Calm && oracles.runs.has_orders(replica.app) {
                // A request waits behind a change that its replica has yet to get.
                let is_stopped = is_behind && oracles.runs.has_failed(replica.app, service);
                let exemption = exemption.or(Exemption::StoppedRollout.when(is_stopped));
                check_unless(
                    exemption,
                    !oracles.runs.owes_ordered_run(&replica),
                    Invariant::Ordered,
                    || format!("{replica} has not run"),
                )?;
            }
        }
        Ok(())
    }

    /// Returns `true` if the home has given a spot to the replica with this index.
    fn has_index(&self, spot: Spot, index: u32) -> bool {
        let Self { scene, app, service, .. } = *self;
        let key = (service.name.clone(), index);
        let pin = app.replicas.get(&key).and_then(|entry| entry.pin.as_ref());
        match spot {
            Spot::Index(own) | Spot::Share(_, own) => own == index,
            Spot::Cluster(cluster) => pin.is_some_and(|pin| pin.cluster == *scene.cluster_name(cluster)),
            Spot::Node(host) => {
                pin.and_then(|pin| pin.node.as_ref()).map(|(name, _)| name)
                    == scene.node(host).map(|node| &node.config.name)
            }
            Spot::Source(class, id) => {
                app.source_of(&key).is_some_and(|tie| class == tie.class && id == tie.id)
            }
        }
    }

    /// Returns `true` if a place may wait for a node that has its service's data.
    pub(super) fn may_await_data(&self, place: &Place) -> bool {
        let Self { scene, oracles, app, service, .. } = *self;
        // A home without its memory cannot know that a copy was refused before it could write.
        let may_have_run = |host| match place.spot {
            Spot::Index(index) if self.may_assume_data() => {
                let replica = ReplicaId { app: place.app, service: place.service.clone(), index };
                oracles.history.was_committed_on(&replica, host)
            }
            _ => false,
        };
        let may_have_data = |host: &usize| oracles.data.has_been_on(place, *host) || may_have_run(*host);
        let mut hosts = scene.hosts().filter(may_have_data).filter(|host| scene.covers(place.spot, *host));
        // A copy that stays with its data cannot overlap with its successor.
        has_data(&service.spec)
            && hosts.any(|host| service.max_unavailable == 0 || !scene.can_run(host, app, service, place))
    }

    fn standing(&self, place: &Place) -> Result<Standing, Violation> {
        let Self { scene, app, service, .. } = *self;
        let copies: Vec<_> = scene.copies_at(place).collect();
        if let Spot::Cluster(cluster) = place.spot
            && scene.count_in(cluster, service) > 1
        {
            return self.standing_of_several(place, cluster, &copies);
        }
        if let Some(standing) = self.standing_if_parked(place, &copies) {
            return Ok(standing);
        }
        let has_run = || {
            self.oracles
                .runs
                .ended()
                .any(|run| run.place == *place && app.is_up_to_date(service, run.generation))
        };
        match copies[..] {
            [] if service.spec.schedule().is_none() && has_run() => return Ok(Standing::Settled),
            [(host, process)]
                if !service.spec.is_job()
                    && !scene.stays_drained(scene.cluster_of(host))
                    && process.serves(&process.workload.replica)
                    && !scene.awaits_survivor(&process.workload.replica, process.workload.token.mandate)
                    && self.is_up_to_date(scene.cluster_of(host), &process.workload.spec) =>
            {
                self.check_agreement(host, &process.workload)?;
                return Ok(Standing::Settled);
            }
            _ => {}
        }
        Ok(match copies[..] {
            [(host, process)]
                if place.spot == Spot::Node(host)
                    && process.serves(&process.workload.replica)
                    && scene.maintenance_of(host) == Some(Maintenance::Cordoned) =>
            {
                Standing::Cordoned
            }
            _ if self.is_unknown(place.spot)
                || self.outlook.has_unheard_rival
                || !self.has_room(place, copies.first().copied().or_else(|| self.converting_copy(place)))
                || self.may_await_data(place) =>
            {
                Standing::Blocked
            }
            [] => Standing::Missing,
            _ => Standing::Unsettled,
        })
    }

    /// Returns `true` if the home counts a workload in a cluster as the newest.
    pub(super) fn is_up_to_date(&self, cluster: usize, spec: &WorkloadSpec) -> bool {
        self.app.is_up_to_date_in(self.service, self.scene.cluster_name(cluster), spec.generation)
    }

    /// Judges a cluster to which an override gives several replicas.
    fn standing_of_several(
        &self,
        place: &Place,
        cluster: usize,
        copies: &[(usize, &Process)],
    ) -> Result<Standing, Violation> {
        let Self { scene, app, service, .. } = *self;
        let wanted = scene.count_in(cluster, service) as usize;
        let is_current = |(_, process): &(usize, &Process)| {
            process.serves(&process.workload.replica) && self.is_up_to_date(cluster, &process.workload.spec)
        };
        if copies.len() >= wanted && copies.iter().all(is_current) {
            copies.iter().try_for_each(|(host, process)| self.check_agreement(*host, &process.workload))?;
            return Ok(if copies.len() == wanted { Standing::Settled } else { Standing::Unsettled });
        }
        // `can_run` does not count the copies of the place itself, so only a node without one is sure to have room.
        let is_spare = |host: &usize| {
            copies.iter().all(|(own, _)| own != host) && scene.can_run(*host, app, service, place)
        };
        // A next copy gets an exclusive source only from the copy that it replaces, if any.
        let has_node = |replaced: Option<&Workload>| {
            let is_rival = |_, other: &Workload| Some(other) != replaced;
            let mut spare = scene.hosts().filter(is_spare);
            spare.any(|host| has_sources_beside(scene, host, &service.spec, place.spot, is_rival))
        };
        let mut outdated = copies.iter().filter(|copy| !is_current(copy));
        let has_room = service.spread.per_cluster.or(service.spread.per_zone).is_none()
            && service.max_unavailable > 0
            && !self.outlook.has_unheard_rival
            && (copies.len() >= wanted || has_node(None))
            && outdated.all(|(_, process)| has_node(Some(&process.workload)));
        Ok(match copies.len() {
            _ if !has_room => Standing::Blocked,
            present if present < wanted => Standing::Missing,
            _ => Standing::Unsettled,
        })
    }

    /// Returns the mandates of the service's earlier versions that a cluster holds.
    fn outdated_mandates(&self, cluster: usize) -> impl Iterator<Item = &Mandate> {
        let Self { scene, app, service, .. } = *self;
        let mandates = scene.lead(cluster).into_iter().flat_map(Lead::mandates);
        let own =
            mandates.filter(move |(id, _)| id.app == app.spec.context.uid && id.service == service.name);
        own.map(|(_, mandate)| mandate).filter(move |it| !self.is_up_to_date(cluster, &it.spec))
    }

    /// Returns `true` if a replica's earlier version cannot start, because the node with its data is cordoned or full.
    fn is_tied_to_closed_node(&self, place: &Place) -> bool {
        let Spot::Index(index) = place.spot else { return false };
        let replica = ReplicaId { app: place.app, service: place.service.clone(), index };
        (0..self.scene.cluster_count()).any(|cluster| {
            let Some(held) = self.scene.lead(cluster).and_then(|it| mandate_of(it, &replica)) else {
                return false;
            };
            let earlier = ServiceSpec { spec: held.spec.clone(), ..self.service.clone() };
            let host = held.data_node().and_then(|node| self.scene.host_of(node.id));
            !self.is_up_to_date(cluster, &held.spec)
                && host.is_some_and(|host| !self.scene.can_run(host, self.app, &earlier, place))
        })
    }

    /// Returns `true` if a place has a replica of an earlier version that only its update could start.
    fn has_outdated_mandate(&self, place: &Place) -> bool {
        match place.spot {
            Spot::Index(_) => self.is_tied_to_closed_node(place),
            Spot::Source(..) => (0..self.scene.cluster_count())
                .flat_map(|cluster| self.outdated_mandates(cluster))
                .any(|mandate| super::sources::spot_of(&mandate.spec) == place.spot),
            Spot::Cluster(cluster) | Spot::Share(cluster, _) => {
                self.outdated_mandates(cluster).next().is_some()
            }
            Spot::Node(host) => {
                let id = self.scene.node(host).map(|node| node.config.id);
                let mut mandates = self.outdated_mandates(self.scene.cluster_of(host));
                mandates.any(|mandate| mandate.stage.placement().map(|copy| copy.node) == id)
            }
        }
    }

    /// Returns `true` if a replica that is still a job has a share of `maxPerCluster`, with a copy or without.
    fn has_share_of_earlier_job(&self) -> bool {
        let mut mandates =
            (0..self.scene.cluster_count()).flat_map(|cluster| self.outdated_mandates(cluster));
        self.service.spread.per_cluster.is_some() && mandates.any(|mandate| mandate.spec.is_job())
    }

    /// Returns `true` if an energy limit is a share of only those clusters that an agent, as the home, hears of.
    fn has_unknown_limit(&self) -> bool {
        self.app.spec.context.demands.energy_limit_percent.is_some() && self.outlook.cluster.is_some()
    }

    /// Returns `true` for a node that the home does not know.
    fn is_unknown(&self, spot: Spot) -> bool {
        let Spot::Node(host) = spot else { return false };
        self.outlook.cluster.is_some_and(|own| own != self.scene.cluster_of(host))
    }

    /// Returns `true` if the home cannot know that an earlier version has left no data.
    fn may_assume_data(&self) -> bool {
        (self.outlook.has_restarted || self.oracles.ownership.is_inherited(self.app.spec.context.uid))
            && has_data(&self.service.spec)
    }

    /// Returns the copy of a version with `each` that still has the index of a place.
    fn converting_copy(&self, place: &Place) -> Option<(usize, &Process)> {
        self.scene.copies().find(|(_, process)| {
            let replica = &process.workload.replica;
            (replica.app, &replica.service) == (place.app, &place.service)
                && self.has_index(place.spot, replica.index)
        })
    }

    /// Returns `true` if the next copy of a place can follow its `present` one.
    fn has_room(&self, place: &Place, present: Option<(usize, &Process)>) -> bool {
        let Self { scene, app, service, .. } = *self;
        let can_run = |host| scene.can_run(host, app, service, place);
        // A `fence` copy must stop first, and so must one with an exclusive source, and a server that becomes a job.
        let must_stop_first = |process: &Process| {
            process.is_fence()
                || process.workload.spec.bound_sources().iter().any(|source| source.exclusive)
                || (service.spec.is_job() && !process.workload.spec.is_job())
        };
        match present {
            Some((_, process)) if service.max_unavailable == 0 && must_stop_first(process) => false,
            // A copy that may not stop first needs another node of its cluster.
            Some((own, _)) if service.max_unavailable == 0 => scene.neighbours(own).any(can_run),
            Some((own, process))
                if process.serves(&process.workload.replica)
                    && scene.is_successor_rejected(own, app, service, place) =>
            {
                false
            }
            // A home that is new or has restarted takes it that the present copy has written data too.
            Some((own, _)) if self.may_assume_data() => can_run(own) || scene.neighbours(own).any(can_run),
            _ => scene.hosts().any(can_run),
        }
    }

    /// Checks that node, lead and home agree on a copy that counts as up to date, and on its specification.
    fn check_agreement(&self, host: usize, workload: &Workload) -> Result<(), Violation> {
        let Self { scene, app, service, .. } = *self;
        let Workload { replica, token, spec } = workload;
        let lead = scene.lead(scene.cluster_of(host));
        let at_lead = lead.and_then(|lead| lead.mandates().find(|(id, _)| *id == replica)).map(|(_, it)| it);
        let stage = at_lead.map(|mandate| mandate.stage);
        check(
            matches!(stage, Some(Stage::Held(held)) if held.token == *token),
            Invariant::Converges,
            || format!("{replica} runs under {token}, its lead has {stage:?}"),
        )?;
        let entry = app.replicas.get(&(replica.service.clone(), replica.index));
        let accepted = entry.and_then(|entry| entry.mandate.as_ref()?.accepted.as_ref());
        check(accepted.is_some_and(|(.., accepted)| accepted == token), Invariant::Converges, || {
            format!("{replica} runs under {token}, its home has {accepted:?}")
        })?;

        let expected = scene.workload_in(scene.cluster_of(host), service);
        for (holder, held) in [("node", Some(spec)), ("lead", at_lead.map(|mandate| &mandate.spec))] {
            check(held.is_some_and(|held| is_same_version(held, &expected)), Invariant::Agreement, || {
                let generation = held.map(|held| held.generation);
                format!(
                    "the {holder} of {replica} has generation {generation:?}, unlike {}",
                    service.spec.generation
                )
            })?;
        }
        Ok(())
    }
}
