//! Writes a problem as a mixed integer program, in the LP format that solvers read.
//!
//! Replicas of a service are identical in [`super::case`]s, so the program counts them: `x` is the number of
//! a service's replicas on a node, and `f` the number that move from one node to another. A product of two
//! counts is linearised as a flow between them, which is exact if both are 0 or 1 (Adams & Sherali, «A tight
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
    program.services();
    program.nodes();
    for (index, channel) in problem.channels.iter().enumerate() {
        program.channel(index, *channel);
    }
    let Program { objective, rules, bounds, integers, .. } = program;
    format!(
        "Minimize\n cost: {objective} 0 x_0_0\nSubject To\n{rules}Bounds\n{bounds}General\n {}\nEnd\n",
        integers.join("\n ")
    )
}

impl Program<'_> {
    fn cost(&mut self, weight: impl Into<u64>, variable: &str) {
        let weight = weight.into();
        if weight > 0 {
            let _ = writeln!(self.objective, "{weight} {variable} +");
        }
    }

    /// Adds a constraint that compares the sum of `terms` with a number. Each term is a factor and a
    /// variable.
    fn rule(&mut self, terms: &[(i64, String)], relation: &str, number: i64) {
        for (factor, variable) in terms {
            let _ = write!(self.rules, " {factor:+} {variable}");
        }
        let _ = writeln!(self.rules, " {relation} {number}");
    }

    fn integer(&mut self, variable: String, most: u32) {
        let _ = writeln!(self.bounds, " 0 <= {variable} <= {most}");
        self.integers.push(variable);
    }

    /// Returns one replica of a service, which represents all of them.
    fn replica(&self, service: usize) -> Option<&codeco_solver::Replica> {
        self.problem.replicas.iter().find(|replica| replica.service as usize == service)
    }

    fn services(&mut self) {
        let nodes = self.problem.nodes.len();
        for service in 0..self.problem.services.len() {
            let (rules, all) = (&self.problem.services[service], self.before[service].iter().sum::<u32>());
            let Some(move_cost) = self.replica(service).map(|replica| replica.move_cost) else { continue };
            let most = rules.beside_max.saturating_add(1).min(all);
            let mut moved = Vec::new();
            for node in 0..nodes {
                let x = format!("x_{service}_{node}");
                self.integer(x.clone(), if rules.nodes.get(node) == Some(&false) { 0 } else { most });
                let mut leave = Vec::new();
                let mut come = Vec::new();
                for other in 0..nodes {
                    let (to, from) =
                        (format!("f_{service}_{node}_{other}"), format!("f_{service}_{other}_{node}"));
                    if self.before[service][node] > 0 {
                        self.integer(to.clone(), all);
                        leave.push((1, to.clone()));
                        if node != other {
                            let problem = self.problem;
                            let (a, b) = (to_u32(node), to_u32(other));
                            let far = u64::from(problem.distance(a, b)) * u64::from(problem.distance_weight);
                            self.cost(far + u64::from(move_cost) * u64::from(problem.replica_weight), &to);
                            moved.push((1, to));
                        }
                    }
                    if self.before[service][other] > 0 {
                        come.push((1, from));
                    }
                }
                if !leave.is_empty() {
                    self.rule(&leave, "=", i64::from(self.before[service][node]));
                }
                come.push((-1, x.clone()));
                self.rule(&come, "=", 0);
                // The number of co-located pairs is a convex function of the number of replicas.
                if rules.together > 0 && most > 1 {
                    let pairs = format!("p_{service}_{node}");
                    self.cost(rules.together, &pairs);
                    for n in 1..i64::from(most) {
                        self.rule(&[(1, pairs.clone()), (-n, x.clone())], ">=", -n * (n + 1) / 2);
                    }
                }
            }
            moved.push((-1, "moved".into()));
            self.rule(&moved, "<=", 0);
            self.places(service, all);
        }
        self.cost(self.problem.service_weight, "moved");
    }

    /// Adds a service's zone constraints, and requires the services that it depends on in the same cluster.
    fn places(&mut self, service: usize, all: u32) {
        let problem = self.problem;
        let rules = &problem.services[service];
        let of = |service: usize, is_there: &dyn Fn(usize) -> bool| -> Vec<(i64, String)> {
            (0..problem.nodes.len())
                .filter(|node| is_there(*node))
                .map(|node| (1, format!("x_{service}_{node}")))
                .collect()
        };
        let mut zones: Vec<u32> = problem.nodes.iter().map(|node| node.zone).collect();
        zones.sort_unstable();
        zones.dedup();
        let mut used = Vec::new();
        for zone in zones {
            let mut there = of(service, &|node| problem.nodes[node].zone == zone);
            if let Some(most) = rules.per_zone {
                self.rule(&there, "<=", i64::from(most));
            }
            if rules.zones_min > 1 {
                let is_used = format!("z_{service}_{zone}");
                self.integer(is_used.clone(), 1);
                there.push((-1, is_used.clone()));
                self.rule(&there, ">=", 0);
                used.push((1, is_used));
            }
        }
        if rules.zones_min > 1 {
            self.rule(&used, ">=", i64::from(rules.zones_min));
        }
        for needs in &rules.needs {
            for cluster in 0..=problem.nodes.iter().map(|node| node.cluster).max().unwrap_or(0) {
                let is_there = |node: usize| problem.nodes[node].cluster == cluster;
                for (_, x) in of(service, &is_there) {
                    let mut others: Vec<_> = of(*needs as usize, &is_there)
                        .into_iter()
                        .map(|(_, y)| (i64::from(all), y))
                        .collect();
                    others.push((-1, x));
                    self.rule(&others, ">=", 0);
                }
            }
        }
    }

    fn nodes(&mut self) {
        let problem = self.problem;
        for (index, node) in problem.nodes.iter().enumerate() {
            let here = |kind: usize, factor: i64| -> Vec<(i64, String)> {
                let amount =
                    |service| self.replica(service).map_or(0, |replica| i64::from(replica.demand[kind]));
                (0..problem.services.len())
                    .map(|service| (factor * amount(service), format!("x_{service}_{index}")))
                    .collect()
            };
            let (mut rules, mut costs) = (Vec::new(), Vec::new());
            for (kind, resource) in problem.resources.iter().enumerate() {
                let mut all = here(kind, 1);
                rules
                    .push(([all.clone(), vec![(-1, format!("o_{index}_{kind}"))]].concat(), node.safe[kind]));
                costs.push((u64::from(resource.weight), format!("o_{index}_{kind}")));
                if resource.transient {
                    // A replica that moves away still uses transient resources on its old node.
                    for service in (0..problem.services.len()).filter(|of| self.before[*of][index] > 0) {
                        let amount =
                            self.replica(service).map_or(0, |replica| i64::from(replica.demand[kind]));
                        let others = (0..problem.nodes.len()).filter(|other| *other != index);
                        all.extend(others.map(|other| (amount, format!("f_{service}_{index}_{other}"))));
                    }
                }
                rules.push((all, node.capacity[kind]));
            }
            let mut balances = Vec::new();
            for (number, balance) in problem.balances.iter().enumerate() {
                // target × (capacity − used) − (other capacity − other used) − lacking <= 0
                let lacks = format!("b_{index}_{number}");
                costs.push((u64::from(balance.weight), lacks.clone()));
                let mut terms = here(balance.of, -i64::from(balance.target));
                terms.extend(here(balance.other, 1));
                terms.push((-1, lacks));
                let capacity = |kind: usize| i64::from(node.capacity[kind]);
                balances.push((
                    terms,
                    capacity(balance.other) - i64::from(balance.target) * capacity(balance.of),
                ));
            }
            let unit = u64::from(node.draw) * u64::from(problem.power_weight)
                + u64::from(node.price) * u64::from(problem.price_weight);
            costs.extend(here(0, 1).into_iter().map(|(amount, x)| (amount.unsigned_abs() * unit, x)));
            for (terms, most) in rules {
                self.rule(&terms, "<=", i64::from(most));
            }
            for (terms, most) in balances {
                self.rule(&terms, "<=", most);
            }
            for (weight, variable) in costs {
                self.cost(weight, &variable);
            }
            let awake = format!("a_{index}");
            self.integer(awake.clone(), 1);
            self.cost(u64::from(node.idle) * u64::from(problem.power_weight), &awake);
            for service in 0..problem.services.len() {
                let most = i64::from(self.before[service].iter().sum::<u32>());
                let x = format!("x_{service}_{index}");
                self.rule(&[(1, x), (-most, awake.clone())], "<=", 0);
            }
        }
    }

    /// Adds a channel's flows: each pair of nodes carries the product of the two services' replica counts
    /// there.
    fn channel(&mut self, index: usize, channel: Channel) {
        let (one, other) = (channel.one as usize, channel.other as usize);
        let size = |service: usize| i64::from(self.before[service].iter().sum::<u32>());
        let (ones, others) = (size(one), size(other));
        let nodes = self.problem.nodes.len();
        let flow = |a: usize, b: usize| format!("y_{index}_{a}_{b}");
        for here in 0..nodes {
            let mut from: Vec<_> = (0..nodes).map(|there| (1, flow(here, there))).collect();
            from.push((-others, format!("x_{one}_{here}")));
            self.rule(&from, "=", 0);
            let mut to: Vec<_> = (0..nodes).map(|there| (1, flow(there, here))).collect();
            to.push((-ones, format!("x_{other}_{here}")));
            self.rule(&to, "=", 0);
            for there in 0..nodes {
                let delay = self.problem.delay(to_u32(here), to_u32(there));
                let is_allowed = channel.delay_max.is_none_or(|most| delay <= most);
                let _ = writeln!(self.bounds, " 0 <= {} <= {}", flow(here, there), u8::from(is_allowed));
                self.cost(channel.cost(delay), &flow(here, there));
            }
        }
    }
}

fn to_u32(node: usize) -> u32 {
    u32::try_from(node).unwrap_or(u32::MAX)
}
