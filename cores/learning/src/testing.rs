//! Helpers for the unit tests.

/// Asserts that two numbers differ by no more than rounding errors.
#[track_caller]
pub(crate) fn assert_close(actual: impl Into<f64>, expected: f64) {
    let actual = actual.into();
    assert!((actual - expected).abs() < 1e-5, "found {actual}, expected {expected}");
}
