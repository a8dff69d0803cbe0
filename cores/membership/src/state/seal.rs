//! Facts signed by their owner, so that other members can forward them but not alter them.
//!
//! A member's facts form a versioned map. Each change to it is signed once, in a seal. The signature covers
//! the trust domain, the owner and its life, the key, version and value, and a checksum of the whole map at
//! that version. The checksum reveals entries that a forwarder has omitted.

use std::fmt;
use std::sync::Arc;

use bincode::{Decode, Encode};
use codeco_protocol::gossip::{Fact, Seal, SealedDelta};
use codeco_protocol::ids::Identity;
use codeco_protocol::wire;
use codeco_protocol::wire::WireMessage;
use sha2::{Digest, Sha256};

/// Length of an Ed25519 signature, in bytes.
const SIGNATURE_LEN: usize = 64;
/// Maximum length of an owner's certificate chain.
const CHAIN_MAX: usize = 4;

/// A function that signs with an Ed25519 key. Returns `None` on failure.
pub type Sign = Arc<dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// Makes the owner's signatures.
#[derive(Clone)]
pub struct Signer {
    /// Name of the fleet's trust domain, so that a signature is valid in one fleet only.
    pub domain: String,
    /// The signing member.
    pub owner: Identity,
    /// The signing function.
    pub sign: Sign,
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Signer({})", self.owner)
    }
}

/// The data that a signature covers.
#[derive(Encode, Decode)]
struct Statement {
    domain: String,
    owner: Identity,
    life: u64,
    key: String,
    version: u64,
    sum: u64,
    fact: Option<Fact>,
}

impl WireMessage for Statement {
    const KIND: u16 = 50;
    const MAX_LEN: usize = 1 << 20;
    codeco_protocol::codec!();
}

impl Signer {
    pub(super) fn signature(
        &self,
        life: u64,
        (key, version, fact): (&str, u64, Option<&Fact>),
        sum: u64,
    ) -> Option<Vec<u8>> {
        (self.sign)(&signed_bytes(&self.domain, &self.owner, life, (key, version, fact), sum)?)
    }
}

/// Returns the bytes that the owner signs for one change.
fn signed_bytes(
    domain: &str,
    owner: &Identity,
    life: u64,
    (key, version, fact): (&str, u64, Option<&Fact>),
    sum: u64,
) -> Option<Vec<u8>> {
    let statement = Statement {
        domain: domain.to_owned(),
        owner: owner.clone(),
        life,
        key: key.to_owned(),
        version,
        sum,
        fact: fact.cloned(),
    };
    wire::encode(&statement).ok()
}

/// Returns one entry's contribution to the map's checksum.
pub(super) fn entry_checksum(key: &str, version: u64) -> u64 {
    let mut hash = Sha256::new();
    hash.update(version.to_le_bytes());
    hash.update(key.as_bytes());
    let digest: [u8; 32] = hash.finalize().into();
    digest.first_chunk().map_or(0, |first| u64::from_le_bytes(*first))
}

/// The reason why signed facts failed verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// The seals do not match the facts one to one, or the facts are out of order.
    #[error("facts of {owner} are not one signature each, in the order of their versions, up to the last")]
    Shape {
        /// The claimed owner.
        owner: Identity,
    },
    /// A signature that is not the owner's.
    #[error("{owner} has not signed version {version} of {key:?}")]
    Signature {
        /// The claimed owner.
        owner: Identity,
        /// The fact's key, truncated to 80 characters.
        key: String,
        /// Its version.
        version: u64,
    },
}

/// Checks a text, the first argument, and its signature against the owner's key.
pub type IsSigned<'a> = &'a dyn Fn(&[u8], &[u8]) -> bool;

/// Checks that the owner has signed every fact, and that the delta claims no version beyond them.
///
/// # Errors
/// [`SealError`].
pub fn verify(sealed: &SealedDelta, domain: &str, is_signed: IsSigned<'_>) -> Result<(), SealError> {
    verify_from(0, sealed, domain, is_signed)
}

/// Like [`verify`], but of the signatures it checks only the last. That is enough on the owner's own connection,
/// where it shows a wrong key at once.
///
/// # Errors
/// [`SealError`].
pub fn verify_last(sealed: &SealedDelta, domain: &str, is_signed: IsSigned<'_>) -> Result<(), SealError> {
    verify_from(sealed.seals.len().saturating_sub(1), sealed, domain, is_signed)
}

fn verify_from(
    first: usize,
    sealed: &SealedDelta,
    domain: &str,
    is_signed: IsSigned<'_>,
) -> Result<(), SealError> {
    let SealedDelta { owner, chain, delta, seals } = sealed;
    let misshapen = || Err(SealError::Shape { owner: owner.clone() });
    if delta.facts.len() != seals.len() || chain.len() > CHAIN_MAX {
        return misshapen();
    }
    let mut last_version = delta.from;
    for (index, (entry @ (_, version, _), seal)) in delta.facts.iter().zip(seals).enumerate() {
        if *version <= last_version || seal.signature.len() != SIGNATURE_LEN {
            return misshapen();
        }
        last_version = *version;
        if index >= first {
            verify_entry(domain, owner, delta.life, entry, seal, is_signed)?;
        }
    }
    if last_version == delta.to { Ok(()) } else { misshapen() }
}

pub(super) fn verify_entry(
    domain: &str,
    owner: &Identity,
    life: u64,
    (key, version, fact): &(String, u64, Option<Arc<Fact>>),
    seal: &Seal,
    is_signed: IsSigned<'_>,
) -> Result<(), SealError> {
    let message = signed_bytes(domain, owner, life, (key, *version, fact.as_deref()), seal.sum);
    if message.is_some_and(|message| is_signed(&message, &seal.signature)) {
        return Ok(());
    }
    Err(SealError::Signature { owner: owner.clone(), key: key.chars().take(80).collect(), version: *version })
}
