//! Network coordinates. A member moves its point a little towards or away from each member it has measured,
//! until distances match round trips (Dabek, Cox, Kaashoek, Morris, «Vivaldi: a decentralized network
//! coordinate system», SIGCOMM 2004, with the height of §5.4). It also moves slowly towards the origin, so
//! that the fleet as a whole does not drift (Ledlie, Gardner, Seltzer, «Network coordinates in the wild»,
//! NSDI 2007).
//!
//! The published coordinate is the mean of recent positions, because a point oscillates forever if no
//! position fits exactly.
//!
//! A member that lies about its point can affect only the members that measure it. A point that fits much
//! worse than most is ignored ([`Vivaldi::fitting`]). The size of a step is bounded (`FORCE_MAX_US`), and so
//! is the confidence that a peer can claim (`ERROR_TRUSTED`). Each peer is sampled once per round of
//! measurements, which the measuring member times. Misleading a member therefore takes half of its
//! neighbours.
//!
//! Coordinates go only to direct peers, so their cost does not grow with the fleet. Leaders and hubs are
//! connected to all members that they decide about.

use codeco_protocol::coordinate::{Coordinate, DIMENSIONS, ERROR_MAX_PERMILLE, EXTENT_MAX_US, RESOLUTION};
use codeco_protocol::units::Micros;

/// Size of a step, as a share of the misfit: the difference between distance and round trip (c_c of the
/// paper).
const STEP: f64 = 0.25;
/// Adaptation rate of the error estimate (c_e of the paper).
const ERROR_STEP: f64 = 0.25;
/// Initial error, before any measurement.
const ERROR_FIRST: f64 = 1.5;
/// Lower bound on the error that a peer may claim.
const ERROR_TRUSTED: f64 = 0.05;
/// Minimum height. The height is the latency of a member's access link, and adds to its distance from every
/// other point.
const HEIGHT_MIN_US: f64 = 10.0;
/// Largest misfit that counts in one step.
const FORCE_MAX_US: f64 = 100_000.0;
/// Distance from the origin at which the pull back is one microsecond a step.
const GRAVITY_US: f64 = 1_500_000.0;
/// Shorter round trips are rounded up to this value, because below it there is only noise.
const ROUND_TRIP_MIN_US: f64 = 20.0;

/// Maximum number of rounds that the mean covers. At the start it covers only the later half of the rounds so
/// far, because positions from before the first measurements are meaningless.
const MEAN_ROUNDS: f64 = 32.0;
/// Minimum number of peers needed to detect outliers.
const OUTLIER_PEERS_MIN: usize = 4;
/// A peer is an outlier if its misfit exceeds this multiple of the median, plus `FIT_SLACK_US`.
const FIT_FACTOR: f64 = 8.0;
/// Additional misfit that is tolerated before a peer is an outlier.
const FIT_SLACK_US: f64 = 5_000.0;

/// The evolving network coordinate of a member.
#[derive(Debug, Clone, PartialEq)]
pub struct Vivaldi {
    position: [f64; DIMENSIONS],
    height: f64,
    error: f64,
    mean: Mean,
    rng: fastrand::Rng,
}

/// Moving average of the position: each axis, the height and the error.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Mean {
    values: [f64; DIMENSIONS + 2],
    rounds: f64,
}

impl Mean {
    fn record(&mut self, values: [f64; DIMENSIONS + 2]) {
        self.rounds = (self.rounds + 1.0).min(2.0 * MEAN_ROUNDS);
        let window = (self.rounds / 2.0).max(1.0);
        for (mean, value) in self.values.iter_mut().zip(values) {
            *mean += (value - *mean) / window;
        }
    }
}

impl Vivaldi {
    /// Starts at the origin with the maximum error. The seed chooses the direction when two points coincide.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            position: [0.0; DIMENSIONS],
            height: HEIGHT_MIN_US,
            error: ERROR_FIRST,
            mean: Mean { values: [0.0, 0.0, 0.0, HEIGHT_MIN_US, ERROR_FIRST], rounds: 0.0 },
            rng: fastrand::Rng::with_seed(seed),
        }
    }

    /// Returns the coordinate to publish. It is always within the bounds of [`Coordinate::checked`].
    #[must_use]
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub fn coordinate(&self) -> Coordinate {
        let extent = f64::from(EXTENT_MAX_US);
        let [x, y, z, height, error] = self.mean.values;
        Coordinate {
            position: [x, y, z].map(|axis| axis.round().clamp(-extent, extent) as i32),
            height: height.round().clamp(0.0, extent) as u32,
            error_permille: (error * 1_000.0).round().clamp(0.0, f64::from(ERROR_MAX_PERMILLE)) as u16,
        }
    }

    /// Returns, for each peer's point and measured round trip, `true` if it fits about as well as most do.
    /// With only a few peers, all fit.
    #[must_use]
    pub fn fitting(&self, measurements: &[(Coordinate, Micros)]) -> Vec<bool> {
        let misfits: Vec<f64> = measurements
            .iter()
            .map(|(other, round_trip)| (self.distance(*other) - round_trip.as_f64()).abs())
            .collect();
        let mut sorted = misfits.clone();
        sorted.sort_by(f64::total_cmp);
        let misfit_max = match sorted.get(sorted.len().saturating_sub(1) / 2) {
            Some(median) if measurements.len() >= OUTLIER_PEERS_MIN => FIT_FACTOR * median + FIT_SLACK_US,
            _ => f64::INFINITY,
        };
        misfits.iter().map(|misfit| *misfit <= misfit_max).collect()
    }

    fn distance(&self, other: Coordinate) -> f64 {
        let mut offset = [0.0; DIMENSIONS];
        for ((offset, own), theirs) in offset.iter_mut().zip(self.position).zip(other.position) {
            *offset = own - f64::from(theirs);
        }
        norm(&offset) + self.height + f64::from(other.height)
    }

    /// Ends a round of measurements and updates the mean.
    pub fn settle(&mut self) {
        let [x, y, z] = self.position;
        self.mean.record([x, y, z, self.height, self.error]);
    }

    /// Applies one measured round trip to a member whose published point is `other`. Returns `false`, without
    /// moving, if the point or the round trip is invalid.
    pub fn observe(&mut self, other: Coordinate, round_trip: Micros) -> bool {
        let Some(other) = other.checked() else { return false };
        if round_trip.0 == 0 || round_trip.0 > u64::from(EXTENT_MAX_US) {
            return false;
        }
        let measured = round_trip.as_f64().max(ROUND_TRIP_MIN_US);
        let their_error = (f64::from(other.error_permille) / 1_000.0).max(ERROR_TRUSTED);
        let their_height = f64::from(other.height).max(HEIGHT_MIN_US);
        let mut offset = [0.0; DIMENSIONS];
        for ((offset, own), theirs) in offset.iter_mut().zip(self.position).zip(other.position) {
            *offset = own - f64::from(theirs);
        }
        let mut offset_length = norm(&offset);
        let distance = offset_length + self.height + their_height;
        if offset_length < 1.0 {
            // The points coincide, so pick a random direction.
            for axis in &mut offset {
                *axis = self.rng.f64() - 0.5;
            }
            offset_length = norm(&offset).max(f64::MIN_POSITIVE);
        }
        // The point moves further the less certain it is, relative to the peer.
        let weight = self.error / (self.error + their_error);
        // The other point may be stale by up to `RESOLUTION`, so the misfit is taken relative to at least
        // that. Otherwise staleness alone would keep a member with short round trips unusable forever.
        let relative_misfit = (distance - measured).abs() / measured.max(RESOLUTION.as_f64());
        let share = ERROR_STEP * weight;
        self.error = (relative_misfit * share + self.error * (1.0 - share)).clamp(0.001, ERROR_FIRST);
        let force = STEP * weight * (measured - distance).clamp(-FORCE_MAX_US, FORCE_MAX_US);
        for (axis, offset) in self.position.iter_mut().zip(offset) {
            *axis += force * offset / offset_length;
        }
        self.height = (self.height + force * (self.height + their_height) / distance).max(HEIGHT_MIN_US);
        self.apply_gravity();
        true
    }

    /// Moves the point slightly towards the origin, and clamps it to the bounds.
    fn apply_gravity(&mut self) {
        let radius = norm(&self.position);
        let pull = (radius / GRAVITY_US).powi(2).min(radius);
        let extent = f64::from(EXTENT_MAX_US);
        for axis in &mut self.position {
            if radius > 0.0 {
                *axis -= pull * *axis / radius;
            }
            *axis = axis.clamp(-extent, extent);
        }
        self.height = self.height.min(extent);
    }
}

fn norm(vector: &[f64; DIMENSIONS]) -> f64 {
    vector.iter().map(|axis| axis * axis).sum::<f64>().sqrt()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Members in a plane of 80 × 80 ms with access links of 1 to 10 ms, each of which measures eight others.
    struct World {
        // Each member's true x, y and height, in µs.
        places: Vec<(f64, f64, f64)>,
        points: Vec<Vivaldi>,
        neighbours: Vec<Vec<usize>>,
    }

    impl World {
        fn new(members: usize, seed: u64) -> Self {
            let mut rng = fastrand::Rng::with_seed(seed);
            let places = (0..members)
                .map(|_| (rng.f64() * 80_000.0, rng.f64() * 80_000.0, 500.0 + rng.f64() * 4_500.0))
                .collect();
            let points = (0..members).map(|index| Vivaldi::new(seed ^ index as u64)).collect();
            let neighbours = (0..members)
                .map(|index| {
                    let others =
                        std::iter::repeat_with(|| rng.usize(..members)).filter(|other| *other != index);
                    others.take(8).collect()
                })
                .collect();
            Self { places, points, neighbours }
        }

        fn true_round_trip(&self, a: usize, b: usize) -> f64 {
            let (a, b) = (self.places[a], self.places[b]);
            ((a.0 - b.0).powi(2) + (a.1 - b.1).powi(2)).sqrt() + a.2 + b.2
        }

        /// Lets each member measure its neighbours once. `published` gives the point that a member claims.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        fn round(&mut self, published: &dyn Fn(usize, &Vivaldi) -> Coordinate) {
            for index in 0..self.points.len() {
                let samples: Vec<(Coordinate, Micros)> = self.neighbours[index]
                    .iter()
                    .map(|other| {
                        let round_trip = Micros(self.true_round_trip(index, *other).round() as u64);
                        (published(*other, &self.points[*other]), round_trip)
                    })
                    .collect();
                let fitting = self.points[index].fitting(&samples);
                for ((point, round_trip), _) in samples.into_iter().zip(fitting).filter(|(_, fits)| *fits) {
                    self.points[index].observe(point, round_trip);
                }
                self.points[index].settle();
            }
        }

        /// Relative errors of all pairs among `members` that were never measured, sorted.
        fn errors(&self, members: std::ops::Range<usize>) -> Vec<f64> {
            let mut errors = Vec::new();
            for a in members.clone() {
                for b in members.clone().filter(|b| a < *b) {
                    if self.neighbours[a].contains(&b) || self.neighbours[b].contains(&a) {
                        continue;
                    }
                    let estimate = self.points[a].coordinate().estimate(&self.points[b].coordinate());
                    let estimate = estimate.map_or(0.0, |estimate| estimate.round_trip.as_f64());
                    errors.push((estimate - self.true_round_trip(a, b)).abs() / self.true_round_trip(a, b));
                }
            }
            errors.sort_by(f64::total_cmp);
            errors
        }
    }

    #[test]
    fn points_estimate_unmeasured_pairs() {
        for seed in 0..5 {
            let mut world = World::new(40, seed);
            for _ in 0..300 {
                world.round(&|_, point| point.coordinate());
            }
            let errors = world.errors(0..40);
            let (median, worst_tenth) = (errors[errors.len() / 2], errors[errors.len() * 9 / 10]);
            assert!(median < 0.10 && worst_tenth < 0.35, "seed {seed}: median {median}, p90 {worst_tenth}");
        }
    }

    #[test]
    fn points_stay_accurate_when_some_members_lie() {
        for seed in 0..5 {
            let mut world = World::new(40, seed);
            // Four of forty members claim a distant position with high confidence.
            let far = |other: usize, point: &Vivaldi| {
                if other < 36 {
                    return point.coordinate();
                }
                Coordinate { position: [9_000_000, -9_000_000, 0], height: 0, error_permille: 1 }
            };
            for _ in 0..300 {
                world.round(&far);
            }
            let errors = world.errors(0..36);
            let median = errors[errors.len() / 2];
            assert!(median < 0.25, "seed {seed}: median {median}");
        }
    }

    #[test]
    fn step_towards_a_far_claim_is_bounded() {
        let mut point = Vivaldi::new(1);
        let far = Coordinate { position: [9_999_999, 0, 0], height: 0, error_permille: 0 };
        assert!(point.observe(far, Micros(1_000)));
        assert!(norm(&point.position) <= STEP * FORCE_MAX_US + 1.0, "{point:?}");
        assert!(!point.observe(far, Micros(0)), "a failed probe is no round trip of nothing");
        let invalid = Coordinate { height: u32::MAX, ..far };
        let before = point.clone();
        assert!(!point.observe(invalid, Micros(1_000)));
        assert_eq!(point, before);
    }

    proptest! {
        #[test]
        fn point_stays_in_bounds_for_any_input(
            inputs in proptest::collection::vec(any::<([i32; DIMENSIONS], u32, u16, u64)>(), 0..200),
        ) {
            let mut point = Vivaldi::new(3);
            for (position, height, error_permille, round_trip) in inputs {
                point.observe(Coordinate { position, height, error_permille }, Micros(round_trip));
                point.settle();
                let published = point.coordinate();
                prop_assert!(published.checked().is_some());
                prop_assert!(point.position.iter().all(|axis| axis.is_finite()) && point.error.is_finite());
            }
        }
    }
}
