//! Gives drawn orders to the cores, as the commands and their shells would. Times are in microseconds.

use std::sync::Arc;

use codeco_placement::ledger::Maintenance;
use codeco_protocol::api::{FleetRules, WINDOW_LABEL};
use codeco_protocol::ids::{ClusterName, ServiceName};

use crate::engine::invariant::Violation;
use crate::generator;
use crate::generator::{Change, Dice, Habit, Order, Pause, Sight, Step, sites};
use crate::operations::{Effect, Environment, Target, Weather, give_any, give_common, leaders, requests};
use crate::oracles::BadVersion;
use crate::places::{Room, Scene};
use crate::schedules::environment::{FIRST_HOME, SECOND_HOME};
use crate::schedules::event::Event;
use crate::schedules::world::World;

/// Application names. The last belongs to the second home, if there is one.
pub(super) const NAMES: [&str; 3] = ["alpha", "beta", "gamma"];
/// Maximum number of manifests drawn until one suits the habit.
const MANIFESTS_MAX: usize = 16;
/// Length of the cut in a habit: longer than every drawn `lostAfter` and the stop that follows it.
const HABITUAL_CUT: u64 = 18_000_000;

impl World {
    /// Gives one drawn order and schedules the next.
    pub(crate) fn give_an_order(&mut self) -> Result<(), Violation> {
        if !self.faults_active {
            return Ok(());
        }
        if let Some(habit) = self.setting.habit {
            let delay = self.follow(habit)?.draw(&mut self.rng);
            self.after(delay, Event::User);
            return Ok(());
        }
        give_any(self)?;
        // Some orders follow at once, while the last one is still being carried out.
        let delay = if self.rng.chance(35) {
            self.rng.u64(50_000..800_000)
        } else {
            self.rng.u64(800_000..3_500_000)
        };
        self.after(delay, Event::User);
        Ok(())
    }

    /// Takes the next step of a habit, or creates its application. Returns the pause that follows.
    fn follow(&mut self, habit: Habit) -> Result<Pause, Violation> {
        let (step, pause) = if self.setting.apps_created == 0 {
            (Step::Give(Order::Create), Pause::Long)
        } else {
            self.setting.steps_taken += 1;
            habit.step(self.setting.steps_taken - 1)
        };
        if self.setting.steps_taken == 1 && matches!(habit, Habit::Neglecting(_) | Habit::Crashing) {
            self.watch_bad_version(habit);
        }
        match step {
            Step::Wait => {}
            Step::Edit(edit) => {
                requests::on_an_app(self, |world, mut target| {
                    edit(&mut target.manifest);
                    world.apply_target(&target, &[])
                })?;
            }
            Step::Give(order) => {
                if self.give(order)? == Effect::Given {
                    self.shared.drawn.count_order(order);
                }
            }
            Step::Make(change) => {
                if requests::on_an_app(self, |world, target| world.make(change, target))? == Effect::Given {
                    self.shared.drawn.count_order(Order::Change);
                }
            }
            Step::CutOff => (0..self.clusters.len()).for_each(|cluster| self.cut_off(cluster, HABITUAL_CUT)),
        }
        Ok(pause)
    }

    /// Begins to watch the only application, if it suits the habit and all its replicas serve.
    fn watch_bad_version(&mut self, habit: Habit) {
        let Some(target) = self.owned_apps().next().map(Target::of) else {
            return;
        };
        if let Some(at_rest) = self.services_at_rest(target.home, target.uid).pop()
            && habit.suits(&target.manifest)
            // If overrides spare every replica, neither version has ever served in the other clusters.
            && at_rest.serving.iter().any(|(_, cluster)| {
                let [own, common] = [&*self.workload_in(*cluster, &at_rest.service), &at_rest.service.spec];
                own.containers[0].image == common.containers[0].image
            })
        {
            self.shared.oracles.bad_version = Some(BadVersion::new(target.uid, at_rest.service.name));
            self.shared.drawn.count_sight(Sight::BadVersionLeftInPlace);
        }
        if habit == Habit::Neglecting(Order::ClusterLost) && self.shared.setup.weather == Weather::Calm {
            self.shared.setup.weather = Weather::Outages;
            self.note_disturbance();
        }
    }

    pub(crate) fn carry_out(&mut self, order: Order) -> Result<Effect, Violation> {
        self.log.line(self.now, format_args!("order {order:?}"));
        let node = self.rng.usize(..self.nodes.len());
        let cluster = self.nodes[node].cluster;
        match order {
            Order::Create => return self.create(),
            Order::Change => return requests::on_an_app(self, Self::change),
            Order::UncordonCluster => return self.uncordon_a_cluster(),
            Order::ForgetNode => return self.forget_a_node(cluster),
            Order::ReleaseLeadBrake => return self.release_a_lead_brake(),
            Order::ReleaseHomeBrake => return self.release_a_home_brake(cluster),
            Order::ReplaceElectorate => return self.replace_electorate(cluster),
            Order::TakeOver => return self.take_over(),
            Order::ClusterLost => return self.declare_lost(cluster),
            Order::DrainCluster => return self.drain_cluster(&self.clusters[cluster].name.clone(), true),
            Order::Relabel => {
                self.note_disturbance();
                self.setting.cluster_labels[cluster] = sites::cluster_labels(cluster, &mut self.rng);
                self.restart_for_new_region(cluster)?;
            }
            Order::SetRules => {
                let rules = sites::fleet_rules(&self.clusters[cluster].name, &mut self.rng);
                let gave_labels =
                    self.shared.setup.rules.as_ref().is_some_and(|old| old.sets_label(sites::TIER_LABEL));
                if gave_labels && !rules.sets_label(sites::TIER_LABEL) {
                    // A cluster gets its own label back, which counts as a new label of that place.
                    self.note_disturbance();
                } else {
                    self.watch_new_rules();
                }
                self.set_rules(Some(rules))?;
            }
            _ => return give_common(self, order, node),
        }
        Ok(Effect::Given)
    }

    fn create(&mut self) -> Result<Effect, Violation> {
        let name = self.rng.pick(&NAMES);
        let seat = if self.peer.is_some() && name == NAMES[2] { SECOND_HOME } else { FIRST_HOME };
        if self.home_at(seat).is_none()
            || self.owned_apps().any(|(.., app)| app.spec.context.name.as_str() == name)
        {
            return Ok(Effect::Void);
        }
        self.setting.apps_created += 1;
        let uid = generator::plain::uid(self.setting.apps_created);

        let mut manifest = self.shared.setup.generator.manifest(name, &mut self.rng);
        for _ in 0..MANIFESTS_MAX {
            if self.setting.habit.is_none_or(|habit| habit.suits(&manifest)) {
                break;
            }
            manifest = self.shared.setup.generator.manifest(name, &mut self.rng);
        }
        if self.setting.splits_homes {
            super::split_homes::allow_adoption(&mut manifest);
        }
        self.wire_new(&mut manifest);
        self.apply_target(&Target { home: seat, uid, manifest }, &[])
    }

    /// Applies a manifest, and replaces the copies of the services in `renew` even if they are unchanged.
    pub(crate) fn apply_and_watch(
        &mut self,
        target: &Target,
        renew: &[ServiceName],
    ) -> Result<Effect, Violation> {
        let Some(spec) = target.spec() else { return Ok(Effect::Void) };
        let Some(binding) = self.bind(target.home, spec)? else { return Ok(Effect::Void) };
        let at_rest = self.services_at_rest(target.home, target.uid);

        let nodes = self.reachable_nodes();
        let sources = binding
            .spec
            .services
            .iter()
            .any(|service| !service.spec.needs().is_empty())
            .then(|| self.sources_seen_by_homes());
        requests::submit(self, target, binding, renew, |home, now| {
            home.set_nodes(nodes);
            sources.into_iter().for_each(|sources| home.set_sources(now, sources));
        })?;
        self.watch_change(target.uid, &target.manifest, &at_rest);
        self.note_owed_rollback(target.uid, &at_rest);
        Ok(Effect::Given)
    }

    fn change(&mut self, mut target: Target) -> Result<Effect, Violation> {
        let change = self.shared.setup.generator.change(&mut target.manifest, &mut self.rng);
        self.wire_changed(&mut target.manifest);
        requests::apply_change(self, change, &target)
    }

    fn make(&mut self, change: Change, mut target: Target) -> Result<Effect, Violation> {
        self.shared.setup.generator.make(change, &mut target.manifest, &mut self.rng);
        requests::apply_change(self, change, &target)
    }

    fn drain_cluster(&mut self, name: &ClusterName, is_drained: bool) -> Result<Effect, Violation> {
        self.note_disturbance();
        for seat in [FIRST_HOME, SECOND_HOME] {
            self.command_home(seat, |home, now, out| home.drain_cluster(now, name, is_drained, out))?;
        }
        Ok(Effect::Given)
    }

    fn uncordon_a_cluster(&mut self) -> Result<Effect, Violation> {
        let drained: Vec<_> = self.history.drained.iter().map(|(_, name)| name.clone()).collect();
        let Some(name) = self.rng.choice(drained) else { return Ok(Effect::Void) };
        self.drain_cluster(&name, false)
    }

    fn set_rules(&mut self, rules: Option<FleetRules>) -> Result<(), Violation> {
        self.log.line(self.now, format_args!("the rules are {rules:?}"));
        self.shared.setup.rules = rules.map(Arc::new);
        self.setting.rules_set_at = self.now;
        (0..self.nodes.len()).try_for_each(|node| self.tell_rules(node))?;
        self.tell_homes_rules()?;
        self.inform_homes()
    }

    fn forget_a_node(&mut self, cluster: usize) -> Result<Effect, Violation> {
        let leader = self.lead_of(cluster).filter(|(_, lead)| leaders::lost_member(lead).is_some());
        let Some((node, _)) = leader else { return Ok(Effect::Void) };
        let forgotten = leaders::forget_node(self, node)?;
        self.setting.forgotten.extend(forgotten);
        Ok(Effect::Given)
    }

    /// Switches a cluster off, and tells the homes that nothing runs there. Its power returns by itself.
    fn declare_lost(&mut self, cluster: usize) -> Result<Effect, Violation> {
        if self.shared.setup.weather == Weather::Calm {
            return Ok(Effect::Void);
        }
        if let Some(oracle) = &mut self.shared.oracles.bad_version {
            oracle.note_lost_cluster(cluster);
        }
        self.lose_site(cluster)?;
        self.shared.oracles.data.note_lost(self.hosts_of(cluster));
        let name = self.clusters[cluster].name.clone();
        self.command_home(SECOND_HOME, |home, now, out| home.cluster_lost(now, &name, out))?;
        Ok(Effect::Given)
    }

    fn release_a_lead_brake(&mut self) -> Result<Effect, Violation> {
        let mut leads = (0..self.clusters.len()).filter_map(|cluster| self.lead_of(cluster));
        let node =
            leads.find(|(_, lead)| lead.members().any(|(_, member)| member.lost)).map(|(node, _)| node);
        let Some(node) = node else { return Ok(Effect::Void) };
        self.release_brake(node)?;
        Ok(Effect::Given)
    }

    fn release_a_home_brake(&mut self, cluster: usize) -> Result<Effect, Violation> {
        let name = self.clusters[cluster].name.clone();
        let is_silent = |seat: &usize| {
            self.home_at(*seat)
                .is_some_and(|home| home.clusters().any(|facts| facts.name == name && !facts.reachable))
        };
        let Some(seat) = [FIRST_HOME, SECOND_HOME].into_iter().find(is_silent) else {
            return Ok(Effect::Void);
        };
        self.command_home(seat, |home, now, out| home.release_brake(now, &name, out))?;
        Ok(Effect::Given)
    }

    /// Destroys all nodes of a cluster but its lead, which continues alone. They come back with empty disks.
    fn replace_electorate(&mut self, cluster: usize) -> Result<Effect, Violation> {
        if self.shared.setup.weather != Weather::Storm {
            return Ok(Effect::Void);
        }
        leaders::replace_voters(self, cluster, |world, node| {
            world.reboot(node)?;
            world.drop_messages_of(world.nodes[node].config.id);
            world.nodes[node].disk.clear();
            world.shared.oracles.durable.note_lost_ledger(node);
            world.electors[node].disk.clear();
            Ok(())
        })
    }

    /// Lets the second home take an application over while the first is down.
    fn take_over(&mut self) -> Result<Effect, Violation> {
        let keeper = self.home_at(SECOND_HOME).filter(|_| self.home.home.is_none());
        let backup = keeper.and_then(|home| home.backups().find_map(|(uid, backup)| backup.app(uid)));
        backup.map_or(Ok(Effect::Void), |app| requests::take_over(self, SECOND_HOME, app))
    }

    /// Removes what may rightly keep the fleet from converging: drains, rules, windows, wrong clocks, bad
    /// versions and slips. Cordons stay. A member that is down misses this, so every inspection repeats it.
    pub(crate) fn clear_obstacles(&mut self) -> Result<(), Violation> {
        if let Some(oracle) = self.shared.oracles.bad_version.take() {
            oracle.check_end(self, self.now)?;
        }
        if self.shared.setup.ended_at.is_none() {
            self.shared.setup.ended_at = Some(self.wall());
            self.note_disturbance();
            self.shared.setup.clock_errors_ms.clear();
            for labels in &mut self.setting.cluster_labels {
                labels.remove(WINDOW_LABEL);
            }
            self.set_rules(None)?;
        }
        leaders::repeat_impositions(self)?;
        for _ in 0..self.clusters.len() {
            self.uncordon_a_cluster()?;
        }
        for node in 0..self.nodes.len() {
            if self.maintenance_of(node) == Some(Maintenance::Draining) {
                self.set_maintenance(node, Maintenance::Open)?;
            }
        }
        requests::fix_mistakes(self)
    }
}
