//! Network coordinates: the distance between two members' points estimates their round-trip time.
//!
//! Three dimensions and a height, as in Vivaldi (Dabek et al., SIGCOMM 2004, §5.4): the Euclidean distance
//! models the wide-area network, the heights model the access links. Members compute their coordinates in
//! `codeco_membership::network`. All wire values are bounded integers, so a coordinate cannot be infinite.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use bincode::{Decode, Encode};

use crate::units::Micros;

/// Number of Euclidean dimensions.
pub const DIMENSIONS: usize = 3;
/// Maximum magnitude of each axis and of the height: ten seconds.
pub const EXTENT_MAX_US: u32 = 10_000_000;
/// Maximum relative error, in thousandths of the distance.
pub const ERROR_MAX_PERMILLE: u16 = 2_000;
/// Coordinates with a larger error are not used for estimates.
pub const ERROR_USABLE_PERMILLE: u16 = 1_000;
/// Resolution of coordinates: a member does not publish a smaller move.
pub const RESOLUTION: Micros = Micros(1_000);

/// A member's self-reported network coordinate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Coordinate {
    /// Position, in microseconds along each axis.
    pub position: [i32; DIMENSIONS],
    /// Height in microseconds: the latency common to every path to this member.
    pub height: u32,
    /// Error of estimates from this point, in thousandths of the round trip. For a round trip below
    /// [`RESOLUTION`], it is in thousandths of that resolution.
    pub error_permille: u16,
}

/// An estimated round-trip time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Estimate {
    /// Round trip.
    pub round_trip: Micros,
    /// Relative error, in thousandths.
    pub error_permille: u16,
}

impl Coordinate {
    /// Returns the coordinate, or `None` if it is out of bounds.
    #[must_use]
    pub fn checked(self) -> Option<Self> {
        let is_in_bounds = self.position.iter().all(|axis| axis.unsigned_abs() <= EXTENT_MAX_US)
            && self.height <= EXTENT_MAX_US
            && self.error_permille <= ERROR_MAX_PERMILLE;
        is_in_bounds.then_some(self)
    }

    /// Estimates the round-trip time to `other`. Returns `None` if either coordinate is out of bounds or its
    /// error is too large.
    #[must_use]
    pub fn estimate(&self, other: &Self) -> Option<Estimate> {
        let (here, there) = (self.checked()?, other.checked()?);
        let error_permille = here.error_permille.max(there.error_permille);
        if error_permille > ERROR_USABLE_PERMILLE {
            return None;
        }
        let euclidean = here
            .position
            .iter()
            .zip(there.position)
            .map(|(a, b)| (f64::from(*a) - f64::from(b)).powi(2))
            .sum::<f64>()
            .sqrt();
        let distance = euclidean + f64::from(here.height) + f64::from(there.height);
        // The extents bound the distance to less than a minute, so the cast is safe.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let round_trip = Micros(distance.round() as u64);
        // Below the resolution the absolute error is constant, so the relative error grows.
        let scaled_error = u64::from(error_permille) * round_trip.max(RESOLUTION).0 / round_trip.0.max(1);
        Some(Estimate { round_trip, error_permille: u16::try_from(scaled_error).unwrap_or(u16::MAX) })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HERE: Coordinate = Coordinate { position: [0, 0, 0], height: 100, error_permille: 50 };

    #[test]
    fn estimate_is_the_distance_plus_both_heights() {
        let there = Coordinate { position: [3_000, 4_000, 0], height: 900, error_permille: 200 };
        let estimate = HERE.estimate(&there).unwrap();
        assert_eq!(estimate, Estimate { round_trip: Micros(6_000), error_permille: 200 });
        assert_eq!(there.estimate(&HERE), Some(estimate), "it is the same both ways");
    }

    #[test]
    fn relative_error_grows_below_the_resolution() {
        // The round trip of 200 µs is a fifth of the resolution, so the error of 50 ‰ counts five times.
        assert_eq!(HERE.estimate(&HERE), Some(Estimate { round_trip: Micros(200), error_permille: 250 }));
        let origin = Coordinate { height: 0, ..HERE };
        assert_eq!(
            origin.estimate(&origin),
            Some(Estimate { round_trip: Micros(0), error_permille: 50_000 })
        );
    }

    #[test]
    fn estimate_needs_accurate_points_within_bounds() {
        let unsure = Coordinate { error_permille: ERROR_USABLE_PERMILLE + 1, ..HERE };
        let away = Coordinate { position: [i32::MIN, 0, 0], ..HERE };
        let high = Coordinate { height: EXTENT_MAX_US + 1, ..HERE };
        let invalid_error = Coordinate { error_permille: u16::MAX, ..HERE };
        for other in [unsure, away, high, invalid_error] {
            assert_eq!(HERE.estimate(&other), None, "{other:?}");
        }
        assert!(away.checked().is_none() && unsure.checked().is_some());
    }

    proptest! {
        #[test]
        fn estimate_is_bounded_or_unknown_for_any_points(
            a in any::<([i32; DIMENSIONS], u32, u16)>(), b in any::<([i32; DIMENSIONS], u32, u16)>(),
        ) {
            let point = |(position, height, error_permille)| Coordinate { position, height, error_permille };
            if let Some(estimate) = point(a).estimate(&point(b)) {
                // Two points are at most 2√3 extents apart, and each height adds up to one.
                prop_assert!(estimate.round_trip.0 <= 6 * u64::from(EXTENT_MAX_US));
            }
        }
    }
}
