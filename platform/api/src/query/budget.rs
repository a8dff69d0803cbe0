//! The limits on a query's time and memory.
//!
//! The interpreter counts iterations and polls an [`Interrupt`] in each, but bounds no value: a few nested macros
//! can multiply a text until memory ends. So `check` has each value charged before it becomes part of another.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use axum::http::StatusCode;
use cel::Interrupt;
use codeco_fabric::clock::{boot_now, thread_time};
use codeco_protocol::api::codes;

use super::pattern::SUBJECT_BYTES_MAX;
use crate::fleet::ApiError;
use crate::reply::Reply;

/// Maximum number of iterations of one expression on one item: the default of cel-cpp.
pub(super) const ITERATIONS_MAX: u64 = 10_000;
/// Maximum size of all values that the expressions build for one item.
const BUILT_BYTES_MAX: usize = 1 << 20;
/// Maximum size of the values of all rows or counts of one answer.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// Processor time of one request. Time on the wall would refuse harmless queries on a busy machine.
const TIME_MAX_MS: u64 = 600;
/// Time between two readings of the processor time, which are system calls.
const READING_PAUSE_US: u64 = 2_000;

/// A limit that a query has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Excess {
    #[error("it takes more than {ITERATIONS_MAX} iterations for one item")]
    Iterations,
    #[error("it builds more than {BUILT_BYTES_MAX} bytes of values for one item")]
    Built,
    #[error("its columns have more than {ANSWER_BYTES_MAX} bytes")]
    Answer,
    #[error("it matches a pattern against more than {SUBJECT_BYTES_MAX} bytes")]
    Subject,
    #[error("it takes more than {TIME_MAX_MS} ms of CPU time")]
    Time,
}

/// The time and memory that one request has used. Its threads run one after another.
#[derive(Debug, Default)]
pub(super) struct Budget {
    built_bytes: AtomicUsize,
    answer_bytes: AtomicUsize,
    /// Processor time of the threads that have ended.
    earlier_us: AtomicU64,
    next_reading_us: AtomicU64,
    /// It stays set, because `||` and `&&` absorb the errors of functions.
    excess: OnceLock<Excess>,
}

impl Budget {
    pub(super) fn begin_item(&self) {
        self.built_bytes.store(0, Relaxed);
        self.read_clock();
    }

    pub(super) fn end_thread(&self) {
        self.earlier_us.fetch_add(thread_time().0, Relaxed);
    }

    pub(super) fn exceed(&self, excess: Excess) {
        self.excess.get_or_init(|| excess);
    }

    pub(super) fn charge_built(&self, bytes: usize) {
        if self.built_bytes.fetch_add(bytes, Relaxed) + bytes > BUILT_BYTES_MAX {
            self.exceed(Excess::Built);
        }
    }

    pub(super) fn charge_answer(&self, bytes: usize) {
        if self.answer_bytes.fetch_add(bytes, Relaxed) + bytes > ANSWER_BYTES_MAX {
            self.exceed(Excess::Answer);
        }
    }

    pub(super) fn release_answer(&self, bytes: usize) {
        self.answer_bytes.fetch_sub(bytes, Relaxed);
    }

    /// Notes if the time is used up.
    pub(super) fn read_clock(&self) {
        let now = boot_now().0;
        if now >= self.next_reading_us.load(Relaxed) {
            self.next_reading_us.store(now + READING_PAUSE_US, Relaxed);
            if self.earlier_us.load(Relaxed) + thread_time().0 > TIME_MAX_MS * 1_000 {
                self.exceed(Excess::Time);
            }
        }
    }

    /// Refuses the query if it has passed a limit.
    pub(super) fn ensure_left(&self) -> Reply<()> {
        let Some(excess) = self.excess.get() else { return Ok(()) };
        let message = format!("the query was stopped: {excess}");
        Err(ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, codes::QUERY_TOO_COSTLY, message)
            .next("simplify the expression, or ask about less, as with --cluster"))
    }
}

impl Interrupt for Budget {
    fn is_interrupted(&self) -> bool {
        self.read_clock();
        self.excess.get().is_some()
    }
}
