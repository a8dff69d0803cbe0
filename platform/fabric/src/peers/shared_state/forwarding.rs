//! Checks the signatures of facts that came from their owners, before a peer gets them.

use codeco_protocol::gossip::MapVersion;
use codeco_protocol::ids::MemberId;
use codeco_transport::RefusalReason;
use codeco_transport::identity::is_signed_by;

use super::SharedState;

impl SharedState {
    /// Checks all that a peer with these versions lacks. A new member lacks everything, so probes get a turn after
    /// each delta.
    pub(in crate::peers) async fn check_wanted_maps(&self, versions: &[(MemberId, MapVersion)]) {
        for &(owner, mut at_peer) in versions {
            while let Some(reached) =
                self.check_next_delta(owner, at_peer).filter(|reached| *reached > at_peer)
            {
                at_peer = reached;
                tokio::task::yield_now().await;
            }
        }
    }

    /// Checks the next delta for a peer. Returns the version that it reaches, unless nothing was left to check.
    pub(super) fn check_next_delta(&self, owner: MemberId, at_peer: MapVersion) -> Option<MapVersion> {
        if !self.with_views(|views| views.has_unchecked(owner)) {
            return None;
        }
        let key = self.keys.lock().get(&owner).cloned()?;
        let is_signed = |text: &[u8], signature: &[u8]| is_signed_by(&key, text, signature);
        let trust = self.transport.trust();
        let domain = trust.domain();
        let checked = self.views.write().check_next_delta(owner, at_peer, domain.as_str(), &is_signed);
        checked.unwrap_or_else(|error| {
            match self.link(owner) {
                Some(connection) => connection.refuse(RefusalReason::Forged, &format!("gossip: {error}")),
                None => tracing::warn!(%error, "facts with a wrong signature are not forwarded"),
            }
            None
        })
    }
}
