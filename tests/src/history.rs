//! An application whose copies log when they start and when they are asked to stop. This history comes from
//! the workload itself, because a view learns of different nodes at different times.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::TestError;

/// A manifest with the services `single` (fence) and `free` (autonomous), of three replicas each, that log to
/// `history`. A copy begins when its process starts, before it is ready, and ends when it receives SIGTERM.
#[must_use]
pub fn app(history: &Path, version: u32) -> String {
    // In the script, `tell` logs a time and an event. The start time is field 22 of `/proc/$$/stat`, and the
    // end time is the uptime without its decimal point; both are in hundredths of a second.
    let service = |name: &str| {
        format!(
            "    - serviceName: {name}
      podspec:
        terminationGracePeriodSeconds: 5
        containers:
          - name: work
            command: [\"sh\", \"-c\"]
            args:
              - |
                tell() {{ echo \"$1 $2 $CODECO_SERVICE $CODECO_INDEX {version}\" >> {history}; }}
                ends() {{ read -r up _ < /proc/uptime; tell \"${{up%.*}}${{up#*.}}\" ends; }}
                trap 'ends; kill \"$pause\" 2>/dev/null; exit 0' TERM
                read -r stat < /proc/$$/stat; set -- $stat; shift 21; tell \"$1\" begins
                while :; do sleep 5 & pause=$!; wait \"$pause\"; done
            resources: {{requests: {{cpu: 10m, memory: 1Mi}}}}
",
            history = history.display()
        )
    };
    format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: rolled}}
spec:
  codecoapp-msspec:
{}{}  placement:
    replicas: 3
    disruptionBudget: {{maxUnavailable: 1}}
    services:
      single: {{partitionPolicy: fence}}
      free: {{partitionPolicy: autonomous}}
",
        service("single"),
        service("free"),
    )
}

/// One line of the history: the start or end of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryEntry {
    /// Time in hundredths of a second since boot.
    pub at: u64,
    /// True for a start, false for an end.
    pub is_start: bool,
    /// The copy's service.
    pub service: String,
    /// The copy's replica index.
    pub index: u32,
    /// The copy's application version.
    pub version: u32,
}

/// Reads the history, skipping a line that is still being written.
///
/// # Errors
/// If the file cannot be read.
pub fn history(path: &Path) -> Result<Vec<HistoryEntry>, TestError> {
    let text =
        fs::read_to_string(path).map_err(|source| TestError::File { path: path.to_owned(), source })?;
    Ok(text.lines().filter_map(parse_entry).collect())
}

fn parse_entry(text: &str) -> Option<HistoryEntry> {
    let words: Vec<&str> = text.split(' ').collect();
    let [at, event, service, index, version] = words[..] else { return None };
    Some(HistoryEntry {
        at: at.parse().ok()?,
        is_start: event == "begins",
        service: service.to_owned(),
        index: index.parse().ok()?,
        version: version.parse().ok()?,
    })
}

/// Returns two numbers for a service: the fewest replicas that ran after all three had started, and the most
/// simultaneous copies of one replica. The order of events within one clock tick is unknown, so each number
/// assumes the order that causes no violation.
#[must_use]
pub fn extremes(lines: &[HistoryEntry], service: &str) -> (usize, i32) {
    let mut lines: Vec<&HistoryEntry> = lines.iter().filter(|line| line.service == service).collect();
    // For the minimum, starts come before ends within a tick.
    lines.sort_by_key(|line| (line.at, !line.is_start));
    let (mut copies_by_index, mut have_all_started, mut fewest) =
        (BTreeMap::<u32, i32>::new(), false, usize::MAX);
    for HistoryEntry { is_start: begins, index, .. } in &lines {
        *copies_by_index.entry(*index).or_default() += if *begins { 1 } else { -1 };
        let present = copies_by_index.values().filter(|count| **count > 0).count();
        have_all_started |= present == 3;
        if have_all_started {
            fewest = fewest.min(present);
        }
    }
    // For the maximum, ends come before starts.
    lines.sort_by_key(|line| (line.at, line.is_start));
    let (mut copies_by_index, mut most) = (BTreeMap::<u32, i32>::new(), 0);
    for HistoryEntry { is_start: begins, index, .. } in &lines {
        *copies_by_index.entry(*index).or_default() += if *begins { 1 } else { -1 };
        most = most.max(copies_by_index.values().copied().max().unwrap_or(0));
    }
    (fewest, most)
}
