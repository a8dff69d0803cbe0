//! Simulated user requests: apply, change, scale and delete applications.
//!
//! A schedule is one simulated run. Its chore, if it has one, is a special operator action that it tests.

use codeco_placement::home::AppSpec;
use codeco_placement::ledger::Maintenance;
use codeco_protocol::extension::{Extension, Extensions, numbers};
use codeco_protocol::ids::AppName;
use codeco_protocol::messages::Profile;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::workload::{ContainerSpec, PartitionPolicy, WorkloadSpec};

use crate::engine::invariant::Violation;
use crate::generator::{Dice, NAMESPACE, SERVICE_NAMES, plain};
use crate::operations::{Environment, leaders};
use crate::places::Scene;
use crate::schedules::chores::Chore;
use crate::schedules::environment::FIRST_HOME;
use crate::schedules::event::Event;
use crate::schedules::world::World;

/// Application names. There are few, so that deleted applications come back under another uid.
const NAMES: [&str; 5] = ["alpha", "beta", "gamma", "delta", "epsilon"];

impl World {
    /// Performs one user request and schedules the next.
    pub(crate) fn user_request(&mut self) -> Result<(), Violation> {
        // Requests end with the faults, so that the fleet can converge.
        if !self.faults_active {
            return Ok(());
        }
        let delay = self.rng.u64(200_000..3_500_000);
        self.after(delay, Event::User);
        // Three requests in nine come from operators; the rest concern an application.
        match self.rng.u8(0..9) {
            0 => return self.operate_on_a_node(),
            1 => return self.operate_on_a_cluster(),
            2 => {
                return leaders::plan_random_moves(self)
                    .map(|is_accepted| self.counts.plans += u64::from(is_accepted));
            }
            _ => {}
        }
        // A schedule with a chore uses only two names, so that more requests change a running application.
        let name_count = if self.chores.kind.is_some() { 2 } else { NAMES.len() };
        let name: AppName = plain::label(NAMES[self.rng.usize(0..name_count)]);
        let namespace = plain::label(NAMESPACE);
        let wall = self.wall();
        let choice = self.rng.u8(0..8);
        let fresh = self.new_app(&name);
        let Some(home) = &self.home.home else { return Ok(()) };
        let existing = home.find(&namespace, &name).map(|(_, app)| app.spec.clone());
        // An unknown name is applied. Otherwise `choice` selects: 0 and 1 delete, 2 to 4 scale, 5 to 7 change
        // the spec. With `ChangedPolicy`, 3 to 7 switch the partition policy instead.
        let spec = match (existing, choice) {
            (None, _) => {
                self.counts.applied += 1;
                fresh
            }
            (Some(_), 0..=1) => {
                self.counts.deleted += 1;
                self.log.line(self.now, format_args!("user deletes {name}"));
                return self
                    .command_home(FIRST_HOME, |home, now, out| home.delete(now, &namespace, &name, out))
                    .map(drop);
            }
            (Some(mut spec), 3..) if self.chores.kind == Some(Chore::ChangedPolicy) => {
                self.counts.policy_changes += 1;
                for service in &mut spec.services {
                    service.spec.partition = match service.spec.partition {
                        PartitionPolicy::Fence => PartitionPolicy::Autonomous,
                        PartitionPolicy::Autonomous => PartitionPolicy::Fence,
                    };
                }
                spec
            }
            (Some(mut spec), 2..=4) => {
                self.counts.scaled += 1;
                let index = self.rng.usize(0..spec.services.len());
                spec.services[index].replicas = self.rng.u32(0..=4);
                spec
            }
            (Some(mut spec), _) => {
                self.counts.changed += 1;
                let index = self.rng.usize(0..spec.services.len());
                spec.services[index].spec.resources = random_resources(&mut self.rng);
                // Any new text makes the pod spec differ.
                spec.services[index].spec.pod_spec_json = format!("{}", self.rng.u8(..));
                spec
            }
        };
        let applied = self.command_home(FIRST_HOME, |home, now, out| home.apply(now, wall, spec, out))?;
        self.log.line(self.now, format_args!("user applies {name}: {applied:?}"));
        Ok(())
    }

    /// An operator cordons, drains or uncordons a random node.
    fn operate_on_a_node(&mut self) -> Result<(), Violation> {
        let node = self.rng.usize(0..self.nodes.len());
        let maintenance =
            [Maintenance::Open, Maintenance::Cordoned, Maintenance::Draining][self.rng.usize(0..3)];
        self.set_maintenance(node, maintenance)
    }

    /// Uncordons all nodes. Nodes that are down are uncordoned when they restart.
    pub(crate) fn open_all_nodes(&mut self) -> Result<(), Violation> {
        (0..self.nodes.len()).try_for_each(|node| self.set_maintenance(node, Maintenance::Open))
    }

    /// An operator starts or ends the drain of a random cluster.
    fn operate_on_a_cluster(&mut self) -> Result<(), Violation> {
        let cluster = self.rng.usize(0..self.clusters.len());
        let drained = self.rng.bool();
        self.set_cluster_drained(cluster, drained)
    }

    pub(crate) fn set_cluster_drained(&mut self, cluster: usize, drained: bool) -> Result<(), Violation> {
        let name = self.clusters[cluster].name.clone();
        let answer =
            self.command_home(FIRST_HOME, |home, now, out| home.drain_cluster(now, &name, drained, out))?;
        if answer == Some(true) {
            self.counts.cluster_drains += u64::from(drained);
            self.log.line(self.now, format_args!("operator drains cluster {name}: {drained}"));
        }
        Ok(())
    }

    /// Builds a random application with a new uid.
    fn new_app(&mut self, name: &AppName) -> AppSpec {
        self.setting.apps_created += 1;
        let rng = &mut self.rng;
        let avoids_fence = self.detector.as_ref().is_some_and(|detector| detector.avoids_fence);
        let is_fence = rng.u8(0..3) < 2 && !avoids_fence;
        let partition = if is_fence { PartitionPolicy::Fence } else { PartitionPolicy::Autonomous };
        let mut services = Vec::new();
        for service in &SERVICE_NAMES[..rng.usize(1..=2)] {
            let replicas = rng.u32(1..=3);
            let spec = WorkloadSpec {
                containers: vec![ContainerSpec { name: "c".into(), ..ContainerSpec::default() }],
                extensions: extensions_of(name),
                ..plain::workload(name, random_resources(rng), partition)
            };
            services.push(plain::service(service, replicas, spec, 4, rng));
        }
        let profile = rng.pick(&plain::PROFILES);
        let mut app = plain::app(plain::uid(self.setting.apps_created), name.clone(), profile, services);
        if app.services.len() == 2 && matches!(profile, Profile::Resilience | Profile::Cost) {
            app.context.channels.push(plain::channel());
        }
        app
    }
}

/// Returns the extensions of an application's workloads, which no member knows. Three of the five names have one.
pub(crate) fn extensions_of(name: &AppName) -> Extensions {
    let mut extensions = Extensions::NONE;
    if NAMES[..3].contains(&name.as_str()) {
        let extension =
            Extension { number: numbers::UNASSIGNED, bytes: name.as_str().as_bytes().to_vec().into() };
        extensions.insert(extension).unwrap_or_else(|_| unreachable!("an empty list has room"));
    }
    extensions
}

fn random_resources(rng: &mut fastrand::Rng) -> Resources {
    Resources::new(MilliCpu(rng.u64(1..=7) * 100), Bytes(rng.u64(1..=7) * 100))
}
