//! Samples the machine's load from `/proc` (see proc(5)), or replays it from a file for simulated nodes. A
//! step is the time unit of load data, and a share is a fraction of the capacity.

use std::path::{Path, PathBuf};

use codeco_protocol::text;

/// Maximum size of a replay file, in bytes.
const REPLAY_LEN_MAX: usize = 1 << 20;

/// Total and busy CPU time since boot, in jiffies (kernel clock ticks).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Jiffies {
    all: u64,
    busy: u64,
}

/// Periodic sampler of CPU and memory load.
#[derive(Debug)]
pub struct Sampler {
    previous: Option<Jiffies>,
    replay: Option<PathBuf>,
}

impl Sampler {
    /// Creates a sampler for this machine, or for the file `replay`. The file has one line per step with the
    /// shares of CPU and memory used, such as `0.25 0.5`, and is replayed in a loop.
    #[must_use]
    pub fn new(replay: Option<PathBuf>) -> Self {
        Self { previous: None, replay }
    }

    /// Returns the shares of CPU (since the last call) and memory in use. Unknown load is `None`, never zero.
    pub fn sample(&mut self, step: u64) -> Option<(f64, f64)> {
        match &self.replay {
            Some(path) => replayed_load(path, step),
            None => {
                let now = jiffies(&crate::mdm::read_file("/proc/stat")?)?;
                let before = self.previous.replace(now)?;
                let memory = memory_share(&crate::mdm::read_file("/proc/meminfo")?)?;
                Some((busy_share(before, now)?, memory))
            }
        }
    }
}

/// Parses the steps of a replay file; a line that is not two shares gives `None`.
fn steps(path: &Path) -> std::io::Result<Vec<Option<(f64, f64)>>> {
    let table = text::read_file(path, REPLAY_LEN_MAX)?;
    let rows = table.lines().filter(|line| line.chars().any(char::is_alphanumeric));
    // Skip a header or title.
    Ok(rows
        .skip_while(|line| line.trim_start_matches([' ', '"', '#']).starts_with(char::is_alphabetic))
        .map(parse_shares)
        .collect())
}

/// Parses the CPU and memory shares of one line: fractions or percentages, separated by spaces or as
/// spreadsheet cells.
fn parse_shares(line: &str) -> Option<(f64, f64)> {
    let line = line.replace(" %", "%");
    let share = |cell: &str| match cell.strip_suffix('%') {
        Some(percent) => text::decimal(percent).map(|percent| percent / 100.0),
        None => text::decimal(cell),
    };
    let pair = |cells: Vec<&str>| Some((share(cells.first()?)?, share(cells.get(1)?)?));
    let by_commas = || Some(text::cells(&line)).filter(|cells| cells.len() == 2).and_then(pair);
    pair(line.split_whitespace().collect()).or_else(by_commas)
}

/// Returns the load of `step`, repeating the file's lines in a loop.
fn replayed_load(path: &Path, step: u64) -> Option<(f64, f64)> {
    let steps = steps(path).ok()?;
    // `None` for an empty file, and for a line that could not be parsed.
    *steps.get(usize::try_from(step.checked_rem(steps.len() as u64)?).ok()?)?
}

/// Describes the first problem in a replay file, for a warning.
#[must_use]
pub fn replay_problem(path: &Path) -> Option<String> {
    let steps = match steps(path) {
        Ok(steps) if steps.is_empty() => return Some("it has no step".to_owned()),
        Ok(steps) => steps,
        Err(error) => return Some(error.to_string()),
    };
    let is_share = |share: f64| (0.0..=1.0).contains(&share);
    let wrong =
        steps.iter().position(|step| !step.is_some_and(|(cpu, memory)| is_share(cpu) && is_share(memory)))?;
    Some(format!("step {} is not two shares from 0 to 1, such as `0.25 0.5` or `25% 50%`", wrong + 1))
}

/// Parses the first line of `/proc/stat`: user, nice, system, idle, iowait, irq, softirq, steal. Guest time
/// is part of user time.
fn jiffies(stat: &str) -> Option<Jiffies> {
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let fields: Vec<u64> = line.split_whitespace().take(8).map_while(|field| field.parse().ok()).collect();
    let (idle, iowait) = (*fields.get(3)?, fields.get(4).copied().unwrap_or(0));
    let all = fields.iter().sum();
    Some(Jiffies { all, busy: all - idle - iowait })
}

#[allow(clippy::cast_precision_loss)]
fn busy_share(before: Jiffies, now: Jiffies) -> Option<f64> {
    let all = now.all.checked_sub(before.all).filter(|all| *all > 0)?;
    // On some kernels the counters can decrease slightly.
    Some(now.busy.saturating_sub(before.busy) as f64 / all as f64)
}

#[allow(clippy::cast_precision_loss)]
fn memory_share(meminfo: &str) -> Option<f64> {
    let read = |name: &str| {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    let total = read("MemTotal:").filter(|total| *total > 0)?;
    Some(total.saturating_sub(read("MemAvailable:")?) as f64 / total as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_is_parsed_from_proc_and_unknown_if_missing() {
        let before = jiffies("cpu  100 0 50 800 50 0 0 0 0 0\ncpu0 1 2 3\n").unwrap();
        let now = jiffies("cpu  150 0 75 850 75 0 0 0 0 0\n").unwrap();
        assert_eq!(before, Jiffies { all: 1_000, busy: 150 });
        assert_eq!(busy_share(before, now), Some(0.5));
        assert_eq!(busy_share(now, now), None, "no time has passed");
        assert_eq!(memory_share("MemTotal: 1000 kB\nMemFree: 1 kB\nMemAvailable: 250 kB\n"), Some(0.75));
        assert_eq!(memory_share("MemTotal: 1000 kB\n"), None);
        assert_eq!(jiffies("intr 5\n"), None);
    }

    #[test]
    fn sampler_gives_shares_from_the_second_sample_on() {
        let mut sampler = Sampler::new(None);
        assert_eq!(sampler.sample(0), None);
        let found = (0..1_000).find_map(|_| {
            std::thread::sleep(std::time::Duration::from_millis(5));
            sampler.sample(0)
        });
        let (cpu, memory) = found.unwrap();
        assert!((0.0..=1.0).contains(&cpu) && (0.0..1.0).contains(&memory) && memory > 0.0);
    }

    #[test]
    fn replay_accepts_spreadsheet_formats_and_warns_of_bare_percentages() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1");
        for table in
            ["0.25,0.5", "0.25, 0.5", "\u{feff}cpu;memory\r\n0,25;0,5\r\n;\r\n", "0,25 0,5", "25 % 50 %"]
        {
            std::fs::write(&path, table).unwrap();
            assert_eq!(
                (replayed_load(&path, 0), replay_problem(&path)),
                (Some((0.25, 0.5)), None),
                "{table}"
            );
        }
        std::fs::write(&path, "0.1 0.1\n25 50\n").unwrap();
        assert!(replay_problem(&path).unwrap().starts_with("step 2 is not two shares"));
    }

    #[test]
    fn replay_loops_and_treats_bad_lines_as_unknown() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1");
        std::fs::write(&path, "0.1 0.5\n\n0.2 0.5\nmuch 0.5\n").unwrap();
        let mut sampler = Sampler::new(Some(path.clone()));
        // The blank line is skipped, so the file has three steps, and step 3 starts over.
        let seen: Vec<_> = (3..7).map(|step| sampler.sample(step)).collect();
        assert_eq!(seen, [Some((0.1, 0.5)), Some((0.2, 0.5)), None, Some((0.1, 0.5))]);
        std::fs::write(&path, "").unwrap();
        assert_eq!(sampler.sample(3), None);
    }
}
