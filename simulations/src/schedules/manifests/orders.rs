//! Gives drawn orders to the cores, as the commands and their shells would. Times are in microseconds.

use std::sync::Arc;

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::election::electorate::Electorate;
use codeco_placement::home::{App, AppSpec, Binding};
use codeco_placement::ledger::Maintenance;
use codeco_placement::spec::app_spec;
use codeco_protocol::api::{CodecoApp, FleetRules, WINDOW_LABEL};
use codeco_protocol::ids::{AppUid, ServiceName};

use super::{Seat, Weather};
use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::{self, Change, Dice, Habit, Order, Pause, Sight, Step, sites};
use crate::oracles::{BadVersion, Request};
use crate::places::Room;
use crate::schedules::event::Event;
use crate::schedules::world::World;

/// Application names. The last belongs to the second home, if there is one.
pub(super) const NAMES: [&str; 3] = ["alpha", "beta", "gamma"];
/// Maximum number of orders drawn until one can be given.
const TRIES_MAX: usize = 8;
/// Maximum number of manifests drawn until one suits the habit.
const MANIFESTS_MAX: usize = 16;
/// Length of the cut in a habit: longer than every drawn `lostAfter` and the stop that follows it.
const HABITUAL_CUT: u64 = 18_000_000;

/// An order's effect on the schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Effect {
    Given,
    /// Nothing exists that the order could refer to, or the reader has refused it.
    Void,
}

/// An application that an order is about.
struct Target {
    seat: Seat,
    uid: AppUid,
    manifest: CodecoApp,
}

impl Target {
    fn of(seat: Seat, uid: AppUid, app: &App) -> Self {
        Self { seat, uid, manifest: generator::read_stored(app.spec.manifest_json.as_bytes()) }
    }

    /// Returns the specification for the home; `None` if the reader refuses the manifest.
    fn spec(&self) -> Option<AppSpec> {
        Some(app_spec(self.manifest.resolve(0).ok()?, &self.manifest, self.uid))
    }
}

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
        let mut sequel = self.setting.sequel.take();
        for _ in 0..TRIES_MAX {
            let order = match sequel.take() {
                Some(order) => order,
                None if self.apps().next().is_none() => Order::Create,
                None => {
                    self.setting.last_target = None;
                    self.rng.pick(&self.setting.orders)
                }
            };
            if self.give(order)? == Effect::Given {
                self.drawn.count_order(order);
                self.setting.sequel = order.sequel().filter(|_| self.rng.chance(40));
                break;
            }
        }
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
            Step::Crash => {
                self.on_an_app(|world, mut target| {
                    generator::make_crashing(&mut target.manifest, &mut world.rng);
                    world.apply(&target, &[])
                })?;
            }
            Step::Give(order) => {
                if self.give(order)? == Effect::Given {
                    self.drawn.count_order(order);
                }
            }
            Step::Make(change) => {
                if self.on_an_app(|world, target| world.make(change, target))? == Effect::Given {
                    self.drawn.count_order(Order::Change);
                }
            }
            Step::CutOff => (0..self.clusters.len()).for_each(|cluster| self.cut_off(cluster, HABITUAL_CUT)),
        }
        Ok(pause)
    }

    /// Begins to watch the only application, if it suits the habit and all its replicas serve.
    fn watch_bad_version(&mut self, habit: Habit) {
        let Some(target) = self.apps().next().map(|(seat, uid, app)| Target::of(seat, uid, app)) else {
            return;
        };
        if let Some(at_rest) = self.services_at_rest(target.seat, target.uid).pop()
            && habit.suits(&target.manifest)
        {
            self.history.bad_version = Some(BadVersion::new(target.uid, at_rest.service.name));
            self.drawn.count_sight(Sight::BadVersionLeftInPlace);
        }
        if habit == Habit::Neglecting(Order::ClusterLost) && self.setting.weather == Weather::Calm {
            self.setting.weather = Weather::Outages;
            self.note_disturbance();
        }
    }

    fn give(&mut self, order: Order) -> Result<Effect, Violation> {
        self.log.line(self.now, format_args!("order {order:?}"));
        let node = self.rng.usize(..self.nodes.len());
        let cluster = self.nodes[node].cluster;
        match order {
            Order::Create => return self.create(),
            Order::Change => return self.on_an_app(Self::change),
            Order::ChangeSettings => return self.on_an_app(Self::change_settings),
            Order::Reapply => return self.on_an_app(Self::reapply),
            Order::Plan => return self.on_an_app(Self::plan),
            Order::Scale => return self.on_an_app(Self::scale),
            Order::Restart => return self.on_an_app(Self::restart),
            Order::Run => return self.on_an_app(Self::run_jobs),
            Order::Rollback => return self.on_an_app(Self::roll_back),
            Order::Delete => return self.on_an_app(Self::delete),
            Order::UncordonNode => return self.uncordon_a_node(),
            Order::UncordonCluster => return self.uncordon_a_cluster(),
            Order::ForgetNode => return self.forget_a_node(cluster),
            Order::ReleaseLeadBrake => return self.release_a_lead_brake(),
            Order::ReleaseHomeBrake => return self.release_a_home_brake(cluster),
            Order::ReplaceElectorate => return self.replace_electorate(cluster),
            Order::TakeOver => return self.take_over(),
            Order::ClusterLost => return self.declare_lost(cluster),
            Order::Cordon => self.set_maintenance(node, Maintenance::Cordoned)?,
            Order::DrainNode => {
                self.note_disturbance();
                if let Some(oracle) = &mut self.history.bad_version {
                    oracle.note_drain(self.now, node);
                }
                self.set_maintenance(node, Maintenance::Draining)?;
            }
            Order::DrainCluster => self.drain_cluster(cluster)?,
            Order::Rebalance => {
                self.note_disturbance();
                self.plan_random_moves()?;
            }
            Order::Relabel => {
                self.note_disturbance();
                self.setting.cluster_labels[cluster] = sites::cluster_labels(cluster, &mut self.rng);
            }
            Order::SetRules => {
                let rules = sites::fleet_rules(&self.clusters[cluster].name, &mut self.rng);
                let gave_labels =
                    self.setting.rules.as_ref().is_some_and(|old| old.sets_label(sites::TIER_LABEL));
                if gave_labels && !rules.sets_label(sites::TIER_LABEL) {
                    // A cluster gets its own label back, which counts as a new label of that place.
                    self.note_disturbance();
                } else {
                    self.watch_new_rules();
                }
                self.set_rules(Some(rules))?;
            }
        }
        Ok(Effect::Given)
    }

    fn on_an_app(
        &mut self,
        order: impl FnOnce(&mut Self, Target) -> Result<Effect, Violation>,
    ) -> Result<Effect, Violation> {
        let mut rng = self.rng.fork();
        let is_meant = |uid: &AppUid| self.setting.last_target.is_none_or(|last| last == *uid);
        let apps: Vec<_> = self.apps().filter(|(_, uid, app)| !app.deleting && is_meant(uid)).collect();
        match rng.choice(apps).map(|(seat, uid, app)| Target::of(seat, uid, app)) {
            Some(target) => {
                self.setting.last_target = Some(target.uid);
                order(self, target)
            }
            None => Ok(Effect::Void),
        }
    }

    fn create(&mut self) -> Result<Effect, Violation> {
        let name = self.rng.pick(&NAMES);
        let seat = if self.peer.is_some() && name == NAMES[2] { Seat::Second } else { Seat::First };
        if self.home_at(seat).is_none() || self.apps().any(|(.., app)| app.spec.context.name.as_str() == name)
        {
            return Ok(Effect::Void);
        }
        self.setting.apps_created += 1;
        let uid = AppUid(u128::from(0xa000_0000 + self.setting.apps_created) << 96);
        self.history.created.insert(uid, self.true_wall());
        let mut manifest = self.setting.generator.manifest(name, &mut self.rng);
        for _ in 0..MANIFESTS_MAX {
            if self.setting.habit.is_none_or(|habit| habit.suits(&manifest)) {
                break;
            }
            manifest = self.setting.generator.manifest(name, &mut self.rng);
        }
        if self.setting.splits_homes {
            super::split_homes::allow_adoption(&mut manifest);
        }
        self.wire_new(&mut manifest);
        self.apply(&Target { seat, uid, manifest }, &[])
    }

    /// Applies a manifest, and replaces the copies of the services in `renew` even if they are unchanged.
    fn apply(&mut self, target: &Target, renew: &[ServiceName]) -> Result<Effect, Violation> {
        let Some(spec) = target.spec() else { return Ok(Effect::Void) };
        let Some(Binding { spec, others, .. }) = self.bind(target.seat, spec)? else {
            return Ok(Effect::Void);
        };
        self.drawn.count_fields(&target.manifest);
        self.log.line(
            self.now,
            format_args!("{:?} home applies {:?} {}", target.seat, target.uid, spec.manifest_json),
        );
        let present = self.home_at(target.seat).and_then(|home| home.app(target.uid));
        let is_edited = present.is_none_or(|app| app.spec.manifest_json != spec.manifest_json);
        let request = Request::Apply { manifest_json: spec.manifest_json.clone() };
        let at_rest = self.services_at_rest(target.seat, target.uid);
        let wall = self.wall_of(self.home_machine());
        let nodes = self.reachable_nodes();
        let sources = spec
            .services
            .iter()
            .any(|service| !service.spec.needs().is_empty())
            .then(|| self.sources_seen_by_homes());
        let mut answer = None;
        self.command_home(target.seat, |home, now, out| {
            home.set_nodes(nodes);
            sources.into_iter().for_each(|sources| home.set_sources(now, sources));
            answer = Some(match renew {
                [] => home.apply_unless_kept(now, wall, spec, &[], out),
                _ => home.apply_renewing(now, wall, spec, renew, out),
            });
            if answer.as_ref().is_some_and(Result::is_ok) {
                home.rebind(now, &others, out);
            }
        })?;
        self.log.line(self.now, format_args!("its answer: {answer:?}"));
        if let Some(Ok(applied)) = answer
            && applied.changed
            && is_edited
        {
            self.note_request(target.seat, applied.uid, request);
        }
        self.watch_change(target.uid, &target.manifest, &at_rest);
        self.note_owed_rollback(target.uid, &at_rest);
        Ok(Effect::Given)
    }

    fn change(&mut self, mut target: Target) -> Result<Effect, Violation> {
        let change = self.setting.generator.change(&mut target.manifest, &mut self.rng);
        self.wire_changed(&mut target.manifest);
        self.apply_change(change, &target)
    }

    fn make(&mut self, change: Change, mut target: Target) -> Result<Effect, Violation> {
        self.setting.generator.make(change, &mut target.manifest, &mut self.rng);
        self.apply_change(change, &target)
    }

    fn apply_change(&mut self, change: Change, target: &Target) -> Result<Effect, Violation> {
        self.log.line(self.now, format_args!("change {change:?}"));
        let effect = self.apply(target, &[])?;
        if effect == Effect::Given {
            self.drawn.count_change(change);
        }
        Ok(effect)
    }

    fn change_settings(&mut self, mut target: Target) -> Result<Effect, Violation> {
        self.setting.generator.change_settings(&mut target.manifest, &mut self.rng);
        self.apply(&target, &[])
    }

    fn reapply(&mut self, mut target: Target) -> Result<Effect, Violation> {
        let Some(home) = self.home_at(target.seat) else { return Ok(Effect::Void) };
        target.manifest = generator::repeated(home, target.uid, &target.manifest);
        let generation_of = |world: &Self| Some(world.home_at(target.seat)?.app(target.uid)?.generation);
        let (before, bounds) = (generation_of(self), self.bounds_of(target.seat, target.uid));
        let effect = self.apply(&target, &[])?;
        let after = generation_of(self);
        // An apply catches up with a class or a release that has changed since.
        let is_rebound = bounds != self.bounds_of(target.seat, target.uid);
        check(after.is_none() || after == before || is_rebound, Invariant::Repeated, || {
            format!("{:?} goes from generation {before:?} to {after:?}", target.uid)
        })?;
        Ok(effect)
    }

    /// Begins the dry run of a change, and ends it before any cluster has answered.
    fn plan(&mut self, mut target: Target) -> Result<Effect, Violation> {
        self.setting.generator.change(&mut target.manifest, &mut self.rng);
        let Some(spec) = target.spec() else { return Ok(Effect::Void) };
        self.command_home(target.seat, |home, now, out| {
            if let Some(request) = home.begin_plan(now, spec, out) {
                home.finish_plan(now, request, out);
            }
        })?;
        Ok(Effect::Given)
    }

    fn scale(&mut self, mut target: Target) -> Result<Effect, Violation> {
        generator::scale(&mut target.manifest, &mut self.rng);
        self.apply(&target, &[])
    }

    #[allow(clippy::needless_pass_by_value, reason = "all orders about an application have one signature")]
    fn restart(&mut self, target: Target) -> Result<Effect, Violation> {
        let services = self.app(target.uid).into_iter().flat_map(|app| &app.spec.services);
        let renew: Vec<ServiceName> = services.map(|service| service.name.clone()).collect();
        *self.history.runs_ordered.entry(target.uid).or_default() += 1;
        self.apply(&target, &renew)
    }

    #[allow(clippy::needless_pass_by_value, reason = "all orders about an application have one signature")]
    fn run_jobs(&mut self, target: Target) -> Result<Effect, Violation> {
        let wall = self.wall_of(self.home_machine());
        let mut answer = None;
        self.command_home(target.seat, |home, now, out| {
            answer = Some(home.order_runs(now, wall, target.uid, None, out));
        })?;
        self.log.line(self.now, format_args!("{:?} is to run: {answer:?}", target.uid));
        let Some(Ok(ordered)) = answer else { return Ok(Effect::Void) };
        self.note_run_order(target.uid, ordered.generation);
        Ok(Effect::Given)
    }
    #[allow(clippy::needless_pass_by_value, reason = "all orders about an application have one signature")]
    fn roll_back(&mut self, target: Target) -> Result<Effect, Violation> {
        let Some(earlier) = self.earlier_manifest(&target) else { return Ok(Effect::Void) };
        let manifest = earlier.restored_over(&target.manifest);
        self.apply(&Target { manifest, ..target }, &[])
    }

    fn earlier_manifest(&self, target: &Target) -> Option<CodecoApp> {
        let versions: Vec<_> = self.home_at(target.seat)?.versions(target.uid).collect();
        versions.iter().nth_back(1).map(|(_, json)| generator::read_stored(json))
    }

    #[allow(clippy::needless_pass_by_value, reason = "all orders about an application have one signature")]
    fn delete(&mut self, target: Target) -> Result<Effect, Violation> {
        let Some(context) = self.app(target.uid).map(|app| app.spec.context.clone()) else {
            return Ok(Effect::Void);
        };
        self.history.watches.retain(|(app, _), _| *app != target.uid);
        let mut answer = None;
        self.command_home(target.seat, |home, now, out| {
            answer = Some(home.delete(now, &context.namespace, &context.name, out));
        })?;
        self.log.line(self.now, format_args!("{:?} is deleted: {answer:?}", target.uid));
        if let Some(Ok(uid)) = answer {
            self.note_request(target.seat, uid, Request::Delete);
        }
        Ok(Effect::Given)
    }

    fn uncordon_a_node(&mut self) -> Result<Effect, Violation> {
        let is_closed = |node: &usize| match self.maintenance_of(*node) {
            Some(Maintenance::Cordoned | Maintenance::Draining) => true,
            Some(Maintenance::Open) | None => false,
        };
        let closed: Vec<usize> = (0..self.nodes.len()).filter(is_closed).collect();
        let Some(node) = self.rng.choice(closed) else { return Ok(Effect::Void) };
        self.note_disturbance();
        self.set_maintenance(node, Maintenance::Open)?;
        Ok(Effect::Given)
    }

    fn drain_cluster(&mut self, cluster: usize) -> Result<(), Violation> {
        self.note_disturbance();
        self.history.ever_drained.insert(cluster);
        let name = self.clusters[cluster].name.clone();
        for seat in Seat::BOTH {
            self.command_home(seat, |home, now, out| {
                home.drain_cluster(now, &name, true, out);
            })?;
        }
        Ok(())
    }

    fn uncordon_a_cluster(&mut self) -> Result<Effect, Violation> {
        let drained: Vec<_> = self.history.drained.iter().map(|(_, name)| name.clone()).collect();
        let Some(name) = self.rng.choice(drained) else { return Ok(Effect::Void) };
        self.note_disturbance();
        for seat in Seat::BOTH {
            self.command_home(seat, |home, now, out| {
                home.drain_cluster(now, &name, false, out);
            })?;
        }
        Ok(Effect::Given)
    }

    fn set_rules(&mut self, rules: Option<FleetRules>) -> Result<(), Violation> {
        self.log.line(self.now, format_args!("the rules are {rules:?}"));
        self.setting.rules = rules.map(Arc::new);
        self.setting.rules_set_at = self.now;
        (0..self.nodes.len()).try_for_each(|node| self.tell_rules(node))?;
        self.tell_homes_rules()?;
        self.inform_homes()
    }

    /// Forgets a node that its lead has waited out. It joins again when it returns.
    fn forget_a_node(&mut self, cluster: usize) -> Result<Effect, Violation> {
        let lost = self.lead_of(cluster).and_then(|(node, lead)| {
            lead.members().find(|(_, member)| member.lost).map(|(member, _)| (node, member))
        });
        let Some((node, member)) = lost else { return Ok(Effect::Void) };
        let now = self.read_clock(node);
        let Some(elector) = &mut self.electors[node].elector else { return Ok(Effect::Void) };
        let mut out = Vec::new();
        let answer = elector.command(now, &mut out, |lead, now, out| lead.forget(now, member, false, out));
        self.log.line(self.now, format_args!("{member:?} is forgotten: {answer:?}"));
        if matches!(answer, Some(Ok(()))) {
            self.setting.forgotten.insert(member);
        }
        self.execute_elector_outputs(node, out)?;
        self.feed_elector(node, ElectorInput::Tick)?;
        Ok(Effect::Given)
    }

    /// Switches a cluster off, and tells the homes that nothing runs there. Its power returns by itself.
    fn declare_lost(&mut self, cluster: usize) -> Result<Effect, Violation> {
        if self.setting.weather == Weather::Calm {
            return Ok(Effect::Void);
        }
        // With `coldStart: alone`, the site starts its copies again without asking.
        self.oracle.excused.extend(&self.history.starting_alone);
        if let Some(oracle) = &mut self.history.bad_version {
            oracle.note_lost_cluster(cluster);
        }
        self.lose_site(cluster)?;
        let name = self.clusters[cluster].name.clone();
        self.command_home(Seat::Second, |home, now, out| {
            home.cluster_lost(now, &name, out);
        })?;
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
        let is_silent = |seat: &Seat| {
            self.home_at(*seat)
                .is_some_and(|home| home.clusters().any(|facts| facts.name == name && !facts.reachable))
        };
        let Some(seat) = Seat::BOTH.into_iter().find(is_silent) else { return Ok(Effect::Void) };
        self.command_home(seat, |home, now, out| {
            home.release_brake(now, &name, out);
        })?;
        Ok(Effect::Given)
    }

    /// Destroys all nodes of a cluster but its lead, which continues alone. They come back with empty disks.
    fn replace_electorate(&mut self, cluster: usize) -> Result<Effect, Violation> {
        let lead = self.lead_of(cluster).map(|(node, lead)| (node, lead.term()));
        let Some((survivor, term)) = lead.filter(|_| self.setting.weather == Weather::Storm) else {
            return Ok(Effect::Void);
        };
        let electorate = self.electors[survivor].elector.as_ref().and_then(|elector| elector.electorate());
        let Some(version) = electorate.filter(|voters| voters.size() > 1).map(Electorate::version) else {
            return Ok(Effect::Void);
        };
        for node in self.nodes_of(cluster).into_iter().filter(|node| *node != survivor) {
            self.reboot(node)?;
            self.drop_messages_of(self.nodes[node].config.id);
            self.nodes[node].disk.clear();
            self.nodes[node].reported_commits.clear();
            self.electors[node].disk.clear();
        }
        self.history.impositions.insert(survivor, (version, term));
        self.feed_elector(survivor, ElectorInput::Impose { version, term })?;
        Ok(Effect::Given)
    }

    /// Repeats each replacement of an electorate that a crash has swallowed, as its operator would.
    fn repeat_impositions(&mut self) -> Result<(), Violation> {
        for (survivor, (version, term)) in self.history.impositions.clone() {
            let electorate =
                self.electors[survivor].elector.as_ref().and_then(|elector| elector.electorate());
            if electorate.is_some_and(|voters| voters.version() == version) {
                self.feed_elector(survivor, ElectorInput::Impose { version, term })?;
            }
        }
        Ok(())
    }

    /// Lets the second home take an application over while the first is down.
    fn take_over(&mut self) -> Result<Effect, Violation> {
        let keeper = self.home_at(Seat::Second).filter(|_| self.home.home.is_none());
        let backup =
            keeper.and_then(|home| home.backups().find_map(|(uid, backup)| Some((uid, backup.app(uid)?))));
        let Some((uid, app)) = backup else { return Ok(Effect::Void) };
        let mut answer = None;
        self.command_home(Seat::Second, |home, now, out| answer = Some(home.take_over(now, uid, &app, out)))?;
        self.log.line(self.now, format_args!("{uid:?} is taken over: {answer:?}"));
        if let (Some(Ok(())), Some(peer)) = (answer, &self.peer) {
            let state = Request::Apply { manifest_json: app.spec.manifest_json };
            self.history.requests.note_take_over(uid, peer.id, state);
        }
        Ok(Effect::Given)
    }

    /// Removes what may rightly keep the fleet from converging: drains, rules, windows, wrong clocks, bad
    /// versions and slips. Cordons stay. A member that is down misses this, so every inspection repeats it.
    pub(crate) fn clear_obstacles(&mut self) -> Result<(), Violation> {
        if let Some(oracle) = self.history.bad_version.take() {
            oracle.check_end(self, self.now)?;
        }
        if self.setting.ended_at.is_none() {
            self.setting.ended_at = Some(self.true_wall());
            self.note_disturbance();
            self.setting.clock_errors_ms.clear();
            for labels in &mut self.setting.cluster_labels {
                labels.remove(WINDOW_LABEL);
            }
            self.set_rules(None)?;
        }
        self.repeat_impositions()?;
        for _ in 0..self.clusters.len() {
            self.uncordon_a_cluster()?;
        }
        for node in 0..self.nodes.len() {
            if self.maintenance_of(node) == Some(Maintenance::Draining) {
                self.set_maintenance(node, Maintenance::Open)?;
            }
        }
        let is_mistaken = |app: &App| !app.deleting && app.spec.services.iter().any(generator::is_mistaken);
        let mistaken = self.apps().filter(|(.., app)| is_mistaken(app));
        let targets: Vec<Target> = mistaken.map(|(seat, uid, app)| Target::of(seat, uid, app)).collect();
        for mut target in targets {
            // A mended manifest often equals the one before the mistake, and is then a rollback.
            if let Some(earlier) = self.earlier_manifest(&target).filter(|_| self.rng.bool()) {
                target.manifest = earlier.restored_over(&target.manifest);
            }
            generator::mend(&mut target.manifest);
            if self.apply(&target, &[])? == Effect::Void {
                // The selector under the slip contradicts the pod spec.
                self.delete(target)?;
            }
        }
        Ok(())
    }
}
