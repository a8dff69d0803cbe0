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
pub struct Line {
    /// Time in hundredths of a second since boot.
    pub at: u64,
    /// True for a start, false for an end.
    pub begins: bool,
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
pub fn history(path: &Path) -> Result<Vec<Line>, TestError> {
    let text =
        fs::read_to_string(path).map_err(|source| TestError::File { path: path.to_owned(), source })?;
    Ok(text.lines().filter_map(line).collect())
}

fn line(text: &str) -> Option<Line> {
    let words: Vec<&str> = text.split(' ').collect();
    let [at, what, service, index, version] = words[..] else { return None };
    Some(Line {
        at: at.parse().ok()?,
        begins: what == "begins",
        service: service.to_owned(),
        index: index.parse().ok()?,
        version: version.parse().ok()?,
    })
}

/// Returns the minimum number of replicas of a service that ran after all three had started, and the maximum
/// number of simultaneous copies of one replica. Events within one clock tick are ordered so that they cause
/// no violation.
#[must_use]
pub fn extremes(lines: &[Line], service: &str) -> (usize, i32) {
    let mut lines: Vec<&Line> = lines.iter().filter(|line| line.service == service).collect();
    lines.sort_by_key(|line| (line.at, !line.begins));
    let (mut there, mut complete, mut fewest) = (BTreeMap::<u32, i32>::new(), false, usize::MAX);
    for Line { begins, index, .. } in &lines {
        *there.entry(*index).or_default() += if *begins { 1 } else { -1 };
        let present = there.values().filter(|count| **count > 0).count();
        complete |= present == 3;
        if complete {
            fewest = fewest.min(present);
        }
    }
    lines.sort_by_key(|line| (line.at, line.begins));
    let (mut there, mut most) = (BTreeMap::<u32, i32>::new(), 0);
    for Line { begins, index, .. } in &lines {
        *there.entry(*index).or_default() += if *begins { 1 } else { -1 };
        most = most.max(there.values().copied().max().unwrap_or(0));
    }
    (fewest, most)
}
