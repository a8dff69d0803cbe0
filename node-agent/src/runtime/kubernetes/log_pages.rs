//! Reads a pod's log page by page. The API knows no offsets, so a cursor has the time of the last line and the number
//! of lines with that time. `sinceTime` counts in whole seconds, and the lines before the cursor are skipped here.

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

/// Returns a page of the log of `selection.container`. `log_id` tells this pod from earlier ones.
pub(super) async fn page(
    pods: &Api<Pod>,
    pod: &str,
    log_id: u64,
    selection: &LogSelection,
    now: WallTime,
) -> Result<LogPage, CallError> {
    let mut cursor = Cursor::default();
    let mut tail_lines = None;
    if let Some(after) = &selection.after {
        cursor = Cursor::parse(after, log_id).unwrap_or_default();
    } else {
        let since =
            selection.since_seconds.map(|seconds| now.0.saturating_sub(seconds.saturating_mul(1_000)));
        cursor.at = since
            .and_then(|since| Timestamp::from_millisecond(since.try_into().ok()?).ok())
            .unwrap_or_default();
        tail_lines = selection.tail_lines;
        if let Some(bytes) = selection.tail_bytes.filter(|_| !selection.previous) {
            tail_lines =
                tail_lines.into_iter().chain(lines_in_tail(pods, pod, selection, bytes).await?).min();
        }
    }
    let parameters = LogParams {
        container: selection.container.clone(),
        previous: selection.previous,
        since_time: Timestamp::from_second(cursor.at.as_second()).ok().filter(|_| cursor.at.as_second() > 0),
        // The last line gives the cursor, also if it is not wanted.
        tail_lines: tail_lines.map(|lines| lines.max(1).into()),
        timestamps: true,
        ..LogParams::default()
    };
    let read = async {
        let stream = std::pin::pin!(pods.log_stream(pod, &parameters).await?);
        read(stream, &mut cursor, selection).await.map_err(|error| kube::Error::Service(error.into()))
    };
    let mut page = call(read).await?;
    if tail_lines == Some(0) {
        page.text.clear();
    }
    Ok(LogPage { next: format!("{log_id}-{cursor}"), at: now, ..page })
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

/// Reads the lines after `cursor` from a log with times, and advances the cursor.
async fn read(
    mut log: impl AsyncBufRead + Unpin,
    cursor: &mut Cursor,
    selection: &LogSelection,
) -> std::io::Result<LogPage> {
    let mut page = LogPage::default();
    let mut to_skip = Some(*cursor);
    let mut at = cursor.at;
    loop {
        let mut line = Vec::new();
        if (&mut log).take(LOG_PAGE_LEN as u64).read_until(b'\n', &mut line).await? == 0 {
            return Ok(page);
        }
        // The rest of a very long line has no time of its own.
        let stamped = split_time(&line);
        at = stamped.map_or(at, |(at, _)| at);
        match &mut to_skip {
            Some(seen) if at < seen.at => continue,
            Some(seen) if at == seen.at && seen.lines > 0 => {
                seen.lines -= 1;
                continue;
            }
            // The times of a program's two outputs may be slightly out of order, so only a prefix is skipped.
            _ => to_skip = None,
        }
        let wall_time = WallTime(at.as_millisecond().try_into().unwrap_or(0));
        if selection.until.is_some_and(|until| wall_time.0 > until) {
            return Ok(page);
        }
        // A page that ended on such a line would make the next one repeat it.
        if page.text.len() >= LOG_PAGE_LEN && (at >= cursor.at || page.text.len() >= 3 * LOG_PAGE_LEN) {
            return Ok(LogPage { more: true, ..page });
        }
        if selection.timestamps && stamped.is_some() {
            page.text.extend(format!("{} ", rfc3339(wall_time)).bytes());
        }
        page.text.extend_from_slice(stamped.map_or(&line[..], |(_, text)| text));
        cursor.count(at);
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
            let page = read(log.as_bytes(), &mut cursor, &LogSelection::default()).await.unwrap();
            cursor = Cursor::parse(&format!("7-{cursor}"), 7).unwrap();
            all.extend(page.text);
            pages += 1;
            if !page.more {
                break;
            }
        }
        assert!(pages > 2 && all == (0..4_000).map(text).collect::<String>().into_bytes());
        assert_eq!(read(log.as_bytes(), &mut cursor, &LogSelection::default()).await.unwrap().text, b"");
        assert_eq!(Cursor::parse(&format!("7-{cursor}"), 8), None);
    }
}
