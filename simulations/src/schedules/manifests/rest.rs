//! Invariant I8 for drawn manifests: what must hold some time after the faults and orders have ended.

use codeco_placement::home::{App, ServiceSpec};
use codeco_placement::ledger::Maintenance;
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::api::RolloutPhase;
use codeco_protocol::ids::AppUid;
use codeco_protocol::workload::{Workload, WorkloadSpec};

use super::history::{Place, Spot};
use super::room::has_unjudged_demands;
use super::{Seat, Weather};
use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::runtime::Process;
use crate::generator::sites::CANARY;
use crate::schedules::world::World;

/// The state of a wanted place.
#[derive(Debug, PartialEq, Eq)]
enum Standing {
    Settled,
    /// No node can run its next copy.
    Blocked,
    /// Its copy is pinned to a cordoned node, where it keeps its version and holds up no other.
    Cordoned,
    /// It has no copy, although a node could run one.
    Missing,
    /// Its copies are outdated, not ready or too many, although a node could run the next one.
    Unsettled,
}

/// Returns `true` if two specifications stand for the same version. Homes and leads add to a workload, so they
/// are not compared whole.
pub(crate) fn is_same_version(a: &WorkloadSpec, b: &WorkloadSpec) -> bool {
    a.containers
        .iter()
        .map(|container| &container.image)
        .eq(b.containers.iter().map(|container| &container.image))
        && a.resources == b.resources
        && a.restart == b.restart
        && a.partition == b.partition
        && a.lost_after == b.lost_after
        && a.each() == b.each()
        && a.schedule() == b.schedule()
}

fn unconverged(detail: String) -> Violation {
    Violation::of(Invariant::Converges, detail)
}

impl World {
    /// Checks that the fleet has come to rest, with everything running that can.
    pub(crate) fn check_rest(&mut self) -> Result<(), Violation> {
        let last_started = self.history.last_started.take();
        if let Some(problem) = self.unconverged_members() {
            return Err(unconverged(problem));
        }
        for (seat, uid, app) in self.apps() {
            check(!app.deleting, Invariant::Converges, || format!("{uid:?} is still being deleted"))?;
            for service in &app.spec.services {
                self.check_service(seat, uid, app, service)?;
            }
        }
        if let Some((node, process)) =
            self.copies().find(|(_, process)| self.service_of(&process.workload.replica).is_none())
        {
            return Err(unconverged(format!(
                "{} is not wanted and runs on node {node}",
                process.workload.replica
            )));
        }
        self.check_run_lists()?;
        if let Some(problem) = self.leftovers() {
            return Err(unconverged(problem));
        }
        // A crash amid the outputs of a step may swallow an event.
        let silent = self.history.moved_from_data.difference(&self.history.said_to_leave_data).next();
        check(silent.is_none() || self.setting.weather == Weather::Storm, Invariant::Data, || {
            format!("{silent:?} has left its data without an event")
        })?;
        check(last_started.is_none(), Invariant::Rest, || {
            format!("{last_started:?} is started again and again")
        })
    }

    fn check_service(
        &self,
        seat: Seat,
        uid: AppUid,
        app: &App,
        service: &ServiceSpec,
    ) -> Result<(), Violation> {
        let spots = self.wanted_spots(service);
        let mut standings = Vec::new();
        for spot in &spots {
            let place = Place { app: uid, service: service.name.clone(), spot: *spot };
            standings.push((self.standing(app, service, &place)?, place));
        }
        if has_unjudged_demands(app, service) {
            return Ok(());
        }
        if service.spec.schedule().is_some() {
            let is_blocked = standings.iter().any(|(standing, _)| *standing == Standing::Blocked);
            return if is_blocked { Ok(()) } else { self.check_owed_runs(uid, app, service) };
        }
        let rollout = self.home_at(seat).and_then(|home| home.progress(uid, &service.name).rollout);
        let copies = self.copies().filter(|(_, process)| {
            process.workload.replica.app == uid && process.workload.replica.service == service.name
        });
        let copies: Vec<_> = copies.collect();
        // After a change of `each`, an old copy may hold the index of a place until its turn comes.
        let is_converting =
            copies.iter().any(|(_, process)| process.workload.spec.each() != service.spec.each());
        let copies: Vec<_> = copies
            .into_iter()
            .map(|(node, process)| (node, self.place_of(node, &process.workload).spot))
            .collect();
        // A wave needs one healthy cluster, so a group without any waits.
        let awaits_group = rollout.as_ref().is_some_and(|view| view.phase == RolloutPhase::Waiting)
            && app.spec.manifest_json.contains("\"group\"")
            && !copies.iter().any(|(node, spot)| self.nodes[*node].cluster == CANARY && spots.contains(spot));
        // A blocked place uses up the budget or fails its wave, and so holds up the others.
        let is_held_up = awaits_group
            || (is_converting && service.max_unavailable == 0)
            || standings.iter().any(|(standing, _)| *standing == Standing::Blocked);
        let awaits_its_turn =
            is_held_up && (is_converting || (rollout.is_some() && service.spec.each().is_some()));
        // A job that fails may have a bad version, so the change stops there.
        let has_failed_run = self.history.ended.values().any(|run| {
            (run.place.app, &run.place.service) == (uid, &service.name)
                && run.generation >= service.spec.generation
                && run.has_failed()
        });
        let has_earlier_run = |place: &Place| self.history.ended.values().any(|run| run.place == *place);
        for (standing, place) in &standings {
            let is_excused = match standing {
                Standing::Settled | Standing::Blocked | Standing::Cordoned => true,
                Standing::Missing => awaits_its_turn || (has_failed_run && has_earlier_run(place)),
                Standing::Unsettled => is_held_up,
            };
            check(is_excused, Invariant::Converges, || format!("{place:?} is {standing:?}; {rollout:?}"))?;
        }
        let unwanted = copies.iter().find(|(_, spot)| !spots.contains(spot));
        // A change takes places away only after its version serves somewhere.
        let is_unproven = standings.iter().all(|(standing, _)| *standing != Standing::Settled);
        check(
            unwanted.is_none() || is_held_up || (is_unproven && service.spec.each().is_some()),
            Invariant::Converges,
            || {
                format!(
                    "{uid:?} {} is not wanted and runs at (node, spot) {unwanted:?}; {rollout:?}",
                    service.name
                )
            },
        )
    }

    fn standing(&self, app: &App, service: &ServiceSpec, place: &Place) -> Result<Standing, Violation> {
        let copies: Vec<_> = self.copies_at(place).collect();
        let has_run = || {
            self.history
                .ended
                .values()
                .any(|run| run.place == *place && run.generation >= service.spec.generation)
        };
        match copies[..] {
            [] if service.spec.schedule().is_none() && has_run() => return Ok(Standing::Settled),
            [(node, process)]
                if !service.spec.is_job()
                    && process.serves(&process.workload.replica)
                    && app.is_up_to_date(service, process.workload.spec.generation) =>
            {
                self.check_agreement(node, app, service, &process.workload)?;
                return Ok(Standing::Settled);
            }
            _ => {}
        }
        let can_run = |node: &usize| self.can_run(*node, app, service, place);
        // A `fence` copy must stop first, and so must a server that becomes a job.
        let must_stop_first = |process: &Process| {
            process.needs_lease() || (service.spec.is_job() && !process.workload.spec.is_job())
        };
        let has_room = match copies.first() {
            Some((_, process)) if service.max_unavailable == 0 && must_stop_first(process) => false,
            // A copy that may not stop first needs another node of its cluster.
            Some((own, _)) if service.max_unavailable == 0 => {
                self.nodes_of(self.nodes[*own].cluster).iter().any(|node| node != own && can_run(node))
            }
            _ => (0..self.nodes.len()).any(|node| can_run(&node)),
        };
        Ok(match copies[..] {
            [(node, process)]
                if place.spot == Spot::Node(node)
                    && process.serves(&process.workload.replica)
                    && self.maintenance_of(node) == Some(Maintenance::Cordoned) =>
            {
                Standing::Cordoned
            }
            _ if !has_room || self.may_await_data(app, service, place) => Standing::Blocked,
            [] => Standing::Missing,
            _ => Standing::Unsettled,
        })
    }

    /// Checks that node, lead and home agree on a copy that counts as up to date, and on its specification.
    fn check_agreement(
        &self,
        node: usize,
        app: &App,
        service: &ServiceSpec,
        workload: &Workload,
    ) -> Result<(), Violation> {
        let Workload { replica, token, spec } = workload;
        let host = &self.nodes[node];
        let lead = self.lead_of(host.cluster).map(|(_, lead)| lead);
        let at_lead =
            lead.and_then(|lead| lead.mandates().find(|(id, _)| *id == replica)).map(|(_, mandate)| mandate);
        let stage = at_lead.map(|mandate| mandate.stage);
        check(
            matches!(stage, Some(Stage::Held(held)) if held.token == *token),
            Invariant::Converges,
            || format!("{replica} runs under {token}, its lead has {stage:?}"),
        )?;
        let at_home = app
            .replicas
            .get(&(replica.service.clone(), replica.index))
            .and_then(|entry| entry.mandate.as_ref());
        let accepted = at_home.and_then(|mandate| mandate.accepted.as_ref());
        check(accepted.is_some_and(|(.., accepted)| accepted == token), Invariant::Converges, || {
            format!("{replica} runs under {token}, its home has {at_home:?}")
        })?;
        // A home that has adopted an application may give a generation's number to another specification.
        if self.oracle.excused.contains(&replica.app) {
            return Ok(());
        }
        for (holder, held) in [("node", Some(spec)), ("lead", at_lead.map(|mandate| &mandate.spec))] {
            check(
                held.is_some_and(|held| is_same_version(held, &service.spec)),
                Invariant::Agreement,
                || {
                    let generation = held.map(|held| held.generation);
                    format!(
                        "the {holder} of {replica} has generation {generation:?}, unlike {}",
                        service.spec.generation
                    )
                },
            )?;
        }
        Ok(())
    }

    /// Checks that each replica has run at or after the last time that was due before the faults ended.
    fn check_owed_runs(&self, uid: AppUid, app: &App, service: &ServiceSpec) -> Result<(), Violation> {
        self.check_ordered_runs(uid, &service.name)?;
        let missed = self.history.owed.iter().find(|(replica, owed)| {
            replica.app == uid
                && replica.service == service.name
                && app.wants(&replica.service, replica.index)
                && Some(owed.due) <= self.setting.ended_at
        });
        check(missed.is_none() || self.oracle.excused.contains(&uid), Invariant::Owed, || {
            format!("{:?} has not run", missed.map(|(replica, owed)| (replica.to_string(), owed.due)))
        })
    }
}
