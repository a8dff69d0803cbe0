//! Service-level rules: zone limits, dependencies, and the cost of the number of moves per service.

use super::tables::{Replica, Tables};

/// Replica counts per service and zone (or cluster), only for the services that need them.
struct Presence {
    /// Start of each service's row in `counts`; [`u32::MAX`] if it has none.
    rows: Vec<u32>,
    counts: Vec<u32>,
}

impl Presence {
    fn new(services: usize, places: &[u32], counted: impl Fn(usize) -> bool) -> Self {
        let width = places.iter().max().map_or(0, |last| *last + 1);
        let mut next = 0;
        let rows = (0..services).map(|service| {
            if !counted(service) {
                return u32::MAX;
            }
            next += width;
            next - width
        });
        Self { rows: rows.collect(), counts: vec![0; next as usize] }
    }

    #[inline(always)]
    fn of(&mut self, service: u32, place: u32) -> Option<&mut u32> {
        let row = self.rows[service as usize];
        (row != u32::MAX).then(|| &mut self.counts[(row + place) as usize])
    }

    #[inline(always)]
    fn counted(&self, service: u32, place: u32) -> u32 {
        self.counts[(self.rows[service as usize] + place) as usize]
    }

    #[inline(always)]
    fn is_empty(&self, service: u32, place: u32) -> bool {
        self.counted(service, place) == 0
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
    zone_max: Vec<u32>,
    needs: Vec<Vec<u32>>,
    needed_by: Vec<Vec<u32>>,
    /// For each service, the services it has channels with.
    talks_to: Vec<Vec<u32>>,
    /// Moved replicas per service, a histogram of those numbers, and their maximum.
    moved: Vec<u32>,
    services_with: Vec<u32>,
    most: usize,
    weight: i64,
}

impl Rules {
    pub(super) fn new<const W: usize>(tables: &Tables<W>, at: &[u32]) -> Self {
        let services = &tables.problem.services;
        let mut needed_by = vec![Vec::new(); services.len()];
        for (service, rules) in (0..).zip(services) {
            for needs in &rules.needs {
                needed_by[*needs as usize].push(service);
            }
        }
        let mut talks_to = vec![Vec::new(); services.len()];
        for channel in &tables.problem.channels {
            talks_to[channel.one as usize].push(channel.other);
            talks_to[channel.other as usize].push(channel.one);
        }
        let depends = |service: usize| !services[service].needs.is_empty() || !needed_by[service].is_empty();
        let largest = tables.first.windows(2).map(|ends| ends[1] - ends[0]).max().unwrap_or(0);
        let mut services_with = vec![0; largest as usize + 1];
        services_with[0] = u32::try_from(services.len()).unwrap_or(u32::MAX);
        let mut rules = Self {
            in_zones: Presence::new(services.len(), &tables.zones, |service| {
                services[service].zones_min > 1 || services[service].per_zone.is_some()
            }),
            in_clusters: Presence::new(services.len(), &tables.clusters, depends),
            node_zones: tables.zones.clone(),
            node_clusters: tables.clusters.clone(),
            zones: services.iter().map(|service| (0, service.zones_min)).collect(),
            zone_max: services.iter().map(|service| service.per_zone.unwrap_or(u32::MAX)).collect(),
            talks_to,
            needs: services.iter().map(|service| service.needs.clone()).collect(),
            needed_by,
            moved: vec![0; services.len()],
            services_with,
            most: 0,
            weight: i64::from(tables.problem.service_weight),
        };
        for (replica, node) in tables.replicas.iter().zip(at) {
            rules.add_replica(replica.service, *node as usize);
        }
        rules
    }

    pub(super) fn cost(&self) -> i64 {
        i64::try_from(self.most).unwrap_or(i64::MAX) * self.weight
    }

    #[inline(always)]
    fn add_replica(&mut self, service: u32, node: usize) {
        if let Some(count) = self.in_zones.of(service, self.node_zones[node]) {
            *count += 1;
            self.zones[service as usize].0 += u32::from(*count == 1);
        }
        if let Some(count) = self.in_clusters.of(service, self.node_clusters[node]) {
            *count += 1;
        }
    }

    #[inline(always)]
    fn remove_replica(&mut self, service: u32, node: usize) {
        if let Some(count) = self.in_zones.of(service, self.node_zones[node]) {
            *count -= 1;
            self.zones[service as usize].0 -= u32::from(*count == 0);
        }
        if let Some(count) = self.in_clusters.of(service, self.node_clusters[node]) {
            *count -= 1;
        }
    }

    #[inline(always)]
    pub(super) fn moved<const W: usize>(&mut self, replica: &Replica<W>, from: usize, to: usize) {
        self.remove_replica(replica.service, from);
        self.add_replica(replica.service, to);
        let home = replica.origin as usize;
        if (from == home) == (to == home) {
            return;
        }
        let moved = &mut self.moved[replica.service as usize];
        self.services_with[*moved as usize] -= 1;
        *moved = if from == home { *moved + 1 } else { *moved - 1 };
        self.services_with[*moved as usize] += 1;
        self.most = self.most.max(*moved as usize);
        while self.most > 0 && self.services_with[self.most] == 0 {
            self.most -= 1;
        }
    }

    /// Returns a random choice of this service or one that rules connect with it.
    pub(super) fn random_related(&self, service: u32, bits: u32) -> u32 {
        let of = service as usize;
        let (needs, needed_by, talks_to) = (&self.needs[of], &self.needed_by[of], &self.talks_to[of]);
        let at = bits as usize % (1 + needs.len() + needed_by.len() + talks_to.len());
        needs.iter().chain(needed_by).chain(talks_to).nth(at).copied().unwrap_or(service)
    }

    /// Returns the services that a service depends on, and those that depend on it.
    pub(super) fn dependency_partners(&self, service: u32) -> impl Iterator<Item = u32> {
        self.needs[service as usize].iter().chain(&self.needed_by[service as usize]).copied()
    }

    /// Returns the services that a service has channels with.
    pub(super) fn talks_to(&self, service: u32) -> &[u32] {
        &self.talks_to[service as usize]
    }

    #[inline(always)]
    pub(super) fn allows_move(&self, service: u32, from: usize, to: usize) -> bool {
        let (zones, min) = self.zones[service as usize];
        if min > 1 && zones < min {
            return false;
        }
        if self.zone_max[service as usize] != u32::MAX
            && self.in_zones.counted(service, self.node_zones[to]) > self.zone_max[service as usize]
        {
            return false;
        }
        let (left, come) = (self.node_clusters[from], self.node_clusters[to]);
        if left == come || self.in_clusters.rows[service as usize] == u32::MAX {
            return true;
        }
        self.needs[service as usize].iter().all(|needed| !self.in_clusters.is_empty(*needed, come))
            && (!self.in_clusters.is_empty(service, left)
                || self.needed_by[service as usize]
                    .iter()
                    .all(|other| self.in_clusters.is_empty(*other, left)))
    }
}
