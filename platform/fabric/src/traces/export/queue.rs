//! The spans that wait for the receiver, and the accounts of all others.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::units::Micros;

use super::receiver::Delivery;
use crate::traces::placements::Finished;
use crate::traces::span::Span;

/// Maximum number of waiting spans, of some 500 bytes each. The oldest give way.
const SPANS_MAX: usize = 8_192;
/// Maximum number of spans in a request: the default of OpenTelemetry's batch processor.
const BATCH_MAX: usize = 512;
const BACKOFF: Backoff = Backoff { first: Micros::from_secs(1), max: Micros::from_secs(60) };
/// Longest wait that a receiver may ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);
/// Number of failed requests in a row that make an event. A receiver that restarts makes none.
const FAILURES_REPORTED: u32 = 4;

/// A request that has not been answered for good.
#[derive(Debug)]
struct Batch {
    body: Arc<[u8]>,
    spans: u64,
}

/// Totals since the process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) sent: u64,
    pub(super) refused: u64,
    pub(super) dropped: u64,
    pub(super) failures: u64,
}

/// A change that operators are told of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Notice {
    Waiting(String),
    Refused(String),
    Recovered,
}

/// The consequences of a request.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    /// The time before the request is repeated.
    pub(super) pause: Option<Duration>,
    pub(super) notice: Option<Notice>,
}

/// The queue. It outlasts a restart of its actor.
#[derive(Debug)]
pub(super) struct Queue {
    spans: VecDeque<Span>,
    batch: Option<Batch>,
    retries: Retries,
    /// The kind of the trouble that was reported, until it ends.
    reported: Option<std::mem::Discriminant<Notice>>,
    pub(super) counts: Counts,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            spans: VecDeque::new(),
            batch: None,
            retries: Retries::new(BACKOFF),
            reported: None,
            counts: Counts::default(),
        }
    }
}

impl Queue {
    pub(super) fn push(&mut self, finished: Finished) {
        self.counts.dropped += finished.skipped;
        for span in finished.spans {
            if self.spans.len() == SPANS_MAX {
                self.spans.pop_front();
                self.counts.dropped += 1;
            }
            self.spans.push_back(span);
        }
    }

    /// Returns the number of spans that are not delivered yet.
    pub(super) fn waiting(&self) -> u64 {
        self.spans.len() as u64 + self.batch.as_ref().map_or(0, |batch| batch.spans)
    }

    /// Returns the body of the request that is to be repeated, if there is one.
    pub(super) fn request(&self) -> Option<Arc<[u8]>> {
        self.batch.as_ref().map(|batch| Arc::clone(&batch.body))
    }

    /// Takes the oldest spans, for [`Self::set_request`].
    pub(super) fn take_batch(&mut self) -> Vec<Span> {
        let spans = self.spans.drain(..self.spans.len().min(BATCH_MAX)).collect();
        if self.spans.is_empty() {
            self.spans.shrink_to_fit();
        }
        spans
    }

    pub(super) fn set_request(&mut self, body: Arc<[u8]>, spans: u64) {
        self.batch = Some(Batch { body, spans });
    }

    /// Accounts for the result of the request. `jitter` is between 0 and 1.
    pub(super) fn handle_delivery(&mut self, delivery: Delivery, jitter: f64) -> Verdict {
        match delivery {
            Delivery::Accepted => {
                self.counts.sent += self.end_request();
                Verdict { pause: None, notice: self.reported.take().map(|_| Notice::Recovered) }
            }
            Delivery::Refused { spans, problem } => {
                let all = self.end_request();
                let refused = spans.map_or(all, |spans| spans.min(all));
                self.counts.sent += all - refused;
                self.counts.refused += refused;
                self.counts.failures += 1;
                Verdict { pause: None, notice: self.once(Notice::Refused(problem)) }
            }
            Delivery::Postponed { problem, retry_after } => {
                self.counts.failures += 1;
                let backoff = self.retries.next_wait().mul_f64(0.5 + jitter / 2.0);
                let pause = backoff.max(retry_after.unwrap_or_default().min(RETRY_AFTER_MAX));
                let has_lasted = self.retries.failures() >= FAILURES_REPORTED;
                let notice = if has_lasted { self.once(Notice::Waiting(problem)) } else { None };
                Verdict { pause: Some(pause), notice }
            }
        }
    }

    /// Returns the number of the request's spans.
    fn end_request(&mut self) -> u64 {
        self.retries.reset();
        self.batch.take().map_or(0, |batch| batch.spans)
    }

    fn once(&mut self, notice: Notice) -> Option<Notice> {
        let kind = std::mem::discriminant(&notice);
        (self.reported.replace(kind) != Some(kind)).then_some(notice)
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
    use codeco_protocol::token::Token;
    use codeco_protocol::units::BootTime;

    use super::*;
    use crate::traces::ids::{Party, TraceId};
    use crate::traces::span::Step;

    fn queue_of(count: u64) -> Queue {
        let replica = ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index: 0 };
        let trace = TraceId::of_copy(&replica, Token::default());
        let id = trace.span_of(Party::Home);
        let span = |start| Span { trace, id, parent: None, step: Step::begin("place", BootTime(start)) };
        let mut queue = Queue::default();
        queue.push(Finished { spans: (0..count).map(span).collect(), skipped: 0 });
        queue
    }

    fn begin_request(queue: &mut Queue) {
        let spans = queue.take_batch().len() as u64;
        queue.set_request(Arc::from([]), spans);
    }

    #[test]
    fn full_queue_drops_and_counts_its_oldest_spans() {
        let mut queue = queue_of(SPANS_MAX as u64 + 3);
        assert_eq!((queue.waiting(), queue.counts.dropped), (SPANS_MAX as u64, 3));
        let batch = queue.take_batch();
        assert_eq!((batch.len(), batch[0].step.start), (BATCH_MAX, BootTime(3)));
    }

    #[test]
    fn failure_that_lasts_is_reported_once_and_loses_nothing() {
        let mut queue = queue_of(5);
        begin_request(&mut queue);
        let mut fail = |seconds: Option<u64>| {
            let retry_after = seconds.map(Duration::from_secs);
            let verdict =
                queue.handle_delivery(Delivery::Postponed { problem: "down".into(), retry_after }, 1.0);
            (verdict.pause.unwrap().as_secs(), verdict.notice.is_some())
        };
        let verdicts = [None, None, Some(30), None, None, Some(u64::MAX)].map(&mut fail);
        assert_eq!(verdicts, [(1, false), (2, false), (30, false), (8, true), (16, false), (600, false)]);
        assert_eq!(queue.handle_delivery(Delivery::Accepted, 1.0).notice, Some(Notice::Recovered));
        assert_eq!(queue.counts, Counts { sent: 5, refused: 0, dropped: 0, failures: 6 });
    }

    #[test]
    fn refused_spans_are_counted_and_not_repeated() {
        let mut queue = queue_of(5);
        begin_request(&mut queue);
        let verdict = queue.handle_delivery(Delivery::Refused { spans: Some(2), problem: "old".into() }, 1.0);
        assert_eq!(verdict, Verdict { pause: None, notice: Some(Notice::Refused("old".into())) });
        assert_eq!((queue.counts.sent, queue.counts.refused, queue.waiting()), (3, 2, 0));
    }
}
