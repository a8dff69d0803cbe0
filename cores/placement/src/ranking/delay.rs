//! Network delay between two places: measured if possible, otherwise estimated, otherwise unknown. Estimates
//! use *network coordinates*: positions whose distance approximates the round trip.

use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::ids::MemberId;
use codeco_protocol::messages::NodeFacts;
use codeco_protocol::units::Micros;

/// A one-way delay: half a round trip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delay {
    /// The duration.
    pub one_way: Micros,
    /// True if the delay is an estimate and not a measurement.
    pub estimated: bool,
}

impl Delay {
    /// The delay between two replicas on the same node.
    pub const NONE: Self = Self { one_way: Micros(0), estimated: false };

    fn from_round_trip(round_trip: Micros, estimated: bool) -> Self {
        Self { one_way: Micros(round_trip.0 / 2), estimated }
    }

    /// Returns the delay between two nodes, from their facts. A measurement by either node is preferred to an
    /// estimate.
    #[must_use]
    pub fn between_nodes(
        (here, here_facts): (MemberId, Option<&NodeFacts>),
        (there, there_facts): (MemberId, Option<&NodeFacts>),
    ) -> Option<Self> {
        if here == there {
            return Some(Self::NONE);
        }
        let measured_by = |facts: Option<&NodeFacts>, to: MemberId| {
            facts?.round_trips.iter().find(|(member, _)| *member == to).map(|(_, round_trip)| *round_trip)
        };
        let round_trip = measured_by(here_facts, there).or_else(|| measured_by(there_facts, here));
        round_trip.map(|round_trip| Self::from_round_trip(round_trip, false)).or_else(|| {
            Self::estimated(here_facts.and_then(|f| f.coordinate), there_facts.and_then(|f| f.coordinate))
        })
    }

    /// Estimates the delay from the network coordinates of both ends.
    #[must_use]
    pub fn estimated(here: Option<Coordinate>, there: Option<Coordinate>) -> Option<Self> {
        let estimate = here?.estimate(&there?)?;
        Some(Self::from_round_trip(estimate.round_trip, true))
    }

    /// Estimates the delay via a third member that has measured its round trip to both ends. The real path
    /// may be shorter.
    #[must_use]
    pub fn through(here: Option<Micros>, there: Option<Micros>) -> Option<Self> {
        // The mean of both round trips equals the sum of both one-way delays.
        Some(Self { one_way: Micros(here?.0.midpoint(there?.0)), estimated: true })
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{Incarnation, NodeName};
    use codeco_protocol::resources::Resources;

    use super::*;

    const A: MemberId = MemberId(1);
    const B: MemberId = MemberId(2);

    /// Returns a node's facts. All coordinates have the same position, so an estimated round trip is the sum
    /// of both heights, in microseconds.
    fn facts(round_trips: Vec<(MemberId, Micros)>, height: Option<u32>) -> NodeFacts {
        NodeFacts {
            name: NodeName::new("n").unwrap(),
            incarnation: Incarnation(1),
            capacity: Resources::default(),
            free: Resources::default(),
            labels: vec![],
            power: None,
            cordoned: false,
            round_trips,
            draining: false,
            coordinate: height.map(|height| Coordinate { position: [0; 3], height, error_permille: 100 }),
            traits: Default::default(),
            taints: vec![],
        }
    }

    fn between(a: &NodeFacts, b: &NodeFacts) -> Option<Delay> {
        Delay::between_nodes((A, Some(a)), (B, Some(b)))
    }

    #[test]
    fn delay_is_measured_by_either_end_else_estimated_else_unknown() {
        let (measured, plain) = (facts(vec![(B, Micros(9_000))], Some(1_000)), facts(vec![], Some(3_000)));
        let half = Some(Delay { one_way: Micros(4_500), estimated: false });
        assert_eq!(between(&measured, &plain), half);
        assert_eq!(Delay::between_nodes((B, Some(&plain)), (A, Some(&measured))), half, "of either end");
        let near = facts(vec![], Some(1_000));
        assert_eq!(between(&near, &plain), Some(Delay { one_way: Micros(2_000), estimated: true }));
        assert_eq!(between(&near, &facts(vec![], None)), None, "unknown, not near");
        assert_eq!(Delay::between_nodes((A, Some(&near)), (B, None)), None);
        assert_eq!(Delay::between_nodes((A, None), (A, None)), Some(Delay::NONE));
    }

    #[test]
    fn delay_through_a_third_member_is_the_sum_of_both_legs_if_both_are_known() {
        let (near, far) = (Some(Micros(2_000)), Some(Micros(10_000)));
        assert_eq!(Delay::through(near, far), Some(Delay { one_way: Micros(6_000), estimated: true }));
        assert_eq!(Delay::through(near, None), None);
    }
}
