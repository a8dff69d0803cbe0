//! Nodes, and the power they draw.

use crate::policies::{Cluster, Curve, Node};

/// Work for each unit of processor: SPECpower's operations per second. Nodes are compared by what they do, not by
/// cores.
const OPERATIONS: f64 = 100.0;
/// The first year whose servers are used: older ones save too easily by being left alone.
const YEAR_MIN: u32 = 2015;
/// Loads at which SPECpower measures: a hundred per cent, ninety, … and idle.
const LOADS: u32 = 11;

/// A server or single-board computer.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Server {
    /// What it has.
    pub node: Node,
    /// What it draws.
    pub curve: Curve,
}

/// A single-board computer of four slow cores with 8 GiB. Nobody has published SPECpower results of one: 2.7 W idle and
/// 6.4 W at full load are usual for a Raspberry Pi 4, its work is assumed to be that of one core of a server.
const BOARD: Server = Server {
    node: Node { cpu: 800, memory: 8 * 1024, gpus: 0 },
    curve: Curve { idle: 2.7, full: 6.4, bend: 1.0 },
};

/// Nodes with their curves, in the same order.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Fleet {
    /// The nodes.
    pub servers: Vec<Server>,
    /// Whether nodes without pods draw what they do when idle, instead of nothing.
    pub is_always_on: bool,
}

impl Fleet {
    /// The fleet without pods.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::new(self.servers.iter().map(|server| server.node))
    }

    /// The curve of each node.
    #[must_use]
    pub fn curves(&self) -> Vec<Curve> {
        self.servers.iter().map(|server| server.curve).collect()
    }
}

/// A fleet of `servers`, drawn from some results, and `boards`, in random order.
#[must_use]
pub fn fleet(results: &[Server], servers: usize, boards: usize, seed: u64) -> Fleet {
    let mut random = fastrand::Rng::with_seed(seed);
    let drawn = (0..servers).filter_map(|_| random.choice(results).copied());
    let mut servers: Vec<Server> = drawn.collect();
    servers.extend(std::iter::repeat_n(BOARD, boards));
    random.shuffle(&mut servers);
    Fleet { servers, is_always_on: false }
}

/// Reads SPECpower results. Lines that lack a figure are left out, and so are results of several nodes.
///
/// The overall result tells the mean power over all loads, and that how the curve bends between idle and full.
///
/// # Errors
/// The name of a column that is missing, or that there is no result.
pub fn parse(text: &str) -> Result<Vec<Server>, String> {
    let mut lines = text.lines().map(cells);
    let head = lines.next().unwrap_or_default();
    let column = |name: &str| {
        let at = head.iter().position(|cell| cell == name);
        at.ok_or_else(|| format!("there is no column {name}"))
    };
    let columns = [
        column("ssj_ops @ 100%")?,
        column("avg. watts @ 100%")?,
        column("avg. watts @ active idle")?,
        column("Result (Overall ssj_ops/watt)")?,
        column("Total Memory (GB)")?,
    ];
    let (nodes, date) = (column("Nodes")?, column("Date Submitted")?);
    let read = |line: Vec<String>| {
        let number =
            |at: usize| line.get(at)?.replace(',', "").parse::<f64>().ok().filter(|value| *value > 0.0);
        let year: u32 = line.get(date)?.rsplit(' ').next()?.parse().ok()?;
        if line.get(nodes)? != "1" || year < YEAR_MIN {
            return None;
        }
        let [work, full, idle, per_watt, memory] = columns.map(number);
        let (work, full, idle) = (work?, full?, idle?);
        let mean = work * 0.5 / per_watt?;
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let node = Node { cpu: (work / OPERATIONS) as u32, memory: (memory? * 1024.0) as u32, gpus: 0 };
        Some(Server { node, curve: Curve { idle, full, bend: bend((mean - idle) / (full - idle))? } })
    };
    let all: Vec<Server> = lines.filter_map(read).collect();
    if all.is_empty() { Err("there is no result that can be used".into()) } else { Ok(all) }
}

/// The exponent whose power over all loads has this mean, between idle (0) and full (1).
fn bend(mean: f64) -> Option<f64> {
    let mean_of = |bend: f64| {
        let loads = (1..LOADS).map(|load| (f64::from(load) / f64::from(LOADS - 1)).powf(bend));
        loads.sum::<f64>() / f64::from(LOADS)
    };
    let (mut low, mut high) = (0.1, 10.0);
    if !(mean_of(high)..mean_of(low)).contains(&mean) {
        return None;
    }
    for _ in 0..50 {
        let middle = f64::midpoint(low, high);
        if mean_of(middle) > mean { low = middle } else { high = middle }
    }
    Some(low)
}

/// The cells of a line of comma-separated values; commas between quotes are no ends.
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
