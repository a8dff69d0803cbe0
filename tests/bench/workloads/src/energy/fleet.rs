//! Nodes and their power curves, modelled on SPECpower, a published benchmark of servers' power at several
//! loads.

use crate::policies::{Cluster, Curve, Node};

/// SPECpower operations per second for one CPU unit. Nodes are compared by throughput, not by cores.
const OPERATIONS_PER_CPU_UNIT: f64 = 100.0;
/// The earliest year of servers used. With older ones it is too easy to save energy by leaving them idle.
const YEAR_MIN: u32 = 2015;
/// Number of load levels that SPECpower measures: 100 %, 90 %, … and idle.
const LOAD_LEVELS: u32 = 11;

/// A server or single-board computer.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Server {
    /// The node's capacity.
    pub node: Node,
    /// The node's power curve.
    pub curve: Curve,
}

/// A single-board computer with four slow cores and 8 GiB. No SPECpower results are published for one. 2.7 W
/// idle and 6.4 W at full load are usual for a Raspberry Pi 4; its throughput is assumed to equal one server
/// core.
const BOARD: Server = Server {
    node: Node { cpu: 800, memory: 8 * 1024, gpus: 0 },
    curve: Curve { idle: 2.7, full: 6.4, bend: 1.0 },
};

/// Nodes with their power curves.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Fleet {
    /// The nodes.
    pub servers: Vec<Server>,
    /// True if nodes without pods draw their idle power instead of nothing.
    pub is_always_on: bool,
}

impl Fleet {
    /// Returns the fleet as an empty cluster.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::new(self.servers.iter().map(|server| server.node))
    }

    /// Returns the power curve of each node.
    #[must_use]
    pub fn curves(&self) -> Vec<Curve> {
        self.servers.iter().map(|server| server.curve).collect()
    }
}

/// Builds a fleet of `servers` servers drawn from `results` and `boards` single-board computers, in random
/// order.
#[must_use]
pub fn fleet(results: &[Server], servers: usize, boards: usize, seed: u64) -> Fleet {
    let mut random = fastrand::Rng::with_seed(seed);
    let drawn = (0..servers).filter_map(|_| random.choice(results).copied());
    let mut servers: Vec<Server> = drawn.collect();
    servers.extend(std::iter::repeat_n(BOARD, boards));
    random.shuffle(&mut servers);
    Fleet { servers, is_always_on: false }
}

/// Parses SPECpower results. Skips incomplete lines and multi-node results.
///
/// The overall result gives the mean power over all loads, which determines the curve's bend between idle and
/// full load.
///
/// # Errors
/// Fails if a column is missing or no result is usable.
pub fn parse(text: &str) -> Result<Vec<Server>, String> {
    let mut lines = text.lines().map(cells);
    let header = lines.next().unwrap_or_default();
    let column = |name: &str| {
        let index = header.iter().position(|cell| cell == name);
        index.ok_or_else(|| format!("there is no column {name}"))
    };
    let columns = [
        column("ssj_ops @ 100%")?,
        column("avg. watts @ 100%")?,
        column("avg. watts @ active idle")?,
        column("Result (Overall ssj_ops/watt)")?,
        column("Total Memory (GB)")?,
    ];
    let (nodes, date) = (column("Nodes")?, column("Date Submitted")?);
    let parse_row = |row: Vec<String>| {
        let number =
            |index: usize| row.get(index)?.replace(',', "").parse::<f64>().ok().filter(|value| *value > 0.0);
        let year: u32 = row.get(date)?.rsplit(' ').next()?.parse().ok()?;
        if row.get(nodes)? != "1" || year < YEAR_MIN {
            return None;
        }
        let [full_throughput, full, idle, per_watt, memory] = columns.map(number);
        let (full_throughput, full, idle) = (full_throughput?, full?, idle?);
        // The mean throughput over all load levels is half of the full one.
        let mean_watts = full_throughput * 0.5 / per_watt?;
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let node = Node {
            cpu: (full_throughput / OPERATIONS_PER_CPU_UNIT) as u32,
            memory: (memory? * 1024.0) as u32,
            gpus: 0,
        };
        Some(Server { node, curve: Curve { idle, full, bend: bend((mean_watts - idle) / (full - idle))? } })
    };
    let servers: Vec<Server> = lines.filter_map(parse_row).collect();
    if servers.is_empty() { Err("there is no result that can be used".into()) } else { Ok(servers) }
}

/// Finds by bisection the exponent of the curve `load^bend` that has the given mean over all load levels.
/// `mean` is scaled from idle power (0) to full-load power (1).
fn bend(mean: f64) -> Option<f64> {
    let mean_of = |bend: f64| {
        let loads = (1..LOAD_LEVELS).map(|load| (f64::from(load) / f64::from(LOAD_LEVELS - 1)).powf(bend));
        loads.sum::<f64>() / f64::from(LOAD_LEVELS)
    };
    let (mut low, mut high) = (0.1, 10.0);
    // A larger exponent gives a lower mean.
    if !(mean_of(high)..mean_of(low)).contains(&mean) {
        return None;
    }
    for _ in 0..50 {
        let middle = f64::midpoint(low, high);
        if mean_of(middle) > mean { low = middle } else { high = middle }
    }
    Some(low)
}

/// Splits a CSV line into cells. Commas inside quotes do not split.
#[must_use]
pub fn cells(line: &str) -> Vec<String> {
    let (mut cells, mut cell, mut quoted) = (Vec::new(), String::new(), false);
    for character in line.chars() {
        match character {
            '"' => quoted = !quoted,
            ',' if !quoted => cells.push(std::mem::take(&mut cell)),
            other => cell.push(other),
        }
    }
    cells.push(cell);
    cells
}
