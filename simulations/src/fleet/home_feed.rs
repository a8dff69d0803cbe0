//! Feeds a home its view of the fleet, at the pace of `codeco_actors::acm::clusters`. A `host` is the index
//! of a machine, and times are in microseconds.

use codeco_membership::{Liveness, View};
use codeco_placement::clusters::{clusters_of, keepers_of, peer_changes_of};
use codeco_placement::home::{HomeInput, ReportedNode};

use super::process::{SimConnectivity, interval_since_change};
use super::world::{Event, World};
use crate::engine::invariant::Violation;
use crate::places::Scene;

/// Shortest pause between two updates on a hub, and on an agent.
const PAUSE_MIN: (u64, u64) = (50_000, 100_000);
/// Pause between two updates for each connection, and its maximum.
const PAUSE_PER_LINK: u64 = 200;
const PAUSE_MAX: u64 = 1_000_000;
/// Time after which a large fleet is read again although nothing has changed.
const REFRESH: u64 = 5_000_000;

/// The timing of a home's updates.
#[derive(Debug, Default)]
pub(crate) struct HomeFeed {
    /// The time of the last update; `None` for a home that has never been in use, and gets none.
    pub(super) fed_at: Option<u64>,
    changed_at: u64,
}

impl World {
    /// Schedules an update of a home that is in use, after a change of the fleet.
    pub(super) fn feed_home_soon(&mut self, host: usize) {
        let Some(process) = &mut self.machines[host].process else { return };
        let Some(fed_at) = process.home_feed.fed_at else { return };
        process.home_feed.changed_at = self.now;
        let least = if process.knowledge.own.is_hub() { PAUSE_MIN.0 } else { PAUSE_MIN.1 };
        let pause = (PAUSE_PER_LINK * process.links.len() as u64).clamp(least, PAUSE_MAX);
        self.feed_home_at(host, (fed_at + pause).max(self.now));
    }

    /// Lets a lead and its hubs keep each other's backups.
    pub(super) fn open_hub_sessions(&mut self, lead: usize) {
        for hub in 0..self.scenario.fleet.hubs {
            let link = self.machines[lead].process.as_ref().and_then(|process| process.links.get(&hub));
            let Some(id) = link.filter(|link| !link.may_keep).map(|link| link.id) else { continue };
            for (host, peer) in [(lead, hub), (hub, lead)] {
                let link = self.machines[host].process.as_mut().and_then(|it| it.links.get_mut(&peer));
                link.into_iter().filter(|link| link.id == id).for_each(|link| link.may_keep = true);
                self.feed_home_soon(host);
            }
        }
    }

    /// Begins the updates of a home, unless they have begun.
    pub(super) fn put_home_to_use(&mut self, host: usize) -> Result<(), Violation> {
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        if process.home_feed.fed_at.is_some() {
            return Ok(());
        }
        process.home_feed.changed_at = self.now;
        self.inform_home(host)
    }

    fn feed_home_at(&mut self, host: usize, when: u64) {
        let life = self.machines[host].life;
        let Some(process) = &mut self.machines[host].process else { return };
        if process.ticks.home_feed.is_none_or(|scheduled| when < scheduled) {
            process.ticks.home_feed = Some(when);
            self.queue.push(when, Event::FeedHome { host, life });
        }
    }

    /// Feeds a home the current clusters and keepers, and the changes of other members.
    pub(super) fn inform_home(&mut self, host: usize) -> Result<(), Violation> {
        let (now, clock, wall) = (self.now, self.clock(host), self.wall_of(host));
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        process.home_feed.fed_at = Some(now);
        // The changes are read against what the home has, so they cannot wait in its queue.
        let Some(home) = process.home.as_mut().filter(|_| !process.syncing.home.is_syncing()) else {
            self.feed_home_at(host, now + PAUSE_MIN.1);
            return Ok(());
        };
        home.set_fleet_rules(self.shared.setup.rules.clone());
        // Only homes use the age of a view.
        if !process.ring.is_cut_off() {
            for (member, started) in process.ring.living_since() {
                process.knowledge.views.refresh_life(clock, member, started);
            }
        }
        let (links, ring, monitor) = (&process.links, &process.ring, process.network_monitor.as_ref());
        let connectivity = SimConnectivity { links, ring, network_monitor: monitor, now };
        let (own, views) = (process.knowledge.own_view(clock), &process.knowledge.views);
        let awaited = home.awaited_members();
        let with_session = links.values().filter(|link| link.may_keep || awaited.contains(&link.identity.id));
        let connected = with_session.map(|link| &link.identity);
        let forgotten = process.routines.forgotten.clone();
        let changes = peer_changes_of(home, &own.identity, views, forgotten, &connectivity);
        let mut clusters = clusters_of(views, &own, &connectivity, clock);
        if let Some(rules) = &self.shared.setup.rules {
            clusters.iter_mut().for_each(|facts| rules.correct_labels(&facts.name, &mut facts.labels));
        }
        let mut inputs = vec![
            HomeInput::Wall(wall),
            HomeInput::Clusters(clusters),
            HomeInput::Keepers(keepers_of(&own.identity, connected, &connectivity)),
            HomeInput::PeerChanges(changes),
        ];
        let wants_nodes = home.wants_nodes();
        let is_large = PAUSE_PER_LINK * links.len() as u64 >= PAUSE_MIN.0;
        let interval = interval_since_change(now - process.home_feed.changed_at);
        self.work[host].scanned += process.knowledge.member_count as u64;
        self.feed_home_at(host, now + if is_large { interval.max(REFRESH) } else { interval });
        inputs.extend(wants_nodes.then(|| HomeInput::Nodes(self.reported_nodes(host))));
        self.feed_home_all(host, inputs)
    }

    /// Returns the nodes that a process believes to be alive, with the facts that they report.
    pub(super) fn reported_nodes(&self, host: usize) -> Vec<ReportedNode> {
        let Some(process) = &self.machines[host].process else { return Vec::new() };
        let own = process.knowledge.own_view(self.clock(host));
        let is_alive = |view: &&View| {
            matches!(process.ring.liveness(view.identity.id), Some(Liveness::Alive | Liveness::Suspect))
        };
        process.knowledge.views.iter().filter(is_alive).chain([&own]).filter_map(reported_node).collect()
    }
}

fn reported_node(view: &View) -> Option<ReportedNode> {
    let (cluster, facts) = (view.identity.cluster()?.clone(), view.member()?.node.clone()?);
    Some(ReportedNode { cluster, id: view.identity.id, facts })
}
