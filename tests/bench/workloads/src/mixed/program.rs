//! Writes a problem as a mixed integer program, in the LP format that solvers read.
//!
//! Replicas of a service are identical in [`super::case`]s, so the program counts them. Its variables:
//!
//! - `x`: the replicas of a service on a node.
//! - `f`: the replicas of a service that go from one node to another, or stay.
//! - `moved`: the largest number of moved replicas of any service.
//! - `p`: the pairs of replicas of a service that share a node.
//! - `z`: 1 if a service uses a zone.
//! - `o`: a node's usage above its safe capacity, the amount that is free of cost.
//! - `b`: a node's violation of a balance between two resources.
//! - `a`: 1 if a node is awake.
//! - `y`: a channel's flow between two nodes.
//!
//! A flow linearises the product of two counts, which is exact if both are 0 or 1 (Adams & Sherali, «A tight
//! linearization and an algorithm for zero-one quadratic programming problems», 1986).

use std::fmt::Write as _;

use codeco_solver::{Channel, Problem};

use super::Case;

/// The objective and constraints of a program under construction.
struct Program<'a> {
    problem: &'a Problem,
    /// The initial number of replicas of each service on each node.
    before: Vec<Vec<u32>>,
    objective: String,
    rules: String,
    bounds: String,
    integers: Vec<String>,
}

/// Returns the program whose minimum is the optimal cost of a case.
#[must_use]
pub fn program(case: &Case) -> String {
    let problem = &*case.problem;
    let mut before = vec![vec![0; problem.nodes.len()]; problem.services.len()];
    for (replica, node) in problem.replicas.iter().zip(&case.before) {
        before[replica.service as usize][*node as usize] += 1;
    }
    let mut program = Program {
        problem,
        before,
        objective: String::new(),
        rules: String::new(),
        bounds: String::new(),
        integers: Vec::new(),
    };
    program.add_services();
    program.add_nodes();
    for (index, channel) in problem.channels.iter().enumerate() {
        program.add_channel(index, *channel);
    }
    let Program { objective, rules, bounds, integers, .. } = program;
    // Every term of the objective ends in `+`, so a zero term closes the sum.
    format!(
        "Minimize\n cost: {objective} 0 x_0_0\nSubject To\n{rules}Bounds\n{bounds}General\n {}\nEnd\n",
        integers.join("\n ")
    )
}

impl Program<'_> {
    /// Adds a term to the objective.
    fn add_cost(&mut self, weight: impl Into<u64>, variable: &str) {
        let weight = weight.into();
        if weight > 0 {
            let _ = writeln!(self.objective, "{weight} {variable} +");
        }
    }

    /// Adds a constraint that compares the sum of `terms` with a number. Each term is a factor and a
    /// variable.
    fn add_rule(&mut self, terms: &[(i64, String)], relation: &str, number: i64) {
        for (factor, variable) in terms {
            let _ = write!(self.rules, " {factor:+} {variable}");
        }
        let _ = writeln!(self.rules, " {relation} {number}");
    }

    /// Declares an integer variable from 0 to `max`.
    fn add_integer(&mut self, variable: String, max: u32) {
        let _ = writeln!(self.bounds, " 0 <= {variable} <= {max}");
        self.integers.push(variable);
    }

    /// Returns one replica of a service, which represents all of them.
    fn replica(&self, service: usize) -> Option<&codeco_solver::Replica> {
        self.problem.replicas.iter().find(|replica| replica.service as usize == service)
    }

    /// Adds the replica counts of each service, the moves that lead to them, and the cost of both.
    fn add_services(&mut self) {
        let nodes = self.problem.nodes.len();
        for service in 0..self.problem.services.len() {
            let (rules, replica_count) =
                (&self.problem.services[service], self.before[service].iter().sum::<u32>());
            let Some(move_cost) = self.replica(service).map(|replica| replica.move_cost) else { continue };
            let per_node_max = rules.siblings_max.saturating_add(1).min(replica_count);
            let mut moved = Vec::new();
            for node in 0..nodes {
                let x = format!("x_{service}_{node}");
                self.add_integer(
                    x.clone(),
                    if rules.nodes.get(node) == Some(&false) { 0 } else { per_node_max },
                );
                let mut outflow = Vec::new();
                let mut inflow = Vec::new();
                for other in 0..nodes {
                    // `to` is the flow from this node to the other, `from` the opposite one.
                    let (to, from) =
                        (format!("f_{service}_{node}_{other}"), format!("f_{service}_{other}_{node}"));
                    if self.before[service][node] > 0 {
                        self.add_integer(to.clone(), replica_count);
                        outflow.push((1, to.clone()));
                        if node != other {
                            let problem = self.problem;
                            let (a, b) = (to_u32(node), to_u32(other));
                            let distance_cost =
                                u64::from(problem.distance(a, b)) * u64::from(problem.distance_weight);
                            self.add_cost(
                                distance_cost + u64::from(move_cost) * u64::from(problem.replica_weight),
                                &to,
                            );
                            moved.push((1, to));
                        }
                    }
                    if self.before[service][other] > 0 {
                        inflow.push((1, from));
                    }
                }
                // Each initial replica goes to some node, possibly its own; those that arrive make up `x`.
                if !outflow.is_empty() {
                    self.add_rule(&outflow, "=", i64::from(self.before[service][node]));
                }
                inflow.push((-1, x.clone()));
                self.add_rule(&inflow, "=", 0);
                // `x` replicas form `x(x - 1)/2` pairs. That is convex, so one linear lower bound per count
                // `n` describes it.
                if rules.sharing_cost > 0 && per_node_max > 1 {
                    let pairs = format!("p_{service}_{node}");
                    self.add_cost(rules.sharing_cost, &pairs);
                    for n in 1..i64::from(per_node_max) {
                        self.add_rule(&[(1, pairs.clone()), (-n, x.clone())], ">=", -n * (n + 1) / 2);
                    }
                }
            }
            // The variable `moved` is at least this service's number of moved replicas.
            moved.push((-1, "moved".into()));
            self.add_rule(&moved, "<=", 0);
            self.add_location_rules(service, replica_count);
        }
        self.add_cost(self.problem.service_weight, "moved");
    }

    /// Adds a service's zone constraints, and requires the services that it depends on in the same cluster.
    fn add_location_rules(&mut self, service: usize, replica_count: u32) {
        let problem = self.problem;
        let rules = &problem.services[service];
        // The terms that sum a service's replicas over the selected nodes.
        let count_terms = |service: usize, is_selected: &dyn Fn(usize) -> bool| -> Vec<(i64, String)> {
            (0..problem.nodes.len())
                .filter(|node| is_selected(*node))
                .map(|node| (1, format!("x_{service}_{node}")))
                .collect()
        };
        let mut zones: Vec<u32> = problem.nodes.iter().map(|node| node.zone).collect();
        zones.sort_unstable();
        zones.dedup();
        let mut used = Vec::new();
        for zone in zones {
            let mut in_zone = count_terms(service, &|node| problem.nodes[node].zone == zone);
            if let Some(per_zone_max) = rules.per_zone {
                self.add_rule(&in_zone, "<=", i64::from(per_zone_max));
            }
            if rules.zones_min > 1 {
                let is_used = format!("z_{service}_{zone}");
                self.add_integer(is_used.clone(), 1);
                // A zone counts as used only if the service has a replica there.
                in_zone.push((-1, is_used.clone()));
                self.add_rule(&in_zone, ">=", 0);
                used.push((1, is_used));
            }
        }
        if rules.zones_min > 1 {
            self.add_rule(&used, ">=", i64::from(rules.zones_min));
        }
        for dependency in &rules.needs {
            for cluster in 0..=problem.nodes.iter().map(|node| node.cluster).max().unwrap_or(0) {
                let is_selected = |node: usize| problem.nodes[node].cluster == cluster;
                // `replica_count * (replicas of the dependency in the cluster) >= x`, so `x` is 0 where the
                // dependency is absent.
                for (_, x) in count_terms(service, &is_selected) {
                    let mut others: Vec<_> = count_terms(*dependency as usize, &is_selected)
                        .into_iter()
                        .map(|(_, y)| (i64::from(replica_count), y))
                        .collect();
                    others.push((-1, x));
                    self.add_rule(&others, ">=", 0);
                }
            }
        }
    }

    /// Adds each node's capacity constraints, and its costs of overload, imbalance, power and price.
    fn add_nodes(&mut self) {
        let problem = self.problem;
        for (index, node) in problem.nodes.iter().enumerate() {
            // The terms that sum this node's usage of one resource, times `factor`.
            let usage_terms = |kind: usize, factor: i64| -> Vec<(i64, String)> {
                let amount =
                    |service| self.replica(service).map_or(0, |replica| i64::from(replica.demand[kind]));
                (0..problem.services.len())
                    .map(|service| (factor * amount(service), format!("x_{service}_{index}")))
                    .collect()
            };
            let (mut rules, mut costs) = (Vec::new(), Vec::new());
            for (kind, resource) in problem.resources.iter().enumerate() {
                let mut usage = usage_terms(kind, 1);
                // Usage minus the excess `o` is at most the safe capacity.
                rules.push((
                    [usage.clone(), vec![(-1, format!("o_{index}_{kind}"))]].concat(),
                    node.safe[kind],
                ));
                costs.push((u64::from(resource.weight), format!("o_{index}_{kind}")));
                if resource.transient {
                    // A replica that moves away still uses transient resources on its old node.
                    for service in (0..problem.services.len()).filter(|of| self.before[*of][index] > 0) {
                        let amount =
                            self.replica(service).map_or(0, |replica| i64::from(replica.demand[kind]));
                        let others = (0..problem.nodes.len()).filter(|other| *other != index);
                        usage.extend(others.map(|other| (amount, format!("f_{service}_{index}_{other}"))));
                    }
                }
                rules.push((usage, node.capacity[kind]));
            }
            let mut balances = Vec::new();
            for (number, balance) in problem.balances.iter().enumerate() {
                // The constraint, before the constants move to the right:
                // `target × (capacity − used) − (other capacity − other used) − imbalance <= 0`.
                let imbalance = format!("b_{index}_{number}");
                costs.push((u64::from(balance.weight), imbalance.clone()));
                let mut terms = usage_terms(balance.resource, -i64::from(balance.target));
                terms.extend(usage_terms(balance.other, 1));
                terms.push((-1, imbalance));
                let capacity = |kind: usize| i64::from(node.capacity[kind]);
                balances.push((
                    terms,
                    capacity(balance.other) - i64::from(balance.target) * capacity(balance.resource),
                ));
            }
            // Power and price grow with the usage of resource 0, the CPU.
            let cost_per_cpu = u64::from(node.draw) * u64::from(problem.power_weight)
                + u64::from(node.price) * u64::from(problem.price_weight);
            costs.extend(
                usage_terms(0, 1).into_iter().map(|(amount, x)| (amount.unsigned_abs() * cost_per_cpu, x)),
            );
            for (terms, limit) in rules {
                self.add_rule(&terms, "<=", i64::from(limit));
            }
            for (terms, limit) in balances {
                self.add_rule(&terms, "<=", limit);
            }
            for (weight, variable) in costs {
                self.add_cost(weight, &variable);
            }
            let awake = format!("a_{index}");
            self.add_integer(awake.clone(), 1);
            self.add_cost(u64::from(node.idle) * u64::from(problem.power_weight), &awake);
            // A node that runs any replica is awake.
            for service in 0..problem.services.len() {
                let limit = i64::from(self.before[service].iter().sum::<u32>());
                let x = format!("x_{service}_{index}");
                self.add_rule(&[(1, x), (-limit, awake.clone())], "<=", 0);
            }
        }
    }

    /// Adds a channel's flows: each pair of nodes carries the product of the two services' replica counts
    /// there.
    fn add_channel(&mut self, index: usize, channel: Channel) {
        let (one, other) = (channel.one as usize, channel.other as usize);
        let size = |service: usize| i64::from(self.before[service].iter().sum::<u32>());
        let (one_count, other_count) = (size(one), size(other));
        let nodes = self.problem.nodes.len();
        let flow = |a: usize, b: usize| format!("y_{index}_{a}_{b}");
        for here in 0..nodes {
            // The flows out of `here` sum to the count of `one` there, times all replicas of `other`;
            // likewise for the flows into it.
            let mut from: Vec<_> = (0..nodes).map(|there| (1, flow(here, there))).collect();
            from.push((-other_count, format!("x_{one}_{here}")));
            self.add_rule(&from, "=", 0);
            let mut to: Vec<_> = (0..nodes).map(|there| (1, flow(there, here))).collect();
            to.push((-one_count, format!("x_{other}_{here}")));
            self.add_rule(&to, "=", 0);
            for there in 0..nodes {
                let delay = self.problem.delay(to_u32(here), to_u32(there));
                let is_allowed = channel.delay_max.is_none_or(|limit| delay <= limit);
                let _ = writeln!(self.bounds, " 0 <= {} <= {}", flow(here, there), u8::from(is_allowed));
                self.add_cost(channel.cost(delay), &flow(here, there));
            }
        }
    }
}

fn to_u32(node: usize) -> u32 {
    u32::try_from(node).unwrap_or(u32::MAX)
}
