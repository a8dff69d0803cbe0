//! The placement problem as plain data: nodes, replicas, constraints and cost weights.

/// A problem of placing the replicas of services on nodes.
///
/// Hard constraints: no node exceeds its capacity, even while replicas move; and each service respects its
/// allowed nodes, its per-node and zone limits, its dependencies, and its channels' delay limits.
///
/// Costs: load above the *safe capacity* (the part of a node that is free of cost), imbalance of free
/// resources, replicas sharing a node, delays, power, money and moves.
///
/// Without network and power this is the machine reassignment problem of the ROADEF/EURO challenge 2012
/// (Google, «Machine Reassignment», 2011). Where its names differ from ours, they are given in «».
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Problem {
    /// The kinds of resource that nodes have and replicas request.
    pub resources: Vec<Resource>,
    /// Nodes («machines»).
    pub nodes: Vec<Node>,
    /// Services.
    pub services: Vec<Service>,
    /// Replicas («processes»).
    pub replicas: Vec<Replica>,
    /// Pairs of resources that are useful only together.
    pub balances: Vec<Balance>,
    /// Matrix of the cost of moving a replica between two nodes, with one row per source node. Empty if all
    /// moves cost the same.
    pub distances: Vec<u32>,
    /// Channels between services.
    pub channels: Vec<Channel>,
    /// Matrix of message delays between nodes, row by row, in a unit of the caller's choice. It must be
    /// symmetric with a zero diagonal. Empty if there are no channels.
    pub delays: Vec<u32>,
    /// Cost of a unit of power ([`Node::idle`], [`Node::draw`]).
    pub power_weight: u32,
    /// Cost of a unit of money ([`Node::price`]).
    pub price_weight: u32,
    /// Cost of a unit of [`Replica::move_cost`].
    pub replica_weight: u32,
    /// Cost of each move in the one service that has the most moves.
    pub service_weight: u32,
    /// Cost of a unit of [`Problem::distances`].
    pub distance_weight: u32,
}

/// A resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resource {
    /// True if a moving replica needs the resource on both nodes until the move completes, as with disk
    /// space.
    pub transient: bool,
    /// Cost per unit used above the safe capacity.
    pub weight: u32,
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Node {
    /// The node's group of nearby nodes, within which service dependencies must be met («neighbourhood»).
    pub cluster: u32,
    /// The node's failure domain («location»).
    pub zone: u32,
    /// Capacity of each resource.
    pub capacity: Vec<u32>,
    /// Safe capacity of each resource: the amount usable without a load cost.
    pub safe: Vec<u32>,
    /// Power drawn as soon as the node has any replica; an empty node can sleep.
    pub idle: u32,
    /// Power drawn per unit of the first resource, the CPU.
    pub draw: u32,
    /// Price per unit of the first resource.
    pub price: u32,
}

/// A service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Service {
    /// Minimum number of zones that its replicas must span.
    pub zones_min: u32,
    /// Services that must have a replica in each cluster where this one has any.
    pub needs: Vec<u32>,
    /// Maximum number of its other replicas that may share a node with one; 0 puts each on its own node.
    pub siblings_max: u32,
    /// Cost per pair of its replicas on the same node.
    pub sharing_cost: u32,
    /// Maximum number of its replicas in one zone, if limited.
    pub per_zone: Option<u32>,
    /// For each node, true if the service is allowed there; empty allows all. Replicas already on a
    /// disallowed node may stay.
    pub nodes: Vec<bool>,
}

/// A channel between two services: every replica of one communicates with every replica of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Channel {
    /// One service.
    pub one: u32,
    /// The other service, which must be different.
    pub other: u32,
    /// Hard limit on the delay between any pair of replicas.
    pub delay_max: Option<u32>,
    /// Cost per unit of delay, for each pair of replicas.
    pub weight: u32,
    /// Optional soft limit on the delay, and the extra cost per unit above it.
    pub soft_limit: Option<(u32, u32)>,
}

/// A replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replica {
    /// The replica's service.
    pub service: u32,
    /// Requested amount of each resource.
    pub demand: Vec<u32>,
    /// Cost of moving the replica, regardless of the target.
    pub move_cost: u32,
    /// True if the replica must not move.
    pub pinned: bool,
}

/// A balance target. Free capacity of one resource is useless without the other, so for each free unit of
/// `resource` a node should have `target` free units of `other`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Balance {
    /// Index of the first resource.
    pub resource: usize,
    /// Index of the resource needed along with it.
    pub other: usize,
    /// Units of `other` needed per unit of `resource`.
    pub target: u32,
    /// Cost per missing unit.
    pub weight: u32,
}

/// The search tries to empty a node by putting a penalty on its replicas. This is the largest such penalty,
/// as a multiple of the node's idle power.
pub(super) const PENALTY_MAX: u128 = 16;

impl Channel {
    /// Returns the cost of a delay on this channel.
    #[must_use]
    pub fn cost(&self, delay: u32) -> u64 {
        let excess_cost = self
            .soft_limit
            .map_or(0, |(limit, weight)| u64::from(delay.saturating_sub(limit)) * u64::from(weight));
        u64::from(delay) * u64::from(self.weight) + excess_cost
    }
}

impl Problem {
    /// Returns the cost of moving a replica between two nodes.
    #[must_use]
    pub fn distance(&self, from: u32, to: u32) -> u32 {
        self.distances.get(from as usize * self.nodes.len() + to as usize).copied().unwrap_or(0)
    }

    /// Returns the message delay between two nodes.
    #[must_use]
    pub fn delay(&self, one: u32, other: u32) -> u32 {
        self.delays.get(one as usize * self.nodes.len() + other as usize).copied().unwrap_or(0)
    }

    /// Returns `true` if the delay matrix is well-formed, or absent and not needed.
    pub(super) fn has_valid_delays(&self) -> bool {
        let nodes = self.nodes.len();
        if self.delays.is_empty() {
            return self.channels.is_empty() || nodes < 2;
        }
        let is_valid_row = |one: usize| {
            (one..nodes).all(|other| {
                let delay = self.delays[one * nodes + other];
                delay == self.delays[other * nodes + one] && (one != other || delay == 0)
            })
        };
        self.delays.len() == nodes * nodes && (0..nodes).all(is_valid_row)
    }

    /// Returns `true` if no placement's cost can overflow, even during a step that temporarily overfills
    /// nodes.
    #[must_use]
    pub fn has_bounded_costs(&self) -> bool {
        self.worst_cost() <= i64::MAX as u128 / 16
    }

    /// Returns a lower bound on load and balance costs: their value if all nodes were merged into one.
    pub(super) fn least_load(&self) -> i64 {
        let loads = self.resources.iter().enumerate();
        let loads = loads.map(|(kind, resource)| (-self.spare(kind)).max(0) * i64::from(resource.weight));
        let free = |kind: usize| self.total_over_nodes(|node| &node.capacity, kind) - self.demand(kind);
        let balances = self.balances.iter().map(|balance| {
            let shortfall = i64::from(balance.target) * free(balance.resource) - free(balance.other);
            shortfall.max(0) * i64::from(balance.weight)
        });
        loads.sum::<i64>() + balances.sum::<i64>()
    }

    /// Returns a resource's total safe capacity minus its total demand.
    pub(super) fn spare(&self, kind: usize) -> i64 {
        self.total_over_nodes(|node| &node.safe, kind) - self.demand(kind)
    }

    /// Returns the sum over all nodes of one resource's amount.
    fn total_over_nodes(&self, amounts: fn(&Node) -> &Vec<u32>, kind: usize) -> i64 {
        self.nodes.iter().map(|node| i64::from(amounts(node)[kind])).sum()
    }

    fn demand(&self, kind: usize) -> i64 {
        self.replicas.iter().map(|replica| i64::from(replica.demand[kind])).sum()
    }

    /// Returns an upper bound on the cost of any placement.
    fn worst_cost(&self) -> u128 {
        let weigh = |amount: u32, weight: u32| u128::from(amount) * u128::from(weight);
        let loads = self.nodes.iter().flat_map(|node| node.capacity.iter().zip(&self.resources));
        let balances = self.nodes.iter().flat_map(|node| {
            self.balances.iter().map(move |b| {
                (weigh(node.capacity[b.resource], b.target) + u128::from(node.capacity[b.other]))
                    * u128::from(b.weight)
            })
        });
        let moves = self.replicas.iter().map(|replica| weigh(replica.move_cost, self.replica_weight));
        let farthest = self.distances.iter().copied().max().unwrap_or(0);
        let per_replica = weigh(farthest, self.distance_weight) + u128::from(self.service_weight);
        loads.map(|(capacity, resource)| weigh(*capacity, resource.weight)).sum::<u128>()
            + balances.sum::<u128>()
            + moves.sum::<u128>()
            + per_replica * self.replicas.len() as u128
            + self.worst_pairwise_cost()
            + self.worst_running_cost()
    }

    /// Returns an upper bound on the costs between pairs of replicas: delays, and sharing a node.
    fn worst_pairwise_cost(&self) -> u128 {
        let mut sizes = vec![0_u128; self.services.len()];
        for replica in &self.replicas {
            sizes[replica.service as usize] += 1;
        }
        let farthest = self.delays.iter().copied().max().unwrap_or(0);
        let channels = self.channels.iter().map(|channel| {
            let pairs = sizes[channel.one as usize] * sizes[channel.other as usize];
            let late = channel.soft_limit.map_or(0, |(_, weight)| weight);
            pairs * u128::from(farthest) * (u128::from(channel.weight) + u128::from(late))
        });
        let together = self
            .services
            .iter()
            .zip(&sizes)
            .map(|(service, size)| size * size * u128::from(service.sharing_cost));
        channels.sum::<u128>() + together.sum::<u128>()
    }

    /// Returns an upper bound on the nodes' running costs: power and price.
    fn worst_running_cost(&self) -> u128 {
        // A step may try a replica on a node that is too small for it.
        let largest = self.replicas.iter().filter_map(|replica| replica.demand.first()).max();
        let per_node = self.nodes.iter().map(|node| {
            let used = u128::from(node.capacity.first().max(largest).copied().unwrap_or(0).max(1));
            let power = u128::from(node.idle) * (1 + PENALTY_MAX) + used * u128::from(node.draw);
            power * u128::from(self.power_weight)
                + used * u128::from(node.price) * u128::from(self.price_weight)
        });
        per_node.sum()
    }
}
