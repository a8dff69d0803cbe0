//! Increase of a cumulative energy counter across resets and wrap-arounds.

use codeco_protocol::units::{MicroJoules, Micros, MilliWatts};

/// A sum of registers jumps by a register's range, which is 65.5 kJ or more. Smaller steps are always energy.
const JUMP_MIN: MicroJoules = MicroJoules(60_000_000_000);
/// One zone that draws this many times the node's last power has jumped.
const JUMP_POWER_FACTOR: u64 = 2;
/// The most that one zone may draw while the node's power is unknown: eight sockets of 500 W.
const ZONE_POWER_MAX: MilliWatts = MilliWatts(4_000_000);

/// The kind of a counter: determines its initial value and the meaning of a decrease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CounterKind {
    /// Starts at zero each time its source starts.
    FromZero,
    /// A hardware register: starts at any value, outlives the process that reads it, and wraps to zero after
    /// its maximum (given here if known).
    Register(Option<MicroJoules>),
    /// Kepler's sum over the registers of several sockets. It wraps at the sum of their ranges, but starts anew
    /// from their raw values, so a restart may move it by a range in either direction (`AggregatedZone` in Kepler's
    /// `internal/device/energy_zone.go`).
    SumOfRegisters,
}

/// Returns the energy used between two readings of a counter, or `None` if it decreased and the amount is
/// unknown.
pub(super) fn increase(kind: CounterKind, last: MicroJoules, now: MicroJoules) -> Option<MicroJoules> {
    match (now.checked_sub(last), kind) {
        (Some(grown), _) => Some(grown),
        // The source restarted. Energy counted between the last reading and the restart is lost.
        (None, CounterKind::FromZero) => Some(now),
        // The register wrapped: count up to its maximum, then from zero.
        (None, CounterKind::Register(largest)) => Some(largest?.checked_sub(last)?.saturating_add(now)),
        (None, CounterKind::SumOfRegisters) => None,
    }
}

/// Returns `true` if a counter has grown by more than the node can have used in `span`.
pub(super) fn is_jump(
    kind: CounterKind,
    grown: MicroJoules,
    span: Micros,
    last_power: Option<MilliWatts>,
) -> bool {
    let power_max =
        last_power.map_or(ZONE_POWER_MAX, |power| MilliWatts(power.0.saturating_mul(JUMP_POWER_FACTOR)));
    kind == CounterKind::SumOfRegisters && grown >= JUMP_MIN && grown > power_max.during(span)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_decrease_means_a_restart_or_a_wrap_around() {
        // The arguments are the kind, the last reading and the current one.
        let grown =
            |kind, last, now| increase(kind, MicroJoules(last), MicroJoules(now)).map(|energy| energy.0);
        assert_eq!(grown(CounterKind::FromZero, 100, 130), Some(30));
        assert_eq!(grown(CounterKind::FromZero, 100, 30), Some(30));
        let register = CounterKind::Register(Some(MicroJoules(1_000)));
        assert_eq!(grown(register, 990, 30), Some(40));
        assert_eq!(grown(CounterKind::Register(None), 990, 30), None, "unknown, not 30");
        // The last reading is above the register's maximum.
        assert_eq!(grown(register, 2_000, 30), None, "it cannot have been there");
    }
}
