//! Random user requests: new applications, changes and deletions. A `host` is the index of a machine; the
//! hubs come first.

use codeco_placement::home::AppSpec;
use codeco_placement::ledger::Maintenance;
use codeco_protocol::messages::AppContext;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, Micros, MilliCpu};
use codeco_protocol::workload::PartitionPolicy;

use super::world::World;
use crate::engine::invariant::Violation;
use crate::generator::{Dice, SERVICE_NAMES, plain};
use crate::operations::Environment;
use crate::oracles::Observation;
use crate::places::Scene;

impl World {
    /// Performs one random request of a user or an operator.
    pub(crate) fn user_request(&mut self, rng: &mut fastrand::Rng) -> Result<(), Violation> {
        if self.draws_manifests() {
            return self.give_an_order(rng);
        }
        self.observe(Observation::Poll)?;
        // One request in twelve sets a node's maintenance state, and one in twelve drains a cluster or undoes
        // that.
        match rng.u8(0..12) {
            0 => {
                let host = rng.usize(self.scenario.fleet.hubs..self.machines.len());
                let maintenance =
                    [Maintenance::Open, Maintenance::Cordoned, Maintenance::Draining][rng.usize(0..3)];
                self.note(host, format_args!("is set to {maintenance:?} by an operator"));
                return self.set_maintenance(host, maintenance);
            }
            1 => {
                let cluster = rng.usize(0..self.clusters.len());
                let drained = rng.bool();
                self.log.line(self.now, format_args!("operator drains c{cluster}: {drained}"));
                return self.set_cluster_drained(cluster, drained);
            }
            _ => {}
        }
        let apps: Vec<(usize, AppSpec)> = self
            .apps()
            .values()
            .filter(|(_, app)| !app.deleting)
            .map(|(host, app)| (*host, app.spec.clone()))
            .collect();
        // 0 adds an application (up to twice the initial number), 1 deletes one, 2 to 4 scale a service, and
        // anything else changes a service's spec.
        let choice = rng.u8(0..8);
        if apps.is_empty() || (choice == 0 && apps.len() < 2 * self.scenario.users.apps) {
            return self.new_app(rng);
        }
        let (host, mut spec) = apps[rng.usize(0..apps.len())].clone();
        let service = rng.usize(0..spec.services.len());
        match choice {
            1 => {
                let AppContext { namespace, name, .. } = &spec.context;
                self.note(host, format_args!("user deletes {name}"));
                let answer =
                    self.command_home(host, |home, now, out| home.delete(now, namespace, name, out))?;
                self.counts.deleted += u64::from(matches!(answer, Some(Ok(_))));
                return Ok(());
            }
            2..=4 => {
                self.counts.scaled += 1;
                let (min, max) = self.scenario.users.replicas;
                spec.services[service].replicas = rng.u32(min.saturating_sub(1)..=max);
            }
            _ => {
                self.counts.changed += 1;
                spec.services[service].spec.resources = self.random_resources(rng);
                // Any new text makes the pod spec differ.
                spec.services[service].spec.pod_spec_json = format!("{}", rng.u8(..));
            }
        }
        self.apply(host, spec)
    }

    /// Applies a new random application at a hub or an agent.
    pub(crate) fn new_app(&mut self, rng: &mut fastrand::Rng) -> Result<(), Violation> {
        if self.draws_manifests() {
            return self.create_first_app(rng);
        }
        let hubs = self.scenario.fleet.hubs;
        let at_agent = hubs == 0 || rng.chance(self.scenario.users.at_agents_percent);
        let host = if at_agent { rng.usize(hubs..self.machines.len()) } else { rng.usize(0..hubs) };
        let spec = self.random_app(rng);
        self.counts.applied += 1;
        self.put_home_to_use(host)?;
        self.apply(host, spec)
    }

    fn apply(&mut self, host: usize, spec: AppSpec) -> Result<(), Violation> {
        let (wall, name) = (self.wall(), spec.context.name.clone());
        let answer = self.command_home(host, |home, now, out| home.apply(now, wall, spec, out))?;
        self.note(host, format_args!("user applies {name}: {answer:?}"));
        Ok(())
    }

    fn random_resources(&self, rng: &mut fastrand::Rng) -> Resources {
        let (min, max) = self.scenario.users.cpu;
        let size = rng.u64(min..=max);
        Resources::new(MilliCpu(size), Bytes(size))
    }

    fn random_app(&mut self, rng: &mut fastrand::Rng) -> AppSpec {
        self.apps_created += 1;
        let users = &self.scenario.users;
        // Few names, so that deleted applications come back under another uid.
        let name_count = 4 * u32::try_from(users.apps.max(1)).unwrap_or(u32::MAX / 4);
        let name = plain::label(&format!("app-{}", self.apps_created % name_count));
        let is_fence = rng.chance(users.fenced_percent);
        let partition = if is_fence { PartitionPolicy::Fence } else { PartitionPolicy::Autonomous };
        let mut services = Vec::new();
        for service in &SERVICE_NAMES[..rng.usize(1..=2)] {
            let replicas = rng.u32(users.replicas.0..=users.replicas.1);
            let mut spec = plain::workload(&name, self.random_resources(rng), partition);
            if rng.chance(users.lost_after_percent) {
                spec.lost_after = Some(Micros::from_secs(users.lost_after_s));
            }
            services.push(plain::service(service, replicas, spec, 6, rng));
        }
        let has_channel = services.len() == 2 && rng.bool();
        let is_adoptable = !is_fence && rng.chance(users.adopt_percent);
        let profile = rng.pick(&plain::PROFILES);
        let mut app = plain::app(plain::uid(self.apps_created), name, profile, services);
        if has_channel {
            app.context.channels.push(plain::channel());
        }
        if is_adoptable {
            app.context.demands.adopt_after = Some(Micros::from_secs(users.adopt_after_s));
        }
        app
    }
}
