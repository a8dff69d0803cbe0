//! The connections of this member, as the home's view of the fleet needs them.

use codeco_membership::Liveness;
use codeco_placement::clusters::PeerConnectivity;
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::Micros;

use super::SharedState;

impl PeerConnectivity for SharedState {
    fn has_session(&self, other: &Identity) -> bool {
        // The connection of a revoked member stays open for up to a second. A revoked lead must not count as
        // reachable meanwhile: right after `cluster lost`, the home would record again that the cluster has
        // an electorate.
        self.sessions.is_up(other) && !self.transport.trust().is_member_revoked(other.id)
    }

    fn liveness(&self, other: MemberId) -> Option<Liveness> {
        SharedState::liveness(self, other)
    }

    fn round_trip(&self, other: MemberId) -> Option<Micros> {
        self.link(other).map(|link| link.rtt().into())
    }

    fn coordinate(&self, other: MemberId) -> Option<Coordinate> {
        SharedState::point(self, other)
    }
}
