//! The end of a log, in bytes or in lines. Nodes of every release count only bytes, so the one who asks cuts the
//! answer at a line.

/// Number of bytes in a tail of which no size is named.
const BYTES_DEFAULT: u32 = 64 << 10;
/// Maximum number of bytes that are asked for. It is more than a node keeps.
const BYTES_MAX: u32 = 4 << 20;
/// Bytes for each line in the first request. Few logs have longer lines, and links may be metered.
const LINE_BYTES_GUESS: u32 = 512;

/// The part of a log to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogTail {
    /// The whole lines in the last 64 KiB.
    Default,
    /// This many bytes.
    Bytes(u32),
    /// This many lines.
    Lines(u32),
}

impl LogTail {
    /// Returns the number of bytes to ask for at first.
    #[must_use]
    pub(crate) fn first_request_bytes(self) -> u32 {
        let bytes = match self {
            // The byte before the tail tells if that begins with a whole line.
            Self::Default => BYTES_DEFAULT + 1,
            Self::Bytes(bytes) => bytes,
            Self::Lines(lines) => lines.saturating_mul(LINE_BYTES_GUESS),
        };
        bytes.min(BYTES_MAX)
    }
}

/// The form of a node's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogFraming {
    /// Only the log.
    Plain,
    /// A line with a mark precedes the log, as for a reader that follows it.
    Marked,
}

/// Reads a tail in at most two requests: ask for [`Self::tail_bytes`], and pass the answer to
/// [`Self::handle_answer`] until that returns the tail.
#[derive(Debug)]
pub(crate) struct TailReader {
    tail: LogTail,
    framing: LogFraming,
    tail_bytes: u32,
}

impl TailReader {
    /// Prepares the first request.
    #[must_use]
    pub(crate) fn new(tail: LogTail, framing: LogFraming) -> Self {
        Self { tail, framing, tail_bytes: tail.first_request_bytes() }
    }

    /// Returns the number of bytes to ask for.
    #[must_use]
    pub(crate) fn tail_bytes(&self) -> u32 {
        self.tail_bytes
    }

    /// Returns the answer without the bytes before the tail, or `None` if more must be asked for.
    pub(crate) fn handle_answer(&mut self, mut answer: Vec<u8>) -> Option<Vec<u8>> {
        let mark_len = match self.framing {
            LogFraming::Plain => 0,
            LogFraming::Marked => answer.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1),
        };
        let log = &answer[mark_len..];
        let may_be_cut = log.len() >= self.tail_bytes as usize;
        let mut line_starts = (1..log.len()).filter(|at| log[at - 1] == b'\n');
        let start = match self.tail {
            LogTail::Default if may_be_cut => line_starts.next().unwrap_or(0),
            LogTail::Default | LogTail::Bytes(_) => 0,
            LogTail::Lines(0) => log.len(),
            LogTail::Lines(lines) => match line_starts.nth_back(lines as usize - 1) {
                Some(start) => start,
                None if may_be_cut && self.tail_bytes < BYTES_MAX => {
                    self.tail_bytes = BYTES_MAX;
                    return None;
                }
                None => 0,
            },
        };
        answer.drain(mark_len..mark_len + start);
        Some(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the tail of `log` from a node that counts bytes, and the number of requests.
    fn read(log: &str, tail: LogTail, framing: LogFraming) -> (String, u32) {
        let mark = if framing == LogFraming::Marked { "7.7\n" } else { "" };
        let mut reader = TailReader::new(tail, framing);
        for requests in 1..=2 {
            let end = &log[log.len().saturating_sub(reader.tail_bytes() as usize)..];
            if let Some(answer) = reader.handle_answer(format!("{mark}{end}").into_bytes()) {
                return (String::from_utf8(answer).unwrap(), requests);
            }
        }
        panic!("a third request");
    }

    #[test]
    fn lines_are_counted_from_the_end_and_bytes_stay_bytes() {
        for (log, tail, expected) in [
            ("a\nb\nc\n", LogTail::Lines(2), "b\nc\n"),
            ("a\n\nc", LogTail::Lines(2), "\nc"),
            ("a\nb\n", LogTail::Lines(u32::MAX), "a\nb\n"),
            ("a\nb\n", LogTail::Lines(0), ""),
            ("", LogTail::Lines(1), ""),
            ("one\ntwo\n", LogTail::Bytes(6), "e\ntwo\n"),
            ("one\ntwo\n", LogTail::Default, "one\ntwo\n"),
        ] {
            assert_eq!(read(log, tail, LogFraming::Plain), (expected.to_owned(), 1), "{tail:?}");
            assert_eq!(read(log, tail, LogFraming::Marked).0, format!("7.7\n{expected}"), "{tail:?}");
        }
    }

    #[test]
    fn long_lines_take_a_second_request() {
        let line = format!("{}\n", "x".repeat(999));
        assert_eq!(read(&line.repeat(9), LogTail::Lines(3), LogFraming::Plain), (line.repeat(3), 2));
    }

    #[test]
    fn default_tail_begins_with_a_whole_line_and_loses_none() {
        for (line_len, lines) in [(1_000, 65), (1_024, 64)] {
            let line = format!("{}\n", "x".repeat(line_len - 1));
            assert_eq!(read(&line.repeat(100), LogTail::Default, LogFraming::Plain).0, line.repeat(lines));
        }
    }
}
