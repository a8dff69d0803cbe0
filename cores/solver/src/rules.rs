//! Service-level rules: zone limits, dependencies, and the cost of the largest number of moves in any
//! service. A replica counts as moved while it is not on its *origin*, its node before the search.

use super::tables::{Replica, Tables};

/// Replica counts per service and zone (or cluster), only for the services that need them.
struct Presence {
    /// Start of each service's row in `counts`; [`u32::MAX`] if it has none.
    rows: Vec<u32>,
    counts: Vec<u32>,
}

impl Presence {
    /// `places` holds the zone or cluster of each node. Only services for which `is_counted` holds get a row.
    fn new(services: usize, places: &[u32], is_counted: impl Fn(usize) -> bool) -> Self {
        let width = places.iter().max().map_or(0, |last| *last + 1);
        let mut next = 0;
        let rows = (0..services).map(|service| {
            if !is_counted(service) {
                return u32::MAX;
            }
            next += width;
            next - width
        });
        Self { rows: rows.collect(), counts: vec![0; next as usize] }
    }

    #[inline(always)]
    fn count_mut(&mut self, service: u32, place: u32) -> Option<&mut u32> {
        let row = self.rows[service as usize];
        (row != u32::MAX).then(|| &mut self.counts[(row + place) as usize])
    }

    #[inline(always)]
    fn count(&self, service: u32, place: u32) -> u32 {
        self.counts[(self.rows[service as usize] + place) as usize]
    }

    #[inline(always)]
    fn is_empty(&self, service: u32, place: u32) -> bool {
        self.count(service, place) == 0
    }
}

/// The running counts needed to check the service-level rules.
pub(super) struct Rules {
    node_zones: Vec<u32>,
    node_clusters: Vec<u32>,
    in_zones: Presence,
    in_clusters: Presence,
    /// For each service, the current and the minimum number of zones.
    zones: Vec<(u32, u32)>,
    // For each service, the maximum number of replicas in one zone; `u32::MAX` if there is no limit.
    zone_max: Vec<u32>,
    needs: Vec<Vec<u32>>,
    needed_by: Vec<Vec<u32>>,
    /// For each service, the services it has channels with.
    channel_peers: Vec<Vec<u32>>,
    /// The number of moved replicas of each service.
    moved: Vec<u32>,
    // For each number of moves, the number of services that have it.
    services_by_moves: Vec<u32>,
    // The largest number of moves in any service.
    moves_max: usize,
    // Cost per move counted in `moves_max`.
    weight: i64,
}

impl Rules {
    pub(super) fn new<const W: usize>(tables: &Tables<W>, placement: &[u32]) -> Self {
        let services = &tables.problem.services;
        let mut needed_by = vec![Vec::new(); services.len()];
        for (service, rules) in (0..).zip(services) {
            for needs in &rules.needs {
                needed_by[*needs as usize].push(service);
            }
        }
        let mut channel_peers = vec![Vec::new(); services.len()];
        for channel in &tables.problem.channels {
            channel_peers[channel.one as usize].push(channel.other);
            channel_peers[channel.other as usize].push(channel.one);
        }
        let has_dependencies =
            |service: usize| !services[service].needs.is_empty() || !needed_by[service].is_empty();
        let largest_service =
            tables.service_starts.windows(2).map(|ends| ends[1] - ends[0]).max().unwrap_or(0);
        let mut services_by_moves = vec![0; largest_service as usize + 1];
        services_by_moves[0] = u32::try_from(services.len()).unwrap_or(u32::MAX);
        let mut rules = Self {
            in_zones: Presence::new(services.len(), &tables.zones, |service| {
                services[service].zones_min > 1 || services[service].per_zone.is_some()
            }),
            in_clusters: Presence::new(services.len(), &tables.clusters, has_dependencies),
            node_zones: tables.zones.clone(),
            node_clusters: tables.clusters.clone(),
            zones: services.iter().map(|service| (0, service.zones_min)).collect(),
            zone_max: services.iter().map(|service| service.per_zone.unwrap_or(u32::MAX)).collect(),
            channel_peers,
            needs: services.iter().map(|service| service.needs.clone()).collect(),
            needed_by,
            moved: vec![0; services.len()],
            services_by_moves,
            moves_max: 0,
            weight: i64::from(tables.problem.service_weight),
        };
        for (replica, node) in tables.replicas.iter().zip(placement) {
            rules.add_replica(replica.service, *node as usize);
        }
        rules
    }

    pub(super) fn cost(&self) -> i64 {
        i64::try_from(self.moves_max).unwrap_or(i64::MAX) * self.weight
    }

    #[inline(always)]
    fn add_replica(&mut self, service: u32, node: usize) {
        if let Some(count) = self.in_zones.count_mut(service, self.node_zones[node]) {
            *count += 1;
            self.zones[service as usize].0 += u32::from(*count == 1);
        }
        if let Some(count) = self.in_clusters.count_mut(service, self.node_clusters[node]) {
            *count += 1;
        }
    }

    #[inline(always)]
    fn remove_replica(&mut self, service: u32, node: usize) {
        if let Some(count) = self.in_zones.count_mut(service, self.node_zones[node]) {
            *count -= 1;
            self.zones[service as usize].0 -= u32::from(*count == 0);
        }
        if let Some(count) = self.in_clusters.count_mut(service, self.node_clusters[node]) {
            *count -= 1;
        }
    }

    /// Updates the counts for a replica's move.
    #[inline(always)]
    pub(super) fn record_move<const W: usize>(&mut self, replica: &Replica<W>, from: usize, to: usize) {
        self.remove_replica(replica.service, from);
        self.add_replica(replica.service, to);
        let origin = replica.origin as usize;
        // The number of moved replicas changes only if this one leaves its origin or returns to it.
        if (from == origin) == (to == origin) {
            return;
        }
        let moved = &mut self.moved[replica.service as usize];
        self.services_by_moves[*moved as usize] -= 1;
        *moved = if from == origin { *moved + 1 } else { *moved - 1 };
        self.services_by_moves[*moved as usize] += 1;
        self.moves_max = self.moves_max.max(*moved as usize);
        while self.moves_max > 0 && self.services_by_moves[self.moves_max] == 0 {
            self.moves_max -= 1;
        }
    }

    /// Returns `service` or one that a dependency or channel connects with it, chosen by the random `bits`.
    pub(super) fn random_related(&self, service: u32, bits: u32) -> u32 {
        let index = service as usize;
        let (needs, needed_by, channel_peers) =
            (&self.needs[index], &self.needed_by[index], &self.channel_peers[index]);
        // The last choice lies past the end of the lists, and means the service itself.
        let choice = bits as usize % (1 + needs.len() + needed_by.len() + channel_peers.len());
        needs.iter().chain(needed_by).chain(channel_peers).nth(choice).copied().unwrap_or(service)
    }

    /// Returns the services that a service depends on, and those that depend on it.
    pub(super) fn dependency_partners(&self, service: u32) -> impl Iterator<Item = u32> {
        self.needs[service as usize].iter().chain(&self.needed_by[service as usize]).copied()
    }

    /// Returns the services that a service has channels with.
    pub(super) fn channel_peers(&self, service: u32) -> &[u32] {
        &self.channel_peers[service as usize]
    }

    /// Returns `true` if the zone and dependency rules hold after a move, which the counts must already
    /// include.
    #[inline(always)]
    pub(super) fn allows_move(&self, service: u32, from: usize, to: usize) -> bool {
        let (zones, min) = self.zones[service as usize];
        if min > 1 && zones < min {
            return false;
        }
        if self.zone_max[service as usize] != u32::MAX
            && self.in_zones.count(service, self.node_zones[to]) > self.zone_max[service as usize]
        {
            return false;
        }
        let (from_cluster, to_cluster) = (self.node_clusters[from], self.node_clusters[to]);
        // Dependencies hold if the cluster is the same, or if the service is part of none.
        if from_cluster == to_cluster || self.in_clusters.rows[service as usize] == u32::MAX {
            return true;
        }
        // The new cluster must have all that the service needs. If the service has left the old cluster
        // entirely, no service there may need it.
        self.needs[service as usize].iter().all(|needed| !self.in_clusters.is_empty(*needed, to_cluster))
            && (!self.in_clusters.is_empty(service, from_cluster)
                || self.needed_by[service as usize]
                    .iter()
                    .all(|other| self.in_clusters.is_empty(*other, from_cluster)))
    }
}
