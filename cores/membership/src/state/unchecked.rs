//! Signatures that are checked only when their facts are to be forwarded.
//!
//! The owner's own connection proves who has sent its facts, and in a small cluster most are never forwarded. A
//! forwarder still answers for each signature, so no delta is built from one that it has not checked.

use codeco_protocol::gossip::{MapVersion, SealedDelta};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::BootTime;

use super::seal::{IsSigned, SealError, verify_entry};
use super::{StateError, Views};

impl Views {
    /// Applies a delta that came over its owner's connection, and that the caller has checked with
    /// [`verify_last`](super::verify_last).
    ///
    /// # Errors
    /// [`StateError`]; the view is unchanged.
    pub fn apply_from_owner(&mut self, now: BootTime, sealed: SealedDelta) -> Result<(), StateError> {
        let owner = sealed.owner.id;
        let unchecked: Vec<u64> =
            sealed.delta.facts.iter().rev().skip(1).map(|(_, version, _)| *version).collect();
        self.apply_sealed(now, sealed, true)?;
        if let Some(map) = self.views.get_mut(&owner).map(|view| &mut view.map) {
            map.unchecked.extend(unchecked.into_iter().filter(|version| map.seals.contains_key(version)));
        }
        Ok(())
    }

    /// Returns `true` if some facts of `owner` need [`Self::check_next_delta`] before they can be forwarded.
    #[must_use]
    pub fn has_unchecked(&self, owner: MemberId) -> bool {
        self.views.get(&owner).is_some_and(|view| !view.map.unchecked.is_empty())
    }

    /// Checks the signatures of the next delta for a peer that has the map of `owner` up to `at_peer`. Returns the
    /// version to which that delta brings the peer, if there is one.
    ///
    /// # Errors
    /// [`SealError`]. All unchecked signatures of that owner are dropped then, so their facts are never forwarded.
    pub fn check_next_delta(
        &mut self,
        owner: MemberId,
        at_peer: MapVersion,
        domain: &str,
        is_signed: IsSigned<'_>,
    ) -> Result<Option<MapVersion>, SealError> {
        let Some(view) = self.views.get_mut(&owner).filter(|view| at_peer < view.map.latest) else {
            return Ok(None);
        };
        let map = &mut view.map;
        let delta = map.delta(if at_peer.life == map.latest.life { at_peer.version } else { 0 });
        for entry @ (_, version, _) in &delta.facts {
            let Some(seal) = map.seals.get(version).filter(|_| map.unchecked.contains(version)) else {
                continue;
            };
            if let Err(error) = verify_entry(domain, &view.identity, delta.life, entry, seal, is_signed) {
                let unchecked = std::mem::take(&mut map.unchecked);
                map.seals.retain(|version, _| !unchecked.contains(version));
                return Err(error);
            }
            map.unchecked.remove(version);
        }
        Ok(Some(MapVersion { life: delta.life, version: delta.to }))
    }
}
