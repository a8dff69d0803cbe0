//! The cost of members at rest, measured in a network namespace that holds nothing else.

use std::time::{Duration, Instant};

use crate::net;
use crate::testbed::Error;
use crate::usage::usage;

/// Wait before the measurement. A starting member measures its new links and probes all neighbours.
pub(crate) const SETTLE: Duration = Duration::from_secs(30);

/// The cost of one member. Traffic is all that was sent, also by hubs, divided by the members.
#[derive(Debug, Default)]
pub(crate) struct IdleCost {
    // Bytes and packets a second.
    pub(crate) bytes: f64,
    pub(crate) packets: f64,
    /// Percent of a core.
    pub(crate) cpu: f64,
    /// Megabytes written to disk, scaled to a day.
    pub(crate) written: f64,
    // Memory of each member in MiB: all that is resident, and the part that it shares with no other.
    pub(crate) resident: Vec<f64>,
    pub(crate) private: Vec<f64>,
}

/// Returns the number after `name` in a file of `/proc/PID`.
fn read(pid: u32, file: &str, name: &str) -> Result<f64, Error> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/{file}"))?;
    let value =
        text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok());
    value.ok_or_else(|| format!("/proc/{pid}/{file} has no {name}").into())
}

/// Measures the processes for `seconds`.
pub(crate) fn measure(pids: &[u32], seconds: u64) -> Result<IdleCost, Error> {
    let totals = || -> Result<[f64; 4], Error> {
        let sum =
            |of: fn(u32) -> Result<f64, Error>| pids.iter().map(|pid| of(*pid)).sum::<Result<f64, Error>>();
        let (bytes, packets) = net::sent()?;
        // `write_bytes` counts a page each time it becomes dirty (proc_pid_io(5)).
        let written = sum(|pid| read(pid, "io", "write_bytes:"))?;
        Ok([bytes as f64, packets as f64, sum(|pid| Ok(usage(pid)?.seconds))?, written])
    };
    let (before, began) = (totals()?, Instant::now());
    std::thread::sleep(Duration::from_secs(seconds));
    let (member_seconds, after) = (began.elapsed().as_secs_f64() * pids.len() as f64, totals()?);
    let [bytes, packets, cpu, written] =
        std::array::from_fn(|index| (after[index] - before[index]) / member_seconds);
    let mut cost = IdleCost {
        bytes,
        packets,
        cpu: cpu * 100.0,
        written: written * 86_400.0 / 1e6,
        ..IdleCost::default()
    };
    for pid in pids {
        cost.resident.push(usage(*pid)?.memory);
        let kibibytes =
            read(*pid, "smaps_rollup", "Private_Clean:")? + read(*pid, "smaps_rollup", "Private_Dirty:")?;
        cost.private.push(kibibytes / 1_024.0);
    }
    Ok(cost)
}
