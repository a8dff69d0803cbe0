//! The mark of a `fence` copy that runs without a lease, because its replica can start on no other node.
//!
//! It is a field of the specification, both in the leader's journal and in the copy's Commit. It names the copy, because
//! a leader of 0.3.0 passes the field on to later copies, which do need a lease.

use crate::extension::{Content, ExtensionError, numbers};
use crate::ids::NodeId;
use crate::token::Token;
use crate::workload::{PartitionPolicy, Workload, WorkloadSpec};

/// Upper bound on the bytes that decoding the field may allocate.
const LEN_MAX: usize = 256;

/// A `fence` copy that needs no lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, bincode::Encode, bincode::Decode)]
pub struct LeaseFreeCopy {
    /// Its node.
    pub node: NodeId,
    /// Its token.
    pub token: Token,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Field {
    /// A [`LeaseFreeCopy`], encoded as in control messages.
    #[prost(bytes = "vec", tag = "1")]
    copy: Vec<u8>,
}

impl Content for Field {
    const NUMBER: u16 = numbers::LEASE_FREE_COPY;
}

impl WorkloadSpec {
    /// Marks a copy as needing no lease.
    ///
    /// # Errors
    /// [`ExtensionError::Full`].
    pub fn set_lease_free(&mut self, copy: LeaseFreeCopy) -> Result<(), ExtensionError> {
        let copy = bincode::encode_to_vec(copy, bincode::config::standard()).unwrap_or_default();
        self.extensions.set(&Field { copy })
    }

    /// Returns the copy that the mark names.
    #[must_use]
    pub fn lease_free(&self) -> Option<LeaseFreeCopy> {
        let field: Field = self.extensions.get().ok()??;
        let config = bincode::config::standard().with_limit::<LEN_MAX>();
        bincode::decode_from_slice(&field.copy, config).ok().map(|(copy, _)| copy)
    }

    /// Takes the mark out of the specification.
    pub fn take_lease_free(&mut self) -> Option<LeaseFreeCopy> {
        let copy = self.lease_free();
        self.extensions.remove(numbers::LEASE_FREE_COPY);
        copy
    }

    /// Returns `true` if the copy with `token` is a `fence` copy that needs no lease.
    #[must_use]
    pub fn is_lease_free(&self, token: Token) -> bool {
        self.partition == PartitionPolicy::Fence && self.lease_free().is_some_and(|copy| copy.token == token)
    }

    /// Returns `true` if the copy with `token` may run only while its node holds a lease.
    #[must_use]
    pub fn needs_lease(&self, token: Token) -> bool {
        self.partition == PartitionPolicy::Fence && !self.is_lease_free(token)
    }
}

impl Workload {
    /// Returns `true` if this copy may run only while its node holds a lease.
    #[must_use]
    pub fn needs_lease(&self) -> bool {
        self.spec.needs_lease(self.token)
    }
}
