//! The audit trail of a member's API: who asked for what, when, from where, and with which result.
//!
//! Entries are lines of JSON in numbered files that are only appended to. Changes have files of their own, so
//! that no flood of reads or refusals pushes them out.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use codeco_protocol::api::ApiRole;
use codeco_protocol::ids::Identity;
use codeco_protocol::units::WallTime;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Size at which a file is closed and the next begun.
const FILE_LEN_MAX: u64 = 4 << 20;
/// Number of files of each kind that are kept.
const FILES_MAX: usize = 16;
/// Default and maximum number of entries in an answer.
const ENTRIES_DEFAULT: u32 = 100;
const ENTRIES_MAX: u32 = 10_000;
/// Time within which a poll, or a repeated refusal of a member, is left out, in milliseconds. Programs repeat both.
const REPEAT_MS: u64 = 60_000;
/// Maximum number of different refusals of members within that time.
const REFUSALS_MAX: usize = 1_024;
/// Maximum number of different polls within that time. Beyond it, each request is recorded.
const POLLS_MAX: usize = 1_024;

/// One request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AuditEntry {
    /// Time of its end.
    pub at: WallTime,
    /// The member that it was sent to.
    pub member: String,
    /// Name of its token; absent without a valid one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Role of that token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<ApiRole>,
    /// The member that sent it, if it did not come through this member's API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    /// The client's address; absent for a member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<IpAddr>,
    /// Method and path.
    pub request: String,
    /// The objects that its body names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<String>,
    /// False if it was refused for its token.
    pub allowed: bool,
    /// HTTP status of the answer. Absent if the client left first; the request may still have had its effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
}

impl AuditEntry {
    /// Returns the entry for a request of another member that was refused.
    #[must_use]
    pub fn of_member(at: WallTime, member: String, sender: &Identity, request: &str) -> Self {
        let via = Some(sender.to_string().trim_start_matches('/').to_owned());
        let (request, objects) = (request.to_owned(), Vec::new());
        Self {
            at,
            member,
            name: None,
            role: None,
            via,
            from: None,
            request,
            objects,
            allowed: false,
            status: None,
        }
    }
}

/// Selects entries of the trail.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct AuditQuery {
    /// Only of the token with this name.
    pub name: Option<String>,
    /// Only from this time on, in milliseconds since 1970.
    pub since: Option<u64>,
    /// Maximum number of entries: the newest.
    pub limit: Option<u32>,
    /// The trail of this node, `CLUSTER/NODE`, instead of that of the member that is asked.
    pub node: Option<String>,
}

/// The numbered files of one kind of entries.
#[derive(Debug)]
struct Series {
    folder: PathBuf,
    prefix: &'static str,
    file_len_max: u64,
    /// The newest file and its length, once it is open.
    current: Mutex<Option<(File, u64)>>,
}

impl Series {
    fn path(&self, number: u64) -> PathBuf {
        self.folder.join(format!("{}-{number:06}.jsonl", self.prefix))
    }

    /// Returns the numbers of the files, oldest first.
    fn numbers(&self) -> Vec<u64> {
        let number = |name: &str| {
            name.strip_prefix(self.prefix)?.strip_prefix('-')?.strip_suffix(".jsonl")?.parse().ok()
        };
        let files = std::fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let mut numbers: Vec<u64> = files.filter_map(|file| number(file.file_name().to_str()?)).collect();
        numbers.sort_unstable();
        numbers
    }

    /// Opens the newest file, or begins the next if it is full.
    fn open(&self) -> io::Result<(File, u64)> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        let numbers = self.numbers();
        let mut number = numbers.last().copied().unwrap_or(1);
        let mut content = std::fs::read(self.path(number)).unwrap_or_default();
        if content.len() as u64 >= self.file_len_max {
            (number, content) = (number.saturating_add(1), Vec::new());
            for old in numbers.iter().rev().skip(FILES_MAX - 1) {
                std::fs::remove_file(self.path(*old))?;
            }
        }
        let mut file = OpenOptions::new().create(true).append(true).mode(0o600).open(self.path(number))?;
        // A line that a crash has torn is ended here, or it would swallow the next entry.
        if content.last().is_some_and(|last| *last != b'\n') {
            file.write_all(b"\n")?;
        }
        Ok((file, content.len() as u64))
    }

    fn append(&self, line: &str) -> io::Result<()> {
        let mut current = self.current.lock();
        let open = current.take().filter(|(_, len)| *len < self.file_len_max);
        let (mut file, len) = open.map_or_else(|| self.open(), Ok)?;
        file.write_all(format!("{line}\n").as_bytes())?;
        *current = Some((file, len + line.len() as u64 + 1));
        Ok(())
    }

    /// Returns the newest `limit` matching entries, oldest first.
    fn newest(&self, query: &AuditQuery, limit: usize) -> Vec<AuditEntry> {
        let matches = |entry: &AuditEntry| {
            query.since.is_none_or(|since| entry.at.0 >= since)
                && (query.name.is_none() || entry.name == query.name)
        };
        let mut found = Vec::new();
        for number in self.numbers().into_iter().rev() {
            if found.len() == limit {
                break;
            }
            let content = std::fs::read(self.path(number)).unwrap_or_default();
            let entries =
                content.rsplit(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok());
            found.extend(entries.filter(matches).take(limit - found.len()));
        }
        found.reverse();
        found
    }
}

/// The audit trail of one member.
#[derive(Debug)]
pub struct AuditTrail {
    changes: Series,
    /// Refusals, and reads of manifests and logs.
    access: Series,
    /// The time at which each sender and request was last recorded as refused.
    refused: Mutex<BTreeMap<(Option<String>, String), WallTime>>,
    /// The time at which each poll was last recorded.
    polled: Mutex<BTreeMap<Poll, WallTime>>,
}

/// A read that its sender repeats to follow an output.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Poll {
    /// Name of the reader's token.
    pub name: Option<String>,
    /// The client's address, or the member.
    pub sender: String,
    /// The output that is read.
    pub source: String,
    /// False if the read has failed.
    pub is_answered: bool,
}

impl AuditTrail {
    /// The folder is created with the first entry.
    #[must_use]
    pub fn new(folder: &Path) -> Self {
        Self::with_file_len(folder, FILE_LEN_MAX)
    }

    fn with_file_len(folder: &Path, file_len_max: u64) -> Self {
        let series =
            |prefix| Series { folder: folder.to_owned(), prefix, file_len_max, current: Mutex::default() };
        Self {
            changes: series("changes"),
            access: series("access"),
            refused: Mutex::default(),
            polled: Mutex::default(),
        }
    }

    /// Returns `true` if the trail has this poll from the last minute. Otherwise the caller MUST record it.
    pub fn is_repeat(&self, poll: Poll, now: WallTime) -> bool {
        let mut polled = self.polled.lock();
        polled.retain(|_, at| at.0.abs_diff(now.0) < REPEAT_MS);
        if polled.contains_key(&poll) {
            return true;
        }
        if polled.len() < POLLS_MAX {
            polled.insert(poll, now);
        }
        false
    }

    /// Appends the refusal of a member, unless it is a repeat.
    pub fn record_refusal(&self, entry: &AuditEntry) {
        let mut refused = self.refused.lock();
        refused.retain(|_, at| at.0.abs_diff(entry.at.0) < REPEAT_MS);
        let key = (entry.via.clone(), entry.request.clone());
        if refused.len() < REFUSALS_MAX && !refused.contains_key(&key) {
            refused.insert(key, entry.at);
            self.record(entry, false);
        }
    }

    /// Appends an entry. A change also goes to the log, so a full disk neither hides it nor stops the API.
    pub fn record(&self, entry: &AuditEntry, is_change: bool) {
        let Ok(line) = serde_json::to_string(entry) else { return };
        if is_change {
            tracing::info!(target: "audit", "{line}");
        }
        let series = if is_change { &self.changes } else { &self.access };
        if let Err(error) = series.append(&line)
            && is_change
        {
            tracing::warn!(folder = %series.folder.display(), %error, "a change is missing from the audit trail");
        }
    }

    /// Returns the newest matching entries, oldest first. Blocks.
    pub fn read(&self, query: &AuditQuery) -> Vec<AuditEntry> {
        let limit = query.limit.unwrap_or(ENTRIES_DEFAULT).min(ENTRIES_MAX) as usize;
        let mut entries = [self.changes.newest(query, limit), self.access.newest(query, limit)].concat();
        entries.sort_by_key(|entry| entry.at);
        entries.split_off(entries.len().saturating_sub(limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(at: u64, name: &str) -> AuditEntry {
        AuditEntry {
            at: WallTime(at),
            member: "hub".into(),
            name: Some(name.into()),
            role: None,
            via: None,
            from: Some([10, 0, 0, 1].into()),
            request: "POST /api/v1/apps".into(),
            objects: Vec::new(),
            allowed: true,
            status: Some(200),
        }
    }

    #[test]
    fn trail_is_bounded_survives_a_torn_line_and_keeps_changes_through_a_flood() {
        let folder = tempfile::tempdir().unwrap();
        let open = || AuditTrail::with_file_len(folder.path(), 1_000);
        open().record(&entry(1, "alice"), true);
        let mut file =
            OpenOptions::new().append(true).open(folder.path().join("changes-000001.jsonl")).unwrap();
        file.write_all(b"{\"at\":2,\"mem").unwrap();
        let trail = open();
        trail.record(&entry(3, "alice"), true);
        (4..1_000).for_each(|at| trail.record(&entry(at, "mallory"), false));
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1 + FILES_MAX);

        let times = |query| trail.read(&query).iter().map(|entry| entry.at.0).collect::<Vec<_>>();
        assert_eq!(times(AuditQuery { name: Some("alice".into()), ..AuditQuery::default() }), [1, 3]);
        assert_eq!(
            times(AuditQuery { limit: Some(20), ..AuditQuery::default() }),
            Vec::from_iter(980..1_000)
        );
        assert_eq!(times(AuditQuery { since: Some(998), ..AuditQuery::default() }), [998, 999]);
    }
}
