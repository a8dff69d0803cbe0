//! An operator's orders to every home, as `codeco_actors::acm` passes them on, and the invariant about drains.
//!
//! The decisions are those of [`codeco_placement::every_home`]. A `host` is the index of a machine, and times are in
//! microseconds.

use std::collections::{BTreeMap, BTreeSet};

use codeco_membership::View;
use codeco_placement::every_home::{Recipients, published_drains};
use codeco_placement::home::Home;
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{DrainOrder, Fact, FactKey, MapVersion};
use codeco_protocol::ids::{ClusterName, MemberId, ReplicaId};

use super::super::machine::machine_of;
use super::super::world::World;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::operations::Environment;
use crate::places::Scene;

/// Time within which a member that has heard of a drain follows it: some runs of its task, and a slow sync.
const FOLLOWS_WITHIN: u64 = 1_500_000;

/// An order about a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HomeOrder {
    Drain,
    Uncordon,
    Lost,
    ReleaseBrake,
    /// One of its nodes is removed.
    Forget(MemberId),
}

/// An operator's last word about the drain of a cluster.
#[derive(Debug)]
pub(super) struct Word {
    order: HomeOrder,
    /// The versions of the hubs' facts that have it; `None` if a hub has not confirmed it.
    published_in: Option<Vec<MapVersion>>,
    /// The machines that have those facts and a working home, each with the time since when.
    heard_since: BTreeMap<usize, u64>,
}

impl World {
    /// Gives an order at the member `entry`, which passes it on. Returns the machines that have confirmed it.
    pub(super) fn order_every_home(
        &mut self,
        entry: usize,
        cluster: usize,
        order: HomeOrder,
    ) -> Result<BTreeSet<usize>, Violation> {
        let mut confirmed = BTreeSet::new();
        if self.obey(entry, cluster, order)? {
            confirmed.insert(entry);
            for host in self.recipients(entry, cluster, order) {
                if self.can_call(entry, host) && self.obey(host, cluster, order)? {
                    confirmed.insert(host);
                }
            }
        }
        self.note(entry, format_args!("gets {order:?} about c{cluster}; confirmed by {confirmed:?}"));
        Ok(confirmed)
    }

    fn recipients(&self, entry: usize, cluster: usize, order: HomeOrder) -> Vec<usize> {
        let Some(process) = self.awake(entry) else { return Vec::new() };
        let views = &process.knowledge.views;
        let own = process.knowledge.own_view(self.clock(entry));
        let owners = views.iter().chain([&own]).flat_map(View::apps).map(|app| app.epoch.owner);
        let peers: Vec<MemberId> = process.links.values().map(|link| link.identity.id).collect();
        let except = matches!(order, HomeOrder::Lost | HomeOrder::Forget(_)).then(|| &self.clusters[cluster]);
        let recipients = Recipients::of(own.identity.id, views, owners, &peers, except);
        let recipients = recipients.without(|member| process.routines.forgotten.contains(&member));
        recipients.all.into_iter().map(machine_of).collect()
    }

    pub(crate) fn can_call(&self, from: usize, to: usize) -> bool {
        let link = self.awake(from).and_then(|process| process.links.get(&to));
        link.is_some_and(|link| self.has_link(to, from, link.id)) && self.net.passes(from, to)
    }

    /// Has one member obey an order. Returns `false` if it is not known whether it did.
    pub(super) fn obey(&mut self, host: usize, cluster: usize, order: HomeOrder) -> Result<bool, Violation> {
        let name = self.clusters[cluster].clone();
        let answer = match order {
            HomeOrder::Drain | HomeOrder::Uncordon => {
                let is_drained = order == HomeOrder::Drain;
                return self.obey_drain(host, DrainOrder { cluster: name.to_string(), is_drained, at_ms: 0 });
            }
            HomeOrder::Lost => {
                self.shared.oracles.history.note_declared_lost(self.now, self.hosts_of(cluster));
                self.shared.oracles.data.note_lost(self.hosts_of(cluster));
                self.command_home(host, |home, now, out| _ = home.cluster_lost(now, &name, out))?
            }
            HomeOrder::ReleaseBrake => {
                self.command_home(host, |home, now, out| _ = home.release_brake(now, &name, out))?
            }
            HomeOrder::Forget(member) => {
                self.feed_home_soon(host);
                self.machines[host]
                    .process
                    .as_mut()
                    .map(|process| _ = process.routines.forgotten.insert(member))
            }
        };
        Ok(answer.is_some())
    }

    /// Only a hub gives a drain its time and publishes it.
    fn obey_drain(&mut self, host: usize, order: DrainOrder) -> Result<bool, Violation> {
        let machine = &self.machines[host];
        if machine.identity.is_hub() {
            let at_ms = machine.disk.drains.next_time_ms(self.wall_of(host));
            return self.follow(host, &[DrainOrder { at_ms, ..order }]);
        }
        Ok(self.command_home(host, |home, now, out| home.follow_drains(now, &[order], out))?.is_some())
    }

    /// Follows the orders that hubs publish, if they have changed.
    pub(super) fn follow_drains(&mut self, host: usize) -> Result<(), Violation> {
        let Some(process) = self.awake(host) else { return Ok(()) };
        let heard = published_drains(&process.knowledge.views);
        if process.routines.followed.as_ref() != Some(&heard)
            && self.follow(host, &heard)?
            && let Some(process) = &mut self.machines[host].process
        {
            process.routines.followed = Some(heard);
        }
        Ok(())
    }

    /// Tells the home those of `heard` that are new, and then stores them. A hub publishes all that it has stored.
    fn follow(&mut self, host: usize, heard: &[DrainOrder]) -> Result<bool, Violation> {
        let mut drains = self.machines[host].disk.drains.clone();
        let news = drains.merge(heard);
        if !news.is_empty() {
            let changed = self.command_home(host, |home, now, out| {
                let before = drained_at(home);
                home.follow_drains(now, &news, out);
                drained_at(home) != before
            })?;
            if changed.is_none() || self.machines[host].disk.full_until > self.now {
                return Ok(false);
            }
            let is_agent = self.machines[host].node.is_some();
            self.counts.drains_heard += u64::from(is_agent && changed == Some(true));
        }
        let now = self.clock(host);
        let machine = &mut self.machines[host];
        let is_published = machine.identity.is_hub() && !drains.orders.is_empty();
        if let Some(process) = machine.process.as_mut().filter(|_| is_published) {
            process.knowledge.publish_fact(now, &FactKey::Drains, Fact::Extensions(Extensions::of(&drains)));
        }
        machine.disk.drains = drains;
        self.schedule_flush(host);
        Ok(true)
    }

    /// Begins or ends the drain of a cluster at the member `entry`, and at each hub that it does not reach.
    pub(super) fn give_word(
        &mut self,
        entry: usize,
        cluster: usize,
        order: HomeOrder,
    ) -> Result<(), Violation> {
        self.setting.words.remove(&cluster);

        let hubs = 0..self.scenario.fleet.hubs;
        let mut confirmed = self.order_every_home(entry, cluster, order)?;
        for hub in hubs.clone() {
            if !confirmed.contains(&hub) {
                confirmed.extend(self.order_every_home(hub, cluster, order)?);
            }
        }
        let version =
            |hub: usize| Some(self.awake(hub).filter(|_| confirmed.contains(&hub))?.knowledge.own_mark());
        let word = Word { order, published_in: hubs.map(version).collect(), heard_since: BTreeMap::new() };
        self.setting.words.insert(cluster, word);
        Ok(())
    }

    /// Repeats each word that a hub has not confirmed, as the warning of the command asks.
    pub(super) fn repeat_words(&mut self) -> Result<(), Violation> {
        let unconfirmed = self.setting.words.iter().filter(|(_, word)| word.published_in.is_none());
        let orders: Vec<_> = unconfirmed.map(|(cluster, word)| (*cluster, word.order)).collect();
        orders.into_iter().try_for_each(|(cluster, order)| self.give_word(0, cluster, order))
    }

    /// Returns `true` if the operator's last word about a cluster is to drain it.
    pub(crate) fn is_drained(&self, cluster: usize) -> bool {
        self.setting.words.get(&cluster).is_some_and(|word| word.order == HomeOrder::Drain)
    }

    /// Notes since when a machine has heard each word from the hubs, and could follow it.
    pub(super) fn note_hearing(&mut self, host: usize) {
        let is_able = self.is_home_idle(host) && self.machines[host].disk.full_until <= self.now;
        let knowledge = self.machines[host].process.as_ref().map(|process| &process.knowledge);
        let has_heard = |(hub, version): (usize, &MapVersion)| {
            let hub_id = self.machines[hub].id();
            hub == host || knowledge.and_then(|knowledge| knowledge.mark(hub_id)) >= Some(*version)
        };
        for word in self.setting.words.values_mut() {
            let hears = word.published_in.as_ref().is_some_and(|all| all.iter().enumerate().all(has_heard));
            if hears && is_able {
                word.heard_since.entry(host).or_insert(self.now);
            } else {
                word.heard_since.remove(&host);
            }
        }
    }

    /// Checks that no home that hears the hubs gives a mandate to a drained cluster.
    pub(crate) fn check_mandate(
        &self,
        host: usize,
        replica: &ReplicaId,
        name: &ClusterName,
    ) -> Result<(), Violation> {
        let cluster = self.clusters.iter().position(|other| other == name);
        let word =
            cluster.filter(|cluster| self.is_drained(*cluster)).and_then(|it| self.setting.words.get(&it));
        let since = word.and_then(|word| word.heard_since.get(&host));
        check(since.is_none_or(|since| self.now < since + FOLLOWS_WITHIN), Invariant::Drained, || {
            format!(
                "{} gives {name} a mandate for {replica}, and has heard of its drain",
                self.machines[host].name
            )
        })
    }

    /// Checks that every home drains the clusters that the operator wants drained, and no others.
    pub(crate) fn check_words_are_followed(&self) -> Result<(), Violation> {
        let drained = (0..self.clusters.len()).filter(|cluster| self.is_drained(*cluster));
        let wanted: BTreeSet<ClusterName> = drained.map(|cluster| self.clusters[cluster].clone()).collect();
        for machine in &self.machines {
            let Some(home) = machine.process.as_ref().and_then(|process| process.home.as_ref()) else {
                continue;
            };
            check(drained_at(home) == wanted, Invariant::Drained, || {
                format!("{} drains {:?}, and the operator {wanted:?}", machine.name, drained_at(home))
            })?;
        }
        Ok(())
    }
}

fn drained_at(home: &Home) -> BTreeSet<ClusterName> {
    home.drained().cloned().collect()
}
