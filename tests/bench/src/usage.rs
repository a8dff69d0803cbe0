//! CPU and memory usage of a process, read from `/proc`.

use crate::testbed::Error;

/// Clock ticks per second in `/proc` CPU times; the same on every supported machine (proc(5)).
const TICKS_PER_SECOND: f64 = 100.0;

/// Resource usage of a process.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    /// CPU time since the process started, in seconds.
    pub(crate) seconds: f64,
    /// Resident memory in MiB.
    pub(crate) memory: f64,
}

/// Reads the usage of a process.
pub(crate) fn usage(pid: u32) -> Result<Usage, Error> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The command name may contain spaces and parentheses, so count columns after the last parenthesis.
    let columns: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |index: usize| columns.get(index).and_then(|text| text.parse::<f64>().ok()).unwrap_or(0.0);
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next());
    let kibibytes: f64 = resident.and_then(|text| text.parse().ok()).unwrap_or(0.0);
    // Columns 11 and 12 are `utime` and `stime`: the ticks in user mode and in the kernel.
    Ok(Usage { seconds: (ticks(11) + ticks(12)) / TICKS_PER_SECOND, memory: kibibytes / 1_024.0 })
}
