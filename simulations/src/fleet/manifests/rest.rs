//! Invariant I8 for drawn manifests: what must hold some time after the faults and orders have ended. A `host` is the
//! index of a machine.

use codeco_placement::home::{App, ServiceSpec};
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::api::RolloutPhase;
use codeco_protocol::workload::Workload;

use super::super::world::World;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::runtime::Process;
use crate::generator::sites::CANARY;
use crate::schedules::manifests::{Place, Spot, has_data, has_unjudged_demands, is_same_version};

/// Time for which no copy but a scheduled run may have started, in microseconds.
const QUIET_FOR: u64 = 3_000_000;
/// Time after the end of the faults within which every scheduled time must be followed by a run. It is longer than
/// the period of the schedule that repeats.
const OWED_FOR_MS: u64 = 8_000;

/// The state of a wanted place.
#[derive(Debug, PartialEq, Eq)]
enum Standing {
    Settled,
    /// No node can run its next copy, or its home cannot know of one.
    Blocked,
    /// It has no copy, although a node could run one.
    Missing,
    /// Its copies are outdated, not ready, too many or in a drained cluster, although a node could run the next one.
    Unsettled,
}

/// A service, with its application and the machine of its home.
struct Judged<'a> {
    home: usize,
    app: &'a App,
    service: &'a ServiceSpec,
}

impl World {
    /// Checks that the fleet has come to rest, with everything running that can.
    pub(crate) fn check_rest(&self) -> Result<(), Violation> {
        let unconverged = |problem: Option<String>| {
            problem.map_or(Ok(()), |problem| Err(Violation::of(Invariant::Converges, problem)))
        };
        unconverged(self.unconverged_members())?;
        self.check_words_are_followed()?;
        for (uid, (home, app)) in self.apps() {
            check(!app.deleting, Invariant::Converges, || format!("{uid:?} is still being deleted"))?;
            for service in &app.spec.services {
                self.check_service(&Judged { home, app, service })?;
            }
        }
        let stray = self.copies().find(|(_, process)| self.service_of(&process.workload.replica).is_none());
        unconverged(
            stray.map(|(host, it)| format!("{} is not wanted and runs on n{host}", it.workload.replica)),
        )?;
        unconverged(self.leftovers())?;
        let recent = self.history.last_started.as_ref().filter(|(_, at)| self.now < at + QUIET_FOR);
        check(recent.is_none(), Invariant::Rest, || format!("{recent:?} is started again and again"))
    }

    fn check_service(&self, judged: &Judged<'_>) -> Result<(), Violation> {
        let Judged { home, app, service } = *judged;
        let uid = app.spec.context.uid;
        let spots = self.wanted_spots(service);
        let mut standings = Vec::new();
        for spot in &spots {
            let place = Place { app: uid, service: service.name.clone(), spot: *spot };
            standings.push((self.standing(judged, &place)?, place));
        }
        if has_unjudged_demands(app, service) {
            return Ok(());
        }
        let is_blocked = standings.iter().any(|(standing, _)| *standing == Standing::Blocked);
        if service.spec.schedule().is_some() {
            return if is_blocked { Ok(()) } else { self.check_owed_runs(judged) };
        }
        let rollout = self.home_at(home).and_then(|home| home.progress(uid, &service.name).rollout);
        let all = self.copies().map(|(host, process)| (host, &process.workload));
        let copies: Vec<_> =
            all.filter(|(_, it)| it.replica.app == uid && it.replica.service == service.name).collect();
        let is_wanted = |(host, copy): &(usize, &Workload)| spots.contains(&self.place_of(*host, copy).spot);
        // After a change of `each`, an old copy may hold the index of a place until its turn comes.
        let is_converting = copies.iter().any(|(_, copy)| copy.spec.each() != service.spec.each());
        // A wave needs one healthy cluster, so a group without any waits.
        let awaits_group = rollout.as_ref().is_some_and(|view| view.phase == RolloutPhase::Waiting)
            && app.spec.manifest_json.contains("\"group\"")
            && !copies.iter().any(|copy| self.cluster_of(copy.0) == CANARY && is_wanted(copy));
        // A blocked place uses up the budget or fails its wave, and so holds up the others.
        let is_held_up = awaits_group || is_blocked || (is_converting && service.max_unavailable == 0);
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
                Standing::Settled | Standing::Blocked => true,
                Standing::Missing => awaits_its_turn || (has_failed_run && has_earlier_run(place)),
                Standing::Unsettled => is_held_up,
            };
            check(is_excused, Invariant::Converges, || format!("{place:?} is {standing:?}; {rollout:?}"))?;
        }
        // A change takes places away only after its version serves somewhere.
        let is_unproven =
            service.spec.each().is_some() && standings.iter().all(|(it, _)| *it != Standing::Settled);
        for (host, copy) in copies.iter().filter(|copy| !is_wanted(copy)) {
            let is_drained = self.is_drained(self.cluster_of(*host)) && !is_converting;
            let is_excused = if is_drained { has_data(&copy.spec) } else { is_held_up || is_unproven };
            check(is_excused, if is_drained { Invariant::Drained } else { Invariant::Converges }, || {
                format!("{} is not wanted and runs on n{host}; {rollout:?}", copy.replica)
            })?;
        }
        Ok(())
    }

    fn standing(&self, judged: &Judged<'_>, place: &Place) -> Result<Standing, Violation> {
        let Judged { home, app, service } = *judged;
        let copies: Vec<_> = self.copies_at(place).collect();
        let mut ended = self.history.ended.values().filter(|run| run.place == *place);
        match copies[..] {
            [] if service.spec.schedule().is_none()
                && ended.any(|run| app.is_up_to_date(service, run.generation)) =>
            {
                return Ok(Standing::Settled);
            }
            [(host, process)]
                if !service.spec.is_job()
                    && !self.is_drained(self.cluster_of(host))
                    && process.serves(&process.workload.replica)
                    && app.is_up_to_date(service, process.workload.spec.generation) =>
            {
                self.check_agreement(host, judged, &process.workload)?;
                return Ok(Standing::Settled);
            }
            _ => {}
        }
        let can_run = |host: usize| self.can_run(host, app, service, place);
        // A `fence` copy must stop first, and so must a server that becomes a job.
        let must_stop_first = |process: &Process| {
            process.needs_lease() || (service.spec.is_job() && !process.workload.spec.is_job())
        };
        let has_room = match copies.first() {
            Some((_, process)) if service.max_unavailable == 0 && must_stop_first(process) => false,
            // A copy that may not stop first needs another node of its cluster.
            Some((own, _)) if service.max_unavailable == 0 => {
                self.nodes_of(self.cluster_of(*own)).any(|host| host != *own && can_run(host))
            }
            _ => (0..self.machines.len()).any(can_run),
        };
        // A home on an agent does not know the nodes of other clusters.
        let is_unknown = matches!(place.spot, Spot::Node(host)
            if self.machines[home].cluster().is_some_and(|own| own != self.cluster_of(host)));
        Ok(match copies[..] {
            _ if !has_room || is_unknown || self.may_await_data(app, service, place) => Standing::Blocked,
            [] => Standing::Missing,
            _ => Standing::Unsettled,
        })
    }

    /// Checks that node, lead and home agree on a copy that counts as up to date, and on its specification.
    fn check_agreement(
        &self,
        host: usize,
        judged: &Judged<'_>,
        workload: &Workload,
    ) -> Result<(), Violation> {
        let Judged { app, service, .. } = *judged;
        let Workload { replica, token, spec } = workload;
        let lead = self.lead_of(self.cluster_of(host)).map(|(_, lead)| lead);
        let at_lead = lead.and_then(|lead| lead.mandates().find(|(id, _)| *id == replica)).map(|(_, it)| it);
        let stage = at_lead.map(|mandate| mandate.stage);
        check(
            matches!(stage, Some(Stage::Held(held)) if held.token == *token),
            Invariant::Converges,
            || format!("{replica} runs under {token}, its lead has {stage:?}"),
        )?;
        let entry = app.replicas.get(&(replica.service.clone(), replica.index));
        let at_home = entry.and_then(|entry| entry.mandate.as_ref());
        let accepted = at_home.and_then(|mandate| mandate.accepted.as_ref());
        check(accepted.is_some_and(|(.., accepted)| accepted == token), Invariant::Converges, || {
            format!("{replica} runs under {token}, its home has {at_home:?}")
        })?;
        // A home that has adopted an application may give a generation's number to another specification.
        if self.oracles.excused.contains(&replica.app) {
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

    /// Checks that each replica has run at or after every time that was due until just after the faults.
    fn check_owed_runs(&self, judged: &Judged<'_>) -> Result<(), Violation> {
        let uid = judged.app.spec.context.uid;
        let horizon = self.setting.ended_at.map_or(0, |end| end.0 + OWED_FOR_MS);
        let missed = self.history.owed.iter().find(|(replica, owed)| {
            replica.app == uid
                && replica.service == judged.service.name
                && judged.app.wants(&replica.service, replica.index)
                && owed.due.0 <= horizon
        });
        check(missed.is_none() || self.oracles.excused.contains(&uid), Invariant::Owed, || {
            format!("{:?} has not run", missed.map(|(replica, owed)| (replica.to_string(), owed.due)))
        })
    }
}
