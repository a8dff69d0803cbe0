//! Sources in a round of bids: whom to ask, what to tell them, and when to ask again.

use std::collections::BTreeSet;
use std::sync::Arc;

use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{AppUid, ClusterName, ServiceName};
use codeco_protocol::messages::Demand;
use codeco_protocol::sources::{Need, NeededSources, Needs};
use codeco_protocol::units::{BootTime, Micros};

use super::sources::Supply;
use super::{App, ClusterFacts, Home, HomeReplica, ServiceSpec};
use crate::lead::cause_words;
use crate::ranking::delay::Delay;
use crate::ranking::score::{DELAY_REFERENCE, Partner};

/// Time between the rounds for a replica whose source is nowhere. A source that appears ends the wait at once, so
/// these rounds only renew the ages in its reason.
pub(super) const SOURCELESS_RETRY: Micros = Micros::from_secs(60);

type Key = (ServiceName, u32);

impl HomeReplica {
    /// Returns `true` if the replica waits, and no cluster is known to have a source for it.
    #[must_use]
    pub fn waits_for_a_source(&self) -> bool {
        self.mandate.is_none() && self.is_sourceless
    }
}

impl App {
    /// Adds the needs of `demands` to the fields of a bid request or a question.
    pub(super) fn with_needs(&self, demands: &[Demand], mut fields: Extensions) -> Extensions {
        let mut needed = NeededSources::default();
        for service in &self.spec.services {
            let mut list = service.spec.needs();
            if list.is_empty() {
                continue;
            }
            let replicas = demands.iter().map(|demand| &demand.replica);
            let keys =
                replicas.filter(|it| it.service == service.name).map(|it| (it.service.clone(), it.index));
            let keys: Vec<Key> = keys.collect();
            if keys.iter().any(|key| self.follows_source(key)) {
                // A copy moves only to a source that is fresh, however much silence its service accepts.
                list.iter_mut().for_each(|need| need.max_age_us = None);
            }
            for key in &keys {
                let pin = self.source_of(key).map(|tie| (format!("{}/{}", key.0, key.1), tie.id.clone()));
                needed.pins.extend(pin);
            }
            needed.by_service.insert(service.name.to_string(), Needs { list });
        }
        if !needed.by_service.is_empty() {
            // A request has far fewer fields than a list can hold.
            let _ = fields.set(&needed);
        }
        fields
    }

    /// Returns a sentence for each need of a replica, and one about the source that it has left.
    pub(super) fn describe_needs(&self, key: &Key) -> Vec<String> {
        let describe = |need: Need| {
            let source = match &need.id {
                Some(id) => format!("the source {}/{id}", need.class),
                None => format!("a source of the class {}", need.class),
            };
            if need.preferred {
                format!("needs: places near {source} are preferred")
            } else {
                format!("needs: only nodes that reach {source}")
            }
        };
        let left = self.replicas.get(key).and_then(|entry| entry.left_source());
        let left = left.map(|lack| format!("{}{lack}", cause_words::LEFT_SOURCE));
        self.needs_of(key).into_iter().map(describe).chain(left).collect()
    }
}

impl Home {
    /// Returns clusters that have the sources of these replicas, which a random sample would seldom find. `turn`
    /// varies the choice among many.
    pub(super) fn clusters_with_sources<'a>(
        &'a self,
        app: &'a App,
        keys: &[Key],
        turn: u64,
    ) -> Vec<&'a ClusterFacts> {
        let mut found = Vec::new();
        let mut searched = BTreeSet::new();
        for key in keys.iter().filter(|key| app.pin(key).is_none()) {
            let Some(service) = app.service(&key.0).filter(|service| service.has_needs()) else { continue };
            if !searched.insert((&key.0, app.source_of(key).map(|tie| &tie.id))) {
                continue;
            }
            let (all, required) = (app.needs_of(key), app.required_needs_of(key));
            let preferring = (required.len() < all.len()).then_some(all);
            for needs in [Some(required), preferring].into_iter().flatten().filter(|it| !it.is_empty()) {
                let has_sources = |facts: &&ClusterFacts| self.supply(&needs, &facts.name) == Supply::Present;
                let mut having: Vec<_> = self.clusters_for(app, service).filter(has_sources).collect();
                let first = turn.checked_rem(having.len() as u64).unwrap_or(0);
                having.rotate_left(usize::try_from(first).unwrap_or(0));
                found.extend(having.into_iter().take(self.config.bidders_max));
            }
        }
        found
    }

    /// Returns the reason why a cluster is not asked about a replica that has its own source. Otherwise a service with
    /// a source in each of many clusters would ask all of them about all.
    pub(super) fn lack_of_own_source(&self, app: &App, key: &Key, cluster: &ClusterName) -> Option<String> {
        app.source_of(key)?;
        self.lack_in(&app.required_needs_of(key), cluster)
    }

    /// Returns those of `keys` about which a cluster is asked.
    pub(super) fn keys_within_reach(&self, app: &App, mut keys: Vec<Key>, cluster: &ClusterName) -> Vec<Key> {
        keys.retain(|key| {
            app.source_of(key).is_none() || !self.supply(&app.required_needs_of(key), cluster).is_lacking()
        });
        keys
    }

    /// Returns, for each source that a replica prefers, the clusters that have one. It is left out unless the home
    /// sees all clusters, or its own would always win.
    pub(super) fn preferred_sources<'a>(&'a self, app: &App, key: &Key) -> Vec<(Need, Vec<&'a ClusterName>)> {
        let mut needs = app.needs_of(key);
        needs.retain(|need| need.preferred);
        if needs.is_empty() || self.open_clusters().any(|facts| !self.sources.books.contains_key(&facts.name))
        {
            return Vec::new();
        }
        let with_clusters = |need: Need| {
            let has_one =
                |name: &&ClusterName| self.supply(std::slice::from_ref(&need), name) == Supply::Present;
            let having: Vec<_> = self.sources.books.keys().filter(has_one).collect();
            (!having.is_empty()).then_some((need, having))
        };
        needs.into_iter().filter_map(with_clusters).collect()
    }

    /// Returns the nearest of the preferred sources, as the other end of a channel without a limit.
    pub(super) fn source_partner(
        &self,
        facts: &ClusterFacts,
        need: &Need,
        having: &[&ClusterName],
    ) -> Partner {
        // An unknown delay would count as the worst known one, which may be the zero of the source's own cluster.
        let assumed = Delay { one_way: DELAY_REFERENCE, estimated: true };
        let delays = having.iter().map(|name| (self.delay_between(facts, name).unwrap_or(assumed), name));
        let nearest = delays.min_by_key(|(delay, _)| delay.one_way);
        let place = nearest.map_or_default(|(_, name)| format!(" in {name}"));
        Partner {
            delay: nearest.map(|(delay, _)| delay),
            limit: None,
            assured: false,
            channel: Arc::from(need.class.as_str()),
            other: format!("a source of the class {}{place}", need.class).into(),
        }
    }

    /// Returns `true` if each cluster that could get a replica is known to lack its sources.
    pub(super) fn has_no_source_anywhere(&self, app: &App, service: &ServiceSpec, key: &Key) -> bool {
        let needs = app.required_needs_of(key);
        let pinned = app.pin(key).map(|pin| &pin.cluster);
        let clusters = self.clusters_for(app, service);
        let mut clusters = clusters.filter(|facts| pinned.is_none_or(|name| *name == facts.name)).peekable();
        !needs.is_empty()
            && clusters.peek().is_some()
            && clusters.all(|facts| self.supply(&needs, &facts.name).is_lacking())
    }

    /// Makes the replicas due whose sources may have appeared.
    pub(super) fn retry_sourceless(&mut self, now: BootTime, uid: AppUid) {
        let Some(app) = self.app(uid) else { return };
        let is_over = |key: &Key| {
            app.service(&key.0).is_none_or(|service| !self.has_no_source_anywhere(app, service, key))
        };
        let waiting = app.replicas.iter().filter(|(key, entry)| entry.is_sourceless && is_over(key));
        let due: Vec<Key> = waiting.map(|(key, _)| key.clone()).collect();
        let Some(app) = self.apps.get_mut(&uid) else { return };
        for key in due {
            app.replicas.get_mut(&key).into_iter().for_each(|entry| entry.retry_at_once(now));
        }
    }
}

impl HomeReplica {
    /// Ends the replica's pause between two rounds of bids.
    pub(super) fn retry_at_once(&mut self, now: BootTime) {
        self.is_sourceless = false;
        self.retry_delay = Micros(0);
        self.next_try = self.next_try.min(now);
    }
}
