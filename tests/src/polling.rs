//! Polling for conditions that have no event to wait on.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use crate::TestError;
use crate::story::panic_on_violation;

/// Timeout of every wait, sized for a busy machine. It is not an assertion on timing; it only ends a story
/// that would hang.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(180);
/// Bounds of the pause after a poll. The pause is twice as long as the poll took; otherwise a poll that
/// starts kubectl would take the CPU from the fleet.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Bound of the pause that grows with the wait. Most polls start a program, and most of a story is waiting.
const PATIENT_PAUSE_MAX: Duration = Duration::from_millis(400);

thread_local! {
    static IN_POLL: Cell<bool> = const { Cell::new(false) };
    static LAST_PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Installs a panic hook that saves panics inside a poll for the timeout message, instead of printing them.
pub(crate) fn capture_poll_panics() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if IN_POLL.get() {
            LAST_PANIC.set(panic.to_string());
        } else {
            previous_hook(panic);
        }
    }));
}

/// Polls until the closure returns `Ok`. An error or a panic only causes a retry. Use [`never`](crate::never)
/// for safety invariants; a violation ends the story at the next poll at the latest.
///
/// # Errors
/// [`TestError::Timeout`] with the last error.
///
/// # Panics
/// If a safety invariant is violated.
pub fn until<T>(what: &str, mut poll: impl FnMut() -> Result<T, String>) -> Result<T, TestError> {
    let began = Instant::now();
    loop {
        let poll_start = Instant::now();
        let was_in_poll = IN_POLL.replace(true);
        let result = catch_unwind(AssertUnwindSafe(&mut poll));
        IN_POLL.set(was_in_poll);
        panic_on_violation();
        match result.unwrap_or_else(|_| Err(LAST_PANIC.take())) {
            Ok(found) => return Ok(found),
            Err(last) if began.elapsed() > WAIT_TIMEOUT => {
                let (what, logs) = (what.to_owned(), String::new());
                return Err(TestError::Timeout { what, seconds: WAIT_TIMEOUT.as_secs(), last, logs });
            }
            Err(_) => std::thread::sleep(pause(poll_start.elapsed(), began.elapsed())),
        }
    }
}

fn pause(poll: Duration, waited: Duration) -> Duration {
    let patient = (waited / 4).min(PATIENT_PAUSE_MAX);
    (poll * 2).max(patient).clamp(PAUSE_MIN, PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn poll_that_panics_is_retried() {
        capture_poll_panics();
        let mut polls = 0;
        let found = until("the third poll", || {
            polls += 1;
            assert!(polls > 1, "too early");
            if polls > 2 { Ok(polls) } else { Err("early".into()) }
        });
        assert_eq!(found.unwrap(), 3);
    }
}
