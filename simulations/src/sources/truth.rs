//! The true sources of a simulated fleet. A `host` is the index of a node, and times are in microseconds.
//!
//! They change by a random stream of their own, so a run draws its other faults as it would without them.

use std::collections::BTreeMap;

use codeco_protocol::sources::{
    BoundSource, ClassReport, Need, NodeSources, Reach, Source, SourceState, WatchState,
};
use codeco_protocol::units::WallTime;

use crate::generator::Dice;
use crate::generator::sources::{CLASSES, Class, LINE, SOURCE_IDS, line_of};

/// The `settle` of all classes.
pub(crate) const SETTLE: u64 = 1_500_000;
/// The `staleAfter` of all classes.
pub(crate) const STALE_AFTER: u64 = 1_500_000;

/// A device, or a stream at one cluster's broker.
#[derive(Debug, Clone)]
struct TrueSource {
    class: Class,
    id: &'static str,
    /// The node that has the device, or any node of the stream's cluster.
    host: usize,
    state: SourceState,
    since: WallTime,
    /// It changes in each round until this time.
    flaps_until: u64,
}

/// The sources of all nodes.
#[derive(Debug, Clone)]
pub(crate) struct Sources {
    rng: fastrand::Rng,
    /// The cluster of each host.
    clusters: Vec<usize>,
    all: Vec<TrueSource>,
    /// The hosts whose connectors have no result, each with the end of that.
    blind_until: BTreeMap<usize, u64>,
}

impl TrueSource {
    fn set(&mut self, state: SourceState, wall: WallTime) {
        self.state = state;
        self.since = if state == SourceState::Stale { WallTime(wall.0 - STALE_AFTER / 1_000) } else { wall };
    }

    fn lose(&mut self, wall: WallTime) {
        let is_device = self.class.reach == Reach::Node;
        if self.state == SourceState::Fresh {
            self.set(if is_device { SourceState::Gone } else { SourceState::Stale }, wall);
        }
    }

    fn toggle(&mut self, wall: WallTime) {
        match self.state {
            SourceState::Fresh => self.lose(wall),
            _ => self.set(SourceState::Fresh, wall),
        }
    }

    fn listed(&self) -> Source {
        Source {
            id: self.id.to_owned(),
            state: self.state.into(),
            since_ms: self.since.0,
            attributes: [(LINE.to_owned(), line_of(self.id).to_owned())].into(),
            ..Source::default()
        }
    }
}

impl Sources {
    /// Draws the sources of a fleet whose hosts are in `clusters`.
    pub(crate) fn draw(mut rng: fastrand::Rng, clusters: Vec<usize>, wall: WallTime) -> Self {
        let mut all = Vec::new();
        let firsts = (0..clusters.len()).filter(|host| !clusters[..*host].contains(&clusters[*host]));
        let firsts: Vec<usize> = firsts.collect();
        for class in CLASSES {
            for id in SOURCE_IDS {
                let hosts = match class.reach {
                    Reach::Node => vec![rng.usize(..clusters.len())],
                    Reach::Cluster => firsts.iter().copied().filter(|_| rng.chance(60)).collect(),
                };
                let state = SourceState::Fresh;
                let at = |host| TrueSource { class, id, host, state, since: wall, flaps_until: 0 };
                all.extend(hosts.into_iter().map(at));
            }
        }
        Self { rng, clusters, all, blind_until: BTreeMap::new() }
    }

    /// Plays one round of troubles. Many hit the sources `in_use`, each given with the node of its copy. Returns a line
    /// for the log if a new one begins.
    pub(crate) fn disturb(
        &mut self,
        now: u64,
        wall: WallTime,
        in_use: &[(usize, BoundSource)],
    ) -> Option<String> {
        self.blind_until.retain(|_, until| now < *until);
        self.all.iter_mut().filter(|source| now < source.flaps_until).for_each(|source| source.toggle(wall));
        if !self.rng.chance(60) {
            return None;
        }
        let used = self.rng.choice(in_use).filter(|_| self.rng.chance(40));
        let used = used.and_then(|(host, bound)| {
            let is_same = |source: &TrueSource| {
                source.class.name == bound.class
                    && source.id == bound.id
                    && self.is_within_reach(source, *host)
            };
            Some((self.all.iter().position(is_same)?, *host))
        });
        let (chosen, host) = used.unwrap_or_else(|| {
            let any = self.rng.usize(..self.all.len());
            (any, self.all[any].host)
        });
        let TrueSource { class, id, .. } = self.all[chosen];
        let cluster = self.clusters[host];
        let span = self.rng.u64(1_000_000..8_000_000);
        let trouble = match self.rng.u8(..16) {
            0..=6 if class.reach == Reach::Node => {
                let stays_near = self.rng.chance(70);
                let hosts =
                    (0..self.clusters.len()).filter(|to| !stays_near || self.clusters[*to] == cluster);
                let to = self.rng.pick(&hosts.collect::<Vec<_>>());
                self.all[chosen].host = to;
                self.all[chosen].set(SourceState::Fresh, wall);
                format!("is plugged into node {to}")
            }
            0..=10 => {
                self.all[chosen].toggle(wall);
                format!("is {:?}", self.all[chosen].state)
            }
            11..=12 => {
                self.all[chosen].flaps_until = now + span;
                format!("flaps for {span} µs")
            }
            13..=14 => {
                self.blind_until.insert(host, now + span);
                format!("and all others there are unknown for {span} µs")
            }
            _ => {
                let beside =
                    |source: &&mut TrueSource| source.class == class && self.clusters[source.host] == cluster;
                self.all.iter_mut().filter(beside).for_each(|source| source.lose(wall));
                "is lost with its whole class in that cluster".to_owned()
            }
        };
        Some(format!("source {}/{id} of node {host} {trouble}", class.name))
    }

    /// Ends the troubles. Sources that are lost stay so.
    pub(crate) fn calm_down(&mut self) {
        self.blind_until.clear();
    }

    fn is_within_reach(&self, source: &TrueSource, host: usize) -> bool {
        match source.class.reach {
            Reach::Node => source.host == host,
            Reach::Cluster => self.clusters[source.host] == self.clusters[host],
        }
    }

    /// Returns `true` if a node can truly use a source now.
    pub(crate) fn is_fresh(&self, host: usize, class: &str, id: &str) -> bool {
        self.is_seen_as(SourceState::Fresh, host, class, id)
    }

    pub(crate) fn is_seen_as(&self, state: SourceState, host: usize, class: &str, id: &str) -> bool {
        self.all.iter().any(|source| {
            (source.class.name, source.id, source.state) == (class, id, state)
                && self.is_within_reach(source, host)
        })
    }

    /// Returns `true` if the source `id` of the need's class has the id and the attributes that it asks for.
    pub(crate) fn fits(need: &Need, id: &str) -> bool {
        need.id.as_ref().is_none_or(|wanted| wanted == id)
            && need.attributes.get(LINE).is_none_or(|line| line == line_of(id))
    }

    /// Returns the fact of a node. Of the nodes of a cluster, the one that `is_watcher` lists the streams.
    pub(crate) fn fact_of(&self, host: usize, is_watcher: bool) -> NodeSources {
        let report = |class: Class| {
            let watch = match class.reach {
                _ if self.blind_until.contains_key(&host) => WatchState::Blind,
                Reach::Cluster if !is_watcher => WatchState::Reaching,
                Reach::Node | Reach::Cluster => WatchState::Watching,
            };
            let is_listed = |source: &&TrueSource| {
                watch == WatchState::Watching
                    && source.class == class
                    && source.state != SourceState::Gone
                    && self.is_within_reach(source, host)
            };
            ClassReport {
                watch: watch.into(),
                reach: class.reach.into(),
                sources: self.all.iter().filter(is_listed).map(TrueSource::listed).collect(),
                round_trip_us: (class.reach == Reach::Cluster).then_some(500 * (host as u64 % 4 + 1)),
                exclusive: class.exclusive,
                stale_after_us: STALE_AFTER,
                settle_us: SETTLE,
                ..ClassReport::default()
            }
        };
        NodeSources { classes: CLASSES.map(|class| (class.name.to_owned(), report(class))).into() }
    }
}
