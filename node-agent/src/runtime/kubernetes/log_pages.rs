//! Reads a pod's log page by page. The API knows no offsets, so a cursor has the time of the last line and the number
//! of lines with that time. `sinceTime` counts in whole seconds, and the lines before the cursor are skipped here.
//!
//! The API gives only the kubelet's current file, which begins anew with each run and at `containerLogMaxSize`. An answer
//! without the cursor's own line shows that this has happened.

use std::fmt;

use codeco_protocol::api::{LogPage, LogSelection, rfc3339};
use codeco_protocol::units::WallTime;
use futures::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, LogParams};

use super::output::log_tail;
use crate::kubernetes::call::{CallError, call};
use crate::runtime::LOG_PAGE_LEN;

/// Number of last lines among which a follower's cursor is looked for first. Without such a limit the kubelet parses
/// its whole file for each poll (`ReadLogs` in k8s.io/cri-client, pkg/logs).
const RECENT_LINES: u32 = 500;

const NOTE_WHOLE: &str =
    "Kubernetes gives only the current file of a pod's log, and begins a new one at 10 MiB by default";
const NOTE_NEW_FILE: &str =
    "the kubelet has begun a new file of this log; the last lines of the former one may be missing";
const NOTE_NEW_POD: &str = "the pod was replaced; the last lines of the former one may be missing";

/// The end of the lines that have been read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Cursor {
    at: Timestamp,
    /// The number of lines with that time.
    lines: u64,
}

impl Cursor {
    /// Reads a cursor of the pod with this id.
    fn parse(text: &str, log_id: u64) -> Option<Self> {
        let (nanos, lines) = text.strip_prefix(&format!("{log_id}-"))?.split_once('-')?;
        Some(Self { at: Timestamp::from_nanosecond(nanos.parse().ok()?).ok()?, lines: lines.parse().ok()? })
    }

    fn count(&mut self, at: Timestamp) {
        if at > self.at {
            *self = Self { at, lines: 0 };
        }
        self.lines += u64::from(at == self.at);
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.at.as_nanosecond(), self.lines)
    }
}

/// The lines after a cursor in one answer of the API.
#[derive(Default)]
struct Reading {
    page: LogPage,
    /// The cursor after them.
    cursor: Cursor,
    /// True if the answer also has the line of the cursor before them, so that none lies in between.
    is_seamless: bool,
    /// The number of the answer's lines that were looked at.
    line_count: u32,
}

/// One container's log at the API server.
struct Source<'a> {
    pods: &'a Api<Pod>,
    pod: &'a str,
    selection: &'a LogSelection,
}

/// Returns a page of the log of `selection.container`. `log_id` tells this pod from earlier ones.
pub(super) async fn page(
    pods: &Api<Pod>,
    pod: &str,
    log_id: u64,
    selection: &LogSelection,
    now: WallTime,
) -> Result<LogPage, CallError> {
    let source = Source { pods, pod, selection };
    let Reading { page, cursor, .. } = match selection.after.as_deref() {
        None => source.first_page(now).await?,
        Some(after) => {
            let cursor = Cursor::parse(after, log_id);
            let mut reading = source.next_page(cursor.unwrap_or_default()).await?;
            reading
                .page
                .notes
                .extend((cursor.is_none() && !after.is_empty()).then(|| NOTE_NEW_POD.to_owned()));
            reading
        }
    };
    Ok(LogPage { next: format!("{log_id}-{cursor}"), at: now, ..page })
}

impl Source<'_> {
    async fn first_page(&self, now: WallTime) -> Result<Reading, CallError> {
        let Self { pods, pod, selection } = *self;
        let since =
            selection.since_seconds.map(|seconds| now.0.saturating_sub(seconds.saturating_mul(1_000)));
        let at = since.and_then(|since| Timestamp::from_millisecond(since.try_into().ok()?).ok());
        let mut tail_lines = selection.tail_lines;
        if let Some(bytes) = selection.tail_bytes.filter(|_| !selection.previous) {
            tail_lines =
                tail_lines.into_iter().chain(lines_in_tail(pods, pod, selection, bytes).await?).min();
        }
        let cursor = Cursor { at: at.unwrap_or_default(), lines: 0 };
        // The last line gives the cursor, also if it is not wanted.
        let mut reading = self.fetch(cursor, self.parameters(tail_lines.map(|lines| lines.max(1)))).await?;
        if tail_lines == Some(0) {
            reading.page.text.clear();
        }
        let wants_all = tail_lines.is_none() && since.is_none() && selection.tail_bytes.is_none();
        reading.page.notes.extend((wants_all && !selection.previous).then(|| NOTE_WHOLE.to_owned()));
        Ok(reading)
    }

    async fn next_page(&self, cursor: Cursor) -> Result<Reading, CallError> {
        if cursor.lines == 0 {
            return self.fetch(cursor, self.parameters(None)).await;
        }
        if self.selection.until.is_none() {
            let recent = self.fetch(cursor, self.parameters(Some(RECENT_LINES))).await?;
            // The limit may have cut off some of the lines that share the cursor's time.
            if recent.is_seamless && recent.line_count < RECENT_LINES && !recent.page.more {
                return Ok(recent);
            }
        }
        let mut current = self.fetch(cursor, self.parameters(None)).await?;
        if current.is_seamless {
            return Ok(current);
        }
        // After a restart the cursor lies in the run before, whose last lines often say why it has ended.
        match self.fetch(cursor, LogParams { previous: true, ..self.parameters(None) }).await {
            Ok(earlier) if earlier.is_seamless && !earlier.page.text.is_empty() => {
                return Ok(Reading { page: LogPage { more: true, ..earlier.page }, ..earlier });
            }
            Ok(earlier) if earlier.is_seamless => {}
            Err(error) if !error.is_refusal() => return Err(error),
            _ => current.page.notes.push(NOTE_NEW_FILE.to_owned()),
        }
        if current.cursor == cursor {
            // The new file is still empty, and the next poll need not look for the old line again.
            current.cursor.lines = 0;
            current.cursor.at =
                Timestamp::from_nanosecond(cursor.at.as_nanosecond() + 1).unwrap_or(cursor.at);
        }
        Ok(current)
    }

    fn parameters(&self, tail_lines: Option<u32>) -> LogParams {
        LogParams {
            container: self.selection.container.clone(),
            previous: self.selection.previous,
            tail_lines: tail_lines.map(i64::from),
            timestamps: true,
            ..LogParams::default()
        }
    }

    async fn fetch(&self, cursor: Cursor, parameters: LogParams) -> Result<Reading, CallError> {
        let second = cursor.at.as_second();
        let since_time = Timestamp::from_second(second).ok().filter(|_| second > 0);
        let parameters = LogParams { since_time, ..parameters };
        call(async {
            let stream = std::pin::pin!(self.pods.log_stream(self.pod, &parameters).await?);
            read(stream, cursor, self.selection).await.map_err(|error| kube::Error::Service(error.into()))
        })
        .await
    }
}

/// Returns the number of whole lines in the last `bytes` of a log, or `None` if the tail is too long to fetch.
async fn lines_in_tail(
    pods: &Api<Pod>,
    pod: &str,
    selection: &LogSelection,
    bytes: u32,
) -> Result<Option<u32>, CallError> {
    let with_byte_before = bytes as usize + 1;
    if with_byte_before > crate::runtime::LOG_TAIL_BYTES_MAX {
        return Ok(None);
    }
    let tail =
        log_tail(pods, pod, selection.container.as_deref().unwrap_or_default(), with_byte_before).await?;
    let lines = tail.split_inclusive(|byte| *byte == b'\n').count();
    // Only a tail that is cut needs a limit. Any would lose the first lines of a log that grows meanwhile.
    Ok(lines.saturating_sub(1).max(1).try_into().ok().filter(|_| tail.len() == with_byte_before))
}

/// Reads the lines after `cursor` from a log with times.
async fn read(
    mut log: impl AsyncBufRead + Unpin,
    cursor: Cursor,
    selection: &LogSelection,
) -> std::io::Result<Reading> {
    let mut reading = Reading { cursor, ..Reading::default() };
    let mut to_skip = Some(cursor);
    let mut at = cursor.at;
    loop {
        let mut line = Vec::new();
        if (&mut log).take(LOG_PAGE_LEN as u64).read_until(b'\n', &mut line).await? == 0 {
            return Ok(reading);
        }
        reading.line_count = reading.line_count.saturating_add(1);
        // The rest of a very long line has no time of its own.
        let stamped = split_time(&line);
        at = stamped.map_or(at, |(at, _)| at);
        match &mut to_skip {
            Some(seen) if at < seen.at => continue,
            Some(seen) if at == seen.at && seen.lines > 0 => {
                seen.lines -= 1;
                reading.is_seamless = true;
                continue;
            }
            // The times of a program's two outputs may be slightly out of order, so only a prefix is skipped.
            _ => to_skip = None,
        }
        let wall_time = WallTime(at.as_millisecond().try_into().unwrap_or(0));
        if selection.until.is_some_and(|until| wall_time.0 > until) {
            return Ok(reading);
        }
        let page = &mut reading.page;
        // A page that ended on such a line would make the next one repeat it.
        let is_in_order = at >= reading.cursor.at;
        if page.text.len() >= LOG_PAGE_LEN && (is_in_order || page.text.len() >= 3 * LOG_PAGE_LEN) {
            page.more = true;
            return Ok(reading);
        }
        if selection.timestamps && stamped.is_some() {
            page.text.extend(format!("{} ", rfc3339(wall_time)).bytes());
        }
        page.text.extend_from_slice(stamped.map_or(&line[..], |(_, text)| text));
        reading.cursor.count(at);
    }
}

/// Splits a line at the space after its time in RFC 3339 (`timestamps` in Kubernetes' `PodLogOptions`).
fn split_time(line: &[u8]) -> Option<(Timestamp, &[u8])> {
    let space = line.iter().take(40).position(|byte| *byte == b' ')?;
    Some((std::str::from_utf8(&line[..space]).ok()?.parse().ok()?, &line[space + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn pages_repeat_and_lose_no_line_although_many_share_a_time() {
        let text = |number: u32| format!("{number:099}\n");
        let line = |number: u32| format!("2026-01-01T00:00:00.{:09}Z {}", number / 700, text(number));
        let log: String = (0..4_000).map(line).collect();
        let (mut cursor, mut all, mut pages) = (Cursor::default(), Vec::new(), 0);
        loop {
            let reading = read(log.as_bytes(), cursor, &LogSelection::default()).await.unwrap();
            assert_eq!(reading.is_seamless, pages > 0);
            cursor = Cursor::parse(&format!("7-{}", reading.cursor), 7).unwrap();
            let page = reading.page;
            all.extend(page.text);
            pages += 1;
            if !page.more {
                break;
            }
        }
        assert!(pages > 2 && all == (0..4_000).map(text).collect::<String>().into_bytes());
        assert_eq!(read(log.as_bytes(), cursor, &LogSelection::default()).await.unwrap().page.text, b"");
        let new_file = line(9_000);
        assert!(!read(new_file.as_bytes(), cursor, &LogSelection::default()).await.unwrap().is_seamless);
        assert_eq!(Cursor::parse(&format!("7-{cursor}"), 8), None);
    }
}
