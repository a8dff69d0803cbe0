//! The troubles of remote write, as events and as a check of `codeco doctor`. Uses no clock.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::api::{CheckView, EventType, Verdict};

/// Number of failed requests in a row that make an event. Fewer are common while a receiver restarts.
const FAILURES_REPORTED: u32 = 3;

/// A change that an operator is told of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Notice {
    /// Samples wait on disk, for this reason.
    Unsent(String),
    /// The receiver has refused samples for good, for this reason.
    Refused(String),
    /// Samples are not taken, for this reason.
    Unstored(String),
    /// This number of old samples has made room for new ones.
    Dropped(usize),
    /// This number of series is beyond the limit.
    LeftOut(usize),
    /// Samples are this many seconds apart, which is more than queries look back.
    Sparse(u64),
    /// The receiver takes samples again.
    Sent,
}

impl Notice {
    /// Returns the type and the reason of its event.
    pub(super) fn event(&self) -> (EventType, &'static str) {
        match self {
            Self::Unsent(_) => (EventType::Warning, "SamplesUnsent"),
            Self::Refused(_) | Self::Unstored(_) | Self::Dropped(_) | Self::LeftOut(_) => {
                (EventType::Warning, "SamplesLost")
            }
            Self::Sparse(_) => (EventType::Warning, "SamplesSparse"),
            Self::Sent => (EventType::Normal, "SamplesSent"),
        }
    }

    pub(super) fn message(&self) -> String {
        match self {
            Self::Unsent(problem) => format!("samples of remote write wait: {problem}"),
            Self::Refused(problem) => format!("samples of remote write are lost: {problem}"),
            Self::Unstored(problem) => format!("samples of remote write cannot be stored: {problem}"),
            Self::Dropped(count) => {
                format!("the backlog of remote write is full, and has dropped {count} samples")
            }
            Self::LeftOut(count) => {
                format!("remote write leaves out {count} series that are beyond its limit")
            }
            Self::Sparse(seconds) => format!(
                "remote write samples every {seconds} s, but queries look back only 300 s, so graphs have holes: \
                 use last_over_time, or raise the receiver's --query.lookback-delta"
            ),
            Self::Sent => "the receiver of remote write takes samples again".to_owned(),
        }
    }

    fn fix(&self) -> &'static str {
        match self {
            Self::Refused(_) => "let the receiver's out-of-order window cover the longest cut",
            Self::Unstored(_) => "free some space in the state folder, or repair the disk",
            Self::LeftOut(_) => "name fewer metrics with --remote-write-metric",
            Self::Unsent(_) | Self::Dropped(_) | Self::Sparse(_) | Self::Sent => {
                "check --remote-write, the way to it, and the files of the --prometheus options; samples are kept \
                 for seven days"
            }
        }
    }
}

/// The troubles that last. Each makes one notice when it begins.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// The trouble of the latest request.
    sending: Option<Notice>,
    /// The trouble of the latest row.
    sampling: Option<Notice>,
    /// Number of failed requests in a row.
    failures: u32,
    /// The latest notice about requests, unless that was [`Notice::Sent`].
    reported: Option<Notice>,
}

fn is_of_same_kind(known: Option<&Notice>, notice: &Notice) -> bool {
    known.is_some_and(|known| std::mem::discriminant(known) == std::mem::discriminant(notice))
}

impl Health {
    /// Notes the trouble of a request, or that it had none.
    pub(super) fn handle_request(&mut self, trouble: Option<Notice>) -> Option<Notice> {
        let has_failed = matches!(trouble, Some(Notice::Unsent(_)));
        self.failures = if has_failed { self.failures.saturating_add(1) } else { 0 };
        self.sending.clone_from(&trouble);
        let Some(trouble) = trouble else { return self.reported.take().map(|_| Notice::Sent) };
        if (has_failed && self.failures < FAILURES_REPORTED)
            || is_of_same_kind(self.reported.as_ref(), &trouble)
        {
            return None;
        }
        self.reported = Some(trouble.clone());
        Some(trouble)
    }

    /// Notes the trouble of a row, or that it had none.
    pub(super) fn handle_row(&mut self, trouble: Option<Notice>) -> Option<Notice> {
        let known = std::mem::replace(&mut self.sampling, trouble.clone());
        trouble.filter(|trouble| !is_of_same_kind(known.as_ref(), trouble))
    }

    /// Returns the check. `waiting` is the number of rows in the backlog.
    pub(super) fn check(&self, url: &str, waiting: usize) -> CheckView {
        let method = format!("looked at the latest samples and requests for {url}");
        let troubles: Vec<&Notice> = self.sending.iter().chain(&self.sampling).collect();
        let Some(first) = troubles.first() else {
            let found = format!("no failure; the samples of {waiting} intervals wait");
            return CheckView::new("remote write", Verdict::Ok, method, found);
        };
        let found: Vec<String> = troubles.iter().copied().map(Notice::message).collect();
        CheckView::new("remote write", Verdict::Warning, method, found.join("; ")).with_fix(first.fix())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_failure_is_no_event_and_each_lasting_trouble_is_one() {
        let mut health = Health::default();
        let unsent = || Some(Notice::Unsent("503".into()));
        let refused = || Some(Notice::Refused("400".into()));
        let troubles =
            [unsent(), unsent(), None, unsent(), unsent(), unsent(), unsent(), refused(), refused(), None];
        let notices = troubles.map(|trouble| health.handle_request(trouble));
        assert_eq!(
            notices,
            [None, None, None, None, None, unsent(), None, refused(), None, Some(Notice::Sent)]
        );
        let left_out = |count| Some(Notice::LeftOut(count));
        assert_eq!([left_out(1), left_out(2)].map(|trouble| health.handle_row(trouble)), [left_out(1), None]);
        assert!(health.check("u", 0).found.contains("leaves out 2 series"));
        assert_eq!(health.handle_row(None), None);
        assert_eq!(health.check("u", 0).verdict, Verdict::Ok);
    }
}
