//! The actor that sends a member's spans. Cores only add to its queue, so no receiver can delay them.

mod otlp;
mod queue;
mod receiver;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use codeco_protocol::api::EventType;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use queue::{Counts, Notice, Queue};
pub use receiver::{Receiver, ReceiverFiles};

use super::placements::Finished;
use super::span::Value;
use crate::clock::boot_now;
use crate::evidence::{EventLog, NewEvent};
use crate::process::{Member, Metric, catalog};
use crate::supervision::{ChildSpec, Policy, server_child};

/// Time for which the first span waits for others to share its request.
const LINGER: Duration = Duration::from_millis(500);
/// Deadline of a request: the default of OpenTelemetry's exporters.
const REQUEST_MAX: Duration = Duration::from_secs(10);
/// Time that a member which stops spends on its last spans.
const FLUSH_MAX: Duration = Duration::from_secs(1);

/// The queue of a member's spans, and their way to the receiver.
pub struct Exporter {
    receiver: Receiver,
    /// The attributes that say which member this is.
    resource: Vec<(&'static str, Value)>,
    queue: Mutex<Queue>,
    has_spans: Notify,
    events: EventLog,
    member_name: String,
}

/// Turns a member's traces on, and returns the actor `traces`. Call it before the member's cores start.
#[must_use]
pub fn child(member: &Member, receiver: &Receiver, fleet: Option<&str>) -> ChildSpec {
    let service = if member.shared_state.own.is_hub() { "codeco-hub" } else { "codeco-agent" };
    // The keys are those of OpenTelemetry's semantic conventions for a service.
    let resource = [
        ("service.name", Some(service.to_owned())),
        ("service.instance.id", Some(member.full_name())),
        ("service.version", Some(env!("CARGO_PKG_VERSION").to_owned())),
        ("service.namespace", fleet.map(str::to_owned)),
    ];
    let exporter = Arc::clone(member.traces.get_or_init(|| {
        Arc::new(Exporter {
            receiver: receiver.clone(),
            resource: resource
                .into_iter()
                .filter_map(|(key, text)| Some((key, Value::Text(text?))))
                .collect(),
            queue: Mutex::default(),
            has_spans: Notify::new(),
            events: member.events.clone(),
            member_name: member.name.clone(),
        })
    }));
    member.decisions.name_traces();
    server_child("traces", Policy::default(), move |stop| Arc::clone(&exporter).run(stop))
}

/// Returns the wall time of the boot clock's zero, in microseconds since 1970.
fn booted_us() -> u64 {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(wall.as_micros()).unwrap_or(u64::MAX).saturating_sub(boot_now().0)
}

impl Exporter {
    /// Adds spans to the queue. It never waits.
    pub(super) fn queue(&self, finished: Finished) {
        if !finished.spans.is_empty() || finished.skipped > 0 {
            self.queue.lock().push(finished);
            self.has_spans.notify_one();
        }
    }

    fn is_idle(&self) -> bool {
        self.queue.lock().waiting() == 0
    }

    async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<(), String> {
        // A request is not dropped at once, or its spans might arrive twice.
        let overdue = async {
            stop.cancelled().await;
            tokio::time::sleep(FLUSH_MAX).await;
        };
        tokio::select! {
            ended = self.send_until(&stop) => ended,
            () = overdue => Ok(()),
        }
    }

    /// Sends spans as they come. After `stop` it sends the rest, unless the receiver fails.
    async fn send_until(self: &Arc<Self>, stop: &CancellationToken) -> Result<(), String> {
        loop {
            if self.is_idle() {
                if stop.is_cancelled() {
                    return Ok(());
                }
                stop.run_until_cancelled(self.has_spans.notified()).await;
                if !self.is_idle() {
                    stop.run_until_cancelled(tokio::time::sleep(LINGER)).await;
                }
            } else if let Some(pause) = self.send_next().await?
                && stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_none()
            {
                return Ok(());
            }
        }
    }

    /// Sends one request. Returns the time to wait if it must be repeated.
    async fn send_next(self: &Arc<Self>) -> Result<Option<Duration>, String> {
        let body = self.next_request();
        let exporter = Arc::clone(self);
        let request = tokio::task::spawn_blocking(move || exporter.receiver.send(&body, REQUEST_MAX));
        let delivery = request.await.map_err(|error| error.to_string())?;
        tracing::debug!(?delivery, "spans");
        let verdict = self.queue.lock().handle_delivery(delivery, fastrand::f64());
        if let Some(notice) = verdict.notice {
            self.report(notice);
        }
        Ok(verdict.pause)
    }

    /// Returns the body to repeat, or else a new one. It is encoded outside the lock, which the cores take too.
    fn next_request(&self) -> Arc<[u8]> {
        let repeated = self.queue.lock().request();
        repeated.unwrap_or_else(|| {
            let spans = self.queue.lock().take_batch();
            let count = spans.len() as u64;
            let body: Arc<[u8]> = otlp::encode(&self.resource, spans, booted_us()).into();
            self.queue.lock().set_request(Arc::clone(&body), count);
            body
        })
    }

    fn report(&self, notice: Notice) {
        let url = self.receiver.url();
        let (kind, reason, message) = match notice {
            Notice::Waiting(problem) => {
                (EventType::Warning, "TracesUnsent", format!("spans wait for {url}: {problem}"))
            }
            Notice::Refused(problem) => {
                (EventType::Warning, "TracesRefused", format!("spans for {url} are lost: {problem}"))
            }
            Notice::Recovered => (EventType::Normal, "TracesSent", format!("{url} takes spans again")),
        };
        let object = self.member_name.clone();
        self.events.record(NewEvent { kind, reason, object_kind: "Member", object, message });
    }

    /// Returns the metrics of the export.
    #[must_use]
    #[allow(clippy::cast_precision_loss)]
    pub fn metrics(&self) -> Vec<Metric> {
        let queue = self.queue.lock();
        let Counts { sent, refused, dropped, failures } = queue.counts;
        let results = [("sent", sent), ("refused", refused), ("dropped", dropped)];
        let results = results.map(|(result, count)| (vec![("result", result.to_owned())], count as f64));
        vec![
            catalog::TRACE_SPANS.with(results.to_vec()),
            catalog::TRACE_SPANS_WAITING.value(queue.waiting() as f64),
            catalog::TRACE_EXPORT_FAILURES.value(failures as f64),
        ]
    }
}
