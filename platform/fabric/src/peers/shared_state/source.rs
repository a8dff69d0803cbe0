//! The shared state as the source from which gossip senders build their messages.

use std::collections::BTreeSet;

use codeco_membership::View;
use codeco_membership::spread::maps::{self, PeerVersions};
use codeco_membership::spread::sender::GossipSource;
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::gossip::{Hint, MapVersion, SealedDelta};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::BootTime;

use super::SharedState;

impl GossipSource for &SharedState {
    fn flushed_version(&self) -> u64 {
        *self.flushed_version.borrow()
    }

    fn cluster_view_changes(&self) -> u64 {
        *self.cluster_view_changes.borrow()
    }

    fn address_changes(&self) -> u64 {
        *self.address_changes.borrow()
    }

    fn point(&self) -> Option<Coordinate> {
        *self.own_point.borrow()
    }

    fn sealed(&mut self, from: u64) -> Option<SealedDelta> {
        let credentials = self.transport.credentials();
        let chain: Vec<Vec<u8>> = credentials.chain().iter().map(|der| der.to_vec()).collect();
        self.state().sealed(from, &chain)
    }

    fn map_versions(&self) -> Vec<(MemberId, MapVersion)> {
        let own = (self.own.id, self.state().map_version());
        self.with_views(|views| maps::versions(own, self.own.cluster(), views))
    }

    fn newer_than_peer(
        &self,
        since: u64,
        peer: MemberId,
        known: &PeerVersions,
    ) -> Vec<(MemberId, MapVersion)> {
        self.map_change_log.lock().newer_than_peer(since, peer, known)
    }

    fn requested_deltas(&self, wants: &BTreeSet<MemberId>, known: &PeerVersions) -> Vec<SealedDelta> {
        // More facts may have come since the request was checked.
        for owner in wants {
            self.check_next_delta(*owner, known.of(*owner));
        }
        self.with_views(|views| maps::requested_deltas(self.own.cluster(), views, wants, known))
    }

    fn map_version(&self, owner: MemberId) -> Option<MapVersion> {
        SharedState::map_version(self, owner)
    }

    fn is_news(&self, owner: MemberId, version: MapVersion) -> bool {
        SharedState::is_news(self, owner, version)
    }

    fn may_ask(&mut self, now: BootTime, owner: MemberId, peer: MemberId) -> bool {
        // The lead's facts make a node ready, so they never wait.
        let is_needed_soon = self.with_views(|views| {
            views.get(peer).and_then(View::member).is_some_and(|fact| fact.lead == Some(owner))
        });
        let mut requests = self.map_requests.lock();
        requests.may_request(now, owner, peer)
            && (is_needed_soon || self.crowd().try_fetch(now))
            && requests.try_request(now, owner, peer)
    }

    fn next_round(&self, now: BootTime) -> Option<BootTime> {
        self.crowd().next_round(now)
    }

    fn hints_for(&self, peer: &Identity, since: u64, sites: usize) -> Vec<Hint> {
        SharedState::hints_for(self, peer, since, sites)
    }

    fn sites_wanted(&self) -> usize {
        SharedState::sites_wanted(self)
    }
}
