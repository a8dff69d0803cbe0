//! Counts refused requests, and reports at most one per minute for each reason and address. Refusals of a known
//! token are also told apart by its name and the route, so that nobody is blamed for another's request.
//!
//! A client that is refused a thousand times a second must not flood the log or push out other events.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use codeco_protocol::api::ApiRole;
use parking_lot::Mutex;
use tokio::sync::mpsc;

/// Capacity of the report queue. Further reports are dropped, and their count is added to the next report.
pub const REFUSED_QUEUE_MAX: usize = 256;
/// Minimum interval between reports of the same refusal.
const REPORT_EVERY: Duration = Duration::from_secs(60);
/// Maximum number of tracked pairs of address and reason. Further refusals are counted but not reported.
const REMEMBERED_MAX: usize = 4_096;

/// Maximum number of tracked refusals of one token.
const REMEMBERED_PER_TOKEN_MAX: usize = 64;

/// Address, reason and, for a known token, its name and the route.
type Key = (IpAddr, RefusalReason, Option<(String, String)>);

// Defines `RefusalReason` with its list of variants and their stable names.
macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $word:literal,)+) => {
        /// The reason why a request or connection was refused.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum RefusalReason {
            $($(#[$doc])* $name,)+
        }

        impl RefusalReason {
            /// All reasons.
            pub const ALL: &'static [Self] = &[$(Self::$name),+];

            /// Returns a stable name for metrics and logs.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $word,)+
                }
            }
        }
    };
}

reasons! {
    /// No token.
    NoToken = "no-token",
    /// A token that this hub did not issue, or that has ended.
    BadToken = "bad-token",
    /// A token whose role may not do this.
    WrongRole = "wrong-role",
    /// A token whose namespaces or pod security level do not allow this.
    OutOfScope = "out-of-scope",
    /// A body that is too large.
    BodyTooLarge = "body-too-large",
    /// A body that did not arrive in time.
    BodyTooSlow = "body-too-slow",
    /// An invalid or unsupported TLS handshake.
    Handshake = "handshake",
    /// A handshake that was not finished in time.
    HandshakeTooSlow = "handshake-too-slow",
    /// Invalid HTTP.
    BadHttp = "bad-http",
    /// Too many connections.
    TooManyConnections = "too-many-connections",
}

/// A report of a refusal, for the log and for an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusalReport {
    /// Address of the refused client.
    pub peer: IpAddr,
    /// Reason for the refusal.
    pub reason: RefusalReason,
    /// Role of the token, if the token was valid.
    pub role: Option<ApiRole>,
    /// Name of the token, if the token was valid.
    pub name: Option<String>,
    /// Method and path of the request, or the library's error message if there was no request.
    pub route: String,
    /// Number of identical refusals that went unreported since the last report.
    pub unreported: u64,
}

/// Counts of refusals, and the queue of their reports.
#[derive(Debug)]
pub struct Refusals {
    // One counter for each reason, in the order of `RefusalReason::ALL`.
    counts: Vec<AtomicU64>,
    reported: Mutex<HashMap<Key, LastReport>>,
    queue: mpsc::Sender<RefusalReport>,
}

/// The latest report for one address and reason, and the number of repeats not yet reported.
#[derive(Debug)]
struct LastReport {
    report: RefusalReport,
    at: Instant,
    repeats: u64,
}

impl Refusals {
    /// Returns zeroed counters and the receiver of reports, which holds at most [`REFUSED_QUEUE_MAX`].
    #[must_use]
    pub fn new() -> (Self, mpsc::Receiver<RefusalReport>) {
        let (queue, reports) = mpsc::channel(REFUSED_QUEUE_MAX);
        let counts = RefusalReason::ALL.iter().map(|_| AtomicU64::new(0)).collect();
        (Self { counts, reported: Mutex::default(), queue }, reports)
    }

    /// Returns the number of refusals for each reason, for metrics.
    #[must_use]
    pub fn counts(&self) -> Vec<(RefusalReason, u64)> {
        let loaded = self.counts.iter().map(|count| count.load(Ordering::Relaxed));
        RefusalReason::ALL.iter().copied().zip(loaded).collect()
    }

    /// Counts `refused`, and reports it unless the same was reported within a minute. Returns `true` if it
    /// is reported.
    pub(super) fn record(&self, refused: RefusalReport) -> bool {
        self.record_at(refused, Instant::now())
    }

    /// Counts a refusal, and reports nothing.
    pub(super) fn count(&self, reason: RefusalReason) {
        if let Some(count) = self.counts.get(reason as usize) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn record_at(&self, mut refused: RefusalReport, now: Instant) -> bool {
        self.count(refused.reason);
        let key =
            (refused.peer, refused.reason, refused.name.clone().map(|name| (name, refused.route.clone())));
        let mut reported = self.reported.lock();
        if let Some(last) = reported.get_mut(&key)
            && now.saturating_duration_since(last.at) < REPORT_EVERY
        {
            last.repeats += 1;
            return false;
        }
        refused.unreported = reported.get(&key).map_or(0, |last| last.repeats);
        // The table is full: drop expired entries, and skip the report if that frees no room.
        let is_full = |reported: &HashMap<Key, LastReport>| {
            let of_token = || reported.values().filter(|last| last.report.name == refused.name).count();
            reported.len() >= REMEMBERED_MAX
                || (refused.name.is_some() && of_token() >= REMEMBERED_PER_TOKEN_MAX)
        };
        if is_full(&reported) && !reported.contains_key(&key) {
            reported.retain(|_, last| now.saturating_duration_since(last.at) < REPORT_EVERY);
            if is_full(&reported) {
                return false;
            }
        }
        let unreported = refused.unreported;
        let stored = RefusalReport { unreported: 0, ..refused.clone() };
        // If the queue is full, this refusal and the earlier unreported ones carry over to the next report.
        let carried_over = if self.queue.try_send(refused).is_ok() { 0 } else { unreported + 1 };
        reported.insert(key, LastReport { report: stored, at: now, repeats: carried_over });
        true
    }

    /// Takes the refusals that were counted but not yet reported. Each is a copy of the last report for its
    /// address and reason, with `unreported` set to the number of repeats. This lets an event keep its text
    /// while its count grows. The next call returns only later repeats.
    #[must_use]
    pub fn take_repeats(&self) -> Vec<RefusalReport> {
        let mut reported = self.reported.lock();
        let repeated = reported.values_mut().filter(|last| last.repeats > 0);
        repeated
            .map(|last| RefusalReport {
                unreported: std::mem::take(&mut last.repeats),
                ..last.report.clone()
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(last_octet: u8, reason: RefusalReason) -> RefusalReport {
        let peer = IpAddr::from([10, 0, 0, last_octet]);
        RefusalReport { peer, reason, role: None, name: None, route: "GET /".to_owned(), unreported: 0 }
    }

    #[test]
    fn refusals_are_all_counted_but_reported_once_a_minute() {
        let (refusals, mut reports) = Refusals::new();
        let start = Instant::now();
        for second in 0..50 {
            let now = start + Duration::from_secs(second);
            refusals.record_at(refused(1, RefusalReason::NoToken), now);
            refusals.record_at(refused(1, RefusalReason::BadToken), now);
            refusals.record_at(refused(2, RefusalReason::NoToken), now);
        }
        let seen: Vec<_> = std::iter::from_fn(|| reports.try_recv().ok()).collect();
        assert_eq!(seen.len(), 3, "{seen:?}");
        let repeats: u64 = refusals.take_repeats().iter().map(|repeat| repeat.unreported).sum();
        // Of 150 refusals, 3 were reported. A second call finds no repeats.
        assert_eq!((repeats, refusals.take_repeats().len()), (150 - 3, 0));
        // The refusal at 59 s falls within the minute, so the report at 61 s carries it.
        refusals.record_at(refused(1, RefusalReason::NoToken), start + Duration::from_secs(59));
        refusals.record_at(refused(1, RefusalReason::NoToken), start + Duration::from_secs(61));
        assert_eq!(reports.try_recv().unwrap().unreported, 1);
        let counts = refusals.counts();
        // 50 from each of two peers, and the last two.
        assert!(counts.contains(&(RefusalReason::NoToken, 102)), "{counts:?}");
        assert!(counts.contains(&(RefusalReason::BadToken, 50)), "{counts:?}");
    }

    #[test]
    fn refusals_of_two_tokens_or_routes_behind_one_address_stay_apart() {
        let (refusals, mut reports) = Refusals::new();
        let refuse = |name: &str, route: &str| {
            let (name, route) = (Some(name.to_owned()), route.to_owned());
            refusals.record(RefusalReport { name, route, ..refused(1, RefusalReason::WrongRole) })
        };
        assert!(refuse("alice", "POST /a") && refuse("bob", "POST /a") && refuse("bob", "POST /b"));
        assert!(!refuse("bob", "POST /b"));
        assert_eq!(std::iter::from_fn(|| reports.try_recv().ok()).count(), 3);
        let reported = (0..1_000).filter(|number| refuse("mallory", &format!("POST /{number}"))).count();
        assert_eq!(reported, REMEMBERED_PER_TOKEN_MAX);
    }

    #[test]
    fn refusals_from_many_peers_use_bounded_memory_and_never_block() {
        let (refusals, _reports) = Refusals::new();
        let now = Instant::now();
        for n in 0..10_000_u32 {
            let mut refused = refused(0, RefusalReason::Handshake);
            refused.peer = IpAddr::from(n.to_be_bytes());
            refusals.record_at(refused, now);
        }
        assert_eq!(refusals.reported.lock().len(), REMEMBERED_MAX);
        assert!(refusals.counts().contains(&(RefusalReason::Handshake, 10_000)));
    }
}
