//! Polling for conditions that have no event to wait on.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use crate::Trouble;
use crate::story::check;

/// Timeout of every wait, sized for a busy machine. It is not an assertion on timing; it only ends a story
/// that would hang.
pub const PATIENCE: Duration = Duration::from_secs(180);
/// Bounds of the pause after a poll. The pause is twice as long as the poll took; otherwise a poll that
/// starts kubectl would take the CPU from the fleet.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

thread_local! {
    static LOOKS: Cell<bool> = const { Cell::new(false) };
    static SAID: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Installs a panic hook that saves panics inside a poll for the timeout message, instead of printing them.
pub(crate) fn keep_panics_of_looks() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if LOOKS.get() {
            SAID.set(panic.to_string());
        } else {
            usual(panic);
        }
    }));
}

/// Polls until the closure returns `Ok`. An error or a panic only causes a retry. Use [`never`](crate::never)
/// for safety invariants; a violation ends the story at the next poll at the latest.
///
/// # Errors
/// [`Trouble::InVain`] with the last error.
///
/// # Panics
/// If a safety invariant is violated.
pub fn until<T>(what: &str, mut look: impl FnMut() -> Result<T, String>) -> Result<T, Trouble> {
    let began = Instant::now();
    loop {
        let asked = Instant::now();
        let outer = LOOKS.replace(true);
        let looked = catch_unwind(AssertUnwindSafe(&mut look));
        LOOKS.set(outer);
        check();
        match looked.unwrap_or_else(|_| Err(SAID.take())) {
            Ok(found) => return Ok(found),
            Err(last) if began.elapsed() > PATIENCE => {
                let (what, logs) = (what.to_owned(), String::new());
                return Err(Trouble::InVain { what, seconds: PATIENCE.as_secs(), last, logs });
            }
            Err(_) => std::thread::sleep((asked.elapsed() * 2).clamp(PAUSE_MIN, PAUSE_MAX)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn look_that_panics_is_taken_again() {
        keep_panics_of_looks();
        let mut looks = 0;
        let found = until("the third look", || {
            looks += 1;
            assert!(looks > 1, "too early");
            if looks > 2 { Ok(looks) } else { Err("early".into()) }
        });
        assert_eq!(found.unwrap(), 3);
    }
}
