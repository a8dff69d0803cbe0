//! Cluster constraints of an application other than resources and labels, and the placement rules that a home
//! sends to leads.
//!
//! **Energy.** The application's limit is split among its copies in proportion to their CPU requests. So each
//! placement can be checked on its own, even by a partitioned lead, and the parts add up to the limit.
//!
//! **Uplinks.** An uplink is a cluster's connection to the other clusters, and an `ASSURED` channel is one
//! whose bandwidth and delay limit must be met. Both ends of such a channel stay in one cluster, unless each
//! has bandwidth reserved on its cluster's uplink. If the second end finds no room beside the first, the
//! first reserves, and then the second. So an uplink is never overbooked, even if other applications share
//! it.
//!
//! **Followers.** A service without selectors *follows* each service with selectors, its *leader*, to which
//! it has a delay-limited `ASSURED` channel. The leader's copies determine where the follower's go.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::demands::{PlaceRules, Priority, REGION_LABEL};
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::messages::{BidLine, FilterReason, RunPhase};
use codeco_protocol::taints::tolerations_of;
use codeco_protocol::units::{BitsPerSecond, BootTime, MilliWatts};
use codeco_protocol::workload::ChannelSpec;

use super::bidding::Bidding;
use super::sources::Supply;
use super::{App, ClusterFacts, Home, HomeMandate, ServiceSpec};

/// A replica's reservation on its cluster's uplink.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct UplinkShare {
    /// Bandwidth granted, as last reported by the lead.
    pub granted: BitsPerSecond,
    /// Bandwidth requested so that the other ends of the replica's channels can be placed in other clusters.
    pub(super) wanted: BitsPerSecond,
}

type Key = (ServiceName, u32);

impl App {
    /// Returns the replicas of `service` that have a mandate (real or planned), each with its mandate.
    pub(super) fn mandates_of<'a>(
        &'a self,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = (&'a Key, &'a HomeMandate)> {
        self.replicas
            .range((service.clone(), 0)..=(service.clone(), u32::MAX))
            .filter_map(|(key, replica)| Some((key, replica.mandate.as_ref()?)))
    }

    /// Returns the uplink bandwidth that a copy of `service` needs in `cluster`: the sum over ASSURED
    /// channels whose other end has a copy in another cluster. `assumed_copy` adds a hypothetical copy, as a
    /// service and its cluster.
    fn uplink_need(
        &self,
        service: &ServiceName,
        cluster: &ClusterName,
        assumed_copy: Option<(&ServiceName, &ClusterName)>,
    ) -> BitsPerSecond {
        // The other end is remote if it has a copy in another cluster that will not follow this service, or
        // if the assumed copy is such a one.
        let is_remote = |other: &ServiceName| {
            self.mandates_of(other)
                .any(|(key, held)| held.cluster != *cluster && !self.will_follow(service, key, held))
                || assumed_copy.is_some_and(|(name, there)| name == other && there != cluster)
        };
        self.spec
            .context
            .channels
            .iter()
            .filter(|channel| channel.other_end(service).is_some_and(&is_remote))
            .filter_map(ChannelSpec::reserved_bandwidth)
            .sum()
    }

    /// Returns `true` if a copy has an outdated specification and its service follows `leader`. Its
    /// replacement goes where the leader's copies are, so its current location does not constrain them.
    pub(super) fn will_follow(&self, leader: &ServiceName, key: &Key, held: &HomeMandate) -> bool {
        let Some(service) = self.service(&key.0) else { return false };
        let outdated =
            held.accepted.as_ref().is_some_and(|(generation, ..)| *generation < service.spec.generation);
        outdated && self.leaders(service).any(|followed| followed.name == *leader)
    }

    /// Returns the services with a copy that will follow `leader`.
    fn followers_of(&self, leader: &ServiceName) -> Vec<ServiceName> {
        let services = self.spec.services.iter();
        services
            .filter(|s| self.leaders(s).next().is_some())
            .filter(|s| self.mandates_of(&s.name).any(|(key, held)| self.will_follow(leader, key, held)))
            .map(|s| s.name.clone())
            .collect()
    }

    fn leaders<'a>(&'a self, service: &'a ServiceSpec) -> impl Iterator<Item = &'a ServiceSpec> {
        leaders_of(&self.spec.services, &self.spec.context.channels, service)
    }

    /// Returns `true` if the service follows another service.
    pub(super) fn is_follower(&self, service: &ServiceName) -> bool {
        let service = self.spec.services.iter().find(|s| s.name == *service);
        service.is_some_and(|service| self.leaders(service).next().is_some())
    }

    /// Returns the first service that `service` follows and that has no node yet.
    pub(super) fn unplaced_leader(&self, service: &ServiceName) -> Option<&ServiceName> {
        let service = self.spec.services.iter().find(|s| s.name == *service)?;
        let has_node =
            |leader: &&ServiceSpec| self.mandates_of(&leader.name).any(|(_, held)| held.accepted.is_some());
        self.leaders(service)
            .find(|leader| self.wanted(leader).next().is_some() && !has_node(leader))
            .map(|leader| &leader.name)
    }

    /// Returns the preferred cluster for all services connected to `service` by ASSURED channels: the one
    /// with most of their copies, or else the one with the lowest total bid for all of them.
    pub(super) fn colocation_cluster(&self, service: &ServiceName, bidding: &Bidding) -> Option<ClusterName> {
        let assured: Vec<&ChannelSpec> = self.spec.context.channels.iter().filter(|c| c.assured).collect();
        // Collect the connected services by breadth-first search.
        let mut group = vec![service];
        let mut next = 0;
        while let Some(member) = group.get(next).copied() {
            let others = assured.iter().filter_map(|channel| channel.other_end(member));
            let new: BTreeSet<&ServiceName> = others.filter(|other| !group.contains(other)).collect();
            group.extend(new);
            next += 1;
        }
        if group.len() == 1 {
            return None;
        }
        let mut copies_by_cluster = BTreeMap::<&ClusterName, u32>::new();
        for (_, held) in group.iter().flat_map(|member| self.mandates_of(member)) {
            *copies_by_cluster.entry(&held.cluster).or_default() += 1;
        }
        // Among clusters with equally many copies, the first by name wins.
        if let Some((cluster, _)) =
            copies_by_cluster.into_iter().max_by_key(|(name, copies)| (*copies, Reverse(*name)))
        {
            return Some(cluster.clone());
        }
        // The total is `None` if the cluster refused any replica of the group, or bid for none.
        let total = |lines: &[BidLine]| -> Option<f64> {
            let mut group_lines =
                lines.iter().filter(|line| group.contains(&&line.replica.service)).peekable();
            group_lines.peek()?;
            group_lines.map(|line| line.answer.as_ref().ok().map(|(total, _)| *total)).sum()
        };
        let bids = bidding.answers.iter().filter_map(|(cluster, lines)| Some((total(lines)?, cluster)));
        bids.min_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, cluster)| cluster.clone())
    }

    /// Returns the application's priority class.
    pub(super) fn priority(&self) -> Priority {
        self.spec.context.demands.priority
    }
}

impl Home {
    /// Returns the placement rules for a replica, to be sent to the lead of the cluster `facts`.
    pub(super) fn rules_for(
        &self,
        app: &App,
        key: &Key,
        service: &ServiceSpec,
        facts: &ClusterFacts,
    ) -> PlaceRules {
        let held = app.replicas.get(key).and_then(|r| r.mandate.as_ref()).filter(|h| h.cluster == facts.name);
        // A request may have outlived the channel that it was made for.
        let reserves = |channel: &ChannelSpec| {
            channel.reserved_bandwidth().is_some() && channel.other_end(&key.0).is_some()
        };
        let held = held.filter(|_| app.spec.context.channels.iter().any(reserves));
        let requested = held.map_or(BitsPerSecond(0), |held| held.uplink.wanted);
        PlaceRules {
            spread: service.spread,
            regions: service.regions.clone(),
            zones_elsewhere: self.zones_elsewhere(app, key, service, &facts.name),
            power_max: self.power_share(app, service, &facts.name),
            cluster_region: facts.labels.get(REGION_LABEL).cloned(),
            uplink: app.uplink_need(&key.0, &facts.name, None).max(requested),
            followers: app.followers_of(&key.0),
            tolerations: tolerations_of(&service.spec.pod_spec_json),
        }
    }

    /// Counts the service's other replicas per zone in the other clusters. Empty if the service has no limit per
    /// zone.
    fn zones_elsewhere(
        &self,
        app: &App,
        own: &Key,
        service: &ServiceSpec,
        here: &ClusterName,
    ) -> Vec<(String, u32)> {
        let mut zones = BTreeMap::<String, u32>::new();
        if service.spread.per_zone.is_none() {
            return Vec::new();
        }
        let others = app.mandates_of(&service.name).filter(|(key, _)| *key != own);
        for (key, held) in others.filter(|(_, held)| held.cluster != *here) {
            let awaits_data = held.waits_for.as_ref().is_some_and(|wait| wait.awaits_data);
            // Replicas whose data is in a zone that cannot take them all would otherwise wait for each other.
            if awaits_data && key > own {
                continue;
            }
            // An update that fits nowhere has no copy, and must respect the limit once it is placed.
            if !awaits_data && held.rolling.is_some() && held.is_stuck_in(RunPhase::Waiting, &service.spec) {
                continue;
            }
            // The job of an earlier version runs nothing, and its update may wait for the replica that it would keep out.
            if held.phase == Some(RunPhase::Finished) && !held.is_parked() && !service.spec.is_job() {
                continue;
            }
            // Nor may a failed copy in a deselected place keep out the new version, which its removal waits for.
            if held.phase == Some(RunPhase::Failed) && self.awaits_removal(app, service, &app.replicas[key]) {
                continue;
            }
            let node = held.accepted.as_ref().map(|(_, node, _)| node);
            let traits = self.clusters.get(&held.cluster).map(|facts| &facts.traits);
            let zone =
                node.zip(traits).and_then(|(node, traits)| traits.zones.iter().find(|(n, _)| n == node));
            if let Some((_, zone)) = zone {
                *zones.entry(zone.clone()).or_default() += 1;
            }
        }
        zones.into_iter().collect()
    }

    /// Returns the total full-load power of all known nodes that declare it.
    #[must_use]
    pub fn fleet_power(&self) -> MilliWatts {
        self.clusters.values().filter_map(|facts| facts.traits.power).sum()
    }

    /// Returns one copy's share of the application's power limit. There is none while no node knows its power,
    /// because a share of nothing would keep the application from running anywhere.
    fn power_share(&self, app: &App, service: &ServiceSpec, cluster: &ClusterName) -> Option<MilliWatts> {
        let percent = u128::from(app.spec.context.demands.energy_limit_percent?);
        let fleet_power = Some(self.fleet_power().0).filter(|power| *power > 0)?;
        let total_cpu: u128 = app
            .spec
            .services
            .iter()
            .flat_map(|s| app.wanted_at_most(s).map(move |index| u128::from(app.requests_of(s, index).cpu.0)))
            .sum();
        let limit = u128::from(fleet_power) * percent / 100;
        let own_cpu = u128::from(app.requests_in(service, cluster.as_str()).cpu.0);
        // A replica without a cluster counts in the total without overrides, which may be less than it asks for here.
        let share = (limit * own_cpu).checked_div(total_cpu).map_or(limit, |share| share.min(limit));
        Some(MilliWatts(u64::try_from(share).unwrap_or(u64::MAX)))
    }

    /// Returns a reason that rules out a whole cluster. In a dry run (`planning`), bandwidth that could be
    /// reserved counts as reserved.
    pub(super) fn cluster_filter_reason(
        &self,
        app: &App,
        key: &Key,
        facts: &ClusterFacts,
        planning: bool,
    ) -> Option<FilterReason> {
        if let Some(reason) = app.reason_against_spare(key, &facts.name) {
            return Some(reason);
        }
        self.uplink_filter_reason(app, key, facts, planning).map(|(reason, _)| reason)
    }

    /// Returns the uplink shortage that keeps a replica out of a cluster, and `true` if a reservation could
    /// fix it.
    fn uplink_filter_reason(
        &self,
        app: &App,
        key: &Key,
        facts: &ClusterFacts,
        planning: bool,
    ) -> Option<(FilterReason, bool)> {
        let need = app.uplink_need(&key.0, &facts.name, None);
        if need.0 == 0 {
            return None;
        }
        // Returns a reason if the free bandwidth of a cluster's uplink is unknown or less than `extra`.
        // `wanted` appears only in the message.
        let shortage = |cluster: &ClusterFacts, wanted: BitsPerSecond, extra: BitsPerSecond| {
            let free = cluster.traits.uplink_free();
            let link = format!("uplink of {}", cluster.name);
            free.is_none_or(|free| extra > free).then_some(FilterReason::Link { link, wanted, free })
        };
        if let Some(reason) = shortage(facts, need, need) {
            return Some((reason, false));
        }
        // Each other end in another cluster needs bandwidth on its own uplink too.
        for channel in
            app.spec.context.channels.iter().filter(|channel| channel.reserved_bandwidth().is_some())
        {
            let Some(other) = channel.other_end(&key.0) else { continue };
            for (other_key, held) in app.mandates_of(other).filter(|(_, held)| held.cluster != facts.name) {
                let wanted = app.uplink_need(&other_key.0, &held.cluster, Some((&key.0, &facts.name)));
                let extra = wanted.saturating_sub(held.uplink.granted);
                if extra.0 == 0 {
                    continue;
                }
                let other_cluster = self.clusters.get(&held.cluster);
                if let Some(reason) = other_cluster.and_then(|there| shortage(there, extra, extra)) {
                    return Some((reason, false));
                }
                if !planning {
                    let text = format!(
                        "channel {} is ASSURED: {extra} for {}-{} is yet to be reserved on the uplink of {}",
                        channel.name, other_key.0, other_key.1, held.cluster
                    );
                    return Some((FilterReason::Other(text), true));
                }
            }
        }
        None
    }

    /// Called when no cluster was found for a replica. Requests uplink reservations for the other ends of its
    /// channels if only those are missing.
    pub(super) fn ask_for_uplinks(&mut self, key: &Key, uid: codeco_protocol::ids::AppUid) {
        let Some(app) = self.apps.get(&uid).filter(|app| !app.spec.context.channels.is_empty()) else {
            return;
        };
        let mut requests = Vec::new();
        for facts in self.clusters.values().filter(|facts| facts.reachable) {
            let needs_reservation = self
                .uplink_filter_reason(app, key, facts, false)
                .is_some_and(|(_, needs_reservation)| needs_reservation);
            if !needs_reservation {
                continue;
            }
            for channel in
                app.spec.context.channels.iter().filter(|channel| channel.reserved_bandwidth().is_some())
            {
                let Some(other) = channel.other_end(&key.0) else { continue };
                for (other_key, held) in app.mandates_of(other).filter(|(_, held)| held.cluster != facts.name)
                {
                    let wanted = app.uplink_need(&other_key.0, &held.cluster, Some((&key.0, &facts.name)));
                    requests.push((other_key.clone(), wanted));
                }
            }
        }
        let Some(app) = self.apps.get_mut(&uid) else { return };
        for (other_key, wanted) in requests {
            let held = app.replicas.get_mut(&other_key).and_then(|replica| replica.mandate.as_mut());
            if let Some(held) = held.filter(|held| held.uplink.wanted < wanted) {
                held.uplink.wanted = wanted;
                // Repeat the offer at once: it carries the request to the lead.
                (held.next_send, held.ask_again) = (BootTime(0), BootTime(0));
            }
        }
    }

    /// Called when a replica is placed. Clears the extra uplink requests made for it, leaving only its
    /// channels' actual needs.
    pub(super) fn clear_uplink_requests(&mut self, key: &Key, uid: codeco_protocol::ids::AppUid) {
        let Some(app) = self.apps.get_mut(&uid).filter(|app| !app.spec.context.channels.is_empty()) else {
            return;
        };
        let others: Vec<ServiceName> = app
            .spec
            .context
            .channels
            .iter()
            .filter_map(|channel| channel.other_end(&key.0).cloned())
            .collect();
        for ((service, _), replica) in &mut app.replicas {
            if let Some(held) = replica.mandate.as_mut().filter(|_| others.contains(service)) {
                held.uplink.wanted = BitsPerSecond(0);
            }
        }
    }

    /// Returns `true` if a copy's cluster no longer satisfies its specification: the cluster lacks a label or a
    /// source, is outside the regions of its sources, is too far from the other end of an ASSURED channel, or has too
    /// little uplink bandwidth.
    pub(super) fn is_misplaced(&self, app: &App, key: &Key, held: &HomeMandate) -> bool {
        let service = app.spec.services.iter().find(|s| s.name == key.0);
        let (Some(service), Some(facts)) = (service, self.clusters.get(&held.cluster)) else { return false };
        let lacks_label =
            service.cluster_selector.iter().any(|(key, value)| facts.labels.get(key) != Some(value));
        let outdated =
            held.reported_generation().is_some_and(|it| it < app.unchanged_since(service, &held.cluster));
        let is_too_far = self.partners(app, &key.0, facts).iter().any(|partner| {
            let limit = partner.limit.filter(|_| partner.assured);
            // An estimated delay is no reason to move a running copy. It does count for a copy that is being
            // replaced anyway: its lead has no copy of the other end to measure against, and would place it
            // in the same cluster again.
            let usable_delay = partner.delay.filter(|delay| outdated || !delay.estimated);
            limit.is_some_and(|limit| usable_delay.is_some_and(|delay| delay.one_way > limit))
        });
        let is_out_of_bounds = self.region_against_bound(service, &held.cluster).is_some();
        let lacks_source = outdated && matches!(held.supply, Supply::Absent | Supply::Elsewhere);
        lacks_label
            || lacks_source
            || is_out_of_bounds
            || is_too_far
            || self.uplink_filter_reason(app, key, facts, false).is_some()
    }
}

/// Returns the services that `service` follows, that is, whose copies determine where its own go. A service
/// without selectors follows each service with selectors to which it has a delay-limited ASSURED channel.
pub fn leaders_of<'a>(
    services: &'a [ServiceSpec],
    channels: &'a [ChannelSpec],
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a ServiceSpec> {
    let has_selectors = |s: &ServiceSpec| !s.node_selector.is_empty() || !s.cluster_selector.is_empty();
    let can_follow = !has_selectors(service);
    channels
        .iter()
        .filter(move |channel| can_follow && channel.assured && channel.delay_max.is_some())
        .filter_map(|channel| channel.other_end(&service.name))
        .filter_map(|other| services.iter().find(|s| s.name == *other))
        .filter(move |other| has_selectors(other))
}
