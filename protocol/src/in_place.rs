//! In-place updates: the parts of a [`WorkloadSpec`] that change without replacing a replica or rerunning a job.
//!
//! These are the objects with [`Need::Listed`], and the extensions in [`IN_PLACE_EXTENSIONS`]. The home gives each
//! change of them an [`InPlaceVersion`]. Leaders and nodes keep the highest version that they have seen, so an update
//! is safe to repeat and to reorder.

use std::collections::BTreeMap;

use crate::extension::{Content, Extension, numbers};
use crate::ids::ReplicaId;
use crate::objects::{Carried, CarriedEntry, Digest, Need};
use crate::token::Token;
use crate::workload::WorkloadSpec;

/// The extensions of a specification that are updated in place. Placement must not depend on them.
pub const IN_PLACE_EXTENSIONS: &[u16] = &[numbers::SERVICE_CATALOG];
/// Decoding limit for a replica's id and token, in bytes.
const COPY_LEN_MAX: usize = 1_024;

/// Orders the in-place updates of one application. All its services have the same version, and none before the first
/// update.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct InPlaceVersion {
    /// The epoch number of the home that made the change. It is compared first, because a home that has adopted the
    /// application from an old backup may reuse a generation.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The application's generation that made the change.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
}

impl Content for InPlaceVersion {
    const NUMBER: u16 = numbers::IN_PLACE_VERSION;
}

/// The parts of one specification that are updated in place, with their version.
#[derive(Clone, PartialEq, prost::Message)]
pub struct InPlaceParts {
    /// `None` if the application has had no in-place update.
    #[prost(message, optional, tag = "1")]
    pub version: Option<InPlaceVersion>,
    #[prost(message, repeated, tag = "2")]
    listed: Vec<CarriedEntry>,
    #[prost(btree_map = "uint32, bytes", tag = "3")]
    extensions: BTreeMap<u32, Vec<u8>>,
}

impl Content for InPlaceParts {
    const NUMBER: u16 = numbers::IN_PLACE_PARTS;
}

/// Identifies [`InPlaceParts`]. In `Accepted` it names the parts that the leader has. In an `Offer` it stands for them,
/// and the specification has none; a home sends that only to a leader that has just reported the same digest.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct InPlaceDigest {
    #[prost(bytes = "vec", tag = "1")]
    sha256: Vec<u8>,
}

impl Content for InPlaceDigest {
    const NUMBER: u16 = numbers::IN_PLACE_DIGEST;
}

impl InPlaceParts {
    /// Returns the digest of the content and the version, or `None` if there is no content.
    #[must_use]
    pub fn digest(&self) -> Option<InPlaceDigest> {
        if self.has_content_of(&Self::default()) {
            return None;
        }
        Some(InPlaceDigest { sha256: Digest::of(&prost::Message::encode_to_vec(self)).as_bytes().to_vec() })
    }

    /// Returns `true` if the two differ at most in their versions.
    #[must_use]
    pub fn has_content_of(&self, other: &Self) -> bool {
        self.listed == other.listed && self.extensions == other.extensions
    }
}

impl WorkloadSpec {
    /// Returns the version of the last in-place update, if there was one.
    #[must_use]
    pub fn in_place_version(&self) -> Option<InPlaceVersion> {
        self.extensions.get().ok().flatten()
    }

    /// Replaces the version of the in-place parts.
    pub fn set_in_place_version(&mut self, version: Option<InPlaceVersion>) {
        self.extensions.remove(numbers::IN_PLACE_VERSION);
        if let Some(version) = version {
            // A specification has far fewer extensions than the list can hold.
            let _ = self.extensions.set(&version);
        }
    }

    /// Returns the objects that are propagated with this service for the given reason.
    pub fn carried_for(&self, need: Need) -> impl Iterator<Item = Carried> + use<> {
        self.carried().into_iter().filter(move |carried| carried.need == need)
    }

    /// Returns the parts that are updated in place.
    #[must_use]
    pub fn in_place_parts(&self) -> InPlaceParts {
        let extensions = self.extensions.iter().filter(|it| IN_PLACE_EXTENSIONS.contains(&it.number));
        InPlaceParts {
            version: self.in_place_version(),
            listed: self.carried_for(Need::Listed).map(|carried| CarriedEntry::of(&carried)).collect(),
            extensions: extensions.map(|it| (it.number.into(), it.bytes.to_vec())).collect(),
        }
    }

    /// Replaces the parts that are updated in place. Nothing else changes, whatever a sender has put into `parts`.
    pub fn set_in_place_parts(&mut self, parts: InPlaceParts) {
        let InPlaceParts { version, listed, mut extensions } = parts;
        self.set_in_place_version(version);
        let listed = listed.into_iter().filter_map(CarriedEntry::read).filter(|it| it.need == Need::Listed);
        let carried: Vec<Carried> = self.carried_for(Need::NamedByPod).chain(listed).collect();
        // A specification has far fewer extensions than the list can hold.
        let _ = self.set_carried(&carried);
        for &number in IN_PLACE_EXTENSIONS {
            self.extensions.remove(number);
            if let Some(bytes) = extensions.remove(&number.into()) {
                let _ = self.extensions.insert(Extension { number, bytes: bytes.into() });
            }
        }
    }

    /// Returns the specification without the parts that are updated in place.
    #[must_use]
    pub fn without_in_place_parts(mut self) -> Self {
        self.set_in_place_parts(InPlaceParts::default());
        self
    }
}

/// The replica and the token that a message is about, encoded as in other control messages.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CopyId {
    #[prost(bytes = "vec", tag = "1")]
    encoded: Vec<u8>,
}

impl CopyId {
    /// Names the copy of `replica` that has `token`.
    #[must_use]
    pub fn new(replica: &ReplicaId, token: Token) -> Self {
        let encoded = bincode::encode_to_vec((replica, token), bincode::config::standard());
        Self { encoded: encoded.unwrap_or_default() }
    }

    /// Returns the replica and the token; `None` if the message is damaged.
    #[must_use]
    pub fn read(&self) -> Option<(ReplicaId, Token)> {
        let config = bincode::config::standard().with_limit::<COPY_LEN_MAX>();
        bincode::decode_from_slice(&self.encoded, config).ok().map(|(copy, _)| copy)
    }
}

/// Leader → node: update a committed copy. The node answers with [`UpdatedInPlace`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct UpdateInPlace {
    /// The copy to update.
    #[prost(message, required, tag = "1")]
    pub copy: CopyId,
    /// The parts that the leader has journalled.
    #[prost(message, required, tag = "2")]
    pub parts: InPlaceParts,
}

impl Content for UpdateInPlace {
    const NUMBER: u16 = numbers::UPDATE_IN_PLACE;
}

/// Node → leader: the acknowledgement of an [`UpdateInPlace`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UpdatedInPlace {
    /// The copy that was updated.
    #[prost(message, required, tag = "1")]
    pub copy: CopyId,
    /// The version that the node has journalled.
    #[prost(message, optional, tag = "2")]
    pub version: Option<InPlaceVersion>,
}

impl Content for UpdatedInPlace {
    const NUMBER: u16 = numbers::UPDATED_IN_PLACE;
}
