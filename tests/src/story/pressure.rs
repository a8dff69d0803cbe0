//! CPU pressure: the time that processes waited for a CPU, as the kernel counts it
//! (Documentation/accounting/psi.rst).

use std::fs;
use std::time::Instant;

/// A reading of the kernel's CPU pressure counter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pressure {
    at: Instant,
    waited_us: Option<u64>,
}

impl Pressure {
    pub(super) fn now() -> Self {
        let text = fs::read_to_string("/proc/pressure/cpu").unwrap_or_default();
        Self { at: Instant::now(), waited_us: parse_total(&text) }
    }

    /// Share of the time since this reading in which some process waited; `None` if the kernel does not count
    /// it.
    pub(super) fn since(self) -> Option<f64> {
        let waited = Self::now().waited_us?.checked_sub(self.waited_us?)?;
        let micros = self.at.elapsed().as_micros().max(1);
        #[allow(clippy::cast_precision_loss)]
        Some((waited as f64 / micros as f64).min(1.0))
    }
}

/// Microseconds in which some process waited.
fn parse_total(text: &str) -> Option<u64> {
    let some = text.lines().find(|line| line.starts_with("some "))?;
    some.split_whitespace().find_map(|field| field.strip_prefix("total="))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pressure_total_comes_from_the_some_line() {
        let text = "some avg10=68.47 avg60=23.62 avg300=6.04 total=20628837\nfull avg10=0.00 total=7\n";
        assert_eq!(parse_total(text), Some(20_628_837));
        assert_eq!(parse_total("full avg10=0.00 total=7\n"), None);
        assert_eq!(parse_total(""), None);
    }
}
