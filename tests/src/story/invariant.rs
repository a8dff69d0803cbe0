//! Safety invariants of the product. Machine load never excuses a violation.

use std::fmt::Debug;

use parking_lot::Mutex;

/// The first violation seen in this process.
static VIOLATION: Mutex<Option<String>> = Mutex::new(None);

/// Asserts a safety invariant: any item in `found` ends the story and fails it without a rerun.
///
/// # Panics
/// If `found` is not empty.
#[track_caller]
pub fn never<T: Debug>(what: &str, found: impl IntoIterator<Item = T>) {
    let found: Vec<T> = found.into_iter().collect();
    if !found.is_empty() {
        record_violation(format!("{what}: {found:#?}"));
        panic_on_violation();
    }
}

/// Records a violation from a thread that cannot end the story. The story's next poll ends it.
pub(crate) fn record_violation(violation: String) {
    VIOLATION.lock().get_or_insert(violation);
}

/// The violation that this process has recorded, if any.
pub(super) fn violation() -> Option<String> {
    VIOLATION.lock().clone()
}

/// Panics if a violation was recorded.
#[track_caller]
pub(crate) fn panic_on_violation() {
    if let Some(violation) = violation() {
        panic!("BROKEN PROMISE: {violation}");
    }
}
