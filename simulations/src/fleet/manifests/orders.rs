//! Draws the orders of users and operators, and gives those of operators. A `host` is the index of a machine, and
//! times are in microseconds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::election::electorate::Electorate;
use codeco_placement::home::Home;
use codeco_placement::lead::{Lead, Preemption, Transfer};
use codeco_placement::ledger::Maintenance;
use codeco_protocol::api::{FleetRules, WINDOW_LABEL};
use codeco_protocol::demands::Priority;
use fastrand::Rng;

use super::super::machine::machine_of;
use super::super::world::{Event, World};
use super::every_home::HomeOrder;
use crate::engine::invariant::Violation;
use crate::generator::{Dice, Order, sites};

/// Maximum number of orders drawn until one can be given.
const TRIES_MAX: usize = 8;
/// Maximum number of copies in a random plan.
const MOVES_MAX: usize = 4;
/// Time for which machines stay off after an operator has declared them gone.
const GONE_FOR: Range<u64> = 5_000_000..15_000_000;
/// Time that an agent takes to restart with other options.
const RESTART_TAKES: u64 = 200_000;

/// An order's effect on the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    Given,
    /// Nothing exists that the order could refer to, or the reader has refused it.
    Void,
}

impl World {
    /// Gives one drawn order.
    pub(crate) fn give_an_order(&mut self, rng: &mut Rng) -> Result<(), Violation> {
        let mut sequel = self.setting.sequel.take();
        for _ in 0..TRIES_MAX {
            let order = match sequel.take() {
                Some(order) => order,
                None if self.apps().is_empty() => Order::Create,
                None => {
                    self.setting.last_target = None;
                    rng.pick(&self.setting.orders)
                }
            };
            if self.give(order, rng)? == Effect::Given {
                self.counts.drawn.count_order(order);
                self.setting.sequel = order.sequel().filter(|_| rng.chance(40));
                break;
            }
        }
        Ok(())
    }

    fn give(&mut self, order: Order, rng: &mut Rng) -> Result<Effect, Violation> {
        let cluster = rng.usize(..self.clusters.len());
        let host = rng.usize(self.nodes_of(cluster));
        let entry = self.draw_entry(rng);
        self.log.line(self.now, format_args!("order {order:?}; drawn are c{cluster} and n{host}"));
        match order {
            Order::Create => return self.create(rng),
            Order::Change => return self.on_an_app(rng, Self::change),
            Order::ChangeSettings => return self.on_an_app(rng, Self::change_settings),
            Order::Reapply => return self.on_an_app(rng, Self::reapply),
            Order::Plan => return self.on_an_app(rng, Self::plan_change),
            Order::Scale => return self.on_an_app(rng, Self::scale),
            Order::Restart => return self.on_an_app(rng, Self::restart),
            Order::Run => return self.on_an_app(rng, Self::run_jobs),
            Order::Rollback => return self.on_an_app(rng, Self::roll_back),
            Order::Delete => return self.on_an_app(rng, Self::delete),
            Order::UncordonNode => return self.uncordon_a_node(rng),
            Order::UncordonCluster => return self.uncordon_a_cluster(entry, rng),
            Order::Rebalance => return self.plan_random_moves(cluster, rng),
            Order::ForgetNode => return self.forget_a_node(entry),
            Order::ReleaseLeadBrake => return self.release_a_lead_brake(),
            Order::ReleaseHomeBrake => return self.release_a_home_brake(entry, cluster),
            Order::ReplaceElectorate => return self.replace_electorate(cluster, rng),
            Order::TakeOver => return self.take_over(rng),
            Order::ClusterLost => self.declare_lost(entry, cluster, rng)?,
            Order::Cordon => self.set_maintenance(host, Maintenance::Cordoned)?,
            Order::DrainNode => self.set_maintenance(host, Maintenance::Draining)?,
            Order::DrainCluster => self.give_word(entry, cluster, HomeOrder::Drain)?,
            Order::Relabel => self.relabel(cluster, &sites::cluster_labels(cluster, rng))?,
            Order::SetRules => self.set_rules(Some(sites::fleet_rules(&self.clusters[cluster], rng)))?,
        }
        Ok(Effect::Given)
    }

    /// Returns the home on a machine, if it is up.
    pub(super) fn home_at(&self, host: usize) -> Option<&Home> {
        self.machines[host].process.as_ref()?.home.as_ref()
    }

    fn uncordon_a_node(&mut self, rng: &mut Rng) -> Result<Effect, Violation> {
        let is_closed = |host: &usize| {
            let ledger = self.awake(*host).and_then(|process| process.ledger.as_ref());
            ledger.is_some_and(|ledger| ledger.maintenance() != Maintenance::Open)
        };
        let closed: Vec<usize> = (0..self.machines.len()).filter(is_closed).collect();
        let Some(host) = rng.choice(closed) else { return Ok(Effect::Void) };
        self.note(host, format_args!("is uncordoned"));
        self.set_maintenance(host, Maintenance::Open)?;
        Ok(Effect::Given)
    }

    fn uncordon_a_cluster(&mut self, entry: usize, rng: &mut Rng) -> Result<Effect, Violation> {
        let drained: Vec<usize> =
            (0..self.clusters.len()).filter(|cluster| self.is_drained(*cluster)).collect();
        let Some(cluster) = rng.choice(drained) else { return Ok(Effect::Void) };
        self.give_word(entry, cluster, HomeOrder::Uncordon)?;
        Ok(Effect::Given)
    }

    /// Gives a lead a random plan of moves or of preemptions. It must not carry out the steps that are infeasible.
    fn plan_random_moves(&mut self, cluster: usize, rng: &mut Rng) -> Result<Effect, Violation> {
        let Some((host, lead)) = self.lead_of(cluster) else { return Ok(Effect::Void) };
        let survey = lead.survey(self.read_clock(host));
        let mut transfers = Vec::new();
        for _ in 0..MOVES_MAX {
            let Some(running) = rng.choice(&survey.running) else { return Ok(Effect::Void) };
            let Some(node) = rng.choice(&survey.nodes) else { return Ok(Effect::Void) };
            let replica = running.replica.clone();
            transfers.push(Transfer { replica, token: running.token, to: node.id, gain: Some(0.0) });
        }
        self.note(host, format_args!("gets a plan about {transfers:?}"));
        if rng.bool() {
            self.command_lead(host, |lead, now, _| lead.transfer(now, transfers))?;
            return Ok(Effect::Given);
        }
        let preemption = |Transfer { replica, token, .. }| Preemption {
            replica,
            token,
            in_favour_of: String::new(),
            class: Priority::Gold,
        };
        let preemptions: Vec<Preemption> = transfers.into_iter().map(preemption).collect();
        self.history.preempted.extend(preemptions.iter().map(|copy| (copy.replica.clone(), copy.token)));
        self.command_lead(host, |lead, now, out| lead.preempt(now, &preemptions, out))?;
        Ok(Effect::Given)
    }

    /// Restarts the agents of a cluster with other labels for it.
    fn relabel(&mut self, cluster: usize, labels: &BTreeMap<String, String>) -> Result<(), Violation> {
        self.log.line(self.now, format_args!("c{cluster} has the labels {labels:?}"));
        self.set_cluster_labels(cluster, labels);
        self.nodes_of(cluster).try_for_each(|host| self.crash_for(host, RESTART_TAKES))
    }

    /// Gives the fleet's rules to all members at once.
    fn set_rules(&mut self, rules: Option<FleetRules>) -> Result<(), Violation> {
        self.log.line(self.now, format_args!("the rules are {rules:?}"));
        self.setting.rules = rules.map(Arc::new);
        for host in 0..self.machines.len() {
            self.feed_elector(host, ElectorInput::Rules(self.setting.rules.clone()))?;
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
        let lost_of = |lead: &Lead| lead.members().find(|(_, member)| member.lost).map(|(member, _)| member);
        let Some((cluster, host)) = self.find_lead(|lead| lost_of(lead).is_some()) else {
            return Ok(Effect::Void);
        };
        let Some(member) = self.idle_lead(host).and_then(lost_of) else { return Ok(Effect::Void) };
        self.history.written_off.insert(machine_of(member));
        self.oracles.brakes.overruled.insert(cluster);
        let answer = self.command_lead(host, |lead, now, out| lead.forget(now, member, false, out))?;
        self.note(host, format_args!("forgets {member:?}: {answer:?}"));
        if matches!(answer, Some(Ok(()))) {
            for peer in self.nodes_of(cluster).filter(|peer| *peer != machine_of(member)) {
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
        self.history.written_off.insert(host);
        self.reboot(host)
    }

    /// Switches a cluster off, and tells the homes that nothing runs there. Its power returns by itself.
    fn declare_lost(&mut self, entry: usize, cluster: usize, rng: &mut Rng) -> Result<(), Violation> {
        // With `coldStart: alone`, the site starts its copies again without asking.
        self.oracles.excused.extend(&self.history.starting_alone);
        let span = rng.u64(GONE_FOR);
        self.nodes_of(cluster).try_for_each(|host| self.switch_off(host, span))?;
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
    fn replace_electorate(&mut self, cluster: usize, rng: &mut Rng) -> Result<Effect, Violation> {
        let lead = self.nodes_of(cluster).find_map(|host| Some((host, self.idle_lead(host)?.term())));

        let Some((survivor, term)) = lead else { return Ok(Effect::Void) };
        let electorate = self.awake(survivor).and_then(|process| process.elector.as_ref()?.electorate());
        let Some(version) = electorate.filter(|voters| voters.size() > 1).map(Electorate::version) else {
            return Ok(Effect::Void);
        };
        self.oracles.brakes.overruled.insert(cluster);
        for host in self.nodes_of(cluster).filter(|host| *host != survivor) {
            self.switch_off(host, rng.u64(GONE_FOR))?;
            self.erase_promises(host);
            self.queue.retain(
                |event| !matches!(event, Event::Control { from, to, .. } if [*from, *to].contains(&host)),
            );
        }
        self.history.impositions.insert(survivor, (version, term));
        self.feed_elector(survivor, ElectorInput::Impose { version, term })?;
        Ok(Effect::Given)
    }

    /// Repeats each replacement of an electorate that a crash has swallowed, as its operator would.
    fn repeat_impositions(&mut self) -> Result<(), Violation> {
        for (survivor, (version, term)) in self.history.impositions.clone() {
            let process = self.awake(survivor).filter(|process| !process.syncing.elector.is_syncing());
            let electorate = process.and_then(|process| process.elector.as_ref()?.electorate());
            if electorate.is_some_and(|voters| voters.version() == version) {
                self.feed_elector(survivor, ElectorInput::Impose { version, term })?;
            }
        }
        Ok(())
    }

    /// Lets a hub take over an application whose home is down, from a keeper's backup.
    fn take_over(&mut self, rng: &mut Rng) -> Result<Effect, Violation> {
        let host = rng.usize(..self.scenario.fleet.hubs);
        let kept = (0..self.machines.len()).filter_map(|keeper| self.home_at(keeper)).flat_map(Home::backups);
        let orphaned = kept.filter(|(_, backup)| self.home_at(machine_of(backup.epoch.owner)).is_none());
        let newest = orphaned.max_by_key(|(uid, backup)| (*uid, backup.epoch, backup.revision));
        let Some((uid, app)) = newest.and_then(|(uid, backup)| Some((uid, backup.app(uid)?))) else {
            return Ok(Effect::Void);
        };
        let answer = self.command_home(host, |home, now, out| home.take_over(now, uid, &app, out))?;
        self.note(host, format_args!("takes {uid:?} over: {answer:?}"));
        Ok(Effect::Given)
    }

    /// Removes what may rightly keep the fleet from converging: rules, windows, wrong clocks, bad versions, slips,
    /// and in most runs the drains of clusters. A member that is down misses this, so every inspection repeats it.
    pub(crate) fn clear_obstacles(&mut self) -> Result<(), Violation> {
        if self.setting.ended_at.is_none() {
            self.setting.ended_at = Some(self.wall());
            self.setting.clock_errors_ms.clear();
            self.set_rules(None)?;
            if self.setting.keeps_drains {
                let cluster = self.rng.usize(..self.clusters.len());
                self.give_word(0, cluster, HomeOrder::Drain)?;
            }
            for cluster in 0..self.clusters.len() {
                let mut labels = self.cluster_labels(cluster);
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
        self.repeat_impositions()?;
        self.mend_mistakes()
    }
}
