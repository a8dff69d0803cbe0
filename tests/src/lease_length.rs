//! Scales lease lengths with the machine's speed, so that busy machines and debug builds get more time.

use std::time::Duration;

/// Startup time of a hub on an idle machine, even in a debug build.
const REFERENCE: Duration = Duration::from_millis(300);
/// Maximum scale factor; leases get no longer on an even slower machine.
const SLOWEST: f64 = 6.0;

/// Length of node leases in a story.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lease {
    /// Long enough that a slow node is not declared lost.
    Long,
    /// Short enough to expire during the story.
    Short,
}

impl Lease {
    /// Returns the lease length on a machine where a hub took `hub_ready` to start.
    #[must_use]
    pub fn scaled(self, hub_ready: Duration) -> Duration {
        let slowdown = (hub_ready.as_secs_f64() / REFERENCE.as_secs_f64()).clamp(1.0, SLOWEST);
        let base_length = match self {
            Self::Long => Duration::from_secs(12),
            Self::Short => Duration::from_secs(5),
        };
        base_length.mul_f64(slowdown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_scales_with_slowdown_within_bounds() {
        assert_eq!(Lease::Short.scaled(Duration::from_millis(5)), Duration::from_secs(5));
        assert_eq!(Lease::Short.scaled(REFERENCE * 3), Duration::from_secs(15));
        assert_eq!(Lease::Long.scaled(Duration::from_secs(60)), Duration::from_secs(72));
    }
}
