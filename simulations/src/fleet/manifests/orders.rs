//! Draws the orders of users and operators, and gives those of operators. A `host` is the index of a machine, and
//! times are in microseconds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::home::Home;
use codeco_placement::lead::Lead;
use codeco_protocol::api::{FleetRules, WINDOW_LABEL};
use codeco_protocol::units::WallTime;
use fastrand::Rng;

use super::super::machine::machine_of;
use super::super::world::{Event, World};
use super::every_home::HomeOrder;
use crate::engine::invariant::Violation;
use crate::generator::{Dice, Order, plain, sites};
use crate::operations::{Effect, Environment, Target, give_any, give_common, leaders, requests};
use crate::places::Scene;

/// The names of applications. They are few, so that deleted applications come back under another uid.
pub(super) const NAMES: [&str; 5] = ["alpha", "beta", "gamma", "delta", "epsilon"];
/// Time after the end of the faults within which every scheduled time must be followed by a run. It is longer than
/// the period of the schedule that repeats.
const OWED_FOR_MS: u64 = 8_000;
/// Time for which machines stay off after an operator has declared them gone.
const GONE_FOR: Range<u64> = 5_000_000..15_000_000;
/// Time that an agent takes to restart with other options.
const RESTART_TAKES: u64 = 200_000;

impl World {
    /// Gives one drawn order.
    pub(crate) fn give_an_order(&mut self, rng: &mut Rng) -> Result<(), Violation> {
        self.operation_rng = rng.fork();
        match give_any(self)? {
            Some(Order::Change) => self.counts.changed += 1,
            Some(Order::Scale) => self.counts.scaled += 1,
            Some(Order::Delete) => self.counts.deleted += 1,
            _ => {}
        }
        Ok(())
    }

    /// Applies one of the applications with which a run begins.
    pub(crate) fn create_first_app(&mut self, rng: &mut Rng) -> Result<(), Violation> {
        if self.create(rng)? == Effect::Given {
            self.shared.drawn.count_order(Order::Create);
        }
        Ok(())
    }

    /// Applies a new application at a hub or an agent. Its name may be that of one whose home is down.
    fn create(&mut self, rng: &mut Rng) -> Result<Effect, Violation> {
        let home = self.draw_entry(rng);
        let is_free =
            |name: &&str| self.owned_apps().all(|(.., app)| app.spec.context.name.as_str() != *name);
        let free: Vec<&str> = NAMES.into_iter().filter(is_free).collect();
        let (Some(name), true) = (rng.choice(free), self.is_home_idle(home)) else { return Ok(Effect::Void) };
        self.apps_created += 1;
        self.counts.applied += 1;
        let uid = plain::uid(self.apps_created);
        let manifest = self.shared.setup.generator.manifest(name, rng);
        self.put_home_to_use(home)?;
        self.apply_target(&Target { home, uid, manifest }, &[])
    }

    /// Draws the member at which a person gives an order.
    fn draw_entry(&self, rng: &mut Rng) -> usize {
        let hubs = self.scenario.fleet.hubs;
        if rng.chance(self.scenario.users.at_agents_percent) {
            rng.usize(hubs..self.machines.len())
        } else {
            rng.usize(..hubs)
        }
    }

    pub(crate) fn carry_out(&mut self, order: Order) -> Result<Effect, Violation> {
        let rng = &mut self.operation_rng.fork();
        let cluster = rng.usize(..self.clusters.len());
        let host = rng.usize(self.hosts_of(cluster));
        let entry = self.draw_entry(rng);
        self.log.line(self.now, format_args!("order {order:?}; drawn are c{cluster} and n{host}"));
        match order {
            Order::Create => return self.create(rng),
            Order::UncordonCluster => return self.uncordon_a_cluster(entry, rng),
            Order::ForgetNode => return self.forget_a_node(entry),
            Order::ReleaseLeadBrake => return self.release_a_lead_brake(),
            Order::ReleaseHomeBrake => return self.release_a_home_brake(entry, cluster),
            Order::ReplaceElectorate => return self.replace_electorate(cluster),
            Order::TakeOver => return self.take_over(rng),
            Order::ClusterLost => self.declare_lost(entry, cluster, rng)?,
            Order::DrainCluster => self.give_word(entry, cluster, HomeOrder::Drain)?,
            Order::Relabel => self.relabel(cluster, &sites::cluster_labels(cluster, rng))?,
            Order::SetRules => self.set_rules(Some(sites::fleet_rules(&self.clusters[cluster], rng)))?,
            _ => return give_common(self, order, host),
        }
        Ok(Effect::Given)
    }

    fn uncordon_a_cluster(&mut self, entry: usize, rng: &mut Rng) -> Result<Effect, Violation> {
        let drained: Vec<usize> =
            (0..self.clusters.len()).filter(|cluster| self.is_drained(*cluster)).collect();
        let Some(cluster) = rng.choice(drained) else { return Ok(Effect::Void) };
        self.give_word(entry, cluster, HomeOrder::Uncordon)?;
        Ok(Effect::Given)
    }

    /// Restarts the agents of a cluster with other labels for it.
    fn relabel(&mut self, cluster: usize, labels: &BTreeMap<String, String>) -> Result<(), Violation> {
        self.log.line(self.now, format_args!("c{cluster} has the labels {labels:?}"));
        self.set_cluster_labels(cluster, labels);
        self.hosts_of(cluster).try_for_each(|host| self.crash_for(host, RESTART_TAKES))
    }

    /// Gives the fleet's rules to all members at once.
    fn set_rules(&mut self, rules: Option<FleetRules>) -> Result<(), Violation> {
        self.log.line(self.now, format_args!("the rules are {rules:?}"));
        self.shared.setup.rules = rules.map(Arc::new);
        for host in 0..self.machines.len() {
            self.feed_elector(host, ElectorInput::Rules(self.shared.setup.rules.clone()))?;
            self.feed_home_soon(host);
        }
        Ok(())
    }

    /// Returns the first lead that takes commands and passes `test`, with its cluster and its machine.
    fn find_lead(&self, test: impl Fn(&Lead) -> bool) -> Option<(usize, usize)> {
        let (host, _, node) = self.nodes().find(|(host, ..)| self.idle_lead(*host).is_some_and(&test))?;
        Some((node.cluster, host))
    }

    /// Forgets a node that its lead has waited out. It joins again when it returns.
    fn forget_a_node(&mut self, entry: usize) -> Result<Effect, Violation> {
        let Some((cluster, host)) = self.find_lead(|lead| leaders::lost_member(lead).is_some()) else {
            return Ok(Effect::Void);
        };
        self.oracles.brakes.overruled.insert(cluster);
        if let Some(member) = leaders::forget_node(self, host)? {
            for peer in self.hosts_of(cluster).filter(|peer| *peer != machine_of(member)) {
                self.obey(peer, cluster, HomeOrder::Forget(member))?;
            }
            if entry != machine_of(member) {
                self.order_every_home(entry, cluster, HomeOrder::Forget(member))?;
            }
        }
        Ok(Effect::Given)
    }

    fn switch_off(&mut self, host: usize, span: u64) -> Result<(), Violation> {
        let machine = &mut self.machines[host];
        machine.down_until = machine.down_until.max(self.now + span);
        self.shared.oracles.history.note_gone(self.now, host);
        self.reboot(host)
    }

    /// Switches a cluster off, and tells the homes that nothing runs there. Its power returns by itself.
    fn declare_lost(&mut self, entry: usize, cluster: usize, rng: &mut Rng) -> Result<(), Violation> {
        let span = rng.u64(GONE_FOR);
        self.hosts_of(cluster).try_for_each(|host| self.switch_off(host, span))?;
        self.order_every_home(entry, cluster, HomeOrder::Lost)?;
        Ok(())
    }

    /// Orders a lead that misses nodes to release its brake. It refuses if none is engaged.
    fn release_a_lead_brake(&mut self) -> Result<Effect, Violation> {
        let misses_nodes = |lead: &Lead| lead.brake().is_some() || lead.members().any(|(_, it)| it.lost);
        let Some((cluster, host)) = self.find_lead(misses_nodes) else { return Ok(Effect::Void) };
        if self.idle_lead(host).is_some_and(|lead| lead.brake().is_some()) {
            self.oracles.brakes.overruled.insert(cluster);
        }
        self.command_lead(host, Lead::release_brake)?;
        Ok(Effect::Given)
    }

    fn release_a_home_brake(&mut self, entry: usize, cluster: usize) -> Result<Effect, Violation> {
        let is_silent =
            |home: &Home| home.clusters().any(|it| it.name == self.clusters[cluster] && !it.reachable);
        if !self.home_at(entry).is_some_and(is_silent) {
            return Ok(Effect::Void);
        }
        self.order_every_home(entry, cluster, HomeOrder::ReleaseBrake)?;
        Ok(Effect::Given)
    }

    /// Destroys all nodes of a cluster but its lead, which continues alone. They come back without their promises.
    fn replace_electorate(&mut self, cluster: usize) -> Result<Effect, Violation> {
        leaders::replace_voters(self, cluster, |world, host| {
            world.oracles.brakes.overruled.insert(cluster);
            let span = world.operation_rng.u64(GONE_FOR);
            world.switch_off(host, span)?;
            world.erase_promises(host);
            world.queue.retain(
                |event| !matches!(event, Event::Control { from, to, .. } if [*from, *to].contains(&host)),
            );
            Ok(())
        })
    }

    /// Lets a hub take over an application whose home is down, from a keeper's backup.
    fn take_over(&mut self, rng: &mut Rng) -> Result<Effect, Violation> {
        let host = rng.usize(..self.scenario.fleet.hubs);
        let kept = (0..self.machines.len()).filter_map(|keeper| self.home_at(keeper)).flat_map(Home::backups);
        let orphaned = kept.filter(|(_, backup)| self.home_at(machine_of(backup.epoch.owner)).is_none());
        let newest = orphaned.max_by_key(|(uid, backup)| (*uid, backup.epoch, backup.revision));
        let app = newest.and_then(|(uid, backup)| backup.app(uid));
        app.map_or(Ok(Effect::Void), |app| requests::take_over(self, host, app))
    }

    /// Removes what may rightly keep the fleet from converging: rules, windows, wrong clocks, bad versions, slips,
    /// and in most runs the drains of clusters. A member that is down misses this, so every inspection repeats it.
    pub(crate) fn clear_obstacles(&mut self) -> Result<(), Violation> {
        if self.shared.setup.ended_at.is_none() {
            self.shared.setup.ended_at = Some(WallTime(self.wall().0 + OWED_FOR_MS));
            self.shared.setup.clock_errors_ms.clear();
            self.set_rules(None)?;
            if self.setting.keeps_drains {
                let cluster = self.rng.usize(..self.clusters.len());
                self.give_word(0, cluster, HomeOrder::Drain)?;
            }
            for cluster in 0..self.clusters.len() {
                let mut labels = self.declared_labels(cluster);
                if labels.remove(WINDOW_LABEL).is_some() {
                    self.relabel(cluster, &labels)?;
                }
                if self.is_drained(cluster) && !self.setting.keeps_drains {
                    self.give_word(0, cluster, HomeOrder::Uncordon)?;
                }
                self.counts.drains_kept += u64::from(self.is_drained(cluster));
            }
        }
        self.repeat_words()?;
        leaders::repeat_impositions(self)?;
        requests::fix_mistakes(self)
    }
}
